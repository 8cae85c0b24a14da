/* The parts of the server that all connections share.
 *
 *   listener -> conns          a hook at the end of each turn writes the output of each connection
 *                              a timer wheel checks the connections' timeouts
 *                              a slab pool has the memory for their input and output
 *
 * After net_server_close() nothing is read or sent. The server's memory is freed when all streams are closed, and the
 * handlers have answered all calls. */
#include "net_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/duration.h"

enum { SLABS_IDLE = 8 * 1024 * 1024 }; /* limit for the bytes of free slabs that the pool keeps */
/* How long it keeps them. Otherwise it would hold the peak of each size class for ever. */
#define SLABS_IDLE_NS (5 * SECOND)

static void server_free(struct net_server *s)
{
    while (!list_empty(&s->idle_calls))
        free(container_of(list_pop_front(&s->idle_calls), struct net_call, link));
    slab_unref(s->shared);
    slab_pool_free(s->slabs);
    buf_free(&s->cluster_id);
    buf_free(&s->identity);
    pool_free(&s->places);
    free(s->response_sizes);
    free(s);
}

void net_server_schedule(struct net_server *s)
{
    if (!env_timer_active(&s->resume_timer) && !s->closing)
        env_timer_start(s->env, &s->resume_timer, 0);
}

const struct net_handler *net_server_handler(const struct net_server *s, uint16_t method)
{
    for (size_t i = 0; i < s->handler_count; i++)
        if (s->handlers[i].method == method)
            return &s->handlers[i];
    return NULL;
}

void net_server_remove_conn(struct net_conn *c)
{
    struct net_server *s = c->server;
    list_remove(&c->link);
    s->stats.connections--;
    if (list_empty(&s->conns))
        env_timer_stop(s->env, &s->tick);
    free(c->zone);
    free(c);
    if (s->closing && list_empty(&s->conns))
        server_free(s);
    else if (s->draining)
        net_server_schedule(s);
}

/* ---- Memory ---- */

bool net_server_has_room(const struct net_server *s, uint64_t bytes)
{
    return bytes <= NET_ANSWER_SMALL ||
           net_server_used(s) + bytes <= s->limits.inflight_bytes_max ||
           s->unsent + s->expected == 0; /* a response is always allowed if there is no other */
}

void net_server_memory_freed(struct net_server *s)
{
    uint64_t promised = 0; /* expected response bytes of the connections that continue now */
    while (!list_empty(&s->waiting_for_memory)) {
        struct net_conn *c =
            container_of(s->waiting_for_memory.next, struct net_conn, waiting_for_memory);
        if (!net_server_has_room(s, promised + c->need))
            return;
        promised += c->need;
        list_remove(&c->waiting_for_memory);
        list_push_back(&s->ready, &c->ready);
        net_server_schedule(s);
    }
}

/* inflight_bytes_max counts only the body of a running request. But the request also has state in its handler, and
 * keeps the whole slab alive that contains its body. So the number of requests and the bytes of all slabs have limits
 * too. The limit for slabs is the sum of: the shared slab, inflight_bytes_max for running requests, and twice
 * inflight_bytes_max for incomplete frames. */
bool net_server_is_crowded(const struct net_server *s)
{
    return s->stats.inflight >= NET_REQUESTS_MAX ||
           slab_pool_live(s->slabs) > NET_READ_SLAB + 3 * s->limits.inflight_bytes_max;
}

/* Called at each tick. While net_server_is_crowded(), the server does not read from clients that have a running
 * request. When that state ends, this function resumes them. Without it, each client would stay paused until its
 * request is answered, which may take long. */
static void resume_if_no_longer_crowded(struct net_server *s)
{
    if (!s->was_crowded || net_server_is_crowded(s))
        return;
    s->was_crowded = false;
    list_for_each(node, &s->conns) {
        net_conn_resume_soon(container_of(node, struct net_conn, link));
    }
}

/* Called at each tick. If memory is short, closes one connection: of the peers that have read nothing for
 * NET_STUCK_MS, the one with the most unsent bytes. That time is counted in ticks, so a stalled node blames nobody. */
