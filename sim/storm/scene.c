/* Scenes: sequences of events that random steps rarely cause, because each event must come soon after the one before. A
 * scene is about one region and its members. How long each part takes is random, and some parts are left out at random.
 * Clients send requests meanwhile. */
#include "storm_int.h"

#define CUT_NS (60 * SECOND) /* longer than a scene */

/* ---- Parts of scenes ------------------------------------------------------------------------- */

static bool find_replica(struct storm_machine *m, uint64_t region, struct region_info *ret)
{
    return storm_machine_is_up(m) && region_info(m->regions, region, ret) == ERR_OK;
}

/* Runs the simulation for `ns`. Then starts machines that are due, and lets idle clients send requests. */
static void run_with_clients(struct storm *s, uint64_t ns)
{
    storm_run_for(s, ns);
    storm_machines_update(s);
    storm_clients_step(s);
}

/* Drops all messages to the store; with `from_it_too`, also those that it sends. */
static void cut_off(struct storm *s, const struct storm_machine *m, bool from_it_too)
{
    for (uint64_t i = 1; i <= s->draw.stores; i++) {
        storm_wire_cut(s, i, m->id, CUT_NS);
        if (from_it_too)
            storm_wire_cut(s, m->id, i, CUT_NS);
    }
}

/* Restores the links between the store and all others. */
static void connect(struct storm *s, const struct storm_machine *m)
{
    for (uint64_t i = 1; i <= s->draw.stores; i++) {
        storm_wire_cut(s, i, m->id, 0);
        storm_wire_cut(s, m->id, i, 0);
    }
}

/* Returns a store that leads the region and is not `other`; NULL: there is none. */
static struct storm_machine *leader_except(struct storm *s, uint64_t region,
                                           const struct storm_machine *other)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        if (s->leaders[i].info.id == region && s->leaders[i].machine != other)
            return s->leaders[i].machine;
    return NULL;
}

/* Returns a member of the region that is up, and is neither `a` nor `b`; NULL: there is none. */
static struct storm_machine *member_except(struct storm *s, const struct region_info *info,
                                           const struct storm_machine *a,
                                           const struct storm_machine *b)
{
    for (size_t i = 0; i < info->peer_count; i++) {
        struct storm_machine *m = &s->machines[info->peers[i].store - 1];
        if (m != a && m != b && storm_machine_is_up(m))
            return m;
    }
    return NULL;
}

static unsigned count_voters(const struct region_info *info)
{
    unsigned n = 0;
    for (size_t i = 0; i < info->peer_count; i++)
        n += info->peers[i].voter;
    return n;
}

/* Waits until the leader of the region has deleted the entry after `last`. Returns false if that has not happened after
 * `max_ns`. `leader` NULL: it is not known. */
static bool wait_until_behind(struct storm *s, struct storm_machine *leader, uint64_t region,
                              raft_index last, uint64_t max_ns)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + max_ns; storm_now(s) < end; run_with_clients(s, 2 * MS))
        if (leader == NULL || !find_replica(leader, region, &info) || !info.leads)
            leader = leader_except(s, region, NULL);
        else if (info.first > last + 1)
            return true;
    return false;
}

/* ---- A leader is replaced, and leads again --------------------------------------------------- */

/* Waits until a leader that is cut off has some log entries that no other member has: writes of clients, and often a
 * split. Gives up after 2 s. */
static void add_unsent_entries(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    uint64_t end = storm_now(s) + 2 * SECOND, entries_wanted = storm_random(s, 2, s->draw.clients);
    bool splits = storm_chance(s, 700000);
    raft_index last_before = find_replica(m, region, &info) ? info.last : 0;
    while (find_replica(m, region, &info) && info.leads &&
           info.last < last_before + entries_wanted && storm_now(s) < end)
        run_with_clients(s, MS / 2);
    if (splits && find_replica(m, region, &info) && info.leads)
        storm_change_split(s, &(struct storm_leader){ m, info });
}

/* Transfers the leadership of the region back to the store. Gives up after 5 s. */
static void lead_again(struct storm *s, struct storm_machine *m, uint64_t region)
{
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;) {
        struct storm_machine *leader = leader_except(s, region, m);
        if (leader == NULL)
            return;
        (void)!region_transfer(leader->regions, region, m->id, NULL);
        storm_machine_wake(leader);
        for (unsigned i = 0; i < 100 && leader_except(s, region, m) != NULL; i++)
            run_with_clients(s, 2 * MS);
    }
}

/* Fails the run if the store refuses changes of the region for 4 s, although it leads the region and has applied its
 * whole log. A fenced region may refuse them. */
static void check_accepts_changes(struct storm *s, struct storm_machine *m, uint64_t region)
{
    static const uint64_t refusal_max_ns = 4 * SECOND;
    struct region_info info;
    for (uint64_t end = storm_now(s) + refusal_max_ns; storm_now(s) < end;
         storm_run_for(s, 10 * MS))
        if (!find_replica(m, region, &info) || !region_leads(m->regions, region, NULL) ||
            info.fenced || info.applied != info.last ||
            storm_accepts_changes(&(struct storm_leader){ m, info }))
            return;
    storm_fail(s, "region %llu takes no changes, although store %u has applied its whole log",
               (unsigned long long)region, (unsigned)m->id);
}

