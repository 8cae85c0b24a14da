/* flotilla watch: prints the changes of keys as they happen. */
#include <errno.h>
#include <inttypes.h>

#include "base/must.h"
#include "flotilla/watch.h"
#include "show.h"

enum { SLICE_MS = 100 }; /* Ctrl-C is noticed within this time */

struct watching {
    struct cli *cli;
    struct flotilla_watch *watch;
    enum cli_coding coding;
    uint64_t left;   /* events until the command ends */
    bool catches_up; /* the last event was part of a catch-up */
};

static const char *const kind_names[] = { [FLOTILLA_EVENT_PUT] = "put",
                                          [FLOTILLA_EVENT_DELETE] = "delete",
                                          [FLOTILLA_EVENT_EXPIRE] = "expire" };

static void append_column(const struct watching *w, struct flotilla_bytes b, struct buf *line)
{
    must_append(line, BYTES("\t"));
    if (w->cli->format == CLI_RAW && w->coding == CLI_TEXT)
        must_append(line, bytes_from(b.data, b.len));
    else
        text_encode(bytes_from(b.data, b.len), w->coding, line);
}

static void append_object(const struct watching *w, const struct flotilla_event *e,
                          struct buf *line)
{
    struct value *v = value_new(VALUE_MAP);
    value_set_text(v, "kind", kind_names[e->kind]);
    value_put_bytes(value_set(v, "key"), bytes_from(e->key.data, e->key.len));
    if (e->kind == FLOTILLA_EVENT_PUT)
        value_put_bytes(value_set(v, "value"), bytes_from(e->value.data, e->value.len));
    if (e->has_previous)
        value_put_bytes(value_set(v, "previous"), bytes_from(e->previous.data, e->previous.len));
    value_set_u64(v, "version", e->version);
    value_set_u64(v, "stamp", e->stamp);
    value_set_bool(v, "catch_up", e->catch_up);
    value_set_u64(v, "mark", flotilla_watch_mark(w->watch));
    if (w->cli->format == CLI_JSON)
        must(value_to_json(v, /* pretty */ false, line));
    else
        show_lua(v, line);
    value_free(v);
}

/* False: standard output has failed. */
static bool print_event(struct watching *w, const struct flotilla_event *e)
{
    struct buf line = { 0 };
    if (e->catch_up && !w->catches_up)
        cli_warn(w->cli, "catching up: changes may be missing, each changed key follows in its "
                         "newest state");
    w->catches_up = e->catch_up;
    if (w->cli->format == CLI_JSON || w->cli->format == CLI_LUA) {
        append_object(w, e, &line);
    } else {
        must_append(&line, BYTES(kind_names[e->kind]));
        append_column(w, e->key, &line);
        if (e->kind == FLOTILLA_EVENT_PUT || e->has_previous)
            append_column(w, e->value, &line);
        if (e->has_previous)
            append_column(w, e->previous, &line);
    }
    must_append(&line, BYTES("\n"));
    bool ok = fwrite(line.data, 1, line.len, w->cli->out) == line.len && fflush(w->cli->out) == 0;
    buf_free(&line);
    return ok;
}

/* Prints events until the command ends. Returns the exit code. */
static int follow(struct watching *w)
{
    struct cli *cli = w->cli;
    struct flotilla_event event;
    struct flotilla_error error;
    volatile sig_atomic_t *interrupted = cli->catch_interrupts(/* and_sigterm */ true);
    cli_warn(cli, "watching from mark %" PRIu64, flotilla_watch_mark(w->watch));
    while (w->left > 0 && !*interrupted) {
        if (flotilla_watch_next(w->watch, SLICE_MS, &event, &error)) {
            if (!print_event(w, &event))
                return *interrupted ? CLI_INTERRUPTED
                                    : cli_fail(cli, CLI_FAILED, "could not write an event: %s",
                                               strerror(errno));
            w->left--;
        } else if (flotilla_error_class(error.code) == FLOTILLA_CLASS_FINAL &&
                   error.code != FLOTILLA_DEADLINE_EXCEEDED) {
            return cli_error(cli, &error);
        } else if (error.code != FLOTILLA_OK) {
            cli_warn(cli, "%s; trying again", error.message);
        }
    }
    cli_warn(cli, "continue with --mark %" PRIu64, flotilla_watch_mark(w->watch));
    return w->left > 0 ? CLI_INTERRUPTED : CLI_OK;
}

