/* Tests struct mvcc_mem, which has the rows of the route catalog: single cases, a comparison with a model that never
 * deletes history, and the encoded formats. */
#include "base/codec.h"
#include "base/prng.h"
#include "base/test.h"
#include "mvcc/history.h"

static void lock_nothing(void *user, bool enter)
{
    (void)user, (void)enter;
}

static void trim(struct mvcc_mem *m, uint64_t before)
{
    mvcc_mem_trim_each(m, before, /* dropped */ NULL, lock_nothing, /* user */ NULL);
}

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Writes one row, or removes it if `value` is NULL. */
static void write_row(struct mvcc_mem *mem, struct bytes key, const struct bytes *value)
{
    struct mvcc_mutation m = { .remove = value == NULL, .key = key };
    if (value != NULL)
        m.value = *value;
    struct mvcc_mem_stats s;
    mvcc_mem_stats(mem, &s);
    struct mvcc_batch b = { .mutations = &m, .count = 1, .start_ts = s.last_commit_ts };
    CHECK_EQ(mvcc_mem_apply(mem, &b, NULL, NULL), ERR_OK);
}

static void put(struct mvcc_mem *m, const char *key, const char *value)
{
    struct bytes v = BYTES(value);
    write_row(m, BYTES(key), &v);
}

static uint64_t last_commit(const struct mvcc_mem *m)
{
    struct mvcc_mem_stats s;
    mvcc_mem_stats(m, &s);
    return s.last_commit_ts;
}

/* Checks the value of `key` at `ts`. `want` NULL: it must have none. */
static void check_get(const struct mvcc_mem *m, const char *key, uint64_t ts, const char *want)
{
    struct bytes value;
    err_t rc = mvcc_mem_get(m, BYTES(key), ts, &value, NULL);
    CHECK_EQ(rc, want == NULL ? ERR_NOT_FOUND : ERR_OK);
    if (want != NULL)
        CHECK_BYTES(value, BYTES(want));
}

TEST(a_read_sees_the_newest_version_at_its_time)
{
    struct mvcc_mem *m = mvcc_mem_new();
    put(m, "a", "1");
    put(m, "b", "2");
    put(m, "a", "3");
    write_row(m, BYTES("a"), NULL);
    put(m, "a", "");
    /* the five writes have the timestamps 1 to 5; a[ts] and b[ts] are the values at `ts`, NULL: none */
    const char *a[] = { NULL, "1", "1", "3", NULL, "", "" }, *b[] = { NULL, NULL, "2", "2", "2" };
    for (unsigned ts = 0; ts < COUNT(a); ts++)
        check_get(m, "a", ts, a[ts]);
    for (unsigned ts = 0; ts < COUNT(b); ts++)
        check_get(m, "b", ts, b[ts]);
    check_get(m, "c", 5, NULL);
    check_get(m, "a", UINT64_MAX, "");
    mvcc_mem_free(m);
}

TEST(a_batch_is_applied_completely_or_not_at_all)
{
    struct mvcc_mem *m = mvcc_mem_new();
    put(m, "a", "old");
    struct mvcc_mutation two[] = { { .key = BYTES("a"), .value = BYTES("x") },
                                   { .key = BYTES("b"), .value = BYTES("y") } };
    struct mvcc_batch b = { .mutations = two, .count = 2, .start_ts = 0, .commit_ts = 9 };
    uint64_t committed = 77;
    struct err e = { 0 };
    /* key a was written at 1, after start_ts */
    CHECK_EQ(mvcc_mem_apply(m, &b, &committed, &e), ERR_CONFLICT);
    CHECK_EQ(committed, 77);
    CHECK_EQ(last_commit(m), 1);
    check_get(m, "a", 9, "old");
    check_get(m, "b", 9, NULL);
    b.start_ts = 1;
    CHECK_OK(mvcc_mem_apply(m, &b, &committed, &e), e);
    CHECK_EQ(committed, 9);
    check_get(m, "a", 8, "old");
    check_get(m, "a", 9, "x");
    check_get(m, "b", 9, "y");
    mvcc_mem_free(m);
}

