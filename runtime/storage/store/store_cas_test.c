/* Tests compare-and-swap, also within one log entry and after a restart. Also tests log batches, namespaces and scans.
 * A prefix such as d50 in a test's name refers to a known pitfall in docs/internals/traps.md. */
#include "testing/fixture.h"

#include "store_int.h"

/* A step in the life of a versioned key, and its expected result. DELETE_IF deletes the key only if it has the version
 * `expected`. */
enum action { CAS, DELETE, DELETE_IF, REOPEN, CRASH };
struct step {
    enum action action;
    uint64_t expected;
    const char *value;
    err_t rc;
    uint64_t version; /* in the result */
    bool absent;      /* in the result: the key has no value */
};

static const struct step life_of_a_key[] = {
    /* action, expected version, value; then the result: rc, version, absent */
    { DELETE, 0, "", ERR_NOT_FOUND, 0, true }, /* never written */
    { DELETE_IF, 0, "", ERR_NOT_FOUND, 0, true },
    { CAS, 1, "x", ERR_CONFLICT, 0, true },  /* a key that never existed has version 0, not 1 */
    { CAS, 0, "a", ERR_OK, 1, false },       /* create */
    { CAS, 0, "x", ERR_CONFLICT, 1, false }, /* expects that the key does not exist */
    { CAS, 2, "x", ERR_CONFLICT, 1, false },
    { CAS, 1, "b", ERR_OK, 2, false },
    { CAS, 1, "x", ERR_CONFLICT, 2, false }, /* an old version never matches again */
    { REOPEN, 0, NULL, ERR_OK, 0, false },
    { DELETE_IF, 1, "", ERR_CONFLICT, 2, false },
    { DELETE_IF, 0, "", ERR_CONFLICT, 2, false },
    { DELETE_IF, 2, "", ERR_OK, 3, false }, /* a delete makes a new version too */
    { DELETE, 0, "", ERR_NOT_FOUND, 3, true },
    { CAS, 3, "x", ERR_CONFLICT, 3, true }, /* the version of a tombstone never matches */
    /* the version of an older value never matches either */
    { CAS, 1, "x", ERR_CONFLICT, 3, true },
    { CRASH, 0, NULL, ERR_OK, 0, false },
    /* creates the key again; its versions continue after that of the tombstone */
    { CAS, 0, "c", ERR_OK, 4, false },
    { CAS, 1, "x", ERR_CONFLICT, 4, false },
    { DELETE, 0, "", ERR_OK, 5, false },
    { CAS, 0, "", ERR_OK, 6, false }, /* an empty value is a value */
    { CRASH, 0, NULL, ERR_OK, 0, false },
    { CAS, 6, "d", ERR_OK, 7, false },
};

/* Does one step, and checks its result. `value` keeps what the last successful CAS has written. */
static void do_action(struct fixture *fixture, const struct step *step, char *value)
{
    struct err e = { 0 };
    struct storage_result result = { 0 };
    struct bytes key = BYTES("key");
    err_t rc = ERR_OK;
    if (step->action == REOPEN || step->action == CRASH) {
        if (step->action == REOPEN) {
            storage_close(fixture->store);
            fixture->store = NULL;
        } else {
            fixture_crash(fixture, SIM_CRASH_LOSE);
        }
        fixture_reopen(fixture);
        return;
    }
    if (step->action == CAS)
        rc = storage_cas(fixture->store, 1, key, step->expected, BYTES(step->value),
                         /* want_current */ true, &result, &e);
    else
        rc = storage_delete_cas(fixture->store, 1, key, step->action == DELETE_IF, step->expected,
                                &result, &e);
    CHECK_EQ(rc, step->rc);
    CHECK_EQ(result.version, step->version);
    CHECK_EQ(result.absent, step->absent);
    CHECK_EQ(result.has_value, step->action == CAS && rc == ERR_CONFLICT && !step->absent);
    if (result.has_value)
        CHECK_BYTES(buf_bytes(&result.value), BYTES(value));
    if (rc == ERR_OK && step->action == CAS)
        snprintf(value, 32, "%s", step->value);
    storage_result_free(&result);
}

TEST(d50_life_of_a_versioned_key)
{
    struct fixture fixture = fixture_ready(1);
    char value[32] = "";
    for (size_t i = 0; i < sizeof life_of_a_key / sizeof life_of_a_key[0]; i++) {
        do_action(&fixture, &life_of_a_key[i], value);
        const struct step *step = &life_of_a_key[i];
        if (step->action == REOPEN || step->action == CRASH)
            continue;
        struct buf got = { 0 };
        uint64_t version = 99;
        struct err e = { 0 };
        /* after each step, a read must find the version and the value that the step has left */
        bool live = step->rc == ERR_OK ? step->action == CAS : !step->absent;
        CHECK_EQ(storage_get_cas(fixture.store, 1, BYTES("key"), &version, &got, &e),
                 live ? ERR_OK : ERR_NOT_FOUND);
        CHECK_EQ(version, step->version);
        if (live)
            CHECK_BYTES(buf_bytes(&got), BYTES(value));
        buf_free(&got);
    }
    fixture_free(&fixture);
}

