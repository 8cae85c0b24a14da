/* Scenes: sequences of events that random steps rarely cause, because each event must come soon after the one before. A
 * scene is about one region and its members. How long each part takes is random, and some parts are left out at random.
 * Clients send requests meanwhile. */
#include "scene_parts.h"

/* ---- A leader is replaced, and leads again --------------------------------------------------- */

/* Gives a leader that is cut off some log entries that no other member has. Runs the clients until it has appended some
 * writes, but at most for half an election timeout, so that it still leads afterwards. Then often proposes a split. */
static void add_unsent_entries(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    uint64_t end = storm_now(s) + scene_election_ns(s) / 2;
    uint64_t entries_wanted = storm_random(s, 2, s->draw.clients);
    bool splits = storm_chance(s, 70 * PERCENT);
    raft_index last_before = scene_find_replica(m, region, &info) ? info.last : 0;
    while (scene_find_replica(m, region, &info) && info.leads &&
           info.last < last_before + entries_wanted && storm_now(s) < end)
        scene_run_with_clients(s, MS / 2);
    if (splits && scene_find_replica(m, region, &info) && info.leads)
        storm_change_split(s, &(struct storm_leader){ m, info });
}

/* Lets a member miss some entries. Then transfers the leadership to a store that has applied these entries as a
 * follower, and so no longer has them in memory. Returns that store. */
static struct storm_machine *leave_behind(struct storm *s, const struct region_info *info,
                                          struct storm_machine *leader,
                                          const struct storm_machine *member)
{
    struct storm_machine *next = scene_member_except(s, info, leader, member);
    scene_cut_off(s, member, /* from_it_too */ true);
    scene_play_for(s, storm_random_scaled(s, 10 * MS, 200 * MS));
    if (next == NULL)
        return leader;
    scene_transfer_to(s, next, info->id);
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
        scene_slow_lane(leader, ENV_LANE_READ, ns);
    scene_connect(s, member);
    scene_play_for(s, ns);
    scene_cut_off(s, leader, /* from_it_too */ true);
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
    if (scene_count_voters(&info) < 3 || !storm_accepts_changes(l) ||
        !storm_clients_focus_on(s, &l->info))
        return;
    if (lags && (third = scene_member_except(s, &info, old, NULL)) != NULL)
        old = leave_behind(s, &info, old, third);
    storm_trace(s, "scene", "region %llu: s%u is cut off with new entries%s",
                (unsigned long long)info.id, (unsigned)old->id, crashes ? ", and crashes" : "");
    scene_cut_off(s, old, /* from_it_too */ true);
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
        scene_run_with_clients(s, MS / 2);
        next = scene_leader_except(s, info.id, old);
    }
    if (misses && next != NULL && (third = scene_member_except(s, &info, old, next)) != NULL)
        scene_cut_off(s, third, /* from_it_too */ true);
    scene_run_with_clients(s, storm_random_scaled(s, MS, 500 * MS));
    /* the old leader returns, and the new one replaces its entries */
    scene_connect(s, old);
    scene_run_with_clients(s, storm_random_scaled(s, 10 * MS, SECOND));
    scene_transfer_to(s, old, info.id);
    if (third != NULL)
        scene_connect(s, third);
    if (quiet)
        scene_check_accepts_changes(s, old, info.id);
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
    struct storm_machine *late = scene_member_except(s, &info, l->machine, NULL),
                         *leader = l->machine;
    if (late == NULL || !storm_accepts_changes(l) || !storm_clients_focus_on(s, &l->info) ||
        !storm_change_split(s, l))
        return;
    storm_trace(s, "scene", "region %llu: s%u gets a split late", (unsigned long long)info.id,
                (unsigned)late->id);
    storm_machine_wake(leader);
    /* waits until the log of the member has grown, by the entry of the split */
    for (uint64_t end = storm_now(s) + SECOND; storm_now(s) < end; storm_run_for(s, MS / 20))
        if (!scene_find_replica(late, info.id, &late_info) || late_info.last > info.last)
            break;
    scene_cut_off(s, late, /* from_it_too */ false);
    scene_keep_entries(s, storm_random_scaled(s, 2, 20));
    bool is_behind = scene_wait_until_behind(s, leader, info.id, late_info.last, 4 * SECOND);
    if (storm_machine_is_up(leader) && storm_chance(s, 70 * PERCENT)) { /* the connection breaks */
        region_store_unreachable(leader->regions, late->id);
        storm_machine_wake(leader);
    }
    scene_connect(s, late);
    if (!is_behind || !storm_machine_is_up(late))
        return;
    uint64_t log_ns = storm_random_scaled(s, MS, 10 * MS + 8 * s->draw.wire.delay_max_ns);
    uint64_t apply_ns = storm_random_scaled(s, 200 * MS, 2 * SECOND);
    scene_slow_lane(late, ENV_LANE_LOG, log_ns);
    scene_slow_lane(late, ENV_LANE_APPLY, apply_ns);
    sim_world_stall_lane(late->world, ENV_LANE_BULK, storm_random(s, 0, 2 * apply_ns));
    scene_play_for(s, scene_election_ns(s) + 2 * apply_ns);
    if (late->world != NULL)
        storm_lanes_set(late);
}

