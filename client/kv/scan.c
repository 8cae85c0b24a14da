/* Scans: an iterator that requests one page after the other.
 *
 *   [ row row row ... ] next_key --> [ row row row ... ] next_key --> [ row ] end
 *
 * A page is kept as the encoded response, and flotilla_scan_next() decodes one row after the other without a copy. A
 * page does not go beyond the end of its region: the next page begins there. In a reverse scan `next_key` is
 * the end key of the next page. The history of a key is a scan too: `start` is the key, and `end` the cursor. */
#include "client_int.h"

#include <stdlib.h>

#include "base/keys.h"
#include "client/call.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "flotilla/snapshot.h"
#include "net/method.h"

enum { PAGE_DEFAULT = 1000 };

struct flotilla_scan {
    struct flotilla *f;
    uint16_t method;
    uint32_t ns;
    uint32_t page; /* greatest number of rows in a page */
    bool bounded;  /* the scan ends before the key `end` */
    bool keys_only, limited, reverse;
    uint64_t left; /* number of rows that may still be returned, if `limited` */
    /* the handle's settings of the same names, as they were when the scan began */
    uint32_t stale_ms;
    uint64_t read_at;
    uint64_t snapshot; /* 0: the scan shows the present */
    /* the range that is left after the current page */
    struct buf start, end;
    struct buf response; /* the current page */
    /* if the scan goes on after the region of the current page: the region's end key; else empty */
    struct buf region_end;
    struct bytes at; /* part of `response` that is not decoded yet */
    bool begun;      /* a page has arrived */
    bool more;       /* the scan goes on after the current page */
    /* callback of flotilla_scan_submit(), until its page arrives; else NULL */
    flotilla_done *done;
    void *user;
};

/* ---- Pages ---- */

/* Stores a page, and the end key of its region if the scan goes on after this region. False: no memory. */
static bool keep_page(struct flotilla_scan *s, struct client_op *op,
                      const struct client_reply *reply)
{
    buf_clear(&s->region_end);
    if (reply->code != FLOTILLA_OK)
        return true;
    if (buf_append(&s->response, reply->body) != ERR_OK)
        return false;
    /* op->clipped: the scan goes beyond the region, so the request was sent with the region's end key in place of the
     * scan's. That key is read back from the tail (the last field) of the request. */
    struct bytes tail = bytes_from(client_op_tail(op), op->tail_len);
    struct pb_field end;
    return !op->clipped ||
           (pb_next(&tail, &end) && buf_append(&s->region_end, end.bytes) == ERR_OK);
}

/* Makes a request go to the region with the last key of the range. That key is not sent: it is kept in the room for the
 * tail, after the trace id. The server ends the page where the region begins. */
static void route_by_last_key(const struct flotilla_scan *s, struct client_op *op)
{
    uint8_t *at = client_op_tail(op) + NET_TRACE_BYTES;
    op->keys = CLIENT_KEYS_ONE;
    op->key_at = (uint32_t)(at - client_op_body(op));
    op->key_len =
        (uint32_t)keys_before(s->bounded ? buf_bytes(&s->end) : (struct bytes){ 0 }, at).len;
}

/* Encodes the fields that follow the start key. */
static void put_after_key(const struct flotilla_scan *s, uint8_t **at)
{
    uint32_t limit = s->limited && s->left < s->page ? (uint32_t)s->left : s->page;
    if (s->method == NET_HISTORY) {
        pb_put_u64(at, PB_HISTORY_REQUEST_LIMIT, limit);
        pb_put_bytes(at, PB_HISTORY_REQUEST_CURSOR, buf_bytes(&s->end));
        return;
    }
    pb_put_u64(at, PB_RAW_SCAN_REQUEST_LIMIT, limit);
    pb_put_u64(at, PB_RAW_SCAN_REQUEST_KEYS_ONLY, s->keys_only);
    pb_put_u64(at, PB_TXN_READ_REQUEST_SNAPSHOT, s->snapshot);
    if (s->reverse) {
        pb_put_u64(at, PB_TXN_READ_REQUEST_REVERSE, s->method == NET_TXN_READ);
        pb_put_bytes(at, PB_RAW_SCAN_REQUEST_END_KEY, buf_bytes(&s->end));
        pb_put_u64(at, PB_RAW_SCAN_REQUEST_UNBOUNDED, !s->bounded);
    }
}

