#include "indexes.h"

#include <stdlib.h>

#include "apps.h"
#include "base/container.h"
#include "base/must.h"
#include "node_int.h"
#include "pd/revisions.h"
#include "pd/tenant_indexes.h"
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
