/* What lua/app/tables needs to know about the revision that runs: functions of the library's global `native`.
 * docs/internals/decisions/0018-indexes-follow-a-stored-state.md has the reasons. */
#include "app_int.h"

#include <inttypes.h>

/* revision() -> its name, its number. Names are equal only for one revision, and ascend within a cluster. */
static int l_revision(lua_State *L)
{
    const struct script_app_revision *r = &script_app_of(L)->run.call->revision;
    char name[2 * 16 + 2];
    snprintf(name, sizeof name, "%016" PRIx64 "-%016" PRIx64, r->cluster, r->since);
    lua_pushstring(L, name);
    lua_pushnumber(L, (lua_Number)r->number);
    return 2;
}

/* is_settled() -> true if this call may write to a table without reading its state. */
static int l_is_settled(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    struct script_app_call *call = app->run.call;
    bool is_settled = script_app_files_are_settled(app->files);
    call->needs_batch |= is_settled && call->revision.is_alone;
    lua_pushboolean(L, is_settled && call->revision.is_of_region);
    return 1;
}

/* note_settled(): the call has read a state with the name of its revision. In a batch that may never be committed. */
static int l_note_settled(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    if (app->run.call->revision.is_alone)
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
