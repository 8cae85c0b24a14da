/* Signed assertions in a simulated cluster: nodes fail or are separated, clocks differ, and one subject has many
 * assertions. Every acknowledged assertion is stored once, with the stamp of its response, and all replicas are
 * equal. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/digest.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/method.h"
#include "net/status.h"
#include "region/region.h"
#include "script/script.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/assertions_fixture.inc"
#include "testing/no_relays.inc"
#include "storage_testing/digest.h"

/* Submits the assertion to one node after the other, beginning with `node`, until one acknowledges it. */
static struct appended append_with_retries(struct sim_cluster *c, unsigned node,
                                           const struct buf *record)
{
    struct appended a = { .rc = ERR_UNAVAILABLE };
    for (unsigned i = 0; i < 60 && a.rc != ERR_OK; i++) {
        a = append(c, (node + i) % NODES, record, /* seen */ 0, 12 * SECOND);
        if (a.rc != ERR_OK)
            sim_cluster_run(c, 200 * MS);
    }
    CHECK_EQ(a.rc, ERR_OK);
    return a;
}

/* ---- Clusters ----------------------------------------------------------------------------- */

static struct sim_cluster *start(uint64_t seed)
{
    return start_cluster(seed, NODES, /* clients */ 1, "assertion:8");
}

/* Waits until all stores have applied the same entries and have equal rows. */
static void wait_for_equal_replicas(struct sim_cluster *c)
{
    struct digest digests[NODES];
    struct err e = { 0 };
    bool equal = false;
    for (int tries = 0; tries < 60 && !equal; tries++) {
        sim_cluster_run(c, SECOND);
        equal = true;
        for (unsigned i = 0; i < NODES; i++) {
            if (!sim_cluster_is_up(c, i)) {
                equal = false;
                continue;
            }
            CHECK_OK(storage_digest(node_storage(sim_cluster_node(c, i)), &digests[i], &e), e);
            equal = equal && digest_equal(&digests[0], &digests[i]);
        }
    }
    CHECK(equal);
}

TEST(assertion_has_a_greater_stamp_than_its_author_has_read)
{
    struct sim_cluster *c = start(1);
    struct buf a = sign("s", "a"), b = sign("other subject", "supersedes a");
    unsigned leader = wait_for_leader(c);
    struct appended first = append_with_retries(c, leader, &a);
    /* The request contains the newest stamp that the author has read. Here it is 200 ms ahead, as if it came from a
     * store whose clock is ahead. */
    uint64_t seen = first.stamp + (UINT64_C(200) << 16);
    struct appended second = append(c, (leader + 1) % NODES, &b, seen, 20 * SECOND);
    CHECK_EQ(second.rc, ERR_OK);
    CHECK(second.stamp > seen);
    buf_free(&a), buf_free(&b);
    sim_cluster_free(c);
}

/* Returns the node that was elected in region 1, and has not applied an entry of its term yet; NO_NODE: none. */
static unsigned just_elected(struct sim_cluster *c)
{
    struct region_info info;
    for (unsigned i = 0; i < NODES; i++) {
        struct region_store *regions = node_regions(sim_cluster_node(c, i));
        if (region_info(regions, REGION_SYSTEM, &info) == ERR_OK && info.leads &&
            !region_leads(regions, REGION_SYSTEM, NULL))
            return i;
    }
    return NO_NODE;
}

/* The stores restart while they are separated, so they cannot confirm each other's clocks. A client's stamp does not
 * raise an unconfirmed clock. The first leader gets a request with a stamp that is ahead, right after its election. The
 * assertion must still get a greater stamp. */
TEST(new_leader_stamps_an_assertion_above_what_its_author_has_read)
{
    for (uint64_t seed = 20; seed < 24; seed++) {
        struct sim_cluster *c = start(seed);
        struct buf a = sign("s", "a");
        unsigned leader;
        for (unsigned i = 0; i < NODES; i++) {
            sim_cluster_cut_link(c, i, (i + 1) % NODES);
            sim_cluster_cut_link(c, i, (i + 2) % NODES);
            sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
        }
        sim_cluster_run(c, 10 * SECOND);
        sim_cluster_restore_links(c);
        while ((leader = just_elected(c)) == NO_NODE)
            sim_cluster_run(c, MS / 10);
        uint64_t now = region_hlc(node_regions(sim_cluster_node(c, leader)));
        uint64_t seen = now + (UINT64_C(200) << 16); /* 200 ms ahead */
        struct appended result = append(c, leader, &a, seen, 20 * SECOND);
        CHECK_EQ(result.rc, ERR_OK);
        CHECK(result.stamp > seen);
        buf_free(&a);
        sim_cluster_free(c);
    }
}

