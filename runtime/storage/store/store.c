/* Opens and closes a store, and records its failure.
 *
 *   open      LOCK, the marks REFUSED and PANIC, IDENT, engine; then recovery from the log (store_recover.c)
 *   close     flush of the engine, clean mark as the log's last record, WATERMARK
 *   failure   stops all writes; writes PANIC with the reason, unless it is a shortage */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "base/must.h"
#include "storage/damage.h"
#include "store_int.h"

char *store_path_join(const char *path, const char *name)
{
    return must_format("%s/%s", path, name);
}

void store_stage_enter(struct store_stage *stage)
{
    env_lock_enter(stage->lock);
    stage->waiting++;
    while (stage->busy)
        env_lock_wait(stage->lock, UINT64_MAX);
    stage->waiting--;
    stage->busy = true;
    env_lock_leave(stage->lock);
}

void store_stage_enter_last(struct store_stage *stage)
{
    env_lock_enter(stage->lock);
    while (stage->busy || stage->waiting > 0)
        env_lock_wait(stage->lock, UINT64_MAX);
    stage->busy = true;
    env_lock_leave(stage->lock);
}

void store_stage_leave(struct store_stage *stage)
{
    env_lock_enter(stage->lock);
    stage->busy = false;
    env_lock_wake(stage->lock);
    env_lock_leave(stage->lock);
}

/* ---- Failure ---- */

/* store_fail() holds `failure_lock` while it writes the file PANIC. Taking the lock here waits for that write, so that
 * no caller sees the failure and ends the process before the file exists. */
err_t storage_health(const struct storage *store, struct err *e)
{
    if (!atomic_load_explicit(&store->failed, memory_order_acquire))
        return ERR_OK;
    env_lock_enter(store->failure_lock);
    env_lock_leave(store->failure_lock);
    if (e != NULL)
        *e = store->failure;
    return store->failure.code;
}

void store_write_mark(struct storage *store, const char *name, err_t code, const char *reason)
{
    char *mark = store_path_join(store->path, name);
    struct env_file *file = NULL;
    struct err why = { 0 };
    struct buf text = { 0 };
    err_t rc = buf_printf(&text, "%s: %s\n", err_name(code), reason);
    if (rc == ERR_OK)
        rc = env_write_file(store->env, mark, buf_bytes(&text), &why);
    if (rc != ERR_OK)
        rc = env_file_open(store->env, mark, ENV_OPEN_WRITE | ENV_OPEN_CREATE, &file, &why);
    if (rc == ERR_OK && file != NULL)
        rc = env_dir_sync(store->env, store->path, &why);
    if (rc != ERR_OK)
        logger_error(store->log_to, "could not write a marker file", logger_text("name", name),
                     logger_err(&why));
    env_file_close(file);
    buf_free(&text);
    free(mark);
}

err_t store_remove_mark(struct storage *store, const char *name, struct err *e)
{
    char *mark = store_path_join(store->path, name);
    err_t rc = env_remove(store->env, mark, e);
    free(mark);
    return rc == ERR_OK || rc == ERR_NOT_FOUND ? env_dir_sync(store->env, store->path, e) : rc;
}

/* Writes the file PANIC, unless the error is a shortage of disk space, descriptors or memory. A shortage damages
 * nothing, and all acknowledged writes are in the log, so the next start needs no `accept_panic`. Nor does it after a
 * damaged file, which the guard reports as ERR_UNAVAILABLE. */
err_t store_fail(struct storage *store, err_t rc, struct err *e)
{
    assert(rc != ERR_OK);
    bool is_read = rc == ERR_UNAVAILABLE && (store->damage.is_met || store->doubt.lasts_until != 0);
    bool damage = !err_is_shortage(rc) && !is_read;
    /* A shortage code would tell the caller that its write was not applied. Here the write may have been applied, so
     * the caller gets ERR_IO. */
    if (!damage)
        rc = ERR_IO;
    env_lock_enter(store->failure_lock);
    if (!atomic_load(&store->failed)) {
        store->failure = e != NULL && e->code != ERR_OK ? *e : (struct err){ .code = rc };
        store->failure.code = rc;
        err_wrap(&store->failure, rc, "store \"%s\" has stopped after a failed write", store->path);
        atomic_store_explicit(&store->failed, true, memory_order_release);
        logger_error(store->log_to, "store stopped: a write or sync has failed",
                     logger_err(&store->failure));
        if (damage)
            store_write_mark(store, "PANIC", store->failure.code, store->failure.msg);
    }
    env_lock_leave(store->failure_lock);
    return storage_health(store, e);
}

