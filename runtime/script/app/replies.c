/* The hot conversions of lua/redis: a reply or a page of rows becomes RESP, and the arguments of redis.call() become
 * strings. lua/redis/resp.lua describes replies. */
#include "app_int.h"

#include <assert.h>
#include <math.h>
#include <stdio.h>

#include "base/must.h"
#include "script/heads.h"

enum { ELEMENT_COST = 4, KEY_COST = 20, FRACTION_COST = 100 }; /* instructions */
enum { TEXT_KEPT = 64 << 10, NUMBER_ROOM = 32 };
enum { REPLY = 1, KIND, LINE, TEXT, COUNT }; /* the stack of script_app_write_reply() */

size_t script_app_reply_max(lua_State *L)
{
    const struct script_app_call *call = script_app_of(L)->run.call;
    return call != NULL && call->reply_max > SCRIPT_APP_REDIS_VALUES_MAX
               ? call->reply_max
               : SCRIPT_APP_REDIS_VALUES_MAX;
}

void script_app_refuse_reply(lua_State *L)
{
    size_t max = script_app_reply_max(L);
    script_app_raise(
        L,
        "the reply has more than %zu bytes: ask for fewer elements, or for a range of a string%s",
        max, max < TXN_REPLY_MAX ? ", or give the nodes more memory_bytes" : "");
}

static void put(lua_State *L, struct buf *out, struct bytes text)
{
    size_t len = out->len + text.len;
    if (len > SCRIPT_APP_REDIS_VALUES_MAX && len > script_app_reply_max(L))
        script_app_refuse_reply(L);
    must_append(out, text);
}

static void put_number(lua_State *L, struct buf *out, char kind, int64_t number)
{
    char room[1 + SCRIPT_INTEGER_ROOM + 2];
    struct bytes digits = script_integer_text(number, room + 1);
    char *line = room + SCRIPT_INTEGER_ROOM - digits.len;
    line[0] = kind;
    memcpy(line + 1 + digits.len, "\r\n", 2);
    put(L, out, bytes_from(line, 1 + digits.len + 2));
}

static void put_bulk(lua_State *L, struct buf *out, struct bytes text)
{
    put_number(L, out, '$', (int64_t)text.len);
    put(L, out, text);
    put(L, out, BYTES("\r\n"));
}

static void push_written(lua_State *L, struct buf *out)
{
    script_app_push_bytes(L, buf_bytes(out));
    if (out->cap > TEXT_KEPT)
        buf_free(out);
}

/* Returns a number as Redis prints it. */
static struct bytes number_text(lua_State *L, lua_Number x, char room[NUMBER_ROOM])
{
    if (fabs(x) <= 0x1p53 && x == floor(x) && (x != 0 || !signbit(x)))
        return script_integer_text((int64_t)x, room);
    script_limit_charge(L, FRACTION_COST);
    snprintf(room, NUMBER_ROOM, "%.17g", isnan(x) ? fabs(x) : x);
    return BYTES(room);
}

/* ---- Replies ---- */

/* Returns a string of the table at `index`, which keeps it alive. Its data is NULL if there is none. */
static struct bytes field_of(lua_State *L, int index, int name)
{
    lua_pushvalue(L, name);
    lua_rawget(L, index);
    struct bytes text = lua_isnil(L, -1) ? (struct bytes){ 0 } : script_app_bytes(L, -1);
    lua_pop(L, 1);
    return text;
}

static void put_reply(lua_State *L, struct buf *out, int index);

static void put_table(lua_State *L, struct buf *out, int index)
{
    luaL_checkstack(L, 2, "a reply");
    struct bytes kind = field_of(L, index, KIND), line = field_of(L, index, LINE),
                 text = field_of(L, index, TEXT);
    lua_pushvalue(L, COUNT);
    lua_rawget(L, index);
    int64_t written = lua_tointeger(L, -1);
    lua_pop(L, 1);
    if (text.data != NULL && written == 0) {
        put(L, out, text);
    } else if (line.data != NULL) {
        put(L, out, kind);
        put(L, out, line);
        put(L, out, BYTES("\r\n"));
    } else {
        int count = (int)lua_objlen(L, index);
        char first = kind.len > 0 ? (char)kind.data[0] : '*';
        script_limit_charge(L, ELEMENT_COST * (uint64_t)count);
        put_number(L, out, first, (written + count) / (first == '%' ? 2 : 1));
        put(L, out, text);
        for (int i = 1; i <= count; i++, lua_pop(L, 1)) {
            lua_rawgeti(L, index, i);
            put_reply(L, out, lua_gettop(L));
        }
    }
}

static void put_reply(lua_State *L, struct buf *out, int index)
{
    int type = lua_type(L, index);
    if (type == LUA_TSTRING) {
        put_bulk(L, out, script_app_bytes(L, index));
    } else if (type == LUA_TNUMBER) {
        lua_Number x = lua_tonumber(L, index);
        put_number(L, out, ':', x > -0x1p63 && x < 0x1p63 ? (int64_t)x : INT64_MIN);
    } else {
        luaL_checktype(L, index, LUA_TTABLE);
        put_table(L, out, index);
    }
}

