/* On the PD leader: tells the tables of an app that all regions have its revision (lua/app/tables/changes.lua).
 *
 * `flotilla app push` does the same. But it may be killed, and a restore or the console does not wait for regions.
 *
 * The call returns a copy of the tables' states, which all regions then get (lua/app/tables/copy.lua). It is repeated
 * until all indexes are ready. */
#pragma once

#include "dispatcher/dispatcher.h"
#include "region_apps.h"

struct pd_app;

/* The owner zeroes it except for `question.txn`, and keeps it while it is busy. */
struct node_settle {
    bool is_running, is_copying;
    uint64_t since, done_since; /* of the revision of the last call; of the last that needs none */
    struct value arguments;
    struct node_cluster_request request;
    struct buf copy, next; /* encoded (storage/apps.h): what `question` gives; the last result */
    uint64_t next_version;
    struct region_apps_question question;
};
static inline bool node_settle_is_busy(const struct node_settle *s)
{
    return s->is_running || s->is_copying;
}
void node_settle_free(struct node_settle *s);

/* Call it again and again, while all regions have this revision. */
void node_settle_try(struct node_settle *s, struct node *n, const struct pd_app *app);
