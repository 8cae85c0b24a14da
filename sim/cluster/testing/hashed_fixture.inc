/* For tests of hash namespaces: starts a cluster, and sends single requests. */
#include "namespace_fixture.inc"

enum { NODES = 4, BUCKETS = 16 };

static inline struct sim_cluster *start(uint64_t seed)
{
    return start_cluster(seed, NODES, /* clients */ NODES, "hash:16");
}

/* ---- Requests ------------------------------------------------------------------------------- */

struct call {
    struct sim_client_op op;
    bool done;
};

static inline void call_done(struct sim_client_op *op)
{
    ((struct call *)(void *)op)->done = true;
}

/* Sends a request, at first to `node`, and waits for its result. The caller frees `result` and `next` of call->op. */
static inline void ask(struct sim_cluster *c, unsigned node, struct call *call)
{
    call->done = false;
    call->op.ns = NS;
    call->op.timeout_ns = 60 * SECOND;
    call->op.done = call_done;
    sim_client_set_leader(sim_cluster_client(c, node), node);
    sim_client_send(sim_cluster_client(c, node), &call->op);
    while (!call->done)
        sim_cluster_run(c, MS);
}

/* Sends a request with ask(), and fails the test if there is no result. A conflict counts as a result. `expected`: the
 * version that SIM_CLIENT_CAS and SIM_CLIENT_CAS_DELETE expect. */
static inline struct call request(struct sim_cluster *c, unsigned node, enum sim_client_kind kind,
                                  const char *key, const char *value, uint64_t expected)
{
    struct call call = { .op = { .kind = kind,
                                 .key = BYTES(key),
                                 .value = BYTES(value),
                                 .expected = expected,
                                 .conditional = true } };
    ask(c, node, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    return call;
}

/* Checks that a get at `node` returns this value; NULL: that the key is absent. */
static inline void check_value(struct sim_cluster *c, unsigned node, const char *key,
                               const char *value)
{
    struct call call = request(c, node, SIM_CLIENT_GET, key, "", 0);
    CHECK_EQ(call.op.found, value != NULL);
    if (value != NULL)
        CHECK_BYTES(buf_bytes(&call.op.result), BYTES(value));
    buf_free(&call.op.result);
}