/* Plays a scene: a leader is cut off with log entries that only it has. Another member becomes the leader and replaces
 * these entries. Then the old leader leads again. Sometimes a third member has not got the new entries yet. */
static void replace_leader(struct storm *s, const struct storm_leader *l)
{
    const struct region_info info = l->info; /* its range is valid only in this turn */
    struct storm_machine *old = l->machine, *next = NULL, *third = NULL;
    bool crashes = storm_chance(s, 500000);
    bool misses = storm_chance(s, 500000); /* the third member gets no entries for a while */
    bool quiet = storm_chance(s, 500000);  /* clients begin no requests until `old` leads again */
    if (count_voters(&info) < 3 || !storm_accepts_changes(l) ||
        !storm_clients_focus_on(s, &l->info))
        return;
    storm_trace(s, "scene", "region %llu: s%u is cut off with new entries%s",
                (unsigned long long)info.id, (unsigned)old->id, crashes ? ", and crashes" : "");
    cut_off(s, old, /* from_it_too */ true);
    add_unsent_entries(s, old, info.id);
    if (crashes && storm_machine_is_up(old)) {
        old->up_at_ns = storm_now(s) + storm_random_scaled(s, MS, 500 * MS);
        storm_machine_crash(old, storm_crash_kind(old));
    }
    s->quiet = quiet;
    /* waits until another member leads */
    for (uint64_t end = storm_now(s) + 10 * SECOND; next == NULL && storm_now(s) < end;) {
        run_with_clients(s, MS / 2);
        next = leader_except(s, info.id, old);
    }
    if (misses && next != NULL && (third = member_except(s, &info, old, next)) != NULL)
        cut_off(s, third, /* from_it_too */ true);
    run_with_clients(s, storm_random_scaled(s, MS, 500 * MS));
    /* the old leader returns, and the new one replaces its entries */
    connect(s, old);
    run_with_clients(s, storm_random_scaled(s, 10 * MS, SECOND));
    lead_again(s, old, info.id);
    if (third != NULL)
        connect(s, third);
    if (quiet)
        check_accepts_changes(s, old, info.id);
    s->quiet = false;
}

/* ---- A member is late ------------------------------------------------------------------------ */

/* Makes each job of a lane take at least `ns` and at most twice that, until storm_lanes_set() is called. */
static void slow_lane(struct storm_machine *m, enum env_lane_kind kind, uint64_t ns)
{
    sim_world_set_lane_time(m->world, kind, ns, 2 * ns);
}

/* Plays a scene: a member gets the log entry of a split, and is cut off before it learns that the entry is committed.
 * When the leader has deleted the entries after it, the member is connected again: it slowly applies the split, and
 * meanwhile the snapshot that it now needs arrives. */
static void delay_member(struct storm *s, const struct storm_leader *l)
{
    const struct region_info info = l->info; /* its range is valid only in this turn */
    struct region_info late_info = { 0 };
    struct storm_machine *late = member_except(s, &info, l->machine, NULL), *leader = l->machine;
    if (late == NULL || !storm_accepts_changes(l) || !storm_clients_focus_on(s, &l->info) ||
        !storm_change_split(s, l))
        return;
    storm_trace(s, "scene", "region %llu: s%u gets a split late", (unsigned long long)info.id,
                (unsigned)late->id);
    storm_machine_wake(leader);
    /* waits until the log of the member has grown, by the entry of the split */
    for (uint64_t end = storm_now(s) + SECOND; storm_now(s) < end; storm_run_for(s, MS / 20))
        if (!find_replica(late, info.id, &late_info) || late_info.last > info.last)
            break;
    cut_off(s, late, /* from_it_too */ false);
    wait_until_behind(s, leader, info.id, late_info.last, 5 * SECOND);
    if (storm_machine_is_up(late)) {
        slow_lane(late, ENV_LANE_LOG, storm_random_scaled(s, MS, 100 * MS));
        slow_lane(late, ENV_LANE_APPLY, storm_random_scaled(s, 100 * MS, 2 * SECOND));
    }
    connect(s, late);
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;)
        run_with_clients(s, 2 * MS);
    if (late->world != NULL)
        storm_lanes_set(late);
}

/* ---- A crash undoes a snapshot, and merges after it ------------------------------------------- */

/* Returns the id of the region with the most keys, of those with a replica on the store; 0: none has two keys. Changes
 * which keys clients use. */
static uint64_t widest_region_on(struct storm *s, const struct storm_machine *m)
{
    uint64_t widest = 0;
    unsigned keys = 0;
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct region_info *info = &s->leaders[i].info;
        if ((storm_stores_of(info) >> m->id & 1) != 0 && storm_clients_focus_on(s, info) &&
            s->key_count > keys) {
            widest = info->id;
            keys = s->key_count;
        }
    }
    return widest;
}

