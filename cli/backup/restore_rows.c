/* Writes the rows of a restore, in batches of which BATCHES_MAX run at the same time. */
#include "backup_job.h"
#include "base/must.h"
#include "base/pb.h"
#include "client/call.h"
#include "decode/message.h"
#include "fields/backuppb.h"
#include "fields/kvrpc.h"
#include "net/method.h"
#include "node/record.h"
#include "restore_int.h"
#include "txn/row.h"

enum {
    BATCH_BYTES = 512 << 10,
    MARK_CHECK_MS = 1000, /* least time between two checks of the mark */
    ROW_FIELD = 12,       /* field number of a RestoredRow in a command of a batch */
    FILL_RAW = 1,         /* values of RestoredRow.fill */
    FILL_VERSIONED = 2,
    FILL_EVENTUAL = 3,
    FILL_MERGED = 4,
    REPLACE_RAW = 5,
    REPLACE_VERSIONED = 6,
};

/* ---- The mark ---- */

static void on_mark(void *user, const struct flotilla_result *result)
{
    struct restore *r = user;
    struct bytes id = r->mark.restore_id;
    r->mark.is_reading = false;
    r->mark.error.code = result->code;
    snprintf(r->mark.error.message, sizeof r->mark.error.message, "%s", result->message);
    r->mark.is_replaced = result->code == FLOTILLA_OK &&
                          (result->value.len == 0 ||
                           memmem(result->value.data, result->value.len, id.data, id.len) == NULL);
}

void restore_stop_if_replaced(struct restore *r)
{
    const struct flotilla_op get = { .kind = FLOTILLA_OP_GET,
                                     .ns = r->mark.ns,
                                     .key = FLOTILLA_TEXT(BACKUP_MARK) };
    struct flotilla_error *error = &r->mark.error;
    uint64_t began = cli_now_ms(r->cli);
    if (r->mark.ns == 0 || began - r->mark.checked < MARK_CHECK_MS || !may_continue(r))
        return;
    do {
        r->mark.checked = cli_now_ms(r->cli);
        r->mark.is_reading = flotilla_submit(r->cli->db, &get, on_mark, r, error) == FLOTILLA_OK;
        while (r->mark.is_reading && !*r->interrupted)
            flotilla_wait(r->cli->db, 100);
    } while ((error->code == FLOTILLA_UNAVAILABLE || error->code == FLOTILLA_DEADLINE_EXCEEDED) &&
             may_continue(r) && cli_now_ms(r->cli) - began < WRITE_MS);
    if (may_continue(r) && error->code != FLOTILLA_OK)
        r->code = cli_error(r->cli, error);
}

/* ---- Batches ---- */

static void batch_done(void *user, int code, const char *message, struct flotilla_bytes body);

/* Sends a batch, for the first time or again. */
static void send_batch(struct batch *b)
{
    struct restore *r = b->restore;
    struct flotilla_error error;
    b->busy = flotilla_request_near(r->cli->db, b->ns, flotilla_bytes(b->key.data, b->key.len),
                                    NET_RESTORE_ROWS, flotilla_bytes(b->body.data, b->body.len),
                                    WRITE_MS, batch_done, b, &error) == FLOTILLA_OK;
    if (!b->busy)
        r->code = cli_error(r->cli, &error);
}

struct outcome {
    uint32_t count;       /* number of results */
    uint64_t first_error; /* the first code that is not OK; 0: there is none */
    uint64_t hlc;         /* the cluster's clock */
};

/* Reads a BatchResponse, which has a result for each row. If the key now has a newer version than in the backup, it is
 * counted in its target's `stay_deleted`. */
static struct outcome read_outcome(const struct batch *b, struct bytes in)
{
    struct arena arena = { 0 };
    const PbBatchResponse *m = PB_DECODE(BatchResponse, in, &arena, NULL);
    struct outcome ret = { .hlc = m != NULL ? m->hlc : 0 };
    for (uint32_t i = 0; m != NULL && i < m->n_results; i++, ret.count++) {
        const PbCommandResult *result = m->results[i];
        if (i < b->rows && b->sent[i].version != 0 && result->version > b->sent[i].version)
            b->sent[i].target->stay_deleted++;
        if (result->status != NULL && ret.first_error == 0)
            ret.first_error = result->status->code;
    }
    arena_free(&arena);
    return ret;
}

/* Called with the response to a batch: counts its rows and empties it, or marks it to be sent again, or ends the
 * restore. */
