#include "attempts.h"

#include "base/codec.h"
#include "base/digest.h"

static size_t slot_of(const struct attempts *a, struct bytes name)
{
    uint8_t hash[4];
    digest_make(hash, sizeof hash, name, bytes_from(a->key, sizeof a->key));
    return load_u32(hash) % ATTEMPTS_SLOTS;
}

uint64_t attempts_wait(const struct attempts *a, struct bytes name, uint64_t now)
{
    /* Each failure takes `forget_interval_ns` to forget. The name waits until at most `failures_max` - 1 are left. */
    uint64_t all_forgotten_at = a->forgotten_at[slot_of(a, name)];
    uint64_t left_ns = all_forgotten_at > now ? all_forgotten_at - now : 0;
    uint64_t tolerated_ns = (a->failures_max - 1) * a->forget_interval_ns;
    return left_ns > tolerated_ns ? left_ns - tolerated_ns : 0;
}

void attempts_failed(struct attempts *a, struct bytes name, uint64_t now)
{
    uint64_t *forgotten_at = &a->forgotten_at[slot_of(a, name)];
    *forgotten_at = (*forgotten_at > now ? *forgotten_at : now) + a->forget_interval_ns;
}
