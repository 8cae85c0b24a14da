/* A client on the simulated network: connects to a server, sends `out`, and collects in `in` what it receives. */
#pragma once

#include "base/buf.h"
#include "env/env.h"

struct raw_client {
    /* the owner fills `out` before raw_client_connect(); raw_client_free() frees both */
    struct buf out, in;
    bool ended;  /* the server has closed, or the connection broke */
    bool closed; /* the stream is closed: no more callbacks */
    struct env_stream *stream;
    struct env_connect connect;
    struct env_write write;
    uint8_t room[4096]; /* the stream reads into this buffer */
};

struct raw_client *raw_client_new(void);
void raw_client_connect(struct raw_client *p, struct env *env, const char *address);
/* Closes the stream, which must be connected. `closed` becomes true later, while the simulation runs. */
void raw_client_close(struct raw_client *p);
/* Call once `closed` is true. */
void raw_client_free(struct raw_client *p);
