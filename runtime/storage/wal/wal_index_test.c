/* Tests the index of the write-ahead log: where it finds entries after each kind of record, which regions still need
 * the oldest segment, and which records are written again before that segment is freed. */
#include "base/test.h"

#include "wal_index.h"
#include "storage/state.h"

enum { R = 7 }; /* the region of most tests */

/* Appends `n` entries of one term to the log of region `id`, beginning with index `first`. `want`: the expected
 * result. */
static void append(struct wal_index *wal_index, uint64_t id, raft_index first, uint32_t n,
                   raft_term term, err_t want)
{
    struct raft_run run = { .last = n, .term = term };
    struct wal_index_entries entries = { .first = first,
                                         .count = n,
                                         .runs = &run,
                                         .run_count = 1,
                                         .extent.offset = (uint32_t)first * WAL_BLOCK };
    struct raft_hs hs = { .term = term };
    CHECK_EQ(wal_index_append(wal_index, id, hs, &entries), want);
}

/* Compares the region's log with `want`, for example "1-5:1 6-6:2 / 1 6": entries 1 to 5 have term 1, entry 6 has term
 * 2; one record begins with entry 1, the next with entry 6. */
static void expect_log(const struct wal_index *wal_index, uint64_t id, const char *want)
{
    const struct wal_index_region *region = wal_index_region(wal_index, id);
    struct buf have = { 0 };
    raft_index from = region->base + 1;
    for (uint32_t i = 0; i < region->run_count; from = region->runs[i++].last + 1)
        CHECK_EQ(buf_printf(&have, "%d-%d:%d ", (int)from, (int)region->runs[i].last,
                            (int)region->runs[i].term),
                 ERR_OK);
    CHECK_EQ(buf_printf(&have, "/"), ERR_OK);
    for (uint32_t i = 0; i < region->place_count; i++)
        CHECK_EQ(buf_printf(&have, " %d", (int)region->places[i].first), ERR_OK);
    CHECK_BYTES(buf_bytes(&have), BYTES(want));
    buf_free(&have);
}

/* Returns the position in region R's `places` of the record with entry `index`; UINT32_MAX: there is none. */
static uint32_t place_of(const struct wal_index *wal_index, raft_index index)
{
    uint32_t place = UINT32_MAX;
    return wal_index_find(wal_index_region(wal_index, R), index, &place) ? place : UINT32_MAX;
}

TEST(appends_continue_or_replace_the_log)
{
    struct wal_index wal_index;
    wal_index_init(&wal_index, 1);
    wal_index_begin_segment(&wal_index, 1);
    /* the log of a new region begins with entry 1, or with entry 2 after a split, never with entry 3 */
    append(&wal_index, R, /* first */ 3, /* n */ 1, /* term */ 1, ERR_DATA_LOSS);
    append(&wal_index, R, 1, 3, 1, ERR_OK);
    append(&wal_index, R, 4, 2, 1, ERR_OK);
    append(&wal_index, R, 7, 1, 1, ERR_DATA_LOSS); /* leaves a gap */
    append(&wal_index, R, 6, 1, 2, ERR_OK);
    expect_log(&wal_index, R, "1-5:1 6-6:2 / 1 4 6");
    append(&wal_index, R, 7, 1, 1, ERR_CORRUPTION); /* terms never decrease */
    append(&wal_index, R, 5, 4, 3, ERR_OK);
    expect_log(&wal_index, R, "1-4:1 5-8:3 / 1 4 5");
    CHECK(place_of(&wal_index, 3) == 0 && place_of(&wal_index, 4) == 1 &&
          place_of(&wal_index, 5) == 2 && place_of(&wal_index, 8) == 2);
    CHECK(place_of(&wal_index, 0) == UINT32_MAX && place_of(&wal_index, 9) == UINT32_MAX);
    append(&wal_index, R, 1, 1, 4, ERR_OK);
    expect_log(&wal_index, R, "1-1:4 / 1");
    wal_index_free(&wal_index);
}

TEST(compact_keeps_the_record_with_the_next_entry)
{
    struct wal_index wal_index;
    wal_index_init(&wal_index, 1);
    wal_index_begin_segment(&wal_index, 1);
    append(&wal_index, R, /* first */ 1, /* n */ 3, /* term */ 1, ERR_OK);
    append(&wal_index, R, 4, 3, 2, ERR_OK);
    CHECK_EQ(wal_index_compact(&wal_index, R, /* index */ 2, /* term */ 1), ERR_OK);
    expect_log(&wal_index, R, "3-3:1 4-6:2 / 1 4");
    CHECK(place_of(&wal_index, 2) == UINT32_MAX && place_of(&wal_index, 3) == 0);
    CHECK_EQ(wal_index_compact(&wal_index, R, 3, 1), ERR_OK);
    expect_log(&wal_index, R, "4-6:2 / 4");
    CHECK_EQ(wal_index_term(wal_index_region(&wal_index, R), 3), 1);
    /* an older COMPACT changes nothing */
    CHECK_EQ(wal_index_compact(&wal_index, R, 1, 1), ERR_OK);
    append(&wal_index, R, 3, 1, 2, ERR_DATA_LOSS); /* compacted entries cannot be replaced */
    CHECK_EQ(wal_index_compact(&wal_index, R, 6, 2), ERR_OK);
    expect_log(&wal_index, R, "/");
    append(&wal_index, R, 7, 1, 2, ERR_OK);
    expect_log(&wal_index, R, "7-7:2 / 7");
    wal_index_free(&wal_index);
}

