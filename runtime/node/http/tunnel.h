/* HTTPS: the loop decrypts a connection with runtime/tls, and libmicrohttpd sees plain HTTP.
 *
 *   client <--TCP--> [ TLS stream | tunnel ] <--socket pair--> libmicrohttpd
 *                             loop                              HTTP thread
 *
 * libmicrohttpd gets every connection. If the client encrypts, http_tunnel_open() takes the TCP socket away from it,
 * and puts one end of a socket pair under the same file descriptor. So libmicrohttpd's timeouts and connection limit
 * also apply to TLS handshakes, and certificates are renewed and revoked as on the node's main port. */
#pragma once

#include "env/env.h"
#include "tls/tls.h"

struct http_tunnel_set;
struct http_tunnel;

/* ---- On the loop ---- */

/* `connections_max`: that of libmicrohttpd. */
struct http_tunnel_set *http_tunnel_set_new(struct env *env, struct tls *tls,
                                            unsigned connections_max);
/* Ends all connections. Every tunnel must have been released. NULL is allowed. */
void http_tunnel_set_close(struct http_tunnel_set *all);

/* ---- In the HTTP thread ---- */

/* Returns true if no more tunnels can be opened until the loop has closed some. NULL is allowed. */
bool http_tunnel_set_is_full(struct http_tunnel_set *all);
/* Moves the new connection `fd` into a tunnel. From now on `fd` reads and writes decrypted bytes. NULL: there are too
 * many tunnels, or no file descriptors, and `fd` is unchanged. */
struct http_tunnel *http_tunnel_open(struct http_tunnel_set *all, int fd);
/* Returns the client's address and certificate. Call it after a byte was read from `fd`. */
struct env_peer http_tunnel_peer(const struct http_tunnel *t);
/* Call it when `fd` is closed. The tunnel sends the rest of the last response, and ends. NULL is allowed. */
void http_tunnel_release(struct http_tunnel *t);
