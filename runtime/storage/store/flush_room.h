/* The log must not take the disk space that a flush of the engine needs. A flush that runs out of space stops the
 * store, and without one the space of deleted keys is never freed. Any thread may call these functions. */
#pragma once

#include <stdint.h>

struct storage;

/* From now on, the log creates a file only if `bytes` of the disk stay free. */
void storage_leave_room(struct storage *store, uint64_t bytes);
/* Returns the disk space that storage_preallocate() is about to take for new log segments. */
uint64_t storage_preallocation_bytes(struct storage *store);
