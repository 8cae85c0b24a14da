/* Sends assertions to a whole node on libuv, and checks which ones it accepts, why it refuses the others, and that
 * refused ones are not stored. Then queries them. */
#include "node/node.h"

#include <pthread.h>

#include "assert/assertion_row.h"
#include "base/container.h"
#include "base/test.h"
#include "flotilla/client.h"
#include "storage/engine_mem.h"
#include "uv/world.h"

struct fixture {
    struct world *world;
    struct env *env;
    struct node *node;
    struct env_job end; /* posted by the client's thread when it has finished */
    struct flotilla *db;
    struct flotilla_error error;
    uint32_t ns;
    const char *failure; /* what went wrong on the client's thread */
    int line;
};

/* A check on the client's thread, where CHECK() cannot be used. Only the first failure is kept. */
#define EXPECT(cond)                                                                               \
    do {                                                                                           \
        if (!(cond) && f->failure == NULL) {                                                       \
            f->failure = #cond;                                                                    \
            f->line = __LINE__;                                                                    \
        }                                                                                          \
    } while (0)

static struct buf make_record(const char *subject, const char *object, struct bytes supersedes)
{
    static const uint8_t seed[SIGN_SEED_SIZE] = { 42 };
    struct sign_key key;
    struct buf record = { 0 };
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES(subject),
                           .predicate = BYTES("is"),
                           .object = BYTES(object),
                           .payload = BYTES(""),
                           .supersedes = supersedes };
    sign_key_make(&key, seed);
    if (assertion_sign(&a, &key, &record) != ASSERTION_NONE)
        abort();
    return record;
}

static struct flotilla_appended append(struct fixture *f, const struct buf *record)
{
    struct flotilla_appended result = { 0 };
    struct flotilla_bytes one = flotilla_bytes(record->data, record->len);
    EXPECT(flotilla_assertion_append(f->db, f->ns, &one, 1, &result, &f->error) == FLOTILLA_OK);
    return result;
}

/* Appends the same assertion three times, the last time together with a new one. It is stored once, and the later
 * results are marked as duplicates. */
static void append_repeatedly(struct fixture *f)
{
    struct buf record = make_record("a", "1", BYTES(""));
    struct assertion a;
    struct flotilla_appended first = append(f, &record), again = append(f, &record);
    EXPECT(first.code == FLOTILLA_OK && !first.duplicate && first.stamp != 0);
    EXPECT(again.code == FLOTILLA_OK && again.duplicate && again.stamp == first.stamp);
    EXPECT(assertion_decode(buf_bytes(&record), &a) == ASSERTION_NONE);
    struct assertion_id id = assertion_id_of(a.content);
    EXPECT(memcmp(id.bytes, first.id, sizeof id.bytes) == 0);
    EXPECT(first.shard == slots_find((struct slots){ .buckets = /* buckets */ 8 }, a.subject));
    struct buf new = make_record("a", "2", BYTES(""));
    struct flotilla_bytes both[] = { flotilla_bytes(new.data, new.len),
                                     flotilla_bytes(record.data, record.len) };
    struct flotilla_appended results[2];
    EXPECT(flotilla_assertion_append(f->db, f->ns, both, 2, results, &f->error) == FLOTILLA_OK);
    EXPECT(!results[0].duplicate && results[1].duplicate && results[1].stamp == first.stamp);
    buf_free(&new);
    buf_free(&record);
}

/* Appends 300 records in one request. Numbers 99, 199 and 299 repeat number 7. The stamps of the others are in the
 * order of the records. */
