/* What a connection sends: its own bytes, and between them messages that it shares with other connections.
 *
 *   io.out      [ reply | head of a push ][ head of a push ][ reply ]       grows, and then becomes io.sending
 *   io.inserts                           ^ message         ^ message
 *
 * The *parts* of io.sending are the runs of own bytes and the messages, by turns. TLS copies what it is given, so an
 * encrypted connection writes a message in pieces, which are the smaller the more connections send it. */
#include "redis_int.h"

enum { PARTS_MAX = 1024, PIECE_MIN = 4 << 10 }; /* of one write */

struct insert {
    size_t at;
    struct redis_message *message;
};

static struct insert *inserts_of(const struct buf *b, size_t *count)
{
    *count = b->len / sizeof(struct insert);
    return (struct insert *)(void *)b->data;
}

/* ---- Messages ---- */

static int64_t memory_of(const struct redis_message *m)
{
    return (int64_t)(sizeof *m + m->bytes.cap);
}

void redis_message_release(struct redis_message *m)
{
    if (m == NULL || --m->references > 0)
        return;
    buf_free(&m->bytes);
    free(m);
}

void redis_output_share(struct redis_conn *c, struct redis_message *m)
{
    must_append(&c->io.inserts,
                bytes_from(&(struct insert){ c->io.out.len, m }, sizeof(struct insert)));
    c->io.shared_bytes += m->bytes.len;
    m->references++;
    if (m->readers++ == 0)
        redis_memory_add(c->owner, memory_of(m));
}

static void stop_reading(struct redis_conn *c, const struct buf *inserts)
{
    size_t count;
    for (struct insert *i = inserts_of(inserts, &count); count-- > 0; i++) {
        c->io.shared_bytes -= i->message->bytes.len;
        if (--i->message->readers == 0)
            redis_memory_add(c->owner, -memory_of(i->message));
    }
}

static void release(struct buf *inserts)
{
    size_t count;
    for (struct insert *i = inserts_of(inserts, &count); count-- > 0; i++)
        redis_message_release(i->message);
    buf_clear(inserts);
}

void redis_output_close(struct redis_conn *c)
{
    stop_reading(c, &c->io.inserts);
    stop_reading(c, &c->io.sending_inserts);
    assert(c->io.shared_bytes == 0);
    release(&c->io.inserts); /* the others when their write has ended */
}

/* ---- Writing ---- */

/* Empty: there are no more parts, since each message has a head. */
static struct bytes part_of(const struct redis_io *io)
{
    size_t count, i = io->part / 2;
    const struct insert *all = inserts_of(&io->sending_inserts, &count);
    if (io->part % 2 == 1)
        return i < count ? buf_bytes(&all[i].message->bytes) : BYTES("");
    size_t from = i > 0 ? all[i - 1].at : 0;
    return bytes_from(io->sending.data + from, (i < count ? all[i].at : io->sending.len) - from);
}

/* Returns the most bytes of the next write. */
static size_t room_of(const struct redis_conn *c)
{
    size_t count, i = c->io.part / 2;
    const struct insert *all = inserts_of(&c->io.sending_inserts, &count);
    if (i == count || !redis_is_encrypted(c))
        return SIZE_MAX;
    return PIECE_MIN + c->owner->memory.all->limit / 8 / all[i].message->audience;
}

static void write_more(struct redis_conn *c)
{
    struct redis_io *io = &c->io;
    struct bytes pieces[PARTS_MAX], part;
    unsigned count = 0;
    for (size_t room = room_of(c); count < PARTS_MAX && room > 0 && (part = part_of(io)).len > 0;) {
        size_t len = part.len - io->part_sent < room ? part.len - io->part_sent : room;
        pieces[count++] = bytes_from(part.data + io->part_sent, len);
        room -= len;
        c->pace.moved += len;
        c->owner->stats.bytes_out += len;
        io->part_sent = io->part_sent + len < part.len ? io->part_sent + len : 0;
        io->part += io->part_sent == 0;
    }
    env_stream_write(io->stream, pieces, count, &io->write);
}

static void written(struct env_write *write, err_t rc)
{
    struct redis_conn *c = container_of(write, struct redis_conn, io.write);
    struct redis_io *io = &c->io;
    if (rc == ERR_OK && c->state < REDIS_CLOSING && part_of(io).len > 0) {
        write_more(c);
        return;
    }
    if (c->state < REDIS_CLOSING)
        stop_reading(c, &io->sending_inserts);
    release(&io->sending_inserts);
    buf_clear(&io->sending);
    io->has_ended = io->has_ended || rc != ERR_OK;
    redis_advance(c);
}

static void swap(struct buf *a, struct buf *b)
{
    struct buf first = *a;
    *a = *b;
    *b = first;
}

void redis_output_send(struct redis_conn *c)
{
    struct redis_io *io = &c->io;
    swap(&io->out, &io->sending);
    swap(&io->inserts, &io->sending_inserts);
    io->part = io->part_sent = 0;
    io->write.done = written;
    write_more(c);
}
