/* Tests for the promises of engine.h. engine_contract.h explains how a test program runs them for
 * its engine. */
#include "engine_contract.h"

#include <pthread.h>
#include <stdatomic.h>

typedef const struct engine_subject *subject_t;

/* ---- Helpers ---- */

static struct engine_config config_of(subject_t t, char *path, size_t cap, bool create)
{
    snprintf(path, cap, "%s/db", t->dir);
    return (struct engine_config){ .path = path,
                                   .create = create,
                                   .memtable_bytes = t->memtable_bytes,
                                   .block_cache_bytes = 1 << 20 };
}

static struct engine *open_engine(subject_t t, bool create)
{
    char path[512];
    struct engine_config config = config_of(t, path, sizeof path, create);
    struct engine *engine = NULL;
    struct err e = { 0 };
    CHECK_OK(t->ops->open(t->env, &config, &engine, &e), e);
    return engine;
}

struct engine *engine_contract_create(subject_t t)
{
    struct err e = { 0 };
    struct engine *engine = open_engine(t, /* create */ true);
    CHECK_OK(env_dir_sync(t->env, t->dir, &e), e); /* engine.h requires this after `create` */
    return engine;
}

struct engine *engine_contract_open(subject_t t)
{
    return open_engine(t, /* create */ false);
}

/* Writes a batch with a single row; `value` NULL: deletes the key. */
static void put_one(subject_t t, struct engine *engine, enum engine_family family, const char *key,
                    const char *value)
{
    struct err e = { 0 };
    uint64_t n;
    struct engine_batch *batch = t->ops->batch_new(engine);
    if (value != NULL)
        t->ops->put(batch, family, BYTES(key), BYTES(value));
    else
        t->ops->del(batch, family, BYTES(key));
    CHECK_OK(t->ops->last(engine, &n, &e), e);
    CHECK_OK(t->ops->write(engine, batch, n + 1, &e), e);
    t->ops->batch_free(batch);
}

/* Checks the result of a read. `want` NULL: the key must not exist. */
static void check_value(err_t rc, const struct err *e, struct bytes have, const char *want)
{
    if (want == NULL) {
        CHECK_EQ(rc, ERR_NOT_FOUND);
        CHECK_EQ(have.len, 0);
        CHECK_EQ(e->code, ERR_OK);
    } else {
        CHECK_OK(rc, *e);
        CHECK_BYTES(have, BYTES(want));
    }
}

static void check_get(subject_t t, struct engine *engine, enum engine_family family,
                      struct bytes key, const char *want)
{
    struct err e = { 0 };
    struct buf have = { 0 };
    err_t rc = t->ops->get(engine, family, key, ENGINE_READ_DISK, &have, &e);
    check_value(rc, &e, buf_bytes(&have), want);
    buf_free(&have);
}

static void check_get_durable(subject_t t, struct engine *engine, enum engine_family family,
                              struct bytes key, const char *want)
{
    struct err e = { 0 };
    struct buf have = { 0 };
    err_t rc = t->ops->get_durable(engine, family, key, &have, &e);
    check_value(rc, &e, buf_bytes(&have), want);
    buf_free(&have);
}

/* Checks that the scan returns exactly the rows in `want`: "key=value", separated by spaces. Closes the iterator. */
static void check_iter(subject_t t, struct engine_iter *iter, const char *want)
{
    struct err e = { 0 };
    struct buf have = { 0 };
    struct bytes key, value;
    while (t->ops->iter_next(iter, &key, &value)) {
        if (have.len > 0)
            CHECK_EQ(buf_append(&have, BYTES(" ")), ERR_OK);
        CHECK_EQ(buf_append(&have, key), ERR_OK);
        CHECK_EQ(buf_append(&have, BYTES("=")), ERR_OK);
        CHECK_EQ(buf_append(&have, value), ERR_OK);
    }
    /* after the end, further calls return false too */
    CHECK(!t->ops->iter_next(iter, &key, &value));
    CHECK_OK(t->ops->iter_error(iter, &e), e);
    t->ops->iter_close(iter);
    CHECK_BYTES(buf_bytes(&have), BYTES(want));
    buf_free(&have);
}

static struct engine_iter *scan(subject_t t, struct engine *engine, enum engine_family family,
                                const char *start, const char *end)
{
    struct err e = { 0 };
    struct engine_iter *iter = NULL;
    CHECK_OK(t->ops->scan(engine, family, BYTES(start),
                          end != NULL ? BYTES(end) : (struct bytes){ 0 }, &iter, &e),
             e);
    return iter;
}

static uint64_t last_batch_of(subject_t t, struct engine *engine)
{
    struct err e = { 0 };
    uint64_t n = 0;
    CHECK_OK(t->ops->last(engine, &n, &e), e);
    return n;
}

static uint64_t durable_of(subject_t t, struct engine *engine)
{
    struct err e = { 0 };
    uint64_t n = 0;
    CHECK_OK(t->ops->durable(engine, &n, &e), e);
    return n;
}

