/* Damage to the files of engines: bad blocks in any family, and engines that lose their newest batches or do not open.
 *
 * A region needs one whole replica whose log the others can continue. So during the storm one store at a time is
 * damaged, and regions keep STORM_VOTERS_MIN voters (change.c). A scene damages two stores, while the third one lags.
 * No client may get DATA_LOSS while a whole replica is at hand (op.c), and no store is at rest before it is whole again
 * (check.c). Healing wipes out mistakes, so it is often delayed, and the rows are compared before it. */
#include "scene_parts.h"

#include "base/codec.h"
#include "storage/damage.h"
#include "storage/engine_mem.h"
#include "storage/rows.h"
#include "storage/waiting.h"

/* Returns the bound of a bad block: any key of a client, of a transaction or of a region's records may lie beyond
 * it. */
static struct bytes draw_bound(struct storm *s, enum engine_family family, uint8_t room[16])
{
    uint8_t *at = room;
    if (family == ENGINE_SESSIONS || family == ENGINE_RAFT_STATE) {
        store_u64_be(room, storm_random(s, 1, s->last_region + 1));
        return bytes_from(room, 8);
    }
    if (family == ENGINE_META)
        put_u8(&at, 't'); /* tombstones */
    store_u32_be(at, s->txns != NULL && storm_chance(s, 80 * PERCENT) ? STORM_TXN_NS : 1);
    at += 4;
    if (load_u32_be(at - 4) == 1)
        storm_key_text((unsigned)storm_random(s, 0, s->draw.keys), (char *)at);
    else
        snprintf((char *)at, 8, "%c", (char)storm_random(s, 'a', 'z'));
    return bytes_from(room, (size_t)(at - room) + strlen((const char *)at));
}

static enum engine_family draw_family(struct storm *s)
{
    if (storm_chance(s, 50 * PERCENT))
        return storm_chance(s, 50 * PERCENT) ? ENGINE_DEFAULT : ENGINE_CAS;
    return (enum engine_family)storm_random(s, 0, ENGINE_FAMILIES - 1);
}

/* A store that loses the states of its regions needs their copy, which a shortage may take from it for a while
 * (docs/internals/decisions/0019-damage-becomes-a-hole.md). */
static bool has_saved_metas(struct storm_machine *m)
{
    uint64_t size;
    bool is_dir;
    return m->shortage_until == 0 &&
           env_stat(m->env, "/store/REGIONS", &is_dir, &size, NULL) == ERR_OK;
}

static void add_bad_block(struct storm_machine *m)
{
    struct storm *s = m->storm;
    uint8_t room[2][16];
    enum engine_family family = draw_family(s);
    if (family == ENGINE_RAFT_STATE && !has_saved_metas(m))
        family = ENGINE_DEFAULT;
    struct bytes start = draw_bound(s, family, room[0]), end = draw_bound(s, family, room[1]);
    if (bytes_compare(start, end) >= 0)
        *(storm_chance(s, 50 * PERCENT) ? &start : &end) = (struct bytes){ 0 };
    storm_trace(s, "fault", "s%u has a bad block in %s", (unsigned)m->id,
                engine_family_name(family));
    s->result->counts.bad_blocks++;
    m->is_damaged = true;
    (void)!engine_mem_damage(storage_engine(m->storage), family, start, end, NULL);
}

/* Crashes the machine, and ruins its engine's file. */
static void ruin_engine(struct storm_machine *m)
{
    static const char path[] = "/store/db/CURRENT";
    struct storm *s = m->storm;
    if (m->io_errors_until != 0 || !has_saved_metas(m))
        return;
    storm_fault_crash(m, /* down_ns */ 0);
    storm_trace(s, "fault", "s%u has lost its engine", (unsigned)m->id);
    s->result->counts.lost_engines++;
    m->is_damaged = true;
    (void)!sim_disk_truncate_file(m->disk, path, storm_random(s, 0, 7));
}

static bool has_bad_block(struct storm_machine *m)
{
    uint64_t size;
    bool is_dir;
    return env_stat(m->env, "/store/db/BAD", &is_dir, &size, NULL) != ERR_NOT_FOUND;
}

bool storm_is_whole(struct storm_machine *m)
{
    if (m->regions == NULL || sim_world_crashed(m->world))
        return !m->is_damaged;
    if (storage_has_holes(m->storage) || storage_has_met_damage(m->storage))
        return false;
    if (m->is_damaged && !has_bad_block(m) && !engine_mem_compact(storage_engine(m->storage)))
        m->is_damaged = false;
    return !m->is_damaged;
}

