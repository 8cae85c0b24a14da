/* What a handle uses in place of the operating system when it runs on a simulated machine. Not installed.
 *
 * Such a handle has no TLS, descriptor or thread. Its owner calls flotilla_process() and client_keeper_process() after
 * each event of a socket, and when they are due. Blocking functions may run only as tasks, unless the host has
 * wait(). */
#pragma once

#include <sys/uio.h>

#include "flotilla/client.h"

struct client_op;
struct client_reply;

struct client_host {
    uint64_t (*now)(struct client_host *h); /* ns */
    uint64_t (*random)(struct client_host *h);
    /* Begins to connect, and returns the number of the socket. */
    int (*connect)(struct client_host *h, const char *endpoint);
    /* Returns 0 if the socket is connected, EINPROGRESS, or why it has failed. */
    int (*connect_error)(struct client_host *h, int socket);
    /* Like writev() and read() on a socket that does not block. */
    ssize_t (*send)(struct client_host *h, int socket, const struct iovec *iov, size_t n);
    ssize_t (*receive)(struct client_host *h, int socket, void *to, size_t room);
    void (*close)(struct client_host *h, int socket);
    /* Shows the response to each attempt before the handle acts on it. `reply` NULL: the connection was lost. */
    void (*attempted)(struct client_host *h, const struct client_op *op,
                      const struct client_reply *reply);
    /* Returns after an event of a socket, or after `timeout_ms` (-1: no limit). May be NULL. */
    void (*wait)(struct client_host *h, int timeout_ms);
};

/* Like flotilla_open(). `host` must outlive the handle; NULL: the operating system. */
int client_open_on(struct client_host *host, const struct flotilla_options *options,
                   struct flotilla **ret, struct flotilla_error *error);
/* Does the work of the thread that renews leases. Returns the milliseconds until there is more; -1: no limit. */
int client_keeper_process(struct flotilla *f);
