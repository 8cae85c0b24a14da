/* An administrator's command on a simulated node, such as namespace.drop (runtime/script/README.md).
 *
 *   sim_command_start --> running --> ended: with the node's result; UNDETERMINED after a crash or a timeout */
#pragma once

#include "base/value.h"
#include "pd/pd.h"
#include "sim_cluster/cluster.h"

struct sim_command {
    err_t rc;
    char error[400];
    struct value *result; /* NULL: nil, or an error */

    /* private */
    struct sim_cluster *cluster;
    unsigned node;
    uint64_t deadline;
    struct pd_wait wait;
    bool ended, answered, abandoned;
};

/* Starts a command. `arguments` (a map, or NULL) is taken over. If the node is down or frozen, the command ends with
 * ERR_CLOSED, and has no effect. */
struct sim_command *sim_command_start(struct sim_cluster *c, unsigned node, const char *name,
                                      struct value *arguments);
/* Ends when the changes that the placement driver of a running node has accepted are durable (pd_wait()). */
struct sim_command *sim_command_wait_for_pd(struct sim_cluster *c, unsigned node);
bool sim_command_has_ended(struct sim_command *command);
/* The command may still run. NULL is allowed. */
void sim_command_free(struct sim_command *command);
