/* Three clients use the few keys of the transactional namespace at the same time, and tell the tracker (tracker.h).
 *
 *   begin --> reads of keys and ranges --> a transaction, or a plain write --> perhaps repetitions --> begin
 *         \-> a plain get or scan      \-> sleeps until a later burst, so that its reads get old
 *
 * They work in bursts of a few rounds. A burst also begins shortly before faults, and with each backup. */
#include "side_int.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "proto/txnpb.h"
#include "sim_check/serial.h"
#include "sim_cluster/replicas.h"

enum { CLIENTS = SIDE_REQUESTS_MAX - 1, ROUNDS_MAX = 3, READS_MAX = 3, REPETITIONS_MAX = 3 };

/* What a client has read in this round, and what it will write. */
struct draft {
    struct arena arena;
    PbTxnRequest *message; /* NULL: no round has begun */
    struct tracker_request request;
    uint64_t read_stamps[TRACKER_KEYS];
    unsigned live,
        mortal; /* sets of keys that are checked to have the state that was read: with a value, an expiry */
    unsigned reads_left, repetitions;
};

struct client {
    uint64_t id, seq;
    unsigned rounds_left;
    struct draft draft;
    /* the running request */
    size_t request;
    uint16_t method;
    struct buf body;
    unsigned from, to; /* of a read */
    bool reverse, stale;
    uint64_t reached; /* a stamp that the region of key `from` had before the read */
};

struct txns {
    struct side_load load;
    struct client clients[CLIENTS];
    uint64_t stamp; /* the last read stamp */
    bool has_twin;  /* a copy of a client's request runs beside it */
};

static struct txns *txns_of(struct side_load *load)
{
    return container_of(load, struct txns, load);
}

static unsigned draw(struct txns *t, unsigned below)
{
    return (unsigned)prng_below(&t->load.prng, below);
}

static void send_body(struct txns *t, const struct client *c, size_t item,
                      void (*done)(struct side_load *load, size_t item, err_t rc,
                                   struct bytes response))
{
    struct buf body = { 0 };
    must_append(&body, buf_bytes(&c->body));
    side_send(&t->load, side_random_node(&t->load), c->method, &body, item, done);
}

static void call(struct txns *t, struct client *c, const struct tracker_request *q,
                 void (*done)(struct side_load *load, size_t item, err_t rc, struct bytes response))
{
    c->request = tracker_call(&t->load.all->tracker, q);
    sim_cluster_trace(
        t->load.cluster, "side",
        "transactions %td: request %zu, method 0x%04x, puts %02x adds %02x deletes %02x touches %02x, number %" PRIu64,
        c - t->clients, c->request, c->method, q->puts, q->adds, q->deletes, q->touches, q->number);
    send_body(t, c, (size_t)(c - t->clients), done);
}

static void go_on(struct txns *t, struct client *c);

static void end_round(struct txns *t, struct client *c)
{
    arena_free(&c->draft.arena);
    c->draft = (struct draft){ 0 };
    if (--c->rounds_left > 0)
        go_on(t, c);
}

static ProtobufCBinaryData text_of(struct draft *d, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    return pb_copy(&d->arena, BYTES(text));
}

/* ---- Reads --------------------------------------------------------------------------------------------------- */

/* Draws the keys of a read. Returns false if it is for a single key. */
static bool draw_range(struct txns *t, struct client *c)
{
    bool is_range = draw(t, 3) == 0;
    c->from = draw(t, TRACKER_KEYS);
    c->to = c->from + 1 + (is_range ? draw(t, TRACKER_KEYS - c->from) : 0);
    c->reverse = is_range && draw(t, 3) == 0;
    return is_range;
}

/* Decodes a page of any kind of scan, sets `rows` by key, and narrows the client's range to that of the page. */
static const PbTxnReadResponse *take_page(struct txns *t, struct client *c, struct bytes response,
                                          const PbTxnRow *rows[TRACKER_KEYS])
{
    const PbTxnReadResponse *page =
        must_have(PB_DECODE(TxnReadResponse, response, &c->draft.arena, NULL));
    if (page->more)
        *(c->reverse ? &c->from : &c->to) = tracker_key_at(from_pb(page->next_key));
    for (size_t i = 0; i < page->n_rows; i++) {
        unsigned key = tracker_key_at(from_pb(page->rows[i]->key));
        if (key < c->from || key >= c->to || rows[key] != NULL)
            side_fail(&t->load, "the page of request %zu has a row too many", c->request);
        else
            rows[key] = page->rows[i];
    }
    return page;
}

