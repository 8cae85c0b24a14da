/* A store with a bad block keeps its other rows (damage.h). Its engine is the one in memory. */
#include "storage/damage.h"

#include "apply/apply_int.h"
#include "base/must.h"
#include "chunk.h"
#include "layout.h"
#include "storage/apps.h"
#include "storage/rows.h"
#include "store/store_int.h"
#include "testing/fixture.h"
#include "txn/step.h"

#define KEY(text) bytes_from("\0\0\0\1" text, 3 + sizeof text)
static const struct storage_range all_keys = { .end_unbounded = true, .region = 1 };

static bool is_alone(struct bytes meta)
{
    return (void)meta, false;
}

static void restart(struct fixture *f)
{
    storage_close(f->store);
    fixture_reopen(f);
}

/* Has the keys a to j, each with itself as its value. */
static struct fixture filled(uint64_t seed)
{
    struct fixture f = fixture_ready(seed);
    f.config.has_other_replicas = is_alone;
    restart(&f);
    for (char key[2] = "a"; key[0] <= 'j'; key[0]++)
        fixture_put(&f, key, key);
    return f;
}

static void damage(struct fixture *f, enum engine_family family, struct bytes start,
                   struct bytes end)
{
    CHECK_EQ(storage_flush(f->store, NULL), ERR_OK);
    CHECK_EQ(engine_mem_damage(storage_engine(f->store), family, start, end, NULL), ERR_OK);
}

static void compact(struct fixture *f)
{
    CHECK(engine_mem_compact(storage_engine(f->store)));
    (void)!solo_maintain(f->store, NULL);
    CHECK(storage_has_met_damage(f->store));
}

/* Returns the value of each key, '-' for an absent one, '!' for a lost one, and '?' for another error. */
static const char *marks(struct fixture *f)
{
    static char text[11];
    for (char key[2] = "a"; key[0] <= 'j'; key[0]++) {
        struct buf value = { 0 };
        err_t rc = storage_get_raw(f->store, 1, BYTES(key), &value, NULL);
        text[key[0] - 'a'] = rc == ERR_OK          ? (char)value.data[0]
                             : rc == ERR_NOT_FOUND ? '-'
                             : rc == ERR_DATA_LOSS ? '!'
                                                   : '?';
        buf_free(&value);
    }
    return text;
}

static err_t add_key(void *keys, struct bytes key, uint64_t version, struct bytes value)
{
    return (void)version, (void)value, buf_append(keys, key);
}

static void check_scan(struct fixture *f, const char *start, bool down, const char *keys, err_t rc)
{
    struct storage_scan scan = {
        .ns = 1, .start = BYTES(start), .limit = 100, .limit_bytes = 1000, .down = down
    };
    struct buf found = { 0 }, next = { 0 };
    bool more;
    CHECK_EQ(storage_scan(f->store, &scan, add_key, &found, &more, &next, NULL), rc);
    CHECK_BYTES(buf_bytes(&found), BYTES(keys));
    buf_free(&found);
}

static err_t count_old(void *count, const char *name, bool is_dir)
{
    *(unsigned *)count += is_dir && strncmp(name, "damaged-", 8) == 0;
    return ERR_OK;
}

static unsigned old_engines(struct fixture *f)
{
    unsigned count = 0;
    storage_reclaim(f->store, /* disk_full */ false);
    CHECK_EQ(env_dir_list(f->env, "/store/db", count_old, &count, NULL), ERR_OK);
    return count;
}

