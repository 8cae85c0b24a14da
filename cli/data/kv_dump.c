/* flotilla kv dump: writes all rows of a namespace to standard output (format: jsonl.h). */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "admin.h"
#include "at.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "client/call.h"
#include "flotilla/snapshot.h"
#include "indexed.h"
#include "jsonl.h"
#include "kv_range.h"
#include "progress.h"

enum { FLUSH_BYTES = 64 << 10, LEASE_HOPS_MAX = 1000 };
enum { RETRY_MS = 10000, PAUSE_MS = 100 }; /* for a page of timers, unless --timeout is given */

static_assert((int)FLUSH_BYTES <= (int)JSONL_FIRST_BYTES,
              "a load sees the lines of the first flush");

/* The last lease that was read. Neighbouring keys often share one. */
struct lease {
    struct buf key;
    uint64_t expires_ms;
};

struct dump {
    struct cli *cli;
    const struct flotilla_range *range;
    uint64_t snapshot; /* 0: none */
    struct lease lease;
    struct buf out; /* lines that are not written yet */
    uint64_t rows, written_bytes;
    struct flotilla_error error; /* of the last scan */
    int code;                    /* of any other error, which was printed */
    struct progress progress;
    volatile sig_atomic_t *interrupted;
};

static void flush_out(struct dump *d)
{
    FILE *out = d->cli->out;
    if (d->written_bytes == 0 && jsonl_needs_mark(buf_bytes(&d->out)))
        fputc('\n', out);
    if (d->out.len > 0 && fwrite(d->out.data, 1, d->out.len, out) != d->out.len)
        d->code = cli_fail(d->cli, CLI_FAILED, "could not write the dump: %s", strerror(errno));
    d->written_bytes += d->out.len;
    buf_clear(&d->out);
    progress_update(&d->progress, d->written_bytes, d->rows);
}

/* Begins a scan whose rows have their expiry. Returns NULL after an error. */
static struct flotilla_scan *scan_items(struct dump *d, const struct flotilla_range *range)
{
    struct flotilla_scan *scan = NULL;
    (void)(d->snapshot != 0 ? flotilla_snapshot_scan(d->cli->db, d->cli->ns, d->snapshot, range,
                                                     /* reverse */ false, &scan, &d->error)
                            : flotilla_scan_items(d->cli->db, d->cli->ns, range, &scan, &d->error));
    return scan;
}

/* A lease does not outlast a dump, because its version changes. So its keys get its expiry, which this function puts
 * into d->lease. A lease may have a lease. If one has ended, its keys are about to go, and count as expired. */
static void read_lease(struct dump *d, struct bytes lease)
{
    uint8_t key[KEYS_LEN_MAX], after[KEYS_LEN_MAX];
    if (bytes_equal(buf_bytes(&d->lease.key), lease))
        return;
    buf_clear(&d->lease.key);
    must_append(&d->lease.key, lease);
    d->lease.expires_ms = d->snapshot != 0 ? hlc_physical(d->snapshot) : 1;
    for (int hops = 0; lease.len > 0 && lease.len <= sizeof key && hops < LEASE_HOPS_MAX; hops++) {
        struct flotilla_item row = { 0 };
        struct bytes end = keys_after(lease, after);
        struct flotilla_scan *scan =
            scan_items(d, &(struct flotilla_range){ .start = flotilla_bytes(lease.data, lease.len),
                                                    .end = flotilla_bytes(end.data, end.len) });
        if (scan != NULL && flotilla_scan_next_item(scan, &row, &d->error) && row.lease.len == 0)
            d->lease.expires_ms = hlc_physical(row.expires);
        lease = bytes_from(key, row.lease.len);
        if (lease.len > 0 && lease.len <= sizeof key)
            memcpy(key, row.lease.data, lease.len);
        flotilla_scan_close(scan);
    }
    if (d->error.code == FLOTILLA_PERMISSION_DENIED)
        d->code = cli_fail(d->cli, CLI_FAILED,
                           "the lease of a key cannot be read: %s\n--no-expiry dumps all keys as "
                           "permanent ones",
                           d->error.message);
}

