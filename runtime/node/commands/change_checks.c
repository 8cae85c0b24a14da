#include "change_checks.h"

#include "parts.h"
#include "pd/consent.h"
#include "pd/revisions.h"
#include "pd/tenant_indexes.h"
#include "procedure/indexes.h"

static void end_check(struct node_change_check *c, err_t rc, const char *why)
{
    pd_rules_free(c->table);
    c->table = NULL;
    value_put_nil(&c->indexes);
    value_put_nil(&c->policy);
    c->done(c->user, rc, why);
}

static void refuse_if_failed(struct node_change_check *c, err_t rc, struct err *e)
{
    end_check(c, rc != ERR_OK ? err_wrap(e, rc, "nothing was changed") : rc, e->msg);
}

/* Keeps the table of a trial. False: the trial has made none. */
static bool take_table(struct node_change_check *c, const struct buf *row)
{
    return row != NULL && pd_rules_read(buf_bytes(row), &c->table, &(struct err){ 0 }) == ERR_OK;
}

/* ---- The policy ---- */

static void refuse_flaws(void *user, err_t rc, const char *why)
{
    struct node_change_check *c = user;
    struct err e = { 0 };
    if (rc != ERR_OK)
        err_set(&e, rc, "%s", why);
    for (size_t i = 0; rc == ERR_OK && c->table != NULL && i < c->table->count; i++)
        rc = pd_rule_find_flaw(c->node->pd, &c->table->items[i], &e);
    refuse_if_failed(c, rc, &e);
}

/* If the trial has made no table, the change goes on: the table of a later plan cannot loosen a rule by itself, and its
 * flaws raise an alert. */
static void policy_tried(void *user, err_t rc, const char *why, const struct buf *row)
{
    struct node_change_check *c = user;
    struct pd *pd = c->node->pd;
    if (rc != ERR_OK || !take_table(c, row)) {
        end_check(c, rc, why);
        return;
    }
    (void)!pd_consent_check_draft(pd, c->draft, c->table, &c->loosens);
    if (c->consents)
        pd_consent_give(pd, c->draft, c->table);
    if (!pd_revision_is_new(c->draft))
        end_check(c, ERR_OK, "");
    else if (pd_tenant_indexes_matter(c->table))
        node_indexes_learn_with_replaced(c->node, c->node->parts->apps, c->table, refuse_flaws, c);
    else
        refuse_flaws(c, ERR_OK, "");
}

void node_change_check_policy(struct node_change_check *c)
{
    pd_revisions_try(c->node->pd, c->draft, policy_tried, c);
}

/* ---- An app ---- */

static void refuse_uncovered(void *user, err_t rc, const char *why)
{
    struct node_change_check *c = user;
    struct pd *pd = c->node->pd;
    struct err e = { 0 };
    uint32_t app = pd_revision_app(c->draft);
    if (rc != ERR_OK)
        err_set(&e, rc, "%s", why);
    else if (pd_revision_stamp(pd_revisions_in_force(pd)) != pd_revision_stamp(&c->policy))
        rc = err_set(&e, ERR_FAILED_PRECONDITION, "the policy was changed meanwhile: try again");
    if (rc == ERR_OK)
        rc = pd_tenant_indexes_check_app(pd, pd_rules_in_force(pd), app, &c->indexes, &e);
    if (rc == ERR_OK)
        rc = pd_tenant_indexes_check_app(pd, c->table, app, &c->indexes, &e);
    refuse_if_failed(c, rc, &e);
}

/* The table in force may not have the app's namespace yet, or the newest rules. That of the trial has them. */
static void policy_in_force_tried(void *user, err_t rc, const char *why, const struct buf *row)
{
    struct node_change_check *c = user;
    const struct pd_rules *table = pd_rules_in_force(c->node->pd);
    if (rc == ERR_NOT_LEADER)
        end_check(c, rc, why);
    else if (!take_table(c, row) && table != NULL &&
             value_get_number(table->tree, "namespaces", 0) < pd_revision_app(c->draft))
        end_check(c, ERR_FAILED_PRECONDITION,
                  "nothing was changed, because the hard rules do not cover the namespace yet: see "
                  "`flotilla policy rules`, and try again");
    else
        node_indexes_learn(c->node, c->node->parts->apps, refuse_uncovered, c);
}

static void indexes_read(void *user, err_t rc, const char *why)
{
    struct node_change_check *c = user;
    struct err e = { 0 };
    if (rc != ERR_OK || c->indexes.count == 0)
        end_check(c, rc, why);
    else if ((rc = pd_revisions_get(c->node->pd, PD_POLICY, PD_IN_FORCE, &c->policy, &e)) != ERR_OK)
        end_check(c, rc, e.msg);
    else
        pd_revisions_try(c->node->pd, &c->policy, policy_in_force_tried, c);
}

void node_change_check_app(struct node_change_check *c)
{
    const struct node *n = c->node;
    const struct pd_rules *table = pd_rules_in_force(n->pd);
    bool has_newer_rules =
        n->scripts != NULL &&
        (script_host_rules_digest(n->scripts) != pd_rules_digest(table) ||
         script_host_revision(n->scripts) != pd_revision_number(pd_revisions_in_force(n->pd)));
    if (has_newer_rules || pd_tenant_indexes_matter(table))
        node_indexes_read(c->node, c->node->parts->apps, value_get(c->draft, "files"), &c->indexes,
                          indexes_read, c);
    else
        end_check(c, ERR_OK, "");
}
