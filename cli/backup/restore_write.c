/* Carries out an order of Lua to write rows: those of a restore (lua/restore/ in the folder above), or of a standby
 * (lua/repository/standby/).
 *
 * The rows of a standby replace what their keys have, and may delete it. A late request must then change nothing. So
 * all are exactly-once writes of one client, whose numbers follow its token. Once a region has a write, it refuses all
 * that began before that call. */
#include <stdlib.h>

#include "backup/change.h"
#include "backup_moment.h"
#include "base/hlc.h"
#include "model/late_slots.h"
#include "base/must.h"
#include "restore_int.h"

enum { END_MS = 2000 }; /* longest wait for requests after an error or Ctrl-C */

/* `given`: an item of an order's `namespaces`. */
static struct target target_from(const struct backup_namespace *source, const struct value *given)
{
    struct target t = { .id = (uint32_t)value_get_u64(given, "target", 0),
                        .source = source,
                        .mode = mode_parse(value_get_bytes(given, "new_mode", source->mode)),
                        .source_slots = mode_parse(source->mode).slots,
                        .fills = value_get_bool(given, "fills", false),
                        .gets_no_rows = value_get_bool(given, "gets_no_rows", false),
                        .has_records = value_get_bool(given, "has_records", false),
                        .warns_of_timers = value_get_bool(given, "warns_of_timers", false) };
    t.slots = t.mode.slots;
    if (t.fills) /* it has the same buckets, but perhaps other slots */
        for (t.slots.bits = 0; t.slots.bits < SLOTS_BITS_MAX &&
                               1u << t.slots.bits < value_get_u64(given, "slots", 1);)
            t.slots.bits++;
    t.late_bits = late_slots_bits(&t.mode);
    return t;
}

static struct restore *restore_new(struct cli *cli, const struct value *order)
{
    struct restore *r = must_calloc(1, sizeof *r);
    r->cli = cli;
    r->interrupted = cli_catch_interrupts(cli, /* and_sigterm */ false);
    r->client = value_get_u64(order, "client", 0);
    r->last_number = value_get_u64(order, "number", 0);
    r->code = cli_connect(cli);
    for (int i = 0; i < BATCHES_MAX; i++)
        r->batches[i].restore = r;
    r->target_count = backup_head_from_value(order, &r->sources).namespace_count;
    r->targets = must_calloc(r->target_count + 1, sizeof *r->targets);
    for (size_t i = 0; i < r->target_count; i++)
        r->targets[i] = target_from(&r->sources[i], &value_get(order, "namespaces")->items[i]);
    return r;
}

/* Waits a moment for the requests that still run, and then ends them by closing the handle. The next attempt sends
 * their rows again. Frees `r`, and returns its exit code. */
static int restore_end(struct restore *r)
{
    struct cli *cli = r->cli;
    uint64_t began = cli_now_ms(cli);
    if (r->code == CLI_OK && *r->interrupted)
        r->code = cli_fail(cli, CLI_INTERRUPTED, "interrupted");
    while (cli->db != NULL && flotilla_pending(cli->db) > 0 && cli_now_ms(cli) - began < END_MS)
        flotilla_wait(cli->db, 100);
    if (cli->db != NULL && flotilla_pending(cli->db) > 0) {
        flotilla_close(cli->db);
        cli->db = NULL;
    }
    int code = r->code;
    for (int i = 0; i < BATCHES_MAX; i++) {
        buf_free(&r->batches[i].body);
        buf_free(&r->batches[i].key);
    }
    buf_free(&r->row);
    for (size_t i = 0; i < r->target_count; i++) {
        script_shard_close(r->targets[i].function);
        buf_free(&r->targets[i].last_record.key);
    }
    free(r->targets);
    free(r->sources);
    free(r);
    return code;
}

/* Returns how many milliseconds it has taken. */
static uint64_t write_chain(struct restore *r, struct backup_chain *chain)
{
    r->chain = chain;
    progress_begin(&r->progress, r->cli->err, backup_chain_size(chain));
    restore_copy_rows(r);
    return progress_end(&r->progress);
}

