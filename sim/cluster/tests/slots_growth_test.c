/* Namespaces whose shard keys must stay together grow beyond their buckets: the Lua policies split their regions
 * between slots, while regions are merged again, a store crashes, and reads go on. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/codec.h"
#include "model/late_slots.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/method.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/assertions_fixture.inc"

enum { STORES = 3, ROUNDS = 160, SHARD_KEYS = 40, ROW_BYTES = 2000, REGION_BYTES = 50000 };

struct growth {
    struct sim_cluster *c;
    struct prng prng;
    unsigned merges;
    struct node *node; /* whose regions check_region() gets */
    uint64_t region;   /* whose rows note_row() gets */
    unsigned regions, rows;
    uint64_t region_of[SHARD_KEYS];
};

static struct growth start(uint64_t seed, const char *mode)
{
    struct growth g = { .c = sim_cluster_new(&(struct sim_cluster_config){
                            .seed = seed, .nodes = STORES, .clients = 1, .scripts = true }) };
    prng_seed(&g.prng, seed);
    for (unsigned i = 0; i < STORES; i++)
        sim_cluster_node_config(g.c, i)->policy.params = (struct config_params){
            1, { { "split", "max_bytes", CONFIG_PARAM_NUMBER, .number = REGION_BYTES } }
        };
    start_nodes(g.c, mode);
    return g;
}

/* Lets time pass between two writes. Sometimes begins a merge, and once crashes a store. */
static void disturb(struct growth *g, unsigned round)
{
    if (round == ROUNDS / 2) {
        sim_cluster_crash(g->c, 0, SIM_CRASH_RANDOM, SECOND);
        sim_cluster_run(g->c, 10 * SECOND);
    }
    sim_cluster_run(g->c, 500 * MS);
    if (round % 10 == 9)
        g->merges += change_any_region(g->c, replicas_merge, &g->prng);
}

/* Every row of these tests has its shard key after a '#': in its key, or as the subject in an index row. */
static err_t note_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct growth *g = user;
    (void)version, (void)value;
    if (key.data[SLOTS_NUMBER_SIZE] == 'p') /* the index by predicate */
        return ERR_OK;
    const char *mark = memchr(key.data + SLOTS_NUMBER_SIZE, '#', key.len - SLOTS_NUMBER_SIZE);
    uint64_t *region = &g->region_of[(mark[1] - '0') * 10 + mark[2] - '0'];
    CHECK(*region == 0 || *region == g->region);
    *region = g->region;
    g->rows++;
    return ERR_OK;
}

static struct bytes without_namespace(struct bytes key)
{
    return key.len >= 4 && load_u32_be(key.data) == NS ? bytes_from(key.data + 4, key.len - 4)
                                                       : (struct bytes){ 0 };
}

static void check_region(void *user, const struct region_info *info)
{
    struct growth *g = user;
    struct storage_scan scan = { .ns = NS,
                                 .start = without_namespace(info->start),
                                 .end = without_namespace(info->end),
                                 .limit = UINT16_MAX,
                                 .limit_bytes = SIZE_MAX };
    struct buf next = { 0 };
    bool more;
    unsigned before = g->rows;
    if (!info->leads || (!info->end_unbounded && scan.end.len == 0))
        return;
    g->region = info->id;
    CHECK_EQ(storage_scan(node_storage(g->node), &scan, note_row, g, &more, &next, NULL), ERR_OK);
    g->regions += g->rows > before;
}

/* Checks that the namespace has as many regions as its size needs, and that each shard key is in only one. */
static void finish(struct growth *g, unsigned rows)
{
    for (unsigned i = 0; i < STORES; i++) {
        g->node = sim_cluster_node(g->c, i);
        region_each(node_regions(g->node), check_region, g);
    }
    CHECK_EQ(g->rows, rows);
    CHECK(g->regions >= ROUNDS * ROW_BYTES / REGION_BYTES);
    CHECK(g->merges > 2);
    sim_cluster_free(g->c);
}

/* ---- Assertions --------------------------------------------------------------------------- */

