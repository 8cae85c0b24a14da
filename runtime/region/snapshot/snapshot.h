/* Snapshots between stores: a leader offers and sends a snapshot (send.c). The receiver fetches it into a file
 * (fetch.c), and makes a replica of it (install.c). */
#pragma once

#include "region/message.h"
#include "region/meta.h"
#include "region/region.h"
#include "offer.h"

struct region;

/* All snapshots that a store sends or receives. */
struct region_snapshots {
    struct list outgoing; /* struct region_snapshot: snapshots of our regions for other stores */
    /* No snapshot can be taken while a batch is being applied. This member needs one, and gets it after the batch
     * (region_snapshot_retry()). region 0: no member waits. */
    struct region_snapshot_target {
        uint64_t region;
        raft_id peer;
    } next;
    struct list fetches;    /* struct region_fetch */
    struct list installs;   /* struct region_install */
    uint64_t kept_alive_at; /* rs->ticks when region_fetch_keep_all_alive() last sent something */
    uint64_t voters_first_until; /* rs->ticks until which learners get no snapshot (fetch.c) */
    uint64_t fetch_due;          /* env_now() at which the rate limit allows the next fetch */
};

/* The most parts that a receiver allows after the one that it needs next (raft.hint of REGION_MSG_FETCH). */
enum { REGION_PARTS_AHEAD = 16 };
/* A part number that no snapshot reaches. A FETCH or a PART with this number only keeps the snapshot alive. */
enum { REGION_NO_PART = INT32_MAX };

/* ---- On the leader ------------------------------------------------------------------------ */

/* An offer's `snap_data` begins with the snapshot's id and newest stamp, 8 bytes each. The meta follows. */
enum { REGION_SNAPSHOT_HEAD = 16 };
/* Takes a snapshot for the member `to`. `ret`: its index, term and configuration. Returns false if that is not possible
 * now; the next heartbeat tries again. */
bool region_snapshot_begin(struct region *r, raft_id to, struct raft_snap *ret);
/* Offers a snapshot to a damaged member, unless it has one. Raft goes on sending it entries. If that is not possible
 * now, the member asks again. */
void region_snapshot_send_beside_log(struct region *r, raft_id to);
/* Called when a batch was applied: sends the snapshots that region_snapshot_begin() could not take during the batch,
 * or has planned for an index that is applied now. */
void region_snapshot_retry(struct region_store *rs);
/* Called before the message `m` offers a snapshot to a member on `store`. From now on the snapshot belongs to this
 * member. Returns the message's `snap_data`, borrowed. Empty: the snapshot has ended, or belongs to another member. */
struct bytes region_snapshot_assign(struct region *r, const struct raft_msg *m, uint64_t store);
/* Handles REGION_MSG_FETCH: the receiver requests a part, keeps the snapshot alive, or refuses it. With raft.index, it
 * asks this replica for a snapshot in place of the leader's (fetch.c). */
void region_snapshot_requested(struct region_store *rs, uint64_t store,
                               const struct region_message *m);
/* Called when the link to `store` has room for the region (flow.h): sends further parts. */
void region_snapshot_continue(struct region_store *rs, uint64_t region, uint64_t store);
/* Called when `peer` has acknowledged the log up to `index`. Ends the snapshot for this peer if `index` shows that it
 * is installed. */
void region_snapshot_acked(struct region *r, raft_id peer, raft_index index);
/* Returns the index after which the log must keep all entries; UINT64_MAX: no snapshot of the region is being sent. */
raft_index region_snapshot_floor(const struct region *r);
/* Returns true if `peer` is fetching or installing a snapshot. This shows that the peer is active even if
 * it is silent: it answers no other messages while it writes the rows. */
bool region_snapshot_is_used(const struct region *r, raft_id peer);
void region_snapshot_end(struct region *r); /* drops all snapshots of the region */
/* Called every second: gives up snapshots for which no REGION_MSG_FETCH has come for a while. */
void region_snapshot_tick(struct region_store *rs);
void region_snapshot_close(struct region_store *rs);

/* ---- On the receiver: fetching ------------------------------------------------------------ */

