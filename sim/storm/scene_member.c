/* Scenes in which one member makes no progress for some seconds, while the others change the region. Random faults
 * mostly end before anything depends on them. */
#include "scene_parts.h"

/* Stops the store cleanly, or crashes it. It starts again when the scene ends. */
static void take_down(struct storm *s, struct storm_machine *m, uint32_t clean_ppm)
{
    if (!storm_machine_is_up(m))
        return;
    if (storm_chance(s, clean_ppm)) {
        storm_trace(s, "fault", "s%u stops", (unsigned)m->id);
        storm_machine_stop(m);
    } else {
        storm_fault_crash(m, /* down_ns */ MS);
    }
}

/* Waits until the store has applied the fence of the region. Gives up after 1 s. */
static void wait_for_fence(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + SECOND;
         storm_now(s) < end && scene_find_replica(m, region, &info) && !info.fenced;)
        scene_run_with_clients(s, MS / 2);
}

/* Takes steps that move the region away from the store, until that is done or `end_ns` has come. */
static void move_away(struct storm *s, uint64_t region, const struct storm_machine *m,
                      uint64_t end_ns)
{
    struct storm_leader l;
    for (; storm_now(s) < end_ns; scene_run_with_clients(s, 10 * MS)) {
        l.machine = scene_leader_except(s, region, NULL);
        if (l.machine == NULL || !scene_find_replica(l.machine, region, &l.info) ||
            (storm_stores_of(&l.info) >> m->id & 1) == 0)
            return;
        storm_change_move(s, &l, storm_stores_of(&l.info) & ~(1u << m->id));
        storm_machine_wake(l.machine);
    }
}

/* Takes steps that give the region a voter on the store and leave it no learner. Gives up after 5 s. */
static void move_to(struct storm *s, uint64_t region, const struct storm_machine *m)
{
    struct storm_leader l;
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 10 * MS)) {
        l.machine = scene_leader_except(s, region, NULL);
        if (l.machine == NULL || !scene_find_replica(l.machine, region, &l.info) ||
            ((storm_stores_of(&l.info) >> m->id & 1) != 0 && scene_learner_of(s, &l.info) == NULL))
            return;
        storm_change_move(s, &l, storm_stores_of(&l.info) | 1u << m->id);
        storm_machine_wake(l.machine);
    }
}

/* ---- Its engine hangs during merges ---------------------------------------------------------- */

void storm_scene_hang_during_merges(struct storm *s, const struct storm_leader *l)
{
    struct storm_machine *leader = l->machine;
    /* two splits of one region make three neighbours */
    uint64_t left = scene_widest_region_on(s, leader);
    uint64_t right = left != 0 ? scene_split_off(s, left) : 0;
    uint64_t middle = right != 0 ? scene_split_off(s, left) : 0;
    struct region_info info;
    if (middle == 0 || (leader = scene_leader_except(s, left, NULL)) == NULL ||
        !scene_find_replica(leader, left, &info))
        return;
    struct storm_machine *m = scene_member_except(s, &info, leader, NULL);
    if (m == NULL || !scene_begin_merge(s, middle))
        return;
    storm_trace(s, "scene", "region %llu: the engine of s%u hangs during two merges",
                (unsigned long long)left, (unsigned)m->id);
    scene_keep_entries(s, storm_random_scaled(s, 2, 1000));
    if (storm_chance(s, 70 * PERCENT))
        wait_for_fence(s, m, middle);
    if (!storm_machine_is_up(m))
        return;
    uint64_t hangs_ns = storm_random(s, 2 * SECOND, 8 * SECOND), end = storm_now(s) + hangs_ns;
    sim_world_stall_lane(m->world, ENV_LANE_APPLY, hangs_ns);
    s->quiet = storm_chance(s, 50 * PERCENT);
    scene_begin_merge(s, right);
    scene_play_for(s, storm_random_scaled(s, 10 * MS, 2 * SECOND));
    if (storm_chance(s, 50 * PERCENT))
        scene_split_off(s, left);
    if (storm_chance(s, 50 * PERCENT))
        move_away(s, left, m, end);
    while (storm_now(s) < end)
        scene_run_with_clients(s, 2 * MS);
    if (storm_chance(s, 50 * PERCENT))
        scene_restart(s, m);
    s->quiet = false;
}

/* ---- It misses a merge ----------------------------------------------------------------------- */

