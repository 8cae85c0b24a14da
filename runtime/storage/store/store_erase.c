/* Deletes many rows at once, and frees their files without reading them.
 *
 *   files     [ a .. f ][ g .. k ][ l .. p ][ q .. z ]
 *   range           [---------------------------)          nobody reads it, also after a crash: 1. flush
 *   dropped             [ g .. k ][ l .. p ]               2. older rows may come back
 *   by key          [..]                    [...)          3. whatever the range has now
 *
 * Nobody reads the range of a removed replica, because its record is in the log until all rows are gone (rows.c deletes
 * them by key). The range of a COMMAND_CLEAR is hidden by the engine, and swept here in the background.
 * docs/internals/decisions/0004-bulk-data-moves-as-files.md has the reasons. */
#include "base/must.h"
#include "base/u64.h"
#include "range.h"
#include "storage/rows.h"
#include "store_int.h"

enum {
    /* A sweep waits for this many calls. Meanwhile neighbours are cleared, and their common files are dropped. */
    WAIT_CALLS = 5,
    /* No file is dropped while a backup is open, and backups may overlap for ever. A sweep waits this long for them. */
    BACKUP_WAIT_CALLS = 60,
    DROPS_MAX = 16,  /* of one call: other work waits for this thread */
    ROW_BYTES = 200, /* a delete costs about as much as reading this many bytes */
};

/* What a call may still do. */
struct quota {
    size_t drops, bytes;
    bool waits_for_backups;
};
#define UNLIMITED (&(struct quota){ .drops = SIZE_MAX, .bytes = SIZE_MAX })

/* ---- Files ---- */

static size_t count_files(const struct storage *store, const struct range_part *part)
{
    return store->ops->files_within(store->engine, part->family, part->start, part->end);
}

/* Returns true if no batch has changed the hidden range. */
static bool is_unchanged(const struct storage *store, const struct range_part *part,
                         const struct engine_hidden *was)
{
    struct engine_hidden now = { 0 };
    bool is_same =
        store->ops->find_hidden(store->engine, part->family, part->start, part->end, &now) &&
        now.batch == was->batch && bytes_equal(buf_bytes(&now.start), part->start) &&
        bytes_equal(buf_bytes(&now.end), part->end);
    engine_hidden_free(&now);
    return is_same;
}

static err_t drop_some(struct storage *store, const struct range_part *part,
                       const struct engine_hidden *hidden, struct err *e)
{
    store_stage_enter_last(&store->applying);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK && hidden != NULL && !is_unchanged(store, part, hidden))
        rc = ERR_UNAVAILABLE;
    else if (rc == ERR_OK)
        rc = store->ops->drop_files(store->engine, part->family, part->start, part->end, e);
    if (rc != ERR_OK && rc != ERR_UNAVAILABLE)
        rc = store_fail(store, rc, e);
    store_stage_leave(&store->applying);
    return rc;
}

/* Drops the files within a part that has an end. `hidden`: the part is this hidden range; NULL: it is being removed.
 * ERR_UNAVAILABLE: a later call may drop more. */
static err_t drop_files(struct storage *store, const struct range_part *part,
                        const struct engine_hidden *hidden, struct quota *quota, struct err *e)
{
    uint64_t durable = 0;
    size_t files = count_files(store, part);
    if (files == 0)
        return ERR_OK;
    err_t rc = storage_durable_batch(store, &durable, e);
    /* else a crash could undo the batch that hides the range, or apply entries to its rows again */
    if (rc == ERR_OK && (hidden == NULL || durable < hidden->batch) &&
        storage_make_durable(store, e) != ERR_OK)
        return ERR_UNAVAILABLE;
    /* files that are being compacted stay */
    for (size_t before = SIZE_MAX; rc == ERR_OK && files > 0 && files < before;) {
        if (quota->drops == 0)
            return ERR_UNAVAILABLE;
        quota->drops--;
        rc = drop_some(store, part, hidden, e);
        before = files;
        files = count_files(store, part);
    }
    return rc == ERR_UNAVAILABLE && !quota->waits_for_backups ? ERR_OK : rc;
}

