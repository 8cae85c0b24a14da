/* The command region.check: copies the facts of all regions at one moment for lua/lib/region_check.lua. */
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"
#include "dispatcher/dispatcher.h"
#include "monitoring/region_health.h"
#include "node_int.h"
#include "pd/heartbeat.h"
#include "script/report.h"

#define PAUSE_NS (250 * MS) /* not shorter, because each attempt copies all regions */

node_command_start node_region_check;

struct check {
    struct node_cluster_request *request;
    struct value *
        damaged; /* a list: for each store with damaged replicas its id, the regions, and the cause */
    struct facts {
        uint64_t id, differing;
        unsigned replicas;
        int gap; /* its start key, compared with the end key of the region before it */
        bool end_unbounded, starting;
        struct region_health health; /* as for alerts and metrics */
    } regions[];
};

static void put_facts(void *user, size_t i, struct value *ret)
{
    const struct facts *r = &((struct check *)user)->regions[i];
    value_put_u64(value_add(ret), r->id);
    value_put_number(value_add(ret), r->gap);
    value_put_bool(value_add(ret), r->end_unbounded);
    value_put_bool(value_add(ret), r->starting);
    value_put_bool(value_add(ret), r->health.no_leader);
    value_put_bool(value_add(ret), r->health.degraded);
    value_put_number(value_add(ret), r->health.voters);
    value_put_number(value_add(ret), r->health.caught_up);
    value_put_number(value_add(ret), r->replicas);
    value_put_number(value_add(ret), (double)r->differing);
    if (i == 0)
        value_put_copy(value_add(ret), ((struct check *)user)->damaged);
}

static void reported(void *user, const struct err *e, struct value *result)
{
    struct node_cluster_request *request = ((struct check *)user)->request;
    value_free(((struct check *)user)->damaged);
    free(user);
    value_free(request->result);
    request->result = result;
    request->error = *e;
    node_cluster_end(request, e->code);
}

static struct value *list_damaged(const struct pd *pd, const struct pd_view *view)
{
    struct value *list = value_new(VALUE_LIST);
    for (const struct pd_store_view *s = view->stores; s < view->stores + view->store_count; s++) {
        const struct pd_damage *damage = pd_damage_of(pd, s->id);
        if ((damage->regions[0] == '\0' && damage->read_error[0] == '\0') ||
            strcmp(s->state, "removed") == 0)
            continue;
        struct value *row = value_add_map(list);
        value_set_u64(row, "store", s->id);
        value_set_text(row, "regions", damage->regions);
        value_set_text(row, "cause", damage->cause);
        value_set_text(row, "read_error", damage->read_error);
    }
    return list;
}

/* Returns true if the region's stores send heartbeats, but its leader is not known or has not heard from a voter. After
 * an election, only the next reports show whether a replica is missing. */
static bool awaits_reports(const struct pd_region_view *r,
                           const struct region_health_cluster *cluster)
{
    bool is_unknown = r->leader_store == 0;
    for (size_t i = 0; i < r->peer_count; i++)
        is_unknown = is_unknown || (!r->peers[i].learner && r->peers[i].behind == PD_BEHIND_ALL);
    for (size_t i = 0; is_unknown && i < r->peer_count; i++) {
        const struct pd_store_view *s = region_health_find_store(cluster, r->peers[i].store);
        if (s == NULL || s->heartbeat_age_ms >= PD_REPORTS_MS)
            return false;
    }
    return is_unknown;
}

void node_region_check(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request)
{
    struct pd_view view;
    (void)arguments;
    err_t rc = pd_get_view(n->pd, &view, &request->error);
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    struct region_health_cluster cluster =
        region_health_cluster_of(view.stores, view.store_count, pd_default_replicas(n->pd));
    for (const struct pd_region_view *r = view.regions; r < view.regions + view.region_count; r++)
        if (!r->starting && awaits_reports(r, &cluster) && node_cluster_repeat(request, PAUSE_NS))
            return;
    struct check *c = must_malloc(sizeof *c + view.region_count * sizeof *c->regions);
    c->request = request;
    c->damaged = list_damaged(n->pd, &view);
    for (size_t i = 0; i < view.region_count; i++) {
        const struct pd_region_view *r = &view.regions[i];
        int gap = bytes_compare(r->start_key, i > 0 ? r[-1].end_key : BYTES(""));
        c->regions[i] = (struct facts){ r->id,
                                        r->differing,
                                        r->replicas,
                                        gap,
                                        r->end_unbounded,
                                        r->starting,
                                        region_health_of(r, &cluster) };
    }
    script_report(n->scripts, (struct script_report){ "lib/region_check.lua", view.region_count,
                                                      put_facts, reported, .user = c });
}
