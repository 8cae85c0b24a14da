#include "text.h"

#include <locale.h>

#include "base/test.h"

static struct buf text_escaped(struct bytes in, size_t max)
{
    struct buf b = { 0 };
    setlocale(LC_CTYPE, "C.UTF-8");
    text_escape(in, max, &b);
    return b;
}

/* Checks that text_escape() turns the `len` bytes at `in` into `want`. `max`: where it cuts them; 0: nowhere. */
#define CHECK_ESCAPED(in, len, max, want)                                                          \
    do {                                                                                           \
        struct buf b_ = text_escaped(bytes_from(in, len), max);                                    \
        CHECK_BYTES(buf_bytes(&b_), BYTES(want));                                                  \
        buf_free(&b_);                                                                             \
    } while (0)

TEST(text_escape_shows_text_and_escapes_the_rest)
{
    CHECK_ESCAPED("plain", 5, 0, "plain");
    CHECK_ESCAPED("", 0, 0, "");
    CHECK_ESCAPED("a\0b", 3, 0, "a\\x00b");
    CHECK_ESCAPED("a\nb\tc\rd", 7, 0, "a\\nb\\tc\\rd");
    CHECK_ESCAPED("back\\slash", 10, 0, "back\\\\slash");
    CHECK_ESCAPED("\xff\xfe", 2, 0, "\\xff\\xfe");
    CHECK_ESCAPED("gr\xc3\xbc\xc3\x9f", 6, 0, "gr\xc3\xbc\xc3\x9f");
    CHECK_ESCAPED("\xe2\x82", 2, 0, "\\xe2\\x82"); /* an incomplete character */
    /* an escape sequence must not reach the terminal */
    CHECK_ESCAPED("\x1b[31mred", 8, 0, "\\x1b[31mred");
    CHECK_ESCAPED("\xc2\x9b", 2, 0, "\\xc2\\x9b"); /* U+009B also begins an escape sequence */
}

TEST(text_escape_shows_a_row_as_json)
{
    CHECK_ESCAPED("\x82\xa2id\n\xa1s\xa1\"", 9, 4, "{\"id\":10,\"s\":\"\\\"\"}");
    /* cut off, followed by more, without a name */
    CHECK_ESCAPED("\x81\xa1s", 3, 0, "\\x81\\xa1s");
    CHECK_ESCAPED("\x81\xa1sxy", 5, 0, "\\x81\\xa1sxy");
    CHECK_ESCAPED("\x81xy", 3, 0, "\\x81xy");
    struct buf shown = text_escaped(BYTES("\x81\xa1s\xa2\xc2\x9b"), 0);
    CHECK(shown.data[0] == '{' && memchr(shown.data, 0x9b, shown.len) == NULL);
    buf_free(&shown);
}

