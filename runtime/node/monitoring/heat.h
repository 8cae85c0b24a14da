/* The history of the load, as a heat map: reads, writes and size of all ranges of keys, for each half minute of the
 * last hour. A column is one point in time. A band is one range of keys within a column.
 *
 *   PD leader    adds a column every 30 s, with a band for each region; neighbours with little load may share one
 *   other nodes  if they have a web page: they request missing columns from the PD leader (cluster.heat)
 *
 * So every node with a web page has the history, and continues it if it becomes the PD leader. The history takes at
 * most some MiB of memory and is not saved. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"

enum {
    HEAT_STEP_MS = 30000, /* interval of the columns */
    HEAT_COLUMNS = 120,   /* columns that are kept: one hour */
    HEAT_BANDS = 192,     /* maximum number of bands in a column */
    HEAT_KEY_MAX = 64,    /* bytes of a start key that are kept */
};

/* The load of a range of keys, which ends at the `start` of the next band. */
struct heat_band {
    struct bytes start; /* encoded key; only its first HEAT_KEY_MAX bytes */
    double reads_per_s, writes_per_s, bytes;
};
/* Appends an encoded column to `out`. `at_ms`: the time of the column, in milliseconds since 1970. */
void heat_put_column(struct buf *out, uint64_t at_ms, const struct heat_band *bands, size_t count);
/* Takes the next column from `in`, and returns the number of its bands. Their `start` is in `arena`. Returns 0 at
 * the end, or if the column is malformed. */
size_t heat_next_column(struct bytes *in, struct arena *arena, uint64_t *at_ms,
                        struct heat_band bands[HEAT_BANDS]);

/* Divides a sequence of items into at most `groups` groups of neighbours, and returns the group of one item.
 * `weight_before` is the sum of the weights of the items before it. An item that has a large part of `total_weight`
 * gets a group of its own. */
size_t heat_group(double weight_before, double weight, double total_weight, size_t groups);

struct node;
struct node_heat;
/* It also owns the sample of single keys, `n->calls.hot`. */
struct node_heat *node_heat_new(struct node *n);
void node_heat_tick(struct node_heat *h); /* call it every second */
/* Returns the history for the web page, which the caller frees; NULL: it has not changed since the last call. */
struct value *node_heat_if_changed(struct node_heat *h);
void node_heat_stop(struct node_heat *h);
void node_heat_free(struct node_heat *h); /* after node_cluster_stop(); NULL is allowed */
