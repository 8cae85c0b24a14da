/* The increment of one key in Tarantool and in Redis, for callgen. Each connection has many calls in flight.
 *
 *   tarantool        calls the function `increment` of tarantoolnode.lua, which waits for a replica
 *   redis            runs a script. A call ends when a WAIT after it has found a replica. WAIT blocks its connection,
 *                    so the calls that are sent together share one
 *   tarantool-async, redis-async    do not wait for a replica
 *
 * Both answer a call with the new counter. */
#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "callgen.h"

enum { ROOM = 128 * CALLGEN_CALLERS_MAX, GREETING_SIZE = 128, SHA_SIZE = 40 };

static const char script[] = "local n = tonumber(redis.call('GET', KEYS[1]) or 0) + 1 "
                             "redis.call('SET', KEYS[1], n) return n";

struct connection {
    int fd;
    size_t in_len, out_len;
    char in[ROOM + 1], out[ROOM];
    /* Redis answers in order. A ring of the callers, and of WAITs as UINT32_MAX; three places in it follow. */
    uint32_t order[2 * CALLGEN_CALLERS_MAX];
    size_t acknowledged, answered, sent;
};

struct peers {
    struct callgen *g;
    bool is_redis, is_sync;
    char request[128]; /* of every call */
    size_t request_len;
    uint64_t lowest, highest, sum; /* of the answers */
    unsigned count;
    struct connection all[];
};

static void send_all(struct connection *c)
{
    if (c->out_len > 0 && send(c->fd, c->out, c->out_len, MSG_NOSIGNAL) != (ssize_t)c->out_len)
        callgen_fail("could not send: %s", strerror(errno));
    c->out_len = 0;
}

static void receive(struct connection *c, size_t len, int flags)
{
    ssize_t got = recv(c->fd, c->in + c->in_len, len, flags);
    if (got <= 0)
        callgen_fail("the server has closed the connection");
    c->in_len += (size_t)got;
    c->in[c->in_len] = '\0';
}

static void append(struct connection *c, const char *data, size_t len)
{
    memcpy(c->out + c->out_len, data, len);
    c->out_len += len;
}

static void count_answer(struct peers *p, uint64_t counter)
{
    p->lowest = counter < p->lowest ? counter : p->lowest;
    p->highest = counter > p->highest ? counter : p->highest;
    p->sum += counter;
}

/* ---- Tarantool: frames of MessagePack ---- */

enum { CALLER_AT = 7 }; /* in a request: its "sync", two bytes */

static void prepare_tarantool(struct peers *p)
{
    /* the length; { type = CALL, sync = 0 }; { function_name = "increment", tuple = { is_sync } } */
    static const char request[] = "\xcc\x16"
                                  "\x82\x00\x0a\x01\xcd\x00\x00"
                                  "\x82\x22\xa9increment\x21\x91\xc2";
    p->request_len = sizeof request - 1;
    memcpy(p->request, request, p->request_len);
    p->request[p->request_len - 1] = p->is_sync ? '\xc3' : '\xc2';
    for (unsigned i = 0; i < p->count; i++) {
        receive(&p->all[i], GREETING_SIZE, MSG_WAITALL);
        p->all[i].in_len = 0;
    }
}

static uint64_t big_endian(const char *at, size_t size)
{
    uint64_t n = 0;
    for (size_t i = 0; i < size; i++)
        n = n << 8 | (uint8_t)at[i];
    return n;
}

/* Returns the size of the response at `at`; 0: it is not complete. The server gives its fields fixed sizes, up to the
 * first result. */
static size_t read_tarantool(struct peers *p, const char *at, size_t len)
{
    enum { LENGTH_SIZE = 5, CODE_AT = 8, SYNC_AT = 14, RESULT_AT = 35 };
    if (len < LENGTH_SIZE || len < LENGTH_SIZE + big_endian(at + 1, 4))
        return 0;
    size_t size = LENGTH_SIZE + big_endian(at + 1, 4);
    if (size <= RESULT_AT || big_endian(at + CODE_AT, 4) != 0)
        callgen_fail("Tarantool has answered with an error: %.100s", at + RESULT_AT);
    size_t digits = size - RESULT_AT - 1;
    count_answer(p, digits == 0 ? (uint8_t)at[RESULT_AT] : big_endian(at + RESULT_AT + 1, digits));
    callgen_done(p->g, (unsigned)big_endian(at + SYNC_AT, 8));
    return size;
}

/* ---- Redis: lines ---- */

#define IN_ORDER(c, i) (c)->order[(i) % (sizeof(c)->order / sizeof *(c)->order)]

