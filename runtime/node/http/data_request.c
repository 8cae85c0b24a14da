/* The routes of data.h, and their messages. Unknown names are errors: a misspelt condition must not be ignored. */
#include "data.h"

#include <math.h>
#include <stdio.h>

#include "base/duration.h"
#include "base/hex.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/pb.h"
#include "model/txn_wire.h"
#include "base/units.h"
#include "base/utf8.h"
#include "base/value_json.h"
#include "base/value_msgpack.h"
#include "decode/message.h"
#include "proto/txnpb.h"

enum { ROWS_DEFAULT = 100, WAIT_MS_DEFAULT = 30000, WAIT_MS_MAX = 60000, FIELDS_MAX = 16 };
enum { READS_MAX = 10000, READ_ROWS_MAX = 100000 };
enum { DELETED_PAGE_ROWS = 500 }; /* the longest keys fit into a batch */
enum { CALL_KEYS_MAX = 1000 };    /* of one object, because parsing it takes quadratic time */

const struct http_data_route *http_data_route(enum http_data_op op)
{
    static const struct http_data_route routes[DATA_OPS] = {
        [DATA_GET] = { "GET", HTTP_DATA_KEY_PATH, "namespace, cas, raw, snapshot" },
        [DATA_PUT] = { "PUT", HTTP_DATA_KEY_PATH,
                       "namespace, expect, ttl, lease, lease_version, keep" },
        [DATA_DELETE] = { "DELETE", HTTP_DATA_KEY_PATH, "namespace, cas, expect" },
        [DATA_SCAN] = { "GET", "/v1/keys",
                        "namespace, prefix, from, to, limit, reverse, keys_only, cas, cursor, snapshot" },
        [DATA_TXN] = { "POST", "/v1/txn", "namespace" },
        [DATA_WATCH] = { "GET", "/v1/watch",
                         "namespace, key, prefix, from, to, mark, wait, previous, every_change" },
        [DATA_CALL] = { "POST", HTTP_DATA_CALL_PATH, "namespace, home, wait" },
        [DATA_DELETE_RANGE] = { "DELETE", "/v1/keys", "namespace, prefix, from, to, cas" },
        [DATA_SNAPSHOT] = { "GET", "/v1/snapshot", "namespace, at, ago" },
        [DATA_HISTORY] = { "GET", HTTP_DATA_HISTORY_PATH, "namespace, limit, keys_only, cursor" },
    };
    return &routes[op];
}

enum http_data_op http_data_find(const char *method, const char *path,
                                 char allowed[HTTP_DATA_ALLOWED_MAX])
{
    enum http_data_op found = DATA_OPS;
    allowed[0] = '\0';
    for (enum http_data_op op = 0; op < DATA_OPS; op++) {
        const struct http_data_route *route = http_data_route(op);
        size_t route_len = strlen(route->path);
        if (strncmp(path, route->path, route_len) != 0 ||
            (route->path[route_len - 1] != '/' && path[route_len] != '\0'))
            continue;
        size_t len = strlen(allowed);
        snprintf(allowed + len, HTTP_DATA_ALLOWED_MAX - len, "%s%s", len > 0 ? ", " : "",
                 http_data_writes(op) ? route->method : "GET, HEAD");
        if (strcmp(strcmp(method, "HEAD") == 0 ? "GET" : method, route->method) == 0)
            found = op;
    }
    return found;
}

/* ---- Fields: the arguments of a URL, or the members of a JSON object ---- */

/* A missing field is read as 0 or empty. So is an invalid one, which sets `e` unless that has an error already. */
struct fields {
    const struct value *map;
    struct arena *arena;
    struct err *e;
};
#define FAIL(f, ...)                                                                               \
    ((f)->e->code == ERR_OK ? (void)err_set((f)->e, ERR_INVALID_ARGUMENT, __VA_ARGS__) : (void)0)

static bool has(const struct fields *f, const char *name)
{
    return value_get(f->map, name) != NULL;
}

static bool is_listed(struct bytes name, const char *list)
{
    for (size_t len; (len = strcspn(list, ",")) > 0; list += len + strspn(list + len, ", "))
        if (bytes_equal(name, bytes_from(list, len)))
            return true;
    return false;
}

