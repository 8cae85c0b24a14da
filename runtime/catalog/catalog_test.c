/* Reading a catalog: versions, snapshots, damaged rows, and its state at a time in the past. */
#include "testing/catalog_fixture.h"

/* Saves `routes` as version `expected` + 1, which must succeed. */
static void save(struct catalog_fixture *r, uint64_t expected, const struct route *routes,
                 size_t count)
{
    struct err e = { 0 };
    CHECK_OK(catalog_save(&r->catalog, expected, routes, count, NULL, &e), e);
}

/* Writes a route's row directly to the store, without a save of the catalog. `key` may be that of another route. */
static void write_route(struct catalog_fixture *r, struct bytes key, const struct route *route)
{
    struct buf record = { 0 };
    CHECK_EQ(route_encode(route, &record, NULL), ERR_OK);
    struct bytes value = buf_bytes(&record);
    catalog_fixture_write(r->mem, key, &value);
    buf_free(&record);
}

static void write_under_own_key(struct catalog_fixture *r, const struct route *route)
{
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(route->id, key);
    write_route(r, bytes_from(key, sizeof key), route);
}

/* Checks that catalog_snapshot() fails with `want`, and leaves its result unchanged. */
static void check_snapshot_fails(struct catalog_fixture *r, err_t want)
{
    struct catalog_snapshot s = { .read_ts = 77 }; /* a sentinel */
    struct err e = { 0 };
    CHECK_EQ(catalog_snapshot(&r->catalog, &s, &e), want);
    CHECK_CONTAINS(e.msg, catalog_error_text(want));
    CHECK_EQ(s.read_ts, 77);
}

static void check_store_required(const struct catalog *c)
{
    struct catalog_snapshot s;
    struct catalog_identity identity;
    struct catalog_plan plan;
    uint64_t u;
    struct err e = { 0 };
    const err_t want = ERR_CATALOG_STORE_REQUIRED;
    CHECK_EQ(catalog_version(c, &u, &e), want);
    CHECK_CONTAINS(e.msg, "catalog store is required");
    CHECK_EQ(catalog_identity_at(c, 1, &identity, NULL), want);
    CHECK_EQ(catalog_snapshot(c, &s, NULL), want);
    CHECK_EQ(catalog_snapshot_at(c, 1, &s, NULL), want);
    CHECK_EQ(catalog_ts_of(c, 1, &u, NULL), want);
    CHECK_EQ(catalog_next_route_id(c, &u, NULL), want);
    CHECK_EQ(catalog_next_route_id_at(c, 1, &u, NULL), want);
    CHECK_EQ(catalog_plan(c, 0, NULL, 0, &plan, NULL), want);
    CHECK_EQ(catalog_save(c, 0, NULL, 0, &s, NULL), want);
}

TEST(every_function_requires_a_catalog_with_a_store)
{
    struct catalog no_store = { 0 };
    check_store_required(NULL);
    check_store_required(&no_store);
}

TEST(the_version_is_read_without_other_rows)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t version = 99;
    CHECK_EQ(catalog_version(&r->catalog, &version, NULL), ERR_OK);
    CHECK_EQ(version, 0); /* the version row does not exist yet */
    struct route route = catalog_fixture_route(1, "a", NULL, 1);
    save(r, 0, &route, 1);
    r->gets = r->scans = 0;
    CHECK_EQ(catalog_version(&r->catalog, &version, NULL), ERR_OK);
    CHECK_EQ(version, 1);
    CHECK_EQ(r->gets, 1);
    CHECK_EQ(r->scans, 0);
    catalog_fixture_free(r);
}

TEST(a_damaged_version_row_is_reported)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t version = 99;
    struct bytes bad = BYTES("12345678"); /* a valid record has 9 bytes */
    catalog_fixture_write(r->mem, record_version_key(), &bad);
    CHECK_EQ(catalog_version(&r->catalog, &version, NULL), ERR_CATALOG_INVALID_VERSION_RECORD);
    CHECK_EQ(version, 99);
    check_snapshot_fails(r, ERR_CATALOG_INVALID_VERSION_RECORD);
    catalog_fixture_free(r);
}

