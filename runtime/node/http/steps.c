#include "steps.h"

#include "access/access.h"
#include "base/array.h"
#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"
#include "base/pb.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "net/status.h"
#include "pd/unfollowed.h"
#include "procedure/procedures.h"
#include "proto/txnpb.h"
#include "record.h"
#include "storage/state.h"
#include "txn/entries.h"

enum {
    /* A watch waits in steps of this length, because libmicrohttpd does not report that a suspended client has left. */
    WAIT_STEP_MS = 2000,
    DELETE_RANGE_MS_MAX = 30000,
    READ_BYTES_MAX = 4 << 20, /* of one transaction */
    RECORD_TTL_MS = 24 * 3600 * 1000,
};

#define NOT_KEPT     "; its result was not kept, because of a hard rule: "
#define STORES_READS "nothing was done, because an Idempotency-Key stores what a transaction reads "
#define UNFOLLOWED                                                                                 \
    "give the namespace as many replicas as " NODE_RECORDS_NAMESPACE                               \
    ", and all rules at most 1,000 ranges"

static void set_buf(struct buf *to, struct bytes bytes)
{
    buf_clear(to);
    must_append(to, bytes);
}

static bool has_key(const struct http_steps *s)
{
    return s->pointer.key.len > 0;
}

static bool is_unfollowed(const struct http_steps *s, const struct http_moment *now)
{
    return now->boundaries != NULL && pd_boundaries_is_unfollowed(now->boundaries, s->data->ns);
}

/* Returns false if the request has a record, and a hard rule may keep the value of `key` from its stores. */
static bool may_record(const struct http_steps *s, const struct http_moment *now, struct bytes key)
{
    return !has_key(s) || now->boundaries == NULL ||
           (!is_unfollowed(s, now) &&
            pd_boundaries_allow(now->boundaries, s->data->ns, buf_bytes(&s->data->first_key), key));
}

static uint64_t wait_left_ms(const struct http_steps *s, const struct http_moment *now)
{
    return now->is_awaited && now->elapsed_ms < s->data->wait_ms
               ? s->data->wait_ms - now->elapsed_ms
               : 0;
}

/* ---- Ending ---- */

/* Ends a request that has had no effect, and frees its idempotency key. */
static enum http_step give_up(struct http_steps *s)
{
    if (s->record.version == 0)
        return HTTP_STEP_DONE;
    s->state = STEP_RECORD;
    s->record.is_void = true;
    return HTTP_STEP_NEXT;
}

static void set_error(struct http_steps *s, err_t rc, const char *message)
{
    buf_clear(&s->response);
    must(net_status_append(&s->response, rc, message, /* backoff_ms */ 0));
}

/* Sets an error whose message ends with that of `cause`. */
static void wrap_error(struct http_steps *s, err_t rc, const char *what, struct bytes cause)
{
    const struct net_status status = net_status_of(cause);
    char *message = must_format("%s (%s%s%.*s)", what, err_name(status.code),
                                status.message.len > 0 ? ": " : "", (int)status.message.len,
                                status.message.len > 0 ? (const char *)status.message.data : "");
    set_error(s, rc, message);
    free(message);
}

/* Ends a write whose number another copy may have used. */
static enum http_step end_in_doubt(struct http_steps *s, err_t rc, struct bytes response)
{
    if (rc == ERR_SESSION_EXPIRED)
        set_error(
            s, ERR_UNDETERMINED,
            "an earlier attempt may have been done, and its result is no longer known: read the keys");
    else if (s->effect != NET_EFFECT_NONE || http_data_status(rc) > 404)
        wrap_error(s, ERR_UNDETERMINED,
                   "the write may have happened: repeat it with the same Idempotency-Key",
                   response);
    return HTTP_STEP_DONE;
}

/* ---- Beginning an attempt ---- */

static bool has_home(const struct http_steps *s)
{
    return s->extra.len > 0 || pb_last(s->request, PB_CALL_REQUEST_KEY).bytes.len > 0;
}

static void begin_once(struct http_steps *s)
{
    bool lacks_home = s->data->op == DATA_CALL && !has_home(s);
    s->once = (struct net_once){ .kind = has_key(s) ? NET_ONCE_EXACTLY : NET_ONCE_AT_MOST,
                                 .home = lacks_home ? NET_ONCE_NO_HOME : NET_ONCE_FINAL,
                                 .waits_in_doubt = true,
                                 .place = s->once.place };
}

/* Call it when `extra` is complete. */
static void prepare_send(struct http_steps *s, const struct http_moment *now)
{
    begin_once(s);
    s->state = !has_key(s)                        ? STEP_SEND
               : s->once.home == NET_ONCE_NO_HOME ? STEP_FIND_HOME
                                                  : STEP_CLAIM;
    s->record.is_shared = false;
    s->effect = NET_EFFECT_NONE;
    bool holds_older = s->hold.id != NULL;
    if (has_key(s))
        net_once_draw(&s->once, now->numbers, &s->hold, s->data->wait_ms > 0, now->stamp);
    if (s->state == STEP_FIND_HOME && !holds_older) /* this number gets into no record */
        net_once_release(&s->hold, /* is_needed */ false);
}