static void flush_all(subject_t t, struct engine *engine)
{
    struct err e = { 0 };
    CHECK_OK(t->ops->flush(engine, &e), e);
}

void engine_contract_write(subject_t t, struct engine *engine, uint64_t n)
{
    char text[32], row[32];
    struct err e = { 0 };
    struct engine_batch *batch = t->ops->batch_new(engine);
    snprintf(text, sizeof text, "%llu", (unsigned long long)n);
    snprintf(row, sizeof row, "row-%llu", (unsigned long long)n);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_TICK)
            t->ops->put(batch, (enum engine_family)family, BYTES("n"), BYTES(text));
    t->ops->put(batch, ENGINE_CAS, BYTES(row), BYTES(text));
    CHECK_OK(t->ops->write(engine, batch, n, &e), e);
    t->ops->batch_free(batch);
}

uint64_t engine_contract_check_prefix(subject_t t, struct engine *engine, uint64_t check_up_to)
{
    uint64_t last = last_batch_of(t, engine);
    char text[32], row[32];
    snprintf(text, sizeof text, "%llu", (unsigned long long)last);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_TICK)
            check_get(t, engine, (enum engine_family)family, BYTES("n"), last != 0 ? text : NULL);
    for (uint64_t n = 1; n <= check_up_to; n++) {
        snprintf(row, sizeof row, "row-%llu", (unsigned long long)n);
        snprintf(text, sizeof text, "%llu", (unsigned long long)n);
        check_get(t, engine, ENGINE_CAS, BYTES(row), n <= last ? text : NULL);
    }
    return last;
}

/* ---- Tests of an engine ---- */

void engine_contract_start_does_not_create_a_database(subject_t t)
{
    char path[512];
    struct engine_config config = config_of(t, path, sizeof path, /* create */ false);
    struct engine *engine = NULL;
    struct err e = { 0 };
    bool is_dir;
    uint64_t size;
    CHECK_EQ(t->ops->open(t->env, &config, &engine, &e), ERR_NOT_FOUND);
    CHECK_CONTAINS(e.msg, path);
    CHECK_CONTAINS(e.msg, "init");
    CHECK(engine == NULL);
    CHECK_EQ(env_stat(t->env, path, &is_dir, &size, NULL), ERR_NOT_FOUND);
}

void engine_contract_create_then_reopen(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    CHECK_EQ(last_batch_of(t, engine), 0);
    CHECK_EQ(durable_of(t, engine), 0);
    flush_all(t, engine); /* without batches there is nothing to flush */
    put_one(t, engine, ENGINE_DEFAULT, "k1", "v1");
    check_get(t, engine, ENGINE_DEFAULT, BYTES("k1"), "v1");
    flush_all(t, engine);
    t->ops->close(engine);
    engine = engine_contract_open(t);
    CHECK_EQ(last_batch_of(t, engine), 1);
    CHECK_EQ(durable_of(t, engine), 1);
    check_get(t, engine, ENGINE_DEFAULT, BYTES("k1"), "v1");
    t->ops->close(engine);
    /* `create` must keep an existing database: an interrupted init is repeated that way */
    engine = engine_contract_create(t);
    check_get(t, engine, ENGINE_DEFAULT, BYTES("k1"), "v1");
    t->ops->close(engine);
}

void engine_contract_families_are_independent(subject_t t)
{
    static const char *const names[] = { "default", "cas",  "raft_log", "raft_state", "meta",
                                         "system",  "tick", "sessions", "history" };
    struct engine *engine = engine_contract_create(t);
    CHECK_EQ(ENGINE_FAMILIES, 9);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++) {
        CHECK_STR(engine_family_name((enum engine_family)family), names[family]);
        if (family == ENGINE_TICK)
            continue;
        check_get(t, engine, (enum engine_family)family, BYTES("same"), NULL);
        put_one(t, engine, (enum engine_family)family, "same", names[family]);
    }
    put_one(t, engine, ENGINE_RAFT_LOG, "same", NULL);
    for (unsigned family = 0; family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_TICK)
            check_get(t, engine, (enum engine_family)family, BYTES("same"),
                      family == ENGINE_RAFT_LOG ? NULL : names[family]);
    check_iter(t, scan(t, engine, ENGINE_CAS, "", NULL), "same=cas");
    check_iter(t, scan(t, engine, ENGINE_RAFT_LOG, "", NULL), "");
    t->ops->close(engine);
}