/* A conflict can return the key's current value, up to 1 MB. An entry can have 65535 such commands, so its results
 * could need 64 GB. Every replica would run out of memory, and would do so again when it replays the entry after a
 * restart. So only the first 16 MB of values are returned; the other conflicts come without a value. */
TEST(cas_values_of_one_entry_have_a_limit)
{
    enum { CONFLICTS = 40 };
    static uint8_t large[COMMAND_VALUE_MAX];
    struct fixture fixture = fixture_ready(2);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct command c = { .kind = COMMAND_CAS,
                         .namespace_id = 1,
                         .key = BYTES("key"),
                         .value = bytes_from(large, sizeof large),
                         .want_current = true };
    struct buf entry = { 0 };
    uint32_t slot;
    size_t bytes = 0;
    CHECK_EQ(storage_entry_begin(&entry, 5, 1), ERR_OK);
    /* the first command creates the key; the others expect version 0 too, and so conflict */
    fixture_add(&entry, &c);
    c.value = BYTES("other");
    for (unsigned i = 0; i < CONFLICTS; i++)
        fixture_add(&entry, &c);
    storage_entry_end(&entry, 1 + CONFLICTS);
    fixture_entry(&fixture, 1, 1, buf_bytes(&entry), apply, &slot);
    for (uint32_t i = 1; i <= CONFLICTS; i++) {
        const struct storage_result *r = storage_apply_result(apply, slot, i, NULL);
        CHECK_EQ(r->rc, ERR_CONFLICT);
        CHECK_EQ(r->version, 1);
        CHECK_EQ(r->has_value, r->value.len > 0);
        CHECK_EQ(r->no_room, !r->has_value);
        bytes += r->value.len;
    }
    CHECK_EQ(bytes, 16 * sizeof large); /* CONFLICT_BYTES_MAX in apply.c */
    storage_apply_free(apply);
    buf_free(&entry);
    fixture_free(&fixture);
}

/* All steps of life_of_a_key are put into one log entry. Each command sees the writes of the commands before it, so the
 * results must be the same as if each command had an entry of its own. */
TEST(d49_commands_of_one_entry_see_each_other)
{
    struct fixture fixture = fixture_ready(2);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct buf entry = { 0 };
    size_t steps = sizeof life_of_a_key / sizeof life_of_a_key[0];
    uint16_t count = 0;
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 1), ERR_OK);
    for (size_t i = 0; i < steps; i++) {
        const struct step *step = &life_of_a_key[i];
        if (step->action == REOPEN || step->action == CRASH)
            continue;
        struct command c = { .kind = step->action == CAS ? COMMAND_CAS : COMMAND_CAS_DELETE,
                             .namespace_id = 1,
                             .key = BYTES("key"),
                             .value = BYTES(step->value),
                             .expected_version = step->expected,
                             .conditional = step->action == DELETE_IF };
        fixture_add(&entry, &c);
        count++;
    }
    storage_entry_end(&entry, count);
    CHECK_EQ(storage_entry_hlc(buf_bytes(&entry)), 5);
    fixture_entry(&fixture, 1, 1, buf_bytes(&entry), apply, &slot);
    CHECK_EQ(storage_apply_outcome(apply, slot), ERR_OK);
    CHECK_EQ(storage_apply_commands(apply, slot), count);
    CHECK_EQ(storage_apply_hlc(apply, slot), 5);
    for (size_t i = 0, at = 0; i < steps; i++) {
        const struct step *step = &life_of_a_key[i];
        if (step->action == REOPEN || step->action == CRASH)
            continue;
        const struct command *command;
        const struct storage_result *result =
            storage_apply_result(apply, slot, (uint32_t)at++, &command);
        CHECK_EQ(result->rc, step->rc);
        CHECK_EQ(result->version, step->version);
        CHECK_EQ(command->expected_version, step->expected);
    }
    storage_apply_free(apply);
    buf_free(&entry);
    for (unsigned round = 0; round < 2; round++) {
        struct buf got = { 0 };
        uint64_t version = 0;
        CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("key"), &version, &got, &e), e);
        CHECK_EQ(version, 7);
        CHECK_BYTES(buf_bytes(&got), BYTES("d"));
        buf_free(&got);
        /* the restarted store applies the log again, with the same result */
        fixture_crash(&fixture, SIM_CRASH_KILL);
        fixture_reopen(&fixture);
    }
    CHECK_EQ(fixture.replayed, 1);
    fixture_free(&fixture);
}

