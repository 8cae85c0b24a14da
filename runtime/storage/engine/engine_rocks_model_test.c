/* RocksDB beside a model, with random writes, hidden ranges, ingested and dropped files, compactions, restarts, and
 * range tombstones as release 0.5 has left them.
 *
 *   states   [ durable | batch | batch | newest ]       a restart must find one of them
 *
 * MODEL_SEED is the first seed, MODEL_SEEDS their number. A seed does not fix the timing of RocksDB's threads. */
#include "base/test.h"

#include <rocksdb/c.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/must.h"
#include "base/prng.h"
#include "testing/range_tombstone.h"
#include "uv/world.h"

enum { KEYS = 600, FAMILIES = 2, VALUE_MAX = 3000, STATES = 64, VIEWS = 3, STEPS = 1500 };

#pragma GCC visibility push(default) /* otherwise RocksDB would not call these functions */

/* No power is cut here, so syncs would only take time. */
int fsync(int fd)
{
    return (void)fd, 0;
}

int fdatasync(int fd)
{
    return (void)fd, 0;
}

#pragma GCC visibility pop

struct state {
    uint32_t values[FAMILIES][KEYS]; /* 0: no row */
};

struct span {
    enum engine_family family;
    unsigned from, to;
};

/* An iterator that stays open, and what it must see. */
struct view {
    struct engine_iter *iter;
    enum engine_family family;
    bool down;
    struct state state;
};

struct model {
    struct world *world;
    char *dir;
    struct engine *engine;
    struct engine_reclaim reclaim;
    struct prng prng;
    uint32_t last_value;
    struct state now, states[STATES]; /* after batch n, at n % STATES */
    struct engine_snapshot *snapshot;
    struct state of_snapshot;
    struct view views[VIEWS];
    uint64_t
        last_hiding; /* get_durable ignores hidden ranges, so it waits until this batch is durable */
    unsigned dropped_files, swept_rows;
    struct err e;
};

static const struct engine_ops *const ops = &engine_rocks;

#define KEY(n) bytes_from((uint8_t[]){ 'k', (uint8_t)((n) >> 8), (uint8_t)(n) }, 3)

static unsigned below(struct model *m, unsigned limit)
{
    return (unsigned)prng_range(&m->prng, 0, limit - 1);
}

/* The result is valid until the next call. */
static struct bytes value_of(uint32_t n)
{
    static uint64_t words[VALUE_MAX / 8];
    size_t count = 1 + n * 7919u % (VALUE_MAX / 8);
    for (size_t i = 0; i < count; i++)
        words[i] = ((uint64_t)n * VALUE_MAX + i) * UINT64_C(0x9e3779b97f4a7c15);
    return bytes_from(words, 8 * count);
}

/* Half of the spans have bounds in common, like regions. */
static struct span random_span(struct model *m)
{
    unsigned unit = below(m, 2) ? 20 : 1, from = below(m, KEYS / unit) * unit;
    unsigned to = from + unit * (1 + below(m, (below(m, 8) ? 40 : KEYS / 2) / unit));
    return (struct span){ below(m, FAMILIES), from, to < KEYS ? to : KEYS };
}

static uint64_t durable_batch(struct model *m)
{
    uint64_t n;
    CHECK_OK(ops->durable(m->engine, &n, &m->e), m->e);
    return n;
}

/* ---- Reads ---- */

static void check_rows(struct engine_iter *iter, const struct state *state, struct span s,
                       bool down)
{
    struct bytes key, value;
    for (unsigned i = 0; i < s.to - s.from; i++) {
        unsigned n = down ? s.to - 1 - i : s.from + i;
        if (state->values[s.family][n] == 0)
            continue;
        CHECK(ops->iter_next(iter, &key, &value));
        CHECK_BYTES(key, KEY(n));
        CHECK(bytes_equal(value, value_of(state->values[s.family][n])));
    }
    CHECK(!ops->iter_next(iter, &key, &value));
    CHECK_EQ(ops->iter_error(iter, NULL), ERR_OK);
}

static void check_scan(struct model *m, const struct engine_snapshot *snapshot, struct span s)
{
    struct engine_iter *iter;
    must(ops->scan_at(m->engine, snapshot, s.family, KEY(s.from),
                      s.to < KEYS ? KEY(s.to) : (struct bytes){ 0 }, &iter, NULL));
    check_rows(iter, snapshot != NULL ? &m->of_snapshot : &m->now, s, /* down */ false);
    ops->iter_close(iter);
}

static void check_view(struct model *m, struct span s)
{
    struct view *v = &m->views[below(m, VIEWS)];
    if (v->iter == NULL || below(m, 4) == 0) {
        ops->iter_close(v->iter);
        *v = (struct view){ .family = s.family, .down = below(m, 2), .state = m->now };
        must((v->down ? ops->scan_down : ops->scan)(m->engine, s.family, KEY(s.from), KEY(s.to),
                                                    &v->iter, NULL));
    } else {
        s.family = v->family;
        ops->iter_move(v->iter, KEY(s.from), KEY(s.to));
    }
    check_rows(v->iter, &v->state, s, v->down);
}

