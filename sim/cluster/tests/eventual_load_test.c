/* Thousands of writes to an eventual namespace, from one client at each node, while stores are separated, and regions
 * and leaders change. In the end all replicas are equal, and have every acknowledged write, or one that wins against
 * it. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "eventual/row.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/disk.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"

/* There are so many keys that a lost write is seldom hidden by a later write of the same key. */
enum { WRITES = 10000, KEYS = 5000, RUNNING = 32 /* operations of each client at a time */ };

struct write {
    struct sim_client_op op;
    struct load *load;
    const struct write *before; /* the previous write of the same key */
    unsigned client, key;
    bool deleted, acknowledged;
    char name[8], value[8];
};

struct load {
    struct sim_cluster *c;
    unsigned nodes;
    struct prng prng;
    struct write *writes;
    const struct write *last[KEYS]; /* the last write of each key */
    unsigned splits, moves;         /* how many have begun */
    unsigned sent, ended, acknowledged, running[SIM_CLUSTER_CLIENTS_MAX];
};

static void write_ended(struct sim_client_op *op)
{
    struct write *w = (struct write *)(void *)op;
    w->acknowledged = op->outcome == SIM_CLIENT_DONE;
    w->load->ended++;
    w->load->acknowledged += w->acknowledged;
    w->load->running[w->client]--;
}

/* Puts or deletes a random key. */
static void send_write(struct load *l, unsigned client)
{
    struct write *w = &l->writes[l->sent];
    w->load = l;
    w->client = client;
    w->key = (unsigned)prng_below(&l->prng, KEYS);
    w->before = l->last[w->key];
    l->last[w->key] = w;
    w->deleted = prng_chance(&l->prng, 1, 4);
    snprintf(w->name, sizeof w->name, "%u", w->key);
    snprintf(w->value, sizeof w->value, "%u", l->sent);
    w->op = (struct sim_client_op){ .kind = w->deleted ? SIM_CLIENT_DELETE : SIM_CLIENT_PUT,
                                    .ns = NS,
                                    .key = BYTES(w->name),
                                    .value = BYTES(w->deleted ? "" : w->value),
                                    .timeout_ns = 3 * SECOND,
                                    .done = write_ended };
    l->sent++;
    l->running[client]++;
    sim_client_set_leader(sim_cluster_client(l->c, client), client);
    sim_client_send(sim_cluster_client(l->c, client), &w->op);
}

/* Sends writes to all nodes until `until` writes have been sent since the start. */
static void write_many(struct load *l, unsigned until)
{
    while (l->sent < until) {
        for (unsigned i = 0; i < l->nodes; i++)
            while (l->sent < until && l->running[i] < RUNNING)
                send_write(l, i);
        sim_cluster_run(l->c, MS);
    }
}

/* Returns true if the row has the value of this write, or if the write is a delete and the row a tombstone. */
static bool is_in_row(const struct write *w, const struct eventual_row *row)
{
    return w->deleted == row->deleted && (w->deleted || bytes_equal(BYTES(w->value), row->value));
}

/* Returns the winner among the acknowledged writes of a key: the write with the greatest stamp. NULL: no write was
 * acknowledged. If several writes have this stamp, the one from the store with the highest id wins. Clients do not know
 * that store, so the function then returns the write that the row has. */
static const struct write *find_winner(const struct load *l, unsigned key,
                                       const struct eventual_row *row)
{
    const struct write *winner = NULL;
    for (const struct write *w = l->last[key]; w != NULL; w = w->before)
        if (w->acknowledged && (winner == NULL || w->op.hlc > winner->op.hlc ||
                                (w->op.hlc == winner->op.hlc && is_in_row(w, row))))
            winner = w;
    return winner;
}

/* Returns true if the row may be the result of a write that was not acknowledged. */
static bool is_unacknowledged(const struct load *l, unsigned key, const struct eventual_row *row)
{
    for (const struct write *w = l->last[key]; w != NULL; w = w->before)
        if (!w->acknowledged && is_in_row(w, row))
            return true;
    return false;
}

/* Checks that the row has the acknowledged write that wins, or an unacknowledged write with a greater stamp. Accepts
 * any row if no write of the key was acknowledged. */
static void check_row(const struct load *l, unsigned key, const struct eventual_row *row)
{
    const struct write *winner = find_winner(l, key, row);
    if (winner == NULL || (row->stamp > winner->op.hlc && is_unacknowledged(l, key, row)))
        return;
    CHECK_EQ(row->stamp, winner->op.hlc);
    CHECK_EQ(row->deleted, winner->deleted);
    if (!row->deleted)
        CHECK_BYTES(row->value, BYTES(winner->value));
}

