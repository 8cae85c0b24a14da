/* Turns writes into log entries, and reports their results.
 *
 *   queue      [w][w][w][w] ...      of a region; limited by bytes and count over all regions
 *                 | at the end of a turn of the event loop, if this replica leads and no log batch is being synced
 *   entry      [w w w w]             as many whole writes as fit; the requests' bytes are copied once
 *   proposal                         keeps the writes until the entry is applied and their results are known
 *
 * While one log batch is synced, the next writes are collected in the queue: this is the group commit. They also
 * wait there while the links to a majority are full (flow.h), or compactions are behind (throttle.h).
 *
 * The results of a write that has become a part of an entry:
 *   OK             its entry was applied at its index, in its term
 *   NOT_LEADER     another entry was applied at that index, so this write will never be done (Raft thesis, 3.6.3). It
 *                  is not enough that its entry was replaced in this store's log: another store may still have the
 *                  entry, and may become the leader.
 *   EPOCH_NOT_MATCH
 *                  the region was changed before the entry was applied, so the entry had no effect
 *   UNDETERMINED   no entry was applied at that index in time: before the write's deadline, and at most
 *                  DEPOSED_ELECTIONS election timeouts after this replica has lost the leadership. This is also the
 *                  result if the store stops or fails, or removes the replica. */
#include "region_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "env/marks.h"
#include "region/hold.h"

/* number of election timeouts for which the proposals of a deposed leader wait for their results */
enum { DEPOSED_ELECTIONS = 2 };

/* ---- Ending writes ------------------------------------------------------------------------ */

static void uncount(struct region_store *rs, struct region_write *w, err_t rc)
{
    region_share_end(rs, w);
    if (rc == ERR_SERVER_IS_BUSY) {
        rs->stats.refused_busy++;
        tally_add(&rs->tally, w->ns, TALLY_REFUSALS, 1);
    }
}

/* Ends a write with the result `rc`: subtracts it from the uncommitted writes, and calls its `done`. */
static void write_end(struct region_store *rs, struct region_write *w, err_t rc)
{
    uncount(rs, w, rc);
    rs->stats.undetermined += rc == ERR_UNDETERMINED;
    w->rc = rc;
    if (w->hold != NULL)
        list_remove(&w->hold->link);
    histogram_add(&rs->stats.write_us, (env_now(rs->env) - w->began) / 1000);
    w->done(w);
}

static err_t refuse_for_links(struct region_write *w, uint32_t backoff_ms)
{
    w->backoff_ms = backoff_ms;
    return err_set(&w->error, ERR_SERVER_IS_BUSY,
                   "the region gets more writes than the network carries to its replicas: nothing "
                   "was done; write less at a time");
}

static struct region_proposal *proposal_new(struct region_store *rs)
{
    struct region_proposal *p;
    if (!list_empty(&rs->spare_proposals))
        p = container_of(list_pop_front(&rs->spare_proposals), struct region_proposal, node);
    else
        p = must_calloc(1, sizeof *p);
    list_init(&p->node);
    list_init(&p->writes);
    return p;
}

/* Unlinks the proposal, and keeps its memory for proposal_new(). */
static void proposal_free(struct region_store *rs, struct region_proposal *p)
{
    list_remove(&p->node);
    list_push_back(&rs->spare_proposals, &p->node);
}

/* Ends all writes of the proposal with the result `rc`, and frees the proposal. `why`: text of the error; not used with
 * ERR_OK and ERR_NOT_LEADER. */
static void proposal_end(struct region *r, struct region_proposal *p, err_t rc, const char *why)
{
    struct region_store *rs = r->rs;
    struct list writes;
    list_init(&writes);
    list_splice(&writes, &p->writes);
    proposal_free(rs, p);
    while (!list_empty(&writes)) {
        struct region_write *w = container_of(list_pop_front(&writes), struct region_write, node);
        if (rc == ERR_NOT_LEADER)
            region_not_leader(r, &w->hint, &w->error);
        else if (rc != ERR_OK)
            err_set(&w->error, rc, "%s", why);
        write_end(rs, w, rc);
    }
}

/* ---- Entries ------------------------------------------------------------------------------ */

/* Ends writes whose deadline has passed, from the head of the queue up to the first write that still has time. The
 * writes behind that one are checked when it has left the queue. */
static void queue_expire(struct region *r, uint64_t now)
{
    while (!list_empty(&r->writes.queue)) {
        struct region_write *w = container_of(r->writes.queue.next, struct region_write, node);
        if (w->deadline > now)
            return;
        list_remove(&w->node);
        r->rs->stats.expired++;
        write_end(r->rs, w,
                  err_set(&w->error, ERR_DEADLINE_EXCEEDED,
                          "the deadline passed before the write was started: nothing was done"));
    }
}

