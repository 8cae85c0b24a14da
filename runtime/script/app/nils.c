/* A Lua table cannot hold nil, so the range { tenant, user } with a nil user looks like { tenant }, and a caller's
 * { "city": null } like no change. An app with tables therefore notes where a table has lost a nil, and lua/app/tables
 * asks for that in `native.nils`.
 *
 * values.c notes the nulls of arguments. A list in the source becomes a call before its file is compiled, unless its
 * last element cannot be nil, or may stand for no value. All lines keep their numbers:
 *
 *   { tenant, user, limit = 20 }
 *   (FUNCTION({ tenant, user, limit = 20 }, 2)) */
#include "app_int.h"

#include <ctype.h>

#include "base/must.h"
#include "sandbox/lexer.h"

/* The sign U+2026, three dots. Lua takes it for a name, and no variable of an app will hide it. */
#define FUNCTION "\xe2\x80\xa6"
enum { DEPTH_MAX = 256 }; /* LuaJIT compiles 200 levels */

void script_app_note_nil(lua_State *L, int table, int key)
{
    lua_rawgeti(L, LUA_REGISTRYINDEX, script_app_of(L)->refs.nils);
    lua_pushvalue(L, table);
    lua_pushvalue(L, key);
    lua_rawset(L, -3);
    lua_pop(L, 1);
}

static int l_list(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_rawgeti(L, 1, luaL_checkint(L, 2));
    if (lua_isnil(L, -1))
        script_app_note_nil(L, 1, 2);
    lua_settop(L, 1);
    return 1;
}

void script_app_nils_open(lua_State *L, struct script_app *app)
{
    lua_newtable(L);
    lua_createtable(L, 0, 1);
    lua_pushliteral(L, "k");
    lua_setfield(L, -2, "__mode");
    lua_setmetatable(L, -2);
    app->refs.nils = luaL_ref(L, LUA_REGISTRYINDEX);
    lua_pushcfunction(L, l_list);
    lua_setfield(L, -2, FUNCTION);
}

/* ---- Finding the lists ---- */

/* One level of brackets or blocks. Only that of a table constructor is used. */
struct level {
    size_t begin;     /* in `out`, directly behind the token before it */
    bool is_argument; /* as in f { x } */
    unsigned count;   /* of elements without a key */
    bool may_end_in_nil;
    enum { NONE, DOUBTFUL, SURE, KEYED } element; /* the current one */
};

static void end_element(struct level *l)
{
    if (l->element == DOUBTFUL || l->element == SURE) {
        l->count++;
        l->may_end_in_nil = l->element == DOUBTFUL;
    }
    l->element = NONE;
}

static void extend_element(struct level *l, const struct token *t)
{
    bool is_literal =
        lexer_is_string(t) || isdigit(t->text.data[0]) || lexer_is_among(t, "{ function ");
    if (lexer_is_among(t, ", ; } "))
        end_element(l);
    else if (lexer_is(t, "=") || l->element == KEYED)
        l->element = KEYED;
    else if (lexer_is_among(t, "... unpack select "))
        l->element = SURE;
    else if (l->element == NONE)
        l->element = is_literal ? SURE : DOUBTFUL;
}

/* `out` ends with the list. A statement that begins with a parenthesis would call it. */
static void wrap(struct buf *out, const struct level *l, const struct token *next)
{
    struct bytes call = BYTES("(" FUNCTION "(");
    size_t len = out->len - l->begin;
    must_append(out, call);
    memmove(out->data + l->begin + call.len, out->data + l->begin, len);
    memcpy(out->data + l->begin, call.data, call.len);
    must_printf(out, ", %u))%s", l->count, !l->is_argument && lexer_is(next, "(") ? ";" : "");
}

void script_app_wrap_lists(struct bytes text, struct buf *out)
{
    struct level levels[DEPTH_MAX] = { 0 }, *l = levels;
    struct lexer lexer = { text.data, text.data + text.len, 1 };
    const uint8_t *copied = text.data;
    buf_clear(out);
    lexer_skip_first_line(&lexer);
    for (struct token last = { .kind = END }, t = script_next_token(&lexer), next; t.kind != END;
         last = t, t = next) {
        size_t begin = out->len;
        next = script_next_token(&lexer);
        must_append(out, bytes_from(copied, (size_t)(t.text.data + t.text.len - copied)));
        copied = t.text.data + t.text.len;
        extend_element(l, &t);
        if (lexer_is_among(&t, "( { [ function do if ") && l + 1 < levels + DEPTH_MAX) {
            *++l = (struct level){ .begin = begin,
                                   .is_argument = last.kind == NAME || lexer_is_string(&last) ||
                                                  lexer_is_among(&last, ") ] } ") };
        } else if (lexer_is_among(&t, ") } ] end ") && l > levels) {
            if (lexer_is(&t, "}") && l->may_end_in_nil)
                wrap(out, l, &next);
            l--;
        }
    }
    must_append(out, bytes_from(copied, (size_t)(lexer.end - copied)));
}
