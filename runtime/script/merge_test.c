#include "script/merge.h"

#include <stdlib.h>
#include <time.h>

#include "base/test.h"

/* Merges `a` and `b` in both orders with the function `name` of lua/eventual, and checks the result. */
static void check_merge(const char *name, const char *a, const char *b, const char *merged)
{
    struct script_merge *m;
    struct bytes text;
    struct buf value = { 0 };
    struct err e = { 0 };
    CHECK(script_merge_find(name, &text));
    CHECK_OK(script_merge_open(text, /* account */ NULL, &m, &e), e);
    CHECK_OK(script_merge_values(m, BYTES(a), BYTES(b), &value, &e), e);
    CHECK_BYTES(buf_bytes(&value), BYTES(merged));
    buf_clear(&value);
    CHECK_OK(script_merge_values(m, BYTES(b), BYTES(a), &value, &e), e);
    CHECK_BYTES(buf_bytes(&value), BYTES(merged));
    buf_free(&value);
    script_merge_close(m);
}

TEST(script_merge_has_functions_that_users_can_copy)
{
    check_merge("max", "9", "10", "10");
    check_merge("max", "-9", "-10.5", "-9");
    check_merge("max", "007", "7.0", "7");
    check_merge("max", "0.25", "0.3", "0.3");
    check_merge("max", "-0", "0", "0");
    check_merge("max", "18446744073709551615", "18446744073709551616", "18446744073709551616");
    check_merge("min", "9", "10", "9");
    check_merge("min", "-9", "-10.5", "-10.5");
    check_merge("union", "pears,apples", "plums,apples", "apples,pears,plums");
    check_merge("union", "", "", "");
    check_merge("counts", "a=9,b=1", "c=3,a=10", "a=10,b=1,c=3");
}

/* The functions in lua/eventual pass the same check as those of users. */
TEST(script_merge_functions_pass_the_check)
{
    static const char *const names[] = { "max", "min", "union", "counts" };
    struct buf all = { 0 };
    struct bytes text;
    struct err e = { 0 };
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        for (uint64_t seed = 0; seed < 3; seed++) {
            CHECK(script_merge_find(names[i], &text));
            CHECK_OK(script_merge_check(text, seed, &e), e);
        }
    script_merge_names(&all);
    CHECK_BYTES(buf_bytes(&all), BYTES("counts, max, min, union"));
    buf_free(&all);
    CHECK(!script_merge_find("maximum", &text));
}

/* Checks a function that must be refused with `code`. Returns the error text. */
static const char *refusal(const char *text, uint64_t seed, err_t code)
{
    static struct err e;
    e = (struct err){ 0 };
    CHECK_EQ(script_merge_check(BYTES(text), seed, &e), code);
    return e.msg;
}

TEST(script_merge_check_shows_a_small_counterexample)
{
    for (uint64_t seed = 0; seed < 5; seed++) {
        const char *first =
            refusal("return function(a, b) return a end", seed, ERR_FAILED_PRECONDITION);
        CHECK_CONTAINS(first,
                       "is not commutative: the order of two values changes the result\n  a = ");
        CHECK_CONTAINS(first, " = \"\"\n"); /* the smallest values that differ */
        CHECK_CONTAINS(first, " = \"0\"\n");
        CHECK_CONTAINS(refusal("return function(a, b) return tostring((tonumber(a) or 0) + "
                               "(tonumber(b) or 0)) end",
                               seed, ERR_FAILED_PRECONDITION),
                       "is not idempotent");
        const char *text =
            refusal("return function(a, b) if a == b then return a end "
                    "return ('%d'):format(((tonumber(a) or 0) + (tonumber(b) or 0)) / 2) end",
                    seed, ERR_FAILED_PRECONDITION);
        CHECK_CONTAINS(text, "is not associative");
        CHECK_CONTAINS(text, "\n  c = \"");
        CHECK_CONTAINS(text, "\n  merge(a, merge(b, c)) = \"");
    }
}

TEST(script_merge_functions_remember_nothing)
{
    struct err e = { 0 };
    /* breaks the laws unless `n` is 0 again at the beginning of every call */
    static const char counts[] = "local n = 0 return function(a, b) n = n + 1 "
                                 "return (n > 1 or a > b) and a or b end";
    CHECK_OK(script_merge_check(BYTES(counts), 1, &e), e);
    CHECK_CONTAINS(refusal("return function(a, b) last = a return last end", /* seed */ 1,
                           ERR_FAILED_PRECONDITION),
                   "refuses all");
    CHECK_CONTAINS(
        refusal("last = 1\nreturn function(a, b) return a end", /* seed */ 1, ERR_SCRIPT),
        "use local variables");
}

