#include "base/value.h"

#include <math.h>
#include <time.h>

#include "base/test.h"

/* Checks that `text` is parsed and written again as the same text, and that pretty JSON gives the same value. */
static void check_round_trip(const char *text)
{
    struct err e = { 0 };
    struct value *v = NULL, *again = NULL;
    struct buf out = { 0 };
    CHECK_OK(value_from_json(BYTES(text), &v, &e), e);
    CHECK_EQ(value_to_json(v, /* pretty */ false, &out), ERR_OK);
    CHECK_BYTES(buf_bytes(&out), BYTES(text));
    buf_clear(&out);
    CHECK_EQ(value_to_json(v, /* pretty */ true, &out), ERR_OK);
    CHECK_OK(value_from_json(buf_bytes(&out), &again, &e), e);
    CHECK(value_equal(v, again));
    buf_free(&out);
    value_free(v);
    value_free(again);
}

static void check_refused(struct bytes text, err_t want)
{
    struct err e = { 0 };
    struct value *v = NULL;
    CHECK_EQ(value_from_json(text, &v, &e), want);
    CHECK(v == NULL);
    CHECK_CONTAINS(e.msg, "JSON, byte ");
}

TEST(value_json_round_trips)
{
    check_round_trip("null");
    check_round_trip("[]");
    check_round_trip("{}");
    check_round_trip("{\"z\":1,\"a\":[true,false,null,-0.5,1e+300],\"m\":{\"k\":\"v\"}}");
    check_round_trip("\"\\\"\\\\\\b\\f\\n\\r\\t\\u0001\\u0000\\u007f\"");
    check_round_trip("\"\xC3\xA9\xE2\x82\xAC\xF0\x9F\x9A\xA2\"");
    check_round_trip("{\"base64\":\"/w==\"}");
    check_round_trip("{\"base64\":\"gP8A\"}");
    check_round_trip("{\"base64\":\"not base64!\"}");
    check_round_trip("[9007199254740992,0.1,123456789012]");
}

TEST(value_u64_keeps_every_bit)
{
    static const uint64_t edges[] = {
        0, 1, (1ull << 53) - 1, 1ull << 53, (1ull << 53) + 1, 1ull << 63, UINT64_MAX - 1, UINT64_MAX
    };
    for (size_t i = 0; i < sizeof edges / sizeof edges[0]; i++) {
        struct err e = { 0 };
        struct value *map = value_new(VALUE_MAP), *back = NULL;
        struct buf out = { 0 };
        value_put_u64(value_set(map, "id"), edges[i]);
        CHECK_EQ(value_to_json(map, /* pretty */ false, &out), ERR_OK);
        CHECK_OK(value_from_json(buf_bytes(&out), &back, &e), e);
        CHECK_EQ(value_get_u64(back, "id", /* default */ 7), edges[i]);
        value_free(map);
        value_free(back);
        buf_free(&out);
    }
    /* 2^64 - 1 is parsed as a u64, and 2^64 as a double */
    struct err e = { 0 };
    struct value *v = NULL;
    CHECK_OK(value_from_json(BYTES("18446744073709551615"), &v, &e), e);
    CHECK_EQ(v->kind, VALUE_U64);
    CHECK_EQ(v->u64, UINT64_MAX);
    value_free(v);
    CHECK_OK(value_from_json(BYTES("18446744073709551616"), &v, &e), e);
    CHECK_EQ(v->kind, VALUE_NUMBER);
    value_free(v);
}

/* Parsing `text` and writing the value back must give `again`. A whole VALUE_NUMBER above 2^53 is written with a
 * decimal point, because without one it would be parsed as a VALUE_U64. */
