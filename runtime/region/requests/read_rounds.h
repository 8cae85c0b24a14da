/* Rounds between stores confirm the reads of all regions, without a clock, and without waking a Raft group.
 *
 *   store 1, which leads 7 and 9 --question: round 40, regions 7 and 9--------------------------------> store 2
 *                                <--answer: round 40; region 7 has peer 2, term 5; 9 has peer 8, term 3--
 *
 * A read gets a number when its round begins. A question has the last number that was given before it was sent, and the
 * terms in the answer are looked up after it has arrived. So a voter with the leader's term has not voted for a later
 * leader before any read up to that number arrived. docs/internals/decisions/0022-rounds-between-stores.md has the
 * proof.
 *
 * A leader asks only the nearest voters that make a majority. If a store answers late, the others are asked too. In all
 * other cases of doubt the reads take a round of ReadIndex (read.c). */
#pragma once

#include "base/buf.h"
#include "env/env.h"
#include "region/message.h"

struct region;
struct region_link;
struct region_store;

/* Of a link to another store. */
struct region_rounds_link {
    struct region_store *rs;
    struct buf question; /* the regions of this store's next question */
    uint64_t asked;      /* the number of its last one */
    /* It runs until the other store has answered round `awaited`. Not while that store `is_late`. */
    struct env_timer timer;
    uint64_t awaited;
    bool is_late;           /* the timer has fired, and no batch has arrived since */
    uint64_t round_trip_ns; /* as of rs->ticks `measured_at`; 0: never measured */
    uint64_t measured_at;

    struct buf unanswered; /* the regions of the other store's questions in this turn */
    uint64_t their_round;  /* the greatest number of these */
};

/* Of the store. */
struct region_rounds {
    bool are_allowed; /* region_store_allow_rounds() */
    /* The number of the last round of any region, also of ReadIndex. Numbers begin at a random value, so that a late
     * response from before a restart matches no round. */
    uint64_t last;
    struct buf answer; /* scratch memory for one batch */
};

/* Returns true if leaders on this store confirm reads by rounds between stores. */
bool region_rounds_are_used(const struct region_store *rs);
/* Adds the region to the next questions to enough stores. Returns false if that cannot confirm its reads now. */
bool region_rounds_ask(struct region *r);
/* Puts the question and the answer for another store into the status of a batch that is about to be sent. They are
 * valid until the next call of a function of this file. */
void region_rounds_report(struct region_store *rs, struct region_link *link,
                          struct region_store_status *status);
/* Handles the question and the answer in a batch from `link`. May end reads. */
void region_rounds_receive(struct region_store *rs, struct region_link *link,
                           const struct region_store_status *status);

void region_rounds_link_open(struct region_store *rs, struct region_rounds_link *link);
void region_rounds_link_close(struct region_rounds_link *link);
/* Stops the timers of a store that is closing. */
void region_rounds_stop(struct region_store *rs);
