#include "base/prng.h"
#include "base/test.h"
#include "model/tso.h"

enum { AHEAD_MS = 3000, NO_SAVED_WINDOW = 0, NO_GUARD = 0 };

static struct tso start(uint64_t now_ms, uint64_t saved_end_ms)
{
    struct tso t;
    struct err e = { 0 };
    bool first_start = saved_end_ms == NO_SAVED_WINDOW;
    CHECK_OK(
        tso_start(&t, TSO_COUNT_MAX, AHEAD_MS, now_ms, saved_end_ms, first_start, NO_GUARD, &e), e);
    return t;
}

static struct tso_answer take(struct tso *t, uint64_t now_ms, uint32_t count)
{
    struct tso_answer a;
    struct err e = { 0 };
    CHECK_OK(tso_take(t, now_ms, count, &a, &e), e);
    return a;
}

TEST(tso_first_stamps_wait_for_a_durable_window)
{
    struct tso t = start(1000, NO_SAVED_WINDOW), before = t;
    struct tso_answer a = take(&t, /* now_ms */ 1000, /* count */ 5);
    CHECK(a.kind == TSO_WINDOW && a.window_end_ms == 4000);
    CHECK(memcmp(&t, &before, sizeof t) == 0); /* only the answer TSO_STAMPS changes `t` */
    tso_window_saved(&t, a.window_end_ms);
    a = take(&t, 1000, 5);
    CHECK(a.kind == TSO_STAMPS);
    CHECK_EQ(a.first, tso_pack(1000, 0));
    CHECK_EQ(take(&t, 1000, 1).first, tso_pack(1000, 5));
    CHECK_EQ(take(&t, 1001, 1).first, tso_pack(1001, 0));
    CHECK_EQ(take(&t, 500, 1).first, tso_pack(1001, 1)); /* the clock was set back */
    CHECK_EQ(take(&t, 3999, 1).kind, TSO_STAMPS);
    CHECK_EQ(take(&t, 4000, 1).kind, TSO_WINDOW); /* only timestamps below 4000 ms are allowed */
    CHECK_EQ(tso_physical(tso_pack(4000, 7)), 4000);
    CHECK_EQ(tso_logical(tso_pack(4000, 7)), 7);
}

