/* An engine in memory, for tests and simulations. A crash may undo batches that are not durable, so simulations find
 * callers that rely on them.
 *
 *   file   | magic | batch | batch | batch | ...        path/CURRENT, written and synced through env
 *                          ^synced          ^written             ^last
 *          |<- durable() ->|<- a crash may remove any suffix of this ->|
 *
 * A batch here is a drained table (write_back.h), so their numbers have gaps.
 *
 * All rows are in memory, each version with the number of its batch. write() changes the rows at once. When the
 * unsynced tables reach half of `memtable_bytes`, write() also writes them to the file, and when they reach
 * `memtable_bytes`, it syncs the file. The disk decides which unsynced batches survive a crash; a simulated disk draws
 * that from its seed. An open reads the file up to the first invalid batch, and cuts off the rest. So incomplete
 * batches, and batches after a missing one, never reappear.
 *
 * 1. A reader at batch n sees the newest version <= n of every key (mem_rows.c).
 * 2. An old version is kept while a reader sees it, or while a crash could undo its successors (prune_versions).
 * 3. After an open no key counts as cached, as after a restart on a real disk. A get of an existing key with
 *    `cached_only` returns ERR_UNAVAILABLE until the key is written, or read without `cached_only`.
 * 4. Iterators have no pointers to rows, because rows may change between two steps. Each step searches for the key that
 *    follows the last one. */
#include "storage/engine_mem.h"

#include <assert.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/must.h"
#include "engine_front.h"
#include "engine_int.h"
#include "env/marks.h"
#include "mem_damage.h"
#include "mem_file.h"
#include "mem_rows.h"

enum {
    /* bytes before each batch in the file: u64 length, u64 number, u64 crc32c of these two and the batch */
    FRAME_HEADER = 24,
    SYNC_AFTER_BYTES = 1 << 20, /* default of `memtable_bytes` */
    /* the file is compacted when its size exceeds FILE_MAX_GROWTH * (live data + `memtable_bytes`) */
    FILE_MAX_GROWTH = 4,
    ROW_CACHE_BYTES_MAX = 128 << 10, /* a simulation opens many engines, with few rows each */
};
[[gnu::nonstring]] static const char magic[8] = "FLOTMEM1";

struct engine_iter {
    struct engine_front_iter front;
    struct engine *engine;
    enum engine_family family;
    uint64_t as_of; /* sees the rows as they were after this batch */
    /* `from` and `end`: the range; `key` and `value`: the row that was returned last */
    struct buf from, end, key, value;
    bool down;    /* reads the keys in descending order */
    bool bounded; /* `end` is the end key; otherwise there is none */
    bool begun, ended;
    err_t rc; /* the error that has ended the scan */
    struct engine_iter *prev, *next;
};

struct engine_snapshot {
    struct engine_front_snapshot front;
    struct engine_iter reader; /* only `as_of` and the links of the list are used */
};

struct engine {
    struct engine_front front;
    struct env *env;
    /* protects `rows`, `readers`, `last` and `durable` */
    struct env_lock *lock;
    struct buf path;
    struct mem_rows *rows;
    struct engine_iter *readers; /* iterators and snapshots */
    uint64_t last, durable;      /* numbers of batches */

    struct env_lock *writing; /* for changing rows, and for the fields below; taken before `lock` */
    struct env_file *file;
    struct buf pending;      /* encoded batches that are not yet in the file */
    struct buf ends;         /* array of uint64_t: file offset where each unsynced batch ends */
    uint64_t file_end;       /* size of the file */
    uint64_t synced_end;     /* its size at the last sync */
    uint64_t next_end;       /* size of the file after `pending` is written */
    size_t sync_after_bytes; /* write() syncs the file when `unsynced_bytes` reaches this */
    size_t unsynced_bytes;   /* size of all tables since the last sync, also those in `pending` */
    bool sync_on_flush_only; /* see engine_mem_hold() */
    struct mem_damage damage;
};

/* Drops old versions of rows. Keeps those that a reader may see, and those that a crash could roll back to. */
static void prune_versions(struct engine *engine)
{
    uint64_t floor = engine->durable;
    for (const struct engine_iter *reader = engine->readers; reader != NULL; reader = reader->next)
        if (reader->as_of < floor)
            floor = reader->as_of;
    mem_rows_prune(engine->rows, floor);
}

/* ---- Batches ---- */

static void add_row(void *rows, enum engine_family family, const struct tree_row *row)
{
    mem_file_add_row(rows, row->is_deleted ? ROW_DELETE : ROW_PUT, family, row_tree_key(row),
                     row_tree_value(row));
}

