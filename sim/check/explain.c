/* Reduces a history that is not linearizable to its core: a few operations that contradict each other.
 *
 * None of the three steps below can make a linearizable history non-linearizable. So a core that is not linearizable
 * proves that the whole history is not.
 *
 * 1. Keep the shortest prefix that is not linearizable. It ends with the return of an operation. Operations that return
 *    later become undetermined.
 * 2. In versioned registers, keep only the operations that need a version in a certain range, and the write that made
 *    the first version of this range. Make the range as short as possible.
 * 3. Remove reads. In plain registers (only put, delete and get), also remove writes whose value no remaining operation
 *    needs. Try large groups first, and single operations at the end.
 *
 * Undetermined writes stay as long as they might explain an answer. If no remaining operation saw their values, the
 * explanation prints only their number. */
#include "explain.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/must.h"
#include "search.h"

enum {
    /* search states (memo.h) that one search may visit, in addition to one for each operation;
     * small, because the verdict is already known */
    BUDGET_MAX = 2000,
    WORK_MAX = 3000000, /* limit for the operations and search states of all searches together */
    SHOWN_MAX = 12,     /* operations to show in each list except the core */
    CORE_MAX = 40,      /* operations of the core to show */
};

static struct model copy_of(const struct model *m)
{
    struct model_op *ops = must_calloc(m->count, sizeof *ops);
    memcpy(ops, m->ops, m->count * sizeof *ops);
    struct model copy;
    model_with_ops(&copy, m, ops, m->count);
    return copy;
}

/* Limits of the searches, and the work done so far. Each search tests whether some operations can be removed. A search
 * that exceeds a limit removes nothing: the explanation is then longer than necessary, but correct. */
struct search_limits {
    uint64_t budget;    /* limit for the search states of one search */
    uint64_t work_done; /* operations and search states of all searches so far; limit: WORK_MAX */
};

/* Returns true if a search proves that no order of the operations explains all answers. Returns false if there is such
 * an order, or if the search exceeds its limits. */
static bool is_impossible(struct model *m, struct search_limits *limits)
{
    if (limits->work_done > WORK_MAX)
        return false;
    struct search_result found = search_run(m, limits->budget);
    limits->work_done += m->count + found.search_states;
    return found.verdict == LINEAR_NO;
}

static bool is_answered(const struct model_op *op)
{
    return op->ret != MODEL_NEVER;
}

/* Replaces `*m` by `*candidate` and returns true if `*candidate` is not linearizable either. Frees the model that is
 * not kept. */
static bool keep_if_impossible(struct model *m, struct model *candidate,
                               struct search_limits *limits)
{
    bool impossible = is_impossible(candidate, limits);
    struct model discarded = impossible ? *m : *candidate;
    if (impossible)
        *m = *candidate;
    model_free(&discarded);
    return impossible;
}

/* ---- 1. The shortest prefix ---------------------------------------------------------------- */

static int by_call(const void *one, const void *other)
{
    const struct model_op *x = one, *y = other;
    if (x->call != y->call)
        return x->call < y->call ? -1 : 1;
    return (x->number > y->number) - (x->number < y->number);
}

/* Returns a copy of the model with the operations that were called at time `until` or before. Those that returned later
 * become undetermined. */
static struct model prefix_until(const struct model *m, uint64_t until)
{
    struct model_op *ops = must_calloc(m->count, sizeof *ops);
    size_t count = 0;
    for (size_t i = 0; i < m->count; i++) {
        if (m->ops[i].call > until)
            continue;
        ops[count] = m->ops[i];
        if (ops[count].ret > until)
            model_make_undetermined(&ops[count]);
        count++;
    }
    qsort(ops, count, sizeof *ops, by_call);
    struct model ret;
    model_with_ops(&ret, m, ops, count);
    return ret;
}

/* Returns the end of the shortest prefix that is not linearizable: the time at which an operation returned. There is
 * such a prefix, because the whole history is not linearizable. */
static uint64_t find_end_of_impossible_prefix(const struct model *m, struct search_limits *limits)
{
    uint64_t *returns = must_calloc(m->count, sizeof *returns);
    size_t count = 0;
    for (size_t i = 0; i < m->count; i++)
        if (is_answered(&m->ops[i]))
            returns[count++] = m->ops[i].ret;
    qsort(returns, count, sizeof *returns, array_compare_u64);
    size_t lo = 0, hi = count > 0 ? count - 1 : 0;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        struct model candidate = prefix_until(m, returns[mid]);
        if (is_impossible(&candidate, limits))
            hi = mid;
        else
            lo = mid + 1;
        model_free(&candidate);
    }
    uint64_t ret = count > 0 ? returns[lo] : 0;
    free(returns);
    return ret;
}

