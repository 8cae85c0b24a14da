#include "eventual_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/hlc.h"
#include "base/must.h"
#include "node_int.h"
#include "pd/check_proposal.h"
#include "pd/report.h"

bool node_is_eventual(const struct node_eventual *v, uint32_t ns)
{
    return node_pd_client_mode(v->node->pd_client, ns) == MODE_EVENTUAL;
}

void node_eventual_forget(struct node_eventual *v, uint32_t ns)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct bytes first = eventual_encode_key(ns, (struct bytes){ 0 }, encoded);
    struct eventual_write *w;
    while ((w = eventual_pending_seek(v->pending, first)) != NULL &&
           bytes_starts_with(w->key, first))
        eventual_pending_remove(v->pending, w);
}

uint64_t node_eventual_pending(const struct node_eventual *v)
{
    /* Adds 1 for each batch with requests that still wait for the sync of the journal (`waiters`). */
    return eventual_pending_count(v->pending) + !list_empty(&v->next_batch.waiters) +
           !list_empty(&v->running_batch.waiters);
}

void node_eventual_stats(const struct node_eventual *v, struct node_eventual_stats *ret)
{
    uint64_t oldest_at_ms = eventual_oldest_stamp(v) >> HLC_LOGICAL_BITS,
             now_ms = node_wall_ms(v->node);
    *ret = (struct node_eventual_stats){ .pending = eventual_pending_count(v->pending),
                                         .pending_bytes = eventual_pending_bytes(v->pending),
                                         .oldest_ms = oldest_at_ms != 0 && oldest_at_ms < now_ms
                                                          ? now_ms - oldest_at_ms
                                                          : 0,
                                         .accepted = v->accepted,
                                         .sent = v->sent_count,
                                         .refused = v->refused,
                                         .lost = v->merge_faults };
}

/* ---- Other stores ------------------------------------------------------------------------- */

enum reach {
    UNREACHABLE,
    UNTRIED, /* not connected, and no attempt to connect has failed */
    CONNECTED,
};

/* Says whether this node can reach another store. */
static enum reach reach_of(const struct node *n, uint64_t store)
{
    struct net_peer_status s;
    if (store == 0 || store == n->node_id || !net_peers_status(n->peers, store, &s) ||
        (s.state == NET_PEER_PAUSED && s.via == 0))
        return UNREACHABLE;
    return s.state == NET_PEER_READY || s.via != 0 ? CONNECTED : UNTRIED;
}

err_t eventual_redirect(struct node_eventual *v, uint32_t ns, struct bytes key,
                        struct region_hint *hint, struct err *e)
{
    struct node *n = v->node;
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct kv_route route;
    struct pd_report report;
    if (!node_routes_find(n->routes, eventual_encode_key(ns, key, encoded), &route) ||
        pd_report_read_region(route.region, &report, NULL) != ERR_OK)
        return err_set(e, ERR_REGION_NOT_FOUND,
                       "the key's region is not known here yet: try again soon");
    *hint = (struct region_hint){ route.region_id, route.leader_store };
    /* Any replica can serve the request. The hint names the leader, unless another replica is easier to reach. */
    enum reach best = reach_of(n, route.leader_store);
    for (size_t i = 0; best < CONNECTED && i < report.region.peer_count; i++)
        if (reach_of(n, report.region.peers[i].store) > best) {
            hint->leader_store = report.region.peers[i].store;
            best = reach_of(n, hint->leader_store);
        }
    return err_set(e, ERR_NOT_LEADER, "no replica of the key's region is on this store");
}

bool node_has_lost_replica(const struct node *n, struct bytes key)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct pd_region_location location;
    struct pd_report told;
    struct region_info own;
    return m->admissions.newest != 0 && pd_metadata_locate(m, key, &location) &&
           pd_report_read_region(location.region, &told, NULL) == ERR_OK &&
           pd_check_find_peer(&told.region, n->node_id) == NULL &&
           region_info_at(n->regions, key, &own) == ERR_OK && told.region.conf_ver > own.conf_ver;
}

bool eventual_in_one_region(struct node_eventual *v, const struct region_write *w)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct kv_route route;
    struct pd_report report;
    struct bytes key = eventual_encode_key(w->commands->namespace_id, w->commands->key, encoded);
    if (!node_routes_find(v->node->routes, key, &route) ||
        pd_report_read_region(route.region, &report, NULL) != ERR_OK)
        return false;
    for (uint32_t i = 1; i < w->count; i++) {
        const struct command *c = &w->commands[i];
        key = eventual_encode_key(c->namespace_id, c->key, encoded);
        if (bytes_compare(key, route.start) < 0 ||
            (!report.region.end_unbounded && bytes_compare(key, report.region.end_key) >= 0))
            return false;
    }
    return true;
}

