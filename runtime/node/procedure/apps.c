#include "apps.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/map.h"
#include "base/must.h"
#include "dispatcher/dispatcher.h"
#include "node_int.h"
#include "pd/revisions.h"
#include "pd/version.h"
#include "region_apps.h"
#include "spread.h"
#include "storage/apps.h"

/* The margin is for a former PD leader, which may answer until it notices that it was replaced. */
#define LEASE_NS ((PD_DOWN_MS - 2000) * MS)
/* A store says that there is no app only after so recent a response. */
#define FRESH_NS (2 * SECOND)
#define RETRY_NS (200 * MS)

struct entry {
    struct node_app app; /* without files: the revision has none. `since` 0: none was fetched yet */
    struct buf encoded;  /* `app`, for regions */
    uint64_t valid_until;    /* env_now() */
    struct pd_app listed;    /* in the last response */
    uint64_t known_at;       /* of that response */
    struct node_app learned; /* from a region, if that is newer than `app`; else {0} */
};

struct node_apps {
    struct node *node;
    struct map by_namespace; /* struct entry */
    uint64_t known_at;       /* env_now() when the last answered heartbeat was sent; 0: none was */
    uint64_t listed_stamp;   /* of its list of apps */
    bool is_assumed, is_fetching, stopped;
    struct pd_app fetched;
    struct value arguments;
    struct node_cluster_request request;
    struct env_timer timer; /* for the next fetch */
    struct env_lane *lane;  /* for checks; NULL until there is one */
    struct env_lane *reads; /* the same for node_apps_work() */
    struct node_txn *txn;
    struct node_spread *spread;
    struct map lessons; /* by namespace: struct lesson */
};

static const struct node_app *newest_of(const struct entry *x)
{
    return x->learned.since != 0 ? &x->learned : &x->app;
}

/* The newest revision that this store has, for the regions to judge. */
static struct node_app without_lease(const struct node *n, const struct entry *x, uint32_t ns)
{
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct node_app app = x != NULL ? *newest_of(x) : (struct node_app){ 0 };
    app.needs_regions = app.is_as_listed = true;
    for (size_t i = 0; i < m->app_count; i++)
        if (m->apps[i].ns == ns)
            app.is_as_listed = app.since >= m->apps[i].since;
    return app;
}

err_t node_apps_find(struct node_apps *apps, uint32_t ns, struct node_app *ret, struct err *e)
{
    const struct node *n = apps->node;
    const struct entry *x = map_get_u64(&apps->by_namespace, ns);
    uint64_t now = env_now(n->env);
    /* Until its first response, a new or migrated store may lack the list of revisions. */
    bool regions_can_judge =
        n->pd != NULL /* not bare.h */ && node_pd_client_version(n->pd_client) >= PD_VERSION_FLOOR;
    bool trusts_clock = n->config.region.lease_reads || !regions_can_judge;
    if (trusts_clock && x != NULL && x->app.files != NULL && now < x->valid_until) {
        *ret = x->app;
        return ERR_OK;
    }
    bool has_none = x == NULL || (x->app.files == NULL && x->app.since == x->listed.since);
    if (trusts_clock && has_none &&
        (apps->is_assumed || (apps->known_at != 0 && now - apps->known_at < FRESH_NS)))
        *ret = (struct node_app){ 0 };
    else if (regions_can_judge)
        *ret = without_lease(n, x, ns);
    else
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "store %llu has to learn from the PD leader which revision of the app is in "
                       "force: nothing was done, try again",
                       (unsigned long long)n->node_id);
    return ret->files != NULL
               ? ERR_OK
               : err_set(e, ERR_NOT_FOUND,
                         "the namespace has no app: push one with flotilla app push");
}

/* As node_txn.check_plain. The write waits for the revision that the PD leader has last listed. */
static err_t check_plain(void *self, uint32_t ns, struct bytes key, struct err *e)
{
    struct node_apps *apps = self;
    const struct node *n = apps->node;
    const struct entry *x = map_get_u64(&apps->by_namespace, ns);
    if (n->pd == NULL /* bare.h */ || (x == NULL && apps->known_at != 0))
        return ERR_OK;
    struct node_app app = without_lease(n, x, ns);
    if (app.is_as_listed)
        return app.files != NULL ? script_app_files_check_plain(app.files, key, e) : ERR_OK;
    node_apps_learn(apps, ns, key);
    return err_set(e, ERR_SERVER_IS_BUSY,
                   "store %llu has to fetch the namespace's app, which may have a table with this "
                   "key: nothing was done, try again",
                   (unsigned long long)n->node_id);
}

