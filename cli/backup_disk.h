/* How far a backup may fill the disk on which it is written (backup_disk.c). */
#pragma once

#include "base/err.h"
#include "cli.h"

/* Set `fd` and `reserve_percent`, and zeros in the other fields. */
struct backup_disk {
    int fd;         /* the file of the backup */
    uint64_t store; /* a store whose data is on this disk; 0: none is known */
    /* the greatest storage.disk_reserve_percent of the stores; 0: not known */
    unsigned reserve_percent;
    uint64_t asked_at; /* when the cluster was last asked for its stores, from progress_now() */
};
/* Finds out whether a store of the cluster uses this disk, if little of the disk is free. Call it before the file is
 * written, and meanwhile: stores report a change of their free space some seconds later. */
void backup_disk_update(const struct cli *cli, struct backup_disk *disk);
/* Returns ERR_OK if `len` more bytes may be written to the file, whose path is `name`. Otherwise ERR_DISK_FULL. */
MUST_USE err_t backup_disk_check(const struct backup_disk *disk, const char *name, size_t len,
                                 struct err *e);
