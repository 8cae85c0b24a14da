#include "batch.h"

#include <assert.h>

#include "base/container.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "overload.h"
#include "txn/send.h"
#include "txn/stuck.h"

enum {
    COMMAND_BYTES = 176, /* of a command, besides its key, ops and result */
    DELETE_BYTES = 18,   /* of such an op, besides its key */
};

void procedure_batch_init(struct procedure_batch *b, struct procedure_waiters *waiters,
                          const struct txn_limits *limits)
{
    *b = (struct procedure_batch){ .waiters = waiters, .limits = limits };
    list_init(&b->left);
    map_init(&b->by_id, waiters->by_prefix.seed);
}

void procedure_batch_begin(struct procedure_batch *b, struct procedure_entry *entry)
{
    b->entry = entry;
    b->used = (struct procedure_batch_use){ 0 };
    map_clear(&b->by_id);
}

void procedure_batch_close(struct procedure_batch *b)
{
    procedure_stage_close(&b->stage);
    procedure_rows_close(&b->rows);
}

void procedure_batch_free(struct procedure_batch *b)
{
    procedure_batch_close(b);
    map_free(&b->by_id);
    buf_free(&b->ops);
}

void procedure_entry_clear(struct procedure_entry *entry)
{
    while (entry->count > 0)
        buf_free(&entry->encoded[--entry->count]);
}

void procedure_entry_free(struct procedure_entry *entry)
{
    free(entry->commands);
    free(entry->bodies);
    free(entry->encoded);
}

/* ---- Commands ---- */

static struct bytes id_of(const struct procedure_call *c)
{
    return bytes_from(c->id, sizeof c->id);
}

/* `step` gets the ops in `b->ops`. `c` NULL: it is of no call. */
static void add_command(struct procedure_batch *b, struct procedure_call *c, struct txn_step step)
{
    struct procedure_entry *entry = b->entry;
    if (entry->count == entry->cap) {
        entry->cap = 2 * entry->cap + 4;
        entry->commands = must_realloc(entry->commands, entry->cap * sizeof *entry->commands);
        entry->bodies = must_realloc(entry->bodies, entry->cap * sizeof *entry->bodies);
        entry->encoded = must_realloc(entry->encoded, entry->cap * sizeof *entry->encoded);
    }
    struct command *command = &entry->commands[entry->count];
    struct buf *encoded = &entry->encoded[entry->count];
    *command = (struct command){ .namespace_id = b->rows.ns };
    *encoded = (struct buf){ 0 };
    if (c != NULL && c->id[0] != 0) {
        command->client_id = c->id[0];
        command->seq = c->id[1];
        command->answered = c->message->context->answered;
        must(map_put(&b->by_id, id_of(c), c, NULL));
    }
    step.kind = TXN_CALL;
    step.retention_s = b->retention_s;
    step.keeps_history = b->keeps_history;
    step.number = txn_draft_clock(&b->stage.limits);
    if (step.result.len > 0)
        step.keep = b->stage.keep;
    step.ops = buf_bytes(&b->ops);
    must(command_make_txn(command, &step, encoded, NULL));
    entry->bodies[entry->count++] = buf_bytes(encoded);
    b->used.bytes += STORAGE_COMMAND_HEADER + encoded->len;
    if (c != NULL)
        c->command = entry->count;
}

/* Encodes the ops of a command. False: the entry has no room for it. */
static bool prepare(struct procedure_batch *b, const struct txn_op *ops, uint32_t count,
                    struct bytes result)
{
    buf_clear(&b->ops);
    for (uint32_t i = 0; i < count; i++)
        txn_put_op(&b->ops, &ops[i]);
    return b->used.bytes + COMMAND_BYTES + ops[0].key.len + b->ops.len + result.len <= b->bytes_max;
}

/* A write may read its row, like a compare-and-set, and still counts once. Each Redis command of a call is load, as a
 * write as far as there are written rows. Their results are the replies, and how many these are. */
static void note_load(const struct procedure_batch *b, struct procedure_call *c, uint32_t written)
{
    struct bytes in = buf_bytes(&c->last.result);
    struct msgpack_token list, replies, done;
    uint32_t rows = txn_draft_rows_read(b->stage.draft, &c->last.read_bytes), commands = 0;
    if (c->last.rc == ERR_OK && script_app_is_builtin(c->report.procedure) &&
        msgpack_next(&in, &list) && msgpack_next(&in, &replies) && msgpack_next(&in, &done) &&
        done.kind == MSGPACK_INT && done.u64 < c->last.result.len)
        commands = (uint32_t)done.u64;
    rows = commands > rows ? commands : rows;
    c->last.reads = rows > written ? rows - written : 0;
    c->last.writes = commands < written ? commands : written;
}

