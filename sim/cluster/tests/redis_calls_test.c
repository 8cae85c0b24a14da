/* Calls over regions and large calls, sent as a Redis client sends them. The keys before "m" and the others are in two
 * regions with different leaders. */
#include "base/container.h"
#include "script/app.h"
#include "storage/store.h"
#include "txn/limits.h"

#include "testing/txn_fixture.inc"

#include "testing/redis_commands.inc"

#define EVAL(script, key) "EVAL \"" script "\" 1 " key "\n"

/* ---- The cluster ---- */

static unsigned low, high;           /* the leaders at the start */
static unsigned small_node = STORES; /* has the smallest segments that a config allows */
static uint64_t memory_bytes;        /* of the Redis clients of each node; 0: the default */

/* `timeout_ms` is for the first node. 0: the default. */
static void start_with(const char *mode, uint32_t timeout_ms)
{
    trap = (struct trap){ 0 };
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = STORES, .clients = 1, .redis = true });
    for (unsigned i = 0; i < STORES; i++) {
        struct config *config = sim_cluster_node_config(cluster, i);
        config->storage.segment_bytes = i == small_node ? 1 << 20 : 4 << 20;
        strcpy(config->redis.databases, "tested");
        config->redis.memory_bytes = memory_bytes;
        if (i == 0 && timeout_ms != 0)
            config->redis.timeout_ms = timeout_ms;
    }
    start_nodes(cluster, mode);
    part_leaders(&low, &high);
}

static void start_with_redis(void)
{
    start_with("redis:30", 0);
}

static void end(void)
{
    wait_until_equal(cluster);
    sim_cluster_free(cluster);
    arena_free(&arena);
}

static void await_step(enum txn_step_kind kind, const char *prefix, const struct sent *of)
{
    trap = (struct trap){ .kind = kind, .key = prefix, .is_prefix = true };
    for (int i = 0; i < 300000 && trap.write == NULL && of->reply[0] != '-'; i++)
        sim_cluster_run(cluster, MS / 10);
    CHECK_STR(of->reply[0] == '-' ? of->reply : "", "");
    CHECK(trap.write != NULL);
}

/* ---- Expiry ---- */

/* The clock leaps, so the reader comes before the timer that removes the hash. */
TEST(hash_that_was_seen_expired_stays_gone)
{
    start_with_redis();
    CHECK_REPLY(send_to(high, "HSET x owner ada\n"), ":1");
    CHECK_REPLY(send_to(high, "PEXPIRE x 150\n"), ":1");
    struct sent *renewal =
        send_to(low, EVAL("redis.call('INCR', 'c') return redis.call('PEXPIRE', 'x', 60000)", "c"));
    await_step(TXN_LOCK, "x", renewal);
    sim_cluster_set_wall_offset(cluster, high, 200 * MS);
    struct sent *reader = send_to(high, "EXISTS x\n");
    sim_cluster_run(cluster, 10 * MS);
    pass_step();
    CHECK_REPLY(reader, ":0");
    CHECK_REPLY(renewal, ":0");
    CHECK_REPLY(send_to(high, "EXISTS x\n"), ":0");
    end();
}

/* The reader only counts, and the field that is renewed is neither the first of its time nor of the hash. */
TEST(field_that_was_seen_expired_stays_gone)
{
    start_with_redis();
    CHECK_REPLY(send_to(high, "HSET x a 1 b 2 c 3 owner ada\n"), ":4");
    CHECK_REPLY(send_to(high, EVAL("redis.call('HPEXPIRE', 'x', 140, 'FIELDS', 1, 'a') return "
                                   "redis.call('HPEXPIRE', 'x', 150, 'FIELDS', 2, 'b', 'c')[1]",
                                   "x")),
                ":1");
    struct sent *renewal = send_to(
        low, EVAL("redis.call('INCR', 'c') return redis.call('HPERSIST', 'x', 'FIELDS', 1, 'c')[1]",
                  "c"));
    await_step(TXN_LOCK, "x", renewal);
    sim_cluster_set_wall_offset(cluster, high, 200 * MS);
    struct sent *reader = send_to(high, "HLEN x\n");
    sim_cluster_run(cluster, 10 * MS);
    pass_step();
    CHECK_REPLY(reader, ":1");
    CHECK_REPLY(renewal, ":-2");
    CHECK_REPLY(send_to(high, "HLEN x\n"), ":1");
    end();
}

