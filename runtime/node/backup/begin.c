/* Begins a backup: has all stores do the steps of backup.h. If a step fails, this node begins again with PREPARE. */
#include <stdlib.h>

#include "serving/answer.h"
#include "backup_int.h"
#include "base/container.h"
#include "base/duration.h"
#include "model/mode.h"
#include "base/must.h"
#include "cluster/other_stores.h"
#include "net/frame.h"
#include "pd/revisions.h"
#include "proto/backuppb.h"

enum { STEPS = BACKUP_RESUME + 1 };
/* How long this node waits for the answers to each step. A store that gets no further message lets its writes continue
 * after about the same time. */
static const uint64_t step_timeout_ns[STEPS] = { [BACKUP_PREPARE] = 4000 * MS,
                                                 [BACKUP_HOLD] = 3000 * MS,
                                                 [BACKUP_PAUSE] = 900 * MS,
                                                 [BACKUP_RESUME] = 4000 * MS };
#define RETRY_NS     (100 * MS) /* delay between two attempts; it doubles */
#define RETRY_MAX_NS (2000 * MS)
#define ATTEMPT_NS   (10000 * MS) /* time that must be left for a retry */
/* The backup gives up when its failed attempts have blocked writes for this long in total. */
#define WASTED_MAX_NS (1000 * MS)

/* A store, and its answers in the present attempt. */
struct asked_store {
    struct begin *begin;
    uint64_t store;
    bool takes_part;                         /* it has completed PREPARE */
    bool calling;                            /* `call` has not ended */
    const PbBackupStepResponse *answer;      /* to PREPARE, later to PAUSE; NULL: none */
    const PbBackupStepResponse *hold_answer; /* says what the backup leaves out; NULL: none */
    struct backup_step step;                 /* used if `store` is this node */
    struct net_peer_call call;               /* used for all others */
};

/* One BackupBegin request. */
struct begin {
    struct list link;
    struct node_backups *owner;
    struct node_call call;
    uint64_t id;       /* of the present attempt's backup */
    uint64_t retry_ns; /* delay before the next attempt */
    uint64_t retry_at; /* when that delay ends */
    uint64_t deadline;
    uint64_t held_at;   /* when HOLD began: from then on eventual writes wait */
    uint64_t paused_at; /* when PAUSE began: from then on all writes wait */
    uint64_t paused_ns; /* how long PAUSE has stopped all writes in this attempt */
    uint64_t wasted_ns; /* for how long writes have waited in failed attempts */
    uint64_t stamp; /* the greatest clock in the answers, which becomes the stamp of the backup */
    enum backup_step_kind step;
    struct asked_store *stores;
    size_t store_count;
    struct arena arena;  /* of the stores' answers */
    unsigned unanswered; /* stores that have not answered the step */
    bool saves_apps;     /* the client does */
    bool stopping;       /* the node stops */
    struct env_timer timer;
    char why[300]; /* why the attempt has failed; "": it has not */
};

/* ---- Ending ------------------------------------------------------------------------------- */

static void end_call_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    (void)rc, (void)body; /* a store that is not reached forgets the backup later by itself */
    free(call);
}

static void ignore_answer(struct backup_step *step, err_t rc, struct buf *answer)
{
    (void)step, (void)rc, (void)answer;
}

/* Sends BACKUP_END to a store, which then forgets the backup. */
static void send_end(struct node_backups *b, uint64_t store, uint64_t id)
{
    struct node *n = b->node;
    if (store == n->node_id) {
        struct backup_step step = { .id = id, .kind = BACKUP_END, .done = ignore_answer };
        backup_step_run(b, &step);
        return;
    }
    struct net_peer_call *call = must_calloc(1, sizeof *call);
    struct buf body = { 0 };
    PB_ENCODE(&body, PB(BackupStepRequest, .id = id, .step = BACKUP_END));
    *call = (struct net_peer_call){ .method = NET_BACKUP_STEP,
                                    .body = buf_bytes(&body),
                                    .deadline = env_now(n->env) + 1000 * MS,
                                    .done = end_call_done };
    net_peers_call(n->peers, store, call);
    buf_free(&body);
}

