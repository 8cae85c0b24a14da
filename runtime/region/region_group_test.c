/* Tests one region on three stores: elections, reads, restarts, clocks. A name such as d36 is the number of a trap in
 * docs/internals/traps.md. */
#include "testing/fixture.inc"

TEST(group_elects_a_leader_and_all_members_apply_writes)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    CHECK_STR(get_now(c, m, "k"), "v");
    run_for(c, SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct buf value = { 0 };
        struct err e = { 0 };
        CHECK_OK(storage_get_raw(c->machines[i].store, 1, BYTES("k"), &value, &e), e);
        CHECK_BYTES(buf_bytes(&value), BYTES("v"));
        buf_free(&value);
    }
    cluster_free(c);
}

TEST(group_followers_refuse_requests_and_name_the_leader)
{
    struct cluster *c = cluster_new(2);
    struct machine *m = leader(c);
    run_for(c, SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct machine *other = &c->machines[i];
        struct put p;
        if (other == m)
            continue;
        put_start(other, &p, "k", "no", SECOND);
        CHECK(p.done);
        CHECK_EQ(p.write.rc, ERR_NOT_LEADER);
        CHECK_EQ(p.write.hint.leader_store, m->id);
        CHECK_STR(get_now(c, other, "k"), "?");
    }
    CHECK_STR(get_now(c, m, "k"), "");
    cluster_free(c);
}

TEST(group_commit_does_not_wait_for_a_tick)
{
    struct cluster *c = cluster_new(3);
    struct machine *m = leader(c);
    for (int i = 0; i < 20; i++) { /* at different moments between two ticks */
        struct put p;
        uint64_t began = env_now(m->env);
        put_start(m, &p, "k", "v", SECOND);
        while (!p.done)
            CHECK(sim_world_turn(m->world));
        CHECK_EQ(p.write.rc, ERR_OK);
        CHECK(env_now(m->env) - began < 20 * MS);
        run_for(c, 37 * MS);
    }
    cluster_free(c);
}

static bool count_reported(void *user, const struct region_info *info)
{
    CHECK_EQ(info->id, REGION_SYSTEM);
    ++*(unsigned *)user;
    return true;
}

/* Idle regions must cost nothing, because a store can have thousands of them. */
TEST(group_without_requests_sends_nothing_and_is_reported_after_a_write)
{
    struct cluster *c = cluster_new(5);
    struct machine *m = leader(c);
    unsigned reported[2] = { 0 };
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 8 * SECOND); /* the region hibernates after five seconds */
    for (unsigned i = 0; i < MEMBERS; i++)
        region_take_changed(c->machines[i].regions, count_reported, &reported[0]);
    uint64_t messages_before = region_stats(m->regions)->messages_out;
    CHECK_EQ(reported[0], MEMBERS);
    run_for(c, 2 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct region_info info;
        CHECK_EQ(region_info(c->machines[i].regions, REGION_SYSTEM, &info), ERR_OK);
        CHECK(info.asleep);
    }
    CHECK_EQ(region_stats(m->regions)->messages_out, messages_before);
    /* a write wakes the region, and it is reported as changed again */
    CHECK_EQ(put_now(c, m, "k", "w"), ERR_OK);
    region_take_changed(m->regions, count_reported, &reported[1]);
    CHECK_EQ(reported[1], 1);
    CHECK_STR(get_now(c, m, "k"), "w");
    cluster_free(c);
}

static uint64_t count_syncs(struct cluster *c)
{
    uint64_t n = 0;
    for (unsigned i = 0; i < MEMBERS; i++)
        n += region_stats(c->machines[i].regions)->sync_us.count;
    return n;
}

/* A write costs one round trip and one sync for each member. Making the commit index durable costs no sync. */
TEST(group_single_write_costs_each_member_one_sync)
{
    enum { WRITES = 20 };
    struct cluster *c = cluster_new(5);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, SECOND);
    uint64_t before = count_syncs(c);
    for (int i = 0; i < WRITES; i++)
        CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 100 * MS);
    CHECK(count_syncs(c) - before >= WRITES * MEMBERS &&
          count_syncs(c) - before <= WRITES * MEMBERS + 2);
    cluster_free(c);
}