/* ---- 2. A range of versions ---------------------------------------------------------------- */

struct version {
    uint64_t number;
    size_t replaced_by; /* index of the write that replaces this version */
};

static int by_number(const void *one, const void *other)
{
    const struct version *x = one, *y = other;
    return (x->number > y->number) - (x->number < y->number);
}

/* Returns the versions that answered writes replaced, in ascending order. If it is unknown which version one of these
 * writes replaced, `*count` is 0. The caller frees the result. */
static struct version *list_versions(const struct model *m, size_t *count)
{
    struct version *versions = must_calloc(m->count, sizeof *versions);
    *count = 0;
    for (size_t i = 0; i < m->count; i++) {
        if (!is_answered(&m->ops[i]) || model_is_read(&m->ops[i]))
            continue;
        if (!model_required_state(m, &m->ops[i], &versions[*count].number)) {
            *count = 0;
            break;
        }
        versions[(*count)++].replaced_by = i;
    }
    qsort(versions, *count, sizeof *versions, by_number);
    return versions;
}

/* An operation "needs" version v if the register must be at v just before it (model_required_state()).
 * Returns a copy of the model that has only these operations:
 * - those that need a version greater than `above` and not greater than `to`
 * - those that need an unknown version, except answered reads
 * - `first`, the write that replaces version `above`. If it is NULL, the range has no lower limit. */
static struct model version_range(const struct model *m, const struct model_op *first,
                                  uint64_t above, uint64_t to)
{
    struct model_op *ops = must_calloc(m->count, sizeof *ops);
    size_t count = 0;
    for (size_t i = 0; i < m->count; i++) {
        struct model_op op = m->ops[i];
        uint64_t needs;
        bool needs_known = model_required_state(m, &op, &needs), is_first = &m->ops[i] == first;
        if (needs_known && !is_first && ((first != NULL && needs <= above) || needs > to))
            continue;
        if (!needs_known && is_answered(&op) && model_is_read(&op))
            continue; /* it may have read a version outside the range */
        ops[count++] = op;
    }
    struct model ret;
    model_with_ops(&ret, m, ops, count);
    return ret;
}

/* Returns a copy of the model that begins with the write that replaces version `v`. */
static struct model versions_after(const struct model *m, const struct version *v)
{
    const struct model_op *first = &m->ops[v->replaced_by];
    struct model ret = version_range(m, first, v->number, UINT64_MAX);
    /* The register starts in the state before `first`: absent if `first` creates the key. Otherwise it has some value
     * that no answer shows (MODEL_UNSEEN). */
    bool creates = first->kind == HISTORY_CAS && first->expected == 0;
    ret.start = (struct model_state){ v->number, creates ? MODEL_ABSENT : MODEL_UNSEEN };
    return ret;
}

/* Returns a copy of the model without the operations that need a later version than `v`. */
static struct model versions_until(const struct model *m, const struct version *v)
{
    return version_range(m, /* first */ NULL, /* above */ 0, /* to */ v->number);
}

/* Returns how many of the oldest versions can be removed so that the rest is still not linearizable. */
static size_t count_removable_versions(const struct model *m, const struct version *versions,
                                       size_t count, struct search_limits *limits)
{
    size_t lo = 0, hi = count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        struct model candidate = versions_after(m, &versions[mid]);
        if (is_impossible(&candidate, limits))
            lo = mid + 1;
        else
            hi = mid;
        model_free(&candidate);
    }
    return lo;
}

/* Returns the index of the oldest version whose operations, together with those of all older versions, are not
 * linearizable; `count` if there is none. */
static size_t find_first_impossible_version(const struct model *m, const struct version *versions,
                                            size_t count, struct search_limits *limits)
{
    size_t lo = 0, hi = count;
    while (lo < hi) {
        size_t mid = lo + (hi - lo) / 2;
        struct model candidate = versions_until(m, &versions[mid]);
        if (is_impossible(&candidate, limits))
            hi = mid;
        else
            lo = mid + 1;
        model_free(&candidate);
    }
    return lo;
}

/* Removes the oldest and the newest versions, as long as the remaining operations contradict each other. */
static void narrow_versions(struct model *m, struct search_limits *limits)
{
    size_t count;
    struct version *versions = list_versions(m, &count);
    size_t at = count_removable_versions(m, versions, count, limits);
    if (at > 0) {
        struct model later_versions = versions_after(m, &versions[at - 1]);
        keep_if_impossible(m, &later_versions, limits);
    }
    free(versions);
    versions = list_versions(m, &count);
    at = find_first_impossible_version(m, versions, count, limits);
    if (at < count) {
        struct model earlier_versions = versions_until(m, &versions[at]);
        keep_if_impossible(m, &earlier_versions, limits);
    }
    free(versions);
}

/* ---- 3. Fewer operations ------------------------------------------------------------------- */

