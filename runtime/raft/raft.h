/* Raft: a pure, deterministic consensus core. Its input is messages and ticks, its output a Ready:
 * a list of what the caller ("the driver") has to do.
 *
 *   raft_step  raft_tick  raft_propose ...            raft_ready
 *        |         |          |                           |
 *        v         v          v          entries to make durable, hard state, messages to send,
 *   +---------------------------------+  entries to apply, reads that may be answered
 *   |  struct raft: one group, no I/O |----> the driver does them, then raft_advance()
 *   +---------------------------------+
 *
 * The rules are those of Ongaro, "Consensus: bridging theory and practice" (the thesis). Where it
 * leaves a choice, this library does what etcd-io/raft does.
 *
 * The core keeps the index and term of entries. The driver keeps their payloads: it gets every entry that enters the
 * log (raft_log_ops.append), and finds the payload by index when it writes or sends an entry.
 *
 * The driver's duties, which the simulator checks:
 *
 * 1. Hard state and entries of one Ready become durable together, or the hard state first. Term and
 *    vote are never written separately.
 * 2. When the entries of a Ready replace the end of the log, the old entries are removed durably before anything in
 *    this Ready is acknowledged.
 * 3. Synchronous mode: messages of a Ready leave after its entries and hard state are durable.
 *    Asynchronous mode (RAFT_ASYNC): ordinary messages leave at once. Messages to the storage threads (STORE_APPEND,
 *    STORE_APPLY) have responses attached (`resp`), which leave when the storage thread has done its work.
 *    Vote requests (RAFT_MSG_VOTE) must wait until the hard state and the log are durable; the simulator of groups does
 *    not check this. Otherwise a candidate that crashes can win the same term twice, and write different entries in it.
 * 4. One atomic write installs a snapshot, resets the log and saves the hard state.
 * 5. At a restart, applied <= durable commit.
 * 6. A driver that uses leases, or does not call raft_tick() for every single tick, passes in all ticks that are due
 *    before it makes any other call. Ticks come from a clock that also runs while the machine sleeps (CLOCK_BOOTTIME).
 *    The speeds of the members' clocks may differ by a tenth. boot.restarted is set whenever a replica is opened again.
 * 7. Asynchronous mode: a snapshot may arrive while older entries are being applied. The driver sends the usual
 *    response for these entries (STORE_APPLY_RESP), and then installs the snapshot. raft_apply_conf() refuses
 *    the configuration changes among these entries. After such a refusal the driver applies nothing more before it
 *    installs the snapshot: rows must not become durable without the configuration that belongs to them.
 *
 * Errors. A call that returns an error changes nothing, but it may wake a sleeping group. A situation that the protocol
 * forbids stops this group (raft_broken()): it sends and answers nothing any more, and most calls return ERR_DATA_LOSS.
 * The process continues. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"

typedef uint64_t raft_id, raft_term, raft_index;

enum {
    RAFT_MAX_PEERS = 16,
    RAFT_NONE = 0, /* no member */
};
/* The ids of the storage threads of asynchronous mode, for `from` and `to` of messages. */
#define RAFT_APPEND_THREAD UINT64_MAX
#define RAFT_APPLY_THREAD  (UINT64_MAX - 1)

