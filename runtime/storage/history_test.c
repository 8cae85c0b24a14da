/* The history that steps leave in a store, against a list of all changes. */
#include "testing/fixture.h"

#include "base/must.h"
#include "base/prng.h"
#include "storage/history.h"
#include "storage/rows.h"
#include "store/store_int.h"
#include "txn/step.h"

enum { REGION = 5, NS = 1, KEYS = 5, CHANGES_MAX = 600 };

/* In their order. Each is a prefix of a later one, or would be of its key in the engine without escapes. */
static struct bytes key_of(unsigned k)
{
    static const size_t lens[KEYS] = { 1, 2, 3, 3, 2 };
    static const char *const keys[KEYS] = { "a", "a\0", "a\0\1", "a\0\xff", "a\1" };
    return bytes_from(keys[k], lens[k]);
}

struct change {
    uint64_t committed, changed;
    uint32_t value; /* 0: a delete */
};

struct replica {
    struct fixture fixture;
    struct storage_apply *apply;
    struct buf entry, read;
    uint16_t steps; /* of `entry` */
    raft_index index;
    uint64_t stamp; /* of `entry` */
    struct change changes[KEYS][CHANGES_MAX];
    unsigned counts[KEYS];
    uint32_t values;
};

static struct replica *replica_new(void)
{
    struct err e = { 0 };
    struct replica *r = must_calloc(1, sizeof *r);
    r->fixture = fixture_new(1);
    r->fixture.replays = false;
    r->fixture.config.engine_config.memtable_bytes = 64 << 20;
    CHECK_OK(fixture_init(&r->fixture, &e), e);
    CHECK_OK(fixture_open(&r->fixture, &e), e);
    r->apply = storage_apply_new(r->fixture.store);
    r->stamp = 10;
    return r;
}

static void replica_free(struct replica *r)
{
    storage_apply_free(r->apply);
    buf_free(&r->entry);
    buf_free(&r->read);
    fixture_free(&r->fixture);
    free(r);
}

static void add_step(struct replica *r, struct txn_step step, struct txn_op op)
{
    struct command c = { .namespace_id = NS };
    struct buf ops = { 0 }, body = { 0 };
    if (r->steps++ == 0) {
        buf_clear(&r->entry);
        must(storage_entry_begin(&r->entry, r->stamp, /* version */ 1));
    }
    txn_put_op(&ops, &op);
    step.ops = buf_bytes(&ops);
    step.retention_s = 1;
    must(command_make_txn(&c, &step, &body, NULL));
    fixture_add(&r->entry, &c);
    buf_free(&ops);
    buf_free(&body);
}

static void end_entry(struct replica *r)
{
    struct err e = { 0 };
    uint32_t slot;
    storage_entry_end(&r->entry, r->steps);
    storage_apply_reset(r->apply);
    struct raft_ent ent = { .term = 1,
                            .index = ++r->index,
                            .len = (uint32_t)r->entry.len,
                            .type = RAFT_ENT_NORMAL,
                            .data = r->entry.data };
    must(fixture_append(&r->fixture, REGION, (struct raft_hs){ .term = 1, .commit = r->index },
                        &ent, 1, NULL));
    must(storage_apply_entry(r->apply, REGION, &ent, /* version */ 1, &slot));
    CHECK_OK(storage_apply_run(r->fixture.store, r->apply, &e), e);
    r->steps = 0;
    r->stamp += 4;
}

/* Puts, deletes or touches a key: at once, or with a lock and a commit stamp between two entries. */
static void write_randomly(struct replica *r, struct prng *prng, bool keeps_history)
{
    unsigned k = (unsigned)prng_below(prng, KEYS), count = r->counts[k];
    bool is_live = count > 0 && r->changes[k][count - 1].value != 0;
    unsigned what = is_live ? (unsigned)prng_below(prng, 4) : 0;
    struct change c = { r->stamp, r->stamp, what == 1 ? 0 : ++r->values };
    struct txn_step step = { .kind = TXN_COMMIT, .keeps_history = keeps_history };
    struct txn_op op = { .key = key_of(k),
                         .write = what == 1   ? TXN_WRITE_DELETE
                                  : what == 2 ? TXN_WRITE_TOUCH
                                              : TXN_WRITE_PUT,
                         .value = bytes_from(&c.value, what == 1 || what == 2 ? 0 : sizeof c.value),
                         .ttl_ms = 1000 };
    if (prng_chance(prng, 1, 4)) {
        step.kind = TXN_LOCK;
        step.lock = (struct txn_lock){ .attempt = 1, .deadline = UINT64_MAX, .primary = op.key };
        add_step(r, step, op);
        step.lock.commit = r->stamp + prng_below(prng, 3);
        end_entry(r);
        step.kind = TXN_FINISH;
        step.keeps_history = prng_chance(prng, 1, 2); /* the lock decides */
        op = (struct txn_op){ .key = op.key };
        c.changed = r->stamp;
        c.committed = keeps_history ? step.lock.commit : c.changed;
    }
    add_step(r, step, op);
    if (what != 2)
        r->changes[k][r->counts[k]++] = c;
    if (prng_chance(prng, 1, 3))
        end_entry(r);
}

