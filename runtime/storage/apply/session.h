/* The deduplication record of one client in one region: the first result of each exactly-once write.
 * Consecutive writes with equal results form a run if they arrive in order.
 *
 *   floor 41                       42 .. 47: OK        50: OK, version 3        51: CONFLICT, version 7
 *   expired, results deleted       recorded            48 and 49 have not arrived
 *
 * A write is recorded, or it has expired (its number is at or below the floor), or it is new. Clients count upwards,
 * but writes may arrive in any order. The format of a row in family `sessions`:
 *
 *   | 1 u8 | floor u64 | run run ... |     run | gap varint | count varint | code u8 + 128 if absent | version varint |
 *
 * The gap is how many sequence numbers lie between a run and the run before it. For the first run, it is the sequence
 * number of its first write. The same calls give the same bytes on all replicas. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* The most runs that a record may have. If there are more, the oldest run is deleted, and its writes have expired. The
 * records of 1000 clients at this limit are about 2 MiB, which a split copies in one batch. */
enum { SESSION_RUNS_MAX = 256 };

struct session_run {
    uint64_t seq, count; /* number of the first write; how many writes the run has */
    uint64_t version;
    uint8_t code; /* the err_t of the result; below 64 */
    bool absent;  /* as in struct storage_result */
};

struct session {
    uint64_t client;
    uint64_t floor; /* writes up to this number have expired: their results were deleted */
    struct session_run *runs; /* ascending, without overlap */
    uint32_t count, cap;
};

void session_free(struct session *s); /* frees the runs; {0} is allowed */
/* Returns the run of equal results to which write `seq` belongs. NULL: no result of this write is recorded. */
const struct session_run *session_find(const struct session *s, uint64_t seq);
/* Returns the highest recorded number; 0: none. */
uint64_t session_newest(const struct session *s);
/* Adds a run of results. None of its writes may be recorded yet. ERR_NOMEM. */
MUST_USE err_t session_add(struct session *s, const struct session_run *run);
/* Call it when the client has received the results of all its writes below `answered`, and will not repeat them. Raises
 * the floor to `answered` - 1, and deletes the runs that end below `answered`. A run that also has later writes is kept
 * whole. */
void session_forget(struct session *s, uint64_t answered);
/* Adds all results of `from`, a record of the same client, to `s`. If both records have a result
 * for a write, the two results are equal. ERR_NOMEM. */
MUST_USE err_t session_merge(struct session *s, const struct session *from);

/* Appends the record as the value of its row. ERR_NOMEM. */
MUST_USE err_t session_encode(const struct session *s, struct buf *ret);
/* Decodes the value of a row. `ret` must have no runs, and its client must be set. ERR_CORRUPTION; ERR_NOMEM. */
MUST_USE err_t session_decode(struct bytes in, struct session *ret);
