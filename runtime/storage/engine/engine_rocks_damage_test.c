/* Each block of a small store is damaged in turn. Every read gives the right rows, or an error that names the file.
 *
 *   keys     0         10        20        30        40        50        60
 *   files    [ooo---ooo][oo------][--------][------oo][nnnnnnnn][oopooopo]      - deleted   n moved in   p replaced
 *
 * One store has hidden ranges. The other has range tombstones, as release 0.5 writes them. */
#include "testing/bulk.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <rocksdb/c.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "storage/backup.h"
#include "testing/range_tombstone.h"

enum { KEYS = 60, FOOTER_BYTES = 53 };
static const char marks[KEYS + 1] = "ooo---oooo"
                                    "oo--------"
                                    "----------"
                                    "--------oo"
                                    "nnnnnnnnnn"
                                    "oopoooopoo";

static _Atomic ino_t unreadable; /* reads of this file give EIO; 0: none */

#pragma GCC visibility push(default) /* otherwise RocksDB would not call these functions */

ssize_t pread(int fd, void *data, size_t len, off_t offset)
{
    struct stat s;
    if (unreadable != 0 && fstat(fd, &s) == 0 && s.st_ino == unreadable)
        return errno = EIO, -1;
    return syscall(SYS_pread64, fd, data, len, offset);
}

/* No power is cut here, so syncs would only take time. */
int fsync(int fd)
{
    return (void)fd, 0;
}

int fdatasync(int fd)
{
    return (void)fd, 0;
}

#pragma GCC visibility pop

/* ---- The stores ---- */

#define KEY(n) bulk_key(n, (uint8_t[BULK_KEY_BYTES]){ 0 })

typedef void clear_fn(struct storage *store, unsigned from, unsigned to);

static void hide(struct storage *store, unsigned from, unsigned to)
{
    struct engine_batch *batch = engine_rocks.batch_new(store->engine);
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        engine_rocks.del_range(batch, family, KEY(from), KEY(to));
    must(apply_rows(store->apply, /* region */ 0, batch, NULL));
    engine_rocks.batch_free(batch);
    must(storage_flush(store, NULL));
}

static void write_tombstone(struct storage *store, unsigned from, unsigned to)
{
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        range_tombstone_write(store->engine, family, KEY(from), KEY(to));
}

static void replace_row(struct storage *store, unsigned n)
{
    struct buf chunk = { 0 };
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        must(
            chunk_put_row(&chunk, &(struct row){ family, KEY(n), BYTES("put over an older row") }));
    must(storage_import(store, bulk_range(0, KEYS), buf_bytes(&chunk), NULL));
    buf_free(&chunk);
}

struct subject {
    char *dir;
    struct env *env;
    struct storage_config config;
    glob_t files;
    struct buf values[ENGINE_CAS + 1][KEYS], export, backup; /* of the undamaged store */
    struct digest digest;

    const char *file; /* that is damaged, after a slash; NULL: none */
    char damaged[16]; /* the name of the file, without its ending; "": an error need not name it */
    uint64_t block_end;    /* of the damaged block, if an error has named it */
    unsigned errors, rows; /* that the reads have returned */
    struct err e;
};

static void fill(struct storage *store, clear_fn *clear)
{
    struct engine *engine = store->engine;
    bulk_fill(store, 0, KEYS);
    /* as beside a backup: the tombstone and its rows end in one file */
    struct engine_snapshot *snapshot = engine_rocks.snapshot(engine);
    clear(store, 3, 6);
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        rocksdb_compact_range_cf(engine->db, engine->handles[family], (const char *)KEY(0).data,
                                 BULK_KEY_BYTES, (const char *)KEY(9).data, BULK_KEY_BYTES);
    engine_rocks.snapshot_free(engine, snapshot);
    clear(store, 12, 38);
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        must(engine_rocks.drop_files(engine, family, KEY(12), KEY(38), NULL));
    clear(store, 40, 50);
    CHECK_EQ(bulk_receive(store, 40, 50, 'n'), ERR_OK);
    CHECK_EQ(bulk_install(store, 40, 50), ERR_OK);
    replace_row(store, 52);
    replace_row(store, 57);
}

