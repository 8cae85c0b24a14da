/* route_bench: the route catalog and its routing engine, in memory, in one process.
 *
 *   route_bench [ROUTES]     default: 100,000
 *
 *   catalog   saves, reads and applies all routes; then saves and applies a change of one. The event loop of a node
 *             does only what is marked with "loop"
 *   store     encodes and decodes the rows of the catalog
 *   memory    memory of the lookup table, per route
 *   lookups   finds the routes of random keys of 20 bytes, each in its own read-side critical section. Measured with
 *             one reader, with two readers, and with two readers while a writer keeps replacing the table
 *
 * All times are CPU time of the working thread, so that other load on the machine does not distort them. Lookups are
 * per reader and second of CPU time. */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/prng.h"
#include "catalog/catalog.h"
#include "catalog/engine.h"
#include "mvcc/history.h"
#include "uv/world.h"

enum { KEY_SIZE = 20, READERS = 2, LOOKUPS = 4000000, RANDOM_KEYS = 1 << 16 };

struct bench {
    struct world *world;
    struct catalog_engine *engine;
    struct mvcc_mem *mem;
    struct mvcc rows;
    struct catalog catalog;
    size_t count;
    struct route *routes;
    char (*keys)[KEY_SIZE + 1];
    _Atomic bool done;           /* all readers have ended */
    _Atomic uint64_t reading_ns; /* CPU time of all readers */
    uint64_t swaps;              /* how many times the writer has replaced the table */
};

static void check_ok(err_t rc, const struct err *e)
{
    if (rc == ERR_OK)
        return;
    fprintf(stderr, "route_bench: %s: %s\n", err_name(rc), e->msg);
    exit(1);
}

