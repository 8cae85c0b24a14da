#include "model.h"

#include "invariants_int.h"

struct batch {
    struct engine_batch *inner;
    struct buf rows, kinds; /* a chunk, and an enum step for each of its rows */
};
enum step { PUT, DELETE, DELETE_RANGE };

/* A scan or a snapshot. */
struct reader {
    struct list link;
    struct model *model;
    void *inner; /* NULL: it belongs to a probe */
    uint64_t version;
    enum engine_family family;
    struct buf start, end; /* of the rows that are still to come */
    bool has_end, down;
    bool is_cut_short; /* it has ended before its last row */
};

static struct engine_front *front_of(const struct model *m)
{
    return (struct engine_front *)m->engine;
}

struct model *model_of(struct engine *engine)
{
    return (struct model *)(uintptr_t)((struct engine_front *)engine)->back;
}

uint64_t model_durable(const struct model *m)
{
    uint64_t n = 0;
    (void)engine_mem.durable(m->engine, &n, NULL);
    return n;
}

struct bytes model_get(const struct mem_rows *rows, uint64_t version, enum engine_family family,
                       struct bytes key)
{
    struct bytes found, value;
    bool exists = mem_rows_seek(rows, family, key, /* exclusive */ false, version, &found, &value);
    return exists && bytes_equal(found, key) ? value : (struct bytes){ 0 };
}

bool model_next(const struct mem_rows *rows, uint64_t version, const struct range_part *part,
                struct row *row)
{
    bool has_begun = row->key.data != NULL;
    row->family = part->family;
    return mem_rows_seek(rows, part->family, has_begun ? row->key : part->start, has_begun, version,
                         &row->key, &row->value) &&
           (part->end.data == NULL || bytes_compare(row->key, part->end) < 0);
}

/* ---- The stored rows, when no table waits ---- */

static bool is_drained(const struct model *m)
{
    return front_of(m)->tables.drained == front_of(m)->tables.last;
}

/* Compares the model with the stored rows, or `adopts` them. Returns their number. */
static uint64_t match_stored(struct model *m, struct range_part part, bool adopts)
{
    const struct mem_rows *stored = engine_mem_rows(m->engine);
    struct row ours = { 0 }, its = { 0 };
    bool has_ours = model_next(m->rows, NEWEST, &part, &ours),
         has_its = model_next(stored, NEWEST, &part, &its);
    uint64_t count = 0;
    for (; has_ours || has_its; count++) {
        int order = !has_its ? -1 : !has_ours ? 1 : bytes_compare(ours.key, its.key);
        struct bytes key = order < 0 ? ours.key : its.key;
        bool is_shown = order >= 0 && hidden_at(front_of(m)->hidden, part.family, key) == NULL;
        if (is_shown ? order > 0 || !bytes_equal(ours.value, its.value) : order <= 0) {
            REQUIRE_ROW(NULL, part.family, key, adopts, "the engine stores what was written");
            must(mem_rows_set(m->rows, part.family, key, is_shown ? &its.value : NULL, m->version));
        }
        if (order <= 0)
            has_ours = model_next(m->rows, NEWEST, &part, &ours);
        if (order >= 0)
            has_its = model_next(stored, NEWEST, &part, &its);
    }
    return count;
}

static void match_all_stored(struct model *m, bool adopts)
{
    enum { VERSIONS_PER_ROW = 8 };
    m->compare_at = m->version;
    for (struct range_part part = { 0 }; part.family < ENGINE_FAMILIES; part.family++)
        if (part.family != ENGINE_TICK)
            m->compare_at += VERSIONS_PER_ROW * match_stored(m, part, adopts);
}

/* Advances `row` to the next record of a hidden range as of a batch. */
static bool next_hidden(const struct model *m, uint64_t batch, struct row *row,
                        struct range_part *ret)
{
    static const uint8_t marks[] = { ENGINE_HIDDEN_MARK, ENGINE_HIDDEN_MARK + 1 };
    struct range_part records = { ENGINE_TICK, bytes_from(marks, 1), bytes_from(marks + 1, 1) };
    if (!model_next(engine_mem_rows(m->engine), batch, &records, row))
        return false;
    *ret = (struct range_part){ row->key.data[1], row->value, after(row->key, 2) };
    return true;
}

