/* RocksDB on a full disk, and in a process without free file descriptors. This program defines
 * write(), pwrite() and open() itself, and RocksDB calls them. So a test decides when they fail,
 * and for which files. */
#include "testing/engine_contract.h"

#include <errno.h>
#include <fcntl.h>
#include <rocksdb/c.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/must.h"
#include "base/prng.h"
#include "env/env_ops.h"
#include "uv/world.h"

enum { VALUE_BYTES = 1000, KEYS = 2000 };
enum shortage {
    NO_SHORTAGE,
    NO_DESCRIPTORS,
    /* open() fails only in the test's thread, so RocksDB's threads can still flush */
    NO_DESCRIPTORS_TO_READ,
    NO_SPACE,
    NO_SPACE_AFTER_A_WAIT, /* meanwhile all memtables fill, and RocksDB stops writes */
    NO_SPACE_TO_COMPACT,
    NO_SPACE_IN_THE_MANIFEST,
    NO_SPACE_BUT_FOR_MANIFESTS /* a new manifest takes the last blocks, so CURRENT cannot name it */
};
static _Atomic int shortage;     /* enum shortage: what has run out now */
static _Atomic int granted;      /* so many writes still succeed in the shortage */
static _Atomic unsigned refused; /* how many writes and opens were made to fail */

static bool path_has(int fd, const char *text)
{
    char link[32], path[600] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, text) != NULL;
}

/* Returns true if `fd` is a data file, and a compaction writes it. RocksDB runs compactions in threads named
 * "rocksdb:low", and flushes in others. */
static bool is_written_by_compaction(int fd)
{
    char thread[16] = "";
    prctl(PR_GET_NAME, thread);
    return strcmp(thread, "rocksdb:low") == 0 && path_has(fd, ".sst");
}

/* Returns true and sets errno if a write to this file must fail now. */
static bool has_no_room(int fd)
{
    struct stat st;
    int current = atomic_load(&shortage);
    /* the values of enum shortage below NO_SPACE do not affect writes */
    if (current < NO_SPACE || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) ||
        (current == NO_SPACE_TO_COMPACT && !is_written_by_compaction(fd)) ||
        (current == NO_SPACE_IN_THE_MANIFEST && !path_has(fd, "MANIFEST")) ||
        (current == NO_SPACE_BUT_FOR_MANIFESTS && path_has(fd, "MANIFEST")))
        return false;
    if (granted > 0 && granted-- > 0)
        return false;
    if (atomic_fetch_add(&refused, 1) == 0 && current == NO_SPACE_AFTER_A_WAIT)
        sleep(1);
    errno = ENOSPC;
    return true;
}

#pragma GCC visibility push(default) /* otherwise RocksDB would not call these functions */

ssize_t write(int fd, const void *data, size_t len)
{
    return has_no_room(fd) ? -1 : syscall(SYS_write, fd, data, len);
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    return has_no_room(fd) ? -1 : syscall(SYS_pwrite64, fd, data, len, offset);
}

/* RocksDB's threads see the disk as full once a write has failed. */
int statvfs(const char *path, struct statvfs *ret)
{
    bool is_full = shortage != NO_SHORTAGE && refused > 0 && syscall(SYS_gettid) != getpid();
    fsblkcnt_t blocks = (fsblkcnt_t)1 << 28, left = is_full ? 0 : blocks;
    *ret = (struct statvfs){
        .f_bsize = 4096, .f_frsize = 4096, .f_blocks = blocks, .f_bfree = left, .f_bavail = left
    };
    return (void)path, 0;
}

/* RocksDB sleeps for a second after each failure. */
int usleep(useconds_t us)
{
    return nanosleep(&(struct timespec){ .tv_nsec = (us < 20000 ? us : 20000) * 1000 }, NULL);
}

int open(const char *path, int flags, ...)
{
    va_list more;
    va_start(more, flags);
    unsigned mode = flags & O_CREAT ? va_arg(more, unsigned) : 0;
    va_end(more);
    int current = atomic_load(&shortage);
    bool is_test_thread = syscall(SYS_gettid) == getpid();
    if (current != NO_DESCRIPTORS && !(current == NO_DESCRIPTORS_TO_READ && is_test_thread))
        return (int)syscall(SYS_openat, AT_FDCWD, path, flags, mode);
    atomic_fetch_add(&refused, 1);
    errno = EMFILE;
    return -1;
}

