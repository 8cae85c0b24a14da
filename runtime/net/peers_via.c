/* Finds a way to a store whose link is broken.
 *
 *   the store is silent, or an attempt to connect fails --> a probe through each of some other stores (relay.c)
 *   the first probe that the store answers              --> all takes that way, the fastest, until it fails
 *
 * Calls never wait for probes, and never try a way that has not worked. So if the store is down, they end as quickly as
 * without this file. The direct connection is still tried, and used as soon as it works.
 *
 * A store on the way may itself use such a way, so all stores that are connected at all reach each other. A message
 * travels as a call, whose response tells that it has arrived: so its sender adapts to the slowest link on the way. */
#include "peers_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "env/marks.h"

#define ROUND_NS (250 * MS)   /* least time between two rounds of probes */
#define PROBE_NS (2 * SECOND) /* for the answer to one */

static bool may_go_around(const struct net_peers_store *s)
{
    return s->peers->uses_relays != NULL && *s->peers->uses_relays && !s->has_refused;
}

struct net_peers_store *peers_via_of(const struct net_peers_store *s)
{
    if (s->via == NULL || s->via->store == 0 || peers_is_reachable(s) || !may_go_around(s))
        return NULL;
    struct net_peers_store *through = map_get_u64(&s->peers->stores, s->via->store);
    return through != NULL && peers_is_reachable(through) ? through : NULL;
}

void peers_via_failed(struct net_peers *p, uint64_t to, uint64_t through)
{
    struct net_peers_store *s = map_get_u64(&p->stores, to);
    if (s != NULL && s->via != NULL && s->via->store == through)
        s->via->store = 0;
}

void peers_via_call(struct net_peers_store *s, struct net_peers_store *through,
                    struct net_peer_call *call, uint8_t flags)
{
    env_mark(s->peers->env, ENV_MARK_REQUEST_RELAYED);
    struct net_peers *p = s->peers;
    flags |=
        (call->urgent ? NET_ENVELOPE_URGENT : 0) | (call->impatient ? NET_ENVELOPE_IMPATIENT : 0);
    net_peers_start_call(p, through,
                         &(struct net_envelope){ p->node_id, s->id, call->method, flags }, call);
    s->wanted = true; /* the link may work again */
    if (s->state == NET_PEER_IDLE)
        peers_conn_start(s);
}

static void probe_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct peers_probe *probe = container_of(call, struct peers_probe, call);
    struct net_peers_store *s = map_get_u64(&call->peers->stores, call->relayed_to);
    uint64_t through = probe->through;
    (void)body;
    probe->through = 0;
    if (rc != ERR_OK || peers_is_reachable(s) || peers_via_of(s) != NULL)
        return;
    logger_info(s->peers->log, "requests reach a store through another one",
                logger_per_value(logger_u64("store", s->id)), logger_u64("through", through));
    s->via->store = through;
    net_peers_end_calls(s,
                        /* only_impatient */ false); /* their callers can now do better than wait */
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
    if (!is_lost || !may_go_around(s) || s->is_express || p->closing || peers_via_of(s) != NULL)
        return;
    uint64_t now = env_now(p->env);
    if (s->via == NULL)
        s->via = calloc(1, sizeof *s->via);
    struct peers_via *via = s->via;
    if (via == NULL || now < via->next_round)
        return;
    via->next_round = now + ROUND_NS;
    struct peers_probe *probe = via->probes, *end = probe + PEERS_PROBES;
    for (size_t i = 0; i < p->stores.count; i++) {
        while (probe < end && probe->through != 0)
            probe++;
        if (probe == end)
            return;
        struct net_peers_store *through = next_store(p, &via->cursor);
        if (through->state == NET_PEER_IDLE && through != s)
            peers_conn_start(through); /* for the next round */
        if (!peers_is_reachable(through))
            continue;
        probe->through = through->id;
        probe->call = (struct net_peer_call){ .method = NET_ENVELOPE_PROBE,
                                              .deadline = now + PROBE_NS,
                                              .urgent = true,
                                              .impatient = true,
                                              .done = probe_done };
        peers_via_call(s, through, &probe->call, /* flags */ 0);
    }
}

struct message {
    struct net_peer_call call;
    size_t bytes;
};

static void message_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct message *m = container_of(call, struct message, call);
    struct net_peers_store *s = map_get_u64(&call->peers->stores, call->relayed_to);
    (void)body;
    /* the store may have been removed, and added again */
    if (s != NULL && s->via != NULL && s->via->load.asked - s->via->load.confirmed >= m->bytes) {
        if (rc == ERR_OK) {
            peers_load_arrived(&s->via->load, m->bytes, env_now(s->peers->env));
            s->loss_reported = false;
        } else {
            s->via->load.confirmed += m->bytes;
            net_peers_drop(s->peers, s->id, &(struct buf){ 0 });
        }
    }
    free(m);
}

void peers_via_send(struct net_peers_store *s, struct net_peers_store *through, uint16_t method,
                    struct buf *body, bool urgent)
{
    struct net_peers *p = s->peers;
    struct peers_load *load = &s->via->load;
    struct message *m = must_malloc(sizeof *m);
    struct buf whole = { 0 };
    uint8_t head[8 + 2], *at = head;
    put_u64(&at, p->incarnation);
    put_u16(&at, (uint16_t)p->starts.len);
    must_append(&whole, bytes_from(head, sizeof head));
    must_append(&whole, buf_bytes(&p->starts));
    must_append(&whole, buf_bytes(body));
    *m = (struct message){ { .method = method,
                             .body = buf_bytes(&whole),
                             .deadline = UINT64_MAX,
                             .urgent = urgent,
                             .impatient = true,
                             .done = message_done },
                           body->len };
    if (load->confirmed == load->asked)
        load->since = env_now(p->env);
    load->asked += body->len;
    peers_via_call(s, through, &m->call, NET_ENVELOPE_MESSAGE);
    buf_free(&whole);
    buf_free(body);
}

void peers_via_free(struct net_peers_store *s)
{
    for (unsigned i = 0; s->via != NULL && i < PEERS_PROBES; i++)
        if (s->via->probes[i].through != 0)
            (void)net_peers_cancel(&s->via->probes[i].call);
    free(s->via);
}
