/* Scans that leave out deleted keys (store_skip.c, stretches.c). */
#include "testing/fixture.h"

#include <limits.h>
#include <time.h>

#include "apply_int.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/prng.h"
#include "storage/rows.h"
#include "store_int.h"
#include "txn/step.h"
#include "uv/world.h"

enum { REGION = 5, NS = 1, KEY_ROOM = 12 };

struct bench {
    struct storage *store;
    struct storage_apply *apply;
    raft_index index;
    uint64_t stamp; /* of the last entry */
};

static struct bytes key_of(unsigned number, char room[KEY_ROOM])
{
    snprintf(room, KEY_ROOM, "%08u", number);
    return BYTES(room);
}

static void apply_command_alone(struct bench *b, const struct command *c)
{
    struct err e = { 0 };
    struct buf entry = { 0 };
    uint32_t slot;
    must(storage_entry_begin(&entry, b->stamp += hlc_pack(1, 0), /* version */ 1));
    fixture_add(&entry, c);
    storage_entry_end(&entry, 1);
    struct raft_ent ent = { .term = 1,
                            .index = ++b->index,
                            .len = (uint32_t)entry.len,
                            .type = RAFT_ENT_NORMAL,
                            .data = entry.data };
    must(storage_apply_entry(b->apply, REGION, &ent, /* version */ 1, &slot));
    CHECK_OK(storage_apply_run(b->store, b->apply, &e), e);
    storage_apply_reset(b->apply);
    buf_free(&entry);
}

/* Applies steps with one op for each key in [from, to). */
static void run(struct bench *b, enum txn_step_kind kind, enum txn_write_kind write, unsigned from,
                unsigned to)
{
    struct buf ops = { 0 }, body = { 0 };
    char room[KEY_ROOM];
    while (from < to) {
        struct command c = { .namespace_id = NS };
        buf_clear(&ops);
        for (unsigned n = 0; n < TXN_OLD_OPS_MAX && from < to; n++)
            txn_put_op(&ops, &(struct txn_op){ .key = key_of(from++, room), .write = write });
        struct txn_step step = { .kind = kind,
                                 .retention_s = 1,
                                 .lock = { 1, UINT64_MAX, 0, .primary = BYTES("p") },
                                 .ops = buf_bytes(&ops) };
        must(command_make_txn(&c, &step, &body, NULL));
        apply_command_alone(b, &c);
    }
    buf_free(&ops);
    buf_free(&body);
}

/* ---- Against a scan of all rows ---- */

enum { KEYS = 60 };

static struct storage_range whole_range(void)
{
    return (struct storage_range){ .start = bytes_from("\0\0\0\1", 4), .end_unbounded = true };
}

static struct {
    struct bench *bench;
    struct prng prng;
    struct buf snapshot;
    struct engine_ops ops; /* engine_mem, with write_between_scans() */
    unsigned steps;
} t;

static void change_something(void)
{
    struct bench *b = t.bench;
    struct storage_range range = whole_range();
    struct storage_export *export;
    unsigned from = (unsigned)prng_below(&t.prng, KEYS),
             to = from + 1 + (unsigned)prng_below(&t.prng, 3);
    char room[KEY_ROOM];
    bool has_ended;
    switch (prng_below(&t.prng, 12)) {
    case 0:
        run(b, TXN_LOCK, TXN_WRITE_PUT, from, from + 1);
        break;
    case 1:
        run(b, TXN_RELEASE, 0, 0, KEYS);
        break;
    case 2:
        b->stamp += hlc_pack(300, 0);
        run(b, TXN_SWEEP, 0, from, to);
        break;
    case 3:
        apply_command_alone(b, &(struct command){ .kind = COMMAND_ROW,
                                                  .namespace_id = NS,
                                                  .key = key_of(from, room),
                                                  .expected_version = b->stamp + 1,
                                                  .value = bytes_from("\1\1\1\0\0\0", 6) });
        break;
    case 4:
        must(storage_import(b->store, &range, buf_bytes(&t.snapshot), NULL));
        buf_clear(&t.snapshot);
        break;
    case 5:
        buf_clear(&t.snapshot);
        must(storage_export_open(b->store, &range, &export, NULL));
        must(storage_export_next(export, SIZE_MAX, &t.snapshot, &has_ended, NULL));
        storage_export_close(export);
        break;
    default:
        run(b, TXN_COMMIT, TXN_WRITE_PUT, from, to);
        if (prng_chance(&t.prng, 2, 3))
            run(b, TXN_COMMIT, TXN_WRITE_DELETE, from / 2, to + 9);
    }
}

