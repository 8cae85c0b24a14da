/* The table of faults, with the messages of the RocksDB that this test is linked with. */
#include "storage/engine_fault.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <rocksdb/c.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "base/must.h"
#include "base/test.h"
#include "engine_rocks.h"
#include "testing/rocks_fixture.inc"

enum { FOOTER_BYTES = 53 };

static _Atomic ino_t unreadable;
static _Atomic int read_errno, write_errno, sync_errno; /* 0: none */

#pragma GCC visibility push(default) /* otherwise RocksDB would not call these functions */

ssize_t pread(int fd, void *data, size_t len, off_t offset)
{
    struct stat s;
    if (read_errno != 0 && fstat(fd, &s) == 0 && s.st_ino == unreadable)
        return errno = read_errno, -1;
    return syscall(SYS_pread64, fd, data, len, offset);
}

ssize_t write(int fd, const void *data, size_t len)
{
    return write_errno != 0 ? (errno = write_errno, -1) : syscall(SYS_write, fd, data, len);
}

int fdatasync(int fd)
{
    (void)fd;
    return sync_errno != 0 ? (errno = sync_errno, -1) : 0;
}

int fsync(int fd)
{
    return fdatasync(fd);
}

#pragma GCC visibility pop

/* Returns the path of the largest file that matches. */
static char *find(const struct db *db, const char *pattern, struct stat *ret)
{
    glob_t found;
    char *all = must_format("%s/%s", db->dir, pattern), *path = NULL;
    CHECK_EQ(glob(all, 0, NULL, &found), 0);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat file;
        CHECK_EQ(stat(found.gl_pathv[i], &file), 0);
        if (path != NULL && file.st_size <= ret->st_size)
            continue;
        free(path);
        path = must_strdup(found.gl_pathv[i]);
        *ret = file;
    }
    globfree(&found);
    free(all);
    return path;
}

static void flip(const char *path, off_t offset)
{
    uint8_t byte = 0;
    int fd = open(path, O_RDWR);
    CHECK(pread(fd, &byte, 1, offset) == 1);
    byte ^= 0x21;
    CHECK(pwrite(fd, &byte, 1, offset) == 1);
    close(fd);
}

static struct engine_fault check_fault(err_t rc, const struct err *e, enum engine_fault_kind kind,
                                       err_t code)
{
    struct engine_fault fault = engine_fault_of(e->msg);
    if (fault.kind != kind || rc != code)
        fail_msg("kind %d, %s: %s", fault.kind, err_name(rc), e->msg);
    return fault;
}

static err_t get_first_key(struct db *db, struct err *e)
{
    struct buf value = { 0 };
    err_t rc = engine_rocks.get(db->engine, ENGINE_DEFAULT, BYTES("000000000"), ENGINE_READ_DISK,
                                &value, e);
    buf_free(&value);
    return rc;
}

enum harm { FLIP, CUT, REMOVE, FAIL_READS };

TEST(each_harm_to_a_file_has_its_kind)
{
    static const struct {
        const char *file;
        enum harm harm;
        int number; /* an offset, from the end if negative; a size; an errno */
        enum engine_fault_kind kind;
        bool is_open, has_no_name;
    } cases[] = {
        { "*.sst", FLIP, 100, .kind = FAULT_WRONG_BYTES, .is_open = true },
        { "*.sst", FLIP, -1, .kind = FAULT_WRONG_BYTES },
        { "*.sst", FLIP, -FOOTER_BYTES, .kind = FAULT_WRONG_FOOTER, .has_no_name = true },
        { "*.sst", CUT, 100, .kind = FAULT_SHORT, .is_open = true },
        { "*.sst", CUT, 100000, .kind = FAULT_SHORT },
        { "*.sst", CUT, 0, .kind = FAULT_SHORT },
        { "*.sst", REMOVE, 0, .kind = FAULT_MISSING },
        { "*.sst", FAIL_READS, EIO, .kind = FAULT_UNREADABLE, .is_open = true },
        { "*.sst", FAIL_READS, EIO, .kind = FAULT_UNREADABLE },
        { "*.sst", FAIL_READS, EACCES, .kind = FAULT_FORBIDDEN },
        { "*.sst", FAIL_READS, ESTALE, .kind = FAULT_UNREADABLE, .is_open = true,
          .has_no_name = true },
        { "MANIFEST-*", FLIP, 10, .kind = FAULT_WRONG_BYTES, .has_no_name = true },
        { "MANIFEST-*", REMOVE, 0, .kind = FAULT_MISSING },
        { "CURRENT", CUT, 0, .kind = FAULT_WRONG_BYTES },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct db db = db_new();
        struct err e = { 0 };
        struct stat file;
        int number = cases[i].number;
        fill(&db, 1);
        run_seconds(&db, 1);
        engine_rocks.close(db.engine);
        db.engine = NULL;
        if (cases[i].is_open)
            db_open(&db);
        char *path = find(&db, cases[i].file, &file);
        if (cases[i].harm == FLIP)
            flip(path, number < 0 ? file.st_size + number : number);
        CHECK(cases[i].harm != CUT || truncate(path, number) == 0);
        CHECK(cases[i].harm != REMOVE || unlink(path) == 0);
        unreadable = file.st_ino;
        read_errno = cases[i].harm == FAIL_READS ? number : 0;
        struct engine_config config = { .path = db.dir };
        err_t rc = cases[i].is_open
                       ? get_first_key(&db, &e)
                       : engine_rocks.open(world_env(db.world), &config, &db.engine, &e);
        read_errno = 0;
        struct engine_fault fault = check_fault(rc, &e, cases[i].kind, ERR_CORRUPTION);
        if (!cases[i].has_no_name) {
            CHECK_STR(fault.file, strrchr(path, '/') + 1);
            CHECK_EQ(fault.data_file, strtoull(fault.file, NULL, 10));
            CHECK(!cases[i].is_open || (fault.offset == 0 && fault.length >= LARGE));
        }
        free(path);
        db_free(&db);
    }
}

