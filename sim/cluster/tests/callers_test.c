/* The callers inside a node: beside leaders that are slow, lost or cut off, and as load. */
#include "sim_cluster/cluster.h"

#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "command.h"
#include "fields/kvrpc.h"
#include "fields/storepb.h"
#include "net/ask.h"
#include "net/rpc.h"
#include "net/status.h"
#include "node/sim_http.h"
#include "pd/quotas.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "txn/limits.h"

#include "testing/namespace_fixture.inc"

enum { STORES = 3, TIMEOUT_S = 12 };

static struct sim_cluster *cluster;
static unsigned leader, other;
static struct sim_cluster_config extras; /* for the next start() */

static void find_leader(void)
{
    struct region_info info;
    leader = leader_of(cluster, bytes_from("\0\0\0\2c\0\0", 7), &info);
    other = (leader + 1) % STORES;
    CHECK(leader != NO_NODE);
}

static void start(const char *mode)
{
    cluster = sim_cluster_new(&(struct sim_cluster_config){ .seed = 1,
                                                            .nodes = STORES,
                                                            .clients = 1,
                                                            .redis = true,
                                                            .gateway = extras.gateway,
                                                            .trace = extras.trace,
                                                            .log = extras.log });
    extras = (struct sim_cluster_config){ 0 };
    for (unsigned i = 0; i < STORES; i++) {
        strcpy(sim_cluster_node_config(cluster, i)->redis.databases, "tested");
        sim_cluster_node_config(cluster, i)->redis.timeout_ms = TIMEOUT_S * 1000;
        sprintf(sim_cluster_node_config(cluster, i)->cluster.labels, "zone=%u", i);
    }
    start_nodes(cluster, mode);
    sim_cluster_run(cluster, 3 * SECOND);
    find_leader();
}

static void cut_off(unsigned node)
{
    for (unsigned i = 0; i < STORES; i++) {
        if (i == node)
            continue;
        sim_cluster_cut_link(cluster, node, i);
        sim_cluster_cut_link(cluster, i, node);
    }
}

/* Its calls seem to run for so long. */
static void stall_workers(unsigned node, uint64_t ns)
{
    sim_world_stall_lane(sim_cluster_world(cluster, node), ENV_LANE_READ, ns);
}

/* ---- Redis ---- */

static struct connection {
    struct env_connect connect;
    struct env_stream *stream;
    struct env_write write;
    const char *commands;
    char reply[256];
    size_t len;
    bool has_ended;
} connection;

static struct env_room give_room(void *user, size_t suggested)
{
    struct connection *c = user;
    (void)suggested;
    return (struct env_room){ (uint8_t *)c->reply + c->len, sizeof c->reply - 1 - c->len };
}

static void was_read(void *user, size_t len, err_t rc)
{
    struct connection *c = user;
    c->len += len;
    c->has_ended = rc != ERR_OK || len == 0 || strchr(c->reply, '\n') != NULL;
}

static void closed(void *user)
{
    (void)user;
}

static void written(struct env_write *write, err_t rc)
{
    (void)write;
    CHECK_EQ(rc, ERR_OK);
}

static void connected(struct env_connect *connect, err_t rc, struct env_stream *stream)
{
    static const struct env_stream_ops ops = { give_room, was_read, closed };
    struct connection *c = container_of(connect, struct connection, connect);
    const struct bytes command = BYTES(c->commands);
    CHECK_EQ(rc, ERR_OK);
    env_stream_start(c->stream = stream, &ops, c);
    env_stream_write(stream, &command, 1, &c->write);
}

static void connect_redis(struct connection *c, unsigned node, const char *commands)
{
    *c = (struct connection){ .connect.done = connected,
                              .write.done = written,
                              .commands = commands };
    must(env_connect(sim_cluster_client_env(cluster, 0),
                     sim_cluster_node_config(cluster, node)->redis.address, &c->connect, NULL));
}

static void begin_redis(unsigned node, const char *commands)
{
    connect_redis(&connection, node, commands);
}

static void begin_incr(unsigned node)
{
    begin_redis(node, "INCR c\r\n");
}

/* Returns the reply; "": the connection was closed without one. */
static const char *end_incr(unsigned within_s)
{
    for (unsigned i = 0; i < 10 * within_s && !connection.has_ended; i++)
        sim_cluster_run(cluster, 100 * MS);
    CHECK(connection.has_ended);
    env_stream_close(connection.stream);
    sim_cluster_run(cluster, 100 * MS);
    return connection.reply;
}

static void start_redis(void)
{
    start("redis:30");
    begin_incr(leader);
    CHECK_STR(end_incr(5), ":1\r\n");
}

