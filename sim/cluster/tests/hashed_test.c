/* Hash namespaces in a simulated cluster: clients write and read keys through any node, while nodes fail and regions
 * are split, moved and merged. No acknowledged write is lost. Every scan returns all writes that were acknowledged
 * before it began, in key order. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/codec.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "base/test.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/hashed_fixture.inc"

/* Reads the whole namespace in pages of at most `limit` rows, and calls `each` for every row. Checks that the keys
 * ascend. Returns the number of rows. */
static unsigned scan(struct sim_cluster *c, unsigned node, enum sim_client_kind kind,
                     unsigned limit, void (*each)(void *user, struct sim_client_row *row),
                     void *user)
{
    struct buf from = { 0 }, last_key = { 0 };
    unsigned rows = 0;
    bool more = true;
    CHECK_EQ(buf_append(&from, BYTES(" ")), ERR_OK); /* before all keys of these tests */
    while (more) {
        struct call call = {
            .op = { .kind = kind, .key = buf_bytes(&from), .end = BYTES("~"), .count = limit }
        };
        struct sim_client_row row;
        ask(c, node, &call);
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
        more = call.op.more;
        for (struct bytes in = buf_bytes(&call.op.result); sim_client_row(&in, &row); rows++) {
            CHECK(bytes_compare(row.key, buf_bytes(&last_key)) > 0);
            buf_clear(&last_key);
            CHECK_EQ(buf_append(&last_key, row.key), ERR_OK);
            each(user, &row);
        }
        CHECK(!more || bytes_compare(buf_bytes(&call.op.next), buf_bytes(&last_key)) > 0);
        buf_free(&from);
        from = call.op.next;
        buf_free(&call.op.result);
    }
    buf_free(&from);
    buf_free(&last_key);
    return rows;
}

static void ignore_row(void *user, struct sim_client_row *row)
{
    (void)user, (void)row;
}

TEST(hash_namespace_is_written_and_read_at_any_node)
{
    struct sim_cluster *c = start(1);
    CHECK(split_at_bucket(c, 0));
    sim_cluster_run(c, 3 * SECOND);
    CHECK(split_at_bucket(c, 8));
    sim_cluster_run(c, 3 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        request(c, i, SIM_CLIENT_PUT, "k", "v", 0);
        check_value(c, (i + 1) % NODES, "k", "v");
        request(c, i, SIM_CLIENT_DELETE, "k", "", 0);
        check_value(c, (i + 1) % NODES, "k", NULL);
        /* a versioned key: it is created, changed, not changed with an old version, and deleted */
        struct call first = request(c, i, SIM_CLIENT_CAS, "versioned", "1", /* expected */ 0);
        struct call second =
            request(c, (i + 1) % NODES, SIM_CLIENT_CAS, "versioned", "2", first.op.version);
        CHECK(first.op.code == ERR_OK && second.op.version == first.op.version + 1);
        struct call conflict =
            request(c, (i + 2) % NODES, SIM_CLIENT_CAS, "versioned", "3", first.op.version);
        CHECK_EQ(conflict.op.code, ERR_CONFLICT);
        CHECK_EQ(conflict.op.version, second.op.version);
        request(c, i, SIM_CLIENT_CAS_DELETE, "versioned", "", second.op.version);
    }
    sim_cluster_free(c);
}

/* One batch writes raw and versioned keys in several regions, and a key of another namespace. */
TEST(hash_namespace_takes_batches_over_all_buckets)
{
    enum { ROWS = 100 };
    struct sim_cluster *c = start(2);
    struct sim_client_command commands[ROWS];
    static char keys[ROWS][8];
    for (uint16_t bucket = 0; bucket < BUCKETS; bucket += 4) {
        (void)split_at_bucket(c, bucket);
        sim_cluster_run(c, 3 * SECOND);
    }
    for (unsigned i = 0; i < ROWS; i++) {
        snprintf(keys[i], sizeof keys[i], "%03u", i);
        commands[i] =
            (struct sim_client_command){ .kind = i % 2 == 0 ? SIM_CLIENT_PUT : SIM_CLIENT_CAS,
                                         .ns = i == 50 ? 1 : NS,
                                         .key = BYTES(keys[i]),
                                         .value = BYTES(keys[i]) };
    }
    for (unsigned node = 0; node < NODES; node++) {
        struct call call = { .op = {
                                 .kind = SIM_CLIENT_BATCH, .count = ROWS, .commands = commands } };
        ask(c, node, &call);
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
        /* the versioned writes expect absent keys, so they conflict from the second batch on */
        for (unsigned i = 0; i < ROWS; i++)
            CHECK_EQ(commands[i].code, i % 2 == 0 || node == 0 ? ERR_OK : ERR_CONFLICT);
        /* one of the raw keys is in the other namespace */
        CHECK_EQ(scan(c, node, SIM_CLIENT_SCAN, /* limit */ 7, ignore_row, NULL), ROWS / 2 - 1);
        CHECK_EQ(scan(c, node, SIM_CLIENT_CAS_SCAN, /* limit */ 1000, ignore_row, NULL), ROWS / 2);
    }
    sim_cluster_free(c);
}

