/* Implements the engine with RocksDB 7.8 and its C API. Scans and disk space have their own files.
 *
 *   a table  { rows of any family, tick: "n" = n } --write, own log off--> memtables of all families
 *                                                                              | automatic flush: all families
 *   durable() = persisted-tier get of tick: "n"  <-- manifest <-- SST files <--+ up to the same batch
 *
 * 1. RocksDB's own log is off for every write: the store's log is the only one.
 * 2. atomic_flush is on, and only automatic flushes are used: the write thread starts them, between two batches. All
 *    other flushes (flush_cf, checkpoint, compact_range, close) first choose the families to flush, and then wait for
 *    the writer. If the writer's batch also has rows of a family that was not chosen, only a part of the batch becomes
 *    durable. So the first three are never called, and close is configured not to flush (avoid_flush_during_shutdown).
 * 3. The C API does not tell when a flush has ended. Instead each batch writes its number to the column family `tick`,
 *    and durable() reads which number is on disk. To request a flush, the write buffer of `tick` is filled: then
 *    RocksDB flushes all families.
 * 4. RocksDB must not retry a failed flush. After a shortage the engine pauses (engine_rocks_pause.c). After any other
 *    error durable() reports it, and the process must exit.
 * 5. RocksDB writes nothing but a heading to its text log: see engine_rocks_options.c.
 * 6. Handles of families are destroyed before close, because Debian's build has RocksDB's assertions on.
 * 7. No range tombstone is written: see engine_rocks_scan.c.
 * 8. All flushes have the same cause, a full write buffer. If flushes of two causes overlap, an assertion of version
 *    7.8 aborts the process (its pull request 11111). So limit_memtables() does the work of db_write_buffer_size. */
#include "storage/engine.h"

#include <assert.h>
#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/must.h"
#include "engine_int.h"
#include "engine_rocks.h"
#include "storage/engine_fault.h"

enum { GET_BYTES = 1 << 10 }; /* a get takes about as long as a scan of this many bytes */
static const uint64_t flush_limit_ns = 60000000000u, flush_poll_ns = 1000000u;
enum read_tier { TIER_ALL = 0, TIER_CACHED = 1, TIER_PERSISTED = 2 }; /* rocksdb::ReadTier */

static const struct engine_back back; /* defined at the end */

/* ---- Errors ---- */

err_t engine_rocks_error(struct err *e, char *text, const char *what)
{
    char *ending = strstr(text, ".ldb:"); /* RocksDB names a missing data file as LevelDB would */
    if (ending != NULL)
        memcpy(ending, ".sst:", sizeof ".sst:" - 1);
    err_t rc = err_set(e, engine_fault_of(text).code, "%s: RocksDB: %s", what, text);
    rocksdb_free(text);
    return rc;
}

/* ---- Column families ---- */

/* The families to open: those of this version, then unknown ones, because RocksDB opens a database only with all its
 * families. */
struct families {
    const char **names;
    const rocksdb_options_t **options;
    rocksdb_column_family_handle_t **handles;
    size_t count;
    char **listed; /* names of the families that the database has, from RocksDB */
    size_t listed_count;
};

static bool is_known_family(const char *name)
{
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (strcmp(name, engine_family_name((enum engine_family)family)) == 0)
            return true;
    return false;
}

static void add_family(struct families *families, const char *name,
                       const rocksdb_options_t *options)
{
    families->names[families->count] = name;
    families->options[families->count] = options;
    families->count++;
}

