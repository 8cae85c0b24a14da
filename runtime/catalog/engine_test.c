/* Lookups, changes of routes, hot routes, and the lifetime of tables. */
#include "testing/engine_fixture.h"

#include "base/prng.h"

static bool route_contains(const struct route *r, struct bytes key)
{
    return bytes_compare(key, r->start) >= 0 &&
           (r->end_unbounded || bytes_compare(key, r->end) < 0);
}

static struct route_list routes_with_loads(struct engine_fixture *g)
{
    struct route_list list;
    struct err e = { 0 };
    CHECK_OK(catalog_engine_copy_routes(g->engine, &list, &e), e);
    return list;
}

/* Checks a route's range, group and load, but not its id and state. */
static void check_route(const struct route *r, const char *start, const char *end, uint64_t group,
                        uint64_t load)
{
    struct route want = catalog_fixture_route(r->id, start, end, group);
    want.state = r->state;
    want.load = load;
    CHECK(catalog_fixture_same(r, &want));
}

static void access_repeatedly(struct engine_fixture *g, const char *key, unsigned times)
{
    for (unsigned i = 0; i < times; i++)
        catalog_engine_record_access(g->reader, BYTES(key));
}

TEST(an_engine_with_the_default_route)
{
    struct engine_fixture g =
        engine_fixture_new((struct catalog_engine_config){ .default_route = true });
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 1);
    check_route(&list.items[0], "", NULL, 1, 0);
    CHECK_EQ(list.items[0].id, 0);
    CHECK_EQ(list.items[0].state, ROUTE_ACTIVE);
    CHECK_EQ(catalog_engine_version(g.engine), 0);
    CHECK_EQ(engine_fixture_group(&g, ""), 1);
    CHECK_EQ(engine_fixture_group(&g, "anything"), 1);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(with_threshold_0_accesses_are_only_counted)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    CHECK_EQ(engine_fixture_group(&g, "a"), 0); /* the engine begins without routes */
    engine_fixture_update(&g, "a", "c", 1);
    access_repeatedly(&g, "b", 1000);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 1);
    check_route(&list.items[0], "a", "c", 1, 1000);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(get_route_excludes_end_keys_and_gaps)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    engine_fixture_update(&g, "b", "d", 1);
    engine_fixture_update(&g, "d", "f", 2);
    engine_fixture_update(&g, "m", NULL, 3);
    const struct {
        const char *key;
        uint64_t group;
    } cases[] = { { "", 0 },    { "a", 0 }, { "azz", 0 }, { "b", 1 },
                  { "czz", 1 }, { "d", 2 }, { "e", 2 },   { "ezzz", 2 },
                  { "f", 0 },   { "l", 0 }, { "m", 3 },   { "\xff\xff", 3 } };
    for (unsigned i = 0; i < COUNT_OF(cases); i++)
        CHECK_EQ(engine_fixture_group(&g, cases[i].key), cases[i].group);
    struct route r = { .id = 77 };
    struct err e = { 0 };
    CHECK_EQ(catalog_engine_get_route(g.reader, BYTES("a"), &r, &e), ERR_NOT_FOUND);
    CHECK_EQ(r.id, 77);
    CHECK_CONTAINS(e.msg, "no route");
    engine_fixture_free(&g);
}

TEST(get_route_is_a_deep_copy)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct route r;
    engine_fixture_update(&g, "b", "d", 1);
    CHECK_EQ(catalog_engine_get_route(g.reader, BYTES("c"), &r, NULL), ERR_OK);
    /* changing the copy's start key must not change the engine's route */
    ((uint8_t *)(uintptr_t)r.start.data)[0] = 'x';
    CHECK_EQ(engine_fixture_group(&g, "c"), 1);
    engine_fixture_update(&g, "m", NULL, 2); /* frees the old table; the copy must stay valid */
    CHECK_BYTES(r.end, BYTES("d"));
    route_free(&r);
    engine_fixture_free(&g);
}

