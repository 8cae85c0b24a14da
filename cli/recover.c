/* flotilla recover: connects the steps of a recovery (recover/run.h) to the nodes and to the user. */
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/codec.h"
#include "base/hex.h"
#include "base/must.h"
#include "recover/run.h"
#include "show.h"

struct connection {
    uint64_t store;
    struct flotilla *db;
};

struct recovery {
    struct cli *cli;
    struct recover_stores stores;
    struct connection *connections;
    size_t connection_count;
    struct flotilla_error error; /* of the last verb that has failed */
    bool create_empty;           /* make empty regions for keys of which no replica is left */
};

static void pause_ms(void *user, unsigned ms)
{
    struct timespec t = { ms / 1000, (long)(ms % 1000) * 1000000 };
    (void)user;
    nanosleep(&t, NULL);
}

static void print_restart(void *user, uint64_t store)
{
    const struct recovery *r = user;
    fprintf(r->cli->err, "store %llu starts again\n", (unsigned long long)store);
}

/* ---- Admin commands on a node ------------------------------------------------------------- */

/* Returns the connection to the node of a store, and opens it at the first call. NULL: an error was printed. */
static struct flotilla *connect_store(struct recovery *r, const struct recover_store *s)
{
    for (size_t i = 0; i < r->connection_count; i++)
        if (r->connections[i].store == s->id)
            return r->connections[i].db;
    struct cli cli = *r->cli;
    cli.db = NULL;
    cli.wait_ms = 0;
    cli.endpoint = s->address;
    cli.endpoint_from = "the list of stores";
    if (cli_connect(&cli) != CLI_OK)
        return NULL;
    r->connections =
        must_realloc(r->connections, (r->connection_count + 1) * sizeof *r->connections);
    r->connections[r->connection_count++] = (struct connection){ s->id, cli.db };
    return cli.db;
}

static struct value *call(void *user, const struct recover_store *s, const char *verb,
                          const struct value *arguments, struct err *e)
{
    struct recovery *r = user;
    struct flotilla *db = s != NULL ? connect_store(r, s) : r->cli->db;
    struct buf json = { 0 };
    struct value *answer = NULL;
    char *text = NULL;
    if (s != NULL && db == NULL) {
        err_set(e, ERR_UNAVAILABLE,
                "no connection to store %llu at %s, for the reason above. If it is "
                "stopped, start it. Only if it is lost too, add it to --lost",
                (unsigned long long)s->id, s->address);
        return NULL;
    }
    must(value_to_json(arguments, /* pretty */ false, &json));
    must_append(&json, bytes_from("", 1));
    if (flotilla_admin(db, verb, (char *)json.data, &text, &r->error) != FLOTILLA_OK)
        err_set(e, ERR_IO, "%s", r->error.message);
    else if (value_from_json(BYTES(text), &answer, e) != ERR_OK)
        err_wrap(e, ERR_CORRUPTION, "the answer of %s is not valid JSON", verb);
    flotilla_free(text);
    buf_free(&json);
    return answer;
}

/* ---- The plan ----------------------------------------------------------------------------- */

/* Sets the column `name` to a key as `region list` shows it: NAMESPACE:KEY. `hex`: the encoded key in hexadecimal; its
 * first 4 bytes are the namespace id. */
static void put_key(struct value *row, const char *name, struct bytes hex)
{
    struct buf key = { 0 }, text = { 0 };
    if (hex_decode(hex, &key) == ERR_OK && key.len >= 4) {
        char number[16];
        snprintf(number, sizeof number, "%u:", load_u32_be(key.data));
        must_append(&text, BYTES(number));
        must_append(&text, bytes_from(key.data + 4, key.len - 4));
    }
    value_put_bytes(value_set(row, name), buf_bytes(&text));
    buf_free(&key);
    buf_free(&text);
}

