/* Handles: options, opening and closing. */
#include "client_int.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <unistd.h>

#include "client/call.h"
#include "environment.h"
#include "client/fiber.h"
#include "txn/keeper.h"

#ifndef FLOTILLA_VERSION
#error "the build says which version this is"
#endif

const char *flotilla_version(void)
{
    return FLOTILLA_VERSION;
}

void flotilla_free(void *memory)
{
    free(memory);
}

void flotilla_value_free(struct flotilla_value *value)
{
    if (value == NULL)
        return;
    free(value->data);
    *value = (struct flotilla_value){ 0 };
}

/* ---- Opening ---- */

static int hex_digit(char c)
{
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

static bool parse_cluster_id(const char *text, uint8_t out[16])
{
    for (size_t i = 0; i < 16; i++) {
        int high = hex_digit(text[2 * i]), low = high < 0 ? -1 : hex_digit(text[2 * i + 1]);
        if (low < 0)
            return false;
        out[i] = (uint8_t)(high << 4 | low);
    }
    return text[32] == '\0';
}

/* Copies the user and the password from the options. If one of them is set, the other one and `ca_file` must be set
 * too. */
static int copy_login(struct flotilla *f, const struct flotilla_options *o,
                      struct flotilla_error *error)
{
    if (o->user == NULL && o->password == NULL)
        return FLOTILLA_OK;
    if (o->user == NULL || o->password == NULL || o->ca_file == NULL)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "to log in with a password, user, password and ca_file are needed, "
                            "because it is only sent over TLS: %s is not set",
                            o->user == NULL       ? "user"
                            : o->password == NULL ? "password"
                                                  : "ca_file");
    f->user = strdup(o->user);
    f->password = strdup(o->password);
    return f->user != NULL && f->password != NULL
               ? FLOTILLA_OK
               : client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a handle");
}

/* Sets the fields of a new handle from the options. Returns INVALID_ARGUMENT if an option is
 * wrong. */
static int apply_options(struct flotilla *f, const struct flotilla_options *o,
                         struct flotilla_error *error)
{
    int rc = client_servers_parse(f, o->endpoint != NULL ? o->endpoint : FLOTILLA_ENDPOINT_DEFAULT,
                                  error);
    if (rc != FLOTILLA_OK)
        return rc;
    snprintf(f->identity, sizeof f->identity, "%s",
             o->identity != NULL ? o->identity : "libflotilla/" FLOTILLA_VERSION);
    struct bytes zone = BYTES(o->zone != NULL ? o->zone : "");
    if (!net_zone_is_valid(zone))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "a zone has at most %d bytes of UTF-8, without control characters",
                            NET_ZONE_MAX);
    net_zone_set(&f->zone, zone);
    if (o->cluster_id != NULL && !parse_cluster_id(o->cluster_id, f->cluster_id))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "the cluster id \"%s\" is not 32 hex digits", o->cluster_id);
    f->cluster_id_is_option = f->know_cluster_id = o->cluster_id != NULL;
    f->timeout_ms = o->timeout_ms != 0 ? o->timeout_ms : CLIENT_TIMEOUT_MS;
    f->connect_ms = o->connect_ms;
    f->prefers_nearest = o->prefer_nearest;
    f->inflight_max = o->inflight_max;
    f->queue_bytes_max = o->queue_bytes_max != 0 ? o->queue_bytes_max : CLIENT_QUEUE_BYTES;
    return copy_login(f, o, error);
}

/* Returns a random seed. If the kernel has no random bytes yet, makes the seed from the time, the process id and the
 * address of the handle. */
static uint64_t random_seed(const struct flotilla *f)
{
    uint64_t s;
    if (getrandom(&s, sizeof s, GRND_NONBLOCK) != sizeof s)
        s = client_now(f) ^ (uint64_t)getpid() << 32 ^ (uint64_t)(uintptr_t)f;
    return s;
}

static void seed_prng(struct flotilla *f)
{
    prng_seed(&f->prng, f->host != NULL ? f->host->random(f->host) : random_seed(f));
}

/* Returns true if flotilla_open() need not wait any longer: a server is ready and the clusters of the endpoints
 * were compared, or every endpoint was tried once. */
static bool open_finished(const struct flotilla *f)
{
    bool all_failed = true;
    for (size_t i = 0; i < f->seed_count; i++) {
        if (f->conns[i]->state == CLIENT_READY)
            return f->compare_until == 0;
        all_failed = all_failed && f->conns[i]->failures > 0;
    }
    return all_failed;
}

