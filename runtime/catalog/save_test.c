/* Saves: the order of checks, what is written, and races between savers. */
#include "testing/catalog_fixture.h"

#include "base/prng.h"

enum { WRONG_VERSION = 99 }; /* no catalog of these tests has it */

static struct route three_routes[3];

static void reset_three_routes(void)
{
    three_routes[0] = catalog_fixture_route(1, "", "c", 1);
    three_routes[1] = catalog_fixture_route(2, "c", "m", 2);
    three_routes[2] = catalog_fixture_route(3, "m", NULL, 3);
}

/* Returns a catalog whose version 1 has `three_routes`. */
static struct catalog_fixture *catalog_with_three_routes(void)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct err e = { 0 };
    reset_three_routes();
    CHECK_OK(catalog_save(&r->catalog, 0, three_routes, 3, NULL, &e), e);
    return r;
}

/* Checks that a save returns the error `want` and writes nothing. `expected` is the version that the save expects. */
static void check_refused(struct catalog_fixture *r, uint64_t expected, const struct route *routes,
                          size_t count, err_t want)
{
    struct catalog_snapshot s = { .read_ts = 77 };
    struct err e = { 0 };
    uint64_t before = catalog_fixture_now(r);
    unsigned applies = r->applies;
    CHECK_EQ(catalog_save(&r->catalog, expected, routes, count, &s, &e), want);
    CHECK_CONTAINS(e.msg, catalog_error_text(want));
    CHECK_EQ(s.read_ts, 77);
    CHECK_EQ(catalog_fixture_now(r), before);
    CHECK_EQ(r->applies, applies);
}

static struct catalog_snapshot snapshot_of(struct catalog_fixture *r)
{
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    return s;
}

TEST(a_save_returns_the_new_catalog)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct catalog_snapshot s;
    struct err e = { 0 };
    uint8_t start[] = "c";
    reset_three_routes();
    struct route routes[] = { three_routes[2], three_routes[1], three_routes[0] };
    routes[1].start = bytes_from(start, 1);
    routes[1].load = 99; /* loads belong to a catalog engine and are not saved */
    CHECK_OK(catalog_save(&r->catalog, 0, routes, 3, &s, &e), e);
    start[0] = 'X'; /* the result has copies of the keys */
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.read_ts, 0);
    CHECK_EQ(s.routes.count, 3);
    for (unsigned i = 0; i < 3; i++)
        CHECK(catalog_fixture_same(&s.routes.items[i], &three_routes[i]));
    struct catalog_snapshot stored = snapshot_of(r);
    CHECK_EQ(stored.routes.count, 3);
    CHECK(memcmp(&stored.identity, &s.identity, sizeof s.identity) == 0);
    CHECK(stored.read_ts > 0);
    catalog_snapshot_free(&stored);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

TEST(versions_grow_by_exactly_one)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    for (uint64_t v = 1; v < 5; v++) {
        struct catalog_snapshot s;
        struct err e = { 0 };
        CHECK_OK(catalog_save(&r->catalog, v, three_routes, 3, &s, &e), e);
        CHECK_EQ(s.identity.version, v + 1);
        catalog_snapshot_free(&s);
    }
    catalog_fixture_free(r);
}

/* ---- The order of checks ---- */

TEST(a_save_with_an_outdated_version_is_refused)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    check_refused(r, 0, three_routes, 3, ERR_CATALOG_VERSION_MISMATCH);
    check_refused(r, 2, three_routes, 3, ERR_CATALOG_VERSION_MISMATCH);
    check_refused(r, UINT64_MAX, three_routes, 3, ERR_CATALOG_VERSION_MISMATCH);
    catalog_fixture_free(r);
}

TEST(routes_are_checked_before_the_version)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct route bad = catalog_fixture_route(0, "a", "b", 1);
    check_refused(r, WRONG_VERSION, &bad, 1, ERR_CATALOG_ROUTE_ID_REQUIRED);
    bad = catalog_fixture_route(1, "a", "b", 0);
    check_refused(r, WRONG_VERSION, &bad, 1, ERR_CATALOG_GROUP_ID_REQUIRED);
    bad = catalog_fixture_route(1, "a", "b", 1);
    bad.state = (enum route_state)4;
    check_refused(r, WRONG_VERSION, &bad, 1, ERR_CATALOG_INVALID_ROUTE_STATE);
    bad = catalog_fixture_route(1, "b", "b", 1);
    check_refused(r, WRONG_VERSION, &bad, 1, ERR_CATALOG_INVALID_ROUTE_RANGE);
    catalog_fixture_free(r);
}

