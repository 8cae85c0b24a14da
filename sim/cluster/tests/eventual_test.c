/* Eventual namespaces in a simulated cluster. Nodes that are separated from each other accept writes. When they are
 * connected again, all replicas become equal, and have every acknowledged write, or one that wins against it. */
#include "sim_cluster/cluster.h"

#include <malloc.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "eventual/row.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"

/* Reads the first page of a scan through a node. Checks that the page has these keys, each a single letter, and that
 * the next page begins at `next`; NULL: there is no next page. */
static void check_page(struct sim_cluster *c, unsigned node, const char *from, const char *end,
                       unsigned limit, const char *keys, const char *next)
{
    struct call call = {
        .op = { .kind = SIM_CLIENT_SCAN, .key = BYTES(from), .end = BYTES(end), .count = limit }
    };
    struct sim_client_row row;
    char have[32] = "";
    ask(c, node, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    for (struct bytes rows = buf_bytes(&call.op.result); sim_client_row(&rows, &row);)
        snprintf(have + strlen(have), sizeof have - strlen(have), "%.*s", (int)row.key.len,
                 (const char *)row.key.data);
    CHECK_STR(have, keys);
    CHECK_EQ(call.op.more, next != NULL);
    if (next != NULL)
        CHECK_BYTES(buf_bytes(&call.op.next), BYTES(next));
    buf_free(&call.op.result);
    buf_free(&call.op.next);
}

TEST(eventual_namespace_is_written_and_read_at_any_node)
{
    struct sim_cluster *c = start(1);
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_EQ(put(c, i, "k", "v"), ERR_OK);
        check_value(c, i, "k", "v");
        CHECK_EQ(put(c, i, "k", ""), ERR_OK);
        check_value(c, i, "k", "");
        CHECK_EQ(put(c, i, "k", NULL), ERR_OK);
        check_value(c, i, "k", NULL);
    }
    for (const char *key = "e\0d\0c\0b\0a\0"; *key != 0; key += 2)
        CHECK_EQ(put(c, 0, key, "v"), ERR_OK);
    CHECK_EQ(put(c, 0, "c", NULL), ERR_OK);
    check_page(c, 0, "a", "f", /* limit */ 100, "abde", NULL);
    check_page(c, 0, "b", "e", /* limit */ 100, "bd", NULL);
    sim_cluster_free(c);
}

/* Reads the first two rows from "d" to "e" at node 0, and checks their keys. */
static void check_first_two(struct sim_cluster *c, const char *first, const char *second)
{
    struct call call = {
        .op = { .kind = SIM_CLIENT_SCAN, .key = BYTES("d"), .end = BYTES("e"), .count = 2 }
    };
    struct sim_client_row row;
    ask(c, 0, &call);
    struct bytes rows = buf_bytes(&call.op.result);
    CHECK(sim_client_row(&rows, &row));
    CHECK_BYTES(row.key, BYTES(first));
    CHECK(sim_client_row(&rows, &row));
    CHECK_BYTES(row.key, BYTES(second));
    CHECK(call.op.more);
    buf_free(&call.op.result);
    buf_free(&call.op.next);
}

/* There are many deleted keys before the first row. A scan skips them within one page: the client does not need a
 * request for each of them. */
TEST(eventual_scan_skips_deleted_keys)
{
    struct sim_cluster *c = start(10);
    char key[8];
    /* only d099, d199 and d299 get values; the other keys are deleted */
    for (unsigned i = 0; i < 300; i++) {
        snprintf(key, sizeof key, "d%03u", i);
        CHECK_EQ(put(c, 0, key, i % 100 == 99 ? "v" : NULL), ERR_OK);
    }
    sim_cluster_run(c, 2 * SECOND);
    check_first_two(c, "d099", "d199");
    /* without a quorum the next writes stay pending, so scans have to merge them with the stored rows */
    separate(c);
    CHECK_EQ(put(c, 0, "d150", "v"), ERR_OK);
    check_first_two(c, "d099", "d150");
    CHECK_EQ(put(c, 0, "d099", NULL), ERR_OK);
    check_first_two(c, "d150", "d199");
    sim_cluster_free(c);
}

TEST(d65_eventual_namespace_refuses_versions)
{
    struct sim_cluster *c = start(2);
    struct sim_client_command commands[] = {
        { .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES("a"), .value = BYTES("v") },
        { .kind = SIM_CLIENT_PUT, .ns = 1, .key = BYTES("b"), .value = BYTES("v") },
    };
    static const enum sim_client_kind kinds[] = { SIM_CLIENT_CAS, SIM_CLIENT_CAS_DELETE,
                                                  SIM_CLIENT_CAS_GET, SIM_CLIENT_CAS_SCAN,
                                                  SIM_CLIENT_BATCH };
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        struct call call = { .op = { .kind = kinds[i],
                                     .key = BYTES("a"),
                                     .value = BYTES("v"),
                                     .end = BYTES("b"),
                                     .count = 2,
                                     .commands = commands } };
        ask(c, 0, &call);
        CHECK_EQ(call.op.code, ERR_MODE_MISMATCH);
        buf_free(&call.op.result);
    }
    check_value(c, 0, "a", NULL);
    /* from now on the client sends exactly-once writes */
    sim_client_set_exactly_once(sim_cluster_client(c, 0), /* id */ 7);
    CHECK_EQ(put(c, 0, "a", "v"), ERR_MODE_MISMATCH);
    sim_cluster_free(c);
}