/* All writes of one turn share one log entry, which each follower gets in one message. */
TEST(group_writes_of_one_turn_are_one_message_for_each_follower)
{
    enum { WRITES = 1000 };
    struct cluster *c = cluster_new(6);
    struct machine *m = leader(c);
    struct put *puts = calloc(WRITES, sizeof *puts);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, SECOND);
    uint64_t messages_before = region_stats(m->regions)->messages_out,
             syncs_before = count_syncs(c);
    for (int i = 0; i < WRITES; i++)
        put_start(m, &puts[i], "k", "v", SECOND);
    wait_for(c, &puts[WRITES - 1]);
    for (int i = 0; i < WRITES; i++)
        CHECK(puts[i].done && puts[i].write.rc == ERR_OK);
    /* to each follower: the entry, and then the commit index */
    CHECK(region_stats(m->regions)->messages_out - messages_before <= 2 * (MEMBERS - 1));
    CHECK(count_syncs(c) - syncs_before <= MEMBERS);
    free(puts);
    cluster_free(c);
}

TEST(group_without_a_quorum_acknowledges_nothing)
{
    struct cluster *c = cluster_new(4);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            machine_crash(&c->machines[i], SIM_CRASH_KILL);
    err_t rc = put_now(c, m, "k", "lost");
    CHECK(rc == ERR_UNDETERMINED || rc == ERR_NOT_LEADER);
    CHECK_STR(get_now(c, m, "k"), "?");
    cluster_free(c);
}

TEST(d36_group_deposed_leader_returns_no_old_rows)
{
    for (uint64_t seed = 20; seed < 26; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *old = leader(c);
        CHECK_EQ(put_now(c, old, "k", "old"), ERR_OK);
        old->isolated = true;
        struct machine *next = leader(c);
        CHECK(next != old);
        CHECK_EQ(put_now(c, next, "k", "new"), ERR_OK);
        /* the old leader refuses the read ("?"), although it may not have stepped down yet */
        CHECK_STR(get_now(c, old, "k"), "?");
        old->isolated = false;
        run_for(c, 3 * SECOND);
        CHECK_STR(get_now(c, leader(c), "k"), "new");
        cluster_free(c);
    }
}

/* A candidate needs the vote of a store that has just restarted. Before the restart, this store may have promised the
 * old leader not to vote. So it must first wait until such a promise has expired. */
TEST(d37_group_voter_that_restarts_waits_an_election_minimum)
{
    for (uint64_t seed = 60; seed < 72; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *old = leader(c), *voter = &c->machines[old->id % MEMBERS];
        machine_crash(old, SIM_CRASH_KILL);
        machine_crash(voter, SIM_CRASH_KILL);
        run_for(c, 2 * SECOND); /* the third store requests votes again and again */
        machine_boot(voter);
        machine_open(voter);
        /* no store leads for 900 ms, which is just below the shortest election timeout */
        for (int i = 0; i < 90; i++) {
            run_for(c, 10 * MS);
            for (unsigned k = 0; k < MEMBERS; k++)
                CHECK(c->machines[k].regions == NULL ||
                      !region_leads(c->machines[k].regions, REGION_SYSTEM, NULL));
        }
        CHECK(leader(c) != old);
        cluster_free(c);
    }
}

/* The leader's store crashes, and its connections break. The other members have promised this leader that they elect
 * nobody else for one second. Right after this second they must elect another leader. If they waited for a random
 * election timeout, that could take two seconds. */
TEST(group_leader_with_broken_connections_is_replaced_when_its_lease_ends)
{
    for (uint64_t seed = 80; seed < 100; seed++) {
        struct cluster *c = cluster_new(seed);
        struct machine *old = leader(c);
        CHECK_EQ(put_now(c, old, "k", "v"), ERR_OK); /* keeps the region from hibernating */
        run_for(c, seed * 37 * MS);                  /* each seed crashes at another moment */
        struct env *survivor_env = c->machines[old->id % MEMBERS].env;
        uint64_t crashed_at = env_now(survivor_env);
        machine_crash(old, SIM_CRASH_KILL);
        for (unsigned i = 0; i < MEMBERS; i++)
            if (&c->machines[i] != old)
                region_store_unreachable(c->machines[i].regions, old->id);
        (void)leader(c); /* waits for the next leader */
        uint64_t leaderless_ms = (env_now(survivor_env) - crashed_at) / MS;
        CHECK(leaderless_ms >= 700 && leaderless_ms <= 1200);
        cluster_free(c);
    }
}

