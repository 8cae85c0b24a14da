/* The built-in procedure: loads lua/redis into the state of an app.
 *
 *   lua/redis            trusted: has its own globals, runs once in a state, and alone writes rows
 *     |-- scripts        of EVAL: get the globals that lua/redis/sandbox.lua makes, and never see `tx`
 *     '-- procedures     by FCALL. They come back through their global `redis`
 *
 * The module 'redis.native' has what Lua cannot do by itself. lua/types/redis.lua describes its functions. */
#include "app_int.h"

#include <float.h>
#include <math.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/digest.h"
#include "base/embed.h"
#include "base/hex.h"
#include "base/map.h"
#include "base/must.h"
#include "policy/sources.h"
#include "sandbox/sandbox.h"

extern const struct embedded_file redis_files[];
extern const size_t redis_files_count;

void script_app_sha1(struct bytes text, char ret[SCRIPT_APP_SHA1_ROOM])
{
    uint8_t digest[SHA_DIGEST_LENGTH];
    SHA1(text.data, text.len, digest);
    hex_print(bytes_from(digest, sizeof digest), ret);
}

/* ---- redis.native ---- */

static int l_sha1(lua_State *L)
{
    char hex[SCRIPT_APP_SHA1_ROOM];
    luaL_checkstring(L, 1);
    script_limit_charge(L, 100 + lua_objlen(L, 1) / 4);
    script_sandbox_text(L, 1, NULL);
    script_app_sha1(script_app_bytes(L, 1), hex);
    lua_pushstring(L, hex);
    return 1;
}

static int l_digest(lua_State *L)
{
    uint8_t digest[16];
    luaL_checkstring(L, 1);
    script_limit_charge(L, 20 + lua_objlen(L, 1) / 8);
    digest_make(digest, sizeof digest, script_app_bytes(L, 1), BYTES(""));
    script_app_push_bytes(L, bytes_from(digest, sizeof digest));
    return 1;
}

static int l_add_floats(lua_State *L)
{
    char text[LDBL_MAX_10_EXP + 32];
    long double sum = strtold(luaL_checkstring(L, 1), NULL) + strtold(luaL_checkstring(L, 2), NULL);
    if (!isfinite(sum))
        return 0;
    size_t len = (size_t)snprintf(text, sizeof text, "%.17Lf", sum);
    script_limit_charge(L, 100 + lua_objlen(L, 1) + lua_objlen(L, 2) + 10 * len);
    while (text[len - 1] == '0')
        len--;
    text[len - (text[len - 1] == '.')] = '\0';
    lua_pushstring(L, strcmp(text, "-0") != 0 ? text : "0");
    return 1;
}

static int l_compile(lua_State *L)
{
    enum { SOURCE = 1, NAME, GLOBALS };
    luaL_checkstring(L, SOURCE);
    luaL_checktype(L, GLOBALS, LUA_TTABLE);
    if (script_sources_compile_bytes(L, script_app_bytes(L, SOURCE), luaL_checkstring(L, NAME))) {
        lua_pushnil(L);
        lua_insert(L, -2);
        return 2;
    }
    lua_pushvalue(L, GLOBALS);
    lua_setfenv(L, -2);
    return 1;
}

static int l_userdata(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_newuserdata(L, 1);
    lua_pushvalue(L, 1);
    lua_setmetatable(L, -2);
    return 1;
}

static int l_next(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 2);
    script_limit_charge(L, 1);
    if (lua_next(L, 1) != 0)
        return 2;
    lua_pushnil(L);
    return 1;
}

static int l_place(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    script_app_locate(L, app);
    lua_pushstring(L, app->place);
    return 1;
}

static int l_undo(lua_State *L)
{
    const struct script_app_call *call = script_app_of(L)->run.call;
    txn_draft_undo(call->draft);
    if (call->event_classes != NULL)
        buf_clear(call->events);
    return 0;
}

/* The first argument is a class; nil: any. */
static bool announces(lua_State *L)
{
    const char *classes = script_app_of(L)->run.call->event_classes;
    return classes != NULL && strstr(classes, luaL_optstring(L, 1, "")) != NULL;
}

static int l_announces(lua_State *L)
{
    lua_pushboolean(L, announces(L));
    return 1;
}

static int l_announce(lua_State *L)
{
    enum { NAME = 2, KEY };
    struct buf *events = script_app_of(L)->run.call->events;
    luaL_checkstring(L, NAME);
    luaL_checkstring(L, KEY);
    if (announces(L) && events->len < SCRIPT_APP_EVENTS_BYTES) {
        struct msgpack_writer w = { events, ERR_OK };
        msgpack_put_bin(&w, script_app_bytes(L, NAME));
        msgpack_put_bin(&w, script_app_bytes(L, KEY));
        must(w.rc);
    }
    return 0;
}

