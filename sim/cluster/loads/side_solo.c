/* One client has keys of a transactional namespace to itself, so it knows the exact result of every request. It sends
 * what the tracker (sim_txn/tracker.h) could not follow: false checks, any value, any write to any key.
 *
 *   key = group | generation | name        regions are split only between the groups
 *
 * When it no longer knows the rows, because a write is undetermined or a lease has ended, it deletes its keys and takes
 * those of the next generation. */
#include "side_int.h"

#include <inttypes.h>
#include <stdckdint.h>

#include "base/decimal.h"
#include "base/hlc.h"
#include "base/must.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "proto/txnpb.h"
#include "sim_cluster/replicas.h"
#include "storage/command.h"

enum { GROUPS = 3, NAMES = 4, KEYS = GROUPS * NAMES, VALUE_MAX = 600, ROUNDS_MAX = 12 };
#define AGE_MS (UINT64_C(1000) * 3600 * 1000) /* far longer than a run */

struct row {
    bool live;
    uint64_t version, older; /* 0: not known yet; then it is above `older` */
    uint64_t expires;        /* at most half an AGE_MS too low; 0: never */
    unsigned lease_key;
    uint64_t lease_version; /* 0: it has no lease */
    size_t len;
    uint8_t value[VALUE_MAX];
};

struct solo {
    struct side_load load;
    struct row rows[KEYS];
    unsigned generation, rounds_left, clearings_left;
    bool is_local;     /* each transaction of this generation is one step */
    bool has_long_key; /* the last name of each group is as long as possible */
    uint64_t stamp;    /* of the true time, at the start of this burst */
    /* the running request */
    struct arena arena;
    uint16_t method;
    PbTxnRequest *txn; /* a plain write is described as a transaction too */
    unsigned group, from, to, limit;
    bool reverse, keys_only;
};

static unsigned draw(struct solo *s, unsigned below)
{
    return (unsigned)prng_below(&s->load.prng, below);
}

static struct bytes value_of(const struct row *row)
{
    return bytes_from(row->value, row->len);
}

/* Name NAMES is the end of the group's keys. */
static ProtobufCBinaryData name_of(struct solo *s, unsigned group, unsigned name)
{
    uint8_t *text = must_have(arena_zalloc(&s->arena, COMMAND_KEY_MAX, 1));
    size_t len = (size_t)sprintf((char *)text, "%u%05x", 1 + 2 * group, s->generation);
    text[len] = (uint8_t[]){ 0, 0, 'a', 'a', 'b' }[name];
    len += (size_t[]){ 0, 1, 1, s->has_long_key ? COMMAND_KEY_MAX - len : 2, 1 }[name];
    return to_pb(bytes_from(text, len));
}

static ProtobufCBinaryData key_of(struct solo *s, unsigned key)
{
    return name_of(s, key / NAMES, key % NAMES);
}

/* Returns the first name of the group that is not before `key`. */
static unsigned name_at(struct solo *s, unsigned group, ProtobufCBinaryData key)
{
    unsigned name = 0;
    while (name < NAMES && bytes_compare(from_pb(name_of(s, group, name)), from_pb(key)) < 0)
        name++;
    return name;
}

static struct row *row_of(struct solo *s, ProtobufCBinaryData key)
{
    unsigned group = (unsigned)(key.data[0] - '1') / 2;
    return &s->rows[group * NAMES + name_at(s, group, key)];
}

static void go_on(struct solo *s);

static void send(struct solo *s, struct buf *body,
                 void (*done)(struct side_load *load, size_t item, err_t rc, struct bytes response))
{
    side_send(&s->load, side_random_node(&s->load), s->method, body, s->generation, done);
}

/* ---- Reads --------------------------------------------------------------------------------------------------- */