/* Finds the families to open, and their options. `found`: there is a database. */
static err_t families_init(struct families *families, const char *path, bool found,
                           const struct rocks_options *all,
                           const struct engine_rocks_test_options *test_options, struct err *e)
{
    *families = (struct families){ 0 };
    if (found) {
        char *text = NULL;
        families->listed =
            rocksdb_list_column_families(all->plain, path, &families->listed_count, &text);
        if (text != NULL) { /* RocksDB has allocated a list all the same */
            rocksdb_list_column_families_destroy(families->listed, families->listed_count);
            *families = (struct families){ 0 };
            return engine_rocks_error(e, text, "could not list the families");
        }
    }
    size_t capacity = ENGINE_FAMILIES + families->listed_count + 1; /* 1 for `extra_family` */
    families->names = must_calloc(capacity, sizeof *families->names);
    families->options = must_calloc(capacity, sizeof *families->options);
    families->handles = must_calloc(capacity, sizeof *families->handles);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_TICK || !test_options->without_tick)
            add_family(families, engine_family_name((enum engine_family)family),
                       engine_rocks_options_of(all, (enum engine_family)family));
    for (size_t i = 0; i < families->listed_count; i++)
        if (!is_known_family(families->listed[i]))
            add_family(families, families->listed[i], all->plain);
    if (test_options->extra_family != NULL)
        add_family(families, test_options->extra_family, all->plain);
    return ERR_OK;
}

static void families_free(struct families *families)
{
    if (families->listed != NULL)
        rocksdb_list_column_families_destroy(families->listed, families->listed_count);
    free(families->names);
    free(families->options);
    free(families->handles);
}

/* ---- Open and close ---- */

/* Ends the process without waiting for its threads. */
static void exit_without_closing(int status, void *unused)
{
    (void)unused;
    fflush(NULL);
    _exit(status);
}

static err_t refuse_directory(void *user, const char *name, bool is_dir)
{
    (void)user, (void)name;
    return is_dir ? ERR_ALREADY_EXISTS : ERR_OK;
}

/* A close deletes the files that RocksDB does not know. After a salvage, which leaves a subdirectory, somebody may have
 * put one back. So they stay for the next open, which can keep them (engine_config.keeps_files). After a shortage
 * RocksDB may take a new manifest for the valid one, although it could not write CURRENT. */
static void close_db(struct engine *engine)
{
    char *text = NULL;
    if (engine->front.tables.is_paused ||
        env_dir_list(engine->env, engine->path, refuse_directory, NULL, NULL) != ERR_OK)
        rocksdb_disable_file_deletions(engine->db, &text);
    rocksdb_free(text); /* only a read-only database refuses */
    rocksdb_close(engine->db);
    if (engine->pause.keeps_spare) /* RocksDB has just freed it */
        engine_rocks_keep_spare(engine, /* least_free */ 0);
}

/* Sleeps: nobody signals the lock, so the wait ends by its timeout. */
static void pause_for(struct engine *engine, uint64_t ns)
{
    env_lock_enter(engine->lock);
    (void)env_lock_wait(engine->lock, ns);
    env_lock_leave(engine->lock);
}

/* Returns false if a thread of RocksDB may hang. The flush of a paused engine was cancelled, and so ends soon. */
static bool may_close(struct engine *engine)
{
    enum { POLLS = 10000 };
    err_t failure = engine_rocks_check_background(engine, NULL);
    if (failure != ERR_DISK_FULL)
        return failure == ERR_OK || failure == ERR_CORRUPTION;
    for (unsigned i = 0; i < POLLS; i++) {
        if (engine_rocks_property(engine, "rocksdb.num-running-flushes") == 0)
            return true;
        pause_for(engine, flush_poll_ns);
    }
    return false;
}

static void rocks_close(struct engine *engine)
{
    if (engine == NULL)
        return;
    if (engine->db != NULL && !may_close(engine)) {
        /* Closing the database and a normal exit would both wait for that thread. So the database
         * stays open, and the process will exit without waiting. */
        on_exit(exit_without_closing, NULL);
        return;
    }
    if (engine->db != NULL) {
        env_lock_enter(engine->lock);
        engine->is_closing = true;
        env_lock_leave(engine->lock);
    }
    for (size_t i = 0; i < engine->handle_count; i++)
        rocksdb_column_family_handle_destroy(engine->handles[i]);
    free(engine->handles);
    if (engine->db != NULL)
        close_db(engine);
    rocksdb_options_destroy(engine->file_options);
    rocksdb_readoptions_destroy(engine->persisted);
    rocksdb_readoptions_destroy(engine->cached);
    rocksdb_readoptions_destroy(engine->reading);
    rocksdb_writebatch_destroy(engine->no_rows);
    rocksdb_writebatch_destroy(engine->spare);
    rocksdb_writeoptions_destroy(engine->probing);
    rocksdb_writeoptions_destroy(engine->writing);
    engine_rocks_caches_free(&engine->caches);
    engine_front_free(&engine->front);
    env_lock_free(engine->lock);
    free(engine->path);
    free(engine);
}

