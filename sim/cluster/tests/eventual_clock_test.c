/* Eventual namespaces on a store with a wrong clock, often while the store is separated from the others. When the clock
 * is right again, the other stores must accept the store's messages and writes, and later writes must win. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/ask.h"
#include "net/method.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_world/world.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"

/* A store is separated, and its wall clock is a day ahead. Its client writes to an eventual namespace, and then sends
 * requests with stamps of tomorrow to a strong one. These stamps must not raise the store's hybrid logical clock:
 * otherwise the other stores would refuse its messages for a day after the wall clock is set right. */
TEST(eventual_stamps_of_a_clock_that_was_ahead_do_not_exclude_the_store)
{
    struct sim_cluster *c = start(19);
    struct call calls[] = { { .op = { .kind = SIM_CLIENT_GET } },
                            { .op = { .kind = SIM_CLIENT_PUT, .value = BYTES("v") } },
                            { .op = { .kind = SIM_CLIENT_GET } } };
    separate(c);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 24 * 3600 * (int64_t)SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(put(c, 2, "x", "ahead"), ERR_OK);
    /* any replica may answer this read, if it has all writes up to the stamp `at` */
    calls[2].op.at = region_hlc(node_regions(sim_cluster_node(c, 2)));
    /* the strong namespace has no quorum, so all three requests fail */
    for (unsigned i = 0; i < 3; i++) {
        calls[i].op.ns = 1; /* "default", which is strong */
        calls[i].op.key = BYTES("k");
        calls[i].op.timeout_ns = 2 * SECOND;
        calls[i].op.done = call_done;
        sim_client_set_leader(sim_cluster_client(c, 2), 2);
        sim_client_send(sim_cluster_client(c, 2), &calls[i].op);
        while (!calls[i].done)
            sim_cluster_run(c, MS);
        CHECK_EQ(calls[i].op.outcome, SIM_CLIENT_NOT_DONE);
    }
    /* with the right clock, the store must be able to pass its write on */
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    check_nothing_pending(c);
    sim_cluster_free(c);
}

/* A store starts without the others, and its clock is a day ahead. It accepts a client's stamp that is at most 500 ms
 * ahead of this clock, but must not raise its hybrid logical clock to the stamp. The test hits the edge case, a stamp
 * that is between 500 and 501 ms ahead. The client gets its stamp while the clock is 8 s further ahead. Then it sends
 * this stamp once a millisecond, until the clock is close enough and the store accepts it. */
TEST(eventual_stamps_at_the_limit_do_not_raise_the_clock)
{
    enum { REQUESTS = 10000 };
    struct sim_cluster *c = start(20);
    struct call *calls = calloc(REQUESTS, sizeof *calls);
    const int64_t day = 24 * 3600 * (int64_t)SECOND;
    bool accepted = false;
    separate(c);
    for (int i = 0; i < 2; i++) { /* first a day and 8 s ahead, then a day */
        sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(c, 2, day + (1 - i) * 8 * (int64_t)SECOND);
        sim_cluster_restart_soon(c);
        sim_cluster_run(c, 2 * SECOND);
        if (i == 0)
            CHECK_EQ(put(c, 2, "x", "ahead"), ERR_OK);
    }
    for (unsigned i = 0; i < REQUESTS && !accepted; i++) {
        calls[i].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                              .ns = NS,
                                              .key = BYTES("y"),
                                              .value = BYTES("v"),
                                              .timeout_ns = 20 * MS,
                                              .done = call_done };
        sim_client_set_leader(sim_cluster_client(c, 2), 2);
        sim_client_send(sim_cluster_client(c, 2), &calls[i].op);
        sim_cluster_run(c, MS);
        /* request i - 50 has ended, because its timeout is 20 ms */
        accepted = i >= 50 && calls[i - 50].done && calls[i - 50].op.outcome == SIM_CLIENT_DONE;
    }
    CHECK(accepted);
    /* with the right clock, the store must be able to pass its writes on */
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    check_nothing_pending(c);
    sim_cluster_free(c);
    free(calls);
}

