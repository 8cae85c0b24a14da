/* Routing of requests in a fake cluster (fake_cluster.inc), whose regions split, merge, and change their peers and
 * leaders while the client works.
 *
 * The results must be the same as those of a map in memory. A request that names a region and its current epoch must
 * have only keys of that region. The fake cluster counts requests that break this rule as `misrouted`, and
 * fake_cluster_stop() fails if there are any. */
#include "testing/fake_cluster.inc"

#include "client/call.h"
#include "fields/kvrpc.h"

/* ---- Regions that change rarely ---- */

/* Writes a key such as "1:k07", which stands for the key "k07" in namespace 1. */
static void put_key(struct flotilla *db, const char *key, const char *value)
{
    struct flotilla_error e;
    if (flotilla_raw_put(db, (uint32_t)(key[0] - '0'), FLOTILLA_TEXT(key + 2), FLOTILLA_TEXT(value),
                         &e) != FLOTILLA_OK)
        fail_msg("put %s: %s", key, e.message);
}

/* Reads a key such as "1:k07", and compares its value. `want` "": the key is absent. */
static void check_value(struct flotilla *db, const char *key, const char *want)
{
    struct flotilla_error e;
    struct flotilla_value v;
    if (flotilla_get(db, (uint32_t)(key[0] - '0'), FLOTILLA_TEXT(key + 2), &v, &e) != FLOTILLA_OK)
        fail_msg("get %s: %s", key, e.message);
    CHECK_EQ(v.found, want[0] != '\0');
    if (v.found)
        CHECK_STR(v.data, want);
    flotilla_value_free(&v);
}

TEST(routing_asks_nothing_once_all_regions_are_cached)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    fake_cluster_split(t, "1:k20");
    fake_cluster_split(t, "1:k40");
    for (unsigned i = 0; i < 3; i++)
        t->regions[i].leader = i;
    struct flotilla *db = fake_cluster_connect(t);
    char key[16];
    unsigned refusals_before = 0, asked = 0;
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < KEYS; i++) {
            snprintf(key, sizeof key, "1:k%02u", i);
            put_key(db, key, "v");
        }
        pthread_mutex_lock(&t->lock);
        if (round > 1) { /* all regions are cached */
            CHECK_EQ(t->not_leader + t->epoch_not_match, refusals_before);
            CHECK_EQ(t->region_requests, asked);
        }
        refusals_before = t->not_leader + t->epoch_not_match;
        asked = t->region_requests;
        pthread_mutex_unlock(&t->lock);
    }
    CHECK(asked >= 1 && asked <= 3);
    for (int i = 0; i < SERVERS; i++)
        CHECK_EQ(atomic_load(&t->s[i].connections), 1);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_sends_a_request_near_a_key_to_its_leader)
{
    static const char *const keys[] = { "1:k10", "1:k30" };
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    fake_cluster_split(t, "1:k20");
    t->regions[0].leader = 1;
    t->regions[1].leader = 2;
    struct flotilla *db = fake_cluster_connect(t);
    for (unsigned i = 0; i < 6; i++)
        put_key(db, keys[i % 2], "v");
    unsigned refusals = t->not_leader;
    for (unsigned i = 0; i < 2; i++) {
        struct buf get = { 0 };
        pb_append_u64(&get, PB_KEY_REQUEST_NAMESPACE_ID, 1);
        pb_append_bytes(&get, PB_KEY_REQUEST_KEY, BYTES(keys[i] + 2));
        CHECK_EQ(flotilla_request_near(db, 1, FLOTILLA_TEXT(keys[i] + 2), NET_RAW_GET,
                                       flotilla_bytes(get.data, get.len), 0, NULL, NULL, NULL),
                 FLOTILLA_OK);
        buf_free(&get);
    }
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, 100);
    CHECK_EQ(t->not_leader, refusals);
    flotilla_close(db);
    fake_cluster_stop(t);
}

/* Adds a namespace to the handle's cache and marks it as eventual, as flotilla_namespace_find() does. */
static void cache_as_eventual(struct flotilla *db, uint32_t ns)
{
    struct client_name *n = calloc(1, sizeof *n);
    *n = (struct client_name){ .id = ns, .is_eventual = true };
    list_push_front(&db->names, &n->link);
}

