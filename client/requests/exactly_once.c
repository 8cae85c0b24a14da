/* Exactly-once writes: they have a sequence number, and are sent until they are answered. net/once.h decides when; a
 * write that it has in doubt is *doubtful*.
 *
 * 1. A number must be greater than the earlier numbers of its client id, than the newest stamp seen, and than the
 *    server's clock (docs/reference/wire.md). So it is assigned after the server was chosen. The clock is in the
 *    server's hello response.
 * 2. A write that is not doubtful also gets a new number if a server refuses its number as ahead of the clock.
 * 3. A region remembers the last few hundred results of a client. While a write to a region is doubtful, no new writes
 *    are sent there: their results could displace the result of the doubtful write.
 * 4. Each command of a batch has its number in its own context, so it keeps the number however the batch is split. */
#include "client_int.h"

#include <assert.h>

#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "net/method.h"

/* Each command of a batch has a context of CONTEXT_SIZE bytes: a tag, a length, and a body of CONTEXT_BODY bytes. The
 * client id begins at byte CLIENT_AT of the context, the sequence number at byte SEQ_AT. */
enum { CONTEXT_SIZE = CLIENT_SEQ_CONTEXT_BYTES, CONTEXT_BODY = 18, CLIENT_AT = 3, SEQ_AT = 12 };

/* Chooses a new random client id, and resets the sequence number. */
static void renew_client_id(struct flotilla *f)
{
    uint64_t before = f->client_id;
    while (f->client_id == before || f->client_id == 0)
        f->client_id = prng_u64(&f->prng);
    f->seq = 0;
}

void client_once_after_fork(struct flotilla *f)
{
    if (f->client_id != 0)
        renew_client_id(f);
}

void flotilla_set_exactly_once(struct flotilla *f, bool on)
{
    f->once_enabled = on;
}

/* ---- Batches ---- */

struct command {
    uint32_t number;      /* field number in kv.Command, which says what kind of write it is */
    struct bytes request; /* begins with its context, if add_contexts() has added one */
};

/* Reads the next command of a batch. False: there is none. */
static bool next_command(struct bytes *in, struct command *ret)
{
    struct pb_field item, member;
    if (!pb_next(in, &item) || !pb_next(&item.bytes, &member))
        return false;
    *ret = (struct command){ member.number, member.bytes };
    return true;
}

/* Returns the encoded size that a command has with a context. */
static size_t command_size(const struct command *c)
{
    return pb_item_size(c->number, CONTEXT_SIZE + c->request.len);
}

/* Returns a copy of the batch in which each command has a context with room for a sequence number. NULL: no
 * memory. */
static struct client_op *add_contexts(struct client_op *op)
{
    struct bytes in = client_op_body_bytes(op);
    struct command c;
    size_t size = 0;
    while (next_command(&in, &c))
        size += pb_item_size(PB_BATCH_REQUEST_COMMANDS, command_size(&c));
    struct client_op *copy = client_op_new(op->method, op->flags, size, /* tail */ 0);
    if (copy == NULL)
        return NULL;
    uint8_t *at = client_op_body(copy);
    for (in = client_op_body_bytes(op); next_command(&in, &c);) {
        pb_put_head(&at, PB_BATCH_REQUEST_COMMANDS, command_size(&c));
        pb_put_head(&at, c.number, CONTEXT_SIZE + c.request.len);
        pb_put_head(&at, PB_KEY_REQUEST_CONTEXT, CONTEXT_BODY);
        /* The fields client_id and seq are 0 until number_commands() sets them. */
        put_u8(&at, PB_CONTEXT_CLIENT_ID << 3 | PB_FIXED64);
        put_u64(&at, 0);
        put_u8(&at, PB_CONTEXT_SEQ << 3 | PB_FIXED64);
        put_u64(&at, 0);
        put_bytes(&at, c.request);
    }
    assert(at == client_op_body(copy) + size);
    copy->kind = op->kind;
    copy->batch = op->batch;
    copy->keys = op->keys;
    copy->ns = op->ns;
    copy->count = op->count;
    return copy;
}

/* Writes the client id and the sequence numbers into the contexts of the commands. */
static void number_commands(struct client_op *op)
{
    struct bytes in = client_op_body_bytes(op);
    struct command c;
    for (uint64_t seq = op->once.seq; next_command(&in, &c); seq++) {
        /* The request begins with its context. The expression is c.request.data without the const. */
        uint8_t *context = client_op_body(op) + (c.request.data - client_op_body(op));
        store_u64(context + CLIENT_AT, op->once.client);
        store_u64(context + SEQ_AT, seq);
    }
}