/* Sets the column `newest_write` to the time of a stamp. */
static void put_newest_write(struct value *row, uint64_t hlc)
{
    char text[40] = "";
    time_t s = (time_t)((hlc >> 16) / 1000); /* the upper 48 bits are Unix time in ms */
    struct tm tm;
    gmtime_r(&s, &tm);
    if (hlc != 0)
        strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%SZ", &tm);
    value_put_text(value_set(row, "newest_write"), text);
}

static void show_plan(const struct recovery *r, const struct recover_plan *p)
{
    struct value rows = { 0 };
    value_put_list(&rows);
    for (size_t i = 0; i < p->count; i++) {
        const struct recover_region *region = &p->regions[i];
        if (region->from == NULL) /* a new, empty region: the next loop shows its keys as missing */
            continue;
        struct value *row = value_add(&rows);
        value_put_map(row);
        value_put_u64(value_set(row, "region"), region->region);
        put_key(row, "start_key", region->start);
        put_key(row, "end_key", region->end);
        value_put_u64(value_set(row, "from_store"), region->store);
        put_newest_write(row, region->from->hlc);
        value_put_text(value_set(row, "result"),
                       region->cut
                           ? "to be recovered; newer regions have the other keys of this replica"
                           : "to be recovered");
    }
    for (size_t i = 0; i < p->missing_count; i++) {
        struct value *row = value_add(&rows);
        value_put_map(row);
        value_put_text(value_set(row, "region"), "");
        put_key(row, "start_key", p->missing[i].start);
        put_key(row, "end_key", p->missing[i].end);
        value_put_text(value_set(row, "from_store"), "");
        value_put_text(value_set(row, "newest_write"), "");
        value_put_text(value_set(row, "result"),
                       r->create_empty ? "LOST: no replica is left; to be made new and empty"
                                       : "LOST: no replica is left");
    }
    show(r->cli, &rows);
    fflush(r->cli->out); /* the plan must appear before the question of confirm() */
    value_put_nil(&rows);
}

/* Shows the plan, and asks the user to type its number, unless the option --yes gives this number. False: the plan was
 * not confirmed, and an error was printed. */
static bool confirm(void *user, const struct recover_plan *plan, bool interrupted)
{
    const struct recovery *r = user;
    char number[16], typed[64] = "";
    const char *given = cli_given(r->cli, "yes");
    snprintf(number, sizeof number, "%08x",
             recover_plan_number(plan, r->stores.lost, r->stores.lost_count));
    show_plan(r, plan);
    fprintf(
        r->cli->err,
        "\nWrites that only the lost stores had are lost. The lost stores can never come back: their "
        "data directories are refused.\n");
    fprintf(r->cli->err,
            "In namespaces of the mode txn, a recent transaction may remain in part, and "
            "watchers must read their keys again: their marks no longer hold.\n");
    if (plan->count > 0 && plan->regions[0].region == 1)
        fprintf(r->cli->err, "Region 1 has the namespaces, users and revoked certificates: their "
                             "changes after its newest write are undone. Check them afterwards.\n");
    if (interrupted)
        fprintf(r->cli->err, "An earlier recovery was interrupted: the nodes must start again.\n");
    if (plan->missing_count > 0 && !r->create_empty)
        fprintf(
            r->cli->err,
            "Keys without a replica stay unavailable; --create-empty makes new, empty regions for them.\n");
    if (given != NULL && strcmp(given, number) == 0)
        return true;
    if (given != NULL) {
        cli_fail(r->cli, CLI_NO, "the current recovery plan is %s, not %s. Nothing was done",
                 number, given);
        return false;
    }
    fprintf(r->cli->err, "This is plan %s. Type its number to carry it out: ", number);
    fflush(r->cli->err);
    if (fgets(typed, sizeof typed, r->cli->in) != NULL)
        typed[strcspn(typed, "\r\n")] = '\0';
    if (strcmp(typed, number) == 0)
        return true;
    cli_fail(r->cli, CLI_NO, "nothing was done; --yes %s carries this plan out", number);
    return false;
}

/* ---- The command -------------------------------------------------------------------------- */

