/* Compares the linearizability checker, linear_check(), with a brute-force search, has_order(). The latter tries all
 * orders of a small history on the register of fixture.h. */
#include "testing/fixture.h"

enum {
    OPERATIONS_MAX = 8, /* most operations in a history: they have 8! orders */
    HISTORIES = 8000,   /* of each family */
};

/* ---- All orders ---------------------------------------------------------------------------- */

/* Returns true if `executed`, a replay of the operation on the model register, has the same answer as `recorded`.
 * Fields that were not recorded are not compared. */
static bool matches(const struct fixture_op *recorded, const struct fixture_op *executed)
{
    if (recorded->outcome != executed->outcome)
        return false;
    if (recorded->has_version &&
        (!executed->has_version || recorded->version != executed->version ||
         recorded->absent != executed->absent))
        return false;
    return !recorded->has_saw || (executed->has_saw && strcmp(recorded->saw, executed->saw) == 0);
}

static bool is_answered(const struct fixture_op *op)
{
    return op->outcome >= HISTORY_OK;
}

/* Returns true if operation `i` may come next in the order, after those in the bit set `used`. It may not if it is
 * used already or has failed, or if an unused operation had returned an answer before `i` was called. */
static bool may_follow(const struct fixture *f, unsigned used, unsigned i)
{
    if (used >> i & 1 || f->ops[i].outcome == HISTORY_FAILED)
        return false;
    for (unsigned k = 0; k < f->count; k++)
        if (!(used >> k & 1) && is_answered(&f->ops[k]) && f->ops[k].ret < f->ops[i].call)
            return false;
    return true;
}

/* Returns true if the operations that are not in `used` can follow in some order, beginning with register state `r`.
 * Unanswered operations may be left out. */
static bool has_order(const struct fixture *f, unsigned used, struct fixture_register r)
{
    bool all_answered_used = true;
    for (unsigned i = 0; i < f->count; i++)
        all_answered_used = all_answered_used && (used >> i & 1 || !is_answered(&f->ops[i]));
    if (all_answered_used)
        return true;
    for (unsigned i = 0; i < f->count; i++) {
        if (!may_follow(f, used, i))
            continue;
        struct fixture_op executed = f->ops[i];
        struct fixture_register after = r;
        fixture_execute(&after, &executed);
        if ((!is_answered(&f->ops[i]) || matches(&f->ops[i], &executed)) &&
            has_order(f, used | 1u << i, after))
            return true;
    }
    return false;
}

/* ---- Making histories wrong ---------------------------------------------------------------- */

/* Changes the response of an operation, so that the history may have no valid order any more. */
static void corrupt_answer(struct fixture *f, struct fixture_op *op)
{
    struct prng *p = &f->prng;
    const struct fixture_op *other = &f->ops[prng_below(p, f->count)];
    if (op->has_version && prng_chance(p, 1, 2))
        op->version = prng_below(p, 5);
    else if (op->has_saw)
        strcpy(op->saw, other->value[0] != '\0' ? other->value : "a");
    else if (op->kind == HISTORY_GET && other->value[0] != '\0')
        op->outcome = HISTORY_OK, op->has_saw = true, strcpy(op->saw, other->value);
    else if (op->kind == HISTORY_CAS && op->outcome == HISTORY_CONFLICT)
        fixture_set_outcome(op, HISTORY_OK);
    else if (op->kind == HISTORY_SWAP)
        fixture_set_outcome(op, op->outcome == HISTORY_OK ? HISTORY_CONFLICT : HISTORY_OK);
}

/* Moves the operation to a random time in the history. It may also become shorter. */
static void corrupt_times(struct fixture *f, struct fixture_op *op)
{
    uint64_t len = op->ret - op->call, end = f->now;
    op->call = prng_below(&f->prng, end);
    op->ret = op->call + prng_below(&f->prng, len + 1);
}

/* Makes at most one random change: a wrong answer, other times, a failure instead of an answer, or a copy of one
 * operation in the place of another. */
