#include "storage/history.h"

#include "base/must.h"
#include "store/store_int.h"

struct storage_history {
    struct storage *store;
    struct engine_iter *iter; /* NULL: not open yet */
    struct buf start, end;
    struct buf previous; /* a value */
};

struct storage_history *storage_history_open(struct storage *store)
{
    struct storage_history *h = must_calloc(1, sizeof *h);
    h->store = store;
    return h;
}

void storage_history_close(struct storage_history *h)
{
    if (h == NULL)
        return;
    h->store->ops->iter_close(h->iter);
    buf_free(&h->start);
    buf_free(&h->end);
    buf_free(&h->previous);
    free(h);
}

/* Moves to the rows that are stored from (stamp, ordinal) on, up to the one that `last` has replaced. */
static err_t seek(struct storage_history *h, uint32_t ns, struct bytes key, uint64_t stamp,
                  uint64_t ordinal, const struct txn_row *last)
{
    const struct engine_ops *ops = h->store->ops;
    if (last->committed < stamp || last->committed == 0)
        return ERR_SNAPSHOT_EXPIRED;
    buf_clear(&h->start);
    buf_clear(&h->end);
    layout_history_key(ns, key, stamp, ordinal, &h->start);
    layout_history_key(ns, key, last->committed, last->ordinal, &h->end);
    must_append(&h->end, bytes_from("", 1));
    if (h->iter == NULL)
        return ops->scan(h->store->engine, ENGINE_HISTORY, buf_bytes(&h->start), buf_bytes(&h->end),
                         &h->iter, &(struct err){ 0 });
    ops->iter_move(h->iter, buf_bytes(&h->start), buf_bytes(&h->end));
    return ERR_OK;
}

/* What a replaced row is stored under. */
struct name {
    uint64_t committed, ordinal;
};

static err_t next(struct storage_history *h, struct txn_row *row, struct name *name)
{
    const struct engine_ops *ops = h->store->ops;
    struct bytes key, record, stored;
    uint64_t version;
    if (!ops->iter_next(h->iter, &key, &record)) {
        err_t rc = ops->iter_error(h->iter, NULL);
        return rc != ERR_OK ? rc : ERR_SNAPSHOT_EXPIRED;
    }
    *name = (struct name){ layout_history_stamp(key),
                           load_u64_be(key.data + key.len - sizeof name->ordinal) };
    return layout_take_cas_value(record, &version, &stored) == ERR_OK &&
                   txn_row_decode(version, stored, row)
               ? ERR_OK
               : ERR_CORRUPTION;
}

static bool is_first(const struct txn_row *row)
{
    return row->committed != 0 && row->ordinal == 0;
}

/* Finds the oldest row that was not replaced up to `stamp`. It may be newer than that, if it is the key's first. */
static err_t find(struct storage_history *h, uint32_t ns, struct bytes key, uint64_t stamp,
                  struct txn_row *row)
{
    struct name name;
    if (txn_row_since(row) <= stamp || is_first(row))
        return ERR_OK;
    err_t rc = seek(h, ns, key, stamp + 1, 0, row);
    if (rc == ERR_OK)
        rc = next(h, row, &name);
    return rc != ERR_OK || txn_row_since(row) <= stamp || is_first(row) ? rc : ERR_SNAPSHOT_EXPIRED;
}

err_t storage_history_at(struct storage_history *h, uint32_t ns, struct bytes key, uint64_t stamp,
                         struct txn_row *present)
{
    err_t rc = find(h, ns, key, stamp, present);
    if (rc == ERR_OK && txn_row_since(present) > stamp)
        *present = (struct txn_row){ 0 };
    return rc;
}

err_t storage_history_before(struct storage_history *h, uint32_t ns, struct bytes key,
                             struct txn_row *row)
{
    struct name name;
    if (is_first(row)) {
        *row = (struct txn_row){ 0 };
        return ERR_OK;
    }
    err_t rc = seek(h, ns, key, row->committed, row->ordinal, row);
    return rc == ERR_OK ? next(h, row, &name) : rc;
}

static bool has_replaced(const struct txn_row *row, struct name name)
{
    return row->committed == name.committed && row->ordinal == name.ordinal;
}

/* A change over regions is logged after its commit stamp, so the row that holds at `mark` may be a change after it. */
err_t storage_history_changes(struct storage_history *h, uint32_t ns, struct bytes key,
                              const struct txn_row *present, uint64_t mark,
                              err_t (*each)(void *user, const struct txn_change *change),
                              void *user)
{
    struct txn_row row = *present;
    struct name name = { mark + 1, 0 };
    struct txn_change change = { .ns = ns, .key = key };
    if (present->changed <= mark)
        return ERR_OK;
    err_t rc = find(h, ns, key, mark, &row);
    bool has_old = row.changed <= mark || !is_first(&row), is_present = false;
    if (row.changed > mark) /* then the walk begins with the row before it, or with the first one */
        name = (struct name){ row.committed, row.ordinal };
    if (rc == ERR_OK)
        rc = seek(h, ns, key, name.committed, name.ordinal, present);
    if (rc == ERR_OK && has_old) {
        bool is_named = row.changed > mark;
        struct name wanted = name;
        rc = next(h, &row, &name);
        if (rc == ERR_OK && is_named && memcmp(&name, &wanted, sizeof name) != 0)
            rc = ERR_SNAPSHOT_EXPIRED;
    } else {
        row = (struct txn_row){ 0 };
    }
    while (rc == ERR_OK && !is_present) {
        struct name replaced = name;
        change.existed = row.live;
        buf_clear(&h->previous);
        must_append(&h->previous, row.value);
        is_present = has_replaced(present, replaced);
        row = *present;
        if (!is_present)
            rc = next(h, &row, &name);
        if (rc == ERR_OK && !has_replaced(&row, replaced))
            rc = ERR_SNAPSHOT_EXPIRED;
        if (rc != ERR_OK || row.touched)
            continue;
        change.kind = txn_change_of(&row);
        change.value = row.value;
        change.previous = buf_bytes(&h->previous);
        change.version = row.version;
        change.stamp = row.changed;
        rc = each(user, &change);
    }
    return rc;
}
