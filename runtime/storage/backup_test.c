/* Tests reading rows for a backup, the commands that write them back, and renaming a namespace at the end of its
 * restore. */
#include "testing/fixture.h"

#include "backup/row.h"
#include "eventual/row.h"
#include "storage/backup.h"

/* Adds to `entry` the command that restores a versioned row. `value` NULL: the row is a tombstone. */
static void add_row(struct buf *entry, const char *key, uint64_t version, const char *value)
{
    struct command row = { .kind = COMMAND_ROW,
                           .namespace_id = 1,
                           .key = BYTES(key),
                           .expected_version = version,
                           .deleted = value == NULL,
                           .value = BYTES(value != NULL ? value : "") };
    fixture_add(entry, &row);
}

/* Applies an entry with `count` commands. The last one must have the result `want`. */
static void apply_entry(struct fixture *fixture, raft_index index, struct buf *entry,
                        uint16_t count, err_t want)
{
    struct storage_apply *apply = storage_apply_new(fixture->store);
    uint32_t slot;
    storage_entry_end(entry, count);
    fixture_entry(fixture, 1, index, buf_bytes(entry), apply, &slot);
    CHECK_EQ(storage_apply_result(apply, slot, count - 1u, NULL)->rc, want);
    storage_apply_free(apply);
    buf_clear(entry);
}

/* Reads the range [start, end) in parts of at least `part_bytes` bytes, and compares its rows with `want`. `want` has
 * "kind namespace/key=value@version " for each row; the kinds are 1 for a raw value, 2 for a versioned one and 3 for a
 * tombstone. `end` empty: the range has no end. */
static void check_rows(const struct storage_backup *b, const char *start, const char *end,
                       size_t part_bytes, const char *want)
{
    struct buf from = { 0 }, to = { 0 }, rows = { 0 }, after = { 0 }, text = { 0 };
    struct err e = { 0 };
    struct backup_row row;
    /* keys of a range begin with the namespace, here 1; an empty `start` stays empty */
    CHECK_EQ(buf_append(&from, bytes_from("\0\0\0\1", start[0] != 0 ? 4 : 0)), ERR_OK);
    CHECK_EQ(buf_append(&from, BYTES(start)), ERR_OK);
    CHECK_EQ(buf_append(&to, bytes_from("\0\0\0\1", 4)), ERR_OK);
    CHECK_EQ(buf_append(&to, BYTES(end)), ERR_OK);
    struct storage_range range = {
        .start = buf_bytes(&from), .end = buf_bytes(&to), .end_unbounded = end[0] == 0, .region = 1
    };
    if (range.end_unbounded)
        range.end = (struct bytes){ 0 };
    do {
        buf_clear(&rows);
        CHECK_OK(storage_backup_read(b, &range, part_bytes, &rows, &after, &e), e);
        struct bytes in = buf_bytes(&rows);
        while (backup_row_take(&in, &row))
            CHECK_EQ(buf_printf(&text, "%d %u/%.*s=%.*s@%llu ", (int)row.kind, row.ns,
                                (int)row.key.len, (const char *)row.key.data, (int)row.value.len,
                                (const char *)row.value.data, (unsigned long long)row.version),
                     ERR_OK);
        CHECK_EQ(in.len, 0);
    } while (after.len > 0);
    CHECK_BYTES(buf_bytes(&text), BYTES(want));
    buf_free(&from);
    buf_free(&to);
    buf_free(&rows);
    buf_free(&after);
    buf_free(&text);
}

