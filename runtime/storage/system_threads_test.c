/* Real threads use one store: one applies changes of the system namespace, one imports and deletes rows of another
 * range, and two read the system namespace. */
#include "base/test.h"

#include <pthread.h>
#include <stdatomic.h>

#include "mvcc/mvcc.h"
#include "storage/engine_mem.h"
#include "storage/rows.h"
#include "store/store_int.h"
#include "uv/world.h"

enum { CHANGES = 3000, ROWS = 700, MOVES = 25 };

struct shared {
    struct storage *store;
    _Atomic bool done;
    _Atomic uint64_t reads;
};

/* Applies CHANGES changes. Each sets the rows `a` and `b` to the number of the change. */
static void *apply_changes(void *arg)
{
    struct shared *shared = arg;
    struct storage_apply *apply = storage_apply_new(shared->store);
    const struct mvcc *interface = storage_system(shared->store);
    struct buf body = { 0 }, entry = { 0 };
    struct err e = { 0 };
    for (uint64_t i = 1; i <= CHANGES; i++) {
        uint32_t slot;
        struct bytes value = bytes_from(&i, sizeof i);
        struct mvcc_mutation two[] = { { .key = BYTES("a"), .value = value },
                                       { .key = BYTES("b"), .value = value } };
        struct mvcc_batch batch = { .mutations = two,
                                    .count = 2,
                                    .start_ts = interface->last_commit_ts(interface->self) };
        buf_clear(&body);
        buf_clear(&entry);
        THREAD_OK(mvcc_batch_encode(&batch, &body, &e), e);
        /* the stamps are a minute apart, so that history is deleted during the test */
        THREAD_CHECK(storage_entry_begin(&entry, i * 60000 << 16, /* version */ 1) == ERR_OK);
        THREAD_CHECK(storage_entry_add(&entry, COMMAND_SYSTEM, buf_bytes(&body)) == ERR_OK);
        storage_entry_end(&entry, 1);
        struct raft_ent ent = {
            .term = 1, .index = i, .len = (uint32_t)entry.len, .data = entry.data
        };
        THREAD_CHECK(storage_apply_entry(apply, /* region */ 1, &ent, /* version */ 1, &slot) ==
                     ERR_OK);
        THREAD_OK(storage_apply_run(shared->store, apply, &e), e);
        THREAD_CHECK(storage_apply_result(apply, slot, 0, NULL)->rc == ERR_OK);
        storage_apply_reset(apply);
    }
    buf_free(&body);
    buf_free(&entry);
    storage_apply_free(apply);
    atomic_store(&shared->done, true);
    return NULL;
}

/* Called for each row of a scan: copies the value of row `a` to seen[0], or that of row `b` to seen[1]. */
static err_t copy_row_value(void *user, struct bytes key, struct bytes value, struct err *e)
{
    uint64_t *seen = user;
    (void)e;
    memcpy(&seen[key.data[0] - 'a'], value.data, sizeof *seen);
    return ERR_OK;
}

/* Reads the rows `a` and `b` at timestamp `ts`, and checks that the same change has written both. `ret` gets the number
 * of this change. Returns false if `ts` is already below the floor of the history, or if nothing was committed yet. */
static bool read_once(const struct mvcc *interface, uint64_t ts, uint64_t *ret)
{
    struct err e = { 0 };
    uint64_t seen[2] = { 0 };
    struct mvcc_range range = { .start = BYTES("a"), .end = BYTES("c"), .limit = 9, .ts = ts };
    struct buf b = { 0 };
    err_t rc = interface->scan_at(interface->self, &range, copy_row_value, seen, &e);
    if (rc == ERR_OK)
        rc = interface->get_at(interface->self, BYTES("b"), ts, &b, &e);
    if (rc == ERR_OK) {
        THREAD_CHECK(seen[0] == seen[1]);
        THREAD_CHECK(bytes_equal(buf_bytes(&b), bytes_from(&seen[0], sizeof seen[0])));
    }
    buf_free(&b);
    *ret = seen[0];
    if (rc == ERR_CATALOG_HISTORY_TRIMMED || (rc == ERR_NOT_FOUND && ts == 0))
        return false;
    THREAD_OK(rc, e);
    return true;
}

