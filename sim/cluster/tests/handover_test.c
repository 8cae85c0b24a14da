/* A node that stops cleanly leaves no region without a leader (runtime/node/handover.h). */
#include "sim_cluster/cluster.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/world.h"

#include "testing/namespace_fixture.inc"

enum { NODES = 3 };
static const uint8_t ns_start[] = { 0, 0, 0, NS };

static unsigned leader(struct sim_cluster *c)
{
    struct region_info info;
    return leader_of(c, bytes_from(ns_start, sizeof ns_start), &info);
}

/* Starts a cluster, and waits until all stores can vote: a store does not vote just after its start. */
static struct sim_cluster *start(uint64_t seed)
{
    struct sim_cluster *c = start_cluster(seed, NODES, /* clients */ 1, "strong");
    sim_cluster_run(c, 2 * SECOND);
    return c;
}

/* Stops the node cleanly. Returns the time until it has ended. */
static uint64_t stop(struct sim_cluster *c, unsigned node)
{
    uint64_t began = sim_cluster_now(c);
    sim_cluster_keep_down(c, node);
    sim_cluster_stop_gracefully(c, node);
    while (sim_cluster_is_up(c, node) && sim_cluster_now(c) - began < 10 * SECOND)
        sim_cluster_run(c, MS);
    return sim_cluster_now(c) - began;
}

static void ignore_result(struct sim_client_op *op)
{
    (void)op;
}

/* The leader stops while its followers, whose disks are slow, still lack the last log entry. It must wait until one of
 * them has the entry, and transfer the leadership before it exits. */
TEST(a_stop_waits_for_a_slow_transfer)
{
    struct sim_cluster *c = start(1);
    unsigned old = leader(c);
    for (unsigned i = 0; i < NODES; i++)
        if (i != old)
            sim_world_stall_lane(sim_cluster_world(c, i), ENV_LANE_LOG, 300 * MS);
    /* the client gives up early, so no running request delays the stop */
    struct sim_client_op put = { .kind = SIM_CLIENT_PUT,
                                 .ns = NS,
                                 .key = BYTES("k"),
                                 .value = BYTES("v"),
                                 .timeout_ns = 20 * MS,
                                 .done = ignore_result };
    sim_client_send(sim_cluster_client(c, 0), &put);
    sim_cluster_run(c, 30 * MS);
    CHECK(stop(c, old) < SECOND);
    CHECK(leader(c) != NO_NODE);
    sim_cluster_free(c);
}

TEST(a_stop_does_not_wait_long_for_unreachable_stores)
{
    struct sim_cluster *c = start(2);
    unsigned old = leader(c);
    for (unsigned i = 0; i < NODES; i++)
        if (i != old)
            sim_cluster_cut_link(c, old, i);
    CHECK(stop(c, old) < SECOND);
    sim_cluster_free(c);
}

TEST_MAIN()
