/* Starts the server side of TLS on an existing connection, one that did not come from a TLS listener. */
#pragma once

#include "tls/tls.h"

/* Returns the stream that a TLS listener would give for `client`, a TCP stream that is not started yet. Takes ownership
 * of `client`. */
struct env_stream *tls_adopt(struct tls *tls, struct env_stream *client);
