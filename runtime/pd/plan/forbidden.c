/* Finds the stores that would get new rows although a hard rule forbids them any replica. Too few replicas, or too few
 * zones, break a rule too, but put no row into a wrong place. */
#include "pd_int.h"

#define ID(x)      ((unsigned long long)(x))
#define TEXT_OF(b) (int)(b).len, (const char *)(b).data

static bool places_rows(const struct pd_rule *rule)
{
    return rule->answers[PD_AS_VOTER].len > 0 && rule->answers[PD_AS_LEARNER].len > 0;
}

bool pd_forbidden_has_rule(const struct pd_rules *t)
{
    for (size_t i = 0; t != NULL && i < t->count; i++)
        if (places_rows(&t->items[i]))
            return true;
    return false;
}

/* Returns a store that has or gets a replica of the region, and that the rule does not allow; 0: there is none. */
static uint64_t find_store(const struct pd_rules *t, const struct pd_rule *rule,
                           const struct pd_region_view *r)
{
    for (size_t i = 0; i < r->peer_count; i++)
        if (!pd_rules_allow_rows(t, rule, r->peers[i].store))
            return r->peers[i].store;
    return r->to != 0 && !pd_rules_allow_rows(t, rule, r->to) ? r->to : 0;
}

/* Returns true if the region has as many voters on allowed stores as it can get. */
static bool has_no_place(const struct pd_rules *t, const struct pd_region_view *r)
{
    unsigned voters = 0, allowed = 0;
    if (!r->is_short || r->straddles || r->from != 0 || r->to != 0)
        return false;
    for (size_t i = 0; i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        voters += !p->learner;
        allowed += !p->learner && pd_rules_allow(t, r, PD_AS_VOTER, p->store, 0, NULL) == ERR_OK;
    }
    return allowed < voters && voters <= r->replicas && allowed >= r->places;
}

err_t pd_forbidden_check(const struct pd_rules *t, const struct pd_rule *rule,
                         const struct pd_region_view *r, struct err *e)
{
    uint64_t store = places_rows(rule) ? find_store(t, rule, r) : 0;
    if (store == 0)
        return ERR_OK;
    struct bytes name = value_get_bytes(rule->fields, "name", BYTES("")), obstacle = BYTES("");
    if (r->forced)
        obstacle = BYTES("it was placed by force: run flotilla region release");
    else if (value_get(rule->fields, "keeps_answers") != NULL)
        obstacle = BYTES("a hook of the rule fails: see flotilla policy rules");
    else if (has_no_place(t, r))
        obstacle = value_get_bytes(rule->fields, "problem",
                                   BYTES("too few stores are allowed: see flotilla policy rules"));
    return err_set(e, obstacle.len > 0 ? ERR_FAILED_PRECONDITION : ERR_SERVER_IS_BUSY,
                   "rule %.*s forbids store %llu, which has a replica of region %llu%s%.*s",
                   TEXT_OF(name), ID(store), ID(r->id),
                   obstacle.len > 0 ? " that cannot move: " : "", TEXT_OF(obstacle));
}

/* A step that adds a replica may outlast its directive. */
static uint64_t added_store(const struct pd *pd, uint64_t region)
{
    const struct pd_running_operator *running = pd_operators_find(&pd->operators, region);
    return running != NULL && running->kind == PD_ADD ? running->to : 0;
}

/* Checks a region against the rules of the segments [first, end). */
static void check_region(struct pd *pd, const struct pd_region *region, size_t first, size_t end,
                         bool with_obstacles, struct err *worst)
{
    const struct pd_rules *t = pd->rules.table;
    for (const struct pd_rule *rule = t->items; rule < t->items + t->count; rule++) {
        struct err e = { 0 };
        if (!places_rows(rule) || !pd_rules_cover(t, rule, first, end))
            continue;
        if (region == NULL ||
            region->view.leader_store == 0) { /* its row may lack the latest replica */
            err_set(&e, ERR_SERVER_IS_BUSY, "a region has not reported a leader yet");
        } else {
            struct pd_region_view r = pd_view_region(pd, region);
            r.to = added_store(pd, r.id) != 0 ? added_store(pd, r.id) : r.to;
            if (pd_forbidden_check(t, rule, &r, &e) == ERR_FAILED_PRECONDITION && !with_obstacles)
                continue;
        }
        if (e.code != ERR_OK &&
            (worst->code == ERR_OK || (worst->code == ERR_SERVER_IS_BUSY && e.code != worst->code)))
            *worst = e;
    }
}

void pd_forbidden_in_range(struct pd *pd, struct bytes from, struct bytes to, bool with_obstacles,
                           struct err *worst)
{
    const struct pd_rules *t = pd->rules.table;
    while (worst->code != ERR_FAILED_PRECONDITION) {
        const struct pd_region *r = pd_regions_find_by_key(&pd->regions, from);
        bool is_last =
            r == NULL || r->view.end_unbounded || bytes_compare(r->view.end_key, to) >= 0;
        const struct pd_region_view part = { .end_key = is_last ? to : r->view.end_key };
        size_t first = pd_rules_find(t, from);
        check_region(pd, r, first, pd_rules_end(t, first, &part), with_obstacles, worst);
        if (is_last)
            return;
        from = part.end_key;
    }
}
