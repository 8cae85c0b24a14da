/* The nodes of peers_fixture.inc in the simulator, each on its own machine. They have no storage and no regions. */
#include "peers_fixture.inc"
#include "sim_world/world.h"

static const uint64_t ms = 1000000, second = 1000000000;
static struct sim_world *worlds[NODES + 1];
static struct node nodes[NODES + 1], *const a = &nodes[1], *const b = &nodes[2];
static unsigned node_count;

static void turn(void)
{
    CHECK(sim_world_turn(worlds[1]));
}

static struct env *the_env(void)
{
    return sim_world_env(worlds[1]);
}

static void run(uint64_t ns)
{
    sim_world_run_for(worlds[1], ns);
}

/* Starts `n` machines with a node on each. The nodes do not know each other's addresses yet. */
static void begin(uint64_t seed, unsigned n)
{
    node_count = n;
    for (unsigned i = 1; i <= n; i++) {
        worlds[i] = i == 1 ? sim_world_new(seed, NULL) : sim_world_add(worlds[1], NULL);
        node_open(&nodes[i], sim_world_env(worlds[i]), i);
    }
}

static void finish(void)
{
    for (unsigned i = 1; i <= node_count; i++)
        node_close(&nodes[i]);
    for (unsigned i = node_count; i >= 1; i--)
        sim_world_close(worlds[i]);
}

/* Opens the connections of node `a` again with these limits, and tells it the address of `b`. */
__attribute__((unused)) static void reopen_with_limits(struct net_peers_limits limits)
{
    net_peers_close(a->peers);
    open_peers(a, NULL, limits);
    add_store(a, b);
}