TEST(redis_command_may_run_for_longer_than_the_timeout)
{
    start_redis();
    for (int is_remote = 0; is_remote < 2; is_remote++) {
        stall_workers(leader, 3 * TIMEOUT_S * SECOND);
        begin_incr(is_remote ? other : leader);
        sim_cluster_run(cluster, 2 * TIMEOUT_S * SECOND);
        CHECK(!connection.has_ended);
        CHECK_STR(end_incr(2 * TIMEOUT_S), is_remote ? ":3\r\n" : ":2\r\n");
    }
    sim_cluster_free(cluster);
}

TEST(redis_command_outlives_a_leader_at_which_it_has_run_for_long)
{
    for (int crashes = 0; crashes < 2; crashes++) {
        struct region_info info;
        start_redis();
        stall_workers(leader, 300 * SECOND);
        begin_incr(other);
        sim_cluster_run(cluster, 2 * TIMEOUT_S * SECOND);
        CHECK_EQ(leader_of(cluster, bytes_from("\0\0\0\2c\0\0", 7), &info), leader);
        sim_cluster_keep_down(cluster, leader);
        if (crashes)
            sim_cluster_crash(cluster, leader, SIM_CRASH_KILL, SECOND);
        else /* it answers pings, but not the call */
            CHECK_EQ(region_transfer(node_regions(sim_cluster_node(cluster, leader)), info.id,
                                     info.leader_store % STORES + 1, NULL),
                     ERR_OK);
        CHECK_STR(end_incr(TIMEOUT_S), ":2\r\n");
        sim_cluster_free(cluster);
    }
}

TEST(redis_command_gets_the_result_that_was_lost)
{
    start_redis();
    stall_workers(leader, 200 * MS);
    begin_incr(other);
    sim_cluster_run(cluster, 100 * MS);
    sim_cluster_cut_link(cluster, leader, other);
    sim_cluster_run(cluster, 300 * MS);
    CHECK(!connection.has_ended);
    sim_cluster_keep_down(cluster, leader);
    sim_cluster_crash(cluster, leader, SIM_CRASH_KILL, SECOND);
    CHECK_STR(end_incr(TIMEOUT_S), ":2\r\n");
    sim_cluster_free(cluster);
}

TEST(redis_command_ends_in_time_on_a_node_that_is_cut_off)
{
    for (int leads = 0; leads < 2; leads++) {
        start_redis();
        cut_off(leads ? leader : other);
        begin_incr(leads ? leader : other);
        const char *reply = end_incr(TIMEOUT_S + 1);
        CHECK(reply[0] == '\0' || strncmp(reply, "-TRYAGAIN", 9) == 0);
        sim_cluster_free(cluster);
    }
}

struct poll {
    err_t rc;
    uint64_t position;
    bool has_ended;
};

static void polled(void *user, struct bytes response)
{
    struct poll *poll = user;
    *poll = (struct poll){ net_status_of(response).code, .has_ended = true };
    for (struct pb_field f; pb_next(&response, &f);)
        if (f.number == PB_PUB_SUB_RESPONSE_POSITION)
            poll->position = f.value;
}

/* Asks a store for its messages, as a gateway does. UINT64_MAX: from now on. */
static struct poll poll_from(uint64_t position)
{
    struct poll poll = { 0 };
    struct buf body = { 0 };
    pb_append_u64(&body, PB_PUB_SUB_REQUEST_POSITION, position);
    node_ask_assertions(sim_cluster_node(cluster, other), NET_PUBSUB, &body, polled, &poll);
    sim_cluster_run(cluster, 2 * SECOND);
    CHECK(poll.has_ended);
    return poll;
}

TEST(store_refuses_the_position_of_a_gateway_from_before_its_restart)
{
    start("redis:30");
    uint64_t before = poll_from(UINT64_MAX).position;
    CHECK_EQ(poll_from(before).rc, ERR_OK);
    sim_cluster_crash(cluster, other, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(cluster, 5 * SECOND);
    CHECK_EQ(poll_from(poll_from(UINT64_MAX).position).rc, ERR_OK);
    CHECK_EQ(poll_from(before).rc, ERR_UNAVAILABLE);
    sim_cluster_free(cluster);
}

/* ---- The console ---- */

static struct sim_command *begin_command(unsigned node, const char *name, struct value *arguments)
{
    value_set_text(arguments, "namespace", "tested");
    return sim_command_start(cluster, node, name, arguments);
}

/* Returns the first result of a call, or minus the code of an error. */
static int end_command(struct sim_command *command)
{
    while (!sim_command_has_ended(command))
        sim_cluster_run(cluster, 10 * MS);
    const struct value *values =
        command->result != NULL ? value_get(command->result, "values") : NULL;
    int ret = values != NULL ? (int)values->items[0].number : -(int)command->rc;
    sim_command_free(command);
    return ret;
}

static struct sim_command *begin_count(unsigned node)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "procedure", "count");
    return begin_command(node, "txn.call", arguments);
}

