/* Internals of the engine, for engine.c, apply.c and their tests. */
#pragma once

#include "catalog/engine.h"
#include "table_int.h"

struct catalog_reader {
    struct catalog_engine *engine;
    struct catalog_reader *next; /* in the list engine->readers; protected by engine->lock */
    /* the table that this reader uses, which must not be freed; NULL: none */
    _Atomic(struct catalog_table *) hazard;
    unsigned depth; /* nested enters; used only by the reader's thread */
};

struct catalog_engine {
    _Atomic(struct catalog_table *) current;
    _Atomic uint64_t timestamp;    /* the last volatile timestamp that was returned */
    struct env_lock *lock;         /* protects the fields below, and every change of `current` */
    struct catalog_table *retired; /* replaced tables that are not freed yet */
    struct catalog_reader *readers;
    struct catalog_engine_config config;
};

/* The second half of catalog_reader_enter(): publishes `table` as used, and returns true if it is still the current
 * one. False: the table was replaced, and may already have been freed. */
MUST_USE bool catalog_reader_publish(struct catalog_reader *r, struct catalog_table *table);

/* The caller holds the engine's lock. Returns the current table, which no other thread can replace meanwhile. */
struct catalog_table *catalog_engine_current(struct catalog_engine *en);
/* The caller holds the engine's lock. Makes `table` the current one and retires the old. */
void catalog_engine_swap(struct catalog_engine *en, struct catalog_table *table);

/* The two halves of catalog_engine_apply(). catalog_engine_prepare() makes a table from a snapshot, without the lock.
 * `*ret` NULL: the engine already has that version. catalog_engine_commit() takes ownership of the table. Under the
 * lock, it makes the table the current one if it is still newer, and otherwise frees it. */
MUST_USE err_t catalog_engine_prepare(struct catalog_engine *en,
                                      const struct catalog_snapshot *snapshot,
                                      struct catalog_table **ret, struct err *e);
MUST_USE err_t catalog_engine_commit(struct catalog_engine *en, struct catalog_table *table,
                                     struct err *e);
