/* Writes that wait in their region's queue while the region changes. */
#include "testing/fixture_change.inc"

/* Splits region 1 at "k5", and starts the writes `first` (to "k1") and `late` (to "k7") on its leader `m`. Returns when
 * the split is applied, while `first` is being synced and `late` waits in the queue of the left half. The result is the
 * last index of the log before `late` was started. */
static raft_index split_while_a_write_waits(struct cluster *c, struct machine *m, struct put *first,
                                            struct put *late)
{
    static const uint64_t peers[] = { 30, 31, 32 };
    struct err e = { 0 };
    put_many(m, 10);
    run_for(c, 3 * SECOND);
    /* applying the split takes 20 ms */
    m->regions->config.apply_inline_bytes = 0;
    sim_world_set_lane_time(m->world, ENV_LANE_APPLY, 20 * MS, 20 * MS);
    struct region_info info = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 20, peers, 3, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < 100000 && m->regions->applier.batch.admin.kind != REGION_ADMIN_SPLIT; i++)
        run_for(c, MS / 100);
    /* The split is being applied now. The sync of `first` takes longer than that, and keeps `late` in the queue. */
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 50 * MS);
    put_start(m, first, "k1", "a", 10 * SECOND);
    for (int i = 0; i < 1000 && !m->regions->log_writer.syncing; i++)
        run_for(c, MS / 100);
    raft_index last_index = info_of(m, 1).last;
    put_start(m, late, "k7", "late", 10 * SECOND);
    for (int i = 0; i < 40 && info_of(m, 1).version == info.version; i++)
        run_for(c, MS);
    CHECK(info_of(m, 1).version != info.version && m->regions->log_writer.syncing && !late->done);
    return last_index;
}

/* A write waits in the queue while another one is being synced. Meanwhile a split moves its key to the right half. The
 * write must be done there, or be refused without an effect. */
TEST(propose_write_that_waited_for_a_split_uses_the_right_half)
{
    static const char old[] = "0123456789012345678901234567890"; /* put_many() has written it */
    for (uint64_t seed = 1300; seed < 1304; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *m = leader(c);
        struct put first, late;
        raft_index last_index = split_while_a_write_waits(c, m, &first, &late);
        wait_for(c, &first);
        wait_for(c, &late);
        CHECK_EQ(info_of(m, 1).last, last_index); /* `late` is not in the log of the left half */
        CHECK_STR(get_now(c, leader_of(c, 20), "k7"), late.write.rc == ERR_OK ? "late" : old);
        settle(c, 20, STORES_1_TO_3);
        compare(c, 1);
        compare(c, 20);
        cluster_free(c);
    }
}

/* The split moves the key of a waiting write to a replica that has stopped. The write is refused like a new one. */
TEST(propose_write_that_waited_for_a_split_is_refused_by_a_stopped_replica)
{
    struct cluster *c = cluster_new(1300);
    struct machine *m = leader(c);
    struct put first, late;
    (void)split_while_a_write_waits(c, m, &first, &late);
    region_find(m->regions, 20)->has_stopped = true;
    wait_for(c, &first);
    wait_for(c, &late);
    CHECK_EQ(late.write.rc, ERR_UNAVAILABLE);
    cluster_free(c);
}

/* Splits region 1, and returns its leader as soon as that campaigns for the right half. */
static struct machine *begin_first_election(struct cluster *c)
{
    static const uint64_t peers[] = { 30, 31, 32 };
    struct machine *m = leader(c);
    struct err e = { 0 };
    run_for(c, 3 * SECOND);
    struct region_info info = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 20, peers, 3, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < 100000 && region_find(m->regions, 20) == NULL; i++)
        run_for(c, MS / 100);
    CHECK(!info_of(m, 20).leads);
    return m;
}

/* Returns the result of a write to the right half of a split that has no leader yet. */
static err_t put_during_first_election(bool isolated)
{
    struct cluster *c = cluster_new(1305);
    struct machine *m = begin_first_election(c);
    m->isolated = isolated;
    err_t rc = put_now(c, m, "k7", "v");
    cluster_free(c);
    return rc;
}

TEST(propose_write_waits_for_the_election_after_a_split_but_not_for_long)
{
    CHECK_EQ(put_during_first_election(/* isolated */ false), ERR_OK);
    CHECK_EQ(put_during_first_election(/* isolated */ true), ERR_NOT_LEADER);
}

TEST(propose_write_that_waited_for_an_election_is_stamped_above_its_client)
{
    for (int confirmed = 0; confirmed <= 1; confirmed++) {
        struct cluster *c = cluster_new(1305);
        struct machine *m = begin_first_election(c);
        uint64_t seen = hlc_pack(region_clock_ms(m->regions) + 200, 0);
        struct put first, p = { 0 };
        put_start(m, &first, "k7", "v", SECOND);
        p.command = first.command;
        p.command.client_hlc = seen;
        p.write = (struct region_write){ .commands = &p.command,
                                         .bodies = &first.body,
                                         .count = 1,
                                         .deadline = first.write.deadline,
                                         .done = put_done };
        m->regions->clock.confirmed = confirmed;
        region_propose(m->regions, &p.write);
        m->regions->clock.confirmed = true;
        wait_for(c, &p);
        CHECK(p.write.rc != ERR_OK || p.write.hlc > seen);
        CHECK_EQ(p.write.rc, confirmed ? ERR_OK : ERR_NOT_LEADER);
        cluster_free(c);
    }
}

