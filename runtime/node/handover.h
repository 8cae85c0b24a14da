/* The first step of a clean stop: the store transfers its leaderships, and waits until other stores have them. A
 * region whose leader exits without a transfer would serve nothing until an election timeout has passed. */
#pragma once

#include "env/env.h"
#include "region/region.h"

struct node_handover {
    /* Set by the caller. */
    struct env *env;
    struct region_store *regions;
    uint64_t deadline; /* env_now() at which the wait ends at the latest */
    void (*done)(struct node_handover *handover);

    struct env_timer timer;
    size_t fewest;       /* the smallest number of unfinished transfers so far */
    uint64_t give_up_at; /* env_now() at which the wait ends; postponed when `fewest` falls */
};

/* Calls `done` when no transfer is left, when none has ended for half a second, or at the deadline. If the store has
 * nothing to transfer, that happens during this call. */
void node_handover_begin(struct node_handover *h);
/* Ends the wait without calling `done`. May be called even if node_handover_begin() was not. */
void node_handover_cancel(struct node_handover *h);
