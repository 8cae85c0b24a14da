/* Builds the Ready: everything that the driver has to do next. Until raft_ready() is called, messages wait in two
 * queues. `after` has acks and votes, which may be sent only after a sync; `out` has all other messages.
 *
 *   synchronous    `out`, and `after` to others --> messages of the Ready, to be sent when its write is durable
 *                  `after` to this node ----------> raft_advance() passes them to raft_step()
 *   asynchronous   `out` -------------------------> messages of the Ready, to be sent at once
 *                  `after` -----------------------> responses of STORE_APPEND, to be sent when its write is durable
 *
 * So no ack or vote is sent before the state that it reports is durable. */
#include "raft_int.h"

#include <assert.h>

#include "base/prefetch.h"

enum { POOL_MAX = 128 }; /* turns, each of about 8 KiB */

/* ---- Message queues ---- */

static err_t queue_grow(struct raft *r, struct raft_queue *queue, uint32_t room)
{
    uint32_t cap = queue->cap < 8 ? 8 : queue->cap;
    while (cap < queue->n + room)
        cap *= 2;
    struct raft_msg *msgs = r->cfg.mem(r->cfg.mem_ctx, queue->msgs, cap * sizeof *msgs);
    if (msgs == NULL)
        return ERR_NOMEM;
    queue->msgs = msgs;
    queue->cap = cap;
    return ERR_OK;
}

static inline err_t queue_reserve(struct raft *r, struct raft_queue *queue, uint32_t room)
{
    return queue->cap - queue->n >= room ? ERR_OK : queue_grow(r, queue, room);
}

/* Drops all messages of the queue, and frees the snapshots and proposed entries that they own. */
static void queue_clear(struct raft *r, struct raft_queue *queue)
{
    for (uint32_t i = 0; i < queue->n; i++) {
        struct raft_msg *m = &queue->msgs[i];
        if (m->type == RAFT_MSG_SNAP)
            r->cfg.mem(r->cfg.mem_ctx, (void *)(uintptr_t)m->snap, 0);
        if (m->type == RAFT_MSG_PROP)
            r->cfg.mem(r->cfg.mem_ctx, (void *)(uintptr_t)m->ents, 0);
    }
    queue->n = 0;
}

static void turn_free(struct raft *r)
{
    struct raft_turn *t = r->turn;
    if (t == NULL)
        return;
    struct raft_queue *queues[] = { &t->out, &t->after, &t->self, &t->given, &t->resp };
    for (size_t i = 0; i < sizeof queues / sizeof queues[0]; i++) {
        queue_clear(r, queues[i]);
        r->cfg.mem(r->cfg.mem_ctx, queues[i]->msgs, 0);
    }
    r->cfg.mem(r->cfg.mem_ctx, t->reads.reads, 0);
    r->cfg.mem(r->cfg.mem_ctx, t->given_reads.reads, 0);
    r->cfg.mem(r->cfg.mem_ctx, t, 0);
    r->turn = NULL;
}

static bool turn_empty(const struct raft_turn *t)
{
    return t->out.n == 0 && t->after.n == 0 && t->self.n == 0 && t->reads.n == 0;
}

static bool take_from_pool(struct raft *r)
{
    struct raft_pool *pool = r->cfg.pool;
    if (pool == NULL || pool->count == 0)
        return false;
    r->turn = pool->first;
    pool->first = r->turn->next;
    if (--pool->count > 0) { /* the groups of a batch take turns one after the other */
        prefetch(pool->first->out.msgs, 4 * sizeof(struct raft_msg));
        prefetch(pool->first->after.msgs, 2 * sizeof(struct raft_msg));
        prefetch(pool->first->next, sizeof *pool->first);
    }
    return true;
}

void raft_turn_release(struct raft *r)
{
    struct raft_pool *pool = r->cfg.pool;
    if (pool == NULL || pool->count == POOL_MAX || r->turn == NULL || r->ready_out ||
        !turn_empty(r->turn))
        return;
    r->turn->next = pool->first;
    pool->first = r->turn;
    pool->count++;
    r->turn = NULL;
}

void raft_turn_free(struct raft *r)
{
    do
        turn_free(r);
    while (take_from_pool(r));
}