void engine_contract_last_write_of_a_batch_wins(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    struct engine_batch *batch = t->ops->batch_new(engine);
    struct err e = { 0 };
    size_t empty = t->ops->batch_bytes(batch);
    put_one(t, engine, ENGINE_META, "was", "there");
    t->ops->put(batch, ENGINE_META, BYTES("dropped"), BYTES("x"));
    CHECK(t->ops->batch_bytes(batch) > empty);
    t->ops->batch_clear(batch);
    CHECK_EQ(t->ops->batch_bytes(batch), empty);
    t->ops->put(batch, ENGINE_META, BYTES("a"), BYTES("1"));
    t->ops->put(batch, ENGINE_META, BYTES("a"), BYTES("2"));
    t->ops->put(batch, ENGINE_META, BYTES("b"), BYTES("1"));
    t->ops->del(batch, ENGINE_META, BYTES("b"));
    t->ops->del(batch, ENGINE_META, BYTES("was"));
    t->ops->put(batch, ENGINE_META, BYTES("was"), BYTES("again"));
    t->ops->del(batch, ENGINE_META, BYTES("never"));
    /* the batch is invisible before write() */
    check_get(t, engine, ENGINE_META, BYTES("a"), NULL);
    CHECK_OK(t->ops->write(engine, batch, 2, &e), e);
    t->ops->batch_free(batch);
    t->ops->batch_free(NULL);
    check_iter(t, scan(t, engine, ENGINE_META, "", NULL), "a=2 was=again");
    flush_all(t, engine);
    check_iter(t, scan(t, engine, ENGINE_META, "", NULL), "a=2 was=again");
    t->ops->close(engine);
    engine = engine_contract_open(t);
    check_iter(t, scan(t, engine, ENGINE_META, "", NULL), "a=2 was=again");
    t->ops->close(engine);
}

void engine_contract_numbers_grow_and_durable_follows(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    uint64_t durable_before = 0, advances = 0;
    char value[1024];
    memset(value, 'v', sizeof value - 1);
    value[sizeof value - 1] = '\0';
    /* Without flush(), older batches become durable when enough bytes follow. */
    uint64_t batches = 20 * t->memtable_bytes / sizeof value;
    for (uint64_t n = 1; n <= batches; n++) {
        put_one(t, engine, ENGINE_DEFAULT, "k", value);
        CHECK_EQ(last_batch_of(t, engine), n);
        uint64_t durable = durable_of(t, engine);
        CHECK(durable >= durable_before);
        CHECK(durable <= n);
        advances += durable > durable_before;
        durable_before = durable;
    }
    CHECK(advances > 0);
    flush_all(t, engine);
    CHECK_EQ(durable_of(t, engine), batches);
    t->ops->close(engine);
    engine = engine_contract_open(t);
    CHECK_EQ(last_batch_of(t, engine), batches);
    t->ops->close(engine);
}

void engine_contract_close_undoes_only_the_newest_batches(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    uint64_t highest_written = 0;
    /* each round writes 50 batches that a flush makes durable, and 30 that close() may undo */
    for (int round = 0; round < 4; round++) {
        uint64_t first = last_batch_of(t, engine) + 1;
        for (uint64_t n = first; n < first + 50; n++)
            engine_contract_write(t, engine, n);
        flush_all(t, engine);
        for (uint64_t n = first + 50; n < first + 80; n++)
            engine_contract_write(t, engine, n);
        if (first + 79 > highest_written)
            highest_written = first + 79;
        uint64_t durable = durable_of(t, engine);
        CHECK(durable >= first + 49);
        t->ops->close(engine);
        engine = engine_contract_open(t);
        CHECK(engine_contract_check_prefix(t, engine, highest_written) >= durable);
    }
    t->ops->close(engine);
}

void engine_contract_get_durable_returns_flushed_values(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    put_one(t, engine, ENGINE_CAS, "k", "old");
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), NULL);
    flush_all(t, engine);
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), "old");
    put_one(t, engine, ENGINE_CAS, "k", "new");
    put_one(t, engine, ENGINE_DEFAULT, "k", "other");
    check_get(t, engine, ENGINE_CAS, BYTES("k"), "new");
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), "old");
    check_get_durable(t, engine, ENGINE_DEFAULT, BYTES("k"), NULL);
    flush_all(t, engine);
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), "new");
    put_one(t, engine, ENGINE_CAS, "k", NULL);
    check_get(t, engine, ENGINE_CAS, BYTES("k"), NULL);
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), "new");
    flush_all(t, engine);
    check_get_durable(t, engine, ENGINE_CAS, BYTES("k"), NULL);
    check_get_durable(t, engine, ENGINE_DEFAULT, BYTES("k"), "other");
    t->ops->close(engine);
}

