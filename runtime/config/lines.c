/* A scanner for the lines of a config file: just enough of Lua to follow `return { a = { b = 1 } }`. */
#include "lines.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

enum token { END, NAME, STRING, OPEN, CLOSE, ASSIGN, SEPARATOR, OTHER };

struct scanner {
    const char *at, *end;
    uint32_t line;
    struct config_lines *found;
    /* the last token that was read */
    enum token kind;
    char symbol;   /* its first character */
    char text[64]; /* of a name or string; "" if it cannot be the name of an option */
    uint32_t token_line;
};

static char peek(const struct scanner *s, size_t ahead)
{
    return (size_t)(s->end - s->at) > ahead ? s->at[ahead] : '\0';
}

/* Moves to the next character, and counts lines. */
static void step(struct scanner *s)
{
    if (*s->at == '\n')
        s->line++;
    s->at++;
}

/* Returns the level of a long bracket that begins here: 0 for "[[", 1 for "[=[", ... -1: there is none. */
static int long_bracket_level(const struct scanner *s)
{
    if (peek(s, 0) != '[')
        return -1;
    size_t n = 1;
    while (peek(s, n) == '=')
        n++;
    return peek(s, n) == '[' ? (int)n - 1 : -1;
}

/* Skips a long string or comment: from "[==[" to "]==]", with `level` equals signs in each. */
static void skip_long_bracket(struct scanner *s, int level)
{
    for (int i = 0; i < level + 2; i++)
        step(s);
    while (s->at < s->end) {
        if (*s->at == ']') {
            int n = 1;
            while (peek(s, (size_t)n) == '=')
                n++;
            if (n == level + 1 && peek(s, (size_t)n) == ']') {
                s->at += n + 1;
                return;
            }
        }
        step(s);
    }
}

/* Skips white space and comments. */
static void skip_blank(struct scanner *s)
{
    while (s->at < s->end) {
        if (isspace((unsigned char)*s->at)) {
            step(s);
        } else if (peek(s, 0) == '-' && peek(s, 1) == '-') {
            s->at += 2;
            int level = long_bracket_level(s);
            if (level >= 0) {
                skip_long_bracket(s, level);
                continue;
            }
            while (s->at < s->end && *s->at != '\n')
                s->at++;
        } else {
            return;
        }
    }
}

/* Sets s->text to the text of a name or string. Sets it to "" if the text cannot be the name of an option: it is too
 * long, or contains a backslash, a dot or a NUL. */
static void set_token_text(struct scanner *s, const char *from, size_t len)
{
    s->text[0] = '\0';
    if (len < sizeof s->text && memchr(from, '\\', len) == NULL && memchr(from, '.', len) == NULL &&
        memchr(from, '\0', len) == NULL)
        snprintf(s->text, sizeof s->text, "%.*s", (int)len, from);
}

static void scan_string(struct scanner *s, char quote)
{
    const char *from = ++s->at;
    while (s->at < s->end && *s->at != quote) {
        if (*s->at == '\\' && s->at + 1 < s->end)
            step(s);
        step(s);
    }
    set_token_text(s, from, (size_t)(s->at - from));
    if (s->at < s->end)
        s->at++;
    s->kind = STRING;
}

static void next_token(struct scanner *s)
{
    skip_blank(s);
    s->token_line = s->line;
    s->text[0] = '\0';
    if (s->at >= s->end) {
        s->kind = END;
        return;
    }
    char c = s->symbol = *s->at;
    int level = long_bracket_level(s);
    if (isalpha((unsigned char)c) || c == '_') {
        const char *from = s->at;
        while (s->at < s->end && (isalnum((unsigned char)*s->at) || *s->at == '_'))
            s->at++;
        set_token_text(s, from, (size_t)(s->at - from));
        s->kind = NAME;
    } else if (c == '\'' || c == '"') {
        scan_string(s, c);
    } else if (level >= 0) {
        skip_long_bracket(s, level);
        s->kind = STRING;
    } else {
        s->at++;
        bool is_comparison = strchr("=<>~", c) != NULL && peek(s, 0) == '='; /* ==, <=, >=, ~= */
        if (is_comparison)
            s->at++;
        s->kind = is_comparison              ? OTHER
                  : strchr("{([", c) != NULL ? OPEN
                  : strchr("})]", c) != NULL ? CLOSE
                  : c == '='                 ? ASSIGN
                  : c == ',' || c == ';'     ? SEPARATOR
                                             : OTHER;
    }
}

/* Skips the rest of a value, up to the separator or the bracket that follows it. */
static void skip_value(struct scanner *s)
{
    unsigned depth = 0;
    while (s->kind != END) {
        if (s->kind == OPEN)
            depth++;
        else if (s->kind == CLOSE && depth-- == 0)
            return;
        else if (s->kind == SEPARATOR && depth == 0)
            return;
        next_token(s);
    }
}

