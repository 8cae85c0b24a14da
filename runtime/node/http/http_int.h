/* Shared by the files of the HTTP server: http.c (requests and responses), conn.c (connections) and call.c
 * (requests that need the loop). */
#pragma once

#include <stdatomic.h>

#include <microhttpd.h>

#include "base/list.h"
#include "config/config.h"
#include "http.h"
#include "access.h"
#include "assertions.h"
#include "data.h"
#include "tunnel.h"
#include "net/trace.h"

/* Limits of connections, chosen so that health probes can always connect.
 * - CONNECTIONS_MAX: libmicrohttpd accepts no more than this.
 * - EVICT_ABOVE: a new connection replaces the one that has been idle for the longest time. If none is idle, it
 *   replaces the oldest one that is not suspended (waiting for the loop).
 * - SUSPENDED_MAX: is below EVICT_ABOVE, because libmicrohttpd can close suspended connections only after their
 *   response, which takes seconds while a region has no leader.
 * - KEEP_ALIVE_MAX: above this, each connection is closed after its response. Otherwise a client could send its next
 *   request just when its idle connection is being replaced.
 * - TIMEOUT_S: a connection is closed after it was idle for this time. A TLS handshake counts as idle time. */
enum {
    CONNECTIONS_MAX = 160,
    EVICT_ABOVE = 128,
    SUSPENDED_MAX = 96,
    KEEP_ALIVE_MAX = 64,
    TIMEOUT_S = 10
};

/* Limits of a request's body, in bytes. A longer one than BODY_MAX gets 413 as soon as that is known. The server then
 * discards it up to DISCARDED_MAX before it closes the connection, because many clients read no response until they
 * have sent everything. */
enum { BODY_MAX = 2 << 20, DISCARDED_MAX = 8 << 20 };

struct node_http {
    struct env *env;
    struct node *node; /* used only on the loop */
    struct MHD_Daemon *daemon;
    struct http_tunnel_set *tunnels; /* NULL: the node does not encrypt */
    bool requires_https;             /* plain HTTP is only for clients over loopback */
    bool serves_data;                /* http.data_api */
    bool is_any_address;             /* the server listens on 0.0.0.0 or [::] */
    char address[CONFIG_ADDRESS_MAX];
    /* All connections, the least recently used first: a connection moves to the end when it opens, and after each
     * request. Used only by the HTTP thread. */
    struct list conns;
    unsigned conn_count;
    uint64_t body_bytes; /* of all calls, at most memory.max; used only by the HTTP thread */
    struct http_shared *shared;
    struct web *web;
    struct node_http_pages pages; /* does not change */
    struct env_lock *lock;        /* protects the fields below */
    struct buf metrics;
    struct list suspended; /* struct http_call */
    unsigned suspended_count;
    struct {
        uint64_t max;
        struct net_shared_memory *used; /* of `max`; `other` is what HTTP has reserved */
        uint64_t per_query;             /* what a query reserves while it runs */
    } memory;                           /* for the results of queries and reads, in bytes */
    bool closing;
    char not_ready[512];
    uint64_t published; /* env_now() of the last node_http_publish() */
};

/* Returns a header of the request; NULL: it has none of that name. */
static inline const char *http_header(struct MHD_Connection *c, const char *name)
{
    return MHD_lookup_connection_value(c, MHD_HEADER_KIND, name);
}

/* ---- conn.c ---- */

struct http_conn {
    struct list link; /* in node_http.conns; not linked: the connection is being closed */
    struct node_http *http;
    int fd;
    bool is_local;              /* the client runs on this machine */
    struct buf path;            /* of the current request, decoded; it may contain NUL bytes */
    struct http_tunnel *tunnel; /* NULL: `fd` is the client's TCP socket */
    /* BUSY: the headers of a request have arrived, and its response is not sent yet. SUSPENDED: the loop has the
     * request */
    enum { IDLE, BUSY, SUSPENDED } state;
};

/* Lets the kernel hold back new connections until their first bytes arrive. The HTTP thread can then tell at once that
 * a client does not encrypt, and serves it without the loop. */
void http_conns_accept_late(int listener);
/* Returns true if the client has closed the socket `fd`, and all that it has sent is read. */
bool http_conn_has_ended(int fd);
/* Called by libmicrohttpd when a connection opens or closes. `user` is the server. */
void http_conn_notify(void *user, struct MHD_Connection *c, void **context,
                      enum MHD_ConnectionNotificationCode what);
