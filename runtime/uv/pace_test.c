/* When background work pauses, and for how long. The functions below take the place of the system's. */
#include "base/test.h"

#include <time.h>

#include "uv/world.h"

static struct thread {
    long now_ms, cpu_ms, slept_ms;
} thread;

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
    unsigned slowdown, most;
    long cpu_ms, waits_ms; /* of each slice */
};

/* Returns how long ten slices pause. */
static long paused_ms(struct work work)
{
    struct world *world;
    struct err e = { 0 };
    struct env_budget budget = { .slowdown = work.slowdown };
    thread = (struct thread){ .now_ms = 1, .cpu_ms = 99 };
    CHECK_OK(world_open(&world, &e), e);
    struct env_pace pace = env_pace_begin(world_env(world), &budget);
    world_close(world);
    env_pace(&pace, 0, work.most);
    for (int slice = 0; slice < 10; slice++) {
        thread.cpu_ms += work.cpu_ms;
        thread.now_ms += work.cpu_ms + work.waits_ms;
        for (int row = 0; row < 1024; row++)
            env_pace(&pace, 0, work.most);
    }
    CHECK_EQ(budget.worked_ns, 10 * work.cpu_ms * 1000000);
    return thread.slept_ms;
}

TEST(work_follows_the_budget_up_to_its_own_limit)
{
    CHECK_EQ(paused_ms((struct work){ .slowdown = 8, .most = 8, .cpu_ms = 1 }), 10 * 7);
    CHECK_EQ(paused_ms((struct work){ .slowdown = 8, .most = 2, .cpu_ms = 1 }), 10);
    CHECK_EQ(paused_ms((struct work){ .slowdown = 1, .most = 8, .cpu_ms = 1 }), 0);
    CHECK_EQ(paused_ms((struct work){ .slowdown = 0, .most = 8, .cpu_ms = 1 }), 0);
}

TEST(waiting_counts_as_a_pause)
{
    CHECK_EQ(paused_ms((struct work){ 8, 8, .cpu_ms = 1, .waits_ms = 5 }), 10 * 2);
    CHECK_EQ(paused_ms((struct work){ 8, 8, .cpu_ms = 1, .waits_ms = 50 }), 0);
}

TEST(pause_after_a_long_slice_is_limited)
{
    CHECK_EQ(paused_ms((struct work){ 8, 8, .cpu_ms = 900 }), 10 * 20);
}

TEST_MAIN()
