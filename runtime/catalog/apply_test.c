/* How the engine applies snapshots and deltas, and which ones it refuses. */
#include "testing/engine_fixture.h"

#include "base/prng.h"
#include "catalog/hash.h"

static struct engine_fixture new_engine(void)
{
    return engine_fixture_new((struct catalog_engine_config){ .default_route = true });
}

/* Checks that the engine is still as engine_at_version_2() made it: its only route maps ["a", "b") to group 5. */
static void check_untouched(struct engine_fixture *g)
{
    CHECK_EQ(catalog_engine_version(g->engine), 2);
    CHECK_EQ(engine_fixture_group(g, "a"), 5);
    CHECK_EQ(engine_fixture_group(g, "z"), 0);
}

static struct engine_fixture engine_at_version_2(void)
{
    struct engine_fixture g = new_engine();
    struct route r = catalog_fixture_route(1, "a", "b", 5);
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 2, &r, 1, &e), e);
    check_untouched(&g);
    return g;
}

/* Applies a snapshot with these routes, which must fail with `want` and change nothing. */
static void check_refused(struct route *routes, size_t count, err_t want)
{
    struct engine_fixture g = engine_at_version_2();
    struct err e = { 0 };
    CHECK_EQ(engine_fixture_apply(&g, 3, routes, count, &e), want);
    CHECK_CONTAINS(e.msg, catalog_error_text(want));
    check_untouched(&g);
    engine_fixture_free(&g);
}

TEST(a_newer_snapshot_replaces_everything_in_any_order)
{
    struct engine_fixture g = engine_at_version_2();
    struct route routes[] = { catalog_fixture_route(9, "m", NULL, 3),
                              catalog_fixture_route(4, "", "c", 1),
                              catalog_fixture_route(7, "c", "k", 2) };
    struct err e = { 0 };
    /* gives the old route a load */
    for (unsigned i = 0; i < 5; i++)
        catalog_engine_record_access(g.reader, BYTES("a"));
    CHECK_OK(engine_fixture_apply(&g, 7, routes, 3, &e), e);
    CHECK_EQ(catalog_engine_version(g.engine), 7);
    struct route_list list;
    CHECK_OK(catalog_engine_copy_routes(g.engine, &list, &e), e);
    CHECK_EQ(list.count, 3);
    CHECK(catalog_fixture_same(&list.items[0], &routes[1])); /* a snapshot resets the loads to 0 */
    CHECK(catalog_fixture_same(&list.items[1], &routes[2]));
    CHECK(catalog_fixture_same(&list.items[2], &routes[0]));
    route_list_free(&list);
    CHECK_EQ(engine_fixture_group(&g, "l"), 0); /* no route has this key */
    engine_fixture_free(&g);
}

TEST(the_engine_keeps_no_pointer_into_a_snapshot)
{
    struct engine_fixture g = new_engine();
    uint8_t start[] = "a", end[] = "b";
    struct route r = { .id = 1, .group_id = 5, .start = { start, 1 }, .end = { end, 1 } };
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 2, &r, 1, &e), e);
    start[0] = 'x', end[0] = 'y';
    check_untouched(&g);
    engine_fixture_free(&g);
}

TEST(a_snapshot_without_routes_clears_the_table)
{
    struct engine_fixture g = engine_at_version_2();
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 3, NULL, 0, &e), e);
    CHECK_EQ(engine_fixture_group(&g, "a"), 0);
    CHECK_EQ(catalog_engine_version(g.engine), 3);
    engine_fixture_free(&g);
}

TEST(an_older_snapshot_is_refused_before_its_routes_are_checked)
{
    struct engine_fixture g = engine_at_version_2();
    struct route bad = catalog_fixture_route(0, "z", "a", 0);
    struct err e = { 0 };
    CHECK_EQ(engine_fixture_apply(&g, 1, &bad, 1, &e), ERR_ENGINE_SNAPSHOT_VERSION_STALE);
    CHECK_CONTAINS(e.msg, "engine snapshot version is stale");
    CHECK_CONTAINS(e.msg, "snapshot version 1");
    CHECK_CONTAINS(e.msg, "engine catalog version 2");
    check_untouched(&g);
    engine_fixture_free(&g);
}

