/* The output of a connection: the responses of a turn are collected, then written together.
 *
 *   c->out -> [ piece: frame frame frame-header | owned body ] -> [ piece: frame frame ... ]
 *
 * 1. Small bodies are copied into the piece. A large body stays in the handler's buffer, which the piece then owns.
 * 2. A piece belongs to the connection until env_stream_write() gets it, and is freed in written(). */
#include "net_int.h"

#include <assert.h>

/* Limit of buffers in one env_stream_write(). A piece takes one buffer, and its owned body another. */
enum { IOV_MAX_OURS = 64 };

/* A piece of output. It is stored at the beginning of a slab. */
struct net_out {
    struct env_write write;
    struct net_conn *conn;
    struct net_out *next;
    struct slab *slab;
    size_t len, cap, total; /* `total`: bytes of the write that begins with this piece */
    size_t padding;         /* its unused bytes that count in `unsent` */
    /* a large body that follows `bytes`; after it nothing can be added to the piece */
    struct buf owned;
    uint8_t bytes[];
};

/* Appends a piece to the output of this turn, with room for at least `least` bytes. */
static struct net_out *piece_new(struct net_conn *c, size_t least)
{
    size_t size = NET_OUT_FIRST;
    /* Pieces grow with the output of the turn, but not after a large body: the next may hold only a header. */
    if (c->out_last != NULL && c->out_last->owned.data == NULL)
        size = c->out_last->slab->cap >= NET_OUT_PIECE_MAX ? NET_OUT_PIECE_MAX
                                                           : c->out_last->slab->cap * 4;
    if (size < sizeof(struct net_out) + least)
        size = sizeof(struct net_out) + least;
    struct slab *slab = slab_get(c->server->slabs, size);
    if (slab == NULL)
        return NULL;
    struct net_out *o = (struct net_out *)(void *)slab->data;
    *o = (struct net_out){ .conn = c, .slab = slab, .cap = slab->cap - sizeof *o };
    if (c->out_last != NULL)
        c->out_last->next = o;
    else
        c->out = o;
    c->out_last = o;
    return o;
}

/* Frees a list of pieces, which then no longer count as unsent. */
static void free_pieces(struct net_out *o)
{
    for (struct net_out *next; o != NULL; o = next) {
        size_t counted = o->len + o->owned.len + o->padding;
        assert(o->conn->unsent >= counted);
        o->conn->unsent -= counted;
        o->conn->server->unsent -= counted;
        next = o->next;
        buf_free(&o->owned);
        slab_unref(o->slab);
    }
}

/* Counts `len` bytes of new output, and has net_out_flush() called at the end of the turn. */
static void add_unsent(struct net_conn *c, size_t len)
{
    if (c->unsent == 0) /* a client that has waited long for this is not idle */
        c->last_traffic = env_now(c->server->env);
    c->unsent += len;
    c->server->unsent += len;
    if (!list_linked(&c->dirty)) {
        list_push_back(&c->server->dirty, &c->dirty);
        net_server_schedule(c->server);
    }
}

/* Returns where the caller must write the next `len` bytes of output. NULL: the connection is closing, or there is no
 * memory. */
static uint8_t *reserve(struct net_conn *c, size_t len)
{
    if (c->state == NET_CONN_CLOSED || c->ended)
        return NULL;
    struct net_out *o = c->out_last;
    if (o == NULL || o->owned.data != NULL || o->cap - o->len < len)
        o = piece_new(c, len);
    if (o == NULL) {
        net_conn_close(c);
        return NULL;
    }
    uint8_t *at = o->bytes + o->len;
    o->len += len;
    add_unsent(c, len);
    return at;
}

void net_out_bytes(struct net_conn *c, struct bytes bytes)
{
    uint8_t *at = reserve(c, bytes.len);
    if (at != NULL)
        put_bytes(&at, bytes);
}

void net_out_frame(struct net_conn *c, const struct net_frame *f)
{
    assert(f->raw.len == 0);
    uint8_t *at = reserve(c, NET_FRAME_HEADER + f->body.len);
    if (at == NULL)
        return;
    net_frame_encode(f, at);
    at += NET_FRAME_HEADER;
    put_bytes(&at, f->body);
}

