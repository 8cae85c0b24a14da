/* Tests a store that many threads use at once, on the real machine: no concurrent write is lost, each version of a
 * key has one writer, and readers find all entries while others write. */
#include "base/test.h"

#include <pthread.h>
#include <stdatomic.h>

#include "storage/engine_mem.h"
#include "store_int.h"
#include "uv/world.h"
#include "storage_testing/solo.h"

struct fixture {
    struct world *world;
    struct env *env;
    char *dir;
    struct storage_config config;
    struct storage *store;
};

static void fixture_open(struct fixture *fixture)
{
    struct err e = { 0 };
    CHECK_OK(solo_open(fixture->env, &fixture->config, &fixture->store, NULL, &e), e);
}

static struct fixture fixture_new(void)
{
    struct fixture fixture = { .dir = test_dir() };
    struct err e = { 0 };
    CHECK_OK(world_open(&fixture.world, &e), e);
    fixture.env = world_env(fixture.world);
    fixture.config = (struct storage_config){ .path = fixture.dir,
                                              .engine = &engine_mem,
                                              .segment_bytes = 1 << 20 };
    struct storage_ident ident = { .store_id = 1, .incarnation = 2 };
    CHECK_OK(storage_init(fixture.env, &fixture.config, &ident, NULL, &e), e);
    fixture_open(&fixture);
    return fixture;
}

static void fixture_free(struct fixture *fixture)
{
    storage_close(fixture->store);
    world_close(fixture->world);
    free(fixture->dir);
}

enum { CALLERS = 8, VERSIONS = 400 };

struct caller {
    struct fixture *fixture;
    pthread_t thread;
    unsigned id;
    uint64_t wins, conflicts;
    _Atomic unsigned *winners; /* how many callers have written each version */
};

/* Competes with the other callers to write the next version of one key, until the key has version VERSIONS. */
static void *compete(void *arg)
{
    struct caller *caller = arg;
    uint64_t seen_version = 0;
    while (seen_version < VERSIONS) {
        struct err e = { 0 };
        struct storage_result result;
        char value[32];
        snprintf(value, sizeof value, "%u", caller->id);
        err_t rc =
            storage_cas(caller->fixture->store, 1, BYTES("counter"), seen_version, BYTES(value),
                        /* want_current */ true, &result, &e);
        if (rc == ERR_OK) {
            atomic_fetch_add(&caller->winners[result.version], 1);
            caller->wins++;
        } else if (rc == ERR_CONFLICT) {
            caller->conflicts++;
            /* versions never decrease */
            THREAD_CHECK(result.version > seen_version || result.version == 0);
        } else {
            THREAD_OK(rc, e);
        }
        seen_version = result.version;
        storage_result_free(&result);
    }
    return NULL;
}

TEST(eight_callers_exactly_one_winner_per_version)
{
    struct fixture fixture = fixture_new();
    static _Atomic unsigned winners[VERSIONS + CALLERS + 1];
    struct caller callers[CALLERS];
    uint64_t wins = 0;
    for (unsigned i = 0; i < CALLERS; i++) {
        callers[i] = (struct caller){ .fixture = &fixture, .id = i, .winners = winners };
        CHECK_EQ(pthread_create(&callers[i].thread, NULL, compete, &callers[i]), 0);
    }
    for (unsigned i = 0; i < CALLERS; i++) {
        pthread_join(callers[i].thread, NULL);
        wins += callers[i].wins;
    }
    struct err e = { 0 };
    struct buf value = { 0 };
    uint64_t version = 0;
    CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("counter"), &version, &value, &e), e);
    CHECK(version >= VERSIONS);
    CHECK_EQ(version, wins);
    for (uint64_t v = 1; v <= version; v++)
        CHECK_EQ(atomic_load(&winners[v]), 1);
    buf_free(&value);
    fixture_free(&fixture);
}

enum { WRITERS = 32, WRITES = 60 };

struct writer {
    struct fixture *fixture;
    pthread_t thread;
    unsigned id;
};

/* Overwrites a key of its own again and again, and reads each value back. */
static void *write_key(void *arg)
{
    struct writer *writer = arg;
    for (unsigned i = 0; i < WRITES; i++) {
        char key[32], value[32];
        struct err e = { 0 };
        struct buf got = { 0 };
        snprintf(key, sizeof key, "w%u", writer->id);
        snprintf(value, sizeof value, "%u", i);
        THREAD_OK(storage_put_raw(writer->fixture->store, 1, BYTES(key), BYTES(value), &e), e);
        THREAD_OK(storage_get_raw(writer->fixture->store, 1, BYTES(key), &got, &e), e);
        /* a caller reads its own write */
        THREAD_CHECK(bytes_equal(buf_bytes(&got), BYTES(value)));
        buf_free(&got);
    }
    return NULL;
}