static struct engine *engine_new(struct env *env, const char *path)
{
    struct engine *engine = must_calloc(1, sizeof *engine);
    engine->env = env;
    engine->path = must_strdup(path);
    engine->writing = must_have(rocksdb_writeoptions_create());
    rocksdb_writeoptions_disable_WAL(engine->writing, 1);
    engine->probing = must_have(rocksdb_writeoptions_create());
    rocksdb_writeoptions_disable_WAL(engine->probing, 1);
    rocksdb_writeoptions_set_no_slowdown(engine->probing, 1);
    engine->no_rows = must_have(rocksdb_writebatch_create());
    engine->reading = must_have(rocksdb_readoptions_create());
    engine->cached = must_have(rocksdb_readoptions_create());
    rocksdb_readoptions_set_read_tier(engine->cached, TIER_CACHED);
    /* RocksDB 7.8 reads the blocks of a partitioned index in spite of the tier, but no file after a deadline. */
    rocksdb_readoptions_set_deadline(engine->cached, /* microseconds since 1970 */ 1);
    engine->persisted = must_have(rocksdb_readoptions_create());
    rocksdb_readoptions_set_read_tier(engine->persisted, TIER_PERSISTED);
    return engine;
}

/* Opens RocksDB with all its families. `found`: there is a database; else RocksDB creates it. */
static err_t open_db(struct engine *engine, const struct engine_config *config, bool found,
                     const struct engine_rocks_test_options *test_options, struct err *e)
{
    struct rocks_options all;
    err_t rc = engine_rocks_options_init(&all, config, !test_options->without_atomic_flush,
                                         engine->caches.blocks, e);
    if (rc != ERR_OK)
        return rc;
    engine->file_options = must_have(rocksdb_options_create_copy(all.plain));
    engine_rocks_space_open(engine, &all, config->holds_compactions);
    engine_rocks_pace_open(engine, &all);
    engine->jobs = engine_rocks_jobs(config);
    rocksdb_options_t *unused = engine_rocks_pause_options(&all, engine->jobs);
    struct families families;
    rc = families_init(&families, config->path, found, &all, test_options, e);
    if (rc == ERR_OK) {
        char *text = NULL;
        int count = (int)families.count;
        families.options[ENGINE_RAFT_LOG] = unused;
        /* any other open deletes the files that a damaged manifest does not name */
        engine->db =
            config->salvages
                ? rocksdb_open_for_read_only_column_families(
                      all.plain, config->path, count, families.names, families.options,
                      families.handles, /* error_if_wal_file_exists */ 0, &text)
                : rocksdb_open_column_families(all.plain, config->path, count, families.names,
                                               families.options, families.handles, &text);
        if (text != NULL) {
            engine->db = NULL;
            rc = engine_rocks_error(e, text, "could not open the database");
        } else {
            engine->handles = families.handles;
            engine->handle_count = families.count;
            families.handles = NULL;
        }
    }
    families_free(&families);
    rocksdb_options_destroy(unused);
    engine_rocks_options_free(&all);
    return rc;
}

/* Reads the number of the last batch that `reading` can see; 0: none. */
static err_t tick_get(struct engine *engine, const rocksdb_readoptions_t *reading, uint64_t *n,
                      struct err *e)
{
    struct bytes key = engine_tick_key();
    char *text = NULL;
    rocksdb_pinnableslice_t *slice = rocksdb_get_pinned_cf(
        engine->db, reading, engine->handles[ENGINE_TICK], (const char *)key.data, key.len, &text);
    if (text != NULL)
        return engine_rocks_error(e, text, "could not read the number of the last batch");
    *n = 0;
    if (slice == NULL)
        return ERR_OK;
    size_t len;
    const char *value = rocksdb_pinnableslice_value(slice, &len);
    err_t rc = ERR_OK;
    if (len == 8)
        *n = engine_tick_decode((const uint8_t *)value);
    else
        rc = err_set(e, ERR_CORRUPTION, "the number of the last batch has %zu bytes, not 8", len);
    rocksdb_pinnableslice_destroy(slice);
    return rc;
}