/* ---- Sequence numbers ---- */

struct client_op *client_make_exactly_once(const struct flotilla *f, struct client_op *op)
{
    if (!f->once_enabled || !(op->flags & CLIENT_WRITE))
        return op;
    if (op->keys == CLIENT_KEYS_MANY) {
        struct client_op *copy = add_contexts(op);
        client_op_free(op);
        op = copy;
    }
    if (op != NULL)
        op->flags |= CLIENT_EXACTLY_ONCE;
    return op;
}

/* Returns the stamp that a sequence number has to exceed if the operation is sent to op->conn. */
static uint64_t newest_stamp(const struct flotilla *f, const struct client_op *op)
{
    return f->seen_stamp > op->conn->clock ? f->seen_stamp : op->conn->clock;
}

void client_once_assign_seq(struct flotilla *f, struct client_op *op)
{
    if (!(op->flags & CLIENT_EXACTLY_ONCE) || op->once.seq != 0)
        return;
    if (f->client_id == 0)
        renew_client_id(f);
    net_once_number(&op->once, f->client_id, &f->seq, newest_stamp(f, op));
    list_push_back(&f->exactly_once, &op->exactly_once);
    if (op->keys == CLIENT_KEYS_MANY) {
        f->seq += op->count - 1; /* each write of the batch takes one number */
        number_commands(op);
    } else {
        client_route_encode_context(f, op);
    }
}

uint64_t client_once_lowest_pending(const struct flotilla *f, uint64_t client)
{
    list_for_each(node, &f->exactly_once) {
        const struct client_op *op = container_of(node, struct client_op, exactly_once);
        if (op->once.client == client)
            return op->once.seq;
    }
    return 0;
}

void client_once_inherit(struct client_op *part, struct client_op *from)
{
    part->flags |= from->flags & CLIENT_EXACTLY_ONCE;
    /* The first write of the part may have a higher number. A lower bound is enough for
     * client_once_lowest_pending(). */
    part->once = from->once;
    /* inserts the part before `from`: the list stays in the order of the numbers */
    if (list_linked(&from->exactly_once))
        list_push_back(&from->exactly_once, &part->exactly_once);
}

/* ---- Doubtful writes ---- */

void client_once_mark_doubtful(struct flotilla *f, struct client_op *op)
{
    net_once_doubt(&op->once);
    f->in_doubt = f->in_doubt || net_once_is_in_doubt(&op->once);
    client_call_forget_guess(f, op);
}

/* Returns true if the operation has to wait for a doubtful write to the same region. If the region of the operation's
 * key is not cached, it waits for any doubtful write. Clears f->in_doubt if no write is doubtful any more. */
static bool must_wait_for_doubtful(struct flotilla *f, struct client_op *op)
{
    const struct client_region *r = client_regions_find(f, op->ns, client_op_key(op));
    bool in_doubt = false;
    list_for_each(node, &f->exactly_once) {
        struct client_op *other = container_of(node, struct client_op, exactly_once);
        if (!net_once_is_in_doubt(&other->once))
            continue;
        if (r == NULL || client_regions_holds(r, other->ns, client_op_key(other)))
            return true;
        in_doubt = true;
    }
    f->in_doubt = in_doubt;
    return false;
}

bool client_once_block(struct flotilla *f, struct client_op *op)
{
    if (!f->in_doubt || !(op->flags & CLIENT_EXACTLY_ONCE) || op->once.seq != 0 ||
        op->keys == CLIENT_KEYS_NONE || !must_wait_for_doubtful(f, op))
        return false;
    if (client_call_drop_guess(f, op))
        client_route(f, op);
    else
        list_push_back(&f->blocked, &op->link);
    return true;
}

bool client_once_can_unblock(const struct flotilla *f)
{
    return f->doubt_ended && !list_empty(&f->blocked);
}

void client_once_unblock(struct flotilla *f)
{
    if (!client_once_can_unblock(f))
        return;
    struct list waiting;
    f->doubt_ended = false;
    list_init(&waiting);
    list_splice(&waiting, &f->blocked);
    while (!list_empty(&waiting)) /* writes that must wait longer end up in `blocked` again */
        client_route(f, container_of(list_pop_front(&waiting), struct client_op, link));
}

/* ---- Responses ---- */