/* Plays a scene: a member misses many entries, which the leader keeps. It then gets them faster than it can write
 * them, and crashes up to three times before it has caught up. */
static void interrupt_catch_up(struct storm *s, const struct storm_leader *l)
{
    const uint64_t region = l->info.id;
    struct storm_machine *late = scene_member_except(s, &l->info, l->machine, NULL),
                         *leader = l->machine;
    struct region_info ahead, behind; /* the replicas of `leader` and of `late` */
    if (late == NULL || !storm_clients_focus_on(s, &l->info))
        return;
    storm_trace(s, "scene", "region %llu: s%u crashes while it catches up",
                (unsigned long long)region, (unsigned)late->id);
    scene_keep_entries(s, /* all */ UINT32_MAX);
    scene_cut_off(s, late, /* from_it_too */ true);
    scene_play_for(s, storm_random(s, SECOND / 2, 3 * SECOND));
    scene_connect(s, late);
    s->quiet = true;
    for (unsigned i = 0; i < 3 && scene_find_replica(leader, region, &ahead) &&
                         scene_find_replica(late, region, &behind) && behind.last < ahead.last;
         i++) {
        raft_index crash_at = storm_random(s, behind.last + 1, ahead.last);
        uint64_t log_ns = storm_random_scaled(s, 5 * MS, 200 * MS);
        scene_slow_lane(late, ENV_LANE_LOG, log_ns);
        for (uint64_t end = storm_now(s) + 3 * SECOND; storm_now(s) < end &&
                                                       scene_find_replica(late, region, &behind) &&
                                                       behind.last < crash_at;)
            scene_run_with_clients(s, 2 * MS);
        scene_play_for(s, storm_random(s, 0, 4 * log_ns));
        scene_restart(s, late);
    }
    s->quiet = false;
}

/* ---- Merges ---------------------------------------------------------------------------------- */

/* Plays a scene: of three neighbours, the right one begins to merge into the middle one. A member misses that, and
 * begins to merge the middle one into the left one. So two regions in a row are fenced. */
static void overlap_merges(struct storm *s, const struct storm_leader *l)
{
    struct storm_machine *leader = l->machine;
    /* two splits of one region make the three neighbours */
    uint64_t left = scene_widest_region_on(s, leader),
             right = left != 0 ? scene_split_off(s, left) : 0;
    uint64_t middle = right != 0 ? scene_split_off(s, left) : 0;
    struct region_info info;
    if (middle == 0 || (leader = scene_leader_except(s, middle, NULL)) == NULL ||
        !scene_find_replica(leader, middle, &info))
        return;
    struct storm_machine *unaware = scene_member_except(s, &info, leader, NULL);
    if (unaware == NULL)
        return;
    storm_trace(s, "scene", "region %llu: s%u misses that its right neighbour is fenced",
                (unsigned long long)middle, (unsigned)unaware->id);
    scene_transfer_to(s, unaware, left);
    if (!scene_begin_merge(s, right))
        return;
    s->muted = (struct storm_muted){ right, unaware->id };
    if (scene_begin_merge(s, middle))
        scene_play_for(s, storm_random_scaled(s, MS, SECOND));
    s->muted = (struct storm_muted){ 0 };
}

/* Transfers the leadership of the region to the peer before that of `member`. A leader that gives its leadership to
 * the next voter then tries `member` first. */
static void transfer_to_previous(struct storm *s, uint64_t region,
                                 const struct storm_machine *member)
{
    struct storm_machine *leader = scene_leader_except(s, region, NULL);
    struct region_info info;
    if (leader == NULL || !scene_find_replica(leader, region, &info))
        return;
    for (size_t i = 0; i < info.peer_count; i++)
        if (info.peers[(i + 1) % info.peer_count].store == member->id)
            scene_transfer_to(s, &s->machines[info.peers[i].store - 1], region);
}

/* The store `unaware` misses the fence, and takes over the left region. So it accepts changes of that region, and
 * removes its replica from the store that leads the fenced one. That store cannot end the merge: it must transfer the
 * leadership to a voter that can. */
