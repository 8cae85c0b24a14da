/* A store is in doubt after a read error that may pass (damage.h). It changes no file of its engine for that.
 *
 *   a read fails --> in doubt --the same read succeeds--> intact
 *                       '--the file SALVAGE_NOW appears--> the next start salvages the engine
 *
 *   UNREADABLE    the engine's error, so that the doubt survives a restart. RocksDB then holds its compactions
 *   SALVAGE_NOW   the order to give up what cannot be read. It counts for one start, and for no later error.
 *                 Unless it is blank, it counts only for the data files that it names.
 *                 With the text STORAGE_WAITING it counts only for an engine that does not open at all */
#include "storage/damage.h"

#include <assert.h>

#include "base/duration.h"
#include "base/must.h"
#include "start_cases.h"
#include "storage/waiting.h"
#include "store/store_int.h"

/* The doubt lasts at least so long after an error, so that a disk that fails now and then gets no leaders. */
#define QUIET_NS (3 * SECOND)
enum { RETRY_BYTES_MAX = 16 << 20 };

/* Retries the read that has failed. Returns false if it succeeds, or if the fault names no file. */
static bool fails_again(struct storage *store, const struct engine_fault *fault)
{
    if (fault->file[0] == '\0')
        return false;
    size_t len = fault->length < RETRY_BYTES_MAX ? fault->length : RETRY_BYTES_MAX, got = 0;
    len += len == 0;
    char *path = store_path_join(store->db_path, fault->file), *room = must_malloc(len);
    struct env_file *file = NULL;
    err_t rc = env_file_open(store->env, path, ENV_OPEN_READ, &file, NULL);
    if (rc == ERR_OK)
        rc = env_file_read(file, fault->offset, room, len, &got, NULL);
    env_file_close(file);
    free(room);
    free(path);
    if (rc == ERR_NOT_FOUND) /* a compaction may have read and deleted it meanwhile */
        return fault->kind == FAULT_MISSING;
    return rc != ERR_OK || (got < len && !fault->may_pass_end);
}

/* ---- Doubt ---- */

static bool has_mark(struct storage *store, const char *name)
{
    char *path = store_path_join(store->path, name);
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(store->env, path, &is_dir, &size, NULL);
    free(path);
    return rc == ERR_OK;
}

bool store_was_in_doubt(struct storage *store)
{
    return has_mark(store, "UNREADABLE");
}

/* For a store that is not in doubt. */
static void remove_stale_order(struct storage *store)
{
    if (!store->doubt.has_order && !store->damage.is_met && store_has_order(store) &&
        store_remove_mark(store, STORAGE_ORDER, NULL) == ERR_OK)
        logger_warn(store->log_to, STORAGE_ORDER " was removed: it counts for no later error");
}

void store_begin_doubt(struct storage *store, const char *error)
{
    env_lock_enter(store->failure_lock);
    store->doubt.lasts_until = env_now(store->env) + QUIET_NS;
    if (!store->doubt.is_on) {
        err_set(&store->doubt.cause, ERR_CORRUPTION, "%s", error);
        logger_error(store->log_to, "a file cannot be read: the store steps aside, and retries",
                     logger_text("error", error));
        remove_stale_order(store);
        store_write_mark(store, "UNREADABLE", ERR_IO, error);
        store->doubt.is_on = true;
    }
    env_lock_leave(store->failure_lock);
}

bool storage_is_in_doubt(const struct storage *store, struct err *cause)
{
    if (!store->doubt.is_on)
        return false;
    if (cause != NULL) {
        env_lock_enter(store->failure_lock);
        *cause = store->doubt.cause;
        env_lock_leave(store->failure_lock);
    }
    return true;
}

