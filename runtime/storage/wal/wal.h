/* The write-ahead log of a store: its segment files. wal_format.h defines their bytes.
 *
 *   wal/0000000000000007.seg   live, the oldest         segments are freed oldest first, and kept as .free
 *   wal/0000000000000008.seg   live, being written      | header | 41 | 42 | 43 | <- end
 *   wal/0000000000000009.seg   spare: header and zeros
 *   wal/000000000000000a.new   being created; renamed when all its bytes are durable
 *
 * 1. A file with the suffix .seg is a complete segment: header and full size are durable. Segment numbers have no gap.
 * 2. A batch is written with one pwritev and one fdatasync. The next batch is written only after that sync, so a crash
 *    can leave only the last batch incomplete. The log ends at the first invalid batch. If a valid batch with a higher
 *    number follows, the log is damaged.
 * 3. A batch that does not fit into a segment of the usual size gets a larger segment.
 * 4. A failed write or sync is never retried: it breaks the log, and every later wal_write() returns an error. A
 *    shortage (of disk space, inodes, descriptors or memory) does not break the log: nothing has changed, and the call
 *    may be repeated. Functions that write files return ERR_DISK_FULL for any shortage; the error text says which.
 *
 * Threads: one thread at a time, the writer, may call wal_write() and wal_free_oldest(). Meanwhile any thread may call
 * wal_preallocate() and use cursors. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "env/env.h"
#include "storage/disk_account.h"
#include "wal_batch.h"
#include "wal_format.h"

struct wal;

/* The limit for wal_config.spares. It cannot be raised: older versions would report a log with more empty
 * segments as damaged. */
enum { WAL_SPARES_MAX = 16 };

struct wal_config {
    const char *dir;
    uint64_t segment_bytes; /* size of new segments: two or more blocks of WAL_BLOCK bytes */
    uint32_t spares;        /* how many spare segments wal_preallocate() keeps */
    uint64_t incarnation;
    uint64_t capacity_bytes;      /* for wal_capacity(), if that may exceed `segment_bytes` */
    struct disk_account *account; /* may be NULL */
};

/* The location of a record, during a replay. */
struct wal_place {
    uint64_t segment, offset; /* where the batch with the record begins */
    uint64_t number;          /* number of this batch */
    struct bytes batch;       /* all bytes of this batch, valid until `visit` returns */
};
/* Called for every record of the log, in order. An error ends the replay, which returns it. */
typedef err_t wal_visit(void *user, const struct wal_place *place, const struct wal_record *record,
                        struct err *e);

/* Creates the directory and a first segment. The directory may exist if it is empty. */
MUST_USE err_t wal_create(struct env *env, const struct wal_config *config, struct err *e);
/* Reads the whole log, calls `visit` for each record, and makes the last batch durable by writing its bytes again.
 * Deletes unfinished files. Frees all spare segments if one of them does not have the configured size. ERR_DATA_LOSS:
 * the log is damaged; the text names segment and offset. ERR_UPGRADE_REQUIRED: a later version has written it. */
MUST_USE err_t wal_open(struct env *env, const struct wal_config *config, wal_visit *visit,
                        void *user, struct wal **ret, struct err *e);
void wal_close(struct wal *wal); /* closes files, writes nothing; NULL is allowed */

/* Appends the batch and syncs it; `*number` gets its number. ERR_TOO_LARGE: it has more than wal_batch_max() bytes.
 * ERR_DISK_FULL: a shortage of disk space or another resource. After any other error, also ERR_NOMEM, wal_broken()
 * tells whether the log can still be written. */
MUST_USE err_t wal_write(struct wal *wal, struct wal_batch *batch, uint64_t *number, struct err *e);
/* Returns the size of the largest batch, with padding, that fits into a segment of the configured size, or of
 * `capacity_bytes`; at most WAL_BATCH_MAX. */
size_t wal_capacity(const struct wal *wal);
bool wal_broken(const struct wal *wal);

/* Returns the offset at which the last batch begins, in the segment that is being written. Valid only after a
 * wal_write(). */
uint64_t wal_last_batch_offset(const struct wal *wal);

/* A cursor reads records of live segments while the writer appends new ones. Any thread may have cursors, but threads
 * must not share one. Initialize a cursor with { .wal, .ahead }: each read of the file fetches at least `ahead`
 * bytes. */
struct wal_cursor {
    struct wal *wal;
    size_t ahead;
    uint64_t segment; /* this field and all below are private */
    bool pinned;
    struct env_file *file;
    uint64_t segment_bytes;
    uint32_t seed;
    uint64_t offset; /* the file offset of `window` */
    struct buf window;
};
/* The bytes of one record in its segment. The checksum is kept only in memory: with it, a record is read without the
 * rest of its batch, which may have the entries of a thousand other regions. */
struct wal_extent {
    uint32_t offset, bytes, crc;
};
/* `record` is valid until the next read. The segment is not freed before the cursor reads another segment or ends.
 * ERR_NOT_FOUND: the segment was freed earlier; ERR_DATA_LOSS: the record is damaged. */
MUST_USE err_t wal_cursor_read(struct wal_cursor *cursor, uint64_t segment,
                               struct wal_extent extent, struct bytes *record, struct err *e);
void wal_cursor_end(struct wal_cursor *cursor);
/* Reads one batch into `ret`, whose content is replaced. */
MUST_USE err_t wal_read(struct wal *wal, uint64_t segment, uint64_t offset, struct buf *ret,
                        struct err *e);

uint64_t wal_last_batch(const struct wal *wal); /* number of the last batch; 0: none yet */
uint64_t wal_segment(const struct wal *wal);    /* number of the segment that is being written */
uint64_t wal_oldest(const struct wal *wal);     /* number of the oldest live segment */
size_t wal_spares(struct wal *wal);             /* how many spare segments there are */

/* `allowed`: on a full disk, wal_write() may use the last spare segment. Allow it only for writes that help to free
 * segments. Only the writer may call this function. */
void wal_allow_last_spare(struct wal *wal, bool allowed);
/* While this is set, a freed file is kept only in place of a missing spare segment. Any thread may call it. */
void wal_set_disk_full(struct wal *wal, bool is_full);
/* Frees the oldest segment, durably. It must not be the segment that is being written. Waits until no cursor reads it.
 * ERR_DISK_FULL: a shortage; the segment is still the oldest one, but cursors may get ERR_NOT_FOUND for it. */
MUST_USE err_t wal_free_oldest(struct wal *wal, struct err *e);
/* Creates a spare segment if there are fewer than wal_config.spares, and removes a freed file that is no longer
 * needed. `*more`: another call may do more. ERR_DISK_FULL: a shortage. */
MUST_USE err_t wal_preallocate(struct wal *wal, bool *more, struct err *e);