static void begin_attempt(struct http_steps *s, const struct http_moment *now)
{
    buf_clear(&s->extra);
    buf_clear(&s->data->results);
    s->read.left = buf_bytes(&s->data->reads);
    s->state = STEP_READ;
    s->effect = NET_EFFECT_NONE;
    if (s->read.left.len == 0)
        prepare_send(s, now);
    if (s->data->op != DATA_TXN || !s->data->deletes_ranges)
        return;
    s->data->deleted = 0;
    map_free(&s->read.written);
    map_init(&s->read.written, now->numbers->random);
    arena_free(&s->read.arena);
    struct pb_field f;
    for (struct bytes in = s->request; pb_next(&in, &f);)
        if (f.number == PB_TXN_REQUEST_WRITES)
            must(map_put(&s->read.written, pb_last(f.bytes, PB_TXN_WRITE_KEY).bytes, s, NULL));
}

static void use_pointer_as_record(struct http_steps *s)
{
    s->record_ns = s->pointer.ns;
    set_buf(&s->record_key, buf_bytes(&s->pointer.key));
    s->state = STEP_LOOK;
}

/* The second line of the key has the id of the namespace. */
static void name_pointer(struct http_steps *s)
{
    const uint8_t *key = s->pointer.key.data, *end = key + s->pointer.key.len;
    set_buf(&s->pointer.row, buf_bytes(&s->pointer.key));
    if (s->pointer.name == NULL)
        return;
    const uint8_t *id = memchr(key, '\n', (size_t)(end - key)),
                  *user = memchr(id + 1, '\n', (size_t)(end - id - 1));
    s->pointer.row.len = (size_t)(id - key);
    must_printf(&s->pointer.row, "\n=%s", s->pointer.name);
    must_append(&s->pointer.row, bytes_from(user, (size_t)(end - user)));
}

void http_steps_begin(struct http_steps *s, const struct http_moment *now)
{
    uint8_t ns[4];
    begin_once(s);
    if (!has_key(s)) {
        begin_attempt(s, now);
    } else if (s->record_ns == 0) {
        use_pointer_as_record(s);
    } else {
        name_pointer(s);
        store_u32_be(ns, s->data->ns);
        must_append(&s->record_key, bytes_from(ns, sizeof ns));
        must_append(&s->record_key, buf_bytes(&s->data->first_key));
        must_append(&s->record_key, bytes_from("", 1)); /* the key of a pointer has no such byte */
        must_append(&s->record_key, buf_bytes(&s->pointer.key));
        s->state = s->pointer.is_out_of_reach && !s->pointer.is_needed ? STEP_LOOK : STEP_POINT;
        s->pointer.is_out_of_reach = false;
    }
}

/* ---- READ ---- */

/* Returns the request for the next page of the current read. */
static PbTxnReadRequest *next_page(const struct http_steps *s, struct arena *arena, bool *deletes)
{
    struct bytes left = s->read.left;
    struct pb_field f = { 0 };
    (void)!pb_next(&left, &f);
    PbTxnReadRequest *q = must_have(PB_DECODE(TxnReadRequest, f.bytes, arena, NULL));
    *deletes = f.number == HTTP_READ_TO_DELETE;
    if (s->read.next_key.len > 0 && q->reverse) {
        q->end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY;
        q->end_key = to_pb(buf_bytes(&s->read.next_key));
    } else if (s->read.next_key.len > 0) {
        q->key = to_pb(buf_bytes(&s->read.next_key));
    }
    q->limit -= *deletes ? 0 : s->read.count;
    return q;
}

/* Adds the check that the keys of a page have not changed. */
static void check_page(struct http_steps *s, const PbTxnReadRequest *q, const PbTxnReadResponse *r)
{
    PbTxnCheck *c = PB(TxnCheck, .kind = TXN_CHECK_UNCHANGED, .key = q->key,
                       .version = TXN_STAMP_OF_READ, .read_stamp = r->read_stamp);
    if (q->end_case != FLOTILLA__TXN__TXN_READ_REQUEST__END__NOT_SET) {
        c->kind = TXN_CHECK_RANGE;
        if (q->end_case == FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY)
            c->end_key = q->end_key;
        if (r->more)
            *(q->reverse ? &c->key : &c->end_key) = r->next_key;
    } else if (r->n_rows > 0) {
        c->kind = TXN_CHECK_VERSION;
        c->version = r->rows[0]->version;
        c->read_stamp = 0;
    }
    PB_ENCODE(&s->extra, PB(TxnRequest, .checks = &c, .n_checks = 1));
}

static void delete_in_txn(struct http_steps *s, ProtobufCBinaryData key)
{
    PbTxnWrite *w = PB(TxnWrite, .kind = TXN_WRITE_DELETE, .key = key);
    if (map_get(&s->read.written, from_pb(key)) != NULL)
        return;
    must(map_put(&s->read.written, from_pb(pb_copy(&s->read.arena, from_pb(key))), s, NULL));
    PB_ENCODE(&s->extra, PB(TxnRequest, .writes = &w, .n_writes = 1));
    s->data->deleted++;
}

