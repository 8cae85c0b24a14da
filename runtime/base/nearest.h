/* Finds the known word that a user probably meant, for messages like "did you mean ...?". */
#pragma once

#include <stddef.h>

/* Returns the least number of edits that turn `a` into `b`. An edit inserts, deletes or replaces a character, or
 * swaps two neighbours; no part is edited twice (Damerau 1964, the restricted form). Upper and lower case are equal. If
 * a word is longer than 63 bytes, returns SIZE_MAX / 2. */
size_t nearest_distance(const char *a, const char *b);

/* Returns the element of `words` that was probably meant by `word`, or NULL:
 *
 * 1. Of the near elements, the first one with the smallest nearest_distance() to `word`. An element is near if this
 *    distance is at most a third of the length of the longer of the two words; if that length is 2, it may be 1.
 * 2. Otherwise the first element that begins with `word`, or is a prefix of `word`. The shorter of the two must have at
 *    least three letters. */
const char *nearest(const char *word, const char *const *words, size_t count);