static void allow_only(const struct fields *f, const char *names)
{
    if (f->map->kind != VALUE_MAP) {
        FAIL(f, "expected an object with: %s", names);
        return;
    }
    for (size_t i = 0; i < f->map->count; i++) {
        struct bytes name = utf8_cut(buf_bytes(&f->map->keys[i]), 40);
        if (name.len == 0 || !utf8_is_valid(name))
            name = BYTES("?");
        if (!is_listed(name, names))
            FAIL(f, "\"%.*s\" is not allowed here, only: %s", (int)name.len,
                 (const char *)name.data, names);
        else if (f->map->items[i].kind == VALUE_NIL)
            FAIL(f, "\"%.*s\" is repeated: give it one value", (int)name.len,
                 (const char *)name.data);
    }
}

static void require(const struct fields *f, const char *name)
{
    if (!has(f, name))
        FAIL(f, "\"%s\" is missing", name);
}

static struct bytes read_bytes(const struct fields *f, const char *name)
{
    if (has(f, name) && value_get(f->map, name)->kind != VALUE_BYTES)
        FAIL(f, "\"%s\" must be a string, or {\"base64\": \"...\"}", name);
    struct bytes bytes = value_get_bytes(f->map, name, BYTES(""));
    return bytes.len > 0 ? bytes : BYTES("");
}

static bool read_flag(const struct fields *f, const char *name)
{
    const struct value *flag = value_get(f->map, name);
    if (flag == NULL || flag->kind == VALUE_BOOL)
        return flag != NULL && flag->boolean;
    struct bytes text = value_get_bytes(f->map, name, BYTES("?"));
    bool is_set = text.len == 0 || is_listed(text, "true, 1");
    if (!is_set && !is_listed(text, "false, 0"))
        FAIL(f, "\"%s\" must be true or false", name);
    return is_set;
}

/* JSON numbers are refused, because the client may have rounded them. */
static uint64_t read_u64(const struct fields *f, const char *name)
{
    uint64_t number = 0;
    if (has(f, name) && !units_decimal(value_get_bytes(f->map, name, BYTES("")), &number))
        FAIL(f, "\"%s\" must be a string of decimal digits", name);
    return number;
}

static int64_t read_delta(const struct fields *f)
{
    const struct value *by = value_get(f->map, "by");
    if (by == NULL)
        return 1;
    if (by->kind == VALUE_NUMBER && fabs(by->number) < 0x1p53 &&
        by->number == (double)(int64_t)by->number)
        return (int64_t)by->number;
    struct bytes text = value_get_bytes(f->map, "by", BYTES(""));
    bool is_negative = bytes_starts_with(text, BYTES("-"));
    uint64_t size = 0;
    if (!units_decimal(is_negative ? bytes_from(text.data + 1, text.len - 1) : text, &size) ||
        size > (uint64_t)INT64_MAX + is_negative)
        FAIL(f, "\"by\" must be a signed 64-bit integer, and a string from 2^53 on");
    return (int64_t)(is_negative ? -size : size);
}

static uint64_t read_ms(const struct fields *f, const char *name)
{
    struct bytes given = value_get_bytes(f->map, name, BYTES(""));
    char text[UNITS_TEXT_MAX] = "";
    uint64_t ns = 0;
    if (given.len > 0 && given.len < sizeof text)
        memcpy(text, given.data, given.len);
    if (strlen(text) != given.len || !units_compound_ns(text, &ns))
        FAIL(f, "\"%s\" must be a duration with a unit, such as 500ms, 10s or 2h", name);
    return ns / MS + (ns % MS != 0);
}

struct range {
    struct bytes start, end; /* `end` empty: there is none */
};

