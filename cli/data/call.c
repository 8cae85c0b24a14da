/* flotilla call. */
#include <stdlib.h>

#include "base/msgpack.h"
#include "base/must.h"
#include "base/value_msgpack.h"
#include "flotilla/procedure.h"
#include "primitives.h"
#include "show.h"

enum { INTERRUPT_CHECK_MS = 200, REASON_BYTES_MAX = 1000 };

static int put_json(struct cli *cli, const char *word, struct buf *out)
{
    struct value *v = NULL;
    struct err e;
    int code = CLI_OK;
    if (value_from_json(BYTES(word), &v, &e) != ERR_OK)
        code = cli_usage(
            cli,
            "the argument \"%s\" is not JSON: %s\nwith --json, text needs quotes that the shell keeps: '\"apple\"'",
            word, e.msg);
    else if (value_msgpack_encode(v, out, &e) != ERR_OK)
        code = cli_usage(cli, "%s", e.msg);
    value_free(v);
    return code;
}

static int pack_arguments(struct cli *cli, int count, char **words, enum cli_coding coding,
                          struct buf *out)
{
    struct msgpack_writer w = { .out = out };
    int code = CLI_OK;
    msgpack_put_list(&w, (size_t)count);
    for (int i = 0; code == CLI_OK && i < count; i++) {
        struct buf text = { 0 };
        if (cli_given(cli, "json") != NULL)
            code = put_json(cli, words[i], out);
        else if (text_parse_or_read(cli, "an argument", words[i], coding, &text))
            msgpack_put_string(&w, buf_bytes(&text));
        else
            code = CLI_USAGE;
        buf_free(&text);
    }
    must(w.rc);
    return code;
}

