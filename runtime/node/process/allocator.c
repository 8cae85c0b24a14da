#include "process/allocator.h"

#include <jemalloc/jemalloc.h>
#include <stdio.h>
#include <sys/types.h>

#pragma weak mallctl /* NULL in tests, and with sanitizers */

uint64_t node_allocator_resident_bytes(void)
{
    uint64_t epoch = 1;
    size_t bytes = 0, len = sizeof bytes;
    if (mallctl != NULL && mallctl("epoch", NULL, NULL, &epoch, sizeof epoch) == 0)
        (void)mallctl("stats.resident", &bytes, &len, NULL, 0);
    return bytes;
}

void node_allocator_set_short(bool is_short)
{
    unsigned arenas = 0;
    ssize_t decay_ms = 0;
    if (mallctl == NULL)
        return;
    (void)mallctl("opt.narenas", &arenas, &(size_t){ sizeof arenas }, NULL, 0);
    if (!is_short)
        (void)mallctl("opt.dirty_decay_ms", &decay_ms, &(size_t){ sizeof decay_ms }, NULL, 0);
    /* for arenas that are created later */
    (void)mallctl("arenas.dirty_decay_ms", NULL, NULL, &decay_ms, sizeof decay_ms);
    for (unsigned i = 0; i < arenas; i++) {
        char name[40];
        snprintf(name, sizeof name, "arena.%u.dirty_decay_ms", i);
        (void)mallctl(name, NULL, NULL, &decay_ms, sizeof decay_ms);
    }
}

void node_allocator_purge(void)
{
    static_assert(MALLCTL_ARENAS_ALL == 4096, "as in the name");
    if (mallctl != NULL)
        (void)mallctl("arena.4096.purge", NULL, NULL, NULL, 0);
}