static enum http_step take_page(struct http_steps *s, const struct http_moment *now,
                                const PbTxnReadResponse *r, struct arena *arena)
{
    bool deletes;
    const PbTxnReadRequest *q = next_page(s, arena, &deletes);
    bool is_range = q->end_case != FLOTILLA__TXN__TXN_READ_REQUEST__END__NOT_SET;
    bool goes_on = is_range && r->more && (deletes || r->n_rows < q->limit);
    for (size_t i = 0; i < r->n_rows; i++) {
        if (deletes || may_record(s, now, from_pb(r->rows[i]->key)))
            continue;
        set_error(s, ERR_FAILED_PRECONDITION,
                  is_unfollowed(s, now) ? STORES_READS
                      "where a hard rule forbids that: call a procedure, or " UNFOLLOWED
                                        : STORES_READS
                      "beside its first write, where a hard rule forbids that: begin "
                      "the writes with a key under that rule, or call a procedure");
        return give_up(s);
    }
    check_page(s, q, r);
    for (size_t i = 0; deletes && i < r->n_rows; i++)
        delete_in_txn(s, r->rows[i]->key);
    if (!deletes)
        PB_ENCODE(&s->read.rows, PB(TxnReadResponse, .rows = r->rows, .n_rows = r->n_rows,
                                    .more = r->more && !goes_on));
    s->read.count += (uint32_t)r->n_rows;
    set_buf(&s->read.next_key, goes_on ? from_pb(r->next_key) : BYTES(""));
    if (s->data->deleted > TXN_WRITES_MAX ||
        s->data->results.len + s->read.rows.len > READ_BYTES_MAX) {
        set_error(
            s, ERR_TOO_LARGE,
            deletes ? "the ranges have more keys than a transaction may write: use DELETE /v1/keys"
                    : "a transaction reads at most 4 MiB: use a snapshot, or a lower limit");
        return give_up(s);
    }
    if (goes_on)
        return HTTP_STEP_NEXT;
    struct pb_field done;
    (void)!pb_next(&s->read.left, &done);
    if (!deletes)
        pb_append_item(&s->data->results,
                       !is_range      ? HTTP_RESULT_KEY
                       : q->keys_only ? HTTP_RESULT_KEYS
                                      : HTTP_RESULT_ROWS,
                       buf_bytes(&s->read.rows));
    buf_free(&s->read.rows);
    s->read.count = 0;
    if (s->read.left.len == 0)
        prepare_send(s, now);
    return HTTP_STEP_NEXT;
}

/* ---- DELETE of a range: READ a page, SEND a batch, and so on ---- */

static enum http_step end_page_of_range(struct http_steps *s, const struct http_moment *now)
{
    s->data->deleted += s->read.count;
    set_buf(&s->read.next_key, buf_bytes(&s->read.rows));
    s->state = STEP_READ;
    if (s->read.next_key.len == 0)
        set_error(s, ERR_OK, NULL);
    else if (!now->is_awaited || now->elapsed_ms > DELETE_RANGE_MS_MAX)
        set_error(s, ERR_UNDETERMINED,
                  "the time is over, and only a part of the range is deleted: repeat the request");
    else
        return HTTP_STEP_ROUND;
    return HTTP_STEP_DONE;
}

/* Keeps the key after the page in `read.rows` until its batch is done. */
static enum http_step take_page_of_range(struct http_steps *s, const struct http_moment *now,
                                         const PbTxnReadResponse *r)
{
    buf_clear(&s->extra);
    for (size_t i = 0; i < r->n_rows; i++) { /* both kinds of delete begin like a KeyRequest */
        struct buf key = { 0 };
        uint32_t kind =
            s->data->read_method == NET_CAS_SCAN ? PB_COMMAND_CAS_DELETE : PB_COMMAND_RAW_DELETE;
        PB_ENCODE(&key, PB(KeyRequest, .namespace_id = s->data->ns, .key = r->rows[i]->key));
        pb_append_head(&s->extra, PB_BATCH_REQUEST_COMMANDS, pb_item_size(kind, key.len));
        pb_append_item(&s->extra, kind, buf_bytes(&key));
        buf_free(&key);
    }
    s->read.count = (uint32_t)r->n_rows;
    set_buf(&s->read.rows, r->more ? from_pb(r->next_key) : BYTES(""));
    s->state = STEP_SEND;
    return r->n_rows > 0 ? HTTP_STEP_NEXT : end_page_of_range(s, now);
}

static enum http_step answer_for_range(struct http_steps *s, const struct http_moment *now,
                                       struct bytes response, struct arena *arena)
{
    struct pb_field f;
    err_t rc = net_status_of(response).code;
    const PbTxnReadResponse *page = rc == ERR_OK && s->state == STEP_READ
                                        ? PB_DECODE(TxnReadResponse, response, arena, NULL)
                                        : NULL;
    if (page != NULL)
        return take_page_of_range(s, now, page);
    if (rc == ERR_OK && s->state == STEP_SEND) {
        for (struct bytes in = response; rc == ERR_OK && pb_next(&in, &f);) {
            err_t of_key =
                f.number == PB_BATCH_RESPONSE_RESULTS ? net_status_of(f.bytes).code : ERR_OK;
            if (of_key != ERR_OK && of_key != ERR_NOT_FOUND) {
                rc = of_key;
                response = f.bytes;
                s->effect = NET_EFFECT_DONE; /* the other keys are deleted */
            }
        }
        if (rc == ERR_OK)
            return end_page_of_range(s, now);
    }
    s->state = STEP_READ; /* the region may have been split */
    if (net_once_is_passing(rc) && now->may_retry)
        return HTTP_STEP_RETRY;
    if (http_steps_have_effect(s) || rc == ERR_OK)
        wrap_error(s, ERR_UNDETERMINED, "only a part of the range is deleted: repeat the request",
                   response);
    else
        set_buf(&s->response, response);
    return HTTP_STEP_DONE;
}