/* A store that is separated from the others has a wall clock that is a day ahead. It gets a request with a stamp from
 * this clock. The stamp must not raise the store's hybrid logical clock: the other stores would refuse its stamps for a
 * day, even after its wall clock is corrected. */
TEST(assertions_do_not_exclude_a_store_whose_clock_was_ahead)
{
    struct sim_cluster *c = start(12);
    struct buf a = sign("s", "a");
    for (unsigned i = 0; i < 2; i++) {
        sim_cluster_cut_link(c, 2, i);
        sim_cluster_cut_link(c, i, 2);
    }
    sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
    sim_cluster_set_wall_offset(c, 2, 24 * 3600 * (int64_t)SECOND);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, 5 * SECOND);
    uint64_t seen = region_hlc(node_regions(sim_cluster_node(c, 2)));
    CHECK(append(c, 2, &a, seen, 20 * SECOND).rc != ERR_OK);
    /* the clock is corrected, and the store is connected again */
    sim_cluster_set_wall_offset(c, 2, 0);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 5 * SECOND);
    CHECK_EQ(append(c, 2, &a, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
    wait_for_equal_replicas(c);
    buf_free(&a);
    sim_cluster_free(c);
}

/* Stores compare their clocks with each other, but gateways do not. So nothing notices that the clock of a gateway is
 * wrong. The stores must still accept its requests. */
TEST(assertions_are_accepted_through_a_gateway_whose_clock_is_wrong)
{
    enum { GATEWAY = NODES };
    struct sim_cluster *c = start_with_gateway(7, NODES, "assertion:8");
    struct buf a = sign("s", "a"), b = sign("s", "b"), d = sign("s", "d");
    CHECK_EQ(append(c, GATEWAY, &a, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
    sim_cluster_set_wall_offset(c, GATEWAY, 2 * (int64_t)SECOND);
    sim_cluster_run(c, 5 * SECOND);
    struct appended second = append(c, GATEWAY, &b, /* seen */ 0, 20 * SECOND);
    CHECK_EQ(second.rc, ERR_OK);
    sim_cluster_set_wall_offset(c, GATEWAY, -3600 * (int64_t)SECOND);
    struct appended third = append(c, GATEWAY, &d, second.stamp, 20 * SECOND);
    CHECK_EQ(third.rc, ERR_OK);
    CHECK(third.stamp > second.stamp);
    buf_free(&a), buf_free(&b), buf_free(&d);
    sim_cluster_free(c);
}

/* A store with a wrong clock leads nothing, but it still passes assertions on to the leaders. */
TEST(assertions_are_accepted_through_a_store_whose_clock_is_wrong)
{
    static const int64_t hours[] = { 1, -1 };
    for (unsigned i = 0; i < 2; i++) {
        struct sim_cluster *c = start(13 + i);
        struct buf a = sign("s", "a"), b = sign("s", "b");
        struct appended first = append(c, 0, &a, /* seen */ 0, 20 * SECOND);
        CHECK_EQ(first.rc, ERR_OK);
        sim_cluster_crash(c, 2, SIM_CRASH_KILL, SECOND);
        sim_cluster_set_wall_offset(c, 2, hours[i] * 3600 * (int64_t)SECOND);
        sim_cluster_restart_soon(c);
        sim_cluster_run(c, 10 * SECOND);
        struct appended second = append(c, 2, &b, first.stamp, 20 * SECOND);
        CHECK_EQ(second.rc, ERR_OK);
        CHECK(second.stamp > first.stamp);
        buf_free(&a), buf_free(&b);
        sim_cluster_free(c);
    }
}

/* After a split, a gateway may know the smaller range of the old region before it knows the new region. Meanwhile it
 * has no route for some shards. Assertions for these shards must not fail. */
TEST(assertions_are_accepted_through_a_gateway_while_regions_are_split)
{
    enum { GATEWAY = NODES };
    struct sim_cluster *c = start_with_gateway(8, NODES, "assertion:8");
    unsigned number = 0;
    for (uint8_t shard = 1; shard < BUCKETS; shard++) {
        while (!split_at_bucket(c, shard))
            sim_cluster_run(c, 10 * MS);
        for (unsigned i = 0; i < 200; i++) {
            char subject[16];
            snprintf(subject, sizeof subject, "s%u", number++);
            struct buf a = sign(subject, "a");
            CHECK_EQ(append(c, GATEWAY, &a, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
            buf_free(&a);
            sim_cluster_run(c, 5 * MS);
        }
    }
    sim_cluster_free(c);
}

/* ---- Failures ----------------------------------------------------------------------------- */

TEST(assertions_are_accepted_after_the_leader_fails)
{
    struct sim_cluster *c = start(2);
    struct buf a = sign("s", "before"), b = sign("s", "after");
    uint64_t newest = 0;
    unsigned leader = wait_for_leader(c);
    struct appended first = append_with_retries(c, leader, &a);
    sim_cluster_keep_down(c, leader);
    sim_cluster_crash(c, leader, SIM_CRASH_RANDOM, SECOND);
    struct appended second = append_with_retries(c, (leader + 1) % NODES, &b);
    CHECK(second.stamp > first.stamp);
    struct appended again = append_with_retries(c, (leader + 2) % NODES, &a);
    CHECK(again.duplicate && again.stamp == first.stamp);
    CHECK_EQ(count_by_subject(c, (leader + 1) % NODES, "s", &newest), 2);
    CHECK_EQ(newest, second.stamp);
    sim_cluster_allow_restart(c, leader);
    wait_for_equal_replicas(c); /* the former leader too */
    buf_free(&a), buf_free(&b);
    sim_cluster_free(c);
}

TEST(assertions_reach_a_follower_that_was_down)
{
    struct sim_cluster *c = start(3);
    unsigned leader = wait_for_leader(c), away = (leader + 1) % NODES;
    uint64_t newest = 0;
    char text[16];
    sim_cluster_keep_down(c, away);
    sim_cluster_crash(c, away, SIM_CRASH_RANDOM, SECOND);
    for (int i = 0; i < 50; i++) {
        snprintf(text, sizeof text, "%d", i);
        struct buf a = sign("s", text);
        CHECK_EQ(append(c, leader, &a, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
        buf_free(&a);
    }
    sim_cluster_allow_restart(c, away);
    wait_for_equal_replicas(c);
    CHECK_EQ(count_by_subject(c, away, "s", &newest), 50);
    sim_cluster_free(c);
}

TEST(assertions_are_refused_by_a_minority)
{
    struct sim_cluster *c = start(4);
    struct buf a = sign("s", "said to the minority"), b = sign("s", "said to the majority");
    unsigned leader = wait_for_leader(c), x = (leader + 1) % NODES, y = (leader + 2) % NODES;
    uint64_t newest = 0;
    /* separates the leader from both followers */
    sim_cluster_cut_link(c, leader, x), sim_cluster_cut_link(c, x, leader);
    sim_cluster_cut_link(c, leader, y), sim_cluster_cut_link(c, y, leader);
    CHECK(append(c, leader, &a, /* seen */ 0, 15 * SECOND).rc != ERR_OK);
    struct appended good = append(c, x, &b, /* seen */ 0, 30 * SECOND);
    CHECK_EQ(good.rc, ERR_OK);
    sim_cluster_restore_links(c);
    wait_for_equal_replicas(c);
    /* the first assertion may have been stored, although it was not acknowledged */
    unsigned stored = count_by_subject(c, leader, "s", &newest);
    CHECK(stored == 1 || stored == 2);
    CHECK_EQ(append(c, leader, &b, /* seen */ 0, 20 * SECOND).stamp, good.stamp);
    buf_free(&a), buf_free(&b);
    sim_cluster_free(c);
}

/* The other stores are down, so an assertion is only in the log of the leader. Later attempts of the same request fail
 * without any effect. But the first attempt succeeds when the other stores are back, so the result must not say that
 * nothing was done. */
TEST(assertion_that_may_still_be_stored_is_undetermined)
{
    struct sim_cluster *c = start(5);
    struct buf a = sign("s", "said before the others were back");
    unsigned leader = wait_for_leader(c);
    uint64_t newest = 0;
    for (unsigned i = 0; i < NODES; i++) {
        if (i == leader)
            continue;
        sim_cluster_keep_down(c, i);
        sim_cluster_crash(c, i, SIM_CRASH_KILL, SECOND);
    }
    CHECK_EQ(append(c, leader, &a, /* seen */ 0, 15 * SECOND).rc, ERR_UNDETERMINED);
    /* With only one other store, the old leader is elected again: it has the longer log. */
    sim_cluster_allow_restart(c, (leader + 1) % NODES);
    CHECK_EQ(wait_for_leader(c), leader);
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_allow_restart(c, i);
    wait_for_equal_replicas(c);
    CHECK_EQ(count_by_subject(c, leader, "s", &newest), 1);
    buf_free(&a);
    sim_cluster_free(c);
}

/* Submits every assertion twice, to different nodes, while nodes crash and restart. */
static void append_during_crashes(uint64_t seed)
{
    enum { COUNT = 60 };
    struct sim_cluster *c = start(seed);
    uint64_t stamps[COUNT], newest = 0;
    char text[16];
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(text, sizeof text, "%u", i);
        struct buf a = sign("hot", text);
        if (i % 6 == 3)
            sim_cluster_crash(c, (i / 6) % NODES, i % 4 == 1 ? SIM_CRASH_RANDOM : SIM_CRASH_KILL,
                              SECOND);
        stamps[i] = append_with_retries(c, i % NODES, &a).stamp;
        struct appended again = append_with_retries(c, (i + 1) % NODES, &a);
        CHECK(again.duplicate && again.stamp == stamps[i]);
        CHECK(i == 0 || stamps[i] > stamps[i - 1]);
        buf_free(&a);
    }
    sim_cluster_restart_soon(c);
    wait_for_equal_replicas(c);
    CHECK_EQ(count_by_subject(c, wait_for_leader(c), "hot", &newest), COUNT);
    CHECK_EQ(newest, stamps[COUNT - 1]);
    sim_cluster_free(c);
}

TEST(acknowledged_assertions_are_stored_once_while_nodes_fail)
{
    for (uint64_t seed = 10; seed < 13; seed++)
        append_during_crashes(seed);
}

/* Makes a request with assertions about one subject. Their objects are the numbers `from` to `from` + `count` - 1. */
static struct buf request_of_many(unsigned from, unsigned count)
{
    struct buf message = { 0 };
    char text[16];
    pb_append_u64(&message, APPEND_NAMESPACE, NS);
    for (unsigned i = from; i < from + count; i++) {
        snprintf(text, sizeof text, "%u", i);
        struct buf a = sign("hot", text);
        pb_append_item(&message, APPEND_RECORD, buf_bytes(&a));
        buf_free(&a);
    }
    return message;
}

/* Sends a request of request_of_many(). Returns how many assertions were accepted. */
static unsigned append_many(struct sim_cluster *c, unsigned node, unsigned from, unsigned count)
{
    struct buf message = request_of_many(from, count), reply = { 0 };
    CHECK(send_request(c, node, NET_APPEND_ASSERTION, &message, 20 * SECOND, &reply));
    unsigned accepted = count_accepted(&reply);
    buf_free(&reply);
    return accepted;
}

/* Returns the number of assertions about a subject, over all pages. */
static unsigned count_in_all_pages(struct sim_cluster *c, unsigned node, const char *subject)
{
    struct buf after = { 0 };
    unsigned n = 0;
    bool more = true;
    while (more) {
        struct buf message = { 0 }, reply = { 0 };
        struct pb_field f;
        pb_append_u64(&message, QUERY_NAMESPACE, NS);
        pb_append_bytes(&message, QUERY_SUBJECT, BYTES(subject));
        pb_append_u64(&message, QUERY_LIMIT, 1000);
        pb_append_bytes(&message, QUERY_AFTER, buf_bytes(&after));
        CHECK(send_request(c, node, NET_QUERY_ASSERTIONS, &message, 20 * SECOND, &reply));
        buf_clear(&after);
        more = false;
        for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
            n += f.number == PAGE_ASSERTION;
            more = more || (f.number == PAGE_MORE && f.value != 0);
            if (f.number == PAGE_NEXT)
                CHECK_EQ(buf_append(&after, f.bytes), ERR_OK);
        }
        buf_free(&reply);
    }
    buf_free(&after);
    return n;
}

TEST(all_of_10000_assertions_about_one_subject_are_stored)
{
    enum { COUNT = 10000, PART = 500 };
    struct sim_cluster *c = start(6);
    for (unsigned from = 0; from < COUNT; from += PART)
        CHECK_EQ(append_many(c, from / PART % NODES, from, PART), PART);
    for (unsigned i = 0; i < NODES; i++)
        CHECK_EQ(count_in_all_pages(c, i, "hot"), COUNT);
    wait_for_equal_replicas(c);
    sim_cluster_free(c);
}

TEST(many_assertions_are_stored_by_nodes_with_small_log_segments)
{
    enum { COUNT = 4000 };
    struct sim_cluster_config config = { .seed = 9, .nodes = NODES, .clients = 1 };
    struct sim_cluster *c = sim_cluster_new(&config);
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->storage.segment_bytes = 1 << 20;
    start_nodes(c, "assertion:8");
    CHECK_EQ(append_many(c, 0, 0, COUNT), COUNT);
    CHECK_EQ(append_many(c, 1, COUNT, COUNT), COUNT);
    CHECK_EQ(count_in_all_pages(c, 2, "hot"), 2 * COUNT);
    sim_cluster_free(c);
}

/* A client that repeats its request until all its assertions are stored, and then sends a new request. */
struct caller {
    struct request request;
    struct buf message;
    uint64_t due; /* when `message` is sent again; UINT64_MAX: it is under way */
};

/* A hundred callers submit more than a gateway can check before their deadline, and repeat what was refused. The
 * gateway must not spend its time on requests whose callers have given up. Otherwise no request would
 * succeed any more. */
TEST(assertions_are_stored_while_a_gateway_is_overloaded)
{
    enum { GATEWAY = NODES, CALLERS = 100, PER_REQUEST = 16, HALF_TIME_MS = 30000, STEP_MS = 10 };
    struct sim_cluster *c = start_with_gateway(11, NODES, "assertion:8");
    struct caller *callers = calloc(CALLERS, sizeof *callers);
    unsigned next_request = 0, stored = 0;
    CHECK(callers != NULL);
    /* limits the gateway to 5 requests a second: each request needs two jobs of 100 ms in the READ lane */
    sim_world_set_lane_time(sim_cluster_world(c, GATEWAY), ENV_LANE_READ, 100 * MS, 100 * MS);
    for (unsigned ms = 0; ms < 2 * HALF_TIME_MS; ms += STEP_MS, sim_cluster_run(c, STEP_MS * MS)) {
        /* only the second half counts, when the overload has built up */
        stored = ms == HALF_TIME_MS ? 0 : stored;
        for (struct caller *caller = callers; caller < callers + CALLERS; caller++) {
            struct buf copy = { 0 };
            if (caller->request.done) {
                bool all_accepted = count_accepted(&caller->request.reply) == PER_REQUEST;
                stored += all_accepted;
                if (all_accepted)
                    buf_free(&caller->message);
                caller->due = sim_cluster_now(c) + (all_accepted ? 0 : SECOND);
                caller->request.done = false;
                buf_clear(&caller->request.reply);
            }
            if (sim_cluster_now(c) < caller->due)
                continue;
            if (caller->message.len == 0)
                caller->message = request_of_many(next_request++ * PER_REQUEST, PER_REQUEST);
            caller->due = UINT64_MAX;
            CHECK_EQ(buf_append(&copy, buf_bytes(&caller->message)), ERR_OK);
            node_ask_assertions(sim_cluster_node(c, GATEWAY), NET_APPEND_ASSERTION, &copy,
                                on_response, &caller->request);
        }
    }
    CHECK(stored > 100); /* of 150 that are possible in the second half */
    sim_cluster_free(c);
    for (struct caller *caller = callers; caller < callers + CALLERS; caller++) {
        buf_free(&caller->message);
        buf_free(&caller->request.reply);
    }
    free(callers);
}

/* Returns the node that leads the region of the namespace if this region is fenced, else NODES. */
static unsigned leader_if_fenced(struct sim_cluster *c)
{
    static const uint8_t key[] = { 0, 0, 0, NS };
    struct region_info info;
    for (unsigned i = 0; i < NODES; i++)
        if (region_info_at(node_regions(sim_cluster_node(c, i)), bytes_from(key, sizeof key),
                           &info) == ERR_OK &&
            info.leads && info.fenced)
            return i;
    return NODES;
}

/* While a region is merged into its left neighbour, the neighbour may already have taken over its keys, and accepted
 * newer assertions. So the region answers no reads until the merge is done. */
TEST(assertions_are_not_read_from_a_region_that_is_being_merged)
{
    struct sim_cluster *c = start(5);
    struct buf a = sign("s", "a"), message = { 0 };
    struct request *q = calloc(1, sizeof *q);
    struct prng prng;
    unsigned leader, fenced_ms = 0;
    CHECK(q != NULL);
    prng_seed(&prng, 5);
    (void)append_with_retries(c, 0, &a);
    /* splits at a key of namespace 1, so that the region of the assertions has a left neighbour */
    while (!replicas_split(c, wait_for_leader(c), &prng))
        sim_cluster_run(c, 100 * MS);
    sim_cluster_run(c, 2 * SECOND);
    /* asks for a merge each second, until the region of the assertions is fenced */
    for (unsigned i = 0; (leader = leader_if_fenced(c)) == NODES; i++, sim_cluster_run(c, MS))
        if (i % 1000 == 0)
            (void)replicas_merge(c, wait_for_leader(c), &prng);
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_SUBJECT, BYTES("s"));
    node_ask_assertions(sim_cluster_node(c, leader), NET_QUERY_ASSERTIONS, &message, on_response,
                        q);
    for (; leader_if_fenced(c) != NODES; fenced_ms++, sim_cluster_run(c, MS))
        CHECK(!q->done);
    CHECK(fenced_ms > 0);
    while (!q->done)
        sim_cluster_run(c, MS);
    CHECK(q->reply.len > a.len); /* the response contains the assertion */
    buf_free(&q->reply);
    free(q);
    buf_free(&a);
    sim_cluster_free(c);
}

/* ---- Queries by id ------------------------------------------------------------------------ */

/* The result of query_id(). */
struct id_result {
    unsigned found;   /* number of assertions */
    unsigned missing; /* number of shards that did not answer */
    uint64_t took;    /* ns */
};

/* Asks a node for the assertion in `record` by its id. */
static struct id_result query_id(struct sim_cluster *c, unsigned node, const struct buf *record)
{
    struct id_result ret = { 0 };
    struct assertion a;
    struct buf message = { 0 }, reply = { 0 };
    struct pb_field f;
    uint64_t begun = sim_cluster_now(c);
    CHECK_EQ(assertion_decode(buf_bytes(record), &a), ASSERTION_NONE);
    struct assertion_id id = assertion_id_of(a.content);
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_item(&message, QUERY_ID, bytes_from(id.bytes, sizeof id.bytes));
    CHECK(send_request(c, node, NET_QUERY_ASSERTIONS, &message, 60 * SECOND, &reply));
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
        ret.found += f.number == PAGE_ASSERTION;
        /* the numbers of the missing shards, with one byte each */
        ret.missing += f.number == PAGE_MISSING ? (unsigned)f.bytes.len : 0;
    }
    buf_free(&reply);
    ret.took = sim_cluster_now(c) - begun;
    return ret;
}

/* Asks a node for the assertions about a subject, and returns the status of the response. */
static struct net_status query_subject(struct sim_cluster *c, unsigned node, struct bytes subject)
{
    struct buf message = { 0 }, reply = { 0 };
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_SUBJECT, subject);
    CHECK(send_request(c, node, NET_QUERY_ASSERTIONS, &message, 60 * SECOND, &reply));
    struct net_status status = status_of(buf_bytes(&reply));
    buf_free(&reply);
    return status;
}

/* An id does not tell its shard, so all shards are asked. Once the assertion is found, the answer is complete, even if
 * other shards cannot be reached. */
TEST(assertion_is_found_by_its_id_while_other_shards_are_unreachable)
{
    enum { GATEWAY = NODES };
    struct sim_cluster *c = start_with_gateway(9, NODES, "assertion:8");
    struct buf reachable = { 0 }, unreachable = { 0 };
    /* `reachable` is an assertion in one of the shards 0 to 3, `unreachable` in one of the shards 4 to 7 */
    for (char name[] = "a"; reachable.len == 0 || unreachable.len == 0; name[0]++) {
        struct buf *one = slots_find((struct slots){ .buckets = BUCKETS }, BYTES(name)) < 4
                              ? &reachable
                              : &unreachable;
        buf_free(one);
        *one = sign(name, "x");
    }
    while (!split_at_bucket(c, 4))
        sim_cluster_run(c, 10 * MS);
    sim_cluster_run(c, 2 * SECOND);
    separate_leaders(c);
    unsigned cut_off = leader_of_bucket(c, 4);
    CHECK_EQ(append(c, GATEWAY, &reachable, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
    CHECK_EQ(append(c, GATEWAY, &unreachable, /* seen */ 0, 20 * SECOND).rc, ERR_OK);
    sim_cluster_cut_link(c, GATEWAY, cut_off);
    sim_cluster_cut_link(c, cut_off, GATEWAY);
    struct assertion a;
    CHECK_EQ(assertion_decode(buf_bytes(&unreachable), &a), ASSERTION_NONE);
    /* A query of an unreachable shard must fail with UNAVAILABLE. UNDETERMINED would be wrong: a query writes
     * nothing. */
    struct net_status status = query_subject(c, GATEWAY, a.subject);
    CHECK_EQ(status.code, ERR_UNAVAILABLE);
    CHECK(status.backoff_ms > 0);
    struct id_result found = query_id(c, GATEWAY, &reachable),
                     lost = query_id(c, GATEWAY, &unreachable);
    CHECK_EQ(found.found, 1);
    CHECK_EQ(found.missing, 0);
    CHECK(found.took < 4 * SECOND);
    CHECK_EQ(lost.found, 0);
    CHECK_EQ(lost.missing, 4);
    buf_free(&reachable), buf_free(&unreachable);
    sim_cluster_free(c);
}

/* ---- Rebuilding the indexes --------------------------------------------------------------- */

/* Deletes both index rows of an assertion through the log of its region, which no client can do. */
static void delete_index_rows(struct sim_cluster *c, const struct buf *record, uint64_t stamp)
{
    struct assertion a;
    CHECK_EQ(assertion_decode(buf_bytes(record), &a), ASSERTION_NONE);
    struct assertion_id id = assertion_id_of(a.content);
    for (int index = 0; index < ASSERTION_INDEXES; index++) {
        struct assertion_row_key key;
        struct buf body = { 0 };
        assertion_row_index((enum assertion_index)index,
                            slots_find((struct slots){ .buckets = BUCKETS }, a.subject), &a, stamp,
                            &id, &key);
        /* RawDeleteRequest: namespace_id 2, key 3 */
        pb_append_u64(&body, 2, NS);
        pb_append_bytes(&body, 3, bytes_from(key.data, key.len));
        write_to_region_1(c, COMMAND_RAW_DELETE, buf_bytes(&body));
        buf_free(&body);
    }
}

/* The result of the command assertion.reindex. */
struct reindexed_page {
    bool done;
    err_t rc;
    struct value *result;
};

static void page_done(void *user, err_t rc, const char *error, struct value *result)
{
    (void)error;
    *(struct reindexed_page *)user = (struct reindexed_page){ true, rc, result };
}

/* Rebuilds the indexes page by page, through random nodes. While a page is under way, a region is split or gets another
 * leader. Returns the number of assertions in all pages. */
static uint64_t reindex_while_regions_change(struct sim_cluster *c, struct prng *prng)
{
    struct value *last_result = NULL; /* the result of the page before */
    uint64_t assertions = 0;
    do {
        struct reindexed_page page = { 0 };
        struct value *arguments = value_new(VALUE_MAP);
        value_put_text(value_set(arguments, "namespace"), "tested");
        if (last_result != NULL)
            value_put_copy(value_set(arguments, "from"), value_get(last_result, "next"));
        value_free(last_result);
        if (prng_chance(prng, 2, 3))
            split_at_bucket(c, (uint16_t)prng_below(prng, BUCKETS));
        else
            change_any_region(c, replicas_transfer_leader, prng);
        sim_cluster_run(c, prng_below(prng, 3 * MS));
        script_call_node(node_scripts(sim_cluster_node(c, (unsigned)prng_below(prng, NODES))),
                         "test", "assertion.reindex", arguments, page_done, &page);
        while (!page.done)
            sim_cluster_run(c, MS);
        CHECK_EQ(page.rc, ERR_OK);
        assertions += value_get_u64(page.result, "assertions", 0);
        last_result = page.result;
    } while (value_get(last_result, "next") != NULL);
    value_free(last_result);
    return assertions;
}

/* Returns the number of assertions that a query by their predicate finds, up to 1000. */
static unsigned count_by_predicate(struct sim_cluster *c)
{
    struct buf message = { 0 }, reply = { 0 };
    struct pb_field f;
    unsigned n = 0;
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_PREDICATE, BYTES("is"));
    pb_append_u64(&message, QUERY_LIMIT, 1000);
    CHECK(send_request(c, /* node */ 0, NET_QUERY_ASSERTIONS, &message, 20 * SECOND, &reply));
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);)
        n += f.number == PAGE_ASSERTION;
    buf_free(&reply);
    return n;
}

/* Stores assertions, deletes their index rows, and checks that assertion.reindex brings the rows back.
 * `uncommitted_max`: the option region.uncommitted_max of all nodes. */
static void check_reindex(uint32_t uncommitted_max)
{
    /* Half of the assertions have one subject, so that their shard needs more than one page. */
    enum { ASSERTIONS = 600, ROUNDS = 5 };
    struct sim_cluster_config config = {
        .seed = 41, .nodes = NODES, .clients = 1, .scripts = true
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct prng prng;
    uint64_t last_stamp = 0, newest = 0;
    prng_seed(&prng, config.seed);
    for (unsigned i = 0; i < NODES; i++)
        sim_cluster_node_config(c, i)->region.uncommitted_max = uncommitted_max;
    start_nodes(c, "assertion:8");
    for (unsigned i = 0; i < ASSERTIONS; i++) {
        char text[16];
        snprintf(text, sizeof text, "%u", i);
        struct buf record = sign(i % 2 == 1 ? "frequent" : text, text);
        last_stamp = append_with_retries(c, i % NODES, &record).stamp;
        delete_index_rows(c, &record, last_stamp);
        buf_free(&record);
    }
    CHECK_EQ(count_by_subject(c, /* node */ 0, "frequent", &newest), 0);
    CHECK_EQ(count_by_predicate(c), 0);

    /* The first reindex restores all rows. The later ones run after more splits, and must not add any rows. */
    for (int round = 0; round < ROUNDS; round++) {
        CHECK_EQ(reindex_while_regions_change(c, &prng), ASSERTIONS);
        CHECK_EQ(count_by_subject(c, /* node */ 0, "frequent", &newest), ASSERTIONS / 2);
        CHECK_EQ(newest, last_stamp);
        CHECK_EQ(count_by_predicate(c), ASSERTIONS);
    }
    wait_until_equal(c);
    sim_cluster_free(c);
}

TEST(reindex_brings_lost_index_rows_back_with_the_same_stamps)
{
    check_reindex(/* uncommitted_max */ 65536);
}

TEST(reindex_works_with_a_low_limit_of_uncommitted_writes)
{
    check_reindex(/* uncommitted_max */ 100);
}

TEST_MAIN()
