/* Commands that stop and resume the cluster's writes (pd/paused.h). cli/lua/switchover.lua leads through a stop. */
#include "cluster_commands.h"

#include "access/users.h"
#include "node_int.h"
#include "pd/paused.h"

NODE_CLUSTER_COMMAND(write_stop)
{
    (void)arguments, (void)e;
    value_put_map(ret);
    value_set_u64(ret, "stop", pd_paused_get(n->pd, PD_PAUSED_WRITES).still_at);
    *durable = true;
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(stop_writes)
{
    err_t rc = node_users_are_changing(n->users)
                   ? err_set(e, ERR_SERVER_IS_BUSY, "a user is being changed: try again")
                   : pd_paused_stop_writes(n->pd, n->store, e);
    return rc == ERR_OK ? node_cluster_write_stop(n, arguments, ret, durable, e) : rc;
}

/* It names the stop, so that a late request does not end a later one. */
NODE_CLUSTER_COMMAND(resume_writes)
{
    uint64_t stop = pd_paused_get(n->pd, PD_PAUSED_WRITES).still_at;
    err_t rc = ERR_OK;
    if (stop != 0 && stop != value_get_u64(arguments, "stop", 0))
        rc = err_set(e, ERR_FAILED_PRECONDITION, "writes were stopped again meanwhile");
    else if (stop != 0)
        rc = pd_paused_set(n->pd, n->store, PD_PAUSED_WRITES, (struct pd_paused_state){ 0 }, e);
    return rc == ERR_OK ? node_cluster_write_stop(n, arguments, ret, durable, e) : rc;
}
