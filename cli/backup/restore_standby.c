/* Writes rows into a standby, for lua/repository/standby/ in the folder above. Unlike those of a restore, they
 * replace what their keys have, and may delete it.
 *
 * A late request must then change nothing. So all are exactly-once writes of one client, whose numbers follow its
 * token. Once a region has a write, it refuses all that began before that call. */
#include <stdlib.h>

#include "backup/change.h"
#include "backup_moment.h"
#include "base/late_slots.h"
#include "base/must.h"
#include "restore_int.h"

static void choose_targets(struct restore *r, const struct backup_head *head,
                           const struct value *namespaces)
{
    r->target_count = head->namespace_count;
    r->targets = must_calloc(r->target_count + 1, sizeof *r->targets);
    for (size_t i = 0; i < r->target_count; i++) {
        const struct backup_namespace *ns = &head->namespaces[i];
        struct target *t = &r->targets[i];
        t->source = ns;
        t->source_id = ns->id;
        t->id = (uint32_t)value_get_u64(&namespaces->items[i], "target", 0);
        snprintf(t->name, sizeof t->name, "%.*s", (int)ns->name.len, (const char *)ns->name.data);
        restore_choose_mode(r, t);
        t->late_bits = late_slots_bits(&t->mode);
    }
}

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
                                                  .ns = r->targets[0].source_id,
                                                  .key = buf_bytes(&keys->items[i].bytes) });
}

static void write_backup(struct restore *r, const struct value *streams)
{
    r->code = backup_chain_open_sealed(r->cli, streams, &r->chain);
    if (r->code != CLI_OK)
        return;
    progress_begin(&r->progress, r->cli->err, backup_chain_size(r->chain));
    restore_copy_rows(r);
    progress_end(&r->progress);
}

int restore_write_standby(struct cli *cli, const struct value *order, struct value *ret)
{
    struct backup_namespace *namespaces;
    struct backup_head head = backup_head_from_value(order, &namespaces);
    struct restore *r = restore_new(cli);
    r->replaces = true;
    r->client = value_get_u64(order, "client", 0);
    r->last_number = value_get_u64(order, "number", 0);
    r->code = cli_connect(cli);
    choose_targets(r, &head, value_get(order, "namespaces"));
    if (may_continue(r) && value_get(order, "streams") != NULL)
        write_backup(r, value_get(order, "streams"));
    write_rows(r, value_get_bytes(order, "rows", BYTES("")));
    remove_keys(r, value_get(order, "keys"));
    remove_rows(r, value_get_bytes(order, "removed", BYTES("")));
    write_changes(r, value_get_bytes(order, "changes", BYTES("")), value_get_u64(order, "from", 0),
                  value_get_u64(order, "to", 0));
    restore_finish_rows(r);
    if (r->code == CLI_OK && *r->interrupted)
        r->code = cli_fail(cli, CLI_INTERRUPTED, "interrupted");
    restore_end_requests(r);
    free(namespaces);
    value_put_u64(ret, r->last_number);
    return restore_free(r);
}