/* ---- The search ---- */

/* Returns a random key. Many keys have a long common prefix, and some are prefixes of others. */
static struct bytes random_key(struct prng *p, uint8_t out[24])
{
    size_t prefix_len = (size_t[]){ 0, 3, 8, 12 }[prng_below(p, 4)];
    memset(out, 'p', prefix_len);
    size_t len = prefix_len + prng_below(p, 10);
    for (size_t i = prefix_len; i < len; i++)
        out[i] = (uint8_t[]){ 0, 1, 'p', 0xff }[prng_below(p, 4)];
    return bytes_from(out, len);
}

static int by_start(const void *a, const void *b)
{
    const struct route *left = a, *right = b;
    return bytes_compare(left->start, right->start);
}

/* Makes up to `max` random disjoint routes, with gaps between them, and returns their number. The bytes of their keys
 * are written to `keys`. */
static size_t random_routes(struct prng *p, struct route *routes, uint8_t (*keys)[24], size_t max)
{
    size_t count = 0, kept = 0;
    for (size_t i = 0; i < max; i++)
        routes[i] = (struct route){ .group_id = 1, .start = random_key(p, keys[i]) };
    qsort(routes, max, sizeof *routes, by_start);
    for (size_t i = 0; i < max; i++) { /* leaves out routes with equal starts */
        if (i == 0 || !bytes_equal(routes[i].start, routes[count - 1].start))
            routes[count++] = routes[i];
    }
    for (size_t i = 0; i < count; i++) {
        struct route r = routes[i];
        r.id = i + 1;
        r.end_unbounded = i + 1 == count;
        r.end = r.end_unbounded ? (struct bytes){ 0 } : routes[i + 1].start;
        if (!prng_chance(p, 1, 5)) /* else this range becomes a gap */
            routes[kept++] = r;
    }
    return kept;
}

TEST(the_search_agrees_with_a_linear_search)
{
    struct prng p;
    unsigned hits = 0, misses = 0;
    prng_seed(&p, 50);
    for (unsigned round = 0; round < 200; round++) {
        struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
        struct route routes[64];
        uint8_t keys[64][24], raw[24];
        size_t count = random_routes(&p, routes, keys, prng_below(&p, 64));
        struct err e = { 0 };
        CHECK_OK(engine_fixture_apply(&g, 1, routes, count, &e), e);
        struct catalog_table *t = catalog_reader_enter(g.reader);
        for (unsigned i = 0; i < 200; i++) {
            struct bytes key = i < count ? routes[i].start : random_key(&p, raw);
            uint64_t want_id = 0;
            for (size_t k = 0; k < count; k++)
                want_id = route_contains(&routes[k], key) ? routes[k].id : want_id;
            const struct route *found = catalog_table_find(t, key);
            CHECK_EQ(found == NULL ? 0 : found->id, want_id);
            size_t index = catalog_table_seek(t, key);
            /* `index` is the first route that ends after the key */
            CHECK(index == count || routes[index].end_unbounded ||
                  bytes_compare(routes[index].end, key) > 0);
            CHECK(index == 0 || bytes_compare(routes[index - 1].end, key) <= 0);
            hits += want_id > 0;
            misses += want_id == 0;
        }
        catalog_reader_leave(g.reader);
        engine_fixture_free(&g);
    }
    CHECK(hits > 1000 && misses > 1000);
}

