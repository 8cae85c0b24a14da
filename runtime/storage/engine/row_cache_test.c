/* The cache of rows never returns an old value, stays within its memory, and keeps what is popular. */
#include "row_cache.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/test.h"
#include "uv/world.h"

enum { CACHE_BYTES = 256 << 10 };

static struct row_cache *cache_new(void)
{
    static struct world *world;
    struct row_cache *cache = NULL;
    struct err e = { 0 };
    if (world == NULL)
        CHECK_OK(world_open(&world, &e), e);
    CHECK_OK(row_cache_new(world_env(world), CACHE_BYTES, &cache, &e), e);
    return cache;
}

static struct row_cache_lookup lookup_of(enum engine_family family, struct bytes key)
{
    return (struct row_cache_lookup){ .key = key, .hash = row_cache_hash(family, key) };
}

static bool has(struct row_cache *cache, struct row_cache_lookup *lookup)
{
    struct buf value = { 0 };
    bool found = row_cache_find(cache, lookup, &value);
    buf_free(&value);
    return found;
}

/* Reads a row as an engine does. Returns true if it was cached. */
static bool get(struct row_cache *cache, uint32_t key, size_t value_len)
{
    static const uint8_t value[ROW_CACHE_ROW_MAX];
    struct row_cache_lookup lookup = lookup_of(ENGINE_DEFAULT, bytes_from(&key, sizeof key));
    bool found = has(cache, &lookup);
    if (!found)
        row_cache_add(cache, &lookup, bytes_from(value, value_len));
    CHECK(row_cache_bytes(cache) <= CACHE_BYTES);
    return found;
}

TEST(row_is_found_only_by_its_family_and_key)
{
    struct row_cache *cache = cache_new();
    struct row_cache_lookup k = lookup_of(ENGINE_DEFAULT, BYTES("k")),
                            other_family = lookup_of(ENGINE_CAS, BYTES("k")),
                            same_hash = { .key = BYTES("x"), .hash = k.hash };
    CHECK(!has(cache, &k));
    row_cache_add(cache, &k, BYTES("v"));
    CHECK(has(cache, &k) && !has(cache, &other_family) && !has(cache, &same_hash));
    row_cache_free(cache);
}

/* A reader misses and adds before a write (step 0), during it (1) or after it (2). */
TEST(only_a_value_read_after_a_write_stays)
{
    for (int miss = 0; miss <= 2; miss++)
        for (int add = miss; add <= 2; add++) {
            struct row_cache *cache = cache_new();
            struct row_cache_lookup k = lookup_of(ENGINE_DEFAULT, BYTES("k"));
            struct row_cache_write write = { 0 };
            row_cache_write_add(&write, ENGINE_DEFAULT, k.key, BYTES("w"));
            for (int step = 0; step <= 2; step++) {
                if (step == 1)
                    row_cache_begin_write(cache, &write);
                if (step == 2)
                    row_cache_end_write(cache, &write, true);
                if (step == miss)
                    CHECK(!has(cache, &k));
                for (int reader = 0; step == add && reader < 2; reader++)
                    row_cache_add(cache, &k, BYTES("v"));
            }
            CHECK_EQ(has(cache, &k), miss == 2);
            row_cache_write_free(&write);
            row_cache_free(cache);
        }
}

TEST(row_read_beside_a_write_of_another_stays)
{
    struct row_cache *cache = cache_new();
    struct row_cache_write write = { 0 };
    row_cache_write_add(&write, ENGINE_DEFAULT, BYTES("other"), BYTES("w"));
    struct row_cache_lookup k = lookup_of(ENGINE_DEFAULT, BYTES("k"));
    row_cache_begin_write(cache, &write);
    CHECK(!get(cache, 1, 10) && !has(cache, &k));
    row_cache_end_write(cache, &write, true);
    row_cache_add(cache, &k, BYTES("v"));
    CHECK(get(cache, 1, 10) && has(cache, &k));
    row_cache_write_free(&write);
    row_cache_free(cache);
}

