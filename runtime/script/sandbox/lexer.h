/* Divides Lua source into tokens. It finds no errors: that is left to the compiler. */
#pragma once

#include "base/buf.h"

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

/* Reads the next token. Numbers and quoted texts are tokens of the kind OTHER, like operators. */
struct token script_next_token(struct lexer *l);

/* Skips the first line of a file if it begins with #, as Lua does. */
static inline void lexer_skip_first_line(struct lexer *l)
{
    for (const uint8_t *first = l->at;
         l->at < l->end && *first == '#' && *l->at != '\n' && *l->at != '\r';)
        l->at++;
}

static inline bool lexer_is(const struct token *t, const char *text)
{
    return t->kind != END && bytes_equal(t->text, BYTES(text));
}

static inline bool lexer_is_string(const struct token *t)
{
    return t->kind == OTHER && t->text.len > 1 && memchr("'\"[", t->text.data[0], 3) != NULL;
}

/* Returns true if the token is one of `words`, each of which is followed by a space. */
static inline bool lexer_is_among(const struct token *t, const char *words)
{
    for (const char *end; (end = strchr(words, ' ')) != NULL; words = end + 1)
        if (bytes_equal(t->text, bytes_from(words, (size_t)(end - words))))
            return true;
    return false;
}
