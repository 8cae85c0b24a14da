/* Most stores lose their disks, and start again with unchanged configs. The old stores have the last copies of data.
 * The empty ones wait for those that they know of. If they know none, the two sides must not exchange anything. */
#include "sim_cluster/cluster.h"

#include "base/duration.h"
#include "base/test.h"
#include "env/env_ops.h"
#include "pd/pd.h"
#include "region/region.h"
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

struct scene {
    struct sim_cluster *c;
    FILE *file;
    char *log;
    size_t len;
};

/* Starts all nodes, writes the key "old", stops them, and gives the nodes `emptied` new disks. */
static void lose_disks(struct scene *s, const char *all, unsigned joiners, const char *emptied)
{
    s->file = open_memstream(&s->log, &s->len);
    s->c = sim_cluster_new(&(struct sim_cluster_config){ .seed = strlen(all),
                                                         .nodes = (unsigned)strlen(all),
                                                         .joiners = joiners,
                                                         .clients = 1,
                                                         .trace = s->file,
                                                         .log = LOGGER_WARN });
    start(s->c, all);
    sim_cluster_run(s->c, 15 * SECOND);
    put(s->c, "old");
    stop(s->c, all);
    for (const char *at = emptied; *at != '\0'; at++)
        sim_cluster_replace_disk(s->c, *at - '0');
}

static void check_log(struct scene *s, const char *text)
{
    CHECK(fflush(s->file) == 0);
    CHECK_CONTAINS(s->log, text);
}

static void scene_free(struct scene *s)
{
    sim_cluster_free(s->c);
    fclose(s->file);
    free(s->log);
}

/* Returns true if one of the running nodes has an entry in the log of region 1. */
static bool have_entries(struct sim_cluster *c, const char *nodes)
{
    struct region_info system;
    for (const char *at = nodes; *at != '\0'; at++) {
        CHECK_EQ(region_info(node_regions(sim_cluster_node(c, *at - '0')), REGION_SYSTEM, &system),
                 ERR_OK);
        if (system.last > 0)
            return true;
    }
    return false;
}

static void check_empty_stores_wait(const char *all, const char *emptied, const char *kept)
{
    struct scene s = { 0 };
    lose_disks(&s, all, /* joiners */ 0, emptied);
    start(s.c, emptied);
    CHECK(!have_entries(s.c, emptied));
    check_log(&s, "this store is empty, and store 1 may have the data");
    start(s.c, kept);
    for (const char *at = emptied; *at != '\0'; at++)
        CHECK(!sim_cluster_is_up(s.c, *at - '0'));
    CHECK(copies(s.c, kept, "old") > 0);
    scene_free(&s);
}

TEST(empty_stores_wait_for_a_listed_store_that_may_have_the_data)
{
    check_empty_stores_wait("012", "12", "0");
    check_empty_stores_wait("01234", "123", "04");
}

/* Without its file STORES, the old store takes the new directories for the first ones. It finds out as PD leader. */
TEST(empty_stores_leave_the_election_to_a_store_that_has_entries)
{
    struct scene s = { 0 };
    lose_disks(&s, "012", /* joiners */ 0, "12");
    CHECK_EQ(sim_disk_remove_name(sim_cluster_disk(s.c, 0), "/store/STORES"), ERR_OK);
    start(s.c, "12");
    start(s.c, "0");
    CHECK_EQ(copies(s.c, "0", "old"), 1);
    check_log(&s, "is registered with another data directory");
    scene_free(&s);
}

/* The third store has joined, so the list does not have it. */
TEST(founding_of_all_listed_stores_leaves_an_old_store_alone)
{
    for (unsigned restarts = 0; restarts < 3; restarts++) {
        struct scene s = { 0 };
        lose_disks(&s, "012", /* joiners */ 1, "01");
        start(s.c, "01");
        put(s.c, "new");
        for (unsigned i = 0; i < restarts; i++) { /* the new side gets the greater term */
            stop(s.c, "01");
            start(s.c, "01");
        }
        start(s.c, "2");
        sim_cluster_run(s.c, 30 * SECOND);
        CHECK(copies(s.c, "2", "old") == 1 && copies(s.c, "2", "new") == 0);
        CHECK(copies(s.c, "01", "old") == 0 && copies(s.c, "01", "new") == 2);
        check_log(&s,
                  "it refuses us: the cluster was founded twice, with two directories of store 1: "
                  "keep them, and see docs/reference/troubleshooting.md");
        check_log(&s, "another cluster keeps calling this node");
        scene_free(&s);
    }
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

/* Starts the stores. Returns true if their PD leader gets heartbeats of the gateway. */
static bool accept_gateway(struct sim_cluster *c)
{
    static struct env_ops ops;
    struct err e = { 0 };
    struct pd_view view;
    for (unsigned i = 0; i < GATEWAY; i++) {
        CHECK_OK(sim_cluster_start(c, i, &e), e);
        struct env *env = sim_world_env(sim_cluster_world(c, i));
        plain_ops = env->ops;
        ops = *plain_ops;
        ops.stream_peer = peer_with_certificate;
        env->ops = &ops;
    }
    sim_cluster_run(c, 30 * SECOND);
    for (unsigned i = 0; pd_get_view(node_pd(sim_cluster_node(c, i)), &view, NULL) != ERR_OK; i++)
        CHECK(i + 1 < GATEWAY);
    for (size_t i = 0; i < view.store_count; i++)
        if (strcmp(view.stores[i].state, "gateway") == 0 && view.stores[i].heartbeat_age_ms < 3000)
            return true;
    return false;
}

TEST(founding_of_new_disks_refuses_an_old_gateway)
{
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = 4, .joiners = 1, .clients = 1 });
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    start(c, "0123");
    sim_world_set_host(sim_cluster_world(c, GATEWAY), GATEWAY_HOST);
    stop(c, "012");
    CHECK(accept_gateway(c));
    stop(c, "012");
    for (unsigned i = 0; i < GATEWAY; i++)
        sim_cluster_replace_disk(c, i);
    CHECK(!accept_gateway(c));
    CHECK(sim_cluster_is_up(c, GATEWAY));
    sim_cluster_free(c);
}

TEST_MAIN()
