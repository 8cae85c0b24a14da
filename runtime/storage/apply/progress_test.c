/* Applied and durable indexes of regions. Durable ones are read from the engine only when they may have grown. */
#include "testing/fixture.h"

#include "progress.h"

struct state {
    struct fixture fixture;
    struct engine *engine;
    struct engine_batch *batch;
    struct progress *progress;
    uint64_t number; /* the number of the last engine batch */
};

static struct engine_ops counting; /* engine_mem, but get_durable() counts its calls */
static unsigned engine_reads;

static err_t count_gets(struct engine *engine, enum engine_family family, struct bytes key,
                        struct buf *ret, struct err *e)
{
    engine_reads++;
    return engine_mem.get_durable(engine, family, key, ret, e);
}

static void state_open(struct state *s)
{
    struct err e = { 0 };
    struct engine_config config = { .path = "/db", .create = true };
    s->fixture = fixture_new(1);
    counting = engine_mem;
    counting.get_durable = count_gets;
    CHECK_OK(engine_mem.open(s->fixture.env, &config, &s->engine, &e), e);
    engine_mem_hold(s->engine, true); /* only flush_engine() makes batches durable */
    s->batch = engine_mem.batch_new(s->engine);
    s->number = 0;
    CHECK_OK(progress_open(s->fixture.env, &counting, s->engine, 1, &s->progress, &e), e);
}

static void state_close(struct state *s)
{
    progress_close(s->progress);
    engine_mem.batch_free(s->batch);
    engine_mem.close(s->engine);
    fixture_free(&s->fixture);
}

static void put_state(struct state *s, uint64_t id, raft_index index)
{
    uint8_t key[9], value[25];
    struct layout_apply_state state = { .index = index, .term = 1 };
    layout_raft_state_key(id, LAYOUT_APPLY_STATE, key);
    layout_apply_state(&state, value);
    engine_mem.put(s->batch, ENGINE_RAFT_STATE, bytes_from(key, 9), bytes_from(value, 25));
}

static void write_batch(struct state *s)
{
    struct err e = { 0 };
    CHECK_OK(engine_mem.write(s->engine, s->batch, ++s->number, &e), e);
    engine_mem.batch_clear(s->batch);
}

static void advance_region(struct state *s, uint64_t id, raft_index index)
{
    struct progress_region *region = progress_get_or_create(s->progress, id);
    struct layout_apply_state state = { .index = index, .term = 1 };
    CHECK_EQ(progress_advance(s->progress, s->number, &region, &state, 1), ERR_OK);
}

static void refresh(struct state *s, uint32_t max)
{
    struct err e = { 0 };
    engine_reads = 0;
    CHECK_OK(progress_refresh(s->progress, max, &e), e);
}

static void flush_engine(struct state *s)
{
    struct err e = { 0 };
    CHECK_OK(engine_mem.flush(s->engine, &e), e);
}

TEST(a_refresh_reads_only_regions_with_new_entries_after_a_flush)
{
    struct state s;
    struct layout_apply_state applied;
    state_open(&s);
    for (uint64_t id = 1; id <= 10; id++)
        put_state(&s, id, 5);
    write_batch(&s);
    for (uint64_t id = 1; id <= 10; id++)
        advance_region(&s, id, 5);
    refresh(&s, 100);
    CHECK_EQ(engine_reads, 0); /* nothing is durable yet */
    CHECK_EQ(progress_durable(s.progress, 3), 0);
    progress_applied(s.progress, 3, &applied);
    CHECK_EQ(applied.index, 5);
    flush_engine(&s);
    refresh(&s, 4);
    CHECK_EQ(engine_reads, 4); /* at most four at a time */
    refresh(&s, 100);
    CHECK_EQ(engine_reads, 6);
    for (uint64_t id = 1; id <= 10; id++)
        CHECK_EQ(progress_durable(s.progress, id), 5);
    /* only region 3 applies another entry: it alone is read, and only after the next flush */
    put_state(&s, 3, 6);
    write_batch(&s);
    advance_region(&s, 3, 6);
    refresh(&s, 100);
    CHECK_EQ(engine_reads, 0);
    flush_engine(&s);
    refresh(&s, 100);
    CHECK_EQ(engine_reads, 1);
    CHECK_EQ(progress_durable(s.progress, 3), 6);
    CHECK_EQ(progress_durable(s.progress, 77), 0); /* an unknown region */
    state_close(&s);
}