/* ---- Following the PD leader ---- */

static struct entry *entry_of(struct node_apps *apps, uint32_t ns)
{
    struct entry *x = map_get_u64(&apps->by_namespace, ns);
    if (x == NULL)
        must(map_put_u64(&apps->by_namespace, ns, x = must_calloc(1, sizeof *x), NULL));
    x->listed.ns = ns;
    return x;
}

static void entry_free(struct entry *x)
{
    script_app_files_release(x->app.files);
    script_app_files_release(x->learned.files);
    buf_free(&x->encoded);
    free(x);
}

/* Removes the entries that the last response has not listed. */
static void remove_unlisted(struct node_apps *apps)
{
    uint32_t *gone = must_calloc(apps->by_namespace.count, sizeof *gone), count = 0;
    map_for_each(at, &apps->by_namespace) {
        const struct entry *x = at->value;
        if (x->known_at != apps->known_at)
            gone[count++] = x->listed.ns;
    }
    while (count > 0)
        entry_free(map_remove_u64(&apps->by_namespace, gone[--count]));
    free(gone);
}

static void response_arrived(void *user)
{
    struct node_apps *apps = user;
    struct node *n = apps->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    size_t count = 0;
    apps->known_at = env_now(n->env) - node_pd_client_heartbeat_age(n->pd_client);
    apps->listed_stamp = m->apps_stamp;
    for (size_t i = 0; i < m->app_count; i++) {
        if (node_pd_client_is_dropped(n->pd_client, m->apps[i].ns)) {
            pd_revisions_drop(n->pd, m->apps[i].ns);
            continue;
        }
        struct entry *x = entry_of(apps, m->apps[i].ns);
        x->listed = m->apps[i];
        x->known_at = apps->known_at;
        if (x->app.since == x->listed.since)
            x->valid_until = x->known_at + LEASE_NS;
        count++;
    }
    if (apps->by_namespace.count > count)
        remove_unlisted(apps);
    if (m->loaded_apps_stamp != m->apps_stamp && !apps->is_fetching)
        env_timer_start(n->env, &apps->timer, 0);
    node_spread_update(apps->spread, apps);
}

static void take_fetched(struct entry *x, struct node_app app, const struct value *files)
{
    struct buf packed = { 0 };
    script_app_files_release(x->app.files);
    x->app = app;
    x->valid_until = x->known_at + LEASE_NS;
    if (x->learned.since <= app.since) {
        script_app_files_release(x->learned.files);
        x->learned = (struct node_app){ 0 };
    }
    if (files != NULL)
        must(value_pack(files, &packed));
    buf_free(&x->encoded);
    if (app.since != 0)
        storage_app_encode(&(struct storage_app){ app.since, app.revision, buf_bytes(&packed) },
                           &x->encoded);
    buf_free(&packed);
}

static void fetch_ended(struct node_cluster_request *request)
{
    struct node_apps *apps = container_of(request, struct node_apps, request);
    struct entry *x = map_get_u64(&apps->by_namespace, apps->fetched.ns);
    const struct value *files = value_get(request->result, "files");
    struct node_app app = { .revision = apps->fetched.revision,
                            .since = pd_revision_since(request->result) };
    bool is_wanted = x != NULL && app.since == x->listed.since;
    err_t rc = is_wanted && files != NULL ? script_app_files_new(files, &app.files, &request->error)
                                          : request->rc;
    if (rc == ERR_DATA_LOSS)
        logger_error(apps->node->log, "could not fetch the files of an app",
                     logger_u64("namespace", apps->fetched.ns), logger_err(&request->error));
    if (is_wanted && rc == ERR_OK)
        take_fetched(x, app, files);
    value_free(request->result);
    apps->is_fetching = false;
    if (!apps->stopped)
        env_timer_start(apps->node->env, &apps->timer, rc == ERR_OK && is_wanted ? 0 : RETRY_NS);
}

