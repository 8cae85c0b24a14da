/* The client library against a server whose responses are the input. The first byte has two flags:
 *
 *   1   the server first answers the client's hello correctly
 *   2   the rest of the input is a list of responses, which are sent in valid frames:
 *       request u8 (which one is answered) | length u8 | body
 *       Without this flag, the rest is sent as it is
 *
 * Every operation must end exactly once, with a known code, and the memory of its result must be valid. One listening
 * socket serves all inputs. */
#include "flotilla/client.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/codec.h"
#include "fuzz.h"
#include "net/frame.h"
#include "net/method.h"

enum { OPS = 9, REQUESTS_MAX = 32 };

/* ---- The server ---- */

static char path[100];

static void remove_path(void)
{
    unlink(path);
}

/* Returns the listening socket. The first call creates it. */
static int listener(void)
{
    static int fd = -1;
    if (fd >= 0)
        return fd;
    const char *tmp = getenv("TMPDIR");
    snprintf(path, sizeof path, "%.60s/flotilla-fuzz-%d.sock", tmp != NULL ? tmp : "/tmp",
             (int)getpid());
    struct sockaddr_un address = { .sun_family = AF_UNIX };
    memcpy(address.sun_path, path, sizeof path);
    unlink(path);
    fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    FUZZ_CHECK(fd >= 0 && bind(fd, (struct sockaddr *)&address, sizeof address) == 0 &&
               listen(fd, 8) == 0);
    atexit(remove_path);
    return fd;
}

struct server {
    int fd;
    struct buf in;
    struct {
        uint64_t id;
        uint16_t method;
    } requests[REQUESTS_MAX];
    size_t count; /* requests read, hello included */
};

static void send_all(struct server *s, struct bytes bytes)
{
    while (bytes.len > 0) {
        ssize_t n = send(s->fd, bytes.data, bytes.len, MSG_NOSIGNAL);
        if (n <= 0)
            return; /* the client has closed, or its buffer is full: drop the rest */
        bytes = bytes_from(bytes.data + n, bytes.len - (size_t)n);
    }
}

static void send_response(struct server *s, size_t request, struct bytes body)
{
    struct net_frame f = { .kind = NET_FRAME_RESPONSE,
                           .method = s->requests[request].method,
                           .request_id = s->requests[request].id,
                           .body = body };
    struct buf out = { 0 };
    FUZZ_CHECK(net_frame_append(&out, &f) == ERR_OK);
    send_all(s, buf_bytes(&out));
    buf_free(&out);
}

/* Reads the client's requests. They must be valid frames, whatever the server has sent. */
static void read_requests(struct server *s)
{
    for (;;) {
        uint8_t *to = buf_reserve(&s->in, 65536);
        FUZZ_CHECK(to != NULL);
        ssize_t n = recv(s->fd, to, 65536, MSG_DONTWAIT);
        if (n <= 0)
            break;
        s->in.len += (size_t)n;
    }
    struct net_frame f;
    size_t size;
    struct bytes in = buf_bytes(&s->in);
    err_t rc;
    while ((rc = net_frame_decode(in, NET_FRAME_MAX, &f, &size)) == ERR_OK) {
        if (f.kind == NET_FRAME_REQUEST && s->count < REQUESTS_MAX) {
            s->requests[s->count].id = f.request_id;
            s->requests[s->count++].method = f.method;
        }
        in = bytes_from(in.data + size, in.len - size);
    }
    FUZZ_CHECK(rc == ERR_SHORT);
    size_t used = s->in.len - in.len;
    memmove(s->in.data, s->in.data + used, in.len);
    s->in.len = in.len;
}

/* ---- The client ---- */

static volatile uint8_t sum; /* so that the compiler does not remove the reads */

/* Called when an operation ends: counts it, and reads its whole result, so that the sanitizer detects invalid
 * memory. */
static void check_result(void *user, const struct flotilla_result *r)
{
    unsigned *end_count = user;
    ++*end_count;
    FUZZ_CHECK(r->code == 0 || err_is_wire((unsigned)r->code));
    FUZZ_CHECK(r->message != NULL && (r->code == 0 || strlen(r->message) > 0));
    FUZZ_CHECK(r->value.data != NULL || r->value.len == 0);
    for (size_t i = 0; i < r->value.len; i++)
        sum = (uint8_t)(sum + ((const uint8_t *)r->value.data)[i]);
}

