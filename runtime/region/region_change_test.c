/* Tests splits, merges and moves of regions, also while stores crash. The machines and their time are simulated, the
 * storage is the real one. A name such as d01 is the number of a trap in docs/internals/traps.md. */
#include "testing/fixture_chaos.inc"

TEST(change_after_a_split_both_halves_serve_and_the_old_epoch_is_refused)
{
    struct cluster *c = cluster_new(101);
    struct machine *m = leader(c);
    put_many(m, 200);
    /* A store that has just started does not vote yet: before its start it may have promised a leader not to vote. */
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    struct machine *right = leader_of(c, 20);
    CHECK(right == leader_of(c, 1)); /* at once, not after an election timeout */
    CHECK_EQ(info_of(m, 1).version, 2);
    CHECK_EQ(info_of(right, 20).version, 2);
    CHECK_BYTES(info_of(m, 1).end, encoded("k5"));
    CHECK_BYTES(info_of(right, 20).start, encoded("k5"));
    CHECK_STR(get_now(c, right, "k77"), "0123456789012345678901234567890");
    CHECK_EQ(put_now(c, right, "k7", "new"), ERR_OK);
    CHECK_EQ(put_now(c, leader(c), "k1", "new"), ERR_OK);
    struct put p;
    put_start(m, &p, "k7", "old epoch", SECOND);
    while (!p.done)
        CHECK(sim_world_turn(m->world));
    /* sends the same write again, with the epoch from before the split */
    p.command.epoch_version = 1;
    p.done = false;
    region_propose(m->regions, &p.write);
    CHECK_EQ(p.write.rc, ERR_EPOCH_NOT_MATCH);
    settle(c, 1, STORES_1_TO_3);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 1);
    compare(c, 20);
    cluster_free(c);
}

/* A store is isolated during a split, and applies it later. It already has all rows of the right half. */
TEST(change_store_that_applies_a_split_late_needs_no_snapshot)
{
    struct cluster *c = cluster_new(103);
    struct machine *m = leader(c), *away = machine(c, m->id == 3 ? 2 : 3);
    put_many(m, 50);
    away->isolated = true;
    split_at(c, 1, "k5", 20);
    run_for(c, 4 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    away->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    for (unsigned i = 0; i < c->count; i++)
        CHECK_EQ(region_stats(c->machines[i].regions)->snapshots_sent, 0);
    cluster_free(c);
}

/* If both halves kept the estimated size of the whole region, they would be split again and again. */
TEST(change_split_halves_the_size)
{
    struct cluster *c = cluster_new(101);
    struct machine *m = leader(c);
    put_many(m, 200);
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    struct err e = { 0 };
    static const uint64_t peers[] = { 30, 31, 32 };
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 3, peers, 3, &e), e);
    while (info_of(m, 1).version == 1)
        run_for(c, MS);
    CHECK(info.bytes > 200 * 30 && info_of(m, 1).bytes <= info.bytes / 2 + 200);
    CHECK(info.writes_per_s > 1 && info_of(m, 1).writes_per_s <= info.writes_per_s / 2);
    cluster_free(c);
}

/* After a split, the number of keys is unknown until the region is measured again. Until then the region must not look
 * empty. But a region whose rows were all deleted must be reported as empty. */
TEST(change_region_reports_whether_it_was_measured)
{
    struct cluster *c = cluster_new(102);
    struct machine *m = leader(c);
    struct err e = { 0 };
    static const uint64_t peers[] = { 30, 31, 32 };
    put_many(m, 64);
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    CHECK(info.measured && info.keys == 64 && info.writes == 64);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 3, peers, 3, &e), e);
    while (info_of(m, 1).version == 1)
        run_for(c, MS);
    CHECK(!info_of(m, 1).measured && !info_of(m, 3).measured);
    run_for(c, 5 * SECOND);
    info = info_of(leader_of(c, 3), 3);
    CHECK(info.measured && info.keys > 0 && info.keys < 64);
    /* deletes all rows */
    for (int i = 0; i < 64; i++) {
        struct put p = { 0 };
        int len = snprintf((char *)p.bytes + 4, 8, "k%d", i);
        /* the protobuf bytes before the key: namespace 1, and the key's length */
        memcpy(p.bytes, (uint8_t[]){ 2 << 3, 1, 3 << 3 | 2, (uint8_t)len }, 4);
        /* the first digit of the key shows whether the key is in region 1 or 3 */
        put_propose(leader_of(c, p.bytes[5] < '5' ? 1 : 3), &p, COMMAND_RAW_DELETE,
                    p.bytes + 4 + len, SECOND);
        wait_for(c, &p);
        CHECK_EQ(p.write.rc, ERR_OK);
    }
    run_for(c, 5 * SECOND);
    info = info_of(leader_of(c, 3), 3);
    CHECK(info.measured && info.keys == 0 && info.bytes < 100);
    cluster_free(c);
}

/* At first, all written bytes count as growth of the region. The next measurement shows that they have only replaced
 * rows. After that, further written bytes do not count. */