static err_t write_route(struct region_store *rs, struct region_write *w, struct region **ret);
static void enqueue(struct region *r, struct region_write *w);

static err_t hold_broken(struct err *e)
{
    return err_set(e, ERR_EPOCH_NOT_MATCH, "the region has changed: nothing was done");
}

/* The system's rows have a bit of their own. */
static uint64_t namespace_bit(uint32_t ns)
{
    return UINT64_C(1) << (ns > 0 && ns % 64 == 0 ? 1 : ns % 64);
}

static uint64_t other_entries(const struct region *r)
{
    return raft_last(r->raft) - r->writes.entries;
}

/* Returns true if the log has grown only by writes that the queue has let pass the hold. */
static bool hold_is_intact(const struct region_hold *h)
{
    const struct region *r = h->region;
    return raft_role(r->raft) == RAFT_LEADER && r->led_term == h->term &&
           other_entries(r) == h->other_entries && r->meta.version == h->write.version;
}

/* Moves writes ahead of those that wait: for the commands of a hold, for compactions, or for room in their window. The
 * writes of one namespace keep their order, except that urgent ones stay only behind its holds. */
static void let_pass(struct region *r, uint64_t window, uint64_t now)
{
    struct list *first_waiting = NULL;
    uint64_t blocked = 0, held = 0;
    list_for_each_safe(node, &r->writes.queue) {
        struct region_write *w = container_of(node, struct region_write, node);
        if ((w->namespaces & (region_write_is_urgent(w) ? held : blocked)) != 0 || w->count == 0 ||
            w->not_before > now || !region_share_enter(r, w, window)) {
            first_waiting = first_waiting != NULL ? first_waiting : node;
            blocked |= w->namespaces;
            held |= w->hold != NULL ? w->namespaces : 0;
        } else if (first_waiting != NULL) {
            list_remove(node);
            list_push_back(first_waiting, node);
        } else if (window == UINT64_MAX) {
            return; /* nothing holds up the queue */
        }
    }
}

/* Returns true if the first write of the queue can be proposed. */
static bool queue_is_ready(struct region *r, uint64_t window)
{
    while (!list_empty(&r->writes.queue)) {
        struct region_write *w = container_of(r->writes.queue.next, struct region_write, node);
        if (w->hold == NULL || w->count == 0 || hold_is_intact(w->hold))
            return w->count > 0 && region_share_enter(r, w, window);
        list_remove(&w->node);
        write_end(r->rs, w, hold_broken(&w->error));
    }
    return false;
}

static void grant(struct region_hold *h)
{
    region_load_note_wait(&h->region->load, h->ns, h->write.began);
    h->granted(h);
}

/* Returns true if all earlier writes of the hold's namespace are applied. */
static bool hold_has_turn(struct region_hold *h)
{
    const struct region *r = h->region;
    for (struct list *at = h->write.node.prev; at != &r->writes.queue; at = at->prev)
        if ((container_of(at, struct region_write, node)->namespaces & h->write.namespaces) != 0)
            return false;
    if (h->last == 0 || !hold_is_intact(h)) {
        h->last = raft_last(r->raft);
        h->other_entries = other_entries(r);
        h->term = r->hs.term;
    }
    return r->applied >= h->last && hold_is_intact(h);
}

static void grant_holds(struct region_store *rs)
{
    struct list waiting; /* a list of its own, because `granted` may bring a new hold */
    list_init(&waiting);
    list_splice(&waiting, &rs->holds);
    while (!list_empty(&waiting)) {
        struct region_hold *h = container_of(list_pop_front(&waiting), struct region_hold, link);
        if (hold_has_turn(h))
            grant(h);
        else
            list_push_back(&rs->holds, &h->link);
    }
}

/* Called before queued writes are proposed. The region may have been split, fenced or merged since a write was queued.
 * Then the write moves to the region that has its keys now, or ends with an error. */
static void route_again(struct region *r)
{
    struct region_store *rs = r->rs;
    r->writes.version = r->meta.version;
    list_for_each_safe(node, &r->writes.queue) {
        struct region_write *w = container_of(node, struct region_write, node);
        struct region *owner = NULL;
        if (w->version == r->meta.version)
            continue;
        list_remove(&w->node);
        region_share_leave(rs, w);
        err_t rc = w->hold != NULL ? hold_broken(&w->error) : write_route(rs, w, &owner);
        if (rc == ERR_OK)
            rc = region_check_leads(owner, &w->hint, &w->error);
        if (rc == ERR_OK)
            enqueue(owner, w);
        else
            write_end(rs, w, rc);
    }
}