/* Writes a row directly into the engine, and reopens the store. `hex`: the value. */
static void write_engine_row(struct fixture *fixture, enum engine_family family, struct bytes key,
                             const char *hex)
{
    struct err e = { 0 };
    struct engine_batch *batch = engine_mem.batch_new(fixture->store->engine);
    struct buf value = test_hex(hex);
    uint64_t last;
    engine_mem.put(batch, family, key, buf_bytes(&value));
    CHECK_OK(engine_mem.last(fixture->store->engine, &last, &e), e);
    CHECK_OK(engine_mem.write(fixture->store->engine, batch, last + 1, &e), e);
    CHECK_OK(engine_mem.flush(fixture->store->engine, &e), e);
    engine_mem.batch_free(batch);
    buf_free(&value);
    storage_abandon(fixture->store);
    /* the write has bypassed the store, whose batch number is now stale; an open reads it from the engine again */
    fixture_reopen(fixture);
}

TEST(d53_cas_fails_on_damaged_records_and_on_the_highest_version)
{
    struct fixture fixture = fixture_ready(3);
    struct err e = { 0 };
    struct storage_result result;
    struct buf got = { 0 };
    uint64_t version;
    /* The value of "short" and the tombstone of "bad" are too short to hold a version. The value of "end" and the
     * tombstone of "gone" have the highest version. Keys begin with the namespace, 1; those of tombstones with 't'. */
    write_engine_row(&fixture, ENGINE_CAS, bytes_from("\0\0\0\1short", 9), "00000000000001");
    write_engine_row(&fixture, ENGINE_CAS, bytes_from("\0\0\0\1end", 7), "ffffffffffffffff76");
    write_engine_row(&fixture, ENGINE_META, bytes_from("t\0\0\0\1gone", 9), "ffffffffffffffff");
    write_engine_row(&fixture, ENGINE_META, bytes_from("t\0\0\0\1bad", 8), "ffff");
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("short"), 0, BYTES("x"), /* want_current */ false,
                         &result, &e),
             ERR_CORRUPTION);
    CHECK_EQ(storage_delete_cas(fixture.store, 1, BYTES("short"), /* conditional */ false, 0,
                                &result, &e),
             ERR_CORRUPTION);
    CHECK_EQ(storage_get_cas(fixture.store, 1, BYTES("short"), &version, &got, &e), ERR_CORRUPTION);
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("bad"), 0, BYTES("x"), /* want_current */ false,
                         &result, &e),
             ERR_CORRUPTION);
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("end"), UINT64_MAX, BYTES("x"),
                         /* want_current */ false, &result, &e),
             ERR_OVERFLOW);
    CHECK_EQ(
        storage_delete_cas(fixture.store, 1, BYTES("end"), /* conditional */ false, 0, &result, &e),
        ERR_OVERFLOW);
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("gone"), 0, BYTES("x"), /* want_current */ false,
                         &result, &e),
             ERR_OVERFLOW);
    CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("end"), &version, &got, &e), e);
    CHECK_EQ(version, UINT64_MAX);
    CHECK_BYTES(buf_bytes(&got), BYTES("v"));
    buf_clear(&got);
    CHECK_EQ(storage_get_cas(fixture.store, 1, BYTES("gone"), &version, &got, &e), ERR_NOT_FOUND);
    CHECK_EQ(version, UINT64_MAX);
    /* the store still works */
    CHECK_OK(storage_cas(fixture.store, 1, BYTES("fine"), 0, BYTES("x"), /* want_current */ false,
                         &result, &e),
             e);
    buf_free(&got);
    fixture_free(&fixture);
}

/* A raw key and a versioned key with the same name are independent. */
TEST(d52_raw_and_versioned_keys_are_disjoint)
{
    struct fixture fixture = fixture_ready(4);
    struct err e = { 0 };
    struct storage_result result;
    struct buf got = { 0 };
    uint64_t version = 0;
    CHECK_OK(storage_cas(fixture.store, 1, BYTES("k"), 0, BYTES("versioned"),
                         /* want_current */ false, &result, &e),
             e);
    CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES("k"), &got, &e), ERR_NOT_FOUND);
    fixture_put(&fixture, "k", "raw");
    CHECK_OK(storage_delete_raw(fixture.store, 1, BYTES("k"), &e), e);
    CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("k"), &version, &got, &e), e);
    CHECK_EQ(version, 1);
    CHECK_BYTES(buf_bytes(&got), BYTES("versioned"));
    buf_free(&got);
    fixture_free(&fixture);
}

