/* Scans that leave out deleted keys (store_skip.c, stretches.c). */
#include "testing/fixture.h"

#include <limits.h>
#include <time.h>

#include "apply/apply_int.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/prng.h"
#include "storage/damage.h"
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

static void apply_together(struct bench *b, const struct command *commands, unsigned count)
{
    struct err e = { 0 };
    struct buf entry = { 0 };
    uint32_t slot;
    must(storage_entry_begin(&entry, b->stamp += hlc_pack(1, 0), /* version */ 1));
    for (unsigned i = 0; i < count; i++)
        fixture_add(&entry, &commands[i]);
    storage_entry_end(&entry, count);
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

static void apply_command_alone(struct bench *b, const struct command *c)
{
    apply_together(b, c, 1);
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
        for (unsigned n = 0; n < TXN_OVERDUE_KEYS_MAX && from < to; n++)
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

static void write_raw(struct bench *b, enum command_kind kind, unsigned from, unsigned to)
{
    char room[KEY_ROOM], value[KEY_ROOM];
    for (unsigned n = from; n < to; n++) {
        struct command c = { .kind = kind, .namespace_id = NS, .key = key_of(n, room) };
        if (kind == COMMAND_RAW_PUT)
            c.value = key_of((unsigned)b->index, value);
        apply_command_alone(b, &c);
    }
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
    unsigned steps, seeks, gets;
    bool fails;                 /* each step of an iterator */
    uint64_t applied;           /* no scan knows a later stamp of the region */
    struct engine_batch *batch; /* has cut the stretches, but is not yet in the engine */
    uint64_t batch_number;
} t;

static void write_batch(void)
{
    if (t.batch != NULL)
        must(engine_mem.write(t.bench->store->engine, t.batch, t.batch_number, NULL));
    t.batch = NULL;
}

/* One batch has several puts and deletes of two neighbours, which have no key between them. */
static void write_raw_batch(unsigned number)
{
    enum { WRITES = 4 };
    char room[KEY_ROOM];
    struct command writes[WRITES];
    for (struct command *c = writes; c < writes + WRITES; c++) {
        *c = (struct command){ .namespace_id = NS, .key = key_of(number, room) };
        c->kind = prng_chance(&t.prng, 1, 3) ? COMMAND_RAW_PUT : COMMAND_RAW_DELETE;
        c->key.len += prng_below(&t.prng, 2); /* a zero byte */
    }
    apply_together(t.bench, writes, WRITES);
}

static void change_something(void)
{
    struct bench *b = t.bench;
    struct storage_range range = whole_range();
    struct storage_export *export;
    unsigned from = (unsigned)prng_below(&t.prng, KEYS),
             to = from + 1 + (unsigned)prng_below(&t.prng, 3);
    char room[KEY_ROOM];
    bool has_ended;
    switch (prng_below(&t.prng, 18)) {
    case 14:
        write_raw_batch(from);
        break;
    case 15:
        write_raw(b, COMMAND_RAW_PUT, from, from + 1);
        break;
    case 16:
    case 17:
        write_raw(b, COMMAND_RAW_DELETE, from, to + 2);
        break;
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
    case 6:
    case 7:
        run(b, TXN_COMMIT, TXN_WRITE_PUT, from, from + 1);
        run(b, TXN_COMMIT, TXN_WRITE_DELETE, from / 2, from / 2 + 1);
        break;
    default:
        run(b, TXN_COMMIT, TXN_WRITE_PUT, from, to);
        if (prng_chance(&t.prng, 2, 3))
            run(b, TXN_COMMIT, TXN_WRITE_DELETE, from / 2, to + 9);
    }
}

struct seen {
    struct buf keys;
    uint64_t newest;   /* of the deleted ones */
    uint64_t snapshot; /* keys that were deleted later count as rows; 0: none */
    bool is_raw, disturbs, writes_batch;
};

static void check_a_scan(bool may_write);

static err_t see(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    struct seen *s = user;
    struct txn_row row;
    CHECK(s->is_raw || txn_row_decode(version, stored, &row));
    if (s->is_raw || row.live || row.lock.attempt != 0 ||
        (s->snapshot != 0 && row.changed > s->snapshot)) {
        must_append(&s->keys, key);
        must_append(&s->keys, stored);
    } else if (row.changed > s->newest) {
        s->newest = row.changed;
    }
    if (s->writes_batch)
        write_batch();
    if (s->disturbs && prng_chance(&t.prng, 1, 3)) {
        change_something();
        check_a_scan(/* may_write */ false);
    }
    return ERR_OK;
}

/* A scan with a cursor uses no stretches. The range has the side rows of locks too. */
static void check_a_raw_scan(bool may_write)
{
    struct seen want = { .is_raw = true };
    struct seen have = { .is_raw = true, .disturbs = may_write, .writes_batch = t.batch != NULL };
    struct storage_cursor cursor = { 0 };
    struct buf next = { 0 };
    char rooms[2][KEY_ROOM];
    unsigned from = (unsigned)prng_below(&t.prng, KEYS / 2);
    bool is_whole = prng_chance(&t.prng, 1, 3), more;
    struct storage_scan scan = { .ns = NS,
                                 .start = is_whole ? BYTES("") : key_of(from, rooms[0]),
                                 .end =
                                     is_whole ? BYTES("\xff\xff") : key_of(2 * from + 9, rooms[1]),
                                 .limit = 1 + (uint32_t)prng_below(&t.prng, KEYS / 2),
                                 .limit_bytes = SIZE_MAX,
                                 .down = prng_chance(&t.prng, 1, 2),
                                 .cursor = &cursor };
    must(storage_scan(t.bench->store, &scan, see, &want, &more, &next, NULL));
    storage_cursor_close(t.bench->store, &cursor);
    must_append(&want.keys, buf_bytes(&next));
    scan.cursor = NULL;
    t.fails = prng_chance(&t.prng, 1, 8);
    if (t.fails) { /* such a scan must not note the rest of its range as deleted */
        struct seen part = { .is_raw = true };
        if (storage_scan(t.bench->store, &scan, see, &part, &more, &part.keys, NULL) == ERR_OK)
            CHECK_BYTES(buf_bytes(&part.keys), buf_bytes(&want.keys));
        buf_free(&part.keys);
        t.fails = false;
    }
    must(storage_scan(t.bench->store, &scan, see, &have, &more, &have.keys, NULL));
    CHECK_BYTES(buf_bytes(&have.keys), buf_bytes(&want.keys));
    buf_free(&want.keys);
    buf_free(&have.keys);
    buf_free(&next);
}

static void check_a_scan(bool may_write)
{
    if (prng_chance(&t.prng, 1, 4)) {
        check_a_raw_scan(may_write);
        return;
    }
    struct seen want = { 0 }, have = { .disturbs = may_write };
    char rooms[2][KEY_ROOM];
    uint8_t position[KEYS_LEN_MAX];
    struct buf next = { 0 };
    bool more, is_check = !may_write && prng_chance(&t.prng, 1, 3);
    unsigned from = (unsigned)prng_below(&t.prng, KEYS / 2);
    uint64_t now = t.bench->stamp;
    if (t.applied == 0 || prng_chance(&t.prng, 1, 4))
        t.applied = now;
    uint64_t applied = t.applied - hlc_pack(prng_below(&t.prng, 3), 0);
    have.writes_batch = t.batch != NULL && !is_check && prng_chance(&t.prng, 1, 2);
    bool is_one_page = may_write || have.writes_batch;
    bool is_snapshot = !is_check && prng_chance(&t.prng, 1, 4);
    struct storage_deleted deleted = {
        .applied = &applied,
        .rows_max = is_one_page ? UINT32_MAX : 1 + (uint32_t)prng_below(&t.prng, KEYS),
        .ends_above =
            is_check || is_snapshot ? now - hlc_pack(prng_below(&t.prng, 20), 0) : UINT64_MAX,
        .shows_newer = is_snapshot
    };
    want.snapshot = have.snapshot = is_snapshot ? deleted.ends_above : 0;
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
    scan.limit = is_one_page ? UINT32_MAX : 1 + (uint32_t)prng_below(&t.prng, 9);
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
        CHECK(deleted.newest == want.newest ||
              (deleted.newest > want.newest && deleted.newest <= t.applied));
    }
    CHECK_EQ(have.newest, 0);
    buf_free(&want.keys);
    buf_free(&have.keys);
    buf_free(&next);
}

static err_t write_between_scans(struct engine *engine, struct engine_batch *batch, uint64_t n,
                                 struct err *e)
{
    if (t.bench == NULL)
        return engine_mem.write(engine, batch, n, e);
    t.batch = batch;
    t.batch_number = n;
    check_a_scan(/* may_write */ false); /* which may write the batch after its first row */
    write_batch();
    check_a_scan(/* may_write */ false);
    return ERR_OK;
}

static err_t planned_error(struct engine_iter *iter, struct err *e)
{
    return t.fails ? err_set(e, ERR_IO, "a read has failed") : engine_mem.iter_error(iter, e);
}

static bool counted_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    t.steps++;
    return !t.fails && engine_mem.iter_next(iter, key, value);
}

