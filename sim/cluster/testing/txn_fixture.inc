/* Transactions on three stores and a gateway. The keys before "m" and the others are in two regions with different
 * leaders. A test can hold back one step on its way into the log, or lose its result. */

#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "net/method.h"
#include "net/status.h"
#include "proto/txnpb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "txn/step.h"

#include "namespace_fixture.inc"

enum { STORES = 3, GATEWAY = STORES };

static struct sim_cluster *cluster;
static struct arena arena;

/* ---- Faults of one step ---------------------------------------------------------------------- */

static struct trap {
    enum txn_step_kind kind; /* 0: it has sprung */
    const char *key;         /* the lowest of the step */
    bool is_prefix;          /* of that key */
    bool after_apply;        /* holds the result instead of the step */
    struct region_store *store;
    struct region_write *write;
    void (*done)(struct region_write *w);
} trap;

/* Steps for the keys from "m" on fail, as if their region had no majority: those of one kind, or all if that is 0. */
static struct outage {
    bool is_on;
    enum txn_step_kind kind;
} outage;

static inline void keep_result(struct region_write *w)
{
    CHECK_EQ(w->rc, ERR_OK);
}

void __real_region_propose(struct region_store *rs, struct region_write *w);
void __wrap_region_propose(struct region_store *rs, struct region_write *w);
void __wrap_region_propose(struct region_store *rs, struct region_write *w)
{
    struct txn_step step;
    bool is_step = w->commands->kind == COMMAND_TXN && txn_step_decode(w->commands->value, &step);
    if (is_step && outage.is_on && bytes_compare(w->commands->key, BYTES("m")) >= 0 &&
        (outage.kind == 0 || step.kind == outage.kind)) {
        w->rc = err_set(&w->error, ERR_UNAVAILABLE, "no majority");
        w->done(w);
        return;
    }
    if (is_step && step.kind == trap.kind &&
        (trap.is_prefix ? bytes_starts_with : bytes_equal)(w->commands->key, BYTES(trap.key))) {
        trap = (struct trap){
            .after_apply = trap.after_apply, .store = rs, .write = w, .done = w->done
        };
        if (!trap.after_apply)
            return;
        w->done = keep_result;
    }
    __real_region_propose(rs, w);
}

static inline void pass_step(void)
{
    CHECK(trap.write != NULL);
    trap.write->deadline = UINT64_MAX;
    __real_region_propose(trap.store, trap.write);
}

static inline void fail_step(err_t rc)
{
    CHECK(trap.write != NULL);
    trap.write->rc = rc;
    trap.done(trap.write);
}

/* ---- Requests -------------------------------------------------------------------------------- */

static inline void answered(void *user, struct bytes response)
{
    *(struct bytes *)user = from_pb(pb_copy(&arena, response));
}

/* Sends a request to the gateway, and lets it run for a moment. Returns its response, which is empty until it comes. */
static inline struct bytes *begin(uint16_t method, const void *request)
{
    struct bytes *response = must_have(arena_zalloc(&arena, 1, sizeof *response));
    struct buf body = { 0 };
    pb_encode(&body, request);
    node_ask_assertions(sim_cluster_node(cluster, GATEWAY), method, &body, answered, response);
    for (int ms = 0; ms < 300 && response->len == 0; ms++)
        sim_cluster_run(cluster, MS);
    return response;
}

static inline struct bytes wait_for(const struct bytes *response)
{
    for (int ms = 0; ms < 20000 && response->len == 0; ms++)
        sim_cluster_run(cluster, MS);
    CHECK(response->len > 0);
    return *response;
}

static inline err_t code_of(const struct bytes *response)
{
    return net_status_of(wait_for(response)).code;
}

