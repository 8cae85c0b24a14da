/* A library for LD_PRELOAD that makes one sync of a program fail with EIO. Environment variables select the sync:
 *
 *   SYNC_FAILS_PATH   syncs are counted only for files with this text in their path
 *   SYNC_FAILS_AT     which of the counted calls of fdatasync() and fsync() fails; 1: the first */
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Returns true for the one sync that is to fail. */
static bool is_to_fail(int fd)
{
    static atomic_long counted_syncs;
    const char *path_part = getenv("SYNC_FAILS_PATH"), *fail_at = getenv("SYNC_FAILS_AT");
    char link[64], path[PATH_MAX];
    if (path_part == NULL || fail_at == NULL)
        return false;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof path - 1);
    if (len < 0)
        return false;
    path[len] = '\0';
    return strstr(path, path_part) != NULL &&
           atomic_fetch_add(&counted_syncs, 1) + 1 == atol(fail_at);
}

__attribute__((visibility("default"))) int fdatasync(int fd)
{
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    if (!is_to_fail(fd))
        return real(fd);
    errno = EIO;
    return -1;
}

__attribute__((visibility("default"))) int fsync(int fd)
{
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    if (!is_to_fail(fd))
        return real(fd);
    errno = EIO;
    return -1;
}
