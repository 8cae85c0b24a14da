/* flotilla status, config, log, store, cluster, region, catalog, policy, fault, admin: each command runs a verb on the
 * node.
 *
 * A verb takes a JSON object and returns JSON. The node's scripts define the verbs, most of them in lua/admin.lua. Most
 * commands run the verb of the same name, and their arguments become fields of the object:
 *
 *     region transfer-leader ID STORE   -->   region.transfer_leader { id = ..., store = ... } */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "admin.h"
#include "show.h"

enum { PAGE_MAX = 10000 }; /* the largest `limit` that lua/admin.lua accepts */

int admin_call(struct cli *cli, const char *verb, const struct value *arguments, struct value **ret)
{
    struct buf json = { 0 };
    struct err e = { 0 };
    struct flotilla_error error;
    char *text;
    int code = CLI_OK;
    if (value_to_json(arguments, /* pretty */ false, &json) != ERR_OK ||
        buf_append(&json, /* terminating NUL */ bytes_from("", 1)) != ERR_OK) {
        code = cli_fail(cli, CLI_FAILED, "the arguments are too large");
    } else if (flotilla_admin(cli->db, verb, (char *)json.data, &text, &error) != FLOTILLA_OK) {
        /* cli_error() returns CLI_FAILED for these errors, but a refused admin command exits with CLI_NO */
        bool refused =
            error.code == FLOTILLA_INVALID_ARGUMENT || error.code == FLOTILLA_FAILED_PRECONDITION;
        code = cli_error(cli, &error);
        code = refused ? CLI_NO : code;
    } else {
        if (value_from_json(BYTES(text), ret, &e) != ERR_OK)
            code = cli_fail(cli, CLI_FAILED, "the answer of %s is not valid JSON: %s", verb, e.msg);
        flotilla_free(text);
    }
    buf_free(&json);
    return code;
}

static void remove_field(struct value *map, const char *name)
{
    const struct value *field = value_get(map, name);
    if (field == NULL)
        return;
    size_t i = (size_t)(field - map->items);
    value_put_nil(&map->items[i]);
    buf_free(&map->keys[i]);
    map->count--;
    memmove(map->items + i, map->items + i + 1, (map->count - i) * sizeof *map->items);
    memmove(map->keys + i, map->keys + i + 1, (map->count - i) * sizeof *map->keys);
}

/* Prints the answer of a verb. Scripts read tables in pipes, and raw output, by position. There, region.list has the
 * same columns with and without learners, and the error in policy.list has one line. */
static void show_answer(struct cli *cli, const char *verb, struct value *answer)
{
    bool by_position =
        cli->format == CLI_RAW || (cli->format == CLI_TABLE && text_terminal_width(cli->out) == 0);
    if (by_position && strcmp(verb, "region.list") == 0 && answer->kind == VALUE_LIST)
        for (size_t i = 0; i < answer->count; i++)
            remove_field(&answer->items[i], "learners");
    struct bytes error = value_get_bytes(answer, "last_error", BYTES(""));
    const uint8_t *line_end = error.len > 0 ? memchr(error.data, '\n', error.len) : NULL;
    if (by_position && strcmp(verb, "policy.list") == 0 && line_end != NULL)
        answer->items[value_get(answer, "last_error") - answer->items].bytes.len =
            (size_t)(line_end - error.data);
    show_fitted(cli, answer);
}

int admin_run(struct cli *cli, const char *verb, struct value *arguments)
{
    struct value *answer;
    int code = cli_connect(cli);
    if (code == CLI_OK)
        code = admin_call(cli, verb, arguments, &answer);
    value_put_nil(arguments);
    if (code != CLI_OK)
        return code;
    show_answer(cli, verb, answer);
    /* a check that has found problems exits with CLI_NO */
    bool is_check = strcmp(verb, "region.check") == 0 || strcmp(verb, "audit.verify") == 0;
    if (is_check && !value_get_bool(answer, "ok", /* if missing */ true))
        code = CLI_NO;
    value_free(answer);
    return code;
}

/* ---- Results with several pages ---- */

/* Returns the list of rows in a page. For region.list the page is that list; for catalog.show it is a map that has the
 * list in `routes`. */
static struct value *rows_of(struct value *answer)
{
    for (size_t i = 0; answer->kind == VALUE_MAP && i < answer->count; i++)
        if (bytes_equal(buf_bytes(&answer->keys[i]), BYTES("routes")))
            return &answer->items[i];
    return answer;
}