/* The engine may write a batch and make it durable, and progress_refresh() may run, all before the
 * apply thread calls progress_advance() for that batch. Then the next refresh must read the region's
 * durable index, although no further batch has become durable. */
TEST(an_advance_after_the_refresh_causes_another_refresh)
{
    struct state s;
    state_open(&s);
    put_state(&s, 1, 5);
    write_batch(&s);
    flush_engine(&s);
    refresh(&s, 100);
    advance_region(&s, 1, 5);
    refresh(&s, 100);
    CHECK_EQ(progress_durable(s.progress, 1), 5);
    state_close(&s);
}

/* A replica is deleted, and a new replica of the same region begins with a lower index. Until the deletion is durable,
 * the engine still returns the index of the deleted replica. progress_durable() must not report that index. */
TEST(index_of_a_deleted_replica_is_not_durable_for_the_next_one)
{
    struct state s;
    state_open(&s);
    put_state(&s, 1, 50);
    write_batch(&s);
    advance_region(&s, 1, 50);
    flush_engine(&s);
    refresh(&s, 100);
    CHECK_EQ(progress_durable(s.progress, 1), 50);
    /* makes a batch of another region durable: otherwise the next refresh would read nothing from the engine */
    put_state(&s, 2, 1);
    write_batch(&s);
    advance_region(&s, 2, 1);
    flush_engine(&s);
    /* index 0: the replica is deleted */
    put_state(&s, 1, 0);
    write_batch(&s);
    advance_region(&s, 1, 0);
    CHECK_EQ(progress_durable(s.progress, 1), 0);
    /* the next replica has applied index 4, which is durable only after the flush */
    put_state(&s, 1, 4);
    write_batch(&s);
    advance_region(&s, 1, 4);
    refresh(&s, 100);
    CHECK(engine_reads > 0);
    CHECK_EQ(progress_durable(s.progress, 1), 0);
    flush_engine(&s);
    refresh(&s, 100);
    CHECK_EQ(progress_durable(s.progress, 1), 4);
    state_close(&s);
}

TEST(entries_applied_before_the_open_are_durable)
{
    struct state s;
    struct err e = { 0 };
    struct buf ids = { 0 };
    static const uint64_t want[] = { 1, 256, (uint64_t)1 << 63 };
    state_open(&s);
    for (unsigned i = 3; i > 0; i--)
        put_state(&s, want[i - 1], 7);
    write_batch(&s);
    flush_engine(&s);
    progress_close(s.progress);
    CHECK_OK(progress_open(s.fixture.env, &counting, s.engine, 2, &s.progress, &e), e);
    CHECK_EQ(progress_ids(s.progress, &ids), ERR_OK);
    CHECK_BYTES(buf_bytes(&ids), bytes_from(want, sizeof want));
    for (unsigned i = 0; i < 3; i++)
        CHECK_EQ(progress_durable(s.progress, want[i]), 7);
    buf_free(&ids);
    state_close(&s);
}

TEST(damaged_apply_states_are_reported)
{
    struct state s;
    struct err e = { 0 };
    state_open(&s);
    progress_close(s.progress);
    s.progress = NULL;
    /* One row has a malformed key, another a malformed value. progress_open() reports the key. When that row is
     * deleted, it reports the value. */
    engine_mem.put(s.batch, ENGINE_RAFT_STATE, (struct bytes){ 0 }, BYTES("x"));
    uint8_t key[9];
    layout_raft_state_key(5, LAYOUT_APPLY_STATE, key);
    engine_mem.put(s.batch, ENGINE_RAFT_STATE, bytes_from(key, 9), BYTES("short"));
    write_batch(&s);
    CHECK_EQ(progress_open(s.fixture.env, &counting, s.engine, 2, &s.progress, &e), ERR_CORRUPTION);
    CHECK_CONTAINS(e.msg, "raft_state");
    engine_mem.del(s.batch, ENGINE_RAFT_STATE, (struct bytes){ 0 });
    write_batch(&s);
    CHECK_EQ(progress_open(s.fixture.env, &counting, s.engine, 2, &s.progress, &e), ERR_CORRUPTION);
    CHECK_CONTAINS(e.msg, "region 5");
    state_close(&s);
}

TEST_MAIN()
