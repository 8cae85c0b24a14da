/* What a store records about damage, and what it answers about its holes (damage.h).
 *
 *   DAMAGED        the engine's error. The next start salvages the engine, and removes the file
 *   SALVAGED       a line for each salvage of the last day: its time in seconds since 1970, and the engine's error
 *   db/damaged-ID  the files of an old engine, except for the abandoned ones (abandoned.h)
 *   db/kept-ID     the same after an accepted loss, or the rows of keep_rows.c. No release deletes these */
#include "storage/damage.h"

#include <assert.h>
#include <inttypes.h>

#include "abandoned.h"
#include "apply/apply_int.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "env/marks.h"
#include "start_cases.h"
#include "store/store_int.h"

enum { DAY_S = 24 * 60 * 60, SALVAGED_BYTES_MAX = 1 << 20 };

/* ---- Meeting damage ---- */

void store_noticed_damage(struct guard *guard, const struct err *e)
{
    struct storage *store = container_of(guard, struct storage, guard);
    if (!engine_proves_damage(e->msg)) {
        store_begin_doubt(store, e->msg);
        return;
    }
    env_lock_enter(store->failure_lock);
    if (!store->damage.is_met) {
        logger_error(store->log_to, "a file is damaged: the store restarts to salvage its rows",
                     logger_err(e));
        store_write_mark(store, "DAMAGED", ERR_CORRUPTION, e->msg);
        store->damage.cause = *e;
        store->damage.cause.code = ERR_CORRUPTION;
        store->damage.is_met = true;
    }
    env_lock_leave(store->failure_lock);
}

bool storage_has_met_damage(const struct storage *store)
{
    return store->damage.is_met;
}

struct engine *storage_engine(struct storage *store)
{
    return store->engine;
}

