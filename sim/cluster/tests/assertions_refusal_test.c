/* Assertions that a gateway or a leader must refuse: the caller gets the reason, and nothing is stored. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/peers.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/assertions_fixture.inc"

enum { GATEWAY = NODES };

/* Checks that the cluster has `expected` assertions about the subject "s". */
static void check_stored(struct sim_cluster *c, unsigned expected)
{
    uint64_t newest = 0;
    sim_cluster_run(c, 5 * SECOND); /* time for a write that is still under way */
    CHECK_EQ(count_by_subject(c, GATEWAY, "s", &newest), expected);
}

/* ---- Bad records -------------------------------------------------------------------------- */

static const enum assertion_fault faults[] = { ASSERTION_WRONG_SIGNATURE, ASSERTION_TRUNCATED,
                                               ASSERTION_TRAILING_BYTES, ASSERTION_WEAK_AUTHOR_KEY,
                                               ASSERTION_UNKNOWN_FORMAT };

/* Returns a record about the subject "s" that has one of `faults`. */
static struct buf bad_record(enum assertion_fault fault)
{
    struct buf record = sign("s", "bad");
    /* a record begins with the format prefix and the author's key, and ends with the signature */
    if (fault == ASSERTION_WRONG_SIGNATURE)
        record.data[record.len - 1] ^= 1;
    else if (fault == ASSERTION_TRUNCATED)
        record.len--;
    else if (fault == ASSERTION_TRAILING_BYTES)
        CHECK_EQ(buf_append(&record, BYTES("x")), ERR_OK);
    else if (fault == ASSERTION_WEAK_AUTHOR_KEY)
        memset(record.data + ASSERTION_PREFIX_SIZE, 0, SIGN_PUBLIC_SIZE);
    else
        record.data[0] ^= 1;
    return record;
}

/* Submits each bad record to a node with `submit`, and checks why it is refused. */
static void check_bad_records(struct sim_cluster *c, unsigned node,
                              struct appended (*submit)(struct sim_cluster *c, unsigned node,
                                                        const struct buf *record))
{
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        struct buf record = bad_record(faults[i]);
        struct appended result = submit(c, node, &record);
        CHECK_EQ(result.rc, ERR_INVALID_ARGUMENT);
        CHECK_EQ(result.fault, faults[i]);
        CHECK_EQ(result.backoff_ms, 0);
        buf_free(&record);
    }
}

static struct appended append_as_client(struct sim_cluster *c, unsigned node,
                                        const struct buf *record)
{
    return append(c, node, record, /* seen */ 0, 20 * SECOND);
}

/* The links from the stores to the gateway are blocked, so each record that the gateway forwards ends as UNDETERMINED.
 * Bad records must get INVALID_ARGUMENT instead, which shows that the gateway itself has refused them. */
TEST(gateway_forwards_no_bad_record)
{
    struct sim_cluster *c = start_with_gateway(1, NODES, "assertion:8");
    struct buf first = sign("s", "first"), good = sign("s", "good");
    CHECK_EQ(append_as_client(c, GATEWAY, &first).rc, ERR_OK);
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_cut_link(c, i, GATEWAY);
    check_bad_records(c, GATEWAY, append_as_client);
    CHECK_EQ(append_as_client(c, GATEWAY, &good).rc, ERR_UNDETERMINED);
    sim_cluster_restore_links(c);
    check_stored(c, 2);
    buf_free(&first), buf_free(&good);
    sim_cluster_free(c);
}

struct forwarded {
    struct net_peer_call call;
    bool done;
    struct appended result;
};

static void forwarded_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct forwarded *f = container_of(call, struct forwarded, call);
    CHECK_EQ(rc, ERR_OK);
    f->result = read_appended(body);
    f->done = true;
}

/* Forwards a record to `node` without checking it. The sender poses as a store: it uses the identity of the next
 * node. */
static struct appended append_as_store(struct sim_cluster *c, unsigned node,
                                       const struct buf *record)
{
    struct storage *sender = node_storage(sim_cluster_node(c, (node + 1) % NODES));
    const struct storage_ident *ident = storage_ident(sender);
    uint8_t starts[STORAGE_STARTS_MAX];
    struct net_peers_config config = {
        .cluster_id = bytes_from(ident->cluster_id, sizeof ident->cluster_id),
        .node_id = ident->store_id,
        .incarnation = ident->incarnation,
        .starts = bytes_from(starts, storage_starts_encode(storage_starts(sender), starts)),
        .identity = "flotilla/test",
        .version = STORAGE_VERSION
    };
    struct buf message = append_request(record, /* seen */ 0);
    struct forwarded f = { .call = { .method = NET_APPEND_ASSERTION,
                                     .body = buf_bytes(&message),
                                     .deadline = UINT64_MAX,
                                     .done = forwarded_done } };
    struct net_peers *peers;
    struct err e = { 0 };
    CHECK_OK(net_peers_open(sim_cluster_client_env(c, 0), /* log */ NULL, &config, &peers, &e), e);
    /* the store id of a node is its number + 1 */
    net_peers_set_address(peers, node + 1, sim_cluster_address(c, node));
    net_peers_call(peers, node + 1, &f.call);
    while (!f.done)
        sim_cluster_run(c, MS);
    net_peers_close(peers);
    sim_cluster_run(c, 100 * MS); /* until the connection is closed and freed */
    buf_free(&message);
    return f.result;
}

