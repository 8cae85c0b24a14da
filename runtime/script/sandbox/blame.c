#include "blame.h"

#include <stdio.h>

#include "limit.h"
#include "policy/sources.h"
#include "state.h"

enum { LEVELS_MAX = 200 }; /* of the stack, which is huge after an endless recursion */

/* Finds the innermost line of a user's file. A pass is not to blame for a hook, so a hook's guard ends the search. */
static bool find_users_line(lua_State *L, const struct script_sources *sources, lua_Debug *ret)
{
    for (int level = 1; level <= LEVELS_MAX && lua_getstack(L, level, ret); level++) {
        lua_getinfo(L, "Slf", ret);
        bool is_guard = lua_tocfunction(L, -1) == script_limit_guard;
        lua_pop(L, 1);
        if (is_guard && level > 1)
            return false;
        const char *first = lua_getlocal(L, ret, 1); /* see blame.h */
        if (first != NULL && strcmp(first, "blamed") == 0 && lua_isfunction(L, -1) &&
            lua_getinfo(L, ">S", ret))
            ret->currentline = ret->linedefined;
        else if (first != NULL)
            lua_pop(L, 1);
        if (ret->source[0] == '@' && script_sources_is_users(sources, ret->source + 1))
            return true;
    }
    return false;
}

int script_blame(lua_State *L)
{
    const struct script_state *s = script_state_of(L);
    lua_Debug user, raiser;
    char file[128] = "";
    int line = 0, place_len = 0;
    if (!s->blames || lua_type(L, -1) != LUA_TSTRING || !find_users_line(L, s->sources, &user))
        return 1;
    const char *text = lua_tostring(L, -1);
    (void)sscanf(text, "%127[^:]:%9d: %n", file, &line, &place_len);
    if (script_sources_is_users(s->sources, file) || strcmp(file, user.short_src) == 0)
        return 1;
    bool is_shipped = place_len > 0 && script_sources_find(s->sources, file, &(struct bytes){ 0 });
    /* Lua's own errors, such as "attempt to index local 'x'", make sense only with their place. */
    bool keeps_place = is_shipped && lua_getstack(L, 1, &raiser) && lua_getinfo(L, "l", &raiser) &&
                       raiser.currentline > 0;
    lua_pushfstring(L, keeps_place ? "%s:%d: %s (in %s:%d)" : "%s:%d: %s", user.source + 1,
                    user.currentline, is_shipped ? text + place_len : text, file, line);
    return 1;
}

int script_blame_pcall(lua_State *L, int arg_count, int result_count)
{
    int handler = lua_gettop(L) - arg_count;
    lua_pushcfunction(L, script_blame);
    lua_insert(L, handler);
    int status = lua_pcall(L, arg_count, result_count, handler);
    lua_remove(L, handler);
    return status;
}
