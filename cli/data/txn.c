/* flotilla txn, and flotilla kv increment. */
#include <inttypes.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "base/must.h"
#include "expiry.h"
#include "show.h"
#include "text.h"

/* The conditions have the numbers of enum flotilla_check. */
enum verb {
    IF_VERSION,
    IF_ABSENT,
    IF_EXISTS,
    IF_VALUE,
    GET,
    SCAN,
    PUT,
    DELETE,
    ADD,
    SUBTRACT,
    VERBS
};

static const struct {
    const char *name, *arguments;
} verbs[VERBS] = {
    [IF_VERSION] = { "if-version", "KEY N" },
    [IF_ABSENT] = { "if-absent", "KEY" },
    [IF_EXISTS] = { "if-exists", "KEY" },
    [IF_VALUE] = { "if-value", "KEY VALUE" },
    [GET] = { "get", "KEY" },
    [SCAN] = { "scan", "PREFIX" },
    [PUT] = { "put", "KEY VALUE" },
    [DELETE] = { "delete", "KEY" },
    [ADD] = { "add", "KEY N" },
    [SUBTRACT] = { "subtract", "KEY N" },
};

struct step {
    enum verb verb;
    const char *key_text;
    struct buf key, value;
    uint64_t number;
    struct flotilla_item item;         /* of a get */
    const struct flotilla_item *items; /* what the step has read */
    size_t count;
};

struct plan {
    enum cli_coding coding;
    const struct flotilla_expiry *expiry;
    struct step *steps;
    size_t count;
    bool reads, keeps_expiry;
};

/* Parses the step at argv[*at], and moves `*at` past it. */
static int parse_step(struct cli *cli, struct plan *p, int argc, char **argv, int *at)
{
    struct step *s = &p->steps[p->count++];
    char **words = argv + *at;
    int code = CLI_OK;
    while (s->verb < VERBS && strcmp(words[0], verbs[s->verb].name) != 0)
        s->verb++;
    if (s->verb == VERBS)
        return cli_usage(cli, "\"%s\" begins no step, such as get KEY or put KEY VALUE", words[0]);
    const char *second = strchr(verbs[s->verb].arguments, ' ');
    *at += second != NULL ? 3 : 2;
    if (*at > argc)
        return cli_usage(cli, "an argument is missing: %s %s", words[0], verbs[s->verb].arguments);
    s->key_text = words[1];
    p->reads = p->reads || s->verb == GET || s->verb == SCAN;
    if (!text_parse_key(cli, "the key", words[1], p->coding, &s->key))
        return CLI_USAGE;
    if (s->key.len > FLOTILLA_KEY_MAX || (s->key.len == 0 && s->verb != SCAN))
        return cli_usage(cli, "the key of %s must have 1 to %d bytes", words[0], FLOTILLA_KEY_MAX);
    if (s->verb == PUT || s->verb == IF_VALUE)
        return text_parse(cli, "the value", words[2], p->coding, &s->value) ? CLI_OK : CLI_USAGE;
    if (second != NULL)
        cli_number(cli, "N", words[2], s->verb == IF_VERSION ? UINT64_MAX : INT64_MAX, &s->number,
                   &code);
    return code;
}

static int do_step(struct flotilla_txn *tx, const struct plan *p, struct step *s,
                   struct flotilla_error *error)
{
    struct flotilla_bytes key = { s->key.data, s->key.len },
                          value = { s->value.data, s->value.len };
    struct flotilla_range range = { 0 };
    uint8_t end[FLOTILLA_KEY_MAX];
    switch (s->verb) {
    case GET:
        flotilla_txn_get(tx, key, &s->item, error);
        s->items = &s->item;
        s->count = s->item.found;
        return error->code;
    case SCAN:
        flotilla_range_prefix(&range, key, end);
        return flotilla_txn_scan(tx, &range, /* reverse */ false, &s->items, &s->count, error);
    case PUT:
        return (p->keeps_expiry ? flotilla_txn_put_keeping : flotilla_txn_put)(tx, key, value,
                                                                               p->expiry, error);
    case DELETE:
        return flotilla_txn_delete(tx, key, error);
    case ADD:
        return flotilla_txn_add(tx, key, (int64_t)s->number, error);
    case SUBTRACT:
        return flotilla_txn_add(tx, key, -(int64_t)s->number, error);
    default:
        return flotilla_txn_check(tx, key, (enum flotilla_check)s->verb, s->number, value, error);
    }
}

static void show_reads(struct cli *cli, const struct plan *p)
{
    struct show_rows rows;
    show_rows_begin(&rows, cli, p->coding, /* cut */ 0);
    for (const struct step *s = p->steps; s < p->steps + p->count; s++)
        for (size_t i = 0; i < s->count; i++) {
            const struct flotilla_item *item = &s->items[i];
            struct value *v = show_rows_add(&rows);
            value_put_bytes(value_set(v, "key"), bytes_from(item->key.data, item->key.len));
            value_set_u64(v, "version", item->version);
            value_put_bytes(value_set(v, "value"), bytes_from(item->value.data, item->value.len));
        }
    show_rows_end(&rows);
}

static int print_false_condition(struct cli *cli, const struct step *s, size_t index)
{
    while (s->verb > IF_VALUE || index-- > 0)
        s++;
    return cli_fail(cli, CLI_NO, "the condition %s \"%s\" is false; nothing was written",
                    verbs[s->verb].name, s->key_text);
}

