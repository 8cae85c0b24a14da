/* Changes the system namespace through a log. Replicas that have applied the same entries must have the same data in
 * memory and in the engine, no matter how the entries were split into batches, and also after crashes or a snapshot. */
#include "system.h"

#include "base/prng.h"
#include "testing/fixture.h"
#include "storage/rows.h"
#include "store/store_int.h"

enum { KEYS = 12, CHANGES_MAX = 3 };
#define HOUR ((uint64_t)3600 * 1000 << 16) /* the difference of two stamps that are an hour apart */

static const struct storage_range all = { .end_unbounded = true };

/* ---- A log ---- */

struct outcome {
    err_t rc;
    uint64_t version;
};

/* A log entry with `count` changes, and their outcomes on the first store that has applied it. */
struct entry {
    struct buf data;
    uint64_t hlc;
    struct outcome outcomes[CHANGES_MAX];
    unsigned count;
    bool trims_early;
};

static void entry_begin(struct entry *entry, uint64_t hlc)
{
    *entry = (struct entry){ .hlc = hlc };
    CHECK_EQ(storage_entry_begin(&entry->data, hlc, /* version */ 1), ERR_OK);
}

/* Adds a change, with the given mutations, to the entry. `start_ts`: the last commit that its writer has read; later
 * commits of the same keys are conflicts. */
static void entry_add_change(struct entry *entry, const struct mvcc_mutation *mutations,
                             size_t count, uint64_t start_ts)
{
    struct mvcc_batch batch = { .mutations = mutations, .count = count, .start_ts = start_ts };
    batch.trims_early = entry->trims_early;
    struct buf body = { 0 };
    struct command command;
    struct err e = { 0 };
    CHECK_OK(mvcc_batch_encode(&batch, &body, &e), e);
    /* the proposer checks the command in the same way */
    CHECK_OK(command_decode(COMMAND_SYSTEM, buf_bytes(&body), &command, &e), e);
    CHECK_EQ(storage_entry_add(&entry->data, COMMAND_SYSTEM, buf_bytes(&body)), ERR_OK);
    storage_entry_end(&entry->data, (uint16_t)++entry->count);
    buf_free(&body);
}

static void entry_put(struct entry *entry, const char *key, const char *value, uint64_t start_ts)
{
    struct mvcc_mutation mutation = { .key = BYTES(key), .value = BYTES(value) };
    entry_add_change(entry, &mutation, 1, start_ts);
}

static uint64_t last_commit(struct storage *store)
{
    const struct mvcc *interface = storage_system(store);
    return interface->last_commit_ts(interface->self);
}

/* What to do with the results of applied entries: store them in `entries`, or compare them with the stored ones. */
enum use_of_results { STORE_RESULTS, COMPARE_RESULTS };

/* Applies entries first ... first + n - 1 in one batch. */
static err_t apply_some(struct fixture *fixture, struct entry *entries, raft_index first,
                        uint32_t n, enum use_of_results results, struct err *e)
{
    struct storage_apply *apply = storage_apply_new(fixture->store);
    uint32_t slot = 0;
    for (uint32_t i = 0; i < n; i++) {
        const struct buf *data = &entries[first + i].data;
        struct raft_ent ent = {
            .term = 1, .index = first + i, .len = (uint32_t)data->len, .data = data->data
        };
        CHECK_EQ(storage_apply_entry(apply, /* region */ 1, &ent, /* version */ 1, &slot), ERR_OK);
    }
    err_t rc = storage_apply_run(fixture->store, apply, e);
    for (uint32_t i = 0; i < n && rc == ERR_OK; i++)
        for (unsigned k = 0; k < entries[first + i].count; k++) {
            const struct storage_result *result = storage_apply_result(apply, i, k, NULL);
            struct outcome *outcome = &entries[first + i].outcomes[k];
            if (results == STORE_RESULTS)
                *outcome = (struct outcome){ result->rc, result->version };
            CHECK_EQ(result->rc, outcome->rc);
            CHECK_EQ(result->version, outcome->version);
        }
    storage_apply_free(apply);
    return rc;
}