TEST(backup_reads_the_rows_of_its_moment)
{
    struct fixture fixture = fixture_ready(1);
    struct buf entry = { 0 };
    fixture_put(&fixture, "a", "1");
    fixture_put(&fixture, "b", "2");
    fixture_put(&fixture, "c", "");
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 900, /* version */ 1), ERR_OK);
    add_row(&entry, "b", /* version */ 7, "seven");
    add_row(&entry, "gone", 9, NULL);
    apply_entry(&fixture, /* index */ 4, &entry, /* count */ 2, ERR_OK);
    struct storage_backup *b = storage_backup_open(fixture.store);
    for (size_t part_bytes = 1; part_bytes < 200; part_bytes += 30) {
        check_rows(b, "", "", part_bytes,
                   "1 1/a=1@0 1 1/b=2@0 1 1/c=@0 2 1/b=seven@7 3 1/gone=@9 ");
        check_rows(b, "b", "c", part_bytes, "1 1/b=2@0 2 1/b=seven@7 ");
        check_rows(b, "x", "y", part_bytes, "");
    }
    /* the open backup does not see later writes; a new backup does */
    CHECK_EQ(storage_entry_begin(&entry, 901, 1), ERR_OK);
    add_row(&entry, "b", 8, NULL);
    add_row(&entry, "gone", 10, "back");
    apply_entry(&fixture, /* index */ 5, &entry, /* count */ 2, ERR_OK);
    check_rows(b, "", "", 1000, "1 1/a=1@0 1 1/b=2@0 1 1/c=@0 2 1/b=seven@7 3 1/gone=@9 ");
    storage_backup_close(b);
    b = storage_backup_open(fixture.store);
    /* the tombstone of "gone" is left out, because the key has a value again */
    for (size_t part_bytes = 1; part_bytes < 200; part_bytes += 30)
        check_rows(b, "", "", part_bytes,
                   "1 1/a=1@0 1 1/b=2@0 1 1/c=@0 2 1/gone=back@10 3 1/b=@8 ");
    storage_backup_close(b);
    storage_backup_close(NULL);
    buf_free(&entry);
    fixture_free(&fixture);
}

/* The row with the greatest version wins, in whichever order the rows of a key come. */
TEST(restored_rows_may_come_in_any_order_and_twice)
{
    static const uint64_t versions[] = { 5, 3, 5, 8, 4 };
    for (unsigned first = 0; first < 5; first++) {
        struct fixture fixture = fixture_ready(first + 1);
        struct buf entry = { 0 }, got = { 0 };
        struct err e = { 0 };
        uint64_t version;
        for (unsigned i = 0; i < 5; i++) {
            uint64_t v = versions[(first + i) % 5];
            CHECK_EQ(storage_entry_begin(&entry, 900 + i, 1), ERR_OK);
            /* odd versions are tombstones */
            add_row(&entry, "k", v, v % 2 == 1 ? NULL : v == 8 ? "eight" : "four");
            add_row(&entry, "other", 1 + i, "x");
            apply_entry(&fixture, /* index */ 1 + i, &entry, /* count */ 2, ERR_OK);
        }
        CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("k"), &version, &got, &e), e);
        CHECK_EQ(version, 8);
        CHECK_BYTES(buf_bytes(&got), BYTES("eight"));
        buf_free(&got);
        buf_free(&entry);
        fixture_free(&fixture);
    }
}

/* A key has a tombstone of version 5, and rows of a backup are restored over it. A value of version 4 or 5 loses
 * against the tombstone. The result must then have a greater version than the row: this tells `flotilla restore` that
 * the key has stayed deleted. */
TEST(restored_row_does_not_count_as_stored_if_its_key_stays_deleted)
{
    static const struct {
        uint64_t version, result; /* the version of the row, and the version in the result */
        const char *value;        /* NULL: the row is a tombstone */
    } rows[] = {
        { 4, 5, "four" },
        { 5, 6, "five" },
        { 5, 5, NULL },
        { 6, 6, "six" },
        { 6, 6, "six" },
        /* there is no greater version, and the result must not wrap around to 0 */
        { UINT64_MAX, UINT64_MAX, NULL },
        { UINT64_MAX, UINT64_MAX, "last" },
    };
    struct fixture fixture = fixture_ready(1);
    struct buf entry = { 0 };
    CHECK_EQ(storage_entry_begin(&entry, 900, 1), ERR_OK);
    add_row(&entry, "k", 5, NULL);
    apply_entry(&fixture, /* index */ 1, &entry, /* count */ 1, ERR_OK);
    for (unsigned i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct storage_apply *apply = storage_apply_new(fixture.store);
        uint32_t slot;
        CHECK_EQ(storage_entry_begin(&entry, 901 + i, 1), ERR_OK);
        add_row(&entry, "k", rows[i].version, rows[i].value);
        storage_entry_end(&entry, 1);
        fixture_entry(&fixture, 1, 2 + i, buf_bytes(&entry), apply, &slot);
        CHECK_EQ(storage_apply_result(apply, slot, 0, NULL)->version, rows[i].result);
        storage_apply_free(apply);
        buf_clear(&entry);
    }
    buf_free(&entry);
    fixture_free(&fixture);
}

/* Adds a command that creates or renames a namespace. A new namespace is marked as being restored. For a rename,
 * `name` is the new name, and `mode` carries the old name. */
