/* flotilla namespace: creates, changes, drops and lists namespaces. */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "admin.h"
#include "author.h"
#include "base/mode.h"
#include "script/merge.h"
#include "script/shard.h"
#include "show.h"

static void put_row(struct value *row, uint32_t id, const char *name, const char *mode)
{
    struct mode parsed = mode_parse(BYTES(mode));
    value_put_u64(value_set(row, "id"), id);
    value_put_text(value_set(row, "name"), name);
    value_put_bytes(value_set(row, "mode"), mode_shown(&parsed));
}

/* Reads the Lua text of a merge function. `name`: the name of a built-in function, or else a file. False: an error was
 * printed, and `*code` is the exit code. */
static bool read_merge_function(struct cli *cli, const char *name, struct buf *ret, int *code)
{
    struct buf names = { 0 };
    struct bytes text;
    if (!script_merge_find(name, &text) && access(name, F_OK) == 0)
        return cli_read_input(cli, name, SCRIPT_MERGE_TEXT_MAX, ret, code);
    if (script_merge_find(name, &text) && buf_append(ret, text) == ERR_OK)
        return true;
    script_merge_names(&names);
    *code =
        cli_fail(cli, CLI_USAGE, "there is no file \"%s\", and no such merge function: use %.*s",
                 name, (int)names.len, (const char *)names.data);
    buf_free(&names);
    return false;
}

/* Creates a namespace with --merge, --shard-by or --replicas. `kind`: "merge" or "shard". `function`: a Lua file, or
 * the name of a built-in merge function; NULL: none. */
static int create_with_options(struct cli *cli, const char *name, const char *mode,
                               const char *kind, const char *function)
{
    const char *replicas = cli_given(cli, "replicas");
    struct value arguments = { 0 }, *answer;
    struct buf text = { 0 };
    int code = CLI_OK;
    bool good = true;
    if (function != NULL)
        good = strcmp(kind, "merge") == 0
                   ? read_merge_function(cli, function, &text, &code)
                   : cli_read_input(cli, function, SCRIPT_SHARD_TEXT_MAX, &text, &code);
    if (good && function != NULL && text.len == 0) {
        /* Refuse an empty file. The node would take it for "no function", and a function cannot be added to the
         * namespace later. */
        code = cli_usage(cli, "%s is empty: it must return the %s function", function, kind);
        good = false;
    }
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), name);
    value_put_text(value_set(&arguments, "mode"), mode);
    if (function != NULL)
        value_put_bytes(value_set(&arguments, kind), buf_bytes(&text));
    if (replicas != NULL)
        value_put_text(value_set(&arguments, "replicas"), replicas);
    if (good)
        code = admin_call(cli, "namespace.create", &arguments, &answer);
    if (good && code == CLI_OK) {
        show(cli, answer);
        value_free(answer);
    }
    value_put_nil(&arguments);
    buf_free(&text);
    return code;
}

/* Returns what --slots adds to a mode (base/slots.h); `slots` NULL: nothing. NULL: it is no possible number. */
static const char *suffix_of_slots(const char *slots)
{
    static const char *const suffixes[SLOTS_BITS_MAX + 1][2] = {
        { "1", "+0" },  { "2", "+1" },  { "4", "+2" },  { "8", "+3" },
        { "16", "+4" }, { "32", "+5" }, { "64", "+6" }, { "128", "+7" },
    };
    for (size_t i = 0; slots != NULL && i <= SLOTS_BITS_MAX; i++)
        if (strcmp(slots, suffixes[i][0]) == 0)
            return suffixes[i][1];
    return slots == NULL ? "" : NULL;
}

