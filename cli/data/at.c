#include "at.h"

#include <time.h>

#include "base/duration.h"
#include "base/units.h"
#include "date.h"
#include "flotilla/snapshot.h"
#include "text.h"

int at_snapshot(struct cli *cli, bool or_later, uint64_t *snapshot)
{
    const char *text = cli_given(cli, "at");
    uint64_t stamp = 0, ago_ns = 0;
    struct flotilla_error error;
    *snapshot = 0;
    if (text == NULL)
        return CLI_OK;
    uint64_t now_ms = (uint64_t)time(NULL) * 1000;
    struct err e = { 0 };
    if (date_check_zone(text, now_ms, &e) != ERR_OK)
        return cli_usage(cli, "--at: %s", e.msg);
    bool is_stamp = text_stamp(text, now_ms, &stamp);
    if (!is_stamp && strcmp(text, "now") != 0 &&
        (text[0] != '-' || units_parse_ns(text + 1, &ago_ns, NULL) != ERR_OK))
        return cli_usage(cli,
                         "--at must be the stamp of a write (kv put --stamp) or of flotilla tso, a "
                         "time like 2026-01-02T03:04:05Z, an age like -30s, or now; not \"%s\"",
                         text);
    uint32_t ago_ms = ago_ns / MS < UINT32_MAX ? (uint32_t)(ago_ns / MS) : UINT32_MAX;
    uint64_t at = is_stamp && stamp == 0 ? 1 : stamp; /* 0 would be the present */
    bool may_be_later = or_later && is_stamp, tries = true;
    int rc = may_be_later ? cli_has_mode(cli, "txn", &tries, &error) : FLOTILLA_OK;
    if (rc == FLOTILLA_OK && tries &&
        (rc = flotilla_snapshot(cli->db, cli->ns, at, ago_ms, snapshot, &error)) == FLOTILLA_OK)
        return CLI_OK;
    bool has_no_history = rc == FLOTILLA_NO_HISTORY || rc == FLOTILLA_UNIMPLEMENTED;
    if (rc != FLOTILLA_OK && !(may_be_later && has_no_history))
        return cli_error(cli, &error);
    if (rc == FLOTILLA_NO_HISTORY)
        cli_warn(cli, "this may show later writes too: %s", error.message);
    flotilla_set_at(cli->db, stamp);
    return CLI_OK;
}
