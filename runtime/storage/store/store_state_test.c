/* Tests the functions of log.h and state.h: entries of many regions in one engine batch, epochs, the TSO window, checks
 * at a start, snapshots, removed peers. d01 is the number of a trap in docs/internals/traps.md. */
#include "testing/fixture.h"

#include "store_int.h"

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

struct proposal {
    struct buf data;
    struct raft_ent ent;
};

/* Builds an entry with one command, or an empty entry if `command` is NULL. `version`: the region's epoch version. */
static void proposal_build(struct proposal *p, raft_index index, uint64_t version,
                           const struct command *command)
{
    buf_clear(&p->data);
    if (command != NULL) {
        /* the stamp is 100 + index */
        CHECK_EQ(storage_entry_begin(&p->data, 100 + index, version), ERR_OK);
        fixture_add(&p->data, command);
        storage_entry_end(&p->data, 1);
    }
    p->ent = (struct raft_ent){
        .term = 1, .index = index, .len = (uint32_t)p->data.len, .data = p->data.data
    };
}

static struct command put_of(const char *key, const char *value)
{
    return (struct command){
        .kind = COMMAND_RAW_PUT, .namespace_id = 1, .key = BYTES(key), .value = BYTES(value)
    };
}

/* Returns the number of the last engine batch. */
static uint64_t last_engine_batch(struct fixture *fixture)
{
    struct err e = { 0 };
    uint64_t n = 0;
    CHECK_OK(engine_mem.last(fixture->store->engine, &n, &e), e);
    return n;
}

static void expect_meta(struct fixture *fixture, uint64_t region, const char *want)
{
    struct err e = { 0 };
    struct fixture_region_copy copy = { .group = { .region = region } };
    CHECK_OK(storage_each_region(fixture->store, fixture_copy_region, &copy, &e), e);
    CHECK_BYTES(buf_bytes(&copy.meta), BYTES(want));
    buf_free(&copy.meta);
}

/* ---- Batches ---- */

TEST(entries_of_many_regions_are_one_batch)
{
    struct fixture fixture = open_store(1);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct proposal proposals[8] = { 0 };
    struct command put = put_of("k", "1");
    uint32_t slot;
    raft_index next_index[3] = { 1, 1, 1 };
    /* entries of regions 256 to 258 are interleaved; each region's entries are in order; the entry in slot 3 is
     * empty */
    for (unsigned i = 0; i < 8; i++) {
        unsigned which = i * 5 % 3;
        proposal_build(&proposals[i], next_index[which]++, 1, i == 3 ? NULL : &put);
        CHECK_EQ(storage_apply_entry(apply, 256 + which, &proposals[i].ent, 1, &slot), ERR_OK);
        CHECK_EQ(slot, i);
    }
    CHECK_EQ(storage_apply_meta(apply, 256, BYTES("of 256")), ERR_OK);
    CHECK_EQ(storage_apply_meta(apply, 9, BYTES("a child")), ERR_OK);
    CHECK(storage_apply_bytes(apply) > 8 * STORAGE_COMMAND_HEADER);
    uint64_t before = last_engine_batch(&fixture);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_EQ(last_engine_batch(&fixture), before + 1);
    CHECK_EQ(storage_apply_commands(apply, 3), 0);
    CHECK_EQ(storage_apply_hlc(apply, 3), 0);
    CHECK_EQ(storage_apply_hlc(apply, 7), 100 + proposals[7].ent.index);
    for (unsigned which = 0; which < 3; which++) {
        struct layout_apply_state applied;
        progress_applied(fixture.store->progress, 256 + which, &applied);
        CHECK_EQ(applied.index, next_index[which] - 1);
        CHECK_EQ(applied.term, 1);
    }
    storage_apply_free(apply);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, 256), next_index[0] - 1);
    expect_meta(&fixture, 256, "of 256");
    expect_meta(&fixture, 9, "a child"); /* this region has only metadata */
    CHECK_EQ(fixture_region_state(&fixture, 9).applied, 0);
    for (unsigned i = 0; i < 8; i++)
        buf_free(&proposals[i].data);
    fixture_free(&fixture);
}

/* storage_apply_run() writes all entries as one engine batch, also those without commands. If no entry was added, it
 * writes no batch. */
