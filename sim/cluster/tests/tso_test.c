/* Timestamps of a cluster: they grow, whichever store gives them, and stay close to the time of day. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/test.h"
#include "model/tso.h"
#include "region/region.h"

#define HOUR (INT64_C(3600) * 1000000000)

struct request {
    struct sim_client_op op;
    bool done;
};

static void request_done(struct sim_client_op *op)
{
    container_of(op, struct request, op)->done = true;
}

/* Sends an operation of a client, first to the node `endpoint`. `request` must exist until the operation has ended. */
static void send(struct sim_cluster *c, unsigned client, struct request *request,
                 enum sim_client_kind kind, struct bytes value, unsigned endpoint)
{
    *request = (struct request){ .op = { .kind = kind,
                                         .key = BYTES("k"),
                                         .value = value,
                                         .count = 1,
                                         .timeout_ns = 60 * SECOND,
                                         .done = request_done } };
    sim_client_set_leader(sim_cluster_client(c, client), endpoint);
    sim_client_send(sim_cluster_client(c, client), &request->op);
}

static uint64_t get_timestamp(struct sim_cluster *c, unsigned client, unsigned endpoint)
{
    struct request request;
    send(c, client, &request, SIM_CLIENT_TSO, (struct bytes){ 0 }, endpoint);
    for (int i = 0; i < 60000 && !request.done; i++)
        sim_cluster_run(c, MS);
    CHECK(request.done && request.op.outcome == SIM_CLIENT_DONE);
    return request.op.first;
}

static struct sim_cluster *start(uint64_t seed)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = 3, .clients = 3 };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct err e = { 0 };
    for (unsigned i = 0; i < 3; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, 10 * SECOND);
    return c;
}

static bool leads_region_1(struct sim_cluster *c, unsigned node)
{
    return region_leads(node_regions(sim_cluster_node(c, node)), REGION_SYSTEM, NULL);
}

static unsigned find_leader(struct sim_cluster *c)
{
    unsigned i = 0;
    while (i < 3 && !leads_region_1(c, i))
        i++;
    CHECK(i < 3);
    return i;
}

/* ---- Leaders ------------------------------------------------------------------------------ */

/* Transfers the leadership of region 1, and waits until `to` leads. */
static void transfer_leadership(struct sim_cluster *c, unsigned from, unsigned to)
{
    struct region_info info = { 0 };
    struct err e = { 0 };
    CHECK_OK(region_transfer(node_regions(sim_cluster_node(c, from)), REGION_SYSTEM, to + 1, &e),
             e);
    for (int i = 0; i < 600 && !info.leads; i++) {
        sim_cluster_run(c, MS);
        CHECK_EQ(region_info(node_regions(sim_cluster_node(c, to)), REGION_SYSTEM, &info), ERR_OK);
    }
    CHECK(info.leads);
}

/* The leadership of region 1 goes from store A to store B and back. A's clock is 150 ms behind. A large write keeps
 * A's apply lane busy for a second, so a timestamp request still waits on A when B becomes the leader. B is asked for
 * timestamps `delay_ms` after it has become the leader. When A leads again, its timestamps must be greater than those
 * of B. */
static void change_leader_twice(uint64_t seed, uint64_t delay_ms)
{
    static uint8_t value[200 << 10];
    struct sim_cluster *c = start(seed);
    struct request large_write, waiting;
    unsigned a = find_leader(c), b = (a + 1) % 3;
    sim_cluster_set_wall_offset(c, a, -(int64_t)(150 * MS));
    sim_cluster_run(c, 5 * SECOND);
    CHECK(leads_region_1(c, a));
    uint64_t last = get_timestamp(c, /* client */ 1, a), next;
    sim_cluster_run(c, 2 * SECOND);
    sim_world_stall_lane(sim_cluster_world(c, a), ENV_LANE_APPLY, SECOND);
    send(c, /* client */ 0, &large_write, SIM_CLIENT_PUT, bytes_from(value, sizeof value), a);
    sim_cluster_run(c, 30 * MS);
    send(c, /* client */ 1, &waiting, SIM_CLIENT_TSO, (struct bytes){ 0 }, a);
    sim_cluster_run(c, 20 * MS);
    transfer_leadership(c, a, b);
    sim_cluster_run(c, delay_ms * MS);
    for (int i = 0; i < 100; i++, last = next, sim_cluster_run(c, 2 * MS))
        CHECK((next = get_timestamp(c, /* client */ 2, b)) > last);
    transfer_leadership(c, b, a);
    for (int i = 0; i < 20; i++, last = next)
        CHECK((next = get_timestamp(c, /* client */ 2, a)) > last);
    for (int i = 0; i < 30 && !(large_write.done && waiting.done); i++)
        sim_cluster_run(c, SECOND);
    CHECK(large_write.done && waiting.done);
    sim_cluster_free(c);
}

