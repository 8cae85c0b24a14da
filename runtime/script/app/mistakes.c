/* Likely mistakes that Lua lets pass, such as a nil prefix. They are errors in a strict app (app_settings.h). A
 * revision that an earlier release has saved goes on running as it did, and only its traces warn. */
#include "app_int.h"

#include "base/must.h"

enum { WARNINGS_BYTES_MAX = 4096 };

/* Appends a line, unless `out` has it already, or no code of the app is on the stack. */
static void append_warning(lua_State *L, struct buf *out, const char *text)
{
    struct script_app *app = script_app_of(L);
    struct bytes procedure = app->run.call->procedure;
    size_t begin = out->len;
    script_app_locate(L, app);
    if (app->place[0] == '\0' && script_app_is_of_library(procedure))
        return;
    must_append(out, BYTES("warning: "));
    if (app->place[0] == '\0')
        must_printf(out, "procedures/%.*s.lua:%d: ", (int)procedure.len,
                    (const char *)procedure.data, app->run.line);
    must_printf(out, "%s%s\n", app->place, text);
    app->place[0] = '\0';
    for (size_t i = 0, len = out->len - begin; i + len <= begin; i++)
        if (memcmp(out->data + i, out->data + begin, len) == 0) {
            out->len = begin;
            return;
        }
}

static void warn(lua_State *L, const char *text)
{
    const struct script_app_run *run = &script_app_of(L)->run;
    struct buf *out = run->call != NULL && !run->is_builtin ? run->call->warnings : NULL;
    if (out != NULL && out->len < WARNINGS_BYTES_MAX)
        append_warning(L, out, text);
}

void script_app_report_mistake(lua_State *L, const char *text)
{
    struct script_app *app = script_app_of(L);
    if (app->run.is_trusted)
        return;
    if (app->is_strict)
        script_app_raise(L, "%s", text);
    warn(L, text);
}

void script_app_check_refusal(lua_State *L, int first)
{
    static const char text[] = "the reason in `return nil, reason` is nil, which refuses nothing: "
                               "give a reason, or return a single nil";
    struct script_app *app = script_app_of(L);
    if (lua_gettop(L) != first + 1 || lua_toboolean(L, first) || !lua_isnil(L, first + 1))
        return;
    if (app->is_strict)
        script_app_leave(L, app, err_set(&app->error, ERR_CALL_FAILED, "%s", text));
    warn(L, text);
}

/* ---- For the library. lua/types/native.lua describes these ---- */

static int l_warn(lua_State *L)
{
    warn(L, luaL_checkstring(L, 1));
    return 0;
}

static int l_report_mistake(lua_State *L)
{
    script_app_report_mistake(L, luaL_checkstring(L, 1));
    return 0;
}

static int l_check_refusal(lua_State *L)
{
    script_app_check_refusal(L, 1);
    return lua_gettop(L);
}

void script_app_mistakes_open(lua_State *L)
{
    const struct script_app *app = script_app_of(L);
    enum script_app_choice ranges = app->settings[SCRIPT_APP_EXPLICIT_RANGES];
    luaL_setfuncs(L,
                  (const luaL_Reg[]){ { "warn", l_warn },
                                      { "report_mistake", l_report_mistake },
                                      { "check_refusal", l_check_refusal },
                                      { 0 } },
                  0);
    lua_pushboolean(L, ranges == SCRIPT_APP_UNSET ? app->is_strict : ranges == SCRIPT_APP_ON);
    lua_setfield(L, -2, "explicit_ranges");
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.nils);
    lua_setfield(L, -2, "nils");
}
