#include "page.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/keys.h"
#include "base/must.h"
#include "hashed.h"

void hashed_page_add(struct hashed_page *page, struct bytes key, uint64_t version,
                     struct bytes value)
{
    if (page->more && !keys_passed(page->down, key, buf_bytes(&page->next)))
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
    if (page->more && !keys_passed(page->down, next, buf_bytes(&page->next)))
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

/* Adds the first rows of a slot to the page. If the slot has further rows, the page ends before them. `scan` has plain
 * keys, and the limits for one slot. */
static err_t read_slot(struct storage *store, struct storage_scan scan, uint32_t slot,
                       struct hashed_page *page, struct err *e)
{
    uint8_t start[SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX], end[SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX];
    struct bytes from = page->more && scan.down ? buf_bytes(&page->next) : scan.start;
    struct bytes until = page->more && !scan.down ? buf_bytes(&page->next) : scan.end;
    struct buf next = { 0 };
    bool more = false; /* the slot has further rows, from `next` on */
    scan.start = in_slot(slot, from, start);
    /* without an end key, the scan ends where the next slot begins */
    scan.end = until.data != NULL ? in_slot(slot, until, end)
                                  : in_slot(slot + 1, (struct bytes){ 0 }, end);
    err_t rc = storage_scan(store, &scan, add_row, page, &more, &next, e);
    if (rc == ERR_OK && more)
        end_before_key(page, plain_key(buf_bytes(&next)));
    buf_free(&next);
    return rc;
}

/* Returns the scan with the limits for `count` slots. These supply their share of a page on average. They get about
 * twice that share of rows, and four times that share of bytes, which is usually enough. A shard function puts runs of
 * keys into one slot, and a page ends with the first run that is cut off. So slots get at least the rows of one of the
 * default buckets: pages do not become ever shorter as a namespace is split. */
static struct storage_scan share_of(const struct hashed_range *range, uint32_t count)
{
    enum { EXTRA_ROWS = 4, SHARES_OF_BYTES = 4 };
    struct storage_scan scan = range->scan;
    uint32_t slots = slots_count(range->slots);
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
    /* A shard function keeps adjacent keys together, so any of the many slots may have the share of them all. */
    bool has_slots = range->slots.bits > 0;
    struct storage_scan scan = share_of(range, has_slots ? range->end - range->first : 1);
    const struct storage_scan *all = has_slots ? &scan : &range->scan;
    err_t rc = ERR_OK;
    page->down = range->scan.down;
    for (uint32_t slot = range->first; slot < range->end && rc == ERR_OK; slot++) {
        rc = read_slot(store, scan, slot, page, e);
        /* limits the memory: cuts the page whenever it has more than twice the wanted size */
        if (page->count > 2 * all->limit || page->bytes.len / 2 > all->limit_bytes)
            hashed_page_cut(page, all->limit, all->limit_bytes);
    }
    hashed_page_cut(page, all->limit, all->limit_bytes);
    return rc;
}