/* Checks the rows of all keys whose regions have a replica on the node. Returns the number of these keys. */
static unsigned check_rows(struct load *l, unsigned node)
{
    struct node *n = sim_cluster_node(l->c, node);
    struct buf value = { 0 };
    struct err e = { 0 };
    unsigned count = 0;
    for (unsigned key = 0; key < KEYS; key++) {
        uint8_t encoded[4 + 8];
        char name[8];
        uint64_t version;
        struct region_info info;
        struct eventual_row row = { 0 };
        snprintf(name, sizeof name, "%u", key);
        store_u32_be(encoded, NS);
        memcpy(encoded + 4, name, sizeof name);
        if (region_info_at(node_regions(n), bytes_from(encoded, 4 + strlen(name)), &info) != ERR_OK)
            continue;
        count++;
        buf_clear(&value);
        err_t rc = storage_get_cas(node_storage(n), NS, BYTES(name), &version, &value, &e);
        if (rc != ERR_NOT_FOUND)
            CHECK(rc == ERR_OK && eventual_row_decode_version(version, buf_bytes(&value), &row));
        check_row(l, key, &row);
    }
    buf_free(&value);
    return count;
}

static struct load load_new(uint64_t seed, unsigned nodes)
{
    struct load l = { .c = start_with(seed, nodes, /* pending_max */ 0),
                      .nodes = nodes,
                      .writes = calloc(WRITES, sizeof *l.writes) };
    CHECK(l.writes != NULL);
    prng_seed(&l.prng, seed);
    return l;
}

/* Ends all faults, waits until the replicas are equal, checks every key on every node, and frees the load. */
static void check_and_free_load(struct load *l)
{
    sim_cluster_restore_links(l->c);
    sim_cluster_restart_soon(l->c);
    while (l->ended < l->sent)
        sim_cluster_run(l->c, 10 * MS);
    /* time for the nodes to send the writes that they have accepted without a quorum to the leaders */
    sim_cluster_run(l->c, 20 * SECOND);
    wait_until_equal(l->c);
    check_nothing_pending(l->c);
    unsigned rows = 0;
    for (unsigned i = 0; i < l->nodes; i++)
        rows += check_rows(l, i);
    CHECK(rows >= 3 * KEYS); /* each region has at least three replicas */
    sim_cluster_free(l->c);
    free(l->writes);
}

/* Returns how many commands the node has applied since its start. */
static uint64_t applied_commands(struct load *l, unsigned node)
{
    return region_stats(node_regions(sim_cluster_node(l->c, node)))->writes;
}

/* Separated stores accept writes, which then reach the Raft log twice, in different orders: first when the links are
 * restored, and again when each store restarts and resends its whole journal. The duplicates must change no row. */
TEST(eventual_replicas_are_equal_after_10000_writes_while_separated)
{
    struct load l = load_new(5, NODES);
    separate(l.c);
    write_many(&l, WRITES);
    while (l.ended < l.sent)
        sim_cluster_run(l.c, 10 * MS);
    CHECK_EQ(l.acknowledged, WRITES);
    uint64_t pending = 0; /* of each key, a store keeps only its last write */
    for (unsigned i = 0; i < NODES; i++)
        pending += node_pending_writes(sim_cluster_node(l.c, i));
    CHECK(pending > WRITES / 2);
    /* the stores send their writes for the first time */
    sim_cluster_restore_links(l.c);
    sim_cluster_run(l.c, 20 * SECOND);
    check_nothing_pending(l.c);
    for (unsigned i = 0; i < NODES; i++)
        CHECK_EQ(check_rows(&l, i), KEYS);
    /* The stores restart one after the other, and send their writes again. The rows are checked after each restart: a
     * duplicate that had wrongly replaced a newer write could later be hidden by the duplicate of that write. */
    uint64_t duplicates = 0;
    for (unsigned i = 0; i < NODES; i++) {
        unsigned other = (i + 1) % NODES;
        uint64_t before = applied_commands(&l, other);
        sim_cluster_crash(l.c, i, SIM_CRASH_KILL, SECOND);
        sim_cluster_run(l.c, 20 * SECOND);
        duplicates += applied_commands(&l, other) - before;
        CHECK_EQ(check_rows(&l, other), KEYS);
    }
    CHECK(duplicates >= pending);
    check_and_free_load(&l);
}