TEST(eventual_writes_are_accepted_and_read_without_a_quorum)
{
    struct sim_cluster *c = start(3);
    static const char *const own_keys[NODES] = { "a", "b", "c" }, *const values[NODES] = { "0", "1",
                                                                                           "2" };
    for (const char *key = "x\0y\0"; *key != 0; key += 2)
        CHECK_EQ(put(c, 0, key, "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    /* each node writes a key of its own, overwrites "x" and deletes "y" */
    separate(c);
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_EQ(put(c, i, own_keys[i], values[i]), ERR_OK);
        CHECK_EQ(put(c, i, "x", values[i]), ERR_OK);
        CHECK_EQ(put(c, i, "y", NULL), ERR_OK);
    }
    /* each node shows its own writes, and none of the others */
    for (unsigned i = 0; i < NODES; i++) {
        char keys[] = { own_keys[i][0], 'x', 0 }, next[] = { 'x', 0 };
        check_value(c, i, own_keys[i], values[i]);
        check_value(c, i, own_keys[(i + 1) % NODES], NULL);
        check_value(c, i, "x", values[i]);
        check_value(c, i, "y", NULL);
        check_page(c, i, "a", "z", /* limit */ 100, keys, NULL);
        keys[1] = 0; /* a page of one row ends before "x" */
        check_page(c, i, "a", "z", /* limit */ 1, keys, next);
    }
    sim_cluster_restore_links(c);
    wait_until_equal(c);
    for (unsigned i = 0; i < NODES; i++) {
        check_page(c, i, "a", "z", /* limit */ 100, "abcx", NULL);
        check_value(c, i, "x", "2"); /* the last write */
    }
    sim_cluster_free(c);
}

/* A region is idle, and then a store loses its power and starts again without the others. It must still know that the
 * region's last writes are committed: otherwise it would show what the keys had before. */
TEST(eventual_store_that_starts_alone_has_the_last_writes_of_an_idle_region)
{
    struct sim_cluster *c = start(24);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES;
    CHECK_EQ(put(c, leader, "k", "old"), ERR_OK);
    CHECK_EQ(put(c, leader, "k", "new"), ERR_OK);
    sim_cluster_run(c, 30 * SECOND);
    separate(c);
    sim_cluster_crash(c, store, SIM_CRASH_LOSE, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(put(c, store, "other", "v"), ERR_OK); /* connects the client again */
    check_value(c, store, "k", "new");
    sim_cluster_free(c);
}

/* The region has replicas on three of four stores, and only one of these three is up. The store without a replica must
 * forward batches to the one that is up. */
TEST(eventual_batches_reach_the_last_replica_through_another_store)
{
    static const uint8_t key[] = { 0, 0, 0, NS };
    struct sim_cluster *c = start_with(6, /* nodes */ 4, /* pending_max */ 0);
    struct sim_client_command commands[] = {
        { .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES("a"), .value = BYTES("1") },
        { .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES("b"), .value = BYTES("2") },
    };
    struct call call = { .op = { .kind = SIM_CLIENT_BATCH, .count = 2, .commands = commands } };
    struct region_info info;
    unsigned without_replica = 0;
    /* Store id (node + 1) of the last node with a replica. The `for` loop below kills the other two. */
    unsigned survivor_id = 0;
    while (region_info_at(node_regions(sim_cluster_node(c, without_replica)),
                          bytes_from(key, sizeof key), &info) == ERR_OK)
        without_replica++;
    for (unsigned i = 0; i < 4; i++) {
        if (i == without_replica)
            continue;
        if (survivor_id != 0) {
            sim_cluster_keep_down(c, survivor_id - 1);
            sim_cluster_crash(c, survivor_id - 1, SIM_CRASH_KILL, SECOND);
        }
        survivor_id = i + 1;
    }
    sim_cluster_run(c, 5 * SECOND);
    ask(c, without_replica, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    CHECK_EQ(call.op.endpoint, without_replica);
    check_value(c, survivor_id - 1, "b", "2");
    for (unsigned i = 0; i < 4; i++)
        sim_cluster_allow_restart(c, i);
    sim_cluster_free(c);
}

/* Only one store is up, and it was not the leader. A gateway must pass writes and reads on to it. */
TEST(eventual_gateway_answers_without_a_quorum)
{
    enum { GATEWAY = NODES };
    struct sim_cluster_config config = {
        .seed = 6, .nodes = NODES + 1, .joiners = 1, .clients = NODES + 1
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    start_nodes(c, "eventual");
    unsigned survivor = (wait_for_leader(c) + 1) % NODES;
    for (unsigned i = 0; i < NODES; i++) {
        sim_cluster_cut_link(c, /* from the gateway's client */ NODES + 1 + GATEWAY, i);
        if (i == survivor)
            continue;
        sim_cluster_keep_down(c, i);
        sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
    }
    sim_cluster_run(c, 30 * SECOND);
    CHECK_EQ(put(c, GATEWAY, "k", "v"), ERR_OK);
    check_value(c, GATEWAY, "k", "v");
    check_value(c, survivor, "k", "v");
    sim_cluster_free(c);
}

/* A separated store accepts writes until too many are pending. After it has passed these on, it accepts writes
 * again. */
TEST(d66_eventual_writes_are_refused_when_too_many_are_pending)
{
    /* the store must accept FITS values of SIZE bytes; NEVER_FIT of them exceed the limit of 4 MiB */
    enum { SIZE = 100000, FITS = 30, NEVER_FIT = 45 };
    struct sim_cluster *c = start_with(4, NODES, /* pending_max */ 4 << 20);
    char *large = malloc(SIZE), key[8];
    unsigned accepted = 0, code = ERR_OK;
    memset(large, 'v', SIZE - 1);
    large[SIZE - 1] = 0;
    separate(c);
    while (code == ERR_OK && accepted < NEVER_FIT) {
        snprintf(key, sizeof key, "%u", accepted);
        code = put(c, 1, key, large);
        accepted += code == ERR_OK;
    }
    CHECK(accepted >= FITS && accepted < NEVER_FIT);
    CHECK_EQ(code, ERR_SERVER_IS_BUSY);
    sim_cluster_restore_links(c);
    wait_until_equal(c);
    CHECK_EQ(put(c, 1, "more", large), ERR_OK);
    check_value(c, 0, "0", large);
    free(large);
    sim_cluster_free(c);
}

/* A batch that alone exceeds the limit of pending writes never fits. It must get TOO_LARGE, so that nobody retries. */
TEST(eventual_batch_above_the_limit_of_pending_writes_is_too_large)
{
    enum { COUNT = 60000 }; /* about 2 MiB in the request, and more than twice as much as rows */
    struct sim_cluster *c = start_with(4, NODES, /* pending_max */ 4 << 20);
    struct sim_client_command *commands = calloc(COUNT, sizeof *commands);
    struct call call = { .op = { .kind = SIM_CLIENT_BATCH, .count = COUNT, .commands = commands } };
    for (unsigned i = 0; i < COUNT; i++)
        commands[i] = (struct sim_client_command){ .kind = SIM_CLIENT_PUT,
                                                   .ns = NS,
                                                   .key = BYTES("k"),
                                                   .value = BYTES("twenty bytes of text") };
    ask(c, 0, &call);
    CHECK_EQ(call.op.code, ERR_TOO_LARGE);
    free(commands);
    sim_cluster_free(c);
}

/* A store has more pending writes than the leader takes at a time. All of them must reach the leader. */
TEST(eventual_writes_are_passed_on_to_a_leader_with_lower_limits)
{
    enum { LIMIT = 50, COUNT = 3 * LIMIT };
    struct sim_cluster_config config = { .seed = 14, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    char key[8];
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.uncommitted_max = LIMIT;
    start_nodes(c, "eventual");
    separate(c);
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "%u", i);
        CHECK_EQ(put(c, 1, key, "v"), ERR_OK);
    }
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 30 * SECOND);
    check_value(c, 0, "0", "v");
    check_value(c, 2, key, "v");
    sim_cluster_free(c);
}

/* A store is connected again, but the links carry only about 2 Mbit/s. It cannot send 1 MiB within the time limit of a
 * request, so it must send fewer writes at a time. */
TEST(eventual_writes_are_passed_on_over_a_slow_link)
{
    enum { SIZE = 10000, COUNT = 200 };
    struct sim_cluster_config config = { .seed = 27, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    for (unsigned i = 0; i < NODES; i++) /* allows 1 MiB of writes per request, as by default */
        sim_cluster_node_config(c, i)->storage.segment_bytes = 4 << 20;
    start_nodes(c, "eventual");
    struct sim_net slow = sim_world_net_default();
    unsigned store = (wait_for_leader(c) + 1) % NODES;
    char *value = calloc(1, SIZE), key[8];
    memset(value, 'v', SIZE - 1);
    sim_cluster_cut_link(c, store, (store + 1) % NODES);
    sim_cluster_cut_link(c, store, (store + 2) % NODES);
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "%u", i);
        CHECK_EQ(put(c, store, key, value), ERR_OK);
    }
    /* the crash closes the store's connections: an open one would deliver its old requests when its link is restored */
    sim_cluster_crash(c, store, SIM_CRASH_LOSE, SECOND);
    sim_cluster_run(c, 20 * SECOND);
    slow.latency_min_ns = slow.latency_max_ns = 30 * MS;
    slow.window = 8 << 10;
    sim_world_set_net(sim_cluster_base_world(c), &slow);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 180 * SECOND);
    check_nothing_pending(c);
    check_value(c, (store + 1) % NODES, key, value);
    free(value);
    sim_cluster_free(c);
}

