/* Quotas where work is not one plain request: batches, scans, leases and elections. */
#include "sim_cluster/cluster.h"

#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "net/ask.h"
#include "net/rpc.h"
#include "net/status.h"
#include "pd/quotas.h"
#include "proto/txnpb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/namespace_fixture.inc"

enum { STORES = 3, KEYS = 400 };

static struct sim_cluster *cluster;
static unsigned leader;
static char keys[KEYS][8];
static struct {
    unsigned sent, ended, done;
    err_t rc; /* this and the version are of the last response */
    uint64_t version;
} requests;

static void start(const char *mode)
{
    struct region_info info;
    cluster = start_cluster(/* seed */ 1, STORES, /* clients */ 1, mode);
    sim_cluster_run(cluster, 3 * SECOND);
    leader = leader_of(cluster, bytes_from("\0\0\0\2k", 5), &info);
    CHECK(leader != NO_NODE);
    for (unsigned i = 0; i < KEYS; i++)
        sprintf(keys[i], "k%03u", i);
}

/* Without the Lua policies each store has a third of a rate. `ops_per_s` is that part. */
static void set_quota(double ops_per_s, bool is_full)
{
    struct err e;
    struct value table = { .kind = VALUE_MAP },
                 *row = value_add_map(value_set_list(&table, "namespaces"));
    value_set_number(row, "id", NS);
    value_set_number(row, "ops_per_s", STORES * ops_per_s);
    value_set_bool(row, "is_full", is_full);
    CHECK_OK(
        pd_quotas_set(node_pd(sim_cluster_node(cluster, wait_for_leader(cluster))), &table, &e), e);
    value_put_nil(&table);
    sim_cluster_run(cluster, 2 * SECOND);
}

static struct quota *quota_on(unsigned node)
{
    return quota_of(region_quotas(node_regions(sim_cluster_node(cluster, node))), NS);
}

static double debt_on(unsigned node)
{
    return -quota_on(node)->rates[QUOTA_OPS].credit;
}

/* ---- Requests ---- */

static void answered(void *is_txn, struct bytes response)
{
    struct arena arena = { 0 };
    requests.rc = net_status_of(response).code;
    requests.ended++;
    requests.done += requests.rc == ERR_OK;
    if (is_txn != NULL)
        requests.version = PB_DECODE(TxnResponse, response, &arena, NULL)->version;
    arena_free(&arena);
}

static void send(unsigned node, uint16_t method, struct buf *body)
{
    requests.sent++;
    node_ask_assertions(sim_cluster_node(cluster, node), method, body, answered,
                        method == NET_TXN ? &requests : NULL);
}

/* Waits for all responses, and returns the code of the last one. */
static err_t wait_for_all(void)
{
    for (unsigned ms = 0; requests.ended < requests.sent; ms++, sim_cluster_run(cluster, MS))
        CHECK(ms < 30000);
    return requests.rc;
}

static err_t put_all(unsigned node)
{
    PbCommand commands[KEYS], *all[KEYS];
    PbRawPutRequest puts[KEYS];
    struct buf body = { 0 };
    for (unsigned i = 0; i < KEYS; i++) {
        puts[i] = *PB(RawPutRequest, .namespace_id = NS, .key = PB_TEXT(keys[i]));
        commands[i] = *PB(Command, .command_case = FLOTILLA__KV__COMMAND__COMMAND_RAW_PUT,
                          .raw_put = &puts[i]);
        all[i] = &commands[i];
    }
    PB_ENCODE(&body, PB(BatchRequest, .n_commands = KEYS, .commands = all));
    send(node, NET_BATCH, &body);
    return wait_for_all();
}

/* The transaction writes the first `count` keys like `model`, and checks that the first `checks` exist. */
static void send_txn(unsigned node, const PbTxnWrite *model, unsigned count, unsigned checks)
{
    PbTxnWrite writes[KEYS], *all_writes[KEYS];
    PbTxnCheck exists[KEYS], *all_checks[KEYS];
    struct buf body = { 0 };
    for (unsigned i = 0; i < KEYS; i++) {
        writes[i] = *model;
        writes[i].key = model->key.len > 0 ? model->key : PB_TEXT(keys[i]);
        exists[i] = *PB(TxnCheck, .kind = TXN_CHECK_EXISTS, .key = PB_TEXT(keys[i]));
        all_writes[i] = &writes[i];
        all_checks[i] = &exists[i];
    }
    PB_ENCODE(&body, PB(TxnRequest, .namespace_id = NS, .n_writes = count, .writes = all_writes,
                        .n_checks = checks, .checks = all_checks));
    send(node, NET_TXN, &body);
}

static err_t commit(const PbTxnWrite *model, unsigned count, unsigned checks)
{
    send_txn(leader, model, count, checks);
    return wait_for_all();
}

#define PUT    PB(TxnWrite, .kind = TXN_WRITE_PUT)
#define DELETE PB(TxnWrite, .kind = TXN_WRITE_DELETE)
#define WITH_TTL(write)                                                                            \
    PB(TxnWrite, .kind = (write), .expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS,          \
       .ttl_ms = 60000)

/* ---- Tests ---- */

TEST(batch_in_a_hash_namespace_is_done_completely_or_not_at_all)
{
    start("hash:16");
    for (uint16_t bucket = 4; bucket < 16; bucket += 4, sim_cluster_run(cluster, 2 * SECOND))
        CHECK(split_at_bucket(cluster, bucket));
    for (unsigned node = 0; node < STORES; node++) {
        set_quota(2, /* is_full */ false);
        for (unsigned i = 0; i < STORES; i++)
            quota_charge(quota_on(i), -KEYS, /* seconds */ 0); /* the last batch */
        CHECK_EQ(put_all(node), ERR_OK);
        CHECK_EQ(put_all(node), ERR_SERVER_IS_BUSY);
    }
    sim_cluster_free(cluster);
}