TEST(routes_that_overlap_a_range_are_returned)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct err e = { 0 };
    struct route routes[] = { catalog_fixture_route(4, "x", NULL, 4),
                              catalog_fixture_route(1, "b", "d", 1),
                              catalog_fixture_route(3, "h", "m", 3),
                              catalog_fixture_route(2, "d", "f", 2) };
    CHECK_OK(engine_fixture_apply(&g, 1, routes, 4, &e), e);
    const struct {
        const char *start, *end, *want; /* `want`: ids of the routes that overlap [start, end) */
    } cases[] = { { "", NULL, "1234" },   { "c", "e", "12" },  { "d", "e", "2" },
                  { "b", "d", "1" },      { "f", "h", "" },    { "", "b", "" },
                  { "", "b0", "1" },      { "g", NULL, "34" }, { "m", NULL, "4" },
                  { "z", NULL, "4" },     { "z", "zz", "4" },  { "m", "x", "" },
                  { "czz", "x0", "1234" } };
    for (unsigned i = 0; i < COUNT_OF(cases); i++) {
        struct route_list list;
        struct bytes end = BYTES(cases[i].end != NULL ? cases[i].end : "");
        CHECK_OK(catalog_engine_get_intersecting(g.reader, BYTES(cases[i].start),
                                                 cases[i].end != NULL ? &end : NULL, &list, &e),
                 e);
        char have[8] = "";
        for (size_t k = 0; k < list.count; k++)
            snprintf(have + k, sizeof have - k, "%d", (int)list.items[k].id);
        CHECK_STR(have, cases[i].want);
        route_list_free(&list);
    }
    engine_fixture_free(&g);
}

TEST(returned_routes_are_deep_copies_with_loads)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    engine_fixture_update(&g, "b", "d", 1);
    access_repeatedly(&g, "c", 7);
    struct route_list intersecting, all = routes_with_loads(&g);
    CHECK_EQ(catalog_engine_get_intersecting(g.reader, BYTES(""), NULL, &intersecting, NULL),
             ERR_OK);
    check_route(&intersecting.items[0], "b", "d", 1, 7);
    check_route(&all.items[0], "b", "d", 1, 7);
    /* changing the start keys of the copies must not change the engine's route */
    ((uint8_t *)(uintptr_t)intersecting.items[0].start.data)[0] = 'x';
    ((uint8_t *)(uintptr_t)all.items[0].start.data)[0] = 'x';
    CHECK_EQ(engine_fixture_group(&g, "b"), 1);
    route_list_free(&intersecting);
    route_list_free(&all);
    engine_fixture_free(&g);
}

TEST(update_route_keeps_the_order_of_starts)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    engine_fixture_update(&g, "m", NULL, 3);
    engine_fixture_update(&g, "", "c", 1);
    engine_fixture_update(&g, "c", "m", 2);
    access_repeatedly(&g, "d", 4);
    /* a second route with the same range is added, and lookups find the newer route */
    engine_fixture_update(&g, "c", "m", 9);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 4);
    check_route(&list.items[0], "", "c", 1, 0);
    check_route(&list.items[1], "c", "m", 2, 4);
    check_route(&list.items[2], "c", "m", 9, 0);
    check_route(&list.items[3], "m", NULL, 3, 0);
    CHECK_EQ(engine_fixture_group(&g, "d"), 9);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(d60_an_end_key_must_be_greater_than_the_start)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct bytes empty = BYTES(""), a = BYTES("a");
    struct err e = { 0 };
    CHECK_EQ(catalog_engine_update_route(g.engine, BYTES(""), &empty, 1, &e),
             ERR_CATALOG_INVALID_ROUTE_RANGE);
    CHECK_EQ(catalog_engine_update_route(g.engine, BYTES("b"), &a, 1, &e),
             ERR_CATALOG_INVALID_ROUTE_RANGE);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 0);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(update_route_replaces_an_equal_range_if_configured)
{
    struct engine_fixture g =
        engine_fixture_new((struct catalog_engine_config){ .replace_equal = true });
    engine_fixture_update(&g, "c", "m", 2);
    engine_fixture_update(&g, "m", NULL, 3);
    engine_fixture_update(&g, "c", "m", 9);
    engine_fixture_update(&g, "m", NULL, 8);
    engine_fixture_update(&g, "c", "k", 7); /* no route has this range, so this one is added */
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 3);
    check_route(&list.items[0], "c", "m", 9, 0);
    check_route(&list.items[1], "c", "k", 7, 0);
    check_route(&list.items[2], "m", NULL, 8, 0);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(of_overlapping_routes_those_in_the_range_are_returned)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    /* only the first route has the key "m": the second one starts later, but ends before "m" */
    engine_fixture_update(&g, "a", "z", 1);
    engine_fixture_update(&g, "c", "d", 2);
    struct route_list list;
    CHECK_EQ(catalog_engine_get_intersecting(g.reader, BYTES("m"), NULL, &list, NULL), ERR_OK);
    CHECK_EQ(list.count, 1);
    check_route(&list.items[0], "a", "z", 1, 0);
    route_list_free(&list);
    engine_fixture_free(&g);
}