static int open_watch(struct watching *w, struct flotilla_bytes prefix, uint64_t mark)
{
    struct cli *cli = w->cli;
    struct flotilla_range range = { 0 };
    struct flotilla_error error;
    uint8_t end[FLOTILLA_KEY_MAX];
    unsigned flags = (cli_given(cli, "key") != NULL ? FLOTILLA_WATCH_KEY : 0u) |
                     (cli_given(cli, "previous") != NULL ? FLOTILLA_WATCH_PREVIOUS : 0u) |
                     (cli_given(cli, "every-change") != NULL ? FLOTILLA_WATCH_EVERY_CHANGE : 0u);
    if (flotilla_range_prefix(&range, prefix, end) != FLOTILLA_OK)
        return cli_usage(cli, "the prefix is too long: at most %d bytes", FLOTILLA_KEY_MAX);
    if (prefix.len == 0 && (flags & FLOTILLA_WATCH_KEY))
        return cli_usage(cli, "--key needs a key");
    int code = cli_namespace(cli);
    if (code == CLI_OK && flotilla_watch_open(cli->db, cli->ns, &range, mark, flags, &w->watch,
                                              &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    return code;
}

static int run_watch(struct cli *cli, int argc, char **argv)
{
    struct watching w = { .cli = cli, .left = UINT64_MAX };
    struct buf prefix = { 0 };
    const char *count = cli_given(cli, "count"), *mark_text = cli_given(cli, "mark");
    uint64_t mark = 0;
    int code = CLI_USAGE;
    if ((count == NULL || cli_number(cli, "--count", count, UINT64_MAX, &w.left, &code)) &&
        (mark_text == NULL || cli_number(cli, "--mark", mark_text, UINT64_MAX, &mark, &code)) &&
        text_coding(cli, &w.coding) &&
        text_parse_key(cli, "the prefix", argc > 0 ? argv[0] : "", w.coding, &prefix))
        code = open_watch(&w, flotilla_bytes(prefix.data, prefix.len), mark);
    buf_free(&prefix);
    if (w.watch != NULL)
        code = follow(&w);
    flotilla_watch_close(w.watch);
    return code;
}

static const struct cli_option options[] = {
    { "key", 0, NULL, "watch only the key PREFIX" },
    { "mark", 0, "MARK", "begin after this mark, or stamp of a write (default: now)" },
    { "count", 0, "N", "end after N events" },
    { "previous", 0, NULL, "also print the previous value" },
    { "every-change", 0, NULL, "fail if changes were missed, instead of catching up" },
    PARTS_OPTION,
    { "hex", 0, NULL, "keys and values are hexadecimal" },
    { "base64", 0, NULL, "keys and values are base64" },
    { 0 },
};

const struct cli_command cli_watch_commands[] = {
    { .name = "watch",
      .arguments = "[PREFIX]",
      .summary = "print the changes of keys as they happen",
      .detail =
          "Needs a namespace of the mode txn. Each line has put, delete or expire, the key and the\n"
          "value, separated by tabs. With -o json each line is an object, with a mark to continue\n"
          "from. Runs until Ctrl-C, also through outages of the cluster.\n",
      .examples = "flotilla watch -n app config/\n"
                  "flotilla watch -n app --key leader --count 1\n"
                  "flotilla watch -n app jobs/ -o json\n",
      .options = options,
      .most = 1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_watch },
    { 0 },
};