static bool is_answer(err_t rc, const struct buf *got, uint32_t value)
{
    return value == 0 ? rc == ERR_NOT_FOUND
                      : rc == ERR_OK && bytes_equal(buf_bytes(got), value_of(value));
}

static void check_gets(struct model *m, enum engine_family family, unsigned n)
{
    struct buf got = { 0 };
    bool cached_only = below(m, 2);
    err_t rc = ops->get(m->engine, family, KEY(n), cached_only, &got, &m->e);
    CHECK((cached_only && rc == ERR_UNAVAILABLE) || is_answer(rc, &got, m->now.values[family][n]));
    buf_clear(&got);
    uint64_t batch = durable_batch(m);
    rc = ops->get_durable(m->engine, family, KEY(n), &got, &m->e);
    for (; batch >= m->last_hiding &&
           !is_answer(rc, &got, m->states[batch % STATES].values[family][n]);
         batch++)
        CHECK(batch < m->engine->front.tables.last);
    buf_free(&got);
}

/* ---- Writes ---- */

static void flush(struct model *m)
{
    CHECK_OK(ops->flush(m->engine, &m->e), m->e);
}

static void commit(struct model *m, struct engine_batch *batch)
{
    uint64_t n = m->engine->front.tables.last + 1;
    if (n - durable_batch(m) >= STATES)
        flush(m);
    CHECK_OK(ops->write(m->engine, batch, n, &m->e), m->e);
    if (m->engine->front.hidden != NULL)
        m->last_hiding = n + 1;
    ops->batch_free(batch);
    m->states[n % STATES] = m->now;
}

static void add_del_range(struct model *m, struct engine_batch *batch, struct span s)
{
    ops->del_range(batch, s.family, KEY(s.from), KEY(s.to));
    memset(&m->now.values[s.family][s.from], 0, (s.to - s.from) * sizeof(uint32_t));
}

static void del_range(struct model *m, struct span s)
{
    struct engine_batch *batch = ops->batch_new(m->engine);
    add_del_range(m, batch, s);
    commit(m, batch);
}

static void write_batch(struct model *m, struct span s)
{
    struct engine_batch *batch = ops->batch_new(m->engine);
    for (unsigned left = 1 + below(m, 30); left > 0; left--) {
        unsigned n = s.from + below(m, s.to - s.from), kind = below(m, 200);
        uint32_t value = m->now.values[s.family][n] = kind < 170 ? ++m->last_value : 0;
        if (value != 0)
            ops->put(batch, s.family, KEY(n), value_of(value));
        else
            ops->del(batch, s.family, KEY(n));
        if (kind == 0)
            add_del_range(m, batch, random_span(m));
    }
    commit(m, batch);
}

/* Sweeps a few rows, and sometimes writes beside that. Returns false if nothing is hidden in the span. */
static bool sweep(struct model *m, struct span s, bool may_write)
{
    struct engine_batch *batch = ops->batch_new(m->engine);
    struct engine_sweep swept = { .rows_max = 1 + below(m, 100) };
    err_t rc = ops->sweep(m->engine, batch, s.family, KEY(s.from), KEY(s.to), &swept, &m->e);
    if (rc == ERR_NOT_FOUND) {
        ops->batch_free(batch);
        return false;
    }
    CHECK_OK(rc, m->e);
    m->swept_rows += (unsigned)swept.rows;
    if (may_write && below(m, 2))
        write_batch(m, s);
    if (may_write && below(m, 4) == 0)
        del_range(m, s);
    commit(m, batch);
    return true;
}

static void write_old_tombstone(struct model *m, struct span s)
{
    range_tombstone_write(m->engine, s.family, KEY(s.from), KEY(s.to));
    memset(&m->now.values[s.family][s.from], 0, (s.to - s.from) * sizeof(uint32_t));
    m->states[m->engine->front.tables.last % STATES] = m->now;
}

/* Stands for other regions, which write between the flush of an ingestion and its end. */
static void write_beside(struct model *m, enum engine_family family)
{
    char *text = NULL;
    for (unsigned left = below(m, 3); left > 0; left--)
        rocksdb_put_cf(m->engine->db, m->engine->writing, m->engine->handles[family], &"abc"[left],
                       1, "", 0, &text);
    CHECK(text == NULL);
}

static void ingest(struct model *m, struct span s)
{
    char *path = must_format("%s/copy", m->dir);
    struct engine_file *file;
    if (below(m, 2))
        del_range(m, s);
    while (sweep(m, s, /* may_write */ false))
        ;
    flush(m);
    write_beside(m, s.family);
    struct state next = m->now;
    must(ops->file_new(m->engine, path, &file, NULL));
    for (unsigned n = s.from; n < s.to; n += 1 + below(m, 2)) {
        next.values[s.family][n] = ++m->last_value;
        must(ops->file_put(file, KEY(n), value_of(m->last_value), NULL));
    }
    must(ops->file_finish(file, NULL));
    ops->file_free(file);
    for (unsigned times = below(m, 8) ? 1 : 2; times > 0; times--) {
        err_t rc = ops->ingest(m->engine, s.family, path, &m->e);
        if (rc == ERR_DISK_FULL) /* a marker of `reclaim` is in the way */
            continue;
        CHECK_OK(rc, m->e);
        m->states[m->engine->front.tables.last % STATES] = m->now = next;
    }
    CHECK_EQ(unlink(path), 0);
    free(path);
}