TEST(removed_keys_conflict_and_unknown_keys_do_not)
{
    struct mvcc_mem *m = mvcc_mem_new();
    put(m, "a", "1");
    write_row(m, BYTES("a"), NULL); /* committed at 2 */
    struct mvcc_mutation one = { .key = BYTES("a"), .value = BYTES("x") };
    struct mvcc_batch b = { .mutations = &one, .count = 1, .start_ts = 1 };
    CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_CONFLICT);
    one.key = BYTES("never");
    CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_OK);
    mvcc_mem_free(m);
}

TEST(mvcc_mem_commits_above_everything)
{
    struct mvcc_mem *m = mvcc_mem_new();
    struct mvcc_mutation one = { .key = BYTES("a"), .value = BYTES("x") };
    /* with the highest start_ts the batch never conflicts */
    struct mvcc_batch b = {
        .mutations = &one, .count = 1, .start_ts = UINT64_MAX, .commit_ts = 50
    };
    uint64_t committed = 0;
    CHECK_EQ(mvcc_mem_apply(m, &b, &committed, NULL), ERR_OK);
    CHECK_EQ(committed, 50);
    b.commit_ts = 7; /* lower than the last commit */
    CHECK_EQ(mvcc_mem_apply(m, &b, &committed, NULL), ERR_OK);
    CHECK_EQ(committed, 51);
    b.commit_ts = UINT64_MAX;
    CHECK_EQ(mvcc_mem_apply(m, &b, &committed, NULL), ERR_OK);
    CHECK_EQ(mvcc_mem_apply(m, &b, &committed, NULL), ERR_OVERFLOW);
    CHECK(last_commit(m) == UINT64_MAX);
    mvcc_mem_free(m);
}

TEST(mvcc_mem_applies_the_later_of_two_mutations_of_one_key)
{
    struct mvcc_mem *m = mvcc_mem_new();
    struct mvcc_mutation two[] = { { .key = BYTES("a"), .value = BYTES("first") },
                                   { .key = BYTES("a"), .value = BYTES("second") } };
    struct mvcc_batch b = { .mutations = two, .count = 2 };
    CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_OK);
    check_get(m, "a", 1, "second");
    struct mvcc_mem_stats s;
    mvcc_mem_stats(m, &s);
    CHECK_EQ(s.keys, 1);
    CHECK_EQ(s.versions, 1);
    CHECK_EQ(s.bytes, 1 + 6); /* "a" and "second" */
    mvcc_mem_free(m);
}

TEST(mvcc_mem_trim_keeps_what_the_floor_sees)
{
    struct mvcc_mem *m = mvcc_mem_new();
    put(m, "a", "1");               /* committed at 1 */
    put(m, "b", "2");               /* committed at 2 */
    put(m, "a", "3");               /* committed at 3 */
    write_row(m, BYTES("b"), NULL); /* committed at 4 */
    put(m, "a", "5");               /* committed at 5 */
    trim(m, 4);
    check_get(m, "a", 4, "3");
    check_get(m, "a", 5, "5");
    check_get(m, "b", 4, NULL);
    struct bytes value;
    struct err e = { 0 };
    CHECK_EQ(mvcc_mem_get(m, BYTES("a"), 3, &value, &e), ERR_CATALOG_HISTORY_TRIMMED);
    CHECK_CONTAINS(e.msg, "catalog history was trimmed");
    struct mvcc_mem_stats s;
    mvcc_mem_stats(m, &s);
    CHECK_EQ(s.floor, 4);
    CHECK_EQ(s.keys, 1); /* b has no version left */
    CHECK_EQ(s.versions, 2);
    trim(m, 2); /* the floor never decreases */
    mvcc_mem_stats(m, &s);
    CHECK_EQ(s.floor, 4);
    trim(m, 1000); /* the last commit stays readable */
    mvcc_mem_stats(m, &s);
    CHECK_EQ(s.floor, 5);
    check_get(m, "a", 5, "5");
    mvcc_mem_free(m);
}

