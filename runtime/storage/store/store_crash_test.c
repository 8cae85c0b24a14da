/* Crashes a store at every disk operation, also during init and recovery; other tests damage its log.
 *
 * A run has random commands on a few keys: raw puts and deletes, CAS and CAS deletes. A model has all acknowledged
 * writes. After a crash the store must have exactly these, with or without the command that was running. */
#include "testing/fixture.h"

#include "base/prng.h"
#include "store_int.h"

enum { RAW_KEYS = 6, CAS_KEYS = 4, OPS = 150 };

struct model {
    char raw[RAW_KEYS][32]; /* "": absent */
    struct {
        uint64_t version;
        bool live;
        char value[32];
    } cas[CAS_KEYS];
};

struct run {
    struct fixture fixture;
    struct prng prng;
    /* `acknowledged`: all acknowledged writes; `with_running`: also the command that was running at the crash */
    struct model acknowledged, with_running;
    uint64_t done; /* number of acknowledged commands */
};

static struct bytes key_of(char *out, char kind, uint64_t i)
{
    snprintf(out, 32, "%c%d", kind, (int)i);
    return BYTES(out);
}

/* Runs one random command on the store, and on the model run->with_running. Returns the store's error. */
static err_t random_command(struct run *run, struct err *e)
{
    struct model *to = &run->with_running;
    char name[32], value[32];
    uint64_t choice = prng_below(&run->prng, 10), number = run->done;
    snprintf(value, sizeof value, "v%d", (int)number);
    struct storage *store = run->fixture.store;
    struct storage_result result = { 0 };
    *to = run->acknowledged;
    /* of 10 commands, 4 are raw puts, 1 a raw delete, 4 are CAS, and 1 deletes a versioned key if it has a value */
    if (choice < 4) {
        uint64_t i = prng_below(&run->prng, RAW_KEYS);
        memcpy(to->raw[i], value, sizeof value);
        return storage_put_raw(store, 1, key_of(name, 'r', i), BYTES(value), e);
    }
    if (choice < 5) {
        uint64_t i = prng_below(&run->prng, RAW_KEYS);
        to->raw[i][0] = '\0';
        return storage_delete_raw(store, 1, key_of(name, 'r', i), e);
    }
    uint64_t i = prng_below(&run->prng, CAS_KEYS);
    uint64_t version = to->cas[i].version;
    to->cas[i].version++;
    if (choice < 9 || !to->cas[i].live) {
        uint64_t expected = to->cas[i].live ? version : 0;
        to->cas[i].live = true;
        memcpy(to->cas[i].value, value, sizeof value);
        return storage_cas(store, 1, key_of(name, 'c', i), expected, BYTES(value),
                           /* want_current */ false, &result, e);
    }
    to->cas[i].live = false;
    return storage_delete_cas(store, 1, key_of(name, 'c', i), /* conditional */ true, version,
                              &result, e);
}

static void read_model(struct storage *store, struct model *ret)
{
    struct err e = { 0 };
    char name[32];
    memset(ret, 0, sizeof *ret);
    for (unsigned i = 0; i < RAW_KEYS; i++) {
        struct buf value = { 0 };
        err_t rc = storage_get_raw(store, 1, key_of(name, 'r', i), &value, &e);
        CHECK(rc == ERR_OK || rc == ERR_NOT_FOUND);
        CHECK(value.len < 32);
        if (rc == ERR_OK)
            memcpy(ret->raw[i], value.data, value.len);
        buf_free(&value);
    }
    for (unsigned i = 0; i < CAS_KEYS; i++) {
        struct buf value = { 0 };
        uint64_t version = 0;
        err_t rc = storage_get_cas(store, 1, key_of(name, 'c', i), &version, &value, &e);
        CHECK(rc == ERR_OK || rc == ERR_NOT_FOUND);
        ret->cas[i].version = version;
        ret->cas[i].live = rc == ERR_OK;
        if (rc == ERR_OK)
            memcpy(ret->cas[i].value, value.data, value.len);
        buf_free(&value);
    }
}

static bool same_model(const struct model *a, const struct model *b)
{
    for (unsigned i = 0; i < RAW_KEYS; i++)
        if (strcmp(a->raw[i], b->raw[i]) != 0)
            return false;
    for (unsigned i = 0; i < CAS_KEYS; i++)
        if (a->cas[i].version != b->cas[i].version || a->cas[i].live != b->cas[i].live ||
            (a->cas[i].live && strcmp(a->cas[i].value, b->cas[i].value) != 0))
            return false;
    return true;
}

