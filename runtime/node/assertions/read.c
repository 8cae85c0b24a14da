/* Reads assertions from the applied rows of this store.
 *
 *   by id      looks for each id in one slot after the other; a slot without the id costs little
 *   by index   reads the first index keys of each slot, sorts them, and reads the records of the first `limit`
 *
 * An index row is skipped if its stamp is not that of the assertion (assertion_row.h). */
#include <stdlib.h>

#include "assertions_int.h"
#include "base/must.h"
#include "node_int.h"

enum {
    SEARCHES_MAX = 16,    /* searches of the index for one page */
    SEARCH_ROWS_MIN = 64, /* the second and later searches read at least this many index rows */
};
/* A search collects candidate index rows from one slot after the other. When it has CUT_FACTOR times the requested
 * number, it sorts them and drops the surplus. This limits its memory. */
enum { CUT_FACTOR = 4 };

/* ---- Pages -------------------------------------------------------------------------------- */

/* Adds a row without a record, and returns it. The result is valid until the next call. */
static struct found *page_add(struct found_page *page, const struct found_at *at, uint32_t slot)
{
    must_grow(page->rows, page->cap, page->count + 1);
    struct found *row = &page->rows[page->count++];
    *row = (struct found){ .at = *at, .slot = slot };
    return row;
}

static void set_record(struct found_page *page, struct found *row, struct bytes record)
{
    row->offset = page->bytes.len;
    row->len = record.len;
    must_append(&page->bytes, record);
}

void assertions_found_add(struct found_page *page, const struct found_at *at, uint32_t slot,
                          struct bytes record)
{
    set_record(page, page_add(page, at, slot), record);
}

int assertions_found_compare(bool oldest_first, const struct found_at *a, const struct found_at *b)
{
    if (oldest_first)
        return assertions_found_compare(/* oldest_first */ false, b, a);
    if (a->stamp != b->stamp)
        return a->stamp > b->stamp ? -1 : 1;
    return memcmp(&a->id, &b->id, sizeof a->id);
}

static int compare_newest(const void *a, const void *b)
{
    return assertions_found_compare(/* oldest_first */ false, &((const struct found *)a)->at,
                                    &((const struct found *)b)->at);
}

static int compare_oldest(const void *a, const void *b)
{
    return assertions_found_compare(/* oldest_first */ true, &((const struct found *)a)->at,
                                    &((const struct found *)b)->at);
}

void assertions_found_sort(struct found_page *page, bool oldest_first)
{
    if (page->count > 1)
        qsort(page->rows, page->count, sizeof *page->rows,
              oldest_first ? compare_oldest : compare_newest);
}

void assertions_found_cut(struct found_page *page, bool oldest_first, uint32_t rows, size_t bytes)
{
    struct buf kept = { 0 };
    uint32_t count = 0;
    assertions_found_sort(page, oldest_first);
    for (; count < page->count && count < rows && (count == 0 || kept.len < bytes); count++) {
        struct found *row = &page->rows[count];
        size_t from = kept.len;
        if (row->len > 0)
            must_append(&kept, bytes_from(page->bytes.data + row->offset, row->len));
        row->offset = from;
    }
    if (count < page->count) {
        const struct found_at *last = &page->rows[count - 1].at;
        if (!page->more || assertions_found_compare(oldest_first, last, &page->last) < 0)
            page->last = *last;
        page->more = true;
        page->count = count;
    }
    buf_free(&page->bytes);
    page->bytes = kept;
}

void assertions_found_free(struct found_page *page)
{
    free(page->rows);
    buf_free(&page->bytes);
    *page = (struct found_page){ 0 };
}

/* ---- Slots -------------------------------------------------------------------------------- */

struct slot_list {
    uint32_t *slots, count;
};

static err_t note_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)key, (void)version, (void)value;
    *(bool *)user = true;
    return ERR_OK;
}

/* Returns false if the late slots after `base` are certainly empty, as in a bucket that was never divided. */
static bool has_late_rows(struct storage *store, struct storage_cursor *cursor,
                          const struct reading *r, uint32_t base)
{
    uint8_t start[LATE_SLOTS_KEY_SIZE], end[LATE_SLOTS_KEY_SIZE];
    struct bytes from = late_slots_start(r->ns, r->late_bits, base + 1, start);
    struct bytes to = late_slots_start(r->ns, r->late_bits, base + (1u << r->late_bits), end);
    struct storage_scan scan = { .cas = true,
                                 .ns = r->ns,
                                 .start = bytes_from(from.data + 4, from.len - 4),
                                 .end = bytes_from(to.data + 4, to.len - 4),
                                 .limit = 1,
                                 .limit_bytes = SIZE_MAX,
                                 .keys_only = true,
                                 .cursor = cursor };
    struct buf next = { 0 };
    bool found = false, more = false;
    err_t rc = storage_scan(store, &scan, note_row, &found, &more, &next, NULL);
    buf_free(&next);
    return rc != ERR_OK || found || more;
}