TEST(group_survives_crashes_of_each_member_under_load)
{
    for (uint64_t seed = 40; seed < 52; seed++) {
        struct cluster *c = cluster_new(seed);
        char key[16], value[16];
        char acked[8][16] = { { 0 } };
        unsigned acked_count = 0;
        for (unsigned round = 0; round < 6; round++) {
            for (unsigned i = 0; i < 20; i++) {
                struct machine *m = leader(c);
                unsigned k = (unsigned)prng_below(&c->prng, 8);
                snprintf(key, sizeof key, "k%u", k);
                snprintf(value, sizeof value, "%u.%u", round, i);
                err_t rc = put_now(c, m, key, value);
                CHECK(rc == ERR_OK || rc == ERR_UNDETERMINED || rc == ERR_NOT_LEADER);
                if (rc == ERR_OK) {
                    snprintf(acked[k], sizeof acked[k], "%s", value);
                    acked_count++;
                } else {
                    acked[k][0] = '?'; /* the write may or may not be done */
                }
            }
            struct machine *victim = &c->machines[prng_below(&c->prng, MEMBERS)];
            machine_crash(victim, prng_chance(&c->prng, 1, 2) ? SIM_CRASH_RANDOM : SIM_CRASH_KILL);
            run_for(c, prng_below(&c->prng, 3 * SECOND));
            machine_boot(victim);
            machine_open(victim);
        }
        CHECK(acked_count > 60);
        struct machine *m = leader(c);
        for (unsigned k = 0; k < 8; k++) {
            snprintf(key, sizeof key, "k%u", k);
            if (acked[k][0] != '?')
                CHECK_STR(get_now(c, m, key), acked[k]);
        }
        cluster_free(c);
    }
}

/* A store loses the leadership, and leads again before its old proposals are decided. Then it may have two proposals
 * for the same log index. Only the one whose entry is applied may end with ERR_OK. Found by flotilla sim --seed 91. */
TEST(group_leader_that_returns_ends_each_proposal_by_its_own_entry)
{
    struct cluster *c = cluster_new(55);
    struct machine *m = leader(c);
    struct put old[6], new[8];
    char value[16];
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    /* `m` proposes writes that cannot be committed */
    m->isolated = true;
    for (unsigned i = 0; i < 6; i++) { /* each write gets an entry of its own */
        snprintf(value, sizeof value, "old%u", i);
        put_start(m, &old[i], "k", value, 60 * SECOND);
        run_for(c, 10 * MS);
    }
    /* another store leads for a while, and gives the leadership back */
    struct machine *next = leader(c);
    CHECK_EQ(put_now(c, next, "k", "between"), ERR_OK);
    m->isolated = false;
    run_for(c, 400 * MS);
    struct err e = { 0 };
    CHECK_OK(region_transfer(next->regions, REGION_SYSTEM, m->id, &e), e);
    env_timer_start(next->env, &next->kick, 0);
    for (int i = 0; i < 100 && !region_leads(m->regions, REGION_SYSTEM, NULL); i++)
        run_for(c, 10 * MS);
    CHECK(region_leads(m->regions, REGION_SYSTEM, NULL));
    /* new writes get log indexes that the old ones had */
    for (unsigned i = 0; i < 8; i++) {
        snprintf(value, sizeof value, "new%u", i);
        put_start(m, &new[i], "k", value, 60 * SECOND);
        run_for(c, 10 * MS);
    }
    run_for(c, 5 * SECOND);
    for (unsigned i = 0; i < 8; i++) {
        CHECK(new[i].done);
        CHECK_EQ(new[i].write.rc, ERR_OK);
    }
    for (unsigned i = 0; i < 6; i++) {
        CHECK(old[i].done);
        CHECK(old[i].write.rc == ERR_NOT_LEADER || old[i].write.rc == ERR_UNDETERMINED);
    }
    CHECK_STR(get_now(c, m, "k"), "new7");
    cluster_free(c);
}