/* Returns the argument `after` for the request of the next page: the start key of the last fetched row. NULL: there is
 * no next page, because no row was fetched, or the range of the last one has no end key. */
static const struct value *next_page_after(struct value *answer)
{
    const struct value *rows = rows_of(answer);
    if (rows->kind != VALUE_LIST || rows->count == 0)
        return NULL;
    const struct value *last = &rows->items[rows->count - 1];
    return value_get_bytes(last, "end_key", BYTES("")).len > 0 ? value_get(last, "start_key")
                                                               : NULL;
}

/* Like admin_run(), but for the paginated verbs region.list and catalog.show. Fetches pages until it has `limit` rows
 * (0: all), and prints them together. */
static int run_pages(struct cli *cli, const char *verb, struct value *arguments, uint64_t limit)
{
    struct value *all = NULL, *page = NULL;
    const struct value *after = NULL;
    int code = cli_connect(cli);
    while (code == CLI_OK && (all == NULL || after != NULL)) {
        if (after != NULL)
            value_put_copy(value_set(arguments, "after"), after);
        uint64_t left = limit - (all != NULL ? rows_of(all)->count : 0);
        if (limit != 0)
            value_put_u64(value_set(arguments, "limit"), left < PAGE_MAX ? left : PAGE_MAX);
        code = admin_call(cli, verb, arguments, &page);
        if (code != CLI_OK)
            break;
        if (all == NULL) {
            all = page;
            /* all pages must show the same version of the catalog */
            if (value_get(all, "version") != NULL)
                value_put_copy(value_set(arguments, "version"), value_get(all, "version"));
        } else {
            for (size_t i = 0; i < rows_of(page)->count; i++)
                value_put_copy(value_add(rows_of(all)), &rows_of(page)->items[i]);
            bool is_empty = rows_of(page)->count == 0;
            value_free(page);
            if (is_empty)
                break;
        }
        after = limit == 0 || rows_of(all)->count < limit ? next_page_after(all) : NULL;
    }
    value_put_nil(arguments);
    if (all != NULL)
        show_answer(cli, verb, all);
    value_free(all);
    return code;
}

/* ---- Commands ---- */

/* Converts the name of a command to that of its verb, or a placeholder of an argument to the name of its field: "region
 * transfer-leader" becomes "region.transfer_leader", and "[LEVEL]" becomes "level". */
static void to_lua_name(struct bytes from, char ret[32])
{
    size_t n = 0;
    for (size_t i = 0; i < from.len && n < 31; i++)
        if (from.data[i] != '[' && from.data[i] != ']')
            ret[n++] = from.data[i] == ' '   ? '.'
                       : from.data[i] == '-' ? '_'
                                             : (char)tolower(from.data[i]);
    ret[n] = 0;
}

/* Warns if the argument KEY looks as if it was copied from the output of `region list`. There, "1:k5" means the key k5
 * in namespace 1. As an argument, "1:k5" is taken literally as the key. The warning recommends the option -n, so it is
 * omitted if -n was given. */
static void warn_about_copied_key(struct cli *cli, const char *key)
{
    struct flotilla_namespace *all;
    struct flotilla_error error;
    size_t count;
    char *colon;
    unsigned long long id = strtoull(key, &colon, 10);
    if (!isdigit((unsigned char)key[0]) || *colon != ':' || cli->namespace_given ||
        flotilla_namespace_list(cli->db, &all, &count, &error) != FLOTILLA_OK)
        return;
    for (size_t i = 0; i < count; i++)
        if (all[i].id == id)
            fprintf(cli->err,
                    "flotilla %s: note: \"%s\" is treated as a literal key that begins with "
                    "\"%llu:\"\n"
                    "if you mean the key \"%s\" of namespace %s, as shown by region list, use -n "
                    "%s and \"%s\"\n",
                    cli->command->name, key, id, colon + 1, all[i].name, all[i].name, colon + 1);
    flotilla_free(all);
}

