/* Snapshots that a leader sends to members which are new or too far behind: all rows as of one log index, which the
 * member fetches in parts.
 *
 *   Raft needs a snapshot        --> region_snapshot_begin      takes it: rows and meta as of the applied index
 *   the offer is sent            --> region_snapshot_assign   adds snapshot id, newest stamp and meta
 *   FETCH 0, 1, 2 ...            --> PART 0, 1, 2 ... last      read in the BULK lane; in memory until a later FETCH
 *   acknowledged, or timed out   --> the snapshot ends
 *
 * A FETCH names the part that the receiver needs next, and allows some more. These follow as fast as the link has room
 * (flow.h), so no part waits for a round trip. A repeated FETCH makes the sender go back to its part.
 *
 * A second replica confirms the rows (confirm.h). So the snapshot first waits for the last entry of the log, which no
 * follower has passed. The part that completes the rows is withheld until the verdict. If the replicas differ and no
 * majority confirms this store, the snapshot is given up: its receiver would otherwise side with this store for ever.
 *
 * A follower sends a snapshot too, if a member asks for a stand-in for the one that the distant leader has offered.
 *
 * While a snapshot is being sent, the log keeps all entries after it: the receiver needs them next. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "storage/rows.h"

enum {
    SILENT_ELECTIONS = 5,  /* election timeouts without a FETCH after which the snapshot ends */
    REFUSED_ELECTIONS = 8, /* the longest wait after a refusal, in election timeouts */
    /* After so many snapshots in a row whose index the other replicas have missed, the next one goes unconfirmed. */
    MISSED_MAX = 5,
    DISPUTED_MAX = 6, /* the wait after a snapshot with other rows doubles so many times */
};

struct region_snapshot {
    struct list node; /* rs->snapshots.outgoing */
    struct region_store *rs;
    uint64_t id, region_id, version;
    uint64_t store; /* the receiver's */
    /* self: peer id of the replica on this store; peer: that of the receiver, RAFT_NONE: not offered yet */
    raft_id self, peer;
    struct raft_snap snap;
    /* The member for which the snapshot will be taken when snap.index is applied. RAFT_NONE: it was taken. */
    raft_id planned_for;
    raft_index applied;                       /* meanwhile: the region's applied index, */
    uint64_t applied_at;                      /* and rs->ticks when that was first seen */
    struct region_confirmation *confirmation; /* NULL: there is none */
    /* of the parts read so far, and whether it is complete; written by the job */
    struct storage_checksum sum;
    bool is_summed;
    bool is_withheld; /* the part that was read last waits for the verdict */
    bool is_cleared;  /* no verdict is needed any more */
    struct buf head;  /* `snap_data` of the offer (encode_head()) */
    struct storage_export *rows;
    /* The parts from `needed` to `parts`, each at its number modulo the size. */
    struct part {
        struct buf rows;
        uint64_t offset; /* region_flow_offset() after it was sent */
    } kept[REGION_PARTS_AHEAD + 1];
    /* numbers of parts: the first that the receiver lacks, the next to send, the first that it does not allow yet */
    uint64_t needed, next, allowed;
    uint64_t parts; /* number of parts read so far */
    bool last;      /* there are no further parts */
    bool read_last; /* the same, written by the job */
    /* Of a stand-in: the id of the leader's snapshot, else 0. The Raft group here does not know of a stand-in. */
    uint64_t stands_in_for;
    bool is_fetched;        /* a FETCH has come */
    bool reading;           /* a job in the BULK lane reads the next part */
    bool ended;             /* it is freed when that job ends */
    uint64_t last_fetch_at; /* rs->ticks of the last FETCH */
    struct env_job job;
    err_t rc;
    struct err error;
};

/* ---- Beginning and ending ----------------------------------------------------------------- */

static void snapshot_free(struct region_snapshot *s)
{
    list_remove(&s->node);
    region_confirm_end(s->confirmation);
    storage_export_close(s->rows);
    buf_free(&s->head);
    for (unsigned i = 0; i <= REGION_PARTS_AHEAD; i++)
        buf_free(&s->kept[i].rows);
    free(s);
}