/* ---- The record ---- */

static struct digest fingerprint_of(const struct http_steps *s)
{
    struct digest_state state;
    uint8_t head[12];
    store_u32_be(head, s->data->method);
    store_u64_be(head + 4, s->request.len);
    digest_begin(&state);
    digest_add(&state, bytes_from(head, sizeof head));
    digest_add(&state, s->request);
    digest_add(&state, buf_bytes(&s->data->reads));
    return digest_end(&state);
}

/* `value` empty: deletes the row. `version` NULL: any; 0: there must be no row. */
static void put_row(uint32_t ns, const struct buf *key, const struct buf *value,
                    const uint64_t *version, struct buf *out)
{
    PbTxnWrite *w = PB(TxnWrite, .kind = TXN_WRITE_DELETE, .key = to_pb(buf_bytes(key)));
    PbTxnCheck *c = PB(TxnCheck, .key = w->key, .version = version != NULL ? *version : 0);
    c->kind = c->version != 0 ? TXN_CHECK_VERSION : TXN_CHECK_ABSENT;
    if (value->len > 0) {
        w->kind = TXN_WRITE_PUT;
        w->value = to_pb(buf_bytes(value));
        w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        w->ttl_ms = RECORD_TTL_MS;
    }
    PB_ENCODE(out, PB(TxnRequest, .namespace_id = ns, .key = w->key, .checks = &c,
                      .n_checks = version != NULL, .writes = &w, .n_writes = 1));
}

static struct bytes home_of(const struct http_steps *s)
{
    return pb_last(s->extra.len > 0 ? buf_bytes(&s->extra) : s->request, PB_CALL_REQUEST_KEY).bytes;
}

enum place { IN_RECORD, BESIDE_HOME, NOWHERE };

static bool may_record_sum(const struct http_steps *s, const struct http_moment *now)
{
    struct pb_field f;
    for (struct bytes in = s->request; pb_next(&in, &f);)
        if (f.number == PB_TXN_REQUEST_WRITES &&
            pb_last(f.bytes, PB_TXN_WRITE_KIND).value == TXN_WRITE_ADD &&
            !may_record(s, now, pb_last(f.bytes, PB_TXN_WRITE_KEY).bytes))
            return false;
    return true;
}

/* Returns where the hard rules allow the response. */
static enum place place_response(const struct http_steps *s, const struct http_moment *now)
{
    struct bytes response = buf_bytes(&s->response);
    if (s->data->has_add && net_status_of(response).code == ERR_OK)
        return may_record_sum(s, now) ? IN_RECORD : NOWHERE;
    if (s->data->op != DATA_CALL ||
        !procedure_result_has_data(pb_last(response, PB_CALL_RESPONSE_RESULT).bytes))
        return IN_RECORD;
    if (pb_last(response, PB_CALL_RESPONSE_IS_UNSTORED).value != 0 || is_unfollowed(s, now))
        return NOWHERE;
    return may_record(s, now, home_of(s))  ? IN_RECORD
           : s->record_ns != s->pointer.ns ? BESIDE_HOME
                                           : NOWHERE;
}

/* Appends the response for repeats: without a sum or the result of a call, if that must not be in the record. */
static void put_response(const struct http_steps *s, const struct http_moment *now, struct buf *out)
{
    struct bytes response = buf_bytes(&s->response);
    err_t rc = net_status_of(response).code;
    struct buf status = { 0 };
    if (place_response(s, now) != IN_RECORD) {
        char *text = must_format(
            "%s" NOT_KEPT "%s", rc == ERR_OK ? "it was done: do not repeat it" : "nothing was done",
            is_unfollowed(s, now) ? UNFOLLOWED : "let such requests use a key under it first");
        must(net_status_append(&status, rc == ERR_OK ? ERR_RESULT_LOST : rc, text,
                               /* backoff_ms */ 0));
        free(text);
    }
    pb_append_bytes(out, HTTP_RECORD_RESPONSE, status.len > 0 ? buf_bytes(&status) : response);
    pb_append_bytes(out, HTTP_RECORD_REPLY_AT, buf_bytes(&s->reply_key));
    buf_free(&status);
}