/* Checks that the store has exactly the acknowledged writes, with or without the command that was running at the crash.
 * Then the model continues with what the store has. `when` and `at` are for the error text. */
static void check_model(struct run *run, const char *when, uint64_t at)
{
    struct model have;
    read_model(run->fixture.store, &have);
    if (!same_model(&have, &run->acknowledged) && !same_model(&have, &run->with_running))
        fail_msg(
            "%s, effect %d: the store holds neither what was acknowledged nor one command more",
            when, (int)at);
    run->acknowledged = run->with_running = have;
}

static struct run run_new(uint64_t seed)
{
    struct run run = { .fixture = fixture_ready(seed) };
    prng_seed(&run.prng, seed);
    return run;
}

/* Runs `ops` random commands, with the periodic maintenance in between. Stops at the first error. */
static err_t random_commands(struct run *run, unsigned ops)
{
    struct err e = { 0 };
    for (unsigned i = 0; i < ops; i++) {
        err_t rc = random_command(run, &e);
        if (rc == ERR_OK && i % 8 == 7)
            rc = solo_maintain(run->fixture.store, &e);
        if (rc == ERR_OK && i % 16 == 15)
            rc = storage_preallocate(run->fixture.store, &e);
        if (rc != ERR_OK)
            return rc;
        run->acknowledged = run->with_running;
        run->done++;
    }
    return ERR_OK;
}

/* Returns the kind of the `n`th crash, round-robin with a period of 7. */
static enum sim_crash crash_kind(uint64_t n)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL,   SIM_CRASH_SECTORS, SIM_CRASH_LOSE,
                                            SIM_CRASH_PREFIX, SIM_CRASH_KEEP,    SIM_CRASH_SECTORS,
                                            SIM_CRASH_PREFIX };
    return kinds[n % (sizeof kinds / sizeof kinds[0])];
}

/* Lets the next start succeed even if there is a file PANIC. When the simulated machine stops, the store sees a failed
 * write, and tries to create that file. */
static void accept_panic_mark(struct run *run)
{
    run->fixture.config.accept_panic = true;
}

/* Repeats the same run, and crashes it before its first disk operation, before its second one, and so on to the last.
 * `kill`: only the process dies, each time; otherwise all kinds of crash occur in turn. */
static void crash_everywhere(bool kill)
{
    uint64_t replayed = 0, segments = 0, crashes = 0;
    for (uint64_t n = 1;; n++) {
        struct run run = run_new(42);
        accept_panic_mark(&run);
        uint64_t base = sim_disk_effects(run.fixture.disk);
        sim_disk_stop_at(run.fixture.disk, base + n);
        err_t rc = random_commands(&run, OPS);
        if (!sim_disk_stopped(run.fixture.disk)) { /* `n` is past the last disk operation */
            CHECK_EQ(rc, ERR_OK);
            CHECK(crashes > OPS * 2);
            CHECK(segments > 1);
            CHECK(replayed > 0);
            fixture_free(&run.fixture);
            break;
        }
        CHECK(rc != ERR_OK);
        fixture_crash(&run.fixture, kill ? SIM_CRASH_KILL : crash_kind(n));
        fixture_reopen(&run.fixture);
        check_model(&run, "after a crash", n);
        replayed += run.fixture.replayed;
        if (wal_segment(run.fixture.store->wal) > segments)
            segments = wal_segment(run.fixture.store->wal);
        crashes++;
        /* More commands, then a power cut. After a kill, the log may end with data that was never synced, and the new
         * commands are appended after it. The power cut must lose neither that data nor the new commands. */
        CHECK_EQ(random_commands(&run, kill ? 40 : 3), ERR_OK);
        fixture_crash(&run.fixture, SIM_CRASH_LOSE);
        fixture_reopen(&run.fixture);
        check_model(&run, "after going on", n);
        fixture_free(&run.fixture);
    }
}

TEST(power_cut_at_every_effect_of_a_run)
{
    crash_everywhere(/* kill */ false);
}

TEST(kill_at_every_effect_of_a_run)
{
    crash_everywhere(/* kill */ true);
}

/* The first crash is always at the same disk operation. The second one interrupts the recovery, each time at a later
 * operation. */
