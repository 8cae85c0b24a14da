/* flotilla kv dump: writes all rows of a namespace to standard output (format: jsonl.h). */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "at.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "client/call.h"
#include "expiry.h"
#include "flotilla/snapshot.h"
#include "jsonl.h"
#include "kv_range.h"
#include "progress.h"

enum { FLUSH_BYTES = 64 << 10, LEASE_HOPS_MAX = 1000 };

/* Writes `out` to standard output, and empties it. False: an error was printed, and `*code` is the exit code. */
static bool flush_out(struct cli *cli, struct buf *out, int *code)
{
    if (out->len > 0 && fwrite(out->data, 1, out->len, cli->out) != out->len) {
        *code = cli_fail(cli, CLI_FAILED, "could not write the dump: %s", strerror(errno));
        return false;
    }
    buf_clear(out);
    return true;
}

/* The last lease that was read. Neighbouring keys often share one. */
struct lease {
    struct buf key;
    uint64_t expires_ms;
    uint64_t clock_ms; /* the cluster's time minus progress_now(); 0: not known yet */
    bool has_warned;
};

/* A lease may have a lease. If one has ended, its keys are about to go: they expire at the snapshot. */
static int expiry_at(struct cli *cli, uint64_t snapshot, struct bytes lease, uint64_t *ms,
                     struct flotilla_error *error)
{
    uint8_t key[KEYS_LEN_MAX], after[KEYS_LEN_MAX];
    *ms = hlc_physical(snapshot);
    for (int hops = 0; lease.len > 0 && lease.len <= sizeof key && hops < LEASE_HOPS_MAX; hops++) {
        struct flotilla_scan *scan;
        struct flotilla_item row = { 0 };
        struct bytes end = keys_after(lease, after);
        struct flotilla_range range = { .start = flotilla_bytes(lease.data, lease.len),
                                        .end = flotilla_bytes(end.data, end.len) };
        if (flotilla_snapshot_scan(cli->db, cli->ns, snapshot, &range, /* reverse */ false, &scan,
                                   error) != FLOTILLA_OK)
            break;
        if (flotilla_scan_next_item(scan, &row, error) && row.lease.len == 0)
            *ms = hlc_physical(row.expires);
        lease = bytes_from(key, row.lease.len);
        if (lease.len > 0 && lease.len <= sizeof key)
            memcpy(key, row.lease.data, lease.len);
        flotilla_scan_close(scan);
    }
    return error->code;
}

/* A lease does not outlast a dump, because its version changes. So its keys get its expiry: that in the snapshot, or
 * else the present one. */
static int read_lease(struct cli *cli, uint64_t snapshot, struct flotilla_bytes key,
                      struct lease *l)
{
    struct flotilla_error error = { 0 };
    uint64_t ms = FLOTILLA_TTL_NEVER;
    if (bytes_equal(buf_bytes(&l->key), bytes_from(key.data, key.len)))
        return CLI_OK;
    buf_clear(&l->key);
    must_append(&l->key, bytes_from(key.data, key.len));
    int code = snapshot == 0 && l->clock_ms == 0 ? expiry_clock(cli, &l->clock_ms) : CLI_OK;
    if (code != CLI_OK)
        return code;
    int rc = snapshot != 0 ? expiry_at(cli, snapshot, buf_bytes(&l->key), &l->expires_ms, &error)
                           : flotilla_ttl(cli->db, cli->ns, key, &ms, &error);
    if (rc != FLOTILLA_OK && rc != FLOTILLA_PERMISSION_DENIED)
        return cli_error(cli, &error);
    if (rc != FLOTILLA_OK && !l->has_warned)
        cli_warn(cli, "keys whose lease cannot be read are dumped without an expiry: %s",
                 error.message);
    l->has_warned = l->has_warned || rc != FLOTILLA_OK;
    if (snapshot == 0 || rc != FLOTILLA_OK)
        l->expires_ms = ms != FLOTILLA_TTL_NEVER ? l->clock_ms + progress_now() + ms : 0;
    return CLI_OK;
}

