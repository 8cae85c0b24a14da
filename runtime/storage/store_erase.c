/* Deletes many rows at once, and frees their files without reading them.
 *
 *   files       [ a .. f ][ g .. k ][ l .. p ][ q .. z ]
 *   tombstone         [---------------------------)          1. an ordinary batch, which is made durable
 *   dropped               [ g .. k ][ l .. p ]               2. changes no row; compactions free the rest
 *
 * A dropped file is also gone for the snapshots of backups, so no file is dropped while there is one. Scans and
 * exports keep their files by themselves. docs/internals/decisions/0004-bulk-data-moves-as-files.md has the reasons. */
#include "base/must.h"
#include "range.h"
#include "store_int.h"

/* A part of the engine that is to be empty. */
struct erasure {
    struct storage *store;
    struct range_part part; /* with an end */
    uint32_t ns; /* a dropped namespace, to which late commands may still write; 0: nobody writes */
};

/* Writes the range tombstone. `drops`: drops some files before. One of them might have a piece of the earlier
 * tombstone, which the new one replaces. ERR_CONFLICT: nothing was done, because the part may have new rows. */
static err_t write_tombstone(const struct erasure *x, bool drops, struct err *e)
{
    struct storage *store = x->store;
    const struct range_part *part = &x->part;
    struct engine_batch *batch = store->ops->batch_new(store->engine);
    store_stage_enter_last(&store->applying);
    store->ops->del_range(batch, part->family, part->start, part->end);
    err_t rc =
        x->ns != 0 && store->erase.unwritten != x->ns ? ERR_CONFLICT : storage_health(store, e);
    if (rc == ERR_OK && drops)
        rc = store->ops->drop_files(store->engine, part->family, part->start, part->end, e);
    if (rc == ERR_OK)
        rc = apply_rows(store->apply, /* region */ 0, batch, e);
    if (rc != ERR_OK && rc != ERR_CONFLICT)
        rc = store_fail(store, rc, e);
    store_stage_leave(&store->applying);
    store->ops->batch_free(batch);
    return rc;
}

static size_t count_files(const struct erasure *x)
{
    const struct storage *store = x->store;
    return store->ops->files_within == NULL
               ? 0
               : store->ops->files_within(store->engine, x->part.family, x->part.start,
                                          x->part.end);
}

static bool flush(struct storage *store, struct err *e)
{
    store->erase.flush_failed = storage_make_durable(store, e) != ERR_OK;
    return !store->erase.flush_failed;
}

/* Writes the tombstone, and drops some of the files. ERR_UNAVAILABLE: another call may drop more. */
static err_t erase(const struct erasure *x, struct err *e)
{
    enum { DROPS_MAX = 16 }; /* other work waits for this thread */
    err_t rc = write_tombstone(x, /* drops */ false, e);
    size_t files = rc == ERR_OK ? count_files(x) : 0;
    if (files == 0)
        return rc;
    /* a backup that begins later sees the tombstone */
    if (x->store->erase.backups > 0 || !flush(x->store, e))
        return ERR_UNAVAILABLE;
    /* files that are being compacted stay */
    for (size_t drops = 0, before = SIZE_MAX; rc == ERR_OK && files > 0 && files < before;
         drops++) {
        rc = drops < DROPS_MAX ? write_tombstone(x, /* drops */ true, e) : ERR_UNAVAILABLE;
        before = files;
        files = count_files(x);
    }
    return rc;
}

/* Appends to `ret` the key at which the rows of the part reach `bytes`. Appends nothing if they do not. */
static err_t find_key_after(struct storage *store, const struct range_part *part, size_t bytes,
                            struct buf *ret, struct err *e)
{
    struct engine_iter *iter;
    struct bytes key, value;
    err_t rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, part->family, part->start,
                                   part->end, &iter, e);
    if (rc != ERR_OK)
        return rc;
    for (size_t sum = 0; sum < bytes && store->ops->iter_next(iter, &key, &value);) {
        sum += key.len + value.len;
        if (sum >= bytes)
            must_append(ret, key);
    }
    rc = store->ops->iter_error(iter, e);
    store->ops->iter_close(iter);
    return rc;
}

err_t store_erase_if_large(struct storage *store, const struct range_part *part, struct err *e)
{
    struct erasure x = { .store = store, .part = *part };
    struct buf key = { 0 };
    if (part->end.data == NULL)
        x.part.end = BYTES("\xff\xff\xff\xff"); /* the last namespace */
    if (!range_part_is_bulk(part) || bytes_compare(x.part.start, x.part.end) >= 0)
        return ERR_OK;
    err_t rc = find_key_after(store, &x.part, store->config.limits.erase_bytes, &key, e);
    if (rc == ERR_OK && key.len > 0)
        rc = erase(&x, e);
    buf_free(&key);
    return rc == ERR_UNAVAILABLE ? storage_health(store, e) : rc;
}

/* ---- Dropped namespaces ----
 *
 * Each region clears its own keys, but most files have keys of several regions. So files are dropped from the start of
 * the namespace up to the first row that this store still has. */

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

static err_t erase_up_to_first_row(struct erasure x, struct err *e)
{
    struct buf first = { 0 };
    if (count_files(&x) == 0)
        return ERR_OK;
    /* another tombstone would only slow reads down, and empty the cache of rows */
    if (x.store->erase.flush_failed && !flush(x.store, e))
        return ERR_UNAVAILABLE;
    x.store->erase.unwritten = x.ns; /* before the scan, which sees all earlier writes */
    err_t rc = find_key_after(x.store, &x.part, /* bytes */ 1, &first, e);
    if (first.len > 0)
        x.part.end = buf_bytes(&first);
    if (rc == ERR_OK && count_files(&x) > 0)
        rc = erase(&x, e);
    buf_free(&first);
    return rc;
}

void store_erase_cleared(struct storage *store)
{
    for (unsigned i = 0; i < STORE_CLEARED_MAX && store->erase.backups == 0; i++) {
        uint32_t ns = atomic_exchange(&store->erase.cleared[i], 0);
        struct range range = { 0 };
        struct err e = { 0 };
        if (ns != 0)
            range_of_keys(&range, ns, BYTES(""), BYTES(""));
        for (unsigned k = 0; k < range.count; k++)
            if (erase_up_to_first_row((struct erasure){ store, range.parts[k], ns }, &e) != ERR_OK)
                remember(store, ns); /* for the next call */
        range_free(&range);
    }
}