TEST(group_follower_that_was_down_catches_up_from_the_log)
{
    struct cluster *c = cluster_new(60);
    struct machine *m = leader(c);
    struct machine *away = &c->machines[m->id % MEMBERS];
    machine_crash(away, SIM_CRASH_KILL);
    put_many(m, 2000); /* more than a leader keeps in memory */
    machine_boot(away);
    machine_open(away);
    struct region_info of_leader, of_away;
    for (int i = 0; i < 100; i++) {
        run_for(c, 100 * MS);
        CHECK_EQ(region_info(leader(c)->regions, REGION_SYSTEM, &of_leader), ERR_OK);
        CHECK_EQ(region_info(away->regions, REGION_SYSTEM, &of_away), ERR_OK);
        if (of_away.applied == of_leader.applied)
            break;
    }
    CHECK_EQ(of_away.applied, of_leader.applied);
    cluster_free(c);
}

TEST(d35_group_keeps_log_entries_that_a_member_lacks)
{
    struct cluster *c = cluster_new(90);
    struct machine *m = leader(c);
    struct machine *away = &c->machines[m->id % MEMBERS],
                   *other = &c->machines[(m->id + 1) % MEMBERS];
    struct region_info of_leader, of_other, of_away;
    put_many(m, 3000);
    run_for(c, 5 * SECOND);
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &of_leader), ERR_OK);
    CHECK_EQ(region_info(other->regions, REGION_SYSTEM, &of_other), ERR_OK);
    /* while all members are up, the logs release old entries */
    CHECK(of_leader.first > 1000 && of_other.first > 1000);
    CHECK_EQ(region_info(away->regions, REGION_SYSTEM, &of_away), ERR_OK);
    machine_crash(away, SIM_CRASH_KILL);
    put_many(m, 3000);
    run_for(c, 5 * SECOND);
    CHECK_EQ(region_info(m->regions, REGION_SYSTEM, &of_leader), ERR_OK);
    CHECK_EQ(region_info(other->regions, REGION_SYSTEM, &of_other), ERR_OK);
    /* while `away` is down, both logs keep all entries that it lacks */
    CHECK(of_leader.first <= of_away.last + 1 && of_other.first <= of_away.last + 1);
    /* `other` becomes the leader, and needs `away` for a quorum. As a follower, `other` knew which entries to keep for
     * `away` only from the old leader's messages. */
    machine_crash(m, SIM_CRASH_KILL);
    machine_boot(away);
    machine_open(away);
    CHECK(leader(c) == other);
    CHECK_EQ(put_now(c, other, "k", "v"), ERR_OK);
    cluster_free(c);
}

TEST(d43_group_leader_whose_clock_jumps_ahead_stops_serving_until_it_is_corrected)
{
    struct cluster *c = cluster_new(80);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    uint64_t half_an_hour = 1800 * SECOND, stamp_before = region_hlc(m->regions);
    sim_world_step_wall(m->world, (int64_t)half_an_hour);
    struct put p;
    /* writes at once, before any store has noticed the wrong clock */
    put_start(m, &p, "k", "w", 10 * SECOND);
    run_for(c, 2 * SECOND);
    CHECK(p.done);
    /* No stamp with the wrong time was made. `n << 16` is n milliseconds as a stamp. */
    CHECK(p.write.hlc < stamp_before + ((uint64_t)10000 << 16));
    CHECK_EQ(put_now(c, m, "k", "x"), ERR_UNAVAILABLE);
    CHECK(!region_leads(m->regions, REGION_SYSTEM, NULL));
    struct machine *next = leader(c);
    CHECK(next != m);
    CHECK_EQ(put_now(c, next, "k", "y"), ERR_OK);
    /* the clock is corrected: the store can lead and serve again */
    sim_world_step_wall(m->world, -(int64_t)half_an_hour);
    run_for(c, 2 * SECOND);
    struct err e = { 0 };
    CHECK_OK(region_transfer(next->regions, REGION_SYSTEM, m->id, &e), e);
    env_timer_start(next->env, &next->kick, 0);
    run_for(c, 2 * SECOND);
    CHECK(region_leads(m->regions, REGION_SYSTEM, NULL));
    CHECK_EQ(put_now(c, m, "k", "z"), ERR_OK);
    CHECK(region_hlc(m->regions) < stamp_before + ((uint64_t)60000 << 16));
    cluster_free(c);
}