static struct range read_range(const struct fields *f)
{
    bool is_key = has(f, "key");
    if (is_key + has(f, "prefix") + (has(f, "from") || has(f, "to")) > 1)
        FAIL(f, "\"key\", \"prefix\", and \"from\" with \"to\" exclude each other");
    if (!is_key && !has(f, "prefix")) {
        struct range range = { read_bytes(f, "from"), read_bytes(f, "to") };
        if (has(f, "to") && (range.end.len == 0 || bytes_compare(range.start, range.end) > 0))
            FAIL(f, "\"to\" must not be empty or below \"from\", also in reverse");
        return range;
    }
    struct bytes start = read_bytes(f, is_key ? "key" : "prefix");
    uint8_t room[KEYS_LEN_MAX];
    if (start.len > KEYS_LEN_MAX || (is_key && start.len == 0)) {
        FAIL(f, "a key has 1 to %d bytes", KEYS_LEN_MAX);
        return (struct range){ 0 };
    }
    struct bytes end = is_key ? keys_after(start, room) : keys_prefix_end(start, room);
    return (struct range){ start, end.len > 0 ? from_pb(pb_copy(f->arena, end)) : end };
}

/* `advice` ends the message of an error. */
static uint64_t read_stamp(const struct fields *f, const char *name, const char *advice)
{
    uint64_t stamp = 0;
    if (has(f, name) &&
        (!units_decimal(value_get_bytes(f->map, name, BYTES("")), &stamp) || stamp == 0))
        FAIL(
            f,
            "\"%s\" must be a stamp that this cluster has returned, as a string of decimal digits%s",
            name, advice);
    return stamp;
}

static uint64_t read_snapshot(const struct fields *f)
{
    return read_stamp(f, "snapshot", ": GET /v1/snapshot returns one of the present");
}

static PbTxnReadRequest *read_of_range(const struct http_data *d, const struct fields *f,
                                       struct range range)
{
    PbTxnReadRequest *q =
        PB_NEW(f->arena, TxnReadRequest, .namespace_id = d->ns, .key = to_pb(range.start),
               .end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_UNBOUNDED, .unbounded = true);
    if (range.end.len > 0) {
        q->end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY;
        q->end_key = to_pb(range.end);
    }
    return q;
}

static void add_read(struct http_data *d, uint32_t purpose, const PbTxnReadRequest *q)
{
    pb_append_head(&d->reads, purpose, protobuf_c_message_get_packed_size(&q->base));
    PB_ENCODE(&d->reads, q);
}

/* Rules look at no more of a key than this keeps. */
static void note_key(struct http_data *d, struct bytes key)
{
    enum { KEPT_BYTES = 1025 };
    if (d->first_key.len == 0)
        must_append(&d->first_key, key.len > KEPT_BYTES ? bytes_from(key.data, KEPT_BYTES) : key);
}

static void add_range_to_delete(struct http_data *d, const struct fields *f)
{
    struct range range = read_range(f);
    PbTxnReadRequest *q = read_of_range(d, f, range);
    if (range.start.len == 0 && range.end.len == 0) /* often an unset variable */
        FAIL(
            f,
            "give a \"prefix\", \"from\" or \"to\" that is not empty; all keys are those from the byte 0 on");
    q->limit = DELETED_PAGE_ROWS;
    q->keys_only = true;
    add_read(d, HTTP_READ_TO_DELETE, q);
    note_key(d, range.start);
    d->deletes_ranges = true;
}

/* ---- Transactions ---- */

static void read_expiry(const struct fields *f, PbTxnWrite *w)
{
    if (has(f, "ttl")) {
        w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        w->ttl_ms = read_ms(f, "ttl");
    }
    w->keep_expiry = read_flag(f, "keep");
    w->lease_key = to_pb(read_bytes(f, "lease"));
    w->lease_version = read_u64(f, "lease_version");
    if ((has(f, "lease") || has(f, "lease_version")) &&
        (w->lease_key.len == 0 || w->lease_version == 0))
        FAIL(f, "give both \"lease\", the key of the lease, and \"lease_version\", its version");
}