#pragma GCC visibility pop

/* Returns the engine under test: RocksDB in a new directory, with enough disk space and descriptors. */
static struct engine_subject subject_new(void)
{
    static struct world *world; /* shared by all tests, never closed */
    struct err e = { 0 };
    if (world == NULL)
        CHECK_OK(world_open(&world, &e), e);
    shortage = NO_SHORTAGE;
    refused = granted = 0;
    return (struct engine_subject){ .ops = &engine_rocks,
                                    .env = world_env(world),
                                    .dir = test_dir(),
                                    .memtable_bytes = 256 << 10 };
}

static void subject_free(struct engine_subject *subject)
{
    free((void *)(uintptr_t)subject->dir);
}

/* Writes batch `n`: random bytes to family `default`, and the number of the batch to `meta`. */
static err_t put(struct engine *engine, uint64_t n, struct err *e)
{
    char key[32], value[VALUE_BYTES];
    uint32_t random = (uint32_t)n;
    for (size_t i = 0; i < sizeof value; i++)
        value[i] = (char)((random = random * 1664525 + 1013904223) >> 24);
    snprintf(key, sizeof key, "%08llu", (unsigned long long)n % KEYS);
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    engine_rocks.put(batch, ENGINE_DEFAULT, BYTES(key), bytes_from(value, sizeof value));
    engine_rocks.put(batch, ENGINE_META, BYTES("n"), bytes_from(&n, sizeof n));
    err_t rc = engine_rocks.write(engine, batch, n, e);
    engine_rocks.batch_free(batch);
    return rc;
}

/* Writes up to `count` batches after batch `*n`, until one fails. `*n` becomes the last written one. */
static err_t put_many(struct engine *engine, uint64_t *n, unsigned count, struct err *e)
{
    err_t rc = ERR_OK;
    for (; count > 0 && (rc = put(engine, *n + 1, e)) == ERR_OK; count--)
        ++*n;
    return rc;
}

/* Opens the engine again, and returns the number of its last batch, which must be at least `min_last`. The number in
 * family `meta` must be the same. */
static uint64_t reopen(struct engine_subject *subject, struct engine **engine, uint64_t min_last)
{
    struct err e = { 0 };
    struct buf row = { 0 };
    uint64_t last = 0, n;
    *engine = engine_contract_open(subject);
    CHECK_OK(engine_rocks.last(*engine, &last, &e), e);
    CHECK(last >= min_last);
    err_t rc = engine_rocks.get(*engine, ENGINE_META, BYTES("n"), ENGINE_READ_DISK, &row, &e);
    if (last == 0) { /* the shortage came before the first flush */
        CHECK_EQ(rc, ERR_NOT_FOUND);
        return 0;
    }
    CHECK_OK(rc, e);
    memcpy(&n, row.data, sizeof n);
    CHECK_EQ(n, last);
    buf_free(&row);
    return last;
}

/* Replaces the environment's disk_free(): reports a full disk, although RocksDB can still write. */
static err_t report_no_free_space(struct env *env, const char *path, uint64_t *available,
                                  uint64_t *total, struct err *e)
{
    (void)env, (void)path, (void)e;
    *available = 0;
    *total = 1 << 30;
    return ERR_OK;
}

/* The engine holds its compactions when the disk fills up, and RocksDB then appends to its manifest. That fails. The
 * engine releases them under the shortage `next`, and RocksDB then writes a new manifest. */
static void fill_disk_for_a_while(struct engine *engine, struct env *env, enum shortage next)
{
    struct engine_reclaim reclaim = { .disk_full = true };
    struct err e = { 0 };
    uint64_t durable = 0;
    const struct env_ops *real = env->ops;
    struct env_ops full = *real;
    full.disk_free = report_no_free_space;
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    env->ops = &full;
    shortage = NO_SPACE;
    engine_rocks.reclaim(engine, &reclaim);
    CHECK(refused > 0);
    CHECK_OK(engine_rocks.durable(engine, &durable, &e), e);
    shortage = next;
    env->ops = real;
    engine_rocks.reclaim(engine, &reclaim);
}