static bool shows(struct solo *s, struct row *row, const PbTxnRow *shown)
{
    if (shown == NULL || !row->live)
        return shown == NULL && !row->live;
    bool has_version = s->method == NET_TXN_READ || s->method == NET_CAS_GET ||
                       s->method == NET_CAS_SCAN || s->method == NET_CAS_SCAN_REVERSE;
    if (has_version && row->version == 0 && shown->version > row->older)
        row->version = shown->version;
    if (!bytes_equal(from_pb(shown->value), s->keys_only ? BYTES("") : value_of(row)) ||
        shown->version != (has_version ? row->version : 0) || (has_version && row->version == 0))
        return false;
    return s->method != NET_TXN_READ ||
           (shown->expires - row->expires <= (row->expires != 0 ? hlc_pack(AGE_MS / 2, 0) : 0) &&
            (row->expires != 0 ? shown->ttl_ms > AGE_MS / 2 && shown->ttl_ms < 4 * AGE_MS
                               : shown->ttl_ms == 0) &&
            shown->lease_version == row->lease_version &&
            bytes_equal(from_pb(shown->lease_key),
                        row->lease_version != 0 ? from_pb(key_of(s, row->lease_key)) : BYTES("")));
}

/* Decodes the response to any read as a page. */
static const PbTxnReadResponse *page_of(struct solo *s, struct bytes response)
{
    bool is_raw = s->method == NET_RAW_GET;
    if (!is_raw && s->method != NET_CAS_GET)
        return must_have(PB_DECODE(TxnReadResponse, response, &s->arena, NULL));
    PbTxnReadResponse *page = PB_NEW(&s->arena, TxnReadResponse);
    uint32_t value = is_raw ? PB_RAW_GET_RESPONSE_VALUE : PB_CAS_GET_RESPONSE_VALUE;
    PbTxnRow *row =
        PB_NEW(&s->arena, TxnRow, .key = name_of(s, s->group, s->from),
               .value = to_pb(pb_last(response, value).bytes),
               .version = is_raw ? 0 : pb_last(response, PB_CAS_GET_RESPONSE_VERSION).value);
    if (pb_last(response, PB_CAS_GET_RESPONSE_FOUND).value)
        PB_ADD(&s->arena, page, rows, row);
    return page;
}

static bool is_right_page(struct solo *s, const PbTxnReadResponse *page)
{
    unsigned from = s->from, to = s->to;
    size_t next = 0;
    if (page->more)
        *(s->reverse ? &from : &to) = name_at(s, s->group, page->next_key);
    if (from < s->from || to > s->to || (page->more && from >= to) ||
        (s->limit != 0 && page->n_rows > s->limit))
        return false;
    for (unsigned i = 0; i < to - from; i++) {
        unsigned key = s->group * NAMES + (s->reverse ? to - 1 - i : from + i);
        bool has = next < page->n_rows &&
                   bytes_equal(from_pb(page->rows[next]->key), from_pb(key_of(s, key)));
        if (!shows(s, &s->rows[key], has ? page->rows[next++] : NULL))
            return false;
    }
    return next == page->n_rows;
}

static void was_read(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct solo *s = container_of(load, struct solo, load);
    if (rc == ERR_OK ? !is_right_page(s, page_of(s, response)) : !side_is_passing(rc))
        side_fail(load, "read 0x%04x of names %u to %u of group %u, generation %zu, is wrong (%s)",
                  s->method, s->from, s->to, s->group, item, err_name(rc));
    load->checked += rc == ERR_OK;
    go_on(s);
}

static void read_keys(struct solo *s)
{
    static const uint16_t methods[3][4] = {
        { NET_TXN_READ, NET_TXN_READ, NET_RAW_GET, NET_CAS_GET },
        { NET_TXN_READ, NET_TXN_READ, NET_RAW_SCAN, NET_CAS_SCAN },
        { NET_TXN_READ, NET_TXN_READ, NET_RAW_SCAN_REVERSE, NET_CAS_SCAN_REVERSE }
    };
    struct buf body = { 0 };
    unsigned way = draw(s, 3);
    s->method = methods[way][draw(s, 4)];
    s->from = way > 0 && draw(s, 2) == 0 ? 0 : draw(s, NAMES);
    s->to = way == 0 ? s->from + 1 : draw(s, 2) == 0 ? NAMES : s->from + draw(s, NAMES - s->from);
    s->reverse = way == 2;
    s->limit = way > 0 ? draw(s, NAMES) : 0;
    s->keys_only = (way > 0 || s->method == NET_TXN_READ) && draw(s, 4) == 0;
    PB_ENCODE(&body,
              PB(TxnReadRequest, .namespace_id = SIDE_NS_SOLO, .key = name_of(s, s->group, s->from),
                 .limit = s->limit, .keys_only = s->keys_only,
                 .reverse = s->method == NET_TXN_READ && (way == 0 ? s->from % 2 : s->reverse)));
    if (way > 0)
        pb_append_bytes(&body, PB_RAW_SCAN_REQUEST_END_KEY, from_pb(name_of(s, s->group, s->to)));
    send(s, &body, was_read);
}

