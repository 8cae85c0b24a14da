/* Nodes restart with new addresses and must find each other again. The config of a node names no other nodes, except
 * some in `cluster.join`, which it asks for the addresses of the rest. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/test.h"
#include "pd/pd.h"

enum { STORES = 3, FOURTH = STORES, WAIT_S = 60 };

/* Starts three stores. If `fourth` is not NULL, starts a fourth node with this role, which joins them. `log` receives
 * the log messages; NULL: they are discarded. If the environment variable TRACE is set, they go to stderr instead. */
static struct sim_cluster *start(uint64_t seed, const char *fourth, FILE *log)
{
    struct err e = { 0 };
    unsigned nodes = fourth != NULL ? STORES + 1 : STORES;
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = seed,
                                      .nodes = nodes,
                                      .joiners = nodes - STORES,
                                      .clients = 1,
                                      .trace = getenv("TRACE") != NULL ? stderr : log,
                                      .log = LOGGER_INFO });
    if (fourth != NULL)
        strcpy(sim_cluster_node_config(c, FOURTH)->role, fourth);
    for (unsigned i = 0; i < nodes; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    return c;
}

/* Returns true if the PD leader has a recent heartbeat from node `i`, with the address in the node's config. */
static bool is_known(struct sim_cluster *c, unsigned i)
{
    struct pd_view view;
    for (unsigned k = 0; k < STORES; k++) {
        if (!sim_cluster_is_up(c, k) ||
            pd_get_view(node_pd(sim_cluster_node(c, k)), &view, NULL) != ERR_OK)
            continue;
        for (size_t s = 0; s < view.store_count; s++)
            if (strcmp(view.stores[s].address, sim_cluster_address(c, i)) == 0 &&
                view.stores[s].heartbeat_age_ms < 3000)
                return true;
    }
    return false;
}

/* Waits until the PD leader has recent heartbeats from nodes `first` to `end` - 1. */
static void wait_until_known(struct sim_cluster *c, unsigned first, unsigned end)
{
    for (unsigned i = first; i < end; i++) {
        int waited_s = 0;
        for (; waited_s < WAIT_S && !is_known(c, i); waited_s++)
            sim_cluster_run(c, SECOND);
        CHECK(waited_s < WAIT_S);
    }
}

static void stop_all(struct sim_cluster *c)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        sim_cluster_keep_down(c, i);
        sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
    }
    sim_cluster_run(c, 5 * SECOND);
}

/* Starts node `i` with the new address 10.9.0.<i + 1>:7800. The only addresses of other nodes in its config are those
 * in `join`. */
static void start_elsewhere(struct sim_cluster *c, unsigned i, const char *join)
{
    struct config *o = sim_cluster_node_config(c, i);
    struct err e = { 0 };
    snprintf(o->address, sizeof o->address, "10.9.0.%u:7800", i + 1);
    snprintf(o->cluster.join, sizeof o->cluster.join, "%s", join);
    o->cluster.count = 0;
    sim_cluster_allow_restart(c, i);
    CHECK_OK(sim_cluster_start(c, i, &e), e);
}

/* Marks the operation as ended: put() waits until its `client` is NULL. */
static void request_done(struct sim_client_op *op)
{
    op->done = NULL;
}

/* Writes a key through the client, and checks that this succeeds. */
static void put(struct sim_cluster *c, struct sim_client *client)
{
    static struct sim_client_op op; /* static, because the client uses it until the put has ended */
    op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                 .key = BYTES("key"),
                                 .value = BYTES("value"),
                                 .timeout_ns = 30 * SECOND,
                                 .done = request_done };
    sim_client_send(client, &op);
    for (int s = 0; s < WAIT_S && op.done != NULL; s++)
        sim_cluster_run(c, SECOND);
    CHECK(op.done == NULL);
    CHECK_EQ(op.outcome, SIM_CLIENT_DONE);
}

TEST(addresses_of_all_stores_change_at_once)
{
    struct sim_cluster *c = start(/* seed */ 1, /* fourth */ NULL, /* log */ NULL);
    wait_until_known(c, 0, STORES);
    stop_all(c);
    for (unsigned i = 0; i < STORES; i++)
        start_elsewhere(c, i, "10.9.0.1:7800");
    wait_until_known(c, 0, STORES);
    sim_cluster_free(c);
}

/* All nodes may have the same `cluster.join`, with their own address in it. There may be blanks after the commas. */
TEST(addresses_are_found_with_one_list_for_all_nodes)
{
    struct sim_cluster *c = start(/* seed */ 2, /* fourth */ NULL, /* log */ NULL);
    wait_until_known(c, 0, STORES);
    stop_all(c);
    start_elsewhere(c, 1, "10.9.0.2:7800, 10.9.0.3:7800, 10.9.0.1:7800");
    start_elsewhere(c, 2, "10.9.0.3:7800, 10.9.0.1:7800, 10.9.0.2:7800");
    wait_until_known(c, 1, STORES);
    start_elsewhere(c, 0, "10.9.0.1:7800, 10.9.0.2:7800, 10.9.0.3:7800");
    wait_until_known(c, 0, STORES);
    sim_cluster_free(c);
}

