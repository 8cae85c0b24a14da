#include "base/quoted.h"

#include "base/test.h"

TEST(quoted_text_of_an_error_stays_on_its_line)
{
    struct err e = { 0 };
    err_set(&e, ERR_IO, "%d: \"%s\" or \"%.*s\"\n%s", 7, "a\"\n\xc3\xbc\xff", 3, "\r\t\x1b!",
            "b\nc");
    CHECK_STR(e.msg, "7: \"a\"\\n\xc3\xbc\\xff\" or \"\\r\\t\\x1b\"\nb\nc");
    err_set(&e, ERR_IO, "\"%s\"", "\\n\xe2\x80\xa8");
    err_wrap(&e, ERR_IO, "\"%s\"", "\n");
    CHECK_STR(e.msg, "\"\\n\": \"\\n\\xe2\\x80\\xa8\"");
}

TEST(quoted_format_cuts_at_every_size)
{
    const char *whole = "\"a\\n\\x01b\" \"\\n\".";
    for (size_t size = 1; size <= strlen(whole) + 1; size++) {
        char *out = malloc(size);
        size_t len = quoted_format(out, size, "\"%s\" \"%s\".", "a\n\1b", "\n");
        CHECK_EQ(len, strlen(out));
        CHECK(len + 4 >= size && strncmp(out, whole, len) == 0);
        free(out);
    }
}

TEST(quoted_bytes_marks_every_cut)
{
    struct bytes in = bytes_from("a\"\\\0\xff", 5);
    char out[QUOTED_ROOM(5)];
    CHECK_STR(quoted_bytes(in, 5, out, sizeof out), "\"a\\x22\\x5c\\x00\\xff\"");
    CHECK_STR(quoted_bytes(in, 2, out, sizeof out), "\"a\\x22\"...");
    CHECK_STR(quoted_bytes(in, 5, out, QUOTED_ROOM(2)), "\"a\\x22\"...");
    CHECK_STR(quoted_bytes(in, 5, out, QUOTED_ROOM(0)), "\"\"...");
    CHECK_STR(quoted_bytes(BYTES("\1\2"), 2, out, QUOTED_ROOM(2)), "\"\\x01\\x02\"");
}

TEST_MAIN()
