/* A store shows every write that it has accepted itself, while regions change, links are blocked, and nodes are killed
 * or lose power.
 *
 * Each key is written and read at one node only. Its values are growing numbers, so a read must not return a lower one
 * than the last acknowledged write. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "eventual/row.h"
#include "net/ask.h"
#include "net/status.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"
#include "testing/no_relays.inc"

enum { KEYS = 60 /* of each node */, NODES_MAX = 4, REQUESTS = 12000 };

/* A key, and the request for it that is under way. */
struct key {
    struct sim_client_op op;
    struct load *load;
    unsigned node;
    bool busy, had_replica; /* had_replica: has_replica() when the request was sent */
    /* the last value that `node` has accepted; 0: none, or a later one was accepted by another store */
    unsigned accepted;
    char name[8], end[9], value[8];
};

struct load {
    struct sim_cluster *c;
    unsigned nodes, sent, checked;
    struct prng prng;
    struct key keys[NODES_MAX][KEYS];
};

/* Returns true if the key's node has a replica of its region. A node without a replica forwards the request. */
static bool has_replica(const struct key *k)
{
    struct sim_cluster *c = k->load->c;
    struct region_info info;
    uint8_t encoded[4 + sizeof k->name];
    store_u32_be(encoded, NS);
    memcpy(encoded + 4, k->name, strlen(k->name));
    return sim_cluster_is_up(c, k->node) &&
           region_info_at(node_regions(sim_cluster_node(c, k->node)),
                          bytes_from(encoded, 4 + strlen(k->name)), &info) == ERR_OK;
}

/* Returns the value that a get or a scan has read as a number; 0: there is none. */
static unsigned value_read(const struct sim_client_op *op)
{
    struct bytes value = buf_bytes(&op->result);
    struct sim_client_row row;
    char text[16];
    if (op->kind == SIM_CLIENT_SCAN)
        value = sim_client_row(&value, &row) ? row.value : bytes_from("", 0);
    snprintf(text, sizeof text, "%.*s", (int)value.len,
             value.len > 0 ? (const char *)value.data : "");
    return (unsigned)atoi(text);
}

/* After a put, records its value. After a read, checks that it is not older than the recorded value. Only requests that
 * the key's own node has served are recorded and checked. */
static void request_ended(struct sim_client_op *op)
{
    struct key *k = (struct key *)(void *)op;
    bool is_done = op->outcome == SIM_CLIENT_DONE;
    /* the key's node has answered the first attempt, and has not passed the request on */
    bool served_by_own_node =
        op->endpoint == k->node && op->attempts == 1 && k->had_replica && has_replica(k);
    k->busy = false;
    if (op->kind == SIM_CLIENT_PUT && is_done) {
        k->accepted = served_by_own_node ? (unsigned)atoi(k->value) : 0;
    } else if (op->kind != SIM_CLIENT_PUT && is_done && served_by_own_node) {
        if (value_read(op) < k->accepted)
            fail_msg("node %u has accepted %u for key %s, and shows %u", k->node, k->accepted,
                     k->name, value_read(op));
        k->load->checked++;
    }
    buf_free(&op->result);
    buf_free(&op->next);
}

/* Writes or reads the key at its node. */
static void send_request(struct load *l, struct key *k)
{
    static const enum sim_client_kind kinds[] = { SIM_CLIENT_PUT, SIM_CLIENT_PUT, SIM_CLIENT_GET,
                                                  SIM_CLIENT_SCAN };
    enum sim_client_kind kind = kinds[prng_below(&l->prng, 4)];
    snprintf(k->value, sizeof k->value, "%u", ++l->sent);
    k->busy = true;
    k->had_replica = has_replica(k);
    k->op = (struct sim_client_op){ .kind = kind,
                                    .ns = NS,
                                    .key = BYTES(k->name),
                                    .value = BYTES(kind == SIM_CLIENT_PUT ? k->value : ""),
                                    .end = BYTES(k->end),
                                    .count = 1,
                                    .timeout_ns = 3 * SECOND,
                                    .done = request_ended };
    sim_client_set_leader(sim_cluster_client(l->c, k->node), k->node);
    sim_client_send(sim_cluster_client(l->c, k->node), &k->op);
}