/* Returns true if a data file may have records of hidden ranges. A scan would read the other files too. */
static bool may_hide_ranges(struct engine *engine)
{
    const rocksdb_livefiles_t *all = rocksdb_livefiles(engine->db);
    struct garbage_tree tree = engine_rocks_tree(engine, ENGINE_TICK, all);
    bool found = tree.files == NULL;
    for (size_t i = 0; !found && i < tree.count; i++)
        found =
            tree.files[i].largest.len > 0 && tree.files[i].largest.data[0] >= ENGINE_HIDDEN_MARK;
    free(tree.files);
    rocksdb_livefiles_destroy(all);
    return found;
}

/* Reads what the engine keeps in memory about its rows. */
static err_t read_state(struct engine *engine, const struct engine_config *config, struct err *e)
{
    uint64_t last = 0;
    err_t rc = config->salvages || config->open_files_max == 0
                   ? ERR_OK
                   : engine_rocks_open_files(engine, config->open_files_max, e);
    if (rc == ERR_OK)
        rc = tick_get(engine, engine->reading, &last, e);
    if (rc != ERR_OK && (!config->salvages || err_is_shortage(rc)))
        return rc;
    rc = engine_front_open(engine, engine->env, last, engine_rocks_memtable_bytes(config), e);
    if (rc != ERR_OK)
        return rc;
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++)
        if (engine_has_user_rows(family))
            engine_rocks_find_tombstones(engine, family);
    return may_hide_ranges(engine) ? engine_front_read_hidden(engine, config, e) : ERR_OK;
}

err_t engine_rocks_open_with(struct env *env, const struct engine_config *config,
                             const struct engine_rocks_test_options *test_options,
                             struct engine **ret, struct err *e)
{
    bool found;
    err_t rc = engine_find_current(env, config, &found, e);
    if (rc != ERR_OK)
        return rc;
    if (!found) { /* RocksDB would create the directory with read permission for all users */
        rc = env_mkdir(env, config->path, e);
        if (rc != ERR_OK && rc != ERR_ALREADY_EXISTS)
            return rc;
    }
    struct engine *engine = engine_new(env, config->path);
    engine->sizes = engine_rocks_sizes(config);
    rc = engine_rocks_caches_init(&engine->caches, env, config, e);
    if (rc == ERR_OK)
        rc = env_lock_new(env, &engine->lock, e);
    engine->front = (struct engine_front){ &back, engine->caches.rows, .lock = engine->lock };
    if (rc == ERR_OK)
        rc = engine_rocks_start_compaction_threads(env, config, e);
    if (rc == ERR_OK && found && !config->salvages)
        engine_rocks_release_spare(engine);
    if (rc == ERR_OK && found && config->keeps_files)
        engine_rocks_keep_files(engine);
    if (rc == ERR_OK)
        rc = open_db(engine, config, found, test_options, e);
    if (rc == ERR_OK && !test_options->without_tick)
        rc = read_state(engine, config, e);
    if (rc != ERR_OK) {
        rocks_close(engine);
        return err_wrap(e, rc, "could not open the engine at \"%s\"", config->path);
    }
    *ret = engine;
    return ERR_OK;
}

static err_t rocks_open(struct env *env, const struct engine_config *config, struct engine **ret,
                        struct err *e)
{
    return engine_rocks_open_with(env, config, &(struct engine_rocks_test_options){ 0 }, ret, e);
}

/* ---- Writing ---- */

static err_t write_error(struct engine *engine, char *text, const char *what, struct err *e)
{
    struct err cause;
    return engine_rocks_pause_if_short(engine, engine_rocks_error(&cause, text, what), &cause, e);
}

