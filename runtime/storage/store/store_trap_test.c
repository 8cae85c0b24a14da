/* Tests for known ways in which a store can lose data. A name such as d24 is the number of a trap in
 * docs/internals/traps.md. Most comments name a change of one line in the store that makes the test fail. */
#include "testing/fixture.h"

#include "base/prng.h"
#include "store_int.h"
#include "wal/wal_int.h"

enum { A = 7, B = 12 }; /* two regions */

static struct fixture open_store(uint64_t seed)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_new(seed);
    fixture.replays = false;
    /* When the simulated machine stops, the store sees a disk error and may leave the file PANIC. The next start must
     * not be refused because of that file. */
    fixture.config.accept_panic = true;
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    return fixture;
}

static const enum sim_crash crash_kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE,
                                              SIM_CRASH_PREFIX, SIM_CRASH_KEEP };
enum { CRASH_KINDS = sizeof crash_kinds / sizeof crash_kinds[0] };

/* Builds an entry that raises the version of the region's key from index - 1 to `index`. Its command succeeds only if
 * every earlier entry was applied exactly once. */
static void build_increment(uint64_t region, raft_index index, struct raft_ent *ent,
                            struct buf *data)
{
    char key[32];
    snprintf(key, sizeof key, "%d", (int)region);
    struct command cas = { .kind = COMMAND_CAS,
                           .namespace_id = 1,
                           .key = BYTES(key),
                           .value = BYTES("counted"),
                           .expected_version = index - 1 };
    buf_clear(data);
    CHECK_EQ(storage_entry_begin(data, /* hlc */ index, /* version */ 1), ERR_OK);
    fixture_add(data, &cas);
    storage_entry_end(data, 1);
    *ent = (struct raft_ent){
        .term = 1, .index = index, .len = (uint32_t)data->len, .data = data->data
    };
}

/* Writes `n` entries of build_increment() to the log, from index `first` on. Does not apply them. */
static err_t append_increments(struct fixture *fixture, uint64_t region, raft_index first,
                               uint32_t n, struct err *e)
{
    struct raft_ent ents[8];
    struct buf data[8] = { 0 };
    for (uint32_t i = 0; i < n; i++)
        build_increment(region, first + i, &ents[i], &data[i]);
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = first - 1 };
    err_t rc = fixture_append(fixture, region, hs, ents, n, e);
    for (uint32_t i = 0; i < n; i++)
        buf_free(&data[i]);
    return rc;
}

/* Reads the entries applied + 1 to `last` from a region's log, and applies them. All commands must succeed. */
static err_t apply_all(struct fixture *fixture, uint64_t region, raft_index applied,
                       raft_index last, struct err *e)
{
    struct storage_apply *apply = storage_apply_new(fixture->store);
    struct buf bytes = { 0 };
    err_t rc = ERR_OK;
    while (applied < last && rc == ERR_OK) {
        struct raft_ent ents[8];
        uint32_t n = 0, slot;
        buf_clear(&bytes);
        rc = storage_entries(fixture->store, region, applied + 1, last + 1, /* max_bytes */ 1 << 20,
                             /* cap */ 8, &bytes, ents, &n, e);
        for (uint32_t i = 0; i < n && rc == ERR_OK; i++)
            CHECK_EQ(storage_apply_entry(apply, region, &ents[i], /* version */ 1, &slot), ERR_OK);
        if (rc == ERR_OK)
            rc = storage_apply_run(fixture->store, apply, e);
        for (uint32_t i = 0; i < n && rc == ERR_OK; i++) {
            CHECK_EQ(storage_apply_result(apply, i, 0, NULL)->rc, ERR_OK);
            CHECK_EQ(storage_apply_result(apply, i, 0, NULL)->version, ents[i].index);
        }
        storage_apply_reset(apply);
        applied += n;
    }
    storage_apply_free(apply);
    buf_free(&bytes);
    return rc;
}

/* A store is deleted and created again, with the same id but another incarnation. The new store must refuse a log
 * segment of the old one. The test fails if wal_segment_open() does not compare the incarnation. */
