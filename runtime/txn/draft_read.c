#include "draft_int.h"

#include <assert.h>

#include "base/codec.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/map.h"
#include "base/must.h"

/* ---- Rows of the source ---- */

static void note_stamp(struct txn_entry *entry, uint64_t stamp)
{
    entry->stamp = stamp < entry->stamp ? stamp : entry->stamp;
}

static const struct txn_cell *stored_row(const struct txn_draft *d, const struct txn_entry *entry)
{
    return entry->edit != 0 ? &txn_draft_edit_of(d, entry)->before : &entry->row;
}

/* Replaces the stored row of an entry, below whatever the call has written. */
static void set_stored(struct txn_draft *d, struct txn_entry *entry, const struct txn_cell *row)
{
    struct txn_edit *edit = txn_draft_edit_of(d, entry);
    const struct txn_timer *timer =
        edit != NULL && edit->sets_timer ? entry->row.timer : row->timer;
    if (edit == NULL || edit->write == TXN_WRITE_KEEP)
        entry->row = *row;
    entry->row.version = row->version;
    entry->row.timer = timer;
    entry->is_known = true;
    if (edit != NULL) {
        edit->before = *row;
        edit->was_known = true;
    }
}

static struct txn_cell cell_of(struct txn_table *t, const struct txn_entry *entry,
                               struct txn_row row)
{
    struct txn_cell cell = { row.version,       row.changed,
                             row.expires,       txn_table_copy(t, entry, row.value),
                             txn_no_cell.lease, txn_no_cell.timer,
                             row.live };
    row.lease.key = txn_table_copy(t, entry, row.lease.key);
    row.timer.call = txn_table_copy(t, entry, row.timer.call);
    if (row.lease.key.len > 0)
        cell.lease =
            (const void *)txn_table_copy(t, entry, bytes_from(&row.lease, sizeof row.lease)).data;
    if (row.timer.id != 0)
        cell.timer =
            (const void *)txn_table_copy(t, entry, bytes_from(&row.timer, sizeof row.timer)).data;
    return cell;
}

void txn_draft_add(struct txn_draft *d, struct bytes key, const struct txn_row *row, bool is_whole,
                   uint64_t stamp)
{
    struct txn_table *t = &d->table;
    bool is_passing = d->is_passing && !txn_row_is_overdue(row, txn_draft_clock(&d->call));
    struct txn_entry *entry = txn_table_place(t, key, is_passing);
    const struct txn_edit *edit = txn_draft_edit_of(d, entry);
    assert(row->lock.attempt == 0);
    bool is_known = edit != NULL ? edit->was_known : entry->is_known;
    if (entry->is_whole || (is_known && !is_whole))
        return;
    struct txn_cell cell = cell_of(t, entry, *row), seen = *stored_row(d, entry);
    if (is_known) { /* the checks must test what the call has seen, also if a touch has changed it since */
        seen.version = seen.version != 0 ? seen.version : cell.version;
        seen.timer = cell.timer;
    }
    set_stored(d, entry, is_known ? &seen : &cell);
    entry->is_whole = is_whole;
    note_stamp(entry, stamp);
}

void txn_draft_cover(struct txn_draft *d, struct bytes start, struct bytes end, uint64_t stamp)
{
    const struct txn_entry *to = end.data != NULL ? txn_table_place(&d->table, end, false) : NULL;
    for (struct txn_entry *at = txn_table_place(&d->table, start, false); at != to;
         at = at->next[0]) {
        struct txn_edit *edit = txn_draft_edit_of(d, at);
        if (edit != NULL)
            edit->was_known = true;
        at->is_known = at->covers = true;
        note_stamp(at, stamp);
    }
}

bool txn_draft_has(const struct txn_draft *d, struct bytes key)
{
    const struct txn_entry *at = txn_table_floor(&d->table, key);
    const struct txn_edit *edit = txn_draft_edit_of(d, at);
    return bytes_equal(at->key, key) && (edit != NULL ? edit->was_known : at->is_known);
}

static err_t load(struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    if (d->source.load != NULL)
        return d->source.load(d->source.self, d, span, e);
    if (span->is_key)
        txn_draft_add(d, span->start, &(struct txn_row){ 0 }, /* is_whole */ true, /* stamp */ 0);
    else
        txn_draft_cover(d, span->start, span->end, /* stamp */ 0);
    return ERR_OK;
}

/* ---- Checks ---- */

struct txn_entry *txn_draft_entry(struct txn_draft *d, struct bytes key)
{
    struct txn_entry *entry = txn_table_place(&d->table, key, false);
    d->first = d->first != NULL ? d->first : entry;
    return entry;
}

