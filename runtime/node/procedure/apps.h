/* This store's copy of the apps that are in force (pd/revisions.h).
 *
 *   response to a heartbeat: the list of revisions --> app.export for each new one --> next heartbeat: "I have them"
 *
 * A store runs a revision only for a while after a response has named it; the PD leader counts a store as down only
 * after a longer silence. So once every store has reported a new revision or is down, none runs an older one. The time
 * is long enough for an election in region 1, and for fetching the files while calls go on with the old ones. */
#pragma once

#include "script/app.h"

struct node;
struct node_apps;

struct node_app {
    struct script_app_files *files;
    uint64_t revision;
};
/* Finds the app of a namespace. The caller retains `ret->files` if it keeps them beyond this turn. ERR_NOT_FOUND: the
 * namespace has none; ERR_SERVER_IS_BUSY: this node does not know the revision in force yet. */
MUST_USE err_t node_apps_find(struct node_apps *apps, uint32_t ns, struct node_app *ret,
                              struct err *e);
/* Loads `files` on another thread, to see whether they can be pushed. They must live until `done`. */
void node_apps_check(struct node_apps *apps, const struct value *files,
                     void (*done)(void *user, err_t rc, const char *why), void *user);

struct node_apps *node_apps_new(struct node *n);
void node_apps_stop(struct node_apps *apps); /* NULL is allowed, here and below */
void node_apps_free(struct node_apps *apps);
/* For a node without a placement driver (bare.h): puts these files in force, and retains them. */
void node_apps_assume(struct node_apps *apps, uint32_t ns, const struct node_app *app);
