/* Names, creates, recycles and frees segment files.
 *
 *   zero-filled    <n>.new: zeros, header, sync  ->  rename <n>.seg, directory sync
 *   recycled       <m>.free  ->  rename <n>.new, directory sync, header, sync  ->  rename <n>.seg, directory sync
 *   freed          <m>.seg  ->  rename <m>.free, directory sync
 *
 * Each of these may fail at any step because of a shortage of disk space or another resource. The next attempt
 * starts from the first step, and replaces the files of the failed one. Only a successful rename to .free is not
 * repeated.
 *
 * A file is filled with zeros once, so that later syncs change no metadata. If the file grew, or its space were only
 * reserved (fallocate), every fdatasync would cause a journal commit. Old content of a recycled file is never taken for
 * a batch, because the checksums of batches depend on the segment's number and salt (wal_format.h). */
#include "wal_int.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"

enum {
    /* Bytes of one write of zeros. Linux may cache them as one folio, and then visits all its blocks at each write and
     * sync of a batch. */
    FILL_CHUNK = 64 << 10,
    /* While a file is filled, it is synced after this many bytes. The number is small, because a concurrent sync of the
     * log may have to wait until these bytes are on disk. */
    FILL_SYNC = 4 << 20,
    NUMBER_DIGITS = 16, /* hexadecimal digits of the segment number in a file name */
    BUSY_FREED_MAX = 8, /* files that a busy log keeps for reuse */
};
#define BUSY_NS (5 * SECOND) /* a log is busy for this long after it has begun a segment */

void wal_segment_path(const struct wal *wal, uint64_t number, const char *suffix, char *out)
{
    snprintf(out, WAL_NAME_MAX, "%s/%016" PRIx64 ".%s", wal->dir, number, suffix);
}

void wal_segment_push(struct wal *wal, struct wal_segment segment)
{
    must_grow(wal->live, wal->live_cap, wal->live_count + 1);
    wal->live[wal->live_count++] = segment;
}

void wal_segment_push_freed(struct wal *wal, uint64_t number)
{
    must_grow(wal->freed, wal->freed_cap, wal->freed_count + 1);
    wal->freed[wal->freed_count++] = number;
}

/* ---- Listing ---- */

struct listing {
    struct wal *wal;
    struct buf unfinished; /* names of .new files, each with a zero byte after it */
    struct err *e;
};

/* Called for each name in the log's directory. Adds a segment (.seg) to wal->live, a freed file (.free) to wal->freed,
 * and an unfinished one (.new) to `unfinished`. Any other file is an error. */
static err_t list_file(void *user, const char *name, bool is_dir)
{
    struct listing *listing = user;
    struct wal *wal = listing->wal;
    char *suffix;
    if (is_dir && strcmp(name, "lost+found") == 0)
        return ERR_OK; /* created by the file system if the log has its own volume */
    uint64_t number = strtoull(name, &suffix, 16);
    if (!is_dir && suffix == name + NUMBER_DIGITS && number != 0) {
        if (strcmp(suffix, ".seg") == 0) {
            wal_segment_push(wal, (struct wal_segment){ .number = number });
            return ERR_OK;
        }
        if (strcmp(suffix, ".free") == 0) {
            wal_segment_push_freed(wal, number);
            return ERR_OK;
        }
        if (strcmp(suffix, ".new") == 0)
            return buf_append(&listing->unfinished, bytes_from(name, strlen(name) + 1));
    }
    return err_set(listing->e, ERR_DATA_LOSS,
                   "\"%s/%s\" is not a write-ahead log file; move it away if it is yours", wal->dir,
                   name);
}

static err_t remove_unfinished(struct wal *wal, struct bytes names, struct err *e)
{
    err_t rc = ERR_OK;
    while (names.len > 0 && rc == ERR_OK) {
        const char *name = (const char *)names.data;
        size_t used = strlen(name) + 1;
        char path[WAL_NAME_MAX];
        snprintf(path, sizeof path, "%s/%s", wal->dir, name);
        rc = env_remove(wal->env, path, e);
        names.data += used;
        names.len -= used;
    }
    return rc;
}

