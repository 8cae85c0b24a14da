#include "lexer.h"

#include <ctype.h>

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
                while (l->at < l->end && *l->at != '\n' && *l->at != '\r')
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

struct token script_next_token(struct lexer *l)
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
