/* A greedy tenant sends volleys that exceed the nodes' pools, while threads stall and disks are nearly full.
 * Each request is sent once, and writes its own number.
 *
 * 1. A write that was refused for lack of time, room or disk space never takes effect. An acknowledged one does.
 * 2. After the faults, another namespace is served in the middle of a volley. Its call passes most of the tenant's.
 * 3. Full disks accept the calls that shrink the data, and no put. */
#include "side_int.h"

#include "base/must.h"
#include "model/txn_wire.h"
#include "decode/message.h"
#include "net/status.h"
#include "proto/txnpb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "txn/limits.h"

enum { GREEDY = SIDE_NS_APPS, LIGHT = SIDE_NS_SOLO }; /* no other load uses them meanwhile */
enum { VOLLEY = 48, POOL_MIN = 16, POOL_MAX = 32, TRIES = 20 };
enum kind { PUT, TXN, CALL, TIMER, WAIT, SCAN, WATCH, KINDS }; /* those up to TIMER write */
static const char *const names[] = { "put", "txn", "call", "timer", "wait", "scan", "watch" };
enum { APPLIED = 1, REFUSED = 2, ACKNOWLEDGED = 4 };

/* Like TXN, the call replaces the long value of a PUT with a short one, mostly in another region. */
static const char *const app[KINDS] = {
    [CALL] = "return function(tx, key, id) tx:put(key, id) tx:delete('z' .. key) end",
    [TIMER] = "return function(tx, key, id) tx:schedule(key .. id, 50, 'call', key, id) end",
    [WAIT] = "return function(tx, key) tx:get(key) return tx:wait() end",
};

struct greedy {
    struct side_load load;
    struct slot {
        struct net_ask ask;
        struct greedy *owner;
        struct buf body; /* empty: the slot is free */
        enum kind kind;
        size_t id;
        err_t rc;
        uint64_t served; /* the owner's count when it ended */
    } slots[VOLLEY + 1];
    struct buf fates; /* a byte of flags for each request */
    uint64_t served;
};

static void note(struct greedy *g, size_t id, unsigned fate)
{
    g->fates.data[id] |= fate;
    if ((g->fates.data[id] & APPLIED) && (g->fates.data[id] & REFUSED))
        side_fail(&g->load, "request %zu was refused, and has taken effect", id);
}

void side_greedy_apply(struct side_load *load, const struct txn_change *change)
{
    struct greedy *g = container_of(load, struct greedy, load);
    if (g->fates.len > 0 && change->kind == TXN_CHANGE_PUT &&
        bytes_starts_with(change->value, BYTES("greedy ")))
        note(g, strtoul((const char *)change->value.data + strlen("greedy "), NULL, 10), APPLIED);
}

static void answered(struct net_ask *ask, err_t rc, struct bytes response)
{
    struct slot *s = container_of(ask, struct slot, ask);
    struct greedy *g = s->owner;
    rc = rc == ERR_OK ? net_status_of(response).code : ERR_UNDETERMINED;
    sim_cluster_trace(g->load.cluster, "side", "greedy %zu: %s -> %s", s->id, names[s->kind],
                      err_name(rc));
    if (rc == ERR_SERVER_IS_BUSY || rc == ERR_RESOURCE_EXHAUSTED || rc == ERR_DISK_FULL)
        note(g, s->id, REFUSED);
    if (rc == ERR_OK && s->kind <= TIMER)
        note(g, s->id, ACKNOWLEDGED);
    s->rc = rc == ERR_CALL_WAITS && s->kind == WAIT ? ERR_OK : rc;
    s->served = g->served += rc == ERR_OK;
    g->load.checked += rc != ERR_UNDETERMINED;
    g->load.running--;
    buf_free(&s->body);
}

