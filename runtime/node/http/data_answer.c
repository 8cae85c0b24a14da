/* The responses of data.h. */
#include "data.h"

#include <inttypes.h>

#include "base/base64.h"
#include "base/hex.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/pb.h"
#include "model/txn_wire.h"
#include "base/utf8.h"
#include "base/value_msgpack.h"
#include "decode/message.h"
#include "net/once.h"
#include "net/status.h"
#include "proto/txnpb.h"

unsigned http_data_status(err_t rc)
{
    static const uint16_t statuses[] = {
        [ERR_OK] = 200,
        [ERR_INVALID_ARGUMENT] = 400,
        [ERR_MARK_IN_FUTURE] = 400,
        [ERR_MODE_MISMATCH] = 400,
        [ERR_NO_HISTORY] = 400,
        [ERR_STAMP_IN_FUTURE] = 400,
        [ERR_PERMISSION_DENIED] = 403,
        [ERR_NOT_FOUND] = 404,
        [ERR_CALL_WAITS] = 408,
        [ERR_CALL_REFUSED] = 409,
        [ERR_CONFLICT] = 409,
        [ERR_FAILED_PRECONDITION] = 409,
        [ERR_LEASE_EXPIRED] = 409,
        [ERR_NOT_A_NUMBER] = 409,
        [ERR_OVERFLOW] = 409,
        [ERR_UPGRADE_REQUIRED] = 409,
        [ERR_MARK_TOO_OLD] = 410,
        [ERR_CHANGES_MISSED] = 410,
        [ERR_STAMP_TOO_OLD] = 410,
        [ERR_SNAPSHOT_EXPIRED] = 410,
        [ERR_RESULT_LOST] = 410,
        [ERR_TOO_LARGE] = 413,
        [ERR_ALREADY_EXISTS] = 422,
        [ERR_CALL_FAILED] = 422,
        [ERR_CALL_OVER_BUDGET] = 422,
        [ERR_RESOURCE_EXHAUSTED] = 503,
        [ERR_DEADLINE_EXCEEDED] = 503,
        [ERR_HLC_REFUSED] = 503,
        [ERR_UNDETERMINED] = 504,
        [ERR_DISK_FULL] = 507,
    };
    if ((size_t)rc < sizeof statuses / sizeof *statuses && statuses[rc] != 0)
        return statuses[rc];
    return net_once_is_passing(rc) ? 503 : 500;
}

/* ---- Fields ---- */

/* Control characters take six bytes in JSON, so bytes with unusual ones count as binary. */
static bool has_unusual_controls(struct bytes bytes)
{
    uint8_t found = 0; /* without an early exit, the compiler tests many bytes at a time */
    for (size_t i = 0; i < bytes.len; i++) {
        uint8_t c = bytes.data[i];
        found |= (uint8_t)((c < ' ') & (c != '\t') & (c != '\n') & (c != '\r'));
    }
    return found != 0;
}

static void set_bytes(struct value *map, const char *name, ProtobufCBinaryData data)
{
    struct bytes bytes = from_pb(data);
    struct value *v = value_set(map, name);
    if (!has_unusual_controls(bytes)) {
        value_put_bytes(v, bytes); /* value_to_json() tests for UTF-8 */
        return;
    }
    value_put_map(v);
    v = value_set(v, "base64");
    value_put_text(v, "");
    must(base64_encode(bytes, &v->bytes));
}

/* Sets a field to an empty string, and returns its buffer. */
static struct buf *set_string(struct value *map, const char *name)
{
    struct value *v = value_set(map, name);
    value_put_text(v, "");
    return &v->bytes;
}

/* Sets a version or stamp, unless it is 0. It is always a string, because many parsers round numbers above 2^53. */
static void set_u64(struct value *map, const char *name, uint64_t number)
{
    if (number != 0)
        must_printf(set_string(map, name), "%" PRIu64, number);
}

static void set_row(const PbTxnRow *row, bool keys_only, struct value *map)
{
    if (!keys_only)
        set_bytes(map, "value", row->value);
    set_u64(map, "version", row->version);
    if (row->expires != 0)
        value_set_u64(map, "expires_ms", row->expires >> HLC_LOGICAL_BITS);
    if (row->ttl_ms != 0)
        value_set_u64(map, "ttl_ms", row->ttl_ms);
    if (row->lease_key.len > 0)
        set_bytes(map, "lease", row->lease_key);
    set_u64(map, "lease_version", row->lease_version);
}

static void set_page(const PbTxnReadResponse *r, bool keys_only, struct value *map)
{
    struct value *rows = value_set_list(map, "rows");
    for (size_t i = 0; i < r->n_rows; i++) {
        struct value *row = value_add_map(rows);
        set_bytes(row, "key", r->rows[i]->key);
        set_row(r->rows[i], keys_only, row);
    }
    value_set_bool(map, "more", r->more);
}

