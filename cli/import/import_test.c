#include "import.h"

#include "base/must.h"
#include "base/test.h"

static void print_row(void *out, uint64_t number, struct bytes key, struct bytes value)
{
    must_printf(out, "%d:", (int)number);
    must_append(out, key);
    must_printf(out, "=");
    must_append(out, value);
    must_printf(out, "|");
}

static void print_note(void *out, const char *text)
{
    must_printf(out, "(%.12s)", text);
}

/* Reads the file whole, and byte by byte. `want`: its rows and notes, then "!", the number and the first words of an
 * error. */
static void check_file(struct bytes file, const char *want, struct import_options options)
{
    for (int whole = 0; whole < 2; whole++) {
        struct buf out = { 0 };
        if (options.format == IMPORT_UNKNOWN)
            options.format = (options.key != NULL || options.record ? import_detect_named
                                                                    : import_detect)(file, true);
        options.user = &out;
        struct import *im = import_new(&options);
        for (size_t at = 0; !whole && at < file.len; at++)
            import_feed(im, bytes_from(file.data + at, 1), false);
        const struct import_error *error = import_feed(im, whole ? file : BYTES(""), true);
        if (error != NULL)
            must_printf(&out, "!%d %s", (int)error->number, error->err.msg);
        if (strchr(want, '!') != NULL && out.len > strlen(want))
            out.len = strlen(want);
        CHECK_BYTES(buf_bytes(&out), BYTES(want));
        import_free(im);
        buf_free(&out);
    }
}
#define OPTIONS(...) ((struct import_options){ .row = print_row, .note = print_note, __VA_ARGS__ })
#define READS(file, want, ...)                                                                     \
    check_file(bytes_from(file, sizeof(file) - 1), want, OPTIONS(__VA_ARGS__))

TEST(import_detects_formats)
{
    CHECK_EQ(import_detect(BYTES("{\n  \"hea"), false), IMPORT_UNKNOWN);
    CHECK_EQ(import_detect(BYTES("{\n  \"header\""), false), IMPORT_JSON);
    CHECK_EQ(import_detect(BYTES("{\"key\":\"azE=\""), false), IMPORT_DUMP);
    CHECK_EQ(import_detect(BYTES("[draft] prices\n"), false), IMPORT_CSV);
    CHECK_EQ(import_detect(BYTES(""), true), IMPORT_DUMP);
}

TEST(import_stops_at_a_repeated_header)
{
    READS("key,value\na,1\nkey,value\nb,2\n", "2:a=1|!3 it repeats the header:");
    READS("key,value\na,1\n\xef\xbb\xbf\"Key\",\"Value\"\n", "2:a=1|!3 it repeats the header:");
    READS("key,value\na,1\nkey,value\nb,2\n", "4:b=2|", .skip = 3);
    READS("key,value\na,1\nvalue,key\n2,b\n", "!3 it repeats the header with other", .skip = 3);
    READS("key,value\nkey,value\n", "2:key=value|", .all_rows = true);
    READS("key,value\nkey,1\nb,value\n", "2:key=1|3:b=value|");
    READS("id,n\nid,1\nid,n\n", "2:id={\"id\":\"id\",\"n\":\"1\"}|!3 it repeats", .key = "id",
          .record = true);
}

