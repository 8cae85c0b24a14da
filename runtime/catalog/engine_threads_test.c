/* The engine under real threads, mainly for the thread sanitizer. No result depends on timing: the threads do fixed
 * amounts of work, and the checks hold in any order. */
#include "testing/catalog_fixture.h"

#include <pthread.h>

#include "catalog/engine.h"
#include "uv/world.h"

enum { THREADS = 4, ROUTES = 64, VERSIONS = 300, LOOKUPS = 4000, TIMESTAMPS_PER_THREAD = 200000 };

struct thread_test {
    struct world *world;
    struct catalog_engine *engine;
    _Atomic unsigned hot_calls;
};

static void on_hot(void *user, const struct route *r)
{
    struct thread_test *s = user;
    (void)r;
    s->hot_calls++;
}

static void thread_test_open(struct thread_test *s, struct catalog_engine_config config)
{
    struct err e = { 0 };
    *s = (struct thread_test){ 0 };
    config.user = s;
    CHECK_OK(world_open(&s->world, &e), e);
    CHECK_OK(catalog_engine_new(world_env(s->world), &config, &s->engine, &e), e);
}

static void thread_test_close(struct thread_test *s)
{
    catalog_engine_free(s->engine);
    world_close(s->world);
}

/* Runs each of the `count` functions on a thread of its own, and waits for all of them. */
static void run_threads(void *(*const *work)(void *), unsigned count, struct thread_test *s)
{
    pthread_t threads[16];
    for (unsigned i = 0; i < count; i++)
        CHECK_EQ(pthread_create(&threads[i], NULL, work[i], s), 0);
    for (unsigned i = 0; i < count; i++)
        CHECK_EQ(pthread_join(threads[i], NULL), 0);
}

static struct catalog_reader *open_reader(struct thread_test *s)
{
    struct catalog_reader *r = NULL;
    THREAD_CHECK(catalog_reader_open(s->engine, &r, NULL) == ERR_OK);
    return r;
}

/* ---- Readers see complete versions ---- */

/* Applies a snapshot in which the group id of each route equals the version. */
static err_t apply_version(struct thread_test *s, uint64_t version)
{
    struct route routes[ROUTES];
    char keys[ROUTES + 1][4];
    for (unsigned i = 0; i <= ROUTES; i++)
        snprintf(keys[i], sizeof keys[i], "%03u", i);
    for (unsigned i = 0; i < ROUTES; i++)
        routes[i] = catalog_fixture_route(i + 1, keys[i], keys[i + 1], version);
    struct catalog_snapshot snapshot = { .identity = { .version = version },
                                         .routes = { .items = routes, .count = ROUTES } };
    return catalog_engine_apply(s->engine, &snapshot, NULL);
}

static void *apply_versions(void *user)
{
    struct thread_test *s = user;
    for (uint64_t v = 1; v <= VERSIONS; v++) {
        err_t rc = apply_version(s, v);
        /* stale: the other thread has already applied a newer version */
        THREAD_CHECK(rc == ERR_OK || rc == ERR_ENGINE_SNAPSHOT_VERSION_STALE);
    }
    return NULL;
}

/* Checks that all routes of the table are from the same version. */
static void check_whole(const struct catalog_table *t)
{
    uint64_t version = catalog_table_identity(t)->version;
    THREAD_CHECK(catalog_table_count(t) == (version == 0 ? 0 : ROUTES));
    for (size_t i = 0; i < catalog_table_count(t); i++)
        THREAD_CHECK(catalog_table_at(t, i)->group_id == version);
}

/* Reads the current table again and again. Each table must be complete, and the versions must never decrease. */
static void *read_whole_tables(void *user)
{
    struct thread_test *s = user;
    struct catalog_reader *r = open_reader(s);
    uint64_t last = 0;
    for (unsigned i = 0; i < LOOKUPS; i++) {
        const struct catalog_table *t = catalog_reader_enter(r);
        check_whole(t);
        /* "0225" is between "022" and "023", the bounds of route 23 */
        const struct route *found = catalog_table_find(t, BYTES("0225"));
        THREAD_CHECK(catalog_table_count(t) == 0 || (found != NULL && found->id == 23));
        THREAD_CHECK(catalog_table_identity(t)->version >= last);
        last = catalog_table_identity(t)->version;
        catalog_reader_leave(r);
        if (i % 100 == 0) { /* readers are closed and opened all the time */
            catalog_reader_close(r);
            r = open_reader(s);
        }
    }
    catalog_reader_close(r);
    return NULL;
}