static void close_stuck_connection(struct net_server *s, uint64_t now)
{
    struct net_conn *worst = NULL;
    /* at the first tick of a memory shortage, the NET_STUCK_MS start again for every connection */
    bool shortage_is_new = !s->short_of_memory;
    /* in case memory was freed without a call of net_server_memory_freed() */
    net_server_memory_freed(s);
    s->short_of_memory = !list_empty(&s->waiting_for_memory) || now < s->refusing_until;
    if (!s->short_of_memory)
        return;
    list_for_each(node, &s->conns) {
        struct net_conn *c = container_of(node, struct net_conn, link);
        if (c->state == NET_CONN_CLOSED)
            continue;
        size_t backlog = env_stream_backlog(c->stream);
        bool is_stuck =
            !shortage_is_new && c->unsent > 0 && backlog > 0 && backlog == c->checked_backlog;
        c->checked_backlog = backlog;
        c->stuck_ticks = is_stuck ? c->stuck_ticks + 1 : 0;
        if (c->stuck_ticks >= NET_STUCK_MS / NET_TICK_MS &&
            (worst == NULL || c->unsent > worst->unsent))
            worst = c;
    }
    if (worst == NULL)
        return;
    logger_warn(s->log, "memory is short: a connection that does not read is closed",
                logger_u64("connection", worst->id), logger_u64("unsent_bytes", worst->unsent));
    s->stats.slow_closed++;
    net_conn_close(worst);
}

/* ---- Turns and deadlines ---- */

/* Writes the collected output of all connections. */
static void flush_dirty(struct net_server *s)
{
    while (!list_empty(&s->dirty))
        net_out_flush(container_of(s->dirty.next, struct net_conn, dirty));
}

/* Calls `drained` if all requests are answered and all responses sent. */
static void report_drained(struct net_server *s)
{
    if (!s->draining || s->drained == NULL || s->stats.inflight > 0 || s->unsent > 0)
        return;
    void (*drained)(void *user) = s->drained;
    s->drained = NULL;
    drained(s->drained_user);
}

/* The turn hook: writes the collected output. What later hooks of this turn add is written in the next turn, by
 * resume_ready(). */
static void turn_end(struct env_turn *turn)
{
    struct net_server *s = container_of(turn, struct net_server, turn);
    flush_dirty(s);
    account_hold(s->account, &s->counted, s->stats.inflight_bytes + s->unsent + s->expected);
    /* If no connection waits to be resumed, resume_timer was started only to write the output, which is now done. */
    if (list_empty(&s->ready) && !s->draining)
        env_timer_stop(s->env, &s->resume_timer);
}

/* Timer callback: continues with connections that had to wait, writes output that was added after turn_end(), and
 * reports the end of a drain. */
static void resume_ready(struct env_timer *timer)
{
    struct net_server *s = container_of(timer, struct net_server, resume_timer);
    /* a list of its own, so that connections that become ready meanwhile wait for the next turn */
    struct list ready;
    list_init(&ready);
    list_splice(&ready, &s->ready);
    while (!list_empty(&ready))
        net_conn_resume(container_of(ready.next, struct net_conn, ready), env_now(s->env));
    flush_dirty(s);
    report_drained(s);
}

/* Called by the wheel when a timeout of the connection may have passed. */
static void check_conn_timeouts(void *user, struct list *node)
{
    struct net_server *s = user;
    struct net_conn *c = container_of(node, struct net_conn, wheel);
    uint64_t due = net_conn_check_timeouts(c, env_now(s->env));
    if (due != 0)
        net_wheel_put(&s->wheel, node, due);
}

/* Timer callback, every NET_TICK_MS: closes connections after a timeout, or because memory is short, ends
 * pauses that are no longer needed, and releases free slabs. */
static void tick(struct env_timer *timer)
{
    struct net_server *s = container_of(timer, struct net_server, tick);
    net_wheel_advance(&s->wheel, env_now(s->env), check_conn_timeouts, s);
    close_stuck_connection(s, env_now(s->env));
    resume_if_no_longer_crowded(s);
    if (env_now(s->env) >= s->trim_at || list_empty(&s->conns)) {
        slab_pool_trim(s->slabs);
        s->trim_at = env_now(s->env) + SLABS_IDLE_NS;
    }
    if (!list_empty(&s->conns))
        env_timer_start(s->env, &s->tick, s->wheel.tick_ns);
}

/* ---- Limit of connections ---- */