TEST(import_stops_at_a_row_of_totals)
{
    READS("key,value\na,4.50\nb,1.25\n,\nTotal,5.75\n", "2:a=4.50|3:b=1.25|!5 it has the totals");
    READS("key;value\na;1.004,5 $\nb;-2\nTOTAL:;1.002,50 $", "2:a=1.004,5 $|3:b=-2|!4 it has the");
    READS("key,value\na,0.33\nb,0.33\nc,0.33\nSum,1.00", "2:a=0.33|3:b=0.33|4:c=0.33|!5 it has");
    READS("key,value,n\na,x,1\nb,y,2\nTotal,,3\n", "2:a=x|3:b=y|!4 it has the totals");
    READS("[{\"key\":\"a\",\"value\":1},{\"key\":\"Total\",\"value\":1}]", "1:a=1|!2 it has the");
    READS("key,value\na,1\nTotal,1\nend of the report\n", "2:a=1|!3 it has the totals");
    READS("key,value\na,1\nTotal,1\nkey,value\nb,2\n", "2:a=1|!3 it has the totals");
    READS("key,value\na,1\nTotal,1\n", "", .skip = 3);
    READS("key,value\na,1\nSum,1\nTotal,1\n", "2:a=1|3:Sum=1|!4 it has the totals");
    READS("key,value,year\nerrors,3,2026\ntotal,90,2026\nz,1,2026\n",
          "2:errors=3|3:total=90|4:z=1|");
    READS("key,value\na,1\nb,2\nTotal,4\n", "2:a=1|3:b=2|4:Total=4|");
    READS("key,value\na,1\nb,2\nc,3\n", "2:a=1|3:b=2|4:c=3|");
    READS("key,value\na,1\nb,2\nTotal,3\n", "2:a=1|3:b=2|4:Total=3|", .all_rows = true);
}

TEST(import_stops_at_a_key_with_two_values)
{
    READS("key,value\na,1\na,1\na,2\n", "2:a=1|3:a=1|!4 its key \"a\" has another value in row 2");
    READS("key,value\na,1\na,2\n", "2:a=1|3:a=2|", .last_wins = true);
    READS("key,value\na,1\na,2\na,1\na,3\n", "4:a=1|!5 its key", .skip = 3);
}

static void count_row(void *count, uint64_t number, struct bytes key, struct bytes value)
{
    (void)number, (void)key, (void)value;
    ++*(int *)count;
}

TEST(import_finds_a_key_with_two_values_beyond_its_memory)
{
    enum { ROWS = 1000 };
    for (int twice = 0; twice < ROWS - 20; twice += 49)
        for (int differs = 0; differs < 2; differs++) {
            struct buf file = { 0 };
            int count = 0;
            for (int i = 0; i < ROWS; i++)
                must_printf(&file, "k%d,%d\n", i, i);
            must_printf(&file, "k%d,%d\n", twice, twice + differs);
            struct import *im = import_new(&(struct import_options){ .format = IMPORT_CSV,
                                                                     .no_header = true,
                                                                     .keys_in_memory = 16,
                                                                     .row = count_row,
                                                                     .user = &count });
            const struct import_error *error = import_feed(im, buf_bytes(&file), true);
            char *want = must_format("has another value in row %d:", twice + 1);
            CHECK_EQ(count, ROWS + !differs);
            CHECK_EQ(error != NULL, differs);
            if (error != NULL)
                CHECK_CONTAINS(error->err.msg, want);
            free(want);
            import_free(im);
            buf_free(&file);
        }
}

TEST(import_reads_tables_as_spreadsheets_save_them)
{
    READS("key,value\na, 007 \nb,\"x,\r\n\"\"y\"\"\"\nc,", "2:a= 007 |3:b=x,\r\n\"y\"|4:c=|");
    READS("\xef\xbb\xbfTitle;\r\n\r\nVALUE ;Key\r\n1,5;a\r\n;\r\n2;b\r\n",
          "(row 3 is the)4:a=1,5|6:b=2|");
    READS("key\tvalue\ra\t{\"n\":1}\r", "2:a={\"n\":1}|");
    READS("key, value\na, \"1, 2\"\n", "2:a=1, 2|");
    READS("sep=:\nkey:value\na:1\n", "3:a=1|");
    READS("id,\"two\nlines\",name\n1,,x\n", "2:1=x|", .key = "ID", .value = "name");
    READS("a;5\"\nb;2", "1:a=5\"|2:b=2|", .no_header = true);
    READS("key,value\nazE=,djE=\n", "2:k1=v1|", .base64 = true);
}

