/* tests/clients/http_data.sh tests the requests on a node. */
#include "data.h"

#include "base/must.h"
#include "base/test.h"
#include "decode/message.h"
#include "net/once.h"
#include "proto/txnpb.h"

static struct value *read_openapi(void)
{
    char text[64 << 10];
    struct value *json = NULL;
    struct err e = { 0 };
    FILE *file = fopen(OPENAPI_FILE, "r");
    CHECK(file != NULL);
    CHECK_EQ(value_from_json(bytes_from(text, fread(text, 1, sizeof text, file)), &json, &e),
             ERR_OK);
    fclose(file);
    return json;
}

static void check_arguments(const struct value *api, const struct value *operation,
                            const char *want)
{
    const struct value *list = value_get(operation, "parameters"),
                       *shared = value_get(value_get(api, "components"), "parameters");
    struct buf names = { 0 };
    CHECK(list != NULL);
    for (size_t i = 0; i < list->count; i++) {
        struct bytes ref = value_get_bytes(&list->items[i], "$ref", BYTES("/"));
        char *path = must_format("%.*s", (int)ref.len, (const char *)ref.data);
        const struct value *parameter = value_get(shared, strrchr(path, '/') + 1);
        free(path);
        CHECK(parameter != NULL);
        if (!bytes_equal(value_get_bytes(parameter, "in", BYTES("")), BYTES("query")))
            continue;
        must_append(&names, BYTES(names.len > 0 ? ", " : ""));
        must_append(&names, value_get_bytes(parameter, "name", BYTES("")));
    }
    CHECK_BYTES(buf_bytes(&names), BYTES(want));
    buf_free(&names);
}

TEST(openapi_has_exactly_the_routes_and_their_arguments)
{
    struct value *api = read_openapi();
    const struct value *paths = value_get(api, "paths");
    size_t operations = 0;
    for (size_t i = 0; i < paths->count; i++)
        operations += paths->items[i].count;
    CHECK_EQ(operations, DATA_OPS);
    for (enum http_data_op op = 0; op < DATA_OPS; op++) {
        const struct http_data_route *route = http_data_route(op);
        char path[40];
        snprintf(path, sizeof path, "%s%s", route->path,
                 op == DATA_CALL                        ? "{procedure}"
                 : strrchr(route->path, '/')[1] == '\0' ? "{key}"
                                                        : "");
        char method[8] = "";
        for (size_t i = 0; route->method[i] != '\0'; i++)
            method[i] = (char)(route->method[i] - 'A' + 'a');
        check_arguments(api, value_get(value_get(paths, path), method), route->arguments);
    }
    value_free(api);
}

TEST(malformed_transactions_name_the_mistake)
{
    static const char *const cases[][2] = {
        { "[]", "expected an object" },
        { "{\"check\":[]}", "\"check\" is not allowed" },
        { "{\"reads\":[{\"key\":null}]}", "reads[0]: a read has" },
        { "{\"reads\":[{\"prefix\":null,\"limit\":5}]}", "an empty \"prefix\"" },
        { "{\"checks\":[null]}", "checks[0]: expected an object" },
        { "{\"checks\":[{\"key\":\"k\",\"value\":null}]}", "checks[0]: a check has" },
        { "{\"writes\":[{\"put\":\"k\",\"value\":null}]}", "\"value\" is missing" },
        { "{\"writes\":[{\"delete_range\":{\"prefix\":null}}]}", "not empty" },
        { "{\"checks\":{}}", "must be an array" },
        { "{\"checks\":[{\"key\":\"k\"}]}", "checks[0]: a check has" },
        { "{\"checks\":[{\"key\":\"k\",\"version\":117000000000000000}]}",
          "string of decimal digits" },
        { "{\"checks\":[{\"key\":\"k\",\"exists\":\"true\"}]}", "true or false" },
        { "{\"writes\":[{\"delete\":\"k\"},7]}", "writes[1]: a write has" },
        { "{\"writes\":[{\"put\":\"k\"}]}", "\"value\" is missing" },
        { "{\"writes\":[{\"put\":\"k\",\"value\":{\"base64\":\"?\"}}]}", "must be a string" },
        { "{\"writes\":[{\"put\":\"k\",\"value\":\"\",\"lease\":\"\"}]}", "give both" },
        { "{\"writes\":[{\"touch\":\"k\",\"ttl\":10}]}", "with a unit" },
        { "{\"writes\":[{\"add\":\"k\",\"by\":1.5}]}", "64-bit integer" },
        { "{\"writes\":[{\"add\":\"k\",\"by\":\"9223372036854775808\"}]}", "64-bit integer" },
        { "{\"writes\":[{\"add\":\"k\",\"keep\":1}]}", "true or false" },
        { "{\"writes\":[{\"expire\":\"k\",\"keep\":true}]}", "\"keep\" is not allowed" },
        { "{\"writes\":[{\"delete_range\":{\"prefix\":\"\"}}]}", "not empty" },
        { "{\"writes\":[{\"delete_range\":\"a\"}]}", "expected an object" },
        { "{\"reads\":[{\"key\":\"k\",\"limit\":1}]}", "reads[0]: \"limit\" is not allowed" },
        { "{\"reads\":[{\"prefix\":\"k\",\"limit\":0}]}", "from 1 to" },
    };
    const struct value none = { .kind = VALUE_MAP };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct http_data d = { .op = DATA_TXN };
        struct buf out = { 0 };
        struct err e;
        CHECK_EQ(http_data_make_request(&d, BYTES(""), &none, BYTES(cases[i][0]), &out, &e),
                 ERR_INVALID_ARGUMENT);
        CHECK(strstr(e.msg, cases[i][1]) != NULL);
        buf_free(&out);
        http_data_free(&d);
    }
}

