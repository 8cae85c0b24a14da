/* flotilla assert reindex: runs the admin verb assertion.reindex for one page of assertions after the other. */
#include "admin.h"
#include "author.h"
#include "progress.h"
#include "show.h"

struct totals {
    uint64_t assertions, bytes;
};

/* Runs the admin verb assertion.reindex once per page, until a response has no `next` cursor or a call fails. Returns
 * the exit code. */
static int reindex_pages(struct cli *cli, struct progress *progress, struct totals *totals)
{
    struct value arguments = { 0 };
    int code = CLI_OK;
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "namespace"), cli->namespace_name);
    for (bool more = true; more;) {
        struct value *page;
        code = admin_call(cli, "assertion.reindex", &arguments, &page);
        if (code != CLI_OK)
            break;
        totals->assertions += value_get_u64(page, "assertions", 0);
        totals->bytes += value_get_u64(page, "bytes", 0);
        progress_update(progress, totals->bytes, totals->assertions);
        const struct value *next = value_get(page, "next");
        more = next != NULL;
        if (more)
            value_put_copy(value_set(&arguments, "from"), next);
        value_free(page);
    }
    value_put_nil(&arguments);
    return code;
}

static int run_reindex(struct cli *cli, int argc, char **argv)
{
    struct progress progress;
    struct totals totals = { 0 };
    (void)argc, (void)argv;
    int code = cli_assertion_namespace(cli);
    if (code != CLI_OK)
        return code;
    progress_begin(&progress, cli->err, /* total */ 0);
    code = reindex_pages(cli, &progress, &totals);
    progress_end(&progress);
    if (code != CLI_OK && totals.assertions > 0)
        cli_fail(cli, code, "stopped after %llu assertions; it is safe to run the command again",
                 (unsigned long long)totals.assertions);
    if (code != CLI_OK)
        return code;
    struct value result = { 0 };
    value_put_map(&result);
    value_put_u64(value_set(&result, "assertions"), totals.assertions);
    show(cli, &result);
    value_put_nil(&result);
    return CLI_OK;
}

const struct cli_command cli_assertion_reindex_commands[] = {
    { .name = "assert reindex",
      .arguments = "",
      .summary = "rebuild the indexes of a namespace from its assertions",
      .detail =
          "For the case that \"assert get\" finds an assertion and \"assert query\" does not. Writes the index rows of\n"
          "all assertions again, on all replicas, while the namespace is in use. Ids and stamps stay the same. It\n"
          "is safe to interrupt the command, and to run it again. The default of --namespace is \"assertions\".\n",
      .examples = "flotilla -n facts assert reindex\n",
      .formats = true,
      .connects = true,
      .has_namespace = true,
      .run = run_reindex },
    { 0 },
};
