/* The system namespace (system.h has the picture). */
#include "system.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "layout.h"

/* limits of one page, which a scan copies under the lock */
enum { PAGE_ROWS = 256, PAGE_BYTES = 256 << 10 };

struct system {
    const struct engine_ops *ops;
    struct engine *engine;
    /* protects `mem` and `visible`; the apply thread reads them without the lock */
    struct env_lock *lock;
    struct mvcc_mem *mem;
    uint64_t visible; /* the last commit that readers see */
    /* a commit waits for system_publish(); only the apply thread uses this field */
    bool staged;
    struct mvcc interface;
    struct arena arena;    /* memory of the command that is being applied */
    struct buf key, value; /* for one row at a time, reused */
};

/* ---- Reading ---- */

/* Returns the timestamp at which readers get the newest state: the last visible commit, or the floor
 * (the oldest timestamp that can be read) if that is higher. Call it with the lock held.
 *
 * The floor can be higher while one batch applies the commits of many hours, for example after a restart:
 * trim_history() raises the floor at once, but the commits become visible only after the batch was written. Until then,
 * a reader at the floor already sees some of them. That is safe, because their log entries are committed and cannot be
 * lost. */
static uint64_t newest_readable(const struct system *system)
{
    struct mvcc_mem_stats stats;
    mvcc_mem_stats(system->mem, &stats);
    return system->visible > stats.floor ? system->visible : stats.floor;
}

/* Implements last_commit_ts() of struct mvcc: returns the newest timestamp that can be read. */
static uint64_t read_last_commit_ts(void *self)
{
    struct system *system = self;
    env_lock_enter(system->lock);
    uint64_t ts = newest_readable(system);
    env_lock_leave(system->lock);
    return ts;
}

/* Implements get_at() of struct mvcc. A `ts` above the newest readable state reads that state. */
static err_t read_get_at(void *self, struct bytes key, uint64_t ts, struct buf *ret, struct err *e)
{
    struct system *system = self;
    struct bytes value;
    env_lock_enter(system->lock);
    uint64_t newest_ts = newest_readable(system);
    err_t rc = mvcc_mem_get(system->mem, key, ts < newest_ts ? ts : newest_ts, &value, e);
    if (rc == ERR_OK && (rc = buf_append(ret, value)) != ERR_OK)
        err_set(e, rc, "no memory for a row of %zu bytes", value.len);
    env_lock_leave(system->lock);
    return rc;
}

/* Rows that were copied for a scan. Format: key length u32, value length u32, key, value. */
struct page {
    struct buf rows;
    size_t count;
    bool full;
};

/* Called for each row of a scan: adds the row to the page. */
static err_t copy_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    struct page *page = user;
    uint8_t *at = buf_reserve(&page->rows, 8 + key.len + value.len);
    if (at == NULL)
        return err_set(e, ERR_NOMEM, "no memory for rows of the system namespace");
    put_u32(&at, (uint32_t)key.len);
    put_u32(&at, (uint32_t)value.len);
    put_bytes(&at, key);
    put_bytes(&at, value);
    page->rows.len += 8 + key.len + value.len;
    page->count++;
    page->full = page->rows.len >= PAGE_BYTES;
    return page->full ? ERR_RESOURCE_EXHAUSTED : ERR_OK; /* the error ends the scan */
}

/* Copies the first rows of the range to `page`. page->full: the page has reached a limit, and the range may have more
 * rows. */
static err_t copy_page(struct system *system, const struct mvcc_range *range, struct page *page,
                       struct err *e)
{
    struct mvcc_range page_range = *range;
    buf_clear(&page->rows);
    page->count = 0;
    page->full = false;
    page_range.limit = range->limit < PAGE_ROWS ? range->limit : PAGE_ROWS;
    env_lock_enter(system->lock);
    struct mvcc interface = mvcc_mem_interface(system->mem);
    err_t rc = interface.scan_at(interface.self, &page_range, copy_row, page, e);
    env_lock_leave(system->lock);
    page->full = page->full || page->count == PAGE_ROWS;
    return rc == ERR_RESOURCE_EXHAUSTED ? ERR_OK : rc;
}

/* Implements scan_at() of struct mvcc. Copies one page of rows after the other, and holds no lock while it calls
 * `each`. */
