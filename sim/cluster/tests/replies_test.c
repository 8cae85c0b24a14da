/* A call that has written must get its reply when it is repeated, whatever its size, and whatever came after it. */
#include "sim_cluster/cluster.h"

#include "base/msgpack.h"
#include "net/rpc.h"
#include "script/app.h"
#include "txn/limits.h"

#include "testing/txn_fixture.inc"

enum { HOME_BYTES = 5 };
static const uint8_t home[HOME_BYTES] = { 0, 0, 0, NS, 'c' };

/* Only nodes may call the procedure of Redis, so the test's requests pass for theirs. */
struct node_calls;
typedef void ask_fn(struct node_calls *calls, const struct net_request *request, struct buf *body,
                    void (*answer)(void *user, struct bytes response), void *user);
ask_fn __real_node_calls_ask, __wrap_node_calls_ask;
void __wrap_node_calls_ask(struct node_calls *calls, const struct net_request *request,
                           struct buf *body, void (*answer)(void *user, struct bytes response),
                           void *user)
{
    struct net_request of_node = *request;
    of_node.caller = &(struct net_caller){ .peer = &(struct env_peer){ .has_credentials = true,
                                                                       .is_node = true } };
    __real_node_calls_ask(calls, answer == answered ? &of_node : request, body, answer, user);
}

/* `room_kib` 0: the default. */
static void start_redis(uint32_t room_kib)
{
    trap = (struct trap){ 0 };
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = STORES + 1, .joiners = 1, .clients = 1 });
    strcpy(sim_cluster_node_config(cluster, GATEWAY)->role, "gateway");
    for (unsigned i = 0; i < STORES; i++) {
        sim_cluster_node_config(cluster, i)->storage.segment_bytes = 4 << 20;
        if (room_kib != 0)
            sim_cluster_txn_limits(cluster, i)->reply.room_kib = room_kib;
    }
    start_nodes(cluster, "redis:30");
}

static void end(void)
{
    wait_until_equal(cluster);
    sim_cluster_free(cluster);
    arena_free(&arena);
}

static unsigned leader(void)
{
    struct region_info info;
    unsigned node;
    for (int i = 0; (node = leader_of(cluster, bytes_from(home, HOME_BYTES), &info)) == NO_NODE;
         i++) {
        CHECK(i < 300);
        sim_cluster_run(cluster, 100 * MS);
    }
    return node;
}

/* A script that counts, and returns the count with a text of `bytes`, of which no two parts are equal. */
static PbCallRequest *request(uint64_t client, size_t bytes)
{
    struct buf arguments = { 0 };
    struct msgpack_writer w = { .out = &arguments };
    char script[200];
    snprintf(script, sizeof script,
             "return { redis.call('INCR', 'c'), ('0123456789a'):rep(%zu):sub(1, %zu) }",
             bytes / 11 + 1, bytes);
    msgpack_put_list(&w, 2);
    msgpack_put_nil(&w);
    msgpack_put_list(&w, 3);
    msgpack_put_str(&w, BYTES("eval"));
    msgpack_put_str(&w, BYTES(script));
    msgpack_put_str(&w, BYTES("0"));
    uint64_t seq = region_hlc(node_regions(sim_cluster_node(cluster, leader())));
    PbCallRequest *q =
        PB_NEW(&arena, CallRequest,
               .context = PB_NEW(&arena, Context, .client_id = client, .seq = seq, .answered = seq),
               .namespace_id = NS, .key = PB_TEXT("c"), .home_is_final = true,
               .procedure = PB_TEXT(SCRIPT_APP_REDIS),
               .arguments = pb_copy(&arena, buf_bytes(&arguments)));
    buf_free(&arguments);
    return q;
}

static struct bytes *send(const PbCallRequest *q)
{
    struct bytes *response = must_have(arena_zalloc(&arena, 1, sizeof *response));
    struct buf body = { 0 };
    pb_encode(&body, &q->base);
    node_ask_assertions(sim_cluster_node(cluster, leader()), NET_CALL, &body, answered, response);
    return response;
}

