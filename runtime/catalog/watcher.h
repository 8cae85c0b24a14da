/* Keeps a routing engine up to date with the route catalog of a store in the same process. Nodes do not use it: they
 * get new routes in the responses to their heartbeats.
 *
 *   start: poll --- interval ---> poll --- interval ---> poll ...            until stop
 *
 * A poll compares the version of the catalog with the engine's:
 *
 *   equal                    nothing to do
 *   newer                    the engine gets the routes, which are read at the same timestamp as the version
 *   older                    ERR_CATALOG_CURSOR_AHEAD: the store lags behind, or an older catalog was restored
 *
 * ERR_CATALOG_INTEGRITY: the engine's routes are from another catalog, or differ from the stored routes of the same
 * version. The engine keeps its routes.
 *
 * Call all functions on the loop thread. */
#pragma once

#include "base/logger.h"
#include "catalog/catalog.h"
#include "catalog/engine.h"
#include "env/env.h"

enum { CATALOG_WATCHER_INTERVAL_MS = 100 };

struct catalog_watcher_stats {
    /* `applied`: polls that changed the engine's routes; `alarms`: failed polls with ERR_CATALOG_INTEGRITY */
    uint64_t polls, applied, failed, alarms;
};

struct catalog_watcher {
    struct env *env;
    const struct catalog *catalog;
    struct catalog_engine *engine;
    struct logger *log;
    uint64_t interval_ns;
    struct env_timer timer;
    struct catalog_watcher_stats stats;
    struct err last_error; /* of the last poll that failed */
};

/* Sets the default interval, and no logger. The arguments must outlive the watcher. */
void catalog_watcher_init(struct catalog_watcher *w, struct env *env, const struct catalog *catalog,
                          struct catalog_engine *engine);
/* The new interval begins with the next poll. An interval that is not positive is ignored. */
void catalog_watcher_set_interval(struct catalog_watcher *w, int64_t interval_ns);
/* Sets the logger for failed polls. NULL is ignored. */
void catalog_watcher_set_logger(struct catalog_watcher *w, struct logger *log);

/* Polls now, and then every interval. A failed poll is counted and logged, and the next one tries again.
 * catalog_watcher_start() itself fails only if the watcher has no engine, catalog or store, or was not initialised. */
MUST_USE err_t catalog_watcher_start(struct catalog_watcher *w, struct err *e);
/* Calls init, set_logger and start. */
MUST_USE err_t catalog_watcher_run(struct catalog_watcher *w, struct env *env,
                                   const struct catalog *catalog, struct catalog_engine *engine,
                                   struct logger *log, struct err *e);
/* Ends the polling. Allowed for a watcher that was never started. */
void catalog_watcher_stop(struct catalog_watcher *w);

/* Polls once, for callers with their own timer. An error is returned, but neither counted nor logged. */
MUST_USE err_t catalog_watcher_poll(struct catalog_watcher *w, struct err *e);
