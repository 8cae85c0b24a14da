/* Searches for a linearization: an order of the operations of one register that explains all answers, and does not
 * contradict the times of calls and returns. The method is that of Wing and Gong ("Testing and verifying concurrent
 * objects", 1993), with the list and the memory of Lowe ("Testing for linearizability", 2017):
 *
 *   list     ^ call 0   ^ call 1   v return 0   ^ call 2   v return 2   ...      sorted by time
 *            an operation that was called before the first return in the list is enabled: it may come next in the order
 *   lift     an operation that is put into the order leaves the list, and returns to it when the search backtracks
 *   memory   the search states that were visited: a second search from one of them would fail again (memo.h). A search
 *            state is the set of lifted operations and the state of the register
 *
 * The register accepts an operation in a state in which it would give the recorded answer. It accepts an undetermined
 * write in a state in which the write would succeed.
 *
 * A search through all orders takes exponential time. The following rules remove most choices, and lose no solution: if
 * there is a valid order, there is one that follows the rules. Rule 1 runs first. After it the register accepts no
 * enabled read, so the rest of any valid order begins with a write.
 *
 * 1. An enabled read that the register accepts comes next: it changes nothing, and needs no other operation before it.
 *
 * 2. Of several enabled identical writes only the first to return (A) is tried. If another one (B) comes next in a
 *    valid order, A can take its place, because A is enabled too. B moves to the old place of A, if A had one. That is
 *    valid: all operations between the two were called before A returned, so also before B returned.
 *
 * 3. Plain registers only: an enabled write is forced if all remaining reads of its value can follow it directly. Then
 *    no other write is tried. In any valid order the forced write and these reads can move to the front: the operation
 *    after their old place and the one after their new place are writes, which a plain register accepts in every state.
 *    If all written values of a plain register differ, rules 1 to 3 leave no choice: each enabled write is forced or
 *    impossible.
 *
 * 4. A search state is infeasible if an answered operation in the list needs a version that was replaced, or a value
 *    that is lost: the register does not have it, and no write in the list makes it. An undetermined operation that
 *    needs a replaced version is lifted without effect. So search states that differ only in such operations become
 *    equal.
 *
 * 5. Undetermined operations may stay out of the order: the search ends when all answered operations are in it. In a
 *    plain register an undetermined write whose value was never read is removed at the start. Every valid order stays
 *    valid without it, because no read follows it directly.
 *
 * verify_order() checks an order without using these rules, so a wrong rule cannot cause a wrong LINEAR_YES. To find a
 * wrong LINEAR_NO, search_test.c compares the verdicts with those of an exhaustive search. */
#include "search.h"

#include <assert.h>

#include "base/must.h"
#include "memo.h"

/* Flags of an operation in `search.trail`. */
#define LINEARIZED     0u          /* it is in the order */
#define WITHOUT_EFFECT 0x80000000u /* it was removed without taking effect */

/* A search state to which the search can return, to try another write. */
struct frame {
    size_t trail;             /* length of search->trail in this search state */
    struct model_state state; /* version and value of the register in this search state */
    /* candidates[at] to candidates[end - 1] are the writes that were not tried yet */
    size_t at, end;
};

struct search {
    struct model *m;
    struct model_state state; /* of the register, after the operations that are in the order */
    size_t answered_left;     /* number of answered operations that are not in the order yet */

    /* Linked list of the operations that are not in the order yet, by time: entry 0 is the head, 2i + 1 the call of
     * operation i, 2i + 2 its return. */
    uint32_t *next, *prev;
    /* for each operation: the value or version that the register must have before it, or NO_VALUE. Here and in the
     * arrays below, versions are counted from m->start.version. */
    uint64_t *needs;
    /* for each value or version: `readers` counts the answered operations in the list that need it, `writers` the
     * writes in the list that make it */
    uint32_t *readers, *writers;
    uint64_t value_count; /* number of values or versions */
    /* number of values that have readers and no writers */
    size_t unsatisfiable_count;
    /* For each version: a linked list of the undetermined operations that need it. They expire (can no longer take
     * effect) when a write replaces the version. `expiring_first` is indexed by version, `expiring_next` by operation.
     * MODEL_NONE ends a list. */
    uint32_t *expiring_first, *expiring_next;
    bool *lifted;           /* for each operation: true if it is not in the list */
    bool has_impossible_op; /* an answered operation needs a version that can never exist */