TEST(routes_are_checked_in_the_order_given)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct route twice_then_bad[] = { three_routes[0], three_routes[0],
                                      catalog_fixture_route(0, "x", "y", 1) };
    check_refused(r, 1, twice_then_bad, 3, ERR_CATALOG_DUPLICATE_ROUTE_ID);
    struct route bad_then_twice[] = { three_routes[0], catalog_fixture_route(0, "x", "y", 1),
                                      three_routes[0] };
    check_refused(r, 1, bad_then_twice, 3, ERR_CATALOG_ROUTE_ID_REQUIRED);
    /* all fields are invalid, and are corrected one after the other */
    struct route all_invalid = { .id = 0, .group_id = 0, .state = (enum route_state)9 };
    check_refused(r, 1, &all_invalid, 1, ERR_CATALOG_ROUTE_ID_REQUIRED);
    all_invalid.id = 1;
    check_refused(r, 1, &all_invalid, 1, ERR_CATALOG_GROUP_ID_REQUIRED);
    all_invalid.group_id = 1;
    check_refused(r, 1, &all_invalid, 1, ERR_CATALOG_INVALID_ROUTE_STATE);
    all_invalid.state = ROUTE_ACTIVE;
    check_refused(r, 1, &all_invalid, 1, ERR_CATALOG_INVALID_ROUTE_RANGE);
    catalog_fixture_free(r);
}

TEST(a_save_with_a_duplicate_id_is_refused)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route twice[] = { catalog_fixture_route(4, "a", "b", 1),
                             catalog_fixture_route(5, "b", "c", 1),
                             catalog_fixture_route(4, "c", "d", 1) };
    check_refused(r, 0, twice, 3, ERR_CATALOG_DUPLICATE_ROUTE_ID);
    catalog_fixture_free(r);
}

TEST(d57_overlaps_are_refused_before_anything_is_written)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct route overlap[] = { catalog_fixture_route(1, "m", "z", 1),
                               catalog_fixture_route(2, "a", "n", 1) };
    check_refused(r, 1, overlap, 2, ERR_ENGINE_SNAPSHOT_ROUTE_OVERLAP);
    struct route same_start[] = { catalog_fixture_route(1, "a", "b", 1),
                                  catalog_fixture_route(2, "a", "c", 1) };
    check_refused(r, 1, same_start, 2, ERR_ENGINE_SNAPSHOT_ROUTE_ORDER);
    struct route unbounded[] = { catalog_fixture_route(1, "a", NULL, 1),
                                 catalog_fixture_route(2, "b", "c", 1) };
    check_refused(r, 1, unbounded, 2, ERR_ENGINE_SNAPSHOT_ROUTE_ORDER);
    catalog_fixture_free(r);
}

TEST(d57_errors_are_reported_in_a_fixed_order)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct route twice_and_overlap[] = { catalog_fixture_route(1, "a", "m", 1),
                                         catalog_fixture_route(1, "b", "z", 1) };
    check_refused(r, 1, twice_and_overlap, 2, ERR_CATALOG_DUPLICATE_ROUTE_ID);
    struct route overlap[] = { catalog_fixture_route(1, "a", "m", 1),
                               catalog_fixture_route(2, "b", "z", 1) };
    check_refused(r, WRONG_VERSION, overlap, 2, ERR_ENGINE_SNAPSHOT_ROUTE_OVERLAP);
    catalog_fixture_free(r);
}

TEST(d57_gaps_between_routes_are_allowed)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct err e = { 0 };
    struct route gaps[] = { catalog_fixture_route(1, "b", "c", 1),
                            catalog_fixture_route(2, "x", "y", 1) };
    CHECK_OK(catalog_save(&r->catalog, 0, gaps, 2, NULL, &e), e);
    /* a catalog may have no routes at all */
    CHECK_OK(catalog_save(&r->catalog, 1, NULL, 0, NULL, &e), e);
    struct catalog_snapshot s = snapshot_of(r);
    CHECK_EQ(s.identity.version, 2);
    CHECK_EQ(s.routes.count, 0);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

