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
    storm_check_memory(s);
}

/* Runs the simulation for about `ns`, while clients send requests. */
static void play_for(struct storm *s, uint64_t ns)
{
    for (uint64_t end = storm_now(s) + ns; storm_now(s) < end;)
        run_with_clients(s, 2 * MS);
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

static bool hibernates(struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    return find_replica(m, region, &info) && info.leads && info.asleep;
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

static uint64_t election_ns(const struct storm *s)
{
    return s->draw.region.election_ticks * s->draw.region.tick_ms * MS;
}

/* Makes each job of a lane take at least `ns` and at most twice that, until storm_lanes_set() is called. */
static void slow_lane(struct storm_machine *m, enum env_lane_kind kind, uint64_t ns)
{
    sim_world_set_lane_time(m->world, kind, ns, 2 * ns);
}

/* Sets how many log entries of a region all stores keep for members that are behind. Also makes them apply all entries
 * in the APPLY lane, which a scene can make slow. */
static void keep_entries(struct storm *s, uint64_t behind_max)
{
    struct region_config limits = s->draw.region;
    limits.behind_max = behind_max;
    limits.apply_inline_bytes = 1;
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (storm_machine_is_up(&s->machines[i]))
            storm_service_set_limits(&s->machines[i], limits);
}

/* Crashes the machine, unless it is down, and waits until it is up again. Gives up after 2 s. */
static void restart(struct storm *s, struct storm_machine *m)
{
    if (m->world != NULL)
        storm_fault_crash(m, storm_random_scaled(s, 5 * MS, SECOND));
    for (uint64_t end = storm_now(s) + 2 * SECOND; m->world == NULL && storm_now(s) < end;)
        run_with_clients(s, 2 * MS);
}

/* Waits until a member whose log ends at `last` needs a snapshot, because the leader has deleted the next entry.
 * Flushes the leader's engine now and then, so that the leader can shorten its log. Returns false if the entry is still
 * there after `max_ns`. `leader` NULL: the function looks for the leader. */
static bool wait_until_behind(struct storm *s, struct storm_machine *leader, uint64_t region,
                              raft_index last, uint64_t max_ns)
{
    struct region_info info;
    struct err e = { 0 };
    for (uint64_t end = storm_now(s) + max_ns; storm_now(s) < end; play_for(s, 200 * MS))
        if (leader == NULL || !find_replica(leader, region, &info) || !info.leads)
            leader = leader_except(s, region, NULL);
        else if (info.first > last + 1)
            return true;
        else if (storage_flush(leader->storage, &e) != ERR_OK)
            return false; /* its disk has a fault */
    return false;
}

/* Transfers the leadership of the region to the store. Gives up after 5 s. */
static void transfer_to(struct storm *s, struct storm_machine *m, uint64_t region)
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

/* ---- A leader is replaced, and leads again --------------------------------------------------- */

/* Gives a leader that is cut off some log entries that no other member has. Runs the clients until it has appended some
 * writes, but at most for half an election timeout, so that it still leads afterwards. Then often proposes a split. */
static void add_unsent_entries(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    uint64_t end = storm_now(s) + election_ns(s) / 2;
    uint64_t entries_wanted = storm_random(s, 2, s->draw.clients);
    bool splits = storm_chance(s, 70 * PERCENT);
    raft_index last_before = find_replica(m, region, &info) ? info.last : 0;
    while (find_replica(m, region, &info) && info.leads &&
           info.last < last_before + entries_wanted && storm_now(s) < end)
        run_with_clients(s, MS / 2);
    if (splits && find_replica(m, region, &info) && info.leads)
        storm_change_split(s, &(struct storm_leader){ m, info });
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

/* Lets a member miss some entries. Then transfers the leadership to a store that has applied these entries as a
 * follower, and so no longer has them in memory. Returns that store. */
static struct storm_machine *leave_behind(struct storm *s, const struct region_info *info,
                                          struct storm_machine *leader,
                                          const struct storm_machine *member)
{
    struct storm_machine *next = member_except(s, info, leader, member);
    cut_off(s, member, /* from_it_too */ true);
    play_for(s, storm_random_scaled(s, 10 * MS, 200 * MS));
    if (next == NULL)
        return leader;
    transfer_to(s, next, info->id);
    return next;
}

/* Connects a leader that is cut off to a member that is behind. The leader begins to read the missing entries from its
 * log, but is cut off again before it can send them. From now on the member can reach the other stores. */
static void meet_briefly(struct storm *s, struct storm_machine *leader,
                         const struct storm_machine *member)
{
    const struct storm_draw *d = &s->draw;
    uint64_t ns = d->region.heartbeat_ticks * d->region.tick_ms * MS + 4 * d->wire.delay_max_ns;
    if (leader->world != NULL)
        slow_lane(leader, ENV_LANE_READ, ns);
    connect(s, member);
    play_for(s, ns);
    cut_off(s, leader, /* from_it_too */ true);
    if (leader->world != NULL)
        storm_lanes_set(leader);
}

/* Plays a scene: a leader is cut off with log entries that only it has. Another member becomes the leader and replaces
 * these entries. Then the old leader leads again. Sometimes a third member has not got the new entries yet, and
 * sometimes it also lacks older ones. */
static void replace_leader(struct storm *s, const struct storm_leader *l)
{
    const struct region_info info = l->info; /* its range is valid only in this turn */
    struct storm_machine *old = l->machine, *next = NULL, *third = NULL;
    bool lags = storm_chance(s, 50 * PERCENT); /* `third` is behind from the beginning */
    bool crashes = !lags && storm_chance(s, 50 * PERCENT); /* `old` crashes while it is cut off */
    bool misses = lags || storm_chance(s, 50 * PERCENT);   /* `third` gets no entries of `next` */
    bool quiet =
        storm_chance(s, 50 * PERCENT); /* clients begin no requests until `old` leads again */
    if (count_voters(&info) < 3 || !storm_accepts_changes(l) ||
        !storm_clients_focus_on(s, &l->info))
        return;
    if (lags && (third = member_except(s, &info, old, NULL)) != NULL)
        old = leave_behind(s, &info, old, third);
    storm_trace(s, "scene", "region %llu: s%u is cut off with new entries%s",
                (unsigned long long)info.id, (unsigned)old->id, crashes ? ", and crashes" : "");
    cut_off(s, old, /* from_it_too */ true);
    add_unsent_entries(s, old, info.id);
    if (third != NULL)
        meet_briefly(s, old, third);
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
    transfer_to(s, old, info.id);
    if (third != NULL)
        connect(s, third);
    if (quiet)
        check_accepts_changes(s, old, info.id);
    s->quiet = false;
}

/* ---- A member is late ------------------------------------------------------------------------ */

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
    keep_entries(s, storm_random_scaled(s, 2, 20));
    bool is_behind = wait_until_behind(s, leader, info.id, late_info.last, 4 * SECOND);
    if (storm_machine_is_up(leader) && storm_chance(s, 70 * PERCENT)) { /* the connection breaks */
        region_store_unreachable(leader->regions, late->id);
        storm_machine_wake(leader);
    }
    connect(s, late);
    if (!is_behind || !storm_machine_is_up(late))
        return;
    uint64_t log_ns = storm_random_scaled(s, MS, 10 * MS + 8 * s->draw.wire.delay_max_ns);
    uint64_t apply_ns = storm_random_scaled(s, 200 * MS, 2 * SECOND);
    slow_lane(late, ENV_LANE_LOG, log_ns);
    slow_lane(late, ENV_LANE_APPLY, apply_ns);
    sim_world_stall_lane(late->world, ENV_LANE_BULK, storm_random(s, 0, 2 * apply_ns));
    play_for(s, election_ns(s) + 2 * apply_ns);
    if (late->world != NULL)
        storm_lanes_set(late);
}

/* Plays a scene: a member misses many entries, which the leader keeps. It then gets them faster than it can write
 * them, and crashes up to three times before it has caught up. */
static void interrupt_catch_up(struct storm *s, const struct storm_leader *l)
{
    const uint64_t region = l->info.id;
    struct storm_machine *late = member_except(s, &l->info, l->machine, NULL), *leader = l->machine;
    struct region_info ahead, behind; /* the replicas of `leader` and of `late` */
    if (late == NULL || !storm_clients_focus_on(s, &l->info))
        return;
    storm_trace(s, "scene", "region %llu: s%u crashes while it catches up",
                (unsigned long long)region, (unsigned)late->id);
    keep_entries(s, /* all */ UINT32_MAX);
    cut_off(s, late, /* from_it_too */ true);
    play_for(s, storm_random(s, SECOND / 2, 3 * SECOND));
    connect(s, late);
    s->quiet = true;
    for (unsigned i = 0; i < 3 && find_replica(leader, region, &ahead) &&
                         find_replica(late, region, &behind) && behind.last < ahead.last;
         i++) {
        raft_index crash_at = storm_random(s, behind.last + 1, ahead.last);
        uint64_t log_ns = storm_random_scaled(s, 5 * MS, 200 * MS);
        slow_lane(late, ENV_LANE_LOG, log_ns);
        for (uint64_t end = storm_now(s) + 3 * SECOND;
             storm_now(s) < end && find_replica(late, region, &behind) && behind.last < crash_at;)
            run_with_clients(s, 2 * MS);
        play_for(s, storm_random(s, 0, 4 * log_ns));
        restart(s, late);
    }
    s->quiet = false;
}

/* ---- Merges ---------------------------------------------------------------------------------- */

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

/* Takes steps until a merge of the region into its left neighbour has begun. Returns false if it has not after 3 s. */
static bool begin_merge(struct storm *s, uint64_t region)
{
    for (uint64_t end = storm_now(s) + 3 * SECOND; storm_now(s) < end;
         run_with_clients(s, 10 * MS)) {
        const struct storm_leader *l = left_neighbour_of(s, region);
        if (l == NULL)
            continue;
        s->merged.region = 0; /* storm_change_merge() sets it if it proposes the merge */
        storm_change_merge(s, l);
        storm_machine_wake(l->machine);
        if (s->merged.region == l->info.id)
            return true;
    }
    return false;
}

/* Plays a scene: of three neighbours, the right one begins to merge into the middle one. A member misses that, and
 * begins to merge the middle one into the left one. So two regions in a row are fenced. */
static void overlap_merges(struct storm *s, const struct storm_leader *l)
{
    struct storm_machine *leader = l->machine;
    /* two splits of one region make the three neighbours */
    uint64_t left = widest_region_on(s, leader), right = left != 0 ? split_off(s, left) : 0;
    uint64_t middle = right != 0 ? split_off(s, left) : 0;
    struct region_info info;
    if (middle == 0 || (leader = leader_except(s, middle, NULL)) == NULL ||
        !find_replica(leader, middle, &info))
        return;
    struct storm_machine *unaware = member_except(s, &info, leader, NULL);
    if (unaware == NULL)
        return;
    storm_trace(s, "scene", "region %llu: s%u misses that its right neighbour is fenced",
                (unsigned long long)middle, (unsigned)unaware->id);
    transfer_to(s, unaware, left);
    if (!begin_merge(s, right))
        return;
    s->muted = (struct storm_muted){ right, unaware->id };
    if (begin_merge(s, middle))
        play_for(s, storm_random_scaled(s, MS, SECOND));
    s->muted = (struct storm_muted){ 0 };
}

/* The store `unaware` misses the fence, and takes over the left region. So it accepts changes of that region, and
 * removes its replica from the store that leads the fenced one. That store cannot end the merge: it must transfer the
 * leadership to a voter that can. */
void storm_scene_leave_fenced_region(struct storm *s, const struct storm_machine *member)
{
    uint64_t left = widest_region_on(s, member), right = left != 0 ? split_off(s, left) : 0;
    if (right == 0 || !begin_merge(s, right))
        return;
    struct storm_machine *leader = leader_except(s, right, NULL), *unaware = NULL;
    struct storm_leader l;
    if (leader != NULL && find_replica(leader, right, &l.info))
        unaware = member_except(s, &l.info, leader, member);
    if (unaware == NULL)
        return;
    storm_trace(s, "scene", "region %llu leaves s%u, which leads its fenced neighbour",
                (unsigned long long)left, (unsigned)leader->id);
    s->muted = (struct storm_muted){ right, unaware->id };
    transfer_to(s, unaware, left);
    l.machine = unaware;
    for (uint64_t end = storm_now(s) + 3 * SECOND;
         storm_now(s) < end && find_replica(leader, left, &l.info) &&
         find_replica(unaware, left, &l.info);
         run_with_clients(s, 10 * MS)) {
        storm_change_move(s, &l, storm_stores_of(&l.info) & ~(1u << leader->id));
        storm_machine_wake(unaware);
    }
    s->muted = (struct storm_muted){ 0 };
}

/* ---- A crash undoes a snapshot, and merges after it ------------------------------------------- */

/* Merges a region into its left neighbour. Returns the id of the neighbour; 0: the merge was not done in 5 s.
 *
 * When `m` has applied the fence, the first step of the merge, two faults begin. The BULK lane of `m` stalls, so that
 * its engine flushes no more. And `unaware` (NULL: no store) gets no more messages of the neighbour. If they began
 * earlier, they would prevent the merge: it needs all members up to date, and snapshots use the BULK lane too. */
static uint64_t merge_into_left(struct storm *s, uint64_t region, struct storm_machine *m,
                                const struct storm_machine *unaware)
{
    uint64_t left = 0;
    struct region_info info;
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;) {
        const struct storm_leader *l = left_neighbour_of(s, region);
        if (l != NULL) {
            left = l->info.id;
            storm_change_merge(s, l);
            storm_machine_wake(l->machine);
        }
        for (unsigned i = 0; i < 25; i++) {
            run_with_clients(s, 2 * MS);
            if (!find_replica(m, region, &info) || !info.fenced)
                continue;
            sim_world_cancel_stalls(m->world, ENV_LANE_BULK); /* they would add up */
            sim_world_stall_lane(m->world, ENV_LANE_BULK, CUT_NS);
            if (unaware != NULL)
                s->muted = (struct storm_muted){ left, unaware->id };
        }
        /* the merge is done when the neighbour's leader has no replica of the region, and nobody leads the region */
        struct storm_machine *leader = leader_except(s, left, NULL);
        if (leader != NULL && !find_replica(leader, region, &info) &&
            leader_except(s, region, NULL) == NULL)
            return left;
    }
    return 0;
}

/* Returns true if the store is installing a snapshot that has the key. */
static bool is_installing(struct storm_machine *m, struct bytes key)
{
    struct region_info info;
    return storm_machine_is_up(m) && region_info_at(m->regions, key, &info) == ERR_UNAVAILABLE;
}

/* Merges the region into its left neighbour, splits the neighbour again at the same key, and restarts `m`. The member
 * `other` misses the merge, so it can still lead the old region. If `m` has lost the rows of the region, it gets two
 * snapshots: one of the old region, and one of the neighbour. The neighbour's snapshot is delayed, so that it often
 * arrives while `m` installs the snapshot of the old region. */
static void merge_without_a_member(struct storm *s, uint64_t region, struct storm_machine *m)
{
    const struct storm_leader *l = left_neighbour_of(s, region);
    if (l == NULL)
        return;
    struct storm_leader left = *l;
    struct storm_machine *other = member_except(s, &left.info, m, left.machine), *leader;
    if (left.machine == m && other != NULL) {
        transfer_to(s, other, left.info.id);
        left.machine = other;
        other = member_except(s, &left.info, m, left.machine);
    }
    if (other == NULL || merge_into_left(s, region, m, other) == 0)
        return;
    struct bytes key = bytes_from(s->merged.key, s->merged.key_len); /* where the region began */
    if (!find_replica(left.machine, left.info.id, &left.info) ||
        !storm_change_split_at(s, &left, key))
        return;
    storm_machine_wake(left.machine);
    play_for(s, storm_random(s, 4, 12) * s->draw.wire.delay_max_ns);
    restart(s, m);
    if (!storm_machine_is_up(m) || !storm_machine_is_up(left.machine))
        return;
    uint64_t late_ns = storm_random(s, 2 * election_ns(s), 4 * election_ns(s) + 2 * SECOND);
    uint64_t end = storm_now(s) + late_ns;
    sim_world_stall_lane(left.machine->world, ENV_LANE_BULK, late_ns);
    slow_lane(m, ENV_LANE_BULK, storm_random_scaled(s, 2 * MS, 50 * MS));
    s->quiet = true;
    while (storm_now(s) < end && !is_installing(m, key))
        run_with_clients(s, 2 * MS);
    if (is_installing(m, key))
        sim_world_stall_lane(m->world, ENV_LANE_LOG, storm_random(s, late_ns / 2, 2 * late_ns));
    /* Makes the log of the old region grow, by transferring its leadership back and forth. The region is fenced and
     * accepts no writes, but each new leader appends an entry. */
    for (end += 2 * late_ns; storm_now(s) < end; play_for(s, 100 * MS))
        if ((leader = leader_except(s, region, NULL)) != NULL) {
            (void)!region_transfer(leader->regions, region, leader == m ? other->id : m->id, NULL);
            storm_machine_wake(leader);
        }
    s->quiet = false;
}

/* Fails the run if a follower continues to hibernate for long, although its leader on store `m` has crashed. */
static void check_wakes(struct storm *s, struct storm_machine *follower,
                        const struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 3 * election_ns(s) + 3 * SECOND; storm_now(s) < end;
         run_with_clients(s, 2 * MS))
        if (!find_replica(follower, region, &info) || !info.asleep || info.leader_store != m->id)
            return;
    storm_fail(s, "region %llu hibernates on store %u, although its leader has restarted",
               (unsigned long long)region, (unsigned)follower->id);
}

