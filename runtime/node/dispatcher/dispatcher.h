/* Runs a command where its row says (row.h): on the PD leader, or on the leader of a region. Other nodes forward it.
 * During a start, a command waits a few seconds for that leader, and runs again after ERR_SERVER_IS_BUSY.
 * The dispatcher knows no command by name: it gets their table as node.commands. */
#pragma once

#include "base/value.h"
#include "net/trace.h"
#include "pd/pd.h"
#include "row.h"

/* pd_service.c adds this argument to commands from other nodes. Their results must fit into one response. */
#define NODE_CLUSTER_FORWARDED "forwarded"

/* The caller embeds this struct in its own object. `done` is called once, perhaps before the function that starts the
 * command returns. */
struct node_cluster_request {
    void (*done)(struct node_cluster_request *request);
    err_t rc;
    struct err error;
    struct value *result; /* owned by the caller; NULL: nil, or an error */
    uint64_t leader;      /* with NOT_LEADER: the store that can run the command; 0: not known */
    const struct node_command *command; /* set by the dispatcher, like the next two */
    const struct value *arguments;
    struct bytes trace;  /* from the argument `trace` */
    struct pd_wait wait; /* for a command that waits until its change is durable */

    /* The rest is private to dispatcher.c: for commands that wait. */
    void (*done_of_caller)(struct node_cluster_request *request);
    unsigned attempts;
    struct node *node;
    uint8_t trace_room[NET_TRACE_BYTES];
    struct list link;
    struct env_timer timer;
    /* id of the PD's decision; 0: the change is not started yet, or has failed and will be tried again */
    uint64_t decision;
    struct buf cut;           /* the boundary that this split or merge makes or removes */
    uint64_t until;           /* env_now() at which the command stops waiting */
    bool transfer_has_failed; /* an earlier attempt of this leader transfer has failed */
};

struct node_dispatcher *node_dispatcher_new(void); /* free() it after node_cluster_stop() */
/* Runs the command on this store, and never forwards it. `arguments` must live until `done`. ERR_NOT_LEADER: `leader`
 * is the store that can run it. */
void node_cluster_run_here(struct node *n, struct bytes name, const struct value *arguments,
                           struct node_cluster_request *request);
/* Runs the command on this store, or forwards it to the store that can run it. `arguments` must live until `done`. */
void node_cluster_run(struct node *n, const char *name, const struct value *arguments,
                      struct node_cluster_request *request);
/* For the function of a command: ends the request. Unless `rc` is ERR_OK, frees its result. */
void node_cluster_end(struct node_cluster_request *request, err_t rc);
/* For the function of a command: runs the command again after a pause. Returns false if the request may wait no
 * longer; then the caller must end it. */
bool node_cluster_repeat(struct node_cluster_request *request, uint64_t pause_ns);
/* Ends all waiting commands: with UNDETERMINED if they may still change something, else UNAVAILABLE. Call it before
 * node_sends_stop(), which does the same for the forwarded ones. */
void node_cluster_stop(struct node *n);
