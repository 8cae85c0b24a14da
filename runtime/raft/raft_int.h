/* The state of a group, shared by the files of this layer. */
#pragma once

#include "base/prng.h"
#include "conf.h"
#include "log.h"
#include "peer.h"
#include "quorum.h"
#include "raft/raft.h"

struct raft_queue {
    struct raft_msg *msgs;
    uint32_t n, cap;
};

/* Limit of the waiting reads of a group. At the limit raft_read_index() returns ERR_SERVER_IS_BUSY, and a leader
 * ignores the reads of its followers, whose drivers repeat them. */
enum { RAFT_WAITING_READS_MAX = 4096 };

/* A read that the leader answers after a quorum has responded to a round of heartbeats. While the leader has committed
 * no entry of its term, `seq` and `index` are 0. */
struct raft_waiting_read {
    uint64_t seq; /* number of the round of heartbeats that a quorum must answer */
    raft_index index;
    raft_id from; /* this node, or the follower that has requested the read */
    uint64_t ctx;
};

/* Reads that may be answered. */
struct raft_answers {
    struct raft_read *reads;
    uint32_t n, cap;
};

/* Messages and reads for the driver. The struct exists only while something happens, so that an idle group is
 * small: raft_reserve() allocates it on demand, and raft_trim() frees it. */
struct raft_turn {
    struct raft_turn *next;  /* in a raft_pool */
    struct raft_queue out;   /* may be sent at once */
    struct raft_queue after; /* may be sent when the current log and hard state are durable */
    /* synchronous mode: messages to this node itself, which raft_advance() passes to raft_step() */
    struct raft_queue self;
    struct raft_queue given;         /* the messages of the Ready that the driver has */
    struct raft_queue resp;          /* asynchronous mode: the responses attached to STORE_APPEND */
    struct raft_answers reads;       /* for the next Ready */
    struct raft_answers given_reads; /* the reads of the Ready that the driver has */
    struct raft_msg apply_done;      /* asynchronous mode: the response attached to STORE_APPLY */
    struct raft_ready ready;
};

/* What this voter has promised a leader by answering its heartbeat (vote.c). */
struct raft_promise {
    raft_term term; /* the leader's term */
    /* in ticks: before this time the voter votes for nobody, in any term, except in a leadership transfer */
    uint64_t until;
    /* Number of the last leadership transfer that this leader has ended. The vote requests of that transfer no longer
     * bypass the promise. */
    uint64_t ended_transfer;
};

struct raft {
    struct raft_cfg cfg;
    struct raft_window window;
    struct raft_log log;
    struct raft_conf conf;
    struct raft_peer *peers; /* conf.n of them, in the order of conf.id */

    raft_term term;
    raft_id vote, lead, transferee;
    enum raft_role role : 8, role_given : 8; /* now, and as in the last Ready */
    bool appends_due;                        /* appends must be sent with the next Ready */
    bool asleep;                             /* the group needs no ticks (sleep.c) */
    /* A leader transfers its leadership to this node, which must apply a configuration change before it campaigns
     * (vote.c). */
    bool takeover_pending;
    /* The driver has a Ready, and raft_advance() has not been called yet. */
    bool ready_out;
    uint16_t granted, rejected; /* masks of the members that have answered the running vote */
    uint16_t nwaiting_reads, waiting_reads_cap; /* of `waiting_reads`; here they need no padding */
    uint16_t heartbeat_elapsed;
    uint32_t election_elapsed, election_timeout;
    raft_index pending_conf; /* no configuration change is proposed before this index is applied */
    uint64_t unapplied; /* payload that this leader has proposed and not applied yet, in bytes */
    struct raft_range held; /* raft_hold_commit() */
    /* a leader sends no commit index above this one; UINT64_MAX except after raft_propose_unannounced() */
    raft_index announce_max;

    uint64_t read_seq;                       /* number of the last round of heartbeats (read.c) */
    struct raft_waiting_read *waiting_reads; /* oldest first */
    uint64_t ticks;                          /* since the group was opened */
    uint64_t lease_seq, lease_sent; /* the heartbeat round that renews the lease; its send tick */
    uint64_t lease_until;           /* ticks; 0: no lease */
    /* On a leader: the sequence number of its last leadership transfer, counted per term. On a node with
     * `takeover_pending`: the number of the transfer to this node. */
    uint64_t transfers;
    struct raft_promise promise; /* a leader uses only `ended_transfer`, for its own transfers */
    /* after a restart: this node neither votes nor campaigns before `ticks` reaches this value */
    uint64_t wait_until;

