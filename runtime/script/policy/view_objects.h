/* Lua objects for the view, its stores and its regions. An object has no copy of the data, only an index into the view.
 * So regions that a script does not read cost nothing. An object is valid only during the run of the policy (the
 * plan) that created it: a script that uses it in a later plan gets an error. All functions here may raise a Lua
 * error. */
#pragma once

#include "sandbox/state.h"
#include "view.h"

/* Creates the metatables of the view, its stores and its regions. */
void script_object_open(lua_State *L);
/* Push an object for the view of the current plan (script_state.view), or for one of its regions. */
void script_object_push_view(lua_State *L);
void script_object_push_region(lua_State *L, size_t index);
/* Returns the view of the current plan. Raises an error if the object at `index` is not a view, or is from an earlier
 * plan. */
struct view *script_object_check_view(lua_State *L, int index);
/* Finds the region that the value at `index` names: an id (u64 or whole number), or a region object of the current
 * plan. `*ret` is NULL if the view has no region with this id. False: the value is something else. */
bool script_object_to_region(lua_State *L, int index, const struct pd_region_view **ret);