/* For each page, a scan reads only the first keys of every bucket. The page ends where one of the buckets may have
 * more keys. So pages are short if all keys are in one bucket, and the scan must continue with the next page. */
TEST(hash_namespace_scans_keys_that_are_all_in_one_bucket)
{
    enum { ROWS = 50 };
    struct sim_cluster *c = start(3);
    unsigned rows = 0;
    char key[8];
    for (unsigned i = 0; rows < ROWS; i++) {
        snprintf(key, sizeof key, "%05u", i);
        if (slots_find((struct slots){ .buckets = BUCKETS }, BYTES(key)) != 5)
            continue;
        request(c, 0, SIM_CLIENT_PUT, key, "v", 0);
        rows++;
    }
    for (unsigned node = 0; node < NODES; node++)
        for (unsigned limit = 1; limit < 100; limit += 30)
            CHECK_EQ(scan(c, node, SIM_CLIENT_SCAN, limit, ignore_row, NULL), ROWS);
    sim_cluster_free(c);
}

/* Creates a client that knows only this node. The caller stops it before sim_cluster_free(), and frees it after. */
static struct sim_client *new_client_of(struct sim_cluster *c, unsigned node)
{
    const char *address = sim_cluster_address(c, node);
    return sim_client_new(sim_cluster_client_env(c, 0), /* seed */ 1, &address, /* count */ 1);
}