/* Returns true for a client that has no session, no running request and no unsent response. A client that is sending a
 * frame is not idle, unless no byte has arrived for NET_INCOMPLETE_FRAME_MS.
 *
 * A stranger (a client without credentials or rights) is idle even with unsent responses or an incomplete frame.
 * Otherwise anybody could occupy all connections, without a certificate or a password. */
static bool is_idle(const struct net_conn *c, uint64_t now)
{
    bool is_receiving = (c->in != NULL || c->skip.left > 0) &&
                        now - c->last_traffic < NET_INCOMPLETE_FRAME_MS * UINT64_C(1000000);
    return c->state == NET_CONN_OPEN && c->store == 0 && c->inflight == 0 &&
           c->session.method == 0 &&
           (c->stranger || (c->unsent == 0 && !c->paused && !is_receiving));
}

static void evict(struct net_conn *c)
{
    c->server->stats.idle_closed++;
    net_hello_refuse(c, ERR_UNAVAILABLE,
                     "this connection was idle, and the node closed it to accept a new one; "
                     "unanswered requests were not executed");
}

/* Closes an idle connection of `user`, of a user who has more than `held`, or with `of_stranger` of a stranger. False:
 * there is none. */
static bool evict_idle(struct net_server *s, uint64_t user, uint64_t held, bool of_stranger)
{
    uint64_t now = env_now(s->env);
    list_for_each(node, &s->conns) {
        struct net_conn *c = container_of(node, struct net_conn, link);
        if (is_idle(c, now) && (c->user == user || (c->stranger && of_stranger) ||
                                pool_held(&s->places, c->user) > held)) {
            evict(c);
            return true;
        }
    }
    return false;
}

void net_server_leave_place(struct net_conn *c)
{
    if (c->user != 0)
        pool_add(&c->server->places, c->user, -1);
    c->user = 0;
}

bool net_server_take_place(struct net_conn *c, const char *name)
{
    struct net_server *s = c->server;
    uint64_t user = pool_owner(BYTES(name)), limit = s->limits.connections_max;
    uint64_t held = pool_held(&s->places, user) + 1, used = s->places.used + (c->user == 0);
    if (c->user == user || c->state > NET_CONN_OPEN || c->store != 0)
        return true;
    /* A client without a name is local, or is checked again at its login. Until then it evicts no light user. */
    bool is_nameless = name[0] == '\0';
    bool is_admin =
        is_nameless || (s->is_admin != NULL && s->is_admin(s->authorize_user, BYTES(name)));
    if (!pool_allows_user(held, used, limit, is_admin) &&
        !evict_idle(s, user, is_nameless ? held + POOL_ADMIN_PLACES : held - 1,
                    pool_allows(held, used - 1, limit)))
        return false;
    net_server_leave_place(c);
    c->user = user;
    pool_add(&s->places, user, 1);
    return true;
}

/* Adds `c` to s->strangers. If there are now more than NET_STRANGERS_MAX, closes the oldest idle one. */
static void add_stranger(struct net_conn *c)
{
    struct net_server *s = c->server;
    list_push_back(&s->strangers, &c->among_strangers);
    if (++s->stranger_count <= NET_STRANGERS_MAX)
        return;
    list_for_each(node, &s->strangers) {
        struct net_conn *oldest = container_of(node, struct net_conn, among_strangers);
        if (is_idle(oldest, c->now)) {
            evict(oldest);
            return;
        }
    }
}

void net_server_update_stranger(struct net_conn *c)
{
    struct net_server *s = c->server;
    if (c->state != NET_CONN_OPEN)
        return;
    struct net_caller *caller = net_call_caller(c);
    if (c->store != 0 && (caller->peer->has_certificate || caller->peer->has_credentials))
        return;
    c->stranger = caller->peer->is_stranger ||
                  (s->has_no_rights != NULL && s->has_no_rights(s->authorize_user, caller));
    if (c->stranger && c->store != 0) /* nothing else checks its pushes */
        net_hello_refuse(c, ERR_PERMISSION_DENIED,
                         "this cluster has users now, so a node must show the certificate of a "
                         "node: set the tls options of all nodes");
    else if (!c->stranger)
        net_server_remove_stranger(c);
    else if (!list_linked(&c->among_strangers))
        add_stranger(c);
}