/* Returns the stamp of the write, or of the data that was read; 0: the response has none. */
static uint64_t stamp_of(const struct client_op *op, const struct client_reply *reply)
{
    switch (op->method) {
    case NET_RAW_PUT:
    case NET_RAW_DELETE:
        return client_message_u64(reply->body, PB_RAW_PUT_RESPONSE_HLC);
    case NET_CAS:
    case NET_CAS_DELETE:
        return client_message_u64(reply->body, PB_CAS_RESPONSE_HLC);
    case NET_BATCH:
        return client_message_u64(reply->body, PB_BATCH_RESPONSE_HLC);
    case NET_RAW_GET:
        return client_message_u64(reply->body, PB_RAW_GET_RESPONSE_HLC);
    case NET_CAS_GET:
        return client_message_u64(reply->body, PB_CAS_GET_RESPONSE_HLC);
    case NET_TXN:
        return client_message_u64(reply->body, PB_TXN_RESPONSE_HLC);
    case NET_CALL:
        return client_message_u64(reply->body, PB_CALL_RESPONSE_HLC);
    case NET_TXN_READ:
    case NET_RAW_SCAN:
    case NET_CAS_SCAN:
    case NET_RAW_SCAN_REVERSE:
    case NET_CAS_SCAN_REVERSE:
        return client_message_u64(reply->body, PB_RAW_SCAN_RESPONSE_HLC);
    default:
        return 0;
    }
}

void client_once_note_stamp(struct flotilla *f, const struct client_op *op,
                            const struct client_reply *reply)
{
    flotilla_set_seen(f, stamp_of(op, reply));
}

/* Called after a server has refused a sequence number as ahead of its clock. The number may have come from the wrong
 * clock of another server. Returns true if the write can get a lower number for this server. The numbers of one client
 * id must only grow, so a lower number needs a new client id. This function chooses one, unless the id has already
 * changed since the write got its number. */
static bool switch_to_lower_numbers(struct flotilla *f, const struct client_op *op)
{
    if (newest_stamp(f, op) + 1 >= op->once.seq)
        return false;
    if (op->once.client == f->client_id)
        renew_client_id(f);
    return true;
}

enum net_once_next client_once_take(struct flotilla *f, struct client_op *op,
                                    const struct net_once_response *r)
{
    bool was_doubtful = net_once_is_in_doubt(&op->once);
    bool is_too_high =
        r->code == ERR_HLC_REFUSED && !was_doubtful && switch_to_lower_numbers(f, op);
    enum net_once_next next = net_once_take(&op->once, r);
    if (is_too_high) {
        net_once_drop_number(&op->once);
        next = NET_ONCE_RENEW;
    }
    f->doubt_ended = f->doubt_ended || (was_doubtful && !net_once_is_in_doubt(&op->once));
    if (op->once.seq == 0)
        list_remove(&op->exactly_once);
    return next;
}

bool client_once_follow(struct flotilla *f, struct client_op *op, enum net_once_next next,
                        const struct client_reply *reply)
{
    if (next == NET_ONCE_RENEW &&
        (op->redirects < CLIENT_REDIRECTS_MAX || reply->code == FLOTILLA_HLC_REFUSED)) {
        op->redirects++;
        list_remove(&op->link);
        client_route(f, op);
        return true;
    }
    if (next != NET_ONCE_AGAIN)
        return false;
    if (reply->code != FLOTILLA_UNDETERMINED)
        return client_retry(f, op, reply);
    client_once_mark_doubtful(f, op);
    uint64_t due = client_now(f) + client_op_pause(f, op->attempts, CLIENT_ROUTE_LEAST_MS,
                                                   CLIENT_ROUTE_MOST_MS, reply->backoff_ms);
    if (due >= op->deadline)
        return false;
    list_remove(&op->link);
    client_op_delay(f, op, due);
    return true;
}

bool client_once_retry(struct flotilla *f, struct client_op *op, const struct client_reply *reply)
{
    /* In a batch that is OK as a whole, single writes may have the result SESSION_EXPIRED (number too old).
     * client_split_expired() finds these writes and sends them again. */
    if (op->keys == CLIENT_KEYS_MANY && reply->code == FLOTILLA_OK &&
        !net_once_is_in_doubt(&op->once) && op->redirects < CLIENT_REDIRECTS_MAX &&
        client_split_expired(f, op, reply))
        return true;
    const struct net_once_response r = { .code = (err_t)reply->code, .stamp = stamp_of(op, reply) };
    return client_once_follow(f, op, client_once_take(f, op, &r), reply);
}
