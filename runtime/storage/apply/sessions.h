/* Deduplication of exactly-once writes: each region records which of them it has applied, with their results.
 *
 *   write 42 of client 7       is recorded: the client gets its first result again
 *                              is not recorded, and at or below the client's floor: the client gets SESSION_EXPIRED
 *                              is new: it is applied, and its result is recorded in the same engine batch
 *
 *   sessions   region u64 | client u64   ->   the client's floor and results (session.h)
 *              region u64 | 0            ->   the floor of all clients without a row
 *
 * 1. Results of writes up to the floor may have been deleted. If a write at or below the floor has no recorded result,
 *    it is refused, even if it was never applied. So no write is applied twice. Before the record of a client is
 *    deleted, the region's floor is raised to the newest number in this record.
 * 2. The records depend only on the region's log, so replicas agree. If a region has too many records, it deletes the
 *    one whose newest write has the lowest number. Clients derive their sequence numbers from the clock, so this is the
 *    client that has been idle for longest.
 * 3. A split copies all records to both halves, and a merge unites them. So the result of a write is always in the
 *    region that has its key.
 * 4. The floors are looked at once for each request, before its first write (apply_request()). So a batch is never
 *    applied in part, wherever its numbers lie, and whichever records its own writes displace.
 * 5. The bytes that calls have returned are in further rows (results.h). They may be gone before the rest of a result,
 *    but not before the time that their step has asked for (struct txn_keep), unless the whole record is deleted.
 * 6. These bytes may be values that a hard rule keeps from some stores. So the rows of placed commands (command.h) name
 *    their namespace. A split leaves them only to the halves that have keys of it, and its CLEAR deletes them.
 *
 * Memory is a cache, on which no decision depends. A region's first exactly-once write reads all its records. If all
 * regions together have too many, the least recently used region keeps only its floor, its counts, and the list of the
 * next 32 to 63 clients to evict. From then on it reads each record when its client writes or is evicted. It reads all
 * of them again when that list is used up, when it has too many results, and for a split or merge.
 *
 * Changes are written with the engine batch that causes them. Only the apply thread may call these functions. */
#pragma once

#include "results.h"
#include "session.h"
#include "storage/command.h"
#include "storage/engine.h"

/* the most clients of which a region keeps records */
enum { SESSIONS_MAX = 1024 };
/* For each of them a region keeps so many rows and bytes of results beyond their time: 4,096 rows and 8 MiB in all. */
enum { SESSIONS_RESULT_ROWS = 4, SESSIONS_RESULT_BYTES = 8 << 10 };

struct sessions;
struct sessions *sessions_new(const struct engine_ops *ops, struct engine *engine, uint64_t seed);
/* Replaces SESSIONS_MAX and the limit of records in memory, for simulations; 0: no change. All replicas of a region
 * must have the same `max`. */
void sessions_set_max(struct sessions *sessions, uint32_t max, uint32_t in_memory);
void sessions_free(struct sessions *sessions); /* NULL is allowed */

/* Sets `*is_new` if the write is new: the caller applies it, then calls sessions_record(). Otherwise `ret` gets the
 * write's first result, or ERR_SESSION_EXPIRED if no result is recorded. For a conflict, that result lacks the key's
 * value, which is not recorded. Errors: a failed read, a damaged row, out of memory. */
MUST_USE err_t sessions_check(struct sessions *sessions, uint64_t region,
                              const struct command *command, bool *is_new,
                              struct storage_result *ret, struct err *e);

/* The next six need a sessions_check() of their commands in the same batch. */

/* Records the result of a new write. If the region then has more than SESSIONS_MAX records, deletes the one whose
 * newest write has the lowest number. */
MUST_USE err_t sessions_record(struct sessions *sessions, uint64_t region,
                               const struct command *command, const struct storage_result *result,
                               struct engine_batch *batch, struct err *e);
/* Records the bytes that writes have returned (results_put()), after sessions_record() of these writes. */
MUST_USE err_t sessions_record_bytes(struct sessions *sessions, uint64_t region, uint64_t stamp,
                                     struct bytes results, struct engine_batch *batch,
                                     struct err *e);
/* Deletes the oldest rows of results, as far as they are not kept beyond the stamp `now`. */
MUST_USE err_t sessions_expire_results(struct sessions *sessions, uint64_t region, uint64_t now,
                                       struct engine_batch *batch, struct err *e);
struct results *sessions_results(struct sessions *sessions, uint64_t region);
/* Returns the pins of the command's client, which are valid until a record is added; an empty heap if it has none. */
struct heap *sessions_pins(struct sessions *sessions, uint64_t region,
                           const struct command *command);
/* Takes the `answered` of a command that is not recorded. With `adds`, a client without a record gets one; the caller
 * must then record bytes for it. */
void sessions_acknowledge(struct sessions *sessions, uint64_t region, const struct command *command,
                          bool adds, struct engine_batch *batch);

/* Deletes the rows of results that name a namespace in [first, end). Rows that name none count as those of 0. */
MUST_USE err_t sessions_delete_results(struct sessions *sessions, uint64_t region, uint32_t first,
                                       uint32_t end, struct engine_batch *batch, struct err *e);
/* Copies all records of `region` to `right`. */
MUST_USE err_t sessions_split(struct sessions *sessions, uint64_t region, uint64_t right,
                              struct engine_batch *batch, struct err *e);
/* Moves all records of `right` to `region`. */
MUST_USE err_t sessions_merge(struct sessions *sessions, uint64_t region, uint64_t right,
                              struct engine_batch *batch, struct err *e);
/* Adds all changed records to the batch. Call it before the batch is written. */
MUST_USE err_t sessions_flush(struct sessions *sessions, struct engine_batch *batch, struct err *e);

/* Drops the region's records from memory. Call it after their rows in the engine were changed directly, by an import or
 * a delete. */
void sessions_unload(struct sessions *sessions, uint64_t region);
/* True if a write of the client needs no record from the engine. */
bool sessions_loaded(const struct sessions *sessions, uint64_t region, uint64_t client);

enum { SESSIONS_KEY = 16 };
void sessions_key(uint64_t region, uint64_t client, uint8_t out[SESSIONS_KEY]);
