/* Most stores lose their disks, and found the cluster again from unchanged configs. The old stores have the last copies
 * of the data: the two sides must not exchange anything, and no store may end. */
#include "sim_cluster/cluster.h"

#include "base/duration.h"
#include "base/test.h"
#include "env/env_ops.h"
#include "pd/pd.h"
#include "storage/store.h"

/* A set of nodes is a text with their numbers: "02". */
static void start(struct sim_cluster *c, const char *nodes)
{
    struct err e = { 0 };
    for (const char *at = nodes; *at != '\0'; at++) {
        CHECK_OK(sim_cluster_start(c, *at - '0', &e), e);
        sim_cluster_keep_down(c, *at - '0');
    }
    sim_cluster_run(c, 15 * SECOND);
}

static void stop(struct sim_cluster *c, const char *nodes)
{
    for (const char *at = nodes; *at != '\0'; at++)
        sim_cluster_crash(c, *at - '0', SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 5 * SECOND);
}

static void request_done(struct sim_client_op *op)
{
    op->done = NULL;
}

static void put(struct sim_cluster *c, const char *key)
{
    struct sim_client_op op = { .kind = SIM_CLIENT_PUT,
                                .key = BYTES(key),
                                .value = BYTES("value"),
                                .timeout_ns = 30 * SECOND,
                                .done = request_done };
    sim_client_send(sim_cluster_client(c, 0), &op);
    while (op.done != NULL)
        sim_cluster_run(c, SECOND);
    CHECK_EQ(op.outcome, SIM_CLIENT_DONE);
    sim_cluster_run(c, 2 * SECOND);
}

/* Returns how many of the nodes have the key. All must be running. */
static unsigned copies(struct sim_cluster *c, const char *nodes, const char *key)
{
    struct buf value = { 0 };
    unsigned count = 0;
    for (const char *at = nodes; *at != '\0'; at++) {
        CHECK(sim_cluster_is_up(c, *at - '0'));
        struct storage *store = node_storage(sim_cluster_node(c, *at - '0'));
        count += storage_get_raw(store, /* ns */ 1, BYTES(key), &value, NULL) == ERR_OK;
    }
    buf_free(&value);
    return count;
}

/* The nodes `first` found the cluster. Then `second` do, with new disks. Then `kept`, the others, return. */
static void check_two_foundings(const char *first, const char *second, const char *kept,
                                unsigned restarts)
{
    char *log = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&log, &len);
    unsigned nodes = (unsigned)(strlen(second) + strlen(kept));
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){ .seed = nodes + restarts,
                                                                          .nodes = nodes,
                                                                          .clients = 1,
                                                                          .trace = file,
                                                                          .log = LOGGER_WARN });
    for (unsigned i = 0; i < nodes; i++)
        sim_cluster_keep_down(c, i);
    start(c, first);
    put(c, "old");
    unsigned last_copies = copies(c, kept, "old");
    CHECK(last_copies > 0);
    stop(c, first);
    for (const char *at = second; *at != '\0'; at++)
        sim_cluster_replace_disk(c, *at - '0');
    start(c, second);
    put(c, "new");
    for (unsigned i = 0; i < restarts; i++) { /* the new side gets the greater term */
        stop(c, second);
        start(c, second);
    }
    start(c, kept);
    sim_cluster_run(c, 30 * SECOND);
    CHECK_EQ(copies(c, kept, "old"), last_copies);
    CHECK_EQ(copies(c, kept, "new"), 0);
    CHECK_EQ(copies(c, second, "old"), 0);
    CHECK_EQ(copies(c, second, "new"), strlen(second));
    CHECK(fflush(file) == 0);
    CHECK_CONTAINS(log,
                   "it refuses us: the cluster was founded twice, with two directories of store 2: "
                   "keep them, and see docs/reference/troubleshooting.md");
    CHECK_CONTAINS(log, "another cluster keeps calling this node");
    sim_cluster_free(c);
    fclose(file);
    free(log);
}

TEST(founding_of_two_new_disks_leaves_the_last_old_store_alone)
{
    for (unsigned restarts = 0; restarts < 3; restarts++)
        check_two_foundings("012", "12", "0", restarts);
}

TEST(founding_of_three_new_disks_leaves_two_old_stores_alone)
{
    check_two_foundings("01234", "123", "04", /* restarts */ 1);
}

/* The first and the third store know nothing of each other's directories. They differ only about the second. */
TEST(founding_with_a_store_that_had_never_started_is_refused)
{
    check_two_foundings("01", "12", "0", /* restarts */ 1);
}

enum { GATEWAY = 3 };
#define GATEWAY_HOST "10.0.0.4"
static const struct env_ops *plain_ops;

/* Replaces env_stream_peer(): the gateway seems to have the certificate of a gateway. */
static void peer_with_certificate(struct env_stream *stream, struct env_peer *ret)
{
    plain_ops->stream_peer(stream, ret);
    ret->is_gateway = bytes_starts_with(BYTES(ret->address), BYTES(GATEWAY_HOST));
}

/* Starts the stores 1 and 2. Returns true if their PD leader gets heartbeats of the gateway. */
static bool accept_gateway(struct sim_cluster *c)
{
    static struct env_ops ops;
    struct err e = { 0 };
    struct pd_view view;
    for (unsigned i = 1; i <= 2; i++) {
        CHECK_OK(sim_cluster_start(c, i, &e), e);
        struct env *env = sim_world_env(sim_cluster_world(c, i));
        plain_ops = env->ops;
        ops = *plain_ops;
        ops.stream_peer = peer_with_certificate;
        env->ops = &ops;
    }
    sim_cluster_run(c, 30 * SECOND);
    if (pd_get_view(node_pd(sim_cluster_node(c, 1)), &view, NULL) != ERR_OK)
        CHECK_OK(pd_get_view(node_pd(sim_cluster_node(c, 2)), &view, &e), e);
    for (size_t i = 0; i < view.store_count; i++)
        if (strcmp(view.stores[i].state, "gateway") == 0 && view.stores[i].heartbeat_age_ms < 3000)
            return true;
    return false;
}

TEST(founding_of_two_new_disks_refuses_an_old_gateway)
{
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = 4, .joiners = 1, .clients = 1 });
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    start(c, "0123");
    sim_world_set_host(sim_cluster_world(c, GATEWAY), GATEWAY_HOST);
    stop(c, "012");
    CHECK(accept_gateway(c));
    stop(c, "12");
    sim_cluster_replace_disk(c, 1);
    sim_cluster_replace_disk(c, 2);
    CHECK(!accept_gateway(c));
    CHECK(sim_cluster_is_up(c, GATEWAY));
    sim_cluster_free(c);
}

TEST_MAIN()