static void check_reply(const struct bytes *response, unsigned count, size_t bytes)
{
    struct msgpack_token list, reply;
    struct buf expected = { 0 };
    struct arena memory = { 0 };
    const PbCallResponse *m = PB_DECODE(CallResponse, wait_for(response), &memory, NULL);
    struct bytes result = from_pb(m->result);
    CHECK_STR(err_name((err_t)m->status->code), "OK");
    CHECK(msgpack_next(&result, &list) && msgpack_next(&result, &reply));
    must_printf(&expected, "*2\r\n:%u\r\n$%zu\r\n", count, bytes);
    for (size_t left = bytes; left > 0; left -= left < 11 ? left : 11)
        must_append(&expected, bytes_from("0123456789a", left < 11 ? left : 11));
    must_append(&expected, BYTES("\r\n"));
    CHECK(bytes_equal(reply.bytes, buf_bytes(&expected)));
    buf_free(&expected);
    arena_free(&memory);
}

static void fail_leader(void)
{
    unsigned node = leader();
    sim_cluster_keep_down(cluster, node);
    sim_cluster_crash(cluster, node, SIM_CRASH_KILL, SECOND);
    leader();
    sim_cluster_allow_restart(cluster, node);
    sim_cluster_restart_soon(cluster);
    sim_cluster_run(cluster, 6 * SECOND);
}

TEST(repeat_gets_a_large_reply_from_the_next_leader)
{
    static const size_t sizes[] = { 100000, 3000000, 14 << 20 };
    PbCallRequest *calls[3];
    start_redis(0);
    for (unsigned i = 0; i < 3; i++)
        check_reply(send(calls[i] = request(i + 1, sizes[i])), i + 1, sizes[i]);
    fail_leader();
    for (unsigned i = 0; i < 3; i++)
        check_reply(send(calls[i]), i + 1, sizes[i]);
    check_reply(send(request(1, 1)), 4, 1);
    end();
}

TEST(repeats_get_more_replies_than_a_region_keeps_beyond_their_time)
{
    enum { CALLS = 300, BYTES_EACH = 60000 };
    PbCallRequest *calls[CALLS];
    struct bytes *responses[CALLS];
    start_redis(0);
    for (unsigned i = 0; i < CALLS; i++)
        check_reply(send(calls[i] = request(i + 1, BYTES_EACH)), i + 1, BYTES_EACH);
    fail_leader();
    for (unsigned i = 0; i < CALLS; i++) /* at once: more than one batch of apply returns */
        responses[i] = send(calls[i]);
    for (unsigned i = 0; i < CALLS; i++)
        check_reply(responses[i], i + 1, BYTES_EACH);
    end();
}

TEST(call_takes_effect_once_if_its_leader_fails_between_the_parts_and_the_decision)
{
    start_redis(0);
    PbCallRequest *q = request(1, 3000000);
    trap = (struct trap){ .kind = TXN_REPLY, .key = "c", .after_apply = true };
    send(q);
    sim_cluster_run(cluster, SECOND);
    CHECK(trap.write != NULL);
    fail_step(ERR_UNDETERMINED);
    trap = (struct trap){ .kind = TXN_DECIDE, .key = "c" };
    sim_cluster_run(cluster, SECOND);
    fail_step(ERR_NOT_LEADER);
    fail_leader();
    check_reply(send(q), 1, 3000000);
    check_reply(send(q), 1, 3000000);
    end();
}

TEST(call_without_room_does_nothing_until_a_reply_is_acknowledged_or_old)
{
    static const size_t sizes[] = { 600000, 1200000 };
    for (const size_t *size = sizes; size < sizes + 2; size++) {
        start_redis((uint32_t)(*size * 3 / 2 >> 10));
        check_reply(send(request(1, *size)), 1, *size);
        PbCallRequest *q = request(2, *size);
        struct bytes *refused = send(q), *small = send(request(3, 1));
        CHECK_EQ(code_of(refused), ERR_SERVER_IS_BUSY);
        check_reply(small, 2, 1);
        check_reply(send(request(1, *size)), 3, *size);
        sim_cluster_run(cluster, (TXN_KEEP_S - 1) * SECOND);
        CHECK_EQ(code_of(send(q)), ERR_SERVER_IS_BUSY);
        sim_cluster_run(cluster, SECOND);
        check_reply(send(q), 4, *size);
        end();
    }
}

TEST_MAIN()
