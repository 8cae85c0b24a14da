/* The connections of the HTTP server: who is at their other end, which of them need a tunnel, and which one is closed
 * if there are too many. Everything here runs in the HTTP thread. */
#include "http_int.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/container.h"
#include "base/must.h"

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

/* Returns true if the client begins a TLS handshake, or has sent nothing yet, which is rare
 * (http_conns_accept_late()). A wrong guess is harmless: the TLS proxy (http/tunnel.h) forwards plain HTTP too. */
static bool may_be_tls(int fd)
{
    enum { TLS_HANDSHAKE = 0x16 }; /* the type of the first record */
    uint8_t first;
    ssize_t len = recv(fd, &first, 1, MSG_PEEK | MSG_DONTWAIT);
    return len < 0 ? errno == EAGAIN : len == 1 && first == TLS_HANDSHAKE;
}

/* ---- Opening and closing ------------------------------------------------------------------ */

bool http_conn_has_ended(int fd)
{
    uint8_t next;
    ssize_t len = recv(fd, &next, 1, MSG_PEEK | MSG_DONTWAIT);
    return len == 0 || (len < 0 && errno != EAGAIN);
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

static struct http_conn *conn_new(struct node_http *h, struct MHD_Connection *c)
{
    struct http_conn *conn = must_calloc(1, sizeof *conn);
    conn->http = h;
    conn->fd = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
    conn->is_local = is_from_this_machine(
        h, conn->fd, MHD_get_connection_info(c, MHD_CONNECTION_INFO_CLIENT_ADDRESS)->client_addr);
    if (h->tunnels != NULL && may_be_tls(conn->fd) &&
        (conn->tunnel = http_tunnel_open(h->tunnels, conn->fd)) == NULL)
        shutdown(conn->fd, SHUT_RDWR);
    list_push_back(&h->conns, &conn->link);
    if (++h->conn_count > EVICT_ABOVE)
        close_another(h);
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
    forget_connection(user, conn);
    http_tunnel_release(conn->tunnel);
    buf_free(&conn->path);
    free(conn);
}

void *http_conn_keep_path(void *user, const char *target, struct MHD_Connection *c)
{
    struct buf *path = &http_conn_of(c)->path;
    (void)user;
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

void http_conn_set_idle(struct http_conn *conn)
{
    if (!list_linked(&conn->link))
        return;
    conn->state = IDLE;
    list_remove(&conn->link);
    list_push_back(&conn->http->conns, &conn->link);
}
