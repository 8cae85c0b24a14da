/* Tests the checker through its public functions: the test vectors of Porcupine, small and large histories, wrong
 * histories and their explanations. */
#include <jansson.h>

#include "testing/fixture.h"

enum { BIG_OPS = 100000, BIG_KEYS = 100, DEEP_OPS = 6000, DEEP_CLIENTS = 64 };

/* ---- Test vectors of Porcupine --------------------------------------------------------------- */

static char *text_of(json_t *value)
{
    return json_is_string(value) ? strdup(json_string_value(value))
                                 : json_dumps(value, JSON_ENCODE_ANY);
}

/* Adds an operation of porcupine_etcd.jsonl: [process, op, expect, value, result, start, end, status]. All operations
 * use the same register, and a "cas" compares values, so it becomes a HISTORY_SWAP. */
static void add_etcd(struct history *h, json_t *row)
{
    const char *op = json_string_value(json_array_get(row, 1));
    const char *status = json_string_value(json_array_get(row, 7));
    json_t *result = json_array_get(row, 4);
    char *wanted = text_of(json_array_get(row, 2)), *value = text_of(json_array_get(row, 3));
    char *saw = text_of(result);
    bool get = strcmp(op, "get") == 0, cas = strcmp(op, "cas") == 0;
    struct history_call call = { .client = (uint64_t)json_integer_value(json_array_get(row, 0)),
                                 .at = (uint64_t)json_integer_value(json_array_get(row, 5)),
                                 .kind = get   ? HISTORY_GET
                                         : cas ? HISTORY_SWAP
                                               : HISTORY_PUT,
                                 .key = BYTES("register") };
    if (!get)
        call.value = BYTES(value);
    if (cas)
        call.wanted = BYTES(wanted);
    struct history_answer answer = { .at = (uint64_t)json_integer_value(json_array_get(row, 6)),
                                     .outcome = HISTORY_OK };
    if (strcmp(status, "ok") != 0) {
        answer.outcome = strcmp(status, "fail") == 0 ? HISTORY_FAILED : HISTORY_UNDETERMINED;
    } else if (get) {
        answer.outcome = json_is_null(result) ? HISTORY_NOT_FOUND : HISTORY_OK;
        answer.has_value = !json_is_null(result);
        answer.value = BYTES(saw);
    } else if (cas && !json_is_true(result)) {
        answer.outcome = HISTORY_CONFLICT;
    }
    history_add(h, &call, &answer);
    free(wanted), free(value), free(saw);
}

/* Adds an operation of porcupine_kv.jsonl: [process, key, op, value, result, start, end, status]. */
static void add_kv(struct history *h, json_t *row)
{
    const char *op = json_string_value(json_array_get(row, 2));
    const char *saw = json_string_value(json_array_get(row, 4));
    const char *value = json_string_value(json_array_get(row, 3));
    CHECK_STR(json_string_value(json_array_get(row, 7)), "ok");
    struct history_call call = { .client = (uint64_t)json_integer_value(json_array_get(row, 0)),
                                 .at = (uint64_t)json_integer_value(json_array_get(row, 5)),
                                 .kind = strcmp(op, "get") == 0   ? HISTORY_GET
                                         : strcmp(op, "put") == 0 ? HISTORY_PUT
                                                                  : HISTORY_APPEND,
                                 .key = BYTES(json_string_value(json_array_get(row, 1))),
                                 .value = BYTES(value != NULL ? value : "") };
    struct history_answer answer = { .at = (uint64_t)json_integer_value(json_array_get(row, 6)),
                                     .outcome = HISTORY_OK };
    if (call.kind == HISTORY_GET && saw == NULL)
        answer.outcome = HISTORY_NOT_FOUND;
    if (call.kind == HISTORY_GET && saw != NULL)
        answer.has_value = true, answer.value = BYTES(saw);
    history_add(h, &call, &answer);
}

