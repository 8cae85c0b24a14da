#include "side_lua.h"

#include <lualib.h>

#include "base/embed.h"
#include "base/must.h"
#include "sim_cluster/replicas.h"
#include "sim_cluster/values.h"

extern const struct embedded_file side_lua_files[];
extern const size_t side_lua_files_count;

void *side_lua_self(lua_State *L)
{
    return lua_touserdata(L, lua_upvalueindex(1));
}

static int l_split(lua_State *L)
{
    struct side_lua *s = side_lua_self(L);
    struct bytes text = values_check_bytes(L, 1);
    uint8_t key[64], *at = key;
    luaL_argcheck(L, 4 + text.len <= sizeof key, 1, "too long");
    put_u32_be(&at, s->ns);
    put_bytes(&at, text);
    (void)replicas_split_at(s->load.cluster, bytes_from(key, 4 + text.len));
    return 0;
}

static int l_count(lua_State *L)
{
    struct side_load *load = side_lua_self(L);
    load->checked += (uint64_t)lua_tointeger(L, 1);
    return 0;
}

static int l_trace(lua_State *L)
{
    struct side_load *load = side_lua_self(L);
    sim_cluster_trace(load->cluster, "side", "%s %s", side_kind_name(load->kind),
                      lua_tostring(L, 1));
    return 0;
}

void side_lua_open(struct side_lua *s, uint32_t ns, const char *module, const luaL_Reg *functions,
                   unsigned slots)
{
    static const char start[] = "local module, host = ...\n"
                                "jit.off()\n" /* see sim/lua/sim.lua */
                                "package.loaders[2] = function(name)\n"
                                "  local path = name:gsub('%.', '/') .. '.lua'\n"
                                "  return assert(loadstring(host.sources[path], '@' .. path))\n"
                                "end\n"
                                "return require(module).new(host)";
    static const luaL_Reg common[] = {
        { "split", l_split }, { "count", l_count }, { "trace", l_trace }, { 0 }
    };
    const struct sim_cluster_config *config = sim_cluster_config(s->load.cluster);
    struct value *host = value_new(VALUE_MAP), *sources = value_set(host, "sources");
    value_put_map(sources);
    for (size_t i = 0; i < side_lua_files_count; i++) {
        const struct embedded_file *f = &side_lua_files[i];
        value_put_bytes(value_set(sources, f->name),
                        bytes_from(f->begin, (size_t)(f->end - f->begin)));
    }
    value_set_number(host, "slots", slots);
    value_set_number(host, "nodes", config->nodes);
    value_set_number(host, "seed", (uint32_t)prng_u64(&s->load.prng));
    value_set_number(host, "retention_ms", 1000 * s->load.all->retention_s);
    value_set_bool(host, "is_traced", config->trace != NULL);
    value_set_bool(host, "is_alone", s->load.all->is_alone);
    value_set_bool(host, "is_short", s->load.all->is_short);

    lua_State *L = s->L = must_have(luaL_newstate());
    s->ns = ns;
    luaL_openlibs(L);
    luaL_loadstring(L, start);
    lua_pushstring(L, module);
    values_push(L, host);
    value_free(host);
    lua_pushlightuserdata(L, s);
    luaL_setfuncs(L, common, 1);
    lua_pushlightuserdata(L, s);
    luaL_setfuncs(L, functions, 1);
    lua_call(L, 2, 1);
}

const char *side_lua_call(struct side_lua *s, const char *method, int count)
{
    lua_State *L = s->L;
    lua_getfield(L, SIDE_LUA_OBJECT, method);
    lua_insert(L, -count - 1);
    lua_pushvalue(L, SIDE_LUA_OBJECT);
    lua_insert(L, -count - 1);
    if (lua_pcall(L, count + 1, 1, 0) != 0)
        side_fail(&s->load, "%s", lua_tostring(L, -1));
    lua_insert(L, SIDE_LUA_OBJECT + 1);
    lua_settop(L, SIDE_LUA_OBJECT + 1);
    return lua_tostring(L, -1);
}