/* Ends the snapshot. If a job in a lane still uses it, it is freed when the job ends. */
static void snapshot_end(struct region_snapshot *s)
{
    s->ended = true;
    region_confirm_end(s->confirmation);
    s->confirmation = NULL;
    if (!s->reading)
        snapshot_free(s);
}

static struct region_snapshot *find_snapshot(struct region_store *rs, uint64_t region, raft_id peer)
{
    list_for_each(node, &rs->snapshots.outgoing) {
        struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (!s->ended && s->region_id == region && s->peer == peer && s->planned_for == RAFT_NONE)
            return s;
    }
    return NULL;
}

static struct region_snapshot *find_planned(struct region_store *rs, uint64_t region, raft_id peer)
{
    list_for_each(node, &rs->snapshots.outgoing) {
        struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (s->region_id == region && s->planned_for == peer)
            return s;
    }
    return NULL;
}

/* Returns true if another snapshot may be sent to `store` now. All receivers share `snapshots_out` slots. A receiver
 * gets another slot only if more slots are free than it already uses. So a receiver with a slow connection or a hanging
 * disk never takes all slots, and the other stores get their snapshots. */
static bool may_send_to(const struct region_store *rs, uint64_t store)
{
    unsigned in_use = 0, in_use_by_store = 0;
    list_for_each(node, &rs->snapshots.outgoing) {
        in_use++;
        in_use_by_store += container_of(node, struct region_snapshot, node)->store == store;
    }
    return in_use + in_use_by_store < rs->config.limits.snapshots_out;
}

/* Encodes what the receiver needs besides Raft's data: snapshot id, newest stamp, meta. */
static err_t encode_head(struct region *r, struct region_snapshot *s, uint64_t hlc)
{
    uint8_t head[REGION_SNAPSHOT_HEAD];
    store_u64(head, s->id);
    store_u64(head + 8, hlc);
    err_t rc = buf_append(&s->head, bytes_from(head, sizeof head));
    return rc == ERR_OK ? region_meta_encode(&r->meta, &s->head) : rc;
}

/* Returns a snapshot for a member on `store`, which has no rows yet. */
static struct region_snapshot *snapshot_new(struct region *r, uint64_t store, raft_index index)
{
    struct region_store *rs = r->rs;
    struct region_snapshot *s = must_calloc(1, sizeof *s);
    list_init(&s->node);
    list_push_back(&rs->snapshots.outgoing, &s->node);
    s->rs = rs;
    s->id = env_random_u64(rs->env);
    s->region_id = r->meta.id;
    s->store = store;
    s->self = r->peer;
    s->snap.index = index;
    s->applied = r->applied;
    s->last_fetch_at = s->applied_at = rs->ticks;
    return s;
}

/* Gives the snapshot the region's meta and, unless it has some, the rows at the applied index. `hlc`: their newest
 * stamp. Returns false if that has failed: then it was logged, and the snapshot is freed. */
static bool snapshot_take(struct region_snapshot *s, struct region *r, uint64_t hlc)
{
    struct region_store *rs = r->rs;
    struct storage_range range = region_meta_keys(&r->meta);
    struct err e = { 0 };
    assert(s->rows != NULL || s->snap.index == r->applied);
    assert(r->damage == NULL);
    s->planned_for = RAFT_NONE;
    s->version = r->meta.version;
    s->snap.conf = r->meta.conf;
    err_t rc = encode_head(r, s, hlc);
    if (rc == ERR_OK && !raft_term_of(r->raft, s->snap.index, &s->snap.term))
        rc = ERR_NOT_FOUND;
    if (rc == ERR_OK && s->rows == NULL)
        rc = storage_export_open(rs->store, &range, &s->rows, &e);
    if (rc == ERR_OK)
        return true;
    logger_warn(rs->log, "could not take a snapshot for a member that is behind: trying again",
                logger_u64("region", r->meta.id), logger_text("error", err_name(rc)),
                logger_err(&e));
    snapshot_free(s);
    return false;
}

static void handle_verdict(void *user);

