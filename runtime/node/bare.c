/* Opens and closes its parts in the same order as node.c. */
#include "node/bare.h"

#include "access/access.h"
#include "base/must.h"
#include "kv/forward.h"
#include "parts.h"
#include "procedure/apps.h"
#include "procedure/procedures.h"
#include "procedure/stats.h"
#include "sending/send.h"
#include "serving/serve.h"
#include "txn/sweeper.h"
#include "txn/txn.h"
#include "watch/watch.h"

static void make_handlers(struct node *n)
{
    struct node_parts *p = n->parts;
    struct kv_backend backend = node_backend(&p->modes);
    n->calls.env = n->env;
    n->calls.log = n->log;
    p->forwards = node_forwards_new(&n->calls, &(struct node_forwards_config){ .peers = n->peers });
    p->kv = kv_new(&n->calls, &backend,
                   &(struct kv_config){ .scan_rows_max = n->config.region.scan_rows_max,
                                        .scan_bytes_max = n->config.region.scan_bytes_max });
    n->routes = node_routes_new(n);
    p->txn = node_txn_new(n, p->kv, kv_refuse);
    p->sweeper = node_sweeper_new(n, p->txn);
    p->watches = node_watches_new(n, p->kv, p->txn);
    p->apps = node_apps_new(p->txn);
    p->procedure_stats = procedure_stats_new(n);
    p->procedures = node_procedures_new(n, p->txn, p->apps, p->procedure_stats);
    p->modes = node_modes(n, /* hashed */ NULL, /* eventual */ NULL, p->txn);
}

err_t node_bare_open(const struct node_bare_options *options, struct node **ret, struct err *e)
{
    const struct storage_ident *ident = storage_ident(options->store);
    struct node_parts *p = must_calloc(1, sizeof *p);
    struct node *n = *ret = &p->node;
    n->parts = p;
    n->sends = node_sends_new();
    n->options = options->node;
    n->config = *options->node.config;
    n->options.config = &n->config;
    node_memory_init(&n->memory, &n->config);
    n->env = n->options.env;
    n->log = n->options.log;
    n->opened = env_now(n->env);
    n->node_id = ident->store_id;
    n->store = options->store;
    n->regions = options->regions;
    struct net_peers_config peers = { .cluster_id =
                                          bytes_from(ident->cluster_id, sizeof ident->cluster_id),
                                      .node_id = n->node_id,
                                      .incarnation = ident->incarnation,
                                      .identity = n->options.version };
    const struct config *config = &n->config;
    struct net_server_config server = { .address = config->address,
                                        .account = &n->memory.requests,
                                        .limits = { .frame_max = config->limits.frame_max,
                                                    .connections_max =
                                                        config->limits.connections_max,
                                                    .inflight_max = config->limits.inflight_max,
                                                    .inflight_bytes_max = n->memory.requests.limit,
                                                    .backlog_max = config->limits.backlog_max,
                                                    .hello_ms = config->limits.hello_ms,
                                                    .idle_ms = config->limits.idle_ms,
                                                    .slow_ms = config->limits.idle_ms },
                                        .cluster_id = peers.cluster_id,
                                        .node_id = n->node_id,
                                        .identity = peers.identity };
    err_t rc = net_peers_open(n->env, n->log, &peers, &n->peers, e);
    if (rc == ERR_OK)
        rc = node_pd_client_open(n, &n->pd_client, e);
    if (rc != ERR_OK)
        return rc;
    make_handlers(n);
    node_routes_locate_with(n->routes, options->locate);
    n->state = NODE_SERVING;
    return node_serve(&n->calls, &server, n->config.region.scan_bytes_max, &n->server, e);
}

void node_bare_heartbeat(struct node *n, struct bytes records)
{
    node_pd_client_assume(n->pd_client, records);
}

void node_bare_push(struct node *n, uint32_t ns, const struct value *files, uint64_t revision)
{
    struct node_app app = { .revision = revision };
    must(script_app_files_new(files, &app.files, NULL));
    node_apps_assume(n->parts->apps, ns, &app);
    script_app_files_release(app.files);
}

void node_bare_ask(struct node *n, uint16_t method, struct buf *body, uint64_t deadline,
                   void (*answer)(void *user, struct bytes response), void *user)
{
    node_access_ask(n, /* command */ NULL, method, body, deadline, answer, user);
}

void node_bare_stop(struct node *n)
{
    if (n == NULL)
        return;
    node_sweeper_stop(n->parts->sweeper);
    node_sends_stop(n);
    node_procedures_stop(n->parts->procedures);
    node_apps_stop(n->parts->apps);
    node_watches_stop(n->parts->watches);
    node_forwards_stop(n->parts->forwards);
    node_txn_stop(n->parts->txn);
}

void node_bare_close(struct node *n)
{
    if (n == NULL)
        return;
    struct node_parts *p = n->parts;
    net_server_close(n->server);
    node_procedures_free(p->procedures);
    procedure_stats_free(p->procedure_stats);
    node_apps_free(p->apps);
    node_watches_free(p->watches);
    node_txn_free(p->txn);
    node_routes_free(n->routes);
    node_sweeper_free(p->sweeper);
    kv_free(p->kv);
    node_forwards_free(p->forwards);
    node_pd_client_close(n->pd_client);
    net_peers_close(n->peers);
    free(n->sends);
    free(p);
}