void net_server_remove_stranger(struct net_conn *c)
{
    c->server->stranger_count -= list_linked(&c->among_strangers);
    list_remove(&c->among_strangers);
}

void net_server_evict_lingering(struct net_server *s)
{
    list_for_each(node, &s->conns) {
        struct net_conn *c = container_of(node, struct net_conn, link);
        if (c->state == NET_CONN_LINGER) {
            net_conn_close(c);
            return;
        }
    }
}

/* ---- Accepting ---- */

static void refuse(struct net_conn *c, err_t rc, const char *message)
{
    c->server->stats.refused++;
    net_hello_refuse(c, rc, message);
}

/* Called for each new connection. Refuses it if its peer may not connect. Whether there is room for another client is
 * decided at its hello. */
static void accepted(void *user, struct env_stream *stream)
{
    struct net_server *s = user;
    struct env_peer peer = { 0 };
    bool admitted = true;
    if (s->admit != NULL) {
        env_stream_peer(stream, &peer);
        admitted = s->admit(s->admit_user, &peer);
    }
    /* the tick runs only while there are connections */
    if (list_empty(&s->conns)) {
        net_wheel_init(&s->wheel, s->wheel.tick_ns, env_now(s->env));
        env_timer_start(s->env, &s->tick, s->wheel.tick_ns);
    }
    struct net_conn *c = net_conn_new(s, stream);
    if (c == NULL) {
        logger_warn(s->log, "no memory for a connection");
        return;
    }
    s->stats.connections++;
    s->stats.accepted++;
    if (!admitted) {
        logger_warn(s->log, "a connection was not admitted", logger_text("peer", peer.address),
                    logger_u64("uid", peer.uid));
        refuse(c, ERR_PERMISSION_DENIED,
               "you may not connect here; run the command as root, or as the node's system user");
    } else if (s->clients > s->limits.connections_max && s->before_hello_count > NET_HELLO_SPARE) {
        /* Stores have no limit, and only the hello shows whether a peer is a store. So above connections_max, up to
         * NET_HELLO_SPARE connections may still wait for their hello. If there are more, the oldest of them is
         * closed. */
        evict(container_of(s->before_hello.next, struct net_conn, before_hello));
    }
}

/* ---- Public functions ---- */

static err_t check_config(const struct net_server_config *config, struct err *e)
{
    const struct net_limits *l = &config->limits;
    if (l->frame_max < NET_FRAME_MAX_BEFORE_HELLO || l->frame_max > NET_FRAME_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "frame_max is %u; choose %d to %d bytes",
                       (unsigned)l->frame_max, (int)NET_FRAME_MAX_BEFORE_HELLO, (int)NET_FRAME_MAX);
    if (l->inflight_bytes_max < l->frame_max)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "inflight_bytes_max is %llu, less than one frame of frame_max %u bytes",
                       (unsigned long long)l->inflight_bytes_max, (unsigned)l->frame_max);
    if (l->connections_max == 0 || l->inflight_max == 0 || l->backlog_max == 0 ||
        l->hello_ms == 0 || l->idle_ms == 0 || l->slow_ms == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a limit of the network is 0; each needs a positive value");
    for (size_t i = 0; i < config->handler_count; i++) {
        assert(config->handlers[i].handle != NULL && config->handlers[i].method != NET_HELLO);
        for (size_t k = 0; k < i; k++)
            assert(config->handlers[i].method != config->handlers[k].method);
    }
    return ERR_OK;
}

