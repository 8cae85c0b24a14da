/* Fetches the rows of a backup from several stores at once, and returns them region by region, in key order. Then the
 * files that a restore makes in a store do not overlap, and need no compaction.
 *
 *   regions, sorted by a key of each:   returned | current | read ahead, into limited memory | not begun */
#pragma once

#include <signal.h>

#include "base/err.h"
#include "base/list.h"
#include "flotilla/client.h"
#include "proto/backuppb.h"

/* The rows of one response (backup/row.h). */
struct backup_rows {
    struct list link;
    size_t len;
    uint8_t data[];
};

struct backup_fetch;
struct cli;
/* `begun` is borrowed until the last call before backup_fetch_free(). */
struct backup_fetch *backup_fetch_new(const struct cli *cli, const PbBackupBeginResponse *begun);
/* The handle must be closed, or have no pending requests. NULL is allowed. */
void backup_fetch_free(struct backup_fetch *f);
/* Waits up to 100 ms for the next rows, which the caller frees; NULL: none have arrived. Sets `*end` after the last
 * ones. ERR_UNAVAILABLE: a request has failed; ERR_DATA_LOSS: a replica is damaged. After both, a backup of a new
 * moment may succeed. */
MUST_USE err_t backup_fetch_next(struct backup_fetch *f, struct backup_rows **ret, bool *end,
                                 struct err *e);

/* Numbers of regions: all; those that no second replica has confirmed; those among them of which one has other rows. */
struct backup_confirmed {
    size_t regions, unconfirmed, disputed;
};
/* Call it after the last rows. */
struct backup_confirmed backup_fetch_confirmed(const struct backup_fetch *f);
/* Returns true if a restore has locked a namespace (model/restore_mark.h), which so has only a part of its rows. */
bool backup_fetch_is_half_restored(const struct backup_fetch *f);

/* Waits for the response to BackupBegin, and says why if that takes long: the node keeps trying for a minute. */
void backup_fetch_wait_for_begin(struct cli *cli, const volatile sig_atomic_t *interrupted);
