/* What the store's log has of a region whose replica is not open yet. */
#pragma once

#include "storage/log.h"

struct region_log_state {
    struct raft_hs hs;
    raft_index base, last, last_change; /* as in storage_region_state */
    raft_term base_term;
    struct raft_run *runs; /* terms and kinds of the entries (raft/log.h); owned */
    uint32_t nruns;
};

/* Copies the fields of `group` that describe the region's log into `logged`. */
void region_log_state_copy(struct region_log_state *logged,
                           const struct storage_region_state *group);
/* Frees logged->runs. NULL and {0} are allowed. */
void region_log_state_free(struct region_log_state *logged);
/* Returns the state in the form in which storage_each_region() passes it. Its `runs` still belong to `logged`. The
 * caller adds the applied index and the meta. */
struct storage_region_state region_log_state_to_storage(const struct region_log_state *logged,
                                                        uint64_t region);