/* Encodes the request for the next page, and drops the current page. NULL: no memory. */
static struct client_op *page_request(struct flotilla_scan *s, struct flotilla_error *error)
{
    enum { OTHER_FIELDS_BYTES = 64 };
    /* The end key of a forward scan is encoded later, when the request is routed. It is that of the scan or that of a
     * region, so there must be room for either. */
    size_t end_key_room = s->end.len > CLIENT_KEY_MAX ? s->end.len : CLIENT_KEY_MAX;
    struct client_op *op =
        client_op_new(s->method, /* flags */ 0, s->start.len + s->end.len + OTHER_FIELDS_BYTES,
                      pb_bytes_size(PB_RAW_SCAN_REQUEST_END_KEY, end_key_room));
    if (op == NULL) {
        client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a request");
        return NULL;
    }
    uint8_t *at = client_op_body(op);
    pb_put_u64(&at, PB_RAW_SCAN_REQUEST_NAMESPACE_ID, s->ns);
    pb_put_bytes(&at, PB_RAW_SCAN_REQUEST_START_KEY, buf_bytes(&s->start));
    op->keys = s->method == NET_HISTORY ? CLIENT_KEYS_ONE : CLIENT_KEYS_RANGE;
    op->ns = s->ns;
    op->stale_ms = s->stale_ms;
    op->read_at = s->read_at;
    op->key_len = (uint32_t)s->start.len;
    op->key_at = (uint32_t)(at - client_op_body(op)) - op->key_len;
    if (s->bounded)
        op->end = buf_bytes(&s->end);
    put_after_key(s, &at);
    op->size = NET_FRAME_HEADER + (size_t)(at - client_op_body(op));
    if (s->reverse)
        route_by_last_key(s, op);
    buf_clear(&s->response);
    s->at = (struct bytes){ 0 };
    return op;
}

/* Sets where the next page begins. After an error the old range stays. */
static int continue_from(struct flotilla_scan *s, struct bytes key, struct flotilla_error *error)
{
    struct buf copy = { 0 }, *bound = s->reverse || s->method == NET_HISTORY ? &s->end : &s->start;
    /* the range must shrink, or the scan would never end */
    bool shrinks = s->method == NET_HISTORY ? !bytes_equal(key, buf_bytes(bound))
                   : s->reverse             ? key.len > 0 && key.len <= KEYS_LEN_MAX &&
                                      (!s->bounded || bytes_compare(key, buf_bytes(bound)) < 0)
                                : bytes_compare(key, buf_bytes(bound)) > 0;
    if (!shrinks)
        return client_error(error, FLOTILLA_INTERNAL,
                            "the server's scan response has no valid key to continue from");
    if (buf_append(&copy, key) != ERR_OK)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory to go on with the scan");
    buf_free(bound);
    *bound = copy;
    s->bounded = s->bounded || s->reverse;
    return FLOTILLA_OK;
}

/* Begins to read a page that has arrived, and finds out where the next one begins. After an error the page counts as
 * not received: none of its rows is returned, and a caller that goes on requests it again. */
static int begin_page(struct flotilla_scan *s, struct flotilla_error *error)
{
    struct bytes page = buf_bytes(&s->response);
    bool more = client_message_u64(page, PB_RAW_SCAN_RESPONSE_MORE) != 0;
    struct bytes next_key = client_message_bytes(page, PB_RAW_SCAN_RESPONSE_NEXT_KEY);
    if (s->method == NET_HISTORY) {
        next_key = client_message_bytes(page, PB_HISTORY_RESPONSE_CURSOR);
        more = next_key.len > 0;
    }
    /* the region has no more rows: the next page begins where the region ends */
    if (!more && s->region_end.len > 0) {
        more = true;
        next_key = buf_bytes(&s->region_end);
    }
    int rc = more ? continue_from(s, next_key, error) : FLOTILLA_OK;
    if (rc != FLOTILLA_OK)
        return rc;
    s->begun = true;
    s->more = more;
    s->at = page;
    return FLOTILLA_OK;
}

/* ---- Blocking ---- */

struct page_call {
    struct client_wait wait;
    struct flotilla_scan *scan;
};

/* Called with the response to a request of flotilla_scan_fetch_page(): stores the page, and ends the wait. */
static void finish_call(struct client_op *op, const struct client_reply *reply)
{
    struct page_call *c = op->user;
    if (!keep_page(c->scan, op, reply))
        client_wait_end(&c->wait, FLOTILLA_RESOURCE_EXHAUSTED, CLIENT_NO_BACKOFF,
                        "no memory for a page of the scan");
    else
        client_wait_end(&c->wait, reply->code, reply->backoff_ms, reply->message);
}

int flotilla_scan_fetch_page(struct flotilla_scan *s, struct flotilla_error *error)
{
    if (s->done != NULL)
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "the next page is still being fetched: wait for the `done` callback");
    struct client_op *op = page_request(s, error);
    if (op == NULL)
        return FLOTILLA_RESOURCE_EXHAUSTED;
    struct page_call c = { .scan = s };
    op->finish = finish_call;
    int rc = client_op_run(s->f, op, &c.wait, error);
    return rc == FLOTILLA_OK ? begin_page(s, error) : rc;
}

