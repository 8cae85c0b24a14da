/* On the PD leader: makes every region of a namespace get the revision of its app that is in force (apps.h).
 *
 *   a new revision, or a new PD leader --> asks all regions --> again and again those that lack it --> `is_spread`
 *
 * The leader of a region takes the files from its own store, so they cross a long distance once for each store and not
 * for each region. Splits and merges keep a revision, so a key that has had it needs no second look. */
#pragma once

#include "base/value.h"

struct node_txn;
struct node_apps;
struct node_spread;

struct node_spread *node_spread_new(struct node_txn *t);
/* Call it after each response to a heartbeat. */
void node_spread_update(struct node_spread *s, struct node_apps *apps);
void node_spread_stop(struct node_spread *s); /* before node_txn_stop() */
void node_spread_free(struct node_spread *s); /* after it */

/* Completes the result of app.history. Adds `regions`, and lets no store count as
 * having a revision that a region may lack: programs of earlier releases wait only for the stores. */
void node_spread_describe(const struct node_spread *s, uint32_t ns, struct value *history);