/* Opens a client and submits one operation of each kind. end_counts[i] counts how many times operation i has ended. */
static struct flotilla *submit_all(unsigned end_counts[OPS], struct flotilla_batch *batch)
{
    char endpoint[120];
    struct flotilla *db = NULL;
    struct flotilla_error e;
    snprintf(endpoint, sizeof endpoint, "unix:%s", path);
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = endpoint,
                                        .lazy = true };
    FUZZ_CHECK(flotilla_open(&options, &db, &e) == 0);
    struct flotilla_bytes key = FLOTILLA_TEXT("k"), value = FLOTILLA_TEXT("v");
    FUZZ_CHECK(flotilla_batch_put(batch, /* ns */ 1, key, value) == 0);
    FUZZ_CHECK(flotilla_batch_cas_put(batch, /* ns */ 1, key, /* expected */ 3, value) == 0);
    for (unsigned i = 0; i < OPS; i++) {
        struct flotilla_op op = { .kind = (enum flotilla_op_kind)i,
                                  .ns = 1,
                                  .key = key,
                                  .value = value,
                                  .expected = 3,
                                  .conditional = true,
                                  .want_current = true,
                                  .batch = batch,
                                  .count = 3,
                                  .procedure = "p" };
        FUZZ_CHECK(flotilla_submit(db, &op, check_result, &end_counts[i], &e) == 0);
    }
    return db;
}

/* Reads the results of the batch's two writes, and of two indexes beyond its end. Each must be a known code. */
static void check_batch(const struct flotilla_batch *batch)
{
    uint64_t version;
    for (size_t i = 0; i < 4; i++) {
        int code = flotilla_batch_result(batch, i, &version);
        FUZZ_CHECK(code == 0 || err_is_wire((unsigned)code));
    }
}

/* Sends the responses. `flags` is the first byte of the input, `in` the rest. */
static void send_responses(struct flotilla *db, struct server *s, uint8_t flags, struct bytes in)
{
    /* a HelloResponse: OK, protocol 1, node_id 7, frame_max 1 MiB, inflight_max 64, idle_ms 60000 */
    static const uint8_t hello[] = { 0x0a, 0,    0x10, 1,  0x20, 7,    0x38, 0x80,
                                     0x80, 0x40, 0x40, 64, 0x48, 0xe0, 0xd4, 3 };
    struct bytes body;
    uint8_t which, len;
    read_requests(s);
    /* flag 1: answer the hello, after which the client sends its requests */
    if (flags & 1 && s->count > 0) {
        send_response(s, 0, bytes_from(hello, sizeof hello));
        flotilla_process(db);
        flotilla_process(db);
        read_requests(s);
    }
    if (!(flags & 2)) { /* without flag 2, the input is not put into frames */
        send_all(s, in);
        return;
    }
    while (s->count > 0 && take_u8(&in, &which) && take_u8(&in, &len)) {
        bool whole = take_bytes(&in, len < in.len ? len : in.len, &body);
        FUZZ_CHECK(whole);
        send_response(s, which % s->count, body);
    }
}

/* Submits operations, sends the input as responses, and closes the connection. Each operation must end exactly once. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    unsigned end_counts[OPS] = { 0 };
    int listening = listener();
    struct flotilla_batch *batch = flotilla_batch_new();
    struct flotilla *db = submit_all(end_counts, batch);
    flotilla_process(db); /* connects */
    struct server s = { .fd = accept4(listening, NULL, NULL, SOCK_NONBLOCK) };
    FUZZ_CHECK(s.fd >= 0);
    flotilla_process(db);
    send_responses(db, &s, data[0], bytes_from(data + 1, len - 1));
    for (int i = 0; i < 4; i++) /* the client handles the responses */
        flotilla_process(db);
    shutdown(s.fd, SHUT_RDWR);
    close(s.fd);
    for (int i = 0; i < 2; i++) /* the client notices the closed connection */
        flotilla_process(db);
    flotilla_close(db);
    for (unsigned i = 0; i < OPS; i++)
        FUZZ_CHECK(end_counts[i] == 1);
    check_batch(batch);
    flotilla_batch_free(batch);
    buf_free(&s.in);
    for (int fd; (fd = accept4(listening, NULL, NULL, SOCK_NONBLOCK)) >= 0;)
        close(fd); /* the client has tried to connect again */
    return 0;
}