static void append_many(struct fixture *f)
{
    enum { COUNT = 300 };
    static struct flotilla_bytes records[COUNT];
    static struct flotilla_appended results[COUNT];
    static struct buf made[COUNT];
    char text[16];
    for (int i = 0; i < COUNT; i++) {
        snprintf(text, sizeof text, "%d", i % 100 == 99 ? 7 : i);
        made[i] = make_record("many", text, BYTES(""));
        records[i] = flotilla_bytes(made[i].data, made[i].len);
    }
    EXPECT(flotilla_assertion_append(f->db, f->ns, records, COUNT, results, &f->error) ==
           FLOTILLA_OK);
    for (int i = 0; i < COUNT; i++) {
        bool repeated = i % 100 == 99;
        EXPECT(results[i].code == FLOTILLA_OK && results[i].duplicate == repeated);
        EXPECT(!repeated || results[i].stamp == results[7].stamp);
        EXPECT(repeated || i == 0 || i % 100 == 0 || results[i].stamp > results[i - 1].stamp);
        buf_free(&made[i]);
    }
}

/* Appends a bad record, and expects a certain fault and code. */
static void expect_refusal(struct fixture *f, const struct buf *record, uint32_t fault, int code)
{
    struct flotilla_appended result = append(f, record);
    EXPECT(result.fault == fault && result.code == code && result.message[0] != 0);
    EXPECT(result.stamp == 0 && !result.duplicate);
}

/* Damages a record in four ways: its signature, its length, its author's key, and its format. */
static void append_bad_records(struct fixture *f)
{
    struct buf good = make_record("bad", "x", BYTES("")),
               record = make_record("bad", "x", BYTES(""));
    record.data[record.len - 1] ^= 1;
    expect_refusal(f, &record, ASSERTION_WRONG_SIGNATURE, FLOTILLA_INVALID_ARGUMENT);
    record.data[record.len - 1] ^= 1;
    record.len--;
    expect_refusal(f, &record, ASSERTION_TRUNCATED, FLOTILLA_INVALID_ARGUMENT);
    record.len++;
    memset(record.data + ASSERTION_PREFIX_SIZE, 0, SIGN_PUBLIC_SIZE);
    expect_refusal(f, &record, ASSERTION_WEAK_AUTHOR_KEY, FLOTILLA_INVALID_ARGUMENT);
    record.data[0] ^= 1;
    expect_refusal(f, &record, ASSERTION_UNKNOWN_FORMAT, FLOTILLA_INVALID_ARGUMENT);
    EXPECT(!append(f, &good).duplicate); /* none of the bad records was stored */
    buf_free(&good);
    buf_free(&record);
}

/* Reads all pages of a query. Each assertion must be there once, in the order of the stamps. Returns how many there
 * are. */
static unsigned read_all(struct fixture *f, struct flotilla_assertion_filter q)
{
    struct flotilla_assertion_page page = { 0 }, previous = { 0 };
    uint64_t last_stamp = q.oldest_first ? 0 : UINT64_MAX;
    unsigned count = 0;
    do {
        EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &page, &f->error) == FLOTILLA_OK);
        EXPECT(page.missing_count == 0 && page.count <= q.limit);
        for (size_t i = 0; i < page.count; i++) {
            EXPECT(q.oldest_first ? page.items[i].stamp > last_stamp
                                  : page.items[i].stamp < last_stamp);
            last_stamp = page.items[i].stamp;
            count++;
        }
        flotilla_assertion_page_free(&previous);
        previous = page; /* freed only after the next query, because q.after points into it */
        q.after = page.next;
    } while (previous.more && f->failure == NULL);
    flotilla_assertion_page_free(&previous);
    return count;
}

/* Queries the assertions of the append_*() functions above, by subject and by predicate. */
static void read_pages(struct fixture *f)
{
    struct flotilla_assertion_filter q = { .subject = FLOTILLA_TEXT("many"), .limit = 7 };
    EXPECT(read_all(f, q) == 297); /* 300 records, of which three are repetitions */
    q.oldest_first = true;
    EXPECT(read_all(f, q) == 297);
    q.predicate = FLOTILLA_TEXT("is");
    EXPECT(read_all(f, q) == 297);
    q.predicate = FLOTILLA_TEXT("was");
    EXPECT(read_all(f, q) == 0);
    q = (struct flotilla_assertion_filter){ .predicate = FLOTILLA_TEXT("is"), .limit = 50 };
    EXPECT(read_all(f, q) == 300); /* also "a" and "bad", which are in other shards */
    q.oldest_first = true;
    EXPECT(read_all(f, q) == 300);
    q = (struct flotilla_assertion_filter){ .subject = FLOTILLA_TEXT("man"), .limit = 50 };
    EXPECT(read_all(f, q) == 0); /* a subject is not a prefix */
    q.subject = FLOTILLA_NONE;   /* a query needs ids, a subject or a predicate */
    struct flotilla_assertion_page page;
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &page, &f->error) ==
           FLOTILLA_INVALID_ARGUMENT);
}