void model_add_hidden(const struct model *m, struct buf *ranges)
{
    const struct hidden *set = front_of(m)->hidden;
    struct range_part record;
    for (uint64_t batch = model_durable(m); batch <= front_of(m)->tables.drained; batch++)
        for (struct row row = { 0 }; next_hidden(m, batch, &row, &record);)
            (void)holes_add(ranges, &record);
    for (size_t i = 0; set != NULL && i < set->count; i++) {
        const struct hidden_range *r = set->ranges[i];
        (void)holes_add(ranges, &(struct range_part){ r->family, r->start, r->end });
    }
}

static void check_hidden_records(const struct model *m)
{
    const struct hidden *set = front_of(m)->hidden;
    struct range_part record;
    size_t count = 0;
    for (struct row row = { 0 }; next_hidden(m, NEWEST, &row, &record); count++) {
        const struct hidden_range *r = hidden_at(set, record.family, record.start);
        REQUIRE_ROW(NULL, record.family, record.start,
                    r != NULL && bytes_equal(r->start, record.start) &&
                        bytes_equal(r->end, record.end),
                    "a start would hide only what is hidden now");
    }
    REQUIRE(NULL, 0, count == (set != NULL ? set->count : 0), "each hidden range has its record");
}

static void check_tables(struct model *m)
{
    const struct write_back *w = &front_of(m)->tables;
    uint64_t bytes = (w->active != NULL ? row_tree_bytes(w->active->rows) : 0) +
                     (w->frozen != NULL ? row_tree_bytes(w->frozen->rows) : 0);
    REQUIRE(NULL, 0, w->waiting_bytes == bytes && (w->bytes == bytes || !list_empty(&m->readers)),
            "the size of the write-back tables is that of their rows");
    REQUIRE(NULL, 0,
            is_drained(m) == (bytes == 0) && is_drained(m) == (w->backlog == ENGINE_BACKLOG_NONE),
            "a batch is drained, or waits in a table");
    REQUIRE(NULL, 0, model_durable(m) <= w->drained, "only drained batches are durable");
    if (!is_drained(m))
        return;
    check_hidden_records(m);
    if (m->version >= m->compare_at)
        match_all_stored(m, /* adopts */ false);
}

/* ---- The engine and its files ---- */

static err_t checked_open(struct env *env, const struct engine_config *config, struct engine **ret,
                          struct err *e)
{
    err_t rc = engine_mem.open(env, config, ret, e);
    if (rc != ERR_OK)
        return rc;
    struct model *m = must_malloc(sizeof *m);
    *m = (struct model){ .engine = *ret, .rows = mem_rows_new(), .version = MODEL_VERSIONS };
    m->back = *front_of(m)->back;
    front_of(m)->back = &m->back;
    list_init(&m->readers);
    match_all_stored(m, /* adopts */ true);
    return ERR_OK;
}

static void checked_close(struct engine *engine)
{
    if (engine == NULL)
        return;
    struct model *m = model_of(engine);
    engine_mem.close(engine);
    mem_rows_free(m->rows);
    free(m);
}

static err_t checked_drain(struct engine *engine, struct err *e)
{
    err_t rc = engine_mem.drain(engine, e);
    if (rc == ERR_OK)
        check_tables(model_of(engine));
    return rc;
}

static err_t checked_flush(struct engine *engine, struct err *e)
{
    struct model *m = model_of(engine);
    err_t rc = engine_mem.flush(engine, e);
    REQUIRE(NULL, 0, rc != ERR_OK || model_durable(m) == front_of(m)->tables.last,
            "a flush makes all batches durable");
    if (rc == ERR_OK && m->written != NULL) /* a salvage writes records of hidden ranges itself */
        check_tables(m);
    return rc;
}

static void adopt_files(struct model *m, struct range_part part)
{
    m->version++;
    if (is_drained(m))
        match_stored(m, part, /* adopts */ true);
}

