/* For the tests of eventual namespaces: a cluster with such a namespace, and requests to single nodes. */

#include "namespace_fixture.inc"

enum { NODES = 3 };

/* ---- Clusters ------------------------------------------------------------------------------- */

/* Starts a cluster with a client for each node, and creates namespace NS with this mode. `pending_max`: bytes of
 * pending writes that a store accepts; 0: the default. */
static inline struct sim_cluster *start_mode(uint64_t seed, unsigned nodes, uint64_t pending_max,
                                             const char *mode)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = nodes, .clients = nodes };
    struct sim_cluster *c = sim_cluster_new(&config);
    for (unsigned i = 0; i < nodes && pending_max != 0; i++)
        sim_cluster_node_config(c, i)->region.uncommitted_bytes_max = pending_max;
    start_nodes(c, mode);
    return c;
}

/* Like start_mode(), with an eventual namespace. */
static inline struct sim_cluster *start_with(uint64_t seed, unsigned nodes, uint64_t pending_max)
{
    return start_mode(seed, nodes, pending_max, "eventual");
}

/* Starts NODES nodes with an eventual namespace and the default limits. */
static inline struct sim_cluster *start(uint64_t seed)
{
    return start_with(seed, NODES, /* pending_max */ 0);
}

/* Splits a region of namespace NS at a key: at "12" if `key` is 12. Returns false if that is not possible now. */
static inline bool split_at_key(struct sim_cluster *c, unsigned key)
{
    uint8_t encoded[4 + 12];
    store_u32_be(encoded, NS);
    int len = snprintf((char *)encoded + 4, sizeof encoded - 4, "%u", key);
    return replicas_split_at(c, bytes_from(encoded, 4 + (size_t)len));
}

/* Blocks all links between nodes. Clients still reach every node. */
static inline void separate(struct sim_cluster *c)
{
    unsigned nodes = sim_cluster_config(c)->nodes;
    for (unsigned i = 0; i < nodes; i++)
        for (unsigned j = 0; j < nodes; j++)
            if (i != j)
                sim_cluster_cut_link(c, i, j);
}

/* Causes one of FAULTS faults. `fault` 0 separates all nodes, 1 cuts a link of `node`, 2 crashes `node`. */
enum { FAULTS = 3 };
static inline void cause_fault(struct sim_cluster *c, struct prng *prng, unsigned node,
                               uint64_t fault)
{
    if (fault == 0)
        separate(c);
    else if (fault == 1)
        sim_cluster_cut_link(c, node, (node + 1) % sim_cluster_config(c)->nodes);
    else
        sim_cluster_crash(c, node, prng_chance(prng, 1, 2) ? SIM_CRASH_RANDOM : SIM_CRASH_KILL,
                          SECOND);
}

static inline void check_nothing_pending(struct sim_cluster *c)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        CHECK_EQ(node_pending_writes(sim_cluster_node(c, i)), 0);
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

/* Sends a request, first to `node`, and waits until it has ended. The caller frees `result` and `next` of call->op. */
static inline void ask_in(struct sim_cluster *c, unsigned node, uint32_t ns, struct call *call)
{
    call->op.ns = ns;
    call->op.timeout_ns = 10 * SECOND;
    call->op.done = call_done;
    sim_client_set_leader(sim_cluster_client(c, node), node);
    sim_client_send(sim_cluster_client(c, node), &call->op);
    while (!call->done)
        sim_cluster_run(c, MS);
}

static inline void ask(struct sim_cluster *c, unsigned node, struct call *call)
{
    ask_in(c, node, NS, call);
}

/* Puts a value through a node; `value` NULL: deletes the key. Returns ERR_OK, or the code of the response. */
static inline unsigned put(struct sim_cluster *c, unsigned node, const char *key, const char *value)
{
    struct call call = { .op = { .kind = value != NULL ? SIM_CLIENT_PUT : SIM_CLIENT_DELETE,
                                 .key = BYTES(key),
                                 .value = BYTES(value != NULL ? value : "") } };
    ask(c, node, &call);
    return call.op.outcome == SIM_CLIENT_DONE ? ERR_OK : call.op.code;
}

/* Checks that a get at `node` returns this value; NULL: that the key is absent. */
static inline void check_value(struct sim_cluster *c, unsigned node, const char *key,
                               const char *value)
{
    struct call call = { .op = { .kind = SIM_CLIENT_GET, .key = BYTES(key) } };
    ask(c, node, &call);
    CHECK_EQ(call.op.outcome, SIM_CLIENT_DONE);
    CHECK_EQ(call.op.found, value != NULL);
    if (value != NULL)
        CHECK_BYTES(buf_bytes(&call.op.result), BYTES(value));
    buf_free(&call.op.result);
}

/* ---- Seeds ---------------------------------------------------------------------------------- */

/* Runs a test with the seeds 100 and 101. The environment variable EVENTUAL_SEED sets another first seed, and
 * EVENTUAL_SEEDS another number of seeds. */
static inline void run_seeds(void (*test)(uint64_t seed))
{
    const char *seed = getenv("EVENTUAL_SEED"), *seeds = getenv("EVENTUAL_SEEDS");
    uint64_t first = seed != NULL ? strtoull(seed, NULL, 10) : 100;
    uint64_t count = seeds != NULL ? strtoull(seeds, NULL, 10) : 2;
    for (uint64_t i = 0; i < count; i++) {
        if (seeds != NULL)
            printf("seed %llu\n", (unsigned long long)(first + i));
        test(first + i);
    }
}
