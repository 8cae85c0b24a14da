#include "expiry.h"

#include "base/duration.h"
#include "model/txn_wire.h"
#include "base/units.h"
#include "progress.h"

int expiry_duration(struct cli *cli, const char *option, uint64_t least_ms, uint64_t most_ms,
                    uint64_t *ms)
{
    const char *text = cli_given(cli, option);
    char least[UNITS_TEXT_MAX], most[UNITS_TEXT_MAX];
    struct err e = { 0 };
    uint64_t ns;
    if (text == NULL)
        return CLI_OK;
    if (units_parse_ns(text, &ns, &e) != ERR_OK)
        return cli_usage(cli, "--%s: %s", option, e.msg);
    units_print_ns(least_ms * MS, least);
    units_print_ns(most_ms * MS, most);
    if (ns / MS < least_ms || ns / MS > most_ms)
        return cli_usage(cli, "--%s is %s: it must be from %s to %s", option, text, least, most);
    *ms = ns / MS;
    return CLI_OK;
}

/* Sets the lease of `ret` to the present holder of the key `name`. */
static int find_lease(struct cli *cli, const char *name, struct flotilla_expiry *ret)
{
    struct flotilla_txn *tx = NULL;
    struct flotilla_item item = { 0 };
    struct flotilla_error error;
    int code = CLI_OK;
    ret->lease = FLOTILLA_TEXT(name);
    if (flotilla_txn_begin(cli->db, cli->ns, &tx, &error) != FLOTILLA_OK ||
        flotilla_txn_get(tx, ret->lease, &item, &error) != FLOTILLA_OK)
        code = cli_error(cli, &error);
    else if (!item.found)
        code = cli_fail(
            cli, CLI_NO,
            "there is no lease \"%s\": it may have expired; flotilla lease grant makes one", name);
    else if (item.expires == 0)
        code = cli_fail(cli, CLI_NO, "the key \"%s\" has no time to live, so it is no lease", name);
    ret->lease_version = item.version;
    flotilla_txn_close(tx);
    return code;
}

int expiry_read(struct cli *cli, struct flotilla_expiry *room, const struct flotilla_expiry **ret)
{
    const char *lease = cli_given(cli, "lease");
    bool has_ttl = cli_given(cli, "ttl") != NULL;
    *room = (struct flotilla_expiry){ 0 };
    *ret = has_ttl || lease != NULL ? room : NULL;
    if (lease == NULL)
        return expiry_duration(cli, "ttl", 1, TXN_TTL_MS_MAX, &room->ttl_ms);
    return has_ttl ? cli_usage(cli, "give either --ttl or --lease") : find_lease(cli, lease, room);
}

bool expiry_is_kept(const struct cli *cli)
{
    return cli_given(cli, "keep-ttl") != NULL;
}

int expiry_clock(struct cli *cli, uint64_t *ms)
{
    enum { TSO_COUNTER_BITS = 18 };
    struct flotilla_error error;
    if (flotilla_get_tso(cli->db, 1, ms, &error) != FLOTILLA_OK)
        return cli_error(cli, &error);
    *ms = (*ms >> TSO_COUNTER_BITS) - progress_now();
    return CLI_OK;
}
