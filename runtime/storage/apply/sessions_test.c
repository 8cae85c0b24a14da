/* Tests that no exactly-once write is applied twice: in a store, and in regions that split and merge at random. */
#include "testing/fixture.h"

#include "base/hlc.h"
#include "base/map.h"
#include "base/must.h"
#include "base/prng.h"
#include "storage/rows.h"
#include "store/store_int.h"

enum { REGION = 5, RIGHT = 9 };

/* ---- Sessions in a store ---- */

struct regions {
    struct fixture fixture;
    raft_index index[RIGHT + 1]; /* the last log index of each region */
    struct buf value;            /* the value in the last result */
};

static struct regions regions_open(uint64_t seed)
{
    struct err e = { 0 };
    struct regions r = { .fixture = fixture_new(seed) };
    r.fixture.replays = false;
    CHECK_OK(fixture_init(&r.fixture, &e), e);
    CHECK_OK(fixture_open(&r.fixture, &e), e);
    return r;
}

static void regions_close(struct regions *r)
{
    buf_free(&r->value);
    fixture_free(&r->fixture);
}

/* Adds an exactly-once write to an entry that is being built. */
static void add_exactly_once(struct buf *entry, const struct command *c)
{
    struct buf body = { 0 };
    CHECK_EQ(command_encode(c, &body), ERR_OK);
    CHECK_EQ(storage_entry_add(entry, c->kind, buf_bytes(&body)), ERR_OK);
    buf_free(&body);
}

/* Applies one entry with `times` copies of the command. Returns the result of the last copy, and copies its value to
 * r->value. */
static struct storage_result write_times(struct regions *r, uint64_t region, struct command c,
                                         unsigned times)
{
    struct storage_apply *apply = storage_apply_new(r->fixture.store);
    struct buf entry = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 1), ERR_OK);
    for (unsigned i = 0; i < times; i++)
        add_exactly_once(&entry, &c);
    storage_entry_end(&entry, (uint16_t)times);
    fixture_entry(&r->fixture, region, ++r->index[region], buf_bytes(&entry), apply, &slot);
    struct storage_result result = *storage_apply_result(apply, slot, times - 1, NULL);
    buf_clear(&r->value);
    CHECK_EQ(buf_append(&r->value, buf_bytes(&result.value)), ERR_OK);
    storage_apply_free(apply);
    buf_free(&entry);
    return result;
}

static struct storage_result write_one(struct regions *r, uint64_t region, struct command c)
{
    return write_times(r, region, c, 1);
}

/* Returns an exactly-once compare-and-swap: write number `seq` of `client`. */
static struct command cas(uint64_t client, uint64_t seq, const char *key, uint64_t expected,
                          const char *value)
{
    return (struct command){ .kind = COMMAND_CAS,
                             .namespace_id = 1,
                             .key = BYTES(key),
                             .value = BYTES(value),
                             .expected_version = expected,
                             .want_current = true,
                             .client_id = client,
                             .seq = seq };
}

TEST(d51_sessions_a_repeated_write_returns_its_first_result)
{
    struct regions r = regions_open(1);
    struct storage_result result = write_times(&r, REGION, cas(7, 1, "k", 0, "one"), /* times */ 3);
    CHECK(result.rc == ERR_OK && result.version == 1);
    CHECK_EQ(write_one(&r, REGION, cas(7, 2, "k", 1, "two")).version, 2);
    result = write_one(&r, REGION, cas(7, 1, "k", 0, "one"));
    CHECK(result.rc == ERR_OK && result.version == 1);
    result = write_one(&r, REGION, cas(8, 1, "k", 0, "other")); /* another client */
    CHECK(result.rc == ERR_CONFLICT && result.version == 2 && result.has_value);
    result = write_one(&r, REGION, cas(8, 1, "k", 0, "other"));
    CHECK(result.rc == ERR_CONFLICT && result.version == 2 && result.has_value);
    CHECK_BYTES(buf_bytes(&r.value), BYTES("two"));
    CHECK_EQ(write_one(&r, REGION, cas(7, 3, "k", 2, "three")).version, 3);
    result = write_one(&r, REGION, cas(8, 1, "k", 0, "other"));
    /* the key has another version by now, so the repeated result has no value */
    CHECK(result.rc == ERR_CONFLICT && result.version == 2 && !result.has_value);
    /* a repeated delete stays NOT_FOUND, although the key exists by then */
    struct command erase = { .kind = COMMAND_CAS_DELETE,
                             .namespace_id = 1,
                             .key = BYTES("none"),
                             .client_id = 8,
                             .seq = 2 };
    CHECK_EQ(write_one(&r, REGION, erase).rc, ERR_NOT_FOUND);
    CHECK_EQ(write_one(&r, REGION, cas(9, 1, "none", 0, "now")).rc, ERR_OK);
    result = write_one(&r, REGION, erase);
    CHECK(result.rc == ERR_NOT_FOUND && result.absent);
    regions_close(&r);
}