TEST(the_same_version_changes_nothing)
{
    struct engine_fixture g = engine_at_version_2();
    struct route r = catalog_fixture_route(1, "a", "b", 5);
    struct err e = { 0 };
    /* Gives the route a load of 1. If the snapshot replaced the table, the load would go back to 0. */
    catalog_engine_record_access(g.reader, BYTES("a"));
    CHECK_OK(engine_fixture_apply(&g, 2, &r, 1, &e), e);
    struct route have;
    CHECK_EQ(catalog_engine_get_route(g.reader, BYTES("a"), &have, NULL), ERR_OK);
    CHECK_EQ(have.load, 1);
    route_free(&have);
    engine_fixture_free(&g);
}

TEST(a_snapshot_of_version_0_does_not_replace_the_default_route)
{
    struct engine_fixture g = new_engine();
    /* an invalid route, which is not checked, because the engine already has version 0 */
    struct route bad = catalog_fixture_route(0, "z", "a", 0);
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 0, &bad, 1, &e), e);
    CHECK_EQ(engine_fixture_group(&g, "anything"), 1);
    engine_fixture_free(&g);
}

TEST(the_version_is_checked_again_under_the_lock)
{
    struct engine_fixture g = engine_at_version_2();
    struct route to_group_3 = catalog_fixture_route(1, "a", "b", 3),
                 to_group_4 = catalog_fixture_route(1, "a", "b", 4);
    struct catalog_snapshot s = engine_fixture_snapshot(3, &to_group_3, 1);
    struct catalog_table *prepared;
    struct err e = { 0 };
    CHECK_OK(catalog_engine_prepare(g.engine, &s, &prepared, &e), e);
    /* another thread applies version 4 in between */
    CHECK_OK(engine_fixture_apply(&g, 4, &to_group_4, 1, &e), e);
    CHECK_EQ(catalog_engine_commit(g.engine, prepared, &e), ERR_ENGINE_SNAPSHOT_VERSION_STALE);
    CHECK_EQ(engine_fixture_group(&g, "a"), 4);

    /* again, but now the other thread applies the same version */
    struct catalog_snapshot version_5 = engine_fixture_snapshot(5, &to_group_4, 1);
    CHECK_OK(catalog_engine_prepare(g.engine, &version_5, &prepared, &e), e);
    CHECK_OK(engine_fixture_apply(&g, 5, &to_group_4, 1, &e), e);
    /* the version is the current one already: nothing changes */
    CHECK_OK(catalog_engine_commit(g.engine, prepared, &e), e);
    CHECK_EQ(catalog_engine_version(g.engine), 5);
    engine_fixture_free(&g);
}

/* ---- Invalid routes ---- */

TEST(a_snapshot_with_an_invalid_route_is_refused)
{
    struct route r = catalog_fixture_route(0, "a", "b", 1);
    check_refused(&r, 1, ERR_CATALOG_ROUTE_ID_REQUIRED);
    r = catalog_fixture_route(1, "a", "b", 0);
    check_refused(&r, 1, ERR_CATALOG_GROUP_ID_REQUIRED);
    r = catalog_fixture_route(1, "b", "b", 1);
    check_refused(&r, 1, ERR_CATALOG_INVALID_ROUTE_RANGE);
    r = catalog_fixture_route(1, "a", "b", 1);
    r.state = (enum route_state)4;
    check_refused(&r, 1, ERR_CATALOG_INVALID_ROUTE_STATE);
}

TEST(d60_a_snapshot_with_an_empty_end_key_is_refused)
{
    struct route r = catalog_fixture_route(1, "", "", 1);
    check_refused(&r, 1, ERR_CATALOG_INVALID_ROUTE_RANGE);
}