void engine_contract_get_returns_exact_bytes(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    struct err e = { 0 };
    static uint8_t large[1 << 20], key[4096];
    for (size_t i = 0; i < sizeof large; i++)
        large[i] = (uint8_t)(i * 31 >> 3);
    memset(key, 0xff, sizeof key);
    struct engine_batch *batch = t->ops->batch_new(engine);
    t->ops->put(batch, ENGINE_DEFAULT, BYTES("empty value"), BYTES(""));
    t->ops->put(batch, ENGINE_DEFAULT, bytes_from("", 0), BYTES("empty key"));
    t->ops->put(batch, ENGINE_DEFAULT, bytes_from("a\0b", 3), bytes_from("\0\xff", 2));
    t->ops->put(batch, ENGINE_DEFAULT, bytes_from(key, sizeof key),
                bytes_from(large, sizeof large));
    CHECK_OK(t->ops->write(engine, batch, 1, &e), e);
    t->ops->batch_free(batch);
    /* the second round reads after a flush and a new open */
    for (int round = 0; round < 2; round++) {
        struct buf have = { 0 };
        check_get(t, engine, ENGINE_DEFAULT, BYTES("empty value"), "");
        check_get(t, engine, ENGINE_DEFAULT, BYTES(""), "empty key");
        check_get(t, engine, ENGINE_DEFAULT, BYTES("a"), NULL);
        CHECK_EQ(buf_append(&have, BYTES("before")), ERR_OK); /* get must append to `have` */
        CHECK_OK(
            t->ops->get(engine, ENGINE_DEFAULT, bytes_from("a\0b", 3), ENGINE_READ_DISK, &have, &e),
            e);
        CHECK_BYTES(buf_bytes(&have), bytes_from("before\0\xff", 8));
        CHECK_EQ(t->ops->get(engine, ENGINE_DEFAULT, BYTES("a"), ENGINE_READ_DISK, &have, &e),
                 ERR_NOT_FOUND);
        CHECK_EQ(have.len, 8);
        buf_clear(&have);
        CHECK_OK(t->ops->get(engine, ENGINE_DEFAULT, bytes_from(key, sizeof key), ENGINE_READ_DISK,
                             &have, &e),
                 e);
        CHECK(bytes_equal(buf_bytes(&have), bytes_from(large, sizeof large)));
        buf_free(&have);
        flush_all(t, engine);
        t->ops->close(engine);
        engine = engine_contract_open(t);
    }
    t->ops->close(engine);
}

void engine_contract_cached_get_is_right_or_unavailable(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    struct err e = { 0 };
    struct buf have = { 0 };
    put_one(t, engine, ENGINE_DEFAULT, "k", "v");
    /* a row that was just written is in memory */
    CHECK_OK(t->ops->get(engine, ENGINE_DEFAULT, BYTES("k"), ENGINE_CACHED_ONLY, &have, &e), e);
    CHECK_BYTES(buf_bytes(&have), BYTES("v"));
    flush_all(t, engine);
    t->ops->close(engine);
    engine = engine_contract_open(t);
    buf_clear(&have);
    err_t rc = t->ops->get(engine, ENGINE_DEFAULT, BYTES("k"), ENGINE_CACHED_ONLY, &have, &e);
    CHECK(rc == ERR_OK || rc == ERR_UNAVAILABLE);
    CHECK_EQ(have.len, rc == ERR_OK ? 1 : 0);
    rc = t->ops->get(engine, ENGINE_DEFAULT, BYTES("l"), ENGINE_CACHED_ONLY, &have, &e);
    CHECK(rc == ERR_NOT_FOUND || rc == ERR_UNAVAILABLE);
    /* this read loads the row into the cache */
    check_get(t, engine, ENGINE_DEFAULT, BYTES("k"), "v");
    buf_clear(&have);
    CHECK_OK(t->ops->get(engine, ENGINE_DEFAULT, BYTES("k"), ENGINE_CACHED_ONLY, &have, &e), e);
    CHECK_BYTES(buf_bytes(&have), BYTES("v"));
    buf_free(&have);
    t->ops->close(engine);
}

void engine_contract_scan_bounds(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    static const char *const keys[] = { "b", "a", "ab", "c", "a\xff" };
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++)
        put_one(t, engine, ENGINE_DEFAULT, keys[i], "1");
    put_one(t, engine, ENGINE_DEFAULT, "b", NULL);
    for (int round = 0; round < 2; round++) { /* before and after a flush */
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "", NULL), "a=1 ab=1 a\xff=1 c=1");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "a", "c"), "a=1 ab=1 a\xff=1");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "a\xff", "d"), "a\xff=1 c=1");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "aa", "ab"), "");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "b", NULL), "c=1");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "d", NULL), "");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "c", "a"), "");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "c", "c"), "");
        check_iter(t, scan(t, engine, ENGINE_DEFAULT, "", ""), "");
        struct engine_iter *iter = scan(t, engine, ENGINE_DEFAULT, "", NULL);
        struct bytes key, value;
        CHECK(t->ops->iter_next(iter, &key, &value));
        t->ops->iter_close(iter); /* closed before the end: iter_error need not be checked */
        t->ops->iter_close(NULL);
        flush_all(t, engine);
    }
    t->ops->close(engine);
}