    struct raft_turn *turn; /* NULL: not needed since raft_trim() */

    struct raft_hs hs_given; /* this and the next: as in the last Ready */
    raft_id lead_given;

    struct prng prng;
    const char *why_broken; /* NULL: the group works */
};

static inline bool raft_flag(const struct raft *r, enum raft_flags flag)
{
    return (r->cfg.flags & flag) != 0;
}
static inline struct raft_peer *raft_peer_of(struct raft *r, raft_id id) /* NULL: not a member */
{
    int place = conf_find(&r->conf, id);
    return place < 0 ? NULL : &r->peers[place];
}
static inline struct raft_peer *raft_self(struct raft *r)
{
    return raft_peer_of(r, r->cfg.id);
}

/* raft.c: stops the group after something that the protocol forbids. `why`: static text; only the first one is kept. */
void raft_break(struct raft *r, const char *why);

/* role.c */
void raft_role_become_follower(struct raft *r, raft_term term, raft_id lead);
void raft_role_become_precandidate(struct raft *r);
void raft_role_become_candidate(struct raft *r);
void raft_role_become_leader(struct raft *r);
bool raft_role_promotable(const struct raft *r);

/* ready.c: sending. A function of raft.h that may send messages first calls raft_reserve(). This reserves memory for
 * the messages, and for `runs` more elements of raft_log.runs. */
MUST_USE err_t raft_reserve(struct raft *r, uint32_t runs);
bool raft_reserve_message(struct raft *r); /* Makes room for one more message. False: no memory. */
void raft_send(struct raft *r, struct raft_msg m);
/* Returns NULL if there is no memory. */
struct raft_snap *raft_snap_copy(struct raft *r, const struct raft_snap *snap);
/* Gives r->turn to the pool, if the turn is empty and the pool has room. */
void raft_turn_release(struct raft *r);
/* Frees r->turn with all messages in it, and all turns of the pool. */
void raft_turn_free(struct raft *r);
size_t raft_turn_bytes(const struct raft *r);
/* True if an append that waits to be sent refers to entries in [from, to]. */
bool raft_has_waiting_append(const struct raft *r, raft_index from, raft_index to);
/* Drops the waiting appends that refer to entries at or after `from`: these entries are about to be replaced. */
void raft_drop_waiting_appends(struct raft *r, raft_index from);

/* follower.c */
void raft_follower_handle_append(struct raft *r, const struct raft_msg *m);
void raft_follower_handle_heartbeat(struct raft *r, const struct raft_msg *m);
void raft_follower_handle_snapshot(struct raft *r, const struct raft_msg *m);
err_t raft_follower_step(struct raft *r, const struct raft_msg *m);

/* vote.c */
enum raft_campaign_kind {
    RAFT_CAMPAIGN,          /* begins with pre-votes, if RAFT_PREVOTE is set */
    RAFT_CAMPAIGN_ELECTION, /* this node has won the pre-votes */
    RAFT_CAMPAIGN_FORCED,   /* by a leadership transfer: without pre-votes, in spite of leases */
};
/* Starts an election. `transfer`: the number of the leadership transfer that has caused it; 0: none. */
void raft_vote_campaign(struct raft *r, enum raft_campaign_kind kind, uint64_t transfer);
/* Tells `leader` to abort its leadership transfer to this node. `transfer`: the number of that transfer. Without this
 * message the leader would accept no proposals for an election timeout. */
void raft_vote_decline_transfer(struct raft *r, raft_id leader, uint64_t transfer);
/* Continues a leadership transfer to this node that had to wait for entries to be applied: tries again to campaign.
 * With `give_back` it declines the transfer instead, and the old leader stays. That is for a wait that has lasted until
 * the next tick. */
void raft_vote_continue_transfer(struct raft *r, bool give_back);
/* True if this node must ignore the vote request, because messages from a leader arrive, or because
 * it has promised a leader not to vote. */