/* Applies the rows of batch `n` in memory. mem_file.h shows their format. ERR_CORRUPTION: a row is malformed.
 * That can happen despite a valid checksum, if a faulty program has written the file. */
static err_t apply_rows(struct engine *engine, struct bytes rows, uint64_t n)
{
    while (rows.len > 0) {
        uint32_t key_len, value_len;
        if (rows.len < ROW_HEADER)
            return ERR_CORRUPTION;
        memcpy(&key_len, rows.data + 2, 4);
        memcpy(&value_len, rows.data + 6, 4);
        uint64_t row_bytes = (uint64_t)ROW_HEADER + key_len + value_len;
        uint8_t kind = rows.data[0], family = rows.data[1];
        if (row_bytes > rows.len || family >= ENGINE_FAMILIES || kind < ROW_PUT ||
            kind > ROW_DELETE)
            return ERR_CORRUPTION;
        struct bytes key = bytes_from(rows.data + ROW_HEADER, key_len);
        struct bytes value = bytes_from(rows.data + ROW_HEADER + key_len, value_len);
        err_t rc = mem_rows_set(engine->rows, (enum engine_family)family, key,
                                kind == ROW_PUT ? &value : NULL, n);
        if (rc != ERR_OK)
            return rc;
        rows = bytes_from(rows.data + row_bytes, rows.len - row_bytes);
    }
    return ERR_OK;
}

/* ---- The file ---- */

/* Returns the checksum of a batch in the file. It covers the length (head[0]), the number (head[1]) and the body. */
static uint64_t frame_checksum(const uint64_t head[3], struct bytes body)
{
    return crc32c(crc32c(0, bytes_from(head, 2 * sizeof head[0])), body);
}

/* Appends batch `n` in the format of the file. */
static err_t frame_append(struct buf *out, uint64_t n, struct bytes body)
{
    uint64_t head[3] = { body.len, n, 0 };
    head[2] = frame_checksum(head, body);
    if (buf_reserve(out, FRAME_HEADER + body.len) == NULL)
        return ERR_NOMEM;
    err_t rc = buf_append(out, bytes_from(head, sizeof head));
    return rc == ERR_OK ? buf_append(out, body) : rc;
}

/* Writes the first `bytes` bytes of the pending batches to the file, without a sync. */
static err_t write_out(struct engine *engine, size_t bytes, struct err *e)
{
    if (bytes == 0)
        return ERR_OK;
    struct bytes all = bytes_from(engine->pending.data, bytes);
    err_t rc = env_file_write(engine->file, engine->file_end, &all, 1, e);
    if (rc != ERR_OK)
        return rc;
    engine->file_end += bytes;
    memmove(engine->pending.data, engine->pending.data + bytes, engine->pending.len - bytes);
    engine->pending.len -= bytes;
    return ERR_OK;
}

static void add_all_rows(struct engine *engine, enum engine_family family, struct buf *rows)
{
    struct bytes key = { 0 }, value;
    env_lock_enter(engine->lock); /* other threads drop versions when they close an iterator */
    for (bool exclusive = false;
         mem_rows_seek(engine->rows, family, key, exclusive, engine->last, &key, &value);
         exclusive = true)
        mem_file_add_row(rows, ROW_PUT, family, key, value);
    env_lock_leave(engine->lock);
}

/* Writes a file whose only batch has these rows, and the last number. */
static err_t write_whole_file(struct engine *engine, const char *path, struct bytes rows,
                              struct err *e)
{
    struct buf content = { 0 };
    err_t rc = buf_append(&content, bytes_from(magic, sizeof magic));
    if (rc == ERR_OK)
        rc = frame_append(&content, engine->last, rows);
    if (rc == ERR_OK)
        rc = env_write_file(engine->env, path, buf_bytes(&content), e);
    buf_free(&content);
    return rc;
}

/* Replaces the file's content by one batch with all live rows. Call it only when everything is
 * durable. */
static err_t rewrite_file(struct engine *engine, struct err *e)
{
    struct buf rows = { 0 };
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++)
        add_all_rows(engine, family, &rows);
    err_t rc = write_whole_file(engine, (const char *)engine->path.data, buf_bytes(&rows), e);
    if (rc == ERR_OK) {
        env_file_close(engine->file);
        engine->file = NULL;
        rc = env_file_open(engine->env, (const char *)engine->path.data,
                           ENV_OPEN_READ | ENV_OPEN_WRITE, &engine->file, e);
        engine->file_end = engine->synced_end = engine->next_end =
            sizeof magic + FRAME_HEADER + rows.len;
    }
    buf_free(&rows);
    return rc;
}