static err_t read_scan_at(void *self, const struct mvcc_range *range,
                          err_t (*each)(void *user, struct bytes key, struct bytes value,
                                        struct err *e),
                          void *user, struct err *e)
{
    struct system *system = self;
    struct mvcc_range remaining = *range;
    struct page page = { 0 };
    struct buf start = { 0 };
    uint64_t newest_ts = read_last_commit_ts(system);
    err_t rc = ERR_OK;
    /* fixes the timestamp, so that all pages show the same state even if there are new commits meanwhile */
    if (remaining.ts > newest_ts)
        remaining.ts = newest_ts;
    do {
        struct bytes key = { 0 }, value;
        uint32_t key_len, value_len;
        rc = copy_page(system, &remaining, &page, e);
        struct bytes rows = buf_bytes(&page.rows);
        while (rc == ERR_OK && take_u32(&rows, &key_len) && take_u32(&rows, &value_len) &&
               take_bytes(&rows, key_len, &key) && take_bytes(&rows, value_len, &value))
            rc = each(user, key, value, e);
        if (rc == ERR_OK && page.full) {
            /* the next page starts at the smallest key after the last row: its key with a zero byte appended */
            buf_clear(&start);
            rc = buf_append(&start, key);
            if (rc == ERR_OK)
                rc = buf_append(&start, bytes_from("", 1));
            if (rc != ERR_OK)
                err_set(e, rc, "no memory for a key");
        }
        remaining.start = buf_bytes(&start);
        remaining.limit -= page.count;
    } while (rc == ERR_OK && page.full && remaining.limit > 0);
    buf_free(&start);
    buf_free(&page.rows);
    return rc;
}

static err_t refuse_apply(void *self, const struct mvcc_batch *batch, struct err *e)
{
    (void)self;
    (void)batch;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "the system namespace changes through the log: propose a COMMAND_SYSTEM");
}

const struct mvcc *system_mvcc(const struct system *system)
{
    return &system->interface;
}

/* ---- Loading ---- */

/* Loads one version of a row. `key` is a reused buffer for the decoded key. */
static err_t load_row(struct mvcc_mem_loader *loader, struct bytes encoded_key, struct bytes record,
                      struct buf *key)
{
    struct layout_system_version version;
    buf_clear(key);
    err_t rc = layout_take_system(encoded_key, record, key, &version);
    return rc == ERR_OK ? mvcc_mem_load(loader, buf_bytes(key), version.commit_ts, version.removed,
                                        version.value)
                        : rc;
}

/* Loads the engine's column family `system` into `mem`. Its first row has the timestamps of the last commit and of the
 * oldest state that can still be read (the floor). All others are versions of rows, in the order that mvcc_mem_load()
 * needs. */
static err_t load_rows(struct system *system, struct engine_iter *iter, struct mvcc_mem *mem,
                       struct err *e)
{
    struct mvcc_mem_loader loader;
    struct bytes encoded_key, record;
    uint64_t last, floor;
    err_t rc = ERR_OK;
    for (bool first = true; rc == ERR_OK && system->ops->iter_next(iter, &encoded_key, &record);
         first = false) {
        if (!first)
            rc = load_row(&loader, encoded_key, record, &system->key);
        else if ((rc = layout_take_system_bounds(encoded_key, record, &last, &floor)) == ERR_OK)
            rc = mvcc_mem_load_begin(&loader, mem, last, floor);
    }
    if (rc == ERR_NOMEM)
        return err_set(e, rc, "no memory for the rows of the system namespace");
    if (rc != ERR_OK)
        return err_set(e, rc, "a row of the system namespace in the engine is damaged");
    rc = system->ops->iter_error(iter, e);
    return rc == ERR_DATA_LOSS ? ERR_OK : rc; /* STORAGE_LACKS_SYSTEM */
}

err_t system_load(struct system *system, struct err *e)
{
    struct engine_iter *iter;
    struct mvcc_mem_stats stats;
    err_t rc =
        system->ops->scan(system->engine, ENGINE_SYSTEM, BYTES(""), (struct bytes){ 0 }, &iter, e);
    if (rc != ERR_OK)
        return rc;
    struct mvcc_mem *mem = mvcc_mem_new();
    rc = load_rows(system, iter, mem, e);
    system->ops->iter_close(iter);
    if (rc == ERR_OK) {
        struct mvcc_mem *old_mem = system->mem;
        mvcc_mem_stats(mem, &stats);
        env_lock_enter(system->lock);
        system->mem = mem;
        system->visible = stats.last_commit_ts;
        env_lock_leave(system->lock);
        mem = old_mem; /* the old rows are freed below */
    }
    mvcc_mem_free(mem);
    return rc;
}

err_t system_open(struct env *env, const struct engine_ops *ops, struct engine *engine,
                  struct system **ret, struct err *e)
{
    struct system *system = must_calloc(1, sizeof *system);
    system->ops = ops;
    system->engine = engine;
    system->interface = (struct mvcc){ .get_at = read_get_at,
                                       .scan_at = read_scan_at,
                                       .apply = refuse_apply,
                                       .last_commit_ts = read_last_commit_ts,
                                       .self = system };
    arena_init(&system->arena, SIZE_MAX, NULL, 0);
    err_t rc = env_lock_new(env, &system->lock, e);
    if (rc == ERR_OK)
        rc = system_load(system, e);
    if (rc != ERR_OK) {
        system_close(system);
        return rc;
    }
    *ret = system;
    return ERR_OK;
}

void system_close(struct system *system)
{
    if (system == NULL)
        return;
    mvcc_mem_free(system->mem);
    arena_free(&system->arena);
    buf_free(&system->key);
    buf_free(&system->value);
    env_lock_free(system->lock);
    free(system);
}

/* ---- Applying ---- */