static double cpu_seconds(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* Creates the routes. Their start keys are like those of regions: four bytes for the namespace, then a user's key. They
 * are evenly distributed. */
static void make_routes(struct bench *b, size_t count)
{
    b->count = count;
    b->routes = calloc(count, sizeof *b->routes);
    b->keys = calloc(count, sizeof *b->keys);
    for (size_t i = 0; i < count; i++) {
        snprintf(b->keys[i], sizeof b->keys[i], "0001user%012" PRIu64, (uint64_t)i * 1000);
        b->routes[i] = (struct route){ .id = i + 1,
                                       .group_id = i + 1,
                                       .start = i == 0 ? (struct bytes){ 0 }
                                                       : bytes_from(b->keys[i], KEY_SIZE),
                                       .end_unbounded = i + 1 == count };
        if (i > 0)
            b->routes[i - 1].end = b->routes[i].start;
    }
}

/* The thread of a reader: finds the routes of random keys. */
static void *run_lookups(void *user)
{
    struct bench *b = user;
    struct catalog_reader *r;
    struct prng p;
    char(*keys)[KEY_SIZE + 1] = malloc(RANDOM_KEYS * sizeof *keys);
    uint64_t sum = 0;
    struct err e = { 0 };
    check_ok(catalog_reader_open(b->engine, &r, &e), &e);
    prng_seed(&p, (uint64_t)(uintptr_t)&r); /* a stack address: each thread gets another seed */
    for (unsigned i = 0; i < RANDOM_KEYS; i++)
        snprintf(keys[i], sizeof keys[i], "0001user%012" PRIu64, prng_below(&p, b->count * 1000));
    double start = cpu_seconds();
    for (unsigned i = 0; i < LOOKUPS; i++) {
        struct catalog_table *t = catalog_reader_enter(r);
        sum += catalog_table_find(t, bytes_from(keys[i % RANDOM_KEYS], KEY_SIZE))->group_id;
        catalog_reader_leave(r);
    }
    b->reading_ns += (uint64_t)((cpu_seconds() - start) * 1e9);
    catalog_reader_close(r);
    free(keys);
    return (void *)(uintptr_t)(sum > 0); /* uses `sum`, so that the compiler keeps the lookups */
}

/* Updates a route again and again until the readers have ended. Each update replaces the table of routes by a new
 * one. */
static void *swap_tables(void *user)
{
    struct bench *b = user;
    struct err e = { 0 };
    while (!b->done) {
        check_ok(catalog_engine_update_route(b->engine, BYTES("0002"), /* end */ NULL,
                                             /* group_id */ 1, &e),
                 &e);
        b->swaps++;
    }
    return NULL;
}

/* Returns the lookups of each reader per second of CPU time. `swapping`: meanwhile a writer replaces the table again
 * and again. */
static double measure_lookups(struct bench *b, unsigned readers, bool swapping)
{
    pthread_t threads[READERS], writer;
    b->done = false;
    b->reading_ns = 0;
    for (unsigned i = 0; i < readers; i++)
        pthread_create(&threads[i], NULL, run_lookups, b);
    if (swapping)
        pthread_create(&writer, NULL, swap_tables, b);
    for (unsigned i = 0; i < readers; i++)
        pthread_join(threads[i], NULL);
    b->done = true;
    if (swapping)
        pthread_join(writer, NULL);
    return readers * (double)LOOKUPS / ((double)b->reading_ns / 1e9);
}

static void print_row(const char *what, double value, const char *unit)
{
    printf("%-44s %12.2f %s\n", what, value, unit);
}

/* Applies a snapshot as a store does that starts with no routes: in parts of 1 MiB. */
static void apply_in_parts(struct bench *b, const struct catalog_snapshot *s)
{
    struct catalog_parts parts = { 0 };
    struct buf all = { 0 };
    struct err e = { 0 };
    double began = cpu_seconds(), longest = 0;
    check_ok(catalog_snapshot_encode(s, &all, &e), &e);
    print_row("encoding of a snapshot", (cpu_seconds() - began) * 1e3, "ms");
    began = cpu_seconds();
    for (size_t at = 0, n; at < all.len; at += n) {
        double t = cpu_seconds();
        n = all.len - at < (1 << 20) ? all.len - at : 1 << 20;
        check_ok(catalog_engine_apply_part(b->engine, &parts, bytes_from(all.data + at, n),
                                           at + n == all.len, &e),
                 &e);
        t = cpu_seconds() - t;
        longest = t > longest ? t : longest;
    }
    print_row("apply of a snapshot", (cpu_seconds() - began) * 1e3, "ms");
    print_row("loop: its longest part", longest * 1e3, "ms");
    buf_free(&all);
}

/* Measures how long it takes to save all routes in the catalog, to read them, and to put them into the lookup table.
 * Then measures the same steps for a change of one route, except the reading. */
static void bench_catalog(struct bench *b)
{
    struct err e = { 0 };
    double t = cpu_seconds();
    check_ok(catalog_save(&b->catalog, /* expected version */ 0, b->routes, b->count, NULL, &e),
             &e);
    print_row("save, the first", (cpu_seconds() - t) * 1e3, "ms");
    struct catalog_snapshot s;
    t = cpu_seconds();
    check_ok(catalog_snapshot(&b->catalog, &s, &e), &e);
    print_row("read of a snapshot", (cpu_seconds() - t) * 1e3, "ms");
    apply_in_parts(b, &s);
    catalog_snapshot_free(&s);
    struct catalog_plan plan;
    b->routes[b->count / 2].state = ROUTE_WRITE_FENCED;
    t = cpu_seconds();
    check_ok(catalog_plan_part(&b->catalog, /* expected version */ 1, /* removed */ NULL, 0,
                               &b->routes[b->count / 2], 1, &plan, &e),
             &e);
    print_row("loop: plan of a save that changes one route", (cpu_seconds() - t) * 1e3, "ms");
    t = cpu_seconds();
    check_ok(b->rows.apply(b->rows.self, &plan.batch, &e), &e);
    print_row("its batch, applied to the store", (cpu_seconds() - t) * 1e3, "ms");
    t = cpu_seconds();
    check_ok(catalog_engine_apply_delta(b->engine, &plan.delta, &e), &e);
    print_row("loop: apply of its delta", (cpu_seconds() - t) * 1e3, "ms");
    catalog_plan_free(&plan);
}

static void bench_lookups(struct bench *b)
{
    struct catalog_engine_memory m;
    catalog_engine_memory(b->engine, &m);
    print_row("memory of the table, per route", (double)m.bytes / (double)b->count, "bytes");
    double one = measure_lookups(b, 1, /* swapping */ false);
    print_row("lookups, one reader", one / 1e6, "million/s");
    double two = measure_lookups(b, READERS, /* swapping */ false);
    print_row("lookups, two readers", two / 1e6, "million/s");
    double beside_writer = measure_lookups(b, READERS, /* swapping */ true);
    print_row("lookups, two readers, and a writer", beside_writer / 1e6, "million/s");
    print_row("  tables swapped meanwhile", (double)b->swaps, "");
}

int main(int argc, char **argv)
{
    struct bench b = { 0 };
    struct err e = { 0 };
    size_t count = argc > 1 ? strtoul(argv[1], NULL, 10) : 100000;
    if (count < 2) {
        fprintf(stderr, "usage: route_bench [ROUTES]\n");
        return 2;
    }
    check_ok(world_open(&b.world, &e), &e);
    check_ok(
        catalog_engine_new(world_env(b.world), &(struct catalog_engine_config){ 0 }, &b.engine, &e),
        &e);
    b.mem = mvcc_mem_new();
    b.rows = mvcc_mem_interface(b.mem);
    b.catalog = (struct catalog){ .store = &b.rows, .first_incarnation = { { 1 } } };
    make_routes(&b, count);
    printf("route_bench: %zu routes\n", count);
    bench_catalog(&b);
    bench_lookups(&b);
    catalog_engine_free(b.engine);
    mvcc_mem_free(b.mem);
    free(b.routes);
    free(b.keys);
    world_close(b.world);
    return 0;
}
