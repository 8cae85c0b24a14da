/* Connects the steps of transactions (txn/batch.h) to the rows of a store.
 *
 *   reads    keys of the steps  ->  overlays  ->  engine
 *   writes   keys of the steps  ->  engine batch, at the commit and after all other writes */
#include "apply_int.h"

#include "base/codec.h"
#include "base/hlc.h"
#include "base/must.h"
#include "engine/engine_front.h"
#include "results.h"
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

/* The encoded key is in apply->key. */
static void note_for_scans(struct apply *apply, const struct txn_stored *stored)
{
    struct txn_row row;
    struct buf *keys = &apply->written_keys[stored->is_side ? ENGINE_DEFAULT : ENGINE_CAS];
    if (!stored->is_side && txn_row_decode(stored->version, stored->bytes, &row) && !row.live &&
        row.lock.attempt == 0)
        stretches_put_deleted(keys, buf_bytes(&apply->key), row.changed);
    else
        stretches_put_key(keys, buf_bytes(&apply->key));
}

static err_t write_for_step(void *self, const struct txn_stored *row, struct err *e)
{
    struct apply *apply = self;
    enum engine_family family = row->is_side ? ENGINE_DEFAULT : ENGINE_CAS;
    if (apply->begun) {
        struct buf *changes = apply->changes;
        apply->changes = NULL; /* apply_note_steps() has noted the row, with its own stamp */
        err_t rc = write_evicted(apply, row, e);
        apply->changes = changes;
        return rc;
    }
    buf_clear(&apply->key);
    buf_clear(&apply->value);
    if (layout_key(row->ns, row->key, &apply->key) != ERR_OK ||
        (!row->is_side && layout_cas_value(row->version, row->bytes, &apply->value) != ERR_OK))
        return err_set(e, ERR_NOMEM, "no memory to apply a command");
    if (row->bytes.len > 0)
        note_for_scans(apply, row);
    if (row->bytes.len == 0)
        apply->ops->del(apply->batch, family, buf_bytes(&apply->key));
    else
        apply->ops->put(apply->batch, family, buf_bytes(&apply->key),
                        row->is_side ? row->bytes : buf_bytes(&apply->value));
    return ERR_OK;
}

static err_t note_for_step(void *self, const struct txn_stored *row, struct err *e)
{
    bool exists = row->bytes.len > 0;
    (void)e;
    if (row->is_side)
        apply_note_change(self, exists ? BACKUP_RAW : BACKUP_NO_RAW, row->ns, /* version */ 0,
                          row->key, row->bytes);
    else
        apply_note_change(self, exists ? BACKUP_VERSIONED : BACKUP_NO_VERSIONED, row->ns,
                          row->version, row->key, row->bytes);
    return ERR_OK;
}

void apply_note_steps(struct apply *apply)
{
    if (apply->changes != NULL && apply->steps != NULL)
        txn_batch_report(apply->steps, note_for_step);
}

void apply_put_history(struct apply *apply, struct engine_batch *batch)
{
    struct replaced_rows *rows = &apply->replaced;
    if (rows->count == 0)
        return;
    for (uint32_t i = 0; i < rows->count; i++)
        apply->ops->put(batch, ENGINE_HISTORY, rows->items[i].key, rows->items[i].value);
    free(rows->items);
    arena_reset(&rows->memory);
    *rows = (struct replaced_rows){ .memory = rows->memory };
}

static void add_replaced(struct replaced_rows *rows, struct bytes key, struct bytes value)
{
    uint8_t *copy = must_have(arena_alloc(&rows->memory, key.len + value.len));
    must_grow(rows->items, rows->cap, rows->count + 1);
    rows->items[rows->count] =
        (struct replaced_row){ .key = bytes_from(copy, key.len),
                               .value = bytes_from(copy + key.len, value.len) };
    rows->count++;
    rows->bytes += key.len + value.len;
    put_bytes(&copy, key);
    put_bytes(&copy, value);
}

/* No leader can foresee how much history a delete writes. Reads notice a gap in it, but rows that cannot be flushed and
 * compacted would keep the disk full for good. */
static bool has_room_for_history(const struct apply *apply, size_t bytes)
{
    enum { ALWAYS_BYTES = 256 << 10 };
    const struct write_back *tables = &((struct engine_front *)apply->engine)->tables;
    bytes += apply->replaced.bytes;
    return !tables->is_paused && (bytes <= ALWAYS_BYTES ||
                                  2 * bytes <= disk_account_room(tables->account, DISK_FOR_APPEND));
}