static void was_read_plainly(struct side_load *load, size_t client, err_t rc, struct bytes response)
{
    struct txns *t = txns_of(load);
    struct client *c = &t->clients[client];
    struct tracker *tr = &load->all->tracker;
    const PbTxnRow *rows[TRACKER_KEYS] = { 0 };
    uint32_t field =
        c->method == NET_RAW_GET ? PB_RAW_GET_RESPONSE_VALUE : PB_CAS_GET_RESPONSE_VALUE;
    const PbTxnRow got = { .value = to_pb(side_field(response, field).bytes) };
    if (c->method == NET_RAW_GET || c->method == NET_CAS_GET)
        rows[c->from] = side_field(response, PB_CAS_GET_RESPONSE_FOUND).value ? &got : NULL;
    else
        take_page(t, c, response, rows);
    tracker_answer(tr, c->request, rc);
    for (unsigned key = c->from; rc == ERR_OK && key < c->to; key++)
        tr->requests[c->request].seen[key] =
            rows[key] != NULL ? tracker_find(tr, key, from_pb(rows[key]->value)) : SERIAL_ABSENT;
    end_round(t, c);
}

static void read_plainly(struct txns *t, struct client *c)
{
    static const enum sim_client_kind kinds[2][2] = { { SIM_CLIENT_GET, SIM_CLIENT_CAS_GET },
                                                      { SIM_CLIENT_SCAN, SIM_CLIENT_CAS_SCAN } };
    struct tracker_request q = tracker_blank();
    bool is_range = draw_range(t, c);
    struct sim_client_op op = { .kind = kinds[is_range][draw(t, 2)],
                                .ns = SIDE_NS_TXN,
                                .key = tracker_name(c->from),
                                .end = tracker_name(c->to),
                                .reverse = c->reverse,
                                .count = TRACKER_KEYS / 2 };
    c->method = message_method(&op);
    message_encode(&op, &(struct message_context){ 0 }, &c->body);
    call(t, c, &q, was_read_plainly);
}

/* Adds a check of what the client has read, and returns its kind. `row`: that of the first key, or NULL. */
static enum txn_check_kind add_check(struct txns *t, struct client *c, const PbTxnRow *row)
{
    static const enum txn_check_kind kinds[2][5] = {
        { TXN_CHECK_RANGE, TXN_CHECK_UNCHANGED, TXN_CHECK_UNCHANGED, TXN_CHECK_ABSENT,
          TXN_CHECK_ABSENT },
        { TXN_CHECK_VERSION, TXN_CHECK_VERSION, TXN_CHECK_UNCHANGED, TXN_CHECK_VALUE,
          TXN_CHECK_EXISTS },
    };
    enum txn_check_kind kind =
        c->to > c->from + 1 ? TXN_CHECK_RANGE : kinds[row != NULL][draw(t, 5)];
    PbTxnCheck *check =
        PB_NEW(&c->draft.arena, TxnCheck, .kind = kind, .key = to_pb(tracker_name(c->from)));
    if (kind == TXN_CHECK_RANGE && c->to < TRACKER_KEYS)
        check->end_key = to_pb(tracker_name(c->to));
    if (kind == TXN_CHECK_RANGE || kind == TXN_CHECK_UNCHANGED)
        check->read_stamp = t->stamp;
    if (row != NULL && kind == TXN_CHECK_VERSION)
        check->version = row->version;
    if (row != NULL && kind == TXN_CHECK_VALUE)
        check->value = row->value;
    PB_ADD(&c->draft.arena, c->draft.message, checks, check);
    return kind;
}

/* True if the key has lost its value and then its tombstone since the read stamp. A read that has seen this has found
 * no row from which to take a newer stamp. Its stamp is below the floor, so no check may succeed with it. */
