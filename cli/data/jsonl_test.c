#include "jsonl.h"

#include "base/base64.h"
#include "base/prng.h"
#include "base/test.h"

static void check_round_trip(struct bytes key, struct bytes value, bool versioned, uint64_t version)
{
    struct buf line = { 0 };
    struct err e = { 0 };
    struct jsonl_row row;
    CHECK_EQ(jsonl_write(key, value, versioned, version, &line), ERR_OK);
    CHECK_EQ(line.data[line.len - 1], '\n');
    CHECK(memchr(line.data, '\n', line.len - 1) == NULL);
    CHECK_OK(jsonl_read(bytes_from(line.data, line.len - 1), /* is_text */ false, &row, &e), e);
    CHECK_BYTES(buf_bytes(&row.key), key);
    CHECK_BYTES(buf_bytes(&row.value), value);
    CHECK_EQ(row.versioned, versioned);
    CHECK_EQ(row.version, version);
    jsonl_row_free(&row);
    buf_free(&line);
}

TEST(jsonl_keeps_every_byte)
{
    uint8_t all[256];
    for (int i = 0; i < 256; i++)
        all[i] = (uint8_t)i;
    check_round_trip(bytes_from(all, 256), bytes_from(all, 256), /* versioned */ false, 0);
    /* an empty value, not a missing one */
    check_round_trip(BYTES("k"), BYTES(""), /* versioned */ false, 0);
    check_round_trip(BYTES("k"), BYTES("v"), /* versioned */ true, 1);
    check_round_trip(BYTES("k"), BYTES("v"), /* versioned */ true, UINT64_MAX);
}

TEST(jsonl_reads_back_an_expiry)
{
    struct buf line = { 0 };
    struct jsonl_row row;
    struct jsonl_guess guess = { 0 };
    struct err e;
    CHECK_EQ(jsonl_write(BYTES("k1"), BYTES("v1"), /* versioned */ false, 0, &line), ERR_OK);
    CHECK_EQ(jsonl_add_expiry(77, &line), ERR_OK);
    CHECK_BYTES(buf_bytes(&line),
                BYTES("{\"key\":\"azE=\",\"value\":\"djE=\",\"expires_ms\":77}\n"));
    line.len--;
    CHECK_OK(jsonl_read(buf_bytes(&line), /* is_text */ false, &row, &e), e);
    CHECK(row.expires_ms == 77 && !row.versioned);
    CHECK(jsonl_guess_add(&guess, buf_bytes(&line)) == ERR_OK && !guess.differs_from_dump);
    jsonl_guess_free(&guess);
    jsonl_row_free(&row);
    buf_free(&line);
}

TEST(jsonl_writes_the_documented_form)
{
    struct buf line = { 0 };
    CHECK_EQ(jsonl_write(BYTES("k1"), BYTES("v1"), /* versioned */ false, 0, &line), ERR_OK);
    CHECK_BYTES(buf_bytes(&line), BYTES("{\"key\":\"azE=\",\"value\":\"djE=\"}\n"));
    buf_clear(&line);
    CHECK_EQ(jsonl_write(BYTES("k1"), BYTES("v1"), /* versioned */ true, 3, &line), ERR_OK);
    CHECK_BYTES(buf_bytes(&line), BYTES("{\"key\":\"azE=\",\"value\":\"djE=\",\"version\":3}\n"));
    buf_free(&line);
}

TEST(jsonl_reads_rows_written_by_hand)
{
    struct err e = { 0 };
    struct jsonl_row row;
    CHECK_OK(jsonl_read(BYTES(" {\"value_text\": \"gr\\u00fc\\u00df\\n\", \"key_text\": \"k\"} "),
                        /* is_text */ false, &row, &e),
             e);
    CHECK_BYTES(buf_bytes(&row.key), BYTES("k"));
    CHECK_BYTES(buf_bytes(&row.value), BYTES("gr\xc3\xbc\xc3\x9f\n"));
    CHECK(!row.versioned);
    jsonl_row_free(&row);
    CHECK_OK(
        jsonl_read(BYTES("{\"key_text\":\"k\",\"value\":\"AP8=\"}"), /* is_text */ false, &row, &e),
        e);
    CHECK_BYTES(buf_bytes(&row.value), bytes_from("\0\xff", 2));
    jsonl_row_free(&row);
}

