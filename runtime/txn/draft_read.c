#include "draft_int.h"

#include <assert.h>

#include "base/hlc.h"
#include "base/keys.h"
#include "base/map.h"
#include "base/must.h"

/* ---- Rows of the source ---- */

void txn_draft_add(struct txn_draft *d, struct bytes key, const struct txn_row *row, bool is_whole)
{
    struct txn_table *t = &d->table;
    struct txn_entry *entry = txn_table_at(t, txn_table_place(t, key));
    if (entry->is_whole || (entry->is_known && !is_whole))
        return;
    assert(entry->edit ==
           0); /* a source that lets a call write unread keys adds rows only between runs */
    entry->is_known = true;
    entry->is_whole = is_whole;
    entry->row = *row;
    entry->row.value = txn_table_copy(t, row->value);
    entry->row.lease.key = txn_table_copy(t, row->lease.key);
    entry->row.lock.primary = txn_table_copy(t, row->lock.primary);
    entry->row.timer.call = txn_table_copy(t, row->timer.call);
}

void txn_draft_cover(struct txn_draft *d, struct bytes start, struct bytes end)
{
    struct txn_table *t = &d->table;
    size_t from = txn_table_place(t, start);
    size_t to = end.data != NULL ? txn_table_place(t, end) : t->count;
    for (size_t i = from; i < to; i++)
        txn_table_at(t, i)->is_known = txn_table_at(t, i)->covers = true;
}

static err_t load(struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    if (d->source.load != NULL)
        return d->source.load(d->source.self, d, span, e);
    if (span->is_key)
        txn_draft_add(d, span->start, &(struct txn_row){ 0 }, /* is_whole */ true);
    else
        txn_draft_cover(d, span->start, span->end);
    return ERR_OK;
}

/* ---- Checks ---- */

struct txn_entry *txn_draft_entry(struct txn_draft *d, struct bytes key)
{
    struct txn_entry *entry = txn_table_at(&d->table, txn_table_place(&d->table, key));
    d->first = d->first != NULL ? d->first : entry;
    return entry;
}

err_t txn_draft_check_key(struct bytes key, struct err *e)
{
    if (key.len > KEYS_LEN_MAX)
        return err_set(e, ERR_TOO_LARGE, "a key has %zu bytes: at most %d", key.len, KEYS_LEN_MAX);
    return key.len > 0 ? ERR_OK : err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
}

err_t txn_draft_check_lock(struct txn_draft *d, const struct txn_entry *entry, struct err *e)
{
    if (entry->row.lock.attempt == 0)
        return ERR_OK;
    d->locked = entry;
    return err_set(e, ERR_KEY_LOCKED, "a transaction has locked a key");
}

struct bytes txn_draft_locked_key(const struct txn_draft *d, struct txn_lock *lock)
{
    *lock = d->locked->row.lock;
    return d->locked->key;
}

void txn_draft_widen(struct txn_draft *d, uint32_t rows, size_t bytes)
{
    d->call.rows_max = rows > d->call.rows_max ? rows : d->call.rows_max;
    d->call.read_bytes_max = bytes > d->call.read_bytes_max ? bytes : d->call.read_bytes_max;
    d->call.is_wide = true;
}

err_t txn_draft_charge_bytes(struct txn_draft *d, size_t bytes, struct err *e)
{
    d->used.read_bytes += bytes;
    if (d->used.read_bytes > d->call.read_bytes_max)
        return err_set(e, ERR_CALL_OVER_BUDGET,
                       "the call has read more than %zu bytes (half of procedures.memory_bytes), "
                       "with the old values of written keys: use fewer rows",
                       d->call.read_bytes_max);
    return ERR_OK;
}

static err_t charge(struct txn_draft *d, size_t bytes, struct err *e)
{
    if (++d->used.rows > d->call.rows_max)
        return err_set(e, ERR_CALL_OVER_BUDGET,
                       "the call has read more than %u rows (procedures.rows): give its scans a "
                       "limit, and continue in another call",
                       d->call.rows_max);
    if (d->read_count > TXN_DRAFT_READS_MAX && !d->call.is_wide)
        return err_set(e, ERR_CALL_OVER_BUDGET,
                       "the call has made more than %d gets and scans: continue in another call",
                       TXN_DRAFT_READS_MAX);
    return txn_draft_charge_bytes(d, bytes, e);
}