/* Sends requests for random keys until `until` requests have been sent since the start. */
static void send_many(struct load *l, unsigned until)
{
    while (l->sent < until) {
        for (unsigned i = 0; i < 4 * l->nodes; i++) {
            struct key *k = &l->keys[i % l->nodes][prng_below(&l->prng, KEYS)];
            if (!k->busy)
                send_request(l, k);
        }
        sim_cluster_run(l->c, MS);
    }
}

/* Causes a random fault or change of a region, or ends all faults for some time. */
static void disturb(struct load *l)
{
    static region_change *const changes[] = { replicas_merge, replicas_step_move,
                                              replicas_transfer_leader };
    unsigned node = (unsigned)prng_below(&l->prng, l->nodes);
    uint64_t what = prng_below(&l->prng, 8);
    if (what < FAULTS) {
        cause_fault(l->c, &l->prng, node, what);
    } else if (what == 3) {
        (void)split_at_key(l->c, (unsigned)prng_below(&l->prng, NODES_MAX * 100));
    } else if (what < 6) {
        (void)change_any_region(l->c, changes[prng_below(&l->prng, 3)], &l->prng);
    } else {
        sim_cluster_restore_links(l->c);
        sim_cluster_run(l->c, prng_below(&l->prng, 3000) * MS);
    }
}

static void read_under_faults(uint64_t seed)
{
    struct load *l = calloc(1, sizeof *l);
    CHECK(l != NULL);
    l->nodes = 3 + seed % 2;
    l->c = start_with(seed, l->nodes, /* pending_max */ 0);
    prng_seed(&l->prng, seed);
    for (unsigned i = 0; i < l->nodes; i++)
        for (unsigned j = 0; j < KEYS; j++) {
            struct key *k = &l->keys[i][j];
            k->load = l;
            k->node = i;
            snprintf(k->name, sizeof k->name, "%u", 100 * i + j);
            snprintf(k->end, sizeof k->end, "%u!", 100 * i + j); /* no other key is in this range */
        }
    while (l->sent < REQUESTS) {
        disturb(l);
        send_many(l, l->sent + (unsigned)prng_range(&l->prng, 20, 250));
    }
    sim_cluster_run(l->c, 5 * SECOND); /* all requests end */
    CHECK(l->checked > REQUESTS / 8);
    sim_cluster_free(l->c);
    free(l);
}

TEST(eventual_store_shows_all_writes_that_it_has_accepted)
{
    run_seeds(read_under_faults);
}

static void cut_both_ways(struct sim_cluster *c, unsigned a, unsigned b)
{
    sim_cluster_cut_link(c, a, b);
    sim_cluster_cut_link(c, b, a);
}

static bool has_region_of(struct sim_cluster *c, unsigned node, struct bytes key)
{
    struct region_info info;
    return region_info_at(node_regions(sim_cluster_node(c, node)), key, &info) == ERR_OK;
}

/* A separated store has a pending write and misses a split. Later it gets the left region as a snapshot, and then the
 * right one, which has the key of the write. In between it has no replica of that key. With some seeds, the write
 * reaches the leader too late to be in the second snapshot. A read at the store must still show the write. */