static void corrupt(struct fixture *f)
{
    struct fixture_op *op = &f->ops[prng_below(&f->prng, f->count)];
    switch (prng_below(&f->prng, 4)) {
    case 0:
        if (is_answered(op))
            corrupt_answer(f, op);
        return;
    case 1:
        corrupt_times(f, op);
        return;
    case 2:
        if (is_answered(op))
            fixture_set_outcome(op, HISTORY_FAILED);
        return;
    case 3:
        f->ops[prng_below(&f->prng, f->count)] = *op;
        return;
    }
}

/* ---- Comparison ---------------------------------------------------------------------------- */

/* Returns the verdict of linear_check() on the history. */
static enum linear_verdict checker_verdict(const struct fixture *f)
{
    struct history *h = fixture_history(f);
    struct linear_report report;
    struct linear_options options = { .explanations = 1 };
    enum linear_verdict verdict = linear_check(h, &options, &report);
    CHECK_EQ(report.operations, f->count);
    /* the report has an explanation if and only if the history is not linearizable */
    CHECK_EQ(verdict == LINEAR_NO, report.count > 0 && report.registers[0].why.len > 0);
    linear_report_free(&report);
    history_free(h);
    return verdict;
}

/* Returns random settings for a history of at most OPERATIONS_MAX operations on one key. */
static struct fixture_plan small_plan(uint64_t seed, enum fixture_family family)
{
    struct prng p;
    prng_seed(&p, seed);
    return (struct fixture_plan){ .seed = seed,
                                  .family = family,
                                  .ops = (unsigned)prng_range(&p, 2, OPERATIONS_MAX),
                                  .clients = (unsigned)prng_range(&p, 1, 5),
                                  .keys = 1,
                                  .values = (unsigned)prng_below(&p, 4),
                                  .lost = (unsigned)prng_below(&p, 2) * 300,
                                  .failed = 50,
                                  .incomplete = (unsigned)prng_below(&p, 2) * 300,
                                  .equal_times = prng_chance(&p, 1, 3) };
}

static void print_fixture(const struct fixture *f)
{
    struct history *h = fixture_history(f);
    struct buf text = { 0 };
    CHECK_EQ(history_write(h, &text), ERR_OK);
    print_message("%.*s", (int)text.len, (const char *)text.data);
    buf_free(&text);
    history_free(h);
}

/* Compares the verdicts on random histories with those of has_order(). */
static void compare(enum fixture_family family, unsigned histories)
{
    unsigned good = 0, bad = 0;
    for (uint64_t seed = 1; seed <= histories; seed++) {
        struct fixture f;
        struct fixture_plan plan = small_plan(seed, family);
        fixture_run(&f, &plan);
        for (uint64_t corruptions = seed % 4 * 2; corruptions > 0; corruptions--)
            corrupt(&f);
        bool want = has_order(&f, /* used */ 0, (struct fixture_register){ 0 });
        enum linear_verdict have = checker_verdict(&f);
        if (have != (want ? LINEAR_YES : LINEAR_NO))
            print_fixture(&f);
        if (seed % 4 == 0)
            CHECK(want); /* every fourth history is not corrupted */
        CHECK_EQ(have, want ? LINEAR_YES : LINEAR_NO);
        good += want;
        bad += !want;
        fixture_free(&f);
    }
    print_message("%u linearizable, %u not\n", good, bad);
    CHECK(good > histories / 10 && bad > histories / 10);
}

TEST(search_of_plain_registers_agrees_with_exhaustive_search)
{
    compare(FIXTURE_PLAIN, HISTORIES);
}
TEST(search_of_registers_with_swaps_agrees_with_exhaustive_search)
{
    compare(FIXTURE_SWAP, HISTORIES);
}
TEST(search_of_registers_with_appends_agrees_with_exhaustive_search)
{
    compare(FIXTURE_APPEND, HISTORIES);
}
TEST(search_of_versioned_registers_agrees_with_exhaustive_search)
{
    compare(FIXTURE_VERSIONED, HISTORIES);
}

TEST_MAIN()
