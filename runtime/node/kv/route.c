/* Refusals that name the right store or region, as far as this node knows it. Each case, and its response:
 *
 *   the region is here, with a new epoch          EPOCH_NOT_MATCH, with the regions that cover the keys now
 *   no region here has the key                    NOT_LEADER, with the leader of the region that has it
 *   the region that the client named is not here  NOT_LEADER, if that region still has the key; else EPOCH_NOT_MATCH
 *
 * Instead of answering NOT_LEADER, this node may forward the request to the leader (forward.h). It forwards a
 * stale read to the nearest replica. */
#include "kv_int.h"

#include "base/must.h"
#include "fields/kvrpc.h"
#include "forward.h"

/* maximum number of regions in one refusal; the client learns the others from the refusals of its next requests */
enum { REGIONS_MAX = 16 };

/* Appends the regions that cover the keys, each once and in key order, encoded as the fields of EpochNotMatch. */
static void put_current_regions(struct kv *kv, const struct command *asked, uint32_t count,
                                struct buf *out)
{
    struct kv_route route;
    struct found {
        uint64_t id;
        struct buf start, region;
    } found[REGIONS_MAX];
    size_t n = 0;
    for (uint32_t i = 0; i < count && n < REGIONS_MAX; i++) {
        if (!kv->backend.find_route(kv->backend.self, asked[i].namespace_id, asked[i].key, &route))
            continue;
        /* insertion sort: find the region's index in `found`, and skip the region if it is there already */
        size_t at = 0;
        while (at < n && found[at].id != route.region_id &&
               bytes_compare(buf_bytes(&found[at].start), route.start) < 0)
            at++;
        if (at < n && found[at].id == route.region_id)
            continue;
        if (kv->backend.narrow_route != NULL)
            kv->backend.narrow_route(kv->backend.self, asked[i].namespace_id, &route);
        memmove(found + at + 1, found + at, (n++ - at) * sizeof *found);
        found[at] = (struct found){ .id = route.region_id };
        must_append(&found[at].start, route.start);
        must_append(&found[at].region, route.region);
    }
    for (size_t i = 0; i < n; i++) {
        pb_append_item(out, PB_EPOCH_NOT_MATCH_CURRENT, buf_bytes(&found[i].region));
        buf_free(&found[i].start);
        buf_free(&found[i].region);
    }
}

/* Returns true if the keys are in several regions, as far as this node knows. Then the client has to split the
 * batch. */
static bool are_in_several_regions(struct kv *kv, const struct command *asked, uint32_t count)
{
    struct kv_route route;
    uint64_t first_region = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (!kv->backend.find_route(kv->backend.self, asked[i].namespace_id, asked[i].key, &route))
            continue;
        if (first_region != 0 && route.region_id != first_region)
            return true;
        first_region = route.region_id;
    }
    return false;
}

/* Returns true if the request is a stale read, and is on its way to a replica. The client is not sent there: it would
 * take that store for the leader. */
static bool forward_to_nearest(struct kv *kv, const struct node_call *call,
                               const struct command *asked, const struct kv_route *route)
{
    if ((asked->stale_ms == 0 && asked->read_at == 0) || kv->backend.nearest_replica == NULL ||
        call->served->method->repeat != REPEAT_SAFE)
        return false;
    struct region_hint leader = { route->region_id, route->leader_store };
    return node_forward_stale(call, &leader, kv->backend.nearest_replica(kv->backend.self, route));
}

void kv_refuse(struct kv *kv, const struct node_call *call, err_t rc, const char *message,
               uint32_t backoff_ms, const struct region_hint *hint, const struct command *asked,
               uint32_t count)
{
    struct kv_route route;
    struct region_hint leader = *hint;
    bool hides_regions = kv->backend.hides_regions != NULL &&
                         kv->backend.hides_regions(kv->backend.self, asked->namespace_id);
    uint64_t named_region = hides_regions ? 0 : asked->region_id; /* 0: none */
    /* true: the region is not on this store, and this node knows which region has the key */
    bool has_route =
        rc == ERR_REGION_NOT_FOUND && kv->backend.find_route != NULL &&
        kv->backend.find_route(kv->backend.self, asked->namespace_id, asked->key, &route);
    bool names_old_region = has_route && named_region != 0 && named_region != route.region_id;
    if (names_old_region || (has_route && are_in_several_regions(kv, asked, count))) {
        rc = ERR_EPOCH_NOT_MATCH;
    } else if (has_route && forward_to_nearest(kv, call, asked, &route)) {
        return;
    } else if (has_route && route.leader_store != 0) {
        rc = ERR_NOT_LEADER;
        leader = (struct region_hint){ route.region_id, route.leader_store };
    }
    /* The replica here knows no leader. If only their link is broken, the routes still name it. */
    if (rc == ERR_NOT_LEADER && leader.leader_store == 0 && kv->backend.find_route != NULL &&
        kv->backend.find_route(kv->backend.self, asked->namespace_id, asked->key, &route) &&
        node_forward_reaches(call, route.leader_store))
        leader = (struct region_hint){ route.region_id, route.leader_store };
    if (rc == ERR_NOT_LEADER && node_forward(call, &leader, /* client_follows */ named_region != 0))
        return;
    if (rc == ERR_EPOCH_NOT_MATCH && kv->backend.find_route != NULL) {
        struct buf current = { 0 };
        put_current_regions(kv, asked, count, &current);
        node_call_epoch_not_match(call, message, buf_bytes(&current));
        buf_free(&current);
    } else {
        node_call_refuse(call, rc, message, backoff_ms, &leader);
    }
}

void kv_op_refuse(struct kv_op *op, err_t rc, const char *message, uint32_t backoff_ms,
                  const struct region_hint *hint, const struct command *asked, uint32_t count)
{
    kv_refuse(op->kv, &op->call, rc, message, backoff_ms, hint, asked, count);
    kv_op_end(op);
}