static err_t checked_ingest(struct engine *engine, enum engine_family family, const char *path,
                            struct err *e)
{
    err_t rc = engine_mem.ingest(engine, family, path, e);
    adopt_files(model_of(engine), (struct range_part){ .family = family });
    return rc;
}

static err_t checked_drop_files(struct engine *engine, enum engine_family family,
                                struct bytes start, struct bytes end, struct err *e)
{
    struct model *m = model_of(engine);
    struct range_part hidden;
    bool is_safe = model_durable(m) == front_of(m)->tables.last;
    for (struct row row = { 0 }; !is_safe && next_hidden(m, model_durable(m), &row, &hidden);)
        is_safe = hidden.family == family && model_part_has(&hidden, start) &&
                  bytes_compare(end, hidden.end) <= 0;
    REQUIRE_ROW(NULL, family, start, is_safe, "no crash shows the range of a dropped file again");
    err_t rc = engine_mem.drop_files(engine, family, start, end, e);
    adopt_files(m, (struct range_part){ family, start, end });
    return rc;
}

/* ---- Writes ---- */

static struct engine_batch *checked_batch_new(struct engine *engine)
{
    struct batch *b = must_calloc(1, sizeof *b);
    b->inner = engine_mem.batch_new(engine);
    return (struct engine_batch *)b;
}

static void checked_batch_free(struct engine_batch *batch)
{
    struct batch *b = (struct batch *)batch;
    if (b == NULL)
        return;
    engine_mem.batch_free(b->inner);
    buf_free(&b->rows);
    buf_free(&b->kinds);
    free(b);
}

/* These two return the engine's own batch. */
static struct engine_batch *forget_steps(struct engine_batch *batch)
{
    struct batch *b = (struct batch *)batch;
    buf_clear(&b->rows);
    buf_clear(&b->kinds);
    return b->inner;
}

static struct engine_batch *add_step(struct engine_batch *batch, uint8_t kind, struct row row)
{
    struct batch *b = (struct batch *)batch;
    must(chunk_put_row(&b->rows, &row));
    must_append(&b->kinds, bytes_from(&kind, 1));
    return b->inner;
}

static void checked_batch_clear(struct engine_batch *batch)
{
    engine_mem.batch_clear(forget_steps(batch));
}

static size_t checked_batch_bytes(const struct engine_batch *batch)
{
    return engine_mem.batch_bytes(((const struct batch *)batch)->inner);
}

static void checked_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                        struct bytes value)
{
    engine_mem.put(add_step(batch, PUT, (struct row){ family, key, value }), family, key, value);
}

static void checked_del(struct engine_batch *batch, enum engine_family family, struct bytes key)
{
    engine_mem.del(add_step(batch, DELETE, (struct row){ family, .key = key }), family, key);
}

static void checked_del_range(struct engine_batch *batch, enum engine_family family,
                              struct bytes start, struct bytes end)
{
    engine_mem.del_range(add_step(batch, DELETE_RANGE, (struct row){ family, start, end }), family,
                         start, end);
}

static err_t checked_sweep(struct engine *engine, struct engine_batch *batch,
                           enum engine_family family, struct bytes start, struct bytes end,
                           struct engine_sweep *sweep, struct err *e)
{
    return engine_mem.sweep(engine, forget_steps(batch), family, start, end, sweep, e);
}

static void prune(struct model *m)
{
    uint64_t floor = m->version - MODEL_VERSIONS;
    list_for_each(node, &m->readers) {
        const struct reader *r = container_of(node, struct reader, link);
        floor = r->version < floor ? r->version : floor;
    }
    mem_rows_prune(m->rows, floor);
}

