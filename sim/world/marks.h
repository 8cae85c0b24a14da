/* Fires the marks of the product (env/marks.h) on all machines of a simulation. A seed uses a few of them, each with a
 * chance of its own. None fires before sim_marks_begin(), or after sim_marks_end(). */
#pragma once

#include "env/marks.h"
#include "sim_world/world.h"

struct sim_mark_counts {
    uint64_t fired[ENV_MARKS];
};

/* `counts` is borrowed until the end. Second faults are at least `gap_ns` apart, and crashes ten times that. */
void sim_marks_begin(struct sim_world *any, uint64_t seed, uint64_t gap_ns,
                     struct sim_mark_counts *counts);
/* The same for one mark, which a scene is about to reach. */
void sim_marks_aim(struct sim_world *any, unsigned mark, uint64_t seed,
                   struct sim_mark_counts *counts);
void sim_marks_end(struct sim_world *any);
/* Prints one line with all marks and their counts. */
void sim_marks_print(const struct sim_mark_counts *counts, FILE *out);