static const char *subject_of(unsigned round, char room[8])
{
    snprintf(room, 8, "#%02u", round % SHARD_KEYS);
    return room;
}

static struct buf record_of(unsigned round)
{
    char subject[8], object[ROW_BYTES];
    snprintf(object, sizeof object, "%0*u", ROW_BYTES - 1, round);
    return sign(subject_of(round, subject), object);
}

/* Sends a query, which all shards must answer. Appends the stamps of the results to `stamps`. Returns `next`. */
static struct buf query(struct growth *g, struct buf *message, struct buf *stamps)
{
    struct buf reply = { 0 }, next = { 0 };
    struct pb_field f, inner;
    pb_append_u64(message, QUERY_NAMESPACE, NS);
    CHECK(send_request(g->c, (unsigned)prng_below(&g->prng, STORES), NET_QUERY_ASSERTIONS, message,
                       20 * SECOND, &reply));
    CHECK_EQ(status_of(buf_bytes(&reply)).code, ERR_OK);
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
        CHECK(f.number != PAGE_MISSING);
        if (f.number == PAGE_NEXT)
            CHECK_EQ(buf_append(&next, f.bytes), ERR_OK);
        while (f.number == PAGE_ASSERTION && pb_next(&f.bytes, &inner))
            if (inner.number == STORED_HLC)
                CHECK_EQ(buf_append(stamps, bytes_from(&inner.value, sizeof inner.value)), ERR_OK);
    }
    buf_free(&reply);
    return next;
}

/* Checks that the pages of a query by predicate have these stamps, and that a query by id finds one of them. */
static void check_queries(struct growth *g, const uint64_t *stamps, unsigned count)
{
    struct buf message = { 0 }, found = { 0 }, next = { 0 };
    do {
        pb_append_bytes(&message, QUERY_PREDICATE, BYTES("is"));
        pb_append_u64(&message, QUERY_OLDEST_FIRST, true);
        pb_append_u64(&message, QUERY_LIMIT, 50);
        pb_append_bytes(&message, QUERY_AFTER, buf_bytes(&next));
        buf_free(&next);
        next = query(g, &message, &found);
    } while (next.len > 0);
    CHECK_BYTES(buf_bytes(&found), bytes_from(stamps, count * sizeof *stamps));

    unsigned round = (unsigned)prng_below(&g->prng, count);
    struct buf record = record_of(round);
    struct assertion a;
    CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_NONE);
    struct assertion_id id = assertion_id_of(a.content);
    pb_append_bytes(&message, QUERY_ID, bytes_from(id.bytes, sizeof id.bytes));
    buf_clear(&found);
    next = query(g, &message, &found);
    CHECK_BYTES(buf_bytes(&found), bytes_from(&stamps[round], sizeof *stamps));
    buf_free(&record);
    buf_free(&found);
}

static struct appended submit(struct growth *g, unsigned round, uint64_t seen)
{
    struct buf record = record_of(round);
    struct appended result;
    for (unsigned tries = 0;
         (result = append(g->c, tries % STORES, &record, seen, 20 * SECOND)).rc != ERR_OK; tries++)
        CHECK(tries < 100);
    buf_free(&record);
    return result;
}

static void fill_with_assertions(struct growth *g)
{
    uint64_t stamps[ROUNDS], newest;
    char subject[8];
    for (unsigned round = 0; round < ROUNDS; round++) {
        stamps[round] = submit(g, round, round > 0 ? stamps[round - 1] : 0).stamp;
        struct appended again = submit(g, round / 2, /* seen */ 0);
        CHECK(again.duplicate && again.stamp == stamps[round / 2]);
        disturb(g, round);
        if (round % 5 == 4)
            check_queries(g, stamps, round + 1);
    }
    sim_cluster_run(g->c, 90 * SECOND);
    check_queries(g, stamps, ROUNDS);
    for (unsigned i = 0; i < SHARD_KEYS; i++)
        CHECK_EQ(count_by_subject(g->c, i % STORES, subject_of(i, subject), &newest),
                 ROUNDS / SHARD_KEYS);
}