err_t store_read_text(struct storage *store, const char *name, struct buf *ret, bool *exists,
                      struct err *e)
{
    char *path = store_path_join(store->path, name);
    err_t rc = env_read_file(store->env, path, SALVAGED_BYTES_MAX, ret, e);
    free(path);
    must_append(ret, bytes_from("", 1));
    *exists = rc == ERR_OK;
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Counts the lines of SALVAGED that are of the last day. Appends them to `recent`, and sets `*cause` to the error of
 * the last one; both may be NULL. */
static unsigned recent_salvages(const struct storage *store, struct buf *recent, const char **cause)
{
    uint64_t now_s = env_wall(store->env) / SECOND;
    unsigned count = 0;
    for (const char *line = (const char *)store->damage.salvaged.data, *end;
         line != NULL && (end = strchr(line, '\n')) != NULL; line = end + 1) {
        char *after;
        if (now_s - strtoull(line, &after, 10) >= DAY_S || after >= end)
            continue;
        count++;
        if (recent != NULL)
            must_append(recent, bytes_from(line, (size_t)(end + 1 - line)));
        if (cause != NULL)
            *cause = after + 1;
    }
    return count;
}

unsigned storage_salvages(const struct storage *store, const char **cause)
{
    *cause = "";
    return recent_salvages(store, NULL, cause);
}

static err_t record_salvage(struct storage *store, const char *cause, struct err *e)
{
    struct buf lines = { 0 };
    char *path = store_path_join(store->path, "SALVAGED");
    (void)recent_salvages(store, &lines, NULL);
    must_printf(&lines, "%" PRIu64 " %.*s\n", env_wall(store->env) / SECOND,
                (int)strcspn(cause, "\n"), cause);
    err_t rc = env_write_file(store->env, path, buf_bytes(&lines), e);
    free(path);
    must_append(&lines, bytes_from("", 1));
    buf_free(&store->damage.salvaged);
    store->damage.salvaged = lines;
    if (rc == ERR_OK)
        rc = store_remove_mark(store, "UNREADABLE", e);
    return rc == ERR_OK ? store_remove_mark(store, "DAMAGED", e) : rc;
}

/* Returns a line of advice for the engine's error, or "". */
static const char *known_repair(const char *error)
{
    return strcmp(engine_fault_of(error).file, "CURRENT") == 0
               ? "\nTo repair CURRENT, run this in db/: ls MANIFEST-* | tail -1 >CURRENT"
               : "";
}

static err_t await_order(const struct storage *store, struct err cause, struct err *e)
{
    return err_set(
        e, ERR_UNAVAILABLE,
        "%s%s\nPut the file back, or make it readable. A store of a cluster keeps its files until other "
        "stores confirm that they are intact, and then heals.\nTo give up %s the file "
        "\"%s/" STORAGE_ORDER "\"",
        cause.msg, known_repair(cause.msg),
        engine_fault_of(cause.msg).data_file != 0
            ? "the rows of that file instead, list all such files (NUMBER.sst) in"
            : "ALL rows of this store instead, create",
        store->path);
}

static err_t salvage(struct storage *store, const struct err *cause, struct err *e)
{
    unsigned earlier = recent_salvages(store, NULL, NULL);
    uint64_t began = env_now(store->env);
    env_mark(store->env, ENV_MARK_ENGINE_SALVAGED);
    /* a disk that fails again has more damage, and each restart would find only one */
    err_t rc = store_salvage(store, cause, earlier + 1 >= STORAGE_BAD_DISK_SALVAGES, e);
    if (rc == ERR_UNAVAILABLE)
        return await_order(store, *e, e);
    if (rc == ERR_DATA_LOSS)
        return err_wrap(
            e, cause->code,
            "%s%s\nReplace this replica, or restore the store: it cannot be filled again",
            cause->msg, known_repair(cause->msg));
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not salvage the damaged engine");
    logger_info(store->log_to, "the engine was salvaged",
                logger_u64("ms", (env_now(store->env) - began) / MS));
    return record_salvage(store, cause->msg, e);
}

static enum start_finding finding_of(const struct err *cause)
{
    /* ERR_DATA_LOSS is no message of the engine: the store has found that files are gone */
    return cause->code == ERR_OK              ? FOUND_NOTHING
           : cause->code == ERR_DATA_LOSS     ? FOUND_LOSS
           : engine_proves_damage(cause->msg) ? FOUND_WRONG_BYTES
                                              : FOUND_READ_ERROR;
}

static err_t act_on(struct storage *store, const struct err *cause, struct err *e)
{
    bool has_order =
        store->doubt.has_order && cause->code != ERR_OK &&
        (store_has_order_for(store, cause->msg) ||
         (store_has_order_to_wait(store) && engine_fault_of(cause->msg).data_file == 0));
    enum start_action action = start_cases_find(store, finding_of(cause), has_order);
    if (action == START_SALVAGES)
        return salvage(store, cause, e);
    if (action == START_WAITS)
        return await_order(store, *cause, e);
    if (action == START_GIVES_UP)
        return err_set(e, ERR_DATA_LOSS,
                       "its disk is bad: files were damaged %u times within a day, and now again: "
                       "%s\nReplace this store. To try it once more, delete its file SALVAGED",
                       recent_salvages(store, NULL, NULL), cause->msg);
    assert(action == START_OPENS && cause->code == ERR_OK);
    return ERR_OK;
}

static err_t note_kept_files(void *store, const char *name, bool is_dir)
{
    if (is_dir && bytes_starts_with(BYTES(name), BYTES(STORE_FOR_GOOD_PREFIX)))
        ((struct storage *)store)->damage.has_kept_files = true;
    return ERR_OK;
}

err_t store_salvage_if_damaged(struct storage *store, const struct err *found, struct err *e)
{
    struct buf mark = { 0 };
    struct err cause = *found;
    bool exists;
    err_t rc = store_finish_salvage(store, e);
    if (rc != ERR_OK || store->config.has_other_replicas == NULL)
        return rc;
    store->damage.may_have_old_files = true;
    store->doubt.has_order = store_has_order(store);
    (void)!env_dir_list(store->env, store->db_path, note_kept_files, store, NULL);
    rc = store_read_text(store, "SALVAGED", &store->damage.salvaged, &exists, e);
    if (rc == ERR_OK)
        rc = store_read_text(store, "DAMAGED", &mark, &exists, e);
    if (rc == ERR_OK && exists && !engine_proves_damage((const char *)mark.data))
        rc = store_remove_mark(store, "DAMAGED", e); /* an older release has written it */
    else if (rc == ERR_OK && exists && cause.code == ERR_OK)
        err_set(&cause, ERR_CORRUPTION, "%s", (const char *)mark.data);
    buf_free(&mark);
    return rc == ERR_OK ? act_on(store, &cause, e) : rc;
}

/* ---- Old files ---- */

static err_t find_old_files(void *user, const char *name, bool is_dir)
{
    char **found = user;
    if (is_dir && *found == NULL && bytes_starts_with(BYTES(name), BYTES(STORE_KEPT_PREFIX)))
        *found = must_strdup(name);
    return ERR_OK;
}

void store_remove_old_files(struct storage *store)
{
    char *name = NULL;
    if (!store->damage.may_have_old_files || store->damage.holds_old_files || store->doubt.is_on ||
        store->damage.is_met || storage_has_holes(store) ||
        env_dir_list(store->env, store->db_path, find_old_files, &name, NULL) != ERR_OK)
        return;
    store->damage.may_have_old_files = name != NULL;
    if (name == NULL)
        return;
    char *path = store_path_join(store->db_path, name);
    if (store_remove_tree(store->env, path, NULL) == ERR_OK)
        logger_info(store->log_to,
                    "the damaged files were deleted, except for db/" ABANDONED_PREFIX "*");
    free(path);
    free(name);
}

static err_t keep_for_good(void *user, const char *name, bool is_dir)
{
    struct storage *store = user;
    if (!is_dir || !bytes_starts_with(BYTES(name), BYTES(STORE_KEPT_PREFIX)))
        return ERR_OK;
    char *from = store_path_join(store->db_path, name),
         *to = must_format("%s/" STORE_FOR_GOOD_PREFIX "%s", store->db_path,
                           name + strlen(STORE_KEPT_PREFIX));
    err_t rc = env_rename(store->env, from, to, NULL);
    if (rc == ERR_OK)
        logger_warn(store->log_to,
                    "old files may have keys that were given up: they stay until you delete them",
                    logger_text("path", to));
    free(from);
    free(to);
    return rc;
}

bool storage_keep_old_files(struct storage *store)
{
    err_t rc = ERR_OK;
    if (store->damage.may_have_old_files &&
        (rc = env_dir_list(store->env, store->db_path, keep_for_good, store, NULL)) == ERR_OK)
        rc = env_dir_sync(store->env, store->db_path, NULL);
    if (rc != ERR_OK) {
        logger_error(store->log_to, "could not rename the old files: trying again",
                     logger_text("error", err_name(rc)));
        return false;
    }
    store->damage.may_have_old_files = false;
    store->damage.has_kept_files = true;
    return true;
}

void storage_hold_old_files(struct storage *store)
{
    store->damage.holds_old_files = true;
}

bool storage_release_old_files(struct storage *store, bool has_missed_loss)
{
    char *name = NULL;
    bool is_settled = !has_missed_loss || (env_dir_list(store->env, store->db_path, find_old_files,
                                                        &name, NULL) == ERR_OK &&
                                           (name == NULL || storage_keep_old_files(store)));
    free(name);
    store->damage.holds_old_files = !is_settled;
    return is_settled;
}

bool storage_has_kept_files(const struct storage *store)
{
    return store->damage.has_kept_files;
}

/* The open has deleted each data file that the engine does not know. While keys are lost, such a file may have been put
 * back after a salvage gave it up. So it becomes an old file. */
static err_t keep_if_unknown(void *user, const char *name, bool is_dir)
{
    struct storage *store = user;
    const char *db = store->db_path;
    uint64_t size;
    if (strstr(name, ".sst") == NULL)
        return ERR_OK;
    char *live = store_path_join(db, name), *link = must_format("%s/" ENGINE_FOUND "/%s", db, name),
         *dir = must_format("%s/" STORE_KEPT_PREFIX "%016" PRIx64, db, env_random_u64(store->env)),
         *to = store_path_join(dir, name);
    err_t rc = env_stat(store->env, live, &is_dir, &size, NULL);
    if (rc == ERR_NOT_FOUND) {
        logger_warn(store->log_to, "a data file may have lost keys: it is kept, but not used",
                    logger_text("path", to));
        if ((rc = env_mkdir(store->env, dir, NULL)) == ERR_OK &&
            (rc = env_dir_sync(store->env, db, NULL)) == ERR_OK &&
            (rc = env_rename(store->env, link, to, NULL)) == ERR_OK)
            rc = env_dir_sync(store->env, dir, NULL);
    }
    free(live);
    free(link);
    free(dir);
    free(to);
    return rc;
}

err_t store_remove_found(struct storage *store, struct err *e)
{
    assert(store->wal != NULL && store->damage.cause.code != ERR_DATA_LOSS);
    char *found = store_path_join(store->db_path, ENGINE_FOUND);
    err_t rc = ERR_OK;
    if (store->config.has_other_replicas == NULL || !storage_has_holes(store) ||
        env_dir_list(store->env, found, keep_if_unknown, store, NULL) == ERR_OK)
        rc = store_remove_tree(store->env, found, e);
    free(found);
    return rc;
}

/* ---- Holes ---- */

bool storage_has_holes(const struct storage *store)
{
    return store->guard.has_holes;
}

enum storage_loss storage_loss(struct storage *store, const struct storage_range *range,
                               struct err *e)
{
    uint8_t ids[APPLY_REGION_IDS];
    struct range parts;
    if (!storage_has_holes(store))
        return STORAGE_WHOLE;
    if (range->start.len == 0 &&
        storage_check_command(store, 0, &(struct command){ .kind = COMMAND_SYSTEM }, e) != ERR_OK)
        return STORAGE_LACKS_SYSTEM;
    must(range_init(&parts, range, NULL));
    err_t rc = ERR_OK;
    for (unsigned i = 0; i < parts.count && rc == ERR_OK; i++)
        rc = guard_check(&store->guard, &parts.parts[i], e);
    range_free(&parts);
    struct range_part mark = apply_part_of_region(ENGINE_RAFT_LOG, range->region, ids);
    if (rc == ERR_OK)
        rc = guard_check(&store->guard, &mark, e);
    return rc == ERR_OK ? STORAGE_WHOLE : STORAGE_LACKS_KEYS;
}

err_t storage_check_command(struct storage *store, uint64_t region, const struct command *command,
                            struct err *e)
{
    return apply_check_holes(&store->guard, region, command, e);
}

void storage_distrust(struct storage *store, const struct storage_range *range)
{
    uint8_t ids[APPLY_REGION_IDS];
    struct range_part mark = apply_part_of_region(ENGINE_RAFT_LOG, range->region, ids);
    guard_add_hole(&store->guard, &mark);
    apply_plan_holes(&store->guard, range);
}

void store_remove_holes(struct storage *store, const struct storage_range *range)
{
    uint8_t ids[APPLY_REGION_IDS];
    struct range_part mark = apply_part_of_region(ENGINE_RAFT_LOG, range->region, ids);
    struct range parts;
    must(range_init(&parts, range, NULL));
    for (unsigned i = 0; i < parts.count; i++)
        guard_remove_holes(&store->guard, &parts.parts[i]);
    guard_remove_holes(&store->guard, &mark);
    range_free(&parts);
}

void storage_accept_loss(struct storage *store, const struct storage_range *range)
{
    struct buf holes = { 0 }, left = { 0 };
    struct range_part hole;
    struct err lost;
    if (!storage_keep_old_files(store))
        return;
    guard_copy_holes(&store->guard, &holes);
    store_remove_holes(store, range);
    guard_copy_holes(&store->guard, &left);
    for (struct bytes rest = buf_bytes(&left); holes_next(&rest, &hole);)
        (void)holes_remove(&holes, &hole);
    for (struct bytes rest = buf_bytes(&holes); holes_next(&rest, &hole);)
        if (holes_error(&hole, &lost) != ERR_OK && range_part_is_bulk(&hole))
            logger_warn(store->log_to, "lost keys are given up (--accept-loss)",
                        logger_u64("region", range->region), logger_err(&lost));
    buf_free(&left);
    buf_free(&holes);
}

err_t storage_save_holes(struct storage *store, struct err *e)
{
    struct engine_batch *batch = store->ops->batch_new(store->engine);
    store_stage_enter_last(&store->applying);
    guard_put_holes(&store->guard, batch);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK && (rc = apply_rows(store->apply, /* region */ 0, batch, e)) != ERR_OK)
        rc = store_fail(store, rc, e);
    store_stage_leave(&store->applying);
    store->ops->batch_free(batch);
    return rc == ERR_OK ? storage_make_durable(store, e) : rc;
}

