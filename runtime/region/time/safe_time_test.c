/* Stale reads without the leader: when a replica may answer them, and when it must not. */
#include "testing/fixture_clock.inc"

enum { LEARNER = 4, LEARNER_PEER = 100 };
static const struct region_context recent = { .stale_ms = 1000 };

/* Region 1 has the key "k" and a learner, and hibernates. */
static struct cluster *idle_cluster(uint64_t seed, unsigned stores)
{
    struct cluster *c = cluster_of(seed, stores, /* behind_max */ 0);
    change_one(c, 1, RAFT_CC_LEARNER, LEARNER_PEER, LEARNER);
    CHECK_EQ(put_now(c, leader(c), "k", "old"), ERR_OK);
    run_for(c, 20 * SECOND);
    CHECK(info_of(leader(c), 1).asleep);
    return c;
}

/* Returns true if the replica answers a read of "k" without waiting for anything but its disk. */
static bool answers_alone(struct machine *m, struct region_context context)
{
    uint64_t before = m->regions->stats.stale_reads_local;
    (void)get_in(m->cluster, m, "k", context);
    return m->regions->stats.stale_reads_local > before;
}

static uint64_t safe_time(struct machine *m, uint64_t region, enum region_safe_kind kind)
{
    return region_safe_time(region_find(m->regions, region), kind);
}

static uint64_t safe_age_ms(struct machine *m, uint64_t region)
{
    return hlc_physical(region_hlc(m->regions)) -
           hlc_physical(safe_time(m, region, REGION_SAFE_CLOCK));
}

static void cut(struct cluster *c, const struct machine *a, const struct machine *b, bool is_cut)
{
    c->lost[a->id][b->id] = c->lost[b->id][a->id] = is_cut;
}

static uint64_t stamp_of_put(struct cluster *c, struct machine *m, const char *key)
{
    struct put p;
    put_start(m, &p, key, "new", 10 * SECOND);
    wait_for(c, &p);
    CHECK_EQ(p.write.rc, ERR_OK);
    return p.write.hlc;
}

TEST(safe_time_stale_read_that_must_ask_a_distant_leader_takes_one_round_trip)
{
    struct cluster *c = idle_cluster(1, 4);
    struct machine *far = machine(c, LEARNER);
    far->distance_ns = 400 * MS;
    run_for(c, 5 * SECOND);
    uint64_t began = env_now(far->env);
    CHECK_STR(get_in(c, far, "k", (struct region_context){ .stale_ms = 1 }), "old");
    CHECK(env_now(far->env) - began < 850 * MS);
    cluster_free(c);
}

TEST(safe_time_every_replica_of_an_idle_region_answers_alone_and_wakes_nobody)
{
    struct cluster *c = idle_cluster(2, 4);
    for (unsigned id = 1; id <= c->count; id++) {
        struct machine *m = machine(c, id);
        uint64_t messages = m->regions->stats.messages_out;
        CHECK(answers_alone(m, recent));
        CHECK_STR(get_in(c, m, "k", recent), "old");
        CHECK_EQ(m->regions->stats.messages_out, messages);
        CHECK(info_of(m, 1).asleep && safe_age_ms(m, 1) < 400);
    }
    cluster_free(c);
}

TEST(safe_time_idle_regions_cost_neither_bytes_nor_syncs)
{
    uint64_t bytes[2];
    struct cluster *c = idle_cluster(3, 4);
    struct machine *m = machine(c, LEARNER);
    for (unsigned round = 0; round < 2; round++) {
        uint64_t before = c->sent_bytes, synced = storage_synced(leader(c)->store);
        run_for(c, 30 * SECOND);
        bytes[round] = c->sent_bytes - before;
        CHECK_EQ(storage_synced(leader(c)->store), synced);
        for (unsigned i = 0; i < 20 && round == 0; i++)
            split_at(c, 1, (char[]){ 'j', (char)('z' - i), 0 }, 20 + i);
        run_for(c, 30 * SECOND);
    }
    CHECK(bytes[1] <= bytes[0] + bytes[0] / 20);
    for (unsigned i = 0; i < 20; i++)
        CHECK(safe_age_ms(m, 20 + i) < 400);
    cluster_free(c);
}

