/* The last stage of a run: a node serves a key whose majority it reaches, although it does not reach region 1.
 *
 *   push 1 --> cut --> perhaps push 2, on the side of region 1 --> perhaps a restart --> a call through each node
 *
 * It needs a region whose majority can be without that of region 1, and so at least four nodes. */
#include "side_int.h"

#include "command.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "sim_txn/call.h"

struct cut {
    struct side_load load;
    unsigned key;
    uint32_t side; /* a bit for each node */
    struct sim_call call;
};

/* Returns a bit for each node with a voter of the key's region; 0: it has no leader. */
static uint32_t voters_at(struct sim_cluster *c, struct bytes key)
{
    struct region_info region;
    unsigned leader;
    uint32_t voters = 0;
    if (!replicas_find_leader(c, key, &leader) ||
        region_info_at(node_regions(sim_cluster_node(c, leader)), key, &region) != ERR_OK)
        return 0;
    for (unsigned node = 0; node < sim_cluster_config(c)->nodes; node++) {
        struct region_info own;
        if (!sim_cluster_is_up(c, node) ||
            region_info(node_regions(sim_cluster_node(c, node)), region.id, &own) != ERR_OK)
            continue;
        for (size_t i = 0; i < region.peer_count; i++)
            if (region.peers[i].voter && region.peers[i].id == own.peer_id)
                voters |= 1u << node;
    }
    return voters;
}

static bool has_majority(uint32_t side, uint32_t voters)
{
    return 2 * __builtin_popcount(side & voters) > __builtin_popcount(voters);
}

static bool draw_side(struct cut *s)
{
    struct sim_cluster *c = s->load.cluster;
    uint8_t room[16];
    for (int tries = 0; tries < 50; tries++) {
        s->key = (unsigned)prng_below(&s->load.prng, TRACKER_KEYS);
        s->side = (uint32_t)prng_below(&s->load.prng, 1u << sim_cluster_config(c)->nodes);
        if (has_majority(s->side, voters_at(c, tracker_encoded_key(SIDE_NS_SOLO, s->key, room))) &&
            has_majority(~s->side, voters_at(c, bytes_from("\0\0\0\0", 4))))
            return true;
    }
    return false;
}

static unsigned draw_node(struct cut *s, uint32_t nodes)
{
    unsigned node;
    do
        node = side_random_node(&s->load);
    while (!(nodes >> node & 1));
    return node;
}

/* Runs a command on the side of region 1. The caller frees it. */
static struct sim_command *run_command(struct cut *s, const char *name, struct value *arguments)
{
    char ns[16];
    snprintf(ns, sizeof ns, "side%u", SIDE_NS_SOLO);
    value_set_text(arguments, "namespace", ns);
    struct sim_command *command =
        sim_command_start(s->load.cluster, draw_node(s, ~s->side), name, arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(s->load.cluster, 10 * MS);
    return command;
}

/* Pushes a procedure that returns `tag`. True if `flotilla app push` would exit with 0 within `seconds`. */
static bool push(struct cut *s, unsigned tag, unsigned seconds)
{
    struct value *arguments = value_new(VALUE_MAP), *files = value_set(arguments, "files");
    char text[100];
    snprintf(text, sizeof text, "return function(tx) tx:get('%u') return %u end", s->key, tag);
    value_put_list(files);
    struct value *file = value_add(files);
    value_put_map(file);
    value_set_text(file, "name", "procedures/tag.lua");
    value_set_text(file, "text", text);
    struct sim_command *command = run_command(s, "app.push", arguments);
    uint64_t revision = command->rc == ERR_OK ? value_get_u64(command->result, "revision", 0) : 0;
    bool has_ended = false;
    for (; revision != 0 && seconds > 0 && !has_ended; seconds--) {
        sim_cluster_run(s->load.cluster, SECOND);
        sim_command_free(command);
        command = run_command(s, "app.history", value_new(VALUE_MAP));
        has_ended = command->rc == ERR_OK && side_push_has_ended(command->result, revision);
    }
    sim_command_free(command);
    return has_ended;
}

static void answered(struct side_load *load, size_t node, err_t rc, struct bytes response)
{
    (void)node;
    (void)!sim_call_take(&container_of(load, struct cut, load)->call, rc, response);
}

static void check_call(struct cut *s, unsigned node, unsigned oldest_tag)
{
    struct sim_cluster *c = s->load.cluster;
    uint64_t until = sim_cluster_now(c) + 30 * SECOND;
    s->call = (struct sim_call){ .ns = SIDE_NS_SOLO,
                                 .procedure = BYTES("tag"),
                                 .once = { .kind = NET_ONCE_AT_LEAST, .home = NET_ONCE_NO_HOME } };
    do {
        struct buf body = { 0 };
        sim_cluster_run(c, 100 * MS);
        sim_call_encode(&s->call, &body);
        side_send(&s->load, node, NET_CALL, &body, node, answered);
        side_wait(&s->load);
    } while (s->call.once.state != NET_ONCE_ENDED && sim_cluster_now(c) < until);
    struct bytes result = buf_bytes(&s->call.result);
    if (s->call.rc != ERR_OK)
        side_fail(
            &s->load,
            "n%u reaches the majority of key %u, but without region 1 it refuses a call: %s %.*s",
            node + 1, s->key, err_name(s->call.rc), (int)result.len,
            result.len > 0 ? (const char *)result.data : "");
    else if (result.len != 2 || result.data[1] < oldest_tag)
        side_fail(&s->load,
                  "without region 1, n%u begins a call with code that a push has replaced",
                  node + 1);
    sim_call_free(&s->call);
}

void side_loads_cut_region_1(struct side_loads *all)
{
    struct cut s = { .load = *all->loads[SIDE_CALLS] };
    struct sim_cluster *c = s.load.cluster;
    unsigned nodes = sim_cluster_config(c)->nodes, oldest_tag = 1;
    s.load.timeout_ns = 5 * SECOND;
    if (!draw_side(&s))
        return;
    bool is_pushed = false;
    for (int tries = 0; tries < 2 && !is_pushed; tries++)
        is_pushed = push(&s, 1, 30);
    if (!is_pushed) {
        side_fail(&s.load, "after all faults ended, a push does not reach all regions");
        return;
    }
    sim_cluster_trace(c, "side", "cuts the nodes 0x%x from region 1", s.side);
    for (unsigned from = 0; from < nodes; from++)
        for (unsigned to = 0; to < nodes; to++)
            if ((s.side >> from & 1) != (s.side >> to & 1))
                sim_cluster_cut_link(c, from, to);
    sim_cluster_run(c, prng_below(&s.load.prng, 10 * SECOND));
    if (prng_chance(&s.load.prng, 1, 2) && push(&s, 2, 12))
        oldest_tag = 2;
    if (prng_chance(&s.load.prng, 2, 3))
        sim_cluster_crash(c, draw_node(&s, s.side), SIM_CRASH_RANDOM, SECOND);
    for (unsigned node = 0; node < nodes && all->error[0] == '\0'; node++)
        if (s.side >> node & 1)
            check_call(&s, node, oldest_tag);
    sim_cluster_restore_links(c);
    sim_cluster_run(c, 10 * SECOND);
}