static bool goes_on(const struct dump *d)
{
    return d->code == CLI_OK && d->error.code == FLOTILLA_OK && !*d->interrupted;
}

/* Writes the rows of a scan, and closes it. NULL: it could not be begun. */
static void dump_rows(struct dump *d, struct flotilla_scan *scan, bool with_versions)
{
    struct flotilla_item row;
    bool keeps_expiry = cli_given(d->cli, "no-expiry") == NULL;
    while (goes_on(d) && flotilla_scan_next_item(scan, &row, &d->error)) {
        uint64_t expires_ms = keeps_expiry ? hlc_physical(row.expires) : 0;
        if (keeps_expiry && row.lease.len > 0) {
            read_lease(d, bytes_from(row.lease.data, row.lease.len));
            if (!goes_on(d))
                break;
            expires_ms = d->lease.expires_ms;
        }
        /* the last line stays in the buffer until it is known whether another one follows */
        if (d->rows == 1)
            must(jsonl_add_edge(JSONL_BEGIN, &d->out));
        if (d->out.len >= FLUSH_BYTES)
            flush_out(d);
        must(jsonl_write(bytes_from(row.key.data, row.key.len),
                         bytes_from(row.value.data, row.value.len), with_versions, row.version,
                         &d->out));
        must(jsonl_add_expiry(expires_ms, &d->out));
        d->rows++;
    }
    flotilla_scan_close(scan);
}

/* Returns true, and forgets the error, if the last request has failed with this code. */
static bool forgive(struct dump *d, int code)
{
    bool is_it = d->error.code == code;
    if (is_it)
        d->error.code = FLOTILLA_OK;
    return is_it;
}

static void refuse_pending(struct dump *d, const char *what)
{
    d->code =
        cli_fail(d->cli, CLI_FAILED,
                 "the app has %s, which a dump cannot hold: see flotilla app timers -n %s\n"
                 "copy them with flotilla backup create, or dump only the keys with --no-timers",
                 what, d->cli->namespace_name);
}

/* Returns true for a procedure of the app. Those that are built in begin with a dot. */
static bool is_of_app(struct bytes procedure)
{
    return !bytes_starts_with(procedure, BYTES("."));
}

/* Returns a page of the verb app.timers; NULL after an error. The library repeats no verb by itself. */
static struct value *list_timers(struct dump *d, const struct value *arguments,
                                 struct flotilla_error *error)
{
    uint64_t failed_at = 0, limit_ms = d->cli->timeout_ms != 0 ? d->cli->timeout_ms : RETRY_MS;
    for (;;) {
        error->code = FLOTILLA_OK;
        struct value *page = admin_ask(d->cli, "app.timers", arguments, error);
        failed_at = failed_at != 0 ? failed_at : progress_now();
        if (page != NULL || !admin_is_temporary(error) || !goes_on(d) ||
            progress_now() - failed_at >= limit_ms)
            return page;
        nanosleep(&(struct timespec){ .tv_nsec = PAUSE_MS * 1000000L }, NULL);
    }
}

/* Fails if the range has timers, which would not run in a copy, or if that stays unknown. A user who may not see timers
 * gets all that they may read. */
static void refuse_timers(struct dump *d)
{
    struct value arguments = { 0 }, *page = NULL;
    struct flotilla_error error = { 0 };
    value_put_map(&arguments);
    value_set_text(&arguments, "namespace", d->cli->namespace_name);
    if (d->range->start.len > 0)
        value_put_bytes(value_set(&arguments, "from"),
                        bytes_from(d->range->start.data, d->range->start.len));
    if (d->range->end.len > 0)
        value_put_bytes(value_set(&arguments, "to"),
                        bytes_from(d->range->end.data, d->range->end.len));
    for (bool has_more = true;
         has_more && goes_on(d) && (page = list_timers(d, &arguments, &error)) != NULL;
         value_free(page)) {
        const struct value *next = value_get(page, "next"), *list = value_get(page, "timers");
        if ((has_more = next != NULL && next->kind == VALUE_BYTES))
            value_put_copy(value_set(&arguments, "from"), next);
        for (size_t i = 0; list != NULL && list->kind == VALUE_LIST && i < list->count; i++)
            if (goes_on(d) && is_of_app(value_get_bytes(&list->items[i], "procedure", BYTES(""))))
                refuse_pending(d, "timers");
    }
    if (admin_failed_with(&error, FLOTILLA_PERMISSION_DENIED))
        cli_warn(d->cli,
                 "if an app has timers here, the dump lacks them; you may not list them: %s",
                 error.message);
    else if (error.code != FLOTILLA_OK && goes_on(d))
        d->code = cli_fail(d->cli, CLI_FAILED,
                           "an app may have timers here, which a dump cannot hold, and they cannot "
                           "be listed: %s\ntry again, or dump only the keys with --no-timers",
                           error.message);
    value_put_nil(&arguments);
}

