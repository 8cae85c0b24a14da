/* A page of a scan over buckets: rows in key order, merged from the beginnings of all buckets.
 *
 *   bucket 0   a  d  h  k |more         `more`: this bucket has further rows, from `next` on
 *   bucket 1   b  c |more  (e  f)
 *   page       a  b  c  d               it ends at the lowest `next`, here e: from there on, rows may be missing
 *
 * So no row before the end of a page is missing. A store continues such buckets of a region until they have given the
 * region's share of the page. While a page is being read, it has about twice its final number of rows. A scan down is
 * the same in the other direction; `next` is a position (base/keys.h). If buckets have slots (model/slots.h), each slot
 * is read like a bucket. */
#pragma once

#include "model/slots.h"
#include "storage/store.h"

struct hashed_row {
    size_t key_at; /* position of the key in hashed_page.bytes; the value follows */
    uint32_t key_len, value_len;
    uint64_t version;
};
struct hashed_page {
    struct hashed_row *rows; /* in any order until hashed_page_cut() */
    uint32_t count, cap;
    struct buf bytes;
    bool down; /* the order is descending; set it before the first row is added */
    bool more; /* there may be further rows, from `next` on */
    struct buf next;
};

/* Adds a copy of a row, unless the page ends before it. */
void hashed_page_add(struct hashed_page *page, struct bytes key, uint64_t version,
                     struct bytes value);
/* Ends the page at the position `next`, because rows from there on may be missing. A page that already ends earlier
 * stays as it is. */
void hashed_page_end(struct hashed_page *page, struct bytes next);
/* Sorts the rows, and drops those after the end of the page (hashed_page_end). Keeps at most `rows_max` rows, whose
 * keys and values have at most `bytes_max` bytes together, but at least one row. */
void hashed_page_cut(struct hashed_page *page, uint32_t rows_max, size_t bytes_max);
void hashed_page_free(struct hashed_page *page);

static inline struct bytes hashed_page_key(const struct hashed_page *page, uint32_t i)
{
    return bytes_from(page->bytes.data + page->rows[i].key_at, page->rows[i].key_len);
}
static inline struct bytes hashed_page_value(const struct hashed_page *page, uint32_t i)
{
    const struct hashed_row *row = &page->rows[i];
    return bytes_from(page->bytes.data + row->key_at + row->key_len, row->value_len);
}

/* What to scan. All pointers are borrowed. */
struct hashed_range {
    struct storage_scan scan; /* with plain keys; its limits are those of the page */
    struct slots slots;       /* of the namespace */
    uint32_t first, end;      /* scan the slots [first, end) */
};
/* Reads the page from the applied rows of this store. May be called on any thread. On an error the page is
 * incomplete. */
MUST_USE err_t hashed_page_read(struct storage *store, const struct hashed_range *range,
                                struct hashed_page *page, struct err *e);
