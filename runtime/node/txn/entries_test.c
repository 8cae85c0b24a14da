#include "entries.h"

#include "base/test.h"

#define KEY(text)   bytes_from(text, sizeof text - 1)
#define INDEX       "\xb0t.i\0\1"
#define ENTRY(text) KEY(INDEX "\xb0" text "\0\1")

/* A key that its range lacks would be released after the commit, and so lose its write. */
TEST(listed_range_has_the_entry_whatever_the_route_says)
{
    const struct bytes bounds[] = { KEY(""),           KEY("a"),   KEY(INDEX),
                                    KEY(INDEX "\xff"), ENTRY("a"), ENTRY("m"),
                                    ENTRY("ma"),       ENTRY("n"), KEY("\xff") };
    const struct bytes key = ENTRY("m");
    uint8_t room[KEYS_LEN_MAX];
    for (size_t i = 0; i < sizeof bounds / sizeof *bounds; i++) {
        struct bytes first = txn_first_listed(key, bounds[i]),
                     last = txn_last_listed(key, bounds[i], room);
        CHECK(bytes_compare(first, key) <= 0 && bytes_compare(key, last) <= 0);
        CHECK(bytes_starts_with(first, KEY(INDEX)) && bytes_starts_with(last, KEY(INDEX)));
        CHECK(!bytes_equal(last, key) && bytes_equal(first, key) == bytes_equal(bounds[i], key));
    }
}

TEST(listed_range_stays_within_its_region)
{
    uint8_t room[KEYS_LEN_MAX];
    CHECK(bytes_equal(txn_first_listed(ENTRY("m"), ENTRY("a")), ENTRY("a")));
    CHECK(bytes_compare(txn_last_listed(ENTRY("m"), ENTRY("n"), room), ENTRY("n")) < 0);
    CHECK(bytes_equal(txn_last_listed(KEY("plain"), KEY("z"), room), KEY("plain")));
}

TEST(stand_in_is_in_the_region_of_its_home_and_before_it)
{
    const struct bytes starts[] = { KEY(""), KEY(INDEX), ENTRY("a"), KEY(INDEX "\xb0m") };
    struct buf key = { 0 };
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++) {
        CHECK(txn_make_stand_in(ENTRY("m"), starts[i], UINT64_MAX - i, &key));
        CHECK(bytes_compare(starts[i], buf_bytes(&key)) < 0);
        buf_free(&key);
    }
    CHECK(!txn_make_stand_in(KEY("plain"), KEY(""), 1, &key));
    buf_free(&key);
}

TEST_MAIN()
