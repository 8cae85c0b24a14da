#include "dropped.h"

#include <ctype.h>
#include <stdlib.h>

#include "base/must.h"
#include "base/utf8.h"
#include "sandbox/lexer.h"

enum { NESTING_MAX = 200 }; /* Lua compiles nothing deeper */
#define NONE ((struct bytes){ 0 })

struct field {
    size_t table;       /* the number of its constructor, from 1; 0: it does not count */
    struct bytes name;  /* without quotes */
    bool is_number;     /* [1], not ['1'] */
    struct bytes value; /* empty, unless it is a single token */
    unsigned line;
};

struct scan {
    struct lexer lexer; /* after `token` */
    struct token previous, token;
    /* The brackets and blocks around `token`. */
    struct level {
        size_t table;  /* 0: it is no table constructor */
        bool is_first; /* the constructor begins an expression */
    } levels[NESTING_MAX + 1];
    size_t depth, tables;
    /* The last `local NAME = { ... }` outside of all blocks, until something else than an assignment uses it. */
    struct bytes owner;
    size_t owned_table,
        last_assigned; /* 1 + the index of the last field that a statement has set */
    struct field *fields;
    size_t count, cap;
};

/* Reads the next token, and returns true if it is `text`. */
static bool skip(struct lexer *l, const char *text)
{
    struct token t = script_next_token(l);
    return lexer_is(&t, text);
}

/* Adds a field. `rest` is at its value. */
static void add_field(struct scan *s, size_t table, const struct token *key, struct lexer rest)
{
    struct token value = script_next_token(&rest), after = script_next_token(&rest);
    bool is_quoted = lexer_is_string(key);
    must_grow(s->fields, s->cap, s->count + 1);
    s->fields[s->count++] = (struct field){
        .table = table,
        .name = is_quoted ? bytes_from(key->text.data + 1, key->text.len - 2) : key->text,
        .is_number = key->kind == OTHER && !is_quoted,
        .value = value.kind != OTHER || lexer_is_string(&value) || isdigit(value.text.data[0])
                     ? (lexer_is_among(&after, ", ; } ") ? value.text : NONE)
                     : NONE,
        .line = key->line,
    };
}

/* Reads `name =`, `['name'] =` or `[1] =` at the start of an item of a constructor. */
static void read_item(struct scan *s, size_t table)
{
    struct lexer ahead = s->lexer;
    struct token key = s->token;
    if (lexer_is(&key, "[")) {
        key = script_next_token(&ahead);
        if (key.kind != OTHER || !(lexer_is_string(&key) || isdigit(key.text.data[0])) ||
            !skip(&ahead, "]"))
            return;
    } else if (key.kind != NAME) {
        return;
    }
    if (skip(&ahead, "="))
        add_field(s, table, &key, ahead);
}

/* Follows the variable that holds a table: `local NAME = {`, `NAME.field =` and `function NAME.field(`. */
static void read_variable(struct scan *s)
{
    struct lexer ahead = s->lexer;
    if (s->depth == 0 && lexer_is(&s->previous, "local") && skip(&ahead, "=") &&
        skip(&ahead, "{")) {
        s->owner = s->token.text;
        s->owned_table = s->tables + 1;
        s->last_assigned = 0;
        return;
    }
    if (!bytes_equal(s->token.text, s->owner))
        return;
    ahead = s->lexer;
    bool is_function = lexer_is(&s->previous, "function"), has_dot = skip(&ahead, ".");
    struct token key = script_next_token(&ahead);
    if (s->depth == (is_function ? 1 : 0) && has_dot && key.kind == NAME &&
        skip(&ahead, is_function ? "(" : "=")) {
        add_field(s, s->owned_table, &key, ahead);
        s->last_assigned = s->count;
        return;
    }
    if (s->last_assigned > 0 && !lexer_is(&s->previous, "return"))
        s->fields[s->last_assigned - 1].table = 0; /* its new value may be made of the old one */
    s->owner = NONE;
}

/* Follows brackets and blocks. Returns true if the token ends a text or a constructor that begins an expression. */
static bool follow_nesting(struct scan *s)
{
    const struct token *t = &s->token;
    bool is_first = lexer_is_among(&s->previous, "= return { , "), is_table = lexer_is(t, "{");
    if (lexer_is_among(t, "{ ( [ function if do repeat ") && s->depth < NESTING_MAX)
        s->levels[++s->depth] = (struct level){ is_table ? ++s->tables : 0, is_table && is_first };
    else if (lexer_is_among(t, "} ) ] end until ") && s->depth > 0)
        return s->levels[s->depth--].is_first;
    return is_first && lexer_is_string(t);
}

/* Collects the fields. Returns the first `and` or `or` that has no choice to make; else the token END. */
static struct token scan_text(struct scan *s)
{
    bool is_always_true = false;
    for (; (s->token = script_next_token(&s->lexer)).kind != END; s->previous = s->token) {
        size_t table = s->levels[s->depth].table;
        if (is_always_true && lexer_is_among(&s->token, "and or "))
            break;
        if (table != 0 && lexer_is_among(&s->previous, "{ , ; "))
            read_item(s, table);
        if (s->token.kind == NAME && !lexer_is_among(&s->previous, ". : "))
            read_variable(s);
        is_always_true = follow_nesting(s);
    }
    return s->token;
}

static int compare_keys(const struct field *a, const struct field *b)
{
    return a->table != b->table           ? (a->table < b->table ? -1 : 1)
           : a->is_number != b->is_number ? a->is_number - b->is_number
                                          : bytes_compare(a->name, b->name);
}

static int compare_fields(const void *a, const void *b)
{
    const struct field *x = a, *y = b;
    int order = compare_keys(x, y);
    return order != 0 ? order : (x->name.data > y->name.data) - (x->name.data < y->name.data);
}

err_t script_dropped_find(struct bytes text, const char *file, struct err *e)
{
    struct scan s = { .lexer = { text.data, text.data + text.len, 1 } };
    struct token needless = scan_text(&s);
    err_t rc = ERR_OK;
    if (needless.kind != END)
        rc = err_set(e, ERR_SCRIPT,
                     "%s:%u: `%.*s` after a text or a table drops one of its two sides: write a "
                     "list, such as { A, B }",
                     file, needless.line, (int)needless.text.len, (const char *)needless.text.data);
    if (s.count > 0)
        qsort(s.fields, s.count, sizeof *s.fields, compare_fields);
    for (size_t i = 1; rc == ERR_OK && i < s.count; i++) {
        const struct field *first = &s.fields[i - 1], *second = &s.fields[i];
        struct bytes name = utf8_cut(second->name, 60);
        if (first->table != 0 && compare_keys(first, second) == 0 &&
            !(first->value.len > 0 && bytes_equal(first->value, second->value)))
            rc =
                err_set(e, ERR_SCRIPT,
                        "%s:%u: %.*s is set twice, so its value in line %u is dropped: delete one, "
                        "or write a list, such as prefixes = { 'a/', 'b/' }",
                        file, second->line, (int)name.len, (const char *)name.data, first->line);
    }
    free(s.fields);
    return rc;
}