TEST(safe_time_of_a_replica_that_is_cut_off_serves_only_reads_that_allow_its_age)
{
    struct cluster *c = idle_cluster(4, 4);
    struct machine *m = follower(c, 1);
    m->isolated = true;
    run_for(c, 5 * SECOND);
    CHECK_STR(get_in(c, m, "k", recent), "?");
    CHECK_STR(get_in(c, m, "k", (struct region_context){ .stale_ms = 6000 }), "old");
    cluster_free(c);
}

/* The old leader hibernates, so it goes on reporting that it leads. */
TEST(safe_time_needs_a_majority_without_a_later_term)
{
    for (unsigned reaches_others = 0; reaches_others < 2; reaches_others++) {
        struct cluster *c = idle_cluster(5, 4);
        struct machine *old = leader(c), *m = machine(c, LEARNER), *a = follower(c, 1),
                       *b = third_member(c, old, a);
        cut(c, old, a, true), cut(c, old, b, true);
        cut(c, m, a, !reaches_others), cut(c, m, b, !reaches_others);
        sim_world_stall_lane(m->world, ENV_LANE_LOG, 60 * SECOND); /* so it applies nothing */
        run_for(c, 6 * SECOND);
        uint64_t stamp = stamp_of_put(c, region_leads(a->regions, 1, NULL) ? a : b, "k");
        run_for(c, 2 * SECOND);
        CHECK(info_of(old, 1).leads);
        CHECK(safe_time(m, 1, REGION_SAFE_CLOCK) < stamp);
        CHECK(safe_time(old, 1, REGION_SAFE_CLOCK) < stamp);
        cluster_free(c);
    }
}

/* With `loses_report` the replica does not get the report that names the new entry. */
TEST(safe_time_stays_just_before_an_entry_that_is_not_applied)
{
    for (unsigned loses_report = 0; loses_report < 2; loses_report++) {
        struct cluster *c = idle_cluster(6, 4);
        struct machine *l = leader(c), *m = machine(c, LEARNER);
        sim_world_stall_lane(m->world, ENV_LANE_LOG, 5 * SECOND);
        c->lost[l->id][m->id] = loses_report;
        uint64_t stamp = stamp_of_put(c, l, "k");
        run_for(c, 500 * MS);
        c->lost[l->id][m->id] = false;
        run_for(c, 2 * SECOND);
        uint64_t time = safe_time(m, 1, REGION_SAFE_CLOCK);
        CHECK(time < stamp && hlc_physical(time) + 400 > hlc_physical(stamp));
        run_for(c, 10 * SECOND);
        CHECK(answers_alone(m, recent));
        cluster_free(c);
    }
}

TEST(safe_time_advances_again_after_a_restart_of_any_store)
{
    struct cluster *c = idle_cluster(7, 4);
    for (unsigned id = 1; id <= c->count; id++) {
        restart(machine(c, id), SIM_CRASH_LOSE);
        run_for(c, 15 * SECOND);
        for (unsigned other = 1; other <= c->count; other++)
            CHECK(safe_age_ms(machine(c, other), 1) < 400);
    }
    cluster_free(c);
}

/* The learner gets the reports, but no message about its removal. */
TEST(safe_time_of_a_removed_replica_stands_still)
{
    struct cluster *c = idle_cluster(8, 4);
    struct machine *m = machine(c, LEARNER);
    split_at(c, 1, "a", 20); /* region 1 keeps the stores in contact */
    run_for(c, 20 * SECOND);
    c->unreported = 20;
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 60 * SECOND);
    change_one(c, 20, RAFT_CC_REMOVE, info_of(m, 20).peer_id, /* store */ 0);
    uint64_t stamp = stamp_of_put(c, leader_of(c, 20), "k");
    run_for(c, 10 * SECOND);
    CHECK(safe_age_ms(m, 1) < 400);
    CHECK(safe_time(m, 20, REGION_SAFE_CLOCK) < stamp);
    cluster_free(c);
}

TEST(safe_time_serves_reads_at_stamps_while_they_are_asked_for)
{
    struct cluster *c = idle_cluster(9, 4);
    struct machine *m = machine(c, LEARNER);
    split_at(c, 1, "x", 20);
    run_for(c, 20 * SECOND);
    for (unsigned i = 0; i < 3; i++) {
        struct region_context at = { .at = stamp_of_put(c, leader_of(c, 20), "y") };
        run_for(c, SECOND);
        CHECK_EQ(answers_alone(m, at), i > 0);
        run_for(c, SECOND);
    }
    run_for(c, 70 * SECOND);
    uint64_t synced = storage_synced(leader(c)->store);
    run_for(c, 10 * SECOND);
    CHECK_EQ(storage_synced(leader(c)->store), synced);
    cluster_free(c);
}

