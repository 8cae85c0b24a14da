/* Tests the log and the rows of a region that a split has created (the child). Its log begins with entry 2, but no
 * COMPACT or SNAPSHOT record says so. A crash may undo the engine batch that created the child, although the log
 * already has entries of the child.
 *
 *   parent 5   1 2 [split] 4 ...     one engine batch: applied index 3, the child's applied index 1, metadata of both
 *   child 9              2 3 4 ...   after a crash the child is in the engine, in the log, or in both */
#include "testing/fixture.h"

#include "storage/rows.h"
#include "store_int.h"

/* SPLIT: index of the parent's entry that splits it. LAST: index of the child's last entry. */
enum { PARENT = 5, CHILD = 9, SPLIT = 3, LAST = 4, HLC = 77 };

static struct fixture open_store(uint64_t seed)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_new(seed);
    fixture.replays = false;
    fixture.config.accept_panic = true;
    CHECK_OK(fixture_init(&fixture, &e), e);
    CHECK_OK(fixture_open(&fixture, &e), e);
    return fixture;
}

/* Builds an entry that increments the version of the region's key. Its command is a CAS, so it fails if an earlier
 * entry was applied twice or left out. In the parent's log, entry SPLIT is the split. The child's log begins with entry
 * 2, which writes version 1. */
static void build_entry(struct buf *data, uint64_t region, raft_index index)
{
    struct command increment = { .kind = COMMAND_CAS,
                                 .namespace_id = (uint32_t)region,
                                 .key = BYTES("n"),
                                 .expected_version = index - 1 - (region == CHILD) };
    buf_clear(data);
    CHECK_EQ(storage_entry_begin(data, HLC + index, /* version */ 1), ERR_OK);
    if (region == PARENT && index >= SPLIT)
        CHECK_EQ(storage_entry_add(data, COMMAND_SPLIT, BYTES("the region layer's own")), ERR_OK);
    else
        fixture_add(data, &increment);
    storage_entry_end(data, 1);
}

/* Writes one entry to the log, and does not apply it. */
static err_t log_one(struct fixture *fixture, uint64_t region, raft_index index, struct err *e)
{
    struct buf data = { 0 };
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = index - 1 };
    build_entry(&data, region, index);
    struct raft_ent ent = {
        .term = 1, .index = index, .len = (uint32_t)data.len, .data = data.data
    };
    err_t rc = fixture_append(fixture, region, hs, &ent, 1, e);
    buf_free(&data);
    return rc;
}

/* Applies one entry. Entry 3 of the parent creates the child. */
static err_t apply_one(struct fixture *fixture, uint64_t region, raft_index index, struct err *e)
{
    struct storage_apply *apply = storage_apply_new(fixture->store);
    struct buf data = { 0 };
    uint32_t slot;
    build_entry(&data, region, index);
    struct raft_ent ent = {
        .term = 1, .index = index, .len = (uint32_t)data.len, .data = data.data
    };
    CHECK_EQ(storage_apply_entry(apply, region, &ent, /* version */ 1, &slot), ERR_OK);
    if (region == PARENT && index == SPLIT) {
        CHECK_EQ(storage_apply_snapshot(apply, CHILD, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM, HLC),
                 ERR_OK);
        CHECK_EQ(storage_apply_meta(apply, CHILD, BYTES("child")), ERR_OK);
        CHECK_EQ(storage_apply_meta(apply, PARENT, BYTES("parent, smaller")), ERR_OK);
    }
    err_t rc = storage_apply_run(fixture->store, apply, e);
    if (rc == ERR_OK)
        /* the CAS of build_entry() fails if an entry was applied twice, or left out */
        CHECK_EQ(storage_apply_result(apply, slot, 0, NULL)->rc, ERR_OK);
    storage_apply_free(apply);
    buf_free(&data);
    return rc;
}

