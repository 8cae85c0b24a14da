#include "http.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <microhttpd.h>
#include <netdb.h>
#include <sys/socket.h>

#include "base/container.h"
#include "base/list.h"
#include "http_assertions.h"
#include "net/method.h"
#include "net/trace.h"
#include "config/config.h"

/* If the loop has published nothing for STALE_NS, /metrics, /healthz and /readyz fail. */
#define STALE_NS (10 * UINT64_C(1000000000))
/* If the loop has published nothing for SILENT_NS, the web page shows old values, and does not wait for new ones. */
#define SILENT_NS (3 * UINT64_C(1000000000))
/* Limits of connections. If there are more than KEPT, the one that is idle for the longest time is closed; if none is
 * idle, the oldest one whose request the loop does not have. The loop gets at most ASKED_MAX requests at a time:
 * libmicrohttpd can close their connections only after the response, which takes seconds while a region has no leader.
 * So health probes can always connect.
 *
 * If there are more than CROWDED connections, each is closed after its response. Otherwise a client could send its next
 * request while its idle connection is being closed. */
enum { CONNECTIONS_MAX = 160, KEPT = 128, ASKED_MAX = 96, CROWDED = 64, TIMEOUT_S = 10 };

struct http_conn {
    struct list link; /* in node_http.conns; not linked: the connection is being closed */
    struct node_http *http;
    int fd;
    /* BUSY: the headers of a request have arrived, and its response is not sent yet. SUSPENDED: the loop has the
     * request */
    enum { IDLE, BUSY, SUSPENDED } state;
};

enum { BODY_MAX = 2 << 20 }; /* bytes of the body of a POST request */

/* Shared by the loop and the HTTP thread. A request that was posted to the loop may arrive there after the HTTP server
 * was closed, so this struct may outlive the server. */
struct http_shared {
    atomic_uint references; /* reference count: the server, and each call */
    bool closed;            /* the server is closed; used only by the loop thread */
    void (*ask)(void *user, struct http_call *call, uint16_t method, const char *namespace_name,
                struct buf *message);
    void *user;
};

/* A request for /assertions or the web page. The connection is suspended while the loop handles the request.
 *
 *   GATHERING --pass_to_loop()--> ASKED --node_http_answer()--> ANSWERED       (/assertions)
 *                                       --node_http_show()----> ANSWERED       (the web page)
 *                                       --node_http_close()---> ANSWERED, and `is_server_closing` is set */
struct http_call {
    struct env_job job;
    /* reference count: the HTTP thread, and the loop while it handles the call */
    atomic_uint references;
    struct http_shared *shared;
    struct node_http *http;
    struct MHD_Connection *connection;
    struct list link; /* in http->asked; written under http->lock, like `state` and `reply` */
    enum { GATHERING, ASKED, ANSWERED } state;
    bool for_page; /* the request is for the web page */
    struct http_request request;
    struct buf path, body, message, reply; /* `message` is for the loop, `reply` from it */
    struct value *arguments;
    bool too_long;          /* the body is longer than BODY_MAX */
    bool is_local;          /* the client runs on this machine */
    bool is_server_closing; /* the server is closing, so the loop does not answer */
    bool has_trace;
    uint8_t trace[NET_TRACE]; /* the trace id in the header `traceparent` */
};

struct node_http {
    struct env *env;
    struct MHD_Daemon *daemon;
    struct env_lock *lock;
    char address[CONFIG_ADDRESS_MAX];
    /* Used only by the HTTP thread. In the order in which they were opened, or in which their last requests ended. */
    struct list conns;
    unsigned conn_count;
    struct http_shared *shared;
    struct web *web;
    struct node_http_pages pages; /* does not change */
    struct buf metrics;           /* protected by the lock, like the fields below */
    struct list asked;            /* struct http_call */
    unsigned asked_count;
    bool closing;
    char not_ready[512];
    uint64_t published; /* env_now() of the last node_http_publish() */
};

/* Returns NULL if the connection was opened without memory for its struct. */
static struct http_conn *conn_of(struct MHD_Connection *c)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    return info != NULL ? info->socket_context : NULL;
}

