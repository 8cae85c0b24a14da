/* How far a backup may fill the disk on which it is written (backup_disk.c). */
#pragma once

#include "base/err.h"
#include "cli.h"

/* The caller sets `fd` and `reserve_percent`, and initializes the other fields to zero. */
struct backup_disk {
    int fd;         /* the file of the backup */
    uint64_t store; /* a store whose data is on this disk; 0: none is known */
    /* the greatest storage.disk_reserve_percent of the stores; 0: not known */
    unsigned reserve_percent;
    uint64_t asked_at; /* when the cluster was last asked for its stores, from progress_now() */
};
/* If the disk is nearly full, asks the cluster whether one of its stores uses the same disk, and sets disk->store. Call
 * it before writing the file, and repeatedly while writing. One call may miss the store, because stores are matched by
 * their free space, which they report with a delay of some seconds. */
void backup_disk_update(const struct cli *cli, struct backup_disk *disk);
/* Returns ERR_OK if `len` more bytes may be written to the file, whose path is `name`. Otherwise ERR_DISK_FULL. */
MUST_USE err_t backup_disk_check(const struct backup_disk *disk, const char *name, size_t len,
                                 struct err *e);