/* Like apply_some(), but also writes the entries to the log, in one record. */
static err_t log_and_apply(struct fixture *fixture, struct entry *entries, raft_index first,
                           uint32_t n, enum use_of_results results, struct err *e)
{
    struct raft_ent ents[16];
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = first - 1 };
    CHECK(n <= 16);
    for (uint32_t i = 0; i < n; i++) {
        const struct buf *data = &entries[first + i].data;
        ents[i] = (struct raft_ent){
            .term = 1, .index = first + i, .len = (uint32_t)data->len, .data = data->data
        };
    }
    err_t rc = fixture_append(fixture, 1, hs, ents, n, e);
    return rc == ERR_OK ? apply_some(fixture, entries, first, n, results, e) : rc;
}

/* Creates a random entry with a few changes. Advances `*hlc` from the stamp of the previous entry to that of the new
 * one, sometimes by hours. Most changes have `last_commit_ts` as their `start_ts`. Some have a lower one, so they may
 * conflict. */
static void make_random_entry(struct entry *entry, struct prng *prng, uint64_t *hlc,
                              uint64_t last_commit_ts)
{
    static const char *const values[] = { "", "a", "some value" };
    *hlc += prng_chance(prng, 1, 20) ? prng_below(prng, 3 * HOUR) : prng_below(prng, HOUR / 60);
    entry_begin(entry, *hlc);
    unsigned changes = 1 + (unsigned)prng_below(prng, CHANGES_MAX);
    for (unsigned i = 0; i < changes; i++) {
        struct mvcc_mutation mutations[4];
        char keys[4][8];
        unsigned count = (unsigned)prng_below(prng, 5);
        for (unsigned k = 0; k < count; k++) {
            size_t len = 1 + prng_below(prng, 2);
            /* keys contain zeros, and one may be a prefix of another */
            memset(keys[k], 0, sizeof keys[k]);
            keys[k][0] = (char)prng_below(prng, KEYS / 2);
            mutations[k] = (struct mvcc_mutation){ .key = bytes_from(keys[k], len) };
            mutations[k].remove = prng_chance(prng, 1, 4);
            if (!mutations[k].remove)
                mutations[k].value = BYTES(values[prng_below(prng, 3)]);
        }
        uint64_t start_ts =
            prng_chance(prng, 1, 4)
                ? last_commit_ts - (last_commit_ts > HOUR ? prng_below(prng, HOUR) : 0)
                : last_commit_ts;
        entry_add_change(entry, mutations, count, start_ts);
    }
}

static struct digest digest_all(struct fixture *fixture)
{
    struct err e = { 0 };
    struct digest ret;
    CHECK_OK(storage_digest_range(fixture->store, &all, &ret, &e), e);
    return ret;
}

static void check_same(struct fixture *a, struct fixture *b)
{
    struct digest x = digest_all(a), y = digest_all(b);
    CHECK(digest_equal(&x, &y));
}

/* Called for each row of a scan: adds it to a text, as "key=value " with a hexadecimal key. */
static err_t add_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    (void)e;
    for (size_t i = 0; i < key.len; i++)
        CHECK_EQ(buf_printf(user, "%02x", key.data[i]), ERR_OK);
    return buf_printf(user, "=%.*s ", (int)value.len, (const char *)value.data);
}

/* Returns all rows at timestamp `ts`, as text; "trimmed" if `ts` is below the floor of the
 * history. */
static struct buf rows_at(struct fixture *fixture, uint64_t ts)
{
    struct err e = { 0 };
    struct buf ret = { 0 };
    const struct mvcc *interface = storage_system(fixture->store);
    struct mvcc_range range = {
        .start = BYTES(""), .end = BYTES("\xff\xff"), .limit = SIZE_MAX, .ts = ts
    };
    err_t rc = interface->scan_at(interface->self, &range, add_row, &ret, &e);
    if (rc == ERR_CATALOG_HISTORY_TRIMMED)
        CHECK_EQ(buf_printf(&ret, "trimmed"), ERR_OK);
    else
        CHECK_OK(rc, e);
    return ret;
}

/* ---- Replicas ---- */

/* Replaces the rows of store `to` by a snapshot of store `from`, which has applied the entries up to `index`. `hlc`:
 * the stamp of entry `index`. */