err_t txn_draft_check_key(struct bytes key, struct err *e)
{
    if (key.len > KEYS_LEN_MAX)
        return err_set(e, ERR_TOO_LARGE, "a key has %zu bytes: at most %d", key.len, KEYS_LEN_MAX);
    return key.len > 0 ? ERR_OK : err_set(e, ERR_INVALID_ARGUMENT, "the key is empty");
}

static const char *remedy_for_reads(const struct txn_draft *d, const char *for_procedures)
{
    return d->call.is_wide
               ? ": use smaller collections or ranges, or give the nodes more memory_bytes"
               : for_procedures;
}

err_t txn_draft_charge_bytes(struct txn_draft *d, size_t bytes, struct err *e)
{
    d->used.read_bytes += bytes;
    if (d->used.read_bytes > d->call.max.read_bytes)
        return err_set(
            e, ERR_CALL_OVER_BUDGET,
            "the call has read more than %zu bytes, with the old values of written keys%s",
            d->call.max.read_bytes,
            remedy_for_reads(d, " (half of procedures.memory_bytes): use fewer rows"));
    return txn_draft_check_room(d->used.read_bytes, d->call.room.read_bytes, e);
}

static err_t check_rows(const struct txn_draft *d, size_t rows, struct err *e)
{
    if (rows > d->call.max.reads)
        return err_set(e, ERR_CALL_OVER_BUDGET, "the call has read more than %u rows%s",
                       d->call.max.reads,
                       remedy_for_reads(d, " (procedures.rows): read fewer and continue in "
                                           "another call, or raise the option"));
    return txn_draft_check_room(rows, d->call.room.reads, e);
}

static err_t charge(struct txn_draft *d, size_t bytes, struct err *e)
{
    err_t rc = check_rows(d, ++d->used.rows, e);
    return rc == ERR_OK ? txn_draft_charge_bytes(d, bytes, e) : rc;
}

static struct txn_span *note_read(struct txn_draft *d, struct txn_span span)
{
    must_grow(d->reads, d->read_cap, d->read_count + 1);
    d->reads[d->read_count] = span;
    return &d->reads[d->read_count++];
}

/* Call it before `read` or `ended` is set. */
static void mark(struct txn_draft *d, struct txn_entry *entry)
{
    if (entry->read != 0 || entry->ended != 0)
        return;
    must_grow(d->marked, d->marked_cap, d->marked_count + 1);
    d->marked[d->marked_count++] = entry;
}

static struct txn_span *note_key(struct txn_draft *d, struct txn_entry *entry)
{
    if (entry->read == 0) {
        mark(d, entry);
        note_read(d, (struct txn_span){ .start = entry->key, .is_key = true });
        entry->read = d->read_count;
    }
    return &d->reads[entry->read - 1];
}

/* ---- Values whose time is over ---- */

/* A row that has changed after the call's time gets ordinary checks. These let an overdue value expire, and then
 * fail. */
static err_t end_value(struct txn_draft *d, struct txn_entry *entry, struct err *e)
{
    const struct txn_cell *row = stored_row(d, entry);
    struct txn_cell tombstone = { .version = row->version + 1,
                                  .lease = txn_no_cell.lease,
                                  .timer = row->timer };
    uint8_t expires[sizeof row->expires];
    err_t rc = d->source.will_end(d->source.self, entry->key, &tombstone.version, e);
    if (rc != ERR_OK)
        return rc;
    store_u64(expires, row->expires);
    struct txn_op op = { .key = entry->key,
                         .check = TXN_CHECK_ENDED,
                         .number = row->version,
                         .expected = txn_draft_copy(d, bytes_from(expires, sizeof expires)) };
    if (row->changed > d->call.now)
        op = (struct txn_op){ entry->key, .check = TXN_CHECK_EXPIRY, .number = row->expires };
    mark(d, entry);
    must_grow(d->ended.ops, d->ended.cap, d->ended.count + 1);
    d->ended.ops[d->ended.count++] = op;
    entry->ended = d->ended.count;
    set_stored(d, entry, &tombstone);
    return ERR_OK;
}

err_t txn_draft_settle(struct txn_draft *d, struct txn_entry *entry, struct err *e)
{
    const struct txn_cell *row = stored_row(d, entry);
    bool is_over = d->source.will_end != NULL && row->live && row->expires != 0 &&
                   row->expires <= txn_draft_clock(&d->call);
    return is_over ? end_value(d, entry, e) : ERR_OK;
}

err_t txn_draft_end_value(struct txn_draft *d, struct bytes key, struct bytes value, struct err *e)
{
    struct txn_entry *entry;
    err_t rc = txn_draft_read(d, key, /* whole */ false, &entry, e);
    if (rc != ERR_OK || d->source.will_end == NULL || !entry->row.live ||
        !bytes_equal(entry->row.value, value))
        return rc;
    bool is_own = entry->edit != 0 && txn_draft_edit_of(d, entry)->write != TXN_WRITE_KEEP;
    return is_own ? ERR_OK : end_value(d, entry, e);
}

