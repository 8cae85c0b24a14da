#include "memo.h"

#include "base/must.h"
#include "texts.h"

enum { CAP_MIN = 1024 };

/* SplitMix64's finalizer (Steele, Lea, Flood 2014). */
static uint64_t scramble(uint64_t x)
{
    x += 0x9e3779b97f4a7c15;
    x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9;
    x = (x ^ x >> 27) * 0x94d049bb133111eb;
    return x ^ x >> 31;
}

struct fingerprint fingerprint_of(uint64_t first, uint64_t second)
{
    /* the constant is arbitrary: without it, the pair (x, x) would give two equal halves */
    uint64_t a = scramble(scramble(first) + second);
    return (struct fingerprint){ a, scramble(scramble(second ^ 0x5851f42d4c957f2d) + first) };
}

/* Returns the index of the fingerprint in the table, or of the free entry where it belongs. */
static size_t slot_of(const struct memo *m, struct fingerprint fingerprint)
{
    size_t slot = fingerprint.a & (m->cap - 1);
    while ((m->table[slot].a | m->table[slot].b) != 0 &&
           (m->table[slot].a != fingerprint.a || m->table[slot].b != fingerprint.b))
        slot = (slot + 1) & (m->cap - 1);
    return slot;
}

static void grow(struct memo *m)
{
    struct memo old = *m;
    m->cap = old.cap == 0 ? CAP_MIN : 2 * old.cap;
    m->table = must_calloc(m->cap, sizeof *m->table);
    for (size_t i = 0; i < old.cap; i++)
        if ((old.table[i].a | old.table[i].b) != 0)
            m->table[slot_of(m, old.table[i])] = old.table[i];
    free(old.table);
}

bool memo_add(struct memo *m, struct fingerprint fingerprint)
{
    if (fingerprint.a == 0 && fingerprint.b == 0)
        fingerprint.b = 1; /* {0, 0} marks free entries of the table */
    if (2 * m->count >= m->cap)
        grow(m);
    size_t slot = slot_of(m, fingerprint);
    if ((m->table[slot].a | m->table[slot].b) != 0)
        return false;
    m->table[slot] = fingerprint;
    m->count++;
    return true;
}

void memo_free(struct memo *m)
{
    free(m->table);
    *m = (struct memo){ 0 };
}
