/* A test fixture: the key-value handlers with a fake store. It defines net_peers_* and the clock itself, so
 * that the tests need no connection. */
#pragma once
#include "kv/kv.h"

#include "base/container.h"
#include "env/env_ops.h"
#include "kv/forward.h"
#include "base/test.h"
#include "proto/kvrpc.pb-c.h"
#include "kv/kv_int.h"

/* ---- A call without a connection ---------------------------------------------------------- */

enum {
    CALL_DEADLINE = 12345, /* of every call */
    WRITE_HLC = 77,        /* the stamp of every write */
    READ_HLC = 60,         /* the stamp of a read is this plus the length of its key */
};

struct fake_call {
    struct net_request request;
    struct net_caller caller;
    struct buf body, reply;
    unsigned replies;
    uint64_t store;
    size_t room; /* space for its response; 0: unlimited */
};

static void fake_reply(const struct node_call *c, struct buf *body)
{
    struct fake_call *call = (struct fake_call *)c->net;
    call->replies++;
    CHECK_EQ(buf_append(&call->reply, buf_bytes(body)), ERR_OK);
}

bool net_peers_cancel(struct net_peer_call *call)
{
    (void)call;
    return true; /* the request was sent already */
}

bool net_peers_status(const struct net_peers *p, uint64_t store, struct net_peer_status *ret)
{
    (void)p, (void)store;
    *ret = (struct net_peer_status){ .state = NET_PEER_READY, .is_reachable = true };
    return true;
}

bool net_call_hold(struct net_call *call, size_t bytes)
{
    (void)call, (void)bytes;
    return true;
}

void net_call_park(struct net_call *call)
{
    (void)call;
}

static uint64_t still_clock(struct env *env)
{
    (void)env;
    return 1;
}

static const struct env_ops clock_ops = { .now = still_clock, .wall = still_clock };
static struct env fake_env = { .ops = &clock_ops };

/* ---- A fake store ------------------------------------------------------------------------- */

struct fake {
    struct node_calls calls;
    struct kv *kv;
    struct fake_call call;
    /* what the fake store returns */
    err_t rc;
    uint32_t backoff_ms;
    const char *error, *value;
    struct storage_result results[8];
    uint64_t version;
    bool more;
    /* what the fake store received */
    unsigned writes, gets, scans;
    struct command commands[8];
    struct bytes bodies[8];
    uint32_t count;
    uint64_t deadline;
    struct region_context context;
    struct storage_scan scan;
    char key[64];
    /* the store to which the last request was forwarded, and that request */
    uint64_t forwarded_to;
    struct net_peer_call *forwarded;
    struct node_forwards *forwards;
};

static void fake_write(void *self, struct region_write *w)
{
    struct fake *f = self;
    f->writes++;
    f->count = w->count;
    f->deadline = w->deadline;
    CHECK_EQ(w->write_class, region_class_of(w->commands, w->count));
    for (uint32_t i = 0; i < w->count && i < 8; i++) {
        f->commands[i] = w->commands[i];
        f->bodies[i] = w->bodies[i];
    }
    snprintf(f->key, sizeof f->key, "%.*s", (int)w->commands[0].key.len,
             (const char *)w->commands[0].key.data);
    w->rc = f->rc;
    w->hlc = WRITE_HLC;
    w->backoff_ms = f->backoff_ms;
    snprintf(w->error.msg, sizeof w->error.msg, "%s", f->error != NULL ? f->error : "");
    w->done(w);
}

static const struct storage_result *fake_result(void *self, const struct region_write *w,
                                                uint32_t i)
{
    (void)w;
    return &((struct fake *)self)->results[i];
}

static void fake_get(void *self, struct region_read *q)
{
    struct fake *f = self;
    f->gets++;
    f->context = q->context;
    f->deadline = q->deadline;
    snprintf(f->key, sizeof f->key, "%.*s", (int)q->key.len, (const char *)q->key.data);
    q->rc = f->rc;
    q->version = f->version;
    q->backoff_ms = f->backoff_ms;
    snprintf(q->error.msg, sizeof q->error.msg, "%s", f->error != NULL ? f->error : "");
    if (f->rc == ERR_OK)
        CHECK_EQ(buf_append(q->value, BYTES(f->value)), ERR_OK);
    q->done(q);
}

/* Returns the rows "a" and "b"; with `more`, the next key is "c". */
static void fake_scan(void *self, struct region_scan *s)
{
    struct fake *f = self;
    f->scans++;
    f->scan = s->args;
    s->rc = f->rc;
    if (f->rc == ERR_OK) {
        CHECK_EQ(s->row(s->user, BYTES("a"), f->version, BYTES("1")), ERR_OK);
        CHECK_EQ(s->row(s->user, BYTES("b"), f->version, BYTES("")), ERR_OK);
    }
    s->more = f->more;
    if (f->more)
        CHECK_EQ(buf_append(&s->next, BYTES("c")), ERR_OK);
    s->done(s);
}

static uint64_t fake_read_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    (void)self, (void)region, (void)ns;
    return READ_HLC + key.len;
}

