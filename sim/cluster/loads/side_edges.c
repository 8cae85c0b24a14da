/* Requests for a transactional namespace that are exactly at a limit, one above it, or malformed in one way. The first
 * must not be refused as too large or invalid, the others must be.
 *
 * Those that succeed leave keys that expire soon, so sweepers and watchers have a second namespace with many keys. */
#include "side_int.h"

#include "base/must.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "proto/txnpb.h"
#include "storage/command.h"

enum { UNKNOWN_FIELD = 99, MORTAL_MAX = 24 };

struct edges {
    struct side_load load;
    /* the running request */
    struct arena arena;
    err_t expected; /* ERR_OK: any result that does not blame the request */
    const char
        *limit; /* the name of the one that it reaches or exceeds; NULL: its error has none */
    uint64_t max;
    bool is_heavy; /* it may not fit into a log entry of a simulated store */
};

static unsigned draw(struct edges *s, unsigned below)
{
    return (unsigned)prng_below(&s->load.prng, below);
}

/* Returns a key after those of side_solo.c. */
static ProtobufCBinaryData key_of(struct edges *s, unsigned number, size_t len)
{
    uint8_t *text = must_have(arena_zalloc(&s->arena, len + 16, 1));
    size_t least = (size_t)sprintf((char *)text, "%u.%u", 6 + number % 2, number);
    return to_pb(bytes_from(text, len > least ? len : least));
}

static PbTxnWrite *add_put(struct edges *s, PbTxnRequest *q, size_t key_len)
{
    PbTxnWrite *w =
        PB_NEW(&s->arena, TxnWrite, .kind = TXN_WRITE_PUT,
               .key = key_of(s, (unsigned)q->n_writes, key_len),
               .expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS, .ttl_ms = 1 + draw(s, 3000));
    PB_ADD(&s->arena, q, writes, w);
    return w;
}

static PbTxnWrite *without_ttl(PbTxnWrite *w, enum txn_write_kind kind)
{
    w->kind = kind;
    w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY__NOT_SET;
    return w;
}

static PbTxnCheck *add_check(struct edges *s, PbTxnRequest *q, enum txn_check_kind kind)
{
    PbTxnCheck *c = PB_NEW(&s->arena, TxnCheck, .kind = kind, .key = key_of(s, 5000, 0));
    PB_ADD(&s->arena, q, checks, c);
    return c;
}

static void set_lease(struct edges *s, PbTxnWrite *w, uint64_t number, size_t key_len)
{
    without_ttl(w, TXN_WRITE_PUT)->lease_key = key_of(s, 6000 + (unsigned)number / 2, key_len);
    w->lease_version = 2 + number % 2;
}

/* Returns the limit, or one more. */
static size_t reach(struct edges *s, const char *limit, uint64_t max)
{
    s->limit = limit;
    s->max = max;
    s->is_heavy = max >= TXN_WRITES_MAX && max <= TXN_KEY_BYTES_MAX;
    s->expected = draw(s, 2) == 0 ? ERR_TOO_LARGE : ERR_OK;
    return max + (s->expected != ERR_OK);
}

/* ---- Transactions -------------------------------------------------------------------------------------------- */

