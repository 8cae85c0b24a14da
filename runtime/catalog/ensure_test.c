/* How an engine gets its first catalog, or creates it. */
#include "testing/engine_fixture.h"

#include "catalog/ensure.h"

static struct engine_fixture default_engine(void)
{
    return engine_fixture_new((struct catalog_engine_config){ .default_route = true });
}

/* Calls catalog_ensure(), which must succeed, and returns the catalog. */
static struct catalog_snapshot ensure(struct catalog_fixture *r, struct engine_fixture *g)
{
    struct catalog_snapshot s;
    struct err e = { 0 };
    CHECK_OK(catalog_ensure(&r->catalog, g->engine, &s, &e), e);
    CHECK_EQ(catalog_engine_version(g->engine), s.identity.version);
    return s;
}

TEST(ensure_saves_the_routes_of_the_engine_if_there_is_no_catalog)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = engine_fixture_new((struct catalog_engine_config){ 0 });
    engine_fixture_update(&g, "m", NULL, 7);
    engine_fixture_update(&g, "", "c", 5);
    engine_fixture_update(&g, "c", "m", 6);
    struct catalog_snapshot s = ensure(r, &g);
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.routes.count, 3);
    struct route want[] = { catalog_fixture_route(1, "", "c", 5),
                            catalog_fixture_route(2, "c", "m", 6),
                            catalog_fixture_route(3, "m", NULL, 7) };
    /* the routes have the ids 1 to n in the order of their start keys, and no parents */
    for (unsigned i = 0; i < 3; i++)
        CHECK(catalog_fixture_same(&s.routes.items[i], &want[i]));
    catalog_snapshot_free(&s);
    uint64_t next;
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_OK);
    CHECK_EQ(next, 4);
    struct route have;
    CHECK_EQ(catalog_engine_get_route(g.reader, BYTES("d"), &have, NULL), ERR_OK);
    CHECK_EQ(have.id, 2); /* the engine has applied the saved routes, with their ids */
    route_free(&have);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST(ensure_keeps_the_states_of_routes)
{
    struct catalog_fixture *second = catalog_fixture_new(), *first = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct route fenced = catalog_fixture_route(9, "a", "b", 5);
    struct err e = { 0 };
    fenced.state = ROUTE_WRITE_FENCED;
    fenced.parent_id = 4;
    CHECK_OK(catalog_save(&first->catalog, 0, &fenced, 1, NULL, &e), e);
    struct catalog_snapshot s = ensure(first, &g);
    catalog_snapshot_free(&s);
    /* again, with NULL for the result */
    CHECK_OK(catalog_ensure(&first->catalog, g.engine, NULL, &e), e);
    /* The engine now has version 1 of `first`. With the empty catalog `second`, catalog_ensure() saves the engine's
     * route there, also as version 1. The saved route keeps its state, but gets a new id. So the two versions 1 differ,
     * and the engine refuses to apply the one of `second`. */
    CHECK_EQ(catalog_ensure(&second->catalog, g.engine, &s, &e), ERR_CATALOG_INTEGRITY);
    CHECK_EQ(catalog_snapshot(&second->catalog, &s, &e), ERR_OK);
    CHECK_EQ(s.routes.items[0].id, 1);
    CHECK_EQ(s.routes.items[0].parent_id, 0);
    CHECK_EQ(s.routes.items[0].state, ROUTE_WRITE_FENCED);
    catalog_snapshot_free(&s);
    engine_fixture_free(&g);
    catalog_fixture_free(first);
    catalog_fixture_free(second);
}

