/* Writes, deletes and finds the files of the change log (changes_int.h has their format).
 *
 * A file ends where the next one begins. It is synced before that is created, and gets no records after an error, a
 * lost block or a start. */
#include <inttypes.h>

#include "base/array.h"
#include "base/must.h"
#include "env/marks.h"
#include "store/store_int.h"

enum { FILES = 16 /* within a small limit */, FILE_BYTES_MAX = 32 << 20, REMOVALS_MAX = 2 };
#define SKIPPED_BYTES (UINT64_C(1) << 40)
#define NAME_FORMAT   "%016" PRIx64 "-%016" PRIx64 "-%016" PRIx64

static char *path_of(const struct changes *c, const struct changes_file *f)
{
    return must_format("%s/" NAME_FORMAT, c->path, f->offset, f->before, f->previous);
}

char *changes_path_at(const struct changes *c, uint64_t offset, uint64_t *at)
{
    const struct changes_file *f =
        &c->files[array_search(i, c->file_count, c->files[i].offset <= offset) - 1];
    *at = offset - f->offset;
    return path_of(c, f);
}

static void add_file(struct changes *c, struct changes_file file)
{
    env_lock_enter(c->lock);
    must_grow(c->files, c->file_cap, c->file_count + 1);
    c->files[c->file_count++] = file;
    env_lock_leave(c->lock);
}

static void close_file(struct changes *c)
{
    env_file_close(c->file);
    c->file = NULL;
}

/* ---- Deleting ---- */

/* Deletes the empty files, and the first few that end before `start`: a drain may be waiting. A crash may bring them
 * back, until the directory is synced. Fails only if a file stays whose offsets may be used again. */
static err_t remove_files(struct storage *store, uint64_t start, struct err *e)
{
    struct changes *c = &store->changes;
    err_t result = ERR_OK;
    for (size_t i = 0, few = REMOVALS_MAX; i < c->file_count;) {
        struct changes_file *f = &c->files[i];
        if (f->end > f->offset && (f->end > start || few == 0)) {
            if (f->end <= start)
                c->needs_sync = true;
            i++;
            continue;
        }
        if (i == c->file_count - 1)
            close_file(c);
        struct err why = { 0 };
        char *path = path_of(c, f);
        err_t rc = env_remove(store->env, path, &why);
        bool is_gone = rc == ERR_OK || rc == ERR_NOT_FOUND;
        free(path);
        if (!is_gone && f->offset >= start)
            result = err_set(e, rc, "%s", why.msg);
        else if (!is_gone && !f->is_stuck)
            logger_warn(store->log_to, "a file of old changes cannot be deleted", logger_err(&why));
        env_lock_enter(c->lock);
        if (is_gone)
            memmove(f, f + 1, (--c->file_count - i) * sizeof *f);
        else
            c->files[i++].is_stuck = true;
        env_lock_leave(c->lock);
        few -= is_gone && few > 0;
    }
    return result;
}

static err_t set_directory(struct storage *store, bool is_wanted, struct err *e)
{
    struct changes *c = &store->changes;
    if (is_wanted == c->has_directory)
        return ERR_OK;
    err_t rc =
        is_wanted ? env_mkdir(store->env, c->path, e) : store_remove_tree(store->env, c->path, e);
    if (rc == ERR_OK || rc == ERR_ALREADY_EXISTS)
        rc = env_dir_sync(store->env, store->path, e);
    c->has_directory = is_wanted && rc == ERR_OK;
    return rc;
}

/* ---- Writing ---- */

/* Syncs the open file, which has the records up to `end`. Then frees their memory, and joins small blocks. */
static err_t sync_file(struct storage *store, uint64_t end, struct err *e)
{
    struct changes *c = &store->changes;
    struct changes_file *f = c->file != NULL ? &c->files[c->file_count - 1] : NULL;
    if (f == NULL || f->end == end)
        return ERR_OK;
    err_t rc = env_file_sync(c->file, e);
    if (rc != ERR_OK)
        return rc;
    env_lock_enter(c->lock);
    for (size_t i = changes_block_at(c, f->end); i < c->block_count && c->blocks[i].end <= end;) {
        struct changes_block *b = &c->blocks[i];
        buf_free(&b->records);
        if (i == 0 || b->offset == f->offset ||
            b->end - b[-1].offset > changes_block_bytes(store)) {
            i++;
            continue;
        }
        b[-1].end = b->end;
        b[-1].newest = b->newest;
        b[-1].oldest = b->oldest < b[-1].oldest ? b->oldest : b[-1].oldest;
        memmove(b, b + 1, (--c->block_count - i) * sizeof *b);
    }
    f->end = end;
    c->written = end > c->written ? end : c->written;
    env_lock_leave(c->lock);
    return ERR_OK;
}