static void free_stores(struct begin *g)
{
    arena_free(&g->arena);
    free(g->stores);
    g->stores = NULL;
    g->store_count = 0;
}

static void begin_free(struct begin *g)
{
    list_remove(&g->link);
    free_stores(g);
    free(g);
}

/* Answers the request with an error, and frees it. Also has all stores forget the backup, unless this node stops. */
static void fail(struct begin *g, err_t rc, const char *why)
{
    for (size_t i = 0; i < g->store_count; i++)
        if (g->stores[i].takes_part && !g->stopping)
            send_end(g->owner, g->stores[i].store, g->id);
    node_call_fail(&g->call, rc, why, 0);
    begin_free(g);
}

/* Called when an attempt has failed, for the reason in g->why, or when the node stops. Begins another attempt after a
 * delay, or ends the request with an error. */
static void retry_or_fail(struct begin *g)
{
    struct env *env = g->owner->node->env;
    uint64_t now = env_now(env);
    /* adds the time for which writes have waited in this attempt; before HOLD none did */
    if (g->step == BACKUP_HOLD || g->step == BACKUP_PAUSE)
        g->wasted_ns += now - g->held_at;
    else if (g->step == BACKUP_RESUME) /* writes have waited until this step */
        g->wasted_ns += g->paused_at + g->paused_ns - g->held_at;
    if (g->stopping) {
        fail(g, ERR_UNAVAILABLE, "the node is stopping: ask another one");
        return;
    }
    if (now + g->retry_ns + ATTEMPT_NS > g->deadline || g->wasted_ns >= WASTED_MAX_NS ||
        node_stores_may_be_cut_off(g->owner->node)) {
        char why[400];
        snprintf(why, sizeof why, "could not get a consistent point in time for the backup: %s",
                 g->why);
        fail(g, ERR_UNAVAILABLE, why);
        return;
    }
    for (size_t i = 0; i < g->store_count; i++)
        if (g->stores[i].takes_part)
            send_end(g->owner, g->stores[i].store, g->id);
    free_stores(g);
    /* The delay is random, so that two backups that have disturbed each other begin again at different times. */
    g->retry_at = now + g->retry_ns / 2 + env_random_u64(env) % g->retry_ns;
    env_timer_start(env, &g->timer, 0);
    g->retry_ns = g->retry_ns * 2 < RETRY_MAX_NS ? g->retry_ns * 2 : RETRY_MAX_NS;
}

/* ---- The answers -------------------------------------------------------------------------- */

static int compare_regions(const void *a, const void *b)
{
    const PbBackupRegion *const *x = a, *const *y = b;
    return bytes_compare(from_pb((*x)->start_key), from_pb((*y)->start_key));
}

/* Returns true if each key is in exactly one of the regions. Sorts them. */
static bool cover_each_key_once(PbBackupRegion **regions, size_t count)
{
    struct bytes previous_end = BYTES("");
    if (count == 0)
        return false;
    qsort(regions, count, sizeof *regions, compare_regions);
    for (size_t i = 0; i < count; i++) {
        /* each region begins where the one before ends, and exactly the last one has no end */
        if (!bytes_equal(from_pb(regions[i]->start_key), previous_end) ||
            regions[i]->unbounded != (i + 1 == count))
            return false;
        previous_end = from_pb(regions[i]->end_key);
    }
    return true;
}

/* Returns true if the answer to this step lists the regions that the store leads. The backup uses the lists of PAUSE.
 * Those of PREPARE are an early check: if a region has no leader, the attempt fails before any write has to wait. */
static bool names_regions(enum backup_step_kind step)
{
    return step == BACKUP_PREPARE || step == BACKUP_PAUSE;
}

/* Reads the answers of all stores, and finds the greatest stamp. Returns false if some key is in no region, or in
 * several. */
