/* The parser of `flotilla redis import` (cli/lua/import/redis_client.lua), run as a procedure. The input is what a
 * server sends; its first byte chooses the size of the pieces in which it arrives. That size must change neither the
 * replies nor why they end. */
#include "fuzz.h"

#include "base/embed.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "script/app.h"

extern const struct embedded_file redis_client_file[];

static const char CHECK[] =
    "local function show(x)\n"
    "  if type(x) ~= 'table' then return x and #x .. ':' .. x or 'null' end\n"
    "  for i = 1, #x do x[i] = show(x[i]) end\n"
    "  return '{' .. (x.error and '-' .. x.error or table.concat(x, ',')) .. '}'\n"
    "end\n"
    "local function replies(text, size)\n"
    "  local at, shown = 1, {}\n"
    "  local cli = { fail = function() error('refused', 0) end, primitive = function(name)\n"
    "    if name ~= 'exchange' then return end\n"
    "    if at > #text then error('ended', 0) end\n"
    "    at = at + size\n"
    "    return text:sub(at - size, at - 1)\n"
    "  end }\n"
    "  local client = load_client(function() return cli end).open('a:1', {})\n"
    "  local _, why = pcall(function() while true do shown[#shown + 1] = show(client:receive()) end end)\n"
    "  assert(why == 'refused' or why == 'ended', why)\n"
    "  return table.concat(shown, ' ') .. why\n"
    "end\n"
    "return function(_, text, size) assert(replies(text, #text) == replies(text, size)) end\n";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0 || len > 8192)
        return 0;
    const struct script_app_limits limits = { .instructions = 1000000000,
                                              .memory_bytes = 64 << 20 };
    struct buf source = { 0 }, arguments = { 0 }, result = { 0 };
    struct value *list = value_new(VALUE_LIST), *file = value_add(list);
    struct script_app_files *files;
    struct script_app *app;
    must_printf(&source, "local function load_client(require)\n%s\nend\n%s%c",
                redis_client_file[0].begin, CHECK, 0);
    value_put_map(file);
    value_set_text(file, "name", "procedures/check.lua");
    value_set_text(file, "text", (const char *)source.data);
    file = value_add_map(list); /* tonumber() rounds, as it does in the command line */
    value_set_text(file, "name", "app.settings.lua");
    value_set_text(file, "text", "return { exact_numbers = false }");
    FUZZ_CHECK(script_app_files_new(list, &files, NULL) == ERR_OK);
    FUZZ_CHECK(script_app_open(files, &limits, &app, NULL) == ERR_OK);

    struct msgpack_writer w = { .out = &arguments };
    msgpack_put_list(&w, 2);
    msgpack_put_bin(&w, bytes_from(data + 1, len - 1));
    msgpack_put_uint(&w, 1 + data[0] % 16);
    FUZZ_CHECK(script_app_call(app, &(struct script_app_call){ .procedure = BYTES("check"),
                                                               .arguments = buf_bytes(&arguments),
                                                               .result = &result }) == ERR_OK);
    script_app_close(app);
    script_app_files_release(files);
    value_free(list);
    buf_free(&source), buf_free(&arguments), buf_free(&result);
    return 0;
}