/* ---- What a write must do ------------------------------------------------------------------------------------ */

static bool has_version(const struct row *row, uint64_t version)
{
    return version != 0 ? row->live && row->version == version : !row->live;
}

static bool holds(struct solo *s, const PbTxnCheck *c)
{
    const struct row *row = row_of(s, c->key);
    switch (c->kind) {
    case TXN_CHECK_VERSION:
        return has_version(row, c->version);
    case TXN_CHECK_VALUE:
        return row->live && bytes_equal(value_of(row), from_pb(c->value));
    case TXN_CHECK_ABSENT:
    case TXN_CHECK_EXISTS:
        return row->live == (c->kind == TXN_CHECK_EXISTS);
    case TXN_CHECK_EXPIRY:
        return c->version == 0 && (!row->live || row->expires == 0);
    default:
        return c->read_stamp > 1; /* before or after all changes */
    }
}

/* Returns the error that the write has by itself. */
static err_t try_write(struct solo *s, const PbTxnWrite *w, int64_t *sum)
{
    const struct row *row = row_of(s, w->key);
    *sum = 0;
    if (w->lease_key.len > 0 && !has_version(row_of(s, w->lease_key), w->lease_version))
        return ERR_LEASE_EXPIRED;
    if (!row->live &&
        (w->kind == TXN_WRITE_TOUCH || w->kind == TXN_WRITE_EXPIRE || s->method == NET_CAS_DELETE))
        return ERR_NOT_FOUND;
    if (w->kind == TXN_WRITE_ADD && row->live && !decimal_parse(value_of(row), sum))
        return ERR_NOT_A_NUMBER;
    return ckd_add(sum, *sum, w->delta) ? ERR_OVERFLOW : ERR_OK;
}

/* Checks and leases come before the other errors of writes. Only a single step must name the first false check. */
static bool is_right_result(struct solo *s, err_t rc, uint32_t failed_check)
{
    const PbTxnRequest *q = s->txn;
    size_t first_false = 0;
    bool has_cause = false, has_error = false, has_no_lease = false;
    while (first_false < q->n_checks && holds(s, q->checks[first_false]))
        first_false++;
    for (size_t i = 0; i < q->n_writes; i++) {
        err_t own = try_write(s, q->writes[i], &(int64_t){ 0 });
        has_cause |= own == rc;
        has_error |= own != ERR_OK;
        has_no_lease |= own == ERR_LEASE_EXPIRED;
    }
    if (s->method == NET_CAS_DELETE && has_error)
        return rc == ERR_NOT_FOUND;
    if (rc == ERR_CONFLICT)
        return failed_check < q->n_checks && !holds(s, q->checks[failed_check]) &&
               (!s->is_local || failed_check == first_false);
    if (rc == ERR_LEASE_EXPIRED)
        return has_cause && (!s->is_local || first_false == q->n_checks);
    return first_false == q->n_checks && (rc == ERR_OK ? !has_error : has_cause && !has_no_lease);
}

static void write_row(struct solo *s, const PbTxnWrite *w, int64_t sum, uint64_t version)
{
    struct row *row = row_of(s, w->key);
    uint64_t expires = w->ttl_ms != 0 ? s->stamp + hlc_pack(w->ttl_ms - AGE_MS / 4, 0) : 0;
    if (w->kind == TXN_WRITE_TOUCH) {
        row->expires = row->expires != 0 && row->expires < expires ? expires : row->expires;
        return;
    }
    if (w->kind == TXN_WRITE_DELETE && !row->live)
        return;
    row->older = row->version != 0 ? row->version : row->older;
    row->version = version;
    if (version != 0 && version <= row->older)
        side_fail(&s->load, "a version goes from %" PRIu64 " to %" PRIu64, row->older, version);
    bool keeps =
        w->keep_expiry || (w->kind == TXN_WRITE_ADD && expires == 0 && w->lease_key.len == 0);
    if (!keeps || !row->live) {
        row->expires = expires;
        row->lease_key = w->lease_key.len > 0 ? (unsigned)(row_of(s, w->lease_key) - s->rows) : 0;
        row->lease_version = w->lease_version;
    }
    row->live = w->kind != TXN_WRITE_DELETE;
    if (w->kind == TXN_WRITE_EXPIRE)
        return;
    uint8_t *end = row->value;
    put_bytes(&end, from_pb(w->value));
    row->len = w->kind == TXN_WRITE_ADD ? (size_t)sprintf((char *)row->value, "%" PRId64, sum)
                                        : w->value.len;
}

