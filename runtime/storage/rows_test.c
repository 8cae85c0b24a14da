/* Rows of a range are exported, deleted, imported and measured, with both engines. The installation of a snapshot is
 * stopped at each write. */
#include "storage/rows.h"

#include "base/prng.h"
#include "mvcc/mvcc.h"
#include "range.h"
#include "testing/fixture.h"
#include "storage/backup.h"
#include "store/store_int.h"
#include "uv/world.h"

/* ---- Stores of both engines ---- */

struct subject {
    /* for the memory engine: a simulated machine. RocksDB uses `world` and `dir` instead: a
     * directory of the real machine */
    struct fixture fixture;
    struct world *world;
    char *dir;
    struct storage *store;
};

static struct subject subject_new(bool rocks, uint64_t seed)
{
    struct err e = { 0 };
    struct subject subject = { 0 };
    if (!rocks) {
        subject.fixture = fixture_ready(seed);
        subject.store = subject.fixture.store;
        return subject;
    }
    struct storage_ident ident = { .store_id = 1, .incarnation = seed };
    subject.dir = test_dir();
    struct storage_config config = { .path = subject.dir,
                                     .engine = &engine_rocks,
                                     .segment_bytes = 1 << 20 };
    CHECK_OK(world_open(&subject.world, &e), e);
    CHECK_OK(storage_init(world_env(subject.world), &config, &ident, NULL, &e), e);
    CHECK_OK(storage_open(world_env(subject.world), &config, &subject.store, &e), e);
    return subject;
}

static void subject_free(struct subject *subject)
{
    if (subject->world == NULL) {
        fixture_free(&subject->fixture);
        return;
    }
    storage_close(subject->store);
    world_close(subject->world);
    free(subject->dir);
}

/* Runs a test with both engines, each with two stores. */
static void with_both_engines(void (*run)(struct storage *from, struct storage *to))
{
    for (unsigned rocks = 0; rocks < 2; rocks++) {
        struct subject from = subject_new(rocks, 1), to = subject_new(rocks, 2);
        run(from.store, to.store);
        subject_free(&from);
        subject_free(&to);
    }
}

/* ---- Short functions for common steps ---- */

/* Encodes a key: "1:k" is user key k of namespace 1, "" the start of the first range. */
static struct bytes encode(const char *text, uint8_t out[64])
{
    if (text[0] == '\0')
        return bytes_from(out, 0);
    store_u32_be(out, (uint32_t)(text[0] - '0'));
    memcpy(out + LAYOUT_KEY_HEAD, text + 2, strlen(text + 2));
    return bytes_from(out, LAYOUT_KEY_HEAD + strlen(text + 2));
}

/* A range with the memory for its keys. */
struct range_text {
    uint8_t start[64], end[64];
    struct storage_range range;
};

/* Converts two keys to a range. `end` NULL: unbounded. */
static const struct storage_range *range_of(const char *start, const char *end,
                                            struct range_text *ret)
{
    ret->range =
        (struct storage_range){ .start = encode(start, ret->start), .end_unbounded = end == NULL };
    if (end != NULL)
        ret->range.end = encode(end, ret->end);
    return &ret->range;
}

static void put(struct storage *store, uint32_t ns, const char *key, const char *value)
{
    struct err e = { 0 };
    CHECK_OK(storage_put_raw(store, ns, BYTES(key), BYTES(value), &e), e);
}

/* Writes a versioned key that has version `expected`. It must then have version `want`. */
static void cas(struct storage *store, uint32_t ns, const char *key, uint64_t expected,
                const char *value, uint64_t want)
{
    struct err e = { 0 };
    struct storage_result result;
    CHECK_OK(storage_cas(store, ns, BYTES(key), expected, BYTES(value), /* want_current */ false,
                         &result, &e),
             e);
    CHECK_EQ(result.version, want);
}

static void del(struct storage *store, uint32_t ns, const char *key)
{
    struct err e = { 0 };
    struct storage_result result;
    CHECK_OK(storage_delete_cas(store, ns, BYTES(key), /* conditional */ false, 0, &result, &e), e);
}

static struct digest digest_range(struct storage *store, const struct storage_range *range)
{
    struct err e = { 0 };
    struct digest ret;
    CHECK_OK(storage_digest_range(store, range, &ret, &e), e);
    return ret;
}

#define CHECK_SAME(a, b)                                                                           \
    do {                                                                                           \
        struct digest a_ = (a), b_ = (b);                                                          \
        CHECK(digest_equal(&a_, &b_));                                                             \
    } while (0)

/* Copies a range in chunks of at most `max` bytes; a larger row is a chunk of its own. Checks that both stores then
 * have the same digest. Returns the number of chunks. */
