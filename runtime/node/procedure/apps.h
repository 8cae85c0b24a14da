/* This store's copy of the apps that are in force (pd/revisions.h), and which revision a call may run.
 *
 *   response to a heartbeat: the list of revisions --> app.export for each new one --> next heartbeat: "I have them"
 *                                                       '--spread.h--> every region of the namespace (storage/apps.h)
 *   a region, if this store lacks its revision --node_apps_learn()--> this store
 *
 * A run counts in one of two ways:
 *
 * 1. The store has a *lease*: a recent response has named the revision. The PD leader counts a store as down only after
 *    a longer silence. The time is long enough for an election in region 1, and for fetching the files.
 * 2. Without a lease: after the call has arrived, the leader of each region that it has touched has no newer revision.
 *    A call that touches none asks any region. With region.lease_reads = false, this is the only way.
 *
 * A push ends when all leases on older revisions have ended, and all regions have the new one. So no later call runs an
 * older one. docs/internals/decisions/0017-regions-vouch-for-revisions.md has the reasons. */
#pragma once

#include "script/app_settings.h"

struct env_job;
struct node_apps;
struct node_txn;

struct node_app {
    struct script_app_files *files;
    uint64_t revision, since;
    bool needs_regions; /* the store has no lease */
    bool is_as_listed;  /* then: the last list of the PD leader has no newer revision */
};
/* Finds the app of a namespace. The caller retains `ret->files` if it keeps them beyond this turn. ERR_NOT_FOUND: the
 * namespace has none, which may need regions too: `ret` is set. ERR_SERVER_IS_BUSY: this node does not know the
 * revision in force yet. */
MUST_USE err_t node_apps_find(struct node_apps *apps, uint32_t ns, struct node_app *ret,
                              struct err *e);
/* True if a region with the revision `since` accepts a run of `app`. A region without one has seen the end of no push
 * since the upgrade, and the list has those before it. */
static inline bool node_app_is_accepted(const struct node_app *app, uint64_t since)
{
    return since != 0 ? app->since >= since : app->is_as_listed;
}
#define NODE_APP_IS_OLD                                                                            \
    "the store has to fetch the revision of the app that is in force: nothing was done, try again"
/* Fetches the revision of the key's region in the background. This may fail silently. */
void node_apps_learn(struct node_apps *apps, uint32_t ns, struct bytes key);

/* What the author of a change should know. */
struct node_app_notes {
    struct value snapshot_file; /* the name of a procedure's file that needs a history, or nil */
    struct buf kept;            /* as for script_app_settings_store() */
};
/* Puts the settings into `files`, and loads them on another thread, to see whether they can be pushed. `files`,
 * `change->before` and `notes` must live until `done`. */
void node_apps_check(struct node_apps *apps, struct value *files,
                     const struct script_app_change *change, struct node_app_notes *notes,
                     void (*done)(void *user, err_t rc, const char *why), void *user);
/* As node_spread_describe(). */
void node_apps_describe(const struct node_apps *apps, uint32_t ns, struct value *history);

/* For region_apps.c. Returns the revision in force, encoded for a region and valid in this turn; empty: this store has
 * not fetched one from `at_least` on. */
struct bytes node_apps_encoded(const struct node_apps *apps, uint32_t ns, uint64_t at_least);
/* For region_apps.c: runs a job that reads the disk. After an error it does not. */
MUST_USE err_t node_apps_work(struct node_apps *apps, struct env_job *job, struct err *e);

struct node_apps *node_apps_new(struct node_txn *t);
void node_apps_stop(
    struct node_apps *apps); /* before node_txn_stop(). NULL is allowed, here and below */
void node_apps_free(struct node_apps *apps);
/* For a node without a placement driver (bare.h): puts these files in force, and retains them. */
void node_apps_assume(struct node_apps *apps, uint32_t ns, const struct node_app *app);