static err_t begin_file(struct storage *store, const struct changes_block *first, struct err *e)
{
    struct changes *c = &store->changes;
    struct changes_file f = { first->offset, first->before, c->file_oldest, .end = first->offset };
    char *path = path_of(c, &f);
    close_file(c);
    add_file(c, f);
    c->file_oldest = UINT64_MAX;
    err_t rc = env_file_open(store->env, path, ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE,
                             &c->file, e);
    free(path);
    return rc == ERR_OK ? env_dir_sync(store->env, c->path, e) : rc;
}

/* Copies the first block from `offset` on, which apply may drop at any time. False: there is no sealed one. */
static bool copy_block(struct changes *c, uint64_t offset, struct changes_block *ret)
{
    struct buf records = ret->records;
    env_lock_enter(c->lock);
    size_t i = changes_block_at(c, offset);
    bool is_found = i < c->block_count && c->blocks[i].offset < c->sealed;
    if (is_found) {
        buf_clear(&records);
        must_append(&records, buf_bytes(&c->blocks[i].records));
        *ret = c->blocks[i];
        ret->records = records;
    }
    env_lock_leave(c->lock);
    return is_found;
}

/* Writes the sealed blocks from `offset` on. */
static err_t write_blocks(struct storage *store, uint64_t offset, uint64_t file_bytes,
                          struct err *e)
{
    struct changes *c = &store->changes;
    struct changes_block b = { 0 };
    uint64_t end = c->file != NULL ? c->files[c->file_count - 1].end : 0; /* of the open file */
    err_t rc = ERR_OK;
    for (; rc == ERR_OK && copy_block(c, offset, &b); offset = end = b.end) {
        if (c->file == NULL || b.offset != end ||
            end - c->files[c->file_count - 1].offset >= file_bytes ||
            env_rare(store->env, ENV_MARK_CHANGE_FILE_ENDS_EARLY)) {
            rc = sync_file(store, end, e);
            if (rc == ERR_OK)
                rc = begin_file(store, &b, e);
        }
        if (rc == ERR_OK)
            rc = env_file_write(c->file, b.offset - c->files[c->file_count - 1].offset,
                                (struct bytes[]){ buf_bytes(&b.records) }, 1, e);
        disk_account_written(&store->account, b.records.len);
        c->file_oldest = b.oldest < c->file_oldest ? b.oldest : c->file_oldest;
    }
    buf_free(&b.records);
    return rc == ERR_OK ? sync_file(store, end, e) : rc;
}

/* After an error the blocks are still in memory, and the next call writes them to a new file. */
void storage_changes_sync(struct storage *store)
{
    struct changes *c = &store->changes;
    struct err e = { 0 };
    store_stage_enter(&store->syncing);
    env_lock_enter(c->lock);
    bool wants_directory = changes_want_directory(store), had_failed = c->has_failed;
    uint64_t start = changes_start(c), written = c->written, limit = changes_disk_limit(store);
    c->sealed = limit != 0 ? c->end : c->sealed;
    c->needs_sync = false;
    bool has_lost_block = c->has_lost_block;
    c->has_lost_block = false;
    env_lock_leave(c->lock);
    if (has_lost_block) /* if the open file was deleted, all further blocks would be lost too */
        close_file(c);
    err_t rc = remove_files(store, start, &e);
    if (rc == ERR_OK && (wants_directory || !c->needs_sync)) /* else files are left to delete */
        rc = set_directory(store, wants_directory, &e);
    if (rc == ERR_OK && limit != 0)
        rc = write_blocks(store, written,
                          limit / FILES < FILE_BYTES_MAX ? limit / FILES : FILE_BYTES_MAX, &e);
    if (rc != ERR_OK) {
        close_file(c);
        c->file_oldest = 0;
    }
    if (rc != ERR_OK && !had_failed)
        logger_warn(store->log_to, "changes for backups cannot be written: they wait in memory",
                    logger_err(&e));
    env_lock_enter(c->lock);
    c->has_failed = rc != ERR_OK;
    c->had_no_room = limit == 0;
    env_lock_leave(c->lock);
    store_stage_leave(&store->syncing);
}