/* Makes everything written so far durable. */
static err_t sync_all(struct engine *engine, struct err *e)
{
    err_t rc = write_out(engine, engine->pending.len, e);
    if (rc == ERR_OK)
        rc = env_file_sync(engine->file, e);
    if (rc != ERR_OK)
        return rc;
    buf_clear(&engine->ends);
    engine->unsynced_bytes = 0;
    engine->synced_end = engine->file_end;
    env_lock_enter(engine->lock);
    engine->durable = engine->last;
    prune_versions(engine);
    env_lock_leave(engine->lock);
    if (engine->file_end >
        FILE_MAX_GROWTH * (mem_rows_bytes(engine->rows) + engine->sync_after_bytes))
        return rewrite_file(engine, e);
    return ERR_OK;
}

/* Adds rows to batch `n`, in memory and in `pending`. */
static err_t add_frame(struct engine *engine, struct bytes rows, uint64_t n, struct err *e)
{
    size_t pending_before = engine->pending.len;
    err_t rc = frame_append(&engine->pending, n, rows);
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory for batch %llu", (unsigned long long)n);
    engine->next_end += engine->pending.len - pending_before;
    rc = buf_append(&engine->ends, bytes_from(&engine->next_end, sizeof engine->next_end));
    env_lock_enter(engine->lock);
    if (rc == ERR_OK)
        rc = apply_rows(engine, rows, n);
    if (rc == ERR_OK)
        engine->last = n;
    env_lock_leave(engine->lock);
    if (rc != ERR_OK)
        return err_set(e, rc, "could not apply batch %llu", (unsigned long long)n);
    return ERR_OK;
}

/* Writes the file, or syncs it, if that is due. */
static err_t limit_unsynced(struct engine *engine, struct err *e)
{
    if (engine->sync_on_flush_only || engine->unsynced_bytes < engine->sync_after_bytes / 2)
        return ERR_OK;
    return engine->unsynced_bytes >= engine->sync_after_bytes
               ? sync_all(engine, e)
               : write_out(engine, engine->pending.len, e);
}

static err_t mem_write(struct engine *engine, const struct row_tree *table, uint64_t n,
                       struct err *e)
{
    struct buf rows = { 0 };
    row_tree_each(table, add_row, &rows);
    env_lock_enter(engine->writing);
    assert(n > engine->last);
    engine->unsynced_bytes += row_tree_bytes(table);
    err_t rc = mem_damage_check_compaction(&engine->damage, e);
    if (rc == ERR_OK)
        rc = add_frame(engine, buf_bytes(&rows), n, e);
    if (rc == ERR_OK)
        rc = limit_unsynced(engine, e);
    env_lock_leave(engine->writing);
    buf_free(&rows);
    return rc;
}

/* Applies the batches of `content` up to the first invalid one. `*end` gets the offset where the valid ones end. */
static err_t load_batches(struct engine *engine, struct bytes content, uint64_t *end)
{
    size_t at = sizeof magic;
    while (content.len - at >= FRAME_HEADER) {
        uint64_t head[3]; /* length, number of the batch, checksum */
        memcpy(head, content.data + at, sizeof head);
        if (head[0] > content.len - at - FRAME_HEADER)
            break;
        struct bytes body = bytes_from(content.data + at + FRAME_HEADER, head[0]);
        /* ingested rows have the number of the batch before them */
        if (head[2] != frame_checksum(head, body) || head[1] < engine->last)
            break;
        err_t rc = apply_rows(engine, body, head[1]);
        if (rc != ERR_OK)
            return rc;
        engine->last = head[1];
        at += FRAME_HEADER + head[0];
    }
    *end = at;
    return ERR_OK;
}

/* Syncs the directory of the file: `engine->path` without "/CURRENT". */
static err_t sync_directory(const struct engine *engine, struct err *e)
{
    struct buf path = { 0 };
    err_t rc =
        buf_append(&path, bytes_from(engine->path.data, engine->path.len - sizeof "/CURRENT"));
    if (rc == ERR_OK)
        rc = buf_append(&path, bytes_from("", 1));
    if (rc == ERR_OK)
        rc = env_dir_sync(engine->env, (const char *)path.data, e);
    buf_free(&path);
    return rc;
}