void storm_bad_blocks_step(struct storm *s, uint64_t step_ns)
{
    if (s->draw.bad_block_every_ns == 0 ||
        prng_below(&s->prng, s->draw.bad_block_every_ns) >= step_ns)
        return;
    struct storm_machine *m = storm_machine_random(s), *damaged = NULL;
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (!storm_is_whole(&s->machines[i]))
            damaged = &s->machines[i];
    if (m == NULL || (damaged != NULL && m != damaged))
        return;
    if (damaged == NULL && storm_chance(s, 50 * PERCENT))
        s->heals_at_ns = storm_now(s) + storm_random(s, 0, 10 * SECOND);
    if (damaged != NULL && storm_chance(s, 70 * PERCENT))
        (void)engine_mem_compact(storage_engine(m->storage));
    else if (storm_chance(s, 15 * PERCENT))
        ruin_engine(m);
    else
        add_bad_block(m);
}

void storm_bad_blocks_update(struct storm_machine *m)
{
    struct storm *s = m->storm;
    if (!storm_machine_is_up(m))
        return;
    if (s->calm && m->is_damaged)
        (void)engine_mem_compact(storage_engine(m->storage));
    if (!storage_has_met_damage(m->storage) || m->stopped ||
        (!s->calm && storm_chance(s, 90 * PERCENT))) /* a node first hands over its leaders */
        return;
    storm_trace(s, "fault", "s%u has met damage, and restarts", (unsigned)m->id);
    m->up_at_ns = storm_now(s);
    storm_machine_stop(m);
}

/* ---- The rows that are left ---- */

struct pair {
    struct storm_machine *damaged, *whole;
    bool differs;
};

static bool compare_key(void *user, struct bytes key, bool raw, bool versioned)
{
    struct pair *p = user;
    for (unsigned cas = !raw; cas <= (unsigned)versioned; cas++) {
        struct buf value[2] = { 0 };
        uint64_t version[2] = { 0 };
        bool is_read = true;
        for (unsigned i = 0; i < 2; i++) {
            err_t rc = storage_read((i == 0 ? p->damaged : p->whole)->storage, cas,
                                    load_u32_be(key.data), bytes_from(key.data + 4, key.len - 4),
                                    /* cached_only */ false, &version[i], &value[i], NULL);
            is_read = is_read && (rc == ERR_OK || rc == ERR_NOT_FOUND);
        }
        p->differs |= is_read && (version[0] != version[1] ||
                                  !bytes_equal(buf_bytes(&value[0]), buf_bytes(&value[1])));
        buf_free(&value[0]);
        buf_free(&value[1]);
    }
    return true;
}

/* True if no job may be changing the replica's rows. */
static bool stands_still(const struct region_info *info)
{
    return info->applied == info->committed && !info->fenced;
}

static void compare_replica(void *user, const struct region_info *info)
{
    struct pair *p = user;
    struct storage_range keys = { info->start, info->end, info->end_unbounded, info->id };
    struct region_info other;
    struct digest ours, theirs;
    if (!stands_still(info) || !scene_find_replica(p->whole, info->id, &other) ||
        !stands_still(&other) || other.applied != info->applied)
        return;
    if (info->damaged)
        (void)!storage_each_key(p->whole->storage, &keys, compare_key, p, NULL);
    else
        p->differs = storage_digest_range(p->damaged->storage, &keys, &ours, NULL) == ERR_OK &&
                     storage_digest_range(p->whole->storage, &keys, &theirs, NULL) == ERR_OK &&
                     !digest_equal(&ours, &theirs);
    if (p->differs)
        storm_fail(p->whole->storm, "region %llu differs on stores %u and %u outside of holes",
                   (unsigned long long)info->id, (unsigned)p->damaged->id, (unsigned)p->whole->id);
}

void storm_bad_blocks_check(struct storm *s)
{
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++) {
        /* bad blocks are left for the store to meet */
        if (!m->is_damaged || !storm_machine_is_up(m) || !storm_chance(s, 10 * PERCENT) ||
            has_bad_block(m))
            continue;
        struct pair p = { .damaged = m, .whole = storm_machine_random(s) };
        if (p.whole != NULL && !p.whole->is_damaged)
            region_each(m->regions, compare_replica, &p);
    }
}

/* ---- Two damaged stores ---- */

/* Meanwhile the two flush their engines, so that logs could be shortened, and sometimes crash. */
static void stay_damaged(struct storm *s, struct storm_machine *two[2], uint64_t ns)
{
    for (uint64_t end = storm_now(s) + ns; storm_now(s) < end; scene_play_for(s, ns / 100)) {
        struct storm_machine *m = two[storm_random(s, 0, 1)];
        storm_bad_blocks_check(s);
        if (storm_chance(s, 20 * PERCENT))
            storm_change_step(s);
        if (!storm_machine_is_up(m) || !storm_chance(s, 10 * PERCENT))
            continue;
        (void)!storage_flush(m->storage, NULL);
        if (storm_chance(s, 20 * PERCENT))
            storm_fault_crash(m, 5 * MS);
    }
}

