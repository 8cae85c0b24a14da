/* Keys, transactions, watches and calls over HTTP (docs/reference/http.md, docs/reference/openapi.json). Each request
 * becomes some of the wire protocol, whose handlers check rights and limits. These functions only convert, and may run
 * on any thread.
 *
 *   URL, body --data_request.c--> message --steps.h, the handlers--> response --data_answer.c--> JSON */
#pragma once

#include "base/value.h"
#include "net/method.h"

#define HTTP_DATA_KEY_PATH     "/v1/keys/" /* the key follows */
#define HTTP_DATA_HISTORY_PATH "/v1/history/"
#define HTTP_DATA_CALL_PATH    "/v1/call/" /* the name of the procedure follows */

enum http_data_op {
    DATA_GET,
    DATA_PUT,
    DATA_DELETE,
    DATA_SCAN,
    DATA_TXN,
    DATA_WATCH,
    DATA_CALL,
    DATA_DELETE_RANGE,
    DATA_SNAPSHOT,
    DATA_HISTORY,
    DATA_OPS
};

struct http_data_route {
    const char *method, *path;
    const char *arguments; /* of the URL, separated by ", " */
};
const struct http_data_route *http_data_route(enum http_data_op op);

enum { HTTP_DATA_ALLOWED_MAX = 40 };
/* Returns the operation of a request, or DATA_OPS. Lists the methods of its path in `allowed`; "": it is unknown. */
enum http_data_op http_data_find(const char *method, const char *path,
                                 char allowed[HTTP_DATA_ALLOWED_MAX]);

static inline bool http_data_writes(enum http_data_op op)
{
    return op == DATA_PUT || op == DATA_DELETE || op == DATA_TXN || op == DATA_CALL ||
           op == DATA_DELETE_RANGE;
}

/* The field numbers of the items of http_data.reads, and of http_data.results. */
enum { HTTP_READ_TO_SHOW = 1, HTTP_READ_TO_DELETE };
enum { HTTP_RESULT_KEY = 1, HTTP_RESULT_KEYS, HTTP_RESULT_ROWS };

struct http_data {
    enum http_data_op op;
    uint32_t ns;
    bool is_txn_mode;
    /* set by http_data_make_request() */
    enum net_method method;
    uint32_t wait_ms; /* how long a watch or call may wait; not in its message */
    bool raw, keys_only, has_add, deletes_ranges;
    bool only_reads; /* a transaction without writes */
    uint64_t snapshot;
    uint32_t check_count; /* that the client has given */
    struct buf reads;     /* TxnReadRequests that must come before the message */
    enum net_method read_method;
    struct buf first_key; /* of a write; of a call its home, or else its first argument */
    /* set by steps.c */
    struct buf results; /* a TxnReadResponse for each HTTP_READ_TO_SHOW */
    uint64_t deleted;   /* keys of ranges */
};

static inline void http_data_free(struct http_data *d)
{
    buf_free(&d->reads);
    buf_free(&d->first_key);
    buf_free(&d->results);
}

/* Appends the message for d->method to `out`. `key`: the rest of the path after that of the route. `arguments`: those
 * of the URL as a map of texts, with nil for a repeated one. After an error `out` must not be sent. */
MUST_USE err_t http_data_make_request(struct http_data *d, struct bytes key,
                                      const struct value *arguments, struct bytes body,
                                      struct buf *out, struct err *e);
/* Converts the handler's response, and returns the HTTP status. Appends JSON to `out`; or the value, for d->raw. */
unsigned http_data_answer(const struct http_data *d, struct bytes response, struct buf *out);
unsigned http_data_status(err_t rc);
