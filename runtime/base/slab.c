/* For each size class the pool has two stacks of free slabs. Only the pool's thread uses `idle`;
 * any thread pushes to `returned`. The pool's thread always takes the whole stack `returned`, never
 * a single slab. So the ABA problem of lock-free stacks cannot occur. */
#include "base/slab.h"

#include <assert.h>
#include <stdlib.h>

#if defined(__SANITIZE_ADDRESS__)
#define SLAB_POISON 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define SLAB_POISON 1
#endif
#endif
#if defined(SLAB_POISON) /* the address sanitizer reports every access to a free slab */
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(at, len)   ((void)(at), (void)(len))
#define ASAN_UNPOISON_MEMORY_REGION(at, len) ((void)(at), (void)(len))
#endif

struct slab_pool {
    struct slab *idle[SLAB_CLASSES];
    _Atomic(struct slab *) returned[SLAB_CLASSES];
    _Atomic size_t idle_bytes, live_bytes; /* sizes of all free slabs, and of all slabs in use */
    size_t idle_max;
};

/* Returns the bytes of a slab in size class `order`. Each class is four times as large as the one before. */
static size_t class_size(uint32_t order)
{
    return (size_t)SLAB_MIN << 2 * order;
}

struct slab_pool *slab_pool_new(size_t idle_max)
{
    struct slab_pool *pool = calloc(1, sizeof *pool);
    if (pool != NULL)
        pool->idle_max = idle_max;
    return pool;
}

static void destroy(struct slab *slab)
{
    ASAN_UNPOISON_MEMORY_REGION(slab->data, slab->cap);
    free(slab);
}

static size_t destroy_all(struct slab *slab)
{
    size_t bytes = 0;
    while (slab != NULL) {
        struct slab *next = slab->next;
        bytes += slab->cap;
        destroy(slab);
        slab = next;
    }
    return bytes;
}

size_t slab_pool_trim(struct slab_pool *pool)
{
    size_t bytes = 0;
    for (uint32_t c = 0; c < SLAB_CLASSES; c++) {
        bytes += destroy_all(pool->idle[c]);
        bytes += destroy_all(atomic_exchange(&pool->returned[c], NULL));
        pool->idle[c] = NULL;
    }
    atomic_fetch_sub(&pool->idle_bytes, bytes);
    return bytes;
}

void slab_pool_free(struct slab_pool *pool)
{
    if (pool == NULL)
        return;
    /* no slab may be in use any more: a later slab_unref() would return it to the freed pool */
    assert(slab_pool_live(pool) == 0);
    slab_pool_trim(pool);
    free(pool);
}

size_t slab_pool_live(const struct slab_pool *pool)
{
    return atomic_load_explicit(&pool->live_bytes, memory_order_acquire);
}

/* Takes a free slab of size class `order` from the stack `idle`. An empty `idle` is first refilled with all slabs of
 * `returned`, the stack to which any thread pushes the slabs that it releases. NULL: there is no free slab. */
static struct slab *take_idle(struct slab_pool *pool, uint32_t order)
{
    if (pool->idle[order] == NULL)
        pool->idle[order] = atomic_exchange(&pool->returned[order], NULL);
    struct slab *slab = pool->idle[order];
    if (slab == NULL)
        return NULL;
    pool->idle[order] = slab->next;
    atomic_fetch_sub(&pool->idle_bytes, slab->cap);
    ASAN_UNPOISON_MEMORY_REGION(slab->data, slab->cap);
    return slab;
}

struct slab *slab_get(struct slab_pool *pool, size_t size)
{
    uint32_t order = 0;
    while (order < SLAB_CLASSES && class_size(order) < size)
        order++;
    if (order == SLAB_CLASSES)
        return NULL;
    struct slab *slab = take_idle(pool, order);
    if (slab == NULL) {
        slab = malloc(sizeof *slab + class_size(order));
        if (slab == NULL)
            return NULL;
        slab->order = order;
        slab->cap = class_size(order);
        slab->pool = pool;
    }
    slab->next = NULL;
    atomic_init(&slab->refs, 1);
    atomic_fetch_add(&pool->live_bytes, slab->cap);
    return slab;
}

struct slab *slab_ref(struct slab *slab)
{
    uint32_t before = atomic_fetch_add_explicit(&slab->refs, 1, memory_order_relaxed);
    assert(before > 0 && before < UINT32_MAX);
    (void)before;
    return slab;
}

/* Keeps the slab for later, or frees it if the pool would then keep more than `idle_max` bytes. */
static void return_to_pool(struct slab *slab)
{
    struct slab_pool *pool = slab->pool;
    size_t cap = slab->cap;
    if (atomic_fetch_add(&pool->idle_bytes, cap) + cap > pool->idle_max) {
        atomic_fetch_sub(&pool->idle_bytes, cap);
        destroy(slab);
    } else {
        ASAN_POISON_MEMORY_REGION(slab->data, cap);
        slab->next = atomic_load_explicit(&pool->returned[slab->order], memory_order_relaxed);
        while (!atomic_compare_exchange_weak(&pool->returned[slab->order], &slab->next, slab))
            continue;
    }
    /* This must be the last access to the pool: its thread may free it as soon as live_bytes is 0. */
    atomic_fetch_sub_explicit(&pool->live_bytes, cap, memory_order_release);
}

void slab_unref(struct slab *slab)
{
    if (slab == NULL)
        return;
    uint32_t before = atomic_fetch_sub_explicit(&slab->refs, 1, memory_order_acq_rel);
    assert(before > 0);
    if (before == 1)
        return_to_pool(slab);
}