/* Splits the region, and waits until the right half has a leader. Returns the id of that half; 0: the split was not
 * done in 2 s. */
static uint64_t split_off(struct storm *s, uint64_t region)
{
    uint64_t right = 0;
    for (uint64_t end = storm_now(s) + 2 * SECOND; storm_now(s) < end;
         run_with_clients(s, 2 * MS)) {
        if (right != 0 && leader_except(s, right, NULL) != NULL)
            return right;
        struct storm_leader l = { .machine = leader_except(s, region, NULL) };
        if (right != 0 || l.machine == NULL || !find_replica(l.machine, region, &l.info))
            continue;
        if (!storm_clients_focus_on(s, &l.info))
            return 0;
        if (storm_change_split(s, &l))
            right = s->last_region;
        storm_machine_wake(l.machine);
    }
    return 0;
}

/* Returns the left neighbour of a region; NULL: there is none, or one of the two has no leader. */
static const struct storm_leader *left_neighbour_of(struct storm *s, uint64_t region)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        for (unsigned k = 0; k < s->leader_count && s->leaders[i].info.id == region; k++)
            if (!s->leaders[k].info.end_unbounded &&
                bytes_equal(s->leaders[k].info.end, s->leaders[i].info.start))
                return &s->leaders[k];
    return NULL;
}

/* Stalls the flushes of the store, if it has applied the fence of the region. That must not happen earlier: snapshots
 * need the same lane, and a merge begins only when all members are up to date. */
static void stall_if_fenced(struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    if (find_replica(m, region, &info) && info.fenced)
        sim_world_stall_lane(m->world, ENV_LANE_BULK, CUT_NS);
}

/* Merges a region into its left neighbour, and keeps `m` from flushing that. Returns the id of the neighbour; 0: the
 * merge was not done in 5 s. */
static uint64_t merge_into_left(struct storm *s, uint64_t region, struct storm_machine *m)
{
    uint64_t left = 0;
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;) {
        const struct storm_leader *l = left_neighbour_of(s, region);
        if (l != NULL) {
            left = l->info.id;
            storm_change_merge(s, l);
            storm_machine_wake(l->machine);
        }
        for (unsigned i = 0; i < 25; i++) {
            run_with_clients(s, 2 * MS);
            stall_if_fenced(m, region);
        }
        struct storm_machine *leader = leader_except(s, left, NULL);
        struct region_info info;
        if (leader != NULL && !find_replica(leader, region, &info) &&
            leader_except(s, region, NULL) == NULL)
            return left;
    }
    return 0;
}

/* The member is down until it needs a snapshot of a new region. After that snapshot its engine flushes no more. The
 * region is merged into its left neighbour, and often that one into the next. Then the member crashes. So its start
 * needs the snapshot file (damage.c) of a region that has ended on the other stores. */
void storm_scene_undo_snapshot(struct storm *s)
{
    struct storm_machine *m = &s->machines[s->draw.fragile - 1];
    uint64_t whole = widest_region_on(s, m), region = whole != 0 ? split_off(s, whole) : 0;
    struct region_info info;
    if (region == 0)
        return;
    split_off(s, whole); /* now the region has two left neighbours on the same stores */
    if (!find_replica(m, region, &info) || !storm_clients_focus_on(s, &info))
        return;
    storm_trace(s, "scene", "region %llu: s%u gets a snapshot, and a crash undoes it",
                (unsigned long long)region, (unsigned)m->id);
    raft_index last = info.last;
    storm_fault_crash(m, CUT_NS);
    bool is_behind = wait_until_behind(s, /* leader */ NULL, region, last, 10 * SECOND);
    m->up_at_ns = 0;
    if (!is_behind)
        return;
    /* waits until a snapshot has replaced the member's log */
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end; run_with_clients(s, 2 * MS))
        if (find_replica(m, region, &info) && info.first > last + 1)
            break;
    for (uint64_t n = storm_chance(s, 700000) ? 2 : 1; n > 0 && region != 0; n--)
        region = merge_into_left(s, region, m);
    run_with_clients(s, storm_random_scaled(s, MS, 500 * MS));
    if (m->world != NULL)
        storm_fault_crash(m, storm_random_scaled(s, 5 * MS, SECOND));
    for (uint64_t end = storm_now(s) + 2 * SECOND; m->world == NULL && storm_now(s) < end;)
        run_with_clients(s, 2 * MS);
}

void storm_scene(struct storm *s)
{
    storm_leaders_find(s);
    if (s->leader_count == 0)
        return;
    if (s->draw.fragile != 0 && storm_chance(s, 700000)) {
        storm_scene_undo_snapshot(s);
        return;
    }
    const struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
    if (storm_chance(s, s->draw.late_ppm))
        delay_member(s, l);
    else
        replace_leader(s, l);
}
