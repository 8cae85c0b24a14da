#include "recover/stores.h"

#include "base/test.h"

static void add_store(struct value *list, uint64_t id, bool connected, bool removed)
{
    struct value *v = value_add(list);
    value_put_map(v);
    value_put_u64(value_set(v, "id"), id);
    value_put_text(value_set(v, "address"), "127.0.0.1:7700");
    value_put_bool(value_set(v, "connected"), connected);
    value_put_bool(value_set(v, "removed"), removed);
}

/* Any store may have the best replica of a region, so none may be left out. */
TEST(recover_stores_has_all_that_are_left)
{
    enum { STORES = 1000 };
    struct recover_stores s = { .lost = { 7, 8 }, .lost_count = 2 };
    struct value *list = value_new(VALUE_LIST);
    for (uint64_t id = STORES; id > 0; id--)
        add_store(list, id, /* connected */ id != 7, /* removed */ id == 9);
    /* store 8 is named as lost, but is connected */
    CHECK_EQ(recover_stores_add(&s, list), 8);
    CHECK_EQ(recover_stores_add(&s, list), 8); /* the same list, from another node */
    CHECK_EQ(s.count, STORES - 3); /* without the lost stores 7 and 8, and the removed store 9 */
    CHECK_EQ(recover_stores_lowest(&s), 1);
    CHECK(s.lost_known[0] && s.lost_known[1] && recover_stores_find(&s, 7) == NULL);
    CHECK(recover_stores_find(&s, 700) != NULL && recover_stores_find(&s, 9) == NULL);
    value_free(list);
    recover_stores_free(&s);
}

TEST_MAIN()
