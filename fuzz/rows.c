/* The import of a region's rows. The input is a chunk of rows, as another store may send it. The first byte chooses the
 * region's range: all keys, with the system's rows, or only the keys of one namespace.
 *
 * The store must either write the whole chunk, or refuse it with a reason and write nothing. Exporting the imported
 * rows, deleting them and importing them again must not change them. */
#include "storage/data_files.h"

#include "fuzz.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

static struct storage *open_store(struct env *env)
{
    struct storage_config config = {
        .path = "/store", .engine = &engine_mem, .segment_bytes = 64 << 10, .spare_segments = 1
    };
    struct storage_ident ident = { .store_id = 7, .incarnation = 1 };
    struct storage *store = NULL;
    struct err e = { 0 };
    FUZZ_CHECK(storage_init(env, &config, &ident, NULL, &e) == ERR_OK);
    FUZZ_CHECK(storage_open(env, &config, &store, &e) == ERR_OK);
    return store;
}

static struct digest digest_of_range(struct storage *store, const struct storage_range *range)
{
    struct digest ret;
    struct err e = { 0 };
    FUZZ_CHECK(storage_digest_range(store, range, &ret, &e) == ERR_OK);
    return ret;
}

/* Exports all rows of the range, deletes them, and imports them again in small chunks, through data files. The digest
 * of the range must be the same afterwards. */
static void export_and_import(struct storage *store, const struct storage_range *range)
{
    struct digest before = digest_of_range(store, range), after;
    struct storage_export *export;
    struct storage_data_files *files = storage_data_files_new(store, "/copy");
    struct buf rows = { 0 }, rest = { 0 };
    struct err e = { 0 };
    bool end = false;
    FUZZ_CHECK(storage_export_open(store, range, &export, &e) == ERR_OK);
    /* the export still sees the rows as they were when it was opened */
    FUZZ_CHECK(storage_delete_range(store, range, &e) == ERR_OK);
    while (!end) {
        buf_clear(&rows);
        FUZZ_CHECK(storage_export_next(export, /* max_bytes */ 64, &rows, &end, &e) == ERR_OK);
        FUZZ_CHECK(storage_data_files_take(files, range, buf_bytes(&rows), end, &rest, &e) ==
                   ERR_OK);
    }
    FUZZ_CHECK(storage_data_files_import(store, range, "/copy", buf_bytes(&rest), &e) == ERR_OK);
    storage_data_files_free(files);
    buf_free(&rest);
    storage_export_close(export);
    buf_free(&rows);
    after = digest_of_range(store, range);
    FUZZ_CHECK(digest_equal(&before, &after));
}

static err_t check_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)user;
    (void)version;
    (void)value;
    FUZZ_CHECK(key.len > 0);
    return ERR_OK;
}

/* Scans the raw keys, then the versioned keys. An imported row may have an invalid value: the scan must report it. */
static void read_all(struct storage *store)
{
    struct storage_scan scan = { .ns = 1, .limit = 1000, .limit_bytes = SIZE_MAX };
    struct buf next = { 0 };
    struct err e = { 0 };
    bool more;
    for (unsigned cas = 0; cas < 2; cas++) {
        scan.cas = cas;
        err_t rc = storage_scan(store, &scan, check_row, NULL, &more, &next, &e);
        FUZZ_CHECK(rc == ERR_OK || rc == ERR_CORRUPTION);
    }
    buf_free(&next);
}

/* Imports the input as a chunk of rows. After an error the store must be unchanged. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct sim_disk *disk = sim_disk_new(/* seed */ 1);
    struct sim_world *world = sim_world_new(/* seed */ 1, disk);
    struct storage *store = open_store(sim_world_env(world));
    struct storage_range range = { .end_unbounded = true };
    if (data[0] % 2 == 1) /* only namespace 1: keys begin with its id, in 4 big-endian bytes */
        range = (struct storage_range){ .start = bytes_from("\0\0\0\1", 4),
                                        .end = bytes_from("\0\0\0\2", 4) };
    struct bytes chunk = fuzz_copy(bytes_from(data + 1, len - 1));
    struct digest before = digest_of_range(store, &range), after;
    struct err e = { 0 };
    err_t rc = storage_import(store, &range, chunk, &e);
    FUZZ_CHECK(rc == ERR_OK || (rc == ERR_CORRUPTION && e.msg[0] != '\0'));
    FUZZ_CHECK(storage_health(store, &e) == ERR_OK);
    if (rc == ERR_OK) {
        struct storage_size size;
        FUZZ_CHECK(storage_measure(store, &range, &size, &e) == ERR_OK);
        storage_size_free(&size);
        export_and_import(store, &range);
        read_all(store);
        rc = storage_reload(store, &e); /* fails if the input contains invalid system rows */
        FUZZ_CHECK(rc == storage_health(store, &e));
    } else {
        after = digest_of_range(store, &range);
        FUZZ_CHECK(digest_equal(&before, &after));
        /* as the rest of a snapshot, it is malformed too, or refers to a file that is missing */
        rc = storage_data_files_import(store, &range, "/copy", chunk, &e);
        FUZZ_CHECK(rc == ERR_CORRUPTION || rc == ERR_DATA_LOSS);
    }
    free((void *)(uintptr_t)chunk.data);
    storage_abandon(store);
    sim_world_close(world);
    sim_disk_free(disk);
    return 0;
}