/* A separated store accepts writes while its clock is a day ahead. After the clock is set right and the store is
 * connected again, these writes get new stamps, so that later writes win. */
TEST(d62_eventual_writes_of_a_clock_that_was_ahead_do_not_win_for_ever)
{
    struct sim_cluster *c = start(9);
    CHECK_EQ(put(c, 0, "x", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 24 * 3600 * (int64_t)SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(put(c, 2, "x", "ahead"), ERR_OK);
    CHECK_EQ(put(c, 2, "y", "ahead"), ERR_OK);
    CHECK_EQ(put(c, 2, "y", "last"), ERR_OK);
    check_value(c, 2, "x", "ahead");
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    /* no requests through node 2 from here on: its client would send stamps of tomorrow with its writes */
    for (unsigned i = 0; i < 2; i++) {
        check_value(c, i, "x", "ahead");
        check_value(c, i, "y", "last");
    }
    CHECK_EQ(put(c, 0, "x", "new"), ERR_OK);
    CHECK_EQ(put(c, 1, "y", "new"), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    /* after the restart, the node's journal must not bring back stamps of tomorrow */
    sim_cluster_crash(c, 2, SIM_CRASH_LOSE, SECOND);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    for (unsigned i = 0; i < 2; i++) {
        check_value(c, i, "x", "new");
        check_value(c, i, "y", "new");
    }
    sim_cluster_free(c);
}

/* The clock of a store was a day ahead, so its pending write gets a new stamp when the store is connected again. The
 * store must save the new stamp in its journal before it sends the write. Otherwise the write could get another new
 * stamp after a restart, and replace a later write. */
TEST(eventual_writes_get_new_stamps_only_once)
{
    struct sim_cluster *c = start(11);
    CHECK_EQ(put(c, 0, "x", "old"), ERR_OK);
    separate(c);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 24 * 3600 * (int64_t)SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(put(c, 2, "x", "ahead"), ERR_OK);
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    /* makes the journal slow, so that it keeps the old stamp for some time */
    sim_world_set_lane_time(sim_cluster_world(c, 2), ENV_LANE_LOG, SECOND, SECOND);
    for (bool passed_on = false; !passed_on;) {
        struct call call = { .op = { .kind = SIM_CLIENT_GET, .key = BYTES("x") } };
        sim_cluster_run(c, 10 * MS);
        ask(c, 0, &call);
        passed_on = bytes_equal(buf_bytes(&call.op.result), BYTES("ahead"));
        buf_free(&call.op.result);
    }
    /* a later write, which must survive the restart of node 2 */
    CHECK_EQ(put(c, 0, "x", "new"), ERR_OK);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    for (unsigned i = 0; i < 2; i++)
        check_value(c, i, "x", "new");
    sim_cluster_free(c);
}

/* Limits the disk of a node so that 97 % of it are used. Its store then refuses puts. Returns the former capacity. */
static uint64_t fill_disk(struct sim_cluster *c, unsigned node)
{
    uint64_t available, total;
    struct err e = { 0 };
    CHECK_OK(
        env_disk_free(sim_world_env(sim_cluster_world(c, node)), "/store", &available, &total, &e),
        e);
    sim_disk_set_capacity(sim_cluster_disk(c, node), (total - available) * 100 / 97);
    return total;
}

/* A store with a full disk refuses puts. Deletes make room, so it must accept them and pass them on to the leader. */
TEST(eventual_deletes_are_done_when_disks_are_full)
{
    struct sim_cluster *c = start(12);
    for (const char *key = "a\0b\0"; *key != 0; key += 2)
        CHECK_EQ(put(c, 0, key, "v"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    for (unsigned i = 0; i < NODES; i++)
        fill_disk(c, i);
    sim_cluster_run(c, 3 * SECOND);
    CHECK_EQ(put(c, 1, "c", "v"), ERR_DISK_FULL);
    CHECK_EQ(put(c, 1, "a", NULL), ERR_OK);
    sim_cluster_run(c, 3 * SECOND);
    for (unsigned i = 0; i < NODES; i++) {
        check_value(c, i, "a", NULL);
        check_value(c, i, "b", "v");
    }
    sim_cluster_free(c);
}

/* Only the leader's disk is full. Another store still accepts puts, but the leader refuses them. A delete makes room,
 * so the other store must pass the delete on before the puts. */
TEST(eventual_deletes_do_not_wait_for_puts_that_a_full_disk_refuses)
{
    enum { PUTS = 300 };
    struct sim_cluster *c = start(21);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES;
    char key[8];
    CHECK_EQ(put(c, store, "a", "v"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    uint64_t capacity = fill_disk(c, leader);
    sim_cluster_run(c, 3 * SECOND);
    for (unsigned i = 0; i < PUTS; i++) {
        snprintf(key, sizeof key, "%u", i);
        CHECK_EQ(put(c, store, key, "v"), ERR_OK);
    }
    CHECK_EQ(put(c, store, "a", NULL), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    check_value(c, leader, "a", NULL);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), PUTS);
    /* when the leader has room again, the puts follow */
    sim_disk_set_capacity(sim_cluster_disk(c, leader), capacity);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    check_nothing_pending(c);
    check_value(c, leader, key, "v");
    sim_cluster_free(c);
}

/* The leader's disk is full, so puts stay pending on another store, until that store refuses puts too. It must still
 * accept deletes. */
TEST(eventual_deletes_are_accepted_when_too_many_puts_are_pending)
{
    enum { SIZE = 100000, NEVER_FIT = 45 };
    struct sim_cluster *c = start_with(23, NODES, /* pending_max */ 4 << 20);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES, accepted = 0;
    char *large = malloc(SIZE), key[8];
    memset(large, 'v', SIZE - 1);
    large[SIZE - 1] = 0;
    CHECK_EQ(put(c, store, "a", "v"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    fill_disk(c, leader);
    sim_cluster_run(c, 3 * SECOND);
    do {
        CHECK(accepted < NEVER_FIT);
        snprintf(key, sizeof key, "%u", accepted++);
    } while (put(c, store, key, large) == ERR_OK);
    while (put(c, store, key, "v") == ERR_OK) /* until small puts are refused too */
        snprintf(key, sizeof key, "%u", accepted++);
    CHECK_EQ(put(c, store, "a", NULL), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    check_value(c, leader, "a", NULL);
    free(large);
    sim_cluster_free(c);
}

/* Makes a store the leader of the region that has this key. */
static void move_leader(struct sim_cluster *c, char key, unsigned to)
{
    const uint8_t encoded[] = { 0, 0, 0, NS, (uint8_t)key };
    struct region_info info;
    for (unsigned tries = 0; tries < 100; tries++) {
        for (unsigned i = 0; i < NODES; i++) {
            struct region_store *regions = node_regions(sim_cluster_node(c, i));
            if (region_info_at(regions, bytes_from(encoded, sizeof encoded), &info) != ERR_OK ||
                !info.leads)
                continue;
            if (i == to)
                return;
            (void)!region_transfer(regions, info.id, to + 1, NULL);
        }
        sim_cluster_run(c, 100 * MS);
    }
    fail_msg("node %u does not become the leader", to);
}

/* One region's leader refuses puts, because its disk is full. Writes to another region are still passed on quickly. */
TEST(eventual_region_that_refuses_writes_does_not_delay_others)
{
    enum { REFUSED = 20, COUNT = 3000 };
    struct sim_cluster *c = start(22);
    struct call *calls = calloc(COUNT, sizeof *calls);
    char(*keys)[8] = calloc(COUNT, sizeof *keys), key[8];
    CHECK(calls != NULL && keys != NULL);
    /* Node 0, whose disk is full, leads the keys "1...". Node 1 leads the keys "7...". Node 2 gets all writes. */
    CHECK(split_at_key(c, 5));
    sim_cluster_run(c, 2 * SECOND);
    move_leader(c, '1', 0);
    move_leader(c, '7', 1);
    fill_disk(c, 0);
    sim_cluster_run(c, 3 * SECOND);
    for (unsigned i = 0; i < REFUSED; i++) {
        snprintf(key, sizeof key, "1%u", i);
        CHECK_EQ(put(c, 2, key, "v"), ERR_OK);
    }
    sim_client_set_leader(sim_cluster_client(c, 2), 2);
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(keys[i], sizeof keys[i], "7%u", i);
        calls[i].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                              .ns = NS,
                                              .key = BYTES(keys[i]),
                                              .value = BYTES("v"),
                                              .timeout_ns = 10 * SECOND,
                                              .done = call_done };
        sim_client_send(sim_cluster_client(c, 2), &calls[i].op);
    }
    sim_cluster_run(c, 300 * MS);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, 2)), REFUSED);
    for (unsigned i = 0; i < COUNT; i++)
        CHECK(calls[i].done && calls[i].op.outcome == SIM_CLIENT_DONE);
    free(calls);
    free(keys);
    sim_cluster_free(c);
}

/* A leader refuses one write again and again, while other writes are passed on. The age of the oldest pending write
 * must be that of the refused one. */
TEST(eventual_age_of_a_refused_write_grows)
{
    struct sim_cluster *c = start(23);
    char key[8];
    /* Node 0, whose disk is full, leads the key "1". Node 1 leads the keys "7...". Node 2 gets all writes. */
    CHECK(split_at_key(c, 5));
    sim_cluster_run(c, 2 * SECOND);
    move_leader(c, '1', 0);
    move_leader(c, '7', 1);
    fill_disk(c, 0);
    sim_cluster_run(c, 3 * SECOND);
    CHECK_EQ(put(c, 2, "1", "v"), ERR_OK);
    uint64_t accepted_at = sim_cluster_now(c);
    for (unsigned i = 0; i < 300; i++) {
        snprintf(key, sizeof key, "7%u", i);
        CHECK_EQ(put(c, 2, key, "v"), ERR_OK);
        CHECK(node_pending_age_ms(sim_cluster_node(c, 2)) >=
              (sim_cluster_now(c) - accepted_at) / MS);
    }
    sim_cluster_free(c);
}

/* Called for each entry of a folder: counts the files of the journal. */
static err_t count_journal_file(void *user, const char *name, bool is_dir)
{
    *(unsigned *)user += !is_dir && strstr(name, ".log") != NULL;
    return ERR_OK;
}

/* The journal needs room for a batch, but the disk is full. An older file of the journal has no pending writes any
 * more. The store must still remove this file, which makes room. */
TEST(eventual_journal_files_are_removed_when_the_disk_is_full)
{
    enum {
        SIZE = 150000,
        VALUES_PER_FILE = (4 << 20) / SIZE + 1 /* so many fill a file of the journal */
    };
    struct sim_cluster *c = start(13);
    struct call begins_file = { .op = { .kind = SIM_CLIENT_PUT, .key = BYTES("last") } },
                finds_disk_full = begins_file;
    struct call *calls[] = { &begins_file, &finds_disk_full };
    struct err e = { 0 };
    char *large = malloc(SIZE), key[8];
    unsigned files = 0;
    memset(large, 'v', SIZE - 1);
    large[SIZE - 1] = 0;
    for (unsigned i = 0; i < VALUES_PER_FILE; i++) {
        snprintf(key, sizeof key, "%u", i);
        CHECK_EQ(put(c, 1, key, large), ERR_OK);
    }
    sim_cluster_run(c, 2 * SECOND);
    sim_world_stall_lane(sim_cluster_world(c, 1), ENV_LANE_LOG, SECOND);
    /* the first write begins a new file of the journal; the second one waits for that, and finds the disk full */
    for (unsigned i = 0; i < 2; i++) {
        calls[i]->op.ns = NS;
        calls[i]->op.value = BYTES(large);
        calls[i]->op.timeout_ns = 5 * SECOND;
        calls[i]->op.done = call_done;
        sim_client_set_leader(sim_cluster_client(c, 1), 1);
        sim_client_send(sim_cluster_client(c, 1), &calls[i]->op);
        sim_cluster_run(c, 100 * MS);
    }
    sim_disk_plan_fault(sim_cluster_disk(c, 1), SIM_FAULT_FULL, "/eventual/", /* nth */ 1);
    sim_cluster_run(c, 10 * SECOND);
    CHECK(begins_file.done && finds_disk_full.done);
    CHECK_OK(env_dir_list(sim_world_env(sim_cluster_world(c, 1)), "/store/eventual",
                          count_journal_file, &files, &e),
             e);
    CHECK_EQ(files, 1);
    free(large);
    sim_cluster_free(c);
}

/* A client overwrites the same large values again and again on a separated store, and adds one small value each time.
 * So each batch of the journal is large, but only its small write stays pending. The store must copy the small writes
 * to a new file, and remove the old files. */
TEST(eventual_journal_stays_short_under_load)
{
    /* LARGE: number of large values; SETS: how many rounds of writes may run at the same time */
    enum { ROUNDS = 100, LARGE = 18, SETS = 4, SIZE = 150000, FILES_MAX = 40 };
    struct sim_cluster *c = start(15);
    struct call calls[SETS][LARGE + 1];
    struct err e = { 0 };
    char *large = malloc(SIZE), keys[ROUNDS][8];
    static const char letters[LARGE][2] = { "a", "b", "c", "d", "e", "f", "g", "h", "i",
                                            "j", "k", "l", "m", "n", "o", "p", "q", "r" };
    unsigned files = 0;
    memset(large, 'v', SIZE - 1);
    large[SIZE - 1] = 0;
    separate(c);
    sim_world_set_lane_time(sim_cluster_world(c, 1), ENV_LANE_LOG, 100 * MS, 100 * MS);
    for (unsigned round = 0; round < ROUNDS; round++) {
        snprintf(keys[round], sizeof keys[round], "%u", round);
        for (unsigned i = 0; i <= LARGE; i++) {
            struct call *call = &calls[round % SETS][i];
            /* the earlier write that used this `call` must have succeeded */
            CHECK(round < SETS || (call->done && call->op.outcome == SIM_CLIENT_DONE));
            *call = (struct call){ .op = { .kind = SIM_CLIENT_PUT,
                                           .ns = NS,
                                           .key = BYTES(i < LARGE ? letters[i] : keys[round]),
                                           .value = BYTES(i < LARGE ? large : "v"),
                                           .timeout_ns = 10 * SECOND,
                                           .done = call_done } };
            sim_client_set_leader(sim_cluster_client(c, 1), 1);
            sim_client_send(sim_cluster_client(c, 1), &call->op);
        }
        sim_cluster_run(c, 101 * MS);
    }
    sim_cluster_run(c, SECOND);
    CHECK_OK(env_dir_list(sim_world_env(sim_cluster_world(c, 1)), "/store/eventual",
                          count_journal_file, &files, &e),
             e);
    CHECK(files < FILES_MAX);
    free(large);
    sim_cluster_free(c);
}

/* Returns the bytes that this process has allocated; 0 with the address sanitizer. */
static size_t heap_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

/* The replica of a store applies nothing, while the leader acknowledges the store's writes. A client overwrites one
 * key again and again. The store must keep only the last value in memory. */
TEST(eventual_store_whose_replica_lags_frees_replaced_writes)
{
    enum { SIZE = 150000, WRITES = 400 };
    struct sim_cluster_config config = { .seed = 25, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct err e = { 0 };
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->memory_bytes = 64 << 20; /* few log entries in memory */
    start_nodes(c, "eventual");
    unsigned store = (wait_for_leader(c) + 1) % NODES;
    char *large = calloc(1, SIZE);
    memset(large, 'v', SIZE - 1);
    sim_world_stall_lane(sim_cluster_world(c, store), ENV_LANE_APPLY, 60 * SECOND);
    for (unsigned i = 0; i < WRITES; i++) {
        CHECK_EQ(put(c, store, "k", large), ERR_OK);
        sim_cluster_run(c, 10 * MS);
    }
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), 1);
    /* the memory of the store is what its crash frees: less than half of all written values */
    size_t heap_with_store = heap_bytes();
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    CHECK_OK(sim_cluster_write_file(c, store, "/file", BYTES(""), &e), e); /* frees the node */
    CHECK(heap_with_store < heap_bytes() + WRITES * SIZE / 2);
    free(large);
    sim_cluster_free(c);
}

/* The replica of a store applies nothing, while the leader acknowledges the store's writes one by one. They are more
 * than the store checks in one pass (CHECKS_MAX in eventual/send.c). The writes must stay pending until the replica has
 * applied them, and no longer. */
TEST(eventual_writes_stay_pending_until_a_replica_that_lags_has_them)
{
    enum { SIZE = 150000, WRITES = 300 };
    struct sim_cluster *c = start(29);
    unsigned store = (wait_for_leader(c) + 1) % NODES;
    char *large = calloc(1, SIZE), key[8];
    memset(large, 'v', SIZE - 1);
    sim_world_stall_lane(sim_cluster_world(c, store), ENV_LANE_APPLY, 20 * SECOND);
    /* the first value is so large that it goes to the stalled APPLY lane; the small ones wait behind it */
    for (unsigned i = 0; i < WRITES; i++) {
        snprintf(key, sizeof key, "%u", i);
        CHECK_EQ(put(c, store, key, i == 0 ? large : "v"), ERR_OK);
        sim_cluster_run(c, 10 * MS);
    }
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), WRITES);
    CHECK_EQ(node_pending_age_ms(sim_cluster_node(c, store)), 0); /* the leader has them all */
    sim_cluster_run(c, 20 * SECOND);
    check_nothing_pending(c);
    free(large);
    sim_cluster_free(c);
}

/* A store restarts with a pending write in its journal. It sends the write to the leader, applies it, and removes the
 * journal. Then it is killed, and starts without the others. It must still have the write, although no later log entry
 * says that the write is committed. */
TEST(eventual_store_that_starts_alone_has_the_writes_of_a_removed_journal)
{
    struct sim_cluster *c = start(26);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES, files = 1;
    struct err e = { 0 };
    CHECK_EQ(put(c, leader, "k", "old"), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    /* the write is still pending at the first restart */
    separate(c);
    CHECK_EQ(put(c, store, "k", "new"), ERR_OK);
    sim_cluster_crash(c, store, SIM_CRASH_LOSE, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 10 * SECOND);
    /* lets the store send the write, and waits until its journal has no files */
    sim_cluster_restore_links(c);
    for (unsigned ms = 0; files > 0; ms++) {
        CHECK(ms < 30000);
        sim_cluster_run(c, MS);
        files = 0;
        CHECK_OK(env_dir_list(sim_world_env(sim_cluster_world(c, store)), "/store/eventual",
                              count_journal_file, &files, &e),
                 e);
    }
    /* the second restart, without the others */
    separate(c);
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 10 * SECOND);
    sim_client_disconnect(sim_cluster_client(c, store), store); /* the power cut was silent */
    check_value(c, store, "k", "new");
    sim_cluster_free(c);
}

static bool is_fenced(struct sim_cluster *c, unsigned node, char key)
{
    const uint8_t encoded[] = { 0, 0, 0, NS, (uint8_t)key };
    struct region_info info;
    return region_info_at(node_regions(sim_cluster_node(c, node)),
                          bytes_from(encoded, sizeof encoded), &info) == ERR_OK &&
           info.fenced;
}

/* Starts random merges until the region of this key is fenced on nodes 0 and 1. */
static void begin_merge(struct sim_cluster *c, char key)
{
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned ms = 0; !is_fenced(c, 0, key) || !is_fenced(c, 1, key); ms++) {
        CHECK(ms < 60000);
        for (unsigned i = 0; i < NODES && ms % 1000 == 0; i++)
            (void)replicas_merge(c, i, &prng);
        sim_cluster_run(c, MS);
    }
}

