/* Checks a new merge function: looks for values for which the order or the repetition of merges changes the result.
 * Makes such a counterexample as short as possible, and reports it.
 *
 * The values come from a pool. It has the function's examples, typical values and generated ones, all in normal form
 * (merge(x, x)), and results of merges. The laws in merge.h are checked for random triples from the pool. */
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "base/prng.h"
#include "base/quoted.h"
#include "merge.h"

enum {
    POOL = 200, /* size of check.pool */
    /* the pool is filled with generated values up to this number, and then with results of merges */
    GENERATED = 150,
    VALUE_MAX = 1 << 20, /* bytes of a value in the pool: no store accepts a larger one */
    TRIPLES = 1500,      /* triples of values from the pool that are checked */
    SHRINK_CALLS = 3000, /* limit of the calls of try_value() for one counterexample */
    /* a message shows at most this many bytes of a value or an error, because clients get only 500 bytes in all */
    VALUE_SHOWN = 32,
    ERROR_SHOWN = 120,
};
/* Lua instructions for all calls of the merge function during one check: about a second. Shrinking a counterexample may
 * take as many again. */
#define INSTRUCTIONS_MAX UINT64_C(150000000)

struct check {
    struct script_merge *m;
    /* the same function in another Lua state: its results must be the same, although it has seen fewer calls */
    struct script_merge *other;
    struct prng prng;
    struct buf pool[POOL];
    size_t count;
    unsigned refused; /* number of values that add_to_pool() has refused */
};

/* The result of one side of a law, for example of merge(a, b) in merge(a, b) == merge(b, a). */
struct side {
    struct buf value; /* the result; if `failed`, the text of the error */
    bool failed;
};

/* ---- Laws --------------------------------------------------------------------------------- */

/* Sets `ret` to merge(a, b), or to the text of the error. */
static void merge(struct script_merge *m, struct bytes a, struct bytes b, struct side *ret)
{
    struct err e = { 0 };
    buf_clear(&ret->value);
    ret->failed = script_merge_values(m, a, b, &ret->value, &e) != ERR_OK;
    if (ret->failed)
        must_append(&ret->value, BYTES(e.msg));
}

/* Sets `ret` to merge(merge(a, b), c) if `left_first`, else to merge(a, merge(b, c)). If the inner merge fails, its
 * error is the result. */
static void merge_three(struct script_merge *m, bool left_first, struct bytes a, struct bytes b,
                        struct bytes c, struct side *ret)
{
    struct side inner = { 0 };
    merge(m, left_first ? a : b, left_first ? b : c, &inner);
    if (inner.failed) {
        buf_free(&ret->value);
        *ret = inner;
        return;
    }
    struct bytes value = buf_bytes(&inner.value);
    merge(m, left_first ? value : a, left_first ? c : value, ret);
    buf_free(&inner.value);
}

/* Each of the next functions computes one side of an equation in `laws`. v[0], v[1] and v[2] are the values a, b and
 * c. */
static void merge_a_b(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge(c->m, v[0], v[1], ret);
}

static void deterministic_right(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge(c->other, v[0], v[1], ret);
}

static void idempotent_left(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge(c->m, v[0], v[0], ret);
}

static void idempotent_right(struct check *c, const struct bytes v[3], struct side *ret)
{
    (void)c;
    buf_clear(&ret->value);
    ret->failed = false;
    must_append(&ret->value, v[0]);
}

static void commutative_right(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge(c->m, v[1], v[0], ret);
}

static void associative_left(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge_three(c->m, /* left_first */ true, v[0], v[1], v[2], ret);
}

static void associative_right(struct check *c, const struct bytes v[3], struct side *ret)
{
    merge_three(c->m, /* left_first */ false, v[0], v[1], v[2], ret);
}