/* Namespaces 1 and 5 exist. This store does not know yet whether 9 exists. */
static err_t fake_check_namespace(void *self, uint32_t id)
{
    (void)self;
    return id == 1 || id == 5 ? ERR_OK : id == 9 ? ERR_SERVER_IS_BUSY : ERR_NOT_FOUND;
}

/* Keys below "m" are in region 7, led by store 3; the others in region 8, whose leader is not known. The empty key has
 * no route. */
static bool fake_find_route(void *self, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    (void)self, (void)ns;
    bool left = bytes_compare(key, BYTES("m")) < 0;
    /* region, leader, start key, and an encoded kv.Region that has only its id (field 1) */
    *ret = left ? (struct kv_route){ 7, 3, BYTES(""), BYTES("\x08\x07"), { 0 } }
                : (struct kv_route){ 8, 0, BYTES("m"), BYTES("\x08\x08"), { 0 } };
    return key.len > 0;
}

void net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    struct fake *f = (struct fake *)p;
    f->forwarded_to = store;
    f->forwarded = call;
}

static struct fake *fake_new(void)
{
    struct fake *f = calloc(1, sizeof *f);
    struct kv_backend b = { .write = fake_write,
                            .write_rows = fake_write,
                            .result = fake_result,
                            .get = fake_get,
                            .scan = fake_scan,
                            .read_hlc = fake_read_hlc,
                            .check_namespace = fake_check_namespace,
                            .find_route = fake_find_route,
                            .self = f };
    f->calls.env = &fake_env;
    f->kv = kv_new(&f->calls, &b,
                   &(struct kv_config){ .scan_rows_max = 100, .scan_bytes_max = 1 << 20 });
    return f;
}

static void fake_free(struct fake *f)
{
    kv_free(f->kv);
    node_forwards_free(f->forwards);
    buf_free(&f->call.body);
    buf_free(&f->call.reply);
    free(f);
}

/* Like fake_new(), for a node that has no replicas and forwards requests to other stores. */
static struct fake *forwarding_new(bool gateway)
{
    struct fake *f = fake_new();
    f->rc = ERR_REGION_NOT_FOUND;
    kv_free(f->kv);
    f->calls = (struct node_calls){ .env = &fake_env };
    struct kv_backend b = { .write = fake_write,
                            .get = fake_get,
                            .check_namespace = fake_check_namespace,
                            .find_route = fake_find_route,
                            .self = f };
    f->kv = kv_new(&f->calls, &b, &(struct kv_config){ .scan_rows_max = 1, .scan_bytes_max = 1 });
    f->forwards =
        node_forwards_new(&f->calls, &(struct node_forwards_config){ .peers = (struct net_peers *)f,
                                                                     .gateway = gateway });
    return f;
}

/* Passes a request to the method's handler, which may answer later. */
static void call_handler(struct fake *f, uint16_t method, struct bytes body)
{
    buf_clear(&f->call.reply);
    buf_clear(&f->call.body);
    CHECK_EQ(buf_append(&f->call.body, body), ERR_OK);
    f->call.replies = 0;
    static const struct env_peer peer = { .address = "127.0.0.1:1" };
    f->call.caller =
        (struct net_caller){ .peer = &peer,
                             .store = f->call.store,
                             .follows_redirects = true,
                             .response_max = f->call.room != 0 ? f->call.room : SIZE_MAX };
    f->call.request = (struct net_request){ .method = method,
                                            .caller = &f->call.caller,
                                            .body = buf_bytes(&f->call.body),
                                            .deadline = CALL_DEADLINE };
    node_call_run(node_calls_find(&f->calls, method), &f->call.request, (struct net_call *)&f->call,
                  fake_reply);
}

/* Like call_handler(), for a request that is answered at once. */
static void send_bytes(struct fake *f, uint16_t method, struct bytes body)
{
    call_handler(f, method, body);
    CHECK_EQ(f->call.replies, 1);
    CHECK_EQ(f->kv->under_way, 0);
}

static void send(struct fake *f, uint16_t method, const ProtobufCMessage *m)
{
    uint8_t bytes[4096];
    CHECK(protobuf_c_message_get_packed_size(m) <= sizeof bytes);
    send_bytes(f, method, bytes_from(bytes, protobuf_c_message_pack(m, bytes)));
}

/* Decodes the response. The caller frees it with FREE(). */
#define REPLY(f, type)                                                                             \
    flotilla__kv__##type##__unpack(NULL, (f)->call.reply.len, (f)->call.reply.data)
#define FREE(type, m)       flotilla__kv__##type##__free_unpacked(m, NULL)
#define MESSAGE(Type, name) Flotilla__Kv__##Type name

/* Returns a view of a string as protobuf-c bytes. The union casts `const` away without a warning. */
static ProtobufCBinaryData text(const char *s)
{
    union {
        const char *in;
        uint8_t *out;
    } u = { .in = s };
    return (ProtobufCBinaryData){ strlen(s), u.out };
}

static void check_bytes(ProtobufCBinaryData have, const char *want)
{
    CHECK_BYTES(bytes_from(have.data, have.len), BYTES(want));
}
