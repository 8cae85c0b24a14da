/* The operators that are under way, and whether they have taken effect.
 *
 *   accepted proposal --> operator for the region's current epoch --> next heartbeat response to its leader
 *        DONE        the region shows the result of the operator
 *        STALE       another change has given the region a new epoch; the operator has no effect
 *        TIMED_OUT   neither DONE nor STALE after PD_OPERATOR_TIMEOUT_NS; the change may still be under way
 *
 * Each region has at most one operator. Operators are not persisted: the next PD leader continues from the directives
 * and the state of the regions. */
#pragma once

#include "pd/directives.h"
#include "pd/ids.h"
#include "pd/operator_record.h"
#include "pd/regions.h"

#define PD_OPERATOR_TIMEOUT_NS (UINT64_C(10) * 1000000000)

struct pd_running_operator {
    struct list node;
    enum pd_kind kind;
    uint64_t from, to;     /* stores, as in the proposal */
    struct pd_operator op; /* `op.key` points into `key` */
    struct buf key;
    uint64_t started;        /* env_now() */
    struct pd_origin origin; /* the record of its proposal, which gets the result */
    char reason[240], file[128];
};
struct pd_operators {
    struct list items; /* struct pd_running_operator.node */
    uint64_t last_id;
};

void pd_operators_init(struct pd_operators *t);
void pd_operators_free(struct pd_operators *t);
/* Return the operator of a region, and the operator with this id; NULL: there is none. */
struct pd_running_operator *pd_operators_find(const struct pd_operators *t, uint64_t region);
struct pd_running_operator *pd_operators_find_id(const struct pd_operators *t, uint64_t id);
/* Returns true if the region is being merged into its left neighbour. */
bool pd_operators_merges_away(const struct pd_operators *t, uint64_t region);
/* Creates the operator for a checked proposal. `right`: the right neighbour, only for a merge. ERR_SERVER_IS_BUSY: no
 * ids are left for new peers and regions until the PD leader has saved a higher bound (ids.h). */
MUST_USE err_t pd_operators_add(struct pd_operators *t, const struct pd_proposal *proposal,
                                const struct pd_region_view *region,
                                const struct pd_region_view *right, struct pd_ids *ids,
                                uint64_t now, struct pd_running_operator **ret, struct err *e);
void pd_operators_remove(struct pd_running_operator *running);

enum pd_progress {
    PD_PROGRESS_PENDING,
    PD_PROGRESS_DONE,
    PD_PROGRESS_STALE,
    PD_PROGRESS_TIMED_OUT
};
enum pd_progress pd_operators_progress(const struct pd_running_operator *op,
                                       const struct pd_region_view *region, uint64_t now);