static struct bytes text_field(struct flotilla_bytes record, const char *name)
{
    struct msgpack_token text;
    struct bytes field = indexed_find_field(bytes_from(record.data, record.len), name);
    return msgpack_next(&field, &text) && text.kind == MSGPACK_STR ? text.bytes : BYTES("");
}

/* Fails if the namespace has unfinished jobs. Their records (lua/app/jobs/record.lua) are keys, so whoever can dump the
 * namespace can read them. The build of an index does not count, because a push begins it again. */
static void refuse_jobs(struct dump *d)
{
    static const char prefix[] = "\xB0.jobs\x00\x01";
    struct flotilla_range range = { 0 };
    struct flotilla_item row;
    uint8_t end[FLOTILLA_KEY_MAX];
    (void)flotilla_range_prefix(&range, flotilla_bytes(prefix, sizeof prefix - 1), end);
    struct flotilla_scan *scan = scan_items(d, &range);
    while (goes_on(d) && flotilla_scan_next_item(scan, &row, &d->error)) {
        struct bytes each = text_field(row.value, "each");
        if (each.len > 0 && !bytes_equal(each, BYTES(".index_key")) &&
            !bytes_equal(text_field(row.value, "state"), BYTES("done")))
            refuse_pending(d, "unfinished jobs");
    }
    flotilla_scan_close(scan);
}

static void dump_key_spaces(struct dump *d)
{
    struct cli *cli = d->cli;
    struct flotilla_scan *raws = NULL, *versioned = NULL;
    bool raw = cli_given(cli, "raw") != NULL, cas = cli_given(cli, "cas") != NULL, has_two;
    if (kv_has_two_key_spaces(cli, *d->range, &has_two, &d->error) != FLOTILLA_OK)
        return;
    if (!has_two) {
        if (cli_given(cli, "no-timers") == NULL) {
            refuse_timers(d);
            if (goes_on(d) && d->range->start.len + d->range->end.len == 0)
                refuse_jobs(d);
        }
        if (goes_on(d) && d->snapshot == 0 && cli_given(cli, "no-snapshot") == NULL) {
            (void)flotilla_snapshot(cli->db, cli->ns, 0, 0, &d->snapshot, &d->error);
            forgive(d, FLOTILLA_NO_HISTORY);
        }
        if (goes_on(d))
            dump_rows(d, scan_items(d, d->range), cas);
        return;
    }
    if (raw || !cas) {
        (void)flotilla_scan(cli->db, cli->ns, d->range, &raws, &d->error);
        dump_rows(d, raws, /* with_versions */ false);
    }
    if ((cas || !raw) && goes_on(d)) {
        (void)flotilla_cas_scan(cli->db, cli->ns, d->range, &versioned, &d->error);
        dump_rows(d, versioned, /* with_versions */ true);
        if (!cas)
            forgive(d, FLOTILLA_MODE_MISMATCH); /* an eventual namespace has no versioned keys */
    }
}

/* Marks the last line, so that a load can tell whether the dump is whole. */
static void end_lines(struct dump *d)
{
    if (d->rows == 0 && goes_on(d))
        fputc('\n', d->cli->out);
    else if (d->rows > 1 && goes_on(d))
        must(jsonl_add_edge(JSONL_END, &d->out));
    else if (d->rows == 1 && !goes_on(d))
        must(jsonl_add_edge(JSONL_BEGIN, &d->out));
}

