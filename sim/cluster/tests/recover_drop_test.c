/* recover.drop deletes only replicas of regions that no longer exist. */
#include "command.h"

#include "base/duration.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

enum { NODES = 3 };

static struct sim_cluster *start_cluster(void)
{
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = NODES });
    struct err e = { 0 };
    for (unsigned i = 0; i < NODES; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, 10 * SECOND);
    return c;
}

static err_t drop(struct sim_cluster *c, unsigned node, uint64_t region)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_u64(arguments, "region", region);
    struct sim_command *command = sim_command_start(c, node, "recover.drop", arguments);
    CHECK(sim_command_has_ended(command));
    err_t rc = command->rc;
    sim_command_free(command);
    return rc;
}

/* Waits until the node's replica with this key knows no leader, and tries to drop it. `other_than`: a region's id. */
static void check_refusal(struct sim_cluster *c, unsigned node, struct bytes key,
                          uint64_t other_than)
{
    struct region_store *regions = node_regions(sim_cluster_node(c, node));
    struct region_info info;
    for (int steps = 0;; steps++) {
        CHECK(steps < 100000);
        CHECK_EQ(region_info_at(regions, key, &info), ERR_OK);
        if (info.leader_store == 0 && info.id != other_than)
            break;
        sim_cluster_run(c, MS / 10);
    }
    CHECK_EQ(drop(c, node, info.id), ERR_FAILED_PRECONDITION);
    sim_cluster_run(c, SECOND);
    CHECK_EQ(region_info(regions, info.id, &info), ERR_OK);
}

TEST(recover_drop_refuses_during_an_election)
{
    struct sim_cluster *c = start_cluster();
    unsigned leader;
    CHECK(replicas_find_system_leader(c, &leader));
    sim_cluster_keep_down(c, leader);
    sim_cluster_crash(c, leader, SIM_CRASH_LOSE, SECOND);
    check_refusal(c, (leader + 1) % NODES, bytes_from("\0\0\0\0", 4), /* other_than */ 0);
    sim_cluster_free(c);
}

/* The routes still give its keys to the region from which it was split. */
TEST(recover_drop_refuses_during_the_first_election_after_a_split)
{
    struct sim_cluster *c = start_cluster();
    const struct bytes key = bytes_from("\0\0\0\1m", 5);
    unsigned leader;
    CHECK(replicas_find_system_leader(c, &leader));
    CHECK(replicas_split_at(c, key));
    check_refusal(c, leader, key, /* other_than */ REGION_SYSTEM);
    sim_cluster_free(c);
}

/* The new location of the left half arrives before the routes. Slow links prolong the right half's election. */
TEST(recover_drop_refuses_while_the_routes_of_a_split_arrive)
{
    struct sim_cluster *c = start_cluster();
    const struct bytes key = bytes_from("\0\0\0\1m", 5);
    struct region_info info;
    unsigned leader, tries = 0;
    CHECK(replicas_find_system_leader(c, &leader));
    sim_world_set_distance(sim_cluster_base_world(c), 0, 0, (struct sim_distance){ 200 * MS, 0 });
    CHECK(replicas_split_at(c, key));
    for (int step = 0; step < 3000; step++, sim_cluster_run(c, MS))
        for (unsigned node = 0; node < NODES; node++) {
            CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, node)), key, &info), ERR_OK);
            if (info.id == REGION_SYSTEM || info.leader_store != 0)
                continue;
            tries++;
            CHECK_EQ(drop(c, node, info.id), ERR_FAILED_PRECONDITION);
        }
    CHECK(tries > 100);
    sim_cluster_free(c);
}

/* One store misses the merge, but gets the routes from the PD leader. */
TEST(recover_drop_accepts_a_region_that_was_merged)
{
    struct sim_cluster *c = start_cluster();
    const struct bytes left = bytes_from("\0\0\0\1a", 5), right = bytes_from("\0\0\0\1m", 5);
    struct region_info info;
    struct err e = { 0 };
    unsigned pd;
    CHECK(replicas_find_system_leader(c, &pd));
    unsigned leader = (pd + 1) % NODES, late = (pd + 2) % NODES;
    CHECK(replicas_split_at(c, left));
    sim_cluster_run(c, 3 * SECOND);
    struct region_store *regions = node_regions(sim_cluster_node(c, pd));
    CHECK_EQ(region_info_at(regions, left, &info), ERR_OK);
    CHECK_OK(region_transfer(regions, info.id, leader + 1, &e), e);
    sim_cluster_run(c, 3 * SECOND);
    CHECK(replicas_split_at(c, right));
    sim_cluster_run(c, 3 * SECOND);
    regions = node_regions(sim_cluster_node(c, leader));
    CHECK_EQ(region_info_at(regions, left, &info), ERR_OK);
    CHECK(replicas_merge_at(c, left));
    for (raft_index last = info.last; info.last == last;) { /* until the merge is proposed */
        sim_cluster_run(c, MS / 10);
        CHECK_EQ(region_info_at(regions, left, &info), ERR_OK);
    }
    sim_cluster_forbid_relays(c);
    sim_cluster_cut_link(c, leader, late);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, late)), right, &info), ERR_OK);
    CHECK(bytes_equal(info.start, right));
    CHECK_EQ(drop(c, late, info.id), ERR_OK);
    sim_cluster_free(c);
}

TEST_MAIN()
