/* The cache of rows (row_cache.h): a set-associative table with CLOCK eviction. */
#include "row_cache.h"

#include <stdatomic.h>

#include "base/codec.h"
#include "base/map.h"
#include "base/must.h"
#include "base/prefetch.h"
#include "base/u64.h"

enum {
    WAYS = 8,             /* the slots in which a row may be */
    BYTES_PER_SLOT = 160, /* so the table takes a tenth of the memory */
    SAMPLE = 17, /* a full cache takes one of this many misses; odd, because a get may miss twice */
    STRIPES = 1024,
    PREFETCH_BYTES = 256,
};

struct row {
    uint32_t era; /* of the cache when the row was added */
    uint16_t key_len, value_len;
    bool was_read;  /* since the hand has passed it */
    uint8_t data[]; /* key, then value */
};

struct slot {
    uint64_t hash;
    struct row *row; /* NULL: free */
};

struct row_cache_change {
    uint64_t hash;
    uint16_t key_len, value_len; /* in `kept`; 0: the row is only dropped */
    bool was_cached, was_read;
    bool is_side; /* of the change before it, and cached if that one is */
};

struct row_cache {
    struct env_lock *lock; /* for all that changes */
    struct slot *slots;
    size_t slot_count, hand;
    uint64_t bytes_max, row_max, misses;
    _Atomic uint64_t bytes;
    uint64_t absent_bytes, absent_misses; /* the first by absent_cost() */
    uint32_t era;                         /* rows of an earlier one are invalid */
    uint64_t generation;                  /* 1 + the number of ended writes */
    /* By hash: the generation from which no write, not even a running one, changes these rows. */
    uint64_t settled[STRIPES];
};

err_t row_cache_new(struct env *env, uint64_t bytes_max, struct row_cache **ret, struct err *e)
{
    struct env_lock *lock;
    err_t rc = env_lock_new(env, &lock, e);
    if (rc != ERR_OK)
        return rc;
    size_t count = (bytes_max / BYTES_PER_SLOT / WAYS + 1) * WAYS;
    uint64_t row_max = bytes_max / 8 < ROW_CACHE_ROW_MAX ? bytes_max / 8 : ROW_CACHE_ROW_MAX;
    *ret = must_malloc(sizeof **ret);
    **ret = (struct row_cache){ .lock = lock,
                                .slots = must_calloc(count, sizeof(struct slot)),
                                .slot_count = count,
                                .bytes_max = bytes_max,
                                .row_max = row_max,
                                .bytes = count * sizeof(struct slot),
                                .generation = 1 };
    return ERR_OK;
}

void row_cache_free(struct row_cache *cache)
{
    if (cache == NULL)
        return;
    for (size_t i = 0; i < cache->slot_count; i++)
        free(cache->slots[i].row);
    free(cache->slots);
    env_lock_free(cache->lock);
    free(cache);
}

uint64_t row_cache_bytes(const struct row_cache *cache)
{
    return cache->bytes;
}

/* No secret seed is needed: keys with equal hashes only keep each other out of the cache. */
uint64_t row_cache_hash(enum engine_family family, struct bytes key)
{
    return map_hash_bytes(key, /* seed */ 0) + family;
}

/* Returns the memory of a row with `len` bytes of key and value. malloc() rounds up, by about an eighth. */
static size_t cost(size_t len)
{
    return sizeof(struct row) + len + len / 8;
}

/* Absent rows may cost a quarter of the cache. So they also take at most half of its slots. */
static size_t absent_cost(const struct row *row)
{
    return row->value_len == 0 ? u64_max(cost(row->key_len), BYTES_PER_SLOT / 2) : 0;
}

static struct slot *set_of(const struct row_cache *cache, uint64_t hash)
{
    return &cache->slots[hash % (cache->slot_count / WAYS) * WAYS];
}

/* At most one row has a hash. NULL: none. */
static struct slot *slot_with(const struct row_cache *cache, uint64_t hash)
{
    struct slot *set = set_of(cache, hash);
    for (struct slot *s = set; s < set + WAYS; s++)
        if (s->hash == hash && s->row != NULL)
            return s;
    return NULL;
}