static void install_snapshot(struct fixture *to, struct fixture *from, raft_index index,
                             uint64_t hlc)
{
    struct err e = { 0 };
    struct storage_export *export;
    struct buf chunk = { 0 };
    CHECK_OK(storage_delete_range(to->store, &all, &e), e);
    CHECK_OK(storage_export_open(from->store, &all, &export, &e), e);
    for (bool end = false; !end;) {
        buf_clear(&chunk);
        CHECK_OK(storage_export_next(export, 500, &chunk, &end, &e), e);
        CHECK_OK(storage_import(to->store, &all, buf_bytes(&chunk), &e), e);
    }
    storage_export_close(export);
    buf_free(&chunk);
    CHECK_OK(storage_reload(to->store, &e), e);
    struct storage_apply *apply = storage_apply_new(to->store);
    CHECK_EQ(storage_apply_snapshot(apply, /* region */ 1, index, /* term */ 1, hlc), ERR_OK);
    CHECK_OK(storage_apply_run(to->store, apply, &e), e);
    storage_apply_free(apply);
}

/* Store `a` applies each entry by itself. Store `b` applies several at once, and crashes now and then. Store `c` begins
 * with a snapshot of `a` in the middle of the log. */
TEST(replicas_of_one_log_are_equal_in_memory_and_engine)
{
    enum { LOG = 600, SNAPSHOT = 300 };
    static struct entry entries[LOG + 1];
    struct fixture a = fixture_ready(1), b = fixture_ready(2), c = fixture_ready(3);
    struct prng prng;
    struct err e = { 0 };
    uint64_t hlc = 100 * HOUR, commit_ts[LOG + 1] = { 0 };
    unsigned conflicts = 0, crashes = 0, trimmed = 0;
    prng_seed(&prng, 5);
    /* stores `a` and `c` */
    for (raft_index i = 1; i <= LOG; i++) {
        make_random_entry(&entries[i], &prng, &hlc, last_commit(a.store));
        CHECK_OK(log_and_apply(&a, entries, i, 1, STORE_RESULTS, &e), e);
        commit_ts[i] = last_commit(a.store);
        for (unsigned k = 0; k < entries[i].count; k++) {
            conflicts += entries[i].outcomes[k].rc == ERR_CONFLICT;
            CHECK(entries[i].outcomes[k].rc != ERR_OK || entries[i].outcomes[k].version >= hlc);
        }
        if (i == SNAPSHOT)
            install_snapshot(&c, &a, i, hlc);
        else if (i > SNAPSHOT)
            CHECK_OK(apply_some(&c, entries, i, 1, COMPARE_RESULTS, &e), e);
    }
    /* store `b` */
    for (raft_index i = 1; i <= LOG;) {
        uint32_t n = 1 + (uint32_t)prng_below(&prng, 9);
        n = i + n > LOG + 1 ? (uint32_t)(LOG + 1 - i) : n;
        CHECK_OK(log_and_apply(&b, entries, i, n, COMPARE_RESULTS, &e), e);
        i += n;
        /* the start after a crash applies the entries that the engine has lost, in large batches */
        if (prng_chance(&prng, 1, 10)) {
            fixture_crash(&b, SIM_CRASH_LOSE);
            fixture_reopen(&b);
            crashes++;
        }
    }
    check_same(&a, &b);
    check_same(&a, &c);
    /* all have the same history, and have trimmed only what is older than four hours */
    for (raft_index i = 1; i <= LOG; i += 7) {
        struct buf want = rows_at(&a, commit_ts[i]), got_b = rows_at(&b, commit_ts[i]),
                   got_c = rows_at(&c, commit_ts[i]);
        CHECK_BYTES(buf_bytes(&got_b), buf_bytes(&want));
        CHECK_BYTES(buf_bytes(&got_c), buf_bytes(&want));
        trimmed += bytes_equal(buf_bytes(&want), BYTES("trimmed"));
        CHECK(!bytes_equal(buf_bytes(&want), BYTES("trimmed")) || commit_ts[i] + 4 * HOUR < hlc);
        buf_free(&want);
        buf_free(&got_b);
        buf_free(&got_c);
    }
    CHECK(conflicts > 50 && crashes > 5 && trimmed > 20 && trimmed < LOG / 7 - 3);
    for (raft_index i = 1; i <= LOG; i++)
        buf_free(&entries[i].data);
    fixture_free(&a);
    fixture_free(&b);
    fixture_free(&c);
}

/* Iteration n stops the machine before its nth effect on the disk (write, sync, rename ...). After a restart, the store
 * applies the rest of the log, and must then equal a store that has never crashed. */