TEST(only_the_keys_of_a_bad_block_are_lost)
{
    struct fixture f = filled(1);
    struct err e = { 0 };
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("e\1"));
    check_scan(&f, "", /* down */ false, "abc", ERR_UNAVAILABLE);
    CHECK(storage_has_met_damage(f.store));
    restart(&f);
    CHECK(!storage_has_met_damage(f.store));
    CHECK_STR(marks(&f), "abc!!fghij");
    check_scan(&f, "", /* down */ false, "abc", ERR_DATA_LOSS);
    check_scan(&f, "", /* down */ true, "jihgf", ERR_DATA_LOSS);
    check_scan(&f, "f", /* down */ false, "fghij", ERR_OK);
    CHECK_EQ(storage_loss(f.store, &all_keys, &e), STORAGE_LACKS_KEYS);
    CHECK(strstr(e.msg, "\"f\"") != NULL);
    CHECK_EQ(storage_loss(f.store, &(struct storage_range){ KEY("f"), KEY("z"), .region = 2 }, &e),
             STORAGE_WHOLE);

    struct command put = { .kind = COMMAND_RAW_PUT, .namespace_id = 1, .key = BYTES("d") };
    CHECK_EQ(storage_check_command(f.store, 1, &put, &e), ERR_DATA_LOSS);
    fixture_put(&f, "a", "new");
    fixture_crash(&f, SIM_CRASH_LOSE);
    fixture_reopen(&f);
    CHECK_STR(marks(&f), "nbc!!fghij");
    CHECK_EQ(old_engines(&f), 1);

    storage_accept_loss(f.store, &all_keys);
    fixture_put(&f, "e", "new");
    CHECK_STR(marks(&f), "nbc-nfghij");
    fixture_free(&f);
}

/* Applies one request: a compare-and-swap and a raw put for each of the keys. */
static void write_both(struct fixture *f, const char *keys)
{
    struct storage_apply *apply = storage_apply_new(f->store);
    struct buf entry = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 1, /* version */ 1), ERR_OK);
    for (size_t i = 0; i < 2 * strlen(keys); i++) {
        size_t header = entry.len;
        fixture_add(&entry, &(struct command){ .kind = i % 2 ? COMMAND_RAW_PUT : COMMAND_CAS,
                                               .namespace_id = 1,
                                               .key = bytes_from(keys + i / 2, 1),
                                               .value = BYTES("new") });
        entry.data[header + 1] = i > 0; /* `continues` */
    }
    storage_entry_end(&entry, (uint16_t)(2 * strlen(keys)));
    fixture_entry(f, 1, fixture_region_state(f, 1).applied + 1, buf_bytes(&entry), apply, &slot);
    storage_apply_free(apply);
    buf_free(&entry);
}

TEST(a_hole_does_not_spread_over_a_batch)
{
    struct fixture f = filled(6);
    struct buf value = { 0 };
    uint64_t version;
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    compact(&f);
    restart(&f);
    damage(&f, ENGINE_CAS, KEY("a"), KEY("a\1"));
    compact(&f);
    restart(&f);
    CHECK_EQ(storage_get_cas(f.store, 1, BYTES("a"), &version, &value, NULL), ERR_DATA_LOSS);
    write_both(&f, "adj");
    CHECK_STR(marks(&f), "nbc!efghin");
    storage_accept_loss(f.store, &all_keys);
    CHECK_STR(marks(&f), "nbcnefghin");
    CHECK_EQ(storage_get_cas(f.store, 1, BYTES("a"), &version, &value, NULL), ERR_NOT_FOUND);
    fixture_free(&f);
}

TEST(a_scan_of_either_family_can_go_on_behind_its_hole)
{
    struct fixture f = filled(1);
    write_both(&f, "aeh");
    damage(&f, ENGINE_DEFAULT, KEY("b"), KEY("b\1"));
    compact(&f);
    restart(&f);
    damage(&f, ENGINE_CAS, KEY("d"), KEY("g"));
    compact(&f);
    restart(&f);
    for (int cas = 0; cas <= 1; cas++) {
        struct storage_scan scan = { .ns = 1, .cas = cas, .limit = 100, .limit_bytes = 1000 };
        struct buf found = { 0 }, next = { 0 };
        bool more;
        CHECK_EQ(storage_scan(f.store, &scan, add_key, &found, &more, &next, NULL), ERR_DATA_LOSS);
        CHECK(storage_skip_hole(f.store, &scan, &next));
        scan.start = buf_bytes(&next);
        CHECK_EQ(storage_scan(f.store, &scan, add_key, &found, &more, &next, NULL), ERR_OK);
        CHECK_BYTES(buf_bytes(&found), BYTES(cas ? "ah" : "acdefghij"));
        buf_free(&found);
        buf_free(&next);
    }
    fixture_free(&f);
}

