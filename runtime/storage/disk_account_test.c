#include "base/test.h"

#include "base/prng.h"
#include "storage/disk_account.h"
#include "testing/fixture.h"

enum { MIB = 1 << 20, TOTAL = 1000 * MIB };

static void measure(struct disk_account *a, uint64_t available, uint64_t unflushed)
{
    disk_account_measured(a, &(struct disk_measurement){ TOTAL, available, unflushed,
                                                         .reserve_percent = 5,
                                                         .has_compactions = true });
}

static void look(struct disk_account *a, uint64_t bytes, bool is_busy)
{
    disk_account_looked(a, &(struct disk_look){ a->compactions, bytes, .is_busy = is_busy });
}

TEST(uses_give_way_in_their_order)
{
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 10000; i++) {
        struct disk_account a = { 0 };
        measure(&a, prng_below(&prng, TOTAL), prng_below(&prng, 64 * MIB));
        look(&a, prng_below(&prng, TOTAL / 2), prng_chance(&prng, 1, 2));
        disk_account_applied(&a, prng_below(&prng, 16 * MIB));
        for (enum disk_use use = DISK_FOR_FILE; use <= DISK_FOR_CHANGES; use++)
            CHECK(disk_account_room(&a, use) <= disk_account_room(&a, use - 1));
    }
}

TEST(a_row_takes_room_for_its_flush_and_its_compaction)
{
    struct disk_account a = { 0 };
    measure(&a, 500 * MIB, 0);
    uint64_t before = disk_account_room(&a, DISK_FOR_DELETE);
    disk_account_applied(&a, 10 * MIB);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), before - 20 * MIB);
    measure(&a, 490 * MIB, 0); /* it is flushed, and the engine has not looked at its files yet */
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), before - 20 * MIB);
    look(&a, 0, /* is_busy */ false);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), before - 10 * MIB);
}

TEST(deletes_wait_only_for_an_engine_that_works)
{
    struct disk_account a = { 0 };
    measure(&a, 40 * MIB, 0);
    look(&a, 100 * MIB, /* is_busy */ true);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), 0);
    look(&a, 100 * MIB, /* is_busy */ false);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), 0);
    for (unsigned looks = 0; looks < 5; looks++)
        look(&a, 100 * MIB, /* is_busy */ false);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_GROWTH), 0);
    uint64_t room = disk_account_room(&a, DISK_FOR_DELETE);
    CHECK(room > MIB && room < 4 * MIB);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_WRITE), 0);
    CHECK(disk_account_full_below(&a) > 100 * MIB);
    disk_account_written(&a, room);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), 0);
}

TEST(rows_that_are_applied_during_a_look_keep_their_claim)
{
    struct disk_account a = { 0 };
    measure(&a, 500 * MIB, 0);
    disk_account_applied(&a, 5 * MIB);
    struct disk_look slow = { .claimed = a.compactions, .bytes = 20 * MIB, .unflushed = 5 * MIB };
    disk_account_applied(&a, 30 * MIB);
    disk_account_looked(&a, &slow);
    CHECK_EQ(a.compactions, 55 * MIB);
}

TEST(deletes_do_not_get_the_room_of_a_compaction_that_has_just_begun)
{
    struct disk_account a = { 0 };
    measure(&a, 120 * MIB, 0);
    for (unsigned looks = 0; looks < 10; looks++)
        look(&a, 100 * MIB, /* is_busy */ false);
    measure(&a, 90 * MIB, 0);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_DELETE), 0);
}

TEST(deletes_leave_room_for_one_compaction_and_values_for_two)
{
    struct disk_account a = { 0 };
    measure(&a, 150 * MIB, 0);
    disk_account_looked(&a, &(struct disk_look){ .bytes = 100 * MIB, .second = 80 * MIB });
    CHECK_EQ(disk_account_room(&a, DISK_FOR_GROWTH), 0);
    uint64_t room = disk_account_room(&a, DISK_FOR_DELETE);
    CHECK(room > 40 * MIB && room < 50 * MIB);
}

TEST(two_claims_never_get_the_same_room)
{
    struct fixture f = fixture_ready(1);
    struct disk_account a = { 0 };
    uint64_t available, total;
    CHECK_EQ(env_disk_free(f.env, "/store", &available, &total, NULL), ERR_OK);
    uint64_t most = available / 4 * 3;
    CHECK_EQ(disk_account_claim(&a, f.env, "/store", DISK_FOR_FILE, most, NULL), ERR_OK);
    CHECK_EQ(disk_account_claim(&a, f.env, "/store", DISK_FOR_FILE, most, NULL), ERR_DISK_FULL);
    CHECK_EQ(disk_account_lacks(&a, f.env, "/store", DISK_FOR_ENGINE, most), 2 * most - available);
    disk_account_settle(&a, most);
    CHECK_EQ(disk_account_lacks(&a, f.env, "/store", DISK_FOR_ENGINE, most), 0);
    fixture_free(&f);
}

TEST(a_disk_of_unknown_size_has_room)
{
    struct disk_account a = { 0 };
    look(&a, TOTAL, /* is_busy */ false);
    CHECK_EQ(disk_account_room(&a, DISK_FOR_WRITE), UINT64_MAX);
}

TEST_MAIN()