/* Writes a single row to the family `tick`, either to fill its write buffer or to test whether RocksDB accepts writes.
 * The row belongs to no numbered batch. If writes are stalled, the function writes nothing, but returns ERR_OK. */
static err_t write_unnumbered_row(struct engine *engine, struct bytes key, struct bytes value,
                                  struct err *e)
{
    char *text = NULL;
    rocksdb_put_cf(engine->db, engine->probing, engine->handles[ENGINE_TICK],
                   (const char *)key.data, key.len, (const char *)value.data, value.len, &text);
    if (text == NULL)
        return ERR_OK;
    err_t rc = write_error(engine, text, "the database takes no writes", e);
    return rc == ERR_UNAVAILABLE ? ERR_OK : rc;
}

/* RocksDB's property gives only the number of failures. To get the error itself, this function writes a row: RocksDB
 * refuses the write with that error. It accepts it if only a compaction has run out of disk space. But then it fails
 * all compactions, one a second, until the disk has room for the inputs of that one. Only a reopen ends that sooner. */
err_t engine_rocks_check_background(struct engine *engine, struct err *e)
{
    enum { FAILED_COMPACTIONS_MAX = 10 };
    if (engine->front.tables.is_paused)
        return err_set(e, ERR_DISK_FULL, "%s", engine->pause.cause.msg);
    uint64_t errors = engine_rocks_property(engine, ROCKS_BACKGROUND_ERRORS);
    if (errors == engine->harmless_errors)
        return ERR_OK;
    err_t rc = write_unnumbered_row(engine, bytes_from("fill", 4), (struct bytes){ 0 }, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "RocksDB could not flush or compact (%ju times)", (uintmax_t)errors);
    if (errors > FAILED_COMPACTIONS_MAX) {
        struct err cause;
        rc = err_set(&cause, ERR_RESOURCE_EXHAUSTED, "a compaction: No space left on device");
        return engine_rocks_pause_if_short(engine, rc, &cause, e);
    }
    engine->harmless_errors = errors;
    return ERR_OK;
}

/* Reads the number of the last durable batch. With `open_files_max`, the read may have to open a file. If it fails for
 * lack of file descriptors or another resource, the result is the highest number that an earlier call has read: that
 * batch is still durable. */
static err_t rocks_durable(struct engine *engine, uint64_t *n, struct err *e)
{
    err_t rc = engine_rocks_check_background(engine, e);
    if (rc != ERR_OK && rc != ERR_DISK_FULL)
        return rc;
    uint64_t found = 0;
    rc = tick_get(engine, engine->persisted, &found, e);
    if (rc != ERR_OK && !err_is_shortage(rc))
        return rc;
    /* atomically: engine->durable = max(engine->durable, found) */
    uint64_t highest = atomic_load(&engine->durable);
    while (highest < found && !atomic_compare_exchange_weak(&engine->durable, &highest, found))
        ;
    engine->flushes += highest != 0 && found > highest;
    *n = found > highest ? found : highest;
    return ERR_OK;
}

/* ERR_DEADLINE_EXCEEDED: RocksDB has kept writes stopped for `limit_ns`. */
static err_t await_writes(struct engine *engine, uint64_t limit_ns, struct err *e)
{
    uint64_t began = env_now(engine->env);
    while (engine_rocks_property(engine, "rocksdb.is-write-stopped") != 0) {
        err_t rc = engine_rocks_check_background(engine, e);
        if (rc != ERR_OK)
            return rc;
        if (env_now(engine->env) - began > limit_ns)
            return err_set(e, ERR_DEADLINE_EXCEEDED,
                           "RocksDB takes no writes: the disk is too slow or hangs");
        pause_for(engine, flush_poll_ns);
    }
    return ERR_OK;
}

/* While writes are stopped, this function waits instead of RocksDB: version 9.10 would go on waiting after a flush has
 * run out of space. A mere delay is left to RocksDB. An empty batch goes first, because RocksDB counts the bytes
 * of a refused write too, and would delay the writer for twice as long. */
