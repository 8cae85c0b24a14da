/* What the PD leader knows of a store that returns. */
#include "sim_cluster/cluster.h"

#include "base/duration.h"
#include "base/test.h"
#include "pd/check_proposal.h"
#include "pd/pd.h"

static void request_done(struct sim_client_op *op)
{
    op->done = NULL;
}

/* Writes `count` log entries, and waits for the reports after them. */
static void put(struct sim_cluster *c, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct sim_client_op op = { .kind = SIM_CLIENT_PUT,
                                    .key = BYTES("key"),
                                    .value = BYTES("value"),
                                    .timeout_ns = 30 * SECOND,
                                    .done = request_done };
        sim_client_send(sim_cluster_client(c, 0), &op);
        while (op.done != NULL)
            sim_cluster_run(c, SECOND / 10);
        CHECK_EQ(op.outcome, SIM_CLIENT_DONE);
    }
    sim_cluster_run(c, 3 * SECOND);
}

/* Returns region 1 as the PD leader sees it. */
static struct pd_region_view first_region(struct sim_cluster *c)
{
    struct pd_region_view r = { 0 };
    for (unsigned i = 0; i < 3; i++)
        if (sim_cluster_is_up(c, i) && pd_is_leader(node_pd(sim_cluster_node(c, i))))
            CHECK(pd_find_region(node_pd(sim_cluster_node(c, i)), 1, &r));
    CHECK_EQ(r.peer_count, 3);
    return r;
}

/* Returns true if the PD leader takes the replica of region 1 on `store` for caught up, as `region check` does. */
static bool is_caught_up(struct sim_cluster *c, uint64_t store)
{
    struct pd_region_view r = first_region(c);
    return pd_check_is_caught_up(pd_check_find_peer(&r, store));
}

/* A store that returns lacks few entries, but the log no longer has them. Until its snapshot has arrived, the region
 * could not spare another store. */
TEST(catch_up_is_not_reported_while_a_replica_waits_for_a_snapshot)
{
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = 3, .clients = 1 });
    struct err e = { 0 };
    for (unsigned i = 0; i < 3; i++) {
        sim_cluster_node_config(c, i)->region.behind_max = 5;
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    }
    put(c, 10);
    struct pd_region_view r = first_region(c);
    unsigned away = r.leader_store % 3;
    sim_cluster_keep_down(c, away);
    sim_cluster_crash(c, away, SIM_CRASH_KILL, SECOND);
    put(c, 30);
    sim_cluster_run(c, 20 * SECOND);
    /* from now on the store answers, but cannot save a snapshot */
    CHECK_OK(sim_cluster_start(c, away, &e), e);
    sim_world_stall_lane(sim_cluster_world(c, away), ENV_LANE_BULK, 20 * SECOND);
    for (int s = 0; s < 15; s++) {
        sim_cluster_run(c, SECOND);
        CHECK(!is_caught_up(c, away + 1));
    }
    sim_cluster_run(c, 30 * SECOND);
    CHECK(is_caught_up(c, away + 1));
    sim_cluster_free(c);
}

TEST_MAIN()
