/* The client against a single server that closes connections, refuses requests, answers late or
 * damages frames. */
#include "client/call.h"
#include "testing/fake_server.inc"
#include "net/trace.h"
#include "net/zone.h"

#include <sys/wait.h>

#define KEY   FLOTILLA_TEXT("key")
#define VALUE FLOTILLA_TEXT("value")

/* ---- Scripts of the fake server: each serves one connection, which is closed when the script returns ---- */

static void serve_ok(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer(s, &f, OK_RESPONSE);
}

static void receive_one_and_close(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        fake_request(s, &f);
}

/* Receives a request, and acts like a node that is stopping: sends an error frame, which tells the client that its
 * unanswered requests were not done. */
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

static void close_after_hello(struct fake *s)
{
    fake_hello(s);
}

static void close_at_once(struct fake *s)
{
    (void)s; /* the connection is closed when a script returns */
}

static void never_answer(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {}
}

static void answer_busy_twice(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++)
        if (n < 2)
            fake_answer_status(s, &f, ERR_SERVER_IS_BUSY, "full", /* backoff_ms */ 30);
        else
            fake_answer(s, &f, OK_RESPONSE);
}

static void always_busy(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_status(s, &f, ERR_SERVER_IS_BUSY, "full", /* backoff_ms */ 50);
}

static int put(struct flotilla *db, struct flotilla_error *e)
{
    return flotilla_raw_put(db, FLOTILLA_NAMESPACE, KEY, VALUE, e);
}

static int get(struct flotilla *db, struct flotilla_error *e)
{
    struct flotilla_value v;
    int rc = flotilla_get(db, FLOTILLA_NAMESPACE, KEY, &v, e);
    flotilla_value_free(&v);
    return rc;
}

/* ---- Results ---- */

TEST(d51_write_without_an_answer_is_undetermined_and_not_sent_again)
{
    struct fake s = { .scripts = { receive_one_and_close, serve_ok } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "may or may not");
    CHECK_EQ(flotilla_error_class(e.code), FLOTILLA_CLASS_UNDETERMINED);
    CHECK_EQ(atomic_load(&s.requests), 1);
    CHECK_EQ(put(db, &e), FLOTILLA_OK); /* the handle still works */
    CHECK_EQ(atomic_load(&s.requests), 2);
    flotilla_close(db);
    fake_stop(&s);
}

/* Answers all requests, and stores the trace id of the last one in `user`; "": it has none. */
static void record_trace_ids(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        net_trace_print(f.raw, s->user);
        fake_answer(s, &f, OK_RESPONSE);
    }
}

TEST(flotilla_trace_ids_are_sent_while_they_are_set)
{
    static const char parent[] = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    char trace[NET_TRACE_TEXT] = "?";
    struct fake s = { .scripts = { record_trace_ids }, .user = trace };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_STR(trace, "");
    CHECK(flotilla_set_trace(db, parent));
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_STR(trace, "4bf92f3577b34da6a3ce929d0e0e4736");
    CHECK(!flotilla_set_trace(db, "no id"));
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_STR(trace, "");
    flotilla_close(db);
    fake_stop(&s);
}

/* Answers the hello, and stores its zone in `user`. */
static void record_zone(struct fake *s)
{
    struct net_frame f;
    struct pb_field field;
    if (!fake_frame(s, &f))
        return;
    for (struct bytes in = f.body; pb_next(&in, &field);)
        if (field.number == 10)
            net_zone_set(s->user, field.bytes);
    fake_answer_hello(s, &f);
    (void)fake_frame(s, &f); /* until the client closes the connection */
}

