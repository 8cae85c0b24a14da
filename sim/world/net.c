/* Listeners and connects of simulated machines, the distances between their zones, and blocked links.
 *
 *   connect --latency--> SYN at the listener's machine: accept() --latency--> done(ERR_OK, stream)
 *                        no listener: refused ----------------latency-------> done(ERR_CLOSED)
 *                        no power, frozen or link blocked: silence ---------> done(ERR_DEADLINE_EXCEEDED) */
#include "world_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

static const uint64_t connect_timeout_ns = 130000000000; /* as long as Linux sends SYNs */

struct listener {
    struct env_listener base;
    struct list link; /* in sim->listeners */
    struct sim_world *world;
    char address[128];
    bool is_unix;
    void (*accept)(void *user, struct env_stream *stream);
    void *user;
};

struct pending_connect {
    struct sim_event event; /* fires for the arrival of the SYN, then for the result */
    struct list link;       /* in world->connects */
    struct sim_world *world;
    struct env_connect *user;
    char address[128];
    bool is_unix, finished; /* finished: `rc` is known, and the call of done() is scheduled */
    uint64_t deadline;
    err_t rc;
    struct env_stream *stream;
};

struct sim_net sim_world_net_default(void)
{
    return (struct sim_net){ .latency_min_ns = 20000,
                             .latency_max_ns = 200000,
                             .segment_min = 1,
                             .segment_max = 16384,
                             .window = 256 * 1024 };
}

void sim_world_set_net(struct sim_world *world, const struct sim_net *net)
{
    assert(net->latency_min_ns <= net->latency_max_ns && net->segment_min >= 1 &&
           net->segment_min <= net->segment_max);
    assert(net->window >= 1);
    world->sim->net = *net;
}

void sim_world_set_zone(struct sim_world *world, unsigned zone)
{
    assert(zone < SIM_ZONES_MAX);
    world->zone = zone;
}

void sim_world_set_distance(struct sim_world *world, unsigned zone_a, unsigned zone_b,
                            struct sim_distance distance)
{
    assert(zone_a < SIM_ZONES_MAX && zone_b < SIM_ZONES_MAX);
    world->sim->paths[zone_a][zone_b].distance = distance;
    world->sim->paths[zone_b][zone_a].distance = distance;
}

uint64_t sim_net_latency(struct sim *sim, const struct sim_path *path)
{
    return path->distance.round_trip_ns / 2 +
           sim_random(sim, sim->net.latency_min_ns, sim->net.latency_max_ns);
}

static struct sim_blocked_link *find_blocked_link(const struct sim_world *from,
                                                  const struct sim_world *to)
{
    list_for_each(at, &from->blocked_links) {
        struct sim_blocked_link *cut = container_of(at, struct sim_blocked_link, link);
        if (cut->to == to)
            return cut;
    }
    return NULL;
}

bool sim_net_is_cut(const struct sim_world *from, const struct sim_world *to)
{
    return find_blocked_link(from, to) != NULL;
}

static void restore_link(struct sim_world *from, struct sim_world *to)
{
    struct sim_blocked_link *cut = find_blocked_link(from, to);
    if (cut != NULL) {
        list_remove(&cut->link);
        free(cut);
        sim_stream_release(from, to);
    }
}

void sim_world_set_host(struct sim_world *world, const char *host)
{
    world->host = host;
}

void sim_world_trust_peers(struct sim_world *world)
{
    world->sim->trusts_peers = true;
}

void sim_world_cut_link(struct sim_world *from, struct sim_world *to, bool cut)
{
    sim_record_event(from->sim, from, cut ? "cut" : "heal", to->id, 0, 0);
    if (!cut)
        restore_link(from, to);
    else if (!sim_net_is_cut(from, to)) {
        struct sim_blocked_link *new = must_calloc(1, sizeof *new);
        new->to = to;
        list_push_back(&from->blocked_links, &new->link);
    }
}

/* ---- Listeners ---- */

/* Parses `address` into `a`, and writes it to `name` in the form in which the addresses of listeners are compared. */
static err_t canonical_address(const char *address, struct env_address *a, char name[128],
                               struct err *e)
{
    err_t rc = env_address_parse(address, a, e);
    if (rc != ERR_OK)
        return rc;
    if (a->kind == ENV_ADDRESS_UNIX)
        snprintf(name, 128, "unix:%s", a->host);
    else
        snprintf(name, 128, a->kind == ENV_ADDRESS_IP6 ? "[%s]:%u" : "%s:%u", a->host, a->port);
    return ERR_OK;
}

/* Returns the listener at this address, or NULL. A unix socket is found only from its own machine. If the only listener
 * is on a crashed machine, returns that one: the caller decides whether the connect is refused or gets no answer. */