/* Appends the key and timestamp of a deleted version to the buffer `user`, for example "a10 ". */
static void note_dropped(void *user, struct bytes key, uint64_t commit_ts)
{
    struct buf *seen = user;
    CHECK_EQ(buf_printf(seen, "%.*s%d ", (int)key.len, (const char *)key.data, (int)commit_ts),
             ERR_OK);
}

static void note_lock(void *user, bool enter)
{
    CHECK_EQ(buf_append(user, BYTES(enter ? "(" : ")")), ERR_OK);
}

/* runtime/storage also keeps each version as a row of its engine. A trim reports the versions that it deletes, so that
 * their rows can be deleted too. mvcc_mem_find_commit() returns how far a trim may go if reads at a given timestamp
 * must still succeed. */
TEST(mvcc_mem_reports_dropped_versions_and_finds_commits)
{
    struct mvcc_mem *m = mvcc_mem_new();
    struct buf dropped = { 0 };
    struct mvcc_mutation one = { .key = BYTES("a"), .value = BYTES("v") };
    /* a is written at 10 and 30, b at 20 */
    static const uint64_t commit_times[] = { 10, 20, 30 };
    for (unsigned i = 0; i < COUNT(commit_times); i++) {
        struct mvcc_batch b = {
            .mutations = &one, .count = 1, .start_ts = last_commit(m), .commit_ts = commit_times[i]
        };
        one.key = i == 1 ? BYTES("b") : BYTES("a");
        CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_OK);
    }
    write_row(m, BYTES("b"), NULL); /* committed at 31 */
    static const uint64_t asked[] = { 0, 9, 10, 19, 20, 29, 30, 31, 99 };
    static const uint64_t commits[] = { 0, 0, 10, 10, 20, 20, 30, 31, 31 };
    for (unsigned i = 0; i < COUNT(asked); i++)
        CHECK_EQ(mvcc_mem_find_commit(m, asked[i]), commits[i]);
    mvcc_mem_trim_each(m, 30, note_dropped, note_lock, &dropped);
    CHECK_BYTES(buf_bytes(&dropped), BYTES("()a10 ()")); /* the floor, then only key a */
    CHECK_EQ(mvcc_mem_find_commit(m, 10), 30); /* below the floor the answer is the floor */
    mvcc_mem_trim_each(m, 31, note_dropped, note_lock, &dropped);
    CHECK_BYTES(buf_bytes(&dropped), BYTES("()a10 ()()b31 b20 ()"));
    buf_free(&dropped);
    mvcc_mem_free(m);
}

/* The loader refuses versions in a wrong order, timestamp 0, and a version or a floor above the last commit, which is 9
 * here. */
TEST(mvcc_mem_loads_rows_only_in_order)
{
    static const struct {
        const char *key;
        uint64_t ts;
        err_t rc;
    } rows[][3] = {
        { { "a", 9, ERR_OK }, { "a", 3, ERR_OK }, { "b", 9, ERR_OK } },
        { { "a", 3, ERR_OK }, { "a", 9, ERR_CORRUPTION } },
        { { "a", 3, ERR_OK }, { "a", 3, ERR_CORRUPTION } },
        { { "b", 3, ERR_OK }, { "a", 3, ERR_CORRUPTION } },
        { { "a", 10, ERR_CORRUPTION } },
        { { "a", 0, ERR_CORRUPTION } },
    };
    for (unsigned i = 0; i < COUNT(rows); i++) {
        struct mvcc_mem *m = mvcc_mem_new();
        struct mvcc_mem_loader loader;
        CHECK_EQ(mvcc_mem_load_begin(&loader, m, /* last commit */ 9, /* floor */ 10),
                 ERR_CORRUPTION);
        CHECK_EQ(mvcc_mem_load_begin(&loader, m, /* last commit */ 9, /* floor */ 2), ERR_OK);
        for (unsigned k = 0; k < 3 && rows[i][k].key != NULL; k++)
            CHECK_EQ(
                mvcc_mem_load(&loader, BYTES(rows[i][k].key), rows[i][k].ts, false, BYTES("v")),
                rows[i][k].rc);
        if (i == 0) {
            struct mvcc_mem_stats s;
            mvcc_mem_stats(m, &s);
            CHECK(s.keys == 2 && s.versions == 3 && s.bytes == 5 && s.floor == 2);
            check_get(m, "a", 8, "v");
            check_get(m, "b", 8, NULL);
        }
        mvcc_mem_free(m);
    }
}

