/* Rows in memory with their older versions: the tables of the memory engine.
 *
 *   family -> key -> newest version {n, value or tombstone} -> older -> older
 *
 * n is the number of the engine batch that wrote the version. A reader at batch `as_of` sees the newest version of each
 * key that has n <= `as_of`. mem_rows_prune() drops old versions. The caller must lock the rows. Pointers into them are
 * valid until the next change. */
#pragma once

#include "storage/engine.h"

struct mem_rows;

/* Aborts if out of memory: small allocations do not fail in practice. */
struct mem_rows *mem_rows_new(void);
void mem_rows_free(struct mem_rows *rows);
/* Writes a version of `key`: `value`, or a tombstone if it is NULL. `n` must not be lower than in any earlier call.
 * ERR_NOMEM. */
MUST_USE err_t mem_rows_set(struct mem_rows *rows, enum engine_family family, struct bytes key,
                            const struct bytes *value, uint64_t n);
/* Finds the value that a reader at batch `as_of` sees. The rows simulate a cache: with `cached_only`, a key that
 * is not cached gives MEM_ROWS_COLD. mem_rows_clear_cache() empties the cache. mem_rows_set(), or a read without
 * `cached_only`, caches the key again. */
enum mem_rows_found { MEM_ROWS_ABSENT, MEM_ROWS_COLD, MEM_ROWS_FOUND };
enum mem_rows_found mem_rows_get(struct mem_rows *rows, enum engine_family family, struct bytes key,
                                 uint64_t as_of, bool cached_only, struct bytes *value);
void mem_rows_clear_cache(struct mem_rows *rows);
/* Finds the first row that a reader at batch `as_of` sees at or after `from`; with `exclusive`, only after `from`.
 * False: there is none. */
bool mem_rows_seek(const struct mem_rows *rows, enum engine_family family, struct bytes from,
                   bool exclusive, uint64_t as_of, struct bytes *key, struct bytes *value);
/* Finds the last row before `end` that a reader at batch `as_of` sees. `end.data` NULL: the last row of the family. */
bool mem_rows_seek_down(const struct mem_rows *rows, enum engine_family family, struct bytes end,
                        uint64_t as_of, struct bytes *key, struct bytes *value);
/* Drops the versions that no reader at batch `floor` or later can see. */
void mem_rows_prune(struct mem_rows *rows, uint64_t floor);
/* Returns the size of all keys with their newest values, in bytes; deleted keys do not count. */
uint64_t mem_rows_bytes(const struct mem_rows *rows);
