/* Connects the steps of transactions (txn/batch.h) to the rows of a store.
 *
 *   reads    keys of the steps  ->  overlays  ->  engine
 *   writes   keys of the steps  ->  engine batch, at the commit and after all other writes */
#include "apply_int.h"

#include "base/codec.h"
#include "base/must.h"
#include "txn/batch.h"

static err_t read_for_step(void *self, struct txn_stored *row, struct err *e)
{
    struct command command = { .kind = COMMAND_TXN, .namespace_id = row->ns, .key = row->key };
    struct current current = { 0 };
    err_t rc = (row->is_side ? apply_read_raw : apply_read_current)(self, &command, &current, e);
    row->version = current.version;
    row->bytes = current.value;
    return rc;
}

/* Writes a row through the overlays, because a restore or a purge uses its key later in this batch. */
static err_t write_evicted(struct apply *apply, const struct txn_stored *row, struct err *e)
{
    bool exists = row->bytes.len > 0;
    struct command *command =
        must_have(arena_alloc(&apply->rows, sizeof *command + row->bytes.len));
    uint8_t *copy = (uint8_t *)(command + 1);
    *command = (struct command){ .kind = exists ? COMMAND_RAW_PUT : COMMAND_RAW_DELETE,
                                 .namespace_id = row->ns,
                                 .key = row->key,
                                 .value = bytes_from(copy, row->bytes.len) };
    put_bytes(&copy, row->bytes);
    if (row->is_side)
        return apply_raw(apply, command, e);
    return exists ? apply_write_version(apply, command, /* live */ true, row->version, e)
                  : apply_purge(apply, command, e);
}

static err_t write_for_step(void *self, const struct txn_stored *row, struct err *e)
{
    struct apply *apply = self;
    enum engine_family family = row->is_side ? ENGINE_DEFAULT : ENGINE_CAS;
    if (apply->begun)
        return write_evicted(apply, row, e);
    buf_clear(&apply->key);
    buf_clear(&apply->value);
    if (layout_key(row->ns, row->key, &apply->key) != ERR_OK ||
        (!row->is_side && layout_cas_value(row->version, row->bytes, &apply->value) != ERR_OK))
        return err_set(e, ERR_NOMEM, "no memory to apply a command");
    if (row->bytes.len == 0)
        apply->ops->del(apply->batch, family, buf_bytes(&apply->key));
    else
        apply->ops->put(apply->batch, family, buf_bytes(&apply->key),
                        row->is_side ? row->bytes : buf_bytes(&apply->value));
    return ERR_OK;
}

struct txn_batch *apply_new_steps(struct apply *apply, size_t keep_bytes)
{
    return txn_batch_new((struct txn_rows){ read_for_step, write_for_step, apply },
                         apply->overlay.seed, keep_bytes);
}

/* Adds the key's value to a conflict, if the command wants it and the key still has the result's version. */
void apply_step_add_value(struct apply *apply, const struct command *command,
                          struct storage_result *result)
{
    if (result->rc != ERR_CONFLICT || !command->want_current)
        return;
    const struct txn_row *row = txn_batch_row(apply->steps, command->namespace_id, command->key,
                                              CONFLICT_BYTES_MAX - apply->conflict_bytes);
    if (row->live && row->version == result->version)
        apply_set_conflict(apply, command, &(struct current){ true, row->version, row->value },
                           result);
}

err_t apply_step(struct apply *apply, const struct command *command, uint64_t hlc,
                 struct storage_result *result, struct err *e)
{
    struct txn_result r = txn_batch_apply(apply->steps, command->namespace_id, command->value, hlc);
    *result = (struct storage_result){ .rc = r.rc,
                                       .version = r.number,
                                       .absent = r.absent,
                                       .committed = r.committed,
                                       .has_value = r.value.len > 0 };
    if (result->has_value && buf_append(&result->value, r.value) != ERR_OK)
        return err_set(e, ERR_NOMEM, "no memory to apply a command");
    apply_step_add_value(apply, command, result);
    return ERR_OK;
}