static struct listener *find_listener(const struct sim_world *world, const char *name, bool is_unix)
{
    struct listener *crashed = NULL;
    list_for_each(at, &world->sim->listeners) {
        struct listener *l = container_of(at, struct listener, link);
        if (strcmp(l->address, name) != 0 || (is_unix && l->world != world))
            continue;
        if (!sim_world_crashed(l->world))
            return l;
        crashed = l;
    }
    return crashed;
}

static bool in_use(const struct sim_world *world, const char *name, bool is_unix)
{
    const struct listener *l = find_listener(world, name, is_unix);
    return l != NULL && !sim_world_crashed(l->world);
}

err_t sim_net_listen(struct env *env, const char *address,
                     void (*accept)(void *user, struct env_stream *stream), void *user,
                     struct env_listener **ret, struct err *e)
{
    struct sim_world *world = world_of(env);
    struct env_address a;
    char name[128];
    err_t rc = canonical_address(address, &a, name, e);
    if (rc != ERR_OK)
        return rc;
    bool is_unix = a.kind == ENV_ADDRESS_UNIX;
    while (!is_unix && a.port == 0) { /* looks for a free port */
        char text[128];
        snprintf(text, sizeof text, a.kind == ENV_ADDRESS_IP6 ? "[%s]:%u" : "%s:%u", a.host,
                 world->sim->next_port++);
        rc = canonical_address(text, &a, name, e);
        if (rc != ERR_OK)
            return rc;
        if (in_use(world, name, /* is_unix */ false))
            a.port = 0;
    }
    if (in_use(world, name, is_unix))
        return err_set(e, ERR_ADDRESS_IN_USE, "could not listen on %s: the address is in use",
                       address);
    struct listener *l = must_calloc(1, sizeof *l);
    l->base.env = env;
    l->world = world;
    l->is_unix = is_unix;
    l->accept = accept;
    l->user = user;
    memcpy(l->address, name, sizeof l->address);
    list_push_back(&world->sim->listeners, &l->link);
    sim_record_event(world->sim, world, "listen", 0, a.port, 0);
    *ret = &l->base;
    return ERR_OK;
}

const char *sim_net_listener_address(const struct env_listener *base)
{
    return ((const struct listener *)(const void *)base)->address;
}

void sim_net_listener_close(struct env_listener *base)
{
    struct listener *l = container_of(base, struct listener, base);
    list_remove(&l->link);
    free(l);
}

/* ---- Connects ---- */

/* Draws how long a packet of this connect takes. Without a listener the server's zone is unknown: the client's own
 * stands in for it. */
static uint64_t latency(const struct pending_connect *c)
{
    struct sim *sim = c->world->sim;
    const struct listener *l = find_listener(c->world, c->address, c->is_unix);
    return sim_net_latency(sim,
                           &sim->paths[c->world->zone][(l != NULL ? l->world : c->world)->zone]);
}

/* Ends a connect: calls its done() with the result. */
static void report_result(struct sim_event *event)
{
    struct pending_connect *c = container_of(event, struct pending_connect, event);
    struct env_connect *user = c->user;
    struct env_stream *stream = c->stream;
    err_t rc = c->rc;
    list_remove(&c->link);
    free(c);
    user->impl = NULL;
    user->done(user, rc, rc == ERR_OK ? stream : NULL);
}

/* Schedules the call of the connect's done() with `rc`, `after` ns from now. */
static void finish_connect(struct pending_connect *c, err_t rc, uint64_t after)
{
    c->finished = true;
    c->rc = rc;
    c->event.fire = report_result;
    c->event.what = "connect";
    sim_schedule(c->world->sim, &c->event, c->world->sim->now + after);
}

/* The SYN of a connect has arrived. The connect is accepted, or refused if nobody listens. If the listener's machine
 * cannot answer, the SYN is sent again until the deadline. */
