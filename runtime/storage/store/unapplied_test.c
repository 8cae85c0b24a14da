/* Entries that a start keeps in memory for the region layer. */
#include "unapplied.h"

#include "base/codec.h"
#include "base/test.h"
#include "storage/log.h"

/* Adds a record with `count` entries of the region, from index `first` on. The data of each entry is one byte, its
 * term. */
static void add_entries(struct unapplied *unapplied, uint64_t region, raft_index first,
                        unsigned count, uint8_t term)
{
    uint8_t bytes[256], *at = bytes;
    for (unsigned i = 0; i < count; i++) {
        put_u64(&at, term);
        put_u32(&at, 1); /* length of the data */
        put_u32(&at, 0); /* type, and fields that must be 0 */
        put_u8(&at, term);
    }
    unapplied_add(unapplied, region, first, bytes_from(bytes, (size_t)(at - bytes)));
}

/* Compares the region's entries with `want`: "index:term index:term ...", in the order in which they were added. */
static void expect(const struct unapplied *unapplied, uint64_t region, const char *want)
{
    char have[256] = "";
    struct storage_unapplied tail = { .rest = unapplied_of(unapplied, region) };
    struct raft_ent ent;
    while (storage_unapplied_next(&tail, &ent)) {
        size_t len = strlen(have);
        CHECK_EQ(ent.len, 1);
        CHECK_EQ(*(const uint8_t *)ent.data, ent.term);
        snprintf(have + len, sizeof have - len, "%s%u:%u", len > 0 ? " " : "", (unsigned)ent.index,
                 (unsigned)ent.term);
    }
    CHECK_STR(have, want);
}

TEST(unapplied_entries_are_returned_in_log_order)
{
    struct unapplied unapplied;
    unapplied_init(&unapplied, 1, /* max */ 1000);
    add_entries(&unapplied, 7, /* first */ 5, /* count */ 2, /* term */ 1);
    add_entries(&unapplied, 8, /* first */ 9, /* count */ 1, /* term */ 3);
    /* replaces entry 6, and adds entry 7 */
    add_entries(&unapplied, 7, /* first */ 6, /* count */ 2, /* term */ 2);
    expect(&unapplied, 7, "5:1 6:1 6:2 7:2");
    expect(&unapplied, 8, "9:3");
    expect(&unapplied, 9, "");
    unapplied_drop(&unapplied, 7);
    expect(&unapplied, 7, "");
    expect(&unapplied, 8, "9:3");
    unapplied_free(&unapplied);
}

/* New entries of a region exceed the memory limit. They might replace earlier entries of the region, so those must be
 * dropped too. Other regions keep their entries. */
TEST(unapplied_entries_without_room_drop_earlier_ones)
{
    struct unapplied unapplied;
    unapplied_init(&unapplied, 1, /* max */ 100);
    add_entries(&unapplied, 7, /* first */ 5, /* count */ 2, /* term */ 1);
    add_entries(&unapplied, 8, /* first */ 1, /* count */ 1, /* term */ 1);
    /* 75 bytes are in use, and this record needs 46 */
    add_entries(&unapplied, 7, /* first */ 5, /* count */ 2, /* term */ 2);
    expect(&unapplied, 7, "");
    add_entries(&unapplied, 7, /* first */ 7, /* count */ 1, /* term */ 2);
    expect(&unapplied, 7, "7:2");
    expect(&unapplied, 8, "1:1");
    unapplied_free(&unapplied);
    CHECK_EQ(unapplied.bytes, 0);
}

TEST_MAIN()
