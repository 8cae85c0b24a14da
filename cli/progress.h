/* Shows the progress of a long command in one line on a terminal: rows, rate, time left. Shows nothing without a
 * terminal. */
#pragma once

#include <stdint.h>
#include <stdio.h>

struct progress {
    FILE *err;
    bool shown;                 /* `err` is a terminal */
    uint64_t total;             /* total number of bytes; 0: unknown */
    uint64_t began_ms, last_ms; /* `last_ms`: when the line was last drawn; 0: never */
};

/* Returns milliseconds on a clock that never goes back. */
uint64_t progress_now(void);
void progress_begin(struct progress *p, FILE *err, uint64_t total);
/* Draws the line again, at most ten times a second: call it as often as you like. */
void progress_update(struct progress *p, uint64_t bytes, uint64_t rows);
/* Removes the line. Returns the milliseconds since progress_begin(). */
uint64_t progress_end(struct progress *p);
/* Writes the text of the line, for a terminal with `width` columns, to `out`. */
void progress_line(uint64_t bytes, uint64_t total, uint64_t rows, uint64_t elapsed_ms, int width,
                   char *out, size_t cap);
