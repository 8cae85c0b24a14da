/* The modes of RocksDB's files, which env does not see. */
#include "migrate/migrate.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

void migrate_make_private(const char *data_dir)
{
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/db", data_dir);
    DIR *dir = opendir(path);
    if (dir == NULL)
        return;
    for (struct dirent *d; (d = readdir(dir)) != NULL;) {
        struct stat st;
        if (fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
            (st.st_mode & 077) != 0)
            (void)fchmodat(dirfd(dir), d->d_name, st.st_mode & 0700, 0);
    }
    closedir(dir);
}