/* ---- Responses with the status OK ---- */

struct answer {
    const struct http_data *request;
    struct bytes response;
    struct arena arena;
    struct value *json; /* a map; the bytes of the value for a raw GET */
    struct err error;
};
#define DECODE(Name, a) PB_DECODE(Name, (a)->response, &(a)->arena, &(a)->error)

static void answer_get(struct answer *a)
{
    const PbTxnRow *row = NULL;
    if (a->request->method == NET_TXN_READ) {
        const PbTxnReadResponse *r = DECODE(TxnReadResponse, a);
        row = r != NULL && r->n_rows > 0 ? r->rows[0] : NULL;
        set_u64(a->json, "read_stamp", r != NULL ? r->read_stamp : 0);
    } else if (a->request->method == NET_CAS_GET) {
        const PbCasGetResponse *r = DECODE(CasGetResponse, a);
        if (r != NULL && r->found)
            row = PB_NEW(&a->arena, TxnRow, .value = r->value, .version = r->version);
    } else {
        const PbRawGetResponse *r = DECODE(RawGetResponse, a);
        if (r != NULL && r->found)
            row = PB_NEW(&a->arena, TxnRow, .value = r->value);
    }
    if (row != NULL && a->request->raw)
        value_put_bytes(a->json, from_pb(row->value));
    else if (row != NULL)
        set_row(row, /* keys_only */ false, a->json);
    else if (a->error.code == ERR_OK)
        err_set(&a->error, ERR_NOT_FOUND, "there is no such key");
}

/* The responses of the other scans have the first fields of a TxnReadResponse. */
static void answer_scan(struct answer *a)
{
    const PbTxnReadResponse *r = DECODE(TxnReadResponse, a);
    if (r == NULL)
        return;
    set_page(r, a->request->keys_only, a->json);
    if (r->more)
        must(hex_encode(from_pb(r->next_key), set_string(a->json, "cursor")));
    set_u64(a->json, "read_stamp", r->read_stamp);
}

static void set_reads(struct answer *a)
{
    struct value *reads = value_set(a->json, "reads");
    struct pb_field f;
    value_put_list(reads);
    for (struct bytes in = buf_bytes(&a->request->results); pb_next(&in, &f);) {
        const PbTxnReadResponse *r = PB_DECODE(TxnReadResponse, f.bytes, &a->arena, &a->error);
        struct value *read = value_add(reads); /* null for an absent key */
        if (r == NULL || (f.number == HTTP_RESULT_KEY && r->n_rows == 0))
            continue;
        value_put_map(read);
        if (f.number == HTTP_RESULT_KEY)
            set_row(r->rows[0], /* keys_only */ false, read);
        else
            set_page(r, f.number == HTTP_RESULT_KEYS, read);
    }
}

static void answer_write(struct answer *a)
{
    enum net_method method = a->request->method;
    if (a->request->results.len > 0)
        set_reads(a);
    if (a->request->deletes_ranges)
        value_set_u64(a->json, "deleted", a->request->deleted);
    if (method == NET_TXN) {
        const PbTxnResponse *r = DECODE(TxnResponse, a);
        set_u64(a->json, "version", r != NULL ? r->version : 0);
        if (r != NULL && a->request->has_add)
            must_printf(set_string(a->json, "sum"), "%" PRId64, r->sum);
    } else if (method == NET_CAS || method == NET_CAS_DELETE) { /* with the same fields */
        const PbCasResponse *r = DECODE(CasResponse, a);
        set_u64(a->json, "version", r != NULL ? r->version : 0);
    }
}

static void set_event(const PbWatchEvent *event, bool keys_only, struct value *map)
{
    value_put_map(map);
    value_set_text(map, "kind",
                   event->kind == WATCH_EVENT_PUT      ? "put"
                   : event->kind == WATCH_EVENT_EXPIRE ? "expire"
                                                       : "delete");
    if (event->key.len > 0)
        set_bytes(map, "key", event->key);
    if (event->kind == WATCH_EVENT_PUT && !keys_only)
        set_bytes(map, "value", event->value);
    if (event->has_previous)
        set_bytes(map, "previous", event->previous);
    set_u64(map, "version", event->version);
    set_u64(map, "stamp", event->stamp);
}

static void answer_watch(struct answer *a)
{
    const PbWatchResponse *r = DECODE(WatchResponse, a);
    if (r == NULL)
        return;
    struct value *events = value_set_list(a->json, "events");
    for (size_t i = 0; i < r->n_events; i++)
        set_event(r->events[i], /* keys_only */ false, value_add(events));
    set_u64(a->json, "mark", r->mark);
    value_set_bool(a->json, "catch_up", r->catch_up);
}