/* Checks one vector: an object with `name`, `linearizable` and `ops`. `add` adds one of the operations to a history. */
static void check_vector(json_t *row, void (*add)(struct history *h, json_t *row))
{
    struct history *h = history_new();
    size_t i;
    json_t *op;
    json_array_foreach(json_object_get(row, "ops"), i, op) add(h, op);
    struct linear_report report;
    struct linear_options options = { .explanations = SIZE_MAX };
    enum linear_verdict have = linear_check(h, &options, &report);
    bool want = json_is_true(json_object_get(row, "linearizable"));
    if (have != (want ? LINEAR_YES : LINEAR_NO))
        fail_msg("%s: %s", json_string_value(json_object_get(row, "name")),
                 linear_verdict_name(have));
    linear_report_free(&report);
    history_free(h);
}

/* Checks all vectors of the file `name`. Their number must be `want`. */
static void check_vectors(const char *name, size_t want,
                          void (*add)(struct history *h, json_t *row))
{
    char path[512];
    snprintf(path, sizeof path, "%s/vectors/%s", test_shared(), name);
    FILE *file = fopen(path, "r");
    CHECK(file != NULL);
    size_t count = 0;
    for (json_t *row; (row = json_loadf(file, JSON_DISABLE_EOF_CHECK, NULL)) != NULL; count++) {
        check_vector(row, add);
        json_decref(row);
    }
    fclose(file);
    CHECK_EQ(count, want);
}

TEST(linear_agrees_with_the_etcd_vectors)
{
    check_vectors("porcupine_etcd.jsonl", 102, add_etcd);
}
TEST(linear_agrees_with_the_key_value_vectors)
{
    check_vectors("porcupine_kv.jsonl", 4, add_kv);
}

/* ---- Small histories ----------------------------------------------------------------------- */

static enum linear_verdict verdict_of(const struct history *h, struct linear_report *report)
{
    return linear_check(h, &(struct linear_options){ .explanations = SIZE_MAX }, report);
}

/* One operation: arguments, call, return, answer. */
struct row {
    enum history_kind kind;
    uint64_t expected;
    const char *value;
    uint64_t call, ret; /* ret 0: it never returns */
    enum history_outcome outcome;
    uint64_t version;
    const char *saw;
};

/* In `row.expected`, ANY means a cas_delete without a condition. In `row.version`, it means an answer without a
 * version. */
#define ANY UINT64_MAX

static struct history *history_of(const struct row *rows, size_t count)
{
    struct history *h = history_new();
    for (size_t i = 0; i < count; i++) {
        const struct row *r = &rows[i];
        bool conditional = r->kind == HISTORY_CAS_DELETE && r->expected != ANY;
        struct history_call call = { .client = i,
                                     .at = r->call,
                                     .kind = r->kind,
                                     .key = BYTES("k"),
                                     .value = BYTES(r->value != NULL ? r->value : ""),
                                     .expected = r->expected != ANY ? r->expected : 0,
                                     .conditional = conditional };
        /* only answers to versioned operations have a version; in other rows `version` means nothing */
        bool may_have_version = r->kind >= HISTORY_CAS && r->outcome >= HISTORY_OK;
        struct history_answer answer = { .at = r->ret,
                                         .outcome = r->outcome,
                                         .has_value = r->saw != NULL,
                                         .value = BYTES(r->saw != NULL ? r->saw : ""),
                                         .has_version = may_have_version && r->version != ANY,
                                         .version = r->version };
        history_add(h, &call, r->ret != 0 ? &answer : NULL);
    }
    return h;
}

static void check_rows(const struct row *rows, size_t count, enum linear_verdict want)
{
    struct history *h = history_of(rows, count);
    struct linear_report report;
    enum linear_verdict have = verdict_of(h, &report);
    if (have != want)
        print_message("%.*s", (int)report.registers[0].why.len,
                      (char *)report.registers[0].why.data);
    CHECK_EQ(have, want);
    linear_report_free(&report);
    history_free(h);
}

#define CHECK_ROWS(want, ...)                                                                      \
    check_rows((const struct row[]){ __VA_ARGS__ },                                                \
               sizeof((const struct row[]){ __VA_ARGS__ }) / sizeof(struct row), want)

