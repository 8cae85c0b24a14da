/* Applies the steps of transactions to a store. */
#include "testing/fixture.h"

#include "base/map.h"
#include "base/prng.h"
#include "storage/rows.h"
#include "txn/change.h"

#include "testing/steps_fixture.inc"

/* Applies raw or versioned writes as one request. */
static struct storage_result plain(struct replica *r, const struct command *commands,
                                   uint16_t count)
{
    struct buf body = { 0 };
    begin_entry(r);
    for (unsigned i = 0; i < count; i++) {
        struct command c = commands[i];
        c.namespace_id = NS;
        must(command_to_txn(&c, RETENTION_S, /* keeps_history */ false, &body, NULL));
        must((i == 0 ? storage_entry_add : storage_entry_continue)(&r->entry, c.kind,
                                                                   buf_bytes(&body)));
    }
    buf_free(&body);
    return end_entry(r, count);
}

TEST(a_transaction_does_all_or_nothing)
{
    struct replica r = replica_open();
    uint64_t version = COMMIT(&r, { PUT("a", "1") }, { PUT("b", "x") }).version;
    CHECK(row_of(&r, "a").version == version && row_of(&r, "b").version == version);
    struct storage_result result =
        COMMIT(&r, { PUT("a", "2"), .check = TXN_CHECK_ABSENT, .index = 4 },
               { KEY("b"), .check = TXN_CHECK_VALUE, .expected = BYTES("y"), .index = 3 });
    CHECK(result.rc == ERR_CONFLICT && result.version == 3);
    CHECK_EQ(COMMIT(&r, { PUT("a", "2") }, { ADD("b", 1) }).rc, ERR_NOT_A_NUMBER);
    CHECK_EQ(COMMIT(&r, { ADD("a", INT64_MAX) }).rc, ERR_OVERFLOW);
    CHECK_EQ(COMMIT(&r, { PUT("b", "2") }, { PUT("a", "2") }).rc, ERR_INVALID_ARGUMENT);
    CHECK_EQ(COMMIT(&r, { PUT("a", "2") }, { PUT("a", "3") }).rc, ERR_INVALID_ARGUMENT);
    CHECK_EQ(COMMIT(&r, { ADD("a", -3), .check = TXN_CHECK_VERSION, .number = version }).version,
             -2);
    CHECK_BYTES(row_of(&r, "a").value, BYTES("-2"));
    CHECK_EQ(COMMIT(&r, { ADD("c", INT64_MIN) }).version, INT64_MIN);
    CHECK_EQ(COMMIT(&r, { ADD("c", 1) }).version, INT64_MIN + 1);
    replica_close(&r);
}

TEST(versioned_writes_have_their_usual_results)
{
    struct replica r = replica_open();
    struct command cas = {
        .kind = COMMAND_CAS, KEY("a"), .value = BYTES("1"), .want_current = true
    };
    struct command erase = { .kind = COMMAND_CAS_DELETE, KEY("a") };
    uint64_t version = plain(&r, &cas, 1).version;
    cas.client_id = cas.seq = 1;
    for (int times = 0; times < 2; times++) {
        struct storage_result result = plain(&r, &cas, 1);
        CHECK(result.rc == ERR_CONFLICT && result.version == version && !result.absent);
        CHECK_BYTES(buf_bytes(&result.value), BYTES("1"));
    }
    CHECK(plain(&r, &erase, 1).version > version);
    struct storage_result result = plain(&r, &erase, 1);
    CHECK(result.rc == ERR_NOT_FOUND && result.absent);
    replica_close(&r);
}

TEST(expire_replaces_the_expiry_and_gives_the_same_value_a_new_version)
{
    struct replica r = replica_open();
    uint32_t count;
    CHECK_EQ(COMMIT(&r, { KEY("a"), .write = TXN_WRITE_EXPIRE }).rc, ERR_NOT_FOUND);
    uint64_t version = COMMIT(&r, { PUT("a", "1"), .lease = { BYTES("l"), 7 } }).version;
    CHECK(COMMIT(&r, { KEY("a"), .write = TXN_WRITE_EXPIRE, .ttl_ms = 99 }).version > version);
    const struct txn_change *change = storage_apply_changes(r.apply, 0, &count);
    CHECK(count == 1 && change->kind == TXN_CHANGE_PUT && change->lease.key.len == 0);
    CHECK_BYTES(change->value, BYTES("1"));
    COMMIT(&r, { KEY("a"), .write = TXN_WRITE_EXPIRE, .ttl_ms = 5 });
    CHECK_EQ(hlc_physical(row_of(&r, "a").expires), r.ms - 1 + 5);
    COMMIT(&r, { KEY("a"), .write = TXN_WRITE_EXPIRE });
    CHECK_EQ(row_of(&r, "a").expires, 0);
    CHECK_BYTES(row_of(&r, "a").value, BYTES("1"));
    replica_close(&r);
}