TEST(a_crash_at_every_effect_changes_nothing)
{
    enum { LOG = 24 };
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    struct entry entries[LOG + 1];
    struct fixture never_crashed = fixture_ready(1);
    struct prng prng;
    struct err e = { 0 };
    uint64_t hlc = 100 * HOUR;
    unsigned crashes = 0;
    prng_seed(&prng, 6);
    for (raft_index i = 1; i <= LOG; i++) {
        hlc += HOUR / 2; /* so that history is deleted too */
        make_random_entry(&entries[i], &prng, &hlc, last_commit(never_crashed.store));
        CHECK_OK(log_and_apply(&never_crashed, entries, i, 1, STORE_RESULTS, &e), e);
    }
    for (uint64_t n = 1;; n++) {
        struct fixture fixture = fixture_ready(2);
        fixture.config.accept_panic = true;
        err_t rc = ERR_OK;
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
        for (raft_index i = 1; i <= LOG && rc == ERR_OK; i += 2) {
            rc = log_and_apply(&fixture, entries, i, 2, COMPARE_RESULTS, &e);
            if (rc == ERR_OK && i % 6 == 1)
                rc = fixture.store->ops->flush(fixture.store->engine, &e);
        }
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, kinds[n % 3]);
        fixture_reopen(&fixture);
        for (raft_index i = fixture_region_state(&fixture, 1).applied + 1; i <= LOG; i++)
            CHECK_OK(log_and_apply(&fixture, entries, i, 1, COMPARE_RESULTS, &e), e);
        check_same(&fixture, &never_crashed);
        fixture_free(&fixture);
        crashes += stopped;
        if (!stopped)
            break;
    }
    CHECK(crashes > 20);
    for (raft_index i = 1; i <= LOG; i++)
        buf_free(&entries[i].data);
    fixture_free(&never_crashed);
}

/* ---- One store ---- */

/* Two writers change the same key after both have read the same state. Their changes are in one entry (`apart` is 0),
 * in two entries of one batch (1), or in two batches (2). The first writer must win, and the second must get
 * ERR_CONFLICT. A change of another key succeeds. */
TEST(of_two_writers_one_wins)
{
    for (unsigned apart = 0; apart < 3; apart++) {
        struct fixture fixture = fixture_ready(4);
        struct err e = { 0 };
        struct entry entries[3];
        entry_begin(&entries[1], /* hlc */ 5000);
        /* the second entry has a lower stamp than the first; the commit timestamps increase nevertheless */
        entry_begin(&entries[2], /* hlc */ 4000);
        entry_put(&entries[1], "k", "first", /* start_ts */ 0);
        entry_put(&entries[apart == 0 ? 1 : 2], "k", "second", /* start_ts */ 0);
        entry_put(&entries[2], "other", "is free", /* start_ts */ 0);
        if (apart < 2)
            CHECK_OK(log_and_apply(&fixture, entries, 1, 2, STORE_RESULTS, &e), e);
        for (raft_index i = 1; apart == 2 && i <= 2; i++)
            CHECK_OK(log_and_apply(&fixture, entries, i, 1, STORE_RESULTS, &e), e);
        const struct outcome *second = apart == 0 ? &entries[1].outcomes[1] : entries[2].outcomes;
        const struct outcome *other = &entries[2].outcomes[apart == 0 ? 0 : 1];
        CHECK(entries[1].outcomes[0].rc == ERR_OK && entries[1].outcomes[0].version == 5000);
        CHECK(second->rc == ERR_CONFLICT && second->version == 5000);
        CHECK(other->rc == ERR_OK && other->version == 5001);
        struct buf rows = rows_at(&fixture, UINT64_MAX);
        /* the keys "k" and "other", in hexadecimal */
        CHECK_BYTES(buf_bytes(&rows), BYTES("6b=first 6f74686572=is free "));
        buf_free(&rows);
        for (unsigned i = 1; i <= 2; i++)
            buf_free(&entries[i].data);
        fixture_free(&fixture);
    }
}

/* Called for each row of a scan: checks that no row was skipped, and that get_at() returns the same value. Ends the
 * scan after 1500 rows. */
