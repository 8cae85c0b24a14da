/* A region without another replica refuses the writes that need an unreadable row (damage.h).
 *
 *   the first one    is in the log already. Its batch is undone, and applied without that entry (store_apply.c)
 *   later ones       are not proposed, because the leader of a store in doubt reads their rows first
 *   splits, merges   are not proposed, because the leader always reads their records first */
#include "storage/damage.h"

#include <assert.h>

#include "apply/apply_int.h"
#include "store/store_int.h"
#include "txn/batch.h"

err_t storage_refuse_unreadable(const struct storage *store, struct err *e)
{
    struct err cause = { 0 };
    (void)storage_is_in_doubt(store, &cause);
    return err_set(e, ERR_UNAVAILABLE,
                   "the write needs a file that this store cannot read: nothing was done. Put the "
                   "file back, or see \"read errors\" in docs/reference/troubleshooting.md: %s",
                   cause.msg);
}

static bool is_unreadable(struct storage *store, enum engine_family family, uint32_t ns,
                          struct bytes key, bool has_tombstone)
{
    struct buf row = { 0 };
    err_t rc =
        apply_read_row(store->ops, store->engine, family, ns, key, ENGINE_READ_DISK, &row, NULL);
    buf_free(&row);
    return rc == ERR_NOT_FOUND && has_tombstone
               ? is_unreadable(store, ENGINE_META, ns, key, /* has_tombstone */ false)
               : rc == ERR_UNAVAILABLE;
}

static bool lacks_records(struct storage *store, uint64_t region, size_t rows_max)
{
    uint8_t ids[APPLY_REGION_IDS];
    struct range_part part = apply_part_of_region(ENGINE_SESSIONS, region, ids);
    struct engine_iter *iter;
    struct bytes key, value;
    if (store->ops->scan(store->engine, part.family, part.start, part.end, &iter, NULL) != ERR_OK)
        return false;
    while (rows_max-- > 0 && store->ops->iter_next(iter, &key, &value))
        continue;
    err_t rc = store->ops->iter_error(iter, NULL);
    store->ops->iter_close(iter);
    return rc == ERR_UNAVAILABLE;
}

err_t storage_check_records(struct storage *store, uint64_t region, struct err *e)
{
    return lacks_records(store, region, SIZE_MAX) ? storage_refuse_unreadable(store, e) : ERR_OK;
}

/* The first deduplication record stands for all, because each write pays for this check. */
err_t storage_check_readable(struct storage *store, uint64_t region, const struct command *c,
                             struct err *e)
{
    if (!store->doubt.is_on)
        return ERR_OK;
    if (c->client_id != 0 && lacks_records(store, region, /* rows_max */ 1))
        return storage_refuse_unreadable(store, e);
    struct bytes ops = apply_step_of(c).ops;
    bool fails =
        (c->kind == COMMAND_CAS || c->kind == COMMAND_CAS_DELETE || c->kind == COMMAND_EVENTUAL) &&
        is_unreadable(store, ENGINE_CAS, c->namespace_id, c->key, /* has_tombstone */ true);
    for (struct txn_op op; !fails && ops.len > 0 && txn_take_op(&ops, &op);)
        fails =
            is_unreadable(store, ENGINE_CAS, c->namespace_id, op.key, /* has_tombstone */ false);
    return fails ? storage_refuse_unreadable(store, e) : ERR_OK;
}

void apply_undo(struct apply *apply)
{
    assert(apply->begun);
    (void)!sessions_flush(apply->sessions, apply->batch, NULL); /* so that no record is dirty */
    apply_put_history(apply, apply->batch);
    namespaces_discard(apply->namespaces);
    if (apply->steps != NULL)
        txn_batch_reset(apply->steps);
    apply->begun = false;
}
