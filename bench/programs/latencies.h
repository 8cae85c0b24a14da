/* A histogram of latencies with 64 buckets for each power of two: values are exact to 1.6 %. */
#pragma once

#include <stdint.h>

/* LATENCIES_SUB: buckets for each power of two. */
enum { LATENCIES_SUB = 64, LATENCIES_BUCKETS = 60 * LATENCIES_SUB };

/* Times are in ns; {0} is an empty histogram. */
struct latencies {
    uint64_t count, max, buckets[LATENCIES_BUCKETS];
};

void latencies_record(struct latencies *l, uint64_t ns);
void latencies_add(struct latencies *to, const struct latencies *from);
/* Returns the given percentile in milliseconds, or 0 if the histogram is empty. */
double latencies_ms(const struct latencies *l, double percent);