void net_out_frame_owned(struct net_conn *c, const struct net_frame *f, struct buf *body)
{
    struct net_frame whole = *f;
    whole.body = buf_bytes(body);
    if (body->len <= NET_REPLY_COPY_MAX) {
        net_out_frame(c, &whole);
        buf_free(body);
        return;
    }
    uint8_t *at = reserve(c, NET_FRAME_HEADER);
    if (at == NULL) {
        buf_free(body);
        return;
    }
    net_frame_encode(&whole, at);
    c->out_last->padding = c->out_last->cap - c->out_last->len;
    add_unsent(c, body->len + c->out_last->padding);
    c->out_last->owned = buf_take(body);
}

/* Called when the kernel has accepted a write, or the write has failed. Frees its pieces. Paused connections may then
 * continue, because there are fewer unsent bytes. */
static void written(struct env_write *write, err_t rc)
{
    struct net_out *o = container_of(write, struct net_out, write);
    struct net_conn *c = o->conn;
    struct net_server *s = c->server;
    s->stats.bytes_out += rc == ERR_OK ? o->total : 0;
    free_pieces(o);
    if (rc != ERR_OK) {
        net_conn_close(c);
        net_server_memory_freed(s);
        return;
    }
    c->last_traffic = c->last_output = env_now(s->env);
    if (c->unsent <= s->limits.backlog_max)
        c->slow_since = 0;
    if (c->peer_ended && c->unsent == 0)
        net_conn_close(c);
    else
        net_conn_resume_soon(c);
    net_server_memory_freed(s);
    if (s->draining)
        net_server_schedule(s);
}

/* Notices a peer that does not read its responses. The server stops reading from it (conn.c). It is disconnected after
 * slow_ms, or at once if far too many bytes are unsent. */
static void watch_backlog(struct net_conn *c)
{
    struct net_server *s = c->server;
    /* `unsent` still grows after the server has stopped reading, because running requests add their responses. */
    if (c->unsent > 4 * s->limits.backlog_max + s->limits.frame_max) {
        s->stats.slow_closed++;
        net_conn_close(c);
    } else if (c->unsent > s->limits.backlog_max && c->slow_since == 0) {
        c->slow_since = env_now(s->env);
        net_wheel_put(&s->wheel, &c->wheel, c->slow_since + (uint64_t)s->limits.slow_ms * 1000000u);
    }
}

/* A short write that is queued behind earlier writes keeps a whole piece of NET_OUT_FIRST bytes allocated. So `unsent`
 * is charged the whole piece. Otherwise a peer could send one ping per turn and read nothing: each answer of 28 bytes
 * would hold 4 KiB, and the peer would use 146 times the memory that its limits allow. */
static void pad_waiting_write(struct net_conn *c, struct net_out *first)
{
    if (first->total >= NET_OUT_FIRST || first->padding > 0 || env_stream_backlog(c->stream) == 0)
        return;
    first->padding = NET_OUT_FIRST - first->total;
    c->unsent += first->padding;
    c->server->unsent += first->padding;
}

void net_out_flush(struct net_conn *c)
{
    list_remove(&c->dirty);
    /* Each iteration is one write, with as many pieces as fit into `iov`; a piece needs up to two elements. The pieces
     * are cut off from c->out, and written() frees them. */
    while (c->out != NULL) {
        struct bytes iov[IOV_MAX_OURS];
        unsigned n = 0;
        struct net_out *first = c->out, *last = NULL;
        first->total = 0;
        for (struct net_out *o = first; o != NULL && n + 2 <= IOV_MAX_OURS; o = o->next) {
            iov[n++] = bytes_from(o->bytes, o->len);
            if (o->owned.len > 0)
                iov[n++] = buf_bytes(&o->owned);
            first->total += o->len + o->owned.len;
            last = o;
        }
        c->out = last->next;
        last->next = NULL;
        first->write.done = written;
        pad_waiting_write(c, first);
        env_stream_write(c->stream, iov, n, &first->write);
    }
    c->out_last = NULL;
    watch_backlog(c);
}

void net_out_drop(struct net_conn *c)
{
    list_remove(&c->dirty);
    free_pieces(c->out);
    c->out = c->out_last = NULL;
}
