/* Limits of failed logins. */
#include "attempts.h"

#include "base/duration.h"
#include "base/test.h"

TEST(attempts_are_limited_by_name)
{
    struct attempts a = { .forget_interval_ns = 6 * SECOND, .failures_max = 10 };
    uint64_t now = 1000 * SECOND;
    for (unsigned i = 0; i < 10; i++) {
        CHECK_EQ(attempts_wait(&a, BYTES("anna"), now), 0);
        attempts_failed(&a, BYTES("anna"), now);
    }
    CHECK_EQ(attempts_wait(&a, BYTES("anna"), now), 6 * SECOND);
    CHECK_EQ(attempts_wait(&a, BYTES("bob"), now), 0);
    /* after six seconds one failure is forgotten, which allows one more attempt */
    CHECK(attempts_wait(&a, BYTES("anna"), now + 6 * SECOND - 1) > 0);
    CHECK_EQ(attempts_wait(&a, BYTES("anna"), now + 6 * SECOND), 0);
    attempts_failed(&a, BYTES("anna"), now + 6 * SECOND);
    CHECK_EQ(attempts_wait(&a, BYTES("anna"), now + 6 * SECOND), 6 * SECOND);
}

/* Logins that are checked at the same time can cause more than `failures_max` failures. Then the next login with this
 * name has to wait longer. */
TEST(attempts_above_the_limit_make_the_wait_longer)
{
    struct attempts a = { .forget_interval_ns = SECOND, .failures_max = 2 };
    for (unsigned i = 0; i < 5; i++)
        attempts_failed(&a, BYTES("anna"), SECOND);
    CHECK_EQ(attempts_wait(&a, BYTES("anna"), SECOND), 4 * SECOND);
}

TEST_MAIN()