/* The argument `user` of drop_row(). */
struct dropping {
    struct system *system;
    struct engine_batch *batch;
    err_t rc;
};

/* Called for each version of a row that a trim deletes from memory: deletes it from the engine too. */
static void drop_row(void *user, struct bytes key, uint64_t commit_ts)
{
    struct dropping *dropping = user;
    struct system *system = dropping->system;
    buf_clear(&system->key);
    if (dropping->rc == ERR_OK)
        dropping->rc = layout_system_key(key, commit_ts, &system->key);
    if (dropping->rc == ERR_OK)
        system->ops->del(dropping->batch, ENGINE_SYSTEM, buf_bytes(&system->key));
}

static void lock_rows(void *user, bool enter)
{
    const struct dropping *dropping = user;
    if (enter)
        env_lock_enter(dropping->system->lock);
    else
        env_lock_leave(dropping->system->lock);
}

/* Deletes old history. `before`: the state before the commit at `commit_ts`. A trim visits every key, so only the first
 * commit of each sixteenth of the kept time causes one, and an early trim needs many old versions. All replicas trim at
 * the same log entry. */
static err_t trim_history(struct system *system, struct engine_batch *batch,
                          const struct mvcc_mem_stats *before, uint64_t commit_ts, bool trims_early)
{
    bool is_worth_it = before->versions - before->keys >= before->keys / 8;
    uint64_t kept = trims_early && is_worth_it ? SYSTEM_KEPT_LEAST : SYSTEM_KEPT,
             period = kept / 16;
    struct dropping dropping = { .system = system, .batch = batch };
    if (before->last_commit_ts / period == commit_ts / period || commit_ts <= kept)
        return ERR_OK;
    /* the new floor is the commit that was the newest one `kept` ago, so its state stays readable */
    uint64_t floor = mvcc_mem_find_commit(system->mem, commit_ts - kept);
    mvcc_mem_trim_each(system->mem, floor, drop_row, lock_rows, &dropping);
    return dropping.rc;
}

/* Adds the mutation to the batch, as a new version of its row. */
static err_t put_row(struct system *system, struct engine_batch *batch,
                     const struct mvcc_mutation *mutation, uint64_t commit_ts)
{
    buf_clear(&system->key);
    buf_clear(&system->value);
    err_t rc = layout_system_key(mutation->key, commit_ts, &system->key);
    if (rc == ERR_OK)
        rc = layout_system_value(mutation->remove, mutation->value, &system->value);
    if (rc == ERR_OK)
        system->ops->put(batch, ENGINE_SYSTEM, buf_bytes(&system->key), buf_bytes(&system->value));
    return rc;
}

/* Adds the row with the bounds of the kept history (layout.h) to the batch: the last commit, and the oldest timestamp
 * that can be read. */
static void put_bounds(struct system *system, struct engine_batch *batch)
{
    uint8_t record[LAYOUT_SYSTEM_BOUNDS];
    struct mvcc_mem_stats stats;
    mvcc_mem_stats(system->mem, &stats);
    layout_system_bounds(stats.last_commit_ts, stats.floor, record);
    system->ops->put(batch, ENGINE_SYSTEM, layout_system_bounds_key(),
                     bytes_from(record, sizeof record));
}

err_t system_apply(struct system *system, struct engine_batch *batch, const struct command *command,
                   uint64_t hlc, struct storage_result *result, struct err *e)
{
    struct mvcc_batch changes;
    struct mvcc_mem_stats before;
    uint64_t commit_ts = 0;
    arena_reset(&system->arena);
    err_t rc = mvcc_batch_decode(command->value, &system->arena, &changes, e);
    if (rc != ERR_OK)
        /* this can only be ERR_NOMEM, because command_decode() has already checked the bytes */
        return rc;
    if (changes.commit_ts < hlc)
        changes.commit_ts = hlc;
    mvcc_mem_stats(system->mem, &before);
    env_lock_enter(system->lock);
    rc = mvcc_mem_apply(system->mem, &changes, &commit_ts, NULL);
    env_lock_leave(system->lock);
    if (rc == ERR_CONFLICT || rc == ERR_OVERFLOW) {
        *result = (struct storage_result){ .rc = rc, .version = before.last_commit_ts };
        return ERR_OK;
    }
    for (size_t i = 0; i < changes.count && rc == ERR_OK; i++)
        rc = put_row(system, batch, &changes.mutations[i], commit_ts);
    if (rc == ERR_OK)
        rc = trim_history(system, batch, &before, commit_ts, changes.trims_early);
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory to apply a change of the system namespace");
    put_bounds(system, batch);
    system->staged = true;
    result->version = commit_ts;
    return ERR_OK;
}

void system_publish(struct system *system)
{
    struct mvcc_mem_stats stats;
    if (!system->staged)
        return;
    mvcc_mem_stats(system->mem, &stats);
    env_lock_enter(system->lock);
    system->visible = stats.last_commit_ts;
    env_lock_leave(system->lock);
    system->staged = false;
}