/* Sends a request through `client`, and fails the test if there is no result. A scan begins at `key`. */
static struct call ask_with(struct sim_cluster *c, struct sim_client *client,
                            enum sim_client_kind kind, const char *key)
{
    struct call call = { .op = { .kind = kind,
                                 .ns = NS,
                                 .key = BYTES(key),
                                 .value = BYTES("v"),
                                 .end = BYTES("~"),
                                 .count = 100,
                                 .timeout_ns = 10 * SECOND,
                                 .done = call_done } };
    sim_client_send(client, &call.op);
    while (!call.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    return call;
}

/* No store notices that the clock of a gateway is wrong, because only stores that share regions compare their clocks.
 * Scans through the gateway must work all the same, and so must writes after a scan. */
TEST(hash_namespace_is_scanned_through_a_gateway_whose_clock_is_wrong)
{
    enum { GATEWAY = NODES };
    static const int64_t offsets[] = { 0, -3600 * (int64_t)SECOND, 3600 * (int64_t)SECOND };
    struct sim_cluster *c = start_with_gateway(8, NODES, "hash:16");
    struct sim_client *client = new_client_of(c, GATEWAY);
    (void)ask_with(c, client, SIM_CLIENT_PUT, "a");
    for (unsigned i = 0; i < sizeof offsets / sizeof *offsets; i++) {
        sim_cluster_set_wall_offset(c, GATEWAY, offsets[i]);
        sim_cluster_run(c, 5 * SECOND);
        struct call rows = ask_with(c, client, SIM_CLIENT_SCAN, " ");
        CHECK(rows.op.result.len > 0);
        buf_free(&rows.op.result);
        (void)ask_with(c, client, SIM_CLIENT_PUT, "b");
    }
    sim_client_free(client);
    sim_cluster_free(c);
}

/* Returns the index in info->peers of a replica on another store. */
static unsigned other_peer(const struct region_info *info)
{
    return info->peers[0].id == info->peer_id ? 1 : 0;
}

/* Proposes the next step towards a region whose only replica is the leader's: another voter becomes a learner, or a
 * learner is removed. The leader refuses the step while an earlier one is running. */
static void propose_fewer_replicas(struct region_store *leader, const struct region_info *info)
{
    unsigned other = other_peer(info);
    struct region_epoch epoch = { info->conf_ver, info->version };
    struct region_peer_change change = {
        .kind = info->peers[other].learner ? RAFT_CC_REMOVE : RAFT_CC_LEARNER,
        .peer = info->peers[other].id,
    };
    (void)!region_change_peers(leader, info->id, epoch, &change, /* count */ 1, NULL);
}

/* Leaves the region of `key` with a single replica, on a node that is not the PD leader. Returns this node. */
static unsigned keep_one_replica(struct sim_cluster *c, struct bytes key)
{
    struct region_info info;
    unsigned node = leader_of(c, key, &info);
    CHECK(node != NO_NODE);
    if (node == wait_for_leader(c)) {
        uint64_t to = info.peers[other_peer(&info)].store;
        CHECK_EQ(region_transfer(node_regions(sim_cluster_node(c, node)), info.id, to, NULL),
                 ERR_OK);
        sim_cluster_run(c, 3 * SECOND);
        node = leader_of(c, key, &info);
    }
    CHECK(node != NO_NODE && node != wait_for_leader(c));
    for (int tries = 0; tries < 1000 && info.peer_count > 1; tries++) {
        propose_fewer_replicas(node_regions(sim_cluster_node(c, node)), &info);
        sim_cluster_run(c, 10 * MS);
        CHECK_EQ(leader_of(c, key, &info), node);
    }
    CHECK_EQ(info.peer_count, 1);
    return node;
}

/* Restarts a store with a clock that is an hour ahead. Only the PD leader can reach the store, so it cannot compare its
 * clock with a majority of the others, and does not find out that it is wrong. The store is flushed first:
 * a replica with a configuration change to replay would wait for an election timeout. */
static void restart_an_hour_ahead(struct sim_cluster *c, unsigned store)
{
    struct err e;
    CHECK_OK(storage_flush(node_storage(sim_cluster_node(c, store)), &e), e);
    unsigned pd_leader = wait_for_leader(c);
    for (unsigned node = 0; node < NODES; node++)
        if (node != store && node != pd_leader)
            sim_cluster_cut_link(c, node, store);
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, store, 3600 * (int64_t)SECOND);
}

/* Returns true if the hybrid logical clock of a store is a second or more ahead of the true time. */
static bool is_ahead(struct sim_cluster *c, unsigned store)
{
    uint64_t store_ms = hlc_physical(region_hlc(node_regions(sim_cluster_node(c, store))));
    return store_ms >= env_wall(sim_cluster_client_env(c, 0)) / MS + 1000;
}

/* A store with the only replica of the buckets starts with a clock that is an hour ahead, and answers a gateway's scan
 * before it knows that. The gateway must not get a stamp of that clock. It would pass the stamp on to all its clients,
 * and the stores would refuse their writes for an hour. */