static void get_split_as_snapshots(uint64_t seed)
{
    enum { SIZE = 150000, WRITES = 100 };
    const struct bytes key = bytes_from("\0\0\0\0027", 5); /* key "7" of namespace NS */
    struct sim_cluster_config config = { .seed = seed, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct region_info info;
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.behind_max = 10;
    start_nodes(c, "eventual");
    /* `left` and `right`: the nodes that will lead the two regions after the split */
    unsigned left = wait_for_leader(c), right = (left + 1) % NODES, store = (left + 2) % NODES;
    char *large = calloc(1, SIZE);
    memset(large, 'v', SIZE - 1);
    CHECK_EQ(put(c, store, "7", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    cut_both_ways(c, store, left);
    cut_both_ways(c, store, right);
    CHECK_EQ(put(c, store, "7", "new"), ERR_OK);
    /* the crash closes the store's connections: an open one would deliver the split when its link is restored */
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    CHECK(split_at_key(c, 5));
    for (unsigned i = 0; i < WRITES; i++) { /* until the log no longer has the split */
        CHECK_EQ(put(c, left, "1", large), ERR_OK);
        sim_cluster_run(c, 100 * MS);
    }
    if (leader_of(c, key, &info) == left)
        CHECK_EQ(region_transfer(node_regions(sim_cluster_node(c, left)), info.id, right + 1, NULL),
                 ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    /* the store reaches only `left`, so it gets only the snapshot of the left region */
    sim_cluster_restore_links(c);
    cut_both_ways(c, store, right);
    sim_cluster_run(c, 10 * SECOND);
    CHECK(!has_region_of(c, store, key));
    /* now it gets the second snapshot, slowly, and sends its write meanwhile */
    sim_world_set_lane_time(sim_cluster_world(c, store), ENV_LANE_BULK, SECOND, SECOND);
    sim_cluster_restore_links(c);
    for (unsigned i = 0; i < 600000 && !has_region_of(c, store, key); i++)
        sim_cluster_run(c, MS / 10);
    CHECK(has_region_of(c, store, key));
    separate(c);
    check_value(c, store, "7", "new");
    sim_cluster_restore_links(c);
    wait_until_equal(c);
    sim_cluster_run(c, 2 * SECOND);
    check_nothing_pending(c);
    free(large);
    sim_cluster_free(c);
}

TEST(eventual_store_shows_its_write_after_a_split_that_it_gets_as_snapshots)
{
    for (uint64_t seed = 100; seed < 106; seed++)
        get_split_as_snapshots(seed);
}

/* A store with a pending write installs a snapshot. The third store is down, so the leader cannot commit the write
 * before that has ended, and a read that was forwarded to it would show the old value. */
TEST(eventual_store_shows_its_write_while_it_installs_a_snapshot)
{
    const struct bytes key = bytes_from("\0\0\0\0027", 5); /* key "7" of namespace NS */
    struct sim_cluster_config config = { .seed = 100, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct region_info info;
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.behind_max = 10;
    start_nodes(c, "eventual");
    unsigned leader = wait_for_leader(c), third = (leader + 1) % NODES;
    unsigned store = (leader + 2) % NODES;
    char *large = calloc(1, 150000);
    memset(large, 'v', 150000 - 1);
    CHECK_EQ(put(c, store, "7", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    cut_both_ways(c, store, leader);
    cut_both_ways(c, store, third);
    CHECK_EQ(put(c, store, "7", "new"), ERR_OK);
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    for (unsigned i = 0; i < 100; i++) { /* until the log no longer has what the store lacks */
        CHECK_EQ(put(c, leader, "1", large), ERR_OK);
        sim_cluster_run(c, 100 * MS);
    }
    sim_world_set_lane_time(sim_cluster_world(c, store), ENV_LANE_BULK, SECOND / 4, SECOND / 4);
    sim_cluster_restore_links(c);
    sim_cluster_crash(c, third, SIM_CRASH_KILL, 100 * SECOND);
    struct region_store *regions = node_regions(sim_cluster_node(c, store));
    for (unsigned i = 0; i < 60000 && region_info_at(regions, key, &info) != ERR_UNAVAILABLE; i++)
        sim_cluster_run(c, MS);
    CHECK_EQ(region_info_at(regions, key, &info), ERR_UNAVAILABLE);
    struct call scan = { .op = { .kind = SIM_CLIENT_SCAN,
                                 .ns = NS,
                                 .key = BYTES("7"),
                                 .end = BYTES("8"),
                                 .count = 1,
                                 .timeout_ns = 10 * SECOND,
                                 .done = call_done } };
    sim_client_set_leader(sim_cluster_client(c, store), store);
    sim_client_send(sim_cluster_client(c, store), &scan.op);
    check_value(c, store, "7", "new");
    while (!scan.done)
        sim_cluster_run(c, MS);
    struct bytes rows = buf_bytes(&scan.op.result);
    struct sim_client_row row;
    CHECK(sim_client_row(&rows, &row));
    CHECK_BYTES(row.value, BYTES("new"));
    buf_free(&scan.op.result);
    buf_free(&scan.op.next);
    free(large);
    sim_cluster_free(c);
}

static const struct region_peer_info *peer_on(const struct region_info *info, unsigned node)
{
    for (size_t i = 0; i < info->peer_count; i++)
        if (info->peers[i].store == node + 1)
            return &info->peers[i];
    return NULL;
}

/* Proposes one change of a peer on `node`. Does nothing if that is not possible now. */
static void change_peer(struct sim_cluster *c, struct bytes key, enum raft_cc_kind kind,
                        unsigned node)
{
    struct region_info info;
    struct pd *pd = node_pd(sim_cluster_node(c, wait_for_leader(c)));
    unsigned leader = leader_of(c, key, &info);
    if (leader == NO_NODE)
        return;
    const struct region_peer_info *peer = peer_on(&info, node);
    /* An existing peer is named by its id. A new peer is named by its store, and gets a new id from the PD. */
    struct region_peer_change change = { kind, peer != NULL ? peer->id : 0,
                                         peer != NULL ? 0 : node + 1 };
    if (peer != NULL || pd_allocate_store_id(pd, STORAGE_VERSION, &change.peer, NULL) == ERR_OK)
        (void)!region_change_peers(node_regions(sim_cluster_node(c, leader)), info.id,
                                   (struct region_epoch){ info.conf_ver, info.version }, &change, 1,
                                   NULL);
}

/* Moves the replica of an encoded key's region from node `from`, which must not lead it, to node `to`. The steps: add a
 * learner, promote it, demote the old peer, remove it. */
static void move_replica(struct sim_cluster *c, struct bytes key, unsigned from, unsigned to)
{
    struct region_info info;
    for (unsigned i = 0; i < 3000; i++, sim_cluster_run(c, 10 * MS)) {
        if (leader_of(c, key, &info) == NO_NODE)
            continue;
        const struct region_peer_info *old = peer_on(&info, from), *new = peer_on(&info, to);
        if (new == NULL || !new->voter)
            change_peer(c, key, new == NULL ? RAFT_CC_LEARNER : RAFT_CC_VOTER, to);
        else if (old != NULL)
            change_peer(c, key, old->voter ? RAFT_CC_LEARNER : RAFT_CC_REMOVE, from);
        else
            return;
    }
    fail_msg("the replica was not moved");
}

/* A store loses its replica before it can send its pending write, and is then added to the region again. It does not
 * reach the PD leader, so its cached route does not show the new replica. With some seeds, the leader acknowledges the
 * write while the store fetches a snapshot that lacks the write. A read at the store must still show the write. */
static void get_replica_back(uint64_t seed)
{
    const struct bytes key = bytes_from("\0\0\0\0027", 5); /* key "7" of namespace NS */
    struct sim_cluster_config config = {
        .seed = seed, .nodes = NODES + 1, .joiners = 1, .clients = NODES + 1
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct region_info info;
    start_nodes(c, "eventual");
    unsigned pd = wait_for_leader(c), leader = (pd + 1) % NODES, store = (pd + 2) % NODES;
    CHECK_EQ(put(c, store, "7", "old"), ERR_OK);
    CHECK(split_at_key(c, 5));
    sim_cluster_run(c, 3 * SECOND);
    unsigned first = leader_of(c, key, &info);
    if (first != leader)
        CHECK_EQ(
            region_transfer(node_regions(sim_cluster_node(c, first)), info.id, leader + 1, NULL),
            ERR_OK);
    sim_cluster_run(c, 2 * SECOND);

    cut_both_ways(c, store, leader);
    CHECK_EQ(put(c, store, "7", "new"), ERR_OK);
    /* the crash closes the store's connections: an open one would deliver the write when its link is restored */
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    move_replica(c, key, store, /* to */ NODES);
    for (unsigned i = 0; i < 600 && has_region_of(c, store, key); i++)
        sim_cluster_run(c, 100 * MS);
    sim_cluster_run(c, 3 * SECOND);
    CHECK(!has_region_of(c, store, key));
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), 1);

    cut_both_ways(c, store, pd);
    change_peer(c, key, RAFT_CC_LEARNER, store);
    sim_cluster_run(c, 300 * MS);
    sim_world_set_lane_time(sim_cluster_world(c, store), ENV_LANE_BULK, SECOND, SECOND);
    sim_cluster_restore_links(c);
    cut_both_ways(c, store, pd);
    for (unsigned i = 0; i < 200000 && !has_region_of(c, store, key); i++)
        sim_cluster_run(c, MS / 10);
    if (has_region_of(c, store, key)) { /* else the PD leader has removed the learner */
        separate(c);
        check_value(c, store, "7", "new");
    }
    sim_cluster_restore_links(c);
    wait_until_equal(c);
    sim_cluster_run(c, 2 * SECOND);
    check_nothing_pending(c);
    sim_cluster_free(c);
}

TEST(eventual_store_shows_its_write_when_its_replica_returns)
{
    for (uint64_t seed = 100; seed < 116; seed++)
        get_replica_back(seed);
}

/* Scans [start, end) at a node, page by page. Checks that the range has one row, with this value. */
static void check_only_row(struct sim_cluster *c, unsigned node, const char *start, const char *end,
                           bool reverse, const char *value)
{
    struct call call = { .op = { .more = true } };
    struct buf position = { 0 };
    unsigned rows = 0;
    for (unsigned page = 0; call.op.more; page++) {
        call = (struct call){ .op = { .kind = SIM_CLIENT_SCAN,
                                      .key = BYTES(start),
                                      .end = BYTES(end),
                                      .reverse = reverse,
                                      .count = 10 } };
        if (page > 0)
            *(reverse ? &call.op.end : &call.op.key) = buf_bytes(&position);
        ask(c, node, &call);
        CHECK(call.op.outcome == SIM_CLIENT_DONE && call.op.endpoint == node);
        struct sim_client_row row;
        for (struct bytes in = buf_bytes(&call.op.result); sim_client_row(&in, &row); rows++)
            CHECK_BYTES(row.value, BYTES(value));
        buf_free(&call.op.result);
        buf_free(&position);
        position = buf_take(&call.op.next);
    }
    CHECK_EQ(rows, 1);
    buf_free(&position);
}

/* A store has pending writes in two regions, and no replica of the region between them. So it forwards the scans that
 * begin there, to a store that has all three regions. */
TEST(eventual_scan_shows_a_pending_write_after_a_forwarded_page)
{
    const struct bytes middle = bytes_from("\0\0\0\0024", 5); /* key "4" of namespace NS */
    struct sim_cluster_config config = {
        .seed = 1, .nodes = NODES + 1, .joiners = 1, .clients = NODES + 1
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct region_info info;
    start_nodes(c, "eventual");
    unsigned pd = wait_for_leader(c), other = (pd + 1) % NODES, store = (pd + 2) % NODES;
    CHECK_EQ(put(c, store, "1", "old"), ERR_OK);
    CHECK_EQ(put(c, store, "7", "old"), ERR_OK);
    for (unsigned key = 3; key <= 6; key += 3) {
        CHECK(split_at_key(c, key));
        sim_cluster_run(c, 3 * SECOND);
    }
    CHECK_EQ(leader_of(c, middle, &info), pd);
    CHECK_EQ(region_transfer(node_regions(sim_cluster_node(c, pd)), info.id, other + 1, NULL),
             ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    move_replica(c, middle, store, /* to */ NODES);
    sim_cluster_run(c, 5 * SECOND);
    CHECK(!has_region_of(c, store, middle));

    cut_both_ways(c, store, pd);
    CHECK_EQ(put(c, store, "1", "new"), ERR_OK);
    CHECK_EQ(put(c, store, "7", "new"), ERR_OK);
    check_only_row(c, store, "4", "9", /* reverse */ false, "new");
    check_only_row(c, store, "0", "5", /* reverse */ true, "new");
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), 2);
    sim_cluster_free(c);
}

/* ---- A restore into the namespace ----------------------------------------------------------- */

struct fill {
    struct net_ask ask;
    bool done;
    struct net_status status;
};

static void fill_done(struct net_ask *request, err_t rc, struct bytes body)
{
    struct fill *q = (struct fill *)(void *)request;
    struct pb_field f;
    CHECK(rc == ERR_OK && pb_next(&body, &f) && net_status_read(f.bytes, &q->status) == ERR_OK);
    q->done = true;
}

/* Sends a row of a backup to a node, and returns the status code. */
static err_t fill(struct sim_cluster *c, unsigned node, uint32_t ns, const char *key)
{
    uint64_t now = region_hlc(node_regions(sim_cluster_node(c, node)));
    const struct eventual_row row = { .stamp = now, .node = 1, .value = BYTES("restored") };
    struct buf stored = { 0 }, encoded = { 0 }, body = { 0 };
    CHECK_EQ(eventual_row_encode(&stored, &row), ERR_OK);
    struct command command = { .kind = COMMAND_ROW,
                               .namespace_id = ns,
                               .key = BYTES(key),
                               .expected_version = now,
                               .value = eventual_row_after_stamp(buf_bytes(&stored)),
                               .fill = COMMAND_FILL_EVENTUAL,
                               .client_id = 7,
                               .seq = now };
    CHECK_EQ(command_encode(&command, &encoded), ERR_OK);
    pb_append_head(&body, 2, pb_item_size(COMMAND_ROW, encoded.len));
    pb_append_item(&body, COMMAND_ROW, buf_bytes(&encoded));
    struct fill q = { .ask = { .address = sim_cluster_address(c, node),
                               .method = NET_RESTORE_ROWS,
                               .body = buf_bytes(&body),
                               .timeout_ns = 20 * SECOND,
                               .done = fill_done } };
    net_ask(sim_cluster_client_env(c, 0), &q.ask);
    while (!q.done)
        sim_cluster_run(c, 10 * MS);
    buf_free(&stored);
    buf_free(&encoded);
    buf_free(&body);
    return q.status.code;
}

/* No scan through another store shows the write of a store that is cut off. */
TEST(eventual_restore_keeps_a_pending_write)
{
    struct sim_cluster *c = start(/* seed */ 3);
    CHECK_EQ(put(c, 0, "deleted", NULL), ERR_OK);
    sim_cluster_run(c, SECOND);
    cut_both_ways(c, 0, 1);
    cut_both_ways(c, 0, 2);
    CHECK_EQ(put(c, 0, "pending", "acknowledged"), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(fill(c, 1, /* "default" is not eventual */ 1, "k"), ERR_FAILED_PRECONDITION);
    CHECK_EQ(fill(c, 1, NS, "deleted"), ERR_OK);
    CHECK_EQ(fill(c, 1, NS, "pending"), ERR_OK);
    sim_cluster_run(c, SECOND);
    check_value(c, 1, "pending", "restored");
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    for (unsigned node = 0; node < NODES; node++) {
        check_value(c, node, "pending", "acknowledged");
        check_value(c, node, "deleted", "restored");
    }
    sim_cluster_free(c);
}

TEST_MAIN()