TEST(a_snapshot_with_duplicate_ids_is_refused)
{
    struct route r[] = { catalog_fixture_route(3, "a", "b", 1),
                         catalog_fixture_route(4, "b", "c", 1),
                         catalog_fixture_route(3, "c", "d", 1) };
    check_refused(r, 3, ERR_ENGINE_SNAPSHOT_DUPLICATE_ID);
}

TEST(a_snapshot_with_overlapping_routes_is_refused)
{
    struct route r[] = { catalog_fixture_route(3, "c", "e", 1),
                         catalog_fixture_route(4, "a", "c0", 1) };
    check_refused(r, 2, ERR_ENGINE_SNAPSHOT_ROUTE_OVERLAP);
}

TEST(a_snapshot_with_equal_starts_or_an_early_unbounded_route_is_refused)
{
    struct route equal[] = { catalog_fixture_route(3, "a", "b", 1),
                             catalog_fixture_route(4, "a", "c", 1) };
    check_refused(equal, 2, ERR_ENGINE_SNAPSHOT_ROUTE_ORDER);
    struct route unbounded[] = { catalog_fixture_route(4, "c", "d", 1),
                                 catalog_fixture_route(3, "a", NULL, 1) };
    check_refused(unbounded, 2, ERR_ENGINE_SNAPSHOT_ROUTE_ORDER);
}

/* ---- Integrity alarms ---- */

/* The incarnations of two catalogs: random ids, which each catalog gets at its first save. */
static const struct catalog_id this_catalog = { { 1 } }, other_catalog = { { 2 } };

static struct catalog_identity identity_of(uint64_t version, const struct catalog_id *id,
                                           const struct route *routes, size_t count)
{
    return (struct catalog_identity){ .version = version,
                                      .incarnation = *id,
                                      .hash = catalog_hash_of(routes, count) };
}

TEST(d58_one_version_with_two_contents_raises_an_alarm)
{
    struct engine_fixture g = engine_at_version_2();
    struct route other = catalog_fixture_route(1, "a", "b", 6);
    struct err e = { 0 };
    CHECK_EQ(engine_fixture_apply(&g, 2, &other, 1, &e), ERR_CATALOG_INTEGRITY);
    CHECK_CONTAINS(e.msg, "version 2 has two contents");
    check_untouched(&g);
    struct catalog_snapshot s = engine_fixture_snapshot(2, &other, 1);
    s.identity.hash.bytes[0] = 1; /* some other hash */
    CHECK_EQ(catalog_engine_apply(g.engine, &s, &e), ERR_CATALOG_INTEGRITY);
    check_untouched(&g);
    engine_fixture_free(&g);
}

TEST(d58_another_incarnation_raises_an_alarm_at_any_version)
{
    for (uint64_t version = 1; version <= 4; version++) {
        struct engine_fixture g = new_engine();
        struct route r = catalog_fixture_route(1, "a", "b", 5);
        struct catalog_snapshot s = engine_fixture_snapshot(2, &r, 1);
        struct err e = { 0 };
        s.identity = identity_of(2, &this_catalog, &r, 1);
        CHECK_OK(catalog_engine_apply(g.engine, &s, &e), e);
        s.identity = identity_of(version, &other_catalog, &r, 1);
        CHECK_EQ(catalog_engine_apply(g.engine, &s, &e), ERR_CATALOG_INTEGRITY);
        CHECK_CONTAINS(e.msg, "two catalogs");
        check_untouched(&g);
        engine_fixture_free(&g);
    }
}

/* ---- Deltas ---- */