/* Sends a response with a copy of `text`. `headers`: `count` further headers, each a name and a value. */
static enum MHD_Result answer_with_headers(struct MHD_Connection *c, unsigned code,
                                           const char *type, struct bytes text,
                                           const char *const headers[][2], size_t count)
{
    void *data; /* the library takes a pointer without const, but copies the bytes */
    memcpy(&data, &text.data, sizeof data);
    const struct http_conn *conn = conn_of(c);
    struct MHD_Response *r = MHD_create_response_from_buffer(text.len, data, MHD_RESPMEM_MUST_COPY);
    if (r == NULL)
        return MHD_NO;
    if (conn != NULL && conn->http->conn_count > CROWDED)
        MHD_add_response_header(r, "Connection", "close");
    MHD_add_response_header(r, "Content-Type", type);
    MHD_add_response_header(r, "Cache-Control", "no-store");
    for (size_t i = 0; i < count; i++)
        MHD_add_response_header(r, headers[i][0], headers[i][1]);
    enum MHD_Result ok = MHD_queue_response(c, code, r);
    MHD_destroy_response(r);
    return ok;
}

static enum MHD_Result answer(struct MHD_Connection *c, unsigned code, const char *type,
                              struct bytes text)
{
    return answer_with_headers(c, code, type, text, NULL, 0);
}

/* ---- Names -------------------------------------------------------------------------------- */

static const char unknown_name[] =
    "This node does not know the name that the address has. Use localhost, or an IP address.\n";

static bool is_host_header_own(const struct node_http *h, struct MHD_Connection *c)
{
    const char *own[] = { h->address, h->pages.names[0], h->pages.names[1], NULL };
    return web_is_own_host(MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Host"), own);
}

/* Checks the header `Host` of a request for /metrics or /assertions. A foreign web page can give its own host name the
 * address of this node, and then read the node's answers in any browser that can connect to the node (DNS rebinding).
 *
 * Assertions: only the node's own names are allowed, as for the web page. Otherwise a foreign page could read
 * assertions and add new ones. In a browser on this machine it could even do what other machines may not
 * (node_access_check_http()).
 *
 * Metrics: if other machines can connect, every name is allowed, because they can read the metrics anyway. */
static bool is_name_allowed(const struct node_http *h, struct MHD_Connection *c,
                            bool about_assertions)
{
    return (!about_assertions && !config_is_local(h->address)) || is_host_header_own(h, c);
}

/* ---- Metrics and health -------------------------------------------------------------------- */

/* Answers /metrics, /healthz or /readyz. All fail if the loop has published nothing for a while: its last metrics would
 * show a node that is ready. /readyz also fails while the node is not ready. */
static enum MHD_Result answer_monitor(struct node_http *h, struct MHD_Connection *c,
                                      const char *path)
{
    static const char plain[] = "text/plain; charset=utf-8";
    char text[640];
    enum MHD_Result ok;
    env_lock_enter(h->lock);
    uint64_t age = env_now(h->env) - h->published;
    if (age > STALE_NS) {
        snprintf(text, sizeof text, "the loop has been silent for %llu s\n",
                 (unsigned long long)(age / 1000000000));
        ok = answer(c, MHD_HTTP_SERVICE_UNAVAILABLE, plain, BYTES(text));
    } else if (strcmp(path, "/metrics") == 0) {
        ok = answer(c, MHD_HTTP_OK, "text/plain; version=0.0.4; charset=utf-8",
                    buf_bytes(&h->metrics));
    } else if (strcmp(path, "/readyz") == 0 && h->not_ready[0] != 0) {
        snprintf(text, sizeof text, "%s\n", h->not_ready);
        ok = answer(c, MHD_HTTP_SERVICE_UNAVAILABLE, plain, BYTES(text));
    } else {
        ok = answer(c, MHD_HTTP_OK, plain, BYTES("ok\n"));
    }
    env_lock_leave(h->lock);
    return ok;
}

/* ---- Assertions --------------------------------------------------------------------------- */

static void shared_release(struct http_shared *shared)
{
    if (atomic_fetch_sub(&shared->references, 1) == 1)
        free(shared);
}

static void call_release(struct http_call *call)
{
    if (atomic_fetch_sub(&call->references, 1) != 1)
        return;
    shared_release(call->shared);
    buf_free(&call->path);
    buf_free(&call->body);
    buf_free(&call->message);
    buf_free(&call->reply);
    value_free(call->arguments);
    free(call);
}

/* Adds an argument of the URL to the map `user`. */
static enum MHD_Result add_argument(void *user, enum MHD_ValueKind kind, const char *key,
                                    size_t key_len, const char *value, size_t len)
{
    struct value *arguments = user;
    size_t count_before = arguments->count;
    struct value *to = value_set_bytes(arguments, bytes_from(key, key_len));
    (void)kind;
    /* nil marks a repeated argument: http_assertions_make_request() refuses it */
    if (arguments->count == count_before)
        value_put_nil(to);
    else
        value_put_bytes(to, value != NULL ? bytes_from(value, len) : BYTES(""));
    return MHD_YES;
}

static bool is_loopback(const struct sockaddr *client)
{
    const struct sockaddr_in *c4 = (const void *)client;
    const struct sockaddr_in6 *c6 = (const void *)client;
    return client->sa_family == AF_INET
               ? ntohl(c4->sin_addr.s_addr) >> 24 == IN_LOOPBACKNET
               : client->sa_family == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&c6->sin6_addr);
}