TEST(runs_without_commands_are_one_batch_or_none)
{
    struct fixture fixture = open_store(2);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct raft_ent conf = { .term = 1, .len = 3, .type = RAFT_ENT_CONF, .data = "abc" };
    uint32_t slot;
    uint64_t before = last_engine_batch(&fixture);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_EQ(last_engine_batch(&fixture), before);
    storage_apply_reset(apply);
    for (uint64_t region = 1; region <= 50; region++) {
        conf.index = 1;
        CHECK_EQ(storage_apply_entry(apply, region, &conf, /* version */ 7, &slot), ERR_OK);
        struct raft_ent empty = { .term = 1, .index = 2 };
        CHECK_EQ(storage_apply_entry(apply, region, &empty, /* version */ 7, &slot), ERR_OK);
    }
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_EQ(last_engine_batch(&fixture), before + 1);
    for (uint32_t i = 0; i < 100; i++) {
        CHECK_EQ(storage_apply_outcome(apply, i), ERR_OK);
        CHECK_EQ(storage_apply_commands(apply, i), 0);
    }
    storage_apply_free(apply);
    fixture_free(&fixture);
}

/* ---- Epochs ---- */

/* An entry whose epoch version is not that of the region changes nothing, but counts as applied. */
TEST(d01_an_entry_with_another_epoch_version_is_skipped)
{
    struct fixture fixture = open_store(3);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct proposal proposals[4] = { 0 };
    struct command a = put_of("a", "1"), b = put_of("b", "2"), c = put_of("c", "3");
    struct buf got = { 0 };
    uint32_t slot;
    proposal_build(&proposals[0], 1, /* version */ 4, &a);
    /* proposed before the split that increased the version to 5 */
    proposal_build(&proposals[1], 2, /* version */ 4, &b);
    /* from a leader that has already applied another split */
    proposal_build(&proposals[2], 3, /* version */ 6, &b);
    proposal_build(&proposals[3], 4, /* version */ 5, &c);
    CHECK_EQ(storage_apply_entry(apply, 7, &proposals[0].ent, /* version */ 4, &slot), ERR_OK);
    CHECK_EQ(storage_apply_entry(apply, 7, &proposals[1].ent, /* version */ 5, &slot), ERR_OK);
    CHECK_EQ(storage_apply_entry(apply, 7, &proposals[2].ent, /* version */ 5, &slot), ERR_OK);
    CHECK_EQ(storage_apply_entry(apply, 7, &proposals[3].ent, /* version */ 5, &slot), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    static const err_t want[] = { ERR_OK, ERR_EPOCH_NOT_MATCH, ERR_EPOCH_NOT_MATCH, ERR_OK };
    for (uint32_t i = 0; i < 4; i++) {
        CHECK_EQ(storage_apply_outcome(apply, i), want[i]);
        CHECK_EQ(storage_apply_commands(apply, i), want[i] == ERR_OK);
        CHECK_EQ(storage_apply_hlc(apply, i), want[i] == ERR_OK ? 101 + i : 0);
    }
    fixture_expect(&fixture, "a", "1");
    fixture_expect(&fixture, "c", "3");
    CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES("b"), &got, &e), ERR_NOT_FOUND);
    CHECK_EQ(fixture_region_state(&fixture, 7).applied, 4);
    CHECK_EQ(fixture_region_state(&fixture, 7).applied_hlc, 104);
    CHECK_EQ(fixture.store->commands, 2);
    storage_apply_free(apply);
    for (unsigned i = 0; i < 4; i++)
        buf_free(&proposals[i].data);
    fixture_free(&fixture);
}