static err_t write_through_stall(struct engine *engine, rocksdb_writebatch_t *rows, struct err *e)
{
    char *text = NULL;
    rocksdb_write(engine->db, engine->probing, engine->no_rows, &text);
    if (text == NULL)
        rocksdb_write(engine->db, engine->probing, rows, &text);
    if (text != NULL && engine_fault_of(text).code == ERR_UNAVAILABLE) { /* nothing was written */
        rocksdb_free(text);
        text = NULL;
        err_t rc = await_writes(engine, UINT64_MAX, e);
        if (rc != ERR_OK)
            return rc;
        rocksdb_write(engine->db, engine->writing, rows, &text);
    }
    return text == NULL ? ERR_OK : write_error(engine, text, "could not apply a batch", e);
}

/* Checks before a flush whether the disk has room for it, because a flush that runs out of space stops
 * the database. */
static err_t check_room(struct engine *engine, struct err *e)
{
    uint64_t lacks = engine_rocks_lacking(engine, ROCKS_FILL_BYTES);
    return lacks == 0 ? ERR_OK
                      : err_set(e, ERR_DISK_FULL, "the disk lacks %ju bytes for a flush",
                                (uintmax_t)lacks);
}

/* Fills the write buffer of `tick` by the share that a table has of `flush_bytes`. So the rows of all families together
 * cause a flush, and so do those that were replaced in their table, whose entries a start would apply again. Any other
 * flush empties the buffer too. A stall is waited for: RocksDB would refuse the row, and yet count its bytes. */
static err_t limit_memtables(struct engine *engine, uint64_t table_bytes, struct err *e)
{
    if (check_room(engine, NULL) != ERR_OK)
        return ERR_OK;
    uint64_t flush_bytes = engine->space.flush_bytes;
    size_t size =
        table_bytes < flush_bytes ? table_bytes * ROCKS_TICK_BYTES / flush_bytes : ROCKS_FILL_BYTES;
    char *fill = must_calloc(1, size);
    rocksdb_writebatch_t *row = must_have(rocksdb_writebatch_create());
    rocksdb_writebatch_put_cf(row, engine->handles[ENGINE_TICK], "fill", 4, fill, size);
    free(fill);
    err_t rc = write_through_stall(engine, row, e);
    rocksdb_writebatch_destroy(row);
    /* the write after the one that fills a buffer starts the flush */
    return rc == ERR_OK ? write_unnumbered_row(engine, BYTES("fill"), BYTES(""), e) : rc;
}

struct rocks_batch {
    struct engine *engine;
    rocksdb_writebatch_t *rows;
};

static void add_row(void *user, enum engine_family family, const struct tree_row *row)
{
    const struct rocks_batch *batch = user;
    rocksdb_column_family_handle_t *handle = batch->engine->handles[family];
    struct bytes key = row_tree_key(row), value = row_tree_value(row);
    if (row->is_deleted)
        rocksdb_writebatch_delete_cf(batch->rows, handle, (const char *)key.data, key.len);
    else
        rocksdb_writebatch_put_cf(batch->rows, handle, (const char *)key.data, key.len,
                                  (const char *)value.data, value.len);
}

/* One write, because RocksDB may flush between any two. */
static err_t rocks_write(struct engine *engine, const struct row_tree *rows, uint64_t n,
                         struct err *e)
{
    struct rocks_batch batch = { engine, atomic_exchange(&engine->spare, NULL) };
    if (batch.rows == NULL)
        batch.rows = must_have(rocksdb_writebatch_create());
    (void)n; /* a row of the family `tick` has it */
    row_tree_each(rows, add_row, &batch);
    engine_rocks_disable_perf_counters();
    err_t rc = write_through_stall(engine, batch.rows, e);
    rocksdb_writebatch_clear(batch.rows);
    (void)rocks_durable(engine, &(uint64_t){ 0 }, NULL); /* so that it counts every flush */
    uint64_t bytes = row_tree_bytes(rows), usual = engine->front.tables.bytes_max;
    if (bytes >= usual / 2 && bytes <= usual * 2) /* the next may be as large */
        engine->spare = batch.rows;
    else
        rocksdb_writebatch_destroy(batch.rows);
    engine_rocks_caches_balance(&engine->caches);
    if (rc != ERR_OK)
        return rc;
    rc = limit_memtables(engine, bytes, e);
    return rc == ERR_DISK_FULL ? ERR_OK : rc; /* a pause: RocksDB has the rows all the same */
}

