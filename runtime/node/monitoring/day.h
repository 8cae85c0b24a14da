/* A day of the cluster's load, in memory. heat.h says which nodes have it.
 *
 *   |    |    |  | |    |    |    |||||||||||||      a column for each half minute of the last hour; before that, the
 *   a day ago    ^ a push         an hour ago        first of every five minutes, and those after a push or a failure
 *
 * A column has the load of ranges of keys, its bands, for the web page. Its details have the lines of a capture. */
#pragma once

#include "base/buf.h"
#include "pd/pd.h"

enum {
    DAY_HOURS = 24,
    DAY_STEP_MS = 30000,
    DAY_OLD_STEP_MS = 300000,
    DAY_BYTES_MAX = 32 << 20,
    DAY_BANDS = 192,           /* of a column */
    DAY_KEY_MAX = 64,          /* bytes of a band's keys that are kept */
    DAY_LAYOUT_REGIONS = 4096, /* with more regions, their places are not recorded */
};

/* Simulations set small ones. */
struct day_limits {
    uint64_t recent_ms, lasting_ms; /* how long all columns are kept, and how long some */
    uint64_t bytes;                 /* beyond this, the oldest columns are dropped early */
    uint64_t page_bytes;            /* of a copy: a slow link must carry them in a few seconds */
};
#define DAY_LIMITS                                                                                 \
    ((struct day_limits){ 3600000, DAY_HOURS * UINT64_C(3600000), DAY_BYTES_MAX, 32 << 10 })

/* { .limits = DAY_LIMITS } is empty. */
struct day {
    struct day_limits limits;
    struct day_column **columns; /* the oldest first */
    size_t count, cap, bytes;
};
void day_free(struct day *day); /* it is empty afterwards */
void day_drop_after(struct day *day, uint64_t at_ms);
uint64_t day_newest_ms(const struct day *day); /* 0: it is empty */

/* Adds a column for `view->now_ms`. `stats->accepted_of` counts the proposals since the last column. */
void day_record(struct day *day, const struct pd_view *view, const struct pd_stats *stats);
/* Appends the columns after `since_ms` as a message Heat, until `out` has `bytes_max`. */
void day_export(const struct day *day, uint64_t since_ms, bool with_details, size_t bytes_max,
                struct buf *out);
/* Adds those columns of such a message that are newer than all in `day`. A malformed message adds nothing. */
void day_import(struct day *day, struct bytes message);
/* Appends the lines of the first column after `*since_ms`, and advances that time. False: there is no such column. */
bool day_next_lines(const struct day *day, uint64_t *since_ms, struct buf *out);

/* Divides a sequence of items into at most `groups` groups of neighbours, and returns the group of one item.
 * `weight_before` is the sum of the weights of the items before it. An item that has a large part of `total_weight`
 * gets a group of its own. */
size_t day_group(double weight_before, double weight, double total_weight, size_t groups);