bool script_app_take_event(struct bytes *events, struct bytes *name, struct bytes *key)
{
    struct msgpack_token first, second;
    if (!msgpack_next(events, &first) || !msgpack_next(events, &second))
        return false;
    *name = first.bytes;
    *key = second.bytes;
    return true;
}

static int l_limits(lua_State *L)
{
    const struct txn_draft_call *call = txn_draft_call(script_app_of(L)->run.call->draft);
    lua_pushinteger(L, call->max.writes);
    lua_pushinteger(L, (lua_Integer)call->max.write_bytes);
    lua_pushinteger(L, call->block_rows != 0 ? call->block_rows : TXN_BLOCK_ROWS);
    lua_pushboolean(L, call->is_disk_full);
    return 4;
}

static int l_end_value(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    luaL_checkstring(L, 1);
    luaL_checkstring(L, 2);
    script_app_check_draft(L, app,
                           txn_draft_end_value(app->run.call->draft, script_app_bytes(L, 1),
                                               script_app_bytes(L, 2), &app->error));
    return 0;
}

static int l_read_bytes_max(lua_State *L)
{
    const struct txn_draft_call *call = txn_draft_call(script_app_of(L)->run.call->draft);
    lua_pushinteger(L, (lua_Integer)call->max.read_bytes);
    return 1;
}

static int l_reply_bytes_max(lua_State *L)
{
    lua_pushinteger(L, (lua_Integer)script_app_reply_max(L));
    return 1;
}

static int l_wait_for(lua_State *L)
{
    luaL_checkstring(L, 1);
    struct script_app_run *run = &script_app_of(L)->run;
    if (run->is_builtin) /* a procedure may wait for more than its command does */
        run->call->waits_for = map_hash_bytes(script_app_bytes(L, 1), 0) | 1;
    return 0;
}

/* Ends the call if it cannot tell which procedures there are. */
static void need_files(lua_State *L, struct script_app *app)
{
    const struct err *no_files = app->run.call->no_files;
    app->run.call->has_used_files = true;
    if (no_files != NULL && no_files->code != ERR_NOT_FOUND) {
        app->error = *no_files;
        script_app_leave(L, app, app->error.code);
    }
}

static int l_has_procedure(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    need_files(L, app);
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.procedures);
    lua_pushvalue(L, 1);
    lua_rawget(L, -2);
    lua_pushboolean(L, !lua_isnil(L, -1));
    return 1;
}

static int l_libraries(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    struct script_app_call *call = app->run.call;
    buf_clear(&app->text);
    if (call->libraries != NULL &&
        call->libraries->read(call->libraries, (uint64_t)luaL_checknumber(L, 1),
                              &call->libraries_version, &app->text, &app->error) != ERR_OK)
        script_app_leave(L, app, app->error.code);
    lua_pushboolean(L, call->libraries_version != 0);
    script_app_push_bytes(L, buf_bytes(&app->text));
    return 2;
}

/* The procedure has the rights that it has in a call of its own. Its errors end the call. */
static int l_procedure(lua_State *L)
{
    enum { NAME = 1, READ_ONLY, ARGUMENTS };
    struct script_app *app = script_app_of(L);
    struct script_app_call *outer = app->run.call, inner = *outer;
    luaL_checkstring(L, NAME);
    luaL_checktype(L, ARGUMENTS, LUA_TTABLE);
    inner.procedure = script_app_bytes(L, NAME);
    int count = (int)lua_objlen(L, ARGUMENTS);
    if (!script_app_push_procedure(L, app, &inner) ||
        (lua_toboolean(L, READ_ONLY) && !inner.is_read_only)) {
        lua_pushboolean(L, false);
        return 1;
    }
    luaL_checkstack(L, count + 1, "too many arguments");
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.tx);
    for (int i = 1; i <= count; i++)
        lua_rawgeti(L, ARGUMENTS, i);
    outer->is_read_only = inner.is_read_only;
    script_app_call_or_leave(L, app, count + 1, /* is_trusted */ false);
    outer->is_read_only = false;
    if (app->run.waits)
        script_app_leave(
            L, app,
            err_set(&app->error, ERR_CALL_FAILED,
                    "FCALL cannot wait: call this procedure with a client of Flotilla"));
    if (!inner.is_read_only)
        script_app_check_refusal(L, ARGUMENTS + 1);
    lua_pushboolean(L, true);
    lua_replace(L, ARGUMENTS);
    return lua_gettop(L) - ARGUMENTS + 1;
}

/* ---- The global `redis` of procedures ---- */

