/* The Lua type u64, for 64-bit ids and stamps, which a Lua number (a double) cannot hold exactly. Values are interned:
 * equal numbers are the same userdata, so `==` and table keys work. `<` and `<=` need a u64 on both sides. tostring()
 * and `..` give decimal text. */
#pragma once

#include "state.h"

#define SCRIPT_U64_EXACT (1ull << 53) /* whole numbers up to here are exact in a double */

/* Pushes the userdata for `x`. May raise a Lua error. */
void script_u64_push(lua_State *L, uint64_t x);
/* Returns true and sets `*ret` if the value at `index` is a u64. Never raises a Lua error. */
bool script_u64_is(lua_State *L, int index, uint64_t *ret);
/* Like script_u64_is(), but also accepts a whole number from 0 to 2^53. */
bool script_u64_from(lua_State *L, int index, uint64_t *ret);
/* Returns the u64 or whole number at `index`, an argument of a function. Raises a Lua error if it is something else. */
uint64_t script_u64_check(lua_State *L, int index);
/* Pushes `x` as decimal text. */
void script_u64_text(lua_State *L, uint64_t x);

/* The state of an app also has such values below 0. It creates their metatable (app/i64.c). */
#define SCRIPT_NEGATIVE_META "script.i64"
void script_negative_push(lua_State *L, int64_t x);
const int64_t *script_negative_at(lua_State *L, int index); /* NULL: it is something else */