TEST(flotilla_names_its_zone_in_the_hello_and_refuses_one_that_is_too_long)
{
    char name[NET_ZONE_MAX + 2] = { 0 };
    struct net_zone received = { 0 };
    struct fake s = { .scripts = { record_zone }, .user = &received };
    struct flotilla *db;
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla_options o = { .size = sizeof o, .endpoint = s.endpoint, .zone = name };
    memset(name, 'z', NET_ZONE_MAX + 1);
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_INVALID_ARGUMENT);
    name[NET_ZONE_MAX] = '\0';
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    flotilla_close(db);
    fake_stop(&s);
    CHECK_BYTES(net_zone_name(&received), BYTES(name));
}

TEST(flotilla_write_that_a_stopping_node_has_not_done_is_sent_again)
{
    struct fake s = { .scripts = { receive_one_and_stop_the_node, serve_ok } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&s.requests), 2);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(flotilla_read_without_an_answer_is_sent_again)
{
    struct fake s = { .scripts = { receive_one_and_close, close_at_once, receive_one_and_close,
                                   serve_ok } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(get(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&s.requests), 3);
    CHECK_EQ(atomic_load(&s.connections), 4);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(flotilla_write_that_was_not_sent_waits_for_a_connection)
{
    struct fake s = { .scripts = { close_after_hello, close_at_once, serve_ok } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    /* the client notices the closed connection before it sends the write */
    while (flotilla_fd(db) >= 0)
        flotilla_wait(db, 20);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&s.requests), 1);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(flotilla_refused_write_is_sent_again_after_a_pause)
{
    struct fake s = { .scripts = { answer_busy_twice } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&s.requests), 3);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(flotilla_busy_is_the_result_when_no_time_is_left)
{
    struct fake s = { .scripts = { always_busy } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 2000);
    CHECK_EQ(put(db, &e), FLOTILLA_SERVER_IS_BUSY);
    CHECK_EQ(e.backoff_ms, 50);
    CHECK_STR(e.message, "full");
    /* The deadline is 2,000 ms, and each pause takes at least 50 ms. So there are at most 40 retries. */
    CHECK(atomic_load(&s.requests) >= 2 && atomic_load(&s.requests) <= 41);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(flotilla_deadline_fails_reads_and_makes_writes_undetermined)
{
    struct fake s = { .scripts = { never_answer } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 1000);
    CHECK_EQ(get(db, &e), FLOTILLA_DEADLINE_EXCEEDED);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "no answer within the deadline");
    /* the server gets a cancel frame for each request, and at least one ping */
    while (atomic_load(&s.cancels) < 2 || atomic_load(&s.pings) < 1)
        flotilla_wait(db, 20);
    CHECK_EQ(atomic_load(&s.requests), 2);
    CHECK_EQ(atomic_load(&s.connections), 1);
    flotilla_close(db);
    fake_stop(&s);
}

static int append(struct flotilla *db, struct flotilla_error *e)
{
    struct flotilla_bytes record = VALUE;
    struct flotilla_appended result;
    return flotilla_assertion_append(db, FLOTILLA_NAMESPACE, &record, 1, &result, e);
}

/* Assertions are sent again until there is an answer, because storing one twice is harmless. If no answer comes, the
 * server may still have stored them, so the result must be UNDETERMINED. */
TEST(flotilla_assertions_without_an_answer_are_undetermined)
{
    struct fake s = { .scripts = { never_answer, receive_one_and_close, always_busy } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 500);
    /* The server does not answer until the deadline. */
    CHECK_EQ(append(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "may still be: submit it again");
    flotilla_close(db);
    db = fake_connect(&s, /* timeout_ms */ 500);
    /* The first attempt gets no answer, and may have been done. The refusals of later attempts do not change that. */
    CHECK_EQ(append(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "(full); submit it again");
    CHECK(atomic_load(&s.requests) > 2);
    /* All attempts are refused, so nothing was stored. */
    CHECK_EQ(append(db, &e), FLOTILLA_SERVER_IS_BUSY);
    flotilla_close(db);
    fake_stop(&s);
}

static void always_undetermined(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        while (fake_request(s, &f))
            fake_answer_status(s, &f, ERR_UNDETERMINED, "cut off", 0);
}

static void store_assertions(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        while (fake_request(s, &f)) /* an OK status, and one result with an OK status */
            fake_answer(s, &f, bytes_from("\x0a\x00\x12\x02\x0a\x00", 6));
}

TEST(flotilla_assertions_in_doubt_go_to_the_next_server)
{
    struct fake cut = { .scripts = { always_undetermined } },
                other = { .scripts = { store_assertions } };
    struct flotilla_error e;
    struct flotilla *db;
    char endpoints[140];
    fake_start(&cut);
    fake_start(&other);
    snprintf(endpoints, sizeof endpoints, "%s,%s", cut.endpoint, other.endpoint);
    struct flotilla_options options = { .size = sizeof options, .endpoint = endpoints };
    CHECK_EQ(flotilla_open(&options, &db, &e), FLOTILLA_OK);
    CHECK_EQ(append(db, &e), FLOTILLA_OK);
    CHECK(atomic_load(&cut.requests) == 1 && atomic_load(&other.requests) == 1);
    flotilla_close(db);
    fake_stop(&cut);
    fake_stop(&other);
}

TEST(flotilla_deadline_of_a_request_that_was_never_sent)
{
    struct fake s = { .scripts = { never_answer }, .inflight_max = 1 };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 1000);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    /* The limit of unanswered requests is reached, so the second put is never sent. */
    CHECK_EQ(put(db, &e), FLOTILLA_DEADLINE_EXCEEDED);
    CHECK_CONTAINS(e.message, "nothing was done");
    CHECK_EQ(atomic_load(&s.requests), 1);
    flotilla_close(db);
    fake_stop(&s);
}

/* ---- All error codes ---- */

/* Answers three times with the error code in `user`, then with OK. */
static void answer_with_code(struct fake *s)
{
    struct net_frame f;
    uint8_t body[] = { 0x0a, 2, 0x08, 0 }; /* a Status; its last byte is the code */
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        body[3] = n < 3 ? (uint8_t) * (unsigned *)s->user : 0;
        fake_answer(s, &f, bytes_from(body, sizeof body));
    }
}

TEST(flotilla_every_error_code_is_returned_and_only_refusals_are_retried)
{
    for (unsigned code = 1; code < 64; code++) {
        struct fake s = { .scripts = { answer_with_code }, .user = &code };
        struct flotilla_error e;
        fake_start(&s);
        enum flotilla_class class = flotilla_error_class((int)code);
        bool retried = class == FLOTILLA_CLASS_RETRY_SAME || class == FLOTILLA_CLASS_RETRY_ROUTE;
        struct flotilla *db = fake_connect(&s, 20000);
        /* Unknown codes leave the write undetermined. So does CONFLICT here: the fake server sends it without the
         * details of the conflict, which is not a valid response. */
        bool known = err_is_wire(code) && code != FLOTILLA_CONFLICT;
        int want = retried ? FLOTILLA_OK : known ? (int)code : FLOTILLA_UNDETERMINED;
        CHECK_EQ(put(db, &e), want);
        CHECK_EQ(e.code, want);
        CHECK_EQ(e.message[0] == '\0', retried);
        CHECK_EQ(atomic_load(&s.requests), retried ? 4 : 1);
        flotilla_close(db);
        fake_stop(&s);
    }
}

/* ---- Malformed responses ---- */

/* Empty; without a status; truncated; with two statuses; a number as status; with half a field at the end. */
static const char *const bad_bodies[] = {
    "", "\x10\x01", "\x0a\x05\x08", "\x0a\x00\x0a\x00", "\x08\x00", "\x0a\x00\xff",
};
enum { BAD_BODIES = 6 };

/* Sends each malformed body twice: for a put and for a get. */
static void send_malformed_responses(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (unsigned n = 0; fake_request(s, &f); n++) {
        unsigned i = n / 2 % BAD_BODIES;
        /* the length of bad_bodies[i]; strlen() would be wrong, because some bodies contain NULs */
        size_t len = i == 0 ? 0 : i == 3 ? 4 : i == 1 || i == 4 ? 2 : 3;
        fake_answer(s, &f, bytes_from(bad_bodies[i], len));
    }
}

TEST(flotilla_malformed_response_is_no_success)
{
    struct fake s = { .scripts = { send_malformed_responses } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    for (int i = 0; i < BAD_BODIES; i++) {
        CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
        CHECK_EQ(get(db, &e), FLOTILLA_INTERNAL);
    }
    CHECK_EQ(atomic_load(&s.requests), 2 * BAD_BODIES);
    flotilla_close(db);
    fake_stop(&s);
}

static void send_damaged_frame(struct fake *s)
{
    struct net_frame f;
    struct buf wire = { 0 };
    if (!fake_hello(s) || !fake_request(s, &f))
        return;
    struct net_frame reply = { .kind = NET_FRAME_RESPONSE,
                               .method = f.method,
                               .request_id = f.request_id,
                               .body = OK_RESPONSE };
    if (net_frame_append(&wire, &reply) != ERR_OK)
        abort();
    wire.data[24] ^= 1; /* the checksum */
    fake_send(s, buf_bytes(&wire));
    buf_free(&wire);
    while (fake_frame(s, &f)) {}
}

TEST(flotilla_damaged_frame_ends_the_connection)
{
    struct fake s = { .scripts = { send_damaged_frame, send_damaged_frame, serve_ok } };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    CHECK_CONTAINS(e.message, "damaged");
    /* A read gets a damaged frame too, but is sent again on a third connection. */
    CHECK_EQ(get(db, &e), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&s.connections), 3);
    flotilla_close(db);
    fake_stop(&s);
}

/* ---- Opening a handle ---- */

static int open_and_fail(const char *endpoint, const char *cluster_id, struct flotilla_error *e)
{
    struct flotilla *db = NULL;
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = endpoint, .cluster_id = cluster_id, .connect_ms = 2000
    };
    int rc = flotilla_open(&o, &db, e);
    CHECK(rc != FLOTILLA_OK && db == NULL);
    return rc;
}

static void answer_with_http(struct fake *s)
{
    struct net_frame f;
    fake_frame(s, &f);
    fake_send(s, BYTES("HTTP/1.1 400 Bad Request\r\n\r\n"));
}

static void refuse_cluster(struct fake *s)
{
    struct net_frame f;
    if (fake_frame(s, &f))
        fake_answer_status(s, &f, ERR_FAILED_PRECONDITION, "you ask for cluster aa, this is bb", 0);
}

static void refuse_too_many_connections(struct fake *s)
{
    struct buf body = { 0 }, wire = { 0 };
    struct net_frame f;
    fake_frame(s, &f);
    if (net_status_append(&body, ERR_RESOURCE_EXHAUSTED, "the limit of 2 connections", 0) != ERR_OK)
        abort();
    /* The body of an error frame is the Status, without the tag and length that it has in a response. */
    f = (struct net_frame){ .kind = NET_FRAME_ERROR,
                            .body = bytes_from(body.data + 2, body.len - 2) };
    if (net_frame_append(&wire, &f) != ERR_OK)
        abort();
    fake_send(s, buf_bytes(&wire));
    buf_free(&body);
    buf_free(&wire);
}

TEST(flotilla_open_error_names_the_cause)
{
    struct fake s = { .scripts = { answer_with_http, refuse_cluster, refuse_too_many_connections,
                                   close_at_once } };
    struct flotilla_error e;
    fake_start(&s);
    /* Each attempt gets the next script of the server. */
    CHECK_EQ(open_and_fail(s.endpoint, NULL, &e), FLOTILLA_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.message, "HTTP/1.1 400 Bad Request");
    CHECK_EQ(open_and_fail(s.endpoint, "00112233445566778899aabbccddeeff", &e),
             FLOTILLA_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.message, "cluster aa");
    CHECK_EQ(open_and_fail(s.endpoint, NULL, &e), FLOTILLA_RESOURCE_EXHAUSTED);
    CHECK_CONTAINS(e.message, "limit of 2");
    CHECK_EQ(open_and_fail(s.endpoint, NULL, &e), FLOTILLA_UNAVAILABLE);
    /* No server listens, or an option is wrong. */
    fake_stop(&s);
    CHECK_EQ(open_and_fail(s.endpoint, NULL, &e), FLOTILLA_UNAVAILABLE);
    CHECK_CONTAINS(e.message, "is the node running there?");
    CHECK_EQ(open_and_fail("unix:/nonexistent/socket", NULL, &e), FLOTILLA_UNAVAILABLE);
    CHECK_EQ(open_and_fail("unix:", NULL, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(open_and_fail("", NULL, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(open_and_fail(s.endpoint, "00", &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(open_and_fail("no.such.host.invalid:1", NULL, &e), FLOTILLA_UNAVAILABLE);
}

/* A caller forgets to set the field `size` of the options, or sets it wrongly. The other options must still apply. */
TEST(flotilla_open_reads_options_without_a_size)
{
    struct flotilla_error e;
    struct flotilla *db = (struct flotilla *)&e;
    struct flotilla_options o = { .endpoint = "unix:/nonexistent/socket" };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_UNAVAILABLE);
    CHECK(db == NULL);
    CHECK_CONTAINS(e.message, "unix:/nonexistent/socket");
    o.size = sizeof &o; /* a typical mistake: the size of a pointer */
    o.lazy = true;
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    flotilla_close(db);
}

TEST(flotilla_open_takes_a_password_only_with_tls)
{
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = "127.0.0.1:1", .lazy = true, .user = "anna", .password = "x"
    };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.message, "ca_file is not set");
    o.password = NULL;
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.message, "password is not set");
    /* a program that was compiled before the options `user` and `password` existed */
    o.size = offsetof(struct flotilla_options, user);
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    flotilla_close(db);
}

TEST(flotilla_open_refuses_servers_before_release_0_7)
{
    static const char *const identities[] = { "flotilla/0.1.0", "flotilla/0.6.0", "flotilla/0.7.0",
                                              "flotilla/0.10.0", "flotilla/1.2.0" };
    for (size_t i = 0; i < sizeof identities / sizeof *identities; i++) {
        struct fake s = { .scripts = { serve_ok }, .identity = identities[i] };
        struct flotilla_error e;
        struct flotilla *db;
        fake_start(&s);
        struct flotilla_options o = { .size = sizeof o, .endpoint = s.endpoint };
        CHECK_EQ(flotilla_open(&o, &db, &e), i < 2 ? FLOTILLA_UPGRADE_REQUIRED : FLOTILLA_OK);
        if (i < 2)
            CHECK_CONTAINS(e.message, "needs release 0.7 or later");
        flotilla_close(db);
        fake_stop(&s);
    }
}

TEST(flotilla_server_returns_the_hello_response)
{
    struct fake s = { .scripts = { serve_ok }, .send_single_bytes = true };
    struct flotilla_server server;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 0);
    CHECK_EQ(flotilla_server(db, &server), FLOTILLA_OK);
    CHECK_STR(server.identity, "flotilla/fake");
    CHECK_STR(server.cluster_id, "aabbccddeeff00112233445566778899");
    CHECK_EQ(server.node_id, 7);
    CHECK_EQ(server.inflight_max, 128);
    flotilla_close(db);
    fake_stop(&s);
}

/* Load balancers drop a connection that was idle for some minutes, often four. TCP keepalive must begin earlier. */
TEST(flotilla_idle_connections_are_probed_by_the_kernel)
{
    struct fake s = { .scripts = { serve_ok } };
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 0);
    int idle_s = 0;
    socklen_t len = sizeof idle_s;
    CHECK_EQ(getsockopt(flotilla_fd(db), IPPROTO_TCP, TCP_KEEPIDLE, &idle_s, &len), 0);
    CHECK(idle_s > 0 && idle_s < 240);
    flotilla_close(db);
    fake_stop(&s);
}

/* The test binds a port and does not listen on it: connections are refused, and no other process can get the port. */
TEST(flotilla_lazy_handle_fails_at_the_first_call)
{
    struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    socklen_t len = sizeof at;
    int bound_socket = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char endpoint[64];
    struct flotilla *db;
    struct flotilla_error e;
    CHECK_EQ(bind(bound_socket, (struct sockaddr *)&at, sizeof at), 0);
    CHECK_EQ(getsockname(bound_socket, (struct sockaddr *)&at, &len), 0);
    snprintf(endpoint, sizeof endpoint, "127.0.0.1:%u", ntohs(at.sin_port));
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = endpoint, .lazy = true, .timeout_ms = 150
    };
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_server(db, &(struct flotilla_server){ 0 }), FLOTILLA_UNAVAILABLE);
    CHECK_EQ(put(db, &e), FLOTILLA_UNAVAILABLE);
    CHECK_CONTAINS(e.message, "nothing was done");
    CHECK_CONTAINS(e.message, "refused");
    flotilla_close(db);
    close(bound_socket);
}