TEST(import_takes_no_data_for_a_title)
{
    READS("a,1\nkey,value\nb,2\n", "!0 row 1 looks like data, but row 2 is the header");
    READS("Users\n7;;x\nid;a;b\n", "!0 row 2 looks like data", .key = "id", .record = true);
    READS("a,1\nkey,value\nb,2\n", "(row 2 is the)3:b=2|", .skip = 1);
    READS("Prices, 2024\nkey;value\nb;2\n", "(row 2 is the)3:b=2|");
    READS("Date:,today,\nkey,note,value\nb,,2\n", "(row 2 is the)3:b=2|");
}

TEST(import_reads_json_lines)
{
    READS("{\"id\":1,\"value\":\"a\"}\r\n\r\n {\"id\":\"b\",\"value\":[ ]}", "1:1=a|3:b=[ ]|",
          .key = "id");
    READS("{\"count\":2,\"id\":1}\n", "1:1={\"count\":2,\"id\":1}|", .key = "id", .record = true);
    READS("{\"count\":1,\"kvs\":[{\"key\":\"YQ==\"}]}", "1:a={\"key\":\"YQ==\"}|", .record = true);
    READS("{\"id\":\"cut\n{\"id\":2}\n", "!1 JSON", .key = "id", .record = true);
    READS("{\"id\":\"cut\xff\n{\"id\":2}\n", "2:2={\"id\":2}|", .key = "id", .record = true,
          .skip = 1);
    READS("// users\n{\"id\":2}\n", "!0 read as a table", .key = "id", .record = true);
    READS("// users\n{\"id\":2}\n", "2:2={\"id\":2}|", .key = "id", .record = true,
          .format = IMPORT_LINES, .skip = 1);
    READS("{\"id\":2,\"value\":1,\"expires_ms\":5}", "!1 it has \"expires_ms\"", .key = "id");
    READS("{\"id\":2,\"value\":1,\"expires_ms\":5}", "1:2=1|", .key = "id", .no_expiry = true);
    READS("{\n\"id\":2}\n", "!1 its object goes on", .key = "id", .record = true);
    READS("{\"id\":2}\n", "!1 it has no field \"value\": name the field with --value, or",
          .key = "id");
}

TEST(import_makes_records_of_rows)
{
    READS("[{\"key\": \"abcd\", \"value\": \"abcd\"} ]",
          "1:abcd={\"key\": \"abcd\", \"value\": \"abcd\"}|", .record = true);
    READS(
        "Title\nid; a\"b ;;\n007;\"1\n2\";;x\n8;\n```",
        "(row 2 is the)3:007={\"id\":\"007\",\"a\\\"b\":\"1\\n2\",\"4\":\"x\"}|4:8={\"id\":\"8\",\"a\\\"b\":\"\"}|!5 it has one cell",
        .key = "id", .record = true);
    READS("a,,c\n", "1:a={\"1\":\"a\",\"2\":\"\",\"3\":\"c\"}|", .no_header = true, .record = true);
    READS("key,a,a\n", "!0 several columns are named \"a\"", .record = true);
    READS("id,a\n", "!0 read as a table, the file lacks the column \"key\",", .record = true);
}

TEST(import_converts_encodings)
{
    READS("\xff\xfek\0\t\0\xfc\0", "1:k=\xc3\xbc|", .no_header = true);
    READS("\xfe\xff\0k\0\t\0\xfc", "1:k=\xc3\xbc|", .no_header = true);
    READS("\0k\0\t\0\xfc", "!0 the text has NUL bytes", .no_header = true);
    READS("\0k\0\t\0\xfc", "1:k=\xc3\xbc|", .no_header = true, .encoding = "UTF-16BE");
    READS("{\"key\":\"a\",\"value\":1}\n\xef\xbb\xbf{\"key\":\"b\",\"value\":2}", "1:a=1|2:b=2|",
          .format = IMPORT_LINES);
    READS("key,value\na,\x80", "2:a=\xe2\x82\xac|", .encoding = "windows-1252");
    READS("key,value\na,x", "2:a=x|", .encoding = "windows-1258");
    READS("key,value\na,1\nb,\x80\n", "2:a=1|!3 the text is not UTF-8");
    READS("key,value\na,\xc3", "!2 the text is not UTF-8");
    READS("key,value\n", "!0 the encoding", .encoding = "none");
    READS("PK\3\4....", "!0 the file is a workbook");
}