TEST(an_entry_that_cannot_be_decoded_stops_the_replica)
{
    static const struct {
        const char *hex;
        err_t rc;
    } rows[] = {
        /* an entry format of a later version */
        { "03000100000000000000000000000000000000000000000001", ERR_UPGRADE_REQUIRED },
        { "0200", ERR_CORRUPTION }, /* the header is cut off */
        /* no commands, but a byte after the header */
        { "020000000000000000000000000000000100000000000000ff", ERR_CORRUPTION },
        /* one command, which is missing */
        { "020001000000000000000000000000000100000000000000", ERR_CORRUPTION },
        /* a command whose body is invalid */
        { "0200010000000000000000000000000001000000000000000100000002000000ffff", ERR_CORRUPTION },
        /* a command of the unknown kind 99 */
        { "0200010000000000000000000000000001000000000000006300000000000000",
          ERR_UPGRADE_REQUIRED },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        for (unsigned probed = 0; probed < 2; probed++) {
            struct fixture fixture = open_store(4);
            struct err e = { 0 };
            struct storage_apply *apply = storage_apply_new(fixture.store);
            struct buf data = test_hex(rows[i].hex);
            struct raft_ent ent = {
                .term = 1, .index = 1, .len = (uint32_t)data.len, .data = data.data
            };
            uint32_t slot;
            CHECK_EQ(storage_apply_entry(apply, 7, &ent, 1, &slot), ERR_OK);
            /* storage_apply_is_cached() meets the error first, but must leave it to storage_apply_run() to report it */
            if (probed)
                CHECK(storage_apply_is_cached(apply));
            CHECK_EQ(storage_apply_run(fixture.store, apply, &e), rows[i].rc);
            CHECK_CONTAINS(e.msg, "entry 1 of region 7 cannot be applied");
            CHECK_EQ(storage_health(fixture.store, &e), rows[i].rc);
            storage_apply_free(apply);
            buf_free(&data);
            fixture_free(&fixture);
        }
}

/* ---- The TSO ---- */

/* The window is the upper bound for the timestamps of the timestamp oracle (TSO). A command that does not raise it gets
 * ERR_CONFLICT, with the current window as the result's version. */
TEST(a_tso_window_grows_and_is_granted_once)
{
    struct fixture fixture = open_store(5);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct proposal proposals[5] = { 0 };
    static const uint64_t windows[] = { 1000, 3000, 3000, 2000, 3001 };
    static const err_t want[] = { ERR_OK, ERR_OK, ERR_CONFLICT, ERR_CONFLICT, ERR_OK };
    uint32_t slot;
    CHECK_EQ(storage_tso_window(fixture.store), 0);
    for (unsigned i = 0; i < 5; i++) {
        struct command tso = { .kind = COMMAND_TSO, .window_end_ms = windows[i] };
        proposal_build(&proposals[i], i + 1, 1, &tso);
        if (i == 4) { /* the last entry is applied in a batch of its own */
            CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
            CHECK_EQ(storage_tso_window(fixture.store), 3000);
            for (unsigned k = 0; k < 4; k++) {
                CHECK_EQ(storage_apply_result(apply, k, 0, NULL)->rc, want[k]);
                CHECK_EQ(storage_apply_result(apply, k, 0, NULL)->version,
                         want[k] == ERR_OK ? windows[k] : 3000);
            }
            storage_apply_reset(apply);
        }
        CHECK_EQ(storage_apply_entry(apply, 1, &proposals[i].ent, 1, &slot), ERR_OK);
    }
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_EQ(storage_tso_window(fixture.store), 3001);
    storage_apply_free(apply);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);

    /* the window survives a crash; the start also needs the applied entries in the log */
    struct raft_hs hs = { .term = 1, .vote = 1 };
    struct raft_ent ents[5];
    for (unsigned i = 0; i < 5; i++)
        ents[i] = proposals[i].ent;
    CHECK_OK(fixture_append(&fixture, 1, hs, ents, 5, &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(storage_tso_window(fixture.store), 3001);
    for (unsigned i = 0; i < 5; i++)
        buf_free(&proposals[i].data);
    fixture_free(&fixture);
}

/* ---- Init with a region ---- */

/* Crashes the machine at the first disk operation of storage_init(), in the next run at the second, and so on. */
TEST(init_creates_the_first_region_or_no_store)
{
    unsigned stops = 0;
    for (uint64_t n = 1;; n++) {
        struct err e = { 0 };
        struct fixture fixture = fixture_new(n);
        struct storage_ident ident = { .store_id = 7, .incarnation = 0x1234 };
        struct storage_first first = { .region = 1, .meta = BYTES("peers, range, epoch") };
        fixture.replays = false;
        sim_disk_stop_at(fixture.disk, n);
        err_t rc = storage_init(fixture.env, &fixture.config, &ident, &first, &e);
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, n % 2 ? SIM_CRASH_SECTORS : SIM_CRASH_LOSE);
        rc = fixture_open(&fixture, &e);
        if (rc != ERR_OK) {
            CHECK_EQ(rc, ERR_NOT_FOUND);
            CHECK_OK(storage_init(fixture.env, &fixture.config, &ident, &first, &e), e);
            fixture_reopen(&fixture);
        }
        expect_meta(&fixture, 1, "peers, range, epoch");
        CHECK_EQ(fixture_region_state(&fixture, 1).applied, 0);
        fixture_free(&fixture);
        stops += stopped;
        if (!stopped)
            break;
    }
    CHECK(stops > 15);
}

/* ---- What a start checks ---- */

/* Writes entries 1 to `last` of a region to the log. Applies those up to `applied`, and flushes the engine. */
static void write_entries(struct fixture *fixture, uint64_t region, raft_index last,
                          raft_index applied)
{
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture->store);
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = last };
    for (raft_index i = 1; i <= last; i++) {
        struct proposal p = { 0 };
        struct command put = put_of("k", "v");
        uint32_t slot;
        proposal_build(&p, i, 1, &put);
        CHECK_OK(fixture_append(fixture, region, hs, &p.ent, 1, &e), e);
        if (i <= applied) {
            CHECK_EQ(storage_apply_entry(apply, region, &p.ent, 1, &slot), ERR_OK);
            CHECK_OK(storage_apply_run(fixture->store, apply, &e), e);
            storage_apply_reset(apply);
        }
        buf_free(&p.data);
    }
    CHECK_OK(engine_mem.flush(fixture->store->engine, &e), e);
    storage_apply_free(apply);
}

