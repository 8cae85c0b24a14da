/* Stretches of txn namespaces in which a scan has found only deleted keys. Later scans jump over them, and so also over
 * the markers that the engine keeps of removed tombstones. They are only in memory, and any of them may be forgotten.
 *
 *   rows      v  x x x x x x x x x x x x  x x  v v      v: has a value or a lock; x: has neither
 *   stretch    [------------------------)               a scan adds what it has passed; a write cuts it in two
 *
 * 1. A stretch is true before and after the engine batch that is being written, because that has cut it first. A scan
 *    copies the stretches and opens its iterator under one lock. So they are true of the rows that it sees.
 * 2. What a scan adds is cut by all writes that its iterator may have missed.
 * 3. `newest` can serve as a read stamp of each key in the stretch. So a scan adds no tombstone that is newer than what
 *    its region had applied, and nothing outside its range: that may be of another region.
 *
 * Keys are those of the engine. Any thread may call these functions, but only one at a time writes. */
#pragma once

#include "base/list.h"
#include "storage/engine.h"

struct stretch {
    struct bytes start, end;
    uint64_t newest; /* no row in it has changed later */
    uint32_t cuts;   /* since a scan has added it */
    uint32_t common; /* bytes that the bounds of the narrower piece had in common at the last cut */
    struct list used;
};

struct stretch_array {
    struct stretch **items;
    uint32_t count, cap;
};

struct stretches;
/* A stretch is worth keeping if it has `rows_min` rows. */
MUST_USE err_t stretches_open(struct env *env, uint32_t rows_min, size_t bytes_max,
                              struct stretches **ret, struct err *e);
void stretches_close(struct stretches *s); /* NULL is allowed */

/* Call these around an engine batch. `keys`: those of the rows of txn namespaces that it puts (stretches_put_key());
 * borrowed between the two. */
void stretches_put_key(struct buf *keys, struct bytes key);
void stretches_begin_write(struct stretches *s, struct bytes keys);
void stretches_end_write(struct stretches *s, struct bytes keys);
/* Call it after rows have entered the engine in another way, before anybody scans them. `end.data` NULL: no end. */
void stretches_forget(struct stretches *s, struct bytes start, struct bytes end);

/* The caller sets the first three fields, and zeroes the others. */
struct stretches_scan {
    struct bytes start, end;
    bool down;
    struct stretch_array
        known; /* copies of the first stretches that it will meet, within its range */
    struct stretch_array found;
    struct buf written; /* keys in its range, since it began */
    struct list link;   /* in no list: there were too many of those */
};
/* Opens an iterator over family `cas`. Call stretches_end_scan() also after an error. */
MUST_USE err_t stretches_begin_scan(struct stretches *s, struct stretches_scan *scan,
                                    const struct engine_ops *ops, struct engine *engine,
                                    struct engine_iter **ret, struct err *e);
/* Appends a copy of the bounds and of `newest`. */
void stretches_append(struct stretch_array *a, const struct stretch *from);
void stretches_end_scan(struct stretches *s,
                        struct stretches_scan *scan); /* adds those in `found` */
