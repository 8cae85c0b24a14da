/* string.find, match, gmatch and gsub, with the patterns of Lua 5.1 (section 5.4.1 of its manual).
 *
 * Some patterns take exponential time, and the matcher in LuaJIT's library cannot be stopped. So this file has its own
 * matcher, whose every step counts as an instruction of the script. A hostile pattern ends when the script's budget is
 * used up. */
#include "limit.h"
#include "sandbox.h"

#include <ctype.h>

enum {
    CAPTURES_MAX = 32,
    DEPTH_MAX = 180,    /* limit of nested calls of match(), because each needs a C frame */
    OPEN = -1,          /* `len` of a capture whose ")" was not reached yet */
    POSITION = -2,      /* `len` of "()", which captures a position and no text */
    STEPS = 64,         /* this many steps are charged at once */
    PATTERN_BYTES = 64, /* reading so many bytes of a pattern costs one instruction */
};

/* The state of a search. Its pointers are borrowed from strings that stay on Lua's stack. */
struct matcher {
    lua_State *L;
    const char *begin, *end; /* the text that is searched */
    const char *pattern_end;
    /* depth: nested calls of match(); steps: not charged yet; captures: used elements of `capture` */
    int depth, steps, captures;
    struct {
        const char *at;
        ptrdiff_t len;
    } capture[CAPTURES_MAX];
};

/* Counts a step of the matcher. After STEPS steps, charges them to the script's budget. */
static void count_step(struct matcher *m)
{
    if (++m->steps == STEPS) {
        m->steps = 0;
        script_limit_charge(m->L, STEPS);
    }
}

/* ---- One item of a pattern ----------------------------------------------------------------- */

/* Returns the position after the "]" of a set. `p` is the position after its "[". */
static const char *end_of_set(struct matcher *m, const char *p)
{
    const char *begin = p;
    if (p < m->pattern_end && *p == '^')
        p++;
    do { /* a "]" that comes first is an ordinary character of the set */
        if (p < m->pattern_end && *p == '%')
            p++;
        if (p >= m->pattern_end)
            luaL_error(m->L, "malformed pattern: a set without \"]\"");
        p++;
    } while (p >= m->pattern_end || *p != ']');
    script_sandbox_charge(m->L, (uint64_t)(p - begin) / PATTERN_BYTES);
    return p + 1;
}

/* Returns the end of the item at `p`: a character, a class such as "%a", or a set. */
static const char *item_end(struct matcher *m, const char *p)
{
    if (*p == '[')
        return end_of_set(m, p + 1);
    if (*p != '%')
        return p + 1;
    if (p + 1 >= m->pattern_end)
        luaL_error(m->L, "malformed pattern: it ends with \"%%\"");
    return p + 2;
}

/* Returns true if the character belongs to the class; `name` is 'a' for "%a". A capital letter names the complement:
 * "%A" is every character that "%a" is not. A `name` that is no class, as in "%.", matches only itself. */
static bool in_class(unsigned char c, char name)
{
    bool belongs;
    switch (name | 0x20) { /* in lower case */
    case 'a':
        belongs = isalpha(c);
        break;
    case 'c':
        belongs = iscntrl(c);
        break;
    case 'd':
        belongs = isdigit(c);
        break;
    case 'l':
        belongs = islower(c);
        break;
    case 'p':
        belongs = ispunct(c);
        break;
    case 's':
        belongs = isspace(c);
        break;
    case 'u':
        belongs = isupper(c);
        break;
    case 'w':
        belongs = isalnum(c);
        break;
    case 'x':
        belongs = isxdigit(c);
        break;
    case 'z':
        belongs = c == 0;
        break;
    default:
        return name == (char)c;
    }
    return (name & 0x20) != 0 /* lower case */ ? belongs : !belongs;
}

/* Returns true if `c` is in a set. [p, end) is the text between "[" and "]". */
static bool in_set(struct matcher *m, unsigned char c, const char *p, const char *end)
{
    bool inverted = *p == '^';
    for (p += inverted; p < end; p++) {
        count_step(m);
        if (*p == '%' && p + 1 < end) {
            if (in_class(c, *++p))
                return !inverted;
        } else if (p + 2 < end && p[1] == '-') {
            if ((unsigned char)p[0] <= c && c <= (unsigned char)p[2])
                return !inverted;
            p += 2;
        } else if ((unsigned char)*p == c) {
            return !inverted;
        }
    }
    return inverted;
}