static void read_write(struct http_data *d, const struct fields *f, PbTxnRequest *q)
{
    static const struct write_kind {
        enum txn_write_kind kind; /* 0: a range */
        const char *name, *required, *allowed;
    } kinds[] = { { TXN_WRITE_PUT, "put", "value", "put, value, ttl, lease, lease_version, keep" },
                  { TXN_WRITE_DELETE, "delete", "delete", "delete" },
                  { TXN_WRITE_ADD, "add", "add", "add, by, ttl, lease, lease_version, keep" },
                  { TXN_WRITE_TOUCH, "touch", "ttl", "touch, ttl" },
                  { TXN_WRITE_EXPIRE, "expire", "expire", "expire, ttl, lease, lease_version" },
                  { 0, "delete_range", "delete_range", "delete_range" } };
    const struct write_kind *k = kinds;
    while (k->kind != 0 && !has(f, k->name))
        k++;
    if (!has(f, k->name))
        FAIL(f,
             "a write has \"put\", \"delete\", \"delete_range\", \"add\", \"touch\" or \"expire\"");
    allow_only(f, k->allowed);
    require(f, k->required);
    if (f->e->code != ERR_OK)
        return;
    if (k->kind == 0) {
        const struct fields range = { value_get(f->map, k->name), f->arena, f->e };
        allow_only(&range, "prefix, from, to");
        add_range_to_delete(d, &range);
        return;
    }
    PbTxnWrite *w =
        PB_NEW(f->arena, TxnWrite, .kind = k->kind, .key = to_pb(read_bytes(f, k->name)));
    w->value = to_pb(read_bytes(f, "value"));
    w->delta = w->kind == TXN_WRITE_ADD ? read_delta(f) : 0;
    read_expiry(f, w);
    note_key(d, from_pb(w->key));
    d->has_add |= w->kind == TXN_WRITE_ADD;
    PB_ADD(f->arena, q, writes, w);
}

static void read_read(struct http_data *d, const struct fields *f, PbTxnRequest *txn)
{
    const struct value *limit = value_get(f->map, "limit");
    (void)txn;
    if (has(f, "key")) {
        allow_only(f, "key");
        add_read(d, HTTP_READ_TO_SHOW,
                 PB(TxnReadRequest, .namespace_id = d->ns, .key = to_pb(read_bytes(f, "key"))));
        return;
    }
    allow_only(f, "key, prefix, from, to, limit, reverse, keys_only");
    if (!has(f, "prefix") && !has(f, "from") && !has(f, "to")) /* often a key that is null */
        FAIL(f, "a read has \"key\", \"prefix\", \"from\" or \"to\"; for all keys, give an empty "
                "\"prefix\"");
    double rows = limit == NULL ? ROWS_DEFAULT : limit->kind == VALUE_NUMBER ? limit->number : 0;
    PbTxnReadRequest *q = read_of_range(d, f, read_range(f));
    q->limit = rows >= 1 && rows <= READ_ROWS_MAX ? (uint32_t)rows : 0;
    if (q->limit == 0 || q->limit != rows)
        FAIL(f, "\"limit\" must be a whole number from 1 to %d", READ_ROWS_MAX);
    q->reverse = read_flag(f, "reverse");
    q->keys_only = read_flag(f, "keys_only");
    add_read(d, HTTP_READ_TO_SHOW, q);
}

static void read_check(struct http_data *d, const struct fields *f, PbTxnRequest *q)
{
    PbTxnCheck *c = PB_NEW(f->arena, TxnCheck, .key = to_pb(read_bytes(f, "key")));
    PB_ADD(f->arena, q, checks, c);
    d->check_count++;
    const struct value *exists = value_get(f->map, "exists");
    c->read_stamp = read_u64(f, "unchanged_since");
    if (has(f, "unchanged_since") && !has(f, "key")) {
        allow_only(f, "prefix, from, to, unchanged_since");
        struct range range = read_range(f);
        c->kind = TXN_CHECK_RANGE;
        c->key = to_pb(range.start);
        c->end_key = to_pb(range.end);
        return;
    }
    allow_only(f, "key, version, value, exists, unchanged_since");
    if (!has(f, "key") || f->map->count != 2)
        FAIL(
            f,
            "a check has \"key\", and one of \"version\", \"value\", \"exists\", \"unchanged_since\"");
    if (exists != NULL && exists->kind != VALUE_BOOL)
        FAIL(f, "\"exists\" must be true or false");
    c->version = read_u64(f, "version");
    c->value = to_pb(read_bytes(f, "value"));
    c->kind = c->version != 0                           ? TXN_CHECK_VERSION
              : has(f, "value")                         ? TXN_CHECK_VALUE
              : has(f, "unchanged_since")               ? TXN_CHECK_UNCHANGED
              : value_get_bool(f->map, "exists", false) ? TXN_CHECK_EXISTS
                                                        : TXN_CHECK_ABSENT;
}

