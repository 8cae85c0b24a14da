/* Tests how a page of assertions is sorted and cut. */
#include "assertions_int.h"

#include "base/test.h"

enum { NEWEST_FIRST = false, OLDEST_FIRST = true };

static void add(struct found_page *page, uint64_t stamp, const char *record)
{
    struct found_at at = { .stamp = stamp, .id = { { ASSERTION_ID_BLAKE2B, (uint8_t)stamp } } };
    assertions_found_add(page, &at, 0, BYTES(record));
}

/* Checks the rows of a page. `stamps` has one digit for each row, `records` all records without a gap. */
static void check(const struct found_page *page, const char *stamps, const char *records)
{
    struct buf have = { 0 };
    CHECK_EQ(page->count, strlen(stamps));
    for (uint32_t i = 0; i < page->count; i++) {
        const struct found *row = &page->rows[i];
        CHECK_EQ(row->at.stamp, stamps[i] - '0');
        CHECK_EQ(buf_append(&have, bytes_from(page->bytes.data + row->offset, row->len)), ERR_OK);
    }
    CHECK_BYTES(buf_bytes(&have), BYTES(records));
    CHECK_EQ(page->bytes.len, strlen(records)); /* the page keeps no record of a dropped row */
    buf_free(&have);
}

TEST(assertion_page_is_cut_behind_its_first_rows)
{
    struct found_page page = { 0 };
    /* five rows out of order; the record of stamp 3 is "33" */
    for (const char *at = "31524"; *at != 0; at++)
        add(&page, (uint64_t)(*at - '0'), (const char[]){ *at, *at, 0 });
    assertions_found_cut(&page, NEWEST_FIRST, /* rows */ 9, /* bytes */ 100);
    check(&page, "54321", "5544332211");
    CHECK(!page.more);
    assertions_found_cut(&page, NEWEST_FIRST, /* rows */ 4, /* bytes */ 100);
    check(&page, "5432", "55443322");
    CHECK(page.more && page.last.stamp == 2);
    /* One shard has stopped at stamp 4 and has further assertions. So the next page must continue after stamp 4, not
     * after the last row of this page. */
    page.last.stamp = 4;
    assertions_found_cut(&page, NEWEST_FIRST, /* rows */ 3, /* bytes */ 100);
    check(&page, "543", "554433");
    CHECK_EQ(page.last.stamp, 4);
    /* The row that exceeds the limit of bytes is kept. The first row is always kept. */
    assertions_found_cut(&page, NEWEST_FIRST, /* rows */ 3, /* bytes */ 3);
    check(&page, "54", "5544");
    assertions_found_cut(&page, OLDEST_FIRST, /* rows */ 3, /* bytes */ 0);
    check(&page, "4", "44");
    assertions_found_free(&page);
}

TEST_MAIN()