TEST(hash_namespace_is_scanned_on_a_store_that_starts_ahead)
{
    enum { GATEWAY = NODES };
    static const uint8_t first_bucket[] = { 0, 0, 0, NS, 0, 0 };
    struct sim_cluster *c = start_with_gateway(8, NODES, "hash:16");
    struct sim_client *scanner = new_client_of(c, GATEWAY), *writer = new_client_of(c, GATEWAY);
    CHECK(split_at_bucket(c, 0));
    sim_cluster_run(c, 3 * SECOND);
    (void)ask_with(c, scanner, SIM_CLIENT_PUT, "a");
    unsigned store = keep_one_replica(c, bytes_from(first_bucket, sizeof first_bucket));

    restart_an_hour_ahead(c, store);
    struct call rows = ask_with(c, scanner, SIM_CLIENT_SCAN, " ");
    buf_free(&rows.op.result);

    /* the store's clock is set right: from now on it would refuse stamps of its wrong clock */
    sim_cluster_set_wall_offset(c, store, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    CHECK(!is_ahead(c, store));

    /* the writer connects only now, and derives its sequence numbers from the gateway's stamp */
    sim_client_set_exactly_once(writer, /* id */ 1);
    (void)ask_with(c, writer, SIM_CLIENT_PUT, "b");

    sim_client_free(scanner);
    sim_client_free(writer);
    sim_cluster_free(c);
}

/* A client derives the first sequence number of its exactly-once writes from the clock of the node to which it
 * connects. Regions must accept the client's numbers even if that clock is wrong. */
TEST(hash_namespace_accepts_exactly_once_writes_through_nodes_whose_clocks_are_wrong)
{
    enum { GATEWAY = NODES };
    static const int64_t offsets_s[] = { 2, 3600, -3600 };
    struct sim_cluster *c = start_with_gateway(11, NODES, "hash:16");
    struct sim_client *clients[6];
    /* each offset is tried on the gateway and on a store (node 2), each time with a new client */
    for (unsigned i = 0; i < 6; i++) {
        unsigned node = i % 2 == 0 ? GATEWAY : 2;
        const char *address = sim_cluster_address(c, node);
        sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(c, node, offsets_s[i / 2] * (int64_t)SECOND);
        sim_cluster_restart_soon(c);
        sim_cluster_run(c, 15 * SECOND);
        clients[i] =
            sim_client_new(sim_cluster_client_env(c, 0), /* seed */ 1, &address, /* count */ 1);
        sim_client_set_exactly_once(clients[i], i + 1);
        (void)ask_with(c, clients[i], SIM_CLIENT_PUT, "a");
    }
    for (unsigned i = 0; i < 6; i++)
        sim_client_free(clients[i]);
    sim_cluster_free(c);
}

/* A store with a wrong clock leads no region, but still serves scans. Its responses must not have a stamp of this
 * clock: clients send the stamp with their next writes, and all other stores would refuse those writes. */
TEST(hash_namespace_is_scanned_through_a_store_whose_clock_is_wrong)
{
    static const int64_t hours[] = { -1, 1 };
    for (unsigned i = 0; i < 2; i++) {
        struct sim_cluster *c = start(9 + i);
        (void)request(c, 0, SIM_CLIENT_PUT, "a", "v", 0);
        sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(c, 2, hours[i] * 3600 * (int64_t)SECOND);
        sim_cluster_restart_soon(c);
        sim_cluster_run(c, 10 * SECOND);
        CHECK_EQ(scan(c, 2, SIM_CLIENT_SCAN, /* limit */ 10, ignore_row, NULL), 1);
        /* the client that has scanned writes to node 0, whose clock is right */
        struct call call = { .op = { .kind = SIM_CLIENT_PUT,
                                     .ns = NS,
                                     .key = BYTES("b"),
                                     .value = BYTES("v"),
                                     .timeout_ns = 20 * SECOND,
                                     .done = call_done } };
        sim_client_set_leader(sim_cluster_client(c, 2), 0);
        sim_client_send(sim_cluster_client(c, 2), &call.op);
        while (!call.done)
            sim_cluster_run(c, MS);
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
        sim_cluster_free(c);
    }
}

/* In the region of bucket 8, makes the peer on `store` a learner, or removes it. Waits until that is done. */
static void change_peer(struct sim_cluster *c, enum raft_cc_kind kind, uint64_t store)
{
    struct region_info info = { 0 };
    uint8_t bucket_8[6] = { 0, 0, 0, NS, 0, 8 };
    for (unsigned tries = 0; tries < 100; tries++) {
        struct region_peer_change change = { .kind = kind };
        unsigned leader = leader_of(c, bytes_from(bucket_8, sizeof bucket_8), &info);
        bool done = leader != NO_NODE;
        /* not done yet: the peer still exists (RAFT_CC_REMOVE), or is still a voter (RAFT_CC_LEARNER) */
        for (unsigned i = 0; leader != NO_NODE && i < info.peer_count; i++)
            if (info.peers[i].store == store &&
                (kind == RAFT_CC_REMOVE || !info.peers[i].learner)) {
                change.peer = info.peers[i].id;
                done = false;
            }
        if (done)
            return;
        if (change.peer != 0)
            (void)!region_change_peers(node_regions(sim_cluster_node(c, leader)), info.id,
                                       (struct region_epoch){ info.conf_ver, info.version },
                                       &change, /* count */ 1, NULL);
        sim_cluster_run(c, 100 * MS);
    }
    fail_msg("the peer on store %u was not changed", (unsigned)store);
}

static void put_number(struct sim_cluster *c, unsigned node, unsigned number)
{
    char key[8];
    snprintf(key, sizeof key, "%03u", number);
    request(c, node, SIM_CLIENT_PUT, key, "v", 0);
}

/* A region is split, and the new region leaves the store that leads the old one. This store gets no messages from the
 * PD leader, so in its cached route the old region still has all buckets. A scan through the store must not miss the
 * rows of the new region. */
TEST(hash_namespace_scans_no_buckets_that_have_left_the_store)
{
    enum { ROWS = 40 };
    struct sim_cluster *c = start(5);
    struct region_info info;
    uint8_t bucket_0[6] = { 0, 0, 0, NS }, bucket_8[6] = { 0, 0, 0, NS, 0, 8 };
    struct bytes old_region_key = bytes_from(bucket_0, sizeof bucket_0),
                 new_region_key = bytes_from(bucket_8, sizeof bucket_8);
    unsigned pd_node = 0;  /* node of the PD leader */
    unsigned node = NODES; /* leads the region, and later loses the rows of some buckets */
    CHECK(split_at_bucket(c, 0));
    sim_cluster_run(c, 3 * SECOND);
    /* makes a node that is not the PD leader lead the region; node i has the store id i + 1 */
    while (!pd_is_leader(node_pd(sim_cluster_node(c, pd_node))))
        pd_node++;
    unsigned leader = leader_of(c, old_region_key, &info);
    CHECK(leader != NO_NODE);
    for (unsigned i = 0; i < info.peer_count; i++)
        if (info.peers[i].store != pd_node + 1)
            node = (unsigned)info.peers[i].store - 1;
    if (leader != node)
        CHECK_EQ(
            region_transfer(node_regions(sim_cluster_node(c, leader)), info.id, node + 1, NULL),
            ERR_OK);
    sim_cluster_run(c, 3 * SECOND);
    CHECK_EQ(leader_of(c, old_region_key, &info), node);
    /* Only messages from `pd_node` to `node` are lost. The other way stays open, so a replica on `pd_node` still gets
     * the log from `node`. */
    sim_cluster_cut_link(c, pd_node, node);
    CHECK(split_at_bucket(c, 8));
    sim_cluster_run(c, SECOND);
    /* a third node must lead the new region, so that `node` can lose its replica */
    for (unsigned i = 0; i < 20 && leader_of(c, new_region_key, &info) == node; i++) {
        for (unsigned k = 0; k < info.peer_count; k++)
            if (info.peers[k].store != pd_node + 1 && info.peers[k].store != node + 1)
                (void)!region_transfer(node_regions(sim_cluster_node(c, node)), info.id,
                                       info.peers[k].store, NULL);
        sim_cluster_run(c, 500 * MS);
    }
    leader = leader_of(c, new_region_key, &info);
    CHECK(leader != NO_NODE && leader != node);
    /* The writes come first: a leader refuses to change peers until it knows that a majority has caught up. */
    for (unsigned i = 0; i < ROWS; i++)
        put_number(c, leader, i);
    change_peer(c, RAFT_CC_LEARNER, node + 1);
    change_peer(c, RAFT_CC_REMOVE, node + 1);
    for (unsigned i = 0; i < 100 && region_info_at(node_regions(sim_cluster_node(c, node)),
                                                   new_region_key, &info) == ERR_OK;
         i++)
        sim_cluster_run(c, 100 * MS);
    CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, node)), new_region_key, &info),
             ERR_REGION_NOT_FOUND);
    sim_cluster_run(c, SECOND);
    CHECK_EQ(leader_of(c, old_region_key, &info), node);
    /* `node` still leads the old region, and gets the scan while its route is stale */
    struct call call = {
        .op = { .kind = SIM_CLIENT_SCAN, .key = BYTES(" "), .end = BYTES("~"), .count = 1000 }
    };
    unsigned rows = 0;
    struct sim_client_row row;
    call.op.ns = NS;
    call.op.timeout_ns = 5 * SECOND;
    call.op.done = call_done;
    sim_client_set_leader(sim_cluster_client(c, node), node);
    sim_client_send(sim_cluster_client(c, node), &call.op);
    sim_cluster_run(c, 2 * SECOND);
    sim_cluster_restore_links(c);
    while (!call.done)
        sim_cluster_run(c, MS);
    for (struct bytes in = buf_bytes(&call.op.result); sim_client_row(&in, &row);)
        rows++;
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    CHECK(rows == ROWS || call.op.more);
    buf_free(&call.op.result);
    buf_free(&call.op.next);
    sim_cluster_free(c);
}

