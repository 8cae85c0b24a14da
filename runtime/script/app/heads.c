/* The heads of Redis keys, and the loop of lua/redis/keyspace.lua over a page of rows. */
#include "script/heads.h"

#include "app_int.h"
#include "base/codec.h"
#include "base/keys.h"
#include "base/must.h"

enum { ESCAPED_ZERO = 255, PACKED_MARK = 255 };
enum { ROW_COST = 4 }; /* instructions */
enum { FEW = 32 };     /* elements: to read past so many is cheaper than another round trip */

void script_app_head_row(struct buf *row, struct bytes key)
{
    buf_clear(row);
    if (key.len > KEYS_LEN_MAX)
        return;
    uint8_t *at = must_have(buf_reserve(row, 2 * key.len + 2));
    for (size_t i = 0; i < key.len; i++)
        if ((*at++ = key.data[i]) == 0)
            *at++ = ESCAPED_ZERO;
    at[0] = at[1] = 0;
    size_t len = (size_t)(at + 2 - row->data);
    row->len = len <= KEYS_LEN_MAX ? len : 0;
}

size_t script_app_head_length(struct bytes row)
{
    for (size_t i = 0; i + 1 < row.len; i++)
        if (row.data[i] == 0 && row.data[i + 1] != ESCAPED_ZERO)
            return row.data[i + 1] == 0 ? i + 2 : 0;
    return 0;
}

/* Advances `text` behind its next space. Returns the number with which it began. */
static uint64_t take_word(struct bytes *text)
{
    uint64_t number = 0;
    bool is_number = true;
    for (uint8_t c; take_u8(text, &c) && c != ' ';) {
        is_number = is_number && c >= '0' && c <= '9';
        number = is_number ? 10 * number + (c - '0') : number;
    }
    return number;
}

struct script_app_head script_app_head_decode(struct bytes value)
{
    struct script_app_head head = { 0 };
    if (script_app_head_is_plain(value))
        return head;
    bool is_hash = value.len > 1 && value.data[1] == 'h';
    take_word(&value); /* the mark, the type and the generation */
    head.expires_ms = take_word(&value);
    head.count = take_word(&value);
    head.has_deadlines = is_hash && value.len > 0 && value.data[0] != PACKED_MARK;
    return head;
}

/* ---- native.scan_heads() ---- */

static void push_key(lua_State *L, struct bytes row)
{
    struct buf *key = &script_app_of(L)->text;
    buf_clear(key);
    uint8_t *at = must_have(buf_reserve(key, row.len));
    for (size_t i = 0; i + 2 < row.len; i++)
        if ((*at++ = row.data[i]) == 0)
            i++;
    script_app_push_bytes(L, bytes_from(key->data, (size_t)(at - key->data)));
}

static void push_row(lua_State *L, const struct txn_item *row)
{
    lua_createtable(L, 2, 0);
    script_app_push_bytes(L, row->key);
    lua_rawseti(L, -2, 1);
    script_app_push_bytes(L, row->value);
    lua_rawseti(L, -2, 2);
}

static void set_number(lua_State *L, const char *name, size_t number)
{
    lua_pushinteger(L, (lua_Integer)number);
    lua_setfield(L, -2, name);
}

int script_app_scan_heads(lua_State *L)
{
    static const char *const details[] = { "count", "key", "head", NULL };
    enum { COUNT, KEY, HEAD } detail = luaL_checkoption(L, 3, NULL, details);
    struct script_app_page page = script_app_scan(L);
    uint64_t now_ms = script_app_now_ms(script_app_of(L));
    struct bytes small = { 0 }; /* the row of the last head, if it has few elements */
    size_t heads = 0, listed = 0, elements = 0, bytes = 0;
    script_limit_charge(L, ROW_COST * page.count);
    lua_newtable(L);
    for (const struct txn_item *row = page.items; row < page.items + page.count; row++) {
        bytes += row->key.len + row->value.len;
        if (script_app_head_length(row->key) != row->key.len) {
            elements += small.len > 0 && bytes_starts_with(row->key, small);
            continue;
        }
        struct script_app_head head = script_app_head_decode(row->value);
        bool may_be_over = script_app_head_may_be_over(&head, now_ms);
        small = head.count <= FEW ? row->key : (struct bytes){ 0 };
        heads++;
        if (detail == COUNT && !may_be_over)
            continue;
        detail == HEAD || may_be_over ? push_row(L, row) : push_key(L, row->key);
        lua_rawseti(L, -2, (int)++listed);
    }
    set_number(L, "rows", page.count);
    set_number(L, "heads", heads);
    set_number(L, "elements", elements);
    set_number(L, "bytes", bytes);
    script_app_push_bytes(L, page.count > 0 ? page.items[page.count - 1].key : BYTES(""));
    lua_pushboolean(L, page.is_cut);
    return 3;
}
