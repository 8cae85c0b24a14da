/* A scripted server on loopback, which runs in a thread of its own. Each new connection is served
 * by the next function of a list, so a test controls what happens to every request. Only test
 * programs include this file. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/test.h"
#include "flotilla/client.h"
#include "net/frame.h"
#include "net/method.h"
#include "base/pb.h"
#include "net/status.h"

enum { SCRIPTS_MAX = 8 };

/* The body of a response that has only a Status with the code OK. */
#define OK_RESPONSE bytes_from("\x0a\x00", 2)

struct fake;
typedef void fake_script(struct fake *s);

struct fake {
    int listener, fd;
    pthread_t thread;
    /* one for each connection; the last one serves all further connections */
    fake_script *scripts[SCRIPTS_MAX];
    size_t script_count;
    char endpoint[64];
    struct buf in;
    struct buf frame; /* the last frame that was read */
    atomic_uint connections, requests, cancels, pings;
    atomic_bool stop;
    bool send_single_bytes; /* sends every response byte by byte */
    /* True: fake_request() passes GetRegion requests to the script. False: it refuses them with UNIMPLEMENTED, and does
     * not count them in `requests`. */
    bool knows_regions;
    bool in_other_cluster; /* the hello response has another cluster id than usual */
    uint32_t inflight_max; /* in the hello response; 0: 128 */
    uint64_t clock;        /* clock in the hello response; 0: none */
    const char *identity;  /* in the hello response; NULL: "flotilla/fake" */
    void *user;            /* for the scripts */
};

/* ---- Reading and sending frames ---- */

/* Waits for input; false when the test is over. */
static bool fake_wait_readable(struct fake *s, int fd)
{
    struct pollfd p = { .fd = fd, .events = POLLIN };
    while (!atomic_load(&s->stop))
        if (poll(&p, 1, 20) > 0)
            return true;
    return false;
}

/* Reads the next frame of any kind, which is valid until the next call. False: the connection or the test has ended. */
static bool fake_frame(struct fake *s, struct net_frame *f)
{
    size_t size;
    err_t rc;
    while ((rc = net_frame_decode(buf_bytes(&s->in), NET_FRAME_MAX, f, &size)) == ERR_SHORT) {
        uint8_t *to = buf_reserve(&s->in, 65536);
        if (to == NULL || !fake_wait_readable(s, s->fd))
            return false;
        ssize_t n = recv(s->fd, to, 65536, 0);
        if (n <= 0)
            return false;
        s->in.len += (size_t)n;
    }
    if (rc != ERR_OK)
        abort(); /* the client sends no damaged frames */
    buf_clear(&s->frame);
    if (buf_append(&s->frame, bytes_from(s->in.data, size)) != ERR_OK)
        abort();
    memmove(s->in.data, s->in.data + size, s->in.len - size);
    s->in.len -= size;
    return net_frame_decode(buf_bytes(&s->frame), NET_FRAME_MAX, f, &size) == ERR_OK;
}

static void fake_send(struct fake *s, struct bytes b)
{
    while (b.len > 0) {
        ssize_t n = send(s->fd, b.data, s->send_single_bytes ? 1 : b.len, MSG_NOSIGNAL);
        if (n <= 0)
            return;
        b.data += n;
        b.len -= (size_t)n;
    }
}

static void fake_answer(struct fake *s, const struct net_frame *request, struct bytes body)
{
    struct net_frame f = { .kind = NET_FRAME_RESPONSE,
                           .method = request->method,
                           .request_id = request->request_id,
                           .body = body };
    struct buf wire = { 0 };
    if (net_frame_append(&wire, &f) != ERR_OK)
        abort();
    fake_send(s, buf_bytes(&wire));
    buf_free(&wire);
}

__attribute__((unused)) static void fake_answer_status(struct fake *s,
                                                       const struct net_frame *request, err_t code,
                                                       const char *message, uint32_t backoff_ms)
{
    struct buf body = { 0 };
    if (net_status_append(&body, code, message, backoff_ms) != ERR_OK)
        abort();
    fake_answer(s, request, buf_bytes(&body));
    buf_free(&body);
}

/* Answers NOT_LEADER with the leader's `address`. NULL: the leader is not known. */
__attribute__((unused)) static void fake_answer_not_leader(struct fake *s,
                                                           const struct net_frame *request,
                                                           const char *address)
{
    uint8_t body[256], *at = body;
    /* The body is a Status (field 1) that holds a code and, if there is an address, a NotLeader (field 6). In the
     * sizes, `2 +` stands for a small integer field: the region id in the NotLeader, the code in the Status. */
    size_t detail_size = address != NULL ? 2 + pb_bytes_size(3, strlen(address)) : 0;
    pb_put_head(&at, 1, 2 + (address != NULL ? pb_head_size(6, detail_size) + detail_size : 0));
    pb_put_u64(&at, 1, ERR_NOT_LEADER);
    if (address != NULL) {
        pb_put_head(&at, 6, detail_size);
        pb_put_u64(&at, /* region_id */ 1, 9);
        pb_put_bytes(&at, 3, BYTES(address));
    }
    fake_answer(s, request, bytes_from(body, (size_t)(at - body)));
}