void storm_scene_miss_merge(struct storm *s, const struct storm_leader *l)
{
    uint64_t left = scene_widest_region_on(s, l->machine);
    uint64_t right = left != 0 ? scene_split_off(s, left) : 0;
    struct storm_machine *leader = right != 0 ? scene_leader_except(s, left, NULL) : NULL, *m;
    struct region_info info;
    if (leader == NULL || !scene_find_replica(leader, left, &info) ||
        scene_count_voters(&info) < 3 ||
        (m = scene_member_except(s, &info, leader, NULL)) == NULL || !scene_begin_merge(s, right))
        return;
    storm_trace(s, "scene", "region %llu: s%u misses a merge", (unsigned long long)left,
                (unsigned)m->id);
    wait_for_fence(s, m, right);
    if (!scene_find_replica(m, left, &info))
        return;
    const raft_index last = info.last;
    scene_cut_off(s, m, /* from_it_too */ false);
    scene_keep_entries(s, storm_random_scaled(s, 2, 20));
    for (uint64_t end = storm_now(s) + 2 * SECOND;
         storm_now(s) < end && scene_find_replica(leader, right, &info);)
        scene_run_with_clients(s, 2 * MS);
    if (storm_chance(s, 60 * PERCENT))
        scene_split_off(s, left);
    if (scene_find_replica(leader, left, &info))
        storm_clients_focus_on(s, &info);
    scene_wait_until_behind(s, leader, left, last, 4 * SECOND);
    scene_connect(s, m);
    /* now the member gets snapshots, which a crash may undo */
    s->quiet = true;
    for (uint64_t end = storm_now(s) + 3 * SECOND;
         storm_now(s) < end && (!scene_find_replica(m, left, &info) || info.last == last);)
        scene_run_with_clients(s, 2 * MS);
    scene_play_for(s, storm_random_scaled(s, MS, SECOND));
    if (storm_chance(s, 60 * PERCENT))
        take_down(s, m, /* clean_ppm */ 10 * PERCENT);
    s->quiet = false;
}

/* ---- Its recovery waits for a snapshot file -------------------------------------------------- */

/* Drops the messages of the region to the member until it needs a snapshot. Returns true if it has installed one. */
static bool cause_snapshot(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    if (!scene_find_replica(m, region, &info) || !storm_clients_focus_on(s, &info))
        return false;
    const raft_index last = info.last;
    s->muted = (struct storm_muted){ region, m->id };
    bool is_behind = scene_wait_until_behind(s, /* leader */ NULL, region, last, 6 * SECOND);
    s->muted = (struct storm_muted){ 0 };
    for (uint64_t end = storm_now(s) + 5 * SECOND; is_behind && storm_now(s) < end;
         scene_run_with_clients(s, 2 * MS))
        if (scene_find_replica(m, region, &info) && info.first > last + 1)
            return true;
    return false;
}

/* Returns a wide region of which the fragile store is a follower; 0: there is none. Only that store flushes rarely
 * enough for a crash to undo snapshots. */
static uint64_t follow_on_fragile_store(struct storm *s, const struct storm_leader *l)
{
    if (s->draw.damaged_store == 0)
        return 0;
    struct storm_machine *m = &s->machines[s->draw.damaged_store - 1], *other;
    struct region_info info;
    uint64_t region = scene_widest_region_on(s, l->machine);
    move_to(s, region, m);
    if (!scene_find_replica(m, region, &info) ||
        (other = scene_member_except(s, &info, m, NULL)) == NULL)
        return 0;
    scene_transfer_to(s, other, region);
    scene_keep_entries(s, s->draw.region.behind_max); /* an earlier scene may have changed that */
    return region;
}

static bool wait_for_replica(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 30 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 10 * MS))
        if (scene_find_replica(m, region, &info))
            return true;
    return false;
}