static void start_with_count(const char *source)
{
    start("txn:30");
    struct value *arguments = value_new(VALUE_MAP), *files = value_set(arguments, "files"), *file;
    value_put_list(files);
    value_put_map(file = value_add(files));
    value_set_text(file, "name", "procedures/count.lua");
    value_set_text(file, "text", source);
    CHECK_EQ(end_command(begin_command(0, "app.push", arguments)), ERR_OK);
    sim_cluster_run(cluster, 2 * SECOND);
    CHECK_EQ(end_command(begin_count(other)), 1);
}

/* Begins the second call. The leader does it, but its response does not arrive. */
static struct sim_command *lose_response(void)
{
    start_with_count("return function(tx) return tx:add('c', 1) end");
    stall_workers(leader, 200 * MS);
    struct sim_command *command = begin_count(other);
    sim_cluster_run(cluster, 100 * MS);
    sim_cluster_cut_link(cluster, leader, other);
    sim_cluster_run(cluster, 300 * MS);
    CHECK_EQ(end_command(begin_count(leader)), 3);
    CHECK(!sim_command_has_ended(command));
    return command;
}

TEST(call_of_the_console_gets_the_result_that_was_lost)
{
    struct sim_command *command = lose_response();
    sim_cluster_keep_down(cluster, leader);
    sim_cluster_crash(cluster, leader, SIM_CRASH_KILL, SECOND);
    CHECK_EQ(end_command(command), 2);
    CHECK_EQ(end_command(begin_count(other)), 4);
    sim_cluster_free(cluster);
}

TEST(call_of_the_console_that_stays_in_doubt_says_so)
{
    struct sim_command *command = lose_response();
    cut_off(other);
    while (!sim_command_has_ended(command))
        sim_cluster_run(cluster, 10 * MS);
    CHECK_CONTAINS(command->error, "the call may have been done");
    CHECK_EQ(end_command(command), -ERR_UNDETERMINED);
    sim_cluster_free(cluster);
}

TEST(call_of_the_console_ends_with_its_node)
{
    struct sim_command *command = lose_response();
    cut_off(other);
    sim_cluster_run(cluster, 4 * SECOND);
    CHECK(!command->answered);
    sim_cluster_free(cluster);
    CHECK(command->answered);
    sim_command_free(command);
}

TEST(first_call_of_a_gateway_console_outlives_its_leader)
{
    extras.gateway = true;
    start_with_count("return function(tx) return tx:add('c', 1) end");
    CHECK_EQ(end_command(begin_count(other)), 2);
    sim_world_freeze(sim_cluster_world(cluster, leader), 20 * SECOND);
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "procedure", "count");
    value_set_text(arguments, "home", "c");
    CHECK_EQ(end_command(begin_command(sim_cluster_gateway(cluster), "txn.call", arguments)), 3);
    sim_cluster_free(cluster);
}

TEST(command_has_its_trace_on_other_nodes)
{
    char *log;
    size_t len;
    FILE *file = extras.trace = open_memstream(&log, &len);
    extras.log = LOGGER_INFO;
    start_with_count("return function(tx) return tx:add('c', 1) end");
    for (int is_call = 0; is_call < 2; is_call++) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_text(arguments, "trace", "0123456789abcdef0123456789abcdef");
        value_set_text(arguments, "procedure", "count");
        unsigned slow = is_call ? leader : wait_for_leader(cluster);
        stall_workers(slow, 2 * SECOND);
        end_command(
            begin_command((slow + 1) % STORES, is_call ? "txn.call" : "region.split", arguments));
    }
    sim_cluster_free(cluster);
    fclose(file);
    CHECK(strstr(log, "abcdef method=Call") != NULL);
    CHECK(strstr(log, "abcdef method=DriverAsk") != NULL);
    free(log);
}

TEST(console_calls_again_when_its_clock_is_right_again)
{
    start_with_count("return function(tx) return tx:add('c', 1) end");
    sim_cluster_set_wall_offset(cluster, other, 3600 * SECOND);
    int count = end_command(begin_count(other)) == 2 ? 2 : 1;
    sim_cluster_set_wall_offset(cluster, other, 0);
    sim_cluster_run(cluster, 30 * SECOND);
    CHECK_EQ(end_command(begin_count(leader)), count + 1);
    CHECK_EQ(end_command(begin_count(other)), count + 2);
    sim_cluster_free(cluster);
}

