#include "indexes.h"

#include <stdlib.h>

#include "apps.h"
#include "base/container.h"
#include "base/must.h"
#include "dispatcher/dispatcher.h"
#include "node_int.h"
#include "pd/revisions.h"
#include "pd/tenant_indexes.h"
#include "pd/version.h"
#include "script/declared.h"

struct reading {
    struct env_job job;
    const struct value *files;
    struct script_app_limits limits;
    struct value *result;
    struct err error;
    void (*done)(void *user, err_t rc, const char *why);
    void *user;
};

static void run_reading(struct env_job *job)
{
    struct reading *r = container_of(job, struct reading, job);
    err_t rc = r->files != NULL ? script_app_declared(r->files, &r->limits, ".declared_indexes",
                                                      r->result, &r->error)
                                : ERR_OK;
    if (rc != ERR_OK)
        err_wrap(&r->error, rc, "could not read the indexes of an app");
}

static void reading_ended(struct env_job *job)
{
    struct reading *r = container_of(job, struct reading, job);
    r->done(r->user, r->error.code, r->error.msg);
    free(r);
}

void node_indexes_read(struct node *n, struct node_apps *apps, const struct value *files,
                       struct value *ret, void (*done)(void *user, err_t rc, const char *why),
                       void *user)
{
    struct reading *r = must_malloc(sizeof *r);
    *r = (struct reading){ .job = { .run = run_reading, .done = reading_ended },
                           .files = files,
                           .limits = { .instructions = n->config.procedures.instructions,
                                       .memory_bytes = n->config.procedures.memory_bytes,
                                       .account = &n->memory.procedures },
                           .result = ret,
                           .done = done,
                           .user = user };
    value_put_list(ret);
    if (node_apps_work(apps, &r->job, &r->error) != ERR_OK)
        reading_ended(&r->job);
}

struct learning {
    struct node *node;
    struct node_apps *apps;
    struct value revision, indexes; /* of the app that was read last */
    void (*done)(void *user, err_t rc, const char *why);
    void *user;
};

static void learn_next(void *user, err_t rc, const char *why)
{
    struct learning *l = user;
    struct pd *pd = l->node->pd;
    struct err e = { 0 };
    if (rc == ERR_OK && !pd_is_leader(pd)) {
        rc = ERR_NOT_LEADER;
        why = "another store is the PD leader";
    }
    if (rc == ERR_OK)
        pd_tenant_indexes_note(pd, &l->revision, &l->indexes);
    uint32_t app = rc == ERR_OK ? pd_tenant_indexes_next_unknown(pd) : PD_POLICY;
    if (app != PD_POLICY &&
        (rc = pd_revisions_get(pd, app, PD_IN_FORCE, &l->revision, &e)) == ERR_OK) {
        node_indexes_read(l->node, l->apps, value_get(&l->revision, "files"), &l->indexes,
                          learn_next, l);
        return;
    }
    l->done(l->user, rc, app != PD_POLICY ? e.msg : why);
    value_put_nil(&l->revision);
    value_put_nil(&l->indexes);
    free(l);
}

void node_indexes_learn(struct node *n, struct node_apps *apps,
                        void (*done)(void *user, err_t rc, const char *why), void *user)
{
    struct learning *l = must_malloc(sizeof *l);
    *l = (struct learning){ .node = n, .apps = apps, .done = done, .user = user };
    learn_next(l, ERR_OK, "");
}

/* ---- Replaced indexes ---- */

struct asking {
    struct node *node;
    const struct pd_rules *trial;
    uint32_t app; /* that was asked last */
    uint64_t revision;
    struct value arguments;
    struct node_cluster_request request;
    void (*done)(void *user, err_t rc, const char *why);
    void *user;
};

static void ask_next(void *user, err_t rc, const char *why);

static void app_answered(struct node_cluster_request *request)
{
    struct asking *a = container_of(request, struct asking, request);
    const struct value *values = value_get(request->result, "values");
    struct bytes name = value_get_bytes(&a->arguments, "namespace", BYTES(""));
    struct err e = { 0 };
    if (!pd_is_leader(a->node->pd))
        err_set(&e, ERR_NOT_LEADER, "another store is the PD leader");
    else if (values != NULL && values->kind == VALUE_LIST && values->count == 1)
        pd_tenant_indexes_note_replaced(a->node->pd, a->app, a->revision, &values->items[0]);
    else
        err_set(&e, ERR_FAILED_PRECONDITION,
                "could not find out which indexes the namespace %.*s writes (%s): try again",
                (int)name.len, (const char *)name.data, request->error.msg);
    value_free(request->result);
    ask_next(a, e.code, e.msg);
}

static void ask_next(void *user, err_t rc, const char *why)
{
    struct asking *a = user;
    struct node *n = a->node;
    const struct storage_namespace *ns = NULL;
    while (ns == NULL && rc == ERR_OK && pd_version(n->pd) >= PD_VERSION_PLACED &&
           (a->app = pd_tenant_indexes_next_changing(
                n->pd, a->trial != NULL ? a->trial : pd_rules_in_force(n->pd), a->app,
                &a->revision)) != PD_POLICY)
        if ((ns = node_pd_client_namespace_by_id(n->pd_client, a->app)) != NULL && ns->restoring)
            ns = NULL; /* it runs no calls */
    value_put_nil(&a->arguments);
    if (ns == NULL) {
        a->done(a->user, rc, why);
        free(a);
        return;
    }
    value_put_map(&a->arguments);
    value_set_text(&a->arguments, "namespace", ns->name);
    value_set_text(&a->arguments, "procedure", ".table_report");
    struct value *tokens = value_set_list(&a->arguments, "tokens");
    value_set_number(value_add_map(tokens), "list", 2);
    value_set_text(value_add_map(tokens), "value", "replaced");
    value_set_number(value_add_map(tokens), "value", (double)a->revision);
    a->request = (struct node_cluster_request){ .done = app_answered };
    node_cluster_run(n, "txn.call", &a->arguments, &a->request);
}

void node_indexes_learn_with_replaced(struct node *n, struct node_apps *apps,
                                      const struct pd_rules *trial,
                                      void (*done)(void *user, err_t rc, const char *why),
                                      void *user)
{
    struct asking *a = must_malloc(sizeof *a);
    *a = (struct asking){ .node = n, .trial = trial, .app = PD_POLICY, .done = done, .user = user };
    node_indexes_learn(n, apps, ask_next, a);
}