static void answer_snapshot(struct answer *a)
{
    const PbSnapshotResponse *r = DECODE(SnapshotResponse, a);
    if (r == NULL)
        return;
    set_u64(a->json, "snapshot", r->stamp);
    value_set_u64(a->json, "history_s", r->history_s);
}

static void answer_history(struct answer *a)
{
    const PbHistoryResponse *r = DECODE(HistoryResponse, a);
    if (r == NULL)
        return;
    struct value *changes = value_set_list(a->json, "changes");
    for (size_t i = 0; i < r->n_changes; i++)
        set_event(r->changes[i], a->request->keys_only, value_add(changes));
    value_set_bool(a->json, "more", r->cursor.len > 0);
    if (r->cursor.len > 0)
        must(hex_encode(from_pb(r->cursor), set_string(a->json, "cursor")));
    set_u64(a->json, "since", r->since);
}

/* Sets the field `name` to the results of a call; with `is_one` to the first. */
static void set_results(struct answer *a, const char *name, bool is_one)
{
    const PbCallResponse *r = DECODE(CallResponse, a);
    struct value *list = NULL;
    if (r == NULL || value_msgpack_decode(from_pb(r->result), &list, NULL) != ERR_OK) {
        if (!is_one)
            err_set(&a->error, ERR_RESULT_LOST, "the call was done, but its result is malformed");
        return;
    }
    struct value *from = is_one && list->count > 0 ? &list->items[0] : list;
    *value_set(a->json, name) = *from;
    *from = (struct value){ 0 };
    value_free(list);
}

/* ---- All responses ---- */

static void answer_error(struct answer *a, const struct net_status *status)
{
    struct bytes why = status->message.len > 0 ? utf8_cut(status->message, sizeof a->error.msg - 1)
                       : status->code == ERR_CONFLICT
                           ? BYTES("the key does not have the expected version")
                       : status->code == ERR_NOT_FOUND ? BYTES("there is no such key")
                                                       : BYTES(err_name(status->code));
    err_set(&a->error, status->code, "%.*s", (int)why.len, (const char *)why.data);
    const PbTxnResponse *r =
        status->code == ERR_CONFLICT && a->request->op == DATA_TXN ? DECODE(TxnResponse, a) : NULL;
    if (r != NULL) {
        value_set_number(a->json, "failed_check", r->failed_check);
        set_u64(a->json, "place", r->place);
    }
    if (status->code == ERR_CALL_REFUSED)
        set_results(a, "reason", /* is_one */ true);
    if (status->code == ERR_CALL_FAILED)
        set_results(a, "duplicate", /* is_one */ true);
    const PbCallResponse *call = status->code == ERR_CALL_WAITS ? DECODE(CallResponse, a) : NULL;
    if (call != NULL && call->is_in_line)
        err_set(&a->error, ERR_SERVER_IS_BUSY, NET_ONCE_NO_TURN);
    else if (status->code == ERR_CALL_WAITS)
        err_set(
            &a->error, ERR_CALL_WAITS,
            "the procedure was still waiting when its time was over: nothing was done; \"wait\" "
            "in the URL gives it up to 60s");
}

/* Converts each member by itself: the results of a call may be as deep as value_to_json() allows. */
static void put_object(const struct value *map, struct buf *out)
{
    must_append(out, BYTES("{"));
    for (size_t i = 0; i < map->count; i++) {
        must_printf(out, "%s\"%.*s\":", i > 0 ? "," : "", (int)map->keys[i].len,
                    (const char *)map->keys[i].data);
        must(value_to_json(&map->items[i], /* pretty */ false, out));
    }
    must_append(out, BYTES("}"));
}

unsigned http_data_answer(const struct http_data *d, struct bytes response, struct buf *out)
{
    struct answer a = { .request = d, .response = response, .json = value_new(VALUE_MAP) };
    const struct net_status status = net_status_of(response);
    if (status.code != ERR_OK)
        answer_error(&a, &status);
    else if (d->op == DATA_GET)
        answer_get(&a);
    else if (d->op == DATA_SCAN)
        answer_scan(&a);
    else if (d->op == DATA_WATCH)
        answer_watch(&a);
    else if (d->op == DATA_SNAPSHOT)
        answer_snapshot(&a);
    else if (d->op == DATA_HISTORY)
        answer_history(&a);
    else if (d->op == DATA_CALL)
        set_results(&a, "results", /* is_one */ false);
    else
        answer_write(&a);
    arena_free(&a.arena);
    if (a.error.code != ERR_OK) {
        value_set_text(a.json, "error", err_name(a.error.code));
        value_set_text(a.json, "message", a.error.msg);
    }
    if (a.json->kind == VALUE_BYTES) {
        must_append(out, buf_bytes(&a.json->bytes));
    } else {
        put_object(a.json, out);
        must_append(out, BYTES("\n"));
    }
    value_free(a.json);
    return http_data_status(a.error.code);
}
