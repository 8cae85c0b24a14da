/* A cache of small rows that were read or written lately. Any thread may read; one thread at a time writes.
 *
 *   reader   find: a miss ----- reads the engine ----> add         ignored if the row may have changed meanwhile
 *   writer          begin_write: drops its rows ----- writes the engine ----> end_write: adds their new values
 *
 * So the cache never returns an outdated value. When it is full, it takes only a sample of the missed rows:
 * popular rows soon get in, and reads of all others cost little. RocksDB's own row cache takes every row, which makes
 * such reads a fifth slower.
 *
 * The cache also remembers that a row is absent. There is no end of such keys, so they get at most a quarter of it. */
#pragma once

#include "storage/engine.h"

/* bytes of key and value; also at most an eighth of the cache */
enum { ROW_CACHE_ROW_MAX = 16 << 10 };

struct row_cache;

/* One get. The caller sets `key` and `hash`. */
struct row_cache_lookup {
    struct bytes key;
    uint64_t hash;
    uint64_t ticket; /* private: 0, or the generation in which the row may be added */
};

MUST_USE err_t row_cache_new(struct env *env, uint64_t bytes_max, struct row_cache **ret,
                             struct err *e);
void row_cache_free(struct row_cache *cache); /* NULL is allowed */
/* Returns the memory that the cache uses. */
uint64_t row_cache_bytes(const struct row_cache *cache);

/* The hashes of one key in two families always differ. */
uint64_t row_cache_hash(enum engine_family family, struct bytes key);

/* Appends the value to `ret`. False: the row is not cached, or `ret` cannot grow. */
bool row_cache_find(struct row_cache *cache, struct row_cache_lookup *lookup, struct buf *ret);
/* Offers the value that the engine has returned after row_cache_find(). An empty one stands for no row. */
void row_cache_add(struct row_cache *cache, const struct row_cache_lookup *lookup,
                   struct bytes value);

/* Makes all cached rows invalid, and takes no new ones until the next write has ended. Any thread. */
void row_cache_forget(struct row_cache *cache);

/* The rows that one write changes, in their order; {0}: none. */
struct row_cache_write {
    struct row_cache_change *changes;
    size_t count, cap;
    struct buf kept; /* keys and new values */
    bool has_range;  /* it may change any other row too */
};

/* Adds a row to the write. If the row is cached then, or there is room, `value` may be cached, unless it is empty. */
void row_cache_write_add(struct row_cache_write *write, enum engine_family family, struct bytes key,
                         struct bytes value);
void row_cache_write_clear(struct row_cache_write *write);
void row_cache_write_free(struct row_cache_write *write);

/* Called before and after the engine changes the rows. `is_done`: it has not failed. */
void row_cache_begin_write(struct row_cache *cache, struct row_cache_write *write);
void row_cache_end_write(struct row_cache *cache, const struct row_cache_write *write,
                         bool is_done);
