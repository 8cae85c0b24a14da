#include "region_health.h"

#include "pd/check_proposal.h"
#include "pd/machines.h"

struct region_health_cluster region_health_cluster_of(const struct pd_store_view *stores,
                                                      size_t store_count, unsigned configured)
{
    struct pd_machines usable = { 0 };
    for (size_t i = 0; i < store_count; i++)
        if (strcmp(stores[i].state, "removed") != 0 && strcmp(stores[i].state, "gateway") != 0)
            pd_machines_add(&usable, &stores[i]);
    return (struct region_health_cluster){ stores, store_count, usable.count, configured };
}

unsigned region_health_wanted(const struct pd_region_view *region,
                              const struct region_health_cluster *cluster)
{
    unsigned wanted = region->replicas != 0 ? region->replicas : cluster->configured,
             usable = cluster->usable;
    /* with too few machines: their number, rounded down to an odd number */
    return usable < wanted ? usable - (usable > 0 && usable % 2 == 0) : wanted;
}

static bool is_state(const struct region_health_cluster *cluster, uint64_t store, const char *state)
{
    for (size_t i = 0; i < cluster->store_count; i++)
        if (cluster->stores[i].id == store)
            return strcmp(cluster->stores[i].state, state) == 0;
    return false;
}

bool region_health_is_awaited(const struct pd_region_view *region, const struct pd_peer_view *peer,
                              const struct region_health_cluster *cluster)
{
    bool has_answered = region->leader_store != 0 && peer->behind != PD_BEHIND_ALL;
    return region->starting && !has_answered && !is_state(cluster, peer->store, "down");
}

bool region_health_cannot_leave(const struct pd_region_view *region,
                                const struct region_health_cluster *cluster, uint64_t store)
{
    unsigned wanted = region->replicas != 0 ? region->replicas : cluster->configured;
    struct pd_machines others = { 0 }; /* that keep their voter, or can get one */
    bool is_there = false;
    for (size_t i = 0; i < cluster->store_count && others.count < wanted; i++)
        if (cluster->stores[i].id != store && strcmp(cluster->stores[i].state, "up") == 0)
            pd_machines_add(&others, &cluster->stores[i]);
    unsigned voters = 0, places = others.count;
    for (size_t i = 0; i < region->peer_count; i++) {
        const struct pd_peer_view *peer = &region->peers[i];
        voters += !peer->learner;
        is_there = is_there || peer->store == store;
    }
    if (region->is_short && region->places < places)
        places = region->places;
    return is_there && places < (voters < wanted ? voters : wanted);
}

static bool is_in_maintenance(const struct region_health_cluster *cluster, uint64_t store)
{
    for (size_t i = 0; i < cluster->store_count; i++)
        if (cluster->stores[i].id == store)
            return cluster->stores[i].maintenance_ms > 0;
    return false;
}

/* If the last known leader of a region is on a store that is down, the region has no leader. A store counts as down
 * only after much longer than an election takes, so a new leader would be known by now. */
struct region_health region_health_of(const struct pd_region_view *region,
                                      const struct region_health_cluster *cluster)
{
    struct region_health h = { .no_leader = (region->leader_store == 0 && !region->starting) ||
                                            is_state(cluster, region->leader_store, "down"),
                               .differs = region->differing > 0 };
    unsigned in_maintenance = 0; /* voters that are not caught up */
    for (size_t i = 0; i < region->peer_count; i++) {
        const struct pd_peer_view *peer = &region->peers[i];
        if (peer->learner)
            continue;
        h.voters++;
        if (pd_check_is_caught_up(peer) || region_health_is_awaited(region, peer, cluster))
            h.caught_up++;
        else
            in_maintenance += is_in_maintenance(cluster, peer->store);
    }
    bool lacks_voters = h.voters < region_health_wanted(region, cluster);
    h.degraded = !h.no_leader && (h.caught_up < h.voters || lacks_voters);
    h.expected = h.degraded && !lacks_voters && h.caught_up + in_maintenance == h.voters;
    return h;
}

bool region_health_is_bad(const struct region_health *h)
{
    return h->no_leader || h->degraded || h->differs;
}

struct region_health_counts region_health_count(const struct pd_view *view, unsigned configured)
{
    struct region_health_counts ret = { 0 };
    struct region_health_cluster cluster =
        region_health_cluster_of(view->stores, view->store_count, configured);
    for (size_t i = 0; i < view->region_count; i++) {
        struct region_health h = region_health_of(&view->regions[i], &cluster);
        ret.no_leader += h.no_leader;
        ret.degraded += h.degraded;
        ret.expected += h.expected;
    }
    return ret;
}