err_t store_erase_files(struct storage *store, const struct range_part *part, struct err *e)
{
    struct range_part bounded = *part;
    if (part->end.data == NULL)
        bounded.end = BYTES("\xff\xff\xff\xff"); /* the last namespace */
    if (!range_part_is_bulk(part))
        return ERR_OK;
    err_t rc = drop_files(store, &bounded, /* hidden */ NULL, UNLIMITED, e);
    return rc == ERR_UNAVAILABLE ? storage_health(store, e) : rc;
}

/* ---- Sweeps ---- */

static err_t write_batch(struct storage *store, struct engine_batch *batch, struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc != ERR_OK)
        return rc;
    rc = apply_rows(store->apply, /* region */ 0, batch, e);
    return rc == ERR_OK ? rc : store_fail(store, rc, e);
}

/* Deletes the hidden rows of the part by key, as far as the quota allows. */
static err_t sweep(struct storage *store, const struct range_part *part, struct quota *quota,
                   struct err *e)
{
    struct engine_batch *batch = store->ops->batch_new(store->engine);
    struct engine_sweep swept = { .rows_max = store->config.limits.batch_rows };
    struct env_pace pace = store_pace(store);
    err_t rc = ERR_OK;
    while (rc == ERR_OK && quota->bytes > 0 && (rc = storage_check_pause(store, e)) == ERR_OK) {
        rc = store->ops->sweep(store->engine, batch, part->family, part->start, part->end, &swept,
                               e);
        if (rc != ERR_OK)
            break;
        store_begin_bulk_write(store);
        rc = write_batch(store, batch, e);
        store_stage_leave(&store->applying);
        size_t bytes = swept.bytes + swept.rows_max * ROW_BYTES;
        quota->bytes -= bytes < quota->bytes ? bytes : quota->bytes;
        env_pace(&pace, bytes, ENV_SLOWDOWN_URGENT);
    }
    store_pace_end(&pace, ENV_SLOWDOWN_URGENT);
    store->ops->batch_free(batch);
    return rc == ERR_OK || rc == ERR_NOT_FOUND ? ERR_OK
           : err_is_shortage(rc)               ? rc
                                               : store_fail(store, rc, e);
}

/* Empties the hidden ranges within the part, one after the other, as far as the quota allows. If files cannot be
 * dropped now: with `waits`, returns ERR_UNAVAILABLE; otherwise deletes their rows by key. */
static err_t erase_hidden(struct storage *store, const struct range_part *within, bool waits,
                          struct quota *quota, struct err *e)
{
    struct engine_hidden hidden;
    err_t rc = ERR_OK;
    for (bool more = true; more && store->ops->find_hidden(store->engine, within->family,
                                                           within->start, within->end, &hidden);) {
        struct range_part part = { within->family, buf_bytes(&hidden.start),
                                   buf_bytes(&hidden.end) };
        rc = drop_files(store, &part, &hidden, quota, e);
        if (rc == ERR_OK || (rc == ERR_UNAVAILABLE && !waits))
            rc = sweep(store, &part, quota, e);
        engine_hidden_free(&hidden);
        more = rc == ERR_OK && quota->bytes > 0;
    }
    return rc;
}

err_t store_erase_hidden_in(struct storage *store, const struct storage_range *keys, struct err *e)
{
    struct range range = { 0 };
    err_t rc = range_init(&range, keys, e);
    for (unsigned i = 0; i < range.count && rc == ERR_OK; i++)
        rc = erase_hidden(store, &range.parts[i], /* waits */ false, UNLIMITED, e);
    range_free(&range);
    return rc;
}

/* Errors have failed the store, or leave the work to the next call. */
static void erase_all_hidden(struct storage *store, struct quota *quota)
{
    for (enum engine_family family = 0; family < ENGINE_FAMILIES; family++)
        (void)!erase_hidden(store, &(struct range_part){ .family = family }, /* waits */ true,
                            quota, &(struct err){ 0 });
}

