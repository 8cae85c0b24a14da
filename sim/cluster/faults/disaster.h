/* The last stage of a run: stores are lost for good, and an operator follows the manual.
 *
 *   writes, changes of regions,   stores     flotilla recover,     power cut      a lost store    new machines
 *   some stores fall behind   --> are lost --> often interrupted --> everywhere --> is refused  --> join
 *                                                             check          check                           check
 *
 * The recovery is the product's own (recover/run.h). Each check wants one region with a leader for each key, the rows
 * that the manual promises (disaster_rows.h), and new writes. The last one also wants equal replicas, no old ones, and
 * no complaint of `region check`. */
#pragma once

#include "sim_cluster/cluster.h"

struct disaster_counts {
    uint64_t losses;               /* runs in which stores were lost */
    uint64_t recovered;            /* those of them that needed a recovery, and passed the checks */
    uint64_t regions, ranges_lost; /* in the first plans */
    uint64_t interruptions;
};

/* Runs the stage. All of at least two nodes must be up, without faults, and no client may write. An error means that a
 * check has failed. */
MUST_USE err_t disaster_run(struct sim_cluster *c, uint64_t seed, struct disaster_counts *counts,
                            struct err *e);