static void note_read(struct txn_draft *d, struct txn_span span)
{
    must_grow(d->reads, d->read_cap, d->read_count + 1);
    d->reads[d->read_count++] = span;
}

/* ---- Keys ---- */

static struct txn_item item_of(const struct txn_draft *d, const struct txn_entry *entry,
                               bool before)
{
    const struct txn_edit *edit = entry->edit != 0 ? &d->edits[entry->edit - 1] : NULL;
    const struct txn_row *row = edit != NULL && before ? &edit->before : &entry->row;
    bool is_own = edit != NULL && !before && edit->write == TXN_WRITE_PUT;
    if (!row->live)
        return (struct txn_item){ .key = entry->key, .value = BYTES("") };
    return (struct txn_item){ entry->key, row->value, true, is_own ? 0 : row->version,
                              row->expires };
}

err_t txn_draft_read(struct txn_draft *d, struct bytes key, bool whole, struct txn_entry **ret,
                     struct err *e)
{
    err_t rc = txn_draft_check_key(key, e);
    if (rc != ERR_OK)
        return rc;
    struct txn_entry *entry = *ret = txn_draft_entry(d, key);
    struct txn_span span = { .start = entry->key, .is_key = true, .is_whole = whole };
    if (whole || entry->read_by != d->calls)
        note_read(d, span);
    entry->read_by = d->calls;
    if (!(whole ? entry->is_whole : entry->is_known))
        rc = load(d, &span, e);
    if (rc == ERR_OK)
        rc = txn_draft_check_lock(d, entry, e);
    return rc == ERR_OK ? charge(d, entry->row.value.len, e) : rc;
}

err_t txn_draft_get(struct txn_draft *d, struct bytes key, bool before, struct txn_item *ret,
                    struct err *e)
{
    struct txn_entry *entry;
    err_t rc = txn_draft_read(d, key, /* whole */ false, &entry, e);
    if (rc == ERR_OK && before && entry->edit != 0 && !d->edits[entry->edit - 1].was_known)
        rc = txn_draft_read(d, key, /* whole */ true, &entry, e);
    if (rc == ERR_OK)
        *ret = item_of(d, entry, before);
    return rc;
}

err_t txn_draft_last_version(struct txn_draft *d, struct bytes key, uint64_t *ret, struct err *e)
{
    struct txn_entry *entry;
    err_t rc = txn_draft_read(d, key, /* whole */ false, &entry, e);
    if (rc == ERR_OK && !entry->is_whole) /* a scan passes tombstones */
        rc = txn_draft_read(d, key, /* whole */ true, &entry, e);
    if (rc == ERR_OK) /* apply gives the version 1 to a row that exists only for its timer */
        *ret = entry->row.live || entry->row.version > 1 ? entry->row.version : 0;
    return rc;
}

/* The budget of rows ends a chain of leases. */
err_t txn_draft_expiry(struct txn_draft *d, struct bytes key, uint64_t *ret, struct err *e)
{
    struct txn_lease next = { .key = key };
    struct txn_entry *entry;
    do {
        err_t rc = txn_draft_read(d, next.key, /* whole */ false, &entry, e);
        if (rc != ERR_OK)
            return rc;
        struct txn_span *read = &d->reads[d->read_count - 1];
        while (!read->is_key || read->start.data != entry->key.data)
            read--;
        read->expires = item_of(d, entry, /* before */ true).expires;
        struct txn_item item = item_of(d, entry, /* before */ false);
        bool has_ended = next.version != 0 && item.version != next.version;
        *ret = has_ended ? d->call.now + hlc_pack(1, 0) : item.expires;
        next = item.found && !has_ended ? entry->row.lease : (struct txn_lease){ 0 };
    } while (next.key.len > 0);
    return ERR_OK;
}

/* ---- Ranges ---- */

/* Adds the rows of `rest` to the items, until there are `rest->limit` of them, or rows are missing. Shortens `rest` by
 * what it has passed; if its bytes are used up, its limit becomes the count. ERR_SHORT: rows are missing. */
