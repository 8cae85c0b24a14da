/* The binary records of lua/redis. The input is a length byte, a node of blocks.lua of that length, and changes.
 * It is also a key, a row, and the value of a head. */
#include "fuzz.h"

#include "app/app_int.h"
#include "base/embed.h"
#include "script/app.h"
#include "script/heads.h"

extern const struct embedded_file records_file[];

static void check_head(struct bytes input)
{
    struct buf row = { 0 };
    script_app_head_row(&row, input);
    FUZZ_CHECK(script_app_head_length(buf_bytes(&row)) == row.len);
    FUZZ_CHECK(script_app_head_length(input) <= input.len);
    FUZZ_CHECK(!script_app_head_decode(input).has_deadlines || input.data[1] == 'h');
    buf_free(&row);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const struct script_app_limits limits = { .instructions = 100000000, .memory_bytes = 64 << 20 };
    struct value *no_files = value_new(VALUE_LIST);
    struct script_app_files *files;
    struct script_app *app;
    FUZZ_CHECK(script_app_files_new(no_files, &files, NULL) == ERR_OK);
    FUZZ_CHECK(script_app_open(files, &limits, &app, NULL) == ERR_OK);
    lua_State *L = app->state->L;
    app->state->stack = __builtin_frame_address(0);
    FUZZ_CHECK(luaL_loadbuffer(L, (const char *)records_file->begin,
                               (size_t)(records_file->end - records_file->begin),
                               "=records.lua") == 0);
    lua_newtable(L);
    script_app_records_open(L);
    lua_pushcfunction(L, script_app_pass_on);
    lua_setfield(L, -2, "pass_on");
    lua_pushcfunction(L, script_app_find_part);
    lua_setfield(L, -2, "find_part");
    script_app_push_bytes(L, bytes_from(data, len < 10000 ? len : 10000));
    int status = lua_pcall(L, 2, 0, 0);
    if (status != 0)
        fprintf(stderr, "%s\n", lua_tostring(L, -1));
    FUZZ_CHECK(status == 0);
    check_head(bytes_from(data, len));
    script_app_close(app);
    script_app_files_release(files);
    value_free(no_files);
    return 0;
}
