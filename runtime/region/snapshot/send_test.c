/* Tests snapshots for members that are new or far behind: each member gets one, and needs only one. */
#include "testing/fixture_change.inc"

/* ---- A member that needs a snapshot gets it ---------------------------------------------- */

TEST(snapshot_is_sent_to_two_members_at_once)
{
    for (uint64_t seed = 1800; seed < 1803; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 5, /* behind_max */ 10);
        struct region_peer_change add_learners[] = { { RAFT_CC_LEARNER, 100, 4 },
                                                     { RAFT_CC_LEARNER, 101, 5 } };
        /* so that both members request a snapshot in the same turn of the leader */
        c->in_order = true;
        put_many(leader(c), 100);
        write_and_flush(c, 1, "k1", NULL);
        change(c, 1, add_learners, 2);
        settle(c, 1, STORES_1_TO_5);
        cluster_free(c);
    }
}

/* Two new members refuse snapshots, because their disks are nearly full. When store 5 has room again, it must get its
 * snapshot although store 4 still refuses. */
TEST(snapshot_that_one_member_refuses_is_sent_to_another_one)
{
    struct cluster *c = cluster_of(1811, /* stores */ 5, /* behind_max */ 10);
    struct region_peer_change add_learners[] = { { RAFT_CC_LEARNER, 100, 4 },
                                                 { RAFT_CC_LEARNER, 101, 5 } };
    struct region_config *config = &machine(c, 5)->regions->config;
    uint32_t reserve = config->disk_reserve_percent;
    c->in_order = true; /* so that the leader always receives the response of store 4 first */
    /* no disk has 101 % free, so both count as nearly full */
    config->disk_reserve_percent = machine(c, 4)->regions->config.disk_reserve_percent = 101;
    put_many(leader(c), 100);
    write_and_flush(c, 1, "k1", NULL);
    change(c, 1, add_learners, 2);
    run_for(c, 30 * SECOND);
    CHECK_EQ(info_of(machine(c, 5), 1).id, 0);
    config->disk_reserve_percent = reserve;
    run_for(c, 30 * SECOND);
    CHECK_EQ(info_of(machine(c, 4), 1).id, 0);
    CHECK_EQ(info_of(machine(c, 5), 1).id, 1);
    cluster_free(c);
}