/* Apps take turns, so that one whose files cannot be read holds up no other. */
static void fetch_next(struct env_timer *timer)
{
    struct node_apps *apps = container_of(timer, struct node_apps, timer);
    const struct pd_app *next = NULL;
    uint32_t first = apps->fetched.ns + 1;
    map_for_each(at, &apps->by_namespace) {
        const struct entry *x = at->value;
        if (x->app.since != x->listed.since &&
            (next == NULL || x->listed.ns - first < next->ns - first))
            next = &x->listed;
    }
    if (next == NULL) {
        /* while the disk hangs, the metadata may get a list that response_arrived() has not seen */
        if (apps->listed_stamp == node_pd_client_metadata(apps->node->pd_client)->apps_stamp)
            node_pd_client_has_apps(apps->node->pd_client);
        return;
    }
    apps->fetched = *next;
    apps->is_fetching = true;
    value_put_map(&apps->arguments);
    value_set_u64(&apps->arguments, "namespace_id", next->ns);
    value_set_u64(&apps->arguments, "revision", next->revision);
    apps->request = (struct node_cluster_request){ .done = fetch_ended };
    node_cluster_run(apps->node, "app.export", &apps->arguments, &apps->request);
}

void node_apps_assume(struct node_apps *apps, uint32_t ns, const struct node_app *app)
{
    struct entry *x = entry_of(apps, ns);
    struct script_app_files *old = x->app.files;
    x->app = (struct node_app){ script_app_files_retain(app->files), .revision = app->revision };
    x->valid_until = UINT64_MAX;
    apps->is_assumed = true;
    script_app_files_release(old);
}

/* ---- Regions ---- */

struct lesson {
    struct node_apps *apps;
    struct region_apps_question question;
};

static err_t take_learned(struct entry *x, struct bytes encoded, struct err *e)
{
    struct storage_app stored;
    struct node_app app = { 0 };
    struct value *files = NULL;
    if (!storage_app_decode(encoded, &stored))
        return err_set(e, ERR_CORRUPTION, "the revision is malformed");
    if (stored.since <= x->app.since || stored.since <= x->learned.since)
        return ERR_OK;
    err_t rc = stored.files.len > 0 ? value_unpack(stored.files, &files, e) : ERR_OK;
    if (rc == ERR_OK && files != NULL)
        rc = script_app_files_new(files, &app.files, e);
    value_free(files);
    if (rc != ERR_OK)
        return rc;
    script_app_files_release(x->learned.files);
    x->learned = (struct node_app){ app.files, stored.revision, .since = stored.since };
    return ERR_OK;
}

static void lesson_ended(struct region_apps_question *q)
{
    struct lesson *l = container_of(q, struct lesson, question);
    struct node_apps *apps = l->apps;
    struct err e;
    if (q->app.len > 0 && !apps->stopped &&
        take_learned(entry_of(apps, q->ns), buf_bytes(&q->app), &e) != ERR_OK)
        logger_error(apps->node->log, "could not fetch the files of an app from a region",
                     logger_u64("namespace", q->ns), logger_err(&e));
    map_remove_u64(&apps->lessons, q->ns);
    region_apps_free(q);
    free(l);
}

void node_apps_learn(struct node_apps *apps, uint32_t ns, struct bytes key)
{
    if (map_get_u64(&apps->lessons, ns) != NULL)
        return;
    struct lesson *l = must_malloc(sizeof *l);
    uint64_t known = without_lease(apps->node, map_get_u64(&apps->by_namespace, ns), ns).since;
    *l = (struct lesson){
        apps,
        { .txn = apps->txn, .ns = ns, .known = known, .wants_app = true, .done = lesson_ended }
    };
    must(map_put_u64(&apps->lessons, ns, l, NULL));
    region_apps_add(&l->question, &(struct txn_span){ key, .is_key = true });
    region_apps_ask(&l->question);
}

struct bytes node_apps_encoded(const struct node_apps *apps, uint32_t ns, uint64_t at_least)
{
    const struct entry *x = map_get_u64(&apps->by_namespace, ns);
    return x != NULL && x->app.since >= at_least ? buf_bytes(&x->encoded) : BYTES("");
}

void node_apps_describe(const struct node_apps *apps, uint32_t ns, struct value *history)
{
    node_spread_describe(apps->spread, ns, history);
}

/* ---- Other threads ---- */