/* ---- With a callback ---- */

/* Called with the response to a page request of flotilla_scan_submit(): stores the page, and calls the callback. */
static void finish_submitted(struct client_op *op, const struct client_reply *reply)
{
    struct flotilla_scan *s = op->user;
    struct flotilla_error e = { .code = FLOTILLA_OK };
    struct flotilla_result r = { .code = reply->code,
                                 .backoff_ms = reply->backoff_ms,
                                 .message = reply->message };
    if (!keep_page(s, op, reply))
        client_error(&e, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a page of the scan");
    else if (r.code == FLOTILLA_OK)
        begin_page(s, &e);
    if (e.code != FLOTILLA_OK)
        r = (struct flotilla_result){ .code = e.code, .message = e.message };
    flotilla_done *done = s->done;
    s->done = NULL;
    done(s->user, &r); /* the callback may close the scan, or submit the next page */
}

int flotilla_scan_submit(struct flotilla_scan *s, flotilla_done *done, void *user,
                         struct flotilla_error *error)
{
    client_error_clear(error);
    if (s->done != NULL || flotilla_scan_ready(s))
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "a page is already requested or ready: read its rows first");
    struct client_op *op = page_request(s, error);
    if (op == NULL)
        return FLOTILLA_RESOURCE_EXHAUSTED;
    op->finish = finish_submitted;
    op->user = s;
    int rc = client_op_submit(s->f, op, /* timeout_ms */ 0, error);
    if (rc == FLOTILLA_OK) {
        s->done = done;
        s->user = user;
    }
    return rc;
}

bool flotilla_scan_ready(const struct flotilla_scan *s)
{
    struct bytes at = s->at;
    struct pb_field f;
    if (s->limited && s->left == 0)
        return true;
    while (pb_next(&at, &f))
        if (f.number == PB_RAW_SCAN_RESPONSE_ROWS &&
            f.type == PB_BYTES) /* a row that was not read yet */
            return true;
    return s->begun && !s->more; /* the last page was read */
}

/* ---- The iterator ---- */

static int scan_new(struct flotilla *f, uint16_t method, bool reverse, uint32_t ns,
                    const struct flotilla_range *range, struct flotilla_scan **ret,
                    struct flotilla_error *error)
{
    static const struct flotilla_range everything;
    client_error_clear(error);
    const struct flotilla_range *r = range != NULL ? range : &everything;
    if (r->end.data != NULL && r->end.len == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "the end of the range is empty; for no end leave it NULL");
    if (reverse && r->end.len > KEYS_LEN_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "the end of the range is too long: at most %d bytes", KEYS_LEN_MAX);
    struct flotilla_scan *s = calloc(1, sizeof *s);
    if (s == NULL || buf_append(&s->start, client_bytes(r->start)) != ERR_OK ||
        buf_append(&s->end, client_bytes(r->end)) != ERR_OK) {
        flotilla_scan_close(s);
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a scan");
    }
    s->f = f;
    s->method = method;
    s->reverse = reverse;
    s->ns = ns;
    s->stale_ms = f->stale_ms;
    s->read_at = f->read_at;
    s->page = r->page != 0 ? r->page : PAGE_DEFAULT;
    s->bounded = r->end.data != NULL;
    s->keys_only = r->keys_only;
    s->limited = r->limit != 0;
    s->left = r->limit;
    *ret = s;
    return FLOTILLA_OK;
}

int flotilla_scan(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                  struct flotilla_scan **ret, struct flotilla_error *error)
{
    return scan_new(f, NET_RAW_SCAN, /* reverse */ false, ns, range, ret, error);
}

int flotilla_cas_scan(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                      struct flotilla_scan **ret, struct flotilla_error *error)
{
    return scan_new(f, NET_CAS_SCAN, /* reverse */ false, ns, range, ret, error);
}

int flotilla_scan_reverse(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                          struct flotilla_scan **ret, struct flotilla_error *error)
{
    return scan_new(f, NET_RAW_SCAN_REVERSE, /* reverse */ true, ns, range, ret, error);
}

int flotilla_cas_scan_reverse(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                              struct flotilla_scan **ret, struct flotilla_error *error)
{
    return scan_new(f, NET_CAS_SCAN_REVERSE, /* reverse */ true, ns, range, ret, error);
}

int flotilla_scan_items(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                        struct flotilla_scan **ret, struct flotilla_error *error)
{
    return scan_new(f, NET_TXN_READ, /* reverse */ false, ns, range, ret, error);
}