TEST(d59_deltas_are_contiguous)
{
    struct engine_fixture g = engine_at_version_2();
    struct route r[] = { catalog_fixture_route(1, "a", "b", 5),
                         catalog_fixture_route(2, "x", "z", 6) };
    struct catalog_delta d = { .put = &r[1], .put_count = 1 };
    struct err e = { 0 };
    d.identity = identity_of(4, &this_catalog, r, 2); /* version 3 is missing */
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_VERSION_MISMATCH);
    CHECK_CONTAINS(e.msg, "a delta to version 4 cannot be applied to version 2");
    check_untouched(&g);
    d.identity = identity_of(3, &this_catalog, r, 2);
    CHECK_OK(catalog_engine_apply_delta(g.engine, &d, &e), e);
    CHECK_EQ(catalog_engine_version(g.engine), 3);
    CHECK_EQ(engine_fixture_group(&g, "y"), 6);
    /* the same delta again: nothing changes */
    CHECK_OK(catalog_engine_apply_delta(g.engine, &d, &e), e);
    d.identity = identity_of(2, &this_catalog, r, 1);
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_ENGINE_SNAPSHOT_VERSION_STALE);
    CHECK_EQ(catalog_engine_version(g.engine), 3);
    engine_fixture_free(&g);
}

TEST(d58_a_delta_whose_result_has_another_hash_raises_an_alarm)
{
    struct engine_fixture g = engine_at_version_2();
    struct route r[] = { catalog_fixture_route(1, "a", "b", 5),
                         catalog_fixture_route(2, "x", "z", 6) };
    /* This delta adds route 2, but has the hash of route 1 alone. */
    struct catalog_delta d = { .put = &r[1],
                               .put_count = 1,
                               .identity = identity_of(3, &this_catalog, r, 1) };
    struct err e = { 0 };
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_INTEGRITY);
    check_untouched(&g);
    /* This delta has the hash of a catalog without routes, but it does not remove route 1 from the table. */
    uint64_t unknown_id = 77;
    d = (struct catalog_delta){ .removed = &unknown_id, .removed_count = 1 };
    d.identity = identity_of(3, &this_catalog, NULL, 0);
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_INTEGRITY);
    /* This delta both removes and puts route 2, which is not allowed. */
    uint64_t removed_and_put = 2;
    d = (struct catalog_delta){
        .removed = &removed_and_put, .removed_count = 1, .put = &r[1], .put_count = 1
    };
    d.identity = identity_of(3, &this_catalog, r, 2);
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_INTEGRITY);
    check_untouched(&g);
    engine_fixture_free(&g);
}

TEST(d57_a_delta_is_checked_like_a_snapshot)
{
    struct engine_fixture g = engine_at_version_2();
    struct route all[] = { catalog_fixture_route(1, "a", "b", 5),
                           catalog_fixture_route(2, "aa", "z", 6) };
    struct catalog_delta d = { .put = &all[1],
                               .put_count = 1,
                               .identity = identity_of(3, &this_catalog, all, 2) };
    struct err e = { 0 };
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_ENGINE_SNAPSHOT_ROUTE_OVERLAP);
    struct route twice[] = { catalog_fixture_route(2, "x", "y", 6),
                             catalog_fixture_route(2, "y", "z", 6) };
    d = (struct catalog_delta){ .put = twice, .put_count = 2, .identity = { .version = 3 } };
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_ENGINE_SNAPSHOT_DUPLICATE_ID);
    twice[0].group_id = 0;
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_GROUP_ID_REQUIRED);
    check_untouched(&g);
    engine_fixture_free(&g);
}

/* An engine without a callback for hot routes splits a hot route itself, in its own table but not in the catalog. The
 * table now differs from the catalog, so the engine must refuse the next delta. It must still accept a snapshot. */
TEST(d56_after_a_split_that_no_catalog_knows_a_delta_asks_for_a_snapshot)
{
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ .threshold = 1 });
    struct route r[] = { catalog_fixture_route(1, "a", "b", 5),
                         catalog_fixture_route(2, "x", "z", 6) };
    struct catalog_delta d = { .put = &r[1],
                               .put_count = 1,
                               .identity = identity_of(3, &this_catalog, r, 2) };
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 2, r, 1, &e), e);
    /* the access reaches the threshold, and route 1 is split */
    catalog_engine_record_access(g.reader, BYTES("a"));
    CHECK_EQ(catalog_engine_apply_delta(g.engine, &d, &e), ERR_CATALOG_VERSION_MISMATCH);
    CHECK_OK(engine_fixture_apply(&g, 3, r, 2, &e), e);
    engine_fixture_free(&g);
}

