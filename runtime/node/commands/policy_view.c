/* Commands that give Lua the view that a policy would get now. region.why asks the checks of the placement driver, and
 * then the policy, about the same view. policy.view returns parts of it (lua/lib/view_parts.lua). */
#include "cluster_commands.h"

#include <stdlib.h>

#include "base/must.h"
#include "node_int.h"
#include "pd/why.h"
#include "script/report.h"
#include "script/why.h"

node_command_start node_region_why, node_policy_view;

static void policy_has_answered(void *user)
{
    node_cluster_end(user, ERR_OK);
}

/* Takes the gateways out of a view, as for a plan. The caller frees the result: the view's new stores. */
static struct pd_store_view *drop_gateways(struct pd_view *view)
{
    struct pd_store_view *stores = must_calloc(view->store_count + 1, sizeof *stores);
    size_t count = 0;
    for (size_t i = 0; i < view->store_count; i++)
        if (strcmp(view->stores[i].state, "gateway") != 0)
            stores[count++] = view->stores[i];
    view->stores = stores;
    view->store_count = count;
    return stores;
}

void node_region_why(struct node *n, const struct value *arguments,
                     struct node_cluster_request *request)
{
    struct pd_region_view region;
    struct pd_view view;
    uint64_t id = value_get_u64(arguments, "id", 0);
    err_t rc = node_cluster_find_by_id(n, id, &region, &request->error);
    if (rc == ERR_OK)
        rc = pd_get_view(n->pd, &view, &request->error);
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    struct pd_store_view *stores = drop_gateways(&view);
    pd_why(n->pd, &view, &region, request->result);
    node_cluster_put_region(n, value_set(request->result, "region"), &region);
    script_why(n->scripts, &view, request->result, policy_has_answered, request);
    free(stores);
}

/* The one row of the report: the arguments, which wait in the request's result. */
static void put_arguments(void *user, size_t i, struct value *ret)
{
    (void)i;
    value_put_copy(value_add(ret), ((struct node_cluster_request *)user)->result);
}

static void part_is_ready(void *user, const struct err *e, struct value *result)
{
    struct node_cluster_request *request = user;
    value_free(request->result);
    request->result = result;
    request->error = *e;
    node_cluster_end(request, e->code);
}

void node_policy_view(struct node *n, const struct value *arguments,
                      struct node_cluster_request *request)
{
    struct pd_view view;
    err_t rc = pd_get_recent_view(n->pd, &view, &request->error);
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    struct pd_store_view *stores = drop_gateways(&view);
    value_put_copy(request->result, arguments);
    script_report(n->scripts,
                  (struct script_report){ "lib/view_parts.lua", /* rows */ 1, put_arguments,
                                          part_is_ready, request, .view = &view });
    free(stores);
}