TEST(d24_a_new_store_takes_no_data_of_the_old_one)
{
    struct fixture fixture = open_store(1);
    struct err e = { 0 };
    CHECK_OK(append_increments(&fixture, A, 1, 3, &e), e);
    storage_abandon(fixture.store);
    fixture.store = NULL;
    struct sim_disk *old_disk = sim_disk_copy(fixture.disk, 1);
    /* deletes the store, and creates a new one in its place */
    static const char *const paths[] = { "/store/IDENT",
                                         "/store/LOCK",
                                         "/store/WATERMARK",
                                         "/store/db/CURRENT",
                                         "/store/wal/0000000000000001.seg",
                                         "/store/db",
                                         "/store/wal" };
    for (size_t i = 0; i < sizeof paths / sizeof paths[0]; i++)
        CHECK_OK(env_remove(fixture.env, paths[i], &e), e);
    struct storage_ident ident = { .cluster_id = { 1, 2, 3 },
                                   .store_id = 7,
                                   .incarnation = 0x4321 };
    CHECK_OK(storage_init(fixture.env, &fixture.config, &ident, NULL, &e), e);
    fixture_reopen(&fixture);
    CHECK_EQ(storage_ident(fixture.store)->incarnation, 0x4321);
    CHECK_EQ(fixture_region_state(&fixture, A).last, 0);
    storage_abandon(fixture.store);
    /* replaces the new log segment by the old one */
    struct buf segment = { 0 };
    CHECK_EQ(sim_disk_read_file(old_disk, paths[4], &segment), ERR_OK);
    CHECK_EQ(sim_disk_overwrite(fixture.disk, paths[4], 0, buf_bytes(&segment)), ERR_OK);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "another store");
    buf_free(&segment);
    sim_disk_free(old_disk);
    fixture_free(&fixture);
}

/* After storage_sync() has returned ERR_OK, a vote may be sent, so it must be durable. The test fails if wal_write()
 * does not call env_file_sync(). */
TEST(d30_an_acknowledged_vote_is_durable)
{
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct fixture fixture = open_store(seed);
        struct err e = { 0 };
        struct storage_records *records = storage_records_new(fixture.store);
        for (uint64_t region = 1; region <= 5; region++) {
            struct raft_hs hs = { .term = 3 + region, .vote = region, .commit = 0 };
            CHECK_EQ(storage_records_append(records, region, hs, NULL, 0), ERR_OK);
        }
        CHECK_OK(storage_sync(fixture.store, records, &e), e);
        storage_records_free(records);
        fixture_crash(&fixture, crash_kinds[seed % CRASH_KINDS]);
        fixture_reopen(&fixture);
        for (uint64_t region = 1; region <= 5; region++) {
            CHECK_EQ(fixture_region_state(&fixture, region).hs.term, 3 + region);
            CHECK_EQ(fixture_region_state(&fixture, region).hs.vote, region);
        }
        fixture_free(&fixture);
    }
}

/* The machine stops between the write and the sync of a batch. The next start finds either the hard states and entries
 * of both regions in this batch, or none of them. The test fails if wal_format_batch_crc() covers only the header. */