TEST(d43_group_trusts_a_jump_that_corrects_the_clock)
{
    struct cluster *c = cluster_new(81);
    struct machine *m = leader(c);
    struct machine *slow = &c->machines[m->id % MEMBERS];
    machine_crash(slow, SIM_CRASH_KILL);
    machine_boot(slow);
    sim_world_step_wall(slow->world, -(int64_t)(10 * SECOND));
    machine_open(slow); /* the store starts with the wrong time */
    run_for(c, 5 * SECOND);
    sim_world_step_wall(slow->world, (int64_t)(10 * SECOND));
    run_for(c, 5 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    run_for(c, SECOND);
    struct buf value = { 0 };
    struct err e = { 0 };
    /* the row has arrived, so the store accepts the messages of the others again */
    CHECK_OK(storage_get_raw(slow->store, 1, BYTES("k"), &value, &e), e);
    buf_free(&value);
    cluster_free(c);
}

/* The leader's clock is set back, so the stamps of all other stores seem too far ahead. The leader must not refuse
 * their messages for that: no write would end until another leader is elected. Found by tests/faults/node-faults.sh. */
TEST(d43_group_leader_whose_clock_is_set_back_continues)
{
    struct cluster *c = cluster_new(83);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    sim_world_step_wall(m->world, -(int64_t)(10 * SECOND));
    for (unsigned i = 0; i < 50; i++) {
        CHECK_EQ(put_now(c, m, "k", "w"), ERR_OK);
        run_for(c, 100 * MS);
    }
    /* The leader's new time turns out to be the right one: the other clocks are set back to it. */
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            sim_world_step_wall(c->machines[i].world, -(int64_t)(10 * SECOND));
    for (unsigned i = 0; i < 50; i++) {
        CHECK_EQ(put_now(c, m, "k", "x"), ERR_OK);
        run_for(c, 100 * MS);
    }
    cluster_free(c);
}

/* Two clocks are wrong by so little that no store refuses the stamps of another one. Then both are corrected at the
 * same time. After this jump, both stores must trust their clocks again. Found by flotilla sim --seed 780167. */
TEST(d43_group_trusts_a_small_jump_that_corrects_the_clock)
{
    struct cluster *c = cluster_new(82);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    for (unsigned i = 0; i < 2; i++)
        sim_world_step_wall(c->machines[i].world, -(int64_t)(300 * MS));
    run_for(c, 5 * SECOND);
    for (unsigned i = 0; i < 2; i++)
        sim_world_step_wall(c->machines[i].world, (int64_t)(300 * MS));
    run_for(c, 5 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) { /* each store must be able to lead and to serve */
        struct machine *m = leader(c), *next = &c->machines[i];
        struct err e = { 0 };
        if (m != next)
            CHECK_OK(region_transfer(m->regions, REGION_SYSTEM, next->id, &e), e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, SECOND);
        CHECK_EQ(put_now(c, next, "k", "w"), ERR_OK);
    }
    cluster_free(c);
}

TEST(d39_stale_read_is_served_by_any_replica_that_has_applied_enough)
{
    struct cluster *c = cluster_new(95);
    struct machine *m = leader(c), *other = &c->machines[m->id % MEMBERS];
    CHECK_EQ(put_now(c, m, "k", "old"), ERR_OK);
    run_for(c, 2 * SECOND);
    CHECK_EQ(put_now(c, m, "k", "new"), ERR_OK);
    uint64_t stamp_of_new = region_hlc(m->regions);
    /* A follower requests the commit index from the leader, and waits until it has applied the log up to there. Then it
     * returns the same row as the leader. */
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .at = stamp_of_new }), "new");
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .stale_ms = 1 }), "new");
    CHECK_STR(get_now(c, other, "k"), "?"); /* a linearizable read needs the leader */
    /* An isolated follower serves only reads for which its rows are new enough. */
    uint64_t messages = region_stats(other->regions)->messages_out;
    other->isolated = true;
    CHECK_EQ(put_now(c, m, "k", "newer"), ERR_OK);
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .stale_ms = 60000 }), "new");
    CHECK_EQ(region_stats(other->regions)->messages_out, messages);
    other->isolated = false; /* the follower lacks "newer", so it must request the commit index */
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .at = region_hlc(m->regions) }),
              "newer");
    /* A read at a recent stamp is refused while the follower is isolated, and served afterwards. */
    other->isolated = true;
    run_for(c, 3 * SECOND);
    uint64_t now = region_hlc(m->regions);
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .at = now }), "?");
    other->isolated = false;
    run_for(c, 3 * SECOND);
    CHECK_STR(get_in(c, other, "k", (struct region_context){ .at = now }), "newer");
    cluster_free(c);
}

