/* Reads lines from a file, a pipe or a terminal, without waiting and with a limit on their
 * length. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

struct input {
    int fd; /* borrowed */
    /* maximum length in bytes; a longer line is refused before it has been read completely */
    size_t line_max;
    struct buf data;     /* bytes that were read; those before offset `at` were returned already */
    size_t at, searched; /* `searched`: there is no line end between `at` and this offset */
    bool too_long;       /* a line was refused, and its rest is being skipped */
    bool ended;          /* read() has reported the end of the input */
};

enum input_state {
    INPUT_LINE,
    INPUT_WAIT, /* no complete line has arrived: poll `fd` for POLLIN */
    INPUT_END,
    INPUT_FAILED,
};

/* Gets the next line, without its line end and byte order mark. `*ret` is valid until the next call. INPUT_FAILED with
 * ERR_TOO_LARGE or ERR_INVALID_ARGUMENT: the line is too long or no UTF-8 text, and the next call gets the line after
 * it. INPUT_FAILED with another error: reading failed. */
enum input_state input_line(struct input *in, struct bytes *ret, struct err *e);
/* For input that is not read by lines: appends what has arrived to in->data, which the caller may empty. Returns
 * INPUT_LINE if bytes were read or in->ended was set; else INPUT_WAIT or INPUT_FAILED. */
enum input_state input_read(struct input *in, struct err *e);
/* Returns true if the line is empty, or has only spaces and tabs. */
bool input_is_blank(struct bytes line);
void input_free(struct input *in); /* {0} is allowed */
