#include "standby_changes.h"

#include "backup/change.h"
#include "base/array.h"
#include "base/codec.h"
#include "model/mode.h"
#include "base/must.h"
#include "node/record.h"
#include "txn/row.h"

static const struct value *find_namespace(const struct value *all, uint32_t id)
{
    size_t at = array_search(i, all->count, value_get_u64(&all->items[i], "id", 0) < id);
    return at < all->count && value_get_u64(&all->items[at], "id", 0) == id ? &all->items[at]
                                                                            : NULL;
}

void standby_changes_group(struct bytes changes, const struct value *starts,
                           const struct value *with_records, struct value *ret)
{
    struct backup_change change;
    struct buf key = { 0 }, stripped = { 0 };
    value_put_list(ret);
    for (size_t i = 0; i < starts->count; i++)
        value_put_text(value_add(ret), "");
    while (backup_change_take(&changes, &change)) {
        uint8_t id[sizeof change.row.ns];
        store_u32_be(id, change.row.ns);
        buf_clear(&key);
        must_append(&key, bytes_from(id, sizeof id));
        must_append(&key, change.row.key);
        size_t next =
            array_search(i, starts->count,
                         bytes_compare(buf_bytes(&starts->items[i].bytes), buf_bytes(&key)) <= 0);
        if (change.row.kind == BACKUP_VERSIONED &&
            find_namespace(with_records, change.row.ns) != NULL) {
            buf_clear(&stripped);
            http_record_strip(change.row.version, change.row.value, &stripped);
            change.row.value = buf_bytes(&stripped);
        }
        if (next > 0)
            backup_change_put(&ret->items[next - 1].bytes, &change);
    }
    buf_free(&stripped);
    buf_free(&key);
}

/* The commit of a timer removes the side row that had the timer, or leaves the next one there. That of a call over
 * several regions removes the side rows of its locks. */
static bool may_be_of_timer(const struct backup_row *row)
{
    struct txn_side side = { 0 };
    return row->kind == BACKUP_NO_RAW ||
           (row->kind == BACKUP_RAW && txn_side_decode(row->value, &side) &&
            side.row.timer.id != 0);
}

/* Where timers run, a delete proves nothing: its tombstone takes the place of the side row. */
static bool is_write(const struct backup_change *change, enum mode_kind kind, bool has_timers)
{
    const struct backup_row *row = &change->row;
    struct txn_row txn;
    switch (kind) {
    case MODE_TXN:
        return !backup_row_is_raw(row) && !backup_row_is_absent(row) &&
               txn_row_decode(row->version, row->value, &txn) && txn.changed == change->stamp &&
               (txn.live || (!txn.expired && !has_timers));
    case MODE_EVENTUAL:
        return !backup_row_is_absent(row);
    default:
        return row->kind != BACKUP_NO_VERSIONED;
    }
}

uint64_t standby_changes_last_client_write(struct bytes changes, const struct value *namespaces)
{
    struct backup_change change;
    uint64_t last = 0;
    bool has_more = backup_change_take(&changes, &change);
    while (has_more) { /* for what one log entry has changed in one namespace */
        const uint64_t stamp = change.stamp;
        const uint32_t id = change.row.ns;
        const struct value *ns = find_namespace(namespaces, id);
        enum mode_kind kind = mode_parse(value_get_bytes(ns, "mode", BYTES(""))).kind;
        bool has_timers = value_get_bool(ns, "has_timers", false), writes = false, is_timer = false;
        for (; has_more && change.stamp == stamp && change.row.ns == id;
             has_more = backup_change_take(&changes, &change)) {
            writes |= ns != NULL && is_write(&change, kind, has_timers);
            is_timer |= has_timers && may_be_of_timer(&change.row);
        }
        if (writes && !is_timer && stamp > last)
            last = stamp;
    }
    return last;
}