/* Lets the other replicas confirm the snapshot for `to`. They keep their rows under the id of the leader's snapshot. */
static void begin_confirmation(struct region_snapshot *s, struct region *r, raft_id to)
{
    bool has_other_owner = s->stands_in_for != 0;
    s->confirmation = region_confirm_begin(
        r, &(struct region_confirm_order){ .id = has_other_owner ? s->stands_in_for : s->id,
                                           .index = s->snap.index,
                                           .without = to,
                                           .has_other_owner = has_other_owner,
                                           .decided = handle_verdict,
                                           .user = s });
}

/* Plans a snapshot for `to` at the applied index. If `may_wait` and another replica can confirm it: at the last one. */
static struct region_snapshot *snapshot_plan(struct region *r, raft_id to, bool may_wait)
{
    bool is_confirmed = region_confirm_is_possible(r, to);
    struct region_snapshot *s =
        snapshot_new(r, region_meta_store(&r->meta, to),
                     is_confirmed && may_wait ? raft_last(r->raft) : r->applied);
    s->planned_for = to;
    if (is_confirmed)
        begin_confirmation(s, r, to);
    return s;
}

/* Returns true if a planned snapshot should not wait for its index any longer. The entries before it may need the very
 * member that waits for the snapshot. */
static bool waits_in_vain(struct region_snapshot *s, const struct region *r)
{
    struct region_store *rs = s->rs;
    s->last_fetch_at = rs->ticks;
    if (s->applied != r->applied)
        s->applied_at = rs->ticks;
    s->applied = r->applied;
    return rs->ticks - s->applied_at > 2 * rs->config.election_ticks;
}

/* Returns a member's bit in the mask refusals.by: bit i is for meta.conf.id[i]. 0: the peer is no member. */
static uint16_t mask_of(const struct region *r, raft_id peer)
{
    for (unsigned i = 0; i < r->meta.conf.n; i++)
        if (r->meta.conf.id[i] == peer)
            return (uint16_t)(1u << i);
    return 0;
}

/* Returns true if the member has refused a snapshot, and must wait before it is offered another one. */
static bool must_wait(const struct region *r, raft_id peer)
{
    return r->rs->ticks < r->refusals.until && (r->refusals.by & mask_of(r, peer)) != 0;
}

/* Takes a snapshot whose index is applied, with the rows that this replica has kept then. If the region has changed
 * since, the snapshot ends instead. */
static bool take_planned(struct region_snapshot *s, struct region *r, struct raft_snap *ret)
{
    uint64_t hlc;
    s->rows = region_kept_rows_take(r, s->id, s->snap.index, &hlc);
    if (s->rows == NULL) {
        snapshot_end(s);
        return false;
    }
    if (!snapshot_take(s, r, hlc))
        return false;
    *ret = s->snap;
    return true;
}

bool region_snapshot_begin(struct region *r, raft_id to, struct raft_snap *ret)
{
    struct region_store *rs = r->rs;
    uint64_t store = region_meta_store(&r->meta, to);
    struct region_snapshot *s = find_planned(rs, r->meta.id, to);
    /* If one of these conditions is true, the next heartbeat tries again. find_snapshot() looks for a snapshot that has
     * no receiver yet: it was taken in this turn for another member, and is offered to that member at the end of the
     * turn. A region can have only one such snapshot. */
    if (must_wait(r, to) || find_snapshot(rs, r->meta.id, RAFT_NONE) != NULL || r->applied == 0 ||
        r->damage != NULL || (s == NULL && !may_send_to(rs, store)))
        return false;
    if (region_damage_prefers_log(r, to))
        return false;
    /* Raft does not know of a snapshot beside the log. The two could replace each other for ever. */
    if (region_damage_is_fetching(r, to) && find_snapshot(rs, r->meta.id, to) != NULL)
        return false;
    if (s != NULL && s->snap.index <= r->applied)
        return take_planned(s, r, ret);
    bool is_late = s != NULL && waits_in_vain(s, r);
    if (rs->applier.running) {
        /* The running job writes rows, so they do not match the applied index now. On a busy store, each heartbeat
         * could come at such a moment. So region_snapshot_retry() tries again when the job has ended. */
        rs->snapshots.next = (struct region_snapshot_target){ r->meta.id, to };
        return false;
    }
    if (is_late)
        snapshot_end(s);
    if (s == NULL || is_late)
        s = snapshot_plan(r, to, /* may_wait */ !is_late);
    if (s->snap.index != r->applied || !snapshot_take(s, r, r->applied_hlc))
        return false;
    *ret = s->snap;
    return true;
}

