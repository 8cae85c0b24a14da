#include "base/key_parts.h"

#include <stdio.h>

#include "base/must.h"
#include "base/test.h"

/* Checks the text of the parts at offset `at`, and how many bytes follow them. */
static void check_shown(struct bytes key, size_t at, const char *expected, size_t rest)
{
    struct buf text = { 0 };
    CHECK_EQ(key_parts_show(key, at, &text), key.len - at - rest);
    must_append(&text, bytes_from("", 1));
    CHECK_STR((const char *)text.data, expected);
    buf_free(&text);
}

static void check_parsed(const char *text, const char *hex)
{
    struct buf key = { 0 }, expected = test_hex(hex);
    CHECK_EQ(key_parts_parse(BYTES(text), &key, NULL), ERR_OK);
    CHECK(bytes_equal(buf_bytes(&key), buf_bytes(&expected)));
    buf_free(&key), buf_free(&expected);
}

TEST(key_parts_agree_with_the_vectors)
{
    const char *source = getenv("FLOTILLA_SOURCE");
    char line[512], hex[80], kind[16], text[80], expected[100];
    snprintf(line, sizeof line, "%s/spec/keys_vectors.txt", source != NULL ? source : ".");
    FILE *file = fopen(line, "r");
    CHECK(file != NULL);
    int count = 0;
    while (fgets(line, sizeof line, file) != NULL) {
        if (line[0] == '#')
            continue;
        CHECK_EQ(sscanf(line, "%79s %15s %79[^\n]", hex, kind, text), 3);
        snprintf(line, sizeof line, "b06b0001%s", hex);
        snprintf(expected, sizeof expected, "('k', %s", text + 1);
        struct buf key = test_hex(line);
        if (strcmp(kind, "invalid") != 0) {
            check_shown(buf_bytes(&key), 0, expected, 0);
            check_parsed(text, hex);
            key.len--;
        }
        for (; key.len > 4; key.len--)
            check_shown(buf_bytes(&key), 0, "('k')", key.len - 4);
        buf_free(&key);
        count++;
    }
    fclose(file);
    CHECK(count > 100);
}

#define LITERAL(text) bytes_from(text, sizeof(text) - 1)

TEST(key_parts_show_leaves_other_binary_data_alone)
{
    check_shown(LITERAL("\xa1*\0"), 0, "(42)", 0);
    check_shown(LITERAL("7:\xa1*\0\xb0k\0\1\xff"), 2, "(42, 'k')", 1);
    check_shown(LITERAL("\xa1*\0x"), 0, "", 4);
    check_shown(LITERAL("\x91\x90"), 0, "", 2); /* [[]] in MessagePack */
    check_shown(LITERAL("\xc2\xb0k\0\1"), 1, "", 4);
}

TEST(key_parts_parse_takes_what_people_type)
{
    check_parsed(" ( \"k\" ,42.0, true )", "b06b0001a12a0091");
    check_parsed("'k', -0, -0.0, 1e2, +1", "b06b0001a000a000a16400a10100");
    check_parsed("('\\n',)", "b00a0001");
    check_parsed("('k')\\xff \\\\", "b06b0001ff205c");
    const char *const wrong[] = { "",
                                  "()",
                                  "users",
                                  "('k'",
                                  "('k",
                                  "'k')",
                                  "(1 2)",
                                  "(1,,2)",
                                  "(nan)",
                                  "(truer)",
                                  "(-)",
                                  "('\\q')",
                                  "('\\x4')",
                                  "(1)\\",
                                  "(18446744073709551616)",
                                  "(-9223372036854775809)" };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        struct buf key = { 0 };
        CHECK_EQ(key_parts_parse(BYTES(wrong[i]), &key, NULL), ERR_INVALID_ARGUMENT);
        CHECK_EQ(key.len, 0);
        buf_free(&key);
    }
}

TEST_MAIN()
