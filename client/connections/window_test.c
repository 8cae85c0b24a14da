/* A handle in virtual time, and a server that answers one put a millisecond, in order. */
#include "client_int.h"

#include <errno.h>

#include "base/duration.h"
#include "base/test.h"
#include "fields/adminpb.h"
#include "net/method.h"

enum { INFLIGHT_MAX = 2048, TIMEOUT_MS = 1000 };

struct model {
    struct client_host host;
    struct flotilla *db;
    uint64_t now, ids[INFLIGHT_MAX], arrived[INFLIGHT_MAX];
    uint64_t latency;      /* of each put, at least */
    unsigned room;         /* for waiting puts; further ones get SERVER_IS_BUSY */
    unsigned calls;        /* are sent first, and never answered */
    unsigned stall_ms;     /* before its first answer to a put */
    unsigned inflight_max; /* 0: INFLIGHT_MAX */
    unsigned received, accepted, answered, results[256];
    struct buf out;
};

static struct model *model_of(struct client_host *h)
{
    return container_of(h, struct model, host);
}

static void answer(struct model *m, uint16_t method, uint64_t id, err_t rc)
{
    struct buf body = { 0 };
    CHECK_EQ(net_status_append(&body, rc, "", rc == ERR_SERVER_IS_BUSY ? 20 : 0), ERR_OK);
    if (method == NET_HELLO) {
        pb_append_u64(&body, PB_HELLO_RESPONSE_PROTOCOL, 1);
        pb_append_u64(&body, PB_HELLO_RESPONSE_FRAME_MAX, NET_FRAME_MAX);
        pb_append_u64(&body, PB_HELLO_RESPONSE_INFLIGHT_MAX,
                      m->inflight_max != 0 ? m->inflight_max : INFLIGHT_MAX);
    }
    struct net_frame f = {
        .kind = NET_FRAME_RESPONSE, .method = method, .request_id = id, .body = buf_bytes(&body)
    };
    CHECK_EQ(net_frame_append(&m->out, &f), ERR_OK);
    buf_free(&body);
}

static ssize_t take_frames(struct client_host *h, int socket, const struct iovec *iov, size_t n)
{
    struct model *m = model_of(h);
    size_t total = 0, size;
    (void)socket;
    for (struct net_frame f; n-- > 0; iov++, total += size) {
        CHECK_EQ(
            net_frame_decode(bytes_from(iov->iov_base, iov->iov_len), NET_FRAME_MAX, &f, &size),
            ERR_OK);
        if (f.kind != NET_FRAME_REQUEST || f.method == NET_CALL)
            continue;
        m->received++;
        m->arrived[m->accepted % INFLIGHT_MAX] = m->now;
        if (f.method != NET_RAW_PUT)
            answer(m, f.method, f.request_id, f.method == NET_HELLO ? ERR_OK : ERR_UNIMPLEMENTED);
        else if (m->accepted - m->answered < m->room)
            m->ids[m->accepted++ % INFLIGHT_MAX] = f.request_id;
        else
            answer(m, f.method, f.request_id, ERR_SERVER_IS_BUSY);
    }
    return (ssize_t)total;
}

static ssize_t give_frames(struct client_host *h, int socket, void *to, size_t room)
{
    struct buf *out = &model_of(h)->out;
    size_t n = out->len < room ? out->len : room;
    (void)socket;
    errno = EAGAIN;
    if (n == 0)
        return -1;
    memcpy(to, out->data, n);
    memmove(out->data, out->data + n, out->len -= n);
    return (ssize_t)n;
}

static uint64_t now_of(struct client_host *h)
{
    return model_of(h)->now;
}

static int open_socket(struct client_host *h, const char *endpoint)
{
    (void)h, (void)endpoint;
    return 0;
}

static int no_error(struct client_host *h, int socket)
{
    (void)h, (void)socket;
    return 0;
}

static void close_socket(struct client_host *h, int socket)
{
    (void)h, (void)socket;
}

static void ignore(struct client_host *h, const struct client_op *op, const struct client_reply *r)
{
    (void)h, (void)op, (void)r;
}

static void count_result(void *model, const struct flotilla_result *r)
{
    ((struct model *)model)->results[r->code]++;
}

