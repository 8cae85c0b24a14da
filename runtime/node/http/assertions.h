/* Assertions over HTTP: converts between JSON and protobuf messages. These functions have no state, and may run on any
 * thread.
 *
 *   POST /assertions              an assertion, or a list           201: new; 200: stored before; 207: some refused
 *   GET  /assertions/ID                                             200, 404
 *   GET  /assertions?subject=S&predicate=P&order=oldest&limit=N&at=STAMP&after=NEXT
 *
 * The argument `namespace` is optional; the default is "assertions". Errors are {"error": name, "message": text}. */
#pragma once

#include "assert/assertion.h"
#include "base/value.h"
#include "proto/assertpb.h"

struct http_request {
    bool post;                     /* false: GET */
    const char *path;              /* the part after "/assertions" */
    const struct value *arguments; /* those of the URL, as a map */
    bool is_list;                  /* the body is a list of assertions, not a single one */
    /* a page of query results gets no further assertion once its JSON has this many bytes */
    size_t json_max;
};
/* Writes the message for NET_APPEND_ASSERTION or NET_QUERY_ASSERTIONS to `out`, and returns 0. The caller still has to
 * add the id of the namespace. If the request is wrong, returns an HTTP status code, and `out` has the response to the
 * client. Sets r->is_list. */
unsigned http_assertions_make_request(struct http_request *r, struct bytes body, struct buf *out);
/* Converts the response message to an HTTP response: returns the status code, and writes JSON to `out`. */
unsigned http_assertions_answer(const struct http_request *r, struct bytes answer, struct buf *out);
/* Makes the HTTP response for an error: returns the status code, and replaces the content of `out` by JSON. */
unsigned http_assertions_error(err_t rc, const char *name, const char *message, struct buf *out);

/* The functions above use the following ones, and so do scripts (commands/requests.c). */

/* Converts a JSON object, or a list of objects, to records, and appends them to a message for NET_APPEND_ASSERTION. On
 * a fault `e` has the details, and the message must not be sent. */
enum assertion_fault http_assertions_add_records(struct bytes json, struct buf *message,
                                                 struct err *e);
/* Converts one AssertionResult to a map. Returns the HTTP status code: 300 and above are errors. */
unsigned http_assertions_put_result(const PbAssertionResult *m, struct value *map);
/* Converts one assertion of a QueryAssertionsResponse to a map. */
void http_assertions_put_found(const PbStoredAssertion *m, struct value *map);
