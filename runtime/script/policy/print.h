/* print() for policies, where somebody reads the output: in checks, previews and specs. */
#pragma once

#include <lua.h>

enum {
    SCRIPT_PRINTED_BYTES =
        64 << 10, /* of lines that have not been read; further ones are omitted */
    SCRIPT_PRINTED_LINE_BYTES = 1000,
};

/* Appends one line to script_state.out: "rules/eu.lua:3: " and the arguments, tables with their fields. */
int script_print(lua_State *L);
