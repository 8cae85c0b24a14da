#include "backup_int.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "backup_disk.h"
#include "base/test.h"

/* Two backups write to "a.partial". The second one opens the file, but the first one renames it before the second one
 * has locked it. The second lock must then fail with ESTALE, or that backup would overwrite the finished file. */
TEST(backup_does_not_write_into_the_finished_file_of_another_backup)
{
    char folder[] = "/tmp/flotilla-backup-XXXXXX", partial[64], whole[64];
    CHECK(mkdtemp(folder) != NULL);
    snprintf(partial, sizeof partial, "%s/a.partial", folder);
    snprintf(whole, sizeof whole, "%s/a", folder);
    int first = open(partial, O_WRONLY | O_CREAT, 0600), second = open(partial, O_WRONLY);
    CHECK_EQ(backup_lock(first, partial), 0);
    CHECK_EQ(backup_lock(second, partial), EWOULDBLOCK);
    CHECK_EQ(rename(partial, whole), 0);
    close(first);
    CHECK_EQ(backup_lock(second, partial), ESTALE);
    close(second);
    unlink(whole);
    rmdir(folder);
}

TEST(backup_leaves_the_reserve_of_a_store_free)
{
    struct err e = { 0 };
    FILE *file = tmpfile();
    /* The store's reserve (98 %) plus the fixed margin (2 %) is the whole disk, so any write must be refused. */
    struct backup_disk disk = { .fd = fileno(file), .store = 3, .reserve_percent = 98 };
    CHECK_EQ(backup_disk_check(&disk, "monday", /* len */ 100, &e), ERR_DISK_FULL);
    CHECK(strstr(e.msg, "store 3, which needs 100 % free space") != NULL);
    fclose(file);
}

TEST_MAIN()
