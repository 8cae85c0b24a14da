#include "lint.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "sandbox/sandbox.h"

enum { DECLARED_MAX = 1024, NESTING_MAX = 200, OPERAND_TOKENS_MAX = 64, WARNINGS_MAX = 10 };

enum kind { END, NAME, KEYWORD, OTHER };
struct token {
    enum kind kind;
    struct bytes text;
    unsigned line;
};
struct lexer {
    const uint8_t *at, *end;
    unsigned line;
};

/* ---- Tokens -------------------------------------------------------------------------------- */

/* Returns the level of the long bracket at l->at: 0 for "[[", 1 for "[=[", and so on. -1: there is none. */
static int long_bracket_level(const struct lexer *l)
{
    const uint8_t *p = l->at;
    int level = 0;
    if (p >= l->end || *p++ != '[')
        return -1;
    for (; p < l->end && *p == '='; p++)
        level++;
    return p < l->end && *p == '[' ? level : -1;
}

/* Skips a text in long brackets, such as [[...]] or [=[...]=]. */
static void skip_long_bracket(struct lexer *l, int level)
{
    for (l->at += level + 2; l->at < l->end; l->at++) {
        l->line += *l->at == '\n';
        if (*l->at != ']')
            continue;
        const uint8_t *p = l->at + 1;
        int n = 0;
        for (; p < l->end && *p == '='; p++)
            n++;
        if (n == level && p < l->end && *p == ']') {
            l->at = p + 1;
            return;
        }
    }
}

static void skip_quoted(struct lexer *l)
{
    uint8_t quote = *l->at++;
    while (l->at < l->end && *l->at != quote) {
        l->line += *l->at == '\n';
        if (*l->at == '\\' && l->at + 1 < l->end) {
            l->at++;
            l->line += *l->at == '\n';
        }
        l->at++;
    }
    l->at += l->at < l->end; /* the closing quote, if there is one */
}

/* Skips white space and comments. */
static void skip_space(struct lexer *l)
{
    while (l->at < l->end) {
        if (isspace(*l->at)) {
            l->line += *l->at == '\n';
            l->at++;
        } else if (l->end - l->at >= 2 && l->at[0] == '-' && l->at[1] == '-') {
            l->at += 2;
            int level = long_bracket_level(l);
            if (level >= 0)
                skip_long_bracket(l, level);
            else
                while (l->at < l->end && *l->at != '\n')
                    l->at++;
        } else {
            return;
        }
    }
}

static bool is_keyword(struct bytes name)
{
    static const char *const words[] = { "and",   "break", "do",       "else",   "elseif", "end",
                                         "false", "for",   "function", "if",     "in",     "local",
                                         "nil",   "not",   "or",       "repeat", "return", "then",
                                         "true",  "until", "while" };
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++)
        if ((char)name.data[0] == words[i][0] && bytes_equal(name, BYTES(words[i])))
            return true;
    return false;
}

/* Reads the next token. Numbers and quoted texts are tokens of the kind OTHER, like operators. */
static struct token next_token(struct lexer *l)
{
    skip_space(l);
    struct token t = { END, { l->at, 0 }, l->line };
    if (l->at >= l->end)
        return t;
    const uint8_t *begin = l->at;
    if (isalpha(*l->at) || *l->at == '_' || *l->at >= 0x80) {
        while (l->at < l->end && (isalnum(*l->at) || *l->at == '_' || *l->at >= 0x80))
            l->at++;
        t.text = bytes_from(begin, (size_t)(l->at - begin));
        t.kind = is_keyword(t.text) ? KEYWORD : NAME;
        return t;
    }
    t.kind = OTHER;
    /* a single dot is part of the number, as in "1.5"; the operator ".." is not */
    if (isdigit(*l->at)) {
        while (l->at < l->end &&
               (isalnum(*l->at) || (*l->at == '.' && !(l->at + 1 < l->end && l->at[1] == '.'))))
            l->at++;
    } else if (*l->at == '"' || *l->at == '\'') {
        skip_quoted(l);
    } else if (long_bracket_level(l) >= 0) {
        skip_long_bracket(l, long_bracket_level(l));
    } else {
        static const char *const long_operators[] = { "...", "..", "==", "~=", "<=", ">=", "::" };
        size_t n = 1;
        for (size_t i = 0; i < sizeof long_operators / sizeof long_operators[0] && n == 1; i++)
            if ((char)*begin == long_operators[i][0] &&
                bytes_starts_with(bytes_from(begin, (size_t)(l->end - begin)),
                                  BYTES(long_operators[i])))
                n = strlen(long_operators[i]);
        l->at += n;
    }
    t.text = bytes_from(begin, (size_t)(l->at - begin));
    return t;
}

