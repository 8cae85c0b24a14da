/* RocksDB passes the tests of engine_contract.h, and tests for faults that only this engine can have: a crash leaves a
 * part of a batch, an unknown family is lost, a corrupt block ends a scan. */
#include "testing/engine_contract.h"

#include <pthread.h>
#include <rocksdb/c.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "engine_int.h"
#include "engine_rocks.h"
#include "uv/world.h"
#include "testing/self.h"

/* Returns the environment that all tests share. It is never closed. */
static struct env *shared_env(void)
{
    static struct world *world;
    struct err e = { 0 };
    if (world == NULL)
        CHECK_OK(world_open(&world, &e), e);
    return world_env(world);
}

static struct engine_subject subject_new(void)
{
    return (struct engine_subject){
        .ops = &engine_rocks, .env = shared_env(), .dir = test_dir(), .memtable_bytes = 64 << 10
    };
}

static void subject_free(struct engine_subject *subject)
{
    free((void *)(uintptr_t)subject->dir);
}

#define RUN_PROMISE(name)                                                                          \
    TEST(name)                                                                                     \
    {                                                                                              \
        struct engine_subject subject = subject_new();                                             \
        engine_contract_##name(&subject);                                                          \
        subject_free(&subject);                                                                    \
    }
ENGINE_PROMISES(RUN_PROMISE)
RUN_PROMISE(readers_see_whole_batches)

/* Writes "<dir>/db" to `path`, and returns a configuration that points to it. */
static struct engine_config config_in(char *path, size_t cap, const char *dir, bool create)
{
    snprintf(path, cap, "%s/db", dir);
    return (struct engine_config){ .path = path, .create = create, .memtable_bytes = 256 << 10 };
}

/* Counts the threads for compactions, and checks their priority. */
static err_t check_thread(void *user, const char *id, bool is_dir)
{
    char path[64], name[32] = "";
    (void)is_dir;
    snprintf(path, sizeof path, "/proc/self/task/%s/comm", id);
    FILE *comm = fopen(path, "r");
    if (comm == NULL)
        return ERR_OK; /* it has ended */
    if (fgets(name, sizeof name, comm) != NULL && strncmp(name, "rocksdb:low", 11) == 0) {
        CHECK(getpriority(PRIO_PROCESS, (id_t)strtoul(id, NULL, 10)) >= 10);
        ++*(unsigned *)user;
    }
    fclose(comm);
    return ERR_OK;
}

TEST(compactions_have_a_low_priority)
{
    struct engine_subject subject = subject_new();
    struct engine *engine = engine_contract_create(&subject);
    struct err e = { 0 };
    unsigned threads = 0;
    CHECK_OK(env_dir_list(shared_env(), "/proc/self/task", check_thread, &threads, &e), e);
    CHECK(threads >= 2);
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* ---- Files of the database ---- */

struct search {
    const char *dir, *suffix, *prefix;
    char found[700];
};

/* Called for each name in a directory: stores the path of a file that matches. */
static err_t remember_match(void *user, const char *name, bool is_dir)
{
    struct search *search = user;
    size_t len = strlen(name), suffix = strlen(search->suffix);
    if (!is_dir && len >= suffix && strcmp(name + len - suffix, search->suffix) == 0 &&
        strncmp(name, search->prefix, strlen(search->prefix)) == 0)
        snprintf(search->found, sizeof search->found, "%s/%s", search->dir, name);
    return ERR_OK;
}

/* Finds the file in directory `path` whose name has this prefix and suffix; if there are several, the last one by name.
 * Its path is in the field `found` of the result. */
static struct search find_file(const char *path, const char *prefix, const char *suffix)
{
    struct search search = { .dir = path, .prefix = prefix, .suffix = suffix };
    struct err e = { 0 };
    CHECK_OK(env_dir_list(shared_env(), path, remember_match, &search, &e), e);
    CHECK(search.found[0] != '\0');
    return search;
}

/* Inverts every bit of `len` bytes at `offset`. */
static void invert_bytes(const char *path, uint64_t offset, size_t len)
{
    struct env_file *file = NULL;
    struct err e = { 0 };
    uint8_t bytes[512];
    size_t got;
    CHECK(len <= sizeof bytes);
    CHECK_OK(env_file_open(shared_env(), path, ENV_OPEN_READ | ENV_OPEN_WRITE, &file, &e), e);
    CHECK_OK(env_file_read(file, offset, bytes, len, &got, &e), e);
    CHECK_EQ(got, len);
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)~bytes[i];
    struct bytes out = bytes_from(bytes, len);
    CHECK_OK(env_file_write(file, offset, &out, 1, &e), e);
    env_file_close(file);
}

