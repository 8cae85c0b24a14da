/* For tests of namespaces: starts a simulated cluster with a second namespace, finds leaders, and changes regions. */

#include "base/duration.h"

enum { NS = 2 /* id of the second namespace */, NO_NODE = SIM_CLUSTER_NODES_MAX };

/* ---- Clusters ------------------------------------------------------------------------------- */

/* Returns the node that leads the region of an encoded key, and describes the region in `info`. Returns NO_NODE if the
 * region has no leader now. */
static inline unsigned leader_of(struct sim_cluster *c, struct bytes key, struct region_info *info)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (sim_cluster_is_up(c, i) &&
            region_info_at(node_regions(sim_cluster_node(c, i)), key, info) == ERR_OK &&
            info->leads)
            return i;
    return NO_NODE;
}

/* Waits until a node leads region 1, and returns that node. */
static inline unsigned wait_for_leader(struct sim_cluster *c)
{
    for (int tries = 0; tries < 300; tries++, sim_cluster_run(c, 100 * MS))
        for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
            if (sim_cluster_is_up(c, i) &&
                region_leads(node_regions(sim_cluster_node(c, i)), REGION_SYSTEM, NULL))
                return i;
    fail_msg("no node leads region 1");
    return NO_NODE;
}

struct namespace_write {
    struct region_write write;
    bool done;
};

static inline void namespace_written(struct region_write *w)
{
    ((struct namespace_write *)(void *)w)->done = true;
}

/* Proposes an encoded command to the leader of region 1, without the checks of a request, and waits until it is
 * applied. */
static inline void write_to_region_1(struct sim_cluster *c, enum command_kind kind,
                                     struct bytes body)
{
    struct command command;
    struct namespace_write w = { .write = { .commands = &command,
                                            .bodies = &body,
                                            .count = 1,
                                            .deadline = UINT64_MAX,
                                            .done = namespace_written } };
    struct err e = { 0 };
    CHECK_OK(command_decode(kind, body, &command, &e), e);
    region_propose(node_regions(sim_cluster_node(c, wait_for_leader(c))), &w.write);
    for (int i = 0; i < 10000 && !w.done; i++)
        sim_cluster_run(c, MS);
    CHECK(w.done && w.write.rc == ERR_OK);
}

/* Creates a namespace. `mode` goes into the log entry as it is: for example "hash:16", with the number of buckets. */
static inline void create_namespace(struct sim_cluster *c, uint32_t id, const char *name,
                                    const char *mode)
{
    struct buf body = { 0 };
    pb_append_u64(&body, 1, id);
    pb_append_bytes(&body, 2, BYTES(name));
    pb_append_bytes(&body, 3, BYTES(mode));
    write_to_region_1(c, COMMAND_NAMESPACE, buf_bytes(&body));
    buf_free(&body);
}

/* Starts all nodes and creates namespace NS. */
static inline void start_nodes(struct sim_cluster *c, const char *mode)
{
    struct err e = { 0 };
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, 10 * SECOND);
    create_namespace(c, NS, "tested", mode);
    sim_cluster_run(c, 2 * SECOND);
}

static inline struct sim_cluster *start_cluster(uint64_t seed, unsigned nodes, unsigned clients,
                                                const char *mode)
{
    struct sim_cluster_config config = { .seed = seed, .nodes = nodes, .clients = clients };
    struct sim_cluster *c = sim_cluster_new(&config);
    start_nodes(c, mode);
    return c;
}

/* Starts nodes 0 to stores - 1 as stores, node `stores` as a gateway, and one client. */
static inline struct sim_cluster *start_with_gateway(uint64_t seed, unsigned stores,
                                                     const char *mode)
{
    struct sim_cluster_config config = {
        .seed = seed, .nodes = stores + 1, .joiners = 1, .clients = 1
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    strcpy(sim_cluster_node_config(c, stores)->role, "gateway");
    start_nodes(c, mode);
    return c;
}

/* Waits until all replicas of each region have the same rows (replicas_agree()). Fails the test after two minutes. */
static inline void wait_until_equal(struct sim_cluster *c)
{
    char why[256] = "";
    for (int tries = 0; tries < 120; tries++) {
        sim_cluster_run(c, SECOND);
        if (replicas_agree(c, why, sizeof why))
            return;
    }
    fail_msg("%s", why);
}

/* ---- Changes of regions --------------------------------------------------------------------- */

/* Splits a region of namespace NS where this bucket begins. Returns false if that is not possible now. */
static inline bool split_at_bucket(struct sim_cluster *c, uint16_t bucket)
{
    uint8_t key[6];
    store_u32_be(key, NS);
    store_u16_be(key + 4, bucket);
    return replicas_split_at(c, bytes_from(key, sizeof key));
}

/* replicas_merge, replicas_step_move or replicas_transfer_leader */
typedef bool region_change(struct sim_cluster *c, unsigned node, struct prng *prng);

/* Calls `change` for each running node, until one node begins the change. Returns false if no node can. */
static inline bool change_any_region(struct sim_cluster *c, region_change *change,
                                     struct prng *prng)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (sim_cluster_is_up(c, i) && change(c, i, prng))
            return true;
    return false;
}