struct seen {
    struct buf keys;
    uint64_t newest; /* of the deleted ones */
    bool disturbs;
};

static void check_a_scan(bool may_write);

static err_t see(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    struct seen *s = user;
    struct txn_row row;
    CHECK(txn_row_decode(version, stored, &row));
    if (row.live || row.lock.attempt != 0)
        must_append(&s->keys, key);
    else if (row.changed > s->newest)
        s->newest = row.changed;
    if (s->disturbs && prng_chance(&t.prng, 1, 3)) {
        change_something();
        check_a_scan(/* may_write */ false);
    }
    return ERR_OK;
}

static void check_a_scan(bool may_write)
{
    struct seen want = { 0 }, have = { .disturbs = may_write };
    char rooms[2][KEY_ROOM];
    uint8_t position[KEYS_LEN_MAX];
    struct buf next = { 0 };
    bool more, is_check = !may_write && prng_chance(&t.prng, 1, 3);
    unsigned from = (unsigned)prng_below(&t.prng, KEYS / 2);
    uint64_t now = t.bench->stamp, applied = now - hlc_pack(prng_below(&t.prng, 3), 0);
    struct storage_deleted deleted = {
        .applied = &applied,
        .rows_max = may_write ? UINT32_MAX : 1 + (uint32_t)prng_below(&t.prng, KEYS),
        .ends_above = is_check ? now - hlc_pack(prng_below(&t.prng, 20), 0) : UINT64_MAX
    };
    struct storage_scan scan = { .cas = true,
                                 .ns = NS,
                                 .start = key_of(from, rooms[0]),
                                 .end =
                                     key_of(from + (unsigned)prng_below(&t.prng, KEYS), rooms[1]),
                                 .limit = UINT32_MAX,
                                 .limit_bytes = SIZE_MAX,
                                 .down = prng_chance(&t.prng, 1, 2) };
    must(storage_scan(t.bench->store, &scan, see, &want, &more, &next, NULL));
    scan.deleted = &deleted;
    scan.limit = may_write ? UINT32_MAX : 1 + (uint32_t)prng_below(&t.prng, 9);
    do {
        buf_clear(&next);
        must(storage_scan(t.bench->store, &scan, see, &have, &more, &next, NULL));
        if (more && scan.down)
            scan.end = keys_after(buf_bytes(&next), position);
        else if (more)
            scan.start = bytes_from(memcpy(position, next.data, next.len), next.len);
    } while (more);
    CHECK_EQ(deleted.newest > deleted.ends_above, want.newest > deleted.ends_above);
    if (want.newest <= deleted.ends_above) {
        CHECK_BYTES(buf_bytes(&have.keys), buf_bytes(&want.keys));
        CHECK(deleted.newest >= want.newest && deleted.newest <= now);
    }
    CHECK_EQ(have.newest, 0);
    buf_free(&want.keys);
    buf_free(&have.keys);
    buf_free(&next);
}

static err_t write_between_scans(struct engine *engine, struct engine_batch *batch, uint64_t n,
                                 struct err *e)
{
    if (t.bench != NULL)
        check_a_scan(/* may_write */ false);
    err_t rc = engine_mem.write(engine, batch, n, e);
    if (t.bench != NULL)
        check_a_scan(/* may_write */ false);
    return rc;
}