/* ---- Families ---- */

/* Returns true if the database's newest file with this prefix contains `text`. */
static bool in_file(const char *path, const char *prefix, const char *text)
{
    struct search file = find_file(path, prefix, "");
    struct buf content = { 0 };
    struct err e = { 0 };
    CHECK_OK(env_read_file(shared_env(), file.found, 1 << 20, &content, &e), e);
    bool found = memmem(content.data, content.len, text, strlen(text)) != NULL;
    buf_free(&content);
    return found;
}

static void check_limit_for_memtables(bool is_delayed)
{
    static const uint8_t value[512 << 10]; /* takes 30 ms while writes are delayed */
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    config.memtable_bytes = 8 << 20;
    struct engine *engine = NULL;
    struct err e = { 0 };
    CHECK_OK(engine_rocks.open(shared_env(), &config, &engine, &e), e);
    /* with that option RocksDB 7.8 can abort: see engine_rocks.c */
    CHECK(in_file(path, "OPTIONS-", "db_write_buffer_size=0\n"));
    if (is_delayed) {
        const char *option = "level0_slowdown_writes_trigger", *files = "0";
        char *text = NULL;
        rocksdb_set_options(engine->db, 1, &option, &files, &text);
        CHECK(text == NULL &&
              engine_rocks_property(engine, "rocksdb.actual-delayed-write-rate") > 0);
    }
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    for (uint64_t n = 1; n <= config.memtable_bytes / sizeof value; n++) {
        engine_rocks.batch_clear(batch);
        engine_rocks.put(batch, (enum engine_family)(n % ENGINE_TICK), bytes_from(&n, sizeof n),
                         bytes_from(value, sizeof value));
        CHECK_OK(engine_rocks.write(engine, batch, n, &e), e);
        CHECK_OK(engine_rocks.drain(engine, &e), e);
    }
    uint64_t durable = 0;
    for (int waits = 0; durable == 0 && waits < 6000; waits++) {
        usleep(10000);
        CHECK_OK(engine_rocks.durable(engine, &durable, &e), e);
    }
    CHECK(durable > config.memtable_bytes / sizeof value / 4); /* the tables have the other half */
    engine_rocks.batch_free(batch);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(families_share_the_limit_for_memtables)
{
    check_limit_for_memtables(/* is_delayed */ false);
}

TEST(limit_for_memtables_holds_while_writes_are_delayed)
{
    check_limit_for_memtables(/* is_delayed */ true);
}

static const struct engine_back *real_back;

/* Ends long after its rows are durable, as a drain does whose last write is stalled. */
static err_t write_slowly(struct engine *engine, const struct row_tree *rows, uint64_t n,
                          struct err *e)
{
    err_t rc = real_back->write(engine, rows, n, e);
    for (uint64_t durable = 0; rc == ERR_OK && durable < n; usleep(10000))
        if ((rc = engine_rocks_request_flush(engine, e)) == ERR_OK)
            rc = engine_rocks.durable(engine, &durable, e);
    usleep(300000);
    return rc;
}

static void *drain_once(void *engine)
{
    return engine_rocks.drain(engine, NULL) == ERR_OK ? engine : NULL;
}

/* The deletes in a table would hide the rows that are ingested after the flush. */
TEST(flush_waits_for_the_end_of_a_drain_whose_rows_are_durable)
{
    struct engine_subject subject = subject_new();
    struct engine *engine = engine_contract_create(&subject);
    struct engine_back back = *(real_back = engine->front.back);
    pthread_t drainer;
    void *drained;
    back.write = write_slowly;
    engine->front.tables.back = &back;
    engine_contract_write(&subject, engine, 1);
    CHECK_EQ(pthread_create(&drainer, NULL, drain_once, engine), 0);
    for (uint64_t durable = 0; durable == 0; usleep(1000))
        CHECK_EQ(engine_rocks.durable(engine, &durable, NULL), ERR_OK);
    CHECK_EQ(engine_rocks.flush(engine, NULL), ERR_OK);
    enum engine_backlog backlog = engine_rocks.backlog(engine);
    pthread_join(drainer, &drained);
    CHECK(drained == engine && backlog == ENGINE_BACKLOG_NONE);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(unknown_family_is_kept)
{
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    struct engine *engine = NULL;
    struct err e = { 0 };
    struct engine_rocks_test_options test_options = { .extra_family = "from_the_future" };
    CHECK_OK(engine_rocks_open_with(shared_env(), &config, &test_options, &engine, &e), e);
    engine_contract_write(&subject, engine, 1);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    for (uint64_t n = 2; n < 4; n++) {
        engine = engine_contract_open(&subject);
        engine_contract_write(&subject, engine, n);
        CHECK_OK(engine_rocks.flush(engine, &e), e);
        CHECK_EQ(engine_contract_check_prefix(&subject, engine, n), n);
        engine_rocks.close(engine);
        CHECK(in_file(path, "MANIFEST-", "from_the_future")); /* each open writes a new manifest */
    }
    CHECK(!in_file(path, "MANIFEST-", "from_the_past"));
    subject_free(&subject);
}

TEST(missing_family_is_created)
{
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    struct engine *engine = NULL;
    struct err e = { 0 };
    struct engine_rocks_test_options test_options = { .without_tick = true };
    CHECK_OK(engine_rocks_open_with(shared_env(), &config, &test_options, &engine, &e), e);
    engine_rocks.close(engine);
    CHECK(!in_file(path, "MANIFEST-", "tick"));
    engine = engine_contract_open(&subject);
    engine_contract_write(&subject, engine, 1);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    CHECK(in_file(path, "MANIFEST-", "tick"));
    engine = engine_contract_open(&subject);
    CHECK_EQ(engine_contract_check_prefix(&subject, engine, 1), 1);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(second_open_is_refused)
{
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ false);
    struct engine *engine = engine_contract_create(&subject), *second = NULL;
    struct err e = { 0 };
    CHECK_EQ(engine_rocks.open(shared_env(), &config, &second, &e), ERR_LOCKED);
    CHECK_CONTAINS(e.msg, path);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(create_is_refused_if_there_are_data_files)
{
    struct engine_subject subject = subject_new();
    char path[512], current[600];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    struct engine *engine = engine_contract_create(&subject);
    struct err e = { 0 };
    engine_contract_write(&subject, engine, 1);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);
    snprintf(current, sizeof current, "%s/CURRENT", path);
    CHECK_OK(env_remove(shared_env(), current, &e), e);
    for (int i = 0; i < 2; i++)
        CHECK_EQ(engine_rocks.open(shared_env(), &config, &engine, &e), ERR_DATA_LOSS);
    (void)find_file(path, "", ".sst"); /* the data file still exists */
    subject_free(&subject);
}

/* ---- Damaged files ---- */

/* RocksDB 7.8 answers a cache-only get with an empty value if the file that may have the key is not open. The engine
 * must return ERR_UNAVAILABLE instead of this wrong value. */
TEST(cached_get_of_a_closed_file_is_unavailable)
{
    enum { FILES = 30, OPEN_FILES_MAX = 20 };
    struct engine_subject subject = subject_new();
    char path[512], key[32];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ false);
    struct engine *engine = engine_contract_create(&subject);
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    struct buf have = { 0 };
    struct err e = { 0 };
    for (unsigned n = 1; n <= FILES; n++) { /* the keys ascend, so no compaction joins the files */
        snprintf(key, sizeof key, "%06u", n);
        engine_rocks.batch_clear(batch);
        engine_rocks.put(batch, ENGINE_DEFAULT, BYTES(key), BYTES("value"));
        CHECK_OK(engine_rocks.write(engine, batch, n, &e), e);
        CHECK_OK(engine_rocks.flush(engine, &e), e);
    }
    engine_rocks.batch_free(batch);
    engine_rocks.close(engine);

    config.open_files_max = OPEN_FILES_MAX;
    CHECK_OK(engine_rocks.open(shared_env(), &config, &engine, &e), e);
    for (unsigned n = 1; n <= FILES; n++) {
        snprintf(key, sizeof key, "%06u", n);
        buf_clear(&have);
        err_t rc =
            engine_rocks.get(engine, ENGINE_DEFAULT, BYTES(key), ENGINE_CACHED_ONLY, &have, &e);
        if (rc == ERR_UNAVAILABLE)
            rc = engine_rocks.get(engine, ENGINE_DEFAULT, BYTES(key), ENGINE_READ_DISK, &have, &e);
        CHECK_OK(rc, e);
        CHECK_BYTES(buf_bytes(&have), BYTES("value"));
    }
    buf_free(&have);
    engine_rocks.close(engine);
    subject_free(&subject);
}

enum { DAMAGE_ROWS = 2000 };

TEST(corrupt_block_is_an_error_not_a_short_scan)
{
    struct engine_subject subject = subject_new();
    subject.memtable_bytes = 8 << 20; /* large enough that all rows are in one file */
    struct engine *engine = engine_contract_create(&subject);
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    struct err e = { 0 };
    char path[512], key[32], value[200];
    uint64_t size;
    bool is_dir;
    (void)config_in(path, sizeof path, subject.dir, /* create */ false);
    uint32_t random = 7;
    for (int i = 0; i < DAMAGE_ROWS; i++) {
        snprintf(key, sizeof key, "%06d", i);
        /* random bytes do not compress, so the rows fill a large file */
        for (size_t at = 0; at < sizeof value; at++)
            value[at] = (char)((random = random * 1664525 + 1013904223) >> 24);
        engine_rocks.put(batch, ENGINE_CAS, BYTES(key), bytes_from(value, sizeof value));
    }
    CHECK_OK(engine_rocks.write(engine, batch, 1, &e), e);
    engine_rocks.batch_free(batch);
    CHECK_OK(engine_rocks.flush(engine, &e), e);
    engine_rocks.close(engine);

    /* damages the largest data file, which has the rows */
    struct search largest = { 0 };
    uint64_t largest_size = 0;
    for (int number = 0; number < 40; number++) {
        char file[700];
        snprintf(file, sizeof file, "%s/%06d.sst", path, number);
        if (env_stat(shared_env(), file, &is_dir, &size, NULL) == ERR_OK && size > largest_size) {
            largest_size = size;
            snprintf(largest.found, sizeof largest.found, "%s", file);
        }
    }
    CHECK(largest_size > DAMAGE_ROWS * 150);
    invert_bytes(largest.found, largest_size / 2, 64); /* in the middle of the data blocks */

    engine = engine_contract_open(&subject);
    struct engine_iter *iter = NULL;
    struct bytes k, v;
    int rows = 0, bad = 0; /* bad: reads of a corrupt block */
    CHECK_OK(engine_rocks.scan(engine, ENGINE_CAS, BYTES(""), (struct bytes){ 0 }, &iter, &e), e);
    while (engine_rocks.iter_next(iter, &k, &v))
        rows++;
    CHECK(rows > 0 && rows < DAMAGE_ROWS);
    CHECK_EQ(engine_rocks.iter_error(iter, &e), ERR_CORRUPTION);
    engine_rocks.iter_close(iter);
    for (int i = 0; i < DAMAGE_ROWS; i++) {
        struct buf have = { 0 };
        snprintf(key, sizeof key, "%06d", i);
        err_t rc = engine_rocks.get(engine, ENGINE_CAS, BYTES(key), ENGINE_READ_DISK, &have, &e);
        CHECK(rc == ERR_OK || rc == ERR_CORRUPTION); /* but never NOT_FOUND */
        bad += rc == ERR_CORRUPTION;
        buf_free(&have);
    }
    CHECK(bad > 0 && bad < 300);
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* ---- Split batches: a flush has made them durable in some families only
 *
 * Each batch writes its number to all families but `sessions`. A family's "durable number" is the number that a crash
 * would leave in it. While a thread writes batches and RocksDB flushes them, the test reads the durable
 * numbers of all families. They must be equal.
 *
 * A flush may end between two of these reads, so different numbers do not yet prove a split batch. When the test finds
 * them, it pauses the writer. If the numbers still differ when no flush runs any more, a batch is split. */

struct split_search {
    struct engine *engine;
    _Atomic bool stop, pause, paused;
    _Atomic uint64_t written;
    err_t rc; /* the writer's error; valid when its thread has ended */
};

/* The thread of the writer: writes batches until `stop` is set, and waits while `pause` is set. */
static void *search_writer(void *argument)
{
    struct split_search *split_search = argument;
    struct engine_batch *batch = engine_rocks.batch_new(split_search->engine);
    uint32_t random = 3;
    char filler[400];
    memset(filler, 'f', sizeof filler);
    for (uint64_t n = 1; !atomic_load(&split_search->stop) && split_search->rc == ERR_OK; n++) {
        while (atomic_load(&split_search->pause) && !atomic_load(&split_search->stop)) {
            atomic_store(&split_search->paused, true);
            usleep(100);
        }
        atomic_store(&split_search->paused, false);
        char number[32];
        snprintf(number, sizeof number, "%llu", (unsigned long long)n);
        random = random * 1664525 + 1013904223;
        engine_rocks.batch_clear(batch);
        for (unsigned family = 0; family < ENGINE_TICK; family++)
            engine_rocks.put(batch, (enum engine_family)family, BYTES("n"), BYTES(number));
        /* a larger row goes to a random family, so that the memtables fill up at different times */
        engine_rocks.put(batch, (enum engine_family)(random >> 24) % ENGINE_TICK, BYTES(number),
                         bytes_from(filler, sizeof filler));
        split_search->rc = engine_rocks.write(split_search->engine, batch, n, NULL);
        if (split_search->rc == ERR_OK && n % 5000 == 0)
            split_search->rc = engine_rocks.flush(split_search->engine, NULL);
        atomic_store(&split_search->written, n);
    }
    engine_rocks.batch_free(batch);
    return NULL;
}

/* Reads the durable number of every family but `sessions`. Returns true if all are equal. */
static bool durable_numbers_are_equal(struct split_search *split_search,
                                      uint64_t numbers[ENGINE_FAMILIES])
{
    struct err e = { 0 };
    struct buf have = { 0 };
    bool equal = true;
    CHECK_OK(engine_rocks.durable(split_search->engine, &numbers[ENGINE_TICK], &e), e);
    for (unsigned family = 0; family < ENGINE_TICK; family++) {
        buf_clear(&have);
        err_t rc = engine_rocks.get_durable(split_search->engine, (enum engine_family)family,
                                            BYTES("n"), &have, &e);
        CHECK(rc == ERR_OK || rc == ERR_NOT_FOUND);
        CHECK_EQ(buf_append(&have, bytes_from("", 1)), ERR_OK);
        numbers[family] = strtoull((const char *)have.data, NULL, 10);
        equal = equal && numbers[family] == numbers[ENGINE_TICK];
    }
    buf_free(&have);
    return equal;
}

/* Pauses the writer, waits until flushes have ended, and reads the durable numbers again. Returns true if they still
 * differ: then a batch is split. */
static bool is_still_split(struct split_search *split_search)
{
    uint64_t before[ENGINE_FAMILIES], now[ENGINE_FAMILIES];
    struct engine_stats stats;
    atomic_store(&split_search->pause, true);
    while (!atomic_load(&split_search->paused))
        usleep(100);
    bool equal = durable_numbers_are_equal(split_search, now);
    /* waits until the numbers are equal, or 20 reads in a row have found them unchanged and no flush running */
    for (int quiet_reads = 0; !equal && quiet_reads < 20;) {
        memcpy(before, now, sizeof before);
        usleep(5000);
        engine_rocks.stats(split_search->engine, &stats);
        equal = durable_numbers_are_equal(split_search, now);
        quiet_reads = stats.running_flushes == 0 && memcmp(before, now, sizeof now) == 0
                          ? quiet_reads + 1
                          : 0;
    }
    atomic_store(&split_search->pause, false);
    return !equal;
}

enum { NUMBERS_TO_SEE = 60 };

/* Returns how many different durable numbers (one for each flush) find_split_batch() must see before it gives up.
 * scripts/test-deep.sh overrides the default with the environment variable HUNT_CUTS. */
static uint64_t numbers_to_see(void)
{
    const char *wanted = getenv("HUNT_CUTS");
    return wanted != NULL ? strtoull(wanted, NULL, 10) : NUMBERS_TO_SEE;
}

/* Searches for a split batch, and gives up after `to_see` different durable numbers. Returns true if it has found
 * one. */
static bool find_split_batch(struct engine *engine, uint64_t to_see)
{
    struct split_search split_search = { .engine = engine };
    uint64_t numbers[ENGINE_FAMILIES], seen = 0, last_durable = 0, looks = 0;
    pthread_t writer;
    bool split = false;
    CHECK_EQ(pthread_create(&writer, NULL, search_writer, &split_search), 0);
    while (!split && seen < to_see) {
        looks++;
        if (!durable_numbers_are_equal(&split_search, numbers))
            split = is_still_split(&split_search);
        /* this pause is too short to miss a split batch, which lasts some milliseconds, until the next flush */
        usleep(50);
        seen += numbers[ENGINE_TICK] != last_durable;
        last_durable = numbers[ENGINE_TICK];
    }
    atomic_store(&split_search.stop, true);
    pthread_join(writer, NULL);
    CHECK_EQ(split_search.rc, ERR_OK);
    print_message("%llu looks, %llu durable numbers, %llu batches\n", (unsigned long long)looks,
                  (unsigned long long)seen, (unsigned long long)atomic_load(&split_search.written));
    return split;
}

TEST(flushes_beside_a_writer_never_split_a_batch)
{
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    struct engine *engine = NULL;
    struct err e = { 0 };
    CHECK_OK(engine_rocks.open(shared_env(), &config, &engine, &e), e);
    CHECK(!find_split_batch(engine, numbers_to_see()));
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(a_batch_that_is_split_on_purpose_is_found)
{
    struct engine_subject subject = subject_new();
    char path[512];
    struct engine_config config = config_in(path, sizeof path, subject.dir, /* create */ true);
    struct engine *engine = NULL;
    struct err e = { 0 };
    struct engine_rocks_test_options test_options = { .without_atomic_flush = true };
    CHECK_OK(engine_rocks_open_with(shared_env(), &config, &test_options, &engine, &e), e);
    CHECK(find_split_batch(engine, numbers_to_see()));
    engine_rocks.close(engine);
    subject_free(&subject);
}

/* ---- Child processes, started by exec because RocksDB's threads do not survive a fork ---- */

/* Writes batches until it is killed. Writes the number of the last durable batch to stdout whenever it grows. */
static int child_writes(const char *dir)
{
    struct engine_subject subject = {
        .ops = &engine_rocks, .env = shared_env(), .dir = dir, .memtable_bytes = 64 << 10
    };
    struct engine *engine = engine_contract_create(&subject);
    uint64_t reported = 0, durable;
    for (uint64_t n = 1;; n++) {
        engine_contract_write(&subject, engine, n);
        if (engine_rocks.durable(engine, &durable, NULL) == ERR_OK && durable > reported) {
            reported = durable;
            if (write(STDOUT_FILENO, &reported, sizeof reported) != sizeof reported)
                return 1;
        }
    }
}

/* Limits the size of files to 64 KiB, so that RocksDB cannot flush. Returns 42 if durable() then returns ERR_IO, and
 * flush() fails too. */
static int child_fails_to_flush(const char *dir)
{
    struct engine_subject subject = {
        .ops = &engine_rocks, .env = shared_env(), .dir = dir, .memtable_bytes = 1 << 20
    };
    struct engine *engine = engine_contract_create(&subject);
    struct rlimit limit = { .rlim_cur = 64 << 10, .rlim_max = RLIM_INFINITY };
    struct engine_batch *batch = engine_rocks.batch_new(engine);
    uint64_t durable;
    uint32_t random = 1;
    struct err e = { 0 };
    char value[1000];
    signal(SIGXFSZ, SIG_IGN);
    if (setrlimit(RLIMIT_FSIZE, &limit) != 0)
        return 1;
    for (uint64_t n = 1; n < 100000; n++) {
        for (size_t at = 0; at < sizeof value; at++)
            value[at] = (char)((random = random * 1664525 + 1013904223) >> 24);
        engine_rocks.batch_clear(batch);
        engine_rocks.put(batch, ENGINE_DEFAULT, bytes_from(&n, sizeof n),
                         bytes_from(value, sizeof value));
        err_t rc = engine_rocks.write(engine, batch, n, &e);
        err_t durable_rc = engine_rocks.durable(engine, &durable, &e);
        if (durable_rc != ERR_OK || rc != ERR_OK) {
            engine_rocks.batch_free(batch);
            err_t flush_rc = engine_rocks.flush(engine, &e);
            engine_rocks.close(engine);
            return durable_rc == ERR_IO && flush_rc != ERR_OK ? 42 : 2;
        }
    }
    return 3;
}

/* Starts this program again as a child process. `argument` selects the function that main() runs there. `*output_fd`
 * gets a pipe with the child's stdout. */
static pid_t spawn(const char *argument, const char *dir, int *output_fd)
{
    int ends[2];
    CHECK_EQ(pipe(ends), 0);
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        dup2(ends[1], STDOUT_FILENO);
        close(ends[0]);
        close(ends[1]);
        exec_self(argument, dir);
        _exit(127);
    }
    close(ends[1]);
    *output_fd = ends[0];
    return child;
}

TEST(kill_undoes_only_the_newest_batches)
{
    struct engine_subject subject = subject_new();
    int output_fd, status;
    uint64_t reported = 0, n;
    pid_t child = spawn("--writes", subject.dir, &output_fd);
    /* kills the child after five reports of a durable batch, and then reads its remaining reports */
    for (int i = 0; i < 5 && read(output_fd, &n, sizeof n) == sizeof n; i++)
        reported = n;
    CHECK_EQ(kill(child, SIGKILL), 0);
    while (read(output_fd, &n, sizeof n) == sizeof n)
        reported = n;
    CHECK_EQ(waitpid(child, &status, 0), child);
    CHECK(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL);
    close(output_fd);
    CHECK(reported > 0);
    struct engine *engine = engine_contract_open(&subject);
    CHECK(engine_contract_check_prefix(&subject, engine, reported + 100) >= reported);
    engine_rocks.close(engine);
    subject_free(&subject);
}

TEST(failed_flush_is_reported_and_stays)
{
    struct engine_subject subject = subject_new();
    int output_fd, status;
    char line[1024];
    pid_t child = spawn("--fails-to-flush", subject.dir, &output_fd);
    while (read(output_fd, line, sizeof line) > 0)
        ;
    CHECK_EQ(waitpid(child, &status, 0), child);
    CHECK(WIFEXITED(status));
    CHECK_EQ(WEXITSTATUS(status), 42); /* see child_fails_to_flush() */
    close(output_fd);
    subject_free(&subject);
}

struct test_case *test_cases;

int main(int argc, char **argv)
{
    if (argc == 3 && strcmp(argv[1], "--writes") == 0)
        return child_writes(argv[2]);
    if (argc == 3 && strcmp(argv[1], "--fails-to-flush") == 0)
        return child_fails_to_flush(argv[2]);
    return test_main(argc, argv);
}