    /* the operations that lift() has taken out of the list, oldest first, each with a flag (LINEARIZED,
     * WITHOUT_EFFECT) */
    uint32_t *trail;
    size_t trail_len;
    struct fingerprint fingerprint; /* of the set of operations in the trail */
    struct frame *frames; /* `depth` frames: the search states on the way to the current one */
    size_t depth, frames_cap;
    uint32_t *candidates; /* a stack: the writes that may come next, frame after frame */
    size_t candidates_len, candidates_cap;
    size_t untried_candidates; /* number of untried candidates in all frames */
    /* Incremented by each collect_enabled(). This invalidates `identical_at` and `enabled_reads` without clearing them:
     * an element is valid only if its stamp in the matching *_generation array equals `generation`. */
    uint64_t generation;
    /* for each group of identical writes: the index in `candidates` of the write that is tried, and its stamp */
    size_t *identical_at;
    uint64_t *identical_generation;
    /* for each value: number of enabled reads (those that may come next in the order) that need it, and its stamp */
    uint32_t *enabled_reads;
    uint64_t *enabled_reads_generation;
    struct memo memo;
    uint64_t search_states; /* number of visited search states */
};

#define NO_VALUE UINT64_MAX

/* In the list, entry 2i + 1 is the call of operation i, and entry 2i + 2 is its return. */
static bool is_call(uint32_t entry)
{
    return entry % 2 == 1;
}
static uint32_t op_of(uint32_t entry)
{
    return (entry - 1) / 2;
}
static bool is_answered(const struct model_op *op)
{
    return op->ret != MODEL_NEVER;
}
/* True if `needs`, `readers` and `writers` are about values. For MODEL_VERSIONED they are about versions, and for
 * MODEL_APPEND no operation has needs. */
static bool tracks_values(const struct search *s)
{
    return s->m->family == MODEL_PLAIN || s->m->family == MODEL_SWAP;
}

/* ---- The list ------------------------------------------------------------------------------ */

static void unlink_entry(struct search *s, uint32_t entry)
{
    s->next[s->prev[entry]] = s->next[entry];
    s->prev[s->next[entry]] = s->prev[entry];
}

/* Undoes unlink_entry(), which leaves the entry's own `next` and `prev` intact. So entries must be relinked in the
 * reverse order of their removal. */
static void relink_entry(struct search *s, uint32_t entry)
{
    s->next[s->prev[entry]] = entry;
    s->prev[s->next[entry]] = entry;
}

struct event {
    uint64_t time;
    uint32_t entry;
};

/* At equal times calls come before returns, so that these operations count as concurrent. */
static int by_time(const void *one, const void *other)
{
    const struct event *x = one, *y = other;
    if (x->time != y->time)
        return x->time < y->time ? -1 : 1;
    if (is_call(x->entry) != is_call(y->entry))
        return is_call(x->entry) ? -1 : 1;
    return x->entry < y->entry ? -1 : 1;
}

/* Fills `events` with the calls and returns of all operations that are not lifted, sorted by time. Returns their
 * number. */
static size_t list_events(struct search *s, struct event *events)
{
    size_t count = 0;
    for (uint32_t i = 0; i < s->m->count; i++) {
        const struct model_op *op = &s->m->ops[i];
        if (s->lifted[i])
            continue;
        events[count++] = (struct event){ op->call, 2 * i + 1 };
        if (is_answered(op))
            events[count++] = (struct event){ op->ret, 2 * i + 2 };
    }
    qsort(events, count, sizeof *events, by_time);
    return count;
}

/* Fills the list at the start of the search. */
static void make_list(struct search *s)
{
    struct event *events = must_calloc(2 * s->m->count, sizeof *events);
    size_t count = list_events(s, events);
    uint32_t last = 0;
    for (size_t i = 0; i < count; i++) {
        s->next[last] = events[i].entry;
        s->prev[events[i].entry] = last;
        last = events[i].entry;
    }
    s->next[last] = 0;
    s->prev[0] = last;
    free(events);
}

/* ---- Needed values and versions ------------------------------------------------------------ */

static bool is_unsatisfiable(const struct search *s, uint64_t value)
{
    return s->readers[value] > 0 && s->writers[value] == 0;
}