/* Entry 1 of a region that a split has created stands for the split itself. It has term 1, and no log record has it. */
TEST(the_log_of_a_region_from_a_split_begins_with_entry_2)
{
    for (unsigned replaying = 0; replaying < 2; replaying++) {
        struct wal_index wal_index;
        wal_index_init(&wal_index, 1);
        wal_index.replaying = replaying;
        wal_index_begin_segment(&wal_index, 1);
        /* the region may vote before it has an entry */
        CHECK_EQ(wal_index_append(&wal_index, R, (struct raft_hs){ .term = 4 },
                                  &(struct wal_index_entries){ 0 }),
                 ERR_OK);
        append(&wal_index, R, /* first */ 2, /* n */ 3, /* term */ 4, ERR_OK);
        append(&wal_index, R, 5, 1, 4, ERR_OK);
        /* the entries of a new leader replace the whole log */
        append(&wal_index, R, 2, 2, 5, ERR_OK);
        append(&wal_index, R, 1, 1, 5, replaying ? ERR_OK : ERR_DATA_LOSS);
        /* Only a replay accepts entry 1, because it has not set the base yet. The entry proves that region R is not
         * from a split: its log only seemed to begin with entry 2, because older segments were freed. So the checks
         * below use another region, R + 1, as the one from a split. */
        if (replaying) {
            expect_log(&wal_index, R, "1-1:5 / 1");
            append(&wal_index, R + 1, 2, 2, 5, ERR_OK);
            CHECK_EQ(wal_index_region(&wal_index, R + 1)->base, 0);
            wal_index_end_replay(&wal_index);
            CHECK_EQ(wal_index_region(&wal_index, R)->base, 0);
        }
        const struct wal_index_region *child = wal_index_region(&wal_index, R + replaying);
        expect_log(&wal_index, child->id, "2-3:5 / 2");
        CHECK(child->base == STORAGE_FIRST_INDEX && child->released == STORAGE_FIRST_INDEX);
        CHECK_EQ(wal_index_term(child, 1), STORAGE_FIRST_TERM);
        wal_index_free(&wal_index);
    }
}

/* Replays a log whose first segments were freed. The first record that is left begins with entry 9. Entries 6 to 8 are
 * not missing: a later record replaces all entries from 6 on. Entries up to 5 were released. */
TEST(a_replayed_log_may_begin_with_any_entry)
{
    struct wal_index wal_index;
    wal_index_init(&wal_index, 1);
    wal_index.replaying = true;
    wal_index_begin_segment(&wal_index, 5);
    append(&wal_index, R, /* first */ 9, /* n */ 2, /* term */ 1, ERR_OK);
    append(&wal_index, R, 11, 1, 1, ERR_OK);
    /* a gap is allowed only before the first record */
    append(&wal_index, R, 13, 1, 1, ERR_DATA_LOSS);
    /* begins before the first entry of the log, and so replaces all entries */
    append(&wal_index, R, 6, 2, 2, ERR_OK);
    CHECK_EQ(wal_index_compact(&wal_index, R, 5, 1), ERR_OK);
    expect_log(&wal_index, R, "6-7:2 / 6");
    /* in region 8, no later record has the entries 6 to 8. The start of the store detects this gap (check_gap) */
    CHECK_EQ(wal_index_compact(&wal_index, 8, 5, 1), ERR_OK);
    append(&wal_index, 8, 9, 1, 1, ERR_OK);
    append(&wal_index, 8, 5, 1, 1, ERR_DATA_LOSS);
    CHECK(wal_index_region(&wal_index, 8)->places[0].first >
          wal_index_region(&wal_index, 8)->base + 1);
    wal_index_free(&wal_index);
}

/* Before the segment with a SNAPSHOT record is freed, the record is copied to the newest segment (SNAPSHOT_KEEP_LOG).
 * The copy must not drop the entries that the region has got after the snapshot. */