/* A read encodes a short key on the stack, and a long one in allocated memory. */
TEST(get_appends_only_the_value_for_keys_of_any_length)
{
    static const uint8_t zeros[300];
    struct fixture fixture = fixture_ready(5);
    struct err e = { 0 };
    struct storage_result result;
    struct buf got = { 0 };
    for (size_t len = 248; len <= 256; len++) {
        struct bytes key = bytes_from(zeros, len);
        uint64_t version;
        CHECK_OK(storage_cas(fixture.store, 1, key, 0, BYTES("value"), false, &result, &e), e);
        for (int again = 0; again < 2; again++)
            CHECK_OK(storage_get_cas(fixture.store, 1, key, &version, &got, &e), e);
        CHECK_EQ(version, result.version);
        CHECK_OK(storage_delete_cas(fixture.store, 1, key, false, 0, &result, &e), e);
        CHECK_EQ(storage_get_cas(fixture.store, 1, key, &version, &got, &e), ERR_NOT_FOUND);
        CHECK_EQ(version, result.version);
        CHECK(bytes_equal(buf_bytes(&got), BYTES("valuevalue")));
        buf_free(&got);
    }
    fixture_free(&fixture);
}

TEST(empty_values_binary_keys_and_limits)
{
    struct fixture fixture = fixture_ready(5);
    struct err e = { 0 };
    struct storage_result result;
    struct buf got = { 0 };
    static uint8_t zeros[COMMAND_VALUE_MAX + 1];
    struct bytes binary_key = bytes_from("\0\xff\0", 3);
    CHECK_OK(storage_put_raw(fixture.store, 1, binary_key, BYTES(""), &e), e);
    CHECK_OK(storage_get_raw(fixture.store, 1, binary_key, &got, &e), e);
    CHECK_EQ(got.len, 0);
    CHECK_EQ(storage_get_raw(fixture.store, 1, bytes_from("\0\xff", 2), &got, &e), ERR_NOT_FOUND);
    CHECK_EQ(storage_put_raw(fixture.store, 1, BYTES(""), BYTES("v"), &e), ERR_INVALID_ARGUMENT);
    CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES(""), &got, &e), ERR_INVALID_ARGUMENT);
    CHECK_OK(storage_put_raw(fixture.store, 1, bytes_from(zeros, COMMAND_KEY_MAX), BYTES("v"), &e),
             e);
    CHECK_EQ(
        storage_put_raw(fixture.store, 1, bytes_from(zeros, COMMAND_KEY_MAX + 1), BYTES("v"), &e),
        ERR_TOO_LARGE);
    CHECK_CONTAINS(e.msg, "key_max");
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("k"), 0, bytes_from(zeros, COMMAND_VALUE_MAX + 1),
                         /* want_current */ false, &result, &e),
             ERR_TOO_LARGE);
    CHECK_CONTAINS(e.msg, "value_max");
    /* this value is within its limit, but does not fit into a segment of the log */
    CHECK_EQ(storage_put_raw(fixture.store, 1, BYTES("k"), bytes_from(zeros, FIXTURE_SEGMENT), &e),
             ERR_TOO_LARGE);
    CHECK_CONTAINS(e.msg, "segment_bytes is too small");
    CHECK_EQ(storage_health(fixture.store, &e), ERR_OK);
    storage_close(fixture.store);
    fixture.store = NULL;
    /* with larger segments the largest value is accepted, and survives a crash */
    fixture.config.segment_bytes = 4 << 20;
    fixture_reopen(&fixture);
    CHECK_OK(
        storage_put_raw(fixture.store, 1, BYTES("k"), bytes_from(zeros, COMMAND_VALUE_MAX), &e), e);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_OK(storage_get_raw(fixture.store, 1, BYTES("k"), &got, &e), e);
    CHECK_EQ(got.len, COMMAND_VALUE_MAX);
    buf_free(&got);
    fixture_free(&fixture);
}

/* ---- Batches ---- */

TEST(a_log_batch_of_exactly_the_maximum_size_is_accepted)
{
    struct fixture fixture = fixture_ready(6);
    struct err e = { 0 };
    static uint8_t data[FIXTURE_SEGMENT];
    /* The batch gets two records: one with a large entry, and one without entries. At first they are one byte too large
     * together, so the second is refused. With an entry that is one byte shorter, they fill the batch exactly. */
    size_t entry_max = storage_entry_max(fixture.store),
           empty_record_bytes = WAL_RECORD_HEADER + WAL_APPEND_HEADER;
    struct storage_records *records = storage_records_new(fixture.store);
    struct raft_hs hs = { 1, 1, 0 };
    struct raft_ent ent = {
        .term = 1, .index = 1, .len = (uint32_t)(entry_max - empty_record_bytes + 1), .data = data
    };
    CHECK_EQ(storage_records_append(records, 1, hs, &ent, 1), ERR_OK);
    CHECK_EQ(storage_records_append(records, 2, hs, NULL, 0), ERR_TOO_LARGE);
    storage_records_reset(records);
    ent.len--;
    CHECK_EQ(storage_records_append(records, 1, hs, &ent, 1), ERR_OK);
    CHECK_EQ(storage_records_append(records, 2, hs, NULL, 0), ERR_OK);
    CHECK_EQ(storage_records_bytes(records), storage_records_max(fixture.store));
    CHECK_EQ(storage_records_append(records, 3, hs, NULL, 0), ERR_TOO_LARGE);
    uint64_t before = fixture.store->wal_bytes;
    /* the full batch fits into a segment of the log */
    CHECK_OK(storage_sync(fixture.store, records, &e), e);
    CHECK_EQ(fixture.store->wal_bytes - before, FIXTURE_SEGMENT - WAL_BLOCK);
    storage_records_free(records);
    fixture_free(&fixture);
}