int admin_run_command(struct cli *cli, int argc, char **argv)
{
    char verb[32], field[32];
    struct value arguments = { 0 };
    const char *placeholder = cli->command->arguments, *limit_text = cli_given(cli, "limit");
    uint64_t limit = 0;
    int code = CLI_OK;
    if (limit_text != NULL && !cli_number(cli, "--limit", limit_text, UINT32_MAX, &limit, &code))
        return code;
    if (cli->command->has_namespace) {
        code = cli_connect(cli);
        if (code != CLI_OK)
            return code;
        warn_about_copied_key(cli, argv[0]);
    }
    to_lua_name(BYTES(cli->command->verb != NULL ? cli->command->verb : cli->command->name), verb);
    bool has_pages = strcmp(verb, "region.list") == 0 || strcmp(verb, "catalog.show") == 0;
    value_put_map(&arguments);
    /* each argument becomes the field that its placeholder names */
    for (int i = 0; i < argc; i++) {
        size_t len = strcspn(placeholder, " ");
        to_lua_name(bytes_from(placeholder, len), field);
        value_put_text(value_set(&arguments, field), argv[i]);
        placeholder += len + (placeholder[len] == ' ');
    }
    /* each given option becomes a field of the same name; run_pages() sets `limit` itself, for each page */
    for (const struct cli_option *o = cli->command->options; o != NULL && o->name != NULL; o++)
        if (cli_given(cli, o->name) == NULL || (has_pages && strcmp(o->name, "limit") == 0))
            continue;
        else if (o->argument == NULL)
            value_put_bool(value_set(&arguments, o->name), true);
        else
            value_put_text(value_set(&arguments, o->name), cli_given(cli, o->name));
    if (cli->command->has_namespace)
        value_put_text(value_set(&arguments, "namespace"), cli->namespace_name);
    return has_pages ? run_pages(cli, verb, &arguments, limit) : admin_run(cli, verb, &arguments);
}

/* Returns false if `text` is a number whose spelling changes in a round trip through JSON: 1e3 becomes 1000, and 5.0
 * becomes 5. The caller then sends it as a string, because it may be a key. `json` is the parsed `text`. */
static bool keeps_spelling(const struct value *json, const char *text)
{
    struct buf again = { 0 };
    bool same =
        json->kind != VALUE_NUMBER || (value_to_json(json, /* pretty */ false, &again) == ERR_OK &&
                                       bytes_equal(buf_bytes(&again), BYTES(text)));
    buf_free(&again);
    return same;
}

/* Adds the argument `word`, which should be NAME=VALUE. VALUE is sent as JSON if it is valid JSON, otherwise as a
 * string. A number that JSON would respell (1e3) is also sent as a string. False: an error was printed. */
static bool add_argument(struct cli *cli, struct value *arguments, const char *word)
{
    const char *equals = strchr(word, '=');
    if (equals == NULL || equals == word) {
        cli_usage(cli, "\"%s\" is not an argument; write name=value", word);
        return false;
    }
    struct value *json;
    struct err e = { 0 };
    struct value *to = value_set_bytes(arguments, bytes_from(word, (size_t)(equals - word)));
    if (value_from_json(BYTES(equals + 1), &json, &e) == ERR_OK) {
        if (keeps_spelling(json, equals + 1))
            value_put_copy(to, json);
        else
            value_put_text(to, equals + 1);
        value_free(json);
    } else {
        value_put_text(to, equals + 1);
    }
    return true;
}

/* Runs `flotilla admin`: argv[0] is the verb (none: help), the others are NAME=VALUE; but `help VERB` means
 * `help verb=VERB`. */
static int run_admin(struct cli *cli, int argc, char **argv)
{
    struct value arguments = { 0 };
    value_put_map(&arguments);
    for (int i = 1; i < argc; i++)
        if (argc == 2 && strcmp(argv[0], "help") == 0 && strchr(argv[i], '=') == NULL) {
            value_set_text(&arguments, "verb", argv[i]);
        } else if (!add_argument(cli, &arguments, argv[i])) {
            value_put_nil(&arguments);
            return CLI_USAGE;
        }
    return admin_run(cli, argc > 0 ? argv[0] : "help", &arguments);
}

/* Runs `store set ID NAME=VALUE...` and `store unset ID NAME...`. To the node, an empty value unsets a flag. */
static int run_store_set(struct cli *cli, int argc, char **argv)
{
    struct value arguments = { 0 };
    bool unsets = strcmp(cli->command->name, "store unset") == 0;
    value_put_map(&arguments);
    value_set_text(&arguments, "id", argv[0]);
    struct value *flags = value_set(&arguments, "flags");
    value_put_map(flags);
    for (int i = 1; i < argc; i++)
        if (unsets) {
            value_set_text(flags, argv[i], "");
        } else if (!add_argument(cli, flags, argv[i])) {
            value_put_nil(&arguments);
            return CLI_USAGE;
        }
    return admin_run(cli, "store.set", &arguments);
}