const struct txn_op *txn_draft_ended(const struct txn_draft *d, uint32_t *count)
{
    *count = d->ended.count;
    return d->ended.ops;
}

/* ---- Keys ---- */

static struct txn_item item_of(const struct txn_draft *d, const struct txn_entry *entry,
                               bool before)
{
    const struct txn_edit *edit = txn_draft_edit_of(d, entry);
    const struct txn_cell *row = edit != NULL && before ? &edit->before : &entry->row;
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
    bool is_counted = entry->read != 0;
    note_key(d, entry)->is_whole |= whole;
    if (!(whole ? entry->is_whole : entry->is_known))
        rc = load(d, &(struct txn_span){ .start = entry->key, .is_key = true }, e);
    note_key(d, entry)->stamp = entry->stamp;
    if (rc == ERR_OK)
        rc = txn_draft_settle(d, entry, e);
    return rc == ERR_OK && !is_counted ? charge(d, entry->row.value.len, e) : rc;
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

void txn_draft_will_read(struct txn_draft *d, struct bytes key)
{
    if (d->source.will_read == NULL || txn_draft_check_key(key, NULL) != ERR_OK)
        return;
    const struct txn_entry *entry = txn_table_place(&d->table, key, false);
    if (!entry->is_known)
        d->source.will_read(d->source.self, entry->key);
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

/* The budget of rows also ends a circle of leases. */
err_t txn_draft_expiry(struct txn_draft *d, struct bytes key, uint64_t *ret, struct err *e)
{
    struct txn_lease next = { .key = key };
    struct txn_entry *entry;
    size_t length = 0;
    do {
        err_t rc = txn_draft_read(d, next.key, /* whole */ false, &entry, e);
        if (rc == ERR_OK)
            rc = check_rows(d, ++length, e);
        if (rc != ERR_OK)
            return rc;
        note_key(d, entry)->expires = item_of(d, entry, /* before */ true).expires;
        struct txn_item item = item_of(d, entry, /* before */ false);
        bool has_ended = next.version != 0 && item.version != next.version;
        *ret = has_ended ? txn_draft_clock(&d->call) + hlc_pack(1, 0) : item.expires;
        next = item.found && !has_ended ? *entry->row.lease : (struct txn_lease){ 0 };
    } while (next.key.len > 0);
    return ERR_OK;
}

/* ---- Ranges ---- */

struct scan {
    struct txn_span rest;  /* what is left of the range, and of its bytes */
    struct txn_span *read; /* the last part that was noted as read; NULL: none */
    size_t count;
    bool is_done;
};

/* Notes that the scan has passed the entry, and the gap up to `end`. One check serves rows with the same read stamp. */
static void note_passed(struct txn_draft *d, struct scan *s, const struct txn_entry *entry,
                        struct bytes end)
{
    struct txn_span part = { entry->key, end,
                             .stamp = entry->stamp < d->call.now ? entry->stamp : d->call.now };
    if (s->read == NULL || s->read->stamp != part.stamp)
        s->read = note_read(d, part);
    else if (s->rest.down)
        s->read->start = part.start;
    else
        s->read->end = part.end;
}

/* Passes the next entry of the range and the gap behind it, unless it returns with `*is_missing`. */
static err_t pass(struct txn_draft *d, struct scan *s, struct txn_entry *entry, bool *is_missing,
                  struct err *e)
{
    struct txn_span *rest = &s->rest;
    uint8_t room[KEYS_LEN_MAX];
    *is_missing = !entry->is_known || (rest->down && !entry->covers);
    err_t rc = *is_missing ? ERR_OK : txn_draft_settle(d, entry, e);
    size_t bytes = entry->key.len + entry->row.value.len;
    bool is_full = rest->bytes != 0 && bytes >= rest->bytes;
    bool is_last = entry->row.live && (s->count + 1 == rest->limit || is_full);
    *is_missing = *is_missing || (!entry->covers && !is_last);
    if (rc != ERR_OK || *is_missing)
        return rc;
    struct bytes end = entry->next[0] != NULL ? entry->next[0]->key : (struct bytes){ 0 };
    if (is_last && !rest->down && (end = keys_after(entry->key, room)).data != NULL)
        end = txn_draft_copy(d, end);
    note_passed(d, s, entry, end);
    *(rest->down ? &rest->end : &rest->start) = rest->down ? entry->key : end;
    s->is_done = is_last || rest->start.data == NULL || rest->start.data == rest->end.data;
    if (!entry->row.live)
        return ERR_OK;
    must_grow(d->items, d->item_cap, s->count + 1);
    d->items[s->count++] = item_of(d, entry, /* before */ false);
    rest->bytes -= rest->bytes != 0 && !is_full ? (uint32_t)bytes : 0;
    return charge(d, bytes, e);
}

/* `at` is the first entry that the scan cannot pass. */
static err_t load_page(struct txn_draft *d, const struct scan *s, const struct txn_entry *at,
                       struct err *e)
{
    enum { LONG = 256 }; /* rows */
    struct txn_span page = s->rest;
    /* one row beyond the budget shows that it is exceeded */
    size_t affordable = d->call.max.reads - d->used.rows + 1, needed = page.limit - s->count;
    page.limit = (uint32_t)(page.limit != 0 && needed < affordable ? needed : affordable);
    const struct txn_entry *before = page.down ? at->next[0] : at->prev;
    page.goes_on = before != NULL && before->covers;
    d->is_passing =
        page.limit >= LONG && d->call.kept_bytes != 0 && txn_draft_bytes(d) >= d->call.kept_bytes;
    err_t rc = load(d, &page, e);
    d->is_passing = false;
    return rc;
}

/* The ranges from the read `first` on may end at passing entries. */
static void drop_passing(struct txn_draft *d, uint32_t first)
{
    for (struct txn_span *read = d->reads + first; read < d->reads + d->read_count; read++) {
        read->start = txn_draft_copy(d, read->start);
        read->end = read->end.data != NULL ? txn_draft_copy(d, read->end) : read->end;
    }
    txn_table_drop_passing(&d->table);
}

/* Both ends of the rest are always keys of entries. A scan counts as one row, unless it finds some. */
err_t txn_draft_scan(struct txn_draft *d, const struct txn_span *range, const struct txn_item **ret,
                     size_t *count, struct err *e)
{
    struct scan s = { .rest = *range };
    uint32_t first = d->read_count;
    bool has_end = range->end.data != NULL, is_missing = true;
    if (range->start.len > KEYS_LEN_MAX || range->end.len > KEYS_LEN_MAX)
        return txn_draft_check_key(range->start.len > KEYS_LEN_MAX ? range->start : range->end, e);
    int order = has_end ? bytes_compare(range->start, range->end) : -1;
    if (order > 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the range ends before it starts: swap the keys");
    arena_reset(&d->table.passing_memory);
    s.is_done = order == 0;
    s.rest.start = txn_draft_entry(d, range->start)->key;
    if (has_end)
        s.rest.end = txn_draft_entry(d, range->end)->key;
    err_t rc = txn_draft_charge_bytes(d, range->start.len + range->end.len, e);
    for (struct txn_entry *at = NULL; rc == ERR_OK && !s.is_done;) {
        if (!is_missing)
            at = range->down ? at->prev : at->next[0];
        else if (!range->down || s.rest.end.data == NULL)
            at = txn_table_floor(&d->table, range->down ? s.rest.end : s.rest.start);
        else
            at = txn_table_floor(&d->table, s.rest.end)->prev;
        rc = pass(d, &s, at, &is_missing, e);
        if (rc == ERR_OK && is_missing)
            rc = load_page(d, &s, at, e);
    }
    if (d->table.passing_count > 0)
        drop_passing(d, first);
    *ret = d->items;
    *count = s.count;
    return rc == ERR_OK && s.count == 0 ? charge(d, 0, e) : rc;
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

uint64_t txn_draft_digest(const struct txn_draft *d, const struct txn_span *span)
{
    const struct txn_entry *at = txn_table_floor(&d->table, span->start);
    uint64_t digest = 0;
    assert(d->edit_count == 0);
    if (!at->covers && !(span->is_key && at->is_known && bytes_equal(at->key, span->start)))
        return 0;
    at = bytes_equal(at->key, span->start) ? at : at->next[0];
    for (; at != NULL && txn_span_has(span, at->key); at = at->next[0]) {
        const struct txn_cell *row = &at->row;
        uint64_t state[] = { row->live ? row->version : 0, row->expires,
                             span->is_whole ? row->timer->id : 0 };
        if (span->is_key ? span->is_whole && !at->is_whole : !at->covers)
            return 0;
        if (row->live || span->is_whole)
            digest =
                map_hash_bytes(bytes_from(state, sizeof state), map_hash_bytes(at->key, digest));
    }
    return digest | 1;
}

bool txn_draft_is_within(const struct txn_draft *d, const struct txn_span *range)
{
    for (const struct txn_span *s = d->reads; s < d->reads + d->read_count; s++)
        if (!txn_span_contains(range, s))
            return false;
    for (uint32_t i = 0; i < d->edit_count; i++)
        if (!txn_span_has(range, d->edits[i].entry->key))
            return false;
    return true;
}
