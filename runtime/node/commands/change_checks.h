/* What the PD leader checks on its own cluster before it saves a revision that loads.
 *
 *   policy   a trial plan --> its table of hard rules --> flaws, if the revision is new; consent (pd/consent.h)
 *   app      its indexes --> the hard rules for tenants (pd/tenant_indexes.h) */
#pragma once

#include "base/value.h"

struct node;

struct node_change_check {
    struct node *node;
    struct value *draft; /* gets `consent` if the caller consents */
    bool consents;
    /* Called once, perhaps before the function that starts the check returns. */
    void (*done)(void *user, err_t rc, const char *why);
    void *user;
    /* The result for a policy: in what it loosens the hard rules. ERR_OK: it does not. `done` still gets ERR_OK. */
    struct err loosens;

    struct pd_rules *table; /* of the trial */
    struct value indexes, policy;
};

/* `check` must live until its `done` is called. */
void node_change_check_policy(struct node_change_check *check);
void node_change_check_app(struct node_change_check *check);