static unsigned copy_range(struct storage *from, struct storage *to,
                           const struct storage_range *range, size_t max)
{
    struct err e = { 0 };
    struct storage_export *export;
    struct buf chunk = { 0 };
    unsigned chunks = 0;
    CHECK_OK(storage_export_open(from, range, &export, &e), e);
    CHECK_OK(storage_delete_range(to, range, &e), e);
    for (bool end = false; !end; chunks++) {
        buf_clear(&chunk);
        CHECK_OK(storage_export_next(export, max, &chunk, &end, &e), e);
        CHECK(end || chunk.len > 0);
        CHECK_OK(storage_import(to, range, buf_bytes(&chunk), &e), e);
    }
    CHECK_SAME(digest_range(from, range), digest_range(to, range));
    storage_export_close(export);
    buf_free(&chunk);
    return chunks;
}

/* Writes raw and versioned keys to the namespaces 1 and 2, and deletes every second versioned key. */
static void fill_namespaces(struct storage *store, const char *value)
{
    static const char *const keys[] = { "a", "b", "c", "ca", "d", "e" };
    struct err e = { 0 };
    CHECK_OK(storage_create_namespace(store, 2, BYTES("two"), BYTES("strong"), &e), e);
    for (uint32_t ns = 1; ns <= 2; ns++)
        for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
            put(store, ns, keys[i], value);
            cas(store, ns, keys[i], 0, value, 1);
            cas(store, ns, keys[i], 1, value, 2);
            if (i % 2 == 1)
                del(store, ns, keys[i]); /* its tombstone has version 3 */
        }
}

/* ---- Copying whole ranges ---- */

static void run_copy(struct storage *from, struct storage *to)
{
    struct range_text inner, below, above;
    struct buf got = { 0 };
    struct err e = { 0 };
    fill_namespaces(from, "new");
    fill_namespaces(to, "old");
    put(to, 1, "bb", "what the new one does not have");
    cas(to, 1, "bc", 0, "nor this", 1);
    del(to, 1, "bc");
    range_of("1:b", "1:d", &inner);
    range_of("", "1:b", &below);
    range_of("1:d", NULL, &above);
    struct digest below_before = digest_range(to, &below.range),
                  above_before = digest_range(to, &above.range);
    /* one chunk for each row: raw keys b, c and ca; versioned key c; tombstones of b and ca */
    CHECK_EQ(copy_range(from, to, &inner.range, /* max */ 1), 3 + 1 + 2);
    CHECK_EQ(copy_range(from, to, &inner.range, 1 << 20), 1); /* again, over the existing rows */
    CHECK_SAME(below_before, digest_range(to, &below.range));
    CHECK_SAME(above_before, digest_range(to, &above.range));
    CHECK_EQ(storage_get_raw(to, 1, BYTES("bb"), &got, &e), ERR_NOT_FOUND);
    /* A key that is created again gets the version after that of its tombstone. So the versions show that the copy has
     * removed the tombstone of "bc", and has added that of "b" (version 3). */
    cas(to, 1, "bc", 0, "its tombstone has gone too", 1);
    cas(to, 1, "b", 0, "and this one has come", 4);
    cas(to, 1, "c", 2, "live", 3);
    CHECK_OK(storage_get_raw(to, 1, BYTES("ca"), &got, &e), e);
    CHECK_BYTES(buf_bytes(&got), BYTES("new"));
    buf_free(&got);
}
TEST(an_export_has_all_rows_of_its_range_and_no_others)
{
    with_both_engines(run_copy);
}