/* ---- Accesses ---- */

TEST(a_route_is_split_when_the_counter_reaches_the_threshold)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ .threshold = 3 });
    struct err e = { 0 };
    struct route routes[] = { catalog_fixture_route(7, "a", "c", 5),
                              catalog_fixture_route(8, "c", "m", 6) };
    routes[0].state = ROUTE_MIGRATING_SOURCE;
    CHECK_OK(engine_fixture_apply(&g, 4, routes, 2, &e), e);
    /* below the threshold nothing is split */
    access_repeatedly(&g, "d", 1);
    access_repeatedly(&g, "b", 2);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 2);
    check_route(&list.items[0], "a", "c", 5, 2);
    route_list_free(&list);
    /* the third access to route 7 splits it */
    access_repeatedly(&g, "b", 1);
    list = routes_with_loads(&g);
    CHECK_EQ(list.count, 3);
    CHECK_BYTES(list.items[0].start, BYTES("a"));
    CHECK_BYTES(list.items[0].end, bytes_from("a\0", 2)); /* the start key and a zero byte */
    CHECK_BYTES(list.items[1].start, bytes_from("a\0", 2));
    CHECK_BYTES(list.items[1].end, BYTES("c"));
    for (unsigned i = 0; i < 2; i++) {
        CHECK_EQ(list.items[i].id, 0);
        CHECK_EQ(list.items[i].group_id, 5);
        /* a split by the engine loses the route's state, which was ROUTE_MIGRATING_SOURCE */
        CHECK_EQ(list.items[i].state, ROUTE_ACTIVE);
        CHECK_EQ(list.items[i].load, 0);
    }
    check_route(&list.items[2], "c", "m", 6, 1); /* the load of the neighbour is kept */
    route_list_free(&list);
    CHECK_EQ(catalog_engine_version(g.engine), 4);
    /* the next snapshot removes the split */
    CHECK_OK(engine_fixture_apply(&g, 5, routes, 2, &e), e);
    list = routes_with_loads(&g);
    CHECK_EQ(list.count, 2);
    CHECK_EQ(list.items[0].id, 7);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(a_hot_route_of_one_key_is_not_split_and_its_counter_restarts)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ .threshold = 3 });
    struct bytes end = bytes_from("a\0", 2);
    CHECK_EQ(catalog_engine_update_route(g.engine, BYTES("a"), &end, 1, NULL), ERR_OK);
    engine_fixture_update(&g, "b", NULL, 2);
    access_repeatedly(&g, "a", 3);
    /* A route without an end key is not split either. The third access resets its counter, so the fourth makes it 1. */
    access_repeatedly(&g, "z", 4);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 2);
    CHECK_EQ(list.items[0].load, 0);
    CHECK_EQ(list.items[1].load, 1);
    route_list_free(&list);
    engine_fixture_free(&g);
}

TEST(an_access_without_a_route_has_no_effect)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ .threshold = 1 });
    engine_fixture_update(&g, "b", "c", 1);
    access_repeatedly(&g, "a", 5);
    access_repeatedly(&g, "c", 5);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 1);
    CHECK_EQ(list.items[0].load, 0);
    route_list_free(&list);
    engine_fixture_free(&g);
}

