/* The connections of the HTTP server: who is at their other end, which of them need a tunnel, and what happens if there
 * are too many. Everything here runs in the HTTP thread.
 *
 *   the kernel's backlog --below open_max--> placeless --a request for data, with the right to it--> placed
 *
 * 1. Without a free place the request gets 503. Probes, metrics and the page need none, and open_max is above
 *    places_max, so they are served beside any number of clients. Users with few places get a reserve (sharing/pool.h).
 * 2. A connection is evicted only if another needs its room, and it has been unused for seconds. It gets 503 too,
 *    in case a request is on its way. A client in a handshake cannot get that 503, and one with many connections may
 *    need long for them all. So after a TLS hello only http.idle_s limits the wait for the first request.
 * 3. While places are short, each connection ends after its response, so that all clients get a turn.
 * 4. While no tunnel is free, new connections stay in the backlog. libmicrohttpd would accept them, and they would have
 *    to be closed. So http_conns_accept() accepts in its place. */
#include "http_int.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "parts.h"

#define PLACED_KEPT_NS    (TIMEOUT_S * SECOND)
#define PLACELESS_KEPT_NS (2 * SECOND)

/* ---- The client's address ----------------------------------------------------------------- */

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

/* Returns true if the client has a loopback address, or the server's own address. The second case is needed because a
 * server that listens on a single address may be unreachable over loopback. Only loopback is accepted if:
 * - the server listens on all addresses. A client with the server's address may then be a proxy for other machines:
 *   rootless Podman forwards the ports of a container in this way;
 * - the server requires HTTPS. The node's main port has the same rule. */
static bool is_from_this_machine(const struct node_http *h, int fd, const struct sockaddr *client)
{
    struct sockaddr_storage server;
    socklen_t len = sizeof server;
    return is_loopback(client) || (!h->requires_https && !h->is_any_address &&
                                   getsockname(fd, (struct sockaddr *)&server, &len) == 0 &&
                                   is_same_address(client, (const struct sockaddr *)&server));
}

/* ---- Plain or encrypted ------------------------------------------------------------------- */

void http_conns_accept_late(int listener)
{
    const int seconds = TIMEOUT_S;
    (void)setsockopt(listener, IPPROTO_TCP, TCP_DEFER_ACCEPT, &seconds, sizeof seconds);
}

enum opening { PLAIN, MAYBE_TLS, TLS_HELLO };

/* MAYBE_TLS: the client has sent only the first bytes of a handshake, or nothing, which is rare
 * (http_conns_accept_late()). A wrong guess is harmless: the TLS proxy (http/tunnel.h) forwards plain HTTP too. */
static enum opening peek_opening(int fd)
{
    /* A record begins with its type, version and length. */
    enum { TLS_HANDSHAKE = 0x16, HEADER = 5 };
    uint8_t first[512]; /* of a longer hello, one TCP segment has this much */
    ssize_t len = recv(fd, first, sizeof first, MSG_PEEK | MSG_DONTWAIT);
    if (len < 0 && errno == EAGAIN)
        return MAYBE_TLS;
    if (len <= 0 || first[0] != TLS_HANDSHAKE)
        return PLAIN;
    bool is_whole = len > HEADER && len >= HEADER + (first[3] << 8 | first[4]);
    return is_whole || len == sizeof first ? TLS_HELLO : MAYBE_TLS;
}

/* ---- Opening and closing ------------------------------------------------------------------ */

bool http_conn_has_ended(int fd)
{
    uint8_t next;
    ssize_t len = recv(fd, &next, 1, MSG_PEEK | MSG_DONTWAIT);
    return len == 0 || (len < 0 && errno != EAGAIN);
}

void http_conns_init(struct http_conns *all, unsigned places, unsigned idle_s)
{
    *all = (struct http_conns){ .places_max = places,
                                .open_max = places + 32 + places / 64,
                                .idle_s = idle_s };
    list_init(&all->placed);
    list_init(&all->placeless);
}