/* Returns false if a lease has ended. */
static bool write_rows(struct solo *s, const PbTxnResponse *r)
{
    const PbTxnRequest *q = s->txn;
    const struct row *last_add = NULL;
    int64_t sums[KEYS], sum = 0;
    bool is_known = true;
    for (size_t i = 0; i < q->n_writes; i++) {
        const struct row *row = row_of(s, q->writes[i]->key);
        (void)try_write(s, q->writes[i], &sums[i]);
        if (q->writes[i]->kind == TXN_WRITE_ADD && (last_add == NULL || row > last_add))
            last_add = row, sum = sums[i];
    }
    if (s->method == NET_TXN &&
        (r->sum != sum || (r->version != 0) != (q->n_writes > 0 && last_add == NULL)))
        side_fail(&s->load, "a transaction has a wrong sum or version");
    for (size_t i = 0; i < q->n_writes; i++)
        write_row(s, q->writes[i], sums[i], r->version);
    for (const struct row *row = s->rows; row < s->rows + KEYS; row++)
        is_known &=
            row->lease_version == 0 || has_version(&s->rows[row->lease_key], row->lease_version);
    return is_known;
}

/* Of a versioned put or delete. */
static bool is_right_conflict(struct solo *s, struct bytes response)
{
    const struct row *row = row_of(s, s->txn->writes[0]->key);
    const PbStatus *status =
        must_have(PB_DECODE(Status, pb_last(response, PB_RESPONSE_STATUS).bytes, &s->arena, NULL));
    const PbConflict *c = status->conflict;
    return status->detail_case == FLOTILLA__KV__STATUS__DETAIL_CONFLICT &&
           c->absent == !row->live &&
           (!row->live || row->version == 0 || c->current_version == row->version) &&
           c->has_value == (row->live && s->method == NET_CAS) &&
           (!c->has_value || bytes_equal(from_pb(c->current_value), value_of(row)));
}

static void written(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct solo *s = container_of(load, struct solo, load);
    const PbTxnResponse *r =
        s->method == NET_TXN
            ? must_have(PB_DECODE(TxnResponse, response, &s->arena, NULL))
            : PB(TxnResponse, .version = s->method == NET_CAS || s->method == NET_CAS_DELETE
                                             ? pb_last(response, PB_CAS_RESPONSE_VERSION).value
                                             : 0);
    if (!side_is_passing(rc) && !is_right_result(s, rc, r->failed_check))
        side_fail(load, "write 0x%04x of generation %zu has the wrong result %s (check %u)",
                  s->method, item, err_name(rc), r->failed_check);
    if (rc == ERR_CONFLICT && s->method != NET_TXN && !is_right_conflict(s, response))
        side_fail(load, "a conflict of generation %zu does not show the key as it is", item);
    load->checked += !side_is_passing(rc);
    if (rc == ERR_UNDETERMINED || (rc == ERR_OK && !write_rows(s, r)))
        s->clearings_left = 5;
    go_on(s);
}

/* ---- Drawing writes ------------------------------------------------------------------------------------------ */

static unsigned draw_key(struct solo *s)
{
    unsigned group = s->is_local || draw(s, 2) == 0 ? s->group : draw(s, GROUPS);
    return group * NAMES + draw(s, NAMES);
}

static ProtobufCBinaryData draw_value(struct solo *s)
{
    static const char *const texts[] = { "",
                                         "0",
                                         "1",
                                         "2",
                                         "-1",
                                         "9223372036854775807",
                                         "x",
                                         "1 ",
                                         "-9223372036854775808",
                                         "9223372036854775808" };
    if (draw(s, 8) != 0)
        return PB_TEXT(texts[draw(s, sizeof texts / sizeof *texts)]);
    size_t len = 1 + draw(s, VALUE_MAX);
    return to_pb(bytes_from(memset(must_have(arena_alloc(&s->arena, len)), 'v', len), len));
}

