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

TEST_MAIN()