/* Server 0 is the current server, and server 1 leads the region. Puts to an eventual namespace must stay with server 0;
 * the fake cluster counts them as `forwarded`. After server 0 has refused one, they must all go to the leader. */
TEST(routing_keeps_eventual_keys_at_the_current_server_while_it_has_a_replica)
{
    enum { PUTS = 10 };
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_FORWARDS);
    t->regions[0].leader = 1;
    struct flotilla *db = fake_cluster_connect(t);
    cache_as_eventual(db, 2);
    put_key(db, "2:k01", "a");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    for (int i = 0; i < PUTS; i++) {
        put_key(db, "2:k01", "a");
        put_key(db, "1:k01", "a"); /* a strong namespace, same region: goes to the leader */
    }
    pthread_mutex_lock(&t->lock);
    CHECK_EQ(t->forwarded, 1 + PUTS);
    t->forwards = false; /* like a store that has lost its replica */
    pthread_mutex_unlock(&t->lock);
    for (int i = 0; i < PUTS; i++)
        put_key(db, "2:k01", "b");
    CHECK_EQ(t->not_leader, 1);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_learns_a_split_from_one_refusal)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    put_key(db, "1:k01", "a");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    fake_cluster_split(t, "1:k30");
    put_key(db, "1:k50", "b");
    CHECK_EQ(t->epoch_not_match, 1);
    put_key(db, "1:k51", "b");
    CHECK_EQ(t->epoch_not_match, 1);
    check_value(db, "1:k50", "b");
    flotilla_close(db);
    fake_cluster_stop(t);
}

static void count_success(void *count, const struct flotilla_result *result)
{
    *(unsigned *)count += result->code == FLOTILLA_OK;
}