TEST(assertion_namespace_outgrows_its_only_shard)
{
    struct growth g = start(1, "assertion:1+7");
    fill_with_assertions(&g);
    finish(&g, ROUNDS);
}

static void count_region(void *user, const struct region_info *info)
{
    *(unsigned *)user += without_namespace(info->start).len > SLOTS_NUMBER_SIZE;
}

/* Returns how many regions begin inside a bucket. */
static unsigned count_cuts(struct growth *g)
{
    unsigned count = 0;
    region_each(node_regions(sim_cluster_node(g->c, 0)), count_region, &count);
    return count;
}

static void merge_all(struct growth *g)
{
    for (unsigned tries = 0; count_cuts(g) > 0; tries++) {
        CHECK(tries < 100);
        (void)change_any_region(g->c, replicas_merge, &g->prng);
        sim_cluster_run(g->c, SECOND);
    }
}

static void cut_at(struct growth *g, struct bytes key)
{
    for (unsigned tries = 0; !replicas_split_at(g->c, key); tries++) {
        CHECK(tries < 100);
        sim_cluster_run(g->c, SECOND);
    }
    sim_cluster_run(g->c, 3 * SECOND);
}

TEST(assertion_namespace_without_slots_outgrows_its_only_shard)
{
    struct growth g = start(4, "assertion:1");
    fill_with_assertions(&g);
    CHECK(count_cuts(&g) >= 4 && g.merges > 2);
    sim_cluster_free(g.c);
}

/* Every second record is new, so that only the leader's search finds the duplicates. */
TEST(an_assertion_is_stored_once_although_its_place_changes)
{
    enum { RECORDS = 600 }; /* more than one query for ids takes */
    struct growth g = { .c = start_cluster(5, STORES, /* clients */ 1, "assertion:1") };
    uint8_t room[LATE_SLOTS_KEY_SIZE];
    uint64_t newest;
    prng_seed(&g.prng, 5);
    for (unsigned round = 0, step = 8; step > 0; round++, step /= 2) {
        struct buf message = { 0 }, reply = { 0 };
        if (round % 2 == 1)
            cut_at(&g, late_slots_start(NS, SLOTS_BITS_MAX, 1, room));
        else
            merge_all(&g);
        pb_append_u64(&message, APPEND_NAMESPACE, NS);
        for (unsigned i = 0; i < RECORDS; i += step) {
            char subject[8], object[16];
            snprintf(object, sizeof object, "%u", i);
            struct buf record = sign(subject_of(i / 40, subject), object);
            pb_append_item(&message, APPEND_RECORD, buf_bytes(&record));
            buf_free(&record);
        }
        CHECK(
            send_request(g.c, round % STORES, NET_APPEND_ASSERTION, &message, 20 * SECOND, &reply));
        buf_free(&reply);
        for (unsigned i = 0; i < RECORDS / 40; i++) {
            char subject[8];
            CHECK_EQ(count_by_subject(g.c, i % STORES, subject_of(i, subject), &newest), 40 / step);
        }
    }
    sim_cluster_free(g.c);
}

/* Makes a node the leader of a key's region, and returns that region. */
static struct region_info lead_on(struct growth *g, struct bytes key, unsigned node)
{
    struct region_info info;
    for (unsigned tries = 0, leader;; tries++) {
        CHECK(tries < 100);
        sim_cluster_run(g->c, 30 * MS);
        if (!replicas_find_leader(g->c, key, &leader))
            continue;
        struct region_store *regions = node_regions(sim_cluster_node(g->c, leader));
        CHECK_EQ(region_info_at(regions, key, &info), ERR_OK);
        if (leader == node)
            return info;
        (void)!region_transfer(regions, info.id, node + 1, NULL);
    }
}

