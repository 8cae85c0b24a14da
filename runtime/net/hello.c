/* The first frame of a connection (hello), and how peers are refused.
 *
 *   a client, or a store of this cluster    hello request -> hello response, then requests
 *   a peer that may not connect             hello response with the reason in its Status, then closed
 *   another protocol                        one line of text (an HTTP client: an HTTP response), then closed
 *
 * A hello has at most 4 KiB, and must arrive within hello_ms. */
#include "net_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hex.h"
#include "base/pb.h"
#include "fields/adminpb.h"
#include "net/status.h"

/* IDENTITY_SHOWN: bytes of an identity that are logged or sent as text; the rest is cut off */
enum { PROTOCOL_MIN = 1, PROTOCOL_MAX = 1, IDENTITY_SHOWN = 64 };

/* The fields of a HelloRequest (proto/adminpb.proto). */
struct hello {
    uint64_t protocol_min, protocol_max;
    uint64_t features, node_id, incarnation, version;
    struct bytes cluster_id, identity, starts, address, zone, directories;
};

static err_t hello_read(struct bytes body, struct hello *ret)
{
    struct hello h = { 0 };
    struct pb_field f;
    while (pb_next(&body, &f)) {
        if (f.number == PB_HELLO_REQUEST_PROTOCOL_MIN && f.type == PB_VARINT)
            h.protocol_min = f.value;
        else if (f.number == PB_HELLO_REQUEST_PROTOCOL_MAX && f.type == PB_VARINT)
            h.protocol_max = f.value;
        else if (f.number == PB_HELLO_REQUEST_CLUSTER_ID && f.type == PB_BYTES)
            h.cluster_id = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_IDENTITY && f.type == PB_BYTES)
            h.identity = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_FEATURES && f.type == PB_VARINT)
            h.features = f.value;
        else if (f.number == PB_HELLO_REQUEST_NODE_ID && f.type == PB_VARINT)
            h.node_id = f.value;
        else if (f.number == PB_HELLO_REQUEST_INCARNATION && f.type == PB_FIXED64)
            h.incarnation = f.value;
        else if (f.number == PB_HELLO_REQUEST_BOOTS && f.type == PB_BYTES)
            h.starts = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_ADDRESS && f.type == PB_BYTES)
            h.address = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_ZONE && f.type == PB_BYTES)
            h.zone = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_DIRECTORIES && f.type == PB_BYTES)
            h.directories = f.bytes;
        else if (f.number == PB_HELLO_REQUEST_VERSION && f.type == PB_VARINT)
            h.version = f.value;
    }
    if (body.len != 0)
        return ERR_CORRUPTION;
    *ret = h;
    return ERR_OK;
}

/* Writes an id of at most 16 bytes as hexadecimal digits. */
static const char *hex(struct bytes id, char out[36])
{
    return hex_print(bytes_from(id.data, id.len < 16 ? id.len : 16), out);
}

/* Checks a store or gateway. It must say to which cluster it belongs, and must not have the id of this node. It
 * must also be accepted by config.check_store. */
static err_t check_store(const struct net_conn *c, const struct hello *h, char *why, size_t size)
{
    const struct net_server *s = c->server;
    struct net_store_hello store = { h->node_id,  h->incarnation,     h->starts,
                                     h->address,  h->directories,     h->version,
                                     h->identity, .is_relayed = false };
    struct err e = { 0 };
    if (c->gateway)
        store = (struct net_store_hello){ .directories = h->directories,
                                          .version = h->version,
                                          .identity = h->identity };
    if (h->cluster_id.len == 0)
        snprintf(why, size, "store %llu does not say to which cluster it belongs",
                 (unsigned long long)h->node_id);
    else if (h->node_id == s->node_id)
        snprintf(
            why, size,
            "you say that you are store %llu, which is this node: it has the address of a lost "
            "store that is not removed yet, or a data directory was copied",
            (unsigned long long)h->node_id);
    else if (s->check_store == NULL || s->check_store(s->check_store_user, &store, &e) == ERR_OK)
        return ERR_OK;
    else
        snprintf(why, size, "%s", e.msg);
    return e.code != ERR_OK ? e.code : ERR_FAILED_PRECONDITION;
}

