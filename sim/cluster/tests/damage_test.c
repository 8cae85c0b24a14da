/* Healing in whole nodes: beside a placement driver that has plans of its own, and after errors that may pass. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/test.h"
#include "decode/message.h"
#include "net/ask.h"
#include "net/method.h"
#include "proto/pdpb.h"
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

/* ---- Healing waits for evidence ---- */

static void note_end(struct sim_client_op *op)
{
    op->done = NULL;
}

/* Puts or gets a value that is too large for the cache of rows. Returns true if that succeeds within five seconds. */
static bool does(struct sim_cluster *c, enum sim_client_kind kind)
{
    static const uint8_t value[32 << 10];
    struct sim_client_op op = { .kind = kind,
                                .key = BYTES("k"),
                                .value = bytes_from(value, sizeof value),
                                .timeout_ns = 5 * SECOND,
                                .done = note_end };
    sim_client_send(sim_cluster_client(c, 0), &op);
    while (op.done != NULL)
        sim_cluster_run(c, 10 * MS);
    buf_free(&op.result);
    return op.outcome == SIM_CLIENT_DONE && (kind != SIM_CLIENT_GET || op.found);
}

static struct sim_cluster *filled(unsigned nodes)
{
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = nodes, .clients = 1 });
    sim_cluster_run(c, 10 * SECOND);
    CHECK(does(c, SIM_CLIENT_PUT));
    sim_cluster_run(c, 5 * SECOND);
    return c;
}

static void lose_file(struct sim_cluster *c, unsigned node)
{
    sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
    replicas_withhold(c, node, ERR_NOT_FOUND, /* families */ 0);
}

/* Waits until all is well again, frees the cluster, and returns the number of salvages. */
static unsigned salvages_at_end(struct sim_cluster *c, bool errors_pass)
{
    unsigned nodes = sim_cluster_config(c)->nodes, salvages = 0;
    const char *cause;
    sim_cluster_run(c, 40 * SECOND);
    for (unsigned i = 0; errors_pass && i < nodes; i++)
        replicas_withhold(c, i, ERR_OK, /* families */ 0);
    sim_cluster_run(c, 40 * SECOND);
    CHECK(does(c, SIM_CLIENT_GET));
    for (unsigned i = 0; i < nodes; i++) {
        CHECK(replicas_are_whole(c, i));
        salvages += storage_salvages(node_storage(sim_cluster_node(c, i)), &cause);
    }
    sim_cluster_free(c);
    return salvages;
}

TEST(a_leader_that_cannot_read_steps_aside_and_heals_only_if_that_lasts)
{
    for (unsigned lasts = 0; lasts < 2; lasts++) {
        struct sim_cluster *c = filled(3);
        unsigned leader;
        CHECK(replicas_find_system_leader(c, &leader));
        replicas_withhold(c, leader, ERR_NOT_FOUND, 1u << ENGINE_DEFAULT);
        CHECK(does(c, SIM_CLIENT_GET));
        CHECK(storage_is_in_doubt(node_storage(sim_cluster_node(c, leader)), NULL));
        if (!lasts)
            replicas_withhold(c, leader, ERR_OK, /* families */ 0);
        CHECK_EQ(salvages_at_end(c, /* errors_pass */ false), lasts);
    }
}

TEST(the_same_error_on_all_stores_changes_nothing)
{
    for (unsigned round = 0; round < 4; round++) {
        struct sim_cluster *c = filled(round < 2 ? 1 : 3);
        for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
            if (round % 2 == 0)
                replicas_withhold(c, i, ERR_NOT_FOUND, 1u << ENGINE_DEFAULT);
            else
                lose_file(c, i);
        CHECK(!does(c, SIM_CLIENT_GET));
        CHECK_EQ(salvages_at_end(c, /* errors_pass */ true), 0);
    }
}

TEST(two_stores_heal_from_the_third_unless_their_logs_cannot_bring_it_up_to_date)
{
    for (unsigned lags = 0; lags < 2; lags++) {
        struct sim_cluster *c = filled(3);
        sim_cluster_keep_down(c, 2);
        sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
        sim_cluster_run(c, 5 * SECOND);
        for (unsigned i = 0; i < (lags ? 400 : 1); i++)
            CHECK(does(c, SIM_CLIENT_PUT));
        sim_cluster_run(c, 10 * SECOND);
        lose_file(c, 0);
        lose_file(c, 1);
        sim_cluster_allow_restart(c, 2);
        CHECK_EQ(salvages_at_end(c, /* errors_pass */ lags), lags ? 0 : 2);
    }
}

struct question {
    struct net_ask ask;
    bool is_confirmed;
};

static void note_evidence(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct arena arena = { 0 };
    CHECK_EQ(rc, ERR_OK);
    const PbIntactReplicasResponse *m = PB_DECODE(IntactReplicasResponse, body, &arena, NULL);
    CHECK(m != NULL && m->intact.len == 1);
    container_of(ask, struct question, ask)->is_confirmed = m->intact.data[0];
    ask->done = NULL;
    arena_free(&arena);
}

