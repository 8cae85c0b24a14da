/* Stores with wrong clocks: which time is used for stamps, which stores stop serving, and which alarms appear.
 * docs/internals/traps.md explains test names with a number (d43_...). */
#include "region/message.h"
#include "testing/fixture_clock.inc"

/* Stops the store cleanly: after the next start everything that it has applied is there. */
static void machine_stop(struct machine *m)
{
    env_timer_stop(m->env, &m->kick);
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    m->regions = NULL;
    sim_world_crash(m->world, SIM_CRASH_KILL);
    sim_world_close(m->world);
    m->world = NULL;
}

/* All clocks jump together, for example because a time service returns after a long time. No store has the old time any
 * more, so none can tell which time is right. The stores must accept the new time, and not refuse requests for ever. */
TEST(d43_all_clocks_that_jump_together_are_trusted_again)
{
    struct cluster *c = cluster_new(1);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    uint64_t before = region_hlc(leader(c)->regions);
    run_for(c, 3 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], (int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++)
        CHECK(!is_suspect(&c->machines[i]));
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    /* an hour as a stamp */
    CHECK(region_hlc(leader(c)->regions) > before + ((uint64_t)3600000 << 16));
    cluster_free(c);
}

/* A store receives a stamp that is 200 ms ahead of its clock. Its uncertainty about the true time must grow by 200 ms,
 * and shrink again when the clock has caught up. */
TEST(uncertainty_grows_with_stamps_that_are_ahead)
{
    struct cluster *c = cluster_new(1);
    struct region_store *regions = leader(c)->regions;
    struct err e = { 0 };
    uint64_t at_rest = region_uncertainty_ms(regions);
    CHECK(at_rest > 0);
    /* 200 ms ahead: the low 16 bits of a stamp are its logical counter */
    CHECK_OK(region_hlc_observe(regions, region_hlc(regions) + ((uint64_t)200 << 16), &e), e);
    CHECK_EQ(region_uncertainty_ms(regions), at_rest + 200);
    run_for(c, SECOND);
    CHECK_EQ(region_uncertainty_ms(regions), at_rest);
    cluster_free(c);
}

/* All clocks were an hour ahead and are corrected, but stamps cannot go back. A store that starts now has a correct
 * clock that differs from the stamps of all others, so it must take over their time. */
TEST(d43_store_that_starts_after_all_clocks_were_set_back_takes_over_the_stamps_of_others)
{
    struct cluster *c = cluster_new(2);
    char value[8];
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], (int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], -(int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    /* each store restarts twice, with a correct clock */
    for (unsigned i = 0; i < 2 * MEMBERS; i++) {
        struct machine *m = &c->machines[i % MEMBERS];
        restart_with_clock(m, 0);
        run_for(c, 5 * SECOND);
        snprintf(value, sizeof value, "%u", i);
        CHECK_EQ(put_now(c, leader(c), "k", value), ERR_OK);
        run_for(c, SECOND);
        check_has(m, "k", value);
        CHECK(!is_suspect(m));
    }
    cluster_free(c);
}

/* Three of four stores had clocks that were an hour ahead. After a restart the clocks are right, but the stamps of
 * these stores are still ahead. The fourth store never had that time, and must follow the stamps of the majority. */
TEST(d43_most_stores_continue_from_their_stamps_although_one_never_had_them)
{
    struct cluster *c = cluster_of(13, /* stores */ 4, /* behind_max */ 0);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], (int64_t)(3600 * SECOND + i * 200 * MS));
    run_for(c, 3 * SECOND);
    /* each of the three leads once, and makes stamps by its own clock */
    for (unsigned i = 0; i < MEMBERS; i++) {
        hand_over(c, 1, &c->machines[i]);
        CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
        run_for(c, SECOND);
    }
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    for (unsigned i = 0; i < MEMBERS; i++)
        restart_with_clock(&c->machines[i], 0);
    run_for(c, 20 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "x"), ERR_OK);
    cluster_free(c);
}

/* Three stores had clocks that were an hour ahead, and their stamps still are. One of them is lost, and its replacement
 * never had that time. So only two of four stores have stamps ahead. The region must still accept writes. */