TEST(mvcc_mem_a_batch_from_below_the_floor_conflicts)
{
    /* The trim may have deleted a tombstone that would show a conflict. So every batch whose start_ts is below the
     * floor is refused. */
    struct mvcc_mem *m = mvcc_mem_new();
    put(m, "a", "1");
    write_row(m, BYTES("a"), NULL);
    put(m, "z", "3");
    trim(m, 3);
    struct mvcc_mutation one = { .key = BYTES("a"), .value = BYTES("x") };
    struct mvcc_batch b = { .mutations = &one, .count = 1, .start_ts = 1 };
    CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_CONFLICT);
    b.start_ts = 3;
    CHECK_EQ(mvcc_mem_apply(m, &b, NULL, NULL), ERR_OK);
    mvcc_mem_free(m);
}

/* ---- Against a model ---- */

enum { KEYS = 40, STEPS = 4000, LOG_MAX = 20000 };

/* All writes in the order of their commits. */
struct model {
    struct written {
        uint64_t ts;
        unsigned key, value;
        bool removed;
    } log[LOG_MAX];
    size_t count;
    uint64_t floor;
};

/* Returns the write that a reader at `ts` must see, or NULL. */
static const struct written *model_get(const struct model *model, unsigned key, uint64_t ts)
{
    const struct written *best = NULL;
    for (size_t i = 0; i < model->count; i++) {
        const struct written *w = &model->log[i];
        if (w->key == key && w->ts <= ts)
            best = w; /* the last match in the log is the newest */
    }
    return best == NULL || best->removed ? NULL : best;
}

static bool model_conflicts(const struct model *model, unsigned key, uint64_t start_ts)
{
    for (size_t i = 0; i < model->count; i++) {
        if (model->log[i].key == key && model->log[i].ts > start_ts)
            return true;
    }
    return start_ts < model->floor;
}

/* Returns the key with the number `key`, in `out`. The keys differ in length, and many begin with the same bytes. */
static struct bytes key_bytes(unsigned key, uint8_t out[8])
{
    memset(out, 'k', 8);
    out[key % 7] = (uint8_t)(key / 7);
    return bytes_from(out, key % 7 + 1);
}

/* Applies a random batch to `m` and to the model. Either both accept it, or both find a conflict. */
static void model_apply(struct model *model, struct mvcc_mem *m, struct prng *p)
{
    struct mvcc_mutation mutations[4];
    uint8_t keys[4][8], values[4][4];
    struct written writes[4];
    unsigned count = (unsigned)prng_range(p, 1, 4);
    bool conflict = false;
    uint64_t now = last_commit(m), start_ts = prng_chance(p, 3, 4) ? now : prng_below(p, now + 1);
    for (unsigned i = 0; i < count; i++) {
        writes[i] = (struct written){ .key = (unsigned)prng_below(p, KEYS),
                                      .value = (unsigned)prng_below(p, 1000),
                                      .removed = prng_chance(p, 1, 4) };
        store_u32(values[i], writes[i].value);
        mutations[i] = (struct mvcc_mutation){ .remove = writes[i].removed,
                                               .key = key_bytes(writes[i].key, keys[i]),
                                               .value = bytes_from(values[i], 4) };
        conflict = conflict || model_conflicts(model, writes[i].key, start_ts);
    }
    struct mvcc_batch b = { .mutations = mutations,
                            .count = count,
                            .start_ts = start_ts,
                            .commit_ts = now + prng_below(p, 3) };
    uint64_t committed;
    err_t rc = mvcc_mem_apply(m, &b, &committed, NULL);
    CHECK_EQ(rc, conflict ? ERR_CONFLICT : ERR_OK);
    for (unsigned i = 0; i < count && rc == ERR_OK; i++) {
        CHECK(committed > now && committed >= b.commit_ts);
        writes[i].ts = committed;
        model->log[model->count++] = writes[i];
    }
}

