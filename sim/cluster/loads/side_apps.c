/* Runs the actors of sim/apps, which use an app as its programs and its administrator do. This file is their `host`
 * (actors.lua). Each actor has a slot, with at most one call or command at a time. */
#include "side_lua.h"

#include "base/must.h"
#include "command.h"
#include "pd/metadata.h"
#include "sim_cluster/caller.h"
#include "sim_cluster/values.h"

enum { SLOTS = 8 };
#define STEP_NS   (50 * MS)
#define FINISH_NS (600 * SECOND) /* a timer that has failed often pauses for minutes */

struct apps {
    struct side_lua lua;
    struct slot {
        struct apps *owner;
        struct sim_caller caller;
        struct buf procedure, arguments; /* of the running call */
        struct sim_command *command;
    } slots[SLOTS + 1];
};

static struct slot *slot_of(lua_State *L)
{
    struct apps *s = side_lua_self(L);
    struct slot *slot = &s->slots[lua_tointeger(L, 1)];
    slot->owner = s;
    return slot;
}

static void clear(struct slot *slot)
{
    sim_call_free(&slot->caller.call);
    slot->caller = (struct sim_caller){ .session = slot->caller.session };
    buf_free(&slot->procedure);
    buf_free(&slot->arguments);
    sim_command_free(slot->command);
    slot->command = NULL;
}

static void answer(struct slot *slot, err_t rc, const struct value *result)
{
    struct apps *s = slot->owner;
    lua_pushinteger(s->lua.L, slot - s->slots);
    lua_pushstring(s->lua.L, err_name(rc));
    values_push(s->lua.L, result);
    lua_pushboolean(s->lua.L, side_is_passing(rc));
    clear(slot);
    side_lua_call(&s->lua, "resume", 4);
}

static void call_ended(struct sim_caller *caller)
{
    answer(container_of(caller, struct slot, caller), caller->call.rc,
           &(struct value){ .kind = VALUE_BYTES, .bytes = caller->call.result });
}

/* ---- The host ---- */

static int l_call(lua_State *L)
{
    struct slot *slot = slot_of(L);
    struct side_load *load = side_lua_self(L);
    must_append(&slot->procedure, values_check_bytes(L, 2));
    must_append(&slot->arguments, values_check_bytes(L, 3));
    slot->caller.call = (struct sim_call){ .ns = SIDE_NS_APPS,
                                           .procedure = buf_bytes(&slot->procedure),
                                           .arguments = buf_bytes(&slot->arguments) };
    slot->caller.timeout_ns = 5 * SECOND;
    slot->caller.node = side_random_node(load);
    slot->caller.done = call_ended;
    sim_caller_start(load->cluster, /* client */ 0, &slot->caller);
    return 0;
}

static int l_command(lua_State *L)
{
    struct side_load *load = side_lua_self(L);
    slot_of(L)->command = sim_command_start(load->cluster, side_random_node(load),
                                            lua_tostring(L, 2), must_have(values_read(L, 3)));
    return 0;
}

static int l_now(lua_State *L)
{
    struct side_load *load = side_lua_self(L);
    lua_pushnumber(L, (double)sim_cluster_now(load->cluster) / MS);
    return 1;
}

static int l_paused_nodes(lua_State *L)
{
    struct side_load *load = side_lua_self(L);
    int count = 0;
    for (unsigned i = 0; i < sim_cluster_config(load->cluster)->nodes; i++) {
        struct node *n = sim_cluster_node(load->cluster, i);
        count += n != NULL && pd_paused_find(&node_metadata(n)->paused, SIDE_NS_APPS).is_paused;
    }
    lua_pushinteger(L, count);
    return 1;
}

/* ---- The load ---- */

/* Returns what an actor still waits for; NULL: all have ended. */
static const char *step(struct apps *s, bool is_calm)
{
    for (struct slot *slot = s->slots; slot <= s->slots + SLOTS; slot++)
        if (slot->command != NULL && sim_command_has_ended(slot->command))
            answer(slot, slot->command->rc, slot->command->result);
    lua_pushboolean(s->lua.L, is_calm);
    return side_lua_call(&s->lua, "step", 1);
}

static void act(struct side_load *load)
{
    static const luaL_Reg host[] = { { "call", l_call },
                                     { "command", l_command },
                                     { "now", l_now },
                                     { "paused_nodes", l_paused_nodes },
                                     { 0 } };
    struct apps *s = container_of(load, struct apps, lua.load);
    if (s->lua.L == NULL)
        side_lua_open(&s->lua, SIDE_NS_APPS, "sim.apps.actors", host, SLOTS);
    step(s, /* is_calm */ false);
}

static void finish(struct side_load *load)
{
    struct apps *s = container_of(load, struct apps, lua.load);
    uint64_t until = sim_cluster_now(load->cluster) + FINISH_NS;
    const char *missing;
    sim_cluster_give_time(load->cluster);
    while (s->lua.L != NULL && load->all->error[0] == '\0' &&
           (missing = step(s, /* is_calm */ true)) != NULL) {
        if (sim_cluster_now(load->cluster) > until)
            side_fail(load, "after all faults ended, %s", missing);
        sim_cluster_run(load->cluster, STEP_NS);
    }
}

static void free_apps(struct side_load *load)
{
    struct apps *s = container_of(load, struct apps, lua.load);
    for (struct slot *slot = s->slots; slot <= s->slots + SLOTS; slot++) {
        if (slot->procedure.len > 0)
            sim_caller_cancel(&slot->caller);
        clear(slot);
    }
    if (s->lua.L != NULL)
        lua_close(s->lua.L);
}

const struct side_ops side_apps = { .size = sizeof(struct apps),
                                    .pause_ns = STEP_NS,
                                    .act = act,
                                    .finish = finish,
                                    .free = free_apps };
