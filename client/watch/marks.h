/* The marks of a watch: for each key, the stamp up to which the program has its events.
 *
 *   [start ...... )[ ...... )[ ...... end)     spans; neighbours have different marks
 *
 * An empty `end` in an argument is the end of the watch. */
#pragma once

#include "base/buf.h"

struct client_marks {
    struct client_span {
        struct buf start;
        uint64_t mark;
    } * spans;
    size_t count;
};

/* Raises the marks of a range to `mark`. The first call, on {0}, must name the whole watch. False: no memory, and no
 * mark has changed. */
bool client_marks_raise(struct client_marks *m, struct bytes start, struct bytes end,
                        uint64_t mark);
uint64_t client_marks_at(const struct client_marks *m, struct bytes key);
uint64_t client_marks_lowest(const struct client_marks *m, struct bytes start, struct bytes end);
void client_marks_free(struct client_marks *m);