/* The leader's log still has all entries. But a store without a replica must get a snapshot instead. */
TEST(snapshot_is_sent_to_a_new_member_instead_of_entries)
{
    struct cluster *c = cluster_of(104, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = leader(c);
    put_many(m, 100);
    run_for(c, 3 * SECOND);
    put_many(m, 100);
    uint64_t before = region_stats(m->regions)->messages_out;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    for (int i = 0; i < 600 && info_of(machine(c, 4), 1).id == 0; i++)
        run_for(c, 100 * MS);
    CHECK(info_of(machine(c, 4), 1).id != 0);
    CHECK(region_stats(m->regions)->messages_out - before < 200);
    cluster_free(c);
}

/* Returns true if the leader reports that the peer answers. */
static bool is_active(struct cluster *c, uint64_t peer)
{
    struct region_info info = info_of(leader(c), 1);
    for (size_t i = 0; i < info.peer_count; i++)
        if (info.peers[i].id == peer)
            return info.peers[i].active;
    return false;
}

/* The region gets writes while a new member installs its snapshot slowly. The leader must keep the log after the
 * snapshot, so that the member needs no second one. Meanwhile the member counts as active: otherwise the policies would
 * give up the move of a large region. */
TEST(snapshot_that_is_installed_slowly_is_sent_once)
{
    struct cluster *c = cluster_of(812, /* stores */ 4, /* behind_max */ 50);
    struct machine *f = machine(c, 4);
    struct err e = { 0 };
    bool caught_up = false;
    int inactive_s = 0;
    put_many(leader(c), 100);
    sim_world_set_lane_time(f->world, ENV_LANE_BULK, 3 * SECOND, 3 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    for (int i = 0; i < 300 && !caught_up; i++) {
        put_many(leader(c), 10);
        for (unsigned k = 0; k < MEMBERS; k++)
            CHECK_OK(storage_flush(c->machines[k].store, &e), e);
        run_for(c, SECOND);
        inactive_s = is_active(c, 100) ? 0 : inactive_s + 1;
        CHECK(inactive_s <= 2);
        caught_up =
            info_of(f, 1).id != 0 && info_of(f, 1).applied + 20 >= info_of(leader(c), 1).applied;
    }
    CHECK(caught_up);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    cluster_free(c);
}

/* The connection to a new member is so slow that each part of the snapshot takes two seconds. If the member requested a
 * part again during this time, the repeated part would delay the next one even more, and so on. */
TEST(snapshot_arrives_over_a_slow_connection)
{
    struct cluster *c = cluster_of(815, /* stores */ 4, /* behind_max */ 20);
    struct machine *f = machine(c, 4);
    struct put p;
    struct buf body = { 0 };
    char key[16];
    for (int i = 0; i < 40; i++) {
        snprintf(key, sizeof key, "%d", i);
        big_start_at(leader(c), &p, &body, key, 25 << 10);
        wait_for(c, &p);
    }
    buf_free(&body);
    for (unsigned i = 0; i < MEMBERS; i++)
        c->machines[i].regions->config.limits.part_bytes = 100 << 10;
    f->bytes_per_s = 50 << 10;
    change_one(c, 1, RAFT_CC_LEARNER, 100, f->id);
    run_for(c, 60 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 1);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 1);
    cluster_free(c);
}

/* A store that stops closes the BULK lane first. The last job of the LOG lane then gives the snapshot its turn. */
TEST(snapshot_that_waits_for_its_link_reads_no_part_while_the_store_stops)
{
    struct cluster *c = cluster_of(816, /* stores */ 4, /* behind_max */ 20);
    struct machine *m = leader(c), *f = machine(c, 4);
    struct put p;
    struct buf body = { 0 };
    char key[16];
    for (int i = 0; i < 40; i++) {
        snprintf(key, sizeof key, "%d", i);
        big_start_at(m, &p, &body, key, 25 << 10);
        wait_for(c, &p);
    }
    buf_free(&body);
    m->regions->config.limits.part_bytes = m->regions->config.limits.link_bytes = 30 << 10;
    f->bytes_per_s = 10 << 10;
    change_one(c, 1, RAFT_CC_LEARNER, 100, f->id);
    run_for(c, 10 * SECOND);
    for (int ms = 0; m->regions->links.waiters == 0; ms++, run_for(c, MS))
        CHECK(ms < 60000);
    CHECK(!list_empty(&m->regions->snapshots.outgoing));
    sim_world_stall_lane(m->world, ENV_LANE_LOG, SECOND);
    put_start(m, &p, "last", "write", 10 * SECOND);
    run_for(c, MS);
    CHECK(m->regions->links.waiters > 0);
    f->bytes_per_s = 0; /* the link has room again */
    cluster_free(c);
}

/* The disk of a new member hangs while a snapshot arrives, but its store still answers. The leader must not keep its
 * log for that member until the disk works again: by then the leader's disk would be full. */
TEST(snapshot_for_a_store_whose_disk_hangs_holds_the_log_for_a_limited_time)
{
    struct cluster *c = cluster_of(814, /* stores */ 4, /* behind_max */ 50);
    struct machine *m = leader(c);
    struct err e = { 0 };
    put_many(m, 100);
    sim_world_stall_lane(machine(c, 4)->world, ENV_LANE_BULK, 10000 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    run_for(c, 10 * SECOND);
    raft_index snapshot_index = region_snapshot_floor(region_find(m->regions, 1));
    CHECK(snapshot_index != UINT64_MAX); /* a snapshot is being sent */
    /* writes for 700 s: the member keeps the snapshot alive for only 600 election timeouts without progress */
    for (int i = 0; i < 70; i++) {
        put_many(m, 10);
        CHECK_OK(storage_flush(m->store, &e), e);
        run_for(c, 10 * SECOND);
    }
    CHECK(info_of(m, 1).first > snapshot_index + 1);
    cluster_free(c);
}

/* The leader applies writes all the time, because its disk is slow. A new member must get a snapshot all the same,
 * after the entries that the followers have applied by then. */
TEST(snapshot_is_sent_by_a_leader_that_always_applies_writes)
{
    enum { WRITES = 60 };
    struct cluster *c = cluster_of(817, /* stores */ 4, /* behind_max */ 20);
    struct machine *m = leader(c);
    static struct put puts[WRITES];
    struct buf bodies[WRITES] = { 0 };
    /* the leader applies one entry a second, so the writes keep it busy for a minute */
    m->regions->config.limits.apply_turn_bytes = 1;
    sim_world_set_lane_time(m->world, ENV_LANE_APPLY, SECOND, SECOND);
    machine(c, 4)->isolated = true;
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    for (unsigned i = 0; i < WRITES; i++) {
        if (i == 10) {
            machine(c, 4)->isolated = false;
            run_for(c, 6 * SECOND);
        }
        /* too much to be applied on the loop thread */
        big_start(m, &puts[i], &bodies[i], 100 << 10);
        run_for(c, 10 * MS);
    }
    machine(c, 4)->isolated = false;
    run_for(c, 20 * SECOND);
    CHECK(!puts[WRITES - 1].done);
    CHECK_EQ(region_stats(m->regions)->snapshots_sent, 1);
    for (unsigned i = 0; i < WRITES; i++) {
        wait_for(c, &puts[i]);
        buf_free(&bodies[i]);
    }
    settle(c, 1, STORES_1_TO_4);
    CHECK_EQ(region_stats(m->regions)->snapshots_unconfirmed, 0);
    cluster_free(c);
}

/* The disk of store 4 hangs after `hang_after_ns`, while it gets replicas of many regions from one leader. Store 5 must
 * still get a replica from this leader. */
static void hang_while_snapshots_arrive(uint64_t hang_after_ns)
{
    enum { REGIONS = 5, FIRST_ID = 20 };
    struct cluster *c = cluster_of(816, /* stores */ 5, /* behind_max */ 20);
    struct machine *m = leader(c), *hung = machine(c, 4);
    put_many(m, 100);
    for (unsigned i = 0; i < REGIONS; i++) {
        char key[] = { 'k', (char)('2' + (int)i), 0 };
        split_at(c, i == 0 ? 1 : FIRST_ID + i - 1, key, FIRST_ID + i);
        run_for(c, SECOND);
    }
    hand_over(c, 1, m);
    for (unsigned i = 0; i < REGIONS; i++)
        hand_over(c, FIRST_ID + i, m);
    sim_world_set_lane_time(hung->world, ENV_LANE_BULK, SECOND, SECOND);
    for (unsigned i = 0; i < REGIONS; i++)
        change_one(c, FIRST_ID + i, RAFT_CC_LEARNER, 1000 + i, hung->id);
    run_for(c, hang_after_ns);
    sim_world_stall_lane(hung->world, ENV_LANE_BULK, 10000 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 2000, /* store */ 5);
    run_for(c, 30 * SECOND);
    CHECK_EQ(info_of(machine(c, 5), 1).id, 1);
    cluster_free(c);
}

TEST(snapshots_for_a_store_whose_disk_hangs_do_not_delay_those_for_others)
{
    for (unsigned i = 0; i < 10; i++)
        hang_while_snapshots_arrive(i * SECOND);
}

/* ---- Stand-ins ---------------------------------------------------------------------------- */

/* Makes a region of several parts, of which only `*near` has a replica near store 4, and adds a learner there. */
static struct cluster *begin_distant_copy(uint64_t seed, struct machine **near)
{
    struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 20);
    put_many(leader(c), 100);
    write_and_flush(c, 1, "k1", NULL);
    *near = follower(c, 1);
    for (unsigned i = 0; i < MEMBERS; i++) {
        c->machines[i].is_far = &c->machines[i] != *near;
        c->machines[i].regions->config.limits.part_bytes = 100;
    }
    machine(c, 4)->regions->config.copy_bytes_per_s = 2000;
    machine(c, 4)->isolated = true; /* so that the copy has not begun yet */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, /* store */ 4);
    machine(c, 4)->isolated = false;
    return c;
}