TEST(d60_an_empty_end_key_is_not_saved)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route empty_end = catalog_fixture_route(1, "", "", 1);
    check_refused(r, 0, &empty_end, 1, ERR_CATALOG_INVALID_ROUTE_RANGE);
    struct route all = catalog_fixture_route(1, "", NULL, 1);
    struct err e = { 0 };
    CHECK_OK(catalog_save(&r->catalog, 0, &all, 1, NULL, &e), e);
    struct catalog_snapshot s = snapshot_of(r);
    CHECK(s.routes.items[0].end_unbounded);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

/* ---- Overflows ---- */

/* Writes a version row and an identity row directly to the store: a catalog with this version, but without routes. */
static void write_version(struct catalog_fixture *r, uint64_t version)
{
    uint8_t number[RECORD_NUMBER_SIZE], encoded[RECORD_IDENTITY_SIZE];
    struct catalog_identity identity = { .version = version, .hash = catalog_hash_empty() };
    record_version_encode(version, number);
    record_identity_encode(&identity, encoded);
    struct mvcc_mutation rows[] = {
        { .key = record_version_key(), .value = bytes_from(number, sizeof number) },
        { .key = record_identity_key(), .value = bytes_from(encoded, sizeof encoded) },
    };
    struct mvcc_batch b = { .mutations = rows, .count = 2, .start_ts = catalog_fixture_now(r) };
    CHECK_EQ(mvcc_mem_apply(r->mem, &b, NULL, NULL), ERR_OK);
}

TEST(the_last_version_has_no_successor)
{
    struct catalog_fixture *r = catalog_fixture_new();
    reset_three_routes();
    write_version(r, UINT64_MAX);
    check_refused(r, UINT64_MAX, three_routes, 3, ERR_CATALOG_VERSION_OVERFLOW);
    check_refused(r, UINT64_MAX - 1, three_routes, 3, ERR_CATALOG_VERSION_MISMATCH);
    catalog_fixture_free(r);
}

/* Commits a row at the greatest timestamp, so that no save can have a later one. */
static void commit_at_last_timestamp(void *user)
{
    struct catalog_fixture *r = user;
    struct bytes x = BYTES("x");
    struct mvcc_mutation m = { .key = BYTES("k"), .value = x };
    struct mvcc_batch b = { .mutations = &m, .count = 1, .commit_ts = UINT64_MAX };
    b.start_ts = catalog_fixture_now(r);
    CHECK_EQ(mvcc_mem_apply(r->mem, &b, NULL, NULL), ERR_OK);
}

TEST(the_last_timestamp_has_no_successor)
{
    struct catalog_fixture *r = catalog_fixture_new();
    reset_three_routes();
    commit_at_last_timestamp(r);
    check_refused(r, 0, three_routes, 3, ERR_CATALOG_VERSION_OVERFLOW);
    /* a wrong version is reported before the overflow */
    check_refused(r, /* expected */ 1, three_routes, 3, ERR_CATALOG_VERSION_MISMATCH);
    catalog_fixture_free(r);
}

TEST(another_write_may_take_the_last_timestamp_while_planning)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct err e = { 0 };
    reset_three_routes();
    /* Another write commits at UINT64_MAX while the save reads the routes. The save must fail without writing. */
    r->before_scan = commit_at_last_timestamp;
    r->user = r;
    CHECK_EQ(catalog_save(&r->catalog, 0, three_routes, 3, NULL, &e), ERR_CATALOG_VERSION_OVERFLOW);
    CHECK_EQ(r->applies, 0);
    catalog_fixture_free(r);
    /* Now the other write commits after the plan is made and before it is written. The store refuses the batch. */
    r = catalog_fixture_new();
    r->before_apply = commit_at_last_timestamp;
    r->user = r;
    CHECK_EQ(catalog_save(&r->catalog, 0, three_routes, 3, NULL, &e), ERR_CATALOG_VERSION_OVERFLOW);
    CHECK_CONTAINS(e.msg, "catalog version overflow");
    catalog_fixture_free(r);
}