err_t wal_segment_list(struct wal *wal, struct err *e)
{
    struct listing listing = { .wal = wal, .e = e };
    /* env_dir_list() sorts by name, and so by number */
    err_t rc = env_dir_list(wal->env, wal->dir, list_file, &listing, e);
    if (rc == ERR_OK)
        rc = remove_unfinished(wal, buf_bytes(&listing.unfinished), e);
    buf_free(&listing.unfinished);
    if (rc == ERR_NOT_FOUND || (rc == ERR_OK && wal->live_count == 0))
        return err_set(e, ERR_DATA_LOSS, "there is no log segment in \"%s\"", wal->dir);
    for (size_t i = 1; rc == ERR_OK && i < wal->live_count; i++)
        if (wal->live[i].number != wal->live[i - 1].number + 1)
            rc =
                err_set(e, ERR_DATA_LOSS,
                        "log segment %016" PRIx64 ".seg is missing in \"%s\", later ones are there",
                        wal->live[i - 1].number + 1, wal->dir);
    if (rc != ERR_OK)
        return rc;
    wal->next_segment = wal->live[wal->live_count - 1].number + 1;
    /* The last process may have stopped after a rename and before the sync of the directory. */
    return env_dir_sync(wal->env, wal->dir, e);
}

err_t wal_segment_open(struct wal *wal, struct wal_segment *segment, struct err *e)
{
    if (segment->file != NULL)
        return ERR_OK;
    char path[WAL_NAME_MAX];
    wal_segment_path(wal, segment->number, "seg", path);
    struct env_file *file = NULL;
    struct wal_segment_header header;
    uint8_t header_bytes[WAL_SEGMENT_HEADER];
    size_t got = 0;
    uint64_t size = 0;
    err_t rc = env_file_open(wal->env, path, ENV_OPEN_READ | ENV_OPEN_WRITE, &file, e);
    if (rc == ERR_OK)
        rc = env_file_size(file, &size, e);
    if (rc == ERR_OK)
        rc = env_file_read(file, 0, header_bytes, sizeof header_bytes, &got, e);
    if (rc == ERR_OK) {
        rc = wal_format_take_segment_header(bytes_from(header_bytes, got), &header);
        if (rc == ERR_UPGRADE_REQUIRED)
            err_set(e, rc, "log segment \"%s\" was written by a later version", path);
        else if (rc != ERR_OK || header.number != segment->number)
            rc = err_set(e, ERR_DATA_LOSS,
                         "log segment \"%s\" is damaged at offset 0: invalid header", path);
        else if (header.incarnation != wal->config.incarnation)
            rc = err_set(e, ERR_DATA_LOSS, "log segment \"%s\" belongs to another store", path);
        else if (size != header.bytes || header.bytes % WAL_BLOCK != 0 ||
                 header.bytes < 2 * WAL_BLOCK)
            rc = err_set(e, ERR_DATA_LOSS,
                         "log segment \"%s\" is damaged at offset %" PRIu64
                         ": it should have %" PRIu64 " bytes",
                         path, size, header.bytes);
    }
    if (rc != ERR_OK) {
        env_file_close(file);
        return rc;
    }
    segment->file = file;
    segment->bytes = header.bytes;
    segment->seed = wal_format_seed(&header);
    return ERR_OK;
}

/* ---- Making and freeing ---- */

bool wal_segment_lacks_room(const struct wal *wal, unsigned count)
{
    return disk_account_lacks(wal->config.account, wal->env, wal->dir, DISK_FOR_FILE,
                              count * wal->config.segment_bytes) > 0;
}

static err_t fill_with_zeros(struct env_file *file, uint64_t bytes, struct err *e)
{
    uint8_t *zeros = calloc(1, bytes < FILL_CHUNK ? (size_t)bytes : FILL_CHUNK);
    if (zeros == NULL)
        return err_set(e, ERR_NOMEM, "no memory to fill a log segment");
    err_t rc = ERR_OK;
    for (uint64_t at = 0; at < bytes && rc == ERR_OK;) {
        size_t n = bytes - at < FILL_CHUNK ? (size_t)(bytes - at) : FILL_CHUNK;
        struct bytes chunk = bytes_from(zeros, n);
        rc = env_file_write(file, at, &chunk, 1, e);
        at += n;
        if (rc == ERR_OK && at % FILL_SYNC == 0)
            rc = env_file_sync(file, e);
    }
    free(zeros);
    return rc;
}

