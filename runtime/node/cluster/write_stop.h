/* What a store refuses while all writes are stopped (pd/paused.h), or a new namespace waits (pd/admissions.h).
 *
 *   writes of clients, timers and restores --> the regions' gate (region/gate.h) --> refused
 *   the end of locks, pending eventual writes, the PD's rows, what reads must log --> the log
 *
 * A transaction is refused at its DECIDE at the latest, so each one that commits has that step below the store's clock.
 * Its FINISH may come later: a restore completes it. Eventual writes are refused before their journal. */
#pragma once

#include "base/err.h"
#include "pd/paused.h"

struct node;
struct region_write;
struct value;

/* Gives the node's regions their gate. Call it before the loop runs. */
void node_write_stop_install(struct node *n);
/* Returns the stamp of the stop, as far as this node knows; 0: writes go on. */
uint64_t node_write_stop_stamp(const struct node *n);
/* ERR_FAILED_PRECONDITION: writes are stopped. ERR_SERVER_IS_BUSY: the store has lost its file STORES, and does not
 * know yet whether they are; or the cluster is new (founding.h). */
MUST_USE err_t node_write_stop_check(const struct node *n, struct err *e);
/* Checks that a namespace is admitted. Errors as of pd_admissions_check(); they set `error` and `backoff_ms` of `w`. */
MUST_USE err_t node_write_stop_check_namespace(const struct node *n, uint32_t ns,
                                               struct region_write *w);
/* Adds the time of a stop to a status, as `writes_stopped`, unless `stamp` is 0. */
void node_write_stop_describe(uint64_t stamp, struct value *status);