void storage_mark_refused(struct storage *store, const char *why)
{
    store_write_mark(store, "REFUSED", ERR_DATA_LOSS, why);
}

/* ---- Open ---- */

err_t store_lock_directory(struct env *env, const char *path, struct env_file **ret, struct err *e)
{
    char *name = store_path_join(path, "LOCK");
    struct env_file *file = NULL;
    err_t rc = env_file_open(env, name, ENV_OPEN_READ | ENV_OPEN_WRITE | ENV_OPEN_CREATE, &file, e);
    free(name);
    if (rc == ERR_OK)
        rc = env_file_lock(file, e);
    if (rc != ERR_OK) {
        env_file_close(file);
        return rc == ERR_LOCKED ? err_set(e, rc, "another process has the store \"%s\" open", path)
                                : rc;
    }
    *ret = file;
    return ERR_OK;
}

err_t store_check_config(const struct storage_config *config, struct err *e)
{
    if (config->segment_bytes == 0 ||
        (config->segment_bytes >= STORE_SEGMENT_MIN && config->segment_bytes <= STORE_SEGMENT_MAX))
        return ERR_OK;
    return err_set(e, ERR_INVALID_ARGUMENT, "segment_bytes is %llu; it must be from %d to %d",
                   (unsigned long long)config->segment_bytes, (int)STORE_SEGMENT_MIN,
                   (int)STORE_SEGMENT_MAX);
}

/* Checks for the mark PANIC, which a failed write leaves. `*marked`: it exists. ERR_PANIC_MARK: it
 * exists, and the config does not accept it. */
static err_t check_panic(struct storage *store, bool *marked, struct err *e)
{
    char *mark = store_path_join(store->path, "PANIC");
    struct buf why = { 0 };
    err_t rc = env_read_file(store->env, mark, 4096, &why, e);
    free(mark);
    *marked = rc != ERR_NOT_FOUND;
    if (rc == ERR_NOT_FOUND)
        return ERR_OK;
    if (rc == ERR_OK && !store->config.accept_panic)
        rc = err_set(
            e, ERR_PANIC_MARK,
            "the last run stopped after a failed write: %.*s\nCheck the disk; then start once with "
            "--accept-panic",
            (int)why.len, (const char *)why.data);
    buf_free(&why);
    return rc;
}

/* Returns ERR_AMNESIA if the file REFUSED exists. The file keeps a refused store from ever joining again, even if the
 * cluster has forgotten why it refused the store. */
