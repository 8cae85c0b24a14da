/* Finds a way to a store whose link is broken.
 *
 *   the store is silent, or an attempt to connect fails --> a probe through each of some other stores (relay.c)
 *   the first probe that the store answers              --> calls take that way, which is the fastest one
 *
 * Calls never wait for probes, and never try a way that has not worked. So if the store is down, they end as quickly as
 * without this file. The direct connection is still tried, and used as soon as it works. */
#include "peers_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"

#define ROUND_NS (250 * MS)   /* least time between two rounds of probes */
#define PROBE_NS (2 * SECOND) /* for the answer to one */

struct net_peers_store *peers_via_of(const struct net_peers_store *s)
{
    if (s->via == NULL || s->via->store == 0 || peers_is_reachable(s) || s->has_refused)
        return NULL;
    struct net_peers_store *through = map_get_u64(&s->peers->stores, s->via->store);
    return through != NULL && peers_is_reachable(through) && through->conn->takes_relays ? through
                                                                                         : NULL;
}

void peers_via_failed(struct net_peers *p, uint64_t to, uint64_t through)
{
    struct net_peers_store *s = map_get_u64(&p->stores, to);
    if (s != NULL && s->via != NULL && s->via->store == through)
        s->via->store = 0;
}

static void probe_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct peers_probe *probe = container_of(call, struct peers_probe, call);
    struct net_peers_store *s = map_get_u64(&call->peers->stores, call->relayed_to);
    uint64_t through = probe->through;
    (void)body;
    probe->through = 0;
    if (rc != ERR_OK) {
        peers_via_failed(s->peers, s->id, through);
    } else if (!s->via->is_found) {
        if (s->via->store == 0)
            logger_info(s->peers->log, "requests reach a store through another one",
                        logger_per_value(logger_u64("store", s->id)),
                        logger_u64("through", through));
        s->via->is_found = true;
        s->via->store = through;
        if (!peers_is_reachable(s)) /* their callers can now do better than wait */
            net_peers_end_calls(s, /* only_impatient */ false);
    }
}

/* Returns the stores in turn, round and round. */
static struct net_peers_store *next_store(struct net_peers *p, size_t *cursor)
{
    struct map_entry *at = map_next(&p->stores, cursor);
    if (at == NULL) {
        *cursor = 0;
        at = map_next(&p->stores, cursor);
    }
    return at->value;
}

void peers_via_search(struct net_peers_store *s)
{
    struct net_peers *p = s->peers;
    bool is_lost = s->is_silent || (s->state != NET_PEER_READY && s->failures > 0);
    if (!is_lost || s->has_refused || s->is_express || !p->uses_relays || p->closing)
        return;
    uint64_t now = env_now(p->env);
    if (s->via == NULL)
        s->via = calloc(1, sizeof *s->via);
    struct peers_via *via = s->via;
    if (via == NULL || now < via->next_round)
        return;
    via->next_round = now + ROUND_NS;
    via->is_found = false;
    struct peers_probe *probe = via->probes, *end = probe + PEERS_PROBES;
    for (size_t i = 0; i < p->stores.count; i++) {
        while (probe < end && probe->through != 0)
            probe++;
        if (probe == end)
            return;
        struct net_peers_store *through = next_store(p, &via->cursor);
        if (through->state == NET_PEER_IDLE && through != s)
            peers_conn_start(through); /* for the next round */
        if (!peers_is_reachable(through) || !through->conn->takes_relays)
            continue;
        probe->through = through->id;
        probe->call = (struct net_peer_call){
            .deadline = now + PROBE_NS, .urgent = true, .impatient = true, .done = probe_done
        };
        net_peers_start_call(p, through,
                             &(struct net_envelope){ p->node_id, s->id, NET_ENVELOPE_PROBE,
                                                     NET_ENVELOPE_URGENT | NET_ENVELOPE_IMPATIENT },
                             &probe->call);
    }
}

void peers_via_free(struct net_peers_store *s)
{
    for (unsigned i = 0; s->via != NULL && i < PEERS_PROBES; i++)
        if (s->via->probes[i].through != 0)
            (void)net_peers_cancel(&s->via->probes[i].call);
    free(s->via);
}
