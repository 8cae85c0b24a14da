/* The inner loops of lua/redis/blocks.lua, for 'redis.native': they pass changes on to the parts of a node, and find a
 * part. That file explains the tree, and has the formats PART and CHANGE. Lua decodes only nodes that it rearranges. */
#include "app_int.h"

#include <assert.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"

enum { LOAD_BYTES = 16 };  /* as in blocks.change() */
enum { PART_BYTES = 22 };  /* without the texts of its fence and changes */
enum { CHANGE_BYTES = 3 }; /* without its place */

struct part {
    uint32_t count, weight, id, load;
    struct bytes fence, changes;
    size_t added;  /* bytes of new changes that wait beside it */
    uint8_t *room; /* for them, in the result */
};

struct node {
    struct part *parts;
    size_t count;
};

struct change {
    uint8_t weight; /* 0: the row is gone */
    struct bytes place;
};

static bool take_place(struct bytes *in, struct bytes *ret)
{
    uint16_t len;
    return take_u16_be(in, &len) && take_bytes(in, len, ret);
}

static bool take_change(struct bytes *in, struct change *ret)
{
    return take_u8(in, &ret->weight) && take_place(in, &ret->place);
}

static bool read_parts(struct node *node, struct bytes in)
{
    do {
        struct part *p = &node->parts[node->count++];
        uint32_t len;
        if (!take_u32_be(&in, &p->count) || !take_u32_be(&in, &p->weight) ||
            !take_u32_be(&in, &p->id) || !take_u32_be(&in, &p->load) ||
            !take_place(&in, &p->fence) || !take_u32_be(&in, &len) ||
            !take_bytes(&in, len, &p->changes))
            return false;
    } while (in.len > 0);
    return true;
}

/* Never looks at the first fence, which a change may lower. */
static struct part *locate(const struct node *node, struct bytes place)
{
    size_t at =
        array_search(i, node->count - 1, bytes_compare(place, node->parts[i + 1].fence) >= 0);
    return &node->parts[at];
}

/* Saturates, because the weight of a block that nobody has read is the greatest number. */
static void add(uint32_t *n, int64_t more)
{
    int64_t sum = *n + more;
    *n = sum < 0 ? 0 : sum > UINT32_MAX ? UINT32_MAX : (uint32_t)sum;
}

static bool count_changes(struct node *node, struct bytes in)
{
    for (struct change c; in.len > 0;) {
        if (!take_change(&in, &c))
            return false;
        struct part *p = locate(node, c.place);
        if (bytes_compare(c.place, p->fence) < 0)
            p->fence = c.place;
        add(&p->count, c.weight > 0 ? 1 : -1);
        if (p->id == 0) {
            add(&p->weight, c.weight > 0 ? c.weight : -1);
        } else {
            add(&p->load, (c.weight > 0 ? c.weight : 1) + (int64_t)c.place.len / LOAD_BYTES);
            p->added += CHANGE_BYTES + c.place.len;
        }
    }
    return true;
}

static void put_place(uint8_t **at, struct bytes place)
{
    put_u16_be(at, (uint16_t)place.len);
    put_bytes(at, place);
}

/* Returns the end of what it has written. */
static uint8_t *write_parts(struct node *node, struct bytes changes, uint8_t *at)
{
    for (struct part *p = node->parts; p < node->parts + node->count; p++) {
        put_u32_be(&at, p->count);
        put_u32_be(&at, p->weight);
        put_u32_be(&at, p->id);
        put_u32_be(&at, p->load);
        put_place(&at, p->fence);
        put_u32_be(&at, (uint32_t)(p->changes.len + p->added));
        put_bytes(&at, p->changes);
        p->room = at;
        at += p->added;
    }
    for (struct change c; take_change(&changes, &c);) {
        struct part *p = locate(node, c.place);
        if (p->id != 0) {
            put_u8(&p->room, c.weight);
            put_place(&p->room, c.place);
        }
    }
    return at;
}