static void batch_done(void *user, int code, const char *message, struct flotilla_bytes body)
{
    struct batch *b = user;
    struct restore *r = b->restore;
    struct outcome outcome = { 0 };
    b->busy = false;
    /* If the result is unknown, for example because a region's leader has changed, the batch is sent again. Rows that
     * are written twice change nothing. */
    bool again = code == FLOTILLA_UNDETERMINED && cli_now_ms(r->cli) - b->first_sent < WRITE_MS;
    if (code == FLOTILLA_SERVER_IS_BUSY) { /* compactions may take minutes to catch up */
        if (!r->has_waited)
            cli_warn(r->cli, "waiting for the cluster, which is busy: %s", message);
        again = r->has_waited = true;
        b->first_sent = cli_now_ms(r->cli);
    }
    if (again && may_continue(r)) {
        b->busy = b->again = true;
        return;
    }
    if (code == FLOTILLA_OK)
        outcome = read_outcome(b, bytes_from(body.data, body.len));
    if (code != FLOTILLA_OK || outcome.first_error != 0 || outcome.count != b->rows) {
        struct flotilla_error error = { .code = code != FLOTILLA_OK ? code : FLOTILLA_INTERNAL };
        if (code != FLOTILLA_OK)
            snprintf(error.message, sizeof error.message, "%s", message);
        else
            snprintf(error.message, sizeof error.message, "a row was refused: %s",
                     flotilla_code_name((int)outcome.first_error));
        if (r->code == CLI_OK)
            r->code = cli_error(r->cli, &error);
        return;
    }
    /* Low sequence numbers are a risk: a region that remembers too many clients forgets those with the lowest numbers,
     * and then refuses their writes. */
    if (outcome.hlc > r->last_number && !r->replaces)
        r->last_number = outcome.hlc;
    r->rows += b->rows;
    b->rows = 0;
    buf_clear(&b->body);
}

/* Waits up to 100 ms for responses. Then sends the batches again that were refused or have an unknown result. */
static void wait_briefly(struct restore *r)
{
    flotilla_wait(r->cli->db, 100);
    restore_stop_if_replaced(r);
    for (int i = 0; i < BATCHES_MAX; i++) {
        struct batch *b = &r->batches[i];
        if (!b->again)
            continue;
        b->again = b->busy = false;
        if (may_continue(r))
            send_batch(b);
    }
    progress_update(&r->progress, r->bytes, r->rows);
}

/* Sends the batch that is being filled, if it has rows. */
static void send_filling_batch(struct restore *r)
{
    struct batch *b = r->filling;
    if (b == NULL || b->rows == 0)
        return;
    restore_stop_if_replaced(r);
    if (!may_continue(r))
        return;
    b->first_sent = cli_now_ms(r->cli);
    send_batch(b);
    r->filling = NULL;
    flotilla_process(r->cli->db);
}

/* Chooses the first sequence number of the batch that is being filled. Sets its field `answered` to the lowest sequence
 * number that still has no response. */
static void number_batch(struct restore *r)
{
    struct batch *b = r->filling;
    b->first_number = b->answered = r->last_number + 1;
    for (int i = 0; i < BATCHES_MAX; i++)
        if (r->batches[i].busy && r->batches[i].first_number < b->answered)
            b->answered = r->batches[i].first_number;
}

/* Returns a batch to fill, and waits for one if necessary. NULL: the restore has to end. */
static struct batch *next_batch(struct restore *r)
{
    while (r->filling == NULL && may_continue(r)) {
        for (int i = 0; i < BATCHES_MAX && r->filling == NULL; i++)
            if (!r->batches[i].busy)
                r->filling = &r->batches[i];
        if (r->filling == NULL)
            wait_briefly(r);
        else
            number_batch(r);
    }
    return may_continue(r) ? r->filling : NULL;
}

/* Returns the target of the backup's namespace `source_id`. NULL: this namespace is not restored. */
static struct target *target_of(const struct restore *r, uint32_t source_id)
{
    for (size_t i = 0; i < r->target_count; i++)
        if (r->targets[i].source->id == source_id)
            return &r->targets[i];
    return NULL;
}

static unsigned fill_of(const struct restore *r, const struct backup_row *row,
                        const struct target *t)
{
    if (r->replaces)
        return backup_row_is_raw(row) ? REPLACE_RAW : REPLACE_VERSIONED;
    if (is_eventual(t))
        return t->source->function.len > 0 ? FILL_MERGED : FILL_EVENTUAL;
    return row->kind == BACKUP_RAW ? FILL_RAW : FILL_VERSIONED;
}

/* Adds a row to the batch that is being filled: a raw row as the command raw_put, any other as a RestoredRow. For an
 * existing namespace all are RestoredRows. Both have the same numbers for context, namespace and key.
 *
 * So are those of the mode txn, because a row that fills is an exactly-once write. That mode removes its tombstones, so
 * a late copy of a row could bring a deleted key back. */
