/* Mistakes that raise no error, because released apps rely on what they do.
 *
 *   damage to stored data   a setting corrects it. Without that, a warning, which also reaches the node's log
 *   lost work of a job      the same warning
 *   likely slips            a warning in specs and traces */
#include "app_int.h"

#include <ctype.h>

#include "base/must.h"
#include "policy/sources.h"

enum { WARNINGS_BYTES_MAX = 4096, FIRST_LOGGED = 8, SETTINGS_INSTRUCTIONS = 10000 };

/* ---- Settings ---- */

uint32_t script_app_read_settings(lua_State *L, struct script_app *app, struct bytes text)
{
    struct script_state *s = app->state;
    uint64_t budget = s->budget;
    uint32_t version = SCRIPT_APP_VERSION_LIBRARY;
    if (script_sources_compile(L, text, "@" SCRIPT_APP_SETTINGS) != 0)
        lua_error(L);
    lua_newtable(L);
    lua_setfenv(L, -2);
    s->budget = s->instructions + SETTINGS_INSTRUCTIONS;
    lua_call(L, 0, 1);
    s->budget = budget;
    if (!lua_istable(L, -1))
        script_app_raise(L, SCRIPT_APP_SETTINGS
                         ":1: the file must return a table, such as { exact_numbers = true }");
    for (lua_pushnil(L); lua_next(L, -2) != 0; lua_pop(L, 1)) {
        const char *name = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "?";
        if (strcmp(name, "exact_numbers") == 0 && lua_isboolean(L, -1))
            s->spell = lua_toboolean(L, -1) ? script_app_spell : NULL;
        else if (strcmp(name, "lists_keep_nulls") == 0 && lua_isboolean(L, -1))
            app->lists_keep_nulls = lua_toboolean(L, -1);
        else if (strcmp(name, "explicit_ranges") == 0 && lua_isboolean(L, -1))
            app->explicit_ranges = lua_toboolean(L, -1);
        else
            script_app_raise(L,
                             SCRIPT_APP_SETTINGS
                             ":1: cannot set '%.60s': the settings are exact_numbers, "
                             "lists_keep_nulls and explicit_ranges, each true or false",
                             name);
        if (strcmp(name, "explicit_ranges") == 0) /* earlier nodes refuse also `false` */
            version = SCRIPT_APP_VERSION_EXPLICIT_RANGES;
    }
    lua_pop(L, 1);
    return version;
}

/* ---- Warnings ---- */

/* Appends a line, unless `out` has it already, or no code of the app is on the stack. `is_of_app`: the app has made
 * the mistake even then, in a tail call. */
static void append_warning(lua_State *L, struct buf *out, const char *text, bool is_of_app)
{
    struct script_app *app = script_app_of(L);
    struct bytes procedure = app->run.call->procedure;
    size_t begin = out->len;
    script_app_locate(L, app);
    bool is_of_library = script_app_is_of_library(procedure);
    if (app->place[0] == '\0' && is_of_library && !is_of_app)
        return;
    must_append(out, BYTES("warning: "));
    if (app->place[0] == '\0' && !is_of_library)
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

static bool runs_procedure(const struct script_app *app)
{
    return app->run.call != NULL && !app->run.is_builtin;
}

void script_app_warn(lua_State *L, const char *text)
{
    struct script_app *app = script_app_of(L);
    struct buf *out = runs_procedure(app) && !app->run.is_trusted ? app->run.call->warnings : NULL;
    if (out != NULL && out->len < WARNINGS_BYTES_MAX)
        append_warning(L, out, text, /* is_of_app */ false);
}

/* The log gets ever fewer of these, so that they do not displace the app's own lines. */
static void warn_of_damage(lua_State *L, uint64_t *count, const char *text, bool is_of_app)
{
    struct script_app *app = script_app_of(L);
    if (!runs_procedure(app))
        return;
    const struct script_app_call *call = app->run.call;
    if (call->warnings != NULL && call->warnings->len < WARNINGS_BYTES_MAX)
        append_warning(L, call->warnings, text, is_of_app);
    if (call->warnings != NULL || call->log == NULL)
        return;
    uint64_t n = ++*count;
    if (n <= FIRST_LOGGED || (n & (n - 1)) == 0)
        append_warning(L, call->log, text, is_of_app);
}

/* True if the text has a number as LuaJIT writes those from 10^14 to 10^19, such as 4.0001234123412e+15. */
static bool has_rounded_number(struct bytes text)
{
    const uint8_t *end = text.data + text.len;
    for (const uint8_t *at = text.data + 2; (at = memchr(at, '+', (size_t)(end - at))) != NULL;
         at++)
        if (end - at > 2 && isdigit(at[-2]) && at[-1] == 'e' && at[1] == '1' && at[2] >= '4' &&
            at[2] <= '9')
            return true;
    return false;
}

void script_app_check_digits(lua_State *L, struct script_app *app, struct bytes text)
{
    if (app->state->spell == NULL && text.len > 4 && has_rounded_number(text))
        warn_of_damage(L, &app->rounded_numbers,
                       "a number was rounded to 14 digits when it became text, so two ids can get "
                       "one key: set exact_numbers = true in " SCRIPT_APP_SETTINGS,
                       /* is_of_app */ false);
}

void script_app_warn_of_nulls(lua_State *L)
{
    warn_of_damage(L, &script_app_of(L)->lost_nulls,
                   "a list has lost its nulls, and would be stored shorter, or as a map: set "
                   "lists_keep_nulls = true in " SCRIPT_APP_SETTINGS,
                   /* is_of_app */ false);
}

/* ---- For the library. lua/types/native.lua describes these ---- */

static int l_warn(lua_State *L)
{
    const char *text = luaL_checkstring(L, 1);
    if (lua_toboolean(L, 2))
        warn_of_damage(L, &script_app_of(L)->lost_work, text, /* is_of_app */ true);
    else
        script_app_warn(L, text);
    return 0;
}

void script_app_mistakes_open(lua_State *L)
{
    lua_pushcfunction(L, l_warn);
    lua_setfield(L, -2, "warn");
    lua_pushboolean(L, script_app_of(L)->explicit_ranges);
    lua_setfield(L, -2, "explicit_ranges");
}
