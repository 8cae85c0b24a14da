/* Connects the files in rules/ to lua/lib/rules.lua, which checks them and turns the hard ones into the table of
 * pd/rules.h. That works whatever pd.lua does. The functions may raise a Lua error. */
#pragma once

#include "bundle.h"

/* Runs and checks the files. Pushes what rules.load() returns: a list of the rules, which also has each under its name
 * in policy.params, "rules.eu". */
void script_rules_load(lua_State *L);
/* Returns a hash of all that the rules can depend on and that differs between nodes; 0: there are no rules. */
uint64_t script_rules_digest(const struct script_sources *sources, const struct value *params);
/* Calls every hook on the view of the dry run, and may set b->warning. For script_state_run(), with the bundle. */
int script_rules_try(lua_State *L);
/* Brings b->rules up to date for the running plan. False: a hook fails, and the table in force must stay. */
bool script_rules_tabulate(lua_State *L, struct script_bundle *b);
/* Returns pd_plan.unmet_rules of the running plan, which the caller frees. */
struct value *script_rules_find_unmet(lua_State *L, struct script_bundle *b);
/* Ends the plan. If hooks have failed, sets `ret` to pd_plan.failed_rules, which the caller frees, and raises one of
 * their errors. */
void script_rules_raise_failure(lua_State *L, struct script_bundle *b, struct value **ret);
