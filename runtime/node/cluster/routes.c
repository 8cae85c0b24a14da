#include "routes.h"

#include <stdlib.h>

#include "base/keys.h"
#include "other_stores.h"
#include "pd_client.h"
#include "base/codec.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/pdpb.h"
#include "node_int.h"
#include "reports.h"
#include "survey.h"

struct node_routes {
    struct node *node;
    struct buf region;     /* kv.Region of the last result */
    struct buf claimed;    /* of prefer_claim() */
    struct buf start, end; /* range of the last result */
    bool (*locate)(void *user, struct bytes key, struct region_info *ret); /* may be NULL */
    struct map near; /* by namespace: struct near_key */
};

/* ---- Lookup ------------------------------------------------------------------------------- */

/* Replaces a location from the cache by what a store claims, unless the cache knows a later split or merge. */
static bool prefer_claim(struct node_routes *p, struct bytes key,
                         struct pd_region_location *location)
{
    struct pd_report claim, cached;
    if (!node_survey_find(p->node->survey, key, &claim) ||
        (location->id != 0 && pd_report_read_region(location->region, &cached, NULL) == ERR_OK &&
         cached.region.version > claim.region.version))
        return false;
    buf_clear(&p->claimed);
    pd_report_put_region(&p->claimed, &claim.region);
    *location = (struct pd_region_location){ claim.region.id, claim.region.leader_store,
                                             buf_bytes(&p->claimed) };
    return true;
}

bool node_routes_find(struct node_routes *p, struct bytes key, struct kv_route *ret)
{
    struct node *n = p->node;
    struct pd_region_location cached = { 0 };
    struct region_info info;
    struct pd_report report;
    bool is_cached = pd_metadata_locate(node_pd_client_metadata(n->pd_client), key, &cached);
    is_cached = prefer_claim(p, key, &cached) || is_cached;
    buf_clear(&p->region);
    buf_clear(&p->start);
    buf_clear(&p->end);
    *ret = (struct kv_route){ .region_id = cached.id, .leader_store = cached.leader_store };
    /* a replica on this store is preferred to the cache */
    if (region_info_at(n->regions, key, &info) == ERR_OK ||
        (p->locate != NULL && p->locate(n->options.user, key, &info))) {
        node_reports_fill(&info, &report);
        pd_report_put_region(&p->region, &report.region);
        *ret = (struct kv_route){ .region_id = info.id, .leader_store = info.leader_store };
    } else if (!is_cached || pd_report_read_region(cached.region, &report, NULL) != ERR_OK) {
        return false;
    } else {
        must_append(&p->region, cached.region);
    }
    must_append(&p->start, report.region.start_key);
    if (!report.region.end_unbounded)
        must_append(&p->end, report.region.end_key);
    /* If the replica on this store knows no leader, the cache may know one. */
    if (ret->leader_store == 0 && ret->region_id == cached.id)
        ret->leader_store = cached.leader_store;
    ret->region = buf_bytes(&p->region);
    ret->start = buf_bytes(&p->start);
    ret->end = buf_bytes(&p->end);
    return true;
}

void node_routes_locate_with(struct node_routes *p,
                             bool (*locate)(void *user, struct bytes key, struct region_info *ret))
{
    p->locate = locate;
}

bool node_routes_find_row(struct node *n, uint32_t ns, struct bytes key, struct kv_route *ret)
{
    uint8_t encoded[REGION_KEY_MAX];
    return node_routes_find(n->routes, keys_encode(ns, key, encoded), ret);
}

uint64_t node_routes_nearest(const struct node *n, const struct kv_route *route)
{
    struct pd_report report;
    struct net_peer_status peer;
    uint64_t nearest = 0, shortest_ns = UINT64_MAX;
    if (pd_report_read_region(route->region, &report, NULL) != ERR_OK)
        return 0;
    for (size_t i = 0; i < report.region.peer_count; i++) {
        uint64_t store = report.region.peers[i].store;
        if (store == n->node_id)
            continue;
        net_peers_connect(n->peers, store); /* so that later reads know its distance */
        if (net_peers_status(n->peers, store, &peer) && peer.is_reachable && peer.via == 0 &&
            peer.round_trip_ns != 0 && peer.round_trip_ns < shortest_ns) {
            nearest = store;
            shortest_ns = peer.round_trip_ns;
        }
    }
    return nearest;
}

