/* The storage benchmark compares two sides, which share this file.
 *
 *   storage_bench.c   measures both sides in turn, and prints a table
 *   storage_ours.c    side "ours": the storage library
 *   storage_rocks.c   side "bare": plain RocksDB C calls with the same durability */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum {
    BENCH_KEY_SIZE = 16,    /* bytes */
    BENCH_VALUE_SIZE = 128, /* bytes */
    BENCH_KEYS = 100000,    /* number of keys; all exist when the measurement begins */
    BENCH_BATCH_MAX = 1000,
};

enum bench_op { BENCH_PUT, BENCH_CAS };

struct bench_case {
    /* `goal`: the wanted ratio of operations per second, ours / bare; "": no goal */
    const char *name, *goal;
    enum bench_op op;
    unsigned batch; /* operations that share one sync */
    bool lanes;     /* storage library only: log and apply on separate threads, as in a node */
};

struct bench_result {
    bool ok;
    double seconds, cpu_seconds;
    uint64_t ops;
    uint64_t p50_ns, p99_ns;      /* latency of a call: one operation or a whole batch */
    double log_bytes, user_bytes; /* written to the log; size of the written keys and values */
    double peak_mib;              /* peak memory of the process */
    char error[400];
};

/* Measures one side for `seconds` in the empty directory `dir`. Call it in a new process, which does nothing else. */
typedef void bench_side(const struct bench_case *what, const char *dir, double seconds,
                        struct bench_result *ret);
bench_side bench_ours, bench_rocks;

/* ---- Workload ---- */

/* xorshift64. `*state` must not be 0. */
static inline uint64_t bench_random(uint64_t *state)
{
    uint64_t x = *state;
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    return *state = x;
}

/* Makes the key with this number. The keys are spread over the whole key space. Both sides of the benchmark use the
 * same keys. */
void bench_key(uint32_t number, uint8_t out[BENCH_KEY_SIZE]);
/* Makes a random value, which does not compress. */
void bench_value(uint64_t *random, uint8_t out[BENCH_VALUE_SIZE]);

/* ---- Times ---- */

/* The latencies of one thread's calls. */
struct bench_samples {
    uint32_t *ns;
    size_t count, cap;
};

uint64_t bench_now(void); /* nanoseconds */
double bench_cpu(void);   /* CPU seconds of this process, all threads */
void bench_samples_add(struct bench_samples *samples, uint64_t ns);
/* Computes p50 and p99 of the samples of all threads and frees them. */
void bench_samples_finish(struct bench_samples *samples, unsigned n, struct bench_result *ret);