#define ASK(method, Name, ...)                                                                     \
    PB_DECODE(Name##Response,                                                                      \
              wait_for(begin(method, PB(Name##Request, .namespace_id = NS, __VA_ARGS__))), &arena, \
              NULL)
#define WRITE(kind_, key_, ...)                                                                    \
    PB(TxnWrite, .kind = TXN_WRITE_##kind_, .key = PB_TEXT(key_), __VA_ARGS__)
#define PUT(key, value_, ...) WRITE(PUT, key, .value = PB_TEXT(value_), __VA_ARGS__)
#define ADD(key, n)           WRITE(ADD, key, .delta = (n))
#define TTL(ms)               .expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS, .ttl_ms = (ms)
#define WHEN(kind_, key_, ...)                                                                     \
    PB(TxnCheck, .kind = TXN_CHECK_##kind_, .key = PB_TEXT(key_), __VA_ARGS__)
#define TXN(...)   txn_of((void *[]){ __VA_ARGS__, NULL })
#define TO_THE_END .end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_UNBOUNDED

/* `parts`: checks and writes. */
static inline PbTxnRequest *txn_of(void **parts)
{
    PbTxnRequest *q = PB_NEW(&arena, TxnRequest, .namespace_id = NS);
    for (; *parts != NULL; parts++)
        if (((ProtobufCMessage *)*parts)->descriptor == &PbTxnCheck_descriptor)
            PB_ADD(&arena, q, checks, *parts);
        else
            PB_ADD(&arena, q, writes, *parts);
    return q;
}

static inline PbTxnRequest *once(PbTxnRequest *q)
{
    q->context = PB_NEW(&arena, Context, .client_id = 7,
                        .seq = region_hlc(node_regions(sim_cluster_node(cluster, 0))));
    return q;
}

static inline PbTxnResponse *commit(const PbTxnRequest *q, err_t expected)
{
    PbTxnResponse *m = PB_DECODE(TxnResponse, wait_for(begin(NET_TXN, q)), &arena, NULL);
    CHECK_STR(err_name((err_t)m->status->code), err_name(expected));
    return m;
}

/* Returns all keys and values, as "a=1 z=2 ". */
static inline const char *content(void)
{
    struct buf text = { 0 };
    for (PbRawScanResponse *m = PB(RawScanResponse, .more = true); m->more;) {
        m = ASK(NET_RAW_SCAN, RawScan, .start_key = m->next_key);
        CHECK_EQ(m->status->code, ERR_OK);
        for (size_t i = 0; i < m->n_rows; i++)
            must_printf(&text, "%.*s=%.*s ", (int)m->rows[i]->key.len, m->rows[i]->key.data,
                        (int)m->rows[i]->value.len, m->rows[i]->value.data);
    }
    must_append(&text, bytes_from("", 1));
    const char *copy = (const char *)pb_copy(&arena, buf_bytes(&text)).data;
    buf_free(&text);
    return copy;
}

/* Splits the namespace at "m", and gives the two regions different leaders. */
static inline void part_leaders(unsigned *first, unsigned *second)
{
    const struct bytes low = bytes_from("\0\0\0\2a", 5), high = bytes_from("\0\0\0\2m", 5);
    struct region_info info;
    struct err e = { 0 };
    CHECK(replicas_split_at(cluster, high));
    sim_cluster_run(cluster, 3 * SECOND);
    *first = leader_of(cluster, low, &info);
    if (leader_of(cluster, high, &info) == *first)
        CHECK_OK(region_transfer(node_regions(sim_cluster_node(cluster, *first)), info.id,
                                 info.leader_store % STORES + 1, &e),
                 e);
    sim_cluster_run(cluster, 3 * SECOND);
    *second = leader_of(cluster, high, &info);
    CHECK(*second != *first);
}

/* The log segments limit the size of an entry. 0: as in other simulations. */
static inline void start_with_segments(uint64_t segment_bytes)
{
    unsigned first, second;
    trap = (struct trap){ 0 };
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    cluster = sim_cluster_new(
        &(struct sim_cluster_config){ .seed = 1, .nodes = STORES + 1, .joiners = 1, .clients = 1 });
    strcpy(sim_cluster_node_config(cluster, GATEWAY)->role, "gateway");
    for (unsigned i = 0; i < STORES && segment_bytes != 0; i++)
        sim_cluster_node_config(cluster, i)->storage.segment_bytes = segment_bytes;
    start_nodes(cluster, "txn:30");
    part_leaders(&first, &second);
}

static inline void start(void)
{
    start_with_segments(0);
}

/* Ends a test, whose keys must be as content() prints them. */
static inline void end_with(const char *expected)
{
    const char *found = content();
    CHECK_STR(found, expected);
    wait_until_equal(cluster);
    sim_cluster_free(cluster);
    arena_free(&arena);
}