void engine_contract_scan_is_consistent(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    put_one(t, engine, ENGINE_DEFAULT, "a", "1");
    put_one(t, engine, ENGINE_DEFAULT, "b", "1");
    put_one(t, engine, ENGINE_DEFAULT, "c", "1");
    struct engine_iter *first = scan(t, engine, ENGINE_DEFAULT, "", NULL);
    put_one(t, engine, ENGINE_DEFAULT, "aa", "2");
    put_one(t, engine, ENGINE_DEFAULT, "b", "2");
    struct engine_iter *second = scan(t, engine, ENGINE_DEFAULT, "", NULL);
    struct bytes key, value;
    CHECK(t->ops->iter_next(first, &key, &value));
    CHECK_BYTES(key, BYTES("a"));
    /* change rows while the first iterator reads them */
    put_one(t, engine, ENGINE_DEFAULT, "a", NULL);
    put_one(t, engine, ENGINE_DEFAULT, "b", NULL);
    put_one(t, engine, ENGINE_DEFAULT, "c", "3");
    put_one(t, engine, ENGINE_DEFAULT, "c", NULL);
    put_one(t, engine, ENGINE_DEFAULT, "d", "3");
    flush_all(t, engine);
    check_iter(t, first, "b=1 c=1");
    check_iter(t, scan(t, engine, ENGINE_DEFAULT, "", NULL), "aa=2 d=3");
    flush_all(t, engine);
    check_iter(t, second, "a=1 aa=2 b=2 c=1");
    put_one(t, engine, ENGINE_DEFAULT, "e", "4");
    check_iter(t, scan(t, engine, ENGINE_DEFAULT, "", NULL), "aa=2 d=3 e=4");
    t->ops->close(engine);
}

static struct engine_iter *scan_at(subject_t t, struct engine *engine,
                                   const struct engine_snapshot *snapshot,
                                   enum engine_family family, const char *start, const char *end)
{
    struct err e = { 0 };
    struct engine_iter *iter = NULL;
    CHECK_OK(t->ops->scan_at(engine, snapshot, family, BYTES(start),
                             end != NULL ? BYTES(end) : (struct bytes){ 0 }, &iter, &e),
             e);
    return iter;
}

void engine_contract_snapshot_keeps_its_rows(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    put_one(t, engine, ENGINE_DEFAULT, "a", "1");
    put_one(t, engine, ENGINE_DEFAULT, "b", "1");
    put_one(t, engine, ENGINE_CAS, "c", "1");
    struct engine_snapshot *first = t->ops->snapshot(engine);
    put_one(t, engine, ENGINE_DEFAULT, "a", "2");
    put_one(t, engine, ENGINE_DEFAULT, "aa", "2");
    put_one(t, engine, ENGINE_CAS, "c", NULL);
    struct engine_snapshot *second = t->ops->snapshot(engine);
    put_one(t, engine, ENGINE_DEFAULT, "a", NULL);
    put_one(t, engine, ENGINE_DEFAULT, "b", "3");
    for (int round = 0; round < 2; round++) { /* before and after a flush */
        check_iter(t, scan_at(t, engine, first, ENGINE_DEFAULT, "", NULL), "a=1 b=1");
        check_iter(t, scan_at(t, engine, first, ENGINE_CAS, "", NULL), "c=1");
        check_iter(t, scan_at(t, engine, second, ENGINE_DEFAULT, "a", "b"), "a=2 aa=2");
        check_iter(t, scan_at(t, engine, second, ENGINE_CAS, "", NULL), "");
        flush_all(t, engine);
    }
    t->ops->snapshot_free(engine, first);
    check_iter(t, scan_at(t, engine, second, ENGINE_DEFAULT, "", NULL), "a=2 aa=2 b=1");
    t->ops->snapshot_free(engine, second);
    t->ops->snapshot_free(engine, NULL);
    check_iter(t, scan(t, engine, ENGINE_DEFAULT, "", NULL), "aa=2 b=3");
    t->ops->close(engine);
}

/* Checks that the iterator has the keys from `first` to before `end`. Leaves it in the middle of a long range. */
static void check_moved(subject_t t, struct engine_iter *iter, bool down, int first, int end)
{
    enum { READ_MAX = 30 };
    char start_key[16], end_key[16], want[16];
    struct bytes key, value;
    snprintf(start_key, sizeof start_key, "%04d", first);
    snprintf(end_key, sizeof end_key, "%04d", end);
    t->ops->iter_move(iter, BYTES(start_key), BYTES(end_key));
    for (int i = 0; i < end - first; i++) {
        if (i == READ_MAX)
            return;
        snprintf(want, sizeof want, "%04d", down ? end - 1 - i : first + i);
        CHECK(t->ops->iter_next(iter, &key, &value));
        CHECK_BYTES(key, BYTES(want));
    }
    CHECK(!t->ops->iter_next(iter, &key, &value));
    CHECK_EQ(t->ops->iter_error(iter, NULL), ERR_OK);
}

void engine_contract_iterator_moves_to_other_ranges(subject_t t)
{
    enum { KEYS = 600, PER_FLUSH = 110, RANGE_MAX = 40 };
    struct engine *engine = engine_contract_create(t);
    struct engine_iter *up, *down;
    char key[16], value[300];
    for (int i = 1; i <= KEYS; i++) { /* in many blocks of overlapping files, and in the memtable */
        snprintf(key, sizeof key, "%04d", i * 7 % KEYS);
        snprintf(value, sizeof value, "%299d", i);
        put_one(t, engine, ENGINE_DEFAULT, key, value);
        if (i % PER_FLUSH == 0)
            flush_all(t, engine);
    }
    up = scan(t, engine, ENGINE_DEFAULT, "x", "y");
    CHECK_EQ(t->ops->scan_down(engine, ENGINE_DEFAULT, BYTES("x"), BYTES("y"), &down, NULL),
             ERR_OK);
    put_one(t, engine, ENGINE_DEFAULT, "0300", NULL); /* they do not see this */
    for (int i = 0; i < 1000; i++) {
        int first = i * i / 7 % (KEYS - RANGE_MAX), end = first + 1 + i * 13 % RANGE_MAX;
        check_moved(t, up, /* down */ false, first, end);
        check_moved(t, down, /* down */ true, first, end);
    }
    t->ops->iter_close(up);
    t->ops->iter_close(down);
    t->ops->close(engine);
}