/* What on_hot() has received. */
struct hot_seen {
    struct engine_fixture *fixture;
    unsigned calls;
    uint64_t id, load;
    enum route_state state;
};

static void on_hot(void *user, const struct route *r)
{
    struct hot_seen *seen = user;
    seen->calls++;
    seen->id = r->id;
    seen->load = r->load;
    seen->state = r->state;
    /* the callback may call the engine */
    CHECK_EQ(catalog_engine_version(seen->fixture->engine), 3);
}

/* With a callback for hot routes, the engine does not split them in its own table. Such a split would lose the route's
 * state, here a fence that refuses writes. */
TEST(d56_a_node_proposes_a_split_and_its_table_keeps_the_fence)
{
    struct hot_seen seen = { 0 };
    struct engine_fixture g = engine_fixture_new(
        (struct catalog_engine_config){ .threshold = 3, .hot = on_hot, .user = &seen });
    struct err e = { 0 };
    struct route routes[] = { catalog_fixture_route(7, "a", "c", 5) };
    routes[0].state = ROUTE_WRITE_FENCED;
    seen.fixture = &g;
    CHECK_OK(engine_fixture_apply(&g, 3, routes, 1, &e), e);
    access_repeatedly(&g, "b", 2);
    CHECK_EQ(seen.calls, 0);
    access_repeatedly(&g, "b", 1);
    CHECK_EQ(seen.calls, 1);
    CHECK_EQ(seen.id, 7);
    CHECK_EQ(seen.load, 3);
    CHECK_EQ(seen.state, ROUTE_WRITE_FENCED);
    struct route_list list = routes_with_loads(&g);
    CHECK_EQ(list.count, 1);
    CHECK_EQ(list.items[0].state, ROUTE_WRITE_FENCED);
    CHECK_EQ(list.items[0].load, 0);
    route_list_free(&list);
    access_repeatedly(&g, "b", 6); /* reaches the threshold two more times */
    CHECK_EQ(seen.calls, 3);
    engine_fixture_free(&g);
}

/* ---- Timestamps, versions ---- */

TEST(d44_volatile_timestamps_grow_and_restart_with_every_engine)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    for (uint64_t i = 1; i < 100; i++)
        CHECK_EQ(catalog_engine_next_timestamp_volatile(g.engine), i);
    engine_fixture_free(&g);
    /* the counter is not persistent: a new engine begins at 1 again */
    g = engine_fixture_new((struct catalog_engine_config){ 0 });
    CHECK_EQ(catalog_engine_next_timestamp_volatile(g.engine), 1);
    engine_fixture_free(&g);
}

TEST(the_engine_returns_the_version_of_the_last_snapshot)
{
    struct engine_fixture g =
        engine_fixture_new((struct catalog_engine_config){ .default_route = true });
    struct err e = { 0 };
    CHECK_EQ(catalog_engine_version(g.engine), 0);
    CHECK_OK(engine_fixture_apply(&g, 41, NULL, 0, &e), e);
    CHECK_EQ(catalog_engine_version(g.engine), 41);
    engine_fixture_update(&g, "a", NULL, 1);
    CHECK_EQ(catalog_engine_version(g.engine), 41);
    engine_fixture_free(&g);
}

/* ---- Lifetime of tables ---- */

static size_t count_tables(struct engine_fixture *g)
{
    struct catalog_engine_memory m;
    catalog_engine_memory(g->engine, &m);
    return m.tables;
}