static void check_copied_once(struct cluster *c)
{
    settle(c, 1, STORES_1_TO_4);
    compare(c, 1);
    CHECK_EQ(region_stats(leader(c)->regions)->snapshots_sent, 1);
    CHECK_EQ(region_stats(machine(c, 4)->regions)->snapshots_received, 1);
    cluster_free(c);
}

TEST(snapshot_comes_from_the_nearest_replica)
{
    struct machine *near;
    struct cluster *c = begin_distant_copy(1900, &near);
    struct machine *m = leader(c);
    struct region_message part;
    unsigned from_near = 0;
    for (int i = 0; i < 200000 && info_of(machine(c, 4), 1).id == 0; i++) {
        CHECK(sim_world_turn(m->world));
        CHECK(!is_sent(m, 4, 1, REGION_MSG_PART, &part));
        from_near += is_sent(near, 4, 1, REGION_MSG_PART, &part);
        if (i % 100 == 0)
            put_many(m, 1);
    }
    CHECK(from_near > 0 && info_of(machine(c, 4), 1).id == 1);
    run_for(c, 100 * MS);
    CHECK(list_empty(&near->regions->snapshots.outgoing) &&
          list_empty(&m->regions->snapshots.outgoing));
    check_copied_once(c);
}

TEST(snapshot_comes_from_the_leader_if_the_nearest_replica_fails)
{
    enum { NEVER_ANSWERS, FALLS_SILENT, RESTARTS, WAYS };
    for (int way = 0; way < WAYS; way++) {
        struct machine *near;
        struct cluster *c = begin_distant_copy(1901, &near);
        struct region_message part = { 0 };
        while (way != NEVER_ANSWERS && part.part.number < 3)
            CHECK(is_sent_soon(near, 4, 1, REGION_MSG_PART, &part) && sim_world_turn(near->world));
        if (way == RESTARTS)
            restart(near, SIM_CRASH_KILL);
        else
            c->lost[near->id][4] = true;
        run_for(c, 60 * SECOND);
        CHECK_EQ(info_of(machine(c, 4), 1).id, 1);
        check_copied_once(c);
    }
}