TEST(a_snapshot_is_sorted_and_consistent)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route routes[] = { catalog_fixture_route(3, "m", NULL, 2),
                              catalog_fixture_route(1, "", "c", 1),
                              catalog_fixture_route(2, "c", "m", 3) };
    routes[2].parent_id = 9;
    routes[2].state = ROUTE_MIGRATING_SOURCE;
    save(r, 0, routes, 3);
    struct bytes other = BYTES("other");
    catalog_fixture_write(r->mem, BYTES("unrelated"), &other);
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.read_ts, catalog_fixture_now(r));
    CHECK_EQ(s.routes.count, 3);
    CHECK(catalog_fixture_same(&s.routes.items[0], &routes[1]));
    CHECK(catalog_fixture_same(&s.routes.items[1], &routes[2]));
    CHECK(catalog_fixture_same(&s.routes.items[2], &routes[0]));
    catalog_snapshot_free(&s);
    catalog_snapshot_free(&s); /* freeing twice is allowed */
    catalog_snapshot_free(NULL);
    catalog_fixture_free(r);
}

/* Hook: saves version 2 after a snapshot has read the version, and before it reads the routes. */
static void save_version_2(void *user)
{
    struct catalog_fixture *r = user;
    struct catalog c = { .store = &r->inner };
    struct route route = catalog_fixture_route(5, "x", "y", 5);
    CHECK_EQ(catalog_save(&c, 1, &route, 1, NULL, NULL), ERR_OK);
}

TEST(a_save_during_a_snapshot_does_not_change_it)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route route = catalog_fixture_route(1, "a", "b", 1);
    save(r, 0, &route, 1);
    r->before_scan = save_version_2;
    r->user = r;
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    CHECK(r->before_scan == NULL); /* the hook has run */
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.routes.count, 1);
    CHECK_EQ(s.routes.items[0].id, 1);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

TEST(routes_are_read_by_pages_of_256)
{
    enum { COUNT = 700 };
    struct catalog_fixture *r = catalog_fixture_new();
    struct route *routes = calloc(COUNT, sizeof *routes);
    char(*keys)[8] = calloc(COUNT + 1, sizeof *keys);
    for (unsigned i = 0; i <= COUNT; i++)
        snprintf(keys[i], sizeof keys[i], "k%05u", i);
    for (unsigned i = 0; i < COUNT; i++)
        routes[i] = catalog_fixture_route(COUNT - i, keys[i], keys[i + 1], 1);
    save(r, 0, routes, COUNT);
    r->scans = r->rows = 0;
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    CHECK_EQ(r->last_limit, 256);
    CHECK_EQ(r->scans, 3);
    CHECK_EQ(r->rows, COUNT);
    CHECK_EQ(s.routes.count, COUNT);
    for (unsigned i = 0; i < COUNT; i++)
        CHECK(catalog_fixture_same(&s.routes.items[i], &routes[i]));
    catalog_snapshot_free(&s);
    free(keys);
    free(routes);
    catalog_fixture_free(r);
}

TEST(a_full_last_page_is_followed_by_an_empty_one)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route routes[256];
    char keys[257][8];
    for (unsigned i = 0; i <= 256; i++)
        snprintf(keys[i], sizeof keys[i], "k%05u", i);
    for (unsigned i = 0; i < 256; i++)
        routes[i] = catalog_fixture_route(i + 1, keys[i], keys[i + 1], 1);
    save(r, 0, routes, 256);
    r->scans = 0;
    struct catalog_snapshot s;
    CHECK_EQ(catalog_snapshot(&r->catalog, &s, NULL), ERR_OK);
    CHECK_EQ(s.routes.count, 256);
    CHECK_EQ(r->scans, 2);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

TEST(a_route_row_with_a_malformed_key_is_reported)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route route = catalog_fixture_route(1, "a", "b", 1);
    write_route(r, BYTES("!dist|route|short"), &route);
    check_snapshot_fails(r, ERR_CATALOG_INVALID_ROUTE_KEY);
    catalog_fixture_write(r->mem, BYTES("!dist|route|short"), NULL);
    write_route(r, BYTES("!dist|route|longer than 8"), &route);
    check_snapshot_fails(r, ERR_CATALOG_INVALID_ROUTE_KEY);
    catalog_fixture_free(r);
}

TEST(a_row_with_the_record_of_another_id_is_reported)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    struct route route = catalog_fixture_route(1, "a", "b", 1);
    record_route_key(2, key);
    write_route(r, bytes_from(key, sizeof key), &route);
    check_snapshot_fails(r, ERR_CATALOG_ROUTE_KEY_ID_MISMATCH);
    catalog_fixture_free(r);
}