/* The reader ends a value before it checks what it has read. By then the field no longer has that deadline. */
TEST(field_that_was_renewed_outlasts_a_reader_of_its_old_deadline)
{
    start_with_redis();
    CHECK_REPLY(send_to(high, "HSET x a 1 owner ada\n"), ":2");
    CHECK_REPLY(
        send_to(high, EVAL("return redis.call('HPEXPIRE', 'x', 150, 'FIELDS', 1, 'a')[1]", "x")),
        ":1");
    struct sent *renewal = send_to(
        low, EVAL("redis.call('INCR', 'c') return redis.call('HPERSIST', 'x', 'FIELDS', 1, 'a')[1]",
                  "c"));
    await_step(TXN_LOCK, "x", renewal);
    struct trap lock = trap;
    sim_cluster_set_wall_offset(cluster, low, 200 * MS);
    struct sent *reader =
        send_to(low, EVAL("redis.call('GET', 'd') return redis.call('HEXISTS', 'x', 'a')", "d"));
    await_step(TXN_COMMIT, "x", reader);
    struct trap pin = trap;
    trap = lock;
    pass_step();
    CHECK_REPLY(renewal, ":1");
    trap = pin;
    pass_step();
    CHECK_REPLY(reader, ":1");
    CHECK_REPLY(send_to(high, "HEXISTS x a\n"), ":1");
    end();
}

/* The home of the script stays locked, because its other key cannot be finished. GET is no call, and STRLEN is one. */
TEST(stuck_key_is_not_shown_after_its_time)
{
    start_with_redis();
    outage = (struct outage){ .is_on = true, .kind = TXN_FINISH };
    CHECK_REPLY(
        send_to(low,
                EVAL("redis.call('PSETEX', 'c', 3000, 'v') return redis.call('INCR', 'x')", "c")),
        ":1");
    sim_cluster_run(cluster, 2 * SECOND);
    CHECK_REPLY(send_to(low, "GET c\n"), "$1");
    sim_cluster_run(cluster, 2 * SECOND);
    struct sent *get = send_to(low, "GET c\n"), *length = send_to(low, "STRLEN c\n");
    sim_cluster_run(cluster, 2 * SECOND);
    outage = (struct outage){ 0 };
    CHECK_REPLY(length, ":0");
    CHECK_REPLY(get, "$-1");
    end();
}

/* ---- Without Lua ---- */

/* Each set ends a page, so the first step of DBSIZE ends among them. The others are behind them, in both regions. */
static void start_with_many_pages(void)
{
    start_with_redis();
    CHECK_REPLY(
        send_to(low,
                EVAL("for i = 10, 49 do for k = 1, 9 do redis.call('ZADD', 'a' .. i, k, k) end end",
                     "a10")),
        "$-1");
    CHECK_REPLY(send_to(low, "MSET c 1 d 1 x 1 y 1\n"), "+OK");
    CHECK_REPLY(send_to(low, "DEL d y\n"), ":2");
}

/* The clock leaps, so DBSIZE comes before the timer or the sweep that removes the key. */
TEST(dbsize_counts_no_key_whose_time_is_over)
{
    static const char *const commands[] = {
        "PSETEX e 150 v\n",
        EVAL("redis.call('SADD', 'e', 1) redis.call('PEXPIRE', 'e', 150)", "e"),
        EVAL("redis.call('HSET', 'e', 1, 1) redis.call('HPEXPIRE', 'e', 150, 'FIELDS', 1, 1)", "e"),
    };
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        start_with_many_pages();
        for (unsigned node = 0; node < STORES; node++)
            CHECK_REPLY(send_to(node, "DBSIZE\n"), ":42");
        CHECK(reply_of(send_to(low, commands[i]))[0] != '-');
        sim_cluster_set_wall_offset(cluster, low, 200 * MS);
        CHECK_REPLY(send_to(low, "DBSIZE\n"), ":42");
        end();
    }
}

/* The script is committed, but its home stays locked, because its other key cannot be finished. */
TEST(dbsize_and_mget_see_a_committed_key_that_is_not_finished)
{
    start_with_many_pages();
    outage = (struct outage){ .is_on = true, .kind = TXN_FINISH };
    CHECK_REPLY(send_to(low, EVAL("redis.call('INCR', 'e') return redis.call('INCR', 'x')", "e")),
                ":2");
    struct sent *size = send_to(low, "DBSIZE\n"), *values = send_to(low, "MGET d e\n");
    sim_cluster_run(cluster, 500 * MS);
    outage = (struct outage){ 0 };
    CHECK_REPLY(size, ":43");
    CHECK_REPLY(values, "*2");
    CHECK_STR(values->reply + strlen("*2\r\n"), "$-1\r\n$1\r\n1\r\n");
    end();
}

