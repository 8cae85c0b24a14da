/* Tests stores in the first on-disk format, which had no regions. `parts` has the files of such a store, byte for byte.
 *
 *   log     put a=1 | cas c=x | cas c=y, cas c=z, namespace 2; TSO, HLC | put b=2 | COMPACT(4), hard state, HLC, TSO
 *   engine  has applied only the first two entries
 *
 * The log has five batches. The first four have one entry each; TSO and HLC are records about the store itself.
 *
 * Without the last batch the store can be opened, because the log has all entries that the engine lacks. With the last
 * batch, storage_open() must report lost data: COMPACT(4) says that the log begins with entry 5, but the engine has
 * only the entries up to 2. Programs of that time wrote COMPACT(4) only when the engine had all entries up to 4. */
#include "testing/fixture.h"

#include "store_int.h"

static const struct part {
    const char *path;
    unsigned offset;
    const char *hex;
} parts[] = {
    { "/store/wal/0000000000000001.seg", 0,
      "464c4f5457414c0a0100000000000000010000000000000034120000000000000000010000000000"
      "0bf879d8f73a653421f011d5" },
    { "/store/wal/0000000000000001.seg", 4096,
      "7c0000008f0ef4ef010000000000000001000000cb192b1d010000005c0000000100000000000000"
      "01000000000000000100000000000000000000000000000001000000000000000100000000000000"
      "01000000000000001c0000000000000001000100000003a8da769b01010000000800000010011a01"
      "61220131" },
    { "/store/wal/0000000000000001.seg", 8192,
      "7c000000eeb265880200000000000000010000009b65b94e010000005c0000000100000000000000"
      "01000000000000000100000000000000010000000000000002000000000000000100000000000000"
      "01000000000000001c0000000000000001000100010003a8da769b01030000000800000010011a01"
      "632a0178" },
    { "/store/wal/0000000000000001.seg", 12288,
      "da00000019a982180300000000000000030000004a47227a010000008a0000000100000000000000"
      "01000000000000000100000000000000020000000000000003000000000000000100000000000000"
      "01000000000000004a000000000000000100030005000068e5cf8b01030000000a00000010011a01"
      "6320012a0179030000000a00000010011a016320022a017a0500000012000000080212066f726465"
      "72731a067374726f6e67050000001000000002000000000000007b68e5cf8b010000050000001000"
      "00000100000000000000c869e5cf8b01" },
    { "/store/wal/0000000000000001.seg", 16384,
      "7c00000024a8676d0400000000000000010000003b9d9de9010000005c0000000100000000000000"
      "01000000000000000100000000000000030000000000000004000000000000000100000000000000"
      "01000000000000001c0000000000000001000100020003a8da769b01010000000800000010011a01"
      "62220132" },
    { "/store/wal/0000000000000001.seg", 20480,
      "a0000000e55c8158050000000000000004000000379ee5ce02000000180000000100000000000000"
      "04000000000000000100000000000000010000003000000001000000000000000100000000000000"
      "01000000000000000300000000000000050000000000000000000000000000000500000010000000"
      "0100000000000000c869e5cf8b010000050000001000000002000000000000007b68e5cf8b01" },
    { "/store/db/CURRENT", 0,
      "464c4f544d454d314f000000000000000100000000000000ea01e902000000000100050000000100"
      "00000000000161310103090000001900000000000000000000010201000000000000000100000000"
      "00000001019b76daa8030000010601000000080000006e0000000000000001570000000000000002"
      "00000000000000f93190c80000000001010500000009000000000000016300000000000000017801"
      "0309000000190000000000000000000001020100000000000000020000000000000001019b76daa8"
      "030001010601000000080000006e0000000000000002" },
    { "/store/IDENT", 0,
      "666c6f74696c6c612073746f72650a666f726d617420310a6d696e5f72656164657220310a636c75"
      "737465722030313032303330303030303030303030303030303030303030303030303030300a7374"
      "6f726520370a696e6361726e6174696f6e20303030303030303030303030313233340a6372633332"
      "632031303939303330370a" },
    { "/store/WATERMARK", 0,
      "464c4f544d41524b0200000000000000000000000000000034120000000000007d811c66" },
    { "/store/WATERMARK", 4096,
      "464c4f544d41524b0100000000000000000000000000000034120000000000001eb020ad" },
};
/* COMPACT_AT: offset of the last batch. WINDOW, BOUND: TSO window and HLC bound, in ms after YEAR_2023_MS. */
enum { COMPACT_AT = 20480, WINDOW = 123, BOUND = 456 };
#define YEAR_2023_MS UINT64_C(1700000000000)

/* Returns a machine whose store has the files in `parts`. `with_compact`: its log has the last batch too. */
static struct fixture old_store(bool replays, bool with_compact)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_new(5);
    fixture.replays = replays;
    /* creates the files, whose contents are replaced below */
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_EQ(sim_disk_truncate_file(fixture.disk, "/store/db/CURRENT", 0), ERR_OK);
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        struct buf bytes = test_hex(parts[i].hex);
        if (with_compact || parts[i].offset != COMPACT_AT)
            CHECK_EQ(
                sim_disk_overwrite(fixture.disk, parts[i].path, parts[i].offset, buf_bytes(&bytes)),
                ERR_OK);
        buf_free(&bytes);
    }
    return fixture;
}