static void stretch(struct edges *s, PbTxnRequest *q)
{
    PbTxnWrite *w = add_put(s, q, 0);
    size_t n;
    switch (draw(s, draw(s, 16) == 0 ? 11 : 6)) { /* the last ones take much time */
    case 0:
        w->key = key_of(s, 0, reach(s, "key_max", COMMAND_KEY_MAX));
        break;
    case 1:
        add_check(s, q, TXN_CHECK_ABSENT)->key = key_of(s, 1, reach(s, "key_max", COMMAND_KEY_MAX));
        break;
    case 2:
        add_check(s, q, TXN_CHECK_RANGE)->end_key =
            key_of(s, 1, reach(s, "key_max", COMMAND_KEY_MAX));
        break;
    case 3:
        set_lease(s, w, 0, reach(s, "key_max", COMMAND_KEY_MAX));
        break;
    case 4:
        w->ttl_ms = reach(s, "ttl_ms_max", TXN_TTL_MS_MAX);
        break;
    case 5:
        n = reach(s, "txn_leases_max", TXN_LEASES_MAX);
        for (size_t i = 0; i < n + 3; i++)
            set_lease(s, add_put(s, q, 0), i % n, 0);
        break;
    case 6:
        n = reach(s, "txn_key_bytes_max", TXN_KEY_BYTES_MAX) - w->key.len - TXN_KEY_OVERHEAD;
        while (n > TXN_VALUE_MAX)
            n -= without_ttl(add_put(s, q, COMMAND_KEY_MAX / 2), TXN_WRITE_DELETE)->key.len +
                 TXN_KEY_OVERHEAD;
        w->value = key_of(s, 0, n);
        break;
    case 7:
        for (n = reach(s, "txn_checks_max", TXN_CHECKS_MAX); q->n_checks < n;)
            add_check(s, q, TXN_CHECK_ABSENT);
        break;
    case 8:
        for (n = reach(s, "txn_writes_max", TXN_WRITES_MAX); q->n_writes < n;)
            without_ttl(add_put(s, q, 0), TXN_WRITE_DELETE);
        break;
    default:
        n = reach(s, "txn_value_max", TXN_VALUE_MAX);
        *(draw(s, 2) == 0 ? &w->value : &add_check(s, q, TXN_CHECK_VALUE)->value) = key_of(s, 0, n);
    }
}

static void spoil(struct edges *s, PbTxnRequest *q)
{
    static const ProtobufCMessageUnknownField field = { .tag = UNKNOWN_FIELD, .len = 1 };
    PbTxnWrite *w = add_put(s, q, 0);
    PbTxnCheck *c = add_check(s, q, TXN_CHECK_ABSENT);
    bool or_else = draw(s, 2) == 0;
    s->expected = ERR_INVALID_ARGUMENT;
    switch (draw(s, 13)) {
    case 0:
        c->kind = or_else ? 0 : TXN_CHECK_UNCHANGED + 1;
        break;
    case 1:
        w->kind = or_else ? 0 : draw(s, 2) == 0 ? TXN_WRITE_KEEP : TXN_WRITE_EXPIRE + 1;
        break;
    case 2: {
        ProtobufCMessage *m = or_else ? &q->base : draw(s, 2) == 0 ? &w->base : &c->base;
        m->unknown_fields = must_have(arena_alloc(&s->arena, sizeof field));
        m->unknown_fields[m->n_unknown_fields++] = field;
        m->unknown_fields->data = key_of(s, 0, 0).data;
        break;
    }
    case 3:
        (or_else ? w : without_ttl(w, TXN_WRITE_TOUCH))->ttl_ms = 0;
        break;
    case 4:
        set_lease(s, w, 0, 0);
        w->lease_key.len = or_else ? 0 : w->lease_key.len;
        w->lease_version = or_else;
        break;
    case 5:
        set_lease(s, w, 0, 0);
        if (or_else)
            w->lease_key = w->key;
        else
            w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        break;
    case 6:
        if (or_else)
            set_lease(s, w, 0, 0);
        w->kind = TXN_WRITE_DELETE;
        break;
    case 7:
        w->kind = or_else ? TXN_WRITE_ADD : TXN_WRITE_PUT;
        w->value = PB_TEXT("1");
        w->delta = 1;
        break;
    case 8:
        (or_else ? &w->key : &c->key)->len = 0;
        break;
    case 9:
        c->key = or_else ? w->key : c->key;
        add_put(s, q, 0)->key = w->key;
        break;
    case 10:
        c->kind = TXN_CHECK_RANGE;
        c->end_key = PB_TEXT("6");
        break;
    case 11:
        q->n_checks = q->n_writes = 0;
        break;
    default:
        q->context = PB_NEW(&s->arena, Context, .client_id = or_else);
        *(draw(s, 2) == 0 ? &q->context->answered : &q->context->seq) = !or_else;
    }
}