/* While a store reads a page for a scan, its replica is removed, and later added again. The page may lack rows, so the
 * scan must not return it. */
TEST(hash_namespace_scans_no_replica_that_has_left_the_store_meanwhile)
{
    enum { ROWS = 40, STORES = 3 };
    struct sim_cluster *c = start_cluster(7, STORES, /* clients */ STORES, "hash:16");
    struct region_info info;
    uint8_t bucket_8[6] = { 0, 0, 0, NS, 0, 8 };
    struct bytes key = bytes_from(bucket_8, sizeof bucket_8);
    struct call pages[2] = { 0 };
    unsigned rows = 0;
    struct sim_client_row row;
    CHECK(split_at_bucket(c, 0));
    sim_cluster_run(c, 3 * SECOND);
    for (unsigned i = 0; i < ROWS; i++)
        put_number(c, 0, i);
    unsigned node = leader_of(c, key, &info), other = (node + 1) % STORES;
    CHECK(node != NO_NODE);
    /* Two scans ask for one page each. The job for the first page takes 30 seconds, and the second page waits for
     * it. */
    sim_world_stall_lane(sim_cluster_world(c, node), ENV_LANE_READ, 30 * SECOND);
    sim_client_set_leader(sim_cluster_client(c, node), node);
    for (unsigned i = 0; i < 2; i++) {
        pages[i].op = (struct sim_client_op){ .kind = SIM_CLIENT_SCAN,
                                              .ns = NS,
                                              .key = BYTES(" "),
                                              .end = BYTES("~"),
                                              .count = 1000,
                                              .timeout_ns = 200 * SECOND,
                                              .done = call_done };
        sim_client_send(sim_cluster_client(c, node), &pages[i].op);
        sim_cluster_run(c, 100 * MS);
    }
    /* Stalls the job for the second page too. This job reads its rows while `node` has no replica. It ends a minute
     * later, when the replica is back. */
    sim_world_stall_lane(sim_cluster_world(c, node), ENV_LANE_READ, 60 * SECOND);
    /* moves the leadership to `other`, and then removes the replica of `node` */
    while (leader_of(c, key, &info) != other) {
        if (leader_of(c, key, &info) == node)
            (void)!region_transfer(node_regions(sim_cluster_node(c, node)), info.id, other + 1,
                                   NULL);
        sim_cluster_run(c, 100 * MS);
    }
    change_peer(c, RAFT_CC_LEARNER, node + 1);
    change_peer(c, RAFT_CC_REMOVE, node + 1);
    while (region_info_at(node_regions(sim_cluster_node(c, node)), key, &info) == ERR_OK)
        sim_cluster_run(c, MS);
    /* keeps the replica from coming back before the second page is read */
    for (unsigned i = 0; i < STORES; i++)
        if (i != node)
            sim_cluster_cut_link(c, i, node);
    sim_cluster_run(c, 30 * SECOND);
    sim_cluster_restore_links(c);
    while (!pages[1].done)
        sim_cluster_run(c, 10 * MS);
    CHECK_EQ(region_info_at(node_regions(sim_cluster_node(c, node)), key, &info), ERR_OK);
    for (struct bytes in = buf_bytes(&pages[1].op.result); sim_client_row(&in, &row);)
        rows++;
    /* the scan may fail or have a next page; but a page that claims to be the last one must have all rows */
    if (pages[1].op.outcome == SIM_CLIENT_DONE && !pages[1].op.more)
        CHECK_EQ(rows, ROWS);
    while (!pages[0].done)
        sim_cluster_run(c, 10 * MS);
    for (unsigned i = 0; i < 2; i++) {
        buf_free(&pages[i].op.result);
        buf_free(&pages[i].op.next);
    }
    sim_cluster_free(c);
}

