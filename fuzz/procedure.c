/* The values of procedures. The input is the arguments of a call, a text for json.decode(), and the source of
 * an app with exact numbers. */
#include "fuzz.h"

#include "app/app_int.h"
#include "base/msgpack.h"
#include "script/app.h"

static const char *const FILES[][2] = {
    { SCRIPT_APP_SETTINGS, "return { lists_keep_nulls = true }" },
    { "procedures/echo.lua", "return function(_, ...) return true, ... end" },
    { "procedures/json.lua", "return function(_, text)\n"
                             "  local ok, value = pcall(json.decode, text)\n"
                             "  if not ok then return nil, value end\n"
                             "  local encoded = json.encode(value)\n"
                             "  assert(json.encode(json.decode(encoded)) == encoded)\n"
                             "end" },
};

static struct script_app *open_app(void)
{
    const struct script_app_limits limits = { .instructions = 100000000, .memory_bytes = 64 << 20 };
    struct value *list = value_new(VALUE_LIST);
    struct script_app_files *files;
    struct script_app *app;
    for (size_t i = 0; i < sizeof FILES / sizeof FILES[0]; i++) {
        struct value *file = value_add(list);
        value_put_map(file);
        value_set_text(file, "name", FILES[i][0]);
        value_set_text(file, "text", FILES[i][1]);
    }
    FUZZ_CHECK(script_app_files_new(list, &files, NULL) == ERR_OK);
    FUZZ_CHECK(script_app_open(files, &limits, &app, NULL) == ERR_OK);
    script_app_files_release(files);
    value_free(list);
    return app;
}

static err_t call(struct script_app *app, const char *name, struct bytes arguments, struct buf *ret)
{
    return script_app_call(app, &(struct script_app_call){ .procedure = BYTES(name),
                                                           .arguments = arguments,
                                                           .result = ret });
}

/* Returns the elements of a list after the first `skipped`. */
static struct bytes elements_of(const struct buf *list, int skipped)
{
    struct bytes rest = buf_bytes(list);
    struct msgpack_token head;
    FUZZ_CHECK(msgpack_next(&rest, &head));
    while (skipped-- > 0)
        FUZZ_CHECK(msgpack_skip(&rest, NULL) == ERR_OK);
    return rest;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes in = bytes_from(data, len < 100000 ? len : 100000);
    struct script_app *app = open_app();
    struct buf first = { 0 }, second = { 0 };
    uint32_t count;
    err_t rc = call(app, "echo", in, &first);
    FUZZ_CHECK(rc == ERR_OK || rc == ERR_INVALID_ARGUMENT);
    if (rc == ERR_OK) {
        FUZZ_CHECK(msgpack_check_list(buf_bytes(&first), &count, NULL) == ERR_OK);
        rc = call(app, "echo", buf_bytes(&first), &second); /* it may have one argument too many */
        FUZZ_CHECK(rc == ERR_OK ? bytes_equal(elements_of(&first, 0), elements_of(&second, 1))
                                : count > 4000);
    }
    struct msgpack_writer w = { .out = &first };
    buf_clear(&first);
    msgpack_put_list(&w, 1);
    msgpack_put_bin(&w, in);
    rc = call(app, "json", buf_bytes(&first), &second);
    FUZZ_CHECK(rc == ERR_OK || rc == ERR_CALL_REFUSED);
    if (in.len > 0) {
        script_app_wrap_operands(in, &first);
        FUZZ_CHECK(first.len >= in.len);
        script_app_wrap_lists(in, &first);
        FUZZ_CHECK(first.len >= in.len);
    }
    buf_free(&first);
    buf_free(&second);
    script_app_close(app);
    return 0;
}
