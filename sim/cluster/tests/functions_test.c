/* The copies of Redis libraries in regions (node/redis/functions.c). Each version of the library returns its number.
 *
 *   keys before "m", with the row of the libraries   region 1                    stores 0 1 2
 *   the others                                       split at "t" after a LOAD   stores   1 2 3 */
#include "sim_cluster/cluster.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "command.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/apps.h"
#include "storage/store.h"
#include "testing/namespace_fixture.inc"

static struct sim_cluster *cluster;
static struct arena arena;

#include "testing/redis_commands.inc"

enum { STORES = 4, GATEWAY = STORES, NODES };
#define KEY(key) bytes_from("\0\0\0\2" key, 5) /* of namespace NS */
#define LOAD(number)                                                                               \
    "FUNCTION LOAD REPLACE \"#!lua name=lib\\nredis.register_function('f', function(keys) "        \
    "for _, key in ipairs(keys) do redis.call('INCR', key) end return " #number " end)\"\n"
#define LOADED "$3"

static bool has_replica(unsigned node, struct bytes key, struct region_info *ret)
{
    return region_info_at(node_regions(sim_cluster_node(cluster, node)), key, ret) == ERR_OK;
}

static uint64_t store_of(unsigned node)
{
    return storage_ident(node_storage(sim_cluster_node(cluster, node)))->store_id;
}

static void split_at(struct bytes key)
{
    CHECK(replicas_split_at(cluster, key));
    sim_cluster_run(cluster, 10 * SECOND);
}

/* `segment_bytes` 0: the default. */
static void start(uint64_t segment_bytes)
{
    struct region_info region;
    arena_init(&arena, 1 << 20, NULL, 0);
    cluster = sim_cluster_new(&(struct sim_cluster_config){
        .seed = 1, .nodes = NODES, .joiners = 2, .clients = 1, .redis = true });
    strcpy(sim_cluster_node_config(cluster, GATEWAY)->role, "gateway");
    for (unsigned i = 0; i < NODES; i++) {
        struct config *config = sim_cluster_node_config(cluster, i);
        strcpy(config->redis.databases, "tested");
        config->redis.timeout_ms = 20000;
        if (segment_bytes != 0)
            config->storage.segment_bytes = segment_bytes;
    }
    start_nodes(cluster, "redis:30");
    split_at(KEY("m"));
    CHECK(has_replica(0, KEY("m"), &region));
    struct value *arguments = value_new(VALUE_MAP);
    value_set_u64(arguments, "id", region.id);
    value_set_u64(arguments, "from", store_of(0));
    value_set_u64(arguments, "to", store_of(3));
    struct sim_command *move = sim_command_start(cluster, GATEWAY, "region.move", arguments);
    sim_cluster_run(cluster, 10 * SECOND);
    sim_command_free(move);
    CHECK(has_replica(3, KEY("m"), &region) && !has_replica(3, KEY("a"), &region));
    CHECK_REPLY(send_to(GATEWAY, LOAD(1)), LOADED);
    split_at(KEY("t"));
}

static void end(void)
{
    sim_cluster_free(cluster);
    arena_free(&arena);
}

/* Stores 2 and 3 lose the other nodes, and so region 1. */
static void cut(void)
{
    for (unsigned from = 0; from < NODES; from++)
        for (unsigned to = 0; to < NODES; to++)
            if (from / 2 != to / 2 && (from / 2 == 1 || to / 2 == 1))
                sim_cluster_cut_link(cluster, from, to);
    sim_cluster_run(cluster, 15 * SECOND);
}

static void check_calls(unsigned node, const char *expected)
{
    CHECK_REPLY(send_to(node, "FCALL f 1 n\n"), expected);
    CHECK_REPLY(send_to(node, "FCALL f 1 z\n"), expected);
    CHECK_REPLY(send_to(node, "FCALL f 2 n z\n"), expected);
    CHECK_REPLY(send_to(node, "FCALL f 0\n"), expected);
}