/* The state of a scan that check_row() checks. */
struct seen {
    const struct model *model;
    uint64_t ts;
    unsigned rows;
    uint8_t last[8]; /* the last key */
    size_t last_len;
};

/* Called for each row of a scan. Checks that the keys ascend, and compares the value with the model's. */
static err_t check_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    struct seen *seen = user;
    uint8_t raw[8];
    (void)e;
    CHECK(seen->rows == 0 || bytes_compare(bytes_from(seen->last, seen->last_len), key) < 0);
    for (unsigned k = 0; k < KEYS; k++) {
        if (!bytes_equal(key_bytes(k, raw), key))
            continue;
        const struct written *w = model_get(seen->model, k, seen->ts);
        CHECK(w != NULL && load_u32(value.data) == w->value);
    }
    memcpy(seen->last, key.data, key.len);
    seen->last_len = key.len;
    seen->rows++;
    return ERR_OK;
}

/* Compares all keys at `ts` with the model, first key by key, then in one scan. */
static void check_all(const struct model *model, struct mvcc_mem *m, uint64_t ts)
{
    struct mvcc interface = mvcc_mem_interface(m);
    struct seen seen = { .model = model, .ts = ts };
    struct mvcc_range range = { .end = bytes_from("\xff", 1), .limit = SIZE_MAX, .ts = ts };
    unsigned want = 0;
    for (unsigned k = 0; k < KEYS; k++) {
        uint8_t raw[8];
        struct bytes value, key = key_bytes(k, raw);
        const struct written *w = model_get(model, k, ts);
        want += w != NULL;
        err_t rc = mvcc_mem_get(m, key, ts, &value, NULL);
        CHECK_EQ(rc, w == NULL ? ERR_NOT_FOUND : ERR_OK);
        if (w != NULL)
            CHECK_EQ(load_u32(value.data), w->value);
    }
    CHECK_EQ(interface.scan_at(interface.self, &range, check_row, &seen, NULL), ERR_OK);
    CHECK_EQ(seen.rows, want);
}

static int by_key_bytes(const void *a, const void *b)
{
    uint8_t left[8], right[8];
    return bytes_compare(key_bytes(*(const unsigned *)a, left),
                         key_bytes(*(const unsigned *)b, right));
}

/* Loads all writes of the model, as a store does at its start, and trims them to its floor. */
static struct mvcc_mem *model_load(const struct model *model, uint64_t last_commit_ts)
{
    struct mvcc_mem *m = mvcc_mem_new();
    struct mvcc_mem_loader loader;
    unsigned keys[KEYS];
    for (unsigned k = 0; k < KEYS; k++)
        keys[k] = k;
    qsort(keys, KEYS, sizeof keys[0], by_key_bytes);
    CHECK_EQ(mvcc_mem_load_begin(&loader, m, last_commit_ts, /* floor */ 0), ERR_OK);
    for (unsigned k = 0; k < KEYS; k++) {
        uint64_t loaded = 0; /* of two writes in one batch, only the later one counts */
        for (size_t i = model->count; i-- > 0;) {
            const struct written *w = &model->log[i];
            uint8_t key[8], value[4];
            if (w->key != keys[k] || w->ts == loaded)
                continue;
            store_u32(value, w->value);
            CHECK_EQ(mvcc_mem_load(&loader, key_bytes(w->key, key), w->ts, w->removed,
                                   bytes_from(value, w->removed ? 0 : 4)),
                     ERR_OK);
            loaded = w->ts;
        }
    }
    trim(m, model->floor);
    return m;
}

