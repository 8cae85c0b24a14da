/* The cluster version of a new cluster. */
#include "sim_cluster/cluster.h"

#include "base/duration.h"
#include "base/test.h"
#include "pd/version.h"
#include "command.h"
#include "storage/store.h"

/* nodes: LATE is an initial store that stops before the first election; JOINER joins meanwhile */
enum { LATE = 2, JOINER = 3, NODES };

/* Returns the cluster version. Only the PD leader knows it: pd_version() returns 0 on all other stores. */
static uint32_t cluster_version(struct sim_cluster *c)
{
    uint32_t version = 0;
    for (unsigned i = 0; i < NODES; i++)
        if (sim_cluster_is_up(c, i))
            version += pd_version(node_pd(sim_cluster_node(c, i)));
    return version;
}

/* A node joins while one of the initial stores has sent no heartbeat yet. The cluster has the newest version
 * without that store. */
TEST(versions_of_a_new_cluster_do_not_depend_on_the_order_of_starts)
{
    struct err e = { 0 };
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){
        .seed = 1, .nodes = NODES, .joiners = 1, .clients = 1, .log = LOGGER_INFO });
    sim_cluster_keep_down(c, LATE);
    for (unsigned i = 0; i < NODES; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, SECOND / 2);
    sim_cluster_crash(c, LATE, SIM_CRASH_KILL, /* max_ns */ 0);
    for (int s = 0; s < 60 && !sim_cluster_is_up(c, JOINER); s++)
        sim_cluster_run(c, SECOND);
    CHECK(sim_cluster_is_up(c, JOINER));
    CHECK_EQ(cluster_version(c), STORAGE_VERSION);
    sim_cluster_free(c);
}

/* Returns the result of a command that the last node gets `delay` after all nodes have started for the first time. */
static err_t run_at_the_start(unsigned nodes, uint64_t delay, const char *name)
{
    struct err e = { 0 };
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = nodes, .clients = 1 });
    for (unsigned i = 0; i < nodes; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, delay);
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "name", "anna");
    value_set_text(arguments, "mode", "txn");
    struct sim_command *command = sim_command_start(c, nodes - 1, name, arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(c, MS);
    err_t rc = command->rc;
    sim_command_free(command);
    sim_cluster_free(c);
    return rc;
}

/* A new cluster elects a PD leader, which saves the cluster's version. */
TEST(commands_wait_out_the_first_start)
{
    for (unsigned nodes = 1; nodes <= 3; nodes += 2)
        for (uint64_t delay = 0; delay < 2 * SECOND; delay = 4 * delay + MS) {
            CHECK_EQ(run_at_the_start(nodes, delay, "user.create"), ERR_OK);
            CHECK_EQ(run_at_the_start(nodes, delay, "namespace.create"), ERR_OK);
            CHECK_EQ(run_at_the_start(nodes, delay, "namespace.drop"), ERR_NOT_FOUND);
            CHECK_EQ(run_at_the_start(nodes, delay, "policy.resume"), ERR_OK);
        }
}

TEST_MAIN()