void region_snapshot_send_beside_log(struct region *r, raft_id to)
{
    struct raft_snap snap;
    if (raft_role(r->raft) == RAFT_LEADER && region_meta_store(&r->meta, to) != 0 &&
        region_snapshot_begin(r, to, &snap))
        region_send(r, &(struct raft_msg){ .type = RAFT_MSG_SNAP,
                                           .from = r->peer,
                                           .to = to,
                                           .term = raft_term_now(r->raft),
                                           .snap = &snap });
}

static void begin_again(struct region *r, raft_id peer)
{
    if (r == NULL || r->rs->closing || r->rs->stats.store_failed)
        return;
    region_update_time(r);
    if (region_damage_is_fetching(r, peer))
        region_snapshot_send_beside_log(r, peer);
    else
        raft_send_snapshot(r->raft, peer);
    region_schedule(r);
}

void region_snapshot_retry(struct region_store *rs)
{
    struct region_snapshot_target next = rs->snapshots.next;
    rs->snapshots.next = (struct region_snapshot_target){ 0 };
    list_for_each_safe(node, &rs->snapshots.outgoing) {
        const struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        struct region *r = s->planned_for != RAFT_NONE ? region_find(rs, s->region_id) : NULL;
        if (r != NULL && r->applied >= s->snap.index)
            begin_again(r, s->planned_for);
    }
    begin_again(region_find(rs, next.region), next.peer);
}

struct bytes region_snapshot_assign(struct region *r, const struct raft_msg *m, uint64_t store)
{
    /* the snapshot that region_snapshot_begin() has taken, which has no receiver yet */
    struct region_snapshot *s = find_snapshot(r->rs, r->meta.id, RAFT_NONE);
    if (s == NULL || s->snap.index != m->snap->index)
        return (struct bytes){ 0 };
    struct region_snapshot *older = find_snapshot(r->rs, r->meta.id, m->to);
    if (older != NULL)
        snapshot_end(older);
    s->peer = m->to;
    s->store = store;
    s->last_fetch_at = r->rs->ticks;
    r->rs->stats.snapshots_sent++;
    logger_info(r->rs->log, "sending a snapshot of a region", logger_u64("region", r->meta.id),
                logger_u64("store", store), logger_u64("index", s->snap.index));
    return buf_bytes(&s->head);
}

/* ---- Parts -------------------------------------------------------------------------------- */

static struct part *part_of(struct region_snapshot *s, uint64_t number)
{
    return &s->kept[number % (REGION_PARTS_AHEAD + 1)];
}

static void send_next_part(struct region_snapshot *s)
{
    struct part *part = part_of(s, s->next);
    assert(s->is_cleared || !s->last || s->next + 1 < s->parts); /* the last one needs a verdict */
    struct region_message m = {
        .region_id = s->region_id,
        .part = { .snapshot_id = s->id,
                  .number = s->next,
                  .last = s->last && s->next + 1 == s->parts,
                  .rows = buf_bytes(&part->rows) },
        .raft = { .type = REGION_MSG_PART, .from = s->self, .to = s->peer },
    };
    region_send_to(s->rs, s->store, &m);
    part->offset = region_flow_offset(region_link_of(s->rs, s->store));
    s->next++;
}

/* Tells the receiver that the next part is withheld, or with `has_ended` that it will never come. */
static void send_no_part(const struct region_snapshot *s, bool has_ended)
{
    struct region_message m = {
        .region_id = s->region_id,
        .part = { .snapshot_id = s->id, .number = REGION_NO_PART },
        .raft = { .type = REGION_MSG_PART, .from = s->self, .to = s->peer, .reject = has_ended },
    };
    region_send_to(s->rs, s->store, &m);
}

/* Responds to a FETCH for a snapshot that this store does not have. */
static void refuse_fetch(struct region_store *rs, uint64_t store,
                         const struct region_message *request)
{
    struct region_message m = {
        .region_id = request->region_id,
        .part = { .snapshot_id = request->part.snapshot_id, .number = request->part.number },
        .raft = { .type = REGION_MSG_PART,
                  .from = request->raft.to,
                  .to = request->raft.from,
                  .reject = true },
    };
    region_send_to(rs, store, &m);
}