static err_t check_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    struct {
        const struct mvcc *interface;
        size_t rows;
        uint32_t next;
    } *seen = user;
    struct buf again = { 0 };
    CHECK_EQ(load_u32_be(key.data), seen->next++);
    /* the callback may read, because no lock is held */
    CHECK_OK(seen->interface->get_at(seen->interface->self, key, UINT64_MAX, &again, e), *e);
    CHECK_BYTES(buf_bytes(&again), value);
    buf_free(&again);
    return ++seen->rows == 1500 ? ERR_CANCELLED : ERR_OK;
}

/* A scan copies one page of rows after the other. The callback may read from the same namespace, and may end the
 * scan. */
TEST(scans_are_whole_over_many_pages)
{
    enum { ROWS = 2000, AT_ONCE = 50 };
    static uint8_t keys[ROWS][4], large[1100];
    static struct mvcc_mutation rows[ROWS];
    struct fixture fixture = fixture_ready(5);
    struct err e = { 0 };
    struct entry entries[ROWS / AT_ONCE + 1];
    /* large rows first, then small ones: some pages reach the limit of bytes, others that of rows */
    for (uint32_t i = 0; i < ROWS; i++) {
        store_u32_be(keys[i], i);
        rows[i] = (struct mvcc_mutation){ .key = bytes_from(keys[i], 4),
                                          .value = bytes_from(large, i < 1000 ? sizeof large : 1) };
    }
    /* few rows in each entry, because segments are small in this test */
    for (raft_index i = 1; i <= ROWS / AT_ONCE; i++) {
        entry_begin(&entries[i], /* hlc */ 9);
        entry_add_change(&entries[i], rows + (i - 1) * AT_ONCE, AT_ONCE,
                         last_commit(fixture.store));
        CHECK_OK(log_and_apply(&fixture, entries, i, 1, STORE_RESULTS, &e), e);
        buf_free(&entries[i].data);
    }
    struct {
        const struct mvcc *interface;
        size_t rows;
        uint32_t next;
    } seen = { .interface = storage_system(fixture.store) };
    struct mvcc_range range = {
        .start = BYTES(""), .end = BYTES("\xff"), .limit = 1400, .ts = UINT64_MAX
    };
    CHECK_OK(seen.interface->scan_at(seen.interface->self, &range, check_row, &seen, &e), e);
    CHECK_EQ(seen.rows, 1400);
    /* without a limit, check_row() ends the scan */
    seen.rows = seen.next = 0;
    range.limit = SIZE_MAX;
    CHECK_EQ(seen.interface->scan_at(seen.interface->self, &range, check_row, &seen, &e),
             ERR_CANCELLED);
    CHECK_EQ(seen.rows, 1500);
    fixture_free(&fixture);
}

TEST(changes_through_the_read_interface_are_refused)
{
    struct fixture fixture = fixture_ready(6);
    struct err e = { 0 };
    struct buf got = { 0 };
    const struct mvcc *interface = storage_system(fixture.store);
    CHECK_EQ(interface->last_commit_ts(interface->self), 0);
    CHECK_EQ(interface->get_at(interface->self, BYTES("k"), 5, &got, &e), ERR_NOT_FOUND);
    CHECK_EQ(interface->apply(interface->self, &(struct mvcc_batch){ 0 }, &e),
             ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "changes through the log");
    fixture_free(&fixture);
}

/* A client reads at the last commit. Then nothing is written for hours. When the next commits
 * follow, the client can still read at its timestamp. */
TEST(history_keeps_the_commit_that_was_the_newest_four_hours_ago)
{
    struct fixture fixture = fixture_ready(7);
    struct err e = { 0 };
    static const uint64_t hours[] = { 100, 101, 120, 121, 125, 126 };
    struct entry entries[7];
    uint64_t commit_ts[7];
    for (raft_index i = 1; i <= 6; i++) {
        char value[8];
        snprintf(value, sizeof value, "%d", (int)i);
        entry_begin(&entries[i], hours[i - 1] * HOUR);
        entry_put(&entries[i], "k", value, last_commit(fixture.store));
        CHECK_OK(log_and_apply(&fixture, entries, i, 1, STORE_RESULTS, &e), e);
        commit_ts[i] = last_commit(fixture.store);
        /* The state as of a commit can be read until four hours after the next commit. oldest[i]: the oldest commit
         * that can be read after commit i. */
        static const raft_index oldest[] = { 0, 1, 1, 2, 2, 4, 4 };
        for (raft_index at = 1; at <= i; at++) {
            struct buf rows = rows_at(&fixture, commit_ts[at]);
            char want[16];
            snprintf(want, sizeof want, at < oldest[i] ? "trimmed" : "6b=%d ", (int)at);
            CHECK_BYTES(buf_bytes(&rows), BYTES(want));
            buf_free(&rows);
        }
    }
    struct engine_iter *iter;
    struct bytes key, value;
    unsigned rows = 0;
    CHECK_OK(engine_mem.scan(fixture.store->engine, ENGINE_SYSTEM, BYTES(""), (struct bytes){ 0 },
                             &iter, &e),
             e);
    while (engine_mem.iter_next(iter, &key, &value))
        rows++;
    CHECK_OK(engine_mem.iter_error(iter, &e), e);
    engine_mem.iter_close(iter);
    /* the row with the last commit and the floor, and the versions of hours 121, 125 and 126 */
    CHECK_EQ(rows, 1 + 3);
    for (raft_index i = 1; i <= 6; i++)
        buf_free(&entries[i].data);
    fixture_free(&fixture);
}

