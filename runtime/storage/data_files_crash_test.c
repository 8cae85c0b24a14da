/* A snapshot is installed, over old rows or into an empty range, and the store ends before each operation that changes
 * its disk. This program defines the system calls that RocksDB uses. */
#include "testing/bulk.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { CRASHED = 42, FINISHED = 43 }; /* exit codes */
static _Atomic long calls_left;       /* until the crash; at most 0: there is none */
static _Atomic bool is_full;

static void count_call(void)
{
    if (atomic_fetch_sub(&calls_left, 1) == 1)
        _exit(CRASHED);
}

#pragma GCC visibility push(default)
ssize_t write(int fd, const void *data, size_t len)
{
    count_call();
    errno = ENOSPC;
    return is_full ? -1 : syscall(SYS_write, fd, data, len);
}

ssize_t pwrite(int fd, const void *data, size_t len, off_t offset)
{
    count_call();
    return syscall(SYS_pwrite64, fd, data, len, offset);
}

int link(const char *from, const char *to)
{
    count_call();
    return linkat(AT_FDCWD, from, AT_FDCWD, to, 0);
}

int unlink(const char *path)
{
    count_call();
    return unlinkat(AT_FDCWD, path, 0);
}

/* Only the process ends, so nothing needs to reach the disk. */
int fsync(int fd)
{
    (void)fd;
    count_call();
    return 0;
}

int fdatasync(int fd)
{
    return fsync(fd);
}
#pragma GCC visibility pop

struct install {
    unsigned old_end, from, to;
    const char
        *states; /* the marks of `default` and `cas` that a crash may leave; ?: partly deleted */
};
static const struct install installs[] = { { 30, 5, 25, "oo o? o- ?- -- n- nn" },
                                           { 10, 10, 20, "-- n- nn" } };

static void prepare(struct storage *store, const struct install *x)
{
    bulk_fill(store, 0, x->old_end);
    CHECK_EQ(bulk_receive(store, x->from, x->to, 'n'), ERR_OK);
}

static void check_and_repeat(struct storage *store, const struct install *x)
{
    char state[] = { bulk_mark(store, ENGINE_DEFAULT, x->from, x->to),
                     bulk_mark(store, ENGINE_CAS, x->from, x->to), '\0' };
    CHECK(strstr(x->states, state) != NULL);
    CHECK_EQ(bulk_install(store, x->from, x->to), ERR_OK);
    CHECK_MARK(store, 0, x->from, 'o');
    CHECK_MARK(store, x->from, x->to, 'n');
    if (x->to < x->old_end)
        CHECK_MARK(store, x->to, x->old_end, 'o');
}

TEST(the_memory_engine_installs_files_through_any_power_cut)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    unsigned n = 0;
    for (bool stopped = true; stopped; n++) {
        struct fixture fixture = fixture_ready(n + 1);
        fixture.config.accept_panic = true;
        prepare(fixture.store, installs);
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + 1 + n / 3);
        stopped = bulk_install(fixture.store, installs->from, installs->to) != ERR_OK;
        fixture_crash(&fixture, kinds[n % 3]);
        fixture_reopen(&fixture);
        check_and_repeat(fixture.store, installs);
        fixture_free(&fixture);
    }
    CHECK(n > 9);
}

/* Returns the exit code. RocksDB's threads do not survive a fork, so only children use it. */
static int in_child(void (*run)(struct storage *store, const struct install *x), const char *dir,
                    const struct install *x)
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        setenv("CMOCKA_TEST_ABORT", "1", 1);
        run(bulk_open_rocks(dir), x);
        _exit(FINISHED);
    }
    CHECK(waitpid(child, &status, 0) == child && WIFEXITED(status));
    return WEXITSTATUS(status);
}

static long crash_at;

static void install_until_crash(struct storage *store, const struct install *x)
{
    prepare(store, x);
    calls_left = crash_at;
    CHECK_EQ(bulk_install(store, x->from, x->to), ERR_OK);
}

TEST(rocksdb_drops_and_ingests_files_through_any_crash)
{
    for (const struct install *x = installs; x < installs + 2; x++) {
        crash_at = 1;
        for (int code = CRASHED; code == CRASHED; crash_at++) {
            char *dir = test_dir();
            code = in_child(install_until_crash, dir, x);
            CHECK_EQ(in_child(check_and_repeat, dir, x), FINISHED);
            free(dir);
        }
        CHECK(crash_at > 10);
    }
}

static void receive_on_full_disk(struct storage *store, const struct install *x)
{
    is_full = true;
    err_t rc = bulk_receive(store, 0, 2000, 'n'); /* more than RocksDB buffers */
    is_full = false;
    CHECK(err_is_shortage(rc));
    prepare(store, x);
    check_and_repeat(store, x);
}

TEST(a_full_disk_ends_a_data_file_but_not_the_store)
{
    char *dir = test_dir();
    CHECK_EQ(in_child(receive_on_full_disk, dir, installs), FINISHED);
    free(dir);
}

TEST_MAIN()