/* Adds the command with the call's result, and keeps its writes, unless its reply needs parts. False: no room. */
static bool record(struct procedure_batch *b, struct procedure_call *c)
{
    uint32_t count;
    const struct txn_op *ops = txn_draft_ops(b->stage.draft, &count), home = { .key = c->home };
    struct txn_step step = { .outcome = c->last.rc,
                             .result = procedure_recorded_result(&b->stage, c, count > 0) };
    note_load(b, c, count);
    if (count == 0 && (c->id[0] == 0 || c->last.is_read_only))
        return true;
    if (count > 0 && c->id[0] != 0 && step.result.len < c->last.result.len) {
        c->last.kind = PROCEDURE_LARGE;
        return true;
    }
    if (!prepare(b, count > 0 ? ops : &home, count > 0 ? count : 1, step.result))
        return false;
    if (count > 0)
        step.version = txn_draft_keep(b->stage.draft);
    add_command(b, c, step);
    c->wait.is_ahead &= count == 0;
    for (uint32_t i = 0; i < count; i++)
        procedure_waiters_wake(b->waiters, ops[i].key);
    return true;
}

/* The values that a call has ended are deleted in its entry. Otherwise a read that has begun earlier could still show
 * them, beside the call's writes. False: some are left to the next batch, so the call must run again. */
static bool delete_ended(struct procedure_batch *b)
{
    uint32_t found, count;
    size_t bytes = b->used.bytes + COMMAND_BYTES + KEYS_LEN_MAX;
    const struct txn_op *ended = txn_draft_ended(b->stage.draft, &found);
    if (found == 0)
        return true;
    struct txn_op *ops = must_calloc(found, sizeof *ops);
    for (count = 0; count < found && count < TXN_DRAFT_KEYS_MAX; count++) {
        bytes += ended[count].key.len + DELETE_BYTES;
        if (count > 0 && bytes > b->bytes_max)
            break;
        ops[count] = (struct txn_op){ .key = ended[count].key,
                                      .check = TXN_CHECK_ENDED,
                                      .write = TXN_WRITE_DELETE };
    }
    txn_ops_sort(ops, count);
    bool fits = prepare(b, ops, count, BYTES(""));
    if (fits)
        add_command(b, NULL, (struct txn_step){ .version = b->stage.limits.now });
    for (uint32_t i = count; fits && i > 0; i--)
        procedure_waiters_wake(b->waiters, ops[i - 1].key);
    free(ops);
    return fits && count == found;
}

/* A repeat of a call that has taken the last item must not wait for the next one. ERR_ABORTED is not recorded, so this
 * command only asks for an earlier result. */
static void probe(struct procedure_batch *b, struct procedure_call *c)
{
    if (c->id[0] == 0 || c->last.is_read_only || c->wait.is_probed || c->command != 0)
        return;
    if (prepare(b, &(struct txn_op){ .key = c->home }, 1, BYTES("")))
        add_command(b, c, (struct txn_step){ .outcome = ERR_ABORTED });
}

/* ---- Calls ---- */

static void move_to(struct list *list, struct procedure_call *c)
{
    list_remove(&c->link);
    list_push_back(list, &c->link);
}

/* Completes the outcome of a call that has no result. */
static void leave(struct procedure_batch *b, struct procedure_call *c)
{
    struct procedure_outcome *last = &c->last;
    struct bytes first = txn_draft_first_key(b->stage.draft);
    bool may_move = !c->home_is_final && c->wait.began == 0 && c->command == 0;
    if (last->kind == PROCEDURE_LOCKED &&
        txn_is_stuck(c->owner->txn, &b->rows.lock, b->stage.limits.now)) {
        last->kind = PROCEDURE_ALONE; /* a fetch sees through it */
    } else if (last->kind == PROCEDURE_LOCKED || last->rc == ERR_WRITE_FENCED) {
        buf_clear(&last->locked_key);
        must_append(&last->locked_key, buf_bytes(&b->rows.locked_key));
    } else if (last->rc == ERR_CALL_ELSEWHERE && last->kind == PROCEDURE_ALONE && may_move &&
               !procedure_is_home(c, first)) {
        procedure_set_wrong_home(c, first);
    }
    /* Other blocked Redis commands with its condition would follow it, and race for one item. If it writes at all, it
     * writes a key that they wait for. */
    bool is_delayed = last->kind == PROCEDURE_LARGE || last->kind == PROCEDURE_LOCKED ||
                      last->kind == PROCEDURE_RESERVED ||
                      (last->kind == PROCEDURE_ALONE && procedure_waits_within(c, &b->rows.range));
    if (is_delayed && c->wait.condition != 0 && script_app_is_builtin(c->report.procedure)) {
        c->wait.is_ahead = true;
        b->waiters->unmet = c->wait.condition;
    }
    if (last->kind == PROCEDURE_ALONE || last->kind == PROCEDURE_LARGE ||
        last->kind == PROCEDURE_SNAPSHOT)
        procedure_note_keys(c, b->stage.draft);
}