static bool is_dropped(const struct txns *t, const struct tracker_key *k, size_t state)
{
    uint64_t floor = txn_floor(k->dropped, t->load.all->retention_s);
    while (++state < k->count && k->states[state].stamp <= floor)
        if (k->states[state].kind != TXN_CHANGE_PUT)
            return true;
    return false;
}

/* Compares a row with the tracker, and notes what a check of this kind demands. `row` NULL: the key is absent. */
static void take_row(struct txns *t, struct client *c, unsigned key, const PbTxnRow *row,
                     enum txn_check_kind kind)
{
    struct tracker *tr = &t->load.all->tracker;
    struct draft *d = &c->draft;
    const PbTxnRow shown = row != NULL ? *row : (PbTxnRow){ 0 };
    size_t state = tracker_seal(tr, key, t->stamp);
    bool is_shown =
        tracker_shows(&tr->keys[key].states[state], shown.version, from_pb(shown.value));
    if (!is_shown && (row != NULL || !is_dropped(t, &tr->keys[key], state)))
        side_fail(&t->load, "request %zu does not show key %u as it was at the read stamp %" PRIu64,
                  c->request, key, t->stamp);
    if (!c->stale && key == c->from && shown.expires != 0 && shown.expires < c->reached)
        side_fail(&t->load, "request %zu shows key %u, which is overdue", c->request, key);
    if (!c->stale)
        tr->requests[c->request].seen[key] = is_shown ? state : SERIAL_ABSENT;
    if (d->request.seen[key] != TRACKER_NONE)
        return;
    if (kind == TXN_CHECK_ABSENT || kind == TXN_CHECK_EXISTS) {
        d->request.seen[key] = row != NULL ? SERIAL_PRESENT : SERIAL_ABSENT;
        return;
    }
    d->request.seen[key] = state;
    d->read_stamps[key] = t->stamp;
    d->live |= (unsigned)(row != NULL) << key;
    d->mortal |= (unsigned)(shown.expires != 0) << key;
}

static void was_read(struct side_load *load, size_t client, err_t rc, struct bytes response)
{
    struct txns *t = txns_of(load);
    struct client *c = &t->clients[client];
    const PbTxnRow *rows[TRACKER_KEYS] = { 0 };
    const PbTxnReadResponse *page = take_page(t, c, response, rows);
    tracker_answer(&load->all->tracker, c->request, rc);
    if (rc == ERR_OK && c->from < c->to) {
        t->stamp = page->read_stamp;
        enum txn_check_kind kind = add_check(t, c, rows[c->from]);
        for (unsigned key = c->from; key < c->to; key++)
            take_row(t, c, key, rows[key], kind);
    }
    c->draft.reads_left--;
    if (rc == ERR_OK && draw(t, 12) != 0) /* otherwise it sleeps */
        go_on(t, c);
}

static void read_keys(struct txns *t, struct client *c)
{
    struct tracker_request q = tracker_blank();
    bool is_range = draw_range(t, c);
    c->stale = draw(t, 10) == 0;
    c->reached = c->reverse ? 0 : t->load.all->tracker.keys[c->from].sealed;
    c->method = NET_TXN_READ;
    PB_ENCODE(&c->body, PB(TxnReadRequest, .context = PB(Context, .stale_ms = c->stale ? 5000 : 0),
                           .namespace_id = SIDE_NS_TXN, .key = to_pb(tracker_name(c->from)),
                           .limit = 1 + draw(t, TRACKER_KEYS), .reverse = c->reverse));
    if (is_range)
        pb_append_bytes(&c->body, PB_RAW_SCAN_REQUEST_END_KEY, tracker_name(c->to));
    call(t, c, &q, was_read);
}

/* ---- Writes -------------------------------------------------------------------------------------------------- */

/* Returns a random key of the set; of all keys if it is empty. */
static unsigned draw_key(struct txns *t, unsigned set)
{
    unsigned key = draw(t, TRACKER_KEYS);
    while (set != 0 && !(set >> key & 1))
        key = (key + 1) % TRACKER_KEYS;
    return key;
}

static uint64_t version_seen(struct txns *t, const struct draft *d, unsigned key)
{
    return t->load.all->tracker.keys[key].states[d->request.seen[key]].version;
}

