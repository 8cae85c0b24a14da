/* When the files of a full disk are worth a full compaction. Sizes are in MiB. */
#include "leftovers.h"

#include "base/test.h"

static bool compacts(struct region_leftovers *l, uint64_t files, uint64_t rows)
{
    return region_leftovers_are_many(l, files << 20, rows << 20);
}

TEST(files_that_do_not_shrink_with_their_rows_are_compacted)
{
    struct region_leftovers l = { 0 };
    CHECK(!compacts(&l, 1000, 1000));
    CHECK(!compacts(&l, 1000, 950));
    CHECK(compacts(&l, 1000, 800));
    CHECK(!compacts(&l, 800, 800));
    CHECK(compacts(&l, 800, 400));
}

TEST(garbage_from_before_a_start_is_compacted)
{
    CHECK(compacts(&(struct region_leftovers){ 0 }, 1000, 500));
    CHECK(!compacts(&(struct region_leftovers){ 0 }, 4, 1));
}

TEST(compression_does_not_hide_deleted_rows)
{
    struct region_leftovers l = { 0 };
    CHECK(!compacts(&l, 1000, 4000));
    CHECK(compacts(&l, 1000, 2000));
}

TEST(a_compaction_that_frees_nothing_is_not_repeated)
{
    for (uint64_t first_rows = 500; first_rows <= 4000; first_rows *= 8) {
        struct region_leftovers l = { 0 };
        CHECK(compacts(&l, 1000, first_rows) || compacts(&l, 1000, 500));
        for (int i = 0; i < 5; i++)
            CHECK(!compacts(&l, 1000, 500));
        CHECK(compacts(&l, 1000, 300));
    }
}

TEST_MAIN()
