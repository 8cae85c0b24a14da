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
    lua_pushnumber(L, r->ns);
    return 3;
}

static int l_is_latest(lua_State *L)
{
    struct script_app_call *call = call_of(L);
    call->trusts_home |= call->revision.is_of_region;
    lua_pushboolean(L, call->revision.is_of_region);
    return 1;
}

static int l_seeks_home(lua_State *L)
{
    struct script_app_call *call = call_of(L);
    call->trusts_home |= call->revision.seeks_home;
    lua_pushboolean(L, call->revision.seeks_home);
    return 1;
}

static int l_is_snapshot(lua_State *L)
{
    lua_pushboolean(L, call_of(L)->is_snapshot);
    return 1;
}

static int l_copy_of_states(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    const struct script_app_call *call = call_of(L);
    uint64_t known = (uint64_t)luaL_checknumber(L, 1), version = 0;
    buf_clear(&app->text);
    if (call->libraries != NULL && !call->is_redis &&
        call->libraries->read(call->libraries, known, &version, &app->text, &app->error) != ERR_OK)
        script_app_leave(L, app, app->error.code);
    lua_pushnumber(L, (lua_Number)version);
    script_app_push_bytes(L, buf_bytes(&app->text));
    return 2;
}

void script_app_revision_open(lua_State *L)
{
    static const luaL_Reg functions[] = { { "revision", l_revision },
                                          { "is_latest", l_is_latest },
                                          { "seeks_home", l_seeks_home },
                                          { "is_snapshot", l_is_snapshot },
                                          { "copy_of_states", l_copy_of_states },
                                          { 0 } };
    luaL_setfuncs(L, functions, 0);
}