static bool counted_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    t.steps++;
    return engine_mem.iter_next(iter, key, value);
}

static struct bench open_in_memory(struct fixture *f, struct storage_limits limits)
{
    struct err e = { 0 };
    *f = fixture_new(1);
    t.ops = engine_mem;
    t.ops.write = write_between_scans;
    t.ops.iter_next = counted_next;
    f->config.engine = &t.ops;
    f->config.without_raft = false;
    f->config.engine_config.memtable_bytes = 64 << 20;
    f->config.limits = limits;
    CHECK_OK(fixture_init(f, &e), e);
    CHECK_OK(fixture_open(f, &e), e);
    return (struct bench){ f->store, storage_apply_new(f->store), .stamp = hlc_pack(5000, 0) };
}

TEST(scans_miss_no_row_and_no_change_beside_writes_and_snapshots)
{
    for (uint32_t seed = 0; seed < 6; seed++) {
        struct fixture f;
        struct bench b =
            open_in_memory(&f, (struct storage_limits){ .stretch_rows = 1 + seed % 3 * 2,
                                                        .stretch_bytes = seed < 3 ? 300 : 0 });
        prng_seed(&t.prng, seed);
        t.bench = &b;
        for (unsigned round = 0; round < 400; round++) {
            change_something();
            check_a_scan(/* may_write */ true);
        }
        t.bench = NULL;
        buf_free(&t.snapshot);
        storage_apply_free(b.apply);
        fixture_free(&f);
    }
}

/* ---- The cost ---- */

static err_t note_number(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    char text[KEY_ROOM] = "";
    (void)version, (void)stored;
    *(unsigned *)user = (unsigned)strtoul(memcpy(text, key.data, key.len), NULL, 10);
    return ERR_OK;
}

/* Returns the first key from `from` on, or the last one. UINT_MAX: there is none, or a change after `ends_above`. */
static unsigned first_row(struct bench *b, unsigned from, bool down, uint64_t ends_above)
{
    char room[KEY_ROOM];
    struct storage_deleted deleted = { &b->stamp, UINT32_MAX, ends_above, .newest = 0 };
    struct storage_scan scan = { .cas = true,
                                 .ns = NS,
                                 .start = key_of(from, room),
                                 .limit = 1,
                                 .limit_bytes = SIZE_MAX,
                                 .down = down,
                                 .deleted = &deleted };
    struct buf next = { 0 };
    unsigned number = UINT_MAX;
    bool more;
    t.steps = 0;
    must(storage_scan(b->store, &scan, note_number, &number, &more, &next, NULL));
    buf_free(&next);
    return number;
}

TEST(queues_and_stacks_take_few_steps_however_many_keys_are_deleted)
{
    enum { POPS = 2000, FEW = 40, BURST = 300, OTHER = 10000000 };
    struct fixture f;
    struct bench b = open_in_memory(&f, (struct storage_limits){ 0 });
    for (unsigned i = 0; i < POPS; i++) {
        run(&b, TXN_COMMIT, TXN_WRITE_PUT, i, i + 1);
        CHECK(first_row(&b, 0, /* down */ i >= POPS / 2, UINT64_MAX) == i && t.steps < FEW);
        uint64_t read = b.stamp;
        CHECK(first_row(&b, 0, /* down */ false, read) == i && t.steps < FEW);
        run(&b, TXN_COMMIT, TXN_WRITE_DELETE, i, i + 1);
        CHECK(first_row(&b, 0, /* down */ i >= POPS / 2, UINT64_MAX) == UINT_MAX && t.steps < FEW);
        CHECK(first_row(&b, 0, /* down */ false, read) == UINT_MAX && t.steps < FEW);
    }
    /* one stretch has two empty queues, and then both get many keys */
    run(&b, TXN_COMMIT, TXN_WRITE_PUT, OTHER, OTHER + POPS);
    run(&b, TXN_COMMIT, TXN_WRITE_DELETE, OTHER, OTHER + POPS);
    run(&b, TXN_COMMIT, TXN_WRITE_PUT, 2 * OTHER, 2 * OTHER + FEW);
    run(&b, TXN_COMMIT, TXN_WRITE_DELETE, 2 * OTHER, 2 * OTHER + FEW);
    CHECK_EQ(first_row(&b, 0, /* down */ false, UINT64_MAX), UINT_MAX);
    for (unsigned queue = 0; queue <= OTHER; queue += OTHER)
        run(&b, TXN_COMMIT, TXN_WRITE_PUT, queue + POPS, queue + POPS + BURST);
    for (unsigned queue = 0; queue <= OTHER; queue += OTHER)
        CHECK(first_row(&b, queue, /* down */ false, UINT64_MAX) == queue + POPS && t.steps < FEW);
    storage_apply_free(b.apply);
    fixture_free(&f);
}