TEST(console_acknowledges_its_results)
{
    start_with_count("return function(tx) return tx:add('c', 1), ('r'):rep(10000) end");
    sim_cluster_txn_limits(cluster, leader)->reply.room_kib = 256;
    for (int count = 2; count < 60; count++)
        CHECK_EQ(end_command(begin_count(other)), count);
    sim_cluster_free(cluster);
}

static int run_while_pd_leader_stalls(const char *name, uint64_t ns)
{
    unsigned pd = wait_for_leader(cluster);
    sim_world_freeze(sim_cluster_world(cluster, pd), ns);
    int ret =
        end_command(sim_command_start(cluster, (pd + 1) % STORES, name, value_new(VALUE_MAP)));
    sim_cluster_run(cluster, ns + 5100 * MS);
    return ret;
}

TEST(command_outlives_a_stalled_pd_leader_if_it_may_run_twice)
{
    start("txn:30");
    for (uint64_t ms = 1600; ms < 9000; ms += 370)
        CHECK_EQ(run_while_pd_leader_stalls("store.list", ms * MS), ERR_OK);
    CHECK_EQ(run_while_pd_leader_stalls("policy.pause", 8 * SECOND), -ERR_UNDETERMINED);
    sim_cluster_free(cluster);
}

TEST(change_that_may_run_twice_is_not_reported_as_not_done)
{
    start("txn:30");
    sim_world_freeze(sim_cluster_world(cluster, (wait_for_leader(cluster) + 2) % STORES),
                     8 * SECOND);
    CHECK_EQ(run_while_pd_leader_stalls("cluster.finalize", 8 * SECOND), -ERR_UNDETERMINED);
    sim_cluster_free(cluster);
}

/* ---- Load ---- */

struct load {
    uint64_t reads, writes;
    double of_zone;
};

static struct load load_of(const char *key, unsigned zone)
{
    struct region_info info;
    CHECK(leader_of(cluster, bytes_from((char[7]){ 0, 0, 0, NS, key[0] }, 7), &info) != NO_NODE);
    struct load load = { info.reads, info.writes, 0 };
    for (unsigned i = 0; info.zones != NULL && i < info.zones->count; i++)
        if (info.zones->items[i].name[0] == '0' + zone)
            load.of_zone = info.zones->items[i].requests;
    return load;
}

/* Sends a request for the key "c" through its leader, and through another node. */
static void check_load(void (*send)(unsigned node, const char *request), const char *request,
                       unsigned reads, unsigned writes)
{
    for (int is_remote = 0; is_remote < 2; is_remote++) {
        unsigned node = is_remote ? other : leader;
        struct load before = load_of("c", node);
        send(node, request);
        struct load after = load_of("c", node);
        CHECK_EQ(after.reads - before.reads, reads);
        CHECK_EQ(after.writes - before.writes, writes);
        CHECK_EQ((unsigned)(after.of_zone - before.of_zone + 0.5), reads + writes); /* it decays */
    }
}

static void send_redis(unsigned node, const char *commands)
{
    begin_redis(node, commands);
    CHECK(end_incr(5)[0] != '-');
}

/* `request`: "METHOD PATH BODY" */
static void send_http(unsigned node, const char *request)
{
    char method[8], path[32], body[128] = "";
    struct buf response = { 0 };
    unsigned status;
    CHECK(sscanf(request, "%7s %31s %127s", method, path, body) >= 2);
    struct node_sim_http_request r = { method, path, value_new(VALUE_MAP), .body = BYTES(body) };
    value_set_text(r.arguments, "namespace", "tested");
    struct http_call *call = node_sim_http_send(sim_cluster_node(cluster, node), &r);
    while ((status = node_sim_http_poll(call, &response)) == 0)
        sim_cluster_run(cluster, 10 * MS);
    CHECK_EQ(status / 100, 2);
    node_sim_http_free(call);
    buf_free(&response);
}

static void send_count(unsigned node, const char *request)
{
    (void)request;
    CHECK(end_command(begin_count(node)) > 0);
}

TEST(redis_command_counts_once_for_the_zone_of_its_node)
{
    start_redis();
    check_load(send_redis, "GET c\r\n", 1, 0);
    check_load(send_redis, "GET c\r\nGET c\r\nGET c\r\n", 3, 0);
    check_load(send_redis, "STRLEN c\r\n", 1, 0);
    check_load(send_redis, "INCR c\r\n", 0, 1);
    check_load(send_redis, "SET c 1\r\nSET d 1\r\nSET e 1\r\n", 0, 3);
    check_load(send_redis, "SET c 1\r\nSTRLEN c\r\nSTRLEN c\r\n", 2, 1);
    sim_cluster_free(cluster);
}