TEST(addresses_change_while_a_gateway_is_down)
{
    struct sim_cluster *c = start(/* seed */ 3, /* fourth */ "gateway", /* log */ NULL);
    const char *address = "10.9.0.4:7800"; /* of the gateway, after start_elsewhere() */
    wait_until_known(c, 0, STORES + 1);
    stop_all(c);
    for (unsigned i = 0; i < STORES; i++)
        start_elsewhere(c, i, "10.9.0.1:7800");
    wait_until_known(c, 0, STORES);
    start_elsewhere(c, FOURTH, "10.9.0.2:7800");
    wait_until_known(c, FOURTH, FOURTH + 1);
    struct sim_client *client =
        sim_client_new(sim_cluster_client_env(c, 0), /* seed */ 1, &address, /* count */ 1);
    put(c, client);
    sim_client_free(client);
    sim_cluster_free(c);
}

/* Returns the node of the PD leader. */
static unsigned pd_leader(struct sim_cluster *c)
{
    for (int s = 0; s < WAIT_S; s++) {
        for (unsigned i = 0; i < STORES; i++)
            if (sim_cluster_is_up(c, i) && pd_is_leader(node_pd(sim_cluster_node(c, i))))
                return i;
        sim_cluster_run(c, SECOND);
    }
    fail_msg("there is no PD leader");
    return 0;
}

static void stop(struct sim_cluster *c, unsigned i)
{
    sim_cluster_keep_down(c, i);
    sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 5 * SECOND);
}

/* A store restarts with a new address. It knows only the old addresses of the others. The PD leader has a new address
 * too. The store finds the PD leader through the only store that has kept its address. */
TEST(addresses_of_a_store_and_the_pd_leader_change)
{
    struct sim_cluster *c = start(/* seed */ 5, /* fourth */ "store", /* log */ NULL);
    struct err e = { 0 };
    wait_until_known(c, 0, STORES + 1);
    stop(c, FOURTH);
    /* while the fourth store is down, all others but the PD leader get new addresses */
    unsigned unmoved = pd_leader(c);
    for (unsigned i = 0; i < STORES; i++) {
        if (i == unmoved)
            continue;
        stop(c, i);
        start_elsewhere(c, i, "");
        wait_until_known(c, i, i + 1);
    }
    /* one of the moved stores becomes the PD leader, and the former one comes back with its old address */
    stop(c, unmoved);
    CHECK(pd_leader(c) != unmoved);
    sim_cluster_allow_restart(c, unmoved);
    CHECK_OK(sim_cluster_start(c, unmoved, &e), e);
    wait_until_known(c, unmoved, unmoved + 1);
    CHECK(pd_leader(c) != unmoved);
    start_elsewhere(c, FOURTH, "");
    wait_until_known(c, FOURTH, FOURTH + 1);
    sim_cluster_free(c);
}

/* Store 2 is dead, and store 3 restarts with the address that store 2 had. Store 1 still tries to reach store 2 at that
 * address. This must not break the connection between stores 1 and 3. (Store N runs on node N - 1.) */
TEST(addresses_of_a_dead_store_may_be_used_by_another)
{
    char *log = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&log, &len);
    struct sim_cluster *c = start(/* seed */ 6, /* fourth */ NULL, file);
    struct err e = { 0 };
    wait_until_known(c, 0, STORES);
    stop(c, 1);
    stop(c, 2);
    struct config *o = sim_cluster_node_config(c, 2);
    strcpy(o->address, sim_cluster_address(c, 1));
    o->cluster.count = 0;
    sim_cluster_allow_restart(c, 2);
    CHECK_OK(sim_cluster_start(c, 2, &e), e);
    wait_until_known(c, 2, 3);
    CHECK(fflush(file) == 0);
    size_t log_len_before = len;
    sim_cluster_run(c, WAIT_S * SECOND);
    CHECK(fflush(file) == 0);
    /* a broken connection would have been replaced by a new one */
    CHECK(strstr(log + log_len_before, "connected to a store") == NULL);
    sim_cluster_free(c);
    fclose(file);
    free(log);
}

/* An address in `cluster.join` may now belong to a node of another cluster, whose stores have the same ids. That node
 * must be refused. Otherwise the addresses of its cluster would replace the right ones. */
TEST(addresses_of_another_cluster_are_refused)
{
    char *log = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&log, &len);
    struct sim_cluster *c = start(/* seed */ 4, /* fourth */ NULL, file);
    wait_until_known(c, 0, STORES);
    stop_all(c);
    /* The third node gets a new disk, and the id of another cluster. The second node is told to join only it. */
    struct config *o = sim_cluster_node_config(c, 2);
    memset(o->init.cluster_id, 'f', 32);
    sim_cluster_replace_disk(c, 2);
    start_elsewhere(c, 2, "");
    start_elsewhere(c, 1, "10.9.0.3:7800");
    sim_cluster_run(c, WAIT_S * SECOND);
    CHECK(!is_known(c, 1));
    CHECK(fflush(file) == 0);
    CHECK_CONTAINS(log, "no node of this cluster was reached through cluster.join");
    CHECK_CONTAINS(log, "from 10.9.0.3:7800: this node belongs to another cluster");
    /* If the first address in cluster.join belongs to another cluster, a node tries the next one. */
    sim_cluster_crash(c, 1, SIM_CRASH_KILL, 100 * SECOND);
    start_elsewhere(c, 0, "10.9.0.3:7800,10.9.0.2:7800");
    start_elsewhere(c, 1, "10.9.0.3:7800,10.9.0.1:7800");
    wait_until_known(c, 0, 2);
    sim_cluster_free(c);
    fclose(file);
    free(log);
}

TEST_MAIN()
