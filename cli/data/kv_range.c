#include "kv_range.h"

#include "client/call.h"
#include "flotilla/snapshot.h"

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

int kv_has_two_key_spaces(struct cli *cli, struct flotilla_range range, bool *ret,
                          struct flotilla_error *error)
{
    struct flotilla_scan *scan = NULL;
    struct flotilla_row row;
    range.limit = 1;
    range.keys_only = true;
    error->code = FLOTILLA_MODE_MISMATCH; /* the default namespace has no transactions */
    if (cli->ns != FLOTILLA_NAMESPACE &&
        flotilla_scan_items(cli->db, cli->ns, &range, &scan, error) == FLOTILLA_OK)
        (void)flotilla_scan_next(scan, &row, error);
    flotilla_scan_close(scan);
    *ret = error->code == FLOTILLA_MODE_MISMATCH;
    if (*ret)
        error->code = FLOTILLA_OK;
    return error->code;
}

static void advance(struct kv_scan_side *side, struct flotilla_error *error)
{
    if (error->code == FLOTILLA_OK && side->state != KV_AT_ROW)
        (void)flotilla_scan_fetch_page(side->scan, error);
    side->state = KV_ENDED;
    if (error->code != FLOTILLA_OK)
        return;
    if (!flotilla_scan_ready(side->scan)) {
        side->state = KV_AT_PAGE;
        side->row.key = flotilla_scan_page_key(side->scan);
    } else if (flotilla_scan_next(side->scan, &side->row, error)) {
        side->state = KV_AT_ROW;
    }
}

int kv_scan_open(struct kv_scan *s, struct cli *cli, const struct flotilla_range *range,
                 enum kv_kinds kinds, uint64_t snapshot, bool reverse, struct flotilla_error *error)
{
    *s = (struct kv_scan){ .reverse = reverse };
    error->code = FLOTILLA_OK;
    bool has_two = false;
    if (snapshot != 0) {
        struct kv_scan_side *side = kinds == KV_VERSIONED ? &s->versioned : &s->raw;
        (void)flotilla_snapshot_scan(cli->db, cli->ns, snapshot, range, reverse, &side->scan,
                                     error);
        advance(side, error);
        return error->code;
    }
    if (kinds & KV_RAW) {
        (void)(reverse ? flotilla_scan_reverse : flotilla_scan)(cli->db, cli->ns, range,
                                                                &s->raw.scan, error);
        advance(&s->raw, error);
    }
    if (kinds == KV_BOTH && error->code == FLOTILLA_OK)
        (void)kv_has_two_key_spaces(cli, *range, &has_two, error);
    if (kinds == KV_VERSIONED || has_two) {
        (void)(reverse ? flotilla_cas_scan_reverse : flotilla_cas_scan)(cli->db, cli->ns, range,
                                                                        &s->versioned.scan, error);
        advance(&s->versioned, error);
    }
    if (has_two &&
        error->code == FLOTILLA_MODE_MISMATCH) /* an eventual namespace has no versioned keys */
        error->code = FLOTILLA_OK;
    return error->code;
}

static struct kv_scan_side *side_behind(struct kv_scan *s)
{
    if (s->raw.state == KV_ENDED || s->versioned.state == KV_ENDED)
        return s->raw.state == KV_ENDED ? &s->versioned : &s->raw;
    struct flotilla_bytes a = s->raw.row.key, b = s->versioned.row.key;
    int order = bytes_compare(bytes_from(a.data, a.len), bytes_from(b.data, b.len));
    return (s->reverse ? order >= 0 : order <= 0) ? &s->raw : &s->versioned;
}

const struct flotilla_row *kv_scan_next(struct kv_scan *s, struct flotilla_error *error)
{
    do {
        if (s->returned != NULL)
            advance(s->returned, error);
        s->returned = side_behind(s);
    } while (error->code == FLOTILLA_OK && s->returned->state == KV_AT_PAGE);
    return error->code == FLOTILLA_OK && s->returned->state == KV_AT_ROW ? &s->returned->row : NULL;
}

void kv_scan_close(struct kv_scan *s)
{
    flotilla_scan_close(s->raw.scan);
    flotilla_scan_close(s->versioned.scan);
}
