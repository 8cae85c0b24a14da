/* Scenes in which a snapshot meets a log that has entries which its replica does not know to be committed. They need
 * single messages to be lost, so they filter the messages between stores (`storm.filter`). */
#include "scene_parts.h"

#include "base/container.h"
#include "region/confirm.h"

/* A region with three voters, the roles of their stores, and which of their messages are lost. */
struct cast {
    struct storm_filter filter;
    struct storm_machine *leader;
    struct storm_machine
        *unaware; /* acknowledges an entry, but does not learn that it is committed */
    struct storm_machine *behind; /* needs a snapshot */
    uint64_t region, right;       /* right: the half that is split off unnoticed */
    uint64_t withheld[3];         /* `behind` gets no messages of these regions; 0: unused */
    /* `deaf` gets no message of `region` whose commit index is `secret` or more; NULL: no store */
    const struct storm_machine *deaf;
    raft_index secret;
    bool is_removed;   /* the removal of `unaware` from `region` was begun */
    bool gets_no_more; /* `deaf` also gets no entries after `secret` */
    bool stalls_link;  /* between `unaware` and `behind`, at the next offer of a stand-in */
    /* The next message of `region` and of this type to this store stalls one of its lanes. Of the parts of a snapshot
     * only the last one counts. `machine` is NULL afterwards. */
    struct {
        struct storm_machine *machine;
        int type;
        enum env_lane_kind lane;
        uint64_t ns;
    } stall;
};

/* The offer is late, so that `behind` repeats its request. That one, and those for the parts, arrive when the stand-in
 * has ended. */
static void stall_link(struct storm *s, struct cast *c)
{
    uint64_t near = c->unaware->id, behind = c->behind->id;
    storm_trace(s, "scene", "region %llu: the link from s%u to s%u stalls during a copy",
                (unsigned long long)c->region, (unsigned)behind, (unsigned)near);
    s->stalled_until[near][behind] = storm_now(s) + 2 * s->draw.region.tick_ms * MS;
    s->stalled_until[behind][near] = storm_now(s) + 6 * scene_election_ns(s);
    c->stalls_link = false;
}

static bool passes(struct storm_filter *filter, uint64_t store, const struct region_message *m)
{
    struct cast *c = container_of(filter, struct cast, filter);
    for (size_t i = 0; i < sizeof c->withheld / sizeof *c->withheld; i++)
        if (store == c->behind->id && m->region_id == c->withheld[i])
            return false;
    if (m->region_id != c->region)
        return true;
    if (c->deaf != NULL && store == c->deaf->id &&
        (m->raft.commit >= c->secret ||
         (c->gets_no_more && m->raft.nents > 0 && m->raft.index + m->raft.nents > c->secret)))
        return false;
    if (c->stalls_link && store == c->behind->id && m->raft.type == RAFT_MSG_SNAP &&
        m->part.snapshot_id != 0)
        stall_link(c->behind->storm, c);
    struct storm_machine *stalled = c->stall.machine;
    if (stalled != NULL && store == stalled->id && stalled->world != NULL &&
        (int)m->raft.type == c->stall.type && (c->stall.type != REGION_MSG_PART || m->part.last)) {
        sim_world_stall_lane(stalled->world, c->stall.lane, c->stall.ns);
        c->stall.machine = NULL;
    }
    return true;
}

/* Chooses the region with the most keys of those that have three voters and no other peer. Makes clients use it, and
 * installs the filter. Returns false if there is no such region. */
static bool cast_choose(struct storm *s, struct cast *c)
{
    const struct storm_leader *widest = NULL;
    unsigned keys = 0;
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct region_info *info = &s->leaders[i].info;
        if (info->peer_count == 3 && scene_count_voters(info) == 3 &&
            storm_clients_focus_on(s, info) && s->key_count > keys) {
            widest = &s->leaders[i];
            keys = s->key_count;
        }
    }
    if (widest == NULL || !storm_clients_focus_on(s, &widest->info))
        return false;
    *c =
        (struct cast){ .filter = { passes }, .leader = widest->machine, .region = widest->info.id };
    c->unaware = scene_member_except(s, &widest->info, c->leader, NULL);
    c->behind = scene_member_except(s, &widest->info, c->leader, c->unaware);
    if (c->behind == NULL)
        return false;
    s->filter = &c->filter;
    return true;
}

/* Withholds the messages of the region from the store `behind` until it needs a snapshot. Returns false if it needs
 * none after 6 s. */
static bool leave_behind(struct storm *s, struct cast *c)
{
    struct region_info info;
    c->withheld[0] = c->region;
    scene_play_for(s, 2 * s->draw.wire.delay_max_ns); /* until the last messages have arrived */
    return scene_find_replica(c->behind, c->region, &info) &&
           scene_wait_until_behind(s, c->leader, c->region, info.last, 6 * SECOND);
}