/* Returns mostly the key's version. If the client does not know that, one that the key has never had. */
static uint64_t draw_version(struct solo *s, const struct row *row)
{
    return row->version == 0 ? 2 : row->version - (draw(s, 8) == 0);
}

static void add_check(struct solo *s)
{
    unsigned key = draw_key(s);
    const struct row *row = &s->rows[key];
    PbTxnCheck *c = PB_NEW(&s->arena, TxnCheck, .key = key_of(s, key));
    c->kind = 1 + draw(s, TXN_CHECK_UNCHANGED + 1);
    if (c->kind > TXN_CHECK_UNCHANGED) {
        c->kind = TXN_CHECK_EXPIRY;
        c->version = draw(s, 4) == 0; /* no key expires at the stamp 1 */
    }
    if (c->kind == TXN_CHECK_RANGE && s->is_local)
        c->kind = TXN_CHECK_VALUE;
    if (c->kind == TXN_CHECK_VERSION)
        c->version = draw(s, 4) == 0 ? 0 : draw_version(s, row);
    if (c->kind == TXN_CHECK_VALUE)
        c->value = draw(s, 4) == 0 ? draw_value(s) : pb_copy(&s->arena, value_of(row));
    if (c->kind == TXN_CHECK_RANGE)
        c->end_key = name_of(s, key / NAMES, key % NAMES + draw(s, NAMES + 1 - key % NAMES));
    if (c->kind == TXN_CHECK_RANGE || c->kind == TXN_CHECK_UNCHANGED)
        c->read_stamp = draw(s, 4) == 0 ? 1 : UINT64_MAX;
    if (holds(s, c) || draw(s, 3) == 0)
        PB_ADD(&s->arena, s->txn, checks, c);
}

static PbTxnWrite *add_write(struct solo *s, unsigned key, enum txn_write_kind kind)
{
    PbTxnWrite *w = PB_NEW(&s->arena, TxnWrite, .kind = kind, .key = key_of(s, key));
    if (kind == TXN_WRITE_PUT)
        w->value = draw_value(s);
    if (kind == TXN_WRITE_ADD)
        w->delta = (int64_t)draw(s, 5) - 2;
    PB_ADD(&s->arena, s->txn, writes, w);
    return w;
}

static void draw_transaction(struct solo *s, struct buf *body)
{
    static const enum txn_write_kind kinds[] = { TXN_WRITE_PUT,   TXN_WRITE_PUT,    TXN_WRITE_PUT,
                                                 TXN_WRITE_ADD,   TXN_WRITE_DELETE, TXN_WRITE_TOUCH,
                                                 TXN_WRITE_EXPIRE };
    unsigned keys = 0;
    for (unsigned checks = draw(s, 5); checks > 0; checks--)
        add_check(s);
    for (unsigned writes = draw(s, 4) + (s->txn->n_checks == 0); writes > 0; writes--) {
        unsigned key = draw_key(s), lease = draw_key(s);
        if (keys >> key & 1)
            continue;
        keys |= 1u << key;
        PbTxnWrite *w = add_write(s, key, kinds[draw(s, sizeof kinds / sizeof *kinds)]);
        w->keep_expiry = (w->kind == TXN_WRITE_PUT || w->kind == TXN_WRITE_ADD) && draw(s, 3) == 0;
        if (w->kind == TXN_WRITE_TOUCH || (w->kind != TXN_WRITE_DELETE && draw(s, 3) == 0)) {
            w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
            w->ttl_ms = AGE_MS * (1 + draw(s, 3));
        } else if (w->kind != TXN_WRITE_DELETE && lease != key &&
                   draw(s, s->rows[lease].live ? 4 : 20) == 0) {
            w->lease_key = key_of(s, lease);
            w->lease_version = draw_version(s, &s->rows[lease]);
        }
    }
    if (draw(s, 2) == 0)
        s->txn->context =
            PB_NEW(&s->arena, Context, .client_id = prng_u64(&s->load.prng) | 1, .seq = s->stamp);
    s->method = NET_TXN;
    PB_ENCODE(body, s->txn);
}