TEST(an_id_without_successor_cannot_be_saved)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route last = catalog_fixture_route(UINT64_MAX, "a", "b", 1);
    check_refused(r, 0, &last, 1, ERR_CATALOG_ROUTE_ID_OVERFLOW);
    catalog_fixture_free(r);
}

/* ---- What is written ---- */

static const struct mvcc_mutation *find_mutation(const struct mvcc_batch *b, struct bytes key)
{
    for (size_t i = 0; i < b->count; i++) {
        if (bytes_equal(b->mutations[i].key, key))
            return &b->mutations[i];
    }
    return NULL;
}

/* Returns the mutation that writes or removes the row of a route; NULL: the batch does not change this row. */
static const struct mvcc_mutation *find_route_mutation(const struct mvcc_batch *b, uint64_t id)
{
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(id, key);
    return find_mutation(b, bytes_from(key, sizeof key));
}

TEST(unchanged_rows_are_not_rewritten)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct catalog_plan p;
    struct err e = { 0 };
    struct route next[] = { three_routes[0], three_routes[1],
                            catalog_fixture_route(4, "m", NULL, 3) };
    next[1].group_id = 9; /* route 1 is unchanged, 2 is changed, 3 is removed, 4 is new */
    CHECK_OK(catalog_plan(&r->catalog, 1, next, 3, &p, &e), e);
    /* the rows of routes 2, 3 and 4, and those of the version, the next route id and the identity */
    CHECK_EQ(p.batch.count, 3 + 3);
    CHECK(find_route_mutation(&p.batch, 1) == NULL);
    CHECK(!find_route_mutation(&p.batch, 2)->remove);
    CHECK(find_route_mutation(&p.batch, 3)->remove);
    CHECK(!find_route_mutation(&p.batch, 4)->remove);
    /* version 2 and next route id 5, each as a codec byte of 1 and a big-endian number */
    CHECK_BYTES(find_mutation(&p.batch, record_version_key())->value,
                bytes_from("\1\0\0\0\0\0\0\0\2", 9));
    CHECK_BYTES(find_mutation(&p.batch, record_next_route_id_key())->value,
                bytes_from("\1\0\0\0\0\0\0\0\5", 9));
    CHECK_EQ(p.delta.identity.version, 2);
    CHECK_EQ(p.delta.removed_count, 1);
    CHECK_EQ(p.delta.removed[0], 3);
    CHECK_EQ(p.delta.put_count, 2);
    CHECK_EQ(p.delta.put[0].id, 2);
    CHECK_EQ(p.delta.put[1].id, 4);
    catalog_plan_free(&p);
    catalog_plan_free(&p);
    catalog_plan_free(NULL);
    catalog_fixture_free(r);
}

TEST(a_change_of_any_field_is_saved)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct route changed[6];
    for (unsigned i = 0; i < 6; i++)
        changed[i] = three_routes[1];
    changed[0].group_id++;
    changed[1].parent_id++;
    changed[2].state = ROUTE_WRITE_FENCED;
    changed[3].start = BYTES("d");
    changed[4].end = BYTES("k");
    changed[5].end = (struct bytes){ 0 };
    changed[5].end_unbounded = true;
    for (unsigned i = 0; i < 6; i++) {
        struct catalog_plan p;
        struct err e = { 0 };
        struct route routes[] = { three_routes[0], changed[i] };
        CHECK_OK(catalog_plan(&r->catalog, 1, routes, 2, &p, &e), e);
        CHECK(find_route_mutation(&p.batch, 2) != NULL &&
              !find_route_mutation(&p.batch, 2)->remove);
        CHECK(find_route_mutation(&p.batch, 1) == NULL);
        catalog_plan_free(&p);
    }
    catalog_fixture_free(r);
}

TEST(unchanged_rows_keep_their_commit_timestamp)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct err e = { 0 };
    uint64_t first = catalog_fixture_now(r);
    three_routes[1].group_id = 9;
    CHECK_OK(catalog_save(&r->catalog, 1, three_routes, 3, NULL, &e), e);
    /* Of the three routes, the second save has written only row 2. So a transaction that began at `first`, before that
     * save, may still write rows 1 and 3, but not row 2. */
    for (uint64_t id = 1; id <= 3; id++) {
        uint8_t key[RECORD_ROUTE_KEY_SIZE];
        record_route_key(id, key);
        struct mvcc_mutation m = { .key = bytes_from(key, sizeof key), .remove = true };
        struct mvcc_batch b = { .mutations = &m, .count = 1, .start_ts = first };
        CHECK_EQ(mvcc_mem_apply(r->mem, &b, NULL, NULL), id == 2 ? ERR_CONFLICT : ERR_OK);
    }
    catalog_fixture_free(r);
}