static struct engine_stats stats_after_reclaim(struct engine *engine, unsigned calls)
{
    struct engine_stats stats;
    while (calls-- > 0)
        engine_rocks.reclaim(engine, &(struct engine_reclaim){ 0 });
    engine_rocks.stats(engine, &stats);
    return stats;
}

/* The rows must be those of batch `n`, and of all before it. */
static void check_rows(struct engine *engine, uint64_t n)
{
    struct engine_iter *iter;
    struct bytes key, value, none = { 0 };
    uint64_t rows = 0;
    must(engine_rocks.scan(engine, ENGINE_DEFAULT, none, none, &iter, NULL));
    for (; engine_rocks.iter_next(iter, &key, &value); rows++) {
        uint64_t first = n < KEYS ? rows + 1 : rows, newest = n - (n - first) % KEYS;
        CHECK_EQ(value.data[0], ((uint32_t)newest * 1664525 + 1013904223) >> 24);
    }
    must(engine_rocks.iter_error(iter, NULL));
    engine_rocks.iter_close(iter);
    CHECK_EQ(rows, n < KEYS ? n : KEYS);
}

static void check_pause(struct engine *engine, uint64_t *n, enum shortage kind)
{
    struct err e = { 0 };
    struct engine_stats stats = stats_after_reclaim(engine, 3);
    CHECK_CONTAINS(stats.paused_by->msg,
                   kind == NO_DESCRIPTORS ? "Too many open" : "No space left");
    CHECK(!stats.may_reopen || kind == NO_SPACE_TO_COMPACT || kind == NO_SPACE_IN_THE_MANIFEST);
    CHECK_OK(put_many(engine, n, 500, &e), e); /* more than both tables take */
    CHECK_OK(engine_rocks.drain(engine, &e), e);
    CHECK_EQ(engine_rocks.flush(engine, &e), ERR_DISK_FULL);
    check_rows(engine, *n);
    shortage = NO_SHORTAGE;
    CHECK(stats_after_reclaim(engine, 3).may_reopen);
}

/* Writes during a shortage that begins after `writes` writes to files, until the engine pauses. Only a failed
 * compaction need not pause it. Then the engine must open again with whole batches, and with all that were durable. */