static bool is_same_address(const struct sockaddr *client, const struct sockaddr *server)
{
    const struct sockaddr_in *c4 = (const void *)client, *s4 = (const void *)server;
    const struct sockaddr_in6 *c6 = (const void *)client, *s6 = (const void *)server;
    if (client->sa_family != server->sa_family)
        return false;
    return client->sa_family == AF_INET
               ? c4->sin_addr.s_addr == s4->sin_addr.s_addr
               : client->sa_family == AF_INET6 &&
                     memcmp(&c6->sin6_addr, &s6->sin6_addr, sizeof c6->sin6_addr) == 0;
}

/* Returns true if the client has a loopback address. If the server listens on a single address, a client with this same
 * address is local too, because it may be unable to use loopback. If the server listens on all addresses, such a client
 * may be a proxy for other machines: rootless Podman forwards the ports of a container in this way. */
static bool is_from_this_machine(const struct node_http *h, struct MHD_Connection *c)
{
    const union MHD_ConnectionInfo *client =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
    const union MHD_ConnectionInfo *socket =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD);
    struct sockaddr_storage server;
    socklen_t len = sizeof server;
    if (client == NULL || is_loopback(client->client_addr))
        return client != NULL;
    return !config_is_any_address(h->address) && socket != NULL &&
           getsockname(socket->connect_fd, (struct sockaddr *)&server, &len) == 0 &&
           is_same_address(client->client_addr, (const struct sockaddr *)&server);
}

static struct http_call *call_new(struct node_http *h, struct MHD_Connection *c, const char *path,
                                  bool post)
{
    struct http_call *call = calloc(1, sizeof *call);
    if (call == NULL || buf_append(&call->path, bytes_from(path, strlen(path) + 1)) != ERR_OK) {
        free(call);
        return NULL;
    }
    atomic_fetch_add(&h->shared->references, 1);
    atomic_store(&call->references, 1);
    call->shared = h->shared;
    call->http = h;
    call->connection = c;
    call->is_local = is_from_this_machine(h, c);
    const char *parent = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "traceparent");
    call->has_trace = parent != NULL && net_trace_read(parent, call->trace);
    list_init(&call->link);
    call->arguments = value_new(VALUE_MAP);
    MHD_get_connection_values_n(c, MHD_GET_ARGUMENT_KIND, add_argument, call->arguments);
    call->request = (struct http_request){ .post = post,
                                           .path = (const char *)call->path.data,
                                           .arguments = call->arguments };
    return call;
}

bool node_http_is_local(const struct http_call *call)
{
    return call->is_local;
}

struct bytes node_http_trace(const struct http_call *call)
{
    return bytes_from(call->trace, call->has_trace ? NET_TRACE : 0);
}