TEST(script_merge_check_needs_values_that_the_function_accepts)
{
    static const char file_format[] =
        "local function merge(a, b)\n"
        "  assert(a:match '^<%%d>$' and b:match '^<%%d>$', 'no number in <>')\n"
        "  return %s\nend\nreturn { merge = merge, examples = { %s } }";
    char text[300];
    /* a correct function, first without examples and then with them */
    snprintf(text, sizeof text, file_format, "a > b and a or b", "");
    CHECK_CONTAINS(refusal(text, 1, ERR_FAILED_PRECONDITION), "examples = { ... }");
    snprintf(text, sizeof text, file_format, "a > b and a or b", "'<1>', '<2>', '<3>'");
    struct err e = { 0 };
    CHECK_OK(script_merge_check(BYTES(text), 1, &e), e);
    /* a wrong function, and then an example that the function refuses */
    snprintf(text, sizeof text, file_format, "a", "'<1>', '<2>', '<3>'");
    CHECK_CONTAINS(refusal(text, 1, ERR_FAILED_PRECONDITION), "is not commutative");
    snprintf(text, sizeof text, file_format, "a", "'<1>', '2'");
    CHECK_CONTAINS(refusal(text, 1, ERR_FAILED_PRECONDITION), "refuses its example 2");
}

TEST(script_merge_ends_functions_that_exceed_their_limits)
{
    static const char text[] = "return function(a, b)\n"
                               "  if a == 'loop' then while true do end end\n"
                               "  if a == 'memory' then while true do b = b .. b end end\n"
                               "  if a == 'number' then return 1 end\n"
                               "  return a\nend";
    static const struct {
        const char *value;
        err_t rc;
    } cases[] = { { "loop", ERR_BUDGET }, { "memory", ERR_BUDGET }, { "number", ERR_SCRIPT } };
    struct script_merge *m;
    struct buf value = { 0 };
    struct err e = { 0 };
    CHECK_OK(script_merge_open(BYTES(text), /* account */ NULL, &m, &e), e);
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CHECK_EQ(script_merge_values(m, BYTES(cases[i].value), BYTES("x"), &value, &e),
                 cases[i].rc);
        CHECK_EQ(value.len, 0);
        /* the next call still works */
        CHECK_OK(script_merge_values(m, BYTES("next"), BYTES(""), &value, &e), e);
        CHECK_BYTES(buf_bytes(&value), BYTES("next"));
        buf_clear(&value);
    }
    buf_free(&value);
    script_merge_close(m);
    /* files without a function are refused */
    CHECK_EQ(script_merge_open(BYTES("return 5"), /* account */ NULL, &m, &e), ERR_SCRIPT);
    CHECK_CONTAINS(e.msg, "must return a function");
    CHECK_EQ(script_merge_open(BYTES("return function("), /* account */ NULL, &m, &e), ERR_SCRIPT);
    CHECK_CONTAINS(e.msg, "merge.lua:1:");
}

/* Functions are checked one after the other, so one that never returns must not delay the next one for minutes. */
TEST(script_merge_check_ends_soon_for_functions_that_never_return)
{
    struct script_merge *m;
    struct err e = { 0 };
    clock_t begun = clock();
    CHECK_EQ(script_merge_open(BYTES("while true do end"), /* account */ NULL, &m, &e), ERR_BUDGET);
    clock_t one_budget = clock() - begun;
    CHECK_CONTAINS(refusal("return function(a, b) while true do end end", /* seed */ 1, ERR_BUDGET),
                   "is too slow");
    CHECK_CONTAINS(
        refusal("return function(a, b) if a == b then return a end while true do end end", 1,
                ERR_FAILED_PRECONDITION),
        "fails to merge values that are each valid");
    CHECK(clock() - begun < 200 * one_budget); /* the two checks take about 45 budgets */
}

/* The function returns values of more than 1 MiB, which no store accepts. The check must refuse them: if it kept them,
 * they could take gigabytes outside of the Lua state. */
TEST(script_merge_check_keeps_no_values_that_are_too_large_to_be_stored)
{
    CHECK_CONTAINS(refusal("return function(a, b) return ('x'):rep(1100):rep(1000) end",
                           /* seed */ 1, ERR_FAILED_PRECONDITION),
                   "refuses all");
}

/* The function copies its whole result for each byte. It passes the check, which uses only short values. With a large
 * value it must exceed its limits soon, and not block the node. */
TEST(script_merge_ends_functions_that_copy_large_values_too_often)
{
    enum { SIZE = 1 << 20 };
    static const char text[] = "return function(a, b)\n"
                               "  local all = ''\n"
                               "  for i = 1, math.max(#a, #b) do\n"
                               "    local x, y = a:sub(i, i), b:sub(i, i)\n"
                               "    all = all .. (x > y and x or y)\n"
                               "  end\n"
                               "  return all\nend";
    struct script_merge *m;
    struct buf value = { 0 };
    struct err e = { 0 };
    char *large = malloc(SIZE);
    CHECK(large != NULL);
    memset(large, 'v', SIZE);
    CHECK_OK(script_merge_check(BYTES(text), 1, &e), e);
    CHECK_OK(script_merge_open(BYTES(text), /* account */ NULL, &m, &e), e);
    CHECK_OK(script_merge_values(m, bytes_from(large, 1000), BYTES("w"), &value, &e), e);
    clock_t begun = clock();
    CHECK_EQ(script_merge_values(m, bytes_from(large, SIZE), BYTES("w"), &value, &e), ERR_BUDGET);
    CHECK((clock() - begun) / CLOCKS_PER_SEC < 2);
    free(large);
    buf_free(&value);
    script_merge_close(m);
}

TEST_MAIN()