TEST(a_write_that_keeps_the_expiry_gives_its_own_only_to_a_new_key)
{
    struct replica r = replica_open();
    const struct txn_op count = { KEY("a"), .write = TXN_WRITE_ADD, .delta = 1, .ttl_ms = 10,
                                  .keeps_expiry = true };
    uint64_t ends = r.ms + 10;
    CHECK_EQ(COMMIT(&r, count).version, 1);
    r.ms += 7;
    CHECK_EQ(COMMIT(&r, count).version, 2);
    COMMIT(&r, { PUT("a", "5"), .keeps_expiry = true });
    CHECK_EQ(hlc_physical(row_of(&r, "a").expires), ends);
    CHECK_EQ(COMMIT(&r, count).version, 1);
    CHECK_EQ(hlc_physical(row_of(&r, "a").expires), ends + 10);
    COMMIT(&r, { PUT("a", "5") });
    CHECK_EQ(COMMIT(&r, count).version, 6);
    CHECK_EQ(row_of(&r, "a").expires, 0);
    replica_close(&r);
}

TEST(a_value_expires_at_its_stamp_and_its_tombstone_after_the_retention)
{
    struct replica r = replica_open();
    uint32_t count;
    uint64_t version = COMMIT(&r, { PUT("a", "1"), .ttl_ms = 10 }).version;
    CHECK_EQ(COMMIT(&r, { KEY("a"), .write = TXN_WRITE_TOUCH, .ttl_ms = 99 }).version, version);
    COMMIT(&r, { KEY("a"), .write = TXN_WRITE_TOUCH, .ttl_ms = 1 });
    r.ms = 5099;
    SWEEP(&r, { KEY("a") });
    CHECK(row_of(&r, "a").live);
    CHECK_EQ(COMMIT(&r, { KEY("a"), .write = TXN_WRITE_TOUCH, .ttl_ms = 9 }).rc, ERR_NOT_FOUND);
    const struct txn_change *change = storage_apply_changes(r.apply, 0, &count);
    CHECK(count == 1 && change->kind == TXN_CHANGE_EXPIRE && change->version > version);
    CHECK_BYTES(change->previous, BYTES("1"));
    r.ms = 6099;
    SWEEP(&r, { KEY("a") });
    CHECK(row_of(&r, "a").expired);
    SWEEP(&r, { KEY("a") });
    CHECK_EQ(row_of(&r, "a").version, 0);
    CHECK_EQ(COMMIT(&r, { KEY("a"), .check = TXN_CHECK_UNCHANGED, .number = version }).rc,
             ERR_CONFLICT);
    replica_close(&r);
}

TEST(a_delete_that_saves_room_takes_none_and_its_tombstone_stays_for_the_retention)
{
    const char *key = "a key that is much longer than its value";
    const struct txn_step saving = { .kind = TXN_COMMIT, .saves_room = true };
    struct replica r = replica_open();
    uint32_t count;
    uint64_t version = COMMIT(&r, { PUT(key, "") }).version;
    CHECK_EQ(RUN(&r, saving, { KEY(key), .write = TXN_WRITE_DELETE }).rc, ERR_OK);
    struct storage_growth growth = storage_apply_growth(r.apply, 0);
    CHECK(growth.bytes <= 0 && growth.unlisted == 1);
    CHECK(storage_apply_changes(r.apply, 0, &count)->is_unlisted);
    CHECK_EQ(COMMIT(&r, { KEY(key), .check = TXN_CHECK_UNCHANGED, .number = version }).rc,
             ERR_CONFLICT);
    SWEEP(&r, { KEY(key) });
    struct txn_row row = row_of(&r, key);
    CHECK(row.version > version && txn_row_is_unlisted(&row));
    r.ms += RETENTION_S * 1000;
    SWEEP(&r, { KEY(key) });
    CHECK_EQ(row_of(&r, key).version, 0);
    replica_close(&r);
}