TEST(sessions_results_that_the_client_has_are_deleted)
{
    struct regions r = regions_open(2);
    struct command c = cas(7, 10, "k", 0, "one");
    CHECK_EQ(write_one(&r, REGION, c).rc, ERR_OK);
    struct command next = cas(7, 12, "k", 1, "two");
    next.answered = 12; /* the client has the results of all its writes below 12 */
    CHECK_EQ(write_one(&r, REGION, next).rc, ERR_OK);
    CHECK_EQ(write_one(&r, REGION, c).rc, ERR_SESSION_EXPIRED);
    CHECK_EQ(write_one(&r, REGION, cas(7, 11, "j", 0, "late")).rc, ERR_SESSION_EXPIRED);
    CHECK_EQ(write_one(&r, REGION, next).version, 2);
    regions_close(&r);
}

/* Applies `count` commands as one request, and returns how many of them have the result `rc`. */
static unsigned write_request(struct regions *r, const struct command *commands, unsigned count,
                              err_t rc)
{
    struct storage_apply *apply = storage_apply_new(r->fixture.store);
    struct buf entry = { 0 }, body = { 0 };
    uint32_t slot;
    unsigned found = 0;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 1), ERR_OK);
    add_exactly_once(&entry, &commands[0]);
    for (unsigned i = 1; i < count; i++) {
        buf_clear(&body);
        CHECK_EQ(command_encode(&commands[i], &body), ERR_OK);
        CHECK_EQ(storage_entry_continue(&entry, commands[i].kind, buf_bytes(&body)), ERR_OK);
    }
    storage_entry_end(&entry, (uint16_t)count);
    fixture_entry(&r->fixture, REGION, ++r->index[REGION], buf_bytes(&entry), apply, &slot);
    for (unsigned i = 0; i < count; i++)
        found += storage_apply_result(apply, slot, i, NULL)->rc == rc;
    storage_apply_free(apply);
    buf_free(&entry);
    buf_free(&body);
    return found;
}

/* Fills the region's table with clients 1000 and up, whose only write has the number `seq`. */
static void fill_table(struct regions *r, unsigned clients, uint64_t seq)
{
    for (uint64_t client = 1000; client < 1000 + clients; client++)
        write_one(r, REGION, cas(client, seq, "filler", 0, ""));
}

TEST(sessions_a_floor_inside_a_batch_refuses_all_of_it)
{
    struct regions r = regions_open(4);
    fill_table(&r, SESSIONS_MAX + 1, /* seq */ 101); /* one is evicted: the floor is 101 */
    struct command late[] = { cas(7, 100, "a", 0, "1"), cas(7, 101, "b", 0, "1"),
                              cas(7, 102, "c", 0, "1") };
    CHECK_EQ(write_request(&r, late, 3, ERR_SESSION_EXPIRED), 3);
    for (unsigned i = 0; i < 3; i++) /* with new numbers, each still finds its key absent */
        late[i].seq += 100;
    CHECK_EQ(write_request(&r, late, 3, ERR_OK), 3);
    regions_close(&r);
}

/* A hash namespace spreads a batch over several client ids. The record of the first displaces another client's. */
TEST(sessions_an_eviction_inside_a_batch_refuses_none_of_it)
{
    struct regions r = regions_open(5);
    fill_table(&r, SESSIONS_MAX, /* seq */ 500);
    struct command batch[] = { cas(7, 600, "a", 0, "1"), cas(8, 400, "b", 0, "1") };
    CHECK_EQ(write_request(&r, batch, 2, ERR_OK), 2);
    CHECK_EQ(write_one(&r, REGION, batch[1]).rc, ERR_SESSION_EXPIRED); /* and not done twice */
    regions_close(&r);
}