TEST(change_replaced_rows_do_not_increase_the_size)
{
    enum { WRITTEN = 3 << 20 };
    struct cluster *c = cluster_new(102);
    struct machine *m = leader(c);
    put_many(m, 200);
    run_for(c, 5 * SECOND);
    uint64_t measured_bytes = info_of(m, 1).bytes;
    /* i == 0: the written bytes count as growth; i == 1, after a measurement: they do not */
    for (int i = 0; i < 2; i++) {
        CHECK(info_of(m, 1).bytes < measured_bytes + 1000);
        region_find(m->regions, 1)->load.since.other_bytes +=
            WRITTEN; /* as if rows were replaced */
        CHECK(i == 0 ? info_of(m, 1).bytes > WRITTEN : info_of(m, 1).bytes < measured_bytes + 1000);
        run_for(c, 5 * SECOND);
    }
    cluster_free(c);
}

/* The last writes to a region have only replaced rows, so its estimated size does not grow. Later writes may add rows,
 * which only another measurement can show. So a region with many writes must be measured from time to time. */
TEST(change_region_with_writes_is_measured_regularly)
{
    struct cluster *c = cluster_new(103);
    struct machine *m = leader(c);
    put_many(m, 200);
    run_for(c, 5 * SECOND);
    struct region_load *load = &region_find(m->regions, 1)->load;
    load->new_fraction = 0; /* as if 2 MiB of writes had only replaced rows */
    load->since.other_bytes += 2 << 20;
    uint64_t before = load->measured_ns;
    for (int i = 0; i < 20; i++) { /* too few writes to cause a measurement by themselves */
        CHECK_EQ(put_now(c, m, "k1", "again"), ERR_OK);
        run_for(c, 1300 * MS);
    }
    /* a measurement has happened, and has reset the count */
    CHECK(load->measured_ns > before && load->since.other_bytes < 5000);
    cluster_free(c);
}

/* Returns true if a region of 64 MiB, whose writes have only replaced rows so far, is measured after more writes. */
static bool is_measured_after(uint64_t written_mib, double writes_per_s)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    run_for(c, 20 * SECOND);
    struct region_load *load = &region_find(m->regions, 1)->load;
    uint64_t measured_ns = load->measured_ns;
    load->size.bytes = 64 << 20;
    load->size.keys = 1 << 20;
    load->new_fraction = 0;
    load->since.other_bytes = written_mib << 20;
    load->writes_per_s = writes_per_s;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 3 * SECOND);
    bool is_measured = load->measured_ns != measured_ns;
    cluster_free(c);
    return is_measured;
}

TEST(change_overwritten_region_is_measured_after_writes_of_half_its_size)
{
    CHECK(!is_measured_after(31, /* writes_per_s */ 1000));
    CHECK(is_measured_after(33, /* writes_per_s */ 1000));
}

TEST(change_quiet_region_is_measured_after_a_few_large_writes)
{
    CHECK(!is_measured_after(7, /* writes_per_s */ 0));
    CHECK(is_measured_after(9, /* writes_per_s */ 0));
}

/* A region gets its last rows while it is measured, and then becomes idle. It must be measured again. */
TEST(change_region_that_grew_while_it_was_measured_is_measured_again)
{
    struct cluster *c = cluster_new(103);
    struct machine *m = leader(c);
    put_many(m, 200);
    run_for(c, 30 * SECOND);
    struct region *r = region_find(m->regions, 1);
    /* causes a measurement, and waits until it runs */
    r->load.measured = false;
    region_mark_busy(r);
    while (m->regions->measure.region != r)
        CHECK(sim_world_turn(m->world));
    CHECK(!list_linked(&r->busy)); /* the region is idle: periodic work skips it */
    r->load.since.other_bytes += 20 << 20;
    run_for(c, 5 * SECOND);
    CHECK(r->load.since.other_bytes < 5000); /* a second measurement has reset it */
    cluster_free(c);
}

enum { LARGE_ROWS = 128, LARGE_ROW_BYTES = 512 << 10 };

/* Writes the keys "k000", "k001", ... only to this machine's engine, and has region 1 measured. */
static void plant_large_rows(struct cluster *c, struct machine *m)
{
    static uint8_t row[LARGE_ROW_BYTES + 32];
    struct region *r = region_find(m->regions, 1);
    struct storage_range range = region_meta_keys(&r->meta);
    struct err e = { 0 };
    for (unsigned i = 0; i < LARGE_ROWS; i++) {
        uint8_t *at = row;
        put_u8(&at, ENGINE_DEFAULT);
        put_varint(&at, /* length of the key */ 8);
        put_varint(&at, LARGE_ROW_BYTES - 4);
        put_u32_be(&at, /* namespace */ 1);
        snprintf((char *)at, 5, "k%03u", i);
        struct bytes chunk = bytes_from(row, (size_t)(at - row) + LARGE_ROW_BYTES);
        CHECK_OK(storage_import(m->store, &range, chunk, &e), e);
    }
    r->load.measured = false;
    region_mark_busy(r);
    run_for(c, 5 * SECOND);
}

static void check_size(struct machine *m, uint64_t region, uint64_t rows, const char *middle)
{
    struct region_info info = info_of(m, region);
    CHECK(info.measured);
    CHECK_EQ(info.keys, rows);
    CHECK_EQ(info.bytes / LARGE_ROW_BYTES, rows);
    CHECK_EQ(region_find(m->regions, region)->load.size.live / LARGE_ROW_BYTES, rows);
    CHECK_BYTES(info.middle, encoded(middle));
}

