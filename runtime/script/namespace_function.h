/* Lua functions that belong to a namespace: merge functions (merge.h) and shard functions (shard.h).
 *
 * The file of a function runs before every call, with new global variables. So a function cannot remember anything, and
 * all nodes get the same result, however often they have called it. */
#pragma once

#include "sandbox/state.h"

/* Compiles the file of a function for script_function_run(). Call it once for each Lua state. `name` is for error
 * messages, such as "@merge.lua". May raise a Lua error. */
void script_function_compile(lua_State *L, struct bytes text, const char *name);
/* Runs the compiled file, and pushes the first value that it returns. May raise a Lua error. */
void script_function_run(lua_State *L);