TEST(sessions_a_batch_that_names_a_number_twice_does_it_once)
{
    struct regions r = regions_open(6);
    struct command batch[] = { cas(7, 1, "a", 0, "1"), cas(7, 1, "a", 0, "1") };
    CHECK_EQ(write_request(&r, batch, 2, ERR_OK), 2);
    CHECK_EQ(write_request(&r, batch, 2, ERR_OK), 2);
    regions_close(&r);
}

/* Rows and deduplication records are written in the same engine batch. So after a power cut, the region must
 * recognize the repetition of every write that has survived. */
TEST(sessions_survive_a_crash_with_the_rows)
{
    struct regions r = regions_open(3);
    for (uint64_t i = 1; i <= 20; i++) {
        CHECK_EQ(write_one(&r, REGION, cas(7, i, "k", i - 1, "v")).version, i);
        if (i == 10)
            CHECK_OK(engine_mem.flush(r.fixture.store->engine, &(struct err){ 0 }),
                     (struct err){ 0 });
    }
    fixture_crash(&r.fixture, SIM_CRASH_LOSE);
    fixture_reopen(&r.fixture);
    r.index[REGION] = fixture_region_state(&r.fixture, REGION).applied;
    CHECK(r.index[REGION] >= 10);
    for (uint64_t i = r.index[REGION]; i > 0; i--)
        CHECK_EQ(write_one(&r, REGION, cas(7, i, "k", i - 1, "v")).version, i);
    regions_close(&r);
}

enum range_change { SPLIT, MERGE };

/* Applies an entry that splits REGION into REGION and RIGHT, or merges RIGHT into REGION. */
static void change_range(struct regions *r, enum range_change change)
{
    struct storage_apply *apply = storage_apply_new(r->fixture.store);
    struct buf entry = { 0 };
    struct err e = { 0 };
    uint32_t slot;
    CHECK_EQ(storage_entry_begin(&entry, /* hlc */ 5, /* version */ 1), ERR_OK);
    CHECK_EQ(storage_entry_add(&entry, change == MERGE ? COMMAND_MERGE : COMMAND_SPLIT, BYTES("-")),
             ERR_OK);
    storage_entry_end(&entry, 1);
    struct raft_ent ent = {
        .term = 1, .index = ++r->index[REGION], .len = (uint32_t)entry.len, .data = entry.data
    };
    struct raft_hs hs = { .term = 1, .vote = 1, .commit = ent.index - 1 };
    CHECK_OK(fixture_append(&r->fixture, REGION, hs, &ent, 1, &e), e);
    CHECK_EQ(storage_apply_entry(apply, REGION, &ent, /* version */ 1, &slot), ERR_OK);
    (change == MERGE ? storage_apply_merge : storage_apply_split)(apply, RIGHT);
    CHECK_OK(storage_apply_run(r->fixture.store, apply, &e), e);
    storage_apply_free(apply);
    buf_free(&entry);
}

/* Appends the region's deduplication records as they are in the engine, but without the region's id in the keys. */
static void append_session_rows(struct regions *r, uint64_t region, struct buf *ret)
{
    uint8_t start[SESSIONS_KEY], after[SESSIONS_KEY];
    struct engine_iter *iter;
    struct bytes key, value;
    struct err e = { 0 };
    sessions_key(region, 0, start);
    sessions_key(region + 1, 0, after);
    const struct engine_ops *ops = r->fixture.store->ops;
    CHECK_OK(ops->scan(r->fixture.store->engine, ENGINE_SESSIONS, bytes_from(start, sizeof start),
                       bytes_from(after, sizeof after), &iter, &e),
             e);
    while (ops->iter_next(iter, &key, &value)) {
        CHECK_EQ(buf_append(ret, bytes_from(key.data + 8, 8)), ERR_OK);
        CHECK_EQ(buf_append(ret, value), ERR_OK);
    }
    CHECK_OK(ops->iter_error(iter, &e), e);
    ops->iter_close(iter);
}