TEST(d61_ids_are_never_reused)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct err e = { 0 };
    uint64_t next = 0;
    struct route high = catalog_fixture_route(100, "a", "b", 1),
                 low = catalog_fixture_route(3, "a", "b", 1);
    CHECK_OK(catalog_save(&r->catalog, 0, &high, 1, NULL, &e), e);
    CHECK_OK(catalog_save(&r->catalog, 1, &low, 1, NULL, &e), e); /* removes route 100 */
    CHECK_OK(catalog_next_route_id(&r->catalog, &next, &e), e);
    CHECK_EQ(next, 101);
    CHECK_OK(catalog_save(&r->catalog, 2, NULL, 0, NULL, &e), e);
    CHECK_OK(catalog_next_route_id(&r->catalog, &next, &e), e);
    CHECK_EQ(next, 101);
    catalog_fixture_free(r);
}

TEST(the_next_id_is_above_all_stored_and_new_ids)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct err e = { 0 };
    uint64_t next = 0;
    struct route stored = catalog_fixture_route(50, "a", "b", 1);
    struct buf record = { 0 };
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(50, key);
    CHECK_EQ(route_encode(&stored, &record, NULL), ERR_OK);
    struct bytes value = buf_bytes(&record);
    /* the store has a route, but no row with the next route id */
    catalog_fixture_write(r->mem, bytes_from(key, sizeof key), &value);
    reset_three_routes();
    CHECK_OK(catalog_save(&r->catalog, 0, three_routes, 3, NULL, &e), e);
    CHECK_OK(catalog_next_route_id(&r->catalog, &next, &e), e);
    CHECK_EQ(next, 51);
    buf_free(&record);
    catalog_fixture_free(r);
}

/* ---- Races ---- */

/* Hook: another process saves version 2. */
static void save_as_other(void *user)
{
    struct catalog_fixture *r = user;
    struct catalog other = { .store = &r->inner };
    struct route route = catalog_fixture_route(8, "q", "r", 8);
    CHECK_EQ(catalog_save(&other, 1, &route, 1, NULL, NULL), ERR_OK);
}

TEST(the_second_of_two_concurrent_saves_gets_a_version_mismatch)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct catalog_snapshot s = { .read_ts = 77 };
    struct err e = { 0 };
    r->before_apply = save_as_other;
    r->user = r;
    CHECK_EQ(catalog_save(&r->catalog, 1, three_routes, 3, &s, &e), ERR_CATALOG_VERSION_MISMATCH);
    CHECK_CONTAINS(e.msg, "catalog version mismatch");
    CHECK_EQ(s.read_ts, 77);
    struct catalog_snapshot stored = snapshot_of(r);
    CHECK_EQ(stored.identity.version, 2);
    CHECK_EQ(stored.routes.count, 1);
    CHECK_EQ(stored.routes.items[0].id, 8);
    catalog_snapshot_free(&stored);
    catalog_fixture_free(r);
}

static void write_unrelated(void *user)
{
    struct catalog_fixture *r = user;
    struct bytes x = BYTES("x");
    for (unsigned i = 0; i < 5; i++)
        catalog_fixture_write(r->mem, BYTES("unrelated"), &x);
}

TEST(unrelated_writes_between_planning_and_writing_do_no_harm)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct err e = { 0 };
    r->before_scan = write_unrelated;
    r->user = r;
    CHECK_OK(catalog_save(&r->catalog, 1, three_routes, 2, NULL, &e), e);
    r->before_apply = write_unrelated;
    CHECK_OK(catalog_save(&r->catalog, 2, three_routes, 1, NULL, &e), e);
    struct catalog_snapshot s = snapshot_of(r);
    CHECK_EQ(s.identity.version, 3);
    CHECK_EQ(s.routes.count, 1);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

