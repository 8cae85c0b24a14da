#include "new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"

/* Returns 0, or an errno value. A short write sets no errno: the next write reports the reason. */
static int write_and_sync(int fd, struct bytes rest)
{
    while (rest.len > 0) {
        ssize_t n = write(fd, rest.data, rest.len);
        if (n < 0)
            return errno;
        rest = bytes_from(rest.data + n, rest.len - (size_t)n);
    }
    return fsync(fd) == 0 ? 0 : errno;
}

int new_file_sync_folder(int dir, const char *path)
{
    char *copy = must_strdup(path);
    int fd = openat(dir, dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    /* some file systems cannot sync a folder */
    int error = fd >= 0 && (fsync(fd) == 0 || errno == EINVAL) ? 0 : errno;
    if (fd >= 0)
        close(fd);
    free(copy);
    return error;
}

int new_file_finish(int fd, const char *partial, const char *path, bool *is_renamed)
{
    *is_renamed = fsync(fd) == 0 && rename(partial, path) == 0;
    return *is_renamed ? new_file_sync_folder(AT_FDCWD, path) : errno;
}

int new_file_write(int dir, const char *path, mode_t mode, struct bytes content)
{
    int fd = openat(dir, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0)
        return errno;
    int error = write_and_sync(fd, content);
    if (close(fd) != 0 && error == 0)
        error = errno;
    if (error == 0)
        error = new_file_sync_folder(dir, path);
    if (error != 0)
        unlinkat(dir, path, 0);
    return error;
}

int new_file_make_folders(int dir, char *path)
{
    for (char *slash = strchr(path + 1, '/'); slash != NULL; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        int rc = mkdirat(dir, path, 0755);
        *slash = '/';
        if (rc != 0 && errno != EEXIST)
            return errno;
    }
    return 0;
}