/* A read at a stamp sees all writes up to this stamp. No replica can know the writes up to tomorrow, so a read
 * at tomorrow's stamp is refused. `n << 16` is n milliseconds as a stamp. */
TEST(group_read_at_a_future_stamp_is_refused)
{
    struct cluster *c = cluster_new(96);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    uint64_t now = region_hlc(m->regions), refused = region_stats(m->regions)->refused_hlc;
    CHECK_STR(get_in(c, m, "k", (struct region_context){ .at = now + (UINT64_C(86400000) << 16) }),
              "?");
    CHECK_EQ(region_stats(m->regions)->refused_hlc, refused + 1);
    /* A stamp that is only a little ahead is allowed: later writes get greater stamps. */
    uint64_t soon = now + (UINT64_C(200) << 16);
    CHECK_STR(get_in(c, m, "k", (struct region_context){ .at = soon }), "v");
    CHECK(region_hlc(m->regions) >= soon);
    cluster_free(c);
}

/* The leader's disk hangs, but the leader still sends heartbeats, so no follower starts an election. The leader must
 * transfer its leadership, or no write would end. Found by tests/faults/node-faults.sh. */
TEST(group_leader_whose_disk_hangs_transfers_its_leadership)
{
    struct cluster *c = cluster_new(75);
    struct machine *m = leader(c);
    struct put p;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 60 * SECOND);
    put_start(m, &p, "k", "w", 100 * SECOND);
    run_for(c, 3 * SECOND);
    struct machine *next = leader(c);
    CHECK(next != m);
    CHECK_EQ(put_now(c, next, "k", "x"), ERR_OK);
    CHECK_STR(get_now(c, m, "k"), "?"); /* the old leader must not return its old row */
    run_for(c, 60 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "l", "v"), ERR_OK);
    CHECK_STR(get_now(c, leader(c), "k"), "x");
    cluster_free(c);
}

/* If the disks of all stores hang, a transfer of the leadership would not help, and would be repeated for ever. */
TEST(group_leader_stays_if_all_disks_hang)
{
    struct cluster *c = cluster_new(76);
    struct machine *m = leader(c);
    struct put p;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        sim_world_stall_lane(c->machines[i].world, ENV_LANE_LOG, 5 * SECOND);
    put_start(m, &p, "k", "w", 100 * SECOND);
    run_for(c, 6 * SECOND);
    CHECK(p.done);
    CHECK_EQ(p.write.rc, ERR_OK);
    CHECK(region_leads(m->regions, REGION_SYSTEM, NULL));
    cluster_free(c);
}

TEST(group_leader_transfers_its_leadership_before_it_stops)
{
    struct cluster *c = cluster_new(70);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    region_store_transfer_leaders(m->regions);
    env_timer_start(m->env, &m->kick, 0);
    uint64_t began = env_now(m->env);
    while (region_leads(m->regions, REGION_SYSTEM, NULL))
        CHECK(sim_world_turn(m->world));
    struct machine *next = leader(c);
    CHECK(next != m);
    CHECK(env_now(m->env) - began < 500 * MS); /* sooner than by an election timeout */
    CHECK_STR(get_now(c, next, "k"), "v");
    cluster_free(c);
}

/* The engine of the leader hangs. The ten runs differ in the time since the leader last checked its quorum. Right after
 * such a check no follower counts as active yet, but the leader must still find one that can take over the
 * leadership. */
TEST(group_leader_whose_engine_hangs_transfers_its_leadership_at_any_moment)
{
    for (unsigned i = 0; i < 10; i++) {
        struct cluster *c = cluster_new(80);
        struct machine *m = leader(c);
        struct put p;
        struct buf body = { 0 };
        run_for(c, i * 100 * MS);
        sim_world_stall_lane(m->world, ENV_LANE_APPLY, 30 * SECOND);
        big_start(m, &p, &body, 100 << 10); /* too much to be applied on the loop thread */
        run_for(c, 15 * SECOND);
        CHECK(leader(c) != m);
        run_for(c, 30 * SECOND);
        CHECK(p.done);
        buf_free(&body);
        cluster_free(c);
    }
}

TEST_MAIN()
