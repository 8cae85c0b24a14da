/* Damaged replicas step aside, and are healed (damage.h). Storms have the cases in which events overlap. */
#include "damage.h"

#include "testing/fixture_change.inc"

#define KEY(text) bytes_from("\0\0\0\1" text, 3 + sizeof text)
static const char value[] = "0123456789012345678901234567890";

/* Region 1 has the keys k0 to k4, and region 20 has k5 to k9. */
static struct cluster *two_regions(uint64_t seed, uint64_t behind_max)
{
    struct cluster *c = cluster_of(seed, MEMBERS, behind_max);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    return c;
}

/* Lets the store meet a bad block, and restarts it as a node does. */
static void damage(struct machine *m, struct bytes start, struct bytes end)
{
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    CHECK_EQ(engine_mem_damage(storage_engine(m->store), ENGINE_DEFAULT, start, end, NULL), ERR_OK);
    CHECK(engine_mem_compact(storage_engine(m->store)));
    (void)!storage_maintain(m->store, NULL);
    restart(m, SIM_CRASH_KILL);
    CHECK_EQ(region_stats(m->regions)->damaged, 1);
}

static void check_healed(struct cluster *c)
{
    run_for(c, 40 * SECOND);
    for (struct machine *m = c->machines; m < c->machines + c->count; m++)
        CHECK(!storage_has_holes(m->store) && region_stats(m->regions)->damaged == 0);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
}

TEST(only_the_damaged_region_is_copied)
{
    struct cluster *c = two_regions(601, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20);
    damage(m, KEY("k7"), KEY("k7\1"));
    CHECK_STR(get_in(c, m, "k9", (struct region_context){ .stale_ms = 60000 }), "?");
    check_healed(c);
    CHECK_EQ(region_stats(m->regions)->snapshots_received, 1);
    hand_over(c, 20, m);
    CHECK_STR(get_now(c, m, "k7"), value);
    cluster_free(c);
}

TEST(two_damaged_replicas_keep_the_log_for_the_whole_one)
{
    struct cluster *c = two_regions(602, /* behind_max */ 2);
    struct machine *first = leader_of(c, 20), *second = follower(c, 20),
                   *whole = third_member(c, first, second);
    whole->isolated = true;
    CHECK_EQ(put_now(c, first, "k7", "new"), ERR_OK);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k6"), KEY("k8"));
    run_for(c, 150 * SECOND); /* then they serve the keys that are left */
    write_and_flush(c, 20, "k9", whole);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "?");
    CHECK_STR(get_now(c, leader_of(c, 20), "k5"), value);
    whole->isolated = false;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "new");
    cluster_free(c);
}

static err_t count_kept(void *count, const char *name, bool is_dir)
{
    *(unsigned *)count += is_dir && strncmp(name, "kept-", 5) == 0;
    return ERR_OK;
}

static err_t count_old(void *count, const char *name, bool is_dir)
{
    *(unsigned *)count += is_dir && strncmp(name, "damaged-", 8) == 0;
    return ERR_OK;
}