TEST(jsonl_refuses_invalid_rows)
{
    static const struct {
        const char *line, *want;
    } rows[] = {
        { "", "" },
        { "not json", "it is not a JSON object" },
        { "{\"base64\":\"azE=\"}", "it has neither key nor value" },
        { "[]", "it is not a JSON object" },
        { "{}", "it must have either \"key\" or \"key_text\"" },
        { "{\"key\":\"azE=\"}", "it must have either \"value\" or \"value_text\"" },
        { "{\"key\":\"azE=\",\"key_text\":\"k\",\"value\":\"\"}",
          "it must have either \"key\" or \"key_text\"" },
        { "{\"key\":\"k1\",\"value\":\"djE=\"}",
          "\"key\" is not base64; plain text goes into \"key_text\"" },
        { "{\"key\":\"azE=\",\"value\":\"v1\"}", "\"value\" is not base64" },
        { "{\"key\":5,\"value\":\"djE=\"}", "\"key\" must be text" },
        { "{\"key\":\"\",\"value\":\"djE=\"}", "the key is empty" },
        { "{\"key\":\"azE=\",\"value\":\"djE=\",\"version\":0}",
          "\"version\" must be a whole number from 1" },
        { "{\"key\":\"azE=\",\"value\":\"djE=\",\"version\":\"x\"}", "\"version\" must be" },
        { "{\"key\":\"azE=\",\"value\":\"djE=\",\"ttl\":5}",
          "the field \"ttl\" is unknown; a row of a dump has" },
        { "{\"key\":\"azE=\",\"value\":\"djE=\"} {}", "" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct err e = { 0 };
        struct jsonl_row row = { .version = 77 }; /* an error must leave the row unchanged */
        if (jsonl_read(BYTES(rows[i].line), /* is_text */ false, &row, &e) == ERR_OK)
            fail_msg("accepted: %s", rows[i].line);
        CHECK_CONTAINS(e.msg, rows[i].want);
        CHECK_EQ(row.version, 77);
    }
}

static enum jsonl_coding coding_of(const char *const *lines)
{
    struct jsonl_guess guess = { 0 };
    for (; *lines != NULL; lines++)
        CHECK_EQ(jsonl_guess_add(&guess, BYTES(*lines)), ERR_OK);
    enum jsonl_coding coding = jsonl_guess_coding(&guess);
    jsonl_guess_free(&guess);
    return coding;
}

TEST(jsonl_guess_tells_text_from_base64)
{
    static const struct {
        const char *lines[4];
        enum jsonl_coding want;
    } files[] = {
        /* Lines as kv dump writes them are base64, even if keys and values look like words. */
        { { "{\"key\":\"user\",\"value\":\"name\"}" }, JSONL_BASE64 },
        { { "{\"key\":\"AAAB\",\"value\":\"\"}", "{\"key\":\"name\",\"value\":\"Anna\"}",
            "{\"key\":\"abcd\",\"value\":\"user\",\"version\":7}" },
          JSONL_BASE64 },
        { { "{\"key\":\"AAAAAAAAAAEAAAACAAAAAAAAAAAAAAADAAAABEEF\",\"value\":\"\"}" },
          JSONL_BASE64 },
        /* Base64 that another program has written. */
        { { "{\"key\": \"azE=\", \"value\": \"djE=\"}" }, JSONL_BASE64 },
        { { "{\"value\":\"name\",\"key\":\"dXNlcjoxMjM0\"}" }, JSONL_BASE64 },
        /* All keys are hexadecimal checksums. If the format of the lines or the order of the keys rules out a dump, the
         * guess is text. Otherwise they may be a dump. */
        { { "{\"key\":\"900150983cd24fb0d6963f7d28e17f72\",\"value\":\"abcd\"}",
            "{\"key\":\"d41d8cd98f00b204e9800998ecf8427e\",\"value\":\"none\"}" },
          JSONL_TEXT },
        { { "{\"key\":\"d41d8cd98f00b204e9800998ecf8427e\",\"value\":\"none\"}",
            "{\"key\":\"900150983cd24fb0d6963f7d28e17f72\",\"value\":\"abcd\"}" },
          JSONL_UNSURE },
        { { "{\"key\":\"900150983cd24fb0d6963f7d28e17f72\",\"value\":\"\"}" }, JSONL_UNSURE },
        { { "", "{\"key\":\"900150983cd24fb0d6963f7d28e17f72\",\"value\":\"\"}" }, JSONL_UNSURE },
        { { "{\"key\": \"900150983CD24FB0D6963F7D28E17F72\", \"value\": \"a b\"}" }, JSONL_TEXT },
        /* Text that may be base64 too, in files that are not dumps: the first has spaces, the second has its fields in
         * another order, the third has keys that do not ascend, the fourth has a key that is not valid base64. */
        { { "{\"key\": \"user\", \"value\": \"name\"}" }, JSONL_UNSURE },
        { { "{\"value\":\"true\",\"key\":\"user/123\"}" }, JSONL_UNSURE },
        { { "{\"key\":\"user\",\"value\":\"name\"}", "{\"key\":\"city\",\"value\":\"Rome\"}" },
          JSONL_UNSURE },
        { { "{\"key\":\"city\",\"value\":\"Rome\"}", "{\"key\":\"k1\",\"value\":\"v1\"}" },
          JSONL_UNSURE },
        { { "{\"key\": \"A100\", \"value\": \"1990\"}" }, JSONL_UNSURE },
        /* What may be a dump is one, whatever its base64 spells. */
        { { "{\"key\":\"A100\",\"value\":\"1990\"}" }, JSONL_BASE64 },
        { { "{\"key\":\"city\",\"value\":\"Rome\"}", "{\"key\":\"sort\",\"value\":\"date\"}",
            "{\"key\":\"user\",\"value\":\"name\"}" },
          JSONL_BASE64 },
        /* The exception is a table of numbers, unless a key, a version or another value speaks against it. */
        { { "{\"key\":\"A100\",\"value\":\"19904500\"}", "{\"key\":\"B007\",\"value\":\"1250\"}" },
          JSONL_UNSURE },
        { { "{\"key\":\"A100\",\"value\":\"199045001250\"}",
            "{\"key\":\"B007\",\"value\":\"none\"}" },
          JSONL_BASE64 },
        { { "{\"key\":\"azE=\",\"value\":\"199045001250\"}" }, JSONL_BASE64 },
        { { "{\"key\":\"A100\",\"value\":\"199045001250\",\"version\":1}" }, JSONL_BASE64 },
        /* No field "key" or "value" at all. */
        { { "{\"key_text\":\"k\",\"value_text\":\"199045001250\"}" }, JSONL_BASE64 },
        { { "{\"key_text\":\"user\",\"value_text\":\"name\"}", "no row" }, JSONL_BASE64 },
    };
    for (size_t i = 0; i < sizeof files / sizeof *files; i++)
        if (coding_of(files[i].lines) != files[i].want)
            fail_msg("%s: not %d", files[i].lines[0], files[i].want);
}

/* Returns the guess for a dump of 100 rows. The last two bytes of `key` count the rows in decimal digits. */
static enum jsonl_coding coding_of_dump(struct bytes key, struct bytes value)
{
    struct jsonl_guess guess = { 0 };
    struct buf line = { 0 };
    uint8_t numbered[16];
    memcpy(numbered, key.data, key.len);
    for (int i = 0; i < 100; i++) {
        numbered[key.len - 2] = (uint8_t)('0' + i / 10);
        numbered[key.len - 1] = (uint8_t)('0' + i % 10);
        buf_clear(&line);
        CHECK_EQ(jsonl_write(bytes_from(numbered, key.len), value, false, 0, &line), ERR_OK);
        CHECK_EQ(jsonl_guess_add(&guess, bytes_from(line.data, line.len - 1)), ERR_OK);
    }
    enum jsonl_coding coding = jsonl_guess_coding(&guess);
    jsonl_guess_free(&guess);
    buf_free(&line);
    return coding;
}

/* Keys and values of 3n bytes have no padding that would prove base64. */
TEST(jsonl_guess_knows_dumps_whose_values_look_like_text)
{
    uint8_t value[48];
    for (int byte = 0; byte < 256; byte++) {
        memset(value, byte, sizeof value);
        CHECK_EQ(coding_of_dump(BYTES("k00"), bytes_from(value, sizeof value)), JSONL_BASE64);
    }
    value[0] = 0x01;
    memset(value + 1, 0xaa, sizeof value - 1); /* "Aaqqqqqq..." */
    CHECK_EQ(coding_of_dump(BYTES("key000"), bytes_from(value, sizeof value)), JSONL_BASE64);
    CHECK_EQ(coding_of_dump(BYTES("000000"), bytes_from(value, sizeof value)), JSONL_BASE64);
}

TEST(jsonl_marks_only_a_dump_that_looks_like_a_table_of_numbers)
{
    static const char *const third[] = { "1250", "none" };
    for (size_t i = 0; i < 2; i++) {
        struct jsonl_guess guess = { 0 };
        struct buf out = { 0 };
        for (int row = 0; row < 5; row++) {
            size_t at = out.len;
            CHECK_EQ(buf_printf(&out, "{\"key\":\"A10%d\",\"value\":\"%s\"}\n", row,
                                row == 2 ? third[i] : "1990"),
                     ERR_OK);
            CHECK_EQ(jsonl_mark(&guess, &out, at), ERR_OK);
            struct bytes want = BYTES(i == 0 && row >= 2 ? "\n{\"key\":\"A100" : "{\"key\":\"A100");
            CHECK_BYTES(bytes_from(out.data, want.len), want);
        }
        jsonl_guess_free(&guess);
        buf_free(&out);
    }
    const char *row = "{\"key\":\"A100\",\"value\":\"199045001250\"}";
    CHECK_EQ(coding_of((const char *const[]){ "", row, NULL }), JSONL_BASE64);
    CHECK_EQ(coding_of((const char *const[]){ row, "", NULL }), JSONL_UNSURE);
}

TEST(jsonl_marks_a_dump_of_many_checksums_with_numbers)
{
    struct jsonl_guess written = { 0 }, read = { 0 };
    struct buf out = { 0 };
    for (int row = 10; row < 30; row++) {
        size_t at = out.len;
        CHECK_EQ(buf_printf(&out,
                            "{\"key\":\"900150983cd24fb0d6963f7d28e17f%d\",\"value\":\"1990\"}\n",
                            row),
                 ERR_OK);
        CHECK_EQ(jsonl_mark(&written, &out, at), ERR_OK);
    }
    for (uint8_t *at = out.data, *end; at < out.data + out.len; at = end + 1) {
        end = memchr(at, '\n', (size_t)(out.data + out.len - at));
        CHECK_EQ(jsonl_guess_add(&read, bytes_from(at, (size_t)(end - at))), ERR_OK);
    }
    CHECK_EQ(jsonl_guess_coding(&read), JSONL_BASE64);
    jsonl_guess_free(&written);
    jsonl_guess_free(&read);
    buf_free(&out);
}

TEST(jsonl_guess_is_proven_only_by_the_keys)
{
    const char *const keys[] = {
        "azE=", "YWJj", "sHVzZXJzAAGiAQAA", /* these may be text: */ "sHVzZXJz", "A100", "xK9pQ2aZ"
    };
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        struct jsonl_guess guess = { 0 };
        char line[64];
        snprintf(line, sizeof line, "{\"key\":\"%s\",\"value\":\"djE=\"}", keys[i]);
        CHECK_EQ(jsonl_guess_add(&guess, BYTES(line)), ERR_OK);
        CHECK_EQ(jsonl_guess_coding(&guess), JSONL_BASE64);
        CHECK_EQ(jsonl_guess_is_proven(&guess), i < 3);
        jsonl_guess_free(&guess);
    }
}