static bool token_is(const struct token *t, const char *text)
{
    return t->kind != END && bytes_equal(t->text, BYTES(text));
}

/* ---- Finding declarations, and then undeclared names --------------------------------------- */

struct names {
    struct bytes name[DECLARED_MAX];
    size_t count;
};

/* Returns true if the name was declared, or if there were too many declarations to remember. In the second case no name
 * is reported. */
static bool is_declared(const struct names *names, struct bytes name)
{
    if (names->count == DECLARED_MAX)
        return true;
    for (size_t i = 0; i < names->count; i++)
        if (bytes_equal(names->name[i], name))
            return true;
    return false;
}

static void declare(struct names *names, const struct token *t)
{
    if (t->kind == NAME && !is_declared(names, t->text))
        names->name[names->count++] = t->text;
}

/* Declares the names of a list: those after `local` or `for`, or the parameters of a function. Returns the first token
 * that is neither a name nor a comma. */
static struct token declare_list(struct lexer *l, struct names *names)
{
    struct token t = next_token(l);
    while (t.kind == NAME) {
        declare(names, &t);
        t = next_token(l);
        if (token_is(&t, ","))
            t = next_token(l);
    }
    return t;
}

/* Collects the names that the script declares anywhere. */
static void declare_all(struct bytes text, struct names *names)
{
    struct lexer l = { text.data, text.data + text.len, 1 };
    struct token t = next_token(&l);
    while (t.kind != END) {
        if (token_is(&t, "local")) {
            t = next_token(&l);
            if (token_is(&t, "function")) {
                struct token name = next_token(&l);
                declare(names, &name);
                continue; /* `t` is still the token "function", so the next iteration declares the parameters */
            }
            declare(names, &t);
            t = t.kind == NAME ? next_token(&l) : t;
            if (token_is(&t, ","))
                t = declare_list(&l, names);
        } else if (token_is(&t, "for")) {
            t = declare_list(&l, names);
        } else if (token_is(&t, "function")) { /* skips its name, such as a.b:c */
            do
                t = next_token(&l);
            while (t.kind != END && !token_is(&t, "("));
            t = declare_list(&l, names);
        } else {
            t = next_token(&l);
        }
    }
}

bool script_lint(struct bytes text, struct script_finding *ret)
{
    return script_lint_with(text, script_sandbox_has_global, ret);
}

bool script_lint_with(struct bytes text, bool (*is_global)(struct bytes name),
                      struct script_finding *ret)
{
    struct names names = { .count = 0 };
    struct lexer l = { text.data, text.data + text.len, 1 };
    char open_brackets[NESTING_MAX]; /* the brackets around the token `t` */
    size_t depth = 0;
    declare_all(text, &names);
    struct token previous = { OTHER, BYTES(";"), 1 }, t = next_token(&l), next;
    for (; t.kind != END; previous = t, t = next) {
        next = next_token(&l);
        char c = t.kind == OTHER ? (char)t.text.data[0] : '\0';
        /* a longer token that begins with '[' is a long string, not a bracket */
        if ((c == '{' || c == '(' || (c == '[' && t.text.len == 1)) && depth < NESTING_MAX)
            open_brackets[depth++] = c;
        else if ((c == '}' || c == ')' || c == ']') && depth > 0)
            depth--;
        /* a name that follows one of these tokens is not a variable */
        bool is_field_or_label = token_is(&previous, ".") || token_is(&previous, ":") ||
                                 token_is(&previous, "goto") || token_is(&previous, "::");
        bool is_table_key =
            depth > 0 && open_brackets[depth - 1] == '{' && token_is(&next, "=") &&
            (token_is(&previous, "{") || token_is(&previous, ",") || token_is(&previous, ";"));
        if (t.kind != NAME || is_field_or_label || is_table_key || is_declared(&names, t.text) ||
            is_global(t.text) || token_is(&t, "self") || token_is(&t, "goto"))
            continue;
        snprintf(ret->name, sizeof ret->name, "%.*s", (int)t.text.len, (const char *)t.text.data);
        ret->line = t.line;
        return true;
    }
    return false;
}

