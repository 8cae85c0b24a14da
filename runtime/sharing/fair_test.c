#include "base/duration.h"
#include "sharing/fair.h"
#include "base/test.h"

enum { N = 200 };

static void push_all(struct fair_queue *q, struct fair_item *items, size_t count, uint32_t ns)
{
    for (size_t i = 0; i < count; i++) {
        items[i] = (struct fair_item){ .ns = ns };
        CHECK_EQ(fair_push(q, &items[i]), ERR_OK);
    }
}

/* An item of namespace n takes n ms. Returns how many were of namespace 1. */
static unsigned serve(struct fair_queue *q, unsigned count)
{
    unsigned of_first = 0;
    while (count-- > 0) {
        uint32_t ns = fair_pop(q)->ns;
        fair_charge(q, ns, ns * MS);
        of_first += ns == 1;
    }
    return of_first;
}

TEST(one_namespace_is_served_by_place_and_then_by_arrival)
{
    struct fair_queue q = { 0 };
    struct fair_item last = { .place.due = 1, .ns = 1 }, items[3];
    CHECK_EQ(fair_push(&q, &last), ERR_OK);
    push_all(&q, items, 3, 1);
    fair_remove(&q, &items[1]);
    fair_remove(&q, &items[1]);
    CHECK(fair_pop(&q) == &items[0]);
    CHECK(fair_pop(&q) == &items[2]);
    CHECK(fair_pop(&q) == &last);
    CHECK(fair_pop(&q) == NULL);
    fair_free(&q);
}

TEST(namespaces_get_equal_time_and_an_idle_one_saves_nothing_up)
{
    struct fair_queue q = { 0 };
    struct fair_item cheap[N], costly[N];
    push_all(&q, cheap, 1, 1);
    push_all(&q, costly, N, 9);
    CHECK_EQ(serve(&q, 100), 1);
    CHECK_EQ(q.lines.count, 1);
    push_all(&q, cheap, N, 1);
    CHECK_EQ(serve(&q, 1), 1);
    CHECK_EQ(serve(&q, 100), 90);
    fair_free(&q);
}

TEST(a_pause_cancels_no_debt)
{
    struct fair_queue q = { 0 };
    struct fair_item cheap[N], costly;
    push_all(&q, &costly, 1, 50);
    push_all(&q, cheap, N, 1);
    CHECK_EQ(serve(&q, 11), 10);
    push_all(&q, &costly, 1, 50);
    CHECK_EQ(serve(&q, 40), 40);
    CHECK_EQ(serve(&q, 1), 0);
    fair_free(&q);
}

TEST(light_namespaces_that_alternate_do_not_starve_a_heavy_one)
{
    struct fair_queue q = { 0 };
    struct fair_item heavy, light[2], *running;
    push_all(&q, &heavy, 1, 1);
    fair_charge(&q, 1, 50 * MS);
    push_all(&q, &light[0], 1, 2);
    for (unsigned i = 1; (running = fair_pop(&q)) != &heavy; i++) {
        CHECK(i < 200 && fair_first(&q) == &heavy);
        push_all(&q, &light[i % 2], 1, 2 + i % 2);
        fair_charge(&q, running->ns, MS);
    }
    fair_free(&q);
}

TEST(only_callers_that_keep_giving_up_show_their_timeout)
{
    struct fair_backlog b = { 0 };
    for (uint64_t i = 0; i < 100; i++)
        CHECK_EQ(fair_guess_timeout(&b, i * MS, SECOND + i), 0);
    for (uint64_t began = 2 * SECOND; began < 60 * SECOND; began += 2 * SECOND)
        CHECK_EQ(fair_guess_timeout(&b, began, began + SECOND), 0);
    for (uint64_t began = 60 * SECOND; began < 61 * SECOND; began += MS)
        fair_guess_timeout(&b, began, began + SECOND);
    CHECK_EQ(fair_guess_timeout(&b, 61 * SECOND, 0), SECOND);
    CHECK(!fair_is_late(&b, 1, 70 * SECOND, 80 * SECOND, SECOND, 70 * SECOND));
    CHECK_EQ(fair_guess_timeout(&b, 70 * SECOND, 0), 0);
}

/* A line whose work takes 3 ms a piece, and has 10 s. */
struct load {
    uint64_t count, gap;   /* of arrivals */
    uint64_t stall;        /* before the first piece */
    uint64_t second_stall; /* after the tenth */
    uint64_t patient;      /* each such piece has ten minutes; 0: none */
    uint64_t served, ended;
};

static struct load run(struct load l)
{
    struct fair_backlog b = { 0 };
    uint64_t now = l.stall;
    for (uint64_t i = 0; i < l.count; i++) {
        bool is_patient = l.patient != 0 && i % l.patient == 0;
        uint64_t began = i * l.gap, deadline = began + (is_patient ? 600 : 10) * SECOND;
        now = now > began ? now : began;
        uint64_t arrived = now / l.gap < l.count ? now / l.gap + 1 : l.count;
        if (fair_is_late(&b, arrived - i - 1, began, deadline, UINT64_MAX, now)) {
            CHECK(!is_patient);
            continue;
        }
        now += 3 * MS + (i == 10 ? l.second_stall : 0);
        l.served++;
        CHECK(now + 100 * MS < deadline);
    }
    l.ended = now;
    return l;
}

TEST(work_that_can_end_in_time_is_not_refused)
{
    CHECK_EQ(run((struct load){ .count = 3200, .gap = 1 }).served, 3200);
    CHECK_EQ(run((struct load){ .count = 4500, .gap = MS }).served, 4500);
    CHECK_EQ(run((struct load){ .count = 9000, .gap = 4 * MS, .stall = 8 * SECOND }).served, 9000);
}

TEST(a_stall_within_a_backlog_is_no_overload)
{
    struct load l = { .count = 3000, .gap = 4 * MS, .stall = SECOND, .second_stall = SECOND };
    CHECK_EQ(run(l).served, 3000);
}

TEST(a_burst_that_is_too_large_loses_only_its_end)
{
    CHECK(run((struct load){ .count = 9000, .gap = 1 }).served > 3200);
}

TEST(an_overloaded_line_stays_busy_and_short)
{
    struct load l = run((struct load){ .count = 30000, .gap = MS, .patient = 100 });
    CHECK(l.served >= 10000);
    CHECK(l.ended < 31 * SECOND);
}

TEST(refusals_of_slow_work_may_wait_for_the_next_result)
{
    const uint64_t count = 20, gap = 100 * MS, took = 500 * MS, timeout = 4 * SECOND;
    struct fair_backlog b = { 0 };
    uint64_t now = 0;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t deadline = i * gap + timeout;
        CHECK(now + took < deadline);
        if (!fair_is_late(&b, count - i - 1, i * gap, deadline, UINT64_MAX, now))
            now += took;
    }
    CHECK(now >= timeout);
}

TEST_MAIN()