/* Moves as many whole writes into `p` as fit into one entry, and, after the first, into `bytes_max`. Returns the size
 * of the entry, and in `*count` the number of its commands. */
static size_t take_writes(struct region *r, struct region_proposal *p, uint64_t bytes_max,
                          uint64_t window, uint32_t *count)
{
    size_t bytes = STORAGE_ENTRY_HEADER;
    struct region_hold *hold = container_of(r->writes.queue.next, struct region_write, node)->hold;
    *count = 0;
    while (!list_empty(&r->writes.queue)) {
        struct region_write *w = container_of(r->writes.queue.next, struct region_write, node);
        if ((*count > 0 && (w->hold != NULL || bytes + w->cost > bytes_max)) ||
            bytes + w->cost > r->rs->log_writer.entry_max ||
            *count + w->count > COMMAND_COUNT_MAX || !region_share_enter(r, w, window))
            break;
        w->first = *count;
        bytes += w->cost;
        *count += w->count;
        list_remove(&w->node);
        list_push_back(&p->writes, &w->node);
    }
    if (hold != NULL)
        hold->shares_entry = *count > hold->write.count;
    return bytes;
}

/* Puts the proposal's writes back at the head of the queue, in the same order, and frees the proposal. */
static void return_to_queue(struct region *r, struct region_proposal *p)
{
    /* list_splice() appends: the queued writes go behind the proposal's, and then all go back */
    list_splice(&p->writes, &r->writes.queue);
    list_splice(&r->writes.queue, &p->writes);
    proposal_free(r->rs, p);
}

static uint32_t leap_of(const struct region *r, const struct command *c)
{
    const struct region_gate *gate = &r->rs->gate;
    return (c->kind == COMMAND_CAS || c->kind == COMMAND_CAS_DELETE) && gate->leap != NULL
               ? gate->leap(gate->user, c->namespace_id, r->meta.version)
               : 0;
}

static bool saves_room_now(const struct region *r)
{
    const struct region_store *rs = r->rs;
    return (region_disk_space_member_is_full(r) || env_rare(rs->env, ENV_MARK_ROOM_SAVED)) &&
           (rs->gate.may_save_room == NULL || rs->gate.may_save_room(rs->gate.user));
}

/* Encodes the proposal's `count` commands into the entry, and gives each write the entry's stamp `hlc`. The entry has
 * exactly the size that take_writes() has computed, so `bytes` never has to grow. */
static void encode_entry(const struct region *r, const struct region_proposal *p,
                         struct region_entry *entry, uint32_t count, uint64_t hlc)
{
    struct buf bytes = { .data = entry->data, .cap = entry->len };
    bool places = r->rs->gate.places != NULL && r->rs->gate.places(r->rs->gate.user);
    bool saves_room = saves_room_now(r);
    err_t rc = storage_entry_begin(&bytes, hlc, r->meta.version);
    list_for_each(node, &p->writes) {
        struct region_write *w = container_of(node, struct region_write, node);
        assert(w->version == r->meta.version); /* it was routed by the range in the entry */
        w->hlc = hlc;
        for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
            size_t at = bytes.len;
            uint32_t leap = leap_of(r, &w->commands[i]);
            rc = i > 0 ? storage_entry_continue(&bytes, w->commands[i].kind, w->bodies[i])
                       : storage_entry_add(&bytes, w->commands[i].kind, w->bodies[i]);
            if (rc == ERR_OK && leap != 0)
                storage_entry_leap(&bytes, at, leap);
            if (rc == ERR_OK && places &&
                (w->commands[i].kind == COMMAND_TXN || w->commands[i].kind == COMMAND_CLEAR))
                storage_entry_place(&bytes, at);
            if (rc == ERR_OK && saves_room && w->commands[i].kind == COMMAND_TXN)
                storage_entry_save_room(&bytes, at);
        }
    }
    storage_entry_end(&bytes, (uint16_t)count);
    assert(rc == ERR_OK && bytes.data == entry->data && bytes.len == entry->len);
}

/* Returns true if no follower has to know soon that the writes are committed. */
static bool has_only_plain_writes(const struct region_proposal *p)
{
    list_for_each(node, &p->writes) {
        const struct region_write *w = container_of(node, struct region_write, node);
        for (uint32_t i = 0; i < w->count; i++)
            if (w->announce_at_once ||
                (w->commands[i].kind > COMMAND_CAS_DELETE && w->commands[i].kind != COMMAND_TXN))
                return false;
    }
    return true;
}