/* Loads the batches of the file up to the first invalid one, cuts off the rest, and syncs the file. */
static err_t load_file(struct engine *engine, struct err *e)
{
    const char *path = (const char *)engine->path.data;
    struct buf content = { 0 };
    uint64_t end = 0;
    err_t rc = env_read_file(engine->env, path, SIZE_MAX, &content, e);
    if (rc != ERR_OK)
        return rc;
    if (content.len < sizeof magic || memcmp(content.data, magic, sizeof magic) != 0)
        rc = err_set(e, ERR_CORRUPTION, "\"%s\" is not a memory engine file", path);
    else if ((rc = load_batches(engine, buf_bytes(&content), &end)) != ERR_OK)
        (void)err_set(e, rc, "\"%s\": a batch after %llu is malformed", path,
                      (unsigned long long)engine->last);
    if (rc == ERR_OK)
        rc = env_file_open(engine->env, path, ENV_OPEN_READ | ENV_OPEN_WRITE, &engine->file, e);
    if (rc == ERR_OK)
        rc = env_file_truncate(engine->file, end, e);
    /* The last process may have ended before a sync, or after a failed one. After a failed fsync the kernel may mark
     * the pages clean without writing them, and a second fsync then succeeds although they are not on the disk. So the
     * whole file is written again before its sync. */
    struct bytes all = bytes_from(content.data, (size_t)end);
    if (rc == ERR_OK)
        rc = env_file_write(engine->file, 0, &all, 1, e);
    if (rc == ERR_OK)
        rc = env_file_sync(engine->file, e);
    buf_free(&content);
    if (rc == ERR_OK)
        rc = sync_directory(engine, e);
    if (rc != ERR_OK)
        return rc;
    engine->file_end = engine->synced_end = engine->next_end = end;
    engine->durable = engine->last;
    prune_versions(engine);
    mem_rows_clear_cache(engine->rows); /* after an open no key counts as cached */
    return ERR_OK;
}

/* ---- Open and close ---- */

static const struct engine_back back; /* defined at the end */

static void mem_close(struct engine *engine)
{
    if (engine == NULL)
        return;
    assert(engine->readers == NULL);
    engine_front_free(&engine->front);
    row_cache_free(engine->front.rows);
    mem_rows_free(engine->rows);
    env_file_close(engine->file);
    env_lock_free(engine->lock);
    env_lock_free(engine->writing);
    buf_free(&engine->path);
    buf_free(&engine->pending);
    buf_free(&engine->ends);
    mem_damage_free(&engine->damage);
    free(engine);
}

static err_t mem_open(struct env *env, const struct engine_config *config, struct engine **ret,
                      struct err *e)
{
    bool found;
    err_t rc = engine_find_current(env, config, &found, e);
    if (rc != ERR_OK)
        return rc;
    struct engine *engine = must_calloc(1, sizeof *engine);
    uint64_t cache_bytes = config->block_cache_bytes / 2;
    if (cache_bytes == 0 || cache_bytes > ROW_CACHE_BYTES_MAX)
        cache_bytes = ROW_CACHE_BYTES_MAX;
    engine->front.back = &back;
    engine->env = env;
    engine->rows = mem_rows_new();
    engine->sync_after_bytes =
        config->memtable_bytes != 0 ? config->memtable_bytes : SYNC_AFTER_BYTES;
    rc = buf_printf(&engine->path, "%s/CURRENT", config->path);
    if (rc == ERR_OK)
        rc = buf_append(&engine->path, bytes_from("", 1));
    if (rc == ERR_OK)
        rc = env_lock_new(env, &engine->lock, e);
    engine->front.lock = engine->lock;
    if (rc == ERR_OK)
        rc = env_lock_new(env, &engine->writing, e);
    if (rc == ERR_OK)
        rc = row_cache_new(env, cache_bytes, &engine->front.rows, e);
    if (rc == ERR_OK && !found) {
        rc = env_mkdir(env, config->path, e);
        if (rc == ERR_OK || rc == ERR_ALREADY_EXISTS)
            rc = env_write_file(env, (const char *)engine->path.data,
                                bytes_from(magic, sizeof magic), e);
    }
    if (rc == ERR_OK)
        rc = load_file(engine, e);
    if (rc == ERR_OK)
        rc = mem_damage_open(&engine->damage, env, config->path, e);
    if (rc == ERR_OK)
        rc = engine_front_open(engine, env, engine->last, engine->sync_after_bytes, e);
    if (rc == ERR_OK)
        rc = engine_front_read_hidden(engine, config, e);
    if (rc != ERR_OK) {
        mem_close(engine);
        return err_wrap(e, rc, "could not open the memory engine at \"%s\"", config->path);
    }
    *ret = engine;
    return ERR_OK;
}

const struct mem_rows *engine_mem_rows(const struct engine *engine)
{
    return engine->rows;
}

void engine_mem_hold(struct engine *engine, bool hold)
{
    struct write_back *tables = &engine->front.tables;
    engine->sync_on_flush_only = hold;
    tables->bytes_max = hold ? 0 : engine->sync_after_bytes / 4; /* 0: a table for each batch */
    must(hold ? write_back_drain(tables, tables->last, NULL) : ERR_OK);
}