TEST(change_halves_of_a_large_region_need_no_measurement)
{
    struct cluster *c = cluster_new(102);
    struct machine *m = leader(c);
    plant_large_rows(c, m);
    m->regions->measure_after = UINT64_MAX; /* no further measurement */
    check_size(m, 1, LARGE_ROWS, "k064");
    split_at(c, 1, "k064", 20);
    check_size(m, 1, 64, "k033");
    check_size(m, 20, 64, "k097");
    split_at(c, 20, "k097", 30);
    check_size(m, 20, 33, "k079");
    check_size(m, 30, 31, "k112");

    split_at(c, 20, "k080", 40); /* the size of the rows before this key is not known */
    CHECK(!info_of(m, 20).measured && !info_of(m, 40).measured);
    split_at(c, 30, "k100", 50); /* nor is the middle of this left half */
    CHECK(!info_of(m, 30).measured && !info_of(m, 50).measured);
    region_find(m->regions, 1)->load.since.other_bytes += 8 << 20;
    split_at(c, 1, "k033", 60); /* nor which half has grown */
    CHECK(!info_of(m, 1).measured && !info_of(m, 60).measured);
    cluster_free(c);
}

/* A merge must add up the estimated sizes. With the size of the left region alone, the merged region would be merged
 * again and again. */
TEST(change_merge_adds_up_the_sizes)
{
    struct cluster *c = cluster_new(102);
    put_many(leader(c), 200);
    /* One store must lead both halves and measure them. So the split waits: stores do not vote soon after their start,
     * and another store might then become the leader of the right half. */
    run_for(c, 3 * SECOND);
    split_at(c, 1, "k5", 20);
    run_for(c, 10 * SECOND); /* the leader measures both halves */
    struct machine *m = leader(c);
    struct region_info left = info_of(m, 1), right = info_of(m, 20), whole;
    CHECK(left.bytes > 100 * 30 && right.bytes > 50 * 30);
    merge_start(c, 1, 20);
    while (!(whole = info_of(m, 1)).end_unbounded)
        run_for(c, MS);
    uint64_t sum = left.bytes + right.bytes;
    /* a little more than the sum, because the log entry of the fence counts as written bytes */
    CHECK(whole.bytes >= sum && whole.bytes < sum + 200);
    CHECK_EQ(whole.keys, left.keys + right.keys);
    cluster_free(c);
}

/* Two regions in a data directory have a key in common. The directory was damaged or written by another program, and
 * nobody knows which of the two regions is valid, so the store must not open. */
TEST(regions_with_a_key_in_common_are_not_opened)
{
    struct cluster *c = cluster_new(103);
    struct machine *m = &c->machines[0];
    static const uint64_t stores[MEMBERS] = { 1, 2, 3 };
    struct region_config config = { .path = "/store" };
    struct storage_config storage = store_config();
    struct region_store *regions = NULL;
    struct region_meta meta;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    machine_crash(m, SIM_CRASH_KILL);
    machine_boot(m);
    CHECK_OK(storage_open(m->env, &storage, &m->store, &e), e);
    /* writes a region 9 that begins at k5, although region 1 still has all keys */
    region_meta_first(&meta, stores, MEMBERS);
    meta.id = 9;
    CHECK_EQ(buf_append(&meta.start, encoded("k5")), ERR_OK);
    CHECK_EQ(region_meta_encode(&meta, &bytes), ERR_OK);
    struct storage_apply *apply = storage_apply_new(m->store);
    CHECK_EQ(storage_apply_meta(apply, 9, buf_bytes(&bytes)), ERR_OK);
    CHECK_EQ(storage_apply_snapshot(apply, 9, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM, /* hlc */ 1),
             ERR_OK);
    CHECK_OK(storage_apply_run(m->store, apply, &e), e);
    storage_apply_free(apply);
    CHECK_EQ(region_store_open(m->env, NULL, m->store, &config, &regions, &e), ERR_DATA_LOSS);
    CHECK(strstr(e.msg, "region 1 [\"\", end of keys)") != NULL);
    CHECK(strstr(e.msg, "region 9 [\"\\x00\\x00\\x00\\x01k5\", end of keys)") != NULL);
    region_meta_free(&meta);
    buf_free(&bytes);
    storage_close(m->store);
    sim_world_crash(m->world, SIM_CRASH_KILL);
    sim_world_close(m->world);
    m->world = NULL;
    cluster_free(c);
}

/* The leader of the left half campaigns for the right half at once. The other members must vote for it, although they
 * have not applied the split yet. */
TEST(change_right_half_has_a_leader_at_once)
{
    for (uint64_t seed = 1; seed <= 8; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *m = leader(c);
        put_many(m, 10);
        /* a store does not vote in the first election timeout after its start */
        run_for(c, 5 * SECOND);
        split_at(c, 1, "k5", 20); /* returns 100 ms after the proposal */
        CHECK(region_leads(m->regions, 20, NULL));
        cluster_free(c);
    }
}