TEST(crash_at_every_effect_of_recovery)
{
    unsigned stops = 0;
    for (uint64_t n = 1;; n++) {
        struct run run = run_new(7);
        accept_panic_mark(&run);
        uint64_t base = sim_disk_effects(run.fixture.disk);
        sim_disk_stop_at(run.fixture.disk, base + 301);
        CHECK(random_commands(&run, OPS) != ERR_OK);
        fixture_crash(&run.fixture, crash_kind(n));
        base = sim_disk_effects(run.fixture.disk);
        sim_disk_stop_at(run.fixture.disk, base + n);
        struct err e = { 0 };
        err_t rc = fixture_open(&run.fixture, &e);
        bool stopped = sim_disk_stopped(run.fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        sim_disk_stop_at(run.fixture.disk, 0); /* cancels the stop */
        fixture_crash(&run.fixture, crash_kind(n / 7));
        fixture_reopen(&run.fixture);
        check_model(&run, "after a crash in recovery", n);
        fixture_free(&run.fixture);
        if (!stopped)
            break;
        stops++;
    }
    CHECK(stops > 5);
}

TEST(crash_at_every_effect_of_init_leaves_no_incomplete_store)
{
    /* the number of disk operations of one init; an upper bound until an init finishes without a crash */
    uint64_t effects = 1000;
    /* the machine stops at disk operation `n`, in seven runs for each `n`, so that all kinds of crash occur */
    for (uint64_t i = 0, n; (n = i / 7 + 1) <= effects; i++) {
        uint64_t kind = i % 7;
        struct err e = { 0 };
        struct fixture fixture = fixture_new(n);
        sim_disk_stop_at(fixture.disk, n);
        err_t rc = fixture_init(&fixture, &e);
        bool stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, stopped ? crash_kind(kind + n) : SIM_CRASH_LOSE);
        rc = fixture_open(&fixture, &e);
        if (rc == ERR_OK) { /* a store that one start has found must not disappear later */
            fixture_crash(&fixture, SIM_CRASH_LOSE);
            fixture_reopen(&fixture);
        } else { /* the directory is not a store yet, so init must succeed */
            CHECK_EQ(rc, ERR_NOT_FOUND);
            CHECK(stopped);
            CHECK_OK(fixture_init(&fixture, &e), e);
            fixture_reopen(&fixture);
        }
        CHECK_EQ(env_stat(fixture.env, "/store/INIT", &(bool){ 0 }, &(uint64_t){ 0 }, NULL),
                 ERR_NOT_FOUND);
        fixture_put(&fixture, "k", "v");
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
        fixture_expect(&fixture, "k", "v");
        fixture_free(&fixture);
        if (!stopped)
            effects = n;
    }
    CHECK(effects > 10 && effects < 1000);
}

/* A crash during init must leave either no store, or a store with the file STORES. A store without this file would be
 * stuck: it could not find the cluster that it is to join, and a second init would refuse the directory. */
TEST(crash_at_every_effect_of_init_leaves_no_store_without_its_list_of_stores)
{
    static const struct storage_first first = { .stores = { (const uint8_t *)"1 2 3", 5 } };
    struct storage_ident ident = { .store_id = 7, .incarnation = 0x1234 };
    bool stopped = true;
    for (uint64_t n = 1; stopped; n++) {
        struct err e = { 0 };
        struct buf stores = { 0 };
        struct fixture fixture = fixture_new(n);
        sim_disk_stop_at(fixture.disk, n);
        err_t rc = storage_init(fixture.env, &fixture.config, &ident, &first, &e);
        stopped = sim_disk_stopped(fixture.disk);
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, stopped ? crash_kind(n) : SIM_CRASH_LOSE);
        rc = storage_init(fixture.env, &fixture.config, &ident, &first, &e);
        CHECK(rc == ERR_OK || rc == ERR_ALREADY_EXISTS);
        CHECK_OK(env_read_file(fixture.env, "/store/STORES", 100, &stores, &e), e);
        CHECK_BYTES(buf_bytes(&stores), first.stores);
        buf_free(&stores);
        fixture_reopen(&fixture);
        fixture_free(&fixture);
    }
}