int script_app_write_reply(lua_State *L)
{
    struct buf *out = &script_app_of(L)->text;
    lua_settop(L, REPLY);
    if (lua_istable(L, REPLY)) {
        lua_pushliteral(L, "kind");
        lua_pushliteral(L, "line");
        lua_pushliteral(L, "text");
        lua_pushliteral(L, "count");
    }
    buf_clear(out);
    put_reply(L, out, REPLY);
    push_written(L, out);
    return 1;
}

/* ---- Rows ---- */

int script_app_write_rows(lua_State *L)
{
    static const char *const seconds[] = { "none", "value", "score", "pair", NULL };
    enum { NONE, VALUE, SCORE, PAIR } second = luaL_checkoption(L, 5, "none", seconds);
    size_t skipped = (size_t)luaL_optinteger(L, 3, 0), name_max = (size_t)luaL_checkinteger(L, 4);
    struct script_app_page page = script_app_scan(L);
    struct buf *out = &script_app_of(L)->text;
    char room[NUMBER_ROOM];
    assert(second < SCORE || skipped >= sizeof(double));
    script_limit_charge(L, ELEMENT_COST * page.count);
    buf_clear(out);
    for (const struct txn_item *row = page.items; row < page.items + page.count; row++) {
        if (skipped > 0 && (row->key.len < skipped || row->key.len - skipped > name_max))
            return 0;
        if (second == PAIR)
            put_number(L, out, '*', 2);
        if (skipped > 0)
            put_bulk(L, out, bytes_from(row->key.data + skipped, row->key.len - skipped));
        struct bytes text = row->value;
        if (second >= SCORE)
            text =
                number_text(L, script_app_score_of(row->key.data + skipped - sizeof(double)), room);
        if (second == PAIR) {
            put(L, out, BYTES(","));
            put(L, out, text);
            put(L, out, BYTES("\r\n"));
        } else if (second != NONE) {
            put_bulk(L, out, text);
        }
    }
    push_written(L, out);
    lua_pushinteger(L, (lua_Integer)page.count);
    script_app_push_bytes(L, page.count > 0 ? page.items[page.count - 1].key : BYTES(""));
    lua_pushboolean(L, page.is_cut);
    return 4;
}

/* ---- Strings ---- */

/* Returns the row of the head of a key in the list at `index`, valid until the next one. Empty: the key is too long. */
static struct bytes head_at(lua_State *L, int index, int place)
{
    struct buf *row = &script_app_of(L)->packed;
    lua_rawgeti(L, index, place);
    script_app_head_row(row, script_app_bytes(L, -1));
    lua_pop(L, 1);
    return buf_bytes(row);
}

int script_app_write_strings(lua_State *L)
{
    enum { COMMAND = 1, NULL_REPLY, FIRST = 2 };
    enum { STRINGS_BYTES = 1 << 20 }; /* beyond them a copy costs more memory than it saves time */
    enum { AHEAD = 64 };              /* keys that are fetched together */
    luaL_checktype(L, COMMAND, LUA_TTABLE);
    luaL_checkstring(L, NULL_REPLY);
    struct script_app *app = script_app_of(L);
    struct txn_draft *draft = app->run.call->draft;
    int place = FIRST, last = (int)lua_objlen(L, COMMAND);
    err_t rc = ERR_OK;
    uint64_t paused_at = script_limit_pause(app->state); /* rows have their own limit */
    buf_clear(&app->text);
    for (; place <= last && app->text.len < STRINGS_BYTES; place++) {
        bool announces = (place - FIRST) % AHEAD == 0;
        for (int i = place; announces && i <= last && i < place + AHEAD; i++)
            txn_draft_will_read(draft, head_at(L, COMMAND, i));
        struct bytes row = head_at(L, COMMAND, place);
        struct txn_item item;
        if (row.len == 0 ||
            (rc = txn_draft_get(draft, row, /* before */ false, &item, &app->error)) != ERR_OK ||
            !script_app_head_is_plain(item.value))
            break;
        item.found ? put_bulk(L, &app->text, item.value)
                   : put(L, &app->text, script_app_bytes(L, NULL_REPLY));
    }
    script_limit_resume(app->state, paused_at);
    script_app_check_draft(L, app, rc);
    script_limit_charge(L, KEY_COST * (uint64_t)(place - FIRST) + app->text.len / 256);
    push_written(L, &app->text);
    lua_pushinteger(L, place - FIRST);
    return 2;
}

/* ---- Arguments ---- */

int script_app_to_strings(lua_State *L)
{
    int count = lua_gettop(L);
    char room[NUMBER_ROOM];
    script_integer whole;
    script_limit_charge(L, ELEMENT_COST * (uint64_t)count);
    lua_createtable(L, count, 0);
    for (int i = 1; i <= count; i++) {
        int type = lua_type(L, i);
        if (type == LUA_TSTRING)
            lua_pushvalue(L, i);
        else if (type == LUA_TNUMBER)
            script_app_push_bytes(L, number_text(L, lua_tonumber(L, i), room));
        else if (script_integer_from(L, i, &whole))
            script_app_push_bytes(L, script_integer_text(whole, room));
        else
            return 0;
        lua_rawseti(L, -2, i);
    }
    return 1;
}
