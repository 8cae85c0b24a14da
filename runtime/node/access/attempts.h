/* Limits failed logins of each user and each address with leaky buckets, in memory of a fixed size.
 *
 * A name is a user name or an address. Every `forget_interval_ns` one of its failures is forgotten. While
 * `failures_max` or more are left, the name has to wait. A hash with a secret key assigns each name to a slot. Names in
 * the same slot share their failures, but nobody can find out which names these are. */
#pragma once

#include "base/buf.h"

enum { ATTEMPTS_SLOTS = 4096, ATTEMPTS_KEY = 32 };

struct attempts {
    uint8_t key[ATTEMPTS_KEY];             /* secret key of the hash; random */
    uint64_t forget_interval_ns;           /* interval at which one failure is forgotten */
    uint64_t failures_max;                 /* with this many failures a name has to wait */
    uint64_t forgotten_at[ATTEMPTS_SLOTS]; /* env_now() when all failures of a slot are forgotten */
};

/* Returns for how many ns the user or address `name` has to wait before the next attempt; 0: it may try now. */
uint64_t attempts_wait(const struct attempts *a, struct bytes name, uint64_t now);
/* Records a failed login. */
void attempts_failed(struct attempts *a, struct bytes name, uint64_t now);