static void query_with_nul(struct fixture *f)
{
    const struct flotilla_assertion_filter queries[] = {
        { .subject = flotilla_bytes("many\0", 5) },
        { .predicate = flotilla_bytes("i\0s", 3) },
        { .subject = FLOTILLA_TEXT("many"), .predicate = flotilla_bytes("\0", 1) },
    };
    struct flotilla_assertion_page page;
    for (size_t i = 0; i < sizeof queries / sizeof *queries; i++) {
        EXPECT(flotilla_assertion_query(f->db, f->ns, &queries[i], &page, &f->error) ==
               FLOTILLA_INVALID_ARGUMENT);
        EXPECT(strstr(f->error.message, i == 0 ? "subject has a NUL" : "predicate has a NUL") !=
               NULL);
        flotilla_assertion_page_free(&page);
    }
}

/* A request has the same record twice. The second copy leaves orphans: index rows with a stamp that no stored assertion
 * has. A query with limit 1 must skip the orphan and return the stored assertion. */
static void read_past_orphans(struct fixture *f)
{
    struct buf record = make_record("twice", "1", BYTES(""));
    struct flotilla_bytes both[] = { flotilla_bytes(record.data, record.len),
                                     flotilla_bytes(record.data, record.len) };
    struct flotilla_appended results[2];
    struct flotilla_assertion_filter q = { .subject = FLOTILLA_TEXT("twice"), .limit = 1 };
    struct flotilla_assertion_page page;
    EXPECT(flotilla_assertion_append(f->db, f->ns, both, 2, results, &f->error) == FLOTILLA_OK);
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &page, &f->error) == FLOTILLA_OK);
    EXPECT(page.count == 1 && page.items[0].stamp == results[0].stamp);
    flotilla_assertion_page_free(&page);
    buf_free(&record);
}

/* A query at an old stamp returns the assertions up to that stamp. */
static void read_at_a_stamp(struct fixture *f)
{
    struct flotilla_assertion_filter q = { .subject = FLOTILLA_TEXT("many"), .limit = 1000 };
    struct flotilla_assertion_page all, old;
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &all, &f->error) == FLOTILLA_OK);
    EXPECT(all.count == 297);
    q.from = all.count > 100 ? all.items[100].stamp : 1; /* 100 assertions are newer than this */
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &old, &f->error) == FLOTILLA_OK);
    EXPECT(old.count == 197 && old.items[0].stamp == q.from);
    flotilla_assertion_page_free(&old);
    q.oldest_first = true; /* the result has the assertions from that stamp on */
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &old, &f->error) == FLOTILLA_OK);
    EXPECT(old.count == 101 && old.items[0].stamp == q.from);
    flotilla_assertion_page_free(&all);
    flotilla_assertion_page_free(&old);
}

static void read_by_id(struct fixture *f)
{
    struct buf record = make_record("a", "1", BYTES(""));
    uint8_t ids[2][FLOTILLA_ASSERTION_ID] = { { 1 }, { 1 } }; /* no assertion has the first id */
    struct flotilla_appended stored = append(f, &record);
    struct flotilla_assertion_filter q = { .ids = ids, .id_count = 2 };
    struct flotilla_assertion_page page;
    memcpy(ids[1], stored.id, sizeof ids[1]);
    EXPECT(flotilla_assertion_query(f->db, f->ns, &q, &page, &f->error) == FLOTILLA_OK);
    EXPECT(page.count == 1 && page.shards == 8 && page.items[0].stamp == stored.stamp);
    EXPECT(page.count == 1 && page.items[0].record.len == record.len &&
           memcmp(page.items[0].record.data, record.data, record.len) == 0);
    flotilla_assertion_page_free(&page);
    buf_free(&record);
}