/* Keeps references to the last eight tables that it has read, and checks that the oldest one is still complete. */
static void *hold_references(void *user)
{
    struct thread_test *s = user;
    struct catalog_reader *r = open_reader(s);
    struct catalog_table *held[8] = { NULL };
    for (unsigned i = 0; i < LOOKUPS; i++) {
        struct catalog_table *t = catalog_reader_enter(r);
        catalog_table_ref(t);
        catalog_reader_leave(r);
        catalog_table_unref(held[i % 8]);
        held[i % 8] = t;
        check_whole(held[(i + 1) % 8] != NULL ? held[(i + 1) % 8] : t);
    }
    for (unsigned i = 0; i < 8; i++)
        catalog_table_unref(held[i]);
    catalog_reader_close(r);
    return NULL;
}

TEST(readers_see_whole_tables_of_growing_versions)
{
    struct thread_test s;
    thread_test_open(&s, (struct catalog_engine_config){ 0 });
    void *(*const work[])(void *) = { apply_versions, apply_versions, read_whole_tables,
                                      read_whole_tables, hold_references };
    run_threads(work, COUNT_OF(work), &s);
    CHECK_EQ(catalog_engine_version(s.engine), VERSIONS);
    struct catalog_engine_memory m;
    catalog_engine_reclaim(s.engine);
    catalog_engine_memory(s.engine, &m);
    CHECK_EQ(m.tables, 1);
    CHECK_EQ(m.readers, 0);
    thread_test_close(&s);
}

/* ---- Counters ---- */

static void *access_often(void *user)
{
    struct thread_test *s = user;
    struct catalog_reader *r = open_reader(s);
    for (unsigned i = 0; i < LOOKUPS; i++)
        catalog_engine_record_access(r, BYTES("k"));
    catalog_reader_close(r);
    return NULL;
}

static void *(*const accessing_threads[THREADS])(void *) = { access_often, access_often,
                                                             access_often, access_often };

static void add_route(struct thread_test *s, const char *start, const char *end)
{
    struct bytes end_key = BYTES(end);
    CHECK_EQ(catalog_engine_update_route(s->engine, BYTES(start), &end_key, 1, NULL), ERR_OK);
}

TEST(no_access_is_lost)
{
    struct thread_test s;
    struct route_list list;
    thread_test_open(&s, (struct catalog_engine_config){ 0 });
    add_route(&s, "a", "z");
    run_threads(accessing_threads, THREADS, &s);
    CHECK_EQ(catalog_engine_copy_routes(s.engine, &list, NULL), ERR_OK);
    CHECK_EQ(list.items[0].load, THREADS * LOOKUPS);
    route_list_free(&list);
    thread_test_close(&s);
}

TEST(one_split_however_many_reach_the_threshold_at_once)
{
    for (unsigned round = 0; round < 20; round++) {
        struct thread_test s;
        struct route_list list;
        thread_test_open(&s,
                         (struct catalog_engine_config){ .threshold = THREADS * LOOKUPS / 2 + 1 });
        add_route(&s, "a", "z");
        run_threads(accessing_threads, THREADS, &s);
        CHECK_EQ(catalog_engine_copy_routes(s.engine, &list, NULL), ERR_OK);
        /* The threshold is more than half of all accesses, so too few are left for a second split. */
        CHECK_EQ(list.count, 2);
        CHECK_BYTES(list.items[1].start, bytes_from("a\0", 2));
        route_list_free(&list);
        thread_test_close(&s);
    }
}

/* The threshold is more than half of all accesses, so it is reached only once. Several threads may see that at the same
 * time, but only one of them may call on_hot(). */
TEST(d56_a_hot_route_is_reported_once_for_each_threshold)
{
    struct thread_test s;
    thread_test_open(&s, (struct catalog_engine_config){ .threshold = THREADS * LOOKUPS / 2 + 1,
                                                         .hot = on_hot });
    add_route(&s, "a", "z");
    run_threads(accessing_threads, THREADS, &s);
    CHECK_EQ(s.hot_calls, 1);
    thread_test_close(&s);
}

/* ---- Timestamps ---- */

static void *get_timestamps(void *user)
{
    struct thread_test *s = user;
    uint64_t last = 0;
    for (unsigned i = 0; i < TIMESTAMPS_PER_THREAD; i++) {
        uint64_t next = catalog_engine_next_timestamp_volatile(s->engine);
        THREAD_CHECK(next > last);
        last = next;
    }
    return NULL;
}

TEST(no_two_threads_get_the_same_timestamp)
{
    struct thread_test s;
    thread_test_open(&s, (struct catalog_engine_config){ 0 });
    void *(*const work[])(void *) = { get_timestamps, get_timestamps, get_timestamps };
    run_threads(work, 3, &s);
    CHECK_EQ(catalog_engine_next_timestamp_volatile(s.engine), 3 * TIMESTAMPS_PER_THREAD + 1);
    thread_test_close(&s);
}

TEST_MAIN()