void engine_contract_missing_current_is_refused_every_time(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    put_one(t, engine, ENGINE_DEFAULT, "k", "v");
    flush_all(t, engine);
    t->ops->close(engine);
    char path[512], current[600], aside[600];
    struct engine_config config = config_of(t, path, sizeof path, /* create */ false);
    snprintf(current, sizeof current, "%s/CURRENT", path);
    snprintf(aside, sizeof aside, "%s/aside", path);
    struct err e = { 0 };
    CHECK_OK(env_rename(t->env, current, aside, &e), e);
    for (int i = 0; i < 3; i++) {
        e = (struct err){ 0 };
        CHECK_EQ(t->ops->open(t->env, &config, &engine, &e), ERR_DATA_LOSS);
        CHECK_CONTAINS(e.msg, "CURRENT");
    }
    CHECK_OK(env_rename(t->env, aside, current, &e), e);
    engine = engine_contract_open(t); /* the refused opens have changed nothing */
    check_get(t, engine, ENGINE_DEFAULT, BYTES("k"), "v");
    t->ops->close(engine);
}

/* ---- Comparison with a model in memory ---- */

enum { MODEL_KEYS = 24, MODEL_FAMILIES = 3, MODEL_BATCHES = 400 };

/* history[n] is the state after batch n. Each cell has the number of the batch that wrote the row;
 * 0: no row. */
struct model {
    uint32_t history[MODEL_BATCHES + 1][MODEL_FAMILIES][MODEL_KEYS];
    uint64_t random;
};

/* Returns a pseudo-random number less than `below`, from a linear congruential generator. */
static uint32_t draw(struct model *model, uint32_t below)
{
    model->random = model->random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(model->random >> 33) % below;
}

/* Formats key number `key` as a letter and two digits, such as "b07". The letter makes the order of the keys differ
 * from that of their numbers. */
static struct bytes model_key(char *out, size_t cap, uint32_t key)
{
    snprintf(out, cap, "%c%02u", 'a' + (int)(key % 3), key);
    return BYTES(out);
}

/* Writes batch `n`, with a few random rows, to the engine and to the model. */
static void model_write(subject_t t, struct engine *engine, struct model *model, uint64_t n)
{
    struct engine_batch *batch = t->ops->batch_new(engine);
    struct err e = { 0 };
    memcpy(model->history[n], model->history[n - 1], sizeof model->history[n]);
    for (uint32_t rows = draw(model, 8); rows > 0; rows--) {
        uint32_t family = draw(model, MODEL_FAMILIES), key = draw(model, MODEL_KEYS);
        char name[16], value[300];
        struct bytes k = model_key(name, sizeof name, key);
        if (draw(model, 4) == 0) {
            t->ops->del(batch, (enum engine_family)family, k);
            model->history[n][family][key] = 0;
        } else {
            /* the value is the batch number, a dash, and 1 to 200 zeros as padding */
            int len = snprintf(value, sizeof value, "%llu-%0*d", (unsigned long long)n,
                               (int)draw(model, 200) + 1, 0);
            t->ops->put(batch, (enum engine_family)family, k, bytes_from(value, (size_t)len));
            model->history[n][family][key] = (uint32_t)n;
        }
    }
    CHECK_OK(t->ops->write(engine, batch, n, &e), e);
    t->ops->batch_free(batch);
}

/* Checks that `iter` returns exactly the rows of `state`, in the order of their keys. Closes the iterator. */
static void model_check(subject_t t, struct engine_iter *iter, const uint32_t state[MODEL_KEYS])
{
    struct bytes key, value;
    struct err e = { 0 };
    size_t rows = 0, want_rows = 0;
    char last_key[16] = "";
    while (t->ops->iter_next(iter, &key, &value)) {
        CHECK(bytes_compare(BYTES(last_key), key) < 0);
        CHECK(key.len == 3);
        memcpy(last_key, key.data, 3);
        /* a key is a letter and its number in two digits; a value begins with the number of its batch */
        uint32_t key_number = (uint32_t)(last_key[1] - '0') * 10 + (uint32_t)(last_key[2] - '0');
        CHECK(key_number < MODEL_KEYS);
        CHECK_EQ(strtoull((const char *)value.data, NULL, 10), state[key_number]);
        rows++;
    }
    CHECK_OK(t->ops->iter_error(iter, &e), e);
    t->ops->iter_close(iter);
    for (size_t i = 0; i < MODEL_KEYS; i++)
        want_rows += state[i] != 0;
    CHECK_EQ(rows, want_rows);
}

