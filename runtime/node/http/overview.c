#include "overview.h"

#include <stdlib.h>

#include "access/access.h"
#include "access/misuse.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "model/slots.h"
#include "cluster/reports.h"
#include "dispatcher/dispatcher.h"
#include "http.h"
#include "node/heat.h"
#include "monitoring/status.h"
#include "parts.h"
#include "tls/tls.h"
#include "web/web.h"

/* If the PD leader has not answered for this long, the page shows an error. An election takes less. */
#define SILENT_NS (10000 * MS)
/* After this time the page is shown without the PD leader's answer. */
#define ANSWER_NS (1000 * MS)
enum { REGIONS_BYTES_MAX = 32 << 20 }; /* further regions are left out */

struct node_overview {
    struct node *node;
    struct node_cluster_request request;
    struct value *arguments; /* of cluster.overview: "after" says where the next part begins */
    struct value *cluster;   /* the first part of the PD leader's answer */
    struct buf regions;      /* the encoded regions of all parts that have arrived */
    /* after ANSWER_NS: shows the page without the PD leader's answer */
    struct env_timer answer_timer;
    struct env_timer next_part; /* requests the next part of the PD leader's answer */
    bool running;               /* values are being gathered */
    bool stopped;
    bool answered;        /* the PD leader has answered once, so the page has a cluster to show */
    uint64_t answered_at; /* env_now() of its last answer */
    bool late;            /* ANSWER_NS have passed without the PD leader's answer */
    char error[400];      /* for the page: why the PD leader does not answer; "": no error */
};

/* ---- This node ---------------------------------------------------------------------------- */

/* Callback of region_each(): appends a region of this store to the struct buf `user`. Only the region's leader knows
 * whether the replicas are alive and have caught up. So if this store does not lead the region, all replicas are shown
 * as healthy. */
static void put_replica(void *user, const struct region_info *info)
{
    struct pd_report report;
    node_reports_fill(info, &report);
    report.region.leader_store = info->leader_store;
    for (size_t i = 0; i < info->peer_count && !info->leads; i++) {
        report.peers[i].alive = true;
        report.peers[i].behind = 0;
    }
    if (info->peer_count > 0)
        node_reports_put_view(user, &report.region);
}

static void add_namespace(void *user, const struct storage_namespace *ns)
{
    struct value *v = value_add_map(user);
    value_set_number(v, "id", ns->id);
    value_set_text(v, "name", ns->name);
    value_put_bytes(value_set(v, "mode"), mode_shown(&ns->mode));
    value_set_number(v, "slots", 1u << ns->mode.slots.bits);
}

/* Lists the users who may see both the page and the key of a request. */
static void put_readers(const struct node *n, const struct slow_request *r, struct value *v)
{
    const struct pd_users *users = &node_pd_client_metadata(n->pd_client)->users;
    if (users->count == 0 || r->key_len == 0)
        return;
    struct value *readers = value_set_list(v, "readers");
    for (const struct pd_user *u = users->items; u < users->items + users->count; u++)
        if ((u->rights & (PD_RIGHT_OPERATE | PD_RIGHT_ADMIN)) != 0 &&
            node_access_may_read(n, u, load_u32_be(r->key), bytes_from(r->key + 4, r->key_len - 4)))
            value_put_bytes(value_add(readers), u->name);
}

static void put_slow_requests(struct node *n, struct value *list)
{
    const struct slow_request *r;
    value_put_list(list);
    for (uint64_t back = 0; (r = slow_get(&n->calls.slow, back)) != NULL; back++) {
        struct value *v = value_add_map(list);
        value_set_number(v, "at_ms", (double)r->at_ms);
        value_set_text(v, "method", r->method);
        value_set_text(v, "result", r->result);
        value_set_number(v, "ms", r->ms);
        value_set_text(v, "client", r->client);
        value_set_text(v, "user", r->user);
        value_set_text(v, "trace", r->trace);
        value_set_text(v, "procedure", r->procedure);
        value_put_bytes(value_set(v, "key"), bytes_from(r->key, r->key_len));
        put_readers(n, r, v);
    }
}

/* Adds when certificates expire, if that is soon, and a user who has a node's certificate. */
static void put_certificates(const struct node *n, struct value *v)
{
    const struct tls *tls = n->options.tls;
    const struct tls_expiry own = tls_expiry(tls), authority = tls_authority_expiry(tls);
    const struct tls_expiring *client = tls_expiring_client(tls);
    const char *user = node_misuse_user_as_node(n);
    int64_t now = (int64_t)(node_wall_ms(n) / 1000);
    if (now >= own.warn_from)
        value_set_number(v, "certificate_expires_ms", (double)own.at * 1000);
    if (now >= authority.warn_from)
        value_set_number(v, "authority_expires_ms", (double)authority.at * 1000);
    if (client != NULL) {
        value_set_text(v, "client_certificate", client->name);
        value_set_number(v, "client_certificate_expires_ms", (double)client->expires * 1000);
    }
    if (user != NULL)
        value_set_text(v, "user_as_node", user);
}