/* The answer "not in the base" is held back until the regions have merged, and the base has got the assertion. */
TEST(a_late_answer_of_the_base_does_not_store_an_assertion_twice)
{
    struct growth g = { .c = start_cluster(7, STORES, /* clients */ 1, "assertion:1") };
    uint8_t rooms[2][LATE_SLOTS_KEY_SIZE];
    struct bytes base = late_slots_start(NS, SLOTS_BITS_MAX, 0, rooms[0]);
    struct bytes slots = late_slots_start(NS, SLOTS_BITS_MAX, 1, rooms[1]);
    struct buf record = record_of(0), message = append_request(&record, /* seen */ 0);
    struct request first = { 0 };
    cut_at(&g, base);
    cut_at(&g, slots);
    lead_on(&g, base, 1);
    lead_on(&g, slots, 0);
    submit(&g, 1, /* seen */ 0); /* connects the two */
    sim_cluster_cut_link(g.c, 1, 0);
    node_ask_assertions(sim_cluster_node(g.c, 0), NET_APPEND_ASSERTION, &message, on_response,
                        &first);
    struct region_info left = lead_on(&g, base, 2), right = lead_on(&g, slots, 2);
    CHECK_EQ(region_merge(node_regions(sim_cluster_node(g.c, 2)), left.id,
                          (struct region_epoch){ left.conf_ver, left.version },
                          (struct region_epoch){ right.conf_ver, right.version }, NULL),
             ERR_OK);
    struct appended second = append(g.c, 2, &record, /* seen */ 0, SECOND);
    lead_on(&g, base, 0);
    CHECK(second.rc == ERR_OK && count_cuts(&g) == 0);
    CHECK(!first.done);
    sim_cluster_restore_links(g.c);
    sim_cluster_run(g.c, 10 * SECOND);
    CHECK_EQ(read_appended(buf_bytes(&first.reply)).stamp, second.stamp);
    buf_free(&first.reply);
    buf_free(&record);
    sim_cluster_free(g.c);
}

/* ---- Keys with a shard function ----------------------------------------------------------- */

enum { BATCH = 4 }; /* rows of a round */

static void op_done(struct sim_client_op *op)
{
    op->done = NULL;
}

/* Sends a request until it is done. */
static void ask(struct growth *g, struct sim_client_op *op)
{
    op->ns = NS;
    op->timeout_ns = 60 * SECOND;
    for (unsigned tries = 0; tries == 0 || op->outcome != SIM_CLIENT_DONE; tries++) {
        CHECK(tries < 10);
        op->done = op_done;
        sim_client_send(sim_cluster_client(g->c, 0), op);
        while (op->done != NULL)
            sim_cluster_run(g->c, MS);
    }
}

/* The shard key is at the end, so the keys of a shard key are not next to each other. */
static struct bytes key_of(unsigned row, char room[16])
{
    snprintf(room, 16, "%04u#%02u", row, row / BATCH % SHARD_KEYS);
    return BYTES(room);
}

static void check_scan(struct growth *g, unsigned rows, bool reverse)
{
    char key[16];
    unsigned count = 0;
    struct buf next = { 0 };
    struct sim_client_row row;
    struct sim_client_op op = { .kind = SIM_CLIENT_SCAN,
                                .key = BYTES("0"),
                                .end = BYTES("9"),
                                .count = 200,
                                .reverse = reverse };
    do {
        ask(g, &op);
        for (struct bytes in = buf_bytes(&op.result); sim_client_row(&in, &row); count++) {
            struct bytes expected = key_of(reverse ? rows - 1 - count : count, key);
            CHECK_BYTES(row.key, expected);
        }
        buf_free(&next);
        next = buf_take(&op.next);
        *(reverse ? &op.end : &op.key) = buf_bytes(&next);
    } while (op.more);
    CHECK_EQ(count, rows);
    buf_free(&next);
    buf_free(&op.result);
}