static err_t check_refused(struct storage *store, struct err *e)
{
    char *mark = store_path_join(store->path, "REFUSED");
    struct buf why = { 0 };
    err_t rc = env_read_file(store->env, mark, 4096, &why, e);
    free(mark);
    if (rc == ERR_OK)
        rc = err_set(
            e, ERR_AMNESIA,
            "its cluster has refused this directory: %.*s\nMove it away; flotilla init --join makes a new "
            "store",
            (int)why.len, (const char *)why.data);
    buf_free(&why);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

static err_t create_locks(struct storage *store, struct err *e)
{
    struct env_lock **const locks[] = { &store->log_stage.lock, &store->applying.lock,
                                        &store->failure_lock,   &store->saving_lock,
                                        &store->wal_index_lock, &store->syncing.lock,
                                        &store->changes.lock };
    err_t rc = ERR_OK;
    for (size_t i = 0; i < sizeof locks / sizeof locks[0] && rc == ERR_OK; i++)
        rc = env_lock_new(store->env, locks[i], e);
    return rc;
}

static err_t note_file(void *has_files, const char *name, bool is_dir)
{
    (void)name;
    *(bool *)has_files |= !is_dir;
    return ERR_OK;
}

/* Opens the engine behind its guard. */
static err_t open_engine(struct storage *store, struct err *e)
{
    struct engine_config config = store->config.engine_config;
    config.path = store->db_path;
    config.create = false;
    config.keeps_files |= store->config.has_other_replicas != NULL;
    /* a compaction of the unreadable file would stop the engine again */
    store->space.reclaim.holds = store_was_in_doubt(store);
    config.holds_compactions |= store->space.reclaim.holds;
    err_t rc = store->config.engine->open(store->env, &config, &store->engine, e);
    bool has_files = false; /* an empty db/ may be a volume that is not mounted */
    if (rc == ERR_DATA_LOSS)
        (void)!env_dir_list(store->env, store->db_path, note_file, &has_files, NULL);
    if (rc == ERR_CORRUPTION && engine_fault_of(e->msg).kind == FAULT_FORBIDDEN)
        return ERR_PERMISSION_DENIED; /* the files have the wrong owner, which no salvage corrects */
    if (rc == ERR_CORRUPTION || has_files)
        store->damage.cause = *e;
    if (rc != ERR_OK)
        return rc;
    store->guard.noticed = store->config.has_other_replicas != NULL ? store_noticed_damage : NULL;
    store->ops = &store->guard.ops;
    store_open_account(store);
    rc = store_resume_doubt(store, e);
    return rc == ERR_OK
               ? guard_open(&store->guard, store->env, store->config.engine, store->engine, e)
               : rc;
}

/* Locks the directory, checks its marks, and opens the engine. Then recovers from the log. `damage`: as for
 * store_salvage_if_damaged(). */
static err_t open_parts(struct storage *store, const struct err *damage, struct err *e)
{
    bool has_panic_mark = false;
    char *ident_path = store_path_join(store->path, "IDENT");
    bool is_dir;
    uint64_t size, seed;
    /* checked first, because store_lock_directory() would create the file LOCK in any directory */
    err_t rc = env_stat(store->env, ident_path, &is_dir, &size, e);
    if (rc == ERR_NOT_FOUND)
        err_set(e, rc,
                "there is no store here (no IDENT): check that its disk is mounted. For a new "
                "machine or disk of a cluster run `flotilla init --join HOST:PORT` with another "
                "node's address. `flotilla init` without --join founds a new, empty cluster");
    if (rc == ERR_OK)
        rc = store_lock_directory(store->env, store->path, &store->lock_file, e);
    if (rc == ERR_OK)
        rc = check_refused(store, e);
    if (rc == ERR_OK)
        rc = check_panic(store, &has_panic_mark, e);
    if (rc == ERR_OK)
        rc = ident_read(store->env, ident_path, &store->ident, e);
    if (rc == ERR_OK && store->config.migrates) {
        store->ident.min_version = STORAGE_VERSION;
        rc = ident_write(store->env, ident_path, &store->ident, e);
    }
    free(ident_path);
    /* Init may have been interrupted after it wrote IDENT. If its file INIT stayed and IDENT were lost later, init
     * would take the store for an incomplete one and delete it. node_recovery_run() relies on this sync too. */
    if (rc == ERR_OK)
        rc = store_remove_mark(store, "INIT", e);
    if (rc == ERR_OK)
        rc = store_salvage_if_damaged(store, damage, e);
    if (rc == ERR_OK)
        rc = store_find_waiting(store, e);
    if (rc == ERR_OK)
        rc = open_engine(store, e);
    if (rc == ERR_OK)
        rc = namespaces_open(store->ops, store->engine, &store->namespaces, e);
    if (rc == ERR_OK)
        rc = system_open(store->env, store->ops, store->engine, &store->system, e);
    seed = env_random_u64(store->env);
    wal_index_init(&store->wal_index, seed);
    unapplied_init(&store->unapplied, seed, store->config.limits.unapplied_bytes);
    if (rc == ERR_OK)
        rc = progress_open(store->env, store->ops, store->engine, seed, &store->progress, e);
    for (unsigned f = 0; f < STRETCHES_FAMILIES && rc == ERR_OK; f++)
        /* each raw put searches its table, so that is smaller */
        rc = stretches_open(store->env, f, store->config.limits.stretch_rows,
                            store->config.limits.stretch_bytes / (f == ENGINE_DEFAULT ? 4 : 1),
                            &store->stretches[f], e);
    if (rc == ERR_OK)
        rc = apply_open(&store->guard, store->engine, store->namespaces, store->system,
                        store->progress, store->stretches, seed, &store->apply, e);
    if (rc == ERR_OK)
        apply_set_sessions_max(store->apply, store->config.sessions_max,
                               store->config.limits.sessions_in_memory);
    if (rc == ERR_OK)
        rc = changes_open(store, e);
    if (rc == ERR_OK)
        rc = store_recover(store, e);
    /* The store has opened with `accept_panic`. Remove PANIC, so that the next start does not need that option. */
    if (rc == ERR_OK && has_panic_mark)
        rc = store_remove_mark(store, "PANIC", e);
    return rc;
}

/* Frees a store, also one that is only partly open. Writes nothing. */
static void store_free(struct storage *store)
{
    apply_close(store->apply);
    for (unsigned f = 0; f < STRETCHES_FAMILIES; f++)
        stretches_close(store->stretches[f]);
    progress_close(store->progress);
    system_close(store->system);
    namespaces_close(store->namespaces);
    if (store->engine != NULL)
        store->config.engine->close(store->engine);
    guard_close(&store->guard);
    changes_close(&store->changes);
    buf_free(&store->damage.salvaged);
    wal_close(store->wal);
    watermark_close(store->watermark);
    wal_batch_free(&store->batch);
    wal_index_free(&store->wal_index);
    unapplied_free(&store->unapplied);
    for (unsigned kind = 0; kind < WAL_LOCAL_KINDS; kind++)
        buf_free(&store->locals[kind]);
    env_lock_free(store->log_stage.lock);
    env_lock_free(store->applying.lock);
    env_lock_free(store->syncing.lock);
    env_lock_free(store->failure_lock);
    env_lock_free(store->saving_lock);
    env_lock_free(store->wal_index_lock);
    env_file_close(store->lock_file); /* last, because it unlocks the directory */
    free(store->path);
    free(store->db_path);
    free(store->waiting.path);
    free(store->wal_path);
    free(store);
}

static void set_default(uint32_t *limit, uint32_t value)
{
    *limit = *limit != 0 ? *limit : value;
}

static void set_default_limits(struct storage_limits *l)
{
    set_default(&l->segments_max, STORE_SEGMENTS_MAX);
    set_default(&l->refresh_regions, 1024);
    set_default(&l->relocate_regions, 1024);
    set_default(&l->unapplied_bytes, 64 << 20);
    set_default(&l->read_records, STORE_READ_RECORDS_MAX);
    set_default(&l->read_ahead_bytes, 256 << 10);
    set_default(&l->batch_rows, 128);
    set_default(&l->probes, 64);
    set_default(&l->salvages_max, 8);
    set_default(&l->stretch_rows, 32);
    set_default(&l->stretch_bytes, 4 << 20);
    set_default(&l->erase_bytes, 64 << 20);
    assert(l->read_records <= STORE_READ_RECORDS_MAX);
}

/* `damage`: what the attempt before has found; it gets what this one finds. */
static err_t try_open(struct env *env, const struct storage_config *config, struct err *damage,
                      struct storage **ret, struct err *e)
{
    struct storage *store = must_calloc(1, sizeof *store);
    store->env = env;
    store->config = *config;
    set_default_limits(&store->config.limits);
    store->path = must_strdup(config->path);
    store->config.path = store->path;
    store->db_path = store_path_join(store->path, "db");
    store->wal_path = store_path_join(store->path, "wal");
    store->log_to = config->log;
    store->relocate_bytes_max = WAL_BATCH_LARGEST - WAL_BLOCK; /* leaves room for the headers */
    err_t rc = store_check_config(config, e);
    if (rc == ERR_OK)
        rc = create_locks(store, e);
    if (rc == ERR_OK)
        rc = open_parts(store, damage, e);
    if (rc == ERR_OK)
        rc = store_save_metas(store, /* is_exact */ false, e);
    *damage = store->damage.cause;
    if (store->doubt.has_order && rc == ERR_OK)
        rc = store_remove_mark(store, STORAGE_ORDER, e);
    else if (store->doubt.has_order && damage->code == ERR_OK) /* no further attempt follows */
        (void)!store_remove_mark(store, STORAGE_ORDER, NULL);
    store->doubt.has_order = false;
    if (rc == ERR_DISK_FULL && store->changes.file_count > 0)
        err_wrap(e, rc, "deleting changes/ frees space, but may leave a gap in continuous backup");
    if (rc != ERR_OK) {
        err_wrap(e, rc, "could not open store \"%s\"", store->path);
        store_free(store);
        return rc;
    }
    if (config->spare_segments > WAL_SPARES_MAX)
        logger_warn(store->log_to,
                    "storage.spare_segments is above the limit, so the limit is used",
                    logger_u64("spare_segments", config->spare_segments),
                    logger_u64("limit", WAL_SPARES_MAX));
    *ret = store;
    return ERR_OK;
}

err_t storage_open(struct env *env, const struct storage_config *config, struct storage **ret,
                   struct err *e)
{
    struct err damage = { 0 }, why = { 0 };
    err_t rc;
    do /* limits.salvages_max ends this */
        rc = try_open(env, config, &damage, ret, &why);
    while (rc != ERR_OK && damage.code != ERR_OK && config->has_other_replicas != NULL);
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "%s", why.msg);
}

