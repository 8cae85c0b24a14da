/* Statistics of the store, for policies, metrics and the console. */
#pragma once

#include "base/prng.h"
#include "region/region.h"

enum {
    REGION_SAMPLE_BYTES = 256, /* of a longer key only the first bytes are sampled */
};

/* A key that was read or written lately: namespace and user key. */
struct region_sample {
    uint8_t key[REGION_SAMPLE_BYTES];
    uint32_t len;
};

/* A random selection of the keys that were read or written lately. */
struct region_reservoir {
    struct prng prng;
    struct region_sample *samples; /* room for config.samples */
    uint32_t count;
    uint64_t accesses;    /* number of reads and writes that the samples represent */
    struct bytes *sorted; /* the result of region_samples() */
};

/* Counters from which the rates and the size in struct region_stats are computed. */
struct region_traffic {
    uint64_t last_update_ns;          /* env_now() of the last update of the rates */
    uint64_t last_reads, last_writes; /* stats.reads and stats.writes at that time */
    uint64_t written_bytes;           /* keys and values, since the start */
    /* number and total size of the rows that were read or written, for the mean size of a row; newer ones count more */
    uint64_t row_count, row_bytes;
};

/* Called while the store opens. Reads some rows, so that the statistics are not empty. */
MUST_USE err_t region_stats_open(struct region_store *rs, struct err *e);
void region_stats_close(struct region_store *rs);
/* Called every second: updates the rates of requests, and the estimated size of the store. */
void region_stats_update(struct region_store *rs);
/* Called for each key that is read or written, in namespace `ns`. Some of these keys become samples
 * (region_samples()). */
void region_stats_sample(struct region_store *rs, uint32_t ns, struct bytes key);
/* Called for each row that is read or written: updates the mean size of rows. */
void region_stats_row(struct region_store *rs, size_t key_len, size_t value_len);
/* Returns the new value of a decayed mean of events per second. `mean`: the old value; `count`: number of events in the
 * last `seconds`. */
double region_stats_decay(double mean, uint64_t count, double seconds);