/* Handle messages of a leader: the offer of a snapshot, and a part that was requested. */
void region_fetch_offer(struct region_store *rs, uint64_t store, const struct region_message *m);
void region_fetch_part(struct region_store *rs, uint64_t store, const struct region_message *m);
bool region_fetch_is_running(struct region_store *rs, uint64_t region);
/* every second: requests parts again that have not arrived, and gives up after several attempts */
void region_fetch_tick(struct region_store *rs);
/* Reports to the leader that its snapshot is still needed. Necessary while this store requests no parts, because the
 * rate limit delays the next one, or because rows are being written. */
void region_fetch_keep_alive(struct region_store *rs, const struct region_snapshot_offer *o);
/* Every tick of Raft: asks nearer replicas again that have not answered. Once in an election timeout, calls
 * region_fetch_keep_alive() for all snapshots that are being fetched or installed. */
void region_fetch_keep_all_alive(struct region_store *rs);
/* Returns true if a snapshot has made no progress for so long that it must not be kept alive any more. The receiver's
 * disk may hang or be full for days, and the leader's log must not grow all that time. `progress_at`: rs->ticks at the
 * last progress. */
bool region_fetch_is_stuck(const struct region_store *rs, uint64_t progress_at);
void region_fetch_close(struct region_store *rs);

/* ---- On the receiver: installing ---------------------------------------------------------- */

/* Returns true if a snapshot with this meta may be installed now, that is, if it may replace all regions that have some
 * of its keys. */
bool region_install_is_allowed(struct region_store *rs, const struct region_meta *meta);
/* Returns true if this store knows that some keys of a snapshot with this meta have gone to another region since. */
bool region_install_is_outdated(const struct region_store *rs, const struct region_meta *meta);
/* Starts to install a snapshot of which all parts have arrived. region_install_is_allowed() must be true. The snapshot
 * replaces the older replica and all regions in its range. Takes `offer` over. */
void region_install_begin(struct region_store *rs, struct region_snapshot_offer *offer);
/* Returns true while a snapshot of the region is being installed. Meanwhile this store fetches no other
 * snapshot of the region. 0: any region. */
bool region_install_is_busy(const struct region_store *rs, uint64_t region);
/* Returns true if a suspended installation ends at `key`, and will continue: no region that serves has its keys. */
bool region_install_resumes_left_of(const struct region_store *rs, struct bytes key);
/* Deletes the region's snapshot file. Call it when the log no longer names the file. */
void region_install_forget(struct region_store *rs, uint64_t region);
/* Every second: retries the steps that have failed for lack of disk space or another resource, and deletes snapshot
 * files that are no longer needed. */
void region_install_tick(struct region_store *rs);
/* Calls region_fetch_keep_alive() for all snapshots that are being installed. */
void region_install_keep_all_alive(struct region_store *rs);
void region_install_close(struct region_store *rs);

/* Called while the store opens: the log names a snapshot whose rows may not be durable in the engine. Continues to
 * install it. */
MUST_USE err_t region_install_resume(struct region_store *rs,
                                     const struct storage_region_state *group, struct err *e);
/* Called while the store opens: deletes snapshot files that the log does not name. */
MUST_USE err_t region_install_remove_files(struct region_store *rs, struct err *e);
/* Called by startup.c during recovery, in which a snapshot waits as long as another region on this store may have some
 * of its keys. Starts to install the snapshots that need not wait any more. Returns true if there were any. */
bool region_install_recover(struct region_store *rs);
/* Returns true if some snapshots still wait, because other regions on this store may have some of their keys. */
bool region_install_waits(const struct region_store *rs);
/* Returns true if a waiting snapshot that the first release has accepted has some keys of the region `m`, and a greater
 * version. */
bool region_install_waits_for(const struct region_store *rs, const struct region_meta *m);
/* Returns the version of a suspended installation that has some keys of the region `m`, and a greater version. 0: there
 * is none. */
uint64_t region_install_suspended_version(const struct region_store *rs,
                                          const struct region_meta *m);
/* Returns true if a snapshot of the region waits for its keys, and so has not deleted the older replica yet. */
bool region_install_may_have_old_rows(const struct region_store *rs, uint64_t region);
/* Called when a split is about to create the region `right`. If a snapshot of that region waits to be installed,
 * takes ownership of `right` and returns true. Then the split must not create the region: the snapshot will. */
bool region_install_take_over_split(struct region_store *rs, struct region_meta *right);
/* Called at the end of recovery: gives up each snapshot whose keys another region still has. The leader of its
 * region offers another snapshot later. */
void region_install_suspend_waiting(struct region_store *rs);
