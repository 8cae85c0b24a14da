#include "base/array.h"

#include "base/test.h"

TEST(array_reserve_changes_nothing_if_it_fails)
{
    uint64_t *items = NULL;
    uint32_t cap = 0;
    CHECK(array_reserve(items, cap, 0, 5));
    CHECK_EQ(cap, 5);
    items[4] = 7;
    CHECK(!array_reserve(items, cap, 5, UINT32_MAX));
    CHECK_EQ(cap, 5);
    CHECK(array_reserve(items, cap, 5, 1));
    CHECK_EQ(cap, 10);
    CHECK_EQ(items[4], 7);
    free(items);
}

TEST(array_compare_u64_uses_all_bits)
{
    uint64_t items[] = { UINT64_MAX, UINT64_C(1) << 32, 0, 1 };
    qsort(items, 4, sizeof *items, array_compare_u64);
    CHECK(items[0] == 0 && items[1] == 1 && items[3] == UINT64_MAX);
}

TEST_MAIN()
