#include "new_file.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/test.h"

TEST(new_file_never_replaces_a_file)
{
    char folder[] = "/tmp/flotilla-new-file-XXXXXX";
    struct stat st;
    CHECK(mkdtemp(folder) != NULL);
    int dir = open(folder, O_RDONLY | O_DIRECTORY);
    CHECK_EQ(new_file_write(dir, "key", 0600, BYTES("first")), 0);
    CHECK_EQ(new_file_write(dir, "key", 0600, BYTES("the second")), EEXIST);
    CHECK_EQ(fstatat(dir, "key", &st, 0), 0);
    CHECK_EQ(st.st_size, strlen("first"));
    CHECK_EQ(st.st_mode & 0777, 0600);
    unlinkat(dir, "key", 0);
    close(dir);
    rmdir(folder);
}

TEST(new_file_reports_the_reason_for_a_short_write_and_leaves_no_file)
{
    char folder[] = "/tmp/flotilla-new-file-XXXXXX";
    struct rlimit before;
    CHECK(mkdtemp(folder) != NULL);
    int dir = open(folder, O_RDONLY | O_DIRECTORY);
    CHECK_EQ(getrlimit(RLIMIT_FSIZE, &before), 0);
    signal(SIGXFSZ, SIG_IGN);
    CHECK_EQ(setrlimit(RLIMIT_FSIZE, &(struct rlimit){ /* bytes */ 4, before.rlim_max }), 0);
    int error = new_file_write(dir, "key", 0600, BYTES("more than four bytes"));
    CHECK_EQ(setrlimit(RLIMIT_FSIZE, &before), 0);
    CHECK_EQ(error, EFBIG);
    close(dir);
    CHECK_EQ(rmdir(folder), 0); /* fails unless the folder is empty */
}

/* What was synced: 'd' for a directory; for a file '+' if the name `watched` existed by then, else '-'. */
static char synced[8];
static const char *watched = "";

int __wrap_fsync(int fd);
int __wrap_fsync(int fd)
{
    struct stat st;
    size_t count = strlen(synced);
    if (fstat(fd, &st) == 0 && count + 1 < sizeof synced) {
        synced[count] = S_ISDIR(st.st_mode) ? 'd' : access(watched, F_OK) == 0 ? '+' : '-';
        synced[count + 1] = '\0';
    }
    return 0;
}

TEST(new_file_syncs_the_content_and_then_the_name)
{
    char folder[] = "/tmp/flotilla-new-file-XXXXXX", key[64], backup[64];
    bool is_renamed;
    CHECK(mkdtemp(folder) != NULL);
    snprintf(key, sizeof key, "%s/key", folder);
    snprintf(backup, sizeof backup, "%s/backup", folder);
    synced[0] = '\0', watched = key;
    CHECK_EQ(new_file_write(AT_FDCWD, key, 0600, BYTES("secret")), 0);
    CHECK_STR(synced, "+d");
    synced[0] = '\0', watched = backup;
    int fd = open(key, O_WRONLY);
    CHECK_EQ(new_file_finish(fd, key, backup, &is_renamed), 0);
    CHECK(is_renamed);
    CHECK_STR(synced, "-d");
    watched = "";
    close(fd);
    unlink(backup);
    rmdir(folder);
}

TEST_MAIN()