static void *maintain_repeatedly(void *arg)
{
    struct writer *writer = arg;
    for (unsigned i = 0; i < 40; i++) {
        struct err e = { 0 };
        THREAD_OK(solo_maintain(writer->fixture->store, &e), e);
        THREAD_OK(storage_preallocate(writer->fixture->store, &e), e);
    }
    return NULL;
}

TEST(no_write_is_lost_beside_the_maintenance)
{
    struct fixture fixture = fixture_new();
    struct writer writers[WRITERS + 1]; /* the last one runs the maintenance */
    struct storage_stats stats;
    for (unsigned i = 0; i <= WRITERS; i++) {
        writers[i] = (struct writer){ .fixture = &fixture, .id = i };
        CHECK_EQ(pthread_create(&writers[i].thread, NULL,
                                i < WRITERS ? write_key : maintain_repeatedly, &writers[i]),
                 0);
    }
    for (unsigned i = 0; i <= WRITERS; i++)
        pthread_join(writers[i].thread, NULL);
    storage_stats(fixture.store, &stats);
    CHECK_EQ(stats.commands, WRITERS * WRITES);
    CHECK_EQ(stats.applied, stats.last);
    /* the last value of each writer survives a kill */
    storage_abandon(fixture.store);
    fixture_open(&fixture);
    for (unsigned i = 0; i < WRITERS; i++) {
        char key[32], want[32];
        struct err e = { 0 };
        struct buf got = { 0 };
        snprintf(key, sizeof key, "w%u", i);
        snprintf(want, sizeof want, "%d", WRITES - 1);
        CHECK_OK(storage_get_raw(fixture.store, 1, BYTES(key), &got, &e), e);
        CHECK_BYTES(buf_bytes(&got), BYTES(want));
        buf_free(&got);
    }
    fixture_free(&fixture);
}

/* The functions lanes_*() use a store as the worker threads (lanes) of a node do. One thread writes and syncs entries
 * of several regions, in LANES_TURNS batches. One applies the entries, two read them back, one runs the maintenance and
 * releases durably applied entries, and one reads statistics. */
enum { LANES_REGIONS = 6, LANES_TURNS = 1500 };

struct lanes {
    struct fixture *fixture;
    /* the last synced and the last applied index; element r is for the region with the id r + 1 */
    _Atomic raft_index synced[LANES_REGIONS], applied[LANES_REGIONS];
    _Atomic bool done; /* lanes_sync() has ended */
    _Atomic uint64_t reads;
};

/* Returns the entry at `index`, with the same data at each call, so that readers can check it. */
static struct raft_ent lanes_entry(unsigned region, raft_index index, char out[400])
{
    size_t len = 20 + index % 300;
    memset(out, (int)('a' + region), len);
    snprintf(out, 20, "%llu", (unsigned long long)index);
    return (struct raft_ent){ .term = 1,
                              .index = index,
                              .len = (uint32_t)len,
                              /* advances the applied index, and changes nothing else */
                              .type = RAFT_ENT_CONF,
                              .data = out };
}

/* Writes and syncs batches, which alternate between the even and the odd regions: one entry for each of them. */
static void *lanes_sync(void *arg)
{
    struct lanes *lanes = arg;
    struct storage *store = lanes->fixture->store;
    struct storage_records *records = storage_records_new(store);
    struct err e = { 0 };
    for (unsigned turn = 0; turn < LANES_TURNS; turn++) {
        storage_records_reset(records);
        for (unsigned r = turn % 2; r < LANES_REGIONS; r += 2) {
            char data[400];
            raft_index last = atomic_load(&lanes->synced[r]);
            struct raft_ent ent = lanes_entry(r, last + 1, data);
            struct raft_hs hs = { .term = 1, .vote = 1, .commit = last };
            THREAD_CHECK(storage_records_append(records, r + 1, hs, &ent, 1) == ERR_OK);
        }
        THREAD_OK(storage_sync(store, records, &e), e);
        for (unsigned r = turn % 2; r < LANES_REGIONS; r += 2)
            atomic_fetch_add(&lanes->synced[r], 1);
    }
    storage_records_free(records);
    atomic_store(&lanes->done, true);
    return NULL;
}

/* Applies synced entries, until lanes_sync() has ended and all are applied. */
static void *lanes_apply(void *arg)
{
    struct lanes *lanes = arg;
    struct storage *store = lanes->fixture->store;
    struct storage_apply *apply = storage_apply_new(store);
    struct err e = { 0 };
    for (bool done = false; !done;) {
        raft_index to[LANES_REGIONS];
        done = atomic_load(&lanes->done);
        storage_apply_reset(apply);
        for (unsigned r = 0; r < LANES_REGIONS; r++) {
            raft_index at = atomic_load(&lanes->applied[r]);
            to[r] = atomic_load(&lanes->synced[r]);
            while (at < to[r]) {
                char data[400];
                uint32_t slot;
                struct raft_ent ent = lanes_entry(r, ++at, data);
                THREAD_CHECK(storage_apply_entry(apply, r + 1, &ent, /* version */ 1, &slot) ==
                             ERR_OK);
            }
        }
        THREAD_OK(storage_apply_run(store, apply, &e), e);
        for (unsigned r = 0; r < LANES_REGIONS; r++)
            atomic_store(&lanes->applied[r], to[r]);
    }
    storage_apply_free(apply);
    return NULL;
}

