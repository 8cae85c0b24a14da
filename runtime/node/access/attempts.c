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
    /* One failure is forgotten every `forget_interval_ns`, and none is left at `all_forgotten_at`. A name may try again
     * when at most `failures_max` - 1 are left. That many are forgotten by `allowed_forgotten_at`. */
    uint64_t all_forgotten_at = a->forgotten_at[slot_of(a, name)],
             allowed_forgotten_at = now + (a->failures_max - 1) * a->forget_interval_ns;
    return all_forgotten_at > allowed_forgotten_at ? all_forgotten_at - allowed_forgotten_at : 0;
}

void attempts_failed(struct attempts *a, struct bytes name, uint64_t now)
{
    uint64_t *forgotten_at = &a->forgotten_at[slot_of(a, name)];
    *forgotten_at = (*forgotten_at > now ? *forgotten_at : now) + a->forget_interval_ns;
}