/* Returns for each value how many answered operations need the register to have it. Skips the operations that are
 * marked in `dropped`. The caller frees the result. */
static uint32_t *count_readers(const struct model *m, const bool *dropped)
{
    uint32_t *readers = must_calloc(m->values, sizeof *readers);
    uint64_t value;
    for (size_t i = 0; i < m->count; i++)
        if (!dropped[i] && is_answered(&m->ops[i]) && model_required_state(m, &m->ops[i], &value))
            readers[value]++;
    return readers;
}

/* Marks in `dropped` the reads with an index in [from, to). Returns their number. */
static size_t drop_reads(const struct model *m, size_t from, size_t to, bool *dropped)
{
    size_t count = 0;
    for (size_t i = from; i < to; i++) {
        dropped[i] = model_is_read(&m->ops[i]);
        count += dropped[i];
    }
    return count;
}

/* Marks in `dropped` the writes with an index in [from, to) whose value no remaining operation needs. Returns their
 * number. Marks none unless the register is plain (has only put, delete and get). */
static size_t drop_writes(const struct model *m, size_t from, size_t to, bool *dropped)
{
    if (m->family != MODEL_PLAIN)
        return 0;
    uint32_t *readers = count_readers(m, dropped);
    size_t count = 0;
    for (size_t i = from; i < to; i++)
        if (!model_is_read(&m->ops[i]) && readers[m->ops[i].value] == 0) {
            dropped[i] = true;
            count++;
        }
    free(readers);
    return count;
}

/* Builds a smaller model: of the operations with an index in [from, to), drops all reads, and the writes whose value no
 * remaining operation needs. If the smaller model is still not linearizable, it replaces `*m`, and the function returns
 * true. */
static bool try_without(struct model *m, size_t from, size_t to, struct search_limits *limits)
{
    bool *dropped = must_calloc(m->count, sizeof *dropped);
    bool smaller = false;
    size_t count = drop_reads(m, from, to, dropped);
    if (count + drop_writes(m, from, to, dropped) > 0) {
        struct model_op *ops = must_calloc(m->count, sizeof *ops);
        count = 0;
        for (size_t i = 0; i < m->count; i++)
            if (!dropped[i])
                ops[count++] = m->ops[i];
        struct model candidate;
        model_with_ops(&candidate, m, ops, count);
        smaller = keep_if_impossible(m, &candidate, limits);
    }
    free(dropped);
    return smaller;
}

/* Removes operations, in smaller and smaller groups, as long as the others contradict each other. */
static void shrink(struct model *m, struct search_limits *limits)
{
    for (size_t chunk = m->count; chunk > 0; chunk /= 2) {
        /* Removing reads can make the writes of their values removable. So a pass that has removed something is
         * repeated, up to 4 passes. */
        bool retry = true;
        for (int pass = 0; retry && pass < 4; pass++) {
            retry = false;
            for (size_t at = 0; at < m->count && limits->work_done < WORK_MAX;) {
                size_t to = at + chunk < m->count ? at + chunk : m->count;
                if (try_without(m, at, to, limits))
                    retry = true;
                else
                    at += chunk;
            }
        }
    }
}

/* ---- Text ---------------------------------------------------------------------------------- */

/* Prints one operation as a row of a table. If `last` is true, the row is marked with `>`: the return of this operation
 * made the history non-linearizable. */
static void print_row(const struct history *h, uint32_t number, bool last, struct buf *out)
{
    const struct history_op *op = &h->ops[number];
    struct buf call = { 0 }, answer = { 0 };
    char returned[24] = "-";
    history_print_call(h, op, &call);
    history_print_answer(h, op, &answer);
    if (history_is_answered(op->outcome))
        snprintf(returned, sizeof returned, "%" PRIu64, op->ret);
    must_printf(out, "  %c %8" PRIu32 " %8" PRIu64 " %16" PRIu64 " %16s  %-32.*s %.*s\n",
                last ? '>' : ' ', number, op->client, op->call, returned, (int)call.len,
                (const char *)call.data, (int)answer.len, (const char *)answer.data);
    buf_free(&call);
    buf_free(&answer);
}

static void print_head(struct buf *out)
{
    must_printf(out, "    %8s %8s %16s %16s  %-32s %s\n", "number", "client", "called", "returned",
                "operation", "answer");
}

/* Returns true if some answer in the model shows the value of this write. */
static bool is_seen(const struct model *m, const struct model_op *write)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->ops[i].saw == write->value)
            return true;
    return false;
}

/* Returns true if print_core() prints a row for the operation. Unanswered writes whose value no operation of the core
 * saw get no row: only their number is printed. */
static bool is_shown(const struct model *core, const struct model_op *op)
{
    return is_answered(op) || is_seen(core, op);
}