static void syn_arrives(struct sim_event *event)
{
    struct pending_connect *c = container_of(event, struct pending_connect, event);
    struct sim *sim = c->world->sim;
    struct listener *l = find_listener(c->world, c->address, c->is_unix);
    /* Without a listener the server's machine is unknown, so no fault of that machine applies. The client's own world
     * stands in for it, and the connect is refused below. */
    struct sim_world *server = l == NULL ? c->world : l->world;
    bool cut = sim_net_is_cut(c->world, server) || sim_net_is_cut(server, c->world);
    if (cut || server->is_frozen || (sim_world_crashed(server) && server->power_lost)) {
        if (sim->now >= c->deadline)
            finish_connect(c, ERR_DEADLINE_EXCEEDED, /* after */ 0);
        else
            sim_schedule(sim, event, sim->now + 200000000); /* retransmit the SYN */
        return;
    }
    if (l == NULL || sim_world_crashed(server)) {
        finish_connect(c, ERR_CLOSED, latency(c));
        return;
    }
    struct env_peer client_sees = { .has_credentials = c->is_unix, .uid = 1000, .pid = server->id };
    struct env_peer server_sees = { .has_credentials = c->is_unix || sim->trusts_peers,
                                    .uid = 1000,
                                    .pid = c->world->id };
    snprintf(client_sees.address, sizeof client_sees.address, "%s", c->address);
    if (c->is_unix)
        snprintf(server_sees.address, sizeof server_sees.address, "%s", c->address);
    else
        snprintf(server_sees.address, sizeof server_sees.address, "%s:%u",
                 c->world->host != NULL ? c->world->host : "127.0.0.1", sim->next_port++);
    struct sim_stream_end *stream_ends[2];
    sim_stream_pair(c->world, server, &client_sees, &server_sees, stream_ends);
    c->stream = sim_stream_of(stream_ends[0]);
    finish_connect(c, ERR_OK, latency(c));
    /* Only a world that had an event runs its hooks at the end of the turn (sim.c). `event` belongs to the client's
     * world, but accept() runs in the server's, so the server is marked here. */
    server->had_event = true;
    l->accept(l->user, sim_stream_of(stream_ends[1]));
}

err_t sim_net_connect(struct env *env, const char *address, struct env_connect *user, struct err *e)
{
    struct sim_world *world = world_of(env);
    struct env_address a;
    char name[128];
    err_t rc = canonical_address(address, &a, name, e);
    if (rc != ERR_OK)
        return rc;
    struct pending_connect *c = must_calloc(1, sizeof *c);
    c->world = world;
    c->user = user;
    c->is_unix = a.kind == ENV_ADDRESS_UNIX;
    memcpy(c->address, name, sizeof c->address);
    c->event =
        (struct sim_event){ .world = world, .fire = syn_arrives, .what = "syn", .id = a.port };
    c->deadline = world->sim->now + connect_timeout_ns;
    list_push_back(&world->connects, &c->link);
    sim_schedule(world->sim, &c->event, world->sim->now + latency(c));
    user->impl = c;
    return ERR_OK;
}

static void drop_stream(struct pending_connect *c)
{
    if (c->stream != NULL)
        sim_stream_close(c->stream);
    c->stream = NULL;
}

void sim_net_connect_cancel(struct env *env, struct env_connect *user)
{
    (void)env;
    struct pending_connect *c = user->impl;
    assert(c != NULL);
    drop_stream(c);
    finish_connect(c, ERR_CANCELLED, /* after */ 0);
}

/* ---- Crash and close ---- */

void sim_net_crash(struct sim_world *world)
{
    sim_stream_crash(world);
    list_for_each(at, &world->connects)
        sim_cancel(world->sim, &container_of(at, struct pending_connect, link)->event);
}

size_t sim_world_reset_streams(struct sim_world *world)
{
    return sim_stream_reset_all(world);
}

/* Called when a world is closed: calls done() of its cancelled connects, so that their owners can free them. */
static void report_cancelled(struct sim_world *world)
{
    /* restarts the search after each connect, because its done() may change the list */
    for (;;) {
        struct pending_connect *found = NULL;
        list_for_each(at, &world->connects) {
            struct pending_connect *c = container_of(at, struct pending_connect, link);
            if (c->finished && c->rc == ERR_CANCELLED)
                found = c;
        }
        if (found == NULL)
            return;
        sim_cancel(world->sim, &found->event);
        report_result(&found->event);
    }
}

bool sim_net_cleanup(struct sim_world *world)
{
    report_cancelled(world);
    sim_stream_run_closing(world);
    bool clean = list_empty(&world->connects);
    list_for_each_safe(at, &world->connects) {
        struct pending_connect *c = container_of(at, struct pending_connect, link);
        sim_cancel(world->sim, &c->event);
        c->user->impl = NULL;
        list_remove(at);
        free(c);
    }
    clean = sim_stream_cleanup(world) && clean;
    list_for_each_safe(at, &world->sim->listeners) {
        struct listener *l = container_of(at, struct listener, link);
        if (l->world == world) {
            clean = false;
            sim_net_listener_close(&l->base);
        }
    }
    list_for_each(at, &world->sim->worlds)
        restore_link(container_of(at, struct sim_world, link), world);
    while (!list_empty(&world->blocked_links))
        restore_link(world,
                     container_of(world->blocked_links.next, struct sim_blocked_link, link)->to);
    return clean;
}
