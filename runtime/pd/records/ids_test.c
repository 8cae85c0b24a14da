#include "pd/ids.h"

#include "base/test.h"

TEST(ids_are_allocated_only_below_the_saved_bound)
{
    struct pd_ids ids;
    uint64_t first;
    pd_ids_start(&ids, 0);
    CHECK(!pd_ids_take(&ids, 1, &first));
    pd_ids_mark_used(&ids, 3); /* stores 1 to 3 are in the config of every node */
    uint64_t bound = pd_ids_next_bound(&ids);
    CHECK(bound > 4);
    CHECK(!pd_ids_take(&ids, 1, &first));
    pd_ids_saved(&ids, bound);
    CHECK(pd_ids_take(&ids, 4, &first));
    CHECK_EQ(first, 4);
    CHECK(pd_ids_take(&ids, 1, &first));
    CHECK_EQ(first, 8);
    CHECK_EQ(pd_ids_next_bound(&ids), 0);
}

TEST(ids_are_not_reused_by_the_next_leader)
{
    struct pd_ids ids;
    uint64_t saved_bound = 0, highest_taken = 0, first;
    for (int leader = 0; leader < 20; leader++) {
        pd_ids_start(&ids, saved_bound);
        for (int i = 0; i < 700; i++) {
            uint64_t bound = pd_ids_next_bound(&ids);
            if (bound != 0 && i % 3 == 0) { /* saving the bound may take some iterations */
                saved_bound = bound;
                pd_ids_saved(&ids, bound);
            }
            if (!pd_ids_take(&ids, 3, &first))
                continue;
            CHECK(first > highest_taken);
            highest_taken = first + 2;
            CHECK(highest_taken < saved_bound);
        }
    }
    CHECK(highest_taken > 20 * 700); /* the test has really allocated many ids */
}

TEST(ids_used_elsewhere_are_skipped)
{
    struct pd_ids ids;
    uint64_t first;
    pd_ids_start(&ids, 100);
    pd_ids_saved(&ids, pd_ids_next_bound(&ids));
    pd_ids_mark_used(&ids, 50); /* smaller than `next`: no effect */
    CHECK(pd_ids_take(&ids, 1, &first) && first == 100);
    pd_ids_mark_used(&ids, 1u << 31); /* above the saved bound: a new one must be saved first */
    CHECK(!pd_ids_take(&ids, 1, &first));
    CHECK(pd_ids_next_bound(&ids) > 1u << 31);
    pd_ids_saved(&ids, pd_ids_next_bound(&ids));
    CHECK(pd_ids_take(&ids, 1, &first) && first == (UINT64_C(1) << 31) + 1);
    pd_ids_mark_used(&ids, UINT64_MAX); /* ignored: `next` would wrap around */
    CHECK(pd_ids_take(&ids, 1, &first) && first == (UINT64_C(1) << 31) + 2);
}

TEST_MAIN()