static err_t read_export(struct storage *store, struct buf *ret, struct err *e)
{
    struct storage_export *export = NULL;
    err_t rc = storage_export_open(store, bulk_range(0, KEYS), &export, e);
    for (bool end = false; rc == ERR_OK && !end;)
        rc = storage_export_next(export, 5000, ret, &end, e);
    storage_export_close(export);
    return rc;
}

static err_t read_backup(struct storage *store, struct buf *ret, struct err *e)
{
    struct storage_backup *backup = storage_backup_open(store);
    struct buf after = { 0 };
    err_t rc;
    do
        rc = storage_backup_read(backup, bulk_range(0, KEYS), ret->len + 20000, ret, &after, e);
    while (rc == ERR_OK && after.len > 0);
    storage_backup_close(backup);
    buf_free(&after);
    return rc;
}

static struct subject *subject_new(clear_fn *clear)
{
    struct subject *s = must_calloc(1, sizeof *s);
    s->dir = test_dir();
    struct storage *store = bulk_open_rocks(s->dir);
    fill(store, clear);
    s->env = store->env;
    s->config = store->config;
    s->config.path = s->dir;
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        for (unsigned n = 0; n < KEYS; n++) {
            CHECK_EQ(bulk_mark(store, family, n, n + 1), marks[n]);
            (void)!engine_rocks.get(store->engine, family, KEY(n), ENGINE_READ_DISK,
                                    &s->values[family][n], NULL);
        }
    must(read_export(store, &s->export, NULL));
    must(read_backup(store, &s->backup, NULL));
    must(storage_digest_range(store, bulk_range(0, KEYS), &s->digest, NULL));
    storage_close(store);
    char *pattern = must_format("%s/db/*.sst", s->dir);
    CHECK_EQ(glob(pattern, 0, NULL, &s->files), 0);
    free(pattern);
    return s;
}

static void subject_free(struct subject *s)
{
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        for (unsigned n = 0; n < KEYS; n++)
            buf_free(&s->values[family][n]);
    buf_free(&s->export);
    buf_free(&s->backup);
    globfree(&s->files);
    free(s->dir);
    free(s);
}

/* ---- Reads ---- */

/* Returns true for an error, which must be that of the damaged file. */
static bool is_damage(struct subject *s, err_t rc)
{
    if (rc == ERR_OK)
        return false;
    if (rc != ERR_CORRUPTION || strstr(s->e.msg, s->damaged) == NULL)
        CHECK_OK(rc, s->e);
    if (engine_fault_of(s->e.msg).kind == FAULT_UNKNOWN)
        CHECK_OK(rc, s->e);
    const char *offset = strstr(s->e.msg, " offset "), *size = strstr(s->e.msg, " size ");
    if (offset != NULL && size != NULL)
        s->block_end = strtoull(offset + 8, NULL, 10) + strtoull(size + 6, NULL, 10) + 5;
    s->errors++;
    s->e = (struct err){ 0 };
    return true;
}

static void check_get(struct subject *s, struct engine *engine, enum engine_family family,
                      unsigned n)
{
    struct buf value = { 0 };
    err_t rc = engine_rocks.get(engine, family, KEY(n), ENGINE_READ_DISK, &value, &s->e);
    if (rc == ERR_NOT_FOUND || !is_damage(s, rc))
        CHECK(bytes_equal(buf_bytes(&value), buf_bytes(&s->values[family][n])));
    buf_free(&value);
}

/* The rows before an error must be right too: a scan with a limit does not reach it. */
static void check_scan(struct subject *s, struct engine *engine, enum engine_family family,
                       unsigned from, unsigned to, bool down)
{
    struct engine_iter *iter;
    struct bytes key, value;
    bool is_whole = true;
    must((down ? engine_rocks.scan_down : engine_rocks.scan)(engine, family, KEY(from), KEY(to),
                                                             &iter, NULL));
    for (unsigned i = from; i < to && is_whole; i++) {
        unsigned n = down ? to - 1 - (i - from) : i;
        if (marks[n] == '-' || !(is_whole = engine_rocks.iter_next(iter, &key, &value)))
            continue;
        CHECK_BYTES(key, KEY(n));
        CHECK(bytes_equal(value, buf_bytes(&s->values[family][n])));
        s->rows++;
    }
    CHECK(!engine_rocks.iter_next(iter, &key, &value));
    CHECK(is_damage(s, engine_rocks.iter_error(iter, &s->e)) || is_whole);
    engine_rocks.iter_close(iter);
}

