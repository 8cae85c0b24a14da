/* Sets of holes against a model: one flag for each key of one byte. */
#include "holes.h"

#include "base/prng.h"
#include "base/test.h"

enum { KEYS = 12 }; /* as a bound: no end */
static const uint8_t keys[KEYS] = { 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11 };

static struct range_part part_of(enum engine_family family, unsigned from, unsigned to)
{
    return (struct range_part){ family, bytes_from(keys + from, 1),
                                to < KEYS ? bytes_from(keys + to, 1) : (struct bytes){ 0 } };
}

/* The hole that is found must be the whole run of lost keys. */
static void check_find(struct bytes holes, const bool lost[KEYS], enum engine_family family,
                       unsigned from, unsigned to, bool down)
{
    struct range_part part = part_of(family, from, to), hole;
    unsigned first = KEYS, end;
    for (unsigned k = from; k < to; k++)
        first = lost[k] && (down || first == KEYS) ? k : first;
    CHECK_EQ(holes_find(holes, &part, down, &hole), first < KEYS);
    if (first == KEYS)
        return;
    for (end = first; end < KEYS && lost[end];)
        end++;
    while (first > 0 && lost[first - 1])
        first--;
    CHECK_BYTES(hole.start, part_of(family, first, end).start);
    CHECK_BYTES(hole.end, part_of(family, first, end).end);
}

TEST(holes_are_united_cut_and_found)
{
    bool lost[2][KEYS] = { 0 };
    struct buf holes = { 0 };
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 5000; i++) {
        enum engine_family family = (enum engine_family)prng_below(&prng, 2);
        unsigned from = (unsigned)prng_below(&prng, KEYS);
        unsigned to = (unsigned)prng_range(&prng, from + 1, from + 4 < KEYS ? from + 4 : KEYS);
        bool adds = prng_chance(&prng, 1, 2), changes = false;
        check_find(buf_bytes(&holes), lost[family], family, from, to, /* down */ false);
        check_find(buf_bytes(&holes), lost[family], family, from, to, /* down */ true);
        for (unsigned k = from; k < to; k++) {
            changes = changes || lost[family][k] != adds;
            lost[family][k] = adds;
        }
        struct range_part part = part_of(family, from, to);
        CHECK_EQ((adds ? holes_add : holes_remove)(&holes, &part), changes);
    }
    buf_free(&holes);
}

TEST_MAIN()
