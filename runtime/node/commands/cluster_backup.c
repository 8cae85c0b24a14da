/* Commands about the last good backup (pd/last_backup.h). */
#include "base/units.h"
#include "cluster_commands.h"
#include "node_int.h"
#include "pd/last_backup.h"

NODE_CLUSTER_COMMAND(backup_status)
{
    const struct pd_last_backup *b = pd_last_backup_get(n->pd);
    uint64_t age_ms = pd_last_backup_age_ms(n->pd);
    char time[UNITS_TEXT_MAX];
    (void)arguments, (void)durable, (void)e;
    value_put_map(ret);
    value_set_bool(ret, "ok",
                   b->time_ms != 0 && (b->alert_after_ms == 0 || age_ms <= b->alert_after_ms));
    if (b->time_ms == 0)
        return ERR_OK;
    units_print_time((int64_t)b->time_ms, time);
    value_set_text(ret, "time", time);
    value_set_number(ret, "age_ms", (double)age_ms);
    value_set_number(ret, "alert_after_ms", (double)b->alert_after_ms);
    value_set_text(ret, "repository", b->repository);
    value_set_text(ret, "name", b->name);
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(backup_record)
{
    err_t rc = pd_last_backup_set(n->pd, value_get_u64(arguments, "time_ms", 0),
                                  value_get_u64(arguments, "alert_after_ms", 0),
                                  value_get_bytes(arguments, "repository", BYTES("")),
                                  value_get_bytes(arguments, "name", BYTES("")), e);
    *durable = true;
    return rc == ERR_OK ? node_cluster_backup_status(n, arguments, ret, durable, e) : rc;
}