size_t raft_turn_bytes(const struct raft *r)
{
    const struct raft_turn *t = r->turn;
    if (t == NULL)
        return 0;
    uint32_t msgs = t->out.cap + t->after.cap + t->self.cap + t->given.cap + t->resp.cap;
    uint32_t reads = t->reads.cap + t->given_reads.cap;
    return sizeof *t + msgs * sizeof(struct raft_msg) + reads * sizeof(struct raft_read);
}

/* Allocates r->turn if there is none. */
static err_t turn_reserve(struct raft *r)
{
    if (r->turn != NULL || take_from_pool(r))
        return ERR_OK;
    r->turn = r->cfg.mem(r->cfg.mem_ctx, NULL, sizeof *r->turn);
    if (r->turn == NULL)
        return ERR_NOMEM;
    *r->turn = (struct raft_turn){ 0 };
    return ERR_OK;
}

/* Makes room in `a` for `room` more reads. */
static err_t answers_reserve(struct raft *r, struct raft_answers *a, uint32_t room)
{
    if (a->cap - a->n >= room)
        return ERR_OK;
    uint32_t cap = 2 * (a->n + room);
    struct raft_read *reads = r->cfg.mem(r->cfg.mem_ctx, a->reads, cap * sizeof *reads);
    if (reads == NULL)
        return ERR_NOMEM;
    a->reads = reads;
    a->cap = cap;
    return ERR_OK;
}

/* Reserves memory for everything that one call of a function in raft.h can produce: messages to all members, answers to
 * all waiting reads, an entry that the leader appends by itself, and `runs` more elements of raft_log.runs (one for
 * each range of entries with the same term and type). An error has no effect on the group. The constants are estimates:
 * raft_send() grows a queue that turns out too small. */
err_t raft_reserve(struct raft *r, uint32_t runs)
{
    uint32_t members = r->conf.n + 1u;
    uint32_t room = 4 * members + r->nwaiting_reads + 4;
    err_t rc = turn_reserve(r);
    if (rc == ERR_OK)
        rc = queue_reserve(r, &r->turn->out, room);
    if (rc == ERR_OK)
        rc = queue_reserve(r, &r->turn->after, members + 4);
    if (rc == ERR_OK)
        rc = answers_reserve(r, &r->turn->reads, r->nwaiting_reads + 2);
    if (rc == ERR_OK)
        rc = raft_log_reserve(&r->log, runs + 2);
    if (rc == ERR_OK && r->waiting_reads_cap < r->nwaiting_reads + 1) {
        uint32_t cap = r->waiting_reads_cap == 0 ? 8 : 2 * r->waiting_reads_cap;
        void *waiting_reads =
            r->cfg.mem(r->cfg.mem_ctx, r->waiting_reads, cap * sizeof *r->waiting_reads);
        if (waiting_reads == NULL)
            return ERR_NOMEM;
        r->waiting_reads = waiting_reads;
        r->waiting_reads_cap = cap;
    }
    return rc;
}

/* Reserves more than one message, so that room remains for the answers to all waiting reads. */
bool raft_reserve_message(struct raft *r)
{
    return queue_reserve(r, &r->turn->out, r->nwaiting_reads + 4) == ERR_OK;
}

struct raft_snap *raft_snap_copy(struct raft *r, const struct raft_snap *snap)
{
    struct raft_snap *copy = r->cfg.mem(r->cfg.mem_ctx, NULL, sizeof *copy);
    if (copy != NULL)
        *copy = *snap;
    return copy;
}

/* Queues a message for the next Ready. Acks and votes leave only when the current log and hard state are durable. Sets
 * `from`, if the caller has not. Sets `term` to the current term, with two exceptions. In vote requests and their
 * responses, the caller sets `term`. Forwarded proposals and reads have no term. */
void raft_send(struct raft *r, struct raft_msg m)
{
    bool vote = m.type == RAFT_MSG_VOTE || m.type == RAFT_MSG_VOTE_RESP ||
                m.type == RAFT_MSG_PREVOTE || m.type == RAFT_MSG_PREVOTE_RESP;
    bool after_sync = m.type == RAFT_MSG_APP_RESP || m.type == RAFT_MSG_VOTE_RESP ||
                      m.type == RAFT_MSG_PREVOTE_RESP;
    struct raft_queue *queue = after_sync ? &r->turn->after : &r->turn->out;
    if (m.from == RAFT_NONE)
        m.from = r->cfg.id;
    if (!vote && m.type != RAFT_MSG_PROP && m.type != RAFT_MSG_READ)
        m.term = r->term;
    assert(!vote || m.term != 0);
    if (queue->n == queue->cap && queue_reserve(r, queue, 1) != ERR_OK) {
        /* The reserved room is used up and the queue cannot grow. Stop the group rather than drop the message. */
        raft_break(r, "no memory for a message");
        return;
    }
    queue->msgs[queue->n++] = m;
}