TEST(d31_hard_state_and_entries_are_written_atomically)
{
    unsigned batch_lost = 0, batch_kept = 0;
    static uint8_t large[12000];
    for (uint64_t seed = 1; seed <= 150; seed++) {
        struct fixture fixture = open_store(seed);
        struct err e = { 0 };
        struct raft_ent ent = { .term = 1, .index = 1, .len = sizeof large, .data = large };
        struct raft_hs hs = { .term = 1, .vote = 1 };
        CHECK_OK(fixture_append(&fixture, A, hs, &ent, 1, &e), e);
        CHECK_OK(fixture_append(&fixture, B, hs, &ent, 1, &e), e);
        struct storage_records *records = storage_records_new(fixture.store);
        hs = (struct raft_hs){ .term = 2, .vote = 3, .commit = 1 };
        ent.index = ent.term = 2;
        memset(large, (int)seed, sizeof large);
        CHECK_EQ(storage_records_append(records, A, hs, &ent, 1), ERR_OK);
        CHECK_EQ(storage_records_append(records, B, hs, &ent, 1), ERR_OK);
        /* stops after the write, before the sync */
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + 2);
        CHECK(storage_sync(fixture.store, records, &e) != ERR_OK);
        storage_records_free(records);
        fixture_crash(&fixture, crash_kinds[seed % CRASH_KINDS]);
        fixture_reopen(&fixture);
        struct storage_region_state a = fixture_region_state(&fixture, A),
                                    b = fixture_region_state(&fixture, B);
        /* term and last index are both 1 without the batch, and both 2 with it */
        CHECK(a.hs.term == a.last && b.hs.term == b.last && a.last == b.last);
        CHECK_EQ(a.hs.vote, a.last == 2 ? 3 : 1);
        batch_lost += a.last == 1;
        batch_kept += a.last == 2;
        fixture_free(&fixture);
    }
    CHECK(batch_lost > 30 && batch_kept > 30);
}

/* After a failed sync or a failed rename of a segment, the store writes nothing any more, and does not try the failed
 * operation again. The test fails if wal_fail() does not set `broken`. */
TEST(d32_a_failed_sync_ends_the_store)
{
    for (unsigned rename_fails = 0; rename_fails < 2; rename_fails++) {
        struct fixture fixture = open_store(3);
        struct err e = { 0 };
        CHECK_OK(append_increments(&fixture, A, 1, 3, &e), e);
        if (rename_fails) {
            sim_disk_plan_fault(fixture.disk, SIM_FAULT_NAME, ".seg", 1);
            CHECK(storage_preallocate(fixture.store, &e) != ERR_OK);
        } else {
            sim_disk_plan_fault(fixture.disk, SIM_FAULT_SYNC, ".seg", 1);
            CHECK(append_increments(&fixture, A, 4, 1, &e) != ERR_OK);
        }
        /* every later call fails without an effect on the disk */
        uint64_t effects = sim_disk_effects(fixture.disk);
        CHECK_EQ(append_increments(&fixture, A, 4, 1, &e), ERR_IO);
        CHECK_CONTAINS(e.msg, "has stopped after a failed write");
        CHECK_EQ(apply_all(&fixture, A, 0, 3, &e), ERR_IO);
        CHECK_EQ(storage_maintain(fixture.store, &e), ERR_IO);
        CHECK_EQ(sim_disk_effects(fixture.disk), effects);
        /* the next start needs `accept_panic` */
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture.config.accept_panic = false;
        CHECK_EQ(fixture_open(&fixture, &e), ERR_PANIC_MARK);
        fixture.config.accept_panic = true;
        fixture_reopen(&fixture);
        CHECK(fixture_region_state(&fixture, A).last >= 3);
        fixture_free(&fixture);
    }
}

/* Writes 32 entries of build_increment() for region A and 16 for region B, and applies them. Stops at the first error,
 * and sets `*rc` to it. `last`: the last applied index of A and of B, which this function updates. */
static void write_and_apply_both(struct fixture *fixture, raft_index last[2], err_t *rc,
                                 struct err *e)
{
    for (unsigned i = 0; i < 24 && *rc == ERR_OK; i++) {
        unsigned is_b = i % 3 == 0;
        uint64_t region = is_b ? B : A;
        *rc = append_increments(fixture, region, last[is_b] + 1, 2, e);
        if (*rc == ERR_OK)
            *rc = apply_all(fixture, region, last[is_b], last[is_b] + 2, e);
        if (*rc == ERR_OK)
            last[is_b] += 2;
    }
}

/* Applies the entries that the engine has lost in a crash, for both regions. Returns their number. */
static raft_index apply_lost(struct fixture *fixture, const raft_index last[2])
{
    struct err e = { 0 };
    raft_index lost = 0;
    for (unsigned is_b = 0; is_b < 2; is_b++) {
        struct storage_region_state group = fixture_region_state(fixture, is_b ? B : A);
        CHECK(group.last >= last[is_b] && group.applied <= group.last);
        lost += group.last - group.applied;
        CHECK_OK(apply_all(fixture, is_b ? B : A, group.applied, group.last, &e), e);
    }
    return lost;
}