static void read_run(struct env_job *job)
{
    struct region_snapshot *s = container_of(job, struct region_snapshot, job);
    struct buf *rows = &part_of(s, s->parts)->rows;
    s->rc = storage_export_next(s->rows, s->rs->config.limits.part_bytes, rows, &s->read_last,
                                &s->error);
    s->is_summed = storage_checksum_add_chunk(&s->sum, buf_bytes(rows)) || s->read_last;
}

/* Ends a snapshot that cannot be read, or that its receiver has refused or no longer fetches. This store offers
 * another one when the receiver responds again. */
static void give_up(struct region_snapshot *s)
{
    struct region *r = region_find(s->rs, s->region_id);
    if (r != NULL && s->peer != RAFT_NONE && s->stands_in_for == 0) {
        raft_snap_done(r->raft, s->peer, /* ok */ false);
        region_schedule(r);
    }
    snapshot_end(s);
}

static void read_done(struct env_job *job);

/* Sends the parts that the receiver allows, while the link has room. Reads the next one if that is needed. */
static void send_parts(struct region_snapshot *s)
{
    struct region_store *rs = s->rs;
    if (rs->closing)
        return; /* the BULK lane may be closed */
    while (!s->reading && s->next < s->allowed && !(s->last && s->next == s->parts) &&
           !(s->is_withheld && s->next + 1 >= s->parts) &&
           region_flow_room(rs, region_link_of(rs, s->store), s->region_id) > 0) {
        if (s->next < s->parts) {
            send_next_part(s);
            continue;
        }
        s->reading = true;
        s->error = (struct err){ 0 };
        s->job = (struct env_job){ .run = read_run, .done = read_done };
        env_work(rs->lanes.bulk, &s->job);
    }
}

void region_snapshot_continue(struct region_store *rs, uint64_t region, uint64_t store)
{
    list_for_each(node, &rs->snapshots.outgoing) {
        struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (!s->ended && s->region_id == region && s->store == store)
            send_parts(s);
    }
}

/* Handles the request for the part `number`, and up to `ahead` more. */
static void request_parts(struct region_snapshot *s, uint64_t number, uint64_t ahead)
{
    if (number < s->needed || number > s->parts)
        return; /* the message is old, or it requests no part */
    bool is_lost = number == s->needed && number < s->next &&
                   !region_flow_is_under_way(s->rs, region_link_of(s->rs, s->store),
                                             part_of(s, number)->offset);
    for (; s->needed < number; s->needed++)
        buf_free(&part_of(s, s->needed)->rows);
    if (is_lost || s->next < number)
        s->next = number;
    s->allowed = number + 1 + (ahead < REGION_PARTS_AHEAD ? ahead : REGION_PARTS_AHEAD);
    if (s->confirmation != NULL)
        region_confirm_ask(s->confirmation);
    send_parts(s);
}

/* Lets the snapshot be completed. */
static void clear(struct region_snapshot *s, bool is_confirmed)
{
    s->is_cleared = true;
    s->is_withheld = false;
    if (is_confirmed)
        return;
    s->rs->stats.snapshots_unconfirmed++;
    logger_info(s->rs->log, "a snapshot is unconfirmed: no second replica is at hand",
                logger_u64("region", s->region_id), logger_u64("store", s->store));
}

static void handle_verdict(void *user)
{
    struct region_snapshot *s = user;
    struct region *r = region_find(s->rs, s->region_id);
    struct region_compare_state *failures = &r->compare;
    enum region_verdict verdict = region_confirm_verdict(s->confirmation);
    bool lacks_second = verdict == REGION_UNCONFIRMED ||
                        (verdict == REGION_MISSED && failures->missed >= MISSED_MAX);
    /* a stand-in that is not confirmed leaves the decision to the leader */
    if (verdict == REGION_CONFIRMED || (lacks_second && s->stands_in_for == 0)) {
        failures->missed = failures->disputed = 0;
        clear(s, verdict == REGION_CONFIRMED);
        send_parts(s);
        return;
    }
    if (s->stands_in_for == 0 && verdict == REGION_MISSED) {
        failures->missed++;
    } else if (s->stands_in_for == 0) {
        logger_error(s->rs->log,
                     "a snapshot is given up, because no other replica has the same rows",
                     logger_u64("region", s->region_id), logger_u64("store", s->store));
        failures->disputed += failures->disputed < DISPUTED_MAX;
        r->refusals.by |= mask_of(r, s->peer);
        r->refusals.until =
            s->rs->ticks + ((uint64_t)s->rs->config.election_ticks << failures->disputed);
    }
    send_no_part(s, /* has_ended */ true);
    give_up(s);
}

