#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "table_int.h"

/* Returns the head of a key: its 8 bytes after the first `skip` ones, as a number that sorts like them. Missing bytes
 * count as zeros, so keys with equal heads may differ. */
static uint64_t head_of(struct bytes key, size_t skip)
{
    uint8_t bytes[8] = { 0 };
    if (key.len >= skip + 8)
        return load_u64_be(key.data + skip);
    if (key.len > skip)
        memcpy(bytes, key.data + skip, key.len - skip);
    return load_u64_be(bytes);
}

/* ---- Building ---- */

/* Returns true if route `i` starts where the one before it ends. The table keeps such a key once. */
static bool shares_bound(const struct route *routes, size_t i)
{
    return i > 0 && !routes[i - 1].end_unbounded && bytes_equal(routes[i - 1].end, routes[i].start);
}

/* Returns how many bytes the table needs for its copies of the keys. */
static size_t key_bytes(const struct route *routes, size_t count)
{
    size_t sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += routes[i].end.len + (shares_bound(routes, i) ? 0 : routes[i].start.len);
    return sum;
}

static struct bytes copy_key(uint8_t **at, struct bytes key)
{
    struct bytes copy = { *at, key.len };
    put_bytes(at, key);
    return copy;
}

/* Copies the routes, their loads and their keys into the table, and sets `disjoint` and `ephemeral`. `keys` is the
 * table's memory for keys. */
static void fill_table(struct catalog_table *t, const struct route *routes, uint8_t *keys)
{
    t->disjoint = true;
    for (size_t i = 0; i < t->count; i++) {
        struct route *r = &t->routes[i];
        *r = routes[i];
        r->load = 0;
        r->start =
            shares_bound(routes, i) ? t->routes[i - 1].end : copy_key(&keys, routes[i].start);
        r->end = copy_key(&keys, routes[i].end);
        atomic_init(&t->loads[i], routes[i].load);
        t->ephemeral = t->ephemeral || r->id == 0;
        if (i > 0 && (r[-1].end_unbounded || bytes_compare(r[-1].end, r->start) > 0))
            t->disjoint = false;
    }
}

/* Returns the length of the prefix that all start keys but the first one share (the first is often the empty key). The
 * keys are sorted, so only the second and the last one are compared. */
static size_t shared_prefix_len(const struct catalog_table *t)
{
    if (t->count < 3)
        return 0;
    struct bytes a = t->routes[1].start, b = t->routes[t->count - 1].start;
    size_t n = 0;
    while (n < a.len && n < b.len && a.data[n] == b.data[n])
        n++;
    return n;
}

struct catalog_table *catalog_table_new(const struct route *routes, size_t count,
                                        const struct catalog_identity *identity)
{
    size_t keys_size = key_bytes(routes, count);
    size_t per_route = sizeof(uint64_t) + sizeof(struct route) + sizeof(_Atomic uint64_t);
    size_t bytes = sizeof(struct catalog_table) + count * per_route + keys_size;
    struct catalog_table *t = malloc(bytes);
    if (t == NULL)
        return NULL;
    *t = (struct catalog_table){ .identity = *identity, .count = count, .bytes = bytes };
    /* one block of memory: the struct, then the routes, heads, loads and keys */
    t->routes = (struct route *)(t + 1);
    t->heads = (uint64_t *)(t->routes + count);
    t->loads = (_Atomic uint64_t *)(t->heads + count);
    fill_table(t, routes, (uint8_t *)t + bytes - keys_size);
    t->shared = shared_prefix_len(t);
    for (size_t i = 0; i < count; i++)
        t->heads[i] = head_of(t->routes[i].start, t->shared);
    return t;
}

void catalog_table_free(struct catalog_table *t)
{
    free(t);
}

/* ---- Searching ---- */

/* Returns the index of the last route in [low, high) that starts at or before `key`; there must be one. The binary
 * search compares 8 bytes of each key as a number (head_of()). It compares whole keys only if these bytes are equal. */