/* The caller closes `*ret`, also after an error. */
static err_t create_file(struct wal *wal, const char *path, uint64_t bytes, struct env_file **ret,
                         struct err *e)
{
    unsigned flags = ENV_OPEN_READ | ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE;
    err_t rc = disk_account_claim(wal->config.account, wal->env, wal->dir, DISK_FOR_FILE, bytes, e);
    if (rc != ERR_OK)
        return rc;
    rc = env_file_open(wal->env, path, flags, ret, e);
    if (rc == ERR_OK)
        rc = fill_with_zeros(*ret, bytes, e);
    disk_account_settle(wal->config.account, bytes);
    return rc;
}

/* Writes the header of a new segment and syncs it. `*seed`: start value for the checksums of the
 * segment's batches. */
static err_t write_header(struct wal *wal, struct env_file *file, uint64_t number, uint64_t bytes,
                          uint32_t *seed, struct err *e)
{
    uint8_t block[WAL_BLOCK] = { 0 };
    struct wal_segment_header header = { .number = number,
                                         .incarnation = wal->config.incarnation,
                                         .bytes = bytes,
                                         .salt = env_random_u64(wal->env) };
    *seed = wal_format_seed(&header);
    wal_format_segment_header(&header, block);
    struct bytes all = bytes_from(block, sizeof block);
    err_t rc = env_file_write(file, 0, &all, 1, e);
    return rc == ERR_OK ? env_file_sync(file, e) : rc;
}

/* Renames the freed file with number `from` to the path `to`, and opens it. ERR_NOT_FOUND: an earlier attempt has
 * renamed it already, or it did not have the configured size and was removed. */
static err_t recycle(struct wal *wal, uint64_t from, const char *to, struct env_file **ret,
                     struct err *e)
{
    char old[WAL_NAME_MAX];
    wal_segment_path(wal, from, "free", old);
    bool is_dir;
    uint64_t size;
    err_t rc = env_rename(wal->env, old, to, e);
    /* The size is checked after the rename: until then, wal_free_oldest() may replace the file by an oversized one with
     * the same number (it says how a number comes to be freed twice). */
    if (rc == ERR_OK)
        rc = env_stat(wal->env, to, &is_dir, &size, e);
    if (rc == ERR_OK && size != wal->config.segment_bytes) {
        rc = env_remove(wal->env, to, e);
        return rc == ERR_OK ? ERR_NOT_FOUND : rc;
    }
    if (rc == ERR_OK)
        /* The new name must be durable before the caller writes the header. Otherwise a crash could leave a file with
         * the old number in its name and the new one in its header. */
        rc = env_dir_sync(wal->env, wal->dir, e);
    if (rc == ERR_OK)
        rc = env_file_open(wal->env, to, ENV_OPEN_READ | ENV_OPEN_WRITE, ret, e);
    return rc;
}

err_t wal_segment_make(struct wal *wal, uint64_t number, uint64_t from, uint64_t bytes,
                       struct wal_segment *ret, struct err *e)
{
    char unfinished[WAL_NAME_MAX], name[WAL_NAME_MAX];
    wal_segment_path(wal, number, "new", unfinished);
    wal_segment_path(wal, number, "seg", name);
    uint32_t seed = 0;
    struct env_file *file = NULL;
    err_t rc = ERR_NOT_FOUND;
    if (from != 0)
        rc = recycle(wal, from, unfinished, &file, e);
    /* there is no file to recycle */
    if (rc == ERR_NOT_FOUND)
        rc = create_file(wal, unfinished, bytes, &file, e);
    if (rc == ERR_OK)
        rc = write_header(wal, file, number, bytes, &seed, e);
    if (rc == ERR_OK)
        rc = env_file_rename(file, name, e);
    if (rc == ERR_OK)
        rc = env_dir_sync(wal->env, wal->dir, e);
    if (rc != ERR_OK) {
        env_file_close(file);
        if (err_is_shortage(rc)) {
            /* removes the unfinished file if possible, so that it takes no space until the next attempt */
            (void)!env_remove(wal->env, unfinished, NULL);
            rc = ERR_DISK_FULL;
        }
        return err_wrap(e, rc, "could not make log segment \"%s\"", name);
    }
    *ret = (struct wal_segment){ .number = number, .bytes = bytes, .seed = seed, .file = file };
    return ERR_OK;
}