TEST(http_request_and_call_count_once_for_the_zone_of_their_node)
{
    start_with_count("return function(tx) return tx:add('c', 1), tx:get('d') end");
    check_load(send_http, "PUT /v1/keys/c 7", 0, 1);
    check_load(send_http, "GET /v1/keys/c", 1, 0);
    check_load(send_http, "POST /v1/call/count []", 1, 1);
    check_load(send_count, NULL, 1, 1);
    sim_cluster_free(cluster);
}

/* Returns how many calls the node has answered, by its metrics. */
static unsigned calls_of(unsigned node)
{
    struct sim_command *command = sim_command_start(cluster, node, "metrics", NULL);
    unsigned count = 0;
    for (size_t i = 0; i < command->result->count; i++) {
        const struct value *row = &command->result->items[i];
        if (bytes_starts_with(value_get_bytes(row, "labels", BYTES("")),
                              BYTES("method=\"Call\",code=")))
            count += (unsigned)value_get_number(row, "value", 0);
    }
    sim_command_free(command);
    return count;
}

TEST(call_that_goes_on_to_its_home_is_one_request_on_each_node)
{
    start_with_count("return function(tx) return tx:add('c', 1) end");
    unsigned of_other = calls_of(other), of_leader = calls_of(leader);
    send_http(other, "POST /v1/call/count []");
    CHECK_EQ(calls_of(other), of_other + 1);
    CHECK_EQ(calls_of(leader), of_leader + 1);
    sim_cluster_free(cluster);
}

TEST(call_has_its_zone_in_all_its_regions)
{
    start_with_count("return function(tx) return tx:add('c', 1), tx:add('x', 1) end");
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2m", 5)));
    sim_cluster_run(cluster, 3 * SECOND);
    unsigned third = (other + 1) % STORES;
    send_count(third, NULL);
    CHECK(load_of("c", third).of_zone > 0 && load_of("x", third).of_zone > 0);
    sim_cluster_free(cluster);
}

TEST(call_over_regions_counts_the_rows_of_its_own_store)
{
    start_with_count("return function(tx) local n = tx:add('c', 1) tx:add('x', 1) "
                     "for i = 1, 50 do tx:get('d' .. i) end return n end");
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2m", 5)));
    sim_cluster_run(cluster, 3 * SECOND);
    uint64_t before = load_of("c", other).reads;
    send_count(other, NULL);
    CHECK_EQ((load_of("c", other).reads - before) / 10, 5);
    sim_cluster_free(cluster);
}

static void expect_doubt(struct net_ask *ask, err_t rc, struct bytes response)
{
    CHECK_EQ(rc, ERR_OK);
    CHECK_EQ(net_status_of(response).code, ERR_UNDETERMINED);
    ask->done = NULL;
}

TEST(restored_rows_that_a_node_has_passed_to_a_lost_leader_are_in_doubt)
{
    struct buf row = { 0 }, body = { 0 };
    start("txn:30");
    struct command put = { COMMAND_RAW_PUT, .namespace_id = 1, .key = BYTES("k"), .client_id = 1,
                           .seq = 1 };
    must(command_encode(&put, &row));
    pb_append_head(&body, PB_BATCH_REQUEST_COMMANDS, pb_item_size(put.kind, row.len));
    pb_append_item(&body, put.kind, buf_bytes(&row));
    struct net_ask ask = { sim_cluster_address(cluster, other), NET_RESTORE_ROWS, buf_bytes(&body),
                           20 * SECOND, .done = expect_doubt };
    sim_world_stall_lane(sim_cluster_world(cluster, leader), ENV_LANE_APPLY, SECOND);
    net_ask(sim_cluster_client_env(cluster, 0), &ask);
    sim_cluster_run(cluster, 100 * MS);
    sim_cluster_crash(cluster, leader, SIM_CRASH_KILL, SECOND);
    while (ask.done != NULL)
        sim_cluster_run(cluster, 100 * MS);
    buf_free(&row);
    buf_free(&body);
    sim_cluster_free(cluster);
}

/* ---- Overload: for 20 s, three times as many calls as the leader can run ---- */

enum { OFFERED = 600, RUN_MS = 100 };

static void slow_down(void)
{
    struct txn_limits *limits = sim_cluster_txn_limits(cluster, leader);
    limits->call.batch_calls = limits->call.worker_jobs = 1;
    sim_world_set_lane_time(sim_cluster_world(cluster, leader), ENV_LANE_READ, RUN_MS * MS,
                            RUN_MS * MS);
}