/* A follower must accept an entry that is larger than its own log segments, because the leader may have larger ones.
 * The entry must survive a crash; `i` selects the kind of crash (enum sim_crash). */
TEST(an_entry_may_be_larger_than_a_segment)
{
    static uint8_t data[WAL_BATCH_MAX];
    for (unsigned i = 0; i < 6; i++) {
        struct fixture fixture = fixture_ready(i + 1);
        struct err e = { 0 };
        struct buf bytes = { 0 };
        struct raft_ent ent = {
            .term = 1, .index = 1, .len = COMMAND_ENTRY_MAX, .type = RAFT_ENT_CONF, .data = data
        };
        struct raft_ent got;
        uint32_t n;
        fixture.replays = false;
        fixture_crash(&fixture, SIM_CRASH_KEEP);
        fixture_reopen(&fixture);
        if (i % 2 == 0)
            /* creates a spare segment, which is too small for the entry */
            CHECK_OK(storage_preallocate(fixture.store, &e), e);
        data[COMMAND_ENTRY_MAX - 1] = 7;
        struct storage_records *records = storage_records_new(fixture.store);
        struct raft_hs hs = { 1, 1, 0 };
        /* An oversized record fits as the first of a batch. After it, only a record about the store itself fits. */
        CHECK_EQ(storage_records_append(records, /* region */ 9, hs, &ent, 1), ERR_OK);
        CHECK_EQ(storage_records_append(records, /* region */ 8, hs, NULL, 0), ERR_TOO_LARGE);
        CHECK_EQ(storage_records_local(records, STORAGE_LOCAL_HLC, BYTES("ab")), ERR_OK);
        /* for i = 2 and 3 the first sync fails for lack of a file descriptor; a retry with the same records must
         * work */
        if (i / 2 == 1)
            sim_disk_plan_fault(fixture.disk, SIM_FAULT_DESCRIPTOR, "/store/wal", 1 + i % 2);
        err_t rc = storage_sync(fixture.store, records, &e);
        CHECK_EQ(rc, i / 2 == 1 ? ERR_DISK_FULL : ERR_OK);
        if (rc != ERR_OK)
            CHECK_OK(storage_sync(fixture.store, records, &e), e);
        ent.index = 2, ent.len = 10;
        CHECK_OK(fixture_append(&fixture, 9, hs, &ent, 1, &e), e);
        fixture_crash(&fixture, (enum sim_crash)i);
        fixture_reopen(&fixture);
        CHECK_OK(storage_entries(fixture.store, /* region */ 9, /* lo */ 1, /* hi */ 2, SIZE_MAX,
                                 /* cap */ 1, &bytes, &got, &n, &e),
                 e);
        CHECK_EQ(n, 1);
        CHECK_BYTES(bytes_from(got.data, got.len), bytes_from(data, COMMAND_ENTRY_MAX));
        buf_free(&bytes);
        storage_records_free(records);
        fixture_free(&fixture);
    }
}

TEST(one_entry_is_one_batch_and_one_sync)
{
    struct fixture fixture = fixture_ready(7);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct storage_stats before, after;
    struct buf entry = { 0 };
    uint32_t slot;
    storage_stats(fixture.store, &before);
    uint64_t effects = sim_disk_effects(fixture.disk);
    CHECK_EQ(storage_entry_begin(&entry, 0, 1), ERR_OK);
    for (unsigned i = 0; i < 100; i++) {
        char key[8];
        snprintf(key, sizeof key, "k%u", i);
        struct command c = {
            .kind = COMMAND_RAW_PUT, .namespace_id = 1, .key = BYTES(key), .value = BYTES("v")
        };
        fixture_add(&entry, &c);
    }
    storage_entry_end(&entry, 100);
    fixture_entry(&fixture, 1, 1, buf_bytes(&entry), apply, &slot);
    CHECK_EQ(sim_disk_effects(fixture.disk) - effects, 2); /* one write, one sync */
    storage_stats(fixture.store, &after);
    CHECK_EQ(after.batches - before.batches, 1);
    CHECK_EQ(after.commands - before.commands, 100);
    CHECK_EQ(after.wal_bytes - before.wal_bytes, WAL_BLOCK);
    storage_apply_free(apply);
    buf_free(&entry);
    fixture_expect(&fixture, "k99", "v");
    fixture_free(&fixture);
}