static void model_check_gets(subject_t t, struct engine *engine, enum engine_family family,
                             const uint32_t state[MODEL_KEYS])
{
    for (uint32_t key = 0; key < MODEL_KEYS; key++) {
        char name[16];
        struct buf value = { 0 };
        err_t rc = t->ops->get(engine, family, model_key(name, sizeof name, key), ENGINE_READ_DISK,
                               &value, NULL);
        CHECK_EQ(rc, state[key] != 0 ? ERR_OK : ERR_NOT_FOUND);
        CHECK(rc != ERR_OK || strtoull((const char *)value.data, NULL, 10) == state[key]);
        buf_free(&value);
    }
}

/* Checks that a scan of a random range returns the same rows in descending order as in ascending order. */
static void model_check_down(subject_t t, struct engine *engine, struct model *model,
                             enum engine_family family)
{
    struct engine_iter *up, *down;
    struct bytes key, value;
    struct buf keys[MODEL_KEYS] = { { 0 } };
    struct err e = { 0 };
    char from[16], to[16];
    size_t rows = 0;
    model_key(from, sizeof from, draw(model, MODEL_KEYS));
    model_key(to, sizeof to, draw(model, MODEL_KEYS));
    const char *start = draw(model, 3) == 0 ? "" : from, *end = draw(model, 3) == 0 ? NULL : to;
    up = scan(t, engine, family, start, end);
    while (t->ops->iter_next(up, &key, &value))
        CHECK_EQ(buf_append(&keys[rows++], key), ERR_OK);
    CHECK_OK(t->ops->iter_error(up, &e), e);
    t->ops->iter_close(up);
    CHECK_OK(t->ops->scan_down(engine, family, BYTES(start),
                               end != NULL ? BYTES(end) : (struct bytes){ 0 }, &down, &e),
             e);
    while (t->ops->iter_next(down, &key, &value)) {
        CHECK(rows > 0);
        CHECK_BYTES(key, buf_bytes(&keys[--rows]));
    }
    CHECK_EQ(rows, 0);
    CHECK_OK(t->ops->iter_error(down, &e), e);
    t->ops->iter_close(down);
    for (size_t i = 0; i < MODEL_KEYS; i++)
        buf_free(&keys[i]);
}

void engine_contract_agrees_with_a_model(subject_t t)
{
    static struct model model;
    memset(&model, 0, sizeof model);
    model.random = 2;
    struct engine *engine = engine_contract_create(t);
    /* A scan that is opened after batch `open_scan_n`, and read some batches later. It must not see the later ones. */
    struct engine_iter *open_scan = NULL;
    uint64_t open_scan_n = 0, n = 0;
    for (int step = 0; step < 1200 && n < MODEL_BATCHES; step++) {
        model_write(t, engine, &model, ++n);
        uint32_t family = draw(&model, MODEL_FAMILIES);
        model_check_gets(t, engine, (enum engine_family)family, model.history[n][family]);
        if (open_scan == NULL && draw(&model, 10) == 0) {
            open_scan = scan(t, engine, ENGINE_CAS, "", NULL);
            open_scan_n = n;
        } else if (open_scan != NULL && draw(&model, 10) == 0) {
            model_check(t, open_scan, model.history[open_scan_n][ENGINE_CAS]);
            open_scan = NULL;
        }
        if (draw(&model, 5) == 0)
            model_check(t, scan(t, engine, (enum engine_family)family, "", NULL),
                        model.history[n][family]);
        if (draw(&model, 5) == 0)
            model_check_down(t, engine, &model, (enum engine_family)family);
        if (draw(&model, 40) == 0)
            flush_all(t, engine);
        /* a close may undo the newest batches; the model then goes back to the last one that is left */
        if (open_scan == NULL && draw(&model, 30) == 0) {
            uint64_t durable = durable_of(t, engine);
            t->ops->close(engine);
            engine = engine_contract_open(t);
            uint64_t last = last_batch_of(t, engine);
            CHECK(last >= durable && last <= n);
            n = last;
            for (unsigned f = 0; f < MODEL_FAMILIES; f++)
                model_check(t, scan(t, engine, (enum engine_family)f, "", NULL),
                            model.history[n][f]);
        }
    }
    if (open_scan != NULL)
        model_check(t, open_scan, model.history[open_scan_n][ENGINE_CAS]);
    t->ops->close(engine);
}

void engine_contract_stats_grow_with_the_data(subject_t t)
{
    struct engine *engine = engine_contract_create(t);
    struct engine_stats stats;
    char key[16], value[4096] = "";
    uint32_t random = 1;
    t->ops->stats(engine, &stats);
    uint64_t before = stats.approximate_bytes;
    for (int i = 0; i < 50; i++) {
        snprintf(key, sizeof key, "k%d", i);
        /* random text, which compresses little */
        for (size_t at = 0; at + 1 < sizeof value; at++) {
            random = random * 1664525 + 1013904223;
            value[at] = (char)(' ' + (random >> 24) % 95);
        }
        put_one(t, engine, ENGINE_DEFAULT, key, value);
    }
    t->ops->stats(engine, &stats);
    /* of each value of 4 KB, at least 3000 bytes remain after compression */
    CHECK(stats.approximate_bytes >= before + 50 * 3000);
    CHECK_EQ(stats.background_errors, 0);
    t->ops->close(engine);
}