void storm_scene_resume_snapshot(struct storm *s, const struct storm_leader *l)
{
    uint64_t left = follow_on_fragile_store(s, l);
    if (left == 0)
        return;
    struct storm_machine *m = &s->machines[s->draw.damaged_store - 1];
    if (!storm_machine_is_up(m) || storage_flush(m->storage, NULL) != ERR_OK)
        return;
    s->muted = (struct storm_muted){ left, m->id };
    uint64_t right = scene_split_off_last_key(s, left);
    s->quiet = right != 0 && cause_snapshot(s, m, left);
    s->muted = (struct storm_muted){ 0 };
    if (s->quiet && wait_for_replica(s, m, right)) {
        storm_trace(s, "scene", "region %llu: s%u resumes its snapshot", (unsigned long long)right,
                    (unsigned)m->id);
        s->muted = (struct storm_muted){ right, m->id };
        m->files_wait = true;
        scene_restart(s, m);
        m->files_wait = false;
        sim_marks_aim(s->home, ENV_MARK_SNAPSHOT_RESUMED, prng_u64(&s->prng),
                      &s->result->counts.marks);
        (void)wait_for_replica(s, m, right);
        sim_marks_end(s->home);
        s->muted = (struct storm_muted){ 0 };
    }
    s->quiet = false;
}

/* A store repeats splits before it serves, unless their region waits for a snapshot file. So only in this case do
 * messages arrive while its regions are older than they were before the crash. */
void storm_scene_recover_late(struct storm *s, const struct storm_leader *l)
{
    uint64_t whole = follow_on_fragile_store(s, l);
    if (whole == 0)
        return;
    struct storm_machine *m = &s->machines[s->draw.damaged_store - 1];
    struct region_info info;
    uint64_t right = scene_split_off_last_key(s, whole);
    if (right == 0 || !cause_snapshot(s, m, whole))
        return;
    scene_keep_entries(s, /* all */ UINT32_MAX); /* another snapshot would repair a wrong state */
    uint64_t middle = scene_split_off_last_key(s, whole);
    if (middle == 0 || !scene_begin_merge(s, right))
        return;
    storm_trace(s, "scene", "region %llu: s%u repeats a snapshot, a split and a merge late",
                (unsigned long long)whole, (unsigned)m->id);
    s->quiet = true;
    wait_for_fence(s, m, right);
    if (storm_chance(s, 80 * PERCENT))
        s->muted = (struct storm_muted){ middle, m->id };
    scene_play_for(s, SECOND);
    m->files_wait = true;
    scene_restart(s, m);
    m->files_wait = false;
    if (storm_machine_is_up(m)) {
        scene_keep_entries(s, /* all */ UINT32_MAX);
        scene_slow_lane(m, ENV_LANE_APPLY, storm_random_scaled(s, 200 * MS, 2 * SECOND));
    }
    for (uint64_t end = storm_now(s) + 20 * SECOND;
         storm_now(s) < end && !scene_find_replica(m, whole, &info);)
        scene_run_with_clients(s, 10 * MS);
    /* the placement driver may report at any moment of the recovery that the right region has ended */
    uint64_t report_every_ns = storm_random_scaled(s, 50 * MS, 500 * MS);
    for (uint64_t end = storm_now(s) + storm_random(s, 5 * SECOND, 15 * SECOND); storm_now(s) < end;
         scene_play_for(s, report_every_ns))
        storm_change_delete_removed(s);
    scene_keep_entries(s, s->draw.region.behind_max);
    s->muted = (struct storm_muted){ 0 };
    s->quiet = false;
}

/* ---- A half of a split leaves it ------------------------------------------------------------- */

void storm_scene_leave_after_split(struct storm *s, const struct storm_leader *l)
{
    enum { READS_ARE_LATE, RESTARTS, ENGINE_HANGS, TROUBLES };
    uint64_t trouble = storm_random(s, 0, TROUBLES - 1), left;
    struct storm_machine *m = l->machine;
    struct region_info info;
    if (trouble != READS_ARE_LATE && (m = scene_member_except(s, &l->info, m, NULL)) == NULL)
        return;
    if ((left = scene_widest_region_on(s, m)) == 0 || !scene_find_replica(m, left, &info) ||
        !storm_clients_focus_on(s, &info))
        return;
    storm_trace(s, "scene", "region %llu is split, and a half leaves s%u", (unsigned long long)left,
                (unsigned)m->id);
    if (trouble == READS_ARE_LATE) {
        scene_transfer_to(s, m, left);
        if (storm_machine_is_up(m))
            sim_world_set_lane_delay(m->world, ENV_LANE_READ, 100 * PERCENT, 4 * SECOND);
        scene_play_for(s, 200 * MS);
    }
    s->quiet = trouble == RESTARTS; /* writes would make the engine flush */
    uint64_t right = scene_split_off(s, left);
    scene_play_for(s, 4 * s->draw.wire.delay_max_ns);
    if (trouble == RESTARTS)
        scene_restart(s, m);
    if (trouble == ENGINE_HANGS && storm_machine_is_up(m)) {
        scene_keep_entries(s, m->behind_max != 0 ? m->behind_max : UINT32_MAX);
        sim_world_stall_lane(m->world, ENV_LANE_APPLY, storm_random(s, 2 * SECOND, 8 * SECOND));
        scene_play_for(s, 100 * MS);
    }
    uint64_t leaving = right != 0 && storm_chance(s, 50 * PERCENT) ? right : left;
    uint64_t end = storm_now(s) + 5 * SECOND;
    move_away(s, leaving, m, end);
    while (storm_now(s) < end && scene_find_replica(m, leaving, &info))
        scene_run_with_clients(s, 2 * MS);
    scene_play_for(s, storm_random_scaled(s, MS, SECOND));
    if (trouble != READS_ARE_LATE)
        take_down(s, m, /* clean_ppm */ trouble == ENGINE_HANGS ? 70 * PERCENT : 0);
    s->quiet = false;
}

