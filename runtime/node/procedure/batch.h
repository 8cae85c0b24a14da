/* The calls of one region run one after the other on a worker, each on the rows that those before it have left.
 *
 *   turns, the oldest call first --> run --a result--> `ran`, with its command
 *     ^                               |----tx:wait()--> `ran`, and the waiters
 *     '-- waiters that a write wakes  '----a lock, another region, an error of the store--> `left`
 *
 * A waiter is older than the calls that arrive after it, so it runs directly after the write that wakes it. */
#pragma once

#include "rows.h"
#include "waiters.h"

struct procedure_batch {
    /* Set by the queue. */
    struct procedure_stage stage;
    struct procedure_rows rows;
    struct procedure_waiters *waiters; /* with the turns */
    const struct txn_limits *limits;
    uint32_t retention_s;
    bool keeps_history;
    size_t bytes_max;
    uint64_t began; /* env_now() */

    /* Set by the run. Calls in `left` have done nothing, and their `locked_key` says where they go next: it is the
     * locked key, or empty for a reserved one; or the new home after ERR_CALL_ELSEWHERE; or keys for procedure_spread()
     * after ERR_SHORT. */
    struct list ran, left;
    struct command *commands;
    struct bytes *bodies;
    uint32_t count;

    struct buf *encoded, ops; /* the rest is private */
    uint32_t cap;
    struct map by_id;
    size_t bytes;
};

void procedure_batch_init(struct procedure_batch *b, struct procedure_waiters *waiters,
                          const struct txn_limits *limits);
void procedure_batch_run(struct procedure_batch *b, struct procedure_worker *w);
/* Prepares it for the next run. Its lists must be empty. */
void procedure_batch_reset(struct procedure_batch *b);
void procedure_batch_free(struct procedure_batch *b);
