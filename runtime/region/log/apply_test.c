/* Tests the order in which a store applies the entries of its regions. */
#include "testing/fixture_chaos.inc"

/* The store applies one entry a second. It leads the right region, and follows the left one. */
TEST(backlog_of_a_follower_does_not_hold_up_the_other_regions_of_its_store)
{
    enum { WRITES = 20 };
    struct cluster *c = cluster_new(830);
    struct put p;
    struct buf body = { 0 };
    split_at(c, 1, "m", 20);
    run_for(c, SECOND);
    struct machine *slow = follower(c, 1);
    hand_over(c, 20, slow);
    slow->regions->config.limits.apply_turn_bytes = 100 << 10;
    sim_world_set_lane_time(slow->world, ENV_LANE_APPLY, SECOND, SECOND);
    for (unsigned i = 0; i < WRITES; i++) {
        big_start_at(leader(c), &p, &body, "a", 100 << 10);
        wait_for(c, &p);
    }
    put_start(slow, &p, "x", "1", 60 * SECOND);
    run_for(c, 4 * SECOND);
    CHECK(p.done && p.write.rc == ERR_OK);
    CHECK(info_of(slow, 1).applied < info_of(leader(c), 1).applied);
    run_for(c, WRITES * SECOND);
    CHECK_EQ(info_of(slow, 1).applied, info_of(leader(c), 1).applied);
    buf_free(&body);
    cluster_free(c);
}

TEST_MAIN()
