/* Snapshots enter both engines as data files. */
#include "testing/bulk.h"

#include <sys/stat.h>

static void with_both_engines(void (*run)(struct storage *store))
{
    struct fixture fixture = fixture_ready(1);
    char *dir = test_dir();
    struct storage *rocks = bulk_open_rocks(dir);
    run(fixture.store);
    run(rocks);
    storage_close(rocks);
    fixture_free(&fixture);
    free(dir);
}

static void replace_rows(struct storage *store)
{
    CHECK_MARK(store, 0, 30, '-'); /* the cache of rows remembers that */
    bulk_fill(store, 0, 30);
    CHECK_MARK(store, 0, 30, 'o');
    CHECK_EQ(bulk_receive(store, 5, 20, 'n'), ERR_OK);
    for (unsigned tries = 0; tries < 2; tries++) {
        CHECK_EQ(bulk_install(store, 5, 25), ERR_OK);
        CHECK_MARK(store, 0, 5, 'o');
        CHECK_MARK(store, 5, 20, 'n');
        CHECK_MARK(store, 20, 25, '-');
        CHECK_MARK(store, 25, 30, 'o');
    }
}

TEST(d28_ingested_rows_replace_deleted_ones_and_spare_their_neighbours)
{
    with_both_engines(replace_rows);
}

static void damage_file(struct storage *store)
{
    char *path = store_path_join(store->path, "copy.0");
    struct env_file *file;
    struct bytes wrong = BYTES("wrong");
    CHECK_EQ(bulk_receive(store, 0, 10, 'n'), ERR_OK);
    must(env_file_open(store->env, path, ENV_OPEN_WRITE, &file, NULL));
    must(env_file_write(file, 10000, &wrong, 1, NULL));
    env_file_close(file);
    CHECK_EQ(bulk_install(store, 0, 10), ERR_DATA_LOSS);
    must(env_remove(store->env, path, NULL));
    CHECK_EQ(bulk_install(store, 0, 10), ERR_DATA_LOSS);
    CHECK_EQ(storage_health(store, NULL), ERR_OK);
    CHECK_MARK(store, 0, 10, '-');
    free(path);
}

TEST(a_damaged_or_missing_file_does_not_enter_the_engine)
{
    with_both_engines(damage_file);
}

TEST(rocksdb_takes_the_received_file_itself)
{
    char *dir = test_dir(), *path = store_path_join(dir, "copy.0");
    struct storage *store = bulk_open_rocks(dir);
    struct stat st;
    bulk_fill(store, 0, 10);
    CHECK(stat(path, &st) == 0 && st.st_nlink == 2);
    *strrchr(path, '.') = '\0';
    must(storage_data_files_remove(store->env, path, NULL));
    storage_close(store);
    store = bulk_open_rocks(dir);
    CHECK_MARK(store, 0, 10, 'o');
    storage_close(store);
    free(path);
    free(dir);
}

/* Returns how many stretches a scan of the keys 0 to 9 may jump over. Then the scan finds that all are deleted. */
static unsigned scan_deleted_keys(struct storage *store, enum engine_family family)
{
    const struct storage_range *keys = bulk_range(0, 10);
    struct stretches_scan scan = { .start = keys->start, .end = keys->end };
    struct engine_iter *iter;
    must(stretches_begin_scan(store->stretches[family], &scan, store->ops, store->engine, &iter,
                              NULL));
    unsigned known = scan.known.count;
    store->ops->iter_close(iter);
    stretches_append(&scan.found, &(struct stretch){ .start = keys->start, .end = keys->end });
    stretches_end_scan(store->stretches[family], &scan);
    return known;
}

TEST(scans_do_not_jump_over_ingested_rows)
{
    struct fixture fixture = fixture_ready(1);
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++) {
        CHECK_EQ(scan_deleted_keys(fixture.store, family), 0);
        CHECK_EQ(scan_deleted_keys(fixture.store, family), 1);
    }
    bulk_fill(fixture.store, 0, 10);
    for (enum engine_family family = 0; family <= ENGINE_CAS; family++)
        CHECK_EQ(scan_deleted_keys(fixture.store, family), 0);
    fixture_free(&fixture);
}

TEST_MAIN()