/* Runs `store list`. If that fails, as it does without a majority, shows the stores as the node itself knows them. */
static int run_store_list(struct cli *cli, int argc, char **argv)
{
    struct flotilla_error error;
    struct value *known;
    struct err e = { 0 };
    char *text;
    int code = admin_run_command(cli, argc, argv);
    if (code == CLI_OK || code == CLI_INTERRUPTED || cli->db == NULL ||
        flotilla_admin(cli->db, "store.known", "{}", &text, &error) != FLOTILLA_OK)
        return code;
    fprintf(
        cli->err,
        "these are the stores that this node knows. More than half of them must run and reach each other;\n"
        "if their data is lost for good, see flotilla help recover\n");
    if (value_from_json(BYTES(text), &known, &e) == ERR_OK) {
        const struct cli_command *command = cli->command;
        struct cli_command with_all_columns = { .name = command->name };
        cli->command = &with_all_columns;
        show(cli, known);
        cli->command = command;
        value_free(known);
    }
    flotilla_free(text);
    return code;
}

/* Repeats cluster.finalize until all stores have confirmed the new cluster version, for at most about 15 seconds. */
static int run_finalize(struct cli *cli, int argc, char **argv)
{
    enum { PAUSE_MS = 200, TRIES = 75 };
    struct timespec pause = { 0, PAUSE_MS * 1000000L };
    struct value no_arguments = { 0 }, *answer = NULL;
    (void)argc, (void)argv;
    value_put_map(&no_arguments);
    int code = cli_connect(cli);
    for (int i = 0; code == CLI_OK; i++) {
        code = admin_call(cli, "cluster.finalize", &no_arguments, &answer);
        if (code != CLI_OK || value_get_bool(answer, "done", false) || i == TRIES)
            break;
        value_free(answer);
        nanosleep(&pause, NULL);
    }
    value_put_nil(&no_arguments);
    if (code != CLI_OK)
        return code;
    if (value_get_bool(answer, "done", false))
        show(cli, answer);
    else
        code = cli_fail(cli, CLI_NO,
                        "store %llu has not confirmed yet: see its log, then run the command again",
                        (unsigned long long)value_get_u64(answer, "waits_for", 0));
    value_free(answer);
    return code;
}

static const struct cli_option decision_options[] = {
    { "limit", 0, "N", "show at most N (default: 20)" },
    { 0 },
};
static const struct cli_option remove_options[] = {
    { "force", 0, NULL, "even if a region loses its majority permanently" },
    { 0 },
};
static const struct cli_option force_options[] = {
    { "force", 0, NULL,
      "even if a rule forbids the store; the region then stays until `region release`" },
    { 0 },
};
static const struct cli_option region_options[] = {
    { "limit", 0, "N", "show at most N (default: all)" },
    { 0 },
};
static const struct cli_option catalog_options[] = {
    { "version", 0, "N", "show that version of the catalog" },
    { "limit", 0, "N", "show at most N routes (default: all)" },
    { 0 },
};