/* Reads back up to 32 entries from `lo` on, and checks them. Entry `lo` may be missing only if it was applied durably,
 * because lanes_maintain() releases such entries. */
static void lanes_read_some(struct lanes *lanes, unsigned r, raft_index lo, struct buf *bytes)
{
    struct storage *store = lanes->fixture->store;
    struct raft_ent ents[32];
    struct err e = { 0 };
    uint32_t n = 0;
    buf_clear(bytes);
    err_t rc = storage_entries(store, r + 1, lo, lo + 32, /* max_bytes */ 1 << 20, /* cap */ 32,
                               bytes, ents, &n, &e);
    if (rc == ERR_NOT_FOUND && lo <= storage_durable_index(store, r + 1))
        return;
    THREAD_OK(rc, e);
    THREAD_CHECK(n > 0);
    for (uint32_t i = 0; i < n; i++) {
        char data[400];
        struct raft_ent want = lanes_entry(r, lo + i, data);
        THREAD_CHECK(ents[i].index == lo + i && ents[i].term == 1);
        THREAD_CHECK(
            bytes_equal(bytes_from(ents[i].data, ents[i].len), bytes_from(want.data, want.len)));
    }
    atomic_fetch_add(&lanes->reads, n);
}

/* Reads entries at pseudo-random indexes (a multiplicative hash of a counter), until lanes_sync() has ended. */
static void *lanes_read(void *arg)
{
    struct lanes *lanes = arg;
    struct buf bytes = { 0 };
    for (uint64_t i = 1; !atomic_load(&lanes->done); i++) {
        unsigned r = (unsigned)(i % LANES_REGIONS);
        raft_index last = atomic_load(&lanes->synced[r]);
        if (last > 0)
            lanes_read_some(lanes, r, 1 + i * 2654435761u % last, &bytes);
    }
    buf_free(&bytes);
    return NULL;
}

static void *lanes_maintain(void *arg)
{
    struct lanes *lanes = arg;
    struct storage *store = lanes->fixture->store;
    struct err e = { 0 };
    while (!atomic_load(&lanes->done)) {
        uint64_t holder;
        THREAD_OK(storage_maintain(store, &e), e);
        THREAD_OK(storage_preallocate(store, &e), e);
        for (unsigned r = 0; r < LANES_REGIONS; r++)
            storage_release(store, r + 1, storage_durable_index(store, r + 1), /* term */ 1);
        (void)storage_log_is_long(store, &holder);
    }
    return NULL;
}

/* Checks that the statistics are consistent although other threads write meanwhile. */
static void *lanes_read_stats(void *arg)
{
    struct lanes *lanes = arg;
    while (!atomic_load(&lanes->done)) {
        struct storage_stats stats;
        storage_stats(lanes->fixture->store, &stats);
        THREAD_CHECK(stats.applied <= stats.last);
        THREAD_CHECK(stats.durable <= stats.applied);
    }
    return NULL;
}

TEST(readers_find_entries_beside_writers_and_freed_segments)
{
    struct fixture fixture = fixture_new();
    struct err e = { 0 };
    /* opens the store again with small sizes, so that segments are freed during the test */
    storage_close(fixture.store);
    fixture.config.segment_bytes = 64 << 10;
    fixture.config.engine_config.memtable_bytes = 8 << 10;
    fixture_open(&fixture);
    struct lanes *lanes = calloc(1, sizeof *lanes);
    lanes->fixture = &fixture;
    static void *(*const runs[])(void *) = { lanes_sync, lanes_apply,    lanes_read,
                                             lanes_read, lanes_maintain, lanes_read_stats };
    enum { THREADS = sizeof runs / sizeof runs[0] };
    pthread_t threads[THREADS];
    for (unsigned i = 0; i < THREADS; i++)
        CHECK_EQ(pthread_create(&threads[i], NULL, runs[i], lanes), 0);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    print_message("%d entries read back, segments %d to %d\n", (int)lanes->reads,
                  (int)wal_oldest(fixture.store->wal), (int)wal_segment(fixture.store->wal));
    CHECK(lanes->reads > 0);
    /* Each region has an entry in every second batch. After a flush, all entries are applied durably, and their
     * segments can be freed. */
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    for (unsigned r = 0; r < LANES_REGIONS; r++) {
        CHECK_EQ(storage_durable_index(fixture.store, r + 1), LANES_TURNS / 2);
        storage_release(fixture.store, r + 1, LANES_TURNS / 2, /* term */ 1);
    }
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK(wal_oldest(fixture.store->wal) > 5);
    free(lanes);
    fixture_free(&fixture);
}

TEST_MAIN()
