/* This node's copy of the apps that are in force. */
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

struct node_apps *node_apps_new(struct node *n);
void node_apps_stop(struct node_apps *apps); /* NULL is allowed, here and below */
void node_apps_free(struct node_apps *apps);
/* For a node without a placement driver (bare.h): puts these files in force, and retains them. */
void node_apps_assume(struct node_apps *apps, uint32_t ns, const struct node_app *app);
