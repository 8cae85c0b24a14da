/* Seeded pseudo-random numbers: xoshiro256** (Blackman and Vigna, "Scrambled linear pseudorandom
 * number generators", 2021), initialised with SplitMix64.
 *
 * The same seed gives the same sequence on every machine. For simulations, election timeouts and
 * jitter; never for secrets. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct prng {
    uint64_t s[4];
};

/* Any seed works, also 0. */
void prng_seed(struct prng *p, uint64_t seed);
/* Returns a generator with a sequence of its own, which depends on `stream` and on the current state of `p`. `p` does
 * not change. */
struct prng prng_fork(const struct prng *p, uint64_t stream);
uint64_t prng_u64(struct prng *p);
/* Returns a uniform number from 0 to n - 1; n > 0. */
uint64_t prng_below(struct prng *p, uint64_t n);
/* Returns a uniform number from lo to hi, both included; lo <= hi. */
uint64_t prng_range(struct prng *p, uint64_t lo, uint64_t hi);
/* Returns true with the probability num / den; den > 0. */
bool prng_chance(struct prng *p, uint64_t num, uint64_t den);
/* Returns a uniform number in [0, 1), a multiple of 2^-53. */
double prng_unit(struct prng *p);
void prng_fill(struct prng *p, void *out, size_t len);