/* ---- Many operations at once ---- */

struct tally {
    unsigned done, ok, undetermined, cancelled, other;
    struct flotilla *db;
    unsigned resubmit;
};

/* Called with the result of an operation: counts it in the tally. The first `resubmit` calls also submit a get. */
static void count_result(void *user, const struct flotilla_result *r)
{
    struct tally *t = user;
    struct flotilla_error e;
    t->done++;
    t->ok += r->code == FLOTILLA_OK;
    t->undetermined += r->code == FLOTILLA_UNDETERMINED;
    t->cancelled += r->code == FLOTILLA_CANCELLED;
    t->other +=
        r->code != FLOTILLA_OK && r->code != FLOTILLA_UNDETERMINED && r->code != FLOTILLA_CANCELLED;
    if (t->resubmit > 0) {
        t->resubmit--;
        struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = KEY };
        CHECK_EQ(flotilla_submit(t->db, &op, count_result, t, &e), FLOTILLA_OK);
        struct flotilla_value v;
        /* blocking calls are not allowed in a callback */
        CHECK_EQ(flotilla_get(t->db, 1, KEY, &v, &e), FLOTILLA_FAILED_PRECONDITION);
    }
}

/* Reads eight requests at a time and answers the last one first. */
static void answer_last_first(struct fake *s)
{
    struct net_frame f[8];
    if (!fake_hello(s))
        return;
    for (size_t n = 0; fake_request(s, &f[n]);)
        if (++n == 8)
            while (n > 0)
                fake_answer(s, &f[--n], OK_RESPONSE);
}