/* ---- Under faults --------------------------------------------------------------------------- */

enum { KEYS = 3000, RUNNING = 8 /* writes of each client at a time */ };

struct write {
    struct sim_client_op op;
    struct load *load;
    unsigned client;
    bool acknowledged, seen; /* seen: the current scan has returned it */
    bool expected;           /* it was acknowledged before the current scan began */
    char key[8];
};
struct load {
    struct sim_cluster *c;
    struct prng prng;
    struct write *writes;
    unsigned sent, ended, running[NODES], scans, splits, moves;
};

static void write_ended(struct sim_client_op *op)
{
    struct write *w = (struct write *)(void *)op;
    w->acknowledged = op->outcome == SIM_CLIENT_DONE;
    w->load->ended++;
    w->load->running[w->client]--;
}

/* Sends writes to all nodes until `until` writes have been sent since the start. The keys ascend, which is the use case
 * of a hash namespace: in a strong namespace one region would get all these writes. */
static void send_writes(struct load *l, unsigned until)
{
    while (l->sent < until) {
        for (unsigned i = 0; i < NODES; i++)
            while (l->sent < until && l->running[i] < RUNNING) {
                struct write *w = &l->writes[l->sent];
                w->load = l;
                w->client = i;
                snprintf(w->key, sizeof w->key, "%06u", l->sent++);
                w->op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                                .ns = NS,
                                                .key = BYTES(w->key),
                                                .value = BYTES(w->key),
                                                .timeout_ns = 20 * SECOND,
                                                .done = write_ended };
                l->running[i]++;
                sim_client_send(sim_cluster_client(l->c, i), &w->op);
            }
        sim_cluster_run(l->c, MS);
    }
}

