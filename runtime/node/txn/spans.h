/* A sparse index of a range's side rows by time. It lets a scan read only the rows around the keys that are due.
 *
 *   spans   [start ... )[f ....... )[kb ...... )[kx ...... )[t ..... end)     a few dozen rows each
 *   due      in a day    now         in 10 s     never       now
 *   runs                [f ................. kx)            [t ..... end)     what the next scan reads
 *
 * 1. No key that was noted in a span is due before the span is. A renewed key leaves its span due too early, which
 *    costs one read of that span.
 * 2. A scan clears the spans that it is going to read, and their keys are noted again. It splits the spans that have
 *    grown, and merges those that have shrunk.
 * 3. As the spans of a store approach their memory limit, they get longer. */
#pragma once

#include "base/buf.h"

struct spans_budget {
    size_t bytes, bytes_max;
    uint32_t rows; /* of a span, while memory is plentiful */
};

struct spans {
    struct spans_budget *budget;
    struct buf items, keys; /* struct span, in key order; their start keys */
    uint64_t due;           /* the stamp at which the first span is due */
};

/* Follows the keys of one page; {0} at its start. */
struct spans_cursor {
    struct bytes last;
    size_t span, rows;
};

/* Makes one span that is due, so the first scan reads all rows. */
void spans_init(struct spans *s, struct spans_budget *budget, struct bytes start);
void spans_free(struct spans *s);
/* A scan that begins at the stamp `due` or later will read this key. */
void spans_note(struct spans *s, struct bytes key, uint64_t due);

/* Clears the spans that are due up to `until`, and appends the runs of them to `runs`. `end` is that of the range. */
void spans_begin_scan(struct spans *s, uint64_t until, struct bytes end, struct buf *runs);
void spans_put_run(struct buf *runs, struct bytes start, struct bytes end);
/* Advances `runs`; false: it has ended. */
MUST_USE bool spans_take_run(struct bytes *runs, struct bytes *start, struct bytes *end);
/* Both halves of a split span keep its due stamp. So before the keys of a page are noted, the caller passes them all,
 * and splits where the next page begins. */
void spans_pass(struct spans *s, struct spans_cursor *cursor, struct bytes key);
void spans_split(struct spans *s, struct bytes key);
void spans_end_scan(struct spans *s);
