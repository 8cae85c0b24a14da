/* See log_state.h. */
#include "log_state.h"

#include <stdlib.h>
#include <string.h>

#include "base/must.h"

void region_log_state_copy(struct region_log_state *logged,
                           const struct storage_region_state *group)
{
    *logged = (struct region_log_state){ .hs = group->hs,
                                         .base = group->base,
                                         .last = group->last,
                                         .last_change = group->last_change,
                                         .base_term = group->base_term,
                                         .nruns = group->nruns };
    if (group->nruns == 0)
        return;
    logged->runs = must_malloc(group->nruns * sizeof logged->runs[0]);
    memcpy(logged->runs, group->runs, group->nruns * sizeof logged->runs[0]);
}

void region_log_state_free(struct region_log_state *logged)
{
    if (logged == NULL)
        return;
    free(logged->runs);
    logged->runs = NULL;
    logged->nruns = 0;
}

struct storage_region_state region_log_state_to_storage(const struct region_log_state *logged,
                                                        uint64_t region)
{
    return (struct storage_region_state){ .region = region,
                                          .hs = logged->hs,
                                          .base = logged->base,
                                          .last = logged->last,
                                          .last_change = logged->last_change,
                                          .base_term = logged->base_term,
                                          .runs = logged->runs,
                                          .nruns = logged->nruns };
}