/* A small step can replace thousands of large values. So their history may be written ahead, in batches of its own:
 * nobody looks for it until the present rows name it, and an entry that is applied again writes the same. */
static err_t keep_for_step(void *self, const struct txn_stored *row, const struct txn_row *next,
                           struct err *e)
{
    struct apply *apply = self;
    if (!has_room_for_history(apply, row->key.len + row->bytes.len))
        return ERR_OK;
    buf_clear(&apply->key);
    buf_clear(&apply->value);
    layout_history_key(row->ns, row->key, next->committed, next->ordinal, &apply->key);
    if (layout_cas_value(row->version, row->bytes, &apply->value) != ERR_OK)
        return err_set(e, ERR_NOMEM, "no memory to apply a command");
    add_replaced(&apply->replaced, buf_bytes(&apply->key), buf_bytes(&apply->value));
    if (apply->replaced.bytes <= HISTORY_BYTES_MAX)
        return ERR_OK;
    apply_put_history(apply, apply->history);
    err_t rc = apply->ops->write(apply->engine, apply->history, apply->number + 1, e);
    apply->number += rc == ERR_OK;
    apply->ops->batch_clear(apply->history);
    return rc;
}

struct txn_batch *apply_new_steps(struct apply *apply, size_t keep_bytes)
{
    struct txn_rows rows = { read_for_step, write_for_step, keep_for_step, apply,
                             .checks_claims = apply->ops->name == engine_mem.name };
    return txn_batch_new(rows, apply->overlay.seed, keep_bytes);
}

