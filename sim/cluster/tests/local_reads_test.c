/* Stale reads far from the leader. Two stores are in one zone. The third, a gateway and the client are in another. */
#include "base/container.h"

#include "testing/txn_fixture.inc"

enum { FAR_STORE = 2, CLIENT = GATEWAY + 1 };
#define ROUND_TRIP_NS (200 * MS)

static void start_far_apart(const char *mode)
{
    struct region_info info;
    trap = (struct trap){ 0 };
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = sim_cluster_new(&(struct sim_cluster_config){
        .seed = 1, .nodes = STORES + 1, .joiners = 1, .clients = 1, .redis = true });
    strcpy(sim_cluster_node_config(cluster, GATEWAY)->role, "gateway");
    for (unsigned i = 0; i <= GATEWAY; i++)
        strcpy(sim_cluster_node_config(cluster, i)->redis.databases, "tested");
    for (unsigned machine = FAR_STORE; machine <= CLIENT; machine++)
        sim_cluster_set_zone(cluster, machine, 1);
    sim_world_set_distance(sim_cluster_base_world(cluster), 0, 1,
                           (struct sim_distance){ .round_trip_ns = ROUND_TRIP_NS });
    start_nodes(cluster, mode);
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2m", 5)));
    sim_cluster_run(cluster, 3 * SECOND);
    for (const char *key = "az"; *key != '\0'; key++)
        if (leader_of(cluster, bytes_from((char[]){ 0, 0, 0, NS, *key }, 5), &info) == FAR_STORE)
            CHECK_EQ(region_transfer(node_regions(sim_cluster_node(cluster, FAR_STORE)), info.id,
                                     /* store */ 1, NULL),
                     ERR_OK);
    sim_cluster_run(cluster, 3 * SECOND);
}

static void cut_zones(void)
{
    sim_cluster_cut_zones(cluster, 0, 1, /* cut */ true);
    sim_cluster_cut_zones(cluster, 1, 0, /* cut */ true);
}

static void end(void)
{
    sim_cluster_free(cluster);
    arena_free(&arena);
}

static bool was_local(uint64_t began)
{
    return sim_cluster_now(cluster) - began < ROUND_TRIP_NS / 10;
}

static bool took_one_round_trip(uint64_t began)
{
    return !was_local(began) && sim_cluster_now(cluster) - began < 2 * ROUND_TRIP_NS;
}

/* ---- The client's protocol ---- */

static void check_stale_reads_are_local(void)
{
    PbContext *stale = PB(Context, .stale_ms = 3000);
    uint64_t began = sim_cluster_now(cluster);
    CHECK_BYTES(from_pb(ASK(NET_RAW_GET, RawGet, .context = stale, .key = PB_TEXT("a"))->value),
                BYTES("1"));
    CHECK_EQ(ASK(NET_RAW_SCAN, RawScan, .context = stale, .start_key = PB_TEXT("a"))->n_rows, 1);
    CHECK(was_local(began));
}

TEST(stale_read_of_idle_data_goes_to_the_nearest_replica)
{
    static const char *const modes[] = { "strong", "txn:30" };
    for (size_t i = 0; i < sizeof modes / sizeof *modes; i++) {
        start_far_apart(modes[i]);
        CHECK_EQ(ASK(NET_RAW_PUT, RawPut, .key = PB_TEXT("a"), .value = PB_TEXT("1"))->status->code,
                 ERR_OK);
        /* this makes the gateway connect to all replicas */
        ASK(NET_RAW_GET, RawGet, .context = PB(Context, .stale_ms = 1), .key = PB_TEXT("a"));
        sim_cluster_run(cluster, 30 * SECOND);
        check_stale_reads_are_local();
        cut_zones();
        sim_cluster_run(cluster, 2 * SECOND);
        check_stale_reads_are_local();
        end();
    }
}

