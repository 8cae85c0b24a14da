/* Runs lua/lib/quotas.lua. */
#include "policy.h"

#include "pd/quotas.h"
#include "sandbox/marshal.h"
#include "view_objects.h"

static int call_run(lua_State *L)
{
    const struct value *const *question = lua_touserdata(L, 1);
    lua_getglobal(L, "require");
    script_sources_push_shipped(script_state_of(L)->sources, L, "lib.quotas");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "run");
    script_object_push_view(L);
    script_marshal_push(L, *question);
    lua_call(L, 2, 1);
    script_marshal_read(L, lua_gettop(L), SCRIPT_MARSHAL_STRICT);
    return 0;
}

void script_policy_set_quotas(struct script_bundle *b, const struct script_stop *stop,
                              struct view *view, const struct value *question,
                              struct script_plan *plan)
{
    struct err e = { 0 };
    bool is_needed = (b->has_quotas || pd_quotas_rows(question, "throttles")->count > 0) &&
                     script_sources_find(b->sources, "lib/quotas.lua", &(struct bytes){ 0 });
    b->state->view = view;
    b->state->plan_number += script_view_pd(view)->is_for_quotas;
    if (!is_needed)
        (void)value_set_map(plan->quotas = value_new(VALUE_MAP), "table");
    else if (script_state_run(b->state, stop, call_run, &question, &e) == ERR_OK)
        plan->quotas = script_marshal_take(b->state);
    else
        value_set_text(plan->quotas = value_new(VALUE_MAP), "error", e.msg);
    b->state->view = NULL;
    plan->pd.quotas = plan->quotas;
}