/* Opens the lane at its first job. */
static err_t work(struct node_apps *apps, struct env_lane **lane, const char *name,
                  struct env_job *job, struct err *e)
{
    if (apps->stopped)
        return err_set(e, ERR_UNAVAILABLE, "the node is stopping");
    err_t rc =
        *lane == NULL ? env_lane_open(apps->node->env, ENV_LANE_READ, name, lane, e) : ERR_OK;
    if (rc == ERR_OK)
        env_work(*lane, job);
    return rc;
}

err_t node_apps_work(struct node_apps *apps, struct env_job *job, struct err *e)
{
    return work(apps, &apps->reads, "app-reads", job, e);
}

struct check {
    struct env_job job;
    struct value *files;
    struct script_app_change change;
    struct node_app_notes *notes;
    struct script_app_limits limits;
    struct err error;
    void (*done)(void *user, err_t rc, const char *why);
    void *user;
};

static void run_check(struct env_job *job)
{
    struct check *c = container_of(job, struct check, job);
    struct script_app_files *files = NULL;
    const char *snapshot_file = NULL;
    if (script_app_settings_store(c->files, &c->change, &c->limits, &c->notes->kept, &c->error) !=
            ERR_OK ||
        script_app_files_new(c->files, &files, &c->error) != ERR_OK ||
        script_app_check(files, &c->limits, &snapshot_file, &c->error) != ERR_OK)
        err_wrap(&c->error, ERR_INVALID_ARGUMENT, "the app does not load, so nothing was changed");
    if (snapshot_file != NULL)
        value_put_text(&c->notes->snapshot_file, snapshot_file);
    script_app_files_release(files);
}

static void check_ended(struct env_job *job)
{
    struct check *c = container_of(job, struct check, job);
    c->done(c->user, c->error.code, c->error.msg);
    free(c);
}

void node_apps_check(struct node_apps *apps, struct value *files,
                     const struct script_app_change *change, struct node_app_notes *notes,
                     void (*done)(void *user, err_t rc, const char *why), void *user)
{
    const struct config *config = &apps->node->config;
    struct check *c = must_malloc(sizeof *c);
    *c = (struct check){ .job = { .run = run_check, .done = check_ended },
                         .files = files,
                         .change = *change,
                         .notes = notes,
                         .limits = { .instructions = config->procedures.instructions,
                                     .memory_bytes = config->procedures.memory_bytes,
                                     .env = apps->node->env,
                                     .account = &apps->node->memory.procedures },
                         .done = done,
                         .user = user };
    if (work(apps, &apps->lane, "app-checks", &c->job, &c->error) != ERR_OK)
        check_ended(&c->job);
}

/* ---- Opening and closing ---- */

static void handle_region_app(void *self, const struct node_call *call)
{
    struct node_apps *apps = self;
    region_apps_handle(apps, apps->txn, call);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_REGION_APP, "RegionApp", handle_region_app, NEEDS_NODE, GATEWAY_REFUSED,
                REPEAT_SAFE, AUDIT_NEVER, .fans_out = true),
};

struct node_apps *node_apps_new(struct node_txn *t)
{
    struct node *n = t->node;
    struct node_apps *apps = must_malloc(sizeof *apps);
    *apps = (struct node_apps){
        .node = n, .timer.fire = fetch_next, .txn = t, .spread = node_spread_new(t)
    };
    t->check_plain = check_plain;
    t->apps = apps;
    NODE_CALLS_ADD(&n->calls, methods, apps);
    map_init(&apps->lessons, n->node_id);
    map_init(&apps->by_namespace, n->node_id);
    node_pd_client_observe(n->pd_client, response_arrived, apps);
    return apps;
}

void node_apps_stop(struct node_apps *apps)
{
    if (apps == NULL)
        return;
    apps->stopped = true;
    node_pd_client_observe(apps->node->pd_client, NULL, NULL);
    env_timer_stop(apps->node->env, &apps->timer);
    env_lane_close(apps->lane);
    env_lane_close(apps->reads);
    apps->lane = apps->reads = NULL;
    node_spread_stop(apps->spread);
    map_for_each(at, &apps->by_namespace)
        entry_free(at->value);
    map_clear(&apps->by_namespace);
}

void node_apps_free(struct node_apps *apps)
{
    if (apps == NULL)
        return;
    node_spread_free(apps->spread);
    map_free(&apps->lessons);
    map_free(&apps->by_namespace);
    value_put_nil(&apps->arguments);
    free(apps);
}