static bool read_answers(struct begin *g)
{
    PbBackupStepResponse *all = PB(BackupStepResponse);
    g->stamp = 0;
    for (size_t i = 0; i < g->store_count; i++) {
        const PbBackupStepResponse *a = g->stores[i].answer;
        if (a == NULL)
            continue;
        g->stamp = a->stamp > g->stamp ? a->stamp : g->stamp;
        for (size_t r = 0; r < a->n_regions; r++)
            PB_ADD(&g->arena, all, regions, a->regions[r]);
    }
    return cover_each_key_once(all->regions, all->n_regions);
}

/* Adds to `m` what a store has answered: how many regions the backup has from it, which writes are left out, and the
 * namespaces if it leads region 1. */
static void add_part(struct arena *arena, PbBackupBeginResponse *m, const struct asked_store *s)
{
    PbBackupPart *part = PB_NEW(arena, BackupPart, .store = s->store, .missing = !s->takes_part);
    PB_ADD(arena, m, parts, part);
    if (!s->takes_part)
        return;
    part->regions = (uint32_t)s->answer->n_regions;
    part->left_out = s->hold_answer->left_out;
    part->left_out_key = s->hold_answer->left_out_key;
    part->left_out_code = s->hold_answer->left_out_code;
    for (size_t i = 0; i < s->answer->n_namespaces; i++)
        PB_ADD(arena, m, namespaces, s->answer->namespaces[i]);
    if (s->answer->disk_reserve_percent > m->disk_reserve_percent)
        m->disk_reserve_percent = s->answer->disk_reserve_percent;
}

/* Returns true if the cluster has an app or a revision of the policy. */
static bool has_scripts(const struct node *n, const PbBackupBeginResponse *m)
{
    for (size_t i = 0; i < m->n_namespaces; i++)
        if (m->namespaces[i]->has_app && !m->namespaces[i]->restoring)
            return true;
    const struct value *policy = node_pd_client_metadata(n->pd_client)->revision;
    return policy != NULL && pd_revision_number(policy) != 0;
}

/* Answers the client: the backup has begun. */
static void reply_begun(struct begin *g)
{
    struct node *n = g->owner->node;
    PbBackupBeginResponse *m =
        PB(BackupBeginResponse, .status = PB(Status), .id = g->id, .stamp = g->stamp,
           .cluster_id = { sizeof n->cluster_id, n->cluster_id }, .paused_us = g->paused_ns / 1000);
    for (size_t i = 0; i < g->store_count; i++)
        add_part(&g->arena, m, &g->stores[i]);
    if (!g->saves_apps && has_scripts(n, m)) {
        fail(g, ERR_UPGRADE_REQUIRED,
             "the cluster has apps or a pushed policy, which this program may leave out of the "
             "backup: use a flotilla of the nodes' version");
        return;
    }
    logger_info(n->log, "a backup has begun", logger_u64("stamp", g->stamp),
                logger_u64("paused_us", m->paused_us));
    node_answer(&g->call, ERR_OK, &m->base);
    begin_free(g);
}

/* ---- Steps -------------------------------------------------------------------------------- */

static void step_begin(struct begin *g, enum backup_step_kind step);

/* Called when every store has answered the step, or could not be reached. Begins the next step or another attempt, or
 * answers the client. */
static void step_end(struct begin *g)
{
    if (g->why[0] != 0 || g->stopping)
        retry_or_fail(g);
    else if (names_regions(g->step) && !read_answers(g)) {
        snprintf(g->why, sizeof g->why,
                 "some regions have no leader, or are being changed: see flotilla region check");
        retry_or_fail(g);
    } else if (g->step == BACKUP_RESUME)
        reply_begun(g);
    else
        step_begin(g, g->step + 1);
}

/* Called for each answer to a step, and once more after the step was sent to all stores. The last of these calls ends
 * the step. */
static void count_down(struct begin *g)
{
    if (--g->unanswered == 0)
        step_end(g);
}

