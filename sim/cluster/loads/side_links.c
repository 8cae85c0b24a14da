/* A last stage of a run: a node serves every key whose majority it reaches, directly or through other nodes.
 *
 *   cut links --> perhaps a node stays down --> splits, new leaders, perhaps a restart --> requests through each node
 *
 * A link is cut in one direction or in both. The links that work in both still connect all nodes that are up. */
#include "side_int.h"

#include "region/region.h"
#include "sim_cluster/replicas.h"

enum { KEYS = 4, ROUNDS = 2 };

struct links {
    struct side_load load;
    unsigned nodes;
    uint32_t up;           /* a bit for each node */
    uint8_t keys[KEYS][6]; /* encoded, in the namespace "default" */
    err_t rc;              /* of the last request */
};

static struct bytes key_of(const struct links *s, unsigned key)
{
    return bytes_from(s->keys[key], sizeof s->keys[key]);
}

static bool are_connected(const struct links *s)
{
    struct sim_cluster *c = s->load.cluster;
    uint32_t reached = s->up & -s->up;
    for (unsigned hops = 1; hops < s->nodes; hops++)
        for (unsigned a = 0; a < s->nodes; a++)
            for (unsigned b = 0; b < s->nodes; b++)
                if ((reached >> a & s->up >> b & 1) && !sim_cluster_is_cut(c, a, b) &&
                    !sim_cluster_is_cut(c, b, a))
                    reached |= 1u << b;
    return reached == s->up;
}

/* Half of the cuts begin at the leader of a key. */
static void cut_a_link(struct links *s)
{
    struct sim_cluster *c = s->load.cluster;
    struct prng *prng = &s->load.prng;
    unsigned ends[2];
    ends[0] = side_random_node(&s->load);
    if (prng_chance(prng, 1, 2))
        (void)replicas_find_leader(c, key_of(s, (unsigned)prng_below(prng, KEYS)), &ends[0]);
    ends[1] = (ends[0] + (unsigned)prng_range(prng, 1, s->nodes - 1)) % s->nodes;
    unsigned first = prng_chance(prng, 1, 2), from = ends[first], to = ends[!first];
    sim_cluster_cut_link(c, from, to);
    if (!are_connected(s)) {
        sim_cluster_restore_link(c, from, to);
        return;
    }
    bool is_one_way = prng_chance(prng, 1, 2);
    if (!is_one_way)
        sim_cluster_cut_link(c, to, from);
    sim_cluster_trace(c, "side", "cuts n%u %s n%u", from + 1, is_one_way ? "->" : "<->", to + 1);
}

static void answered(struct side_load *load, size_t node, err_t rc, struct bytes response)
{
    (void)node, (void)response;
    container_of(load, struct links, load)->rc = rc;
}

/* Sends the operation to the node until it succeeds. */
static void check_op(struct links *s, unsigned node, const struct sim_client_op *op)
{
    struct sim_cluster *c = s->load.cluster;
    uint64_t until = sim_cluster_now(c) + 30 * SECOND;
    while (s->load.all->error[0] == '\0') {
        side_send_op(&s->load, node, op, /* context */ NULL, node, answered);
        side_wait(&s->load);
        if (s->rc == ERR_OK)
            return;
        if (sim_cluster_now(c) >= until)
            side_fail(
                &s->load,
                "n%u reaches all nodes through others, but refuses method 0x%04x%s for 30 s: %s",
                node + 1, message_method(op), op->stale_ms != 0 ? " (stale)" : "", err_name(s->rc));
        sim_cluster_run(c, 200 * MS);
    }
}

static void check_node(struct links *s, unsigned node)
{
    for (unsigned key = 0; key < KEYS; key++) {
        struct bytes name = bytes_from(s->keys[key] + 4, 2);
        check_op(s, node,
                 &(struct sim_client_op){ .kind = SIM_CLIENT_PUT, .key = name, .value = name });
        check_op(s, node, &(struct sim_client_op){ .kind = SIM_CLIENT_GET, .key = name });
        check_op(s, node,
                 &(struct sim_client_op){ .kind = SIM_CLIENT_GET, .key = name, .stale_ms = 1 });
    }
    check_op(s, node, &(struct sim_client_op){ .kind = SIM_CLIENT_TSO, .count = 1 });
}

/* A replica that gets no messages of its leader would miss these changes. */
static void change_regions(struct links *s)
{
    struct sim_cluster *c = s->load.cluster;
    struct prng *prng = &s->load.prng;
    unsigned node = side_random_node(&s->load);
    (void)replicas_split_at(c, key_of(s, (unsigned)prng_below(prng, KEYS)));
    sim_cluster_run(c, prng_below(prng, 2 * SECOND));
    if (prng_chance(prng, 1, 2))
        (void)replicas_transfer_leader_at(c, key_of(s, (unsigned)prng_below(prng, KEYS)), prng);
    if (prng_chance(prng, 1, 3) && (s->up >> node & 1))
        sim_cluster_crash(c, node, SIM_CRASH_RANDOM, SECOND);
}

void side_loads_cut_links(struct side_loads *all)
{
    struct links s = { .load = *all->loads[SIDE_SOLO] };
    struct sim_cluster *c = s.load.cluster;
    struct prng *prng = &s.load.prng;
    s.nodes = sim_cluster_config(c)->nodes;
    s.up = (1u << s.nodes) - 1;
    s.load.timeout_ns = 3 * SECOND;
    for (unsigned key = 0; key < KEYS; key++)
        memcpy(s.keys[key], (uint8_t[]){ 0, 0, 0, 1, 'l', (uint8_t)('0' + key) },
               sizeof s.keys[key]);
    /* Without a node, a majority needs voters that may be cut from each other. */
    char why[256];
    unsigned down = side_random_node(&s.load);
    if (s.nodes > 3 && prng_chance(prng, 1, 2) && replicas_agree(c, why, sizeof why)) {
        s.up &= ~(1u << down);
        sim_cluster_keep_down(c, down);
        sim_cluster_crash(c, down, SIM_CRASH_RANDOM, SECOND);
    }
    for (unsigned cuts = prng_chance(prng, 1, 2) ? 1 : 2 * s.nodes; cuts > 0; cuts--)
        cut_a_link(&s);
    for (unsigned round = 0; round < ROUNDS; round++) {
        sim_cluster_run(c, prng_below(prng, 4 * SECOND));
        change_regions(&s);
        for (unsigned node = 0; node < s.nodes; node++)
            if (s.up >> node & 1)
                check_node(&s, node);
    }
    sim_cluster_restore_links(c);
    sim_cluster_allow_restart(c, down);
    sim_cluster_restart_soon(c);
    sim_cluster_run(c, s.up >> down & 1 ? SECOND : 10 * SECOND);
}
