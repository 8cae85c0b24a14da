/* Loads and checks the files of quotas/, with lua/lib/quotas.lua. For script_state_run(), with the bundle. */
#pragma once

#include "bundle.h"

/* Sets b->has_quotas and b->quota_files, and may set b->warning. With quotas, quota.lua takes parameters. */
int script_quota_files_load(lua_State *L);
/* Calls the functions of the quotas on the view of the dry run. */
int script_quota_files_try(lua_State *L);
