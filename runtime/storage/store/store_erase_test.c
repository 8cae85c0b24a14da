/* Removed replicas and dropped namespaces are deleted by file, and the rest by key. */
#include "testing/bulk.h"

#include "engine/engine_front.h"
#include "storage/backup.h"

static size_t count_files(struct storage *store, unsigned from, unsigned to)
{
    const struct storage_range *keys = bulk_range(from, to);
    return store->ops->files_within(store->engine, ENGINE_DEFAULT, keys->start, keys->end);
}

/* Applies each command as an entry of region 9, all in one batch. Adds their results to `results`. */
static void apply_all(struct storage *store, const struct command *commands, unsigned count,
                      struct buf *results)
{
    struct storage_apply *apply = storage_apply_new(store);
    struct buf *entries = must_calloc(count, sizeof *entries);
    struct layout_apply_state applied;
    struct err e = { 0 };
    progress_applied(store->progress, 9, &applied);
    for (uint32_t i = 0, slot; i < count; i++) {
        raft_index index = applied.index + 1 + i;
        must(storage_entry_begin(&entries[i], /* hlc */ index << 20, /* version */ 1));
        fixture_add(&entries[i], &commands[i]);
        storage_entry_end(&entries[i], 1);
        struct raft_ent ent = { .term = 1,
                                .index = index,
                                .len = (uint32_t)entries[i].len,
                                .type = RAFT_ENT_NORMAL,
                                .data = entries[i].data };
        must(storage_apply_entry(apply, 9, &ent, /* version */ 1, &slot));
    }
    CHECK_OK(storage_apply_run(store, apply, &e), e);
    for (uint32_t i = 0; i < count; i++) {
        const struct storage_result *r = storage_apply_result(apply, i, 0, NULL);
        if (results != NULL)
            must_printf(results, "%d@%ju ", (int)r->rc, (uintmax_t)r->version);
        buf_free(&entries[i]);
    }
    storage_apply_free(apply);
    free(entries);
}

static void apply_on_keys(struct storage *store, enum command_kind kind, uint8_t key, uint8_t value)
{
    const uint8_t start[] = { 0, 0, 0, key }, end[] = { 0, 0, 0, value };
    struct command c = { kind, BULK_NS, .key = bytes_from(start, 4), .value = bytes_from(end, 4) };
    apply_all(store, &c, 1, NULL);
}

static void with_40_keys(void (*run)(struct storage *store))
{
    char *dir = test_dir();
    struct storage *store = bulk_open_rocks(dir);
    bulk_fill(store, 0, 40);
    CHECK_MARK(store, 0, 40, 'o');
    CHECK_EQ(count_files(store, 0, 40), 4);
    run(store);
    storage_close(store);
    free(dir);
}

static void delete_up_to_last_key_of_file(struct storage *store)
{
    struct storage_export *export;
    struct buf rows = { 0 };
    bool end;
    must(storage_export_open(store, bulk_range(10, 20), &export, NULL));
    must(storage_delete_range(store, bulk_range(5, 29), NULL));
    CHECK_EQ(count_files(store, 10, 20), 0);
    CHECK_MARK(store, 0, 5, 'o');
    CHECK_MARK(store, 5, 29, '-');
    CHECK_MARK(store, 29, 40, 'o');
    must(storage_export_next(export, SIZE_MAX, &rows, &end, NULL));
    CHECK(rows.len > 20 * BULK_VALUE_BYTES);
    storage_export_close(export);
    buf_free(&rows);
}

TEST(files_within_a_removed_range_go_at_once_except_for_an_export)
{
    with_40_keys(delete_up_to_last_key_of_file);
}

static void delete_beside_backup(struct storage *store)
{
    struct storage_backup *backup = storage_backup_open(store);
    must(storage_delete_range(store, bulk_range(0, 10), NULL));
    apply_on_keys(store, COMMAND_CLEAR, 10, 15);
    apply_on_keys(store, COMMAND_CLEAR, 15, 25);
    storage_reclaim(store, /* disk_full */ false);
    CHECK_EQ(count_files(store, 0, 20), 2);
    storage_backup_close(backup);
    storage_reclaim(store, /* disk_full */ false);
    CHECK_EQ(count_files(store, 0, 20), 0);
    CHECK_MARK(store, 0, 25, '-');
    CHECK_MARK(store, 25, 40, 'o');
}