/* Updates the counters when operation `i` enters (`by` is 1) or leaves (-1) the list. */
static void count_op(struct search *s, uint32_t i, int by)
{
    const struct model_op *op = &s->m->ops[i];
    uint64_t needs = is_answered(op) ? s->needs[i] : NO_VALUE;
    uint32_t makes = tracks_values(s) ? model_written_value(s->m, op) : MODEL_NONE;
    if (needs != NO_VALUE) {
        s->unsatisfiable_count -= is_unsatisfiable(s, needs);
        s->readers[needs] += (uint32_t)by;
        s->unsatisfiable_count += is_unsatisfiable(s, needs);
    }
    if (makes != MODEL_NONE) {
        s->unsatisfiable_count -= is_unsatisfiable(s, makes);
        s->writers[makes] += (uint32_t)by;
        s->unsatisfiable_count += is_unsatisfiable(s, makes);
    }
    if (is_answered(op))
        s->answered_left += (size_t)by;
}

/* Finds the value or version that each operation needs to take effect. An undetermined operation is left out of the
 * list if it needs a version that can never exist. */
static void find_needs(struct search *s)
{
    for (uint32_t i = 0; i < s->m->count; i++) {
        const struct model_op *op = &s->m->ops[i];
        uint64_t needs;
        s->needs[i] = NO_VALUE;
        if (!model_required_state(s->m, op, &needs))
            continue;
        if (s->m->family == MODEL_VERSIONED)
            needs -= s->m->start.version;
        if (needs < s->value_count)
            s->needs[i] = needs;
        else if (is_answered(op))
            s->has_impossible_op = true;
        else /* it has no answer, and needs a state that never exists: leave it out of the search */
            s->lifted[i] = true;
    }
}

/* Versioned registers only: fills `writers`, `expiring_first` and `expiring_next`. */
static void init_versions(struct search *s)
{
    if (s->m->family != MODEL_VERSIONED)
        return;
    for (uint64_t v = 0; v < s->value_count; v++) {
        s->expiring_first[v] = MODEL_NONE;
        s->writers[v] = 1; /* exactly one write makes each version */
    }
    for (uint32_t i = 0; i < s->m->count; i++)
        if (s->needs[i] != NO_VALUE && !is_answered(&s->m->ops[i])) {
            s->expiring_next[i] = s->expiring_first[s->needs[i]];
            s->expiring_first[s->needs[i]] = i;
        }
}

/* Rule 5 (at the top of this file): before the search, removes undetermined reads. In a plain register it also removes
 * undetermined writes whose value was never read. No valid order needs these operations. */
static void remove_irrelevant(struct search *s)
{
    for (uint32_t i = 0; i < s->m->count; i++) {
        const struct model_op *op = &s->m->ops[i];
        bool unseen =
            s->m->family == MODEL_PLAIN && !model_is_read(op) && s->readers[op->value] == 0;
        if (!is_answered(op) && (model_is_read(op) || unseen) && !s->lifted[i]) {
            count_op(s, i, -1);
            s->lifted[i] = true;
        }
    }
}

/* ---- Lifting and backtracking -------------------------------------------------------------- */

/* Takes the call (entry 2i + 1) of operation `i` out of the list, and its return (2i + 2) if it is answered. Appends
 * the operation to the trail, the undo log for backtrack(). `how` is LINEARIZED or WITHOUT_EFFECT. */
static void lift(struct search *s, uint32_t i, uint32_t how)
{
    unlink_entry(s, 2 * i + 1);
    if (is_answered(&s->m->ops[i]))
        unlink_entry(s, 2 * i + 2);
    count_op(s, i, -1);
    s->lifted[i] = true;
    s->fingerprint = fingerprint_xor(s->fingerprint, fingerprint_of(i, 0));
    s->trail[s->trail_len++] = i | how;
}

/* Puts the last operations of the trail back into the list, until the trail has the length `trail`. Sets the state of
 * the register to `state`, which it had at that length. */
static void backtrack(struct search *s, size_t trail, struct model_state state)
{
    while (s->trail_len > trail) {
        uint32_t i = s->trail[--s->trail_len] & ~WITHOUT_EFFECT;
        if (is_answered(&s->m->ops[i]))
            relink_entry(s, 2 * i + 2);
        relink_entry(s, 2 * i + 1);
        count_op(s, i, 1);
        s->lifted[i] = false;
        s->fingerprint = fingerprint_xor(s->fingerprint, fingerprint_of(i, 0));
    }
    s->state = state;
}

