/* A set of holes: spans of keys in which the engine has lost rows, or has rows that may be wrong.
 *
 *   default   a ....[ f ... k )............ z       a read of g gets ERR_DATA_LOSS, and so does a scan that reaches f
 *
 * A set is a chunk (chunk.h) with a row for each hole: its key is the start, and its value the end; empty: none. The
 * holes of a family neither overlap nor touch. The engine keeps its set in one row (layout.h). */
#pragma once

#include "range.h"

/* Takes the next hole, which points into `holes`. False: there is none. */
bool holes_next(struct bytes *holes, struct range_part *ret);
/* Finds the first hole that overlaps the part; with `down`, the last one. `ret` points into `holes`. */
bool holes_find(struct bytes holes, const struct range_part *part, bool down,
                struct range_part *ret);
/* Returns how much of the part the holes cover, with keys taken as fractions from 0 to 1. */
double holes_width(struct bytes holes, const struct range_part *part);
/* These two return true if the set has changed. */
bool holes_add(struct buf *holes, const struct range_part *part);
bool holes_remove(struct buf *holes, const struct range_part *part);

/* Returns ERR_DATA_LOSS, with a text that names the keys of the hole. */
err_t holes_error(const struct range_part *hole, struct err *e);