static void put_record(const struct http_steps *s, const struct http_moment *now, struct buf *out)
{
    const struct digest fingerprint = fingerprint_of(s);
    bool has_result = s->state == STEP_RECORD && !s->record.is_void;
    struct buf value = { 0 };
    pb_append_bytes(&value, HTTP_RECORD_FINGERPRINT, bytes_from(fingerprint.bytes, DIGEST_SIZE));
    pb_append_fixed64(&value, HTTP_RECORD_CLIENT, s->once.client);
    pb_append_fixed64(&value, HTTP_RECORD_SEQ, s->once.seq);
    pb_append_u64(&value, HTTP_RECORD_IS_SHARED, s->record.is_shared);
    if (has_result)
        put_response(s, now, &value);
    else
        pb_append_bytes(&value, HTTP_RECORD_EXTRA, buf_bytes(&s->extra));
    pb_append_bytes(&value, HTTP_RECORD_RESULTS, buf_bytes(&s->data->results));
    pb_append_u64(&value, HTTP_RECORD_DELETED, s->data->deleted);
    if (s->record.is_void)
        buf_clear(&value);
    /* A result needs no check: nobody may give up its number. */
    put_row(s->record_ns, &s->record_key, &value, has_result ? NULL : &s->record.version, out);
    buf_free(&value);
}

static enum http_step refuse_other_request(struct http_steps *s)
{
    set_error(s, ERR_ALREADY_EXISTS,
              "this Idempotency-Key was used for another request: take a new one for each write");
    return HTTP_STEP_DONE;
}

static enum http_step refuse_unstored(struct http_steps *s, struct bytes response)
{
    err_t rc = net_status_of(response).code;
    char *what = must_format(
        "could not store the Idempotency-Key, with what the request has read, in the namespace %s; this attempt did nothing",
        s->state == STEP_POINT || s->state == STEP_LOOK_AT_POINTER ? NODE_IDEMPOTENCY_NAMESPACE
            ", which is needed until you drop it, a day after the upgrade"
        : s->record_ns == s->pointer.ns ? NODE_IDEMPOTENCY_NAMESPACE
                                        : NODE_RECORDS_NAMESPACE);
    wrap_error(s, rc == ERR_TOO_LARGE || rc == ERR_DISK_FULL ? rc : ERR_UNAVAILABLE, what,
               response);
    free(what);
    return HTTP_STEP_DONE;
}

static enum http_step take_record(struct http_steps *s, const struct http_moment *now,
                                  struct bytes row)
{
    const struct digest fingerprint = fingerprint_of(s);
    struct bytes record = pb_last(row, PB_TXN_ROW_VALUE).bytes;
    s->record.version = pb_last(row, PB_TXN_ROW_VERSION).value;
    if (s->record.version == 0) {
        begin_attempt(s, now);
        return HTTP_STEP_NEXT;
    }
    if (!bytes_equal(pb_last(record, HTTP_RECORD_FINGERPRINT).bytes,
                     bytes_from(fingerprint.bytes, DIGEST_SIZE)))
        return refuse_other_request(s);
    set_buf(&s->extra, pb_last(record, HTTP_RECORD_EXTRA).bytes);
    set_buf(&s->response, pb_last(record, HTTP_RECORD_RESPONSE).bytes);
    set_buf(&s->data->results, pb_last(record, HTTP_RECORD_RESULTS).bytes);
    s->data->deleted = pb_last(record, HTTP_RECORD_DELETED).value;
    if (s->response.len > 0) {
        net_once_release(&s->hold, /* is_needed */ false);
        set_buf(&s->reply_key, pb_last(record, HTTP_RECORD_REPLY_AT).bytes);
        if (s->reply_key.len == 0)
            return HTTP_STEP_DONE;
        s->state = STEP_LOOK_AT_REPLY;
        return HTTP_STEP_NEXT;
    }
    uint64_t before = pb_last(record, HTTP_RECORD_SEQ).value - 1,
             client = pb_last(record, HTTP_RECORD_CLIENT).value;
    if (client == 0 || before == UINT64_MAX) {
        set_error(s, ERR_CORRUPTION,
                  "the record of this Idempotency-Key is damaged: take a new key");
        return HTTP_STEP_DONE;
    }
    begin_once(s);
    net_once_number(&s->once, client, &before, /* stamp */ 0);
    net_once_doubt(&s->once);
    s->record.is_shared = true;
    s->state = pb_last(record, HTTP_RECORD_IS_SHARED).value != 0 ? STEP_SEND : STEP_CLAIM;
    return HTTP_STEP_NEXT;
}

static enum http_step answer_for_record(struct http_steps *s, const struct http_moment *now,
                                        struct bytes response)
{
    err_t rc = net_status_of(response).code;
    bool must_look = s->state == STEP_CLAIM && (rc == ERR_CONFLICT || rc == ERR_UNDETERMINED);
    if ((must_look || net_once_is_passing(rc)) && now->may_retry) {
        s->state = must_look ? STEP_LOOK : s->state;
        return HTTP_STEP_RETRY;
    }
    if (s->state == STEP_RECORD) { /* if that has failed, a repeat asks the write's region */
        net_once_release(&s->hold, /* is_needed */ rc != ERR_OK);
        return HTTP_STEP_DONE;
    }
    bool is_stopped = rc == ERR_FAILED_PRECONDITION; /* no repeat will learn more (pd/paused.h) */
    if ((rc != ERR_OK && s->effect != NET_EFFECT_NONE) || (is_stopped && s->record.is_shared))
        return end_in_doubt(s, rc, response);
    if (is_stopped) {
        set_buf(&s->response, response);
        return HTTP_STEP_DONE;
    }
    if (rc != ERR_OK)
        return refuse_unstored(s, response);
    if (s->state == STEP_LOOK)
        return take_record(s, now, pb_last(response, PB_TXN_READ_RESPONSE_ROWS).bytes);
    s->record.version = pb_last(response, PB_TXN_RESPONSE_VERSION).value;
    if (!s->record.is_shared)
        net_once_hold_newest(&s->hold);
    s->state = STEP_SEND;
    return HTTP_STEP_NEXT;
}