TEST(scans_that_run_together_leave_a_debt_of_a_few_pages)
{
    enum { SCANS = 64, PAGE = 300 };
    static const char *const modes[] = { "strong", "hash:16", "txn:30" };
    for (unsigned m = 0; m < 3; m++) {
        start(modes[m]);
        CHECK_EQ(put_all(leader), ERR_OK);
        set_quota(PAGE / STORES, /* is_full */ false);
        requests.done = 0;
        for (unsigned i = 0; i < SCANS; i++) {
            struct buf body = { 0 };
            PB_ENCODE(&body, PB(RawScanRequest, .namespace_id = NS, .limit = KEYS));
            send(leader, NET_RAW_SCAN, &body);
        }
        wait_for_all();
        CHECK(requests.done > 20);
        CHECK(debt_on(leader) > PAGE && debt_on(leader) < 5 * PAGE);
        sim_cluster_free(cluster);
    }
}

TEST(only_a_renewal_and_deletes_pass_a_debt)
{
    start("txn:30");
    CHECK_EQ(commit(WITH_TTL(TXN_WRITE_PUT), 50, 0), ERR_OK);
    set_quota(1, /* is_full */ false);
    CHECK_EQ(commit(PUT, 20, 0), ERR_OK);
    CHECK_EQ(commit(WITH_TTL(TXN_WRITE_TOUCH), 1, 1), ERR_OK);
    CHECK_EQ(commit(WITH_TTL(TXN_WRITE_TOUCH), 1, 50), ERR_SERVER_IS_BUSY);
    CHECK_EQ(commit(WITH_TTL(TXN_WRITE_TOUCH), 50, 0), ERR_SERVER_IS_BUSY);
    CHECK_EQ(commit(WITH_TTL(TXN_WRITE_EXPIRE), 1, 0), ERR_SERVER_IS_BUSY);
    CHECK_EQ(commit(DELETE, 50, 0), ERR_OK);
    sim_cluster_free(cluster);
}

TEST(transaction_of_deletes_leaves_no_debt)
{
    start("txn:30");
    set_quota(1, /* is_full */ false);
    CHECK_EQ(commit(DELETE, 50, 0), ERR_OK);
    CHECK(debt_on(leader) > 0 && debt_on(leader) <= 1);
    sim_cluster_free(cluster);
}

TEST(full_namespace_refuses_commits_during_an_election)
{
    start("txn:30");
    set_quota(1000, /* is_full */ true);
    requests.done = 0;
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2k", 5))); /* the new region elects */
    for (unsigned i = 0; i < 400; i++, sim_cluster_run(cluster, MS / 5))
        send_txn(leader, PUT, 1, 0);
    CHECK_EQ(wait_for_all(), ERR_DISK_FULL);
    CHECK_EQ(requests.done, 0);
    sim_cluster_free(cluster);
}

TEST(keys_of_an_ended_lease_expire_in_spite_of_a_debt)
{
    start("txn:30");
    CHECK_EQ(commit(PB(TxnWrite, .kind = TXN_WRITE_PUT, .key = PB_TEXT("lease")), 1, 0), ERR_OK);
    CHECK_EQ(commit(PB(TxnWrite, .kind = TXN_WRITE_PUT, .lease_key = PB_TEXT("lease"),
                       .lease_version = requests.version),
                    1, 0),
             ERR_OK);
    set_quota(1, /* is_full */ false);
    CHECK_EQ(commit(PB(TxnWrite, .kind = TXN_WRITE_DELETE, .key = PB_TEXT("lease")), 1, 0), ERR_OK);
    quota_charge(quota_on(leader), 1000, /* seconds */ 0);
    sim_cluster_run(cluster, 5 * SECOND);
    CHECK(debt_on(leader) > 900);
    quota_charge(quota_on(leader), -1000, /* seconds */ 0);
    CHECK_EQ(commit(PUT, 0, /* checks */ 1), ERR_CONFLICT);
    sim_cluster_free(cluster);
}

static void client_answered(struct net_ask *ask, err_t rc, struct bytes body)
{
    (void)ask;
    CHECK_EQ(rc, ERR_OK);
    answered(/* is_txn */ NULL, body);
}

TEST(a_client_pays_for_a_read_like_that_of_a_sweeper)
{
    struct region_info info;
    struct buf body = { 0 };
    cluster = start_with_gateway(/* seed */ 1, STORES, "txn:30");
    set_quota(1, /* is_full */ false);
    leader = leader_of(cluster, bytes_from("\0\0\0\2k", 5), &info);
    quota_charge(quota_on(leader), 1000, /* seconds */ 0);
    PB_ENCODE(&body, PB(TxnReadRequest, .namespace_id = NS, .key = PB_TEXT("k"), .keys_only = true,
                        .limit = UINT32_MAX));
    const unsigned nodes[] = { leader, /* the gateway */ STORES };
    for (unsigned i = 0; i < 2; i++) {
        struct net_ask ask = { .address = sim_cluster_node_config(cluster, nodes[i])->address,
                               .method = NET_TXN_READ,
                               .body = buf_bytes(&body),
                               .timeout_ns = 10 * SECOND,
                               .done = client_answered };
        requests.sent++;
        net_ask(sim_world_env(sim_cluster_world(cluster, (leader + 1) % STORES)), &ask);
        CHECK_EQ(wait_for_all(), ERR_SERVER_IS_BUSY);
    }
    send(STORES, NET_TXN_READ, &body); /* as the node itself */
    CHECK_EQ(wait_for_all(), ERR_OK);
    sim_cluster_free(cluster);
}

TEST_MAIN()