TEST(import_refuses_ambiguous_tables)
{
    READS("id,name\n1,x\n", "!0 read as a table, the file lacks");
    READS("key,value,value\n", "!0 several columns");
    READS("a;1,5\n", "!0 the separator could be", .no_header = true);
    READS("key,value\na,1,5\nb,2\n", "!2 it has 3 cells");
    READS("key,value\na,1,5\nb,2\n", "3:b=2|", .skip = 2);
    READS("key,value,note\na,1,,\nb,1,5,\n", "2:a=1|!3 it has 4 cells");
    READS("key,value\na\n", "!2 it ends before");
    READS("key,value\n,1\n", "!2 the key is empty");
    READS("key,value\na,\"1\nb,2\n", "!2 a quote is not closed");
    READS("key,value\na,\"1\nb,\"2\"\n", "!2 a cell goes on");
}

TEST(import_reads_arrays)
{
    READS("[{\"Key\":\"a\",\"value\":\"],\\\"\"}, {\"value\": 1.10 ,\"key\":7}]",
          "1:a=],\"|2:7=1.10|");
    READS("[{\"id\":\"a\",\"v\":{\"x\": [1,2]}}]", "1:a={\"x\": [1,2]}|", .key = "id",
          .value = "v");
    READS("[{\"key\":\"a\",\"value\":\"true\",\"flags\":[]}]", "1:a=true|");
    READS("[]", "");
    READS("// note\n[]", "!0 the file is neither", .format = IMPORT_JSON);
    READS("[{\"key\":\"user\",\"value\":\"name\"}]", "!0 the first key and value could be");
    READS("[{\"key\":\"user\",\"value\":\"name\"}]", "1:user=name|", .text = true);
    READS("[{\"key\":\"a\",\"value\":null}]", "!1 \"value\" is null");
    READS("[{\"key\":\"a\"}]", "!1 it has no field \"value\"");
    READS("[{\"key\":\"a\",\"value\":1},", "1:a=1|!2 the file ends inside");
    READS("[][{\"key\":\"a\",\"value\":1}]", "!0 the text around");
}

TEST(import_stores_any_valid_json_as_written)
{
    struct buf values[4] = { 0 };
    for (int i = 0; i < 5000; i++) {
        must_printf(&values[0], "%s\"w%d\":1%s", i == 0 ? "{" : ",", i, i == 4999 ? "}" : "");
        must_printf(&values[1], "%c", i < 2500 ? '[' : ']');
        must_printf(&values[2], "7");
    }
    must_printf(&values[3], "{\"a\": -1.0e+999, \"a\": [\"\\ud800\", {}, [ ], null, true]}");
    for (size_t i = 0; i < 4; i++) {
        int len = (int)values[i].len;
        char *file = must_format("[{\"other\":%.*s,\"k\\u0065y\":\"a\",\"value\":%.*s }]", len,
                                 values[i].data, len, values[i].data);
        char *want = must_format("1:a=%.*s|", len, values[i].data);
        check_file(BYTES(file), want, OPTIONS());
        free(file);
        free(want);
        buf_free(&values[i]);
    }
    READS("[{\"key\":\"a\",\"x\":1,\"x\":2,\"value\":{\"base64\":\"djE=\"}}]", "1:a=v1|");
}

