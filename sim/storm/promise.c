/* See promise.h. */
#include "promise.h"

#include <stdlib.h>

#include "base/must.h"

/* The promises of one peer, and what leaders have sent to it. */
struct promise {
    raft_term term;               /* the latest term in a message of the peer */
    raft_term voted_in, acked_in; /* the terms of its latest vote and its latest acknowledgement */
    raft_id vote;                 /* the peer that it has voted for */
    raft_index acked;             /* its log reaches this index */
    /* term of the latest leader that has sent it entries or a snapshot, and so may have replaced entries of its log */
    raft_term replaced_in;
    raft_index offered;        /* index of the last snapshot that it was offered; 0: none */
    raft_term offered_in;      /* term of the leader that offered it */
    struct region_epoch epoch; /* the newest epoch in a message of the peer */
    /* the index of the last append that it has rejected, if no leader has sent that append again */
    struct {
        bool exists;
        raft_index index;
    } rejected;
    uint64_t heartbeats, repeats; /* sent to it: all heartbeats; that append, after a rejection */
};

void promises_init(struct promises *p)
{
    *p = (struct promises){ 0 };
    map_init(&p->by_peer, /* seed */ 1);
}

void promises_free(struct promises *p)
{
    map_for_each(entry, &p->by_peer)
        free(entry->value);
    map_free(&p->by_peer);
    region_batch_reader_free(&p->reader);
}

/* Returns the record of a peer. Creates it if there is none. */
static struct promise *promise_of(struct promises *p, raft_id peer)
{
    struct promise *promised = map_get_u64(&p->by_peer, peer);
    if (promised != NULL)
        return promised;
    promised = must_calloc(1, sizeof *promised);
    must(map_put_u64(&p->by_peer, peer, promised, NULL));
    return promised;
}

/* Records that the peer has sent a message with this term. */
static void add_term(struct promise *promised, raft_term term)
{
    if (term > promised->term)
        promised->term = term;
}

/* Records that the peer has voted for `candidate`. A leader, and a candidate that requests votes, have voted for
 * themselves. Returns ERR_DATA_LOSS if the peer has voted for another candidate in the same term. */
static err_t add_vote(struct promise *promised, const struct raft_msg *m, raft_id candidate,
                      struct err *e)
{
    add_term(promised, m->term);
    if (m->term < promised->voted_in)
        return ERR_OK; /* a late response to an old request */
    if (m->term == promised->voted_in && candidate != promised->vote)
        return err_set(e, ERR_DATA_LOSS, "peer %llu has voted for peers %llu and %llu in term %llu",
                       (unsigned long long)m->from, (unsigned long long)promised->vote,
                       (unsigned long long)candidate, (unsigned long long)m->term);
    promised->voted_in = m->term;
    promised->vote = candidate;
    return ERR_OK;
}

/* Records that the peer has acknowledged the log of a leader up to m->index. A higher index that it has acknowledged to
 * an earlier leader stays valid, unless a later leader may have replaced those entries. */
static void add_ack(struct promises *p, const struct raft_msg *m)
{
    struct promise *promised = promise_of(p, m->from);
    add_term(promised, m->term);
    /* index 0: the response only reports the current term to a former leader */
    if (m->index == 0 || m->term < promised->acked_in)
        return;
    bool replaced = m->term > promised->acked_in && promised->replaced_in > promised->acked_in;
    if (replaced || m->index > promised->acked)
        promised->acked = m->index;
    promised->acked_in = m->term;
    /* the peer has acknowledged entries after a snapshot that an earlier leader has offered to it */
    if (promised->offered != 0 && m->term > promised->offered_in && m->index > promised->offered) {
        p->overtaken = true;
        promised->offered = 0;
    }
}

/* Records that a leader has sent entries or a snapshot to a peer. They may replace entries that the peer has
 * acknowledged. */
static void add_entries(struct promises *p, const struct raft_msg *m)
{
    struct promise *to = promise_of(p, m->to);
    if (m->term > to->replaced_in)
        to->replaced_in = m->term;
    /* records the offer of a snapshot, but only to a peer that has acknowledged entries before */
    if (m->type != RAFT_MSG_SNAP || to->acked == 0)
        return;
    to->offered = m->snap->index;
    to->offered_in = m->term;
    p->offer = true;
}

/* Records the epoch of the sender, but only for the types of messages that always carry the sender's own epoch. A
 * forwarded message may have the epoch of the follower that has forwarded it. A response from a store without a replica
 * may have the epoch of the request. */
static void add_epoch(struct promises *p, const struct region_message *m)
{
    bool is_own = m->raft.type == RAFT_MSG_APP || m->raft.type == RAFT_MSG_HEARTBEAT ||
                  m->raft.type == RAFT_MSG_VOTE ||
                  (m->raft.type == RAFT_MSG_APP_RESP && !m->raft.reject);
    if (!is_own)
        return;
    struct region_epoch *epoch = &promise_of(p, m->raft.from)->epoch;
    if (m->conf_ver > epoch->conf_ver)
        epoch->conf_ver = m->conf_ver;
    if (m->version > epoch->version)
        epoch->version = m->version;
}

