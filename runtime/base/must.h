/* Allocations that end the process if there is no memory.
 *
 * For the server, the program and the simulator, where a limit bounds the size and no caller could do anything about a
 * failure. Not for libflotilla and the layers that it links (base, env, net, assert), which return ERR_NOMEM, nor for
 * a size that comes from outside and has not been checked. The caller frees the memory with free(). */
#pragma once

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/err.h"

/* For a call that fails only for lack of memory: must(map_put(...)). */
#define must(rc) must_succeed_at(rc, __func__)
/* For other allocators; returns `memory`: must_have(arena_alloc(...)). */
#define must_have(memory) must_have_at(memory, __func__)

/* Like those of libc, but they never return NULL, not even for 0 bytes. */
#define must_malloc(size)          must_have(malloc(must_at_least_1(size)))
#define must_realloc(memory, size) must_have(realloc(memory, must_at_least_1(size)))
#define must_calloc(count, size)   must_have(calloc(must_at_least_1(count), size))
#define must_strdup(text)          ((char *)must_have(strdup(text)))

/* Makes room for `count` elements in the array `items`, which has room for `cap`. Changes both if that is too little,
 * and evaluates its arguments several times: must_grow(t->items, t->cap, t->count + 1). */
#define must_grow(items, cap, count)                                                               \
    do {                                                                                           \
        if ((count) > (cap)) {                                                                     \
            (cap) = 2 * (count) + 6;                                                               \
            (items) = must_realloc(items, (cap) * sizeof *(items));                                \
        }                                                                                          \
    } while (0)

/* Like those of buf.h. */
#define must_append(b, ...) must(buf_append(b, __VA_ARGS__))
#define must_printf(b, ...) must(buf_printf(b, __VA_ARGS__))

[[noreturn]] static inline __attribute__((cold)) void must_abort(err_t rc, const char *function)
{
    fprintf(stderr, "flotilla: %s in %s()\n", rc == ERR_NOMEM ? "out of memory" : err_name(rc),
            function);
    abort();
}

static inline void must_succeed_at(err_t rc, const char *function)
{
    if (rc != ERR_OK)
        must_abort(rc, function);
}

static inline void *must_have_at(void *memory, const char *function)
{
    if (memory == NULL)
        must_abort(ERR_NOMEM, function);
    return memory;
}

static inline size_t must_at_least_1(size_t n)
{
    return n > 0 ? n : 1;
}

/* Returns a new formatted text. */
static inline PRINTF_LIKE(1, 2) char *must_format(const char *fmt, ...)
{
    char *text;
    va_list args;
    va_start(args, fmt);
    int len = vasprintf(&text, fmt, args);
    va_end(args);
    return must_have(len < 0 ? NULL : text);
}