TEST(a_first_delta_removes_the_default_route)
{
    struct engine_fixture g = new_engine();
    struct route r = catalog_fixture_route(1, "a", "b", 5);
    struct catalog_delta d = { .put = &r,
                               .put_count = 1,
                               .identity = identity_of(1, &this_catalog, &r, 1) };
    struct err e = { 0 };
    CHECK_OK(catalog_engine_apply_delta(g.engine, &d, &e), e);
    CHECK_EQ(engine_fixture_group(&g, "z"), 0);
    CHECK_EQ(engine_fixture_group(&g, "a"), 5);
    engine_fixture_free(&g);
}

static void check_same_engines(struct engine_fixture *a, struct engine_fixture *b)
{
    struct route_list left, right;
    struct catalog_identity have, want;
    CHECK_EQ(catalog_engine_copy_routes(a->engine, &left, NULL), ERR_OK);
    CHECK_EQ(catalog_engine_copy_routes(b->engine, &right, NULL), ERR_OK);
    CHECK_EQ(left.count, right.count);
    for (size_t i = 0; i < left.count; i++) {
        left.items[i].load = right.items[i].load = 0;
        CHECK(catalog_fixture_same(&left.items[i], &right.items[i]));
    }
    catalog_engine_identity(a->engine, &have);
    catalog_engine_identity(b->engine, &want);
    CHECK(memcmp(&have, &want, sizeof have) == 0);
    route_list_free(&left);
    route_list_free(&right);
}

/* Random saves. One engine follows them by snapshots, the other one by deltas. Both must have the same routes. */
TEST(d59_deltas_and_snapshots_give_the_same_table)
{
    struct catalog_fixture *fixture = catalog_fixture_new();
    struct engine_fixture by_snapshot = new_engine(), by_delta = new_engine();
    struct prng p;
    prng_seed(&p, 59);
    char keys[41][4];
    for (unsigned i = 0; i <= 40; i++)
        snprintf(keys[i], sizeof keys[i], "%02u", i);
    for (uint64_t version = 0; version < 150; version++) {
        struct route routes[40];
        size_t count = 0;
        for (unsigned i = 0; i < 40; i++) {
            struct route route =
                catalog_fixture_route(i + 1, keys[i], keys[i + 1], 1 + prng_below(&p, 3));
            if (prng_chance(&p, 4, 5))
                routes[count++] = route;
        }
        struct catalog_plan plan;
        struct catalog_snapshot s;
        struct err e = { 0 };
        CHECK_OK(catalog_plan(&fixture->catalog, version, routes, count, &plan, &e), e);
        CHECK_OK(fixture->front.apply(fixture, &plan.batch, &e), e);
        CHECK_OK(catalog_snapshot(&fixture->catalog, &s, &e), e);
        CHECK_OK(catalog_engine_apply(by_snapshot.engine, &s, &e), e);
        CHECK_OK(catalog_engine_apply_delta(by_delta.engine, &plan.delta, &e), e);
        check_same_engines(&by_delta, &by_snapshot);
        catalog_snapshot_free(&s);
        catalog_plan_free(&plan);
    }
    engine_fixture_free(&by_snapshot);
    engine_fixture_free(&by_delta);
    catalog_fixture_free(fixture);
}

TEST(a_delta_keeps_the_loads_of_unchanged_routes)
{
    struct engine_fixture g = engine_at_version_2();
    struct route r[] = { catalog_fixture_route(1, "a", "b", 5),
                         catalog_fixture_route(2, "x", "z", 6) };
    struct catalog_delta d = { .put = &r[1],
                               .put_count = 1,
                               .identity = identity_of(3, &this_catalog, r, 2) };
    struct route have;
    struct err e = { 0 };
    catalog_engine_record_access(g.reader, BYTES("a"));
    CHECK_OK(catalog_engine_apply_delta(g.engine, &d, &e), e);
    CHECK_EQ(catalog_engine_get_route(g.reader, BYTES("a"), &have, NULL), ERR_OK);
    CHECK_EQ(have.load, 1);
    route_free(&have);
    engine_fixture_free(&g);
}