static int run_create(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    const char *merge = cli_given(cli, "merge"), *shard = cli_given(cli, "shard-by");
    const char *mode = cli_given(cli, "mode") != NULL ? cli_given(cli, "mode") : "strong";
    const char *buckets = cli_given(cli, "buckets");
    const char *slots = suffix_of_slots(cli_given(cli, "slots"));
    char mode_and_buckets[32]; /* such as "hash:64" */
    enum mode_kind kind = mode_kind_named(BYTES(mode));
    bool has_buckets = mode_kind_has_buckets(kind);
    if (buckets != NULL && !has_buckets)
        return cli_usage(cli, "--buckets requires --mode hash or --mode assertion");
    if (slots == NULL || (slots[0] != '\0' && !has_buckets))
        return cli_usage(
            cli,
            "--slots is 1, 2, 4, 8, 16, 32, 64 or 128, and requires --mode hash or --mode assertion");
    if (merge != NULL && kind != MODE_EVENTUAL)
        return cli_usage(cli, "--merge requires --mode eventual");
    if (shard != NULL && !has_buckets)
        return cli_usage(cli, "--shard-by requires --mode hash or --mode assertion");
    if (merge != NULL)
        return create_with_options(cli, argv[0], mode, "merge", merge);
    if (has_buckets) {
        snprintf(mode_and_buckets, sizeof mode_and_buckets, "%s:%.16s%s", mode,
                 buckets != NULL ? buckets : "64", slots);
        mode = mode_and_buckets;
    }
    if (shard != NULL || cli_given(cli, "replicas") != NULL)
        return create_with_options(cli, argv[0], mode, "shard", shard);
    /* flotilla_namespace_create() is enough if there is neither a function nor --replicas */
    struct flotilla_error error;
    uint32_t id;
    if (flotilla_namespace_create(cli->db, argv[0], mode, &id, &error) != FLOTILLA_OK)
        return cli_error(cli, &error);
    struct value row = { 0 };
    value_put_map(&row);
    put_row(&row, id, argv[0], mode);
    show(cli, &row);
    value_put_nil(&row);
    return CLI_OK;
}

/* Asks the user to type the name of the namespace, unless --yes is given. */
static bool confirm_drop(struct cli *cli, const char *name)
{
    char typed[80] = "";
    if (cli_given(cli, "yes") != NULL)
        return true;
    fprintf(
        cli->err,
        "All keys of the namespace \"%s\" at %s will be deleted for good. Type its name to drop it: ",
        name, cli->endpoint);
    fflush(cli->err);
    if (fgets(typed, sizeof typed, cli->in) == NULL)
        fputc('\n', cli->err);
    typed[strcspn(typed, "\r\n")] = '\0';
    return strcmp(typed, name) == 0;
}

static int run_drop(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    struct value arguments = { 0 }, *answer = NULL;
    struct flotilla_error error;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    if (flotilla_namespace_find(cli->db, argv[0], &cli->ns, &error) != FLOTILLA_OK)
        return error.code != FLOTILLA_NOT_FOUND
                   ? cli_error(cli, &error)
                   : cli_fail(cli, CLI_NO,
                              "there is no namespace \"%s\": see flotilla namespace list", argv[0]);
    /* the node refuses "default", so there is nothing to confirm */
    if (cli->ns != FLOTILLA_NAMESPACE && !confirm_drop(cli, argv[0]))
        return cli_fail(cli, CLI_NO,
                        "the name was not typed. Nothing was done; --yes drops without asking");
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "name"), argv[0]);
    /* another namespace may have got the name while the user was asked */
    value_put_u64(value_set(&arguments, "id"), cli->ns);
    code = admin_call(cli, "namespace.drop", &arguments, &answer);
    if (code == CLI_OK && value_get(answer, "waits_for") != NULL)
        cli_warn(cli,
                 "\"%s\" is dropped, but store %" PRIu64
                 " has not confirmed that: the name is free when it has, or is removed",
                 argv[0], value_get_u64(answer, "waits_for", 0));
    value_put_nil(&arguments);
    value_free(answer);
    return code;
}

/* Copies the fields that the list of namespaces shows. Leaves out the merge or shard function, which may be long. */
static void put_listed(struct value *row, const struct value *ns)
{
    static const char *const names[] = { "id", "name", "mode", "replicas", "restoring" };
    value_put_map(row);
    for (size_t i = 0; i < sizeof names / sizeof *names; i++)
        /* A field may be missing: nodes of earlier versions send no `replicas`, and only a namespace that is being
         * restored has `restoring`. */
        if (value_get(ns, names[i]) != NULL)
            value_put_copy(value_set(row, names[i]), value_get(ns, names[i]));
}