TEST(a_lost_app_is_not_an_absent_one)
{
    struct fixture f = filled(8);
    struct buf app = { 0 };
    uint64_t since;
    damage(&f, ENGINE_SESSIONS, BYTES(""), (struct bytes){ 0 });
    compact(&f);
    restart(&f);
    CHECK_EQ(storage_app_since(f.store, 1, 1, STORAGE_APP_LIBRARIES, &since, NULL), ERR_DATA_LOSS);
    CHECK_EQ(storage_app_read(f.store, 1, 1, STORAGE_APP_LIBRARIES, &app, NULL), ERR_DATA_LOSS);
    fixture_free(&f);
}

TEST(a_recovered_region_takes_over_the_hole_in_its_records)
{
    struct fixture f = filled(10);
    const struct storage_range keys = { KEY("a"), KEY("z"), .region = 7 };
    uint8_t ids[APPLY_REGION_IDS];
    struct range_part records = apply_part_of_region(ENGINE_SESSIONS, /* region */ 1, ids);
    guard_add_hole(&f.store->guard, &records);
    CHECK_EQ(storage_loss(f.store, &keys, NULL), STORAGE_WHOLE);
    struct storage_apply *apply = storage_apply_new(f.store);
    CHECK_EQ(storage_apply_snapshot(apply, 7, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM, 1), ERR_OK);
    storage_apply_take_over(apply, /* from */ 1);
    CHECK_EQ(storage_apply_run(f.store, apply, NULL), ERR_OK);
    storage_apply_free(apply);
    restart(&f);
    CHECK_EQ(storage_loss(f.store, &keys, NULL), STORAGE_LACKS_KEYS);
    fixture_free(&f);
}

/* Healing removes the holes before the rows, and any batch may make that durable. */
TEST(a_store_starts_after_a_crash_while_its_system_rows_are_healed)
{
    struct fixture f = filled(9);
    struct buf key = { 0 }, value = { 0 }, chunk = { 0 };
    uint8_t bounds[LAYOUT_SYSTEM_BOUNDS];
    layout_system_bounds(/* last_commit_ts */ 1, /* floor */ 0, bounds);
    CHECK_EQ(layout_system_key(BYTES("k"), /* commit_ts */ 1, &key), ERR_OK);
    CHECK_EQ(layout_system_value(/* removed */ false, BYTES("v"), &value), ERR_OK);
    const struct row rows[] = {
        { ENGINE_SYSTEM, layout_system_bounds_key(), bytes_from(bounds, sizeof bounds) },
        { ENGINE_SYSTEM, buf_bytes(&key), buf_bytes(&value) },
    };
    CHECK(chunk_put_row(&chunk, &rows[0]) == ERR_OK && chunk_put_row(&chunk, &rows[1]) == ERR_OK);
    CHECK_EQ(storage_import(f.store, &all_keys, buf_bytes(&chunk), NULL), ERR_OK);
    damage(&f, ENGINE_SYSTEM, BYTES(""), BYTES("a"));
    restart(&f);
    CHECK_EQ(storage_loss(f.store, &all_keys, NULL), STORAGE_LACKS_SYSTEM);
    storage_forget_holes(f.store);
    CHECK_EQ(storage_save_holes(f.store, NULL), ERR_OK);
    fixture_crash(&f, SIM_CRASH_KILL);
    fixture_reopen(&f);
    buf_free(&key);
    buf_free(&value);
    buf_free(&chunk);
    fixture_free(&f);
}