/* Runs on the loop: passes a request for /assertions to `ask`, the callback that node_http_serve() has set. */
static void ask_node(struct env_job *job)
{
    struct http_call *call = container_of(job, struct http_call, job);
    struct http_shared *shared = call->shared;
    const struct value *name = value_get(call->arguments, "namespace");
    char namespace_name[80] = "assertions";
    if (shared->closed) {
        call_release(call);
        return;
    }
    if (name != NULL) {
        size_t len = name->bytes.len;
        /* A name that is too long or has a 0 byte is replaced by an empty one, which no namespace has. If the name were
         * cut off, it could be that of another namespace. */
        if (len >= sizeof namespace_name || (len > 0 && memchr(name->bytes.data, 0, len) != NULL))
            len = 0;
        snprintf(namespace_name, sizeof namespace_name, "%.*s", (int)len,
                 len > 0 ? (const char *)name->bytes.data : "");
    }
    shared->ask(shared->user, call,
                call->request.post ? NET_APPEND_ASSERTION : NET_QUERY_ASSERTIONS, namespace_name,
                &call->message);
}

/* Removes a call from h->asked, and lets the HTTP thread continue with it. The caller holds the lock. */
static void resume(struct node_http *h, struct http_call *call)
{
    call->state = ANSWERED;
    list_remove(&call->link);
    h->asked_count--;
    MHD_resume_connection(call->connection);
}

void node_http_answer(struct http_call *call, struct bytes reply)
{
    struct node_http *h = call->http;
    if (!call->shared->closed) {
        env_lock_enter(h->lock);
        if (buf_append(&call->reply, reply) != ERR_OK)
            buf_clear(&call->reply); /* an empty reply becomes an INTERNAL error */
        resume(h, call);
        env_lock_leave(h->lock);
    }
    call_release(call);
}

/* Suspends the connection, and lets the loop call `run_on_loop`. If the node is starting or stopping, or the loop has
 * too many requests, answers with status 503 instead. */
static enum MHD_Result pass_to_loop(struct node_http *h, struct http_call *call,
                                    void (*run_on_loop)(struct env_job *job))
{
    struct http_conn *conn = conn_of(call->connection);
    const char *why = NULL;
    env_lock_enter(h->lock);
    if (h->closing || h->shared->ask == NULL)
        why = "starting, or stopping\n";
    else if (h->asked_count == ASKED_MAX)
        why = "too many requests are running: try again soon\n";
    if (why == NULL) {
        call->state = ASKED;
        list_push_back(&h->asked, &call->link);
        h->asked_count++;
        MHD_suspend_connection(call->connection);
    }
    env_lock_leave(h->lock);
    if (why != NULL)
        return answer(call->connection, MHD_HTTP_SERVICE_UNAVAILABLE, "text/plain", BYTES(why));
    if (conn != NULL)
        conn->state = SUSPENDED;
    atomic_fetch_add(&call->references, 1);
    call->job.done = run_on_loop;
    env_post(h->env, &call->job);
    return MHD_YES;
}

/* Sends the loop's response to the client; if the server is closing, an error instead. */
static enum MHD_Result call_reply(struct http_call *call)
{
    struct buf json = { 0 };
    env_lock_enter(call->http->lock);
    bool is_server_closing = call->is_server_closing;
    env_lock_leave(call->http->lock);
    unsigned code =
        is_server_closing
            ? http_assertions_error(ERR_UNAVAILABLE, "UNAVAILABLE", "the node is stopping", &json)
            : http_assertions_answer(&call->request, buf_bytes(&call->reply), &json);
    enum MHD_Result ok = answer(call->connection, code, "application/json", buf_bytes(&json));
    buf_free(&json);
    return ok;
}

/* Returns true if the request has the content type JSON. A browser sends such a request for a page of another origin
 * only if this server permits it, which it never does (CORS). */
static bool is_json(struct MHD_Connection *c)
{
    const char *type = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Content-Type");
    return type != NULL && strncasecmp(type, "application/json", 16) == 0;
}

/* Refuses a request for assertions without passing it to the node. */
static enum MHD_Result refuse(struct MHD_Connection *c, unsigned code, const char *name,
                              const char *message)
{
    struct buf json = { 0 };
    (void)http_assertions_error(ERR_INVALID_ARGUMENT, name, message, &json);
    enum MHD_Result ok = answer(c, code, "application/json", buf_bytes(&json));
    buf_free(&json);
    return ok;
}