int flotilla_snapshot_scan(struct flotilla *f, uint32_t ns, uint64_t stamp,
                           const struct flotilla_range *range, bool reverse,
                           struct flotilla_scan **ret, struct flotilla_error *error)
{
    int rc = stamp != 0 ? scan_new(f, NET_TXN_READ, reverse, ns, range, ret, error)
                        : client_error(error, FLOTILLA_INVALID_ARGUMENT,
                                       "the stamp is 0: call flotilla_snapshot()");
    if (rc == FLOTILLA_OK) {
        (*ret)->snapshot = stamp;
        client_scan_at_leader(*ret);
    }
    return rc;
}

int flotilla_history(struct flotilla *f, uint32_t ns, struct flotilla_bytes key, uint64_t limit,
                     struct flotilla_scan **ret, struct flotilla_error *error)
{
    struct flotilla_range range = { .start = key, .limit = limit };
    int rc = scan_new(f, NET_HISTORY, /* reverse */ false, ns, &range, ret, error);
    if (rc == FLOTILLA_OK)
        client_scan_at_leader(*ret);
    return rc;
}

void client_scan_at_leader(struct flotilla_scan *s)
{
    s->stale_ms = 0;
    s->read_at = 0;
}

struct bytes client_scan_next_key(const struct flotilla_scan *s)
{
    return buf_bytes(s->reverse ? &s->end : &s->start);
}

struct flotilla_bytes flotilla_scan_page_key(const struct flotilla_scan *s)
{
    struct bytes key = client_scan_next_key(s);
    return flotilla_bytes(key.data, key.len);
}

/* Like flotilla_scan_next(), but returns the row as it is encoded. */
static bool next_message(struct flotilla_scan *s, struct bytes *ret, struct flotilla_error *error)
{
    client_error_clear(error);
    while (!s->limited || s->left > 0) {
        struct pb_field f;
        while (pb_next(&s->at, &f)) {
            if (f.number != PB_RAW_SCAN_RESPONSE_ROWS || f.type != PB_BYTES)
                continue;
            if (!client_message_valid(f.bytes)) {
                client_error(error, FLOTILLA_INTERNAL, "a row of the server's page cannot be read");
                return false;
            }
            *ret = f.bytes;
            s->left -= s->limited; /* counts down only if there is a limit */
            return true;
        }
        /* The page has no more rows: the scan ends if it was the last page, or if the next one cannot be fetched. */
        if ((s->begun && !s->more) || flotilla_scan_fetch_page(s, error) != FLOTILLA_OK)
            return false;
    }
    return false;
}

static struct flotilla_bytes field_of(struct bytes message, uint32_t number)
{
    struct bytes b = client_message_bytes(message, number);
    return flotilla_bytes(b.data, b.len);
}

bool flotilla_scan_next(struct flotilla_scan *s, struct flotilla_row *row,
                        struct flotilla_error *error)
{
    struct bytes m;
    if (!next_message(s, &m, error))
        return false;
    *row = (struct flotilla_row){ .key = field_of(m, PB_KEY_VALUE_KEY),
                                  .value = field_of(m, PB_KEY_VALUE_VALUE),
                                  .version = client_message_u64(m, PB_KEY_VALUE_VERSION) };
    return true;
}

bool flotilla_scan_next_item(struct flotilla_scan *s, struct flotilla_item *item,
                             struct flotilla_error *error)
{
    struct bytes m;
    if (!next_message(s, &m, error))
        return false;
    *item = (struct flotilla_item){ true,
                                    field_of(m, PB_TXN_ROW_KEY),
                                    field_of(m, PB_TXN_ROW_VALUE),
                                    client_message_u64(m, PB_TXN_ROW_VERSION),
                                    client_message_u64(m, PB_TXN_ROW_EXPIRES),
                                    field_of(m, PB_TXN_ROW_LEASE_KEY) };
    return true;
}

bool flotilla_history_next(struct flotilla_scan *s, struct flotilla_event *change,
                           struct flotilla_error *error)
{
    struct bytes m;
    if (!next_message(s, &m, error))
        return false;
    uint64_t kind = client_message_u64(m, PB_WATCH_EVENT_KIND);
    if (kind < FLOTILLA_EVENT_PUT || kind > FLOTILLA_EVENT_EXPIRE) {
        client_error(error, FLOTILLA_INTERNAL, "a change of the server's page has no known kind");
        return false;
    }
    *change = (struct flotilla_event){ .kind = (int)kind,
                                       .key = flotilla_bytes(s->start.data, s->start.len),
                                       .value = field_of(m, PB_WATCH_EVENT_VALUE),
                                       .version = client_message_u64(m, PB_WATCH_EVENT_VERSION),
                                       .stamp = client_message_u64(m, PB_WATCH_EVENT_STAMP) };
    return true;
}

void flotilla_scan_close(struct flotilla_scan *s)
{
    if (s == NULL)
        return;
    buf_free(&s->start);
    buf_free(&s->end);
    buf_free(&s->response);
    buf_free(&s->region_end);
    free(s);
}
