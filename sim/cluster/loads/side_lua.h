/* For side loads that are written in Lua. The module's `new(host)` returns an object, whose methods the load calls.
 *
 *   host.seed, .nodes, .retention_ms, .is_short, .is_traced       host.count(n)    n more results were checked
 *   host.sources[path]   the text of each embedded file           host.trace(text)
 *                                                                 host.split(key)  splits the load's namespace */
#pragma once

#include <lauxlib.h>

#include "side_int.h"

struct side_lua {
    struct side_load load;
    lua_State *L; /* NULL until it is opened; the load closes it */
    uint32_t ns;
};
enum { SIDE_LUA_OBJECT = 1 }; /* its place on the stack */

/* `functions` are added to the host. `slots` becomes host.slots: how many requests may run at once. */
void side_lua_open(struct side_lua *s, uint32_t ns, const char *module, const luaL_Reg *functions,
                   unsigned slots);
/* Returns the load within one of these functions. */
void *side_lua_self(lua_State *L);
/* Calls a method with the `count` values on top of the stack. An error fails the run. Returns the result, which lasts
 * until the next call; NULL: it is no text. */
const char *side_lua_call(struct side_lua *s, const char *method, int count);