static void add_write(struct txns *t, struct draft *d, unsigned key, bool may_attach)
{
    struct tracker_request *q = &d->request;
    PbTxnWrite *w = PB_NEW(&d->arena, TxnWrite, .key = to_pb(tracker_name(key)));
    unsigned bit = 1u << key;
    if ((d->mortal & bit) && q->touches == 0 && draw(t, 2) == 0) {
        w->kind = TXN_WRITE_TOUCH;
        q->touches = bit;
        q->touched_after = d->read_stamps[key];
    } else if ((d->live & bit) && draw(t, 2) == 0) {
        w->kind = TXN_WRITE_DELETE;
        q->deletes |= bit;
    } else if (q->adds == 0 && draw(t, 5) == 0) {
        w->kind = TXN_WRITE_ADD;
        w->delta = (int64_t)q->number;
        q->adds = bit;
    } else {
        w->kind = TXN_WRITE_PUT;
        w->value = text_of(d, q->number);
        q->puts |= bit;
        if (draw(t, 2) == 0)
            *(may_attach ? &q->attached : &q->mortal) |= bit;
    }
    if ((q->touches | q->mortal) & bit) {
        w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        w->ttl_ms = q->ttl_ms;
    }
    if (q->attached & bit) {
        w->lease_key = to_pb(tracker_name(q->lease_key));
        w->lease_version = version_seen(t, d, q->lease_key);
    }
    PB_ADD(&d->arena, d->message, writes, w);
}

static void encode_transaction(struct txns *t, struct client *c, struct message_context *context)
{
    struct draft *d = &c->draft;
    unsigned keys = 0, count = d->message->n_checks > 0 && draw(t, 6) == 0 ? 0 : 1 + draw(t, 3);
    for (unsigned i = 0; i < count; i++)
        keys |= 1u << draw_key(t, draw(t, 2) == 0 ? d->live : 0);
    d->request.ttl_ms = 1 + draw(t, 8u << draw(t, 11));
    d->request.lease_key = draw_key(t, d->mortal & ~keys);
    for (unsigned key = TRACKER_KEYS; key-- > 0;)
        if (keys >> key & 1)
            add_write(t, d, key, (d->mortal & ~keys) != 0);
    if (keys == 0)
        *context = (struct message_context){ 0 };
    d->message->key =
        keys != 0 ? d->message->writes[d->message->n_writes - 1]->key : d->message->checks[0]->key;
    d->message->context = PB_NEW(&d->arena, Context, .client_id = context->client_id,
                                 .seq = context->seq, .answered = context->answered);
    c->method = NET_TXN;
    PB_ENCODE(&c->body, d->message);
}

/* A versioned put or delete of a key that was read, a raw put, or a batch of two. */
static void encode_plain_write(struct txns *t, struct client *c,
                               const struct message_context *context)
{
    struct draft *d = &c->draft;
    struct tracker_request q = tracker_blank();
    unsigned key = draw_key(t, d->live);
    struct sim_client_command pair[2];
    struct sim_client_op op = { .kind = SIM_CLIENT_PUT,
                                .ns = SIDE_NS_TXN,
                                .key = tracker_name(key),
                                .value = from_pb(text_of(d, d->request.number)),
                                .conditional = true,
                                .commands = pair };
    if (d->live != 0) {
        op.kind = draw(t, 2) == 0 ? SIM_CLIENT_CAS : SIM_CLIENT_CAS_DELETE;
        op.expected = version_seen(t, d, key);
        q.seen[key] = d->request.seen[key];
    } else if (key + 1 < TRACKER_KEYS && draw(t, 2) == 0) {
        op.kind = SIM_CLIENT_BATCH;
        for (; op.count < 2; op.count++)
            pair[op.count] = (struct sim_client_command){ .kind = SIM_CLIENT_PUT,
                                                          .ns = op.ns,
                                                          .key = tracker_name(key + op.count),
                                                          .value = op.value };
        q.puts = 2u << key;
    }
    *(op.kind == SIM_CLIENT_CAS_DELETE ? &q.deletes : &q.puts) |= 1u << key;
    q.number = d->request.number;
    d->request = q;
    c->method = message_method(&op);
    message_encode(&op, context, &c->body);
}

