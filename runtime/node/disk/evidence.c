#include "node/evidence.h"

#include "access/enroll.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/stores_file.h"
#include "decode/message.h"
#include "disk/init.h"
#include "net/ask.h"
#include "node_int.h"
#include "proto/pdpb.h"
#include "region/meta.h"
#include "storage/damage.h"
#include "storage/waiting.h"

#define ASK_NS (3 * SECOND)
enum {
    /* Before each inquiry of a running store. The error may pass meanwhile, or the new leaders may meet it too. */
    PATIENCE_S = 10,
    PAGE_BYTES = 16 << 10, /* of a request */
    NUMBERS_BYTES = 64,    /* of a replica in it, besides its keys */
};

/* ---- Answering ---- */

/* A greater version comes from an entry that the asking store still has in its log, or has never had. */
static bool can_replace(const struct region_info *ours, const PbDoubtedReplica *theirs)
{
    if (ours->damaged || ours->broken)
        return false;
    return ours->version > theirs->version ||
           (ours->id == theirs->region && ours->version == theirs->version &&
            ours->conf_ver >= theirs->conf_ver && ours->committed >= theirs->log_base);
}

static bool has_intact(struct node *n, const PbDoubtedReplica *theirs)
{
    struct region_info ours;
    struct bytes first = bytes_from("\0\0\0\0", 4); /* every key begins with its namespace */
    for (struct bytes key = theirs->start.len < first.len ? first : from_pb(theirs->start);
         region_info_at(n->regions, key, &ours) == ERR_OK && can_replace(&ours, theirs);
         key = ours.end)
        if (ours.end_unbounded ||
            (theirs->end.len > 0 && bytes_compare(ours.end, from_pb(theirs->end)) >= 0))
            return true;
    return false;
}

static void handle_request(void *self, const struct node_call *call)
{
    struct node *n = self;
    struct arena arena = { 0 };
    struct buf intact = { 0 }, reply = { 0 };
    struct err e = { 0 };
    const PbIntactReplicasRequest *m =
        PB_DECODE_REQUEST(IntactReplicasRequest, call->request->body, &arena, NULL);
    err_t rc = m == NULL ? err_set(&e, ERR_INVALID_ARGUMENT, "the request is malformed")
                         : node_check_peer(n, call->request->caller->peer, /* is_node */ true, &e);
    if (m != NULL && rc == ERR_OK) {
        bool may_confirm =
            bytes_equal(from_pb(m->cluster_id), bytes_from(n->cluster_id, sizeof n->cluster_id)) &&
            !storage_is_in_doubt(n->store, NULL) && !storage_has_met_damage(n->store);
        for (size_t i = 0; i < m->n_replicas; i++)
            must_append(&intact,
                        bytes_from(&(uint8_t){ may_confirm && has_intact(n, m->replicas[i]) }, 1));
    }
    PB_ENCODE(&reply, PB(IntactReplicasResponse, .status = PB_STATUS(rc, BYTES(e.msg)),
                         .intact = to_pb(buf_bytes(&intact))));
    node_call_reply(call, rc, &reply);
    buf_free(&reply);
    buf_free(&intact);
    arena_free(&arena);
}

/* ---- Asking ---- */

struct node_inquiry {
    const struct node_options *options;
    struct node *running; /* NULL: the node is not open */
    void (*done)(void *user);
    void *user;
    struct env_timer timer;
    struct storage_ident ident;

    struct arena arena;
    struct {
        PbDoubtedReplica **replicas; /* that no store has confirmed yet */
        const char **addresses;      /* the last one is being asked */
        size_t n_replicas, n_addresses;
    } left;
    size_t alone, shared; /* saved replicas that are the only voter of their region, and others */
    size_t first, count;  /* the replicas in the request */
    struct buf request;   /* empty: none is running */
    struct net_ask ask;
};

static void add_replica(void *user, const struct region_info *info)
{
    struct node_inquiry *q = user;
    PB_ADD(&q->arena, &q->left, replicas,
           PB_NEW(&q->arena, DoubtedReplica, .region = info->id, .conf_ver = info->conf_ver,
                  .version = info->version, .log_base = info->first - 1,
                  .start = pb_copy(&q->arena, info->start),
                  .end = pb_copy(&q->arena, info->end_unbounded ? BYTES("") : info->end)));
}

