/* The globals of every Lua state of a node. Admin verbs and consoles also have the global `host`. */
#pragma once

#include "limit.h"

/* Sets the globals of a new state. Only script_state_open() runs this function. */
int script_sandbox_open(lua_State *L);
/* Pushes the value at `index` as text. Calls __tostring if there is one. Else the text of a table or function is only
 * the name of its type, because its address would differ from run to run. May raise a Lua error. */
void script_sandbox_tostring(lua_State *L, int index);
/* Call it before a value that may be a number is used as text. */
static inline void script_sandbox_spell(lua_State *L, int index)
{
    if (lua_type(L, index) == LUA_TNUMBER && script_state_of(L)->spell != NULL)
        script_state_of(L)->spell(L, index);
}
/* luaL_checklstring() for a text that may be a number, and from which the caller makes other values. */
static inline const char *script_sandbox_text(lua_State *L, int index, size_t *len)
{
    script_sandbox_spell(L, index);
    const char *text = luaL_checklstring(L, index, len);
    if (script_state_of(L)->derive != NULL)
        script_state_of(L)->derive(L, index);
    return text;
}
/* Charges `n` instructions, but only in an app: the budget of a merge function must end at the same instruction in
 * every release. For work that is as fast as memcmp(), `n` is the bytes divided by SCRIPT_COPIED_BYTES. */
enum { SCRIPT_COPIED_BYTES = 1024 };
static inline void script_sandbox_charge(lua_State *L, uint64_t n)
{
    if (n > 0 && script_state_of(L)->app != NULL)
        script_limit_charge(L, n);
}
/* The same for the arguments from `first` to `last`, which are read as numbers, and may be long strings of digits. */
static inline void script_sandbox_charge_numbers(lua_State *L, int first, int last)
{
    for (int i = first; i <= last; i++)
        if (lua_type(L, i) == LUA_TSTRING && script_state_of(L)->app != NULL)
            script_limit_charge_digits(L, i);
}
/* Returns true if `name` is a global of the sandbox, or `host`. */
bool script_sandbox_has_global(struct bytes name);

/* The parts of the sandbox. Each one adds its globals to the table on top of the stack. */
void script_strings_open(lua_State *L); /* strings.c: string, and the strings' metatable */
/* pattern.c: find, match, gmatch and gsub; here the table `string` is on top of the stack */
void script_pattern_open(lua_State *L);
void script_tables_open(lua_State *L); /* tables.c: table, unpack */
void script_order_open(lua_State *L);  /* pairs_order.c: pairs, next */
void script_u64_open(lua_State *L);    /* u64.c: u64 */