err_t wal_segment_free(struct wal *wal, struct wal_segment *segment, struct err *e)
{
    char name[WAL_NAME_MAX], freed[WAL_NAME_MAX];
    wal_segment_path(wal, segment->number, "seg", name);
    wal_segment_path(wal, segment->number, "free", freed);
    env_file_close(segment->file);
    segment->file = NULL;
    err_t rc = segment->renamed ? ERR_OK : env_rename(wal->env, name, freed, e);
    segment->renamed = rc == ERR_OK;
    /* The segment counts as freed only after this sync. Otherwise the next segment could be freed, and a crash could
     * bring back this one alone: the log would have a gap. */
    if (rc == ERR_OK)
        rc = env_dir_sync(wal->env, wal->dir, e);
    if (err_is_shortage(rc))
        rc = ERR_DISK_FULL;
    return rc == ERR_OK ? ERR_OK : err_wrap(e, rc, "could not free log segment \"%s\"", name);
}

void wal_set_disk_full(struct wal *wal, bool is_full)
{
    atomic_store(&wal->is_disk_full, is_full);
}

/* A busy log frees several segments at once, and needs as many soon after. To fill new ones with zeros would double its
 * writes. */
bool wal_segment_keeps_freed(const struct wal *wal, size_t count)
{
    if (atomic_load(&wal->is_disk_full))
        return count + wal->spare_count <= wal->config.spares;
    return count + wal->spare_count <= (size_t)wal->config.spares + 1 ||
           (count <= BUSY_FREED_MAX && wal->rotated_at != 0 &&
            env_now(wal->env) - wal->rotated_at < BUSY_NS &&
            !wal_segment_lacks_room(wal, 2 * BUSY_FREED_MAX));
}

err_t wal_segment_remove_freed(struct wal *wal, uint64_t number, struct err *e)
{
    char path[WAL_NAME_MAX];
    wal_segment_path(wal, number, "free", path);
    err_t rc = env_remove(wal->env, path, e);
    /* After a shortage the next start finds the file and reuses it. ERR_NOT_FOUND: `freed` may have had this number
     * twice, once from a spare segment that a start has freed because of its size. Then another thread may have
     * recycled the file. */
    return err_is_shortage(rc) || rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* If `freeing` is true, refuses new cursors on the oldest segment, and waits until no cursor uses it. If it is false,
 * allows them again. */
static void set_freeing(struct wal *wal, bool freeing)
{
    env_lock_enter(wal->lock);
    wal->live[0].freeing = freeing;
    while (freeing && wal->live[0].readers > 0)
        env_lock_wait(wal->lock, UINT64_MAX);
    env_lock_leave(wal->lock);
}

err_t wal_free_oldest(struct wal *wal, struct err *e)
{
    assert(wal->live_count > 1);
    uint64_t oldest = wal->live[0].number;
    set_freeing(wal, true);
    err_t rc = wal_segment_free(wal, &wal->live[0], e); /* closes the file even if it fails */
    if (rc == ERR_DISK_FULL) {
        /* The segment stays live until the next attempt. Cursors are allowed again, unless its file is already renamed:
         * they could not open it. */
        set_freeing(wal, wal->live[0].renamed);
        return rc;
    }
    if (rc == ERR_OK) {
        env_lock_enter(wal->lock);
        wal->live_count--;
        memmove(wal->live, wal->live + 1, wal->live_count * sizeof wal->live[0]);
        bool keep = wal_segment_keeps_freed(wal, wal->freed_count + 1);
        if (keep)
            wal_segment_push_freed(wal, oldest);
        env_lock_leave(wal->lock);
        if (!keep)
            rc = wal_segment_remove_freed(wal, oldest, e);
    }
    return rc == ERR_OK ? ERR_OK : wal_fail(wal, rc);
}