/* Submits `per_ms` puts in each of `ms` milliseconds, and waits for all results. */
static void offer(struct model *m, unsigned per_ms, unsigned ms, uint32_t timeout_ms)
{
    struct flotilla_options o = {
        .size = sizeof o, .endpoint = "127.0.0.1:1", .timeout_ms = timeout_ms, .lazy = true
    };
    struct flotilla_op put = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = FLOTILLA_TEXT("k") };
    struct flotilla_error e;
    m->now = SECOND;
    m->host =
        (struct client_host){ now_of,      now_of,       open_socket, no_error,       take_frames,
                              give_frames, close_socket, ignore,      /* wait */ NULL };
    CHECK_EQ(client_open_on(&m->host, &o, &m->db, &e), FLOTILLA_OK);
    struct flotilla_op call = { .kind = FLOTILLA_OP_CALL,
                                .ns = 1,
                                .procedure = "wait",
                                .key = put.key,
                                .timeout_ms = 100 * timeout_ms };
    for (unsigned i = 0; i < m->calls; i++)
        CHECK_EQ(flotilla_submit(m->db, &call, count_result, m, &e), FLOTILLA_OK);
    for (unsigned t = 0; t < ms || flotilla_pending(m->db) > m->calls; t++, m->now += MS) {
        for (unsigned i = 0; t < ms && i < per_ms; i++)
            CHECK_EQ(flotilla_submit(m->db, &put, count_result, m, &e), FLOTILLA_OK);
        if (m->answered < m->accepted && t >= m->stall_ms &&
            m->now >= m->arrived[m->answered % INFLIGHT_MAX] + m->latency)
            answer(m, NET_RAW_PUT, m->ids[m->answered++ % INFLIGHT_MAX], ERR_OK);
        flotilla_process(m->db);
    }
    flotilla_close(m->db);
    buf_free(&m->out);
}

TEST(overload_is_refused_in_the_client_and_leaves_no_doubt)
{
    struct model m = { .room = INFLIGHT_MAX };
    offer(&m, 3, 5000, TIMEOUT_MS);
    CHECK_EQ(m.results[FLOTILLA_UNDETERMINED], 0);
    CHECK(m.results[FLOTILLA_OK] >= 5000);
    CHECK_EQ(m.results[FLOTILLA_SERVER_IS_BUSY], 15000 - m.accepted);
}

TEST(an_overload_in_which_all_responses_are_too_late_recovers)
{
    struct model m = { .room = INFLIGHT_MAX, .stall_ms = TIMEOUT_MS };
    offer(&m, 3, 8000, TIMEOUT_MS);
    CHECK(m.results[FLOTILLA_OK] >= 4000);
}

TEST(latency_alone_is_no_overload)
{
    struct model m = { .room = INFLIGHT_MAX, .latency = 300 * MS };
    offer(&m, 1, 5000, TIMEOUT_MS);
    CHECK_EQ(m.results[FLOTILLA_OK], 5000);
}

TEST(retries_do_not_multiply_an_overload)
{
    struct model m = { .room = 100 };
    offer(&m, 3, 5000, TIMEOUT_MS);
    CHECK(m.results[FLOTILLA_OK] >= 4500);
    CHECK(m.received < 15000);
}

TEST(a_burst_that_fits_its_deadline_is_served)
{
    struct model queues = { .room = INFLIGHT_MAX }, refuses = { .room = 100 };
    offer(&queues, 9000, 1, 10 * TIMEOUT_MS);
    CHECK_EQ(queues.results[FLOTILLA_OK], 9000);
    offer(&refuses, 5000, 1, 10 * TIMEOUT_MS);
    CHECK_EQ(refuses.results[FLOTILLA_OK], 5000);
}

TEST(calls_that_wait_take_no_places)
{
    struct model m = { .room = INFLIGHT_MAX, .calls = 1000 };
    offer(&m, 3, 5000, TIMEOUT_MS);
    CHECK(m.results[FLOTILLA_OK] >= 5000);
}

TEST(a_burst_that_needs_most_of_its_timeout_is_served)
{
    struct model m = { .room = INFLIGHT_MAX, .inflight_max = 20 };
    offer(&m, 900, 1, TIMEOUT_MS);
    CHECK_EQ(m.results[FLOTILLA_OK], 900);
}

TEST(a_slow_part_of_a_batch_shrinks_the_window)
{
    struct client_conn c = { .inflight_max = INFLIGHT_MAX, .silent_since = 100 * SECOND };
    struct client_op part = {
        .keys = CLIENT_KEYS_MANY, .ahead = 100, .sent = 96 * SECOND, .deadline = 101 * SECOND
    };
    client_window_adjust(&c, &part, FLOTILLA_OK);
    CHECK(c.window.places < 100);
}

TEST_MAIN()
