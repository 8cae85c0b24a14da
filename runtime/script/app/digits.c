/* The setting `exact_numbers`: a number becomes a text that reads back as the same number. LuaJIT writes 14 digits.
 *
 * The sandbox's functions ask script_app_spell(), or rounded.c while the setting has no value. The operator `..` asks
 * nobody, so each chain of it becomes a call before a file is compiled. All lines keep their numbers, and the last
 * argument names the operands for errors:
 *
 *   'account/' .. id .. '/' .. n + 1
 *   (FUNCTION('account/', id, '/', n + 1, ',id,,,')) */
#include "app_int.h"

#include <ctype.h>
#include <math.h>

#include "base/must.h"
#include "sandbox/lexer.h"
#include "sandbox/sandbox.h"

/* The sign U+2025, two dots. Lua takes it for a name, and no variable of an app will hide it. */
#define FUNCTION "\xe2\x80\xa5"
enum { CALL_COST = 2 }; /* instructions that a call has more than the operator */
enum { FRACTION_COST = 300, DEPTH_MAX = 256 }; /* LuaJIT compiles 200 levels */

void script_app_spell(lua_State *L, int index)
{
    struct script_app *app = script_app_of(L);
    char room[SCRIPT_INTEGER_ROOM];
    script_integer whole;
    lua_Number x = lua_tonumber(L, index);
    if (app->run.is_trusted || !isfinite(x)) /* scripts of EVAL keep the numbers of Redis */
        return;
    if (x != 0 && fabs(x) < 1e14 &&
        x == floor(x)) /* Lua writes the same, and needs no new string */
        return;
    if (script_integer_from(L, index, &whole)) {
        script_app_push_bytes(L, script_integer_text(whole, room));
    } else {
        script_limit_charge(L, FRACTION_COST);
        buf_clear(&app->text);
        if (x == floor(x) && fabs(x) < 0x1p64) /* like the equal i64; JSON would add ".0" */
            must_printf(&app->text, "%.0f", x);
        else
            script_app_number_text(x, &app->text);
        script_app_push_bytes(L, buf_bytes(&app->text));
    }
    lua_replace(L, index < 0 ? index - 1 : index);
}

/* Raises Lua's error for the operand at `index`. The names are at index 1. */
static void refuse_operand(lua_State *L, int index)
{
    const char *name = luaL_checkstring(L, 1), *type = luaL_typename(L, index);
    for (int i = 2; i < index && strchr(name, ',') != NULL; i++)
        name = strchr(name, ',') + 1;
    int len = (int)strcspn(name, ",");
    if (len == 0)
        script_app_raise(L, "attempt to concatenate a %s value", type);
    script_app_raise(L, "attempt to concatenate '%.*s' (a %s value)", len, name, type);
}

/* Works from the right, like `..`. Only numbers that meet no metamethod become text. */
static int l_join(lua_State *L)
{
    struct script_state *s = script_state_of(L);
    luaL_checkany(L, 3);
    s->instructions -= s->instructions >= CALL_COST ? CALL_COST : 0;
    lua_insert(L, 1);
    for (int top = lua_gettop(L); top > 2; top = lua_gettop(L)) {
        int texts = 0;
        while (texts < top - 1 && lua_isstring(L, top - texts))
            texts++;
        if (texts >= 2) {
            for (int i = 0; i < texts; i++)
                script_sandbox_spell(L, top - i);
            lua_concat(L, texts);
        } else if (luaL_getmetafield(L, top - 1, "__concat") ||
                   luaL_getmetafield(L, top, "__concat")) {
            script_limit_check_depth(L);
            lua_insert(L, top - 1);
            lua_call(L, 2, 1);
        } else {
            refuse_operand(L, lua_isstring(L, top - 1) ? top : top - 1);
        }
    }
    return 1;
}

void script_app_digits_open(lua_State *L)
{
    lua_pushcfunction(L, l_join);
    lua_setfield(L, -2, FUNCTION);
}

/* ---- Finding the chains ---- */