/* The first one refuses all reads. The second one lacks a write, and does not wait for it. */
TEST(stale_read_goes_to_the_leader_if_the_nearest_replica_has_a_wrong_clock_or_a_hung_disk)
{
    for (unsigned hangs = 0; hangs < 2; hangs++) {
        start_far_apart("strong");
        ASK(NET_RAW_GET, RawGet, .context = PB(Context, .stale_ms = 1), .key = PB_TEXT("a"));
        if (hangs)
            sim_world_stall_lane(sim_cluster_world(cluster, FAR_STORE), ENV_LANE_LOG, 60 * SECOND);
        else
            sim_world_step_wall(sim_cluster_world(cluster, FAR_STORE), 60 * SECOND);
        CHECK_EQ(ASK(NET_RAW_PUT, RawPut, .key = PB_TEXT("a"), .value = PB_TEXT("1"))->status->code,
                 ERR_OK);
        sim_cluster_run(cluster, 3 * SECOND);
        uint64_t began = sim_cluster_now(cluster);
        PbRawGetResponse *m =
            ASK(NET_RAW_GET, RawGet, .context = PB(Context, .stale_ms = 1000), .key = PB_TEXT("a"));
        CHECK_STR(err_name((err_t)m->status->code), err_name(ERR_OK));
        CHECK_BYTES(from_pb(m->value), BYTES("1"));
        CHECK(took_one_round_trip(began));
        end();
    }
}

/* ---- Redis ---- */

static struct connection {
    struct env_connect connect;
    struct env_write write;
    struct env_stream *stream;
    char replies[512];
    size_t len;
} redis;

static struct env_room give_room(void *user, size_t suggested)
{
    (void)user, (void)suggested;
    return (struct env_room){ (uint8_t *)redis.replies + redis.len,
                              sizeof redis.replies - 1 - redis.len };
}

static void was_read(void *user, size_t len, err_t rc)
{
    (void)user;
    CHECK(rc == ERR_OK && len > 0);
    redis.len += len;
}

static void closed(void *user)
{
    (void)user;
    redis.stream = NULL;
}

static void written(struct env_write *write, err_t rc)
{
    (void)write;
    CHECK_EQ(rc, ERR_OK);
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_read, closed };
    (void)connect;
    CHECK_EQ(rc, ERR_OK);
    redis.stream = stream;
    env_stream_start(stream, &ops, NULL);
}

static void connect_to(unsigned node)
{
    redis = (struct connection){ .connect.done = connected };
    must(env_connect(sim_cluster_client_env(cluster, 0),
                     sim_cluster_node_config(cluster, node)->redis.address, &redis.connect, NULL));
    sim_cluster_run(cluster, SECOND);
}

static void disconnect(void)
{
    env_stream_close(redis.stream);
    sim_cluster_run(cluster, SECOND);
}

/* Sends commands, and checks their replies. Returns true if they took no wide round trip. */
static bool is_local(const char *commands, const char *replies)
{
    struct bytes bytes = BYTES(commands);
    uint64_t began = sim_cluster_now(cluster);
    redis.len = 0;
    redis.write = (struct env_write){ .done = written };
    env_stream_write(redis.stream, &bytes, 1, &redis.write);
    for (int ms = 0; ms < 10000 && redis.len < strlen(replies); ms++)
        sim_cluster_run(cluster, MS);
    redis.replies[redis.len] = '\0';
    CHECK_STR(redis.replies, replies);
    return was_local(began);
}

#define OK "+OK\r\n"

static void start_with_keys(unsigned node)
{
    start_far_apart("redis:30");
    connect_to(node);
    is_local("SET a 1\nRPUSH b x y\nSET z 2\n", OK ":2\r\n" OK);
    is_local("READONLY\nLLEN b\nREADWRITE\n", OK ":2\r\n" OK);
    sim_cluster_run(cluster, 30 * SECOND);
}

TEST(readonly_reads_from_the_nearest_replica_until_readwrite)
{
    for (unsigned node = FAR_STORE; node <= GATEWAY; node++) {
        start_with_keys(node);
        CHECK(!is_local("GET a\n", "$1\r\n1\r\n"));
        CHECK(is_local("READONLY\nGET a\n", OK "$1\r\n1\r\n"));
        CHECK(is_local("LRANGE b 0 -1\n", "*2\r\n$1\r\nx\r\n$1\r\ny\r\n"));
        CHECK(is_local("LLEN b\nSTRLEN z\nEXISTS c\n", ":2\r\n:1\r\n:0\r\n"));
        CHECK(is_local("MULTI\nLLEN b\nSTRLEN a\nEXEC\n",
                       OK "+QUEUED\r\n+QUEUED\r\n*2\r\n:2\r\n:1\r\n"));
        CHECK(is_local("EVAL_RO \"return redis.call('LLEN', KEYS[1])\" 1 b\n", ":2\r\n"));
        CHECK(!is_local("EXISTS a z\n", ":2\r\n")); /* two regions */
        CHECK(!is_local("READWRITE\nLLEN b\n", OK ":2\r\n"));
        CHECK(!is_local("READONLY\nRESET\nLLEN b\n", OK "+RESET\r\n:2\r\n"));
        disconnect();
        end();
    }
}