static void draw_transaction(struct edges *s, uint32_t ns, struct buf *body)
{
    PbTxnRequest *q = PB_NEW(&s->arena, TxnRequest, .namespace_id = ns);
    unsigned way = ns == SIDE_NS_SOLO ? draw(s, 5) : 0;
    if (way == 0)
        for (unsigned count = 1 + draw(s, MORTAL_MAX); count > 0; count--)
            add_put(s, q, 0);
    else
        (way < 3 ? stretch : spoil)(s, q);
    PB_ENCODE(body, q);
    if (s->expected == ERR_OK && way == 0 && draw(s, 4) == 0) { /* with a stamp from the future */
        PB_ENCODE(body, PB(TxnRequest, .context = PB(Context, .hlc = UINT64_C(1) << 61)));
        s->expected = ERR_HLC_REFUSED;
    }
}

/* A batch whose second put is for another mode. */
static void draw_mixed_batch(struct edges *s, struct buf *body)
{
    for (uint32_t ns = SIDE_NS_SOLO; ns > 0; ns = ns > 1) {
        PbRawPutRequest *put = PB(RawPutRequest, .namespace_id = ns, .key = key_of(s, 0, 0));
        PbCommand *command =
            PB(Command, .command_case = FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT, .raw_put = put);
        PB_ENCODE(body, PB(BatchRequest, .n_commands = 1, .commands = &command));
    }
    s->expected = ERR_MODE_MISMATCH;
}

/* ---- Reads and polls, whose requests begin alike ------------------------------------------------------------- */

