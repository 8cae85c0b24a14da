/* A store is in doubt after a read error that may pass (damage.h). It changes no file of its engine for that.
 *
 *   a read fails --> in doubt --the same read succeeds--> intact
 *                       '--the file SALVAGE_NOW appears--> the next start salvages the engine
 *
 *   UNREADABLE    the engine's error, so that the doubt survives a restart. RocksDB then holds its compactions
 *   SALVAGE_NOW   the order to give up what cannot be read. It counts for one start, and for no later error.
 *                 Unless it is blank, it counts only for the data files that it names */
#include "storage/damage.h"

#include "base/duration.h"
#include "base/must.h"
#include "store/store_int.h"

/* The doubt lasts at least so long after an error, so that a disk that fails now and then gets no leaders. */
#define QUIET_NS (3 * SECOND)
enum { RETRY_BYTES_MAX = 16 << 20 };

/* ---- The engine's error. RocksDB's C API gives only its text ---- */

bool store_has_read_wrong_bytes(const char *error)
{
    /* a file that is too short may be a copy that has not ended */
    static const char *const unread[] = { "IO error", "No such file", "size mismatch", "too short",
                                          "truncated block" };
    for (size_t i = 0; i < sizeof unread / sizeof *unread; i++)
        if (strstr(error, unread[i]) != NULL)
            return false;
    return true;
}

static uint64_t number_after(const char *error, const char *word, uint64_t none)
{
    const char *at = strstr(error, word);
    return at != NULL ? strtoull(at + strlen(word), NULL, 10) : none;
}

/* Retries the read that the error describes. Returns false if it succeeds, or if the error names no file in db/. */
static bool fails_again(struct storage *store, const char *error)
{
    const char *named = strstr(error, store->db_path);
    if (named == NULL)
        return false;
    size_t dir_len = strlen(store->db_path), got = 0,
           len = number_after(error, " len ", number_after(error, ", expected ", 1));
    len = len < RETRY_BYTES_MAX ? len : RETRY_BYTES_MAX;
    char *path = must_format("%.*s", (int)(dir_len + strcspn(named + dir_len, ": \n")), named),
         *room = must_malloc(len + 1);
    struct env_file *file = NULL;
    err_t rc = env_file_open(store->env, path, ENV_OPEN_READ, &file, NULL);
    if (rc == ERR_OK)
        rc = env_file_read(file, number_after(error, " offset ", 0), room, len, &got, NULL);
    env_file_close(file);
    free(room);
    free(path);
    if (rc == ERR_NOT_FOUND) /* a compaction may have read and deleted it meanwhile */
        return strstr(error, "No such file") != NULL;
    /* a read ahead may reach beyond the end of an intact file */
    return rc != ERR_OK || (got < len && strstr(error, " len ") == NULL);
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
    if (!storage_is_in_doubt(store, &cause)) {
        remove_stale_order(store);
        return;
    }
    /* Without a file's name, as for a stale handle, only a restart can retry the read. */
    if (store_has_order_for(store, cause.msg) || strstr(cause.msg, store->db_path) == NULL)
        store->damage.is_met = true;
    if (fails_again(store, cause.msg))
        return;
    env_lock_enter(store->failure_lock);
    if (env_now(store->env) >= store->doubt.lasts_until &&
        store_remove_mark(store, "UNREADABLE", NULL) == ERR_OK) {
        logger_info(store->log_to, "the file can be read again");
        store->doubt.is_on = false;
    }
    env_lock_leave(store->failure_lock);
}

err_t store_resume_doubt(struct storage *store, struct err *e)
{
    struct buf mark = { 0 };
    bool exists;
    err_t rc = store_read_text(store, "UNREADABLE", &mark, &exists, e);
    const char *error = (const char *)mark.data;
    if (exists && fails_again(store, error)) {
        err_set(&store->doubt.cause, ERR_CORRUPTION, "%.*s", (int)strcspn(error, "\n"), error);
        logger_error(store->log_to, "a file still cannot be read",
                     logger_text("error", store->doubt.cause.msg));
        store->doubt.is_on = true;
    } else if (exists) {
        rc = store_remove_mark(store, "UNREADABLE", e);
    }
    buf_free(&mark);
    if (!store->doubt.is_on || !store_has_order_for(store, store->doubt.cause.msg) ||
        storage_salvages(store, &error) >= store->config.limits.salvages_max)
        return rc;
    *e = store->damage.cause = store->doubt.cause;
    return e->code;
}

/* ---- The order ---- */

bool store_has_order(struct storage *store)
{
    return has_mark(store, STORAGE_ORDER);
}

/* Returns the number of the next NUMBER.sst in the text, and advances past it. 0: there is none. */
static uint64_t next_data_file(const char **text)
{
    for (const char *digits; (digits = strpbrk(*text, "123456789")) != NULL;) {
        *text = digits + strspn(digits, "0123456789");
        if (strncmp(*text, ".sst", 4) == 0)
            return strtoull(digits, NULL, 10);
    }
    return 0;
}

static bool names_file(const char *text, uint64_t file)
{
    for (uint64_t named; (named = next_data_file(&text)) != 0;)
        if (named == file)
            return true;
    return false;
}

bool store_has_order_for(struct storage *store, const char *error)
{
    struct buf order = { 0 };
    bool exists;
    (void)!store_read_text(store, STORAGE_ORDER, &order, &exists, NULL);
    const char *text = (const char *)order.data;
    bool is_blank = strspn(text, " \t\r\n") == order.len - 1,
         names_all = names_file(text, next_data_file(&error));
    for (uint64_t file; names_all && (file = next_data_file(&error)) != 0;)
        names_all = names_file(text, file);
    buf_free(&order);
    return exists && (is_blank || names_all);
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