static err_t add_saved_replica(void *user, struct bytes encoded, raft_index log_base)
{
    struct node_inquiry *q = user;
    struct region_meta meta;
    err_t rc = region_meta_decode(encoded, &meta);
    if (rc != ERR_OK)
        return rc;
    bool is_alone = !region_meta_has_other_replicas(encoded);
    q->alone += is_alone;
    q->shared += !is_alone && !meta.ended;
    if (!meta.ended && !is_alone)
        add_replica(q, &(struct region_info){ .id = meta.id,
                                              .conf_ver = meta.conf_ver,
                                              .version = meta.version,
                                              .first = log_base + 1,
                                              .start = buf_bytes(&meta.start),
                                              .end = buf_bytes(&meta.end),
                                              .end_unbounded = meta.end_unbounded });
    region_meta_free(&meta);
    return ERR_OK;
}

static void add_address(struct node_inquiry *q, uint64_t store, const char *address)
{
    bool is_new = store != q->ident.store_id && address[0] != '\0';
    for (size_t i = 0; is_new && i < q->left.n_addresses; i++)
        is_new = strcmp(address, q->left.addresses[i]) != 0;
    if (is_new)
        PB_ADD(&q->arena, &q->left, addresses,
               (const char *)pb_copy(&q->arena, bytes_from(address, strlen(address) + 1)).data);
}

static void add_stores(struct node_inquiry *q, const struct pd_metadata *known)
{
    const struct config *config = q->options->config;
    for (unsigned i = 0; i < config->cluster.count; i++)
        add_address(q, config->cluster.stores[i].id, config->cluster.stores[i].address);
    for (size_t i = 0; i < known->store_count; i++)
        if (!known->stores[i].gateway && known->stores[i].desired_state != PD_STORE_REMOVED)
            add_address(q, known->stores[i].id, known->stores[i].address);
}

static err_t read_directory(struct node_inquiry *q, struct err *e)
{
    struct env *env = q->options->env;
    struct storage_config config = node_storage_config(q->options);
    struct stores_file file;
    struct pd_metadata known = { 0 };
    stores_file_init(&file, env, /* log */ NULL, /* lane */ NULL, config.path);
    err_t rc = storage_each_saved_replica(env, &config, &q->ident, add_saved_replica, q, e);
    if (rc == ERR_OK)
        rc = pd_metadata_open(&known, env, e);
    if (rc == ERR_OK)
        rc = stores_file_load(&file, &known, e);
    if (rc == ERR_OK)
        add_stores(q, &known);
    pd_metadata_close(&known);
    return rc;
}

static void conclude(struct node_inquiry *q)
{
    const struct node_options *o = q->options;
    struct storage *store = q->running != NULL ? q->running->store : NULL;
    struct err e = { 0 };
    if (q->left.n_replicas > 0) {
        logger_warn(o->log, "no other store confirms an intact replica: this one keeps its files",
                    logger_u64("region", q->left.replicas[0]->region),
                    logger_u64("regions", q->left.n_replicas));
    } else if (q->alone > 0 && q->shared == 0) {
        logger_warn(o->log, "no other store confirms an intact replica: this one keeps its files",
                    logger_u64("regions", q->alone));
    } else if (q->alone > 0) {
        logger_warn(
            o->log,
            "other stores are intact, but lack some regions: this one gives up no data file",
            logger_u64("regions", q->alone));
        if (storage_order_waiting(o->env, o->config->data_dir, &e) != ERR_OK)
            logger_error(o->log, "could not order the salvage", logger_err(&e));
    } else if (store == NULL || storage_is_in_doubt(store, NULL)) {
        logger_warn(o->log, "other stores are intact: this one gives up what it cannot read");
        if (storage_order_salvage(o->env, o->config->data_dir, store, &e) != ERR_OK)
            logger_error(o->log, "could not order the salvage", logger_err(&e));
    }
    q->done(q->user);
}

static void answered(struct net_ask *ask, err_t rc, struct bytes body);

static void ask_next(struct env_timer *timer)
{
    struct node_inquiry *q = container_of(timer, struct node_inquiry, timer);
    if (q->left.n_replicas == 0 || q->left.n_addresses == 0) {
        conclude(q);
        return;
    }
    PbDoubtedReplica **page = q->left.replicas + q->first;
    q->count = 0;
    for (size_t bytes = 0; bytes < PAGE_BYTES && q->first + q->count < q->left.n_replicas;
         q->count++)
        bytes += NUMBERS_BYTES + page[q->count]->start.len + page[q->count]->end.len;
    PB_ENCODE(&q->request,
              PB(IntactReplicasRequest, .replicas = page, .n_replicas = q->count,
                 .cluster_id = to_pb(bytes_from(q->ident.cluster_id, STORAGE_CLUSTER_ID))));
    q->ask = (struct net_ask){ .address = q->left.addresses[q->left.n_addresses - 1],
                               .method = NET_INTACT_REPLICAS,
                               .body = buf_bytes(&q->request),
                               .timeout_ns = ASK_NS,
                               .done = answered };
    net_ask(q->options->env, &q->ask);
}

