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
    struct err e;
    CHECK_EQ(jsonl_write(BYTES("k1"), BYTES("v1"), /* versioned */ false, 0, &line), ERR_OK);
    CHECK_EQ(jsonl_add_expiry(77, &line), ERR_OK);
    CHECK_BYTES(buf_bytes(&line),
                BYTES("{\"key\":\"azE=\",\"value\":\"djE=\",\"expires_ms\":77}\n"));
    line.len--;
    CHECK_OK(jsonl_read(buf_bytes(&line), /* is_text */ false, &row, &e), e);
    CHECK(row.expires_ms == 77 && !row.versioned);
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

static struct jsonl_sample sample_of(const char *file)
{
    struct jsonl_sample sample = { 0 };
    for (const char *end; (end = strchr(file, '\n')) != NULL; file = end + 1)
        jsonl_sample_add(&sample, bytes_from(file, (size_t)(end - file)));
    return sample;
}

#define CITY   "{\"key\":\"city\",\"value\":\"Oslo\"}\n"
#define PADDED "{\"key\":\"abcd\",\"value\":\"djE=\"}\n"

TEST(jsonl_takes_only_padding_or_the_mark_for_base64)
{
    static const struct {
        const char *file;
        bool is_base64;
    } cases[] = {
        { CITY, false },
        { "\n" CITY, true },
        { CITY "\n", false },
        { "\n{\"key\": \"city\", \"value\": \"Oslo\"}\n", false },
        { CITY PADDED, true },
        { "damaged\n" PADDED, true },
        { PADDED "{\"key\":\"a b\",\"value\":\"\"}\n", false },
        { "{\"key_text\":\"azE=\",\"value\":\"Oslo\"}\n", false },
        { "{\"k\\u0065y\":\"city\",\"value_text\":\"\"}\n", false },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct jsonl_sample sample = sample_of(cases[i].file);
        if (!sample.needs_coding || jsonl_sample_is_base64(&sample) != cases[i].is_base64)
            fail_msg("misjudged: %s", cases[i].file);
    }
    CHECK(!sample_of("{\"key_text\":\"key\",\"value_text\":\"value\"}\n").needs_coding);
}

TEST(jsonl_marks_a_dump_whose_first_lines_have_no_padding)
{
    struct buf dump = { 0 };
    CHECK(!jsonl_needs_mark(BYTES("")));
    for (int i = 1; i < JSONL_FIRST_LINES; i++)
        CHECK_EQ(buf_append(&dump, BYTES(CITY)), ERR_OK);
    size_t last_at = dump.len;
    CHECK_EQ(buf_append(&dump, BYTES(PADDED)), ERR_OK);
    CHECK(!jsonl_needs_mark(buf_bytes(&dump)));
    dump.len = last_at;
    CHECK_EQ(buf_append(&dump, BYTES(CITY PADDED)), ERR_OK);
    CHECK(jsonl_needs_mark(buf_bytes(&dump)));
    buf_free(&dump);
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