/* ---- Round trips ---- */

/* Each of these lists takes a read of its own. Across a slow link, a thousand reads would outlast any timeout. */
TEST(scan_reads_another_region_only_a_few_dozen_times)
{
    start_with_redis();
    CHECK_REPLY(
        send_to(
            high,
            EVAL("for i = 1, 50 do redis.call('RPUSH', 'x' .. i, ('a'):rep(40):byte(1, 40)) end",
                 "x")),
        "$-1");
    CHECK_REPLY(
        send_to(
            low,
            EVAL(
                "redis.call('INCR', 'c') return #redis.call('SCAN', 0, 'MATCH', 'x*', 'COUNT', 1000)[2]",
                "c")),
        ":32");
    end();
}

/* ---- Failures ---- */

/* A store whose disk has failed refuses all steps until it has ended, and another one leads. */
TEST(command_is_repeated_after_a_store_has_failed)
{
    start_with_redis();
    struct sent *call =
        send_to(high, EVAL("redis.call('INCR', 'c') return redis.call('INCR', 'x')", "c"));
    await_step(TXN_LOCK, "c", call);
    fail_step(ERR_IO);
    CHECK_REPLY(call, ":1");
    CHECK_REPLY(send_to(high, "INCR c\n"), ":2");
    end();
}

/* ---- Large calls ---- */

enum { LARGE_ROWS = 14000 };
#define WRITE_ALL                                                                                  \
    "for i = 10000, 16999 do redis.call('SET', 'c' .. i, i) redis.call('SET', 'x' .. i, i) end "

struct census {
    size_t values, locks;
};

static err_t count_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct census *census = user;
    struct txn_row row;
    (void)key;
    CHECK(txn_row_decode(version, value, &row));
    census->values += row.live;
    census->locks += row.lock.attempt != 0;
    return ERR_OK;
}

static struct census census_of(unsigned node)
{
    struct storage_scan all = {
        .cas = true, .ns = NS, .limit = UINT32_MAX, .limit_bytes = SIZE_MAX
    };
    struct census census = { 0 };
    struct buf next = { 0 };
    bool more = false;
    CHECK_EQ(storage_scan(node_storage(sim_cluster_node(cluster, node)), &all, count_row, &census,
                          &more, &next, NULL),
             ERR_OK);
    CHECK(!more);
    return census;
}

/* Long values fill the parts that lock, long keys also those that finish. */
TEST(parts_fit_into_the_segments_of_any_leader)
{
    for (small_node = 0; small_node < STORES; small_node++) {
        start_with_redis();
        CHECK_REPLY(send_to(low, EVAL("local n = redis.call('INCR', 'c') for i = 10, 29 do "
                                      "redis.call('SET', 'x' .. i, ('v'):rep(104600)) end return n",
                                      "c")),
                    ":1");
        CHECK_REPLY(send_to(low, EVAL("local n = redis.call('INCR', 'c') for i = 1, 1200 do "
                                      "redis.call('SET', ('x'):rep(1000) .. i, i) end return n",
                                      "c")),
                    ":2");
        sim_cluster_run(cluster, SECOND);
        CHECK_EQ(census_of(high).locks, 0);
        end();
    }
}

/* The client is connected to the coordinator, so nobody repeats the call. The held step stays in that node. */
static void kill_coordinator_at(enum txn_step_kind kind, const char *prefix, bool is_decided)
{
    static const char *const reads[] = { "EXISTS c10000\n", "EXISTS c13500\n", "EXISTS c16999\n",
                                         "EXISTS x10000\n", "EXISTS x13500\n", "EXISTS x16999\n" };
    enum { READS = sizeof reads / sizeof *reads };
    start_with_redis();
    unsigned survivor = STORES - low - high;
    struct sent *call = send_to(low, EVAL(WRITE_ALL, "c10000")), *readers[READS];
    await_step(kind, prefix, call);
    for (unsigned i = 0; i < STORES; i++)
        if (i != low)
            sim_cluster_cut_link(cluster, low, i);
    pass_step();
    sim_cluster_keep_down(cluster, low);
    sim_cluster_crash(cluster, low, SIM_CRASH_KILL, SECOND);

    for (size_t i = 0; i < READS; i++)
        readers[i] = send_to(survivor, reads[i]);
    struct sent *all = send_to(high, "EXISTS c10001 c16998 x10001 x16998\n");
    for (size_t i = 0; i < READS; i++)
        CHECK_REPLY(readers[i], is_decided ? ":1" : ":0");
    CHECK_REPLY(all, is_decided ? ":4" : ":0");

    sim_cluster_run(cluster, 20 * SECOND);
    struct census census = census_of(survivor);
    CHECK_EQ(census.locks, 0);
    CHECK_EQ(census.values, is_decided ? LARGE_ROWS : 0);
    sim_cluster_restore_links(cluster);
    sim_cluster_allow_restart(cluster, low);
    end();
}

