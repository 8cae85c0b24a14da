/* Reference-counted blocks of memory (slabs) for received and sent data.
 *
 * Received messages point into a slab and hold a reference to it, so their bytes are not copied. A slab without
 * references returns to its pool, to be used again. A pool belongs to the thread of one event loop: only that thread
 * may call slab_get(). Any thread may call slab_ref() and slab_unref(). */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct slab_pool;

struct slab {
    _Atomic uint32_t refs;
    uint32_t order; /* the size class; only the pool uses it */
    size_t cap;     /* size of `data` */
    struct slab_pool *pool;
    struct slab *next; /* the next free slab; only the pool uses it */
    alignas(16) uint8_t data[];
};

/* seven size classes: 4, 16, 64, 256 KiB, 1, 4, 16 MiB */
enum { SLAB_MIN = 4096, SLAB_CLASSES = 7 };

/* Creates a pool that keeps at most `idle_max` bytes of free slabs. NULL if out of memory. */
struct slab_pool *slab_pool_new(size_t idle_max);
/* Frees the slabs that have no references, and returns their total size. Only on the pool's thread. */
size_t slab_pool_trim(struct slab_pool *pool);
/* Frees the pool. No slab may have a reference any more. NULL is allowed. */
void slab_pool_free(struct slab_pool *pool);
/* Returns the total size of the slabs that have references. Any thread may call this. */
size_t slab_pool_live(const struct slab_pool *pool);

/* Returns a slab of at least `size` bytes with one reference and undefined content. NULL if out of
 * memory, or if `size` is above the largest class. Only on the pool's thread. */
struct slab *slab_get(struct slab_pool *pool, size_t size);
/* Adds a reference, and returns the slab. */
struct slab *slab_ref(struct slab *slab);
/* Removes a reference. If it was the last one, the slab returns to its pool. NULL is allowed. */
void slab_unref(struct slab *slab);