TEST(write_replaces_a_cached_versioned_row_or_drops_it)
{
    static const struct {
        bool is_cached, is_done;
        const char *values[2]; /* of one key in one write; "": a delete */
        const char *found;     /* "": a miss */
    } cases[] = {
        { true, true, { "new" }, "new" },  { true, false, { "new" }, "" },
        { false, true, { "new" }, "new" }, { true, true, { "" }, "" },
        { true, true, { "new", "" }, "" }, { true, true, { "new", "newer" }, "newer" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct row_cache *cache = cache_new();
        struct row_cache_lookup k = lookup_of(ENGINE_CAS, BYTES("k"));
        struct row_cache_write write = { 0 };
        struct buf found = { 0 };
        if (!has(cache, &k) && cases[i].is_cached)
            row_cache_add(cache, &k, BYTES("old"));
        row_cache_write_add(&write, ENGINE_CAS, BYTES("other"), BYTES("value"));
        for (size_t n = 0; n < 2 && cases[i].values[n] != NULL; n++)
            row_cache_write_add(&write, ENGINE_CAS, k.key, BYTES(cases[i].values[n]));
        row_cache_begin_write(cache, &write);
        CHECK(!has(cache, &k));
        row_cache_end_write(cache, &write, cases[i].is_done);
        row_cache_find(cache, &k, &found);
        CHECK(bytes_equal(buf_bytes(&found), BYTES(cases[i].found)));
        buf_free(&found);
        row_cache_write_free(&write);
        row_cache_free(cache);
    }
}

TEST(side_row_is_cached_with_its_versioned_row)
{
    struct row_cache *cache = cache_new();
    struct row_cache_lookup side = lookup_of(ENGINE_DEFAULT, BYTES("k")),
                            plain = lookup_of(ENGINE_DEFAULT, BYTES("p"));
    struct row_cache_write write = { 0 };
    for (int is_locked = 1; is_locked >= 0; is_locked--) {
        row_cache_write_add(&write, ENGINE_CAS, side.key, BYTES("row"));
        row_cache_write_add(&write, ENGINE_DEFAULT, side.key, BYTES(is_locked ? "pending" : ""));
        row_cache_write_add(&write, ENGINE_CAS, BYTES("other"), BYTES("row"));
        row_cache_write_add(&write, ENGINE_DEFAULT, plain.key, BYTES("value"));
        row_cache_begin_write(cache, &write);
        row_cache_end_write(cache, &write, true);
        row_cache_write_clear(&write);
        CHECK_EQ(has(cache, &side), is_locked);
        CHECK(!has(cache, &plain));
    }
    row_cache_write_free(&write);
    row_cache_free(cache);
}

TEST(absent_row_is_remembered_until_it_is_written)
{
    static const uint8_t large[2000]; /* so the write does not keep it */
    struct row_cache *cache = cache_new();
    struct row_cache_lookup k = lookup_of(ENGINE_CAS, BYTES("k"));
    struct row_cache_write write = { 0 };
    CHECK(!has(cache, &k));
    row_cache_add(cache, &k, BYTES(""));
    CHECK(has(cache, &k));
    row_cache_write_add(&write, ENGINE_CAS, k.key, bytes_from(large, sizeof large));
    row_cache_begin_write(cache, &write);
    row_cache_end_write(cache, &write, true);
    CHECK(!has(cache, &k));
    row_cache_write_free(&write);
    row_cache_free(cache);
}

TEST(absent_rows_leave_room_for_others)
{
    enum { ROWS = 200, POPULAR = 20 };
    struct row_cache *cache = cache_new();
    uint32_t rare = ROWS + POPULAR, hits = 0;
    while (rare < 20000)
        CHECK(!get(cache, rare++, 0));
    for (unsigned i = 0; i < 2 * ROWS; i++)
        hits += get(cache, i % ROWS, 100);
    CHECK(hits > ROWS * 85 / 100); /* a few sets are full */
    hits = 0;
    for (unsigned i = 0; i < 1000 * POPULAR; i++) {
        hits += get(cache, ROWS + i % POPULAR, 0);
        for (unsigned n = 0; n < i % 7; n++)
            CHECK(!get(cache, rare++, 0));
    }
    CHECK(hits > 1000 * POPULAR * 90 / 100);
    row_cache_free(cache);
}

TEST(large_row_is_not_cached)
{
    struct row_cache *cache = cache_new();
    size_t longest = ROW_CACHE_ROW_MAX - sizeof(uint32_t);
    for (int again = 0; again < 2; again++) {
        CHECK_EQ(get(cache, 1, longest), again);
        CHECK(!get(cache, 2, longest + 1));
    }
    row_cache_free(cache);
}

/* Small rows run out of slots, large ones out of bytes. */
TEST(popular_rows_get_into_a_full_cache_and_stay)
{
    enum { POPULAR = 20, ROUNDS = 1000 };
    for (size_t len = 2; len <= 2000; len *= 10) {
        struct row_cache *cache = cache_new();
        uint32_t rare = POPULAR, hits = 0;
        while (rare < 20000)
            CHECK(!get(cache, rare++, len));
        for (unsigned i = 0; i < ROUNDS * POPULAR; i++) {
            hits += get(cache, i % POPULAR, len);
            for (unsigned n = 0; n < i % 7; n++)
                CHECK(!get(cache, rare++, len));
        }
        CHECK(hits > ROUNDS * POPULAR * 95 / 100);
        row_cache_free(cache);
    }
}

/* An engine of one row, which counts the writes. */
struct counter {
    struct row_cache *cache;
    _Atomic uint64_t value, hits;
    _Atomic bool stop, was_stale;
};

static void *read_counter(void *argument)
{
    struct counter *c = argument;
    struct buf found = { 0 };
    while (!c->stop) {
        struct row_cache_lookup k = lookup_of(ENGINE_CAS, BYTES("k"));
        uint64_t before = c->value, value;
        buf_clear(&found);
        if (row_cache_find(c->cache, &k, &found)) {
            memcpy(&value, found.data, sizeof value);
            c->hits++;
        } else {
            value = c->value;
            row_cache_add(c->cache, &k, bytes_from(&value, sizeof value));
        }
        if (value < before)
            c->was_stale = true;
    }
    buf_free(&found);
    return NULL;
}

TEST(readers_beside_a_writer_get_no_old_value)
{
    struct counter c = { .cache = cache_new() };
    struct row_cache_write write = { 0 };
    pthread_t threads[2];
    for (int i = 0; i < 2; i++)
        CHECK_EQ(pthread_create(&threads[i], NULL, read_counter, &c), 0);
    while (c.value < 20000 || c.hits < 20000) {
        uint64_t next = c.value + 1;
        row_cache_write_clear(&write);
        row_cache_write_add(&write, ENGINE_CAS, BYTES("k"), bytes_from(&next, sizeof next));
        row_cache_begin_write(c.cache, &write);
        c.value = next;
        row_cache_end_write(c.cache, &write, true);
    }
    row_cache_write_free(&write);
    c.stop = true;
    for (int i = 0; i < 2; i++)
        pthread_join(threads[i], NULL);
    CHECK(!c.was_stale);
    row_cache_free(c.cache);
}

TEST_MAIN()