TEST(import_skips_any_item)
{
    char *large = must_format("\"%*s\"", 5 << 20, "");
    const char *const values[] = { "01",   "1.",       "1e",          "-",           "tru",
                                   "[1,]", "[,]",      "[1}",         "{\"a\"}",     "{a:1}",
                                   "1 2",  "\"\\x\"",  "\"\\u12\"",   "\"\\ud800\"", "\"\n\"",
                                   "",     "\"\xff\"", "1,\"key\":2", large };
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        char *file = must_format(
            "[{\"key\":1,\"value\":1},{\"key\":2,\"value\":%s},{\"key\":3,\"value\":3}]",
            values[i]);
        for (uint64_t skip = 0; skip <= 2; skip += 2) {
            struct buf out = { 0 };
            struct import *im =
                import_new(&OPTIONS(.format = IMPORT_JSON, .skip = skip, .user = &out));
            const struct import_error *error = import_feed(im, BYTES(file), true);
            CHECK(skip == 0 ? error != NULL && error->number == 2 && error->can_skip
                            : error == NULL);
            CHECK_BYTES(buf_bytes(&out), BYTES(skip == 0 ? "1:1=1|" : "3:3=3|"));
            import_free(im);
            buf_free(&out);
        }
        free(file);
    }
    free(large);
    READS("[{\"key\":\"a}, {\"key\":\"b\",\"value\":1}]", "!1 the file ends inside", .skip = 1);
}

TEST(import_reads_exports_of_etcd_and_consul)
{
    READS(
        "{\"header\":{},\"kvs\": [{\"key\":\"azE=\",\"value\":\"djE=\"},{\"key\":\"azI=\",\"lease\":7}]}",
        "1:k1=v1|!2 it has a lease");
    READS(
        "{\"header\":{},\"kvs\": [{\"key\":\"azE=\",\"value\":\"djE=\"},{\"key\":\"azI=\",\"lease\":7}]}",
        "1:k1=v1|2:k2=|", .no_expiry = true);
    READS("{\"header\":{\"revision\":1}}", "");
    READS("{\"kvs\":[{\"key\":\"azE=\"},{\"key\":\"azI=\"}]}", "!0 etcd's keys have no values");
    READS("{\"kvs\":[{\"key\":\"azE=\"},{\"key\":\"azI=\",\"value\":\"djE=\"}]}", "1:k1=|2:k2=v1|");
    READS("{\"header\":{},\"kvs\":[],\"more\":true}", "!0 etcd has more keys");
    READS("[{\"key\":\"user\",\"flags\":0,\"value\":\"djE=\"}]", "(this is an e)1:user=v1|");
    READS("[{\"key\":\"user\",\"flags\":7,\"value\":\"djE=\"}]", "(this is an e)!1 it has flags");
    READS("[{\"key\":\"user\",\"flags\":7,\"value\":\"djE=\"}]", "(this is an e)1:user=v1|",
          .no_flags = true);
    READS("[{\"Key\":\"a/\",\"Value\":null,\"ModifyIndex\":1}]", "(this is an e)1:a/=|");
}

TEST(import_limits_the_size_of_a_row)
{
    const char *const cases[][2] = { { "key,value\na,\"", "!2 a cell has more" },
                                     { "[{\"", "!1 it has more" },
                                     { "x", "!1 it has more" } };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf file = { 0 }, out = { 0 };
        must_printf(&file, "%s%*s", cases[i][0], 5 << 20, "");
        struct import *im = import_new(&OPTIONS(.format = import_detect(BYTES(cases[i][0]), true)));
        const struct import_error *error = import_feed(im, buf_bytes(&file), false);
        CHECK(error != NULL);
        must_printf(&out, "!%d %s", (int)error->number, error->err.msg);
        CHECK(bytes_starts_with(buf_bytes(&out), BYTES(cases[i][1])));
        import_free(im);
        buf_free(&file);
        buf_free(&out);
    }
}

TEST_MAIN()