static const struct law {
    const char *broken;                 /* what is wrong if the sides differ */
    unsigned inputs;                    /* how many of the values a, b and c the law uses */
    const char *left_text, *right_text; /* right_text NULL: the right side is the value `a` */
    void (*left)(struct check *c, const struct bytes v[3], struct side *ret);
    void (*right)(struct check *c, const struct bytes v[3], struct side *ret);
} laws[] = {
    { "is not deterministic: two equal calls have different results", 2, "merge(a, b)",
      "merge(a, b) again", merge_a_b, deterministic_right },
    { "is not idempotent: a value that arrives twice changes the result", 1, "merge(a, a)", NULL,
      idempotent_left, idempotent_right },
    { "is not commutative: the order of two values changes the result", 2, "merge(a, b)",
      "merge(b, a)", merge_a_b, commutative_right },
    { "is not associative: the order of three values changes the result", 3,
      "merge(merge(a, b), c)", "merge(a, merge(b, c))", associative_left, associative_right },
};
enum { LAWS = sizeof laws / sizeof *laws };

/* Computes both sides of a law for the values `v`. Returns true if both succeed with equal results. */
static bool holds(struct check *c, const struct law *law, const struct bytes v[3],
                  struct side sides[2])
{
    law->left(c, v, &sides[0]);
    law->right(c, v, &sides[1]);
    return !sides[0].failed && !sides[1].failed &&
           bytes_equal(buf_bytes(&sides[0].value), buf_bytes(&sides[1].value));
}

/* ---- Values ------------------------------------------------------------------------------- */

static bool budget_is_used_up(const struct check *c)
{
    return script_merge_instructions(c->m) > INSTRUCTIONS_MAX;
}

/* Adds the normal form of `raw`, which is merge(raw, raw), to the pool if there is room. Returns false if this merge
 * fails, or its result is too large: a write of `raw` would be refused for the same reason. */
static bool add_to_pool(struct check *c, struct bytes raw)
{
    struct side normal = { 0 };
    if (c->count == POOL)
        return true;
    merge(c->m, raw, raw, &normal);
    if (normal.failed || normal.value.len > VALUE_MAX) {
        buf_free(&normal.value);
        c->refused++;
        return false;
    }
    c->pool[c->count++] = normal.value;
    return true;
}

static void append_text(struct buf *to, const char *text)
{
    must_append(to, BYTES(text));
}

static void append_number(struct check *c, struct buf *to)
{
    char text[32];
    /* shifted, so that small numbers are as likely as large ones */
    uint64_t n = prng_u64(&c->prng) >> prng_below(&c->prng, 64);
    snprintf(text, sizeof text, "%s%llu%s", prng_chance(&c->prng, 1, 4) ? "-" : "",
             (unsigned long long)n, prng_chance(&c->prng, 1, 4) ? ".5" : "");
    append_text(to, text);
}

static void append_word(struct check *c, struct buf *to)
{
    static const char *const words[] = { "a", "b", "c", "aa", "ab", "B", "x y", "0", "10", "9" };
    append_text(to, words[prng_below(&c->prng, sizeof words / sizeof *words)]);
}

/* Appends 1 to 4 words, numbers, or pairs such as "a=5", with the same separator between all of them. */
static void append_list(struct check *c, struct buf *to)
{
    static const char *const separators[] = { ",", ",", ";", "\n", " ", "|" };
    const char *separator = separators[prng_below(&c->prng, 6)];
    uint64_t kind = prng_below(&c->prng, 3); /* 0: words; 1: pairs; 2: numbers */
    for (uint64_t n = prng_range(&c->prng, 1, 4); n > 0; n--) {
        if (kind != 2)
            append_word(c, to);
        if (kind == 1)
            append_text(to, "=");
        if (kind != 0)
            append_number(c, to);
        if (n > 1)
            append_text(to, separator);
    }
}

static void append_random_bytes(struct check *c, struct buf *to)
{
    uint8_t random[12];
    prng_fill(&c->prng, random, sizeof random);
    must_append(to, bytes_from(random, prng_below(&c->prng, sizeof random + 1)));
}

/* Appends a random value of c->pool without some of its bytes. Then may append another one in the same way. */
static void append_changed_value(struct check *c, struct buf *to)
{
    if (c->count == 0)
        return;
    struct bytes original = buf_bytes(&c->pool[prng_below(&c->prng, c->count)]);
    size_t cut_begin = prng_below(&c->prng, original.len + 1),
           cut_end = prng_range(&c->prng, cut_begin, original.len);
    must_append(to, bytes_from(original.data, cut_begin));
    must_append(to, bytes_from(original.data + cut_end, original.len - cut_end));
    if (prng_chance(&c->prng, 1, 2))
        append_changed_value(c, to);
}

