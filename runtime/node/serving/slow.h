/* The latest slow requests that this node has answered. A request from another store is listed only if it has a trace
 * id. Methods with `may_wait` are not listed, but procedure/stats.c adds slow calls. */
#pragma once

#include "base/buf.h"
#include "serving/method.h"
#include "net/trace.h"

enum {
    SLOW_MS = 100,
    SLOW_KEPT = 50,
    SLOW_KEY_MAX = 64,
    SLOW_CLIENT_MAX = 64,
    SLOW_USER_MAX = 64,
    SLOW_PROCEDURE_MAX = 128
};

struct slow_request {
    uint64_t at_ms;                         /* wall clock at the response */
    const char *method;                     /* static */
    const char *result;                     /* "OK", "DEADLINE_EXCEEDED"; static */
    double ms;                              /* from the request to the response */
    char client[SLOW_CLIENT_MAX];           /* the client's address */
    char user[SLOW_USER_MAX + 1];           /* "": none */
    char trace[NET_TRACE_TEXT];             /* "": the request has no trace id */
    char procedure[SLOW_PROCEDURE_MAX + 1]; /* "": it is no call */
    /* the id of the namespace in four bytes, then the beginning of the first key */
    uint8_t key[4 + SLOW_KEY_MAX];
    size_t key_len; /* 0: the request has no key */
};
struct slow_list {
    struct slow_request items[SLOW_KEPT]; /* a ring */
    uint64_t count;                       /* of all requests ever added */
};

/* Returns the namespace of a request, or of the first command of a batch; 0: it has none. */
uint32_t slow_namespace_of(enum node_need need, struct bytes body);
void slow_set_key(struct slow_request *request, uint32_t ns, struct bytes key);
/* Adds a request. `body`: the request's body; if it is a key-value request, its first key is read from it. */
void slow_add(struct slow_list *list, const struct slow_request *request, struct bytes body);
/* Returns the newest request for `back` 0, the one before it for 1, and so on; NULL: there is none. */
const struct slow_request *slow_get(const struct slow_list *list, uint64_t back);
