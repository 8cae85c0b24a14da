/* A store that was forgotten during a full stop still runs an earlier program. Here it is a stand-in with the address
 * and the identity of a real store, which does its worst: it answers each hello with an error that ends a node. */
#include "sim_cluster/cluster.h"

#include "base/pb.h"
#include "base/test.h"
#include "net/peers.h"
#include "net/rpc.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/namespace_fixture.inc"

enum { FORGOTTEN = 2, NODES };

struct stand_in {
    unsigned hellos, refusals;
    err_t code; /* of the last refusal */
};

static err_t refuse_for_good(void *user, const struct net_store_hello *hello, struct err *e)
{
    CHECK_EQ(hello->version, STORAGE_VERSION);
    ((struct stand_in *)user)->hellos++;
    return err_set(e, ERR_DATA_LOSS, "your directory is an older copy");
}

static void note_refusal(void *user, uint64_t store, err_t rc, struct bytes why)
{
    struct stand_in *s = user;
    (void)store, (void)why;
    s->refusals++;
    s->code = rc;
}

/* Runs the stand-in for some seconds, and returns how many of the other stores still run. */
static unsigned run_beside(const char *identity, uint32_t version, struct stand_in *s)
{
    struct sim_cluster *c = start_cluster(/* seed */ 1, NODES, /* clients */ 1, "strong");
    struct storage *store = node_storage(sim_cluster_node(c, FORGOTTEN));
    struct storage_ident ident = *storage_ident(store);
    uint8_t starts[STORAGE_STARTS_MAX];
    struct net_peers_config from = {
        .cluster_id = bytes_from(ident.cluster_id, sizeof ident.cluster_id),
        .node_id = ident.store_id,
        .incarnation = ident.incarnation,
        .starts = bytes_from(starts, storage_starts_encode(storage_starts(store), starts)),
        .identity = identity,
        .version = version,
        .refused = note_refusal,
        .user = s,
    };
    struct net_server_config to = { .address = sim_cluster_address(c, FORGOTTEN),
                                    .limits = { .frame_max = 1 << 20,
                                                .connections_max = 16,
                                                .inflight_max = 16,
                                                .inflight_bytes_max = 1 << 20,
                                                .backlog_max = 1 << 20,
                                                .hello_ms = 1000,
                                                .idle_ms = 1000,
                                                .slow_ms = 1000 },
                                    .cluster_id = from.cluster_id,
                                    .node_id = from.node_id,
                                    .identity = identity,
                                    .version = version,
                                    .check_store = refuse_for_good,
                                    .check_store_user = s };
    struct net_server *server;
    struct net_peers *peers;
    struct err e = { 0 };
    unsigned running = 0;
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_keep_down(c, i);
    sim_cluster_crash(c, FORGOTTEN, SIM_CRASH_KILL, /* max_ns */ 0);
    sim_cluster_run(c, SECOND);
    CHECK_OK(net_server_open(sim_cluster_client_env(c, 0), /* log */ NULL, &to, &server, &e), e);
    CHECK_OK(net_peers_open(sim_cluster_client_env(c, 0), /* log */ NULL, &from, &peers, &e), e);
    for (unsigned i = 0; i < FORGOTTEN; i++) {
        net_peers_set_address(peers, i + 1, sim_cluster_address(c, i));
        net_peers_connect(peers, i + 1);
    }
    sim_cluster_run(c, 15 * SECOND);
    net_peers_close(peers);
    net_server_close(server);
    sim_cluster_run(c, SECOND);
    for (unsigned i = 0; i < FORGOTTEN; i++)
        running += sim_cluster_is_up(c, i);
    if (running == FORGOTTEN)
        create_namespace(c, NS + 1, "later", "strong");
    sim_cluster_free(c);
    return running;
}

TEST(a_store_with_an_earlier_program_is_refused_and_cannot_stop_the_others)
{
    const char *const identities[] = { "flotilla/0.1.0", "flotilla/0.6.0", "flotilla/0.7.0" };
    for (size_t i = 0; i < sizeof identities / sizeof *identities; i++) {
        struct stand_in s = { 0 };
        CHECK_EQ(run_beside(identities[i], /* version */ 0, &s), FORGOTTEN);
        CHECK(s.hellos > 0 && s.refusals >= FORGOTTEN);
        CHECK_EQ(s.code, ERR_UPGRADE_REQUIRED);
    }
}

TEST(the_same_store_with_this_program_is_accepted_and_believed)
{
    struct stand_in s = { 0 };
    CHECK(run_beside("flotilla/test", STORAGE_VERSION, &s) < FORGOTTEN);
    CHECK_EQ(s.refusals, 0);
}

TEST_MAIN()
