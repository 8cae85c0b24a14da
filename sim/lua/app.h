#pragma once

#include <lua.h>

/* app(seed) -> an app without a cluster. It needs load() before its first call. */
int app_new(lua_State *L);