static void read_list(struct http_data *d, const struct fields *f, const char *name, int max,
                      void (*read_item)(struct http_data *d, const struct fields *item,
                                        PbTxnRequest *q),
                      PbTxnRequest *q)
{
    const struct value *list = value_get(f->map, name);
    if (list == NULL || f->e->code != ERR_OK)
        return;
    if (list->kind != VALUE_LIST)
        FAIL(f, "\"%s\" must be an array", name);
    else if (list->count > (size_t)max)
        err_set(f->e, ERR_TOO_LARGE, "a transaction has at most %d %s", max, name);
    for (size_t i = 0; f->e->code == ERR_OK && i < list->count; i++) {
        const struct fields item = { &list->items[i], f->arena, f->e };
        read_item(d, &item, q);
        if (f->e->code != ERR_OK)
            err_wrap(f->e, f->e->code, "%s[%zu]", name, i);
    }
}

/* Removes the members that are null from all objects in `v`: many JSON encoders write an absent field that way. */
static void drop_nulls(struct value *v)
{
    size_t kept = 0;
    for (size_t i = 0; (v->kind == VALUE_LIST || v->kind == VALUE_MAP) && i < v->count; i++)
        drop_nulls(&v->items[i]);
    if (v->kind != VALUE_MAP)
        return;
    for (size_t i = 0; i < v->count; i++) {
        if (v->items[i].kind == VALUE_NIL) {
            buf_free(&v->keys[i]);
        } else {
            v->keys[kept] = v->keys[i];
            v->items[kept++] = v->items[i];
        }
    }
    v->count = kept;
}

static void make_txn(struct http_data *d, const struct fields *url, struct bytes body,
                     struct buf *out)
{
    struct value *json = NULL;
    if (value_from_json_limited(body.len > 0 ? body : BYTES(""), FIELDS_MAX, &json, url->e) !=
        ERR_OK)
        return;
    drop_nulls(json);
    const struct fields f = { json, url->arena, url->e };
    PbTxnRequest *q = PB(TxnRequest, .namespace_id = d->ns);
    allow_only(&f, "checks, reads, writes");
    read_list(d, &f, "checks", TXN_CHECKS_MAX, read_check, q);
    read_list(d, &f, "reads", READS_MAX, read_read, q);
    read_list(d, &f, "writes", TXN_WRITES_MAX, read_write, q);
    d->only_reads = q->n_writes == 0 && !d->deletes_ranges;
    d->read_method = NET_TXN_READ;
    d->method = NET_TXN;
    PB_ENCODE(out, q);
    value_free(json);
}

/* ---- Keys and ranges ---- */

static void make_get(struct http_data *d, const struct fields *f, struct bytes key, struct buf *out)
{
    bool cas = read_flag(f, "cas");
    d->raw = read_flag(f, "raw");
    d->snapshot = read_snapshot(f);
    d->method = d->is_txn_mode || d->snapshot != 0 ? NET_TXN_READ : cas ? NET_CAS_GET : NET_RAW_GET;
    PB_ENCODE(
        out, PB(TxnReadRequest, .namespace_id = d->ns, .key = to_pb(key), .snapshot = d->snapshot));
}

static void make_write(struct http_data *d, const struct fields *f, struct bytes key,
                       struct bytes value, struct buf *out)
{
    bool is_put = d->op == DATA_PUT, expects = has(f, "expect"),
         cas = read_flag(f, "cas") || expects;
    uint64_t version = read_u64(f, "expect");
    PbTxnWrite *w = PB(TxnWrite, .kind = is_put ? TXN_WRITE_PUT : TXN_WRITE_DELETE,
                       .key = to_pb(key), .value = to_pb(value));
    read_expiry(f, w);
    note_key(d, key);
    if (d->is_txn_mode || has(f, "ttl") || has(f, "lease")) {
        PbTxnCheck *c = PB(TxnCheck, .kind = version != 0 ? TXN_CHECK_VERSION : TXN_CHECK_ABSENT,
                           .key = w->key, .version = version);
        d->method = NET_TXN;
        PB_ENCODE(out, PB(TxnRequest, .namespace_id = d->ns, .key = w->key, .checks = &c,
                          .n_checks = expects, .writes = &w, .n_writes = 1));
    } else if (cas && is_put) {
        d->method = NET_CAS;
        PB_ENCODE(out, PB(CasRequest, .namespace_id = d->ns, .key = w->key,
                          .expected_version = version, .value = w->value));
    } else if (cas) {
        d->method = NET_CAS_DELETE;
        PB_ENCODE(out, PB(CasDeleteRequest, .namespace_id = d->ns, .key = w->key,
                          .conditional = expects, .expected_version = version));
    } else { /* a RawDeleteRequest is the same without a value */
        d->method = is_put ? NET_RAW_PUT : NET_RAW_DELETE;
        PB_ENCODE(out, PB(RawPutRequest, .namespace_id = d->ns, .key = w->key, .value = w->value));
    }
}