TEST(fcall_goes_on_in_a_cut_and_after_a_restart)
{
    start(0);
    cut();
    check_calls(2, ":1");
    for (unsigned node = 2; node < STORES; node++)
        sim_cluster_crash(cluster, node, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_run(cluster, 60 * SECOND);
    check_calls(2, ":1");
    check_calls(3, ":1");
    CHECK_REPLY(send_to(3, "FCALL g 1 z\n"), "-ERR Function not found");
    end();
}

/* No leader is in reach when the commands arrive, so their first home is in the region beyond the cut. */
TEST(script_without_keys_outlasts_an_election_in_a_cut)
{
    start(0);
    cut();
    sim_cluster_keep_down(cluster, 2);
    for (unsigned node = 2; node < STORES; node++)
        sim_cluster_crash(cluster, node, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_run(cluster, 6 * SECOND);
    struct sent *function = send_to(3, "FCALL f 0\n");
    struct sent *script = send_to(3, "EVAL \"return redis.call('INCR', 'z')\" 0\n");
    sim_cluster_run(cluster, SECOND);
    CHECK_EQ(sim_cluster_start(cluster, 2, &(struct err){ 0 }), ERR_OK);
    CHECK_REPLY(script, ":1");
    CHECK_REPLY(function, ":1");
    end();
}

TEST(change_fails_in_a_cut_and_is_completed_after_it_without_its_node)
{
    start(0);
    cut();
    CHECK_REPLY(send_to(0, LOAD(1)), LOADED); /* it changes nothing */
    CHECK(strstr(reply_of(send_to(GATEWAY, LOAD(2))), "only partly in force: region ") != NULL);
    CHECK(strstr(reply_of(send_to(0, LOAD(2))), "only partly in force") != NULL);
    check_calls(3, ":1");
    for (unsigned node = 0; node < NODES; node += GATEWAY) {
        sim_cluster_keep_down(cluster, node);
        sim_cluster_crash(cluster, node, SIM_CRASH_RANDOM, SECOND);
    }
    sim_cluster_restore_links(cluster);
    sim_cluster_run(cluster, 60 * SECOND);
    check_calls(3, ":2");
    end();
}

TEST(change_needs_no_store_that_is_down)
{
    start(0);
    sim_cluster_keep_down(cluster, 2);
    sim_cluster_crash(cluster, 2, SIM_CRASH_RANDOM, SECOND);
    CHECK_REPLY(send_to(0, LOAD(2)), LOADED);
    check_calls(3, ":2");
    CHECK_REPLY(send_to(3, "FUNCTION FLUSH\n"), "+OK");
    check_calls(0, "-ERR Function not found");
    end();
}

TEST(later_changes_do_not_hold_up_an_earlier_one)
{
    start(0);
    const struct sent *first = send_to(0, LOAD(2));
    for (unsigned i = 0; i < 100 && !first->has_ended; i++) {
        send_to(0, i % 2 == 0 ? LOAD(3) : LOAD(4));
        sim_cluster_run(cluster, 20 * MS);
    }
    CHECK_STR(first->reply, LOADED);
    sim_cluster_run(cluster, 5 * SECOND);
    end();
}

TEST(change_that_fails_does_not_blame_a_region_in_reach)
{
    char in_reach[40];
    struct region_info first;
    start(0);
    CHECK(has_replica(0, KEY("a"), &first));
    snprintf(in_reach, sizeof in_reach, "region %llu ", (unsigned long long)first.id);
    cut();
    const struct sent *failing = send_to(0, LOAD(2));
    for (unsigned i = 0; !failing->has_ended; i++) {
        CHECK(i < 100);
        sim_cluster_run(cluster, 300 * MS);
        send_to(0, i % 2 == 0 ? LOAD(3) : LOAD(4));
    }
    CHECK(strstr(failing->reply, "in force: region ") != NULL);
    CHECK(strstr(failing->reply, in_reach) == NULL);
    sim_cluster_run(cluster, 25 * SECOND);
    end();
}

TEST(largest_libraries_fit_into_the_smallest_segments)
{
    struct buf command = { 0 };
    start(/* segment_bytes */ 1 << 20);
    const char *code = "#!lua name=lib\nredis.register_function('f', function() return 2 end)";
    must_printf(&command,
                "*4\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n$7\r\nREPLACE\r\n$520000\r\n%-520000s\r\n",
                code);
    must_append(&command, bytes_from("", 1));
    CHECK_REPLY(send_to(3, (const char *)command.data), LOADED);
    check_calls(0, ":2");
    buf_free(&command);
    end();
}

/* So many reads of a copy find an old version, like those of a leader that was replaced without noticing. */
static unsigned old_reads;

typedef err_t read_since(struct storage *, uint64_t, uint32_t, enum storage_app_kind, uint64_t *,
                         struct err *);
read_since __real_storage_app_since, __wrap_storage_app_since;
err_t __wrap_storage_app_since(struct storage *store, uint64_t region, uint32_t ns,
                               enum storage_app_kind kind, uint64_t *ret, struct err *e)
{
    if (old_reads == 0 || kind != STORAGE_APP_LIBRARIES)
        return __real_storage_app_since(store, region, ns, kind, ret, e);
    old_reads--;
    *ret = 1;
    return ERR_OK;
}

TEST(call_over_regions_does_not_trust_the_copy_of_its_store)
{
    start(0);
    check_calls(3, ":1");
    CHECK_REPLY(send_to(3, LOAD(2)), LOADED);
    old_reads = 2; /* in its batch, and alone */
    CHECK_REPLY(send_to(3, "FCALL f 2 n z\n"), ":2");
    CHECK_EQ(old_reads, 0);
    end();
}

/* `flotilla recover` can take a version from the row and leave it in other regions. */
TEST(version_that_the_row_has_lost_is_replaced)
{
    unsigned leader;
    struct buf copy = { 0 }, body = { 0 };
    start(0);
    storage_app_encode(&(struct storage_app){ 9000000000000, STORAGE_LIBRARIES_REVISION,
                                              BYTES("9000000000000 \x90") },
                       &copy);
    struct command command = {
        .kind = COMMAND_APP, .namespace_id = NS, .key = BYTES("z"), .value = buf_bytes(&copy)
    };
    CHECK_EQ(command_encode(&command, &body), ERR_OK);
    struct bytes bytes = buf_bytes(&body);
    struct namespace_write w = { .write = { .commands = &command,
                                            .bodies = &bytes,
                                            .count = 1,
                                            .deadline = UINT64_MAX,
                                            .done = namespace_written } };
    CHECK(replicas_find_leader(cluster, KEY("z"), &leader));
    region_propose(node_regions(sim_cluster_node(cluster, leader)), &w.write);
    sim_cluster_run(cluster, SECOND);
    CHECK_REPLY(send_to(0, "FCALL f 1 z\n"), "-ERR Function not found");
    sim_cluster_crash(cluster, 0, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_run(cluster, 60 * SECOND);
    check_calls(0, ":1");
    buf_free(&copy);
    buf_free(&body);
    end();
}

TEST_MAIN()

/* The node has looked for the libraries of that database shortly before it is cut off. */
TEST(look_for_libraries_does_not_decide_that_a_namespace_is_absent)
{
    for (unsigned seconds = 30; seconds < 60; seconds += 10) {
        arena_init(&arena, 1 << 20, NULL, 0);
        cluster = sim_cluster_new(&(struct sim_cluster_config){
            .seed = 1, .nodes = NODES, .joiners = 2, .clients = 1, .redis = true });
        strcpy(sim_cluster_node_config(cluster, 3)->redis.databases, "later");
        start_nodes(cluster, "redis:30");
        sim_cluster_run(cluster, seconds * SECOND);
        for (unsigned other = 0; other < NODES; other++)
            if (other != 3)
                sim_cluster_cut_link(cluster, 3, other);
        CHECK_CONTAINS(reply_of(send_to(3, "GET k\n")), "-TRYAGAIN this node does not know");
        end();
    }
}