static size_t last_start_up_to(const struct catalog_table *t, struct bytes key, size_t low,
                               size_t high)
{
    uint64_t head = head_of(key, t->shared);
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        uint64_t middle_head = t->heads[middle];
        bool at_or_before = middle_head != head ? middle_head < head
                                                : bytes_compare(t->routes[middle].start, key) <= 0;
        low = at_or_before ? middle : low;
        high = at_or_before ? high : middle;
    }
    return low;
}

/* Returns the index of the last route that starts at or before `key`; the number of routes if there is none. */
static size_t floor_index(const struct catalog_table *t, struct bytes key)
{
    if (t->count == 0 || bytes_compare(key, t->routes[0].start) < 0)
        return t->count;
    if (t->count == 1)
        return 0;
    /* All start keys except the first have a common prefix of t->shared bytes, which t->heads leaves out. So `key` is
     * compared with that prefix here. If it is less, the answer is the first route; if greater, the last route. */
    struct bytes shared = bytes_from(t->routes[1].start.data, t->shared);
    int order =
        bytes_compare(bytes_from(key.data, key.len < t->shared ? key.len : t->shared), shared);
    if (order < 0)
        return 0;
    return order > 0 ? t->count - 1 : last_start_up_to(t, key, 0, t->count);
}

const struct route *catalog_table_find(const struct catalog_table *t, struct bytes key)
{
    size_t index = floor_index(t, key);
    if (index == t->count)
        return NULL;
    const struct route *r = &t->routes[index];
    /* `key` is less than the start of the next route. So if `r` ends exactly there, `r` has the key. The table stores
     * such a shared bound only once, so comparing the two pointers detects this case. That saves reading the end key,
     * which would probably be a cache miss. */
    if (r->end_unbounded || (index + 1 < t->count && r[1].start.data == r->end.data))
        return r;
    return bytes_compare(key, r->end) < 0 ? r : NULL;
}

static bool ends_after(const struct route *r, struct bytes start)
{
    return r->end_unbounded || bytes_compare(r->end, start) > 0;
}

size_t catalog_table_seek(const struct catalog_table *t, struct bytes start)
{
    /* Binary search works only for disjoint routes. If routes overlap, the loop below checks them from the first. */
    size_t index = 0;
    if (t->disjoint) {
        index = floor_index(t, start);
        if (index == t->count)
            index = 0; /* all starts are greater than `start` */
    }
    while (index < t->count && !ends_after(&t->routes[index], start))
        index++;
    return index;
}

/* ---- Access to routes and counters ---- */

size_t catalog_table_count(const struct catalog_table *t)
{
    return t->count;
}

const struct route *catalog_table_at(const struct catalog_table *t, size_t index)
{
    assert(index < t->count);
    return &t->routes[index];
}

const struct catalog_identity *catalog_table_identity(const struct catalog_table *t)
{
    return &t->identity;
}

static _Atomic uint64_t *load_of(const struct catalog_table *t, const struct route *r)
{
    assert(r >= t->routes && r < t->routes + t->count);
    return &t->loads[r - t->routes];
}

uint64_t catalog_table_accesses(const struct catalog_table *t, const struct route *r)
{
    return atomic_load_explicit(load_of(t, r), memory_order_relaxed);
}

uint64_t catalog_table_count_access(const struct catalog_table *t, const struct route *r)
{
    return atomic_fetch_add_explicit(load_of(t, r), 1, memory_order_relaxed) + 1;
}

void catalog_table_reset_load(const struct catalog_table *t, const struct route *r)
{
    atomic_store_explicit(load_of(t, r), 0, memory_order_relaxed);
}

void catalog_table_ref(struct catalog_table *t)
{
    atomic_fetch_add_explicit(&t->refs, 1, memory_order_relaxed);
}

void catalog_table_unref(struct catalog_table *t)
{
    if (t == NULL)
        return;
    uint32_t before = atomic_fetch_sub_explicit(&t->refs, 1, memory_order_release);
    assert(before > 0);
}
