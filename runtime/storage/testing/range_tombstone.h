/* For tests of stores that release 0.5 has written. */
#pragma once

#include <rocksdb/c.h>
#include <unistd.h>

#include "engine/engine_rocks.h"

/* RocksDB 7.8 aborts if a manual flush of one family meets an automatic one of all (rocksdb#11111). */
static inline void range_tombstone_flush(struct engine *engine, enum engine_family family)
{
    char *text = NULL;
    rocksdb_flushoptions_t *waiting = rocksdb_flushoptions_create();
    while (engine_rocks_property_sum(engine, "rocksdb.num-immutable-mem-table") > 0)
        usleep(1000);
    rocksdb_flush_cf(engine->db, waiting, engine->handles[family], &text);
    CHECK(text == NULL);
    rocksdb_flushoptions_destroy(waiting);
}

/* Writes a range tombstone into a data file of its own: beside rows, it would corrupt a memtable with insert hints. */
static inline void range_tombstone_write(struct engine *engine, enum engine_family family,
                                         struct bytes start, struct bytes end)
{
    char *text = NULL;
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    rocksdb_writebatch_delete_range_cf(batch, engine->handles[family], (const char *)start.data,
                                       start.len, (const char *)end.data, end.len);
    CHECK_EQ(engine_rocks.flush(engine, NULL), ERR_OK);
    range_tombstone_flush(engine, family); /* markers of reclaim */
    rocksdb_write(engine->db, engine->writing, batch, &text);
    range_tombstone_flush(engine, family);
    CHECK(text == NULL);
    rocksdb_writebatch_destroy(batch);
    row_cache_forget(engine->front.rows);
    engine_rocks_find_tombstones(engine, family);
}