TEST(flotilla_responses_may_arrive_in_any_order)
{
    struct fake s = { .scripts = { answer_last_first }, .inflight_max = 32 };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 20000);
    struct tally t = { .db = db, .resubmit = 500 };
    for (int i = 0; i < 500; i++) {
        struct flotilla_op op = { .kind = i % 2 == 0 ? FLOTILLA_OP_RAW_PUT : FLOTILLA_OP_GET,
                                  .ns = 1,
                                  .key = KEY };
        CHECK_EQ(flotilla_submit(db, &op, count_result, &t, &e), FLOTILLA_OK);
    }
    CHECK_EQ(flotilla_pending(db), 500);
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    CHECK_EQ(t.done, 1000);
    CHECK_EQ(t.ok, 1000);
    CHECK_EQ(atomic_load(&s.connections), 1);
    flotilla_close(db);
    fake_stop(&s);
}

/* Reads three requests, and closes the connection while the client is still sending the others. */
static void close_while_receiving(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int i = 0; i < 3; i++)
        if (!fake_request(s, &f))
            return;
}

TEST(flotilla_partly_sent_request_is_sent_again)
{
    enum { N = 40, SIZE = 1024 * 1024 };
    struct fake s = { .scripts = { close_while_receiving, serve_ok } };
    struct flotilla_error e;
    char *value = calloc(1, SIZE);
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 20000);
    struct tally t = { 0 };
    for (int i = 0; i < N; i++) {
        struct flotilla_op op = {
            .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = KEY, .value = flotilla_bytes(value, SIZE)
        };
        CHECK_EQ(flotilla_submit(db, &op, count_result, &t, &e), FLOTILLA_OK);
    }
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    CHECK_EQ(t.ok + t.undetermined, N);
    CHECK(t.undetermined >= 3);
    /* 40 MB do not fit into two socket buffers, so some requests are not sent completely, and are
     * sent again */
    CHECK(t.ok >= 1);
    CHECK_EQ(atomic_load(&s.requests), 3 + t.ok); /* undetermined writes were not sent again */
    flotilla_close(db);
    free(value);
    fake_stop(&s);
}