/* ---- Entries overtake a snapshot ------------------------------------------------------------- */

/* Lets the leader commit an entry which `unaware` has acknowledged, and keeps the commit index from that store. Returns
 * false if clients write nothing for 2 s. */
static bool commit_unnoticed(struct storm *s, struct cast *c)
{
    struct region_info info;
    if (!scene_find_replica(c->leader, c->region, &info))
        return false;
    c->deaf = c->unaware;
    c->secret = info.last + 1;
    for (uint64_t end = storm_now(s) + 2 * SECOND;
         storm_now(s) < end && scene_find_replica(c->leader, c->region, &info);
         scene_run_with_clients(s, MS))
        if (info.applied >= c->secret)
            return true;
    return false;
}

static void overtake_snapshot(struct storm *s, struct cast *c)
{
    struct region_config limits = s->draw.region;
    scene_keep_entries(s, /* all */ UINT32_MAX);
    limits.behind_max = 2;
    storm_service_set_limits(c->leader, limits); /* only the leader deletes entries */
    if (!leave_behind(s, c) || !commit_unnoticed(s, c))
        return;
    storm_trace(s, "scene", "region %llu: entries of the next leader overtake a snapshot for s%u",
                (unsigned long long)c->region, (unsigned)c->behind->id);
    s->quiet = true;
    c->withheld[0] = 0;
    c->stall.machine = c->behind;
    c->stall.type = REGION_MSG_PART;
    c->stall.lane = ENV_LANE_BULK;
    c->stall.ns = 4 * scene_election_ns(s) + 3 * SECOND;
    for (uint64_t end = storm_now(s) + 10 * SECOND; c->stall.machine != NULL;
         scene_run_with_clients(s, MS))
        if (storm_now(s) > end)
            return;
    scene_play_for(s, s->draw.wire.delay_max_ns); /* until the last part has arrived */
    /* the next leader sends its entries, but not the commit index that their acknowledgement causes */
    scene_cut_off(s, c->leader, /* from_it_too */ true);
    c->deaf = c->behind;
    for (uint64_t end = storm_now(s) + c->stall.ns + 2 * SECOND; storm_now(s) < end;
         scene_run_with_clients(s, 5 * MS))
        storm_check_promises(c->behind);
}

void storm_scene_overtake_snapshot(struct storm *s, const struct storm_leader *l)
{
    struct cast c;
    (void)l;
    if (cast_choose(s, &c))
        overtake_snapshot(s, &c);
    scene_keep_entries(s, storm_random_scaled(s, 2, 20)); /* later scenes need snapshots */
    s->filter = NULL;
    s->quiet = false;
}

/* ---- A link stalls while a copy from a near replica begins ----------------------------------- */

/* Lets the member lead that is far from the two others (claimed_round_trip()). Returns false if there is none. */
static bool lead_from_afar(struct storm *s, struct cast *c)
{
    struct storm_machine *was = c->leader;
    struct storm_machine **far = c->behind->id % 2 == was->id % 2 ? &c->unaware : &c->behind;
    if (c->behind->id % 2 == c->unaware->id % 2)
        return c->behind->id % 2 != was->id % 2;
    c->leader = *far;
    *far = was;
    scene_transfer_to(s, c->leader, c->region);
    return true;
}

void storm_scene_stall_copy(struct storm *s, const struct storm_leader *l)
{
    struct cast c;
    (void)l;
    scene_keep_entries(s, storm_random_scaled(s, 2, 10));
    if (cast_choose(s, &c) && lead_from_afar(s, &c) && leave_behind(s, &c)) {
        scene_keep_entries(s, /* all, because a second copy would repair the first */ UINT32_MAX);
        c.withheld[0] = 0;
        c.stalls_link = true;
        for (uint64_t end = storm_now(s) + 3 * SECOND; c.stalls_link && storm_now(s) < end;)
            scene_run_with_clients(s, MS);
        scene_play_for(s, storm_random_scaled(s, 10 * MS, SECOND));
        s->quiet = true; /* so would later writes */
        scene_play_for(s, 6 * scene_election_ns(s) + 2 * SECOND);
        scene_keep_entries(s, storm_random_scaled(s, 2, 20)); /* later scenes need snapshots */
    }
    s->filter = NULL;
    s->quiet = false;
}

/* ---- Only the lost leader knows that a split is committed ------------------------------------ */

