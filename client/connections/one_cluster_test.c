/* A handle whose endpoints are nodes of two clusters. */
#include "client_int.h"
#include "testing/fake_server.inc"

struct three {
    struct fake s[3];
    char endpoints[200];
};

static int put(struct flotilla *db, struct flotilla_error *e)
{
    return flotilla_raw_put(db, FLOTILLA_NAMESPACE, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), e);
}

static void serve(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        while (fake_request(s, &f))
            fake_answer(s, &f, OK_RESPONSE);
}

static void serve_other_cluster(struct fake *s)
{
    s->in_other_cluster = true;
    serve(s);
}

/* Closes the connection at the first request, like a node that is killed. */
static void die_at_request(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        fake_request(s, &f);
}

static void stay_silent(struct fake *s)
{
    struct net_frame f;
    while (fake_frame(s, &f))
        ;
}

/* Starts the first `count` servers, and opens a handle for them. */
static int start(struct three *t, size_t count, bool lazy, struct flotilla **db,
                 struct flotilla_error *e)
{
    for (size_t i = 0, len = 0; i < count; i++) {
        fake_start(&t->s[i]);
        len += (size_t)snprintf(t->endpoints + len, sizeof t->endpoints - len, "%s%s",
                                i > 0 ? "," : "", t->s[i].endpoint);
    }
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = t->endpoints, .lazy = lazy, .connect_ms = 60000
    };
    return flotilla_open(&o, db, e);
}

static void stop(struct three *t, size_t count, struct flotilla *db)
{
    flotilla_close(db);
    for (size_t i = 0; i < count; i++)
        fake_stop(&t->s[i]);
}

TEST(endpoints_of_two_clusters_get_no_request)
{
    for (unsigned lazy = 0; lazy < 2; lazy++) {
        struct three t = { .s = { { .scripts = { serve_other_cluster } },
                                  { .scripts = { serve } },
                                  { .scripts = { serve } } } };
        struct flotilla *db = NULL;
        struct flotilla_error e;
        CHECK_EQ(start(&t, 3, lazy, &db, &e), lazy ? FLOTILLA_OK : FLOTILLA_FAILED_PRECONDITION);
        for (unsigned again = 0; lazy && again < 3; again++)
            CHECK_EQ(put(db, &e), FLOTILLA_FAILED_PRECONDITION);
        CHECK_CONTAINS(e.message, "two different clusters");
        CHECK_CONTAINS(e.message, t.s[0].endpoint);
        for (size_t i = 0; i < 3; i++)
            CHECK_EQ(atomic_load(&t.s[i].requests), 0);
        stop(&t, 3, db);
    }
}

/* Both servers lose their connections, and the first one returns as a cluster of its own. */
TEST(an_open_handle_stays_with_its_cluster)
{
    struct three t = { .s = { { .scripts = { die_at_request, serve_other_cluster } },
                              { .scripts = { die_at_request, serve } } } };
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(start(&t, 2, /* lazy */ false, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    poll(NULL, 0,
         50); /* outlasts the first server's pause, so that it is the next one to be tried */
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK(atomic_load(&t.s[0].connections) > 1);
    CHECK_EQ(atomic_load(&t.s[0].requests), 1);
    stop(&t, 2, db);
}

TEST(an_open_handle_follows_a_cluster_that_has_taken_all_addresses)
{
    struct three t = { .s = { { .scripts = { die_at_request, serve_other_cluster } },
                              { .scripts = { die_at_request, serve_other_cluster } } } };
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(start(&t, 2, /* lazy */ false, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    stop(&t, 2, db);
}

/* The put would end at its deadline if it waited until connect_ms are over. */
TEST(a_silent_endpoint_is_not_waited_for)
{
    struct three t = { .s = { { .scripts = { serve } }, { .scripts = { stay_silent } } } };
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(start(&t, 2, /* lazy */ true, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    stop(&t, 2, db);
}

/* The console asks a node for the path of its socket, and then checks that the socket is that node's. */
TEST(the_handle_describes_the_endpoint_that_gets_its_requests)
{
    struct three t = { .s = { { .scripts = { serve }, .inflight_max = 11 },
                              { .scripts = { serve }, .inflight_max = 22 } } };
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_server server;
    CHECK_EQ(start(&t, 2, /* lazy */ false, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&t.s[0].requests), 1);
    CHECK_EQ(flotilla_server(db, &server), FLOTILLA_OK);
    CHECK_EQ(server.inflight_max, 11);
    stop(&t, 2, db);
}

TEST(the_comparison_leaves_a_request_half_of_its_time)
{
    struct three t = { .s = { { .scripts = { stay_silent } }, { .scripts = { stay_silent } } } };
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(start(&t, 2, /* lazy */ true, &db, &e), FLOTILLA_OK);
    flotilla_set_timeout(db, 200);
    CHECK(client_one_cluster_check(db->conns[0], BYTES("a cluster's id.."), /* now */ 0));
    CHECK_EQ(db->compare_until, 100 * UINT64_C(1000000));
    stop(&t, 2, db);
}

TEST_MAIN()