/* Passes a request for /assertions to the loop, and later sends the response. libmicrohttpd calls this several times
 * for a request: first without data, then for each part of the body, then with size 0, and once more after the
 * connection was resumed. */
static enum MHD_Result handle_assertions(struct node_http *h, struct MHD_Connection *c,
                                         const char *path, const char *method, const char *data,
                                         size_t *size, void **state)
{
    struct http_call *call = *state;
    bool post = strcmp(method, "POST") == 0;
    if (call == NULL) {
        *state = call_new(h, c, path, post);
        return *state != NULL ? MHD_YES : MHD_NO;
    }
    if (*size > 0) {
        call->too_long = call->too_long || call->body.len + *size > BODY_MAX ||
                         buf_append(&call->body, bytes_from(data, *size)) != ERR_OK;
        *size = 0;
        return MHD_YES;
    }
    if (call->state != GATHERING) /* the connection was resumed */
        return call_reply(call);
    if (post && !is_json(c))
        return refuse(c, MHD_HTTP_UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED_MEDIA_TYPE",
                      "send JSON, with the header Content-Type: application/json");
    if (call->too_long)
        return refuse(c, MHD_HTTP_CONTENT_TOO_LARGE, "TOO_LARGE",
                      "a request can have at most 2 MiB");
    call->request.body = buf_bytes(&call->body);
    unsigned code = http_assertions_make_request(&call->request, &call->message);
    /* after an error, `message` has the response for the client */
    return code == 0 ? pass_to_loop(h, call, ask_node)
                     : answer(c, code, "application/json", buf_bytes(&call->message));
}

/* ---- The web page ------------------------------------------------------------------------- */

/* Sends the web page, one of its files or its data. The headers tell the browser that the page uses only its own files,
 * and that no other site may frame or read it. */
static enum MHD_Result answer_page(struct MHD_Connection *c, const struct web_response *page)
{
    const char *const headers[][2] = {
        { "Content-Security-Policy",
          "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src "
          "'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'" },
        { "Cross-Origin-Resource-Policy", "same-origin" },
        { "Cross-Origin-Opener-Policy", "same-origin" },
        { "Referrer-Policy", "no-referrer" },
        { "X-Content-Type-Options", "nosniff" },
    };
    struct bytes text = page->json.len > 0 ? buf_bytes(&page->json) : page->body;
    return answer_with_headers(c, page->code, page->type, text, headers,
                               sizeof headers / sizeof *headers);
}

/* Returns why a request may not see the page; NULL: it may. */
static const char *why_page_is_refused(const struct node_http *h, struct MHD_Connection *c)
{
    const struct node_http_pages *pages = &h->pages;
    const char *site = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Sec-Fetch-Site");
    const char *mode = MHD_lookup_connection_value(c, MHD_HEADER_KIND, "Sec-Fetch-Mode");
    if (!pages->allow_remote && !is_from_this_machine(h, c))
        return "The page shows keys, so other machines see it only if http.allow_remote_page is "
               "set.\nOr use a tunnel: ssh -L 7780:ADDRESS:PORT MACHINE, and then "
               "http://localhost:7780/\n";
    if (!is_host_header_own(h, c))
        return unknown_name;
    bool is_from_other_site =
        site != NULL && strcmp(site, "same-origin") != 0 && strcmp(site, "none") != 0;
    bool is_link = mode != NULL && strcmp(mode, "navigate") == 0; /* somebody has followed a link */
    if (is_from_other_site && !is_link)
        return "Pages of other sites may not read this.\n";
    return NULL;
}

/* Runs on the loop: requests new content for the web page. node_http_show() then resumes the connection. */
static void refresh_page(struct env_job *job)
{
    struct http_call *call = container_of(job, struct http_call, job);
    struct http_shared *shared = call->shared;
    if (!shared->closed)
        call->http->pages.refresh(call->http->pages.user);
    call_release(call);
}