/* Initializers of `struct row`. Their parameters:
 * - `call` or `c`: time of the call
 * - `ret` or `r`: time of the return
 * - `e`: expected version
 * - `v`, `saw`: version and value in the answer */
#define PUT(value, call, ret)                                                                      \
    {                                                                                              \
        HISTORY_PUT, 0, value, call, ret, HISTORY_OK, 0, NULL                                      \
    }
#define DELETE(call, ret)                                                                          \
    {                                                                                              \
        HISTORY_DELETE, 0, NULL, call, ret, HISTORY_OK, 0, NULL                                    \
    }
#define GET(saw, call, ret)                                                                        \
    {                                                                                              \
        HISTORY_GET, 0, NULL, call, ret, HISTORY_OK, 0, saw                                        \
    }
#define GET_ABSENT(call, ret)                                                                      \
    {                                                                                              \
        HISTORY_GET, 0, NULL, call, ret, HISTORY_NOT_FOUND, 0, NULL                                \
    }
#define CAS(e, value, c, r, v)                                                                     \
    {                                                                                              \
        HISTORY_CAS, e, value, c, r, HISTORY_OK, v, NULL                                           \
    }
#define CAS_CONFLICT(e, value, c, r, v)                                                            \
    {                                                                                              \
        HISTORY_CAS, e, value, c, r, HISTORY_CONFLICT, v, NULL                                     \
    }
#define CAS_DELETE(e, c, r, v)                                                                     \
    {                                                                                              \
        HISTORY_CAS_DELETE, e, NULL, c, r, HISTORY_OK, v, NULL                                     \
    }
#define CAS_DELETE_ABSENT(e, c, r, v)                                                              \
    {                                                                                              \
        HISTORY_CAS_DELETE, e, NULL, c, r, HISTORY_NOT_FOUND, v, NULL                              \
    }
#define CAS_GET(saw, c, r, v)                                                                      \
    {                                                                                              \
        HISTORY_CAS_GET, 0, NULL, c, r, HISTORY_OK, v, saw                                         \
    }
#define CAS_GET_ABSENT(c, r, v)                                                                    \
    {                                                                                              \
        HISTORY_CAS_GET, 0, NULL, c, r, HISTORY_NOT_FOUND, v, NULL                                 \
    }
#define UNANSWERED(kind, e, value, c)                                                              \
    {                                                                                              \
        kind, e, value, c, 0, HISTORY_PENDING, 0, NULL                                             \
    }

TEST(linear_reads_see_the_last_write_in_some_order)
{
    CHECK_ROWS(LINEAR_YES, GET_ABSENT(1, 2));
    CHECK_ROWS(LINEAR_NO, GET("a", 1, 2)); /* a value that was never written */
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), GET("a", 3, 4));
    CHECK_ROWS(LINEAR_NO, PUT("a", 1, 2), GET_ABSENT(3, 4)); /* a lost write */
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 3), GET_ABSENT(2, 4));
    /* operations are concurrent if one returns at the time at which the other is called */
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), GET_ABSENT(2, 4));
    CHECK_ROWS(LINEAR_NO, PUT("a", 1, 2), PUT("b", 3, 4), GET("a", 5, 6)); /* stale */
    /* the new value is not yet visible */
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), PUT("b", 3, 6), GET("a", 4, 5));
    /* a read from the future */
    CHECK_ROWS(LINEAR_NO, GET("a", 1, 2), PUT("a", 3, 4));
    /* absent again without a delete */
    CHECK_ROWS(LINEAR_NO, PUT("a", 1, 9), GET("a", 2, 3), GET_ABSENT(4, 5));
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 9), DELETE(1, 9), GET("a", 2, 3), GET_ABSENT(4, 5));
    CHECK_ROWS(LINEAR_NO, PUT("a", 1, 9), DELETE(1, 9), GET("a", 2, 3), GET_ABSENT(4, 5),
               GET("a", 6, 7));
    CHECK_ROWS(LINEAR_YES, PUT("", 1, 2), GET("", 3, 4)); /* an empty value is not an absent one */
    CHECK_ROWS(LINEAR_NO, PUT("", 1, 2), GET_ABSENT(3, 4));
}

