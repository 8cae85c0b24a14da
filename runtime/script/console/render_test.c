#include "render.h"

#include <math.h>

#include "base/test.h"

/* Checks that the JSON value `json` is printed as `want`. */
static void check(const char *json, const char *format, const char *want)
{
    struct err e = { 0 };
    struct value *v = NULL;
    struct buf out = { 0 };
    CHECK_OK(value_from_json(BYTES(json), &v, &e), e);
    CHECK_EQ(script_render(v, format, &out), ERR_OK);
    CHECK_BYTES(buf_bytes(&out), BYTES(want));
    buf_free(&out);
    value_free(v);
}

TEST(render_scalars)
{
    check("1", "table", "1");
    check("1.5", "lua", "1.5");
    check("\"a\\nb\"", "table", "a\nb");
    check("\"a\\n'b\"", "lua", "'a\\n\\'b'");
    check("\"\\u0007\"", "table", "\\x07");
    /* U+009B is a control character; U+202E reverses the writing direction */
    check("\"\\u009b31m\\u202e\"", "table", "\\xc2\\x9b31m\\xe2\\x80\\xae");
    check("{\"\\u001b[31mred\":1}", "table", "\\x1b[31mred  1");
    check("[{\"\\u001b[31mred\":1}]", "table", "\\x1b[31mred\n          1");
    check("18446744073709551615", "table", "18446744073709551615");
    check("18446744073709551615", "lua", "u64('18446744073709551615')");
    check("null", "table", "nil");
    check("[]", "table", "(none)");
    check("\"\\u00fc\\\"\\u202e\"", "lua", "'\xc3\xbc\"\\226\\128\\174'");
    check("{}", "lua", "{}");
    check("{\"end\":1,\"a\":2}", "lua", "{\n  ['end'] = 1,\n  a = 2,\n}");
    check("true", "no such format", "true");
}

/* The row { id = 10 } ends with the byte of a newline. */
TEST(render_the_row_of_a_table_is_json_only_for_people)
{
    check("{\"base64\":\"gaJpZAo=\"}", "table", "{\"id\":10}");
    check("{\"value\":{\"base64\":\"gaJpZAo=\"}}", "table", "value  {\"id\":10}");
    check("{\"base64\":\"gaJpZAo=\"}", "lua", "'\\129\\162id\\n'");
}

TEST(render_escapes_keys)
{
    const char *rows = "[{\"key\":{\"base64\":\"gaFhAQ==\"},\"value\":{\"base64\":\"gaFhAQ==\"}}]";
    check(rows, "table", "key            value\n\\x81\\xa1a\\x01  {\"a\":1}");
    check("[{\"key\":\"\\u0001\"},{\"key\":\"\\\\x01\"}]", "table", "key\n\\x01\n\\x5cx01");
    check("[{\"key\":\"App\\\\User\\\\xml\"}]", "table", "key\nApp\\User\\xml");
}

TEST(render_a_very_long_key_widens_only_its_own_line)
{
    char json[700], want[700];
    snprintf(json, sizeof json, "[{\"key\":\"%0600d\",\"n\":1},{\"key\":\"k\",\"n\":2}]", 7);
    snprintf(want, sizeof want, "key  n\n%0600d  1\nk    2", 7);
    check(json, "table", want);
}

TEST(render_rows_are_aligned_by_characters)
{
    check("[{\"id\":1,\"name\":\"\xC3\xA4\xC3\xB6\"},{\"id\":100,\"name\":\"abc\",\"more\":true}]",
          "table", " id  name  more\n  1  \xC3\xA4\xC3\xB6    -\n100  abc   true");
}

/* The text has 60 letters, and then two characters of three bytes each. A cell has room for 61 bytes and "...". Only
 * one byte of the next character would fit, so the cell ends after the letters. */
TEST(render_a_cell_is_cut_between_characters)
{
    struct value *list = value_new(VALUE_LIST);
    struct buf out = { 0 }, text = { 0 };
    for (int i = 0; i < 61; i++)
        CHECK_EQ(buf_append(&text, BYTES(i == 60 ? "\xE2\x82\xAC\xE2\x82\xAC" : "x")), ERR_OK);
    struct value *row = value_add(list);
    value_put_map(row);
    value_put_bytes(value_set(row, "k"), buf_bytes(&text));
    CHECK_EQ(script_render(list, "table", &out), ERR_OK);
    text.len = 60;
    CHECK_EQ(buf_append(&text, BYTES("...")), ERR_OK);
    CHECK(out.len > 2);
    /* the part after "k\n" */
    CHECK_BYTES(bytes_from(out.data + 2, out.len - 2), buf_bytes(&text));
    buf_free(&out);
    buf_free(&text);
    value_free(list);
}

