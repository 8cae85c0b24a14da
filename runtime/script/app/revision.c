/* What lua/app/tables needs to know about the revision that runs: functions of the table `native`.
 * lua/types/native.lua describes them. */
#include "app_int.h"

#include <inttypes.h>

static struct script_app_call *call_of(lua_State *L)
{
    if (script_app_of(L)->run.call == NULL)
        script_app_raise(L, "only a running procedure can use a table, not the top of its file");
    return script_app_of(L)->run.call;
}

static int l_revision(lua_State *L)
{
    const struct script_app_revision *r = &call_of(L)->revision;
    char name[2 * 16 + 2];
    snprintf(name, sizeof name, "%016" PRIx64 "-%016" PRIx64, r->cluster, r->since);
    lua_pushstring(L, name);
    lua_pushnumber(L, (lua_Number)r->number);
    return 2;
}

static int l_is_settled(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    struct script_app_call *call = call_of(L);
    bool is_settled = script_app_files_are_settled(app->files);
    call->needs_batch |= is_settled && call->revision.is_alone;
    lua_pushboolean(L, is_settled && call->revision.is_of_region);
    return 1;
}

static int l_note_settled(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    if (call_of(L)->revision.is_alone)
        script_app_files_settle(app->files);
    return 0;
}

void script_app_revision_open(lua_State *L)
{
    static const luaL_Reg functions[] = { { "revision", l_revision },
                                          { "is_settled", l_is_settled },
                                          { "note_settled", l_note_settled },
                                          { 0 } };
    luaL_setfuncs(L, functions, 0);
}
