/* Healing beside a placement driver that has plans of its own. */
#include "sim_cluster/cluster.h"

#include "base/duration.h"
#include "base/test.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/damage.h"
#include "storage/engine_mem.h"

TEST(a_learner_that_nobody_wants_heals_three_damaged_voters)
{
    enum { NODES = 4 };
    const struct bytes key = bytes_from("\0\0\0\1m", 5), end = bytes_from("\0\0\0\1n", 5);
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = NODES, .joiners = 1, .clients = 1 });
    struct region_info info;
    struct err e = { 0 };
    unsigned leader, learner, voters = 0;
    char why[200] = "";
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_OK(sim_cluster_start(c, i, &e), e);
        sim_cluster_run(c, 5 * SECOND);
    }
    sim_cluster_run(c, 30 * SECOND);
    CHECK(replicas_find_leader(c, key, &leader) && replicas_add_learner(c, key, leader, &learner));
    for (unsigned ms = 0;
         region_info_at(node_regions(sim_cluster_node(c, learner)), key, &info) != ERR_OK; ms++) {
        CHECK(ms < 10000);
        sim_cluster_run(c, MS);
    }
    for (unsigned i = 0; i < NODES; i++) {
        struct engine *engine = storage_engine(node_storage(sim_cluster_node(c, i)));
        if (i != learner)
            CHECK_OK(engine_mem_damage(engine, ENGINE_DEFAULT, key, end, &e), e);
        CHECK_EQ(replicas_are_whole(c, i), i == learner);
    }
    sim_cluster_run(c, 120 * SECOND);
    for (unsigned i = 0; i < 100 && !replicas_agree(c, why, sizeof why); i++)
        sim_cluster_run(c, 100 * MS);
    if (!replicas_agree(c, why, sizeof why))
        fail_msg("%s", why);
    CHECK(replicas_find_leader(c, key, &leader));
    CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, leader)), key, &info), ERR_OK);
    for (unsigned i = 0; i < info.peer_count; i++)
        voters += info.peers[i].voter;
    CHECK_EQ(voters, 3);
    sim_cluster_free(c);
}

TEST_MAIN()