static void answered(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct node_inquiry *q = container_of(ask, struct node_inquiry, ask);
    struct arena arena = { 0 };
    const PbIntactReplicasResponse *m =
        rc == ERR_OK ? PB_DECODE_REQUEST(IntactReplicasResponse, body, &arena, NULL) : NULL;
    bool is_valid = m != NULL && pb_status(m->status, NULL) == ERR_OK && m->intact.len == q->count;
    if (is_valid) {
        size_t kept = q->first;
        for (size_t i = 0; q->first + i < q->left.n_replicas; i++)
            if (i >= q->count || m->intact.data[i] != 1)
                q->left.replicas[kept++] = q->left.replicas[q->first + i];
        q->first += q->count - (q->left.n_replicas - kept);
        q->left.n_replicas = kept;
    }
    if (!is_valid || q->first == q->left.n_replicas) {
        q->left.n_addresses--;
        q->first = 0;
    }
    arena_free(&arena);
    buf_clear(&q->request);
    env_timer_start(q->options->env, &q->timer, 0);
}

static void begin_asking(struct env_timer *timer)
{
    struct node_inquiry *q = container_of(timer, struct node_inquiry, timer);
    struct err e = { 0 };
    if (q->running != NULL) {
        q->ident = *storage_ident(q->running->store);
        region_each(q->running->regions, add_replica, q);
        add_stores(q, node_pd_client_metadata(q->running->pd_client));
    } else if (read_directory(q, &e) != ERR_OK) {
        logger_warn(q->options->log, "could not ask the other stores whether they are intact",
                    logger_err(&e));
        q->done(q->user);
        return;
    }
    timer->fire = ask_next;
    ask_next(timer);
}

struct node_inquiry *node_inquiry_begin(const struct node_options *options,
                                        void (*done)(void *user), void *user)
{
    struct node_inquiry *q = must_malloc(sizeof *q);
    *q = (struct node_inquiry){ options, .done = done, .user = user, .timer.fire = begin_asking };
    env_timer_start(options->env, &q->timer, SECOND);
    return q;
}

void node_inquiry_free(struct node_inquiry *q)
{
    if (q == NULL)
        return;
    if (q->request.len > 0)
        net_ask_cancel(&q->ask);
    env_timer_stop(q->options->env, &q->timer);
    buf_free(&q->request);
    arena_free(&q->arena);
    free(q);
}

/* ---- A running node ---- */

struct node_evidence {
    struct node *node;
    struct node_inquiry *inquiry; /* NULL: none is running */
    unsigned waited_s;
};

static void end_inquiry(void *user)
{
    struct node_evidence *v = user;
    node_inquiry_free(v->inquiry);
    *v = (struct node_evidence){ .node = v->node };
}

void node_evidence_tick(struct node_evidence *v)
{
    struct node *n = v->node;
    const char *cause;
    /* Further salvages would not help a bad disk, and would end with a store that does not start. */
    if (!storage_is_in_doubt(n->store, NULL) || n->state != NODE_SERVING ||
        storage_salvages(n->store, &cause) >= STORAGE_BAD_DISK_SALVAGES) {
        end_inquiry(v);
    } else if (++v->waited_s == PATIENCE_S) {
        v->inquiry = node_inquiry_begin(&n->options, end_inquiry, v);
        v->inquiry->running = n;
    }
}

struct node_evidence *node_evidence_new(struct node *n)
{
    static const struct node_method methods[] = {
        NODE_METHOD(NET_INTACT_REPLICAS, "IntactReplicas", handle_request, NEEDS_NOTHING,
                    GATEWAY_ALLOWED, REPEAT_SAFE, AUDIT_NEVER),
    };
    struct node_evidence *v = must_calloc(1, sizeof *v);
    v->node = n;
    NODE_CALLS_ADD(&n->calls, methods, n);
    return v;
}

void node_evidence_free(struct node_evidence *v)
{
    if (v != NULL)
        node_inquiry_free(v->inquiry);
    free(v);
}
