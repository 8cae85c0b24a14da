/* Stretches of keys in which a scan has found only deleted ones. Later scans jump over them, and so also over
 * the markers that the engine keeps of removed rows. They are only in memory, and any of them may be forgotten.
 *
 *   rows      v  x x x x x x x x x x x x  x x  v v      v: has a value or a lock; x: has neither
 *   a scan     [--------------------------)             adds what it has passed
 *   a put      [--------)v[---------------)             cuts the stretch
 *   a delete   [--------)-[---------------)             fills the cut with a stretch of one key
 *   later      [--------------------------)             the next scan joins them; without scans, later deletes do
 *
 * 1. A stretch is true before and after the engine batch that is being written, because that has cut it first. A scan
 *    copies the stretches and opens its iterator under one lock. So they are true of the rows that it sees.
 * 2. What a scan adds is cut by all writes that its iterator may have missed.
 * 3. `newest` can serve as a read stamp of each key in the stretch. So a scan adds no tombstone that is newer than what
 *    its region had applied, and nothing outside its range: that may be of another region. A write does not
 *    know where regions end, so what it adds or joins serves only scans whose region has applied `newest`.
 *
 * A store has two tables: for txn namespaces (family `cas`), and for raw keys (family `default`). Raw keys have no
 * stamps, and leave no row that a scan could count. So a sample of their deletes become stretches of one key, and a
 * scan counts the `markers` of the stretches that it passes.
 *
 * Keys are those of the engine. Any thread may call these functions, but only one at a time writes. */
#pragma once

#include "base/list.h"
#include "storage/engine.h"

enum { STRETCHES_FAMILIES = ENGINE_CAS + 1 };

struct stretch {
    struct bytes start, end;
    uint64_t newest;  /* no row in it has changed later */
    uint64_t markers; /* about so many raw keys were deleted in it */
    uint32_t cuts;    /* since a scan has added it */
    uint32_t common; /* bytes that the bounds of the narrower piece had in common at the last cut */
    bool starts_at_cut, ends_at_cut;
    bool is_from_write; /* see 3. */
    struct list used;
};

/* A piece between two written keys may have no rows at all, and then a step costs less than a jump. */
static inline bool stretches_may_be_short(const struct stretch *x)
{
    return x->starts_at_cut && x->ends_at_cut;
}

struct stretch_array {
    struct stretch **items;
    uint32_t count, cap;
};

struct stretches;
/* A stretch is worth keeping if it has `rows_min` rows. */
MUST_USE err_t stretches_open(struct env *env, enum engine_family family, uint32_t rows_min,
                              size_t bytes_max, struct stretches **ret, struct err *e);
void stretches_close(struct stretches *s); /* NULL is allowed */
bool stretches_exist(struct stretches *s);
/* For simulations, which need no lock. */
const struct stretch_array *stretches_all(const struct stretches *s);

/* Call these around an engine batch. `keys`: those of the table's rows that it puts (stretches_put_key());
 * borrowed between the two. */
void stretches_put_key(struct buf *keys, struct bytes key);
/* The same for a row with neither a value nor a lock, and for the delete of a raw key. */
void stretches_put_deleted(struct buf *keys, struct bytes key, uint64_t changed);
void stretches_begin_write(struct stretches *s, struct bytes keys);
void stretches_end_write(struct stretches *s, struct bytes keys, bool is_written);
/* Call it after rows have entered the engine in another way, before anybody scans them. `end.data` NULL: no end. */
void stretches_forget(struct stretches *s, struct bytes start, struct bytes end);

/* The caller sets the first five fields, and zeroes the others. */
struct stretches_scan {
    struct bytes start, end;
    bool down;
    uint32_t rows;  /* that it is likely to take */
    uint64_t stamp; /* which its region has applied; stretches that are not newer are joined */
    struct stretch_array
        known; /* copies of the first stretches that it will meet, within its range */
    /* of those. One that may be short and has no markers is forgotten, unless it is found again */
    uint32_t passed;
    struct stretch_array found;
    struct buf written; /* keys in its range, since it began */
    struct list link;   /* in no list: there were too many of those */
};
/* Opens an iterator over the table's family. Call stretches_end_scan() also after an error. */
MUST_USE err_t stretches_begin_scan(struct stretches *s, struct stretches_scan *scan,
                                    const struct engine_ops *ops, struct engine *engine,
                                    struct engine_iter **ret, struct err *e);
/* False: no put of the key has begun that the scan's iterator may have missed. */
bool stretches_may_have_changed(struct stretches *s, const struct stretches_scan *scan,
                                struct bytes key);
/* Appends a copy. */
void stretches_append(struct stretch_array *a, const struct stretch *from);
void stretches_end_scan(struct stretches *s,
                        struct stretches_scan *scan); /* adds those in `found` */