/* Returns up to which size writes share an entry. An entry is copied several times on its way into the engine, so a
 * node with little memory makes smaller ones. */
static uint64_t entry_share(const struct region_store *rs)
{
    uint64_t share = rs->config.cache_bytes / 4, least = rs->config.limits.append_bytes;
    return share > least ? share : least;
}

/* Makes one entry of queued writes, and proposes it. If that is not possible now, the writes stay in the queue. If the
 * region refuses the entry, or there is no memory for it, the writes end with an error. */
static void propose_entry(struct region *r, uint64_t window, uint64_t now)
{
    struct region_store *rs = r->rs;
    uint64_t hlc, bytes_max = region_flow_entry_bytes(r);
    if (bytes_max == 0)
        return;
    bool is_early = container_of(r->writes.queue.next, struct region_write, node)->not_before > now;
    if (is_early || !region_clock_stamp(rs, &hlc)) {
        /* this timer causes another turn, which tries again */
        env_timer_start(rs->env, &rs->clock.retry,
                        is_early ? REGION_THROTTLE_SLOT_NS - now % REGION_THROTTLE_SLOT_NS : MS);
        return;
    }
    struct region_proposal *p = proposal_new(rs);
    uint32_t count;
    uint64_t share = entry_share(rs);
    size_t bytes = take_writes(r, p, bytes_max < share ? bytes_max : share, window, &count);
    struct region_entry *entry = region_entry_new((uint32_t)bytes);
    if (entry == NULL) {
        proposal_end(r, p, ERR_RESOURCE_EXHAUSTED, "no memory for an entry: nothing was done");
        return;
    }
    assert(r->meta.fence.by == 0);
    entry->type = RAFT_ENT_NORMAL;
    encode_entry(r, p, entry, count, hlc);
    struct raft_ent ent = region_entry_ent(entry);
    region_update_time(r);
    err_t rc = has_only_plain_writes(p) ? region_announce_propose(r, &ent, now)
                                        : raft_propose(r->raft, &ent, 1);
    if (rc == ERR_OK) {
        r->writes.entries++;
        list_for_each(node, &p->writes) {
            const struct region_write *w = container_of(node, struct region_write, node);
            tally_add(&rs->tally, w->ns, TALLY_QUEUED_NS, now > w->began ? now - w->began : 0);
        }
        p->index = ent.index;
        p->term = ent.term;
        list_push_back(&r->writes.proposals, &p->node);
    } else if (rc == ERR_UNAVAILABLE) {
        /* a leadership transfer is in progress, or the next Ready deposes this replica: the writes wait for that */
        return_to_queue(r, p);
    } else {
        proposal_end(r, p, ERR_UNAVAILABLE, "the region accepts no writes now: nothing was done");
    }
    region_entry_unref(entry); /* the log has its own reference */
    region_schedule(r);
}

void region_store_pause(struct region_store *rs, bool pause)
{
    rs->paused = pause;
}

void region_store_set_gate(struct region_store *rs, struct region_gate gate)
{
    rs->gate = gate;
}

/* Ends the queued writes that the closed gate refuses. Returns true if there were any. */
static bool refuse_at_gate(struct region *r)
{
    struct region_store *rs = r->rs;
    struct list refused;
    list_init(&refused);
    list_for_each_safe(node, &r->writes.queue) {
        if (rs->gate.check(rs->gate.user, container_of(node, struct region_write, node)) == ERR_OK)
            continue;
        list_remove(node);
        list_push_back(&refused, node);
    }
    bool has_refused = !list_empty(&refused);
    while (!list_empty(&refused)) {
        struct region_write *w = container_of(list_pop_front(&refused), struct region_write, node);
        write_end(rs, w, w->error.code);
    }
    return has_refused;
}

void region_propose_turn(struct region_store *rs)
{
    if (rs->closing || rs->stats.store_failed || list_empty(&rs->proposing))
        return;
    grant_holds(rs);
    if (rs->paused || rs->log_writer.syncing)
        return;
    uint64_t now = env_now(rs->env);
    bool is_closed = rs->gate.is_closed != NULL && rs->gate.is_closed(rs->gate.user);
    struct region_prefetch ahead = { 0 };
    list_for_each(node, &rs->proposing)
        region_prefetch_add(&ahead, container_of(node, struct region, proposing));
    region_prefetch_end(&ahead);
    list_for_each_safe(node, &rs->proposing) {
        struct region *r = container_of(node, struct region, proposing);
        if (r->writes.version != r->meta.version)
            route_again(r);
        uint64_t window = region_share_window(r, now);
        let_pass(r, window, now);
        queue_expire(r, now);
        bool is_ready = r->role == RAFT_LEADER && queue_is_ready(r, window);
        while (is_ready && is_closed && refuse_at_gate(r)) /* a `done` may queue further writes */
            is_ready = queue_is_ready(r, window);
        if (is_ready)
            propose_entry(r, window, now);
        if (list_empty(&r->writes.queue))
            list_remove(&r->proposing);
    }
}

