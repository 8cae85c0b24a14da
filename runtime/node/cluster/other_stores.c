#include "other_stores.h"

#include <stdio.h>

#include "base/duration.h"
#include "migrate/migrate.h"
#include "node_int.h"
#include "pd_client.h"
#include "store_check.h"
#include "tls/tls.h"

/* Sends Raft messages to another store. Drops them while this store's disk hangs, so that the other stores elect new
 * leaders: a leader on this store could not complete any write. */
static void send_with(struct node *n, uint64_t store, struct buf *body, bool urgent)
{
    if (n->options.sends_batch != NULL)
        n->options.sends_batch(n->options.user, buf_bytes(body));
    if (n->disk_hangs)
        net_peers_drop(n->peers, store, body);
    else if (urgent)
        net_peers_send_urgent(n->peers, store, NET_RAFT, body);
    else
        net_peers_send(n->peers, store, NET_RAFT, body);
}

static void send_batch(void *user, uint64_t store, struct buf *body)
{
    send_with(user, store, body, /* urgent */ false);
}

static void send_urgent_batch(void *user, uint64_t store, struct buf *body)
{
    send_with(user, store, body, /* urgent */ true);
}

static struct region_link_load load_of(void *user, uint64_t store)
{
    struct net_peer_load load = net_peers_load(((const struct node *)user)->peers, store);
    return (struct region_link_load){ .backlog = load.backlog, .carried = load.carried };
}

static bool is_connected(void *user, uint64_t store)
{
    const struct node *n = user;
    struct net_peer_status peer;
    return net_peers_status(n->peers, store, &peer) &&
           (peer.state == NET_PEER_READY || peer.via != 0);
}

static uint64_t round_trip_of(void *user, uint64_t store)
{
    const struct node *n = user;
    struct net_peer_status peer;
    net_peers_connect(n->peers, store); /* for the next time */
    return net_peers_status(n->peers, store, &peer) && peer.state == NET_PEER_READY
               ? peer.round_trip_ns
               : 0;
}

struct region_transport node_stores_transport(struct node *n)
{
    return (struct region_transport){ .send = send_batch,
                                      .send_urgent = send_urgent_batch,
                                      .load = load_of,
                                      .round_trip_ns = round_trip_of,
                                      .is_connected = is_connected,
                                      .user = n };
}

err_t node_stores_handle_push(void *user, uint64_t store, uint64_t incarnation, uint16_t method,
                              struct bytes body)
{
    struct node *n = user;
    struct err e = { 0 };
    err_t rc = node_pd_client_check_store(n->pd_client, store, incarnation, &e);
    if (rc == ERR_OK && method == NET_RAFT)
        rc = region_store_receive(n->regions, store, body, &e);
    else if (rc == ERR_OK && method == NET_WAKE)
        rc = node_pd_client_handle_wake(n->pd_client, store, body, &e);
    else if (rc == ERR_OK)
        rc = err_set(&e, ERR_UNIMPLEMENTED, "unknown push method %u", (unsigned)method);
    if (rc != ERR_OK)
        logger_warn(n->log, "a message of another store was refused", logger_u64("store", store),
                    logger_err(&e));
    return rc;
}

static void peer_unreachable(void *user, uint64_t store)
{
    struct node *n = user;
    if (n->regions != NULL)
        region_store_unreachable(n->regions, store);
}

/* Another store has refused this one. This node ends only after DATA_LOSS and ALREADY_EXISTS: other errors, such as
 * those about clocks or addresses, may go away. */
static void peer_refused_us(void *user, uint64_t store, err_t rc, struct bytes why)
{
    struct node *n = user;
    char text[600];
    (void)store;
    snprintf(text, sizeof text, "%.*s", (int)why.len, (const char *)why.data);
    if (rc == ERR_DATA_LOSS || rc == ERR_ALREADY_EXISTS)
        n->hooks->rejected(n, node_store_check_says_removed(text) ? ERR_FAILED_PRECONDITION : rc,
                           text);
}

static err_t check_program(void *user, uint64_t store, uint64_t version, struct bytes identity,
                           struct err *e)
{
    const struct node *n = user;
    return migrate_check_peer(node_pd_client_metadata(n->pd_client),
                              node_pd_client_min_version(n->pd_client),
                              &(struct migrate_peer){ store, version, identity }, e);
}

