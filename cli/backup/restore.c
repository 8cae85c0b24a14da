/* flotilla restore: its options, and the files that it reads. lua/restore/ in the folder above has the steps. */
#include <inttypes.h>
#include <stdlib.h>

#include "backup_chain.h"
#include "backup_moment.h"
#include "model/late_slots.h"
#include "model/mode.h"
#include "base/must.h"
#include "repository/repository.h"

/* Files are read once before anything is written. Otherwise a damaged one could end the restore when "default" has some
 * rows already, and no other backup could be restored into "default". A pipe can be read only once.
 * `only`: the name of the one namespace whose rows are needed; empty: all are. */
static int open_for_rows(struct cli *cli, char **names, int count, struct bytes only,
                         struct backup_chain **ret)
{
    int code = backup_chain_open(cli, names, count, /* allow_incremental */ false, ret);
    if (code != CLI_OK || !backup_chain_is_repeatable(*ret))
        return code;
    const struct backup_head *head = backup_chain_head(*ret);
    const struct backup_namespace *found = NULL;
    size_t matches = 0;
    for (size_t i = 0; i < head->namespace_count; i++)
        if (bytes_equal(head->namespaces[i].name, only)) {
            found = &head->namespaces[i];
            matches++;
        }
    if (only.len > 0 && matches == 0)
        return CLI_OK; /* the caller refuses the name */
    if (matches == 1)
        code = backup_chain_select(*ret, found->id);
    if (code == CLI_OK)
        code = backup_chain_check(*ret);
    return code == CLI_OK ? backup_chain_rewind(*ret) : code;
}

int restore_open_backup(struct cli *cli, const struct value *files, bool for_rows,
                        struct bytes only, struct value *ret)
{
    struct backup_chain *chain = NULL;
    char **names = must_calloc(files->count, sizeof *names), id[17];
    for (size_t i = 0; i < files->count; i++)
        names[i] = must_format("%.*s", (int)files->items[i].bytes.len,
                               (const char *)files->items[i].bytes.data);
    int code = for_rows ? open_for_rows(cli, names, (int)files->count, only, &chain)
                        : backup_chain_open_checked(cli, names, (int)files->count, &chain);
    for (size_t i = 0; i < files->count; i++)
        free(names[i]);
    free(names);
    if (code != CLI_OK) {
        backup_chain_close(chain);
        return code;
    }
    value_put_map(ret);
    value_set_u64(ret, "chain", (uintptr_t)chain);
    struct value *head = value_set(ret, "head");
    backup_head_to_value(backup_chain_head(chain), head);
    snprintf(id, sizeof id, "%016" PRIx64, backup_chain_head(chain)->id);
    value_set_text(head, "id", id);
    value_set_u64(head, "stamp", backup_chain_head(chain)->stamp);
    return CLI_OK;
}

void restore_parse_mode(struct bytes text, uint32_t buckets, bool has_function, struct value *ret)
{
    static const char *const kinds[MODE_KINDS] = { [MODE_STRONG] = "strong",
                                                   [MODE_EVENTUAL] = "eventual",
                                                   [MODE_HASH] = "hash",
                                                   [MODE_ASSERTION] = "assertion",
                                                   [MODE_TXN] = "txn" };
    struct mode mode = mode_parse(text);
    if (buckets > 0) {
        struct slots slots = { .buckets = buckets };
        if (mode.kind == MODE_ASSERTION || has_function)
            slots.bits = slots_default_bits(buckets);
        mode = mode_make(mode.kind, slots, /* merges */ false);
    }
    value_put_map(ret);
    value_set_text(ret, "text", mode.text);
    value_set_text(ret, "kind", kinds[mode.kind] != NULL ? kinds[mode.kind] : "unknown");
    value_set_number(ret, "buckets", mode.slots.buckets);
    value_set_bool(ret, "has_late_slots", late_slots_bits(&mode) > 0);
}

