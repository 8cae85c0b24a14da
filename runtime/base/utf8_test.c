#include "base/test.h"
#include "base/utf8.h"

/* Encodes `c` in `n` bytes, even if UTF-8 requires fewer (an overlong form). */
static struct bytes encode(uint32_t c, size_t n, uint8_t out[4])
{
    static const uint8_t lead[] = { 0, 0, 0xc0, 0xe0, 0xf0 };
    for (size_t i = n; i-- > 1; c >>= 6)
        out[i] = (uint8_t)(0x80 | (c & 0x3f));
    out[0] = (uint8_t)(n == 1 ? c : lead[n] | c);
    return bytes_from(out, n);
}

TEST(utf8_accepts_only_the_shortest_form)
{
    /* n bytes have room for the code points below `below[n]` */
    static const uint32_t below[] = { 0, 0x80, 0x800, 0x10000, 0x200000 };
    for (uint32_t c = 0; c < 0x110400; c++) {
        for (size_t n = 1; n <= 4; n++) {
            uint8_t out[4];
            if (c >= below[n] || (n == 1 && c >= 0x80))
                continue; /* does not fit in n bytes */
            struct bytes text = encode(c, n, out);
            bool shortest = n == 1 || c >= below[n - 1];
            bool good = shortest && c <= 0x10ffff && (c < 0xd800 || c > 0xdfff);
            CHECK_EQ(utf8_next(text), good ? n : 0);
            CHECK_EQ(utf8_is_valid(text), good);
            if (good && n > 1)
                CHECK_EQ(utf8_next(bytes_from(out, n - 1)), 0);
        }
    }
}

TEST(utf8_refuses_stray_bytes)
{
    for (unsigned b = 0x80; b < 0x100; b++) {
        uint8_t text[3] = { 'a', (uint8_t)b, 'b' };
        CHECK(!utf8_is_valid(bytes_from(text, 3)));
    }
    CHECK(utf8_is_valid(BYTES("")));
    CHECK(utf8_is_valid(BYTES("J\xc3\xbcrgen \xf0\x9f\x90\x9f")));
}

TEST(utf8_next_visible_refuses_characters_that_change_other_text)
{
    static const char *const hidden[] = {
        "\x1b",         "\a",           "\n",       "\x7f", "\xc2\x9b", "\xe2\x80\xae",
        "\xe2\x81\xa6", "\xe2\x80\xa8", "\xd8\x9c", "\xff", ""
    };
    static const char *const visible[] = {
        "a", " ", "~", "\xc2\xa0", "\xc3\xbc", "\xe2\x82\xac", "\xf0\x9f\x90\x9f"
    };
    for (size_t i = 0; i < sizeof hidden / sizeof *hidden; i++)
        CHECK_EQ(utf8_next_visible(BYTES(hidden[i])), 0);
    for (size_t i = 0; i < sizeof visible / sizeof *visible; i++)
        CHECK_EQ(utf8_next_visible(BYTES(visible[i])), strlen(visible[i]));
}

TEST(utf8_check_text_accepts_a_byte_order_mark)
{
    struct err e = { 0 };
    struct bytes text = BYTES("\xef\xbb\xbfreturn 1");
    CHECK_OK(utf8_check_text(&text, &e), e);
    CHECK_BYTES(text, BYTES("return 1"));
    CHECK_OK(utf8_check_text(&text, &e), e);
    CHECK_BYTES(text, BYTES("return 1"));
    /* UTF-16 is refused: with either byte order mark, and without one */
    static const struct bytes wrong[] = { { (const uint8_t *)"\xff\xfer\0", 4 },
                                          { (const uint8_t *)"\xfe\xff\0r", 4 },
                                          { (const uint8_t *)"r\0e\0", 4 } };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        text = wrong[i];
        CHECK_EQ(utf8_check_text(&text, &e), ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, "UTF-16");
    }
    text = BYTES("\x1f\x8b\x08\x04"); /* gzip */
    CHECK_EQ(utf8_check_text(&text, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "compressed");
}

TEST(utf8_cut_keeps_whole_characters)
{
    struct bytes text = BYTES("a\xe2\x82\xac"
                              "b"); /* the euro sign has three bytes */
    static const size_t kept[] = { 0, 1, 1, 1, 4, 5, 5 };
    for (size_t max = 0; max < sizeof kept / sizeof *kept; max++)
        CHECK_EQ(utf8_cut(text, max).len, kept[max]);
}

TEST_MAIN()