/* Parses the argument of --lost into r->stores.lost. False: an error was printed, and `*code` is the exit code. */
static bool parse_lost(struct recovery *r, const char *text, int *code)
{
    char word[24];
    while (*text != '\0') {
        size_t len = strcspn(text, ", ");
        snprintf(word, sizeof word, "%.*s", (int)(len < 23 ? len : 23), text);
        if (r->stores.lost_count == RECOVER_LOST_MAX) {
            *code = cli_usage(r->cli, "--lost has more than %d stores", RECOVER_LOST_MAX);
            return false;
        }
        if (!cli_number(r->cli, "--lost", word, UINT64_MAX, &r->stores.lost[r->stores.lost_count++],
                        code))
            return false;
        text += len;
        text += strspn(text, ", ");
    }
    return true;
}

/* Prints the error of recover_run(), if there is one, and returns the exit code. */
static int exit_code(const struct recovery *r, err_t rc, const struct err *e)
{
    switch (rc) {
    case ERR_OK:
        return CLI_OK;
    case ERR_CANCELLED: /* confirm() has printed the reason */
        return CLI_NO;
    case ERR_NOT_FOUND:
        return cli_usage(r->cli, "%s", e->msg);
    case ERR_FAILED_PRECONDITION:
    case ERR_ALREADY_EXISTS:
        return cli_fail(r->cli, CLI_NO, "%s", e->msg);
    case ERR_UNAVAILABLE:
        return cli_fail(r->cli, CLI_UNREACHABLE, "%s", e->msg);
    case ERR_IO:
        cli_error(r->cli, &r->error);
        return CLI_FAILED;
    default:
        return cli_fail(r->cli, CLI_FAILED, "%s", e->msg);
    }
}

static int run_recover(struct cli *cli, int argc, char **argv)
{
    struct recovery r = { .cli = cli, .create_empty = cli_given(cli, "create-empty") != NULL };
    const struct recover_host host = { call, pause_ms, confirm, print_restart, &r };
    const char *lost = cli_given(cli, "lost");
    struct err e = { 0 };
    bool keys_are_missing = false;
    int code = CLI_OK;
    (void)argc, (void)argv;
    if (lost == NULL || lost[0] == '\0')
        return cli_usage(cli, "--lost names the stores that never come back, such as --lost 2,3");
    if (!parse_lost(&r, lost, &code))
        return code;
    code = cli_connect(cli);
    if (code == CLI_OK)
        code =
            exit_code(&r, recover_run(&host, &r.stores, r.create_empty, &keys_are_missing, &e), &e);
    for (size_t i = 0; i < r.connection_count; i++)
        flotilla_close(r.connections[i].db);
    free(r.connections);
    recover_stores_free(&r.stores);
    if (code == CLI_OK)
        fprintf(cli->err, "%s\n",
                keys_are_missing
                    ? "The lost stores are removed. Some keys are still missing: --create-empty "
                      "makes new regions for them."
                    : "The regions are back. flotilla region check shows when they have new "
                      "replicas.");
    return code;
}

static const struct cli_option options[] = {
    { "lost", 0, "STORES", "numbers of the stores that never come back, with commas between" },
    { "create-empty", 0, NULL, "make empty regions for keys of which no replica is left" },
    { "yes", 0, "NUMBER", "carry out the plan with this number without asking" },
    { 0 },
};

const struct cli_command cli_recover_commands[] = {
    { .name = "recover",
      .arguments = "",
      .summary = "bring back regions that have lost most of their replicas for good",
      .detail =
          "For stores that are destroyed. If they can be repaired, start them again instead: nothing is lost then.\n"
          "All other stores must run. The command prints for each region which replica is the most advanced one and how old it\n"
          "is, and asks for the number of this plan. Then the nodes start again, one after the other. The lost stores are\n"
          "removed from the cluster. An interrupted recovery is continued by running the command again.\n",
      .examples = "flotilla recover --lost 2,3\n",
      .options = options,
      .formats = true,
      .connects = true,
      .run = run_recover },
    { 0 },
};