/* Records in s->found that option `path` is set in `line`. If the same Lua table has set the option before, also
 * records that earlier line. `table_from`: index of the table's first item in s->found. */
static void add_line(struct scanner *s, const char *path, uint32_t line, size_t table_from)
{
    struct config_lines *found = s->found;
    if (found->count == CONFIG_LINES_MAX)
        return;
    uint32_t earlier_line = 0;
    for (size_t i = table_from; i < found->count; i++)
        if (strcmp(found->items[i].path, path) == 0)
            earlier_line = found->items[i].line;
    if (found->count == found->cap) {
        size_t cap = found->cap == 0 ? 64 : found->cap * 2;
        struct config_line *bigger = realloc(found->items, cap * sizeof *bigger);
        if (bigger == NULL)
            return;
        found->items = bigger;
        found->cap = cap;
    }
    struct config_line *l = &found->items[found->count++];
    *l = (struct config_line){ .line = line, .earlier_line = earlier_line };
    snprintf(l->path, sizeof l->path, "%s", path);
}

/* Writes the path of a field of the table `path` to `out`: "path.key", or "path[item]" if `key` is empty. False: the
 * result is too long, or `key` is empty and `item` is 0. */
static bool make_field_path(char out[CONFIG_NAME_MAX], const char *path, const char *key,
                            unsigned item)
{
    const char *dot = path[0] != '\0' ? "." : "";
    int n = key[0] == '\0' ? snprintf(out, CONFIG_NAME_MAX, "%s[%u]", path, item)
                           : snprintf(out, CONFIG_NAME_MAX, "%s%s%s", path, dot, key);
    return (key[0] != '\0' || item > 0) && n < CONFIG_NAME_MAX;
}

/* Adds the lines of all fields of a table. `path`: the table's name, such as "limits". Begins after the "{" of the
 * table, and returns when its "}" was read. */
static void scan_table(struct scanner *s, const char *path, unsigned depth)
{
    size_t table_from = s->found->count;
    unsigned list_items = 0;
    next_token(s);
    while (s->kind != END && s->kind != CLOSE) {
        char key[sizeof s->text] = "", field_path[CONFIG_NAME_MAX];
        uint32_t line = s->token_line;
        bool has_bracket_key = false;
        /* { ... } without "name =": its path is "path[item]" */
        bool keyless_table = s->kind == OPEN && s->symbol == '{';
        if (s->kind == NAME) { /* "name =", or a value that begins with a name */
            memcpy(key, s->text, sizeof key);
            next_token(s);
            if (s->kind != ASSIGN)
                key[0] = '\0';
        } else if (s->kind == OPEN && s->symbol == '[') { /* "['name'] =" */
            has_bracket_key = true;
            next_token(s);
            if (s->kind == STRING)
                memcpy(key, s->text, sizeof key);
            skip_value(s);
            next_token(s);
        }
        if (key[0] == '\0' && !has_bracket_key)
            list_items++;
        bool has_path = make_field_path(field_path, path, key, keyless_table ? list_items : 0);
        if (has_path)
            add_line(s, field_path, line, table_from);
        if (s->kind == ASSIGN)
            next_token(s);
        if (has_path && depth < CONFIG_DEPTH_MAX && s->kind == OPEN && s->symbol == '{') {
            scan_table(s, field_path, depth + 1);
            next_token(s);
        }
        skip_value(s);
        if (s->kind == SEPARATOR)
            next_token(s);
    }
}

void config_lines_scan(struct config_lines *ret, struct bytes text)
{
    *ret = (struct config_lines){ 0 };
    struct scanner s = {
        .at = (const char *)text.data,
        .end = (const char *)text.data + text.len,
        .line = 1,
        .found = ret,
    };
    if (text.len == 0)
        return;
    next_token(&s);
    while (s.kind != END) {
        bool returns = s.kind == NAME && strcmp(s.text, "return") == 0;
        next_token(&s);
        if (returns && s.kind == OPEN && s.symbol == '{') {
            /* if the file has several `return { ... }`, only the lines of the last one are kept */
            config_lines_free(ret);
            scan_table(&s, /* path */ "", /* depth */ 0);
        }
    }
}

uint32_t config_lines_find(const struct config_lines *lines, const char *path)
{
    uint32_t line = 0;
    for (size_t i = 0; i < lines->count; i++)
        if (strcmp(lines->items[i].path, path) == 0)
            line = lines->items[i].line;
    return line;
}

void config_lines_free(struct config_lines *lines)
{
    free(lines->items);
    *lines = (struct config_lines){ 0 };
}