/* A crash undoes the engine's batches after `last_kept`: all that the test has written in the first iteration, and one
 * less in each later one. After the restart, no entry may be applied twice or left out. The test fails if
 * apply_commit() writes the apply states in a second batch. */
TEST(d33_applied_index_and_rows_are_one_batch)
{
    /* Number of the engine's last batch; the first iteration finds it out. Batch 1 is from storage_init(), and is
     * always durable. */
    uint64_t batches = 1;
    for (uint64_t last_kept = 1; last_kept <= batches; last_kept++) {
        struct fixture fixture = open_store(9);
        struct err e = { 0 };
        err_t rc = ERR_OK;
        raft_index last[2] = { 0 };
        engine_mem_hold(fixture.store->engine, true); /* no flush unless one is requested */
        write_and_apply_both(&fixture, last, &rc, &e);
        CHECK_EQ(rc, ERR_OK);
        CHECK_OK(engine_mem.last(fixture.store->engine, &batches, &e), e);
        /* engine_mem_crash() frees the engine, so its users are closed first */
        apply_close(fixture.store->apply);
        progress_close(fixture.store->progress);
        fixture.store->apply = NULL;
        fixture.store->progress = NULL;
        CHECK_OK(engine_mem_crash(fixture.store->engine, last_kept, &e), e);
        fixture.store->engine = NULL;
        fixture_crash(&fixture, SIM_CRASH_KILL);
        fixture_reopen(&fixture);
        /* each lost batch had two entries */
        CHECK_EQ(apply_lost(&fixture, last), 2 * (batches - last_kept));
        fixture_free(&fixture);
    }
    CHECK_EQ(batches, 1 + 24);
}

/* Iteration n crashes the machine before its nth effect on the disk (write, sync, rename ...). After the restart, no
 * entry may be applied twice or left out. */
TEST(d33_a_crash_at_every_effect_counts_once)
{
    unsigned crashes = 0;
    raft_index applied_again = 0;
    for (uint64_t n = 1;; n++) {
        struct fixture fixture = open_store(9);
        struct err e = { 0 };
        err_t rc = ERR_OK;
        raft_index last[2] = { 0 };
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
        for (unsigned i = 0; i < 2 && rc == ERR_OK; i++) {
            write_and_apply_both(&fixture, last, &rc, &e);
            if (rc == ERR_OK)
                rc = engine_mem.flush(fixture.store->engine, &e);
        }
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, crash_kinds[n % CRASH_KINDS]);
        fixture_reopen(&fixture);
        applied_again += apply_lost(&fixture, last);
        fixture_free(&fixture);
        crashes += stopped;
        if (!stopped)
            break;
    }
    CHECK(crashes > 90);
    CHECK(applied_again > 500);
}

static void segment_path(struct fixture *fixture, char *out)
{
    snprintf(out, 64, "/store/wal/%016x.seg", (unsigned)wal_segment(fixture->store->wal));
}

/* Returns a disk with a store that is not running; call fixture_boot() to use it. The log has three entries for each
 * of regions 1 to 3, and then a last batch with one record for each region. `path`, `offset` and `len` say where this
 * batch is. `acknowledged`: the batch was synced; otherwise the machine stopped between its write and its sync. */
