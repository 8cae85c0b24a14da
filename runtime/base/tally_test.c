#include "base/tally.h"

#include "base/duration.h"
#include "base/test.h"

/* Lets `seconds` pass. In each, row 1 gets `requests`. */
static void run(struct tally *t, uint64_t *now, unsigned seconds, unsigned requests)
{
    for (unsigned i = 0; i < seconds; i++) {
        tally_add(t, 1, TALLY_REQUESTS, requests);
        *now += SECOND;
        tally_tick(t, *now);
    }
}

TEST(tally_rates_cover_the_last_seconds_and_totals_cover_all)
{
    struct tally t;
    uint64_t now = 7 * SECOND;
    tally_init(&t, 1, now);
    tally_add(&t, 2, TALLY_REQUESTS, 1000);
    run(&t, &now, 3, 10);
    const struct tally_row *row = map_get_u64(&t.rows, 1);
    CHECK(tally_per_s(&t, row, TALLY_REQUESTS, now) == 10);
    run(&t, &now, 10, 50);
    CHECK(tally_per_s(&t, row, TALLY_REQUESTS, now) == 50);
    run(&t, &now, 10, 0);
    CHECK(tally_per_s(&t, row, TALLY_REQUESTS, now) == 0);
    CHECK_EQ(row->totals[TALLY_REQUESTS], 530);
    CHECK_EQ(row->totals[TALLY_REFUSALS], 0);
    tally_free(&t);
}

TEST(tally_forgets_a_row_after_an_idle_hour)
{
    struct tally t;
    uint64_t now = 0;
    tally_init(&t, 1, now);
    tally_add(&t, 2, TALLY_REFUSALS, 1);
    run(&t, &now, TALLY_IDLE_S, 1);
    CHECK_EQ(t.rows.count, 2);
    run(&t, &now, 2 * TALLY_MARK_S, 1);
    CHECK_EQ(t.rows.count, 1);
    CHECK(map_get_u64(&t.rows, 1) != NULL);
    tally_free(&t);
}

TEST(tally_that_is_full_makes_room_for_a_busy_row_within_seconds)
{
    struct tally t;
    uint64_t now = 0;
    tally_init(&t, 1, now);
    for (uint64_t id = 2; id < 2 * TALLY_ROWS_MAX; id++)
        tally_add(&t, id, TALLY_REQUESTS, 1);
    CHECK_EQ(t.rows.count, TALLY_ROWS_MAX);
    run(&t, &now, 2 * TALLY_MARK_S + 1, 1);
    CHECK(map_get_u64(&t.rows, 1) != NULL);
    tally_free(&t);
}

TEST_MAIN()
