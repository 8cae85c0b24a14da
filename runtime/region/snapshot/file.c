/* A file with the parts of a snapshot (file.h). */
#include "file.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"

enum { PART_HEAD = 8, PART_MAX = 8 << 20 };
/* A part of this size is synced at once, because one long sync at the end would delay those of the log. */
enum { SYNC_BYTES = 512 << 10 };

static char *snap_directory_new(const char *store_path)
{
    return must_format("%s/snap", store_path);
}

void region_snapshot_file_init(struct region_snapshot_file *s, struct env *env,
                               const char *store_path, uint64_t region, uint64_t snapshot_id)
{
    *s = (struct region_snapshot_file){ .env = env, .directory = snap_directory_new(store_path) };
    s->path = must_format("%s/%016" PRIx64 "-%016" PRIx64, s->directory, region, snapshot_id);
}

void region_snapshot_file_free(struct region_snapshot_file *s)
{
    env_file_close(s->file);
    storage_data_files_free(s->data);
    free(s->directory);
    free(s->path);
    *s = (struct region_snapshot_file){ 0 };
}

bool region_snapshot_file_has_name(const struct region_snapshot_file *s, const char *name)
{
    const char *own = strrchr(s->path, '/') + 1;
    return strncmp(name, own, strlen(own)) == 0 && strlen(name) <= strlen(own) + strlen(".0");
}

static void close_file(struct region_snapshot_file *s)
{
    env_file_close(s->file);
    s->file = NULL;
    storage_data_files_free(s->data);
    s->data = NULL;
}

/* ---- Writing ------------------------------------------------------------------------------ */

/* Creates the file, and its directory if necessary. */
static err_t create(struct region_snapshot_file *s, struct err *e)
{
    err_t rc = env_mkdir(s->env, s->directory, e);
    if (rc != ERR_OK && rc != ERR_ALREADY_EXISTS)
        return rc;
    if (e != NULL)
        *e = (struct err){ 0 }; /* it is no error that the directory exists */
    return env_file_open(s->env, s->path,
                         ENV_OPEN_READ | ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE,
                         &s->file, e);
}

/* Syncs the file, its name in the directory, and the directory's own name. */
static err_t make_durable(struct region_snapshot_file *s, struct err *e)
{
    err_t rc = env_file_sync(s->file, e);
    if (rc == ERR_OK)
        rc = env_dir_sync(s->env, s->directory, e);
    if (rc != ERR_OK)
        return rc;
    /* syncs the parent directory: for its path, the last component is cut off for a moment */
    char *slash = strrchr(s->directory, '/');
    *slash = '\0';
    rc = env_dir_sync(s->env, s->directory, e);
    *slash = '/';
    return rc;
}

static err_t write_part(struct region_snapshot_file *s, struct bytes rows, bool last, struct err *e)
{
    uint8_t head[PART_HEAD];
    store_u32(head, (uint32_t)rows.len);
    store_u32(head + 4, crc32c(0, rows));
    const struct bytes iov[] = { bytes_from(head, sizeof head), rows };
    err_t rc = env_file_write(s->file, s->size, iov, 2, e);
    if (rc == ERR_OK)
        s->size += sizeof head + rows.len;
    if (rc != ERR_OK)
        return rc;
    if (!last)
        return rows.len >= SYNC_BYTES ? env_file_sync(s->file, e) : ERR_OK;
    rc = make_durable(s, e);
    close_file(s);
    return rc;
}

err_t region_snapshot_file_append(struct region_snapshot_file *s, struct storage *store,
                                  const struct storage_range *keys, struct bytes rows, bool last,
                                  struct err *e)
{
    struct buf rest = { 0 };
    err_t rc = s->file == NULL ? create(s, e) : ERR_OK;
    if (s->data == NULL)
        s->data = storage_data_files_new(store, s->path);
    if (rc == ERR_OK)
        rc = storage_data_files_take(s->data, keys, rows, last, &rest, e);
    if (rc == ERR_OK && (rest.len > 0 || last))
        rc = write_part(s, buf_bytes(&rest), last, e);
    s->row_bytes += rows.len;
    buf_free(&rest);
    return rc;
}

/* ---- Reading ------------------------------------------------------------------------------ */

static err_t damaged(const struct region_snapshot_file *s, uint64_t offset, struct err *e)
{
    return err_set(e, ERR_DATA_LOSS, "\"%s\" is damaged at offset %" PRIu64, s->path, offset);
}