TEST(routing_repeats_all_writes_that_a_split_has_refused_without_a_pause)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_op put = { .kind = FLOTILLA_OP_RAW_PUT,
                               .ns = 1,
                               .key = FLOTILLA_TEXT("k50"),
                               .value = FLOTILLA_TEXT("v") };
    struct flotilla_error e;
    unsigned done = 0;
    put_key(db, "1:k01", "a");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    fake_cluster_split(t, "1:k30");
    for (int i = 0; i < 5; i++)
        CHECK_EQ(flotilla_submit(db, &put, count_success, &done, &e), FLOTILLA_OK);
    while (flotilla_pending(db) > 0) {
        flotilla_wait(db, 1);
        CHECK(list_empty(&db->delayed));
    }
    CHECK_EQ(done, 5);
    CHECK_EQ(t->epoch_not_match, 5);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_batch_goes_to_each_region_and_keeps_its_order)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla_error e;
    uint64_t version, previous_version = 0;
    fake_cluster_split(t, "1:k20");
    fake_cluster_split(t, "1:k40");
    fake_cluster_split(t, "2:");
    for (unsigned i = 0; i < 4; i++)
        t->regions[i].leader = i % 3;
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_batch *b = flotilla_batch_new();
    char key[16];
    for (unsigned i = 0; i < 100; i++) {
        snprintf(key, sizeof key, "k%02u", i * 7 % KEYS);
        CHECK_EQ(flotilla_batch_put(b, 1 + i % 2, FLOTILLA_TEXT(key), FLOTILLA_TEXT("v")),
                 FLOTILLA_OK);
    }
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    CHECK_EQ(t->batches, 4); /* one for each region */
    for (unsigned i = 0; i < 100; i++)
        CHECK_EQ(flotilla_batch_result(b, i, &version), FLOTILLA_OK);
    /* The writes to one region must be done in the order of the batch. The writes with an odd index are all in
     * namespace 2, which is one region, so their versions must grow. */
    for (unsigned i = 1; i < 100; i += 2) {
        CHECK_EQ(flotilla_batch_result(b, i, &version), FLOTILLA_OK);
        CHECK(version > previous_version);
        previous_version = version;
    }
    /* once more, now that all regions are cached */
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    CHECK_EQ(t->batches, 8);
    /* The client does not know these splits yet. Two of its four requests are refused, and it splits each into two. */
    fake_cluster_split(t, "1:k10");
    fake_cluster_split(t, "1:k50");
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    CHECK_EQ(t->batches, 14); /* 8 before, and one for each of the six regions */
    for (unsigned i = 0; i < 100; i++)
        CHECK_EQ(flotilla_batch_result(b, i, &version), FLOTILLA_OK);
    flotilla_batch_free(b);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_batch_that_has_begun_is_finished_by_a_throttled_region)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla_error e;
    fake_cluster_split(t, "1:k20");
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_batch *b = flotilla_batch_new();
    CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT("k10"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT("k30"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    t->throttled = 2;
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    flotilla_batch_free(b);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_batch_done_in_part_returns_each_result)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla_error e;
    fake_cluster_split(t, "1:k20");
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_batch *b = flotilla_batch_new();
    static const char *const keys[] = { "k30", "k10", "k31", "k11" };
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT(keys[i]), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    t->disk_full[0] = 2; /* region 2, which begins at "k20", refuses writes */
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "the disk is full");
    CHECK_CONTAINS(e.message, "a part of the batch was done");
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(flotilla_batch_result(b, i, NULL), i % 2 == 0 ? FLOTILLA_DISK_FULL : FLOTILLA_OK);
    t->disk_full[1] = 1; /* now region 1 refuses writes too */
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_DISK_FULL); /* nothing was done */
    for (size_t i = 0; i < 4; i++)
        CHECK_EQ(flotilla_batch_result(b, i, NULL), FLOTILLA_DISK_FULL);
    flotilla_batch_free(b);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_works_while_get_region_fails)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_FORWARDS);
    struct flotilla_error e;
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_batch *b = flotilla_batch_new();
    /* The client cannot learn who leads, so server 0 has to forward all ten batches and the get. */
    t->region_requests_fail = true;
    t->regions[0].leader = 2;
    for (int i = 0; i < 10; i++) {
        CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT("k01"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
        CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    }
    check_value(db, "1:k01", "v");
    CHECK_EQ(t->forwarded, 11);
    CHECK(t->region_requests >= 1 && t->region_requests < 11);
    t->region_requests_fail = false;
    /* A batch over two regions. The client sends no GetRegion requests for a while after one has failed, so it learns
     * the regions from the refusal. */
    fake_cluster_split(t, "1:k20");
    CHECK_EQ(flotilla_batch_put(b, 1, FLOTILLA_TEXT("k30"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    CHECK_EQ(t->batches, 12); /* 10 before, and one for each region */
    CHECK_EQ(t->epoch_not_match, 1);
    flotilla_batch_free(b);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_finds_the_new_leader_after_a_leader_has_died)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_FORWARDS);
    struct flotilla *db = fake_cluster_connect(t);
    t->regions[0].leader = 1;
    put_key(db, "1:k01", "v");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    put_key(db, "1:k01", "v");
    CHECK_EQ(t->forwarded, 1); /* the second request went to the leader itself */
    /* The leader dies. At first server 0 forwards the reads, but soon the client must send them to the new leader. */
    fake_stop(&t->s[1]);
    t->regions[0].leader = 2;
    for (int i = 0; i < 20; i++)
        check_value(db, "1:k01", "v");
    CHECK(t->forwarded <= 10);
    CHECK(atomic_load(&t->s[2].requests) >= 10);
    atomic_store(&t->s[1].stop, false);
    fake_start(&t->s[1]); /* fake_cluster_stop() expects that all servers are running */
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_goes_around_a_leader_that_only_the_client_cannot_reach)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_FORWARDS);
    t->redirects_routers = true;
    t->regions[0].leader = 1;
    fake_stop(&t->s[1]);
    struct flotilla *db = fake_cluster_connect(t);
    for (int i = 0; i < 20; i++) {
        put_key(db, "1:k01", "v");
        check_value(db, "1:k01", "v");
    }
    CHECK_EQ(t->forwarded, 40);
    atomic_store(&t->s[1].stop, false);
    fake_start(&t->s[1]); /* fake_cluster_stop() expects that all servers are running */
    flotilla_close(db);
    fake_cluster_stop(t);
}