static void check_engine(struct subject *s, struct engine *engine)
{
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++) {
        for (unsigned n = 0; n < KEYS; n += 13) {
            check_scan(s, engine, family, n, KEYS, /* down */ false);
            check_scan(s, engine, family, 0, KEYS - n, /* down */ true);
        }
        for (unsigned n = 0; n < KEYS; n++)
            check_get(s, engine, family, n);
    }
}

static void check_store(struct subject *s, struct storage *store)
{
    struct buf export = { 0 }, backup = { 0 };
    struct digest digest;
    check_engine(s, store->engine);
    if (!is_damage(s, read_export(store, &export, &s->e)))
        CHECK(bytes_equal(buf_bytes(&export), buf_bytes(&s->export)));
    if (!is_damage(s, read_backup(store, &backup, &s->e)))
        CHECK(bytes_equal(buf_bytes(&backup), buf_bytes(&s->backup)));
    if (!is_damage(s, storage_digest_range(store, bulk_range(0, KEYS), &digest, &s->e)))
        CHECK(digest_equal(&digest, &s->digest));
    buf_free(&export);
    buf_free(&backup);
}

/* Without its records of hidden ranges, an engine that `salvages` shows their rows (engine.h). */
static bool may_show_hidden_rows(const struct subject *s, struct engine *engine)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(engine->db);
    bool is_tick = false;
    for (int i = 0; s->file != NULL && i < rocksdb_livefiles_count(files); i++)
        if (strcmp(rocksdb_livefiles_name(files, i), s->file) == 0)
            is_tick = strcmp(rocksdb_livefiles_column_family_name(files, i), "tick") == 0;
    rocksdb_livefiles_destroy(files);
    return is_tick;
}

static void open_and_check(struct subject *s)
{
    struct storage *store;
    struct engine *engine;
    char *path = store_path_join(s->dir, "db");
    s->errors = s->rows = 0;
    if (!is_damage(s, storage_open(s->env, &s->config, &store, &s->e))) {
        check_store(s, store);
        storage_abandon(store);
    }
    struct engine_config config = { .path = path, .salvages = true };
    CHECK_OK(engine_rocks.open(s->env, &config, &engine, &s->e), s->e);
    if (!may_show_hidden_rows(s, engine))
        check_engine(s, engine);
    engine_rocks.close(engine);
    free(path);
}

/* ---- Damage ---- */

static void flip(const char *path, uint64_t offset)
{
    uint8_t byte = 0;
    int fd = open(path, O_RDWR);
    CHECK(pread(fd, &byte, 1, (off_t)offset) == 1);
    byte ^= 0x21;
    CHECK(pwrite(fd, &byte, 1, (off_t)offset) == 1);
    close(fd);
}

static struct stat select_file(struct subject *s, const char *path)
{
    struct stat file;
    CHECK_EQ(stat(path, &file), 0);
    s->file = strrchr(path, '/');
    const char *name = strrchr(path, '/');
    snprintf(s->damaged, sizeof s->damaged, "%.*s", (int)strcspn(name, "."), name);
    return file;
}

/* Returns the next offset to damage, if no error has told where the block at `at` ends. Such steps pass no block. */
static uint64_t small_step(uint64_t at, uint64_t size, uint64_t footer_step)
{
    enum { TAIL_BYTES = 1500, BLOCK_BYTES_MIN = 20 }; /* the blocks before the tail have rows */
    uint64_t tail = size > TAIL_BYTES ? size - TAIL_BYTES : 0, footer = size - FOOTER_BYTES;
    uint64_t next = at + (at < tail     ? BULK_VALUE_BYTES
                          : at < footer ? BLOCK_BYTES_MIN
                                        : footer_step);
    return at < tail && next > tail ? tail : at < footer && next > footer ? footer : next;
}

/* Returns how many flips have caused errors. */
static unsigned damage_each_block(struct subject *s, const char *path, uint64_t footer_step)
{
    uint64_t size = (uint64_t)select_file(s, path).st_size;
    unsigned noticed = 0;
    for (uint64_t at = 0; at < size;) {
        bool in_footer = at >= size - FOOTER_BYTES;
        if (in_footer) /* some of RocksDB's texts about footers name no file */
            s->damaged[0] = '\0';
        s->block_end = 0;
        flip(path, at);
        open_and_check(s);
        flip(path, at);
        noticed += s->errors > 0;
        at = !in_footer && s->block_end > at ? s->block_end : small_step(at, size, footer_step);
    }
    return noticed;
}