/* ---- A region in reach --------------------------------------------------------------------- */

#define NEAR_NS                                                                                    \
    (500 * MS) /* for which a choice is kept, because it looks at all regions of the store */

struct near_key {
    const struct node *node;
    uint32_t ns;
    enum nearness { NOT_NEAR, FOLLOWS, LEADS } nearness; /* of this store */
    struct buf key;
    uint64_t until; /* env_now() */
};

static void choose(struct near_key *near, struct bytes start)
{
    uint32_t ns;
    buf_clear(&near->key);
    if (take_u32_be(&start, &ns) && ns == near->ns)
        must_append(&near->key, start);
}

static void choose_if_nearer(void *user, const struct region_info *region)
{
    struct near_key *near = user;
    enum nearness nearness = region->leads ? LEADS : FOLLOWS;
    if (nearness > near->nearness &&
        storage_key_compare(near->ns + 1, BYTES(""), region->start) > 0 &&
        (region->end_unbounded ||
         storage_key_compare(near->ns, bytes_from("", 1), region->end) < 0) &&
        region->leader_store != 0 && node_stores_is_in_reach(near->node, region->leader_store)) {
        near->nearness = nearness;
        choose(near, region->start);
    }
}

struct bytes node_routes_near_key(struct node_routes *p, uint32_t ns)
{
    struct node *n = p->node;
    struct near_key *near = map_get_u64(&p->near, ns);
    struct pd_report claim;
    if (near == NULL)
        must(map_put_u64(&p->near, ns, near = must_calloc(1, sizeof *near), NULL));
    if (env_now(n->env) < near->until)
        return buf_bytes(&near->key);
    buf_free(&near->key);
    *near = (struct near_key){ .node = n, .ns = ns, .until = env_now(n->env) + NEAR_NS };
    region_each(n->regions, choose_if_nearer, near);
    if (near->nearness == NOT_NEAR && node_survey_find_in(n->survey, ns, &claim))
        choose(near, claim.region.start_key);
    return buf_bytes(&near->key);
}

/* ---- Regions as clients see them ---------------------------------------------------------- */

/* Clients divide batches and scans where a region begins. In a hash namespace that would be wrong: a row's key
 * is the client's key with a bucket number in front, so region boundaries are not client keys. So clients see each hash
 * namespace as a single region, and all other regions without the keys of hash namespaces:
 *
 *   regions         [a ................... 5:\x00\x08)[5:\x00\x08 .................. end
 *   clients see     [a ...... 5:)[5: ..... the hash namespace 5 ..... 6:)[6: ...... end */
struct shown_range {
    uint32_t ns, from, end; /* namespaces [from, end), among them `ns`; end 0: no end */
    bool hashed;            /* `ns` is a hash namespace itself */
};

/* If `other` is a hash namespace, shortens the shown range so that it ends before `other`, or begins after `other`. If
 * `other` is shown->ns itself, only sets `hashed`. */
static void exclude_hashed(void *user, const struct storage_namespace *other)
{
    struct shown_range *shown = user;
    if (other->mode.kind != MODE_HASH)
        return;
    if (other->id == shown->ns)
        shown->hashed = true;
    else if (other->id < shown->ns && other->id >= shown->from)
        shown->from = other->id + 1;
    else if (other->id > shown->ns && (shown->end == 0 || other->id < shown->end))
        shown->end = other->id;
}

