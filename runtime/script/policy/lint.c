#include "lint.h"

#include <ctype.h>
#include <stdio.h>

#include "base/must.h"
#include "sandbox/lexer.h"
#include "sandbox/sandbox.h"

enum { DECLARED_MAX = 1024, NESTING_MAX = 200, OPERAND_TOKENS_MAX = 64, WARNINGS_MAX = 10 };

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
    struct token t = script_next_token(l);
    while (t.kind == NAME) {
        declare(names, &t);
        t = script_next_token(l);
        if (lexer_is(&t, ","))
            t = script_next_token(l);
    }
    return t;
}

/* Collects the names that the script declares anywhere. */
static void declare_all(struct bytes text, struct names *names)
{
    struct lexer l = { text.data, text.data + text.len, 1 };
    struct token t = script_next_token(&l);
    while (t.kind != END) {
        if (lexer_is(&t, "local")) {
            t = script_next_token(&l);
            if (lexer_is(&t, "function")) {
                struct token name = script_next_token(&l);
                declare(names, &name);
                continue; /* `t` is still the token "function", so the next iteration declares the parameters */
            }
            declare(names, &t);
            t = t.kind == NAME ? script_next_token(&l) : t;
            if (lexer_is(&t, ","))
                t = declare_list(&l, names);
        } else if (lexer_is(&t, "for")) {
            t = declare_list(&l, names);
        } else if (lexer_is(&t, "function")) { /* skips its name, such as a.b:c */
            do
                t = script_next_token(&l);
            while (t.kind != END && !lexer_is(&t, "("));
            t = declare_list(&l, names);
        } else {
            t = script_next_token(&l);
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
    struct token previous = { OTHER, BYTES(";"), 1 }, t = script_next_token(&l), next;
    for (; t.kind != END; previous = t, t = next) {
        next = script_next_token(&l);
        char c = t.kind == OTHER ? (char)t.text.data[0] : '\0';
        /* a longer token that begins with '[' is a long string, not a bracket */
        if ((c == '{' || c == '(' || (c == '[' && t.text.len == 1)) && depth < NESTING_MAX)
            open_brackets[depth++] = c;
        else if ((c == '}' || c == ')' || c == ']') && depth > 0)
            depth--;
        /* a name that follows one of these tokens is not a variable */
        bool is_field_or_label = lexer_is(&previous, ".") || lexer_is(&previous, ":") ||
                                 lexer_is(&previous, "goto") || lexer_is(&previous, "::");
        bool is_table_key =
            depth > 0 && open_brackets[depth - 1] == '{' && lexer_is(&next, "=") &&
            (lexer_is(&previous, "{") || lexer_is(&previous, ",") || lexer_is(&previous, ";"));
        if (t.kind != NAME || is_field_or_label || is_table_key || is_declared(&names, t.text) ||
            is_global(t.text) || lexer_is(&t, "self") || lexer_is(&t, "goto"))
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
    for (struct token t = script_next_token(&l); t.kind != END; t = script_next_token(&l)) {
        if (follows_require && lexer_is_string(&t)) {
            struct bytes name = bytes_from(t.text.data + 1, t.text.len - 2);
            snprintf(ret->name, sizeof ret->name, "%.*s", (int)name.len, (const char *)name.data);
            ret->line = t.line;
            if (is_wanted(user, name))
                return true;
        }
        follows_require = lexer_is(&t, "require") || (follows_require && lexer_is(&t, "("));
    }
    return false;
}

/* ---- Comparisons of ids with numbers ------------------------------------------------------- */

/* Returns true if the token takes its neighbour as an operand before == does, or makes it a field. */
static bool binds_tighter(const struct token *t)
{
    return lexer_is_among(t, "+ - * / % ^ .. # not . : ");
}

struct operand {
    enum { UNKNOWN, ID, LITERAL } kind;
    struct bytes name; /* the literal, or the last field */
    struct token next; /* the token after the operand */
};

/* Reads a number, or a variable with its fields, indexes and calls. `first` is its first token. */
static struct operand read_operand(struct lexer *l, struct token first)
{
    struct token field = first, t = script_next_token(l);
    if (first.kind == OTHER && isdigit(first.text.data[0]))
        return (struct operand){ LITERAL, first.text, t };
    bool is_id = lexer_is(&first, "id");
    for (int n = 0, depth = 0; first.kind == NAME && n < OPERAND_TOKENS_MAX; n++) {
        if (lexer_is_among(&t, "( [ { ")) {
            if (depth++ == 0) /* of all elements and results, only stores[i] may be an id */
                is_id = lexer_is(&t, "[") && lexer_is(&field, "stores");
        } else if (depth > 0) {
            depth -= lexer_is_among(&t, ") ] } ");
        } else if (lexer_is_among(&t, ". : ")) {
            field = script_next_token(l);
            is_id = lexer_is_among(&field, "id leader store region from to next conf_ver node_id "
                                           "pd_leader new_region ");
        } else if (t.kind == OTHER && (t.text.data[0] == '\'' || t.text.data[0] == '"')) {
            is_id = false; /* a call, as in find 'k' */
        } else {
            return (struct operand){ is_id ? ID : UNKNOWN, field.text, t };
        }
        t = script_next_token(l);
    }
    return (struct operand){ UNKNOWN, field.text, t };
}

void script_lint_ids(struct bytes text, const char *file, struct buf *report)
{
    struct lexer l = { text.data, text.data + text.len, 1 };
    struct token previous = { OTHER, BYTES(";"), 1 }, t = script_next_token(&l);
    for (int warnings = 0; t.kind != END && warnings < WARNINGS_MAX;
         previous = t, t = script_next_token(&l)) {
        if (binds_tighter(&previous) || t.kind == KEYWORD)
            continue;
        struct lexer ahead = l;
        struct operand left = read_operand(&ahead, t);
        if (left.kind == UNKNOWN || !lexer_is_among(&left.next, "== ~= "))
            continue;
        struct operand right = read_operand(&ahead, script_next_token(&ahead));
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