static unsigned old_engines_with(struct cluster *c, struct machine *m, unsigned free_percent)
{
    uint64_t available, total;
    unsigned count = 0;
    CHECK_EQ(env_disk_free(m->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(m->disk, (total - available) * 100 / (100 - free_percent));
    run_for(c, 10 * SECOND);
    CHECK_EQ(env_dir_list(m->env, "/store/db", count_old, &count, NULL), ERR_OK);
    return count;
}

TEST(old_files_stay_until_the_store_has_healed_even_on_a_full_disk)
{
    struct cluster *c = two_regions(631, /* behind_max */ 0);
    struct machine *m = follower(c, 20);
    damage(m, KEY("k7"), KEY("k7\1"));
    m->regions->config.limits.snapshots_in = 0;
    m->regions->config.disk_reserve_percent = 5;
    run_for(c, 10 * SECOND);
    CHECK_EQ(old_engines_with(c, m, /* free_percent */ 15), 1);
    CHECK_EQ(old_engines_with(c, m, /* free_percent */ 3), 1);
    cluster_free(c);
}

TEST(without_a_whole_replica_nothing_is_discarded_until_the_loss_is_accepted)
{
    struct cluster *c = two_regions(603, /* behind_max */ 0);
    for (struct machine *m = c->machines; m < c->machines + c->count; m++)
        damage(m, KEY("k7"), KEY("k7\1"));
    run_for(c, 30 * SECOND);
    struct machine *m = leader_of(c, 20);
    CHECK_EQ(put_now(c, m, "k7", "new"), ERR_DATA_LOSS);
    CHECK_EQ(put_now(c, m, "k8", "new"), ERR_OK);
    CHECK_STR(get_now(c, m, "k7"), "?");
    CHECK_STR(get_now(c, m, "k8"), "new");
    CHECK_EQ(region_stats(m->regions)->snapshots_sent, 0);
    m->regions->config.accept_loss = true;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "");
    unsigned kept = 0; /* the old files of any store may have the key */
    for (m = c->machines; m < c->machines + c->count; m++)
        CHECK_EQ(env_dir_list(m->env, "/store/db", count_kept, &kept, NULL), ERR_OK);
    CHECK_EQ(kept, MEMBERS);
    cluster_free(c);
}

TEST(a_store_that_has_missed_an_accepted_loss_keeps_its_old_files)
{
    for (unsigned i = 0; i < 4; i++) {
        bool is_lost = i / 2 == 1, is_removed = i % 2 == 1;
        struct cluster *c = two_regions(643, /* behind_max */ 2);
        struct machine *away = follower(c, 20);
        away->isolated = true;
        damage(away, KEY("k6"), KEY("k6\1"));
        for (struct machine *m = c->machines; is_lost && m < c->machines + MEMBERS; m++)
            if (m != away) {
                damage(m, KEY("k7"), KEY("k7\1"));
                m->regions->config.accept_loss = true;
            }
        run_for(c, 180 * SECOND);
        write_and_flush(c, 20, "k9", away);
        if (is_removed)
            remove_peer(c, 20, info_of(away, 20).peer_id);
        away->isolated = false;
        run_for(c, 60 * SECOND);
        unsigned kept = 0;
        CHECK(!storage_has_holes(away->store));
        CHECK_EQ(env_dir_list(away->env, "/store/db", count_kept, &kept, NULL), ERR_OK);
        CHECK_EQ(kept, is_lost);
        cluster_free(c);
    }
}

/* A snapshot of the left half would replace all the rows that the whole store has from before the split. */
TEST(the_log_of_a_split_is_kept_for_the_whole_replica)
{
    struct cluster *c = cluster_of(606, MEMBERS, /* behind_max */ 8);
    put_many(leader(c), 10);
    struct machine *first = leader(c), *second = follower(c, 1),
                   *whole = third_member(c, first, second);
    run_for(c, SECOND);
    whole->isolated = true;
    split_at(c, 1, "k5", 20);
    run_for(c, 5 * SECOND);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k7"), KEY("k7\1"));
    run_for(c, 5 * SECOND);
    write_and_flush(c, 1, "k1", whole);
    whole->isolated = false;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

/* While `away` is cut off, region 1 shortens its log on `m`, and heals its replica there. */
static void check_left_half_is_free(struct cluster *c, struct machine *m, struct machine *away)
{
    write_and_flush(c, 1, "k1", away);
    CHECK(info_of(m, 1).first > info_of(away, 1).last + 1);
    region_outvoted(region_find(m->regions, 1), /* index */ 0);
    run_for(c, 30 * SECOND);
    CHECK(!info_of(m, 1).damaged && info_of(m, 20).damaged);
}

TEST(a_damaged_region_with_one_replica_holds_up_no_other_region)
{
    struct cluster *c = two_regions(622, /* behind_max */ 8);
    struct machine *m = machine(c, 1), *away = machine(c, 3);
    hand_over(c, 20, m);
    remove_peer(c, 20, info_of(machine(c, 2), 20).peer_id);
    remove_peer(c, 20, info_of(away, 20).peer_id);
    run_for(c, 3 * SECOND);
    away->isolated = true;
    damage(m, KEY("k7"), KEY("k7\1"));
    run_for(c, 10 * SECOND);
    check_left_half_is_free(c, m, away);
    cluster_free(c);
}

TEST(a_damaged_region_whose_split_all_members_have_holds_up_no_other_region)
{
    struct cluster *c = two_regions(623, /* behind_max */ 8);
    struct machine *m = machine(c, 1), *away = machine(c, 3);
    hand_over(c, 20, m);
    run_for(c, 3 * SECOND);
    away->isolated = true;
    region_outvoted(region_find(m->regions, 20), /* index */ 0);
    region_outvoted(region_find(machine(c, 2)->regions, 20), /* index */ 0);
    run_for(c, 10 * SECOND);
    check_left_half_is_free(c, m, away);
    away->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_missed_split_keeps_only_the_log_that_has_it)
{
    struct cluster *c = two_regions(624, /* behind_max */ 8);
    struct machine *m = machine(c, 1), *away = machine(c, 3);
    hand_over(c, 1, m);
    hand_over(c, 20, m);
    run_for(c, 3 * SECOND);
    away->isolated = true;
    split_at(c, 20, "k8", 30);
    run_for(c, 5 * SECOND);
    region_outvoted(region_find(m->regions, 30), /* index */ 0);
    region_outvoted(region_find(machine(c, 2)->regions, 30), /* index */ 0);
    write_and_flush(c, 1, "k1", away);
    write_and_flush(c, 20, "k6", away);
    CHECK(info_of(m, 1).first > info_of(away, 1).last + 1);
    CHECK(info_of(m, 20).first <= info_of(away, 20).last + 1);
    away->isolated = false;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 30), "k9"), value);
    cluster_free(c);
}

