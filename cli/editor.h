/* A line editor for a terminal, with prompt, history and completion. It uses libedit; lines are
 * UTF-8. */
#pragma once

#include <signal.h>
#include <stddef.h>
#include <stdio.h>

struct editor;

struct editor_config {
    FILE *in, *out, *err;
    /* path of the history file, to which editor_add_to_history() adds statements; NULL: none */
    const char *history;
    /* Returns `*count` words that can replace the last word of `line`, and sets `*start` to the offset of that last
     * word. The editor frees the result with `words_free`. NULL: there are none. */
    char **(*complete)(void *user, const char *line, size_t *start, size_t *count);
    void (*words_free)(char **words);
    void *user;
    /* The signal handler of SIGINT sets this flag. If it is set while a line is read, the editor clears the flag and
     * discards the line. */
    volatile sig_atomic_t *interrupted;
};

enum editor_event {
    EDITOR_LINE,    /* a line, without its newline */
    EDITOR_DROPPED, /* the user has pressed Ctrl-C: discard the line */
    EDITOR_END,     /* the user has pressed Ctrl-D in an empty line, or the terminal was closed */
};

/* Opens a line editor with history and completion. NULL: there is no terminal, or no memory. */
struct editor *editor_open(const struct editor_config *config);
/* Reads a line. `*line` is valid until the next call. During this call Ctrl-C is read as an ordinary key and raises no
 * SIGINT. At other times it does. */
enum editor_event editor_read(struct editor *ed, const char *prompt, const char **line);
/* Adds a statement to the history. */
void editor_add_to_history(struct editor *ed, const char *statement);
void editor_close(struct editor *ed); /* NULL is allowed */
