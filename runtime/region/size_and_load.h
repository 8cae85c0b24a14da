/* Size and load of regions. */
#pragma once

#include "env/env.h"
#include "region/region.h"
#include "storage/rows.h"

struct region_load {
    /* counters since this replica was opened; `last_*`: their values when the rates were last updated */
    uint64_t reads, writes, last_reads, last_writes;
    double reads_per_s, writes_per_s; /* decayed means of the last minute */
    double read_bytes_per_s, write_bytes_per_s;
    uint64_t new_read_bytes, new_write_bytes; /* since the rates were last updated */
    struct region_zones *zones;               /* owned; NULL: no request with a zone lately */
    double reported;          /* sum of both rates when the region was last reported */
    struct storage_size size; /* as last measured, or as estimated after a split or merge */
    uint64_t grown;           /* bytes written since the last measurement began */
    /* estimated fraction of `grown` that does not replace older rows, 0 to 1 */
    double new_fraction;
    uint64_t measured_ns; /* env_now() of the last measurement */
    uint64_t changed;     /* rows written or deleted since the last measurement began */
    bool measured;        /* `size` comes from a measurement of the rows in the present range */
};

/* The measurement that is running. */
struct region_measurement {
    struct region_store *rs;
    struct region *region; /* NULL: no measurement runs */
    struct buf start, end; /* copy of its range */
    bool end_unbounded;
    /* the region's version, load.grown and load.changed when the measurement began */
    uint64_t version, grown, changed;
    struct storage_size size;
    struct env_job job;
    err_t rc;
    struct err error;
};

/* Counts requests from a zone. Allocates `*zones` if it is NULL; the caller frees it with free(). Does nothing if
 * `name` is empty or too long, or if there is no memory. */
void region_load_zones_add(struct region_zones **zones, struct bytes name, uint64_t requests);
/* Multiplies all counts by `factor`, and removes zones with less than a thousandth of the requests. NULL is allowed. */
void region_load_zones_decay(struct region_zones *zones, double factor);

/* every second: measures the next regions that need it */
void region_load_tick(struct region_store *rs);
uint64_t region_load_bytes(const struct region_load *l); /* estimated size now */
/* Updates the request rates of all regions that have, or lately had, requests. `seconds`: since the last call. */
void region_load_rates(struct region_store *rs, double seconds);
/* These two functions set estimates, which are used until the next measurement: a split divides the size by its
 * cuts or else halves it, and divides the rates as it divides the sampled keys. A merge adds those of both regions. */
void region_load_split(struct region *r, struct region *right);
void region_load_merged(struct region *r, struct region *right);