static err_t checked_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                           struct err *e)
{
    struct model *m = model_of(engine);
    struct batch *b = (struct batch *)batch;
    const uint64_t changes = front_of(m)->changes;
    err_t rc = engine_mem.write(engine, b->inner, n, e);
    if (rc != ERR_OK)
        return rc;
    if (++m->version % MODEL_VERSIONS == 0)
        prune(m);
    struct bytes rest = buf_bytes(&b->rows);
    struct row step;
    bool has_range = false;
    for (const uint8_t *kind = b->kinds.data; chunk_take_row(&rest, &step); kind++) {
        if (*kind != DELETE_RANGE) {
            must(mem_rows_set(m->rows, step.family, step.key, *kind == PUT ? &step.value : NULL,
                              m->version));
            continue;
        }
        struct range_part range = { step.family, step.key, step.value };
        for (struct row row = { 0 }; model_next(m->rows, NEWEST, &range, &row);)
            must(mem_rows_set(m->rows, row.family, row.key, NULL, m->version));
        has_range = true;
    }
    if (has_range || changes != front_of(m)->changes)
        m->compare_at = 0;
    check_tables(m);
    if (m->written != NULL)
        m->written(m->user, buf_bytes(&b->rows), has_range);
    return ERR_OK;
}

/* ---- Reads ---- */

static err_t checked_get(struct engine *engine, enum engine_family family, struct bytes key,
                         bool cached_only, struct buf *ret, struct err *e)
{
    struct model *m = model_of(engine);
    struct bytes value;
    bool exists =
        mem_rows_get(m->rows, family, key, NEWEST, ENGINE_READ_DISK, &value) == MEM_ROWS_FOUND;
    if (m->is_probed)
        return exists ? buf_append(ret, value) : ERR_NOT_FOUND;
    size_t len = ret->len;
    err_t rc = engine_mem.get(engine, family, key, cached_only, ret, e);
    if ((rc == ERR_OK || rc == ERR_NOT_FOUND) && family != ENGINE_TICK)
        REQUIRE_ROW(NULL, family, key,
                    rc == ERR_OK ? exists && bytes_equal(after(buf_bytes(ret), len), value)
                                 : !exists,
                    "a get returns what was written last");
    return rc;
}

static struct reader *reader_new(struct model *m, void *inner)
{
    struct reader *r = must_malloc(sizeof *r);
    *r = (struct reader){ .model = m, .inner = inner, .version = m->version };
    list_push_back(&m->readers, &r->link);
    return r;
}

/* Returns the engine's own reader. */
static void *reader_free(struct reader *r)
{
    if (r == NULL)
        return NULL;
    void *inner = r->inner;
    list_remove(&r->link);
    buf_free(&r->start);
    buf_free(&r->end);
    free(r);
    return inner;
}

static void aim(struct reader *r, struct bytes start, struct bytes end)
{
    assign(&r->start, start);
    assign(&r->end, end);
    r->has_end = end.data != NULL;
    r->is_cut_short = false;
}

static err_t open_scan(struct engine *engine, struct engine_scan s, struct engine_iter **ret,
                       struct err *e)
{
    const struct reader *snapshot = (const struct reader *)s.snapshot;
    struct model *m = model_of(engine);
    struct engine_iter *inner = NULL;
    err_t rc = ERR_OK;
    if (!m->is_probed && s.is_bulk)
        rc = engine_mem.scan_at(engine, snapshot != NULL ? snapshot->inner : NULL, s.family,
                                s.start, s.end, &inner, e);
    else if (!m->is_probed)
        rc = (s.down ? engine_mem.scan_down : engine_mem.scan)(engine, s.family, s.start, s.end,
                                                               &inner, e);
    if (rc != ERR_OK)
        return rc;
    struct reader *r = reader_new(m, inner);
    r->version = snapshot != NULL ? snapshot->version : m->version;
    r->family = s.family;
    r->down = s.down;
    aim(r, s.start, s.end);
    *ret = (struct engine_iter *)r;
    return ERR_OK;
}

static err_t checked_scan(struct engine *engine, enum engine_family family, struct bytes start,
                          struct bytes end, struct engine_iter **ret, struct err *e)
{
    return open_scan(engine, (struct engine_scan){ NULL, family, start, .end = end }, ret, e);
}

static err_t checked_scan_down(struct engine *engine, enum engine_family family, struct bytes start,
                               struct bytes end, struct engine_iter **ret, struct err *e)
{
    return open_scan(engine, (struct engine_scan){ NULL, family, start, end, .down = true }, ret,
                     e);
}