static struct fixture store_with_three_regions(bool acknowledged, char path[64], uint64_t *offset,
                                               uint64_t *len)
{
    struct fixture fixture = open_store(21);
    struct err e = { 0 };
    for (raft_index i = 1; i <= 3; i++)
        for (uint64_t region = 1; region <= 3; region++)
            CHECK_OK(append_increments(&fixture, region, i, 1, &e), e);
    struct storage_records *records = storage_records_new(fixture.store);
    struct raft_hs hs = { .term = 2, .vote = 2, .commit = 1 };
    struct raft_ent ent = { .term = 2, .index = 3, .len = 5, .data = "other" };
    /* replaces entry 3 of region 1 */
    CHECK_EQ(storage_records_append(records, 1, hs, &ent, 1), ERR_OK);
    ent.index = 4;
    CHECK_EQ(storage_records_append(records, 2, hs, &ent, 1), ERR_OK);
    CHECK_EQ(storage_records_append(records, 3, hs, NULL, 0), ERR_OK);
    segment_path(&fixture, path);
    /* the next effect on the disk is the write of the batch, and the second is its sync */
    if (!acknowledged)
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + 2);
    CHECK_EQ(storage_sync(fixture.store, records, &e) == ERR_OK, acknowledged);
    CHECK(sim_disk_last_write(fixture.disk, path, offset, len));
    storage_records_free(records);
    storage_abandon(fixture.store);
    fixture.store = NULL;
    sim_disk_crash(fixture.disk, SIM_CRASH_KEEP);
    sim_world_close(fixture.world);
    fixture.world = NULL;
    return fixture;
}

static void expect_without_last_batch(struct fixture *fixture)
{
    struct err e = { 0 };
    for (uint64_t region = 1; region <= 3; region++) {
        CHECK_EQ(fixture_region_state(fixture, region).last, 3);
        CHECK_EQ(fixture_region_state(fixture, region).hs.term, 1);
        /* entry 3 of region 1 is there too, although the last batch would have replaced it */
        CHECK_OK(apply_all(fixture, region, 0, 3, &e), e);
    }
}

static void expect_with_last_batch(struct fixture *fixture)
{
    struct raft_ent ent;
    struct buf bytes = { 0 };
    struct err e = { 0 };
    uint32_t n;
    CHECK_EQ(fixture_region_state(fixture, 1).last, 3);
    CHECK_EQ(fixture_region_state(fixture, 2).last, 4);
    CHECK_EQ(fixture_region_state(fixture, 3).last, 3);
    for (uint64_t region = 1; region <= 3; region++)
        CHECK_EQ(fixture_region_state(fixture, region).hs.term, 2);
    CHECK_OK(storage_entries(fixture->store, /* region */ 1, /* lo */ 3, /* hi */ 4,
                             /* max_bytes */ 100, /* cap */ 1, &bytes, &ent, &n, &e),
             e);
    CHECK_BYTES(bytes_from(ent.data, ent.len), BYTES("other"));
    buf_free(&bytes);
}

/* Flips one bit of the log at a time, and opens the store. If the bit is in the last batch, which was not synced, the
 * store must drop the whole batch. If it is in an earlier batch, the store must report data loss. The test fails if
 * check_nothing_follows() returns ERR_OK without checking. */
TEST(d34_an_incomplete_end_is_dropped_and_damage_is_reported)
{
    char path[64];
    uint64_t offset = 0, len = 0;
    struct fixture fixture =
        store_with_three_regions(/* acknowledged */ false, path, &offset, &len);
    struct buf content = { 0 };
    CHECK_EQ(sim_disk_read_file(fixture.disk, path, &content), ERR_OK);
    /* a batch begins with its length, without the padding */
    uint32_t unpadded_len;
    memcpy(&unpadded_len, content.data + offset, sizeof unpadded_len);
    CHECK(unpadded_len > 200 && unpadded_len < len);
    /* damages each byte of the last batch, and every 97th byte of its padding */
    for (uint64_t at = 0; at < len; at += at < unpadded_len ? 1 : 97) {
        struct fixture copy = fixture;
        copy.disk = sim_disk_copy(fixture.disk, at);
        fixture_boot(&copy);
        CHECK_EQ(sim_disk_flip_bit(copy.disk, path, offset + at, at % 8), ERR_OK);
        fixture_reopen(&copy);
        if (at < unpadded_len)
            /* the damaged batch is dropped: it was not acknowledged */
            expect_without_last_batch(&copy);
        else
            expect_with_last_batch(&copy); /* a damaged padding has no effect */
        fixture_free(&copy);
    }
    /* damages every 61st byte of the earlier batches */
    for (uint64_t at = WAL_BLOCK; at < offset; at += 61) {
        struct fixture copy = fixture;
        struct err e = { 0 };
        uint32_t length;
        memcpy(&length, content.data + at / WAL_BLOCK * WAL_BLOCK, sizeof length);
        copy.disk = sim_disk_copy(fixture.disk, at);
        fixture_boot(&copy);
        CHECK_EQ(sim_disk_flip_bit(copy.disk, path, at, at % 8), ERR_OK);
        err_t rc = fixture_open(&copy, &e);
        char want[96];
        snprintf(want, sizeof want, "segment \"%s\" at offset %d", path,
                 (int)(at / WAL_BLOCK * WAL_BLOCK));
        /* each of these batches takes one block; after `length` bytes comes its padding */
        CHECK_EQ(rc, at % WAL_BLOCK < length ? ERR_DATA_LOSS : ERR_OK);
        if (rc != ERR_OK)
            CHECK_CONTAINS(e.msg, want);
        fixture_free(&copy);
    }
    buf_free(&content);
    sim_disk_free(fixture.disk);
}