TEST(the_last_raw_write_of_a_key_in_a_batch_wins)
{
    static const char *const writes[][2] = { { "c", "1" },  { "b", "2" }, { "a", NULL },
                                             { "b", NULL }, { "c", "3" }, { "a", "4" } };
    struct fixture fixture = fixture_ready(7);
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct buf entry = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, 0, 1), ERR_OK);
    for (unsigned i = 0; i < 6; i++) {
        const char *value = writes[i][1];
        struct command c = { .kind = value != NULL ? COMMAND_RAW_PUT : COMMAND_RAW_DELETE,
                             .namespace_id = 1,
                             .key = BYTES(writes[i][0]),
                             .value = bytes_from(value, value != NULL ? 1 : 0) };
        fixture_add(&entry, &c);
    }
    storage_entry_end(&entry, 6);
    fixture_entry(&fixture, 1, 1, buf_bytes(&entry), apply, &slot);
    fixture_expect(&fixture, "a", "4");
    CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES("b"), &entry, NULL), ERR_NOT_FOUND);
    fixture_expect(&fixture, "c", "3");
    storage_apply_free(apply);
    buf_free(&entry);
    fixture_free(&fixture);
}

/* ---- Namespaces ---- */

static void print_namespace(void *user, const struct storage_namespace *ns)
{
    struct buf *names = user;
    CHECK_EQ(buf_printf(names, "%u:%s:%s ", ns->id, ns->name, ns->mode.text), ERR_OK);
}

TEST(namespaces_are_durable_and_separate)
{
    struct fixture fixture = fixture_ready(8);
    struct err e = { 0 };
    struct storage_result result;
    struct buf got = { 0 };
    CHECK(!storage_namespace_exists(fixture.store, 2));
    CHECK(!storage_namespace_exists(fixture.store, 0)); /* it belongs to the system */
    CHECK_EQ(storage_namespace_next(fixture.store), 2);
    CHECK_OK(storage_create_namespace(fixture.store, 7, BYTES("orders"), BYTES("strong"), &e), e);
    CHECK_EQ(storage_create_namespace(fixture.store, 7, BYTES("other"), BYTES("strong"), &e),
             ERR_ALREADY_EXISTS);
    CHECK_EQ(storage_create_namespace(fixture.store, 8, BYTES("orders"), BYTES("strong"), &e),
             ERR_ALREADY_EXISTS);
    CHECK_EQ(storage_create_namespace(fixture.store, 8, BYTES("default"), BYTES("strong"), &e),
             ERR_ALREADY_EXISTS);
    CHECK_EQ(storage_create_namespace(fixture.store, 8, BYTES("x"), BYTES("possible"), &e),
             ERR_INVALID_ARGUMENT);
    CHECK_OK(storage_create_namespace(fixture.store, 3, BYTES("events"), BYTES("strong"), &e), e);
    CHECK_EQ(storage_namespace_next(fixture.store), 8);
    CHECK_OK(storage_put_raw(fixture.store, 7, BYTES("k"), BYTES("seven"), &e), e);
    CHECK_OK(storage_cas(fixture.store, 3, BYTES("k"), 0, BYTES("three"), /* want_current */ false,
                         &result, &e),
             e);
    for (unsigned round = 0; round < 3; round++) {
        buf_clear(&got);
        storage_namespaces(fixture.store, print_namespace, &got);
        CHECK_BYTES(buf_bytes(&got), BYTES("1:default:strong 3:events:strong 7:orders:strong "));
        buf_clear(&got);
        CHECK_OK(storage_get_raw(fixture.store, 7, BYTES("k"), &got, &e), e);
        CHECK_BYTES(buf_bytes(&got), BYTES("seven"));
        CHECK_EQ(storage_get_raw(fixture.store, 1, BYTES("k"), &got, &e), ERR_NOT_FOUND);
        CHECK_EQ(storage_get_raw(fixture.store, 3, BYTES("k"), &got, &e), ERR_NOT_FOUND);
        struct storage_namespace ns;
        CHECK_EQ(storage_namespace_find(fixture.store, BYTES("orders"), &ns), ERR_OK);
        CHECK_EQ(ns.id, 7);
        CHECK_EQ(storage_namespace_find(fixture.store, BYTES("order"), &ns), ERR_NOT_FOUND);
        CHECK(storage_namespace_exists(fixture.store, 3) &&
              !storage_namespace_exists(fixture.store, 4));
        if (round == 0) {
            fixture_crash(&fixture, SIM_CRASH_LOSE);
        } else {
            storage_close(fixture.store);
            fixture.store = NULL;
        }
        fixture_reopen(&fixture);
    }
    buf_free(&got);
    fixture_free(&fixture);
}