static void fake_answer_hello(struct fake *s, const struct net_frame *f)
{
    uint8_t body[128] = { 0x0a, 0 }, *at = body + 2; /* begins with the Status OK */
    pb_put_u64(&at, /* protocol */ 2, 1);
    pb_put_bytes(
        &at, /* cluster_id */ 3,
        bytes_from("\xaa\xbb\xcc\xdd\xee\xff\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99", 16));
    at[-1] ^= s->in_other_cluster;
    pb_put_u64(&at, /* node_id */ 4, 7);
    pb_put_bytes(&at, /* identity */ 5, BYTES(s->identity != NULL ? s->identity : "flotilla/fake"));
    pb_put_u64(&at, /* features */ 6, NET_FEATURE_TRACES);
    pb_put_u64(&at, /* frame_max */ 7, NET_FRAME_MAX);
    pb_put_u64(&at, 8, s->inflight_max != 0 ? s->inflight_max : 128);
    if (s->clock != 0)
        pb_put_fixed64(&at, 10, s->clock);
    fake_answer(s, f, bytes_from(body, (size_t)(at - body)));
}

/* Reads the client's hello and answers it. False: it has not arrived. */
__attribute__((unused)) static bool fake_hello(struct fake *s)
{
    struct net_frame f;
    if (!fake_frame(s, &f) || f.method != NET_HELLO)
        return false;
    fake_answer_hello(s, &f);
    return true;
}

/* Reads the next request; false when the connection has ended. Cancels are counted and skipped;
 * pings are counted and answered. */
__attribute__((unused)) static bool fake_request(struct fake *s, struct net_frame *f)
{
    while (fake_frame(s, f)) {
        if (f->kind == NET_FRAME_REQUEST && f->method == NET_GET_REGION && !s->knows_regions) {
            fake_answer_status(s, f, ERR_UNIMPLEMENTED, "no such method", 0);
            continue;
        }
        if (f->kind == NET_FRAME_REQUEST) {
            atomic_fetch_add(&s->requests, 1);
            return true;
        }
        if (f->kind == NET_FRAME_CANCEL)
            atomic_fetch_add(&s->cancels, 1);
        if (f->kind == NET_FRAME_PING) {
            atomic_fetch_add(&s->pings, 1);
            uint8_t pong[NET_FRAME_HEADER]; /* a ping frame with method 1 is the reply to a ping */
            net_frame_encode(&(struct net_frame){ .kind = NET_FRAME_PING, .method = 1 }, pong);
            fake_send(s, bytes_from(pong, sizeof pong));
        }
    }
    return false;
}

/* ---- The thread ---- */

/* Accepts one connection after the other, and runs its script. The connection is closed when the script returns. */
static void *fake_run(void *user)
{
    struct fake *s = user;
    for (size_t n = 0; fake_wait_readable(s, s->listener); n++) {
        s->fd = accept(s->listener, NULL, NULL);
        if (s->fd < 0)
            continue;
        int one = 1;
        setsockopt(s->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
        atomic_fetch_add(&s->connections, 1);
        buf_clear(&s->in);
        s->scripts[n < s->script_count ? n : s->script_count - 1](s);
        close(s->fd);
    }
    return NULL;
}

/* Starts the server on a free port, and sets s->endpoint. */
static void fake_start(struct fake *s)
{
    struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    socklen_t len = sizeof at;
    while (s->script_count < SCRIPTS_MAX && s->scripts[s->script_count] != NULL)
        s->script_count++;
    s->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(s->listener >= 0);
    CHECK_EQ(bind(s->listener, (struct sockaddr *)&at, sizeof at), 0);
    CHECK_EQ(listen(s->listener, 64), 0);
    CHECK_EQ(getsockname(s->listener, (struct sockaddr *)&at, &len), 0);
    snprintf(s->endpoint, sizeof s->endpoint, "127.0.0.1:%u", ntohs(at.sin_port));
    CHECK_EQ(pthread_create(&s->thread, NULL, fake_run, s), 0);
}

static void fake_stop(struct fake *s)
{
    atomic_store(&s->stop, true);
    pthread_join(s->thread, NULL);
    close(s->listener);
    buf_free(&s->in);
    buf_free(&s->frame);
}

/* Opens a handle for this server. `timeout_ms`: the deadline of its calls; 0: the default. */
__attribute__((unused)) static struct flotilla *fake_connect(const struct fake *s,
                                                             uint32_t timeout_ms)
{
    struct flotilla *db;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = s->endpoint,
                                  .timeout_ms = timeout_ms };
    if (flotilla_open(&o, &db, &e) != FLOTILLA_OK)
        fail_msg("open: %s", e.message);
    return db;
}
