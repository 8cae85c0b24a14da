/* Restores into an existing namespace that shows no keys. It keeps its id, so running programs and rights continue.
 *
 * 1. No scan proves that a namespace has no acknowledged writes: they may be pending on a store, or come after the
 *    scan. So the scan only guards against a mistake. The writes are safe because a row is stored only if its key has
 *    no value (enum command_fill in storage/command.h).
 * 2. The target's temporary namespace gets no rows. It has the mark, and shows a repeated restore that the keys in the
 *    filled namespace are no reason to refuse. It is dropped at the end.
 * 3. Nodes create the namespaces for Idempotency-Keys anew when they are dropped. So these are no reason to refuse
 *    either, but they get no rows. */
#include <string.h>

#include "admin.h"
#include "restore_int.h"

enum { FILL_CLUSTER_VERSION = 3 };

bool restore_has_rows(struct restore *r, uint32_t ns, bool has_versioned)
{
    struct flotilla_range first = { .limit = 1, .keys_only = true };
    struct flotilla_error error;
    struct flotilla_row row;
    bool any = false;
    for (int cas = 0; cas <= has_versioned && !any && r->code == CLI_OK; cas++) {
        struct flotilla_scan *scan = NULL;
        if ((cas ? flotilla_cas_scan : flotilla_scan)(r->cli->db, ns, &first, &scan, &error) ==
            FLOTILLA_OK)
            any = flotilla_scan_next(scan, &row, &error);
        if (error.code != FLOTILLA_OK)
            r->code = cli_error(r->cli, &error);
        flotilla_scan_close(scan);
    }
    return any;
}

/* Returns true if a namespace of namespace.list has the target's mode and function. Its slots may differ. */
static bool has_same_mode(const struct value *ns, const struct target *t)
{
    struct mode mode = mode_parse(value_get_bytes(ns, "mode", BYTES("")));
    return mode.kind == t->mode.kind && mode.slots.buckets == t->mode.slots.buckets &&
           bytes_equal(value_get_bytes(ns, mode.merges ? "merge" : "shard", BYTES("")),
                       t->source->function);
}

static bool is_made_by_nodes(const struct restore *r, const struct target *t)
{
    return !r->cli->namespace_given && (strcmp(t->name, "http-idempotency") == 0 ||
                                        strcmp(t->name, "http-idempotency-records") == 0);
}

/* Returns why the namespace `ns` of namespace.list cannot get the target's rows; NULL: it can. */
static const char *find_obstacle(struct restore *r, const struct target *t, const struct value *ns,
                                 bool continues)
{
    if (!has_same_mode(ns, t))
        return "has another mode, number of buckets or function than in the backup";
    if (t->mode.kind == MODE_ASSERTION)
        return "is for assertions";
    if (t->mode.kind == MODE_TXN) /* its users would see parts of transactions */
        return t->mode.is_redis ? "is for Redis" : "is for transactions";
    if (!continues && restore_has_rows(r, t->fills, !is_eventual(t)))
        return "has keys";
    return NULL;
}

void restore_check_fill(struct restore *r, struct target *t, bool continues)
{
    struct value nothing = { 0 }, *all = NULL;
    const char *obstacle = NULL;
    t->gets_no_rows = is_made_by_nodes(r, t);
    if (t->gets_no_rows) {
        cli_warn(r->cli,
                 "the namespace \"%s\" exists, and keeps its own rows: an HTTP write from before "
                 "the backup is done again if it is repeated",
                 t->name);
        return;
    }
    value_put_map(&nothing);
    r->code = admin_call(r->cli, "namespace.list", &nothing, &all);
    for (size_t i = 0; r->code == CLI_OK && i < all->count; i++)
        if (value_get_u64(&all->items[i], "id", 0) == t->fills) {
            uint64_t slots = value_get_u64(&all->items[i], "slots", 1);
            obstacle = find_obstacle(r, t, &all->items[i], continues);
            for (t->slots.bits = 0; t->slots.bits < SLOTS_BITS_MAX && 1u << t->slots.bits < slots;)
                t->slots.bits++;
        }
    value_put_nil(&nothing);
    value_free(all);
    if (r->code != CLI_OK || (obstacle == NULL && r->cluster_version >= FILL_CLUSTER_VERSION))
        return;
    r->code = cli_fail(
        r->cli, CLI_NO,
        "the namespace \"%s\" exists and %s: %s, or restore under another name, with "
        "--namespace %.*s --as NEW",
        t->name, obstacle != NULL ? obstacle : "the cluster's version cannot restore into it",
        obstacle != NULL ? "drop it first (flotilla namespace drop)"
                         : "upgrade all stores and run flotilla cluster finalize",
        (int)t->source->name.len, (const char *)t->source->name.data);
}

/* A failed drop does not fail the restore. It may have happened all the same, and then another attempt would be
 * refused, with the advice to drop the namespace that has just got all its rows. */
void restore_end_fills(struct restore *r)
{
    for (const struct target *t = r->targets; t < r->targets + r->target_count && r->code == CLI_OK;
         t++) {
        struct flotilla_error error;
        char *answer = NULL, arguments[sizeof t->temporary_name + 40];
        if (t->fills == 0)
            continue;
        snprintf(arguments, sizeof arguments, "{\"name\":\"%s\",\"id\":%u}", t->temporary_name,
                 t->id);
        if (flotilla_admin(r->cli->db, "namespace.drop", arguments, &answer, &error) != FLOTILLA_OK)
            cli_warn(r->cli,
                     "\"%s\" has all its rows, but \"%s\" may be left (%s): if flotilla namespace "
                     "list shows it, remove it with flotilla namespace drop",
                     t->name, t->temporary_name, flotilla_code_name(error.code));
        flotilla_free(answer);
    }
}
