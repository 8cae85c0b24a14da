/* What it costs to keep a long log (storage_log_is_long()) for replicas that are behind. Any thread. */
#pragma once

#include "storage/store.h"

/* Estimates the size of the region's entries after `index`, modulo 4 GiB. */
uint32_t storage_log_bytes_after(const struct storage *store, uint64_t id, raft_index index);
/* Names the limit that a long log exceeds; NULL: none. Regions should then call storage_release(), even if followers
 * need snapshots for that. `data_bytes`: of the engine; `free_bytes`: that writes may still use. */
const char *storage_log_exceeds(const struct storage *store, uint64_t data_bytes,
                                uint64_t free_bytes);