TEST(large_commit_does_nothing_if_its_coordinator_dies_while_it_locks)
{
    kill_coordinator_at(TXN_LOCK, "x", /* is_decided */ false);
}

TEST(large_commit_does_nothing_if_its_coordinator_dies_before_the_decision)
{
    kill_coordinator_at(TXN_DECIDE, "c", /* is_decided */ false);
}

TEST(large_commit_is_finished_if_its_coordinator_dies_after_the_decision)
{
    kill_coordinator_at(TXN_FINISH, "x", /* is_decided */ true);
}

/* Each addition ends too, and none is lost. */
TEST(large_call_ends_beside_a_hot_key)
{
    struct sent *adders[4] = { 0 };
    unsigned added = 0;
    char sum[16];
    start_with_redis();
    struct sent *call =
        send_to(low, EVAL("redis.call('INCR', 'y') " WRITE_ALL "return redis.status_reply('OK')",
                          "c10000"));
    for (int ms = 0; ms < 20000 && !call->has_ended; ms++, sim_cluster_run(cluster, MS))
        for (size_t i = 0; i < 4; i++)
            if (adders[i] == NULL || adders[i]->has_ended) {
                CHECK(adders[i] == NULL || adders[i]->reply[0] == ':');
                adders[i] = send_to(high, "INCR y\n");
                added++;
            }
    CHECK_STR(call->reply, "+OK");
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(reply_of(adders[i])[0], ':');
    snprintf(sum, sizeof sum, ":%u", added + 1);
    CHECK_REPLY(send_to(high, "INCRBY y 0\n"), sum);
    end();
}

/* ---- Many calls for large items ---- */

static unsigned runs;

err_t __real_script_app_call(struct script_app *app, struct script_app_call *call);
err_t __wrap_script_app_call(struct script_app *app, struct script_app_call *call);
err_t __wrap_script_app_call(struct script_app *app, struct script_app_call *call)
{
    runs++;
    return __real_script_app_call(app, call);
}

enum { WAITERS = 40 };

/* Sends `push` three times. Each item must go to the next waiter, with far fewer runs than there are waiters. */
static void check_waiters(const char *format, const char *push, const char *first_line)
{
    struct sent *waiters[WAITERS];
    for (int i = 0; i < WAITERS; i++) {
        char *command = must_have(arena_alloc(&arena, 80));
        snprintf(command, 80, format, i);
        waiters[i] = send_to(low, command);
        sim_cluster_run(cluster, 20 * MS);
    }
    for (int i = 0; i < 3; i++) {
        runs = 0;
        CHECK_REPLY(send_to(low, push), "+OK");
        CHECK_REPLY(waiters[i], first_line);
        sim_cluster_run(cluster, 200 * MS);
        CHECK(!waiters[i + 1]->has_ended);
        CHECK(runs < WAITERS / 2);
    }
    for (int i = 3; i < WAITERS; i++)
        env_stream_close(waiters[i]->stream);
}

#define THEN_OK " return redis.status_reply('OK')"

TEST(large_item_runs_few_of_its_waiters)
{
    start_with_redis();
    check_waiters("BLPOP c 0\n", EVAL("redis.call('RPUSH', 'c', ('x'):rep(3e6))" THEN_OK, "c"),
                  "*2");
    end();
}

TEST(entry_of_a_stream_runs_few_consumers_of_a_group)
{
    start_with_redis();
    CHECK_REPLY(send_to(low, "XGROUP CREATE c g $ MKSTREAM\n"), "+OK");
    check_waiters("XREADGROUP GROUP g consumer%d BLOCK 0 STREAMS c >\n",
                  EVAL("redis.call('XADD', 'c', '*', 'f', 'v')" THEN_OK, "c"), "*1");
    end();
}