TEST(leader_checks_the_records_that_a_store_forwards)
{
    struct sim_cluster *c = start_with_gateway(2, NODES, "assertion:8");
    struct buf good = sign("s", "good");
    unsigned leader = wait_for_leader(c);
    check_bad_records(c, leader, append_as_store);
    check_stored(c, 0);
    CHECK_EQ(append_as_store(c, leader, &good).rc, ERR_OK);
    check_stored(c, 1);
    buf_free(&good);
    sim_cluster_free(c);
}

/* A store with stale routes forwards an assertion to the leader of another shard. That leader must answer NOT_LEADER,
 * and must neither store the assertion nor forward it again. */
TEST(d90_store_refuses_a_forwarded_assertion_of_a_shard_that_it_does_not_lead)
{
    struct sim_cluster *c = start_with_gateway(3, NODES, "assertion:8");
    struct buf record = sign("s", "a");
    uint16_t shard = slots_find((struct slots){ .buckets = BUCKETS }, BYTES("s"));
    split_into_regions(c, /* per_region */ 4);
    separate_leaders(c);
    struct appended refused =
        append_as_store(c, leader_of_bucket(c, (shard + 4) % BUCKETS), &record);
    CHECK_EQ(refused.rc, ERR_NOT_LEADER);
    check_stored(c, 0);
    CHECK_EQ(append_as_store(c, leader_of_bucket(c, shard), &record).rc, ERR_OK);
    check_stored(c, 1);
    buf_free(&record);
    sim_cluster_free(c);
}

/* ---- Good records that the leader refuses ------------------------------------------------- */

/* Changes the size of the stores' disks, so that `percent` of each are in use. */
static void fill_disks(struct sim_cluster *c, unsigned percent)
{
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t available, total;
        struct err e = { 0 };
        CHECK_OK(
            env_disk_free(sim_world_env(sim_cluster_world(c, i)), "/store", &available, &total, &e),
            e);
        sim_disk_set_capacity(sim_cluster_disk(c, i), (total - available) * 100 / percent);
    }
    sim_cluster_run(c, 3 * SECOND); /* until the stores have noticed it */
}

TEST(d89_gateway_reports_what_the_leader_has_refused)
{
    struct sim_cluster *c = start_with_gateway(4, NODES, "assertion:8");
    struct buf record = sign("s", "a");
    uint64_t now = region_hlc(node_regions(sim_cluster_node(c, wait_for_leader(c))));
    uint64_t in_an_hour = now + (UINT64_C(3600000) << 16); /* a stamp is ms << 16, plus a counter */
    CHECK_EQ(append(c, GATEWAY, &record, in_an_hour, 20 * SECOND).rc, ERR_HLC_REFUSED);
    check_stored(c, 0);

    fill_disks(c, 97);
    CHECK_EQ(append_as_client(c, GATEWAY, &record).rc, ERR_DISK_FULL);
    fill_disks(c, 10);
    check_stored(c, 0);

    struct appended accepted = append_as_client(c, GATEWAY, &record);
    CHECK(accepted.rc == ERR_OK && !accepted.duplicate);
    buf_free(&record);
    sim_cluster_free(c);
}

TEST(d89_gateway_reports_that_the_leader_is_busy)
{
    struct sim_cluster_config config = {
        .seed = 5, .nodes = NODES + 1, .joiners = 1, .clients = 1
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    /* an assertion is written as three commands, so with this limit the leader refuses it */
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.uncommitted_max = 2;
    start_nodes(c, "assertion:8");
    struct buf record = sign("s", "a");
    struct appended result = append_as_client(c, GATEWAY, &record);
    CHECK_EQ(result.rc, ERR_SERVER_IS_BUSY);
    CHECK(result.backoff_ms > 0);
    check_stored(c, 0);
    buf_free(&record);
    sim_cluster_free(c);
}

TEST_MAIN()
