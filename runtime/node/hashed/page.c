#include "page.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/keys.h"
#include "hashed.h"

static void append(struct buf *to, struct bytes from)
{
    if (from.len > 0 && buf_append(to, from) != ERR_OK)
        abort(); /* no memory for the rows of a page, whose size is limited */
}

void hashed_page_add(struct hashed_page *page, struct bytes key, uint64_t version,
                     struct bytes value)
{
    if (page->more && !keys_passed(page->down, key, buf_bytes(&page->next)))
        return;
    if (page->count == page->cap) {
        page->cap = page->cap == 0 ? 64 : 2 * page->cap;
        page->rows = realloc(page->rows, page->cap * sizeof *page->rows);
        if (page->rows == NULL)
            abort(); /* no memory for the rows of a page, whose size is limited */
    }
    page->rows[page->count++] = (struct hashed_row){ .key_at = page->bytes.len,
                                                     .key_len = (uint32_t)key.len,
                                                     .value_len = (uint32_t)value.len,
                                                     .version = version };
    append(&page->bytes, key);
    append(&page->bytes, value);
}

void hashed_page_end(struct hashed_page *page, struct bytes next)
{
    if (page->more && !keys_passed(page->down, next, buf_bytes(&page->next)))
        return;
    struct buf old = page->next; /* `next` may point into it */
    page->next = (struct buf){ 0 };
    append(&page->next, next);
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
    struct sorted *rows = malloc(page->count * sizeof *rows);
    if (rows == NULL)
        abort(); /* no memory for the rows of a page, whose size is limited */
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

/* Adds a stored row to the page, under its key without the bucket. */
static err_t add_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    hashed_page_add(user, bytes_from(key.data + HASHED_BUCKET_SIZE, key.len - HASHED_BUCKET_SIZE),
                    version, value);
    return ERR_OK;
}

/* Returns the key under which a row is stored: bucket, plain key. */
static struct bytes in_bucket(uint32_t bucket, struct bytes key,
                              uint8_t to[HASHED_BUCKET_SIZE + COMMAND_KEY_MAX])
{
    uint8_t *at = to;
    put_u16_be(&at, (uint16_t)bucket);
    put_bytes(&at, key);
    return bytes_from(to, (size_t)(at - to));
}

/* Adds the first rows of a bucket to the page. On average a bucket supplies 1/buckets of a page. This function reads
 * about twice that share of rows, and up to four times that share of bytes, which is usually enough. If the bucket has
 * further rows, the page ends before them. */
static err_t read_bucket(struct storage *store, const struct hashed_range *range, uint32_t bucket,
                         struct hashed_page *page, struct err *e)
{
    enum { EXTRA_ROWS = 4, SHARES_OF_BYTES = 4 };
    uint8_t start[HASHED_BUCKET_SIZE + COMMAND_KEY_MAX], end[HASHED_BUCKET_SIZE + COMMAND_KEY_MAX];
    struct storage_scan scan = range->scan;
    struct bytes from = page->more && scan.down ? buf_bytes(&page->next) : scan.start;
    struct bytes until = page->more && !scan.down ? buf_bytes(&page->next) : scan.end;
    uint32_t rows_max = 2 * (scan.limit / range->buckets) + EXTRA_ROWS;
    size_t bytes_max = SHARES_OF_BYTES * (scan.limit_bytes / range->buckets);
    struct buf next = { 0 };
    bool more = false; /* the bucket has further rows, from `next` on */
    scan.start = in_bucket(bucket, from, start);
    /* without an end key, the scan ends where the next bucket begins */
    scan.end = until.data != NULL ? in_bucket(bucket, until, end)
                                  : in_bucket(bucket + 1, (struct bytes){ 0 }, end);
    scan.limit = rows_max < scan.limit ? rows_max : scan.limit;
    scan.limit_bytes = bytes_max < scan.limit_bytes ? bytes_max : scan.limit_bytes;
    err_t rc = storage_scan(store, &scan, add_row, page, &more, &next, e);
    if (rc == ERR_OK && more)
        end_before_key(page,
                       bytes_from(next.data + HASHED_BUCKET_SIZE, next.len - HASHED_BUCKET_SIZE));
    buf_free(&next);
    return rc;
}

err_t hashed_page_read(struct storage *store, const struct hashed_range *range,
                       struct hashed_page *page, struct err *e)
{
    err_t rc = ERR_OK;
    page->down = range->scan.down;
    for (uint32_t b = range->first; b < range->end && rc == ERR_OK; b++) {
        rc = read_bucket(store, range, b, page, e);
        /* limits the memory: cuts the page whenever it has more than twice the wanted size */
        if (page->count > 2 * range->scan.limit || page->bytes.len / 2 > range->scan.limit_bytes)
            hashed_page_cut(page, range->scan.limit, range->scan.limit_bytes);
    }
    hashed_page_cut(page, range->scan.limit, range->scan.limit_bytes);
    return rc;
}
