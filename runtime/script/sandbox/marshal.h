/* Converts Lua values to value trees (base/value.h), and back. A Lua error may end a conversion halfway. So the tree is
 * built in script_state.value, which is freed with the state. script_marshal_take() moves the tree to the caller. */
#pragma once

#include "state.h"

enum { SCRIPT_MARSHAL_BYTES = 4 << 20 }; /* limit of all strings in one tree together */
enum { SCRIPT_MARSHAL_STRICT = false, SCRIPT_MARSHAL_LENIENT = true };

/* Converts the Lua value at `index`, and puts the tree into script_state.value.
 *
 *   table with the keys 1..n, or empty    list
 *   any other table                       map with text keys, in the order of pairs(). A table that came from the node
 *                                         keeps the node's order, unless a script has added or removed keys
 *   function, or another value that       the text that tostring() gives, if `lenient`; else a Lua error
 *   value trees cannot have */
void script_marshal_read(lua_State *L, int index, bool lenient);
/* Moves script_state.value to the caller. Returns NULL if there is none. */
struct value *script_marshal_take(struct script_state *s);
/* Converts `v` to a Lua value and pushes it. `v` stays with its owner, who must free it even if a Lua error ends the
 * conversion. */
void script_marshal_push(lua_State *L, const struct value *v);
/* In Lua, record(keys, map) returns `map`, which is read in the order of the list `keys` if it has them all. */
int script_marshal_record(lua_State *L);
/* Prepares a state for conversions. May raise a Lua error. */
void script_marshal_open(lua_State *L);