static void add_row(struct restore *r, const struct backup_row *row, struct target *t)
{
    enum { CONTEXT_BYTES = 3 * 9 }; /* three fixed64 fields, each with a tag of one byte */
    bool fills = t->fills || t->mode.kind == MODE_TXN || r->replaces;
    bool raw = row->kind == BACKUP_RAW && !fills;
    struct batch *b = r->filling;
    struct buf *to = &r->row;
    if (b->rows == 0) {
        b->ns = t->id;
        buf_clear(&b->key);
        must_append(&b->key, row->key);
    }
    buf_clear(to);
    r->last_number++;
    if (raw || fills) {
        pb_append_head(to, PB_RESTORED_ROW_CONTEXT, CONTEXT_BYTES);
        pb_append_fixed64(to, PB_CONTEXT_CLIENT_ID, r->client);
        pb_append_fixed64(to, PB_CONTEXT_SEQ, r->last_number);
        pb_append_fixed64(to, PB_CONTEXT_ANSWERED, b->answered);
    }
    pb_append_u64(to, PB_RESTORED_ROW_NAMESPACE_ID, t->id);
    pb_append_bytes(to, PB_RESTORED_ROW_KEY, row->key);
    if (raw)
        pb_append_bytes(to, PB_RAW_PUT_REQUEST_VALUE, row->value);
    else {
        pb_append_u64(to, PB_RESTORED_ROW_VERSION, row->version);
        pb_append_bytes(to, PB_RESTORED_ROW_VALUE, row->value);
        pb_append_u64(to, PB_RESTORED_ROW_DELETED,
                      row->kind == BACKUP_DELETED || backup_row_is_absent(row));
    }
    if (fills)
        pb_append_u64(to, PB_RESTORED_ROW_FILL, fill_of(r, row, t));
    b->sent[b->rows].target = t;
    b->sent[b->rows].version = row->kind == BACKUP_VERSIONED ? row->version : 0;
    uint32_t command = raw ? PB_COMMAND_RAW_PUT : ROW_FIELD;
    pb_append_head(&b->body, PB_BATCH_REQUEST_COMMANDS, pb_item_size(command, to->len));
    pb_append_item(&b->body, command, buf_bytes(to));
    b->rows++;
}

/* Warns at the first timer of a target, while there is still time for Ctrl-C. */
static void note_timer(struct restore *r, struct target *t, const struct backup_row *row)
{
    struct txn_side side;
    if (!t->warns_of_timers || row->kind != BACKUP_RAW || !txn_side_decode(row->value, &side) ||
        side.row.timer.id == 0)
        return;
    t->warns_of_timers = false;
    cli_warn(
        r->cli,
        "\"%.*s\" has timers or jobs. They run when the restore ends, and may change its rows: "
        "to prevent that, restore it with --paused",
        (int)t->source->name.len, (const char *)t->source->name.data);
}

void restore_write_row(struct restore *r, struct target *t, const struct backup_row *row)
{
    if (next_batch(r) == NULL)
        return;
    note_timer(r, t, row);
    add_row(r, row, t);
    if (r->filling->body.len < BATCH_BYTES && r->filling->rows < BATCH_ROWS)
        return;
    /* Late slots scatter a batch, so a region cannot remember all its numbers, and would refuse an earlier batch. */
    if (t->late_bits != 0 && r->replaces)
        restore_finish_rows(r);
    else
        send_filling_batch(r);
}

static void note_left_out(struct target *t, const struct backup_row *row)
{
    struct txn_row record;
    if (row->kind != BACKUP_VERSIONED || !txn_row_decode(row->version, row->value, &record) ||
        !record.live || record.expires <= t->last_record.expires)
        return;
    t->last_record.expires = record.expires;
    buf_clear(&t->last_record.key);
    must_append(&t->last_record.key, row->key);
}

void restore_take_row(struct restore *r, const struct backup_row *row)
{
    struct target *t = target_of(r, row->ns);
    if (t != NULL && t->gets_no_rows && t->has_records)
        note_left_out(t, row);
    if (t == NULL || t->gets_no_rows)
        return;
    struct backup_row written = *row;
    struct buf stripped = { 0 };
    if (t->has_records && row->kind == BACKUP_VERSIONED) {
        http_record_strip(row->version, row->value, &stripped);
        written.value = buf_bytes(&stripped);
    }
    restore_place_row(r, t, &written);
    buf_free(&stripped);
}

/* Writes the rows of r->block that belong to targets. Its thread owns all of `r` except the chain. */
static void *write_block(void *user)
{
    struct restore *r = user;
    struct bytes rows = buf_bytes(&r->block);
    struct backup_row row;
    while (may_continue(r) && backup_row_take(&rows, &row))
        restore_take_row(r, &row);
    progress_update(&r->progress, r->bytes, r->rows);
    return NULL;
}

static bool is_writing(const struct restore *r)
{
    for (int i = 0; i < BATCHES_MAX; i++)
        if (r->batches[i].busy)
            return true;
    return false;
}

void restore_copy_rows(struct restore *r)
{
    struct backup_job job = { .is_inline = r->cli->host != NULL };
    struct bytes rows;
    for (bool end = !may_continue(r); !end;) {
        int code = backup_chain_rows(r->chain, &rows, &end);
        backup_job_wait(&job);
        if (r->code == CLI_OK)
            r->code = code;
        end = end || !may_continue(r);
        if (end)
            continue;
        buf_clear(&r->block);
        must_append(&r->block, rows);
        r->bytes = backup_chain_bytes(r->chain);
        backup_job_start(&job, write_block, r);
    }
    buf_free(&r->block);
    restore_finish_rows(r);
}

void restore_finish_rows(struct restore *r)
{
    if (may_continue(r))
        send_filling_batch(r);
    while (may_continue(r) && is_writing(r))
        wait_briefly(r);
}
