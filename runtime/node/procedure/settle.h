/* On the PD leader: tells the tables of an app that all regions have its revision (lua/app/tables/changes.lua).
 *
 * `flotilla app push` does the same. But it may be killed, and a restore or the console does not wait for regions. */
#pragma once

#include "dispatcher/dispatcher.h"

struct pd_app;

/* The owner zeroes it, and keeps it while `is_running`. */
struct node_settle {
    bool is_running;
    uint64_t since, done_since; /* of the revision of the last call; of the last that needs none */
    struct value arguments;
    struct node_cluster_request request;
};

/* Call it again and again, while all regions have this revision. */
void node_settle_try(struct node_settle *s, struct node *n, const struct pd_app *app);
