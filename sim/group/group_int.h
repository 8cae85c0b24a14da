/* Internal state of a run. */
#pragma once

#include "group.h"

struct group;

/* A write that is not durable yet. Writes become durable in order, each completely or not at all, like the batches of a
 * store's log. */
struct group_write {
    bool has_hs;
    struct raft_hs hs;
    raft_index first; /* index of the first entry: the write replaces the log from here on */
    uint32_t nents;
    struct group_ent *ents;
    bool has_snap;
    struct raft_snap snap;
    uint64_t snap_state_hash;
    struct raft_msg *resp; /* asynchronous mode: messages to send when the write is durable */
    uint32_t nresp;
};

/* Asynchronous mode: a job of the apply thread, with copies of its entries. */
struct group_apply {
    struct raft_range range;
    struct group_ent *ents;
    struct raft_msg done; /* tells the Raft core that the entries are applied */
};

enum {
    WRITES_MAX = 64,
    OLD_MESSAGES_MAX = 64,
    /* in runs with leases: greatest difference between the speeds of two clocks, in percent */
    CLOCK_SKEW_MAX = 10,
};

struct member {
    struct group *g;
    raft_id id;
    bool up;
    struct raft *r;
    struct raft_cfg cfg;

    /* the log as the Raft core sees it, with entries that are not durable yet: [first, first + count) */
    struct group_ent *log;
    raft_index first;
    uint32_t count, cap;

    /* ---- disk: durable state, and the writes that a crash may lose ---- */
    struct raft_hs durable_hs;
    /* base of the durable log, with the configuration at that index */
    struct raft_snap durable_snap;
    uint64_t durable_state_hash; /* hash of the state machine at durable_snap.index */
    struct group_ent *durable_log;
    uint32_t durable_count, durable_cap;
    struct group_write writes[WRITES_MAX];
    unsigned nwrites;
    struct group_apply applies[WRITES_MAX];
    unsigned napplies;

    /* ---- state machine: volatile, restored from durable_snap at a restart ---- */
    raft_index applied;
    uint64_t state_hash;
    struct raft_conf conf; /* configuration at `applied` */
    /* a configuration change was refused: apply nothing until a snapshot arrives (raft.h, duty 7) */
    bool needs_snapshot;

    /* ---- last values seen by the checker, since the member was started ---- */
    raft_term seen_term;
    raft_index seen_commit, seen_last;
    raft_term seen_last_term;
    enum raft_role seen_role;
    /* The last term in which this member was leader. `seen_match[i]` is its match index for peer `seen_match_id[i]` in
     * that term. A match index must not decrease within a term. */
    raft_term led_term;
    raft_index seen_match[RAFT_MAX_PEERS];
    raft_id seen_match_id[RAFT_MAX_PEERS];

    /* ---- time ---- */
    uint64_t stalled_until; /* the member does nothing until this event number */
    /* in runs with leases: length of this member's tick, in hundredths of a true tick */
    uint32_t period;
    /* In runs with leases. `phase`: how far the member's clock was ahead at first, in hundredths of a true tick.
     * `ticks_reported`: number of ticks that were passed to the core. */
    uint64_t phase, ticks_reported;
};

struct group_pending_read {
    raft_id member;
    /* crashes of the member before the request; another crash cancels the read */
    uint64_t crash_count;
    uint64_t ctx;         /* identifies the read */
    raft_index committed; /* highest commit index of any member when the read was requested */
};

struct group {
    uint64_t seed;
    struct prng prng;
    struct group_swarm swarm;
    struct member members[GROUP_MEMBERS_MAX];
    uint64_t crash_count[GROUP_MEMBERS_MAX];        /* of each member */
    bool cut[GROUP_MEMBERS_MAX][GROUP_MEMBERS_MAX]; /* blocked links: [from][to] */
    struct group_msg *in_flight[GROUP_IN_FLIGHT_MAX];
    unsigned in_flight_count;
    /* copies of some sent messages, which may be delivered again */
    struct group_msg *old_messages[OLD_MESSAGES_MAX];
    uint64_t last_value;         /* number of the last proposal or read request */
    uint64_t sent, sent_entries; /* number of sent messages, and of the entries in them */
    uint64_t event;
    uint64_t now;       /* in runs with leases: true time, in hundredths of a tick */
    uint64_t leased_at; /* event at which a member last held a lease */
    FILE *trace;
    struct group_result *ret;