/* Returns the method. */
static uint16_t encode(struct slot *s, uint32_t ns, uint64_t mark)
{
    char far[8], *key = far + 1, value[101], arguments[32];
    snprintf(far, sizeof far, "za%02u", (uint8_t)(s - s->owner->slots));
    snprintf(value, sizeof value, "greedy %-*u", s->kind == PUT ? 90 : 9, (unsigned)s->id);
    snprintf(arguments, sizeof arguments, "\x92\xa3%.3s\xb0%.16s", key, value); /* MessagePack */
    PbTxnWrite *writes[] = { PB(TxnWrite, .kind = TXN_WRITE_PUT, .key = PB_TEXT(key),
                                .value = PB_TEXT(value)),
                             PB(TxnWrite, .kind = TXN_WRITE_DELETE, .key = PB_TEXT(far)) };
    switch (s->kind) {
    case PUT:
        PB_ENCODE(&s->body, PB(RawPutRequest, .namespace_id = ns, .key = PB_TEXT(far),
                               .value = PB_TEXT(value)));
        return NET_RAW_PUT;
    case SCAN:
        PB_ENCODE(&s->body,
                  PB(RawScanRequest, .namespace_id = ns, .start_key = PB_TEXT(key), .limit = 1));
        return NET_RAW_SCAN;
    case TXN:
        PB_ENCODE(&s->body, PB(TxnRequest, .namespace_id = ns, .n_writes = 2, .writes = writes));
        return NET_TXN;
    case WATCH:
        PB_ENCODE(&s->body,
                  PB(WatchRequest, .namespace_id = ns, .key = PB_TEXT("b"), .end_key = PB_TEXT("c"),
                     .end_case = FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY, .mark = mark,
                     .wait_ms = 1000));
        return NET_WATCH;
    default:
        PB_ENCODE(&s->body, PB(CallRequest, .namespace_id = ns, .key = PB_TEXT(key),
                               .home_is_final = true, .procedure = PB_TEXT(names[s->kind]),
                               .arguments = PB_TEXT(arguments), .wait_ms = 3000));
        return NET_CALL;
    }
}

static void send(struct greedy *g, struct slot *s, uint32_t ns, enum kind kind, unsigned node,
                 uint32_t deadline_ms)
{
    *s = (struct slot){ .owner = g, .kind = kind, .id = g->fates.len };
    must_append(&g->fates, bytes_from("", 1));
    struct node *n = sim_cluster_node(g->load.cluster, node);
    uint16_t method = encode(s, ns, n != NULL ? region_hlc(node_regions(n)) : 0);
    s->ask = (struct net_ask){ .address = sim_cluster_address(g->load.cluster, node),
                               .method = method,
                               .body = buf_bytes(&s->body),
                               .timeout_ns = deadline_ms * MS + SECOND,
                               .deadline_ms = deadline_ms,
                               .done = answered };
    g->load.running++;
    net_ask(sim_cluster_client_env(g->load.cluster, 0), &s->ask);
}

/* ---- During the faults ---- */

void side_greedy_limit(struct config *config, struct prng prng)
{
    config->region.uncommitted_max = (uint32_t)prng_range(&prng, POOL_MIN, POOL_MAX);
    config->region.reads_max = (uint32_t)prng_range(&prng, POOL_MIN, POOL_MAX);
}

void side_loads_add_greedy(struct side_loads *s)
{
    struct side_load *load = s->loads[SIDE_GREEDY];
    s->absent = (s->absent | 1u << SIDE_APPS) & ~(1u << SIDE_GREEDY);
    (void)replicas_split_at(load->cluster, bytes_from((uint8_t[]){ 0, 0, 0, GREEDY, 'm' }, 5));
    side_push_app(load, "apps", names, app, KINDS);
}

void side_greedy_fill_disks(struct sim_cluster *c, uint64_t nodes)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        sim_disk_set_nearly_full(sim_cluster_disk(c, i), nodes >> i % 64 & 1);
}

