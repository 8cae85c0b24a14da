/* Decides whether the node can serve requests: the answer of /readyz, of the metric flotilla_ready and of `flotilla
 * status`. */
#include <stdio.h>

#include "base/duration.h"
#include "cluster/founding.h"
#include "cluster/other_stores.h"
#include "node_int.h"
#include "status.h"

/* If a sync of the log takes longer than this, the disk counts as hung (docs/reference/troubleshooting.md). */
#define HUNG_NS (5000 * MS)
/* The node is not ready if the PD leader has answered no heartbeat for this long. An election takes less. */
#define SILENT_NS       (10000 * MS)
#define RECHECK_NS      (5000 * MS)  /* of all regions, while a store is out of reach */
#define CALM_RECHECK_NS (30000 * MS) /* otherwise */

/* Returns for how many ns the current sync of the log has been running; 0: none runs. */
static uint64_t sync_age(const struct node *n)
{
    uint64_t began = region_stats(n->regions)->sync_began;
    return began != 0 ? env_now(n->env) - began : 0;
}

/* Writes what is wrong with the node itself; "": nothing. */
static void describe_fault(const struct node *n, char *out, size_t len)
{
    out[0] = 0;
    if (n->state == NODE_FAILED)
        snprintf(out, len, "the store has failed: %s", n->failure);
    else if (n->state == NODE_OPENING)
        snprintf(out, len, "starting");
    else if (n->state != NODE_SERVING)
        snprintf(out, len, "stopping");
    else if (node_stores_why_waiting(n) != NULL)
        snprintf(out, len, "%s", node_stores_why_waiting(n));
    else if (region_stats(n->regions)->clock_suspect)
        snprintf(out, len, "the wall clock is wrong: nothing is served until it is right");
    else if (region_stats(n->regions)->storage.engine.paused_by != NULL)
        snprintf(out, len, "a flush has found no room: writes are refused");
    else if (region_stats(n->regions)->disk_full)
        snprintf(out, len, "the disk is nearly full: writes are refused");
    else if (n->disk_hangs)
        snprintf(out, len, "the disk has not answered a sync for %llu s",
                 (unsigned long long)(sync_age(n) / (1000 * MS)));
}

void node_why_not_ready(const struct node *n, char *out, size_t len)
{
    describe_fault(n, out, len);
    bool is_silent = node_pd_client_heartbeat_age(n->pd_client) > SILENT_NS;
    if (out[0] == 0 && (is_silent || n->is_unreplicated))
        node_founding_describe(n, out, len);
    if (out[0] == 0 && is_silent)
        snprintf(out, len, "no quorum for %llu s: the PD leader cannot be reached from here",
                 (unsigned long long)(node_pd_client_heartbeat_age(n->pd_client) / (1000 * MS)));
}

/* ---- The node's own regions ---- */

/* Returns the label `area` of a store; "": it has none. */
static const char *area_of(const struct node *n, uint64_t store)
{
    const struct pd_store *s = pd_metadata_find_store(node_pd_client_metadata(n->pd_client), store);
    for (unsigned i = 0; s != NULL && i < s->label_count; i++)
        if (strcmp(s->labels[i].key, "area") == 0)
            return s->labels[i].value;
    return "";
}

struct region_counts {
    const struct node *node;
    bool has_voter, has_majority, has_local; /* of any region */
    uint64_t own,
        lost; /* a region of its own without a majority in reach, and any such region; 0: none */
};

/* A region whose voters are spread over the areas must not take the nodes of all of them out of service. Nor must
 * region 1. */
static void tally_region(void *user, const struct region_info *region)
{
    struct region_counts *t = user;
    const struct node *n = t->node;
    unsigned voters = 0, reached = 0, in_area = 0;
    bool votes = false;
    for (const struct region_peer_info *p = region->peers; p < region->peers + region->peer_count;
         p++) {
        votes = votes || (p->voter && p->store == n->node_id);
        voters += p->voter;
        reached += p->voter && node_stores_is_in_reach(n, p->store);
    }
    t->has_voter = t->has_voter || votes;
    t->has_majority = t->has_majority || (votes && 2 * reached > voters);
    if (!votes || (t->has_local && 2 * reached > voters) || t->own != 0)
        return;
    for (const struct region_peer_info *p = region->peers; p < region->peers + region->peer_count;
         p++)
        in_area += p->voter && strcmp(area_of(n, p->store), area_of(n, n->node_id)) == 0;
    bool is_local = region->id != REGION_SYSTEM && 2 * in_area > voters;
    t->has_local = t->has_local || is_local;
    if (2 * reached > voters)
        return;
    t->lost = region->id;
    t->own = is_local ? region->id : 0;
}

static void check_regions(const struct node *n, bool reaches_store,
                          struct node_local_readiness *ret)
{
    struct region_counts t = { .node = n };
    region_each(n->regions, tally_region, &t);
    ret->has_quorum = t.has_majority;
    ret->has_local_keys = t.has_local;
    ret->why[0] = 0;
    if (t.own != 0 || (t.has_voter && !t.has_majority))
        snprintf(ret->why, sizeof ret->why,
                 "most replicas of region %llu cannot be reached from here",
                 (unsigned long long)(t.own != 0 ? t.own : t.lost));
    else if (!t.has_voter && !reaches_store)
        snprintf(ret->why, sizeof ret->why,
                 "this node has no regions, and no store can be reached from here");
}

/* Regions change their voters only with a majority. So the result mostly changes with the stores in reach. */
void node_why_not_ready_locally(const struct node *n, struct node_local_readiness *last, char *out,
                                size_t len)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    uint64_t reached = 0, now = env_now(n->env);
    bool has_trouble = last->why[0] != 0, reaches_store = false;
    for (const struct pd_store *s = m->stores; s < m->stores + m->store_count; s++) {
        struct net_peer_status peer;
        if (s->id == n->node_id || !net_peers_status(n->peers, s->id, &peer))
            continue;
        if (!node_stores_is_in_reach(n, s->id)) {
            has_trouble = has_trouble || peer.state != NET_PEER_IDLE;
            continue;
        }
        uint64_t identity[] = { s->id, s->incarnation };
        reached = map_hash_bytes(bytes_from(identity, sizeof identity), reached) | 1;
        /* The list also has the gateways that have connected, but without an incarnation. */
        reaches_store = reaches_store || s->incarnation != 0;
    }
    if (last->checked_at == 0 || reached != last->reached ||
        now - last->checked_at > (has_trouble ? RECHECK_NS : CALM_RECHECK_NS)) {
        check_regions(n, reaches_store, last);
        last->reached = reached;
        last->checked_at = now;
    }
    describe_fault(n, out, len);
    if (out[0] == 0)
        snprintf(out, len, "%s", last->why);
}

void node_notice_hung_disk(struct node *n)
{
    bool hangs = sync_age(n) > HUNG_NS;
    if (hangs && !n->disk_hangs)
        logger_error(n->log, "the log cannot be written: other stores take over until it can");
    else if (!hangs && n->disk_hangs)
        logger_warn(n->log, "the log can be written again");
    n->disk_hangs = hangs;
}