TEST(namespaces_have_a_limit)
{
    struct fixture fixture = fixture_ready(11);
    struct err e = { 0 };
    char name[16];
    for (uint32_t id = 2; id <= NAMESPACES_MAX; id++) { /* 1 is "default" */
        snprintf(name, sizeof name, "n%u", id);
        CHECK_OK(storage_create_namespace(fixture.store, id, BYTES(name), BYTES("strong"), &e), e);
    }
    CHECK_EQ(storage_create_namespace(fixture.store, 5000, BYTES("more"), BYTES("strong"), &e),
             ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(storage_create_namespace(fixture.store, 7, BYTES("again"), BYTES("strong"), &e),
             ERR_ALREADY_EXISTS);
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    CHECK_EQ(storage_namespace_next(fixture.store), NAMESPACES_MAX + 1);
    CHECK(!storage_namespace_exists(fixture.store, 5000));
    fixture_free(&fixture);
}

/* Each entry has a later stamp than the one before, even if the wall clock is set back or the store restarts. */
TEST(entry_stamps_always_increase)
{
    struct fixture fixture = fixture_ready(12);
    uint64_t last_hlc = 0;
    for (unsigned i = 0; i < 12; i++) {
        fixture_put(&fixture, "k", "v");
        struct layout_apply_state applied;
        progress_applied(fixture.store->progress, 1, &applied);
        uint64_t hlc = applied.hlc;
        CHECK(hlc > last_hlc);
        last_hlc = hlc;
        /* the wall clock goes back by one hour, or by two hours during a restart */
        if (i % 3 == 1)
            sim_world_step_wall(fixture.world, -3600000000000);
        if (i % 3 == 2) {
            fixture_crash(&fixture, SIM_CRASH_LOSE);
            sim_world_step_wall(fixture.world, -7200000000000);
            fixture_reopen(&fixture);
        }
    }
    fixture_free(&fixture);
}

/* The node checks that a namespace exists. Most stores have no table of namespaces, so a check here would give
 * different results on different replicas. */
TEST(entries_are_applied_without_a_check_of_their_namespace)
{
    struct fixture fixture = fixture_ready(9);
    struct err e = { 0 };
    struct storage_apply *apply = storage_apply_new(fixture.store);
    struct command put = {
        .kind = COMMAND_RAW_PUT, .namespace_id = 2, .key = BYTES("k"), .value = BYTES("v")
    };
    struct buf entry = { 0 }, got = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, 0, 1), ERR_OK);
    fixture_add(&entry, &put);
    storage_entry_end(&entry, 1);
    fixture_entry(&fixture, 1, 1, buf_bytes(&entry), apply, &slot);
    CHECK_EQ(storage_apply_result(apply, slot, 0, NULL)->rc, ERR_OK);
    storage_apply_free(apply);
    CHECK_OK(storage_create_namespace(fixture.store, 2, BYTES("two"), BYTES("strong"), &e), e);
    CHECK_OK(storage_get_raw(fixture.store, 2, BYTES("k"), &got, &e), e);
    CHECK_BYTES(buf_bytes(&got), BYTES("v"));
    buf_free(&got);
    buf_free(&entry);
    fixture_free(&fixture);
}

/* ---- Scans ---- */

/* Appends a row to the text `user`: "key/version=value ". */
static err_t print_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct buf *rows = user;
    return buf_printf(rows, "%.*s/%d=%.*s ", (int)key.len, (const char *)key.data, (int)version,
                      (int)value.len, (const char *)value.data);
}

/* Runs a scan. `want`: its rows, as print_row() prints them; `next`: the key at which the next scan must continue;
 * NULL: no rows are left. */
static void check_scan(struct fixture *fixture, struct storage_scan scan, const char *want,
                       const char *next)
{
    struct err e = { 0 };
    struct buf rows = { 0 }, from = { 0 };
    bool more = !next; /* the opposite of what is expected, to see that the scan sets it */
    CHECK_OK(storage_scan(fixture->store, &scan, print_row, &rows, &more, &from, &e), e);
    CHECK_BYTES(buf_bytes(&rows), BYTES(want));
    CHECK_EQ(more, next != NULL);
    CHECK_BYTES(buf_bytes(&from), BYTES(next != NULL ? next : ""));
    buf_free(&rows);
    buf_free(&from);
}

static err_t refuse_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)user, (void)key, (void)version, (void)value;
    return ERR_CANCELLED;
}