/* Rule 1 (at the top of this file): appends to the order each read that may come next and whose result fits the current
 * state. */
static void take_reads(struct search *s)
{
    for (uint32_t entry = s->next[0], following; is_call(entry); entry = following) {
        uint32_t i = op_of(entry);
        const struct model_op *op = &s->m->ops[i];
        bool accepted = model_is_read(op) && model_accepts(s->m, op, s->state);
        if (accepted)
            lift(s, i, LINEARIZED);
        following = s->next[entry]; /* a lifted entry keeps its `next` */
        if (accepted && following == entry + 1 && s->lifted[i])
            following = s->next[following]; /* skip its own return, which was lifted too */
    }
}

/* Rule 4 (at the top of this file) for versions: a write has just replaced `version`. Returns false if an answered
 * operation still needs this version. Otherwise lifts the undetermined operations that need it. */
static bool expire_version(struct search *s, uint64_t version)
{
    if (s->readers[version] > 0)
        return false;
    for (uint32_t i = s->expiring_first[version]; i != MODEL_NONE; i = s->expiring_next[i])
        if (!s->lifted[i])
            lift(s, i, WITHOUT_EFFECT);
    return true;
}

/* Rule 4 (at the top of this file) for values: returns false if a remaining answered operation needs a value that no
 * remaining write makes. It does not help that the register has this value now: take_reads() has already taken every
 * read that may come next, so a write comes next and replaces the value. Exception: in a register with swaps the
 * current value may still be needed, because the next write may be a swap that expects it. */
static bool is_feasible(const struct search *s)
{
    if (!tracks_values(s))
        return true;
    bool may_need_current = s->m->family == MODEL_SWAP && is_unsatisfiable(s, s->state.value);
    return s->unsatisfiable_count == (may_need_current ? 1 : 0);
}

/* Puts write `i` into the order, and after it all reads that are then accepted. Returns false if the search state is
 * infeasible. backtrack() undoes these steps. */
static bool take_write(struct search *s, uint32_t i)
{
    uint64_t version = s->state.version - s->m->start.version;
    s->state = model_apply(s->m, &s->m->ops[i], s->state);
    lift(s, i, LINEARIZED);
    if (s->m->family == MODEL_VERSIONED && !expire_version(s, version))
        return false;
    take_reads(s);
    return is_feasible(s);
}

/* ---- Choosing the next write --------------------------------------------------------------- */

static void add_candidate(struct search *s, uint32_t i)
{
    must_grow(s->candidates, s->candidates_cap, s->candidates_len + 1);
    s->candidates[s->candidates_len++] = i;
}

/* Adds an enabled write to the candidates. Of identical writes only the first to return is a candidate (rule 2 at the
 * top of this file). */
static void add_write_candidate(struct search *s, uint32_t i)
{
    const struct model_op *ops = s->m->ops;
    uint32_t first_identical = ops[i].first_identical;
    if (s->identical_generation[first_identical] != s->generation) {
        s->identical_generation[first_identical] = s->generation;
        s->identical_at[first_identical] = s->candidates_len;
        add_candidate(s, i);
    } else if (ops[i].ret < ops[s->candidates[s->identical_at[first_identical]]].ret) {
        s->candidates[s->identical_at[first_identical]] = i;
    }
}

/* Counts an enabled read among those that need its value. Only rule 3 uses these numbers, and only for plain
 * registers. */
static void count_enabled_read(struct search *s, uint32_t i)
{
    if (s->m->family != MODEL_PLAIN)
        return;
    uint64_t value = s->needs[i];
    if (s->enabled_reads_generation[value] != s->generation) {
        s->enabled_reads_generation[value] = s->generation;
        s->enabled_reads[value] = 0;
    }
    s->enabled_reads[value]++;
}

/* Adds to the candidates every enabled write that the register accepts, and counts the enabled reads. An operation is
 * enabled if it was called before the first return in the list. Returns the list entry of this return, or 0 if there is
 * none. */
static uint32_t collect_enabled(struct search *s)
{
    uint32_t entry = s->next[0];
    s->generation++;
    for (; is_call(entry); entry = s->next[entry]) {
        uint32_t i = op_of(entry);
        const struct model_op *op = &s->m->ops[i];
        if (model_is_read(op))
            count_enabled_read(s, i);
        else if (model_accepts(s->m, op, s->state))
            add_write_candidate(s, i);
    }
    return entry;
}

