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

TEST_MAIN()