/* Makes a random change of a random region: a split, merge, move or transfer of its leader. */
static void change_a_region(struct load *l)
{
    static region_change *const changes[] = { replicas_merge, replicas_step_move,
                                              replicas_transfer_leader };
    uint64_t which = prng_below(&l->prng, 5);
    if (which >= sizeof changes / sizeof *changes) {
        l->splits += split_at_key(l->c, (unsigned)prng_below(&l->prng, KEYS));
        return;
    }
    if (change_any_region(l->c, changes[which], &l->prng))
        l->moves += changes[which] == replicas_step_move;
}

/* Finds a node without a replica of region 1, and a written key whose region has a replica on that node. Returns
 * false if there is no such node. */
static bool find_node_without_region_1(struct load *l, unsigned *node, char key[8])
{
    uint8_t encoded[4 + 8];
    struct region_info info;
    store_u32_be(encoded, NS);
    for (*node = 0; *node < l->nodes; ++*node) {
        struct region_store *regions = node_regions(sim_cluster_node(l->c, *node));
        if (region_info(regions, REGION_SYSTEM, &info) == ERR_OK)
            continue;
        for (unsigned i = 0; i < l->sent; i++) {
            memcpy(encoded + 4, l->writes[i].name, strlen(l->writes[i].name));
            if (region_info_at(regions, bytes_from(encoded, 4 + strlen(l->writes[i].name)),
                               &info) == ERR_OK) {
                snprintf(key, 8, "%s", l->writes[i].name);
                return true;
            }
        }
    }
    return false;
}

/* Region 1 has the list of namespaces. A store without a replica of region 1 must still know the namespaces after a
 * restart, when it reaches no other store. */