/* ---- Results ------------------------------------------------------------------------------ */

/* Adds the applied commands of a write to the statistics. */
static void count_write(struct region_store *rs, const struct region_write *w)
{
    for (uint32_t i = 0; i < w->count; i++) {
        const struct command *c = &w->commands[i];
        rs->stats.conflicts += region_write_result(w, i)->rc == ERR_CONFLICT;
        region_stats_sample(rs, c->namespace_id, c->key);
        tally_add(&rs->tally, c->namespace_id, TALLY_WRITTEN_BYTES, w->bodies[i].len);
    }
}

/* Ends the writes of an applied entry with their results. `slot`: the entry's position in the applied batch. */
static void end_writes(struct region *r, struct region_proposal *p, uint32_t slot)
{
    struct region_store *rs = r->rs;
    struct storage_apply *apply = rs->applier.batch.apply;
    if (storage_apply_outcome(apply, slot) == ERR_UNAVAILABLE) {
        struct err why;
        proposal_end(r, p, storage_refuse_unreadable(rs->store, &why), why.msg);
        return;
    }
    if (storage_apply_outcome(apply, slot) != ERR_OK) {
        proposal_end(r, p, ERR_EPOCH_NOT_MATCH,
                     "the region changed before the write was applied: nothing was done; refresh "
                     "the routes");
        return;
    }
    if (storage_apply_has_skipped(apply, slot)) {
        proposal_end(r, p, ERR_UNDETERMINED,
                     "this replica is damaged: it is not known whether the write was done");
        return;
    }
    list_for_each(node, &p->writes) {
        struct region_write *w = container_of(node, struct region_write, node);
        w->rc = ERR_OK;
        w->apply = apply;
        w->slot = slot;
        count_write(rs, w);
        if (!region_write_is_urgent(w) && w->hold == NULL)
            forecast_note(&r->writes.forecast, w->ns, w->ahead, w->began, rs->applier.batch.ended);
        region_share_applied(r, w);
        region_load_note_write(r, w);
        region_load_zones_add(&r->load.zones, w->zone, w->count);
    }
    proposal_end(r, p, ERR_OK, NULL);
}

/* Ends all proposals that have the index of the applied entry. A proposal of the entry's term gets the entry's results;
 * one of another term was not committed. The list is sorted by term, and within a term by index. So the search may stop
 * at a greater index only in the current term: after an older term's proposals, the indexes may be lower again. */
void region_propose_applied(struct region *r, const struct region_entry *entry, uint32_t slot)
{
    list_for_each_safe(node, &r->writes.proposals) {
        struct region_proposal *p = container_of(node, struct region_proposal, node);
        assert(p->index >= entry->index); /* proposals of earlier entries have ended already */
        if (p->index > entry->index && p->term == r->hs.term)
            return;
        if (p->index > entry->index)
            continue;
        if (p->term == entry->term)
            end_writes(r, p, slot);
        else
            proposal_end(r, p, ERR_NOT_LEADER, NULL); /* another entry was applied in its place */
    }
}

const struct storage_result *region_write_result(const struct region_write *w, uint32_t i)
{
    static const struct storage_result ok = { .rc = ERR_OK };
    assert(w->rc == ERR_OK && i < w->count);
    if (w->apply == NULL)
        return w->results != NULL ? &w->results[i] : &ok;
    return storage_apply_result(w->apply, w->slot, w->first + i, NULL);
}

/* Writes that are already in an entry may still be committed by the next leader. So they wait for their result, but
 * only for DEPOSED_ELECTIONS more election timeouts. */
void region_propose_deposed(struct region *r)
{
    struct region_store *rs = r->rs;
    uint64_t until =
        env_now(rs->env) + DEPOSED_ELECTIONS * rs->config.election_ticks * rs->ticker.period_ns;
    list_for_each(node, &r->writes.proposals) {
        struct region_proposal *p = container_of(node, struct region_proposal, node);
        list_for_each(inner, &p->writes) {
            struct region_write *w = container_of(inner, struct region_write, node);
            w->deadline = w->deadline < until ? w->deadline : until;
        }
    }
    while (!list_empty(&r->writes.queue) && !region_awaits_leader(r)) {
        struct region_write *w =
            container_of(list_pop_front(&r->writes.queue), struct region_write, node);
        write_end(rs, w, region_not_leader(r, &w->hint, &w->error));
    }
}

