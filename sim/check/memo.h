/* The set of search states that the search has visited, as fingerprints of 128 bits.
 *
 * A search state is the set of operations that the search has put into an order so far, and the register's value and
 * version after them. (Papers call it a configuration.) Its fingerprint is the exclusive or of one random number for
 * each of these operations and one for the value and version. The probability that any two of c search states share a
 * fingerprint is below c^2 / 2^129: less than 10^-24 for the default budget. A collision makes the search skip a
 * state. So it could cause a wrong LINEAR_NO, but never a wrong LINEAR_YES. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct fingerprint {
    uint64_t a, b;
};

struct memo {
    /* hash table with `cap` entries, a power of two; {0, 0} is a free entry */
    struct fingerprint *table;
    size_t count, cap;
};

/* Adds a fingerprint. Returns false if it is already in the set. */
bool memo_add(struct memo *m, struct fingerprint fingerprint);
void memo_free(struct memo *m);

/* Returns a pseudo-random number for the pair (`first`, `second`), the same in every run. */
struct fingerprint fingerprint_of(uint64_t first, uint64_t second);
static inline struct fingerprint fingerprint_xor(struct fingerprint x, struct fingerprint y)
{
    return (struct fingerprint){ x.a ^ y.a, x.b ^ y.b };
}
