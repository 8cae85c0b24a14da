/* The client with several servers: redirects and lost servers. */
#include <stdlib.h>

#include "client_int.h"
#include "testing/fake_servers.inc"

static int get(struct flotilla *db, struct flotilla_error *e)
{
    struct flotilla_value v;
    int rc = flotilla_get(db, FLOTILLA_NAMESPACE, KEY, &v, e);
    flotilla_value_free(&v);
    return rc;
}

/* ---- Scripts of the servers ---- */

/* Answers every request with NOT_LEADER. `user` is the leader's address; NULL: not known. */
static void answer_not_leader(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_not_leader(s, &f, s->user);
}

static void answer_epoch_not_match_once(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++)
        if (n == 0)
            fake_answer_status(s, &f, ERR_EPOCH_NOT_MATCH, "split", 0);
        else
            fake_answer(s, &f, OK_RESPONSE);
}

static void answer_unavailable(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_status(s, &f, ERR_UNAVAILABLE, "not ready", 0);
}

/* Answers one request. On the first connection, also refuses the GetRegion request that the client sends next. Then
 * closes the connection. */
static void serve_one_and_close(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s) || !fake_request(s, &f))
        return;
    fake_answer(s, &f, OK_RESPONSE);
    if (atomic_load(&s->connections) == 1 && fake_frame(s, &f)) { /* a GetRegion request */
        CHECK_EQ(f.method, NET_GET_REGION);
        fake_answer_status(s, &f, ERR_UNIMPLEMENTED, "no such method", 0);
    }
}

static void close_at_once(struct fake *s)
{
    (void)s; /* the connection is closed when a script returns */
}

static void receive_one_and_close(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        fake_request(s, &f);
}

/* Receives a request, and reports with an error frame that the node is stopping: the request was not done. */
static void receive_one_and_stop_the_node(struct fake *s)
{
    struct net_frame f, farewell = { .kind = NET_FRAME_ERROR };
    struct buf wire = { 0 };
    uint8_t body[64], *at = body;
    if (!fake_hello(s) || !fake_request(s, &f))
        return;
    pb_put_u64(&at, 1, ERR_UNAVAILABLE);
    pb_put_bytes(&at, 2, BYTES("stopping"));
    farewell.body = bytes_from(body, (size_t)(at - body));
    CHECK_EQ(net_frame_append(&wire, &farewell), ERR_OK);
    fake_send(s, buf_bytes(&wire));
    buf_free(&wire);
}

static void refuse_cluster(struct fake *s)
{
    struct net_frame f;
    if (fake_frame(s, &f))
        fake_answer_status(s, &f, ERR_FAILED_PRECONDITION, "another cluster", 0);
}

static void refuse_user(struct fake *s)
{
    struct net_frame f;
    if (fake_frame(s, &f))
        fake_answer_status(s, &f, ERR_PERMISSION_DENIED, "wrong password", 0);
}

/* Reads one request, and then answers nothing, not even pings, like a process that was stopped by a signal. */
static void freeze(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s) || !fake_request(s, &f))
        return;
    while (!atomic_load(&s->stop))
        poll(NULL, 0, 20);
}

/* ---- Clients ---- */

static struct flotilla *open_lazy(const struct cluster *cluster)
{
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o, .endpoint = cluster->endpoints, .lazy = true };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    return db;
}

/* Waits until the client has noticed that the first server has closed the connection. */
static void wait_until_disconnected(struct flotilla *db)
{
    while (db->conns[0]->state != CLIENT_OFFLINE)
        flotilla_wait(db, 20);
}

/* Writes to `out` an endpoint where no server listens. */
static void dead_endpoint(char out[64])
{
    struct fake s = { .scripts = { serve_ok } };
    fake_start(&s);
    snprintf(out, 64, "%s", s.endpoint);
    fake_stop(&s);
}

/* ---- Several endpoints ---- */

