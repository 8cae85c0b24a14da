#include "at.h"

#include <time.h>

#include "base/duration.h"
#include "base/units.h"
#include "date.h"
#include "flotilla/snapshot.h"
#include "text.h"

/* Sets `*ret` to 0 if the text is neither a stamp nor a time. */
static int read_stamp(struct cli *cli, const char *option, const char *text, uint64_t *ret)
{
    uint64_t now_ms = (uint64_t)time(NULL) * 1000, stamp;
    struct err e = { 0 };
    if (date_check_zone(text, now_ms, &e) != ERR_OK)
        return cli_usage(cli, "%s: %s", option, e.msg);
    *ret = !text_stamp(text, now_ms, &stamp) ? 0 : stamp != 0 ? stamp : 1;
    return CLI_OK;
}

int at_snapshot(struct cli *cli, uint64_t *snapshot)
{
    const char *text = cli_given(cli, "at");
    uint64_t stamp = 0, ago_ns = 0;
    struct flotilla_error error;
    *snapshot = 0;
    int code = text != NULL ? read_stamp(cli, "--at", text, &stamp) : CLI_OK;
    if (text == NULL || code != CLI_OK)
        return code;
    if (stamp == 0 && strcmp(text, "now") != 0 &&
        (text[0] != '-' || units_parse_ns(text + 1, &ago_ns, NULL) != ERR_OK))
        return cli_usage(cli,
                         "--at must be the stamp of a write (kv put --stamp) or of flotilla tso, a "
                         "time like 2026-01-02T03:04:05Z, an age like -30s, or now; not \"%s\"",
                         text);
    uint32_t ago_ms = ago_ns / MS < UINT32_MAX ? (uint32_t)(ago_ns / MS) : UINT32_MAX;
    if (flotilla_snapshot(cli->db, cli->ns, stamp, ago_ms, snapshot, &error) == FLOTILLA_OK)
        return CLI_OK;
    code = cli_error(cli, &error);
    if (error.code == FLOTILLA_NO_HISTORY && stamp != 0)
        cli_warn(cli, "for a state that has all writes up to then, and perhaps later ones, kv get "
                      "and kv scan take --at-least");
    return code;
}

int at_least(struct cli *cli)
{
    const char *text = cli_given(cli, "at-least");
    uint64_t stamp = 0;
    if (text == NULL)
        return CLI_OK;
    if (cli_given(cli, "at") != NULL)
        return cli_usage(cli, "give either --at or --at-least");
    int code = read_stamp(cli, "--at-least", text, &stamp);
    if (code == CLI_OK && stamp == 0)
        return cli_usage(cli,
                         "--at-least must be the stamp of a write (kv put --stamp) or of flotilla "
                         "tso, or a time like 2026-01-02T03:04:05Z; not \"%s\"",
                         text);
    flotilla_set_at_least(cli->db, stamp);
    return code;
}
