/* Compacts the RocksDB directory of a stopped node, and compares the size of its rows with that of its files.
 *
 *   live_bytes DIRECTORY        such as /var/lib/flotilla/db; use a copy, because the compaction writes to it */
#include <rocksdb/c.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

enum { FAMILIES_MAX = 16 };

/* Ends the program if RocksDB has reported an error. */
static void check(char *error)
{
    if (error == NULL)
        return;
    fprintf(stderr, "live_bytes: %s\n", error);
    exit(1);
}

/* Returns the size of all keys and values of a column family. */
static uint64_t row_bytes(rocksdb_t *db, rocksdb_column_family_handle_t *family)
{
    rocksdb_readoptions_t *options = rocksdb_readoptions_create();
    rocksdb_readoptions_set_total_order_seek(options, 1);
    rocksdb_iterator_t *iter = rocksdb_create_iterator_cf(db, options, family);
    uint64_t bytes = 0;
    char *error = NULL;
    for (rocksdb_iter_seek_to_first(iter); rocksdb_iter_valid(iter); rocksdb_iter_next(iter)) {
        size_t key_len, value_len;
        rocksdb_iter_key(iter, &key_len);
        rocksdb_iter_value(iter, &value_len);
        bytes += key_len + value_len;
    }
    rocksdb_iter_get_error(iter, &error);
    check(error);
    rocksdb_iter_destroy(iter);
    rocksdb_readoptions_destroy(options);
    return bytes;
}

int main(int argc, char **argv)
{
    char *error = NULL;
    size_t count;
    uint64_t live = 0, disk = 0;
    const rocksdb_options_t *options_of[FAMILIES_MAX];
    rocksdb_column_family_handle_t *families[FAMILIES_MAX];
    if (argc != 2) {
        fprintf(stderr, "usage: live_bytes DIRECTORY\n");
        return 1;
    }
    rocksdb_options_t *options = rocksdb_options_create();
    /* a node uses lz4 too, except for the last level, which it compresses with zstd */
    rocksdb_options_set_compression(options, rocksdb_lz4_compression);
    char **names = rocksdb_list_column_families(options, argv[1], &count, &error);
    check(error);
    if (count > FAMILIES_MAX)
        return 1;
    for (size_t i = 0; i < count; i++)
        options_of[i] = options;
    rocksdb_t *db = rocksdb_open_column_families(
        options, argv[1], (int)count, (const char *const *)names, options_of, families, &error);
    check(error);
    for (size_t i = 0; i < count; i++) {
        uint64_t bytes = 0;
        rocksdb_compact_range_cf(db, families[i], NULL, 0, NULL, 0); /* no bounds: all keys */
        rocksdb_property_int_cf(db, families[i], "rocksdb.live-sst-files-size", &bytes);
        disk += bytes;
        live += row_bytes(db, families[i]);
        rocksdb_column_family_handle_destroy(families[i]);
    }
    printf("%.1f MB of keys and values, %.1f MB on disk after compaction: live / disk = %.2f\n",
           (double)live / 1e6, (double)disk / 1e6, disk > 0 ? (double)live / (double)disk : 0.0);
    rocksdb_close(db);
    rocksdb_list_column_families_destroy(names, count);
    rocksdb_options_destroy(options);
    return 0;
}