/* Sets `ret` to a random value of a random kind. */
static void generate(struct check *c, struct buf *ret)
{
    static void (*const kinds[])(struct check *, struct buf *) = {
        append_number,       append_word,          append_list,         append_list,
        append_random_bytes, append_changed_value, append_changed_value
    };
    buf_clear(ret);
    kinds[prng_below(&c->prng, sizeof kinds / sizeof *kinds)](c, ret);
}

/* Adds the examples in the function's file to the pool. Returns false if the function refuses one of them. */
static bool add_examples(struct check *c, struct err *e)
{
    struct bytes all = script_merge_examples(c->m), example;
    uint32_t len;
    for (unsigned i = 1;
         !budget_is_used_up(c) && take_u32(&all, &len) && take_bytes(&all, len, &example); i++)
        if (!add_to_pool(c, example)) {
            /* add_to_pool() has dropped the text of the error, so the merge is repeated */
            struct side normal = { 0 };
            merge(c->m, example, example, &normal);
            struct bytes why =
                normal.failed ? buf_bytes(&normal.value) : BYTES("the result has more than 1 MiB");
            err_set(e, ERR_FAILED_PRECONDITION, "the merge function refuses its example %u: %.*s",
                    i, (int)why.len, (const char *)why.data);
            buf_free(&normal.value);
            return false;
        }
    return true;
}

/* Fills the pool with typical values, generated ones, and results of merges. Stops early if the function is slow: each
 * call of an endless function takes 0.1 s, so all of them would take minutes, and other checks would have to wait. */
static void fill_pool(struct check *c)
{
    static const char *const edge_cases[] = { "",   "0",   "1",   "-1",  "-0",   "01",  "1.50",
                                              "9",  "10",  "a",   "b",   "b,a",  "a,a", ",",
                                              "a=", "a=1", "a=2", "{}",  "[]",   "nan", "true",
                                              " ",  "\n",  "1e3", "0x1", "a\nb", "b,,a" };
    struct buf value = { 0 };
    for (size_t i = 0; i < sizeof edge_cases / sizeof *edge_cases && !budget_is_used_up(c); i++)
        add_to_pool(c, BYTES(edge_cases[i]));
    add_to_pool(c, bytes_from("\0", 1));
    add_to_pool(c, BYTES("18446744073709551615"));
    add_to_pool(c, BYTES("18446744073709551616"));
    for (unsigned i = 0; i < 4 * GENERATED && c->count < GENERATED && !budget_is_used_up(c); i++) {
        generate(c, &value);
        add_to_pool(c, buf_bytes(&value));
    }
    buf_free(&value);
    for (unsigned i = 0; c->count > 0 && i < 2 * POOL && c->count < POOL && !budget_is_used_up(c);
         i++) {
        struct side merged = { 0 };
        merge(c->m, buf_bytes(&c->pool[prng_below(&c->prng, c->count)]),
              buf_bytes(&c->pool[prng_below(&c->prng, c->count)]), &merged);
        if (merged.failed || merged.value.len > VALUE_MAX)
            /* a failed merge is not reported here: check_pool() looks for such failures */
            buf_free(&merged.value);
        else
            c->pool[c->count++] = merged.value;
    }
}

/* ---- Smaller counterexamples -------------------------------------------------------------- */

struct counterexample {
    const struct law *law;
    struct buf values[3];
    unsigned calls_left; /* how many times try_value() may still be called for it */
};

static void borrow_values(const struct counterexample *x, struct bytes ret[3])
{
    for (unsigned i = 0; i < 3; i++)
        ret[i] = buf_bytes(&x->values[i]);
}

/* Orders bytes, so that the user gets a simple counterexample: digits come first, then lower-case letters, then all
 * other bytes. */
static int rank(uint8_t c)
{
    return c >= '0' && c <= '9' ? c : c >= 'a' && c <= 'z' ? c + 256 : c + 512;
}

/* Returns true if `a` is better for a counterexample than `b`: shorter, or equally long with simpler bytes. */
static bool is_smaller(struct bytes a, struct bytes b)
{
    if (a.len != b.len)
        return a.len < b.len;
    for (size_t i = 0; i < a.len; i++)
        if (a.data[i] != b.data[i])
            return rank(a.data[i]) < rank(b.data[i]);
    return false;
}