int restore_write_backup(struct cli *cli, struct backup_chain *chain, const struct value *order,
                         struct value *ret)
{
    struct restore *r = restore_new(cli, order);
    r->mark.ns = (uint32_t)value_get_u64(order, "marked", 0);
    r->mark.restore_id = value_get_bytes(order, "restore_id", BYTES(""));
    value_put_map(ret);
    value_set_number(ret, "ms", (double)write_chain(r, chain));
    r->mark.checked = 0; /* so that it is read now */
    restore_stop_if_replaced(r);
    value_set_bool(ret, "is_replaced", r->mark.is_replaced);
    value_set_number(ret, "rows", (double)r->rows);
    struct value *deleted = value_set_list(ret, "stay_deleted");
    for (size_t i = 0; i < r->target_count; i++)
        value_put_number(value_add(deleted), (double)r->targets[i].stay_deleted);
    struct value *records = value_set_list(ret, "last_records");
    for (size_t i = 0; i < r->target_count; i++) {
        struct value *record = value_add_map(records);
        value_put_bytes(value_set(record, "key"), buf_bytes(&r->targets[i].last_record.key));
        value_set_number(record, "expires_ms",
                         (double)hlc_physical(r->targets[i].last_record.expires));
    }
    return restore_end(r);
}

/* ---- Standbys ---- */

static void write_changes(struct restore *r, struct bytes changes, uint64_t from, uint64_t to)
{
    struct backup_keys seen = { 0 };
    struct buf latest = { 0 };
    struct backup_change change;
    if (!backup_changes_latest(&seen, changes, from, to, &latest))
        r->code = cli_fail(r->cli, CLI_NO, "a file of changes is malformed");
    for (struct bytes in = buf_bytes(&latest); may_continue(r) && backup_change_take(&in, &change);)
        restore_take_row(r, &change.row);
    backup_keys_free(&seen);
    buf_free(&latest);
}

static void remove_rows(struct restore *r, struct bytes rows)
{
    struct backup_row row;
    while (may_continue(r) && backup_row_take(&rows, &row))
        restore_take_row(r,
                         &(struct backup_row){ .kind = row.kind == BACKUP_RAW ? BACKUP_NO_RAW
                                                                              : BACKUP_NO_VERSIONED,
                                               .ns = row.ns,
                                               .key = row.key });
}

static void write_rows(struct restore *r, struct bytes rows)
{
    struct backup_row row;
    while (may_continue(r) && backup_row_take(&rows, &row))
        restore_take_row(r, &row);
}

static void remove_keys(struct restore *r, const struct value *keys)
{
    for (size_t i = 0; keys != NULL && i < keys->count; i++)
        restore_take_row(r, &(struct backup_row){ .kind = BACKUP_NO_RAW,
                                                  .ns = r->targets[0].source->id,
                                                  .key = buf_bytes(&keys->items[i].bytes) });
}

static void write_streams(struct restore *r, const struct value *streams)
{
    struct backup_chain *chain = NULL;
    r->code = backup_chain_open_sealed(r->cli, streams, &chain);
    if (r->code == CLI_OK)
        (void)write_chain(r, chain);
    backup_chain_close(chain);
}

int restore_write_standby(struct cli *cli, const struct value *order, struct value *ret)
{
    struct restore *r = restore_new(cli, order);
    r->replaces = true;
    if (may_continue(r) && value_get(order, "streams") != NULL)
        write_streams(r, value_get(order, "streams"));
    write_rows(r, value_get_bytes(order, "rows", BYTES("")));
    remove_keys(r, value_get(order, "keys"));
    remove_rows(r, value_get_bytes(order, "removed", BYTES("")));
    write_changes(r, value_get_bytes(order, "changes", BYTES("")), value_get_u64(order, "from", 0),
                  value_get_u64(order, "to", 0));
    restore_finish_rows(r);
    value_put_u64(ret, r->last_number);
    return restore_end(r);
}