TEST(overload_of_redis_scripts_gets_tryagain_and_has_no_effect)
{
    static struct connection all[OFFERED];
    unsigned done = 0;
    start_redis();
    slow_down();
    for (unsigned i = 0; i < OFFERED; i++) {
        connect_redis(&all[i], i % 2 == 0 ? leader : other,
                      "EVAL \"return redis.call('INCR', KEYS[1])\" 1 c\r\n");
        sim_cluster_run(cluster, RUN_MS * MS / 3);
    }
    sim_cluster_run(cluster, 2 * SECOND);
    for (unsigned i = 0; i < OFFERED; i++) {
        static const char refusal[] =
            "-TRYAGAIN nothing was done in time; last error: the namespace gets more calls";
        CHECK(all[i].reply[0] == ':' || bytes_starts_with(BYTES(all[i].reply), BYTES(refusal)));
        done += all[i].reply[0] == ':';
        env_stream_close(all[i].stream);
    }
    CHECK(done > OFFERED / 4 && done < OFFERED / 2);
    begin_incr(leader);
    CHECK_EQ(strtoul(end_incr(5) + 1, NULL, 10), done + 2);
    sim_cluster_free(cluster);
}

TEST(queued_redis_commands_run_unless_their_clients_have_timed_out)
{
    static struct connection all[60];
    start_redis();
    slow_down();
    for (unsigned i = 0; i < 60; i++, sim_cluster_run(cluster, MS))
        connect_redis(&all[i], i % 2 ? other : leader, "EVAL \"redis.call('INCR','c')\" 0\r\n");
    for (unsigned i = 60; i-- > 0; sim_cluster_run(cluster, i == 40 ? 1100 * MS : 2 * MS))
        env_stream_close(all[i].stream); /* the last 20 leave at once */
    sim_cluster_run(cluster, 10 * SECOND);
    begin_incr(leader);
    unsigned long done = strtoul(end_incr(5) + 1, NULL, 10) - 2;
    CHECK(done >= 20 + 10 && done <= 20 + 18);
    sim_cluster_free(cluster);
}

static struct http_call *begin_http_count(unsigned node, const char *home)
{
    struct config *config = node_config(sim_cluster_node(cluster, node));
    strcpy(config->http.address, "unused"); /* without one, it has room for only a few requests */
    config->http.connections_max = 4 * OFFERED;
    struct node_sim_http_request r = { "POST", "/v1/call/count", value_new(VALUE_MAP),
                                       .body = BYTES("[]") };
    value_set_text(r.arguments, "namespace", "tested");
    if (home != NULL)
        value_set_text(r.arguments, "home", home);
    return node_sim_http_send(sim_cluster_node(cluster, node), &r);
}

TEST(http_request_passes_the_backlog_of_another_namespace)
{
    enum { GREEDY = 300 };
    struct http_call *all[GREEDY + 1];
    unsigned status[GREEDY + 1] = { 0 }, passed = 0;
    struct buf responses = { 0 };
    struct node_sim_http_request put = { "PUT", "/v1/keys/k", value_new(VALUE_MAP),
                                         .body = BYTES("v") };
    start_with_count("return function(tx) return tx:add('c', 1) end");
    slow_down();
    for (unsigned i = 0; status[GREEDY] == 0; i++) {
        if (i <= GREEDY)
            all[i] = i < GREEDY ? begin_http_count(leader, "c")
                                : node_sim_http_send(sim_cluster_node(cluster, leader), &put);
        sim_cluster_run(cluster, MS);
        for (unsigned k = 0; k <= i && k <= GREEDY; k++)
            passed += status[k] == 0 && (status[k] = node_sim_http_poll(all[k], &responses)) != 0;
    }
    CHECK_EQ(status[GREEDY] / 100, 2);
    CHECK(passed < 10);
    sim_cluster_free(cluster);
    for (unsigned i = 0; i <= GREEDY; i++)
        node_sim_http_free(all[i]);
    buf_free(&responses);
}

TEST(overload_of_http_calls_gets_503_and_has_no_effect)
{
    struct http_call *all[OFFERED];
    unsigned status[OFFERED] = { 0 }, done = 0;
    struct buf responses = { 0 };
    start_with_count("return function(tx) return tx:add('c', 1) end");
    slow_down();
    for (unsigned i = 0; i < OFFERED * 11 / 10; i++) {
        if (i < OFFERED)
            all[i] = begin_http_count(i % 2 == 0 ? leader : other, "c");
        sim_cluster_run(cluster, RUN_MS * MS / 3);
        for (unsigned k = 0; k <= i && k < OFFERED; k++)
            status[k] = status[k] != 0 ? status[k] : node_sim_http_poll(all[k], &responses);
    }
    for (unsigned i = 0; i < OFFERED; i++) {
        CHECK_EQ(status[i], status[i] == 200 ? 200 : 503);
        done += status[i] == 200;
        node_sim_http_free(all[i]);
    }
    CHECK(done > OFFERED / 4 && done < OFFERED / 2);
    CHECK_EQ(end_command(begin_count(leader)), (int)done + 2);
    buf_free(&responses);
    sim_cluster_free(cluster);
}