static void counted_move(struct engine_iter *iter, struct bytes start, struct bytes end)
{
    t.seeks++;
    engine_mem.iter_move(iter, start, end);
}

static err_t counted_get(struct engine *engine, enum engine_family family, struct bytes key,
                         bool cached_only, struct buf *ret, struct err *e)
{
    t.gets++;
    return engine_mem.get(engine, family, key, cached_only, ret, e);
}

static struct bench open_in_memory(struct fixture *f, struct storage_limits limits)
{
    struct err e = { 0 };
    *f = fixture_new(1);
    t.ops = engine_mem;
    t.ops.write = write_between_scans;
    t.ops.iter_next = counted_next;
    t.ops.iter_error = planned_error;
    t.ops.iter_move = counted_move;
    t.ops.get = counted_get;
    f->config.engine = &t.ops;
    f->replays = false;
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
        struct bench b = open_in_memory(
            &f, (struct storage_limits){ .stretch_rows = 1 + seed % 3 * 2,
                                         .stretch_bytes = seed < 3 ? 300u << 2 * seed : 0 });
        prng_seed(&t.prng, seed);
        t.bench = &b;
        t.applied = 0;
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

static err_t count_row(void *count, struct bytes key, uint64_t version, struct bytes stored)
{
    (void)key, (void)version, (void)stored;
    ++*(unsigned *)count;
    return ERR_OK;
}

/* Scans the keys from `from` on, which must have `want` values. Returns `newest`. */
static uint64_t scan_from(struct bench *b, unsigned from, bool down, uint64_t applied,
                          unsigned want)
{
    char room[KEY_ROOM];
    struct storage_deleted deleted = { &applied, UINT32_MAX, UINT64_MAX, .newest = 0 };
    struct storage_scan scan = { .cas = true,
                                 .ns = NS,
                                 .start = key_of(from, room),
                                 .limit = want + 1,
                                 .limit_bytes = SIZE_MAX,
                                 .down = down,
                                 .deleted = &deleted };
    unsigned count = 0;
    bool more;
    t.steps = t.seeks = t.gets = 0;
    must(storage_scan(b->store, &scan, count_row, &count, &more, &(struct buf){ 0 }, NULL));
    CHECK_EQ(count, want);
    return deleted.newest;
}

static void put_and_delete(struct bench *b, unsigned from, unsigned to)
{
    run(b, TXN_COMMIT, TXN_WRITE_PUT, from, to);
    run(b, TXN_COMMIT, TXN_WRITE_DELETE, from, to);
}

TEST(scans_pay_for_the_live_rows_while_scattered_keys_come_and_go)
{
    enum { ENDED = 5000, LIVE = 100, STRIDE = 1913 };
    struct fixture f;
    struct bench b = open_in_memory(
        &f, (struct storage_limits){ .stretch_rows = 16, .stretch_bytes = 200 << 10 });
    put_and_delete(&b, 0, ENDED);
    scan_from(&b, 0, /* down */ false, b.stamp, 0);
    for (unsigned round = 0, n = LIVE; round < 8; round++) {
        /* in one round, the pieces fit into the memory only if the writes join them */
        for (unsigned end = n + (round == 5 ? 3000 : 150); n < end; n++) {
            unsigned begins = n * STRIDE % ENDED, ends = (n - LIVE) * STRIDE % ENDED;
            run(&b, TXN_COMMIT, TXN_WRITE_PUT, begins, begins + 1);
            run(&b, TXN_COMMIT, TXN_WRITE_DELETE, ends, ends + 1);
        }
        scan_from(&b, 0, /* down */ round % 2, b.stamp, LIVE);
        CHECK(t.steps + t.gets < 2 * LIVE && t.seeks < LIVE / 5);
    }
    storage_apply_free(b.apply);
    fixture_free(&f);
}

static void scan_raw(struct bench *b, bool down, unsigned want)
{
    struct storage_scan scan = { .ns = NS, .limit = 1000, .limit_bytes = SIZE_MAX, .down = down };
    unsigned count = 0;
    bool more;
    t.steps = t.seeks = t.gets = 0;
    must(storage_scan(b->store, &scan, count_row, &count, &more, &(struct buf){ 0 }, NULL));
    CHECK_EQ(count, want);
}

/* A step of RocksDB would pass the markers of all deletes between two rows. */
TEST(raw_scans_take_no_step_among_many_deletes_and_no_seek_among_few)
{
    enum { ROWS = 1000, GAP = 100 };
    struct fixture f;
    struct bench b = open_in_memory(&f, (struct storage_limits){ 0 });
    write_raw(&b, COMMAND_RAW_PUT, 0, ROWS);
    for (unsigned n = 1; n < ROWS; n += 2)
        write_raw(&b, COMMAND_RAW_DELETE, n, n + 1);
    for (int down = 0; down < 2; down++)
        scan_raw(&b, down, ROWS / 2);
    CHECK_EQ(t.seeks + t.gets, 1); /* to the start */
    for (unsigned n = 0; n < ROWS; n += GAP)
        write_raw(&b, COMMAND_RAW_DELETE, n + 1, n + GAP);
    for (int down = 0; down < 2; down++)
        scan_raw(&b, down, ROWS / GAP);
    CHECK(t.steps <= 2); /* for the first row, which has no stretch before it */
    storage_apply_free(b.apply);
    fixture_free(&f);
}

TEST(rows_that_fill_a_stretch_are_read_by_steps)
{
    enum { ROWS = 500 };
    struct fixture f;
    struct bench b = open_in_memory(&f, (struct storage_limits){ 0 });
    put_and_delete(&b, 0, ROWS);
    scan_from(&b, 0, /* down */ false, b.stamp, 0);
    run(&b, TXN_COMMIT, TXN_WRITE_PUT, 0, ROWS);
    scan_from(&b, 0, /* down */ false, b.stamp, ROWS);
    CHECK(t.seeks + t.gets <= 2);
    storage_apply_free(b.apply);
    fixture_free(&f);
}

/* With a read stamp that its region has not reached, a transaction would overlook a conflict. */
TEST(after_a_split_no_scan_gets_a_stamp_of_the_other_region)
{
    enum { SPLIT = 50 };
    struct fixture f;
    struct bench b = open_in_memory(&f, (struct storage_limits){ .stretch_rows = 2 });
    put_and_delete(&b, 0, 2 * SPLIT);
    uint64_t applied = scan_from(&b, 0, /* down */ false, b.stamp, 0);
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = SPLIT - 5; i > 0; i--)
            put_and_delete(&b, i, i + 1);
        CHECK_EQ(scan_from(&b, SPLIT, /* down */ false, applied, 0), applied);
    }
    CHECK(t.steps < 5);
    storage_apply_free(b.apply);
    fixture_free(&f);
}