TEST(d43_lost_store_is_replaced_while_stamps_are_ahead)
{
    struct cluster *c = cluster_of(14, /* stores */ 4, /* behind_max */ 0);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], (int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], -(int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    struct machine *lost = follower(c, 1), *other = third_member(c, leader(c), lost);
    machine_crash(lost, SIM_CRASH_KILL);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    change_one(c, 1, RAFT_CC_VOTER, NEW_PEER, /* store */ 0);
    restart_with_clock(other, 0);
    run_for(c, 20 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "x"), ERR_OK);
    run_for(c, SECOND);
    check_has(machine(c, 4), "k", "x");
    cluster_free(c);
}

/* All clocks were an hour ahead. They are corrected, and all stores are restarted. The stamps in their logs are still
 * an hour ahead, and new stamps must be greater. */
TEST(d39_stamps_grow_after_all_stores_restart_with_clocks_set_back)
{
    for (uint64_t seed = 15; seed < 18; seed++) {
        struct cluster *c = cluster_new(seed);
        struct put old, new;
        for (unsigned i = 0; i < MEMBERS; i++)
            step_clock(&c->machines[i], (int64_t)(3600 * SECOND));
        run_for(c, 3 * SECOND);
        put_start(leader(c), &old, "k", "v", 10 * SECOND);
        wait_for(c, &old);
        run_for(c, SECOND);
        for (unsigned i = 0; i < MEMBERS; i++)
            restart_with_clock(&c->machines[i], 0);
        run_for(c, 5 * SECOND);
        put_start(leader(c), &new, "k", "w", 10 * SECOND);
        wait_for(c, &new);
        CHECK_EQ(new.write.rc, ERR_OK);
        CHECK(new.write.hlc > old.write.hlc);
        run_for(c, SECOND);
        for (unsigned i = 0; i < MEMBERS; i++)
            check_has(&c->machines[i], "k", "w");
        cluster_free(c);
    }
}

/* All clocks were an hour ahead. They are corrected, and a crash of all stores undoes a split. The log of the right
 * half has stamps that are an hour ahead. New stamps must be greater, although the right half does not exist until the
 * split is applied again. */
TEST(d39_stamps_grow_in_a_right_half_whose_split_was_lost_in_a_crash)
{
    for (uint64_t seed = 30; seed < 33; seed++) {
        struct cluster *c = cluster_new(seed);
        struct put old, new;
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, SECOND);
        for (unsigned i = 0; i < MEMBERS; i++)
            step_clock(&c->machines[i], (int64_t)(3600 * SECOND));
        run_for(c, 3 * SECOND);
        struct machine *m = leader_of(c, 20);
        put_start(m, &old, "k7", "v", 10 * SECOND);
        wait_for(c, &old);
        run_for(c, SECOND);
        /* `m` has saved an upper bound of its stamps, and continues above it whatever its log contains. So another
         * store must lead the right half in this test. */
        m->isolated = true;
        for (unsigned i = 0; i < MEMBERS; i++)
            restart_with_clock(&c->machines[i], 0);
        run_for(c, 5 * SECOND);
        put_start(leader_of(c, 20), &new, "k7", "w", 10 * SECOND);
        wait_for(c, &new);
        CHECK_EQ(new.write.rc, ERR_OK);
        CHECK(new.write.hlc > old.write.hlc);
        cluster_free(c);
    }
}

/* A store starts with a clock that is already wrong, so it sees no jump. It must detect the error by comparing its
 * clock with those of other stores, and serve nothing until the clock is corrected. */
