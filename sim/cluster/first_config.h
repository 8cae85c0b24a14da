/* The config with which a simulated node begins. */
#pragma once

#include "sim_cluster/cluster.h"

/* Small sizes, so that in an hour of virtual time many segments of the log fill up, many memtables are written, and
 * many replicas need snapshots. */
enum {
    SEGMENT_BYTES = 256 << 10,
    LAG_MAX = 200, /* entries: a replica that lags further gets a snapshot */
    MEMTABLE_BYTES = 4 << 10,
    BALLAST_BYTES = 16 << 10,
    SPARE_SEGMENTS = 1,
};

/* Sets the config of a node, with these sizes and the addresses of the initial members. */
void first_config(const struct sim_cluster_config *c, unsigned index, bool is_gateway,
                  struct config *config);
