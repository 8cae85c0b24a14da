/* The table of key ranges: no two ranges overlap, and neighbours are ranges without a gap between them. */
#include "ranges.h"

#include "base/test.h"

/* A key of namespace 1; `name` must be a literal. */
#define KEY(name) bytes_from("\0\0\0\1" name, 3 + sizeof name)

static struct storage_range keys(struct bytes start, struct bytes end)
{
    return (struct storage_range){ .start = start, .end = end };
}

static struct storage_range keys_from(struct bytes start)
{
    return (struct storage_range){ .start = start, .end_unbounded = true };
}

static struct region_range *add_range(struct region_ranges *t, struct storage_range range)
{
    return region_ranges_add(t, REGION_INSTALLING, &range, /* version */ 1, /* region */ NULL);
}

static void free_all(struct region_ranges *t)
{
    while (t->count > 0)
        region_ranges_remove(t, t->items[0]);
    region_ranges_free(t);
}

TEST(ranges_do_not_overlap)
{
    struct region_ranges t = { 0 };
    struct region_range *middle = add_range(&t, keys(KEY("d"), KEY("h")));
    CHECK(middle != NULL);
    CHECK(add_range(&t, keys(KEY("d"), KEY("h"))) == NULL);
    CHECK(add_range(&t, keys(KEY("e"), KEY("f"))) == NULL);
    CHECK(add_range(&t, keys(KEY("a"), KEY("d!"))) == NULL);
    CHECK(add_range(&t, keys(KEY("g"), KEY("z"))) == NULL);
    CHECK(add_range(&t, keys(KEY("a"), KEY("z"))) == NULL);
    CHECK(add_range(&t, keys_from((struct bytes){ 0 })) == NULL);
    CHECK_EQ(t.count, 1);
    CHECK(add_range(&t, keys(KEY("a"), KEY("d"))) != NULL); /* it ends where `middle` begins */
    CHECK(add_range(&t, keys(KEY("h"), KEY("i"))) != NULL);
    CHECK_EQ(t.count, 3);
    CHECK(t.items[1] == middle);
    region_ranges_remove(&t, middle);
    region_ranges_remove(&t, NULL);
    CHECK_EQ(t.count, 2);
    CHECK(add_range(&t, keys(KEY("d"), KEY("h"))) != NULL);
    free_all(&t);
}

TEST(ranges_without_an_end_contain_all_later_keys)
{
    struct region_ranges t = { 0 };
    struct region_range *last = add_range(&t, keys_from(KEY("m")));
    CHECK(last != NULL);
    CHECK(add_range(&t, keys(KEY("x"), KEY("y"))) == NULL);
    CHECK(add_range(&t, keys_from(KEY("x"))) == NULL);
    CHECK(add_range(&t, keys_from(KEY("a"))) == NULL);
    struct region_range *first = add_range(&t, keys((struct bytes){ 0 }, KEY("m")));
    CHECK(first != NULL);
    CHECK(region_ranges_at(&t, 0, BYTES("any")) == first);
    CHECK(region_ranges_at(&t, 1, BYTES("zzz")) == last);
    CHECK(region_ranges_at(&t, UINT32_MAX, BYTES("a")) == last);
    free_all(&t);
}

TEST(ranges_find_the_neighbours_that_touch)
{
    struct region_ranges t = { 0 };
    struct storage_range gap = keys(KEY("d"), KEY("f")), all = keys_from((struct bytes){ 0 });
    struct region_range *a = add_range(&t, keys((struct bytes){ 0 }, KEY("b")));
    struct region_range *b = add_range(&t, keys(KEY("b"), KEY("d")));
    struct region_range *f = add_range(&t, keys_from(KEY("f")));
    CHECK(region_ranges_left(&t, &a->keys) == NULL);
    CHECK(region_ranges_right(&t, &a->keys) == b);
    CHECK(region_ranges_left(&t, &b->keys) == a);
    CHECK(region_ranges_right(&t, &b->keys) == NULL);
    CHECK(region_ranges_left(&t, &f->keys) == NULL);
    CHECK(region_ranges_right(&t, &f->keys) == NULL);
    CHECK(region_ranges_left(&t, &gap) == b); /* also for keys that no range contains */
    CHECK(region_ranges_right(&t, &gap) == f);
    CHECK(region_ranges_left(&t, &all) == NULL);
    CHECK(region_ranges_right(&t, &all) == NULL);
    free_all(&t);
}

TEST(ranges_are_resized_by_a_split_and_a_merge)
{
    struct region_ranges t = { 0 };
    struct storage_range left = keys(KEY("a"), KEY("m")), whole = keys(KEY("a"), KEY("z"));
    struct region_range *r = add_range(&t, whole);
    region_ranges_resize(&t, r, &left, /* version */ 2);
    CHECK_EQ(r->version, 2);
    CHECK(region_ranges_at(&t, 1, BYTES("m")) == NULL);
    struct region_range *right = add_range(&t, keys(KEY("m"), KEY("z")));
    CHECK(region_ranges_at(&t, 1, BYTES("m")) == right);
    CHECK(region_ranges_right(&t, &r->keys) == right);
    region_ranges_remove(&t, right);
    region_ranges_resize(&t, r, &whole, /* version */ 3);
    CHECK(region_ranges_at(&t, 1, BYTES("m")) == r);
    CHECK(add_range(&t, keys(KEY("m"), KEY("z"))) == NULL);
    free_all(&t);
}

TEST(ranges_are_found_by_key)
{
    struct region_ranges t = { 0 };
    struct region_range *b = add_range(&t, keys(KEY("b"), KEY("d"))),
                        *f = add_range(&t, keys(KEY("f"), KEY("h")));
    CHECK(region_ranges_at(&t, 1, BYTES("a")) == NULL);
    CHECK(region_ranges_at(&t, 1, BYTES("b")) == b);
    CHECK(region_ranges_at(&t, 1, BYTES("czz")) == b);
    CHECK(region_ranges_at(&t, 1, BYTES("d")) == NULL);
    CHECK(region_ranges_at(&t, 1, BYTES("g")) == f);
    CHECK(region_ranges_at(&t, 1, BYTES("h")) == NULL);
    CHECK(region_ranges_at(&t, 2, BYTES("c")) == NULL);
    /* region_ranges_first() returns the index of the first range that ends after the key */
    CHECK_EQ(region_ranges_first(&t, KEY("a")), 0);
    CHECK_EQ(region_ranges_first(&t, KEY("c")), 0);
    CHECK_EQ(region_ranges_first(&t, KEY("d")), 1);
    CHECK_EQ(region_ranges_first(&t, KEY("h")), 2);
    free_all(&t);
}

TEST_MAIN()
