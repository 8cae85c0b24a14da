/* Replies of Redis that reach the client's node in parts, and the limit on which two nodes agree. */
#include "base/container.h"
#include "txn/limits.h"

#include "testing/txn_fixture.inc"

#include "testing/redis_commands.inc"

#define TEXT  "of-which-no-two-parts-are-equal-because-it-goes-on-like-this-for-some-time"
#define COUNT "EVAL \"return { ok = redis.call('INCR', 'c') .. '" TEXT "' }\" 1 c\n"

/* It writes nothing, so its region keeps no large reply for a repeat. */
#define UNRECORDED(bytes) "EVAL \"return string.rep('x', " #bytes ")\" 1 c\n"

static unsigned leader, front, parts;
static bool refuses_parts;

struct node_call;
void node_call_fail(const struct node_call *call, err_t rc, const char *why, uint32_t backoff_ms);
typedef void handler_fn(void *self, const struct node_call *call);
handler_fn __real_procedure_handle_download, __wrap_procedure_handle_download;
void __wrap_procedure_handle_download(void *self, const struct node_call *call)
{
    parts += !refuses_parts;
    if (refuses_parts)
        node_call_fail(call, ERR_UNAVAILABLE, "", /* backoff_ms */ 0);
    else
        __real_procedure_handle_download(self, call);
}

static void start_redis(uint64_t memory_mib, uint64_t redis_mib)
{
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = STORES, .clients = 1, .redis = true });
    for (unsigned i = 0; i < STORES; i++) {
        struct config *config = sim_cluster_node_config(cluster, i);
        struct txn_limits *limits = sim_cluster_txn_limits(cluster, i);
        strcpy(config->redis.databases, "tested");
        config->memory_bytes = memory_mib << 20;
        config->redis.memory_bytes = redis_mib << 20;
        config->redis.timeout_ms = 8000;
        limits->reply.whole_bytes = limits->reply.part_bytes = 16;
    }
    start_nodes(cluster, "redis:30");
    part_leaders(&leader, &front);
    parts = 0;
}

static void end(void)
{
    sim_cluster_free(cluster);
    arena_free(&arena);
}

static struct sent *begin_download(const char *command)
{
    start_redis(512, 0);
    struct sent *call = send_to(front, command);
    for (int i = 0; i < 100000 && parts < 2; i++)
        sim_cluster_run(cluster, MS / 100);
    CHECK_EQ(parts, 2);
    return call;
}

TEST(reply_comes_from_the_next_leader_if_its_download_breaks)
{
    struct sent *call = begin_download(COUNT);
    sim_cluster_keep_down(cluster, leader);
    sim_cluster_crash(cluster, leader, SIM_CRASH_KILL, SECOND);
    CHECK_REPLY(call, "+1" TEXT);
    CHECK_REPLY(send_to(front, COUNT), "+2" TEXT);
    end();
}

TEST(call_is_repeated_if_the_leader_has_dropped_its_download)
{
    struct sent *call = begin_download(COUNT);
    sim_cluster_txn_limits(cluster, leader)->reply.keep_s = 0;
    for (int i = 0; i < 100000 && parts < 4; i++)
        sim_cluster_run(cluster, MS / 100);
    sim_cluster_txn_limits(cluster, leader)->reply.keep_s = TXN_KEEP_S;
    CHECK_REPLY(call, "+1" TEXT);
    CHECK(parts > 4 + sizeof TEXT / 16);
    end();
}

static void refuse_parts_for(uint64_t ns)
{
    refuses_parts = true;
    sim_cluster_run(cluster, ns);
    refuses_parts = false;
}

TEST(download_goes_on_where_it_was_after_a_short_break)
{
    struct sent *call = begin_download(COUNT);
    refuse_parts_for(SECOND);
    CHECK_REPLY(call, "+1" TEXT);
    unsigned with_break = parts;
    CHECK_REPLY(send_to(front, COUNT), "+2" TEXT);
    CHECK_EQ(parts, 2 * with_break);
    end();
}

TEST(repeat_gets_the_same_download_after_a_long_break)
{
    struct sent *call = begin_download(UNRECORDED(70000));
    sim_cluster_txn_limits(cluster, leader)->reply.part_bytes = 4096;
    refuse_parts_for(12 * SECOND);
    CHECK_REPLY(send_to(front, COUNT), "+1" TEXT);
    CHECK_REPLY(call, "$70000");
    end();
}

TEST(either_node_can_stop_during_a_download)
{
    for (int i = 0; i < 2; i++) {
        struct sent *call = begin_download(COUNT);
        unsigned node = i == 0 ? leader : front;
        sim_cluster_keep_down(cluster, node);
        sim_cluster_stop_gracefully(cluster, node);
        refuse_parts_for((i == 0 ? 1 : 40) * SECOND);
        CHECK_REPLY(call, i == 0 ? "+1" TEXT : "");
        sim_cluster_run(cluster, 10 * SECOND);
        CHECK(sim_cluster_node(cluster, node) == NULL);
        end();
    }
}

TEST(download_is_kept_while_it_waits_for_memory)
{
    start_redis(256, 64);
    struct txn_limits *limits = sim_cluster_txn_limits(cluster, leader);
    limits->reply.keep_s = 1;
    struct sent *first = send_to(front, UNRECORDED(11000000));
    struct sent *second = send_to(front, UNRECORDED(11000001));
    sim_cluster_run(cluster, 3 * SECOND);
    limits->reply.part_bytes = 1 << 20;
    CHECK_REPLY(first, "$11000000");
    CHECK_REPLY(second, "$11000001");
    end();
}

TEST(reply_is_limited_by_both_nodes)
{
    static const struct {
        unsigned memory_mib, redis_mib, reply_mib;
    } cases[] = { { 8192, 0, 128 }, { 4096, 80, 20 }, { 1024, 512, 32 }, { 256, 0, 15 } };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char limit[64];
        snprintf(limit, sizeof limit, "at most %u bytes", cases[i].reply_mib << 20);
        start_redis(cases[i].memory_mib, cases[i].redis_mib);
        CHECK_REPLY(send_to(front, "SETBIT b 4000000000 1\n"), ":0");
        CHECK(strstr(reply_of(send_to(front, "GET b\n")), limit) != NULL);
        CHECK_REPLY(send_to(front, COUNT), "+1" TEXT);
        CHECK(parts > 0);
        end();
    }
}

TEST_MAIN()