static err_t server_new(struct env *env, struct logger *log, const struct net_server_config *config,
                        struct net_server **ret)
{
    struct net_server *s = calloc(1, sizeof *s);
    if (s == NULL)
        return ERR_NOMEM;
    s->env = env;
    s->log = log;
    s->limits = config->limits;
    s->account = config->account;
    s->handlers = config->handlers;
    s->handler_count = config->handler_count;
    s->node_id = config->node_id;
    s->version = config->version;
    net_zone_set(&s->zone, config->zone);
    s->admit = config->admit;
    s->admit_user = config->admit_user;
    s->check_peer = config->check_peer;
    s->check_peer_user = config->check_peer_user;
    s->empty_as = config->empty_as;
    s->authorize = config->authorize;
    s->authorize_user = config->authorize_user;
    s->has_no_rights = config->has_no_rights;
    s->is_admin = config->is_admin;
    s->check_user = config->check_user;
    s->check_store = config->check_store;
    s->check_store_user = config->check_store_user;
    s->push = config->push;
    s->peers = config->peers;
    list_init(&s->relayed);
    s->push_user = config->push_user;
    s->clock = config->clock;
    s->clock_user = config->clock_user;
    s->turn.run = turn_end;
    s->resume_timer.fire = resume_ready;
    s->tick.fire = tick;
    list_init(&s->conns);
    list_init(&s->before_hello);
    list_init(&s->strangers);
    list_init(&s->dirty);
    list_init(&s->ready);
    list_init(&s->waiting_for_memory);
    list_init(&s->idle_calls);
    net_wheel_init(&s->wheel, NET_TICK_MS * 1000000u, env_now(env));
    s->slabs = slab_pool_new(SLABS_IDLE);
    s->response_sizes = calloc(config->handler_count + 1, sizeof *s->response_sizes);
    if (s->slabs == NULL || s->response_sizes == NULL ||
        buf_append(&s->cluster_id, config->cluster_id) != ERR_OK ||
        buf_append(&s->identity, BYTES(config->identity)) != ERR_OK) {
        server_free(s);
        return ERR_NOMEM;
    }
    *ret = s;
    return ERR_OK;
}

err_t net_server_open(struct env *env, struct logger *log, const struct net_server_config *config,
                      struct net_server **ret, struct err *e)
{
    struct net_server *s;
    err_t rc = check_config(config, e);
    if (rc != ERR_OK)
        return rc;
    rc = server_new(env, log, config, &s);
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory for a server on %s", config->address);
    rc = env_listen(env, config->address, accepted, s, &s->listener, e);
    if (rc != ERR_OK) {
        server_free(s);
        return err_wrap(e, rc, "could not listen on %s", config->address);
    }
    env_turn_add(env, &s->turn);
    *ret = s;
    return ERR_OK;
}

const char *net_server_address(const struct net_server *server)
{
    return env_listener_address(server->listener);
}

void net_server_set_response_size(struct net_server *server, uint16_t method, uint32_t bytes)
{
    const struct net_handler *h = net_server_handler(server, method);
    assert(h != NULL);
    server->response_sizes[h - server->handlers].max = bytes;
}

void net_server_drain(struct net_server *server, void (*drained)(void *user), void *user)
{
    env_listener_close(server->listener);
    server->listener = NULL;
    server->draining = true;
    server->drained = drained;
    server->drained_user = user;
    net_relay_cancel_all(server);
    net_server_schedule(server);
}

void net_server_disconnect_all(struct net_server *server)
{
    assert(server->draining && server->stats.inflight == 0);
    list_for_each_safe(node, &server->conns) {
        struct net_conn *c = container_of(node, struct net_conn, link);
        if (c->state == NET_CONN_OPEN)
            net_hello_refuse(c, ERR_UNAVAILABLE,
                             "the node is stopping; unanswered requests were not executed");
    }
}

void net_server_close(struct net_server *server)
{
    if (server == NULL)
        return;
    assert(!server->closing);
    /* streams close later; the callback's `user` may be gone by then */
    server->on_disconnect = NULL;
    account_hold(server->account, &server->counted, 0);
    server->account = NULL;
    env_listener_close(server->listener);
    server->listener = NULL;
    env_turn_remove(server->env, &server->turn);
    env_timer_stop(server->env, &server->resume_timer);
    env_timer_stop(server->env, &server->tick);
    list_for_each(node, &server->conns) {
        net_conn_close(container_of(node, struct net_conn, link));
    }
    server->closing = true;
    /* a response to a cancelled call may have started the timer */
    env_timer_stop(server->env, &server->resume_timer);
    if (list_empty(&server->conns))
        server_free(server);
}

void net_server_on_disconnect(struct net_server *server,
                              void (*ended)(void *user, uint64_t connection), void *user)
{
    server->on_disconnect = ended;
    server->on_disconnect_user = user;
}

uint64_t net_server_connections_of(const struct net_server *server, struct bytes user)
{
    return pool_held(&server->places, pool_owner(user));
}

void net_server_stats(const struct net_server *server, struct net_stats *ret)
{
    *ret = server->stats;
}