/* Returns true if the character at `s` matches the single item [p, end). */
static bool match_one(struct matcher *m, const char *s, const char *p, const char *end)
{
    count_step(m);
    if (s >= m->end)
        return false;
    unsigned char c = (unsigned char)*s;
    switch (*p) {
    case '.':
        return true;
    case '%':
        return isalpha((unsigned char)p[1]) ? in_class(c, p[1]) : p[1] == (char)c;
    case '[':
        return in_set(m, c, p + 1, end - 1);
    default:
        return *p == (char)c;
    }
}

/* ---- Matching ------------------------------------------------------------------------------ */

/* Like most functions of this section, matches the pattern from `p` on with the text from `s` on, and returns the end
 * of the match, or NULL. */
static const char *match(struct matcher *m, const char *s, const char *p);

/* Matches the item [p, end) as often as possible ("*", "+"), and then the rest of the pattern. */
static const char *match_longest(struct matcher *m, const char *s, const char *p, const char *end)
{
    ptrdiff_t n = 0;
    while (match_one(m, s + n, p, end))
        n++;
    for (; n >= 0; n--) {
        const char *rest = match(m, s + n, end + 1);
        if (rest != NULL)
            return rest;
    }
    return NULL;
}

/* Matches the item [p, end) as few times as possible ("-"), and then the rest of the pattern. */
static const char *match_shortest(struct matcher *m, const char *s, const char *p, const char *end)
{
    for (;; s++) {
        const char *rest = match(m, s, end + 1);
        if (rest != NULL)
            return rest;
        if (!match_one(m, s, p, end))
            return NULL;
    }
}

/* Begins a capture, and matches the rest of the pattern. `p` is after "(". */
static const char *begin_capture(struct matcher *m, const char *s, const char *p)
{
    bool position = p < m->pattern_end && *p == ')';
    if (m->captures == CAPTURES_MAX)
        luaL_error(m->L, "a pattern with more than %d captures", CAPTURES_MAX);
    m->capture[m->captures].at = s;
    m->capture[m->captures].len = position ? POSITION : OPEN;
    m->captures++;
    const char *rest = match(m, s, position ? p + 1 : p);
    if (rest == NULL)
        m->captures--;
    return rest;
}

/* Ends the last open capture, and matches the rest of the pattern. `p` is after ")". */
static const char *end_capture(struct matcher *m, const char *s, const char *p)
{
    int i = m->captures - 1;
    while (i >= 0 && m->capture[i].len != OPEN)
        i--;
    if (i < 0)
        luaL_error(m->L, "malformed pattern: \")\" without \"(\"");
    m->capture[i].len = s - m->capture[i].at;
    const char *rest = match(m, s, p);
    if (rest == NULL)
        m->capture[i].len = OPEN;
    return rest;
}

/* Matches "%b()": a text from "(" to the ")" that belongs to it. `p` is after "%b". Returns the end of this text, or
 * NULL. */
static const char *match_balanced(struct matcher *m, const char *s, const char *p)
{
    if (p + 1 >= m->pattern_end)
        luaL_error(m->L, "malformed pattern: \"%%b\" needs two characters");
    if (s >= m->end || *s != p[0])
        return NULL;
    size_t nesting = 1;
    for (const char *at = s + 1; at < m->end; at++) {
        count_step(m);
        if (*at == p[1]) {
            if (--nesting == 0)
                return at + 1;
        } else if (*at == p[0]) {
            nesting++;
        }
    }
    return NULL;
}

/* Matches "%f[set]": a position between a character outside of the set and one in the set. The characters before and
 * after the text are taken to be \0. */
static bool match_frontier(struct matcher *m, const char *s, const char *set, const char *end)
{
    unsigned char before = s == m->begin ? 0 : (unsigned char)s[-1];
    unsigned char after = s == m->end ? 0 : (unsigned char)*s;
    return !in_set(m, before, set, end) && in_set(m, after, set, end);
}

