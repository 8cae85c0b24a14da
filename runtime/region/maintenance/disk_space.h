/* Which writes the disk has room for, by the store's account (storage/disk_account.h).
 *
 *   the disk is full     writes that let the data grow get DISK_FULL
 *   the room is taken    for now, by flushes and compactions: a leader answers SERVER_IS_BUSY, and a follower ignores
 *                        the entries. Meanwhile the store's maintenance hurries
 *   the engine is paused its rows stay in memory. So the disk counts as full, and only a few MiB of deletes and of
 *                        a follower's entries are still taken
 *   another voter has    each store reports its room once that is short. Writes wait for a voter that is making room.
 *   less room            One that is full falls behind, unless the majority needs it: then the region counts as full
 *
 * A few small writes pass each second even without room, and on a leader so do all that the cluster itself needs. */
#pragma once

#include "region/message.h"
#include "region/region.h"

struct region;

struct region_disk_space {
    uint64_t changes_bytes; /* of the files of the change log */
    uint64_t had_room_at;   /* env_now() when the disk was last not full */
    uint64_t small_bytes;   /* of the writes that have passed without room in this second */
    uint64_t paused_bytes;  /* of the writes since the engine has paused */
    uint64_t refuses_since; /* env_now() since when no entries had room; 0: the last ones had */
    bool
        others_are_short; /* a store has reported its room since the last measurement, or before it */
    bool lacks_room;      /* for writes, or nearly, at the last measurement */
    bool is_paused;       /* the engine, as last logged */
    /* Free space that the disk reported when the log last found no room, as under a quota; env_now() of that. */
    uint64_t unusable_bytes, failed_at;
};

/* Called after each measurement of the maintenance: sets or lifts DISK_FULL. */
void region_disk_space_update(struct region_store *rs);
/* Returns the space that the change log may use. */
uint64_t region_disk_space_for_changes(const struct region_store *rs);
/* Called when the log has found no room for a spare segment. */
void region_disk_space_note_no_room(struct region_store *rs);
/* Called when a write to the log has found no room. Sets DISK_FULL, unless the change log has files to give up. */
void region_disk_space_exhausted(struct region_store *rs);

/* True if this store, or that of another member, has no room for writes. */
bool region_disk_space_member_is_full(const struct region *r);
/* For a leader. Returns ERR_DISK_FULL or ERR_SERVER_IS_BUSY, and sets the write's error, if it has no room. */
MUST_USE err_t region_disk_space_admit(struct region *r, struct region_write *w);
/* For a follower. Returns how many of the first `n` entries of an append have room. They count as received. */
uint32_t region_disk_space_take_entries(struct region *r, const struct raft_msg *m, uint32_t n);
struct region_disk_report region_disk_space_report(const struct region_store *rs);
/* Called once a second while the log is long. True if the members lack only a few entries, for which they are making
 * room. A snapshot would need more. */
bool region_disk_space_awaits_members(struct region *r);