bool raft_has_waiting_append(const struct raft *r, raft_index from, raft_index to)
{
    for (uint32_t i = 0; r->turn != NULL && i < r->turn->out.n; i++) {
        const struct raft_msg *m = &r->turn->out.msgs[i];
        if (m->type == RAFT_MSG_APP && m->nents > 0 && m->first <= to && m->first + m->nents > from)
            return true;
    }
    return false;
}

void raft_drop_waiting_appends(struct raft *r, raft_index from)
{
    struct raft_queue *out = &r->turn->out;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < out->n; i++) {
        const struct raft_msg *m = &out->msgs[i];
        if (m->type != RAFT_MSG_APP || m->nents == 0 || m->first + m->nents <= from)
            out->msgs[kept++] = *m;
    }
    out->n = kept;
}

/* ---- Ready ---- */

static struct raft_hs hard_state(const struct raft *r)
{
    return (struct raft_hs){ r->term, r->vote, r->log.commit };
}

static bool hs_equal(struct raft_hs a, struct raft_hs b)
{
    return a.term == b.term && a.vote == b.vote && a.commit == b.commit;
}

static bool is_synchronous(const struct raft *r)
{
    return !raft_flag(r, RAFT_ASYNC);
}

/* True if there are committed entries that the driver may apply now. */
static bool may_apply(const struct raft *r)
{
    const struct raft_log *l = &r->log;
    return !l->apply_paused && l->snap == NULL &&
           l->applying < raft_log_appliable(l, is_synchronous(r));
}

/* The `*_given` fields hold the values of the last Ready. "Staged" entries and snapshots were in a Ready already.
 * `appends_due`: the leader has appends to send with the next Ready. */
bool raft_has_ready(const struct raft *r)
{
    const struct raft_log *l = &r->log;
    const struct raft_turn *t = r->turn;
    return r->why_broken == NULL &&
           (r->lead != r->lead_given || r->role != r->role_given ||
            !hs_equal(hard_state(r), r->hs_given) || (l->snap != NULL && !l->snap_staged) ||
            (t != NULL && (t->out.n > 0 || t->after.n > 0 || t->reads.n > 0)) || r->appends_due ||
            l->staged < raft_log_last(l) || may_apply(r));
}

/* Sets `ret` to the committed entries that the driver should apply next, if there are any. Returns their payload in
 * bytes; an entry that is not in memory counts as 0. apply_bytes_max limits the payload of all entries that the driver
 * has been given and has not applied yet. */
static uint64_t take_committed(struct raft *r, struct raft_range *ret)
{
    struct raft_log *l = &r->log;
    uint64_t bytes = 0;
    if (!may_apply(r))
        return 0;
    raft_index lo = l->applying + 1, hi = raft_log_appliable(l, is_synchronous(r)) + 1;
    uint32_t n = r->cfg.log.fit(r->cfg.log.ctx, RAFT_NONE, lo, hi,
                                l->apply_bytes_max - l->apply_bytes, &bytes);
    if (n == 0) { /* entry `lo` is not in memory: the driver reads it from disk */
        n = 1;
        bytes = 0;
    }
    assert(lo > l->applied && lo + n <= hi);
    *ret = (struct raft_range){ lo, lo + n };
    l->applying = lo + n - 1;
    l->apply_bytes += bytes;
    /* pauses if the limit is reached, or if not all appliable entries were taken */
    l->apply_paused = l->apply_bytes >= l->apply_bytes_max || l->applying < hi - 1;
    return bytes;
}

/* Asynchronous mode: adds the messages for the storage threads to the Ready. Acks and votes are attached to
 * STORE_APPEND, and leave when its write is durable. */
