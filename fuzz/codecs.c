/* The decoders that Lua can call: cjson and cmsgpack in a script of Redis, and msgpack in a procedure. Also those that
 * show a row, and find a duplicate in the result of a call. */
#include "fuzz.h"

#include "base/msgpack.h"
#include "base/value_msgpack.h"
#include "script/app.h"

/* The first encoding may round numbers, merge keys or cut off deep tables. The later ones must keep their length. */
#define CHECK                                                                                      \
    "local function check(text, decode, encode)\n"                                                 \
    "  local ok, twice = pcall(function() return encode((decode(encode((decode(text)))))) end)\n"  \
    "  assert(not ok or #encode((decode(twice))) == #twice)\n"                                     \
    "end\n"

static const char PROCEDURE[] =
    CHECK "return function(_, text) check(text, msgpack.decode, msgpack.encode) end";
static const char SCRIPT[] = CHECK "check(ARGV[1], cjson.decode, cjson.encode)\n"
                                   "check(ARGV[1], cmsgpack.unpack, cmsgpack.pack)\n"
                                   "return 'checked'";

/* Loading lua/redis takes much longer than an input, so all inputs share one state. */
static struct script_app *shared_app(void)
{
    static struct script_app *app;
    if (app != NULL)
        return app;
    const struct script_app_limits limits = { .instructions = 100000000, .memory_bytes = 64 << 20 };
    struct value *list = value_new(VALUE_LIST), *file = value_add(list);
    struct script_app_files *files;
    value_put_map(file);
    value_set_text(file, "name", "procedures/check.lua");
    value_set_text(file, "text", PROCEDURE);
    value_put_map(file = value_add(list));
    value_set_text(file, "name", "app.settings.lua");
    value_set_text(file, "text", "return { lists_keep_nulls = true }");
    FUZZ_CHECK(script_app_files_new(list, &files, NULL) == ERR_OK);
    FUZZ_CHECK(script_app_open(files, &limits, &app, NULL) == ERR_OK);
    script_app_files_release(files);
    value_free(list);
    return app;
}

static void call(const char *procedure, struct buf *arguments, struct buf *result)
{
    struct txn_draft *draft = txn_draft_new((struct txn_source){ 0 });
    struct script_app_call call = { .procedure = BYTES(procedure),
                                    .arguments = buf_bytes(arguments),
                                    .draft = draft,
                                    .result = result,
                                    .is_redis = true };
    txn_draft_begin(draft, &(struct txn_draft_call){ .now = 1 });
    FUZZ_CHECK(script_app_call(shared_app(), &call) == ERR_OK);
    txn_draft_free(draft);
    buf_clear(arguments);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes in = bytes_from(data, len < 20000 ? len : 20000);
    const struct bytes words[] = { BYTES("EVAL"), BYTES(SCRIPT), BYTES("0"), in };
    struct buf arguments = { 0 }, result = { 0 };
    struct msgpack_writer w = { .out = &arguments };
    msgpack_put_list(&w, 1);
    msgpack_put_bin(&w, in);
    call("check", &arguments, &result);

    msgpack_put_list(&w, 2);
    msgpack_put_nil(&w); /* the session */
    msgpack_put_list(&w, 4);
    for (size_t i = 0; i < 4; i++)
        msgpack_put_bin(&w, words[i]);
    call(SCRIPT_APP_REDIS, &arguments, &result);
    FUZZ_CHECK(memmem(result.data, result.len, "$7\r\nchecked", 11) != NULL);

    buf_clear(&result);
    if (value_msgpack_is_row(in) && value_msgpack_map_to_json(in, &result))
        FUZZ_CHECK(result.data[0] == '{' && memchr(result.data, '\n', result.len) == NULL);
    struct bytes message = in, fields = script_app_take_duplicate(ERR_CALL_FAILED, &message);
    FUZZ_CHECK(fields.len + message.len <= in.len);
    buf_free(&arguments);
    buf_free(&result);
    return 0;
}