/* Called when the rows of a part were read, or a read has failed. */
static void read_done(struct env_job *job)
{
    struct region_snapshot *s = container_of(job, struct region_snapshot, job);
    s->reading = false;
    if (s->ended) {
        snapshot_free(s);
    } else if (s->rc != ERR_OK) {
        logger_error(s->rs->log, "could not read a region for a snapshot: trying again",
                     logger_u64("region", s->region_id), logger_err(&s->error));
        give_up(s);
    } else {
        s->parts++;
        s->last = s->read_last;
        if (s->is_summed && !s->is_cleared && s->confirmation == NULL)
            clear(s, /* is_confirmed */ false);
        s->is_withheld = s->is_summed && !s->is_cleared;
        if (s->is_withheld)
            region_confirm_set_own(s->confirmation, s->sum);
        else
            send_next_part(s); /* it had room before the read */
        send_parts(s);
    }
}

/* Called when a member has refused a snapshot because it cannot accept one now. The member is offered no other one for
 * a while, and for longer after each further refusal. Otherwise snapshots that are refused again and again could take
 * all slots (`snapshots_out`), and the one that the member needs first would never be sent. */
static void wait_after_refusal(struct region *r, raft_id peer)
{
    struct region_refusals *refusals = &r->refusals;
    uint64_t wait_min = r->rs->config.election_ticks, wait = 2 * refusals->wait;
    /* exponential backoff, from 1 to REFUSED_ELECTIONS election timeouts */
    wait = wait < wait_min                       ? wait_min
           : wait > REFUSED_ELECTIONS * wait_min ? REFUSED_ELECTIONS * wait_min
                                                 : wait;
    if (r->rs->ticks >= refusals->until)
        refusals->by = 0; /* earlier refusals no longer count */
    refusals->by |= mask_of(r, peer);
    refusals->wait = wait;
    refusals->until = r->rs->ticks + wait;
}

/* Offers a stand-in, if this replica follows the same leader in the same epoch, and has kept its rows as of the
 * leader's snapshot. Otherwise the member gets no response, and asks again. */
static void offer_stand_in(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region *r = region_find(rs, m->region_id);
    if (r == NULL || r->peer != m->raft.to || region_meta_store(&r->meta, m->raft.from) != store ||
        r->role != RAFT_FOLLOWER || raft_term_now(r->raft) != m->raft.term || r->has_stopped ||
        r->damage != NULL || r->meta.conf_ver != m->conf_ver || r->meta.version != m->version ||
        r->applied < m->raft.index || rs->applier.running)
        return;
    struct region_snapshot *s = find_snapshot(rs, m->region_id, m->raft.from);
    if (s != NULL && s->stands_in_for == m->part.snapshot_id)
        return; /* the offer is on its way */
    if (s != NULL)
        snapshot_end(s);
    /* a deposed leader may still have the snapshot with that id */
    if (!may_send_to(rs, store) ||
        map_get_u64(&rs->confirmations.asking, m->part.snapshot_id) != NULL)
        return;
    uint64_t hlc;
    struct storage_export *kept =
        region_kept_rows_take(r, m->part.snapshot_id, m->raft.index, &hlc);
    if (kept == NULL)
        return;
    s = snapshot_new(r, store, m->raft.index);
    s->rows = kept;
    s->peer = m->raft.from;
    s->stands_in_for = m->part.snapshot_id;
    if (!snapshot_take(s, r, hlc))
        return;
    begin_confirmation(s, r, s->peer);
    logger_info(rs->log, "sending a snapshot of a region in place of its distant leader",
                logger_u64("region", r->meta.id), logger_u64("store", store),
                logger_u64("index", s->snap.index));
    region_send_to(rs, store,
                   &(struct region_message){ .region_id = r->meta.id,
                                             .conf_ver = r->meta.conf_ver,
                                             .version = r->meta.version,
                                             .snap_data = buf_bytes(&s->head),
                                             .part.snapshot_id = s->stands_in_for,
                                             .raft = { .type = RAFT_MSG_SNAP,
                                                       .from = s->self,
                                                       .to = s->peer,
                                                       .term = m->raft.term,
                                                       .snap = &s->snap } });
}