/* Matches "%1": the same text as that of an earlier capture. Returns the end of the text, or NULL. */
static const char *match_capture(struct matcher *m, const char *s, char digit)
{
    int i = digit - '1';
    if (i < 0 || i >= m->captures || m->capture[i].len == OPEN)
        luaL_error(m->L, "malformed pattern: no such capture as %%%c", digit);
    ptrdiff_t len = m->capture[i].len == POSITION ? 0 : m->capture[i].len;
    script_limit_charge_bytes(m->L, (size_t)len);
    bool same = m->end - s >= len && memcmp(m->capture[i].at, s, (size_t)len) == 0;
    return same ? s + len : NULL;
}

/* Matches the pattern from `p` on with the text from `s` on. Returns the end of the match, or NULL. */
static const char *match_rest(struct matcher *m, const char *s, const char *p)
{
    while (p < m->pattern_end) {
        count_step(m);
        if (*p == '(')
            return begin_capture(m, s, p + 1);
        if (*p == ')')
            return end_capture(m, s, p + 1);
        if (*p == '$' && p + 1 == m->pattern_end)
            return s == m->end ? s : NULL;
        if (*p == '%' && p + 1 < m->pattern_end && p[1] == 'b') {
            if ((s = match_balanced(m, s, p + 2)) == NULL)
                return NULL;
            p += 4;
            continue;
        }
        if (*p == '%' && p + 1 < m->pattern_end && p[1] == 'f') {
            if (p + 2 >= m->pattern_end || p[2] != '[')
                luaL_error(m->L, "malformed pattern: \"%%f\" needs a set");
            const char *end = end_of_set(m, p + 3);
            if (!match_frontier(m, s, p + 3, end - 1))
                return NULL;
            p = end;
            continue;
        }
        if (*p == '%' && p + 1 < m->pattern_end && isdigit((unsigned char)p[1])) {
            if ((s = match_capture(m, s, p[1])) == NULL)
                return NULL;
            p += 2;
            continue;
        }
        const char *end = item_end(m, p);
        char suffix = end < m->pattern_end ? *end : '\0';
        if (suffix == '*')
            return match_longest(m, s, p, end);
        if (suffix == '+')
            return match_one(m, s, p, end) ? match_longest(m, s + 1, p, end) : NULL;
        if (suffix == '-')
            return match_shortest(m, s, p, end);
        bool item_matches = match_one(m, s, p, end);
        if (suffix == '?') {
            const char *rest = item_matches ? match(m, s + 1, end + 1) : NULL;
            if (rest != NULL)
                return rest;
            p = end + 1;
            continue;
        }
        if (!item_matches)
            return NULL;
        s++;
        p = end;
    }
    return s;
}

/* Like match_rest(), with a limit for nested calls. */
static const char *match(struct matcher *m, const char *s, const char *p)
{
    if (++m->depth > DEPTH_MAX)
        luaL_error(m->L, "the pattern is too complex");
    const char *rest = match_rest(m, s, p);
    m->depth--;
    return rest;
}

/* Forgets all captures, and matches the pattern with the text from `s` on. Returns the end of the match, or NULL. */
static const char *match_at(struct matcher *m, const char *s, const char *p)
{
    m->depth = 0;
    m->captures = 0;
    return match(m, s, p);
}

/* ---- Captures as values -------------------------------------------------------------------- */

/* Pushes capture number `i`, counted from 0. If the pattern has no captures, number 0 is the whole match [s, end). */
static void push_capture(struct matcher *m, int i, const char *s, const char *end)
{
    if (i >= m->captures) {
        if (i != 0)
            luaL_error(m->L, "no such capture as %%%d", i + 1);
        lua_pushlstring(m->L, s, (size_t)(end - s));
        return;
    }
    ptrdiff_t len = m->capture[i].len;
    if (len == OPEN)
        luaL_error(m->L, "malformed pattern: a capture without \")\"");
    if (len == POSITION)
        lua_pushinteger(m->L, m->capture[i].at - m->begin + 1);
    else
        lua_pushlstring(m->L, m->capture[i].at, (size_t)len);
}

/* Pushes all captures. If there are none and `whole` is set, pushes the whole match [s, end). Returns the number of
 * pushed values. */
static int push_captures(struct matcher *m, const char *s, const char *end, bool whole)
{
    int n = m->captures == 0 && whole ? 1 : m->captures;
    luaL_checkstack(m->L, n, "too many captures");
    for (int i = 0; i < n; i++)
        push_capture(m, i, s, end);
    return n;
}