/* The engine loses its newest batches, from none to 40. The log restores them, and every command is applied once. */
TEST(engine_loses_any_suffix)
{
    for (uint64_t lost = 0; lost <= 40; lost++) {
        struct run run = run_new(3);
        struct storage *store = run.fixture.store;
        struct err e = { 0 };
        engine_mem_hold(store->engine, true);
        CHECK_EQ(random_commands(&run, 40), ERR_OK);
        uint64_t last = 0;
        CHECK_OK(engine_mem.last(store->engine, &last, &e), e);
        CHECK(last >= 40);
        /* engine_mem_crash() frees the engine, so first close the parts of the store that use it */
        apply_close(store->apply);
        store->apply = NULL;
        progress_close(store->progress);
        store->progress = NULL;
        CHECK_OK(engine_mem_crash(store->engine, last - lost, &e), e);
        store->engine = NULL;
        fixture_crash(&run.fixture, SIM_CRASH_KILL);
        fixture_reopen(&run.fixture);
        CHECK_EQ(run.fixture.replayed, lost);
        check_model(&run, "after losing batches", lost);
        fixture_free(&run.fixture);
    }
}

/* ---- Damaged log segments ---- */

/* `out` gets the path of the log segment that is being written. */
static void segment_path(struct fixture *fixture, char *out)
{
    snprintf(out, 64, "/store/wal/%016x.seg", (unsigned)wal_segment(fixture->store->wal));
}

/* The last batch was written, but its sync did not return, so no write in it was acknowledged. If any bit of the batch
 * is wrong, the next start ignores the batch, and finds all acknowledged writes. */
TEST(damage_to_an_unacknowledged_last_batch_loses_nothing_else)
{
    struct run run = run_new(11);
    char path[64];
    CHECK_EQ(random_commands(&run, 20), ERR_OK);
    segment_path(&run.fixture, path);
    /* the simulated machine stops after the write of the next batch, before its sync */
    sim_disk_stop_at(run.fixture.disk, sim_disk_effects(run.fixture.disk) + 2);
    CHECK(random_commands(&run, 1) != ERR_OK);
    uint64_t offset = 0, len = 0;
    CHECK(sim_disk_last_write(run.fixture.disk, path, &offset, &len));
    storage_abandon(run.fixture.store);
    run.fixture.store = NULL;
    sim_disk_crash(run.fixture.disk, SIM_CRASH_KEEP);
    sim_world_close(run.fixture.world);
    run.fixture.world = NULL;
    struct buf content = { 0 };
    CHECK_EQ(sim_disk_read_file(run.fixture.disk, path, &content), ERR_OK);
    uint32_t used; /* the length of the batch without padding: its first field */
    memcpy(&used, content.data + offset, sizeof used);
    CHECK(used > WAL_BATCH_HEADER && used < len);
    unsigned batch_ignored = 0, batch_kept = 0;
    /* flips a bit in every byte of the batch, and in every 97th byte of its padding */
    for (uint64_t at = 0; at < len; at += at < used ? 1 : 97) {
        struct run copy = run;
        copy.fixture.disk = sim_disk_copy(run.fixture.disk, at);
        fixture_boot(&copy.fixture);
        CHECK_EQ(sim_disk_flip_bit(copy.fixture.disk, path, offset + at, at % 8), ERR_OK);
        fixture_reopen(&copy.fixture);
        struct model have;
        read_model(copy.fixture.store, &have);
        if (at < used) {
            CHECK(same_model(&have, &run.acknowledged)); /* a batch with a changed bit is ignored */
            batch_ignored++;
        } else {
            /* a changed bit in the padding after the batch has no effect */
            CHECK(same_model(&have, &run.with_running));
            batch_kept++;
        }
        fixture_free(&copy.fixture);
    }
    CHECK(batch_ignored == used && batch_kept > 0);
    buf_free(&content);
    sim_disk_free(run.fixture.disk);
}

/* storage_maintain() records the number of the last synced batch in the watermark. If that batch is damaged later, the
 * next start must fail, and not treat the damage as the normal end of the log. */
TEST(damage_to_an_acknowledged_last_batch_is_detected)
{
    struct run run = run_new(12);
    struct err e = { 0 };
    char path[64];
    CHECK_EQ(random_commands(&run, 20), ERR_OK);
    CHECK_OK(solo_maintain(run.fixture.store, &e), e); /* writes the watermark */
    segment_path(&run.fixture, path);
    uint64_t offset = 0, len = 0;
    CHECK(sim_disk_last_write(run.fixture.disk, path, &offset, &len));
    storage_abandon(run.fixture.store);
    sim_disk_crash(run.fixture.disk, SIM_CRASH_LOSE);
    sim_world_close(run.fixture.world);
    for (uint64_t at = 0; at < 150; at++) {
        struct run copy = run;
        copy.fixture.disk = sim_disk_copy(run.fixture.disk, at);
        fixture_boot(&copy.fixture);
        CHECK_EQ(sim_disk_flip_bit(copy.fixture.disk, path, offset + at, at % 8), ERR_OK);
        err_t rc = fixture_open(&copy.fixture, &e);
        if (at < 100) { /* the batch has more than 100 bytes, so this is not padding */
            CHECK_EQ(rc, ERR_AMNESIA);
            CHECK_CONTAINS(e.msg, "its end is lost");
        } else {
            CHECK(rc == ERR_AMNESIA || rc == ERR_OK);
        }
        fixture_free(&copy.fixture);
    }
    sim_disk_free(run.fixture.disk);
}

