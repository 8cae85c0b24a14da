/* Decides whether the node can serve requests: the answer of /readyz, of the metric flotilla_ready and of `flotilla
 * status`. */
#include <stdio.h>

#include "base/duration.h"
#include "node_int.h"
#include "status.h"

/* If a sync of the log takes longer than this, the disk counts as hung (docs/reference/troubleshooting.md). */
#define HUNG_NS (5000 * MS)
/* The node is not ready if the PD leader has answered no heartbeat for this long. An election takes less. */
#define SILENT_NS (10000 * MS)

/* Returns for how many ns the current sync of the log has been running; 0: none runs. */
static uint64_t sync_age(const struct node *n)
{
    uint64_t began = region_stats(n->regions)->sync_began;
    return began != 0 ? env_now(n->env) - began : 0;
}

void node_why_not_ready(const struct node *n, char *out, size_t len)
{
    out[0] = 0;
    if (n->state == NODE_FAILED)
        snprintf(out, len, "the store has failed: %s", n->failure);
    else if (n->state == NODE_OPENING)
        snprintf(out, len, "starting");
    else if (n->state != NODE_SERVING)
        snprintf(out, len, "stopping");
    else if (region_stats(n->regions)->clock_suspect)
        snprintf(out, len, "the wall clock is wrong: nothing is served until it is right");
    else if (region_stats(n->regions)->disk_full)
        snprintf(out, len, "the disk is nearly full: writes are refused");
    else if (n->disk_hangs)
        snprintf(out, len, "the disk has not answered a sync for %llu s",
                 (unsigned long long)(sync_age(n) / (1000 * MS)));
    else if (node_pd_client_heartbeat_age(n->pd_client) > SILENT_NS)
        snprintf(out, len, "no quorum for %llu s: the PD leader cannot be reached from here",
                 (unsigned long long)(node_pd_client_heartbeat_age(n->pd_client) / (1000 * MS)));
}

void node_notice_hung_disk(struct node *n)
{
    bool hangs = sync_age(n) > HUNG_NS;
    if (hangs && !n->disk_hangs)
        logger_error(n->log, "the log cannot be written: other stores take over until it can");
    else if (!hangs && n->disk_hangs)
        logger_warn(n->log, "the log can be written again");
    n->disk_hangs = hangs;
}