/* Lets the batches in transit from `from` to `to` arrive after `delay_ns`. 0: holds them back until a later call gives
 * them a delay. */
static void delay_batches(struct machine *from, struct machine *to, uint64_t delay_ns)
{
    list_for_each(node, &from->cluster->on_the_way) {
        struct parcel *p = container_of(node, struct parcel, node);
        if (p->from != from->id || p->to != to->id)
            continue;
        env_timer_stop(to->env, &p->timer);
        if (delay_ns > 0)
            env_timer_start(to->env, &p->timer, delay_ns);
    }
}

/* ---- A snapshot that arrives late -------------------------------------------------------- */

static struct region *system_region(struct machine *m)
{
    return region_find(m->regions, REGION_SYSTEM);
}

/* A write with the callback lose_next_messages(). */
struct lossy_put {
    struct put put;
    struct machine *from; /* the leader */
};

/* Called when the write is done. From now on all messages from the leader to follower() are lost. */
static void lose_next_messages(struct region_write *w)
{
    const struct lossy_put *lossy = container_of(w, struct lossy_put, put.write);
    lossy->from->cluster->lost[lossy->from->id][lossy->from->id % MEMBERS + 1] = true;
    put_done(w);
}

/* A snapshot that arrives late must not undo a write that its receiver has acknowledged:
 *
 *   1. Leader A sends a snapshot to `away`, and its parts are delayed.
 *   2. B is elected. Its log has all entries that `away` lacks. So `away` follows B, and acknowledges its write `w`.
 *   3. B crashes. Now only `away` has the write.
 *   4. The snapshot arrives.
 *
 * When B is elected, it must not know yet that A's last entry is committed. Returns false if `seed` does not lead to
 * that. */
static bool finish_snapshot_late(uint64_t seed)
{
    struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
    struct machine *a = leader(c), *b = follower(c, 1), *away = third_member(c, a, b);
    struct err e = { 0 };
    b->regions->config.behind_max = 1000000; /* B's log keeps what `away` lacks */
    away->isolated = true;
    put_many(a, 50);
    CHECK_OK(storage_flush(a->store, &e), e);
    run_for(c, 3 * SECOND);
    put_many(a, 5);

    struct lossy_put last = { .from = a };
    struct put w;
    put_start(a, &last.put, "x", "1", 10 * SECOND);
    last.put.write.done = lose_next_messages; /* B does not learn that the entry is committed */
    while (!last.put.done)
        CHECK(sim_world_turn(a->world));

    /* step 1 */
    struct region_message part;
    away->isolated = false;
    CHECK(is_sent_soon(a, away->id, 1, REGION_MSG_PART, &part));
    delay_batches(a, away, /* hold them back */ 0);
    if (system_region(b)->hs.commit >= system_region(a)->applied) {
        cluster_free(c);
        return false;
    }
    /* step 2 */
    c->lost[a->id][b->id] = false;
    sim_world_freeze(a->world, 4 * SECOND);
    for (int i = 0; i < 400000 && system_region(b)->role != RAFT_LEADER; i++)
        run_for(c, MS / 50);
    CHECK(system_region(b)->role == RAFT_LEADER);
    /* the first responses of `away` are lost, so it gets everything in one append */
    c->lost[away->id][b->id] = true;
    raft_index last_before_w = raft_last(system_region(b)->raft);
    put_start(b, &w, "w", "answered", 10 * SECOND);
    for (int i = 0; i < 1000 && raft_last(system_region(b)->raft) == last_before_w; i++)
        run_for(c, MS / 50);
    c->lost[away->id][b->id] = false;
    for (int i = 0; i < 100000 && !w.done; i++)
        CHECK(sim_world_turn(b->world));
    b->isolated = true; /* the messages that B has just sent are lost */
    CHECK_EQ(w.write.rc, ERR_OK);
    machine_crash(b, SIM_CRASH_KILL); /* step 3 */
    delay_batches(a, away, MS);       /* step 4 */
    run_for(c, 200 * MS);
    const char *value = "?"; /* what get_now() returns if the read fails */
    for (int i = 0; i < 100 && strcmp(value, "?") == 0; i++)
        value = get_now(c, leader(c), "w");
    CHECK_STR(value, "answered");
    cluster_free(c);
    return true;
}

TEST(snapshot_that_arrives_late_loses_no_acknowledged_entries)
{
    unsigned reached = 0;
    for (uint64_t seed = 700; seed < 704; seed++)
        reached += finish_snapshot_late(seed);
    CHECK(reached > 0);
}

TEST_MAIN()
