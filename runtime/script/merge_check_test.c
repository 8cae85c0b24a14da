/* The sandbox hides clocks, addresses and earlier calls, so a test cannot write a merge function in Lua that is not
 * deterministic. This file replaces merge.c by a fake, whose results depend on its earlier calls. merge_test.c has the
 * tests of the check with real functions. */
#include "script/merge.h"

#include <stdlib.h>

#include "base/test.h"

/* A fake merge function that returns the greater value. If it is opened with the text "remembers", it returns the
 * smaller value after GOOD_CALLS calls. Maximum and minimum both obey the laws, so only determinism is broken. */
struct script_merge {
    bool remembers;
    uint64_t calls;
};
/* The check compares two instances of the function. Before that, it calls the first instance more often than this, to
 * fill its pool. So the first instance already returns the minimum while the second one returns the maximum. */
enum { GOOD_CALLS = 100 };

err_t script_merge_open(struct bytes text, struct account *account, struct script_merge **ret,
                        struct err *e)
{
    (void)account;
    (void)e;
    *ret = calloc(1, sizeof **ret);
    CHECK(*ret != NULL);
    (*ret)->remembers = bytes_equal(text, BYTES("remembers"));
    return ERR_OK;
}

void script_merge_close(struct script_merge *m)
{
    free(m);
}

struct bytes script_merge_examples(const struct script_merge *m)
{
    (void)m;
    return BYTES("");
}

uint64_t script_merge_instructions(const struct script_merge *m)
{
    return m->calls;
}

err_t script_merge_values(struct script_merge *m, struct bytes a, struct bytes b, struct buf *ret,
                          struct err *e)
{
    (void)e;
    bool wants_greater = ++m->calls <= GOOD_CALLS || !m->remembers;
    return buf_append(ret, (bytes_compare(a, b) > 0) == wants_greater ? a : b);
}

TEST(script_merge_check_refuses_a_function_that_is_not_deterministic)
{
    for (uint64_t seed = 0; seed < 5; seed++) {
        struct err e = { 0 };
        CHECK_OK(script_merge_check(BYTES("forgets"), seed, &e), e);
        CHECK_EQ(script_merge_check(BYTES("remembers"), seed, &e), ERR_FAILED_PRECONDITION);
        CHECK_CONTAINS(e.msg, "is not deterministic: two equal calls have different results");
        CHECK_CONTAINS(e.msg, "\n  merge(a, b) = \"\"\n  merge(a, b) again = \"0\"");
    }
}

TEST_MAIN()
