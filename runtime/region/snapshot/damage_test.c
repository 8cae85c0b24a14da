/* Tests snapshots that are damaged, or cannot be written or read: the store serves its other regions, and in the end
 * the region gets its rows. */
#include "testing/fixture_change.inc"

/* A crash loses the rows of a snapshot and damages its file. The store must start, and get the rows from the other
 * stores. */
TEST(snapshot_damaged_file_does_not_prevent_a_start)
{
    struct cluster *c = cluster_of(230, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
    put_many(leader(c), 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    damage_snapshot(f);
    machine_open(f);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The rows that a damaged snapshot has written are deleted durably. Otherwise a crash could bring them back after a
 * snapshot with fewer keys has replaced this one, and they would belong to no region (storm seed 2730002927). */
TEST(snapshot_damage_deletes_its_rows_durably)
{
    struct cluster *c = cluster_of(230, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1);
    uint64_t durable;
    struct err e = { 0 };
    put_many(leader(c), 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    damage_snapshot(f);
    machine_open(f);
    CHECK_OK(storage_durable_batch(f->store, &durable, &e), e);
    CHECK_EQ(durable, storage_batch(f->store));
    cluster_free(c);
}

/* Store `f` has only the right half of a split, and the file of its snapshot is damaged. A deposed leader may still
 * offer the whole region from before the split. `f` must refuse it: its next start would find the snapshot of the right
 * half waiting for keys of that region, and conclude that an uncommitted split in its log was committed (startup.c). */
TEST(snapshot_older_than_a_damaged_one_is_refused)
{
    struct cluster *c = cluster_of(230, /* stores */ 4, /* behind_max */ 20);
    struct machine *f = machine(c, 4);
    put_many(leader(c), 50);
    split_at(c, 1, "k5", 20);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 300, f->id);
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    uint64_t version = info_of(f, 20).version;
    damage_snapshot(f);
    machine_open(f);
    CHECK_EQ(info_of(f, 20).id, 0);
    struct region_meta whole = { .id = 1, .end_unbounded = true, .version = version - 1 };
    CHECK(!region_install_is_allowed(f->regions, &whole));
    whole.version = version + 1; /* the halves were merged again */
    CHECK(region_install_is_allowed(f->regions, &whole));
    cluster_free(c);
}

/* A snapshot file is truncated at a boundary between parts, so no checksum is wrong. The store must still notice the
 * damage: the replica must not serve without the lost rows. */
TEST(snapshot_file_that_has_lost_its_end_is_damaged)
{
    struct cluster *c = cluster_of(230, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1);
    char path[100] = "";
    struct err e = { 0 };
    put_many(leader(c), 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    CHECK_OK(env_dir_list(f->env, "/store/snap", copy_path, path, &e), e);
    machine_crash(f, SIM_CRASH_LOSE);
    CHECK_OK(sim_disk_truncate_file(f->disk, path, 0), e);
    machine_boot(f);
    machine_open(f);
    settle(c, 1, STORES_1_TO_3);
    hand_over(c, 1, f);
    CHECK_STR(get_now(c, f, "k1"), "v");
    compare(c, 1);
    cluster_free(c);
}

/* Eight zero bytes look like an empty part with a correct checksum. The store must still treat a file of zeros as
 * damaged. Each iteration writes a longer row, so that in one of them the size of the file is a multiple of eight. */
TEST(snapshot_file_of_zeros_is_damaged)
{
    for (size_t len = 1; len <= 8; len++) {
        struct cluster *c = cluster_of(230, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = follower(c, 1);
        char path[100] = "";
        uint64_t size;
        bool is_dir;
        struct err e = { 0 };
        put_big(c, leader(c), len);
        run_for(c, SECOND);
        f->isolated = true;
        write_until_behind(c, f, 1, "k1");
        f->isolated = false;
        while (region_stats(f->regions)->snapshots_received == 0)
            run_for(c, MS);
        CHECK_OK(env_dir_list(f->env, "/store/snap", copy_path, path, &e), e);
        CHECK_OK(env_stat(f->env, path, &is_dir, &size, &e), e);
        machine_crash(f, SIM_CRASH_LOSE);
        CHECK_OK(sim_disk_zero_bytes(f->disk, path, 0, size), e);
        machine_boot(f);
        machine_open(f);
        settle(c, 1, STORES_1_TO_3);
        hand_over(c, 1, f);
        CHECK_STR(get_now(c, f, "k1"), "v");
        compare(c, 1);
        cluster_free(c);
    }
}

/* A crash loses the rows of a snapshot. Its file is intact, but at the start a fault keeps it from being read, once or
 * for 30 s. The store starts, and only the region of this snapshot waits. */
static void start_with_fault(enum sim_fault fault, bool lasts)
{
    struct cluster *c = cluster_of(235, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
    put_many(leader(c), 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    sim_disk_plan_fault(f->disk, fault, "/snap/", 1);
    machine_open(f);
    CHECK_EQ(sim_disk_fault_count(f->disk, fault), 1);
    CHECK_EQ(info_of(f, 1).id, 0);
    f->isolated = true; /* so that the region is restored from the file, not by its leader */
    for (uint64_t nth = 1; lasts && nth < 30; nth++)
        sim_disk_plan_fault(f->disk, fault, "/snap/", nth);
    run_for(c, (lasts ? 35 : 3) * SECOND);
    CHECK_EQ(sim_disk_fault_count(f->disk, fault), lasts ? 30 : 1);
    CHECK_EQ(info_of(f, 1).id, lasts ? 0 : 1);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

TEST(snapshot_shortage_is_not_treated_as_damage)
{
    start_with_fault(SIM_FAULT_DESCRIPTOR, /* lasts */ false);
}

/* storm seed 63000000209 */
TEST(snapshot_read_error_is_damage_only_if_it_lasts)
{
    start_with_fault(SIM_FAULT_READ, /* lasts */ false);
    start_with_fault(SIM_FAULT_READ, /* lasts */ true);
}

/* A store gets a region by a snapshot. After a split the right half hibernates; with `leads`, the store leads it. A
 * crash loses the rows and damages the snapshot's file, so the store no longer has the right half. It restarts so fast
 * that the other stores never count it as lost, and no client sends a request. Another store must still lead the right
 * half, and send a snapshot of it. */
static void lose_a_hibernating_right_half(bool leads)
{
    struct cluster *c = cluster_of(238, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1), *other = leader(c);
    put_many(other, 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    hand_over(c, 20, leads ? f : other);
    run_for(c, 30 * SECOND);
    CHECK(info_of(f, 20).asleep);
    damage_snapshot(f);
    machine_open(f);
    run_for(c, 10 * SECOND);
    uint64_t elected = info_of(other, 20).leader_store;
    CHECK(elected != 0 && elected != f->id);
    run_for(c, 20 * SECOND);
    CHECK_EQ(info_of(f, 20).id, 20);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

TEST(snapshot_damage_does_not_stop_a_right_half_that_the_store_has_led)
{
    lose_a_hibernating_right_half(/* leads */ true);
}

TEST(snapshot_damage_does_not_leave_a_hibernating_right_half_with_a_replica_too_few)
{
    lose_a_hibernating_right_half(/* leads */ false);
}

/* A store gets a region by a snapshot, and applies a split. The right half acknowledges its first index, which needs no
 * entry in the log. A crash loses the rows and damages the snapshot's file. Now nothing on the store shows that it had
 * the right half, but the leader must still send a snapshot of it (storm seed 8100005492). */
TEST(snapshot_damage_does_not_lose_a_right_half_without_entries)
{
    struct cluster *c = cluster_of(238, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1), *m = leader(c);
    put_many(m, 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    struct region_info whole = info_of(m, 1);
    const uint64_t peers[MEMBERS] = { 201, 202, 203 };
    struct err e = { 0 };
    CHECK_OK(region_split(m->regions, 1, epoch_of(&whole), encoded("k5"), 20, peers, MEMBERS, &e),
             e);
    env_timer_start(m->env, &m->kick, 0);
    while (info_of(f, 20).id == 0)
        run_for(c, MS / 20);

    /* only an append without entries reaches the right half */
    c->lost[m->id][f->id] = true;
    run_for(c, 100 * MS);
    struct region_info right = info_of(m, 20);
    struct region_message append = { .region_id = 20,
                                     .conf_ver = right.conf_ver,
                                     .version = right.version,
                                     .raft = { .type = RAFT_MSG_APP,
                                               .from = right.peer_id,
                                               .to = info_of(f, 20).peer_id,
                                               .term = right.term,
                                               .index = STORAGE_FIRST_INDEX,
                                               .log_term = STORAGE_FIRST_TERM } };
    send_message(f, m->id, &append);
    run_for(c, 100 * MS);
    CHECK_EQ(info_of(f, 20).last, STORAGE_FIRST_INDEX);
    CHECK_EQ(info_of(m, 20).peers[f->id - 1].match, STORAGE_FIRST_INDEX);

    damage_snapshot(f);
    machine_open(f);
    CHECK_EQ(info_of(f, 20).id, 0);
    c->lost[m->id][f->id] = false;
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

/* A store gets a snapshot of the whole region, then applies a split, and then gets a snapshot of the right half for a
 * new peer. A crash loses all rows. At the next start there is no descriptor to open the file of the first snapshot. So
 * the split is applied again only when the store already serves. The right half must not start without its rows. */
TEST(snapshot_of_a_right_half_waits_for_that_of_the_whole_region)
{
    struct cluster *c = cluster_of(2150, MEMBERS, /* behind_max */ 10);
    struct machine *late = follower(c, 1);
    /* the id that split_at() gives the right half's peer on this store */
    uint64_t peer = 200 + late->id - 1;
    put_many(leader(c), 10);
    run_for(c, SECOND);
    late->isolated = true;
    write_and_flush(c, 1, "k1", late);
    late->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    /* with this tombstone, the split creates no replica of region 20 on `late` */
    region_tombstone_add(late->regions, 20, (struct region_tombstone){ .peer = peer });
    split_at(c, 1, "k5", 20);
    remove_peer(c, 20, peer);
    change_one(c, 20, RAFT_CC_LEARNER, 300, late->id);
    settle(c, 20, STORES_1_TO_3);
    CHECK_EQ(region_stats(late->regions)->snapshots_received, 2);
    machine_crash(late, SIM_CRASH_LOSE);
    machine_boot(late);
    sim_disk_plan_fault(late->disk, SIM_FAULT_DESCRIPTOR, "/snap/", 1);
    machine_open(late);
    CHECK_EQ(sim_disk_fault_count(late->disk, SIM_FAULT_DESCRIPTOR), 1);
    CHECK_EQ(info_of(late, 1).id, 0);
    struct region_meta right_meta = { .id = 20, .end_unbounded = true };
    CHECK_EQ(buf_append(&right_meta.start, encoded("k5")), ERR_OK);
    /* a split must not create region 20 now: the waiting snapshot will install the region */
    CHECK(region_install_take_over_split(late->regions, &right_meta));
    CHECK_EQ(info_of(late, 20).id, 0);
    late->isolated = true; /* both regions are restored from their files */
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(late, 1).version, 2);
    CHECK_EQ(info_of(late, 20).peer_id, 300);
    late->isolated = false;
    for (uint64_t id = 1; id <= 20; id += 19) { /* regions 1 and 20 */
        settle(c, id, STORES_1_TO_3);
        compare(c, id);
    }
    cluster_free(c);
}

/* A store misses a split, and gets a snapshot of each half. Then it becomes the only voter of the right half. A crash
 * loses the rows of both halves, and at the restart there is no descriptor for the file of the left half. The
 * installation of the left half reserves the keys of both halves, because it replaces the replica from before the
 * split. When it frees these keys, the right half must be installed from its file: no other store can offer it. */
TEST(snapshot_is_installed_when_a_delayed_one_frees_its_keys)
{
    struct cluster *c = cluster_of(2160, MEMBERS, /* behind_max */ 10);
    struct machine *f = follower(c, 1);
    put_many(leader(c), 10);
    write_and_flush(c, 1, "k1", NULL);
    f->isolated = true;
    split_at(c, 1, "k5", 20);
    write_until_behind(c, f, 1, "k1");
    write_until_behind(c, f, 20, "k7");
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    settle(c, 20, STORES_1_TO_3);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 2);
    hand_over(c, 20, f);
    for (uint64_t store = 1; store <= MEMBERS; store++)
        if (store != f->id)
            remove_peer(c, 20, 200 + store - 1); /* the id that split_at() gives the peer */
    settle(c, 20, bit(f));
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", 1);
    machine_open(f);
    CHECK(info_of(f, 1).id == 0 && info_of(f, 20).id == 0);
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(f, 20).id, 20);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "v");
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* A stopping store applies a split after it has closed its BULK lane. The right half must not open, because the store
 * has its tombstone. With `has_snapshot`, the store also has a later snapshot of the right half, which waits for the
 * split to free its keys. Without the lane, the rows of the right half can be neither deleted nor written. The stop
 * must succeed, and leave this work to the next start. */
TEST(snapshot_or_tombstone_of_a_right_half_does_not_prevent_a_stop)
{
    for (unsigned has_snapshot = 0; has_snapshot < 2; has_snapshot++) {
        struct cluster *c = cluster_of(2150, MEMBERS, /* behind_max */ 10);
        struct machine *late = follower(c, 1);
        uint64_t peer = 200 + late->id - 1; /* its peer in region 20, as split_at() chooses it */
        put_many(leader(c), 10);
        run_for(c, SECOND);
        late->isolated = true;
        write_and_flush(c, 1, "k1", late);
        late->isolated = false;
        settle(c, 1, STORES_1_TO_3);
        region_tombstone_add(late->regions, 20, (struct region_tombstone){ .peer = peer });
        if (has_snapshot) {
            split_at(c, 1, "k5", 20);
            remove_peer(c, 20, peer);
            change_one(c, 20, RAFT_CC_LEARNER, 300, late->id);
            settle(c, 20, STORES_1_TO_3);
            machine_crash(late, SIM_CRASH_LOSE);
            machine_boot(late);
            sim_disk_plan_fault(late->disk, SIM_FAULT_DESCRIPTOR, "/snap/", 1);
            machine_open(late);
        }
        late->regions->config.apply_inline_bytes = 0; /* the split is applied in the APPLY lane */
        sim_world_stall_lane(late->world, ENV_LANE_APPLY, 60 * SECOND);
        if (!has_snapshot)
            split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        CHECK_EQ(region_stats(late->regions)->splits, 0);
        region_store_stop(late->regions, /* clean */ true);
        CHECK_EQ(region_stats(late->regions)->splits, 1);
        region_store_close(late->regions);
        storage_close(late->store);
        machine_open(late);
        settle(c, 20, STORES_1_TO_3);
        compare(c, 20);
        cluster_free(c);
    }
}

/* A store gets region 20 by a snapshot, and merges it into region 1. A crash undoes the snapshot and the merge in the
 * engine. After the restart, the first `failed_opens` attempts to open the snapshot's file fail, because there is no
 * descriptor. Region 1 must wait for the rows of region 20 before it applies the merge again. No other store can offer
 * these rows, because the group of region 20 has ended. Returns the store's machine. */
static struct machine *delay_a_merge(struct cluster *c, unsigned failed_opens)
{
    struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
    put_many(leader(c), 50);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    f->isolated = true;
    write_until_behind(c, f, 20, "k7");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    settle(c, 20, STORES_1_TO_3);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* nothing is flushed */
    merge(c, 1, 20);
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).id != 0; i++)
        run_for(c, 10 * MS);
    CHECK_EQ(info_of(f, 20).id, 0);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    for (unsigned i = 1; i <= failed_opens; i++)
        sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", i);
    machine_open(f);
    CHECK_EQ(sim_disk_fault_count(f->disk, SIM_FAULT_DESCRIPTOR), 1);
    CHECK_EQ(info_of(f, 20).id, 0);
    return f;
}

TEST(snapshot_of_a_right_region_delays_its_merge)
{
    struct cluster *c = cluster_of(238, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = delay_a_merge(c, /* failed_opens */ 1);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    /* This counter began at 0 with the start. The one installation since then was from the store's own file: no other
     * store has sent a snapshot. */
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    hand_over(c, 1, f);
    CHECK_EQ(put_now(c, f, "k7", "new"), ERR_OK);
    CHECK_STR(get_now(c, f, "k7"), "new");
    cluster_free(c);
}

/* A store lacks the rows of region 20, so it cannot apply the merge of region 1. If it becomes the leader of region 1,
 * it must transfer the leadership to another store. */
TEST(snapshot_that_delays_a_merge_does_not_stop_the_region)
{
    struct cluster *c = cluster_of(239, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = delay_a_merge(c, /* failed_opens */ 60), *m = leader(c);
    for (int i = 0; i < 100 && !info_of(f, 1).leads; i++) {
        (void)!region_transfer(m->regions, 1, f->id, NULL);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK(info_of(f, 1).leads);
    CHECK_EQ(put_now(c, leader(c), "k7", "new"), ERR_OK);
    CHECK_EQ(info_of(f, 20).id, 0);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* One of three stores is lost. Stores A and B lose power, and B also loses the rows of a snapshot. B's log has
 * acknowledged entries after the snapshot. B must keep them, because otherwise no majority would have them. */
TEST(snapshot_keeps_the_log_of_a_replica_that_lost_its_rows)
{
    for (uint64_t seed = 250; seed < 253; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *a = leader(c), *b = follower(c, 1), *lost = third_member(c, a, b);
        put_many(a, 50);
        run_for(c, SECOND);
        b->isolated = true;
        write_until_behind(c, b, 1, "k1");
        b->isolated = false;
        while (region_stats(b->regions)->snapshots_received == 0)
            run_for(c, MS);
        settle(c, 1, STORES_1_TO_3);
        lost->isolated = true;
        for (int i = 0; i < 5; i++)
            CHECK_EQ(put_now(c, leader(c), "k1", "answered"), ERR_OK);
        machine_crash(a, SIM_CRASH_LOSE);
        damage_snapshot(b);
        machine_boot(a);
        machine_open(a);
        machine_open(b);
        CHECK_EQ(put_now(c, leader(c), "k2", "new"), ERR_OK);
        CHECK_STR(get_now(c, leader(c), "k1"), "answered");
        CHECK(region_stats(b->regions)->snapshots_received > 0);
        lost->isolated = false; /* the lost store returns */
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
}

/* A replica has lost its rows. Its log ends with an entry that no other replica has, because the leader crashed before
 * it had written this entry to its own log. The replica's log has this entry and earlier ones in one record. The
 * snapshot of the next leader ends just before this entry, so within the record. Then the next leader replaces the
 * entry. After that the store must still be able to start. */
TEST(snapshot_that_ends_within_a_record_does_not_prevent_a_start)
{
    struct cluster *c = cluster_of(260, /* stores */ 3, /* behind_max */ 20);
    struct machine *a = leader(c), *b = follower(c, 1), *d = third_member(c, a, b);
    struct put uncommitted;
    put_many(a, 50);
    run_for(c, SECOND);
    /* `b` gets the region by a snapshot */
    b->isolated = true;
    write_until_behind(c, b, 1, "k1");
    b->isolated = false;
    while (region_stats(b->regions)->snapshots_received == 0)
        run_for(c, MS);
    settle(c, 1, STORES_1_TO_3);
    CHECK(leader(c) == a);
    /* `b` misses three entries */
    c->lost[a->id][b->id] = true;
    for (int i = 0; i < 3; i++)
        CHECK_EQ(put_now(c, a, "k1", "answered"), ERR_OK);
    while (info_of(d, 1).applied < info_of(a, 1).last)
        run_for(c, MS);
    raft_index last = info_of(d, 1).last;
    /* the next entry becomes durable only on `b`, in one record with the entries that `b` has missed */
    sim_world_stall_lane(a->world, ENV_LANE_LOG, 60 * SECOND);
    run_for(c, 2 * SECOND); /* the lane's periodic job hangs now, and later jobs wait for it */
    c->lost[a->id][d->id] = true;
    put_start(a, &uncommitted, "k1", "lost", 60 * SECOND);
    run_for(c, MS);
    c->lost[a->id][b->id] = false;
    for (int i = 0; i < 1000 && info_of(b, 1).last <= last; i++)
        run_for(c, MS);
    CHECK_EQ(info_of(b, 1).last, last + 1);
    run_for(c, 20 * MS);
    /* `a` loses that entry, and `b` loses its rows */
    machine_crash(a, SIM_CRASH_LOSE);
    damage_snapshot(b);
    machine_boot(a);
    machine_open(a);
    raft_set_election_timeout(region_find(a->regions, 1)->raft, 1000); /* `d` leads next */
    c->lost[a->id][d->id] = false;
    machine_open(b);
    for (int i = 0; i < 200000 && !info_of(d, 1).leads; i++)
        run_for(c, MS / 10);
    CHECK(info_of(d, 1).leads);
    /* without the responses of `a`, the new leader commits nothing before `b` has its snapshot */
    c->lost[a->id][d->id] = true;
    for (int i = 0; i < 20000 && info_of(b, 1).id == 0; i++)
        run_for(c, MS / 10);
    c->lost[a->id][d->id] = false;
    settle(c, 1, STORES_1_TO_3);
    restart(b, SIM_CRASH_LOSE);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The store has no descriptor left for a part of the arriving snapshot. It gives this snapshot up, and gets another. */
TEST(snapshot_arrives_although_descriptors_run_out)
{
    struct cluster *c = cluster_of(236, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
    put_many(leader(c), 50);
    run_for(c, SECOND);
    f->isolated = true;
    write_until_behind(c, f, 1, "k1");
    sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", 1);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    CHECK_EQ(sim_disk_fault_count(f->disk, SIM_FAULT_DESCRIPTOR), 1);
    CHECK(region_stats(f->regions)->snapshots_received > 0);
    compare(c, 1);
    cluster_free(c);
}

/* A store gets many small regions. Their files stay until the engine flushes, which may take days. They must not use up
 * the store's descriptors meanwhile, also not after a crash. */
TEST(snapshot_files_that_wait_for_a_flush_are_closed)
{
    enum { REGIONS = 10, FIRST = 20 };
    struct cluster *c = cluster_of(240, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = machine(c, 4);
    char key[16];
    run_for(c, 3 * SECOND);
    size_t before = sim_disk_open_files(m->disk);
    for (int i = 0; i < REGIONS; i++) {
        snprintf(key, sizeof key, "k%d", REGIONS - 1 - i);
        split_at(c, 1, key, FIRST + i);
        change_one(c, FIRST + i, RAFT_CC_LEARNER, 1000 + i, m->id);
        settle(c, FIRST + i, STORES_1_TO_4);
    }
    CHECK_EQ(sim_disk_open_files(m->disk), before);
    restart(m, SIM_CRASH_LOSE);
    CHECK_EQ(region_stats(m->regions)->snapshots_received, REGIONS); /* from their files */
    run_for(c, 3 * SECOND);
    CHECK_EQ(sim_disk_open_files(m->disk), before);
    cluster_free(c);
}

/* The file of a snapshot is damaged after its region was merged. The group of the region has ended, so no store offers
 * another snapshot. The left neighbour must still get all rows. */
TEST(snapshot_damage_of_a_merged_region_does_not_lose_its_left_neighbour)
{
    for (uint64_t seed = 231; seed < 234; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = machine(c, leader(c)->id % MEMBERS + 1);
        put_many(leader(c), 50);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        f->isolated = true;
        write_until_behind(c, f, 20, "k7");
        f->isolated = false;
        while (region_stats(f->regions)->snapshots_received == 0)
            run_for(c, MS);
        settle(c, 20, STORES_1_TO_3);
        sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
        merge(c, 1, 20);
        for (int i = 0; i < WAIT_STEPS && info_of(leader(c), 20).id != 0; i++)
            run_for(c, 10 * MS);
        damage_snapshot(f);
        machine_open(f);
        run_for(c, 2 * SECOND);
        struct machine *leader_now = leader(c);
        for (int i = 0; i < 20; i++)
            CHECK_EQ(put_now(c, leader_now, "k7", "new"), ERR_OK);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        /* the rows also survive another power failure, and `f` can serve them */
        restart(f, SIM_CRASH_LOSE);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        hand_over(c, 1, f);
        CHECK_STR(get_now(c, f, "k7"), "new");
        cluster_free(c);
    }
}

/* A store gets region 30 by a snapshot. Then region 20 merges with region 30, and region 1 with region 20. The store
 * flushes none of this. Returns its machine. */
static struct machine *merge_twice_without_a_flush(struct cluster *c)
{
    struct machine *f = follower(c, 1);
    put_many(leader(c), 50);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    settle(c, 30, STORES_1_TO_3);
    f->isolated = true;
    write_until_behind(c, f, 30, "k7");
    f->isolated = false;
    settle(c, 30, STORES_1_TO_3);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND);
    merge(c, 20, 30);
    wait_until_removed(c, 30);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    return f;
}

/* Region 30 is merged into region 20, and region 20 into region 1. A crash undoes both merges on a store, and damages
 * its snapshot of region 30. So region 20 cannot apply its merge again. No store offers a snapshot of region 20 or 30,
 * because both groups have ended. Region 1 must get a snapshot with the rows of all three regions. */
TEST(snapshot_damage_of_a_region_that_was_merged_twice_does_not_stop_the_last_one)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    damage_snapshot(f);
    machine_open(f);
    CHECK_EQ(put_now(c, leader(c), "k7", "new"), ERR_OK);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    restart(f, SIM_CRASH_LOSE);
    hand_over(c, 1, f);
    CHECK_STR(get_now(c, f, "k7"), "new");
    compare(c, 1);
    cluster_free(c);
}

/* Region 30 is merged into region 20, and region 20 into region 1. A crash undoes both merges on a store, which also
 * loses the rows of region 30. The store gets a snapshot of region 1, and with it a tombstone of region 30. Region 1
 * was split again, so this snapshot does not replace region 20. After a restart, region 20 still lacks region 30 for
 * its merge. The tombstone explains why, so `missing_regions` must stay 0. */
TEST(snapshot_that_ends_a_lost_region_explains_why_it_is_missing)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    f->isolated = true;
    damage_snapshot(f);
    machine_open(f);
    split_at(c, 1, "k2", 40);
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS / 10);
    f->isolated = true;
    restart(f, SIM_CRASH_LOSE);
    run_for(c, 2 * SECOND);
    CHECK_EQ(region_find(f->regions, 20)->merge.lost_right, 30);
    CHECK_EQ(region_stats(f->regions)->missing_regions, 0);
    f->isolated = false;
    settle(c, 40, STORES_1_TO_3);
    compare(c, 40);
    cluster_free(c);
}

/* A crash undoes two merges on a store, which then cannot open its snapshot of region 30. So the merge of region 1
 * waits for region 20, whose merge waits for the rows of region 30. If the store becomes the leader of region 1, it
 * must transfer the leadership to another store. */
TEST(snapshot_that_delays_two_merges_does_not_stop_the_region)
{
    struct cluster *c = cluster_of(241, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = merge_twice_without_a_flush(c);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    for (unsigned i = 1; i <= 60; i++)
        sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", i);
    machine_open(f);
    struct machine *m = leader(c);
    for (int i = 0; i < 100 && !info_of(f, 1).leads; i++) {
        (void)!region_transfer(m->regions, 1, f->id, NULL);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK(info_of(f, 1).leads);
    CHECK_EQ(put_now(c, leader(c), "k7", "new"), ERR_OK);
    CHECK_EQ(info_of(f, 30).id, 0);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* Store `f` has lost the rows of region 20. The leader has merged that region into region 1, and has split its keys off
 * again. Store `g` has not applied the merge, so it still offers region 20. Both snapshots arrive at `f` together.
 * The snapshot of region 1 must not delete the log of region 20, because the other snapshot puts that log to use
 * again. */
TEST(snapshot_of_a_lost_region_arrives_with_that_of_its_left_neighbour)
{
    for (uint64_t seed = 270; seed < 274; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 3, /* behind_max */ 20);
        struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
        put_many(m, 50);
        split_at(c, 1, "k5", 20);
        settle(c, 20, STORES_1_TO_3);
        f->isolated = true;
        write_until_behind(c, f, 20, "k7");
        f->isolated = false;
        settle(c, 20, STORES_1_TO_3);
        sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
        merge_start(c, 1, 20);
        for (int i = 0; i < 1000 && !info_of(g, 20).fenced; i++)
            run_for(c, MS);
        c->lost[m->id][g->id] = true;
        for (int i = 0; i < WAIT_STEPS && info_of(m, 20).id != 0; i++)
            run_for(c, 10 * MS);
        split_at(c, 1, "k5", 30);
        damage_snapshot(f);
        machine_open(f);
        /* the snapshot of region 20 is complete just before that of region 1 */
        sim_world_stall_lane(m->world, ENV_LANE_BULK, 4 * SECOND);
        sim_world_stall_lane(f->world, ENV_LANE_BULK, 5 * SECOND);
        for (int i = 0; i < 3000 && list_empty(&g->regions->snapshots.outgoing); i++)
            run_for(c, MS);
        /* `g` stops applying, so it keeps region 20. As soon as `f` has that region, `f` becomes its leader and appends
         * an entry to its log. That write needs the log that the snapshot of region 1 must not delete. */
        g->regions->config.apply_inline_bytes = 0;
        sim_world_stall_lane(g->world, ENV_LANE_APPLY, 10 * SECOND);
        for (int i = 0; i < 100; i++) {
            if (info_of(f, 20).id != 0)
                (void)!region_transfer(g->regions, 20, f->id, NULL);
            env_timer_start(g->env, &g->kick, 0);
            run_for(c, 100 * MS);
        }
        c->lost[m->id][g->id] = false;
        restart(f, SIM_CRASH_LOSE);
        wait_until_removed(c, 20);
        settle(c, 30, STORES_1_TO_3);
        compare(c, 30);
        cluster_free(c);
    }
}

TEST(snapshot_invalid_part_does_not_stop_the_store)
{
    struct cluster *c = cluster_new(305);
    struct machine *m = leader(c), *f = machine(c, m->id % MEMBERS + 1);
    put_many(m, 20);
    run_for(c, SECOND);
    const struct region_meta *meta = &region_find(m->regions, 1)->meta;
    /* offers the follower a valid snapshot in the name of the leader */
    uint8_t id_and_stamp[REGION_SNAPSHOT_HEAD] = { 1 }; /* snapshot id 1, stamp 0 */
    struct buf head = { 0 };
    CHECK_EQ(buf_append(&head, bytes_from(id_and_stamp, sizeof id_and_stamp)), ERR_OK);
    CHECK_EQ(region_meta_encode(meta, &head), ERR_OK);
    struct raft_snap snap = { .index = info_of(m, 1).applied + 100,
                              .term = info_of(m, 1).term,
                              .conf = meta->conf };
    struct region_message offer = { .region_id = 1,
                                    .conf_ver = meta->conf_ver,
                                    .version = meta->version,
                                    .snap_data = buf_bytes(&head),
                                    .raft = { .type = RAFT_MSG_SNAP,
                                              .from = info_of(m, 1).peer_id,
                                              .to = info_of(f, 1).peer_id,
                                              .term = info_of(m, 1).term,
                                              .snap = &snap } };
    send_message(f, m->id, &offer);
    /* its only part has bytes that are no rows */
    struct region_message part = {
        .region_id = 1,
        .part = { .snapshot_id = 1, .number = 0, .last = true, .rows = BYTES("no rows at all") },
        .raft = { .type = REGION_MSG_PART,
                  .from = info_of(m, 1).peer_id,
                  .to = info_of(f, 1).peer_id }
    };
    send_message(f, m->id, &part);
    f->dead = true; /* so that the fixture accepts a failure, which is checked below */
    run_for(c, 2 * SECOND);
    bool failed = region_stats(f->regions)->store_failed;
    if (failed) {
        machine_crash(f, SIM_CRASH_KILL);
        machine_boot(f);
        machine_open(f); /* it must start again */
    }
    CHECK(!failed);
    buf_free(&head);
    cluster_free(c);
}

TEST_MAIN()