    /* ---- global history ---- */
    raft_id *leader_of; /* leader of each term */
    /* [term * GROUP_MEMBERS_MAX + voter - 1]: the candidate that got this vote */
    raft_id *voted;
    /* term and value of each committed entry, by index; term 0: not committed yet */
    raft_term *commit_term;
    uint64_t *commit_value;
    raft_term *commit_leader_term; /* by index: term of the leader that committed the entry */
    /* by index: hash of the state machine after the entry; 0: no member has applied it */
    uint64_t *state_hash_at;
    raft_index committed; /* highest commit index of any member so far */
    struct group_pending_read *reads;
    unsigned nreads, reads_cap;
};

/* group.c */
void group_fail(struct group *g, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
void group_hash(struct group *g, uint64_t x); /* adds `x` to the hash of the run */
/* Sends a message and takes ownership. `m` must be the first field of an allocated group_msg. */
void group_send(struct group *g, const struct raft_msg *m, const struct member *from);
void group_trace(struct group *g, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
static inline bool group_failed(const struct group *g)
{
    return g->ret->failed;
}

/* Delivers message `at` of `in_flight`. */
void group_deliver(struct group *g, unsigned at);
void group_heal(struct group *g);     /* restores all links */
void group_propose(struct member *m); /* proposes one to four entries */

/* recovery.c */
/* Ends all faults, and checks that the group recovers. */
void recovery_check(struct group *g);

/* member.c */
bool member_stalled(const struct member *m);
/* In runs with leases, passes the elapsed ticks to the core. Call it before any other function on the member (raft.h,
 * duty 6). */
void member_update_clock(struct member *m);
/* In runs with leases: true if the member's clock has counted ticks that the core has not got yet. */
bool member_has_ticks_due(const struct member *m);
void member_create(struct group *g, raft_id id, const struct raft_conf *conf);
void member_free(struct member *m);
void member_open(struct member *m);
void member_crash(struct member *m, unsigned keep); /* the first `keep` unsynced writes survive */
void member_ready(struct member *m);                /* handles the core's Ready, if there is one */
/* makes the oldest unsynced write durable; false: there is none */
bool member_write_one(struct member *m);
bool member_apply_one(struct member *m);
void member_step(struct member *m, struct group_msg *msg);
/* Replaces all applied log entries by a snapshot. Does nothing if that is not possible now. */
void member_compact(struct member *m);
void msg_free(struct group_msg *msg);
struct group_msg *msg_copy(const struct group_msg *msg);
/* Sets `ret` to the term of the durable entry at `index`. Returns false if the term is unknown, because the entry is
 * older than the last one in the snapshot, or is not durable yet. */
bool member_durable_term(const struct member *m, raft_index index, raft_term *ret);

/* check.c */
void check_init(struct group *g);
void check_free(struct group *g);
/* checks the invariants of the member's state; call it after every operation on the member */
void check_member(struct member *m);
/* call it when a member sends a message */
void check_sent(struct group *g, const struct member *from, const struct raft_msg *m);
/* call it when a member has applied an entry */
void check_applied(struct member *m, raft_index index, const struct group_ent *ent);
/* call them when a member requests a read, and when the read is served; `ctx` identifies the read */
void check_read_requested(struct member *m, uint64_t ctx);
void check_read_served(struct member *m, const struct raft_read *read);
void check_logs(struct group *g); /* compares the durable logs; expensive, so called rarely */
/* Returns true if there is a leader, all members of its configuration have applied the same entries, no transfer
 * is pending, and the leader has no joint configuration that it must end by itself. If it returns false, `why` gets the
 * reason. `why` may be NULL. */
bool check_converged(struct group *g, const char **why);