/* Refuses the writes that have waited half of their time for full links, or seven eighths for their window. Otherwise,
 * under overload, each write would be proposed just before its deadline, and end as UNDETERMINED. */
static void refuse_late_writes(struct region *r, uint64_t now)
{
    struct region_store *rs = r->rs;
    bool links_are_full = !list_empty(&r->writes.queue) && region_flow_entry_bytes(r) == 0;
    if (!links_are_full && now >= rs->shares.shared_until)
        return;
    struct list late; /* a list of its own, because `done` may change the queue */
    list_init(&late);
    list_for_each_safe(node, &r->writes.queue) {
        struct region_write *w = container_of(node, struct region_write, node);
        if (w->hold == NULL && w->deadline > now && now > w->began &&
            (links_are_full || !region_write_is_urgent(w)) &&
            w->deadline - now < (now - w->began) / (links_are_full ? 1 : 7)) {
            list_remove(node);
            list_push_back(&late, node);
        }
    }
    while (!list_empty(&late)) {
        struct region_write *w = container_of(list_pop_front(&late), struct region_write, node);
        /* The pause is too long for another attempt with the same deadline, which would be too late as well. */
        uint64_t waited_ms = (now - w->began) / MS;
        err_t rc = refuse_for_links(w, waited_ms < UINT32_MAX ? (uint32_t)waited_ms : UINT32_MAX);
        write_end(rs, w, links_are_full ? rc : region_share_refuse(w));
    }
}

void region_propose_expire(struct region *r, uint64_t now)
{
    queue_expire(r, now);
    refuse_late_writes(r, now);
    if (r->role != RAFT_LEADER && !list_empty(&r->writes.queue))
        region_propose_deposed(r);
    list_for_each_safe(node, &r->writes.proposals) {
        struct region_proposal *p = container_of(node, struct region_proposal, node);
        list_for_each_safe(inner, &p->writes) {
            struct region_write *w = container_of(inner, struct region_write, node);
            if (w->deadline > now)
                continue;
            list_remove(&w->node);
            write_end(
                r->rs, w,
                err_set(&w->error, ERR_UNDETERMINED,
                        "no quorum has answered in time: it is not known whether the write will be "
                        "done"));
        }
        /* A proposal without writes is freed now, not when its index is applied: the log of the next leader may never
         * reach that index. */
        if (list_empty(&p->writes))
            proposal_free(r->rs, p);
    }
}

void region_propose_refuse(struct region *r, err_t rc, const char *why)
{
    while (!list_empty(&r->writes.queue)) {
        struct region_write *w =
            container_of(list_pop_front(&r->writes.queue), struct region_write, node);
        write_end(r->rs, w, err_set(&w->error, rc, "%s", why));
    }
    list_remove(&r->proposing);
}

void region_propose_undetermined(struct region *r, const char *why)
{
    while (!list_empty(&r->writes.proposals))
        proposal_end(r, container_of(r->writes.proposals.next, struct region_proposal, node),
                     ERR_UNDETERMINED, why);
}

void region_propose_close(struct region_store *rs)
{
    env_timer_stop(rs->env, &rs->clock.retry);
    pool_free(&rs->shares.commands);
    pool_free(&rs->shares.bytes);
    pool_free(&rs->shares.windows);
    pool_free(&rs->shares.reads);
    while (!list_empty(&rs->spare_proposals))
        free(container_of(list_pop_front(&rs->spare_proposals), struct region_proposal, node));
}

/* ---- Proposing ---------------------------------------------------------------------------- */

/* For a command whose first key is in the region. */
static bool holds_last_key(const struct region *r, const struct command *c)
{
    if (c->kind == COMMAND_CLEAR) {
        struct storage_range keys = region_meta_keys(&r->meta);
        return storage_range_covers(&keys, c);
    }
    return c->kind != COMMAND_TXN || region_meta_holds(&r->meta, c->namespace_id, c->last_key);
}

/* Finds the region of a write. This region must have the keys of all commands.
 *
 * A client numbers its exactly-once writes (`seq`) upwards from a reading of the hybrid logical clock. So `seq` is
 * checked like `client_hlc`, and refused if it is too far ahead. If the region accepted a number from the far future,
 * it could later refuse normal ones as too old. */