/* A split is proposed, and before it is applied, a write is proposed. When the replicas come to the write, its key
 * belongs to the right half. So they must refuse the write. */
TEST(d01_write_after_a_split_has_no_effect)
{
    struct cluster *c = cluster_new(102);
    struct machine *m = leader(c);
    struct region_info info = info_of(m, 1);
    struct err e = { 0 };
    struct put p;
    static const uint64_t peers[] = { 30, 31, 32 };
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 3, peers, 3, &e), e);
    put_start(m, &p, "k7", "late", 5 * SECOND);
    while (!p.done)
        run_for(c, MS);
    CHECK_EQ(p.write.rc, ERR_EPOCH_NOT_MATCH);
    CHECK_STR(get_now(c, leader_of(c, 3), "k7"), "");
    settle(c, 3, STORES_1_TO_3);
    compare(c, 3);
    cluster_free(c);
}

TEST(change_refuses_invalid_splits_and_a_second_change)
{
    struct cluster *c = cluster_new(103);
    struct machine *m = leader(c);
    struct region_info info = info_of(m, 1);
    struct region_epoch epoch = epoch_of(&info);
    struct err e = { 0 };
    static const uint64_t peers[] = { 30, 31, 32 }, duplicate_peers[] = { 30, 30, 32 };
    /* refused: the region's start key, a system key, a peer id twice, too few peers */
    CHECK_EQ(region_split(m->regions, 1, epoch, BYTES(""), 3, peers, 3, &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(region_split(m->regions, 1, epoch, bytes_from("\0\0\0\0x", 5), 3, peers, 3, &e),
             ERR_INVALID_ARGUMENT);
    CHECK_EQ(region_split(m->regions, 1, epoch, encoded("k"), 3, duplicate_peers, 3, &e),
             ERR_INVALID_ARGUMENT);
    CHECK_EQ(region_split(m->regions, 1, epoch, encoded("k"), 3, peers, 2, &e),
             ERR_INVALID_ARGUMENT);
    /* a valid split, and a second one while the first is in progress */
    CHECK_OK(region_split(m->regions, 1, epoch, encoded("k"), 3, peers, 3, &e), e);
    CHECK_EQ(region_split(m->regions, 1, epoch, encoded("l"), 4, peers, 3, &e),
             ERR_FAILED_PRECONDITION);
    cluster_free(c);
}

/* A new store gets a snapshot and becomes a voter. Another replica is removed, and its rows are deleted. */
TEST(change_moves_a_replica_to_a_new_store)
{
    struct cluster *c = cluster_of(104, /* stores */ 4, /* behind_max */ 0);
    put_many(leader(c), 500);
    struct machine *from = leader(c) == &c->machines[0] ? &c->machines[1] : &c->machines[0];
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    struct region_peer_change swap[] = { { RAFT_CC_VOTER, 100, 0 },
                                         { RAFT_CC_LEARNER, from->id, 0 } };
    change(c, 1, swap, 2); /* tries until the new replica has caught up */
    change_one(c, 1, RAFT_CC_REMOVE, from->id, 0);
    settle(c, 1, STORES_1_TO_4 & ~(1u << from->id));
    run_for(c, 5 * SECOND);
    compare(c, 1);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    /* the removed replica must not return after a crash that loses the last writes of the engine */
    machine_crash(from, SIM_CRASH_LOSE);
    machine_boot(from);
    machine_open(from);
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(from, 1).id, 0);
    compare(c, 1);
    cluster_free(c);
}

/* A store stops while it applies the removal of its replica. The next step of the removal must not use a lane
 * that is already closed, and the replica must be removed after the restart. Found by flotilla sim --seed 7100215. */
TEST(change_store_stops_before_it_has_applied_a_removal)
{
    struct cluster *c = cluster_new(114);
    struct machine *m = leader(c), *from = &c->machines[m->id % MEMBERS];
    change_one(c, 1, RAFT_CC_LEARNER, from->id, 0);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK); /* keeps the region from hibernating */
    run_for(c, SECOND);
    from->regions->config.apply_inline_bytes = 0; /* every batch uses the APPLY lane */
    sim_world_stall_lane(from->world, ENV_LANE_APPLY, 60 * SECOND);
    change_one(c, 1, RAFT_CC_REMOVE, from->id, 0);
    run_for(c, 2 * SECOND);
    CHECK_EQ(info_of(from, 1).id, 1);
    region_store_stop(from->regions, /* clean */ true);
    region_store_close(from->regions);
    storage_close(from->store);
    /* The replica gets no messages. So it sends a request to the other members, and learns that it was removed. */
    machine_open(from);
    for (int i = 0; i < WAIT_STEPS && info_of(from, 1).id != 0; i++)
        run_for(c, 100 * MS);
    CHECK_EQ(info_of(from, 1).id, 0);
    cluster_free(c);
}

