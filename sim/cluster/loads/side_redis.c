/* Runs the Redis clients of sim/redis, which decide what to send and check the replies. This file is their `host`
 * (clients.lua): it gives them connections, the clocks and the applied changes, and pushes their procedure. */
#include "side_lua.h"

#include <stdlib.h>

#include "base/hlc.h"
#include "base/must.h"
#include "command.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_storm/limits.h"

enum { SLOTS = 5, SCENE_SLOTS = 4, FINAL_STEPS_MAX = 180, SEGMENT_BYTES = 1 << 20 };

struct redis {
    struct side_lua lua;
    struct connection *connections[SLOTS + SCENE_SLOTS + 1];
    struct sim_command *push;
    bool has_finished; /* a recovery may tear calls afterwards */
};

/* It frees itself. */
struct connection {
    struct redis *owner; /* NULL: it is closing */
    int slot;
    struct env *env;
    struct env_connect connect;
    struct env_stream *stream;
    struct env_timer timer;
    uint8_t room[4096];
};

struct sending {
    struct env_write write;
    uint8_t bytes[];
};

static struct redis *redis_of(struct side_load *load)
{
    return container_of(load, struct redis, lua.load);
}

/* Calls a method of the clients with `number`, and with `bytes` unless their data is NULL. Returns its result, which
 * lasts until the next call; NULL: it is no text. */
static const char *call(struct redis *s, const char *method, int number, struct bytes bytes)
{
    lua_State *L = s->lua.L;
    lua_pushinteger(L, number);
    bytes.data != NULL ? lua_pushlstring(L, (const char *)bytes.data, bytes.len) : lua_pushnil(L);
    return side_lua_call(&s->lua, method, 2);
}

/* ---- Connections ---- */

static void end(struct connection *c)
{
    c->owner->connections[c->slot] = NULL;
    c->owner->lua.load.running--;
    c->owner = NULL;
    env_timer_stop(c->env, &c->timer);
    if (c->stream != NULL)
        env_stream_close(c->stream);
    else if (c->connect.impl != NULL)
        env_connect_cancel(c->env, &c->connect);
}

static void lose(struct connection *c)
{
    struct redis *s = c->owner;
    if (s == NULL)
        return;
    end(c);
    call(s, "take", c->slot, (struct bytes){ 0 });
}

static struct env_room give_room(void *user, size_t suggested)
{
    struct connection *c = user;
    (void)suggested;
    return (struct env_room){ c->room, sizeof c->room };
}

static void was_read(void *user, size_t len, err_t rc)
{
    struct connection *c = user;
    if (rc != ERR_OK || len == 0)
        lose(c);
    else if (c->owner != NULL)
        call(c->owner, "take", c->slot, bytes_from(c->room, len));
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_read, free };
    struct connection *c = container_of(connect, struct connection, connect);
    if (rc != ERR_OK) {
        lose(c); /* `connect` has ended, so nothing else refers to it */
        free(c);
        return;
    }
    c->stream = stream;
    env_stream_start(stream, &ops, c);
    call(c->owner, "take", c->slot, BYTES(""));
}

static void timed_out(struct env_timer *timer)
{
    lose(container_of(timer, struct connection, timer));
}

static void written(struct env_write *write, err_t rc)
{
    (void)rc; /* the read fails too */
    free(container_of(write, struct sending, write));
}

/* ---- The host ---- */

static struct redis *self(lua_State *L)
{
    return side_lua_self(L);
}

static int l_open(lua_State *L)
{
    struct redis *s = self(L);
    struct sim_cluster *cluster = s->lua.load.cluster;
    int slot = (int)lua_tointeger(L, 1);
    unsigned node = (unsigned)lua_tointeger(L, 2) - 1;
    unsigned client = (unsigned)prng_below(&s->lua.load.prng, sim_cluster_config(cluster)->clients);
    struct connection *c = s->connections[slot] = must_malloc(sizeof *c);
    *c = (struct connection){ .owner = s,
                              .slot = slot,
                              .env = sim_cluster_client_env(cluster, client),
                              .connect.done = connected,
                              .timer.fire = timed_out };
    s->lua.load.running++;
    must(env_connect(c->env, sim_cluster_node_config(cluster, node)->redis.address, &c->connect,
                     NULL));
    env_timer_start(c->env, &c->timer, 2 * SECOND);
    return 0;
}

static int l_send(lua_State *L)
{
    struct connection *c = self(L)->connections[lua_tointeger(L, 1)];
    size_t len;
    const char *text = lua_tolstring(L, 2, &len);
    struct sending *sending = must_malloc(sizeof *sending + len);
    struct bytes bytes = bytes_from(memcpy(sending->bytes, text, len), len);
    sending->write = (struct env_write){ .done = written };
    env_stream_write(c->stream, &bytes, 1, &sending->write);
    env_timer_start(c->env, &c->timer, (uint64_t)lua_tointeger(L, 3) * MS);
    return 0;
}

