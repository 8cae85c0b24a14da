/* Tests pages that are merged from several buckets, and the encoding of keys. */
#include "page.h"

#include "base/test.h"
#include "hashed.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"
#include "storage_testing/solo.h"

/* Checks the keys of a page, one letter each, and where the next page begins; `next` NULL: there is none. */
static void check(const struct hashed_page *page, const char *keys, const char *next)
{
    CHECK_EQ(page->count, strlen(keys));
    for (uint32_t i = 0; i < page->count; i++) {
        CHECK_BYTES(hashed_page_key(page, i), bytes_from(keys + i, 1));
        CHECK_EQ(hashed_page_value(page, i).len, 2);
        CHECK_EQ(page->rows[i].version, keys[i]);
    }
    CHECK_EQ(page->more, next != NULL);
    if (next != NULL)
        CHECK_BYTES(buf_bytes(&page->next), BYTES(next));
}

/* Adds a row for each letter of `keys`. Its version is the letter's code. */
static void add(struct hashed_page *page, const char *keys)
{
    for (; *keys != 0; keys++)
        hashed_page_add(page, bytes_from(keys, 1), (uint64_t)*keys, BYTES("vv"));
}

TEST(hashed_page_ends_where_the_first_bucket_may_have_more)
{
    struct hashed_page page = { 0 };
    add(&page, "adhk");
    hashed_page_end(&page, BYTES("l"));
    add(&page, "bc");
    hashed_page_end(&page, BYTES("e"));
    hashed_page_end(&page, BYTES("z")); /* the page already ends earlier: no effect */
    add(&page, "f");                    /* not before the end: not added */
    hashed_page_cut(&page, /* rows_max */ 100, /* bytes_max */ 100);
    check(&page, "abcd", "e");
    hashed_page_free(&page);
}

TEST(hashed_page_is_cut_at_its_limits)
{
    struct hashed_page page = { 0 };
    add(&page, "dacbe");
    add(&page, "c"); /* a row may come twice: its region was read twice */
    hashed_page_cut(&page, /* rows_max */ 5, /* bytes_max */ 100);
    check(&page, "abcde", NULL);
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 100);
    check(&page, "abcd", "e");
    /* each row has 3 bytes */
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 8);
    check(&page, "ab", "c");
    /* a page keeps at least one row */
    hashed_page_cut(&page, /* rows_max */ 4, /* bytes_max */ 0);
    check(&page, "a", "b");
    hashed_page_free(&page);
}

enum { ROWS = 500, PAGE_ROWS = 50, BUCKETS = 64 };

/* Reads the buckets below `end`, which have all rows, and checks that every page is full. */
static void check_pages(struct storage *store, uint32_t end, bool down)
{
    struct hashed_range range = {
        .scan = { .ns = 1, .limit = PAGE_ROWS, .limit_bytes = 1 << 20, .down = down },
        .slots = { .buckets = BUCKETS },
        .end = end
    };
    struct hashed_page last = { 0 };
    char want[16];
    for (int row = 0; row < ROWS;) {
        struct hashed_page page = { 0 };
        *(down ? &range.scan.end : &range.scan.start) = buf_bytes(&last.next);
        CHECK_EQ(hashed_page_read(store, &range, &page, NULL), ERR_OK);
        CHECK_EQ(page.count, PAGE_ROWS);
        for (uint32_t i = 0; i < page.count; i++, row++) {
            snprintf(want, sizeof want, "%03d", down ? ROWS - 1 - row : row);
            CHECK_BYTES(hashed_page_key(&page, i), BYTES(want));
        }
        CHECK_EQ(page.more, row < ROWS);
        hashed_page_free(&last);
        last = page;
    }
    hashed_page_free(&last);
}

/* Puts each `run` adjacent keys into one of the buckets below `end`, and scans them in both directions. */
static void check_runs(uint32_t run, uint32_t end)
{
    struct sim_disk *disk = sim_disk_new(1);
    struct sim_world *world = sim_world_new(1, disk);
    struct storage_config config = { .path = "/store",
                                     .engine = &engine_mem,
                                     .segment_bytes = 1 << 20 };
    struct storage_ident ident = { .cluster_id = { 1 }, .store_id = 1, .incarnation = 1 };
    struct storage *store;
    struct err e = { 0 };
    CHECK_OK(storage_init(sim_world_env(world), &config, &ident, NULL, &e), e);
    CHECK_OK(storage_open(sim_world_env(world), &config, &store, &e), e);
    for (uint32_t i = 0; i < ROWS; i++) {
        char key[16] = { 0, (char)((i / run) * (i / run) / 3 % end) };
        snprintf(key + 2, sizeof key - 2, "%03u", i);
        CHECK_OK(storage_put_raw(store, 1, bytes_from(key, 2 + 3), BYTES("v"), &e), e);
    }
    check_pages(store, end, /* down */ false);
    check_pages(store, end, /* down */ true);
    storage_abandon(store);
    sim_world_close(world);
    sim_disk_free(disk);
}

TEST(hashed_pages_are_full_however_the_keys_are_spread)
{
    for (uint32_t run = 1; run < ROWS; run *= 3)
        check_runs(run, BUCKETS);
}

TEST(hashed_pages_of_one_shard_key_are_full_in_a_region_with_few_buckets)
{
    check_runs(ROWS, 2);
}

/* Stores have such keys on disk, so this form must never change. */
TEST(hashed_keys_begin_with_their_bucket)
{
    uint8_t to[4 + COMMAND_KEY_MAX];
    static char longest[HASHED_KEY_MAX + 1];
    /* 4 bytes of namespace (2, then 7), 2 bytes of bucket (one of 64, then one of 4096), and the key */
    CHECK_BYTES(node_hashed_encode(2, 64, BYTES("k1"), to), bytes_from("\0\0\0\2\0\x1c"
                                                                       "k1",
                                                                       8));
    CHECK_BYTES(node_hashed_encode(7, 4096, BYTES("k1"), to), bytes_from("\0\0\0\7\0\xc5"
                                                                         "k1",
                                                                         8));
    memset(longest, 'k', HASHED_KEY_MAX);
    CHECK_EQ(node_hashed_encode(2, 64, BYTES(longest), to).len, 4 + COMMAND_KEY_MAX);
}

TEST_MAIN()