/* Region 5 is in log and engine, region 6 only in the log, and region 8 only in the engine. Then the engine gets an
 * applied index of region 6 that its log does not reach, as if the end of the log were lost. */
TEST(a_start_compares_log_and_engine_region_by_region)
{
    struct fixture fixture = open_store(6);
    struct err e = { 0 };
    write_entries(&fixture, 5, /* last */ 4, /* applied */ 2);
    write_entries(&fixture, 6, /* last */ 3, /* applied */ 0);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    CHECK_EQ(storage_apply_meta(apply, 8, BYTES("a child that nobody has written to")), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    storage_apply_free(apply);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture_region_state(&fixture, 5).applied, 2);
    CHECK_EQ(fixture_region_state(&fixture, 5).last, 4);
    /* the engine has nothing of region 6, and the start keeps its log */
    CHECK_EQ(fixture_region_state(&fixture, 6).applied, 0);
    CHECK_EQ(fixture_region_state(&fixture, 6).last, 3);
    CHECK_EQ(fixture_region_state(&fixture, 8).last, 0);
    CHECK_EQ(fixture_region_state(&fixture, 8).hs.term, 0);

    /* sets the applied index of region 6 above the end of its log */
    uint8_t key[9], row[25];
    struct engine_batch *batch = engine_mem.batch_new(fixture.store->engine);
    layout_raft_state_key(6, LAYOUT_APPLY_STATE, key);
    layout_apply_state(&(struct layout_apply_state){ .index = 4, .term = 1 }, row);
    engine_mem.put(batch, ENGINE_RAFT_STATE, bytes_from(key, 9), bytes_from(row, 25));
    CHECK_OK(engine_mem.write(fixture.store->engine, batch, last_engine_batch(&fixture) + 1, &e),
             e);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    engine_mem.batch_free(batch);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_AMNESIA);
    CHECK_CONTAINS(e.msg, "the log of region 6 ends at index 3, but index 4 was applied");
    fixture_free(&fixture);
}

/* Writes a batch directly to the log, without the checks of the store. */
static void write_log(struct fixture *fixture, void (*build)(struct wal_batch *batch))
{
    struct err e = { 0 };
    struct wal_batch batch = { 0 };
    uint64_t number;
    wal_batch_reset(&batch);
    build(&batch);
    CHECK_OK(wal_write(fixture->store->wal, &batch, &number, &e), e);
    wal_batch_free(&batch);
}

/* Batches for write_log(). Before them, region 5 has the entries 1 to 4, of which 2 are applied; region 77 has none. */
static const struct raft_hs some_hs = { 1, 1, 1 };

static void write_log_with_gap(struct wal_batch *batch)
{
    struct raft_ent ent = { .term = 1 };
    wal_batch_append(batch, 5, some_hs, /* first */ 6, &ent, 1);
}
static void write_log_without_beginning(struct wal_batch *batch)
{
    struct raft_ent ent = { .term = 1 };
    wal_batch_append(batch, 77, some_hs, /* first */ 6, &ent, 1);
}
static void write_log_with_late_beginning(struct wal_batch *batch)
{
    write_log_without_beginning(batch);
    wal_batch_compact(batch, 77, /* index */ 5, /* term */ 1);
}

static void write_entry_of_older_term(struct wal_batch *batch)
{
    struct raft_ent ents[2] = { { .term = 2 }, { .term = 1 } };
    wal_batch_append(batch, 5, some_hs, /* first */ 5, ents, 2);
}

/* Replaces entry 2, which was already applied. */
static void write_another_applied_entry(struct wal_batch *batch)
{
    struct raft_ent ent = { .term = 2 };
    wal_batch_append(batch, 5, some_hs, /* first */ 2, &ent, 1);
}

/* The first record has entry 6, and entries 1 to 5 are missing. But the last record has entry 1, which replaces all
 * later entries, so nothing is missing in the end. */
