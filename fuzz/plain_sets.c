/* SET without Lua. The input is the commands of a pipeline as MessagePack, after a byte with their number. */
#include "fuzz.h"

#include "base/hlc.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "script/app.h"

enum { COMMANDS_MAX = 8, PLAIN_INSTRUCTIONS = 100 /* of a SET that has run without Lua */ };

/* Appends the call's code, result and writes to `effect`. Returns true if it has run without Lua. `needs_lua`: the
 * session gets a setting that only Lua knows. */
static bool run(unsigned count, struct bytes commands, bool needs_lua, struct buf *effect)
{
    const struct script_app_limits limits = { .instructions = 1000000, .memory_bytes = 32 << 20 };
    const struct txn_draft_call draft_limits = { .now = hlc_pack(1800000000000, 0),
                                                 .store = 1,
                                                 .max = { 10000, 10000, 16 << 20, 4 << 20 } };
    const struct txn_span region = { .start = BYTES("a"), .end = BYTES("m") };
    struct buf arguments = { 0 }, result = { 0 }, log = { 0 };
    struct msgpack_writer w = { &arguments, ERR_OK };
    struct script_app *app;
    msgpack_put_list(&w, 1 + count);
    if (needs_lua) {
        msgpack_put_map(&w, 1);
        msgpack_put_str(&w, BYTES("stream_block"));
        msgpack_put_uint(&w, 100);
    } else {
        msgpack_put_nil(&w);
    }
    msgpack_put_raw(&w, commands);
    FUZZ_CHECK(script_app_open(NULL, &limits, &app, NULL) == ERR_OK);
    struct script_app_call call = { .procedure = BYTES(".redis"),
                                    .arguments = buf_bytes(&arguments),
                                    .draft = txn_draft_new((struct txn_source){ 0 }),
                                    .result = &result,
                                    .log = &log,
                                    .is_redis = true,
                                    .region = &region };
    txn_draft_begin(call.draft, &draft_limits);
    err_t rc = script_app_call(app, &call);
    uint32_t op_count;
    const struct txn_op *ops = txn_draft_ops(call.draft, &op_count);
    must_append(effect, BYTES(err_name(rc)));
    must_append(effect, buf_bytes(&result));
    for (uint32_t i = 0; i < op_count; i++)
        txn_put_op(effect, &ops[i]);
    script_app_close(app);
    txn_draft_free(call.draft);
    buf_free(&arguments);
    buf_free(&result);
    buf_free(&log);
    return rc == ERR_OK && call.instructions == (uint64_t)PLAIN_INSTRUCTIONS * count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    unsigned count = 1 + data[0] % COMMANDS_MAX;
    struct bytes commands = bytes_from(data + 1, len - 1);
    struct buf plain = { 0 }, lua = { 0 };
    if (run(count, commands, /* needs_lua */ false, &plain)) {
        (void)run(count, commands, /* needs_lua */ true, &lua);
        FUZZ_CHECK(bytes_equal(buf_bytes(&plain), buf_bytes(&lua)));
    }
    buf_free(&plain);
    buf_free(&lua);
    return 0;
}
