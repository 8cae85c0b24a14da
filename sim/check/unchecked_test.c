#include "sim_check/unchecked.h"

#include "base/test.h"

TEST(unchecked_fails_above_two_percent_of_a_large_sample)
{
    char text[500] = "";
    FILE *out = fmemopen(text, sizeof text, "w");
    struct unchecked u = { .count = { 10 }, .of = { 499 } };
    CHECK(unchecked_report(&u, out));
    unchecked_note(&u, UNCHECKED_EPISODES, true);
    CHECK(unchecked_report(&u, out));
    unchecked_note(&u, UNCHECKED_EPISODES, false);
    CHECK(!unchecked_report(&u, out));
    fclose(out);
    CHECK_CONTAINS(text, "  unchecked 11 of 501 Redis episodes\nFAILED");
}

TEST_MAIN()