static void write_gap_and_replace_it(struct wal_batch *batch)
{
    struct raft_ent ent = { .term = 1 };
    write_log_without_beginning(batch);
    wal_batch_append(batch, 77, some_hs, /* first */ 4, &ent, 1);
    wal_batch_append(batch, 77, some_hs, /* first */ 1, &ent, 1);
}

TEST(gaps_in_the_log_are_reported_with_segment_and_offset)
{
    static const struct {
        void (*build)(struct wal_batch *batch);
        err_t rc;
        const char *text;
    } rows[] = {
        { write_log_with_gap, ERR_DATA_LOSS,
          "entries of region 5 are missing in the log: it has 1 to 4, and goes on with 6 in "
          "segment 0000000000000001, offset 20480" },
        { write_log_without_beginning, ERR_DATA_LOSS,
          "entries 1 to 5 of region 77 are missing before segment 0000000000000001, offset 20480" },
        { write_log_with_late_beginning, ERR_DATA_LOSS,
          "the log of region 77 begins at index 6, but the engine needs it from 1 on: replace" },
        { write_entry_of_older_term, ERR_DATA_LOSS,
          "the log entries of region 5 from index 5 have decreasing terms: segment "
          "0000000000000001, offset 20480" },
        { write_another_applied_entry, ERR_DATA_LOSS,
          "the log of region 5 has another entry at index 2 than" },
        { write_gap_and_replace_it, ERR_OK, NULL },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct fixture fixture = open_store(7);
        struct err e = { 0 };
        write_entries(&fixture, 5, /* last */ 4, /* applied */ 2);
        write_log(&fixture, rows[i].build);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        CHECK_EQ(fixture_open(&fixture, &e), rows[i].rc);
        if (rows[i].text != NULL)
            CHECK_CONTAINS(e.msg, rows[i].text);
        else
            CHECK(fixture_region_state(&fixture, 77).last == 1 &&
                  fixture_region_state(&fixture, 77).nruns == 1);
        fixture_free(&fixture);
    }
}

/* ---- Snapshots and removed peers ---- */

/* What a start finds of a region's snapshot, removed peer and log. */
struct log_state {
    uint64_t region;
    raft_index snap_index; /* index of the snapshot that is being installed; 0: none */
    uint64_t removed_peer; /* id of the removed peer; 0: none */
    raft_index base, last;
};

/* Copies the state of the region to `user`, a struct log_state. Also checks the other fields of the records that
 * sync_snapshot() and sync_peer_removed() write. */
static err_t copy_log_state(void *user, const struct storage_region_state *group, struct err *e)
{
    (void)e;
    struct log_state *state = user;
    if (group->region != state->region)
        return ERR_OK;
    state->base = group->base;
    state->last = group->last;
    state->snap_index = group->snap != NULL ? group->snap->index : 0;
    if (group->snap != NULL) {
        CHECK_EQ(group->snap->term, 3);
        CHECK_BYTES(group->snap->conf, BYTES("who"));
        CHECK_BYTES(group->snap->files, BYTES("which files"));
    }
    state->removed_peer = group->removed_peer != NULL ? group->removed_peer->peer : 0;
    if (group->removed_peer != NULL)
        CHECK(group->removed_peer->conf_ver == 5 && group->removed_peer->version == 6);
    return ERR_OK;
}

static struct log_state log_state_of(struct fixture *fixture, uint64_t region)
{
    struct err e = { 0 };
    struct log_state state = { .region = region };
    CHECK_OK(storage_each_region(fixture->store, copy_log_state, &state, &e), e);
    return state;
}

static err_t sync_snapshot(struct fixture *fixture, uint64_t region, raft_index index,
                           struct err *e)
{
    struct storage_records *records = storage_records_new(fixture->store);
    CHECK_EQ(storage_records_snapshot(records, region, index, /* term */ 3, /* keeps_log */ false,
                                      BYTES("who"), BYTES("which files")),
             ERR_OK);
    err_t rc = storage_sync(fixture->store, records, e);
    storage_records_free(records);
    return rc;
}

static err_t sync_peer_removed(struct fixture *fixture, uint64_t region, uint64_t peer,
                               struct err *e)
{
    struct storage_records *records = storage_records_new(fixture->store);
    CHECK_EQ(storage_records_peer_removed(records, region, peer, /* conf_ver */ 5, /* version */ 6),
             ERR_OK);
    err_t rc = storage_sync(fixture->store, records, e);
    storage_records_free(records);
    return rc;
}

