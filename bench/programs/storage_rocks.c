/* The RocksDB side of the storage benchmark (storage_bench.h): plain RocksDB with its own log, which is synced before a
 * write returns. */
#include "storage_bench.h"

#include <rocksdb/c.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

struct bare {
    const struct bench_case *spec;
    rocksdb_t *db;
    rocksdb_writeoptions_t *synced_write;
    rocksdb_readoptions_t *read_options;
    uint64_t end_ns;            /* end of the measurement */
    _Atomic uint64_t log_bytes; /* written to RocksDB's log */
};

struct caller {
    struct bare *bare;
    uint64_t ops;
    struct bench_samples samples;
    char *error;
};

/* Returns RocksDB options with the same memtable, cache and block sizes as the storage library uses
 * (runtime/storage/engine/engine_rocks.c). Options not set here, such as concurrent memtable writes, keep their
 * defaults. */
static rocksdb_options_t *options_new(void)
{
    rocksdb_options_t *options = rocksdb_options_create();
    rocksdb_options_set_create_if_missing(options, 1);
    rocksdb_options_set_write_buffer_size(options, 16 << 20);
    rocksdb_options_set_db_write_buffer_size(options, 64 << 20);
    rocksdb_options_set_max_write_buffer_number(options, 4);
    rocksdb_options_set_max_background_jobs(options, 3);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(options, 1);
    rocksdb_options_set_max_bytes_for_level_base(options, 64 << 20);
    rocksdb_options_set_compression(options, rocksdb_lz4_compression);
    rocksdb_options_set_bytes_per_sync(options, 1 << 20);
    rocksdb_block_based_table_options_t *table = rocksdb_block_based_options_create();
    rocksdb_cache_t *cache = rocksdb_cache_create_lru(64 << 20);
    rocksdb_block_based_options_set_block_cache(table, cache);
    rocksdb_block_based_options_set_block_size(table, 16 << 10);
    rocksdb_block_based_options_set_filter_policy(table,
                                                  rocksdb_filterpolicy_create_bloom_full(10));
    rocksdb_options_set_block_based_table_factory(options, table);
    rocksdb_cache_destroy(cache);
    rocksdb_block_based_options_destroy(table);
    return options;
}

static uint64_t load_u64_be(const char *in)
{
    uint64_t n = 0;
    for (int i = 0; i < 8; i++)
        n = n << 8 | (uint8_t)in[i];
    return n;
}

static void store_u64_be(uint64_t n, uint8_t *out)
{
    for (int i = 0; i < 8; i++)
        out[i] = (uint8_t)(n >> (56 - 8 * i));
}

/* Adds one operation to the batch. A CAS first reads the current version, as a user of RocksDB would. */
static void add_operation(struct bare *bare, rocksdb_writebatch_t *batch, uint32_t key_number,
                          uint64_t *random, char **error)
{
    uint8_t key[BENCH_KEY_SIZE], record[8 + BENCH_VALUE_SIZE]; /* version u64 | value */
    bench_key(key_number, key);
    bench_value(random, record + 8);
    if (bare->spec->op == BENCH_PUT) {
        rocksdb_writebatch_put(batch, (char *)key, BENCH_KEY_SIZE, (char *)record + 8,
                               BENCH_VALUE_SIZE);
        return;
    }
    size_t len;
    uint64_t version = 0;
    rocksdb_pinnableslice_t *slice =
        rocksdb_get_pinned(bare->db, bare->read_options, (char *)key, BENCH_KEY_SIZE, error);
    if (slice != NULL) {
        version = load_u64_be(rocksdb_pinnableslice_value(slice, &len));
        rocksdb_pinnableslice_destroy(slice);
    }
    store_u64_be(version + 1, record);
    rocksdb_writebatch_put(batch, (char *)key, BENCH_KEY_SIZE, (char *)record, sizeof record);
}

/* Writes one batch after the other, and records the latencies. */
static void run_caller(struct caller *caller)
{
    struct bare *bare = caller->bare;
    const struct bench_case *spec = bare->spec;
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    uint64_t random = 88172645463325252u, now = bench_now();
    while (now < bare->end_ns && caller->error == NULL) {
        size_t size;
        uint32_t first = (uint32_t)(bench_random(&random) % BENCH_KEYS);
        rocksdb_writebatch_clear(batch);
        for (uint32_t i = 0; i < spec->batch; i++)
            add_operation(bare, batch, (first + i) % BENCH_KEYS, &random, &caller->error);
        (void)rocksdb_writebatch_data(batch, &size);
        if (caller->error == NULL)
            rocksdb_write(bare->db, bare->synced_write, batch, &caller->error);
        atomic_fetch_add(&bare->log_bytes, size);
        uint64_t began = now;
        now = bench_now();
        bench_samples_add(&caller->samples, now - began);
        caller->ops += spec->batch;
    }
    rocksdb_writebatch_destroy(batch);
}

static char *write_all_keys(struct bare *bare)
{
    rocksdb_writebatch_t *batch = rocksdb_writebatch_create();
    uint64_t random = 1;
    char *error = NULL;
    for (uint32_t key_number = 0; key_number < BENCH_KEYS && error == NULL; key_number++) {
        add_operation(bare, batch, key_number, &random, &error);
        if (key_number % BENCH_BATCH_MAX == BENCH_BATCH_MAX - 1 && error == NULL) {
            rocksdb_write(bare->db, bare->synced_write, batch, &error);
            rocksdb_writebatch_clear(batch);
        }
    }
    rocksdb_writebatch_destroy(batch);
    return error;
}

/* Runs the caller for `seconds`, and sets the figures of the result. Returns an error of RocksDB, or NULL. */
static char *measure_case(struct bare *bare, double seconds, struct bench_result *ret)
{
    struct caller caller = { .bare = bare };
    uint64_t start_ns = bench_now();
    double cpu = bench_cpu();
    bare->end_ns = start_ns + (uint64_t)(seconds * 1e9);
    run_caller(&caller);
    ret->ops = caller.ops;
    ret->seconds = (double)(bench_now() - start_ns) * 1e-9;
    ret->cpu_seconds = bench_cpu() - cpu;
    ret->log_bytes = (double)atomic_load(&bare->log_bytes);
    ret->user_bytes = (double)ret->ops * (BENCH_KEY_SIZE + BENCH_VALUE_SIZE);
    bench_samples_finish(&caller.samples, 1, ret);
    return caller.error;
}

void bench_rocks(const struct bench_case *spec, const char *dir, double seconds,
                 struct bench_result *ret)
{
    struct bare bare = { .spec = spec };
    char path[600], *error = NULL;
    snprintf(path, sizeof path, "%s/db", dir);
    rocksdb_options_t *options = options_new();
    bare.synced_write = rocksdb_writeoptions_create();
    rocksdb_writeoptions_set_sync(bare.synced_write, 1);
    bare.read_options = rocksdb_readoptions_create();
    bare.db = rocksdb_open(options, path, &error);
    if (error == NULL)
        error = write_all_keys(&bare);
    if (error == NULL)
        error = measure_case(&bare, seconds, ret);
    ret->ok = error == NULL;
    if (error != NULL)
        snprintf(ret->error, sizeof ret->error, "%s", error);
    if (bare.db != NULL)
        rocksdb_close(bare.db);
    rocksdb_readoptions_destroy(bare.read_options);
    rocksdb_writeoptions_destroy(bare.synced_write);
    rocksdb_options_destroy(options);
    free(error);
}