TEST(item_runs_few_of_the_waiters_over_regions)
{
    start_with_redis();
    check_waiters("BLPOP c x 0\n", EVAL("redis.call('RPUSH', 'x', 1)" THEN_OK, "x"), "*2");
    end();
}

TEST(item_runs_few_of_the_waiters_that_move_it_to_another_region)
{
    start_with_redis();
    check_waiters("BLMOVE c x%d LEFT LEFT 0\n", EVAL("redis.call('RPUSH', 'c', 1)" THEN_OK, "c"),
                  "$1");
    end();
}

/* One after the other, many calls then take long. */
static void start_with_slow_links(void)
{
    struct sim_net slow = sim_world_net_default();
    slow.latency_min_ns = slow.latency_max_ns = 5 * MS;
    start_with_redis();
    sim_world_set_net(sim_cluster_base_world(cluster), &slow);
}

/* Their waits end after some seconds, and they all come back at once. They have three conditions. */
TEST(waiters_over_regions_do_not_keep_out_the_write_that_they_wait_for)
{
    struct sent *waiters[300];
    unsigned served = 0;
    start_with_slow_links();
    for (int i = 0; i < 300; i++) {
        char *command = must_have(arena_alloc(&arena, 80));
        snprintf(command, 80, "BLPOP c x y%d 0\n", i % 3);
        waiters[i] = send_to(low, command);
    }
    sim_cluster_run(cluster, 7 * SECOND);
    struct sent *push = send_to(low, "RPUSH x 1 2 3 4 5\n");
    sim_cluster_run(cluster, SECOND);
    CHECK_STR(push->reply, ":5");
    for (int i = 0; i < 300; i++) {
        served += waiters[i]->has_ended && strcmp(waiters[i]->reply, "*2") == 0;
        if (!waiters[i]->has_ended)
            env_stream_close(waiters[i]->stream);
    }
    CHECK_EQ(served, 5);
    end();
}

TEST(entry_of_a_stream_reaches_all_its_readers_over_regions)
{
    struct sent *readers[WAITERS];
    start_with_slow_links();
    for (int i = 0; i < WAITERS; i++)
        readers[i] = send_to(low, "XREAD BLOCK 0 STREAMS c x 0 0\n");
    sim_cluster_run(cluster, SECOND);
    CHECK_REPLY(send_to(low, "XADD x 1-1 f v\n"), "$3");
    sim_cluster_run(cluster, 200 * MS);
    for (int i = 0; i < WAITERS; i++)
        CHECK_STR(readers[i]->reply, "*1");
    end();
}

struct node_txn;
struct txn_span;
struct txn_reserver { /* as in the node's private reserve.h */
    uint32_t ns;
    uint64_t since;
    bool is_client;
};
static unsigned tries_to_reserve;

void __real_txn_reserve(struct node_txn *t, struct txn_reserver by, const struct txn_span *span);
void __wrap_txn_reserve(struct node_txn *t, struct txn_reserver by, const struct txn_span *span);
void __wrap_txn_reserve(struct node_txn *t, struct txn_reserver by, const struct txn_span *span)
{
    tries_to_reserve++;
    __real_txn_reserve(t, by, span);
}

/* Each try looks at all reservations, and the end of one makes all that wait try again. */
TEST(many_callers_of_a_far_key_cost_its_leader_little_each)
{
    enum { CALLERS = 300 };
    struct sent *callers[CALLERS];
    start_with_redis();
    tries_to_reserve = 0;
    for (int i = 0; i < CALLERS; i++) {
        char *command = must_have(arena_alloc(&arena, 120));
        snprintf(command, 120,
                 EVAL("redis.call('INCR', KEYS[1]) return redis.call('INCR', 'x')", "c%d"), i);
        callers[i] = send_to(low, command);
    }
    for (int i = 0; i < CALLERS; i++)
        CHECK_EQ(reply_of(callers[i])[0], ':');
    CHECK_REPLY(send_to(low, "INCRBY x 0\n"), ":300");
    CHECK(tries_to_reserve > 0 && tries_to_reserve < 50 * CALLERS);
    end();
}

