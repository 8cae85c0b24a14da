/* The disk of a store hangs: one of its jobs takes five minutes. Other stores must take over its leaderships. */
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

struct put {
    struct sim_client_op op;
    bool done;
};

static void put_done(struct sim_client_op *op)
{
    container_of(op, struct put, op)->done = true;
}

/* Writes to namespace NS. The client tries all stores for up to 30 s. */
static enum sim_client_outcome put_value(struct sim_cluster *c, const char *key, struct bytes value)
{
    static struct put put; /* static, because the client uses it until the put has ended */
    put = (struct put){ .op = { .kind = SIM_CLIENT_PUT,
                                .ns = NS,
                                .key = BYTES(key),
                                .value = value,
                                .timeout_ns = 30 * SECOND,
                                .done = put_done } };
    sim_client_send(sim_cluster_client(c, 0), &put.op);
    while (!put.done)
        sim_cluster_run(c, 100 * MS);
    return put.op.outcome;
}

static enum sim_client_outcome put(struct sim_cluster *c, const char *key)
{
    return put_value(c, key, BYTES("v"));
}

/* One store leads two regions, and its disk hangs at a write to the first region. Both regions must get another leader.
 *
 * First region: the followers have saved the log entry of the write. So the leader notices that its own disk hangs, and
 * transfers the leadership.
 *
 * Second region: its write is queued on the leader behind the first write, and no follower gets the log entry. So the
 * leader notices nothing in this region. But a store whose disk hangs stops sending Raft messages, and then the
 * followers elect a new leader. */
TEST(hung_disk_loses_the_leadership_of_idle_regions)
{
    struct sim_cluster *c = start_cluster(5, NODES, /* clients */ 1, "strong");
    static const uint8_t key_m[] = { 0, 0, 0, NS, 'm' }; /* its first 4 bytes are the start of NS */
    struct region_info info;
    /* numbers the writes, so that the client can send them again */
    sim_client_set_exactly_once(sim_cluster_client(c, 0), /* id */ 7);
    /* splits where the namespace begins, and at "m" */
    for (size_t len = 4; len <= sizeof key_m; len++)
        while (!replicas_split_at(c, bytes_from(key_m, len)))
            sim_cluster_run(c, 100 * MS);
    sim_cluster_run(c, SECOND); /* the store that has split the regions still leads them */
    unsigned hung = leader_of(c, bytes_from(key_m, 4), &info);
    CHECK(hung != NO_NODE);
    CHECK_EQ(leader_of(c, bytes_from(key_m, 5), &info), hung);
    sim_world_stall_lane(sim_cluster_world(c, hung), ENV_LANE_LOG, 300 * SECOND);
    CHECK_EQ(put(c, "a"), SIM_CLIENT_DONE);
    CHECK_EQ(put(c, "m"), SIM_CLIENT_DONE);
    CHECK(leader_of(c, bytes_from(key_m, 5), &info) != hung);
    sim_cluster_run(c, 300 * SECOND);
    wait_until_equal(c); /* the store catches up when its disk works again */
    sim_cluster_free(c);
}

/* Only the engine's disk hangs. So the leader still commits writes and sends heartbeats, but it cannot apply the
 * writes, and answers none of them. */
TEST(hung_engine_loses_its_leaderships)
{
    static uint8_t large[100 << 10]; /* too much to be applied on the loop thread */
    struct sim_cluster *c = start_cluster(6, NODES, /* clients */ 1, "strong");
    static const uint8_t ns_start[] = { 0, 0, 0, NS };
    struct region_info info;
    sim_client_set_exactly_once(sim_cluster_client(c, 0), /* id */ 7);
    CHECK_EQ(put(c, "a"), SIM_CLIENT_DONE);
    unsigned hung = leader_of(c, bytes_from(ns_start, 4), &info);
    CHECK(hung != NO_NODE);
    sim_world_stall_lane(sim_cluster_world(c, hung), ENV_LANE_APPLY, 300 * SECOND);
    CHECK_EQ(put_value(c, "b", bytes_from(large, sizeof large)), SIM_CLIENT_DONE);
    CHECK_EQ(put(c, "c"), SIM_CLIENT_DONE);
    CHECK(leader_of(c, bytes_from(ns_start, 4), &info) != hung);
    sim_cluster_run(c, 300 * SECOND);
    wait_until_equal(c); /* the store catches up when its engine works again */
    sim_cluster_free(c);
}

TEST_MAIN()