/* Causes a flush, and waits until batch `want` is durable. `fill` is a value that fills the write buffer of the family
 * `tick`. The write that fills the buffer does not start the flush; the next write does. So small rows are written
 * until the flush has ended. During a write stall, write_unnumbered_row() writes nothing, so `fill` is written again
 * each second. */
static err_t flush_until(struct engine *engine, uint64_t want, struct bytes fill, struct err *e)
{
    uint64_t progress_at = env_now(engine->env), filled_at = 0, durable = 0, durable_before = 0;
    for (;;) {
        err_t rc = rocks_durable(engine, &durable, e);
        if (rc != ERR_OK || durable >= want)
            return rc;
        uint64_t now = env_now(engine->env);
        if (durable != durable_before) {
            durable_before = durable;
            progress_at = now;
        }
        if (now - progress_at > flush_limit_ns)
            return err_set(
                e, ERR_DEADLINE_EXCEEDED,
                "batch %llu is not durable after %llu s (durable: %llu, running flushes: "
                "%llu): the disk is too slow or hangs",
                (unsigned long long)want, (unsigned long long)(flush_limit_ns / 1000000000u),
                (unsigned long long)durable,
                (unsigned long long)engine_rocks_property(engine, "rocksdb.num-running-flushes"));
        bool fill_again = filled_at == 0 || now - filled_at > 1000000000u;
        if (fill_again)
            filled_at = now;
        rc = write_unnumbered_row(engine, bytes_from("fill", 4),
                                  fill_again ? fill : (struct bytes){ 0 }, e);
        if (rc == ERR_OK && fill_again)
            rc = write_unnumbered_row(engine, bytes_from("fill", 4), (struct bytes){ 0 }, e);
        if (rc != ERR_OK)
            return rc;
        pause_for(engine, flush_poll_ns);
    }
}

err_t engine_rocks_request_flush(struct engine *engine, struct err *e)
{
    uint8_t *fill = calloc(1, ROCKS_FILL_BYTES);
    err_t rc = fill != NULL ? check_room(engine, e)
                            : err_set(e, ERR_NOMEM, "no memory to ask for a flush");
    if (rc == ERR_OK)
        rc = write_unnumbered_row(engine, bytes_from("fill", 4), bytes_from(fill, ROCKS_FILL_BYTES),
                                  e);
    free(fill);
    /* the write after the one that fills the buffer starts the flush */
    return rc == ERR_OK
               ? write_unnumbered_row(engine, bytes_from("fill", 4), (struct bytes){ 0 }, e)
               : rc;
}

/* A drain waits for stopped writes without a limit, so none is begun while they are stopped. */
static err_t rocks_flush(struct engine *engine, struct err *e)
{
    uint64_t durable, want = engine->front.tables.last;
    err_t rc = rocks_durable(engine, &durable, e);
    if (rc != ERR_OK)
        return rc;
    if (durable >= want) /* the table may still be there, and would hide ingested rows */
        return write_back_drain(&engine->front.tables, want, e);
    rc = engine_rocks_check_background(engine, e);
    if (rc == ERR_OK)
        rc = check_room(engine, e);
    if (rc == ERR_OK)
        rc = await_writes(engine, flush_limit_ns, e);
    if (rc == ERR_OK)
        rc = engine_front_drain_all(engine, e);
    if (rc != ERR_OK)
        return rc;
    uint8_t *fill = calloc(1, ROCKS_FILL_BYTES);
    if (fill == NULL)
        return err_set(e, ERR_NOMEM, "no memory to ask for a flush");
    rc = flush_until(engine, want, bytes_from(fill, ROCKS_FILL_BYTES), e);
    free(fill);
    return rc;
}