static void draw_plain_write(struct solo *s, struct buf *body)
{
    static const uint16_t methods[] = { NET_RAW_PUT, NET_CAS, NET_RAW_DELETE, NET_CAS_DELETE };
    unsigned key = draw_key(s), kind = draw(s, 4);
    const PbTxnWrite *w = add_write(s, key, kind < 2 ? TXN_WRITE_PUT : TXN_WRITE_DELETE);
    PbTxnCheck *c = PB_NEW(&s->arena, TxnCheck, .kind = TXN_CHECK_VERSION, .key = w->key);
    c->version = draw(s, 3) == 0 ? 0 : draw_version(s, &s->rows[key]);
    s->method = methods[kind];
    if (s->method == NET_CAS || (s->method == NET_CAS_DELETE && c->version != 0))
        PB_ADD(&s->arena, s->txn, checks, c);
    if (s->method == NET_CAS)
        PB_ENCODE(body,
                  PB(CasRequest, .namespace_id = SIDE_NS_SOLO, .key = w->key,
                     .expected_version = c->version, .value = w->value, .want_current = true));
    else if (s->method == NET_CAS_DELETE)
        PB_ENCODE(body, PB(CasDeleteRequest, .namespace_id = SIDE_NS_SOLO, .key = w->key,
                           .conditional = c->version != 0, .expected_version = c->version));
    else
        PB_ENCODE(body, PB(RawPutRequest, .namespace_id = SIDE_NS_SOLO, .key = w->key,
                           .value = w->value));
}

/* ---- Rounds and generations ---------------------------------------------------------------------------------- */

static void cleared(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct solo *s = container_of(load, struct solo, load);
    (void)item, (void)response;
    if (rc == ERR_OK || --s->clearings_left == 0) {
        memset(s->rows, 0, sizeof s->rows);
        s->generation++;
        s->clearings_left = 0;
        s->is_local = draw(s, 3) == 0;
        s->has_long_key = draw(s, 16) == 0;
    }
    go_on(s);
}

static void go_on(struct solo *s)
{
    struct buf body = { 0 };
    arena_free(&s->arena);
    arena_init(&s->arena, SIZE_MAX, NULL, 0);
    if (s->rounds_left == 0)
        return;
    s->rounds_left--;
    s->txn = PB_NEW(&s->arena, TxnRequest, .namespace_id = SIDE_NS_SOLO);
    s->group = s->is_local ? s->generation % GROUPS : draw(s, GROUPS);
    if (s->clearings_left > 0) {
        for (unsigned key = 0; key < KEYS; key++)
            add_write(s, key, TXN_WRITE_DELETE);
        s->method = NET_TXN;
        PB_ENCODE(&body, s->txn);
        send(s, &body, cleared);
    } else if (draw(s, 5) < 2) {
        read_keys(s);
    } else {
        (draw(s, 4) == 0 ? draw_plain_write : draw_transaction)(s, &body);
        send(s, &body, written);
    }
}

static void act(struct side_load *load)
{
    struct solo *s = container_of(load, struct solo, load);
    uint8_t room[5];
    if (draw(s, load->checked < 20 ? 2 : 100) == 0)
        (void)replicas_split_at(load->cluster,
                                tracker_encoded_key(SIDE_NS_SOLO, 2 + 2 * draw(s, 2), room));
    s->stamp = hlc_pack(env_wall(sim_cluster_client_env(load->cluster, 0)) / MS, 0);
    s->rounds_left = 1 + draw(s, ROUNDS_MAX);
    go_on(s);
}

static void burst(struct side_load *load, size_t item)
{
    (void)item;
    act(load);
}

static void finish(struct side_load *load)
{
    if (!side_insist(load, burst, 0))
        side_fail(load, "after all faults ended, no request succeeds");
}

static void free_solo(struct side_load *load)
{
    arena_free(&container_of(load, struct solo, load)->arena);
}

const struct side_ops side_solo = { .size = sizeof(struct solo),
                                    .pause_ns = 30 * SECOND,
                                    .subject_pause_ns = 100 * MS,
                                    .dense_pause_ns = SECOND / 2,
                                    .act = act,
                                    .finish = finish,
                                    .free = free_solo };
