/* Divides a history into registers, checks each, and combines the verdicts. */
#include "sim_check/linear.h"

#include <assert.h>

#include "base/must.h"
#include "explain.h"
#include "search.h"

/* The search gives each call and each return a 32-bit index. This limit prevents an overflow. */
enum { OPERATIONS_MAX = 1 << 30 };

/* Operations grouped by register. If the key's text has the id k, register 2k is the raw key, and register 2k + 1 the
 * versioned key. */
struct registers {
    /* the numbers of all operations, sorted by register, and within a register in the order of the history */
    uint32_t *numbers;
    uint32_t *ends; /* for each register: where its operations end in `numbers` */
    size_t count;
};

static size_t register_of(const struct history_op *op)
{
    return 2 * (size_t)op->key + history_is_versioned(op->kind);
}

/* Sorts the operations of the history by register. */
static void group_by_register(const struct history *h, struct registers *r)
{
    r->count = 2 * ((size_t)h->texts.count + 1);
    r->ends = must_calloc(r->count + 1, sizeof *r->ends);
    r->numbers = must_calloc(h->count, sizeof *r->numbers);
    /* a counting sort */
    for (size_t i = 0; i < h->count; i++)
        r->ends[register_of(&h->ops[i]) + 1]++;
    for (size_t k = 0; k < r->count; k++)
        r->ends[k + 1] += r->ends[k];
    /* Before this loop ends[k] is where the operations of register k begin, after it where they end. */
    for (size_t i = 0; i < h->count; i++)
        r->numbers[r->ends[register_of(&h->ops[i])]++] = (uint32_t)i;
}

static void count_ops(const struct history *h, struct linear_report *ret)
{
    for (size_t i = 0; i < h->count; i++) {
        unsigned outcome = h->ops[i].outcome;
        ret->answered += history_is_answered(outcome);
        ret->failed += outcome == HISTORY_FAILED;
    }
    ret->operations = h->count;
    ret->undetermined = h->count - ret->answered - ret->failed;
}

/* Returns the worse verdict: NO is the worst, then UNKNOWN. */
static enum linear_verdict worse_verdict(enum linear_verdict a, enum linear_verdict b)
{
    if (a == LINEAR_NO || b == LINEAR_NO)
        return LINEAR_NO;
    return a == LINEAR_UNKNOWN ? a : b;
}

struct check {
    const struct history *h;
    struct model_value_map value_map; /* for the register that is being checked */
    uint64_t budget;
    size_t explanations_left; /* how many more registers may be explained */
};

/* Checks one register. `numbers` are its operations in the history. Explains a violation if `c->explanations_left` is
 * not 0 yet. */
static struct linear_register check_register(struct check *c, const uint32_t *numbers, size_t count)
{
    const struct history_op *first = &c->h->ops[numbers[0]];
    struct model m;
    model_build(&m, c->h, numbers, count, &c->value_map);
    struct search_result found = search_run(&m, c->budget);
    struct linear_register ret = { .key = texts_get(&c->h->texts, first->key),
                                   .versioned = history_is_versioned(first->kind),
                                   .verdict = found.verdict,
                                   .operations = count,
                                   .search_states = found.search_states };
    if (found.verdict == LINEAR_NO && c->explanations_left > 0) {
        c->explanations_left--;
        explain(c->h, &m, c->budget, &ret.why);
    }
    model_free(&m);
    return ret;
}

enum linear_verdict linear_check(const struct history *h, const struct linear_options *options,
                                 struct linear_report *ret)
{
    struct check c = { .h = h, .budget = LINEAR_BUDGET };
    struct registers r;
    assert(h->count < OPERATIONS_MAX);
    if (options != NULL && options->budget != 0)
        c.budget = options->budget;
    if (options != NULL)
        c.explanations_left = options->explanations;
    *ret = (struct linear_report){ .verdict = LINEAR_YES };
    count_ops(h, ret);
    group_by_register(h, &r);
    model_value_map_init(&c.value_map, h);
    ret->registers = must_calloc(r.count, sizeof *ret->registers);
    for (size_t k = 0; k < r.count; k++) {
        size_t from = k > 0 ? r.ends[k - 1] : 0;
        if (r.ends[k] == from)
            continue;
        struct linear_register *reg = &ret->registers[ret->count++];
        *reg = check_register(&c, r.numbers + from, r.ends[k] - from);
        ret->verdict = worse_verdict(ret->verdict, reg->verdict);
    }
    model_value_map_free(&c.value_map);
    free(r.numbers);
    free(r.ends);
    return ret->verdict;
}

void linear_report_free(struct linear_report *r)
{
    for (size_t i = 0; i < r->count; i++)
        buf_free(&r->registers[i].why);
    free(r->registers);
    *r = (struct linear_report){ 0 };
}

const char *linear_verdict_name(enum linear_verdict v)
{
    static const char *const names[] = { "linearizable", "NOT linearizable", "undecided" };
    return names[v];
}
