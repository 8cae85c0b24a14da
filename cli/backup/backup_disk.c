/* How far a backup may fill its disk. A store may use the same disk, and a store refuses writes when less than
 * storage.disk_reserve_percent is free, and stops if it finds no space to compact its data.
 *
 * The data directory of a store may not be visible here, for example in a container. So its disk is recognised by the
 * size and the free space that the store reports to the cluster. */
#include "backup_disk.h"

#include <inttypes.h>
#include <sys/statvfs.h>

#include "base/value.h"
#include "progress.h"
#include "repository/watchdog.h"

enum {
    RESERVE_MIN_PERCENT = 5, /* lower bound for the reserve that a store is assumed to need */
    MARGIN_PERCENT = 2,      /* stays free on the disk of a store, in addition to its reserve */
    OTHER_PERCENT = 5,       /* stays free on any other disk, but no more than OTHER_MAX_BYTES */
    ASK_INTERVAL_MS = 3000,  /* least time between two questions to the cluster */
};
#define OTHER_MAX_BYTES (UINT64_C(4) << 30)

struct space {
    uint64_t total, available; /* bytes; 0: unknown, as on some network file systems */
};

static struct space space_of(int fd)
{
    struct statvfs disk;
    WATCHDOG_FOR_BLOCK();
    if (fstatvfs(fd, &disk) != 0)
        return (struct space){ 0 };
    return (struct space){ (uint64_t)disk.f_blocks * disk.f_frsize,
                           (uint64_t)disk.f_bavail * disk.f_frsize };
}

/* Returns the percentage of the disk that the backup must leave free if a store uses the same disk. */
static unsigned store_free_percent(const struct backup_disk *disk)
{
    return (disk->reserve_percent > RESERVE_MIN_PERCENT ? disk->reserve_percent
                                                        : RESERVE_MIN_PERCENT) +
           MARGIN_PERCENT;
}

/* Returns the id of a store whose disk has this size and about this free space; 0: there is none. The free space may
 * differ by 1 % of the disk, because the store's report is some seconds old. */
static uint64_t find_store(const struct cli *cli, const struct space *disk)
{
    struct value *stores = NULL;
    struct flotilla_error error;
    char *text = NULL;
    uint64_t found = 0;
    if (flotilla_admin(cli->db, "store.list", "{}", &text, &error) == FLOTILLA_OK &&
        value_from_json(BYTES(text), &stores, NULL) == ERR_OK && stores->kind == VALUE_LIST)
        for (size_t i = 0; i < stores->count && found == 0; i++) {
            uint64_t total = value_get_u64(&stores->items[i], "capacity_bytes", 0),
                     available = value_get_u64(&stores->items[i], "available_bytes", 0);
            uint64_t difference = available > disk->available ? available - disk->available
                                                              : disk->available - available;
            if (total == disk->total && difference <= total / 100)
                found = value_get_u64(&stores->items[i], "id", 0);
        }
    value_free(stores);
    flotilla_free(text);
    return found;
}

void backup_disk_update(const struct cli *cli, struct backup_disk *disk)
{
    uint64_t now = progress_now();
    if (disk->store != 0 || (disk->asked_at != 0 && now - disk->asked_at < ASK_INTERVAL_MS))
        return;
    struct space space = space_of(disk->fd);
    /* No need to ask while the free space exceeds what a store on this disk would need. */
    if (space.available > space.total / 100 * store_free_percent(disk) || space.total == 0)
        return;
    disk->asked_at = now;
    disk->store = find_store(cli, &space);
}

err_t backup_disk_check(const struct backup_disk *disk, const char *name, size_t len, struct err *e)
{
    struct space space = space_of(disk->fd);
    uint64_t reserve =
        space.total / 100 * (disk->store != 0 ? store_free_percent(disk) : OTHER_PERCENT);
    if (disk->store == 0 && reserve > OTHER_MAX_BYTES)
        reserve = OTHER_MAX_BYTES;
    if (space.total == 0 || space.available >= reserve + len)
        return ERR_OK;
    if (disk->store != 0)
        return err_set(e, ERR_DISK_FULL,
                       "%s is on the disk of store %" PRIu64 ", which needs %u %% free space: "
                       "backup aborted. Choose another disk",
                       name, disk->store, store_free_percent(disk));
    return err_set(e, ERR_DISK_FULL,
                   "the disk of %s is nearly full, and a store on it would stop if it fills up: "
                   "backup aborted. Choose another disk; or, if no store is on this one, write to "
                   "standard output: flotilla backup create - >FILE",
                   name);
}