/* Applies one entry with a step for each word of `keys`. With a `client`, all steps are its write number 1. */
static void apply_steps(struct fixture *f, raft_index index, const char *keys, struct txn_op op,
                        uint64_t client)
{
    struct storage_apply *apply = storage_apply_new(f->store);
    struct buf entry = { 0 };
    uint32_t slot;
    uint16_t count = 0;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ index, /* version */ 1), ERR_OK);
    for (; *keys != '\0'; keys += *keys == ' ', count++) {
        struct command command = { .namespace_id = 1, .client_id = client, .seq = client != 0 };
        struct buf ops = { 0 }, body = { 0 };
        for (; *keys > ' '; keys++) {
            op.key = bytes_from(keys, 1);
            txn_put_op(&ops, &op);
        }
        struct txn_step step = { .kind = TXN_COMMIT, .retention_s = 60, .ops = buf_bytes(&ops) };
        CHECK_EQ(command_make_txn(&command, &step, &body, NULL), ERR_OK);
        CHECK_EQ(storage_entry_add(&entry, COMMAND_TXN, buf_bytes(&body)), ERR_OK);
        buf_free(&body);
        buf_free(&ops);
    }
    storage_entry_end(&entry, count);
    fixture_entry(f, 1, index, buf_bytes(&entry), apply, &slot);
    storage_apply_free(apply);
    buf_free(&entry);
}

TEST(a_skipped_step_costs_the_keys_of_its_repeat_and_stops_no_store)
{
    const struct txn_op put = { .write = TXN_WRITE_PUT,
                                .value = BYTES("a value that is too long to be kept in memory"),
                                .ttl_ms = 1000 },
                        touch = { .write = TXN_WRITE_TOUCH, .ttl_ms = 2000 };
    struct fixture f = filled(7);
    struct buf value = { 0 };
    uint64_t version;
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    compact(&f);
    f.config.step_value_bytes = 1;
    restart(&f);
    raft_index index = fixture_region_state(&f, 1).applied;
    /* writing the first touch reads the value again, which the second one makes a hole */
    apply_steps(&f, ++index, "x", put, /* client */ 0);
    apply_steps(&f, ++index, "x dx", touch, /* client */ 0);
    /* a call that is repeated runs again, and may then write other keys */
    apply_steps(&f, ++index, "d y", put, /* client */ 9);
    CHECK_EQ(storage_get_cas(f.store, 1, BYTES("y"), &version, &value, NULL), ERR_DATA_LOSS);
    fixture_free(&f);
}

/* ---- Exactly-once writes ---- */

/* Returns write `seq` of a client that has the results of all its writes below `answered`. `seq` 0: a write that is
 * not exactly-once. */
static struct command once(enum command_kind kind, struct bytes key, uint64_t seq,
                           uint64_t answered)
{
    return (struct command){ .kind = kind,
                             .namespace_id = 1,
                             .key = key,
                             .value = BYTES("new"),
                             .client_id = seq != 0 ? 9 : 0,
                             .seq = seq,
                             .answered = answered };
}
#define CAS(key, seq, answered) once(COMMAND_CAS, BYTES(key), seq, answered)
#define PUT(key, seq, answered) once(COMMAND_RAW_PUT, BYTES(key), seq, answered)

/* Applies one request, and returns the code of its first result. */
static err_t request(struct fixture *f, uint64_t region, const struct command *commands,
                     uint16_t count)
{
    struct storage_apply *apply = storage_apply_new(f->store);
    struct buf entry = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 1, /* version */ 1), ERR_OK);
    for (uint16_t i = 0; i < count; i++) {
        size_t header = entry.len;
        fixture_add(&entry, &commands[i]);
        entry.data[header + 1] = i > 0; /* `continues` */
    }
    storage_entry_end(&entry, count);
    fixture_entry(f, region, fixture_region_state(f, region).applied + 1, buf_bytes(&entry), apply,
                  &slot);
    err_t rc = storage_apply_result(apply, slot, 0, NULL)->rc;
    storage_apply_free(apply);
    buf_free(&entry);
    return rc;
}