/* Changes the range of the route's region to the range that clients of namespace `ns` see (see struct shown_range). */
void node_routes_narrow(struct node_routes *p, uint32_t ns, struct kv_route *route)
{
    struct shown_range shown = { .ns = ns };
    uint8_t from[4], end[4];
    struct pd_report report;
    struct buf region = { 0 };
    node_pd_client_namespaces(p->node->pd_client, exclude_hashed, &shown);
    if ((!shown.hashed && shown.from == 0 && shown.end == 0) ||
        pd_report_read_region(route->region, &report, NULL) != ERR_OK)
        return; /* there is no hash namespace, or the region is malformed */
    store_u32_be(from, shown.hashed ? ns : shown.from);
    store_u32_be(end, shown.hashed ? ns + 1 : shown.end);
    struct pd_region_view *r = &report.region;
    struct bytes from_key = bytes_from(from, sizeof from), end_key = bytes_from(end, sizeof end);
    if (shown.hashed || (shown.from != 0 && bytes_compare(from_key, r->start_key) > 0))
        r->start_key = from_key;
    if (shown.hashed ||
        (shown.end != 0 && (r->end_unbounded || bytes_compare(end_key, r->end_key) < 0))) {
        r->end_key = end_key;
        r->end_unbounded = false;
    }
    pd_report_put_region(&region, r);
    buf_clear(&p->start);
    must_append(&p->start, r->start_key);
    buf_free(&p->region);
    p->region = region;
    route->region = buf_bytes(&p->region);
    route->start = buf_bytes(&p->start);
}

/* Encodes by hand, because the route has its region encoded already (pd/report.h). */
static void handle_get_region(void *user, const struct node_call *call)
{
    struct node_routes *p = user;
    struct node *n = p->node;
    struct kv_route route;
    struct bytes in = call->request->body, key = bytes_from("", 0);
    struct pb_field f;
    while (pb_next(&in, &f))
        if (f.number == PB_GET_REGION_REQUEST_KEY && f.type == PB_BYTES)
            key = f.bytes;
    if (in.len != 0 || key.len < 4 || key.len > REGION_KEY_MAX) {
        node_call_fail(call, ERR_INVALID_ARGUMENT,
                       "a key begins with the four bytes of its namespace, and has at most 4100 "
                       "bytes",
                       0);
        return;
    }
    uint32_t ns = load_u32_be(key.data);
    bool hashed = node_pd_client_mode(n->pd_client, ns) == MODE_HASH;
    if (hashed)
        /* Cuts the key to the namespace id, so that every key of a hash namespace gets the namespace's first region.
         * It must always be the same region: clients cache it, and compare epochs to find the newer of two
         * responses. */
        key.len = 4;
    if (!node_routes_find(p, key, &route)) {
        node_call_fail(call, ERR_UNAVAILABLE,
                       "the region of that key is not known here yet: try again soon",
                       NODE_NO_LEADER_BACKOFF_MS);
        return;
    }
    /* In two cases the response names this node instead of the leader. On a gateway: its clients must send all requests
     * to the gateway. For a hash namespace: all clients get the same region, so its leader would get all requests. */
    if (config_is_gateway(&n->config) || hashed)
        route.leader_store = n->node_id;
    node_routes_narrow(p, ns, &route);
    const char *address =
        route.leader_store != 0 ? node_client_address(n, route.leader_store) : NULL;
    struct buf reply = { 0 };
    node_put_status(&reply, PB_GET_REGION_RESPONSE_STATUS, ERR_OK, (struct bytes){ 0 }, 0);
    pb_append_item(&reply, PB_GET_REGION_RESPONSE_REGION, route.region);
    pb_append_u64(&reply, PB_GET_REGION_RESPONSE_LEADER_STORE, route.leader_store);
    pb_append_bytes(&reply, PB_GET_REGION_RESPONSE_LEADER_ADDRESS,
                    BYTES(address != NULL ? address : ""));
    node_call_reply(call, ERR_OK, &reply);
    buf_free(&reply);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_GET_REGION, "GetRegion", handle_get_region, NEEDS_SOME_KEY, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
};

struct node_routes *node_routes_new(struct node *n)
{
    struct node_routes *p = must_calloc(1, sizeof *p);
    p->node = n;
    map_init(&p->near, n->node_id);
    NODE_CALLS_ADD(&n->calls, methods, p);
    return p;
}

void node_routes_free(struct node_routes *p)
{
    if (p == NULL)
        return;
    map_for_each(entry, &p->near) {
        buf_free(&((struct near_key *)entry->value)->key);
        free(entry->value);
    }
    map_free(&p->near);
    buf_free(&p->claimed);
    buf_free(&p->region);
    buf_free(&p->start);
    buf_free(&p->end);
    free(p);
}