static void run_short_of(enum shortage kind, int writes)
{
    struct engine_subject subject = subject_new();
    struct err e = { 0 };
    uint64_t n = 0, durable = 0;
    struct engine *engine = engine_contract_create(&subject);
    CHECK_OK(put_many(engine, &n, 100, &e), e);
    if (kind == NO_SPACE_BUT_FOR_MANIFESTS)
        fill_disk_for_a_while(engine, subject.env, kind);
    granted = writes;
    shortage = kind;
    while (engine_rocks.backlog(engine) != ENGINE_BACKLOG_PAUSED &&
           (kind != NO_SPACE_TO_COMPACT || refused < 3)) {
        CHECK_OK(put_many(engine, &n, 1, &e), e);
        CHECK_OK(engine_rocks.durable(engine, &durable, &e), e);
    }
    if (engine_rocks.backlog(engine) == ENGINE_BACKLOG_PAUSED)
        check_pause(engine, &n, kind);
    CHECK_OK(engine_rocks.durable(engine, &durable, &e), e);
    shortage = kind; /* a close needs no room */
    engine_rocks.close(engine);
    shortage = NO_SHORTAGE;
    n = reopen(&subject, &engine, durable);
    check_rows(engine, n);
    CHECK_OK(put_many(engine, &n, 100, &e), e);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* So many writes reach beyond the first compaction. */
TEST(any_write_of_a_flush_or_compaction_may_find_no_room)
{
    for (int writes = 0; writes < 60; writes += 1 + writes / 30)
        run_short_of(NO_SPACE, writes);
}

TEST(a_write_that_waits_for_such_a_flush_goes_on)
{
    run_short_of(NO_SPACE_AFTER_A_WAIT, 0);
}

TEST(flushes_may_run_beside_compactions_without_room)
{
    for (int writes = 0; writes < 6; writes++)
        run_short_of(NO_SPACE_TO_COMPACT, writes);
}

TEST(any_record_of_the_manifest_may_find_no_room)
{
    for (int writes = 0; writes < 30; writes += 1 + writes / 6)
        run_short_of(NO_SPACE_IN_THE_MANIFEST, writes);
}

/* A failed flush makes RocksDB search for files to delete, and it then takes the new manifest for the valid one. */
TEST(a_failed_flush_keeps_the_manifest_that_current_names)
{
    run_short_of(NO_SPACE_BUT_FOR_MANIFESTS, 0);
}

TEST(a_flush_without_descriptors_pauses_too)
{
    run_short_of(NO_DESCRIPTORS, 0);
}

/* Writes batch `n` with a row in every family, and flushes it. Then scans all families but `tick`, which opens their
 * files. */
static void flush_and_scan_families(struct engine *engine, uint64_t n)
{
    struct err e = { 0 };
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        engine_rocks.put(batch, family, bytes_from(&n, sizeof n), BYTES("v"));
    CHECK_OK(engine_rocks.write(engine, batch, n, &e), e);
    engine_rocks.batch_free(batch);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++) {
        struct engine_iter *iter;
        struct bytes key, value, none = { 0 };
        if (family == ENGINE_TICK)
            continue;
        CHECK_OK(engine_rocks.scan(engine, family, none, none, &iter, &e), e);
        while (engine_rocks.iter_next(iter, &key, &value))
            ;
        CHECK_OK(engine_rocks.iter_error(iter, &e), e);
        engine_rocks.iter_close(iter);
    }
}

/* With `open_files_max`, RocksDB may close the file that has the number of the last durable batch. If no descriptor is
 * free to open it again, durable() must still succeed: an error would end the process, although no flush has failed.
 * The test repeats until durable() has tried to open a file. */
TEST(durable_works_without_descriptors)
{
    struct engine_subject subject = subject_new();
    struct engine_config config = { .path = subject.dir, .create = true, .open_files_max = 20 };
    struct engine *engine;
    struct err e = { 0 };
    CHECK_OK(engine_rocks.open(subject.env, &config, &engine, &e), e);
    for (uint64_t n = 1, durable = 0; refused == 0; n++) {
        CHECK(n < 2000);
        flush_and_scan_families(engine, n);
        shortage = NO_DESCRIPTORS_TO_READ;
        err_t rc = engine_rocks.durable(engine, &durable, &e);
        shortage = NO_SHORTAGE;
        CHECK_OK(rc, e);
        CHECK_EQ(durable, n);
    }
    engine_rocks.close(engine);
    subject_free(&subject);
}

static void ingest_row(struct engine *engine, const char *dir, uint8_t key)
{
    char *path = must_format("%s/copy", dir);
    struct engine_file *file;
    (void)unlink(path);
    must(engine_rocks.file_new(engine, path, &file, NULL));
    must(engine_rocks.file_put(file, bytes_from(&key, 1), BYTES("v"), NULL));
    must(engine_rocks.file_finish(file, NULL));
    engine_rocks.file_free(file);
    must(engine_rocks.ingest(engine, ENGINE_DEFAULT, path, NULL));
    free(path);
}

