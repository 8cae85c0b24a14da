/* flotilla kv put, get, delete, cas, scan, history, ttl, expire. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "at.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/units.h"
#include "client/call.h"
#include "expiry.h"
#include "flotilla/snapshot.h"
#include "indexed.h"
#include "kv_range.h"
#include "progress.h"
#include "show.h"
#include "text.h"

static struct flotilla_bytes to_client(const struct buf *b)
{
    return flotilla_bytes(b->data, b->len);
}

static struct bytes from_client(struct flotilla_bytes b)
{
    return bytes_from(b.data, b.len);
}

/* The arguments KEY and VALUE, decoded. */
struct kv_arguments {
    enum cli_coding coding;
    struct buf key, value;
};

static void kv_arguments_free(struct kv_arguments *args)
{
    buf_free(&args->key);
    buf_free(&args->value);
}

/* Connects, and decodes the arguments KEY [VALUE|-]. Reads a value from standard input only after the node has
 * answered. On CLI_OK the caller frees `ret`; otherwise an error was printed. */
static int read_arguments(struct cli *cli, int argc, char **argv, struct kv_arguments *ret)
{
    struct kv_arguments args = { 0 };
    if (!text_coding(cli, &args.coding) ||
        !text_parse_key(cli, "the key", argv[0], args.coding, &args.key))
        return CLI_USAGE;
    if (args.key.len == 0)
        return cli_usage(cli, "the key is empty");
    int code = cli_namespace(cli);
    if (code == CLI_OK && argc > 1 &&
        !text_parse_or_read(cli, "the value", argv[1], args.coding, &args.value))
        code = CLI_USAGE;
    if (code == CLI_OK)
        *ret = args;
    else
        kv_arguments_free(&args);
    return code;
}

/* Like read_arguments(), for a key that the command is going to write. */
static int read_write_arguments(struct cli *cli, int argc, char **argv, struct kv_arguments *ret)
{
    int code = read_arguments(cli, argc, argv, ret);
    if (code == CLI_OK && (code = indexed_guard_key(cli, buf_bytes(&ret->key))) != CLI_OK)
        kv_arguments_free(ret);
    return code;
}

/* Only a batch or a transaction can bypass indexes, so a command then sends its write as one of these. */
static bool bypasses_indexes(const struct cli *cli)
{
    return cli_given(cli, "bypass-indexes") != NULL;
}

/* Applies the options --stale, --at-least and --at, like at_snapshot(). */
static int choose_moment(struct cli *cli, uint64_t *snapshot)
{
    const char *stale = cli_given(cli, "stale");
    uint64_t ms = 0;
    int code;
    if (stale != NULL && !cli_number(cli, "--stale", stale, /* 1 hour */ 3600000, &ms, &code))
        return code;
    flotilla_set_staleness(cli->db, (uint32_t)ms);
    code = at_least(cli);
    return code == CLI_OK ? at_snapshot(cli, snapshot) : code;
}

/* Returns `out` with the key as messages show it: escaped, and cut if it is long. */
static const char *printable_key(const struct buf *key, char out[120])
{
    struct buf b = { 0 };
    text_escape_key(buf_bytes(key), /* max */ 60, &b);
    snprintf(out, 120, "%.*s", (int)b.len, (const char *)b.data);
    buf_free(&b);
    return out;
}

/* ---- put ---- */

