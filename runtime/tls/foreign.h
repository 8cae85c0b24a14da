/* The client's side of TLS with a server that proves a host name, as on the web. The caller carries the bytes. */
#pragma once

#include "base/buf.h"

struct ssl_st;
struct tls_foreign_config {
    const char *host;
    /* a directory with ca.crt, and perhaps ca.crl, user.crt and user.key; NULL: the system's authorities */
    const char *certs;
    bool is_anonymous; /* user.crt is not used */
};

MUST_USE err_t tls_foreign_open(const struct tls_foreign_config *config, struct ssl_st **ret,
                                struct err *e);
/* Takes the bytes from the server in `wire`, and replaces them with those for the server. Appends their content to
 * `reply`. Empties `request` once it is encrypted, which is after the handshake. */
MUST_USE err_t tls_foreign_step(struct ssl_st *ssl, struct buf *wire, struct bytes *request,
                                struct buf *reply, struct err *e);
void tls_foreign_close(struct ssl_st *ssl); /* NULL is allowed */
