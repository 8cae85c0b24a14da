#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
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

static bool overlap(const struct route *left, const struct route *right)
{
    return left->end_unbounded || bytes_compare(left->end, right->start) > 0;
}

/* Copies the routes, their loads and their keys into the page, and sets `disjoint` and `ephemeral`. `keys` is the
 * page's memory for keys. */
static void fill_page(struct catalog_page *p, const struct route *routes, uint8_t *keys)
{
    p->disjoint = true;
    for (size_t i = 0; i < p->count; i++) {
        struct route *r = &p->entries[i].route;
        *r = routes[i];
        r->load = 0;
        r->start = shares_bound(routes, i) ? p->entries[i - 1].route.end
                                           : copy_key(&keys, routes[i].start);
        r->end = copy_key(&keys, routes[i].end);
        atomic_init(&p->entries[i].load, routes[i].load);
        p->ephemeral = p->ephemeral || r->id == 0;
        p->disjoint = p->disjoint && (i == 0 || !overlap(&routes[i - 1], r));
    }
}

static struct catalog_page *page_new(const struct route *routes, size_t count)
{
    size_t per_route = sizeof(struct catalog_entry) + sizeof(uint64_t);
    size_t bytes = sizeof(struct catalog_page) + count * per_route + key_bytes(routes, count);
    /* the first start key is left out, because it is often empty */
    size_t shared =
        count < 3 ? 0 : bytes_shared_prefix_len(routes[1].start, routes[count - 1].start);
    struct catalog_page *p = must_malloc(bytes);
    *p = (struct catalog_page){
        .count = count, .bytes = bytes, .shared = shared, .heads = (uint64_t *)(p->entries + count)
    };
    fill_page(p, routes, (uint8_t *)(p->heads + count));
    for (size_t i = 0; i < count; i++)
        p->heads[i] = head_of(routes[i].start, p->shared);
    return p;
}

void catalog_table_append_page(struct catalog_table *t, struct catalog_page *page)
{
    const struct route *last = catalog_table_last(t), *first = &page->entries[0].route;
    t->disjoint = t->disjoint && page->disjoint && (last == NULL || !overlap(last, first));
    t->ephemeral = t->ephemeral || page->ephemeral;
    must_grow(t->slots, t->page_cap, t->page_count + 1);
    t->slots[t->page_count++] = (struct catalog_slot){ page, t->count, first->start };
    t->count += page->count;
    t->bytes += page->bytes;
    atomic_fetch_add(&page->tables, 1);
}

void catalog_table_append(struct catalog_table *t, const struct route *routes, size_t count)
{
    /* pages of equal size: a full one that gets one more route becomes two halves */
    size_t pages = (count + CATALOG_PAGE_ROUTES - 1) / CATALOG_PAGE_ROUTES;
    for (size_t done = 0; pages > 0; pages--) {
        size_t n = (count - done) / pages;
        catalog_table_append_page(t, page_new(routes + done, n));
        done += n;
    }
}

struct catalog_table *catalog_table_new(const struct route *routes, size_t count,
                                        const struct catalog_identity *identity)
{
    struct catalog_table *t = must_malloc(sizeof *t);
    *t = (struct catalog_table){ .identity = *identity, .bytes = sizeof *t, .disjoint = true };
    catalog_table_append(t, routes, count);
    return t;
}

void catalog_table_finish(struct catalog_table *t)
{
    if (t->page_count < 2)
        return;
    t->shared = bytes_shared_prefix_len(t->slots[1].start, t->slots[t->page_count - 1].start);
    t->heads = must_malloc(t->page_count * sizeof *t->heads);
    for (size_t i = 0; i < t->page_count; i++)
        t->heads[i] = head_of(t->slots[i].start, t->shared);
}

void catalog_table_free(struct catalog_table *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->page_count; i++)
        if (atomic_fetch_sub(&t->slots[i].page->tables, 1) == 1)
            free(t->slots[i].page);
    free(t->slots);
    free(t->heads);
    free(t);
}

/* ---- Searching ---- */

/* Returns the index of the last route in [low, high) that starts at or before `key`; there must be one. The binary
 * search compares 8 bytes of each key as a number (head_of()). It compares whole keys only if these bytes are equal. */