static err_t write_once(struct fixture *f, struct command command)
{
    return request(f, 1, &command, 1);
}

/* Returns a replica that has lost the versioned keys that begin with "d". */
static struct fixture lacking_d(void)
{
    struct fixture f = filled(8);
    request(&f, 1, (struct command[]){ CAS("c", 0, 0), CAS("e", 0, 0) }, 2); /* bound the hole */
    damage(&f, ENGINE_CAS, KEY("d"), KEY("e"));
    compact(&f);
    restart(&f);
    return f;
}

/* Applies a log to an intact replica, which must then have these marks, and to a damaged one. */
static void check_replicas_agree(void (*apply_log)(struct fixture *f), const char *expected)
{
    struct fixture intact = filled(8), damaged = lacking_d();
    char found[11];
    apply_log(&intact);
    CHECK_STR(marks(&intact), expected);
    apply_log(&damaged);
    memcpy(found, marks(&damaged), sizeof found);
    for (char *hole; (hole = strchr(found, '!')) != NULL;)
        *hole = expected[hole - found];
    CHECK_STR(found, expected);
    fixture_free(&intact);
    fixture_free(&damaged);
}

static void answer_expires_a_write(struct fixture *f)
{
    write_once(f, CAS("d", 5, 5));
    write_once(f, PUT("a", 4, 4));
    write_once(f, PUT("b", 6, 5));
}

TEST(a_skipped_write_may_have_expired_earlier_ones)
{
    check_replicas_agree(answer_expires_a_write, "ancdefghij");
}

/* Each delete has another result than the write before it. */
static void too_many_runs_expire_a_write(struct fixture *f)
{
    for (uint64_t seq = 2; seq <= 2 + SESSION_RUNS_MAX; seq++)
        write_once(f, once(seq % 2 ? COMMAND_CAS_DELETE : COMMAND_CAS, BYTES("d"), seq, 1));
    write_once(f, PUT("a", 1, 1));
}

TEST(skipped_writes_may_have_filled_the_record)
{
    check_replicas_agree(too_many_runs_expire_a_write, "abcdefghij");
}

/* Each write creates a key, so all have the same result. */
static void one_run_expires_no_write(struct fixture *f)
{
    for (uint64_t seq = 2; seq <= 2 + SESSION_RUNS_MAX; seq++) {
        uint8_t key[] = { seq % 2 ? 'd' : 'x', (uint8_t)(seq / 2) };
        write_once(f, once(COMMAND_CAS, bytes_from(key, sizeof key), seq, 1));
    }
    write_once(f, PUT("a", 1, 1));
}

TEST(skipped_writes_may_have_left_room_in_the_record)
{
    check_replicas_agree(one_run_expires_no_write, "nbcdefghij");
}

/* Write 1 is answered, but stays recorded as long as its run. So it does not expire the late request. */
static void run_keeps_an_answered_write(struct fixture *f)
{
    write_once(f, CAS("x", 1, 1));
    write_once(f, CAS("d", 2, 1));
    write_once(f, PUT("b", 4, 2));
    request(f, 1, (struct command[]){ CAS("x", 1, 1), PUT("a", 3, 1) }, 2);
}

TEST(a_skipped_write_may_have_kept_an_earlier_one_recorded)
{
    check_replicas_agree(run_keeps_an_answered_write, "nncdefghij");
}

static void request_meets_the_hole_midway(struct fixture *f)
{
    request(f, 1,
            (struct command[]){ CAS("x", 1, 1), CAS("d", 2, 1), CAS("x", 3, 1), PUT("a", 2, 1) },
            4);
}

TEST(a_request_that_loses_the_records_midway_stops_no_store)
{
    check_replicas_agree(request_meets_the_hole_midway, "abcdefghij");
}

