/* Clones a damaged database without some of its data files (engine_ops.clone).
 *
 * RocksDB lets go of a file only by compacting it, which reads it, or by dropping a range, which spares level 0. So the
 * clone gets hard links to the other files, and a copy of the manifest with a further record for each file that it
 * lacks. `ldb unsafe_remove_sst_file` makes the same change, but the C API has no such function.
 *
 *   record   | masked crc32c of the rest u32 | length of the edit u16 | 1 u8: a whole record | edit |
 *   edit     | 6: a deleted file | level | its number | 200: a family | its id |                         varints
 *
 * RocksDB checks the manifest when it opens the clone. If it refuses, the store copies all rows instead. */
#include <errno.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "engine_rocks.h"
#include "damage/abandoned.h"
#include "damage/holes.h"
#include "storage/engine_fault.h"

enum {
    BLOCK_BYTES = 32 << 10, /* of the manifest; a whole record lies within one */
    HEADER_BYTES = 7,
    WHOLE_RECORD = 1,
    TAG_DELETED_FILE = 6,
    TAG_FAMILY = 200,
};

static void append_deletion(struct buf *manifest, uint32_t family, int level, uint64_t number)
{
    static const uint8_t zeros[HEADER_BYTES + 5 * VARINT_MAX];
    uint8_t record[sizeof zeros], *at = record + HEADER_BYTES - 1;
    put_u8(&at, WHOLE_RECORD);
    put_varint(&at, TAG_DELETED_FILE);
    put_varint(&at, (uint64_t)level);
    put_varint(&at, number);
    put_varint(&at, TAG_FAMILY);
    put_varint(&at, family);
    size_t len = (size_t)(at - record), room = BLOCK_BYTES - manifest->len % BLOCK_BYTES;
    uint32_t crc = crc32c(0, bytes_from(record + HEADER_BYTES - 1, len - HEADER_BYTES + 1));
    store_u32(record, (crc >> 15 | crc << 17) + 0xa282ead8u);
    store_u16(record + 4, (uint16_t)(len - HEADER_BYTES));
    if (room < len)
        must_append(manifest, bytes_from(zeros, room));
    must_append(manifest, bytes_from(record, len));
}

/* Leaves file `i` out of the clone. */
static err_t leave_out(struct engine *engine, const rocksdb_livefiles_t *files, int i,
                       struct buf *manifest, struct buf *spans, struct err *e)
{
    const char *name = rocksdb_livefiles_name(files, i);
    enum engine_family family = 0;
    while (family < ENGINE_FAMILIES &&
           strcmp(engine_family_name(family), rocksdb_livefiles_column_family_name(files, i)) != 0)
        family++;
    if (family == ENGINE_FAMILIES)
        return err_set(e, ERR_FAILED_PRECONDITION, "the file %s has no rows of the store", name);
    append_deletion(manifest, rocksdb_column_family_handle_get_id(engine->handles[family]),
                    rocksdb_livefiles_level(files, i), strtoull(name + 1, NULL, 10));
    struct buf end = { 0 };
    size_t first_len, last_len;
    const char *first = rocksdb_livefiles_smallestkey(files, i, &first_len),
               *last = rocksdb_livefiles_largestkey(files, i, &last_len);
    must_append(&end, bytes_from(last, last_len));
    must_append(&end, bytes_from("", 1));
    (void)holes_add(spans,
                    &(struct range_part){ family, bytes_from(first, first_len), buf_bytes(&end) });
    buf_free(&end);
    return ERR_OK;
}

/* True if the footer of file `i` has an unknown type of checksum or version. RocksDB's error then names no file. */
static bool has_bad_footer(struct engine *engine, const rocksdb_livefiles_t *files, int i)
{
    enum { FOOTER_BYTES = 53, VERSION_AT = 41, CHECKSUM_TYPE_MAX = 4, VERSION_MAX = 5 };
    char *path = must_format("%s%s", engine->path, rocksdb_livefiles_name(files, i));
    uint8_t footer[FOOTER_BYTES] = { 0 };
    struct env_file *file = NULL;
    size_t got;
    if (env_file_open(engine->env, path, ENV_OPEN_READ, &file, NULL) == ERR_OK)
        (void)!env_file_read(file, rocksdb_livefiles_size(files, i) - sizeof footer, footer,
                             sizeof footer, &got, NULL);
    env_file_close(file);
    free(path);
    return footer[0] > CHECKSUM_TYPE_MAX || load_u32(footer + VERSION_AT) > VERSION_MAX;
}

/* `name` begins with a slash. ERR_CORRUPTION: the file is missing. */
static err_t link_file(const char *from, const char *to, const char *name, struct err *e)
{
    char *old = must_format("%s%s", from, name), *new = must_format("%s%s", to, name);
    err_t rc = link(old, new) == 0 ? ERR_OK : err_errno(e, errno, "could not link \"%s\"", old);
    free(old);
    free(new);
    return rc == ERR_NOT_FOUND ? ERR_CORRUPTION : rc;
}

