#include "page.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/keys.h"
#include "base/must.h"
#include "hashed.h"

static bool ends_before(const struct hashed_page *page, struct bytes key)
{
    return page->more && !keys_passed(page->down, key, buf_bytes(&page->next));
}

void hashed_page_add(struct hashed_page *page, struct bytes key, uint64_t version,
                     struct bytes value)
{
    if (ends_before(page, key))
        return;
    if (page->count == page->cap) {
        page->cap = page->cap == 0 ? 64 : 2 * page->cap;
        page->rows = must_realloc(page->rows, page->cap * sizeof *page->rows);
    }
    page->rows[page->count++] = (struct hashed_row){ .key_at = page->bytes.len,
                                                     .key_len = (uint32_t)key.len,
                                                     .value_len = (uint32_t)value.len,
                                                     .version = version };
    must_append(&page->bytes, key);
    must_append(&page->bytes, value);
}

void hashed_page_end(struct hashed_page *page, struct bytes next)
{
    if (ends_before(page, next))
        return;
    struct buf old = page->next; /* `next` may point into it */
    page->next = (struct buf){ 0 };
    must_append(&page->next, next);
    page->more = true;
    buf_free(&old);
}

static void end_before_key(struct hashed_page *page, struct bytes key)
{
    uint8_t position[KEYS_LEN_MAX];
    hashed_page_end(page, keys_position(page->down, key, position));
}

struct sorted {
    struct bytes key;
    const struct hashed_row *row;
};

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(((const struct sorted *)a)->key, ((const struct sorted *)b)->key);
}

static int compare_keys_down(const void *a, const void *b)
{
    return compare_keys(b, a);
}

/* Returns the rows in the order of the page. The caller frees the result. */
static struct sorted *sort_rows(const struct hashed_page *page)
{
    struct sorted *rows = must_malloc(page->count * sizeof *rows);
    for (uint32_t i = 0; i < page->count; i++)
        rows[i] = (struct sorted){ hashed_page_key(page, i), &page->rows[i] };
    qsort(rows, page->count, sizeof *rows, page->down ? compare_keys_down : compare_keys);
    return rows;
}

void hashed_page_cut(struct hashed_page *page, uint32_t rows_max, size_t bytes_max)
{
    struct hashed_page kept = { .down = page->down,
                                .more = page->more,
                                .next = buf_take(&page->next) };
    struct sorted *sorted = page->count > 0 ? sort_rows(page) : NULL;
    for (uint32_t i = 0; i < page->count; i++) {
        const struct hashed_row *row = sorted[i].row;
        struct bytes key = sorted[i].key;
        if (i > 0 && bytes_equal(key, sorted[i - 1].key))
            continue; /* the same row again: its region was read twice */
        if (kept.count == rows_max ||
            (kept.count > 0 && kept.bytes.len + row->key_len + row->value_len > bytes_max)) {
            end_before_key(&kept, key);
            break;
        }
        hashed_page_add(&kept, key, row->version, bytes_from(key.data + key.len, row->value_len));
    }
    free(sorted);
    hashed_page_free(page);
    *page = kept;
}

void hashed_page_free(struct hashed_page *page)
{
    free(page->rows);
    buf_free(&page->bytes);
    buf_free(&page->next);
    *page = (struct hashed_page){ 0 };
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Returns a stored key without its slot. */
static struct bytes plain_key(struct bytes key)
{
    return bytes_from(key.data + SLOTS_NUMBER_SIZE, key.len - SLOTS_NUMBER_SIZE);
}

static err_t add_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    hashed_page_add(user, plain_key(key), version, value);
    return ERR_OK;
}

/* Returns the key under which a row is stored: slot, plain key. */
static struct bytes in_slot(uint32_t slot, struct bytes key,
                            uint8_t to[SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX])
{
    uint8_t *at = to;
    put_u16_be(&at, (uint16_t)slot);
    put_bytes(&at, key);
    return bytes_from(to, (size_t)(at - to));
}

/* The work of hashed_page_read(). */
struct reading {
    struct storage *store;
    struct storage_scan scan; /* with plain keys, and the limits for all its slots together */
    struct hashed_page *page;
    /* A row for each slot whose first rows were not all: the key of its next row, and the slot as the version. */
    struct hashed_page rest;
    struct buf
        next; /* after read_slot(): the stored key of the slot's next row; empty: the page needs none */
};