/* Prepares a match. `subject` and `pattern` are the stack indexes of two strings. Returns the start of the pattern. */
static const char *matcher_open(struct matcher *m, lua_State *L, int subject, int pattern)
{
    size_t len, pattern_len;
    const char *s = script_sandbox_text(L, subject, &len),
               *p = script_sandbox_text(L, pattern, &pattern_len);
    *m = (struct matcher){ .L = L, .begin = s, .end = s + len, .pattern_end = p + pattern_len };
    return p;
}

/* ---- find, match --------------------------------------------------------------------------- */

/* Returns true if the pattern has no special characters, so that find_plain() can look for it. */
static bool is_plain(const char *p, const char *end)
{
    for (; p < end; p++)
        if (strchr("^$*+?.([%-", *p) != NULL && *p != '\0')
            return false;
    return true;
}

/* Looks for the pattern `p` as plain text, from `from` on. Pushes the positions where it begins and ends, or nil.
 * Returns the number of pushed values. */
static int find_plain(struct matcher *m, const char *from, const char *p)
{
    size_t len = (size_t)(m->pattern_end - p);
    const char *at = len == 0 ? from : memmem(from, (size_t)(m->end - from), p, len);
    /* Searching 8 bytes costs one instruction. An app does not pay for the text behind the match. */
    const char *paid = at != NULL && script_state_of(m->L)->app != NULL ? at + len : m->end;
    if (paid - from >= 8)
        script_limit_charge(m->L, (uint64_t)(paid - from) / 8);
    if (at == NULL) {
        lua_pushnil(m->L);
        return 1;
    }
    lua_pushinteger(m->L, at - m->begin + 1);
    lua_pushinteger(m->L, at - m->begin + (ptrdiff_t)len);
    return 2;
}

/* string.find() if `find` is set, else string.match(). string.find() returns the positions where the first match begins
 * and ends, and then its captures. string.match() returns only the captures, or the whole match if there are none. */
static int search(lua_State *L, bool find)
{
    struct matcher m;
    const char *p = matcher_open(&m, L, 1, 2);
    script_sandbox_charge_numbers(L, 3, 3);
    script_sandbox_charge(L, (uint64_t)(m.pattern_end - p) / PATTERN_BYTES);
    ptrdiff_t len = m.end - m.begin, start = luaL_optinteger(L, 3, 1);
    /* Lua counts from 1, and negative positions from the end */
    start = start < 0 ? len + start : start - 1;
    if (start < 0)
        start = 0;
    if (start > len)
        start = len; /* as in Lua 5.1: a start position after the end of the text means its end */
    const char *s = m.begin + start;
    if (find && (lua_toboolean(L, /* plain */ 4) || is_plain(p, m.pattern_end)))
        return find_plain(&m, s, p);
    bool anchored = p < m.pattern_end && *p == '^';
    p += anchored;
    do {
        const char *end = match_at(&m, s, p);
        if (end != NULL) {
            if (!find)
                return push_captures(&m, s, end, /* whole */ true);
            lua_pushinteger(L, s - m.begin + 1);
            lua_pushinteger(L, end - m.begin);
            return 2 + push_captures(&m, s, end, /* whole */ false);
        }
    } while (!anchored && s++ < m.end);
    lua_pushnil(L);
    return 1;
}

static int l_find(lua_State *L)
{
    return search(L, /* find */ true);
}

static int l_match(lua_State *L)
{
    return search(L, /* find */ false);
}

/* ---- gmatch -------------------------------------------------------------------------------- */

/* The iterator that gmatch() returns. Its upvalues are the text, the pattern, and the position where the next search
 * begins. */
static int next_match(lua_State *L)
{
    struct matcher m;
    const char *p = matcher_open(&m, L, lua_upvalueindex(1), lua_upvalueindex(2));
    for (const char *s = m.begin + lua_tointeger(L, lua_upvalueindex(3)); s <= m.end; s++) {
        const char *end = match_at(&m, s, p);
        if (end == NULL)
            continue;
        /* after an empty match the search continues one character later */
        lua_pushinteger(L, end - m.begin + (end == s));
        lua_replace(L, lua_upvalueindex(3));
        return push_captures(&m, s, end, /* whole */ true);
    }
    return 0;
}