/* ---- At a start ---- */

static err_t note_file(void *changes, const char *name, bool is_dir)
{
    enum { DIGITS = 16 };
    char again[3 * (DIGITS + 1)];
    if (is_dir || strlen(name) != sizeof again - 1)
        return ERR_OK;
    struct changes_file f = { .offset = strtoull(name, NULL, 16),
                              .before = strtoull(name + DIGITS + 1, NULL, 16),
                              .previous = strtoull(name + 2 * (DIGITS + 1), NULL, 16) };
    snprintf(again, sizeof again, NAME_FORMAT, f.offset, f.before, f.previous);
    if (strcmp(name, again) == 0)
        add_file(changes, f);
    return ERR_OK;
}

/* Sets `end` of the last files that lead up to `*start`, and lowers that to where they begin. */
static err_t find_ends(struct storage *store, uint64_t *start, struct err *e)
{
    struct changes *c = &store->changes;
    uint64_t size;
    for (size_t i = c->file_count; i-- > 0;) {
        struct changes_file *f = &c->files[i];
        bool is_dir;
        if (f->offset >= *start)
            continue;
        char *path = path_of(c, f);
        err_t rc = env_stat(store->env, path, &is_dir, &size, e);
        free(path);
        if (rc != ERR_OK || size < *start - f->offset)
            return rc;
        f->end = *start;
        *start = f->offset;
    }
    return ERR_OK;
}

/* Records after c->end must not come back: other ones get their offsets. */
static err_t cut_off(struct storage *store, const struct changes_file *last, struct err *e)
{
    struct env_file *file = NULL;
    char *path = path_of(&store->changes, last);
    err_t rc = env_file_open(store->env, path, ENV_OPEN_WRITE, &file, e);
    if (rc == ERR_OK)
        rc = env_file_truncate(file, last->end - last->offset, e);
    if (rc == ERR_OK)
        rc = env_file_sync(file, e);
    env_file_close(file);
    free(path);
    return rc;
}

/* The files that were not cut off may have valid records beyond c->end, so the change log goes on far above them. */
static void give_up_files(struct storage *store, uint64_t start, const struct err *cause)
{
    struct changes *c = &store->changes;
    logger_error(store->log_to, "changes for backups were dropped: their files cannot be opened",
                 logger_err(cause));
    c->dropped_bytes = c->end - start;
    c->sealed = c->written = c->end += SKIPPED_BYTES + env_random_u64(store->env) % SKIPPED_BYTES;
    c->needs_sync = true;
}

err_t changes_load_files(struct storage *store, struct err *e)
{
    struct changes *c = &store->changes;
    struct err why = { 0 };
    uint64_t start = c->end;
    err_t rc = env_dir_list(store->env, c->path, note_file, c, &why);
    if (rc == ERR_NOT_FOUND)
        return ERR_OK;
    c->has_directory = true;
    if (rc == ERR_OK)
        rc = find_ends(store, &start, &why);
    if (rc == ERR_OK)
        rc = remove_files(store, start, &why);
    if (rc == ERR_OK)
        rc = env_dir_sync(store->env, c->path, &why);
    if (rc == ERR_OK && start < c->end)
        rc = cut_off(store, &c->files[c->file_count - 1], &why);
    if (rc == ERR_RESOURCE_EXHAUSTED || rc == ERR_NOMEM)
        return err_set(e, rc, "could not open the changes that wait for backups: %s", why.msg);
    if (rc != ERR_OK) {
        give_up_files(store, start, &why);
        return ERR_OK;
    }
    for (const struct changes_file *f = c->files; f != NULL && f < c->files + c->file_count; f++) {
        bool is_last = f->end == c->end;
        if (f->offset >= start)
            changes_add_block(c,
                              (struct changes_block){ f->offset, f->end, f->before,
                                                      .newest = is_last ? c->newest : f[1].before,
                                                      .oldest = is_last ? 0 : f[1].previous });
    }
    env_mark(store->env, ENV_MARK_CHANGES_LOADED);
    return ERR_OK;
}