/* A cursor is the `next_key` of the last page, in hexadecimal digits. */
static void continue_at_cursor(const struct fields *f, bool reverse, struct range *range)
{
    struct buf at = { 0 };
    if (hex_decode(read_bytes(f, "cursor"), &at) != ERR_OK ||
        (at.len > 0 && (bytes_compare(buf_bytes(&at), range->start) < 0 ||
                        (range->end.len > 0 && bytes_compare(buf_bytes(&at), range->end) > 0))))
        FAIL(f, "\"cursor\" must come from a page of the same range");
    else if (at.len > 0)
        *(reverse ? &range->end : &range->start) = from_pb(pb_copy(f->arena, buf_bytes(&at)));
    buf_free(&at);
}

/* The requests of all scans have the fields of a TxnReadRequest, except `reverse`. */
static void make_scan(struct http_data *d, const struct fields *f, struct buf *out)
{
    static const enum net_method methods[2][2] = { { NET_RAW_SCAN, NET_RAW_SCAN_REVERSE },
                                                   { NET_CAS_SCAN, NET_CAS_SCAN_REVERSE } };
    bool cas = read_flag(f, "cas"), reverse = read_flag(f, "reverse");
    uint64_t limit = has(f, "limit") ? read_u64(f, "limit") : ROWS_DEFAULT;
    struct range range = read_range(f);
    continue_at_cursor(f, reverse, &range);
    d->keys_only = read_flag(f, "keys_only");
    d->snapshot = read_snapshot(f);
    d->method = d->is_txn_mode || d->snapshot != 0 ? NET_TXN_READ : methods[cas][reverse];
    PbTxnReadRequest *q = read_of_range(d, f, range);
    q->limit = limit <= UINT32_MAX ? (uint32_t)limit : 0;
    q->keys_only = d->keys_only;
    q->reverse = reverse && d->is_txn_mode;
    q->snapshot = d->snapshot;
    PB_ENCODE(out, q);
}

static void make_delete_range(struct http_data *d, const struct fields *f)
{
    d->read_method = read_flag(f, "cas") ? NET_CAS_SCAN : NET_RAW_SCAN;
    d->method = NET_BATCH;
    add_range_to_delete(d, f);
}

static void make_snapshot(struct http_data *d, const struct fields *f, struct buf *out)
{
    if (has(f, "at") && has(f, "ago"))
        FAIL(f, "\"at\" and \"ago\" exclude each other");
    bool is_now = bytes_equal(value_get_bytes(f->map, "at", BYTES("")), BYTES("now"));
    uint64_t at = is_now ? 0 : read_stamp(f, "at", ", or now; for an age give ago=30s");
    d->method = NET_SNAPSHOT;
    PB_ENCODE(out, PB(SnapshotRequest, .namespace_id = d->ns, .at = at,
                      .ago_ms = has(f, "ago") ? read_ms(f, "ago") : 0));
}

static void make_history(struct http_data *d, const struct fields *f, struct bytes key,
                         struct buf *out)
{
    uint64_t limit = has(f, "limit") ? read_u64(f, "limit") : ROWS_DEFAULT;
    struct buf cursor = { 0 };
    if (hex_decode(read_bytes(f, "cursor"), &cursor) != ERR_OK)
        FAIL(f, "\"cursor\" must come from a page of the same history");
    d->keys_only = read_flag(f, "keys_only");
    d->method = NET_HISTORY;
    PB_ENCODE(out, PB(HistoryRequest, .namespace_id = d->ns, .key = to_pb(key),
                      .limit = limit <= UINT32_MAX ? (uint32_t)limit : 0, .keys_only = d->keys_only,
                      .cursor = to_pb(buf_bytes(&cursor))));
    buf_free(&cursor);
}

