/* Dry runs: the checks of a change, without the change. They record no decision, and save nothing. */
#pragma once

#include "pd/policy.h"
#include "pd/store_record.h"

struct pd;

/* Where a region will be after earlier steps. It is taken to be at rest there. */
struct pd_assumed {
    const struct pd_peer_view *peers;
    size_t peer_count;
    uint64_t leader_store;
};

/* Returns what pd_propose() would return. `assumed` applies to the region, and in a merge to both; NULL: they are
 * taken as they are. With ERR_OK, `e` names the rule that `forced` would override, or is empty. */
MUST_USE err_t pd_dry_run(struct pd *pd, const struct pd_proposal *proposal,
                          const struct pd_assumed *assumed, struct err *e);

/* Returns what pd_set_desired_state() would return. */
MUST_USE err_t pd_check_desired_state(struct pd *pd, uint64_t store, enum pd_desired_state state,
                                      struct err *e);

struct pd_drain {
    uint64_t replicas, leaders, bytes; /* on the stores */
    uint64_t stuck;                    /* replicas for which the checks accept no other store */
    uint64_t example;                  /* the region of the first of these */
    struct err why;                    /* and its obstacle */
};
/* Checks a move for every replica on these stores, as if all were draining. Each move uses up room on its target.
 * The limits for concurrent moves do not apply. ERR_NOT_LEADER. */
MUST_USE err_t pd_dry_run_drain(struct pd *pd, const uint64_t *stores, size_t count,
                                struct pd_drain *ret, struct err *e);