TEST(a_row_that_a_scan_returns_twice_is_reported)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route route = catalog_fixture_route(1, "a", "b", 1);
    save(r, 0, &route, 1);
    r->repeat = true;
    check_snapshot_fails(r, ERR_CATALOG_DUPLICATE_ROUTE_ID);
    catalog_fixture_free(r);
}

TEST(a_damaged_route_row_is_reported_with_its_id)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    struct bytes bad = BYTES("bad");
    record_route_key(12, key);
    catalog_fixture_write(r->mem, bytes_from(key, sizeof key), &bad);
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_EQ(catalog_snapshot(&r->catalog, &s, &e), ERR_CATALOG_INVALID_ROUTE_RECORD);
    CHECK_CONTAINS(e.msg, "route 12");
    catalog_fixture_free(r);
}

TEST(next_route_id_is_the_counter_or_else_above_all_stored_ids)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t next = 0;
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_OK);
    CHECK_EQ(next, 1); /* the catalog is empty */
    struct route route = catalog_fixture_route(41, "a", "b", 1);
    write_under_own_key(r, &route); /* a catalog with a route, but without the counter of ids */
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_OK);
    CHECK_EQ(next, 42);
    /* with a counter, the routes are not read */
    uint8_t record[RECORD_NUMBER_SIZE];
    record_next_route_id_encode(77, record);
    struct bytes value = bytes_from(record, sizeof record);
    catalog_fixture_write(r->mem, record_next_route_id_key(), &value);
    r->scans = 0;
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_OK);
    CHECK_EQ(next, 77);
    CHECK_EQ(r->scans, 0);
    catalog_fixture_free(r);
}

TEST(a_damaged_id_counter_is_reported)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t next = 5;
    /* format 1, and the id 0, which is invalid */
    struct bytes zero = bytes_from("\1\0\0\0\0\0\0\0\0", 9);
    struct err e = { 0 };
    catalog_fixture_write(r->mem, record_next_route_id_key(), &zero);
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, &e), ERR_CATALOG_INVALID_NEXT_ROUTE_ID);
    CHECK_CONTAINS(e.msg, "catalog next route id record is invalid");
    CHECK_EQ(next, 5);
    catalog_fixture_free(r);
}

TEST(next_route_id_reports_that_no_ids_are_left)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t next = 5;
    struct route route = catalog_fixture_route(UINT64_MAX, "a", "b", 1);
    write_under_own_key(r, &route);
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_CATALOG_ROUTE_ID_OVERFLOW);
    catalog_fixture_free(r);
}

TEST(next_route_id_can_be_read_for_a_past_time)
{
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t next = 0, first_save_ts, second_save_ts;
    struct route a = catalog_fixture_route(5, "a", "b", 1),
                 b = catalog_fixture_route(9, "a", "b", 1);
    save(r, 0, &a, 1);
    first_save_ts = catalog_fixture_now(r);
    save(r, 1, &b, 1);
    second_save_ts = catalog_fixture_now(r);
    CHECK_EQ(catalog_next_route_id_at(&r->catalog, 0, &next, NULL), ERR_OK);
    CHECK_EQ(next, 1);
    CHECK_EQ(catalog_next_route_id_at(&r->catalog, first_save_ts, &next, NULL), ERR_OK);
    CHECK_EQ(next, 6);
    CHECK_EQ(catalog_next_route_id_at(&r->catalog, second_save_ts, &next, NULL), ERR_OK);
    CHECK_EQ(next, 10);
    catalog_fixture_free(r);
}

/* ---- Earlier versions ---- */

static void lock_nothing(void *user, bool enter)
{
    (void)user, (void)enter;
}