void http_conn_mark_used(struct http_conn *conn)
{
    struct http_conns *all = &conn->http->conns;
    if (conn->is_evicted)
        return;
    conn->used_at = env_now(conn->http->env);
    list_remove(&conn->link);
    list_push_back(conn->has_place ? &all->placed : &all->placeless, &conn->link);
}

/* Only this thread changes the places, so it reads them without the lock. */
static void count_place(const struct http_conn *conn, int64_t change)
{
    env_lock_enter(conn->http->lock);
    pool_add(&conn->http->conns.places, conn->user, change);
    env_lock_leave(conn->http->lock);
}

uint64_t node_http_connections_of(struct node_http *h, struct bytes user)
{
    if (h == NULL)
        return 0;
    env_lock_enter(h->lock);
    uint64_t held = pool_held(&h->conns.places, pool_owner(user));
    env_lock_leave(h->lock);
    return held;
}

static void forget_connection(struct http_conn *conn)
{
    struct node_http *h = conn->http;
    if (conn->is_evicted)
        return;
    conn->is_evicted = true;
    list_remove(&conn->link);
    count_place(conn, -(int64_t)conn->has_place);
    h->counts->connections = --h->conns.open;
    assert(h->conns.places.used <= h->conns.open);
}

void http_conn_refuse(struct http_conn *conn, const char *status, err_t rc, const char *why)
{
    struct buf json = { 0 }, response = { 0 };
    (void)http_assertions_error(rc, err_name(rc), why, &json);
    must_printf(&response,
                "HTTP/1.1 %s\r\nConnection: close\r\nCache-Control: no-store\r\n"
                "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n",
                status, json.len);
    must_append(&response, buf_bytes(&json));
    (void)send(conn->fd, response.data, response.len, MSG_NOSIGNAL | MSG_DONTWAIT);
    shutdown(conn->fd, SHUT_WR);
    buf_free(&json);
    buf_free(&response);
}

/* Closes a connection, unless it was used in the last `kept_ns`, or its client is sending. */
static bool evict(struct http_conn *conn, uint64_t kept_ns)
{
    uint8_t next;
    if (env_now(conn->http->env) - conn->used_at < kept_ns ||
        recv(conn->fd, &next, 1, MSG_PEEK | MSG_DONTWAIT) > 0)
        return false;
    if (!conn->is_answered)
        http_conn_refuse(
            conn, "503 Service Unavailable\r\nRetry-After: 1", ERR_UNAVAILABLE,
            "this node has too many connections, and this one was unused; nothing was done: try again");
    forget_connection(conn);
    shutdown(conn->fd, SHUT_RDWR); /* libmicrohttpd then closes the connection */
    return true;
}

void http_conns_make_room(struct http_conns *all)
{
    while (all->open + 8 > all->open_max && !list_empty(&all->placeless) &&
           evict(container_of(all->placeless.next, struct http_conn, link), PLACELESS_KEPT_NS))
        continue;
}

/* The reserve ends so far below open_max that some connections are left for probes, verbs and checks of rights. */
static bool has_place_for(const struct http_conns *all, uint64_t user, bool is_admin)
{
    uint64_t held = pool_held(&all->places, user) + 1, used = all->places.used + 1;
    return pool_allows_user(held, used, all->places_max, is_admin) &&
           used + (is_admin ? 20 : 24) <= all->open_max;
}

/* Evicts the oldest connection of the users who have at least as many as `user`. */
static bool evict_for(struct http_conns *all, uint64_t user)
{
    list_for_each(node, &all->placed) {
        struct http_conn *conn = container_of(node, struct http_conn, link);
        if (pool_held(&all->places, conn->user) >= pool_held(&all->places, user))
            return evict(conn, PLACED_KEPT_NS);
    }
    return false;
}