/* Passes the state of this node to the HTTP thread. */
static void show_node(struct node_overview *o)
{
    struct node *n = o->node;
    struct value *v = node_info_status(n, /* arguments */ NULL);
    struct buf regions = { 0 };
    value_set_number(v, "now_ms", (double)node_wall_ms(n));
    value_set_u64(v, "pd_leader", node_pd_client_leader(n->pd_client));
    value_set_text(v, "pd_error", o->error);
    struct value *stores = node_info_stores(n, /* arguments */ NULL);
    value_put_copy(value_set(v, "stores"), stores);
    value_free(stores);
    struct value *namespaces = value_set_list(v, "namespaces");
    node_pd_client_namespaces(n->pd_client, add_namespace, namespaces);
    put_slow_requests(n, value_set(v, "slow"));
    if (n->options.tls != NULL)
        put_certificates(n, v);
    value_set_bool(v, "called_by_other_cluster", node_misuse_is_called_by_other_cluster(n));
    if (!o->answered && o->error[0] != '\0') {
        /* the page has no regions from the PD leader, so it lists those of this store */
        region_each(n->regions, put_replica, &regions);
        value_put_bytes(value_set(v, "replicas"), buf_bytes(&regions));
        buf_free(&regions);
    }
    struct value *heat = node_heat_if_changed(n->parts->heat);
    if (heat != NULL)
        node_http_show(n->parts->http, WEB_HEAT, heat);
    node_http_show(n->parts->http, WEB_NODE, v);
}

/* ---- The cluster -------------------------------------------------------------------------- */

/* Ends a refresh, and shows the state of this node. */
static void refresh_end(struct node_overview *o)
{
    env_timer_stop(o->node->env, &o->answer_timer);
    value_free(o->cluster);
    o->cluster = NULL;
    buf_free(&o->regions);
    o->running = false;
    if (!o->stopped)
        show_node(o);
}

/* Sets the error that the page shows. If the PD leader has answered within the last SILENT_NS, the error is ignored:
 * its cause may be just the election of a new PD leader. */
static void set_error(struct node_overview *o, const char *why)
{
    if (!o->answered || env_now(o->node->env) - o->answered_at > SILENT_NS)
        snprintf(o->error, sizeof o->error, "%s", why);
}

static void request_part(struct env_timer *timer)
{
    struct node_overview *o = container_of(timer, struct node_overview, next_part);
    node_cluster_run(o->node, "cluster.overview", o->arguments, &o->request);
}

/* Called when the request of request_part() has ended. Keeps this part of the PD leader's answer, and requests the next
 * part. After the last part, or when the regions exceed REGIONS_BYTES_MAX, passes all that has arrived to the page.
 * After an error the page keeps the previous answer. */
static void part_request_ended(struct node_cluster_request *request)
{
    struct node_overview *o = container_of(request, struct node_overview, request);
    if (request->rc != ERR_OK || o->stopped) {
        set_error(o, request->error.msg);
        value_free(request->result);
        refresh_end(o);
        return;
    }
    struct value *part = request->result;
    struct bytes next = value_get_bytes(part, "next", (struct bytes){ 0 });
    bool is_full =
        buf_append(&o->regions, value_get_bytes(part, "regions", (struct bytes){ 0 })) != ERR_OK ||
        o->regions.len > REGIONS_BYTES_MAX;
    value_put_bytes(value_set(o->arguments, "after"), next);
    if (o->cluster == NULL)
        o->cluster = part;
    else
        value_free(part);
    if (next.len > 0 && !is_full) {
        /* a timer, so that the loop does other work before the next part */
        env_timer_start(o->node->env, &o->next_part, 0);
        return;
    }
    value_put_bytes(value_set(o->cluster, "regions"), buf_bytes(&o->regions));
    value_set_number(o->cluster, "now_ms", (double)node_wall_ms(o->node));
    node_http_show(o->node->parts->http, WEB_CLUSTER, o->cluster);
    o->cluster = NULL;
    o->answered = true;
    o->answered_at = env_now(o->node->env);
    o->error[0] = '\0';
    refresh_end(o);
}

static void show_without_answer(struct env_timer *timer)
{
    struct node_overview *o = container_of(timer, struct node_overview, answer_timer);
    o->late = true;
    if (o->error[0] == '\0')
        set_error(o, "it has not answered for a second");
    show_node(o);
}

void node_overview_refresh(void *user)
{
    struct node_overview *o = user;
    if (o->running) {
        /* the PD leader has still not answered: shows at least the new state of this node */
        if (o->late)
            show_node(o);
        return;
    }
    o->running = true;
    o->late = false;
    value_put_map(o->arguments);
    env_timer_start(o->node->env, &o->answer_timer, ANSWER_NS);
    request_part(&o->next_part);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

struct node_overview *node_overview_new(struct node *n)
{
    struct node_overview *o = must_calloc(1, sizeof *o);
    o->node = n;
    o->arguments = value_new(VALUE_MAP);
    o->request.done = part_request_ended;
    o->answer_timer.fire = show_without_answer;
    o->next_part.fire = request_part;
    return o;
}

void node_overview_stop(struct node_overview *o)
{
    if (o == NULL)
        return;
    o->stopped = true;
    env_timer_stop(o->node->env, &o->answer_timer);
    env_timer_stop(o->node->env, &o->next_part);
}

void node_overview_free(struct node_overview *o)
{
    if (o == NULL)
        return;
    value_free(o->arguments);
    value_free(o->cluster);
    buf_free(&o->regions);
    free(o);
}