TEST(a_snapshot_resets_the_log_and_its_copy_does_not)
{
    struct wal_index wal_index;
    wal_index_init(&wal_index, 1);
    wal_index_begin_segment(&wal_index, 1);
    append(&wal_index, R, 1, 3, 1, ERR_OK);
    CHECK_EQ(wal_index_snapshot(&wal_index, R, /* again */ false, 50, 2, BYTES("c"), BYTES("f")),
             ERR_OK);
    expect_log(&wal_index, R, "/");
    append(&wal_index, R, 51, 2, 2, ERR_OK);
    CHECK_EQ(wal_index_snapshot(&wal_index, R, /* again */ true, 50, 2, BYTES("c"), BYTES("f")),
             ERR_OK);
    expect_log(&wal_index, R, "51-52:2 / 51");
    CHECK(wal_index_region(&wal_index, R)->snap != NULL);
    CHECK_EQ(wal_index_compact(&wal_index, R, 50, 2), ERR_OK);
    CHECK(wal_index_region(&wal_index, R)->snap == NULL);
    /* the removal of a peer resets the log too, and a copy of its record does not */
    CHECK_EQ(wal_index_peer_removed(&wal_index, R, /* peer */ 3, /* conf_ver */ 4, /* version */ 5),
             ERR_OK);
    expect_log(&wal_index, R, "/");
    CHECK_EQ(wal_index_region(&wal_index, R)->hs_segment, 0);
    append(&wal_index, R, 1, 1, 1, ERR_OK);
    CHECK_EQ(wal_index_peer_removed_again(&wal_index, R, 3, 4, 5), ERR_OK);
    expect_log(&wal_index, R, "1-1:1 / 1");
    wal_index_free(&wal_index);
}

/* A replica that has lost only its rows installs a snapshot at index 5, and keeps the entries from 6 on. One record
 * holds the entries 1 to 9. When a new record replaces the entries from 6 on, the old record is no longer needed. */
TEST(entries_replace_the_rest_of_a_record_after_a_snapshot)
{
    struct wal_index wal_index;
    wal_index_init(&wal_index, 1);
    wal_index_begin_segment(&wal_index, 1);
    append(&wal_index, R, /* first */ 1, /* n */ 9, /* term */ 1, ERR_OK);
    CHECK_EQ(wal_index_snapshot(&wal_index, R, /* again */ true, 5, 1, BYTES("c"), BYTES("f")),
             ERR_OK);
    expect_log(&wal_index, R, "6-9:1 / 1");
    append(&wal_index, R, 6, 1, 2, ERR_OK);
    expect_log(&wal_index, R, "6-6:2 / 6");
    CHECK_EQ(place_of(&wal_index, 6), 0);
    wal_index_free(&wal_index);
}

/* The oldest segment has live records of 300 regions: records that are still needed. They are written to the newest
 * segment in several batches, after which no region needs the oldest one. */
TEST(live_records_are_rewritten_in_several_batches)
{
    struct wal_index wal_index;
    struct wal_batch batch = { 0 };
    raft_index index;
    size_t at = 0;
    wal_index_init(&wal_index, 1);
    wal_index_begin_segment(&wal_index, 1);
    for (uint64_t id = 1; id <= 300; id++)
        append(&wal_index, id, 1, 2, 1, ERR_OK);
    CHECK_EQ(wal_index_local(&wal_index, STORAGE_LOCAL_HLC, BYTES("bound")), ERR_OK);
    /* the only segment is being written: no region is reported as keeping it, and it cannot be freed */
    CHECK(wal_index_next_holder(&wal_index, &at, &index) == NULL);
    CHECK(!wal_index_oldest_is_unused(&wal_index));
    wal_index_begin_segment(&wal_index, 2);
    append(&wal_index, 9, 3, 1, 1, ERR_OK);
    /* each region keeps segment 1 until it has released both of its entries there */
    for (uint64_t id = 1; id <= 300; id++) {
        struct wal_index_region *holder = wal_index_next_holder(&wal_index, &at, &index);
        CHECK(holder != NULL && holder->id == id && index == 2);
        holder->released = 1;
        /* one of two entries is released */
        CHECK(wal_index_next_holder(&wal_index, &at, &index) == holder);
        holder->released = 2;
    }
    CHECK(wal_index_next_holder(&wal_index, &at, &index) == NULL);
    CHECK(wal_index_oldest_is_unused(&wal_index));
    unsigned batches = 0, records = 0;
    for (size_t next = 0, from = 0;; from = next, batches++) {
        wal_batch_reset(&batch);
        if (!wal_index_rewrite(&wal_index, &next, &batch, 4096))
            break;
        CHECK(batch.length <= 4096);
        records += batch.records;
        CHECK_EQ(wal_index_rewritten(&wal_index, from, next), ERR_OK);
    }
    CHECK(batches > 5 && batches < 20);
    /* 300 COMPACT records; 299 hard states, because region 9 has a newer one; 1 local record */
    CHECK_EQ(records, 300 + 299 + 1);
    /* nothing is left to rewrite, and the index points to segment 2 */
    size_t next = 0;
    wal_batch_reset(&batch);
    CHECK(!wal_index_rewrite(&wal_index, &next, &batch, 4096));
    wal_index_drop_oldest(&wal_index);
    expect_log(&wal_index, 9, "3-3:1 / 3");
    expect_log(&wal_index, 10, "/");
    CHECK_EQ(wal_index_region(&wal_index, 10)->last, 2);
    CHECK_EQ(wal_index_region(&wal_index, 10)->hs_segment, 2);
    CHECK_EQ(wal_index_region(&wal_index, 10)->base_segment, 2);
    CHECK_EQ(wal_index.locals[STORAGE_LOCAL_HLC].segment, 2);
    wal_batch_free(&batch);
    wal_index_free(&wal_index);
}

TEST_MAIN()
