#include "stream.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

#include "base/must.h"

enum { TIMEOUT_DEFAULT_MS = 60000, READ_BYTES = 64 << 10 };

/* `what` is followed by the server's name. errno has the reason. */
static int fail(const struct stream *s, const char *what)
{
    const char *why = errno == EAGAIN || errno == EINPROGRESS
                          ? "it has not answered in time; --timeout MS gives it longer"
                          : strerror(errno);
    return *s->interrupted
               ? CLI_INTERRUPTED
               : cli_fail(s->cli, CLI_UNREACHABLE, "could not %s %s: %s", what, s->name, why);
}

static bool connect_once(struct stream *s, const struct addrinfo *a)
{
    uint32_t ms = s->cli->timeout_ms != 0 ? s->cli->timeout_ms : TIMEOUT_DEFAULT_MS;
    struct timeval limit = { ms / 1000, (long)(ms % 1000) * 1000 };
    if (s->fd >= 0)
        close(s->fd);
    if ((s->fd = socket(a->ai_family, a->ai_socktype | SOCK_CLOEXEC, 0)) < 0)
        return false;
    setsockopt(s->fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit); /* also limits connect() */
    setsockopt(s->fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
    return connect(s->fd, a->ai_addr, a->ai_addrlen) == 0;
}

/* A program that was stopped gets EINTR when it continues. */
static bool connect_to(struct stream *s, const struct addrinfo *a)
{
    for (errno = EINTR; errno == EINTR && !*s->interrupted;)
        if (connect_once(s, a))
            return true;
    return false;
}

int stream_open(struct stream *s, const char *host, const char *port,
                const struct tls_foreign_config *tls)
{
    struct addrinfo *found = NULL, *a;
    struct err e;
    s->fd = -1;
    if (tls != NULL && tls_foreign_open(tls, &s->tls, &e) != ERR_OK)
        return cli_fail(s->cli, CLI_USAGE, "%s", e.msg);
    int rc = getaddrinfo(host, port, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &found);
    if (rc != 0)
        return cli_fail(s->cli, CLI_UNREACHABLE, "could not find the host \"%s\": %s", host,
                        gai_strerror(rc));
    for (a = found; a != NULL && !connect_to(s, a);)
        a = a->ai_next;
    int code = a == NULL ? fail(s, "connect to") : CLI_OK;
    freeaddrinfo(found);
    return code;
}

/* A program that was stopped gets EINTR when it continues. */
static int send_and_receive(struct stream *s, struct bytes data, struct buf *in)
{
    uint8_t room[READ_BYTES];
    ssize_t n = -1;
    for (size_t sent = 0; sent<data.len; sent += n> 0 ? (size_t)n : 0)
        if (*s->interrupted ||
            ((n = send(s->fd, data.data + sent, data.len - sent, MSG_NOSIGNAL)) < 0 &&
             errno != EINTR))
            return fail(s, "write to");
    do {
        if (*s->interrupted || ((n = read(s->fd, room, sizeof room)) < 0 && errno != EINTR))
            return fail(s, "read from");
    } while (n < 0);
    buf_clear(in);
    must_append(in, bytes_from(room, (size_t)n));
    return n > 0 ? CLI_OK
                 : cli_fail(s->cli, CLI_UNREACHABLE, "%s has closed the connection", s->name);
}

int stream_exchange(struct stream *s, struct bytes request, struct buf *reply)
{
    struct buf wire = { 0 };
    struct err e;
    int code = s->tls == NULL ? send_and_receive(s, request, reply) : CLI_OK;
    while (code == CLI_OK && reply->len == 0) {
        if (tls_foreign_step(s->tls, &wire, &request, reply, &e) != ERR_OK)
            code = cli_fail(s->cli, CLI_UNREACHABLE, "TLS with %s has failed: %s", s->name, e.msg);
        else if (reply->len == 0)
            code = send_and_receive(s, buf_bytes(&wire), &wire);
    }
    buf_free(&wire);
    return code;
}

void stream_close(struct stream *s)
{
    if (s->cli != NULL && s->fd >= 0)
        close(s->fd);
    tls_foreign_close(s->tls);
    *s = (struct stream){ 0 };
}
