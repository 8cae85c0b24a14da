/* The account of a store's disk space. Whoever writes files asks here first.
 *
 *   free space   |<-------------------------------------------------------------------------------------------->|
 *   ENGINE       | files |                                                    flushes and compactions
 *   FILE         | files | rows |                                             log segments; installed snapshots
 *   APPEND       | files | rows | compactions |                               entries of followers; history
 *   DELETE       | files | rows | compactions | |                             writes that shrink the data
 *   GROWTH       | files | rows | compactions |  |                            values in the entries of followers
 *   WRITE        | files | rows | compactions |    |                          other writes; snapshots
 *   CHANGES      | files | rows | compactions | margin, reserve |    |        files of the change log
 *
 * Each use leaves its floor free: the claims of the files that are being created, of the rows that wait for a flush,
 * and of the largest compactions that run or may begin, and a part of a margin.
 *
 * 1. The floors are ordered. So change files give way first, then writes, then deletes, and compactions last.
 * 2. An applied row claims its bytes twice: for its flush, and for the compaction of that file. So what was admitted
 *    can be flushed and compacted, unless other programs take the space.
 * 3. Deletes wait for compactions only while the engine works. Once it rests, nothing would end the wait, and they get
 *    a little of the compactions' room at a time: the fewer rows are left, the less room these need.
 * 4. Values leave room for the compactions of two column families, but deletes only for one: on a short disk these take
 *    turns, and the tombstones of a txn namespace need room in both before they free any.
 *
 * A file system that does not report its size has room for everything. Any thread may call any function. */
#pragma once

#include <stdatomic.h>

#include "env/env.h"

enum disk_use {
    DISK_FOR_ENGINE,
    DISK_FOR_FILE,
    DISK_FOR_APPEND,
    DISK_FOR_DELETE,
    DISK_FOR_GROWTH,
    DISK_FOR_WRITE,
    DISK_FOR_CHANGES,
};

/* All in bytes. Begin with {0}. */
struct disk_account {
    _Atomic uint64_t total, available;         /* as measured last; a total of 0: not known */
    _Atomic uint64_t written;                  /* to the log and other files, since then */
    _Atomic uint64_t files, rows, compactions; /* the claims */
    _Atomic uint64_t waived;                   /* of `compactions`, by rules 3 and 4 */
    _Atomic uint64_t at_rest;                  /* `compactions` when the engine was last idle */
    _Atomic uint64_t margin, reserve;
    _Atomic unsigned idle_looks; /* in a row, which have found no flush and no compaction */
    _Atomic bool has_looked;     /* until then `compactions` lacks the files of earlier runs */
};

struct storage;
struct disk_account *storage_account(struct storage *store);

/* What a store finds about once a second. */
struct disk_measurement {
    uint64_t total, available;
    uint64_t unflushed;       /* bytes of rows */
    uint32_t reserve_percent; /* of the disk, in which growing writes are refused */
    bool has_compactions;     /* false: the engine needs no margin */
};
void disk_account_measured(struct disk_account *a, const struct disk_measurement *m);

/* What the engine finds when it looks at its files. */
struct disk_look {
    uint64_t claimed;   /* disk_account.compactions before the look */
    uint64_t bytes;     /* that the largest compaction may write, and the log meanwhile */
    uint64_t second;    /* the same in another column family */
    uint64_t unflushed; /* bytes of the rows that will add to them */
    bool is_busy;       /* a flush or compaction runs, or is about to */
};
/* Replaces the claim of the compactions. A look takes time, and rows that were applied meanwhile keep their claim. One
 * thread at a time. */
void disk_account_looked(struct disk_account *a, const struct disk_look *look);

/* Returns the free space that this use must leave, beside the claims of files. */
uint64_t disk_account_floor(const struct disk_account *a, enum disk_use use);
/* Returns the room for this use, without a system call. */
uint64_t disk_account_room(const struct disk_account *a, enum disk_use use);
/* Returns how many bytes must be free, or the disk counts as full. */
uint64_t disk_account_full_below(const struct disk_account *a);
/* Returns true if a compaction of two whole regions would need much of the disk. */
bool disk_account_is_small(const struct disk_account *a);

/* ---- For these, NULL is an account without claims ---- */

/* The engine has got new rows. */
void disk_account_applied(struct disk_account *a, uint64_t bytes);
/* Returns true if the waiting rows, without `replaced` bytes of them, can be flushed and then compacted. */
bool disk_account_can_flush(const struct disk_account *a, uint64_t replaced);
/* Bytes went to a file without a claim, because their room was checked earlier. */
void disk_account_written(struct disk_account *a, uint64_t bytes);
/* Measures the file system of `path`, and returns how many bytes it lacks for `bytes` of this use. */
uint64_t disk_account_lacks(const struct disk_account *a, struct env *env, const char *path,
                            enum disk_use use, uint64_t bytes);
/* The same, but claims the bytes if none lack. Two threads never get the same room. Otherwise ERR_DISK_FULL. Settle the
 * claim after writing, also if that has failed. */
MUST_USE err_t disk_account_claim(struct disk_account *a, struct env *env, const char *path,
                                  enum disk_use use, uint64_t bytes, struct err *e);
void disk_account_settle(struct disk_account *a, uint64_t bytes);
