#include "procedure/habits.h"

#include "base/duration.h"
#include "base/test.h"

static void overrun(struct procedure_habit *h, unsigned count)
{
    while (count-- > 0)
        procedure_habit_note(h, /* has_spread */ false, /* has_overrun */ true, 3 * MS);
}

TEST(four_overruns_in_a_row_leave_a_twentieth_of_a_core_until_a_call_succeeds)
{
    struct procedure_habit h = { 0 };
    overrun(&h, 3);
    for (int i = 0; i < 2; i++)
        CHECK_EQ(procedure_habit_take_pause(&h, SECOND, SECOND), 0);
    overrun(&h, 1);
    for (uint64_t i = 0; i < 3; i++)
        CHECK_EQ(procedure_habit_take_pause(&h, SECOND, SECOND), i * 60 * MS);
    for (int i = 0; i < 2; i++) /* a call that cannot pause so long takes no place */
        CHECK_EQ(procedure_habit_take_pause(&h, SECOND, MS), 180 * MS);
    procedure_habit_note(&h, /* has_spread */ false, /* has_overrun */ false, MS);
    CHECK_EQ(procedure_habit_take_pause(&h, SECOND, SECOND), 0);
}

TEST_MAIN()