static err_t write_file(struct db *db, const char *path, struct err *e)
{
    struct engine_file *file = NULL;
    err_t rc = engine_rocks.file_new(db->engine, path, &file, e);
    if (rc == ERR_OK)
        rc = engine_rocks.file_put(file, BYTES("key"), BYTES("value"), e);
    if (rc == ERR_OK)
        rc = engine_rocks.file_finish(file, e);
    engine_rocks.file_free(file);
    write_errno = sync_errno = 0;
    unlink(path);
    return rc;
}

TEST(a_shortage_differs_from_a_failed_sync)
{
    struct db db = db_new();
    struct err e = { 0 };
    struct rlimit files;
    char *path = must_format("%s/new", db.dir);
    write_errno = ENOSPC;
    check_fault(write_file(&db, path, &e), &e, FAULT_NO_SPACE, ERR_RESOURCE_EXHAUSTED);
    write_errno = EDQUOT;
    check_fault(write_file(&db, path, &e), &e, FAULT_NO_SPACE, ERR_RESOURCE_EXHAUSTED);
    sync_errno = ENOSPC;
    check_fault(write_file(&db, path, &e), &e, FAULT_FAILED_SYNC, ERR_IO);
    CHECK_EQ(getrlimit(RLIMIT_NOFILE, &files), 0);
    CHECK_EQ(setrlimit(RLIMIT_NOFILE, &(struct rlimit){ 0, files.rlim_max }), 0);
    err_t rc = write_file(&db, path, &e);
    CHECK_EQ(setrlimit(RLIMIT_NOFILE, &files), 0);
    check_fault(rc, &e, FAULT_NO_RESOURCE, ERR_RESOURCE_EXHAUSTED);
    free(path);
    db_free(&db);
}

TEST(a_stalled_write_that_a_pause_ends_has_met_a_shortage)
{
    const char *names[] = { "level0_file_num_compaction_trigger", "level0_slowdown_writes_trigger",
                            "level0_stop_writes_trigger" };
    const char *values[] = { "1", "1", "1" };
    struct db db = db_new();
    struct err e = { 0 };
    char *text = NULL;
    fill(&db, 1);
    rocksdb_cancel_all_background_work(db.engine->db, /* wait */ 1);
    rocksdb_set_options_cf(db.engine->db, db.engine->handles[ENGINE_DEFAULT], 3, names, values,
                           &text);
    CHECK(text == NULL);
    rocksdb_put(db.engine->db, db.engine->writing, "k", 1, "v", 1, &text);
    CHECK(text != NULL);
    check_fault(engine_rocks_error(&e, text, "a write"), &e, FAULT_NO_RESOURCE,
                ERR_RESOURCE_EXHAUSTED);
    db_free(&db);
}

TEST(an_unknown_text_proves_nothing)
{
    static const char text[] =
        "Corruption: a new wording in /a.sst/000012.sst The file /db/MANIFEST-000005 may be corrupted.";
    struct engine_fault fault = engine_fault_of(text);
    CHECK(fault.kind == FAULT_UNKNOWN && fault.code == ERR_CORRUPTION && fault.data_file == 12);
    CHECK(!engine_proves_damage(text) && !engine_proves_damage(""));
}

TEST_MAIN()
