/* Hash maps from bytes or u64 numbers to pointers. Open addressing; the hash is XXH3 with a seed
 * that the caller gives each map.
 *
 * Ownership: the map owns only its table. Byte keys are borrowed and must not change while their
 * entry is in the map; usually the key is a member of the object that the value points to. Values
 * are never NULL, so NULL means "no entry". A map has either byte keys or u64 keys, not both.
 *
 * The seed should be unknown to clients; otherwise they could choose keys with equal hashes and
 * make the map slow. The order of iteration depends only on the seed and the earlier calls, so a
 * simulation can be repeated exactly. Nothing that is stored or sent may depend on that order. */
#pragma once

#include "base/buf.h"

struct map_entry {
    uint64_t hash;    /* of `key`, or of `id` for a u64 key */
    struct bytes key; /* byte keys; for a u64 key, `data` is NULL and `id` is the key */
    uint64_t id;
    void *value; /* NULL: the slot is free */
};

struct map {
    struct map_entry *entries; /* `cap` slots, a power of two; NULL if `cap` is 0 */
    size_t count, cap;
    uint64_t seed;
};

/* Initialises an empty map, without allocating. */
void map_init(struct map *m, uint64_t seed);
/* Frees the table, but not the values. The map is then empty and can be used again. */
void map_free(struct map *m);
/* The same, but also passes each value to free(). */
void map_free_with_values(struct map *m);

/* Removes all entries and keeps the table. */
void map_clear(struct map *m);

/* Returns the value of `key`; NULL: there is none. */
void *map_get(const struct map *m, struct bytes key);
void *map_get_u64(const struct map *m, uint64_t key);
/* Sets the value of `key`. `*old` gets the value that was replaced, or NULL; `old` may be NULL.
 * If the entry exists, its key pointer is replaced too: from then on it borrows the new `key`. On ERR_NOMEM
 * nothing has changed. */
MUST_USE err_t map_put(struct map *m, struct bytes key, void *value, void **old);
MUST_USE err_t map_put_u64(struct map *m, uint64_t key, void *value, void **old);
/* Removes the entry and returns its value; NULL: there was none. */
void *map_remove(struct map *m, struct bytes key);
void *map_remove_u64(struct map *m, uint64_t key);

/* Returns the first entry at or after slot `*cursor`, and sets the cursor to the slot after it.
 * Begin with 0. NULL: there are no more. */
struct map_entry *map_next(const struct map *m, size_t *cursor);
/* The body must not add or remove entries. The outer loop runs once, only to declare the cursor. */
#define map_for_each(entry, m)                                                                     \
    for (size_t entry##_cursor = 0, entry##_once = 1; entry##_once; entry##_once = 0)              \
        for (struct map_entry * entry; (entry = map_next((m), &entry##_cursor)) != NULL;)

/* The hash function of the maps, for other tables in memory. */
uint64_t map_hash_bytes(struct bytes key, uint64_t seed);
