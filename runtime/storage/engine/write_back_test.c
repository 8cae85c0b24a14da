/* The tables in front of the memory engine, against a model, with drains at any moment. */
#include "storage/engine_mem.h"

#include "base/duration.h"
#include "base/must.h"
#include "base/prng.h"
#include "base/test.h"
#include "engine_front.h"
#include "sim_world/world.h"

enum { KEYS = 3000, KEY_ROOM = 24, READERS = 4 };

/* A row's value is the number of its batch; 0: there is no row. */
struct rows {
    uint32_t values[KEYS];
};

struct reader {
    struct engine_snapshot *snapshot;
    struct engine_iter *iter;
    struct rows rows;
    int at, end; /* the keys that `iter` has yet to pass, towards `end` */
    bool down;
};

static struct {
    struct sim_disk *disk;
    struct sim_world *world;
    struct engine *engine;
    struct prng prng;
    struct rows now;
    uint32_t last;
    struct reader readers[READERS];
    uint8_t key_bytes[KEYS][KEY_ROOM];
    struct bytes keys[KEYS]; /* ascending */
} t;

static unsigned below(unsigned limit)
{
    return (unsigned)prng_below(&t.prng, limit);
}

static int by_bytes(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Keys share long prefixes, are prefixes of each other, and differ only in zeros at their ends. */
static void make_keys(void)
{
    for (unsigned i = 0; i < KEYS; i++) {
        uint8_t *key = memset(t.key_bytes[i], 0, KEY_ROOM);
        unsigned family = i / 1000, number = i % 1000 / 4, at = 1 + 8 * family;
        memset(key, 'a' + (int)family, at);
        key[at] = (uint8_t)(number / 16 * 17);
        key[at + 1] = (uint8_t)(number % 16 * 17);
        t.keys[i] = bytes_from(key, at + 2 + i % 4);
    }
    qsort(t.keys, KEYS, sizeof *t.keys, by_bytes);
}

static void open_engine(uint64_t memory_bytes)
{
    struct engine_config config = { .path = "/db", .create = true, .memtable_bytes = memory_bytes };
    must(engine_mem.open(sim_world_env(t.world), &config, &t.engine, NULL));
}

static void begin(uint64_t seed, uint64_t memory_bytes)
{
    memset(&t, 0, sizeof t);
    prng_seed(&t.prng, seed);
    make_keys();
    t.disk = sim_disk_new(seed);
    t.world = sim_world_new(seed, t.disk);
    open_engine(memory_bytes);
}

static void close_reader(struct reader *r)
{
    engine_mem.iter_close(r->iter);
    engine_mem.snapshot_free(t.engine, r->snapshot);
    r->iter = NULL;
    r->snapshot = NULL;
}

static void finish(void)
{
    for (unsigned i = 0; i < READERS; i++)
        close_reader(&t.readers[i]);
    must(engine_mem.flush(t.engine, NULL));
    CHECK_EQ(((struct engine_front *)t.engine)->tables.bytes, 0);
    CHECK_EQ(((struct engine_front *)t.engine)->tables.waiting_bytes, 0);
    engine_mem.close(t.engine);
    sim_world_close(t.world);
    sim_disk_free(t.disk);
}

static void write_batch(unsigned count)
{
    struct engine_batch *batch = engine_mem.batch_new(t.engine);
    unsigned first = below(KEYS), spread = below(2) ? KEYS : 40;
    t.last++;
    while (count-- > 0) {
        unsigned i = (first + below(spread)) % KEYS, end = i + 1 + below(30);
        if (below(400) == 0 && end < KEYS) {
            engine_mem.del_range(batch, ENGINE_DEFAULT, t.keys[i], t.keys[end]);
            memset(&t.now.values[i], 0, (end - i) * sizeof *t.now.values);
        } else if ((t.now.values[i] = below(3) > 0 ? t.last : 0) != 0) {
            engine_mem.put(batch, ENGINE_DEFAULT, t.keys[i], bytes_from(&t.last, sizeof t.last));
        } else {
            engine_mem.del(batch, ENGINE_DEFAULT, t.keys[i]);
        }
    }
    must(engine_mem.write(t.engine, batch, t.last, NULL));
    engine_mem.batch_free(batch);
}

static void sweep(void)
{
    struct engine_batch *batch = engine_mem.batch_new(t.engine);
    if (engine_mem.sweep(t.engine, batch, ENGINE_DEFAULT, BYTES(""), (struct bytes){ 0 },
                         &(struct engine_sweep){ .rows_max = 1 + below(20) }, NULL) == ERR_OK)
        must(engine_mem.write(t.engine, batch, ++t.last, NULL));
    engine_mem.batch_free(batch);
}

static void check_get(unsigned i)
{
    struct buf value = { 0 };
    err_t rc = engine_mem.get(t.engine, ENGINE_DEFAULT, t.keys[i], ENGINE_READ_DISK, &value, NULL);
    CHECK_EQ(rc, t.now.values[i] != 0 ? ERR_OK : ERR_NOT_FOUND);
    CHECK_BYTES(buf_bytes(&value), bytes_from(&t.now.values[i], rc == ERR_OK ? 4 : 0));
    buf_free(&value);
}

/* Opens a scan, perhaps of a snapshot that the reader has or takes; or moves the scan that it has. */
static void begin_scan(struct reader *r)
{
    int start = (int)below(KEYS - 1), end = start + 1 + (int)below(below(4) ? 100 : KEYS);
    end = end < KEYS - 1 ? end : KEYS - 1;
    if (r->iter != NULL && below(2) == 0) {
        engine_mem.iter_move(r->iter, t.keys[start], t.keys[end]);
    } else if (r->snapshot != NULL && below(4) > 0) {
        engine_mem.iter_close(r->iter);
        must(engine_mem.scan_at(t.engine, r->snapshot, ENGINE_DEFAULT, t.keys[start], t.keys[end],
                                &r->iter, NULL));
        r->down = false;
    } else {
        close_reader(r);
        r->rows = t.now;
        r->snapshot = below(2) == 0 ? engine_mem.snapshot(t.engine) : NULL;
        r->down = below(2) == 0;
        must((r->down ? engine_mem.scan_down : engine_mem.scan)(
            t.engine, ENGINE_DEFAULT, t.keys[start], t.keys[end], &r->iter, NULL));
    }
    r->at = r->down ? end - 1 : start;
    r->end = r->down ? start - 1 : end;
}

static void read_some(struct reader *r)
{
    struct bytes key, value;
    if (r->at == r->end)
        begin_scan(r);
    for (unsigned left = below(100); left > 0 && r->at != r->end; left--) {
        if (r->rows.values[r->at] != 0) {
            CHECK(engine_mem.iter_next(r->iter, &key, &value));
            CHECK_BYTES(key, t.keys[r->at]);
            CHECK_BYTES(value, bytes_from(&r->rows.values[r->at], 4));
        }
        r->at += r->down ? -1 : 1;
    }
    CHECK(r->at != r->end || !engine_mem.iter_next(r->iter, &key, &value));
    CHECK_EQ(engine_mem.iter_error(r->iter, NULL), ERR_OK);
}

/* The largest tables have trees of three levels. */
TEST(reads_see_their_moment_whenever_tables_are_drained)
{
    for (uint64_t seed = 0; seed < 6; seed++) {
        begin(seed, /* memory_bytes */ UINT64_C(2048) << (2 * seed));
        for (unsigned step = 0; step < 2500; step++) {
            write_batch(1 + below(20));
            if (below(8u << (2 * seed)) == 0)
                must(engine_mem.drain(t.engine, NULL));
            if (below(10) == 0)
                sweep();
            check_get(below(KEYS));
            read_some(&t.readers[below(READERS)]);
        }
        finish();
    }
}

static uint64_t drained(void)
{
    return ((struct engine_front *)t.engine)->tables.drained;
}

TEST(write_drains_only_when_both_tables_are_full)
{
    begin(1, /* memory_bytes */ 4096);
    CHECK_EQ(engine_mem.backlog(t.engine), ENGINE_BACKLOG_NONE);
    for (enum engine_backlog next = ENGINE_BACKLOG_SOME; next <= ENGINE_BACKLOG_FULL; next++) {
        do
            write_batch(1);
        while (engine_mem.backlog(t.engine) < next);
        CHECK(engine_mem.backlog(t.engine) == next && drained() == 0);
    }
    write_batch(1);
    CHECK(drained() > 0 && engine_mem.backlog(t.engine) == ENGINE_BACKLOG_DUE);
    must(engine_mem.drain(t.engine, NULL));
    CHECK(drained() == t.last - 1 && engine_mem.backlog(t.engine) == ENGINE_BACKLOG_SOME);
    must(engine_mem.drain(t.engine, NULL));
    CHECK(drained() == t.last && engine_mem.backlog(t.engine) == ENGINE_BACKLOG_NONE);
    finish();
}

TEST(one_large_batch_takes_the_room_of_both_tables)
{
    begin(1, /* memory_bytes */ 4096);
    write_batch(200);
    CHECK(drained() == 0 && engine_mem.backlog(t.engine) == ENGINE_BACKLOG_FULL);
    write_batch(1);
    CHECK(drained() == t.last - 1 && engine_mem.backlog(t.engine) == ENGINE_BACKLOG_SOME);
    finish();
}

/* The real engine runs beside other threads. Here they get their turn just before it opens the rows. */
static const struct engine_back *real;
static unsigned interruptions;

static void interrupt(void)
{
    if (interruptions == 0)
        return;
    interruptions--;
    write_batch(50);
    must(engine_mem.flush(t.engine, NULL));
}

static err_t interrupted_scan(struct engine *engine, const struct engine_scan *scan,
                              struct engine_iter **ret, struct err *e)
{
    interrupt();
    return real->scan(engine, scan, ret, e);
}

static struct engine_snapshot *interrupted_snapshot(struct engine *engine)
{
    interrupt();
    return real->snapshot(engine);
}

TEST(reader_begins_again_if_a_drain_has_overtaken_it)
{
    begin(2, /* memory_bytes */ 1 << 20);
    struct engine_front *front = (struct engine_front *)t.engine;
    struct engine_back back = *(real = front->back);
    struct reader *r = &t.readers[0];
    back.scan = interrupted_scan;
    back.snapshot = interrupted_snapshot;
    front->back = &back;
    for (unsigned round = 0; round < 10; round++) {
        write_batch(KEYS);
        interruptions = 1;
        r->snapshot = round % 2 == 0 ? engine_mem.snapshot(t.engine) : NULL;
        must(engine_mem.scan_at(t.engine, r->snapshot, ENGINE_DEFAULT, BYTES(""),
                                (struct bytes){ 0 }, &r->iter, NULL));
        r->rows = t.now;
        for (r->at = 0, r->end = KEYS; r->at != r->end;)
            read_some(r);
        close_reader(r);
    }
    finish();
}

TEST(scan_returns_no_row_of_a_table_behind_a_damaged_block)
{
    struct engine_iter *iter;
    struct bytes key, value;
    begin(3, /* memory_bytes */ 1 << 20);
    write_batch(KEYS);
    must(engine_mem.flush(t.engine, NULL));
    must(engine_mem_damage(t.engine, ENGINE_DEFAULT, t.keys[100], t.keys[200], NULL));
    write_batch(KEYS);
    must(engine_mem.scan(t.engine, ENGINE_DEFAULT, BYTES(""), (struct bytes){ 0 }, &iter, NULL));
    while (engine_mem.iter_next(iter, &key, &value))
        CHECK(bytes_compare(key, t.keys[100]) < 0);
    CHECK_EQ(engine_mem.iter_error(iter, NULL), ERR_CORRUPTION);
    engine_mem.iter_close(iter);
    finish();
}

TEST(failed_drain_keeps_its_rows_and_stops_all_writes)
{
    begin(4, /* memory_bytes */ 1 << 20);
    write_batch(KEYS);
    must(engine_mem_damage(t.engine, ENGINE_CAS, BYTES("a"), BYTES("b"), NULL));
    CHECK(engine_mem_compact(t.engine));
    CHECK_EQ(engine_mem.drain(t.engine, NULL), ERR_CORRUPTION);
    struct engine_batch *batch = engine_mem.batch_new(t.engine);
    CHECK_EQ(engine_mem.write(t.engine, batch, t.last + 1, NULL), ERR_CORRUPTION);
    CHECK_EQ(engine_mem.flush(t.engine, NULL), ERR_CORRUPTION);
    engine_mem.batch_free(batch);
    for (unsigned i = 0; i < KEYS; i++)
        check_get(i);
    engine_mem.close(t.engine);
    open_engine(/* memory_bytes */ 1 << 20);
    finish();
}

static void put_values(unsigned first, unsigned count, size_t bytes)
{
    struct engine_batch *batch = engine_mem.batch_new(t.engine);
    uint8_t *value = must_calloc(1, bytes);
    for (unsigned i = first; i < first + count; i++)
        engine_mem.put(batch, ENGINE_DEFAULT, t.keys[i], bytes_from(value, bytes));
    must(engine_mem.write(t.engine, batch, ++t.last, NULL));
    engine_mem.batch_free(batch);
    free(value);
}

TEST(rows_without_room_wait_some_seconds_to_be_replaced)
{
    enum { MIB = 1 << 20 };
    struct disk_account account = { .total = 100 * MIB, .available = 5 * MIB };
    begin(5, /* memory_bytes */ MIB);
    struct write_back *tables = &((struct engine_front *)t.engine)->tables;
    tables->account = &account;
    put_values(0, 4, MIB);
    put_values(4, 4, MIB);
    must(engine_mem.drain(t.engine, NULL));
    put_values(0, 4, 1);
    must(engine_mem.drain(t.engine, NULL));
    CHECK_EQ(tables->drained, 0);
    put_values(4, 4, 1);
    must(engine_mem.drain(t.engine, NULL));
    CHECK_EQ(tables->drained, 4);

    put_values(0, 4, MIB);
    must(engine_mem.drain(t.engine, NULL));
    CHECK_EQ(tables->drained, 4);
    sim_world_run_for(t.world, 6 * SECOND);
    must(engine_mem.drain(t.engine, NULL));
    CHECK_EQ(tables->drained, 5);
    finish();
}

TEST_MAIN()