/* ---- Close ---- */

err_t storage_close(struct storage *store)
{
    if (store == NULL)
        return ERR_OK;
    struct err e = { 0 };
    if (storage_health(store, NULL) == ERR_OK) {
        err_t rc = store->ops->flush(store->engine, &e);
        storage_changes_sync(store); /* that of the last drain may have failed */
        /* A slow or full disk is not a failure: the log has all entries, and the next start applies
         * them again. */
        if (rc != ERR_OK && rc != ERR_DEADLINE_EXCEEDED && !err_is_shortage(rc))
            (void)store_fail(store, rc, &e);
        if (rc == ERR_OK) {
            uint8_t index[8];
            struct layout_apply_state applied;
            progress_applied(store->progress, STORE_REGION, &applied);
            store_u64(index, applied.index);
            wal_batch_reset(&store->batch);
            wal_batch_local(&store->batch, STORAGE_LOCAL_CLEAN, bytes_from(index, sizeof index));
            rc = store_write_batch(store, &store->batch, &e);
        }
        if (rc == ERR_OK)
            rc = watermark_write(store->watermark, wal_last_batch(store->wal), &e);
        if (rc == ERR_OK)
            rc = store_save_metas(store, /* is_exact */ true, &e);
        if (rc != ERR_OK)
            logger_warn(store->log_to, "could not record the clean shutdown of the store",
                        logger_err(&e));
    }
    err_t health = storage_health(store, NULL);
    store_free(store);
    return health;
}

void storage_abandon(struct storage *store)
{
    if (store != NULL)
        store_free(store);
}

const struct storage_ident *storage_ident(const struct storage *store)
{
    return &store->ident;
}

err_t storage_require_version(struct storage *store, uint32_t version, struct err *e)
{
    struct storage_ident ident = store->ident;
    char *path = store_path_join(store->path, "IDENT");
    ident.min_version = version;
    err_t rc = ident_write(store->env, path, &ident, e);
    free(path);
    return rc;
}

const struct storage_starts *storage_starts(const struct storage *store)
{
    return &store->starts;
}

uint64_t storage_synced(const struct storage *store)
{
    return atomic_load(&store->synced);
}

struct bytes storage_local(const struct storage *store, enum storage_local kind)
{
    assert((unsigned)kind < WAL_LOCAL_KINDS);
    return buf_bytes(&store->locals[kind]);
}