static int l_gmatch(lua_State *L)
{
    script_sandbox_text(L, 1, NULL);
    script_sandbox_text(L, 2, NULL);
    lua_settop(L, 2);
    lua_pushinteger(L, 0);
    lua_pushcclosure(L, next_match, 3);
    return 1;
}

/* ---- gsub ---------------------------------------------------------------------------------- */

/* Appends the replacement string, which is at stack index 3. In it, %0 stands for the whole match [s, end), and %1 to
 * %9 stand for captures. */
static void add_template(struct matcher *m, luaL_Buffer *out, const char *s, const char *end)
{
    size_t len;
    const char *t = lua_tolstring(m->L, 3, &len);
    script_limit_charge_bytes(m->L, len);
    for (size_t i = 0; i < len; i++) {
        if (t[i] != '%') {
            luaL_addchar(out, t[i]);
            continue;
        }
        i++;
        if (i < len && t[i] == '0')
            luaL_addlstring(out, s, (size_t)(end - s));
        else if (i < len && isdigit((unsigned char)t[i])) {
            push_capture(m, t[i] - '1', s, end);
            luaL_addvalue(out);
        } else if (i < len) {
            luaL_addchar(out, t[i]);
        }
    }
}

/* Appends the replacement for the match [s, end). Stack index 3 has gsub()'s third argument: a text, a function to
 * call, or a table to index. If the function or table gives nil or false, the match stays as it is. */
static void add_replacement(struct matcher *m, luaL_Buffer *out, const char *s, const char *end)
{
    lua_State *L = m->L;
    switch (lua_type(L, 3)) {
    case LUA_TFUNCTION:
        lua_pushvalue(L, 3);
        lua_call(L, push_captures(m, s, end, /* whole */ true), 1);
        break;
    case LUA_TTABLE:
        push_capture(m, 0, s, end);
        lua_gettable(L, 3);
        break;
    default:
        add_template(m, out, s, end);
        return;
    }
    if (!lua_toboolean(L, -1)) {
        lua_pop(L, 1);
        lua_pushlstring(L, s, (size_t)(end - s));
    } else if (!lua_isstring(L, -1)) {
        luaL_error(L, "a replacement must be a string, not a %s", luaL_typename(L, -1));
    }
    script_sandbox_spell(L, -1);
    luaL_addvalue(out);
}

/* string.gsub(text, pattern, replacement, max): the replacement is at stack index 3. */
static int l_gsub(lua_State *L)
{
    struct matcher m;
    luaL_Buffer out;
    const char *p = matcher_open(&m, L, 1, 2);
    int type = lua_type(L, 3);
    luaL_argcheck(L,
                  type == LUA_TNUMBER || type == LUA_TSTRING || type == LUA_TFUNCTION ||
                      type == LUA_TTABLE,
                  3, "a string, function or table is expected");
    script_sandbox_spell(L, 3);
    if (type == LUA_TNUMBER) /* replaces the argument by its text, once for all matches */
        lua_tostring(L, 3);
    script_sandbox_charge_numbers(L, 4, 4);
    lua_Number replacements_max = luaL_optnumber(L, 4, (lua_Number)(m.end - m.begin + 1));
    script_limit_check_depth(L);
    script_limit_charge_bytes(L, (size_t)(m.end - m.begin));
    bool anchored = p < m.pattern_end && *p == '^';
    p += anchored;
    int count = 0;
    const char *s = m.begin;
    luaL_buffinit(L, &out);
    while (count < replacements_max) {
        const char *end = match_at(&m, s, p);
        if (end != NULL) {
            count++;
            add_replacement(&m, &out, s, end);
        }
        /* after an empty match, or none, one character is copied, so that the search advances */
        if (end != NULL && end > s)
            s = end;
        else if (s < m.end)
            luaL_addchar(&out, *s++);
        else
            break;
        if (anchored)
            break;
    }
    luaL_addlstring(&out, s, (size_t)(m.end - s));
    luaL_pushresult(&out);
    script_sandbox_charge(L, lua_objlen(L, -1) / SCRIPT_COPIED_BYTES);
    lua_pushinteger(L, count);
    return 2;
}

void script_pattern_open(lua_State *L)
{
    static const luaL_Reg functions[] = {
        { "find", l_find }, { "match", l_match }, { "gmatch", l_gmatch }, { "gsub", l_gsub }, { 0 }
    };
    luaL_setfuncs(L, functions, 0);
}