/* Records what the sender promises with a message. */
static err_t add_message(struct promises *p, const struct region_message *whole, struct err *e)
{
    const struct raft_msg *m = &whole->raft;
    switch (m->type) {
    case RAFT_MSG_APP:
    case RAFT_MSG_SNAP:
        add_entries(p, m);
        if (whole->part.snapshot_id != 0) /* a follower's stand-in for the snapshot of its leader */
            return ERR_OK;
        return add_vote(promise_of(p, m->from), m, m->from, e);
    case RAFT_MSG_HEARTBEAT:
    case RAFT_MSG_TIMEOUT_NOW:
    case RAFT_MSG_SLEEP:
    case RAFT_MSG_VOTE:
        return add_vote(promise_of(p, m->from), m, m->from, e);
    case RAFT_MSG_VOTE_RESP:
        return m->reject ? ERR_OK : add_vote(promise_of(p, m->from), m, m->to, e);
    case RAFT_MSG_APP_RESP:
        if (!m->reject) /* a rejection promises nothing: even a store without a replica may send one */
            add_ack(p, m);
        return ERR_OK;
    default:
        return ERR_OK; /* promises nothing that must survive a crash */
    }
}

/* Counts how often leaders repeat an append that its receiver has rejected. A heartbeat may cause that. A rejection
 * must not, or the two would send each other messages as fast as the network allows. */
static err_t add_repeat(struct promises *p, const struct raft_msg *m, struct err *e)
{
    enum { OTHER_REPEATS_MAX = 30 }; /* after elections, transfers and broken connections */
    if (m->type == RAFT_MSG_APP_RESP && m->reject) {
        struct promise *from = promise_of(p, m->from);
        if (m->index != from->rejected.index)
            from->repeats = 0;
        from->rejected.exists = true;
        from->rejected.index = m->index;
    }
    if (m->type == RAFT_MSG_HEARTBEAT)
        promise_of(p, m->to)->heartbeats++;
    /* appends without entries do not count: each new commit index causes one, until the rejection has arrived */
    struct promise *to = m->type == RAFT_MSG_APP && m->nents > 0 ? promise_of(p, m->to) : NULL;
    if (to == NULL || !to->rejected.exists || to->rejected.index != m->index)
        return ERR_OK;
    to->rejected.exists = false;
    if (++to->repeats <= to->heartbeats + OTHER_REPEATS_MAX)
        return ERR_OK;
    return err_set(e, ERR_RESOURCE_EXHAUSTED,
                   "peer %llu gets the entries after %llu in a loop, although it rejects them",
                   (unsigned long long)m->to, (unsigned long long)m->index);
}

static void add_size(struct promises *p, const struct raft_msg *m)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < m->nents; i++)
        bytes += m->ents[i].len;
    if (bytes > p->largest_append)
        p->largest_append = bytes;
}

err_t promises_add(struct promises *p, struct bytes batch, struct err *e)
{
    struct region_message m;
    p->offer = p->overtaken = p->copies = p->hints = false;
    err_t rc = region_batch_open(&p->reader, batch, e);
    while (rc == ERR_OK && (rc = region_batch_next(&p->reader, &m, e)) == ERR_OK) {
        add_size(p, &m.raft);
        add_epoch(p, &m);
        p->hints |= m.raft.type == REGION_MSG_HINTS;
        p->copies |= m.raft.snap != NULL || m.raft.type == REGION_MSG_PART;
        rc = add_message(p, &m, e);
        if (rc == ERR_OK)
            rc = add_repeat(p, &m.raft, e);
    }
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

err_t promises_check(const struct promises *p, const struct region_info *replica, struct err *e)
{
    const struct promise *promised = map_get_u64(&p->by_peer, replica->peer_id);
    if (promised == NULL)
        return ERR_OK;
    if (replica->term < promised->term)
        return err_set(e, ERR_DATA_LOSS,
                       "region %llu, peer %llu: it is in term %llu, but has named term %llu",
                       (unsigned long long)replica->id, (unsigned long long)replica->peer_id,
                       (unsigned long long)replica->term, (unsigned long long)promised->term);
    if (replica->term == promised->voted_in && replica->vote != promised->vote)
        return err_set(e, ERR_DATA_LOSS,
                       "region %llu, peer %llu: it has forgotten its vote for %llu in term %llu",
                       (unsigned long long)replica->id, (unsigned long long)replica->peer_id,
                       (unsigned long long)promised->vote, (unsigned long long)replica->term);
    /* a leader of a later term may have replaced the acknowledged entries by fewer ones */
    bool replaced =
        replica->term > promised->acked_in && promised->replaced_in > promised->acked_in;
    if (replica->last < promised->acked && !replaced)
        return err_set(e, ERR_DATA_LOSS,
                       "region %llu, peer %llu: its log ends at %llu, but it has acknowledged %llu "
                       "in term %llu",
                       (unsigned long long)replica->id, (unsigned long long)replica->peer_id,
                       (unsigned long long)replica->last, (unsigned long long)promised->acked,
                       (unsigned long long)promised->acked_in);
    return ERR_OK;
}

static bool is_learner(const struct region_info *replica)
{
    for (size_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].id == replica->peer_id)
            return replica->peers[i].learner;
    return false;
}

err_t promises_check_epoch(const struct promises *p, const struct region_info *replica,
                           struct err *e)
{
    const struct promise *promised = map_get_u64(&p->by_peer, replica->peer_id);
    /* A learner that applies its own removal keeps the old meta on disk (region/admin/apply_admin.c). So after a crash
     * it may lack this one change of peers. */
    uint64_t conf_ver = replica->conf_ver + is_learner(replica);
    if (promised == NULL ||
        (conf_ver >= promised->epoch.conf_ver && replica->version >= promised->epoch.version))
        return ERR_OK;
    return err_set(
        e, ERR_DATA_LOSS, "region %llu, peer %llu: it has epoch %llu.%llu, but has named %llu.%llu",
        (unsigned long long)replica->id, (unsigned long long)replica->peer_id,
        (unsigned long long)replica->conf_ver, (unsigned long long)replica->version,
        (unsigned long long)promised->epoch.conf_ver, (unsigned long long)promised->epoch.version);
}
