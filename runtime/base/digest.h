/* BLAKE2b digests (RFC 7693) by libsodium. They identify scripts, bundles and other content. */
#pragma once

#include "base/buf.h"

enum { DIGEST_SIZE = 32, DIGEST_MAX = 64, DIGEST_KEY_MAX = 64 }; /* bytes */

struct digest {
    uint8_t bytes[DIGEST_SIZE];
};

/* Selects the fastest code for this CPU. Call it once, when the program starts. The functions of digest.h and sign.h
 * also work without this call, only slower. */
MUST_USE err_t digest_init(void);

/* BLAKE2b-256 of `in`. */
struct digest digest_of(struct bytes in);
static inline bool digest_equal(const struct digest *a, const struct digest *b)
{
    return memcmp(a->bytes, b->bytes, DIGEST_SIZE) == 0;
}

/* Computes the same digest as digest_of() in steps: digest_begin(), any number of digest_add(), digest_end(). A copy of
 * the state can be continued separately. */
struct digest_state {
    alignas(64) uint8_t opaque[384];
};
void digest_begin(struct digest_state *s);
void digest_add(struct digest_state *s, struct bytes more);
struct digest digest_end(struct digest_state *s);

/* Writes the digest of `in` to `out`. The digest has `len` bytes, 1 to DIGEST_MAX. `key` makes it a keyed hash, and has
 * at most DIGEST_KEY_MAX bytes; empty: no key. */
void digest_make(uint8_t *out, size_t len, struct bytes in, struct bytes key);