int client_connect(struct flotilla *f, struct flotilla_error *error)
{
    f->want_open = true;
    flotilla_process(f);
    while (!open_finished(f) && client_check_interrupt(f, error) == FLOTILLA_OK) {
        client_loop_wait(f, -1);
        flotilla_process(f);
    }
    f->want_open = false;
    if (client_check_interrupt(f, error) != FLOTILLA_OK)
        return FLOTILLA_CANCELLED;
    char messages[sizeof error->message] = "";
    size_t len = 0;
    /* Succeeds if an endpoint is connected. Else the error lists why each endpoint has failed. */
    for (size_t i = 0; i < f->seed_count; i++) {
        if (f->conns[i]->state == CLIENT_READY)
            return FLOTILLA_OK;
        if (i > 0 && strcmp(f->conns[i]->last_error.message, f->conns[0]->last_error.message) == 0)
            continue; /* a reason that concerns all endpoints is given once */
        int n = snprintf(messages + len, sizeof messages - len, "%s%s", i > 0 ? "; " : "",
                         f->conns[i]->last_error.message);
        /* if the message was cut off, the buffer is full */
        len = n < 0 || (size_t)n >= sizeof messages - len ? sizeof messages - 1 : len + (size_t)n;
    }
    return client_error(error, f->current->last_error.code, "%s", messages);
}

/* Copies the caller's options to `*ret`. A program that was compiled with an older client.h has a shorter struct: the
 * missing fields stay 0. Every version of the struct has the fields up to `lazy`, so these are always read, even if the
 * caller has forgotten to set `size`. */
static void read_options(const struct flotilla_options *from, struct flotilla_options *ret)
{
    const size_t oldest_struct_size = offsetof(struct flotilla_options, lazy) + sizeof ret->lazy;
    size_t size = from->size < oldest_struct_size ? oldest_struct_size : from->size;
    memcpy(ret, from, size < sizeof *ret ? size : sizeof *ret);
}

int flotilla_open(const struct flotilla_options *options, struct flotilla **ret,
                  struct flotilla_error *error)
{
    struct flotilla_options o = { 0 };
    struct client_environment paths;
    *ret = NULL;
    if (options != NULL)
        read_options(options, &o);
    o.size = sizeof o;
    int rc = client_environment_complete(&o, &paths, error);
    return rc == FLOTILLA_OK ? client_open_on(/* host */ NULL, &o, ret, error) : rc;
}

int client_open_on(struct client_host *host, const struct flotilla_options *options,
                   struct flotilla **ret, struct flotilla_error *error)
{
    client_error_clear(error);
    struct flotilla_options o = { 0 };
    if (options != NULL)
        read_options(options, &o);
    struct flotilla *f = calloc(1, sizeof *f);
    if (f == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a handle");
    f->host = host;
    f->epoll = -1;
    f->next_deadline = f->next_delayed = UINT64_MAX;
    list_init(&f->delayed);
    list_init(&f->lookup_waiters);
    list_init(&f->names);
    list_init(&f->guesses);
    list_init(&f->exactly_once);
    list_init(&f->blocked);
    f->pid = getpid();
    seed_prng(f);
    int rc = apply_options(f, &o, error);
    if (rc == FLOTILLA_OK)
        rc = client_tls_open(f, &o, error);
    if (rc == FLOTILLA_OK && !o.lazy)
        rc = client_connect(f, error);
    if (rc != FLOTILLA_OK) {
        flotilla_close(f);
        return rc;
    }
    *ret = f;
    return FLOTILLA_OK;
}

int client_open_like(const struct flotilla *f, struct flotilla **ret, struct flotilla_error *error)
{
    char endpoints[CLIENT_ENDPOINTS_MAX * (CLIENT_ENDPOINT_MAX + 1)];
    char *at = stpcpy(endpoints, f->current->endpoint);
    for (size_t i = 0; i < f->conn_count && i < CLIENT_ENDPOINTS_MAX - 1; i++)
        if (f->conns[i] != f->current)
            at = stpcpy(stpcpy(at, ","), f->conns[i]->endpoint);
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = endpoints,
                                  .identity = f->identity,
                                  .connect_ms = f->connect_ms,
                                  .lazy = true,
                                  .user = f->user,
                                  .password = f->password };
    client_tls_options(f, &o);
    int rc = client_open_on(f->host, &o, ret, error);
    if (rc == FLOTILLA_OK) {
        (*ret)->zone = f->zone;
        (*ret)->cluster_id_is_option = (*ret)->know_cluster_id = f->know_cluster_id;
        memcpy((*ret)->cluster_id, f->cluster_id, sizeof f->cluster_id);
    }
    return rc;
}

/* Fails all operations in `waiting`, a list of unsent operations. `forked`: this process is a child of fork(), and has
 * inherited the operations. Its parent may have sent them, so the writes are UNDETERMINED. */