void node_http_show(struct node_http *h, enum web_part part, struct value *value)
{
    struct list *link, *next;
    web_put(h->web, part, value);
    if (part != WEB_NODE) /* WEB_NODE is the last part of each refresh */
        return;
    env_lock_enter(h->lock);
    for (link = h->asked.next; link != &h->asked; link = next) {
        struct http_call *call = container_of(link, struct http_call, link);
        next = link->next;
        if (!call->for_page)
            continue;
        resume(h, call);
    }
    env_lock_leave(h->lock);
}

static bool is_loop_silent(struct node_http *h)
{
    env_lock_enter(h->lock);
    uint64_t age = env_now(h->env) - h->published;
    env_lock_leave(h->lock);
    return age > SILENT_NS;
}

/* Answers a request for the web page. If the page's data is old, lets the loop replace it first. Like
 * handle_assertions(), this is called several times for a request. */
static enum MHD_Result handle_page(struct node_http *h, struct MHD_Connection *c, const char *path,
                                   size_t *size, void **state)
{
    struct http_call *call = *state;
    if (call == NULL) {
        call = call_new(h, c, path, /* post */ false);
        if (call != NULL)
            call->for_page = true;
        *state = call;
        return call != NULL ? MHD_YES : MHD_NO;
    }
    if (*size > 0) { /* skips the body: libmicrohttpd accepts an answer only after it */
        *size = 0;
        return MHD_YES;
    }
    const char *why = why_page_is_refused(h, c);
    if (why != NULL)
        return answer(c, MHD_HTTP_FORBIDDEN, "text/plain; charset=utf-8", BYTES(why));
    if (call->state == GATHERING && web_is_outdated(h->web, path) && !is_loop_silent(h))
        return pass_to_loop(h, call, refresh_page);
    struct web_response page = web_answer(h->web, path, call->arguments);
    enum MHD_Result ok = answer_page(c, &page);
    buf_free(&page.json);
    return ok;
}

/* Called by libmicrohttpd after each request. Moves the connection to the end of h->conns, so that it is the last idle
 * one to be closed, and releases the call. */
static void request_ended(void *user, struct MHD_Connection *c, void **state,
                          enum MHD_RequestTerminationCode why)
{
    struct node_http *h = user;
    struct http_conn *conn = conn_of(c);
    (void)why;
    if (conn != NULL && list_linked(&conn->link)) {
        conn->state = IDLE;
        list_remove(&conn->link);
        list_push_back(&h->conns, &conn->link);
    }
    if (*state != NULL)
        call_release(*state);
    *state = NULL;
}

void node_http_serve(struct node_http *h,
                     void (*ask)(void *user, struct http_call *call, uint16_t method,
                                 const char *namespace_name, struct buf *message),
                     void *user)
{
    env_lock_enter(h->lock);
    h->shared->ask = ask;
    h->shared->user = user;
    env_lock_leave(h->lock);
}

/* Resumes all requests that wait for the loop, because the loop will not answer them. Those for /assertions end with
 * status 503. */
static void fail_waiting_calls(struct node_http *h)
{
    h->shared->closed = true;
    env_lock_enter(h->lock);
    h->closing = true;
    while (!list_empty(&h->asked)) {
        struct http_call *call = container_of(h->asked.next, struct http_call, link);
        call->is_server_closing = true;
        resume(h, call);
    }
    env_lock_leave(h->lock);
}

/* ---- Requests ----------------------------------------------------------------------------- */

static enum MHD_Result handle_request(void *user, struct MHD_Connection *c, const char *url,
                                      const char *method, const char *version, const char *data,
                                      size_t *size, void **state)
{
    struct node_http *h = user;
    struct http_conn *conn = conn_of(c);
    static const char assertions[] = "/assertions";
    size_t prefix_len = sizeof assertions - 1;
    bool about_assertions = strncmp(url, assertions, prefix_len) == 0 &&
                            (url[prefix_len] == 0 || url[prefix_len] == '/');
    (void)version;
    if (conn != NULL)
        conn->state = BUSY;
    if (*state == NULL && (about_assertions || strcmp(url, "/metrics") == 0) &&
        !is_name_allowed(h, c, about_assertions))
        return answer(c, MHD_HTTP_FORBIDDEN, "text/plain; charset=utf-8", BYTES(unknown_name));
    if (about_assertions && (strcmp(method, "GET") == 0 || strcmp(method, "POST") == 0))
        return handle_assertions(h, c, url + prefix_len, method, data, size, state);
    if (about_assertions)
        return refuse(
            c, MHD_HTTP_METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED",
            "assertions never change: use GET to read them, and POST /assertions to add one");
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0)
        return answer(c, MHD_HTTP_METHOD_NOT_ALLOWED, "text/plain", BYTES("use GET\n"));
    if (strcmp(url, "/metrics") == 0 || strcmp(url, "/healthz") == 0 || strcmp(url, "/readyz") == 0)
        return answer_monitor(h, c, url);
    return handle_page(h, c, url, size, state);
}

