/* Queries of many clients at once, at nodes whose memory limit allows only a few responses at a time. In this file,
 * "room" is that memory (limits.inflight_bytes_max). Each query of a client reserves one page of it. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/ask.h"
#include "net/status.h"
#include "region/region.h"
#include "script/script.h"
#include "sim_cluster/replicas.h"

#include "testing/assertions_fixture.inc"
#include "testing/no_relays.inc"

enum {
    PAGE_BYTES = 256 << 10,
    ROOM_PAGES = 8, /* a node's memory for requests and responses, in pages */
    CLIENTS = 5 * ROOM_PAGES,
    LAST_SHARD = BUCKETS - 1,
    ALL_SHARDS = BUCKETS, /* in place of a shard number: the query reads all shards */
};

/* Starts `stores` stores. If `nodes` is one more, the last node is a gateway. */
static struct sim_cluster *start(uint64_t seed, unsigned stores, unsigned nodes, bool scripts)
{
    struct sim_cluster_config config = {
        .seed = seed, .nodes = nodes, .joiners = nodes - stores, .clients = 1, .scripts = scripts
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    for (unsigned i = 0; i < nodes; i++) {
        struct config *node = sim_cluster_node_config(c, i);
        node->region.scan_bytes_max = PAGE_BYTES;
        node->limits.inflight_bytes_max = ROOM_PAGES * PAGE_BYTES;
        node->limits.frame_max = ROOM_PAGES * PAGE_BYTES / 2;
        if (i >= stores)
            strcpy(node->role, "gateway");
    }
    start_nodes(c, "assertion:8");
    return c;
}

/* Stores `count` assertions in a shard, each with an object of `bytes` bytes. */
static void fill_shard(struct sim_cluster *c, uint16_t shard, unsigned count, size_t bytes)
{
    char subject[16], *object = calloc(1, bytes + 1);
    CHECK(object != NULL);
    for (unsigned i = 0; i < count; i++) {
        memset(object, (int)('a' + i), bytes);
        struct buf record = sign(subject_in(shard, subject), object);
        CHECK_EQ(append(c, 0, &record, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
        buf_free(&record);
    }
    free(object);
}

/* A query on a connection of its own. */
struct query {
    struct net_ask ask;
    struct buf message;
    bool running;
    err_t rc;
    size_t bytes;            /* of the response */
    unsigned found, missing; /* assertions in the response; shards that did not answer */
};

static void query_done(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct query *q = container_of(ask, struct query, ask);
    struct pb_field f;
    q->running = false;
    q->rc = rc == ERR_OK ? status_of(body).code : rc;
    q->bytes = body.len;
    while (pb_next(&body, &f)) {
        q->found += f.number == PAGE_ASSERTION;
        q->missing += f.number == PAGE_MISSING ? (unsigned)f.bytes.len : 0;
    }
    buf_free(&q->message);
}

/* Starts a query for the assertions of fill_shard(). `shard` may be ALL_SHARDS. */
static void query_start(struct sim_cluster *c, unsigned node, uint16_t shard, struct query *q)
{
    char subject[16];
    *q = (struct query){ .running = true };
    pb_append_u64(&q->message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&q->message, QUERY_PREDICATE, BYTES("is"));
    if (shard != ALL_SHARDS)
        pb_append_bytes(&q->message, QUERY_SUBJECT, BYTES(subject_in(shard, subject)));
    q->ask = (struct net_ask){ .address = sim_cluster_address(c, node),
                               .method = NET_QUERY_ASSERTIONS,
                               .body = buf_bytes(&q->message),
                               .timeout_ns = 60 * SECOND,
                               .done = query_done };
    net_ask(sim_cluster_client_env(c, 0), &q->ask);
}

static void query_wait(struct sim_cluster *c, const struct query *q)
{
    while (q->running)
        sim_cluster_run(c, MS);
}

static void slow_down_reads(struct sim_cluster *c, unsigned node, uint64_t ns)
{
    sim_world_set_lane_time(sim_cluster_world(c, node), ENV_LANE_READ, ns, ns);
}

/* ---- Bursts ------------------------------------------------------------------------------- */

static void status_done(void *user, err_t rc, const char *error, struct value *result)
{
    (void)error;
    CHECK_EQ(rc, ERR_OK);
    *(uint64_t *)user = value_get_u64(result, "in_flight", 0);
    value_free(result);
}

/* Returns how many requests the node is serving now, according to the admin command "status". */
static uint64_t running_requests(struct sim_cluster *c, unsigned node)
{
    uint64_t count = UINT64_MAX;
    script_call_node(node_scripts(sim_cluster_node(c, node)), "test", "status",
                     value_new(VALUE_MAP), status_done, &count);
    while (count == UINT64_MAX)
        sim_cluster_run(c, MS);
    return count;
}

TEST(burst_of_large_queries_stays_within_the_room_for_responses)
{
    struct sim_cluster *c = start(1, /* stores */ 1, /* nodes */ 1, /* scripts */ true);
    struct query queries[CLIENTS];
    uint64_t running_max = 0;
    fill_shard(c, 0, /* count */ 5, /* bytes */ PAGE_BYTES / 4);
    /* Reads are so slow that many queries wait for more than a second. The node must still answer all of them: it must
     * not mistake the slow shard for one that does not answer. */
    slow_down_reads(c, 0, 400 * MS);
    for (unsigned i = 0; i < CLIENTS; i++)
        query_start(c, /* node */ 0, /* shard */ 0, &queries[i]);
    for (const struct query *q = queries; q < queries + CLIENTS; q++) {
        for (; q->running; sim_cluster_run(c, 50 * MS)) {
            uint64_t running = running_requests(c, 0);
            running_max = running > running_max ? running : running_max;
        }
        CHECK_EQ(q->rc, ERR_OK);
        CHECK(q->bytes >= PAGE_BYTES);
    }
    CHECK(running_max > 1 && running_max <= ROOM_PAGES);
    sim_cluster_free(c);
}

/* The clients of each of two stores query a shard that the other store leads, and use up their store's memory for
 * requests. Each store must still answer the queries that the other one forwards. Otherwise they would deadlock. */
TEST(stores_whose_clients_have_all_the_room_answer_each_other)
{
    struct sim_cluster *c = start(2, NODES, NODES, /* scripts */ false);
    struct query queries[2 * CLIENTS];
    split_into_regions(c, /* per_region */ 4);
    separate_leaders(c);
    fill_shard(c, 0, /* count */ 1, /* bytes */ 1);
    fill_shard(c, LAST_SHARD, /* count */ 1, /* bytes */ 1);
    for (unsigned i = 0; i < NODES; i++)
        slow_down_reads(c, i, 10 * MS);
    uint64_t begun = sim_cluster_now(c);
    for (unsigned i = 0; i < CLIENTS; i++) {
        query_start(c, leader_of_bucket(c, 0), LAST_SHARD, &queries[i]);
        query_start(c, leader_of_bucket(c, LAST_SHARD), 0, &queries[CLIENTS + i]);
    }
    for (const struct query *q = queries; q < queries + 2 * CLIENTS; q++) {
        query_wait(c, q);
        CHECK_EQ(q->rc, ERR_OK);
        CHECK_EQ(q->found, 1);
    }
    CHECK(sim_cluster_now(c) - begun < SECOND);
    sim_cluster_free(c);
}

/* A node divides a query of all shards into one part for each region. Sends such a part, for a region that has only
 * this shard, and returns the size of the response. */
static size_t bytes_of_part(struct sim_cluster *c, uint16_t shard)
{
    struct buf message = { 0 }, reply = { 0 };
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_PREDICATE, BYTES("is"));
    pb_append_u64(&message, QUERY_FIRST_SHARD, shard);
    pb_append_u64(&message, QUERY_END_SHARD, shard + 1u);
    CHECK(send_request(c, 0, NET_QUERY_ASSERTIONS, &message, 20 * SECOND, &reply));
    CHECK_EQ(status_of(buf_bytes(&reply)).code, ERR_OK);
    size_t bytes = reply.len;
    buf_free(&reply);
    return bytes;
}

/* A query reads eight regions, each of which has enough assertions to fill a page. Their results are in memory at the
 * same time, but the query reserves only one page. So each region must return only a fraction of a page. */
TEST(regions_of_a_query_do_not_each_read_a_whole_page)
{
    struct sim_cluster *c = start(5, /* stores */ 1, /* nodes */ 1, /* scripts */ false);
    struct query q;
    size_t bytes = 0;
    split_into_regions(c, /* per_region */ 1);
    for (uint16_t shard = 0; shard < BUCKETS; shard++) {
        fill_shard(c, shard, /* count */ 16, /* bytes */ PAGE_BYTES / 16);
        bytes += bytes_of_part(c, shard);
    }
    CHECK(bytes < 3 * PAGE_BYTES);
    /* a query for a subject reads a single region, which may fill the page */
    query_start(c, /* node */ 0, /* shard */ 0, &q);
    query_wait(c, &q);
    CHECK_EQ(q.found, 16);
    sim_cluster_free(c);
}

/* ---- A shard that does not answer --------------------------------------------------------- */

enum { GATEWAY = NODES };

struct key_request {
    struct sim_client_op op;
    bool done;
};

static void key_request_done(struct sim_client_op *op)
{
    container_of(op, struct key_request, op)->done = true;
}

/* Sends a put or a get to the gateway, and checks that it succeeds. */
static void request_key(struct sim_cluster *c, enum sim_client_kind kind)
{
    /* so large that the gateway must reserve memory for the response to a get */
    static const uint8_t value[16 << 10];
    struct key_request r = { .op = { .kind = kind,
                                     .key = BYTES("k"),
                                     .value = bytes_from(value, sizeof value),
                                     .timeout_ns = 60 * SECOND,
                                     .done = key_request_done } };
    sim_client_set_leader(sim_cluster_client(c, 0), GATEWAY);
    sim_client_send(sim_cluster_client(c, 0), &r.op);
    while (!r.done)
        sim_cluster_run(c, MS);
    CHECK_EQ(r.op.outcome, SIM_CLIENT_DONE);
    CHECK_EQ(r.op.endpoint, GATEWAY);
    buf_free(&r.op.result);
}

/* Returns how long a put, a get and a query of shard 0 take together. */
static uint64_t time_of_other_requests(struct sim_cluster *c)
{
    uint64_t begun = sim_cluster_now(c);
    struct query q;
    request_key(c, SIM_CLIENT_PUT);
    request_key(c, SIM_CLIENT_GET);
    query_start(c, GATEWAY, 0, &q);
    query_wait(c, &q);
    CHECK_EQ(q.found, 1);
    return sim_cluster_now(c) - begun;
}

/* The gateway cannot reach the leader of the shards 4 to 7. Many clients query `shard` again and again. Their
 * waiting queries must not use up the gateway's memory: requests for other data must stay fast. */
static void check_others_do_not_wait(uint64_t seed, uint16_t shard)
{
    struct sim_cluster *c = start(seed, NODES, NODES + 1, /* scripts */ false);
    struct query queries[CLIENTS];
    while (!split_at_bucket(c, 4))
        sim_cluster_run(c, 100 * MS);
    separate_leaders(c);
    fill_shard(c, 0, /* count */ 1, /* bytes */ 1);
    sim_cluster_cut_link(c, leader_of_bucket(c, LAST_SHARD), GATEWAY);
    for (unsigned i = 0; i < CLIENTS; i++)
        query_start(c, GATEWAY, shard, &queries[i]);
    /* other requests may be slow at first, until the gateway notices that the shards do not answer */
    CHECK(time_of_other_requests(c) < 2 * SECOND);
    /* repeats the queries for 15 s, which is longer than a query waits for a shard */
    for (uint64_t end = sim_cluster_now(c) + 15 * SECOND; sim_cluster_now(c) < end;) {
        for (struct query *q = queries; q < queries + CLIENTS; q++) {
            if (q->running)
                continue;
            CHECK_EQ(q->rc, shard == ALL_SHARDS ? ERR_OK : ERR_UNAVAILABLE);
            CHECK(shard != ALL_SHARDS || (q->found == 1 && q->missing == 4));
            query_start(c, GATEWAY, shard, q);
        }
        CHECK(time_of_other_requests(c) < 500 * MS);
        sim_cluster_run(c, 200 * MS);
    }
    /* When the shards answer again, new queries must not skip them. */
    sim_cluster_restore_links(c);
    for (unsigned i = 0; i < CLIENTS; i++)
        query_wait(c, &queries[i]);
    for (int tries = 0; queries[0].rc != ERR_OK;
         tries++) { /* until the gateway has connected again */
        CHECK(tries < 100);
        query_start(c, GATEWAY, shard, &queries[0]);
        query_wait(c, &queries[0]);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        query_start(c, GATEWAY, shard, &queries[i]);
    for (const struct query *q = queries; q < queries + CLIENTS; q++) {
        query_wait(c, q);
        CHECK(q->rc == ERR_OK && q->missing == 0);
    }
    sim_cluster_free(c);
}

TEST(queries_of_a_silent_shard_do_not_keep_other_requests_waiting)
{
    check_others_do_not_wait(3, LAST_SHARD);
}

TEST(queries_of_all_shards_do_not_keep_other_requests_waiting_if_one_is_silent)
{
    check_others_do_not_wait(4, ALL_SHARDS);
}

TEST_MAIN()