/* If the normal form of `raw` is smaller than value `i` and also breaks the law, replaces value `i` by it and returns
 * true. Otherwise returns false, also when the limit of calls or instructions is reached. */
static bool try_value(struct check *c, struct counterexample *x, unsigned i, struct bytes raw)
{
    struct side normal = { 0 }, sides[2] = { 0 };
    struct bytes v[3];
    bool better = false;
    if (x->calls_left == 0 || script_merge_instructions(c->m) > 2 * INSTRUCTIONS_MAX)
        return false;
    x->calls_left--;
    merge(c->m, raw, raw, &normal);
    borrow_values(x, v);
    if (!normal.failed && is_smaller(buf_bytes(&normal.value), v[i])) {
        v[i] = buf_bytes(&normal.value);
        better = !holds(c, x->law, v, sides);
    }
    if (better) {
        buf_free(&x->values[i]);
        x->values[i] = buf_take(&normal.value);
    }
    buf_free(&normal.value);
    buf_free(&sides[0].value);
    buf_free(&sides[1].value);
    return better;
}

/* Tries to remove `len` consecutive bytes from value `i`, so that the law stays broken. Returns true on success. */
static bool cut(struct check *c, struct counterexample *x, unsigned i, size_t len)
{
    struct buf shorter = { 0 };
    bool better = false;
    for (size_t at = 0; !better && at + len <= x->values[i].len; at += len) {
        struct bytes all = buf_bytes(&x->values[i]);
        buf_clear(&shorter);
        must_append(&shorter, bytes_from(all.data, at));
        must_append(&shorter, bytes_from(all.data + at + len, all.len - at - len));
        better = try_value(c, x, i, buf_bytes(&shorter));
    }
    buf_free(&shorter);
    return better;
}

/* Tries to replace one byte of value `i` by a simpler byte, so that the law stays broken. Returns true on success. */
static bool simplify(struct check *c, struct counterexample *x, unsigned i)
{
    static const char simple[] = "01a";
    struct buf other = { 0 };
    bool better = false;
    for (size_t at = 0; !better && at < x->values[i].len; at++)
        for (const char *s = simple; !better && *s != '\0'; s++) {
            buf_clear(&other);
            must_append(&other, buf_bytes(&x->values[i]));
            if (other.data[at] == (uint8_t)*s)
                break; /* the remaining bytes of `simple` are not simpler */
            other.data[at] = (uint8_t)*s;
            better = try_value(c, x, i, buf_bytes(&other));
        }
    buf_free(&other);
    return better;
}

/* Makes the values of a counterexample shorter and simpler, as long as that is possible. */
static void shrink(struct check *c, struct counterexample *x)
{
    bool better = true;
    while (better) {
        better = false;
        for (unsigned i = 0; i < x->law->inputs; i++) {
            for (size_t len = x->values[i].len; len > 0; len = len / 2)
                while (cut(c, x, i, len))
                    better = true;
            while (simplify(c, x, i))
                better = true;
        }
    }
}

/* ---- The report --------------------------------------------------------------------------- */

static void show_value(struct buf *to, const char *name, struct bytes v)
{
    char text[QUOTED_ROOM(VALUE_SHOWN)];
    must_printf(to, "\n  %s = %s", name, quoted_bytes(v, VALUE_SHOWN, text, sizeof text));
    if (v.len > VALUE_SHOWN)
        must_printf(to, " (%zu bytes)", v.len);
}

/* Shows a result, or the first line of an error. */
static void show_side(struct buf *to, const char *name, const struct side *side)
{
    struct bytes v = buf_bytes(&side->value);
    const uint8_t *newline = v.len > 0 ? memchr(v.data, '\n', v.len) : NULL;
    int len = (int)(newline != NULL ? (size_t)(newline - v.data) : v.len);
    if (!side->failed)
        show_value(to, name, v);
    else
        must_printf(to, "\n  %s fails: %.*s", name, len < ERROR_SHOWN ? len : ERROR_SHOWN,
                    (const char *)v.data);
}

