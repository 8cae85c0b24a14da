#include "new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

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

int new_file_write(int dir, const char *path, mode_t mode, struct bytes content)
{
    int fd = openat(dir, path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (fd < 0)
        return errno;
    int error = write_and_sync(fd, content);
    if (close(fd) != 0 && error == 0)
        error = errno;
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