TEST(flotilla_close_ends_running_operations)
{
    struct fake s = { .scripts = { never_answer }, .inflight_max = 4 };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 20000);
    struct tally t = { 0 };
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = KEY };
    for (int i = 0; i < 10; i++)
        CHECK_EQ(flotilla_submit(db, &op, count_result, &t, &e), FLOTILLA_OK);
    while (atomic_load(&s.requests) < 4)
        flotilla_wait(db, 20);
    flotilla_close(db);
    CHECK_EQ(t.undetermined, 4); /* the writes that were sent: inflight_max */
    CHECK_EQ(t.cancelled, 6);
    fake_stop(&s);
}

TEST(flotilla_limits_are_checked_before_sending)
{
    struct fake s = { .scripts = { serve_ok } };
    struct flotilla_error e;
    char *large = calloc(1, 1024 * 1024 + 1);
    fake_start(&s);
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = s.endpoint,
                                  .queue_bytes_max = 5000 };
    struct flotilla *db;
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_raw_put(db, 1, FLOTILLA_NONE, VALUE, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(flotilla_raw_put(db, 1, flotilla_bytes(large, 4096), VALUE, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_raw_put(db, 1, flotilla_bytes(large, 4097), VALUE, &e), FLOTILLA_TOO_LARGE);
    CHECK_EQ(flotilla_raw_put(db, 1, KEY, flotilla_bytes(large, 1024 * 1024 + 1), &e),
             FLOTILLA_TOO_LARGE);
    CHECK_EQ(flotilla_raw_put(db, 1, KEY, flotilla_bytes(large, 6000), &e),
             FLOTILLA_RESOURCE_EXHAUSTED);
    CHECK_CONTAINS(e.message, "queue_bytes_max");
    CHECK_EQ(flotilla_get_tso(db, 0, &(uint64_t){ 0 }, &e), FLOTILLA_INVALID_ARGUMENT);
    /* an empty end key is refused; a scan without an end has NULL there */
    struct flotilla_range range = { .end = flotilla_bytes("", 0) };
    struct flotilla_scan *scan;
    CHECK_EQ(flotilla_scan(db, 1, &range, &scan, &e), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(put(db, NULL), FLOTILLA_OK); /* the `error` argument may be NULL */
    flotilla_close(db);
    free(large);
    fake_stop(&s);
}

TEST(flotilla_read_only_admin_command_is_never_undetermined)
{
    struct fake s = { .scripts = { receive_one_and_close, receive_one_and_close } };
    struct flotilla_error e;
    char *json;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, /* timeout_ms */ 0);
    /* Both commands lose their connection before the response. Only the second one changes something. */
    CHECK_EQ(flotilla_admin(db, "region.list", NULL, &json, &e), FLOTILLA_UNAVAILABLE);
    CHECK_EQ(e.code, FLOTILLA_UNAVAILABLE);
    CHECK_EQ(flotilla_admin(db, "region.split", NULL, &json, &e), FLOTILLA_UNDETERMINED);
    flotilla_close(db);
    fake_stop(&s);
}

/* ---- fork() ---- */

static void store_result_code(void *user, const struct flotilla_result *r)
{
    *(int *)user = r->code;
}

TEST(flotilla_child_of_fork_makes_its_own_connection)
{
    struct fake s = { .scripts = { serve_ok } };
    struct flotilla_error e;
    int code = -1, status;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = KEY, .value = VALUE };
    CHECK_EQ(put(db, &e), FLOTILLA_OK);
    /* This put is still pending at the fork(). `code` is -1 until it has a result. */
    CHECK_EQ(flotilla_submit(db, &op, store_result_code, &code, &e), FLOTILLA_OK);
    struct pollfd p = { .fd = flotilla_loop_fd(db), .events = POLLIN };
    pid_t child = fork();
    if (child == 0) {
        /* The first call in the child ends its copy of the pending put. */
        bool good = put(db, &e) == FLOTILLA_OK && code == FLOTILLA_UNDETERMINED;
        /* the descriptor for event loops still has the same number, and works */
        good = good && flotilla_submit(db, &op, store_result_code, &code, &e) == FLOTILLA_OK;
        flotilla_process(db); /* sends it */
        good = good && poll(&p, 1, 5000) == 1 && p.revents == POLLIN;
        flotilla_close(db);
        _exit(good ? 0 : 1);
    }
    /* The parent gets the real result. */
    while (code == -1)
        flotilla_wait(db, -1);
    CHECK_EQ(code, FLOTILLA_OK);
    /* The server serves one connection at a time. So the child gets its responses only after this close. */
    flotilla_close(db);
    CHECK_EQ(waitpid(child, &status, 0), child);
    CHECK_EQ(status, 0);
    CHECK_EQ(atomic_load(&s.connections), 2);
    /* Each process has sent two requests. The child has not sent the pending put of its parent. */
    CHECK_EQ(atomic_load(&s.requests), 4);
    fake_stop(&s);
}

