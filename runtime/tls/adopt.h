/* Serves TLS on a connection that no listener of the environment has accepted. */
#pragma once

#include "tls/tls.h"

/* Returns the stream that a listener would give for `client`, a TCP stream that is not started yet. Takes ownership of
 * `client`. */
struct env_stream *tls_adopt(struct tls *tls, struct env_stream *client);
