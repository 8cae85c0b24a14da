/* For background work that writes through the log, such as sweeps: it asks the store's governor (governor.h) for the
 * size of its batches and the pauses between them. Work in a thread uses env_pace() instead. */
#pragma once

#include "region/region.h"

/* Returns the present slowdown, but at most `most` and at least 1. A batch has this fraction of its full size. */
unsigned region_background_slowdown(struct region_store *rs, unsigned most);
/* Call it in the `done` of each write that has succeeded. Returns the pause before the next one, in ns. */
uint64_t region_background_written(struct region_store *rs, const struct region_write *w,
                                   unsigned slowdown);
