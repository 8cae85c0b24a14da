/* The calls of one region run one after the other on a worker, each on the rows that those before it have left.
 *
 *   turns, the oldest call first --> run --a result--> `ran`, with its command
 *     ^                               |----tx:wait()--> `ran`, and the waiters
 *     '-- waiters that a write wakes  '----any other outcome--> `left`
 *
 * A waiter is older than the calls that arrive after it, so it runs directly after the write that wakes it.
 *
 * A batch may run in several rounds, each with its own stamp. The draft may go on into the next batch. */
#pragma once

#include "rows.h"
#include "waiters.h"

/* What a batch leaves for the log. */
struct procedure_entry {
    struct list ran;
    struct command *commands;
    struct bytes *bodies;
    uint32_t count;

    struct buf *encoded; /* the rest is private */
    uint32_t cap;
};

struct procedure_batch {
    /* Set by the queue. */
    struct procedure_stage stage;
    struct procedure_rows rows;
    struct procedure_entry *entry;
    struct procedure_waiters *waiters; /* with the turns */
    const struct txn_limits *limits;
    uint32_t retention_s;
    bool keeps_history;
    bool is_ordering; /* procedure_is_ordering() */
    size_t bytes_max;
    uint64_t began; /* env_now() of this round */

    /* Set by the run. These calls have done nothing, and their outcome says where they go next. */
    struct list left;

    struct buf ops; /* the rest is private */
    struct map by_id;
    struct fair_backlog backlog;
    struct procedure_batch_use {
        uint32_t runs;
        uint64_t instructions;
        size_t bytes, result_bytes;
    } used;
};

void procedure_batch_init(struct procedure_batch *b, struct procedure_waiters *waiters,
                          const struct txn_limits *limits);
/* Begins a batch, which fills an empty entry. */
void procedure_batch_begin(struct procedure_batch *b, struct procedure_entry *entry);
/* One round. If it leaves turns, the batch is full. */
void procedure_batch_run(struct procedure_batch *b, struct procedure_states *states);
/* Drops the draft: the next round reads all rows from the engine. */
void procedure_batch_close(struct procedure_batch *b);
void procedure_batch_free(struct procedure_batch *b);

void procedure_entry_clear(struct procedure_entry *entry);
void procedure_entry_free(struct procedure_entry *entry);