void store_retry_read(struct storage *store)
{
    struct err cause;
    store_look_at_waiting(store);
    if (!storage_is_in_doubt(store, &cause)) {
        remove_stale_order(store);
        return;
    }
    /* Without a file's name, as for a stale handle, only a restart can retry the read. A plain read says nothing about
     * an unknown fault: that doubt lasts until the operator restarts the store, or orders a salvage. */
    struct engine_fault fault = engine_fault_of(cause.msg);
    bool is_unknown = fault.kind == FAULT_UNKNOWN;
    if (store_has_order_for(store, cause.msg) || (!is_unknown && fault.file[0] == '\0'))
        store->damage.is_met = true;
    if (is_unknown || fails_again(store, &fault))
        return;
    env_lock_enter(store->failure_lock);
    if (env_now(store->env) >= store->doubt.lasts_until &&
        store_remove_mark(store, "UNREADABLE", NULL) == ERR_OK) {
        logger_info(store->log_to, "the file can be read again");
        store->doubt.is_on = false;
    }
    env_lock_leave(store->failure_lock);
}

/* `error`: the text of the file UNREADABLE. */
static err_t resume_doubt(struct storage *store, const char *error, struct err *e)
{
    struct engine_fault fault = engine_fault_of(error);
    struct err cause;
    bool persists = fails_again(store, &fault) ||
                    (fault.kind == FAULT_UNKNOWN && store_has_order_for(store, error));
    err_set(&cause, ERR_CORRUPTION, "%.*s", (int)strcspn(error, "\n"), error);
    enum start_action action = start_cases_find(store, persists ? FOUND_UNREADABLE : FOUND_READABLE,
                                                store_has_order_for(store, cause.msg));
    if (action == START_OPENS)
        return store_remove_mark(store, "UNREADABLE", e);
    logger_error(store->log_to, "a file still cannot be read", logger_text("error", cause.msg));
    store->doubt.cause = cause;
    store->doubt.is_on = true;
    if (action == START_IN_DOUBT)
        return ERR_OK;
    assert(action == START_AGAIN);
    *e = store->damage.cause = cause;
    return e->code;
}

err_t store_resume_doubt(struct storage *store, struct err *e)
{
    struct buf mark = { 0 };
    bool exists;
    err_t rc = store_read_text(store, "UNREADABLE", &mark, &exists, e);
    if (exists)
        rc = resume_doubt(store, (const char *)mark.data, e);
    buf_free(&mark);
    return rc;
}

/* ---- The order ---- */

bool store_has_order(struct storage *store)
{
    return has_mark(store, STORAGE_ORDER);
}

bool store_has_order_for(struct storage *store, const char *error)
{
    struct buf order = { 0 };
    bool exists;
    (void)!store_read_text(store, STORAGE_ORDER, &order, &exists, NULL);
    const char *text = (const char *)order.data;
    bool is_blank = strspn(text, " \t\r\n") == order.len - 1,
         names_all = engine_names_data_file(text, engine_next_data_file(&error));
    for (uint64_t file; names_all && (file = engine_next_data_file(&error)) != 0;)
        names_all = engine_names_data_file(text, file);
    buf_free(&order);
    return exists && (is_blank || names_all);
}

bool store_has_order_to_wait(struct storage *store)
{
    struct buf order = { 0 };
    bool exists;
    (void)!store_read_text(store, STORAGE_ORDER, &order, &exists, NULL);
    bool is_given = strcmp((const char *)order.data, STORAGE_WAITING) == 0;
    buf_free(&order);
    return is_given;
}

err_t storage_order_waiting(struct env *env, const char *dir, struct err *e)
{
    char *path = store_path_join(dir, STORAGE_ORDER);
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(env, path, &is_dir, &size, e); /* the order of an operator stays */
    if (rc == ERR_NOT_FOUND)
        rc = env_write_file(env, path, BYTES(STORAGE_WAITING), e);
    free(path);
    return rc;
}

err_t storage_order_salvage(struct env *env, const char *dir, struct storage *running,
                            struct err *e)
{
    char *path = store_path_join(dir, STORAGE_ORDER);
    err_t rc = env_write_file(env, path, BYTES(""), e);
    free(path);
    if (rc == ERR_OK && running != NULL)
        running->damage.is_met = true;
    return rc;
}
