/* Interned texts: equal bytes have the same id, so the search compares and hashes integers.
 *
 *   "k1" -> 1   "v-17" -> 2   ...       ids begin at 1 and stay valid; 0 means no text
 *
 * When memory runs out, the program is aborted: a checker without memory cannot give a verdict. */
#pragma once

#include "base/map.h"

struct texts {
    struct map map;
    struct text **items; /* the text with id `i` is items[i - 1] */
    uint32_t count, cap;
};

void texts_init(struct texts *t);
void texts_free(struct texts *t);
/* Returns the id of these bytes. Copies them if they are new. */
uint32_t texts_add(struct texts *t, struct bytes text);
/* Returns the id of these bytes, or 0 if they are not in the set. */
uint32_t texts_find(const struct texts *t, struct bytes text);
/* Returns the bytes with this id, valid as long as `t`. */
struct bytes texts_get(const struct texts *t, uint32_t id);