/* The other replicas may have rows where this one has seen none. */
TEST(no_scan_jumps_over_the_keys_of_an_outvoted_replica)
{
    struct fixture f;
    struct bench b = open_in_memory(&f, (struct storage_limits){ 0 });
    struct storage_range range = whole_range();
    put_and_delete(&b, 0, 100);
    scan_from(&b, 0, /* down */ false, b.stamp, 0);
    storage_distrust(b.store, &range);
    run(&b, TXN_COMMIT, TXN_WRITE_PUT, 200, 201); /* the hole comes with the next batch */
    for (int down = 0; down < 2; down++) {
        char rooms[2][KEY_ROOM];
        struct storage_deleted deleted = { &b.stamp, UINT32_MAX, UINT64_MAX, .newest = 0 };
        struct storage_scan scan = { .cas = true,
                                     .ns = NS,
                                     .start = key_of(10, rooms[0]),
                                     .end = key_of(90, rooms[1]),
                                     .limit = 1,
                                     .down = down,
                                     .deleted = &deleted };
        unsigned count = 0;
        bool more;
        CHECK_EQ(storage_scan(b.store, &scan, count_row, &count, &more, &(struct buf){ 0 }, NULL),
                 ERR_DATA_LOSS);
    }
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
    stretches_close(b.store->stretches[ENGINE_CAS]);
    CHECK_OK(stretches_open(world_env(world), ENGINE_CAS, 32, 1 << 20,
                            &b.store->stretches[ENGINE_CAS], &e),
             e);
    measure(&b, "swept and forgotten", pops, /* is_new */ true);
    storage_apply_free(b.apply);
    storage_close(b.store);
    world_close(world);
    free(dir);
}

TEST_MAIN()