/* Handles a store's answer to the step. `rc`: why there is no answer; ERR_OK: there is one. */
static void handle_answer(struct asked_store *s, err_t rc, struct bytes body)
{
    struct begin *g = s->begin;
    const PbBackupStepResponse *answer = NULL;
    struct err e = { 0 };
    if (rc == ERR_OK) { /* from here on `rc` is the status in the answer */
        answer = PB_DECODE(BackupStepResponse, body, &g->arena, &e);
        rc = answer != NULL ? pb_status(answer->status, &e) : ERR_INTERNAL;
    }
    if (g->step == BACKUP_PREPARE)
        s->takes_part = rc == ERR_OK;
    /* A store that is unreachable at PREPARE is left out of the backup. This does not fail the attempt, because the
     * other stores may lead all regions. */
    bool is_unreachable =
        rc == ERR_UNAVAILABLE || rc == ERR_DEADLINE_EXCEEDED || rc == ERR_UNDETERMINED;
    if (rc != ERR_OK && (g->step != BACKUP_PREPARE || !is_unreachable))
        snprintf(g->why, sizeof g->why, "store %llu: %s", (unsigned long long)s->store,
                 e.msg[0] != 0 ? e.msg : err_name(rc));
    if (names_regions(g->step))
        s->answer = rc == ERR_OK ? answer : NULL;
    else if (g->step == BACKUP_HOLD)
        s->hold_answer = answer;
    count_down(g);
}

static void local_step_done(struct backup_step *step, err_t rc, struct buf *answer)
{
    (void)rc; /* the answer has this code too, with the reason */
    handle_answer(container_of(step, struct asked_store, step), ERR_OK, buf_bytes(answer));
}

static void remote_step_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct asked_store *s = container_of(call, struct asked_store, call);
    s->calling = false;
    handle_answer(s, rc, body);
}

/* Begins a step on all stores that take part; PREPARE on every store. */
static void step_begin(struct begin *g, enum backup_step_kind step)
{
    struct node *n = g->owner->node;
    struct buf body = { 0 };
    uint64_t now = env_now(n->env);
    if (step == BACKUP_HOLD)
        g->held_at = now;
    else if (step == BACKUP_PAUSE)
        g->paused_at = now;
    else if (step == BACKUP_RESUME)
        g->paused_ns = now - g->paused_at;
    g->step = step;
    g->unanswered = 1; /* so that the step does not end before it is sent to all stores */
    PB_ENCODE(&body, PB(BackupStepRequest, .id = g->id, .step = step, .stamp = g->stamp));
    for (size_t i = 0; i < g->store_count; i++) {
        struct asked_store *s = &g->stores[i];
        if ((step != BACKUP_PREPARE && !s->takes_part) || s->store == n->node_id)
            continue;
        g->unanswered++;
        s->calling = true;
        s->call = (struct net_peer_call){ .method = NET_BACKUP_STEP,
                                          .body = buf_bytes(&body),
                                          .deadline = now + step_timeout_ns[step],
                                          .urgent = true,
                                          .impatient = step == BACKUP_PREPARE,
                                          .done = remote_step_done };
        net_peers_call(n->peers, s->store, &s->call);
    }
    buf_free(&body);
    /* This store begins the step itself after the messages to the others are sent. */
    for (size_t i = 0; i < g->store_count; i++) {
        struct asked_store *s = &g->stores[i];
        if ((step != BACKUP_PREPARE && !s->takes_part) || s->store != n->node_id)
            continue;
        g->unanswered++;
        s->step = (struct backup_step){
            .id = g->id, .kind = step, .stamp = g->stamp, .done = local_step_done
        };
        backup_step_run(g->owner, &s->step);
    }
    count_down(g);
}

static void add_store(struct begin *g, uint64_t store)
{
    struct asked_store *s = &g->stores[g->store_count++];
    s->begin = g;
    s->store = store;
}

