/* Tests pages that are merged from several buckets, and the encoding of keys. */
#include "page.h"

#include "base/test.h"
#include "hashed.h"

/* Checks the keys of a page, one letter each, and where the next page begins; `next` NULL: there is none. */
static void check(const struct hashed_page *page, const char *keys, const char *next)
{
    CHECK_EQ(page->count, strlen(keys));
    for (uint32_t i = 0; i < page->count; i++) {
        CHECK_BYTES(hashed_page_key(page, i), bytes_from(keys + i, 1));
        CHECK_EQ(hashed_page_value(page, i).len, 2);
        CHECK_EQ(page->rows[i].version, keys[i]);
    }
    CHECK_EQ(page->more, next != NULL);
    if (next != NULL)
        CHECK_BYTES(buf_bytes(&page->next), BYTES(next));
}

/* Adds a row for each letter of `keys`. Its version is the letter's code. */
static void add(struct hashed_page *page, const char *keys)
{
    for (; *keys != 0; keys++)
        hashed_page_add(page, bytes_from(keys, 1), (uint64_t)*keys, BYTES("vv"));
}

TEST(hashed_page_ends_where_the_first_bucket_may_have_more)
{
    struct hashed_page page = { 0 };
    add(&page, "adhk");
    hashed_page_end(&page, BYTES("l"));
    add(&page, "bc");
    hashed_page_end(&page, BYTES("e"));
    hashed_page_end(&page, BYTES("z")); /* the page already ends earlier: no effect */
    add(&page, "f");                    /* not before the end: not added */
    hashed_page_cut(&page, /* rows_max */ 100, /* bytes_max */ 100);
    check(&page, "abcd", "e");
    hashed_page_free(&page);
}

TEST(hashed_page_is_cut_at_its_limits)
{
    struct hashed_page page = { 0 };
    add(&page, "dacbe");
    add(&page, "c"); /* a row may come twice: its region was read twice */
    hashed_page_cut(&page, /* rows_max */ 5, /* bytes_max */ 100);
    check(&page, "abcde", NULL);
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 100);
    check(&page, "abcd", "e");
    /* each row has 3 bytes */
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 8);
    check(&page, "ab", "c");
    /* a page keeps at least one row */
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 0);
    check(&page, "a", "b");
    hashed_page_free(&page);
}

/* Stores have such keys on disk, so this form must never change. */
TEST(hashed_keys_begin_with_their_bucket)
{
    uint8_t to[4 + COMMAND_KEY_MAX];
    static char longest[HASHED_KEY_MAX + 1];
    /* 4 bytes of namespace (2, then 7), 2 bytes of bucket (one of 64, then one of 4096), and the key */
    CHECK_BYTES(node_hashed_encode(2, 64, BYTES("k1"), to), bytes_from("\0\0\0\2\0\x1c"
                                                                       "k1",
                                                                       8));
    CHECK_BYTES(node_hashed_encode(7, 4096, BYTES("k1"), to), bytes_from("\0\0\0\7\0\xc5"
                                                                         "k1",
                                                                         8));
    memset(longest, 'k', HASHED_KEY_MAX);
    CHECK_EQ(node_hashed_encode(2, 64, BYTES(longest), to).len, 4 + COMMAND_KEY_MAX);
}

TEST_MAIN()
