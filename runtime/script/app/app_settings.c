#include "script/app_settings.h"

#include "app_int.h"
#include "base/must.h"
#include "declared.h"
#include "policy/sources.h"

enum { SETTINGS_INSTRUCTIONS = 10000 };

static const char *const SETTINGS[SCRIPT_APP_SETTING_COUNT] = {
    [SCRIPT_APP_EXACT_NUMBERS] = "exact_numbers",
    [SCRIPT_APP_LISTS_KEEP_NULLS] = "lists_keep_nulls",
    [SCRIPT_APP_EXPLICIT_RANGES] = "explicit_ranges",
};

void script_app_read_settings(lua_State *L, struct script_app *app, struct bytes text)
{
    struct script_state *s = app->state;
    uint64_t budget = s->budget;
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
        size_t i = 0;
        while (i < SCRIPT_APP_SETTING_COUNT && strcmp(name, SETTINGS[i]) != 0)
            i++;
        if (i == SCRIPT_APP_SETTING_COUNT || !lua_isboolean(L, -1))
            script_app_raise(L,
                             SCRIPT_APP_SETTINGS
                             ":1: cannot set '%.60s': the settings are exact_numbers, "
                             "lists_keep_nulls and explicit_ranges, each true or false",
                             name);
        app->settings[i] = lua_toboolean(L, -1) ? SCRIPT_APP_ON : SCRIPT_APP_OFF;
    }
    lua_pop(L, 1);
}

/* ---- The item in a revision ---- */

static struct value *item_in(const struct value *files)
{
    for (size_t i = 0; files != NULL && files->kind == VALUE_LIST && i < files->count; i++)
        if (bytes_equal(value_get_bytes(&files->items[i], "name", BYTES("")),
                        BYTES(SCRIPT_APP_SETTINGS)))
            return &files->items[i];
    return NULL;
}

bool script_app_is_strict(const struct value *files)
{
    return value_get_bool(item_in(files), "is_strict", false);
}

void script_app_copy_guarded(const struct value *files, struct value *ret)
{
    const struct value *names = value_get(item_in(files), "guarded");
    if (names != NULL)
        value_put_copy(ret, names);
}

bool script_app_settings_are_lenient(const struct value *files)
{
    return files != NULL && !script_app_is_strict(files);
}

/* Returns the text of the author's file; NULL: there is none. */
static const struct value *source_of(const struct value *item)
{
    return value_get(item, value_get_bool(item, "is_generated", false) ? "source" : "text");
}

/* Loads a text as an app of one file, and puts the settings that it names into `ret`. NULL names none. */
static err_t read_text(const struct value *text, const struct script_app_limits *limits,
                       enum script_app_choice ret[SCRIPT_APP_SETTING_COUNT], struct err *e)
{
    if (text == NULL)
        return ERR_OK;
    struct value *list = value_new(VALUE_LIST), *item = value_add(list);
    struct script_app_files *files = NULL;
    struct script_app *app = NULL;
    value_put_map(item);
    value_set_text(item, "name", SCRIPT_APP_SETTINGS);
    value_put_copy(value_set(item, "text"), text);
    err_t rc = script_app_files_new(list, &files, e);
    if (rc == ERR_OK)
        rc = script_app_open_checked(files, limits, &app, e);
    for (size_t i = 0; rc == ERR_OK && i < SCRIPT_APP_SETTING_COUNT; i++)
        if (app->settings[i] != SCRIPT_APP_UNSET)
            ret[i] = app->settings[i];
    script_app_close(app);
    script_app_files_release(files);
    value_free(list);
    return rc;
}

static void write_item(struct value *files, struct bytes fields, bool is_strict)
{
    struct value *old = item_in(files), *item = value_new(VALUE_MAP);
    const struct value *source = source_of(old);
    char *text = must_format("-- The settings that the namespace has stored.\nreturn {\n%.*s}\n",
                             (int)fields.len, fields.len > 0 ? (const char *)fields.data : "");
    value_set_text(item, "name", SCRIPT_APP_SETTINGS);
    value_set_text(item, "text", text);
    value_set_bool(item, "is_generated", true);
    value_set_bool(item, "is_strict", is_strict);
    if (source != NULL)
        value_put_copy(value_set(item, "source"), source);
    value_put_copy(old != NULL ? old : value_add(files), item);
    value_free(item);
    free(text);
}

static err_t store_guarded(struct value *files, const struct script_app_limits *limits,
                           struct err *e)
{
    struct value names = { 0 };
    err_t rc = script_app_declared(files, limits, ".guarded_tables", &names, e);
    if (names.kind == VALUE_LIST && names.count > 0)
        value_put_copy(value_set(item_in(files), "guarded"), &names);
    value_put_nil(&names);
    return rc;
}

err_t script_app_settings_store(struct value *files, const struct script_app_change *change,
                                const struct script_app_limits *limits, struct buf *kept,
                                struct err *e)
{
    enum script_app_choice named[SCRIPT_APP_SETTING_COUNT] = { 0 },
                           stored[SCRIPT_APP_SETTING_COUNT] = { 0 };
    if (files->kind != VALUE_LIST)
        return ERR_OK;
    err_t rc = read_text(source_of(item_in(files)), limits, named, e);
    /* What an earlier revision or a backup has stored counts only where the namespace has no value now. */
    if (rc == ERR_OK)
        rc = read_text(value_get(item_in(files), "text"), limits, stored, e);
    if (rc == ERR_OK)
        rc = read_text(value_get(item_in(change->before), "text"), limits, stored, e);
    if (rc != ERR_OK)
        return rc;
    struct buf fields = { 0 };
    for (size_t i = 0; i < SCRIPT_APP_SETTING_COUNT; i++) {
        if (change->is_push && change->is_first)
            stored[i] = SCRIPT_APP_ON;
        enum script_app_choice choice = named[i] != SCRIPT_APP_UNSET ? named[i] : stored[i];
        if (choice != SCRIPT_APP_UNSET)
            must_printf(&fields, "  %s = %s,\n", SETTINGS[i],
                        choice == SCRIPT_APP_ON ? "true" : "false");
        if (kept != NULL && named[i] == SCRIPT_APP_UNSET && choice == SCRIPT_APP_OFF)
            must_printf(kept, "%s%s = false", kept->len > 0 ? ", " : "", SETTINGS[i]);
    }
    if (fields.len > 0 || change->is_push)
        write_item(files, buf_bytes(&fields), change->is_push || script_app_is_strict(files));
    buf_free(&fields);
    return script_app_is_strict(files) ? store_guarded(files, limits, e) : ERR_OK;
}