/* Begins an attempt. It has a new id, so it is a new backup for the stores. */
static void begin_attempt(struct begin *g)
{
    struct node *n = g->owner->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    g->stores = must_calloc(m->store_count + 1, sizeof *g->stores);
    if (!config_is_gateway(&n->config))
        add_store(g, n->node_id);
    for (size_t i = 0; i < m->store_count; i++)
        if (m->stores[i].id != n->node_id && !m->stores[i].gateway &&
            m->stores[i].desired_state != PD_STORE_REMOVED)
            add_store(g, m->stores[i].id);
    /* The arena has copies of the regions' keys, which may fill a frame in each answer to PREPARE and to PAUSE. */
    g->arena.cap = PB_ARENA_BYTES_MAX + g->store_count * 2 * NET_FRAME_MAX;
    g->id = env_random_u64(n->env) | 1; /* never 0 */
    g->stamp = 0;
    g->why[0] = 0;
    step_begin(g, BACKUP_PREPARE);
}

/* Waits in steps, so that a node that is cut off refuses the request without the rest of the delay. */
static void retry_timer_fire(struct env_timer *timer)
{
    struct begin *g = container_of(timer, struct begin, timer);
    struct node *n = g->owner->node;
    uint64_t now = env_now(n->env);
    if (now >= g->retry_at)
        begin_attempt(g);
    else if (node_stores_may_be_cut_off(n))
        retry_or_fail(g);
    else
        env_timer_start(n->env, timer, g->retry_at - now < RETRY_NS ? g->retry_at - now : RETRY_NS);
}

void backup_handle_begin(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    uint64_t deadline_max = env_now(b->node->env) + 60000 * MS;
    struct begin *g = must_calloc(1, sizeof *g);
    g->owner = b;
    g->deadline = call->request->deadline < deadline_max ? call->request->deadline : deadline_max;
    g->retry_ns = RETRY_NS;
    g->timer.fire = retry_timer_fire;
    list_init(&g->link);
    list_push_back(&b->begins, &g->link);
    g->call = *call;
    struct arena arena = { 0 };
    const PbBackupBeginRequest *q =
        PB_DECODE_REQUEST(BackupBeginRequest, call->request->body, &arena, NULL);
    g->saves_apps = q != NULL && q->saves_apps;
    arena_free(&arena);
    if (b->stopped)
        fail(g, ERR_UNAVAILABLE, "the node is stopping: ask another one");
    else
        begin_attempt(g);
}

/* Has all stores forget a backup. */
void backup_handle_end(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    struct node *n = b->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct arena arena = { 0 };
    const PbBackupEndRequest *q =
        PB_DECODE_REQUEST(BackupEndRequest, call->request->body, &arena, NULL);
    uint64_t id = q != NULL ? q->id : 0;
    arena_free(&arena);
    if (id == 0) {
        node_call_fail(call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
        return;
    }
    if (!config_is_gateway(&n->config))
        send_end(b, n->node_id, id);
    for (size_t i = 0; i < m->store_count && !b->stopped; i++)
        if (m->stores[i].id != n->node_id && !m->stores[i].gateway)
            send_end(b, m->stores[i].id, id);
    node_call_fail(call, ERR_OK, "", 0); /* the response has only a status */
}

void backup_begin_stop(struct node_backups *b)
{
    list_for_each_safe(node, &b->begins) {
        struct begin *g = container_of(node, struct begin, link);
        g->stopping = true;
        if (g->unanswered == 0) { /* it waits for its next attempt */
            env_timer_stop(b->node->env, &g->timer);
            retry_or_fail(g);
            continue;
        }
        g->unanswered++; /* so that the step does not end before all calls are cancelled */
        for (size_t i = 0; i < g->store_count; i++) {
            struct asked_store *s = &g->stores[i];
            if (!s->calling)
                continue;
            (void)net_peers_cancel(&s->call);
            s->calling = false;
            g->unanswered--;
        }
        count_down(g);
    }
}