static err_t checked_scan_at(struct engine *engine, const struct engine_snapshot *at,
                             enum engine_family family, struct bytes start, struct bytes end,
                             struct engine_iter **ret, struct err *e)
{
    return open_scan(engine, (struct engine_scan){ at, family, start, end, .is_bulk = true }, ret,
                     e);
}

static bool expect_next(struct reader *r, struct row *ret)
{
    struct range_part rest = { r->family, .start = buf_bytes(&r->start) };
    if (r->has_end)
        rest.end = r->end.len > 0 ? buf_bytes(&r->end) : BYTES("");
    bool has_row = r->down ? mem_rows_seek_down(r->model->rows, r->family, rest.end, r->version,
                                                &ret->key, &ret->value) &&
                                 model_part_has(&rest, ret->key)
                           : model_next(r->model->rows, r->version, &rest, ret);
    if (!has_row)
        return false;
    assign(r->down ? &r->end : &r->start, ret->key);
    must_append(&r->start, bytes_from("", !r->down));
    r->has_end |= r->down;
    return true;
}

static bool checked_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    struct reader *r = (struct reader *)iter;
    struct row row = { 0 };
    if (r->family == ENGINE_TICK)
        return engine_mem.iter_next(r->inner, key, value);
    bool is_expected = expect_next(r, &row);
    if (r->inner == NULL) {
        *key = row.key;
        *value = row.value;
        return is_expected;
    }
    bool has_row = engine_mem.iter_next(r->inner, key, value);
    REQUIRE_ROW(NULL, r->family, *key,
                !has_row ||
                    (is_expected && bytes_equal(*key, row.key) && bytes_equal(*value, row.value)),
                "a scan returns the rows as they were when it began");
    r->is_cut_short |= is_expected && !has_row;
    return has_row;
}

static err_t checked_iter_error(struct engine_iter *iter, struct err *e)
{
    struct reader *r = (struct reader *)iter;
    err_t rc = r->inner != NULL ? engine_mem.iter_error(r->inner, e) : ERR_OK;
    REQUIRE_ROW(NULL, r->family, buf_bytes(&r->start), rc != ERR_OK || !r->is_cut_short,
                "a scan returns all rows, or an error");
    return rc;
}

static void checked_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end)
{
    struct reader *r = (struct reader *)iter;
    aim(r, start, end);
    if (r->inner != NULL)
        engine_mem.iter_move(r->inner, start, end);
}

static void checked_iter_close(struct engine_iter *iter)
{
    engine_mem.iter_close(reader_free((struct reader *)iter));
}

static struct engine_snapshot *checked_snapshot(struct engine *engine)
{
    struct model *m = model_of(engine);
    return (void *)reader_new(m, m->is_probed ? NULL : engine_mem.snapshot(engine));
}

static void checked_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    engine_mem.snapshot_free(engine, reader_free((struct reader *)snapshot));
}

struct engine_ops model_ops(void)
{
    struct engine_ops ops = engine_mem;
    ops.open = checked_open;
    ops.close = checked_close;
    ops.drain = checked_drain;
    ops.flush = checked_flush;
    ops.ingest = checked_ingest;
    ops.drop_files = checked_drop_files;
    ops.batch_new = checked_batch_new;
    ops.batch_free = checked_batch_free;
    ops.batch_clear = checked_batch_clear;
    ops.batch_bytes = checked_batch_bytes;
    ops.put = checked_put;
    ops.del = checked_del;
    ops.del_range = checked_del_range;
    ops.sweep = checked_sweep;
    ops.write = checked_write;
    ops.get = checked_get;
    ops.scan = checked_scan;
    ops.scan_down = checked_scan_down;
    ops.scan_at = checked_scan_at;
    ops.iter_next = checked_iter_next;
    ops.iter_error = checked_iter_error;
    ops.iter_move = checked_iter_move;
    ops.iter_close = checked_iter_close;
    ops.snapshot = checked_snapshot;
    ops.snapshot_free = checked_snapshot_free;
    return ops;
}