/* Splits the region, lets `m` lead the right half until that hibernates, and restarts `m` so fast that it never counts
 * as lost. `m` flushes nothing, so the crash may take the region's rows from it, and with them the right half. Then `m`
 * does not campaign for the right half. Checks that a follower wakes up nevertheless. */
static void restart_hibernating_leader(struct storm *s, uint64_t region, struct storm_machine *m)
{
    if (!storm_machine_is_up(m))
        return;
    sim_world_stall_lane(m->world, ENV_LANE_BULK, CUT_NS); /* its engine flushes no more */
    uint64_t right = split_off(s, region);
    transfer_to(s, m, right);
    s->quiet = true;
    for (uint64_t end = storm_now(s) + 6 * SECOND; storm_now(s) < end && !hibernates(m, right);)
        run_with_clients(s, 10 * MS);
    play_for(s, s->draw.wire.delay_max_ns); /* until the followers hibernate too */
    struct region_info info;
    struct storm_machine *follower =
        find_replica(m, right, &info) ? member_except(s, &info, m, NULL) : NULL;
    if (follower != NULL) {
        storm_fault_crash(m, /* down_ns */ MS);
        check_wakes(s, follower, m, right);
    }
    s->quiet = false;
}

/* The scene:
 *   1. A split creates a region. The fragile store (damage.c) stays down until it needs a snapshot of this region.
 *   2. The store installs the snapshot. Its engine does not flush the rows.
 *   3. The region is merged into its left neighbour, and often this neighbour into its own left neighbour.
 *   4. The store crashes.
 * So its next start needs the snapshot file of a region that no longer exists on the other stores. In some runs
 * restart_hibernating_leader() may replace steps 3 and 4. */
