/* The directory db/waiting (waiting.h). */
#include "storage/waiting.h"

#include <inttypes.h>

#include "abandoned.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "storage/damage.h"
#include "storage/rows.h"
#include "store/store_int.h"

enum { PIECE_BYTES = 1 << 20, CACHE_BYTES = 8 << 20, CALLS_PER_LOOK = 5 };

/* ---- Setting the store aside ---- */

struct copy {
    struct env *env;
    const char *from, *to; /* directories */
    struct err *e;
};

static err_t copy_file(void *user, const char *name, bool is_dir)
{
    const struct copy *c = user;
    if (is_dir || strstr(name, ".free") != NULL) /* an unused segment */
        return ERR_OK;
    char *source = store_path_join(c->from, name), *target = store_path_join(c->to, name),
         *piece = must_malloc(PIECE_BYTES);
    struct env_file *in = NULL, *out = NULL;
    err_t rc = env_file_open(c->env, source, ENV_OPEN_READ, &in, c->e);
    if (rc == ERR_OK)
        rc = env_file_open(c->env, target, ENV_OPEN_WRITE | ENV_OPEN_CREATE, &out, c->e);
    size_t got = PIECE_BYTES;
    for (uint64_t at = 0; rc == ERR_OK && got == PIECE_BYTES; at += got)
        if ((rc = env_file_read(in, at, piece, PIECE_BYTES, &got, c->e)) == ERR_OK && got > 0)
            rc = env_file_write(out, at, &(struct bytes){ (uint8_t *)piece, got }, 1, c->e);
    if (rc == ERR_OK)
        rc = env_file_sync(out, c->e);
    env_file_close(in);
    env_file_close(out);
    free(source);
    free(target);
    free(piece);
    return rc;
}

static err_t copy_directory(const struct copy *parents, const char *name)
{
    char *from = store_path_join(parents->from, name), *to = store_path_join(parents->to, name);
    struct copy c = { parents->env, from, to, parents->e };
    err_t rc = env_mkdir(c.env, to, c.e);
    if (rc == ERR_OK)
        rc = env_dir_list(c.env, from, copy_file, &c, c.e);
    if (rc == ERR_OK || rc == ERR_NOT_FOUND)
        rc = env_dir_sync(c.env, to, c.e);
    free(from);
    free(to);
    return rc;
}

err_t store_prepare_waiting(struct storage *store, const char *parent, struct err *e)
{
    char *path = store_path_join(parent, STORAGE_WAITING), *db = store_path_join(path, "db");
    struct copy c = { store->env, store->path, path, e };
    err_t rc = env_mkdir(c.env, path, e);
    if (rc == ERR_OK)
        rc = env_mkdir(c.env, db, e);
    if (rc == ERR_OK)
        rc = copy_directory(&c, "wal");
    if (rc == ERR_OK)
        rc = copy_directory(&c, "snap");
    if (rc == ERR_OK)
        rc = copy_file(&c, "IDENT", /* is_dir */ false);
    if (rc == ERR_OK && (rc = copy_file(&c, "WATERMARK", /* is_dir */ false)) == ERR_NOT_FOUND)
        rc = ERR_OK; /* a log that ends with a clean stop needs none */
    if (rc == ERR_OK)
        rc = env_dir_sync(c.env, path, e);
    free(db);
    free(path);
    return rc == ERR_OK ? env_dir_sync(c.env, parent, e) : rc;
}

/* ---- While regions wait ---- */

