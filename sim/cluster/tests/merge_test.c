/* Eventual namespaces with a merge function in a simulated cluster: the function merges the values that separated nodes
 * have accepted, and no write is lost. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "eventual/row.h"
#include "region/region.h"
#include "script/merge.h"
#include "sim_cluster/replicas.h"
#include "sim_world/world.h"
#include "storage/store.h"

#include "testing/eventual_fixture.inc"

/* Starts a cluster, and creates namespace NS with a merge function. `function`: the name of a built-in one, or the text
 * of a function. */
static struct sim_cluster *start_with_merge_function(uint64_t seed, unsigned nodes,
                                                     const char *function)
{
    struct bytes text = BYTES(function);
    char mode[4096];
    (void)script_merge_find(function, &text);
    snprintf(mode, sizeof mode, "eventual+merge\n%.*s", (int)text.len, (const char *)text.data);
    return start_mode(seed, nodes, /* pending_max */ 0, mode);
}

/* Connects the nodes, and waits until pending writes are applied everywhere. */
static void heal(struct sim_cluster *c)
{
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
    wait_until_equal(c);
}

static void check_everywhere(struct sim_cluster *c, const char *key, const char *value)
{
    for (unsigned i = 0; i < NODES; i++)
        check_value(c, i, key, value);
}