TEST(a_reader_keeps_the_table_that_it_entered)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct err e = { 0 };
    struct route one = catalog_fixture_route(1, "a", "b", 1),
                 two = catalog_fixture_route(1, "a", "b", 2);
    CHECK_OK(engine_fixture_apply(&g, 1, &one, 1, &e), e);
    CHECK_EQ(count_tables(&g), 1);
    struct catalog_table *t = catalog_reader_enter(g.reader);
    CHECK_OK(engine_fixture_apply(&g, 2, &two, 1, &e), e);
    CHECK_EQ(count_tables(&g), 2);
    CHECK_EQ(catalog_table_find(t, BYTES("a"))->group_id, 1);
    CHECK_EQ(catalog_table_identity(t)->version, 1);
    CHECK(catalog_reader_enter(g.reader) == t); /* a nested enter returns the same version */
    catalog_reader_leave(g.reader);
    catalog_reader_leave(g.reader);
    catalog_engine_reclaim(g.engine);
    CHECK_EQ(count_tables(&g), 1);
    CHECK_EQ(engine_fixture_group(&g, "a"), 2);
    engine_fixture_free(&g);
}

TEST(a_reader_tries_again_if_the_table_is_replaced_while_it_enters)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct err e = { 0 };
    struct route two = catalog_fixture_route(1, "a", "b", 2);
    struct catalog_table *seen = catalog_engine_current(g.engine);
    /* Simulates a race inside catalog_reader_enter(). The reader has loaded the address `seen`, but has not published
     * it as its hazard pointer yet. Now a writer replaces that table and frees it, so publishing must fail. */
    CHECK_OK(engine_fixture_apply(&g, 2, &two, 1, &e), e);
    CHECK_EQ(count_tables(&g), 1);
    CHECK(!catalog_reader_publish(g.reader, seen));
    CHECK_EQ(catalog_table_identity(catalog_reader_enter(g.reader))->version, 2);
    catalog_reader_leave(g.reader);
    engine_fixture_free(&g);
}

TEST(d90_a_reference_keeps_one_version_for_a_whole_request)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct err e = { 0 };
    struct route one = catalog_fixture_route(1, "a", "b", 1),
                 two = catalog_fixture_route(1, "a", "b", 2);
    CHECK_OK(engine_fixture_apply(&g, 1, &one, 1, &e), e);
    struct catalog_table *t = catalog_reader_enter(g.reader);
    catalog_table_ref(t);
    catalog_reader_leave(g.reader);
    for (uint64_t v = 2; v < 10; v++)
        CHECK_OK(engine_fixture_apply(&g, v, &two, 1, &e), e);
    CHECK_EQ(count_tables(&g), 2); /* the versions in between were freed */
    CHECK_EQ(catalog_table_find(t, BYTES("a"))->group_id, 1);
    catalog_table_unref(t);
    catalog_table_unref(NULL);
    catalog_engine_reclaim(g.engine);
    CHECK_EQ(count_tables(&g), 1);
    engine_fixture_free(&g);
}

TEST(catalog_engine_memory_counts)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    struct catalog_reader *second_reader;
    struct err e = { 0 };
    CHECK_OK(catalog_reader_open(g.engine, &second_reader, &e), e);
    struct catalog_engine_memory m;
    catalog_engine_memory(g.engine, &m);
    CHECK_EQ(m.readers, 2);
    CHECK(m.bytes > 0);
    catalog_reader_close(second_reader);
    catalog_reader_close(NULL);
    catalog_engine_memory(g.engine, &m);
    CHECK_EQ(m.readers, 1);
    engine_fixture_free(&g);
    catalog_engine_free(NULL);
}

TEST(an_engine_is_required)
{
    struct catalog_reader *reader;
    struct catalog_snapshot s = { 0 };
    struct catalog_delta d = { 0 };
    struct err e = { 0 };
    CHECK_EQ(catalog_reader_open(NULL, &reader, &e), ERR_ENGINE_REQUIRED);
    CHECK_CONTAINS(e.msg, "engine is required");
    CHECK_EQ(catalog_engine_apply(NULL, &s, &e), ERR_ENGINE_REQUIRED);
    CHECK_EQ(catalog_engine_apply_delta(NULL, &d, &e), ERR_ENGINE_REQUIRED);
}

TEST_MAIN()
