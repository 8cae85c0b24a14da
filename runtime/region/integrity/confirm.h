/* Other replicas confirm the rows of a region, so that damage on one store does not spread into a copy or a backup.
 *
 *   asker                                        each other replica (kept_rows.h)
 *   begin      --KEEP(index)------------------>  keeps its rows as of the index, when it has applied that entry
 *   ask        --ASK, every second------------>  reads them; at first only one replica is asked
 *              <--SUM: progress, or checksum--
 *   set_own    equal: confirmed. Otherwise the next replica is asked
 *              --OUTVOTED--------------------->  if a majority has another checksum
 *   end        --RELEASE---------------------->
 *
 * The leader names the last index of its log. KEEP travels ahead of all later entries, so no replica has applied too
 * much, and nobody waits for a follower. The next replica is also asked if one cannot answer, or makes no progress.
 * No function here calls back before it returns. */
#pragma once

#include "region/region.h"
#include "storage/checksum.h"

enum region_verdict {
    REGION_PENDING,
    REGION_CONFIRMED,   /* a majority of the checksums, and at least two, are equal to our own */
    REGION_UNCONFIRMED, /* no second replica is at hand */
    REGION_MISSED,      /* one is, but it has not kept its rows: a later index may succeed */
    REGION_DISPUTED,    /* the replicas differ, and there is no majority */
    REGION_OUTVOTED,    /* a majority has other rows than this store */
};

struct region_confirmation;

/* Has the followers keep the rows that a backup reads. This store leads the region, and has applied its whole log.
 * `decided` is called when the verdict is no longer REGION_PENDING; it may end the confirmation. Returns NULL if the
 * region has no other replica. */
struct region_confirmation *region_confirm_backup(struct region_store *rs, uint64_t region,
                                                  void (*decided)(void *user), void *user);
/* Has another replica begin to read its rows, unless one was asked before. */
void region_confirm_ask(struct region_confirmation *c);
/* Sets the checksum of this store's rows, and asks. A later call with another checksum gets a new verdict. */
void region_confirm_set_own(struct region_confirmation *c, struct storage_checksum own);
enum region_verdict region_confirm_verdict(const struct region_confirmation *c);
/* Frees it. Call it before region_store_close(). NULL is allowed. */
void region_confirm_end(struct region_confirmation *c);