static err_t write_route(struct region_store *rs, struct region_write *w, struct region **ret)
{
    for (uint32_t i = 0; i < w->count; i++) {
        const struct command *c = &w->commands[i];
        struct region_context context = { .region_id = c->region_id,
                                          .conf_ver = c->conf_ver,
                                          .version = c->epoch_version,
                                          .peer_id = c->peer_id,
                                          .hlc = c->client_hlc > c->seq ? c->client_hlc : c->seq };
        bool is_system_command = region_is_system_command(c);
        if (is_system_command)
            context = (struct region_context){ .region_id = REGION_SYSTEM };
        struct region *r = NULL;
        err_t rc = region_route(rs, &context, is_system_command ? 0 : c->namespace_id,
                                is_system_command ? (struct bytes){ 0 } : c->key, &r, &w->error);
        if (rc != ERR_OK)
            return rc;
        if ((i > 0 && r != *ret) || !holds_last_key(r, c))
            return err_set(&w->error, ERR_EPOCH_NOT_MATCH,
                           "the commands are for several regions: refresh the routes, and send one "
                           "request for each region");
        *ret = r;
    }
    return ERR_OK;
}

/* Returns an error if the write needs lost keys, is too large, too many writes have no result yet, the disk is too
 * full for it, or compactions are too far behind. */
static err_t check_limits(struct region *r, struct region_write *w)
{
    struct region_store *rs = r->rs;
    struct err *e = &w->error;
    for (uint32_t i = 0; r->damage != NULL && i < w->count; i++)
        if (storage_check_command(rs->store, r->meta.id, &w->commands[i], e) != ERR_OK)
            return r->damage->is_last_resort ? ERR_DATA_LOSS : region_not_leader(r, &w->hint, e);
    for (uint32_t i = 0; rs->engine_hangs && region_is_alone(r) && i < w->count; i++)
        if (storage_check_readable(rs->store, r->meta.id, &w->commands[i], e) != ERR_OK)
            return ERR_UNAVAILABLE;
    if (w->cost + STORAGE_ENTRY_HEADER > rs->log_writer.entry_max || w->count > COMMAND_COUNT_MAX)
        return err_set(
            e, ERR_TOO_LARGE,
            "%u commands of %zu bytes: a request can have at most %u, of %u bytes; send several "
            "requests",
            w->count, w->cost, (unsigned)COMMAND_COUNT_MAX,
            (unsigned)(rs->log_writer.entry_max - STORAGE_ENTRY_HEADER));
    if (region_share_check(r, w) != ERR_OK)
        return ERR_SERVER_IS_BUSY;
    /* regions that wait for their links leave half of both limits to the others */
    if ((rs->stats.uncommitted - w->count > rs->config.uncommitted_max / 2 ||
         rs->stats.uncommitted_bytes - w->cost > rs->config.uncommitted_bytes_max / 2) &&
        !region_write_is_urgent(w) && !region_share_is_light(rs, w) &&
        region_flow_entry_bytes(r) == 0)
        return refuse_for_links(w, rs->config.busy_backoff_ms);
    err_t rc = region_disk_space_admit(r, w);
    if (rc == ERR_OK)
        rc = region_admit_write(rs, w);
    return rc == ERR_OK ? region_throttle_admit(r, w) : rc;
}

/* No write waits for the turn of an earlier one (throttle.h). It passes those of other namespaces. */
static void hasten_earlier_writes(struct region *r, const struct region_write *w)
{
    for (struct list *at = w->node.prev; at != &r->writes.queue; at = at->prev) {
        struct region_write *earlier = container_of(at, struct region_write, node);
        if ((earlier->namespaces & w->namespaces) == 0 && earlier->not_before != 0)
            continue;
        if (earlier->not_before <= w->not_before)
            break;
        earlier->not_before = w->not_before;
    }
}

static void enqueue(struct region *r, struct region_write *w)
{
    struct list *next = &r->writes.queue;
    for (; region_write_is_urgent(w) && next->prev != &r->writes.queue; next = next->prev) {
        const struct region_write *earlier = container_of(next->prev, struct region_write, node);
        if (region_write_is_urgent(earlier) || earlier->hold != NULL ||
            earlier->cost <= REGION_SMALL_WRITE_BYTES)
            break;
    }
    w->version = r->meta.version;
    r->ticks.last_request = r->rs->ticks;
    list_push_back(next, &w->node);
    hasten_earlier_writes(r, w);
    if (!list_linked(&r->proposing))
        list_push_back(&r->rs->proposing, &r->proposing);
    /* deadlines are checked only for regions in rs->awake */
    if (!list_linked(&r->awake))
        region_schedule(r);
}