/* ---- Readers on other threads ---- */

enum { READER_KEYS = 16 };
struct reader {
    subject_t t;
    struct engine *engine;
    _Atomic bool stop;
    _Atomic uint64_t scans;
    const char *wrong; /* what was wrong with a scan; valid when the thread has ended */
};

/* Gets all keys. No get may return an older batch than the read before it, which has seen `*n`. */
static void get_all(struct reader *reader, uint64_t *n)
{
    struct buf value = { 0 };
    for (int k = 0; k < READER_KEYS; k++) {
        char key[16];
        snprintf(key, sizeof key, "k%02d", k);
        buf_clear(&value);
        err_t rc = reader->t->ops->get(reader->engine, ENGINE_CAS, BYTES(key), ENGINE_READ_DISK,
                                       &value, NULL);
        uint64_t have = rc == ERR_OK ? strtoull((const char *)value.data, NULL, 10) : 0;
        if (have < *n)
            reader->wrong = "a get went back in time";
        *n = have;
    }
    buf_free(&value);
}

/* The thread of a reader. Every batch sets all keys to its number, so a scan with two different numbers has seen a part
 * of a batch. */
static void *scan_repeatedly(void *argument)
{
    struct reader *reader = argument;
    subject_t t = reader->t;
    uint64_t previous_n = 0;
    while (!atomic_load(&reader->stop) && reader->wrong == NULL) {
        struct engine_iter *iter = NULL;
        struct bytes key, value;
        uint64_t rows = 0, n = 0;
        if (t->ops->scan(reader->engine, ENGINE_CAS, BYTES("k"), BYTES("l"), &iter, NULL) !=
            ERR_OK) {
            reader->wrong = "no scan";
            break;
        }
        while (t->ops->iter_next(iter, &key, &value)) {
            uint64_t have = strtoull((const char *)value.data, NULL, 10);
            if (rows++ > 0 && have != n)
                reader->wrong = "a scan saw a part of a batch";
            n = have;
        }
        if (t->ops->iter_error(iter, NULL) != ERR_OK || (rows != 0 && rows != READER_KEYS))
            reader->wrong = "a scan lost rows";
        t->ops->iter_close(iter);
        if (n < previous_n)
            reader->wrong = "a scan went back in time";
        previous_n = n;
        get_all(reader, &previous_n);
        atomic_fetch_add(&reader->scans, 1);
    }
    return NULL;
}

/* Drains all the time, so also in the middle of batches, and while scans are opened. */
static void *drain_repeatedly(void *argument)
{
    struct reader *drainer = argument;
    while (!atomic_load(&drainer->stop))
        if (drainer->t->ops->drain(drainer->engine, NULL) != ERR_OK)
            drainer->wrong = "a drain has failed";
    return NULL;
}

void engine_contract_readers_see_whole_batches(subject_t t)
{
    enum { THREADS = 3 };
    struct reader readers[THREADS] = { { 0 } };
    pthread_t threads[THREADS];
    struct engine *engine = engine_contract_create(t);
    for (int i = 0; i < THREADS; i++) {
        readers[i].t = t;
        readers[i].engine = engine;
        CHECK_EQ(pthread_create(&threads[i], NULL, i < 2 ? scan_repeatedly : drain_repeatedly,
                                &readers[i]),
                 0);
    }
    struct err e = { 0 };
    err_t rc = ERR_OK;
    uint64_t n = 0;
    struct engine_batch *batch = t->ops->batch_new(engine);
    /* Write at least 2000 batches, and go on until each reader has made 200 scans. Give up if a reader hangs. */
    while (rc == ERR_OK && n < 200000 &&
           (n < 2000 || atomic_load(&readers[0].scans) < 200 ||
            atomic_load(&readers[1].scans) < 200)) {
        t->ops->batch_clear(batch);
        n++;
        for (int k = 0; k < READER_KEYS; k++) {
            char key[16], value[64];
            snprintf(key, sizeof key, "k%02d", k);
            snprintf(value, sizeof value, "%llu-%050d", (unsigned long long)n, 0);
            t->ops->put(batch, ENGINE_CAS, BYTES(key), BYTES(value));
        }
        rc = t->ops->write(engine, batch, n, &e);
        if (rc == ERR_OK && n % 1000 == 0)
            rc = t->ops->flush(engine, &e);
    }
    for (int i = 0; i < THREADS; i++) {
        atomic_store(&readers[i].stop, true);
        pthread_join(threads[i], NULL);
    }
    CHECK_OK(rc, e);
    for (int i = 0; i < THREADS; i++) {
        CHECK(readers[i].wrong == NULL);
        CHECK(i == 2 || atomic_load(&readers[i].scans) >= 200);
    }
    t->ops->batch_free(batch);
    t->ops->close(engine);
}