bool http_conn_take_place(struct http_conn *conn, struct bytes user, bool is_admin)
{
    struct http_conns *all = &conn->http->conns;
    if (conn->has_place)
        return true;
    conn->user = pool_owner(user);
    if (!has_place_for(all, conn->user, is_admin) && !evict_for(all, conn->user)) {
        all->crowded_until = env_now(conn->http->env) + SECOND;
        return false;
    }
    count_place(conn, 1);
    conn->has_place = true;
    http_conn_mark_used(conn);
    return true;
}

bool http_conn_is_last_response(const struct http_conn *conn)
{
    const struct node_http *h = conn->http;
    return h->closing || env_now(h->env) < h->conns.crowded_until ||
           (!conn->has_place && h->conns.open > h->conns.places_max);
}

static bool has_room(struct node_http *h)
{
    /* this number includes the evicted connections that are not closed yet */
    if (MHD_get_daemon_info(h->daemon, MHD_DAEMON_INFO_CURRENT_CONNECTIONS)->num_connections >=
        h->conns.open_max)
        return false;
    /* Only the loop closes tunnels. If it hangs, plain probes must still pass. */
    return !http_tunnel_set_is_full(h->tunnels) || http_loop_silence(h) > HTTP_STALE_NS;
}

bool http_conns_accept(struct node_http *h)
{
    enum { AT_A_TIME = 16 }; /* then the open connections get a turn */
    for (unsigned i = 0; i < AT_A_TIME; i++) {
        struct sockaddr_storage client;
        socklen_t len = sizeof client;
        if (!has_room(h))
            return false;
        int fd = accept4(h->listener, (struct sockaddr *)&client, &len, SOCK_CLOEXEC);
        if (fd < 0)
            return errno == EAGAIN;
        (void)MHD_add_connection(h->daemon, fd, (struct sockaddr *)&client, len); /* it owns `fd` */
    }
    return true;
}

static struct http_conn *conn_new(struct node_http *h, struct MHD_Connection *c)
{
    struct http_conn *conn = must_calloc(1, sizeof *conn);
    conn->http = h;
    conn->fd = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    conn->is_local = is_from_this_machine(
        h, conn->fd, MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr);
    enum opening opening = h->tunnels != NULL ? peek_opening(conn->fd) : PLAIN;
    if (opening != PLAIN && (conn->tunnel = http_tunnel_open(h->tunnels, conn->fd)) == NULL)
        shutdown(conn->fd, SHUT_RDWR);
    list_init(&conn->link);
    if (opening != TLS_HELLO)
        http_conn_mark_used(conn);
    h->counts->connections = ++h->conns.open;
    return conn;
}

void http_conn_notify(void *user, struct MHD_Connection *c, void **context,
                      enum MHD_ConnectionNotificationCode what)
{
    struct http_conn *conn = *context;
    if (what == MHD_CONNECTION_NOTIFY_STARTED) {
        *context = conn_new(user, c);
        return;
    }
    forget_connection(conn);
    http_tunnel_release(conn->tunnel);
    buf_free(&conn->path);
    free(conn);
}

void *http_conn_keep_path(void *user, const char *target, struct MHD_Connection *c)
{
    struct buf *path = &http_conn_of(c)->path;
    (void)user;
    http_conn_mark_used(http_conn_of(c));
    /* libmicrohttpd looks at all connections with a timeout of their own in each turn, so the few busy ones get it */
    MHD_set_connection_option(c, MHD_CONNECTION_OPTION_TIMEOUT, (unsigned)TIMEOUT_S);
    buf_clear(path);
    if (target != NULL) {
        must_append(path, bytes_from(target, strcspn(target, "?")));
        must_append(path, bytes_from("", 1));
        path->len = MHD_http_unescape((char *)path->data);
    }
    return NULL;
}

struct http_conn *http_conn_of(struct MHD_Connection *c)
{
    return MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

void http_conn_set_idle(struct MHD_Connection *c)
{
    struct http_conn *conn = http_conn_of(c);
    buf_free(&conn->path);
    conn->is_answered = false;
    http_conn_mark_used(conn);
    MHD_set_connection_option(c, MHD_CONNECTION_OPTION_TIMEOUT, conn->http->conns.idle_s);
}