/* The range that begins with the empty key also has the namespaces and the TSO window. */
static void run_copy_system(struct storage *from, struct storage *to)
{
    struct err e = { 0 };
    struct range_text system, rest;
    struct storage_namespace ns;
    struct engine_batch *batch = from->ops->batch_new(from->engine);
    uint8_t window[9], bounds[LAYOUT_SYSTEM_BOUNDS];
    struct buf key = { 0 }, got = { 0 };
    /* `from` gets a TSO window, and a system row at timestamp 3; the last commit is 5, the floor 2 */
    layout_tso(4711, window);
    layout_system_bounds(/* last_commit_ts */ 5, /* floor */ 2, bounds);
    CHECK_EQ(layout_system_key(BYTES("s"), 3, &key), ERR_OK);
    from->ops->put(batch, ENGINE_META, BYTES(LAYOUT_TSO_KEY), bytes_from(window, sizeof window));
    from->ops->put(batch, ENGINE_SYSTEM, layout_system_bounds_key(),
                   bytes_from(bounds, sizeof bounds));
    from->ops->put(batch, ENGINE_SYSTEM, buf_bytes(&key), bytes_from("\x01\0value", 7));
    CHECK_OK(apply_rows(from->apply, /* region */ 0, batch, &e), e);
    from->ops->batch_free(batch);
    fill_namespaces(from, "new");
    CHECK_OK(storage_create_namespace(to, 3, BYTES("gone"), BYTES("strong"), &e), e);
    /* a copy of the range from "1:c" on does not include the namespaces; a copy of the range before it does */
    range_of("1:c", NULL, &rest);
    (void)copy_range(from, to, &rest.range, 100);
    CHECK_EQ(storage_namespace_find(to, BYTES("two"), &ns), ERR_NOT_FOUND);
    (void)copy_range(from, to, range_of("", "1:c", &system), 100);
    CHECK_OK(storage_reload(to, &e), e);
    CHECK_EQ(storage_namespace_find(to, BYTES("two"), &ns), ERR_OK);
    CHECK(!storage_namespace_exists(to, 3) && storage_namespace_next(to) == 3);
    CHECK_EQ(storage_tso_window(to), 4711);
    const struct mvcc *interface = storage_system(to);
    CHECK_EQ(interface->last_commit_ts(interface->self), 5);
    CHECK_OK(interface->get_at(interface->self, BYTES("s"), 5, &got, &e), e);
    CHECK_BYTES(buf_bytes(&got), BYTES("value"));
    CHECK_EQ(interface->get_at(interface->self, BYTES("s"), 1, &got, &e),
             ERR_CATALOG_HISTORY_TRIMMED);
    buf_free(&got);
    buf_free(&key);
    CHECK_SAME(digest_range(from, range_of("", NULL, &system)),
               digest_range(to, range_of("", NULL, &system)));

    /* as if the region was removed from this store */
    CHECK_OK(storage_delete_range(to, &system.range, &e), e);
    CHECK_OK(storage_reload(to, &e), e);
    CHECK(!storage_namespace_exists(to, 2) && storage_namespace_exists(to, 1));
    CHECK_EQ(storage_tso_window(to), 0);
    CHECK_EQ(interface->last_commit_ts(interface->self), 0);
    CHECK_OK(storage_create_namespace(to, 2, BYTES("two"), BYTES("strong"), &e), e);
}
TEST(the_first_range_includes_the_system_rows)
{
    with_both_engines(run_copy_system);
}

/* A delete of a versioned key moves it from family `cas` to `meta`. If that happens during an export, the export has
 * the key only once, as it was at the beginning. */
static void run_change_during_export(struct storage *from, struct storage *to)
{
    struct err e = { 0 };
    struct storage_export *export;
    struct range_text all;
    struct buf chunk = { 0 };
    bool end = false;
    fill_namespaces(from, "then");
    range_of("", NULL, &all);
    struct digest at_open = digest_range(from, &all.range);
    CHECK_OK(storage_export_open(from, &all.range, &export, &e), e);
    put(from, 1, "a", "now");
    del(from, 1, "a");
    cas(from, 1, "b", 0, "now", 4);
    put(from, 1, "zz", "now");
    while (!end)
        /* chunks may be concatenated */
        CHECK_OK(storage_export_next(export, 50, &chunk, &end, &e), e);
    storage_export_close(export);
    CHECK_OK(storage_import(to, &all.range, buf_bytes(&chunk), &e), e);
    CHECK_SAME(at_open, digest_range(to, &all.range));
    buf_free(&chunk);
}
TEST(an_export_is_consistent)
{
    with_both_engines(run_change_during_export);
}

/* A range has all keys between its start and its end, of any namespace and length, and their tombstones. */
TEST(a_range_contains_keys_in_byte_order)
{
    static const struct {
        const char *start, *end, *key;
        bool holds;
    } rows[] = {
        { "", NULL, "0:", true },       { "1:b", "1:d", "1:b", true },
        { "1:b", "1:d", "1:d", false }, { "1:b", "1:d", "1:a", false },
        { "1:b", "1:d", "1:c~", true }, { "1:b", "2:", "1:zzz", true },
        { "1:b", "2:", "2:a", false },  { "1:b", NULL, "9:a", true },
        { "2:", NULL, "1:~", false },   { "", "1:", "0:x", true },
        { "", "1:", "1:x", false },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct err e = { 0 };
        struct range_text text;
        struct range range;
        uint8_t key[1 + 64] = { 't' };
        size_t len = encode(rows[i].key, key + 1).len;
        bool system = rows[i].start[0] == '\0';
        CHECK_OK(range_init(&range, range_of(rows[i].start, rows[i].end, &text), &e), e);
        CHECK_EQ(range_holds(&range, ENGINE_DEFAULT, bytes_from(key + 1, len)), rows[i].holds);
        CHECK_EQ(range_holds(&range, ENGINE_CAS, bytes_from(key + 1, len)), rows[i].holds);
        CHECK_EQ(range_holds(&range, ENGINE_META, bytes_from(key, 1 + len)), rows[i].holds);
        CHECK_EQ(range_holds(&range, ENGINE_META, BYTES("n123")), system);
        CHECK_EQ(range_holds(&range, ENGINE_META, BYTES("w")), system);
        CHECK_EQ(range_holds(&range, ENGINE_SYSTEM, BYTES("")), system);
        CHECK(!range_holds(&range, ENGINE_RAFT_STATE, bytes_from(key + 1, len)));
        CHECK(!range_holds(&range, ENGINE_TICK, BYTES("n")));
        range_free(&range);
    }
}

/* ---- Malformed chunks ---- */

