/* A reference is a row of the family `tick`, which no snapshot has:    family of the file u8  ->  its crc32c u32 */
#include "storage/data_files.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "chunk.h"
#include "store/store_int.h"

enum { READ_BYTES = 256 << 10 };

struct storage_data_files {
    struct storage *store;
    char *path;
    struct engine_file *open;  /* NULL: none */
    enum engine_family family; /* of `open` */
    bool has_file[ENGINE_FAMILIES];
};

static char *path_of(const char *path, enum engine_family family)
{
    return must_format("%s.%u", path, (unsigned)family);
}

/* A file must not span the keys of other regions, as the system's rows in `meta` do. */
static bool may_have_file(enum engine_family family, bool has_system_rows)
{
    return family == ENGINE_DEFAULT || family == ENGINE_CAS || family == ENGINE_HISTORY ||
           (family == ENGINE_META && !has_system_rows);
}

/* RocksDB's C API ingests a file without checking its blocks, so the whole file has a checksum. */
static err_t checksum_file(struct storage *store, const char *path, uint32_t *ret, struct err *e)
{
    struct env_file *file;
    err_t rc = env_file_open(store->env, path, ENV_OPEN_READ, &file, e);
    if (rc != ERR_OK)
        return rc == ERR_NOT_FOUND ? err_set(e, ERR_DATA_LOSS, "\"%s\" is missing", path) : rc;
    struct env_pace pace = store_pace(store);
    uint8_t *block = must_malloc(READ_BYTES);
    size_t got = READ_BYTES;
    *ret = 0;
    for (uint64_t at = 0;
         got == READ_BYTES && (rc = env_file_read(file, at, block, READ_BYTES, &got, e)) == ERR_OK;
         at += got) {
        *ret = crc32c(*ret, bytes_from(block, got));
        env_pace(&pace, got, ENV_SLOWDOWN_URGENT);
    }
    store_pace_end(&pace, ENV_SLOWDOWN_URGENT);
    free(block);
    env_file_close(file);
    return rc;
}