static uint32_t read_wait(const struct fields *f, uint32_t default_ms)
{
    uint64_t wait_ms = has(f, "wait") ? read_ms(f, "wait") : default_ms;
    if (wait_ms > WAIT_MS_MAX)
        FAIL(f, "\"wait\" is at most %ds", WAIT_MS_MAX / 1000);
    return (uint32_t)wait_ms;
}

static void make_watch(struct http_data *d, const struct fields *f, struct buf *out)
{
    struct range range = read_range(f);
    uint32_t wait_ms = read_wait(f, WAIT_MS_DEFAULT);
    uint64_t mark = read_u64(f, "mark");
    d->wait_ms = mark != 0 ? wait_ms : 0;
    d->method = NET_WATCH;
    PbWatchRequest *q =
        PB(WatchRequest, .namespace_id = d->ns, .key = to_pb(range.start), .mark = mark,
           .every_change = read_flag(f, "every_change"), .want_previous = read_flag(f, "previous"),
           .whole_range = true, .end_case = FLOTILLA__TXN__WATCH_REQUEST__END_UNBOUNDED,
           .unbounded = true);
    if (range.end.len > 0) {
        q->end_case = FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY;
        q->end_key = to_pb(range.end);
    }
    PB_ENCODE(out, q);
}

static void make_call(struct http_data *d, const struct fields *f, struct bytes procedure,
                      struct bytes body, struct buf *out)
{
    struct bytes home = read_bytes(f, "home");
    struct value *json = NULL;
    struct buf arguments = { 0 };
    d->wait_ms = read_wait(f, 0);
    d->method = NET_CALL;
    if (f->e->code == ERR_OK && body.len > 0 &&
        value_json_read_exact(body, CALL_KEYS_MAX, &json, f->e) == ERR_OK) {
        if (json->kind == VALUE_NIL) /* Go encodes an empty slice that way */
            value_put_list(json);
        if (json->kind != VALUE_LIST)
            FAIL(f, "the body must be an array of the arguments, such as [\"apple\", 3]");
        else
            (void)!value_msgpack_encode(json, &arguments, f->e);
    }
    note_key(d, home);
    if (f->e->code == ERR_OK && json != NULL && json->count > 0 &&
        json->items[0].kind == VALUE_BYTES)
        note_key(d, buf_bytes(&json->items[0].bytes));
    PB_ENCODE(out, PB(CallRequest, .namespace_id = d->ns, .key = to_pb(home),
                      .home_is_final = home.len > 0, .procedure = to_pb(procedure),
                      .arguments = to_pb(buf_bytes(&arguments))));
    buf_free(&arguments);
    value_free(json);
}

err_t http_data_make_request(struct http_data *d, struct bytes key, const struct value *arguments,
                             struct bytes body, struct buf *out, struct err *e)
{
    struct arena arena = { 0 };
    const struct fields f = { arguments, &arena, e };
    *e = (struct err){ 0 };
    allow_only(&f, http_data_route(d->op)->arguments);
    if ((d->op == DATA_DELETE || d->op == DATA_DELETE_RANGE) && body.len > 0)
        FAIL(&f, "a DELETE has no body: put its arguments into the URL");
    if (d->op == DATA_GET)
        make_get(d, &f, key, out);
    else if (d->op == DATA_SCAN)
        make_scan(d, &f, out);
    else if (d->op == DATA_TXN)
        make_txn(d, &f, body, out);
    else if (d->op == DATA_WATCH)
        make_watch(d, &f, out);
    else if (d->op == DATA_CALL)
        make_call(d, &f, key, body, out);
    else if (d->op == DATA_DELETE_RANGE)
        make_delete_range(d, &f);
    else if (d->op == DATA_SNAPSHOT)
        make_snapshot(d, &f, out);
    else if (d->op == DATA_HISTORY)
        make_history(d, &f, key, out);
    else
        make_write(d, &f, key, body, out);
    arena_free(&arena);
    return e->code;
}