static void forget_connection(struct node_http *h, struct http_conn *conn)
{
    if (!list_linked(&conn->link))
        return;
    list_remove(&conn->link);
    h->conn_count--;
}

/* Closes a connection to make room for the newest one, which is the last in the list. Chooses the first IDLE one, or
 * else the first BUSY one; never a SUSPENDED one. */
static void close_another(struct node_http *h)
{
    struct http_conn *chosen = NULL;
    for (struct list *link = h->conns.next; link != h->conns.prev; link = link->next) {
        struct http_conn *conn = container_of(link, struct http_conn, link);
        if (conn->state == IDLE || (conn->state == BUSY && chosen == NULL))
            chosen = conn;
        if (conn->state == IDLE)
            break;
    }
    if (chosen == NULL)
        return;
    forget_connection(h, chosen);
    shutdown(chosen->fd, SHUT_RDWR); /* libmicrohttpd then closes the connection */
}

/* Called in the HTTP thread when a connection opens or closes. */
static void on_connection(void *user, struct MHD_Connection *c, void **context,
                          enum MHD_ConnectionNotificationCode what)
{
    struct node_http *h = user;
    struct http_conn *conn = *context;
    if (what == MHD_CONNECTION_NOTIFY_CLOSED) {
        if (conn != NULL)
            forget_connection(h, conn);
        free(conn);
        return;
    }
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD);
    conn = calloc(1, sizeof *conn);
    if (info == NULL || conn == NULL) {
        free(conn);
        return;
    }
    *context = conn;
    conn->http = h;
    conn->fd = info->connect_fd;
    list_push_back(&h->conns, &conn->link);
    if (++h->conn_count > KEPT)
        close_another(h);
}

/* Replaces a host name by its first IPv4 address. */
static bool resolve(char *host, size_t size)
{
    struct addrinfo hints = { .ai_family = AF_INET, .ai_socktype = SOCK_STREAM }, *found;
    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return false;
    const struct sockaddr_in *a = (const struct sockaddr_in *)(const void *)found->ai_addr;
    bool converted = inet_ntop(AF_INET, &a->sin_addr, host, (socklen_t)size) != NULL;
    freeaddrinfo(found);
    return converted;
}

/* Parses "127.0.0.1:80", "[::1]:80" or "localhost:80". */
static err_t parse_address(const char *text, struct sockaddr_storage *ret, struct err *e)
{
    const char *colon = strrchr(text, ':');
    char host[CONFIG_ADDRESS_MAX], *end = NULL;
    unsigned long port = colon != NULL ? strtoul(colon + 1, &end, 10) : 0;
    size_t len = colon != NULL ? (size_t)(colon - text) : 0;
    struct sockaddr_in *v4 = (struct sockaddr_in *)ret;
    struct sockaddr_in6 *v6 = (struct sockaddr_in6 *)ret;
    memset(ret, 0, sizeof *ret);
    if (colon != NULL && end != colon + 1 && *end == 0 && port <= 65535 && len < sizeof host) {
        snprintf(host, sizeof host, "%.*s", (int)len, text);
        if (env_address_is_name(host) && !resolve(host, sizeof host))
            /* Not INVALID_ARGUMENT: systemd would not start the node again, although the name may be known later. */
            return err_set(e, ERR_NOT_FOUND,
                           "http.address: the name \"%s\" has no IPv4 address here", host);
        if (inet_pton(AF_INET, host, &v4->sin_addr) == 1) {
            v4->sin_family = AF_INET;
            v4->sin_port = htons((uint16_t)port);
            return ERR_OK;
        }
        if (len > 2 && host[0] == '[' && host[len - 1] == ']') {
            host[len - 1] = 0;
            if (inet_pton(AF_INET6, host + 1, &v6->sin6_addr) == 1) {
                v6->sin6_family = AF_INET6;
                v6->sin6_port = htons((uint16_t)port);
                return ERR_OK;
            }
        }
    }
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "http.address \"%s\" is no address: write for example \"127.0.0.1:7780\"", text);
}