/* Returns how many calls were done. All have their response within `drain_ns` after the last has begun. */
static unsigned offer_http(const char *home, unsigned count, uint64_t gap_ns, uint64_t drain_ns)
{
    struct http_call **all = must_calloc(count, sizeof(void *));
    unsigned done = 0, ended = 0;
    struct buf responses = { 0 };
    for (unsigned i = 0; ended < count; i++) {
        CHECK(i < count + drain_ns / gap_ns);
        if (i < count)
            all[i] = begin_http_count(leader, home);
        sim_cluster_run(cluster, gap_ns);
        for (unsigned k = 0; k < count; k++) {
            unsigned status = all[k] != NULL ? node_sim_http_poll(all[k], &responses) : 0;
            if (status == 0)
                continue;
            CHECK_EQ(status, status == 200 ? 200 : 503);
            done += status == 200;
            ended++;
            node_sim_http_free(all[k]);
            all[k] = NULL;
        }
    }
    buf_free(&responses);
    free(all);
    return done;
}

TEST(overload_of_http_calls_without_a_home_is_refused_early)
{
    start_with_count("return function(tx) return tx:add('c', 1) end");
    slow_down();
    sim_cluster_txn_limits(cluster, leader)->call.worker_jobs = 64; /* homes are found quickly */
    unsigned done = offer_http(NULL, OFFERED, RUN_MS * MS / 3, 2 * SECOND);
    CHECK(done > OFFERED / 8);
    CHECK_EQ(end_command(begin_count(leader)), (int)done + 2);
    sim_cluster_free(cluster);
}

TEST(queue_of_http_requests_serves_a_burst_and_refuses_an_overload_early)
{
    start_with_count("return function(tx) return tx:add('c', 1) end");
    slow_down();
    sim_world_set_lane_time(sim_cluster_world(cluster, leader), ENV_LANE_READ, 10 * MS, 10 * MS);
    CHECK_EQ(offer_http("c", OFFERED, 3 * MS, 10 * SECOND), OFFERED);
    unsigned done = offer_http("c", 4 * OFFERED, 3 * MS, 5 * SECOND);
    CHECK(done > OFFERED);
    CHECK_EQ(end_command(begin_count(leader)), OFFERED + (int)done + 2);
    sim_cluster_free(cluster);
}

/* ---- Quotas. Without the Lua policies each store has a third of a rate ---- */

static void set_quota(double ops_per_s, bool is_full)
{
    unsigned node;
    struct err e;
    struct value table = { .kind = VALUE_MAP },
                 *row = value_add_map(value_set_list(&table, "namespaces"));
    value_set_number(row, "id", NS);
    value_set_text(row, "name", "quotas/q.lua");
    value_set_number(row, "ops_per_s", STORES * ops_per_s);
    value_set_bool(row, "is_full", is_full);
    CHECK(replicas_find_system_leader(cluster, &node));
    CHECK_OK(pd_quotas_set(node_pd(sim_cluster_node(cluster, node)), &table, &e), e);
    value_put_nil(&table);
    sim_cluster_run(cluster, 2 * SECOND);
}

static const char *ask_redis(const char *commands)
{
    begin_redis(other, commands);
    return end_incr(TIMEOUT_S + 2);
}

TEST(redis_commands_beyond_a_rate_wait_in_order_and_then_get_tryagain)
{
    enum { CLIENTS = 40, PER_S = 2 };
    static struct connection all[CLIENTS];
    unsigned done = 0;
    start_redis();
    set_quota(PER_S, /* is_full */ false);
    for (unsigned i = 0; i < CLIENTS; i++) {
        connect_redis(&all[i], leader, i % 2 == 0 ? "INCR c\r\n" : "GET c\r\n");
        sim_cluster_run(cluster, 5 * MS);
    }
    sim_cluster_run(cluster, (TIMEOUT_S + 1) * SECOND);
    while (done < CLIENTS && all[done].reply[0] != '-')
        done++;
    CHECK(done >= TIMEOUT_S * PER_S && done <= TIMEOUT_S * PER_S + 2);
    for (unsigned i = 0; i < CLIENTS; i++) {
        CHECK(i < done || strncmp(all[i].reply, "-TRYAGAIN", 9) == 0);
        CHECK(i < done || strstr(all[i].reply, "ops_per_s (quotas/q.lua)") != NULL);
        env_stream_close(all[i].stream);
    }
    CHECK_EQ(strtoul(ask_redis("INCR c\r\n") + 1, NULL, 10), 2 + (done + 1) / 2);
    sim_cluster_free(cluster);
}