TEST(waiter_gets_the_item_that_the_one_ahead_has_left)
{
    start_with_redis();
    struct sent *first = send_to(low, "BLPOP c d 0\n"), *second = send_to(low, "BLPOP c d 0\n");
    sim_cluster_run(cluster, 100 * MS);
    struct sent *push =
        send_to(low, EVAL("redis.call('RPUSH', 'c', 1) return redis.call('INCR', 'x')", "c"));
    await_step(TXN_DECIDE, "c", push);
    CHECK_REPLY(send_to(low, "RPUSH d 2\n"), ":1");
    sim_cluster_run(cluster, 100 * MS);
    pass_step();
    sim_cluster_run(cluster, 500 * MS);
    CHECK(push->has_ended && first->has_ended && second->has_ended);
    end();
}

TEST(call_outlasts_its_timeout_in_the_line_of_large_calls)
{
    start_with("redis:30", 1000);
    struct sent *first = send_to(1, EVAL("redis.call('INCR', 'c') return ('r'):rep(2e6)", "c"));
    await_step(TXN_LOCK, "c", first);
    struct sent *second = send_to(0, EVAL("redis.call('INCR', 'd') return ('r'):rep(2e6)", "d"));
    sim_cluster_run(cluster, 2500 * MS);
    CHECK(!second->has_ended);
    pass_step();
    CHECK_REPLY(first, "$2000000");
    CHECK_REPLY(second, "$2000000");
    CHECK_REPLY(send_to(low, "INCRBY c 0\n"), ":1");
    CHECK_REPLY(send_to(low, "INCRBY d 0\n"), ":1");
    end();
}

/* After large replies a store expects more of them, and reserves memory for each call of another store. */
TEST(calls_in_line_leave_room_for_others_of_their_store)
{
    struct sent *line[12];
    start_with_redis();
    for (int i = 0; i < 10; i++)
        CHECK_REPLY(send_to(high, EVAL("return ('r'):rep(14e6)", "c")), "$14000000");
    for (int i = 0; i < 12; i++) {
        line[i] = send_to(high, EVAL("redis.call('INCR', 'c') return ('r'):rep(11e5)", "c"));
        if (i == 0)
            await_step(TXN_LOCK, "c", line[0]);
        sim_cluster_run(cluster, 50 * MS);
    }
    struct sent *small = send_to(high, "INCR d\n");
    sim_cluster_run(cluster, 100 * MS);
    CHECK_STR(small->reply, ":1");
    pass_step();
    for (int i = 0; i < 12; i++)
        CHECK_REPLY(line[i], "$1100000");
    end();
}

TEST(call_that_outlasts_the_retention_says_so)
{
    start_with("redis:1", 0);
    CHECK_REPLY(
        send_to(high, EVAL("for i = 1, 6000 do redis.call('RPUSH', 'x', i) end" THEN_OK, "x")),
        "+OK");
    sim_cluster_txn_limits(cluster, high)->read.range_rows = 1;
    const char *reply = reply_of(
        send_to(low, EVAL("redis.call('GET', 'c') return #redis.call('LRANGE', 'x', 0, -1)", "c")));
    CHECK_STR(strstr(reply, "a longer --retention") != NULL ? "" : reply, "");
    CHECK_STR(strncmp(reply, "-ERR", 4) == 0 ? "" : reply, ""); /* not after all repeats */
    end();
}

/* Each store then has room for only one of the reads that a call sends together, and its cache is empty. */
static void restart_with_room_for_one_read(void)
{
    wait_until_equal(cluster);
    for (unsigned i = 0; i < STORES; i++) {
        sim_cluster_node_config(cluster, i)->region.reads_max = 1;
        sim_cluster_txn_limits(cluster, i)->call.replicas = 0; /* so all rows are fetched */
        sim_cluster_stop_gracefully(cluster, i);
    }
    sim_cluster_run(cluster, 20 * SECOND);
    sim_cluster_restart_soon(cluster);
    sim_cluster_run(cluster, 20 * SECOND);
}

TEST(call_checks_more_ranges_than_a_store_reads_at_a_time)
{
    start_with_redis();
    CHECK_REPLY(send_to(high, "ZADD x 0 a 1000 b\n"), ":2");
    restart_with_room_for_one_read();
    CHECK_REPLY(send_to(high, EVAL("for i = 1, 60 do redis.call('ZCOUNT', 'x', 2 * i, 2 * i) end "
                                   "return redis.call('INCR', 'c')",
                                   "x")),
                ":1");
    end();
}

