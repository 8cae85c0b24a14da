#include "quota_files.h"

#include <stdio.h>

#include "base/must.h"
#include "sandbox/limit.h"
#include "view_objects.h"

static void push_function(lua_State *L, const struct script_sources *s, const char *name)
{
    lua_getglobal(L, "require");
    script_sources_push_shipped(s, L, "lib.quotas");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, name);
}

/* Pushes a table with the texts of the user's files, by their paths. */
static void push_texts(lua_State *L, const struct script_sources *s)
{
    lua_newtable(L);
    for (size_t i = 0; i < script_sources_count(s); i++) {
        struct bytes text = script_sources_text(s, i);
        if (!script_sources_is_own(s, i) || !script_sources_is_users(s, script_sources_name(s, i)))
            continue;
        lua_pushlstring(L, text.len > 0 ? (const char *)text.data : "", text.len);
        lua_setfield(L, -2, script_sources_name(s, i));
    }
}

int script_quota_files_load(lua_State *L)
{
    struct script_bundle *b = lua_touserdata(L, 1);
    const struct script_sources *s = b->sources;
    bool found = false;
    for (size_t i = 0; i < script_sources_count(s); i++)
        found = found || bytes_starts_with(BYTES(script_sources_name(s, i)), BYTES("quotas/"));
    if (!found)
        return 0;
    if (!script_sources_find(s, "lib/quotas.lua", &(struct bytes){ 0 })) {
        snprintf(b->warning, sizeof b->warning,
                 "quotas/ limits nobody: delete the folder's copies of the shipped scripts");
        return 0;
    }
    push_function(L, s, "load");
    push_texts(L, s);
    lua_pushcfunction(L, script_limit_guard);
    lua_call(L, 2, 3);
    must_append(&b->quota_files, BYTES(luaL_checkstring(L, -3)));
    b->has_quotas = lua_toboolean(L, -2);
    if (lua_isstring(L, -1))
        snprintf(b->warning, sizeof b->warning, "%s", lua_tostring(L, -1));
    const struct script_policy_info info = { "quota", "-", "quota", "quota.lua" };
    bool has_room = b->policy_count < sizeof b->policies / sizeof b->policies[0];
    if (b->has_quotas && has_room && !script_sources_is_namesake(s, info.file))
        b->policies[b->policy_count++] = info;
    return 0;
}

int script_quota_files_try(lua_State *L)
{
    struct script_bundle *b = lua_touserdata(L, 1);
    if (!b->has_quotas)
        return 0;
    push_function(L, b->sources, "try");
    script_object_push_view(L);
    lua_call(L, 1, 0);
    return 0;
}
