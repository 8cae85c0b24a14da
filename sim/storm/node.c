/* In runs with transactions each store has a bare node (node/bare.h): the product's coordinator, sweeper and watches.
 *
 * Nodes call each other over the simulated network, whose links are blocked together with those of wire.c. A node
 * takes the route of a key that it has no replica of from another store, and keeps it for a while. */
#include "storm_int.h"

#include <assert.h>

#include "base/codec.h"
#include "config/config.h"
#include "node/bare.h"
#include "sim_storm/limits.h"
#include "txn/step.h"

static bool ask_for_route(struct storm *s, struct bytes key, struct region_info *ret)
{
    uint64_t first = storm_random(s, 0, s->draw.stores - 1);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        const struct storm_machine *m = &s->machines[(first + i) % s->draw.stores];
        if (storm_machine_is_up(m) && m->node != NULL &&
            region_info_at(m->regions, key, ret) == ERR_OK)
            return true;
    }
    return false;
}

static struct bytes keep_key(uint8_t room[8], struct bytes key)
{
    uint8_t *at = room;
    assert(key.len <= 8);
    put_bytes(&at, key);
    return bytes_from(room, key.len);
}

static bool locate(void *machine, struct bytes key, struct region_info *ret)
{
    struct storm_machine *m = machine;
    struct storm *s = m->storm;
    struct storm_route *oldest = m->routes;
    for (struct storm_route *r = m->routes; r < m->routes + STORM_REGIONS_MAX; r++) {
        if (storm_now(s) < r->until_ns && bytes_compare(r->info.start, key) <= 0 &&
            (r->info.end_unbounded || bytes_compare(key, r->info.end) < 0)) {
            *ret = r->info;
            return true;
        }
        oldest = r->until_ns < oldest->until_ns ? r : oldest;
    }
    if (!ask_for_route(s, key, ret))
        return false;
    if (s->calm || ret->leader_store == 0)
        return true;
    oldest->info = *ret;
    oldest->info.start = keep_key(oldest->start, ret->start);
    oldest->info.end = keep_key(oldest->end, ret->end);
    oldest->info.middle = BYTES("");
    oldest->info.zones = NULL;
    oldest->until_ns = storm_now(s) + storm_random(s, 0, 500 * MS);
    return true;
}

static void set_config(const struct storm_machine *m, struct config *config)
{
    const struct storm_draw *d = &m->storm->draw;
    config_defaults(config);
    strcpy(config->data_dir, m->config.path);
    config->hlc.max_offset_ms = d->region.max_offset_ms;
    config->region.lease_reads = !d->region.without_leases;
    config->cluster.count = d->stores;
    for (unsigned i = 0; i < d->stores; i++) {
        struct config_store *store = &config->cluster.stores[i];
        store->id = i + 1;
        snprintf(store->address, sizeof store->address, "10.0.0.%u:7700", i + 1);
    }
    strcpy(config->address, config->cluster.stores[m->id - 1].address);
}

void storm_node_open(struct storm_machine *m)
{
    struct storm *s = m->storm;
    struct config config;
    struct err e = { 0 };
    struct node_bare_options options = { .node = { .env = m->env,
                                                   .log = m->log,
                                                   .config = &config,
                                                   .version = "storm",
                                                   .txn_limits = &m->txn_limits,
                                                   .user = m },
                                         .store = m->storage,
                                         .regions = m->regions,
                                         .locate = locate };
    set_config(m, &config);
    config.watch.buffer_bytes = storm_random_scaled(s, 512, 64 << 10);
    config.region.scan_rows_max = (uint32_t)storm_random_scaled(s, 1, 32);
    limits_draw_txn(&s->prng, &m->txn_limits);
    limits_draw_procedures(&s->prng, &config);
    if (m->txn_limits.reply.part_bytes > TXN_RESULT_MAX) /* it must fit into the smallest segment */
        m->txn_limits.reply.part_bytes = TXN_RESULT_MAX;
    m->txn_limits.watch.page_bytes = s->draw.txn.watch_page_bytes;
    /* keys are overwritten so soon that few would see the end of their lease otherwise */
    m->txn_limits.sweep.pause_ms = (uint32_t)storm_random_scaled(s, 10, s->draw.txn.sweep_max_ms);
    if (storm_chance(s, 40 * PERCENT)) /* most faults are over long before the default */
        m->txn_limits.step_ms = (uint32_t)storm_random_scaled(s, 10, 1000);
    if (node_bare_open(&options, &m->node, &e) != ERR_OK)
        storm_fail(s, "the node of store %u does not start: %s", (unsigned)m->id, e.msg);
    storm_txns_heartbeat(m);
    storm_txns_push(m);
    m->cut_links = 0;
    for (unsigned i = 0; i < s->draw.stores; i++)
        s->machines[i].cut_links &= ~(1u << m->id);
}

void storm_nodes_update(struct storm *s)
{
    const struct storm_machine *end = s->machines + s->draw.stores;
    for (struct storm_machine *m = s->machines; m < end; m++) {
        if (m->node == NULL)
            continue;
        for (struct storm_machine *to = s->machines; to < end; to++) {
            bool cut = storm_now(s) < s->cut_until[m->id][to->id];
            if (to == m || to->node == NULL || cut == (m->cut_links >> to->id & 1))
                continue;
            sim_world_cut_link(m->world, to->world, cut);
            m->cut_links ^= 1u << to->id;
        }
        if (m->cut_links == 0)
            storm_txns_confirm_mode(m);
    }
}