err_t engine_mem_damage(struct engine *engine, enum engine_family family, struct bytes start,
                        struct bytes end, struct err *e)
{
    return mem_damage_add(&engine->damage, &(struct range_part){ family, start, end }, e);
}

void engine_mem_fail_reads(struct engine *engine, unsigned families)
{
    engine->damage.unreadable = families;
}

bool engine_mem_compact(struct engine *engine)
{
    return engine->damage.is_compacted = engine->damage.blocks.len > 0;
}

/* Adds the rows of a family that lacks a file: some are missing, some have an older value, and a deleted one is
 * back. Those of a bad block are missing, because a salvage would keep these made-up rows there. */
static void add_older_rows(struct engine *engine, enum engine_family family, struct buf *rows)
{
    struct bytes key = { 0 }, value;
    for (unsigned i = 0;; i++) {
        struct bytes before = key;
        if (!mem_rows_seek(engine->rows, family, before, i > 0, engine->last, &key, &value))
            return;
        if (i % 3 == 0 ||
            mem_damage_check(&engine->damage, (struct range_part){ family, before, key },
                             /* includes_end */ true, NULL) != ERR_OK)
            continue;
        if (i == 1) {
            struct buf deleted = { 0 };
            must_append(&deleted, before);
            must_append(&deleted, bytes_from("", 1));
            mem_file_add_row(rows, ROW_PUT, family, buf_bytes(&deleted), BYTES("old"));
            buf_free(&deleted);
        }
        mem_file_add_row(rows, ROW_PUT, family, key, i % 3 == 1 ? BYTES("old") : value);
    }
}

static err_t mem_clone(struct engine *engine, const char *path, const char *errors,
                       struct buf *spans, struct err *e)
{
    struct buf rows = { 0 };
    char *file = must_format("%s/CURRENT", path);
    err_t rc = mem_damage_clone(&engine->damage, path, errors, spans, e);
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++) {
        struct range_part span;
        if (!holes_find(buf_bytes(spans), &(struct range_part){ .family = family }, false, &span))
            add_all_rows(engine, family, &rows);
        else if (family != ENGINE_TICK) /* an open would read these */
            add_older_rows(engine, family, &rows);
    }
    if (rc == ERR_OK)
        rc = write_whole_file(engine, file, buf_bytes(&rows), e);
    buf_free(&rows);
    free(file);
    return rc;
}

err_t engine_mem_crash(struct engine *engine, uint64_t keep, struct err *e)
{
    must(write_back_drain(&engine->front.tables, engine->front.tables.last, NULL));
    assert(keep >= engine->durable && keep <= engine->last);
    assert(engine->ends.len == (engine->last - engine->durable) * sizeof(uint64_t));
    const uint64_t *ends = (const uint64_t *)(const void *)engine->ends.data;
    /* the file is cut off at `end`, where batch `keep` ends; first assume that `keep` is the last durable batch */
    uint64_t end = engine->synced_end;
    if (keep > engine->durable)
        end = ends[keep - engine->durable - 1];
    err_t rc = ERR_OK;
    if (end > engine->file_end)
        rc = write_out(engine, end - engine->file_end, e);
    if (rc == ERR_OK)
        rc = env_file_truncate(engine->file, end, e);
    if (rc == ERR_OK)
        rc = env_file_sync(engine->file, e);
    mem_close(engine);
    return rc;
}

/* ---- Reading ---- */

static err_t mem_durable(struct engine *engine, uint64_t *n, struct err *e)
{
    env_lock_enter(engine->lock);
    *n = engine->durable;
    env_lock_leave(engine->lock);
    return mem_damage_check_compaction(&engine->damage, e);
}

static err_t mem_flush(struct engine *engine, struct err *e)
{
    err_t rc = engine_front_drain_all(engine, e);
    if (rc != ERR_OK)
        return rc;
    env_lock_enter(engine->writing);
    rc = engine->durable == engine->last ? ERR_OK : sync_all(engine, e);
    env_lock_leave(engine->writing);
    /* ERR_NOMEM would promise that the engine still works, but rewrite_file() may have closed its file */
    return rc == ERR_NOMEM ? err_wrap(e, ERR_RESOURCE_EXHAUSTED, "could not flush") : rc;
}

/* Which state a read sees: the newest one, or the one that survives every crash. */
enum read_state { NEWEST, DURABLE };