/* ---- Restarts and dropped files ---- */

/* Small files and levels give the few rows a deep tree, with more files than may be open. */
static void open_engine(struct model *m)
{
    static const char *const names[] = { "target_file_size_base", "max_bytes_for_level_base",
                                         "max_bytes_for_level_multiplier" };
    static const char *const values[] = { "16384", "131072", "2" };
    struct engine_config config = { .path = m->dir,
                                    .create = true,
                                    .memtable_bytes = 1 << 20,
                                    .block_cache_bytes = 1 << 20,
                                    .open_files_max = below(m, 2) ? 30 : 0 };
    char *text = NULL;
    m->reclaim = (struct engine_reclaim){ 0 };
    CHECK_OK(ops->open(world_env(m->world), &config, &m->engine, &m->e), m->e);
    for (unsigned family = 0; family < FAMILIES; family++)
        rocksdb_set_options_cf(m->engine->db, m->engine->handles[family], family == 0 ? 3 : 1,
                               names, values, &text);
    CHECK(text == NULL);
}

static void close_engine(struct model *m)
{
    for (struct view *v = m->views; v < m->views + VIEWS; v++) {
        ops->iter_close(v->iter);
        v->iter = NULL;
    }
    ops->snapshot_free(m->engine, m->snapshot);
    m->snapshot = NULL;
    ops->close(m->engine);
}

static void restart(struct model *m)
{
    uint64_t durable = durable_batch(m), last = m->engine->front.tables.last;
    close_engine(m);
    open_engine(m);
    CHECK(m->engine->front.tables.last >= durable && m->engine->front.tables.last <= last);
    m->now = m->states[m->engine->front.tables.last % STATES];
    for (unsigned family = 0; family < FAMILIES; family++)
        check_scan(m, NULL, (struct span){ family, 0, KEYS });
}

static void reclaim(struct model *m)
{
    m->reclaim.disk_full = below(m, 4) == 0;
    if (below(m, 30) == 0)
        m->reclaim.full = ENGINE_FULL_BEGIN;
    ops->reclaim(m->engine, &m->reclaim);
}

/* Drops the files of a hidden range, as store_erase.c does. */
static void erase(struct model *m, struct span s)
{
    del_range(m, s);
    flush(m);
    if (below(m, 2))
        reclaim(m);
    size_t files = ops->files_within(m->engine, s.family, KEY(s.from), KEY(s.to));
    err_t rc = ops->drop_files(m->engine, s.family, KEY(s.from), KEY(s.to), &m->e);
    CHECK(rc == ERR_UNAVAILABLE || (rc == ERR_OK && m->snapshot == NULL));
    m->dropped_files += rc == ERR_OK ? (unsigned)files : 0;
    if (below(m, 20) == 0)
        restart(m);
}

static void change_snapshot(struct model *m)
{
    ops->snapshot_free(m->engine, m->snapshot);
    m->snapshot = below(m, 3) == 0 ? ops->snapshot(m->engine) : NULL;
    m->of_snapshot = m->now;
}

static void step(struct model *m, bool has_old_tombstones)
{
    struct span s = random_span(m);
    unsigned kind = below(m, 400);
    if (kind < 290)
        write_batch(m, s);
    else if (kind < 327)
        (void)sweep(m, s, /* may_write */ true);
    else if (kind < 330 && has_old_tombstones)
        write_old_tombstone(m, s);
    else if (kind < 360)
        ingest(m, s);
    else if (kind < 375)
        erase(m, s);
    else if (kind < 393)
        reclaim(m);
    else if (kind < 399)
        change_snapshot(m);
    else
        restart(m);
    for (unsigned i = 0; i < 3; i++, s = random_span(m)) {
        check_gets(m, s.family, s.from);
        check_view(m, s);
    }
    check_scan(m, m->snapshot, s);
}

static unsigned setting(const char *name)
{
    const char *text = getenv(name);
    return text != NULL ? (unsigned)strtoul(text, NULL, 10) : 1;
}

TEST(all_reads_agree_with_the_model)
{
    for (unsigned i = 0; i < setting("MODEL_SEEDS"); i++) {
        struct model *m = must_calloc(1, sizeof *m);
        fprintf(stderr, "MODEL_SEED=%u\n", setting("MODEL_SEED") + i);
        prng_seed(&m->prng, setting("MODEL_SEED") + i);
        m->dir = test_dir();
        CHECK_OK(world_open(&m->world, &m->e), m->e);
        open_engine(m);
        for (unsigned k = 0; k < STEPS; k++)
            step(m, /* has_old_tombstones */ k > STEPS / 2);
        restart(m);
        CHECK(m->dropped_files > 0 && m->swept_rows > 0);
        close_engine(m);
        world_close(m->world);
        free(m->dir);
        free(m);
    }
}

TEST_MAIN()