void storm_scene_undo_snapshot(struct storm *s)
{
    struct storm_machine *m = &s->machines[s->draw.damaged_store - 1];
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
    m->up_at_ns = 0; /* it starts again at the next update */
    if (!is_behind)
        return;
    /* waits until a snapshot has replaced the member's log */
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end; run_with_clients(s, 2 * MS))
        if (find_replica(m, region, &info) && info.first > last + 1)
            break;
    if (s->seed % 20 == 2 &&
        storm_chance(s, 50 * PERCENT)) { /* by the seed, like `draw.single_replicas` */
        restart_hibernating_leader(s, region, m);
        return;
    }
    if (storm_chance(s, 50 * PERCENT))
        merge_without_a_member(s, region, m);
    else
        for (uint64_t n = storm_chance(s, 90 * PERCENT) ? 2 : 1; n > 0 && region != 0; n--)
            region = merge_into_left(s, region, m, /* unaware */ NULL);
    run_with_clients(s, storm_random_scaled(s, MS, 500 * MS));
    restart(s, m);
    s->muted = (struct storm_muted){ 0 };
}

/* ---- A member restarts while its region hibernates -------------------------------------------- */

/* Returns the store of a learner of the region; NULL: it has none. */
static struct storm_machine *learner_of(struct storm *s, const struct region_info *info)
{
    for (size_t i = 0; i < info->peer_count; i++)
        if (info->peers[i].learner)
            return &s->machines[info->peers[i].store - 1];
    return NULL;
}

