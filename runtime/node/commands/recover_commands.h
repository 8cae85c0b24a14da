/* This node's part of `flotilla recover`, for regions whose majority is lost for good.
 *
 *   recover.inspect   lists the replicas on this store, and the stores that this node knows
 *   recover.commit    makes a chosen replica apply its log (region/lost_majority.h)
 *   recover.plan      receives a part of the plan for this store, and keeps it in memory
 *   recover.restart   the node stops, writes the plan into the file RECOVER, and starts again in the same process.
 *                     Before it serves, it carries out the plan and removes the file. If it crashes in between, the
 *                     next start carries out the plan
 *   recover.drop      deletes an old replica of a region that exists no more
 *
 * Stores without a region in the plan must restart too. Region 1 may go back to an earlier state, and a node that still
 * has the term and the catalog of the lost PD leader would refuse the older ones. recover.inspect says whether the node
 * has received a plan but has not restarted yet. That shows that a recovery was interrupted.
 *
 * The restart drops audit records that wait for a PD leader. So the node writes the audit record "recover" after the
 * restart, with the lost stores and the sender of recover.restart.
 *
 * These commands need no PD leader. The plan also names the lost stores. This node marks them as removed in its list of
 * stores (the file STORES): it refuses them if they come back, and its placement driver treats them as removed. */
#pragma once

#include "base/err.h"

struct node;
struct script_call;
struct value;

/* The functions of the commands above, called by script_api.c. */
struct value *node_recovery_inspect(struct node *n, const struct value *arguments);
/* Commits the log of this store's replica of a region, even if no majority has it (region_commit_log). */
void node_recovery_commit(struct node *n, const struct value *arguments, struct script_call *call);
/* Deletes this store's replica of a region (region_drop_old). The result is true when the replica is gone; until then,
 * repeat the command. ERR_FAILED_PRECONDITION: the region has a leader, or this node knows no region that has replaced
 * it. */
void node_recovery_drop(struct node *n, const struct value *arguments, struct script_call *call);
void node_recovery_plan(struct node *n, const struct value *arguments, struct script_call *call);
void node_recovery_restart(struct node *n, const struct value *arguments, struct script_call *call);

/* Writes the file RECOVER if recover.restart was called. Call it after the store was closed. */
void node_recovery_write(struct node *n);
/* Carries out the plan in the file RECOVER, if there is one. Call it after region_store_open(), before the event loop
 * runs. Sets `*reopen` if it has closed the regions and the store: the caller must then open them again. */
MUST_USE err_t node_recovery_run(struct node *n, bool *reopen, struct err *e);
/* Makes the audit record of the plan that node_recovery_run() has carried out, if any. Call it when the node serves. */
void node_recovery_record(struct node *n);