TEST(d43_store_that_starts_with_a_wrong_clock_serves_nothing_until_it_is_corrected)
{
    static const int64_t offsets_ms[] = { 700, -700, 3600000, -3600000 };
    for (size_t i = 0; i < sizeof offsets_ms / sizeof *offsets_ms; i++) {
        struct cluster *c = cluster_new(3 + i);
        struct machine *m = leader(c), *wrong = &c->machines[m->id % MEMBERS];
        int64_t offset_ns = offsets_ms[i] * (int64_t)MS;
        struct err e = { 0 };
        restart_with_clock(wrong, offset_ns);
        run_for(c, 4 * SECOND);
        CHECK(is_suspect(wrong));
        CHECK(!is_suspect(m));
        CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
        CHECK_STR(get_in(c, wrong, "k", (struct region_context){ .stale_ms = 60000 }), "?");
        /* without messages from other stores, `wrong` must still regard its own clock as wrong */
        wrong->isolated = true;
        run_for(c, 30 * SECOND);
        CHECK(is_suspect(wrong));
        wrong->isolated = false;
        /* after its clock is corrected, it can lead and accept writes */
        step_clock(wrong, -offset_ns);
        run_for(c, 4 * SECOND);
        CHECK(!is_suspect(wrong));
        m = leader(c);
        if (m != wrong)
            CHECK_OK(region_transfer(m->regions, REGION_SYSTEM, wrong->id, &e), e);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, SECOND);
        CHECK_EQ(put_now(c, wrong, "k", "w"), ERR_OK);
        cluster_free(c);
    }
}

/* Two stores restart with wrong clocks, and the one that is further ahead accepts the stamps of the other. When both
 * clocks are right again, the two stores must not continue from these stamps: the third store would refuse them for an
 * hour. */
TEST(d43_two_wrong_clocks_do_not_keep_their_time)
{
    struct cluster *c = cluster_new(11);
    struct machine *a = &c->machines[0], *b = &c->machines[1];
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    restart_with_clock(a, (int64_t)(3600 * SECOND));
    restart_with_clock(b, (int64_t)(7200 * SECOND));
    run_for(c, 5 * SECOND);
    step_clock(b, -(int64_t)(7200 * SECOND));
    run_for(c, SECOND);
    step_clock(a, -(int64_t)(3600 * SECOND));
    run_for(c, 10 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++)
        CHECK(!is_suspect(&c->machines[i]));
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    run_for(c, SECOND);
    for (unsigned i = 0; i < MEMBERS; i++) {
        struct machine *m = &c->machines[i];
        check_has(m, "k", "w");
        CHECK(hlc_physical(region_hlc(m->regions)) < env_wall(m->env) / MS + 1000);
    }
    cluster_free(c);
}

/* Two of four stores start with clocks that are ahead, by different times. They have made no stamps with these clocks.
 * So the other two stores must not take over either time, although half of the clocks are ahead. */