/* Imports a chunk that is not valid. The error must contain `why`, and the store must be unchanged. */
static void check_refused(struct fixture *fixture, struct bytes chunk, const char *why)
{
    struct err e = { 0 };
    struct range_text some, all;
    struct digest before = digest_range(fixture->store, range_of("", NULL, &all));
    CHECK_EQ(storage_import(fixture->store, range_of("1:b", "1:d", &some), chunk, &e),
             ERR_CORRUPTION);
    CHECK_CONTAINS(e.msg, why);
    CHECK_EQ(storage_health(fixture->store, &e), ERR_OK);
    CHECK_SAME(before, digest_range(fixture->store, &all.range));
}

TEST(a_malformed_chunk_writes_nothing)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_ready(3);
    struct range_text text;
    struct storage_export *export;
    struct buf chunk = { 0 };
    bool end;
    fill_namespaces(fixture.store, "v");
    CHECK_OK(storage_export_open(fixture.store, range_of("1:b", "1:d", &text), &export, &e), e);
    CHECK_OK(storage_export_next(export, 1 << 20, &chunk, &end, &e), e);
    storage_export_close(export);
    CHECK_OK(storage_delete_range(fixture.store, &text.range, &e), e);
    unsigned valid_cuts = 0;
    /* cuts the chunk after each byte; it stays valid only if the cut is between two rows */
    for (size_t n = 1; n < chunk.len; n++) {
        struct bytes rest = bytes_from(chunk.data, n), row;
        uint8_t family;
        uint64_t key_len, value_len;
        const uint8_t *row_end = NULL; /* of the last complete row */
        while (take_u8(&rest, &family) && take_varint(&rest, &key_len) &&
               take_varint(&rest, &value_len) && take_bytes(&rest, key_len + value_len, &row))
            row_end = rest.data;
        if (row_end == chunk.data + n)
            valid_cuts++;
        else
            check_refused(&fixture, bytes_from(chunk.data, n), "malformed at byte");
    }
    CHECK(valid_cuts >= 5);
    size_t valid_len = chunk.len;
    /* a row outside of the range: family 0, key length 5, value length 0, namespace 1, key "d" */
    CHECK_EQ(buf_append(&chunk, bytes_from("\x00\x05\x00\0\0\0\1d", 8)), ERR_OK);
    check_refused(&fixture, buf_bytes(&chunk), "a row of family default");
    chunk.len = valid_len;
    /* a row of family 6 (`tick`), which is part of no range */
    CHECK_EQ(buf_append(&chunk, bytes_from("\x06\x05\x00\0\0\0\1c", 8)), ERR_OK);
    check_refused(&fixture, buf_bytes(&chunk), "a row of family tick");
    chunk.data[valid_len] = ENGINE_FAMILIES;
    check_refused(&fixture, buf_bytes(&chunk), "malformed at byte");
    chunk.len = valid_len;
    CHECK_OK(storage_import(fixture.store, &text.range, buf_bytes(&chunk), &e), e);
    fixture_expect(&fixture, "ca", "v");
    buf_free(&chunk);
    fixture_free(&fixture);
}

/* The mode of a namespace must fit into struct storage_namespace. Only the function after it may be longer. */
TEST(a_namespace_with_a_long_mode_is_refused_by_import_and_open)
{
    static const char *const modes[] = { "0123456789abcdef", "0123456789abcdef\nreturn" };
    for (size_t i = 0; i < sizeof modes / sizeof modes[0]; i++) {
        struct err e = { 0 };
        struct fixture fixture = fixture_ready(3);
        struct range_text all;
        struct buf value = { 0 }, chunk = { 0 };
        uint8_t key[5];
        layout_namespace_key(7, key);
        CHECK_EQ(
            layout_namespace(
                &(struct layout_namespace){ .name = BYTES("n"), .mode = BYTES(modes[i]) }, &value),
            ERR_OK);
        uint8_t head[] = { ENGINE_META, sizeof key, (uint8_t)value.len };
        CHECK_EQ(buf_append(&chunk, bytes_from(head, sizeof head)), ERR_OK);
        CHECK_EQ(buf_append(&chunk, bytes_from(key, sizeof key)), ERR_OK);
        CHECK_EQ(buf_append(&chunk, buf_bytes(&value)), ERR_OK);
        struct digest before = digest_range(fixture.store, range_of("", NULL, &all));
        CHECK_EQ(storage_import(fixture.store, &all.range, buf_bytes(&chunk), &e), ERR_CORRUPTION);
        CHECK_SAME(before, digest_range(fixture.store, &all.range));

        struct engine_batch *batch = engine_mem.batch_new(fixture.store->engine);
        engine_mem.put(batch, ENGINE_META, bytes_from(key, sizeof key), buf_bytes(&value));
        CHECK_OK(apply_rows(fixture.store->apply, /* region */ 0, batch, &e), e);
        engine_mem.batch_free(batch);
        CHECK_OK(storage_flush(fixture.store, &e), e);
        fixture_crash(&fixture, SIM_CRASH_LOSE);
        CHECK_EQ(fixture_open(&fixture, &e), ERR_CORRUPTION);
        CHECK_CONTAINS(e.msg, "a namespace's record in the engine is damaged");
        buf_free(&value);
        buf_free(&chunk);
        fixture_free(&fixture);
    }
}