static int print_refusal(struct cli *cli, const struct value *results)
{
    const struct value *reason = results->count > 0 ? &results->items[0] : &(struct value){ 0 };
    struct buf text = { 0 };
    if (reason->kind == VALUE_BYTES)
        text_escape(buf_bytes(&reason->bytes), REASON_BYTES_MAX, &text);
    else if (reason->kind != VALUE_NIL)
        must(value_to_json(reason, /* pretty */ false, &text));
    else
        must_append(&text, BYTES("the reason is not known"));
    cli_warn(cli, "refused: %.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
    buf_free(&text);
    return CLI_NO;
}

static int print_error(struct cli *cli, const struct flotilla_result *r)
{
    struct flotilla_error error;
    switch (r->code) {
    case FLOTILLA_NOT_FOUND: /* CLI_NO is for refusals alone */
    case FLOTILLA_MODE_MISMATCH:
        return cli_fail(cli, CLI_FAILED, "%s%s", r->message,
                        cli->namespace_given ? "" : "\n-n names the namespace of the app");
    case FLOTILLA_CALL_WAITS:
        return cli_fail(cli, CLI_STILL_WAITING, "%s; --timeout MS gives it longer", r->message);
    case FLOTILLA_RESULT_LOST:
        return cli_fail(cli, CLI_RESULT_LOST, "%s", r->message);
    }
    error.code = r->code;
    snprintf(error.message, sizeof error.message, "%s", r->message);
    return cli_error(cli, &error);
}

/* Standard output has only the results. */
static void print_trace(struct cli *cli, const struct flotilla_result *r)
{
    struct value *traces = NULL;
    struct buf json = { 0 };
    if (value_msgpack_decode(bytes_from(r->trace.data, r->trace.len), &traces, NULL) != ERR_OK ||
        traces->count != 1) {
        if (r->code == FLOTILLA_OK || r->code == FLOTILLA_CALL_REFUSED)
            cli_warn(cli, "the trace is lost: the call was repeated, and got its recorded result");
    } else if (cli->format != CLI_JSON) {
        cli_print_trace(cli, &traces->items[0]);
    } else if (value_to_json(&traces->items[0], /* pretty */ false, &json) == ERR_OK) {
        fprintf(cli->err, "%.*s\n", (int)json.len, (const char *)json.data);
    }
    buf_free(&json);
    value_free(traces);
}

struct call {
    struct cli *cli;
    volatile sig_atomic_t *interrupted;
    enum flotilla_op_kind kind;
    bool is_ending; /* after the first Ctrl-C */
    int code;       /* -1: no result yet */
};

static void print_result(void *user, const struct flotilla_result *r)
{
    struct call *c = user;
    struct value *results = NULL;
    struct err e;
    if (c->kind != FLOTILLA_OP_CALL)
        print_trace(c->cli, r);
    if (c->kind == FLOTILLA_OP_DRY_RUN && r->code == FLOTILLA_UNDETERMINED) {
        c->code = cli_fail(c->cli, CLI_UNREACHABLE, "the dry run got no answer: try again");
    } else if (c->is_ending && r->code == FLOTILLA_CALL_WAITS) {
        c->code = cli_fail(c->cli, CLI_INTERRUPTED, "interrupted: nothing was done");
    } else if (r->code != FLOTILLA_OK && r->code != FLOTILLA_CALL_REFUSED) {
        c->code = print_error(c->cli, r);
    } else if (value_msgpack_decode(bytes_from(r->value.data, r->value.len), &results, &e) !=
               ERR_OK) {
        c->code = cli_fail(c->cli, r->code == FLOTILLA_OK ? CLI_RESULT_LOST : CLI_NO,
                           "could not read the call's result: %s", e.msg);
    } else if (r->code == FLOTILLA_CALL_REFUSED) {
        c->code = print_refusal(c->cli, results);
    } else {
        c->code = CLI_OK;
        for (size_t i = 0; i < results->count; i++) {
            if (results->items[i].kind == VALUE_NIL && c->cli->format == CLI_TABLE &&
                i + 1 < results->count)
                fputc('\n', c->cli->out); /* later results keep their line */
            show(c->cli, &results->items[i]);
        }
    }
    value_free(results);
}

/* The first Ctrl-C ends a wait, and the result is still printed: the call may just have taken a job. */
static int call_and_wait(struct cli *cli, const struct flotilla_op *op)
{
    struct call c = {
        .cli = cli, .interrupted = cli->catch_interrupts(true), .kind = op->kind, .code = -1
    };
    struct flotilla_error error;
    if (flotilla_submit(cli->db, op, print_result, &c, &error) != FLOTILLA_OK)
        return cli_usage(cli, "%s", error.message);
    while (c.code == -1 && !(c.is_ending && *c.interrupted)) {
        if (*c.interrupted) {
            *c.interrupted = 0;
            c.is_ending = true;
            flotilla_end_waits(cli->db);
        }
        flotilla_wait(cli->db, INTERRUPT_CHECK_MS);
    }
    flotilla_close(cli->db); /* gives the call its result, if it has none */
    cli->db = NULL;
    return c.code;
}

static int run_call(struct cli *cli, int argc, char **argv)
{
    const char *home_text = cli_given(cli, "home");
    struct buf arguments = { 0 }, home = { 0 };
    enum cli_coding coding;
    if (strpbrk(argv[0], "( ") != NULL || strstr(argv[0], ".lua") != NULL)
        return cli_usage(
            cli,
            "\"%s\" is no name of a procedure: for procedures/reserve.lua, write reserve, and each argument as a word of its own",
            argv[0]);
    if (!text_coding(cli, &coding) ||
        (home_text != NULL && !text_parse_key(cli, "the home", home_text, coding, &home)))
        return CLI_USAGE;
    enum flotilla_op_kind kind = cli_given(cli, "dry-run") != NULL ? FLOTILLA_OP_DRY_RUN
                                 : cli_given(cli, "trace") != NULL ? FLOTILLA_OP_TRACE
                                                                   : FLOTILLA_OP_CALL;
    int code = pack_arguments(cli, argc - 1, argv + 1, coding, &arguments);
    if (code == CLI_OK)
        code = cli_namespace(cli);
    if (code == CLI_OK)
        code = call_and_wait(cli, &(struct flotilla_op){ .kind = kind,
                                                         .ns = cli->ns,
                                                         .key = { home.data, home.len },
                                                         .value = { arguments.data, arguments.len },
                                                         .procedure = argv[0] });
    buf_free(&arguments);
    buf_free(&home);
    return code;
}

static const struct cli_option call_options[] = {
    { "json", 0, NULL,
      "each argument is a JSON value: a number, true, null, a list, an object, or text in quotes" },
    { "home", 0, "KEY", "the first key that the procedure uses; saves a round trip" },
    { "parts", 0, NULL, "the home is a list of parts: \"('users', 42)\"" },
    { "hex", 0, NULL, "the arguments and the home are hexadecimal" },
    { "base64", 0, NULL, "the arguments and the home are base64" },
    { "trace", 0, NULL,
      "show what the call has done, on standard error; needs the right to read the namespace" },
    { "dry-run", 0, NULL, "like --trace, but write nothing" },
    { 0 },
};

const struct cli_command cli_call_commands[] = {
    { .name = "call",
      .arguments = "PROCEDURE [ARGUMENT]...",
      .summary = "call a procedure of the namespace's app, exactly once",
      .detail =
          "The arguments are strings; - is standard input. The results are printed one after the other.\n"
          "Exits with 1 if the procedure returns nil and a reason, and with 3 if it fails or does not exist.\n"
          "A procedure in tx:wait() waits until --timeout or Ctrl-C.\n",
      .examples = "flotilla call -n shop reserve apple\n"
                  "flotilla call -n shop --json order '\"ada\"' '{\"apple\": 3}' -o json\n"
                  "flotilla call -n shop --dry-run reserve apple\n"
                  "flotilla call -n jobs pop --timeout 60000\n",
      .options = call_options,
      .least = 1,
      .most = -1,
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_call },
    { 0 },
};