static void prepare_redis(struct peers *p)
{
    struct connection *c = &p->all[0];
    c->out_len = (size_t)snprintf(c->out, ROOM, "SCRIPT LOAD \"%s\"\r\n", script);
    send_all(c);
    receive(c, strlen("$40\r\n\r\n") + SHA_SIZE, MSG_WAITALL);
    c->in_len = 0;
    p->request_len =
        (size_t)snprintf(p->request, sizeof p->request,
                         "*4\r\n$7\r\nEVALSHA\r\n$40\r\n%.40s\r\n$1\r\n1\r\n$7\r\ncounter\r\n",
                         c->in + strlen("$40\r\n"));
}

/* Returns the size of the response at `at`; 0: it is not complete. */
static size_t read_redis(struct peers *p, struct connection *c, const char *at, size_t len)
{
    const char *end = memchr(at, '\n', len);
    if (end == NULL)
        return 0;
    uint64_t number = strtoull(at + 1, NULL, 10);
    if (*at != ':' || number == 0)
        callgen_fail("Redis has answered %.*s", (int)(end - at), at);
    bool is_wait = IN_ORDER(c, c->answered++) == UINT32_MAX;
    if (!is_wait)
        count_answer(p, number);
    while ((is_wait || !p->is_sync) && c->acknowledged < c->answered) {
        uint32_t caller = IN_ORDER(c, c->acknowledged++);
        if (caller != UINT32_MAX)
            callgen_done(p->g, caller);
    }
    return (size_t)(end + 1 - at);
}

/* ---- Both ---- */

static int connect_to(const char *endpoint)
{
    struct sockaddr_in address = { .sin_family = AF_INET };
    const char *colon = strchr(endpoint, ':');
    char host[INET_ADDRSTRLEN];
    snprintf(host, sizeof host, "%.*s", colon != NULL ? (int)(colon - endpoint) : 0, endpoint);
    if (colon == NULL || inet_pton(AF_INET, host, &address.sin_addr) != 1)
        callgen_fail("the endpoint is not IP:PORT: %s", endpoint);
    address.sin_port = htons((uint16_t)strtoul(colon + 1, NULL, 10));
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int)) != 0)
        callgen_fail("could not connect to %s: %s", endpoint, strerror(errno));
    return fd;
}

static void *open_peers(struct callgen *g, const struct callgen_options *o)
{
    struct peers *p = calloc(1, sizeof *p + o->connections * sizeof *p->all);
    if (p == NULL)
        callgen_fail("out of memory");
    *p = (struct peers){ .g = g,
                         .is_redis = strstr(o->load, "redis") != NULL,
                         .is_sync = strstr(o->load, "-async") == NULL,
                         .lowest = UINT64_MAX,
                         .count = o->connections };
    for (unsigned i = 0; i < p->count; i++)
        p->all[i].fd = connect_to(o->endpoint);
    if (p->is_redis)
        prepare_redis(p);
    else
        prepare_tarantool(p);
    return p;
}

static void start(void *self, unsigned caller)
{
    struct peers *p = self;
    struct connection *c = &p->all[caller % p->count];
    if (p->is_redis) {
        IN_ORDER(c, c->sent++) = caller;
    } else {
        p->request[CALLER_AT] = (char)(caller >> 8);
        p->request[CALLER_AT + 1] = (char)caller;
    }
    append(c, p->request, p->request_len);
}

static int process(void *self, unsigned connection, struct pollfd *polled)
{
    static const char wait[] = "*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$5\r\n30000\r\n";
    struct peers *p = self;
    struct connection *c = &p->all[connection];
    size_t used = 0;
    if (polled->revents != 0)
        receive(c, ROOM - c->in_len, 0);
    for (size_t size = 1; size > 0; used += size)
        size = p->is_redis ? read_redis(p, c, c->in + used, c->in_len - used)
                           : read_tarantool(p, c->in + used, c->in_len - used);
    c->in_len -= used;
    memmove(c->in, c->in + used, c->in_len);
    if (p->is_redis && p->is_sync && c->out_len > 0) {
        IN_ORDER(c, c->sent++) = UINT32_MAX;
        append(c, wait, sizeof wait - 1);
    }
    send_all(c);
    *polled = (struct pollfd){ .fd = c->fd, .events = POLLIN };
    return -1;
}

static void close_peers(void *self, uint64_t calls)
{
    struct peers *p = self;
    if (p->highest - p->lowest + 1 != calls || 2 * p->sum != (p->lowest + p->highest) * calls)
        callgen_fail("%" PRIu64 " calls have counted from %" PRIu64 " to %" PRIu64, calls,
                     p->lowest, p->highest);
    for (unsigned i = 0; i < p->count; i++)
        close(p->all[i].fd);
    free(p);
}

const struct callgen_system callgen_peers = { open_peers, start, process, close_peers };