TEST(linear_undetermined_writes_take_effect_at_most_once)
{
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), UNANSWERED(HISTORY_PUT, 0, "b", 3), GET("a", 90, 91));
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), UNANSWERED(HISTORY_PUT, 0, "b", 3), GET("a", 90, 91),
               GET("b", 92, 93));
    /* a write cannot take effect before its call */
    CHECK_ROWS(LINEAR_NO, UNANSWERED(HISTORY_PUT, 0, "b", 3), GET("b", 1, 2));
    CHECK_ROWS(LINEAR_NO, UNANSWERED(HISTORY_PUT, 0, "b", 3), GET("b", 4, 5), PUT("a", 6, 7),
               GET("b", 8, 9)); /* `b` takes effect only once */
    CHECK_ROWS(LINEAR_NO, PUT("a", 1, 2), UNANSWERED(HISTORY_DELETE, 0, NULL, 3), GET_ABSENT(4, 5),
               GET("a", 6, 7));
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), UNANSWERED(HISTORY_DELETE, 0, NULL, 3), PUT("c", 6, 7),
               GET("c", 8, 9), GET_ABSENT(10, 11));
    const struct row failed[] = { { HISTORY_PUT, 0, "a", 1, 2, HISTORY_FAILED, 0, NULL },
                                  GET("a", 3, 4) };
    check_rows(failed, 2, LINEAR_NO); /* a failed write never happens */
}

/* Expected version 0 means an absent key, a delete creates a new version, and versions never repeat.
 * Arguments: CAS(expected version, value, call time, return time, version in the answer). */
TEST(linear_versions_continue_after_a_delete)
{
    CHECK_ROWS(LINEAR_YES, CAS_GET_ABSENT(1, 2, 0), CAS(0, "a", 3, 4, 1), CAS_DELETE(1, 5, 6, 2),
               CAS_GET_ABSENT(7, 8, 2), CAS(0, "b", 9, 10, 3), CAS_GET("b", 11, 12, 3));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_DELETE(1, 5, 6, 2), CAS(0, "b", 9, 10, 1));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_DELETE(1, 5, 6, 2), CAS(2, "b", 9, 10, 3));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_DELETE(ANY, 5, 6, 2), CAS_GET_ABSENT(7, 8, 0));
    CHECK_ROWS(LINEAR_YES, CAS(0, "a", 3, 4, 1), CAS_DELETE(ANY, 5, 6, 2),
               CAS_DELETE_ABSENT(ANY, 7, 8, 2), CAS_DELETE_ABSENT(1, 9, 10, 2));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_DELETE_ABSENT(ANY, 7, 8, 1));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_GET("a", 5, 6, 2));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 1), CAS_GET("b", 5, 6, 1));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 3, 4, 0));
}

/* Only one of two operations that expect the same version succeeds. A conflict returns the current version.
 * Arguments: CAS(expected version, value, call time, return time, version in the answer). */
TEST(linear_cas_succeeds_once_per_version)
{
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 9, 1), CAS(0, "b", 1, 9, 1)); /* both succeed */
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 9, ANY), CAS(0, "b", 1, 9, ANY));
    CHECK_ROWS(LINEAR_YES, CAS(0, "a", 1, 9, 1), CAS_CONFLICT(0, "b", 1, 9, 1));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 9, 1), CAS_CONFLICT(0, "b", 1, 9, 2));
    /* the second cas should have succeeded */
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 2, 1), CAS_CONFLICT(1, "b", 3, 4, 1));
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 2, 1), CAS_CONFLICT(1, "b", 3, 4, ANY));
    CHECK_ROWS(LINEAR_YES, CAS(0, "a", 1, 2, 1), UNANSWERED(HISTORY_CAS, 1, "b", 3),
               CAS_CONFLICT(1, "c", 4, 5, 2));
    CHECK_ROWS(LINEAR_YES, UNANSWERED(HISTORY_CAS, 0, "b", 1), CAS_GET("b", 4, 5, 1));
    CHECK_ROWS(LINEAR_NO, UNANSWERED(HISTORY_CAS, 0, "b", 1), CAS_GET("b", 4, 5, 2));
    CHECK_ROWS(LINEAR_NO, UNANSWERED(HISTORY_CAS, 0, "b", 6), CAS_GET("b", 4, 5, 1));
    CHECK_ROWS(LINEAR_YES, CAS(0, "a", 1, 2, 1), UNANSWERED(HISTORY_CAS_DELETE, ANY, NULL, 3),
               CAS(0, "b", 4, 5, 3)); /* the unanswered delete took effect */
    CHECK_ROWS(LINEAR_NO, CAS(0, "a", 1, 2, 1), UNANSWERED(HISTORY_CAS_DELETE, ANY, NULL, 3),
               CAS(0, "b", 4, 5, 2));
}

