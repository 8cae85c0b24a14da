/* The source of the draft of a call that runs alone: the rows of all regions.
 *
 *   a row is missing --this store has a replica--> a guess from the engine, on the worker
 *                    '--else, or it is locked----> the run pauses; the loop fetches the row from its leader
 *
 * The commit checks what the call has read, so a follower's rows will do. They are used once it has applied all that
 * its leader had at the call's first fetch. So a guess causes no more conflicts than a fetch. */
#pragma once

#include "base/fiber.h"
#include "rows.h"

enum { PROCEDURE_WANTED_MAX = 64 }; /* keys that are fetched together */

struct procedure_view {
    /* Set by the owner, which zeroes the rest. */
    struct node_txn *txn;
    uint32_t ns;
    const struct net_request *origin;
    uint64_t snapshot; /* the stamp at which rows are fetched; 0: the present */
    bool may_guess;
    bool is_closed;            /* the call has no home yet, so its first access ends the run */
    struct bytes guessed_home; /* if set, the run also ends if its first access is elsewhere */
    void (*ready)(struct procedure_view *v); /* on the loop: all requests have ended */
    struct err failure;                      /* if set, the call gets no further rows */

    struct txn_draft *draft;

    struct procedure_rows rows; /* the rest is private */
    struct fiber *fiber;
    struct procedure_replica *replicas;
    uint32_t replica_count, replica_cap, requests, wanted_count;
    struct bytes wanted[PROCEDURE_WANTED_MAX];
    struct txn_span missing;
    bool was_fetched;
};

/* Makes the draft. The view then takes requests, until procedure_view_wait(). */
void procedure_view_open(struct procedure_view *v);
void procedure_view_close(struct procedure_view *v); /* {0} is allowed */

/* Fetches the key. So a lock on it has gone before the call takes its time. */
void procedure_view_prefetch(struct procedure_view *v, struct bytes key);
/* Reserves a span of one region for the call that began at `since`, and fetches it if it is a key. */
void procedure_view_reserve(struct procedure_view *v, const struct txn_span *span, uint64_t since);
/* Calls `ready` when the requests have ended, perhaps at once. */
void procedure_view_wait(struct procedure_view *v);
void procedure_view_begin(struct procedure_view *v, struct fiber *fiber); /* of the run */
/* Gets what the run has paused for, and waits for that. */
void procedure_view_serve(struct procedure_view *v);

/* False: a replica was removed or replaced during the run, so it may have lacked rows. No check would notice that. */
bool procedure_view_is_sound(const struct procedure_view *v);
/* Adds the guessed rows to the load of their replicas. Leaders have counted the fetched ones. */
void procedure_view_count(const struct procedure_view *v);