TEST(eventual_store_without_region_1_accepts_writes_after_a_restart_alone)
{
    struct load l = load_new(18, /* nodes */ 4);
    struct call call = { .op = { .kind = SIM_CLIENT_PUT, .value = BYTES("v") } };
    unsigned node;
    char key[8];
    write_many(&l, 500);
    /* changes regions at random until there is such a store */
    for (int tries = 0; !find_node_without_region_1(&l, &node, key); tries++) {
        CHECK(tries < 1000);
        change_a_region(&l);
        sim_cluster_run(l.c, 200 * MS);
    }
    while (l.ended < l.sent)
        sim_cluster_run(l.c, 10 * MS);
    /* the store restarts alone, and must accept the write itself */
    separate(l.c);
    sim_cluster_crash(l.c, node, SIM_CRASH_KILL, SECOND);
    sim_cluster_restart_soon(l.c);
    sim_cluster_run(l.c, 5 * SECOND);
    call.op.key = BYTES(key);
    ask(l.c, node, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    CHECK_EQ(call.op.endpoint, node);
    check_value(l.c, node, key, "v");
    sim_cluster_free(l.c);
    free(l.writes);
}

/* Clients write while regions are split and merged, leaders change, links are blocked, and nodes are killed or lose
 * power. With a fourth node, replicas are moved too. */
static void write_under_faults(uint64_t seed)
{
    struct load l = load_new(seed, /* nodes */ 3 + seed % 2);
    while (l.sent < WRITES) {
        unsigned node = (unsigned)prng_below(&l.prng, l.nodes), other = (node + 1) % l.nodes;
        switch (prng_below(&l.prng, 9)) {
        case 0:
            separate(l.c);
            break;
        case 1:
            sim_cluster_cut_link(l.c, node, other);
            break;
        case 2:
            sim_cluster_crash(
                l.c, node, prng_chance(&l.prng, 1, 2) ? SIM_CRASH_RANDOM : SIM_CRASH_KILL, SECOND);
            break;
        case 3: /* a write to the journal finds the disk full, or its sync fails and the node exits */
            sim_disk_plan_fault(sim_cluster_disk(l.c, node),
                                prng_chance(&l.prng, 1, 2) ? SIM_FAULT_FULL : SIM_FAULT_SYNC,
                                "/eventual/", prng_range(&l.prng, 1, 5));
            break;
        case 4:
        case 5:
        case 6:
            change_a_region(&l);
            break;
        default:
            sim_cluster_restore_links(l.c);
            sim_cluster_run(l.c, prng_below(&l.prng, 3000) * MS);
        }
        unsigned until = l.sent + (unsigned)prng_range(&l.prng, 20, 150);
        write_many(&l, until < WRITES ? until : WRITES);
    }
    CHECK(l.acknowledged > WRITES / 2);
    CHECK(l.splits > 0 && (l.moves > 0 || l.nodes == 3));
    check_and_free_load(&l);
}

TEST(eventual_writes_survive_splits_moves_and_kills)
{
    run_seeds(write_under_faults);
}

/* Sets ret[i] to whether node i has a replica of the key's region. The key has one character. Returns true if exactly
 * three nodes have a replica. */
static bool find_replicas(struct sim_cluster *c, const char *key, bool ret[4])
{
    uint8_t encoded[5] = { 0, 0, 0, NS, (uint8_t)*key };
    struct region_info info;
    unsigned count = 0;
    for (unsigned i = 0; i < 4; i++) {
        ret[i] = region_info_at(node_regions(sim_cluster_node(c, i)),
                                bytes_from(encoded, sizeof encoded), &info) == ERR_OK;
        count += ret[i];
    }
    return count == 3;
}

/* `a` and `b` say for two regions which nodes have a replica. Returns the first node i where a[i] is `has_a` and
 * b[i] is `has_b`. */
static unsigned node_with(const bool a[4], const bool b[4], bool has_a, bool has_b)
{
    unsigned i = 0;
    while (i < 4 && (a[i] != has_a || b[i] != has_b))
        i++;
    CHECK(i < 4);
    return i;
}

/* The region of key "1" has no quorum, and a node has very many pending writes for it. The region of key "9" has a
 * quorum. When this node accepts a write of "9", the write must soon reach the other replica that is up. */
TEST(eventual_region_without_a_quorum_does_not_delay_others)
{
    enum { COUNT = 40000 };
    struct load l = load_new(77, /* nodes */ 4);
    struct sim_cluster *c = l.c;
    struct call *calls = calloc(COUNT, sizeof *calls);
    char(*keys)[8] = calloc(COUNT, sizeof *keys), key_9[] = "9";
    bool has_1[4], has_9[4]; /* for each node: it has a replica of the region of "1", of "9" */
    unsigned waited_ms = 0;
    CHECK(calls != NULL && keys != NULL && split_at_key(c, 5));
    /* moves replicas until the two regions are not on the same three nodes */
    for (int tries = 0; !find_replicas(c, "1", has_1) || !find_replicas(c, key_9, has_9) ||
                        memcmp(has_1, has_9, sizeof has_1) == 0;
         tries++) {
        CHECK(tries < 1000);
        (void)change_any_region(c, replicas_step_move, &l.prng);
        sim_cluster_run(c, 2 * SECOND);
    }
    /* `node` has replicas of both regions, `other` only of the region of "9"; the remaining two nodes go down */
    unsigned other = node_with(has_1, has_9, /* has_a */ false, /* has_b */ true),
             down[2] = { node_with(has_1, has_9, /* has_a */ true, /* has_b */ false) };
    unsigned node = node_with(has_1, has_9, /* has_a */ true, /* has_b */ true);
    for (down[1] = node + 1; !has_1[down[1]] || !has_9[down[1]];) /* the second node with both */
        down[1]++;
    for (unsigned i = 0; i < 2; i++) {
        sim_cluster_keep_down(c, down[i]);
        sim_cluster_crash(c, down[i], SIM_CRASH_KILL, SECOND);
    }
    sim_cluster_run(c, 15 * SECOND);
    /* these writes stay pending */
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(keys[i], sizeof keys[i], "1%05u", i);
        calls[i].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                              .ns = NS,
                                              .key = BYTES(keys[i]),
                                              .value = BYTES("v"),
                                              .timeout_ns = 10 * SECOND,
                                              .done = call_done };
        sim_client_set_leader(sim_cluster_client(c, node), node);
        sim_client_send(sim_cluster_client(c, node), &calls[i].op);
        if (i % 64 == 0)
            sim_cluster_run(c, MS);
    }
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, node)), COUNT);
    /* this write must reach `other` within a second */
    CHECK_EQ(put(c, node, key_9, "v"), ERR_OK);
    for (err_t rc = ERR_NOT_FOUND; rc != ERR_OK; waited_ms += 10) {
        struct buf value = { 0 };
        sim_cluster_run(c, 10 * MS);
        rc = storage_get_cas(node_storage(sim_cluster_node(c, other)), NS, BYTES(key_9), NULL,
                             &value, NULL);
        buf_free(&value);
        CHECK(waited_ms < 1000);
    }
    sim_cluster_free(c);
    free(l.writes);
    free(calls);
    free(keys);
}

TEST_MAIN()
