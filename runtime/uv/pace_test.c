/* When background work pauses, and for how long. The functions below take the place of the system's. */
#include "base/test.h"

#include <sys/resource.h>
#include <time.h>

#include "uv/world.h"

static struct thread {
    long now_ms, cpu_ms, preemptions, slept_ms;
} thread;

int getrusage(__rusage_who_t who, struct rusage *usage)
{
    CHECK_EQ(who, RUSAGE_THREAD);
    usage->ru_nivcsw = thread.preemptions;
    return 0;
}

int clock_gettime(clockid_t clock, struct timespec *ret)
{
    long ms = clock == CLOCK_THREAD_CPUTIME_ID ? thread.cpu_ms : thread.now_ms;
    *ret = (struct timespec){ ms / 1000, ms % 1000 * 1000000 };
    return 0;
}

int nanosleep(const struct timespec *time, struct timespec *rest)
{
    (void)rest;
    thread.now_ms += time->tv_nsec / 1000000;
    thread.slept_ms += time->tv_nsec / 1000000;
    return 0;
}

struct work {
    unsigned slowdown;
    long cpu_ms, waits_ms; /* of each slice */
    bool is_preempted;     /* once */
};

/* Returns how long ten slices pause. */
static long paused_ms(struct work work)
{
    struct world *world;
    struct err e = { 0 };
    thread = (struct thread){ .preemptions = 99 };
    CHECK_OK(world_open(NULL, &world, &e), e);
    struct env_pace pace = env_pace_begin(world_env(world));
    world_close(world);
    for (int slice = 0; slice < 10; slice++) {
        thread.cpu_ms += work.cpu_ms;
        thread.now_ms += work.cpu_ms + work.waits_ms;
        thread.preemptions += work.is_preempted && slice == 2;
        for (int row = 0; row < 1024; row++)
            env_pace(&pace, 0, work.slowdown);
    }
    return thread.slept_ms;
}

static const struct work preempted = { .slowdown = 8, .cpu_ms = 1, .is_preempted = true };

TEST(preempted_work_pauses_after_four_slices)
{
    CHECK_EQ(paused_ms(preempted), 4 * 7);
}

TEST(work_with_a_core_of_its_own_does_not_pause)
{
    struct work work = preempted;
    work.is_preempted = false;
    CHECK_EQ(paused_ms(work), 0);
}

TEST(waiting_counts_as_a_pause)
{
    struct work work = preempted;
    work.waits_ms = 5;
    CHECK_EQ(paused_ms(work), 4 * 2);
    work.waits_ms = 50;
    CHECK_EQ(paused_ms(work), 0);
}

TEST(pause_after_a_long_slice_is_limited)
{
    struct work work = preempted;
    work.cpu_ms = 900;
    CHECK_EQ(paused_ms(work), 4 * 20);
}

TEST_MAIN()