/* Reads a value. ERR_UNAVAILABLE: with `cached_only`, the key is not in the simulated cache. */
static err_t get_at(struct engine *engine, enum engine_family family, struct bytes key,
                    enum read_state state, bool cached_only, struct buf *ret, struct err *e)
{
    static const err_t answers[] = { [MEM_ROWS_ABSENT] = ERR_NOT_FOUND,
                                     [MEM_ROWS_COLD] = ERR_UNAVAILABLE,
                                     [MEM_ROWS_FOUND] = ERR_OK };
    struct bytes value;
    if (mem_damage_check(&engine->damage, (struct range_part){ family, key, key },
                         /* includes_end */ true, e) != ERR_OK)
        return ERR_CORRUPTION;
    env_lock_enter(engine->lock);
    uint64_t as_of = state == DURABLE ? engine->durable : engine->last;
    err_t rc = answers[mem_rows_get(engine->rows, family, key, as_of, cached_only, &value)];
    if (rc == ERR_OK)
        rc = buf_append(ret, value);
    env_lock_leave(engine->lock);
    return rc == ERR_NOMEM ? err_set(e, rc, "no memory for a value") : rc;
}

static err_t mem_get(struct engine *engine, enum engine_family family, struct bytes key,
                     bool cached_only, struct buf *ret, struct err *e)
{
    return get_at(engine, family, key, NEWEST, cached_only, ret, e);
}

static err_t mem_get_durable(struct engine *engine, enum engine_family family, struct bytes key,
                             struct buf *ret, struct err *e)
{
    return get_at(engine, family, key, DURABLE, ENGINE_READ_DISK, ret, e);
}

static void iter_free(struct engine_iter *iter)
{
    buf_free(&iter->from);
    buf_free(&iter->end);
    buf_free(&iter->key);
    buf_free(&iter->value);
    free(iter);
}

/* Adds a reader that sees the rows as they were after batch `as_of`. Call it with the lock held. */
static void reader_add(struct engine *engine, struct engine_iter *reader, uint64_t as_of)
{
    reader->as_of = as_of;
    reader->next = engine->readers;
    if (reader->next != NULL)
        reader->next->prev = reader;
    engine->readers = reader;
}

static void reader_remove(struct engine *engine, struct engine_iter *reader)
{
    env_lock_enter(engine->lock);
    if (reader->prev != NULL)
        reader->prev->next = reader->next;
    else
        engine->readers = reader->next;
    if (reader->next != NULL)
        reader->next->prev = reader->prev;
    if (reader->as_of < engine->last)
        prune_versions(engine);
    env_lock_leave(engine->lock);
}

static err_t mem_scan(struct engine *engine, const struct engine_scan *scan,
                      struct engine_iter **ret, struct err *e)
{
    const struct engine_snapshot *snapshot = scan->snapshot;
    struct engine_iter *iter = must_calloc(1, sizeof *iter);
    iter->engine = engine;
    iter->family = scan->family;
    iter->down = scan->down;
    iter->bounded = scan->end.data != NULL;
    err_t rc = buf_append(&iter->from, scan->start);
    if (rc == ERR_OK)
        rc = buf_append(&iter->end, scan->end);
    if (rc != ERR_OK) {
        iter_free(iter);
        return err_set(e, rc, "no memory for a scan");
    }
    env_lock_enter(engine->lock);
    reader_add(engine, iter, snapshot != NULL ? snapshot->reader.as_of : engine->last);
    env_lock_leave(engine->lock);
    *ret = iter;
    return ERR_OK;
}

static struct engine_snapshot *mem_snapshot(struct engine *engine)
{
    struct engine_snapshot *snapshot = must_calloc(1, sizeof *snapshot);
    env_lock_enter(engine->lock);
    reader_add(engine, &snapshot->reader, engine->last);
    env_lock_leave(engine->lock);
    return snapshot;
}

static void mem_snapshot_free(struct engine *engine, struct engine_snapshot *snapshot)
{
    reader_remove(engine, &snapshot->reader);
    free(snapshot);
}

/* Finds the next row of an ascending iterator. */
static bool seek_up(const struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    struct bytes from = buf_bytes(iter->begun ? &iter->key : &iter->from);
    return mem_rows_seek(iter->engine->rows, iter->family, from, /* exclusive */ iter->begun,
                         iter->as_of, key, value) &&
           (!iter->bounded || bytes_compare(*key, buf_bytes(&iter->end)) < 0);
}

/* Finds the next row of a descending iterator. */
static bool seek_down(const struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    struct bytes end = buf_bytes(iter->begun ? &iter->key : &iter->end);
    /* An empty `end` is either the empty key or "no upper bound"; buf_bytes() gives NULL for both. mem_rows_seek_down()
     * needs "" for the empty key, and NULL for no bound. */
    if (end.len == 0)
        end = bytes_from(iter->begun || iter->bounded ? "" : NULL, 0);
    return mem_rows_seek_down(iter->engine->rows, iter->family, end, iter->as_of, key, value) &&
           bytes_compare(*key, buf_bytes(&iter->from)) >= 0;
}