/* ---- A damaged block ---- */

static struct engine_ops failing; /* engine_mem, but its scans fail after `rows_left` rows */
static unsigned rows_left;

static bool failing_iter_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    return rows_left > 0 && rows_left-- && engine_mem.iter_next(iter, key, value);
}

static err_t failing_iter_error(struct engine_iter *iter, struct err *e)
{
    (void)engine_mem.iter_error(iter, e);
    return rows_left > 0 ? ERR_OK : err_set(e, ERR_CORRUPTION, "a damaged block");
}

TEST(a_damaged_block_is_an_error_not_a_short_export)
{
    struct err e = { 0 };
    struct fixture fixture = fixture_ready(4);
    struct range_text all;
    struct digest digest;
    struct storage_size size = { .keys = 99 };
    fill_namespaces(fixture.store, "v");
    range_of("", NULL, &all);
    failing = engine_mem;
    failing.iter_next = failing_iter_next;
    failing.iter_error = failing_iter_error;
    fixture.store->ops = &failing;
    for (unsigned rows = 0; rows < 30; rows += 7) {
        struct storage_export *export;
        struct buf chunk = { 0 };
        bool end = false;
        err_t rc = ERR_OK;
        CHECK_EQ(buf_append(&chunk, BYTES("kept")), ERR_OK);
        rows_left = rows;
        CHECK_OK(storage_export_open(fixture.store, &all.range, &export, &e), e);
        while (rc == ERR_OK) {
            CHECK(!end);
            chunk.len = 4; /* only "kept": the call that fails must leave the buffer like this */
            rc = storage_export_next(export, 100, &chunk, &end, &e);
        }
        CHECK_EQ(rc, ERR_CORRUPTION);
        CHECK_BYTES(buf_bytes(&chunk), BYTES("kept"));
        storage_export_close(export);
        buf_free(&chunk);
        rows_left = rows;
        CHECK_EQ(storage_digest_range(fixture.store, &all.range, &digest, &e), ERR_CORRUPTION);
        /* the scan fails earlier here, because measuring reads fewer rows: no system
         * rows */
        rows_left = rows / 2;
        CHECK_EQ(storage_measure(fixture.store, &all.range, &size, &e), ERR_CORRUPTION);
        CHECK_EQ(size.keys, 99);
    }
    CHECK_EQ(storage_health(fixture.store, &e), ERR_OK);
    rows_left = 5; /* the scan fails after 5 rows, so the range is not deleted completely */
    CHECK_EQ(storage_delete_range(fixture.store, &all.range, &e), ERR_CORRUPTION);
    CHECK_EQ(storage_health(fixture.store, &e), ERR_CORRUPTION);
    fixture.store->ops = &engine_mem;
    fixture_free(&fixture);
}

/* ---- Sizes ---- */

/* Measures a range; keys are written as for encode(). `middle` "": the range has no key at which it can be split. */
static void expect_size(struct fixture *fixture, const char *start, const char *end, uint64_t bytes,
                        uint64_t keys, const char *middle)
{
    struct err e = { 0 };
    struct range_text text;
    struct storage_size size;
    uint8_t key[64];
    CHECK_OK(storage_measure(fixture->store, range_of(start, end, &text), &size, &e), e);
    CHECK_EQ(size.bytes, bytes);
    CHECK_EQ(size.keys, keys);
    CHECK_BYTES(buf_bytes(&size.middle), encode(middle, key));
    storage_size_free(&size);
}

TEST(a_range_is_measured_to_the_byte)
{
    struct fixture fixture = fixture_ready(5);
    expect_size(&fixture, "", NULL, 0, 0, "");
    fixture_put(&fixture, "a", "123456789");
    expect_size(&fixture, "", NULL, 10, 1, ""); /* a single row cannot be divided */
    cas(fixture.store, 1, "a", 0, "1234", 1);
    expect_size(&fixture, "", NULL, 15, 2, ""); /* the two rows of one key stay together */
    fixture_put(&fixture, "b", "");
    expect_size(&fixture, "", NULL, 16, 3, "1:b"); /* one side may be small, but not empty */
    fixture_put(&fixture, "c", "1234567890123456789");
    expect_size(&fixture, "", NULL, 36, 4, "1:c");
    expect_size(&fixture, "1:b", NULL, 21, 2, "1:c");
    expect_size(&fixture, "1:a", "1:c", 16, 3, "1:b");
    expect_size(&fixture, "1:c", NULL, 20, 1, "");
    cas(fixture.store, 1, "bb", 0, "1234567890123456789012345678901234567890", 1);
    expect_size(&fixture, "", NULL, 78, 5, "1:bb");
    del(fixture.store, 1, "bb"); /* its tombstone has a key and a version, and is no key */
    expect_size(&fixture, "", NULL, 46, 4, "1:bb");
    cas(fixture.store, 1, "d", 0, "", 1);
    cas(fixture.store, 1, "e", 0, "", 1);
    del(fixture.store, 1, "d");
    del(fixture.store, 1, "e");
    expect_size(&fixture, "1:d", NULL, 18, 0, "1:e"); /* nothing but tombstones can be split */
    fixture_free(&fixture);
}