/* Handles FETCH: a member requests a part of its snapshot, refuses the snapshot (raft.reject), or only shows that it
 * still needs the snapshot. */
void region_snapshot_requested(struct region_store *rs, uint64_t store,
                               const struct region_message *m)
{
    if (m->raft.index != 0) {
        offer_stand_in(rs, store, m);
        return;
    }
    struct region_snapshot *s = find_snapshot(rs, m->region_id, m->raft.from);
    if (s == NULL || s->id != m->part.snapshot_id || s->store != store) {
        refuse_fetch(rs, store, m);
        return;
    }
    struct region *r = s->stands_in_for != 0 ? NULL : region_find(rs, m->region_id);
    if (m->raft.reject) {
        if (r != NULL)
            wait_after_refusal(r, s->peer);
        give_up(s);
        /* a newer region on the member's store has some of the keys */
        if (r != NULL && m->version == r->meta.version)
            region_split_commit_refused(r);
        return;
    }
    if (r != NULL)
        r->refusals.wait = 0;
    s->last_fetch_at = rs->ticks;
    s->is_fetched = true;
    request_parts(s, m->part.number, m->raft.hint);
}

/* ---- The end ------------------------------------------------------------------------------ */

void region_snapshot_acked(struct region *r, raft_id peer, raft_index index)
{
    struct region_snapshot *s = find_snapshot(r->rs, r->meta.id, peer);
    raft_term term;
    if (s == NULL)
        return;
    if (index < s->snap.index) {
        if (index == STORAGE_FIRST_INDEX && raft_term_of(r->raft, index, &term))
            give_up(s); /* a split has given it the rows meanwhile, and the log has the rest */
        return;
    }
    /* If the peer's store has skipped the region's last split, the right half need not wait for it (receive.c). */
    struct region *right = region_right_neighbour(r);
    if (right != NULL && s->version == r->meta.version)
        right->ticks.split_off = 0;
    snapshot_end(s);
}

bool region_snapshot_is_used(const struct region *r, raft_id peer)
{
    const struct region_snapshot *s = find_snapshot(r->rs, r->meta.id, peer);
    /* It is enough that the peer has accepted the offer: if the peer no longer needs the snapshot, it ends soon
     * anyway. */
    return s != NULL && s->is_fetched;
}

raft_index region_snapshot_floor(const struct region *r)
{
    raft_index floor = UINT64_MAX;
    list_for_each(node, &r->rs->snapshots.outgoing) {
        const struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (!s->ended && s->region_id == r->meta.id && s->snap.index < floor)
            floor = s->snap.index;
    }
    return floor;
}

void region_snapshot_end(struct region *r)
{
    list_for_each_safe(node, &r->rs->snapshots.outgoing) {
        struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (!s->ended && s->region_id == r->meta.id)
            snapshot_end(s);
    }
}

void region_snapshot_tick(struct region_store *rs)
{
    uint64_t silent_ticks_max = SILENT_ELECTIONS * (uint64_t)rs->config.election_ticks;
    list_for_each_safe(node, &rs->snapshots.outgoing) {
        struct region_snapshot *s = container_of(node, struct region_snapshot, node);
        if (!s->ended && !s->reading && rs->ticks - s->last_fetch_at > silent_ticks_max)
            give_up(s);
        else if (!s->ended && s->is_withheld && s->needed + 1 == s->parts)
            send_no_part(s, /* has_ended */ false);
    }
}

void region_snapshot_close(struct region_store *rs)
{
    while (!list_empty(&rs->snapshots.outgoing))
        snapshot_free(container_of(rs->snapshots.outgoing.next, struct region_snapshot, node));
}
