/* Requests of an administrator, and checks of their effects. admin.h has an overview. */
#include "sim_cluster/admin.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/container.h"
#include "base/must.h"
#include "pd/flags.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

/* The pause after a request without a result. An immediate retry would hide a late effect of the first attempt. */
#define PAUSE_NS UINT64_C(20000000000)

struct store_state {
    bool should_drain;
    bool known, drains; /* `drains` is valid only if the state is known */
    bool flag_refused;  /* the cluster did not have the version for flags yet */
    raft_term term;     /* term of the PD leader from which the state is known */
};

/* Each node has its own request, because a crashed node keeps the struct until it is freed. */
struct request {
    struct pd_wait wait;
    struct admin *admin;
    unsigned node;             /* the PD leader that has got the request */
    struct store_state *store; /* its `drains` is the requested state */
};

struct admin {
    struct sim_cluster *c;
    bool active;
    struct store_state stores[SIM_CLUSTER_NODES_MAX]; /* by node */
    struct request requests[SIM_CLUSTER_NODES_MAX];   /* by the node that gets them */
    struct request *pending;                          /* NULL: none */
    raft_term term; /* newest term of a PD leader so far; PD leaders of earlier terms are ignored */
    uint64_t pause_until; /* true time before which no request is sent */
    uint64_t accepted;    /* requests */
    char error[200];
};

static const char *state_name(bool drains)
{
    return drains ? "draining" : "serving";
}

/* ---- Requests ------------------------------------------------------------------------------------------------ */

static void end_request(struct admin *a, err_t rc)
{
    sim_cluster_trace(a->c, "admin", "the request has ended: %s", err_name(rc));
    a->pending->store->known = rc == ERR_OK;
    a->pending = NULL;
    if (rc != ERR_OK)
        a->pause_until = sim_cluster_now(a->c) + PAUSE_NS;
}

static void wait_ended(struct pd_wait *wait)
{
    struct request *r = container_of(wait, struct request, wait);
    if (r->admin->pending ==
        r) /* otherwise its node has crashed, and the request has ended already */
        end_request(r->admin, wait->rc);
}

static err_t set_flag(struct pd *pd, uint64_t store_id, bool drains)
{
    struct value *changes = value_new(VALUE_MAP), *answer = value_new(VALUE_MAP);
    struct err e = { 0 };
    value_set_text(changes, "drained_by", drains ? "admin" : "");
    err_t rc = pd_flags_set(pd, store_id, changes, answer, &e);
    value_free(changes);
    value_free(answer);
    return rc;
}

/* Asks the PD leader on node `leader` to change the state of a store. A refusal changes nothing. */
static void send_request(struct admin *a, unsigned leader, struct store_state *s, uint64_t store_id)
{
    struct pd *pd = node_pd(sim_cluster_node(a->c, leader));
    struct request *r = &a->requests[leader];
    struct err e = { 0 };
    if (pd_set_desired_state(pd, store_id, s->should_drain ? PD_STORE_DRAINING : PD_STORE_SERVING,
                             &e) != ERR_OK)
        return;
    sim_cluster_trace(a->c, "admin", "asks n%u to make store %" PRIu64 " %s", leader + 1, store_id,
                      state_name(s->should_drain));
    s->flag_refused |= set_flag(pd, store_id, s->should_drain) != ERR_OK;
    s->known = false;
    s->drains = s->should_drain;
    s->term = a->term;
    *r = (struct request){ .wait.done = wait_ended, .admin = a, .node = leader, .store = s };
    a->pending = r;
    a->accepted++;
    pd_wait(pd, &r->wait);
}

/* ---- Reports ------------------------------------------------------------------------------------------------- */

/* Learns the state of a store from the PD leader's report, or checks the report against the known state. */
static void check_report(struct admin *a, struct store_state *s, const struct pd_store_view *report)
{
    bool drains = strcmp(report->state, "draining") == 0;
    bool has_flag = false;
    for (size_t i = 0; i < report->flag_count; i++)
        has_flag = has_flag || strcmp(report->flags[i].name, "drained_by") == 0;
    if (!s->flag_refused && has_flag != drains && a->error[0] == '\0')
        snprintf(a->error, sizeof a->error, "store %" PRIu64 " is %s, but its flag says otherwise",
                 report->id, state_name(drains));
    if (!s->known) {
        s->known = true;
        s->drains = drains;
        s->term = a->term;
    } else if (a->term > s->term && drains != s->drains && a->error[0] == '\0') {
        snprintf(a->error, sizeof a->error,
                 "store %" PRIu64 " was %s in term %" PRIu64 " and is %s in term %" PRIu64
                 ", without a request in between",
                 report->id, state_name(s->drains), s->term, state_name(drains), a->term);
    }
}

/* Returns the state of the store in a report; NULL: no node has its address. */
static struct store_state *find_store(struct admin *a, const struct pd_store_view *report)
{
    for (unsigned i = 0; i < sim_cluster_config(a->c)->nodes; i++)
        if (strcmp(sim_cluster_address(a->c, i), report->address) == 0)
            return &a->stores[i];
    return NULL;
}

/* Sets `leader` to the node of the newest PD leader, and `view` to its report. Returns false if there is none, or it
 * cannot answer. */
static bool get_report(struct admin *a, unsigned *leader, struct pd_view *view)
{
    struct err e = { 0 };
    raft_term term;
    if (!replicas_find_system_leader(a->c, leader) ||
        sim_world_frozen(sim_cluster_world(a->c, *leader)))
        return false;
    struct node *n = sim_cluster_node(a->c, *leader);
    if (!region_leads(node_regions(n), REGION_SYSTEM, &term) || term < a->term ||
        pd_get_view(node_pd(n), view, &e) != ERR_OK)
        return false;
    a->term = term;
    return true;
}

/* ---- The interface ------------------------------------------------------------------------------------------- */

void admin_step(struct admin *a)
{
    struct pd_view view;
    unsigned leader;
    struct store_state *due = NULL;
    uint64_t due_id = 0;
    if (a->pending != NULL && !sim_cluster_is_up(a->c, a->pending->node))
        end_request(a, ERR_UNDETERMINED);
    if (!a->active || a->pending != NULL || !get_report(a, &leader, &view))
        return;
    for (size_t i = 0; i < view.store_count; i++) {
        struct store_state *s = find_store(a, &view.stores[i]);
        if (s == NULL)
            continue;
        check_report(a, s, &view.stores[i]);
        if (s->drains != s->should_drain) {
            due = s;
            due_id = view.stores[i].id;
        }
    }
    if (due != NULL && sim_cluster_now(a->c) >= a->pause_until)
        send_request(a, leader, due, due_id);
}

void admin_set_draining(struct admin *a, unsigned node, bool draining)
{
    a->active = true;
    a->stores[node].should_drain = draining;
}

bool admin_is_done(const struct admin *a)
{
    for (unsigned i = 0; i < sim_cluster_config(a->c)->nodes; i++)
        if (!a->stores[i].known || a->stores[i].drains != a->stores[i].should_drain)
            return false;
    return true;
}

uint64_t admin_requests(const struct admin *a)
{
    return a->accepted;
}

const char *admin_error(const struct admin *a)
{
    return a->error[0] != '\0' ? a->error : NULL;
}

struct admin *admin_new(struct sim_cluster *c)
{
    struct admin *a = must_calloc(1, sizeof *a);
    a->c = c;
    for (unsigned i = 0; i < SIM_CLUSTER_NODES_MAX; i++)
        a->stores[i].known = true; /* a new store serves */
    return a;
}

void admin_free(struct admin *a)
{
    free(a);
}