TEST(readonly_reads_go_on_in_a_cut_only_while_they_are_new_enough)
{
    start_with_keys(FAR_STORE);
    is_local("READONLY\n", OK);
    cut_zones();
    sim_cluster_run(cluster, 4 * SECOND);
    CHECK(is_local("GET a\nLLEN b\n", "$1\r\n1\r\n:2\r\n"));
    sim_cluster_run(cluster, 2 * SECOND);
    is_local("LLEN b\n", "");
    sim_cluster_run(cluster, 3 * SECOND);
    CHECK_EQ(redis.len, 0);
    disconnect();
    end();
}

/* The near replica applies nothing meanwhile. */
TEST(readonly_connection_sees_its_own_writes)
{
    start_with_keys(FAR_STORE);
    is_local("READONLY\n", OK);
    sim_world_stall_lane(sim_cluster_world(cluster, FAR_STORE), ENV_LANE_LOG, 900 * MS);
    is_local("RPUSH b z\n", ":3\r\n");
    is_local("LLEN b\n", ":3\r\n");
    sim_cluster_run(cluster, 2 * SECOND);
    CHECK(is_local("LLEN b\nSTRLEN z\n", ":3\r\n:1\r\n"));
    disconnect();
    end();
}

TEST(readonly_does_not_wait_for_a_replica_that_is_far_behind)
{
    for (unsigned node = FAR_STORE; node <= GATEWAY; node++) {
        start_with_keys(node);
        sim_world_stall_lane(sim_cluster_world(cluster, FAR_STORE), ENV_LANE_LOG, 60 * SECOND);
        is_local("SET a 3\nREADONLY\n", OK OK);
        sim_cluster_run(cluster, 6 * SECOND);
        uint64_t began = sim_cluster_now(cluster);
        is_local("GET a\n", "$1\r\n3\r\n");
        CHECK(took_one_round_trip(began));
        disconnect();
        end();
    }
}

TEST(readonly_does_not_wait_for_a_replica_whose_engine_hangs)
{
    start_with_keys(FAR_STORE);
    sim_world_stall_lane(sim_cluster_world(cluster, FAR_STORE), ENV_LANE_APPLY, 60 * SECOND);
    is_local("SETRANGE c 100000 x\n", ":100001\r\n"); /* too large to be applied on the loop */
    sim_cluster_run(cluster, 15 * SECOND);
    uint64_t began = sim_cluster_now(cluster);
    is_local("READONLY\nSTRLEN z\n", OK ":1\r\n");
    CHECK(took_one_round_trip(began));
    disconnect();
    end();
}

/* The near replica lacks entry 2-0, which is older than the command. */
TEST(readonly_xread_that_blocks_begins_at_the_latest_entry)
{
    start_with_keys(FAR_STORE);
    is_local("XADD block 1-0 f v\n", "$3\r\n1-0\r\n");
    sim_cluster_run(cluster, SECOND);
    sim_world_stall_lane(sim_cluster_world(cluster, FAR_STORE), ENV_LANE_LOG, 60 * SECOND);
    is_local("XADD block 2-0 f v\n", "$3\r\n2-0\r\n");
    disconnect();
    connect_to(FAR_STORE);
    CHECK(is_local("READONLY\nXREAD STREAMS block 1-0\n", OK "*-1\r\n"));
    is_local("XREAD COUNT 1 BLOCK 500 STREAMS block $\n", "*-1\r\n");
    disconnect();
    end();
}

TEST(readonly_leaves_watched_reads_and_expired_values_to_the_leader)
{
    start_with_keys(FAR_STORE);
    CHECK(!is_local("READONLY\nWATCH a\n", OK OK));
    CHECK(!is_local("GET a\n", "$1\r\n1\r\n"));
    CHECK(is_local("UNWATCH\nGET a\n", OK "$1\r\n1\r\n"));
    is_local("PEXPIRE b 2000\n", ":1\r\n");
    sim_cluster_run(cluster, 1500 * MS);
    cut_zones();
    CHECK(is_local("LLEN b\n", ":2\r\n"));
    sim_cluster_run(cluster, SECOND);
    is_local("LLEN b\n", "");
    sim_cluster_run(cluster, SECOND);
    CHECK_EQ(redis.len, 0);
    disconnect();
    end();
}

TEST_MAIN()