static void twin_answered(struct side_load *load, size_t request, err_t rc, struct bytes response)
{
    (void)response;
    tracker_answer(&load->all->tracker, request, rc);
    txns_of(load)->has_twin = false;
}

static void written(struct side_load *load, size_t client, err_t rc, struct bytes response)
{
    struct txns *t = txns_of(load);
    struct client *c = &t->clients[client];
    struct tracker_request *q = &load->all->tracker.requests[c->request];
    tracker_answer(&load->all->tracker, c->request, rc);
    if (rc == ERR_OK && c->method == NET_TXN) {
        const PbTxnResponse *result =
            must_have(PB_DECODE(TxnResponse, response, &c->draft.arena, NULL));
        q->stamp = result->hlc;
        q->version = result->version;
        q->sum = (uint64_t)result->sum;
        load->checked++;
    }
    if (c->draft.repetitions > 0 && (rc == ERR_UNDETERMINED || draw(t, 8) == 0)) {
        c->draft.repetitions--;
        send_body(t, c, client, written);
    } else {
        end_round(t, c);
    }
}

static void write_keys(struct txns *t, struct client *c)
{
    struct message_context context = { 0 };
    if (c->id == 0 || draw(t, 20) == 0) {
        c->id = prng_u64(&t->load.prng) | 1;
        c->seq = 0;
    }
    c->seq = (c->seq > t->stamp ? c->seq : t->stamp) + 2; /* a batch has two numbers */
    if (draw(t, 4) != 0)
        context = (struct message_context){ .client_id = c->id, .seq = c->seq, .answered = c->seq };
    c->draft.request.number = prng_range(&t->load.prng, 1, UINT64_C(1) << 52);
    if (draw(t, 6) == 0)
        encode_plain_write(t, c, &context);
    else
        encode_transaction(t, c, &context);
    c->draft.repetitions = context.seq != 0 ? REPETITIONS_MAX : 0;
    call(t, c, &c->draft.request, written);
    if (context.seq != 0 && !t->has_twin && draw(t, 8) == 0) {
        t->has_twin = true;
        send_body(t, c, c->request, twin_answered);
    }
}

/* ---- Rounds -------------------------------------------------------------------------------------------------- */

static void go_on(struct txns *t, struct client *c)
{
    struct draft *d = &c->draft;
    bool begins = d->message == NULL;
    buf_clear(&c->body);
    if (begins) {
        d->message = PB_NEW(&d->arena, TxnRequest, .namespace_id = SIDE_NS_TXN);
        d->request = tracker_blank();
        d->reads_left = draw(t, READS_MAX + 1);
    }
    if (begins && draw(t, 4) == 0)
        read_plainly(t, c);
    else if (d->reads_left > 0)
        read_keys(t, c);
    else
        write_keys(t, c);
}

static void act(struct side_load *load)
{
    struct txns *t = txns_of(load);
    uint8_t room[16];
    if (draw(t, load->checked < 10 ? 2 : 100) == 0)
        (void)replicas_split_at(load->cluster, side_txn_key(draw(t, TRACKER_KEYS), room));
    for (struct client *c = t->clients; c < t->clients + CLIENTS; c++) {
        c->rounds_left = 1 + draw(t, ROUNDS_MAX);
        if (c->draft.message == NULL || draw(t, 2) == 0)
            go_on(t, c);
    }
}

static void burst(struct side_load *load, size_t item)
{
    (void)item;
    act(load);
}

static void finish(struct side_load *load)
{
    if (!side_insist(load, burst, 0))
        side_fail(load, "after all faults ended, no transaction commits");
}

static void free_txns(struct side_load *load)
{
    for (unsigned i = 0; i < CLIENTS; i++) {
        arena_free(&txns_of(load)->clients[i].draft.arena);
        buf_free(&txns_of(load)->clients[i].body);
    }
}

const struct side_ops side_txn = { .size = sizeof(struct txns),
                                   .pause_ns = 8 * SECOND,
                                   .act = act,
                                   .finish = finish,
                                   .free = free_txns };