static void append_refused_requests(struct fixture *f)
{
    struct buf record = make_record("x", "y", BYTES(""));
    struct flotilla_appended result;
    struct flotilla_bytes one = flotilla_bytes(record.data, record.len);
    EXPECT(flotilla_assertion_append(f->db, /* "default" */ 1, &one, 1, &result, &f->error) ==
           FLOTILLA_MODE_MISMATCH);
    EXPECT(flotilla_assertion_append(f->db, /* no namespace */ 99, &one, 1, &result, &f->error) ==
           FLOTILLA_NOT_FOUND);
    EXPECT(flotilla_assertion_append(f->db, f->ns, &one, /* count */ 0, &result, &f->error) ==
           FLOTILLA_INVALID_ARGUMENT);
    EXPECT(flotilla_raw_put(f->db, f->ns, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &f->error) ==
           FLOTILLA_MODE_MISMATCH);
    /* The client's stamp is a year ahead of the node's clock (a stamp is milliseconds << 16). The node refuses it, and
     * the client gives up after some attempts. */
    flotilla_set_seen(f->db, flotilla_seen(f->db) + (UINT64_C(31536000000) << 16));
    EXPECT(flotilla_assertion_append(f->db, f->ns, &one, 1, &result, &f->error) ==
           FLOTILLA_HLC_REFUSED);
    buf_free(&record);
}

static void *client_run(void *arg)
{
    struct fixture *f = arg;
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = node_address(f->node),
                                  .timeout_ms = 60000 };
    EXPECT(flotilla_open(&o, &f->db, &f->error) == FLOTILLA_OK);
    EXPECT(f->db != NULL && flotilla_namespace_create(f->db, "facts", "assertion:8", &f->ns,
                                                      &f->error) == FLOTILLA_OK);
    if (f->failure == NULL) {
        append_repeatedly(f);
        append_many(f);
        append_bad_records(f);
        read_pages(f);
        query_with_nul(f);
        read_at_a_stamp(f);
        read_by_id(f);
        read_past_orphans(f);
        append_refused_requests(f);
    }
    flotilla_close(f->db);
    env_post(f->env, &f->end);
    return NULL;
}

static void client_done(struct env_job *job)
{
    node_stop_gracefully(container_of(job, struct fixture, end)->node);
}

static void stopped(void *user, enum node_exit code)
{
    struct fixture *f = user;
    (void)code;
    env_stop(f->env);
}

TEST(assertions_are_stored_once_or_refused_with_a_fault)
{
    struct fixture f = { .end = { .done = client_done } };
    struct err e = { 0 };
    struct config config;
    enum node_exit code;
    pthread_t thread;
    char *dir = test_dir();
    config_defaults(&config);
    snprintf(config.data_dir, sizeof config.data_dir, "%s/store", dir);
    strcpy(config.address, "127.0.0.1:0");
    config.http.address[0] = 0;
    strcpy(config.console.address, "off");
    CHECK_OK(world_open(&f.world, &e), e);
    f.env = world_env(f.world);
    struct node_options options = { .env = f.env,
                                    .engine = &engine_mem,
                                    .config = &config,
                                    .version = "test",
                                    .cores = 2,
                                    .without_scripts = true,
                                    .stopped = stopped,
                                    .user = &f };
    CHECK_OK(node_init(&options, &e), e);
    CHECK_OK(node_open(&options, &f.node, &code, &e), e);
    CHECK_EQ(pthread_create(&thread, NULL, client_run, &f), 0);
    world_run(f.world);
    pthread_join(thread, NULL);
    node_close(f.node);
    world_close(f.world);
    free(dir);
    if (f.failure != NULL)
        fail_msg("%s:%d: %s is false: %s", __FILE__, f.line, f.failure, f.error.message);
}

TEST_MAIN()