TEST(catalog_versions_of_the_past_are_found_until_they_are_trimmed)
{
    enum { VERSIONS = 20 };
    struct catalog_fixture *r = catalog_fixture_new();
    uint64_t ts[VERSIONS + 1] = { 0 }, found = 77;
    struct err e = { 0 };
    for (unsigned v = 1; v <= VERSIONS; v++) {
        struct route route = catalog_fixture_route(v, "a", "b", v);
        struct bytes noise = BYTES("noise");
        save(r, v - 1, &route, 1);
        ts[v] = catalog_fixture_now(r);
        catalog_fixture_write(r->mem, BYTES("unrelated"), &noise);
    }
    for (unsigned v = 0; v <= VERSIONS; v++) {
        CHECK_OK(catalog_ts_of(&r->catalog, v, &found, &e), e);
        CHECK_EQ(found, ts[v]);
        struct catalog_snapshot s;
        CHECK_OK(catalog_snapshot_at(&r->catalog, found, &s, &e), e);
        CHECK_EQ(s.identity.version, v);
        CHECK(v == 0 || s.routes.items[0].group_id == v);
        catalog_snapshot_free(&s);
    }
    CHECK_EQ(catalog_ts_of(&r->catalog, VERSIONS + 1, &found, &e), ERR_NOT_FOUND);
    /* deletes the history before the unrelated write that follows version 7 */
    mvcc_mem_trim_each(r->mem, ts[7] + 1, /* dropped */ NULL, lock_nothing, NULL);
    CHECK_EQ(catalog_ts_of(&r->catalog, 6, &found, &e), ERR_CATALOG_HISTORY_TRIMMED);
    CHECK_CONTAINS(e.msg, "the oldest one known is 7");
    CHECK_OK(catalog_ts_of(&r->catalog, 7, &found, &e), e);
    CHECK_EQ(found, ts[7] + 1); /* the kept history begins here */
    struct catalog_snapshot s;
    CHECK_EQ(catalog_snapshot_at(&r->catalog, ts[7], &s, &e), ERR_CATALOG_HISTORY_TRIMMED);
    catalog_fixture_free(r);
}

TEST(errors_of_the_store_are_returned)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct catalog_snapshot s;
    uint64_t u;
    struct err e = { 0 };
    r->fail_gets = 1;
    CHECK_EQ(catalog_version(&r->catalog, &u, &e), ERR_IO);
    CHECK_CONTAINS(e.msg, "the store is unavailable");
    r->fail_gets = 1;
    CHECK_EQ(catalog_snapshot(&r->catalog, &s, &e), ERR_IO);
    r->fail_scans = 1;
    CHECK_EQ(catalog_snapshot(&r->catalog, &s, &e), ERR_IO);
    r->fail_scans = 1;
    CHECK_EQ(catalog_next_route_id(&r->catalog, &u, &e), ERR_IO);
    r->fail_gets = 1;
    CHECK_EQ(catalog_save(&r->catalog, 0, NULL, 0, &s, &e), ERR_IO);
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    catalog_snapshot_free(&s);
    catalog_fixture_free(r);
}

/* ---- Integrity of stored catalogs ---- */

TEST(d58_stored_routes_that_do_not_match_their_hash_raise_an_alarm)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route routes[] = { catalog_fixture_route(1, "a", "b", 1),
                              catalog_fixture_route(2, "b", "c", 2) };
    save(r, 0, routes, 2);
    struct route changed = catalog_fixture_route(2, "b", "c", 3);
    write_under_own_key(r, &changed);
    check_snapshot_fails(r, ERR_CATALOG_INTEGRITY);
    write_under_own_key(r, &routes[1]); /* repairs the row */
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_snapshot(&r->catalog, &s, &e), e);
    catalog_snapshot_free(&s);
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(1, key);
    catalog_fixture_write(r->mem, bytes_from(key, sizeof key), NULL); /* one row is lost */
    check_snapshot_fails(r, ERR_CATALOG_INTEGRITY);
    catalog_fixture_free(r);
}

TEST(d58_a_version_without_its_identity_raises_an_alarm)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct route route = catalog_fixture_route(1, "a", "b", 1);
    save(r, 0, &route, 1);
    uint8_t two[RECORD_NUMBER_SIZE];
    record_version_encode(2, two);
    struct bytes value = bytes_from(two, sizeof two);
    /* only the version row changes; a save would write the identity row too */
    catalog_fixture_write(r->mem, record_version_key(), &value);
    struct catalog_identity identity;
    struct err e = { 0 };
    CHECK_EQ(catalog_identity_at(&r->catalog, catalog_fixture_now(r), &identity, &e),
             ERR_CATALOG_INTEGRITY);
    CHECK_CONTAINS(e.msg, "version 2 and the identity of version 1");
    check_snapshot_fails(r, ERR_CATALOG_INTEGRITY);
    catalog_fixture_write(r->mem, record_identity_key(), NULL);
    check_snapshot_fails(r, ERR_CATALOG_INTEGRITY);
    CHECK_EQ(catalog_save(&r->catalog, 2, &route, 1, NULL, &e), ERR_CATALOG_INTEGRITY);
    catalog_fixture_free(r);
}

TEST_MAIN()