TEST(damage_in_the_middle_is_data_loss_with_segment_and_offset)
{
    struct run run = run_new(13);
    struct err e = { 0 };
    char path[64];
    CHECK_EQ(random_commands(&run, 10), ERR_OK);
    segment_path(&run.fixture, path);
    fixture_crash(&run.fixture, SIM_CRASH_LOSE);
    sim_world_close(run.fixture.world);
    /* each batch is one block, after the block with the header of the segment */
    for (unsigned batch = 0; batch < 9; batch++)
        for (unsigned at = 0; at < 90; at += 7) {
            struct run copy = run;
            copy.fixture.disk = sim_disk_copy(run.fixture.disk, at);
            fixture_boot(&copy.fixture);
            CHECK_EQ(
                sim_disk_flip_bit(copy.fixture.disk, path, (batch + 1) * WAL_BLOCK + at, at % 8),
                ERR_OK);
            CHECK_EQ(fixture_open(&copy.fixture, &e), ERR_DATA_LOSS);
            char want[80];
            snprintf(want, sizeof want, "segment \"%s\" at offset %u", path,
                     (batch + 1) * WAL_BLOCK);
            CHECK_CONTAINS(e.msg, want);
            fixture_free(&copy.fixture);
        }
    sim_disk_free(run.fixture.disk);
}

TEST(a_lost_log_is_never_taken_for_an_empty_one)
{
    struct run run = run_new(14);
    struct err e = { 0 };
    CHECK_EQ(random_commands(&run, 60), ERR_OK);
    CHECK(wal_segment(run.fixture.store->wal) > 3);
    char newest_segment[64], oldest_segment[64];
    segment_path(&run.fixture, newest_segment);
    snprintf(oldest_segment, sizeof oldest_segment, "/store/wal/%016x.seg",
             (unsigned)wal_oldest(run.fixture.store->wal));
    fixture_crash(&run.fixture, SIM_CRASH_LOSE);
    sim_world_close(run.fixture.world);
    /* The segment that was being written is removed (0), emptied (1), cut in half (2), or has its header (3) or its
     * batches (4) zeroed. 5: the batches of the oldest segment are zeroed. */
    for (unsigned how = 0; how < 6; how++) {
        struct run copy = run;
        copy.fixture.disk = sim_disk_copy(run.fixture.disk, how);
        fixture_boot(&copy.fixture);
        err_t want = ERR_DATA_LOSS;
        if (how == 0)
            /* removes the segment that was being written; a spare segment may follow it */
            CHECK_EQ(sim_disk_remove_name(copy.fixture.disk, newest_segment), ERR_OK);
        if (how == 1)
            CHECK_EQ(sim_disk_truncate_file(copy.fixture.disk, newest_segment, 0), ERR_OK);
        if (how == 2)
            CHECK_EQ(sim_disk_truncate_file(copy.fixture.disk, newest_segment, FIXTURE_SEGMENT / 2),
                     ERR_OK);
        if (how == 3)
            CHECK_EQ(sim_disk_zero_bytes(copy.fixture.disk, newest_segment, 0, WAL_BLOCK), ERR_OK);
        if (how == 4) {
            CHECK_EQ(sim_disk_zero_bytes(copy.fixture.disk, newest_segment, WAL_BLOCK,
                                         FIXTURE_SEGMENT - WAL_BLOCK),
                     ERR_OK);
            want = ERR_AMNESIA;
        }
        if (how == 5)
            CHECK_EQ(sim_disk_zero_bytes(copy.fixture.disk, oldest_segment, WAL_BLOCK,
                                         FIXTURE_SEGMENT - WAL_BLOCK),
                     ERR_OK);
        err_t rc = fixture_open(&copy.fixture, &e);
        if (how == 0)
            CHECK(rc == ERR_DATA_LOSS || rc == ERR_AMNESIA);
        else
            CHECK_EQ(rc, want);
        fixture_free(&copy.fixture);
    }
    sim_disk_free(run.fixture.disk);
}

TEST_MAIN()