TEST(files_of_cleared_regions_go_when_no_backup_reads_them)
{
    with_40_keys(delete_beside_backup);
}

static void delete_beside_endless_backup(struct storage *store)
{
    struct storage_backup *backup = storage_backup_open(store);
    apply_on_keys(store, COMMAND_CLEAR, 0, 25);
    for (int calls = 0; calls < 100; calls++)
        storage_reclaim(store, /* disk_full */ false);
    CHECK(!storage_has_hidden_rows(store));
    storage_backup_close(backup);
    CHECK_MARK(store, 0, 25, '-');
    CHECK_MARK(store, 25, 40, 'o');
}

TEST(cleared_rows_go_although_a_backup_is_always_open)
{
    with_40_keys(delete_beside_endless_backup);
}

/* Counts the rows that the engine has in the family `default`, also the hidden ones. */
static unsigned count_stored(struct storage *store)
{
    const struct engine_back *back = ((struct engine_front *)store->engine)->back;
    struct engine_iter *iter;
    unsigned count = 0;
    while (storage_backlog(store) != ENGINE_BACKLOG_NONE)
        must(storage_drain(store, NULL));
    must(back->scan(store->engine, &(struct engine_scan){ .family = ENGINE_DEFAULT }, &iter, NULL));
    for (struct bytes key, value; back->iter_next(iter, &key, &value);)
        count++;
    must(back->iter_error(iter, NULL));
    back->iter_close(iter);
    return count;
}

static void run_seconds(struct storage *store, unsigned seconds)
{
    while (seconds-- > 0)
        store_erase_cleared(store);
}

static void clear_and_write_late(struct storage *store)
{
    apply_on_keys(store, COMMAND_CLEAR, 5, 35);
    apply_on_keys(store, COMMAND_RAW_PUT, 7, 0);
    run_seconds(store, 1);
    CHECK_EQ(count_stored(store), 40); /* only the first range loses its files at once */
    run_seconds(store, 20);
    CHECK_EQ(count_stored(store), 11);
    CHECK(((struct engine_front *)store->engine)->hidden == NULL);
    CHECK(bulk_mark(store, ENGINE_DEFAULT, 7, 8) != '-');
    CHECK_MARK(store, 8, 35, '-');
}

TEST(cleared_rows_are_swept_and_later_ones_stay)
{
    with_40_keys(clear_and_write_late);
}

static void clear_with_gaps(struct storage *store)
{
    must(storage_delete_range(store, bulk_range(14, 16), NULL));
    apply_on_keys(store, COMMAND_CLEAR, 0, 14);
    apply_on_keys(store, COMMAND_CLEAR, 16, 40);
    run_seconds(store, 1);
    CHECK_EQ(count_files(store, 0, 40), 0);
}

TEST(a_file_goes_although_a_region_within_it_is_on_other_stores)
{
    with_40_keys(clear_with_gaps);
}

static void copy_into_cleared_range(struct storage *store)
{
    apply_on_keys(store, COMMAND_CLEAR, 0, 40);
    CHECK_EQ(bulk_receive(store, 5, 25, 'n'), ERR_OK);
    CHECK_EQ(bulk_install(store, 5, 25), ERR_OK);
    run_seconds(store, 20);
    CHECK_MARK(store, 5, 25, 'n');
    CHECK_EQ(count_stored(store), 20);
}

TEST(a_copy_enters_a_range_that_is_still_hidden)
{
    with_40_keys(copy_into_cleared_range);
}

TEST(rows_stay_hidden_after_a_restart)
{
    char *dir = test_dir();
    struct storage *store = bulk_open_rocks(dir);
    bulk_fill(store, 0, 40);
    apply_on_keys(store, COMMAND_CLEAR, 5, 35);
    storage_close(store);
    store = bulk_open_rocks(dir);
    CHECK_EQ(count_stored(store), 40);
    CHECK_MARK(store, 5, 35, '-');
    run_seconds(store, 20);
    CHECK_EQ(count_stored(store), 10);
    storage_close(store);
    free(dir);
}