/* Adds the key's value to a conflict, if the command wants it and the key still has the result's version. */
static void add_value(struct apply *apply, const struct command *command,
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

struct txn_step apply_step_of(const struct command *command)
{
    struct txn_step step;
    if (command->kind != COMMAND_TXN || !txn_step_decode(command->value, &step))
        return (struct txn_step){ 0 };
    step.saves_room = command->saves_room;
    return step;
}

err_t apply_step(struct apply *apply, const struct command *command, const struct txn_step *step,
                 uint64_t hlc, struct storage_result *result, struct err *e)
{
    struct txn_result r = txn_batch_apply(apply->steps, command->namespace_id, step, hlc);
    *result = (struct storage_result){ .rc = r.rc,
                                       .version = r.number,
                                       .absent = r.absent,
                                       .committed = r.committed,
                                       .has_value = r.value.len > 0 };
    if (result->has_value && buf_append(&result->value, r.value) != ERR_OK)
        return err_set(e, ERR_NOMEM, "no memory to apply a command");
    add_value(apply, command, result);
    return ERR_OK;
}

/* ---- The results of calls ---- */

enum { SMALL_RESULT = 1024 }; /* bytes */

err_t apply_step_recall(struct apply *apply, uint64_t region, struct command_with_result *c,
                        struct err *e)
{
    const struct command *command = &c->command;
    struct txn_step step = apply_step_of(command);
    c->result.committed = txn_batch_is_committed(apply->steps, command->namespace_id, &step);
    add_value(apply, command, &c->result);
    if (c->result.has_value || c->result.no_room || c->result.rc == ERR_SESSION_EXPIRED)
        return ERR_OK;
    bool reads_part = step.kind == TXN_REPLY && step.lock.attempt == 0;
    if (reads_part)
        c->result.version = 0;
    err_t rc = results_find(sessions_results(apply->sessions, region),
                            sessions_pins(apply->sessions, region, command), command->client_id,
                            command->seq, reads_part ? &step.number : NULL,
                            CONFLICT_BYTES_MAX - apply->conflict_bytes, &c->result, e);
    apply->conflict_bytes += c->result.value.len;
    return rc;
}

static uint64_t kept_until(struct txn_keep keep, uint64_t hlc)
{
    return keep.seconds != 0 ? hlc + hlc_pack((uint64_t)keep.seconds * 1000, 0) : 0;
}

static uint32_t namespace_to_name(const struct command *command)
{
    return command->is_placed ? command->namespace_id : 0;
}

static bool fits(const struct results *r, size_t bytes, uint64_t room)
{
    return r->weight + bytes <= room || r->count == 0;
}

/* Gives the command ERR_SERVER_IS_BUSY if the region cannot keep a result of `bytes`, after others of the same
 * request. If room is short, it first deletes what the command acknowledges, and what is beyond its time.
 *
 * Small results get a quarter more room, so that they pass large ones. So does a client's oldest call, because the
 * client cannot acknowledge later results before it. */
static err_t find_room(struct apply *apply, uint64_t region, struct command_with_result *c,
                       struct txn_keep keep, size_t bytes, size_t others, uint64_t hlc,
                       struct err *e)
{
    const struct command *command = &c->command;
    struct results *r = sessions_results(apply->sessions, region);
    uint64_t room = (uint64_t)keep.room_kib << 10;
    if (keep.seconds == 0 || bytes == 0 || fits(r, others + bytes, room))
        return ERR_OK;
    sessions_acknowledge(apply->sessions, region, command, /* adds */ false, apply->batch);
    err_t rc = sessions_expire_results(apply->sessions, region, hlc, apply->batch, e);
    bool is_favoured =
        bytes <= SMALL_RESULT || (command->seq == command->answered &&
                                  sessions_pins(apply->sessions, region, command)->count > 0);
    if (!fits(r, others + bytes, is_favoured ? room + room / 4 : room))
        c->result.rc = ERR_SERVER_IS_BUSY;
    return rc;
}

/* Adds a row with the step's result, with a part of it, or with the end of its parts. */
static err_t record_step(struct apply *apply, uint64_t region, const struct command *command,
                         const struct txn_step *step, uint64_t hlc, struct err *e)
{
    uint32_t total = step->keep.reply_bytes;
    buf_clear(&apply->value);
    results_put_head(
        &apply->value,
        &(struct results_head){ .until = kept_until(step->keep, hlc),
                                .attempt = total != 0 ? step->lock.attempt : 0,
                                .offset = step->kind == TXN_REPLY ? (uint32_t)step->number : total,
                                .total = total,
                                .ns = namespace_to_name(command) });
    results_put(&apply->value, command->client_id, command->seq, step->result);
    return sessions_record_bytes(apply->sessions, region, hlc, buf_bytes(&apply->value),
                                 apply->batch, e);
}

static err_t apply_reply(struct apply *apply, uint64_t region, struct command_with_result *c,
                         const struct txn_step *step, uint64_t hlc, struct err *e)
{
    const struct command *command = &c->command;
    struct heap *pins = sessions_pins(apply->sessions, region, command);
    size_t end = results_parts_end(pins, command->seq, step->lock.attempt);
    c->result = (struct storage_result){ .rc = step->number > end ? ERR_ABORTED : ERR_OK };
    if (step->number != end || step->lock.attempt == 0)
        return ERR_OK;
    if (end == 0) {
        results_drop_parts(sessions_results(apply->sessions, region), pins, command->seq,
                           apply->batch);
        err_t rc = find_room(apply, region, c, step->keep,
                             results_weight_of_parts(step->keep.reply_bytes), 0, hlc, e);
        if (rc != ERR_OK || c->result.rc != ERR_OK)
            return rc;
    }
    sessions_acknowledge(apply->sessions, region, command, /* adds */ true, apply->batch);
    return record_step(apply, region, command, step, hlc, e);
}

err_t apply_step_once(struct apply *apply, uint64_t region, struct command_with_result *c,
                      uint64_t hlc, struct err *e)
{
    const struct command *command = &c->command;
    struct txn_step step = apply_step_of(command);
    uint32_t total = step.keep.reply_bytes;
    if (step.kind == TXN_REPLY)
        return apply_reply(apply, region, c, &step, hlc, e);
    if (total != 0 && results_parts_end(sessions_pins(apply->sessions, region, command),
                                        command->seq, step.lock.attempt) != total) {
        c->result = (struct storage_result){ .rc = ERR_ABORTED };
        return ERR_OK;
    }
    c->result = (struct storage_result){ 0 };
    err_t rc = step.result.len > 0
                   ? find_room(apply, region, c, step.keep, step.result.len, 0, hlc, e)
                   : ERR_OK;
    if (rc != ERR_OK || c->result.rc != ERR_OK)
        return rc;
    rc = apply_step(apply, command, &step, hlc, &c->result, e);
    if (rc != ERR_OK || c->result.rc == ERR_KEY_LOCKED || c->result.rc == ERR_ABORTED)
        return rc;
    rc = sessions_record(apply->sessions, region, command, &c->result, apply->batch, e);
    return rc == ERR_OK && (step.result.len > 0 || total != 0)
               ? record_step(apply, region, command, &step, hlc, e)
               : rc;
}

/* ---- Batches of calls ---- */

/* A call whose result is to be recorded. */
struct final_call {
    uint64_t client, seq;
    struct bytes result;
    struct txn_keep keep;
    struct command_with_result *c;
};

static int compare_calls(const void *left, const void *right)
{
    const struct final_call *a = left, *b = right;
    if (a->client != b->client)
        return a->client < b->client ? -1 : 1;
    return (a->seq > b->seq) - (a->seq < b->seq);
}

static bool ascend(const struct final_call *calls, uint32_t count)
{
    for (uint32_t i = 1; i < count; i++)
        if (compare_calls(&calls[i - 1], &calls[i]) >= 0)
            return false;
    return true;
}

/* Gives ERR_SERVER_IS_BUSY to the calls whose results find no room, and then sets the `refusal` of the others. */
static err_t find_room_for_calls(struct apply *apply, uint64_t region,
                                 const struct final_call *calls, uint32_t count, uint64_t hlc,
                                 err_t *refusal, struct err *e)
{
    size_t bytes = 0;
    err_t rc = ERR_OK;
    for (const struct final_call *f = calls; f < calls + count && rc == ERR_OK; f++) {
        rc = find_room(apply, region, f->c, f->keep, f->result.len, bytes, hlc, e);
        if (f->c->result.rc == ERR_OK)
            bytes += f->result.len;
        else
            *refusal = ERR_ABORTED;
    }
    return rc;
}

static err_t record_calls(struct apply *apply, uint64_t region, const struct final_call *calls,
                          uint32_t count, uint64_t hlc, struct err *e)
{
    struct txn_keep longest = { 0 };
    err_t rc = ERR_OK;
    for (const struct final_call *f = calls; f < calls + count; f++)
        longest = f->keep.seconds > longest.seconds ? f->keep : longest;
    buf_clear(&apply->value);
    results_put_head(
        &apply->value,
        &(struct results_head){ .until = kept_until(longest, hlc),
                                .ns = count > 0 ? namespace_to_name(&calls->c->command) : 0 });
    size_t head_len = apply->value.len;
    for (const struct final_call *f = calls; f < calls + count && rc == ERR_OK; f++) {
        rc = sessions_record(apply->sessions, region, &f->c->command, &f->c->result, apply->batch,
                             e);
        if (f->result.len > 0)
            results_put(&apply->value, f->client, f->seq, f->result);
    }
    if (rc != ERR_OK || apply->value.len == head_len)
        return rc;
    return sessions_record_bytes(apply->sessions, region, hlc, buf_bytes(&apply->value),
                                 apply->batch, e);
}

/* The calls are recorded in the order of their numbers, because only then equal results form one run. */
err_t apply_calls(struct apply *apply, uint64_t region, struct command_with_result *commands,
                  uint32_t count, uint64_t hlc, struct err *e)
{
    struct final_call *finals = must_calloc(count, sizeof *finals);
    struct txn_step *steps = must_malloc(count * sizeof *steps);
    uint32_t final_count = 0;
    bool has_repeat = false, is_blocked = false;
    err_t rc = ERR_OK;
    for (struct command_with_result *c = commands; c < commands + count && rc == ERR_OK; c++) {
        const struct command *command = &c->command;
        struct txn_step step = steps[c - commands] = apply_step_of(command);
        rc = apply_recall(apply, region, c, e);
        has_repeat = has_repeat || !c->is_new;
        if (c->is_new)
            c->result = (struct storage_result){ 0 };
        is_blocked = is_blocked || step.kind != TXN_CALL ||
                     txn_batch_is_blocked(apply->steps, command->namespace_id, &step);
        if (command->client_id != 0 && step.outcome != ERR_ABORTED)
            finals[final_count++] =
                (struct final_call){ command->client_id, command->seq, step.result, step.keep, c };
    }
    if (!ascend(finals, final_count)) {
        qsort(finals, final_count, sizeof *finals, compare_calls);
        is_blocked = is_blocked || !ascend(finals, final_count); /* a number has two results */
    }
    err_t refusal = has_repeat ? ERR_ABORTED : is_blocked ? ERR_KEY_LOCKED : ERR_OK;
    if (rc == ERR_OK && refusal == ERR_OK)
        rc = find_room_for_calls(apply, region, finals, final_count, hlc, &refusal, e);
    for (struct command_with_result *c = commands; c < commands + count && rc == ERR_OK; c++) {
        if (refusal == ERR_OK)
            rc = apply_step(apply, &c->command, &steps[c - commands], hlc, &c->result, e);
        else if (c->is_new && c->result.rc == ERR_OK)
            c->result.rc = refusal;
    }
    if (rc == ERR_OK && refusal == ERR_OK)
        rc = record_calls(apply, region, finals, final_count, hlc, e);
    free(steps);
    free(finals);
    return rc;
}