TEST(scans)
{
    struct fixture fixture = fixture_ready(10);
    struct err e = { 0 };
    struct storage_result result;
    const struct bytes end = BYTES("d"), none = { 0 };
    const size_t all = SIZE_MAX;
    CHECK_OK(storage_create_namespace(fixture.store, 2, BYTES("two"), BYTES("strong"), &e), e);
    CHECK_OK(
        storage_create_namespace(fixture.store, UINT32_MAX, BYTES("last"), BYTES("strong"), &e), e);
    for (const char *k = "abcde"; *k != '\0'; k++) {
        struct bytes key = bytes_from(k, 1);
        CHECK_OK(storage_put_raw(fixture.store, 1, key, BYTES("r"), &e), e);
        CHECK_OK(storage_put_raw(fixture.store, UINT32_MAX, key, BYTES("m"), &e), e);
        CHECK_OK(storage_cas(fixture.store, 1, key, 0, BYTES("v"), /* want_current */ false,
                             &result, &e),
                 e);
    }
    CHECK_OK(storage_put_raw(fixture.store, 2, BYTES("a"), BYTES("other"), &e), e);
    CHECK_OK(
        storage_delete_cas(fixture.store, 1, BYTES("c"), /* conditional */ false, 0, &result, &e),
        e);
    CHECK_OK(storage_delete_raw(fixture.store, 1, BYTES("b"), &e), e);
    struct storage_scan raw = {
        .ns = 1, .start = none, .end = none, .limit = 100, .limit_bytes = all
    };
    /* the scan ends with namespace 1: the row of namespace 2 is not returned */
    check_scan(&fixture, raw, "a/0=r c/0=r d/0=r e/0=r ", NULL);
    raw.end = end;
    check_scan(&fixture, raw, "a/0=r c/0=r ", NULL);
    raw.start = BYTES("b");
    check_scan(&fixture, raw, "c/0=r ", NULL);
    raw.start = BYTES("d");
    check_scan(&fixture, raw, "", NULL); /* an empty range */
    raw.start = BYTES("e");
    check_scan(&fixture, raw, "", NULL); /* the start is above the end */
    raw = (struct storage_scan){ .ns = 1, .limit = 2, .limit_bytes = all, .down = true };
    check_scan(&fixture, raw, "e/0=r d/0=r ", "c");
    raw.end = end;
    check_scan(&fixture, raw, "c/0=r a/0=r ", NULL);
    raw = (struct storage_scan){ .ns = 1, .limit = 2, .limit_bytes = all };
    check_scan(&fixture, raw, "a/0=r c/0=r ", "d");
    raw.limit = 4;
    /* the limit equals the number of rows, so no rows are left */
    check_scan(&fixture, raw, "a/0=r c/0=r d/0=r e/0=r ", NULL);
    raw.limit_bytes = 4;
    check_scan(&fixture, raw, "a/0=r c/0=r ", "d");
    raw.limit_bytes = 3;
    check_scan(&fixture, raw, "a/0=r ", "c");
    raw.limit_bytes = 0;
    check_scan(&fixture, raw, "a/0=r ", "c"); /* one row is always returned */
    raw.limit_bytes = 2;
    raw.keys_only = true;
    check_scan(&fixture, raw, "a/0= c/0= ", "d");
    check_scan(&fixture,
               (struct storage_scan){ .cas = true, .ns = 1, .limit = 10, .limit_bytes = all },
               "a/1=v b/1=v d/1=v e/1=v ", NULL); /* tombstones are left out */
    check_scan(&fixture, (struct storage_scan){ .ns = UINT32_MAX, .limit = 3, .limit_bytes = all },
               "a/0=m b/0=m c/0=m ", "d");
    check_scan(&fixture, (struct storage_scan){ .ns = UINT32_MAX, .limit = 9, .limit_bytes = all },
               "a/0=m b/0=m c/0=m d/0=m e/0=m ", NULL);
    /* errors: the callback fails; a row is too short for its version */
    struct buf next = { 0 };
    bool more = false;
    struct storage_scan scan = { .ns = 1, .limit = 5, .limit_bytes = all };
    CHECK_EQ(storage_scan(fixture.store, &scan, refuse_row, NULL, &more, &next, &e), ERR_CANCELLED);
    write_engine_row(&fixture, ENGINE_CAS, bytes_from("\0\0\0\1cc", 6), "0001");
    struct buf rows = { 0 };
    scan = (struct storage_scan){ .cas = true, .ns = 1, .limit = 5, .limit_bytes = all };
    CHECK_EQ(storage_scan(fixture.store, &scan, print_row, &rows, &more, &next, &e),
             ERR_CORRUPTION);
    buf_free(&rows);
    buf_free(&next);
    fixture_free(&fixture);
}

TEST_MAIN()