/* Writes the rows of a scan to standard output. Returns the exit code. */
static int dump_rows(struct cli *cli, struct flotilla_scan *scan, uint64_t snapshot, bool cas)
{
    struct flotilla_error error = { 0 };
    struct flotilla_item row;
    struct lease lease = { 0 };
    struct buf out = { 0 };
    struct jsonl_guess guess = { 0 };
    struct progress progress;
    uint64_t rows = 0, bytes = 0;
    int code = CLI_OK;
    bool keeps_expiry = snapshot != 0 || cli_given(cli, "expiry") != NULL;
    volatile sig_atomic_t *interrupted = cli->catch_interrupts(/* and_sigterm */ false);
    progress_begin(&progress, cli->err, /* total */ 0);
    while (code == CLI_OK && !*interrupted && flotilla_scan_next_item(scan, &row, &error)) {
        size_t before = out.len;
        if (!keeps_expiry && (row.expires != 0 || row.lease.len > 0)) {
            if (!lease.has_warned)
                cli_warn(cli, "keys with a time to live or a lease become permanent when this dump "
                              "is loaded: --expiry keeps their expiry");
            lease.has_warned = true;
            row.expires = row.lease.len = 0;
        }
        if (row.lease.len > 0 && (code = read_lease(cli, snapshot, row.lease, &lease)) != CLI_OK)
            break;
        if (jsonl_write(bytes_from(row.key.data, row.key.len),
                        bytes_from(row.value.data, row.value.len), cas, row.version,
                        &out) != ERR_OK ||
            jsonl_add_expiry(row.lease.len > 0 ? lease.expires_ms : hlc_physical(row.expires),
                             &out) != ERR_OK ||
            jsonl_mark(&guess, &out, before) != ERR_OK)
            code = cli_fail(cli, CLI_FAILED, "out of memory");
        rows++;
        bytes += out.len - before;
        if (out.len >= FLUSH_BYTES && flush_out(cli, &out, &code))
            progress_update(&progress, bytes, rows);
    }
    if (code == CLI_OK)
        flush_out(cli, &out, &code);
    uint64_t ms = progress_end(&progress);
    buf_free(&out);
    buf_free(&lease.key);
    jsonl_guess_free(&guess);
    if (code == CLI_OK && *interrupted)
        return cli_fail(cli, CLI_INTERRUPTED,
                        "interrupted: %" PRIu64 " rows were written, the dump is incomplete", rows);
    if (code == CLI_OK && error.code != FLOTILLA_OK) {
        code = cli_error(cli, &error);
        fprintf(cli->err,
                "flotilla kv dump: %" PRIu64 " rows were written, the dump is incomplete\n", rows);
    }
    if (progress.shown && code == CLI_OK)
        fprintf(cli->err, "flotilla kv dump: %" PRIu64 " rows in %.1f s\n", rows,
                (double)ms / 1000);
    return code;
}

static int dump_range(struct cli *cli, const struct flotilla_range *range)
{
    bool cas = cli_given(cli, "cas") != NULL;
    int code;
    struct flotilla_scan *scan;
    struct flotilla_error error;
    uint64_t snapshot;
    bool is_txn;
    if ((code = at_snapshot(cli, /* or_later */ false, &snapshot)) != CLI_OK)
        return code;
    int rc = cli_has_mode(cli, "txn", &is_txn, &error);
    /* other regions, and eventual namespaces, work without region 1 */
    if (cli_is_outage(rc) && cli_given(cli, "expiry") == NULL) {
        fputs("flotilla kv dump: warning: region 1 does not tell the namespace's mode; if that is "
              "txn, this dump lacks the expiry of its keys\n",
              cli->err);
        rc = FLOTILLA_OK;
    }
    if (rc == FLOTILLA_OK)
        rc = snapshot != 0 ? flotilla_snapshot_scan(cli->db, cli->ns, snapshot, range,
                                                    /* reverse */ false, &scan, &error)
                           : (is_txn ? flotilla_scan_items
                              : cas  ? flotilla_cas_scan
                                     : flotilla_scan)(cli->db, cli->ns, range, &scan, &error);
    if (rc != FLOTILLA_OK)
        return cli_error(cli, &error);
    code = dump_rows(cli, scan, snapshot, cas);
    flotilla_scan_close(scan);
    return code;
}

static int run_dump(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    const char *to = cli_given(cli, "to");
    if (to != NULL && to[0] == '\0')
        return cli_usage(cli, "--to is empty; leave it out to dump to the last key");
    struct kv_range r = { .may_be_swapped = true };
    int code = kv_range_read(cli, &r);
    if (code == CLI_OK)
        code = dump_range(cli, &r.range);
    kv_range_free(&r);
    return code;
}

static const struct cli_option dump_options[] = {
    { "cas", 0, NULL, "dump the versioned keys instead of the raw ones" },
    { "from", 0, "KEY", "the first key" },
    { "to", 0, "KEY", "stop before this key" },
    { "prefix", 0, "PREFIX", "only keys that begin with this" },
    { "expiry", 0, NULL, "keep the expiry of keys; --at implies it. Release 0.3 cannot load that" },
    AT_OPTION,
    PARTS_OPTION,
    { 0 },
};

const struct cli_command cli_kv_dump_commands[] = {
    { .name = "kv dump",
      .arguments = "",
      .summary = "write all rows to standard output",
      .detail =
          "Writes one line of JSON per key, in key order:\n"
          "  {\"key\":\"azE=\",\"value\":\"djE=\"}                raw, both in base64\n"
          "  {\"key\":\"azE=\",\"value\":\"djE=\",\"version\":3}    versioned (--cas)\n"
          "A dump that was loaded into an empty namespace dumps again as the same bytes, except for the versions.\n"
          "With --expiry a key that expires has \"expires_ms\", the time since 1970. A key with a lease gets the expiry of its lease.\n"
          "Only with --at all rows are of one moment. That needs a namespace with --history.\n",
      .examples = "flotilla kv dump > all.jsonl\n"
                  "flotilla kv dump --prefix user/ > users.jsonl\n"
                  "flotilla kv dump -n app --at now > consistent.jsonl\n"
                  "(flotilla kv dump; flotilla kv dump --cas) > everything.jsonl\n",
      .options = dump_options,
      .connects = true,
      .has_namespace = true,
      .run = run_dump },
    { 0 },
};
