#include "date.h"

#include <stdlib.h>
#include <time.h>

#include "base/test.h"

#define THEN_MS 1767359045000 /* 2026-01-02T13:04:05Z */
#define HOUR_MS INT64_C(3600000)
#define BERLIN  "CET-1CEST,M3.5.0,M10.5.0/3"

static void date_set_zone(const char *zone)
{
    setenv("TZ", zone, 1);
    tzset();
}

/* 0: it is refused. */
static uint64_t date_ms(const char *text)
{
    uint64_t ms = 0;
    return date_parse(text, THEN_MS, &ms) ? ms : 0;
}

TEST(date_parse_reads_what_date_journalctl_and_psql_print)
{
    static const char *const same[] = {
        "Fri Jan  2 14:04:05 CET 2026",    "Fri Jan  2 13:04:05 UTC 2026",
        "Fri Jan  2 02:04:05 PM CET 2026", "Fri 02 Jan 2026 02:04:05 PM CET",
        "Fri  2 Jan 13:04:05 GMT 2026",    "Fri Jan  2 10:04:05 -03 2026",
        "Fri, 02 Jan 2026 14:04:05 +0100", "2026-01-02T14:04:05,000999999+01:00",
        "2026-01-02 18:34:05+05:30",       "2026-01-02T14:04:05+0100",
        "Fri 2026-01-02 14:04:05 CET",     "Jan 02 13:04:05",
        "2026-01-02 14:04:05+01",          "2026-01-02 13:04:05",
    };
    date_set_zone(BERLIN);
    for (size_t i = 0; i < sizeof same / sizeof *same; i++)
        CHECK_EQ(date_ms(same[i]), THEN_MS);
    CHECK_EQ(date_ms("2026-01-02 14:04:05.6+01"), THEN_MS + 600);
    CHECK_EQ(date_ms("Jan 02 13:04:05.123456"), THEN_MS + 123);
    CHECK_EQ(date_ms("2026-01-02T14:04+01:00"), THEN_MS - 5000);
    CHECK_EQ(date_ms("1767359045.123456"), THEN_MS + 123);
    CHECK_EQ(date_ms("Dec 31 13:04:05"), THEN_MS - 48 * HOUR_MS);
    CHECK_EQ(date_ms("2025-10-26 02:30:00 CET") - date_ms("2025-10-26 02:30:00 CEST"), HOUR_MS);
}

TEST(date_parse_guesses_nothing)
{
    static const char *const invalid[] = {
        "Fri Jan  2 14:04:05 IST 2026",
        "2026-07-02 14:04:05 CET",
        "2026-01-02 14:04:05 PM",
        "2026-01-02 14:04:05 2025",
        "2026-01-02 14:04:05.",
        "2026-01-02 14:04:75",
        "2026-01-02 14",
        "Feb 30 14:04:05",
        "14:04:05",
    };
    date_set_zone(BERLIN);
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        CHECK_EQ(date_ms(invalid[i]), 0);
}

TEST(date_check_zone_takes_a_time_without_a_zone_only_on_utc)
{
    struct err e = { 0 };
    date_set_zone(BERLIN);
    CHECK_EQ(date_check_zone("2025-07-02 13:05:05", THEN_MS, &e), ERR_INVALID_ARGUMENT);
    CHECK(strstr(e.msg, "2025-07-02T13:05:05+02:00"));
    CHECK_EQ(date_check_zone("Jan 02 14:04:05.5", THEN_MS, &e), ERR_INVALID_ARGUMENT);
    CHECK(strstr(e.msg, "2026-01-02T14:04:05.500+01:00, and for UTC 2026-01-02T14:04:05.500Z"));
    CHECK_EQ(date_check_zone("2026-01-02 14:00:00Z", THEN_MS, &e), ERR_OK);
    CHECK_EQ(date_check_zone("1767359045.5", THEN_MS, &e), ERR_OK);
    date_set_zone("NST3:30");
    CHECK_EQ(date_check_zone("2026-01-02 08:00:00", THEN_MS, &e), ERR_INVALID_ARGUMENT);
    CHECK(strstr(e.msg, "2026-01-02T08:00:00-03:30"));
    date_set_zone("GMT0BST,M3.5.0/1,M10.5.0");
    CHECK_EQ(date_check_zone("2026-01-02 08:00:00", THEN_MS, &e), ERR_INVALID_ARGUMENT);
    date_set_zone("UTC0");
    CHECK_EQ(date_check_zone("2026-01-02 08:00:00", THEN_MS, &e), ERR_OK);
}

TEST(date_check_zone_names_a_zone_that_is_not_the_local_one)
{
    struct err e = { 0 };
    date_set_zone(BERLIN);
    CHECK_EQ(date_check_zone("Fri Jan  2 14:04:05 CET 2026", THEN_MS, &e), ERR_OK);
    CHECK_EQ(date_check_zone("Fri Jan  2 08:04:05 EST 2026", THEN_MS, &e), ERR_INVALID_ARGUMENT);
    CHECK(strstr(e.msg, "\"EST\" is not the local time zone"));
}

TEST_MAIN()