TEST(a_save_commits_after_its_read_and_after_all_other_commits)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct catalog_plan p;
    struct err e = { 0 };
    uint64_t read_ts = catalog_fixture_now(r);
    CHECK_OK(catalog_plan(&r->catalog, 1, three_routes, 2, &p, &e), e);
    CHECK_EQ(p.batch.start_ts, read_ts);
    CHECK_EQ(p.batch.commit_ts, read_ts + 1);
    catalog_plan_free(&p);
    /* again, with other commits while the save reads the routes */
    r->before_scan = write_unrelated;
    r->user = r;
    CHECK_OK(catalog_plan(&r->catalog, 1, three_routes, 2, &p, &e), e);
    CHECK_EQ(p.batch.start_ts, read_ts);
    CHECK_EQ(p.batch.commit_ts, catalog_fixture_now(r) + 1);
    catalog_plan_free(&p);
    catalog_fixture_free(r);
}

/* ---- Plans that are written through a log ---- */

TEST(a_plan_applied_from_a_log_gives_every_replica_the_same_catalog)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct catalog_fixture *other = catalog_with_three_routes();
    struct mvcc_mem *replica = other->mem;
    struct buf entry = { 0 };
    struct catalog_plan p;
    struct mvcc_batch b;
    struct arena arena;
    struct err e = { 0 };
    arena_init(&arena, SIZE_MAX, NULL, 0);
    CHECK_OK(catalog_plan(&r->catalog, 1, three_routes, 1, &p, &e), e);
    CHECK_OK(mvcc_batch_encode(&p.batch, &entry, &e), e);
    CHECK_OK(mvcc_batch_decode(buf_bytes(&entry), &arena, &b, &e), e);
    CHECK_EQ(catalog_write_error(&p, mvcc_mem_apply(r->mem, &b, NULL, NULL), &e), ERR_OK);
    CHECK_EQ(catalog_write_error(&p, mvcc_mem_apply(replica, &b, NULL, NULL), &e), ERR_OK);
    /* a replica refuses to apply the same entry again */
    CHECK_EQ(catalog_write_error(&p, mvcc_mem_apply(replica, &b, NULL, &e), &e),
             ERR_CATALOG_VERSION_MISMATCH);
    struct mvcc replica_store = mvcc_mem_interface(replica);
    struct catalog replica_catalog = { .store = &replica_store };
    struct catalog_snapshot s;
    CHECK_OK(catalog_snapshot(&replica_catalog, &s, &e), e);
    CHECK_EQ(s.routes.count, 1);
    CHECK(memcmp(&s.identity, &p.identity, sizeof s.identity) == 0);
    catalog_snapshot_free(&s);
    catalog_plan_free(&p);
    arena_free(&arena);
    buf_free(&entry);
    catalog_fixture_free(other);
    catalog_fixture_free(r);
}

/* ---- Integrity ---- */

TEST(d58_incarnation_comes_from_the_first_save_and_stays)
{
    struct catalog_fixture *r = catalog_with_three_routes();
    struct catalog_snapshot s = snapshot_of(r);
    CHECK(memcmp(&s.identity.incarnation, &r->catalog.first_incarnation,
                 sizeof s.identity.incarnation) == 0);
    catalog_snapshot_free(&s);
    struct catalog other = { .store = &r->front, .first_incarnation = { { 9, 9, 9 } } };
    struct err e = { 0 };
    CHECK_OK(catalog_save(&other, 1, three_routes, 2, &s, &e), e);
    CHECK(memcmp(&s.identity.incarnation, &r->catalog.first_incarnation,
                 sizeof s.identity.incarnation) == 0);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

/* After each random save the store has exactly the routes that were given. A save updates the hash only for the changed
 * routes; the result must equal the hash of all routes. */
TEST(d58_a_hundred_random_saves)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct prng p;
    prng_seed(&p, 37);
    for (uint64_t version = 0; version < 100; version++) {
        struct route routes[30];
        char keys[31][4];
        size_t count = 0;
        for (unsigned i = 0; i <= 30; i++)
            snprintf(keys[i], sizeof keys[i], "%02u", i);
        for (unsigned i = 0; i < 30; i++) {
            if (prng_chance(&p, 1, 4))
                continue;
            /* each range has one of two ids and one of two groups */
            struct route route = catalog_fixture_route(i + 1 + 100 * prng_below(&p, 2), keys[i],
                                                       keys[i + 1], 1 + prng_below(&p, 2));
            route.state = (enum route_state)prng_below(&p, 4);
            routes[count++] = route;
        }
        for (size_t i = count; i > 1; i--) { /* shuffles the routes */
            size_t k = prng_below(&p, i);
            struct route swap = routes[k];
            routes[k] = routes[i - 1];
            routes[i - 1] = swap;
        }
        struct catalog_snapshot s, stored;
        struct err e = { 0 };
        CHECK_OK(catalog_save(&r->catalog, version, routes, count, &s, &e), e);
        stored = snapshot_of(r);
        struct digest hash = catalog_hash_of(s.routes.items, s.routes.count);
        CHECK(digest_equal(&hash, &s.identity.hash) && digest_equal(&hash, &stored.identity.hash));
        CHECK_EQ(stored.routes.count, count);
        for (size_t i = 0; i < count; i++)
            CHECK(catalog_fixture_same(&s.routes.items[i], &stored.routes.items[i]));
        catalog_snapshot_free(&stored);
        catalog_snapshot_free(&s);
    }
    catalog_fixture_free(r);
}