/* Fills a segment with unrelated records, so that older segments can be freed. */
static err_t fill_segment(struct fixture *fixture, struct err *e)
{
    static const uint8_t filler[STORAGE_LOCAL_MAX];
    uint64_t until = wal_segment(fixture->store->wal) + 1;
    err_t rc = ERR_OK;
    struct storage_records *records = storage_records_new(fixture->store);
    while (rc == ERR_OK && wal_segment(fixture->store->wal) < until) {
        storage_records_reset(records);
        CHECK_EQ(storage_records_local(records, STORAGE_LOCAL_HLC, bytes_from(filler, 4000)),
                 ERR_OK);
        rc = storage_sync(fixture->store, records, e);
    }
    storage_records_free(records);
    return rc;
}

/* Splits the parent, and writes entries of the child. `flushes`: the engine flushes after the split, and after each
 * entry of the child. `logged` gets the last synced index of the parent ([0]) and of the child ([1]). */
static err_t split_and_write(struct fixture *fixture, bool flushes, raft_index logged[2],
                             struct err *e)
{
    err_t rc = ERR_OK;
    for (raft_index i = 1; i <= SPLIT && rc == ERR_OK; i++) {
        rc = log_one(fixture, PARENT, i, e);
        if (rc == ERR_OK)
            logged[0] = i, rc = apply_one(fixture, PARENT, i, e);
    }
    if (rc == ERR_OK && flushes)
        rc = engine_mem.flush(fixture->store->engine, e);
    if (rc == ERR_OK) /* the child votes before it has an entry */
        rc = fixture_append(fixture, CHILD, (struct raft_hs){ .term = 1, .vote = 1 }, NULL, 0, e);
    for (raft_index i = 2; i <= LAST && rc == ERR_OK; i++) {
        rc = log_one(fixture, CHILD, i, e);
        if (rc == ERR_OK)
            logged[1] = i, rc = fill_segment(fixture, e);
        if (rc == ERR_OK)
            rc = apply_one(fixture, CHILD, i, e);
        if (rc == ERR_OK && flushes)
            rc = engine_mem.flush(fixture->store->engine, e);
        if (rc == ERR_OK)
            rc = storage_maintain(fixture->store, e);
        if (rc == ERR_OK)
            storage_release(fixture->store, CHILD, storage_durable_index(fixture->store, CHILD),
                            /* term */ 1);
        if (rc == ERR_OK)
            storage_release(fixture->store, PARENT, storage_durable_index(fixture->store, PARENT),
                            /* term */ 1);
    }
    return rc == ERR_OK ? storage_maintain(fixture->store, e) : rc;
}

/* Applies both logs as the region layer does: the parent first, which creates the child again if a
 * crash has undone the split. */
static void apply_rest_of_logs(struct fixture *fixture)
{
    struct err e = { 0 };
    static const uint64_t ids[] = { PARENT, CHILD };
    for (unsigned i = 0; i < 2; i++) {
        struct storage_region_state group = fixture_region_state(fixture, ids[i]);
        if (ids[i] == CHILD && group.applied == 0)
            continue; /* the parent's log does not have the split */
        for (raft_index at = group.applied + 1; at <= group.last; at++)
            CHECK_OK(apply_one(fixture, ids[i], at, &e), e);
    }
}

/* Checks the version of the key that the entries of `region` increment. Its namespace has the number of the region. */
static void expect_version(struct fixture *fixture, uint32_t region, uint64_t want)
{
    struct err e = { 0 };
    struct buf value = { 0 };
    uint64_t version = 0;
    CHECK_OK(storage_read(fixture->store, /* cas */ true, region, BYTES("n"), ENGINE_READ_DISK,
                          &version, &value, &e),
             e);
    CHECK_EQ(version, want);
    buf_free(&value);
}

/* Crashes the machine at its first disk operation, in the next run at the second, and so on. After each crash the
 * store must start with all synced entries of parent and child. */