TEST(mvcc_mem_agrees_with_a_model_after_trims_and_copies)
{
    struct model *model = calloc(1, sizeof *model);
    struct mvcc_mem *m = mvcc_mem_new();
    struct prng p;
    prng_seed(&p, 40);
    for (unsigned step = 0; step < STEPS; step++) {
        model_apply(model, m, &p);
        if (step % 100 == 99)
            check_all(model, m, prng_range(&p, model->floor, last_commit(m)));
        if (step % 1000 == 500) {
            model->floor = prng_range(&p, model->floor, last_commit(m));
            trim(m, model->floor);
        }
        if (step % 1000 == 900) { /* continues with a loaded copy */
            struct mvcc_mem_stats before, after;
            mvcc_mem_stats(m, &before);
            mvcc_mem_free(m);
            m = model_load(model, before.last_commit_ts);
            mvcc_mem_stats(m, &after);
            CHECK(memcmp(&before, &after, sizeof before) == 0);
        }
    }
    CHECK(model->count > STEPS);
    mvcc_mem_free(m);
    free(model);
}

TEST(scans_have_limits_and_bounds)
{
    struct mvcc_mem *m = mvcc_mem_new();
    struct mvcc interface = mvcc_mem_interface(m);
    char key[8];
    for (unsigned i = 0; i < 10; i++) {
        snprintf(key, sizeof key, "k%u", i);
        put(m, key, "v");
    }
    /* key_bytes() makes no key like "k2", so check_row() only checks the order of the keys */
    struct model none = { 0 };
    struct seen seen = { .model = &none, .ts = 99 };
    struct mvcc_range range = { .start = BYTES("k2"), .end = BYTES("k9"), .limit = 4, .ts = 99 };
    CHECK_EQ(interface.scan_at(interface.self, &range, check_row, &seen, NULL), ERR_OK);
    CHECK_EQ(seen.rows, 4);
    CHECK_BYTES(bytes_from(seen.last, seen.last_len), BYTES("k5"));
    range.start = bytes_from("k5\0", 3);
    seen.rows = 0;
    CHECK_EQ(interface.scan_at(interface.self, &range, check_row, &seen, NULL), ERR_OK);
    CHECK_EQ(seen.rows, 3); /* k6, k7, k8 */
    range.limit = 0;
    CHECK_EQ(interface.scan_at(interface.self, &range, check_row, &seen, NULL), ERR_OK);
    CHECK_EQ(seen.rows, 3); /* no row was added */
    mvcc_mem_free(m);
}

/* ---- Replicas that apply the same log ---- */

static void apply_entry(struct bytes entry, struct mvcc_mem *replica)
{
    struct arena arena;
    struct mvcc_batch b;
    struct err e = { 0 };
    arena_init(&arena, SIZE_MAX, NULL, 0);
    CHECK_OK(mvcc_batch_decode(entry, &arena, &b, &e), e);
    /* the result is not checked: a batch may conflict, but then it does on all replicas */
    (void)!mvcc_mem_apply(replica, &b, NULL, NULL);
    arena_free(&arena);
}