TEST(d15_voters_and_leaders_are_not_removed_directly)
{
    struct cluster *c = cluster_of(105, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, SECOND); /* until the leader knows that the other members have caught up */
    struct region_info info = info_of(m, 1);
    struct region_epoch epoch = epoch_of(&info);
    struct err e = { 0 };
    uint64_t other = m->id % MEMBERS + 1;
    struct region_peer_change demote_leader = { RAFT_CC_LEARNER, m->id, 0 },
                              remove_voter = { RAFT_CC_REMOVE, other, 0 },
                              add_voter = { RAFT_CC_VOTER, 100, 4 },
                              add_on_store_2 = { RAFT_CC_LEARNER, 100, 2 },
                              demote_peer_2 = { RAFT_CC_LEARNER, 2, 4 };
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, &demote_leader, 1, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, &remove_voter, 1, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, &add_voter, 1, &e), ERR_INVALID_ARGUMENT);
    /* store 2 already has a peer */
    CHECK_EQ(region_change_peers(m->regions, 1, epoch, &add_on_store_2, 1, &e), ERR_ALREADY_EXISTS);
    /* `demote_peer_2` names store 4 for peer 2, which is on store 2: the peer must stay there */
    CHECK_OK(region_change_peers(m->regions, 1, epoch, &demote_peer_2, 1, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, SECOND);
    info = info_of(m, 1);
    for (unsigned i = 0; i < info.peer_count; i++)
        CHECK_EQ(info.peers[i].store, info.peers[i].id);
    CHECK(info.conf_ver > epoch.conf_ver);
    cluster_free(c);
}

/* One of three members is down. The healthy follower must not be removed: the leader and the lost member would remain,
 * and the leader alone is no majority. The lost member may be removed. */