static err_t remove_file(struct env *env, const char *path, struct err *e)
{
    err_t rc = env_remove(env, path, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

err_t storage_data_files_remove(struct env *env, const char *path, struct err *e)
{
    err_t rc = ERR_OK;
    for (enum engine_family family = 0; family < ENGINE_FAMILIES && rc == ERR_OK; family++) {
        char *name = path_of(path, family);
        if (may_have_file(family, /* has_system_rows */ false))
            rc = remove_file(env, name, e);
        free(name);
    }
    return rc;
}

/* ---- Writing ---- */

struct storage_data_files *storage_data_files_new(struct storage *store, const char *path)
{
    struct storage_data_files *files = must_malloc(sizeof *files);
    *files = (struct storage_data_files){ .store = store, .path = must_strdup(path) };
    return files;
}

void storage_data_files_free(struct storage_data_files *files)
{
    if (files == NULL)
        return;
    files->store->ops->file_free(files->open);
    free(files->path);
    free(files);
}

static err_t begin_file(struct storage_data_files *files, enum engine_family family, struct err *e)
{
    struct storage *store = files->store;
    char *path = path_of(files->path, family);
    files->family = family;
    files->has_file[family] = true;
    /* an older file of this name must not be overwritten: the engine may have a hard link to it */
    err_t rc = remove_file(store->env, path, e);
    if (rc == ERR_OK)
        rc = store->ops->file_new(store->engine, path, &files->open, e);
    free(path);
    return rc;
}

/* Ends the open file, and appends its reference. */
static err_t end_file(struct storage_data_files *files, struct buf *rest, struct err *e)
{
    char *path = path_of(files->path, files->family);
    uint8_t family = (uint8_t)files->family, value[sizeof(uint32_t)];
    uint32_t checksum = 0;
    err_t rc = files->store->ops->file_finish(files->open, e);
    files->store->ops->file_free(files->open);
    files->open = NULL;
    if (rc == ERR_OK)
        rc = checksum_file(files->store, path, &checksum, e);
    free(path);
    store_u32(value, checksum);
    must(chunk_put_row(rest, &(struct row){ ENGINE_TICK, bytes_from(&family, 1),
                                            bytes_from(value, sizeof value) }));
    return rc;
}

/* Returns the family that gets a file because it may go on after this chunk. ENGINE_FAMILIES: none. */
static enum engine_family long_family(const struct storage *store,
                                      const struct storage_range *range, struct bytes chunk)
{
    enum engine_family last = ENGINE_FAMILIES;
    for (struct row row; chunk_take_row(&chunk, &row);)
        last = row.family;
    /* a file has a whole region, and its compaction needs as much room */
    return !disk_account_is_small(&store->account) && may_have_file(last, range->start.len == 0)
               ? last
               : ENGINE_FAMILIES;
}

err_t storage_data_files_take(struct storage_data_files *files, const struct storage_range *range,
                              struct bytes chunk, bool last, struct buf *rest, struct err *e)
{
    struct storage *store = files->store;
    enum engine_family gets_file = last ? ENGINE_FAMILIES : long_family(store, range, chunk);
    struct env_pace pace = store_pace(store);
    err_t rc = ERR_OK;
    for (struct row row; rc == ERR_OK && chunk_take_row(&chunk, &row);) {
        if (files->open != NULL && row.family != files->family) {
            rc = end_file(files, rest, e);
            pace = store_pace(store); /* end_file() has paced itself */
        }
        if (rc == ERR_OK && row.family == gets_file && !files->has_file[row.family])
            rc = begin_file(files, row.family, e);
        if (files->open != NULL)
            rc = store->ops->file_put(files->open, row.key, row.value, e);
        else
            must(chunk_put_row(rest, &row));
        env_pace(&pace, row.key.len + row.value.len, ENV_SLOWDOWN_URGENT);
    }
    store_pace_end(&pace, ENV_SLOWDOWN_URGENT);
    return rc == ERR_OK && last && files->open != NULL ? end_file(files, rest, e) : rc;
}

/* ---- Importing ---- */

static err_t ingest(struct storage *store, enum engine_family family, const char *path,
                    struct err *e)
{
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = store->ops->ingest(store->engine, family, path, e);
    if (rc == ERR_DEADLINE_EXCEEDED) /* a slow flush: to be tried again, like a shortage */
        rc = ERR_DISK_FULL;
    if (rc != ERR_OK && rc != ERR_DISK_FULL && rc != ERR_NOMEM)
        rc = store_fail(store, rc, e);
    return rc;
}

static err_t import_file(struct storage *store, const struct storage_range *range,
                         const char *prefix, const struct row *reference, struct err *e)
{
    uint32_t checksum = 0;
    enum engine_family family = reference->key.len == 1 ? reference->key.data[0] : ENGINE_FAMILIES;
    if (!may_have_file(family, range->start.len == 0) || reference->value.len != sizeof checksum)
        return err_set(e, ERR_CORRUPTION, "the reference to a data file is malformed");
    char *path = path_of(prefix, family);
    err_t rc = checksum_file(store, path, &checksum, e);
    if (rc == ERR_OK && checksum != load_u32(reference->value.data))
        rc = err_set(e, ERR_DATA_LOSS, "\"%s\" is damaged", path);
    if (rc == ERR_OK)
        rc = ingest(store, family, path, e);
    if (rc == ERR_OK && (unsigned)family < STRETCHES_FAMILIES)
        stretches_forget(store->stretches[family], range->start,
                         range->end_unbounded ? (struct bytes){ 0 } : range->end);
    free(path);
    return rc;
}

err_t storage_data_files_import(struct storage *store, const struct storage_range *range,
                                const char *path, struct bytes rest, struct err *e)
{
    struct bytes unread = rest;
    size_t plain_len = 0; /* of the rows at the start of `rest` that are no references */
    err_t rc = store_erase_hidden_in(store, range, e);
    if (rc != ERR_OK)
        return rc;
    for (struct row row; chunk_take_row(&unread, &row); plain_len = rest.len - unread.len) {
        if (row.family != ENGINE_TICK)
            continue;
        rc = storage_import(store, range, bytes_from(rest.data, plain_len), e);
        if (rc == ERR_OK)
            rc = import_file(store, range, path, &row, e);
        if (rc != ERR_OK)
            return rc;
        rest = unread;
    }
    return storage_import(store, range, rest, e);
}
