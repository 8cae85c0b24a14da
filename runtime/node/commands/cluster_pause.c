/* Commands about the pause of the policies (pd/pause.h). Each returns the state that it leaves. */
#include "cluster_commands.h"

#include "base/duration.h"
#include "base/units.h"
#include "node_int.h"
#include "pd/pause.h"

NODE_CLUSTER_COMMAND(paused)
{
    const struct pd_pause *pause = pd_pause_get(n->pd);
    uint64_t left_ms = pd_pause_left_ms(n->pd);
    char until[UNITS_TEXT_MAX];
    (void)arguments, (void)durable, (void)e;
    value_put_map(ret);
    value_set_bool(ret, "paused", left_ms > 0);
    if (left_ms == 0)
        return ERR_OK;
    units_print_time((int64_t)pause->until_ms, until);
    value_set_bool(ret, "repairs_paused", pause->repairs);
    value_set_text(ret, "ends", until);
    value_set_number(ret, "left_ms", (double)left_ms);
    value_set_text(ret, "by", pause->by);
    value_set_text(ret, "reason", pause->reason);
    return ERR_OK;
}

static err_t set_pause(struct node *n, const struct value *arguments, uint64_t ms,
                       struct value *ret, bool *durable, struct err *e)
{
    err_t rc = pd_pause_set(n->pd, ms, value_get_bool(arguments, "repairs", false),
                            value_get_bytes(arguments, "reason", BYTES("")),
                            value_get_bytes(arguments, "who", BYTES("somebody")), e);
    *durable = true;
    return rc == ERR_OK ? node_cluster_paused(n, arguments, ret, durable, e) : rc;
}

NODE_CLUSTER_COMMAND(pause)
{
    struct bytes duration = value_get_bytes(arguments, "duration", BYTES(""));
    char text[UNITS_TEXT_MAX] = "";
    uint64_t ns = 0;
    if (duration.len > 0 && duration.len < sizeof text)
        memcpy(text, duration.data, duration.len);
    if (units_parse_ns(text, &ns, e) != ERR_OK || ns < SECOND)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a pause needs a duration from 1s to %dd, such as 90m or 2h",
                       PD_PAUSE_DAYS_MAX);
    return set_pause(n, arguments, ns / MS, ret, durable, e);
}

NODE_CLUSTER_COMMAND(resume)
{
    return set_pause(n, arguments, /* ms */ 0, ret, durable, e);
}
