#include "base/test.h"

TEST(buf_append_accepts_a_part_of_itself)
{
    struct buf b = { 0 };
    CHECK_EQ(buf_append(&b, BYTES("abc")), ERR_OK);
    for (int i = 0; i < 8; i++)
        CHECK_EQ(buf_append(&b, buf_bytes(&b)), ERR_OK);
    CHECK_EQ(b.len, 3 << 8);
    CHECK_EQ(memcmp(b.data + b.len - 3, "abc", 3), 0);
    buf_free(&b);
    CHECK(b.data == NULL && b.len == 0 && b.cap == 0);
    buf_free(&b);
    buf_free(NULL);
}

TEST(bytes_order_is_memcmp_then_length)
{
    CHECK(bytes_compare(BYTES("a"), BYTES("ab")) < 0);
    CHECK(bytes_compare(BYTES("b"), BYTES("ab")) > 0);
    CHECK_EQ(bytes_compare(BYTES(""), (struct bytes){ 0 }), 0);
    CHECK(bytes_compare(bytes_from("\xff", 1), bytes_from("\x7f", 1)) > 0);
    CHECK(bytes_starts_with(BYTES("abc"), BYTES("ab")) &&
          !bytes_starts_with(BYTES("a"), BYTES("ab")));
}

TEST(bytes_are_compared_by_suffix_prefix_and_list)
{
    const char *const texts[] = { "a", "abc" };
    CHECK(bytes_ends_with(BYTES("abc"), BYTES("bc")) && bytes_ends_with(BYTES("c"), BYTES("c")));
    CHECK(!bytes_ends_with(BYTES("abc"), BYTES("ab")) && !bytes_ends_with(BYTES("c"), BYTES("bc")));
    CHECK_EQ(bytes_shared_prefix_len(BYTES("abc"), BYTES("abd")), 2);
    CHECK_EQ(bytes_shared_prefix_len(BYTES("abc"), BYTES("a")), 1);
    CHECK(bytes_is_one_of(BYTES("abc"), texts, 2) && !bytes_is_one_of(BYTES("ab"), texts, 2));
}

TEST(bytes_range_text_is_readable_and_bounded)
{
    char out[BYTES_RANGE_MAX];
    uint8_t worst[100] = { 0 };
    struct bytes end = BYTES("m\"");
    CHECK_STR(bytes_range_text(bytes_from("a\0", 2), &end, out), "[\"a\\x00\", \"m\\x22\")");
    CHECK_STR(bytes_range_text(BYTES(""), NULL, out), "[\"\", end of keys)");
    /* the longest text: two long keys, of which every byte needs an escape */
    end = bytes_from(worst, sizeof worst);
    bytes_range_text(end, &end, out);
    CHECK_STR(out + strlen(out) - 9, "\\x00\"...)");
}

TEST(buf_take_empties_the_source)
{
    struct buf b = { 0 };
    CHECK_EQ(buf_printf(&b, "%d-%s", 7, "x"), ERR_OK);
    struct buf taken = buf_take(&b);
    CHECK_BYTES(buf_bytes(&taken), BYTES("7-x"));
    CHECK(b.data == NULL);
    buf_free(&taken);
}

TEST(buf_reserve_refuses_an_absurd_size)
{
    struct buf b = { 0 };
    CHECK(buf_reserve(&b, SIZE_MAX - 1) == NULL);
    CHECK(b.data == NULL);
}

TEST_MAIN()