/* Writes a description of the counterexample to `e`, and returns ERR_FAILED_PRECONDITION. */
static err_t report(struct check *c, const struct counterexample *x, struct err *e)
{
    static const char *const names[] = { "a", "b", "c" };
    struct side sides[2] = { 0 };
    struct bytes v[3];
    struct buf text = { 0 };
    borrow_values(x, v);
    (void)holds(c, x->law, v, sides);
    bool fails = sides[0].failed || sides[1].failed;
    for (unsigned i = 0; i < x->law->inputs; i++)
        show_value(&text, names[i], v[i]);
    show_side(&text, x->law->left_text, &sides[0]);
    if (x->law->right_text != NULL && !(sides[0].failed && sides[1].failed))
        show_side(&text, x->law->right_text, &sides[1]);
    err_set(e, ERR_FAILED_PRECONDITION, "the merge function %s%.*s",
            fails ? "fails to merge values that are each valid" : x->law->broken, (int)text.len,
            (const char *)text.data);
    buf_free(&text);
    buf_free(&sides[0].value);
    buf_free(&sides[1].value);
    return ERR_FAILED_PRECONDITION;
}

/* ---- The check ---------------------------------------------------------------------------- */

/* Reports that the values `v` break the law, after making them as short and simple as possible. */
static err_t shrink_and_report(struct check *c, const struct law *law, const struct bytes v[3],
                               struct err *e)
{
    struct counterexample x = { .law = law, .calls_left = SHRINK_CALLS };
    for (unsigned i = 0; i < 3; i++)

        must_append(&x.values[i], v[i]);
    shrink(c, &x);
    err_t rc = report(c, &x, e);
    for (unsigned i = 0; i < 3; i++)
        buf_free(&x.values[i]);
    return rc;
}

/* Checks all laws for one triple. */
static err_t check_triple(struct check *c, const struct bytes v[3], struct err *e)
{
    struct side sides[2] = { 0 };
    err_t rc = ERR_OK;
    for (size_t i = 0; i < LAWS && rc == ERR_OK; i++)
        if (!holds(c, &laws[i], v, sides))
            rc = shrink_and_report(c, &laws[i], v, e);
    buf_free(&sides[0].value);
    buf_free(&sides[1].value);
    return rc;
}

static err_t too_slow(struct err *e)
{
    return err_set(e, ERR_BUDGET,
                   "the merge function is too slow: the check takes more than %llu instructions, "
                   "although the values are short",
                   (unsigned long long)INSTRUCTIONS_MAX);
}

/* Checks the laws for random triples. If the function is slow, the check ends as soon as each value of the pool was in
 * a triple. ERR_BUDGET: it is too slow even for that. */
static err_t check_pool(struct check *c, struct err *e)
{
    if (c->count == 0 && budget_is_used_up(c))
        return too_slow(e);
    if (c->count == 0)
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "the merge function refuses all %u generated values, so it cannot be checked: "
            "add some values that it accepts: return { merge = ..., examples = { ... } }",
            c->refused);
    for (unsigned i = 0; i < TRIPLES; i++) {
        struct bytes v[3];
        /* v[0] goes through the whole pool once, and is random after that; v[1] and v[2] are always random */
        for (unsigned k = 0; k < 3; k++)
            v[k] = buf_bytes(&c->pool[i < c->count && k == 0 ? i : prng_below(&c->prng, c->count)]);
        err_t rc = check_triple(c, v, e);
        if (rc != ERR_OK)
            return rc;
        if (budget_is_used_up(c))
            return i + 1 >= c->count ? ERR_OK /* each value was checked */ : too_slow(e);
    }
    return ERR_OK;
}

err_t script_merge_check(struct bytes text, uint64_t seed, struct err *e)
{
    struct check *c = calloc(1, sizeof *c);
    if (c == NULL)
        return err_set(e, ERR_NOMEM, "no memory to check a merge function");
    prng_seed(&c->prng, seed);
    err_t rc = script_merge_open(text, /* account */ NULL, &c->m, e);
    if (rc == ERR_OK)
        rc = script_merge_open(text, /* account */ NULL, &c->other, e);
    if (rc == ERR_OK && !add_examples(c, e))
        rc = ERR_FAILED_PRECONDITION;
    if (rc == ERR_OK) {
        fill_pool(c);
        rc = check_pool(c, e);
    }
    for (size_t i = 0; i < c->count; i++)
        buf_free(&c->pool[i]);
    script_merge_close(c->other);
    script_merge_close(c->m);
    free(c);
    return rc;
}