/* Asks the callback config.check_peer, which checks the peer's certificate, whether this peer may connect. */
static err_t check_peer(const struct net_conn *c, const struct hello *h, char *why, size_t size)
{
    const struct net_server *s = c->server;
    struct env_peer peer;
    struct err e = { 0 };
    if (s->check_peer == NULL)
        return ERR_OK;
    env_stream_peer(c->stream, &peer);
    err_t rc = s->check_peer(s->check_peer_user, &peer, h->node_id, &e);
    if (rc != ERR_OK)
        snprintf(why, size, "%s", e.msg);
    return rc;
}

static bool is_for_other_cluster(const struct net_server *s, const struct hello *h)
{
    return h->cluster_id.len > 0 && !bytes_equal(h->cluster_id, buf_bytes(&s->cluster_id));
}

/* Checks whether a peer may connect: its certificate, protocol and cluster, and for a store its id and data directory.
 * After an error `why` has the reason. */
static err_t check_hello(const struct net_conn *c, const struct hello *h, char *why, size_t size)
{
    const struct net_server *s = c->server;
    char ours[36], theirs[36];
    err_t rc = check_peer(c, h, why, size);
    if (rc != ERR_OK)
        return rc;
    if (h->protocol_min > PROTOCOL_MAX || h->protocol_max < PROTOCOL_MIN) {
        snprintf(why, size,
                 "you speak protocols %llu to %llu, this node %d to %d; upgrade the older side",
                 (unsigned long long)h->protocol_min, (unsigned long long)h->protocol_max,
                 PROTOCOL_MIN, PROTOCOL_MAX);
        return ERR_UPGRADE_REQUIRED;
    }
    if (is_for_other_cluster(s, h)) {
        snprintf(why, size,
                 "you ask for cluster %s, this node belongs to cluster %s; check the address",
                 hex(h->cluster_id, theirs), hex(buf_bytes(&s->cluster_id), ours));
        return ERR_FAILED_PRECONDITION;
    }
    if (!net_zone_is_valid(h->zone)) {
        snprintf(why, size, "a zone has at most %d bytes of UTF-8, without control characters",
                 NET_ZONE_MAX);
        return ERR_INVALID_ARGUMENT;
    }
    return h->node_id == 0 ? ERR_OK : check_store(c, h, why, size);
}

/* Records whether the peer has shown the certificate of a gateway, or encrypts without a certificate. */
static void read_certificate(struct net_conn *c)
{
    struct env_peer peer = { 0 };
    env_stream_peer(c->stream, &peer);
    c->stranger = peer.is_stranger;
    c->gateway = peer.is_gateway;
}

/* Sends the response to a hello: the result `rc` with its text, and the identity and limits of this node. Stores may
 * send larger frames than clients. */
static void answer_hello(struct net_conn *c, uint64_t id, err_t rc, const char *why, bool is_store)
{
    struct net_server *s = c->server;
    const struct net_limits *l = &s->limits;
    struct buf body = { 0 };
    /* 90 bytes are enough for the numbers, tags and lengths that are written below */
    size_t size = 90 + s->cluster_id.len + s->identity.len;
    if (net_status_append(&body, rc, why, 0) != ERR_OK || buf_reserve(&body, size) == NULL) {
        buf_free(&body);
        net_conn_close(c);
        return;
    }
    uint8_t *at = body.data + body.len;
    pb_put_u64(&at, PB_HELLO_RESPONSE_PROTOCOL, PROTOCOL_MAX);
    pb_put_bytes(&at, PB_HELLO_RESPONSE_CLUSTER_ID, buf_bytes(&s->cluster_id));
    pb_put_u64(&at, PB_HELLO_RESPONSE_NODE_ID, s->node_id);
    pb_put_bytes(&at, PB_HELLO_RESPONSE_IDENTITY, buf_bytes(&s->identity));
    pb_put_u64(&at, PB_HELLO_RESPONSE_FEATURES,
               NET_FEATURE_TRACES | NET_FEATURE_ZONES | NET_FEATURE_EXPRESS | NET_FEATURE_RELAY |
                   NET_FEATURE_POLL_PLACES);
    pb_put_u64(&at, PB_HELLO_RESPONSE_FRAME_MAX, is_store ? NET_FRAME_MAX : l->frame_max);
    pb_put_u64(&at, PB_HELLO_RESPONSE_INFLIGHT_MAX, l->inflight_max);
    pb_put_u64(&at, PB_HELLO_RESPONSE_IDLE_MS, l->idle_ms);
    pb_put_u64(&at, PB_HELLO_RESPONSE_VERSION, is_store ? s->version : 0);
    if (s->clock != NULL)
        pb_put_fixed64(&at, PB_HELLO_RESPONSE_HLC, s->clock(s->clock_user));
    if (s->empty_as != NULL)
        pb_put_fixed64(&at, PB_HELLO_RESPONSE_EMPTY_AS, *s->empty_as);
    body.len = (size_t)(at - body.data);
    struct net_frame f = { .kind = NET_FRAME_RESPONSE, .method = NET_HELLO, .request_id = id };
    net_out_frame_owned(c, &f, &body);
}