/* The upvalue is the function's name. A command that has failed halfway must not be caught, and then be committed. */
static int l_redis(lua_State *L)
{
    struct script_app *app = script_app_of(L);
    if (app->run.call == NULL || !app->run.call->is_redis)
        script_app_raise(L, "redis.%s() works only inside a call, in a namespace of the mode redis",
                         lua_tostring(L, lua_upvalueindex(1)));
    luaL_checkstack(L, 4, "too many arguments");
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.redis_call);
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.tx);
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_pushboolean(L, app->run.call->is_read_only);
    for (int i = 0; i < 4; i++)
        lua_insert(L, 1);
    script_app_call_or_leave(L, app, lua_gettop(L) - 1, /* is_trusted */ true);
    if (!lua_isnoneornil(L, 2))
        script_app_raise(L, "%s", lua_tostring(L, 2));
    lua_settop(L, 1);
    return 1;
}

void script_app_redis_open(lua_State *L)
{
    static const char *const names[] = { "call", "pcall" };
    lua_newtable(L);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        lua_pushstring(L, names[i]);
        lua_pushcclosure(L, l_redis, 1);
        lua_setfield(L, -2, names[i]);
    }
}

/* ---- Loading ---- */

/* The upvalues are the modules that have run, and their globals. */
static int l_require(lua_State *L)
{
    const char *module = luaL_checkstring(L, 1);
    lua_getfield(L, lua_upvalueindex(1), module);
    if (!lua_isnil(L, -1))
        return 1;
    /* "=" and not "@": the place of an error is never in these files (script_app_locate()) */
    const char *chunk = lua_pushfstring(L, "=%s.lua", luaL_gsub(L, module, ".", "/"));
    const struct embedded_file *file = redis_files, *end = file + redis_files_count;
    while (file < end && strcmp(file->name, chunk + 1) != 0)
        file++;
    if (file == end)
        return luaL_error(L, "there is no %s", chunk + 1);
    script_limit_check_depth(L);
    if (script_sources_compile(L, bytes_from(file->begin, (size_t)(file->end - file->begin)),
                               chunk))
        return lua_error(L);
    lua_pushvalue(L, lua_upvalueindex(2));
    lua_setfenv(L, -2);
    lua_call(L, 0, 1);
    if (lua_isnil(L, -1))
        lua_pushboolean(L, true);
    lua_pushvalue(L, -1);
    lua_setfield(L, lua_upvalueindex(1), module);
    return 1;
}

int script_app_redis_load(lua_State *L)
{
    enum { MODULES = 1, GLOBALS, REQUIRE };
    static const luaL_Reg native[] = { { "write_reply", script_app_write_reply },
                                       { "write_rows", script_app_write_rows },
                                       { "to_strings", script_app_to_strings },
                                       { "write_strings", script_app_write_strings },
                                       { "scan_heads", script_app_scan_heads },
                                       { "pass_on", script_app_pass_on },
                                       { "find_part", script_app_find_part },
                                       { "sha1", l_sha1 },
                                       { "digest", l_digest },
                                       { "add_floats", l_add_floats },
                                       { "compile", l_compile },
                                       { "userdata", l_userdata },
                                       { "next", l_next },
                                       { "place", l_place },
                                       { "undo", l_undo },
                                       { "exempt", script_app_exempt },
                                       { "announces", l_announces },
                                       { "announce", l_announce },
                                       { "limits", l_limits },
                                       { "end_value", l_end_value },
                                       { "read_bytes_max", l_read_bytes_max },
                                       { "reply_bytes_max", l_reply_bytes_max },
                                       { "wait_for", l_wait_for },
                                       { "has_procedure", l_has_procedure },
                                       { "procedure", l_procedure },
                                       { "libraries", l_libraries },
                                       { "pack_msgpack", script_app_cmsgpack_pack },
                                       { "unpack_msgpack", script_app_cmsgpack_unpack },
                                       { "encode_json", script_app_cjson_encode },
                                       { "decode_json", script_app_cjson_decode },
                                       { 0 } };
    struct script_app *app = script_app_of(L);
    lua_settop(L, 0);
    lua_newtable(L);
    lua_newtable(L);
    luaL_setfuncs(L, native, 0);
    script_app_bits_open(L);
    script_app_hyperloglog_open(L);
    script_app_records_open(L);
    lua_setfield(L, MODULES, "redis.native");
    lua_rawgeti(L, LUA_REGISTRYINDEX, app->refs.trusted_globals);
    lua_pushvalue(L, MODULES);
    lua_pushvalue(L, GLOBALS);
    lua_pushcclosure(L, l_require, 2);
    lua_pushvalue(L, REQUIRE);
    lua_setfield(L, GLOBALS, "require");
    lua_pushvalue(L, REQUIRE);
    lua_pushliteral(L, "redis.init");
    lua_call(L, 1, 1);
    lua_pushvalue(L, REQUIRE);
    lua_pushliteral(L, "redis.script");
    lua_call(L, 1, 1);
    lua_getfield(L, -1, "call_from_procedure");
    app->refs.redis_call = luaL_ref(L, LUA_REGISTRYINDEX);
    lua_pop(L, 1);
    app->refs.redis = luaL_ref(L, LUA_REGISTRYINDEX);
    return 0;
}
