#include "dropped.h"

#include "base/test.h"

static bool drops(const char *text)
{
    return script_dropped_find(BYTES(text), "a.lua", &(struct err){ 0 }) != ERR_OK;
}

TEST(a_finding_names_both_lines)
{
    struct err e = { 0 };
    CHECK_EQ(script_dropped_find(BYTES("return {\n a = 1,\n b = 2,\n a = 3 }"), "a.lua", &e),
             ERR_SCRIPT);
    CHECK_CONTAINS(e.msg, "a.lua:4: a is set twice, so its value in line 2 is dropped");
}

TEST(text_without_effect_is_found)
{
    static const char *const texts[] = {
        "return { scope = { prefix = 'a'; prefix = 'b' } }",
        "return { a = function() if x then return 1, 2 end end, a = f }",
        "return { a = 1, ['a'] = 2 }",
        "return { [\"eu-1\"] = true, ['eu-1'] = false }",
        "return { [1] = {}, [1] = {} }",
        "return { a = f(1), a = f(2) }",
        "local rule = { scope = a } rule.scope = b return rule",
        "local r = {} function r.may_hold() end function r.may_hold() end return r",
        "return { prefix = 'a' or 'b' }",
        "return { prefixes = { 'a' and 'b' } }",
        "return { voters = 3 } and { merge = false }",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        CHECK_STR(drops(texts[i]) ? "" : texts[i], "");
}

TEST(text_that_only_looks_alike_is_not)
{
    static const char *const texts[] = {
        "",
        "return { { a = 1 }, { a = 2 }, a = { a = 3 } }",
        "return { a = function() local x, a = 1, 2; a = 3; x, a = 4, 5 end }",
        "return { f = function() repeat x, f = 1, 2 until x for i, f in g do end end }",
        "return { [1] = 'a', ['1'] = 'b', [k] = 1, [k] = 2, ['a' .. 1] = 1, ['a' .. 2] = 2 }",
        "return { ada = true, ada = true }",
        "return { a = 1, -- a = 2,\n b = ', a = 3', a == 4 }",
        "local r = { a = 1 } if x then r.a = 2 end return r",
        "local r = { a = f } r.a = wrap(r.a) return r",
        "local r = { a = 1 } add(r) r.a = 2 add(r)",
        "local r = { a = 1 } local s = { b = 1 } s.a = 2 x.s.b = 2",
        "return x and { 1 } or { 2 }, x == 'a' or x == 'b', x and 'a' or 'b', f { 1 } or f 'a' or 2",
        "return { a = 'x' == y or z }",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        CHECK_STR(drops(texts[i]) ? texts[i] : "", "");
}

TEST_MAIN()