/* Each version changes, removes or adds some of the routes 1 to 30. One catalog saves only these routes, with
 * catalog_plan_part(). A second catalog saves all routes. Both must be equal afterwards. Sometimes the partial save
 * also puts a route that did not change, or removes one that does not exist, which must do no harm. */
TEST(a_part_that_is_saved_leads_to_the_same_catalog_as_the_whole)
{
    struct catalog_fixture *parts = catalog_fixture_new(), *whole = catalog_fixture_new();
    struct prng p;
    struct route current[30];
    char keys[31][4];
    bool exists[30];
    struct err e = { 0 };
    prng_seed(&p, 38);
    for (unsigned i = 0; i <= 30; i++)
        snprintf(keys[i], sizeof keys[i], "%02u", i);
    for (uint64_t version = 0; version < 100; version++) {
        struct route all[30], put[30];
        uint64_t removed[30];
        size_t count = 0, put_count = 0, removed_count = 0;
        for (unsigned i = 0; i < 30; i++) {
            bool change = version == 0 || prng_chance(&p, 1, 5);
            if (change) {
                exists[i] = prng_chance(&p, 3, 4);
                current[i] =
                    catalog_fixture_route(i + 1, keys[i], keys[i + 1], 1 + prng_below(&p, 3));
            }
            if (exists[i])
                all[count++] = current[i];
            if (exists[i] && (change || prng_chance(&p, 1, 10)))
                put[put_count++] = current[i];
            else if (change || (!exists[i] && prng_chance(&p, 1, 10)))
                removed[removed_count++] = i + 1;
        }
        struct catalog_plan plan;
        struct catalog_snapshot from_parts, from_whole;
        if (version == 0)
            CHECK_OK(catalog_plan(&parts->catalog, 0, all, count, &plan, &e), e);
        else
            CHECK_OK(catalog_plan_part(&parts->catalog, version, removed, removed_count, put,
                                       put_count, &plan, &e),
                     e);
        CHECK_OK(parts->inner.apply(parts->inner.self, &plan.batch, &e), e);
        CHECK_OK(catalog_save(&whole->catalog, version, all, count, NULL, &e), e);
        from_parts = snapshot_of(parts); /* a snapshot reads all routes and checks the hash */
        from_whole = snapshot_of(whole);
        CHECK(digest_equal(&from_parts.identity.hash, &from_whole.identity.hash));
        CHECK_EQ(from_parts.routes.count, count);
        for (size_t i = 0; i < count; i++)
            CHECK(catalog_fixture_same(&from_parts.routes.items[i], &from_whole.routes.items[i]));
        catalog_snapshot_free(&from_parts);
        catalog_snapshot_free(&from_whole);
        catalog_plan_free(&plan);
    }
    /* catalog_plan_part() cannot make the first save (expected version 0) */
    CHECK_EQ(catalog_plan_part(&parts->catalog, 0, NULL, 0, NULL, 0, NULL, &e),
             ERR_CATALOG_VERSION_MISMATCH);
    catalog_fixture_free(parts);
    catalog_fixture_free(whole);
}

TEST_MAIN()
