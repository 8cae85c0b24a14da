/* Shared by the files of the log: wal.c (writing), wal_segment.c (files), wal_read.c (reading one
 * batch), wal_replay.c (replay at a start). */
#pragma once

#include <stdatomic.h>

#include "wal.h"

enum { WAL_NAME_MAX = 512 };

struct wal_segment {
    uint64_t number, bytes;
    uint32_t seed;         /* initial value of its batches' checksums; valid while `file` is open */
    struct env_file *file; /* NULL: opened when it is needed */
    uint32_t readers;      /* cursors in this segment; protected by the log's `lock` */
    bool is_full;          /* it is not written any more, so its last cursor closes `file` */
    bool freeing;          /* it is being freed: new cursors are refused */
    bool renamed;          /* its file has the suffix .free, but perhaps not durably */
};

struct wal {
    struct env *env;
    struct wal_config config;
    char *dir;

    /* The live segments, the oldest first; the last one is being written. Only the writer adds and removes segments. It
     * holds `lock` for that, because cursors search the array. */
    struct wal_segment *live;
    size_t live_count, live_cap;
    uint64_t end;        /* offset of the next batch, in the last live segment */
    uint64_t offset;     /* where the last batch begins; set by wal_write(), not by a replay */
    uint64_t last_batch; /* number of the last batch */

    /* protects the fields below, which wal_preallocate() changes on another thread */
    struct env_lock *lock;
    /* Empty segments that the log continues in. The array has room for one more than the limit: if a crash has undone
     * the only batch of the last live segment, that segment becomes a spare one too. */
    struct wal_segment spares[WAL_SPARES_MAX + 1];
    size_t spare_count;
    bool last_spare_allowed; /* set by wal_allow_last_spare(); only the writer uses it */
    uint64_t *freed;         /* numbers of .free files */
    size_t freed_count, freed_cap;
    uint64_t rotated_at;   /* env_now() when the writer last began a segment */
    uint64_t next_segment; /* number of the next segment that will be created */
    bool preparing;        /* a thread is creating a spare segment; only one may */
    _Atomic bool broken, is_disk_full;
};

/* ---- wal_segment.c ---- */

/* Writes the path "dir/<number>.<suffix>" to `out`, which must have room for WAL_NAME_MAX bytes. */
void wal_segment_path(const struct wal *wal, uint64_t number, const char *suffix, char *out);
/* Lists the log's directory. `live` gets all segments, spare ones too, sorted by number and not opened; `freed` gets
 * the numbers of the freed files. Removes unfinished files. ERR_DATA_LOSS: there is no segment, one is missing between
 * two others, or a file does not belong to a log. */
MUST_USE err_t wal_segment_list(struct wal *wal, struct err *e);
/* Opens the file if necessary, and checks header and size. ERR_DATA_LOSS: they are wrong, or the segment belongs to
 * another store; ERR_UPGRADE_REQUIRED: a later version has written it. */
MUST_USE err_t wal_segment_open(struct wal *wal, struct wal_segment *segment, struct err *e);
/* Creates a segment with a size of `bytes`. Replaces an empty segment that has the same number. `from`: number of a
 * .free file to recycle, only if `bytes` is the configured size; 0: none. If that file is missing or has another size,
 * a new one is filled with zeros. */
MUST_USE err_t wal_segment_make(struct wal *wal, uint64_t number, uint64_t from, uint64_t bytes,
                                struct wal_segment *ret, struct err *e);
/* Renames a segment's file to .free, durably, and closes it. ERR_DISK_FULL: a shortage; repeat the call. */
MUST_USE err_t wal_segment_free(struct wal *wal, struct wal_segment *segment, struct err *e);
/* Returns true if the disk has no room for so many new segments. */
bool wal_segment_lacks_room(const struct wal *wal, unsigned count);
/* Returns true if the log should keep `count` freed files for reuse. Call it with the lock held. */
bool wal_segment_keeps_freed(const struct wal *wal, size_t count);
/* Removes a freed file that is not in `freed`. */
MUST_USE err_t wal_segment_remove_freed(struct wal *wal, uint64_t number, struct err *e);
void wal_segment_push(struct wal *wal, struct wal_segment segment); /* adds it to `live` */
void wal_segment_push_freed(struct wal *wal, uint64_t number);      /* adds it to `freed` */

/* ---- wal.c ---- */

/* Marks the log as broken after a failed write, sync or rename, and returns `rc`. */
err_t wal_fail(struct wal *wal, err_t rc);

/* ---- wal_read.c ---- */

/* Moves the cursor to an open segment. Does not pin it: the caller makes sure that the segment is not freed
 * meanwhile. */
void wal_cursor_point(struct wal_cursor *cursor, const struct wal_segment *segment);
/* Reads the batch at `offset`. ERR_CORRUPTION, without a message: there is no valid batch at that offset. */
MUST_USE err_t wal_cursor_take(struct wal_cursor *cursor, uint64_t offset,
                               struct wal_batch_header *header, struct bytes *batch, struct err *e);

/* ---- wal_replay.c ---- */

/* Reads all segments. Sets the number of the last batch and the end of the log, and moves unused
 * segments to the spares. */
MUST_USE err_t wal_replay(struct wal *wal, wal_visit *visit, void *user, struct err *e);