/* The deletion needs a record in the manifest. If that finds no room, the files stay until the next open. */
static err_t rocks_drop_files(struct engine *engine, enum engine_family family, struct bytes start,
                              struct bytes end, struct err *e)
{
    struct err cause = { 0 };
    err_t rc = engine_rocks_drop_files(engine, family, start, end, &cause);
    if (rc == ERR_OK || rc == ERR_UNAVAILABLE)
        return rc;
    rc = engine_rocks_pause_if_short(engine, rc, &cause, e);
    return rc == ERR_DISK_FULL ? ERR_UNAVAILABLE : rc;
}

/* ---- Reading ---- */

static err_t get_at(struct engine *engine, const rocksdb_readoptions_t *reading,
                    enum engine_family family, struct bytes key, struct buf *ret, struct err *e)
{
    assert((unsigned)family < ENGINE_FAMILIES);
    char *text = NULL;
    engine_rocks_disable_perf_counters();
    rocksdb_pinnableslice_t *slice = rocksdb_get_pinned_cf(
        engine->db, reading, engine->handles[family], (const char *)key.data, key.len, &text);
    if (text != NULL)
        return engine_rocks_error(e, text, "could not read a key");
    if (slice == NULL)
        return ERR_NOT_FOUND;
    size_t len;
    const char *value = rocksdb_pinnableslice_value(slice, &len);
    err_t rc = buf_append(ret, bytes_from(value, len));
    rocksdb_pinnableslice_destroy(slice);
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "no memory for a value of %zu bytes", len);
}

/* Works around a fault of RocksDB 7.8: if the key may be in a file that is not open (`open_files_max`), a cache-only
 * get returns an empty value instead of an error. So with `cached_only`, every empty value gives ERR_UNAVAILABLE, and
 * the caller must repeat the get with disk access. */
static err_t rocks_get(struct engine *engine, enum engine_family family, struct bytes key,
                       bool cached_only, struct buf *ret, struct err *e)
{
    size_t len_before = ret->len;
    atomic_fetch_add_explicit(&engine->read_bytes[family], GET_BYTES, memory_order_relaxed);
    err_t rc = get_at(engine, cached_only ? engine->cached : engine->reading, family, key, ret, e);
    if (rc == ERR_OK && cached_only && ret->len == len_before)
        return err_set(e, ERR_UNAVAILABLE, "the key may be in a file that is not open");
    engine_rocks_caches_balance(&engine->caches);
    return rc;
}

static err_t rocks_get_durable(struct engine *engine, enum engine_family family, struct bytes key,
                               struct buf *ret, struct err *e)
{
    return get_at(engine, engine->persisted, family, key, ret, e);
}

static const struct engine_back back = {
    .write = rocks_write,
    .ingest = engine_rocks_ingest,
    .drop_files = rocks_drop_files,
    .get = rocks_get,
    .scan = engine_rocks_scan,
    .iter_next = engine_rocks_iter_next,
    .iter_skip = engine_rocks_iter_skip,
    .iter_error = engine_rocks_iter_error,
    .iter_move = engine_rocks_iter_move,
    .iter_close = engine_rocks_iter_close,
    .snapshot = engine_rocks_snapshot,
    .snapshot_free = engine_rocks_snapshot_free,
};

const struct engine_ops engine_rocks = {
    ENGINE_FRONT_OPS,
    .name = "rocks",
    .budget = engine_rocks_budget,
    .open = rocks_open,
    .close = rocks_close,
    .clone = engine_rocks_clone,
    .durable = rocks_durable,
    .flush = rocks_flush,
    .file_new = engine_rocks_file_new,
    .file_put = engine_rocks_file_put,
    .file_finish = engine_rocks_file_finish,
    .file_free = engine_rocks_file_free,
    .bytes_within = engine_rocks_bytes_within,
    .files_within = engine_rocks_files_within,
    .get_durable = rocks_get_durable,
    .stats = engine_rocks_stats_with_pause,
    .reclaim = engine_rocks_reclaim_or_wait,
    .release_history = engine_rocks_release_history,
};