TEST(d45_tso_timestamps_grow_across_changes_of_leader)
{
    for (uint64_t delay_ms = 300; delay_ms <= 750; delay_ms += 25)
        change_leader_twice(1, delay_ms);
}

/* ---- Clocks ------------------------------------------------------------------------------- */

/* Gets a timestamp, and returns by how many milliseconds it is ahead of the clients' clocks, which are right. */
static int64_t ahead_ms(struct sim_cluster *c, unsigned endpoint)
{
    uint64_t first = get_timestamp(c, /* client */ 0, endpoint);
    return (int64_t)tso_physical(first) - (int64_t)(env_wall(sim_cluster_client_env(c, 0)) / MS);
}

/* Moves the clock of the leader by `offset_ns`. Timestamps must stay close to the right time. */
static void check_with_wrong_clock(int64_t offset_ns)
{
    struct sim_cluster *c = start(1);
    unsigned leader = find_leader(c);
    CHECK(llabs(ahead_ms(c, leader)) < 1000);
    sim_cluster_set_wall_offset(c, leader, offset_ns);
    /* this timestamp is requested before the other stores have noticed the wrong clock */
    CHECK(llabs(ahead_ms(c, leader)) < 1000);
    for (int i = 0; i < 10; i++, sim_cluster_run(c, SECOND))
        CHECK(llabs(ahead_ms(c, leader)) < 1500);
    sim_cluster_set_wall_offset(c, leader, 0);
    sim_cluster_run(c, 60 * SECOND);
    CHECK(llabs(ahead_ms(c, leader)) < 1000);
    sim_cluster_free(c);
}

TEST(d43_tso_ignores_a_jump_of_one_clock)
{
    check_with_wrong_clock(365 * 24 * HOUR);
    check_with_wrong_clock(-HOUR);
}

/* Removes the other replicas of region 1, faster than the repair adds new ones. */
static void keep_region_1_on(struct sim_cluster *c, unsigned node)
{
    struct region_store *regions = node_regions(sim_cluster_node(c, node));
    for (int tries = 0;; tries++, sim_cluster_run(c, MS)) {
        struct region_info info;
        CHECK(tries < 1000);
        CHECK_EQ(region_info(regions, REGION_SYSTEM, &info), ERR_OK);
        if (info.peer_count == 1)
            return;
        unsigned other = info.peers[0].id == info.peer_id ? 1 : 0;
        struct region_peer_change change = {
            .kind = info.peers[other].learner ? RAFT_CC_REMOVE : RAFT_CC_LEARNER,
            .peer = info.peers[other].id,
        };
        (void)!region_change_peers(regions, info.id,
                                   (struct region_epoch){ info.conf_ver, info.version }, &change,
                                   /* count */ 1, NULL);
    }
}

/* The only voter of region 1 leads as soon as it has started, before it has compared its clock with others. This clock
 * is an hour ahead, and is corrected a second later. Nothing may remain of the wrong time: neither in the window of
 * the timestamps, nor in the stamps of the PD leader, whose responses to heartbeats the stores would refuse. */
TEST(tso_and_pd_leader_do_not_use_a_clock_before_it_is_compared)
{
    struct sim_cluster *c = start(1);
    struct request request;
    struct err e = { 0 };
    unsigned leader = find_leader(c), other = (leader + 1) % 3;
    keep_region_1_on(c, leader);
    sim_cluster_keep_down(c, leader);
    sim_cluster_stop_gracefully(c, leader);
    for (int i = 0; i < 1000 && sim_cluster_is_up(c, leader); i++)
        sim_cluster_run(c, 10 * MS);
    sim_cluster_set_wall_offset(c, leader, HOUR);
    for (unsigned i = 1; i < 3; i++)
        sim_cluster_cut_link(c, (leader + i) % 3, leader);
    CHECK_OK(sim_cluster_start(c, leader, &e), e);
    send(c, /* client */ 1, &request, SIM_CLIENT_TSO, (struct bytes){ 0 }, leader);
    sim_cluster_run(c, SECOND);
    CHECK(leads_region_1(c, leader) && !request.done);
    sim_cluster_set_wall_offset(c, leader, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK(request.done && request.op.outcome == SIM_CLIENT_DONE);
    CHECK(llabs(ahead_ms(c, leader)) < 1000);
    struct region_store *regions = node_regions(sim_cluster_node(c, other));
    uint64_t refused = region_stats(regions)->refused_hlc;
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(region_stats(regions)->refused_hlc, refused);
    sim_cluster_free(c);
}

TEST_MAIN()