TEST(lost_records_cost_only_the_keys_of_exactly_once_writes)
{
    struct fixture f = lacking_d();
    struct command plain[] = { CAS("d", 0, 0), PUT("c", 0, 0) };
    request(&f, 1, plain, 2);
    write_once(&f, PUT("a", 1, 1));
    write_once(&f, CAS("d", 2, 1));
    write_once(&f, PUT("b", 3, 1));
    plain[1].key = BYTES("e");
    request(&f, 1, plain, 2);
    CHECK_STR(marks(&f), "n!ndnfghij");
    fixture_free(&f);
}

TEST(the_retry_of_a_skipped_write_is_refused_until_the_loss_is_accepted)
{
    struct fixture f = lacking_d();
    const struct command applied = CAS("x", 1, 1), skipped = CAS("d", 2, 1);
    CHECK_EQ(write_once(&f, applied), ERR_OK);
    write_once(&f, skipped);
    restart(&f);
    CHECK_EQ(storage_check_command(f.store, 1, &skipped, NULL), ERR_DATA_LOSS);
    storage_accept_loss(f.store, &all_keys);
    CHECK_EQ(storage_save_holes(f.store, NULL), ERR_OK);
    for (int i = 0; i < 2; i++) { /* a write that is applied again ends in a conflict */
        CHECK_EQ(write_once(&f, applied), ERR_OK);
        CHECK_EQ(write_once(&f, skipped), ERR_OK);
        restart(&f);
    }
    fixture_free(&f);
}

TEST(the_retry_of_a_skipped_write_gets_its_first_result_after_healing)
{
    struct fixture intact = filled(8), f = lacking_d();
    struct storage_export *export;
    struct buf chunk = { 0 };
    bool end;
    CHECK_EQ(write_once(&intact, CAS("d", 1, 1)), ERR_OK);
    write_once(&f, CAS("d", 1, 1));
    CHECK_EQ(storage_export_open(intact.store, &all_keys, &export, NULL), ERR_OK);
    CHECK(storage_export_next(export, 1 << 20, &chunk, &end, NULL) == ERR_OK && end);
    storage_export_close(export);
    CHECK_EQ(storage_delete_range(f.store, &all_keys, NULL), ERR_OK);
    CHECK_EQ(storage_import(f.store, &all_keys, buf_bytes(&chunk), NULL), ERR_OK);
    CHECK_EQ(storage_loss(f.store, &all_keys, NULL), STORAGE_WHOLE);
    CHECK_EQ(write_once(&f, CAS("d", 1, 1)), ERR_OK);
    buf_free(&chunk);
    fixture_free(&intact);
    fixture_free(&f);
}

/* Applies an entry of region 1 that splits off region 7, or merges it. */
static void split_or_merge(struct fixture *f, void (*change)(struct storage_apply *, uint64_t))
{
    struct storage_apply *apply = storage_apply_new(f->store);
    struct raft_ent ent = { .term = 1,
                            .index = fixture_region_state(f, 1).applied + 1,
                            .type = RAFT_ENT_NORMAL };
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = ent.index };
    uint32_t slot;
    CHECK_EQ(fixture_append(f, 1, hs, &ent, 1, NULL), ERR_OK);
    CHECK_EQ(storage_apply_entry(apply, 1, &ent, /* version */ 1, &slot), ERR_OK);
    change(apply, 7);
    CHECK_EQ(storage_apply_run(f->store, apply, NULL), ERR_OK);
    storage_apply_free(apply);
}

TEST(a_split_or_merge_passes_on_the_records_that_a_hole_has_left)
{
    for (int merges = 0; merges <= 1; merges++) {
        struct fixture f = lacking_d();
        const struct command applied = CAS("x", 1, 1), skipped = CAS("d", 2, 1);
        uint64_t from = merges ? 7 : 1, heir = merges ? 1 : 7;
        struct storage_range keys = { .end_unbounded = true, .region = heir };
        CHECK_EQ(request(&f, from, &applied, 1), ERR_OK);
        request(&f, from, &skipped, 1);
        split_or_merge(&f, merges ? storage_apply_merge : storage_apply_split);
        CHECK_EQ(storage_check_command(f.store, heir, &applied, NULL), ERR_DATA_LOSS);
        storage_accept_loss(f.store, &keys);
        CHECK_EQ(request(&f, heir, &applied, 1), ERR_OK); /* a second time it would conflict */
        fixture_free(&f);
    }
}

