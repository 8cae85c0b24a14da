/* For tests of data files and range deletions: numbered keys, each with a raw and a versioned row. */
#pragma once

#include "base/must.h"
#include "base/prng.h"
#include "chunk.h"
#include "fixture.h"
#include "storage/data_files.h"
#include "store/store_int.h"
#include "uv/world.h"

enum { BULK_NS = 2, BULK_VALUE_BYTES = 2048, BULK_KEY_BYTES = 8 };

struct bulk_range {
    uint8_t start[BULK_KEY_BYTES], end[BULK_KEY_BYTES];
    struct storage_range range;
};

static inline struct bytes bulk_key(unsigned n, uint8_t out[BULK_KEY_BYTES])
{
    store_u32_be(out, BULK_NS);
    store_u32_be(out + 4, n);
    return bytes_from(out, BULK_KEY_BYTES);
}

static inline const struct storage_range *bulk_range_in(struct bulk_range *r, unsigned from,
                                                        unsigned to)
{
    r->range =
        (struct storage_range){ .start = bulk_key(from, r->start), .end = bulk_key(to, r->end) };
    return &r->range;
}
#define bulk_range(from, to) bulk_range_in(&(struct bulk_range){ 0 }, from, to)

/* Opens a store with RocksDB, and creates it if there is none. */
static inline struct storage *bulk_open_rocks(const char *dir)
{
    static struct world *world; /* never closed */
    struct storage_config config = { .path = dir,
                                     .engine = &engine_rocks,
                                     .segment_bytes = FIXTURE_SEGMENT,
                                     .limits.erase_bytes = 4096 };
    struct storage *store;
    struct err e = { 0 };
    if (world == NULL)
        CHECK_OK(world_open(&world, &e), e);
    (void)!storage_init(world_env(world), &config,
                        &(struct storage_ident){ .store_id = 1, .incarnation = 1 }, NULL, NULL);
    CHECK_OK(solo_open(world_env(world), &config, &store, NULL, &e), e);
    return store;
}

static inline char *bulk_path(const struct storage *store)
{
    return store_path_join(store->path, "copy");
}

/* Receives a snapshot, a row in each chunk, and saves its rest. Values begin with `mark`, and do not compress. */
static inline err_t bulk_receive(struct storage *store, unsigned from, unsigned to, char mark)
{
    char *path = bulk_path(store);
    struct storage_data_files *files = storage_data_files_new(store, path);
    struct buf chunk = { 0 }, rest = { 0 };
    uint8_t key[BULK_KEY_BYTES], value[BULK_VALUE_BYTES];
    struct err e = { 0 };
    struct prng prng;
    err_t rc = ERR_OK;
    prng_seed(&prng, from);
    for (enum engine_family family = ENGINE_DEFAULT; family <= ENGINE_CAS; family++)
        for (unsigned n = from; n < to && rc == ERR_OK; n++) {
            for (size_t i = 0; i < sizeof value; i += 8)
                store_u64(value + i, prng_u64(&prng));
            value[0] = (uint8_t)mark;
            buf_clear(&chunk);
            must(chunk_put_row(&chunk, &(struct row){ family, bulk_key(n, key),
                                                      bytes_from(value, sizeof value) }));
            rc = storage_data_files_take(files, bulk_range(from, to), buf_bytes(&chunk),
                                         family == ENGINE_CAS && n == to - 1, &rest, &e);
        }
    if (rc == ERR_OK)
        rc = env_write_file(store->env, path, buf_bytes(&rest), &e);
    storage_data_files_free(files);
    buf_free(&chunk);
    buf_free(&rest);
    free(path);
    return rc;
}

/* Replaces the keys by the snapshot that was received last. */
static inline err_t bulk_install(struct storage *store, unsigned from, unsigned to)
{
    char *path = bulk_path(store);
    struct buf rest = { 0 };
    struct err e = { 0 };
    err_t rc = env_read_file(store->env, path, SIZE_MAX, &rest, &e);
    if (rc == ERR_OK)
        rc = storage_delete_range(store, bulk_range(from, to), &e);
    if (rc == ERR_OK)
        rc = storage_data_files_import(store, bulk_range(from, to), path, buf_bytes(&rest), &e);
    buf_free(&rest);
    free(path);
    return rc;
}

/* Gives the keys values that begin with 'o', in files of ten keys. */
static inline void bulk_fill(struct storage *store, unsigned from, unsigned to)
{
    for (; from < to; from += 10) {
        CHECK_EQ(bulk_receive(store, from, from + 10, 'o'), ERR_OK);
        CHECK_EQ(bulk_install(store, from, from + 10), ERR_OK);
    }
}

/* Returns the first byte that the values of all these keys have, '-' if they have none, and '?' if they differ. */
static inline char bulk_mark(struct storage *store, enum engine_family family, unsigned from,
                             unsigned to)
{
    char all = 0;
    for (uint8_t key[BULK_KEY_BYTES]; from < to; from++) {
        struct buf value = { 0 };
        err_t rc = store->ops->get(store->engine, family, bulk_key(from, key), ENGINE_READ_DISK,
                                   &value, NULL);
        CHECK(rc == ERR_OK || rc == ERR_NOT_FOUND);
        char mark = rc == ERR_OK ? (char)value.data[0] : '-';
        all = all == 0 || all == mark ? mark : '?';
        buf_free(&value);
    }
    return all;
}

#define CHECK_MARK(store, from, to, mark)                                                          \
    CHECK(bulk_mark(store, ENGINE_DEFAULT, from, to) == (mark) &&                                  \
          bulk_mark(store, ENGINE_CAS, from, to) == (mark))