static void mark_as_seen(void *user, struct sim_client_row *row)
{
    struct load *l = user;
    /* a key is the index of its write, with 6 digits */
    char number[16];
    snprintf(number, sizeof number, "%.*s", (int)row->key.len, (const char *)row->key.data);
    unsigned i = (unsigned)strtoul(number, NULL, 10);
    CHECK(i < l->sent && row->key.len == 6);
    CHECK_BYTES(row->value, row->key);
    l->writes[i].seen = true;
}

/* Scans the namespace through a node. Every write that was acknowledged before must be in the result. */
static void check_scan(struct load *l, unsigned node, unsigned limit)
{
    for (unsigned i = 0; i < l->sent; i++) {
        l->writes[i].expected = l->writes[i].acknowledged;
        l->writes[i].seen = false;
    }
    scan(l->c, node, SIM_CLIENT_SCAN, limit, mark_as_seen, l);
    for (unsigned i = 0; i < l->sent; i++)
        CHECK(!l->writes[i].expected || l->writes[i].seen);
    l->scans++;
}

/* Makes a random change of a random region: a split, merge, move or transfer of its leader. */
static void change_a_region(struct load *l)
{
    static region_change *const changes[] = { replicas_merge, replicas_step_move,
                                              replicas_step_move, replicas_transfer_leader };
    uint64_t which = prng_below(&l->prng, 8);
    if (which >= 4) { /* half of the changes are splits */
        l->splits += split_at_bucket(l->c, (uint16_t)prng_below(&l->prng, BUCKETS));
        return;
    }
    if (change_any_region(l->c, changes[which], &l->prng))
        l->moves += changes[which] == replicas_step_move;
}

/* Writes keys while regions change and nodes crash. Scans must find every acknowledged write. */
static void write_under_changes(uint64_t seed)
{
    struct load l = { .c = start(seed), .writes = calloc(KEYS, sizeof *l.writes) };
    CHECK(l.writes != NULL);
    prng_seed(&l.prng, seed);
    for (unsigned i = 0; i < NODES; i++)
        sim_client_set_exactly_once(sim_cluster_client(l.c, i), i + 1);
    while (l.sent < KEYS) {
        unsigned node = (unsigned)prng_below(&l.prng, NODES), until = l.sent + 50;
        change_a_region(&l);
        if (prng_chance(&l.prng, 1, 10))
            sim_cluster_crash(l.c, node, SIM_CRASH_KILL, SECOND);
        send_writes(&l, until < KEYS ? until : KEYS);
        sim_cluster_run(l.c, 200 * MS);
        if (prng_chance(&l.prng, 1, 8))
            check_scan(&l, (node + 1) % NODES, (unsigned)prng_range(&l.prng, 20, 1000));
    }
    sim_cluster_restart_soon(l.c);
    while (l.ended < l.sent)
        sim_cluster_run(l.c, 10 * MS);
    wait_until_equal(l.c);
    for (unsigned i = 0; i < NODES; i++)
        check_scan(&l, i, 500);
    CHECK(l.splits > 3 && l.moves > 0 && l.scans > NODES);
    sim_cluster_free(l.c);
    free(l.writes);
}

TEST(hash_namespace_keeps_all_writes_while_its_regions_change)
{
    for (uint64_t seed = 10; seed < 14; seed++)
        write_under_changes(seed);
}

TEST_MAIN()