static struct txn_row present_row(struct replica *r, struct bytes key)
{
    struct txn_row row = { 0 };
    uint64_t version;
    buf_clear(&r->read);
    if (storage_get_cas(r->fixture.store, NS, key, &version, &r->read, NULL) == ERR_OK)
        CHECK(txn_row_decode(version, buf_bytes(&r->read), &row));
    return row;
}

static uint32_t number_of(struct bytes value)
{
    uint32_t number = 0;
    if (value.len > 0)
        memcpy(&number, value.data, sizeof number);
    return number;
}

struct expected {
    const struct change *first, *next;
};

static err_t check_change(void *user, const struct txn_change *change)
{
    struct expected *x = user;
    uint32_t previous = x->next > x->first ? x->next[-1].value : 0;
    CHECK_EQ(number_of(change->value), x->next->value);
    CHECK_EQ(change->stamp, x->next->changed);
    CHECK_EQ(change->kind, x->next->value != 0 ? TXN_CHANGE_PUT : TXN_CHANGE_DELETE);
    CHECK(change->existed == (previous != 0) && number_of(change->previous) == previous);
    x->next++;
    return ERR_OK;
}

/* Reads a key at every stamp. Answers must be right, and from `whole_from` on there must be one. Returns the gaps. */
static unsigned check_key(struct replica *r, unsigned k, uint64_t whole_from)
{
    const struct txn_row present = present_row(r, key_of(k));
    const struct change *first = r->changes[k], *end = first + r->counts[k];
    struct storage_history *h = storage_history_open(r->fixture.store);
    unsigned gaps = 0;
    for (uint64_t stamp = 1; stamp <= r->stamp; stamp++) {
        struct txn_row row = present;
        struct expected x = { first, first };
        uint32_t value = 0;
        for (const struct change *c = first; c < end; c++) {
            value = c->committed <= stamp ? c->value : value;
            x.next += c->changed <= stamp;
        }
        err_t read = storage_history_at(h, NS, key_of(k), stamp, &row);
        CHECK(read != ERR_OK || number_of(row.value) == value);
        err_t watched =
            storage_history_changes(h, NS, key_of(k), &present, stamp, check_change, &x);
        CHECK(watched != ERR_OK || x.next == end);
        CHECK(read == ERR_OK || (read == ERR_SNAPSHOT_EXPIRED && stamp < whole_from));
        /* a change over regions may be logged an entry after its commit stamp */
        CHECK(watched == ERR_OK ||
              (watched == ERR_SNAPSHOT_EXPIRED && stamp < whole_from + 4 && whole_from > 0));
        gaps += read != ERR_OK;
    }
    storage_history_close(h);
    return gaps;
}

/* Returns a store whose writes kept no history now and then, up to the stamp `*whole_from`. */
static struct replica *replica_with_changes(uint64_t seed, uint64_t *whole_from)
{
    struct prng prng;
    struct replica *r = replica_new();
    prng_seed(&prng, seed);
    for (int i = 0; i < 300; i++) {
        bool keeps_history = whole_from == NULL || i > 150 || prng_chance(&prng, 4, 5);
        write_randomly(r, &prng, keeps_history);
        if (!keeps_history)
            *whole_from = r->stamp;
    }
    if (r->steps > 0)
        end_entry(r);
    return r;
}

TEST(every_state_and_change_is_found_until_it_is_trimmed)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct buf from = { 0 };
        struct replica *r = replica_with_changes(seed, NULL);
        for (unsigned k = 0; k < KEYS; k++)
            CHECK_EQ(check_key(r, k, 0), 0);
        do
            must(storage_trim_history(r->fixture.store, NS, r->stamp / 2, 500, &from, NULL));
        while (from.len > 0);
        for (unsigned k = 0; k < KEYS; k++)
            CHECK(check_key(r, k, r->stamp / 2) > r->stamp / 4);
        buf_free(&from);
        replica_free(r);
    }
}

TEST(writes_without_history_leave_gaps_and_no_wrong_answers)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        uint64_t whole_from = 0;
        unsigned gaps = 0;
        struct replica *r = replica_with_changes(seed, &whole_from);
        for (unsigned k = 0; k < KEYS; k++)
            gaps += check_key(r, k, whole_from);
        CHECK(gaps > 0);
        replica_free(r);
    }
}