/* A store has connected again, so its older connections are closed. Otherwise old messages in their buffers could
 * arrive after newer messages on `c`. An express connection replaces only one of its kind.
 *
 * This happens at the second frame of `c`, because the hello would be too early. The store may have wanted to reach
 * another store, which had this address before. It then sees its mistake in the hello response, closes `c`, and
 * continues to use its older connection to this node. */
void net_hello_replace_older(struct net_conn *c)
{
    struct net_conn *older;
    c->must_replace_older = false;
    do {
        older = NULL;
        list_for_each(node, &c->server->conns) {
            struct net_conn *at = container_of(node, struct net_conn, link);
            if (at->store == c->store && at->id < c->id && at->state == NET_CONN_OPEN &&
                (at->is_express || !c->is_express))
                older = at;
        }
        if (older != NULL) {
            logger_info(c->server->log,
                        "a store has connected again: its older connection is closed",
                        logger_per_value(logger_u64("store", c->store)));
            /* may call callbacks that change the list, so the search starts again */
            net_conn_close(older);
        }
    } while (older != NULL);
}

/* Marks the connection as that of a store. Stores have other limits than clients. */
static void mark_as_store(struct net_conn *c, const struct hello *h)
{
    /* The connection was counted as a client's when it was accepted. If sending the hello response has failed,
     * net_conn_close() has already subtracted it. */
    c->server->clients -= c->store == 0 && c->state == NET_CONN_OPEN;
    c->store = h->node_id;
    c->incarnation = h->incarnation;
    c->caller.store = h->node_id;
    c->must_replace_older = true;
    c->is_express = (h->features & NET_FEATURE_EXPRESS) != 0;
}

/* Refuses a connection with an error frame, because the node has reached connections_max. */
static void refuse_full(struct net_conn *c)
{
    struct net_server *s = c->server;
    char text[160];
    snprintf(text, sizeof text,
             "the node has its limit of %u connections; close some, or raise connections_max",
             (unsigned)s->limits.connections_max);
    logger_warn(s->log, "too many connections, and all have requests under way",
                logger_u64("connections_max", s->limits.connections_max));
    s->stats.refused++;
    net_hello_refuse(c, ERR_RESOURCE_EXHAUSTED, text);
}

