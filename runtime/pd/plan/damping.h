/* Slows down regions that policies send back and forth.
 *
 *   leader or replica:   1 -> 2    2 -> 1    1 -> 2    2 -> 1    pause    1 -> 2    pause, twice as long ...
 *   returns so far:        0         1         2         3                  4
 *
 * A change is a return if it goes to a store that the region's leader, or one of its replicas, has left lately. There
 * are two counts. Each starts from 0 again if its last return is longer ago than its memory, not counting pauses.
 *
 *           back within   pauses from   for
 *   quick   10 minutes    return 3      5 minutes, doubled each time, up to an hour
 *   slow    4 hours       return 6      twice as long as it was away, up to 4 hours
 *
 * A region's earlier stores are forgotten when it splits or merges, when a store comes, goes or restarts, and when the
 * number of all regions changes by more than 1/16. Other scripts or parameters end all pauses and counts.
 *
 * Rounds are slow because each region waits for its turn. So all is forgotten when the policies rest for 90 minutes, as
 * they do in a daily rhythm. The slow count and its pause also end with an urgent change, or on a slow disk.
 *
 * A pause never holds back an administrator, a step of a directive, or a change that is urgent: one that adds or
 * removes a replica, or leaves a store that is not up, is nearly full, or must not lead. Nothing is saved, so a new PD
 * leader starts from 0. */
#pragma once

#include "base/map.h"
#include "base/value.h"
#include "pd/policy.h"

struct pd;

enum {
    PD_DAMPING_RETURNS = 3, /* from this return on, a pause follows each */
    PD_DAMPING_PAUSE_MS = 300000,
    PD_DAMPING_PAUSE_MAX_MS = 3600000,
    PD_DAMPING_MEMORY_MS = 600000,
};

/* What policies have done to regions lately. */
struct pd_damping {
    struct map regions;   /* struct history, by the id of its region */
    uint64_t last_change; /* the latest of all histories */
    uint64_t generation;  /* of the scripts that have made these changes */
    /* Further regions that are not paused are remembered only for PD_DAMPING_MEMORY_MS. */
    size_t slow_regions_max;
};
void pd_damping_init(struct pd_damping *t, uint64_t seed);
void pd_damping_free(struct pd_damping *t);

/* Checks a proposal of the policies. ERR_FAILED_PRECONDITION: it must wait until the region's pause has ended. */
MUST_USE err_t pd_damping_check(const struct pd *pd, const struct pd_proposal *p, struct err *e);
/* Records a proposal of the policies that was accepted. May begin a pause. Returns 0 unless it is a return, and else
 * the count of returns so far. The guard `movement` judges by this count (lua/lib/guards/causes.lua). */
unsigned pd_damping_record(struct pd *pd, const struct pd_proposal *p);
/* Forgets the regions that have been left alone for long enough. */
void pd_damping_expire(struct pd *pd);
/* Ends all pauses and counts, so that a new policy can undo what the last one has done. */
void pd_damping_reset(struct pd *pd);
/* Does so if the node has loaded other scripts since the last call. */
void pd_damping_set_generation(struct pd *pd, uint64_t generation);

/* Returns the number of regions that are paused now. */
size_t pd_damping_count(const struct pd *pd);
/* Makes `ret` a list of at most `max` paused regions, each a map with `id`, `pause_ms` (the time left) and `why`, a
 * text that names both reasons. */
void pd_damping_describe(const struct pd *pd, size_t max, struct value *ret);