/* The loss of the last batch is noticed if the batch was acknowledged, because the file WATERMARK has its number. The
 * test fails if check_batches() ignores the watermark. */
TEST(d34_a_lost_end_that_was_acknowledged_is_amnesia)
{
    char path[64];
    uint64_t offset = 0, len = 0;
    struct fixture fixture = store_with_three_regions(/* acknowledged */ true, path, &offset, &len);
    fixture_boot(&fixture);
    fixture_reopen(&fixture); /* writes the watermark */
    expect_with_last_batch(&fixture);
    storage_abandon(fixture.store);
    fixture.store = NULL;
    struct err e = { 0 };
    CHECK_EQ(sim_disk_zero_bytes(fixture.disk, path, offset, len), ERR_OK);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_AMNESIA);
    fixture_free(&fixture);
}

/* A segment is freed only after all regions have released their entries in it. The test fails if last_entry_in()
 * returns 0, or if wal_index_next_holder() checks only the first region. */
TEST(d35_a_segment_is_kept_until_all_regions_release_it)
{
    struct fixture fixture = open_store(31);
    struct err e = { 0 };
    uint64_t holder;
    raft_index last = 1;
    CHECK_OK(append_increments(&fixture, A, 1, 1, &e), e);
    CHECK_OK(apply_all(&fixture, A, 0, 1, &e), e);
    /* region B does not release its entries yet, as if a slow follower needed them */
    CHECK_OK(append_increments(&fixture, B, 1, 2, &e), e);
    CHECK_OK(apply_all(&fixture, B, 0, 2, &e), e);
    /* region A writes and releases entries until the log is too long */
    while (wal_segment(fixture.store->wal) < STORE_SEGMENTS_MAX + 2) {
        CHECK_OK(append_increments(&fixture, A, last + 1, 8, &e), e);
        CHECK_OK(apply_all(&fixture, A, last, last + 8, &e), e);
        last += 8;
        CHECK_OK(storage_maintain(fixture.store, &e), e);
        storage_release(fixture.store, A, storage_durable_index(fixture.store, A), /* term */ 1);
        /* once the log is long, this may flush the engine */
        CHECK_OK(storage_preallocate(fixture.store, &e), e);
    }
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_EQ(wal_oldest(fixture.store->wal), 1);
    CHECK(storage_log_is_long(fixture.store, &holder));
    CHECK_EQ(holder, B);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture_region_state(&fixture, B).base, 0); /* the whole log is there */
    CHECK_EQ(fixture_region_state(&fixture, A).base, 0);
    storage_release(fixture.store, A, storage_durable_index(fixture.store, A), /* term */ 1);
    /* releases one of two entries, so the segment is still needed */
    storage_release(fixture.store, B, /* index */ 1, /* term */ 1);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_EQ(wal_oldest(fixture.store->wal), 1);
    /* releases the second one too: now old segments are freed */
    storage_release(fixture.store, B, /* index */ 2, /* term */ 1);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK(wal_oldest(fixture.store->wal) + 1 >= wal_segment(fixture.store->wal));
    CHECK(!storage_log_is_long(fixture.store, &holder));
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture_region_state(&fixture, B).base, 2);
    CHECK_EQ(fixture_region_state(&fixture, B).base_term, 1);
    CHECK_EQ(fixture_region_state(&fixture, B).last, 2);
    CHECK_EQ(fixture_region_state(&fixture, A).last, last);
    CHECK_OK(append_increments(&fixture, B, 3, 1, &e), e); /* further entries are accepted */
    fixture_free(&fixture);
}