/* Called by libmicrohttpd with the target of each request. Sets conn->path, and returns NULL. */
void *http_conn_keep_path(void *user, const char *target, struct MHD_Connection *c);
struct http_conn *http_conn_of(struct MHD_Connection *c);
/* Call it after each request. Marks the connection as idle, and as the most recently used one. */
void http_conn_set_idle(struct http_conn *conn);

/* ---- call.c ---- */

enum http_endpoint { HTTP_HEALTH, HTTP_METRICS, HTTP_ASSERTIONS, HTTP_PAGE, HTTP_VERB, HTTP_DATA };

/* What is known about a request when its headers have arrived. */
struct http_head {
    enum http_endpoint endpoint;
    const char *path;              /* for HTTP_ASSERTIONS the part after "/assertions" */
    char host[CONFIG_ADDRESS_MAX]; /* of a target that is a whole URL; else "" */
    enum http_data_op op;          /* for HTTP_DATA */
    bool post;
    bool is_local, is_encrypted;
    struct env_peer peer; /* set if `is_encrypted` */
};

/* GATHERING: the HTTP thread receives the request. CHECKING: the loop checks the client's rights. QUEUED: a query waits
 * for memory. ASKED: the loop handles the request. ANSWERED: the HTTP thread sends the response. */
enum http_call_state { GATHERING, CHECKING, QUEUED, ASKED, ANSWERED };

/* A request for /assertions, /v1 or the web page; over HTTPS also one for /metrics. While it is suspended, only the
 * loop uses it, except for the fields that http->lock protects. */
struct http_call {
    struct env_job job;
    /* reference count: the HTTP thread, and the loop while it handles the call */
    atomic_uint references;
    struct http_shared *shared;
    struct node_http *http;
    struct MHD_Connection *connection;
    int fd; /* of the connection */

    /* written under http->lock */
    struct list link; /* in http->suspended */
    enum http_call_state state;
    uint64_t suspended_at;   /* env_now() */
    uint64_t reserved_bytes; /* its part of http->memory.used->other */
    struct {
        unsigned code; /* HTTP status; 0: the request is not refused */
        struct err error;
    } refusal;

    enum http_endpoint endpoint;
    struct http_request request;
    struct http_data data;
    struct buf path, body, message, reply; /* `message` is for the loop, `reply` from it */
    size_t body_bytes;                     /* its part of http->body_bytes */
    struct value *arguments;
    char namespace_name[80];
    uint64_t received; /* bytes of the body so far, also discarded ones */
    bool too_long;     /* the body is longer than BODY_MAX, and the client has been told so */
    bool has_trace;
    uint8_t trace[NET_TRACE_BYTES]; /* the trace id in the header `traceparent` */

    bool is_local, is_encrypted;
    bool was_checked;       /* http_call_check() was called */
    struct env_timer retry; /* runs between two attempts */
    unsigned retries;
    bool has_place; /* `message` has the place of a waiter */
    struct http_caller caller;
    struct buf credentials; /* "NAME:PASSWORD", to which caller.login points */
};

/* Returns NULL if there is no memory. */
struct http_call *http_call_new(struct MHD_Connection *c, const struct http_head *head);
/* Call it when the request has ended. */
void http_call_end(struct http_call *call);

/* Appends `part` to the body of a write; may set call->refusal instead. The body of any other
 * or refused request is discarded. It must still be read, because libmicrohttpd accepts a response only after the
 * whole body. */
void http_call_add_to_body(struct http_call *call, struct bytes part);

/* The next three functions pass the call to the loop, and return true if its connection is now suspended. Check
 * call->refusal when they return false, and when the connection is resumed. */

/* Checks the client's password and rights. Returns false at once if the request needs no rights, or was already checked
 * or refused. */
bool http_call_check(struct http_call *call);
/* Sends call->message to the node, which sets call->reply. */
bool http_call_ask(struct http_call *call);
/* Lets the node replace the content of the web page. */
bool http_call_refresh_page(struct http_call *call);

/* Changes how much memory a query has reserved, so that others may run. Does nothing for other calls. */
void http_call_set_reserved(struct http_call *call, uint64_t bytes);

void http_calls_init(struct node_http *h);
/* Refuses the queries that have waited too long for memory. The caller holds the lock. */
void http_calls_expire(struct node_http *h);
/* Refuses all suspended calls, and all later ones, because the loop will not answer them. */
void http_calls_stop(struct node_http *h);
void http_calls_free(struct node_http *h);