static void ignore_answer(struct net_ask *ask, err_t rc, struct bytes body)
{
    (void)ask, (void)rc, (void)body;
}

/* A client sends stamps that are 450 ms ahead of the clocks of all stores. If its store accepted them, all later writes
 * of the store would get greater stamps, and leaders would refuse these writes for some time. So the store must refuse
 * this client, and the writes of its other clients must reach the leader as fast as usual. */
TEST(eventual_client_with_wrong_stamps_does_not_delay_others)
{
    enum { DURATION_MS = 1000, WRITES = 10 /* in each ms */, AHEAD_MS = 450 };
    struct sim_cluster *c = start(21);
    unsigned store = (wait_for_leader(c) + 1) % NODES;
    struct net_ask *wrong_puts = calloc(DURATION_MS, sizeof *wrong_puts);
    struct buf *bodies = calloc(DURATION_MS, sizeof *bodies);
    struct call *calls = calloc((size_t)DURATION_MS * WRITES, sizeof *calls);
    char(*keys)[8] = calloc((size_t)DURATION_MS * WRITES, sizeof *keys);
    struct env *env = sim_world_env(sim_cluster_world(c, store));
    CHECK(wrong_puts != NULL && bodies != NULL && calls != NULL && keys != NULL);
    for (unsigned i = 0; i < DURATION_MS; i++) {
        uint64_t wrong_stamp = hlc_pack(env_wall(env) / MS + AHEAD_MS, 0);
        /* RawPutRequest: context 1 { hlc 5 }, namespace_id 2, key 3 */
        pb_append_head(&bodies[i], 1, pb_u64_size(5, wrong_stamp));
        pb_append_u64(&bodies[i], 5, wrong_stamp);
        pb_append_u64(&bodies[i], 2, NS);
        pb_append_bytes(&bodies[i], 3, BYTES("k"));
        wrong_puts[i] = (struct net_ask){ .address = sim_cluster_address(c, store),
                                          .method = NET_RAW_PUT,
                                          .body = buf_bytes(&bodies[i]),
                                          .timeout_ns = SECOND,
                                          .done = ignore_answer };
        net_ask(sim_cluster_client_env(c, 0), &wrong_puts[i]);
        /* the writes of another client, whose stamps are right */
        for (unsigned k = i * WRITES; k < (i + 1) * WRITES; k++) {
            snprintf(keys[k], sizeof keys[k], "%u", k);
            calls[k].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                                  .ns = NS,
                                                  .key = BYTES(keys[k]),
                                                  .value = BYTES("v"),
                                                  .timeout_ns = 20 * SECOND,
                                                  .done = call_done };
            sim_client_set_leader(sim_cluster_client(c, store), store);
            sim_client_send(sim_cluster_client(c, store), &calls[k].op);
        }
        sim_cluster_run(c, MS);
        /* fewer writes are pending than arrive in 100 ms */
        CHECK(node_pending_writes(sim_cluster_node(c, store)) < 100 * WRITES);
    }
    sim_cluster_run(c, 10 * SECOND);
    for (unsigned i = 0; i < DURATION_MS * WRITES; i++)
        CHECK_EQ(calls[i].op.outcome, SIM_CLIENT_DONE);
    check_nothing_pending(c);
    sim_cluster_free(c);
    for (unsigned i = 0; i < DURATION_MS; i++)
        buf_free(&bodies[i]);
    free(bodies);
    free(wrong_puts);
    free(calls);
    free(keys);
}

/* A store restarts with a wall clock that is an hour ahead, and its client sends a request at once. The client must not
 * get a stamp of the wrong clock: the other stores would refuse its writes for an hour. */