static void expect_rows(struct fixture *fixture)
{
    struct err e = { 0 };
    struct buf value = { 0 };
    struct storage_namespace ns;
    uint64_t version = 0;
    fixture_expect(fixture, "a", "1");
    fixture_expect(fixture, "b", "2");
    CHECK_OK(storage_get_cas(fixture->store, 1, BYTES("c"), &version, &value, &e), e);
    CHECK_EQ(version, 3);
    CHECK_BYTES(buf_bytes(&value), BYTES("z"));
    CHECK_EQ(storage_namespace_find(fixture->store, BYTES("orders"), &ns), ERR_OK);
    CHECK_EQ(ns.id, 2);
    buf_free(&value);
}

/* Checks the HLC bound and the TSO window, which are in records about the store itself. */
static void expect_locals(struct fixture *fixture)
{
    uint8_t bound[8];
    store_u64(bound, YEAR_2023_MS + BOUND);
    CHECK_BYTES(storage_local(fixture->store, STORAGE_LOCAL_HLC), bytes_from(bound, 8));
    CHECK_EQ(storage_tso_window(fixture->store), YEAR_2023_MS + WINDOW);
}

static err_t count_region(void *user, const struct storage_region_state *group, struct err *e)
{
    (void)group;
    (void)e;
    ++*(uint64_t *)user;
    return ERR_OK;
}

TEST(a_first_format_store_opens_for_blocking_writes)
{
    struct fixture fixture = old_store(/* replays */ true, /* with_compact */ false);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture.replayed, 2);
    expect_rows(&fixture);
    expect_locals(&fixture);
    fixture_put(&fixture, "d", "new"); /* now one log has both formats */
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    expect_rows(&fixture);
    fixture_expect(&fixture, "d", "new");
    CHECK_EQ(fixture_region_state(&fixture, 1).last, 5);
    fixture_free(&fixture);
}

/* If the store is opened for use with Raft, its data becomes region 1, with a single replica in term 1. The old entries
 * count as proposed for epoch version 1. */
TEST(a_first_format_store_opens_for_consensus)
{
    struct fixture fixture = old_store(/* replays */ false, /* with_compact */ false);
    struct err e = { 0 };
    fixture_reopen(&fixture);
    expect_locals(&fixture);
    struct storage_region_state group = fixture_region_state(&fixture, 1);
    CHECK(group.hs.term == 1 && group.hs.vote == 1 && group.hs.commit == 3);
    CHECK(group.base == 0 && group.last == 4 && group.applied == 2 && group.applied_term == 1);
    /* applies entries 3 and 4, which the engine lacks, as the region layer would */
    struct raft_ent ents[2];
    struct buf bytes = { 0 };
    uint32_t n = 0, slot;
    CHECK_OK(storage_entries(fixture.store, 1, /* lo */ 3, /* hi */ 5, 1 << 20, /* cap */ 2, &bytes,
                             ents, &n, &e),
             e);
    CHECK_EQ(n, 2);
    /* a stamp has the milliseconds above a 16-bit counter */
    CHECK_EQ(storage_entry_hlc(bytes_from(ents[0].data, ents[0].len)), YEAR_2023_MS << 16 | 5);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    CHECK_EQ(storage_apply_entry(apply, 1, &ents[0], /* version */ 1, &slot), ERR_OK);
    CHECK_EQ(storage_apply_entry(apply, 1, &ents[1], /* version */ 1, &slot), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_EQ(storage_apply_outcome(apply, 0), ERR_OK);
    CHECK_EQ(storage_apply_commands(apply, 0), 3);
    expect_rows(&fixture);
    storage_apply_free(apply);
    buf_free(&bytes);
    fixture_free(&fixture);
}

/* A store without a region either has the first format and is empty, or it is new and waits for its first replica.
 * storage_has_first_batch() must distinguish the two after any number of starts. */
TEST(an_empty_first_format_store_differs_from_one_that_joins)
{
    for (unsigned old = 0; old < 2; old++) {
        struct fixture fixture = fixture_new(6);
        struct err e = { 0 };
        uint64_t regions = 0;
        fixture.replays = false;
        CHECK_OK(fixture_init(&fixture, &e), e);
        /* In the first format, the engine of a new store had no batch. So only the 8 magic bytes of its file stay. */
        if (old)
            CHECK_EQ(sim_disk_truncate_file(fixture.disk, "/store/db/CURRENT", 8), ERR_OK);
        for (unsigned start = 0; start < 3; start++) {
            fixture_reopen(&fixture);
            CHECK_OK(storage_each_region(fixture.store, count_region, &regions, &e), e);
            CHECK_EQ(regions, 0);
            CHECK_EQ(storage_has_first_batch(fixture.store), !old);
            if (start == 0)
                fixture_crash(&fixture, SIM_CRASH_LOSE);
            else
                storage_close(fixture.store), fixture.store = NULL;
        }
        fixture_free(&fixture);
    }
}

TEST(missing_entries_of_a_first_format_store_are_detected)
{
    for (unsigned replays = 0; replays < 2; replays++) {
        struct fixture fixture = old_store(replays, /* with_compact */ true);
        struct err e = { 0 };
        CHECK_EQ(fixture_open(&fixture, &e), ERR_DATA_LOSS);
        CHECK_CONTAINS(e.msg, "log of region 1 begins at index 5, but the engine needs it from 3");
        fixture_free(&fixture);
    }
}

TEST_MAIN()
