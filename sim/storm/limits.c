#include "sim_storm/limits.h"

uint64_t limits_random(struct prng *prng, uint64_t lo, uint64_t hi)
{
    uint64_t top = lo;
    unsigned doublings = 0;
    while (top < hi) {
        top *= 2;
        doublings++;
    }
    uint64_t from = lo << prng_range(prng, 0, doublings > 0 ? doublings - 1 : 0);
    return prng_range(prng, from, from * 2 < hi ? from * 2 : hi);
}

void limits_draw(struct prng *prng, struct region_limits *ret)
{
    ret->ready_max = (uint32_t)limits_random(prng, 1, 16);
    ret->keep_max = (uint32_t)limits_random(prng, 1, 256);
    ret->keep_bytes = limits_random(prng, 16, 1 << 20);
    ret->window_max = (uint32_t)limits_random(prng, 1, 4096);
    ret->window_bytes = limits_random(prng, 64, 4 << 20);
    ret->window_ticks = (uint32_t)limits_random(prng, 1, 1000);
    ret->snapshots_out = (uint32_t)prng_range(prng, 1, 4);
    ret->snapshots_in = (uint32_t)prng_range(prng, 1, LIMITS_SNAPSHOTS_IN_MAX);
    ret->part_bytes = limits_random(prng, 64, 1 << 20);
    ret->apply_turn_bytes = limits_random(prng, 16, 4 << 20);
    ret->apply_bytes = limits_random(prng, 64, 16 << 20);
    ret->append_bytes = (uint32_t)limits_random(prng, 64, 1 << 20);
    ret->appends_max = (uint32_t)limits_random(prng, 1, 256);
    ret->quiet_ticks = (uint32_t)limits_random(prng, 5, 50);
    /* not drawn: another random number would change all later choices of every seed */
    ret->asleep_ticks = 20 * ret->quiet_ticks;
    ret->busy_entries = ret->ready_max;
    ret->announce_bytes = ret->append_bytes;
}