/* ---- Small batches ---- */

static uint64_t engine_last(struct storage *store)
{
    struct err e = { 0 };
    uint64_t n = 0;
    CHECK_OK(store->ops->last(store->engine, &n, &e), e);
    return n;
}

/* Even the rows of a single chunk are written in several batches, so that other regions can apply entries in
 * between. */
TEST(delete_and_import_write_small_batches)
{
    /* ROWS: so many that the deletion needs several scans; BATCH: limits.batch_rows */
    enum { ROWS = 10000, BATCH = 128 };
    struct err e = { 0 };
    struct fixture fixture = fixture_ready(6);
    struct range_text all;
    struct buf chunk = { 0 };
    range_of("", NULL, &all);
    for (unsigned i = 0; i < ROWS; i++) {
        uint8_t key[4];
        store_u32_be(key, i);
        /* a row begins: family `default`, key length 8, value length 1, namespace 1 */
        CHECK_EQ(buf_append(&chunk, bytes_from("\x00\x08\x01\0\0\0\1", 7)), ERR_OK);
        CHECK_EQ(buf_append(&chunk, bytes_from(key, 4)), ERR_OK);
        CHECK_EQ(buf_append(&chunk, BYTES("v")), ERR_OK);
    }
    uint64_t before = engine_last(fixture.store);
    CHECK_OK(storage_import(fixture.store, &all.range, buf_bytes(&chunk), &e), e);
    CHECK_EQ(engine_last(fixture.store), before + (ROWS + BATCH - 1) / BATCH);
    struct storage_size size;
    CHECK_OK(storage_measure(fixture.store, &all.range, &size, &e), e);
    CHECK(size.keys == ROWS && size.bytes == ROWS * 5);
    uint32_t middle = load_u32_be(size.middle.data + LAYOUT_KEY_HEAD);
    /* with many keys, the result is a key near the middle */
    CHECK(middle > ROWS / 2 - ROWS / 64 && middle <= ROWS / 2);
    storage_size_free(&size);
    before = engine_last(fixture.store);
    CHECK_OK(storage_delete_range(fixture.store, &all.range, &e), e);
    CHECK_EQ(engine_last(fixture.store), before + (ROWS + BATCH - 1) / BATCH);
    fixture_put(&fixture, "k", "goes on");
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "k", "goes on");
    buf_free(&chunk);
    fixture_free(&fixture);
}

/* ---- A snapshot ---- */

enum { REGION = 5, INDEX = 100, TERM = 3 };

struct snapshot {
    struct buf rows[3];
    struct digest digest;
};

/* Exports the range in three chunks: two of at most 100 bytes, and the rest. */
static struct snapshot snapshot_of(struct storage *store, const struct storage_range *range)
{
    struct err e = { 0 };
    struct snapshot ret = { 0 };
    struct storage_export *export;
    bool end = false;
    CHECK_OK(storage_export_open(store, range, &export, &e), e);
    for (unsigned i = 0; i < 3; i++)
        CHECK_OK(storage_export_next(export, i < 2 ? 100 : 1 << 20, &ret.rows[i], &end, &e), e);
    CHECK(end);
    ret.digest = digest_range(store, range);
    storage_export_close(export);
    return ret;
}

/* Writes one of the two log records of an installation: SNAPSHOT before the first row changes, or COMPACT after the
 * last row is durable. */
static err_t sync_record(struct fixture *fixture, enum wal_kind kind, struct err *e)
{
    struct storage_records *records = storage_records_new(fixture->store);
    if (kind == WAL_SNAPSHOT)
        CHECK_EQ(storage_records_snapshot(records, REGION, INDEX, TERM, /* keeps_log */ false,
                                          BYTES("c"), BYTES("")),
                 ERR_OK);
    else
        CHECK_EQ(storage_records_compact(records, REGION, INDEX, TERM), ERR_OK);
    err_t rc = storage_sync(fixture->store, records, e);
    storage_records_free(records);
    return rc;
}

