/* Computes the safe times of replicas, from reports that stores exchange (safe_time.h).
 *
 * What a report says about a voter is also true for every earlier time. So a state may be paired with an earlier stamp,
 * but never with a later one: a stamp is used only after all changes before it. */
#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "raft/quorum.h"

enum {
    WANTED_ELECTIONS = 60, /* election timeouts for which region_safe_want_saved() lasts */
    START_SHIFT = 40,      /* the number of a report begins with that of the store's start */
};

/* ---- The safe time ------------------------------------------------------------------------ */

/* Returns what is known of the voter at place `i` of the configuration, and the stamp up to which that holds;
 * 0: nothing is known. */
static uint64_t voter_at(struct region *r, unsigned i, enum region_safe_kind kind,
                         struct region_voter_state *ret)
{
    const struct region_voter_state *state = &r->safe.reported;
    const uint64_t *stamps = r->rs->safe.stamps;
    if (r->meta.store[i] != r->rs->store_id) {
        const struct region_safe_link *link = &region_link_of(r->rs, r->meta.store[i])->safe;
        state = map_get_u64(&link->voters, r->meta.id);
        stamps = link->stamps;
    }
    if (state == NULL || state->peer != r->meta.conf.id[i])
        return 0;
    *ret = *state;
    return stamps[kind];
}

/* Returns the latest time at which the leader had no entry after the one that this replica has applied, and a majority
 * of the voters no later term; 0: none is known. */
static uint64_t confirmed_time(struct region *r, enum region_safe_kind kind)
{
    const struct raft_conf *conf = &r->meta.conf;
    uint64_t of_leader = 0, of_voters[RAFT_MAX_PEERS] = { 0 };
    raft_term term;
    /* The keys of a fenced region may already be written in its neighbour's log. A joint configuration ends without
     * the stamped entry that comes before other changes of the voters (propose_change.c). */
    if (r->meta.fence.by != 0 || conf->outgoing != 0 || !raft_term_of(r->raft, r->applied, &term))
        return 0;
    for (unsigned i = 0; i < conf->n; i++) {
        struct region_voter_state voter;
        uint64_t stamp = voter_at(r, i, kind, &voter);
        if (stamp == 0 || voter.term > term)
            continue;
        of_voters[i] = stamp;
        if (voter.term == term && voter.last != 0 && voter.last == r->applied)
            of_leader = stamp;
    }
    uint64_t of_majority = quorum_committed(conf->voters, /* outgoing */ 0, of_voters);
    return of_leader < of_majority ? of_leader : of_majority;
}

uint64_t region_safe_time(struct region *r, enum region_safe_kind kind)
{
    uint64_t confirmed = confirmed_time(r, kind), *time = &r->safe.times[kind];
    *time = confirmed > *time ? confirmed : *time;
    return *time > r->applied_hlc ? *time : r->applied_hlc;
}

uint64_t region_safe_stamp(struct region_store *rs, uint64_t region)
{
    struct region *r = region_find(rs, region);
    return r != NULL ? region_safe_time(r, REGION_SAFE_SAVED) : 0;
}

/* Called before the state of a voter is replaced. Otherwise an entry that is not applied yet would take the safe time
 * back to the last write, which may be days old. NULL is allowed. */
static void keep_safe_times(struct region *r)
{
    for (unsigned kind = 0; kind < REGION_SAFE_KINDS && r != NULL; kind++)
        region_safe_time(r, kind);
}

void region_safe_want_saved(struct region_store *rs)
{
    rs->safe.wants_saved_until = rs->ticks + WANTED_ELECTIONS * (uint64_t)rs->config.election_ticks;
}

/* ---- Reporting ---------------------------------------------------------------------------- */

static void report_state(struct region *r, struct region_voter_state state)
{
    struct region_voter_state *old = &r->safe.reported;
    if (state.peer == old->peer && state.term == old->term && state.last == old->last)
        return;
    if (!r->rs->closing)
        keep_safe_times(r);
    *old = state;
    for (unsigned i = 0; i < r->meta.conf.n && !r->rs->closing; i++) {
        if (r->meta.store[i] == r->rs->store_id)
            continue;
        struct region_safe_link *link = &region_link_of(r->rs, r->meta.store[i])->safe;
        if (link->sent_complete != 0)
            region_safe_report_add(&link->changes, r->meta.id, state);
    }
}

void region_safe_note(struct region *r)
{
    if (r->range == NULL || !region_meta_is_voter(&r->meta, r->peer))
        return;
    raft_index last = raft_role(r->raft) == RAFT_LEADER ? raft_last(r->raft) : 0;
    report_state(r, (struct region_voter_state){ r->peer, raft_term_now(r->raft), last });
}

void region_safe_withdraw(struct region *r)
{
    report_state(r, (struct region_voter_state){ .peer = RAFT_NONE });
}

