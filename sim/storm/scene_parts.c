/* See scene_parts.h. */
#include "scene_parts.h"

bool scene_find_replica(struct storm_machine *m, uint64_t region, struct region_info *ret)
{
    return storm_machine_is_up(m) && region_info(m->regions, region, ret) == ERR_OK;
}

void scene_run_with_clients(struct storm *s, uint64_t ns)
{
    storm_run_for(s, ns);
    storm_machines_update(s);
    storm_clients_step(s);
    storm_check_memory(s);
}

void scene_play_for(struct storm *s, uint64_t ns)
{
    for (uint64_t end = storm_now(s) + ns; storm_now(s) < end;)
        scene_run_with_clients(s, 2 * MS);
}

void scene_cut_off(struct storm *s, const struct storm_machine *m, bool from_it_too)
{
    for (uint64_t i = 1; i <= s->draw.stores; i++) {
        storm_wire_cut(s, i, m->id, CUT_NS);
        if (from_it_too)
            storm_wire_cut(s, m->id, i, CUT_NS);
    }
}

void scene_connect(struct storm *s, const struct storm_machine *m)
{
    for (uint64_t i = 1; i <= s->draw.stores; i++) {
        storm_wire_cut(s, i, m->id, 0);
        storm_wire_cut(s, m->id, i, 0);
    }
}

bool scene_hibernates(struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    return scene_find_replica(m, region, &info) && info.leads && info.asleep;
}

struct storm_machine *scene_leader_except(struct storm *s, uint64_t region,
                                          const struct storm_machine *other)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        if (s->leaders[i].info.id == region && s->leaders[i].machine != other)
            return s->leaders[i].machine;
    return NULL;
}

struct storm_machine *scene_member_except(struct storm *s, const struct region_info *info,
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

unsigned scene_count_voters(const struct region_info *info)
{
    unsigned n = 0;
    for (size_t i = 0; i < info->peer_count; i++)
        n += info->peers[i].voter;
    return n;
}

uint64_t scene_election_ns(const struct storm *s)
{
    return s->draw.region.election_ticks * s->draw.region.tick_ms * MS;
}

void scene_slow_lane(struct storm_machine *m, enum env_lane_kind kind, uint64_t ns)
{
    sim_world_set_lane_time(m->world, kind, ns, 2 * ns);
}

void scene_keep_entries(struct storm *s, uint64_t behind_max)
{
    struct region_config limits = s->draw.region;
    limits.behind_max = behind_max;
    limits.apply_inline_bytes = 1;
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (storm_machine_is_up(&s->machines[i]))
            storm_service_set_limits(&s->machines[i], limits);
}

void scene_restart(struct storm *s, struct storm_machine *m)
{
    if (m->world != NULL)
        storm_fault_crash(m, storm_random_scaled(s, 5 * MS, SECOND));
    for (uint64_t end = storm_now(s) + 2 * SECOND; m->world == NULL && storm_now(s) < end;)
        scene_run_with_clients(s, 2 * MS);
}

bool scene_wait_until_behind(struct storm *s, struct storm_machine *leader, uint64_t region,
                             raft_index last, uint64_t max_ns)
{
    struct region_info info;
    struct err e = { 0 };
    for (uint64_t end = storm_now(s) + max_ns; storm_now(s) < end; scene_play_for(s, 200 * MS))
        if (leader == NULL || !scene_find_replica(leader, region, &info) || !info.leads)
            leader = scene_leader_except(s, region, NULL);
        else if (info.first > last + 1)
            return true;
        else if (storage_flush(leader->storage, &e) != ERR_OK)
            return false; /* its disk has a fault */
    return false;
}

void scene_transfer_to(struct storm *s, struct storm_machine *m, uint64_t region)
{
    for (uint64_t end = storm_now(s) + 5 * SECOND; storm_now(s) < end;) {
        struct storm_machine *leader = scene_leader_except(s, region, m);
        if (leader == NULL)
            return;
        (void)!region_transfer(leader->regions, region, m->id, NULL);
        storm_machine_wake(leader);
        for (unsigned i = 0; i < 100 && scene_leader_except(s, region, m) != NULL; i++)
            scene_run_with_clients(s, 2 * MS);
    }
}

uint64_t scene_widest_region_on(struct storm *s, const struct storm_machine *m)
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

/* Proposes a split at the last of the keys that clients use. Returns false if that is refused. */
static bool split_at_last_key(struct storm *s, const struct storm_leader *l)
{
    char key[4 + 8] = { 0, 0, 0, 1 }; /* namespace 1, then a text of three bytes */
    storm_key_text(s->first_key + s->key_count - 1, key + 4);
    return storm_change_split_at(s, l, bytes_from(key, 4 + 3));
}

static uint64_t split_off(struct storm *s, uint64_t region,
                          bool (*split)(struct storm *, const struct storm_leader *))
{
    uint64_t right = 0;
    for (uint64_t end = storm_now(s) + 2 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 2 * MS)) {
        if (right != 0 && scene_leader_except(s, right, NULL) != NULL)
            return right;
        struct storm_leader l = { .machine = scene_leader_except(s, region, NULL) };
        if (right != 0 || l.machine == NULL || !scene_find_replica(l.machine, region, &l.info))
            continue;
        if (!storm_clients_focus_on(s, &l.info))
            return 0;
        if (split(s, &l))
            right = s->last_region;
        storm_machine_wake(l.machine);
    }
    return 0;
}

uint64_t scene_split_off(struct storm *s, uint64_t region)
{
    return split_off(s, region, storm_change_split);
}

uint64_t scene_split_off_last_key(struct storm *s, uint64_t region)
{
    return split_off(s, region, split_at_last_key);
}

const struct storm_leader *scene_left_neighbour_of(struct storm *s, uint64_t region)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        for (unsigned k = 0; k < s->leader_count && s->leaders[i].info.id == region; k++)
            if (!s->leaders[k].info.end_unbounded &&
                bytes_equal(s->leaders[k].info.end, s->leaders[i].info.start))
                return &s->leaders[k];
    return NULL;
}

bool scene_begin_merge(struct storm *s, uint64_t region)
{
    for (uint64_t end = storm_now(s) + 3 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 10 * MS)) {
        const struct storm_leader *l = scene_left_neighbour_of(s, region);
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

void scene_check_accepts_changes(struct storm *s, struct storm_machine *m, uint64_t region)
{
    static const uint64_t refusal_max_ns = 4 * SECOND;
    struct region_info info;
    for (uint64_t end = storm_now(s) + refusal_max_ns; storm_now(s) < end;
         storm_run_for(s, 10 * MS))
        if (!scene_find_replica(m, region, &info) || !region_leads(m->regions, region, NULL) ||
            info.fenced || info.applied != info.last ||
            storm_accepts_changes(&(struct storm_leader){ m, info }))
            return;
    storm_fail(s, "region %llu takes no changes, although store %u has applied its whole log",
               (unsigned long long)region, (unsigned)m->id);
}

struct storm_machine *scene_learner_of(struct storm *s, const struct region_info *info)
{
    for (size_t i = 0; i < info->peer_count; i++)
        if (info->peers[i].learner)
            return &s->machines[info->peers[i].store - 1];
    return NULL;
}
