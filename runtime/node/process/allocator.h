/* Controls jemalloc. In a process without it, these functions do nothing. */
#pragma once

#include <stdint.h>

uint64_t node_allocator_resident_bytes(void); /* 0: not known */
/* While memory is short, pages go back to the system as they are freed. */
void node_allocator_set_short(bool is_short);
void node_allocator_purge(void); /* returns all freed pages now */