/* ---- Salvages ---- */

TEST(damage_that_a_salvage_meets_is_salvaged_too)
{
    struct fixture f = filled(2);
    damage(&f, ENGINE_DEFAULT, KEY("b"), KEY("b\1"));
    damage(&f, ENGINE_DEFAULT, KEY("h"), KEY("h\1"));
    damage(&f, ENGINE_TICK, BYTES("a"), (struct bytes){ 0 });
    compact(&f);
    restart(&f);
    CHECK_STR(marks(&f), "a!cdefg!ij");
    fixture_free(&f);
}

/* Gives the closed store a data file that its engine does not know. */
static void add_data_file(struct fixture *f, const char *dir)
{
    char *path = must_format("%s/000007.sst", dir);
    (void)!env_mkdir(f->env, dir, NULL);
    CHECK_EQ(env_write_file(f->env, path, BYTES("rows of a data file"), NULL), ERR_OK);
    CHECK_EQ(env_dir_sync(f->env, "/store/db", NULL), ERR_OK);
    free(path);
}

/* Cuts the power at each disk operation of the next start, in several ways. Syncs of the directories that contain
 * `ignored` have no effect in that start, because a file system may need either directory of a rename synced. */
static void check_start_keeps_data_file(const struct fixture *closed, const char *ignored)
{
    enum { CUTS = 12, SYNCS_MAX = 4 };
    for (uint64_t run = 0, is_done = false; !is_done; run++) {
        struct fixture f = *closed;
        f.disk = sim_disk_copy(closed->disk, run);
        fixture_boot(&f);
        sim_disk_stop_at(f.disk, sim_disk_effects(f.disk) + 1 + run / CUTS);
        for (uint64_t nth = 1; nth <= SYNCS_MAX; nth++)
            sim_disk_plan_fault(f.disk, SIM_FAULT_LIE, ignored, nth);
        is_done = fixture_open(&f, NULL) == ERR_OK && !sim_disk_stopped(f.disk);
        CHECK(!is_done || sim_disk_fault_count(f.disk, SIM_FAULT_LIE) > 0);
        sim_disk_cancel_faults(f.disk);
        fixture_crash(&f, run % CUTS == 0 ? SIM_CRASH_LOSE : SIM_CRASH_SECTORS);
        fixture_reopen(&f);
        CHECK_STR(marks(&f), "abc!efghij");
        CHECK(old_engines(&f) > 0);
        CHECK(sim_disk_contains(f.disk, BYTES("rows of a data file")));
        fixture_free(&f);
    }
}

TEST(a_salvage_survives_a_crash_at_each_step)
{
    struct fixture f = filled(1);
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    compact(&f);
    fixture_crash(&f, SIM_CRASH_LOSE);
    add_data_file(&f, "/store/db");
    check_start_keeps_data_file(&f, "/db/" STORE_KEPT_PREFIX); /* where the old files go */
    check_start_keeps_data_file(&f, "/db/moving");             /* whence the new ones come */
    fixture_free(&f);
}

TEST(a_data_file_that_was_put_back_survives_a_crash_at_each_step)
{
    struct fixture f = filled(1);
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    compact(&f);
    restart(&f);
    fixture_crash(&f, SIM_CRASH_LOSE);
    add_data_file(&f, "/store/db/" ENGINE_FOUND);
    check_start_keeps_data_file(&f, "/db/" ENGINE_FOUND);
    fixture_free(&f);
}