/* The common fields of all commands that only run a verb on the node. */
#define VERB .formats = true, .connects = true, .run = admin_run_command
const struct cli_command cli_admin_commands[] = {
    { .name = "status",
      .arguments = "",
      .summary = "show the state of the node",
      .examples = "flotilla status\n"
                  "flotilla -e 127.0.0.1:7701 status -o json\n",
      VERB },
    { .name = "config set",
      .arguments = "NAME VALUE",
      .summary = "change an option of the node until it stops",
      .detail =
          "Only some options can change while a node runs; docs/configuration.md marks them. VALUE is written as in\n"
          "a config file, without quotes. To keep the value, write it into the config file too.\n",
      .examples = "flotilla config set region.copy_bytes_per_s 128MiB\n",
      .least = 2,
      .most = 2,
      VERB },
    { .name = "config show",
      .arguments = "",
      .summary = "show the options of the node as they are in force",
      .examples = "flotilla config show\n",
      VERB },
    { .name = "log level",
      .arguments = "[LEVEL]",
      .summary = "show or set the log level of the node",
      .detail = "LEVEL is trace, debug, info, warn or error. The node uses it until it stops.\n",
      .examples = "flotilla log level\n"
                  "flotilla log level debug\n",
      .most = 1,
      VERB },
    { .name = "store list",
      .arguments = "",
      .summary = "list the stores of the cluster",
      .detail =
          "Any node can answer. last_heartbeat_ms: milliseconds since the last heartbeat; starts: how often the store was\n"
          "started; incoming, outgoing: replicas that are being moved to the store, and away from it.\n"
          "A terminal shows the columns that fit. In a pipe the table has the old names heard_ms, coming and going, for scripts\n"
          "that read it, and ends with the flags if a store has any. JSON and Lua have both names.\n"
          "Without a PD leader the command fails, but still shows which stores the node is connected to.\n",
      .examples = "flotilla store list\n"
                  "flotilla store list -o json\n",
      .columns = "id address state heard_ms regions leaders held starts coming going "
                 "capacity_bytes available_bytes reads_per_s writes_per_s labels version flags?",
      .formats = true,
      .connects = true,
      .run = run_store_list },
    { .name = "store show",
      .arguments = "ID",
      .summary = "show one store",
      .examples = "flotilla store show 3\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "store set",
      .arguments = "ID NAME=VALUE...",
      .summary = "set flags of a store, which placement obeys",
      .detail =
          "leaders=false   the store leads no region that another store can lead\n"
          "weight=2        it gets twice the replicas and leaders of a store with the default, 1\n"
          "maintenance=2h  for that time it gets no leaders and no new replicas, and may be down without being replaced\n"
          "Any other name is a flag of your own, which rules see as store.flags.NAME. Flags last until they are unset.\n",
      .examples = "flotilla store set 3 maintenance=2h\n"
                  "flotilla store set 4 weight=2 tier=ssd\n",
      .least = 2,
      .most = -1,
      .formats = true,
      .connects = true,
      .run = run_store_set },
    { .name = "store unset",
      .arguments = "ID NAME...",
      .summary = "remove flags of a store",
      .examples = "flotilla store unset 3 maintenance\n",
      .least = 2,
      .most = -1,
      .formats = true,
      .connects = true,
      .run = run_store_set },
    { .name = "store drain",
      .arguments = "ID",
      .summary = "move all replicas of a store to other stores",
      .detail =
          "The store keeps serving until its last replica has moved. `store undrain` ends the drain.\n",
      .examples = "flotilla store drain 3\n"
                  "flotilla store show 3   # until it has no regions\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "store undrain",
      .alias = "store serve",
      /* Sends the verb's old name, because nodes of version 0.1 know only that name. The same holds for the other
       * `verb` fields below. */
      .verb = "store.serve",
      .arguments = "ID",
      .summary = "end the drain of a store",
      .examples = "flotilla store undrain 3\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "store remove",
      .arguments = "ID",
      .summary = "remove a store from the cluster for ever",
      .detail =
          "For a store that is drained or lost. Its number is never used again. Replicas that it still had are made anew from\n"
          "the others.\n",
      .examples = "flotilla store remove 3\n",
      .options = remove_options,
      .least = 1,
      .most = 1,
      VERB },
    { .name = "cluster finalize",
      .arguments = "",
      .summary = "finalize an upgrade; stores cannot be downgraded afterwards",
      .detail =
          "Run it when all stores run the new version and you do not need to roll back. Region merges and the new features\n"
          "of this version are disabled until then.\n",
      .examples = "flotilla cluster finalize\n",
      .formats = true,
      .connects = true,
      .run = run_finalize },
    { .name = "region list",
      .arguments = "",
      .summary = "list the regions in key order",
      .detail = "Keys are shown as NAMESPACE:KEY, with the number of the namespace.\n",
      .examples = "flotilla region list --limit 20\n",
      .options = region_options,
      VERB },
    { .name = "region show",
      .arguments = "ID",
      .summary = "show one region: range, epoch, replicas, size, load",
      .examples = "flotilla region show 1\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "region find",
      .alias = "region at",
      .verb = "region.at",
      .arguments = "KEY",
      .summary = "show the region that holds a key",
      .examples = "flotilla region find user:100\n"
                  "flotilla region find -n facts shard=sensor:7\n",
      .least = 1,
      .most = 1,
      .has_namespace = true,
      VERB },
    { .name = "region split",
      .arguments = "KEY",
      .summary = "split a region; the key begins the new one",
      .detail = "Waits until the split is done, for 4 seconds at most, and names the new region.\n",
      .examples = "flotilla region split user:5\n"
                  "flotilla region split -n facts shard=sensor:7\n",
      .least = 1,
      .most = 1,
      .has_namespace = true,
      VERB },
    { .name = "region move",
      .arguments = "ID FROM TO",
      .summary = "move a replica from one store to another",
      .detail = "The move continues in the background; `policy decisions` shows its result.\n",
      .examples = "flotilla region move 7 1 4\n",
      .options = force_options,
      .least = 3,
      .most = 3,
      VERB },
    { .name = "region merge",
      .arguments = "ID",
      .summary = "merge a region with its right neighbour",
      .examples = "flotilla region merge 7\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "region cancel",
      .arguments = "ID",
      .summary = "cancel the move of a replica",
      .examples = "flotilla region cancel 7\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "region transfer-leader",
      .arguments = "ID STORE",
      .summary = "make the replica on another store the leader",
      .examples = "flotilla region transfer-leader 7 2\n",
      .options = force_options,
      .least = 2,
      .most = 2,
      VERB },
    { .name = "region release",
      .arguments = "ID",
      .summary = "let the policies move a region again that was placed by hand",
      .examples = "flotilla region release 7\n",
      .least = 1,
      .most = 1,
      VERB },
    { .name = "region check",
      .arguments = "",
      .summary = "check that every key has a region and every region its replicas",
      .examples = "flotilla region check\n",
      VERB },
    { .name = "catalog show",
      .arguments = "",
      .summary = "show the route catalog, also an older version",
      .examples = "flotilla catalog show\n"
                  "flotilla catalog show --version 12\n",
      .options = catalog_options,
      VERB },
    { .name = "policy list",
      .arguments = "",
      .summary = "show the scripts that run, and their digest",
      .examples = "flotilla policy list\n",
      VERB },
    { .name = "policy reload",
      .arguments = "",
      .summary = "load the scripts again",
      .detail =
          "The node builds and checks the scripts first. If one is wrong, the running scripts stay, the message names file and\n"
          "line, and the command exits with 1.\n",
      .examples = "flotilla policy reload\n",
      VERB },
    { .name = "policy rules",
      .arguments = "",
      .summary = "show the rules in force, and whether each one holds",
      .examples = "flotilla policy rules\n",
      .columns = "name scope status",
      .columns_on_terminal = true,
      VERB },
    { .name = "policy adopt",
      .arguments = "",
      .summary = "put the PD leader's rules in force, although other nodes have different ones",
      .detail =
          "New rules come into force by themselves as soon as all running stores have them.\n",
      .examples = "flotilla policy adopt\n",
      VERB },
    { .name = "policy decisions",
      .arguments = "",
      .summary = "show recent proposals with their reasons and results",
      .detail =
          "The newest comes first. Refused proposals have the code and the message of the check.\n",
      .examples = "flotilla policy decisions --limit 5\n"
                  "flotilla policy decisions -o json   # stores, regions and codes as separate "
                  "fields\n",
      .options = decision_options,
      .columns = "time by what reason result",
      VERB },
    { .name = "fault partition",
      .verb = "net.cut",
      .arguments = "[STORES]",
      .summary = "drop all messages from the node to other stores, for tests",
      .detail =
          "STORES are numbers with commas between. Without them the node sends to all stores again. It needs\n"
          "allow_faults in the node's config. For a partition run it on the nodes of both sides.\n",
      .examples = "flotilla -e 127.0.0.1:7701 fault partition 2,3\n"
                  "flotilla -e 127.0.0.1:7701 fault partition\n",
      .most = 1,
      VERB },
    { .name = "admin",
      .arguments = "[VERB [NAME=VALUE]...]",
      .summary = "run an admin verb of the node's scripts",
      .detail =
          "Without a verb it lists all verbs; `flotilla admin help VERB` describes one, with its arguments.\n"
          "A value that is valid JSON is sent as JSON, any other as text.\n",
      .examples = "flotilla admin\n"
                  "flotilla admin namespace.create name=orders mode=strong\n"
                  "flotilla admin log.tail lines=5 -o raw\n",
      .most = -1,
      .formats = true,
      .connects = true,
      .run = run_admin },
    { 0 },
};