err_t store_find_waiting(struct storage *store, struct err *e)
{
    char *path = store_path_join(store->db_path, STORAGE_WAITING);
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(store->env, path, &is_dir, &size, e);
    free(store->waiting.path);
    store->waiting.path = path;
    store->waiting.exists = rc == ERR_OK;
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

const char *storage_waiting_path(const struct storage *store)
{
    return store->waiting.exists ? store->waiting.path : NULL;
}

bool storage_range_waits(struct storage *store, const struct storage_range *range)
{
    struct buf holes = { 0 }, left = { 0 };
    struct range parts;
    struct range_part hole;
    if (!store->waiting.exists)
        return false;
    must(range_init(&parts, range, NULL));
    (void)holes_add(&left, &parts.parts[0]);
    (void)holes_add(&left, &parts.parts[1]);
    guard_copy_holes(&store->guard, &holes);
    for (struct bytes rest = buf_bytes(&holes); holes_next(&rest, &hole);)
        (void)holes_remove(&left, &hole);
    bool waits = left.len == 0;
    range_free(&parts);
    buf_free(&holes);
    buf_free(&left);
    return waits;
}

struct look {
    struct env *env;
    const char *db;
    struct engine_fault fault; /* of the last attempt to open the engine */
    uint32_t crc;
};

static err_t read_piece(struct env *env, const char *path, uint64_t offset, struct buf *ret)
{
    struct env_file *file = NULL;
    err_t rc = env_file_open(env, path, ENV_OPEN_READ, &file, NULL);
    if (rc == ERR_OK)
        rc = env_file_read(file, offset, must_have(buf_reserve(ret, PIECE_BYTES)), PIECE_BYTES,
                           &ret->len, NULL);
    env_file_close(file);
    return rc;
}

/* Of a data file only the size counts, and the place of the fault. */
static err_t look_at(void *user, const char *name, bool is_dir)
{
    struct look *l = user;
    struct buf seen = { 0 };
    uint64_t size = 0;
    char *path = store_path_join(l->db, name);
    err_t rc = strstr(name, ".sst") != NULL ? env_stat(l->env, path, &is_dir, &size, NULL)
               : is_dir                     ? ERR_OK
                                            : env_read_file(l->env, path, SIZE_MAX, &seen, NULL);
    if (rc == ERR_OK && l->fault.data_file != 0 && strcmp(name, l->fault.file) == 0)
        rc = read_piece(l->env, path, l->fault.offset, &seen);
    must_printf(&seen, "%s %d %" PRIu64, name, (int)rc, size);
    l->crc = crc32c(l->crc, buf_bytes(&seen));
    buf_free(&seen);
    free(path);
    return err_is_shortage(rc) ? rc : ERR_OK;
}

/* Returns a checksum of the old engine's directory; 0: it cannot be listed. */
static uint32_t look(const struct storage *store)
{
    char *db = store_path_join(store->waiting.path, "db");
    struct look l = { store->env, db, .fault = engine_fault_of(store->waiting.cause.msg) };
    err_t rc = env_dir_list(store->env, db, look_at, &l, NULL);
    free(db);
    return rc == ERR_OK ? l.crc | 1 : 0;
}

void storage_watch_waiting(struct storage *store, const struct err *cause)
{
    store->waiting.cause = *cause;
    store->waiting.tried = store->waiting.seen = look(store);
}

static bool is_watching(const struct storage *store)
{
    return store->waiting.exists && store->waiting.cause.code != ERR_OK;
}

bool storage_lacks_file(const struct storage *store, struct err *cause)
{
    if (cause != NULL)
        *cause = store->waiting.cause;
    return storage_is_in_doubt(store, cause) || is_watching(store);
}

/* Two looks must agree, because a copy may be under way. */
void store_look_at_waiting(struct storage *store)
{
    if (!is_watching(store) || store->damage.is_met || ++store->waiting.calls % CALLS_PER_LOOK != 0)
        return;
    uint32_t now = look(store);
    if (now != 0 && now == store->waiting.seen && now != store->waiting.tried) {
        logger_warn(store->log_to, "the files of waiting regions have changed: the store restarts");
        store->damage.is_met = true;
    }
    store->waiting.seen = now;
}

/* ---- The return ---- */

err_t storage_open_waiting(struct storage *store, struct storage **ret, struct err *e)
{
    struct storage_config config = store->config;
    config.path = store->waiting.path;
    config.has_other_replicas = NULL;
    config.applies_change = NULL;
    config.log = NULL;
    config.accept_panic = true; /* the last attempt may have met an unreadable file */
    config.engine_config.block_cache_bytes = CACHE_BYTES;
    config.engine_config.keeps_files = config.engine_config.holds_compactions = true;
    return storage_open(store->env, &config, ret, e);
}

/* A copy that filled the disk would make every start fail. A row needs room for its flush, and for a compaction. */
static err_t check_room(struct storage *store, struct storage *old,
                        const struct storage_range *range, struct err *e)
{
    struct range parts;
    uint64_t bytes = 0;
    must(range_init(&parts, range, NULL));
    for (const struct range_part *p = parts.parts; p < parts.parts + parts.count; p++)
        bytes += old->ops->bytes_within(old->engine, p->family, p->start,
                                        p->end.data != NULL ? p->end : BYTES("\xff\xff\xff\xff"));
    range_free(&parts);
    uint64_t lacks =
        disk_account_lacks(&store->account, store->env, store->db_path, DISK_FOR_WRITE, 2 * bytes);
    return lacks == 0 ? ERR_OK
                      : err_set(e, ERR_DISK_FULL,
                                "the disk lacks %" PRIu64 " bytes for a copy of its rows: make "
                                "room, and restart the store",
                                lacks);
}

static err_t copy_rows(struct storage *store, struct storage *old,
                       const struct storage_range *range, struct err *e)
{
    struct storage_export *export = NULL;
    struct buf chunk = { 0 };
    err_t rc = check_room(store, old, range, e);
    if (rc == ERR_OK)
        rc = storage_export_open(old, range, &export, e);
    if (rc == ERR_OK)
        rc = storage_delete_range(store, range, e);
    for (bool has_ended = false; rc == ERR_OK && !has_ended; buf_clear(&chunk))
        if ((rc = storage_export_next(export, PIECE_BYTES, &chunk, &has_ended, e)) == ERR_OK)
            rc = storage_import(store, range, buf_bytes(&chunk), e);
    storage_export_close(export);
    buf_free(&chunk);
    return rc == ERR_OK && range->start.len == 0 ? storage_reload(store, e) : rc;
}

/* The deletion removes the holes only in memory. The engine loses them with the batch that follows the last row. */
err_t storage_take_back(struct storage *store, struct storage *old,
                        const struct storage_range *range, uint64_t hlc, struct err *e)
{
    struct buf holes = { 0 };
    struct range_part hole;
    struct layout_apply_state state;
    guard_copy_holes(&store->guard, &holes);
    err_t rc = copy_rows(store, old, range, e);
    for (struct bytes rest = buf_bytes(&holes); rc != ERR_OK && holes_next(&rest, &hole);)
        guard_add_hole(&store->guard, &hole);
    buf_free(&holes);
    if (rc != ERR_OK)
        return rc;
    struct storage_apply *apply = storage_apply_new(store);
    progress_applied(store->progress, range->region, &state);
    must(storage_apply_snapshot(apply, range->region, state.index, state.term, hlc));
    storage_apply_without_changes(apply, range);
    rc = storage_apply_run(store, apply, e);
    storage_apply_free(apply);
    /* A start that found the holes again would skip the writes that follow. */
    if (rc == ERR_OK && (rc = storage_make_durable(store, e)) != ERR_OK)
        rc = store_fail(store, rc, e);
    return rc;
}

void storage_end_waiting(struct storage *store)
{
    char *to = must_format("%s/%s%016" PRIx64, store->db_path,
                           store->damage.has_kept_files ? STORE_FOR_GOOD_PREFIX : ABANDONED_PREFIX,
                           env_random_u64(store->env));
    if (env_rename(store->env, store->waiting.path, to, NULL) == ERR_OK) {
        (void)!env_dir_sync(store->env, store->db_path, NULL);
        store->waiting.exists = false;
        logger_warn(store->log_to,
                    "no region waits for the old files: they stay until you delete them",
                    logger_text("path", to));
    }
    free(to);
}