static void fail_waiting(struct flotilla *f, struct list *waiting, bool forked)
{
    while (!list_empty(waiting)) {
        struct client_op *op = container_of(waiting->next, struct client_op, link);
        if (forked && (op->flags & CLIENT_WRITE))
            client_op_fail(
                f, op, FLOTILLA_UNDETERMINED, CLIENT_NO_BACKOFF,
                "the write was submitted before fork(): the parent process gets its result");
        else
            client_op_fail(
                f, op, FLOTILLA_CANCELLED, CLIENT_NO_BACKOFF,
                forked ? "the read was submitted before fork()"
                       : "the handle was closed before the request was sent; nothing was done");
    }
}

/* Closes all connections and ends all operations. Meanwhile callbacks can neither wait nor submit. */
static void end_operations(struct flotilla *f, bool forked)
{
    f->busy = f->closing = true;
    for (size_t i = 0; i < f->conn_count; i++) {
        client_error(&f->conns[i]->last_error, FLOTILLA_CANCELLED,
                     forked ? "the process was forked" : "the handle was closed");
        client_conn_drop(f->conns[i], client_now(f));
    }
    /* One pass may not be enough: when a GetRegion request fails, the operations that waited for it enter the
     * queues. */
    do {
        for (size_t i = 0; i < f->conn_count; i++)
            fail_waiting(f, &f->conns[i]->queue, forked);
        fail_waiting(f, &f->delayed, forked);
        fail_waiting(f, &f->blocked, forked);
    } while (f->pending > 0);
}

/* Replaces the epoll, which the child shares with its parent, by a new one. The descriptor keeps its number, because a
 * program that has called flotilla_loop_fd() and then daemon() still polls that descriptor. */
static void replace_epoll(struct flotilla *f)
{
    int new_epoll = epoll_create1(EPOLL_CLOEXEC);
    if (new_epoll < 0 || dup3(new_epoll, f->epoll, O_CLOEXEC) < 0) {
        close(f->epoll);
        f->epoll = -1;
    }
    if (new_epoll >= 0)
        close(new_epoll);
}

void client_check_fork(struct flotilla *f)
{
    if (f->busy || f->host != NULL || f->pid == getpid())
        return;
    f->pid = getpid();
    /* Without a new seed, the child would choose the same client id and random pauses as its parent. */
    seed_prng(f);
    if (f->epoll >= 0)
        replace_epoll(f);
    f->epoll_polled = false;
    for (size_t i = 0; i < f->conn_count; i++)
        f->conns[i]->watched = 0; /* the new epoll has no sockets */
    end_operations(f, /* forked */ true);
    f->busy = f->closing = false;
    /* Closing the connections has counted as a failure of each server. Undo this, so that there is no backoff. */
    for (size_t i = 0; i < f->conn_count; i++) {
        f->conns[i]->failures = 0;
        f->conns[i]->retry_at = 0;
    }
    client_once_after_fork(f);
}

void client_shut_down(struct flotilla *f)
{
    client_check_fork(f);
    end_operations(f, /* forked */ false);
}

void flotilla_close(struct flotilla *f)
{
    if (f == NULL)
        return;
    client_shut_down(f);
    client_keeper_stop(f);
    client_fibers_free(f);
    client_regions_free(f);
    client_call_free_guesses(f);
    client_servers_free(f);
    while (!list_empty(&f->names))
        free(container_of(list_pop_front(&f->names), struct client_name, link));
    if (f->epoll >= 0)
        close(f->epoll);
    client_tls_close(f);
    free(f->user);
    if (f->password != NULL)
        explicit_bzero(f->password, strlen(f->password));
    free(f->password);
    free(f);
}

void flotilla_set_timeout(struct flotilla *f, uint32_t timeout_ms)
{
    f->timeout_ms = timeout_ms != 0 ? timeout_ms : CLIENT_TIMEOUT_MS;
}

void flotilla_set_staleness(struct flotilla *f, uint32_t max_age_ms)
{
    f->stale_ms = max_age_ms;
}

void flotilla_set_at_least(struct flotilla *f, uint64_t stamp)
{
    f->read_at = stamp;
}

void flotilla_set_at(struct flotilla *f, uint64_t stamp)
{
    flotilla_set_at_least(f, stamp);
}

void flotilla_bypass_indexes(struct flotilla *f)
{
    f->bypasses_indexes = true;
}

bool flotilla_set_trace(struct flotilla *f, const char *traceparent)
{
    f->has_trace = traceparent != NULL && net_trace_read(traceparent, f->trace);
    return f->has_trace || traceparent == NULL;
}

uint64_t flotilla_seen(const struct flotilla *f)
{
    return f->seen_stamp;
}

void flotilla_set_seen(struct flotilla *f, uint64_t stamp)
{
    f->seen_stamp = stamp > f->seen_stamp ? stamp : f->seen_stamp;
}

int flotilla_server(const struct flotilla *f, struct flotilla_server *ret)
{
    if (!f->have_server)
        return FLOTILLA_UNAVAILABLE;
    *ret = f->server;
    return FLOTILLA_OK;
}