void net_hello_handle(struct net_conn *c, const struct net_frame *f)
{
    struct net_server *s = c->server;
    struct hello h;
    if (f->kind != NET_FRAME_REQUEST || f->method != NET_HELLO ||
        hello_read(f->body, &h) != ERR_OK) {
        s->stats.protocol_errors++;
        net_hello_refuse(c, ERR_FAILED_PRECONDITION,
                         "the first frame must be a hello request (method 1)");
        return;
    }
    char why[NET_WHY_MAX] = "";
    read_certificate(c);
    err_t rc = check_hello(c, &h, why, sizeof why);
    struct env_peer peer = { 0 };
    env_stream_peer(c->stream, &peer); /* now, because answer_hello() may close the stream */
    struct err e;
    if (rc == ERR_OK && h.node_id == 0 && s->check_user != NULL &&
        s->check_user(s->authorize_user, BYTES(peer.name), &e) != ERR_OK) {
        s->stats.refused++;
        net_hello_refuse(c, e.code, e.msg);
        return;
    }
    if (rc == ERR_OK && h.node_id == 0 && !net_server_take_place(c, peer.name)) {
        refuse_full(c);
        return;
    }
    if (rc == ERR_OK && s->draining) {
        rc = ERR_UNAVAILABLE;
        snprintf(why, sizeof why, "the node is stopping");
    }
    answer_hello(c, f->request_id, rc, why, h.node_id != 0);
    if (rc == ERR_OK) {
        net_conn_hello_ended(c);
        if (c->state == NET_CONN_HELLO) /* answer_hello() may have closed the connection */
            c->state = NET_CONN_OPEN;
        if (h.node_id == 0 && (h.features & NET_FEATURE_POLL_PLACES) != 0)
            c->poll_places = NET_POLL_PLACES_FACTOR * s->limits.inflight_max;
        c->caller.follows_redirects = (h.features & NET_FEATURE_REDIRECTS) != 0;
        if (h.node_id != 0)
            mark_as_store(c, &h);
        else if (h.zone.len > 0 && (c->zone = malloc(sizeof *c->zone)) != NULL)
            net_zone_set(c->zone, h.zone); /* without memory, it counts for the server's zone */
        net_server_update_stranger(c);
        return;
    }
    s->stats.refused++;
    s->stats.foreign_stores += h.node_id != 0 && is_for_other_cluster(s, &h);
    struct bytes who = h.identity;
    if (who.len > IDENTITY_SHOWN)
        who.len = IDENTITY_SHOWN;
    logger_warn(s->log, "a hello was refused", logger_text("peer", peer.address),
                logger_bytes("identity", who), logger_text("reason", why));
    net_conn_linger(c);
}

void net_hello_refuse(struct net_conn *c, err_t rc, const char *message)
{
    struct buf body = { 0 };
    if (net_status_append(&body, rc, message, 0) == ERR_OK) {
        /* net_status_append() writes a message with the Status as field 1; an error frame has only the Status. */
        struct bytes whole = buf_bytes(&body), status;
        struct pb_field field;
        status = pb_next(&whole, &field) ? field.bytes : (struct bytes){ 0 };
        net_out_frame(c, &(struct net_frame){ .kind = NET_FRAME_ERROR, .body = status });
    }
    buf_free(&body);
    net_conn_linger(c);
}

static bool is_http(struct bytes first)
{
    static const char *const methods[] = { "GET ", "POST", "HEAD", "PUT ", "DELE",
                                           "OPTI", "PATC", "CONN", "TRAC", "PRI " };
    for (size_t i = 0; i < sizeof methods / sizeof *methods; i++)
        if (bytes_starts_with(first, bytes_from(methods[i], 4)))
            return true;
    return false;
}

void net_hello_unknown_protocol(struct net_conn *c, struct bytes first)
{
    struct buf *identity = &c->server->identity;
    char line[256], text[512];
    if (bytes_starts_with(first, BYTES("\x16\x03"))) /* a TLS handshake */
        logger_warn(
            c->server->log, "an encrypted connection was refused",
            logger_text(
                "reason",
                "this node does not encrypt, but the other side has certificates or a password"));
    int n = snprintf(
        line, sizeof line,
        "%.*s: this port speaks Flotilla's binary protocol; use libflotilla or the flotilla program%s\n",
        (int)(identity->len > IDENTITY_SHOWN ? IDENTITY_SHOWN : identity->len),
        (const char *)identity->data,
        is_http(first) ? " (metrics and health have a port of their own)" : "");
    if (is_http(first))
        n = snprintf(
            text, sizeof text,
            "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n"
            "Connection: close\r\n\r\n%s",
            n, line);
    else
        memcpy(text, line, (size_t)n + 1);
    net_out_bytes(c, bytes_from(text, (size_t)n));
    net_conn_linger(c);
}
