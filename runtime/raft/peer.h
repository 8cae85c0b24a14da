/* What a leader knows about one member, and how it sends entries to that member.
 *
 *              rejected append, unreachable
 *            +-----------------------------+
 *            v                             |
 *         PROBE ------- an ack ------> REPLICATE
 *          ^  |                         |     ^
 *   done,  |  | the next entries        |     |
 *   failed |  v were compacted          v     |
 *         SNAPSHOT <--------------------+     |
 *                \-------- an ack ------------+
 *
 *   PROBE      one append at a time, to find the last entry at which the two logs agree
 *   REPLICATE  appends do not wait for acks, until the window is full
 *   SNAPSHOT   no appends until the snapshot has arrived or failed
 *
 * `match` is always less than `next`. `flight` is a ring, which grows on demand, with one element for each unanswered
 * append. */
#pragma once

#include "raft/raft.h"

struct raft_flight {
    struct raft_flight_one {
        raft_index last; /* index of the last entry */
        uint64_t bytes;
    } * ring;
    uint16_t cap, head, count;
    uint64_t bytes; /* of all unanswered appends */
};

struct raft_peer {
    raft_index match, next;
    raft_index sent_commit; /* the commit index that was sent last */
    /* in state SNAPSHOT: the index of the snapshot that is being sent */
    raft_index pending_snap;
    /* number of the last round of heartbeats that the member has answered (read.c) */
    uint64_t read_ack;
    uint64_t term_seen; /* the last round of the driver in which it had the leader's term */
    struct raft_flight flight;
    uint8_t state;        /* enum raft_peer_state */
    bool paused;          /* an append is unanswered (probe), or the window is full (replicate) */
    bool active : 1;      /* a message has come since the last check of the quorum */
    bool was_active : 1;  /* `active` as it was just before that check */
    bool acks_rounds : 1; /* a response to an append has had the round `read_ack` */
    uint32_t acked_bytes; /* acknowledged since the last probe; at most UINT32_MAX */
};

/* Limits of the unanswered appends to one member. */
struct raft_window {
    uint32_t msgs;
    /* limit of bytes right after a probe; it grows by acked_bytes, up to `bytes`. 0: the limit is always `bytes` */
    uint32_t initial_bytes;
    uint64_t bytes; /* 0: no limit */
    void *(*mem)(void *ctx, void *old, size_t size);
    void *mem_ctx;
};

/* These three functions enter the states PROBE, REPLICATE and SNAPSHOT. `index`: the index of the snapshot that is
 * being sent. */
void raft_peer_probe(struct raft_peer *p);
void raft_peer_replicate(struct raft_peer *p);
void raft_peer_snapshot(struct raft_peer *p, raft_index index);
/* True if the member gets no appends now. */
bool raft_peer_paused(const struct raft_peer *p);
bool raft_peer_full(const struct raft_peer *p, const struct raft_window *w);
/* Returns how many bytes the next append may have: `max_bytes`, or what is left of the window if that is less. If
 * w->initial_bytes is 0, only `max_bytes` counts. */
uint64_t raft_peer_room(const struct raft_peer *p, const struct raft_window *w, uint64_t max_bytes);
/* Makes room for one more unanswered append. On ERR_NOMEM nothing has changed. */
MUST_USE err_t raft_peer_reserve(struct raft_peer *p, const struct raft_window *w);
/* Records that an append was sent: `n` entries from p->next on, with `bytes` of payload. */
void raft_peer_sent(struct raft_peer *p, const struct raft_window *w, uint32_t n, uint64_t bytes);
/* Records that the member has acknowledged all entries up to `index`. Returns false if that was
 * known already. */
bool raft_peer_acked(struct raft_peer *p, raft_index index);
/* Records that the member has rejected the append after entry `rejected`, and that its log may agree
 * with the leader's at `hint`. Returns false for a late answer, which changes nothing. If the member rejects a probe
 * after `match`, `match` becomes 0. */
bool raft_peer_rejected(struct raft_peer *p, raft_index rejected, raft_index hint);
/* Removes the appends up to `index` from the unanswered ones. */
void raft_peer_free_to(struct raft_peer *p, raft_index index);
/* True if an append would bring the member a newer commit index. A member commits only entries that it has, so it must
 * also have been sent entries after `sent_commit`. */
static inline bool raft_peer_wants_commit(const struct raft_peer *p, raft_index commit)
{
    return commit > p->sent_commit && p->sent_commit < p->next - 1;
}