/* False: the entry is full, and the call has to run again. */
static bool take_turn(struct procedure_batch *b, struct procedure_call *c)
{
    struct procedure_outcome *last = &c->last;
    if (last->kind == PROCEDURE_RESULT && last->has_read_time && b->is_ordering)
        last->kind = PROCEDURE_RESERVED;
    bool sleeps =
        last->kind == PROCEDURE_RESULT && last->rc == ERR_CALL_WAITS && b->began < c->wait.until;
    if (!sleeps && last->kind == PROCEDURE_RESULT && !record(b, c)) {
        if (b->entry->count > 0)
            return false;
        last->kind = PROCEDURE_LARGE;
    }
    txn_draft_undo(b->stage.draft);
    if (last->kind != PROCEDURE_RESULT)
        leave(b, c);
    if (sleeps) {
        c->wait.is_ahead = false;
        procedure_waiters_add(b->waiters, c, b->stage.draft);
        probe(b, c);
    } else {
        procedure_waiters_remove(b->waiters, c);
    }
    heap_remove(b->waiters->turns, &c->turn); /* its own writes may have woken it */
    move_to(last->kind == PROCEDURE_RESULT ? &b->entry->ran : &b->left, c);
    return true;
}

static bool has_room(const struct procedure_batch *b)
{
    const struct procedure_batch_use *used = &b->used;
    size_t memory_bytes = txn_draft_bytes(b->stage.draft) + used->result_bytes;
    return used->runs == 0 || (used->runs < b->limits->call.batch_calls &&
                               used->instructions < b->limits->call.batch_instructions &&
                               used->bytes < b->limits->call.batch_entry_bytes &&
                               memory_bytes < b->limits->call.batch_memory_bytes);
}

/* A run that has only found the call's home does not count. */
static bool has_begun(const struct procedure_call *c)
{
    return c->report.runs > 0 && c->last.kind != PROCEDURE_WRONG_HOME;
}

void procedure_batch_run(struct procedure_batch *b, struct procedure_states *states)
{
    struct heap *turns = b->waiters->turns;
    uint64_t began = env_now(b->stage.env), ran_ns = 0;
    assert(list_empty(&b->left) || b->stage.draft != NULL);
    b->waiters->unmet = 0;
    if (b->stage.draft == NULL)
        b->stage.draft = txn_draft_new(procedure_rows_source(&b->rows));
    while (turns->count > 0) {
        struct procedure_call *c = container_of(heap_top(turns), struct procedure_call, turn);
        const struct procedure_call *twin = c->id[0] != 0 ? map_get(&b->by_id, id_of(c)) : NULL;
        if (twin != NULL && twin != c)
            break; /* a repeat, which the next batch finds in the records */
        bool sleeps_on = procedure_waiters_sleeps_on(b->waiters, c, b->stage.draft);
        if (!sleeps_on && (!has_room(b) || procedure_should_yield(states, ran_ns)))
            break;
        heap_pop(turns);
        if (sleeps_on)
            continue;
        bool has_ended_values = true;
        b->rows.call = c;
        b->rows.ended_bytes = 0;
        if (c->deadline <= b->began) {
            procedure_set_error(c, ERR_DEADLINE_EXCEEDED,
                                "the deadline passed before the call has run: nothing was done");
        } else if (!txn_span_has(&b->rows.range, c->home)) {
            procedure_set_error(c, ERR_EPOCH_NOT_MATCH, "the region was split");
        } else if (has_begun(c) ||
                   !procedure_is_late(c, &b->backlog, turns->count, began + ran_ns)) {
            uint64_t earlier_ns = c->report.run_ns;
            b->used.runs++;
            b->used.instructions += procedure_run(states, &b->stage, c);
            ran_ns += c->report.run_ns - earlier_ns;
            b->used.result_bytes += c->last.result.len + c->last.events.len;
            b->stage.limits.number = txn_draft_call(b->stage.draft)->number;
            has_ended_values = delete_ended(b);
        }
        if (!has_ended_values || !take_turn(b, c)) {
            txn_draft_undo(b->stage.draft);
            c->wait.condition = 0;
            heap_remove(turns, &c->turn);
            must(heap_push(turns, &c->turn));
            break;
        }
    }
}