TEST(d73_the_last_healthy_replicas_stay)
{
    struct cluster *c = cluster_new(106);
    struct machine *m = leader(c);
    struct machine *lost = &c->machines[m->id % MEMBERS];
    uint64_t healthy_id = 6 - m->id - lost->id; /* the ids 1, 2 and 3 add up to 6 */
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    machine_crash(lost, SIM_CRASH_KILL);
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    struct region_peer_change demote_healthy = { RAFT_CC_LEARNER, healthy_id, 0 },
                              demote_lost = { RAFT_CC_LEARNER, lost->id, 0 };
    struct err e = { 0 };
    CHECK_EQ(region_change_peers(m->regions, 1, epoch_of(&info), &demote_healthy, 1, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "majority of voters alive and caught up");
    CHECK_OK(region_change_peers(m->regions, 1, epoch_of(&info), &demote_lost, 1, &e), e);
    cluster_free(c);
}

/* A member is down until the leader's log no longer has the entries that this member lacks. */
TEST(change_member_far_behind_gets_a_snapshot)
{
    struct cluster *c = cluster_of(107, /* stores */ 3, /* behind_max */ 100);
    struct machine *m = leader(c);
    struct machine *away = &c->machines[m->id % MEMBERS];
    machine_crash(away, SIM_CRASH_KILL);
    put_many(m, 3000);
    run_for(c, 10 * SECOND);
    CHECK(info_of(m, 1).first > 1000);
    machine_boot(away);
    machine_open(away);
    settle(c, 1, STORES_1_TO_3);
    CHECK(info_of(away, 1).first > 1000);
    compare(c, 1);
    /* the member also recovers from a power failure after its snapshot */
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    machine_crash(away, SIM_CRASH_LOSE);
    machine_boot(away);
    machine_open(away);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The snapshot has two parts. The rate limit allows the receiver to request the second one only after some seconds. */
TEST(change_snapshots_respect_the_rate_limit)
{
    struct cluster *c = cluster_of(109, /* stores */ 3, /* behind_max */ 100);
    struct machine *m = leader(c), *away = &c->machines[m->id % MEMBERS];
    machine_crash(away, SIM_CRASH_KILL);
    put_many(m, 30000);
    run_for(c, 10 * SECOND);
    machine_boot(away);
    machine_open(away);
    away->regions->config.copy_bytes_per_s = 256 << 10;
    for (int i = 0; i < 1000 && list_empty(&away->regions->snapshots.fetches); i++)
        run_for(c, 10 * MS);
    run_for(c, 3 * SECOND);
    CHECK_EQ(region_stats(away->regions)->snapshots_received, 0);
    run_for(c, 3 * SECOND);
    CHECK_EQ(region_stats(away->regions)->snapshots_received, 1);
    cluster_free(c);
}

/* The sender ends a snapshot if it gets no request for some time. Here the rate limit delays the request for the second
 * part beyond this time. Meanwhile the receiver must send other requests, which keep the snapshot alive. */
TEST(change_snapshot_may_arrive_slowly)
{
    struct cluster *c = cluster_of(111, /* stores */ 3, /* behind_max */ 100);
    struct machine *m = leader(c), *away = &c->machines[m->id % MEMBERS];
    machine_crash(away, SIM_CRASH_KILL);
    put_many(m, 30000);
    run_for(c, 10 * SECOND);
    machine_boot(away);
    machine_open(away);
    away->regions->config.copy_bytes_per_s = 100 << 10;
    run_for(c, 30 * SECOND);
    CHECK_EQ(region_stats(away->regions)->snapshots_received, 1);
    cluster_free(c);
}

TEST(change_merge_undoes_a_split)
{
    struct cluster *c = cluster_new(109);
    put_many(leader(c), 200);
    split_at(c, 1, "k5", 20);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    struct region_info info = info_of(leader(c), 1);
    CHECK(info.end_unbounded && info.version > 3);
    CHECK_STR(get_now(c, leader(c), "k7"), "new");
    CHECK_STR(get_now(c, leader(c), "k1"), "0123456789012345678901234567890");
    /* the merge survives a power failure of every store */
    for (unsigned i = 0; i < MEMBERS; i++) {
        machine_crash(&c->machines[i], SIM_CRASH_LOSE);
        machine_boot(&c->machines[i]);
        machine_open(&c->machines[i]);
    }
    wait_until_removed(c, 20);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    CHECK_STR(get_now(c, leader(c), "k7"), "new");
    /* the merged region can be split again */
    split_at(c, 1, "k6", 21);
    CHECK_STR(get_now(c, leader_of(c, 21), "k7"), "new");
    cluster_free(c);
}

/* A store is lost soon after the fence was proposed. If the merge is already done, the merged region serves. Otherwise
 * the merge is given up, and the right region must serve again. */
TEST(d09_merge_that_cannot_end_is_given_up)
{
    struct cluster *c = cluster_new(110);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    merge(c, 1, 20);
    struct machine *m = leader(c);
    machine_crash(&c->machines[m->id % MEMBERS], SIM_CRASH_KILL);
    run_for(c, 30 * SECOND);
    bool merged = info_of(leader(c), 1).end_unbounded;
    struct machine *right = merged ? leader(c) : leader_of(c, 20);
    CHECK_EQ(put_now(c, right, "k7", "new"), ERR_OK);
    CHECK_STR(get_now(c, right, "k7"), "new");
    cluster_free(c);
}

/* The next step of a merge needs one store that leads both regions. But the left region has changed its members since
 * the fence was proposed:
 *
 *   store 4   leads the left region, and has no replica of the right one
 *   store 1   leads the right region, and has only a learner of the left one
 *
 * So the leadership of the right region must go to another store. Otherwise the fence would stay for ever. */
TEST(change_fence_is_removed_though_the_left_replica_is_a_learner)
{
    struct cluster *c = cluster_of(113, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = machine(c, 1);
    CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    hand_over(c, 1, m);
    hand_over(c, 20, m);
    merge_start(c, 1, 20);
    machine(c, 3)->isolated = true; /* so the merge cannot continue */
    run_for(c, SECOND);
    /* As if stores 1 and 2 had not applied the fence yet. Otherwise the left region would refuse other changes. */
    struct region *right[] = { region_find(m->regions, 20),
                               region_find(machine(c, 2)->regions, 20) };
    struct region_fenced fence = right[0]->meta.fence;
    CHECK_EQ(fence.by, 1);
    right[0]->meta.fence = right[1]->meta.fence = (struct region_fenced){ 0 };
    /* the left region gets a voter on store 4, which then leads it; its replica on store 1 becomes a learner */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 40, /* store */ 4);
    run_for(c, SECOND);
    hand_over(c, 1, machine(c, 2));
    change(c, 1,
           (struct region_peer_change[]){ { RAFT_CC_VOTER, 40, 4 }, { RAFT_CC_LEARNER, 1, 0 } }, 2);
    hand_over(c, 1, machine(c, 4));
    CHECK(leader_of(c, 20) == m);
    /* puts the fence back: the stores must now give up the merge and remove the fence by themselves */
    right[0]->meta.fence = right[1]->meta.fence = fence;
    machine(c, 3)->isolated = false;
    run_for(c, 60 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    cluster_free(c);
}

/* A follower applies a merge slowly, and the other stores have already finished it. The follower must not remove and
 * free the right region while the merge still uses it. Found by flotilla sim --seed 770115. */
TEST(change_region_that_has_ended_stays_until_its_merge_is_applied)
{
    for (unsigned crash = 0; crash < 2; crash++) { /* without a crash, then with one */
        struct cluster *c = cluster_new(208);
        CHECK_EQ(put_now(c, leader(c), "k7", "v"), ERR_OK);
        split_at(c, 1, "k5", 20);
        run_for(c, SECOND);
        struct machine *f = &c->machines[leader(c)->id % MEMBERS];
        /* the follower takes ten seconds to apply each batch, also the merge */
        f->regions->config.apply_inline_bytes = 0;
        sim_world_set_lane_time(f->world, ENV_LANE_APPLY, 10 * SECOND, 10 * SECOND);
        merge_start(c, 1, 20);
        for (int i = 0;
             i < WAIT_STEPS && f->regions->applier.batch.admin.kind != REGION_ADMIN_MERGE; i++)
            run_for(c, 100 * MS);
        CHECK_EQ(f->regions->applier.batch.admin.kind, REGION_ADMIN_MERGE);
        if (crash != 0) {
            machine_crash(f, SIM_CRASH_LOSE);
            machine_boot(f);
            machine_open(f);
        }
        wait_until_removed(c, 20);
        settle(c, 1, STORES_1_TO_3);
        CHECK_STR(get_now(c, leader(c), "k7"), "v");
        cluster_free(c);
    }
}

/* Without requests all replicas hibernate. When the leader's store is lost, the other stores notice it and elect a new
 * leader. */
TEST(d40_idle_regions_hibernate_and_wake_when_their_leader_is_lost)
{
    struct cluster *c = cluster_new(108);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    split_at(c, 1, "k5", 20);
    for (int i = 0; i < WAIT_STEPS && !info_of(&c->machines[0], 20).asleep; i++)
        run_for(c, 100 * MS);
    run_for(c, 15 * SECOND);
    uint64_t messages_before[MEMBERS], batches_before[MEMBERS];
    for (unsigned i = 0; i < MEMBERS; i++) {
        const struct region_stats *s = region_stats(c->machines[i].regions);
        CHECK(info_of(&c->machines[i], 1).asleep && info_of(&c->machines[i], 20).asleep);
        messages_before[i] = s->messages_out, batches_before[i] = s->batches_out;
    }
    run_for(c, 60 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) {
        const struct region_stats *s = region_stats(c->machines[i].regions);
        /* no Raft group sends messages; the batches are heartbeats from store to store */
        CHECK_EQ(s->messages_out, messages_before[i]);
        CHECK(s->batches_out > batches_before[i] + 300 && s->batches_out < batches_before[i] + 500);
    }
    CHECK_STR(get_now(c, leader(c), "k"), "v"); /* the region wakes up for a request */
    run_for(c, 20 * SECOND);
    /* the regions hibernate again by now, and the leader of region 1 is lost */
    struct machine *old = leader(c);
    machine_crash(old, SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    struct machine *m = leader(c);
    CHECK(m != old);
    CHECK_STR(get_now(c, m, "k"), "v");
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_OK);
    cluster_free(c);
}

/* Runs until a machine other than `lost` leads region 1. Returns how many steps of 100 ms that took; WAIT_STEPS: none
 * leads. */
static unsigned steps_until_another_leads(struct cluster *c, const struct machine *lost)
{
    for (unsigned step = 1; step < WAIT_STEPS; step++) {
        run_for(c, 100 * MS);
        for (unsigned i = 0; i < MEMBERS; i++)
            if (&c->machines[i] != lost && info_of(&c->machines[i], 1).leads)
                return step;
    }
    return WAIT_STEPS;
}

/* For the leader's lease, followers promise to vote for nobody else for one election timeout. This time must also run
 * while they hibernate: when the leader is lost long afterwards, they must vote at once. */
TEST(d40_promises_expire_during_hibernation)
{
    unsigned steps = 0;
    enum { SEEDS = 5 };
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct cluster *c = cluster_new(120 + seed);
        CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
        struct machine *m = leader(c);
        for (int i = 0; i < WAIT_STEPS && !info_of(m, 1).asleep; i++)
            run_for(c, 100 * MS);
        run_for(c, 15 * SECOND);
        machine_crash(m, SIM_CRASH_KILL);
        steps += steps_until_another_leads(c, m);
        cluster_free(c);
    }
    CHECK(steps <= SEEDS * 28); /* 2.8 seconds on average */
}

/* The store of a follower is lost, and its connections break. The hibernating region must keep its leader. */
TEST(d40_hibernating_leader_stays_when_a_follower_is_lost)
{
    struct cluster *c = cluster_new(111);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    struct machine *m = leader(c);
    for (int i = 0; i < WAIT_STEPS && !info_of(m, 1).asleep; i++)
        run_for(c, 100 * MS);
    run_for(c, 15 * SECOND);
    raft_term term = info_of(m, 1).term;
    struct machine *lost = &c->machines[m->id % MEMBERS];
    machine_crash(lost, SIM_CRASH_KILL);
    region_store_unreachable(m->regions, lost->id);
    run_for(c, 5 * SECOND);
    CHECK(leader(c) == m);
    CHECK_EQ(info_of(m, 1).term, term);
    cluster_free(c);
}

/* ---- Exactly-once writes ------------------------------------------------------------------- */

/* Sends an exactly-once write to the region's leader. If the write was already done, the leader must return the first
 * result. `old_version`: of the key before the write; `seq`: the number of the write. */
static void check_written_once(struct cluster *c, uint64_t region, const char *key,
                               uint64_t old_version, uint64_t seq)
{
    struct put p;
    CHECK_EQ(cas_now(c, leader_of(c, region), key, old_version, seq, &p), ERR_OK);
    CHECK_EQ(p.rc, ERR_OK);
    CHECK_EQ(p.version, old_version + 1);
}

/* Writes are repeated after a crash of the leader, a split, power cuts and a merge. None may be done twice. */
TEST(d51_write_is_done_once_wherever_its_key_moves)
{
    struct cluster *c = cluster_new(111);
    check_written_once(c, 1, "k1", /* old_version */ 0, /* seq */ 1);
    check_written_once(c, 1, "k7", /* old_version */ 0, /* seq */ 2);
    struct machine *old = leader(c);
    restart(old, SIM_CRASH_KILL);
    run_for(c, 3 * SECOND);
    check_written_once(c, 1, "k7", /* old_version */ 0, /* seq */ 2);
    split_at(c, 1, "k5", 20);
    check_written_once(c, 20, "k7", /* old_version */ 0, /* seq */ 2);
    check_written_once(c, 1, "k1", /* old_version */ 0, /* seq */ 1);
    check_written_once(c, 20, "k7", /* old_version */ 1, /* seq */ 3);
    for (unsigned i = 0; i < MEMBERS; i++)
        restart(&c->machines[i], SIM_CRASH_LOSE);
    check_written_once(c, 20, "k7", /* old_version */ 1, /* seq */ 3);
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    check_written_once(c, 1, "k7", /* old_version */ 1, /* seq */ 3);
    check_written_once(c, 1, "k7", /* old_version */ 0, /* seq */ 2);
    check_written_once(c, 1, "k1", /* old_version */ 0, /* seq */ 1);
    check_written_once(c, 1, "k7", /* old_version */ 2, /* seq */ 4);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* A store got the region by a snapshot and now leads it. It must know which exactly-once writes were done. */
TEST(d51_snapshot_contains_which_writes_were_done)
{
    struct cluster *c = cluster_of(112, /* stores */ 3, /* behind_max */ 100);
    struct machine *m = leader(c);
    struct machine *away = &c->machines[m->id % MEMBERS];
    machine_crash(away, SIM_CRASH_KILL);
    check_written_once(c, 1, "k", /* old_version */ 0, /* seq */ 1);
    put_many(m, 1000);
    run_for(c, 10 * SECOND);
    machine_boot(away);
    machine_open(away);
    settle(c, 1, STORES_1_TO_3);
    CHECK(region_stats(away->regions)->snapshots_received == 1);
    compare(c, 1);
    for (int i = 0; i < WAIT_STEPS && leader(c) != away; i++) {
        (void)!region_transfer(leader(c)->regions, 1, away->id, NULL);
        run_for(c, 100 * MS);
    }
    CHECK(leader(c) == away);
    check_written_once(c, 1, "k", /* old_version */ 0, /* seq */ 1);
    cluster_free(c);
}

/* ---- All changes and crashes together ----------------------------------------------------- */

enum { ROUNDS = 40 };

/* Checks that each key has its last acknowledged value. Reads from random machines until one responds. */
static void check_all_keys(struct chaos *x)
{
    for (unsigned k = 0; k < KEYS; k++) {
        const char *value = "?"; /* what get_now() returns for a refused read */
        char key[16];
        snprintf(key, sizeof key, "k%u", k);
        for (int i = 0; i < WAIT_STEPS && strcmp(value, "?") == 0; i++) {
            value = get_now(x->c, random_machine(x), key);
            run_for(x->c, 20 * MS);
        }
        if (strcmp(value, x->last[k]) != 0) {
            print_message("key k%u:\n", k);
            show_all(x->c);
        }
        CHECK_STR(value, x->last[k]);
    }
}

/* Random splits, merges, moves and crashes with writes in between: no acknowledged write may be missing, and all
 * replicas of a region must be equal. */
TEST(change_survives_crashes_at_any_moment)
{
    const char *count_text = getenv("CHANGE_SEEDS"); /* number of seeds, for a search by hand */
    uint64_t seed_count = count_text != NULL ? strtoull(count_text, NULL, 10) : 30, splits = 0,
             snapshots = 0, removals = 0, merges = 0, merged = 0, lost = 0;
    const char *first_text = getenv("CHANGE_SEED"); /* the first seed */
    uint64_t first_seed = first_text != NULL ? strtoull(first_text, NULL, 10) : 200;
    for (uint64_t seed = first_seed; seed < first_seed + seed_count; seed++) {
        struct chaos x = { .c = cluster_of(seed, /* stores */ 4 + seed % 2,
                                           /* behind_max */ seed % 3 == 0 ? 0 : 20),
                           .regions = 1,
                           .ids = 100 };
        for (int round = 0; round < ROUNDS; round++) {
            if (prng_chance(&x.c->prng, 1, 3))
                crash_random_machine(&x);
            write_random_key(&x, round);
            cas_random_key(&x);
            if (prng_chance(&x.c->prng, 1, 6))
                try_to_split(&x);
            if (prng_chance(&x.c->prng, 1, 2))
                try_to_move(&x);
            if (prng_chance(&x.c->prng, 1, 3))
                try_to_merge(&x);
        }
        check_all_keys(&x);
        run_for(x.c, 20 * SECOND);
        /* the regions have the ids 1, 20, 21, ... */
        for (uint64_t region = 0; region < x.regions; region++)
            if (find_leader(&x, region == 0 ? 1 : 19 + region) != NULL)
                compare(x.c, region == 0 ? 1 : 19 + region);
        for (unsigned i = 0; i < x.c->count; i++)
            add_counters(&x, &x.c->machines[i]);
        splits += x.splits, snapshots += x.snapshots, removals += x.removals;
        merges += x.merges, merged += x.merged, lost += x.lost;
        cluster_free(x.c);
    }
    print_message("%llu seeds: splits %llu, snapshots %llu, removals %llu, merges %llu begun, "
                  "%llu done, responses lost %llu\n",
                  (unsigned long long)seed_count, (unsigned long long)splits,
                  (unsigned long long)snapshots, (unsigned long long)removals,
                  (unsigned long long)merges, (unsigned long long)merged, (unsigned long long)lost);
    /* a run without one of these events has proved nothing */
    CHECK(splits >= seed_count && snapshots >= seed_count && removals > 0 && merged > 0 &&
          lost > 0);
}

TEST_MAIN()