TEST(sessions_a_split_copies_and_a_merge_combines)
{
    struct regions r = regions_open(4);
    struct buf left = { 0 }, right = { 0 };
    CHECK_EQ(write_one(&r, REGION, cas(7, 1, "a", 0, "v")).rc, ERR_OK);
    CHECK_EQ(write_one(&r, REGION, cas(8, 1, "z", 0, "v")).rc, ERR_OK);
    change_range(&r, SPLIT);
    append_session_rows(&r, REGION, &left);
    append_session_rows(&r, RIGHT, &right);
    CHECK(left.len > 0);
    CHECK_BYTES(buf_bytes(&left), buf_bytes(&right));
    /* the right half recognizes a write from before the split; then both halves get new writes */
    CHECK_EQ(write_one(&r, RIGHT, cas(8, 1, "z", 0, "v")).version, 1);
    CHECK_EQ(write_one(&r, RIGHT, cas(8, 2, "z", 1, "w")).version, 2);
    CHECK_EQ(write_one(&r, RIGHT, cas(9, 1, "y", 0, "w")).version, 1);
    CHECK_EQ(write_one(&r, REGION, cas(7, 3, "a", 1, "w")).version, 2);
    /* the merged region recognizes the writes of both halves, and RIGHT has no records left */
    change_range(&r, MERGE);
    CHECK_EQ(write_one(&r, REGION, cas(8, 2, "z", 1, "w")).version, 2);
    CHECK_EQ(write_one(&r, REGION, cas(9, 1, "y", 0, "w")).version, 1);
    CHECK_EQ(write_one(&r, REGION, cas(7, 3, "a", 1, "w")).version, 2);
    buf_clear(&right);
    append_session_rows(&r, RIGHT, &right);
    CHECK_EQ(right.len, 0);
    buf_free(&left);
    buf_free(&right);
    regions_close(&r);
}

/* An export includes the region's deduplication records. The importing store loses those that it had before. */
TEST(sessions_are_part_of_an_export)
{
    struct regions from = regions_open(5), to = regions_open(6);
    struct storage_range range = { .start = BYTES("\0\0\0\1"),
                                   .end_unbounded = true,
                                   .region = REGION };
    struct storage_export *export;
    struct buf rows = { 0 };
    struct digest a, b;
    struct err e = { 0 };
    bool last;
    range.start.len = 4; /* corrects the length: BYTES() stops at the first zero byte */
    CHECK_EQ(write_one(&from, REGION, cas(7, 1, "a", 0, "v")).rc, ERR_OK);
    CHECK_EQ(write_one(&to, REGION, cas(8, 1, "a", 0, "old")).rc, ERR_OK);
    CHECK_OK(storage_export_open(from.fixture.store, &range, &export, &e), e);
    CHECK_OK(storage_export_next(export, 1 << 20, &rows, &last, &e), e);
    CHECK(last);
    storage_export_close(export);
    CHECK_OK(storage_delete_range(to.fixture.store, &range, &e), e);
    CHECK_OK(storage_import(to.fixture.store, &range, buf_bytes(&rows), &e), e);
    CHECK_OK(storage_digest_range(from.fixture.store, &range, &a, &e), e);
    CHECK_OK(storage_digest_range(to.fixture.store, &range, &b, &e), e);
    CHECK(digest_equal(&a, &b));
    /* the write of client 7 is recognized as a repetition; that of client 8 no longer is */
    CHECK_EQ(write_one(&to, REGION, cas(7, 1, "a", 0, "v")).version, 1);
    CHECK_EQ(write_one(&to, REGION, cas(8, 1, "a", 0, "old")).rc, ERR_CONFLICT);
    buf_free(&rows);
    regions_close(&from);
    regions_close(&to);
}

/* ---- Random writes, splits and merges ---- */

/* The keys 0 to 99 are divided among regions, which split and merge at random. Clients write to random keys, and repeat
 * earlier writes. There are more clients than a region keeps records for. */
enum { KEYS = 100, CLIENTS = 4 * SESSIONS_MAX, RECENT = 500, WRITES = 12000 };

