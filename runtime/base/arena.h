/* A bump arena with a cap: many small allocations, freed together.
 *
 *   first chunk: often on the caller's stack     further chunks: from malloc
 *   [ used ......... | free ... ]            ->   [ used ... | free ................... ]
 *
 * Code that decodes untrusted input allocates from an arena. So the cap limits the memory, whatever lengths the input
 * declares. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct arena_chunk;

struct arena {
    uint8_t *at, *end;          /* the free part of the current chunk */
    struct arena_chunk *chunks; /* those from malloc, newest first */
    void *first;                /* the caller's chunk, or NULL */
    size_t first_len;
    size_t used, cap; /* bytes handed out, with padding, and their limit */
    bool refused;     /* an allocation failed since the last reset */
};

/* Initialises an arena that hands out at most `cap` bytes. Each allocation is rounded up to a multiple of 16 bytes.
 * `first` (may be NULL) is a chunk of `first_len` bytes that the caller owns and keeps until the arena is freed. */
void arena_init(struct arena *a, size_t cap, void *first, size_t first_len);
/* Returns `size` bytes, aligned for any type, not cleared. NULL: the cap would be exceeded, or out of memory.
 * A size of 0 gives a valid address too. */
void *arena_alloc(struct arena *a, size_t size);
/* Returns cleared memory for `count` objects of `size` bytes. NULL also if count * size overflows. */
void *arena_zalloc(struct arena *a, size_t count, size_t size);
/* Frees all allocations. The next ones begin in the caller's chunk again. */
void arena_reset(struct arena *a);
/* The same as arena_reset(); for the end of the arena's life. {0} is allowed. */
void arena_free(struct arena *a);
/* Overwrites the chunks that the arena has allocated, and frees them: for a password or another secret. */
void arena_wipe(struct arena *a);

/* The functions of a ProtobufCAllocator (protobuf-c): arena_alloc(), and a free that does nothing. */
void *arena_allocator_alloc(void *arena, size_t size);
void arena_allocator_free(void *arena, void *pointer);