static int run_put(struct cli *cli, int argc, char **argv)
{
    struct kv_arguments args;
    int code = read_write_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    struct flotilla_error error;
    struct flotilla_bytes key = to_client(&args.key), value = to_client(&args.value);
    struct flotilla_expiry room;
    const struct flotilla_expiry *expiry;
    code = expiry_read(cli, &room, &expiry);
    if (code == CLI_OK &&
        (expiry_is_kept(cli)
             ? flotilla_put_keeping(cli->db, cli->ns, key, value, expiry, NULL, &error)
         : expiry != NULL || bypasses_indexes(cli)
             ? flotilla_put_expiring(cli->db, cli->ns, key, value, expiry, NULL, &error)
             : flotilla_raw_put(cli->db, cli->ns, key, value, &error)) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    if (code == CLI_OK && cli_given(cli, "stamp") != NULL)
        fprintf(cli->out, "%" PRIu64 "\n", flotilla_seen(cli->db));
    kv_arguments_free(&args);
    return code;
}

/* ---- get ---- */

/* Prints a value in the output format that -o selects. `coding` (text, hex or base64) applies only to the formats
 * `table` and `raw`. With CLI_TEXT, `table` escapes unprintable bytes, and `raw` writes the exact bytes. */
static void show_value(struct cli *cli, enum cli_coding coding, struct bytes value)
{
    struct value v = { 0 };
    struct buf b = { 0 };
    switch (cli->format) {
    case CLI_JSON:
    case CLI_LUA:
        value_put_bytes(&v, value);
        show(cli, &v);
        value_put_nil(&v);
        return;
    case CLI_TABLE:
        text_encode(value, coding, &b);
        fprintf(cli->out, "%.*s\n", (int)b.len, (const char *)b.data);
        break;
    case CLI_RAW:
        if (coding == CLI_TEXT && value.len > 0)
            fwrite(value.data, 1, value.len, cli->out);
        else if (coding != CLI_TEXT)
            text_encode(value, coding, &b);
        fprintf(cli->out, "%.*s", (int)b.len, (const char *)b.data);
        break;
    }
    buf_free(&b);
}

/* Prints a value with its version; the format `raw` has only the value. */
static void show_versioned(struct cli *cli, enum cli_coding coding,
                           const struct flotilla_value *value)
{
    struct bytes bytes = bytes_from(value->data, value->len);
    if (cli->format == CLI_RAW) {
        show_value(cli, coding, bytes);
        return;
    }
    struct value v = { 0 };
    struct buf b = { 0 };
    value_put_map(&v);
    value_put_u64(value_set(&v, "version"), value->version);
    if (cli->format == CLI_TABLE && coding != CLI_TEXT) {
        text_encode(bytes, coding, &b);
        bytes = buf_bytes(&b);
    }
    value_put_bytes(value_set(&v, "value"), bytes);
    show(cli, &v);
    value_put_nil(&v);
    buf_free(&b);
}

static int run_get(struct cli *cli, int argc, char **argv)
{
    struct kv_arguments args;
    int code = read_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    uint64_t snapshot = 0;
    if ((code = choose_moment(cli, &snapshot)) != CLI_OK) {
        kv_arguments_free(&args);
        return code;
    }
    bool cas = cli_given(cli, "cas") != NULL;
    struct flotilla_value value = { 0 };
    struct flotilla_error error;
    char name[120];
    struct flotilla_bytes key = to_client(&args.key);
    int rc = snapshot != 0
                 ? flotilla_snapshot_get(cli->db, cli->ns, snapshot, key, &value, &error)
                 : (cas ? flotilla_cas_get : flotilla_get)(cli->db, cli->ns, key, &value, &error);
    if (rc != FLOTILLA_OK)
        code = cli_error(cli, &error);
    else if (!value.found && value.version > 0)
        code = cli_fail(cli, CLI_NO, "\"%s\" was deleted, at version %" PRIu64,
                        printable_key(&args.key, name), value.version);
    else if (!value.found)
        code = cli_fail(cli, CLI_NO, "there is no %s \"%s\"", cas ? "versioned key" : "key",
                        printable_key(&args.key, name));
    else if (cas)
        show_versioned(cli, args.coding, &value);
    else
        show_value(cli, args.coding, bytes_from(value.data, value.len));
    flotilla_value_free(&value);
    kv_arguments_free(&args);
    return code;
}

/* ---- cas and delete ---- */

static void show_version(struct cli *cli, uint64_t version)
{
    struct value v = { 0 };
    if (cli->format == CLI_RAW) {
        value_put_u64(&v, version);
    } else {
        value_put_map(&v);
        value_put_u64(value_set(&v, "version"), version);
    }
    show(cli, &v);
    value_put_nil(&v);
}

static int print_conflict(struct cli *cli, const struct buf *key, uint64_t expected,
                          const struct flotilla_value *current)
{
    char name[120];
    if (current->found)
        return cli_fail(cli, CLI_NO,
                        "conflict on \"%s\": its current version is %" PRIu64 ", not %" PRIu64
                        "; read it (kv get --cas), then expect that version",
                        printable_key(key, name), current->version, expected);
    return cli_fail(cli, CLI_NO,
                    "conflict on \"%s\": it is absent%s (last version: %" PRIu64
                    "), not at version %" PRIu64 "; to create it, --expect 0",
                    printable_key(key, name), current->version > 0 ? ", deleted" : "",
                    current->version, expected);
}

/* Prints the result of a versioned write, and returns the exit code. `expected` and `current` are for FLOTILLA_CONFLICT
 * only. */
static int report_cas(struct cli *cli, const struct buf *key, int rc, uint64_t version,
                      uint64_t expected, const struct flotilla_value *current,
                      const struct flotilla_error *error)
{
    if (rc == FLOTILLA_CONFLICT)
        return print_conflict(cli, key, expected, current);
    if (rc != FLOTILLA_OK)
        return cli_error(cli, error);
    show_version(cli, version);
    return CLI_OK;
}

/* Reads --expect N. False: an error was printed. */
static bool parse_expect(struct cli *cli, bool *given, uint64_t *ret)
{
    const char *text = cli_given(cli, "expect");
    int code;
    *given = text != NULL;
    return text == NULL || cli_number(cli, "--expect", text, UINT64_MAX, ret, &code);
}

static int run_cas(struct cli *cli, int argc, char **argv)
{
    bool has_expect;
    uint64_t expected, version;
    if (!parse_expect(cli, &has_expect, &expected))
        return CLI_USAGE;
    if (!has_expect)
        return cli_usage(
            cli, "--expect N is missing: the version that the key must have; 0: it must be absent");
    struct kv_arguments args;
    int code = read_write_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    struct flotilla_value current = { 0 };
    struct flotilla_error error;
    struct flotilla_bytes key = to_client(&args.key), value = to_client(&args.value);
    struct flotilla_expiry room;
    const struct flotilla_expiry *expiry;
    if ((code = expiry_read(cli, &room, &expiry)) == CLI_OK) {
        int rc = expiry != NULL || expiry_is_kept(cli) || bypasses_indexes(cli)
                     ? flotilla_cas_put_expiring(cli->db, cli->ns, key, expected, value, expiry,
                                                 expiry_is_kept(cli), &version, &current, &error)
                     : flotilla_cas_put(cli->db, cli->ns, key, expected, value, &version, &current,
                                        &error);
        code = report_cas(cli, &args.key, rc, version, expected, &current, &error);
    }
    flotilla_value_free(&current);
    kv_arguments_free(&args);
    return code;
}

/* Deletes a versioned key. `expect` NULL: whatever its version is. */
static int delete_versioned(struct cli *cli, const struct buf *key, const uint64_t *expect)
{
    struct flotilla_value current = { 0 };
    struct flotilla_error error;
    uint64_t version, expected = expect != NULL ? *expect : 0;
    char name[120];
    int code, rc = flotilla_cas_delete(cli->db, cli->ns, to_client(key), expect, &version, &current,
                                       &error);
    if (rc == FLOTILLA_NOT_FOUND)
        code = cli_fail(cli, CLI_NO, "there is no versioned key \"%s\"", printable_key(key, name));
    else
        code = report_cas(cli, key, rc, version, expected, &current, &error);
    flotilla_value_free(&current);
    return code;
}

struct deletion {
    struct progress progress;
    volatile sig_atomic_t *interrupted;
    uint64_t earlier; /* keys of the other key space */
};

static bool deletion_goes_on(void *user, uint64_t deleted)
{
    struct deletion *d = user;
    progress_update(&d->progress, /* bytes */ 0, d->earlier + deleted);
    return !*d->interrupted;
}

/* Lets the deletes survive a change of leader. Eventual namespaces have no exactly-once writes, and no leader that
 * could fail. */
static void use_exactly_once(struct cli *cli)
{
    bool is_eventual;
    if (cli_has_mode(cli, "eventual", &is_eventual, NULL) == FLOTILLA_OK)
        flotilla_set_exactly_once(cli->db, !is_eventual);
}

/* Fails if a versioned key has the name of the raw key that was deleted. The delete itself has succeeded, so it is no
 * error if that cannot be told, as for a user who may only write, or beyond a quota of requests. */
static int check_none_left(struct cli *cli, const struct buf *key)
{
    enum { CHECK_MS = 2000 };
    struct flotilla_value value = { 0 };
    struct flotilla_error error;
    char name[120];
    uint8_t after[KEYS_LEN_MAX];
    bool is_left = false;
    flotilla_set_timeout(cli->db, CHECK_MS);
    struct bytes end = keys_after(buf_bytes(key), after);
    struct flotilla_range range = { .start = to_client(key),
                                    .end = flotilla_bytes(end.data, end.len) };
    if (flotilla_cas_get(cli->db, cli->ns, to_client(key), &value, &error) == FLOTILLA_OK &&
        value.found)
        (void)kv_has_two_key_spaces(cli, range, &is_left, &error);
    flotilla_value_free(&value);
    return !is_left ? CLI_OK
                    : cli_fail(cli, CLI_NO,
                               "the versioned key \"%s\" is still there: --cas deletes it, and "
                               "--raw only the raw key",
                               printable_key(key, name));
}

/* Refuses a range that has versioned keys beside the raw ones. Returns the exit code. */
static int check_only_raw(struct cli *cli, struct flotilla_range range)
{
    struct flotilla_scan *scan = NULL;
    struct flotilla_error error = { 0 };
    struct flotilla_row row;
    range.limit = 1;
    range.keys_only = true;
    bool has_versioned =
        flotilla_cas_scan(cli->db, cli->ns, &range, &scan, &error) == FLOTILLA_OK &&
        flotilla_scan_next(scan, &row, &error);
    flotilla_scan_close(scan);
    if (has_versioned)
        (void)kv_has_two_key_spaces(cli, range, &has_versioned, &error);
    if (error.code != FLOTILLA_OK && error.code != FLOTILLA_MODE_MISMATCH)
        return cli_error(cli, &error);
    if (!has_versioned)
        return CLI_OK;
    return cli_fail(cli, CLI_FAILED,
                    "the range has versioned keys, so nothing was deleted: --raw --cas deletes "
                    "both kinds of keys, and --raw or --cas only one");
}

static int delete_range(struct cli *cli, bool raw, bool cas, const struct flotilla_range *range)
{
    struct deletion d = { .interrupted = cli->catch_interrupts(/* and_sigterm */ false) };
    struct flotilla_error error;
    struct value result = { 0 };
    uint64_t deleted = 0;
    int rc = FLOTILLA_OK;
    use_exactly_once(cli);
    progress_begin(&d.progress, cli->err, /* total */ 0);
    if (raw)
        rc = flotilla_delete_range_until(cli->db, cli->ns, /* cas */ false, range, deletion_goes_on,
                                         &d, &deleted, &error);
    if (cas && rc == FLOTILLA_OK) {
        d.earlier = deleted;
        rc = flotilla_delete_range_until(cli->db, cli->ns, /* cas */ true, range, deletion_goes_on,
                                         &d, &deleted, &error);
        deleted += d.earlier;
    }
    progress_end(&d.progress);
    if (rc != FLOTILLA_OK) {
        int code = *d.interrupted ? CLI_INTERRUPTED : cli_error(cli, &error);
        return cli_fail(cli, code,
                        "stopped after %" PRIu64 " keys: run the command again for the rest",
                        deleted);
    }
    if (cli->format != CLI_RAW)
        value_put_map(&result);
    value_put_u64(cli->format != CLI_RAW ? value_set(&result, "deleted") : &result, deleted);
    show(cli, &result);
    value_put_nil(&result);
    return CLI_OK;
}

static int run_delete_range(struct cli *cli)
{
    const char *from = cli_given(cli, "from"), *prefix = cli_given(cli, "prefix");
    struct kv_range r = { 0 };
    /* for example from a shell variable that is not set */
    if ((prefix != NULL && prefix[0] == '\0') || (from != NULL && from[0] == '\0'))
        return cli_usage(
            cli,
            "an empty --prefix or --from is refused, because all keys would match; to delete them, "
            "use --hex --from 00, or drop the namespace");
    bool raw = cli_given(cli, "raw") != NULL, cas = cli_given(cli, "cas") != NULL;
    int code = kv_range_read(cli, &r);
    if (code == CLI_OK)
        code = indexed_guard_range(cli, &r.range);
    if (code == CLI_OK && !raw && !cas)
        code = check_only_raw(cli, r.range);
    if (code == CLI_OK)
        code = delete_range(cli, raw || !cas, cas, &r.range);
    kv_range_free(&r);
    return code;
}

static int delete_raw(struct cli *cli, struct flotilla_bytes key, struct flotilla_error *error)
{
    if (!bypasses_indexes(cli))
        return flotilla_delete(cli->db, cli->ns, key, error);
    struct flotilla_txn *tx = NULL;
    int rc = flotilla_txn_begin(cli->db, cli->ns, &tx, error);
    if (rc == FLOTILLA_OK && (rc = flotilla_txn_delete(tx, key, error)) == FLOTILLA_OK)
        rc = flotilla_txn_commit(tx, NULL, error);
    flotilla_txn_close(tx);
    return rc;
}

static int run_delete(struct cli *cli, int argc, char **argv)
{
    bool has_expect, cas = cli_given(cli, "cas") != NULL;
    uint64_t expected;
    if (!parse_expect(cli, &has_expect, &expected))
        return CLI_USAGE;
    if (has_expect && !cas)
        return cli_usage(cli, "--expect needs --cas: only versioned keys have versions");
    bool has_range = cli_given(cli, "prefix") != NULL || cli_given(cli, "from") != NULL ||
                     cli_given(cli, "to") != NULL;
    if (has_range == (argc > 0))
        return cli_usage(cli, "give either a KEY, or a range with --prefix, --from or --to");
    if (has_range)
        return has_expect ? cli_usage(cli, "--expect is for a single key") : run_delete_range(cli);
    if (cas && cli_given(cli, "raw") != NULL)
        return cli_usage(cli, "--raw with --cas is for a range");
    if (cas && bypasses_indexes(cli))
        return cli_usage(cli, "--bypass-indexes with --cas is for a range: use flotilla txn");
    struct kv_arguments args;
    int code = read_write_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    struct flotilla_error error;
    if (cas)
        code = delete_versioned(cli, &args.key, has_expect ? &expected : NULL);
    else if (delete_raw(cli, to_client(&args.key), &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    else if (cli_given(cli, "raw") == NULL)
        code = check_none_left(cli, &args.key);
    kv_arguments_free(&args);
    return code;
}

/* ---- ttl and expire ---- */

static void show_ttl(struct cli *cli, uint64_t ms)
{
    struct value *v = value_new(VALUE_MAP), *field = value_set(v, "ttl_ms");
    if (ms != FLOTILLA_TTL_NEVER)
        value_put_u64(field, ms);
    if (cli->format == CLI_JSON || cli->format == CLI_LUA)
        show(cli, v);
    else if (ms == FLOTILLA_TTL_NEVER)
        fputs("never\n", cli->out);
    else if (cli->format == CLI_RAW)
        fprintf(cli->out, "%" PRIu64 "\n", ms);
    else
        fprintf(cli->out, "%.3fs\n", (double)ms / 1000);
    value_free(v);
}

static int run_ttl(struct cli *cli, int argc, char **argv)
{
    struct kv_arguments args;
    struct flotilla_error error;
    char name[120];
    uint64_t ms;
    int code = read_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    if (flotilla_ttl(cli->db, cli->ns, to_client(&args.key), &ms, &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    else if (ms == 0)
        code = cli_fail(cli, CLI_NO, "there is no key \"%s\"", printable_key(&args.key, name));
    else
        show_ttl(cli, ms);
    kv_arguments_free(&args);
    return code;
}

static int run_expire(struct cli *cli, int argc, char **argv)
{
    struct kv_arguments args;
    struct flotilla_error error = { 0 };
    struct flotilla_expiry room;
    const struct flotilla_expiry *expiry;
    if ((cli_given(cli, "never") != NULL) ==
        (cli_given(cli, "ttl") != NULL || cli_given(cli, "lease") != NULL))
        return cli_usage(cli, "give one of --ttl, --lease and --never");
    int code = read_write_arguments(cli, argc, argv, &args);
    if (code != CLI_OK)
        return code;
    code = expiry_read(cli, &room, &expiry);
    if (code == CLI_OK && flotilla_expire(cli->db, cli->ns, to_client(&args.key), expiry, NULL,
                                          &error) != FLOTILLA_OK)
        code = error.code == FLOTILLA_NOT_FOUND ? cli_fail(cli, CLI_NO, "%s", error.message)
                                                : cli_error(cli, &error);
    kv_arguments_free(&args);
    return code;
}

/* ---- scan ---- */

/* Without --limit, a table on a terminal shows SCAN_LIMIT rows. Tables cut values after SCAN_CUT bytes, except
 * with --hex and --base64. */
enum { SCAN_LIMIT = 100, SCAN_CUT = 80 };

/* Reads --limit. False: an error was printed, and `*code` is the exit code. */
static bool read_limit(struct cli *cli, uint64_t *limit, int *code)
{
    const char *text = cli_given(cli, "limit");
    *limit = cli->format == CLI_TABLE && text_terminal_width(cli->out) > 0 ? SCAN_LIMIT : 0;
    return text == NULL || cli_number(cli, "--limit", text, UINT64_MAX - 1, limit, code);
}

/* Returns the exit code. */
static int end_rows(struct show_rows *rows, bool over_limit, const struct flotilla_error *error)
{
    struct cli *cli = rows->cli;
    show_rows_end(rows);
    if (over_limit)
        return cli_fail(cli, CLI_OK, "there are more rows; --limit N shows N of them, 0 all");
    return error->code == FLOTILLA_OK ? CLI_OK : cli_error(cli, error);
}

/* Prints the rows of a scan. `limit`: the most rows to print; 0: all. Returns the exit code.
 *
 * Among raw keys, a versioned one shows its version in a last field. Raw output leaves that out, because all its lines
 * have the same columns. */
static int print_rows(struct cli *cli, struct kv_scan *scan, const struct kv_range *r,
                      uint64_t limit)
{
    struct show_rows rows;
    struct flotilla_error error = { 0 };
    const struct flotilla_row *row;
    bool over_limit = false, is_only_versioned = scan->raw.scan == NULL;
    show_rows_begin(&rows, cli, r->coding, SCAN_CUT);
    while ((row = kv_scan_next(scan, &error)) != NULL &&
           !(over_limit = limit != 0 && rows.count == limit)) {
        struct value *v = show_rows_add(&rows);
        value_put_bytes(value_set(v, "key"), from_client(row->key));
        if (is_only_versioned)
            value_set_u64(v, "version", row->version);
        if (!r->range.keys_only)
            value_put_bytes(value_set(v, "value"), from_client(row->value));
        if (!is_only_versioned && scan->returned == &scan->versioned && cli->format != CLI_RAW)
            value_set_u64(v, "version", row->version);
    }
    return end_rows(&rows, over_limit, &error);
}

static int print_range(struct cli *cli, struct kv_range *r, uint64_t limit)
{
    struct kv_scan scan;
    struct flotilla_error error;
    uint64_t snapshot = 0;
    int code = choose_moment(cli, &snapshot);
    if (code != CLI_OK)
        return code;
    /* Request one extra row, to find out whether the range has more than `limit` rows. */
    r->range.limit = limit == 0 ? 0 : limit + 1;
    r->range.keys_only = cli_given(cli, "keys-only") != NULL;
    bool raw = cli_given(cli, "raw") != NULL, cas = cli_given(cli, "cas") != NULL;
    enum kv_kinds kinds = raw == cas ? KV_BOTH : raw ? KV_RAW : KV_VERSIONED;
    code = kv_scan_open(&scan, cli, &r->range, kinds, snapshot, cli_given(cli, "reverse") != NULL,
                        &error) == FLOTILLA_OK
               ? print_rows(cli, &scan, r, limit)
               : cli_error(cli, &error);
    kv_scan_close(&scan);
    return code;
}

static int run_scan(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    uint64_t limit;
    struct kv_range r = { 0 };
    int code;
    if (!read_limit(cli, &limit, &code))
        return code;
    code = kv_range_read(cli, &r);
    if (code == CLI_OK)
        code = print_range(cli, &r, limit);
    kv_range_free(&r);
    return code;
}

/* ---- history ---- */

static void add_change(struct value *v, const struct flotilla_event *change)
{
    char time[UNITS_TEXT_MAX];
    /* rounded up, so that --at with this time has the change */
    text_time(hlc_physical(change->stamp + HLC_LOGICAL_MAX), time);
    value_set_u64(v, "stamp", change->stamp);
    value_set_text(v, "time", time);
    value_set_text(v, "kind",
                   change->kind == FLOTILLA_EVENT_PUT      ? "put"
                   : change->kind == FLOTILLA_EVENT_DELETE ? "delete"
                                                           : "expire");
    value_set_u64(v, "version", change->version);
    struct value *value = value_set(v, "value");
    if (change->kind == FLOTILLA_EVENT_PUT)
        value_put_bytes(value, from_client(change->value));
}

static int run_history(struct cli *cli, int argc, char **argv)
{
    struct kv_arguments args;
    struct flotilla_scan *scan;
    struct flotilla_event change;
    struct flotilla_error error;
    struct show_rows rows;
    uint64_t limit;
    int code;
    if (!read_limit(cli, &limit, &code) ||
        (code = read_arguments(cli, argc, argv, &args)) != CLI_OK)
        return code;
    int rc = flotilla_history(cli->db, cli->ns, to_client(&args.key), limit == 0 ? 0 : limit + 1,
                              &scan, &error);
    kv_arguments_free(&args);
    if (rc != FLOTILLA_OK)
        return cli_error(cli, &error);
    bool over_limit = false;
    show_rows_begin(&rows, cli, args.coding, SCAN_CUT);
    while (flotilla_history_next(scan, &change, &error) &&
           !(over_limit = limit != 0 && rows.count == limit))
        add_change(show_rows_add(&rows), &change);
    flotilla_scan_close(scan);
    return end_rows(&rows, over_limit, &error);
}

/* ---- Table of commands ---- */

static const struct cli_option put_options[] = {
    { "stamp", 0, NULL, "print the stamp of the write, for kv get --at and --at-least" },
    EXPIRY_OPTIONS,
    KEEP_TTL_OPTION,
    BYPASS_INDEXES_OPTION,
    CODING_OPTIONS,
    { 0 },
};
static const struct cli_option get_options[] = {
    { "cas", 0, NULL, "read a versioned key, and show its version" },
    { "stale", 0, "MS",
      "allow any replica to answer, with a state that is at most MS milliseconds old" },
    AT_OPTION,
    AT_LEAST_OPTION,
    CODING_OPTIONS,
    { 0 },
};
static const struct cli_option delete_options[] = {
    { "cas", 0, NULL, "delete a versioned key; the delete counts as a version" },
    { "raw", 0, NULL,
      "delete only raw keys, and leave versioned ones; for a range, --cas may be given too" },
    { "expect", 0, "N", "with --cas: delete only if the version is N" },
    { "prefix", 0, "PREFIX", "instead of KEY: all keys that begin with this" },
    { "from", 0, "KEY", "instead of KEY: all keys from this one on" },
    { "to", 0, "KEY", "instead of KEY: all keys before this one" },
    BYPASS_INDEXES_OPTION,
    CODING_OPTIONS,
    { 0 },
};
static const struct cli_option cas_options[] = {
    { "expect", 0, "N", "the version that the key must have; 0: the key must be absent" },
    EXPIRY_OPTIONS,
    KEEP_TTL_OPTION,
    BYPASS_INDEXES_OPTION,
    CODING_OPTIONS,
    { 0 },
};
static const struct cli_option ttl_options[] = { CODING_OPTIONS, { 0 } };
static const struct cli_option expire_options[] = {
    EXPIRY_OPTIONS, { "never", 0, NULL, "the key stays" }, BYPASS_INDEXES_OPTION, CODING_OPTIONS,
    { 0 },
};
static const struct cli_option scan_options[] = {
    { "from", 0, "KEY", "the first key (default: the first of the namespace)" },
    { "to", 0, "KEY", "stop before this key (default: the end of the namespace)" },
    { "prefix", 0, "PREFIX", "only keys that begin with this" },
    { "reverse", 0, NULL, "show the same range in descending order" },
    { "limit", 0, "N",
      "show at most N rows; 0: all (default: 100 in a table on a terminal, else all)" },
    { "cas", 0, NULL, "only the versioned keys" },
    { "raw", 0, NULL, "only the raw keys" },
    { "keys-only", 0, NULL, "leave out the values" },
    { "stale", 0, "MS",
      "allow any replica to answer, with a state that is at most MS milliseconds old" },
    AT_OPTION,
    AT_LEAST_OPTION,
    CODING_OPTIONS,
    { 0 },
};
static const struct cli_option history_options[] = {
    { "limit", 0, "N",
      "show at most N changes; 0: all (default: 100 in a table on a terminal, else all)" },
    CODING_OPTIONS,
    { 0 },
};

#define AT_DETAIL "--at needs a namespace with --history.\n"

const struct cli_command cli_kv_commands[] = {
    { .name = "kv put",
      .arguments = "KEY VALUE|-",
      .summary = "write a raw key",
      .detail =
          "A value of - is read from standard input. When the command returns with 0, the value is on disk.\n",
      .examples = "flotilla kv put k1 v1\n"
                  "flotilla kv put photo - < photo.jpg\n"
                  "flotilla kv put -n app session/7 ada --ttl 10s\n"
                  "flotilla kv put --hex 00ff 0102\n",
      .options = put_options,
      .least = 2,
      .most = 2,
      .connects = true,
      .has_namespace = true,
      .run = run_put },
    { .name = "kv get",
      .arguments = "KEY",
      .summary = "read a key; a miss exits with 1",
      .detail =
          "Tables show non-printable bytes as \\xNN. -o raw writes exactly the value, without a newline. Raw and versioned\n"
          "keys (--cas) are separate key spaces, except in the mode txn.\n" AT_DETAIL,
      .examples = "flotilla kv get k1\n"
                  "flotilla kv get photo -o raw > photo.jpg\n"
                  "flotilla kv get counter --cas\n"
                  "flotilla kv get -n app alice --at -30s\n",
      .options = get_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_get },
    { .name = "kv delete",
      .arguments = "[KEY]",
      .summary = "delete a key, or a range of keys",
      .detail =
          "Deleting a raw key that does not exist is no error; for a versioned key it exits with 1. The versions of a deleted\n"
          "key continue when it is created again. A range is deleted in batches, not at once: keys that are written meanwhile\n"
          "may remain. After an error or Ctrl-C, run the command again. A range that has versioned keys needs --raw,\n"
          "--cas or both. Without an option, it exits with 1 if a versioned key has the name KEY.\n",
      .examples = "flotilla kv delete k1\n"
                  "flotilla kv delete counter --cas\n"
                  "flotilla kv delete counter --cas --expect 3\n"
                  "flotilla kv delete --prefix session/\n",
      .options = delete_options,
      .least = 0,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_delete },
    { .name = "kv cas",
      .arguments = "KEY --expect N VALUE|-",
      .summary = "compare and swap a versioned key; a conflict exits with 1",
      .detail =
          "Writes the value if the key has version N, and shows the new version. With --expect 0 the key must be absent. A\n"
          "conflict names the current version.\n",
      .examples = "flotilla kv cas counter --expect 0 one\n"
                  "flotilla kv cas counter --expect 1 two\n"
                  "flotilla kv cas config --expect 7 - < config.json\n",
      .options = cas_options,
      .least = 2,
      .most = 2,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_cas },
    { .name = "kv ttl",
      .arguments = "KEY",
      .summary = "show the time that a key has left; a miss exits with 1",
      .detail =
          "Prints seconds, or the word never; -o raw prints milliseconds. A key with a lease has the time of its lease.\n",
      .examples = "flotilla kv ttl -n app session/7\n",
      .options = ttl_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_ttl },
    { .name = "kv expire",
      .arguments = "KEY",
      .summary = "set, shorten or remove a key's expiry; a miss exits with 1",
      .detail =
          "The value stays, and the key gets a new version. So this ends a lease or lock: extend these with lease renew.\n",
      .examples = "flotilla kv expire -n app session/7 --ttl 5s\n"
                  "flotilla kv expire -n app session/7 --never\n",
      .options = expire_options,
      .least = 1,
      .most = 1,
      .connects = true,
      .has_namespace = true,
      .run = run_expire },
    { .name = "kv scan",
      .arguments = "",
      .summary = "list keys in their order",
      .columns = "key value version", /* print_rows() chooses their order */
      .detail =
          "Tables cut values after 80 bytes; the other formats are exact. Each page shows one moment; only in a snapshot\n"
          "the whole scan does. Versioned keys show their versions; in raw output only with --cas.\n" AT_DETAIL,
      .examples = "flotilla kv scan --from a --to b --limit 100 -o json\n"
                  "flotilla kv scan --prefix user/ --keys-only\n"
                  "flotilla kv scan --prefix event/ --reverse --limit 10\n"
                  "flotilla kv scan -n shop --parts --prefix \"('orders', 42)\"\n"
                  "flotilla kv scan --cas --limit 0\n"
                  "flotilla kv scan -n app --prefix account/ --at now --limit 0\n",
      .options = scan_options,
      .least = 0,
      .most = 0,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_scan },
    { .name = "kv history",
      .arguments = "KEY",
      .summary = "list the changes of a key, the newest first",
      .detail =
          "The namespace needs --history. The list has every change within that time, and the last one before it if that\n"
          "left a value. kv get --at with the stamp of a change reads the key as it was then.\n",
      .examples = "flotilla kv history -n app alice\n"
                  "flotilla kv history -n app alice --limit 0 -o json\n",
      .options = history_options,
      .least = 1,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_history },
    { 0 },
};
