/* The checks that every proposal must pass, whether it is from a policy, the built-in repair or a person.
 *
 * A policy may be wrong, late or malicious. A refusal gives the reason. The leader of the region checks each
 * operator again, against the present state of the region (region/admin/propose_change.c). */
#pragma once

#include "pd/repair.h"

enum {
    PD_BEHIND_MAX = 1024, /* the most log entries that a caught-up replica may lack */
    /* If a region's leader is on a store that has sent no heartbeat for this long, the region is not changed. */
    PD_REPORT_AGE_MAX_MS = 30000,
    /* How many replicas may move at the same time: to and from one store, and in the cluster. A cluster with more
     * stores that are up may move one for each of them. Repairs have twice these limits. */
    PD_STORE_MOVES_MAX = 4,
    PD_CLUSTER_MOVES_MAX = 64,
};

/* Returns ERR_OK if the proposal may be carried out now. `region`: the present state of the proposal's region; NULL:
 * there is no such region. Uses only the stores of `view`, and only `replicas`, `down_ms` and `free_min` of
 * `config`. */
MUST_USE err_t pd_check(const struct pd_view *view, const struct pd_region_view *region,
                        const struct pd_proposal *proposal, const struct pd_repair_config *config,
                        struct err *e);

/* The additional checks of a merge, after pd_check(). `right`: the region whose start key is the end key of `left`;
 * NULL: there is none. */
MUST_USE err_t pd_check_merge(const struct pd_region_view *left, const struct pd_region_view *right,
                              struct err *e);

/* Returns the name of a kind, such as "split" or "move". */
const char *pd_kind_name(enum pd_kind kind);
/* Find a store, and the replica of a region on a store. NULL: there is none. */
const struct pd_store_view *pd_check_find_store(const struct pd_view *view, uint64_t id);
const struct pd_peer_view *pd_check_find_peer(const struct pd_region_view *region, uint64_t store);
/* Returns true if the replica is the leader, or is alive and lacks at most PD_BEHIND_MAX log entries. */
bool pd_check_is_caught_up(const struct pd_peer_view *peer);