/* A read that may be stale is first sent to the current server, which may have no replica of the region. */
TEST(routing_stale_read_follows_the_first_redirect)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    put_key(db, "1:k01", "v");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    /* Server 0 stays the current server, but refuses reads from now on. Each read must be refused only once. */
    t->regions[0].leader = 1;
    flotilla_set_staleness(db, 1000);
    for (unsigned i = 1; i <= 10; i++) {
        check_value(db, "1:k01", "v");
        CHECK_EQ(t->not_leader, i);
    }
    flotilla_close(db);
    fake_cluster_stop(t);
}

/* A store whose clock is wrong answers UNAVAILABLE, not NOT_LEADER, although another store leads its regions by now.
 * The client must forget the cached leader and find the new one. */
TEST(routing_leaves_a_leader_that_serves_nothing)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 1, FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    t->regions[0].leader = 1;
    put_key(db, "1:k01", "v");
    while (db->region_count == 0) /* waits for the response to GetRegion */
        flotilla_wait(db, 1);
    put_key(db, "1:k01", "v");
    /* Server 1, the cached leader, refuses everything from now on. */
    t->unavailable = &t->s[1];
    t->regions[0].leader = 2;
    flotilla_set_timeout(db, 2000);
    put_key(db, "1:k01", "w");
    check_value(db, "1:k01", "w");
    flotilla_close(db);
    fake_cluster_stop(t);
}

/* ---- Regions that change all the time ---- */

/* The expected value of each key: value[0][7] is that of "1:k07"; "": the key is absent. */
struct model {
    char value[3][KEYS][16];
};

/* Returns the model's value of a key such as "1:k07". */
static char *model_at(struct model *m, const char *key)
{
    return m->value[key[0] - '1'][(key[3] - '0') * 10 + key[4] - '0'];
}

static void page_arrived(void *user, const struct flotilla_result *r)
{
    if (r->code != FLOTILLA_OK)
        fail_msg("page: %s", r->message);
    *(bool *)user = true;
}

/* Called before each row. If the scan needs its next page, fetches it with flotilla_scan_submit() in half of the cases;
 * otherwise flotilla_scan_next() will fetch it. */
static void maybe_submit_page(struct flotilla *db, struct fake_cluster *t,
                              struct flotilla_scan *scan)
{
    struct flotilla_error e;
    struct flotilla_row row;
    bool arrived = false;
    if (flotilla_scan_ready(scan)) {
        CHECK_EQ(flotilla_scan_submit(scan, page_arrived, &arrived, &e),
                 FLOTILLA_FAILED_PRECONDITION);
        return;
    }
    if (prng_chance(&t->prng, 1, 2))
        return;
    CHECK_EQ(flotilla_scan_submit(scan, page_arrived, &arrived, &e), FLOTILLA_OK);
    CHECK(!flotilla_scan_next(scan, &row, &e));
    CHECK_EQ(e.code, FLOTILLA_FAILED_PRECONDITION); /* the page has not arrived yet */
    while (!arrived)
        flotilla_wait(db, -1);
    t->pages_submitted++;
}

/* Scans a random range and compares it with the model. Regions change meanwhile. */
static void scan_random_range(struct flotilla *db, struct fake_cluster *t, struct model *m,
                              uint32_t ns)
{
    struct flotilla_error e;
    struct flotilla_scan *scan;
    struct flotilla_row row;
    unsigned from = (unsigned)prng_below(&t->prng, KEYS),
             to = (unsigned)prng_range(&t->prng, from + 1, KEYS), expected_row = from;
    char start[8], end[8];
    snprintf(start, sizeof start, "k%02u", from);
    snprintf(end, sizeof end, "k%02u", to);
    struct flotilla_range range = { .start = FLOTILLA_TEXT(start), .end = FLOTILLA_TEXT(end) };
    if (to == KEYS)
        range.end = FLOTILLA_NONE;
    CHECK_EQ(flotilla_scan(db, ns, &range, &scan, &e), FLOTILLA_OK);
    while (maybe_submit_page(db, t, scan), flotilla_scan_next(scan, &row, &e)) {
        while (expected_row < to && m->value[ns - 1][expected_row][0] == '\0')
            expected_row++; /* skips absent keys */
        char key[8];
        snprintf(key, sizeof key, "k%02u", expected_row);
        CHECK_BYTES(bytes_from(row.key.data, row.key.len), BYTES(key));
        CHECK_BYTES(bytes_from(row.value.data, row.value.len),
                    BYTES(m->value[ns - 1][expected_row]));
        expected_row++;
        if (prng_chance(&t->prng, 1, 10))
            fake_cluster_change_something(t);
    }
    if (e.code != FLOTILLA_OK)
        fail_msg("scan: %s", e.message);
    /* All remaining keys of the range must be absent. */
    while (expected_row < to && m->value[ns - 1][expected_row][0] == '\0')
        expected_row++;
    CHECK_EQ(expected_row, to);
    flotilla_scan_close(scan);
}