TEST(hash_namespace_with_a_shard_function_outgrows_its_buckets)
{
    static const uint8_t value[ROW_BYTES / BATCH];
    struct growth g = start(2, "hash:2+7\nreturn function(key) return key:sub(-2) end");
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct sim_client_command commands[BATCH];
        char keys[BATCH][16];
        for (unsigned i = 0; i < BATCH; i++)
            commands[i] = (struct sim_client_command){ .kind = SIM_CLIENT_PUT,
                                                       .ns = NS,
                                                       .key = key_of(round * BATCH + i, keys[i]),
                                                       .value = bytes_from(value, sizeof value) };
        struct sim_client_op op = { .kind = SIM_CLIENT_BATCH,
                                    .commands = commands,
                                    .count = BATCH };
        ask(&g, &op);
        buf_free(&op.result);
        disturb(&g, round);
        if (round % 10 == 9)
            check_scan(&g, (round + 1) * BATCH, /* reverse */ round % 20 == 19);
    }
    sim_cluster_run(g.c, 90 * SECOND);
    check_scan(&g, ROUNDS * BATCH, /* reverse */ false);
    finish(&g, ROUNDS * BATCH);
}

TEST(a_batch_of_one_shard_key_is_never_torn_by_a_cut_in_its_bucket)
{
    struct growth g = { .c = start_cluster(6, STORES, /* clients */ 1,
                                           "hash:1\nreturn function(key) return key:sub(-2) end") };
    struct sim_client_command commands[2 * BATCH];
    char keys[2 * BATCH][16];
    uint8_t room[32];
    prng_seed(&g.prng, 6);
    for (unsigned i = 0; i < 2 * BATCH; i++)
        commands[i] = (struct sim_client_command){ .kind = SIM_CLIENT_PUT,
                                                   .ns = NS,
                                                   .key = key_of(i, keys[i]) };
    struct sim_client_op op = { .kind = SIM_CLIENT_BATCH,
                                .ns = NS,
                                .commands = commands,
                                .count = 2 * BATCH,
                                .timeout_ns = 20 * SECOND,
                                .done = op_done };
    cut_at(&g, slots_encode_key(NS, 0, commands[1].key, room));
    sim_client_send(sim_cluster_client(g.c, 0), &op);
    while (op.done != NULL)
        sim_cluster_run(g.c, MS);
    CHECK_EQ(op.code, ERR_FAILED_PRECONDITION);
    check_scan(&g, 0, /* reverse */ false);

    merge_all(&g);
    cut_at(&g, slots_encode_key(NS, 0, commands[BATCH].key, room)); /* between the shard keys */
    ask(&g, &op);
    check_scan(&g, 2 * BATCH, /* reverse */ false);
    buf_free(&op.result);
    sim_cluster_free(g.c);
}

/* A page ends with the first run of keys that a region cuts off. */
TEST(a_slot_that_is_alone_in_its_region_supplies_more_than_its_share_of_a_page)
{
    enum { RUN = 30 };
    struct slots slots = { .buckets = 8, .bits = 7 };
    struct growth g = { .c = start_cluster(3, /* nodes */ 1, /* clients */ 1,
                                           "hash:8+7\nreturn function(key) return 'all' end") };
    for (unsigned i = 0; i < 2; i++) {
        uint8_t key[4 + SLOTS_NUMBER_SIZE], *at = key;
        put_u32_be(&at, NS);
        put_u16_be(&at, (uint16_t)(slots_find(slots, BYTES("all")) + i));
        CHECK(replicas_split_at(g.c, bytes_from(key, sizeof key)));
        sim_cluster_run(g.c, 2 * SECOND);
    }
    for (unsigned row = 0; row < RUN; row++) {
        char key[16];
        struct sim_client_op put = { .kind = SIM_CLIENT_PUT, .key = key_of(row, key) };
        ask(&g, &put);
        buf_free(&put.result);
    }
    struct sim_client_op scan = {
        .kind = SIM_CLIENT_SCAN, .key = BYTES("0"), .end = BYTES("9"), .count = 1000
    };
    struct sim_client_row row;
    unsigned count = 0;
    ask(&g, &scan);
    for (struct bytes in = buf_bytes(&scan.result); sim_client_row(&in, &row);)
        count++;
    CHECK_EQ(count, RUN);
    buf_free(&scan.result);
    buf_free(&scan.next);
    sim_cluster_free(g.c);
}

TEST_MAIN()