static int run_restore(struct cli *cli, int argc, char **argv)
{
    struct value files = { .kind = VALUE_LIST };
    for (int i = 0; i < argc; i++)
        value_put_text(value_add(&files), argv[i]);
    int code = repository_run_with(cli, "restore", argv[0], &files, /* ret */ NULL);
    value_put_nil(&files);
    return code;
}

static const struct cli_option options[] = {
    { "as", 0, "NEW", "the name of the restored namespace, with --namespace" },
    { "paused", 0, NULL, "keep timers, jobs and expiry paused, until `flotilla app resume`" },
    { "buckets", 0, "N",
      "give a hash or assertion namespace this many buckets, and slots, with --namespace" },
    { "without-users", 0, NULL,
      "leave out the users and revocations, so that the rows lack their protection" },
    { "without-idempotency-keys", 0, NULL,
      "go on although the cluster lacks those of the backup, so that a repeated HTTP write is done again" },
    { "ignore-rules", 0, NULL,
      "leave out the policy, and write rows also to stores that a hard rule forbids" },
    { "users", 0, NULL, "restore only the users and revocations, into a cluster without others" },
    { "policy", 0, NULL,
      "restore only the pushed policy and its parameters, in place of the cluster's" },
    { "loosen-rules", 0, NULL,
      "with --policy: also if it allows data where a hard rule forbids it now" },
    { "scripts", 0, "FOLDER", "write the policy's scripts into a new folder instead" },
    REPOSITORY_KEY_OPTION,
    REPOSITORY_AT_OPTION,
    { "follow", 0, NULL, "make this empty cluster a standby, and keep it up to date" },
    { "alert-after", 0, "DURATION",
      "with --follow: the standby alerts when it is this far behind; 0: never (default: 5m)" },
    { "promote", 0, NULL, "let the standby serve, at its last whole moment" },
    { "as-is", 0, NULL,
      "with --promote: do without the repository; with --at: without later revocations that cannot be read" },
    { "force", 0, NULL,
      "with --promote: although the first cluster still takes writes, as in a drill; with --users: in place of the cluster's own" },
    REPOSITORY_CLUSTER_OPTION,
    { "stopped-at", 0, "TIME",
      "with --promote: only with all writes up to this time of `backup stop-writes`" },
    { 0 },
};

const struct cli_command cli_restore_commands[] = {
    { .name = "restore",
      .arguments = "REPOSITORY|FILE|- [INCREMENT...]",
      .summary = "write the namespaces of a backup into the cluster",
      .detail =
          "Restores all namespaces into an empty cluster of any size, or with --namespace one of them into a running\n"
          "cluster. A namespace gets its name when it has all its rows. If an empty namespace of the same mode has the name,\n"
          "that one gets the rows, and refuses its clients until then. If a restore is\n"
          "interrupted, run it again: it continues with the same namespaces. After a full backup name the incremental ones up\n"
          "to the wanted moment, in their order: nothing is written unless they are complete.\n"
          "Of a repository it takes the latest backup, or that of --at, and needs restore.key. If `flotilla backup follow` has\n"
          "added the changes, it takes the latest moment, or exactly that of --at.\n"
          "Before the first row it restores the users, revocations and policy, unless the cluster has its own or --namespace\n"
          "is given. You must be an administrator in the backup. If a row would reach a store that a hard rule forbids, it\n"
          "changes nothing. A copy under another name keeps the hard rules of its origin.\n",
      .examples =
          "flotilla restore s3://vault/shop --key restore.key --at 2026-12-21T09:00:00Z\n"
          "flotilla restore monday.backup\n"
          "flotilla restore monday.backup tuesday.backup wednesday.backup\n"
          "flotilla restore monday.backup --namespace orders --as orders-monday --paused\n"
          "flotilla restore monday.backup --without-users --ignore-rules   # a drill on a laptop\n"
          "flotilla restore s3://vault/shop --key restore.key --follow\n"
          "flotilla restore s3://vault/shop --key restore.key --promote\n",
      .options = options,
      .least = 1,
      .most = -1,
      .connects = true,
      .has_namespace = true,
      .run = run_restore },
    { 0 },
};