static void act(struct side_load *load)
{
    struct greedy *g = container_of(load, struct greedy, load);
    struct prng *p = &load->prng;
    unsigned node = side_random_server(load), slow = side_random_node(load);
    uint64_t kind = prng_below(p, KINDS + 2); /* the last two: a mix */
    uint32_t deadline_ms = 50u << prng_below(p, 7);
    enum env_lane_kind lane = prng_chance(p, 1, 2) ? ENV_LANE_READ : ENV_LANE_LOG;
    if (sim_cluster_is_up(load->cluster, slow))
        sim_world_stall_lane(sim_cluster_world(load->cluster, slow), lane, prng_below(p, 400 * MS));
    if (prng_chance(p, 1, 3))
        side_greedy_fill_disks(load->cluster, prng_chance(p, 1, 2) ? prng_u64(p) : 0);
    for (struct slot *s = g->slots; s < g->slots + VOLLEY; s++)
        if (s->body.len == 0)
            send(g, s, GREEDY, kind < KINDS ? kind : prng_below(p, KINDS), node, deadline_ms);
}

/* ---- After the faults ---- */

/* Namespaces compete only within a node, so this makes one node lead the regions of both, where it has replicas. */
static unsigned gather_leaders(struct side_load *load)
{
    static const uint8_t keys[][5] = { { 0, 0, 0, GREEDY, 'b' },
                                       { 0, 0, 0, GREEDY, 'z' },
                                       { 0, 0, 0, LIGHT, 'b' },
                                       { 0, 0, 0, LIGHT, 'z' } };
    struct sim_cluster *c = load->cluster;
    unsigned node = side_random_node(load), other;
    struct region_info info;
    (void)replicas_find_leader(c, bytes_from(keys[0], sizeof *keys), &node);
    for (size_t i = 1; i < sizeof keys / sizeof *keys; i++) {
        struct bytes key = bytes_from(keys[i], sizeof *keys);
        if (!replicas_find_leader(c, key, &other) || other == node)
            continue;
        struct region_store *rs = node_regions(sim_cluster_node(c, other));
        if (region_info_at(rs, key, &info) == ERR_OK &&
            region_transfer(rs, info.id, node + 1, &(struct err){ 0 }) == ERR_OK)
            sim_cluster_run(c, 500 * MS);
    }
    return node;
}

/* A leader may still move, so one of several tries must get the result. */
static void expect(struct greedy *g, enum kind kind, unsigned volley, err_t expected)
{
    struct sim_cluster *c = g->load.cluster;
    struct slot *last = &g->slots[VOLLEY];
    unsigned passed = 0;
    if (side_loads_error(g->load.all) != NULL)
        return;
    for (unsigned tries = 0; tries < TRIES; tries++, sim_cluster_run(c, SECOND)) {
        unsigned node = gather_leaders(&g->load);
        /* with a habit, the calls wait for the workers all at once, not in their region's queue */
        for (unsigned i = 0; kind == CALL && i < volley / 8; i++)
            send(g, &g->slots[i], GREEDY, kind, node, /* deadline_ms */ 10000);
        side_wait(&g->load);
        for (unsigned i = 0; i < volley; i++)
            send(g, &g->slots[i], GREEDY, kind, node, /* deadline_ms */ 10000);
        sim_cluster_run(c, kind == WAIT ? 1500 * MS : 10 * MS);
        uint64_t served = g->served;
        send(g, last, volley > 0 ? LIGHT : GREEDY, kind, node, /* deadline_ms */ 10000);
        side_wait(&g->load);
        passed = (unsigned)(last->served - served);
        bool is_done = volley == 0 && expected == ERR_OK && (g->fates.data[last->id] & APPLIED);
        if ((last->rc == expected || is_done) && (kind != CALL || passed < VOLLEY / 2))
            return;
    }
    side_fail(&g->load, "after all faults ended, a %s %s gets %s, as answer number %u", names[kind],
              volley > 0 ? "beside a greedy tenant" : "for a full disk", err_name(last->rc),
              passed);
}