static err_t walk(struct txn_draft *d, struct txn_span *rest, size_t *count, struct err *e)
{
    struct txn_table *t = &d->table;
    size_t from = txn_table_place(t, rest->start);
    size_t to = rest->end.data != NULL ? txn_table_place(t, rest->end) : t->count;
    for (size_t passed = 0; from + passed < to; passed++) {
        const struct txn_entry *entry =
            txn_table_at(t, rest->down ? to - 1 - passed : from + passed);
        if (!rest->down)
            rest->start = entry->key;
        if (!entry->is_known || (rest->down && !entry->covers))
            return ERR_SHORT;
        size_t bytes = entry->key.len + entry->row.value.len;
        bool is_full = rest->bytes != 0 && bytes >= rest->bytes;
        bool is_last = entry->row.live && (*count + 1 == rest->limit || is_full);
        if (!entry->covers && !is_last)
            return ERR_SHORT;
        err_t rc = txn_draft_check_lock(d, entry, e);
        if (rc == ERR_OK && entry->row.live) {
            must_grow(d->items, d->item_cap, *count + 1);
            d->items[(*count)++] = item_of(d, entry, /* before */ false);
            rc = charge(d, bytes, e);
            if (is_full)
                rest->limit = (uint32_t)*count;
            else if (rest->bytes != 0)
                rest->bytes -= (uint32_t)bytes;
        }
        if (rest->down)
            rest->end = entry->key;
        if (rc != ERR_OK || is_last)
            return rc;
    }
    return ERR_OK;
}

err_t txn_draft_scan(struct txn_draft *d, const struct txn_span *range, const struct txn_item **ret,
                     size_t *count, struct err *e)
{
    uint8_t room[KEYS_LEN_MAX];
    struct txn_span rest = *range, read = *range;
    bool has_end = range->end.data != NULL;
    if (range->start.len > KEYS_LEN_MAX || range->end.len > KEYS_LEN_MAX)
        return txn_draft_check_key(range->start.len > KEYS_LEN_MAX ? range->start : range->end, e);
    int order = has_end ? bytes_compare(range->start, range->end) : -1;
    if (order > 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the range ends before it starts: swap the keys");
    *count = 0;
    rest.start = read.start = txn_draft_entry(d, range->start)->key;
    if (has_end)
        rest.end = read.end = txn_draft_entry(d, range->end)->key;
    err_t rc = charge(d, range->start.len + range->end.len, e);
    while (rc == ERR_OK && (rc = walk(d, &rest, count, e)) == ERR_SHORT) {
        struct txn_span page = rest;
        /* one row beyond the budget shows that it is exceeded */
        size_t affordable = d->call.rows_max - d->used.rows + 1, needed = rest.limit - *count;
        page.limit = (uint32_t)(rest.limit != 0 && needed < affordable ? needed : affordable);
        rc = load(d, &page, e);
    }
    *ret = d->items;
    if (rc == ERR_OK && *count > 0 && *count == rest.limit) {
        struct bytes last = d->items[*count - 1].key;
        struct bytes after = keys_after(last, room);
        if (range->down)
            read.start = last;
        else if (after.data != NULL)
            read.end = txn_draft_copy(d, after);
    }
    if (order != 0)
        note_read(d, read);
    return rc;
}

/* ---- What a call has read ---- */

const struct txn_span *txn_draft_reads(const struct txn_draft *d, uint32_t *count)
{
    *count = d->read_count;
    return d->reads;
}

struct bytes txn_draft_first_key(const struct txn_draft *d)
{
    return d->first != NULL ? d->first->key : (struct bytes){ 0 };
}

uint64_t txn_draft_digest(const struct txn_draft *d, uint64_t seed)
{
    const struct txn_table *t = &d->table;
    for (uint32_t k = 0; k < d->read_count; k++) {
        const struct txn_span *s = &d->reads[k];
        size_t from = txn_table_find(t, s->start), to = s->is_key ? from + 1 : t->count;
        if (s->end.data != NULL)
            to = txn_table_find(t, s->end);
        seed = map_hash_bytes(s->end, map_hash_bytes(s->start, seed) + s->is_key);
        for (size_t i = from; i < to; i++) {
            const struct txn_entry *entry = txn_table_at(t, i);
            const struct txn_row *row = &entry->row;
            uint64_t state[] = { row->live ? row->version : 0, row->expires, row->timer.id };
            if (row->live || s->is_key)
                seed = map_hash_bytes(bytes_from(state, sizeof state),
                                      map_hash_bytes(entry->key, seed));
        }
    }
    return seed;
}
