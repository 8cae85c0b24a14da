/* The pauses of background work: env_pace().
 *
 * A low priority is not enough. The threads of a request run briefly and wait for each other, so Linux often leaves a
 * whole core to a background thread while they share another. And a priority does not spare the disk. */
#include "world_int.h"

#include <time.h>

enum { PAUSE_MAX_NS = 20000000 };

/* The time that the slice has waited for a core or the disk counts as a pause. */
void world_end_slice(struct env_pace *pace, unsigned slowdown)
{
    uint64_t cpu_ns = world_clock(CLOCK_THREAD_CPUTIME_ID);
    if (pace->began != 0) {
        uint64_t worked_ns = cpu_ns - pace->cpu_ns;
        int64_t ns = (int64_t)(pace->began + worked_ns * slowdown - world_clock(CLOCK_MONOTONIC));
        pace->budget->worked_ns += worked_ns;
        if (ns > 0 && slowdown > 1)
            (void)nanosleep(&(struct timespec){ .tv_nsec = ns < PAUSE_MAX_NS ? ns : PAUSE_MAX_NS },
                            NULL);
    }
    pace->began = world_clock(CLOCK_MONOTONIC);
    pace->cpu_ns = cpu_ns;
}