/* Commits 1 to 40 random puts and deletes, and applies them to the model. `step` makes the values unique. */
static void commit_random_batch(struct flotilla *db, struct fake_cluster *t, struct model *m,
                                unsigned step)
{
    struct flotilla_error e;
    struct flotilla_batch *b = flotilla_batch_new();
    unsigned n = (unsigned)prng_range(&t->prng, 1, 40);
    for (unsigned i = 0; i < n; i++) {
        char key[16], value[16];
        random_key(&t->prng, key);
        uint32_t ns = (uint32_t)(key[0] - '0');
        if (prng_chance(&t->prng, 1, 4)) {
            CHECK_EQ(flotilla_batch_delete(b, ns, FLOTILLA_TEXT(key + 2)), FLOTILLA_OK);
            model_at(m, key)[0] = '\0';
        } else {
            snprintf(value, sizeof value, "%u.%u", step, i);
            CHECK_EQ(flotilla_batch_put(b, ns, FLOTILLA_TEXT(key + 2), FLOTILLA_TEXT(value)),
                     FLOTILLA_OK);
            snprintf(model_at(m, key), 16, "%s", value);
        }
    }
    if (flotilla_batch_commit(db, b, &e) != FLOTILLA_OK)
        fail_msg("batch: %s", e.message);
    for (unsigned i = 0; i < n; i++)
        CHECK_EQ(flotilla_batch_result(b, i, NULL), FLOTILLA_OK);
    flotilla_batch_free(b);
}

/* Runs random operations while regions split, merge and move, and compares the results with a model. `forwards`:
 * followers forward requests to the leader; else they refuse them. */