static int dump_range(struct cli *cli, const struct flotilla_range *range)
{
    struct dump d = { .cli = cli, .range = range };
    if ((d.code = at_snapshot(cli, &d.snapshot)) != CLI_OK)
        return d.code;
    d.interrupted = cli->catch_interrupts(/* and_sigterm */ false);
    progress_begin(&d.progress, cli->err, /* total */ 0);
    dump_key_spaces(&d);
    end_lines(&d);
    if (!ferror(cli->out))
        flush_out(&d);
    uint64_t ms = progress_end(&d.progress);
    buf_free(&d.out);
    buf_free(&d.lease.key);
    if (d.code == CLI_OK && *d.interrupted)
        return cli_fail(cli, CLI_INTERRUPTED,
                        "interrupted: %" PRIu64 " rows were written, the dump is incomplete",
                        d.rows);
    if (d.code == CLI_OK && d.error.code != FLOTILLA_OK) {
        d.code = cli_error(cli, &d.error);
        cli_warn(cli, "%" PRIu64 " rows were written, the dump is incomplete%s", d.rows,
                 d.error.code == FLOTILLA_SNAPSHOT_EXPIRED
                     ? "; with --no-snapshot it may take longer than the history is kept"
                     : "");
    }
    if (d.progress.shown && d.code == CLI_OK)
        cli_warn(cli, "%" PRIu64 " rows in %.1f s", d.rows, (double)ms / 1000);
    return d.code;
}

static int run_dump(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    const char *to = cli_given(cli, "to");
    if (to != NULL && to[0] == '\0')
        return cli_usage(cli, "--to is empty; leave it out to dump to the last key");
    if (cli_given(cli, "at") != NULL && cli_given(cli, "no-snapshot") != NULL)
        return cli_usage(cli, "give either --at or --no-snapshot");
    if (cli_given(cli, "expiry") != NULL && cli_given(cli, "no-expiry") != NULL)
        return cli_usage(cli, "give either --expiry or --no-expiry");
    struct kv_range r = { .may_be_swapped = true };
    int code = kv_range_read(cli, &r);
    if (code == CLI_OK)
        code = dump_range(cli, &r.range);
    kv_range_free(&r);
    return code;
}

static const struct cli_option dump_options[] = {
    { "cas", 0, NULL, "only the versioned keys" },
    { "raw", 0, NULL, "only the raw keys" },
    { "from", 0, "KEY", "the first key" },
    { "to", 0, "KEY", "stop before this key" },
    { "prefix", 0, "PREFIX", "only keys that begin with this" },
    { "expiry", 0, NULL, "keep the expiry of keys (the default)" },
    { "no-expiry", 0, NULL, "leave it out: a load makes all keys permanent" },
    { "no-snapshot", 0, NULL,
      "read each page at its own moment, for a dump that outlasts the history" },
    { "no-timers", 0, NULL,
      "dump the keys although an app has timers or jobs, which a dump cannot hold" },
    AT_OPTION,
    PARTS_OPTION,
    { 0 },
};

const struct cli_command cli_kv_dump_commands[] = {
    { .name = "kv dump",
      .arguments = "",
      .summary = "write all rows to standard output",
      .detail =
          "Writes one line of JSON per key, the raw keys and then the versioned ones, each in key order:\n"
          "  {\"key\":\"azE=\",\"value\":\"djE=\"}                raw, both in base64\n"
          "  {\"key\":\"azE=\",\"value\":\"djE=\",\"version\":3}    versioned\n"
          "A dump that was loaded into an empty namespace dumps again as the same rows, with new versions.\n"
          "A key that expires has \"expires_ms\", the time since 1970. A key with a lease gets the expiry of its lease.\n"
          "The first and last of several rows have the field \"dump\", by which a load notices that it was cut short.\n"
          "In a namespace with --history all rows are of one moment; in others each page is.\n",
      .examples = "flotilla kv dump > all.jsonl\n"
                  "flotilla kv dump --prefix user/ > users.jsonl\n"
                  "flotilla kv dump -n app --at -5m > earlier.jsonl\n",
      .options = dump_options,
      .connects = true,
      .has_namespace = true,
      .run = run_dump },
    { 0 },
};
