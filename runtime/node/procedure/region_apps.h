/* Asks regions which revision of an app they have (storage/apps.h), or makes them get one.
 *
 *   spans --> a piece for each known route --fan_out.h, some at a time--> RegionApp, to the leader
 *                 ^                                                        a barrier --> reads it --> response
 *                 '-- the rest of a piece whose region has split           with `at_least`: logs its store's
 *                                                                          revision if that is needed
 *
 * A response with `at_least` needs no barrier, and so wakes no region: what any replica has applied stays true. */
#pragma once

#include "txn/send.h"
#include "txn/span.h"

struct node_apps;

/* The caller owns it, and zeroes the fields that it does not set. */
struct region_apps_question {
    struct node_txn *txn;
    uint32_t ns;
    uint64_t at_least, known; /* these five as in a RegionAppRequest */
    bool wants_app, of_libraries;
    struct bytes given;
    const struct net_request *origin; /* NULL: each few regions have the time of a step */
    /* `pieces` then has those without an answer, and `fan.why` may have the reason. May free the question, or ask it
     * again. */
    void (*done)(struct region_apps_question *q);

    struct region_apps_piece {
        struct buf rest, end; /* keys; `end` empty: none */
    } * pieces;
    uint32_t count, left; /* of `pieces`; of those without an answer so far */
    uint64_t newest;      /* the greatest `since` of all answers */
    struct buf newest_at; /* a key of that region */
    struct buf app;       /* its revision, with `wants_app` */
    bool some_have_none;

    uint32_t cap, first; /* private */
    struct fan_out fan;
};
/* Adds the regions that have keys of the span. */
void region_apps_add(struct region_apps_question *q, const struct txn_span *span);
void region_apps_ask(struct region_apps_question *q); /* calls `done` once, perhaps at once */
/* Makes it a question that gives this revision (0: none) to all regions. Only `txn`, `of_libraries` and `done` stay. */
void region_apps_spread(struct region_apps_question *q, uint32_t ns, uint64_t at_least);
/* After `done`: finds up to `max` regions without an answer, and returns their number. */
unsigned region_apps_behind(const struct region_apps_question *q, uint64_t *ids, unsigned max);
void region_apps_free(struct region_apps_question *q);

/* Handles a RegionAppRequest. */
void region_apps_handle(struct node_apps *apps, struct node_txn *t, const struct node_call *call);