/* ---- A reply beside the home ---- */

/* `stamp`, of the call, tells its row from those of other uses of the idempotency key. */
static void begin_reply(struct http_steps *s, uint64_t stamp)
{
    uint8_t ns[4];
    store_u32_be(ns, s->data->ns);
    must_append(&s->reply_key, bytes_from(ns, sizeof ns));
    must_append(&s->reply_key, home_of(s));
    must_append(&s->reply_key, bytes_from("", 1));
    must_append(&s->reply_key, buf_bytes(&s->pointer.key));
    must_printf(&s->reply_key, "\n%llx", (unsigned long long)stamp);
    s->state = STEP_RECORD_REPLY;
}

/* Without the row, the response in the record counts. */
static enum http_step answer_for_reply(struct http_steps *s, const struct http_moment *now,
                                       struct bytes response)
{
    err_t rc = net_status_of(response).code;
    if (net_once_is_passing(rc) && now->may_retry)
        return HTTP_STEP_RETRY;
    if (s->state == STEP_RECORD_REPLY) {
        if (rc != ERR_OK && rc != ERR_UNDETERMINED)
            buf_clear(&s->reply_key);
        s->state = STEP_RECORD;
        return HTTP_STEP_NEXT;
    }
    struct bytes row = pb_last(response, PB_TXN_READ_RESPONSE_ROWS).bytes;
    if (rc != ERR_OK)
        wrap_error(s, ERR_UNDETERMINED,
                   "the result cannot be read now: repeat the call with the same Idempotency-Key",
                   response);
    else if (row.len > 0)
        set_buf(&s->response, pb_last(row, PB_TXN_ROW_VALUE).bytes);
    return HTTP_STEP_DONE;
}

/* ---- The pointer ---- */

/* A node that takes it for a record finds a result, and so does nothing. */
static void put_pointer(const struct http_steps *s, struct buf *out)
{
    const struct digest fingerprint = fingerprint_of(s);
    struct buf value = { 0 }, result = { 0 };
    must(net_status_append(&result, ERR_UNDETERMINED, "repeat it on an upgraded node",
                           /* backoff_ms */ 0));
    pb_append_bytes(&value, HTTP_RECORD_FINGERPRINT, bytes_from(fingerprint.bytes, DIGEST_SIZE));
    pb_append_bytes(&value, HTTP_RECORD_RESPONSE, buf_bytes(&result));
    pb_append_bytes(&value, HTTP_RECORD_POINTS_TO, buf_bytes(&s->record_key));
    put_row(s->pointer.ns, &s->pointer.row, &value, &s->pointer.version, out);
    buf_free(&result);
    buf_free(&value);
}

static void take_pointer(struct http_steps *s, struct bytes row)
{
    struct bytes to = pb_last(pb_last(row, PB_TXN_ROW_VALUE).bytes, HTTP_RECORD_POINTS_TO).bytes;
    s->pointer.version = pb_last(row, PB_TXN_ROW_VERSION).value;
    set_buf(&s->pointer.other, to);
    if (s->pointer.version == 0)
        s->state = STEP_POINT;
    else if (to.len == 0)
        use_pointer_as_record(s);
    else
        s->state = bytes_equal(to, buf_bytes(&s->record_key)) ? STEP_LOOK : STEP_LOOK_AT_OTHER;
}

static bool has_same_namespace(const struct http_steps *s)
{
    return bytes_starts_with(buf_bytes(&s->pointer.other),
                             bytes_from(s->record_key.data, sizeof s->data->ns));
}

/* A pointer is never deleted, because a copy of its request may rely on it. One without a record is replaced. */
static enum http_step answer_for_pointer(struct http_steps *s, const struct http_moment *now,
                                         struct bytes response)
{
    err_t rc = net_status_of(response).code;
    struct bytes row = pb_last(response, PB_TXN_READ_RESPONSE_ROWS).bytes;
    bool may_retry = now->may_retry && (s->pointer.is_needed || now->elapsed_ms < HTTP_POINTER_MS);
    bool has_other = rc == ERR_OK && s->state == STEP_LOOK_AT_OTHER && row.len > 0;
    if (rc == ERR_OK && s->state == STEP_LOOK_AT_POINTER) {
        take_pointer(s, row);
    } else if (has_other && has_same_namespace(s)) {
        return refuse_other_request(s);
    } else if (has_other && s->pointer.is_restored) {
        buf_clear(&s->response);
        http_record_put_restored(&s->response);
        return HTTP_STEP_DONE;
    } else if (rc == ERR_OK) {
        s->state = s->state == STEP_POINT ? STEP_LOOK : STEP_POINT;
    } else if (rc == ERR_CONFLICT && now->may_retry) {
        s->state = STEP_LOOK_AT_POINTER;
    } else if ((rc == ERR_UNDETERMINED || net_once_is_passing(rc)) && may_retry) {
        return HTTP_STEP_RETRY;
    } else if (s->pointer.is_needed || s->state == STEP_LOOK_AT_OTHER) {
        return refuse_unstored(s, response);
    } else {
        s->pointer.is_out_of_reach = true;
        s->state = STEP_LOOK;
    }
    return HTTP_STEP_NEXT;
}