/* Returns the slots to search. The caller frees them. */
static struct slot_list list_slots(struct storage *store, const struct reading *r)
{
    struct slot_list list = { .slots = must_calloc(r->end - r->first + 1, sizeof *list.slots) };
    struct storage_cursor cursor = { 0 };
    if (r->with_base)
        list.slots[list.count++] = late_slots_base(r->late_bits, r->first);
    for (uint32_t slot = r->first; slot < r->end; slot++) {
        list.slots[list.count++] = slot;
        if (r->late_bits > 0 && slot == late_slots_base(r->late_bits, slot) && slot + 1 < r->end &&
            !has_late_rows(store, &cursor, r, slot))
            slot += (1u << r->late_bits) - 1;
    }
    storage_cursor_close(store, &cursor);
    return list;
}

/* ---- Records ------------------------------------------------------------------------------ */

/* Reads an assertion's row into `value`; `record` then points into it. ERR_NOT_FOUND: the assertion is not in this
 * slot. */
static err_t read_record(struct storage *store, const struct reading *r, uint32_t slot,
                         const struct assertion_id *id, struct buf *value, uint64_t *stamp,
                         struct bytes *record, struct err *e)
{
    struct assertion_row_key key;
    uint64_t version;
    assertion_row_key(late_slots_place(r->late_bits, slot), id, &key);
    buf_clear(value);
    err_t rc = storage_read(store, /* cas */ true, r->ns, bytes_from(key.data, key.len),
                            /* cached_only */ false, &version, value, e);
    if (rc == ERR_OK && !assertion_row_take_value(buf_bytes(value), stamp, record))
        rc = err_set(e, ERR_CORRUPTION, "the stored record of an assertion is too short");
    return rc;
}

/* Adds the assertions with the requested ids to the page. Ids that are not stored here are left out. */
static err_t read_ids(struct storage *store, const struct reading *r, struct found_page *page,
                      struct err *e)
{
    struct buf value = { 0 };
    struct bytes record;
    struct slot_list list = list_slots(store, r);
    err_t rc = ERR_NOT_FOUND;
    for (uint32_t i = 0; i < r->id_count && (rc == ERR_OK || rc == ERR_NOT_FOUND); i++) {
        struct found_at at = { .id = r->ids[i] };
        if (page->bytes.len >= r->bytes_max) {
            page->more = true; /* the client has to request the remaining ids in another query */
            break;
        }
        rc = ERR_NOT_FOUND;
        for (uint32_t k = 0; k < list.count && rc == ERR_NOT_FOUND; k++) {
            uint32_t slot = list.slots[k];
            rc = read_record(store, r, slot, &at.id, &value, &at.stamp, &record, e);
            if (rc == ERR_OK)
                assertions_found_add(page, &at, slot, record);
        }
    }
    free(list.slots);
    buf_free(&value);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* ---- The index ---------------------------------------------------------------------------- */

struct index_scan {
    struct found_page *page;
    enum assertion_index index;
    uint32_t slot;
};

static err_t add_index_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    const struct index_scan *c = user;
    struct found_at at;
    (void)version, (void)value;
    if (assertion_row_take_index_key(c->index, key, &at.stamp, &at.id))
        page_add(c->page, &at, c->slot);
    return ERR_OK;
}

/* Appends a position to the prefix of a subject or predicate (assertion_row_prefix()). The result is the key of the
 * index row at this position. */
static void add_position(struct assertion_row_key *prefix, const struct found_at *at)
{
    assertion_row_append_stamp(at->stamp, prefix);
    memcpy(prefix->data + prefix->len, at->id.bytes, ASSERTION_ID_SIZE);
    prefix->len += ASSERTION_ID_SIZE;
}

/* Sets `start` and `end` to the range of index keys to search in a slot. `until`: where the search ends; NULL: with
 * the last row. */
static void index_range(const struct reading *r, uint32_t slot, const struct found_at *until,
                        struct assertion_row_key *start, struct assertion_row_key *end)
{
    /* `first` and `last` are the bounds in the order of the search. The index has the newest rows first, so with
     * `oldest_first` the search runs backwards, from `end` to `start`. */
    struct assertion_row_key *first = r->oldest_first ? end : start,
                             *last = r->oldest_first ? start : end;
    assertion_row_prefix(r->index, late_slots_place(r->late_bits, slot), r->text, start);
    size_t prefix_len = start->len;
    *end = *start;
    if (r->has_after)
        add_position(first, &r->after);
    else if (r->start_stamp !=
             0) /* - 1: `end` is exclusive, and rows with stamp `start_stamp` are wanted */
        assertion_row_append_stamp(r->oldest_first ? r->start_stamp - 1 : r->start_stamp, first);
    if (until != NULL)
        add_position(last, until);
    /* The prefix ends with a 0 byte. With a 1 in its place, `end` is above all keys that have the prefix. */
    if (end->len == prefix_len) /* nothing was appended to `end` */
        end->data[prefix_len - 1] = 1;
}