static int l_close(lua_State *L)
{
    struct connection *c = self(L)->connections[lua_tointeger(L, 1)];
    if (c != NULL)
        end(c);
    return 0;
}

static int l_clocks(lua_State *L)
{
    struct sim_cluster *c = self(L)->lua.load.cluster;
    uint64_t lowest = UINT64_MAX, highest = 0;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        if (!sim_cluster_is_up(c, i))
            continue;
        uint64_t wall = env_wall(sim_world_env(sim_cluster_world(c, i))) / MS,
                 hlc = hlc_physical(region_hlc(node_regions(sim_cluster_node(c, i))));
        /* after a jump of the wall clock, stamps follow the steady clock, which may be behind all wall clocks */
        uint64_t earlier = hlc < wall ? hlc : wall;
        lowest = earlier < lowest ? earlier : lowest;
        highest = hlc > highest ? hlc : highest;
    }
    lua_pushnumber(L, (double)sim_cluster_now(c) / MS);
    lua_pushnumber(L, (double)lowest);
    lua_pushnumber(L, (double)highest);
    return 3;
}

static int l_paused_ms(lua_State *L)
{
    const struct workload *w = self(L)->lua.load.all->workload;
    uint64_t sent_ns = (uint64_t)(lua_tonumber(L, 1) * MS);
    lua_pushnumber(L, w != NULL ? (double)workload_paused_ns(w, sent_ns) / MS : 0);
    return 1;
}

static int l_set_times(lua_State *L)
{
    struct sim_cluster *c = self(L)->lua.load.cluster;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        if (sim_cluster_is_up(c, i))
            node_config(sim_cluster_node(c, i))->redis.timeout_ms = (uint32_t)lua_tointeger(L, 1);
        sim_cluster_txn_limits(c, i)->call.gather_ms = (uint32_t)lua_tointeger(L, 2);
    }
    return 0;
}

static int l_set_staleness(lua_State *L)
{
    struct sim_cluster *c = self(L)->lua.load.cluster;
    uint32_t ms = (uint32_t)lua_tointeger(L, 1);
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        sim_cluster_node_config(c, i)->redis.stale_ms = ms;
        if (sim_cluster_is_up(c, i))
            node_config(sim_cluster_node(c, i))->redis.stale_ms = ms;
    }
    lua_pushnumber(L, sim_cluster_node_config(c, 0)->hlc.max_offset_ms);
    return 1;
}

static int l_set_step_rows(lua_State *L)
{
    struct sim_cluster *c = self(L)->lua.load.cluster;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        sim_cluster_txn_limits(c, i)->call.step_rows = (uint32_t)lua_tointeger(L, 1);
    return 0;
}

/* The parts of a large value need larger segments, which a node gets at its next start. With drawn limits a megabyte
 * would take too long. */
static int l_allow_megabytes(lua_State *L)
{
    struct sim_cluster *c = self(L)->lua.load.cluster;
    const struct sim_cluster_config *config = sim_cluster_config(c);
    unsigned ready = 0;
    for (unsigned i = 0; i < config->nodes && !config->random_limits; i++) {
        sim_cluster_node_config(c, i)->storage.segment_bytes = SEGMENT_BYTES;
        ready += !sim_cluster_is_up(c, i) ||
                 node_config(sim_cluster_node(c, i))->storage.segment_bytes == SEGMENT_BYTES;
    }
    lua_pushboolean(L, ready == config->nodes);
    return 1;
}

static int l_count_episode(lua_State *L)
{
    unchecked_note(&self(L)->lua.load.all->tracker.unchecked, UNCHECKED_EPISODES,
                   lua_toboolean(L, 1));
    return 0;
}

static void open_clients(struct redis *s)
{
    static const luaL_Reg host[] = { { "open", l_open },
                                     { "send", l_send },
                                     { "close", l_close },
                                     { "clocks", l_clocks },
                                     { "paused_ms", l_paused_ms },
                                     { "set_times", l_set_times },
                                     { "set_staleness", l_set_staleness },
                                     { "set_step_rows", l_set_step_rows },
                                     { "allow_megabytes", l_allow_megabytes },
                                     { "count_episode", l_count_episode },
                                     { 0 } };
    side_lua_open(&s->lua, SIDE_NS_REDIS, "sim.redis.clients", host, SLOTS);
}

/* ---- The load ---- */

struct bytes side_redis_split_key(struct prng *prng, uint8_t room[16])
{
    store_u32_be(room, SIDE_NS_REDIS);
    room[4] = (uint8_t)prng_range(prng, 'a', 'f'); /* as the keys of draw.lua begin */
    return bytes_from(room, 5);
}

