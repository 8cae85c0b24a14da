/* Parameters of policies. The schema in a script declares them, and the node's config can set their values:
 *
 *   schema   params = { max_bytes = { type = 'number', default = 67108864, min = 1024, doc = '...' } }
 *   config   policy = { params = { split = { max_bytes = 1048576 } } }
 *
 * A value from the config is stored in the schema, where all files of the bundle find it (lib/values.lua): here
 * max_bytes gets the field `value` beside `default`. */
#pragma once

#include <stddef.h>

#include <lua.h>

#include "base/value.h"

enum { SCRIPT_PARAMS_WHY_MAX = 400 }; /* size of an error text, with the NUL */

/* Sets the parameters of a script to the values in `given`, a map. On top of the stack is the table that the script
 * returns; its schema has been checked. False: one of the values is wrong, and the bundle must not be used. `why` then
 * has the error text, to which the caller adds the prefix "policy.params.<script>". May raise a Lua error. */
bool script_params_set(lua_State *L, const struct value *given, char why[SCRIPT_PARAMS_WHY_MAX]);
/* Pushes a new table with the values of all parameters of a script. `module` is the stack index of the table that the
 * script returns, and must be positive. May raise a Lua error. */
void script_params_push(lua_State *L, int module);
