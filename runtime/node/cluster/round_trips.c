#include "round_trips.h"

#include <string.h>

struct zone {
    const char *name;
    struct pd_round_trip nearest; /* store 0: none is measured */
    bool has_connection;          /* or an attempt is under way */
    uint64_t idle_store;          /* one to connect to; 0: none */
};

struct survey {
    struct zone zones[PD_ROUND_TRIPS_MAX];
    size_t zone_count;
    struct pd_round_trips others;
};

/* Stores without the label are one zone. Returns NULL if there are too many zones. */
static struct zone *zone_of(struct survey *s, const struct pd_store *store)
{
    const char *name = "";
    for (unsigned i = 0; i < store->label_count; i++)
        if (strcmp(store->labels[i].key, "zone") == 0)
            name = store->labels[i].value;
    for (size_t i = 0; i < s->zone_count; i++)
        if (strcmp(s->zones[i].name, name) == 0)
            return &s->zones[i];
    if (s->zone_count == PD_ROUND_TRIPS_MAX)
        return NULL;
    s->zones[s->zone_count] = (struct zone){ .name = name };
    return &s->zones[s->zone_count++];
}

static void add_if_room(struct pd_round_trips *list, struct pd_round_trip trip)
{
    if (trip.store != 0 && list->count < PD_ROUND_TRIPS_MAX)
        list->items[list->count++] = trip;
}

static void add_store(struct survey *s, struct zone *z, uint64_t id,
                      const struct net_peer_status *peer)
{
    if (peer->state == NET_PEER_IDLE && z->idle_store == 0)
        z->idle_store = id;
    z->has_connection |= peer->state != NET_PEER_IDLE && peer->state != NET_PEER_PAUSED;
    /* Without a connection, a measurement would grow old. */
    if (peer->state != NET_PEER_READY)
        return;
    struct pd_round_trip trip = { id, (double)peer->round_trip_ns / 1e6 };
    bool is_nearest = z->nearest.store == 0 || trip.ms < z->nearest.ms;
    add_if_room(&s->others, is_nearest ? z->nearest : trip);
    if (is_nearest)
        z->nearest = trip;
}

struct pd_round_trips node_round_trips_survey(struct net_peers *peers, const struct pd_metadata *m,
                                              uint64_t first)
{
    struct survey s = { .zone_count = 0 };
    struct pd_round_trips report = { .count = 0 };
    for (size_t i = 0; i < m->store_count; i++) {
        const struct pd_store *store = &m->stores[(first % m->store_count + i) % m->store_count];
        struct net_peer_status peer;
        struct zone *z;
        if (!store->gateway && net_peers_status(peers, store->id, &peer) &&
            (z = zone_of(&s, store)) != NULL)
            add_store(&s, z, store->id, &peer);
    }
    for (const struct zone *z = s.zones; z < s.zones + s.zone_count; z++) {
        add_if_room(&report, z->nearest);
        if (!z->has_connection)
            net_peers_connect(peers, z->idle_store);
    }
    for (size_t i = 0; i < s.others.count; i++)
        add_if_room(&report, s.others.items[i]);
    return report;
}