static err_t sync_compact(struct fixture *fixture, uint64_t region, raft_index index, struct err *e)
{
    struct storage_records *records = storage_records_new(fixture->store);
    CHECK_EQ(storage_records_compact(records, region, index, /* term */ 3), ERR_OK);
    err_t rc = storage_sync(fixture->store, records, e);
    storage_records_free(records);
    return rc;
}

/* A peer of the region was removed. The next peer began with a snapshot, and has lost the end of its log. A start must
 * detect that. It may skip the comparison of log and engine only while the engine may have rows of the removed peer. */
TEST(a_lost_end_is_amnesia_although_an_older_peer_was_removed)
{
    struct fixture fixture = open_store(32);
    struct err e = { 0 };
    struct raft_ent ent = { .term = 3, .index = 11 };
    CHECK_OK(sync_peer_removed(&fixture, 7, /* peer */ 1, &e), e);
    CHECK_OK(sync_snapshot(&fixture, 7, /* index */ 10, &e), e);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    /* the engine has applied more entries than the log has */
    CHECK_EQ(storage_apply_snapshot(apply, 7, /* index */ 12, /* term */ 3, /* hlc */ 1), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    storage_apply_free(apply);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_OK(sync_compact(&fixture, 7, 10, &e), e);
    CHECK_OK(fixture_append(&fixture, 7, (struct raft_hs){ 3, 2, 10 }, &ent, 1, &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    CHECK_EQ(fixture_open(&fixture, &e), ERR_AMNESIA);
    CHECK_CONTAINS(e.msg, "the log of region 7 ends at index 11, but index 12 was applied");
    fixture_free(&fixture);
}

enum maintenance { UNMAINTAINED, MAINTAINED };

/* Writes LOCAL records until there are `more` new segments. With MAINTAINED, also frees old segments. */
static err_t fill_segments(struct fixture *fixture, unsigned more, enum maintenance maintenance,
                           struct err *e)
{
    static const uint8_t filler[STORAGE_LOCAL_MAX];
    uint64_t until = wal_segment(fixture->store->wal) + more;
    err_t rc = ERR_OK;
    struct storage_records *records = storage_records_new(fixture->store);
    while (rc == ERR_OK && wal_segment(fixture->store->wal) < until) {
        storage_records_reset(records);
        CHECK_EQ(storage_records_local(records, STORAGE_LOCAL_HLC, bytes_from(filler, 4000)),
                 ERR_OK);
        rc = storage_sync(fixture->store, records, e);
        if (rc == ERR_OK && maintenance == MAINTAINED)
            rc = storage_maintain(fixture->store, e);
    }
    storage_records_free(records);
    return rc;
}

/* The steps of install(). The test crashes at every disk operation, so each step gets interrupted. */
enum install_step {
    WRITES_SNAPSHOT,  /* writes a SNAPSHOT record, which empties the region's log */
    FREES_SEGMENTS,   /* copies this record, and frees its segment; then appends an entry */
    REPEATS_SNAPSHOT, /* copies it again, now after the entry; then the engine gets the rows */
    WRITES_COMPACT,   /* writes a COMPACT record, which ends the installation */
    IS_DONE,          /* frees old segments after the installation */
    INSTALL_STEPS
};

/* Installs a snapshot. `*step`: the last step that was begun. */
static err_t install(struct fixture *fixture, enum install_step *step, struct err *e)
{
    struct raft_hs hs = { .term = 3, .vote = 2, .commit = 101 };
    struct raft_ent ent = { .term = 3, .index = 101 };
    struct storage_apply *apply = storage_apply_new(fixture->store);
    *step = WRITES_SNAPSHOT;
    err_t rc = sync_snapshot(fixture, 5, /* index */ 100, e);
    if (rc == ERR_OK)
        *step = FREES_SEGMENTS, rc = fill_segments(fixture, 4, MAINTAINED, e);
    if (rc == ERR_OK)
        rc = fill_segments(fixture, 1, UNMAINTAINED, e);
    if (rc == ERR_OK)
        rc = fixture_append(fixture, 5, hs, &ent, 1, e);
    if (rc == ERR_OK)
        *step = REPEATS_SNAPSHOT, rc = storage_maintain(fixture->store, e);
    if (rc == ERR_OK) {
        CHECK_EQ(storage_apply_snapshot(apply, 5, /* index */ 100, /* term */ 3, /* hlc */ 7),
                 ERR_OK);
        CHECK_EQ(storage_apply_meta(apply, 5, BYTES("new")), ERR_OK);
        rc = storage_apply_run(fixture->store, apply, e);
    }
    if (rc == ERR_OK)
        rc = engine_mem.flush(fixture->store->engine, e);
    if (rc == ERR_OK)
        rc = storage_maintain(fixture->store, e);
    if (rc == ERR_OK) {
        *step = WRITES_COMPACT;
        CHECK_EQ(storage_durable_index(fixture->store, 5), 100);
        rc = sync_compact(fixture, 5, 100, e);
    }
    if (rc == ERR_OK)
        *step = IS_DONE, rc = fill_segments(fixture, 2, MAINTAINED, e);
    storage_apply_free(apply);
    return rc;
}

TEST(a_snapshot_is_pending_until_its_compact_record)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    unsigned seen[INSTALL_STEPS] = { 0 };
    for (uint64_t n = 1;; n++) {
        struct fixture fixture = open_store(8);
        struct err e = { 0 };
        enum install_step step;
        write_entries(&fixture, 5, /* last */ 4, /* applied */ 2);
        write_entries(&fixture, 6, /* last */ 2, /* applied */ 2);
        CHECK_OK(storage_maintain(fixture.store, &e), e);
        /* so that region 6 does not keep the oldest segment */
        storage_release(fixture.store, 6, storage_durable_index(fixture.store, 6), /* term */ 1);
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
        err_t rc = install(&fixture, &step, &e);
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, kinds[n % 3]);
        fixture_reopen(&fixture);
        struct log_state found = log_state_of(&fixture, 5);
        seen[step]++;
        /* the old log is left only if the SNAPSHOT record has not reached the disk */
        if (step == WRITES_SNAPSHOT && found.snap_index == 0)
            CHECK(found.base == 0 && found.last == 4);
        else if (step <= FREES_SEGMENTS)
            CHECK(found.snap_index == 100 && found.base == 100 &&
                  (found.last == 100 || found.last == 101));
        else
            CHECK(found.base == 100 && found.last == 101); /* the entry after the snapshot stays */
        if (step == FREES_SEGMENTS || step == REPEATS_SNAPSHOT)
            CHECK_EQ(found.snap_index, 100);
        if (step == IS_DONE)
            CHECK_EQ(found.snap_index, 0);
        if (step >= WRITES_COMPACT)
            expect_meta(&fixture, 5, "new");
        CHECK_EQ(log_state_of(&fixture, 6).last, 2);
        fixture_free(&fixture);
        if (!stopped)
            break;
    }
    for (unsigned i = 0; i < INSTALL_STEPS; i++)
        CHECK(seen[i] > 0);
}

/* An installation also ends with a COMPACT above the snapshot's index. The store writes one when it frees the segment
 * with the first entries after the snapshot. */
TEST(a_later_compact_record_also_ends_a_snapshot)
{
    struct fixture fixture = open_store(9);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct raft_hs hs = { .term = 3, .vote = 2 };
    struct raft_ent ent = { .term = 3, .index = 101 };
    uint32_t slot;
    CHECK_OK(sync_snapshot(&fixture, 5, /* index */ 100, &e), e);
    CHECK_OK(fixture_append(&fixture, 5, hs, &ent, 1, &e), e);
    CHECK_EQ(storage_apply_snapshot(apply, 5, /* index */ 100, /* term */ 3, /* hlc */ 7), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    storage_apply_reset(apply);
    CHECK_EQ(storage_apply_entry(apply, 5, &ent, 1, &slot), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    CHECK_OK(storage_maintain(fixture.store, &e), e);
    CHECK_EQ(storage_durable_index(fixture.store, 5), 101);
    storage_release(fixture.store, 5, /* index */ 101, /* term */ 3);
    CHECK_OK(fill_segments(&fixture, 3, MAINTAINED, &e), e);
    CHECK(wal_oldest(fixture.store->wal) > 1);
    storage_apply_free(apply);
    /* before and after a crash */
    for (unsigned crashed = 0; crashed < 2; crashed++) {
        struct log_state found = log_state_of(&fixture, 5);
        CHECK(found.snap_index == 0 && found.base == 101 && found.last == 101);
        CHECK_EQ(fixture_region_state(&fixture, 5).base_term, 3);
        CHECK_EQ(fixture_region_state(&fixture, 5).hs.vote, 2);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
    }
    fixture_free(&fixture);
}

/* The PEER_REMOVED record is kept when its segment is freed, and when the region gets a new peer. The record affects
 * neither the log of the new peer nor other regions. */
TEST(a_removed_peer_stays_recorded_and_affects_no_other_region)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    static const uint64_t others[] = { 1, 257, (uint64_t)1 << 63 };
    unsigned removals_found = 0;
    for (uint64_t n = 1;; n++) {
        struct fixture fixture = open_store(10);
        struct err e = { 0 };
        struct raft_hs hs = { .term = 9, .vote = 8 };
        write_entries(&fixture, 256, /* last */ 4, /* applied */ 2);
        for (unsigned i = 0; i < 3; i++)
            write_entries(&fixture, others[i], /* last */ 3, /* applied */ 3);
        CHECK_OK(storage_maintain(fixture.store, &e), e);
        for (unsigned i = 0; i < 3; i++)
            storage_release(fixture.store, others[i], /* index */ 3, /* term */ 1);
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
        bool recorded = false, voted = false;
        err_t rc = sync_peer_removed(&fixture, 256, /* peer */ 33, &e);
        if (rc == ERR_OK)
            recorded = true, rc = fill_segments(&fixture, 2, MAINTAINED, &e);
        if (rc == ERR_OK)
            rc = fill_segments(&fixture, 1, UNMAINTAINED, &e);
        if (rc == ERR_OK)
            /* the first vote of the region's new peer */
            rc = fixture_append(&fixture, 256, hs, NULL, 0, &e);
        if (rc == ERR_OK)
            /* the record of the removed peer is written again, now after the vote */
            voted = true, rc = storage_maintain(fixture.store, &e);
        if (rc == ERR_OK)
            rc = fill_segments(&fixture, 3, MAINTAINED, &e);
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, kinds[n % 3]);
        fixture_reopen(&fixture);
        struct log_state found = log_state_of(&fixture, 256);
        CHECK(found.removed_peer == 33 || (!recorded && found.removed_peer == 0));
        CHECK_EQ(found.last, found.removed_peer == 0 ? 4 : 0);
        removals_found += found.removed_peer != 0;
        if (voted)
            CHECK(fixture_region_state(&fixture, 256).hs.term == 9 &&
                  fixture_region_state(&fixture, 256).hs.vote == 8);
        for (unsigned i = 0; i < 3; i++) {
            struct storage_region_state group = fixture_region_state(&fixture, others[i]);
            CHECK(group.last == 3 && group.applied == 3 && group.hs.term == 1);
        }
        fixture_free(&fixture);
        if (!stopped)
            break;
    }
    CHECK(removals_found > 50);
}

/* Empty metadata deletes the metadata and the apply state of a region. Regions with similar ids keep theirs. */
TEST(a_removed_region_is_deleted_from_the_engine)
{
    struct fixture fixture = open_store(11);
    struct err e = { 0 };
    static const uint64_t ids[] = { 1, 255, 256, 257, (uint64_t)1 << 63, UINT64_MAX };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    for (unsigned i = 0; i < 6; i++) {
        write_entries(&fixture, ids[i], /* last */ 2, /* applied */ 2);
        CHECK_EQ(storage_apply_meta(apply, ids[i], BYTES("meta")), ERR_OK);
    }
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    storage_apply_reset(apply);
    CHECK_EQ(storage_apply_meta(apply, 256, (struct bytes){ 0 }), ERR_OK);
    CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
    storage_apply_free(apply);
    CHECK_OK(sync_peer_removed(&fixture, 256, /* peer */ 3, &e), e);
    CHECK_OK(engine_mem.flush(fixture.store->engine, &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    for (unsigned i = 0; i < 6; i++) {
        bool removed = ids[i] == 256;
        CHECK_EQ(fixture_region_state(&fixture, ids[i]).applied, removed ? 0 : 2);
        CHECK_EQ(fixture_region_state(&fixture, ids[i]).last, removed ? 0 : 2);
        expect_meta(&fixture, ids[i], removed ? "" : "meta");
    }
    fixture_free(&fixture);
}

TEST(stamp_of_a_snapshot_stays_until_its_region_is_removed)
{
    struct fixture fixture = open_store(1);
    struct err e = { 0 };
    const char *metas[] = { "first", "changed", /* removed */ "", "created again" };
    for (unsigned i = 0; i < 4; i++) {
        struct storage_apply *apply = storage_apply_new(fixture.store);
        if (i == 0)
            CHECK_EQ(storage_apply_snapshot_hlc(apply, 9, 12345), ERR_OK);
        CHECK_EQ(storage_apply_meta(apply, 9, BYTES(metas[i])), ERR_OK);
        CHECK_OK(storage_apply_run(fixture.store, apply, &e), e);
        storage_apply_free(apply);
        CHECK_EQ(fixture_region_state(&fixture, 9).snapshot_hlc, i < 2 ? 12345 : 0);
    }
    fixture_free(&fixture);
}

TEST_MAIN()