static struct storage *late_store;

static err_t write_and_flush(struct engine *engine, struct err *e)
{
    apply_on_keys(late_store, COMMAND_RAW_PUT, 12, 0);
    return engine_rocks.flush(engine, e);
}

static void write_before_files_go(struct storage *store)
{
    struct engine_ops ops = engine_rocks;
    ops.flush = write_and_flush;
    late_store = store;
    store->ops = &ops;
    apply_on_keys(store, COMMAND_CLEAR, 0, 40);
    store_erase_cleared(store);
    store->ops = &engine_rocks;
    CHECK_EQ(count_files(store, 0, 40), 4);
    run_seconds(store, 20);
    CHECK_EQ(count_stored(store), 1);
    CHECK(bulk_mark(store, ENGINE_DEFAULT, 12, 13) != '-');
}

TEST(a_late_write_to_a_dropped_namespace_stays_as_on_the_other_replicas)
{
    with_40_keys(write_before_files_go);
}

static err_t flush_without_room(struct engine *engine, struct err *e)
{
    (void)engine;
    return err_set(e, ERR_DISK_FULL, "no room to flush");
}

static void clear_without_room(struct storage *store)
{
    struct engine_ops ops = engine_rocks;
    ops.flush = flush_without_room;
    store->ops = &ops;
    apply_on_keys(store, COMMAND_CLEAR, 0, 40);
    run_seconds(store, 20);
    store->ops = &engine_rocks;
    CHECK_EQ(count_stored(store), 40);
    store_erase_cleared(store);
    CHECK_EQ(count_files(store, 0, 40), 0);
}

TEST(files_are_not_deleted_by_key_while_there_is_no_room_to_flush)
{
    with_40_keys(clear_without_room);
}

static struct command random_command(struct prng *prng, struct buf *body)
{
    static const enum command_kind kinds[] = { COMMAND_CLEAR, COMMAND_RAW_PUT, COMMAND_CAS,
                                               COMMAND_CAS, COMMAND_CAS_DELETE };
    static const char keys[] = "abcd";
    struct command c = { .kind = kinds[prng_range(prng, 0, 4)] };
    const char *key = keys + prng_range(prng, 0, 2);
    c.namespace_id = (uint32_t)prng_range(prng, 2, 3);
    c.key = bytes_from(key, 1);
    c.value = bytes_from(key + 1, c.kind == COMMAND_CAS_DELETE ? 0 : prng_range(prng, 0, 1));
    if (c.namespace_id == 3 && c.kind != COMMAND_CLEAR)
        must(command_to_txn(&c, /* retention_s */ 60, /* keeps_history */ true, body, NULL));
    if (c.kind == COMMAND_RAW_PUT && prng_range(prng, 0, 1) == 0) { /* reads the raw row */
        c.kind = COMMAND_ROW;
        c.fill = COMMAND_FILL_RAW;
        c.client_id = prng_u64(prng) | 1;
        c.seq = 1;
    }
    return c;
}

TEST(a_clear_has_the_same_effect_in_any_batch)
{
    enum { COUNT = 12 };
    struct fixture single = fixture_ready(1), batched = fixture_ready(2);
    struct buf bodies[COUNT] = { 0 }, want = { 0 }, got = { 0 };
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned round = 0; round < 300; round++) {
        struct command commands[COUNT];
        struct digest a, b;
        for (unsigned i = 0; i < COUNT; i++) {
            commands[i] = random_command(&prng, &bodies[i]);
            apply_all(single.store, &commands[i], 1, &want);
        }
        apply_all(batched.store, commands, COUNT, &got);
        store_erase_cleared(batched.store);
        must(storage_digest(single.store, &a, NULL));
        must(storage_digest(batched.store, &b, NULL));
        CHECK(digest_equal(&a, &b));
    }
    CHECK_BYTES(buf_bytes(&got), buf_bytes(&want));
    for (unsigned i = 0; i < COUNT; i++)
        buf_free(&bodies[i]);
    buf_free(&want);
    buf_free(&got);
    fixture_free(&single);
    fixture_free(&batched);
}

TEST_MAIN()