TEST(cluster_next_endpoint_is_tried_when_one_is_gone)
{
    struct cluster *cluster = start(serve_ok, NULL, NULL);
    struct flotilla *db;
    struct flotilla_error e;
    char dead[64], list[300];
    dead_endpoint(dead);
    snprintf(list, sizeof list, "%s,%s", dead, cluster->endpoints);
    CHECK_EQ(try_open(list, 10000, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 1);
    flotilla_close(db);
    /* Now both servers are gone. */
    stop(cluster);
    CHECK_EQ(try_open(list, 10000, &db, &e), FLOTILLA_UNAVAILABLE);
    CHECK_CONTAINS(e.message, dead); /* the message names both endpoints */
    CHECK_CONTAINS(e.message, strrchr(list, ',') + 1);
}

TEST(cluster_write_without_an_answer_is_not_sent_to_another_server)
{
    struct cluster *cluster = start(receive_one_and_close, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 0);
    CHECK_EQ(put(db, &e), FLOTILLA_OK); /* the next call uses the other server */
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_read_without_an_answer_is_sent_to_another_server)
{
    struct cluster *cluster = start(receive_one_and_close, receive_one_and_close, serve_ok);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(get(db, &e), FLOTILLA_OK);
    for (size_t i = 0; i < 3; i++)
        CHECK_EQ(requests(cluster, i), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_write_that_a_stopping_node_has_not_done_goes_to_another)
{
    struct cluster *cluster = start(receive_one_and_stop_the_node, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_server_that_refuses_the_client_is_skipped_unless_all_do)
{
    struct cluster *cluster = start(refuse_cluster, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    flotilla_close(db);
    db = open_lazy(cluster);
    /* The first server refuses the client, and the waiting put goes to the second one. */
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    flotilla_close(db);
    stop(cluster);
    /* Both servers refuse the client. */
    cluster = start(refuse_cluster, refuse_cluster, NULL);
    CHECK_EQ(try_open(cluster->endpoints, 10000, &db, &e), FLOTILLA_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.message, "another cluster");
    db = open_lazy(cluster);
    /* the put fails at once, although its deadline is far away */
    CHECK_EQ(put(db, &e), FLOTILLA_FAILED_PRECONDITION);
    CHECK_EQ(connections(cluster, 0), 2);
    flotilla_close(db);
    stop(cluster);
}

/* If the password is wrong, calls must report that, even while a node is down. */
TEST(cluster_refused_user_does_not_wait_for_a_server_that_is_down)
{
    struct cluster *cluster = start(refuse_user, NULL, NULL);
    struct flotilla *db;
    struct flotilla_error e;
    char dead[64], list[300];
    dead_endpoint(dead);
    snprintf(list, sizeof list, "%s,%s", cluster->endpoints, dead);
    struct flotilla_options o = { .size = sizeof o, .endpoint = list, .lazy = true };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_PERMISSION_DENIED);
    CHECK_CONTAINS(e.message, "wrong password");
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_frozen_server_is_left_before_the_deadline)
{
    struct cluster *cluster = start(freeze, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, /* timeout_ms */ 60000);
    CHECK_EQ(get(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_node_that_is_not_ready_is_skipped)
{
    struct cluster *cluster = start(answer_unavailable, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_idle_connection_is_reopened_to_the_same_server)
{
    struct cluster *cluster = start(serve_one_and_close, serve_ok, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    for (unsigned i = 1; i <= 3; i++) {
        CHECK_EQ(put(db, &e), FLOTILLA_OK);
        CHECK_EQ(requests(cluster, 0), i);
        wait_until_disconnected(db);
    }
    flotilla_close(db);
    stop(cluster);
}

/* ---- Finding the leader ---- */

TEST(cluster_leader_is_followed_and_remembered)
{
    struct cluster *cluster = start(answer_not_leader, serve_ok, serve_ok);
    struct flotilla_error e;
    char *endpoints = cluster->endpoints;
    cluster->s[0].user = cluster->s[2].endpoint;
    /* only the first server is configured; responses name the others */
    *strchr(endpoints, ',') = '\0';
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(get(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 1);
    CHECK_EQ(requests(cluster, 1), 0);
    CHECK_EQ(requests(cluster, 2), 3);
    CHECK_EQ(connections(cluster, 2), 1); /* the connection was kept */
    flotilla_close(db);
    stop(cluster);
}

/* Reads no hello. The kernel of a frozen process still accepts connections. */
static void freeze_at_once(struct fake *s)
{
    while (!atomic_load(&s->stop))
        poll(NULL, 0, 20);
}

static void ignore_result(void *user, const struct flotilla_result *r)
{
    (void)user, (void)r;
}

/* A lease of 10 s has less than 7 s for a renewal. The test reads the limits instead of waiting for them. */
TEST(cluster_frozen_leader_is_left_as_soon_with_one_endpoint_as_with_several)
{
    for (int was_ready = 0; was_ready < 2; was_ready++) {
        struct cluster *cluster =
            start(answer_not_leader, was_ready ? freeze : freeze_at_once, NULL);
        struct flotilla_op read = { .kind = FLOTILLA_OP_GET, .ns = FLOTILLA_NAMESPACE, .key = KEY };
        cluster->s[0].user = cluster->s[1].endpoint;
        *strchr(cluster->endpoints, ',') = '\0';
        struct flotilla *db = open_lazy(cluster);
        CHECK_EQ(flotilla_submit(db, &read, ignore_result, NULL, NULL), FLOTILLA_OK);
        while (was_ready ? requests(cluster, 1) == 0 : connections(cluster, 1) == 0)
            flotilla_wait(db, 20);
        struct client_conn *leader = db->conns[1];
        client_conn_probe(leader, client_now(db));
        uint64_t until = was_ready ? leader->probe_until : leader->attempt_until;
        CHECK(until <= client_now(db) + CLIENT_MANY_CONNECT_MS * UINT64_C(1000000));
        flotilla_close(db);
        stop(cluster);
    }
}

/* On a slow link, the ping reaches a healthy leader only after the request before it. */
TEST(cluster_leader_gets_the_long_limit_behind_a_large_request_with_one_endpoint)
{
    enum { SIZE = 40000 };
    void *value = calloc(1, SIZE);
    struct cluster *cluster = start(answer_not_leader, freeze, NULL);
    struct flotilla_op write = {
        .kind = FLOTILLA_OP_RAW_PUT, .ns = FLOTILLA_NAMESPACE, .key = KEY, .value = { value, SIZE }
    };
    cluster->s[0].user = cluster->s[1].endpoint;
    *strchr(cluster->endpoints, ',') = '\0';
    struct flotilla *db = open_lazy(cluster);
    CHECK_EQ(flotilla_submit(db, &write, ignore_result, NULL, NULL), FLOTILLA_OK);
    while (requests(cluster, 1) == 0)
        flotilla_wait(db, 20);
    struct client_conn *leader = db->conns[1];
    uint64_t now = client_now(db);
    leader->probe_until = 0;
    client_conn_probe(leader, now);
    CHECK_EQ(leader->probe_until, now + CLIENT_CONNECT_MS * UINT64_C(1000000));
    flotilla_close(db);
    stop(cluster);
    free(value);
}

/* A server of another cluster: accepts only clients whose hello names no cluster. */
static void serve_another_cluster(struct fake *s)
{
    struct net_frame f;
    struct pb_field field;
    if (!fake_frame(s, &f))
        return;
    for (struct bytes in = f.body; pb_next(&in, &field);)
        if (field.number == 3) { /* cluster_id */
            fake_answer_status(s, &f, ERR_FAILED_PRECONDITION, "another cluster", 0);
            return;
        }
    fake_answer_hello(s, &f);
    while (fake_request(s, &f))
        fake_answer(s, &f, OK_RESPONSE);
}

/* A redirect names an address that now belongs to a node of another cluster. That node must get no request. */
TEST(cluster_redirect_to_another_cluster_is_not_followed)
{
    struct cluster *cluster = start(answer_not_leader, serve_another_cluster, NULL);
    struct flotilla_error e;
    cluster->s[0].user = cluster->s[1].endpoint;
    *strchr(cluster->endpoints, ',') = '\0'; /* only the first server is configured */
    struct flotilla *db = open_connected(cluster, /* timeout_ms */ 300);
    CHECK(put(db, &e) != FLOTILLA_OK);
    CHECK(connections(cluster, 1) > 0);
    CHECK_EQ(requests(cluster, 1), 0);
    flotilla_close(db);
    stop(cluster);
}

/* Answers one request. All later connections are to a server of another cluster. */
static void replace_cluster_after_one_request(struct fake *s)
{
    if (atomic_load(&s->connections) == 1)
        serve_one_and_close(s);
    else
        serve_another_cluster(s);
}

/* Receives one batch, and closes the connection without a response. All later connections are to a server of another
 * cluster. */
static void replace_cluster_after_one_batch(struct fake *s)
{
    if (atomic_load(&s->connections) == 1)
        receive_one_and_close(s);
    else
        serve_another_cluster(s);
}

/* The client uses the id of a created namespace, and then another cluster takes over the address. The client must not
 * write there, because the new cluster may have given this id to another namespace. */
TEST(cluster_that_was_replaced_gets_no_keys_of_created_namespaces)
{
    enum { ORDERS = 5 };
    struct cluster *cluster = start(replace_cluster_after_one_request, NULL, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(flotilla_raw_put(db, ORDERS, KEY, VALUE, &e), FLOTILLA_OK);
    wait_until_disconnected(db);
    for (int i = 0; i < 2; i++) {
        CHECK_EQ(flotilla_raw_put(db, ORDERS, KEY, VALUE, &e), FLOTILLA_FAILED_PRECONDITION);
        CHECK_CONTAINS(e.message, "open a new handle");
    }
    CHECK_EQ(requests(cluster, 0), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_that_was_replaced_gets_no_batch_for_created_namespaces)
{
    struct cluster *cluster = start(replace_cluster_after_one_batch, NULL, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    struct flotilla_batch *batch = flotilla_batch_new();
    CHECK_EQ(flotilla_batch_put(batch, FLOTILLA_NAMESPACE, KEY, VALUE), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(batch, /* a created namespace */ 5, KEY, VALUE), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), FLOTILLA_FAILED_PRECONDITION);
    CHECK_EQ(requests(cluster, 0), 1);
    flotilla_batch_free(batch);
    flotilla_close(db);
    stop(cluster);
}

/* The namespace "default" has the same id in all clusters. So a client that uses no other namespace may go on when
 * another cluster takes over the address. */
TEST(cluster_that_was_replaced_gets_keys_of_the_default_namespace)
{
    struct cluster *cluster = start(replace_cluster_after_one_request, NULL, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    wait_until_disconnected(db);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 0), 2);
    flotilla_close(db);
    stop(cluster);
}

/* Redirects requests for timestamps to the address in `user`, and answers all others with OK. */
static void serve_all_but_timestamps(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        if (f.method == NET_GET_TSO)
            fake_answer_not_leader(s, &f, s->user);
        else
            fake_answer(s, &f, OK_RESPONSE);
}

/* Answers requests for timestamps. The response to any other request is empty, which is malformed. */
static void serve_only_timestamps(struct fake *s)
{
    /* the status OK, and the timestamp 0x0807060504030201 as a fixed64 in field 2 */
    static const uint8_t tso_response[] = { 0x0a, 0, 0x11, 1, 2, 3, 4, 5, 6, 7, 8 };
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer(s, &f,
                    bytes_from(tso_response, f.method == NET_GET_TSO ? sizeof tso_response : 0));
}

TEST(cluster_placement_driver_has_a_leader_of_its_own)
{
    struct cluster *cluster = start(serve_all_but_timestamps, serve_only_timestamps, NULL);
    struct flotilla_error e;
    uint64_t first = 0;
    cluster->s[0].user = cluster->s[1].endpoint;
    struct flotilla *db = open_connected(cluster, 10000);
    for (int i = 0; i < 3; i++) {
        CHECK_EQ(flotilla_get_tso(db, 1, &first, &e), FLOTILLA_OK);
        CHECK_EQ(put(db, &e), FLOTILLA_OK); /* the write is still sent to the first server */
    }
    CHECK_EQ(first, 0x0807060504030201);
    /* one redirected request for a timestamp, and the puts */
    CHECK_EQ(requests(cluster, 0), 1 + 3);
    CHECK_EQ(requests(cluster, 1), 3);
    flotilla_close(db);
    stop(cluster);
}

/* The client must send GetRegion to its current server, even if it knows the PD leader. For a key of a hash namespace,
 * a node answers GetRegion with itself as the leader. So if all clients asked the PD leader, they would send all
 * requests for such keys to that one node. */
TEST(cluster_regions_are_requested_from_the_current_server)
{
    struct cluster *cluster = start(serve_all_but_timestamps, serve_only_timestamps, NULL);
    struct flotilla_error e;
    uint64_t first = 0;
    cluster->s[0].user = cluster->s[1].endpoint;
    cluster->s[1].knows_regions = true; /* so that it counts GetRegion requests too */
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(flotilla_get_tso(db, 1, &first, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK); /* followed by a GetRegion request */
    CHECK_EQ(flotilla_get_tso(db, 1, &first, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 1), 2); /* the PD leader got only the requests for timestamps */
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_without_a_known_leader_all_servers_are_asked)
{
    struct cluster *cluster = start(answer_not_leader, answer_not_leader, serve_ok);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    for (size_t i = 0; i < 3; i++)
        CHECK_EQ(requests(cluster, i), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_redirect_to_a_lost_server_ends_at_the_next_one)
{
    struct cluster *cluster = start(answer_not_leader, serve_ok, NULL);
    struct flotilla_error e;
    char dead[64];
    dead_endpoint(dead);
    cluster->s[0].user = dead;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

TEST(cluster_request_is_retried_after_epoch_not_match)
{
    struct cluster *cluster = start(answer_epoch_not_match_once, answer_epoch_not_match_once, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    /* Each server refuses the put once, and then the first one accepts it. */
    CHECK_EQ(requests(cluster, 0), 2);
    CHECK_EQ(requests(cluster, 1), 1);
    flotilla_close(db);
    stop(cluster);
}

/* ---- Many operations in the caller's event loop ---- */

struct tally {
    unsigned done, ok;
};

static void count_result(void *user, const struct flotilla_result *r)
{
    struct tally *t = user;
    t->done++;
    t->ok += r->code == FLOTILLA_OK;
}

/* Answers every third request with NOT_LEADER and the address of another server, and every seventh
 * with NOT_LEADER without an address. */
static void answer_not_leader_often(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (unsigned n = 1; fake_request(s, &f); n++)
        if (n % 3 == 0 || n % 7 == 0)
            fake_answer_not_leader(s, &f, n % 3 == 0 ? s->user : NULL);
        else
            fake_answer(s, &f, OK_RESPONSE);
}

/* Runs the event loop of an application until no operation is pending. */
static void run_event_loop(struct flotilla *db)
{
    for (flotilla_process(db); flotilla_pending(db) > 0; flotilla_process(db)) {
        struct pollfd p = { .fd = flotilla_fd(db), .events = flotilla_events(db) };
        poll(&p, 1, flotilla_timeout(db));
    }
}

TEST(cluster_many_operations_in_the_callers_event_loop)
{
    struct cluster *cluster =
        start(answer_not_leader_often, answer_not_leader_often, answer_not_leader_often);
    struct flotilla_error e;
    for (size_t i = 0; i < 3; i++)
        cluster->s[i].user = cluster->s[(i + 1) % 3].endpoint;
    struct flotilla *db = open_connected(cluster, 60000);
    struct tally t = { 0 };
    for (int i = 0; i < 2000; i++) {
        struct flotilla_op op = { .kind = i % 2 == 0 ? FLOTILLA_OP_RAW_PUT : FLOTILLA_OP_GET,
                                  .ns = 1,
                                  .key = KEY };
        CHECK_EQ(flotilla_submit(db, &op, count_result, &t, &e), FLOTILLA_OK);
    }
    run_event_loop(db);
    CHECK_EQ(t.done, 2000);
    CHECK_EQ(t.ok, 2000);
    for (size_t i = 0; i < 3; i++)
        CHECK_EQ(connections(cluster, i), 1);
    flotilla_close(db);
    stop(cluster);
}

/* Two puts are refused by the first server. Both must go to the second server, not one of them to the third. */
TEST(cluster_two_refusals_of_one_server_skip_only_that_server)
{
    struct cluster *cluster = start(answer_not_leader, serve_ok, serve_ok);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 60000);
    struct tally t = { 0 };
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = KEY };
    for (int i = 0; i < 2; i++)
        CHECK_EQ(flotilla_submit(db, &op, count_result, &t, &e), FLOTILLA_OK);
    run_event_loop(db);
    CHECK_EQ(t.ok, 2);
    CHECK_EQ(requests(cluster, 0), 2);
    CHECK_EQ(requests(cluster, 1), 2);
    flotilla_close(db);
    stop(cluster);
}

/* A callback that flotilla_close() calls. It tries to submit another operation, which is refused. */
static void submit_again(void *user, const struct flotilla_result *r)
{
    (void)r;
    struct flotilla_error e;
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = KEY };
    CHECK_EQ(flotilla_submit(user, &op, submit_again, user, &e), FLOTILLA_CANCELLED);
}

TEST(cluster_close_refuses_new_operations)
{
    struct cluster *cluster = start(freeze, close_at_once, NULL);
    struct flotilla_error e;
    struct flotilla *db = open_connected(cluster, 10000);
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = KEY };
    for (int i = 0; i < 200; i++)
        CHECK_EQ(flotilla_submit(db, &op, submit_again, db, &e), FLOTILLA_OK);
    flotilla_process(db);
    flotilla_close(db);
    stop(cluster);
}

/* ---- A leader that is out of reach, and the nearest endpoint ---- */

static bool has_field(struct bytes message, uint32_t number, struct pb_field *ret)
{
    while (pb_next(&message, ret))
        if (ret->number == number)
            return true;
    return false;
}

/* Like a node: forwards a request for timestamps only if it asks for that, and else names the leader `user`. */
static void forward_on_request(struct fake *s)
{
    struct net_frame f;
    struct pb_field field;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        if (has_field(f.body, /* forward */ 60, &field))
            fake_answer_status(s, &f, ERR_NOT_FOUND, "forwarded", 0);
        else
            fake_answer_not_leader(s, &f, s->user);
}

TEST(requests_for_a_pd_leader_that_is_out_of_reach_are_forwarded)
{
    struct fake leader = { .scripts = { close_at_once } };
    fake_start(&leader);
    struct fake node = { .scripts = { forward_on_request }, .user = leader.endpoint };
    fake_start(&node);
    struct flotilla *db = fake_connect(&node, 60000);
    struct flotilla_error e;
    uint32_t ns;
    for (int i = 0; i < 3; i++)
        CHECK_EQ(flotilla_namespace_find(db, "app", &ns, &e), FLOTILLA_NOT_FOUND);
    flotilla_close(db);
    fake_stop(&node);
    fake_stop(&leader);
}

/* Answers the hello only when the client has got that of the server `user`, and has sent a request there. */
static void serve_ok_after_other(struct fake *s)
{
    const struct fake *other = s->user;
    while (atomic_load(&other->requests) == 0 && !atomic_load(&s->stop))
        usleep(1000);
    serve_ok(s);
}

TEST(the_nearest_endpoint_is_preferred_by_an_option)
{
    struct fake near = { .scripts = { serve_ok } };
    struct fake far = { .scripts = { serve_ok_after_other }, .user = &near };
    char endpoints[200];
    fake_start(&near);
    fake_start(&far);
    snprintf(endpoints, sizeof endpoints, "%s,%s", far.endpoint, near.endpoint);
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = endpoints,
                                  .timeout_ms = 30000,
                                  .connect_ms = 60000,
                                  .prefer_nearest = true };
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    while (db->conns[0]->state != CLIENT_READY)
        CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&far.requests), 0);
    fake_stop(&near);
    CHECK(get(db, &e) != FLOTILLA_UNAVAILABLE && atomic_load(&far.requests) == 1);
    flotilla_close(db);
    fake_stop(&far);
}

TEST_MAIN()
