/* Functions of the memory engine for tests and the simulator; engine_mem.c explains what it
 * simulates. */
#pragma once

#include "storage/engine.h"

/* While `hold` is set, batches become durable only by flush(). */
void engine_mem_hold(struct engine *engine, bool hold);

/* Simulates a crash that undoes all batches above `keep`, where durable() <= keep <= last(). The next open finds
 * exactly the batches up to `keep`. Frees the engine; all iterators and snapshots must be freed before. */
MUST_USE err_t engine_mem_crash(struct engine *engine, uint64_t keep, struct err *e);
