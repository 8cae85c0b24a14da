/* Tests reading rows for a backup, the commands that write them back, and renaming a namespace at the end of its
 * restore. */
#include "fixture.h"

#include "backup/row.h"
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
        CHECK_STR(ns.mode, "hash:8");
        CHECK_BYTES(ns.function, BYTES("return function() end"));
        CHECK_EQ(storage_namespace_next(fixture.store), 4);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        fixture_reopen(&fixture);
    }
    buf_free(&entry);
    fixture_free(&fixture);
}

TEST_MAIN()