TEST(linear_raw_and_versioned_keys_are_two_registers)
{
    CHECK_ROWS(LINEAR_YES, PUT("a", 1, 2), CAS_GET_ABSENT(3, 4, 0), CAS(0, "b", 5, 6, 1),
               GET("a", 7, 8));
}

/* ---- Many and large histories -------------------------------------------------------------- */

/* Checks that the checker finds the history of a correct register linearizable, and visits on average at most
 * `max_states_per_op` search states for each operation. */
static void check_accepted(const struct fixture_plan *plan, uint64_t max_states_per_op)
{
    struct fixture f;
    struct linear_report report;
    fixture_run(&f, plan);
    struct history *h = fixture_history(&f);
    enum linear_verdict verdict = verdict_of(h, &report);
    uint64_t search_states = 0;
    for (size_t i = 0; i < report.count; i++) {
        search_states += report.registers[i].search_states;
        if (report.registers[i].verdict == LINEAR_NO)
            print_message("%.*s", (int)report.registers[i].why.len,
                          (char *)report.registers[i].why.data);
    }
    CHECK_EQ(verdict, LINEAR_YES);
    CHECK(search_states <= max_states_per_op * plan->ops);
    CHECK_EQ(report.answered + report.undetermined + report.failed, plan->ops);
    linear_report_free(&report);
    history_free(h);
    fixture_free(&f);
}

/* The fixture executes each operation at a random moment between its call and its return. The history does not contain
 * this moment, so the checker must find an order. */
TEST(linear_accepts_histories_of_a_correct_register)
{
    for (uint64_t seed = 1; seed <= 4000; seed++) {
        struct fixture_plan plan = { .seed = seed,
                                     .family = seed % FIXTURE_FAMILIES,
                                     .ops = 10 + seed % 50,
                                     .clients = 1 + seed % 9,
                                     .keys = 1 + seed % 3,
                                     .values = seed % 5,
                                     .lost = seed % 7 * 40,
                                     .failed = 30,
                                     .incomplete = seed % 2 * 200,
                                     .equal_times = seed % 3 == 0 };
        if (plan.family == FIXTURE_APPEND) /* appends must not exceed FIXTURE_TEXT */
            plan.ops = 10 + seed % 8, plan.values = 1 + seed % 4;
        check_accepted(&plan, /* max_states_per_op */ 1000);
    }
}

/* A plan in which 64 clients use one key 6,000 times. */
static struct fixture_plan hot_key_plan(enum fixture_family family)
{
    return (struct fixture_plan){ .seed = 7,
                                  .family = family,
                                  .ops = DEEP_OPS,
                                  .clients = DEEP_CLIENTS,
                                  .keys = 1,
                                  .lost = 50, /* permille: 300 of the 6,000 operations */
                                  .failed = 10 };
}

/* One key, 64 clients and 300 undetermined operations: the rules in search.c find the order without trying
 * alternatives. */
TEST(linear_one_hot_key_needs_no_search)
{
    struct fixture_plan plan = hot_key_plan(FIXTURE_PLAIN);
    check_accepted(&plan, /* max_states_per_op */ 1);
    plan.family = FIXTURE_VERSIONED;
    check_accepted(&plan, /* max_states_per_op */ 1);
    plan.incomplete = 100;
    check_accepted(&plan, /* max_states_per_op */ 1);
}