TEST(value_json_numbers_keep_their_kind_above_2_53)
{
    static const struct {
        const char *text;
        enum value_kind kind;
        const char *again;
    } rows[] = {
        { "9007199254740992", VALUE_NUMBER, "9007199254740992" },
        { "9007199254740993", VALUE_U64, "\"9007199254740993\"" },
        { "-9007199254740994", VALUE_NUMBER, "-9007199254740994.0" },
        { "9007199254740994.0", VALUE_NUMBER, "9007199254740994.0" },
        { "1152921504606846976.0", VALUE_NUMBER, "1152921504606846976.0" },
        { "11151111111111113.111", VALUE_NUMBER, "11151111111111114.0" },
        { "1e18", VALUE_NUMBER, "1000000000000000000.0" },
        { "18446744073709551616", VALUE_NUMBER, "1.8446744073709552e+19" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct err e = { 0 };
        struct value *v = NULL;
        struct buf out = { 0 };
        CHECK_OK(value_from_json(BYTES(rows[i].text), &v, &e), e);
        CHECK_EQ(v->kind, rows[i].kind);
        CHECK_EQ(value_to_json(v, /* pretty */ false, &out), ERR_OK);
        CHECK_BYTES(buf_bytes(&out), BYTES(rows[i].again));
        if (v->kind == VALUE_NUMBER)
            check_round_trip(rows[i].again);
        value_free(v);
        buf_free(&out);
    }
}

TEST(value_json_refuses_what_is_not_json)
{
    static const char *const bad[] = {
        "",
        " ",
        "nul",
        "truex",
        "01",
        "1.",
        "1e",
        "-",
        "+1",
        ".5",
        "[1,]",
        "[1 2]",
        "[",
        "{\"a\"}",
        "{\"a\":}",
        "{a:1}",
        "{\"a\":1,}",
        "\"\\x\"",
        "\"\\ud800\"",
        "\"\\udc00\"",
        "\"a",
        "\"\n\"",
        "1 2",
        "NaN",
        "1e999",
        "\"\xFF\"",
        "\"\xC0\x80\"",
        "\"\\u00g0\"",
        "\"\\u00\x14\x11\"", /* control characters that differ from digits in one bit */
        "\"\xED\xA0\x80\"",
        "{\"a\":1,\"a\":2}",
        "\"\\ud800\\u0041\"",
        "// x\n1",
    };
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        check_refused(BYTES(bad[i]), ERR_INVALID_ARGUMENT);
}

TEST(value_json_every_truncation_is_refused)
{
    const char *text = "{\"a\":[1.5e3,\"\\u20ac\xE2\x82\xAC\",true],\"b\":{\"c\":null}}";
    for (size_t n = 0; n < strlen(text); n++) {
        /* a block of the exact size, so that the address sanitizer finds reads beyond the end */
        char *exact = malloc(n > 0 ? n : 1);
        memcpy(exact, text, n);
        check_refused(bytes_from(exact, n), ERR_INVALID_ARGUMENT);
        free(exact);
    }
}

TEST(value_json_checks_limits_before_allocating)
{
    struct buf b = { 0 };
    for (int i = 0; i < VALUE_DEPTH_MAX; i++)
        CHECK_EQ(buf_append(&b, BYTES("[")), ERR_OK);
    /* the depth is allowed, but the end is missing */
    check_refused(buf_bytes(&b), ERR_INVALID_ARGUMENT);
    CHECK_EQ(buf_append(&b, BYTES("[")), ERR_OK);
    check_refused(buf_bytes(&b), ERR_TOO_LARGE);
    /* one key too many */
    buf_clear(&b);
    CHECK_EQ(buf_append(&b, BYTES("{\"k\":0")), ERR_OK);
    for (int i = 0; i < VALUE_KEYS_MAX; i++)
        CHECK_EQ(buf_printf(&b, ",\"%d\":0", i), ERR_OK);
    CHECK_EQ(buf_append(&b, BYTES("}")), ERR_OK);
    check_refused(buf_bytes(&b), ERR_TOO_LARGE);
    /* one byte of text too many */
    buf_clear(&b);
    CHECK(buf_reserve(&b, VALUE_TEXT_MAX + 1) != NULL);
    memset(b.data, ' ', VALUE_TEXT_MAX + 1);
    b.len = VALUE_TEXT_MAX + 1;
    check_refused(buf_bytes(&b), ERR_TOO_LARGE);
    buf_free(&b);
}

TEST(value_to_json_converts_values_that_json_lacks)
{
    struct value *v = value_new(VALUE_LIST);
    struct buf out = { 0 };
    value_put_number(value_add(v), NAN);
    value_put_number(value_add(v), -INFINITY);
    value_put_number(value_add(v), -0.0);
    struct value *map = value_add(v);
    value_put_map(map);
    value_put_bool(value_set_bytes(map, bytes_from("\xFFk", 2)), true);
    CHECK_EQ(value_to_json(v, /* pretty */ false, &out), ERR_OK);
    CHECK_BYTES(buf_bytes(&out), BYTES("[null,null,0,{\"\\ufffdk\":true}]"));
    /* a tree that is too deep is refused, and nothing is appended */
    struct value *deep = v;
    for (int i = 0; i <= VALUE_DEPTH_MAX; i++) {
        deep = value_add(deep);
        value_put_list(deep);
    }
    size_t before = out.len;
    CHECK_EQ(value_to_json(v, /* pretty */ false, &out), ERR_TOO_LARGE);
    CHECK_EQ(out.len, before);
    buf_free(&out);
    value_free(v);
}

/* Plain text is tested eight bytes at a time. */
TEST(value_to_json_writes_each_byte_the_same_at_any_offset)
{
    enum { LEN = 19 };
    struct value v = { 0 };
    struct buf alone = { 0 }, out = { 0 };
    for (unsigned c = 0; c < 256; c++) {
        buf_clear(&alone);
        value_put_bytes(&v, bytes_from(&(uint8_t){ (uint8_t)c }, 1));
        CHECK_EQ(value_to_json(&v, /* pretty */ false, &alone), ERR_OK);
        CHECK_EQ(alone.len == 3, c >= ' ' && c < 0x7f && c != '"' && c != '\\');
        for (size_t at = 0; at < LEN; at++) {
            uint8_t text[LEN];
            memset(text, 'a', LEN);
            text[at] = (uint8_t)c;
            buf_clear(&out);
            value_put_bytes(&v, bytes_from(text, LEN));
            CHECK_EQ(value_to_json(&v, /* pretty */ false, &out), ERR_OK);
            if (c >= 0x80)
                CHECK(bytes_starts_with(buf_bytes(&out), BYTES("{\"base64\"")));
            else
                CHECK(out.len == LEN - 1 + alone.len &&
                      memcmp(out.data + 1 + at, alone.data + 1, alone.len - 2) == 0);
        }
    }
    value_put_nil(&v);
    buf_free(&alone);
    buf_free(&out);
}

TEST(value_map_sets_replaces_and_keeps_order)
{
    struct value *map = value_new(VALUE_MAP);
    for (int i = 0; i < 100; i++) {
        char key[8];
        snprintf(key, sizeof key, "k%d", i);
        value_put_number(value_set(map, key), i);
    }
    value_put_text(value_set(map, "k3"), "three");
    CHECK_EQ(map->count, 100);
    CHECK_BYTES(value_get_bytes(map, "k3", BYTES("")), BYTES("three"));
    CHECK_BYTES(buf_bytes(&map->keys[3]), BYTES("k3"));
    CHECK(value_get(map, "none") == NULL);
    CHECK_EQ(value_get_u64(map, "k99", 0), 99);
    /* a value that does not fit the type gives the default, which is the last argument */
    CHECK_EQ(value_get_u64(map, "k3", 5), 5);
    CHECK_EQ(value_get_number(map, "k3", -1), -1);
    value_put_number(value_set(map, "x"), -1);
    CHECK_EQ(value_get_u64(map, "x", 5), 5);
    value_put_number(value_set(map, "x"), 1.5);
    CHECK_EQ(value_get_u64(map, "x", 5), 5);
    /* a copy does not change with the original */
    struct value *copy = value_new(VALUE_NIL);
    value_put_copy(copy, map);
    CHECK(value_equal(copy, map));
    value_put_bool(value_set(map, "k3"), true);
    CHECK(!value_equal(copy, map));
    CHECK(value_get_bool(map, "k3", false));
    value_free(copy);
    value_free(map);
    value_free(NULL);
}

TEST(value_unpack_returns_what_was_packed)
{
    struct value *v = value_new(VALUE_MAP), *back;
    struct err e = { 0 };
    struct buf b = { 0 };
    value_put_u64(value_set(v, "id"), 7); /* JSON would turn it into a VALUE_NUMBER */
    value_put_number(value_set(v, "seven"), 7);
    value_put_bool(value_set(v, "yes"), true);
    value_put_bytes(value_set(v, "key"), bytes_from("\0\xff", 2));
    struct value *list = value_set(v, "list");
    value_put_list(list);
    (void)value_add(list);
    value_put_map(value_add(list));
    CHECK_EQ(value_pack(v, &b), ERR_OK);
    CHECK_OK(value_unpack(buf_bytes(&b), &back, &e), e);
    CHECK(value_equal(v, back));
    value_free(back);
    for (size_t n = 0; n < b.len; n++) /* a truncated tree is refused */
        CHECK_EQ(value_unpack(bytes_from(b.data, n), &back, NULL), ERR_INVALID_ARGUMENT);
    value_free(v);
    buf_free(&b);
}

TEST(value_packed_from_outside_is_limited)
{
    struct value *back;
    /* `deep`: 40 nested lists; `many`: a list of 2^32 - 1 items; `twice`: a map with the key "a" twice */
    uint8_t deep[200], many[] = { VALUE_LIST, 0xff, 0xff, 0xff, 0xff };
    uint8_t twice[] = { VALUE_MAP, 2,         0, 0, 0, 1, 0,   0,        0,
                        'a',       VALUE_NIL, 1, 0, 0, 0, 'a', VALUE_NIL };
    for (size_t i = 0; i < sizeof deep; i += 5)
        memcpy(deep + i, (uint8_t[]){ VALUE_LIST, 1, 0, 0, 0 }, 5);
    CHECK_EQ(value_unpack(bytes_from(deep, sizeof deep), &back, NULL), ERR_TOO_LARGE);
    CHECK_EQ(value_unpack(bytes_from(many, sizeof many), &back, NULL), ERR_TOO_LARGE);
    CHECK_EQ(value_unpack(bytes_from(twice, sizeof twice), &back, NULL), ERR_INVALID_ARGUMENT);
}

TEST(a_copy_of_a_map_searches_no_keys)
{
    struct value map = { 0 }, copy = { 0 };
    char key[16];
    value_put_map(&map);
    clock_t began = clock();
    for (int i = 0; i < VALUE_KEYS_MAX; i++) { /* this searches all earlier keys */
        snprintf(key, sizeof key, "key%06d", i);
        value_set_number(&map, key, i);
    }
    clock_t built = clock();
    value_put_copy(&copy, &map);
    CHECK(clock() - built < (built - began) / 2);
    CHECK(value_get_number(&copy, key, 0) == VALUE_KEYS_MAX - 1);
    value_put_nil(&map);
    value_put_nil(&copy);
}

TEST_MAIN()