/* Returns the mean CPU time in microseconds. */
static double time_of_first_row(struct bench *b, unsigned from, bool down, unsigned want,
                                unsigned times)
{
    struct timespec began, ended;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &began);
    for (unsigned i = 0; i < times; i++)
        CHECK_EQ(first_row(b, from, down, UINT64_MAX), want);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &ended);
    return ((double)(ended.tv_sec - began.tv_sec) * 1e6 +
            (double)(ended.tv_nsec - began.tv_nsec) / 1e3) /
           times;
}

/* Two keys have `pops` deleted ones on each side. `is_new`: no scan has passed these yet. */
static void measure(struct bench *b, const char *when, unsigned pops, bool is_new)
{
    for (int down = 0; down < 2; down++) {
        double first = time_of_first_row(b, 0, down, pops + down, 1);
        double later = time_of_first_row(b, 0, down, pops + down, 200);
        if (getenv("POPS") != NULL)
            printf("%s, %s: first scan %.0f us, later ones %.1f us\n", when, down ? "down" : "up",
                   first, later);
        else if (is_new)
            CHECK(later < first / 10);
    }
    if (getenv("POPS") != NULL)
        printf("%s, a scan that begins at its row: %.1f us\n", when,
               time_of_first_row(b, pops, /* down */ false, pops, 200));
}

TEST(rocksdb_passes_tombstones_and_its_own_markers_once)
{
    unsigned pops = getenv("POPS") != NULL ? (unsigned)strtoul(getenv("POPS"), NULL, 10) : 10000;
    struct storage_ident ident = { .store_id = 1, .incarnation = 2 };
    char *dir = test_dir();
    struct storage_config config = { .path = dir, .engine = &engine_rocks };
    struct bench b = { .stamp = hlc_pack(5000, 0) };
    struct err e = { 0 };
    struct world *world;
    CHECK_OK(world_open(&world, &e), e);
    CHECK_OK(storage_init(world_env(world), &config, &ident, NULL, &e), e);
    CHECK_OK(storage_open(world_env(world), &config, &b.store, &e), e);
    b.apply = storage_apply_new(b.store);
    run(&b, TXN_COMMIT, TXN_WRITE_PUT, 0, 2 * pops + 2);
    run(&b, TXN_COMMIT, TXN_WRITE_DELETE, 0, pops);
    run(&b, TXN_COMMIT, TXN_WRITE_DELETE, pops + 2, 2 * pops + 2);
    measure(&b, "tombstones", pops, /* is_new */ true);
    b.stamp += hlc_pack(2000, 0);
    run(&b, TXN_SWEEP, 0, 0, 2 * pops + 2);
    measure(&b, "swept", pops, /* is_new */ false);
    stretches_close(b.store->stretches);
    CHECK_OK(stretches_open(world_env(world), 32, 1 << 20, &b.store->stretches, &e), e);
    b.store->apply->stretches = b.store->stretches;
    measure(&b, "swept and forgotten", pops, /* is_new */ true);
    storage_apply_free(b.apply);
    storage_close(b.store);
    world_close(world);
    free(dir);
}

TEST_MAIN()
