/* What both engines do first in puts, deletes, writes and gets: they use the cache of rows, and keep it right.
 *
 *   engine_ops --> engine_front_*() --> row_cache.h
 *                        '------------> struct engine_back: RocksDB, or the rows in memory
 *
 * So the simulators run the same code as a node does. */
#pragma once

#include "row_cache.h"
#include "storage/engine.h"

/* These functions of struct engine_ops, without the cache. */
struct engine_back {
    void (*batch_clear)(struct engine_batch *batch);
    void (*put)(struct engine_batch *batch, enum engine_family family, struct bytes key,
                struct bytes value);
    void (*del)(struct engine_batch *batch, enum engine_family family, struct bytes key);
    void (*del_range)(struct engine_batch *batch, enum engine_family family, struct bytes start,
                      struct bytes end);
    err_t (*ingest)(struct engine *engine, enum engine_family family, const char *path,
                    struct err *e);
    /* The batch already has its row of the family `tick`. */
    err_t (*write)(struct engine *engine, struct engine_batch *batch, uint64_t n, struct err *e);
    err_t (*get)(struct engine *engine, enum engine_family family, struct bytes key,
                 bool cached_only, struct buf *ret, struct err *e);
};

/* The first field of each struct engine, which makes and frees `rows`. */
struct engine_front {
    const struct engine_back *back;
    struct row_cache *rows;
};

/* The first field of each struct engine_batch. The engine sets `back`, and frees `write`. */
struct engine_front_batch {
    const struct engine_back *back;
    struct row_cache_write write;
};

/* As in struct engine_ops. */
void engine_front_batch_clear(struct engine_batch *batch);
void engine_front_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                      struct bytes value);
void engine_front_del(struct engine_batch *batch, enum engine_family family, struct bytes key);
void engine_front_del_range(struct engine_batch *batch, enum engine_family family,
                            struct bytes start, struct bytes end);
err_t engine_front_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e);
err_t engine_front_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                         struct err *e);
err_t engine_front_get(struct engine *engine, enum engine_family family, struct bytes key,
                       bool cached_only, struct buf *ret, struct err *e);