static void add_storage_messages(struct raft *r, const struct raft_ready *rd, uint64_t apply_bytes)
{
    struct raft_log *l = &r->log;
    struct raft_turn *t = r->turn;
    bool has_entries = rd->ents.lo < rd->ents.hi;
    if (has_entries || rd->hs_changed || rd->snap != NULL || t->resp.n > 0) {
        struct raft_msg m = { .type = RAFT_MSG_STORE_APPEND,
                              .from = r->cfg.id,
                              .to = RAFT_APPEND_THREAD,
                              .first = rd->ents.lo,
                              .nents = (uint32_t)(rd->ents.hi - rd->ents.lo),
                              .snap = rd->snap };
        if (rd->hs_changed) {
            m.term = rd->hs.term;
            m.vote = rd->hs.vote;
            m.commit = rd->hs.commit;
        }
        /* The last response is for this node. It reports the last entry and the snapshot (`hint`) as durable. */
        bool unstable = l->stable < raft_log_last(l);
        if (unstable || rd->snap != NULL)
            t->resp.msgs[t->resp.n++] = (struct raft_msg){
                .type = RAFT_MSG_STORE_APPEND_RESP,
                .from = RAFT_APPEND_THREAD,
                .to = r->cfg.id,
                .term = r->term,
                .index = unstable ? raft_log_last(l) : 0,
                .log_term = unstable ? raft_log_last_term(l) : 0,
                .hint = rd->snap != NULL ? rd->snap->index : 0,
                .snap = rd->snap,
            };
        m.resp = t->resp.msgs;
        m.nresp = t->resp.n;
        t->given.msgs[t->given.n++] = m;
    }
    if (rd->committed.lo < rd->committed.hi) {
        uint32_t n = (uint32_t)(rd->committed.hi - rd->committed.lo);
        t->apply_done = (struct raft_msg){ .type = RAFT_MSG_STORE_APPLY_RESP,
                                           .from = RAFT_APPLY_THREAD,
                                           .to = r->cfg.id,
                                           .first = rd->committed.lo,
                                           .nents = n,
                                           .hint = apply_bytes };
        t->given.msgs[t->given.n++] = (struct raft_msg){ .type = RAFT_MSG_STORE_APPLY,
                                                         .from = r->cfg.id,
                                                         .to = RAFT_APPLY_THREAD,
                                                         .first = rd->committed.lo,
                                                         .nents = n,
                                                         .resp = &t->apply_done,
                                                         .nresp = 1 };
    }
}

/* Synchronous mode: adds the acks and votes for other nodes to the Ready, and queues those for this node in `self`.
 * This mode has no storage threads, so the responses that they would send are queued in `self` too. raft_advance()
 * handles `self` when the driver has done the work of the Ready. */
static void add_own_responses(struct raft *r, const struct raft_ready *rd, uint64_t apply_bytes)
{
    struct raft_log *l = &r->log;
    struct raft_turn *t = r->turn;
    for (uint32_t i = 0; i < t->resp.n; i++) {
        struct raft_queue *queue = t->resp.msgs[i].to == r->cfg.id ? &t->self : &t->given;
        queue->msgs[queue->n++] = t->resp.msgs[i];
    }
    t->resp.n = 0;
    if (l->stable < raft_log_last(l) || rd->snap != NULL)
        t->self.msgs[t->self.n++] = (struct raft_msg){
            .type = RAFT_MSG_STORE_APPEND_RESP,
            .from = RAFT_APPEND_THREAD,
            .to = r->cfg.id,
            .term = r->term,
            .index = l->stable < raft_log_last(l) ? raft_log_last(l) : 0,
            .log_term = raft_log_last_term(l),
            .hint = rd->snap != NULL ? rd->snap->index : 0,
        };
    if (rd->committed.lo < rd->committed.hi)
        t->self.msgs[t->self.n++] =
            (struct raft_msg){ .type = RAFT_MSG_STORE_APPLY_RESP,
                               .from = RAFT_APPLY_THREAD,
                               .to = r->cfg.id,
                               .first = rd->committed.lo,
                               .nents = (uint32_t)(rd->committed.hi - rd->committed.lo),
                               .hint = apply_bytes };
}

static void queue_swap(struct raft_queue *a, struct raft_queue *b)
{
    struct raft_queue t = *a;
    *a = *b;
    *b = t;
}

/* Reserves memory for the messages that a Ready adds to the queues: those in `after`, and up to two messages to storage
 * threads or from them. */