/* ---- Opening and closing ------------------------------------------------------------------ */

/* Called in each turn of the event loop. */
static void turn(struct env_turn *t)
{
    struct node_eventual *v = container_of(t, struct node_eventual, turn);
    eventual_journal_turn(v);
    eventual_send_turn(v);
}

err_t eventual_set_up_once(struct node_eventual *v, struct err *e)
{
    if (v->is_set_up)
        return ERR_OK;
    err_t rc = env_lane_open(v->node->env, ENV_LANE_LOG, "eventual", &v->journal_lane, e);
    if (rc != ERR_OK)
        return rc;
    v->turn.run = turn;
    env_turn_add(v->node->env, &v->turn);
    v->is_set_up = true;
    return ERR_OK;
}

err_t eventual_open_merge_lane(struct node_eventual *v, struct err *e)
{
    if (v->merge_lane != NULL)
        return ERR_OK;
    return v->stopped ? err_set(e, ERR_UNAVAILABLE, "the node is stopping: try another, or wait")
                      : env_lane_open(v->node->env, ENV_LANE_READ, "merge", &v->merge_lane, e);
}

/* Called for each write in the journal: makes it pending again. Raises `last_stamp`, so that new writes get greater
 * stamps than this write. */
static err_t load_pending(void *user, uint64_t file, struct bytes body)
{
    struct node_eventual *v = user;
    struct eventual_write *w;
    err_t rc = eventual_pending_add(v->pending, body, file, &w);
    if (w != NULL) { /* NULL: the key has this write already, or one that wins over it */
        list_push_back(&v->unsent, &w->link);
        v->last_stamp = w->row.stamp > v->last_stamp ? w->row.stamp : v->last_stamp;
    }
    return rc;
}

err_t node_eventual_open(struct node *n, struct node_eventual **ret, struct err *e)
{
    struct node_eventual *v = must_calloc(1, sizeof *v);
    v->node = n;
    v->pending = eventual_pending_new(n->node_id);
    list_init(&v->waiting);
    list_init(&v->next_batch.waiters);
    list_init(&v->running_batch.waiters);
    list_init(&v->unsent);
    list_init(&v->flights);
    list_init(&v->sent);
    map_init(&v->writes_max, n->node_id);
    *ret = v; /* also after an error: the node closes it */
    err_t rc = eventual_functions_open(n->env, &v->functions, e);
    if (rc == ERR_OK)
        rc = eventual_journal_open(n->env, n->config.data_dir, load_pending, v, &v->journal, e);
    if (rc != ERR_OK || list_empty(&v->unsent))
        return rc;
    logger_info(n->log, "writes of eventual namespaces are pending since the last run",
                logger_u64("writes", eventual_pending_count(v->pending)));
    rc = eventual_set_up_once(v, e);
    eventual_send_soon(v);
    return rc;
}

void node_eventual_stop(struct node_eventual *v)
{
    if (v == NULL || v->stopped)
        return;
    v->stopped = true;
    if (v->is_set_up) {
        env_turn_remove(v->node->env, &v->turn);
        eventual_send_stop(v);
        eventual_journal_turn(v);
        env_lane_close(v->journal_lane); /* waits for its jobs, which answer all accepted writes */
        v->journal_lane = NULL;
    }
    env_lane_close(v->merge_lane);
    env_lane_close(v->check_lane);
    v->merge_lane = v->check_lane = NULL;
}

void node_eventual_close(struct node_eventual *v)
{
    if (v == NULL)
        return;
    assert(v->under_way == 0 && list_empty(&v->next_batch.waiters) &&
           list_empty(&v->running_batch.waiters));
    eventual_send_free(v);
    eventual_functions_close(v->functions);
    eventual_pending_free(v->pending);
    eventual_journal_close(v->journal);
    buf_free(&v->unremoved_files);
    buf_free(&v->next_batch.writes);
    buf_free(&v->running_batch.writes);
    free(v);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_EVENTUAL_WRITES, "EventualWrites", eventual_receive, NEEDS_NODE,
                GATEWAY_REFUSED, REPEAT_SAFE, AUDIT_NEVER),
};

void node_eventual_serve(struct node_eventual *v)
{
    NODE_CALLS_ADD(&v->node->calls, methods, v);
}