static void add_all_states(struct region_store *rs, struct region_link *link)
{
    buf_clear(&link->safe.changes);
    list_for_each(node, &rs->regions) {
        const struct region *r = container_of(node, struct region, node);
        if (r->safe.reported.peer != RAFT_NONE &&
            region_meta_peer(&r->meta, link->store) != RAFT_NONE)
            region_safe_report_add(&link->safe.changes, r->meta.id, r->safe.reported);
    }
}

static void send_report(struct region_store *rs, struct region_link *link)
{
    struct region_safe_link *safe = &link->safe;
    safe->sent++;
    if (safe->wants_complete) {
        add_all_states(rs, link);
        safe->sent_complete = safe->sent;
    }
    struct region_safe_report report = {
        .number = safe->sent,
        .is_complete = safe->wants_complete,
        .stamps = { rs->safe.stamps[REGION_SAFE_CLOCK], rs->safe.stamps[REGION_SAFE_SAVED] },
        .unusable = safe->unusable,
        .wants_saved = rs->ticks < rs->safe.wants_saved_until,
        .states = buf_bytes(&safe->changes),
    };
    region_send_report(rs, link, &report);
    safe->wants_complete = false;
    buf_free(&safe->changes);
}

/* Sets the stamps of the next reports. They stand still while the clock may be wrong. */
static void advance_stamps(struct region_store *rs)
{
    uint64_t ignored;
    if (!rs->clock.confirmed || rs->clock.suspect)
        return;
    rs->safe.stamps[REGION_SAFE_CLOCK] = region_hlc(rs);
    /* A new stamp also saves a bound that is ahead, for the next report. A store without regions needs none. */
    if (rs->stats.regions > 0 &&
        (rs->ticks < rs->safe.wants_saved_until || rs->ticks < rs->safe.saves_until))
        (void)!region_clock_stamp(rs, &ignored);
    rs->safe.stamps[REGION_SAFE_SAVED] = region_clock_saved(rs);
}

void region_safe_tick(struct region_store *rs)
{
    if (rs->ticks - rs->safe.reported_at < rs->config.heartbeat_ticks)
        return;
    rs->safe.reported_at = rs->ticks;
    list_for_each(node, &rs->awake)
        region_safe_note(container_of(node, struct region, awake));
    advance_stamps(rs);
    for (size_t i = 0; i < rs->links.count; i++)
        if (rs->links.items[i]->shared || rs->links.items[i]->safe.changes.len > 0)
            send_report(rs, rs->links.items[i]);
}

/* ---- Receiving ---------------------------------------------------------------------------- */

static void forget_voters(struct region_safe_link *link)
{
    map_free_with_values(&link->voters);
}

static void set_voter(struct region_safe_link *link, uint64_t region,
                      struct region_voter_state state)
{
    if (state.peer == RAFT_NONE) {
        free(map_remove_u64(&link->voters, region));
        return;
    }
    struct region_voter_state *known = map_get_u64(&link->voters, region);
    if (known == NULL)
        must(map_put_u64(&link->voters, region, known = must_malloc(sizeof *known), NULL));
    *known = state;
}

err_t region_safe_receive(struct region_store *rs, struct region_link *link, struct bytes encoded,
                          struct err *e)
{
    struct region_safe_link *safe = &link->safe;
    struct region_safe_report report;
    struct region_voter_state state;
    uint64_t region;
    err_t rc = region_safe_report_decode(encoded, &report, e);
    if (rc != ERR_OK)
        return rc;
    /* A request that names an earlier report has crossed the last complete one. */
    safe->wants_complete = safe->wants_complete || report.unusable > safe->sent_complete;
    if (report.wants_saved)
        rs->safe.saves_until = rs->ticks + rs->config.election_ticks;
    if (!report.is_complete && report.number != safe->used + 1) {
        safe->unusable = report.number;
        return ERR_OK;
    }
    if (report.is_complete) {
        map_for_each(entry, &safe->voters)
            keep_safe_times(region_find(rs, entry->id));
        forget_voters(safe);
        memset(safe->stamps, 0, sizeof safe->stamps); /* it may be older than the last one */
    }
    while (region_safe_report_next(&report.states, &region, &state)) {
        keep_safe_times(region_find(rs, region));
        set_voter(safe, region, state);
    }
    memcpy(safe->stamps, report.stamps, sizeof safe->stamps);
    safe->used = report.number;
    safe->unusable = 0;
    return ERR_OK;
}

void region_safe_link_open(struct region_store *rs, struct region_safe_link *link)
{
    link->sent = storage_starts(rs->store)->count << START_SHIFT;
    map_init(&link->voters, rs->by_id.seed);
}

void region_safe_link_close(struct region_safe_link *link)
{
    forget_voters(link);
    buf_free(&link->changes);
}
