/* The pending writes of this store in memory: the writes to eventual namespaces that it has accepted, but that their
 * regions may not have yet. They are indexed in two ways:
 *
 *   by key      a   c   f   k          only the winning write of each key
 *   by file     7: a f      8: c k     the files of the journal that have them (journal.h)
 *
 * Loop thread only. Other threads may read the contents of a write as long as the loop thread holds a reference to it,
 * because the contents never change. */
#pragma once

#include "base/list.h"
#include "eventual/row.h"

struct eventual_pending;

struct eventual_write {
    struct bytes key;  /* as in the rows of a region: namespace u32_be, user key */
    struct bytes body; /* of a COMMAND_EVENTUAL */
    struct eventual_row row;
    /* for the caller */
    struct list link; /* in one of the caller's lists; a removed or replaced write leaves it */
    err_t refused;    /* error of the last failed attempt to send it; ERR_OK: none failed */

    /* changed only by pending.c */
    struct list in_file; /* in the list of the pending writes of `file` */
    uint64_t file;       /* number of the journal file that has the write */
    unsigned holds;      /* references: eventual_pending_hold() */
    bool current;        /* false: it was removed, or a later write of the key has replaced it */
    unsigned height;     /* number of elements of `next` (pending.c) */
    struct eventual_write *next[];
};

/* `seed` is for the skip list: it affects only the speed. Aborts if out of memory. */
struct eventual_pending *eventual_pending_new(uint64_t seed);
/* All references must have been released. NULL is allowed. */
void eventual_pending_free(struct eventual_pending *p);

/* Adds a copy of a write, and sets `*ret` to it. `file` is the number of the journal file that has the write. If the
 * same write or a winning write of the key is already pending, adds nothing and sets `*ret` to NULL. A write that is in
 * two journal files is listed only under the later file. ERR_CORRUPTION: the body is malformed. */
MUST_USE err_t eventual_pending_add(struct eventual_pending *p, struct bytes body, uint64_t file,
                                    struct eventual_write **ret);
/* Removes a write that is no longer pending. Does nothing if a later write of the key has replaced it. If that is
 * possible, the caller must hold a reference to `w`: a replaced write without references has already been freed. */
void eventual_pending_remove(struct eventual_pending *p, struct eventual_write *w);
/* Adds a reference, and returns `w`. Its memory stays valid until the reference is released. */
struct eventual_write *eventual_pending_hold(struct eventual_write *w);
void eventual_pending_release(struct eventual_write *w);

/* Returns the write with this encoded key, or else the one with the next greater key; NULL: there is none. */
struct eventual_write *eventual_pending_seek(const struct eventual_pending *p, struct bytes key);
/* Returns the write with the greatest key below this encoded key; NULL: there is none. */
struct eventual_write *eventual_pending_before(const struct eventual_pending *p, struct bytes key);
/* Returns the write with the next greater key; NULL: there is none. */
static inline struct eventual_write *eventual_pending_next(const struct eventual_write *w)
{
    return w->next[0];
}
/* Return the number of pending writes, and the memory that they use. */
size_t eventual_pending_count(const struct eventual_pending *p);
size_t eventual_pending_bytes(const struct eventual_pending *p);
size_t eventual_pending_delete_bytes(const struct eventual_pending *p); /* a part of these */

/* Adds a journal file to the list of known files, as eventual_pending_add() does, but adds no write. */
void eventual_pending_add_file(struct eventual_pending *p, uint64_t file);
/* Returns the number of a known file below `before` that has no pending writes, and forgets the file. 0: there is
 * none. */
uint64_t eventual_pending_take_unused_file(struct eventual_pending *p, uint64_t before);
/* Returns how many journal files are known. */
size_t eventual_pending_files(const struct eventual_pending *p);
/* Return the lowest and the highest number of the known files; 0: there is none. */
uint64_t eventual_pending_first_file(const struct eventual_pending *p);
uint64_t eventual_pending_last_file(const struct eventual_pending *p);
/* Calls `each` for the pending writes of the oldest journal file. */
void eventual_pending_each_in_oldest_file(const struct eventual_pending *p,
                                          void (*each)(void *user, const struct eventual_write *w),
                                          void *user);