/* Checks that a reader sees the changes in order. */
static void *read_rows(void *arg)
{
    struct shared *shared = arg;
    const struct mvcc *interface = storage_system(shared->store);
    uint64_t previous = 0;
    while (!atomic_load(&shared->done)) {
        uint64_t seen;
        if (!read_once(interface, interface->last_commit_ts(interface->self), &seen))
            continue;
        THREAD_CHECK(seen >= previous);
        previous = seen;
        atomic_fetch_add(&shared->reads, 1);
    }
    return NULL;
}

/* Imports, measures, exports and deletes rows of namespace 9, again and again. */
static void *move_rows(void *arg)
{
    struct shared *shared = arg;
    static const struct storage_range range = { .start = { (const uint8_t *)"\0\0\0\x09", 4 },
                                                .end_unbounded = true };
    struct buf chunk = { 0 }, exported = { 0 };
    struct err e = { 0 };
    for (uint32_t i = 0; i < ROWS; i++) {
        /* column family, length of the key, length of the value, key (namespace 9, then `i` at offset 7), value */
        uint8_t row[] = { ENGINE_DEFAULT, 8, 1, 0, 0, 0, 9, 0, 0, 0, 0, 'v' };
        store_u32_be(row + 7, i);
        THREAD_CHECK(buf_append(&chunk, bytes_from(row, sizeof row)) == ERR_OK);
    }
    for (unsigned i = 0; i < MOVES; i++) {
        struct storage_export *export;
        struct storage_size size;
        bool end = false;
        THREAD_OK(storage_import(shared->store, &range, buf_bytes(&chunk), &e), e);
        THREAD_OK(storage_measure(shared->store, &range, &size, &e), e);
        THREAD_CHECK(size.keys == ROWS && size.middle.len == 8);
        storage_size_free(&size);
        THREAD_OK(storage_export_open(shared->store, &range, &export, &e), e);
        /* the open export still returns the deleted rows */
        THREAD_OK(storage_delete_range(shared->store, &range, &e), e);
        buf_clear(&exported);
        while (!end)
            THREAD_OK(storage_export_next(export, 1000, &exported, &end, &e), e);
        storage_export_close(export);
        THREAD_CHECK(bytes_equal(buf_bytes(&chunk), buf_bytes(&exported)));
        THREAD_OK(storage_measure(shared->store, &range, &size, &e), e);
        THREAD_CHECK(size.keys == 0);
        THREAD_OK(storage_reload(shared->store, &e), e); /* readers must not notice the reload */
    }
    buf_free(&chunk);
    buf_free(&exported);
    return NULL;
}

TEST(rows_move_and_readers_see_whole_changes_beside_the_applier)
{
    struct world *world;
    struct err e = { 0 };
    struct shared shared = { 0 };
    char *dir = test_dir();
    struct storage_config config = { .path = dir, .engine = &engine_mem, .segment_bytes = 1 << 20 };
    struct storage_ident ident = { .store_id = 1, .incarnation = 2 };
    CHECK_OK(world_open(&world, &e), e);
    CHECK_OK(storage_init(world_env(world), &config, &ident, NULL, &e), e);
    CHECK_OK(storage_open(world_env(world), &config, &shared.store, &e), e);
    static void *(*const runs[])(void *) = { apply_changes, move_rows, read_rows, read_rows };
    enum { THREADS = sizeof runs / sizeof runs[0] };
    pthread_t threads[THREADS];
    for (unsigned i = 0; i < THREADS; i++)
        CHECK_EQ(pthread_create(&threads[i], NULL, runs[i], &shared), 0);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    print_message("%d reads beside %d changes\n", (int)shared.reads, CHANGES);
    CHECK(shared.reads > 0);
    storage_abandon(shared.store);
    world_close(world);
    free(dir);
}

TEST_MAIN()