void storm_scene_leave_fenced_region(struct storm *s, const struct storm_machine *member)
{
    uint64_t left = scene_widest_region_on(s, member),
             right = left != 0 ? scene_split_off(s, left) : 0;
    if (right != 0 && storm_chance(s, 80 * PERCENT))
        transfer_to_previous(s, left, member);
    if (right == 0 || !scene_begin_merge(s, right))
        return;
    struct storm_machine *leader = scene_leader_except(s, right, NULL), *unaware = NULL;
    struct storm_leader l;
    if (leader != NULL && scene_find_replica(leader, right, &l.info))
        unaware = scene_member_except(s, &l.info, leader, member);
    if (unaware == NULL)
        return;
    storm_trace(s, "scene", "region %llu leaves s%u, which leads its fenced neighbour",
                (unsigned long long)left, (unsigned)leader->id);
    s->muted = (struct storm_muted){ right, unaware->id };
    scene_transfer_to(s, unaware, left);
    l.machine = unaware;
    for (uint64_t end = storm_now(s) + 3 * SECOND;
         storm_now(s) < end && scene_find_replica(leader, left, &l.info) &&
         scene_find_replica(unaware, left, &l.info);
         scene_run_with_clients(s, 10 * MS)) {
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
        const struct storm_leader *l = scene_left_neighbour_of(s, region);
        if (l != NULL) {
            left = l->info.id;
            storm_change_merge(s, l);
            storm_machine_wake(l->machine);
        }
        for (unsigned i = 0; i < 25; i++) {
            scene_run_with_clients(s, 2 * MS);
            if (!scene_find_replica(m, region, &info) || !info.fenced)
                continue;
            sim_world_cancel_stalls(m->world, ENV_LANE_BULK); /* they would add up */
            sim_world_stall_lane(m->world, ENV_LANE_BULK, CUT_NS);
            if (unaware != NULL)
                s->muted = (struct storm_muted){ left, unaware->id };
        }
        /* the merge is done when the neighbour's leader has no replica of the region, and nobody leads the region */
        struct storm_machine *leader = scene_leader_except(s, left, NULL);
        if (leader != NULL && !scene_find_replica(leader, region, &info) &&
            scene_leader_except(s, region, NULL) == NULL)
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
    const struct storm_leader *l = scene_left_neighbour_of(s, region);
    if (l == NULL)
        return;
    struct storm_leader left = *l;
    struct storm_machine *other = scene_member_except(s, &left.info, m, left.machine), *leader;
    if (left.machine == m && other != NULL) {
        scene_transfer_to(s, other, left.info.id);
        left.machine = other;
        other = scene_member_except(s, &left.info, m, left.machine);
    }
    if (other == NULL || merge_into_left(s, region, m, other) == 0)
        return;
    struct bytes key = bytes_from(s->merged.key, s->merged.key_len); /* where the region began */
    if (!scene_find_replica(left.machine, left.info.id, &left.info) ||
        !storm_change_split_at(s, &left, key))
        return;
    storm_machine_wake(left.machine);
    scene_play_for(s, storm_random(s, 4, 12) * s->draw.wire.delay_max_ns);
    scene_restart(s, m);
    if (!storm_machine_is_up(m) || !storm_machine_is_up(left.machine))
        return;
    uint64_t late_ns =
        storm_random(s, 2 * scene_election_ns(s), 4 * scene_election_ns(s) + 2 * SECOND);
    uint64_t end = storm_now(s) + late_ns;
    sim_world_stall_lane(left.machine->world, ENV_LANE_BULK, late_ns);
    scene_slow_lane(m, ENV_LANE_BULK, storm_random_scaled(s, 2 * MS, 50 * MS));
    s->quiet = true;
    while (storm_now(s) < end && !is_installing(m, key))
        scene_run_with_clients(s, 2 * MS);
    if (is_installing(m, key))
        sim_world_stall_lane(m->world, ENV_LANE_LOG, storm_random(s, late_ns / 2, 2 * late_ns));
    /* Makes the log of the old region grow, by transferring its leadership back and forth. The region is fenced and
     * accepts no writes, but each new leader appends an entry. */
    for (end += 2 * late_ns; storm_now(s) < end; scene_play_for(s, 100 * MS))
        if ((leader = scene_leader_except(s, region, NULL)) != NULL) {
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
    for (uint64_t end = storm_now(s) + 3 * scene_election_ns(s) + 3 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 2 * MS))
        if (!scene_find_replica(follower, region, &info) || !info.asleep ||
            info.leader_store != m->id)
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
    uint64_t right = scene_split_off(s, region);
    scene_transfer_to(s, m, right);
    s->quiet = true;
    for (uint64_t end = storm_now(s) + 6 * SECOND;
         storm_now(s) < end && !scene_hibernates(m, right);)
        scene_run_with_clients(s, 10 * MS);
    scene_play_for(s, s->draw.wire.delay_max_ns); /* until the followers hibernate too */
    struct region_info info;
    struct storm_machine *follower =
        scene_find_replica(m, right, &info) ? scene_member_except(s, &info, m, NULL) : NULL;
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
    uint64_t whole = scene_widest_region_on(s, m),
             region = whole != 0 ? scene_split_off(s, whole) : 0;
    struct region_info info;
    if (region == 0)
        return;
    scene_split_off(s, whole); /* now the region has two left neighbours on the same stores */
    if (!scene_find_replica(m, region, &info) || !storm_clients_focus_on(s, &info))
        return;
    storm_trace(s, "scene", "region %llu: s%u gets a snapshot, and a crash undoes it",
                (unsigned long long)region, (unsigned)m->id);
    raft_index last = info.last;
    storm_fault_crash(m, CUT_NS);
    bool is_behind = scene_wait_until_behind(s, /* leader */ NULL, region, last, 10 * SECOND);
    m->up_at_ns = 0; /* it starts again at the next update */
    if (!is_behind)
        return;
    /* waits until a snapshot has replaced the member's log */
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 2 * MS))
        if (scene_find_replica(m, region, &info) && info.first > last + 1)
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
    scene_run_with_clients(s, storm_random_scaled(s, MS, 500 * MS));
    scene_restart(s, m);
    s->muted = (struct storm_muted){ 0 };
}

