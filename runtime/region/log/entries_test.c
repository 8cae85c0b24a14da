/* Entries in memory: their number stays within the limits, and they always equal those in the log. */
#include "testing/fixture_change.inc"

static struct region *system_region(struct machine *m)
{
    return region_find(m->regions, REGION_SYSTEM);
}

/* A follower's engine stalls while the leader commits 6 MB of entries. The follower must keep at most cache_bytes of
 * them in memory, and read the rest back from its log when it applies them. */
TEST(entries_of_a_follower_whose_engine_is_slow_do_not_fill_its_memory)
{
    struct cluster *c = cluster_new(811);
    struct machine *f = follower(c, 1);
    put_many(leader(c), 10);
    f->regions->config.cache_bytes = 1 << 20;
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, 60 * SECOND);
    for (int i = 0; i < 60; i++)
        put_big(c, leader(c), 100 << 10);
    run_for(c, 5 * SECOND);
    CHECK(info_of(f, 1).applied < info_of(leader(c), 1).applied);
    CHECK(system_region(f)->log.entries.bytes <= f->regions->config.cache_bytes);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* A write, and a follower whose response arrives at the moment when the write is done. */
struct answered_put {
    struct put put;
    struct machine *leader, *follower;
};

/* Called when the write is done, before the leader drops entries from memory. Delivers a heartbeat response of the
 * follower, so that the leader sends this follower its missing entries. */
static void follower_answers(struct region_write *w)
{
    struct answered_put *a = container_of(w, struct answered_put, put.write);
    struct region_info from = info_of(a->follower, 1), to = info_of(a->leader, 1);
    struct region_message answer = { .region_id = 1,
                                     .conf_ver = to.conf_ver,
                                     .version = to.version,
                                     .raft = { .type = RAFT_MSG_HEARTBEAT_RESP,
                                               .from = from.peer_id,
                                               .to = to.peer_id,
                                               .term = to.term } };
    deliver(a->leader, a->follower->id, &answer);
    put_done(w);
}

/* An append message names its entries only by index until it is sent at the end of the turn. Meanwhile the leader may
 * drop these entries from memory. The follower must still get all of them. */
TEST(entries_of_an_unsent_append_may_be_dropped_from_memory)
{
    enum { KEEP = 16 };
    struct cluster *c = cluster_new(1200);
    struct answered_put last = { .leader = leader(c), .follower = follower(c, 1) };
    struct machine *m = last.leader, *f = last.follower;
    put_many(m, 5);
    run_for(c, SECOND);
    /* the follower misses exactly as many entries as the leader keeps in memory */
    m->regions->config.limits.keep_max = KEEP;
    f->isolated = true;
    region_store_unreachable(m->regions, f->id);
    for (int i = 0; i < KEEP; i++)
        CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    raft_index first_lacking = raft_last(system_region(f)->raft) + 1;
    CHECK_EQ(system_region(m)->log.entries.first, first_lacking);
    /* one more write evicts entry `first_lacking`, just after follower_answers() has queued an append with it */
    put_start(m, &last.put, "k", "last", 10 * SECOND);
    last.put.write.done = follower_answers;
    wait_for(c, &last.put);
    CHECK_EQ(last.put.write.rc, ERR_OK);
    CHECK(system_region(m)->log.entries.first > first_lacking);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* ---- Entries that were read back from the log --------------------------------------------- */

static bool has_entries_read_back(struct machine *m)
{
    const struct region *r = system_region(m);
    for (unsigned i = 0; i < REGION_WINDOWS; i++)
        if (r->log.windows[i] != NULL && !r->log.windows[i]->reading &&
            r->log.windows[i]->hi > r->log.windows[i]->lo)
            return true;
    return false;
}

/* Store A leads, and reads entries back from its log for a member that was down. Then A is isolated, and store B
 * replaces the last entries. When A leads again, it must not send the old entries. Returns false if the run with `seed`
 * does not get that far. */
static bool replace_entries_read_back(uint64_t seed)
{
    struct cluster *c = cluster_new(seed);
    struct machine *b = leader(c), *a = follower(c, 1), *away = third_member(c, a, b);
    struct put lost[4];
    CHECK_EQ(put_now(c, b, "x", "first"), ERR_OK);
    run_for(c, SECOND);
    machine_crash(away, SIM_CRASH_KILL);
    put_many(b, 20);
    /* `a` was a follower, so it has no applied entries in memory and must read them from its log */
    hand_over(c, 1, a);
    /* `a` appends entries that are never committed, and reads entries back for `away` */
    b->isolated = true;
    for (int i = 0; i < 4; i++) {
        put_start(a, &lost[i], "x", "never", 60 * SECOND);
        run_for(c, 2 * MS);
    }
    machine_boot(away);
    machine_open(away);
    for (int i = 0; i < 20000 && !has_entries_read_back(a); i++)
        run_for(c, MS / 20);
    /* `b` and `away` elect a leader; the test needs it to be `b` */
    a->isolated = true;
    b->isolated = false;
    for (int i = 0; i < 100000 && system_region(b)->role != RAFT_LEADER &&
                    system_region(away)->role != RAFT_LEADER;
         i++)
        run_for(c, MS / 20);
    /* `b` replaces the entries of `a`; then `a` leads again, and sends its log to `away` */
    away->isolated = true;
    a->isolated = false;
    bool reached = system_region(b)->role == RAFT_LEADER && leader(c) == b;
    if (reached) {
        for (int i = 0; i < 5; i++)
            CHECK_EQ(put_now(c, b, "x", "new"), ERR_OK);
        hand_over(c, 1, a);
        away->isolated = false;
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        CHECK_STR(get_now(c, a, "x"), "new");
    }
    cluster_free(c);
    return reached;
}

TEST(entries_that_were_replaced_are_not_sent_from_memory)
{
    unsigned reached = 0;
    for (uint64_t seed = 600; seed < 608; seed++)
        reached += replace_entries_read_back(seed);
    CHECK(reached > 0);
}

TEST_MAIN()
