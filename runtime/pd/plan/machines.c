#include "pd/machines.h"

#include <stdlib.h>
#include <string.h>

#include "pd/check_proposal.h"

uint64_t pd_machine_of(const struct pd_store_view *s)
{
    for (size_t i = 0; i < s->label_count; i++)
        if (strcmp(s->labels[i].key, PD_MACHINE_LABEL) == 0)
            return strtoull(s->labels[i].value, NULL, 10);
    return s->id;
}

static uint64_t machine_by_id(const struct pd_view *view, uint64_t store)
{
    const struct pd_store_view *s = pd_check_find_store(view, store);
    return s != NULL ? pd_machine_of(s) : store;
}

const struct pd_peer_view *pd_machine_find_peer(const struct pd_view *view,
                                                const struct pd_region_view *r, uint64_t store,
                                                uint64_t leaving)
{
    uint64_t machine = machine_by_id(view, store);
    for (const struct pd_peer_view *p = r->peers; p < r->peers + r->peer_count; p++)
        if (p->store != store && p->store != leaving && machine_by_id(view, p->store) == machine)
            return p;
    return NULL;
}

bool pd_machine_may_vote_twice(const struct pd_region_view *r)
{
    unsigned voters = 0;
    for (size_t i = 0; i < r->peer_count; i++)
        voters += !r->peers[i].learner;
    return voters < 3;
}

void pd_machines_add(struct pd_machines *m, const struct pd_store_view *store)
{
    if (m->count == sizeof m->ids / sizeof *m->ids)
        return;
    uint64_t machine = pd_machine_of(store);
    for (unsigned i = 0; i < m->count; i++)
        if (m->ids[i] == machine)
            return;
    m->ids[m->count++] = machine;
}