/* Returns true if a bad block lies on the way to the next row. `key` NULL: on the way to the scan's bound. */
static bool meets_damage(const struct engine_iter *iter, const struct bytes *key)
{
    struct range_part way = { iter->family, buf_bytes(&iter->from), buf_bytes(&iter->end) };
    if (iter->begun)
        *(iter->down ? &way.end : &way.start) = buf_bytes(&iter->key);
    if (key != NULL)
        *(iter->down ? &way.start : &way.end) = *key;
    return mem_damage_check(&iter->engine->damage, way, key != NULL && !iter->down, NULL) != ERR_OK;
}

/* Copies the next row into the iterator. Returns false at the end, or after an error. */
static bool read_next_row(struct engine_iter *iter)
{
    struct bytes key, value;
    bool has_row = (iter->down ? seek_down : seek_up)(iter, &key, &value);
    if (meets_damage(iter, has_row ? &key : NULL))
        iter->rc = ERR_CORRUPTION;
    if (!has_row || iter->rc != ERR_OK)
        return false;
    iter->begun = true;
    buf_clear(&iter->key);
    buf_clear(&iter->value);
    iter->rc = buf_append(&iter->key, key);
    if (iter->rc == ERR_OK)
        iter->rc = buf_append(&iter->value, value);
    return iter->rc == ERR_OK;
}

static bool mem_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    if (iter->ended)
        return false;
    env_lock_enter(iter->engine->lock);
    iter->ended = !read_next_row(iter);
    env_lock_leave(iter->engine->lock);
    if (iter->ended)
        return false;
    *key = buf_bytes(&iter->key);
    *value = buf_bytes(&iter->value);
    return true;
}

static void mem_iter_skip(struct engine_iter *iter, struct bytes key)
{
    struct buf *bound = iter->down ? &iter->end : &iter->from;
    buf_clear(bound);
    must_append(bound, key);
    iter->bounded = iter->bounded || iter->down;
    iter->begun = false;
}

static err_t mem_iter_error(struct engine_iter *iter, struct err *e)
{
    if (iter->rc == ERR_CORRUPTION)
        return mem_damage_error(&iter->engine->damage, iter->family, e);
    return iter->rc == ERR_OK ? ERR_OK : err_set(e, iter->rc, "a scan ended early");
}

static void mem_iter_move(struct engine_iter *iter, struct bytes start, struct bytes end)
{
    assert(iter->from.len > 0 && iter->end.len > 0 && start.len > 0 && end.len > 0);
    buf_clear(&iter->from);
    buf_clear(&iter->end);
    must_append(&iter->from, start);
    must_append(&iter->end, end);
    iter->begun = iter->ended = false;
}

static void mem_iter_close(struct engine_iter *iter)
{
    reader_remove(iter->engine, iter);
    iter_free(iter);
}

static void mem_stats(struct engine *engine, struct engine_stats *ret)
{
    *ret = (struct engine_stats){ 0 };
    env_lock_enter(engine->lock);
    ret->approximate_bytes = ret->memtable_bytes =
        mem_rows_bytes(engine->rows) + engine->front.tables.bytes;
    ret->unflushed_bytes = engine->front.tables.waiting_bytes;
    if (env_rare(engine->env, ENV_MARK_COMPACTION_DEBT))
        ret->debt = ENGINE_DEBT_MAX - (unsigned)(engine->last % 3);
    env_lock_leave(engine->lock);
}

/* Inexact on purpose: rows count once or twice, in a pattern that changes with each sync, and only the first count. */
static uint64_t mem_bytes_within(struct engine *engine, enum engine_family family,
                                 struct bytes start, struct bytes end)
{
    enum { ROWS_MAX = 64 };
    struct bytes key = start, value;
    uint64_t sum = 0;
    env_lock_enter(engine->lock);
    for (unsigned i = 0;
         i < ROWS_MAX &&
         mem_rows_seek(engine->rows, family, key, i > 0, engine->last, &key, &value) &&
         bytes_compare(key, end) < 0;
         i++)
        sum += (key.len + value.len) << ((engine->durable + value.len) % 4 == 0);
    env_lock_leave(engine->lock);
    return sum;
}

/* A deleted row is freed as soon as no reader needs it. */
static void mem_reclaim(struct engine *engine, struct engine_reclaim *r)
{
    (void)engine;
    r->full = ENGINE_FULL_NONE;
}