#define MANY_KEYS "local keys = {} for i = 1, 60 do keys[i] = 'x' .. i end "

/* A call that fails leaves some keys in the cache, so its repeats would get through in the end. */
TEST(call_fetches_more_keys_than_a_store_reads_at_a_time)
{
    start_with_redis();
    CHECK_REPLY(
        send_to(high,
                EVAL(MANY_KEYS "for i = 1, 60 do redis.call('SET', keys[i], i) end" THEN_OK, "x")),
        "+OK");
    restart_with_room_for_one_read();
    struct sent *call = send_to(
        high,
        EVAL(MANY_KEYS "redis.call('GET', 'c') return redis.call('EXISTS', unpack(keys))", "x"));
    sim_cluster_run(cluster, 300 * MS);
    CHECK_STR(call->reply, ":60");
    end();
}

/* ---- Published messages ---- */

static void was_pushed(void *user, size_t len, err_t rc)
{
    (void)rc;
    ((struct sent *)user)->len += len;
}

static void subscriber_connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_pushed, closed };
    struct sent *s = container_of(connect, struct sent, connect);
    CHECK_EQ(rc, ERR_OK);
    s->stream = stream;
    env_stream_start(stream, &ops, s);
    env_stream_write(stream, &s->command, 1, &s->write);
}

TEST(published_messages_go_around_a_broken_link_and_keep_their_order)
{
    start_with_redis();
    struct sent *subscriber = send_to(high, "SUBSCRIBE c\n");
    subscriber->connect.done = subscriber_connected;
    sim_cluster_run(cluster, SECOND);
    CHECK_REPLY(send_to(low, "PUBLISH c first\n"), ":1");
    sim_cluster_cut_link(cluster, low, high);
    CHECK_REPLY(send_to(low, "PUBLISH c second\n"), ":0"); /* it waits on the link */
    sim_cluster_run(cluster, SECOND);
    CHECK_REPLY(send_to(low, "PUBLISH c third\n"), ":1");
    sim_cluster_restore_links(cluster);
    sim_cluster_run(cluster, SECOND);
    CHECK_REPLY(send_to(low, "PUBLISH c fourth\n"), ":1");
    sim_cluster_run(cluster, SECOND);
    CHECK(strstr(subscriber->reply, "third") != NULL &&
          strstr(subscriber->reply, "second") == NULL);
    env_stream_close(subscriber->stream);
    end();
}

/* It monitors itself, and the lines of the commands before its BLPOP use up the memory. */
TEST(client_that_is_closed_as_it_blocks_does_not_count_as_blocked)
{
    struct buf pipeline = { 0 };
    char value[1001] = "";
    memset(value, '\1', sizeof value - 1);
    must_printf(&pipeline, "CLIENT REPLY OFF\nBLPOP y 1\nMONITOR"); /* meanwhile the rest arrives */
    for (int i = 0; i < 200; i++)
        must_printf(&pipeline, "%s %s", i % 50 == 0 ? "\nRPUSH x" : "", value);
    must_printf(&pipeline, "\nBLPOP y 0\n%c", '\0');
    memory_bytes = 1 << 20;
    start_with_redis();
    memory_bytes = 0;
    CHECK_REPLY(send_to(high, (const char *)pipeline.data), "");
    CHECK_REPLY(send_to(high, "EXISTS x\n"), ":1");
    CHECK_REPLY(
        send_to(high, EVAL("return 0 + redis.call('INFO', 'clients'):match 'blocked_clients:(%d+)'",
                           "x")),
        ":0");
    buf_free(&pipeline);
    end();
}

/* ---- CONFIG SET ---- */

/* The late store answers the client's node, but cannot fetch the setting from the PD leader. */
TEST(config_set_waits_some_seconds_for_a_late_store)
{
    unsigned leader;
    start_with_redis();
    CHECK(replicas_find_system_leader(cluster, &leader));
    unsigned asked = (leader + 1) % STORES, late = (leader + 2) % STORES;
    sim_cluster_forbid_relays(cluster);
    sim_cluster_cut_link(cluster, late, leader);
    struct sent *set = send_to(asked, "CONFIG SET notify-keyspace-events KEA\n");
    sim_cluster_run(cluster, 3 * SECOND);
    CHECK_STR(set->reply, "");
    sim_cluster_run(cluster, 2 * SECOND);
    CHECK_STR(set->reply, "+OK");
    sim_cluster_restore_links(cluster);
    end();
}

TEST_MAIN()