/* Does the steps of an installation after the record SNAPSHOT. May be repeated after a crash. */
static err_t install_snapshot(struct fixture *fixture, const struct storage_range *range,
                              const struct snapshot *snapshot, struct err *e)
{
    err_t rc = storage_delete_range(fixture->store, range, e);
    for (unsigned i = 0; i < 3 && rc == ERR_OK; i++)
        rc = storage_import(fixture->store, range, buf_bytes(&snapshot->rows[i]), e);
    if (rc == ERR_OK)
        rc = storage_reload(fixture->store, e);
    /* an earlier attempt may have applied the snapshot; then only the COMPACT record is missing */
    if (rc == ERR_OK && fixture_region_state(fixture, REGION).applied < INDEX) {
        struct storage_apply *apply = storage_apply_new(fixture->store);
        CHECK_EQ(storage_apply_snapshot(apply, REGION, INDEX, TERM, /* hlc */ 7), ERR_OK);
        CHECK_EQ(storage_apply_meta(apply, REGION, BYTES("meta")), ERR_OK);
        rc = storage_apply_run(fixture->store, apply, e);
        storage_apply_free(apply);
    }
    if (rc == ERR_OK)
        rc = fixture->store->ops->flush(fixture->store->engine, e);
    if (rc == ERR_OK)
        rc = solo_maintain(fixture->store, e);
    return rc == ERR_OK ? sync_record(fixture, WAL_COMPACT, e) : rc;
}

/* Callback of storage_each_region(). Sets `*user` to true if the installation of the snapshot has begun and has not
 * ended. */
static err_t find_snapshot_record(void *user, const struct storage_region_state *group,
                                  struct err *e)
{
    (void)e;
    if (group->region == REGION)
        *(bool *)user = group->snap != NULL;
    return ERR_OK;
}

/* Writes versions 2 to `last` of one row of the system namespace. Callers choose `last` so high that a delete or an
 * import of these versions needs several batches. */
static void fill_system(struct storage *store, uint64_t last)
{
    struct engine_batch *batch = store->ops->batch_new(store->engine);
    uint8_t bounds[LAYOUT_SYSTEM_BOUNDS];
    struct buf key = { 0 };
    struct err e = { 0 };
    layout_system_bounds(last, /* floor */ 1, bounds);
    store->ops->put(batch, ENGINE_SYSTEM, layout_system_bounds_key(),
                    bytes_from(bounds, sizeof bounds));
    for (uint64_t ts = last; ts > 1; ts--) {
        buf_clear(&key);
        CHECK_EQ(layout_system_key(BYTES("s"), ts, &key), ERR_OK);
        store->ops->put(batch, ENGINE_SYSTEM, buf_bytes(&key), bytes_from("\x01\0value", 7));
    }
    CHECK_OK(apply_rows(store->apply, /* region */ 0, batch, &e), e);
    store->ops->batch_free(batch);
    buf_free(&key);
}

/* Stops the machine before the nth operation that changes its disk (write, sync, rename ...), for every n. After the
 * restart, an installation that has begun is repeated. Then the range has either its old rows or those of the snapshot,
 * never a mixture. */
TEST(d25_a_snapshot_is_installed_completely_after_any_crash)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    struct fixture from = fixture_ready(7);
    struct range_text all;
    unsigned repeated = 0, finished_before_crash = 0;
    fill_namespaces(from.store, "new");
    fill_system(from.store, 400);
    range_of("", NULL, &all);
    struct snapshot snapshot = snapshot_of(from.store, &all.range);
    for (uint64_t n = 1;; n++) {
        struct fixture fixture = fixture_ready(8);
        struct err e = { 0 };
        fill_namespaces(fixture.store, "old");
        put(fixture.store, 1, "only here", "old");
        fill_system(fixture.store, 300);
        fixture.config.accept_panic = true;
        CHECK_OK(fixture.store->ops->flush(fixture.store->engine, &e), e);
        struct digest old = digest_range(fixture.store, &all.range);
        sim_disk_stop_at(fixture.disk, sim_disk_effects(fixture.disk) + n);
        err_t rc = sync_record(&fixture, WAL_SNAPSHOT, &e);
        if (rc == ERR_OK)
            rc = install_snapshot(&fixture, &all.range, &snapshot, &e);
        bool stopped = sim_disk_stopped(fixture.disk), is_pending = false;
        CHECK(stopped || rc == ERR_OK);
        fixture_crash(&fixture, kinds[n % 3]);
        fixture_reopen(&fixture);
        CHECK_OK(storage_each_region(fixture.store, find_snapshot_record, &is_pending, &e), e);
        if (is_pending)
            CHECK_OK(install_snapshot(&fixture, &all.range, &snapshot, &e), e);
        bool installed = fixture_region_state(&fixture, REGION).base == INDEX;
        CHECK_SAME(installed ? snapshot.digest : old, digest_range(fixture.store, &all.range));
        CHECK(installed || rc != ERR_OK);
        repeated += is_pending;
        finished_before_crash += installed && !is_pending;
        fixture_free(&fixture);
        if (!stopped)
            break;
    }
    CHECK(repeated > 5 && finished_before_crash > 0);
    for (unsigned i = 0; i < 3; i++)
        buf_free(&snapshot.rows[i]);
    fixture_free(&from);
}