struct write {
    struct command command;
    unsigned key;
    uint64_t version; /* the version in the write's first result */
};

struct random_run {
    struct prng prng;
    struct engine *engine;
    struct sessions *sessions;
    struct engine_batch *batch;
    /* the number of the last engine batch; the id of the newest region */
    uint64_t number, newest_region;
    uint64_t region[KEYS]; /* the region of each key */
    struct write *writes;
    unsigned count, expired; /* writes so far; repetitions whose result was deleted */
};

/* Writes the engine batch. Sometimes drops the records from memory, so that they are read from the engine again. */
static void commit(struct random_run *run)
{
    struct err e = { 0 };
    CHECK_OK(sessions_flush(run->sessions, run->batch, &e), e);
    CHECK_OK(engine_mem.write(run->engine, run->batch, ++run->number, &e), e);
    engine_mem.batch_clear(run->batch);
    if (prng_chance(&run->prng, 1, 50))
        for (unsigned key = 0; key < KEYS; key++)
            sessions_unload(run->sessions, run->region[key]);
}

/* Records a new write, with an invented result. */
static void write_new(struct random_run *run)
{
    struct write *write = &run->writes[run->count++];
    struct storage_result result = { .version = run->count % 7 };
    struct err e = { 0 };
    bool is_new;
    /* The last ten keys get most of the writes, so that their regions delete records earlier than others. */
    unsigned from = prng_chance(&run->prng, 3, 4) ? KEYS - 10 : 0;
    write->key = (unsigned)prng_range(&run->prng, from, KEYS - 1);
    write->version = result.version;
    write->command = (struct command){ .client_id = 1 + prng_below(&run->prng, CLIENTS),
                                       .seq = 1000 + run->count };
    CHECK_OK(sessions_check(run->sessions, run->region[write->key], &write->command, &is_new,
                            &result, &e),
             e);
    CHECK(is_new);
    CHECK_OK(sessions_record(run->sessions, run->region[write->key], &write->command, &result,
                             run->batch, &e),
             e);
}

/* Repeats a random earlier write. Half of the time it is one of the last RECENT writes: no region has deleted their
 * results yet. */
static void write_again(struct random_run *run)
{
    bool recent = prng_chance(&run->prng, 1, 2);
    uint64_t back = prng_below(&run->prng, recent && run->count > RECENT ? RECENT : run->count);
    const struct write *write = &run->writes[run->count - 1 - back];
    struct storage_result result;
    struct err e = { 0 };
    bool is_new;
    CHECK_OK(sessions_check(run->sessions, run->region[write->key], &write->command, &is_new,
                            &result, &e),
             e);
    CHECK(!is_new); /* the write must not be applied again */
    CHECK(result.rc == ERR_SESSION_EXPIRED ? back >= RECENT : result.version == write->version);
    run->expired += result.rc == ERR_SESSION_EXPIRED;
}

/* Chooses a random place between two keys. If it is the border of two regions, merges them; otherwise splits the region
 * there. */
static void split_or_merge(struct random_run *run)
{
    unsigned at = 1 + (unsigned)prng_below(&run->prng, KEYS - 1);
    uint64_t left = run->region[at - 1], right = run->region[at];
    struct err e = { 0 };
    if (left != right)
        CHECK_OK(sessions_merge(run->sessions, left, right, run->batch, &e), e);
    else
        CHECK_OK(sessions_split(run->sessions, left, ++run->newest_region, run->batch, &e), e);
    for (unsigned key = at; key < KEYS && run->region[key] == right; key++)
        run->region[key] = left != right ? left : run->newest_region;
}

static struct random_run random_run_begin(struct fixture *fixture)
{
    struct engine_config config = { .path = "/db", .create = true };
    struct random_run run = { .newest_region = 1, .writes = calloc(WRITES, sizeof *run.writes) };
    struct err e = { 0 };
    prng_seed(&run.prng, fixture->seed);
    CHECK_OK(engine_mem.open(fixture->env, &config, &run.engine, &e), e);
    run.sessions = sessions_new(&engine_mem, run.engine, fixture->seed);
    run.batch = engine_mem.batch_new(run.engine);
    return run;
}