/* Slow threads keep the pools full. */
static void set_job_time(struct sim_cluster *c, uint64_t read_ns, uint64_t log_ns)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (sim_cluster_is_up(c, i)) {
            sim_world_set_lane_time(sim_cluster_world(c, i), ENV_LANE_READ, read_ns, read_ns);
            sim_world_set_lane_time(sim_cluster_world(c, i), ENV_LANE_LOG, log_ns, log_ns);
        }
}

/* The first volley shows a node how slow its log is, so it refuses much of the second one, which has little time. */
static void send_late(struct greedy *g, enum kind kind)
{
    unsigned node = gather_leaders(&g->load);
    for (unsigned is_late = 0; is_late < 2; is_late++) {
        for (struct slot *s = g->slots; s < g->slots + VOLLEY; s++)
            send(g, s, GREEDY, kind, node, /* deadline_ms */ is_late ? 100 : 10000);
        side_wait(&g->load);
    }
    sim_cluster_run(g->load.cluster, SECOND);
}

static void finish(struct side_load *load)
{
    struct greedy *g = container_of(load, struct greedy, load);
    struct sim_cluster *c = load->cluster;
    const uint64_t fast = MS / 50, slow = 20 * MS;
    char light[16];
    snprintf(light, sizeof light, "side%u", LIGHT);
    side_push_app(load, light, names, app, KINDS);
    (void)replicas_split_at(c,
                            bytes_from((uint8_t[]){ 0, 0, 0, GREEDY, 'm' }, 5)); /* after a merge */
    sim_cluster_give_time(c);
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes && sim_cluster_is_up(c, i); i++) {
        struct config *config = node_config(sim_cluster_node(c, i));
        struct txn_limits *limits = sim_cluster_txn_limits(c, i);
        config->watch.polls_max = config->procedures.waiters = limits->call.timers =
            (uint32_t)prng_range(&load->prng, POOL_MIN, POOL_MAX);
        limits->call.batch_calls = limits->call.worker_jobs = 1; /* so calls end one by one */
    }
    for (enum kind kind = 0; kind < KINDS; kind++) {
        /* Waits fill their pool only when they have run. A fast log answers calls in the order of their runs. */
        set_job_time(c, kind == WAIT ? fast : slow, kind == WAIT || kind == CALL ? fast : slow);
        expect(g, kind, VOLLEY, ERR_OK);
    }
    set_job_time(c, fast, /* log_ns */ 100 * MS);
    send_late(g, PUT);
    send_late(g, TXN);
    set_job_time(c, fast, fast);
    for (size_t id = 0, seconds = 0; id < g->fates.len; id++) {
        while (g->fates.data[id] == ACKNOWLEDGED && seconds++ < 300)
            sim_cluster_run(c, SECOND);
        if (g->fates.data[id] == ACKNOWLEDGED)
            side_fail(load, "request %zu was acknowledged, and has no effect", id);
    }
    expect(g, PUT, /* volley */ 0, ERR_OK);
    side_greedy_fill_disks(c, UINT64_MAX);
    expect(g, PUT, /* volley */ 0, ERR_DISK_FULL);
    expect(g, CALL, /* volley */ 0, ERR_OK);
    side_greedy_fill_disks(c, 0);
    sim_cluster_run(c, 3 * SECOND);
}

static void free_greedy(struct side_load *load)
{
    struct greedy *g = container_of(load, struct greedy, load);
    for (struct slot *s = g->slots; s <= g->slots + VOLLEY; s++) {
        if (s->body.len > 0)
            net_ask_cancel(&s->ask);
        buf_free(&s->body);
    }
    buf_free(&g->fates);
}

const struct side_ops side_greedy = { .size = sizeof(struct greedy),
                                      .pause_ns = 8 * SECOND,
                                      .dense_pause_ns = 2 * SECOND,
                                      .subject_pause_ns = 500 * MS,
                                      .overlaps = true,
                                      .act = act,
                                      .finish = finish,
                                      .free = free_greedy };