/* Returns true if rule 3 (at the top of this file) forces write `i`: all reads of its value can follow it directly.
 * `first_return` is the list entry of the earliest remaining return, or 0 if there is none. */
static bool is_forced(struct search *s, uint32_t i, uint32_t first_return)
{
    uint64_t value = s->m->ops[i].value;
    uint32_t enabled_reads =
        s->enabled_reads_generation[value] == s->generation ? s->enabled_reads[value] : 0;
    if (s->readers[value] == enabled_reads)
        return true;
    /* Some reads of the value are not enabled: they were called after `first_return`. They can become enabled only if
     * this return leaves the list, so it must belong to write `i` or to a read of its value. */
    uint32_t first = op_of(first_return);
    if (first_return == 0 || (first != i && s->needs[first] != value))
        return false;
    /* Takes the write and its reads on trial, to see whether a read of the value is left. */
    size_t trail = s->trail_len;
    struct model_state state = s->state;
    take_write(s, i);
    bool forced = s->readers[value] == 0;
    backtrack(s, trail, state);
    return forced;
}

/* Applies rule 3 to the candidates from index `from` on. If one of them is forced, keeps only this one. Otherwise drops
 * those that cannot come next. */
static void prune_candidates(struct search *s, size_t from, uint32_t first_return)
{
    size_t kept = from;
    for (size_t c = from; c < s->candidates_len; c++) {
        uint32_t i = s->candidates[c];
        if (is_forced(s, i, first_return)) {
            s->candidates[from] = i;
            s->candidates_len = from + 1;
            return;
        }
        /* Not all reads of its value can follow this write directly. So it can come next only if another write makes
         * the value again for the other reads. */
        if (s->writers[s->m->ops[i].value] > 1)
            s->candidates[kept++] = i;
    }
    s->candidates_len = kept;
}

/* Sorts the candidates from index `from` on by the time of their return. Most writes took effect in this order, so the
 * search seldom has to backtrack. */
static void sort_candidates(struct search *s, size_t from)
{
    const struct model_op *ops = s->m->ops;
    for (size_t c = from + 1; c < s->candidates_len; c++) {
        uint32_t i = s->candidates[c];
        size_t at = c;
        for (; at > from && ops[s->candidates[at - 1]].ret > ops[i].ret; at--)
            s->candidates[at] = s->candidates[at - 1];
        s->candidates[at] = i;
    }
}

/* Adds a frame for the current search state. Its candidates are the writes that may come next. */
static void push_frame(struct search *s)
{
    must_grow(s->frames, s->frames_cap, s->depth + 1);
    size_t from = s->candidates_len;
    uint32_t first_return = collect_enabled(s);
    if (s->m->family == MODEL_PLAIN)
        prune_candidates(s, from, first_return);
    sort_candidates(s, from);
    s->frames[s->depth++] = (struct frame){
        .trail = s->trail_len, .state = s->state, .at = from, .end = s->candidates_len
    };
    s->untried_candidates += s->candidates_len - from;
    s->search_states++;
}

/* Remembers the current search state. Returns false if it was visited before. While no frame has untried candidates,
 * nothing is stored: the search cannot backtrack, so it reaches no state again. */
static bool add_search_state(struct search *s)
{
    if (s->untried_candidates == 0)
        return true;
    /* lift() XORs in fingerprint_of(index of the operation, 0). So 1 is added to the value here: otherwise the state
     * could hash like an operation, and the two would cancel out. */
    return memo_add(&s->memo, fingerprint_xor(s->fingerprint, fingerprint_of(s->state.version,
                                                                             1 + s->state.value)));
}

static void pop_frame(struct search *s)
{
    s->depth--;
    s->candidates_len = s->depth > 0 ? s->frames[s->depth - 1].end : 0;
}

/* ---- Verification -------------------------------------------------------------------------- */

/* Asserts that the trail is a valid order: each answered operation is in it once, the register accepts each operation
 * in its place, and the order does not contradict the times of calls and returns. */