TEST(linear_checks_a_hundred_thousand_operations)
{
    struct fixture_plan plan = { .seed = 3,
                                 .ops = BIG_OPS,
                                 .clients = 2 * BIG_KEYS,
                                 .keys = BIG_KEYS,
                                 .lost = 10,
                                 .failed = 10 };
    check_accepted(&plan, /* max_states_per_op */ 1);
    plan.family = FIXTURE_VERSIONED;
    check_accepted(&plan, /* max_states_per_op */ 1);
}

/* ---- Wrong histories and explanations ------------------------------------------------------ */

static size_t count_lines(struct buf text)
{
    size_t lines = 0;
    for (size_t i = 0; i < text.len; i++)
        lines += text.data[i] == '\n';
    return lines;
}

/* Checks that the history of the fixture is not linearizable, and that its explanation is short and shows the
 * operations with these numbers. Frees the fixture. */
static void check_refused(struct fixture *f, const unsigned *numbers, size_t count)
{
    struct history *h = fixture_history(f);
    struct linear_report report;
    CHECK_EQ(verdict_of(h, &report), LINEAR_NO);
    struct buf *why = &report.registers[0].why;
    CHECK_EQ(report.registers[0].verdict, LINEAR_NO);
    CHECK(count_lines(*why) < 30);
    CHECK_EQ(buf_append(why, bytes_from("", 1)), ERR_OK);
    /* The numbers must be in the list of operations that "contradict each other", or in the writes listed after it.
     * The last part of the explanation, "Also concurrent with ...", is cut off. */
    char *core = strstr((char *)why->data, "contradict"), *also = strstr((char *)why->data, "Also");
    CHECK(core != NULL);
    if (also != NULL)
        *also = '\0';
    for (size_t i = 0; i < count; i++) {
        char cell[24];
        snprintf(cell, sizeof cell, " %u ", numbers[i]);
        CHECK_CONTAINS(core, cell);
    }
    linear_report_free(&report);
    history_free(h);
    fixture_free(f);
}

/* Returns the number of the first operation of this kind and outcome, from number `from` on. */
static unsigned find_op(const struct fixture *f, enum history_kind kind,
                        enum history_outcome outcome, unsigned from)
{
    while (f->ops[from].kind != kind || f->ops[from].outcome != outcome)
        from++;
    return from;
}

TEST(linear_finds_and_explains_a_stale_read)
{
    struct fixture f;
    struct fixture_plan plan = hot_key_plan(FIXTURE_PLAIN);
    fixture_run(&f, &plan);
    unsigned get = find_op(&f, HISTORY_GET, HISTORY_OK, DEEP_OPS / 2);
    unsigned old = find_op(&f, HISTORY_GET, HISTORY_OK, DEEP_OPS / 4);
    strcpy(f.ops[get].saw, f.ops[old].saw); /* a value that was overwritten long ago */
    check_refused(&f, &get, 1);
}

TEST(linear_finds_and_explains_a_read_of_a_failed_write)
{
    struct fixture f;
    struct fixture_plan plan = hot_key_plan(FIXTURE_PLAIN);
    fixture_run(&f, &plan);
    unsigned get = find_op(&f, HISTORY_GET, HISTORY_OK, DEEP_OPS / 2);
    for (unsigned i = 0; i < f.count; i++)
        if (strcmp(f.ops[i].value, f.ops[get].saw) == 0) /* the write whose value was read */
            fixture_set_outcome(&f.ops[i], HISTORY_FAILED);
    check_refused(&f, /* numbers */ NULL, /* count */ 0);
}

TEST(linear_finds_and_explains_a_cas_that_succeeded_twice)
{
    struct fixture f;
    struct fixture_plan plan = hot_key_plan(FIXTURE_VERSIONED);
    fixture_run(&f, &plan);
    unsigned cas[2];
    cas[0] = find_op(&f, HISTORY_CAS, HISTORY_OK, DEEP_OPS / 2);
    cas[1] = cas[0] + 3;
    f.ops[cas[1]] = f.ops[cas[0]]; /* the same operation again, by another client */
    f.ops[cas[1]].client = 99;
    check_refused(&f, cas, 2);
}