/* ---- A member restarts while its region hibernates -------------------------------------------- */

/* Fails the run if a member that has just started knows no leader for long, while that leader hibernates. After five
 * election timeouts a member without a leader must ask the others, which wakes them. */
static void check_finds_leader(struct storm *s, struct storm_machine *m,
                               struct storm_machine *leader, uint64_t region)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 6 * scene_election_ns(s) + 3 * SECOND; storm_now(s) < end;
         storm_run_for(s, 10 * MS))
        if (!scene_hibernates(leader, region) || !scene_find_replica(m, region, &info) ||
            info.leader_peer != 0)
            return;
    storm_fail(s, "region %llu hibernates, and store %u does not find its leader",
               (unsigned long long)region, (unsigned)m->id);
}

void storm_scene_restart_one(struct storm *s)
{
    storm_leaders_find(s);
    struct storm_leader l = s->leaders[storm_random(s, 0, s->leader_count - 1)];
    struct storm_machine *m = &s->machines[storm_random(s, 0, s->draw.stores - 1)];
    if (scene_learner_of(s, &l.info) == NULL && m != l.machine) {
        /* Gives `m` a learner, with the first step of a move. If `m` has no peer, the region moves to `m`, which adds a
         * learner. If `m` has a voter, the region moves away from `m`, which demotes this voter. */
        storm_change_move(s, &l, storm_stores_of(&l.info) ^ 1u << m->id);
        storm_machine_wake(l.machine);
    } else if (m != l.machine) {
        m = scene_learner_of(s, &l.info);
    }
    storm_run_for(s, SECOND);
    for (uint64_t end = storm_now(s) + 6 * SECOND;
         storm_now(s) < end && !scene_hibernates(l.machine, l.info.id);)
        storm_run_for(s, 100 * MS);
    storm_machine_crash(m, storm_crash_kind(m));
    storm_machines_update(s);
    check_finds_leader(s, m, l.machine, l.info.id);
}

/* ---- Choosing scenes ------------------------------------------------------------------------- */

void storm_scene_play_some(struct storm *s)
{
    static void (*const scenes[])(struct storm *, const struct storm_leader *) = {
        replace_leader,
        delay_member,
        interrupt_catch_up,
        overlap_merges,
        replace_leader, /* again, because it has many variants */
        storm_scene_miss_merge,
        storm_scene_recover_late, /* three times, because few runs have a fragile store */
        storm_scene_recover_late,
        storm_scene_recover_late,
        storm_scene_resume_snapshot,
        storm_scene_resume_snapshot,
        storm_scene_fill_disk,
        storm_scene_overtake_snapshot,
        storm_scene_stall_copy,
        storm_scene_vote_late,
        storm_scene_respond_late,
        storm_scene_answer_late,
        storm_scene_lead_in_vain,
        storm_scene_miss_split,
        /* the following ones change the peers of regions, so they would hinder the scenes above */
        storm_scene_hang_during_merges,
        storm_scene_leave_after_split,
        storm_scene_read_beside_deposed,
        storm_scene_add_two_learners,
        storm_scene_remove_idle_learner,
        storm_scene_swap_idle_voter,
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
