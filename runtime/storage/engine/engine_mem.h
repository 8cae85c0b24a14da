/* Functions of the memory engine for tests and the simulator; engine_mem.c explains what it
 * simulates. */
#pragma once

#include "storage/engine.h"

/* Returns the rows behind the cache, the tables and the hidden ranges (mem_rows.h). */
const struct mem_rows *engine_mem_rows(const struct engine *engine);

/* While `hold` is set, batches become durable only by flush(), and are drained one by one. */
void engine_mem_hold(struct engine *engine, bool hold);

/* Simulates a crash that undoes all batches above `keep`, where durable() <= keep <= last(). The next open finds
 * exactly the batches up to `keep`. Frees the engine; all iterators and snapshots must be freed before. All batches
 * that are not durable must have been held. */
MUST_USE err_t engine_mem_crash(struct engine *engine, uint64_t keep, struct err *e);

/* Gives the engine a bad block, which stays in its directory: reads of the keys in [start, end) fail. `end.data` NULL:
 * no end. After an error the next open may not find it. For these two functions no other thread may use the engine. */
MUST_USE err_t engine_mem_damage(struct engine *engine, enum engine_family family,
                                 struct bytes start, struct bytes end, struct err *e);
/* Lets a compaction meet a bad block, so that all writes fail until the engine is closed. False: there is none. */
bool engine_mem_compact(struct engine *engine);
/* Until the next call or the close, reads of these families fail with an I/O error of the file CURRENT. Bit i stands
 * for family i. */
void engine_mem_fail_reads(struct engine *engine, unsigned families);