/* Asks the node for evidence about region 1, as a store does that has all of its log. */
static bool confirms(struct sim_cluster *c, unsigned node, const uint8_t *cluster_id)
{
    struct region_info info;
    struct buf body = { 0 };
    CHECK_EQ(region_info(node_regions(sim_cluster_node(c, node)), 1, &info), ERR_OK);
    PbDoubtedReplica *replica = PB(DoubtedReplica, .region = 1, .conf_ver = info.conf_ver,
                                   .version = info.version, .end = to_pb(info.end));
    PB_ENCODE(&body, PB(IntactReplicasRequest, .replicas = &replica, .n_replicas = 1,
                        .cluster_id = to_pb(bytes_from(cluster_id, STORAGE_CLUSTER_ID))));
    struct question q = { .ask = { .address = sim_cluster_address(c, node),
                                   .method = NET_INTACT_REPLICAS,
                                   .body = buf_bytes(&body),
                                   .timeout_ns = SECOND,
                                   .done = note_evidence } };
    net_ask(sim_cluster_client_env(c, 0), &q.ask);
    while (q.ask.done != NULL)
        sim_cluster_run(c, MS);
    sim_cluster_run(c, 10 * MS); /* closes the connection */
    buf_free(&body);
    return q.is_confirmed;
}

TEST(only_an_intact_replica_of_the_same_cluster_is_evidence)
{
    struct sim_cluster *c = filled(3);
    struct storage *store = node_storage(sim_cluster_node(c, 0));
    const struct storage_ident ident = *storage_ident(store);
    CHECK(confirms(c, 0, ident.cluster_id));
    CHECK(!confirms(c, 0, (const uint8_t[STORAGE_CLUSTER_ID]){ 0 }));
    for (unsigned i = 1; i < 3; i++) { /* so that the replica cannot heal */
        sim_cluster_keep_down(c, i);
        sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
    }
    CHECK_EQ(engine_mem_damage(storage_engine(store), ENGINE_DEFAULT, bytes_from("\0\0\0\1k", 5),
                               bytes_from("\0\0\0\1l", 5), NULL),
             ERR_OK);
    struct buf value = { 0 };
    CHECK(storage_get_raw(store, 1, BYTES("k"), &value, NULL) != ERR_OK);
    buf_free(&value);
    CHECK(storage_has_met_damage(store) && !confirms(c, 0, ident.cluster_id));
    sim_cluster_run(c, 30 * SECOND); /* the node restarts, and salvages its other rows */
    store = node_storage(sim_cluster_node(c, 0));
    CHECK(storage_has_holes(store) && !storage_has_met_damage(store));
    CHECK(!storage_is_in_doubt(store, NULL) && !confirms(c, 0, ident.cluster_id));
    sim_cluster_free(c);
}

TEST(a_single_node_refuses_only_the_writes_that_need_an_unreadable_row)
{
    struct sim_cluster *c = filled(1);
    uint64_t starts = sim_cluster_counts(c)->starts;
    replicas_withhold(c, 0, ERR_NOT_FOUND, 1u << ENGINE_CAS);
    CHECK(!does(c, SIM_CLIENT_CAS));
    CHECK(does(c, SIM_CLIENT_PUT) && does(c, SIM_CLIENT_GET));
    CHECK_EQ(sim_cluster_counts(c)->starts, starts);
    /* a start must not apply the refused write */
    sim_cluster_crash(c, 0, SIM_CRASH_LOSE, SECOND);
    replicas_withhold(c, 0, ERR_OK, /* families */ 0);
    sim_cluster_run(c, 10 * SECOND);
    CHECK(does(c, SIM_CLIENT_CAS));
    CHECK_EQ(salvages_at_end(c, /* errors_pass */ true), 0);
}

/* ---- Old files ---- */

static struct env *env_of(struct sim_cluster *c, unsigned node)
{
    return sim_world_env(sim_cluster_world(c, node));
}

/* Makes or removes a directory, restarts the node, and waits. */
static void restart_with(struct sim_cluster *c, unsigned node, const char *dir, bool exists)
{
    CHECK_EQ((exists ? env_mkdir : env_remove)(env_of(c, node), dir, NULL), ERR_OK);
    CHECK_EQ(env_dir_sync(env_of(c, node), "/store/db", NULL), ERR_OK);
    sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 20 * SECOND);
}

static bool has_dir(struct sim_cluster *c, unsigned node, const char *dir)
{
    bool is_dir;
    uint64_t size;
    return env_stat(env_of(c, node), dir, &is_dir, &size, NULL) == ERR_OK;
}

TEST(a_store_that_was_down_during_an_accepted_loss_keeps_its_old_files)
{
    for (unsigned has_loss = 0; has_loss < 2; has_loss++) {
        struct sim_cluster *c = filled(3);
        sim_cluster_keep_down(c, 2);
        restart_with(c, 2, "/store/db/damaged-1", /* exists */ true);
        if (has_loss) { /* and its operator has cleaned up */
            restart_with(c, 0, "/store/db/kept-0", /* exists */ true);
            restart_with(c, 0, "/store/db/kept-0", /* exists */ false);
        }
        sim_cluster_allow_restart(c, 2);
        sim_cluster_run(c, 60 * SECOND);
        CHECK(!has_dir(c, 2, "/store/db/damaged-1"));
        CHECK_EQ(has_dir(c, 2, "/store/db/kept-1"), has_loss);
        sim_cluster_free(c);
    }
}

TEST_MAIN()