static void write_begin(struct region_write *w, struct region_hold *hold)
{
    list_init(&w->node);
    w->hold = hold;
    w->namespaces = hold != NULL ? namespace_bit(hold->ns) : 0;
    if (hold != NULL)
        hold->shares_entry = false;
    w->backoff_ms = 0;
    w->hint = (struct region_hint){ 0 };
    w->hlc = 0;
    w->error.code = ERR_OK;
    w->error.msg[0] = 0;
    w->cost = 0;
    w->not_before = w->window = w->ns = 0;
}

static void add_cost(struct region_write *w)
{
    assert(w->count > 0);
    for (uint32_t i = 0; i < w->count; i++) {
        w->cost += STORAGE_COMMAND_HEADER + w->bodies[i].len;
        w->namespaces |= namespace_bit(w->commands[i].namespace_id);
    }
}

void region_propose(struct region_store *rs, struct region_write *w)
{
    struct region *r = NULL;
    write_begin(w, /* hold */ NULL);
    add_cost(w);
    w->began = env_now(rs->env);
    region_share_begin(rs, w);
    err_t rc = region_store_check_serving(rs, &w->error);
    if (rc == ERR_OK)
        rc = write_route(rs, w, &r);
    if (rc == ERR_OK)
        rc = region_check_leads(r, &w->hint, &w->error);
    if (rc == ERR_OK)
        rc = check_limits(r, w);
    if (rc != ERR_OK) {
        uncount(rs, w, rc);
        w->rc = rc;
        w->done(w);
        return;
    }
    enqueue(r, w);
}

/* ---- Holds -------------------------------------------------------------------------------- */

void region_hold(struct region_store *rs, uint64_t region, struct region_hold *h)
{
    struct region_write *w = &h->write;
    struct region *r = h->region = region_find(rs, region);
    write_begin(w, h);
    list_init(&h->link);
    w->count = 0;
    w->rc = region_store_check_serving(rs, &w->error);
    if (w->rc == ERR_OK && r == NULL)
        w->rc = err_set(&w->error, ERR_REGION_NOT_FOUND,
                        "the region has left this store: refresh the routes");
    else if (w->rc == ERR_OK && r->meta.fence.by != 0)
        w->rc = err_set(&w->error, ERR_WRITE_FENCED,
                        "the region is about to be merged with its neighbour: try again soon");
    else if (w->rc == ERR_OK)
        w->rc = region_check_leads(r, &w->hint, &w->error);
    if (w->rc != ERR_OK) {
        w->done(w);
        return;
    }
    w->began = env_now(rs->env);
    h->bytes_max = rs->log_writer.entry_max - STORAGE_ENTRY_HEADER;
    h->last = 0;
    list_push_back(&rs->holds, &h->link);
    enqueue(r, w);
    if (!env_timer_active(&rs->again)) /* this turn may have looked at the holds already */
        env_timer_start(rs->env, &rs->again, 0);
}

bool region_hold_behind(struct region_hold *h, const struct region_hold *earlier)
{
    struct region *r = earlier->region;
    const struct list *node = &earlier->write.node, *queue = &r->writes.queue;
    bool is_last = list_empty(queue) || queue->prev == node;
    if (!is_last || earlier->shares_entry || r->role != RAFT_LEADER ||
        r->led_term != earlier->term || r->meta.version != earlier->write.version ||
        raft_last(r->raft) > earlier->last + 1)
        return false;
    write_begin(&h->write, h);
    list_init(&h->link);
    h->write.count = 0;
    h->write.began = env_now(r->rs->env);
    h->region = r;
    h->bytes_max = earlier->bytes_max;
    h->last = earlier->last + 1;
    h->other_entries = earlier->other_entries;
    h->term = earlier->term;
    enqueue(r, &h->write);
    return true;
}

void region_hold_propose(struct region_hold *h)
{
    struct region_store *rs = h->region->rs;
    struct region_write *w = &h->write;
    add_cost(w);
    w->began = env_now(rs->env);
    region_share_begin(rs, w);
    err_t rc = check_limits(h->region, w);
    if (rc != ERR_OK) {
        list_remove(&w->node);
        write_end(rs, w, rc);
    } else if (w->node.next != &h->region->writes.queue) {
        hasten_earlier_writes(h->region, container_of(w->node.next, struct region_write, node));
    }
}

bool region_hold_release(struct region_hold *h)
{
    list_remove(&h->write.node);
    return hold_is_intact(h);
}