/* Fails the run if a member that has just started knows no leader for long, while that leader hibernates. After five
 * election timeouts a member without a leader must ask the others, which wakes them. */
static void check_finds_leader(struct storm *s, struct storm_machine *m,
                               struct storm_machine *leader, uint64_t region)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 6 * election_ns(s) + 3 * SECOND; storm_now(s) < end;
         storm_run_for(s, 10 * MS))
        if (!hibernates(leader, region) || !find_replica(m, region, &info) || info.leader_peer != 0)
            return;
    storm_fail(s, "region %llu hibernates, and store %u does not find its leader",
               (unsigned long long)region, (unsigned)m->id);
}

void storm_scene_restart_one(struct storm *s)
{
    storm_leaders_find(s);
    struct storm_leader l = s->leaders[storm_random(s, 0, s->leader_count - 1)];
    struct storm_machine *m = &s->machines[storm_random(s, 0, s->draw.stores - 1)];
    if (learner_of(s, &l.info) == NULL && m != l.machine) {
        /* Gives `m` a learner, with the first step of a move. If `m` has no peer, the region moves to `m`, which adds a
         * learner. If `m` has a voter, the region moves away from `m`, which demotes this voter. */
        storm_change_move(s, &l, storm_stores_of(&l.info) ^ 1u << m->id);
        storm_machine_wake(l.machine);
    } else if (m != l.machine) {
        m = learner_of(s, &l.info);
    }
    storm_run_for(s, SECOND);
    for (uint64_t end = storm_now(s) + 6 * SECOND;
         storm_now(s) < end && !hibernates(l.machine, l.info.id);)
        storm_run_for(s, 100 * MS);
    storm_machine_crash(m, storm_crash_kind(m));
    storm_machines_update(s);
    check_finds_leader(s, m, l.machine, l.info.id);
}

/* ---- Choosing scenes ------------------------------------------------------------------------- */

void storm_scene_play_some(struct storm *s)
{
    static void (*const scenes[])(struct storm *, const struct storm_leader *) = {
        replace_leader, delay_member,   interrupt_catch_up,
        overlap_merges, replace_leader, /* again, because it has many variants */
    };
    for (size_t i = 0; i < sizeof scenes / sizeof *scenes; i++) {
        if (storm_chance(s, 50 * PERCENT))
            continue;
        s->calm = false;
        storm_leaders_find(s);
        scenes[i](s, &s->leaders[storm_random(s, 0, s->leader_count - 1)]);
        storm_fault_end_all(s);
        storm_check_settles(s, "after a scene");
    }
}

void storm_scene(struct storm *s)
{
    storm_leaders_find(s);
    if (s->leader_count == 0)
        return;
    if (s->draw.damaged_store != 0 && storm_chance(s, 70 * PERCENT)) {
        storm_scene_undo_snapshot(s);
        return;
    }
    const struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
    if (s->draw.backlogs)
        interrupt_catch_up(s, l);
    else if (storm_chance(s, s->draw.late_ppm))
        delay_member(s, l);
    else
        replace_leader(s, l);
}