TEST(d47_tso_counts_are_limited)
{
    struct tso t = start(1000, NO_SAVED_WINDOW);
    struct tso_answer a;
    struct err e = { 0 };
    tso_window_saved(&t, 4000);
    t.count_max = 100;
    CHECK_EQ(tso_take(&t, 1000, 0, &a, &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(tso_take(&t, 1000, 101, &a, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "must be 1 to 100");
    CHECK_EQ(tso_take(&t, 1000, UINT32_MAX, &a, &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(take(&t, 1000, 100).kind, TSO_STAMPS);
}

TEST(d47_tso_full_millisecond_waits_for_the_next_one)
{
    struct tso t = start(1000, NO_SAVED_WINDOW);
    tso_window_saved(&t, 9000);
    CHECK_EQ(take(&t, 1000, TSO_COUNT_MAX - 3).kind, TSO_STAMPS);
    struct tso_answer a = take(&t, 1000, 4); /* would need two milliseconds */
    CHECK(a.kind == TSO_WAIT && a.until_ms == 1001);
    /* exactly three are left */
    CHECK_EQ(take(&t, 1000, 3).first, tso_pack(1000, TSO_COUNT_MAX - 3));
    a = take(&t, 1000, 1); /* now the millisecond is full */
    CHECK(a.kind == TSO_WAIT && a.until_ms == 1001);
    CHECK_EQ(take(&t, 1001, TSO_COUNT_MAX).first, tso_pack(1001, 0));
    CHECK_EQ(take(&t, 1001, 1).kind, TSO_WAIT);
}

TEST(tso_does_not_wait_for_a_clock_that_was_set_back)
{
    struct tso t = start(5000000, NO_SAVED_WINDOW);
    tso_window_saved(&t, 5000100);
    CHECK_EQ(take(&t, 5000000, TSO_COUNT_MAX).kind, TSO_STAMPS);
    struct tso_answer a = take(&t, 5000000 - 3600000, 2); /* an hour earlier */
    CHECK_EQ(a.kind, TSO_STAMPS);
    CHECK_EQ(a.first, tso_pack(5000001, 0));
}

TEST(tso_window_is_requested_before_it_is_needed)
{
    struct tso t = start(1000, NO_SAVED_WINDOW);
    CHECK_EQ(tso_window_wanted(&t, 1000), 4000);
    tso_window_saved(&t, 4000);
    CHECK_EQ(tso_window_wanted(&t, 1000), 0);
    CHECK_EQ(tso_window_wanted(&t, 2500), 0);
    CHECK_EQ(tso_window_wanted(&t, 2501), 5501); /* less than AHEAD_MS / 2 is left */
    tso_window_saved(&t, 5501);
    tso_window_saved(&t, 4000); /* a late result of an older save has no effect */
    CHECK_EQ(t.window_end_ms, 5501);
}

/* The leader changes 100 times while the clock stands still. Each new leader begins at the end of its predecessor's
 * window. That must move the window by only 1 ms, not by AHEAD_MS. `flotilla recover` relies on this: it waits until
 * the clock has passed the timestamps of lost stores, and expects them to be at most one window ahead of the clock. */
TEST(tso_many_leaders_do_not_get_ahead_of_the_clock)
{
    enum { NOW_MS = 1000, LEADERS = 100 };
    uint64_t saved = NO_SAVED_WINDOW;
    for (int i = 0; i < LEADERS; i++) {
        struct tso t = start(NOW_MS, saved);
        struct tso_answer a = take(&t, NOW_MS, 1);
        CHECK(a.kind == TSO_WINDOW && a.window_end_ms > saved);
        tso_window_saved(&t, saved = a.window_end_ms);
        CHECK_EQ(take(&t, NOW_MS, 1).kind, TSO_STAMPS);
        CHECK_EQ(tso_window_wanted(&t, NOW_MS), 0);
    }
    CHECK(saved < NOW_MS + AHEAD_MS + LEADERS);
}

TEST(d46_tso_lost_window_is_an_error)
{
    enum { COUNT_MAX = 10, NOW_MS = 1000, GUARD_MS = 5 };
    struct tso t;
    struct err e = { 0 };
    bool first_start = false;
    CHECK_EQ(tso_start(&t, COUNT_MAX, AHEAD_MS, NOW_MS, NO_SAVED_WINDOW, first_start, NO_GUARD, &e),
             ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "replace this store");
    /* the first start of a cluster needs no saved window */
    first_start = true;
    CHECK_OK(tso_start(&t, COUNT_MAX, AHEAD_MS, NOW_MS, NO_SAVED_WINDOW, first_start, GUARD_MS, &e),
             e);
    CHECK_EQ(tso_physical(t.next), NOW_MS + GUARD_MS);
}

/* The clock jumps, the oracle restarts with only the saved window, and some saves never happen.
 * Every timestamp must be above all earlier ones and below a durable window, and each request must
 * stay within one millisecond. */
TEST(d45_tso_grows_under_any_clock_and_across_restarts)
{
    struct prng p;
    prng_seed(&p, 8);
    uint64_t now = 1ull << 33, saved = 0, last = 0;
    unsigned stamps = 0, waits = 0, windows = 0;
    struct tso t = start(now, NO_SAVED_WINDOW);
    for (int step = 0; step < 200000; step++) {
        if (prng_chance(&p, 1, 500) && saved != 0)
            t = start(now, saved);
        if (prng_chance(&p, 1, 200))
            now += prng_below(&p, 3600000);
        if (prng_chance(&p, 1, 200))
            now -= prng_below(&p, 3600000);
        if (prng_chance(&p, 1, 3))
            now += prng_below(&p, 3);
        uint32_t count = (uint32_t)(1 + prng_below(&p, prng_chance(&p, 1, 4) ? TSO_COUNT_MAX : 50));
        struct tso_answer a = take(&t, now, count);
        switch (a.kind) {
        case TSO_STAMPS:
            CHECK(a.first > last);
            last = a.first + count - 1;
            CHECK_EQ(tso_physical(a.first), tso_physical(last));
            CHECK(tso_physical(last) < saved);
            stamps++;
            break;
        case TSO_WINDOW:
            CHECK(a.window_end_ms > t.window_end_ms);
            if (prng_chance(&p, 1, 2))
                tso_window_saved(&t, saved = a.window_end_ms);
            windows++;
            break;
        case TSO_WAIT:
            CHECK_EQ(a.until_ms, now + 1);
            now = a.until_ms;
            waits++;
            break;
        }
    }
    print_message("%u batches, %u waits, %u windows\n", stamps, waits, windows);
    CHECK(stamps > 50000 && waits > 100 && windows > 100);
}

TEST_MAIN()
