/* Loads memory into the CPU's cache before it is used, so that the misses of its cache lines overlap. */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum { PREFETCH_LINE_BYTES = 64 };

/* `start` may be any address, also NULL. Always inlined: gcc finds no effect in this function, and would drop calls of
 * it. */
static inline __attribute__((always_inline)) void prefetch(const void *start, size_t bytes)
{
#pragma GCC unroll 32
    for (size_t at = 0; at < bytes; at += PREFETCH_LINE_BYTES)
        __builtin_prefetch((const void *)((uintptr_t)start + at));
}