bool raft_vote_ignores(const struct raft *r, const struct raft_msg *m);
/* Renews the promise to the leader that sent this heartbeat. */
void raft_vote_renew_promise(struct raft *r, const struct raft_msg *heartbeat);
void raft_vote_handle_request(struct raft *r, const struct raft_msg *m);
void raft_vote_reject(struct raft *r, const struct raft_msg *m);
/* Handles a message to a candidate or pre-candidate. */
void raft_vote_step(struct raft *r, const struct raft_msg *m);
/* Sets a higher commit index that no leader has sent. A committed configuration change may change the voters. So a
 * candidate steps down if it commits one, and campaigns again when the change is applied. */
void raft_vote_raise_commit(struct raft *r, raft_index index);
/* Learns the commit index from a vote request or a response to one, of any term. Without this, a group might
 * never elect a leader: only a removed leader knows that its removal is committed, and it may not campaign. The other
 * members need its vote until they know that too (etcd#12359). */
void raft_vote_learn_commit(struct raft *r, const struct raft_msg *m);

/* leader.c */
/* True if an entry of the leader's own term is committed. Until then its commit index may be too low for reads. */
bool raft_leader_has_committed(const struct raft *r);
err_t raft_leader_step(struct raft *r, const struct raft_msg *m);
/* Fills in the terms and indexes of the entries, appends them to the log, and sends them to the members. A
 * configuration change that is not allowed now becomes an empty entry. ERR_UNAVAILABLE: this node was removed, or
 * transfers its leadership; ERR_SERVER_IS_BUSY: raft_cfg.max_unapplied is reached; ERR_NOMEM. */
err_t raft_leader_propose(struct raft *r, struct raft_ent *ents, uint32_t n);
/* Appends entries to this node's log alone: the caller sends them to the members. */
void raft_leader_append_own(struct raft *r, struct raft_ent *ents, uint32_t n);
/* Sends an append to every other member, even if there are no new entries for it. */
void raft_leader_broadcast(struct raft *r);
void raft_leader_send_heartbeats(struct raft *r);
/* Sends one append with the next entries that the member lacks, or a snapshot if they were compacted. An append without
 * entries is sent only if `even_if_empty`. Returns false if nothing was sent. */
bool raft_leader_send(struct raft *r, unsigned place, bool even_if_empty);
/* Sends a snapshot. Returns false if there is none to send, or if the member is inactive. */
bool raft_leader_send_snapshot(struct raft *r, unsigned place);
/* Advances the commit index, if a quorum has new entries. Returns true if it has advanced. */
bool raft_leader_commit(struct raft *r);
/* Returns the last entry that a quorum has, if it is of the current term and after the commit index; else 0. */
raft_index raft_leader_committable(const struct raft *r);
/* Called when the commit index has advanced. Sends it to the members, and continues reads that have
 * waited for the first commit of the term. */
void raft_leader_announce_commit(struct raft *r);
void raft_leader_transfer(struct raft *r, raft_id to);
void raft_leader_transfer_end(struct raft *r); /* no effect without a transfer */
void raft_leader_send_timeout_now(struct raft *r, raft_id to);
/* Proposes to leave the joint state, if there is one with `auto_leave` and the change that began it is applied. */
void raft_leader_leave_joint(struct raft *r);
void raft_leader_conf_changed(struct raft *r);

/* sleep.c */
/* Handles RAFT_MSG_SLEEP on a follower. */
void raft_sleep_handle_message(struct raft *r, const struct raft_msg *m);
/* Wakes the group if it sleeps and the message is a reason to wake. `m` NULL: the driver has made a
 * request, which always wakes the group. */
void raft_sleep_interrupt(struct raft *r, const struct raft_msg *m);

/* read.c */
/* Handles a read on the leader. `from`: this node, or the follower that has requested the read. */
void raft_read_request(struct raft *r, raft_id from, uint64_t ctx);
/* Called when the commit index has advanced. If an entry of the leader's own term is committed, starts a round of
 * heartbeats for the reads that have waited for that. */
void raft_read_committed(struct raft *r);
/* Answers the reads that a quorum has confirmed by now, and renews the lease if its round was confirmed. */
void raft_read_confirmed(struct raft *r);
/* Drops all waiting reads, and ends the lease. */
void raft_read_drop(struct raft *r);
void raft_read_end_lease(struct raft *r);
void raft_read_answer(struct raft *r, raft_index index, uint64_t ctx);

/* check.c: asserts all invariants of one group. raft_check_conf() checks the configuration, and is
 * called only where that is replaced. */
void raft_check(const struct raft *r);
void raft_check_conf(const struct raft *r);
