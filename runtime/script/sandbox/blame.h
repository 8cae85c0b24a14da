/* Makes the errors of policies begin with the user's innermost file and line.
 *
 *   stack     lib/round.lua:257   passes/mine.lua:4   lib/round.lua:162   pd.lua:27
 *   before    lib/round.lua:257: attempt to index ...
 *   after     passes/mine.lua:4: attempt to index ... (in lib/round.lua:257)
 *
 * A function that has made a tail call is not on the stack. A caller can stand in for it: if its first parameter is
 * named `blamed`, it counts as the first line of the function in that parameter. */
#pragma once

#include <lua.h>

/* A message handler for the error on top of the stack. It changes nothing unless script_state.blames is set. */
int script_blame(lua_State *L);
/* Like lua_pcall() with script_blame() as the handler. */
int script_blame_pcall(lua_State *L, int arg_count, int result_count);
