/* A client on the simulated network: connects to a server, sends `out`, and collects in `in` what it receives. */
#pragma once

#include "base/buf.h"
#include "env/env.h"

struct peer {
    struct buf out, in; /* the owner fills `out` before peer_connect(); peer_free() frees both */
    bool ended;         /* the server has closed, or the connection broke */
    bool closed;        /* the stream is closed: no more callbacks */
    struct env_stream *stream;
    struct env_connect connect;
    struct env_write write;
    uint8_t room[4096]; /* the stream reads into this buffer */
};

struct peer *peer_new(void);
void peer_connect(struct peer *p, struct env *env, const char *address);
/* Closes the stream, which must be connected. `closed` becomes true later, while the simulation runs. */
void peer_close(struct peer *p);
/* Call once `closed` is true. */
void peer_free(struct peer *p);
