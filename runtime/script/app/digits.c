/* The setting `exact_numbers`: a number becomes a text that reads back as the same number. LuaJIT writes 14 digits.
 *
 * The sandbox's functions ask script_app_spell(). The operator `..` asks nobody, so its operands are put into calls
 * before a file is compiled. All lines keep their numbers:
 *
 *   'account/' .. id .. '/' .. n + 1
 *   'account/' .. __digits(id, 'id') .. '/' .. __digits(n + 1, nil) */
#include "app_int.h"

#include <ctype.h>
#include <math.h>

#include "base/must.h"
#include "sandbox/lexer.h"

#define FUNCTION "__digits"
enum { FRACTION_COST = 300, DEPTH_MAX = 256 }; /* LuaJIT compiles 200 levels of brackets */

void script_app_spell(lua_State *L, int index)
{
    struct script_app *app = script_app_of(L);
    char room[SCRIPT_INTEGER_ROOM];
    script_integer whole;
    lua_Number x = lua_tonumber(L, index);
    if (app->run.is_trusted || !isfinite(x)) /* scripts of EVAL keep the numbers of Redis */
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

/* The second argument is the operand's name, which Lua's own error would no longer have. */
static int l_digits(lua_State *L)
{
    int type = lua_type(L, 1);
    if (type == LUA_TNUMBER)
        script_app_spell(L, 1);
    else if ((type == LUA_TNIL || type == LUA_TBOOLEAN) && lua_isstring(L, 2))
        script_app_raise(L, "attempt to concatenate '%.100s' (a %s value)", lua_tostring(L, 2),
                         lua_typename(L, type));
    lua_settop(L, 1);
    return 1;
}

void script_app_digits_open(lua_State *L)
{
    lua_pushcfunction(L, l_digits);
    lua_setfield(L, -2, FUNCTION);
}

/* ---- Finding the operands ---- */

/* marks on the bytes of the source */
enum { BEGINS = 1, ENDS = 2, ENDS_WITH_NAME = 4, NEEDS_SEMICOLON = 8 };

/* Tokens that bind tighter than `..`, within one level of brackets. */
struct operand {
    enum { EMPTY, INCOMPLETE, CALLABLE, COMPLETE } state;
    const uint8_t *begin; /* NULL: it has a function's body, and is left alone */
    struct token last;
    bool follows_dots;
};

struct finder {
    const uint8_t *source;
    uint8_t *marks;
    struct operand levels[DEPTH_MAX], *at;
};

static void end_operand(struct finder *f, bool precedes_dots)
{
    const struct operand *o = f->at;
    bool is_literal = lexer_is_string(&o->last) && o->last.text.data == o->begin;
    if ((o->follows_dots || precedes_dots) && o->state >= CALLABLE && o->begin != NULL &&
        !is_literal) {
        f->marks[o->begin - f->source] |= BEGINS;
        f->marks[o->last.text.data + o->last.text.len - f->source] |=
            o->last.kind == NAME ? ENDS_WITH_NAME : ENDS;
    }
    *f->at = (struct operand){ .follows_dots = precedes_dots };
}

static void extend(struct operand *o, struct token t)
{
    o->begin = o->state == EMPTY ? t.text.data : o->begin;
    o->last = t;
}

static void take_token(struct finder *f, struct token t)
{
    struct operand *o = f->at;
    bool opens = lexer_is_among(&t, "( { [ "), is_suffix = opens || lexer_is_string(&t);
    if (lexer_is_among(&t, ") } ] ") && o > f->levels) {
        end_operand(f, false);
        (--f->at)->last = t;
    } else if (lexer_is_among(&t, "+ - * / % ^ # . : not ")) {
        extend(o, t);
        o->state = INCOMPLETE;
    } else if (is_suffix || t.kind == NAME || isdigit(t.text.data[0]) ||
               lexer_is_among(&t, "... nil true false ")) {
        if (o->state == COMPLETE && o->follows_dots && opens) /* or it would call the operand */
            f->marks[t.text.data - f->source] |= NEEDS_SEMICOLON;
        if (o->state == COMPLETE || (o->state == CALLABLE && !is_suffix))
            end_operand(f, false); /* the next statement begins */
        extend(o, t);
        o->state =
            o->state == CALLABLE || t.kind == NAME || lexer_is(&t, "(") ? CALLABLE : COMPLETE;
        if (opens && o + 1 < f->levels + DEPTH_MAX)
            *++f->at = (struct operand){ 0 };
    } else {
        end_operand(f, lexer_is(&t, ".."));
        o->state = lexer_is(&t, "end") ? COMPLETE : EMPTY;
    }
}

static struct bytes name_before(struct bytes text, size_t end)
{
    size_t i = end;
    while (i > 0 &&
           (isalnum(text.data[i - 1]) || text.data[i - 1] == '_' || text.data[i - 1] > 127))
        i--;
    return bytes_from(text.data + i, end - i);
}

void script_app_wrap_operands(struct bytes text, struct buf *out)
{
    struct finder f = { .source = text.data, .marks = must_calloc(text.len + 1, 1) };
    struct lexer l = { text.data, text.data + text.len, 1 };
    f.at = f.levels;
    while (l.at < l.end && text.data[0] == '#' && *l.at != '\n' && *l.at != '\r')
        l.at++; /* Lua skips such a first line */
    for (struct token t = script_next_token(&l); t.kind != END; t = script_next_token(&l))
        take_token(&f, t);
    end_operand(&f, false);
    buf_clear(out);
    for (size_t i = 0, copied = 0; i <= text.len; i++) {
        if (f.marks[i] == 0 && i < text.len)
            continue;
        must_append(out, bytes_from(text.data + copied, i - copied));
        copied = i;
        if (f.marks[i] & ENDS_WITH_NAME) {
            struct bytes name = name_before(text, i);
            must_printf(out, ", '%.*s')", (int)name.len, (const char *)name.data);
        }
        must_append(out, BYTES(f.marks[i] & ENDS ? ", nil)" : ""));
        must_append(out, BYTES(f.marks[i] & NEEDS_SEMICOLON ? ";" : ""));
        must_append(out, BYTES(f.marks[i] & BEGINS ? " " FUNCTION "(" : ""));
    }
    free(f.marks);
}