/* Adds rows of a slot to the page, up to its end. `scan` has plain keys. */
static err_t read_slot(struct reading *r, struct storage_scan scan, uint32_t slot, struct err *e)
{
    uint8_t start[SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX], end[SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX];
    struct hashed_page *page = r->page;
    struct bytes from = page->more && scan.down ? buf_bytes(&page->next) : scan.start;
    struct bytes until = page->more && !scan.down ? buf_bytes(&page->next) : scan.end;
    bool more;
    scan.start = in_slot(slot, from, start);
    /* without an end key, the scan ends where the next slot begins */
    scan.end = until.data != NULL ? in_slot(slot, until, end)
                                  : in_slot(slot + 1, (struct bytes){ 0 }, end);
    buf_clear(&r->next);
    err_t rc = storage_scan(r->store, &scan, add_row, page, &more, &r->next, e);
    /* limits the memory: cuts the page whenever it has more than twice the wanted size */
    if (page->count > 2 * r->scan.limit || page->bytes.len / 2 > r->scan.limit_bytes)
        hashed_page_cut(page, r->scan.limit, r->scan.limit_bytes);
    return rc;
}

/* Reads a little more than an equal share of the page from each slot. */
static err_t read_first_rows(struct reading *r, uint32_t first, uint32_t end, struct err *e)
{
    struct storage_scan scan = r->scan;
    scan.limit = scan.limit / (end - first) + 1;
    scan.limit_bytes /= (end - first + 1) / 2;
    err_t rc = ERR_OK;
    for (uint32_t slot = first; slot < end && rc == ERR_OK; slot++) {
        rc = read_slot(r, scan, slot, e);
        if (r->next.len > 0)
            hashed_page_add(&r->rest, plain_key(buf_bytes(&r->next)), slot, (struct bytes){ 0 });
    }
    return rc;
}

/* Continues the slots that have further rows before the end of the page, the one with the nearest row first. */
static err_t read_rest(struct reading *r, struct err *e)
{
    uint8_t position[KEYS_LEN_MAX];
    struct storage_scan scan = r->scan;
    struct sorted *rest = sort_rows(&r->rest);
    err_t rc = ERR_OK;
    hashed_page_cut(r->page, scan.limit, scan.limit_bytes);
    for (uint32_t i = 0; i < r->rest.count && rc == ERR_OK && !ends_before(r->page, rest[i].key);
         i++) {
        *(scan.down ? &scan.end : &scan.start) = keys_position(scan.down, rest[i].key, position);
        rc = read_slot(r, scan, (uint32_t)rest[i].row->version, e);
        if (r->next.len > 0)
            end_before_key(r->page, plain_key(buf_bytes(&r->next)));
    }
    free(rest);
    return rc;
}

/* Returns the scan with the limits for the slots of `range`. These supply their share of a page on average. They get
 * about twice that share of rows, and four times that share of bytes, which is usually enough. A shard function puts
 * runs of keys into one slot, and a page ends with the first run that is cut off. So slots get at least the rows of one
 * of the default buckets: pages do not become ever shorter as a namespace is split. */
static struct storage_scan share_of(const struct hashed_range *range)
{
    enum { EXTRA_ROWS = 4, SHARES_OF_BYTES = 4 };
    struct storage_scan scan = range->scan;
    uint32_t slots = slots_count(range->slots), count = range->end - range->first;
    uint64_t share = (uint64_t)scan.limit * count / slots;
    uint64_t least = range->slots.bits > 0 ? scan.limit / MODE_BUCKETS_DEFAULT : 0;
    uint64_t rows = 2 * (share > least ? share : least) + EXTRA_ROWS;
    size_t bytes = SHARES_OF_BYTES * (scan.limit_bytes / slots) * count;
    scan.limit = rows < scan.limit ? (uint32_t)rows : scan.limit;
    scan.limit_bytes = bytes < scan.limit_bytes ? bytes : scan.limit_bytes;
    return scan;
}

err_t hashed_page_read(struct storage *store, const struct hashed_range *range,
                       struct hashed_page *page, struct err *e)
{
    struct storage_cursor cursor = { 0 };
    struct reading r = { .store = store, .scan = share_of(range), .page = page };
    r.scan.cursor = &cursor;
    page->down = r.rest.down = range->scan.down;
    err_t rc = read_first_rows(&r, range->first, range->end, e);
    /* If only one of several slots has further rows, they are probably those of one shard key, and other regions have
     * nothing for this page. */
    if (r.rest.count == 1 && range->end - range->first > 1) {
        r.scan.limit = range->scan.limit;
        r.scan.limit_bytes = range->scan.limit_bytes;
    }
    if (rc == ERR_OK && r.rest.count > 0)
        rc = read_rest(&r, e);
    hashed_page_cut(page, r.scan.limit, r.scan.limit_bytes);
    storage_cursor_close(store, &cursor);
    hashed_page_free(&r.rest);
    buf_free(&r.next);
    return rc;
}
