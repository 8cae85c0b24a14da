/* For background work that writes through the log, such as sweeps: it asks the store's governor (governor.h) for the
 * size of its batches and the pauses between them. Work in a thread uses env_pace() instead. */
#pragma once

#include "region/region.h"

/* Returns the present slowdown, but at most `most` and at least 1. A batch has this fraction of its full size.
 * Every replica applies a write, so this is the greatest slowdown of this store and of those that send it messages. */
unsigned region_background_slowdown(struct region_store *rs, unsigned most);
/* Counts a step that has taken this long. Returns the pause before the next one, in ns. */
uint64_t region_background_worked(struct region_store *rs, uint64_t took_ns);
/* The same for a step that is one write. Call it in its `done`, if it has succeeded. */
uint64_t region_background_written(struct region_store *rs, const struct region_write *w,
                                   unsigned slowdown);
