/* Makes streams of sockets that other code has opened. */
#pragma once

#include "env/env.h"

/* Returns a stream for `fd`, a connected TCP or Unix socket, and takes ownership of `fd`. Call env_stream_start() or
 * env_stream_close() on the stream. NULL: the socket cannot be used, and is closed. `env` must come from world_env().
 * Loop thread only. */
struct env_stream *adopt_socket(struct env *env, int fd);
