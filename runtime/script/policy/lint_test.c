#include "lint.h"

#include "base/test.h"
#include "script.h"
#include "sources.h"
#include "sandbox/state.h"

static size_t count_warnings(const char *text)
{
    struct buf report = { 0 };
    size_t lines = 0;
    script_lint_ids(BYTES(text), "a.lua", &report);
    for (size_t i = 0; i < report.len; i++)
        lines += report.data[i] == '\n';
    buf_free(&report);
    return lines;
}

TEST(lint_names_file_line_and_remedy)
{
    struct buf report = { 0 };
    script_lint_ids(BYTES("-- r.id == 3\nreturn region(1).leader\n  == 12"), "a.lua", &report);
    CHECK_BYTES(
        buf_bytes(&report),
        BYTES("a.lua:3: warning: the id of a store or region never equals 12: write u64(12)\n"));
    buf_free(&report);
}

TEST(lint_finds_ids_that_are_compared_with_numbers)
{
    static const char *const found[] = {
        "s.id ~= 1",
        "1 == region(f(2), {3}).leader",
        "if id == 0x10 then end",
        "f(x, r.peers[1].store == 2)",
        "view:region(1).to == 4 or x",
        "r.stores[1] == 2",
        "admin.region.find 'k'.leader == 1",
    };
    static const char *const correct[] = {
        "s.id == u64(1)", "s.id == r.leader", "s.id % 2 == 0",
        "0 == s.id % 2",  "s.leaders == 1",   "#r.to == 1",
        "x + 1 == s.id",  "s.id == 1 + x",    "'s.id == 1'",
        "s.id.n == 1",    "x.next(t) == 1",   "1 == s.stores[1].regions",
        "{ id = 1 }",     "1 == 1",           "s.id ==",
        "f(s.id) == 1",   "1 == f(",          "",
    };
    for (size_t i = 0; i < sizeof found / sizeof *found; i++)
        CHECK_STR(count_warnings(found[i]) == 1 ? "" : found[i], "");
    for (size_t i = 0; i < sizeof correct / sizeof *correct; i++)
        CHECK_STR(count_warnings(correct[i]) == 0 ? "" : correct[i], "");
}

TEST(shipped_scripts_compile_and_use_only_known_globals)
{
    lua_State *L = luaL_newstate();
    const char *name;
    struct bytes text;
    struct script_finding finding;
    size_t i = 0;
    for (; script_embedded(i, &name, &text); i++) {
        if (luaL_loadbuffer(L, (const char *)text.data, text.len, name) != 0)
            fail_msg("%s", lua_tostring(L, -1));
        if (script_lint(text, &finding))
            fail_msg("%s:%u: unknown global %s", name, finding.line, finding.name);
        lua_settop(L, 0);
    }
    CHECK(i > 0);
    lua_close(L);
}

TEST_MAIN()
