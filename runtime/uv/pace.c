/* Pauses background work while cores are short: env_pace().
 *
 * A low priority is not enough. The threads of a request run briefly and wait for each other, so Linux often leaves a
 * whole core to a background thread while they share another. SCHED_IDLE prevents that, but with it a busy machine
 * could stop the work altogether. */
#include "world_int.h"

#include <sys/resource.h>
#include <time.h>

enum {
    PAUSES_PER_PREEMPTION = 4, /* even on a busy machine, many slices run undisturbed */
    PAUSE_MAX_NS = 20000000,
};

static uint64_t count_preemptions(void)
{
    struct rusage usage = { 0 };
    (void)getrusage(RUSAGE_THREAD, &usage);
    return (uint64_t)usage.ru_nivcsw;
}

/* The time that the slice has waited for a core or the disk counts as a pause. */
static void pause_after_slice(const struct env_pace *pace, unsigned slowdown)
{
    uint64_t cpu_ns = world_clock(CLOCK_THREAD_CPUTIME_ID) - pace->cpu_ns;
    int64_t ns = (int64_t)(pace->began + cpu_ns * slowdown - world_clock(CLOCK_MONOTONIC));
    if (ns > 0)
        (void)nanosleep(&(struct timespec){ .tv_nsec = ns < PAUSE_MAX_NS ? ns : PAUSE_MAX_NS },
                        NULL);
}

void world_end_slice(struct env_pace *pace, unsigned slowdown)
{
    uint64_t preemptions = count_preemptions();
    if (pace->began != 0 && preemptions != pace->preemptions)
        pace->pauses = PAUSES_PER_PREEMPTION;
    if (pace->pauses > 0 && slowdown > 1) {
        pace->pauses--;
        pause_after_slice(pace, slowdown);
    }
    pace->preemptions = preemptions;
    pace->began = world_clock(CLOCK_MONOTONIC);
    pace->cpu_ns = world_clock(CLOCK_THREAD_CPUTIME_ID);
}