/* A region cannot release entries while their rows are not durable. So that an idle region does not keep the log
 * forever, storage_preallocate() flushes the engine. The test fails if oldest_segment_needs_flush() returns false. */
TEST(d35_entries_of_an_idle_region_are_flushed)
{
    struct fixture fixture = open_store(32);
    struct err e = { 0 };
    engine_mem_hold(fixture.store->engine, true); /* no flush unless one is requested */
    CHECK_OK(append_increments(&fixture, B, 1, 1, &e), e);
    CHECK_OK(apply_all(&fixture, B, 0, 1, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, B), 0);
    /* makes the log too long, with records that belong to no region */
    for (unsigned i = 1; wal_segment(fixture.store->wal) < STORE_SEGMENTS_MAX + 2; i++)
        fixture_local(&fixture, STORAGE_LOCAL_HLC, bytes_from(&i, sizeof i));
    uint64_t holder;
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK(storage_log_is_long(fixture.store, &holder));
    CHECK_EQ(holder, 0); /* no region can release its entries yet */
    CHECK_OK(storage_preallocate(fixture.store, &e), e);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, B), 1);
    CHECK(storage_log_is_long(fixture.store, &holder));
    CHECK_EQ(holder, B);
    storage_release(fixture.store, B, /* index */ 1, /* term */ 1);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK(wal_oldest(fixture.store->wal) + 1 >= wal_segment(fixture.store->wal));
    fixture_free(&fixture);
}

/* A write fails when only a random part of its bytes is written. The store stops, and the next start continues the log
 * after the last complete batch. The test fails if replay_segment() sets `end_offset` after the incomplete batch. */
TEST(d95_the_log_continues_after_the_last_complete_batch)
{
    unsigned torn = 0;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct fixture fixture = open_store(seed);
        struct err e = { 0 };
        static uint8_t large[20000];
        struct raft_hs hs = { .term = 1, .vote = 1 };
        struct raft_ent ent = { .term = 1, .index = 3, .len = sizeof large, .data = large };
        /* Not zeros: the rest of the segment has zeros, so an incomplete write of zeros would look complete. */
        memset(large, 0xab, sizeof large);
        CHECK_OK(append_increments(&fixture, A, 1, 2, &e), e);
        sim_disk_plan_fault(fixture.disk, SIM_FAULT_WRITE, ".seg", 1);
        CHECK_EQ(fixture_append(&fixture, A, hs, &ent, 1, &e), ERR_IO);
        CHECK_EQ(fixture_append(&fixture, A, hs, &ent, 1, &e), ERR_IO);
        fixture_crash(&fixture, crash_kinds[seed % CRASH_KINDS]);
        fixture_reopen(&fixture);
        /* 3 if the whole batch was written before the error */
        raft_index last = fixture_region_state(&fixture, A).last;
        CHECK(last == 2 || last == 3);
        /* one block each for the segment's header and the first batch, five for the large batch */
        CHECK_EQ(fixture.store->wal->end, last == 2 ? 2 * WAL_BLOCK : 7 * WAL_BLOCK);
        torn += last == 2;
        CHECK_OK(append_increments(&fixture, A, 3, 1, &e), e);
        CHECK_OK(append_increments(&fixture, A, 4, 1, &e), e);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
        CHECK_EQ(fixture_region_state(&fixture, A).last, 4);
        CHECK_OK(apply_all(&fixture, A, 0, 4, &e), e);
        fixture_free(&fixture);
    }
    print_message("%u of 60 were torn\n", torn);
    CHECK(torn > 40);
}

TEST_MAIN()