/* RocksDB 7.8 takes the error for the end of the level. */
TEST(a_scan_that_cannot_open_its_next_file_fails)
{
    enum { FILES = 70 }; /* more than stay open */
    struct engine_subject subject = subject_new();
    struct engine_config config = { .path = subject.dir, .create = true, .open_files_max = 20 };
    struct engine *engine;
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    for (uint8_t key = 0; key < FILES; key++)
        ingest_row(engine, subject.dir, key);
    for (unsigned down = 0; down < 2; down++) {
        struct engine_iter *iter;
        struct bytes key, value, none = { 0 };
        unsigned rows = 0;
        must((down ? engine_rocks.scan_down : engine_rocks.scan)(engine, ENGINE_DEFAULT, none, none,
                                                                 &iter, NULL));
        for (; engine_rocks.iter_next(iter, &key, &value); rows++)
            shortage = NO_DESCRIPTORS_TO_READ;
        shortage = NO_SHORTAGE;
        CHECK(rows < FILES);
        CHECK_EQ(engine_rocks.iter_error(iter, NULL), ERR_RESOURCE_EXHAUSTED);
        engine_rocks.iter_close(iter);
    }
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* Changes the first byte of the file that ingest_row() has left, to which the engine has a hard link. */
static void damage_ingested(const char *dir)
{
    char *path = must_format("%s/copy", dir);
    FILE *file = must_have(fopen(path, "r+"));
    fputc(0xff, file);
    CHECK_EQ(fclose(file), 0);
    free(path);
}

static void check_scans(struct engine *engine, struct bytes start, struct bytes end, err_t want)
{
    for (unsigned down = 0; down < 2; down++) {
        struct engine_iter *iter;
        struct bytes key, value;
        unsigned rows = 0;
        must((down ? engine_rocks.scan_down : engine_rocks.scan)(engine, ENGINE_DEFAULT, start, end,
                                                                 &iter, NULL));
        while (engine_rocks.iter_next(iter, &key, &value))
            rows++;
        CHECK_EQ(engine_rocks.iter_error(iter, NULL), want);
        CHECK(rows <= 3); /* none from beyond the damage */
        engine_rocks.iter_close(iter);
    }
}

TEST(a_scan_whose_next_file_is_damaged_fails)
{
    struct engine_subject subject = subject_new();
    /* without a cache, because RocksDB 9 reads blocks into it as it ingests */
    struct engine_config config = { .path = subject.dir, .create = true, .block_cache_bytes = 1 };
    struct engine *engine;
    struct bytes none = { 0 };
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    for (const char *key = "abcefgd"; *key != 0; key++)
        ingest_row(engine, subject.dir, (uint8_t)*key);
    engine_rocks.reclaim(engine, &(struct engine_reclaim){ 0 });
    damage_ingested(subject.dir);
    check_scans(engine, none, none, ERR_CORRUPTION);
    engine_rocks.close(engine);
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    ingest_row(engine, subject.dir, 'a'); /* into another level, in which the scans could go on */
    ingest_row(engine, subject.dir, 'g');
    check_scans(engine, BYTES("a"), BYTES("z"), ERR_CORRUPTION);
    check_scans(engine, none, BYTES("c"), ERR_OK);
    check_scans(engine, BYTES("f"), none, ERR_OK);
    engine_rocks.close(engine);
    subject_free(&subject);
}

enum { COMPACTED_FILES = 20 };

/* Replaces RocksDB's function: spares the first files, as if they were being compacted. */
typeof(rocksdb_delete_file_in_range_cf) __wrap_rocksdb_delete_file_in_range_cf;
void __wrap_rocksdb_delete_file_in_range_cf(rocksdb_t *db,
                                            rocksdb_column_family_handle_t *column_family,
                                            const char *start_key, size_t start_key_len,
                                            const char *limit_key, size_t limit_key_len,
                                            char **errptr)
{
    const char first = COMPACTED_FILES;
    (void)column_family, (void)start_key, (void)start_key_len;
    if (*limit_key >= first)
        rocksdb_delete_file_in_range(db, &first, 1, limit_key, limit_key_len, errptr);
}

TEST(files_behind_those_of_a_compaction_are_dropped)
{
    struct engine_subject subject = subject_new();
    struct engine_config config = { .path = subject.dir, .create = true };
    struct engine *engine;
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    for (uint8_t key = 0; key < COMPACTED_FILES + 2; key++)
        ingest_row(engine, subject.dir, key);
    for (unsigned calls = 0; calls < 2; calls++) /* the second one can drop nothing */
        must(engine_rocks.drop_files(engine, ENGINE_DEFAULT, BYTES(""), BYTES("z"), NULL));
    CHECK_EQ(engine_rocks.files_within(engine, ENGINE_DEFAULT, BYTES(""), BYTES("z")),
             COMPACTED_FILES);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(a_drop_of_files_without_room_pauses_too)
{
    struct engine_subject subject = subject_new();
    struct engine_config config = { .path = subject.dir, .create = true };
    struct engine *engine;
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    for (uint8_t key = 0; key < COMPACTED_FILES + 2; key++)
        ingest_row(engine, subject.dir, key);
    shortage = NO_SPACE;
    CHECK_EQ(engine_rocks.drop_files(engine, ENGINE_DEFAULT, BYTES(""), BYTES("z"), NULL),
             ERR_UNAVAILABLE);
    CHECK_EQ(engine_rocks.backlog(engine), ENGINE_BACKLOG_PAUSED);
    engine_rocks.close(engine);
    shortage = NO_SHORTAGE;
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    must(engine_rocks.drop_files(engine, ENGINE_DEFAULT, BYTES(""), BYTES("z"), NULL));
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* Debian's RocksDB aborts if it uses a file again after an error. */
TEST(a_data_file_without_room_is_an_error)
{
    static const unsigned counts[] = { 1, 1010, 1022, 1030, 3000 }; /* around its buffer of 1 MiB */
    struct engine_subject subject = subject_new();
    struct engine_config config = { .path = subject.dir, .create = true };
    char *path = must_format("%s/copy", subject.dir), key[16];
    uint64_t value[VALUE_BYTES / 8];
    struct engine *engine;
    struct engine_file *file;
    struct prng prng;
    prng_seed(&prng, 1);
    must(engine_rocks.open(subject.env, &config, &engine, NULL));
    for (size_t round = 0; round < 2 * sizeof counts / sizeof *counts; round++) {
        err_t rc = engine_rocks.file_new(engine, path, &file, NULL);
        shortage = NO_SPACE;
        for (unsigned n = 0; n < counts[round / 2] && rc == ERR_OK; n++) {
            for (size_t i = 0; i < VALUE_BYTES / 8; i++)
                value[i] = prng_u64(&prng);
            snprintf(key, sizeof key, "%08u", n);
            rc = engine_rocks.file_put(file, bytes_from(key, 8), bytes_from(value, sizeof value),
                                       NULL);
        }
        bool is_given_up = round % 2 == 1;
        if (rc == ERR_OK && !is_given_up)
            rc = engine_rocks.file_finish(file, NULL);
        engine_rocks.file_free(file);
        shortage = NO_SHORTAGE;
        CHECK(is_given_up || err_is_shortage(rc));
        (void)unlink(path);
    }
    engine_rocks.close(engine);
    subject_free(&subject);
    free(path);
}

/* A flush that runs out of space would pause the engine. So the engine checks the free space first. */
TEST(no_flush_is_requested_without_disk_space)
{
    struct engine_subject subject = subject_new();
    struct err e = { 0 };
    uint64_t n = 0, durable = 0;
    const struct env_ops *real = subject.env->ops;
    struct env_ops full = *real;
    full.disk_free = report_no_free_space;
    struct engine *engine = engine_contract_create(&subject);
    CHECK_OK(put_many(engine, &n, 5, &e), e);
    subject.env->ops = &full;
    CHECK_EQ(engine_rocks.flush(engine, &e), ERR_DISK_FULL);
    CHECK_OK(engine_rocks.durable(engine, &durable, &e), e);
    CHECK_EQ(durable, 0);
    subject.env->ops = real;
    CHECK_OK(put_many(engine, &n, 5, &e), e);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(a_disk_that_others_fill_for_a_while_stops_no_idle_engine)
{
    struct engine_subject subject = subject_new();
    struct err e = { 0 };
    uint64_t n = 0;
    struct engine *engine = engine_contract_create(&subject);
    CHECK_OK(put_many(engine, &n, 5, &e), e);
    fill_disk_for_a_while(engine, subject.env, NO_SHORTAGE);
    CHECK_OK(put_many(engine, &n, 5, &e), e);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    CHECK_EQ(reopen(&subject, &engine, n), n);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST_MAIN()
