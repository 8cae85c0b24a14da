/* Restores a namespace under the name of an empty one. That one is dropped when the new one has all its rows: its
 * tombstones are newer than the backup, so deleted versioned and eventual keys could not be restored into it.
 *
 * No scan proves that a namespace has no acknowledged writes: they may be pending on a store, or come just after the
 * scan. So only --replace allows the drop, and the scan only guards against a mistake. */
#include <inttypes.h>

#include "admin.h"
#include "restore_int.h"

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

static void check_empty(struct restore *r, const struct target *t)
{
    struct bytes mode = BYTES(t->replaces.mode);
    bool is_for_assertions = bytes_starts_with(mode, BYTES("assertion"));
    if (is_for_assertions ||
        restore_has_rows(r, t->replaces.id, !bytes_starts_with(mode, BYTES("eventual"))))
        r->code = cli_fail(
            r->cli, CLI_NO,
            "the namespace \"%s\" exists%s: drop it first (flotilla namespace drop %s), or restore "
            "under another name, with --namespace %.*s --as NEW",
            t->name, is_for_assertions ? "" : " and has keys", t->name, (int)t->source->name.len,
            (const char *)t->source->name.data);
}

/* Fails the restore unless every store answers: the name of a dropped namespace is free only when all confirm the
 * drop. The state in the list is not enough, because a store counts as up for a while after its end. */
static void check_stores(struct restore *r, const struct target *t)
{
    struct value nothing = { 0 }, *stores = NULL;
    value_put_map(&nothing);
    r->code = admin_call(r->cli, "store.list", &nothing, &stores);
    for (size_t i = 0; r->code == CLI_OK && i < stores->count; i++) {
        struct bytes state = value_get_bytes(&stores->items[i], "state", BYTES(""));
        uint64_t id = value_get_u64(&stores->items[i], "id", 0);
        struct flotilla_error error;
        char arguments[40], *answer = NULL;
        if (bytes_equal(state, BYTES("removed")) || bytes_equal(state, BYTES("gateway")))
            continue;
        snprintf(arguments, sizeof arguments, "{\"id\":\"%" PRIu64 "\"}", id);
        /* a request that only reads, and that the store itself answers */
        if (flotilla_admin(r->cli->db, "store.compaction", arguments, &answer, &error) !=
            FLOTILLA_OK)
            r->code =
                cli_fail(r->cli, CLI_NO,
                         "store %" PRIu64 " does not answer (%s), and \"%s\" cannot be replaced "
                         "without it: start or remove the store. Nothing was dropped",
                         id, flotilla_code_name(error.code), t->name);
        flotilla_free(answer);
    }
    value_put_nil(&nothing);
    value_free(stores);
}

void restore_check_replaced(struct restore *r)
{
    const struct target *first = NULL, *end = r->targets + r->target_count;
    for (const struct target *t = r->targets; t < end && first == NULL; t++)
        first = t->replaces.id != 0 ? t : NULL;
    if (first == NULL || r->code != CLI_OK)
        return;
    bool allowed = cli_given(r->cli, "replace") != NULL;
    if (allowed)
        check_stores(r, first);
    for (const struct target *t = first; t < end && r->code == CLI_OK; t++)
        if (t->replaces.id != 0)
            check_empty(r, t);
    if (!allowed && r->code == CLI_OK)
        r->code =
            cli_fail(r->cli, CLI_NO,
                     "the namespace \"%s\" exists. It shows no keys, but writes may be on their "
                     "way. To drop it with them, stop the programs that write to it, and run "
                     "this command again with --replace",
                     first->name);
}

/* Runs a verb whose result is not needed, and frees the content of `arguments`. */
static void run_verb(struct restore *r, const char *verb, struct value *arguments)
{
    struct value *answer = NULL;
    r->code = admin_call(r->cli, verb, arguments, &answer);
    value_put_nil(arguments);
    value_free(answer);
}

/* Gives a user of user.export the same rights to the new namespace as to the old one. */
static void copy_grants(struct restore *r, const struct target *t, const struct value *user)
{
    const struct value *grants = value_get(user, "keys");
    for (size_t i = 0; grants != NULL && i < grants->count && r->code == CLI_OK; i++) {
        const struct value *grant = &grants->items[i];
        struct value arguments = { 0 };
        if (!bytes_equal(value_get_bytes(grant, "namespace", BYTES("")), BYTES(t->name)))
            continue;
        value_put_map(&arguments);
        value_put_bytes(value_set(&arguments, "name"), value_get_bytes(user, "name", BYTES("")));
        value_put_text(value_set(&arguments, "right"),
                       value_get_bool(grant, "write", false) ? "write" : "read");
        value_put_text(value_set(&arguments, "namespace"), t->temporary_name);
        value_put_bytes(value_set(&arguments, "prefix"),
                        value_get_bytes(grant, "prefix", BYTES("")));
        run_verb(r, "user.grant", &arguments);
    }
}

static void drop(struct restore *r, const struct target *t)
{
    struct value arguments = { 0 };
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), t->name);
    value_put_u64(value_set(&arguments, "id"), t->replaces.id);
    run_verb(r, "namespace.drop", &arguments);
    if (r->code == CLI_OK)
        cli_warn(
            r->cli,
            "the empty namespace \"%s\" is replaced: running programs get NOT_FOUND until they find it by its name again",
            t->name);
}

void restore_drop_replaced(struct restore *r)
{
    const struct target *end = r->targets + r->target_count;
    struct value nothing = { 0 }, *users = NULL;
    value_put_map(&nothing);
    for (const struct target *t = r->targets; t < end && r->code == CLI_OK; t++) {
        if (t->replaces.id != 0 && users == NULL)
            r->code = admin_call(r->cli, "user.export", &nothing, &users);
        for (size_t i = 0; t->replaces.id != 0 && r->code == CLI_OK && i < users->count; i++)
            copy_grants(r, t, &users->items[i]);
    }
    value_put_nil(&nothing);
    value_free(users);
    restore_check_replaced(r); /* again, because the restore may have taken hours */
    for (const struct target *t = r->targets; t < end && r->code == CLI_OK; t++)
        if (t->replaces.id != 0)
            drop(r, t);
}
