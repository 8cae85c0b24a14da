/* A flush that runs out of disk space, descriptors or memory pauses the engine until it is opened again.
 *
 *   running --RocksDB refuses a write--> paused --there is room--> may_reopen --close, open, apply the log--> running
 *
 * A paused engine passes no rows to RocksDB. Reads see its memtables and the tables as before, and `durable` stays.
 * After a compaction has run out of space, the engine pauses only if the next ones keep failing.
 *
 * RocksDB could repeat the flush, but only for ENOSPC, and not safely:
 *
 * 1. It chooses the families before it waits for the writer, and so can split a batch (engine_rocks.c).
 * 2. If version 7.8 has written the files of a flush, and then finds the error of a compaction or of the manifest, it
 *    leaves the memtables marked as being flushed. The repeated flush waits for them forever, and close waits for it.
 * 3. If two flushes run and the older one fails, the newer one waits for it forever.
 *
 * So only one flush runs at a time, and RocksDB is told to wait for more room than any disk has. It may still begin the
 * repetition if a flush fails in the moment in which it finds room for a failed compaction. So a pause also cancels all
 * its work, and close does not wait for a flush that hangs by then. */
#include <fcntl.h>
#include <rocksdb/c.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"
#include "engine_rocks.h"

enum {
    SPARE_BYTES = 2 << 20, /* behind the end of the manifest */
    CALM_CALLS = 2,        /* of `reclaim` that find room, before the engine may be reopened */
};

rocksdb_options_t *engine_rocks_pause_options(const struct rocks_options *all, int jobs)
{
    rocksdb_options_set_max_background_flushes(all->plain, 1);
    rocksdb_options_set_max_background_compactions(all->plain, jobs - (jobs > 4 ? jobs / 4 : 1));
    /* RocksDB repeats a flush once the disk has room for the largest write buffer that it was opened with. */
    rocksdb_options_t *unused = must_have(rocksdb_options_create_copy(all->plain));
    rocksdb_options_set_write_buffer_size(unused, SIZE_MAX / 4);
    return unused;
}

err_t engine_rocks_pause_if_short(struct engine *engine, err_t rc, const struct err *cause,
                                  struct err *e)
{
    if (!err_is_shortage(rc))
        return err_set(e, rc, "%s", cause->msg);
    env_lock_enter(engine->lock);
    bool is_first = !engine->front.tables.is_paused;
    if (is_first)
        engine->pause.cause = *cause;
    engine->front.tables.is_paused = true;
    env_lock_leave(engine->lock);
    if (is_first)
        rocksdb_cancel_all_background_work(engine->db, /* wait */ 0);
    return err_set(e, ERR_DISK_FULL, "%s", cause->msg);
}

/* ---- Spare space ----
 *
 * The manifest has blocks behind its end, so that a change of options or the deletion of files succeeds on a full disk.
 * An open needs a few new files, and gets these blocks for them. Not every file system can do that. */

/* Returns a descriptor of the manifest, and its size; -1: there is none. */
static int open_manifest(struct engine *engine, off_t *size)
{
    struct buf name = { 0 };
    struct stat file;
    char *current = must_format("%s/CURRENT", engine->path);
    int fd = -1;
    if (env_read_file(engine->env, current, /* max */ 64, &name, NULL) == ERR_OK && name.len > 0) {
        char *path = must_format("%s/%.*s", engine->path, (int)name.len - 1, (char *)name.data);
        fd = open(path, O_WRONLY | O_CLOEXEC);
        free(path);
    }
    if (fd >= 0 && fstat(fd, &file) != 0) {
        close(fd);
        fd = -1;
    }
    *size = fd >= 0 ? file.st_size : 0;
    free(current);
    buf_free(&name);
    return fd;
}

void engine_rocks_keep_spare(struct engine *engine, uint64_t least_free)
{
    off_t size;
    struct stat file;
    int fd = open_manifest(engine, &size);
    if (fd < 0)
        return;
    bool is_low = fstat(fd, &file) == 0 && file.st_blocks * 512 < size + SPARE_BYTES / 2;
    if (is_low && !env_disk_lacks(engine->env, engine->path, least_free, &(uint64_t){ 0 }))
        (void)!fallocate(fd, FALLOC_FL_KEEP_SIZE, size, SPARE_BYTES);
    close(fd);
}

void engine_rocks_release_spare(struct engine *engine)
{
    off_t size;
    int fd = open_manifest(engine, &size);
    if (fd < 0)
        return;
    if (env_disk_lacks(engine->env, engine->path, SPARE_BYTES, &(uint64_t){ 0 }))
        (void)!ftruncate(fd, size);
    close(fd);
}

/* ---- Waiting for room ---- */

/* Really takes the room, because the free space says nothing about quotas, inodes and descriptors. */
static bool has_room(struct engine *engine)
{
    uint64_t bytes =
        engine_rocks_property_sum(engine, "rocksdb.cur-size-all-mem-tables") + SPARE_BYTES;
    if (env_disk_lacks(engine->env, engine->path, bytes, &(uint64_t){ 0 }))
        return false;
    char *path = must_format("%s/ROOM", engine->path);
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    (void)!unlink(path);
    bool has = fd >= 0 && write(fd, "", 1) == 1 && posix_fallocate(fd, 0, (off_t)bytes) == 0;
    if (fd >= 0)
        close(fd);
    free(path);
    return has;
}

void engine_rocks_reclaim_or_wait(struct engine *engine, struct engine_reclaim *r)
{
    engine->pause.keeps_spare = true;
    (void)!engine_rocks_check_background(engine, NULL);
    if (engine->front.tables.is_paused) {
        if (engine->pause.calm_calls < CALM_CALLS)
            engine->pause.calm_calls = has_room(engine) ? engine->pause.calm_calls + 1 : 0;
        if (r->full != ENGINE_FULL_NONE)
            r->full_lacks_bytes = engine_rocks_unflushed_bytes(engine) + SPARE_BYTES;
        r->full = ENGINE_FULL_NONE;
        r->is_busy = false;
        return;
    }
    engine_rocks_keep_spare(engine, 2 * SPARE_BYTES);
    engine_rocks_reclaim(engine, r);
}

void engine_rocks_stats_with_pause(struct engine *engine, struct engine_stats *ret)
{
    engine_rocks_stats(engine, ret);
    if (!engine->front.tables.is_paused)
        return;
    ret->paused_by = &engine->pause.cause;
    ret->may_reopen = engine->pause.calm_calls >= CALM_CALLS;
    ret->debt = 0; /* waiting does not help */
}