TEST(ensure_loads_an_existing_catalog)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct route route = catalog_fixture_route(8, "a", "b", 5);
    struct err e = { 0 };
    CHECK_OK(catalog_save(&r->catalog, 0, &route, 1, NULL, &e), e);
    r->applies = 0;
    struct catalog_snapshot s = ensure(r, &g);
    CHECK_EQ(r->applies, 0);
    CHECK_EQ(s.identity.version, 1);
    CHECK(s.read_ts > 0);
    CHECK_EQ(s.routes.items[0].id, 8);
    CHECK_EQ(engine_fixture_group(&g, "a"), 5);
    CHECK_EQ(engine_fixture_group(&g, "z"), 0);
    catalog_snapshot_free(&s);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST(ensure_keeps_a_saved_catalog_without_routes)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct err e = { 0 };
    CHECK_OK(catalog_save(&r->catalog, 0, NULL, 0, NULL, &e), e);
    struct catalog_snapshot s = ensure(r, &g);
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.routes.count, 0);
    CHECK_EQ(engine_fixture_group(&g, "a"), 0);
    catalog_snapshot_free(&s);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST(ensure_does_not_replace_routes_without_a_version)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct route route = catalog_fixture_route(8, "a", "b", 5);
    struct buf record = { 0 };
    uint8_t key[RECORD_ROUTE_KEY_SIZE];
    record_route_key(8, key);
    CHECK_EQ(route_encode(&route, &record, NULL), ERR_OK);
    struct bytes value = buf_bytes(&record);
    /* the store has the row of a route, but no version row */
    catalog_fixture_write(r->mem, bytes_from(key, sizeof key), &value);
    struct catalog_snapshot s = ensure(r, &g);
    CHECK_EQ(s.identity.version, 0);
    CHECK_EQ(s.routes.count, 1);
    catalog_snapshot_free(&s);
    buf_free(&record);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST(ensure_requires_an_engine_and_a_store)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct err e = { 0 };
    CHECK_EQ(catalog_ensure(&r->catalog, NULL, NULL, &e), ERR_ENGINE_REQUIRED);
    CHECK_CONTAINS(e.msg, "engine is required");
    CHECK_EQ(catalog_ensure(NULL, g.engine, NULL, &e), ERR_CATALOG_STORE_REQUIRED);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

/* ---- Two nodes at once ---- */

/* Another node that starts at the same time. */
struct rival {
    struct catalog_fixture *fixture;
    struct engine_fixture engine;
    unsigned runs; /* calls of save_as_other_node() */
};

/* Hook: just before this node's write, the other node saves the routes of its own engine in the same store. */
static void save_as_other_node(void *user)
{
    struct rival *rival = user;
    struct catalog c = { .store = &rival->fixture->inner, .first_incarnation = { { 0xdd } } };
    struct err e = { 0 };
    rival->runs++;
    CHECK_OK(catalog_ensure(&c, rival->engine.engine, NULL, &e), e);
}

TEST(d61_the_second_of_two_nodes_loads_what_the_first_has_saved)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct rival rival = { .fixture = r,
                           .engine = engine_fixture_new((struct catalog_engine_config){ 0 }) };
    engine_fixture_update(&rival.engine, "", "k", 31);
    engine_fixture_update(&rival.engine, "k", NULL, 32);
    r->before_apply = save_as_other_node;
    r->user = &rival;
    struct catalog_snapshot s = ensure(r, &g);
    CHECK_EQ(rival.runs, 1);
    CHECK_EQ(r->applies, 1);
    CHECK_EQ(s.identity.version, 1);
    CHECK_EQ(s.routes.count, 2);
    CHECK_EQ(s.identity.incarnation.bytes[0], 0xdd);
    CHECK_EQ(engine_fixture_group(&g, "a"), 31);
    CHECK_EQ(engine_fixture_group(&g, "z"), 32);
    struct catalog_identity left, right;
    catalog_engine_identity(g.engine, &left);
    catalog_engine_identity(rival.engine.engine, &right);
    CHECK(memcmp(&left, &right, sizeof left) == 0);
    catalog_snapshot_free(&s);
    uint64_t next;
    CHECK_EQ(catalog_next_route_id(&r->catalog, &next, NULL), ERR_OK);
    CHECK_EQ(next, 3); /* only one of the nodes has saved its routes */
    engine_fixture_free(&g);
    engine_fixture_free(&rival.engine);
    catalog_fixture_free(r);
}

/* Replaces the store's function `apply`: every write fails with a conflict. */
static err_t always_conflict(void *self, const struct mvcc_batch *batch, struct err *e)
{
    struct catalog_fixture *r = self;
    (void)batch;
    r->applies++;
    return err_set(e, ERR_CONFLICT, "no");
}

TEST(d61_ensure_gives_up_after_repeated_conflicts)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct catalog_snapshot s = { .read_ts = 77 };
    struct err e = { 0 };
    r->front.apply = always_conflict;
    CHECK_EQ(catalog_ensure(&r->catalog, g.engine, &s, &e), ERR_CATALOG_VERSION_MISMATCH);
    CHECK(r->applies > 1 && r->applies < 10);
    CHECK_EQ(s.read_ts, 77);
    CHECK_EQ(engine_fixture_group(&g, "a"), 1);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST(ensure_returns_errors_of_the_store)
{
    struct catalog_fixture *r = catalog_fixture_new();
    struct engine_fixture g = default_engine();
    struct err e = { 0 };
    r->fail_gets = 1;
    CHECK_EQ(catalog_ensure(&r->catalog, g.engine, NULL, &e), ERR_IO);
    CHECK_EQ(catalog_engine_version(g.engine), 0);
    engine_fixture_free(&g);
    catalog_fixture_free(r);
}

TEST_MAIN()