/* Returns a safe stamp of the learner that is far above the last write, and cuts the learner off. */
static uint64_t strand_learner(struct cluster *c)
{
    struct machine *m = machine(c, LEARNER);
    region_safe_want_saved(m->regions);
    run_for(c, 50 * SECOND);
    m->isolated = true;
    uint64_t safe = safe_time(m, 1, REGION_SAFE_SAVED);
    CHECK(hlc_physical(safe) + 700 > hlc_physical(region_hlc(m->regions)));
    return safe;
}

static void restart_in_the_past(struct machine *m)
{
    restart_with_clock(m, -20 * (int64_t)SECOND);
}

/* Only the old leader and `a` have confirmed the safe time. Whoever is elected then has no clock that knows of it. */
TEST(safe_time_binds_a_leader_whose_clock_was_set_back)
{
    for (uint64_t seed = 11; seed < 15; seed++) {
        struct cluster *c = idle_cluster(seed, 4);
        struct machine *old = leader(c), *a = follower(c, 1), *b = third_member(c, old, a);
        b->isolated = true;
        uint64_t safe = strand_learner(c);
        old->isolated = true;
        restart_in_the_past(a), restart_in_the_past(b);
        b->isolated = false;
        run_for(c, 10 * SECOND);
        CHECK(stamp_of_put(c, leader(c), "k") > safe);
        cluster_free(c);
    }
}

/* The machine's wall clock is right again at once, but its steady clock has missed the pause. */
TEST(safe_time_is_too_old_after_a_pause_of_the_machine)
{
    struct cluster *c = idle_cluster(3, 4);
    struct machine *m = machine(c, LEARNER);
    CHECK(answers_alone(m, recent));
    m->isolated = true;
    sim_world_step_wall(m->world, 5 * SECOND);
    CHECK(!answers_alone(m, recent));
    cluster_free(c);
}

TEST(safe_time_vote_raises_a_clock_that_is_not_confirmed)
{
    struct cluster *c = cluster_new(17);
    struct machine *m = follower(c, 1), *voter = leader(c);
    struct buf batch = { 0 };
    m->isolated = true;
    restart(m, SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    uint64_t ahead = region_hlc(m->regions) + hlc_pack(400, 0);
    struct region_message vote = { .region_id = 1,
                                   .raft = { .type = RAFT_MSG_VOTE_RESP,
                                             .from = info_of(voter, 1).peer_id,
                                             .to = info_of(m, 1).peer_id,
                                             .term = info_of(m, 1).term } };
    CHECK_EQ(region_batch_begin(&batch, voter->id, m->id, ahead), ERR_OK);
    CHECK_EQ(region_batch_add(&batch, &vote), ERR_OK);
    CHECK_EQ(region_store_receive(m->regions, voter->id, buf_bytes(&batch), NULL), ERR_OK);
    CHECK(!m->regions->clock.confirmed && region_hlc(m->regions) >= ahead);
    buf_free(&batch);
    cluster_free(c);
}

TEST(safe_time_is_below_a_stamp_in_the_log_when_the_voters_change)
{
    struct cluster *c = idle_cluster(15, 5);
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 101, /* store */ 5);
    uint64_t safe = strand_learner(c);
    change_one(c, 1, RAFT_CC_VOTER, /* peer */ 101, /* store */ 5);
    run_for(c, SECOND);
    CHECK(info_of(machine(c, 5), 1).applied_hlc > safe);
    cluster_free(c);
}

TEST(safe_time_of_a_fenced_region_stands_still)
{
    struct cluster *c = cluster_new(16);
    split_at(c, 1, "a", 20);
    struct machine *l = leader(c), *m = follower(c, 1);
    hand_over(c, 20, l);
    run_for(c, 2 * SECOND);
    merge_start(c, 1, 20);
    while (!info_of(m, 20).fenced)
        run_for(c, MS);
    /* the leader's periodic work, which would go on with the merge, waits for this lane */
    sim_world_stall_lane(l->world, ENV_LANE_LOG, 900 * MS);
    run_for(c, 800 * MS);
    CHECK(info_of(m, 20).fenced);
    CHECK_EQ(safe_time(m, 20, REGION_SAFE_CLOCK), info_of(m, 20).applied_hlc);
    cluster_free(c);
}

TEST_MAIN()
