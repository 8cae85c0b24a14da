/* Measures the steps of moving a region to another store: writing its rows to RocksDB, computing their size and their
 * digest, reading them and deleting them. Meanwhile another region applies entries, and their latency is measured too.
 * Rows are written and read in chunks of 1 MiB, so that these entries do not wait long.
 *
 *   rows_bench DIRECTORY [ROWS]   an empty directory, and the number of rows: by default 1,000,000. Each row has a key
 *                                 of 12 bytes and a value of 100 bytes */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/prng.h"
#include "storage/rows.h"
#include "uv/world.h"

enum { CHUNK_SIZE = 1 << 20, VALUE_SIZE = 100, KEY_SIZE = 4 + 8, OTHER_REGION = 2 };

/* The keys of the region that is moved: everything from the start of namespace 1. */
static const struct storage_range range = { .start = { (const uint8_t *)"\0\0\0\1", 4 },
                                            .end_unbounded = true };

static void check_ok(err_t rc, const struct err *e)
{
    if (rc == ERR_OK)
        return;
    fprintf(stderr, "rows_bench: %s: %s\n", err_name(rc), e->msg);
    exit(1);
}

/* ---- The other region, whose latency is measured ---- */

struct other {
    struct storage *store;
    struct env *env;
    pthread_t thread;
    _Atomic bool done;
    raft_index index;
    uint64_t us[1 << 16]; /* ring buffer of the latest apply latencies, in microseconds */
    size_t count;
};

/* Applies an empty entry every half millisecond. That needs almost no work, so a long latency means that the entry had
 * to wait for the measured operation. */
static void *run_other_region(void *arg)
{
    struct other *other = arg;
    struct storage_apply *apply = storage_apply_new(other->store);
    struct err e = { 0 };
    do { /* at least once, so that there is a latency to print */
        struct raft_ent ent = { .term = 1, .index = ++other->index };
        uint32_t slot;
        check_ok(storage_apply_entry(apply, OTHER_REGION, &ent, /* version */ 1, &slot), &e);
        uint64_t start = env_now(other->env);
        check_ok(storage_apply_run(other->store, apply, &e), &e);
        other->us[other->count++ % (sizeof other->us / sizeof other->us[0])] =
            (env_now(other->env) - start) / 1000;
        storage_apply_reset(apply);
        usleep(500);
    } while (!atomic_load(&other->done));
    storage_apply_free(apply);
    return NULL;
}

static int compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* ---- The steps of moving a region to another store: one row of the printed table for each ---- */

struct bench {
    struct storage *store;
    struct env *env;
    uint64_t rows;
    struct buf chunk;
    struct other other;
};

/* Creates random rows and writes them. */
static void import_rows(struct bench *b)
{
    struct prng prng;
    struct err e = { 0 };
    prng_seed(&prng, 1);
    for (uint64_t i = 0; i < b->rows;) {
        buf_clear(&b->chunk);
        for (; i < b->rows && b->chunk.len < CHUNK_SIZE; i++) {
            /* a row: family u8 | key length | value length | key: namespace 1, then i | value */
            uint8_t *at = buf_reserve(&b->chunk, 3 + KEY_SIZE + VALUE_SIZE), *begin = at;
            put_u8(&at, ENGINE_DEFAULT);
            put_u8(&at, KEY_SIZE);
            put_u8(&at, VALUE_SIZE);
            put_u32_be(&at, 1);
            put_u64_be(&at, i);
            for (unsigned k = 0; k < VALUE_SIZE; k += 4)
                put_u32(&at, (uint32_t)prng_u64(&prng));
            b->chunk.len += (size_t)(at - begin);
        }
        check_ok(storage_import(b->store, &range, buf_bytes(&b->chunk), &e), &e);
    }
}

static void export_rows(struct bench *b)
{
    struct storage_export *export;
    struct err e = { 0 };
    check_ok(storage_export_open(b->store, &range, &export, &e), &e);
    for (bool end = false; !end;) {
        buf_clear(&b->chunk);
        check_ok(storage_export_next(export, CHUNK_SIZE, &b->chunk, &end, &e), &e);
    }
    storage_export_close(export);
}

static void compute_size(struct bench *b)
{
    struct storage_size size;
    struct err e = { 0 };
    check_ok(storage_measure(b->store, &range, &size, &e), &e);
    storage_size_free(&size);
}

static void digest_rows(struct bench *b)
{
    struct digest ret;
    struct err e = { 0 };
    check_ok(storage_digest_range(b->store, &range, &ret, &e), &e);
}

static void delete_rows(struct bench *b)
{
    struct err e = { 0 };
    check_ok(storage_delete_range(b->store, &range, &e), &e);
}

/* Runs one step while the other region applies entries, and prints a row of the table. */
static void measure_operation(struct bench *b, const char *name, void (*operation)(struct bench *b))
{
    struct other *other = &b->other;
    other->store = b->store;
    other->env = b->env;
    other->count = 0;
    atomic_store(&other->done, false);
    if (pthread_create(&other->thread, NULL, run_other_region, other) != 0)
        abort();
    uint64_t start = env_now(b->env);
    operation(b);
    double seconds = (double)(env_now(b->env) - start) / 1e9;
    atomic_store(&other->done, true);
    pthread_join(other->thread, NULL);
    size_t n = sizeof other->us / sizeof other->us[0];
    n = other->count < n ? other->count : n;
    qsort(other->us, n, sizeof other->us[0], compare_u64);
    printf("| %-7s | %8.2f | %10.0f | %7.0f | %6llu | %6llu | %6llu |\n", name, seconds,
           (double)b->rows / seconds, (double)b->rows * (KEY_SIZE + VALUE_SIZE) / seconds / 1e6,
           (unsigned long long)other->us[n / 2], (unsigned long long)other->us[n * 99 / 100],
           (unsigned long long)other->us[n - 1]);
}

int main(int argc, char **argv)
{
    struct world *world;
    struct err e = { 0 };
    if (argc < 2) {
        fprintf(stderr, "usage: rows_bench DIRECTORY [ROWS]\n");
        return 2;
    }
    struct storage_config config = { .path = argv[1], .engine = &engine_rocks };
    struct storage_ident ident = { .store_id = 1, .incarnation = 1 };
    check_ok(world_open(&world, &e), &e);
    static struct bench b;
    b.env = world_env(world);
    b.rows = argc > 2 ? strtoull(argv[2], NULL, 10) : 1000000;
    check_ok(storage_init(b.env, &config, &ident, NULL, &e), &e);
    check_ok(storage_open(b.env, &config, &b.store, &e), &e);
    printf("| %llu rows | seconds | rows/s | MB/s | others wait, us: p50 | p99 | most |\n"
           "|---|---|---|---|---|---|---|\n",
           (unsigned long long)b.rows);
    fflush(stdout);
    measure_operation(&b, "write", import_rows);
    measure_operation(&b, "measure", compute_size);
    measure_operation(&b, "digest", digest_rows);
    measure_operation(&b, "read", export_rows);
    measure_operation(&b, "clear", delete_rows);
    buf_free(&b.chunk);
    storage_abandon(b.store);
    world_close(world);
    return 0;
}
