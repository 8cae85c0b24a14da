/* Connects to an address. `done` is called exactly once, on the loop thread.
 *
 *   IP address or unix socket ------------------------------> one attempt --> done
 *   host name --a thread of libuv resolves it--> its addresses, one after the other, until one accepts --> done
 *
 * A name is resolved again for every connection, because the server may have moved. A resolver that hangs cannot be
 * cancelled. So if a connection is cancelled, its `struct lookup` stays allocated until the resolver returns. */
#include "world_int.h"

#include <assert.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"

struct connecting {
    uv_connect_t request;
    struct world *world;
    struct world_stream *stream; /* of the current attempt; NULL: none is running */
    struct env_connect *user;    /* the argument `connect` of env_connect() */
    struct lookup *lookup;       /* NULL: no name is being resolved */
    struct addrinfo *found;      /* the IP addresses of the host name, once it is resolved */
    struct addrinfo *next;       /* in `found`: the address to try if the current attempt fails */
    /* calls `done` if the connection was cancelled while a name was being resolved */
    struct env_job cancel_job;
    bool cancelled;
};

struct lookup {
    uv_getaddrinfo_t request;
    struct world *world;
    struct connecting *owner; /* NULL: the connection was cancelled */
};

static void close_attempt(struct connecting *c)
{
    if (c->stream != NULL)
        env_stream_close(world_stream_env(c->stream));
    c->stream = NULL;
}

/* Frees `c`, and calls `done` of env_connect() with the stream, or with the error `rc`. */
static void finish_connect(struct connecting *c, err_t rc)
{
    struct env_connect *user = c->user;
    if (rc != ERR_OK)
        close_attempt(c);
    struct env_stream *stream = c->stream != NULL ? world_stream_env(c->stream) : NULL;
    c->world->open_handles--;
    uv_freeaddrinfo(c->found);
    free(c);
    user->impl = NULL;
    user->done(user, rc, stream);
}

/* ---- Attempts to connect ---- */

static void on_connect(uv_connect_t *request, int status);

/* Starts to connect to an IP address. on_connect() gets the result, unless this function returns an error of libuv. */
static int start_attempt(struct connecting *c, const struct sockaddr *address)
{
    c->stream = world_stream_new(c->world, WORLD_TCP);
    uv_tcp_t *tcp = (uv_tcp_t *)world_stream_handle(c->stream);
    uv_tcp_nodelay(tcp, 1);
    int rc = uv_tcp_connect(&c->request, tcp, address, on_connect);
    if (rc != 0)
        close_attempt(c);
    return rc;
}

/* Tries the next address of the host name. If there is none, the connect fails with `status`, an error of libuv. */
static void try_next_address(struct connecting *c, int status)
{
    close_attempt(c);
    while (c->next != NULL) {
        const struct addrinfo *a = c->next;
        c->next = a->ai_next;
        status = start_attempt(c, a->ai_addr);
        if (status == 0)
            return;
    }
    /* errors of libuv are negative errno values; only the code is needed, no message */
    finish_connect(c, err_errno(NULL, -status, "%s", ""));
}

static void on_connect(uv_connect_t *request, int status)
{
    struct connecting *c = container_of(request, struct connecting, request);
    if (c->cancelled)
        finish_connect(c, ERR_CANCELLED);
    else if (status == 0)
        finish_connect(c, ERR_OK);
    else
        try_next_address(c, status);
}

/* ---- Resolving host names ---- */

static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *found)
{
    struct lookup *lookup = container_of(request, struct lookup, request);
    struct connecting *c = lookup->owner;
    lookup->world->lookups--;
    free(lookup);
    if (c == NULL) {
        uv_freeaddrinfo(found);
        return;
    }
    c->lookup = NULL;
    c->found = c->next = found;
    if (status != 0)
        finish_connect(c, ERR_NOT_FOUND);
    else
        try_next_address(c, /* the error if `found` is empty */ UV_EADDRNOTAVAIL);
}

/* Starts to resolve a host name. on_resolved() gets the result, unless this function returns an error of libuv. */
static int look_up(struct connecting *c, const struct env_address *a)
{
    char port[8];
    struct addrinfo hints = { .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM };
    struct lookup *lookup = must_calloc(1, sizeof *lookup);
    lookup->world = c->world;
    lookup->owner = c;
    snprintf(port, sizeof port, "%u", (unsigned)a->port);
    int rc = uv_getaddrinfo(&c->world->loop, &lookup->request, on_resolved, a->host, port, &hints);
    if (rc != 0) {
        free(lookup);
        return rc;
    }
    c->lookup = lookup;
    c->world->lookups++;
    return 0;
}

/* ---- Functions of env.h ---- */

static int begin_connect(struct connecting *c, const struct env_address *a)
{
    struct sockaddr_storage address;
    switch (a->kind) {
    case ENV_ADDRESS_UNIX:
        c->stream = world_stream_new(c->world, WORLD_UNIX);
        uv_pipe_connect(&c->request, (uv_pipe_t *)world_stream_handle(c->stream), a->host,
                        on_connect); /* on_connect() gets every error */
        return 0;
    case ENV_ADDRESS_NAME:
        return look_up(c, a);
    default:
        world_sockaddr(a, &address);
        return start_attempt(c, (const struct sockaddr *)&address);
    }
}

err_t world_connect(struct env *env, const char *address, struct env_connect *user, struct err *e)
{
    struct world *world = world_of(env);
    struct env_address parsed;
    assert(world_on_loop(world));
    err_t rc = env_address_parse(address, &parsed, e);
    if (rc != ERR_OK)
        return rc;
    struct connecting *c = must_calloc(1, sizeof *c);
    c->world = world;
    c->user = user;
    int status = begin_connect(c, &parsed);
    if (status != 0) {
        free(c);
        return err_errno(e, -status, "could not connect to %s", address);
    }
    world->open_handles++;
    user->impl = c; /* for world_connect_cancel() */
    return ERR_OK;
}

static void finish_cancelled(struct env_job *job)
{
    finish_connect(container_of(job, struct connecting, cancel_job), ERR_CANCELLED);
}

void world_connect_cancel(struct env *env, struct env_connect *user)
{
    struct connecting *c = user->impl;
    assert(c != NULL);
    if (c->cancelled)
        return;
    c->cancelled = true;
    if (c->lookup == NULL) {
        /* libuv then calls on_connect() with UV_ECANCELED */
        env_stream_close(world_stream_env(c->stream));
        return;
    }
    /* The resolver may hang, so `done` does not wait for it. on_resolved() frees the abandoned lookup later. */
    c->lookup->owner = NULL;
    uv_cancel((uv_req_t *)&c->lookup->request);
    c->lookup = NULL;
    c->cancel_job.done = finish_cancelled;
    env_post(env, &c->cancel_job);
}