/* Returns a free slot for a row with this hash. NULL: its set is full. */
static struct slot *free_slot(const struct row_cache *cache, uint64_t hash)
{
    struct slot *set = set_of(cache, hash);
    for (struct slot *s = set; s < set + WAYS; s++)
        if (s->row == NULL)
            return s;
    return NULL;
}

/* Frees the row of a slot. `s` may be NULL. */
static void drop(struct row_cache *cache, struct slot *s)
{
    if (s == NULL || s->row == NULL)
        return;
    cache->bytes -= cost((size_t)s->row->key_len + s->row->value_len);
    cache->absent_bytes -= absent_cost(s->row);
    free(s->row);
    s->row = NULL;
}

/* A row that was read gets a second chance. */
static void evict(struct row_cache *cache, struct slot *s)
{
    if (s->row != NULL && s->row->was_read)
        s->row->was_read = false;
    else
        drop(cache, s);
}

static bool has_room(const struct row_cache *cache, uint64_t hash)
{
    return cache->bytes + cost(cache->row_max) <= cache->bytes_max &&
           free_slot(cache, hash) != NULL;
}

/* Takes a few steps to make room for a row. Returns true if there is room. */
static bool make_room(struct row_cache *cache, uint64_t hash)
{
    enum { STEPS_MAX = 64 };
    for (unsigned step = 0; step < STEPS_MAX && !has_room(cache, hash); step++) {
        cache->hand = (cache->hand + 1) % cache->slot_count;
        bool set_is_full = free_slot(cache, hash) == NULL;
        evict(cache,
              set_is_full ? &set_of(cache, hash)[cache->hand % WAYS] : &cache->slots[cache->hand]);
    }
    return has_room(cache, hash);
}

/* Returns true if one more absent row may be added. At their limit, a sample of the misses replaces others of its set.
 * The misses of a full cache are a sample already. */
static bool admit_absent(struct row_cache *cache, uint64_t hash)
{
    uint64_t max = cache->bytes_max / 4;
    bool is_sample = cache->absent_bytes >= max &&
                     (!has_room(cache, hash) || ++cache->absent_misses % SAMPLE == 0);
    struct slot *set = set_of(cache, hash);
    for (struct slot *s = set; is_sample && s < set + WAYS && cache->absent_bytes >= max; s++)
        if (s->row != NULL && s->row->value_len == 0)
            evict(cache, s);
    return cache->absent_bytes < max;
}

bool row_cache_find(struct row_cache *cache, struct row_cache_lookup *lookup, struct buf *ret)
{
    env_lock_enter(cache->lock);
    struct slot *s = slot_with(cache, lookup->hash);
    if (s != NULL) /* else the miss of the value would begin only after that of the row's header */
        prefetch(s->row, PREFETCH_BYTES);
    if (s != NULL && s->row->era != cache->era)
        drop(cache, s);
    struct row *row = s != NULL ? s->row : NULL;
    bool found = row != NULL && bytes_equal(bytes_from(row->data, row->key_len), lookup->key) &&
                 buf_append(ret, bytes_from(row->data + row->key_len, row->value_len)) == ERR_OK;
    lookup->ticket = 0;
    if (found)
        row->was_read = true;
    else if (has_room(cache, lookup->hash) || ++cache->misses % SAMPLE == 0)
        lookup->ticket = cache->generation;
    env_lock_leave(cache->lock);
    return found;
}

/* The cache must have room, and no row with this hash. */
static struct row *insert(struct row_cache *cache, uint64_t hash, struct bytes key,
                          struct bytes value)
{
    struct row *row = must_malloc(sizeof *row + key.len + value.len);
    uint8_t *at = row->data;
    *row = (struct row){ .era = cache->era,
                         .key_len = (uint16_t)key.len,
                         .value_len = (uint16_t)value.len };
    put_bytes(&at, key);
    put_bytes(&at, value);
    *free_slot(cache, hash) = (struct slot){ hash, row };
    cache->bytes += cost(key.len + value.len);
    cache->absent_bytes += absent_cost(row);
    return row;
}