static int compare_keys(const void *a, const void *b)
{
    return memcmp(a, b, 12);
}

/* Random dumps of up to 10 short rows must all be guessed as base64. Short dumps are the hardest case: the base64 of
 * three bytes may be four small letters, which look like a word. */
TEST(jsonl_guess_reads_every_dump_as_base64)
{
    struct prng prng;
    prng_seed(&prng, 7);
    for (int dump = 0; dump < 20000; dump++) {
        uint8_t keys[10][12], value[12];
        struct jsonl_guess guess = { 0 };
        struct buf line = { 0 };
        size_t rows = 1 + prng_below(&prng, 10), key_len = 1 + prng_below(&prng, 12);
        prng_fill(&prng, (uint8_t *)keys, sizeof keys);
        qsort(keys, rows, sizeof *keys, compare_keys);
        for (size_t i = 0; i < rows; i++) {
            if (i > 0 && memcmp(keys[i - 1], keys[i], key_len) == 0)
                continue; /* cut to `key_len` bytes, the key is the same as the one before */
            prng_fill(&prng, value, sizeof value);
            buf_clear(&line);
            CHECK_EQ(jsonl_write(bytes_from(keys[i], key_len),
                                 bytes_from(value, prng_below(&prng, 12)),
                                 /* versioned */ dump % 2 == 1, /* version */ i + 1, &line),
                     ERR_OK);
            CHECK_EQ(jsonl_guess_add(&guess, bytes_from(line.data, line.len - 1)), ERR_OK);
        }
        CHECK_EQ(jsonl_guess_coding(&guess), JSONL_BASE64);
        jsonl_guess_free(&guess);
        buf_free(&line);
    }
}

