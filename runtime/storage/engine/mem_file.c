/* Rows in the files of the memory engine (mem_file.h). */
#include "mem_file.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

void mem_file_add_row(struct buf *rows, enum row_kind kind, enum engine_family family,
                      struct bytes key, struct bytes value)
{
    assert((unsigned)family < ENGINE_FAMILIES);
    uint8_t *to = must_have(buf_reserve(rows, ROW_HEADER + key.len + value.len));
    uint32_t key_len = (uint32_t)key.len, value_len = (uint32_t)value.len;
    to[0] = (uint8_t)kind;
    to[1] = (uint8_t)family;
    memcpy(to + 2, &key_len, 4);
    memcpy(to + 6, &value_len, 4);
    if (key.len > 0)
        memcpy(to + ROW_HEADER, key.data, key.len);
    if (value.len > 0)
        memcpy(to + ROW_HEADER + key.len, value.data, value.len);
    rows->len += ROW_HEADER + key.len + value.len;
}

/* A data file has rows as a batch has. They get their family when they are ingested. */
struct engine_file {
    struct env_file *file;
    uint64_t size;
    struct buf rows; /* that are not written yet */
};

err_t mem_file_open(struct env *env, const char *path, struct engine_file **ret, struct err *e)
{
    struct env_file *file;
    err_t rc = env_file_open(env, path, ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_EXCL, &file, e);
    if (rc != ERR_OK)
        return rc;
    *ret = must_calloc(1, sizeof **ret);
    (*ret)->file = file;
    return ERR_OK;
}

static err_t write_file_rows(struct engine_file *file, struct err *e)
{
    struct bytes rows = buf_bytes(&file->rows);
    err_t rc = env_file_write(file->file, file->size, &rows, 1, e);
    file->size += rows.len;
    buf_clear(&file->rows);
    return rc;
}

err_t mem_file_put(struct engine_file *file, struct bytes key, struct bytes value, struct err *e)
{
    enum { BUFFER_BYTES = 4096 };
    err_t rc = file->rows.len >= BUFFER_BYTES ? write_file_rows(file, e) : ERR_OK;
    mem_file_add_row(&file->rows, ROW_PUT, ENGINE_DEFAULT, key, value);
    return rc;
}

err_t mem_file_finish(struct engine_file *file, struct err *e)
{
    assert(file->rows.len > 0);
    err_t rc = write_file_rows(file, e);
    return rc == ERR_OK ? env_file_sync(file->file, e) : rc;
}

void mem_file_free(struct engine_file *file)
{
    if (file == NULL)
        return;
    env_file_close(file->file);
    buf_free(&file->rows);
    free(file);
}

void mem_file_set_family(struct buf *rows, enum engine_family family)
{
    uint32_t lens[2];
    for (size_t at = 0; at + ROW_HEADER <= rows->len;
         at += (size_t)ROW_HEADER + lens[0] + lens[1]) {
        rows->data[at + 1] = (uint8_t)family;
        memcpy(lens, rows->data + at + 2, sizeof lens);
    }
}