/* ---- SEND ---- */

/* Returns true if a watch has nothing to report but a new mark. */
static bool is_quiet(struct bytes response)
{
    struct pb_field f;
    while (pb_next(&response, &f))
        if (f.number != PB_WATCH_RESPONSE_MARK && f.number != PB_WATCH_RESPONSE_STATUS)
            return false;
    return true;
}

static struct net_once_response read_response(const struct http_steps *s, err_t rc,
                                              struct bytes response)
{
    bool is_cas = s->data->method == NET_CAS || s->data->method == NET_CAS_DELETE;
    if (s->data->op == DATA_CALL)
        return net_once_read_call(rc, response);
    return (struct net_once_response){
        .code = rc,
        .stamp = pb_last(response, is_cas ? PB_CAS_RESPONSE_HLC : PB_TXN_RESPONSE_HLC).value
    };
}

/* The record has the home, and the key of an index entry has values. But any key under its rules can be a home. */
static void put_home(struct http_steps *s, const struct http_moment *now, struct bytes home)
{
    struct buf other = { 0 };
    bool has_other =
        !may_record(s, now, home) &&
        txn_make_stand_in(home, pd_boundaries_start(now->boundaries, s->data->ns, home),
                          s->once.seq, &other);
    pb_append_item(&s->extra, PB_CALL_REQUEST_KEY, has_other ? buf_bytes(&other) : home);
    buf_free(&other);
}

static enum http_step answer_for_request(struct http_steps *s, const struct http_moment *now,
                                         struct bytes response)
{
    const struct http_data *d = s->data;
    err_t rc = net_status_of(response).code;
    set_buf(&s->response, response);
    if (d->op == DATA_WATCH && rc == ERR_OK && wait_left_ms(s, now) > 0 && is_quiet(response)) {
        s->mark = pb_last(response, PB_WATCH_RESPONSE_MARK).value;
        return HTTP_STEP_ROUND;
    }
    if (!http_data_writes(d->op))
        return net_once_is_passing(rc) && now->may_retry ? HTTP_STEP_RETRY : HTTP_STEP_DONE;
    const struct net_once_response r = read_response(s, rc, response);
    enum net_once_next next = net_once_take(&s->once, &r);
    if (rc == ERR_HLC_REFUSED && has_key(s))
        net_once_lower(&s->once, now->numbers);
    bool has_stale_reads = next == NET_ONCE_END && rc == ERR_CONFLICT && d->reads.len > 0 &&
                           pb_last(response, PB_TXN_RESPONSE_FAILED_CHECK).value >= d->check_count;
    bool waits = (next == NET_ONCE_WAITS || next == NET_ONCE_IN_LINE) && wait_left_ms(s, now) > 0;
    bool may_succeed = has_stale_reads || next == NET_ONCE_AGAIN || next == NET_ONCE_RENEW ||
                       next == NET_ONCE_IN_LINE;
    if (rc == ERR_UNDETERMINED && net_once_is_in_doubt(&s->once))
        net_effect_raise(&s->effect, NET_EFFECT_UNKNOWN);
    if (next == NET_ONCE_GO_HOME) {
        put_home(s, now, r.home);
        prepare_send(s, now);
        return HTTP_STEP_NEXT;
    }
    if (waits || (may_succeed && now->may_retry)) {
        bool has_turn = has_stale_reads && pb_last(response, PB_TXN_RESPONSE_HAS_TURN).value != 0;
        if (has_stale_reads) {
            s->place = pb_last(response, PB_TXN_RESPONSE_PLACE).value;
            begin_attempt(s, now);
        } else if (net_once_needs_number(&s->once)) {
            prepare_send(s, now);
        }
        return waits ? HTTP_STEP_ROUND : has_turn ? HTTP_STEP_NEXT : HTTP_STEP_RETRY;
    }
    if (rc == ERR_SESSION_EXPIRED && s->record.is_shared && s->expired != s->once.seq) {
        s->expired = s->once.seq;
        s->state = STEP_LOOK;
        return HTTP_STEP_NEXT;
    }
    if (net_once_is_in_doubt(&s->once))
        return end_in_doubt(s, rc, response);
    if (has_stale_reads || next == NET_ONCE_RENEW)
        set_error(
            s, ERR_SERVER_IS_BUSY,
            "others kept changing the keys; nothing was done: try again, or use a snapshot or a procedure");
    if (s->state != STEP_SEND || !has_key(s) || r.stamp == 0 || may_succeed ||
        next == NET_ONCE_WAITS)
        return give_up(s);
    s->state = STEP_RECORD;
    if (place_response(s, now) == BESIDE_HOME)
        begin_reply(s, r.stamp);
    return HTTP_STEP_NEXT;
}