static void random_run_end(struct random_run *run)
{
    commit(run);
    sessions_free(run->sessions);
    engine_mem.batch_free(run->batch);
    engine_mem.close(run->engine);
    free(run->writes);
}

/* Records a write, unless it is a repetition or refused. Returns true if it was recorded. */
static bool write_once(struct random_run *run, uint64_t region, uint64_t client, uint64_t seq)
{
    struct command c = { .client_id = client, .seq = seq };
    struct storage_result result = { 0 };
    struct err e = { 0 };
    bool is_new;
    CHECK_OK(sessions_check(run->sessions, region, &c, &is_new, &result, &e), e);
    if (is_new)
        CHECK_OK(sessions_record(run->sessions, region, &c, &result, run->batch, &e), e);
    return is_new;
}

/* A client writes to two regions. Region FORGETS then evicts the client's record, and region KNOWS keeps it. After a
 * merge in either direction, neither of the two writes may be applied again. */
TEST(sessions_a_merge_refuses_writes_that_either_half_has_forgotten)
{
    enum { KNOWS = 1, FORGETS = 2, CLIENT = 5000 };
    for (uint64_t into = KNOWS; into <= FORGETS; into++) {
        struct fixture fixture = fixture_new(8);
        struct random_run run = random_run_begin(&fixture);
        struct err e = { 0 };
        CHECK(write_once(&run, KNOWS, CLIENT, 1500));
        CHECK(write_once(&run, FORGETS, CLIENT, 11));
        /* so many other clients write that FORGETS deletes the record of CLIENT */
        for (uint64_t other = 1; other <= SESSIONS_MAX; other++)
            CHECK(write_once(&run, FORGETS, other, 100 + other));
        CHECK(!write_once(&run, FORGETS, CLIENT, 11));
        /* KNOWS + FORGETS - into: the other one of the two regions */
        CHECK_OK(sessions_merge(run.sessions, into, KNOWS + FORGETS - into, run.batch, &e), e);
        CHECK(!write_once(&run, into, CLIENT, 1500) && !write_once(&run, into, CLIENT, 11));
        CHECK(write_once(&run, into, CLIENT, 2000));
        random_run_end(&run);
        fixture_free(&fixture);
    }
}

TEST(sessions_no_write_is_applied_twice_over_random_splits_and_merges)
{
    struct fixture fixture = fixture_new(7);
    struct random_run run = random_run_begin(&fixture);
    for (unsigned key = 0; key < KEYS; key++)
        run.region[key] = 1;
    while (run.count < WRITES) {
        write_new(&run);
        write_again(&run);
        if (prng_chance(&run.prng, 1, 300))
            split_or_merge(&run);
        if (prng_chance(&run.prng, 1, 4))
            commit(&run);
    }
    CHECK(run.expired > 0); /* otherwise no record was deleted, and the test has tested nothing */
    random_run_end(&run);
    fixture_free(&fixture);
}

/* ---- Memory ---- */

/* Records new calls of these clients, with one row for their results. */
static void call(struct random_run *run, uint64_t region, const struct command *calls,
                 unsigned count, uint64_t stamp)
{
    struct buf row = { 0 };
    struct storage_result result;
    for (const struct command *c = calls; c < calls + count; c++) {
        bool is_new;
        must(sessions_check(run->sessions, region, c, &is_new, &result, NULL));
        if (!is_new)
            continue;
        must(sessions_record(run->sessions, region, c, &(struct storage_result){ 0 }, run->batch,
                             NULL));
        results_put(&row, c->client_id, c->seq, BYTES("result"));
    }
    if (row.len > 0)
        must(
            sessions_record_bytes(run->sessions, region, stamp, buf_bytes(&row), run->batch, NULL));
    buf_free(&row);
}

