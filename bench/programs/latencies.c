#include "latencies.h"

/* Each latency below LATENCIES_SUB has its own bucket. Above, each power of two is divided into LATENCIES_SUB buckets:
 * the six bits after the highest set bit choose the bucket. */
static unsigned bucket_of(uint64_t ns)
{
    if (ns < LATENCIES_SUB)
        return (unsigned)ns;
    unsigned power = 63 - (unsigned)__builtin_clzll(ns), shift = power - 6;
    return (shift + 1) * LATENCIES_SUB + (unsigned)(ns >> shift) - LATENCIES_SUB;
}

/* Returns the upper bound of bucket `b` in ns. This is the inverse of bucket_of(). */
static uint64_t bucket_end(unsigned b)
{
    if (b < LATENCIES_SUB)
        return b;
    unsigned shift = b / LATENCIES_SUB - 1;
    return ((uint64_t)(b % LATENCIES_SUB) + LATENCIES_SUB + 1) << shift;
}

void latencies_record(struct latencies *l, uint64_t ns)
{
    l->count++;
    l->max = ns > l->max ? ns : l->max;
    l->buckets[bucket_of(ns)]++;
}

void latencies_add(struct latencies *to, const struct latencies *from)
{
    to->count += from->count;
    to->max = from->max > to->max ? from->max : to->max;
    for (unsigned b = 0; b < LATENCIES_BUCKETS; b++)
        to->buckets[b] += from->buckets[b];
}

double latencies_ms(const struct latencies *l, double percent)
{
    uint64_t rank = (uint64_t)((double)l->count * percent / 100), seen = 0;
    for (unsigned b = 0; b < LATENCIES_BUCKETS; b++) {
        seen += l->buckets[b];
        if (seen > rank)
            return (double)bucket_end(b) / 1e6;
    }
    return (double)l->max / 1e6;
}