struct keeping {
    struct env *env;
    const char *db;
    bool is_retry; /* an earlier start has failed, and its links are still there */
};

/* A store may retry its start for days. The text logs and manifests of these attempts must not pile up. */
static err_t keep_file(void *user, const char *name, bool is_dir)
{
    const struct keeping *k = user;
    char *old = must_format("%s/%s", k->db, name),
         *new = must_format("%s/" ENGINE_FOUND "/%s", k->db, name);
    if (bytes_starts_with(BYTES(name), BYTES("LOG.old.")))
        (void)!env_remove(k->env, old, NULL);
    else if (!is_dir && (!k->is_retry || strstr(name, ".sst") != NULL))
        (void)!link(old, new); /* the file of an earlier start stays */
    free(old);
    free(new);
    return ERR_OK;
}

void engine_rocks_keep_files(struct engine *engine)
{
    char *path = must_format("%s/" ENGINE_FOUND, engine->path);
    struct keeping k = { engine->env, engine->path,
                         env_mkdir(engine->env, path, NULL) == ERR_ALREADY_EXISTS };
    engine_rocks_keep_abandoned(engine);
    (void)!env_dir_list(engine->env, engine->path, keep_file, &k, NULL);
    (void)!env_dir_sync(engine->env, path, NULL); /* RocksDB syncs the parent */
    free(path);
}

/* Reads or writes the file `name` of a directory. */
static err_t transfer(struct env *env, const char *dir, struct bytes name, bool writes,
                      struct buf *content, struct err *e)
{
    char *path = must_format("%s/%.*s", dir, (int)name.len, (const char *)name.data);
    err_t rc = writes ? env_write_file(env, path, buf_bytes(content), e)
                      : env_read_file(env, path, SIZE_MAX, content, e);
    free(path);
    return rc;
}

/* The directory is named after the file's inode, so each copy gets one link, and replaces no other. */
void engine_rocks_keep_abandoned(struct engine *engine)
{
    struct buf list = { 0 };
    char name[32];
    (void)transfer(engine->env, engine->path, BYTES(ABANDONED_LIST), false, &list, NULL);
    must_append(&list, bytes_from("", 1));
    for (int at = 0, len; sscanf((char *)list.data + at, "%31s%n", name, &len) == 1; at += len) {
        struct stat file;
        char *path = must_format("%s%s", engine->path, name);
        if (stat(path, &file) == 0) {
            char *dir = must_format("%s/" ABANDONED_PREFIX "%016llx", engine->path,
                                    (unsigned long long)file.st_ino);
            (void)!env_mkdir(engine->env, dir, NULL);
            if (link_file(engine->path, dir, name, NULL) == ERR_OK)
                (void)!env_dir_sync(engine->env, dir, NULL); /* RocksDB syncs the parent */
            free(dir);
        }
        free(path);
    }
    buf_free(&list);
}

/* `errors` has one in each line. */
static bool has_wrong_footer(const char *errors)
{
    char *lines = must_strdup(errors), *rest = lines;
    bool has = false;
    while (!has && rest != NULL)
        has = engine_fault_of(strsep(&rest, "\n")).kind == FAULT_WRONG_FOOTER;
    free(lines);
    return has;
}

err_t engine_rocks_clone(struct engine *engine, const char *path, const char *errors,
                         struct buf *spans, struct err *e)
{
    const rocksdb_livefiles_t *files = rocksdb_livefiles(engine->db);
    struct buf current = { 0 }, manifest = { 0 }, list = { 0 };
    (void)transfer(engine->env, engine->path, BYTES(ABANDONED_LIST), false, &list, NULL);
    err_t rc = transfer(engine->env, engine->path, BYTES("CURRENT"), false, &current, e);
    struct bytes manifest_name = bytes_from(current.data, current.len - (current.len > 0));
    if (rc == ERR_OK)
        rc = transfer(engine->env, engine->path, manifest_name, false, &manifest, e);
    bool seeks_footer = has_wrong_footer(errors);
    for (int i = 0; rc == ERR_OK && i < rocksdb_livefiles_count(files); i++) {
        const char *name = rocksdb_livefiles_name(files, i);
        bool is_damaged = engine_names_data_file(errors, strtoull(name + 1, NULL, 10)) ||
                          (seeks_footer && has_bad_footer(engine, files, i));
        if (is_damaged)
            must_printf(&list, "%s\n", name);
        rc = is_damaged ? leave_out(engine, files, i, &manifest, spans, e)
                        : link_file(engine->path, path, name, e);
    }
    if (rc == ERR_OK)
        rc = transfer(engine->env, path, BYTES(ABANDONED_LIST), true, &list, e);
    if (rc == ERR_OK)
        rc = transfer(engine->env, path, manifest_name, true, &manifest, e);
    if (rc == ERR_OK)
        rc = transfer(engine->env, path, BYTES("CURRENT"), true, &current, e);
    buf_free(&list);
    buf_free(&current);
    buf_free(&manifest);
    rocksdb_livefiles_destroy(files);
    return rc;
}
