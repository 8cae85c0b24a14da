/* Runs the operators that the PD leader sends to this store. An operator that is received again does not run again,
 * as long as it is among the last NODE_OPERATORS_KEPT. The next heartbeat reports the refused operators. */
#pragma once

#include "base/logger.h"
#include "pd/operator_record.h"
#include "region/region.h"

enum { NODE_OPERATORS_KEPT = 256, NODE_OPERATORS_REFUSED = 32 };

struct node;

struct node_operators {
    const struct node *node; /* may be NULL */
    struct region_store *regions;
    struct logger *log;
    /* ring buffer with the ids of the last operators in this PD session */
    uint64_t received[NODE_OPERATORS_KEPT];
    size_t next; /* how many ids were ever put into `received` */
    struct pd_operator_result refused[NODE_OPERATORS_REFUSED];
    size_t refused_count;
    struct node_operators_watch { /* regions in which an operator runs */
        /* `conf_ver`, `version` and `leader`: as last seen. `until`: env_now() after which the region is no longer
         * watched */
        uint64_t region, conf_ver, version, leader, until;
        uint64_t term;     /* as last seen: the leadership may leave and return between two looks */
        uint64_t transfer; /* the operator's id if it transfers the leader; else 0 */
        /* a transfer's target store, and env_now() at which it is repeated if the target has declined; 0: never */
        uint64_t to, repeat_at;
    } watched[NODE_OPERATORS_KEPT];
    size_t watched_count;
};

/* Forgets the ids of operators. Call it when the PD leader changes: the new PD session numbers them from the start. */
void node_operators_reset(struct node_operators *o);
/* Runs an operator, unless it was received before. `now`: env_now(). */
void node_operators_run(struct node_operators *o, const struct pd_operator *op, uint64_t now);
/* Appends the refused operators to a heartbeat, and forgets them. */
void node_operators_put_results(struct node_operators *o, struct buf *out);
/* Returns true if a heartbeat is due: a region with a running operator has changed since the last call, or an operator
 * was refused. */
bool node_operators_changed(struct node_operators *o, uint64_t now);
