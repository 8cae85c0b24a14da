/* Starts a full compaction when the data files of a full disk are larger than the regions explain.
 *
 * The engine guesses its garbage from the statistics of its files (storage/engine/garbage.h). These miss a few large
 * rows that were deleted among many small ones, and replaced rows that a snapshot has kept through a compaction.
 *
 *   files = ratio * rows + excess      `ratio`: the best compression that was seen since the last such compaction
 *
 * A compaction begins when the excess has grown by a tenth of the files. So a wrong guess costs only one. One that
 * lacked room or met a snapshot proves nothing. The next waits for 30 s, and ten times its duration. */
#pragma once

#include <stdint.h>

struct region_leftovers {
    double ratio;       /* at most 1; 0: not known */
    double excess;      /* bytes that the last compaction has not freed */
    bool has_compacted; /* `ratio` and `excess` are from before the latest compaction */
    bool was_cut_short;
    uint64_t began, not_before; /* env_now(); `began` is 0 unless the compaction runs */
};

/* Takes the size of the data files and of the rows, while the engine rests. True: a full compaction should begin. */
bool region_leftovers_are_many(struct region_leftovers *l, uint64_t file_bytes, uint64_t row_bytes);

struct region_store;
void region_leftovers_tick(struct region_store *rs); /* every second */
