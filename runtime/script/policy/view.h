/* The stores and regions that a placement policy sees during one run (a plan): a copy of the placement driver's view.
 *
 *   loop thread      script_view_copy()    copies everything into one block
 *   script thread    hash tables and sums are computed when a policy first needs them (view_objects.c, filter.c)
 *
 * Only one thread at a time may use a view. */
#pragma once

#include "base/err.h"
#include "pd/policy.h"

struct view;

/* Copies `from` to `*view`, which is NULL or an old view. The memory of the old view is reused, because the page
 * faults of fresh memory would take longer than the copy itself. On ERR_NOMEM `*view` becomes NULL. With
 * `from->lent_regions`, the copy is valid only as long as that array, and `from->regions` points into the copy. */
MUST_USE err_t script_view_copy(const struct pd_view *from, struct view **view);
void script_view_free(struct view *view);                      /* NULL is allowed */
const struct pd_view *script_view_pd(const struct view *view); /* the copied data */
/* The keys of the copy have the shown form (model/slots.h). Appends the stored form of such a key. ERR_NOMEM. */
MUST_USE err_t script_view_stored_key(const struct view *view, struct bytes key, struct buf *ret);

enum { SCRIPT_VIEW_NONE = INT32_MAX }; /* index of a store or region that does not exist */
/* Return the index in the view's `stores` or `regions`; SCRIPT_VIEW_NONE: there is no such store or region. */
uint32_t script_view_find_store(struct view *view, uint64_t id);
uint32_t script_view_find_region(struct view *view, uint64_t id);
/* Returns for each peer in region->peers the index of its store; SCRIPT_VIEW_NONE: the view does not have this store.
 * `region` must belong to `view`. */
const uint32_t *script_view_store_indexes(struct view *view, const struct pd_region_view *region);

/* What a store will have when all directives (to move, add or remove a replica) are done. A region counts as led by
 * its present leader, even if a directive removes the leader's replica. The numbers are sums over the view's regions,
 * so they always agree with those regions. The store's own report is not used. */
struct script_view_expected {
    uint64_t regions, leaders, bytes;
    double ops_per_s; /* of the regions that the store leads */
    /* reads of the regions that the store leads, and writes of all regions with a replica on it */
    double reads_per_s, read_bytes_per_s, writes_per_s, write_bytes_per_s;
};
/* `store`: the index of the store, not its id. */
const struct script_view_expected *script_view_expected(struct view *view, uint32_t store);

/* The properties of a region that most filters (filter.h) check. The summaries are a compact array, parallel to the
 * view's regions, so a filter over 100,000 regions reads only 3 MB. */
struct script_view_summary {
    double ops_per_s;
    uint64_t bytes, leader_store;
    bool moves;    /* the region has a directive: a replica is being moved, added or removed */
    bool silent;   /* the leader receives nothing from at least one replica */
    bool measured; /* `bytes` was counted, not estimated */
    /* the leader's store sends heartbeats and a majority of the voters is alive, so the region can make a change */
    bool quorum;
    /* it has exactly the voters and learners that it should have, all on stores of the view */
    bool complete;
    bool mixed, misplaced, misled; /* as the filters of these names */
};
const struct script_view_summary *script_view_summaries(struct view *view);

/* Sets `*ret` to a small made-up view (sample_view.c), on which a newly loaded policy is tried in a dry run. The view
 * has an example of everything that policies decide about. */
MUST_USE err_t script_view_sample(struct view **ret);