/* Continuous backup rewrites one row every few seconds. */
TEST(early_trims_keep_five_minutes_of_a_busy_row)
{
    enum { COMMITS = 30 };
    struct fixture fixture = fixture_ready(9);
    struct err e = { 0 };
    struct entry entries[1 + COMMITS];
    for (raft_index i = 1; i <= COMMITS; i++) {
        entry_begin(&entries[i], 100 * HOUR + i * HOUR / 60);
        entries[i].trims_early = true;
        entry_put(&entries[i], "k", "v", last_commit(fixture.store));
        CHECK_OK(log_and_apply(&fixture, entries, i, 1, STORE_RESULTS, &e), e);
    }
    for (raft_index i = 1; i <= COMMITS; i++) {
        struct buf rows = rows_at(&fixture, entries[i].hlc);
        CHECK_BYTES(buf_bytes(&rows), i + 5 < COMMITS ? BYTES("trimmed") : BYTES("6b=v "));
        buf_free(&rows);
        buf_free(&entries[i].data);
    }
    fixture_free(&fixture);
}

/* No proposer creates a malformed change, because command_decode() refuses it. If the log has one nevertheless, it is
 * not applied, and the store fails. */
TEST(a_malformed_system_change_is_refused)
{
    struct fixture fixture = fixture_ready(8);
    struct err e = { 0 };
    struct entry entries[2];
    struct command command;
    CHECK_EQ(command_decode(COMMAND_SYSTEM, BYTES("what"), &command, &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "malformed change of the system namespace");
    entry_begin(&entries[1], /* hlc */ 9);
    CHECK_EQ(storage_entry_add(&entries[1].data, COMMAND_SYSTEM, BYTES("what")), ERR_OK);
    storage_entry_end(&entries[1].data, 1);
    CHECK_EQ(log_and_apply(&fixture, entries, 1, 1, COMPARE_RESULTS, &e), ERR_CORRUPTION);
    buf_free(&entries[1].data);
    fixture_free(&fixture);
}

/* A store does not open if the row with the last commit and the floor is missing or damaged. */
TEST(damaged_rows_are_refused)
{
    /* Keys and values in hexadecimal. In the first case the row with the last commit is missing: the only row is a
     * version of the key "k". */
    static const struct {
        const char *key, *value;
    } rows[] = { { "6b000100000000000000ff", "010076" },
                 /* the floor (6) is above the last commit (5) */
                 { "00", "0100000000000000050000000000000006" } };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct fixture fixture = fixture_ready(9);
        struct err e = { 0 };
        struct buf key = test_hex(rows[i].key), value = test_hex(rows[i].value);
        struct engine_batch *batch = engine_mem.batch_new(fixture.store->engine);
        engine_mem.put(batch, ENGINE_SYSTEM, buf_bytes(&key), buf_bytes(&value));
        CHECK_OK(apply_rows(fixture.store->apply, /* region */ 0, batch, &e), e);
        engine_mem.batch_free(batch);
        CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        CHECK_EQ(fixture_open(&fixture, &e), ERR_CORRUPTION);
        CHECK_CONTAINS(e.msg, "a row of the system namespace in the engine is damaged");
        buf_free(&key);
        buf_free(&value);
        fixture_free(&fixture);
    }
}

TEST_MAIN()
