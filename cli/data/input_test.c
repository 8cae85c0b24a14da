#include "input.h"

#include <unistd.h>

#include "base/test.h"

static void check_next_line(struct input *in, const char *want)
{
    struct bytes line;
    struct err e = { 0 };
    CHECK_EQ(input_line(in, &line, &e), INPUT_LINE);
    CHECK_BYTES(line, BYTES(want));
}

TEST(input_returns_lines_as_they_arrive)
{
    int ends[2];
    struct bytes line;
    struct err e = { 0 };
    CHECK_EQ(pipe(ends), 0);
    struct input in = { .fd = ends[0], .line_max = 10 };
    CHECK_EQ(input_line(&in, &line, &e), INPUT_WAIT);
    CHECK_EQ(write(ends[1], "\xef\xbb\xbfone\r\n\ntw", 11), 11);
    check_next_line(&in, "one"); /* the byte order mark was removed */
    check_next_line(&in, "");
    CHECK_EQ(input_line(&in, &line, &e), INPUT_WAIT);
    CHECK_EQ(write(ends[1], "o\n0123456789\nlast", 17), 17);
    check_next_line(&in, "two");
    check_next_line(&in, "0123456789");
    CHECK_EQ(input_line(&in, &line, &e), INPUT_WAIT);
    close(ends[1]);
    check_next_line(&in, "last"); /* the last line has no line end */
    CHECK_EQ(input_line(&in, &line, &e), INPUT_END);
    input_free(&in);
    close(ends[0]);
}

TEST(input_refuses_a_long_line_before_it_is_in_memory)
{
    int ends[2];
    struct bytes line;
    struct err e = { 0 };
    CHECK_EQ(pipe(ends), 0);
    struct input in = { .fd = ends[0], .line_max = 10 };
    CHECK_EQ(write(ends[1], "01234567890", 11), 11); /* the line has not ended yet */
    CHECK_EQ(input_line(&in, &line, &e), INPUT_FAILED);
    CHECK_EQ(e.code, ERR_TOO_LARGE);
    CHECK_CONTAINS(e.msg, "more than 10 bytes");
    CHECK_EQ(input_line(&in, &line, &e), INPUT_WAIT);
    /* the rest of the refused line is skipped */
    CHECK_EQ(write(ends[1], "the rest\nnext\n", 14), 14);
    check_next_line(&in, "next");
    /* a long line that arrives with its line end is refused too */
    CHECK_EQ(write(ends[1], "as a whole: too long\nlast\n", 26), 26);
    CHECK_EQ(input_line(&in, &line, &e), INPUT_FAILED);
    check_next_line(&in, "last");
    input_free(&in);
    close(ends[0]);
    close(ends[1]);
}

TEST(input_error_names_utf16)
{
    int ends[2];
    struct bytes line;
    struct err e = { 0 };
    CHECK_EQ(pipe(ends), 0);
    struct input in = { .fd = ends[0], .line_max = 100 };
    CHECK_EQ(write(ends[1], "\xff\xfe{\0}\0\n\0", 8), 8);
    CHECK_EQ(input_line(&in, &line, &e), INPUT_FAILED);
    CHECK_CONTAINS(e.msg, "UTF-16");
    input_free(&in);
    close(ends[0]);
    close(ends[1]);
}

TEST_MAIN()