bool script_lint_requires(struct bytes text, bool (*is_wanted)(const void *user, struct bytes name),
                          const void *user, struct script_finding *ret)
{
    struct lexer l = { text.data, text.data + text.len, 1 };
    bool follows_require = false;
    for (struct token t = next_token(&l); t.kind != END; t = next_token(&l)) {
        if (follows_require && t.text.len > 2 && strchr("'\"", t.text.data[0]) != NULL) {
            struct bytes name = bytes_from(t.text.data + 1, t.text.len - 2);
            snprintf(ret->name, sizeof ret->name, "%.*s", (int)name.len, (const char *)name.data);
            ret->line = t.line;
            if (is_wanted(user, name))
                return true;
        }
        follows_require = token_is(&t, "require") || (follows_require && token_is(&t, "("));
    }
    return false;
}

/* ---- Comparisons of ids with numbers ------------------------------------------------------- */

/* Returns true if the token is one of `words`, each of which is followed by a space. */
static bool token_is_among(const struct token *t, const char *words)
{
    for (const char *end; (end = strchr(words, ' ')) != NULL; words = end + 1)
        if (bytes_equal(t->text, bytes_from(words, (size_t)(end - words))))
            return true;
    return false;
}

/* Returns true if the token takes its neighbour as an operand before == does, or makes it a field. */
static bool binds_tighter(const struct token *t)
{
    return token_is_among(t, "+ - * / % ^ .. # not . : ");
}

struct operand {
    enum { UNKNOWN, ID, LITERAL } kind;
    struct bytes name; /* the literal, or the last field */
    struct token next; /* the token after the operand */
};

/* Reads a number, or a variable with its fields, indexes and calls. `first` is its first token. */
static struct operand read_operand(struct lexer *l, struct token first)
{
    struct token field = first, t = next_token(l);
    if (first.kind == OTHER && isdigit(first.text.data[0]))
        return (struct operand){ LITERAL, first.text, t };
    bool is_id = token_is(&first, "id");
    for (int n = 0, depth = 0; first.kind == NAME && n < OPERAND_TOKENS_MAX; n++) {
        if (token_is_among(&t, "( [ { ")) {
            if (depth++ == 0) /* of all elements and results, only stores[i] may be an id */
                is_id = token_is(&t, "[") && token_is(&field, "stores");
        } else if (depth > 0) {
            depth -= token_is_among(&t, ") ] } ");
        } else if (token_is_among(&t, ". : ")) {
            field = next_token(l);
            is_id = token_is_among(&field, "id leader store region from to next conf_ver node_id "
                                           "pd_leader new_region ");
        } else if (t.kind == OTHER && (t.text.data[0] == '\'' || t.text.data[0] == '"')) {
            is_id = false; /* a call, as in find 'k' */
        } else {
            return (struct operand){ is_id ? ID : UNKNOWN, field.text, t };
        }
        t = next_token(l);
    }
    return (struct operand){ UNKNOWN, field.text, t };
}

void script_lint_ids(struct bytes text, const char *file, struct buf *report)
{
    struct lexer l = { text.data, text.data + text.len, 1 };
    struct token previous = { OTHER, BYTES(";"), 1 }, t = next_token(&l);
    for (int warnings = 0; t.kind != END && warnings < WARNINGS_MAX;
         previous = t, t = next_token(&l)) {
        if (binds_tighter(&previous) || t.kind == KEYWORD)
            continue;
        struct lexer ahead = l;
        struct operand left = read_operand(&ahead, t);
        if (left.kind == UNKNOWN || !token_is_among(&left.next, "== ~= "))
            continue;
        struct operand right = read_operand(&ahead, next_token(&ahead));
        if (right.kind == UNKNOWN || right.kind == left.kind || binds_tighter(&right.next))
            continue;
        struct bytes number = left.kind == LITERAL ? left.name : right.name;
        int len = number.len < 20 ? (int)number.len : 20;
        warnings++;
        must_printf(report,
                    "%s:%u: warning: the id of a store or region never equals %.*s: write "
                    "u64(%.*s)\n",
                    file, left.next.line, len, (const char *)number.data, len,
                    (const char *)number.data);
    }
}