/* ---- Tables of many pages ---- */

enum { CELLS = 6000 };
/* The plain model of a table: key i is the number i, and belongs to route ids[i]; 0: to none. */
struct model {
    uint64_t ids[CELLS], last_id;
    char keys[CELLS + 1][8];
    struct route routes[CELLS];
    size_t count;
    struct catalog_identity identity;
};

/* Makes the routes and the identity of the next version from `ids`. */
static void model_update(struct model *m)
{
    m->count = 0;
    for (size_t i = 0, end; i < CELLS; i = end) {
        for (end = i + 1; end < CELLS && m->ids[end] == m->ids[i];)
            end++;
        if (m->ids[i] != 0)
            m->routes[m->count++] =
                catalog_fixture_route(m->ids[i], m->keys[i], m->keys[end], m->ids[i]);
    }
    m->identity.version++;
    m->identity.hash = catalog_hash_of(m->routes, m->count);
}

static struct model *model_new(void)
{
    struct model *m = calloc(1, sizeof *m);
    for (unsigned i = 0; i <= CELLS; i++)
        snprintf(m->keys[i], sizeof m->keys[i], "%05u", i);
    for (size_t i = 0; i < CELLS; i++)
        m->ids[i] = i / 2 + 1;
    m->last_id = CELLS;
    m->identity.incarnation.bytes[0] = 1;
    model_update(m);
    return m;
}

static void check_model(struct engine_fixture *g, const struct model *m)
{
    const struct catalog_table *t = catalog_reader_enter(g->reader);
    CHECK_EQ(catalog_table_count(t), m->count);
    for (size_t i = 0; i < m->count; i++)
        CHECK_EQ(route_compare(catalog_table_at(t, i), &m->routes[i]), 0);
    for (size_t i = 0; i < CELLS; i++) {
        const struct route *r = catalog_table_find(t, BYTES(m->keys[i]));
        CHECK_EQ(r != NULL ? r->id : 0, m->ids[i]);
    }
    catalog_reader_leave(g->reader);
}

/* Gives `count` keys to route `id`, which leaves its former keys, or to none. Applies that as a delta. */
static void assign(struct engine_fixture *g, struct model *m, size_t from, size_t count,
                   uint64_t id)
{
    static struct route before[CELLS], put[CELLS];
    static uint64_t removed[CELLS];
    static const struct route *by_id[2 * CELLS];
    struct catalog_delta delta = { .removed = removed, .put = put };
    struct err e = { 0 };
    size_t end = from + count < CELLS ? from + count : CELLS;
    memcpy(before, m->routes, sizeof before);
    for (size_t i = 0; i < m->count; i++)
        by_id[before[i].id] = &before[i];
    uint64_t cut = m->ids[end - 1], rest = ++m->last_id;
    for (size_t i = 0; i < CELLS; i++)
        m->ids[i] = i >= from && i < end                       ? id
                    : i >= end && cut != 0 && m->ids[i] == cut ? rest
                    : m->ids[i] == id                          ? 0
                                                               : m->ids[i];
    model_update(m);
    for (size_t i = 0; i < m->count; i++) {
        const struct route *r = &m->routes[i];
        if (by_id[r->id] == NULL || route_compare(by_id[r->id], r) != 0)
            put[delta.put_count++] = *r;
        by_id[r->id] = NULL;
    }
    for (size_t i = 0; i <= m->last_id; by_id[i++] = NULL)
        if (by_id[i] != NULL)
            removed[delta.removed_count++] = i;
    delta.identity = m->identity;
    CHECK_OK(catalog_engine_apply_delta(g->engine, &delta, &e), e);
}

