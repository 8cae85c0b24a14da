/* Requests that are refused again and again: their pauses, and their results. */
#include "base/duration.h"
#include "client_int.h"
#include "testing/fake_servers.inc"

/* A test does not wait for a deadline: the last request might be on its way then, and end as UNDETERMINED. Instead, the
 * fifth refusal of a server asks for a pause that would end after the deadline. */
enum { TIMEOUT_MS = 60000, REFUSALS = 5 };

static uint32_t pause_ms_of(const struct fake *s)
{
    return atomic_load(&s->requests) < REFUSALS ? 0 : TIMEOUT_MS;
}

static void answer_not_leader_until_too_late(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        if (pause_ms_of(s) == 0)
            fake_answer_not_leader(s, &f, s->user);
        else
            fake_answer_status(s, &f, ERR_NOT_LEADER, NULL, pause_ms_of(s));
}

static void answer_region_not_found(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_status(s, &f, ERR_REGION_NOT_FOUND, "refresh the routes", pause_ms_of(s));
}

static void ask_for_a_long_pause(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_status(s, &f, ERR_NOT_LEADER, NULL, TIMEOUT_MS / 2);
}

TEST(cluster_in_which_no_server_finds_the_region_says_what_may_be_wrong)
{
    struct cluster *cluster = start(answer_region_not_found, answer_region_not_found, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, TIMEOUT_MS);
    CHECK_EQ(put(db, &e), FLOTILLA_REGION_NOT_FOUND);
    CHECK(strstr(e.message, "down or cut off") != NULL);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_redirects_in_a_circle_are_followed_with_pauses)
{
    struct cluster *cluster =
        start(answer_not_leader_until_too_late, answer_not_leader_until_too_late, NULL);
    struct flotilla_error e;
    cluster->s[0].user = cluster->s[1].endpoint;
    cluster->s[1].user = cluster->s[0].endpoint;
    struct flotilla *db = open_connected(cluster, TIMEOUT_MS);
    uint64_t began = client_now(db);
    CHECK_EQ(put(db, &e), FLOTILLA_NOT_LEADER);
    CHECK(strstr(e.message, "down or cut off; try again") != NULL);
    /* The first three redirects are followed at once, so four requests are sent without a pause. The first four pauses
     * are at least 10, 20, 40 and 80 ms, and all later ones more than 100 ms. */
    CHECK_EQ(requests(cluster, 0) + requests(cluster, 1), 4 + 5);
    CHECK(client_now(db) - began >= (10 + 20 + 40 + 80 + 100) * MS);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_redirects_to_the_same_server_are_followed_with_pauses)
{
    struct cluster *cluster = start(answer_not_leader_until_too_late, NULL, NULL);
    struct flotilla_error e;
    cluster->s[0].user = cluster->s[0].endpoint;
    struct flotilla *db = open_connected(cluster, TIMEOUT_MS);
    uint64_t began = client_now(db);
    CHECK_EQ(put(db, &e), FLOTILLA_NOT_LEADER);
    CHECK_EQ(requests(cluster, 0), REFUSALS);
    CHECK(client_now(db) - began >= (10 + 20 + 40 + 80) * MS); /* a pause before each retry */
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_redirect_to_a_host_name_is_not_followed)
{
    struct cluster *cluster = start(answer_not_leader_until_too_late, serve_ok, NULL);
    struct flotilla_error e;
    char name[80];
    snprintf(name, sizeof name, "localhost%s", strchr(cluster->s[1].endpoint, ':'));
    cluster->s[0].user = name;
    *strchr(cluster->endpoints, ',') = '\0'; /* only the first server is configured */
    struct flotilla *db = open_connected(cluster, TIMEOUT_MS);
    CHECK_EQ(put(db, &e), FLOTILLA_NOT_LEADER);
    CHECK_EQ(connections(cluster, 1), 0);
    flotilla_close(db);
    stop(cluster);
}

static void keep_error(void *user, const struct flotilla_result *r)
{
    (void)client_error(user, r->code, "%s", r->message);
}

TEST(cluster_deadline_that_passes_during_a_pause_names_the_last_refusal)
{
    struct cluster *cluster = start(ask_for_a_long_pause, NULL, NULL);
    struct flotilla_op write = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = KEY };
    struct flotilla_error e = { 0 };
    struct flotilla *db = open_connected(cluster, TIMEOUT_MS);
    CHECK_EQ(flotilla_submit(db, &write, keep_error, &e, NULL), FLOTILLA_OK);
    while (list_empty(&db->delayed))
        flotilla_wait(db, 20);
    client_op_tick(db, client_now(db) + TIMEOUT_MS * MS); /* the process wakes too late */
    CHECK_EQ(e.code, FLOTILLA_DEADLINE_EXCEEDED);
    CHECK_CONTAINS(e.message, "nothing was done (the last attempt got NOT_LEADER)");
    flotilla_close(db);
    stop(cluster);
}

TEST_MAIN()
