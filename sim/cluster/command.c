#include "command.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"
#include "node/command.h"

#define TIMEOUT_NS UINT64_C(10000000000)

static void end(struct sim_command *command, err_t rc, const char *error)
{
    command->ended = true;
    command->rc = rc;
    snprintf(command->error, sizeof command->error, "%s", error);
}

static bool node_runs(struct sim_cluster *c, unsigned node)
{
    return sim_cluster_is_up(c, node) && !sim_world_crashed(sim_cluster_world(c, node));
}

/* A crashed node answers too, when it is freed. Nobody would receive that answer. */
static void answered(void *user, err_t rc, const char *error, struct value *result)
{
    struct sim_command *command = user;
    command->answered = true;
    if (!command->ended && node_runs(command->cluster, command->node)) {
        end(command, rc, error);
        command->result = result;
    } else {
        value_free(result);
    }
    if (command->abandoned)
        free(command);
}

static struct sim_command *command_new(struct sim_cluster *c, unsigned node)
{
    struct sim_command *command = must_calloc(1, sizeof *command);
    command->cluster = c;
    command->node = node;
    command->deadline = sim_cluster_now(c) + TIMEOUT_NS;
    return command;
}

static void pd_has_saved(struct pd_wait *wait)
{
    answered(container_of(wait, struct sim_command, wait), wait->rc, "", NULL);
}

struct sim_command *sim_command_wait_for_pd(struct sim_cluster *c, unsigned node)
{
    struct sim_command *command = command_new(c, node);
    command->wait.done = pd_has_saved;
    pd_wait(node_pd(sim_cluster_node(c, node)), &command->wait);
    return command;
}

struct sim_command *sim_command_start(struct sim_cluster *c, unsigned node, const char *name,
                                      struct value *arguments)
{
    struct sim_command *command = command_new(c, node);
    if (node_runs(c, node) && !sim_world_frozen(sim_cluster_world(c, node))) {
        node_command_run(sim_cluster_node(c, node), name, arguments, answered, command);
    } else {
        value_free(arguments);
        end(command, ERR_CLOSED, "the node does not run");
        command->answered = true;
    }
    return command;
}

bool sim_command_has_ended(struct sim_command *command)
{
    if (!command->ended && (command->answered || !node_runs(command->cluster, command->node) ||
                            sim_cluster_now(command->cluster) >= command->deadline))
        end(command, ERR_UNDETERMINED, "the node has not answered");
    return command->ended;
}

void sim_command_free(struct sim_command *command)
{
    if (command == NULL)
        return;
    value_free(command->result);
    command->ended = command->abandoned = true;
    if (command->answered)
        free(command);
}