static int run_plan(struct cli *cli, struct plan *p)
{
    struct flotilla_txn *tx;
    struct flotilla_error error;
    struct flotilla_committed result = { .failed_check = SIZE_MAX };
    if (flotilla_txn_begin(cli->db, cli->ns, &tx, &error) != FLOTILLA_OK)
        return cli_error(cli, &error);
    do {
        size_t done = 0;
        while (done < p->count && do_step(tx, p, &p->steps[done], &error) == FLOTILLA_OK)
            done++;
        result.failed_check = SIZE_MAX;
        if (done == p->count)
            flotilla_txn_commit(tx, &result, &error);
    } while (flotilla_txn_retry(tx, &error));
    if (error.code == FLOTILLA_OK && p->reads)
        show_reads(cli, p);
    flotilla_txn_close(tx);
    if (error.code == FLOTILLA_CONFLICT && result.failed_check != SIZE_MAX)
        return print_false_condition(cli, p->steps, result.failed_check);
    return error.code == FLOTILLA_OK ? CLI_OK : cli_error(cli, &error);
}

static int run_txn(struct cli *cli, int argc, char **argv)
{
    struct flotilla_expiry room;
    struct plan p = { .steps = must_calloc((size_t)argc, sizeof *p.steps),
                      .keeps_expiry = expiry_is_kept(cli) };
    int code = text_coding(cli, &p.coding) ? CLI_OK : CLI_USAGE;
    for (int at = 0; code == CLI_OK && at < argc;)
        code = parse_step(cli, &p, argc, argv, &at);
    if (code == CLI_OK)
        code = cli_namespace(cli);
    if (code == CLI_OK)
        code = expiry_read(cli, &room, &p.expiry);
    if (code == CLI_OK)
        code = run_plan(cli, &p);
    for (size_t i = 0; i < p.count; i++) {
        buf_free(&p.steps[i].key);
        buf_free(&p.steps[i].value);
    }
    free(p.steps);
    return code;
}

static int run_increment(struct cli *cli, int argc, char **argv)
{
    (void)argc;
    const char *by = cli_given(cli, "by");
    struct flotilla_error error;
    enum cli_coding coding;
    struct buf key = { 0 };
    struct flotilla_expiry room;
    const struct flotilla_expiry *expiry = NULL;
    int64_t delta = 1, sum = 0;
    if (by != NULL && !decimal_parse(BYTES(by), &delta))
        return cli_usage(cli, "--by must be a whole number of 64 bits, not \"%s\"", by);
    if (!text_coding(cli, &coding) || !text_parse_key(cli, "the key", argv[0], coding, &key))
        return CLI_USAGE;
    int code = cli_namespace(cli);
    if (code == CLI_OK)
        code = expiry_read(cli, &room, &expiry);
    if (code == CLI_OK &&
        flotilla_increment_expiring(cli->db, cli->ns, flotilla_bytes(key.data, key.len), delta,
                                    expiry, expiry_is_kept(cli), &sum, &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    if (code == CLI_OK)
        fprintf(cli->out, "%" PRId64 "\n", sum);
    buf_free(&key);
    return code;
}

static const struct cli_option increment_options[] = {
    { "by", 0, "N", "add N, which may be negative (default: 1)" },
    EXPIRY_OPTIONS,
    KEEP_TTL_OPTION,
    PARTS_OPTION,
    { "hex", 0, NULL, "the key is hexadecimal" },
    { "base64", 0, NULL, "the key is base64" },
    { 0 },
};
static const struct cli_option txn_options[] = {
    EXPIRY_OPTIONS, KEEP_TTL_OPTION, CODING_OPTIONS, { 0 }
};

const struct cli_command cli_txn_commands[] = {
    { .name = "kv increment",
      .arguments = "KEY",
      .summary = "add to a number atomically, and print the sum",
      .detail =
          "The value is decimal text, and an absent key counts as 0. The namespace must have the mode txn. Without --ttl and\n"
          "--lease, the key keeps its expiry.\n",
      .examples = "flotilla kv increment -n app visits\n"
                  "flotilla kv increment -n app requests/ada --ttl 1m --keep-ttl\n"
                  "flotilla kv increment -n app stock --by -3\n",
      .options = increment_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .has_namespace = true,
      .run = run_increment },
    { .name = "txn",
      .arguments = "STEP...",
      .summary = "run a transaction; a false condition exits with 1",
      .detail =
          "Does all steps at one moment, or none. The namespace must have the mode txn.\n"
          "Conditions, on the keys as they are before: if-absent KEY, if-exists KEY, if-value KEY VALUE, if-version KEY N.\n"
          "Writes: put KEY VALUE, delete KEY, add KEY N, subtract KEY N. The options for expiry apply to every put.\n"
          "Reads, which see the writes of earlier steps and print the keys that exist: get KEY, scan PREFIX.\n",
      .examples = "flotilla txn -n app if-value alice 100 put alice 70 add bob 30\n"
                  "flotilla txn -n app if-absent name/ada put name/ada 7 put user/7 Ada\n"
                  "flotilla txn -n app get alice get bob -o json\n",
      .options = txn_options,
      .least = 1,
      .most = -1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_txn },
    { 0 },
};