void storm_scene_damage_two(struct storm *s)
{
    storm_leaders_find(s);
    const struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
    struct storm_machine *second = scene_member_except(s, &l->info, l->machine, NULL),
                         *whole = scene_member_except(s, &l->info, l->machine, second);
    struct storm_machine *two[] = { l->machine, second };
    if (whole == NULL)
        return;
    storm_trace(s, "scene", "s%u and s%u are damaged, and s%u lags", (unsigned)two[0]->id,
                (unsigned)two[1]->id, (unsigned)whole->id);
    for (unsigned i = 0; i < 2; i++) {
        add_bad_block(two[i]);
        (void)engine_mem_compact(storage_engine(two[i]->storage));
    }
    s->calm = false;
    s->draw.scene_every_ns = 0; /* other scenes have faults of their own */
    s->lacks_whole = storm_chance(s, 60 * PERCENT);
    if (s->lacks_whole) { /* for so long that the two serve as the last resort */
        s->heals_at_ns = UINT64_MAX;
        scene_play_for(s, 2 * SECOND);
        stay_damaged(s, two, 3 * SECOND);
        s->heals_at_ns = 0;
    }
    scene_cut_off(s, whole, /* from_it_too */ true);
    scene_play_for(s, (s->lacks_whole ? 70 : storm_random_scaled(s, 1, 30)) * scene_election_ns(s));
    if (s->lacks_whole) {
        scene_keep_entries(s, /* behind_max */ 1);
        stay_damaged(s, two, 4 * SECOND);
    }
    scene_connect(s, whole);
    scene_play_for(s, 20 * scene_election_ns(s));
    storm_fault_end_all(s);
}

/* ---- The only replica ---- */

/* Returns false if the region still has another member after some seconds. */
static bool leave_alone(struct storm *s, struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    for (unsigned i = 0; i < 200 && scene_find_replica(m, region, &info); i++) {
        if (info.peer_count == 1)
            return true;
        const struct region_peer_info *p = &info.peers[info.peers[0].store == m->id];
        struct region_peer_change change = { p->voter ? RAFT_CC_LEARNER : RAFT_CC_REMOVE, p->id,
                                             0 };
        (void)!region_change_peers(m->regions, region,
                                   (struct region_epoch){ info.conf_ver, info.version }, &change,
                                   /* count */ 1, NULL);
        scene_play_for(s, 20 * MS);
    }
    return false;
}

struct census {
    unsigned alone, alone_and_whole, shared, shared_and_damaged, replaying;
};

static void count_replica(void *user, const struct region_info *info)
{
    struct census *c = user;
    bool is_alone = info->peer_count == 1;
    c->alone += is_alone;
    c->alone_and_whole += is_alone && !info->damaged;
    c->shared += !is_alone;
    c->shared_and_damaged += !is_alone && info->damaged;
    c->replaying += !info->leads || info->last_term != info->term || info->applied < info->last;
}

static struct census census_of(struct storm_machine *m)
{
    struct census c = { 0 };
    if (storm_machine_is_up(m))
        region_each(m->regions, count_replica, &c);
    return c;
}

static void crash_briefly(struct storm_machine *m)
{
    if (m->world != NULL)
        storm_fault_crash(m, 5 * MS);
}

/* The store crashes at any moment of its starts. The checks after the scene find a row that is lost. */
static void crash_some(struct storm *s, struct storm_machine *m)
{
    while (storm_chance(s, 60 * PERCENT)) {
        crash_briefly(m);
        sim_disk_stop_at(m->disk, sim_disk_effects(m->disk) + storm_random_scaled(s, 1, 300));
        scene_play_for(s, storm_random_scaled(s, 10 * MS, SECOND));
    }
    sim_disk_stop_at(m->disk, /* never */ 0);
}