/* Returns the messages that a body becomes. */
static struct buf messages_of(enum http_data_op op, const char *body)
{
    const struct value none = { .kind = VALUE_MAP };
    struct http_data d = { .op = op };
    struct buf out = { 0 };
    struct err e;
    CHECK_OK(http_data_make_request(&d, BYTES("k"), &none, BYTES(body), &out, &e), e);
    must_append(&out, buf_bytes(&d.reads));
    http_data_free(&d);
    return out;
}

static bool mean_the_same(enum http_data_op op, const char *a, const char *b)
{
    struct buf x = messages_of(op, a), y = messages_of(op, b);
    bool same = bytes_equal(buf_bytes(&x), buf_bytes(&y));
    buf_free(&x), buf_free(&y);
    return same;
}

TEST(null_is_an_absent_field_but_a_present_argument)
{
    static const char *const pairs[][2] = {
        { "{\"checks\":null,\"reads\":null,\"writes\":null}", "{}" },
        { "{\"checks\":[{\"version\":null,\"key\":\"k\",\"value\":null,\"exists\":true}]}",
          "{\"checks\":[{\"key\":\"k\",\"exists\":true}]}" },
        { "{\"reads\":[{\"key\":null,\"prefix\":\"p\",\"to\":null,\"limit\":null}]}",
          "{\"reads\":[{\"prefix\":\"p\"}]}" },
        { "{\"writes\":[{\"put\":null,\"value\":null,\"add\":\"k\",\"by\":null,\"ttl\":null}]}",
          "{\"writes\":[{\"add\":\"k\"}]}" },
        { "{\"writes\":[{\"delete_range\":{\"prefix\":\"p\",\"from\":null}}]}",
          "{\"writes\":[{\"delete_range\":{\"prefix\":\"p\"}}]}" },
    };
    for (size_t i = 0; i < sizeof pairs / sizeof *pairs; i++)
        CHECK(mean_the_same(DATA_TXN, pairs[i][0], pairs[i][1]));
    CHECK(mean_the_same(DATA_CALL, "null", "[]"));
    CHECK(!mean_the_same(DATA_CALL, "[null]", "[]"));
}

TEST(a_write_with_an_unknown_result_is_not_repeated)
{
    CHECK(!net_once_is_passing(ERR_UNDETERMINED));
    CHECK_EQ(http_data_status(ERR_UNDETERMINED), 504);
}

TEST(a_call_that_gets_no_turn_is_refused_as_busy)
{
    for (int is_in_line = 0; is_in_line < 2; is_in_line++) {
        struct buf response = { 0 }, out = { 0 };
        PB_ENCODE(&response, PB(CallResponse, .status = PB(Status, .code = ERR_CALL_WAITS),
                                .is_in_line = is_in_line));
        CHECK_EQ(
            http_data_answer(&(struct http_data){ .op = DATA_CALL }, buf_bytes(&response), &out),
            http_data_status(is_in_line ? ERR_SERVER_IS_BUSY : ERR_CALL_WAITS));
        buf_free(&response);
        buf_free(&out);
    }
}

TEST_MAIN()