/* The nodes are separated while two regions are being merged. The merge can neither be done nor given up before there
 * is a quorum. Meanwhile the stores must answer reads of both regions. */
TEST(eventual_keys_are_readable_while_a_merge_waits_for_a_quorum)
{
    struct sim_cluster *c = start(20);
    CHECK_EQ(put(c, 0, "7", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    CHECK(split_at_key(c, 5));
    sim_cluster_run(c, 5 * SECOND);
    begin_merge(c, '7');
    separate(c);
    sim_cluster_run(c, 20 * SECOND);
    CHECK(is_fenced(c, 0, '7') && is_fenced(c, 1, '7'));
    for (unsigned i = 0; i < 2; i++) {
        check_value(c, i, "7", "old");
        check_page(c, i, "6", "8", /* limit */ 9, "7", NULL);
        CHECK_EQ(put(c, i, "7", "new"), ERR_OK);
        check_value(c, i, "7", "new");
    }
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    check_nothing_pending(c);
    sim_cluster_free(c);
}

/* Returns a node that has a replica of an encoded key's region, but does not lead the region. Sets `id` to the node's
 * store id. */
static unsigned find_follower(struct sim_cluster *c, struct bytes key, uint64_t *id)
{
    struct region_info info;
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++) {
        if (region_info_at(node_regions(sim_cluster_node(c, i)), key, &info) != ERR_OK ||
            info.leads)
            continue;
        for (size_t k = 0; k < info.peer_count; k++)
            if (info.peers[k].id == info.peer_id)
                *id = info.peers[k].store;
        return i;
    }
    fail_msg("no node follows");
    return NO_NODE;
}

/* A client writes to a store while this store is drained, and removed as soon as the placement driver allows that. The
 * store hangs again and again, so it learns late that its replica was removed, and accepts writes until then. None of
 * these writes may be lost. */
TEST(eventual_writes_survive_the_removal_of_their_store)
{
    enum { WRITES_MAX = 6000, WRITES_AFTER_REMOVAL = 600, WRITES_PER_HANG = 400 };
    struct sim_cluster *c = start_with(5, /* nodes */ 4, /* pending_max */ 0);
    struct call *calls = calloc(WRITES_MAX, sizeof *calls);
    char(*keys)[8] = calloc(WRITES_MAX, sizeof *keys);
    unsigned sent = 0, total = WRITES_MAX; /* `total` is lowered when the store is removed */
    uint64_t store_id = 0;
    struct err e = { 0 };
    CHECK(calls != NULL && keys != NULL);
    /* key "k" of namespace NS */
    unsigned store = find_follower(c, bytes_from("\0\0\0\2k", 5), &store_id);
    CHECK_OK(pd_set_desired_state(node_pd(sim_cluster_node(c, wait_for_leader(c))), store_id,
                                  PD_STORE_DRAINING, &e),
             e);
    for (; sent < total; sent++) {
        snprintf(keys[sent], sizeof keys[sent], "%u", sent);
        calls[sent].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                                 .ns = NS,
                                                 .key = BYTES(keys[sent]),
                                                 .value = BYTES("v"),
                                                 .timeout_ns = 10 * SECOND,
                                                 .done = call_done };
        sim_client_set_leader(sim_cluster_client(c, store), store);
        sim_client_send(sim_cluster_client(c, store), &calls[sent].op);
        sim_cluster_run(c, 5 * MS);
        if (total < WRITES_MAX) /* already removed */
            continue;
        if (sent % WRITES_PER_HANG == 5)
            sim_world_freeze(sim_cluster_world(c, store), 1900 * MS);
        if (pd_set_desired_state(node_pd(sim_cluster_node(c, wait_for_leader(c))), store_id,
                                 PD_STORE_REMOVED, &e) == ERR_OK) {
            total = sent + WRITES_AFTER_REMOVAL;
            sim_cluster_keep_down(c, store);
        }
    }
    CHECK(total < WRITES_MAX);
    sim_cluster_run(c, 20 * SECOND);
    for (unsigned i = 0; i < sent; i++)
        if (calls[i].op.outcome == SIM_CLIENT_DONE)
            check_value(c, wait_for_leader(c), keys[i], "v");
    sim_cluster_free(c);
    free(calls);
    free(keys);
}

TEST_MAIN()
