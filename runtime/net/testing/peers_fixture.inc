/* Nodes that are connected to each other, for test programs. Each has a server and connections to the others, and
 * records what it receives. The program defines turn(), which runs one turn of the loop, and the_env(), which has the
 * clock for WAIT().
 *
 * A message is a number (u64), followed by bytes that repeat its lowest byte. */
#include <inttypes.h>

#include "base/codec.h"
#include "base/container.h"
#include "sharing/pool.h"
#include "base/prng.h"
#include "base/test.h"
#include "net/method.h"
#include "net/frame.h"
#include "net/peers.h"
#include "net/rpc.h"

/* ECHO, LATER and BIG are methods, handled by echo(), hold_call() and reply_big(). */
enum { ECHO = 0x7001, LATER = 0x7002, BIG = 0x7003, NODES = 17, HELD_MAX = 4096 };

static void turn(void);
static struct env *the_env(void);

/* Waits until `cond` is true. Fails after 100 s, which is enough for slow and busy machines. */
#define WAIT(cond)                                                                                 \
    do {                                                                                           \
        uint64_t until_ = env_now(the_env()) + 100 * UINT64_C(1000000000);                         \
        while (!(cond)) {                                                                          \
            if (env_now(the_env()) > until_)                                                       \
                fail_msg("%s:%d: waited in vain for %s", __FILE__, __LINE__, #cond);               \
            turn();                                                                                \
        }                                                                                          \
    } while (0)

static const uint8_t cluster_ours[16] = { 0xaa, 1, 2, 3 }, cluster_other[16] = { 0xbb, 4 };

struct node {
    struct env *env;
    uint64_t id;
    char address[128];
    struct net_server *server;
    struct net_peers *peers;
    bool has_express, relays; /* for the next serve() and open_peers() */
    /* From each store: how many messages have arrived, the number of the last one, and their bytes. */
    struct {
        uint64_t count, last, bytes, incarnation;
    } got[NODES + 1];
    uint64_t sent[NODES + 1];        /* the number of the last message to each store */
    unsigned unreachable[NODES + 1]; /* calls of `unreachable` for each store */
    unsigned urgent;                 /* messages that have arrived */
    unsigned refusals;               /* calls of `refused` */
    struct net_call *held[HELD_MAX]; /* calls that wait for answer_held() */
    size_t held_count, handled, cancelled;
    uint64_t seen[64]; /* one bit for each request number: set when the request has arrived */
};

/* ---- Receiving ---------------------------------------------------------------------------------------------- */

/* Checks that the messages of each store arrive in order, and none of them twice. */
static err_t on_push(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                     struct bytes body)
{
    struct node *n = user;
    uint64_t number = 0;
    if (method == NET_WAKE) { /* an urgent message */
        n->urgent++;
        return ERR_OK;
    }
    CHECK(store >= 1 && store <= NODES && method == NET_RAFT);
    n->got[store].bytes += body.len;
    CHECK(take_u64(&body, &number));
    CHECK(number > n->got[store].last);
    for (size_t i = 0; i < body.len; i += 997) /* checks only a sample of the bytes */
        CHECK_EQ(body.data[i], (uint8_t)number);
    n->got[store].count++;
    n->got[store].last = number;
    n->got[store].incarnation = incarnation;
    return ERR_OK;
}

static void on_unreachable(void *user, uint64_t store)
{
    struct node *n = user;
    CHECK(store >= 1 && store <= NODES);
    n->unreachable[store]++;
}

static void on_refused(void *user, uint64_t store, err_t rc, struct bytes why)
{
    (void)store, (void)rc, (void)why;
    ((struct node *)user)->refusals++;
}

/* Counts a request. If its body begins with a u64 below 4,096, that is the request's number: records it in the bitmap
 * `seen`, and fails if the same number has arrived before. */
static void count_request(struct node *n, struct net_call *call)
{
    struct bytes body = net_call_request(call)->body;
    uint64_t number;
    n->handled++;
    if (take_u64(&body, &number) && number < 4096) {
        CHECK((n->seen[number / 64] >> number % 64 & 1) == 0);
        n->seen[number / 64] |= 1ull << number % 64;
    }
}

static void echo(void *user, struct net_call *call)
{
    count_request(user, call);
    net_call_reply_bytes(call, net_call_request(call)->body);
}

static void on_cancelled(void *user)
{
    ((struct node *)user)->cancelled++;
}

/* Keeps the request until answer_held() answers it. */
static void hold_call(void *user, struct net_call *call)
{
    struct node *n = user;
    count_request(n, call);
    CHECK(n->held_count < HELD_MAX);
    n->held[n->held_count++] = call;
    net_call_on_cancel(call, on_cancelled, n);
}

/* Answers with as many bytes as the request says (u32). */
static void reply_big(void *user, struct net_call *call)
{
    (void)user;
    size_t size = load_u32(net_call_request(call)->body.data);
    struct buf body = { 0 };
    CHECK(buf_reserve(&body, size) != NULL);
    memset(body.data, 'b', size);
    body.len = size;
    net_call_reply(call, &body);
}

/* ---- Nodes -------------------------------------------------------------------------------------------------- */

static struct net_limits usual_limits(void)
{
    return (struct net_limits){
        .frame_max = NET_FRAME_MAX,
        .connections_max = 1000,
        .inflight_max = 64,
        .inflight_bytes_max = 64u << 20,
        .backlog_max = 1u << 20,
        .hello_ms = 5000,
        .idle_ms = 60000,
        .slow_ms = 3000,
    };
}

/* Opens the server of node `n`. `address` NULL: a free port. The server says that it is store `id` of `cluster`. */
static void serve(struct node *n, struct net_limits limits, const char *address, uint64_t id,
                  const uint8_t cluster[16])
{
    static struct net_handler handlers[NODES + 2][5];
    struct net_handler *h = handlers[n->id];
    h[0] = (struct net_handler){ .method = ECHO, .name = "Echo", .handle = echo, .user = n };
    h[1] = (struct net_handler){
        .method = LATER, .name = "Later", .handle = hold_call, .user = n, .internal = true
    };
    h[2] = (struct net_handler){ .method = BIG, .name = "Big", .handle = reply_big, .user = n };
    h[3] =
        (struct net_handler){ .method = NET_CALL, .name = "Call", .handle = hold_call, .user = n };
    h[4] = (struct net_handler){ .method = NET_WATCH, .name = "Watch", .handle = echo, .user = n };
    struct net_server_config config = {
        .address = address != NULL ? address : "127.0.0.1:0",
        .limits = limits,
        .handlers = h,
        .handler_count = 5,
        .cluster_id = bytes_from(cluster, 16),
        .node_id = id,
        .identity = "flotilla/test",
        .push = on_push,
        .push_user = n,
        .peers = n->relays ? n->peers : NULL,
    };
    struct err e = { 0 };
    CHECK_OK(net_server_open(n->env, NULL, &config, &n->server, &e), e);
    snprintf(n->address, sizeof n->address, "%s", net_server_address(n->server));
}

static void open_peers(struct node *n, struct logger *log, struct net_peers_limits limits)
{
    struct net_peers_config config = {
        .cluster_id = bytes_from(cluster_ours, 16),
        .node_id = n->id,
        .incarnation = 0x1000000000000000u + n->id,
        .identity = "flotilla/test",
        .limits = limits,
        .has_express = n->has_express,
        .uses_relays = &n->relays,
        .unreachable = on_unreachable,
        .refused = on_refused,
        .user = n,
    };
    struct err e = { 0 };
    CHECK_OK(net_peers_open(n->env, log, &config, &n->peers, &e), e);
}

static void node_open(struct node *n, struct env *env, uint64_t id)
{
    *n = (struct node){ .env = env, .id = id };
    serve(n, usual_limits(), /* address */ NULL, id, cluster_ours);
    open_peers(n, /* log */ NULL, (struct net_peers_limits){ 0 });
}

static void answer_held(struct node *n)
{
    for (size_t i = 0; i < n->held_count; i++)
        net_call_reply_bytes(n->held[i], net_call_request(n->held[i])->body);
    n->held_count = 0;
}

static void stop_serving(struct node *n)
{
    answer_held(n);
    net_server_close(n->server);
    n->server = NULL;
}

static void node_close(struct node *n)
{
    net_peers_close(n->peers);
    stop_serving(n);
}

/* Tells node `a` the address of `b`. */
static void add_store(struct node *a, const struct node *b)
{
    net_peers_set_address(a->peers, b->id, b->address);
}

/* Sends the next message to the store: its number, and `len` more bytes. */
__attribute__((unused)) static void send_to(struct node *a, uint64_t store, size_t len)
{
    struct buf body = { 0 };
    uint64_t number = ++a->sent[store];
    CHECK(buf_reserve(&body, 8 + len) != NULL);
    store_u64(body.data, number);
    memset(body.data + 8, (int)number, len);
    body.len = 8 + len;
    net_peers_send(a->peers, store, NET_RAFT, &body);
    CHECK(body.data == NULL && body.len == 0);
}

static struct net_peer_status status_of(const struct node *a, uint64_t store)
{
    struct net_peer_status s;
    CHECK(net_peers_status(a->peers, store, &s));
    return s;
}

__attribute__((unused)) static bool is_ready(const struct node *a, uint64_t store)
{
    return status_of(a, store).state == NET_PEER_READY;
}

/* ---- Calls -------------------------------------------------------------------------------------------------- */

#define NO_DEADLINE UINT64_MAX

/* A call, and its result. */
struct ask {
    struct net_peer_call call;
    bool done;
    err_t rc;
    struct buf body;
};

static void ask_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct ask *a = container_of(call, struct ask, call);
    CHECK(!a->done);
    a->done = true;
    a->rc = rc;
    CHECK(rc == ERR_OK || body.len == 0);
    CHECK_EQ(buf_append(&a->body, body), ERR_OK);
}

/* Sends a request to the store, and stores the result in `a`. `within_ns`: the time until its deadline; NO_DEADLINE:
 * it has none. The caller frees a->body. */
__attribute__((unused)) static void ask(struct ask *a, struct node *n, uint64_t store,
                                        uint16_t method, struct bytes body, uint64_t within_ns)
{
    *a = (struct ask){ 0 };
    a->call.method = method;
    a->call.body = body;
    a->call.deadline = within_ns == NO_DEADLINE ? UINT64_MAX : env_now(n->env) + within_ns;
    a->call.done = ask_done;
    net_peers_call(n->peers, store, &a->call);
    CHECK(!a->done); /* `done` is never called inside net_peers_call() */
}