/* Compares two keys of 24 bytes by their base64 text. In these tests that text is a checksum of 32 hex digits. */
static int compare_as_text(const void *a, const void *b)
{
    struct buf text[2] = { 0 };
    CHECK_EQ(base64_encode(bytes_from(a, 24), &text[0]), ERR_OK);
    CHECK_EQ(base64_encode(bytes_from(b, 24), &text[1]), ERR_OK);
    int ret = bytes_compare(buf_bytes(&text[0]), buf_bytes(&text[1]));
    buf_free(&text[0]);
    buf_free(&text[1]);
    return ret;
}

static int compare_decoded(const void *a, const void *b)
{
    return memcmp(a, b, 24);
}

/* Returns the guess for a file of `n` rows that are written as in a dump, but whose keys are hexadecimal checksums.
 * `sorted_as_text` false: they are sorted as in a dump, by the bytes to which they decode as base64. */
static enum jsonl_coding coding_of_checksums(struct prng *prng, size_t n, bool sorted_as_text)
{
    uint8_t keys[64][24];
    struct jsonl_guess guess = { 0 };
    for (size_t i = 0; i < n; i++) {
        uint8_t sum[16];
        struct buf text = { 0 }, key = { 0 };
        prng_fill(prng, sum, sizeof sum);
        for (size_t k = 0; k < sizeof sum; k++)
            CHECK_EQ(buf_printf(&text, "%02x", sum[k]), ERR_OK);
        CHECK_EQ(base64_decode(buf_bytes(&text), &key), ERR_OK);
        memcpy(keys[i], key.data, sizeof keys[i]);
        buf_free(&text);
        buf_free(&key);
    }
    qsort(keys, n, sizeof *keys, sorted_as_text ? compare_as_text : compare_decoded);
    for (size_t i = 0; i < n; i++) {
        struct buf line = { 0 };
        CHECK_EQ(jsonl_write(bytes_from(keys[i], sizeof keys[i]), BYTES("abc"),
                             /* versioned */ false, 0, &line),
                 ERR_OK);
        CHECK_EQ(jsonl_guess_add(&guess, bytes_from(line.data, line.len - 1)), ERR_OK);
        buf_free(&line);
    }
    enum jsonl_coding coding = jsonl_guess_coding(&guess);
    jsonl_guess_free(&guess);
    return coding;
}

TEST(jsonl_guess_takes_checksums_for_base64_only_in_the_order_of_a_dump)
{
    struct prng prng;
    prng_seed(&prng, 7);
    for (int file = 0; file < 1000; file++) {
        size_t n = 1 + prng_below(&prng, 64);
        CHECK_EQ(coding_of_checksums(&prng, n, /* sorted_as_text */ false),
                 n < 16 ? JSONL_UNSURE : JSONL_BASE64);
        CHECK(coding_of_checksums(&prng, n, /* sorted_as_text */ true) != JSONL_BASE64);
    }
}

TEST(jsonl_reads_text_if_requested)
{
    struct err e = { 0 };
    struct jsonl_row row;
    CHECK_OK(
        jsonl_read(BYTES("{\"key\":\"azE=\",\"value\":\"a b\"}"), /* is_text */ true, &row, &e), e);
    CHECK_BYTES(buf_bytes(&row.key), BYTES("azE="));
    CHECK_BYTES(buf_bytes(&row.value), BYTES("a b"));
    jsonl_row_free(&row);
}

TEST_MAIN()