static size_t last_start_up_to(const struct catalog_page *t, struct bytes key, size_t low,
                               size_t high)
{
    uint64_t head = head_of(key, t->shared);
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        uint64_t middle_head = t->heads[middle];
        const struct route *r = &t->entries[middle].route;
        bool at_or_before =
            middle_head != head ? middle_head < head : bytes_compare(r->start, key) <= 0;
        low = at_or_before ? middle : low;
        high = at_or_before ? high : middle;
    }
    return low;
}

/* Returns the index of the last route that starts at or before `key`; the number of routes if there is none. */
static size_t floor_index(const struct catalog_page *t, struct bytes key)
{
    if (bytes_compare(key, t->entries[0].route.start) < 0)
        return t->count;
    if (t->count == 1)
        return 0;
    /* All start keys except the first have a common prefix of t->shared bytes, which t->heads leaves out. So `key` is
     * compared with that prefix here. If it is less, the answer is the first route; if greater, the last route. */
    struct bytes shared = bytes_from(t->entries[1].route.start.data, t->shared);
    int order =
        bytes_compare(bytes_from(key.data, key.len < t->shared ? key.len : t->shared), shared);
    if (order < 0)
        return 0;
    return order > 0 ? t->count - 1 : last_start_up_to(t, key, 0, t->count);
}

size_t catalog_table_page_of(const struct catalog_table *t, struct bytes key)
{
    if (t->page_count < 2 || bytes_compare(key, t->slots[1].start) < 0)
        return 0;
    size_t low = 1, high = t->page_count - 1;
    if (bytes_compare(key, t->slots[high].start) >= 0)
        return high;
    /* the key is between two that have the shared prefix, so it has that too */
    for (uint64_t head = head_of(key, t->shared); high - low > 1;) {
        size_t middle = low + (high - low) / 2;
        bool at_or_before = t->heads[middle] != head
                                ? t->heads[middle] < head
                                : bytes_compare(t->slots[middle].start, key) <= 0;
        low = at_or_before ? middle : low;
        high = at_or_before ? high : middle;
    }
    return low;
}

size_t catalog_table_floor(const struct catalog_table *t, struct bytes key)
{
    if (t->count == 0)
        return 0;
    const struct catalog_slot *slot = &t->slots[catalog_table_page_of(t, key)];
    size_t index = floor_index(slot->page, key);
    return index < slot->page->count ? slot->first + index : t->count;
}

const struct route *catalog_table_find(const struct catalog_table *t, struct bytes key)
{
    if (t->count == 0)
        return NULL;
    const struct catalog_page *p = t->slots[catalog_table_page_of(t, key)].page;
    size_t index = floor_index(p, key);
    if (index == p->count)
        return NULL;
    const struct route *r = &p->entries[index].route;
    /* `key` is less than the start of the next route. So if `r` ends exactly there, `r` has the key. The table stores
     * such a shared bound only once, so comparing the two pointers detects this case. That saves reading the end key,
     * which would probably be a cache miss. */
    if (r->end_unbounded ||
        (index + 1 < p->count && p->entries[index + 1].route.start.data == r->end.data))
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
        index = catalog_table_floor(t, start);
        if (index == t->count)
            index = 0; /* all starts are greater than `start` */
    }
    while (index < t->count && !ends_after(catalog_table_at(t, index), start))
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
    size_t low = 0, high = t->page_count;
    while (high - low > 1) {
        size_t middle = low + (high - low) / 2;
        *(t->slots[middle].first <= index ? &low : &high) = middle;
    }
    return &t->slots[low].page->entries[index - t->slots[low].first].route;
}

const struct route *catalog_table_last(const struct catalog_table *t)
{
    const struct catalog_page *p = t->count > 0 ? t->slots[t->page_count - 1].page : NULL;
    return p != NULL ? &p->entries[p->count - 1].route : NULL;
}

const struct catalog_identity *catalog_table_identity(const struct catalog_table *t)
{
    return &t->identity;
}

static _Atomic uint64_t *load_of(const struct route *r)
{
    return &container_of((struct route *)(uintptr_t)r, struct catalog_entry, route)->load;
}

uint64_t catalog_table_accesses(const struct route *r)
{
    return atomic_load_explicit(load_of(r), memory_order_relaxed);
}

uint64_t catalog_table_count_access(const struct route *r)
{
    return atomic_fetch_add_explicit(load_of(r), 1, memory_order_relaxed) + 1;
}

void catalog_table_reset_load(const struct route *r)
{
    atomic_store_explicit(load_of(r), 0, memory_order_relaxed);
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
