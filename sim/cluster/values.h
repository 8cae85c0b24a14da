/* Converts plain values (base/value.h) to Lua and back. A u64 above 2^53 becomes decimal text, as in JSON, because a
 * double cannot hold all such numbers. */
#pragma once

#include <lua.h>

#include "base/value.h"

/* Pushes a value onto the Lua stack; NULL becomes nil. Raises a Lua error if the stack is full. */
void values_push(lua_State *L, const struct value *v);
void values_push_bytes(lua_State *L, struct bytes b);
/* Returns the argument `at`. Raises a Lua error unless it is a string or a number. */
struct bytes values_check_bytes(lua_State *L, int at);
/* Reads the value at stack index `at`. Each table in it must be a list, or have only text keys; an empty table becomes
 * a map. Returns NULL if the value contains anything else, such as a function, or is nested too deeply. The caller
 * frees the result. */
struct value *values_read(lua_State *L, int at);
/* Pushes the results of a function that has failed: nil, code and text. Returns their number. */
int values_push_error(lua_State *L, err_t rc, const char *why);
