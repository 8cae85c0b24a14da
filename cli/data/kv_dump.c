/* flotilla kv dump: writes all rows of a namespace to standard output (format: jsonl.h). */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mode.h"
#include "cli.h"
#include "jsonl.h"
#include "progress.h"

enum { FLUSH_BYTES = 64 << 10 };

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

/* Writes the rows of a scan to standard output. Returns the exit code. */
static int dump_rows(struct cli *cli, struct flotilla_scan *scan, bool cas)
{
    struct flotilla_error error = { 0 };
    struct flotilla_row row;
    struct buf out = { 0 };
    struct jsonl_guess guess = { 0 };
    struct progress progress;
    uint64_t rows = 0, bytes = 0;
    int code = CLI_OK;
    volatile sig_atomic_t *interrupted = cli->catch_interrupts(/* and_sigterm */ false);
    progress_begin(&progress, cli->err, /* total */ 0);
    while (code == CLI_OK && !*interrupted && flotilla_scan_next(scan, &row, &error)) {
        size_t before = out.len;
        if (jsonl_write(bytes_from(row.key.data, row.key.len),
                        bytes_from(row.value.data, row.value.len), cas, row.version,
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

static void warn_of_lost_expiry(struct cli *cli)
{
    struct flotilla_namespace *all = NULL;
    size_t count = 0;
    if (cli->ns == FLOTILLA_NAMESPACE ||
        flotilla_namespace_list(cli->db, &all, &count, NULL) != FLOTILLA_OK)
        return;
    for (size_t i = 0; i < count; i++)
        if (all[i].id == cli->ns && mode_parse(BYTES(all[i].mode)).kind == MODE_TXN)
            fputs("flotilla kv dump: warning: a dump has no times to live and no leases, so such "
                  "keys and locks become permanent when it is loaded; flotilla backup keeps both\n",
                  cli->err);
    flotilla_free(all);
}

static int run_dump(struct cli *cli, int argc, char **argv)
{
    (void)argc, (void)argv;
    const char *from = cli_given(cli, "from"), *to = cli_given(cli, "to");
    if (to != NULL && to[0] == '\0')
        return cli_usage(cli, "--to is empty; leave it out to dump to the last key");
    bool cas = cli_given(cli, "cas") != NULL;
    int code = cli_namespace(cli);
    if (code != CLI_OK)
        return code;
    warn_of_lost_expiry(cli);
    struct flotilla_range range = { .start = from != NULL ? FLOTILLA_TEXT(from) : FLOTILLA_NONE,
                                    .end = to != NULL ? FLOTILLA_TEXT(to) : FLOTILLA_NONE };
    struct flotilla_scan *scan;
    struct flotilla_error error;
    if ((cas ? flotilla_cas_scan : flotilla_scan)(cli->db, cli->ns, &range, &scan, &error) !=
        FLOTILLA_OK)
        return cli_error(cli, &error);
    code = dump_rows(cli, scan, cas);
    flotilla_scan_close(scan);
    return code;
}

static const struct cli_option dump_options[] = {
    { "cas", 0, NULL, "dump the versioned keys instead of the raw ones" },
    { "from", 0, "KEY", "the first key" },
    { "to", 0, "KEY", "stop before this key" },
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
          "It has no times to live and no leases, so such keys and locks become permanent: a backup keeps both.\n",
      .examples = "flotilla kv dump > all.jsonl\n"
                  "(flotilla kv dump; flotilla kv dump --cas) > everything.jsonl\n",
      .options = dump_options,
      .connects = true,
      .has_namespace = true,
      .run = run_dump },
    { 0 },
};
