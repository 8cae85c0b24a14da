#include "files.h"

#include <inttypes.h>
#include <string.h>

#include "base/array.h"
#include "base/must.h"

static struct bytes trimmed(struct bytes path)
{
    path.len -= path.len > 0 && path.data[path.len - 1] == '/';
    return path;
}

static size_t place_of(const struct sim_files *f, struct bytes path)
{
    return array_search(i, f->count, bytes_compare(BYTES(f->items[i].path), path) < 0);
}

const struct sim_file *sim_files_find(const struct sim_files *f, struct bytes path)
{
    size_t at = place_of(f, path = trimmed(path));
    return at < f->count && bytes_equal(BYTES(f->items[at].path), path) ? &f->items[at] : NULL;
}

void sim_files_write(struct sim_files *f, struct bytes path, struct bytes content, uint64_t ms)
{
    size_t at = place_of(f, path);
    if (sim_files_find(f, path) == NULL) {
        must_grow(f->items, f->cap, f->count + 1);
        memmove(&f->items[at + 1], &f->items[at], (f->count++ - at) * sizeof *f->items);
        f->items[at] = (struct sim_file){ .path = must_format("%.*s", (int)path.len,
                                                              (const char *)path.data) };
    }
    buf_clear(&f->items[at].content);
    must_append(&f->items[at].content, content);
    f->items[at].ms = ms;
}

void sim_files_make_folders(struct sim_files *f, struct bytes path, uint64_t ms)
{
    for (size_t len = 1; len < path.len; len++)
        if (path.data[len] == '/' && sim_files_find(f, bytes_from(path.data, len)) == NULL)
            sim_files_write(f, bytes_from(path.data, len), BYTES(""), ms);
}

void sim_files_list(const struct sim_files *f, struct bytes folder, struct buf *ret)
{
    folder = trimmed(folder);
    for (size_t i = place_of(f, folder);
         i < f->count && bytes_starts_with(BYTES(f->items[i].path), folder); i++) {
        const struct sim_file *file = &f->items[i];
        const char *rest = file->path + folder.len;
        if (strrchr(rest, '/') == rest)
            must_printf(ret, "%s/%zu/%" PRIu64 "/", rest + 1, file->content.len,
                        file->ms / 1000 * 1000);
    }
}

bool sim_files_remove(struct sim_files *f, struct bytes path)
{
    struct buf entries = { 0 };
    sim_files_list(f, path, &entries);
    bool is_empty = entries.len == 0;
    buf_free(&entries);
    if (is_empty && sim_files_find(f, path) != NULL) {
        size_t at = place_of(f, trimmed(path));
        free(f->items[at].path);
        buf_free(&f->items[at].content);
        memmove(&f->items[at], &f->items[at + 1], (--f->count - at) * sizeof *f->items);
    }
    return is_empty;
}

void sim_files_free(struct sim_files *f)
{
    for (size_t i = 0; i < f->count; i++) {
        free(f->items[i].path);
        buf_free(&f->items[i].content);
    }
    free(f->items);
}