/* One level of brackets or blocks. Its operand is the tokens that bind tighter than `..`. */
struct level {
    enum { EMPTY, INCOMPLETE, CALLABLE, COMPLETE } state; /* of the operand */
    size_t begin;                                         /* of the operand, in `out` */
    struct token last;
    struct buf names; /* of the operands before it; empty outside of a chain */
};

struct rewriter {
    struct buf *out;
    const uint8_t *copied; /* the source before this is in `out` */
    struct level levels[DEPTH_MAX], *at;
};

static void copy_until(struct rewriter *r, const uint8_t *end)
{
    must_append(r->out, bytes_from(r->copied, (size_t)(end - r->copied)));
    r->copied = end;
}

static void end_operand(struct level *l)
{
    must_append(&l->names, l->last.kind == NAME ? l->last.text : BYTES(""));
    must_append(&l->names, BYTES(","));
}

/* The outer parentheses prevent a tail call, after which an error would have no line. */
static void take_dots(struct rewriter *r, struct token t)
{
    struct bytes call = BYTES("(" FUNCTION "(");
    struct level *l = r->at;
    if (l->names.len == 0) {
        size_t operand_len = r->out->len - l->begin;
        must_append(r->out, call);
        memmove(r->out->data + l->begin + call.len, r->out->data + l->begin, operand_len);
        memcpy(r->out->data + l->begin, call.data, call.len);
    }
    end_operand(l);
    copy_until(r, t.text.data);
    must_append(r->out, BYTES(", "));
    r->copied += t.text.len;
    l->state = EMPTY;
}

static void end_chain(struct rewriter *r, struct token next)
{
    struct level *l = r->at;
    if (l->names.len > 0) {
        end_operand(l);
        /* a statement that begins with a parenthesis would call the chain */
        must_printf(r->out, ", '%.*s'))%s", (int)l->names.len, (const char *)l->names.data,
                    lexer_is(&next, "(") ? ";" : "");
    }
    buf_clear(&l->names);
    l->state = EMPTY;
}

static void extend_operand(struct rewriter *r, struct token t)
{
    copy_until(r, t.text.data);
    r->at->begin = r->at->state == EMPTY ? r->out->len : r->at->begin;
    r->at->last = t;
}

/* A block counts as a value, though only that of a function can be an operand. */
static void take_token(struct rewriter *r, struct token t)
{
    struct level *l = r->at;
    bool is_bracket = lexer_is_among(&t, "( { [ "), is_suffix = is_bracket || lexer_is_string(&t);
    bool opens = is_bracket || lexer_is_among(&t, "function do if ");
    if (lexer_is(&t, "..") && l->state != EMPTY) {
        take_dots(r, t);
    } else if (lexer_is_among(&t, ") } ] end ") && l > r->levels) {
        end_chain(r, t);
        r->at--;
    } else if (lexer_is_among(&t, "+ - * / % ^ # . : not ")) {
        extend_operand(r, t);
        l->state = INCOMPLETE;
    } else if (opens || is_suffix || t.kind == NAME || isdigit(t.text.data[0]) ||
               lexer_is_among(&t, "... nil true false ")) {
        if (l->state == COMPLETE || (l->state == CALLABLE && !is_suffix))
            end_chain(r, t); /* the next statement begins */
        extend_operand(r, t);
        l->state =
            l->state == CALLABLE || t.kind == NAME || lexer_is(&t, "(") ? CALLABLE : COMPLETE;
        if (opens && l + 1 < r->levels + DEPTH_MAX)
            r->at++;
    } else {
        end_chain(r, t);
    }
    copy_until(r, t.text.data + t.text.len);
}

void script_app_wrap_operands(struct bytes text, struct buf *out)
{
    struct rewriter r = { .out = out, .copied = text.data };
    struct lexer l = { text.data, text.data + text.len, 1 };
    struct token t;
    r.at = r.levels;
    buf_clear(out);
    lexer_skip_first_line(&l);
    while ((t = script_next_token(&l)).kind != END)
        take_token(&r, t);
    end_chain(&r, t);
    copy_until(&r, l.end);
    for (size_t i = 0; i < DEPTH_MAX; i++)
        buf_free(&r.levels[i].names);
}