static int run_list(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    struct value no_arguments = { 0 }, *all = NULL;
    struct show_rows rows;
    int code = cli_connect(cli);
    if (code != CLI_OK)
        return code;
    value_put_map(&no_arguments);
    code = admin_call(cli, "namespace.list", &no_arguments, &all);
    value_put_nil(&no_arguments);
    if (code != CLI_OK)
        return code;
    show_rows_begin(&rows, cli, CLI_TEXT, /* cut */ 0);
    for (size_t i = 0; i < all->count; i++)
        put_listed(show_rows_add(&rows), &all->items[i]);
    show_rows_end(&rows);
    value_free(all);
    return CLI_OK;
}

static const struct cli_option create_options[] = {
    { "mode", 0, "MODE",
      "strong (default): keys and values; hash: the same, spread evenly over all regions; eventual: keys and values that "
      "can be written without a quorum; assertion: signed assertions (flotilla assert)" },
    { "merge", 0, "FUNCTION",
      "eventual mode: how concurrent values of a key are merged: max, min, union, counts, or a Lua "
      "file (default: the last write wins)" },
    { "buckets", 0, "N",
      "hash and assertion modes: the number of buckets; a namespace can grow to more regions than that (default: 64)" },
    { "slots", 0, "N",
      "assertion mode, and hash mode with --shard-by: into how many regions a bucket can be split, a power of two up to "
      "128; each slot makes scans and searches slower (default: up to 1,024 for all buckets together)" },
    { "shard-by", 0, "FILE",
      "hash and assertion modes: a Lua file whose function returns the value to shard by (default: "
      "the key or subject)" },
    { "replicas", 0, "N",
      "how many stores have a copy of each key: 1 to 9 (default: repair.replicas of the config, 3)" },
    { 0 },
};
static const struct cli_option alter_options[] = {
    { "replicas", 0, "N",
      "how many stores have a copy of each key: 1 to 9, or 0 for repair.replicas of the config" },
    { 0 },
};

static const struct cli_option drop_options[] = {
    { "yes", 0, NULL, "do not ask" },
    { 0 },
};

const struct cli_command cli_namespace_commands[] = {
    { .name = "namespace create",
      .arguments = "NAME",
      .summary = "create a namespace",
      .detail =
          "NAME has 1 to 64 of the characters a-z 0-9 _ -. Namespaces do not see each other's keys. A cluster has at most 1,000.\n"
          "The command exits with 1 if the name is taken.\n",
      .examples = "flotilla namespace create orders\n"
                  "flotilla -n orders kv put 1 apples\n"
                  "flotilla namespace create accounts --replicas 5\n"
                  "flotilla namespace create events --mode hash --buckets 64\n"
                  "flotilla namespace create carts --mode eventual\n"
                  "flotilla namespace create scores --mode eventual --merge max\n"
                  "flotilla namespace create facts --mode assertion --buckets 64\n"
                  "flotilla namespace create hot --mode assertion --shard-by pairs.lua\n",
      .options = create_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = run_create },
    { .name = "namespace alter",
      .arguments = "NAME",
      .summary = "change how many replicas a namespace has",
      .detail =
          "Replicas are added and removed in the background: `region check` names the regions that still lack some.\n",
      .examples = "flotilla namespace alter orders --replicas 5\n",
      .options = alter_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .run = admin_run_command },
    { .name = "namespace drop",
      .arguments = "NAME",
      .summary = "delete a namespace with all its keys",
      .detail =
          "Asks you to type the name. The stores refuse its requests at once, and delete its rows in the background. Rights to\n"
          "it end too. Only a backup brings it back. The name can be used again when every store has confirmed the drop.\n",
      .examples = "flotilla namespace drop orders\nflotilla namespace drop test-17 --yes\n",
      .options = drop_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .run = run_drop },
    { .name = "namespace list",
      .arguments = "",
      .summary = "list the namespaces",
      .examples = "flotilla namespace list\nflotilla namespace list -o json\n",
      .formats = true,
      .connects = true,
      .run = run_list },
    { 0 },
};
