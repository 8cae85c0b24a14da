/* Commands that scripts, the console and the command line send to the cluster. Most run on the PD leader; those of
 * key_commands.h run on the leader of a region. Other nodes forward them. runtime/script/README.md has the list. */
#pragma once

#include "base/value.h"
#include "pd/pd.h"

struct node;

/* The caller embeds this struct in its own object. `done` is called once, perhaps before the function that starts the
 * command returns. */
struct node_cluster_request {
    void (*done)(struct node_cluster_request *request);
    err_t rc;
    struct err error;
    struct value *result; /* owned by the caller; NULL: nil, or an error */
    uint64_t leader;      /* with NOT_LEADER: the store that can run the command; 0: not known */
    struct pd_wait wait;  /* private to cluster.c */

    /* The rest is private to cluster.c, too: for commands that wait until their change of a region is done. */
    struct node *node;
    const struct value *arguments;
    size_t command; /* index in `commands` */
    struct list link;
    struct env_timer timer;
    /* id of the PD's decision; 0: the change is not started yet, or has failed and will be tried again */
    uint64_t decision;
    uint64_t until;         /* env_now() at which the command stops waiting */
    bool has_failed_before; /* an earlier attempt has failed */
};

/* Returns true if a command has this name. */
bool node_cluster_has_command(const char *name);
/* Runs the command on this store, and never forwards it. `arguments` must live until `done`. ERR_NOT_LEADER: `leader`
 * is the store that can run it. */
void node_cluster_run_here(struct node *n, struct bytes name, const struct value *arguments,
                           struct node_cluster_request *request);
/* Runs the command on this store, or forwards it to the store that can run it. `arguments` must live until `done`. */
void node_cluster_run(struct node *n, const char *name, const struct value *arguments,
                      struct node_cluster_request *request);
/* Ends all forwarded and waiting commands: with UNDETERMINED if they may still change something, else with
 * UNAVAILABLE. */
void node_cluster_stop(struct node *n);