TEST(render_maps_and_what_is_in_them)
{
    check("{\"name\":\"n\",\"rows\":[{\"a\":1},{\"a\":22}],\"none\":[],\"inner\":{\"x\":1}}",
          "table", "name  n\nrows\n   a\n   1\n  22\nnone  (none)\ninner\n  x  1");
    check("{\"a\":[1,\"x\"],\"b c\":{}}", "lua",
          "{\n  a = {\n    1,\n    'x',\n  },\n  ['b c'] = {},\n}");
    check("{\"k\":1,\"notes\":\"one\\ntwo\"}", "table", "k      1\nnotes\n  one\n  two");
    check("[1,\"x\",[2]]", "table", "1\nx\n[2]");
}

static void check_terminal(const char *json, size_t width, const char *want)
{
    struct err e = { 0 };
    struct value *v = NULL;
    struct buf out = { 0 };
    CHECK_OK(value_from_json(BYTES(json), &v, &e), e);
    CHECK_EQ(script_render_for_terminal(v, &(struct script_terminal){ width, "ask" }, &out),
             ERR_OK);
    CHECK_BYTES(buf_bytes(&out), BYTES(want));
    buf_free(&out);
    value_free(v);
}

TEST(render_for_a_terminal_leaves_out_the_least_useful_columns)
{
    const char *stores =
        "[{\"id\":1,\"address\":\"a:1\",\"starts\":2,\"available_bytes\":1536,"
        "\"labels\":{},\"last_heartbeat_ms\":5,\"flags\":{\"weight\":2,\"tier\":\"ssd\"}}]";
    check_terminal(stores, 80,
                   "id  address  available  flags              last_heartbeat  starts\n"
                   " 1  a:1        1.5 KiB  weight=2 tier=ssd          5.0 ms       2");
    check_terminal(stores, 41,
                   "id  address  available  flags\n"
                   " 1  a:1        1.5 KiB  weight=2 tier=ssd\n"
                   "(2 more columns: ask)");
}

TEST(render_for_a_terminal_fits_a_store_with_long_names_into_120_columns)
{
    check_terminal(
        "[{\"id\":1002,\"address\":\"flotilla-10.flotilla.production.svc.cluster.local:7700\","
        "\"state\":\"draining\",\"regions\":12000,\"leaders\":4000,\"starts\":2,"
        "\"available_bytes\":1503238553000,\"flags\":{\"leaders\":false,\"tier\":\"nvme\"},"
        "\"labels\":{\"zone\":\"eu-central-1a\",\"host\":\"ip-10-120-33-201\"}}]",
        120,
        "  id  address                   state     regions  leaders  available  flags                    labels\n"
        "1002  flotilla-10.flotilla.pro  draining    12000     4000    1.4 TiB  leaders=false tier=nvme  zone=eu-central-1a\n"
        "      duction.svc.cluster.loca                                                                  host=ip-10-120-33-201\n"
        "      l:7700\n"
        "(1 more column: ask)");
}

TEST(render_for_a_terminal_names_a_procedure_before_its_counts)
{
    check_terminal(
        "[{\"calls\":3,\"failed\":1,\"namespace\":\"shop\",\"procedure\":\"take\"}]", 30,
        "namespace  procedure  calls\nshop       take           3\n(1 more column: ask)");
}

TEST(render_for_a_terminal_wraps_at_spaces_or_between_characters)
{
    check_terminal("[{\"a\":\"store 1 is being drained now\",\"b\":1},"
                   "{\"a\":\"12345678901234567\xC3\xA4\xC3\xB6 end\",\"b\":2}]",
                   21,
                   "a                   b\n"
                   "store 1 is being    1\n"
                   "drained now\n"
                   "12345678901234567\xC3\xA4  2\n"
                   "\xC3\xB6 end");
    check_terminal("[{\"a\":\"one\",\"b\":1}]", 1, "a\none\n(1 more column: ask)");
}

TEST(render_for_a_terminal_shows_keys_and_peers_as_people_write_them)
{
    check_terminal("[{\"peers\":[{\"store\":4},{\"store\":5}],\"id\":7,"
                   "\"start_key\":\"\\u0000\\u0000\\u0000\\u0001k\\u001b\"}]",
                   80, "id  start_key  peers\n 7  1:k\\x1b    4 5");
}

TEST(render_for_a_terminal_marks_learners)
{
    check_terminal(
        "[{\"peers\":[{\"store\":4,\"role\":\"voter\"},{\"store\":5,\"role\":\"learner\"}]}]", 80,
        "peers\n4 5(learner)");
    check_terminal("[{\"stores\":[4,5],\"learners\":[5]}]", 80,
                   "stores        learners\n4 5(learner)  5");
}

TEST(render_for_a_terminal_shows_the_first_of_several_notes)
{
    check_terminal("[{\"reason\":\"a\\nb\\nc\"},{\"reason\":\"d\"}]", 80,
                   "reason\na (and 2 more)\nd");
}

TEST_MAIN()