void row_cache_add(struct row_cache *cache, const struct row_cache_lookup *lookup,
                   struct bytes value)
{
    if (lookup->ticket == 0 || lookup->key.len + value.len > cache->row_max)
        return;
    env_lock_enter(cache->lock);
    if (lookup->ticket >= cache->settled[lookup->hash % STRIPES] &&
        slot_with(cache, lookup->hash) == NULL &&
        (value.len > 0 || admit_absent(cache, lookup->hash)) && make_room(cache, lookup->hash))
        insert(cache, lookup->hash, lookup->key, value);
    env_lock_leave(cache->lock);
}

/* ---- Writes ---- */

/* A search for the rows of a range would hold up all gets. So each row is dropped when a get meets it. */
void row_cache_forget(struct row_cache *cache)
{
    env_lock_enter(cache->lock);
    cache->era++;
    for (size_t i = 0; i < STRIPES; i++)
        cache->settled[i] = cache->generation + 1;
    env_lock_leave(cache->lock);
}

/* Versioned rows keep their values, because each write of one reads it first. So does a side row, which directly
 * follows the versioned row of its key: the end of a lock reads it. For other rows, and for large ones, the copies
 * would cost more than they save. */
void row_cache_write_add(struct row_cache_write *write, enum engine_family family, struct bytes key,
                         struct bytes value)
{
    enum { KEPT_ROW_MAX = 1024, KEPT_BYTES_MAX = 256 << 10 };
    must_grow(write->changes, write->cap, write->count + 1);
    struct row_cache_change *change = &write->changes[write->count++];
    *change = (struct row_cache_change){ .hash = row_cache_hash(family, key) };
    change->is_side = family == ENGINE_DEFAULT && write->count > 1 &&
                      change[-1].hash - ENGINE_CAS == change->hash - ENGINE_DEFAULT;
    if ((family != ENGINE_CAS && !change->is_side) || value.len == 0 ||
        key.len + value.len > KEPT_ROW_MAX || write->kept.len > KEPT_BYTES_MAX)
        return;
    change->key_len = (uint16_t)key.len;
    change->value_len = (uint16_t)value.len;
    must_append(&write->kept, key);
    must_append(&write->kept, value);
}

void row_cache_write_clear(struct row_cache_write *write)
{
    write->count = 0;
    write->has_range = false;
    buf_clear(&write->kept);
}

void row_cache_write_free(struct row_cache_write *write)
{
    free(write->changes);
    buf_free(&write->kept);
}

void row_cache_begin_write(struct row_cache *cache, struct row_cache_write *write)
{
    if (write->has_range)
        row_cache_forget(cache);
    env_lock_enter(cache->lock);
    for (size_t i = 0; i < write->count; i++) {
        struct row_cache_change *change = &write->changes[i];
        struct slot *s = slot_with(cache, change->hash);
        change->was_cached = s != NULL || (change->is_side && change[-1].was_cached);
        change->was_read = s != NULL && s->row->was_read;
        cache->settled[change->hash % STRIPES] = cache->generation + 1;
        drop(cache, s);
    }
    env_lock_leave(cache->lock);
}

static void add_new_values(struct row_cache *cache, const struct row_cache_write *write)
{
    const uint8_t *at = write->kept.data;
    for (size_t i = 0; i < write->count; i++) {
        const struct row_cache_change *change = &write->changes[i];
        struct bytes key = bytes_from(at, change->key_len),
                     value = bytes_from(at + key.len, change->value_len);
        at += key.len + value.len;
        drop(cache, slot_with(cache, change->hash)); /* an earlier value from this write */
        if (value.len > 0 && key.len + value.len <= cache->row_max &&
            (change->was_cached ? make_room(cache, change->hash) : has_room(cache, change->hash)))
            insert(cache, change->hash, key, value)->was_read = change->was_read;
    }
}

void row_cache_end_write(struct row_cache *cache, const struct row_cache_write *write, bool is_done)
{
    env_lock_enter(cache->lock);
    if (is_done && !write->has_range && write->kept.len > 0)
        add_new_values(cache, write);
    cache->generation++;
    env_lock_leave(cache->lock);
}
