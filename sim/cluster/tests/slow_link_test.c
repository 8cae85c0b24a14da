/* Links between zones that are slow or long: leaders stay, writers get what the link carries, and copies fill it. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/namespace_fixture.inc"

enum {
    NODES = 4,
    SPARE = 3 /* has no replica at first */,
    VALUE = 32 << 10,
    BYTES_PER_S = 1000000
};
static const uint8_t region_key[] = { 0, 0, 0, 1, 'k' };
#define REGION_KEY bytes_from(region_key, sizeof region_key)

/* Each node is in the zone of its number, and so far all zones are near. */
static struct sim_cluster *start(uint64_t seed, unsigned *leader)
{
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = seed, .nodes = NODES, .joiners = 1, .clients = 1 });
    struct sim_net net = sim_world_net_default();
    net.segment_min = net.segment_max; /* fewer events */
    sim_world_set_net(sim_cluster_base_world(c), &net);
    for (unsigned i = 0; i <= NODES; i++) {
        sim_cluster_set_zone(c, i, i);
        if (i == NODES)
            break;
        struct config *config = sim_cluster_node_config(c, i);
        config->policy.interval_ms = 0;
        config->storage.segment_bytes = 8 << 20;
    }
    start_nodes(c, "strong");
    *leader = wait_for_leader(c);
    sim_client_set_leader(sim_cluster_client(c, 0), *leader);
    return c;
}

static void set_link(struct sim_cluster *c, unsigned a, unsigned b, uint64_t round_trip_ns,
                     uint64_t bytes_per_s)
{
    sim_world_set_distance(sim_cluster_base_world(c), a, b,
                           (struct sim_distance){ round_trip_ns, bytes_per_s });
}

static const struct region_stats *stats_of(struct sim_cluster *c, unsigned node)
{
    return region_stats(node_regions(sim_cluster_node(c, node)));
}

static raft_term term_of(struct sim_cluster *c, unsigned node)
{
    struct region_info info;
    CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, node)), REGION_KEY, &info), ERR_OK);
    CHECK(info.leads);
    return info.term;
}

/* ---- Writers ---- */

struct load {
    unsigned writers;
    size_t value_bytes;
    uint64_t for_ns; /* 0: each writer writes once */
    unsigned outcomes[SIM_CLIENT_UNDETERMINED + 1], running;
    struct sim_cluster *cluster;
    uint64_t until;
};

struct writer {
    struct sim_client_op op;
    struct load *load;
    char key[16];
};

static void write_next(struct writer *w);

static void written(struct sim_client_op *op)
{
    struct writer *w = container_of(op, struct writer, op);
    w->load->outcomes[op->outcome]++;
    if (sim_cluster_now(w->load->cluster) < w->load->until)
        write_next(w);
    else
        w->load->running--;
}

static void write_next(struct writer *w)
{
    static const uint8_t value[1 << 20] = { 0 };
    w->op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                    .key = BYTES(w->key),
                                    .value = bytes_from(value, w->load->value_bytes),
                                    .timeout_ns = 10 * SECOND,
                                    .done = written };
    sim_client_send(sim_cluster_client(w->load->cluster, 0), &w->op);
}

/* Returns the outcomes in `load`, and how long all writes took. */
static uint64_t run_load(struct sim_cluster *c, struct load *load)
{
    struct writer *writers = calloc(load->writers, sizeof *writers);
    uint64_t began = sim_cluster_now(c);
    load->cluster = c;
    load->until = began + load->for_ns;
    for (; load->running < load->writers; load->running++) {
        struct writer *w = &writers[load->running];
        w->load = load;
        snprintf(w->key, sizeof w->key, "k%u", load->running);
        write_next(w);
    }
    while (load->running > 0)
        sim_cluster_run(c, 10 * MS);
    free(writers);
    return sim_cluster_now(c) - began;
}

static void fill(struct sim_cluster *c, unsigned mib)
{
    struct load load = { .writers = 4 * mib, .value_bytes = 256 << 10 };
    run_load(c, &load);
    CHECK_EQ(load.outcomes[SIM_CLIENT_DONE], load.writers);
    sim_cluster_run(c, 2 * SECOND);
}

static void begin_copy(struct sim_cluster *c, unsigned leader)
{
    unsigned to;
    CHECK(replicas_add_learner(c, REGION_KEY, leader, &to));
    CHECK_EQ(to, SPARE);
}

/* ---- Tests ---- */

static void slow_down_all_links(struct sim_cluster *c, unsigned leader)
{
    for (unsigned i = 0; i < NODES; i++)
        if (i != leader)
            set_link(c, leader, i, 100 * MS, BYTES_PER_S);
}

