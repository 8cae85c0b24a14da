#include "pd/rows.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"

enum { PAGE = 256 }; /* rows that one scan reads */

/* Returns true if there is only one row of the kind, whose key has no id. */
static bool is_single(const char *kind)
{
    return kind[strlen(kind) - 1] != '|';
}

/* Writes the key of a row to `out`, and returns its length. */
static size_t make_key(const char *kind, uint64_t id, uint8_t out[PD_ROW_KEY_MAX])
{
    struct bytes prefix = BYTES(kind);
    assert(prefix.len + 8 <= PD_ROW_KEY_MAX);
    memcpy(out, prefix.data, prefix.len);
    if (is_single(kind))
        return prefix.len;
    store_u64_be(out + prefix.len, id);
    return prefix.len + 8;
}

/* ---- Writing ------------------------------------------------------------------------------ */

static struct bytes copy_bytes(struct pd_rows *rows, struct bytes from)
{
    uint8_t *to = must_have(arena_alloc(&rows->memory, from.len));
    if (from.len > 0)
        memcpy(to, from.data, from.len);
    return bytes_from(to, from.len);
}

void pd_rows_add_borrowed(struct pd_rows *rows, const struct mvcc_mutation *items, size_t count)
{
    if (count == 0)
        return;
    must_grow(rows->items, rows->cap, rows->count + count);
    memcpy(rows->items + rows->count, items, count * sizeof *items);
    rows->count += count;
    for (size_t i = 0; i < count; i++)
        rows->bytes += items[i].key.len + items[i].value.len;
}

/* Adds a mutation that writes the row, or removes it if `value` is NULL. */
static void add_mutation(struct pd_rows *rows, const char *kind, uint64_t id,
                         const struct bytes *value)
{
    uint8_t key[PD_ROW_KEY_MAX];
    if (rows->memory.cap == 0)
        arena_init(&rows->memory, SIZE_MAX, NULL, 0); /* at the first use; no size limit */
    struct mvcc_mutation m = { .remove = value == NULL };
    m.key = copy_bytes(rows, bytes_from(key, make_key(kind, id, key)));
    if (value != NULL)
        m.value = copy_bytes(rows, *value);
    pd_rows_add_borrowed(rows, &m, 1);
}

void pd_rows_put(struct pd_rows *rows, const char *kind, uint64_t id, struct bytes value)
{
    add_mutation(rows, kind, id, &value);
}

void pd_rows_remove(struct pd_rows *rows, const char *kind, uint64_t id)
{
    add_mutation(rows, kind, id, NULL);
}

void pd_rows_free(struct pd_rows *rows)
{
    if (rows == NULL)
        return;
    free(rows->items);
    arena_free(&rows->memory);
    *rows = (struct pd_rows){ 0 };
}

/* ---- Reading ------------------------------------------------------------------------------ */

struct scan {
    const char *kind;
    err_t (*each)(void *user, uint64_t id, struct bytes value, struct err *e);
    void *user;
    /* The last key that was read, followed by a zero byte. That is the next possible key, where the next page
     * begins. */
    uint8_t last[PD_ROW_KEY_MAX + 1];
    size_t rows; /* how many were read in this page */
};

/* Called for each row of a page: remembers its key, and calls s->each. */
static err_t scan_row(void *user, struct bytes key, struct bytes value, struct err *e)
{
    struct scan *s = user;
    size_t prefix_len = strlen(s->kind), id_len = is_single(s->kind) ? 0 : 8;
    if (key.len != prefix_len + id_len)
        return err_set(e, ERR_CORRUPTION, "a row of the placement driver has a key of %zu bytes",
                       key.len);
    memcpy(s->last, key.data, key.len);
    s->rows++;
    return s->each(s->user, id_len > 0 ? load_u64_be(key.data + prefix_len) : 0, value, e);
}

err_t pd_rows_get(const struct mvcc *store, const char *kind, uint64_t id, struct buf *ret,
                  struct err *e)
{
    uint8_t key[PD_ROW_KEY_MAX];
    return store->get_at(store->self, bytes_from(key, make_key(kind, id, key)),
                         /* the newest state */ UINT64_MAX, ret, e);
}

err_t pd_rows_each(const struct mvcc *store, const char *kind,
                   err_t (*each)(void *user, uint64_t id, struct bytes value, struct err *e),
                   void *user, struct err *e)
{
    struct scan s = { .kind = kind, .each = each, .user = user };
    struct bytes prefix = BYTES(kind);
    uint8_t end[PD_ROW_KEY_MAX];
    (void)make_key(kind, /* id */ 0, end);
    end[prefix.len - 1]++; /* the first key after all those with this prefix */
    struct mvcc_range range = { .start = prefix,
                                .end = bytes_from(end, prefix.len),
                                .limit = PAGE,
                                .ts = store->last_commit_ts(store->self) };
    err_t rc;
    do {
        s.rows = 0;
        rc = store->scan_at(store->self, &range, scan_row, &s, e);
        /* the next page begins right after the last key: its prefix, its 8-byte id, and a zero byte */
        range.start = bytes_from(s.last, prefix.len + 8 + 1);
    } while (rc == ERR_OK && s.rows == PAGE);
    return rc;
}