TEST(d43_two_of_four_wrong_clocks_are_not_followed)
{
    struct cluster *c = cluster_of(15, /* stores */ 4, /* behind_max */ 0);
    struct machine *slightly_ahead = &c->machines[0], *far_ahead = &c->machines[3];
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    restart_with_clock(slightly_ahead, (int64_t)(310 * SECOND));
    restart_with_clock(far_ahead, (int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    /* a store with a correct clock starts while half of the clocks are ahead */
    restart_with_clock(&c->machines[1], 0);
    run_for(c, 3 * SECOND);
    step_clock(far_ahead, -(int64_t)(3600 * SECOND));
    run_for(c, 3 * SECOND);
    step_clock(slightly_ahead, -(int64_t)(310 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    run_for(c, SECOND);
    for (unsigned i = 0; i < 4; i++) {
        struct machine *m = &c->machines[i];
        check_has(m, "k", "w");
        CHECK(hlc_physical(region_hlc(m->regions)) < env_wall(m->env) / MS + 1000);
    }
    cluster_free(c);
}

/* A store without regions has a clock that is two hours ahead, and accepts a stamp that is one hour ahead. After its
 * clock is corrected, its own stamps must not be ahead. */
TEST(d43_store_without_regions_does_not_keep_the_time_of_others)
{
    struct cluster *c = cluster_of(12, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = machine(c, 4);
    struct buf batch = { 0 };
    struct err e = { 0 };
    (void)leader(c); /* waits for the election */
    step_clock(m, (int64_t)(7200 * SECOND));
    run_for(c, SECOND);
    /* an hour ahead of the true time, but behind the clock of `m`, which is two hours ahead */
    uint64_t hour_ahead = hlc_pack(env_wall(m->env) / MS - 3600000, 0);
    CHECK_EQ(region_batch_begin(&batch, /* from */ 1, /* to */ 4, hour_ahead), ERR_OK);
    CHECK_OK(region_store_receive(m->regions, 1, buf_bytes(&batch), &e), e);
    step_clock(m, -(int64_t)(7200 * SECOND));
    run_for(c, SECOND);
    CHECK(hlc_physical(region_hlc(m->regions)) < env_wall(m->env) / MS + 1000);
    buf_free(&batch);
    cluster_free(c);
}

/* A store is down for half an hour and starts with a clock that is half an hour behind, so that its old rows look
 * fresh. It must not return them. */
TEST(d39_store_that_starts_with_a_late_clock_refuses_stale_reads)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *late = &c->machines[m->id % MEMBERS];
    struct region_context stale = { .stale_ms = 5000 };
    CHECK_EQ(put_now(c, m, "k", "old"), ERR_OK);
    run_for(c, SECOND);
    check_has(late, "k", "old");
    machine_stop(late);
    CHECK_EQ(put_now(c, m, "k", "new"), ERR_OK);
    run_for(c, 1800 * SECOND);
    machine_boot(late);
    step_clock(late, -(int64_t)(1800 * SECOND));
    late->isolated = true;
    machine_open(late);
    /* refused at once, and still refused after some seconds without messages from other stores */
    CHECK_STR(get_in(c, late, "k", stale), "?");
    run_for(c, 5 * SECOND);
    CHECK_STR(get_in(c, late, "k", stale), "?");
    /* still refused with messages from other stores, until the clock is corrected */
    late->isolated = false;
    run_for(c, 3 * SECOND);
    CHECK_STR(get_in(c, late, "k", stale), "?");
    step_clock(late, (int64_t)(1800 * SECOND));
    run_for(c, 3 * SECOND);
    CHECK_STR(get_in(c, late, "k", stale), "new");
    cluster_free(c);
}

/* The clock of a store is set back by a minute. Then the store gets its first replica, and is isolated. By this clock
 * its old rows look fresh, but it must not return them. */
TEST(d39_store_with_its_first_replica_and_a_late_clock_refuses_stale_reads)
{
    struct cluster *c = cluster_of(14, /* stores */ 4, /* behind_max */ 0);
    struct machine *m = machine(c, 4);
    struct region_context stale = { .stale_ms = 300 };
    CHECK_EQ(put_now(c, leader(c), "k", "old"), ERR_OK);
    step_clock(m, -(int64_t)(60 * SECOND));
    run_for(c, 5 * SECOND);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    while (region_stats(m->regions)->regions == 0)
        run_for(c, 10 * MS);
    m->isolated = true;
    CHECK_EQ(put_now(c, leader(c), "k", "new"), ERR_OK);
    run_for(c, 400 * MS);
    CHECK_STR(get_in(c, m, "k", stale), "?");
    cluster_free(c);
}

struct seen_offsets {
    struct region_offset by_store[MACHINES + 1];
};

static void note_offset(void *user, const struct region_offset *offset)
{
    ((struct seen_offsets *)user)->by_store[offset->store] = *offset;
}

/* The clock of store 2 is 60 ms ahead. Each store must report the offsets of the others, with an alarm between store 2
 * and the rest. After the clock is corrected, the offsets and alarms must disappear. */
TEST(clock_offsets_are_reported_with_an_alarm_for_wrong_clocks)
{
    struct cluster *c = cluster_new(20);
    (void)leader(c); /* waits for the election */
    step_clock(&c->machines[1], 60 * (int64_t)MS);
    for (int corrected = 0; corrected <= 1; corrected++) {
        run_for(c, 15 * SECOND);
        for (unsigned i = 0; i < MEMBERS; i++) {
            struct seen_offsets seen = { 0 };
            region_offsets(c->machines[i].regions, note_offset, &seen);
            for (unsigned k = 0; k < MEMBERS; k++) {
                const struct region_offset *o = &seen.by_store[k + 1];
                /* to the others, store 2 (index 1) is ahead; to store 2, the others are behind */
                int64_t want_us = corrected ? 0 : 60000 * ((k == 1) - (i == 1));
                if (k == i)
                    continue;
                CHECK_EQ(o->store, k + 1);
                CHECK(o->one_way_us > 0 && o->one_way_us < 2000);
                CHECK(o->ahead_us > want_us - 2000 && o->ahead_us < want_us + 2000);
                CHECK_EQ(o->alarm, want_us != 0);
            }
        }
        step_clock(&c->machines[1], -60 * (int64_t)MS);
    }
    cluster_free(c);
}

/* Two of four stores are lost, and one of the others starts with a wrong clock. After the clock is corrected, no
 * majority of the stores is left to confirm it. The store must trust it nevertheless. */
TEST(clock_that_was_corrected_counts_although_half_of_the_stores_are_lost)
{
    struct cluster *c = cluster_of(16, /* stores */ 4, /* behind_max */ 0);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    run_for(c, SECOND);
    struct machine *lead = leader(c), *wrong = machine(c, lead->id % MEMBERS + 1),
                   *lost = machine(c, wrong->id % MEMBERS + 1);
    machine_crash(lost, SIM_CRASH_KILL);
    machine_crash(machine(c, 4), SIM_CRASH_KILL);
    restart_with_clock(wrong, (int64_t)(464 * SECOND));
    run_for(c, 5 * SECOND);
    step_clock(wrong, -(int64_t)(464 * SECOND));
    run_for(c, 10 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    cluster_free(c);
}

/* A follower answers a read at a stamp that is ahead of the leader's clock. Later writes must have greater stamps, or a
 * second read at this stamp would show them. So the follower must report the stamp to the leader. Here the follower
 * has already begun to build its next batch of messages to the leader when the read arrives. Even this batch must carry
 * the stamp of the read. */
TEST(clock_of_a_leader_follows_the_reads_of_other_replicas)
{
    struct cluster *c = cluster_new(30);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct put p;
    CHECK_EQ(put_now(c, m, "k", "first"), ERR_OK);
    run_for(c, 3 * SECOND);
    uint64_t at = hlc_pack(hlc_physical(region_hlc(m->regions)) + 200, 0);
    region_send_empty_batch(f->regions, region_link_of(f->regions, m->id));
    CHECK_STR(get_in(c, f, "k", (struct region_context){ .at = at }), "first");
    put_start(m, &p, "k", "second", SECOND);
    wait_for(c, &p);
    CHECK_EQ(p.write.rc, ERR_OK);
    CHECK(p.write.hlc > at);
    cluster_free(c);
}

/* A region with a single replica commits writes without other stores. Nevertheless its store must not make stamps
 * before it has compared its clock with theirs. If the stamps were far ahead, the other stores would refuse its
 * messages until their time has reached these stamps. */
TEST(clock_that_is_wrong_at_the_start_makes_no_stamps_for_a_region_with_one_replica)
{
    struct cluster *c = cluster_new(21);
    split_at(c, REGION_SYSTEM, "m", 2);
    run_for(c, 2 * SECOND);
    struct machine *m = leader_of(c, 2);
    /* only `m` keeps a replica of region 2 */
    struct region_info info = info_of(m, 2);
    for (unsigned i = 0; i < info.peer_count; i++)
        if (info.peers[i].store != m->id)
            remove_peer(c, 2, info.peers[i].id);
    settle(c, 2, bit(m));
    restart_with_clock(m, (int64_t)(3600 * SECOND));
    for (int i = 0; i < 1000; i++) {
        (void)!put_now(c, m, "z", "v");
        run_for(c, 4 * MS);
    }
    CHECK(is_suspect(m));
    step_clock(m, -(int64_t)(3600 * SECOND));
    run_for(c, 4 * SECOND);
    CHECK(!is_suspect(m));
    CHECK(hlc_physical(region_hlc(m->regions)) < env_wall(m->env) / MS + 1000);
    CHECK_EQ(put_now(c, m, "z", "w"), ERR_OK);
    /* succeeds only if the other stores accept the messages of `m` */
    hand_over(c, REGION_SYSTEM, m);
    cluster_free(c);
}

/* A store starts with a wrong clock while it can reach no other store. Then a store without regions, which accepts
 * every clock, votes for it and makes it the leader. The new leader must not make stamps by its wrong clock. The other
 * stores would refuse its messages until their time has reached these stamps, even after its clock was corrected. */
TEST(clock_that_is_wrong_at_the_start_makes_no_stamps_when_the_first_other_store_answers)
{
    struct cluster *c = cluster_of(22, /* stores */ 4, /* behind_max */ 0);
    struct machine *wiped = machine(c, 4);
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    /* the voters become `wrong`, `lost` and `wiped` */
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    run_for(c, SECOND);
    change_one(c, 1, RAFT_CC_VOTER, NEW_PEER, /* store */ 0);
    struct machine *wrong = leader(c), *removed = follower(c, 1),
                   *lost = third_member(c, wrong, removed);
    remove_peer(c, 1, removed->id);
    run_for(c, SECOND);
    /* `wrong` starts while it can reach neither of the other voters */
    lost->isolated = true;
    machine_crash(wiped, SIM_CRASH_KILL);
    sim_disk_free(wiped->disk);
    wiped->disk = sim_disk_new(22);
    restart_with_clock(wrong, (int64_t)(3600 * SECOND));
    run_for(c, 6 * SECOND);
    /* `wiped` returns with an empty disk, and may vote for `wrong` */
    machine_boot(wiped);
    machine_format_disk(wiped);
    machine_open(wiped);
    for (int i = 0; i < 1000; i++) {
        (void)!put_now(c, wrong, "k", "w");
        run_for(c, 5 * MS);
    }
    /* after the correction, no stamp may be ahead */
    step_clock(wrong, -(int64_t)(3600 * SECOND));
    lost->isolated = false;
    run_for(c, 10 * SECOND);
    CHECK(hlc_physical(region_hlc(wrong->regions)) < env_wall(wrong->env) / MS + 1000);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    run_for(c, SECOND);
    check_has(wrong, "k", "w");
    cluster_free(c);
}

/* A call of a procedure asks any store for a stamp, also one that leads nothing. */
TEST(clock_that_is_wrong_at_the_start_makes_no_stamps_on_a_follower_that_is_cut_off)
{
    struct cluster *c = cluster_of(22, /* stores */ 3, /* behind_max */ 0);
    uint64_t stamp;
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    struct machine *wrong = follower(c, 1);
    CHECK(region_hlc_next(wrong->regions, &stamp));
    wrong->isolated = true;
    restart_with_clock(wrong, (int64_t)(3600 * SECOND));
    run_for(c, 6 * SECOND);
    CHECK(!region_hlc_next(wrong->regions, &stamp));
    step_clock(wrong, -(int64_t)(3600 * SECOND));
    wrong->isolated = false;
    run_for(c, 10 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "w"), ERR_OK);
    run_for(c, SECOND);
    check_has(wrong, "k", "w");
    cluster_free(c);
}

/* A client sends stamps that are max_offset_ms ahead of the leader's clock. The clocks of the other stores are a little
 * behind. If these stamps raised the leader's clock, the other stores would refuse its messages, and all writes would
 * stop. */
TEST(clock_messages_of_a_leader_are_accepted_although_a_client_sends_wrong_stamps)
{
    struct cluster *c = cluster_new(22);
    struct machine *m = leader(c);
    struct put p;
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            step_clock(&c->machines[i], -(int64_t)(30 * MS));
    run_for(c, 5 * SECOND);
    for (int i = 0; i < 20; i++) {
        put_start(m, &p, "k", "v", SECOND);
        for (int k = 0; k < 2000 && !p.done; k++) {
            /* 500 ms: max_offset_ms of the fixture */
            struct region_context context = { .hlc = hlc_pack(env_wall(m->env) / MS + 500, 0) };
            (void)get_in(c, m, "k", context);
            run_for(c, MS);
        }
        CHECK_EQ(p.write.rc, ERR_OK);
    }
    /* a client's stamp is accepted if the clock of another store reads about that time */
    step_clock(&c->machines[m->id % MEMBERS], (int64_t)(430 * MS));
    run_for(c, 5 * SECOND);
    uint64_t ahead = hlc_pack(env_wall(m->env) / MS + 400, 0);
    CHECK_STR(get_in(c, m, "k", (struct region_context){ .hlc = ahead }), "v");
    cluster_free(c);
}

/* After a crash, a store's stamps continue above the saved bound. Here hlc.window_ms allows a bound that is a minute
 * ahead. Nevertheless the other stores must accept the messages of this store at once. */
TEST(clock_messages_of_a_store_are_accepted_after_a_crash_although_its_window_is_long)
{
    struct cluster *c = cluster_new(23);
    struct machine *m = leader(c);
    /* the second start continues above the bound that the first one has saved */
    for (unsigned i = 0; i < 2; i++) {
        machine_crash(m, SIM_CRASH_KILL);
        machine_boot(m);
        m->hlc_window_ms = 60000;
        machine_open(m);
        uint64_t began = env_now(m->env);
        hand_over(c, 1, m);
        CHECK(env_now(m->env) - began < 10 * SECOND);
        CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    }
    cluster_free(c);
}

/* The stores continue from stamps that are ahead of their wall clocks. A crash must not move the stamps further ahead.
 * Otherwise the others follow them, and each crash adds hlc.window_ms (storm seed 96200000443). */
TEST(clock_crash_adds_nothing_to_stamps_that_are_ahead_of_the_wall_clock)
{
    enum { BACK_MS = 2000, ROUNDING_MS = 5 };
    struct cluster *c = cluster_new(23);
    run_for(c, 3 * SECOND);
    for (unsigned i = 0; i < MEMBERS; i++)
        step_clock(&c->machines[i], -BACK_MS * (int64_t)MS);
    run_for(c, 3 * SECOND);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    CHECK(stamps_are_ahead(m));
    uint64_t written = hlc_physical(region_hlc(m->regions));
    restart_with_clock(m, -BACK_MS * (int64_t)MS);
    CHECK(stamps_are_ahead(m));
    CHECK(hlc_physical(region_hlc(m->regions)) <= written + ROUNDING_MS);
    cluster_free(c);
}

/* Store 2 shares a region only with store 3, so no majority tells it that its clock drifts ahead. Then the clock is
 * corrected. Store 3 does not follow the stamps of store 2, because it also compares its clock with store 1. So store 2
 * must return to its wall clock, or store 3 would refuse its messages for ever (storm seed 8600002119). */
TEST(clock_stamps_that_the_only_other_store_does_not_follow_return_to_the_wall_clock)
{
    enum { STEPS = 4, STEP_MS = 200 }; /* one step is too small to count as a jump */
    struct cluster *c = cluster_new(24);
    struct machine *ahead = machine(c, 2), *partner = machine(c, 3);
    split_at(c, 1, "k5", 20);
    hand_over(c, 1, partner);
    hand_over(c, 20, partner);
    remove_peer(c, 1, info_of(ahead, 1).peer_id);
    remove_peer(c, 20, info_of(machine(c, 1), 20).peer_id);
    run_for(c, 20 * SECOND);
    for (unsigned i = 0; i < STEPS; i++) {
        step_clock(ahead, STEP_MS * (int64_t)MS);
        run_for(c, SECOND);
    }
    step_clock(ahead, -STEPS * STEP_MS * (int64_t)MS);
    run_for(c, 2 * SECOND); /* store 2 still waits for store 3 to continue from its stamps */
    CHECK(hlc_physical(region_hlc(ahead->regions)) > env_wall(ahead->env) / MS + STEP_MS);
    run_for(c, 10 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_OK);
    cluster_free(c);
}

/* A store starts with a clock that is ahead, which is corrected before it reaches another store. Its only replica was
 * removed meanwhile, so no store sends it heartbeats. It must ask for their time. Otherwise it would keep its stamps
 * ahead, and the others would never answer whether it is a member (storm seed 8700004961). */
TEST(clock_store_whose_replicas_were_all_removed_asks_for_the_time)
{
    struct cluster *c = cluster_of(26, /* stores */ 4, /* behind_max */ 0);
    struct machine *away = machine(c, 4);
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, away->id);
    settle(c, 1, STORES_1_TO_4);
    away->isolated = true;
    change_one(c, 1, RAFT_CC_REMOVE, NEW_PEER, /* store */ 0);
    restart_with_clock(away, (int64_t)(2 * SECOND));
    run_for(c, 5 * SECOND);
    step_clock(away, -(int64_t)(2 * SECOND));
    run_for(c, SECOND);
    CHECK_EQ(info_of(away, 1).id, 1);
    away->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    cluster_free(c);
}

/* Sets the clocks of the first `count` stores ahead by `ns`, and back after a write to region 20. */
static void set_ahead_and_back(struct cluster *c, unsigned count, uint64_t ns)
{
    for (int64_t step = 1; step >= -1; step -= 2) {
        for (unsigned i = 1; i <= count; i++)
            step_clock(machine(c, i), step * (int64_t)ns);
        run_for(c, 5 * SECOND);
        /* A leader may have handed over before its jump was confirmed. The new one refuses both followers. */
        if (leader_of(c, 20)->id > count)
            CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_UNDETERMINED);
        CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_OK);
    }
}

/* The stores 1 and 2 share a region only with store 3. Their clocks are ahead for a while, so they keep their stamps
 * ahead. Store 3 also shares a region with two other stores, and refuses these stamps. Both remedies in
 * docs/reference/troubleshooting.md must end that. */
TEST(clock_stamps_that_stay_ahead_on_two_stores_have_a_remedy)
{
    const uint64_t ahead_ns = 20 * SECOND;
    for (unsigned seed = 20; seed < 30; seed++) {
        bool stops = seed % 2;
        struct cluster *c = cluster_of(seed, /* stores */ 5, /* behind_max */ 0);
        split_at(c, 1, "k5", 20);
        hand_over(c, 1, machine(c, 3));
        for (unsigned i = 1; i <= 2; i++)
            move_peer(c, 1, info_of(machine(c, i), 1).peer_id, /* next */ 300 + i, 3 + i);
        hand_over(c, 20, machine(c, 1));
        run_for(c, 20 * SECOND);
        set_ahead_and_back(c, /* count */ 2, ahead_ns);
        run_for(c, 2 * ahead_ns);
        CHECK(info_of(machine(c, 3), 20).last < info_of(machine(c, 1), 20).last);
        if (stops) {
            for (unsigned i = 1; i <= 2; i++)
                machine_stop(machine(c, i));
            run_for(c, ahead_ns + SECOND);
            for (unsigned i = 1; i <= 2; i++) {
                machine_boot(machine(c, i));
                machine_open(machine(c, i));
            }
        } else {
            set_ahead_and_back(c, /* count */ 5, ahead_ns);
        }
        settle(c, 20, STORES_1_TO_3);
        cluster_free(c);
    }
}

/* The stamps of the stores that have regions are an hour ahead, because their clocks were wrong for some time. An empty
 * store has compared its clock with those of other empty stores. It must accept its first region nevertheless. */
TEST(clock_empty_store_accepts_a_region_whose_stamps_are_ahead)
{
    struct cluster *c = cluster_of(18, /* stores */ 5, /* behind_max */ 0);
    struct machine *m = machine(c, 1);
    hand_over(c, 1, m);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    remove_peer(c, 1, region_meta_peer(&region_find(m->regions, 1)->meta, 3));
    run_for(c, 5 * SECOND);
    /* the clocks of both members go an hour ahead, and back again */
    for (int64_t step = 1; step >= -1; step -= 2) {
        for (unsigned i = 1; i <= 2; i++)
            step_clock(machine(c, i), step * (int64_t)(3600 * SECOND));
        run_for(c, 3 * SECOND);
        CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    }
    CHECK(stamps_are_ahead(leader(c)));
    change_one(c, 1, RAFT_CC_LEARNER, NEW_PEER, /* store */ 4);
    run_for(c, 10 * SECOND);
    CHECK_EQ(region_stats(machine(c, 4)->regions)->regions, 1);
    cluster_free(c);
}

TEST_MAIN()