/* The client closes a lost connection while a child process has a copy of its socket. In this case close() does not
 * remove the socket from the epoll, so the client must remove it. Otherwise the event loop would be woken forever. */
TEST(flotilla_lost_connection_is_not_reported_again_while_a_child_has_it)
{
    struct fake s = { .scripts = { receive_one_and_close, serve_ok } };
    struct flotilla_error e;
    int child_waits[2];
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    struct pollfd p = { .fd = flotilla_loop_fd(db), .events = POLLIN };
    CHECK_EQ(pipe(child_waits), 0);
    pid_t child = fork();
    if (child == 0) { /* keeps its copy of the client's socket until the test ends */
        close(s.fd);  /* the server's end */
        close(child_waits[1]);
        _exit((int)read(child_waits[0], &e, 1));
    }
    CHECK_EQ(put(db, &e), FLOTILLA_UNDETERMINED);
    flotilla_process(db);
    CHECK_EQ(poll(&p, 1, 0), 0);
    close(child_waits[0]);
    close(child_waits[1]);
    CHECK_EQ(waitpid(child, NULL, 0), child);
    flotilla_close(db);
    fake_stop(&s);
}

static void note_code(void *user, int code, const char *message, struct flotilla_bytes body)
{
    (void)message, (void)body;
    *(int *)user = code;
}

TEST(restored_rows_whose_response_is_lost_are_in_doubt)
{
    struct fake s = { .scripts = { receive_one_and_close } };
    int code = -1;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 10000);
    CHECK_EQ(flotilla_request(db, NET_RESTORE_ROWS, FLOTILLA_NONE, 0, note_code, &code, NULL),
             FLOTILLA_OK);
    while (code == -1)
        flotilla_wait(db, -1);
    CHECK_EQ(code, FLOTILLA_UNDETERMINED);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
