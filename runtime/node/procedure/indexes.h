/* Finds out which indexes apps declare, for the PD leader (pd/tenant_indexes.h). Apps are loaded on another thread.
 * Each function calls `done` once, perhaps before it returns. */
#pragma once

#include "base/value.h"

struct node;
struct node_apps;
struct pd_rules;

/* Sets `ret` to the indexes of an app with these files, which may be NULL. Both must live until `done` is called. */
void node_indexes_read(struct node *n, struct node_apps *apps, const struct value *files,
                       struct value *ret, void (*done)(void *user, err_t rc, const char *why),
                       void *user);
/* Tells the PD leader the indexes of all apps in force that it does not know yet. */
void node_indexes_learn(struct node *n, struct node_apps *apps,
                        void (*done)(void *user, err_t rc, const char *why), void *user);
/* The same, and then asks the apps for those replaced indexes that matter to the rules. `trial` is a table that lives
 * until `done`. NULL: the table in force. */
void node_indexes_learn_with_replaced(struct node *n, struct node_apps *apps,
                                      const struct pd_rules *trial,
                                      void (*done)(void *user, err_t rc, const char *why),
                                      void *user);