static void add_namespace_command(struct buf *entry, enum command_kind kind, uint32_t id,
                                  const char *name, const char *mode)
{
    struct command c = { .kind = kind,
                         .namespace_id = id,
                         .key = BYTES(name),
                         .value = BYTES(mode),
                         .restoring = kind == COMMAND_NAMESPACE };
    fixture_add(entry, &c);
}

TEST(namespace_gets_another_name_when_its_restore_ends)
{
    struct fixture fixture = fixture_ready(1);
    struct buf entry = { 0 };
    struct storage_namespace ns;
    CHECK_EQ(storage_entry_begin(&entry, 900, 1), ERR_OK);
    add_namespace_command(&entry, COMMAND_NAMESPACE, 2, "draft", "hash:8\nreturn function() end");
    add_namespace_command(&entry, COMMAND_NAMESPACE, 3, "other", "strong");
    apply_entry(&fixture, /* index */ 1, &entry, /* count */ 2, ERR_OK);
    /* the namespace is marked as being restored, also after a crash */
    for (int round = 0; round < 2; round++) {
        CHECK_EQ(storage_namespace_find(fixture.store, BYTES("draft"), &ns), ERR_OK);
        CHECK(ns.restoring);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
    }
    CHECK_EQ(storage_entry_begin(&entry, 901, 1), ERR_OK);
    /* refused, because namespace 3 has this name */
    add_namespace_command(&entry, COMMAND_RENAME, 2, "other", "draft");
    apply_entry(&fixture, /* index */ 2, &entry, /* count */ 1, ERR_ALREADY_EXISTS);
    CHECK_EQ(storage_entry_begin(&entry, 902, 1), ERR_OK);
    add_namespace_command(&entry, COMMAND_RENAME, 2, "orders", "draft");
    /* refused, because no namespace is called "draft" any more */
    add_namespace_command(&entry, COMMAND_RENAME, 2, "again", "draft");
    apply_entry(&fixture, /* index */ 3, &entry, /* count */ 2, ERR_NOT_FOUND);
    for (int round = 0; round < 2; round++) {
        CHECK_EQ(storage_namespace_find(fixture.store, BYTES("draft"), &ns), ERR_NOT_FOUND);
        CHECK_EQ(storage_namespace_find(fixture.store, BYTES("orders"), &ns), ERR_OK);
        CHECK_EQ(ns.id, 2);
        CHECK(!ns.restoring);
        CHECK_STR(ns.mode.text, "hash:8");
        CHECK_BYTES(ns.function, BYTES("return function() end"));
        CHECK_EQ(storage_namespace_next(fixture.store), 4);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
    }
    buf_free(&entry);
    fixture_free(&fixture);
}

TEST_MAIN()

/* ---- Rows for a namespace in use ---- */

static void begin_entry(struct buf *entry)
{
    CHECK_EQ(storage_entry_begin(entry, /* hlc */ 900, /* version */ 1), ERR_OK);
}

static void add_fill(struct buf *entry, enum command_fill fill, const char *key, uint64_t version,
                     struct bytes value, uint64_t seq)
{
    fixture_add(entry, &(struct command){ .kind = COMMAND_ROW,
                                          .namespace_id = 1,
                                          .key = BYTES(key),
                                          .expected_version = version,
                                          .value = value,
                                          .fill = fill,
                                          .client_id = 7,
                                          .seq = seq });
}

static void add_write(struct buf *entry, enum command_kind kind, const char *key,
                      struct bytes value)
{
    fixture_add(entry, &(struct command){
                           .kind = kind, .namespace_id = 1, .key = BYTES(key), .value = value });
}

static void check_all_rows(struct fixture *fixture, const char *want)
{
    struct storage_backup *b = storage_backup_open(fixture->store);
    check_rows(b, "", "", 1000, want);
    storage_backup_close(b);
}

