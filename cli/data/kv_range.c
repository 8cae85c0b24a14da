#include "kv_range.h"

void kv_range_free(struct kv_range *r)
{
    buf_free(&r->from);
    buf_free(&r->to);
    buf_free(&r->prefix);
}

int kv_range_read(struct cli *cli, struct kv_range *r)
{
    const char *from = cli_given(cli, "from"), *to = cli_given(cli, "to"),
               *prefix = cli_given(cli, "prefix");
    if (!text_coding(cli, &r->coding) ||
        (from != NULL && !text_parse_key(cli, "--from", from, r->coding, &r->from)) ||
        (to != NULL && !text_parse_key(cli, "--to", to, r->coding, &r->to)) ||
        (prefix != NULL && !text_parse_key(cli, "--prefix", prefix, r->coding, &r->prefix)))
        return CLI_USAGE;
    if (to != NULL && r->to.len == 0)
        return cli_usage(cli, "--to is empty; leave it out to go on to the last key");
    if (to != NULL && !r->may_be_swapped &&
        bytes_compare(buf_bytes(&r->from), buf_bytes(&r->to)) > 0)
        return cli_usage(cli,
                         "--to is before --from: swap the keys; --from is always the lower one");
    r->range = (struct flotilla_range){ .start = flotilla_bytes(r->from.data, r->from.len),
                                        .end = flotilla_bytes(r->to.data, r->to.len) };
    if (prefix != NULL &&
        flotilla_range_prefix(&r->range, flotilla_bytes(r->prefix.data, r->prefix.len),
                              r->prefix_end) != FLOTILLA_OK)
        return cli_usage(cli, "--prefix has %zu bytes, and a key at most %d", r->prefix.len,
                         FLOTILLA_KEY_MAX);
    return cli_namespace(cli);
}