TEST(a_region_from_a_split_survives_any_crash)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    /* how many starts found the child only in the engine, only in the log, in both, and with a shortened log */
    unsigned engine_alone = 0, log_alone = 0, both = 0, shortened = 0;
    for (unsigned flushes = 0; flushes < 2; flushes++)
        for (uint64_t n = 1;; n++) {
            struct fixture fixture = open_store(20);
            struct err e = { 0 };
            raft_index logged[2] = { 0, 0 };
            sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
            err_t rc = split_and_write(&fixture, flushes, logged, &e);
            bool stopped = sim_disk_stopped(fixture.disk);
            CHECK(stopped || rc == ERR_OK);
            fixture_crash(&fixture, kinds[n % 3]);
            fixture_reopen(&fixture);
            struct storage_region_state child = fixture_region_state(&fixture, CHILD);
            struct storage_region_state parent = fixture_region_state(&fixture, PARENT);
            CHECK(parent.last >= logged[0] && child.last >= logged[1]);
            /* the start has found the child */
            if (child.last > 0) {
                CHECK(child.base >= STORAGE_FIRST_INDEX && child.base_term == STORAGE_FIRST_TERM);
                CHECK(child.applied == 0 || child.applied >= STORAGE_FIRST_INDEX);
                engine_alone += child.last == STORAGE_FIRST_INDEX;
                log_alone += child.applied == 0;
                both += child.applied > 0 && child.last > STORAGE_FIRST_INDEX;
                shortened += child.base > STORAGE_FIRST_INDEX;
            }
            apply_rest_of_logs(&fixture);
            /* the split is in the log, so the child exists now */
            if (parent.last == SPLIT) {
                child = fixture_region_state(&fixture, CHILD);
                /* further entries are accepted */
                for (raft_index at = child.applied + 1; at <= LAST; at++) {
                    if (at > child.last)
                        CHECK_OK(log_one(&fixture, CHILD, at, &e), e);
                    CHECK_OK(apply_one(&fixture, CHILD, at, &e), e);
                }
                expect_version(&fixture, CHILD, LAST - 1);
                expect_version(&fixture, PARENT, SPLIT - 1);
            }
            fixture_free(&fixture);
            if (!stopped)
                break;
        }
    CHECK(engine_alone > 0 && log_alone > 5 && both > 5 && shortened > 5);
}

/* Region 1 is never created by a split. So if its log begins with entry 2, entry 1 is lost. */
TEST(the_first_region_never_comes_from_a_split)
{
    struct err e = { 0 };
    struct fixture fixture = open_store(21);
    struct raft_hs hs = { .term = 1, .vote = 1 };
    struct raft_ent ent = { .term = 1, .index = 2 };
    CHECK_OK(fixture_append(&fixture, STORE_REGION, hs, &ent, 1, &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "begins at index 2, but the engine needs it from 1 on");
    fixture_free(&fixture);
}

/* The engine has applied entry 2 of the child, but the log does not have this entry. */
TEST(a_region_from_a_split_with_a_lost_log_is_amnesia)
{
    struct err e = { 0 };
    struct fixture fixture = open_store(22);
    for (raft_index i = 1; i <= SPLIT; i++) {
        CHECK_OK(log_one(&fixture, PARENT, i, &e), e);
        CHECK_OK(apply_one(&fixture, PARENT, i, &e), e);
    }
    CHECK_OK(apply_one(&fixture, CHILD, 2, &e), e); /* not written to the log */
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_AMNESIA);
    CHECK_CONTAINS(e.msg, "the log of region 9 ends at index 0, but index 2 was applied");
    fixture_free(&fixture);
}

/* ---- Commands of the region layer ---- */