static err_t ready_reserve(struct raft *r)
{
    err_t rc = turn_reserve(r);
    struct raft_turn *t = r->turn;
    /* The messages are added to `given`, `self` and `resp`. But fill_ready() first swaps `out` with `given`, and
     * `after` with `resp`. So the room must be reserved in `out` and `after`. */
    if (rc == ERR_OK)
        rc = queue_reserve(r, &t->out, t->after.n + 2);
    if (rc == ERR_OK)
        rc = queue_reserve(r, &t->self, t->after.n + 2);
    if (rc == ERR_OK)
        rc = queue_reserve(r, &t->after, 2);
    return rc;
}

/* Moves all waiting messages and reads into the Ready, by swapping their arrays with the Ready's empty ones. */
static void fill_ready(struct raft_turn *t)
{
    struct raft_answers answers = t->given_reads;
    queue_swap(&t->out, &t->given);
    queue_swap(&t->after, &t->resp);
    t->given_reads = t->reads;
    t->reads = answers;
}

const struct raft_ready *raft_ready(struct raft *r)
{
    static const struct raft_ready nothing = { .postponed = true };
    struct raft_log *l = &r->log;
    assert(!r->ready_out); /* raft_advance() must have ended the last Ready */
    r->ready_out = true;
    /* sends the appends that the leader has held back for this Ready */
    if (r->appends_due && r->why_broken == NULL && raft_reserve(r, 0) == ERR_OK) {
        r->appends_due = false;
        raft_leader_broadcast(r);
    }
    if (r->why_broken != NULL || ready_reserve(r) != ERR_OK)
        return &nothing; /* if memory has run out, everything stays queued for the next call */
    struct raft_turn *t = r->turn;
    struct raft_ready *rd = &t->ready;
    *rd = (struct raft_ready){ .lead = r->lead, .role = r->role, .hs = hard_state(r) };
    assert(rd->hs.term >= r->hs_given.term && rd->hs.commit >= r->hs_given.commit);
    assert(rd->hs.term > r->hs_given.term || r->hs_given.vote == RAFT_NONE ||
           rd->hs.vote == r->hs_given.vote);
    rd->soft_changed = r->lead != r->lead_given || r->role != r->role_given;
    rd->hs_changed = !hs_equal(rd->hs, r->hs_given);
    rd->ents = (struct raft_range){ l->staged + 1, raft_log_last(l) + 1 };
    rd->must_sync = rd->ents.lo < rd->ents.hi || rd->hs.term != r->hs_given.term ||
                    rd->hs.vote != r->hs_given.vote;
    if (l->snap != NULL && !l->snap_staged)
        rd->snap = l->snap;
    uint64_t apply_bytes = take_committed(r, &rd->committed);

    fill_ready(t);
    if (is_synchronous(r))
        add_own_responses(r, rd, apply_bytes);
    else
        add_storage_messages(r, rd, apply_bytes);
    l->staged = raft_log_last(l);
    l->snap_staged = l->snap != NULL;

    rd->msgs = t->given.msgs;
    rd->nmsgs = t->given.n;
    rd->reads = t->given_reads.reads;
    rd->nreads = t->given_reads.n;
    r->lead_given = r->lead;
    r->role_given = r->role;
    r->hs_given = rd->hs;
    return rd;
}

void raft_advance(struct raft *r)
{
    struct raft_turn *t = r->turn;
    assert(r->ready_out);
    r->ready_out = false;
    if (t == NULL)
        return;
    queue_clear(r, &t->given);
    t->resp.n = 0;
    t->given_reads.n = 0;
    /* `self` has the node's messages to itself. raft_step() adds none, so the array does not change during the loop. */
    for (uint32_t i = 0; i < t->self.n; i++)
        (void)!raft_step(r, &t->self.msgs[i]);
    t->self.n = 0;
    raft_turn_release(r);
}

void raft_trim(struct raft *r)
{
    if (r->ready_out)
        return;
    if (r->turn != NULL && turn_empty(r->turn))
        turn_free(r);
    raft_log_trim(&r->log);
    for (unsigned i = 0; i < r->conf.n; i++)
        if (r->peers[i].flight.count == 0) {
            r->cfg.mem(r->cfg.mem_ctx, r->peers[i].flight.ring, 0);
            r->peers[i].flight = (struct raft_flight){ 0 };
        }
    if (r->nwaiting_reads == 0) {
        r->cfg.mem(r->cfg.mem_ctx, r->waiting_reads, 0);
        r->waiting_reads = NULL;
        r->waiting_reads_cap = 0;
    }
}