/* Reads up to `len` bytes at `offset`. Opens the file if necessary. */
static err_t read_at(struct region_snapshot_file *s, uint64_t offset, void *out, size_t len,
                     size_t *got, struct err *e)
{
    err_t rc =
        s->file != NULL ? ERR_OK : env_file_open(s->env, s->path, ENV_OPEN_READ, &s->file, e);
    return rc == ERR_OK ? env_file_read(s->file, offset, out, len, got, e) : rc;
}

static err_t read_part(struct region_snapshot_file *s, uint64_t *offset, struct buf *rows,
                       struct err *e)
{
    uint8_t head[PART_HEAD];
    size_t got = 0;
    err_t rc = read_at(s, *offset, head, sizeof head, &got, e);
    if (rc != ERR_OK)
        return rc == ERR_NOT_FOUND ? err_set(e, ERR_DATA_LOSS, "\"%s\" is missing", s->path) : rc;
    if (got == 0 && *offset >= s->size)
        return ERR_NOT_FOUND; /* the end of the file: no more parts */
    if (got < sizeof head || load_u32(head) > PART_MAX)
        return damaged(s, *offset, e);
    uint32_t len = load_u32(head);
    /* Zeroed bytes look like an empty part with a correct checksum. Only the last part can really be empty, so an
     * earlier empty part is damage. */
    if (len == 0 && *offset + sizeof head < s->size)
        return damaged(s, *offset, e);
    buf_clear(rows);
    if (buf_reserve(rows, len) == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a part of %u bytes", len);
    rc = read_at(s, *offset + sizeof head, rows->data, len, &got, e);
    if (rc != ERR_OK)
        return rc;
    rows->len = got;
    if (got != len || crc32c(0, buf_bytes(rows)) != load_u32(head + 4))
        return damaged(s, *offset, e);
    *offset += sizeof head + len;
    return ERR_OK;
}

err_t region_snapshot_file_import(struct region_snapshot_file *s, struct storage *store,
                                  const struct storage_range *keys, uint64_t *offset, struct err *e)
{
    struct buf rows = { 0 };
    uint64_t next = *offset;
    err_t rc = read_part(s, &next, &rows, e);
    close_file(s);
    if (rc == ERR_OK)
        rc = storage_data_files_import(store, keys, s->path, buf_bytes(&rows), e);
    if (rc == ERR_OK)
        *offset = next;
    buf_free(&rows);
    return rc;
}

/* ---- Removing ----------------------------------------------------------------------------- */

err_t region_snapshot_file_remove(struct region_snapshot_file *s, struct err *e)
{
    close_file(s);
    err_t rc = storage_data_files_remove(s->env, s->path, e);
    if (rc == ERR_OK)
        rc = env_remove(s->env, s->path, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

struct cleanup {
    char *directory;
    bool (*wanted)(void *user, const char *name);
    void *user;
    struct buf names; /* names of files to delete: name NUL name NUL ... */
};

/* Called for each file of the directory: notes its name if it must be deleted. */
static err_t add_unwanted_file(void *user, const char *name, bool is_dir)
{
    struct cleanup *cleanup = user;
    if (is_dir || cleanup->wanted(cleanup->user, name))
        return ERR_OK;
    return buf_append(&cleanup->names, bytes_from(name, strlen(name) + 1));
}

err_t region_snapshot_file_remove_others(struct env *env, const char *store_path,
                                         bool (*wanted)(void *user, const char *name), void *user,
                                         struct err *e)
{
    struct cleanup cleanup = { .directory = snap_directory_new(store_path),
                               .wanted = wanted,
                               .user = user };
    err_t rc = env_dir_list(env, cleanup.directory, add_unwanted_file, &cleanup, e);
    for (size_t at = 0; rc == ERR_OK && at < cleanup.names.len;) {
        const char *name = (const char *)cleanup.names.data + at;
        struct buf path = { 0 };
        rc = buf_printf(&path, "%s/%s%c", cleanup.directory, name, /* NUL */ 0);
        if (rc == ERR_OK)
            rc = env_remove(env, (const char *)path.data, e);
        buf_free(&path);
        at += strlen(name) + 1;
    }
    buf_free(&cleanup.names);
    free(cleanup.directory);
    /* ERR_NOT_FOUND: there is no directory, because this store never received a snapshot */
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}