/* The identity is checked before the program, so that a removed store gets the error that stops it. */
err_t node_stores_handle_hello(void *user, const struct net_store_hello *hello, struct err *e)
{
    struct node *n = user;
    struct storage_starts starts;
    err_t rc = node_store_check_hello(n->store_check, hello, e);
    if (rc == ERR_OK && !hello->is_relayed)
        rc = check_program(n, hello->store, hello->version, hello->identity, e);
    if (rc == ERR_OK && hello->store != 0 &&
        storage_starts_decode(hello->starts, &starts) == ERR_OK)
        node_pd_client_store_moved(n->pd_client, hello->store, &starts, hello->address);
    return rc;
}

const char *node_client_address(struct node *n, uint64_t store)
{
    struct net_peer_status peer;
    const struct pd_store *s = pd_metadata_find_store(node_pd_client_metadata(n->pd_client), store);
    if (store == n->node_id)
        return n->advertised_ip;
    /* `reached` is the IP address and port of the last connection to that store, or "" */
    if (net_peers_status(n->peers, store, &peer) && peer.reached[0] != 0)
        return peer.reached;
    return s != NULL && s->address[0] != 0 ? s->address : NULL;
}

bool node_stores_may_be_cut_off(const struct node *n)
{
    /* the election of a PD leader is usually shorter */
    return node_pd_client_heartbeat_age(n->pd_client) > UINT64_C(3000000000);
}

bool node_stores_is_in_reach(const struct node *n, uint64_t store)
{
    struct net_peer_status peer;
    return store == n->node_id || (net_peers_status(n->peers, store, &peer) && peer.is_reachable);
}

const char *node_stores_why_cut_off(void *self, char *room, size_t size)
{
    struct node *n = self;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct net_peer_status peer;
    room[0] = '\0';
    for (size_t i = 0; i < m->store_count; i++) {
        const struct pd_store *s = &m->stores[i];
        if (s->gateway || s->desired_state == PD_STORE_REMOVED ||
            !net_peers_status(n->peers, s->id, &peer))
            continue;
        if (peer.state == NET_PEER_READY)
            return NULL;
        if (peer.why[0] != '\0')
            snprintf(room, size,
                     "this gateway is connected to no store. Its last error, with store %llu: %s",
                     (unsigned long long)s->id, peer.why);
    }
    return room[0] != '\0' ? room : NULL;
}

const char *node_stores_why_waiting(const struct node *n)
{
    const char *why = migrate_why_gateway_waits(node_pd_client_version(n->pd_client));
    return why != NULL && config_is_gateway(&n->config) ? why : NULL;
}

void node_stores_tick(const struct node *n)
{
    const char *why = node_stores_why_waiting(n);
    if (why != NULL && (env_now(n->env) - n->opened) / SECOND % 10 == 1)
        logger_warn(n->log, "requests are refused", logger_text("reason", why));
}

static const char *last_tls_refusal(void *self)
{
    const struct node *n = self;
    return n->options.tls != NULL ? tls_refusal(n->options.tls) : "";
}

static void put_directories(void *self, struct buf *out)
{
    const struct node *n = self;
    node_store_check_put_directories(n->store_check, out);
}

err_t node_stores_open(struct node *n, struct err *e)
{
    static const bool always = true;
    snprintf(n->identity, sizeof n->identity, "flotilla/%s", n->options.version);
    uint8_t starts[STORAGE_STARTS_MAX];
    size_t len = storage_starts_encode(storage_starts(n->store), starts);
    struct net_peers_config c = {
        .cluster_id = bytes_from(n->cluster_id, sizeof n->cluster_id),
        .node_id = n->node_id,
        .incarnation = storage_ident(n->store)->incarnation,
        .starts = bytes_from(starts, len),
        .identity = n->identity,
        .version = STORAGE_VERSION,
        /* a store is silent after 1.5 to 2 s, like a leader whose followers elect another */
        .limits.ping_ms = 500,
        .limits.confirm_bytes = n->options.limits != NULL ? n->options.limits->link_bytes / 8 : 0,
        .has_express = true,
        .uses_relays = n->options.uses_relays != NULL ? n->options.uses_relays : &always,
        .unreachable = peer_unreachable,
        .refused = peer_refused_us,
        .check_program = check_program,
        .tls_refusal = last_tls_refusal,
        .put_directories = put_directories,
        .user = n
    };
    return net_peers_open(n->env, n->log, &c, &n->peers, e);
}