TEST(a_restored_tombstone_counts_if_it_is_unlisted)
{
    struct replica r = replica_open();
    for (unsigned saves_room = 0; saves_room <= 1; saves_room++) {
        struct buf stored = { 0 };
        txn_row_encode(&(struct txn_row){ .changed = 1, .saves_room = saves_room }, &stored);
        begin_entry(&r);
        fixture_add(&r.entry, &(struct command){ .kind = COMMAND_ROW,
                                                 .namespace_id = NS,
                                                 KEY("a"),
                                                 .expected_version = 1 + saves_room,
                                                 .value = buf_bytes(&stored) });
        CHECK_EQ(end_entry(&r, 1).rc, ERR_OK);
        CHECK_EQ(storage_apply_growth(r.apply, 0).unlisted, saves_room);
        buf_free(&stored);
    }
    replica_close(&r);
}

TEST(the_end_of_a_lease_spares_a_key_that_was_written_again)
{
    struct replica r = replica_open();
    struct txn_lease lease = { BYTES("lease"), 3 };
    uint64_t version =
        COMMIT(&r, { PUT("a", "1"), .lease = lease }, { PUT("b", "1"), .lease = lease }).version;
    COMMIT(&r, { PUT("b", "2") });
    SWEEP(&r, { KEY("a"), .check = TXN_CHECK_VERSION, .number = version },
          { KEY("b"), .check = TXN_CHECK_VERSION, .number = version });
    CHECK(row_of(&r, "a").expired && row_of(&r, "b").live);
    replica_close(&r);
}

TEST(a_committed_attempt_can_only_be_finished)
{
    struct replica r = replica_open();
    COMMIT(&r, { PUT("b", "4"), .ttl_ms = 50 });
    struct storage_result result =
        RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") }, { ADD("b", 1) });
    CHECK(result.rc == ERR_OK && load_u64(result.value.data) == 5);
    CHECK_EQ(RUN(&r, step_of(TXN_LOCK, 2), { PUT("a", "2") }).rc, ERR_KEY_LOCKED);
    r.ms = DEADLINE_MS;
    CHECK(RUN(&r, step_of(TXN_DECIDE, 1), { KEY("a") }).committed);
    RUN(&r, step_of(TXN_RELEASE, 1), { KEY("a") });
    RUN(&r, step_of(TXN_RELEASE, 2), { KEY("b") });
    SWEEP(&r, { KEY("a") }, { KEY("b") });
    result = RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") });
    CHECK(result.committed && result.version == VERSION);
    CHECK_BYTES(buf_bytes(&result.value), BYTES("\1a\1b"));
    for (int times = 0; times < 2; times++)
        RUN(&r, step_of(TXN_FINISH, 1), { KEY("a") }, { KEY("b") });
    CHECK(row_of(&r, "a").version == VERSION && row_of(&r, "a").lock.attempt == 0);
    CHECK_BYTES(row_of(&r, "b").value, BYTES("5"));
    replica_close(&r);
}

TEST(a_late_finish_reports_when_its_tombstone_can_be_removed)
{
    struct replica r = replica_open();
    uint32_t count;
    COMMIT(&r, { PUT("b", "1") });
    RUN(&r, step_of(TXN_LOCK, 1), { KEY("b"), .write = TXN_WRITE_DELETE });
    r.ms = DEADLINE_MS + 500;
    RUN(&r, step_of(TXN_FINISH, 1), { KEY("b") });
    const struct txn_change *changes = storage_apply_changes(r.apply, 0, &count);
    r.ms = hlc_physical(changes[count - 1].due);
    SWEEP(&r, { KEY("b") });
    CHECK_EQ(row_of(&r, "b").version, 0);
    replica_close(&r);
}