bool storage_skip_hole(struct storage *store, const struct storage_scan *scan, struct buf *next)
{
    struct buf holes = { 0 };
    struct range keys;
    struct range_part hole;
    range_of_keys(&keys, scan->ns, scan->start, scan->end);
    guard_copy_holes(&store->guard, &holes);
    const struct range_part *part = &keys.parts[scan->cas];
    assert(!scan->down && part->family == (scan->cas ? ENGINE_CAS : ENGINE_DEFAULT));
    bool has_more = holes_find(buf_bytes(&holes), part, /* down */ false, &hole) &&
                    hole.end.data != NULL && bytes_compare(hole.end, part->end) < 0;
    if (has_more)
        must_append(next,
                    bytes_from(hole.end.data + LAYOUT_KEY_HEAD, hole.end.len - LAYOUT_KEY_HEAD));
    range_free(&keys);
    buf_free(&holes);
    return has_more;
}

double storage_loss_width(struct storage *store, const struct storage_range *range)
{
    struct buf holes = { 0 };
    struct range parts;
    double width = 0;
    must(range_init(&parts, range, NULL));
    guard_copy_holes(&store->guard, &holes);
    for (unsigned i = 0; i < parts.count; i++)
        width += holes_width(buf_bytes(&holes), &parts.parts[i]);
    range_free(&parts);
    buf_free(&holes);
    return width;
}

void storage_forget_holes(struct storage *store)
{
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_RAFT_STATE) /* only a start has this one, and needs it */
            guard_remove_holes(&store->guard,
                               &(struct range_part){ .family = (enum engine_family)family });
}
