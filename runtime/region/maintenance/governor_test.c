#include "governor.h"

#include "base/test.h"
#include "env/env.h"

struct machine {
    struct governor governor;
    struct governor_input totals;
    enum governor_kind kind;
    unsigned slowdown;
};

/* In each step, 100 requests take `us`; 0: there are none. Returns the last slowdown. */
static unsigned run(struct machine *m, unsigned steps, int64_t us, bool works)
{
    while (steps-- > 0) {
        m->totals.requests[m->kind].count += us > 0 ? 100 : 0;
        m->totals.requests[m->kind].us += 100 * us;
        m->totals.worked_ns += works;
        m->slowdown = governor_step(&m->governor, &m->totals);
        CHECK(m->slowdown >= 1 && m->slowdown <= ENV_SLOWDOWN_MAX);
    }
    return m->slowdown;
}

static struct machine calm_machine(enum governor_kind kind)
{
    struct machine m = { .kind = kind };
    run(&m, 50, 1000, /* works */ false);
    return m;
}

TEST(work_begins_gently_and_speeds_up_while_it_does_no_harm)
{
    struct machine m = calm_machine(GOVERNOR_WRITES);
    CHECK_EQ(m.slowdown, 4);
    CHECK_EQ(run(&m, 12, 1400, true), 1);
}

TEST(each_kind_of_slow_requests_slows_work_down_until_they_end)
{
    for (enum governor_kind kind = 0; kind < GOVERNOR_KINDS; kind++) {
        struct machine m = calm_machine(kind);
        run(&m, 20, 1000, true);
        CHECK_EQ(run(&m, 3, 3000, true), ENV_SLOWDOWN_MAX);
        CHECK_EQ(run(&m, 3, 0, true), 1);
    }
}

/* Work at full speed adds 2 ms, and a quarter of a millisecond at the greatest slowdown. */
TEST(long_work_does_not_become_the_calm_latency)
{
    struct machine m = calm_machine(GOVERNOR_WRITES);
    for (int step = 0; step < 10000; step++)
        CHECK(run(&m, 1, 1000 + 2000 / m.slowdown, true) > 1);
    CHECK(m.governor.calm[GOVERNOR_WRITES].us <= 1250);
}

TEST(latency_that_work_does_not_cause_becomes_the_calm_one)
{
    struct machine m = calm_machine(GOVERNOR_WRITES);
    CHECK_EQ(run(&m, 5, 20000, true), ENV_SLOWDOWN_MAX);
    CHECK_EQ(run(&m, 80, 20000, true), 1);
}

/* The light load takes 1 ms, and work at full speed adds 8. */
TEST(calm_latency_of_a_heavier_load_does_not_hide_harm_for_long)
{
    for (unsigned idle_steps = 0; idle_steps <= 10; idle_steps += 10) {
        struct machine m = { .kind = GOVERNOR_WRITES };
        run(&m, 50, 10000, false);
        run(&m, 15, 10000, true);
        run(&m, idle_steps, 0, true);
        for (unsigned step = 0; step < 1000; step++) {
            run(&m, 1, 1000 + 8000 / m.slowdown, true);
            CHECK(m.slowdown >= 3 || (idle_steps == 0 && step < 100));
        }
    }
}

TEST(one_stall_does_not_hide_later_harm)
{
    struct machine m = calm_machine(GOVERNOR_WRITES);
    run(&m, 1, 5000000, false);
    CHECK_EQ(run(&m, 1, 3000, true), ENV_SLOWDOWN_MAX);
}

TEST(writes_of_background_work_and_their_syncs_are_no_requests)
{
    struct machine m = calm_machine(GOVERNOR_SYNCS);
    for (int step = 0; step < 3; step++) {
        m.totals.own_writes.count++;
        m.totals.own_writes.us += 50000;
        m.totals.requests[GOVERNOR_WRITES] = m.totals.own_writes;
        run(&m, 1, 9000, true);
    }
    CHECK_EQ(m.slowdown, 1);
}

TEST(background_writes_of_other_stores_count_as_work_here)
{
    struct machine serving = calm_machine(GOVERNOR_WRITES), idle = calm_machine(GOVERNOR_SYNCS);
    serving.totals.others_write = idle.totals.others_write = true;
    CHECK_EQ(run(&serving, 3, 3000, false), ENV_SLOWDOWN_MAX);
    CHECK_EQ(run(&idle, 3, 9000, false), 1);
}

TEST(nothing_slows_down_on_a_full_disk)
{
    struct machine m = calm_machine(GOVERNOR_WRITES);
    m.totals.disk_full = true;
    CHECK_EQ(run(&m, 1, 9000, true), 1);
}

TEST_MAIN()