static void use_a_store_that_starts_ahead(enum sim_client_kind kind)
{
    struct sim_cluster *c = start(22);
    struct call first = { .op = { .kind = kind, .key = BYTES("x"), .value = BYTES("new") } },
                later = { .op = { .kind = SIM_CLIENT_PUT,
                                  .ns = NS,
                                  .key = BYTES("y"),
                                  .value = BYTES("v"),
                                  .timeout_ns = 10 * SECOND,
                                  .done = call_done } };
    CHECK_EQ(put(c, 0, "x", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 3600 * (int64_t)SECOND);
    while (sim_cluster_is_up(c, 2))
        sim_cluster_run(c, MS);
    while (!sim_cluster_is_up(c, 2))
        sim_cluster_run(c, MS);
    ask(c, 2, &first);
    CHECK_EQ(first.op.outcome, SIM_CLIENT_DONE);
    buf_free(&first.op.result);
    /* the same client writes to node 0, whose clock is right */
    sim_client_set_leader(sim_cluster_client(c, 2), 0);
    sim_client_send(sim_cluster_client(c, 2), &later.op);
    while (!later.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(later.op.outcome, SIM_CLIENT_DONE);
    sim_cluster_free(c);
}

TEST(eventual_reader_at_a_store_that_starts_ahead_can_write_to_others)
{
    use_a_store_that_starts_ahead(SIM_CLIENT_GET);
}

TEST(eventual_writer_at_a_store_that_starts_ahead_can_write_to_others)
{
    use_a_store_that_starts_ahead(SIM_CLIENT_PUT);
}

/* Kills a node, and starts it again with this offset of its wall clock. */
static void restart_with_clock(struct sim_cluster *c, unsigned node, int64_t offset_ns)
{
    sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, node, offset_ns);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 10 * SECOND);
}

static bool has_journal_file(struct sim_cluster *c, unsigned node, unsigned number)
{
    char path[64];
    bool is_dir;
    uint64_t size;
    snprintf(path, sizeof path, "/store/eventual/%016x.log", number);
    return env_stat(sim_world_env(sim_cluster_world(c, node)), path, &is_dir, &size, NULL) ==
           ERR_OK;
}

/* A separated store's clock is two minutes ahead. File 1 of its journal of pending writes has "kept" and k = "first",
 * file 2 has k = "last". When the clock is corrected, the store gives k = "last" a new, lower stamp, and is killed
 * during this work. "kept" needs no new stamp, because the true time has reached its stamp, so it keeps file 1 in use.
 * The store must still remove file 1 before file 2. Otherwise k = "first" would win after the restart. */
TEST(eventual_last_write_wins_after_a_crash_while_stamps_are_replaced)
{
    struct sim_cluster *c = start(24);
    separate(c);
    /* the first file of the journal gets "kept", and two minutes later "k" */
    restart_with_clock(c, 2, 120 * (int64_t)SECOND);
    CHECK_EQ(put(c, 2, "kept", "v"), ERR_OK);
    sim_cluster_run(c, 120 * SECOND);
    CHECK_EQ(put(c, 2, "k", "first"), ERR_OK);
    /* after a restart the journal begins its second file */
    restart_with_clock(c, 2, 120 * (int64_t)SECOND);
    CHECK_EQ(put(c, 2, "k", "last"), ERR_OK);
    /* With the right clock the store replaces the stamps. Its journal is slow. The store is killed as soon as the
     * second file is gone. */
    restart_with_clock(c, 2, 0);
    sim_world_set_lane_time(sim_cluster_world(c, 2), ENV_LANE_LOG, 20 * MS, 20 * MS);
    sim_cluster_restore_links(c);
    for (unsigned ms = 0; has_journal_file(c, 2, /* number */ 2); ms++) {
        CHECK(ms < 30000);
        sim_cluster_run(c, MS);
    }
    restart_with_clock(c, 2, 0);
    sim_cluster_run(c, 10 * SECOND);
    check_value(c, 0, "k", "last");
    check_value(c, 0, "kept", "v");
    sim_cluster_free(c);
}

/* A separated store's clock is an hour ahead, and two files of its journal have values of "k". The first file is no
 * longer needed, but its removal fails. When the clock is corrected, the last value gets a new, lower stamp. The store
 * must remove the first file before that. Otherwise the first value would win after a restart. */