static void work_while_regions_change(uint64_t seed, bool forwards)
{
    struct fake_cluster *t =
        fake_cluster_start(seed, forwards ? FOLLOWER_FORWARDS : FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    struct model *m = calloc(1, sizeof *m);
    /* With some seeds responses get lost. These runs need exactly-once writes: a plain write whose response is lost
     * would end with UNDETERMINED. */
    t->loses_responses = seed % 7 == 0;
    flotilla_set_exactly_once(db, t->loses_responses);
    char key[16], value[16];
    for (unsigned i = 0; i < 400; i++) {
        for (uint64_t n = prng_below(&t->prng, 3); n > 0; n--)
            fake_cluster_change_something(t);
        random_key(&t->prng, key);
        switch (prng_below(&t->prng, 4)) {
        case 0:
            snprintf(value, sizeof value, "%u", i);
            put_key(db, key, value);
            snprintf(model_at(m, key), 16, "%s", value);
            break;
        case 1:
            check_value(db, key, model_at(m, key));
            break;
        case 2:
            commit_random_batch(db, t, m, i);
            break;
        default:
            scan_random_range(db, t, m, (uint32_t)(key[0] - '0'));
        }
    }
    /* If these cases did not occur, the test would prove nothing. */
    CHECK(t->epoch_not_match > 10 && t->region_requests > 0 && t->batches > 100 &&
          t->pages_submitted > 10);
    CHECK(forwards ? t->forwarded > 0 : t->not_leader > 10);
    CHECK(!t->loses_responses || t->lost > 10);
    free(m);
    flotilla_close(db);
    fake_cluster_stop(t);
}

TEST(routing_is_right_while_regions_change)
{
    for (uint64_t seed = 1; seed <= 20; seed++) {
        print_message("seed %u\n", (unsigned)seed);
        work_while_regions_change(seed, /* forwards */ seed % 2 == 0);
    }
}

struct results {
    unsigned done, failed;
};

static void count_result(void *user, const struct flotilla_result *r)
{
    struct results *results = user;
    results->done++;
    if (r->code != FLOTILLA_OK) {
        results->failed++;
        print_message("%d: %s\n", r->code, r->message);
    }
}

TEST(routing_many_in_flight_while_regions_change)
{
    enum { N = 3000, BATCHES = 8 };
    struct fake_cluster *t = fake_cluster_start(/* seed */ 77, FOLLOWER_REFUSES);
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_error e;
    struct results results = { 0 };
    struct flotilla_batch *batches[BATCHES];
    char key[16];
    for (int i = 0; i < BATCHES; i++) {
        batches[i] = flotilla_batch_new();
        for (int k = 0; k < 100; k++) {
            random_key(&t->prng, key);
            CHECK_EQ(flotilla_batch_put(batches[i], (uint32_t)(key[0] - '0'),
                                        FLOTILLA_TEXT(key + 2), FLOTILLA_TEXT("v")),
                     FLOTILLA_OK);
        }
        struct flotilla_op op = { .kind = FLOTILLA_OP_BATCH, .batch = batches[i] };
        CHECK_EQ(flotilla_submit(db, &op, count_result, &results, &e), FLOTILLA_OK);
    }
    for (int i = 0; i < N; i++) {
        random_key(&t->prng, key);
        struct flotilla_op op = { .kind = i % 3 == 0 ? FLOTILLA_OP_GET : FLOTILLA_OP_RAW_PUT,
                                  .ns = (uint32_t)(key[0] - '0'),
                                  .key = FLOTILLA_TEXT(key + 2),
                                  .value = FLOTILLA_TEXT("v") };
        CHECK_EQ(flotilla_submit(db, &op, count_result, &results, &e), FLOTILLA_OK);
        if (i % 20 == 0) {
            flotilla_wait(db, 1);
            fake_cluster_change_something(t);
        }
    }
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    CHECK_EQ(results.done, N + BATCHES);
    CHECK_EQ(results.failed, 0);
    for (int i = 0; i < BATCHES; i++)
        flotilla_batch_free(batches[i]);
    flotilla_close(db);
    fake_cluster_stop(t);
}

/* The handle is closed while a batch waits for GetRegion, and then while a batch is split into parts. Each time the
 * callback of the batch must be called once, with an error. */
TEST(routing_close_ends_batch_parts_and_region_requests)
{
    struct fake_cluster *t = fake_cluster_start(/* seed */ 5, FOLLOWER_REFUSES);
    struct flotilla_error e;
    struct results results = { 0 };
    struct flotilla *db = fake_cluster_connect(t);
    struct flotilla_batch *b = flotilla_batch_new();
    fake_cluster_split(t, "1:k30");
    for (int i = 0; i < 2; i++) {
        CHECK_EQ(
            flotilla_batch_put(b, 1, FLOTILLA_TEXT(i == 0 ? "k01" : "k50"), FLOTILLA_TEXT("v")),
            FLOTILLA_OK);
    }
    struct flotilla_op op = { .kind = FLOTILLA_OP_BATCH, .batch = b };
    /* the batch waits until the region of its first key is known */
    CHECK_EQ(flotilla_submit(db, &op, count_result, &results, &e), FLOTILLA_OK);
    flotilla_close(db);
    CHECK_EQ(results.done, 1);
    db = fake_cluster_connect(t);
    CHECK_EQ(flotilla_batch_commit(db, b, &e), FLOTILLA_OK);
    /* the batch is sent in parts, because all its regions are cached now */
    CHECK_EQ(flotilla_submit(db, &op, count_result, &results, &e), FLOTILLA_OK);
    flotilla_close(db);
    CHECK_EQ(results.done, 2);
    CHECK_EQ(results.failed, 2);
    flotilla_batch_free(b);
    fake_cluster_stop(t);
}

TEST_MAIN()
