/* Tests errors of syncs. A test cannot cause them on a real disk, so this program replaces fsync() and fdatasync() by
 * its own versions. */
#include "base/test.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "env/env.h"
#include "uv/world.h"

static int fails_with; /* the errno value for syncs; 0: syncs succeed */

static int sync_or_fail(long call, int fd)
{
    if (fails_with == 0)
        return (int)syscall(call, fd);
    errno = fails_with;
    return -1;
}

int fsync(int fd)
{
    return sync_or_fail(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    return sync_or_fail(SYS_fdatasync, fd);
}

/* A failed sync must return ERR_IO, even if the cause is a full disk or a lack of memory. Callers may retry after such
 * a shortage (err_is_shortage), but a sync must not be retried: when it fails, the kernel marks the pages as clean, and
 * a second sync succeeds without writing them. */
TEST(a_sync_without_disk_space_is_a_failure_not_a_shortage)
{
    static const int errno_values[] = { ENOSPC, EDQUOT, ENOMEM, EIO };
    struct world *world = NULL;
    struct env_file *file = NULL;
    struct err e = { 0 };
    char *dir = test_dir(), path[600];
    CHECK_OK(world_open(&world, &e), e);
    struct env *env = world_env(world);
    snprintf(path, sizeof path, "%s/f", dir);
    CHECK_OK(env_file_open(env, path, ENV_OPEN_WRITE | ENV_OPEN_CREATE, &file, &e), e);
    for (size_t i = 0; i < sizeof errno_values / sizeof errno_values[0]; i++) {
        fails_with = errno_values[i];
        CHECK_EQ(env_file_sync(file, &e), ERR_IO);
        CHECK_CONTAINS(e.msg, strerror(errno_values[i]));
        CHECK_EQ(env_dir_sync(env, dir, &e), ERR_IO);
        CHECK_CONTAINS(e.msg, dir);
    }
    fails_with = 0;
    CHECK_OK(env_file_sync(file, &e), e);
    CHECK_OK(env_dir_sync(env, dir, &e), e);
    env_file_close(file);
    world_close(world);
    free(dir);
}

TEST_MAIN()
