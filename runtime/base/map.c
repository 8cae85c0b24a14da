/* Linear probing with the Robin Hood rule. An entry's distance is the number of slots from its home slot (given by its
 * hash) to its actual slot. When a new entry reaches a slot whose entry has a smaller distance than the new one would
 * have there, it takes that slot, and the displaced entry moves on. So distances stay short, and a search can stop at
 * the first entry with a smaller distance than the wanted one would have. Removing an entry moves the following ones
 * back, so there are no tombstones, and old maps are as fast as new ones. */
#include "base/map.h"

#include <assert.h>
#include <stdlib.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

enum { CAP_MIN = 8 };

static uint64_t hash_bytes(const struct map *m, struct bytes key)
{
    return map_hash_bytes(key, m->seed);
}

static uint64_t hash_u64(const struct map *m, uint64_t key)
{
    return XXH3_64bits_withSeed(&key, sizeof key, m->seed);
}

static bool same_key(const struct map_entry *a, const struct map_entry *b)
{
    if (a->hash != b->hash)
        return false;
    if (a->key.data == NULL || b->key.data == NULL) /* u64 keys */
        return a->id == b->id && a->key.len == b->key.len;
    return bytes_equal(a->key, b->key);
}

/* The distance of the entry in `slot` from its home slot. */
static size_t distance(const struct map *m, size_t slot)
{
    return (slot - m->entries[slot].hash) & (m->cap - 1);
}

/* Returns the slot of the entry with the key of `want`; SIZE_MAX: there is none. */
static size_t find(const struct map *m, const struct map_entry *want)
{
    if (m->cap == 0)
        return SIZE_MAX;
    size_t slot = want->hash & (m->cap - 1);
    for (size_t probe_distance = 0;; probe_distance++, slot = (slot + 1) & (m->cap - 1)) {
        const struct map_entry *e = &m->entries[slot];
        /* Robin Hood rule: insert() would have put the wanted key here, displacing an entry with a smaller distance */
        if (e->value == NULL || distance(m, slot) < probe_distance)
            return SIZE_MAX;
        if (same_key(e, want))
            return slot;
    }
}

/* Adds an entry whose key is not in the map. The table must have a free slot. */
static void insert(struct map *m, struct map_entry entry)
{
    size_t slot = entry.hash & (m->cap - 1);
    for (size_t probe_distance = 0;; probe_distance++, slot = (slot + 1) & (m->cap - 1)) {
        struct map_entry *e = &m->entries[slot];
        if (e->value == NULL) {
            *e = entry;
            m->count++;
            return;
        }
        size_t present_distance = distance(m, slot);
        if (present_distance < probe_distance) {
            /* the entry here is nearer to its home slot, so it moves on, and `entry` takes this slot */
            struct map_entry displaced = *e;
            *e = entry;
            entry = displaced;
            probe_distance = present_distance;
        }
    }
}

static err_t grow(struct map *m)
{
    struct map bigger = { .cap = m->cap == 0 ? CAP_MIN : 2 * m->cap, .seed = m->seed };
    bigger.entries = calloc(bigger.cap, sizeof *bigger.entries);
    if (bigger.entries == NULL)
        return ERR_NOMEM;
    map_for_each(e, m)
        insert(&bigger, *e);
    free(m->entries);
    *m = bigger;
    return ERR_OK;
}

static err_t put(struct map *m, struct map_entry entry, void **old)
{
    assert(entry.value != NULL);
    size_t slot = find(m, &entry);
    void *before = NULL;
    if (slot != SIZE_MAX) {
        before = m->entries[slot].value;
        m->entries[slot] = entry;
    } else {
        /* keep the table at most 7/8 full */
        if (m->count + 1 > m->cap / 8 * 7 && grow(m) != ERR_OK)
            return ERR_NOMEM;
        insert(m, entry);
    }
    if (old != NULL)
        *old = before;
    return ERR_OK;
}

static void *remove_entry(struct map *m, const struct map_entry *want)
{
    size_t slot = find(m, want);
    if (slot == SIZE_MAX)
        return NULL;
    void *value = m->entries[slot].value;
    for (;;) { /* following entries that are not in their home slot move one slot back */
        size_t next = (slot + 1) & (m->cap - 1);
        if (m->entries[next].value == NULL || distance(m, next) == 0)
            break;
        m->entries[slot] = m->entries[next];
        slot = next;
    }
    m->entries[slot] = (struct map_entry){ 0 };
    m->count--;
    return value;
}

void map_init(struct map *m, uint64_t seed)
{
    *m = (struct map){ .seed = seed };
}

void map_free(struct map *m)
{
    free(m->entries);
    map_init(m, m->seed);
}

void map_free_with_values(struct map *m)
{
    map_for_each(entry, m)
        free(entry->value);
    map_free(m);
}

void map_clear(struct map *m)
{
    if (m->count > 0)
        memset(m->entries, 0, m->cap * sizeof m->entries[0]);
    m->count = 0;
}

/* Makes the entry for a byte key. A key whose `data` is NULL gets the address of `nothing`, because
 * NULL marks the entries of u64 keys. */
static struct map_entry bytes_entry(const struct map *m, struct bytes key, void *value)
{
    static const uint8_t nothing[1];
    if (key.data == NULL)
        key.data = nothing;
    return (struct map_entry){ .hash = hash_bytes(m, key), .key = key, .value = value };
}

static struct map_entry u64_entry(const struct map *m, uint64_t key, void *value)
{
    return (struct map_entry){ .hash = hash_u64(m, key), .id = key, .value = value };
}

void *map_get(const struct map *m, struct bytes key)
{
    struct map_entry want = bytes_entry(m, key, NULL);
    size_t slot = find(m, &want);
    return slot == SIZE_MAX ? NULL : m->entries[slot].value;
}

void *map_get_u64(const struct map *m, uint64_t key)
{
    struct map_entry want = u64_entry(m, key, NULL);
    size_t slot = find(m, &want);
    return slot == SIZE_MAX ? NULL : m->entries[slot].value;
}

err_t map_put(struct map *m, struct bytes key, void *value, void **old)
{
    return put(m, bytes_entry(m, key, value), old);
}

err_t map_put_u64(struct map *m, uint64_t key, void *value, void **old)
{
    return put(m, u64_entry(m, key, value), old);
}

void *map_remove(struct map *m, struct bytes key)
{
    struct map_entry want = bytes_entry(m, key, NULL);
    return remove_entry(m, &want);
}

void *map_remove_u64(struct map *m, uint64_t key)
{
    struct map_entry want = u64_entry(m, key, NULL);
    return remove_entry(m, &want);
}

struct map_entry *map_next(const struct map *m, size_t *cursor)
{
    while (*cursor < m->cap) {
        struct map_entry *e = &m->entries[(*cursor)++];
        if (e->value != NULL)
            return e;
    }
    return NULL;
}

uint64_t map_hash_bytes(struct bytes key, uint64_t seed)
{
    return XXH3_64bits_withSeed(key.data, key.len, seed);
}