TEST(admin_commands_are_alone_in_their_entry)
{
    static const uint8_t body[COMMAND_ADMIN_MAX + 1] = { 1, 2, 3 };
    static const struct {
        enum command_kind kind;
        size_t len;
        bool admin;
    } rows[] = { { COMMAND_SPLIT, 1, true },
                 { COMMAND_MERGE, 3, true },
                 { COMMAND_FENCE, COMMAND_ADMIN_MAX, true },
                 { COMMAND_SPLIT, 0, false },
                 { COMMAND_SPLIT, COMMAND_ADMIN_MAX + 1, false },
                 { COMMAND_TSO, 9, false } };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        for (uint16_t count = 1; count <= 2; count++) {
            struct buf entry = { 0 };
            struct bytes got;
            enum command_kind kind;
            CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 1), ERR_OK);
            for (unsigned k = 0; k < count; k++)
                CHECK_EQ(storage_entry_add(&entry, rows[i].kind, bytes_from(body, rows[i].len)),
                         ERR_OK);
            storage_entry_end(&entry, count);
            CHECK_EQ(storage_entry_admin(buf_bytes(&entry), &kind, &got),
                     rows[i].admin && count == 1);
            if (rows[i].admin && count == 1) {
                CHECK_EQ(kind, rows[i].kind);
                CHECK_BYTES(got, bytes_from(body, rows[i].len));
                CHECK(got.data > entry.data && got.data < entry.data + entry.len);
            }
            /* a truncated entry is never administrative; from 64 bytes on, only some lengths are tried */
            for (size_t n = 0; n < entry.len; n += n < 64 ? 1 : 997)
                CHECK(!storage_entry_admin(bytes_from(entry.data, n), &kind, &got));
            buf_free(&entry);
        }
    struct command command;
    struct err e = { 0 };
    for (int kind = COMMAND_SPLIT; kind <= COMMAND_FENCE; kind++) { /* no client may send them */
        CHECK_EQ(command_decode((enum command_kind)kind, bytes_from(body, 3), &command, &e),
                 ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, "is not allowed in a request");
    }
}

/* An administrative entry changes no row, but advances the applied index. The same holds for an entry that is skipped
 * because of its epoch version. */
TEST(admin_commands_change_no_row)
{
    struct fixture fixture = open_store(23);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct buf entry = { 0 };
    static const struct storage_range all = { .end_unbounded = true };
    struct digest before, after;
    CHECK_OK(storage_digest_range(fixture.store, &all, &before, &e), e);
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 7), ERR_OK);
    CHECK_EQ(storage_entry_add(&entry, COMMAND_FENCE, BYTES("x")), ERR_OK);
    storage_entry_end(&entry, 1);
    for (raft_index index = 1; index <= 2; index++) {
        struct raft_ent ent = {
            .term = 1, .index = index, .len = (uint32_t)entry.len, .data = entry.data
        };
        const struct command *command;
        uint32_t slot;
        /* the region has the entry's epoch version at entry 1, and a later one at entry 2 */
        CHECK_EQ(storage_apply_entry(apply, 5, &ent, index == 1 ? 7 : 8, &slot), ERR_OK);
        CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
        CHECK_EQ(storage_apply_outcome(apply, slot), index == 1 ? ERR_OK : ERR_EPOCH_NOT_MATCH);
        if (index == 1) {
            CHECK_EQ(storage_apply_result(apply, slot, 0, &command)->rc, ERR_OK);
            CHECK_BYTES(command->value, BYTES("x"));
        }
        CHECK_EQ(fixture_region_state(&fixture, 5).applied, index);
        storage_apply_reset(apply);
    }
    CHECK_OK(storage_digest_range(fixture.store, &all, &after, &e), e);
    CHECK(digest_equal(&before, &after));
    storage_apply_free(apply);
    buf_free(&entry);
    fixture_free(&fixture);
}

/* An older replica of the child was removed from this store, and then the parent split. A crash may undo both in the
 * engine, which then has the older replica again. Applying the split again must reset the child to
 * STORAGE_FIRST_INDEX. */
TEST(a_split_replaces_an_older_replica_of_the_child)
{
    struct fixture fixture = open_store(21);
    struct err e = { 0 };
    struct storage_apply *older = storage_apply_new(fixture.store);
    CHECK_EQ(storage_apply_snapshot(older, CHILD, /* index */ 100, /* term */ 3, HLC), ERR_OK);
    CHECK_EQ(storage_apply_meta(older, CHILD, BYTES("older child")), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, older, &e), e);
    storage_apply_free(older);
    for (raft_index i = 1; i <= SPLIT; i++)
        CHECK_OK(apply_one(&fixture, PARENT, i, &e), e);
    CHECK_EQ(fixture_region_state(&fixture, CHILD).applied, STORAGE_FIRST_INDEX);
    CHECK_OK(apply_one(&fixture, CHILD, STORAGE_FIRST_INDEX + 1, &e), e);
    expect_version(&fixture, CHILD, 1);
    fixture_free(&fixture);
}

TEST_MAIN()