/* The followers elect the right half's leader before they have that region, and reject its first entries. */
TEST(propose_write_after_a_split_waits_for_late_followers_but_for_no_heartbeat)
{
    static const uint64_t peers[] = { 30, 31, 32 };
    struct cluster *c = cluster_new(1306);
    struct machine *m = leader(c);
    struct err e = { 0 };
    struct put p;
    run_for(c, 3 * SECOND);
    for (uint64_t id = 1; id <= 3; id++)
        if (id != m->id) {
            machine(c, id)->regions->applier.lane_until = UINT64_MAX;
            sim_world_stall_lane(machine(c, id)->world, ENV_LANE_APPLY, 50 * MS);
        }
    struct region_info info = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k5"), 20, peers, 3, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 45 * MS);
    CHECK(info_of(m, 20).leads && region_find(follower(c, 1)->regions, 20) == NULL);
    put_start(m, &p, "k7", "v", SECOND);
    run_for(c, 35 * MS);
    CHECK(p.done && p.write.rc == ERR_OK);
    cluster_free(c);
}

/* While the log hangs, nothing is proposed. Queued writes must still end at their deadline, even if their region was
 * hibernating. */
TEST(propose_write_to_a_hibernating_region_ends_at_its_deadline)
{
    struct cluster *c = cluster_new(1310);
    struct machine *m = leader(c);
    struct put first, awake, asleep;
    split_at(c, 1, "m", 2);
    hand_over(c, 1, m);
    hand_over(c, 2, m);
    run_for(c, 20 * SECOND);
    CHECK(info_of(m, 1).asleep && info_of(m, 2).asleep);
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 3 * SECOND);
    put_start(m, &first, "a", "v", 10 * SECOND);
    run_for(c, 100 * MS);
    CHECK(m->regions->log_writer.syncing && info_of(m, 2).asleep);
    put_start(m, &awake, "b", "v", 300 * MS);
    put_start(m, &asleep, "z", "v", 300 * MS);
    run_for(c, 250 * MS);
    CHECK(!awake.done && !asleep.done);
    run_for(c, 200 * MS);
    CHECK(awake.done && asleep.done);
    CHECK_EQ(awake.write.rc, ERR_DEADLINE_EXCEEDED);
    CHECK_EQ(asleep.write.rc, ERR_DEADLINE_EXCEEDED);
    wait_for(c, &first);
    settle(c, 1, STORES_1_TO_3);
    cluster_free(c);
}

/* An isolated leader proposes several entries, and their writes expire. The log of the next leader is shorter, so no
 * entry is applied at the last of these indexes. The old leader must not wait for that index: its replica must
 * hibernate. */
TEST(propose_expired_writes_do_not_keep_their_region_awake)
{
    enum { WRITES = 5 };
    struct cluster *c = cluster_new(1320);
    struct machine *m = leader(c);
    struct put puts[WRITES];
    put_many(m, 3);
    m->isolated = true;
    for (int i = 0; i < WRITES; i++) {
        put_start(m, &puts[i], "k1", "lost", SECOND);
        run_for(c, 50 * MS);
    }
    raft_index last = info_of(m, 1).last;
    run_for(c, 5 * SECOND);
    CHECK_EQ(puts[WRITES - 1].write.rc, ERR_UNDETERMINED);
    m->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    run_for(c, 30 * SECOND);
    CHECK(info_of(m, 1).last < last && info_of(m, 1).asleep);
    CHECK(list_empty(&m->regions->awake));
    cluster_free(c);
}

/* A follower acknowledges an entry that the leader does not have, which stops the leader's Raft group. The replica must
 * refuse writes, and no longer count as a leader. */
TEST(propose_to_a_leader_that_has_stopped_is_refused)
{
    struct cluster *c = cluster_new(1310);
    struct machine *m = leader(c), *f = follower(c, 1);
    put_many(m, 3);
    struct region_info info = info_of(m, 1);
    struct region_message ack = { .region_id = 1,
                                  .conf_ver = info.conf_ver,
                                  .version = info.version,
                                  .raft = { .type = RAFT_MSG_APP_RESP,
                                            .from = info_of(f, 1).peer_id,
                                            .to = info.peer_id,
                                            .term = info.term,
                                            .index = info.last + 1 } };
    CHECK_EQ(region_stats(m->regions)->leaders, 1);
    send_message(m, f->id, &ack);
    CHECK(info_of(m, 1).broken);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_UNAVAILABLE);
    CHECK_EQ(region_stats(m->regions)->leaders, 0);
    cluster_free(c);
}

TEST_MAIN()