static void verify_order(struct search *s)
{
    struct model *m = s->m;
    struct model_state state = m->start;
    bool *in_order = must_calloc(m->count, sizeof *in_order);
    for (size_t at = 0; at < s->trail_len; at++) {
        uint32_t i = s->trail[at];
        if (i & WITHOUT_EFFECT)
            continue;
        const struct model_op *op = &m->ops[i];
        assert(!in_order[i] && model_accepts(m, op, state));
        in_order[i] = true;
        if (!model_is_read(op))
            state = model_apply(m, op, state);
    }
    for (uint32_t i = 0; i < m->count; i++)
        assert(in_order[i] || !is_answered(&m->ops[i]));
    /* earliest return of the operations that are later in the order */
    uint64_t earliest = MODEL_NEVER;
    for (size_t at = s->trail_len; at-- > 0;) {
        uint32_t i = s->trail[at];
        if (i & WITHOUT_EFFECT)
            continue;
        assert(m->ops[i].call <= earliest);
        if (m->ops[i].ret < earliest)
            earliest = m->ops[i].ret;
    }
    free(in_order);
}

/* ---- The search ---------------------------------------------------------------------------- */

static void search_begin(struct search *s, struct model *m)
{
    size_t n = m->count;
    *s = (struct search){ .m = m, .state = m->start };
    /* n writes make at most n versions after the first one */
    s->value_count = m->family == MODEL_VERSIONED ? n + 1 : m->values;
    s->next = must_calloc(2 * n + 1, sizeof *s->next);
    s->prev = must_calloc(2 * n + 1, sizeof *s->prev);
    s->needs = must_calloc(n, sizeof *s->needs);
    s->readers = must_calloc(s->value_count, sizeof *s->readers);
    s->writers = must_calloc(s->value_count, sizeof *s->writers);
    s->expiring_first = must_calloc(s->value_count, sizeof *s->expiring_first);
    s->expiring_next = must_calloc(n, sizeof *s->expiring_next);
    s->lifted = must_calloc(n, sizeof *s->lifted);
    s->trail = must_calloc(n, sizeof *s->trail);
    s->identical_generation = must_calloc(n, sizeof *s->identical_generation);
    s->identical_at = must_calloc(n, sizeof *s->identical_at);
    s->enabled_reads_generation = must_calloc(s->value_count, sizeof *s->enabled_reads_generation);
    s->enabled_reads = must_calloc(s->value_count, sizeof *s->enabled_reads);
    find_needs(s);
    init_versions(s);
    for (uint32_t i = 0; i < n; i++)
        if (!s->lifted[i])
            count_op(s, i, 1);
    remove_irrelevant(s);
    make_list(s);
}

static void search_end(struct search *s)
{
    void *all[] = { s->next,           s->prev,
                    s->needs,          s->readers,
                    s->writers,        s->expiring_next,
                    s->expiring_first, s->lifted,
                    s->trail,          s->identical_generation,
                    s->identical_at,   s->enabled_reads_generation,
                    s->enabled_reads,  s->frames,
                    s->candidates };
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        free(all[i]);
    memo_free(&s->memo);
}

/* Searches depth-first. Returns LINEAR_UNKNOWN if `max_states` search states are not enough. */
static enum linear_verdict search(struct search *s, uint64_t max_states)
{
    take_reads(s);
    if (s->has_impossible_op || !is_feasible(s))
        return LINEAR_NO;
    if (s->answered_left > 0)
        push_frame(s);
    while (s->answered_left > 0) {
        if (s->depth == 0)
            return LINEAR_NO;
        struct frame *top = &s->frames[s->depth - 1];
        backtrack(s, top->trail, top->state);
        if (top->at == top->end) {
            pop_frame(s);
            continue;
        }
        s->untried_candidates--;
        /* no frame is needed if the new search state is infeasible, complete, or was visited before */
        if (!take_write(s, s->candidates[top->at++]) || s->answered_left == 0 ||
            !add_search_state(s))
            continue;
        if (s->search_states >= max_states)
            return LINEAR_UNKNOWN;
        push_frame(s);
    }
    return LINEAR_YES;
}

struct search_result search_run(struct model *m, uint64_t budget)
{
    struct search s;
    search_begin(&s, m);
    uint64_t max_states = budget < UINT64_MAX - m->count ? budget + m->count : UINT64_MAX;
    enum linear_verdict verdict = search(&s, max_states);
    if (verdict == LINEAR_YES)
        verify_order(&s);
    struct search_result ret = { verdict, s.search_states };
    search_end(&s);
    return ret;
}
