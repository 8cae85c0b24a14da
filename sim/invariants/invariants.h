/* Checks the state of stores while a simulation runs (README.md). A broken invariant aborts the process, as a failed
 * assertion does. Everywhere `all` may be NULL: then nothing is checked. */
#pragma once

#include "region/region.h"
#include "sim_world/world.h"

struct invariants;

/* The namespaces from `first_txn_ns` to `last_txn_ns` have the mode txn. */
struct invariants *invariants_new(uint32_t first_txn_ns, uint32_t last_txn_ns);
void invariants_free(struct invariants *all);

/* Returns the memory engine on which the stores must be opened. */
const struct engine_ops *invariants_engine(const struct invariants *all);
/* Call these after a store was opened, and before it is closed. */
void invariants_watch(struct invariants *all, struct sim_world *world, struct region_store *rs);
void invariants_forget(struct invariants *all, const struct sim_world *world);
/* From now on replicas may contradict each other, because the run plants a wrong row, gives up a majority, or has
 * disks that lie. */
void invariants_allow_divergence(struct invariants *all);
/* From now on followers may refuse hints, because the run changes their messages. */
void invariants_allow_forged_hints(struct invariants *all);

/* Returns the highest stamp at which a DECIDE has committed, as far as a change log has it; 0: none. */
uint64_t invariants_last_decision(const struct invariants *all);