/* Adds the first index rows of one slot to the page, without their records. `until`: as for index_range(). */
static err_t scan_slot(struct storage *store, struct storage_cursor *cursor,
                       const struct reading *r, uint32_t slot, const struct found_at *until,
                       struct found_page *page, struct err *e)
{
    struct assertion_row_key start, end;
    struct index_scan c = { page, r->index, slot };
    struct buf next = { 0 };
    bool more = false;
    index_range(r, slot, until, &start, &end);
    struct storage_scan scan = { .ns = r->ns,
                                 .start = bytes_from(start.data, start.len),
                                 .end = bytes_from(end.data, end.len),
                                 /* + 1: the first row may be that of `after`, which is dropped */
                                 .limit = r->limit + 1,
                                 .limit_bytes = SIZE_MAX,
                                 .keys_only = true,
                                 .down = r->oldest_first,
                                 .cursor = cursor };
    err_t rc = storage_scan(store, &scan, add_index_row, &c, &more, &next, e);
    page->more = page->more || more;
    buf_free(&next);
    return rc;
}

static bool has_wanted_predicate(const struct reading *r, struct bytes record)
{
    struct assertion a;
    return r->predicate.len == 0 || (assertion_decode(record, &a) == ASSERTION_NONE &&
                                     bytes_equal(a.predicate, r->predicate));
}

/* Reads the records of the index rows in the page, until they have `bytes_max` bytes. Drops rows with another
 * predicate, and orphans, whose stamp is not that of the assertion (write.c). */
static err_t read_rows(struct storage *store, const struct reading *r, struct found_page *page,
                       struct err *e)
{
    struct buf value = { 0 };
    struct bytes record;
    uint64_t stamp;
    uint32_t kept = 0;
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < page->count; i++) {
        struct found row = page->rows[i];
        if (page->bytes.len >= r->bytes_max) {
            page->more = true;
            break;
        }
        page->last = row.at;
        rc = read_record(store, r, row.slot, &row.at.id, &value, &stamp, &record, e);
        if (rc != ERR_OK && rc != ERR_NOT_FOUND)
            break;
        if (rc == ERR_NOT_FOUND || stamp != row.at.stamp || !has_wanted_predicate(r, record))
            continue;
        set_record(page, &row, record);
        page->rows[kept++] = row;
    }
    page->count = kept;
    buf_free(&value);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* Searches the index once, and fills the empty `page` with the first `limit` assertions; fewer if read_rows() drops
 * some. */
static err_t read_index(struct storage *store, const struct reading *r, struct found_page *page,
                        struct err *e)
{
    bool oldest_first = r->oldest_first, is_cut = false;
    struct found_at last; /* the last row of the page when it was cut: no row after it is needed */
    struct storage_cursor cursor = { 0 };
    err_t rc = ERR_OK;
    struct slot_list list = list_slots(store, r);
    for (uint32_t i = 0; i < list.count && rc == ERR_OK; i++) {
        rc = scan_slot(store, &cursor, r, list.slots[i], is_cut ? &last : NULL, page, e);
        if (page->count <= CUT_FACTOR * (r->limit + 1)) /* + 1: the row at `after`, dropped below */
            continue;
        /* also sets page->more if it drops rows */
        assertions_found_cut(page, oldest_first, r->limit + 1, SIZE_MAX);
        last = page->rows[page->count - 1].at;
        is_cut = true;
    }
    free(list.slots);
    storage_cursor_close(store, &cursor);
    if (rc != ERR_OK)
        return rc;
    assertions_found_sort(page, oldest_first);
    /* drop the row at the position `after`: the previous page has returned it */
    if (r->has_after && page->count > 0 &&
        assertions_found_compare(oldest_first, &page->rows[0].at, &r->after) == 0)
        memmove(page->rows, page->rows + 1, --page->count * sizeof *page->rows);
    if (page->count > r->limit) {
        page->count = r->limit;
        page->more = true;
    }
    return read_rows(store, r, page, e);
}

/* A search can find too few assertions, because read_rows() drops some. Then another search continues where the last
 * one has ended. After SEARCHES_MAX searches the page is returned as it is, with `more` set. */
err_t assertions_read(struct storage *store, const struct reading *r, struct found_page *page,
                      struct err *e)
{
    struct reading next = *r; /* what the next search looks for */
    err_t rc = ERR_OK;
    bool needs_more = true;
    if (r->ids != NULL)
        return read_ids(store, r, page, e);
    for (unsigned search = 0; search < SEARCHES_MAX && needs_more && rc == ERR_OK; search++) {
        struct found_page found = { 0 };
        rc = read_index(store, &next, &found, e);
        for (uint32_t i = 0; i < found.count; i++)
            assertions_found_add(
                page, &found.rows[i].at, found.rows[i].slot,
                bytes_from(found.bytes.data + found.rows[i].offset, found.rows[i].len));
        page->more = found.more;
        page->last = found.last;
        assertions_found_free(&found);
        needs_more = page->more && page->count < r->limit && page->bytes.len < r->bytes_max;
        next.has_after = true;
        next.after = page->last;
        next.limit =
            r->limit - page->count > SEARCH_ROWS_MIN ? r->limit - page->count : SEARCH_ROWS_MIN;
    }
    return rc;
}