/* Makes one random change of regions 1 to 3. Clocks differ, and numbers and stamps are often equal. */
static void change_at_random(struct random_run *run, uint64_t clients, uint64_t ms)
{
    struct prng *p = &run->prng;
    struct command calls[3];
    uint64_t region = prng_range(p, 1, 3), other = region % 3 + 1, client = prng_below(p, clients);
    unsigned count = prng_chance(p, 1, 4) ? 3 : 1;
    for (unsigned i = 0; i < count; i++) {
        uint64_t seq = hlc_pack(ms - 10 + prng_below(p, 20), 0);
        calls[i] = (struct command){ .client_id = ++client, .seq = seq };
        calls[i].answered = region != 3 && prng_chance(p, 2, 3) ? seq : 0;
    }
    call(run, region, calls, count, hlc_pack(ms, 0));
    if (prng_chance(p, 1, 1000))
        must(sessions_expire_results(run->sessions, region, 0, run->batch, NULL));
    if (prng_chance(p, 1, 300))
        must((prng_chance(p, 1, 2) ? sessions_split : sessions_merge)(run->sessions, region, other,
                                                                      run->batch, NULL));
}

static uint64_t hash_rows(struct random_run *run, uint64_t hash)
{
    struct engine_iter *iter;
    struct bytes key, value;
    must(
        engine_mem.scan(run->engine, ENGINE_SESSIONS, BYTES(""), (struct bytes){ 0 }, &iter, NULL));
    while (engine_mem.iter_next(iter, &key, &value))
        hash = map_hash_bytes(value, map_hash_bytes(key, hash));
    must(engine_mem.iter_error(iter, NULL));
    engine_mem.iter_close(iter);
    return hash;
}

/* Returns a hash of the rows after each batch of a random run. */
static uint64_t hash_of_run(uint32_t max, uint32_t in_memory)
{
    struct fixture fixture = fixture_new(max);
    struct random_run run = random_run_begin(&fixture);
    uint64_t hash = 0;
    sessions_set_max(run.sessions, max, in_memory);
    for (unsigned i = 0; i < 4000; i++) {
        change_at_random(&run, max + max / 4, /* ms */ 100 + i * 4 / 5);
        if (prng_chance(&run.prng, 1, 8)) {
            commit(&run);
            hash = hash_rows(&run, hash);
        }
    }
    random_run_end(&run);
    fixture_free(&fixture);
    return hash;
}

/* The hashes are those of release 0.6, whose replicas may be in the same region. */
TEST(sessions_rows_do_not_depend_on_what_is_in_memory)
{
    for (uint32_t regions = 0; regions <= 4; regions += 2) { /* that fit into memory */
        CHECK_EQ(hash_of_run(4, 1 + 5 * regions), 0x02f4e75f005a27f6);
        CHECK_EQ(hash_of_run(100, 1 + 125 * regions), 0xf78f384258358a22);
    }
}

static unsigned rows_read;

static bool counting_next(struct engine_iter *iter, struct bytes *key, struct bytes *value)
{
    rows_read++;
    return engine_mem.iter_next(iter, key, value);
}

/* The region is full of clients that have left a result, and memory has no room at all. */
TEST(sessions_a_write_reads_few_rows_of_clients_that_have_left)
{
    enum { CALLS = 200 };
    struct fixture fixture = fixture_new(9);
    struct random_run run = random_run_begin(&fixture);
    struct engine_ops ops = engine_mem;
    uint64_t ms = 0;
    ops.iter_next = counting_next;
    sessions_free(run.sessions);
    run.sessions = sessions_new(&ops, run.engine, fixture.seed);
    sessions_set_max(run.sessions, 0, /* in_memory */ 1);
    const struct {
        unsigned calls, client /* 0: a new one each time */, rows_per_call;
    } phases[] = { { SESSIONS_MAX, 0, 1 }, { CALLS, 7, 2 }, { CALLS, 0, 64 } };
    for (unsigned phase = 0; phase < 3; phase++) {
        rows_read = 0;
        for (unsigned i = 0; i < phases[phase].calls; i++) {
            uint64_t now = hlc_pack(++ms, 0), client = phases[phase].client;
            struct command c = { .client_id = client != 0 ? client : ms,
                                 .seq = now,
                                 .answered = now };
            call(&run, REGION, &c, 1, now);
            commit(&run);
        }
        CHECK(rows_read <= phases[phase].calls * phases[phase].rows_per_call);
    }
    CHECK_EQ(sessions_results(run.sessions, REGION)->count, SESSIONS_MAX);
    random_run_end(&run);
    fixture_free(&fixture);
}

TEST_MAIN()