enum raft_role { RAFT_FOLLOWER, RAFT_PRECANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

enum raft_ent_type { RAFT_ENT_NORMAL = 0, RAFT_ENT_CONF = 1 };
struct raft_ent {
    raft_term term;
    raft_index index;
    uint32_t len;
    uint8_t type;     /* enum raft_ent_type */
    const void *data; /* valid only during the call that passes the entry */
};

/* The hard state: what must survive a crash. */
struct raft_hs {
    raft_term term;
    raft_id vote;
    raft_index commit;
};

/* A configuration: the members, and sets of them as masks, in which bit i stands for id[i]. */
struct raft_conf {
    uint8_t n;
    bool auto_leave; /* the leader ends the joint state without a request */
    /* `outgoing`: in a joint state, the voters before the change; else 0. `learners_next`: the outgoing voters that
     * become learners when the joint state ends. */
    uint16_t voters, outgoing, learners, learners_next;
    raft_id id[RAFT_MAX_PEERS]; /* ascending */
};
/* Returns why the configuration is not valid (static text), for example "too many members"; NULL: it is valid. */
const char *raft_conf_why_invalid(const struct raft_conf *c);

/* RAFT_CC_UPDATE leaves the configuration as it is: the entry only carries data of the driver. */
enum raft_cc_kind { RAFT_CC_VOTER, RAFT_CC_LEARNER, RAFT_CC_REMOVE, RAFT_CC_UPDATE };
enum raft_cc_transition {
    RAFT_CC_AUTO,     /* a joint state only if n > 1; it is left automatically */
    RAFT_CC_IMPLICIT, /* always a joint state, which is left automatically */
    RAFT_CC_EXPLICIT, /* always a joint state, which the driver ends by a change with n = 0 */
};
struct raft_cc_one {
    enum raft_cc_kind kind;
    raft_id id;
};
/* A change of configuration. With n = 0 and RAFT_CC_AUTO it leaves the joint state. */
struct raft_cc {
    enum raft_cc_transition transition;
    uint8_t n;
    struct raft_cc_one change[RAFT_MAX_PEERS];
};
enum { RAFT_CC_BYTES_MAX = 3 + RAFT_MAX_PEERS * 9 };
/* Encodes the payload of an entry of type RAFT_ENT_CONF, and returns its length; 0 for the change that leaves the joint
 * state. The driver may append data of its own, such as the store of a peer, and raft_cc_decode() ignores it. But
 * nothing may follow the change that leaves the joint state. */
size_t raft_cc_encode(const struct raft_cc *cc, uint8_t out[RAFT_CC_BYTES_MAX]);
MUST_USE err_t raft_cc_decode(const void *data, size_t len, struct raft_cc *ret);

/* Computes the configuration after the change. Returns NULL and fills `ret`, or returns why the
 * change cannot be applied (static text). */
const char *raft_conf_after(const struct raft_conf *conf, const struct raft_cc *cc,
                            struct raft_conf *ret);

struct raft_snap {
    raft_index index; /* of the last entry that the snapshot includes; 0: there is no snapshot */
    raft_term term;   /* of that entry */
    struct raft_conf conf;
};

enum raft_msg_type {
    RAFT_MSG_PROP,
    RAFT_MSG_APP,
    RAFT_MSG_APP_RESP,
    RAFT_MSG_VOTE,
    RAFT_MSG_VOTE_RESP,
    RAFT_MSG_PREVOTE,
    RAFT_MSG_PREVOTE_RESP,
    RAFT_MSG_SNAP,
    RAFT_MSG_HEARTBEAT,
    RAFT_MSG_HEARTBEAT_RESP,
    RAFT_MSG_TRANSFER,
    RAFT_MSG_TIMEOUT_NOW,
    RAFT_MSG_READ,
    RAFT_MSG_READ_RESP,
    RAFT_MSG_SLEEP, /* begins a hibernation; `index`: the last log entry, which a majority has */
    /* this and the next three go to and from the storage threads, in asynchronous mode only */
    RAFT_MSG_STORE_APPEND,
    RAFT_MSG_STORE_APPEND_RESP,
    RAFT_MSG_STORE_APPLY,
    RAFT_MSG_STORE_APPLY_RESP,
    RAFT_MSG_TYPES
};

/* A message. In a Ready, `first` and `nents` say which entries of the sender's log belong to it, and `ents` is NULL.
 * The driver fills in `ents` before it passes the message to raft_step() of another member. Only a forwarded proposal
 * has `ents` from the beginning. */
struct raft_msg {
    uint8_t type;
    bool reject;
    /* A leadership transfer has caused this vote request. Voters may grant it even during the leader's lease, unless
     * the leader has aborted the transfer. */
    bool forced;
    raft_id from, to; /* TRANSFER: `from` is the member that is to lead */
    raft_id vote;     /* STORE_APPEND: the vote of the hard state */
    raft_term term;
    /* `index` and `log_term` name an entry of the log:
     *
     *   APP                 the entry before those that are sent
     *   APP_RESP            the member has all entries up to `index`; `log_term` is not used
     *   APP_RESP, `reject`  `index` is that of the refused append, or `commit` of a refused heartbeat; `hint` and
     *                       `log_term` name the last entry at which the two logs may agree
     *   VOTE, PREVOTE       the candidate's last entry
     *   STORE_APPEND_RESP   the last entry that is durable now; `hint`: index of a snapshot that was installed; 0: none
     *   STORE_APPLY_RESP    `hint`: payload of the entries that were applied, in bytes */
    raft_term log_term;
    raft_index index, commit, hint;
    /* the term of the entry at `commit`, in vote requests and most responses to them if RAFT_COMMIT_IN_VOTE is set;
     * else 0 */
    raft_term commit_term;
    /* A number, whose meaning depends on the type:
     *
     *   HEARTBEAT, HEARTBEAT_RESP    the sequence number of the round of heartbeats (read.c)
     *   APP, APP_RESP                the same, with RAFT_APPEND_ROUNDS; 0: none
     *   READ, READ_RESP              the id of the request, as passed to raft_read_index()
     *   TIMEOUT_NOW, `forced` VOTE   the sequence number of the leadership transfer
     *
     * A HEARTBEAT or APP with a round also has the number of the last transfer that has ended, in `hint`. */
    uint64_t ctx;
    raft_index first;
    uint32_t nents;
    const struct raft_ent *ents;
    const struct raft_snap *snap; /* SNAP, STORE_APPEND, STORE_APPEND_RESP */
    uint32_t nresp;
    const struct raft_msg *resp; /* STORE_*: messages to send when the work is done */
};

/* Functions of the driver, which stores the payloads of the entries. None of them may block. */
struct raft_log_ops {
    /* Replaces the end of the log: drops all old entries from ents[0].index on, then appends `ents`.
     * The callee copies the payloads or takes a reference. */
    void (*append)(void *ctx, const struct raft_ent *ents, uint32_t n);
    /* Returns how many of the entries [lo, hi) fit into `max_bytes` of payload, at least 1, and sets `*bytes` to the
     * size of their payload. Returns 0 if entry `lo` is not in memory: the driver then reads it from disk, and calls
     * raft_kick() for the members that need it. The same if the member `to` may get no entries now. `to` is RAFT_NONE
     * for entries that are to be applied. */
    uint32_t (*fit)(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max_bytes,
                    uint64_t *bytes);
    /* Gets the snapshot that the lagging member `to` should receive. False: none can be sent to it now. */
    bool (*snapshot)(void *ctx, raft_id to, struct raft_snap *ret);
    void *ctx;
};

enum raft_flags {
    RAFT_PREVOTE = 1 << 0,
    /* a leader steps down if it receives nothing from a quorum; members that receive messages of a leader ignore vote
     * requests */
    RAFT_CHECK_QUORUM = 1 << 1,
    /* with CHECK_QUORUM: reads within a lease need no round of heartbeats */
    RAFT_LEASE_READ = 1 << 2,
    RAFT_ASYNC = 1 << 3,
    RAFT_STEP_DOWN_ON_REMOVAL = 1 << 4,
    /* with STEP_DOWN_ON_REMOVAL: a removed leader first hands over to the most advanced active voter */
    RAFT_TRANSFER_ON_REMOVAL = 1 << 5,
    /* followers refuse proposals instead of forwarding them to the leader */
    RAFT_NO_FORWARD = 1 << 6,
    RAFT_NO_CONF_CHECK = 1 << 7, /* for tests: any configuration change may be proposed */
    /* vote requests, and most responses to them, have the commit index of their sender */
    RAFT_COMMIT_IN_VOTE = 1 << 8,
    RAFT_GATHER = 1 << 9, /* appends are sent once per Ready, not once per proposal */
    /* with LEASE_READ: appends carry the rounds of heartbeats, so a busy group needs no heartbeats */
    RAFT_APPEND_ROUNDS = 1 << 10,
    /* with LEASE_READ: this node uses no lease, but keeps the promises on which the leases of others rest */
    RAFT_NO_OWN_LEASE = 1 << 11,
};

/* Message queues that the groups of one thread share. A group has them only while it has messages, so the few that are
 * in use stay in the CPU's cache. {0} is empty. */
struct raft_pool {
    struct raft_turn *first;
    uint32_t count;
};

struct raft_cfg {
    raft_id id;
    uint64_t seed;           /* the same for all members; the node's id is mixed in */
    uint16_t election_tick;  /* the election timeout, in ticks, for example 10 */
    uint16_t heartbeat_tick; /* the interval of heartbeats, in ticks, for example 3 */
    bool no_jitter;          /* scripted tests: each election timeout is exactly election_tick */
    unsigned flags;
    /* limit for the payload of one append; its first entry is sent even if it is larger; 0: no limit */
    uint64_t max_msg_bytes;
    uint32_t max_inflight_msgs; /* unanswered appends to one follower; 0: 256 */
    /* Slow start, as in TCP: the initial limit for the unanswered bytes to a follower that may have lost an append. It
     * grows with each acknowledgement, up to max_inflight_bytes. Without it, a slow follower could get the same entries
     * again and again. 0: no slow start */
    uint32_t first_inflight_bytes;
    uint64_t max_inflight_bytes; /* 0: no limit */
    /* Limit for the payload that this leader has proposed and not applied yet; 0: no limit. Empty entries are always
     * accepted, and so is a proposal of any size if nothing else is unapplied. */
    uint64_t max_unapplied;
    /* limit for the payload of all entries that the driver is applying; 0: no limit */
    uint64_t max_apply_bytes;
    struct raft_log_ops log;
    /* like realloc, but size 0 frees; NULL: realloc */
    void *(*mem)(void *ctx, void *old, size_t size);
    void *mem_ctx;
    /* only with RAFT_ASYNC, for groups with the same `mem`; raft_close() empties it; NULL: none */
    struct raft_pool *pool;
};

/* Consecutive log entries with the same term and kind. They begin after the previous run. */
struct raft_run {
    raft_index last; /* index of the last entry */
    raft_term term;
    bool conf; /* the entries are configuration changes */
};
/* The durable state from which a group is opened. The log's first entry is snap.index + 1. */
struct raft_boot {
    struct raft_hs hs;
    /* `index` and `term` are those of the entry before the first one in the log; `conf` is the configuration as of
     * `applied` */
    struct raft_snap snap;
    raft_index applied;          /* 0: the same as snap.index */
    const struct raft_run *runs; /* the log, ascending, from snap.index + 1 on */
    uint32_t nruns;
    /* The replica was open before; false for a new one. With LEASE_READ it may have promised a leader not to vote. So
     * it neither votes nor campaigns for one election timeout (election_tick), unless it is the only voter. */
    bool restarted;
};

struct raft_range {
    raft_index lo, hi; /* [lo, hi) */
};
struct raft_read {
    raft_index index; /* the read must wait until this index is applied */
    uint64_t ctx;     /* as in raft_read_index() */
};

/* What the driver has to do. Valid until raft_advance(). Parts without work are empty. */
struct raft_ready {
    bool postponed;    /* memory has run out or the group has stopped: all other fields are 0 */
    bool soft_changed; /* `lead` or `role` differ from the last Ready */
    raft_id lead;
    enum raft_role role;
    bool hs_changed;
    struct raft_hs hs;
    bool must_sync;               /* entries, term or vote are new, so the write must be synced */
    struct raft_range ents;       /* to write to the log */
    struct raft_range committed;  /* to apply */
    const struct raft_snap *snap; /* to install before `ents` are written */
    const struct raft_msg *msgs;
    uint32_t nmsgs;
    const struct raft_read *reads;
    uint32_t nreads;
};

struct raft;

/* Opens a group. ERR_INVALID_ARGUMENT: `cfg` is not valid, or the parts of `boot` do not fit together; ERR_NOMEM. */
MUST_USE err_t raft_open(const struct raft_cfg *cfg, const struct raft_boot *boot,
                         struct raft **ret);
void raft_close(struct raft *r); /* NULL is allowed */

/* Records that `n` ticks have passed, and does what is due: elections, heartbeats. */
void raft_tick(struct raft *r, uint32_t n);
/* Records that `n` ticks have passed in which this process read no messages. They count for leases
 * and for promises not to vote, but not for election timeouts. */
void raft_skip(struct raft *r, uint64_t n);
/* Returns after how many ticks raft_tick() will have something to do, for a timer wheel;
 * UINT32_MAX: never. */
uint32_t raft_deadline(const struct raft *r);

/* Handles a message from a peer or from a storage thread. ERR_NOT_FOUND: a response from a node that is not a member;
 * ERR_UNAVAILABLE, ERR_SERVER_IS_BUSY: a forwarded proposal was dropped; ERR_INVALID_ARGUMENT: no correct node sends
 * this; ERR_NOMEM. */
MUST_USE err_t raft_step(struct raft *r, const struct raft_msg *m);

/* Proposes `n` entries, at least 1. The caller sets type, data and len. If this node leads, term and index are filled
 * in; a follower forwards the entries. ERR_UNAVAILABLE: dropped, because there is no leader, a transfer is pending,
 * this node was removed, or it is a follower with RAFT_NO_FORWARD. ERR_SERVER_IS_BUSY: max_unapplied is reached. */
MUST_USE err_t raft_propose(struct raft *r, struct raft_ent *ents, uint32_t n);
/* Like raft_propose(), but the other members are not told when these entries are committed, until raft_announce()
 * allows it, or until an entry is appended in another way. */
MUST_USE err_t raft_propose_unannounced(struct raft *r, struct raft_ent *ents, uint32_t n);
/* Lets a leader tell the members about commits up to `index`, from the next Ready on. */
void raft_announce(struct raft *r, raft_index index);
/* Proposes a change of configuration. `context`: data of the driver, which is appended to the entry. It must be empty
 * for the change that leaves the joint state. ERR_OK does not mean that the change will happen: if the leader does not
 * allow it now, for example because an earlier change is not applied yet, an empty entry takes its place. */
MUST_USE err_t raft_propose_conf(struct raft *r, const struct raft_cc *cc, struct bytes context);
/* Adopts a change of configuration. The driver calls this when it applies the entry of the change. `ret` (may be NULL)
 * gets the new configuration. ERR_INVALID_ARGUMENT: the change does not fit the configuration (possible with
 * NO_CONF_CHECK or a foreign log), and the group is broken. ERR_FAILED_PRECONDITION: a snapshot with a newer
 * configuration has arrived (duty 7 of the driver, at the top of this file). */
MUST_USE err_t raft_apply_conf(struct raft *r, const struct raft_cc *cc, struct raft_conf *ret);

/* Commits the log up to (index, term), because the driver knows from elsewhere that this entry is committed. This
 * is needed, for example, if the other members no longer exist, so that no leader reports the commit. ERR_NOT_FOUND:
 * the log does not have that entry. */
MUST_USE err_t raft_commit_known(struct raft *r, raft_index index, raft_term term);
/* Like raft_commit_known(), but the log need not have the entry. Commits the entries of `term` up to `index` that it
 * has: one leader has made them all, so they precede the committed entry in its log. */
void raft_commit_term_known(struct raft *r, raft_index index, raft_term term);
/* Until the next call, this node as a leader does not move its commit index into the range `held`. It may move it past
 * the range. Returns the index that it would have now without that. The log is committed up to there all the same.
 * 0: nothing is held back, or this node does not lead. */
raft_index raft_hold_commit(struct raft *r, struct raft_range held);

/* Requests a linearizable read (thesis 6.4). The answer comes in Ready.reads with the same `ctx`. The read sees
 * everything committed before this call. A new leader delays the answer until it has committed an entry of its term. No
 * answer comes if the leader loses its leadership before, or if a message is lost: the driver must repeat the request.
 * ERR_UNAVAILABLE: no leader is known. ERR_SERVER_IS_BUSY: too many reads wait. */
MUST_USE err_t raft_read_index(struct raft *r, uint64_t ctx);
/* A leader's driver can also prove the leadership itself, which does not wake the group: it numbers its rounds, and in
 * each it finds out the terms of voters. Returns the voters that are worth asking, this node too, as a mask of places
 * in the configuration. 0: this node does not lead, or has committed nothing in its term. */
uint16_t raft_read_voters(const struct raft *r);
/* Records that member `from` had `term` at some time after `round` began. Sets `ret` to the last round in which a
 * quorum had this leader's term: reads from before it may be answered at the commit index. Returns false if `from` is
 * no member, `term` is not this leader's, or raft_read_voters() is 0. It gives no lease. */
MUST_USE bool raft_read_term_seen(struct raft *r, raft_id from, raft_term term, uint64_t round,
                                  uint64_t *ret);
/* True on a leader with a valid lease: reads may be answered at the commit index without a round of
 * heartbeats. */
bool raft_lease_valid(const struct raft *r);

/* Starts an election now. No effect on a leader, on a learner, while this node has promised not to campaign (leases,
 * boot.restarted), and while a snapshot or a committed configuration change is not applied yet. */
MUST_USE err_t raft_campaign(struct raft *r);
/* Starts to transfer the leadership to member `to`. The leader gives up after one election timeout. No effect if `to`
 * is no voter. A follower forwards the request to its leader. ERR_UNAVAILABLE: no leader is known. */
MUST_USE err_t raft_transfer(struct raft *r, raft_id to);
/* Makes a leader a follower in the same term, so that there is a new election. No effect on others. */
void raft_step_down(struct raft *r);
/* Forgets a leader that is known to be dead, without a new term. ERR_FAILED_PRECONDITION: RAFT_LEASE_READ is set. */
MUST_USE err_t raft_forget_leader(struct raft *r);
/* Reports to the group that a message to `peer` could not be sent. */
void raft_unreachable(struct raft *r, raft_id peer);
/* Reports to the group that a snapshot to `peer` was delivered (`ok`) or has failed. */
void raft_snap_done(struct raft *r, raft_id peer, bool ok);
/* Reports to the group that entries for `peer` were read from disk and can be sent now. */
void raft_kick(struct raft *r, raft_id peer);
/* Reports to the group that raft_log_ops.snapshot has a snapshot for `peer` now. Sends it if this node leads and the
 * member needs one. */
void raft_send_snapshot(struct raft *r, raft_id peer);
/* Drops the log entries up to `index`. ERR_FAILED_PRECONDITION: an append that waits for the next Ready refers to these
 * entries, so try again after that Ready. ERR_INVALID_ARGUMENT: the entries are not applied yet, or were dropped
 * before. */
MUST_USE err_t raft_compacted(struct raft *r, raft_index index);

bool raft_has_ready(const struct raft *r);
/* Collects what the driver has to do. raft_advance() must have ended the previous Ready. */
const struct raft_ready *raft_ready(struct raft *r);
/* Ends the Ready. In synchronous mode, call this when everything in the Ready is durable, sent and applied; in
 * asynchronous mode, when the driver has taken the messages. */
void raft_advance(struct raft *r);
/* Loads the group into the CPU's cache. For a driver with many groups, before it works on one. */
void raft_prefetch(const struct raft *r);
/* Frees memory that an idle group does not need. */
void raft_trim(struct raft *r);

/* Hibernation (sleep.c has the picture). A sleeping group needs no ticks: raft_deadline() is UINT32_MAX, and the driver
 * passes the ticks in later, all at once. Any request wakes it, and so do most messages. The driver decides when an
 * idle group sleeps. It also watches the other stores: when one is lost, it calls raft_wake(r, true) for every group
 * whose leader was there. When it is back, it wakes the leaders that have a member there. */
/* True if this node leads and nothing is under way: a majority has caught up, the others are silent,
 * everything is applied, and no change, transfer or read is pending. */
bool raft_quiet(const struct raft *r);
/* Begins the hibernation: the leader sleeps from now on, and the followers do when they get its RAFT_MSG_SLEEP.
 * ERR_FAILED_PRECONDITION: raft_quiet() is false, or CHECK_QUORUM is not set. */
MUST_USE err_t raft_sleep(struct raft *r);
bool raft_asleep(const struct raft *r);
/* Wakes the group. A follower then waits one election timeout for its leader. With `leader_lost` (the leader's store is
 * known to be dead) it does not wait: it grants votes at once, unless it has promised not to, and campaigns soon. */
void raft_wake(struct raft *r, bool leader_lost);

enum raft_peer_state { RAFT_PROBE, RAFT_REPLICATE, RAFT_SNAPSHOT };
struct raft_peer_status {
    raft_id id;
    enum raft_peer_state state;
    raft_index match, next, pending_snap;
    /* `paused`: the member gets no appends now; `full`: the limit of unanswered appends is reached */
    bool learner, paused, full;
    /* On a leader, `active`: a message has come since the last check of the quorum, which happens every election
     * timeout. So right after a check no other member is active. `heard`: a message has come since the
     * second-to-last check; use this to show whether a member is alive. */
    bool active, heard;
    uint32_t inflight; /* unanswered appends */
};
struct raft_status {
    raft_id id, lead, vote, transferee;
    raft_term term;
    enum raft_role role;
    raft_index first, last, commit, applying, applied, stable;
    struct raft_conf conf;
    struct raft_peer_status peers[RAFT_MAX_PEERS]; /* in the order of conf.id */
    bool broken;
    const char *why; /* the reason, if `broken`; static text */
    size_t bytes;    /* memory in use */
};
void raft_status(const struct raft *r, struct raft_status *ret);
/* Single values of the status. They are cheap, whereas raft_status() copies a kilobyte. */
raft_id raft_lead(const struct raft *r); /* RAFT_NONE: not known */
enum raft_role raft_role(const struct raft *r);
raft_term raft_term_now(const struct raft *r);
raft_index raft_commit(const struct raft *r);
raft_index raft_last(const struct raft *r);
/* On a leader: the last entry that all other members have. UINT64_MAX: there are none. */
raft_index raft_replicated(const struct raft *r);
/* Gets the term of the log entry at `index`. False: the entry was compacted away, or is beyond the
 * end. */
bool raft_term_of(const struct raft *r, raft_index index, raft_term *ret);
bool raft_broken(const struct raft *r);
/* Sets the election timeout, until this node draws the next random one. */
void raft_set_election_timeout(struct raft *r, uint32_t ticks);