static void draw_range(struct edges *s, uint32_t ns, bool is_poll, struct buf *body)
{
    ProtobufCBinaryData start = key_of(s, 0, 0), end = key_of(s, 1, 0);
    bool has_end = true;
    switch (ns == SIDE_NS_SOLO ? draw(s, 8) : UINT_MAX) {
    case 0:
        start = key_of(s, 0, reach(s, NULL, COMMAND_KEY_MAX));
        break;
    case 1:
        end = key_of(s, 1, reach(s, NULL, COMMAND_KEY_MAX));
        break;
    case 2:
        end = draw(s, 2) == 0 ? PB_TEXT("") : PB_TEXT("6");
        start = end.len == 0 ? end : start;
        s->expected = ERR_INVALID_ARGUMENT;
        break;
    case 3:
        end = start;
        s->expected = is_poll ? ERR_INVALID_ARGUMENT : ERR_OK;
        break;
    case 4:
        start = PB_TEXT("");
        has_end = false;
        s->expected = is_poll ? ERR_OK : ERR_INVALID_ARGUMENT;
        break;
    case 5:
        start = PB_TEXT("");
        break;
    case 6:
        has_end = false;
        break;
    }
    PB_ENCODE(body, PB(KeyRequest, .namespace_id = ns, .key = start));
    if (has_end)
        pb_append_item(body, PB_RAW_SCAN_REQUEST_END_KEY, from_pb(end));
    if (!is_poll) {
        PB_ENCODE(body, PB(TxnReadRequest, .limit = draw(s, 2) == 0 ? UINT32_MAX : 0));
    } else if (s->expected == ERR_OK && start.len < COMMAND_KEY_MAX && draw(s, 2) == 0) {
        bool is_old = draw(s, 2) == 0;
        s->expected = is_old ? ERR_MARK_TOO_OLD : ERR_MARK_IN_FUTURE;
        PB_ENCODE(body, PB(WatchRequest, .mark = is_old ? 1 : UINT64_C(1) << 61,
                           .whole_range = draw(s, 2) == 0));
    }
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void answered(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct edges *s = container_of(load, struct edges, load);
    const PbStatus *status =
        must_have(PB_DECODE(Status, pb_last(response, PB_RESPONSE_STATUS).bytes, &s->arena, NULL));
    const PbLimit *limit =
        status->detail_case == FLOTILLA__KV__STATUS__DETAIL_LIMIT ? status->limit : PB(Limit);
    bool is_named = s->limit != NULL && bytes_equal(from_pb(limit->name), BYTES(s->limit));
    bool is_right;
    if (side_is_passing(rc) || (rc == ERR_TOO_LARGE && s->is_heavy && !is_named &&
                                (s->expected == ERR_OK || limit->name.len > 0)))
        is_right = true; /* frames and log entries may be too small for such a value */
    else if (s->expected == ERR_OK)
        is_right = rc == ERR_OK || rc == ERR_CONFLICT || rc == ERR_LEASE_EXPIRED;
    else
        is_right =
            rc == s->expected && status->message.len > 0 &&
            (s->limit == NULL || (is_named && limit->max == s->max && limit->have == s->max + 1));
    if (!is_right)
        side_fail(load, "request 0x%04zx (limit: %s) gets %s instead of %s: %.*s", item,
                  s->limit != NULL ? s->limit : "none", err_name(rc), err_name(s->expected),
                  (int)status->message.len, (const char *)status->message.data);
    load->checked += !side_is_passing(rc);
}

/* Adds to a valid request a route that is mostly wrong, bytes that are no field, or too many bytes. */
static void add_noise(struct edges *s, uint16_t method, struct buf *body)
{
    size_t max = method == NET_WATCH ? 3 * COMMAND_KEY_MAX : TXN_BYTES_MAX;
    if (draw(s, 3) == 0) {
        PB_ENCODE(body, PB(KeyRequest, .context = PB(Context, .region_id = 1 + draw(s, 20))));
    } else if (method == NET_TXN_READ && draw(s, 4) == 0) {
        PB_ENCODE(body, PB(KeyRequest, .context = PB(Context, .at = 1)));
    } else if (draw(s, 8) == 0) {
        must_append(body, BYTES("\xff"));
        s->expected = ERR_INVALID_ARGUMENT;
    } else if (method != NET_TXN_READ && draw(s, method == NET_WATCH ? 8 : 100) == 0) {
        pb_append_bytes(body, PB_KEY_REQUEST_KEY, from_pb(key_of(s, 0, max)));
        s->expected = ERR_TOO_LARGE;
    }
}

static void act(struct side_load *load)
{
    static const uint16_t methods[] = { NET_TXN, NET_TXN, NET_TXN, NET_TXN_READ, NET_WATCH };
    struct edges *s = container_of(load, struct edges, load);
    struct buf body = { 0 };
    uint16_t method =
        draw(s, 32) == 0 ? NET_BATCH : methods[draw(s, sizeof methods / sizeof *methods)];
    uint32_t ns = draw(s, 16) != 0 ? SIDE_NS_SOLO : draw(s, SIDE_NS_SOLO);
    arena_free(&s->arena);
    arena_init(&s->arena, SIZE_MAX, NULL, 0);
    s->limit = NULL;
    s->max = 0;
    s->expected = ns == SIDE_NS_SOLO ? ERR_OK : ns == 0 ? ERR_NOT_FOUND : ERR_MODE_MISMATCH;
    if (method == NET_BATCH)
        draw_mixed_batch(s, &body);
    else if (method == NET_TXN)
        draw_transaction(s, ns, &body);
    else
        draw_range(s, ns, method == NET_WATCH, &body);
    if (method != NET_BATCH && s->expected == ERR_OK && s->limit == NULL)
        add_noise(s, method, &body);
    side_send(load, side_random_node(load), method, &body, method, answered);
}

static void free_edges(struct side_load *load)
{
    arena_free(&container_of(load, struct edges, load)->arena);
}

const struct side_ops side_edges = { .size = sizeof(struct edges),
                                     .pause_ns = 30 * SECOND,
                                     .dense_pause_ns = SECOND / 2,
                                     .act = act,
                                     .free = free_edges };
