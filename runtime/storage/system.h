/* The system namespace of a store: the rows of the placement driver, with their history. They are in memory for
 * readers, and in the engine's column family `system`.
 *
 *   COMMAND_SYSTEM ──> mvcc_mem ──> new versions of rows ──> the engine batch that is being built
 *                         │                                          │ written
 *                         └── readers see the commit <── publish ────┘
 *
 * 1. The result and the commit timestamp of a command depend only on the log and the rows, so they are equal on all
 *    replicas. The timestamp is above that of the commit before, and not below the stamp of the log entry.
 * 2. Memory and engine have the same versions of each row. An old version can be read for at least SYSTEM_KEPT_LEAST
 *    after a commit has replaced it.
 * 3. A scan holds the lock while it copies a page of rows, but not while it calls the reader's function.
 *
 * Only the apply thread changes the namespace. That is the thread inside the store's critical section `applying`
 * (store_int.h). */
#pragma once

#include "mvcc/history.h"
#include "storage/command.h"
#include "storage/engine.h"

/* Old versions are kept for four hours, or for five minutes if batches have `trims_early`. The unit is that of
 * timestamps: milliseconds << 16. */
#define SYSTEM_KEPT       ((uint64_t)4 * 3600 * 1000 << 16)
#define SYSTEM_KEPT_LEAST ((uint64_t)5 * 60 * 1000 << 16)

struct system;

/* Reads the rows from the engine. ERR_CORRUPTION: a row is damaged. */
MUST_USE err_t system_open(struct env *env, const struct engine_ops *ops, struct engine *engine,
                           struct system **ret, struct err *e);
void system_close(struct system *system); /* NULL is allowed */
/* Reads the rows from the engine again, after they were imported or deleted. After an error the state is unchanged. */
MUST_USE err_t system_load(struct system *system, struct err *e);

/* Applies the command in memory, and adds its rows to `batch`. `hlc`: the stamp of its log entry. result->version gets
 * the timestamp of this commit. If result->rc is ERR_CONFLICT or ERR_OVERFLOW, nothing was committed, and
 * result->version has the timestamp of the last commit. If the function itself returns an error, memory may have
 * changes that the engine will not get, so the store must fail. */
MUST_USE err_t system_apply(struct system *system, struct engine_batch *batch,
                            const struct command *command, uint64_t hlc,
                            struct storage_result *result, struct err *e);
/* Makes the applied changes visible to readers. Call it after the batch was written. */
void system_publish(struct system *system);

/* Returns the interface for readers. Any thread may use it until system_close(). */
const struct mvcc *system_mvcc(const struct system *system);