TEST(the_replica_that_has_lost_least_is_the_last_resort)
{
    for (unsigned least = 0; least < MEMBERS; least++) {
        struct cluster *c = two_regions(607, /* behind_max */ 0);
        for (unsigned i = 0; i < MEMBERS; i++) {
            damage(&c->machines[i], i == least ? KEY("k7") : KEY("k6"), KEY("k7\1"));
            c->machines[i].regions->config.accept_loss = i != least;
        }
        run_for(c, 30 * SECOND);
        CHECK(leader_of(c, 20) == &c->machines[least]);
        CHECK_STR(get_now(c, leader_of(c, 20), "k6"), value);
        cluster_free(c);
    }
}

TEST(no_loss_is_accepted_beside_a_whole_replica)
{
    struct cluster *c = two_regions(604, /* behind_max */ 0);
    struct machine *first = leader_of(c, 20), *second = follower(c, 20);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k7"), KEY("k7\1"));
    first->regions->config.accept_loss = second->regions->config.accept_loss = true;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

TEST(a_store_without_its_engine_is_filled_again)
{
    struct cluster *c = two_regions(605, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20);
    write_and_flush(c, 20, "k7", /* away */ NULL);
    machine_crash(m, SIM_CRASH_KILL);
    CHECK_EQ(sim_disk_truncate_file(m->disk, "/store/db/CURRENT", 3), ERR_OK);
    machine_boot(m);
    CHECK_EQ(storage_order_salvage(m->env, "/store", /* running */ NULL, NULL), ERR_OK);
    machine_open(m);
    CHECK_EQ(region_stats(m->regions)->damaged, 2);
    /* its records of writes and apps are lost too, which holes in the keys do not pass on to other regions */
    CHECK_EQ(storage_check_command(m->store, 20, &(struct command){ .kind = COMMAND_APP }, NULL),
             ERR_DATA_LOSS);
    check_healed(c);
    compare(c, 1);
    cluster_free(c);
}

/* A healed store forgets such a hole, but a crash can bring it back, and repeat the split. */
TEST(a_split_takes_no_hole_from_an_unused_id)
{
    struct cluster *c = two_regions(620, /* behind_max */ 0);
    struct machine *m = follower(c, 20);
    storage_distrust(m->store, &(struct storage_range){ KEY("k1"), KEY("k2"), .region = 30 });
    split_at(c, 20, "k8", 30);
    check_healed(c);
    CHECK_EQ(region_stats(m->regions)->snapshots_received, 1); /* of region 1, which has k1 */
    cluster_free(c);
}

/* Damages k7 on the two other stores, and waits until one of them is the last resort. */
static void damage_beside(struct cluster *c, struct machine *whole)
{
    whole->isolated = true;
    for (struct machine *m = c->machines; m < c->machines + MEMBERS; m++)
        if (m != whole)
            damage(m, KEY("k7"), KEY("k7\1"));
    run_for(c, 150 * SECOND);
}

static void try_to_change(struct cluster *c, uint64_t region, enum raft_cc_kind kind, uint64_t peer)
{
    for (unsigned i = 0; i < 10; i++) {
        struct machine *m = leader_of(c, region);
        struct region_info info = info_of(m, region);
        struct region_peer_change step = { kind, peer, 0 };
        region_wake(region_find(m->regions, region));
        (void)!region_change_peers(m->regions, region, epoch_of(&info), &step, 1, NULL);
        run_for(c, 200 * MS);
    }
}

/* Requests what a drain, or a lower number of replicas, does. */
static void try_to_remove(struct cluster *c, uint64_t region, uint64_t peer)
{
    try_to_change(c, region, RAFT_CC_LEARNER, peer);
    try_to_change(c, region, RAFT_CC_REMOVE, peer);
}

TEST(the_only_whole_replica_is_not_removed)
{
    struct cluster *c = two_regions(608, /* behind_max */ 0);
    struct machine *whole = follower(c, 20);
    damage_beside(c, whole);
    struct region_info info = info_of(leader_of(c, 20), 20);
    CHECK_EQ(region_split(leader_of(c, 20)->regions, 20, epoch_of(&info), encoded("k6"), 30,
                          (uint64_t[]){ 301, 302, 303 }, MEMBERS, NULL),
             ERR_FAILED_PRECONDITION);
    try_to_remove(c, 20, info_of(whole, 20).peer_id);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

/* Splits region 20 from region 1 while store 3 is cut off, and returns that store. */
static struct machine *miss_split(struct cluster *c)
{
    hand_over(c, 1, machine(c, 1));
    put_many(leader(c), 10);
    machine(c, 3)->isolated = true;
    split_at(c, 1, "k5", 20);
    run_for(c, 5 * SECOND);
    return machine(c, 3);
}

static void try_to_hand_over(struct cluster *c, uint64_t region, uint64_t store)
{
    (void)!region_transfer(leader_of(c, region)->regions, region, store, NULL);
    run_for(c, 5 * SECOND);
}

TEST(the_only_whole_rows_are_not_removed_with_the_left_half)
{
    struct cluster *c = cluster_new(609);
    struct machine *whole = miss_split(c);
    damage_beside(c, whole);
    try_to_remove(c, 1, info_of(whole, 1).peer_id);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_leader_that_was_whole_once_does_not_count_as_whole)
{
    struct cluster *c = cluster_new(615);
    struct machine *whole = miss_split(c), *first = machine(c, 1);
    damage(first, KEY("k7"), KEY("k7\1"));
    first->regions->config.limits.snapshots_in = 0; /* as if other regions were healed first */
    run_for(c, 20 * SECOND);
    damage(machine(c, 2), KEY("k7"), KEY("k7\1"));
    run_for(c, 20 * SECOND);
    first->regions->config.limits.snapshots_in = 1;
    hand_over(c, 1, first);
    try_to_remove(c, 1, info_of(whole, 1).peer_id);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_new_replica_of_the_left_half_does_not_cost_the_only_whole_rows)
{
    for (unsigned removes = 0; removes < 2; removes++) {
        struct cluster *c = cluster_of(616, MEMBERS + 1, /* behind_max */ 0);
        struct machine *whole = miss_split(c);
        damage_beside(c, whole);
        change_one(c, 1, RAFT_CC_LEARNER, 44, 4);
        run_for(c, 30 * SECOND);
        try_to_change(c, 1, RAFT_CC_VOTER, 44);
        try_to_hand_over(c, 1, 4);
        if (removes)
            try_to_remove(c, 1, info_of(whole, 1).peer_id);
        whole->isolated = false;
        check_healed(c);
        change_one(c, 1, RAFT_CC_VOTER, 44, 0);
        cluster_free(c);
    }
}

TEST(healing_the_left_half_does_not_cost_the_only_whole_rows)
{
    struct cluster *c = cluster_new(617);
    struct machine *whole = miss_split(c);
    damage_beside(c, whole);
    region_outvoted(region_find(machine(c, 1)->regions, 1), /* index */ 0);
    run_for(c, 30 * SECOND);
    try_to_hand_over(c, 1, 1);
    CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "new"), ERR_OK);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(the_left_half_changes_again_if_its_log_cannot_help_the_right_one)
{
    struct cluster *c = cluster_of(618, MEMBERS + 1, /* behind_max */ 8);
    struct machine *late = miss_split(c);
    write_and_flush(c, 1, "k1", late);
    damage_beside(c, late);
    change_one(c, 1, RAFT_CC_LEARNER, 44, 4);
    late->isolated = false;
    change_one(c, 1, RAFT_CC_VOTER, 44, 0);
    cluster_free(c);
}

TEST(a_whole_learner_with_a_wrong_clock_heals_the_voters)
{
    struct cluster *c = two_regions(619, /* behind_max */ 0);
    struct machine *whole = follower(c, 20);
    change_one(c, 20, RAFT_CC_LEARNER, info_of(whole, 20).peer_id, 0);
    run_for(c, 10 * SECOND);
    sim_world_step_wall(whole->world, 3600 * (int64_t)SECOND);
    damage_beside(c, whole);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_whole_learner_heals_the_voters)
{
    for (unsigned voters = 1; voters <= 2; voters++) {
        struct cluster *c = two_regions(610, /* behind_max */ 0);
        hand_over(c, 20, machine(c, 1));
        for (unsigned i = voters; i < MEMBERS; i++)
            change_one(c, 20, RAFT_CC_LEARNER, info_of(&c->machines[i], 20).peer_id, 0);
        damage_beside(c, machine(c, 3));
        machine(c, 3)->isolated = false;
        check_healed(c);
        CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
        cluster_free(c);
    }
}

TEST(a_whole_replica_with_a_wrong_clock_heals_the_others)
{
    struct cluster *c = two_regions(611, /* behind_max */ 0);
    struct machine *whole = follower(c, 20);
    run_for(c, 10 * SECOND);
    sim_world_step_wall(whole->world, 3600 * (int64_t)SECOND);
    damage_beside(c, whole);
    whole->isolated = false;
    check_healed(c);
    CHECK(region_stats(whole->regions)->clock_suspect);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

TEST(two_distant_followers_of_a_busy_leader_fetch_in_turn)
{
    enum { PUTS = 5000 };
    struct cluster *c = two_regions(612, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20), *a = follower(c, 20), *b = third_member(c, m, a);
    struct put *puts = calloc(PUTS, sizeof *puts);
    m->distance_ns = 100 * MS;
    damage(a, KEY("k7"), KEY("k7\1"));
    damage(b, KEY("k7"), KEY("k7\1"));
    for (unsigned i = 0; i < PUTS; i++) {
        put_start(m, &puts[i], "k9", "v", 10 * SECOND);
        run_for(c, MS);
        const struct region *on_a = region_find(a->regions, 20),
                            *on_b = region_find(b->regions, 20);
        CHECK(on_a == NULL || on_b == NULL || !region_needs_rows(on_a) || !region_needs_rows(on_b));
    }
    check_healed(c);
    cluster_free(c);
    free(puts);
}

/* Store 1 leads region 20, and store 3 is cut off. Store 2 has begun a snapshot that takes about ten seconds. */
static struct cluster *heal_a_needed_voter(uint64_t seed)
{
    struct cluster *c = two_regions(seed, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *f = machine(c, 2);
    hand_over(c, 20, m);
    m->regions->config.limits.part_bytes = 64;
    damage(f, KEY("k7"), KEY("k7\1"));
    f->regions->config.copy_bytes_per_s = 20;
    machine(c, 3)->isolated = true;
    for (unsigned ms = 0; !region_fetch_is_running(f->regions, 20); ms++, run_for(c, MS))
        CHECK(ms < 30000);
    return c;
}

TEST(writes_go_on_while_a_needed_voter_fetches_its_snapshot)
{
    struct cluster *c = heal_a_needed_voter(625);
    struct machine *m = machine(c, 1), *f = machine(c, 2);
    struct region_info info = info_of(m, 20);
    for (unsigned i = 0; i < 30; i++, run_for(c, 100 * MS))
        CHECK_EQ(put_now(c, m, "k7", "new"), ERR_OK);
    CHECK(info_of(m, 20).peers[1].needs_snapshot); /* for the placement driver */
    CHECK(region_fetch_is_running(f->regions, 20));
    CHECK_EQ(region_split(m->regions, 20, epoch_of(&info), encoded("k6"), 30,
                          (uint64_t[]){ 301, 302, 303 }, MEMBERS, NULL),
             ERR_FAILED_PRECONDITION);
    for (unsigned i = 0; region_stats(f->regions)->snapshots_received == 0; i++) {
        CHECK(i < 300 && put_now(c, m, "k8", "new") == ERR_OK);
        run_for(c, 100 * MS);
    }
    run_for(c, 100 * MS);
    CHECK(list_empty(&m->regions->snapshots.outgoing));
    CHECK_EQ(region_stats(m->regions)->snapshots_sent, 1);
    machine(c, 3)->isolated = false;
    check_healed(c);
    cluster_free(c);
}

/* The power fails before each effect on the disk in turn. Then the leader is lost, so only store 2 has the write. */
TEST(entries_acknowledged_during_a_fetch_survive_a_crash_of_the_installation)
{
    bool has_crashed = true;
    for (uint64_t effects = 1; has_crashed; effects++) {
        struct cluster *c = heal_a_needed_voter(626);
        struct machine *m = machine(c, 1), *f = machine(c, 2);
        CHECK_EQ(put_now(c, m, "k7", "acknowledged"), ERR_OK);
        CHECK(region_fetch_is_running(f->regions, 20));
        f->dead = true;
        sim_disk_stop_at(f->disk, sim_disk_effects(f->disk) + effects);
        for (unsigned i = 0;
             !sim_disk_stopped(f->disk) && (region_stats(f->regions)->snapshots_received == 0 ||
                                            !list_empty(&f->regions->snapshots.installs));
             i++, run_for(c, 100 * MS)) {
            CHECK(i < 600);
            if (region_stats(f->regions)->snapshots_received > 0)
                (void)!storage_flush(f->store, NULL);
        }
        has_crashed = sim_disk_stopped(f->disk);
        sim_disk_stop_at(f->disk, /* never */ 0);
        restart(f, effects % 2 == 0 ? SIM_CRASH_LOSE : SIM_CRASH_RANDOM);
        m->isolated = true;
        machine(c, 3)->isolated = false;
        run_for(c, 30 * SECOND);
        hand_over(c, 20, f);
        CHECK_STR(get_now(c, f, "k7"), "acknowledged");
        cluster_free(c);
    }
}

TEST(entries_acknowledged_during_a_fetch_survive_the_loss_of_the_leader)
{
    struct cluster *c = heal_a_needed_voter(640);
    CHECK_EQ(put_now(c, machine(c, 1), "k7", "acknowledged"), ERR_OK);
    machine(c, 1)->isolated = true;
    machine(c, 3)->isolated = false;
    run_for(c, 10 * SECOND);
    CHECK_STR(get_now(c, machine(c, 3), "k7"), "acknowledged");
    machine(c, 1)->isolated = false;
    check_healed(c);
    cluster_free(c);
}

/* The merge would end the snapshot, and make the store's intact left half a part of the damaged replica. */
TEST(a_region_does_not_merge_while_a_member_fetches_its_snapshot)
{
    struct cluster *c = heal_a_needed_voter(641);
    struct machine *m = machine(c, 1);
    machine(c, 3)->isolated = false;
    hand_over(c, 1, m);
    CHECK_EQ(put_now(c, m, "k1", "new"), ERR_OK);
    run_for(c, 2 * SECOND);
    CHECK(region_fetch_is_running(machine(c, 2)->regions, 20));
    struct region_info left = info_of(m, 1), right = info_of(m, 20);
    CHECK_EQ(region_merge(m->regions, 1, epoch_of(&left), epoch_of(&right), NULL),
             ERR_FAILED_PRECONDITION);
    check_healed(c);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    cluster_free(c);
}

/* Store 2 has paused, and its leader has not taken the snapshot yet. */
TEST(writes_go_on_if_a_split_is_requested_just_before_a_fetch)
{
    struct cluster *c = two_regions(642, /* behind_max */ 0);
    struct machine *m = machine(c, 1), *f = machine(c, 2);
    hand_over(c, 20, m);
    m->regions->config.limits.part_bytes = 64;
    damage(f, KEY("k7"), KEY("k7\1"));
    f->regions->config.copy_bytes_per_s = 20;
    machine(c, 3)->isolated = true;
    for (unsigned ms = 0; !region_needs_rows(region_find(f->regions, 20)); ms++, run_for(c, MS))
        CHECK(ms < 30000);
    struct region_info info = info_of(m, 20);
    CHECK_EQ(region_split(m->regions, 20, epoch_of(&info), encoded("k8"), 30,
                          (uint64_t[]){ 301, 302, 303 }, MEMBERS, NULL),
             ERR_OK);
    run_for(c, SECOND);
    CHECK_EQ(info_of(f, 30).id, 30);
    CHECK_EQ(put_now(c, leader_of(c, 30), "k9", "new"), ERR_OK);
    machine(c, 3)->isolated = false;
    check_healed(c);
    cluster_free(c);
}

/* A follower of release 0.6 does this, and so does a later one under a leader of 0.6. */
TEST(a_follower_that_rejects_appends_is_healed_too)
{
    struct cluster *c = two_regions(627, /* behind_max */ 0);
    struct machine *f = follower(c, 20);
    damage(f, KEY("k7"), KEY("k7\1"));
    struct region *r = region_find(f->regions, 20);
    for (unsigned ms = 0; !region_needs_rows(r); ms++, run_for(c, MS))
        CHECK(ms < 30000);
    CHECK_EQ(region_stats(leader_of(c, 20)->regions)->snapshots_sent, 0);
    r->damage->is_beside_log = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_replica_without_room_for_a_snapshot_still_acknowledges_entries)
{
    struct cluster *c = two_regions(613, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20), *full = follower(c, 20);
    full->isolated = true;
    damage(full, KEY("k7"), KEY("k7\1"));
    full->regions->config.disk_reserve_percent = 100;
    run_for(c, 3 * SECOND);
    CHECK(region_stats(full->regions)->disk_full);
    full->isolated = false;
    run_for(c, 3 * SECOND);
    third_member(c, m, full)->isolated = true;
    for (unsigned i = 0; i < 20; i++) {
        struct put p;
        put_start(m, &p, "k9", "v", SECOND);
        run_for(c, 2 * SECOND);
        CHECK(p.done && p.write.rc == ERR_OK);
    }
    cluster_free(c);
}

TEST(a_read_that_waits_while_its_replica_is_outvoted_goes_to_another_one)
{
    struct cluster *c = two_regions(614, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20);
    struct get g = { .read = { .ns = 1, .key = BYTES("k7"), .value = &g.value, .done = get_done } };
    run_for(c, 30 * SECOND); /* the lease ends */
    g.read.deadline = env_now(m->env) + SECOND;
    region_get(m->regions, &g.read);
    CHECK(!g.done);
    region_outvoted(region_find(m->regions, 20), info_of(m, 20).applied);
    CHECK_EQ(storage_save_holes(m->store, NULL), ERR_OK); /* as the batch of any region does */
    env_timer_start(m->env, &m->kick, 0);
    check_healed(c);
    CHECK_EQ(g.read.rc, ERR_NOT_LEADER);
    cluster_free(c);
}

TEST(both_halves_heal_while_a_member_lacks_their_split)
{
    struct cluster *c = cluster_new(620);
    struct machine *whole = miss_split(c);
    region_outvoted(region_find(machine(c, 1)->regions, 1), 0);
    region_outvoted(region_find(machine(c, 2)->regions, 20), 0);
    run_for(c, 60 * SECOND);
    CHECK_EQ(region_stats(machine(c, 1)->regions)->damaged +
                 region_stats(machine(c, 2)->regions)->damaged,
             0);
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_voter_that_joined_before_the_damage_sends_no_snapshot_over_the_whole_rows)
{
    struct cluster *c = cluster_of(616, MEMBERS + 1, 0);
    struct machine *whole = miss_split(c);
    change_one(c, 1, RAFT_CC_LEARNER, 44, 4);
    change_one(c, 1, RAFT_CC_VOTER, 44, 4);
    damage_beside(c, whole);
    hand_over(c, 1, machine(c, 4));
    whole->isolated = false;
    check_healed(c);
    cluster_free(c);
}

TEST(a_damaged_store_that_lags_gets_its_snapshot_although_it_offers_its_log)
{
    struct cluster *c = two_regions(621, /* behind_max */ 4);
    struct machine *m = follower(c, 1);
    m->isolated = true;
    struct region *left = region_find(leader_of(c, 1)->regions, 1);
    raft_id peer = info_of(m, 1).peer_id;
    for (unsigned i = 0; i < 20; i++) {
        struct put p;
        put_start(leader_of(c, 1), &p, "k1", "v", SECOND);
        run_for(c, 2 * SECOND);
    }
    CHECK_EQ(raft_compacted(left->raft, left->applied), ERR_OK);
    left->log_offer =
        (struct region_log_offer){ peer, .first = 1, .damaged = 20, .until = UINT64_MAX };
    m->isolated = false;
    run_for(c, 30 * SECOND);
    CHECK_EQ(info_of(m, 1).applied, left->applied);
    cluster_free(c);
}

TEST(raft_does_not_replace_the_snapshot_that_a_damaged_follower_fetches)
{
    struct cluster *c = heal_a_needed_voter(626);
    struct region *r = region_find(machine(c, 1)->regions, 20);
    struct raft_snap snap;
    run_for(c, SECOND);
    CHECK(!region_snapshot_begin(r, info_of(machine(c, 2), 20).peer_id, &snap));
    machine(c, 3)->isolated = false;
    check_healed(c);
    CHECK_EQ(region_stats(machine(c, 1)->regions)->snapshots_sent, 1);
    cluster_free(c);
}

TEST_MAIN()