/* Waits until the store has the region with this version or a later one. Returns false if it has not after `max_ns`. */
static bool wait_for_version(struct storm *s, struct storm_machine *m, uint64_t region,
                             uint64_t version, uint64_t max_ns)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + max_ns; storm_now(s) < end;
         scene_run_with_clients(s, 5 * MS))
        if (scene_find_replica(m, region, &info) && info.version >= version)
            return true;
    return false;
}

/* Splits the region. The store `unaware` acknowledges the entry, but does not get its commit index, and `behind` gets
 * no messages of the right half. Returns the version of both halves; 0: the leader has refused the split. */
static uint64_t split_unnoticed(struct storm *s, struct cast *c)
{
    struct storm_leader l = { .machine = c->leader };
    s->quiet = true; /* so that the split is the next entry */
    scene_play_for(s, 200 * MS + 4 * s->draw.wire.delay_max_ns);
    if (!scene_find_replica(c->leader, c->region, &l.info) || !l.info.leads ||
        !storm_clients_focus_on(s, &l.info) || !storm_change_split(s, &l))
        return 0;
    storm_machine_wake(c->leader);
    c->deaf = c->unaware;
    c->secret = l.info.last + 1;
    c->withheld[2] = c->right = s->last_region;
    /* without the confirmation on `unaware`, the split must wait for `behind` */
    wait_for_version(s, c->leader, s->last_region, 0,
                     c->gets_no_more ? scene_election_ns(s) / 2 : 2 * SECOND);
    return l.info.version + 1;
}

/* Lets clients write to the left half, until the store `behind` has deleted entries that `unaware` lacks. */
static void shorten_log(struct storm *s, struct cast *c)
{
    struct region_info info, lacking;
    if (scene_find_replica(c->behind, c->region, &info))
        storm_clients_focus_on(s, &info);
    s->quiet = false;
    for (uint64_t end = storm_now(s) + 4 * SECOND; storm_now(s) < end; scene_play_for(s, 200 * MS))
        if (!scene_find_replica(c->behind, c->region, &info) ||
            !scene_find_replica(c->unaware, c->region, &lacking) || info.first > lacking.last + 1 ||
            storage_flush(c->behind->storage, NULL) != ERR_OK)
            return;
}

/* Splits the left half again, each time under another leader. The new regions have no keys of clients. */
static void split_again(struct storm *s, struct cast *c, unsigned times)
{
    char key[4 + 8] = { 0, 0, 0,
                        1 }; /* namespace 1, then the first key of clients and one more byte */
    storm_key_text(s->first_key, key + 4);
    for (unsigned i = 0; i < times; i++) {
        struct storm_leader l = { .machine = i % 2 == 0 ? c->behind : c->leader };
        scene_transfer_to(s, l.machine, c->region);
        scene_play_for(s, 100 * MS + 4 * s->draw.wire.delay_max_ns);
        key[4 + 3] = (char)('z' - i);
        if (!scene_find_replica(l.machine, c->region, &l.info) ||
            !storm_change_split_at(s, &l, bytes_from(key, 4 + 4)))
            continue;
        storm_machine_wake(l.machine);
        wait_for_version(s, l.machine, s->last_region, 0, SECOND);
    }
}

/* Removes `unaware` from the left half, unless the run needs three voters in each region. */
static void remove_unaware(struct storm *s, struct cast *c)
{
    c->is_removed = true;
    for (uint64_t end = storm_now(s) + 2 * SECOND; storm_now(s) < end; scene_play_for(s, 50 * MS)) {
        struct storm_leader l = { .machine = scene_leader_except(s, c->region, c->unaware) };
        if (l.machine == NULL || !scene_find_replica(l.machine, c->region, &l.info))
            continue;
        storm_change_move(s, &l, storm_stores_of(&l.info) & ~(1u << c->unaware->id));
        storm_machine_wake(l.machine);
    }
}

/* Returns true if the store has the region, and this has three voters or more. */
static bool survives_a_loss(struct storm_machine *m, uint64_t region)
{
    struct region_info info;
    return scene_find_replica(m, region, &info) && scene_count_voters(&info) >= STORM_VOTERS_MIN;
}

/* The store `behind` skips the split with a snapshot of the left half. Later it will offer such a snapshot to
 * `unaware`, whose log is slow then. Returns false if the scene must be given up. */