TEST(a_full_disk_delays_the_salvage_and_loses_nothing)
{
    struct fixture f = filled(3);
    struct err e = { 0 };
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    compact(&f);
    fixture_crash(&f, SIM_CRASH_KILL);
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_INODE, 1000000);
    CHECK(err_is_shortage(fixture_open(&f, &e)));
    sim_disk_set_fault_rate(f.disk, SIM_FAULT_INODE, 0);
    fixture_reopen(&f);
    CHECK_STR(marks(&f), "abc!efghij");
    fixture_free(&f);
}

TEST(a_bad_disk_is_not_salvaged_for_ever)
{
    struct fixture f = filled(4);
    struct err e = { 0 };
    const char *cause;
    f.config.limits.salvages_max = 2;
    for (unsigned i = 0; i <= 2; i++) {
        CHECK_EQ(storage_salvages(f.store, &cause), i);
        damage(&f, ENGINE_HISTORY, BYTES(""), (struct bytes){ 0 });
        compact(&f);
        storage_close(f.store);
        CHECK_EQ(fixture_open(&f, &e), i < 2 ? ERR_OK : ERR_DATA_LOSS);
    }
    CHECK(strstr(e.msg, "its disk is bad") != NULL);
    CHECK_EQ(env_remove(f.env, "/store/SALVAGED", NULL), ERR_OK); /* as the error advises */
    fixture_reopen(&f);
    CHECK_STR(marks(&f), "abcdefghij");
    fixture_free(&f);
}

static void damage_closed(struct fixture *f, enum engine_family family, struct bytes start,
                          struct bytes end)
{
    struct engine *engine;
    CHECK_EQ(engine_mem.open(f->env, &(struct engine_config){ .path = "/store/db" }, &engine, NULL),
             ERR_OK);
    CHECK_EQ(engine_mem_damage(engine, family, start, end, NULL), ERR_OK);
    engine_mem.close(engine);
}

TEST(a_clean_stop_saves_the_states_of_regions)
{
    struct fixture f = filled(5);
    storage_close(f.store);
    damage_closed(&f, ENGINE_RAFT_STATE, BYTES(""), (struct bytes){ 0 });
    fixture_reopen(&f);
    CHECK_STR(marks(&f), "abcdefghij");
    CHECK(!storage_has_holes(f.store));
    CHECK_EQ(fixture_region_state(&f, 1).applied, 10);
    fixture_free(&f);
}

TEST(the_saved_states_get_the_holes_of_a_start_that_fails)
{
    struct fixture f = filled(7);
    damage(&f, ENGINE_DEFAULT, KEY("d"), KEY("d\1"));
    check_scan(&f, "", /* down */ false, "abc", ERR_UNAVAILABLE);
    storage_close(f.store);
    CHECK_EQ(env_rename(f.env, "/store/wal", "/store/away", NULL), ERR_OK);
    CHECK(fixture_open(&f, NULL) != ERR_OK);
    CHECK_EQ(env_rename(f.env, "/store/away", "/store/wal", NULL), ERR_OK);
    damage_closed(&f, ENGINE_RAFT_STATE, BYTES(""), (struct bytes){ 0 });
    fixture_reopen(&f);
    CHECK_STR(marks(&f), "abc!efghij");
    fixture_free(&f);
}

TEST(a_full_disk_keeps_the_copy_of_the_metas)
{
    struct fixture f = filled(31);
    uint64_t available, total;
    struct saved_metas saved;
    CHECK_EQ(store_save_metas(f.store, /* is_exact */ true, NULL), ERR_OK);
    CHECK_EQ(env_disk_free(f.store->env, "/", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(f.disk, total - available);
    CHECK_EQ(store_save_metas(f.store, /* is_exact */ true, NULL), ERR_OK);
    CHECK_EQ(store_read_metas(f.store, NULL, &saved, NULL), ERR_OK);
    buf_free(&saved.file);
    sim_disk_set_capacity(f.disk, 0);
    fixture_free(&f);
}

TEST_MAIN()