bool storage_has_hidden_rows(const struct storage *store)
{
    struct engine_hidden first = { 0 };
    bool found = false;
    for (enum engine_family family = 0; family < ENGINE_FAMILIES && !found; family++)
        found =
            store->ops->find_hidden(store->engine, family, BYTES(""), (struct bytes){ 0 }, &first);
    engine_hidden_free(&first);
    return found;
}

/* ---- Dropped namespaces ----
 *
 * Each region clears its own keys, but most files have keys of several regions, and the regions of a store need not be
 * neighbours. So a namespace is hidden from its start up to the first row that this store still has. */

static void remember(struct storage *store, uint32_t ns)
{
    for (unsigned i = 0; i < STORE_CLEARED_MAX; i++) {
        uint32_t found = 0;
        if (atomic_compare_exchange_strong(&store->erase.cleared[i], &found, ns) || found == ns)
            return;
    }
}

void store_erase_note(struct storage *store, const struct command *command)
{
    if (command->kind == COMMAND_CLEAR)
        remember(store, command->namespace_id);
    else if (command->namespace_id != 0 && command->namespace_id == store->erase.unwritten &&
             command->kind != COMMAND_APP)
        store->erase.unwritten = 0;
}

/* Appends the first key of the part to `ret`, if it has one. */
static err_t find_first_key(struct storage *store, const struct range_part *part, struct buf *ret,
                            struct err *e)
{
    struct engine_iter *iter;
    struct bytes key, value;
    err_t rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, part->family, part->start,
                                   part->end, &iter, e);
    if (rc != ERR_OK)
        return rc;
    if (store->ops->iter_next(iter, &key, &value))
        must_append(ret, key);
    rc = store->ops->iter_error(iter, e);
    store->ops->iter_close(iter);
    return rc;
}

/* ERR_CONFLICT: nothing was done, because a late command may have written to the namespace. */
static err_t hide_up_to_first_row(struct storage *store, uint32_t ns, struct range_part part,
                                  struct err *e)
{
    struct buf first = { 0 };
    if (count_files(store, &part) == 0)
        return ERR_OK;
    store->erase.unwritten = ns; /* before the scan, which sees all earlier writes */
    err_t rc = find_first_key(store, &part, &first, e);
    if (first.len > 0)
        part.end = buf_bytes(&first);
    if (rc == ERR_OK && count_files(store, &part) > 0) {
        struct engine_batch *batch = store->ops->batch_new(store->engine);
        store->ops->del_range(batch, part.family, part.start, part.end);
        store_stage_enter_last(&store->applying);
        rc = store->erase.unwritten == ns ? write_batch(store, batch, e) : ERR_CONFLICT;
        store_stage_leave(&store->applying);
        store->ops->batch_free(batch);
    }
    buf_free(&first);
    return rc;
}

static void hide_gaps(struct storage *store, uint32_t ns)
{
    struct range range;
    struct err e = { 0 };
    range_of_keys(&range, ns, BYTES(""), BYTES(""));
    for (unsigned i = 0; i < range.count; i++) {
        err_t rc = hide_up_to_first_row(store, ns, range.parts[i], &e);
        if (rc == ERR_CONFLICT || err_is_shortage(rc))
            remember(store, ns); /* for the next call */
    }
    range_free(&range);
}

void store_erase_cleared(struct storage *store)
{
    for (unsigned i = 0; i < STORE_CLEARED_MAX; i++) {
        uint32_t ns = atomic_exchange(&store->erase.cleared[i], 0);
        if (ns != 0)
            hide_gaps(store, ns);
    }
    store->erase.waited = storage_has_hidden_rows(store) ? store->erase.waited + 1 : 0;
    /* Tombstones claim their bytes twice. One batch of them is always written. */
    uint64_t bytes = u64_min(store->config.limits.erase_bytes,
                             disk_account_room(&store->account, DISK_FOR_DELETE) / 2 + 1);
    struct quota quota = {
        .drops = DROPS_MAX,
        .bytes = store->erase.waited > WAIT_CALLS ? bytes : 0,
        .waits_for_backups = store->erase.waited <= BACKUP_WAIT_CALLS,
    };
    if (store->erase.waited > 0)
        erase_all_hidden(store, &quota);
}