static bool skip_to_left_half(struct storm *s, struct cast *c)
{
    c->gets_no_more = storm_chance(s, 30 * PERCENT);
    uint64_t version = leave_behind(s, c) ? split_unnoticed(s, c) : 0;
    c->withheld[0] = 0;
    if (version == 0 || !wait_for_version(s, c->behind, c->region, version, 10 * SECOND))
        return false;
    if (storm_chance(s, 25 * PERCENT))
        split_again(s, c, (unsigned)storm_random_scaled(s, 1, 12));
    if (storm_chance(s, 50 * PERCENT))
        scene_transfer_to(s, c->behind, c->region);
    if (storm_chance(s, 25 * PERCENT))
        remove_unaware(s, c);
    shorten_log(s, c);
    /* a damaged snapshot file would be the loss of a second replica */
    if (s->draw.damaged_store == 0 && storm_chance(s, 40 * PERCENT))
        scene_restart(s, storm_chance(s, 50 * PERCENT) ? c->unaware : c->behind);
    c->stall.machine = c->unaware;
    c->stall.type = RAFT_MSG_SNAP;
    c->stall.lane = ENV_LANE_LOG;
    c->stall.ns = storm_random(s, 0, 5 * SECOND);
    return true;
}

/* The store `behind` misses an earlier split too. The scene continues with the right half of that one, of which this
 * store never gets a replica. It gets snapshots of the regions on both sides. Later it will refuse the snapshot of
 * `unaware` as outdated. Returns false if the scene must be given up. */
static bool skip_to_right_half(struct storm *s, struct cast *c)
{
    struct region_info info;
    const uint64_t first = c->region;
    c->withheld[1] = s->last_region + 1;
    if (!leave_behind(s, c) || (c->region = scene_split_off(s, first)) == 0)
        return false;
    scene_transfer_to(s, c->leader, c->region);
    /* `unaware` must know the first split: a store that misses two is beyond what regions promise */
    if (!scene_find_replica(c->unaware, c->region, &info))
        return false;
    uint64_t version = split_unnoticed(s, c);
    c->withheld[0] = c->withheld[2] = 0;
    return version != 0 && wait_for_version(s, c->behind, c->right, version,
                                            12 * scene_election_ns(s) + 10 * SECOND);
}

static bool is_served_without_leader(const struct cast *c, uint64_t region)
{
    return (storm_machine_is_up(c->unaware) && region_leads(c->unaware->regions, region, NULL)) ||
           (storm_machine_is_up(c->behind) && region_leads(c->behind->regions, region, NULL));
}

/* Cuts the leader off, and ends all other faults. Fails the run unless the two other stores serve both halves, or only
 * the right one if `unaware` is no voter of the left. They have as much time as regions have to settle, because
 * snapshots may be very slow. */
static void check_without_leader(struct storm *s, struct cast *c)
{
    const uint64_t right = c->right;
    storm_trace(s, "scene", "region %llu: s%u is lost, and s%u does not know of the split",
                (unsigned long long)c->region, (unsigned)c->leader->id, (unsigned)c->unaware->id);
    memset(c->withheld, 0, sizeof c->withheld);
    c->deaf = NULL;
    s->calm = true;
    /* Either half may show `unaware` that the split has taken effect. Here the left one must do without the other. */
    if (!c->is_removed && storm_chance(s, 50 * PERCENT))
        s->muted = (struct storm_muted){ right, c->unaware->id };
    for (uint64_t end = storm_now(s) + 1200 * SECOND; storm_now(s) < end;) {
        scene_cut_off(s, c->leader, /* from_it_too */ true);
        scene_run_with_clients(s, 50 * MS);
        if (is_served_without_leader(c, c->region))
            s->muted = (struct storm_muted){ 0 };
        if (!is_served_without_leader(c, right))
            continue;
        if (is_served_without_leader(c, c->region) ||
            (c->is_removed && !survives_a_loss(c->behind, c->region)))
            return;
    }
    storm_fail(s, "regions %llu and %llu are not both served after the loss of store %u",
               (unsigned long long)c->region, (unsigned long long)right, (unsigned)c->leader->id);
}

void storm_scene_miss_split(struct storm *s, const struct storm_leader *l)
{
    struct cast c;
    (void)l;
    if (!cast_choose(s, &c))
        return;
    scene_keep_entries(s, storm_random_scaled(s, 2, 10));
    bool is_ready = (storm_chance(s, 50 * PERCENT) ? skip_to_left_half : skip_to_right_half)(s, &c);
    if (is_ready)
        check_without_leader(s, &c);
    s->filter = NULL;
    s->quiet = false;
    if (!is_ready)
        return;
    /* in such a run all regions have three voters, and there is a store to spare */
    if (s->draw.loses_a_store && s->draw.damaged_store == 0)
        storm_lose_store(s, c.leader);
    /* reads all keys before later writes can hide a lost row from the check of the histories */
    storm_fault_end_all(s);
    storm_check_settles(s, "after a missed split");
    storm_clients_finish(s);
    storm_clients_read_all(s);
    if (s->lost != NULL)
        storm_lose_end(s);
}