/* ---- All steps ---- */

static void put_context_with_place(struct buf *out, struct bytes context, uint64_t place)
{
    pb_append_head(out, PB_KEY_REQUEST_CONTEXT,
                   context.len + pb_fixed64_size(PB_CONTEXT_PLACE, place));
    must_append(out, context);
    pb_append_fixed64(out, PB_CONTEXT_PLACE, place);
}

enum net_method http_steps_message(const struct http_steps *s, const struct http_moment *now,
                                   struct buf *out)
{
    const struct http_data *d = s->data;
    if (s->state == STEP_POINT) {
        put_pointer(s, out);
        return NET_TXN;
    }
    if (s->state == STEP_RECORD_REPLY) {
        put_row(s->record_ns, &s->reply_key, &s->response, /* version */ NULL, out);
        return NET_TXN;
    }
    if (s->state <= STEP_LOOK || s->state == STEP_LOOK_AT_REPLY) {
        bool is_pointer = s->state == STEP_LOOK_AT_POINTER;
        const struct buf *key = is_pointer                       ? &s->pointer.row
                                : s->state == STEP_LOOK          ? &s->record_key
                                : s->state == STEP_LOOK_AT_REPLY ? &s->reply_key
                                                                 : &s->pointer.other;
        PB_ENCODE(out, PB(KeyRequest, .namespace_id = is_pointer ? s->pointer.ns : s->record_ns,
                          .key = to_pb(buf_bytes(key))));
        return NET_TXN_READ;
    }
    if (http_steps_is_for_record(s)) {
        put_record(s, now, out);
        return NET_TXN;
    }
    if (s->state == STEP_READ) {
        struct arena arena = { 0 };
        bool deletes;
        PB_ENCODE(out, next_page(s, &arena, &deletes));
        arena_free(&arena);
        return d->read_method;
    }
    uint64_t left_ms = wait_left_ms(s, now);
    uint32_t wait_ms = left_ms < WAIT_STEP_MS ? (uint32_t)left_ms : WAIT_STEP_MS;
    uint8_t fields[NET_ONCE_CONTEXT_BYTES + NET_ONCE_CALL_BYTES], *at = fields;
    net_once_put_context(&s->once, net_once_answered(&s->hold, &s->once), &at);
    if (d->op == DATA_CALL)
        net_once_put_call(&s->once, wait_ms, &at);
    struct bytes numbered = bytes_from(fields, (size_t)(at - fields));
    if (d->op == DATA_TXN && s->place != 0)
        put_context_with_place(out, pb_last(numbered, PB_KEY_REQUEST_CONTEXT).bytes, s->place);
    else
        must_append(out, numbered);
    must_append(out, s->request);
    must_append(out, buf_bytes(&s->extra));
    if (d->op == DATA_WATCH) { /* of two fields with one number, the last counts */
        pb_append_u64(out, PB_WATCH_REQUEST_MARK, s->mark);
        pb_append_u64(out, PB_WATCH_REQUEST_WAIT_MS, wait_ms);
    }
    return d->method;
}

static enum http_step answer_for_read(struct http_steps *s, const struct http_moment *now,
                                      struct bytes response, struct arena *arena)
{
    err_t rc = net_status_of(response).code;
    const PbTxnReadResponse *page =
        rc == ERR_OK ? PB_DECODE(TxnReadResponse, response, arena, NULL) : NULL;
    if (page != NULL && now->may_retry)
        return take_page(s, now, page, arena);
    if (net_once_is_passing(rc) && now->may_retry)
        return HTTP_STEP_RETRY;
    if (rc == ERR_OK)
        set_error(
            s, ERR_SERVER_IS_BUSY,
            "the reads did not end in time, or others kept changing their keys; nothing was done: try again, or use a snapshot or a procedure");
    else
        set_buf(&s->response, response);
    return give_up(s);
}

enum http_step http_steps_answer(struct http_steps *s, const struct http_moment *now,
                                 struct bytes response)
{
    struct arena arena = { 0 };
    enum http_step step = s->data->op == DATA_DELETE_RANGE
                              ? answer_for_range(s, now, response, &arena)
                          : http_steps_is_for_pointer(s) ? answer_for_pointer(s, now, response)
                          : s->state > STEP_RECORD       ? answer_for_reply(s, now, response)
                          : http_steps_is_for_record(s)  ? answer_for_record(s, now, response)
                          : s->state == STEP_READ        ? answer_for_read(s, now, response, &arena)
                                                         : answer_for_request(s, now, response);
    arena_free(&arena);
    return step;
}

void http_steps_end(struct http_steps *s)
{
    net_once_release(&s->hold, /* is_needed */ true);
}

void http_steps_free(struct http_steps *s)
{
    buf_free(&s->pointer.key);
    buf_free(&s->pointer.row);
    buf_free(&s->pointer.other);
    buf_free(&s->record_key);
    buf_free(&s->reply_key);
    buf_free(&s->extra);
    buf_free(&s->response);
    buf_free(&s->read.next_key);
    buf_free(&s->read.rows);
    map_free(&s->read.written);
    arena_free(&s->read.arena);
}
