/* Captured clusters for Lua. */
#pragma once

#include <lua.h>

/* replay(options) -> a cluster; or nil, code, text. The options are those of sim_replay_open(). */
int replay_new(lua_State *L);