static void damage_all_blocks(clear_fn *clear)
{
    struct subject *s = subject_new(clear);
    unsigned noticed = 0;
    for (size_t i = 0; i < s->files.gl_pathc; i++)
        noticed +=
            damage_each_block(s, s->files.gl_pathv[i], /* footer_step */ i == 0 ? 1 : FOOTER_BYTES);
    CHECK(noticed > 5 * s->files.gl_pathc);
    open_and_check(s);
    CHECK_EQ(s->errors, 0);
    subject_free(s);
}

TEST(no_damaged_block_gives_wrong_rows_beside_hidden_ranges)
{
    damage_all_blocks(hide);
}

TEST(no_damaged_block_gives_wrong_rows_beside_range_tombstones)
{
    damage_all_blocks(write_tombstone);
}

static void damage_whole_files(clear_fn *clear)
{
    enum { CUT_OFF, MISSING, UNREADABLE };
    struct subject *s = subject_new(clear);
    unsigned with_rows = 0, cases = 0;
    for (size_t i = 0; i < s->files.gl_pathc; i++)
        for (unsigned how = CUT_OFF; how <= UNREADABLE; how++, cases++) {
            const char *path = s->files.gl_pathv[i];
            struct stat file = select_file(s, path);
            struct buf content = { 0 };
            must(env_read_file(s->env, path, SIZE_MAX, &content, NULL));
            unreadable = how == UNREADABLE ? file.st_ino : 0;
            CHECK(how != CUT_OFF || truncate(path, file.st_size / 2) == 0);
            CHECK(how != MISSING || unlink(path) == 0);
            open_and_check(s);
            CHECK(s->errors > 0);
            with_rows += s->rows > 0;
            unreadable = 0;
            must(env_write_file(s->env, path, buf_bytes(&content), NULL));
            buf_free(&content);
        }
    CHECK(with_rows > cases / 2);
    subject_free(s);
}

TEST(no_lost_file_gives_wrong_rows)
{
    damage_whole_files(hide);
    damage_whole_files(write_tombstone);
}

/* Runs full compactions until one fails, or all files were rewritten. */
static err_t compact(struct subject *s, struct engine *engine)
{
    struct engine_reclaim reclaim = { .full = ENGINE_FULL_BEGIN };
    uint64_t durable;
    err_t rc = ERR_OK;
    for (unsigned i = 0; rc == ERR_OK && reclaim.full != ENGINE_FULL_NONE; i++) {
        CHECK(i < 20000);
        engine_rocks.reclaim(engine, &reclaim);
        usleep(5000);
        rc = engine_rocks.durable(engine, &durable, &s->e);
    }
    return rc;
}

/* An engine whose compaction has failed stays open, so each case has its own store. */
TEST(a_compaction_reports_damage_and_loses_no_row)
{
    enum { FLIPPED, CUT_OFF, UNREADABLE, KINDS };
    unsigned reported[KINDS] = { 0 };
    for (size_t i = 0, count = 1; i < count; i++) {
        struct subject *s = subject_new(write_tombstone);
        struct storage *store;
        const char *path = s->files.gl_pathv[i % s->files.gl_pathc];
        count = s->files.gl_pathc;
        CHECK_OK(storage_open(s->env, &s->config, &store, &s->e), s->e);
        struct stat file = select_file(s, path);
        int fd = open(path, O_RDONLY); /* so that no new file gets its inode */
        unreadable = i % KINDS == UNREADABLE ? file.st_ino : 0;
        CHECK(i % KINDS != CUT_OFF || truncate(path, 10) == 0);
        if (i % KINDS == FLIPPED)
            flip(path, 10);
        reported[i % KINDS] += is_damage(s, compact(s, store->engine));
        check_engine(s, store->engine);
        unreadable = 0;
        close(fd);
        storage_abandon(store);
        subject_free(s);
    }
    CHECK(reported[FLIPPED] > 0 && reported[CUT_OFF] > 0 && reported[UNREADABLE] > 0);
}

TEST_MAIN()