void storm_scene_lose_only_replica(struct storm *s)
{
    storm_leaders_find(s);
    const struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
    struct storm_machine *m = l->machine;
    uint64_t region = l->info.id;
    if (storm_chance(s, 50 * PERCENT)) { /* the engine mostly lacks this split */
        uint64_t right = scene_split_off(s, region);
        region = right != 0 && storm_chance(s, 70 * PERCENT) ? right : region;
        scene_transfer_to(s, m, region);
    }
    if (!leave_alone(s, m, region))
        return;
    scene_play_for(s, 3 * s->draw.region.limits.maintenance_ms * MS +
                          3 * SECOND); /* saves the metas */
    if (census_of(m).shared == 0 || !has_saved_metas(m))
        return;
    struct region_info info;
    if (scene_find_replica(m, region, &info))
        (void)storm_clients_focus_on(s, &info);
    s->calm = false;
    scene_play_for(s, storm_random_scaled(s, 10 * MS, 500 * MS)); /* writes that only the log has */
    storm_trace(s, "scene", "s%u cannot open the only replica of region %llu", (unsigned)m->id,
                (unsigned long long)region);
    crash_briefly(m);
    sim_disk_withhold(m->disk, "/store/db/CURRENT", ERR_NOT_FOUND);
    s->result->counts.lost_engines++;
    s->lacks_whole = m->is_damaged = true;
    crash_some(s, m);
    storm_fault_end_all(s); /* lost messages could delay the healing for good */
    struct census c;
    for (uint64_t end = storm_now(s) + 600 * SECOND;
         (c = census_of(m)).shared == 0 || c.shared_and_damaged > 0; scene_play_for(s, 100 * MS))
        if (storm_now(s) > end)
            storm_fail(s, "region %llu keeps its store from healing", (unsigned long long)region);
    if (c.alone == 0 || c.alone_and_whole > 0 || storage_waiting_path(m->storage) == NULL)
        storm_fail(s, "region %llu does not wait for its files", (unsigned long long)region);
    (void)scene_split_off(s, region); /* it must refuse, or its rows would not fit any more */
    scene_play_for(s, storm_random_scaled(s, 10 * MS, 5 * SECOND));
    if (m->world != NULL && storm_chance(s, 75 * PERCENT)) {
        storm_trace(s, "fault", "s%u loses all that it has not synced", (unsigned)m->id);
        m->up_at_ns = storm_now(s);
        storm_machine_crash(m, SIM_CRASH_LOSE);
    }
    sim_disk_return_files(m->disk);
    s->calm = false;
    crash_some(s, m);
    storm_fault_end_all(s);
}

/* Each crash empties the cache of rows, and brings the files back: the start could apply a refused write. */
static void fail_reads(struct storm *s, struct storm_machine *m)
{
    s->quiet = true;
    crash_briefly(m);
    scene_play_for(s, 200 * MS);
    s->quiet = false;
    struct census c = census_of(m);
    if (c.alone == 0 || c.shared > 0 || c.replaying > 0)
        return;
    storm_trace(s, "scene", "s%u cannot read versioned rows", (unsigned)m->id);
    engine_mem_fail_reads(storage_engine(m->storage), 1u << ENGINE_CAS);
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 20 * MS); /* so that writes share an entry */
    storm_clients_write_now(s);
    scene_play_for(s, storm_random_scaled(s, 10 * MS, 300 * MS));
    if (storm_chance(s, 50 * PERCENT))
        crash_briefly(m);
    else if (storm_machine_is_up(m))
        engine_mem_fail_reads(storage_engine(m->storage), /* families */ 0);
    scene_play_for(s, 100 * MS);
}

void storm_scene_fail_shared_reads(struct storm *s)
{
    storm_leaders_find(s);
    struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
    struct storm_machine *m = l->machine;
    uint64_t region = l->info.id;
    if (!storm_clients_focus_on(s, &l->info))
        return;
    s->calm = false;
    for (unsigned round = 0; round < 4; round++) {
        s->quiet = true;
        crash_briefly(m);
        scene_play_for(s, 5 * scene_election_ns(s));
        scene_transfer_to(s, m, region);
        s->quiet = false;
        m->may_fail_to_apply = storm_machine_is_up(m);
        if (!m->may_fail_to_apply)
            continue;
        storm_trace(s, "scene", "s%u leads, and cannot read versioned rows", (unsigned)m->id);
        engine_mem_fail_reads(storage_engine(m->storage), 1u << ENGINE_CAS);
        storm_clients_write_now(s);
        scene_play_for(s, 300 * MS);
        crash_briefly(m);
        m->may_fail_to_apply = false;
    }
    storm_fault_end_all(s);
}

void storm_scene_fail_reads(struct storm *s)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        if (!leave_alone(s, s->leaders[i].machine, s->leaders[i].info.id))
            return;
        storm_leaders_find(s);
    }
    storm_check_settles(s, "after all regions were left with one replica");
    s->calm = false;
    storm_leaders_find(s);
    for (unsigned round = 0; round < 20 && s->leader_count > 0; round++, storm_leaders_find(s)) {
        const struct storm_leader *l = &s->leaders[storm_random(s, 0, s->leader_count - 1)];
        if (storm_clients_focus_on(s, &l->info))
            fail_reads(s, l->machine);
    }
    storm_fault_end_all(s);
}
