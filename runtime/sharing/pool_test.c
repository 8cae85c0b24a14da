/* The three properties of pool.h. */
#include "sharing/pool.h"

#include "base/test.h"

enum { LIMIT = 1000 };

static uint64_t take_all(struct pool *p, uint64_t owner)
{
    while (pool_has_room(p, owner, 1, LIMIT))
        pool_add(p, owner, 1);
    return pool_held(p, owner);
}

TEST(an_owner_that_is_alone_gets_exactly_the_limit)
{
    struct pool p = { 0 };
    CHECK(pool_has_room(&p, 0, LIMIT, LIMIT));
    CHECK(!pool_has_room(&p, 0, LIMIT + 1, LIMIT));
    CHECK_EQ(take_all(&p, 0), LIMIT);
    pool_add(&p, 0, -LIMIT);
    CHECK_EQ(p.used, 0);
    CHECK_EQ(p.owners.count, 0);
    pool_free(&p);
}

TEST(each_owner_that_leaks_leaves_a_part_of_the_reserve)
{
    struct pool p = { 0 };
    CHECK_EQ(take_all(&p, 1), LIMIT);
    CHECK_EQ(take_all(&p, 2), 111);
    CHECK_EQ(take_all(&p, 3), 12);
    for (uint64_t owner = 4; owner < 100; owner++)
        take_all(&p, owner);
    CHECK(p.used <= LIMIT + LIMIT / POOL_RESERVE_DIVISOR);
    pool_free(&p);
}

TEST(greedy_owners_end_up_with_equal_shares)
{
    struct pool p = { 0 };
    take_all(&p, 1);
    for (int round = 0; round < 10 * LIMIT; round++) {
        for (uint64_t owner = 1; owner <= 2; owner++) {
            pool_add(&p, owner, -(int64_t)(pool_held(&p, owner) / 10));
            take_all(&p, owner);
        }
    }
    CHECK(pool_held(&p, 1) >= LIMIT / 2);
    CHECK(pool_held(&p, 2) >= LIMIT / 2);
    pool_free(&p);
}

TEST_MAIN()