TEST(eventual_last_write_wins_after_a_journal_file_could_not_be_removed)
{
    struct sim_cluster *c = start(28);
    struct sim_disk *disk = sim_cluster_disk(c, 2);
    separate(c);
    restart_with_clock(c, 2, 3600 * (int64_t)SECOND);
    CHECK_EQ(put(c, 2, "k", "first"), ERR_OK);
    /* after a restart the journal begins its second file */
    restart_with_clock(c, 2, 3600 * (int64_t)SECOND);
    sim_disk_plan_fault(disk, SIM_FAULT_NAME, "/eventual/0000000000000001.log", /* nth */ 1);
    CHECK_EQ(put(c, 2, "k", "last"), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(sim_disk_fault_count(disk, SIM_FAULT_NAME), 1);
    /* with the right clock the store replaces the stamp, and passes the write on */
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 30 * SECOND);
    check_value(c, 0, "k", "last");
    restart_with_clock(c, 2, 0);
    sim_cluster_run(c, 10 * SECOND);
    check_value(c, 0, "k", "last");
    sim_cluster_free(c);
}

/* A store restarts with a wall clock that is an hour behind. A client without earlier stamps writes to it at once. The
 * write must win against older ones of the other stores. */
TEST(eventual_write_at_a_store_that_starts_behind_is_not_lost)
{
    struct sim_cluster *c = start(23);
    sim_cluster_keep_down(c, 2);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(put(c, 0, "x", "old"), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    sim_cluster_set_wall_offset(c, 2, -3600 * (int64_t)SECOND);
    sim_cluster_allow_restart(c, 2);
    sim_cluster_restart_soon(c);
    while (!sim_cluster_is_up(c, 2))
        sim_cluster_run(c, MS);
    CHECK_EQ(put(c, 2, "x", "new"), ERR_OK);
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_run(c, 20 * SECOND);
    wait_until_equal(c);
    check_value(c, 0, "x", "new");
    sim_cluster_free(c);
}

/* ---- Many writes ---------------------------------------------------------------------------- */

enum { KEYS = 120, WRITES_PER_STEP = 20, STEPS = 60, ROUNDS = 3 };

struct load {
    struct sim_cluster *c;
    struct prng prng;
    struct call calls[KEYS]; /* one for each key */
    bool begun[KEYS];
    char names[KEYS][8];
};

/* Writes some random keys. All writes of a key go to the same node. */
static void write_some(struct load *l)
{
    for (unsigned i = 0; i < WRITES_PER_STEP; i++) {
        unsigned key = (unsigned)prng_below(&l->prng, KEYS), node = key % NODES;
        if (l->begun[key] && !l->calls[key].done)
            continue;
        l->begun[key] = true;
        l->calls[key] = (struct call){ .op = { .kind = SIM_CLIENT_PUT,
                                               .ns = NS,
                                               .key = BYTES(l->names[key]),
                                               .value = BYTES("early"),
                                               .timeout_ns = 3 * SECOND,
                                               .done = call_done } };
        sim_client_set_leader(sim_cluster_client(l->c, node), node);
        sim_client_send(sim_cluster_client(l->c, node), &l->calls[key].op);
    }
}

/* Separates a node, and kills it. After its restart its clock is up to 5 s ahead, or an hour and up to 5 s. */
static void restart_alone_with_clock_ahead(struct load *l, unsigned node)
{
    int64_t ahead_ms =
        (int64_t)prng_below(&l->prng, 2) * 3600 * 1000 + (int64_t)prng_below(&l->prng, 5000);
    for (unsigned i = 0; i < NODES; i++)
        if (i != node) {
            sim_cluster_cut_link(l->c, node, i);
            sim_cluster_cut_link(l->c, i, node);
        }
    sim_cluster_crash(l->c, node, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(l->c, node, ahead_ms * (int64_t)MS);
}

/* Causes a random fault or change of a region, ends faults, or does nothing. `clock_node`: the node whose clock may be
 * set ahead. */
static void disturb(struct load *l, unsigned clock_node)
{
    switch (prng_below(&l->prng, 12)) {
    case 0:
        restart_alone_with_clock_ahead(l, clock_node);
        break;
    case 1:
        if (prng_chance(&l->prng, 1, 2))
            sim_cluster_set_wall_offset(l->c, clock_node, 0);
        sim_cluster_restore_links(l->c);
        break;
    case 2:
        sim_cluster_crash(l->c, (unsigned)prng_below(&l->prng, NODES), SIM_CRASH_KILL, SECOND);
        break;
    case 3:
        (void)split_at_key(l->c, 100 + (unsigned)prng_below(&l->prng, KEYS));
        break;
    case 4:
        (void)change_any_region(l->c, replicas_merge, &l->prng);
        break;
    default:
        break;
    }
}

/* Writes all keys at `node`. `client` must not have seen stamps of the wrong clock. */
static void overwrite_all_keys(struct load *l, unsigned client, unsigned node)
{
    for (unsigned key = 0; key < KEYS; key++) {
        struct call call = { .op = { .outcome = SIM_CLIENT_UNDETERMINED } };
        for (int tries = 0; tries < 3 && call.op.outcome == SIM_CLIENT_UNDETERMINED; tries++) {
            call = (struct call){ .op = { .kind = SIM_CLIENT_PUT,
                                          .ns = NS,
                                          .key = BYTES(l->names[key]),
                                          .value = BYTES("late"),
                                          .timeout_ns = 10 * SECOND,
                                          .done = call_done } };
            sim_client_set_leader(sim_cluster_client(l->c, client), node);
            sim_client_send(sim_cluster_client(l->c, client), &call.op);
            while (!call.done)
                sim_cluster_run(l->c, MS);
        }
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    }
}

/* In each round the clock of a random node is ahead for some time, while nodes are killed and regions change. When the
 * clock is right again, new writes must win against those that have stamps of the wrong clock. */
static void write_while_a_clock_is_ahead(uint64_t seed)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = NODES, .clients = NODES + ROUNDS };
    struct load *l = calloc(1, sizeof *l);
    CHECK(l != NULL);
    l->c = sim_cluster_new(&config);
    start_nodes(l->c, "eventual");
    prng_seed(&l->prng, seed);
    for (unsigned i = 0; i < KEYS; i++)
        snprintf(l->names[i], sizeof l->names[i], "%u", 100 + i);
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned clock_node = (unsigned)prng_below(&l->prng, NODES),
                 other = (clock_node + 1) % NODES;
        for (unsigned i = 0; i < STEPS; i++) {
            disturb(l, clock_node);
            write_some(l);
            sim_cluster_run(l->c, prng_below(&l->prng, 500) * MS);
        }
        /* all faults end */
        sim_cluster_set_wall_offset(l->c, clock_node, 0);
        sim_cluster_restore_links(l->c);
        sim_cluster_restart_soon(l->c);
        sim_cluster_run(l->c, 60 * SECOND);
        wait_until_equal(l->c);
        check_nothing_pending(l->c);
        /* client NODES + round is unused so far, so it has seen no stamps of the wrong clock */
        overwrite_all_keys(l, NODES + round, other);
        sim_cluster_run(l->c, 3 * SECOND);
        /* after the restart, the node's journal must not bring back stamps of the wrong clock */
        sim_cluster_crash(l->c, clock_node, SIM_CRASH_LOSE, SECOND);
        sim_cluster_restart_soon(l->c);
        sim_cluster_run(l->c, 20 * SECOND);
        wait_until_equal(l->c);
        for (unsigned key = 0; key < KEYS; key++)
            check_value(l->c, other, l->names[key], "late");
    }
    sim_cluster_free(l->c);
    free(l);
}

TEST(eventual_writes_reach_the_others_after_clocks_were_ahead)
{
    run_seeds(write_while_a_clock_is_ahead);
}

TEST_MAIN()