void side_redis_apply(struct side_load *load, const struct txn_change *change)
{
    struct redis *s = redis_of(load);
    lua_State *L = s->lua.L;
    uint8_t stamp[8];
    if (L == NULL || s->has_finished)
        return;
    store_u64_be(stamp, change->stamp);
    lua_pushlstring(L, (const char *)change->key.data, change->key.len);
    lua_createtable(L, 0, 5);
    lua_pushlstring(L, (const char *)stamp, sizeof stamp);
    lua_setfield(L, -2, "stamp");
    lua_pushnumber(L, (double)hlc_physical(change->stamp));
    lua_setfield(L, -2, "ms");
    lua_pushboolean(L, change->lock.attempt != 0);
    lua_setfield(L, -2, "is_locked");
    if (change->kind == TXN_CHANGE_PUT) {
        lua_pushlstring(L, (const char *)change->value.data, change->value.len);
        lua_setfield(L, -2, "value");
    }
    if (change->timer.id != 0) {
        lua_pushnumber(L, change->timer.failures > 0 ? 0 : (double)hlc_physical(change->timer.due));
        lua_setfield(L, -2, "due");
    }
    lua_pushboolean(L, change->kind == TXN_CHANGE_SILENT);
    side_lua_call(&s->lua, "apply", 3);
}

static void push_procedure(struct redis *s)
{
    if (s->push != NULL && (!sim_command_has_ended(s->push) || s->push->rc == ERR_OK))
        return;
    struct value *arguments = value_new(VALUE_MAP), *files = value_set(arguments, "files");
    value_put_list(files);
    struct value *file = value_add(files);
    value_put_map(file);
    value_set_text(file, "name", "procedures/run.lua");
    lua_getfield(s->lua.L, SIDE_LUA_OBJECT, "PROCEDURE");
    value_set_text(file, "text", lua_tostring(s->lua.L, -1));
    value_set_text(arguments, "namespace", "redis");
    sim_command_free(s->push);
    s->push = sim_command_start(s->lua.load.cluster, side_random_node(&s->lua.load), "app.push",
                                arguments);
}

/* Waits until a leader has applied a write, and resets its connections while the response is on its way. Attacks seldom
 * hit that moment. */
static void lose_response(struct redis *s)
{
    struct sim_cluster *c = s->lua.load.cluster;
    const struct side_loads *all = s->lua.load.all;
    uint64_t count = all->steps.count, until = sim_cluster_now(c) + 20 * MS;
    unsigned leader;
    while (all->steps.count == count && sim_cluster_now(c) < until)
        sim_cluster_run(c, MS / 50);
    if (all->steps.count == count || load_u32_be(all->steps.key) != SIDE_NS_REDIS ||
        !replicas_find_leader(c, bytes_from(all->steps.key, all->steps.key_len), &leader))
        return;
    sim_cluster_trace(c, "side", "redis resets the connections of n%u", leader + 1);
    sim_world_reset_streams(sim_cluster_world(c, leader));
}

static void act(struct side_load *load)
{
    struct redis *s = redis_of(load);
    if (s->lua.L == NULL)
        open_clients(s);
    push_procedure(s);
    unsigned most = load->all->is_short ? SIDE_SHORT_BURST : load->all->is_dense ? 256 : 32;
    if (call(s, "act", (int)limits_random(&load->prng, 4, most), BYTES("")) != NULL)
        lose_response(s);
}

/* A call must be checked within the retention, which may be one second. Drawn pages are too small for all rows. */
static void finish(struct side_load *load)
{
    struct redis *s = redis_of(load);
    if (s->lua.L == NULL)
        return;
    sim_cluster_give_time(load->cluster);
    for (unsigned i = 0; i < sim_cluster_config(load->cluster)->nodes; i++) {
        struct txn_limits *limits = sim_cluster_txn_limits(load->cluster, i);
        if (sim_cluster_is_up(load->cluster, i)) /* a scene blocks several connections */
            node_config(sim_cluster_node(load->cluster, i))->procedures.waiters += 64;
        limits->read.range_rows = txn_limits_default.read.range_rows;
        limits->read.range_bytes = txn_limits_default.read.range_bytes;
    }
    for (unsigned step = 0; load->all->error[0] == '\0'; step++) {
        push_procedure(s);
        const char *missing = call(s, "finish", 0, BYTES(""));
        s->has_finished = missing == NULL;
        if (s->has_finished)
            return;
        if (step == FINAL_STEPS_MAX)
            side_fail(load, "after all faults ended, %s", missing);
        side_wait(load);
        sim_cluster_run(load->cluster, step * 10 * MS);
    }
}

static void free_redis(struct side_load *load)
{
    struct redis *s = redis_of(load);
    for (unsigned i = 1; i <= SLOTS + SCENE_SLOTS; i++)
        if (s->connections[i] != NULL)
            end(s->connections[i]);
    sim_command_free(s->push);
    if (s->lua.L != NULL)
        lua_close(s->lua.L);
}

const struct side_ops side_redis = { .size = sizeof(struct redis),
                                     .pause_ns = 8 * SECOND,
                                     .dense_pause_ns = 3 * SECOND,
                                     .overlaps = true,
                                     .act = act,
                                     .finish = finish,
                                     .free = free_redis };