/* Replicas group entries into batches differently, so the result must not depend on that. */
TEST(fills_replace_tombstones_and_no_values)
{
    for (int is_one_batch = 0; is_one_batch < 2; is_one_batch++) {
        struct fixture fixture = fixture_ready(1);
        struct buf entry = { 0 };
        const struct bytes none = { 0 }, old = BYTES("old");
        raft_index index = 1;
        begin_entry(&entry);
        add_write(&entry, COMMAND_RAW_PUT, "gone", old);
        add_write(&entry, COMMAND_CAS, "v-gone", old);
        apply_entry(&fixture, index++, &entry, 2, ERR_OK);
        begin_entry(&entry);
        add_write(&entry, COMMAND_RAW_DELETE, "gone", none);
        add_write(&entry, COMMAND_RAW_PUT, "put", BYTES("new"));
        add_write(&entry, COMMAND_CAS_DELETE, "v-gone", none);
        add_write(&entry, COMMAND_CAS, "v-put", BYTES("new"));
        if (!is_one_batch) {
            apply_entry(&fixture, index++, &entry, 4, ERR_OK);
            begin_entry(&entry);
        }
        add_fill(&entry, COMMAND_FILL_RAW, "gone", 0, old, 1);
        add_fill(&entry, COMMAND_FILL_RAW, "put", 0, old, 2);
        add_fill(&entry, COMMAND_FILL_VERSIONED, "v-gone", 1, old, 3);
        add_fill(&entry, COMMAND_FILL_VERSIONED, "v-never", 9, old, 4);
        add_fill(&entry, COMMAND_FILL_VERSIONED, "v-put", 9, old, 5);
        apply_entry(&fixture, index++, &entry, is_one_batch ? 9 : 5, ERR_OK);
        check_all_rows(
            &fixture,
            "1 1/gone=old@0 1 1/put=new@0 2 1/v-gone=old@3 2 1/v-never=old@9 2 1/v-put=new@1 ");
        /* a late duplicate does not undo a delete */
        begin_entry(&entry);
        add_write(&entry, COMMAND_CAS_DELETE, "v-never", none);
        add_fill(&entry, COMMAND_FILL_VERSIONED, "v-never", 9, old, 4);
        add_write(&entry, COMMAND_CAS_DELETE, "v-never", none);
        apply_entry(&fixture, index, &entry, 3, ERR_NOT_FOUND);
        buf_free(&entry);
        fixture_free(&fixture);
    }
}

/* Adds a write of an eventual namespace, or with `seq` a row of a backup. `value` NULL: a delete. */
static void add_eventual(struct buf *entry, const char *key, uint64_t stamp, const char *value,
                         uint64_t seq)
{
    struct eventual_row row = { .stamp = stamp,
                                .node = 1,
                                .deleted = value == NULL,
                                .value = BYTES(value != NULL ? value : "") };
    struct buf encoded = { 0 };
    CHECK_EQ(eventual_row_encode(&encoded, &row), ERR_OK);
    if (seq == 0)
        add_write(entry, COMMAND_EVENTUAL, key, buf_bytes(&encoded));
    else
        add_fill(entry, COMMAND_FILL_EVENTUAL, key, stamp,
                 eventual_row_after_stamp(buf_bytes(&encoded)), seq);
    buf_free(&encoded);
}

static void check_eventual(struct fixture *fixture, const char *key, const char *want)
{
    struct buf value = { 0 };
    struct err e = { 0 };
    struct eventual_row row;
    uint64_t version;
    CHECK_OK(storage_get_cas(fixture->store, 1, BYTES(key), &version, &value, &e), e);
    CHECK(eventual_row_decode_version(version, buf_bytes(&value), &row));
    CHECK_BYTES(row.value, BYTES(want));
    buf_free(&value);
}

TEST(eventual_fills_win_over_tombstones_and_lose_against_pending_writes)
{
    struct fixture fixture = fixture_ready(1);
    struct buf entry = { 0 };
    begin_entry(&entry);
    add_eventual(&entry, "deleted", 200, NULL, 0);
    add_eventual(&entry, "deleted, pending", 200, NULL, 0);
    add_eventual(&entry, "put", 50, "new", 0);
    add_eventual(&entry, "deleted", 100, "old", 1);
    add_eventual(&entry, "deleted, pending", 100, "old", 2);
    add_eventual(&entry, "put", 100, "old", 3);
    add_eventual(&entry, "pending", 100, "old", 4);
    add_eventual(&entry, "deleted", 200, NULL, 0); /* a store sends its journal again */
    add_eventual(&entry, "deleted, pending", 201, "new", 0);
    add_eventual(&entry, "pending", 50, "new", 0);
    apply_entry(&fixture, 1, &entry, 10, ERR_OK);
    check_eventual(&fixture, "deleted", "old");
    check_eventual(&fixture, "deleted, pending", "new");
    check_eventual(&fixture, "put", "new");
    check_eventual(&fixture, "pending", "new");
    buf_free(&entry);
    fixture_free(&fixture);
}