TEST(linear_finds_and_explains_a_read_from_the_future)
{
    struct fixture f;
    struct fixture_plan plan = hot_key_plan(FIXTURE_VERSIONED);
    fixture_run(&f, &plan);
    unsigned get = find_op(&f, HISTORY_CAS_GET, HISTORY_OK, DEEP_OPS / 2);
    /* moves the read to a time long before the version that it saw was written */
    f.ops[get].call = f.ops[DEEP_OPS / 4].call;
    f.ops[get].ret = f.ops[get].call + 1;
    check_refused(&f, &get, 1);
}

/* The explanation shows the operations that contradict each other, and one that was concurrent. */
TEST(linear_explanation_has_the_expected_text)
{
    const struct row rows[] = { PUT("a", 1, 2), PUT("b", 3, 4),  GET("b", 5, 6),
                                GET("a", 7, 9), PUT("c", 8, 12), GET("c", 13, 14) };
    struct history *h = history_of(rows, 6);
    struct linear_report report;
    CHECK_EQ(verdict_of(h, &report), LINEAR_NO);
    CHECK_BYTES(
        buf_bytes(&report.registers[0].why),
        BYTES(
            "  There is no order of the first 5 of 6 operations, those called until number 3 returned.\n"
            "  These operations alone contradict each other:\n"
            "      number   client           called         returned  operation                        answer\n"
            "           0        0                1                2  put(\"a\")                         ok\n"
            "           1        1                3                4  put(\"b\")                         ok\n"
            "  >        3        3                7                9  get()                            ok, \"a\"\n"
            "  Also concurrent with number 3:\n"
            "      number   client           called         returned  operation                        answer\n"
            "           4        4                8               12  put(\"c\")                         ok\n"));
    linear_report_free(&report);
    history_free(h);
}

/* ---- Undecided ----------------------------------------------------------------------------- */

/* The history is not linearizable: its last swap finds the value "z", which no other operation writes. The operations
 * before it use only three values, so the search has many orders to try. With a budget of 1 the verdict must be
 * LINEAR_UNKNOWN, with the default budget LINEAR_NO. */
TEST(linear_exceeded_budget_is_undecided)
{
    struct fixture f;
    struct fixture_plan plan = {
        .seed = 5, .family = FIXTURE_SWAP, .ops = 60, .clients = 20, .keys = 1, .values = 3
    };
    fixture_run(&f, &plan);
    struct fixture_op *last = &f.ops[plan.ops - 1];
    *last = (struct fixture_op){ .kind = HISTORY_SWAP,
                                 .value = "z",
                                 .wanted = "z",
                                 .outcome = HISTORY_OK,
                                 .call = f.now,
                                 .ret = f.now + 1 };
    struct history *h = fixture_history(&f);
    struct fixture_op other = { .key = 1, .kind = HISTORY_PUT, .outcome = HISTORY_OK };
    fixture_add(h, &other); /* a linearizable register does not change the total verdict */
    struct linear_report report;
    struct linear_options options = { .budget = 1 };
    CHECK_EQ(linear_check(h, &options, &report), LINEAR_UNKNOWN);
    CHECK_EQ(report.registers[0].verdict, LINEAR_UNKNOWN);
    CHECK_EQ(report.registers[1].verdict, LINEAR_YES);
    linear_report_free(&report);
    CHECK_EQ(linear_check(h, NULL, &report), LINEAR_NO);
    linear_report_free(&report);
    history_free(h);
    fixture_free(&f);
}

TEST(linear_empty_history_is_linearizable_and_reports_no_operations)
{
    struct history *h = history_new();
    struct linear_report report;
    CHECK_EQ(linear_check(h, NULL, &report), LINEAR_YES);
    CHECK_EQ(report.answered, 0);
    CHECK_EQ(report.count, 0);
    linear_report_free(&report);
    history_free(h);
}

TEST_MAIN()