TEST(a_range_has_the_history_of_exactly_its_keys)
{
    for (unsigned cut = 0; cut < KEYS; cut++) {
        struct replica *r = replica_with_changes(1, NULL);
        struct buf bound = { 0 }, rows = { 0 };
        struct storage_export *export;
        struct digest before, after;
        must(layout_key(NS, key_of(cut), &bound));
        const struct storage_range left = { .start = bytes_from("\0", 1),
                                            .end = buf_bytes(&bound) };
        must(storage_export_open(r->fixture.store, &left, &export, NULL));
        for (bool end = false; !end;)
            must(storage_export_next(export, 1000, &rows, &end, NULL));
        storage_export_close(export);
        must(storage_delete_range(r->fixture.store, &left, NULL));
        for (unsigned k = cut; k < KEYS; k++)
            CHECK_EQ(check_key(r, k, 0), 0);
        must(storage_import(r->fixture.store, &left, buf_bytes(&rows), NULL));
        for (unsigned k = 0; k < cut; k++)
            CHECK_EQ(check_key(r, k, 0), 0);
        must(storage_digest_range(r->fixture.store, &left, &before, NULL));
        buf_clear(&rows);
        must(storage_trim_history(r->fixture.store, NS, UINT64_MAX, SIZE_MAX, &rows, NULL));
        must(storage_digest_range(r->fixture.store, &left, &after, NULL));
        CHECK(memcmp(&before, &after, sizeof before) == 0);
        buf_free(&bound);
        buf_free(&rows);
        replica_free(r);
    }
}

enum { COUNT = 24, SIZE = 900 << 10 };

static void restart_with_free_bytes(struct replica *r, uint64_t bytes)
{
    uint64_t available, total;
    must(storage_flush(r->fixture.store, NULL));
    storage_apply_free(r->apply);
    fixture_crash(&r->fixture, SIM_CRASH_KILL);
    must(env_disk_free(r->fixture.env, r->fixture.config.path, &available, &total, NULL));
    sim_disk_set_capacity(r->fixture.disk, total - available + bytes);
    fixture_reopen(&r->fixture);
    r->apply = storage_apply_new(r->fixture.store);
}

/* Deletes large values in one entry, on a disk with this many free bytes. Returns how many are in the history. As at a
 * start, the entry is applied before the first maintenance has measured the disk. */
static unsigned delete_large_values(uint64_t available, uint64_t *batches)
{
    struct replica *r = replica_new();
    uint8_t keys[COUNT], *value = must_malloc(SIZE);
    const struct txn_step step = { .kind = TXN_COMMIT, .keeps_history = true };
    for (uint8_t k = 0; k < COUNT; k++) {
        keys[k] = k;
        memset(value, k, SIZE);
        add_step(r, step,
                 (struct txn_op){ .key = bytes_from(&keys[k], 1),
                                  .write = TXN_WRITE_PUT,
                                  .value = bytes_from(value, SIZE) });
        end_entry(r);
    }
    restart_with_free_bytes(r, available);
    uint64_t before = r->stamp - 1, batch = apply_number(r->fixture.store->apply);
    for (uint8_t k = 0; k < COUNT; k++)
        add_step(r, step,
                 (struct txn_op){ .key = bytes_from(&keys[k], 1), .write = TXN_WRITE_DELETE });
    end_entry(r);
    *batches = apply_number(r->fixture.store->apply) - batch;
    unsigned kept = 0;
    struct storage_history *h = storage_history_open(r->fixture.store);
    for (uint8_t k = 0; k < COUNT; k++) {
        struct txn_row row = present_row(r, bytes_from(&keys[k], 1));
        err_t rc = storage_history_at(h, NS, bytes_from(&keys[k], 1), before, &row);
        kept += rc == ERR_OK;
        if (rc == ERR_OK)
            CHECK_BYTES(row.value, bytes_from(memset(value, k, SIZE), SIZE));
        else
            CHECK_EQ(rc, ERR_SNAPSHOT_EXPIRED);
    }
    storage_history_close(h);
    free(value);
    replica_free(r);
    return kept;
}

TEST(large_values_that_one_entry_replaces_are_kept_in_several_batches)
{
    uint64_t batches;
    CHECK_EQ(delete_large_values(/* available */ 1 << 30, &batches), COUNT);
    CHECK(batches >= 5);
}

TEST(a_delete_keeps_only_the_history_that_the_disk_has_room_for)
{
    uint64_t batches;
    unsigned kept = delete_large_values(/* available */ COUNT * SIZE, &batches);
    CHECK(kept >= COUNT / 3 && kept <= COUNT / 2);
}

TEST_MAIN()