/* Applies the snapshot of the model in parts of random sizes. Flips a bit of byte `damaged`, if there is one. */
static err_t apply_in_parts(struct engine_fixture *g, struct model *m, struct prng *p,
                            size_t damaged)
{
    struct catalog_snapshot s = { m->identity,
                                  .routes = { .items = m->routes, .count = m->count } };
    struct catalog_parts parts = { 0 };
    struct buf all = { 0 };
    struct err e = { 0 };
    err_t rc = ERR_OK;
    CHECK_OK(catalog_snapshot_encode(&s, &all, &e), e);
    if (damaged < all.len)
        all.data[damaged] ^= 1;
    for (size_t at = 0, n; at < all.len && rc == ERR_OK; at += n) {
        n = 1 + prng_below(p, prng_chance(p, 1, 2) ? 60 : 60000);
        n = n < all.len - at ? n : all.len - at;
        rc = catalog_engine_apply_part(g->engine, &parts, bytes_from(all.data + at, n),
                                       at + n == all.len, &e);
    }
    CHECK(parts.table == NULL && parts.rest.data == NULL);
    buf_free(&all);
    return rc;
}

TEST(random_deltas_give_a_table_of_many_pages_the_routes_of_a_model)
{
    struct engine_fixture g = new_engine();
    struct model *m = model_new();
    struct prng p;
    prng_seed(&p, 1);
    CHECK_EQ(apply_in_parts(&g, m, &p, SIZE_MAX), ERR_OK);
    for (int i = 0; i < 100; i++) {
        /* a new route, one that changes its range or moves far away, or a gap */
        size_t from = prng_below(&p, CELLS);
        uint64_t ids[] = { ++m->last_id, m->ids[from], m->ids[prng_below(&p, CELLS)], 0 };
        assign(&g, m, from, 1 + prng_below(&p, i % 20 == 19 ? 1200 : 4), ids[prng_below(&p, 4)]);
        check_model(&g, m);
    }
    engine_fixture_free(&g);
    free(m);
}

TEST(a_split_leaves_the_routes_that_are_far_from_it_in_their_memory)
{
    struct engine_fixture g = new_engine();
    struct model *m = model_new();
    struct err e = { 0 };
    CHECK_OK(engine_fixture_apply(&g, 1, m->routes, m->count, &e), e);
    struct catalog_table *old = catalog_reader_enter(g.reader);
    catalog_table_ref(old);
    catalog_reader_leave(g.reader);
    assign(&g, m, CELLS / 2 + 1, 1, ++m->last_id);
    const struct catalog_table *t = catalog_reader_enter(g.reader);
    size_t copied = 0;
    for (size_t i = 0; i < CELLS; i++)
        copied +=
            catalog_table_find(t, BYTES(m->keys[i])) != catalog_table_find(old, BYTES(m->keys[i]));
    CHECK(copied > 0 && copied <= CELLS / 3);
    CHECK_EQ(catalog_table_count(old) + 1, catalog_table_count(t));
    catalog_reader_leave(g.reader);
    catalog_table_unref(old);
    engine_fixture_free(&g);
    free(m);
}

TEST(a_damaged_snapshot_in_parts_changes_nothing)
{
    struct engine_fixture g = new_engine();
    struct model *m = model_new();
    struct prng p;
    prng_seed(&p, 2);
    for (size_t i = 0; i < 60; i++) {
        size_t damaged = CATALOG_SNAPSHOT_HEAD_SIZE - 4 + i + (i < 4 ? 0 : 70000);
        CHECK(apply_in_parts(&g, m, &p, damaged) != ERR_OK);
        CHECK_EQ(catalog_engine_version(g.engine), 0);
    }
    CHECK_EQ(apply_in_parts(&g, m, &p, SIZE_MAX), ERR_OK);
    check_model(&g, m);
    engine_fixture_free(&g);
    free(m);
}

TEST_MAIN()