TEST(a_log_of_batches_gives_the_same_rows_everywhere)
{
    struct mvcc_mem *a = mvcc_mem_new(), *b = mvcc_mem_new();
    struct prng p;
    prng_seed(&p, 41);
    for (unsigned i = 0; i < 2000; i++) {
        uint8_t key[2] = { 'k', (uint8_t)prng_below(&p, 50) }, value[3];
        prng_fill(&p, value, sizeof value);
        struct mvcc_mutation m = { .remove = prng_chance(&p, 1, 5),
                                   .key = bytes_from(key, 2),
                                   .value = bytes_from(value, prng_below(&p, 4)) };
        if (m.remove)
            m.value = (struct bytes){ 0 };
        struct mvcc_batch batch = { .mutations = &m,
                                    .count = 1,
                                    .start_ts = prng_below(&p, last_commit(a) + 1),
                                    .commit_ts = i };
        struct buf entry = { 0 };
        CHECK_EQ(mvcc_batch_encode(&batch, &entry, NULL), ERR_OK);
        (void)!mvcc_mem_apply(a, &batch, NULL, NULL); /* it may conflict */
        apply_entry(buf_bytes(&entry), b);
        buf_free(&entry);
        if (i % 300 == 299) {
            trim(a, last_commit(a) / 2);
            trim(b, last_commit(b) / 2);
        }
    }
    CHECK_EQ(last_commit(a), last_commit(b));
    for (uint64_t ts = 0; ts <= last_commit(a); ts++)
        for (uint8_t key[2] = { 'k', 0 }; key[1] < 50; key[1]++) {
            struct bytes left = { 0 }, right = { 0 };
            CHECK_EQ(mvcc_mem_get(a, bytes_from(key, 2), ts, &left, NULL),
                     mvcc_mem_get(b, bytes_from(key, 2), ts, &right, NULL));
            CHECK(bytes_equal(left, right));
        }
    mvcc_mem_free(a);
    mvcc_mem_free(b);
}

TEST(mvcc_batch_golden_and_every_truncation)
{
    struct mvcc_mutation two[] = { { .key = BYTES("a"), .value = BYTES("xy") },
                                   { .remove = true, .key = BYTES("b") } };
    struct mvcc_batch b = { .mutations = two, .count = 2, .start_ts = 3, .commit_ts = 4 },
                      back = { 0 };
    /* one field in each line; mvcc.h describes the format */
    struct buf have = { 0 }, want = test_hex("01"
                                             "0300000000000000"
                                             "0400000000000000"
                                             "02000000"
                                             "00"
                                             "01000000"
                                             "61"
                                             "02000000"
                                             "7879"
                                             "01"
                                             "01000000"
                                             "62");
    struct err e = { 0 };
    struct arena arena;
    arena_init(&arena, SIZE_MAX, NULL, 0);
    CHECK_OK(mvcc_batch_encode(&b, &have, &e), e);
    CHECK_BYTES(buf_bytes(&have), buf_bytes(&want));
    for (size_t n = 0; n < want.len; n++)
        CHECK_EQ(mvcc_batch_decode(bytes_from(want.data, n), &arena, &back, &e), ERR_CORRUPTION);
    CHECK(back.mutations == NULL);
    CHECK_OK(mvcc_batch_decode(buf_bytes(&want), &arena, &back, &e), e);
    CHECK_EQ(back.count, 2);
    CHECK_EQ(back.start_ts, 3);
    CHECK_EQ(back.commit_ts, 4);
    CHECK_BYTES(back.mutations[0].value, BYTES("xy"));
    CHECK(back.mutations[1].remove && bytes_equal(back.mutations[1].key, BYTES("b")));
    /* Bytes 17 to 20 are the number of mutations. A huge number must be refused before memory is allocated for it: an
     * arena with the limit 0 would record the attempt in `refused`. */
    want.data[17] = 0xff, want.data[20] = 0xff;
    struct arena small;
    arena_init(&small, 0, NULL, 0);
    CHECK_EQ(mvcc_batch_decode(buf_bytes(&want), &small, &back, &e), ERR_CORRUPTION);
    CHECK(!small.refused);
    buf_free(&have);
    buf_free(&want);
    arena_free(&arena);
}

TEST_MAIN()