/* ---- The leader is busy ---------------------------------------------------------------------- */

void storm_scene_add_two_learners(struct storm *s, const struct storm_leader *l)
{
    struct region_peer_change changes[2];
    struct region_epoch epoch = { l->info.conf_ver, l->info.version };
    struct storm_machine *leader = l->machine;
    unsigned count = 0;
    for (uint64_t store = 1; store <= s->draw.stores && count < 2; store++)
        if ((storm_stores_of(&l->info) >> store & 1) == 0)
            changes[count++] =
                (struct region_peer_change){ RAFT_CC_LEARNER, ++s->last_peer, store };
    if (count < 2 ||
        region_change_peers(leader->regions, l->info.id, epoch, changes, count, NULL) != ERR_OK)
        return;
    storm_trace(s, "scene", "region %llu gets two learners while s%u is busy",
                (unsigned long long)l->info.id, (unsigned)leader->id);
    storm_machine_wake(leader);
    /* the leader's turns are so far apart that it gets all responses to a message in one turn */
    uint64_t turn_ns = 2 * s->draw.wire.delay_max_ns + MS;
    for (uint64_t end = storm_now(s) + SECOND; storm_now(s) < end && leader->world != NULL;) {
        sim_world_freeze(leader->world, turn_ns);
        scene_run_with_clients(s, turn_ns + MS / 10);
    }
}

/* ---- Its disk is full ------------------------------------------------------------------------ */

/* Returns true if a write of the store's log waits for the end of a shortage. */
static bool log_waits(const struct storm_machine *m)
{
    const struct region_stats *stats = region_stats(m->regions);
    return stats->disk_full && stats->sync_began != 0 &&
           env_now(m->env) - stats->sync_began >
               m->storm->draw.lanes[ENV_LANE_LOG].job_max_ns + 2 * MS;
}

void storm_scene_fill_disk(struct storm *s, const struct storm_leader *l)
{
    static const enum sim_fault kinds[] = { SIM_FAULT_FULL, SIM_FAULT_INODE, SIM_FAULT_DESCRIPTOR };
    const uint64_t region = l->info.id;
    struct storm_machine *m = scene_member_except(s, &l->info, l->machine, NULL);
    struct region_info before, info;
    /* small values would not fill a segment in time */
    if (m == NULL || s->draw.value_max < 256 || !storm_clients_focus_on(s, &l->info))
        return;
    enum sim_fault kind = kinds[storm_random(s, 0, 2)];
    storm_trace(s, "scene", "region %llu: s%u has no room (%s) until its log is full",
                (unsigned long long)region, (unsigned)m->id, sim_fault_name(kind));
    s->result->counts.shortages++;
    storm_disk_exhaust(m, kind, storm_random_scaled(s, 512, 64 << 10), CUT_NS);
    uint64_t end = storm_now(s) + 6 * SECOND;
    while (storm_now(s) < end && storm_machine_is_up(m) && !log_waits(m))
        scene_run_with_clients(s, MS / 2);
    if (!scene_find_replica(m, region, &before))
        return;
    /* waits for a later entry, which may be small enough for the rest of the segment */
    while (storm_now(s) < end && scene_find_replica(m, region, &info) && info.last == before.last)
        scene_run_with_clients(s, MS / 2);
    if (storm_chance(s, 80 * PERCENT))
        take_down(s, m, /* clean_ppm */ 90 * PERCENT);
}