/* Prints the core: the operations that contradict each other. If there are more than CORE_MAX, omits the first ones.
 * `last` is the number of the operation that returned last. */
static void print_core(const struct history *h, const struct model *core, uint32_t last,
                       struct buf *out)
{
    size_t count = 0, omitted;
    for (size_t i = 0; i < core->count; i++)
        count += is_shown(core, &core->ops[i]);
    omitted = count > CORE_MAX ? count - CORE_MAX : 0;
    must_printf(out, "  These operations alone contradict each other:\n");
    print_head(out);
    if (omitted > 0)
        must_printf(out, "    %zu, and\n", omitted);
    for (size_t i = 0, index = 0; i < core->count; i++) {
        const struct model_op *op = &core->ops[i];
        if (is_shown(core, op) && index++ >= omitted)
            print_row(h, op->number, op->number == last, out);
    }
    if (count < core->count)
        must_printf(out, "  and %zu unanswered writes that none of these saw do not help.\n",
                    core->count - count);
}

static bool has_op(const struct model *m, uint32_t number)
{
    for (size_t i = 0; i < m->count; i++)
        if (m->ops[i].number == number)
            return true;
    return false;
}

/* Prints the writes of the value that operation `last` saw, except those in the core, which are already shown. A write
 * is not in the core if it failed, was called after `last` had returned, or (in versioned registers) made a version
 * outside the range of the core. If no operation writes the value, says so. */
static void print_origin(const struct history *h, const struct model *core, uint32_t last,
                         struct buf *out)
{
    const struct history_op *reader = &h->ops[last];
    size_t writers = 0, outside_core = 0;
    /* `saw` is 0 if the answer has no value */
    for (uint32_t i = 0; reader->saw != 0 && i < h->count; i++) {
        const struct history_op *op = &h->ops[i];
        if (op->key != reader->key || op->value != reader->saw ||
            history_is_versioned(op->kind) != history_is_versioned(reader->kind))
            continue;
        writers++;
        if (has_op(core, i))
            continue;
        if (outside_core == 0) {
            must_printf(out, "  What number %" PRIu32 " saw is written by:\n", last);
            print_head(out);
        }
        if (outside_core++ < SHOWN_MAX)
            print_row(h, i, /* last */ false, out);
    }
    if (reader->saw != 0 && writers == 0)
        must_printf(out, "  No operation writes the value that number %" PRIu32 " saw.\n", last);
}

/* Prints the operations that were concurrent with `last` and are not in the core. The loop goes through all operations
 * twice: the first pass prints the answered operations, the second pass the unanswered writes. */
static void print_concurrent(const struct history *h, const struct model *all,
                             const struct model *core, const struct model_op *last, struct buf *out)
{
    size_t count = 0;
    for (size_t i = 0; i < 2 * all->count; i++) {
        const struct model_op *op = &all->ops[i % all->count];
        bool in_this_pass =
            is_answered(op) ? i < all->count : i >= all->count && !model_is_read(op);
        if (!in_this_pass || op->call > last->ret || op->ret < last->call ||
            has_op(core, op->number))
            continue;
        if (count == 0) {
            must_printf(out, "  Also concurrent with number %" PRIu32 ":\n", last->number);
            print_head(out);
        }
        if (count++ < SHOWN_MAX)
            print_row(h, op->number, /* last */ false, out);
    }
    if (count > SHOWN_MAX)
        must_printf(out, "    and %zu more\n", count - SHOWN_MAX);
}

/* Returns the operation that returned last. Its return is the end of the prefix. */
static struct model_op last_returned_op(const struct model *m)
{
    size_t last = 0;
    for (size_t i = 0; i < m->count; i++)
        if (is_answered(&m->ops[i]) &&
            (!is_answered(&m->ops[last]) || m->ops[i].ret >= m->ops[last].ret))
            last = i;
    return m->ops[last];
}

void explain(const struct history *h, const struct model *m, uint64_t budget, struct buf *out)
{
    struct search_limits limits = { .budget = budget < BUDGET_MAX ? budget : BUDGET_MAX };
    struct model prefix = prefix_until(m, find_end_of_impossible_prefix(m, &limits));
    struct model core = copy_of(&prefix);
    struct model_op last = last_returned_op(&prefix);
    if (prefix.family == MODEL_VERSIONED)
        narrow_versions(&core, &limits);
    shrink(&core, &limits);
    must_printf(
        out,
        "  There is no order of the first %zu of %zu operations, those called until number %" PRIu32
        " returned.\n",
        prefix.count, m->count, last.number);
    print_core(h, &core, last.number, out);
    print_origin(h, &core, last.number, out);
    print_concurrent(h, m, &core, &last, out);
    model_free(&core);
    model_free(&prefix);
}
