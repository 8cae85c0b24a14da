/* A damaged replica: its store has lost some of its rows (storage/damage.h). It votes, keeps its log and applies it
 * like any other, but it serves nothing, gives no snapshot, and releases no entry that a member lacks.
 *
 *   follower   WAITING --its leader is whole--> PAUSED --the leader has applied more--> FETCHING --> a new replica
 *                 ^                             applies no more entries                 asks for a snapshot, and
 *                 '------------ too long, or another leader -------------------------   still acknowledges entries
 *
 *   leader     passes on its log, removes no member, and hands over, if need be to a learner that it promotes. If no
 *              member can take over, it serves as the last resort: keys in holes get DATA_LOSS, and all others are
 *              served. That is done by the voter that has lost least
 *
 * The pause makes the snapshot later than all that the replica has applied, as every snapshot is. So the old rows stay
 * until the whole snapshot is on the disk, and a crash during the installation needs no rule of its own.
 *
 * The majority may need the follower, so the snapshot goes beside the log: the leader's Raft group does not know of it.
 * The installation keeps the entries after the snapshot (snapshot/install.c). A leader of release 0.6 sends a snapshot
 * only if the follower rejects its appends.
 *
 * Both sides send REGION_MSG_MEMBER. */
#pragma once

#include "region/region.h"
#include "storage/damage.h"

struct region;
struct region_message;

struct region_damage {
    struct list node; /* rs->damaged */
    struct region *region;
    enum storage_loss loss;
    bool has_waiting_rows; /* storage_range_waits() */

    enum { DAMAGE_WAITING, DAMAGE_PAUSED, DAMAGE_FETCHING } step;
    raft_index paused_at; /* no later entry is applied */
    raft_term term;       /* of the leader that gives the snapshot */
    uint64_t until;       /* rs->ticks at which it gives up */
    bool is_beside_log;   /* that leader sends the snapshot beside the log */

    /* On a leader, in rs->ticks: when it did not lead yet, and when each member last said that it is damaged. */
    uint64_t followed_at, heard_at[RAFT_MAX_PEERS];
    bool is_last_resort;
    /* In rs->ticks. On a leader: until when it counts that a voter has lost less. On that voter: until when it takes
     * over. */
    uint64_t bettered_until, invited_until;
    raft_term whole_term; /* the last one whose leader has said that it is whole; 0: none */
};

/* Finds out whether the replica has holes. Call it when it is opened, and when its range or its holes have changed. */
void region_damage_check(struct region *r);
/* Called when the replica leaves the service. */
void region_damage_end(struct region *r);
void region_damage_tick(struct region_store *rs); /* in every tick of Raft */
void region_damage_receive(struct region *r, const struct raft_msg *m);

/* True if the replica is damaged, and is not the last resort or can serve nothing. */
bool region_stands_aside(const struct region *r);
/* Returns the error for a request to such a replica. */
err_t region_damage_refuse(struct region *r, struct region_hint *hint, struct err *e);
/* Returns the last entry that the replica may apply now. */
raft_index region_apply_limit(const struct region *r);
/* True if the replica needs a snapshot although it has the log: it is being healed, or cannot apply a merge. */
bool region_needs_rows(const struct region *r);
/* True if such a replica must reject appends to get its snapshot. */
bool region_rejects_appends(const struct region *r);
/* On a leader: true while the member asks for a snapshot beside the log. */
bool region_damage_is_fetching(const struct region *r, raft_id peer);
/* True if the log must keep all entries that a member lacks. That member may have the only intact rows: of this region,
 * or of a damaged one whose split it has missed. */
bool region_damage_keeps_log(const struct region *r);
/* Returns a damaged region that may need the log of `r`, which leads; 0: none. A member that has missed their split may
 * have the only whole rows of the right half. Its removal would delete them, and so would a leader that lacks the log
 * and sends a snapshot. So meanwhile `r` removes, promotes and heals no member. */
uint64_t region_damage_needs_log(const struct region *r);
/* True if that leader must send the member no snapshot: a damaged store has offered the entries that the member lacks,
 * and gets the leadership instead. */
bool region_damage_prefers_log(const struct region *r, raft_id peer);