TEST(merge_joins_values_that_separated_nodes_have_written)
{
    struct sim_cluster *c = start_with_merge_function(1, NODES, "union");
    static const char *const items[NODES][2] = { { "a", "d" }, { "b", "b,e" }, { "c,a", "f" } };
    /* what each node shows while it is separated */
    static const char *const local_sets[NODES] = { "0,a,d", "0,b,e", "0,a,c,f" };
    CHECK_EQ(put(c, 0, "set", "0"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    for (unsigned i = 0; i < NODES; i++)
        for (unsigned k = 0; k < 2; k++) {
            CHECK_EQ(put(c, i, "set", items[i][k]), ERR_OK);
            CHECK_EQ(put(c, i, "new", items[i][k]), ERR_OK);
        }
    for (unsigned i = 0; i < NODES; i++) {
        check_value(c, i, "set", local_sets[i]);
        check_value(c, i, "new", local_sets[i] + 2); /* skips "0,", which only "set" has */
    }
    heal(c);
    check_everywhere(c, "set", "0,a,b,c,d,e,f");
    check_everywhere(c, "new", "a,b,c,d,e,f");
    sim_cluster_free(c);
}

/* A node restarts without a quorum. Gets and scans still merge its pending values with the stored ones. */
TEST(merge_joins_pending_writes_after_a_restart)
{
    struct sim_cluster *c = start_with_merge_function(2, NODES, "max");
    struct call page = {
        .op = { .kind = SIM_CLIENT_SCAN, .key = BYTES("a"), .end = BYTES("z"), .count = 9 }
    };
    struct sim_client_row row;
    CHECK_EQ(put(c, 0, "k", "10"), ERR_OK);
    CHECK_EQ(put(c, 0, "m", "10"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    CHECK_EQ(put(c, 1, "k", "9"), ERR_OK);
    CHECK_EQ(put(c, 1, "m", "11"), ERR_OK);
    CHECK_EQ(put(c, 1, "m", "7"), ERR_OK);
    sim_cluster_crash(c, 1, SIM_CRASH_LOSE, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    check_value(c, 1, "k", "10");
    check_value(c, 1, "m", "11");
    ask(c, 1, &page);
    struct bytes rows = buf_bytes(&page.op.result);
    CHECK(sim_client_row(&rows, &row));
    CHECK_BYTES(row.value, BYTES("10"));
    CHECK(sim_client_row(&rows, &row));
    CHECK_BYTES(row.value, BYTES("11"));
    buf_free(&page.op.result);
    heal(c);
    check_everywhere(c, "k", "10");
    check_everywhere(c, "m", "11");
    sim_cluster_free(c);
}

TEST(merge_refuses_values_that_the_function_refuses)
{
    struct sim_cluster *c = start_with_merge_function(3, NODES, "max");
    CHECK_EQ(put(c, 0, "k", "apples"), ERR_INVALID_ARGUMENT);
    check_value(c, 0, "k", NULL);
    CHECK_EQ(put(c, 0, "k", "007"), ERR_OK);
    check_value(c, 0, "k", "7");
    CHECK_EQ(put(c, 0, "k", "apples"), ERR_INVALID_ARGUMENT);
    CHECK_EQ(put(c, 1, "k", "8"), ERR_OK);
    wait_until_equal(c);
    check_everywhere(c, "k", "8");
    sim_cluster_free(c);
}

/* A delete removes all values that were written before it, also by separated nodes. Values that were written after it
 * stay. */
TEST(merge_deletes_older_values)
{
    struct sim_cluster *c = start_with_merge_function(4, NODES, "union");
    CHECK_EQ(put(c, 0, "set", "old"), ERR_OK);
    CHECK_EQ(put(c, 0, "gone", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    /* before the deletes, which node 1 does not see */
    CHECK_EQ(put(c, 1, "gone", "older"), ERR_OK);
    sim_cluster_run(c, SECOND);
    CHECK_EQ(put(c, 0, "set", NULL), ERR_OK);
    CHECK_EQ(put(c, 0, "gone", NULL), ERR_OK);
    check_value(c, 0, "set", NULL);
    sim_cluster_run(c, SECOND);
    /* after the deletes; node 1 still has the old value */
    CHECK_EQ(put(c, 0, "set", "a"), ERR_OK);
    check_value(c, 0, "set", "a");
    CHECK_EQ(put(c, 1, "set", "b"), ERR_OK);
    check_value(c, 1, "set", "b,old");
    heal(c);
    check_everywhere(c, "set", "a,b");
    check_everywhere(c, "gone", NULL);
    sim_cluster_free(c);
}

/* A store's journal of pending writes may still hold a put that was applied long ago, and whose key was deleted since.
 * After a restart this put is pending again. A new value must not be merged with the deleted value. */
TEST(merge_restores_nothing_that_was_deleted_before_a_restart)
{
    struct sim_cluster *c = start_with_merge_function(6, NODES, "union");
    /* This value is too large for the field `recent` of a row (runtime/eventual/merge_rows.h). If it were merged with
     * the old value, a delete could not take the old value out again. */
    char large[EVENTUAL_RECENT_MAX + 100];
    memset(large, 'x', sizeof large - 1);
    large[sizeof large - 1] = 0;
    CHECK_EQ(put(c, 1, "set", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    CHECK_EQ(put(c, 0, "set", NULL), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    /* with the next log entry, the followers learn that the delete is committed */
    CHECK_EQ(put(c, 0, "other", "v"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c); /* so that the old write stays pending after the restart */
    sim_cluster_crash(c, 1, SIM_CRASH_KILL, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(put(c, 1, "set", large), ERR_OK);
    check_value(c, 1, "set", large);
    heal(c);
    check_everywhere(c, "set", large);
    sim_cluster_free(c);
}

/* A function that fails for the pair "x" and "y". It is accepted, because the check of new functions does not try this
 * pair. */
#define FAILS_FOR_X_AND_Y                                                                          \
    "return function(a, b)\n"                                                                      \
    "  if a == b then return a end\n"                                                              \
    "  if a .. b == 'xy' or a .. b == 'yx' then error 'no' end\n"                                  \
    "  return a > b and a or b\nend"

/* Like "union", but a set cannot have both "x" and "y". */
#define UNION_WITHOUT_X_AND_Y                                                                      \
    "return function(a, b)\n"                                                                      \
    "  local has, items = {}, {}\n"                                                                \
    "  for item in (a .. ',' .. b):gmatch '[^,]+' do\n"                                            \
    "    if not has[item] then items[#items + 1] = item end\n"                                     \
    "    has[item] = true\n"                                                                       \
    "  end\n"                                                                                      \
    "  if has.x and has.y then error 'no' end\n"                                                   \
    "  table.sort(items)\n"                                                                        \
    "  return table.concat(items, ',')\nend"

/* Separated nodes accept "x" and "y" for the same key. One of the two is lost, because they cannot be merged. Writes
 * of other keys, and later writes of this key, must still be done. */
TEST(merge_function_that_fails_stops_nothing)
{
    struct sim_cluster *c = start_with_merge_function(5, NODES, FAILS_FOR_X_AND_Y);
    separate(c);
    CHECK_EQ(put(c, 0, "k", "x"), ERR_OK);
    CHECK_EQ(put(c, 0, "k", "y"), ERR_INVALID_ARGUMENT);
    CHECK_EQ(put(c, 1, "k", "y"), ERR_OK);
    CHECK_EQ(put(c, 1, "other", "a"), ERR_OK);
    heal(c);
    struct call call = { .op = { .kind = SIM_CLIENT_GET, .key = BYTES("k") } };
    ask(c, 0, &call);
    char value[] = { (char)call.op.result.data[0], 0 };
    buf_free(&call.op.result);
    CHECK(value[0] == 'x' || value[0] == 'y');
    check_everywhere(c, "k", value);
    check_everywhere(c, "other", "a");
    CHECK_EQ(put(c, 2, "k", "z"), ERR_OK);
    wait_until_equal(c);
    check_everywhere(c, "k", "z");
    sim_cluster_free(c);
}

/* A separated store deletes a key and puts "y". Its pending row has both writes. "y" is lost: it cannot be merged
 * with the "x" of the other stores. The delete must still remove the older value "old". */
TEST(merge_that_fails_keeps_the_delete_before_the_lost_value)
{
    struct sim_cluster *c = start_with_merge_function(23, NODES, UNION_WITHOUT_X_AND_Y);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES;
    CHECK_EQ(put(c, leader, "k", "old"), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    /* waits until `store` knows no leader; otherwise it would send the delete at once, without "y" */
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(put(c, store, "k", NULL), ERR_OK);
    CHECK_EQ(put(c, store, "k", "y"), ERR_OK);
    sim_cluster_run(c, SECOND);
    CHECK_EQ(put(c, leader, "k", "x"), ERR_OK);
    /* `store` stays down until "x" is applied, so that its pending row reaches the leader after "x" */
    sim_cluster_keep_down(c, store);
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
    check_value(c, leader, "k", "old,x");
    /* The leader's merge of another key stalls, so the row of `store` waits and stays pending. Without that merge the
     * stall could hit the read of the log entries that `store` lacks. */
    sim_world_stall_lane(sim_cluster_world(c, wait_for_leader(c)), ENV_LANE_READ, 11 * SECOND);
    CHECK_EQ(put(c, leader, "other", "a"), ERR_OK);
    sim_cluster_run(c, SECOND);
    sim_cluster_allow_restart(c, store);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 8 * SECOND);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), 1);
    check_value(c, store, "k", "x");
    heal(c);
    check_everywhere(c, "k", "x");
    sim_cluster_free(c);
}

/* A separated store whose clock is a day ahead refuses a value that is not a number. The store must not keep the stamp
 * of tomorrow that it gave to this write: otherwise it would accept no writes after its clock is set right. */
TEST(merge_refused_value_of_a_clock_that_was_ahead_does_no_harm)
{
    struct sim_cluster *c = start_with_merge_function(11, NODES, "max");
    struct call call = {
        .op = { .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES("k"), .value = BYTES("8") }
    };
    separate(c);
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 24 * 3600 * (int64_t)SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(put(c, 2, "k", "apples"), ERR_INVALID_ARGUMENT);
    sim_cluster_set_wall_offset(c, 2, 0);
    heal(c);
    sim_cluster_run(c, 10 * SECOND);
    /* Node 2 must accept this write. The client of node 0 sends it: the client of node 2 would attach a stamp of
     * tomorrow, and node 2 refuses such stamps. */
    call.op.timeout_ns = 10 * SECOND;
    call.op.done = call_done;
    sim_client_set_leader(sim_cluster_client(c, 0), 2);
    sim_client_send(sim_cluster_client(c, 0), &call.op);
    while (!call.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    CHECK_EQ(call.op.endpoint, 2);
    CHECK_EQ(put(c, 0, "k", "9"), ERR_OK);
    sim_cluster_free(c);
}

/* Small writes become large when they are merged with large values. In one batch with large writes of another namespace
 * they could exceed the size limit of the journal. All these writes must be accepted. */
TEST(merge_fits_the_journal_with_writes_of_other_namespaces)
{
    enum { KEYS = 80, SIZE = 150000, OTHER = NS + 1 };
    struct sim_cluster *c = start_with_merge_function(8, NODES, "union");
    struct call *calls = calloc(2 * KEYS, sizeof *calls);
    char *large = malloc(SIZE), keys[KEYS][8];
    memset(large, 'x', SIZE - 1);
    large[SIZE - 1] = 0;
    create_namespace(c, OTHER, "other", "eventual");
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    /* the large values with which the small ones will be merged */
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(keys[i], sizeof keys[i], "%u", i);
        CHECK_EQ(put(c, 1, keys[i], large), ERR_OK);
    }
    /* while the journal hangs, the following writes collect for one batch */
    sim_world_stall_lane(sim_cluster_world(c, 1), ENV_LANE_LOG, SECOND);
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        bool merges = i < KEYS;
        calls[i].op = (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                              .ns = merges ? NS : OTHER,
                                              .key = BYTES(keys[i % KEYS]),
                                              .value = BYTES(merges ? "a" : large),
                                              .timeout_ns = 20 * SECOND,
                                              .done = call_done };
        sim_client_send(sim_cluster_client(c, 1), &calls[i].op);
    }
    for (unsigned i = 0; i < 2 * KEYS; i++) {
        while (!calls[i].done)
            sim_cluster_run(c, MS);
        CHECK_EQ(calls[i].op.outcome, SIM_CLIENT_DONE);
    }
    heal(c);
    free(calls);
    free(large);
    sim_cluster_free(c);
}

/* The merged values of one request exceed the size limit of the journal. Another try would fail too, so the client must
 * not be told to wait. */
TEST(merge_refuses_a_batch_whose_merged_values_never_fit_the_journal)
{
    enum { KEYS = 90, SIZE = 150000 };
    struct sim_cluster *c = start_with_merge_function(8, NODES, "union");
    struct sim_client_command commands[KEYS];
    struct call call = { .op = { .kind = SIM_CLIENT_BATCH, .count = KEYS, .commands = commands } };
    char *large = calloc(1, SIZE), keys[KEYS][8];
    memset(large, 'x', SIZE - 1);
    separate(c);
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(keys[i], sizeof keys[i], "%u", i);
        CHECK_EQ(put(c, 1, keys[i], large), ERR_OK);
        commands[i] = (struct sim_client_command){
            .kind = SIM_CLIENT_PUT, .ns = NS, .key = BYTES(keys[i]), .value = BYTES("a")
        };
    }
    ask(c, 1, &call);
    CHECK_EQ(call.op.code, ERR_TOO_LARGE);
    check_value(c, 1, "0", large);
    free(large);
    sim_cluster_free(c);
}

/* A store refuses a write if the merged value is too large for the region's log. If the store acknowledged the write,
 * the write would stay pending. */
TEST(merge_refuses_values_that_are_too_large_for_the_log)
{
    enum { SIZE = 150000 }; /* one such value fits into a log entry, two do not */
    struct sim_cluster *c = start_with_merge_function(9, NODES, "union");
    char *large = malloc(SIZE);
    memset(large, 'x', SIZE - 1);
    large[SIZE - 1] = 0;
    CHECK_EQ(put(c, 1, "stored", large), ERR_OK);
    sim_cluster_run(c, 2 * SECOND);
    separate(c);
    CHECK_EQ(put(c, 1, "pending", large), ERR_OK);
    memset(large, 'y', SIZE - 1);
    CHECK_EQ(put(c, 1, "stored", large), ERR_TOO_LARGE);
    CHECK_EQ(put(c, 1, "pending", large), ERR_TOO_LARGE);
    heal(c);
    free(large);
    sim_cluster_free(c);
}

static void restart_with_segments(struct sim_cluster *c, unsigned node, uint64_t segment_bytes)
{
    sim_cluster_node_config(c, node)->storage.segment_bytes = segment_bytes;
    sim_cluster_crash(c, node, SIM_CRASH_KILL, SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 10 * SECOND);
}

/* A store accepts a value that fits into its own log, but not into the smaller log segments of the leader. The key
 * already has a value, so the leader has to merge the two. The write must stay pending until the leader has larger
 * segments. */
TEST(merge_keeps_a_value_that_is_too_large_for_the_log_of_the_leader)
{
    enum { SIZE = 300000, SEGMENT_BYTES = 1 << 20 };
    struct sim_cluster *c = start_with_merge_function(24, NODES, "union");
    unsigned store = (wait_for_leader(c) + 1) % NODES;
    char *merged = calloc(1, SIZE);
    memset(merged, 'x', SIZE - 1);
    memcpy(merged, "a,", 2); /* `merged` is "a,xxx...", and merged + 2 is the large item */
    CHECK_EQ(put(c, store, "k", "a"), ERR_OK);
    restart_with_segments(c, store, SEGMENT_BYTES);
    CHECK(wait_for_leader(c) != store);
    CHECK_EQ(put(c, store, "k", merged + 2), ERR_OK);
    CHECK_EQ(put(c, store, "other", "a"), ERR_OK);
    sim_cluster_run(c, 10 * SECOND);
    CHECK_EQ(node_pending_writes(sim_cluster_node(c, store)), 1);
    check_everywhere(c, "other", "a");
    for (unsigned i = 0; i < NODES; i++)
        if (i != store)
            restart_with_segments(c, i, SEGMENT_BYTES);
    heal(c);
    check_everywhere(c, "k", merged);
    free(merged);
    sim_cluster_free(c);
}

/* The second of two writes waits so long that its deadline passes before the store can merge it. The store must refuse
 * this write without calling the merge function. This lets a store with a slow function catch up. */
TEST(merge_skips_writes_after_their_deadline)
{
    struct sim_cluster *c = start_with_merge_function(10, NODES, "union");
    struct call first = {
        .op = { .kind = SIM_CLIENT_PUT, .key = BYTES("first"), .value = BYTES("a") }
    };
    struct call second = {
        .op = { .kind = SIM_CLIENT_PUT, .key = BYTES("second"), .value = BYTES("a") }
    };
    struct call *calls[] = { &first, &second };
    /* each write to the journal takes 1.5 s, and the second request waits for the first */
    sim_world_set_lane_time(sim_cluster_world(c, 1), ENV_LANE_LOG, 1500 * MS, 1500 * MS);
    for (unsigned i = 0; i < 2; i++) {
        calls[i]->op.ns = NS;
        calls[i]->op.timeout_ns = 2 * SECOND;
        calls[i]->op.done = call_done;
        sim_client_set_leader(sim_cluster_client(c, 1), 1);
        sim_client_send(sim_cluster_client(c, 1), &calls[i]->op);
        sim_cluster_run(c, 100 * MS);
    }
    sim_cluster_run(c, 10 * SECOND);
    sim_world_set_lane_time(sim_cluster_world(c, 1), ENV_LANE_LOG, 0, MS);
    heal(c);
    check_everywhere(c, "first", "a");
    check_everywhere(c, "second", NULL);
    sim_cluster_free(c);
}

/* Puts a value through a node; `value` NULL: gets the key, and returns true if it exists. */
static bool use_key(struct sim_cluster *c, unsigned node, uint32_t ns, const char *key,
                    const char *value)
{
    struct call call = { .op = { .kind = value != NULL ? SIM_CLIENT_PUT : SIM_CLIENT_GET,
                                 .key = BYTES(key),
                                 .value = BYTES(value != NULL ? value : "") } };
    ask_in(c, node, ns, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    buf_free(&call.op.result);
    return call.op.found;
}

/* The leader needs a minute to merge the pending writes of two namespaces. Later writes of other namespaces in the same
 * region must not wait for all of them. */
TEST(merge_that_is_slow_lets_other_namespaces_pass)
{
    enum { KEYS = 30, SIZE = 100000, MERGING = NS + 2, PLAIN = NS + 3 };
    static const char mode[] = "eventual+merge\nreturn function(a, b) return a > b and a or b end";
    struct sim_cluster *c = start_mode(11, NODES, /* pending_max */ 0, mode);
    char *large = calloc(1, SIZE), keys[KEYS][8];
    memset(large, 'x', SIZE - 1);
    create_namespace(c, NS + 1, "second", mode);
    create_namespace(c, MERGING, "merging", mode);
    create_namespace(c, PLAIN, "plain", "eventual");
    sim_cluster_run(c, 2 * SECOND);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES,
             other = (leader + 2) % NODES;
    /* With these values each pass of the leader has room for one row, and takes 2 s. */
    for (unsigned i = 0; i < KEYS; i++) {
        snprintf(keys[i], sizeof keys[i], "%u", i);
        (void)use_key(c, leader, NS + i % 2, keys[i], large);
    }
    heal(c);
    sim_world_set_lane_time(sim_cluster_world(c, leader), ENV_LANE_READ, 2 * SECOND, 2 * SECOND);
    for (unsigned i = 0; i < KEYS; i++)
        (void)use_key(c, store, NS + i % 2, keys[i], "a");
    (void)use_key(c, store, MERGING, "k", "v");
    (void)use_key(c, store, PLAIN, "k", "v");
    sim_cluster_run(c, 10 * SECOND);
    CHECK(node_pending_writes(sim_cluster_node(c, store)) > KEYS / 2);
    CHECK(use_key(c, other, MERGING, "k", NULL));
    CHECK(use_key(c, other, PLAIN, "k", NULL));
    sim_cluster_run(c, 60 * SECOND);
    check_nothing_pending(c);
    free(large);
    sim_cluster_free(c);
}

/* A region commits nothing for some seconds, so a store sends its pending write to the leader a second time. When the
 * leader merges this second copy, it has applied the first one, so no row changes. After the leader's response the
 * store must still keep the write pending, until its own replica has applied the first copy: otherwise reads on this
 * store would miss the value. */
TEST(merge_write_that_is_sent_twice_stays_readable)
{
    struct sim_cluster *c = start_with_merge_function(12, NODES, "union");
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES,
             other = (leader + 2) % NODES;
    CHECK_EQ(put(c, leader, "k", "a"), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    sim_cluster_cut_link(c, leader, other);
    sim_world_stall_lane(sim_cluster_world(c, store), ENV_LANE_LOG, 20 * SECOND);
    /* No entry is committed until the links are restored: the leader does not reach `other`, and the LOG lane of
     * `store` hangs with the entry of key "x". So the pending writes of "x" and "k" time out after 3 s, and are sent
     * again. */
    CHECK_EQ(put(c, leader, "x", "a"), ERR_OK);
    sim_cluster_run(c, 200 * MS);
    CHECK_EQ(put(c, store, "k", "b"), ERR_OK);
    sim_cluster_run(c, 2700 * MS);
    /* the leader merges values in this lane: it merges the second copy only after it has applied the first one */
    sim_world_stall_lane(sim_cluster_world(c, leader), ENV_LANE_READ, 2 * SECOND);
    sim_cluster_run(c, 500 * MS);
    sim_cluster_restore_links(c);
    for (int i = 0; i < 30; i++) {
        sim_cluster_run(c, 200 * MS);
        check_value(c, store, "k", "a,b");
    }
    heal(c);
    check_everywhere(c, "k", "a,b");
    sim_cluster_free(c);
}

/* After a restart a store sends a write again that its region has already applied. The leader responds with the stamp
 * of a log entry, and the write stays pending until the store's replica has applied its log up to this stamp. Here the
 * region is split before the response, and only the part without the key gets further entries. The response must not
 * have the stamp of such an entry: the write would stay pending for ever. */
TEST(merge_write_does_not_stay_pending_when_its_region_is_split)
{
    struct sim_cluster *c = start_with_merge_function(21, NODES, "union");
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES;
    struct call later = { .op = { .kind = SIM_CLIENT_PUT,
                                  .ns = 1,
                                  .key = BYTES("k"),
                                  .value = BYTES("v"),
                                  .timeout_ns = SECOND,
                                  .done = call_done } };
    struct err e = { 0 };
    CHECK_EQ(put(c, store, "7", "a"), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    sim_cluster_keep_down(c, store);
    sim_cluster_crash(c, store, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 2 * SECOND);
    /* The leader merges values in this lane. So it answers the write that `store` sends again only after the split. */
    sim_world_stall_lane(sim_cluster_world(c, leader), ENV_LANE_READ, 2 * SECOND);
    sim_cluster_allow_restart(c, store);
    CHECK_OK(sim_cluster_start(c, store, &e), e);
    sim_cluster_run(c, 1500 * MS);
    CHECK(split_at_key(c, 5));
    sim_cluster_run(c, 100 * MS);
    /* a further entry for the left part: namespace 1 comes before the split key */
    sim_client_set_leader(sim_cluster_client(c, leader), leader);
    sim_client_send(sim_cluster_client(c, leader), &later.op);
    sim_cluster_run(c, 20 * SECOND);
    CHECK_EQ(later.op.outcome, SIM_CLIENT_DONE);
    check_nothing_pending(c);
    sim_cluster_free(c);
}

/* The leader hangs before it applies the delete of "x". Another store has applied the delete, so it accepts "y", which
 * cannot be merged with "x". The leader still has the row with "x" when it gets "y", and must not drop "y". */
TEST(merge_keeps_a_value_that_follows_a_delete_which_the_leader_has_not_applied)
{
    struct sim_cluster_config config = { .seed = 22, .nodes = NODES, .clients = NODES };
    struct sim_cluster *c = sim_cluster_new(&config);
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.apply_inline_bytes = 0; /* uses the APPLY lane */
    start_nodes(c, "eventual+merge\n" FAILS_FOR_X_AND_Y);
    unsigned leader = wait_for_leader(c), store = (leader + 1) % NODES,
             other = (leader + 2) % NODES;
    CHECK_EQ(put(c, leader, "k", "x"), ERR_OK);
    sim_cluster_run(c, 5 * SECOND);
    /* the stalled job applies the write of "first", and the next one applies the delete */
    sim_world_stall_lane(sim_cluster_world(c, leader), ENV_LANE_APPLY, 2500 * MS);
    CHECK_EQ(put(c, leader, "first", "a"), ERR_OK);
    sim_cluster_run(c, 100 * MS);
    CHECK_EQ(put(c, other, "k", NULL), ERR_OK);
    sim_cluster_run(c, SECOND);
    check_value(c, store, "k", NULL);
    CHECK_EQ(put(c, store, "k", "y"), ERR_OK);
    heal(c);
    check_everywhere(c, "k", "y");
    sim_cluster_free(c);
}

/* ---- Many writes ---------------------------------------------------------------------------- */

enum { WRITES = 4000, KEYS = 200, RUNNING = 16 /* operations of each client at a time */ };

struct write {
    struct sim_client_op op;
    struct load *load;
    unsigned client, key;
    bool deletes, acknowledged;
    char name[8], value[8];
};

struct load {
    struct sim_cluster *c;
    unsigned nodes;
    struct prng prng;
    struct write *writes;
    unsigned sent, ended, running[SIM_CLUSTER_CLIENTS_MAX];
};

static void write_ended(struct sim_client_op *op)
{
    struct write *w = (struct write *)(void *)op;
    w->acknowledged = op->outcome == SIM_CLIENT_DONE;
    w->load->ended++;
    w->load->running[w->client]--;
}

/* Sends a write to a random key, whose value is a set. The write adds its own number to the set, or deletes the set. */
static void send_write(struct load *l, unsigned client)
{
    struct write *w = &l->writes[l->sent];
    w->load = l;
    w->client = client;
    w->key = (unsigned)prng_below(&l->prng, KEYS);
    /* only every fourth set is ever deleted */
    w->deletes = w->key % 4 == 0 && prng_chance(&l->prng, 1, 8);
    snprintf(w->name, sizeof w->name, "%u", w->key);
    snprintf(w->value, sizeof w->value, "%u", l->sent++);
    w->op = (struct sim_client_op){ .kind = w->deletes ? SIM_CLIENT_DELETE : SIM_CLIENT_PUT,
                                    .ns = NS,
                                    .key = BYTES(w->name),
                                    .value = BYTES(w->deletes ? "" : w->value),
                                    .timeout_ns = 3 * SECOND,
                                    .done = write_ended };
    l->running[client]++;
    /* client i sends to node i first, so that the writes arrive at different nodes */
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

/* Returns true if a set has this item. A set is a text: its items, with commas between. */
static bool has_item(struct bytes set, const char *item)
{
    size_t len = strlen(item);
    for (size_t at = 0; at + len <= set.len; at++)
        if (memcmp(set.data + at, item, len) == 0 && (at == 0 || set.data[at - 1] == ',') &&
            (at + len == set.len || set.data[at + len] == ','))
            return true;
    return false;
}

/* Checks that the set has all acknowledged items that were added after the last delete. Checks nothing if a delete of
 * the set was not acknowledged, because its stamp is unknown. */
static void check_set(const struct load *l, unsigned key, struct bytes set)
{
    uint64_t deleted_at = 0;
    for (unsigned i = 0; i < l->sent; i++) {
        const struct write *w = &l->writes[i];
        if (w->key != key || !w->deletes)
            continue;
        if (!w->acknowledged)
            return;
        deleted_at = w->op.hlc > deleted_at ? w->op.hlc : deleted_at;
    }
    for (unsigned i = 0; i < l->sent; i++) {
        const struct write *w = &l->writes[i];
        if (w->key == key && !w->deletes && w->acknowledged && w->op.hlc > deleted_at &&
            !has_item(set, w->value))
            fail_msg("key %u has lost %s: %.*s", key, w->value, (int)set.len,
                     (const char *)set.data);
    }
}

/* Reads the set of every key, and checks it with check_set(). */
static void check_all_keys(struct load *l)
{
    for (unsigned key = 0; key < KEYS; key++) {
        char name[8];
        snprintf(name, sizeof name, "%u", key);
        struct call call = { .op = { .kind = SIM_CLIENT_GET, .key = BYTES(name) } };
        ask(l->c, key % l->nodes, &call);
        CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
        check_set(l, key, buf_bytes(&call.op.result));
        buf_free(&call.op.result);
    }
}

/* Makes a random change of a random region: a split, merge, move or transfer of its leader. */
static void change_a_region(struct load *l)
{
    static region_change *const changes[] = { replicas_merge, replicas_step_move,
                                              replicas_transfer_leader };
    uint64_t which = prng_below(&l->prng, 5);
    if (which >= sizeof changes / sizeof *changes) {
        (void)split_at_key(l->c, (unsigned)prng_below(&l->prng, KEYS));
        return;
    }
    (void)change_any_region(l->c, changes[which], &l->prng);
}

/* Causes a random fault or change of a region, or restores all links and waits for up to 3 s. */
static void disturb(struct load *l)
{
    unsigned node = (unsigned)prng_below(&l->prng, l->nodes);
    uint64_t what = prng_below(&l->prng, 7);
    if (what < FAULTS) {
        cause_fault(l->c, &l->prng, node, what);
    } else if (what < 5) {
        change_a_region(l);
    } else {
        sim_cluster_restore_links(l->c);
        sim_cluster_run(l->c, prng_below(&l->prng, 3000) * MS);
    }
}

/* Adds items to sets under faults. Afterwards no acknowledged item may be missing. */
static void write_under_faults(uint64_t seed)
{
    unsigned nodes = 3 + seed % 2, acknowledged = 0;
    struct load l = { .c = start_with_merge_function(seed, nodes, "union"),
                      .nodes = nodes,
                      .writes = calloc(WRITES, sizeof *l.writes) };
    CHECK(l.writes != NULL);
    prng_seed(&l.prng, seed);
    while (l.sent < WRITES) {
        disturb(&l);
        unsigned until = l.sent + (unsigned)prng_range(&l.prng, 20, 150);
        write_many(&l, until < WRITES ? until : WRITES);
    }
    sim_cluster_restore_links(l.c);
    sim_cluster_restart_soon(l.c);
    while (l.ended < l.sent)
        sim_cluster_run(l.c, 10 * MS);
    sim_cluster_run(l.c, 20 * SECOND); /* pending writes are passed on */
    wait_until_equal(l.c);
    check_nothing_pending(l.c);
    check_all_keys(&l);
    for (unsigned i = 0; i < l.sent; i++)
        acknowledged += l.writes[i].acknowledged;
    CHECK(acknowledged > WRITES / 2);
    sim_cluster_free(l.c);
    free(l.writes);
}

TEST(merge_loses_no_write_under_faults)
{
    run_seeds(write_under_faults);
}

TEST_MAIN()