TEST(each_command_of_a_redis_pipeline_counts_once)
{
    enum { COMMANDS = 40, PER_S = 10 };
    char pipeline[COMMANDS * 8 + 1];
    for (unsigned i = 0; i < COMMANDS; i++)
        strcpy(pipeline + 8 * i, "INCR c\r\n");
    start_redis();
    set_quota(PER_S, /* is_full */ false);
    static struct connection first;
    uint64_t began = sim_cluster_now(cluster);
    connect_redis(&first, other, pipeline);
    while (strstr(first.reply, ":41\r\n") == NULL && sim_cluster_now(cluster) < began + 10 * SECOND)
        sim_cluster_run(cluster, 10 * MS);
    CHECK_STR(ask_redis("INCR c\r\n"), ":42\r\n");
    CHECK_EQ((sim_cluster_now(cluster) - began + SECOND / 2) / SECOND, COMMANDS / PER_S);
    env_stream_close(first.stream);
    sim_cluster_free(cluster);
}

TEST(no_debt_blocks_a_redis_delete)
{
    start_redis();
    set_quota(1, /* is_full */ false);
    quota_charge(quota_of(region_quotas(node_regions(sim_cluster_node(cluster, leader))), NS), 1000,
                 /* seconds */ 0);
    CHECK_CONTAINS(ask_redis("INCR c\r\n"), "-TRYAGAIN");
    CHECK_STR(ask_redis("DEL c\r\n"), ":1\r\n");
    CHECK_STR(ask_redis("FLUSHALL\r\n"), "+OK\r\n");
    sim_cluster_free(cluster);
}

TEST(full_namespace_gives_redis_oom_and_can_shrink)
{
    start_redis();
    CHECK_STR(ask_redis("RPUSH l a b c\r\n"), ":3\r\n");
    set_quota(1000, /* is_full */ true);
    CHECK_CONTAINS(ask_redis("SET k v\r\n"), "-OOM " QUOTA_IS_FULL " (quotas/q.lua)");
    CHECK_CONTAINS(ask_redis("RPUSH l d\r\n"), "-OOM ");
    CHECK_STR(ask_redis("LPOP l\r\n"), "$1\r\na\r\n");
    CHECK_STR(ask_redis("DEL l c k\r\n"), ":2\r\n");
    set_quota(1000, /* is_full */ false);
    CHECK_STR(ask_redis("SET k v\r\n"), "+OK\r\n");
    sim_cluster_free(cluster);
}

TEST(full_namespace_gives_http_507)
{
    struct buf response = { 0 };
    unsigned status;
    start_with_count("return function(tx) return tx:add('c', 1) end");
    set_quota(1000, /* is_full */ true);
    struct http_call *call = begin_http_count(other, "c");
    while ((status = node_sim_http_poll(call, &response)) == 0)
        sim_cluster_run(cluster, 10 * MS);
    must_append(&response, bytes_from("", 1));
    CHECK_EQ(status, 507);
    CHECK_CONTAINS((const char *)response.data, "quotas/q.lua");
    sim_cluster_free(cluster);
    node_sim_http_free(call);
    buf_free(&response);
}

static err_t run_for_namespace(struct sim_cluster *c, unsigned node, const char *name,
                               const char *ns)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_text(arguments, "name", ns);
    value_set_text(arguments, "namespace", ns);
    value_set_text(arguments, "mode", "txn");
    struct sim_command *command = sim_command_start(c, node, name, arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(c, MS / 10);
    err_t rc = command->rc;
    sim_command_free(command);
    return rc;
}

/* Stores without a replica of region 1 learn of a namespace only with their next heartbeat. */
TEST(commands_find_a_namespace_right_after_its_creation_on_every_store)
{
    enum { NODES = 5 };
    struct err e = { 0 };
    struct sim_cluster *c = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = NODES, .joiners = 2, .clients = 1 });
    for (unsigned node = 0; node < NODES; node++) {
        CHECK_OK(sim_cluster_start(c, node, &e), e);
        sim_cluster_run(c, 5 * SECOND);
    }
    for (unsigned i = 0; i < 2 * NODES; i++) {
        const char ns[] = { (char)('a' + i), '\0' }, *name = i < NODES ? "cas.scan" : "app.timers";
        CHECK_EQ(run_for_namespace(c, i % NODES, name, ns), ERR_NOT_FOUND);
        CHECK_EQ(run_for_namespace(c, i % NODES, "namespace.create", ns), ERR_OK);
        CHECK_EQ(run_for_namespace(c, i % NODES, name, ns), ERR_OK);
    }
    sim_cluster_free(c);
}

TEST_MAIN()