TEST(text_escape_key_tells_a_key_from_its_text)
{
    static const struct {
        const char *key;
        size_t len;
        const char *shown, *text_shown;
    } rows[] = {
        { "\x81\xa1s\x01", 4, "\\x81\\xa1s\\x01", "\\\\x81\\\\xa1s\\\\x01" },
        { "\xb0s\0\1x", 5, "('s')x", "\\x28's')x" },
        { "\x91\xb0s\0\1", 5, "(true, 's')", "\\x28true, 's')" },
        { "n/\xa1*\0", 5, "n/(42)", "n/\\x2842)" },
        { "n \xa1*\0", 5, "n \\xa1*\\x00", "n \\\\xa1*\\\\x00" },
        { "n ", 2, "n\\x20", "n\\\\x20" },
        { "(555) 1 (42)", 12, "(555) 1 (42)", "(555) 1 (42)" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buf b = { 0 };
        text_escape_key(bytes_from(rows[i].key, rows[i].len), /* max */ 0, &b);
        CHECK_BYTES(buf_bytes(&b), BYTES(rows[i].shown));
        buf_clear(&b);
        text_escape_key(BYTES(rows[i].shown), /* max */ 0, &b);
        CHECK_BYTES(buf_bytes(&b), BYTES(rows[i].text_shown));
        buf_free(&b);
    }
}

TEST(text_escape_cuts)
{
    CHECK_ESCAPED("0123456789", 10, 10, "0123456789");
    CHECK_ESCAPED("0123456789", 10, 4, "0123... (10 bytes)");
}

TEST(text_width_counts_columns)
{
    setlocale(LC_CTYPE, "C.UTF-8");
    CHECK_EQ(text_width(BYTES("")), 0);
    CHECK_EQ(text_width(BYTES("abc")), 3);
    CHECK_EQ(text_width(BYTES("gr\xc3\xbc\xc3\x9f")), 4);
    CHECK_EQ(text_width(BYTES("\xe6\xbc\xa2")), 2); /* a character that is two columns wide */
}

static const struct cli_option no_options[] = { { 0 } };
static const struct cli_command no_command = {
    .name = "test", .arguments = "", .examples = "", .options = no_options
};

TEST(text_parse_reads_each_coding_and_refuses_invalid_text)
{
    struct buf b;
    FILE *err = tmpfile();
    struct cli cli = { .command = &no_command, .err = err, .out = err };
    CHECK(text_parse(&cli, "the key", "k\\x1", CLI_TEXT, &b));
    CHECK_BYTES(buf_bytes(&b), BYTES("k\\x1"));
    buf_free(&b);
    CHECK(text_parse(&cli, "the key", "00fF", CLI_HEX, &b));
    CHECK_BYTES(buf_bytes(&b), bytes_from("\0\xff", 2));
    buf_free(&b);
    CHECK(text_parse(&cli, "the key", "AP8=", CLI_BASE64, &b));
    CHECK_BYTES(buf_bytes(&b), bytes_from("\0\xff", 2));
    buf_free(&b);
    CHECK(!text_parse(&cli, "the key", "00f", CLI_HEX, &b));
    CHECK(!text_parse(&cli, "the key", "zz", CLI_HEX, &b));
    CHECK(!text_parse(&cli, "the key", "AP8", CLI_BASE64, &b));
    fclose(err);
}

TEST(text_parse_or_read_returns_standard_input_unchanged)
{
    struct buf b;
    FILE *in = tmpfile();
    fwrite("a\0\n\xff", 1, 4, in);
    rewind(in);
    struct cli cli = { .command = &no_command, .in = in, .err = stderr, .out = stdout };
    /* the coding does not apply to standard input */
    CHECK(text_parse_or_read(&cli, "the value", "-", CLI_HEX, &b));
    CHECK_BYTES(buf_bytes(&b), bytes_from("a\0\n\xff", 4));
    buf_free(&b);
    fclose(in);
}

TEST(text_stamp_reads_numbers_of_writes_and_tso_and_times)
{
    const uint64_t now = UINT64_C(1767323045678), then = now - 5000;
    char text[40];
    uint64_t stamp = 7;
    /* the stamp of a write, whose counter has 16 bits, stays as it is */
    snprintf(text, sizeof text, "%llu", (unsigned long long)(then << 16 | 3));
    CHECK(text_stamp(text, now, &stamp));
    CHECK_EQ(stamp, then << 16 | 3);
    /* a timestamp of `flotilla tso`, whose counter has 18 bits, loses its counter */
    snprintf(text, sizeof text, "%llu", (unsigned long long)(then << 18 | 9));
    CHECK(text_stamp(text, now, &stamp));
    CHECK_EQ(stamp, then << 16);
    /* milliseconds since 1970, and times */
    CHECK(text_stamp("1767323045678", now, &stamp));
    CHECK_EQ(stamp, now << 16);
    CHECK(text_stamp("2026-01-02T03:04:05.678Z", now, &stamp));
    CHECK_EQ(stamp, now << 16);
    CHECK(text_stamp("2026-01-02T03:04:05", now, &stamp));
    CHECK_EQ(stamp, (now - 678) << 16);
    /* as from `date +%s`, `date -Iseconds` and Python's isoformat() */
    static const char *const whole[] = { "1767323045", "2026-01-02T03:04:05+00:00",
                                         "2026-01-01T23:34:05.000999-03:30" };
    for (size_t i = 0; i < sizeof whole / sizeof *whole; i++) {
        stamp = 0;
        CHECK(text_stamp(whole[i], now, &stamp));
        CHECK_EQ(stamp, (now - 678) << 16);
    }
    static const char *const invalid[] = { "",
                                           "1970-01-01T00:00:00+01:00",
                                           "1969-12-31T23:59:59Z",
                                           "2026-01-02T03:04:05+01:60",
                                           "2026-01-02T03:04:05Z+01",
                                           "now",
                                           "-5",
                                           "12s",
                                           "2026-01-02",
                                           "2026-01-02T03:04:05.Z",
                                           "2026-02-30T03:04:05Z",
                                           "2026-01-02T03:04:05+1",
                                           "99999999999999999999" };
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++)
        CHECK(!text_stamp(invalid[i], now, &stamp));
}

TEST_MAIN()
