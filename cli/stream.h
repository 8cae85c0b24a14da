/* A blocking TCP connection to a server that does not speak Flotilla's protocol. The functions return CLI_OK, or print
 * an error and return the exit code. */
#pragma once

#include "cli.h"
#include "tls/foreign.h"

struct stream {
    struct cli *cli;                          /* NULL: it is not open */
    const volatile sig_atomic_t *interrupted; /* ends every wait */
    const char *name;                         /* for messages; borrowed */
    int fd;
    struct ssl_st *tls; /* NULL: not encrypted */
};

/* The caller has set the first three fields, and calls stream_close() also after an error. `tls` may be NULL. */
int stream_open(struct stream *s, const char *host, const char *port,
                const struct tls_foreign_config *tls);
/* Sends the request, which may be empty, and waits until the empty `reply` has at least one byte. */
int stream_exchange(struct stream *s, struct bytes request, struct buf *reply);
void stream_close(struct stream *s);