/* ---- Data files ---- */

static err_t mem_file_new(struct engine *engine, const char *path, struct engine_file **ret,
                          struct err *e)
{
    return mem_file_open(engine->env, path, ret, e);
}

/* Adds rows as a second frame of the last batch, and frees them. */
static err_t add_durably(struct engine *engine, struct buf *rows, struct err *e)
{
    err_t rc = add_frame(engine, buf_bytes(rows), engine->last, e);
    buf_free(rows);
    return rc == ERR_OK ? sync_all(engine, e) : rc;
}

static err_t mem_ingest(struct engine *engine, enum engine_family family, const char *path,
                        struct err *e)
{
    struct buf rows = { 0 };
    err_t rc = engine_front_drain_all(engine, e);
    if (rc != ERR_OK)
        return rc;
    env_lock_enter(engine->writing);
    uint64_t pending = engine->pending.len, claim;
    env_lock_leave(engine->writing);
    rc = env_read_file(engine->env, path, SIZE_MAX, &rows, e);
    if (rc == ERR_OK)
        rc = engine_claim_copy(engine->front.tables.account, engine->env, path, pending, &claim, e);
    if (rc != ERR_OK) {
        buf_free(&rows);
        return err_is_shortage(rc) ? err_wrap(e, ERR_DISK_FULL, "could not ingest") : rc;
    }
    mem_file_set_family(&rows, family);
    env_lock_enter(engine->writing);
    rc = add_durably(engine, &rows, e);
    env_lock_leave(engine->writing);
    disk_account_settle(engine->front.tables.account, claim);
    return err_is_shortage(rc) ? err_wrap(e, ERR_RESOURCE_EXHAUSTED, "could not ingest") : rc;
}

/* A range with at least FILE_ROWS rows counts as having one data file, with these rows. Sets `ret` to what dropping it
 * does: its first row is back with another value, and its last one is gone. Call it with the lock held. */
static bool find_file(struct engine *engine, enum engine_family family, struct bytes start,
                      struct bytes end, struct buf *ret)
{
    enum { FILE_ROWS = 8 };
    struct bytes first = { 0 }, key = start, value = { 0 };
    for (unsigned i = 0; i < FILE_ROWS; i++) {
        if (!mem_rows_seek(engine->rows, family, key, /* exclusive */ i > 0, engine->last, &key,
                           &value) ||
            bytes_compare(key, end) >= 0)
            return false;
        first = i == 0 ? key : first;
    }
    if (ret != NULL) {
        mem_file_add_row(ret, ROW_PUT, family, first, value);
        mem_file_add_row(ret, ROW_DELETE, family, key, (struct bytes){ 0 });
    }
    return true;
}

static size_t mem_files_within(struct engine *engine, enum engine_family family, struct bytes start,
                               struct bytes end)
{
    env_lock_enter(engine->lock);
    bool found = find_file(engine, family, start, end, /* ret */ NULL);
    env_lock_leave(engine->lock);
    return found;
}

/* The changes become a second frame of the last batch. Iterators might see it, so they count as snapshots. */
static err_t mem_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                            struct bytes end, struct err *e)
{
    struct buf rows = { 0 };
    env_lock_enter(engine->writing);
    env_lock_enter(engine->lock);
    err_t rc = engine->readers != NULL ? ERR_UNAVAILABLE : ERR_OK;
    bool found = rc == ERR_OK && find_file(engine, family, start, end, &rows);
    env_lock_leave(engine->lock);
    if (found)
        rc = add_durably(engine, &rows, e);
    env_lock_leave(engine->writing);
    return rc;
}

static const struct engine_back back = {
    .write = mem_write,
    .ingest = mem_ingest,
    .drop_files = mem_drop_files,
    .get = mem_get,
    .scan = mem_scan,
    .iter_next = mem_iter_next,
    .iter_skip = mem_iter_skip,
    .iter_error = mem_iter_error,
    .iter_move = mem_iter_move,
    .iter_close = mem_iter_close,
    .snapshot = mem_snapshot,
    .snapshot_free = mem_snapshot_free,
};

const struct engine_ops engine_mem = {
    ENGINE_FRONT_OPS,
    .name = "mem",
    .open = mem_open,
    .close = mem_close,
    .clone = mem_clone,
    .durable = mem_durable,
    .flush = mem_flush,
    .file_new = mem_file_new,
    .file_put = mem_file_put,
    .file_finish = mem_file_finish,
    .file_free = mem_file_free,
    .bytes_within = mem_bytes_within,
    .files_within = mem_files_within,
    .get_durable = mem_get_durable,
    .stats = mem_stats,
    .reclaim = mem_reclaim,
};
