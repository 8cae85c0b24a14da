#include "founding.h"

#include <stdlib.h>

#include "base/must.h"
#include "pd/pd.h"
#include "script/script.h"

static void drop_new_ids(void *user, const struct pd_plan *plan)
{
    const struct founding *f = user;
    struct pd_proposal *kept = must_calloc(plan->count + 1, sizeof *kept);
    struct pd_plan rest = *plan;
    rest.proposals = kept;
    rest.count = 0;
    for (size_t i = 0; i < plan->count; i++)
        if (plan->proposals[i].kind != PD_SPLIT && plan->proposals[i].kind != PD_MOVE)
            kept[rest.count++] = plan->proposals[i];
    f->done(f->user, &rest);
    free(kept);
}

static void plan(void *self, const struct pd_view *view,
                 void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct founding *f = self;
    f->done = done;
    f->user = user;
    if (view->store_count < f->stores)
        f->scripts.plan(f->scripts.self, view, drop_new_ids, f);
    else
        f->scripts.plan(f->scripts.self, view, done, user);
}

void founding_await_stores(struct founding *f, struct node *n, size_t stores)
{
    *f = (struct founding){ .stores = stores };
    script_host_policy(node_scripts(n), &f->scripts);
    pd_set_policy(node_pd(n), &(struct pd_policy){ plan, f });
}