TEST(slow_link_with_many_writers_and_a_copy_causes_no_election)
{
    unsigned leader;
    struct sim_cluster *c = start(1, &leader);
    raft_term term = term_of(c, leader);
    fill(c, 4); /* the links seem fast, so they get far too much at first */
    slow_down_all_links(c, leader);
    begin_copy(c, leader);
    struct load load = { .writers = 100, .value_bytes = VALUE, .for_ns = 10 * SECOND };
    uint64_t ns = run_load(c, &load);
    CHECK_EQ(term_of(c, leader), term);
    CHECK_EQ(load.outcomes[SIM_CLIENT_NOT_DONE] + load.outcomes[SIM_CLIENT_UNDETERMINED], 0);
    CHECK((uint64_t)load.outcomes[SIM_CLIENT_DONE] * VALUE * SECOND / ns > BYTES_PER_S * 8 / 10);
    CHECK_EQ(stats_of(c, SPARE)->snapshots_received, 1);
    sim_cluster_free(c);
}

/* The writers offer more than the link carries before their deadlines. */
TEST(slow_link_under_overload_carries_only_writes_that_succeed)
{
    unsigned leader;
    struct sim_cluster *c = start(2, &leader);
    slow_down_all_links(c, leader);
    struct load load = { .writers = 120, .value_bytes = 4 * VALUE };
    run_load(c, &load);
    CHECK(load.outcomes[SIM_CLIENT_DONE] * load.value_bytes > 5 * BYTES_PER_S);
    CHECK_EQ(load.outcomes[SIM_CLIENT_UNDETERMINED], 0);
    CHECK(stats_of(c, leader)->refused_busy > 0);
    sim_cluster_free(c);
}

/* The last two voters reach each other only through the spare store, and one half of that way is slow. */
TEST(slow_way_through_another_store_carries_a_majority)
{
    unsigned leader;
    struct sim_cluster *c = start(5, &leader);
    unsigned other = (leader + 1) % 3, down = (leader + 2) % 3;
    sim_cluster_keep_down(c, down);
    sim_cluster_crash(c, down, SIM_CRASH_KILL, SECOND);
    sim_cluster_cut_link(c, leader, other);
    set_link(c, SPARE, other, 100 * MS, BYTES_PER_S);
    sim_cluster_run(c, 15 * SECOND);
    leader = wait_for_leader(c);
    sim_client_set_leader(sim_cluster_client(c, 0), leader);
    raft_term term = term_of(c, leader);
    struct load load = { .writers = 100, .value_bytes = VALUE, .for_ns = 10 * SECOND };
    uint64_t ns = run_load(c, &load);
    CHECK_EQ(term_of(c, leader), term);
    CHECK_EQ(load.outcomes[SIM_CLIENT_NOT_DONE] + load.outcomes[SIM_CLIENT_UNDETERMINED], 0);
    CHECK((uint64_t)load.outcomes[SIM_CLIENT_DONE] * VALUE * SECOND / ns > BYTES_PER_S * 8 / 10);
    sim_cluster_free(c);
}

TEST(slow_link_to_a_minority_slows_no_writer)
{
    unsigned leader;
    struct sim_cluster *c = start(3, &leader);
    char why[300];
    set_link(c, leader, (leader + 1) % 3, 100 * MS, BYTES_PER_S);
    struct load load = { .writers = 200, .value_bytes = VALUE };
    CHECK(run_load(c, &load) < SECOND);
    CHECK_EQ(load.outcomes[SIM_CLIENT_DONE], load.writers);
    sim_cluster_run(c, 10 * SECOND);
    if (!replicas_agree(c, why, sizeof why))
        fail_msg("%s", why);
    sim_cluster_free(c);
}

/* Returns the time from the offer of the snapshot until it is installed. */
static uint64_t copy(struct sim_cluster *c, unsigned leader)
{
    uint64_t ns = 0;
    begin_copy(c, leader);
    for (int i = 0; i < 6000 && stats_of(c, SPARE)->snapshots_received == 0; i++) {
        sim_cluster_run(c, 10 * MS);
        ns += stats_of(c, leader)->snapshots_sent > 0 ? 10 * MS : 0;
    }
    CHECK_EQ(stats_of(c, SPARE)->snapshots_received, 1);
    return ns;
}

TEST(copy_of_32_mib_takes_at_most_12_round_trips)
{
    const uint64_t round_trip_ns = 300 * MS;
    unsigned leader;
    struct sim_cluster *c = start(4, &leader);
    fill(c, 32);
    for (unsigned i = 0; i < SPARE; i++)
        set_link(c, i, SPARE, round_trip_ns, /* bytes_per_s */ 0);
    CHECK(copy(c, leader) <= 12 * round_trip_ns);
    sim_cluster_free(c);
}

TEST_MAIN()
