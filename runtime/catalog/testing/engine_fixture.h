/* A routing engine (catalog/engine.h) in a simulated world, with one reader. */
#pragma once

#include "catalog_fixture.h"

#include "catalog/engine.h"
#include "engine_int.h"
#include "sim_world/world.h"

struct engine_fixture {
    struct sim_world *world;
    struct env *env;
    struct catalog_engine *engine;
    struct catalog_reader *reader;
};

static struct engine_fixture engine_fixture_new(struct catalog_engine_config config)
{
    struct engine_fixture g = { .world = sim_world_new(/* seed */ 1, NULL) };
    struct err e = { 0 };
    g.env = sim_world_env(g.world);
    CHECK_OK(catalog_engine_new(g.env, &config, &g.engine, &e), e);
    CHECK_OK(catalog_reader_open(g.engine, &g.reader, &e), e);
    return g;
}

static void engine_fixture_free(struct engine_fixture *g)
{
    catalog_reader_close(g->reader);
    catalog_engine_free(g->engine);
    sim_world_close(g->world);
}

/* Returns the group that serves `key`; 0: none does. */
static uint64_t engine_fixture_group(struct engine_fixture *g, const char *key)
{
    struct route r;
    if (catalog_engine_get_route(g->reader, BYTES(key), &r, NULL) != ERR_OK)
        return 0;
    uint64_t group = r.group_id;
    route_free(&r);
    return group;
}

/* Returns a snapshot with borrowed routes, no hash and no incarnation. It must not be freed. */
static struct catalog_snapshot engine_fixture_snapshot(uint64_t version, struct route *routes,
                                                       size_t count)
{
    return (struct catalog_snapshot){ .identity = { .version = version },
                                      .routes = { .items = routes, .count = count } };
}

/* Applies a snapshot of `version` that has these routes. */
static err_t engine_fixture_apply(struct engine_fixture *g, uint64_t version, struct route *routes,
                                  size_t count, struct err *e)
{
    struct catalog_snapshot s = engine_fixture_snapshot(version, routes, count);
    return catalog_engine_apply(g->engine, &s, e);
}

/* Calls catalog_engine_update_route(), which must succeed. `end` NULL: the range has no end key. */
static void engine_fixture_update(struct engine_fixture *g, const char *start, const char *end,
                                  uint64_t group)
{
    struct bytes end_key = BYTES(end != NULL ? end : "");
    struct err e = { 0 };
    CHECK_OK(catalog_engine_update_route(g->engine, BYTES(start), end != NULL ? &end_key : NULL,
                                         group, &e),
             e);
}