static struct part extremes_of(const struct node *node)
{
    struct part x = node->parts[0];
    for (const struct part *p = node->parts; p < node->parts + node->count; p++) {
        x.count = p->count < x.count ? p->count : x.count;
        x.weight = p->weight > x.weight ? p->weight : x.weight;
        x.load = p->load > x.load ? p->load : x.load;
    }
    return x;
}

/* Returns the parts of a node, with the changes counted. They are valid until the app next uses its buffer `packed`. */
static struct node open_node(lua_State *L, struct bytes text, struct bytes changes)
{
    struct buf *room = &script_app_of(L)->packed;
    size_t bytes = (text.len / PART_BYTES + 1) * sizeof(struct part);
    script_limit_charge(L, text.len / PART_BYTES + changes.len / 8);
    buf_clear(room);
    struct node node = { .parts = memset(must_have(buf_reserve(room, bytes)), 0, bytes) };
    if (!read_parts(&node, text) || !count_changes(&node, changes))
        luaL_error(L, "the counts of a sorted set are damaged");
    return node;
}

int script_app_pass_on(lua_State *L)
{
    luaL_checkstring(L, 1);
    luaL_checkstring(L, 2);
    struct bytes text = script_app_bytes(L, 1), changes = script_app_bytes(L, 2);
    size_t room = text.len + 2 * changes.len; /* a place may also become the first fence */
    uint8_t *out = lua_newuserdata(L, room);
    struct node node = open_node(L, text, changes);
    const uint8_t *end = write_parts(&node, changes, out);
    assert(end <= out + room);
    struct part extremes = extremes_of(&node);
    script_app_push_bytes(L, bytes_from(out, (size_t)(end - out)));
    lua_pushnumber(L, extremes.count);
    lua_pushnumber(L, extremes.weight);
    lua_pushnumber(L, extremes.load);
    return 4;
}

/* Returns the part that has the row with `rank` rows below it, or else the last one. */
static struct part *part_with(const struct node *node, lua_Number rank)
{
    struct part *p = node->parts;
    for (; p < node->parts + node->count - 1 && rank >= p->count; p++)
        rank -= p->count;
    return p;
}

/* Pushes all changes that wait beside a part. */
static void push_changes(lua_State *L, const struct node *node, const struct part *p,
                         struct bytes changes)
{
    struct buf *all = &script_app_of(L)->text;
    buf_clear(all);
    must_append(all, p->changes);
    struct change c;
    for (const uint8_t *at = changes.data; p->added > 0 && take_change(&changes, &c);
         at = changes.data)
        if (locate(node, c.place) == p)
            must_append(all, bytes_from(at, (size_t)(changes.data - at)));
    script_app_push_bytes(L, buf_bytes(all));
}

int script_app_find_part(lua_State *L)
{
    enum { TEXT = 1, CHANGES, TARGET };
    luaL_checkstring(L, TEXT);
    luaL_checkstring(L, CHANGES);
    bool is_place = lua_type(L, TARGET) == LUA_TSTRING;
    lua_Number rank = is_place ? 0 : luaL_checknumber(L, TARGET), before = 0;
    struct bytes text = script_app_bytes(L, TEXT), changes = script_app_bytes(L, CHANGES);
    struct node node = open_node(L, text, changes);
    const struct part *p =
        is_place ? locate(&node, script_app_bytes(L, TARGET)) : part_with(&node, rank);
    for (const struct part *earlier = node.parts; earlier < p; earlier++)
        before += earlier->count;
    lua_pushnumber(L, before);
    lua_pushnumber(L, p->count);
    lua_pushnumber(L, p->id);
    push_changes(L, &node, p, changes);
    script_app_push_bytes(L, p->fence);
    p + 1 < node.parts + node.count ? script_app_push_bytes(L, p[1].fence) : lua_pushnil(L);
    return 6;
}
