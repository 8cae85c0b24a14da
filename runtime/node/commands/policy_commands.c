/* Commands for the revisions of the policy (pd/revisions.h). The PD leader loads a change once before it saves it. */
#include <stdlib.h>

#include "base/must.h"
#include "dispatcher/dispatcher.h"
#include "node_int.h"
#include "pd/pause.h"
#include "pd/revisions.h"
#include "pd/version.h"
#include "script/periodic.h"

node_command_start node_policy_change, node_policy_draft;

struct change {
    struct node *node;
    struct node_cluster_request *request;
    struct value *draft;
    struct value content; /* the answer to policy.draft */
    struct pd_wait wait;
};

static void end_change(struct change *c, err_t rc)
{
    value_put_map(c->request->result);
    value_set_number(c->request->result, "revision", (double)pd_revision_number(c->draft));
    node_cluster_end(c->request, rc);
    value_free(c->draft);
    free(c);
}

static void write_ended(struct pd_wait *w)
{
    struct change *c = container_of(w, struct change, wait);
    uint64_t number = pd_revision_number(c->draft);
    struct value saved = { 0 };
    if (w->rc == ERR_OK && pd_revisions_is_saving(c->node->pd, c->draft))
        pd_wait(c->node->pd, w);
    else if (pd_revisions_get(c->node->pd, number, &saved, &(struct err){ 0 }) == ERR_OK &&
             pd_revision_stamp(&saved) == pd_revision_stamp(c->draft))
        end_change(c, ERR_OK);
    else
        end_change(c, err_set(&c->request->error, ERR_UNDETERMINED,
                              "the PD leader has changed: `flotilla policy history` shows whether "
                              "the change was made"));
    value_put_nil(&saved);
}

static void save_change(void *user, err_t rc, const char *why)
{
    struct change *c = user;
    struct err *e = &c->request->error;
    rc = rc == ERR_OK ? pd_revisions_add(c->node->pd, c->draft, e) : err_set(e, rc, "%s", why);
    if (rc == ERR_OK)
        pd_wait(c->node->pd, &c->wait);
    else
        end_change(c, rc);
}

/* A push has a preview, and a rollback must always be possible. So only a parameter gets a trial plan. */
static void check_ended(void *user, err_t rc, const char *why, uint32_t version)
{
    struct change *c = user;
    struct err *e = &c->request->error;
    rc = rc == ERR_OK ? pd_check_version_of_rules(c->node->pd, version, e)
                      : err_set(e, rc, "%s", why);
    if (rc != ERR_OK)
        end_change(c, rc);
    else if (strcmp(c->request->command->name, "policy.set") == 0)
        pd_revisions_try(c->node->pd, c->draft, save_change, c);
    else
        save_change(c, ERR_OK, "");
}

/* Runs policy.push, policy.set and policy.rollback. */
void node_policy_change(struct node *n, const struct value *arguments,
                        struct node_cluster_request *request)
{
    struct change *c = must_calloc(1, sizeof *c);
    *c = (struct change){ .node = n, .request = request, .wait.done = write_ended };
    err_t rc = pd_revisions_draft(n->pd, request->command->name + strlen("policy."), arguments,
                                  &c->draft, &request->error);
    if (rc != ERR_OK)
        end_change(c, rc);
    else if (n->scripts != NULL)
        script_host_try_revision(n->scripts, c->draft, /* content */ NULL, check_ended, c);
    else
        check_ended(c, ERR_OK, "", /* version */ 0);
}

static void end_draft(void *user, err_t rc, const char *why, uint32_t version)
{
    struct change *c = user;
    (void)version;
    value_put_copy(c->request->result, &c->content);
    node_cluster_end(c->request, rc == ERR_OK ? rc : err_set(&c->request->error, rc, "%s", why));
    value_put_nil(&c->content);
    value_free(c->draft);
    free(c);
}

/* Says what would run after a change. Only the PD leader knows that: it lays the change over its config and folder. */
void node_policy_draft(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request)
{
    const char *action = value_get(arguments, "name") != NULL     ? "set"
                         : value_get(arguments, "params") != NULL ? "push"
                                                                  : "rollback";
    struct value *draft = NULL;
    err_t rc = n->scripts == NULL || value_get(arguments, "files") != NULL
                   ? err_set(&request->error, ERR_INVALID_ARGUMENT,
                             "a draft takes no files, and needs a node with scripts")
                   : pd_revisions_draft(n->pd, action, arguments, &draft, &request->error);
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    struct change *c = must_calloc(1, sizeof *c);
    *c = (struct change){ .node = n, .request = request, .draft = draft };
    script_host_try_revision(n->scripts, draft, &c->content, end_draft, c);
}

NODE_CLUSTER_COMMAND(history)
{
    (void)arguments, (void)durable, (void)e;
    pd_revisions_describe(n->pd, ret);
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(jobs)
{
    (void)arguments, (void)durable, (void)e;
    value_put_map(ret);
    value_set_number(ret, "now_ms", (double)node_wall_ms(n));
    value_set_bool(ret, "is_paused", pd_pause_left_ms(n->pd) > 0);
    script_periodic_describe(n->scripts, value_set(ret, "files"));
    return ERR_OK;
}

NODE_CLUSTER_COMMAND(revision)
{
    uint64_t in_force = pd_revision_number(pd_revisions_in_force(n->pd));
    (void)durable;
    return pd_revisions_get(n->pd, value_get_u64(arguments, "revision", in_force), ret, e);
}