TEST(an_attempt_is_over_after_its_deadline_and_not_before)
{
    struct replica r = replica_open();
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") });
    r.ms = DEADLINE_MS;
    CHECK_EQ(RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") }).rc, ERR_KEY_LOCKED);
    r.seq = 1;
    CHECK_EQ(RUN(&r, step_of(TXN_DECIDE, 1), { KEY("a") }).rc, ERR_ABORTED);
    struct storage_result result = RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") });
    CHECK(result.rc == ERR_OK && !result.committed && row_of(&r, "a").version == 0);
    CHECK_EQ(RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") }).rc, ERR_ABORTED);
    r.seq = 1;
    CHECK_EQ(COMMIT(&r, { PUT("a", "1") }).rc, ERR_OK);
    replica_close(&r);
}

TEST(only_the_deadline_of_a_locked_primary_counts_and_only_that_can_be_extended)
{
    struct replica r = replica_open();
    struct txn_step extend = step_of(TXN_EXTEND, 1);
    extend.lock.deadline += hlc_pack(1000, 0);
    CHECK_EQ(RUN(&r, extend, { KEY("a") }).rc, ERR_ABORTED);
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") });
    CHECK_EQ(RUN(&r, extend, { KEY("a") }).rc, ERR_OK);
    r.ms = DEADLINE_MS + 500;
    CHECK_EQ(RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") }).rc, ERR_KEY_LOCKED);
    CHECK(RUN(&r, step_of(TXN_DECIDE, 1), { KEY("a") }).committed);
    struct storage_result result = RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") });
    CHECK_BYTES(buf_bytes(&result.value), BYTES("\1a\1b"));
    r.ms = DEADLINE_MS + 1500;
    CHECK_EQ(RUN(&r, extend, { KEY("a") }).rc, ERR_ABORTED);
    RUN(&r, step_of(TXN_FINISH, 1), { KEY("a") });
    CHECK_BYTES(row_of(&r, "a").value, BYTES("1"));
    replica_close(&r);
}

TEST(values_expire_as_a_call_has_seen_them)
{
    struct replica r = replica_open();
    uint8_t expires[8];
    uint64_t version = COMMIT(&r, { PUT("a", "1"), .ttl_ms = 10 }, { PUT("b", "1") }).version;
    const struct txn_step of_call = { .kind = TXN_COMMIT, .version = version + 1 };
    struct txn_op ended = { KEY("a"), .check = TXN_CHECK_ENDED, .number = version,
                            .expected = bytes_from(expires, sizeof expires) };
    store_u64(expires, 0);
    r.ms += 100;
    CHECK_EQ(RUN(&r, of_call, ended).rc, ERR_CONFLICT); /* it has another expiry */
    CHECK(row_of(&r, "a").live);
    ended.key = BYTES("b");
    for (int times = 0; times < 2; times++)
        CHECK_EQ(RUN(&r, of_call, ended).rc, ERR_OK);
    CHECK(row_of(&r, "b").expired);
    COMMIT(&r, { PUT("b", "2"), .ttl_ms = 1 });
    SWEEP(&r, { KEY("b") });
    CHECK(row_of(&r, "b").expired);
    CHECK_EQ(RUN(&r, of_call, ended).rc, ERR_CONFLICT);
    replica_close(&r);
}

TEST(a_second_attempt_gets_the_result_of_the_first_and_does_not_commit)
{
    struct replica r = replica_open();
    for (uint64_t attempt = 1; attempt <= 2; attempt++) {
        RUN(&r, step_of(TXN_LOCK, attempt), { ADD("a", 1) });
        for (int times = 0; times < 2; times++) {
            r.seq = 9;
            struct storage_result result = RUN(&r, step_of(TXN_DECIDE, attempt), { KEY("a") });
            CHECK(result.rc == ERR_OK && result.version == 1 && result.committed == (attempt == 1));
        }
        RUN(&r, step_of(attempt == 1 ? TXN_FINISH : TXN_RELEASE, attempt), { KEY("a") });
    }
    CHECK_BYTES(row_of(&r, "a").value, BYTES("1"));
    replica_close(&r);
}

TEST(a_request_that_meets_a_lock_does_nothing_and_may_be_repeated)
{
    struct replica r = replica_open();
    struct command puts[] = { { .kind = COMMAND_RAW_PUT, KEY("z"), .client_id = 1, .seq = 1 },
                              { .kind = COMMAND_RAW_PUT, KEY("a"), .client_id = 1, .seq = 2 } };
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") });
    CHECK(plain(&r, puts, 2).rc == ERR_KEY_LOCKED && !row_of(&r, "z").live);
    CHECK_EQ(plain(&r, puts + 1, 1).rc, ERR_KEY_LOCKED);
    RUN(&r, step_of(TXN_RELEASE, 1), { KEY("a") });
    CHECK(plain(&r, puts, 2).rc == ERR_OK && row_of(&r, "z").live && row_of(&r, "a").live);
    replica_close(&r);
}

/* ---- Timers and calls ---- */

#define TIMER(n) .sets_timer = true, .timer = { n, hlc_pack(9000, n), 0, BYTES("\1p") }
#define KEEP(k)  KEY(k), .write = TXN_WRITE_KEEP
#define CALL(r, ...)                                                                               \
    RUN(r,                                                                                         \
        ((struct txn_step){                                                                        \
            .kind = TXN_CALL, .number = hlc_pack((r)->ms, 0), .version = hlc_pack((r)->ms, 0) }),  \
        __VA_ARGS__)

static struct txn_change last_change(const struct replica *r)
{
    uint32_t count;
    const struct txn_change *changes = storage_apply_changes(r->apply, 0, &count);
    CHECK(count > 0);
    return changes[count - 1];
}

TEST(a_timer_outlasts_value_lock_and_tombstone_and_makes_no_event)
{
    struct replica r = replica_open();
    CALL(&r, { KEEP("a"), TIMER(1) });
    struct txn_change change = last_change(&r);
    CHECK(change.kind == TXN_CHANGE_SILENT && change.due == UINT64_MAX);
    CHECK(!row_of(&r, "a").live && row_of(&r, "a").changed == 0);
    CHECK_EQ(plain(&r, &(struct command){ .kind = COMMAND_CAS_DELETE, KEY("a") }, 1).version, 0);
    CHECK_EQ(COMMIT(&r, { PUT("a", "1"), .check = TXN_CHECK_ABSENT, .ttl_ms = 5 }).rc, ERR_OK);
    RUN(&r, step_of(TXN_LOCK, 1), { KEEP("a"), TIMER(2) });
    RUN(&r, step_of(TXN_RELEASE, 1), { KEY("a") });
    for (int sweeps = 0; sweeps < 2; sweeps++) {
        r.ms += 1000;
        SWEEP(&r, { KEY("a") });
        CHECK_EQ(last_change(&r).timer.due, hlc_pack(9000, 1));
        CHECK_EQ(row_of(&r, "a").expired, sweeps == 0);
    }
    CHECK_BYTES(row_of(&r, "a").timer.call, BYTES("\1p"));
    CALL(&r, { KEEP("a"), .sets_timer = true });
    CHECK(last_change(&r).timer.due == 0 && row_of(&r, "a").version == 0);
    replica_close(&r);
}

TEST(an_attempt_replaces_only_the_timer_that_it_has_read)
{
    struct replica r = replica_open();
    struct buf side = { 0 };
    char room[TXN_SUM_ROOM];
    CALL(&r, { PUT("a", "1"), TIMER(1) });
    uint64_t version = row_of(&r, "a").version;
    for (uint64_t id = 0; id < 2; id++)
        CHECK_EQ(RUN(&r, step_of(TXN_LOCK, 1),
                     { KEEP("a"), TIMER(2), .check = TXN_CHECK_TIMER, .number = id })
                     .rc,
                 id == 1 ? ERR_OK : ERR_CONFLICT);
    RUN(&r, step_of(TXN_DECIDE, 1), { KEY("a") });
    struct txn_row row = row_of(&r, "a");
    must(storage_get_raw(r.fixture.store, NS, BYTES("a"), &side, NULL));
    CHECK(row.timer.id == 1 && txn_preview_finish(&row, buf_bytes(&side), 0, room) &&
          row.timer.id == 2);
    RUN(&r, step_of(TXN_FINISH, 1), { KEY("a") });
    row = row_of(&r, "a");
    CHECK(row.timer.id == 2 && row.version == version && bytes_equal(row.value, BYTES("1")));
    buf_free(&side);
    replica_close(&r);
}

TEST(one_step_locks_the_primary_and_decides)
{
    struct replica r = replica_open();
    struct txn_step step = step_of(TXN_LOCK_AND_DECIDE, 1);
    uint64_t old = COMMIT(&r, { PUT("a", "0") }).version;
    CHECK_EQ(RUN(&r, step, { PUT("a", "1") }, { PUT("b", "1") }).rc, ERR_INVALID_ARGUMENT);
    CHECK_EQ(RUN(&r, step, { PUT("b", "1") }).rc, ERR_INVALID_ARGUMENT);
    CHECK_EQ(RUN(&r, step, { KEY("a") }).rc, ERR_INVALID_ARGUMENT);
    struct storage_result result = RUN(&r, step, { PUT("a", "1"), .check = TXN_CHECK_ABSENT });
    CHECK(result.rc == ERR_CONFLICT && !result.committed && row_of(&r, "a").lock.attempt == 0);
    step.lock.commit = 1;
    result = RUN(&r, step, { PUT("a", "1") });
    CHECK(result.committed && result.version > old);
    CHECK_EQ(RUN(&r, step, { PUT("a", "1") }).version, result.version);
    CHECK_EQ(RUN(&r, step_of(TXN_LOCK_AND_DECIDE, 2), { PUT("a", "2") }).rc, ERR_KEY_LOCKED);
    CHECK_EQ(RUN(&r, step_of(TXN_RESOLVE, 1), { KEY("a") }).version, result.version);
    RUN(&r, step_of(TXN_FINISH, 1), { KEY("a") });
    CHECK_BYTES(row_of(&r, "a").value, BYTES("1"));
    step = step_of(TXN_LOCK_AND_DECIDE, 2);
    step.lock.commit = 2 * VERSION;
    CHECK_EQ(RUN(&r, step, { PUT("a", "2") }).version, 2 * VERSION);
    RUN(&r, step_of(TXN_FINISH, 2), { KEY("a") });
    r.ms = DEADLINE_MS + 1;
    CHECK_EQ(RUN(&r, step_of(TXN_LOCK_AND_DECIDE, 3), { PUT("a", "3") }).rc, ERR_ABORTED);
    replica_close(&r);
}

TEST(a_pending_time_to_live_has_no_exact_preview)
{
    struct replica r = replica_open();
    struct buf side = { 0 };
    char room[TXN_SUM_ROOM];
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1"), .ttl_ms = 500 });
    RUN(&r, step_of(TXN_DECIDE, 1), { KEY("a") });
    struct txn_row row = row_of(&r, "a");
    must(storage_get_raw(r.fixture.store, NS, BYTES("a"), &side, NULL));
    CHECK(!txn_preview_finish(&row, buf_bytes(&side), 0, room) && row.lock.attempt != 0);
    CHECK(txn_preview_finish(&row, buf_bytes(&side), hlc_pack(9000, 0), room));
    CHECK_EQ(row.expires, hlc_pack(9500, 0));
    buf_free(&side);
    replica_close(&r);
}

TEST(values_expire_at_the_time_of_a_call_and_not_of_its_entry)
{
    struct replica r = replica_open();
    CALL(&r, { PUT("a", "1"), .expires = hlc_pack(5100, 0) });
    r.ms = 5200;
    for (uint64_t ms = 5099; ms <= 5100; ms++) {
        struct txn_step step = { .kind = TXN_CALL, .number = hlc_pack(ms, 0) };
        RUN(&r, step, { KEEP("a"), TIMER(ms) });
        CHECK_EQ(row_of(&r, "a").live, ms == 5099);
    }
    replica_close(&r);
}

/* ---- Batch sizes ---- */

static struct txn_op random_op(struct prng *p, const char *key, uint64_t ms)
{
    struct txn_op op = { KEY(key), .expected = BYTES("1"), .delta = 1 };
    op.check = prng_chance(p, 1, 3) ? prng_range(p, TXN_CHECK_ABSENT, TXN_CHECK_RANGE) : 0;
    op.check = op.check == TXN_CHECK_RANGE ? TXN_CHECK_UNCHANGED : op.check;
    op.number = hlc_pack(ms - prng_below(p, 2000), 0);
    op.write = prng_range(p, 0, TXN_WRITE_EXPIRE);
    op.keeps_expiry = prng_chance(p, 1, 4);
    op.sets_timer = prng_chance(p, 1, 4);
    op.timer = (struct txn_timer){ prng_below(p, 3), op.number, 0, BYTES("\1p") };
    op.value = BYTES(prng_chance(p, 3, 4) ? "1" : "");
    op.ttl_ms = prng_below(p, 2) * 700;
    return op;
}

/* Adds a step, or sometimes a command of a restore or a purge. */
static bool add_random_command(struct replica *r, struct prng *p)
{
    static const enum command_kind others[] = { COMMAND_ROW, COMMAND_PURGE, COMMAND_RAW_DELETE };
    const char *key = prng_chance(p, 1, 2) ? "a" : "b";
    if (prng_chance(p, 1, 15)) {
        fixture_add(&r->entry, &(struct command){ .kind = others[prng_below(p, 3)],
                                                  .namespace_id = NS,
                                                  KEY(key),
                                                  .expected_version = hlc_pack(r->ms, 0),
                                                  .value = bytes_from("\1\1\1\0\0\0"
                                                                      "7",
                                                                      7) });
        return true;
    }
    if (prng_chance(p, 1, 3)) {
        struct call call = { r->ms / 100 + prng_below(p, 9), key, key,
                             r->ms / 100 - prng_below(p, 40), prng_below(p, 4) };
        r->keep = (struct txn_keep){ (uint32_t)prng_below(p, 3), (uint32_t)prng_below(p, 16), 0 };
        add_calls(r, &call, 1);
        return true;
    }
    struct txn_step step = step_of(prng_range(p, TXN_RAW, TXN_CALL), 1);
    step.result = BYTES(step.kind == TXN_DECIDE ? key : "");
    if (prng_chance(p, 1, 4)) {
        step = step_of(prng_chance(p, 3, 4) ? TXN_REPLY : TXN_DECIDE, prng_range(p, 1, 2));
        step.keep = (struct txn_keep){ 1, 8, 2 };
        step.number = prng_below(p, 2);
        step.result = BYTES(step.kind == TXN_REPLY ? key : "");
    }
    struct txn_op ops[3] = { random_op(p, key, r->ms) };
    if (prng_chance(p, 1, 2))
        ops[1] = random_op(p, "c", r->ms);
    step.lock.deadline = hlc_pack(r->ms - 500 + prng_below(p, 2000), 0);
    step.saves_room = prng_chance(p, 1, 3);
    r->seq = prng_chance(p, 1, 4) || step.keep.seconds != 0 ? r->ms / 300 : 0;
    return add_step(r, step, ops) == ERR_OK;
}

/* Appends the result and the changes of an entry. */
static void describe(const struct replica *r, uint32_t slot, struct buf *out)
{
    const struct storage_result *result = storage_apply_result(r->apply, slot, 0, NULL);
    uint32_t count;
    const struct txn_change *changes = storage_apply_changes(r->apply, slot, &count);
    must_printf(out, "\n%d %ju %d ", result->rc, (uintmax_t)result->version, result->committed);
    must_append(out, buf_bytes(&result->value));
    for (uint32_t i = 0; i < count; i++) {
        must_printf(out, ", %d %ju ", changes[i].kind, (uintmax_t)changes[i].due);
        must_append(out, changes[i].previous);
        must_append(out, changes[i].value);
    }
}

/* Makes an entry with a random step in `r->entry`. */
static void draw_step(struct replica *r, struct prng *p)
{
    struct txn_step step;
    struct txn_op ops[3] = { 0 };
    do {
        r->ms += prng_below(p, 200);
        begin_entry(r);
        step = step_of(prng_range(p, TXN_RAW, TXN_CALL), 1);
        step.lock.deadline = hlc_pack(r->ms - 500 + prng_below(p, 2000), 0);
        step.keeps_history = prng_chance(p, 1, 2);
        step.saves_room = prng_chance(p, 1, 3);
        ops[0] = random_op(p, prng_chance(p, 1, 2) ? "a" : "b", r->ms);
        ops[1] = prng_chance(p, 1, 2) ? random_op(p, "ccc", r->ms) : (struct txn_op){ 0 };
        if (prng_chance(p, 1, 4))
            ops[0].lease = (struct txn_lease){ BYTES("lease"), 300 };
    } while (add_step(r, step, ops) != ERR_OK);
    storage_entry_end(&r->entry, 1);
}

static bool is_unlisted(struct replica *r, const char *key)
{
    struct txn_row row = row_of(r, key);
    return txn_row_is_unlisted(&row);
}

/* The bytes are exact only without locks, whose writes are not counted. Their parts are always exact. */
TEST(counted_growth_of_steps_adds_up_to_the_measured_size)
{
    enum { ROUNDS = 3000, ENTRIES_MAX = 4 };
    const struct storage_range all = { .end_unbounded = true };
    struct replica r = replica_open();
    struct prng p;
    int64_t bytes = 0, live = 0, tombstones = 0, keys = 0;
    unsigned exact = 0;
    struct mode mode = mode_make_txn(/* retention_s */ 1);
    struct map modes;
    map_init(&modes, /* seed */ 0);
    must(map_put_u64(&modes, NS, &mode, NULL));
    prng_seed(&p, 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct buf entries[ENTRIES_MAX];
        struct storage_size size;
        uint32_t count = (uint32_t)prng_range(&p, 1, ENTRIES_MAX);
        for (uint32_t i = 0; i < count; i++) {
            draw_step(&r, &p);
            entries[i] = buf_take(&r.entry);
        }
        apply_entries(&r, entries, count);
        for (uint32_t i = 0; i < count; i++) {
            struct storage_growth growth = storage_apply_growth(r.apply, i);
            CHECK(growth.shifted >= (uint64_t)llabs(growth.bytes) && growth.other_commands == 0);
            CHECK(growth.shifted >= (uint64_t)llabs(growth.live));
            bytes += growth.bytes;
            live += growth.live;
            tombstones += growth.tombstones;
            keys += growth.keys;
            buf_free(&entries[i]);
        }
        must(storage_estimate(r.fixture.store, &all, &modes, /* expected */ 0, &size, NULL));
        storage_size_free(&size);
        CHECK_EQ(keys, size.keys);
        CHECK_EQ(live, size.live);
        CHECK_EQ(tombstones, size.tombstones);
        CHECK_EQ(size.has_unlisted,
                 is_unlisted(&r, "a") || is_unlisted(&r, "b") || is_unlisted(&r, "ccc"));
        if (row_of(&r, "a").lock.attempt + row_of(&r, "b").lock.attempt +
                row_of(&r, "ccc").lock.attempt ==
            0) {
            CHECK_EQ(bytes, size.bytes);
            exact++;
        }
    }
    CHECK(exact > ROUNDS / 10);
    map_free(&modes);
    replica_close(&r);
}

TEST(rows_results_and_changes_do_not_depend_on_batch_sizes)
{
    enum { ROUNDS = 3000, ENTRIES_MAX = 12 };
    struct replica single = replica_open(), batched = replica_open();
    struct prng p;
    prng_seed(&p, 1);
    apply_set_sessions_max(single.fixture.store->apply, 3, /* in_memory */ 1);
    apply_set_sessions_max(batched.fixture.store->apply, 3, 0);
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct buf entries[ENTRIES_MAX] = { 0 }, want = { 0 }, have = { 0 };
        struct digest digests[2];
        uint32_t count = (uint32_t)prng_range(&p, 1, ENTRIES_MAX);
        for (uint32_t i = 0; i < count; i++) {
            single.ms += prng_below(&p, 200);
            do
                begin_entry(&single);
            while (!add_random_command(&single, &p));
            end_entry(&single, 1);
            describe(&single, 0, &want);
            entries[i] = buf_take(&single.entry);
        }
        apply_entries(&batched, entries, count);
        for (uint32_t i = 0; i < count; i++)
            describe(&batched, i, &have);
        CHECK_BYTES(buf_bytes(&have), buf_bytes(&want));
        must(storage_digest(single.fixture.store, &digests[0], NULL));
        must(storage_digest(batched.fixture.store, &digests[1], NULL));
        CHECK(memcmp(&digests[0], &digests[1], sizeof *digests) == 0);
        for (uint32_t i = 0; i < count; i++)
            buf_free(&entries[i]);
        buf_free(&want);
        buf_free(&have);
    }
    replica_close(&single);
    replica_close(&batched);
}

static void touch_large_values(bool with_meta, uint64_t engine_batches)
{
    enum { KEYS = 20, ENTRIES = 2 * KEYS };
    struct replica r = replica_open();
    struct buf entries[ENTRIES];
    char *text = memset(must_malloc(TXN_VALUE_MAX), 'v', TXN_VALUE_MAX), keys[KEYS][2] = { 0 };
    struct bytes value = bytes_from(text, TXN_VALUE_MAX);
    for (unsigned i = 0; i < KEYS; i++) {
        keys[i][0] = (char)('a' + i);
        COMMIT(&r, { KEY(keys[i]), .write = TXN_WRITE_PUT, .value = value, .ttl_ms = 1000 });
    }
    for (unsigned i = 0; i < ENTRIES; i++) {
        struct txn_op ops[2] = { { KEY(keys[i % KEYS]), .write = TXN_WRITE_TOUCH,
                                   .ttl_ms = 2000 } };
        begin_entry(&r);
        must(add_step(&r, (struct txn_step){ .kind = TXN_COMMIT }, ops));
        storage_entry_end(&r.entry, 1);
        entries[i] = buf_take(&r.entry);
    }
    r.with_meta = with_meta;
    uint64_t before = storage_batch(r.fixture.store);
    apply_entries(&r, entries, ENTRIES);
    CHECK_EQ(storage_batch(r.fixture.store) - before, engine_batches);
    for (uint32_t i = 0, count; i < ENTRIES; i++) {
        const struct txn_change *change = storage_apply_changes(r.apply, i, &count);
        struct txn_row row = row_of(&r, keys[i % KEYS]);
        CHECK(count == 1 && bytes_equal(change->key, BYTES(keys[i % KEYS])));
        CHECK(bytes_equal(row.value, value) && (row.expires == change->due) == (i >= KEYS));
        buf_free(&entries[i]);
    }
    free(text);
    replica_close(&r);
}

TEST(small_entries_that_rewrite_large_values_get_several_engine_batches)
{
    touch_large_values(/* with_meta */ false, 3);
}

TEST(entries_and_metadata_stay_in_one_engine_batch)
{
    touch_large_values(/* with_meta */ true, 1);
}

TEST_MAIN()