/* Returns true if background work was counted since the last call. Only counted work pauses. */
static bool has_worked(struct storage *store)
{
    return atomic_exchange(&storage_budget(store)->worked_ns, 0) > 0;
}

/* A part of a snapshot or a backup may be a single large row. */
TEST(background_work_on_a_single_row_is_paced)
{
    static const uint8_t value[64 << 10];
    struct subject subject = subject_new(/* rocks */ true, 1);
    struct storage *store = subject.store;
    struct storage_range all = { .end_unbounded = true, .region = 1 };
    struct buf rows = { 0 }, after = { 0 };
    struct storage_export *export;
    struct storage_size size;
    struct err e = { 0 };
    bool end;
    CHECK_OK(storage_put_raw(store, 1, BYTES("k"), bytes_from(value, sizeof value), &e), e);
    struct storage_backup *backup = storage_backup_open(store);
    CHECK_OK(storage_backup_read(backup, &all, /* max_bytes */ 1, &rows, &after, &e), e);
    storage_backup_close(backup);
    CHECK(has_worked(store));
    CHECK_OK(storage_measure(store, &all, &size, &e), e);
    CHECK(has_worked(store));
    buf_clear(&rows);
    CHECK_OK(storage_export_open(store, &all, &export, &e), e);
    CHECK_OK(storage_export_next(export, /* max_bytes */ 1, &rows, &end, &e), e);
    storage_export_close(export);
    CHECK(has_worked(store));
    CHECK_OK(storage_delete_range(store, &all, &e), e);
    CHECK(has_worked(store));
    CHECK_OK(storage_import(store, &all, buf_bytes(&rows), &e), e);
    CHECK(has_worked(store));
    storage_size_free(&size);
    buf_free(&rows);
    buf_free(&after);
    subject_free(&subject);
}

static uint64_t rows_read;
static bool (*real_next)(struct engine_iter *iter, struct bytes *key, struct bytes *value);

static bool counted_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    rows_read++;
    return real_next(iter, key, value);
}

/* Writes 10,000 rows of 1 KB with random keys after `prefix`. They compress to about `random_bytes`. */
static void put_random_rows(struct storage *store, struct prng *prng, const char *prefix,
                            size_t random_bytes)
{
    struct engine_batch *batch = store->ops->batch_new(store->engine);
    uint64_t last;
    for (unsigned i = 0; i < 10000; i++) {
        uint8_t key[64], value[1000] = { 0 };
        char text[60];
        snprintf(text, sizeof text, "%s%016llx", prefix, (unsigned long long)prng_u64(prng));
        prng_fill(prng, value, random_bytes);
        store->ops->put(batch, ENGINE_DEFAULT, encode(text, key), bytes_from(value, sizeof value));
    }
    CHECK_EQ(store->ops->last(store->engine, &last, NULL), ERR_OK);
    CHECK_EQ(store->ops->write(store->engine, batch, last + 1, NULL), ERR_OK);
    store->ops->batch_free(batch);
}

static bool is_near(uint64_t a, uint64_t b, unsigned percent)
{
    return (a > b ? a - b : b - a) * 100 <= b * percent;
}

TEST(estimate_reads_few_rows_unless_the_files_disagree_with_what_was_written)
{
    struct subject subject = subject_new(/* rocks */ true, 1);
    struct storage *store = subject.store;
    struct storage_range all = { .end_unbounded = true };
    struct storage_size exact, size, left;
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned i = 0; i < 5; i++) {
        put_random_rows(store, &prng, i < 3 ? "1:a/long/common/prefix/" : "2:", i < 3 ? 1000 : 500);
        CHECK_EQ(store->ops->flush(store->engine, NULL), ERR_OK);
    }
    CHECK_EQ(storage_measure(store, &all, &exact, NULL), ERR_OK);
    real_next = store->ops->iter_next;
    store->guard.ops.iter_next = counted_next;
    CHECK_EQ(storage_estimate(store, &all, NULL, exact.bytes, &size, NULL), ERR_OK);
    printf("read %u rows, and estimated %u of 50000\n", (unsigned)rows_read, (unsigned)size.keys);
    CHECK(size.is_sampled && rows_read < exact.keys / 6);
    CHECK(is_near(size.bytes, exact.bytes, 5) && is_near(size.keys, exact.keys, 5));
    CHECK_EQ(storage_measure(store, &(struct storage_range){ .end = buf_bytes(&size.middle) },
                             &left, NULL),
             ERR_OK);
    CHECK(is_near(left.bytes, exact.bytes / 2, 12));
    storage_size_free(&size);

    put_random_rows(store, &prng, "1:a/long/common/prefix/0888",
                    1000); /* in the first gap, and in no file */
    CHECK_EQ(storage_estimate(store, &all, NULL, exact.bytes / 5 * 6, &size, NULL), ERR_OK);
    CHECK_EQ(size.keys, 60000);
    storage_size_free(&size);
    storage_size_free(&left);
    storage_size_free(&exact);
    subject_free(&subject);
}

TEST_MAIN()
