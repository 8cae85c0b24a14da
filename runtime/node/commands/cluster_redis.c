/* The options of Redis that hold for all nodes. */
#include "cluster_commands.h"
#include "node_int.h"
#include "pd/redis_options.h"

NODE_CLUSTER_COMMAND(notify)
{
    uint64_t version = 0;
    err_t rc =
        pd_set_event_classes(n->pd, value_get_bytes(arguments, "classes", BYTES("")), &version, e);
    value_put_map(ret);
    value_set_u64(ret, "version", version);
    *durable = true;
    return rc;
}
