#include "catalog/ensure.h"

#include "catalog/error.h"
#include "catalog_int.h"

/* If another node saves its routes first, the second try loads them. The third try is a safeguard. */
enum { TRIES = 3 };

/* Saves the engine's routes as version 1. */
static err_t save_first_version(const struct catalog *c, struct catalog_engine *en,
                                struct catalog_snapshot *ret, struct err *e)
{
    struct route_list routes;
    err_t rc = catalog_engine_copy_routes(en, &routes, e);
    if (rc != ERR_OK)
        return rc;
    for (size_t i = 0; i < routes.count; i++) {
        routes.items[i].id = i + 1;
        routes.items[i].parent_id = 0;
    }
    rc = catalog_save(c, /* expected */ 0, routes.items, routes.count, ret, e);
    route_list_free(&routes);
    return rc;
}

/* Loads the catalog; if there is none, saves version 1. ERR_CATALOG_VERSION_MISMATCH: another node was first. */
static err_t load_or_create(const struct catalog *c, struct catalog_engine *en,
                            struct catalog_snapshot *ret, struct err *e)
{
    struct catalog_snapshot existing;
    err_t rc = catalog_snapshot(c, &existing, e);
    if (rc != ERR_OK)
        return rc;
    /* a store can have routes even before the first save; these are kept */
    if (existing.identity.version > 0 || existing.routes.count > 0) {
        *ret = existing;
        return ERR_OK;
    }
    catalog_snapshot_free(&existing);
    return save_first_version(c, en, ret, e);
}

err_t catalog_ensure(const struct catalog *c, struct catalog_engine *en,
                     struct catalog_snapshot *ret, struct err *e)
{
    struct catalog_snapshot s = { 0 };
    err_t rc = catalog_check(c, e);
    if (rc == ERR_OK && en == NULL)
        rc = catalog_error(e, ERR_ENGINE_REQUIRED,
                           "no routing engine to synchronize with the catalog");
    if (rc != ERR_OK)
        return rc;
    rc = ERR_CATALOG_VERSION_MISMATCH;
    for (unsigned i = 0; i < TRIES && rc == ERR_CATALOG_VERSION_MISMATCH; i++)
        rc = load_or_create(c, en, &s, e);
    if (rc == ERR_OK)
        rc = catalog_engine_apply(en, &s, e);
    if (rc == ERR_OK && ret != NULL)
        *ret = s;
    else
        catalog_snapshot_free(&s);
    return rc;
}