/* Sets `address` to the configured address. If its port is 0, replaces it by the port that the system has chosen. */
static void remember_address(struct node_http *h, const char *configured)
{
    const union MHD_DaemonInfo *info = MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_BIND_PORT);
    const char *colon = strrchr(configured, ':');
    snprintf(h->address, sizeof h->address, "%.*s:%u", (int)(colon - configured), configured,
             info != NULL ? (unsigned)info->port : (unsigned)atoi(colon + 1));
}

err_t node_http_open(struct env *env, const char *address, const struct node_http_pages *pages,
                     struct node_http **ret, struct err *e)
{
    struct sockaddr_storage bind;
    err_t rc = parse_address(address, &bind, e);
    if (rc != ERR_OK)
        return rc;
    struct node_http *h = calloc(1, sizeof *h);
    if (h == NULL)
        abort(); /* no memory for a small struct */
    h->env = env;
    h->pages = *pages;
    list_init(&h->conns);
    list_init(&h->asked);
    h->shared = calloc(1, sizeof *h->shared);
    if (h->shared == NULL)
        abort(); /* no memory for a small struct */
    atomic_store(&h->shared->references, 1);
    h->published = env_now(env);
    snprintf(h->not_ready, sizeof h->not_ready, "starting");
    rc = env_lock_new(env, &h->lock, e);
    if (rc == ERR_OK)
        rc = web_new(env, &h->web, e);
    if (rc != ERR_OK) {
        env_lock_free(h->lock);
        free(h->shared);
        free(h);
        return rc;
    }
    unsigned flags = MHD_USE_INTERNAL_POLLING_THREAD | MHD_USE_POLL | MHD_ALLOW_SUSPEND_RESUME;
    if (bind.ss_family == AF_INET6)
        flags |= MHD_USE_IPv6;
    errno = 0;
    h->daemon = MHD_start_daemon(
        flags, 0, NULL, NULL, handle_request, h, MHD_OPTION_SOCK_ADDR, &bind,
        MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS_MAX, MHD_OPTION_NOTIFY_CONNECTION,
        on_connection, h, MHD_OPTION_NOTIFY_COMPLETED, request_ended, h,
        MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)TIMEOUT_S, MHD_OPTION_END);
    if (h->daemon == NULL) {
        int start_errno = errno;
        node_http_close(h);
        return err_set(e, ERR_ADDRESS_IN_USE,
                       "could not listen for HTTP on %s: %s; stop what listens there, or set "
                       "http.address (\"\" turns it off)",
                       address, start_errno != 0 ? strerror(start_errno) : "address in use");
    }
    remember_address(h, address);
    *ret = h;
    return ERR_OK;
}

const char *node_http_address(const struct node_http *h)
{
    return h->address;
}

void node_http_publish(struct node_http *h, struct buf *metrics, const char *not_ready)
{
    env_lock_enter(h->lock);
    struct buf old = h->metrics;
    h->metrics = buf_take(metrics);
    snprintf(h->not_ready, sizeof h->not_ready, "%s", not_ready);
    h->published = env_now(h->env);
    env_lock_leave(h->lock);
    *metrics = old; /* the caller can use its memory for the next metrics */
    buf_clear(metrics);
}

void node_http_close(struct node_http *h)
{
    if (h == NULL)
        return;
    if (h->daemon != NULL) {
        fail_waiting_calls(h);
        MHD_stop_daemon(h->daemon);
    }
    shared_release(h->shared);
    env_lock_free(h->lock);
    web_free(h->web);
    buf_free(&h->metrics);
    free(h);
}
