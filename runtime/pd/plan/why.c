#include "pd/why.h"

#include "pd/check_proposal.h"
#include "pd_int.h"

struct question {
    const struct pd *pd;
    const struct pd_view *view;
    const struct pd_region_view *region;
    size_t first_segment, end_segment; /* of the rules' table: those that the region reaches into */
    struct value *notes, *changes;
};

static void add_once(struct value *texts, const char *text)
{
    for (size_t i = 0; i < texts->count; i++)
        if (bytes_equal(buf_bytes(&texts->items[i].bytes), BYTES(text)))
            return;
    value_put_text(value_add(texts), text);
}

static bool covers(const struct question *q, const struct pd_rule *rule)
{
    return pd_rules_cover(q->view->rules, rule, q->first_segment, q->end_segment);
}

/* The check of the rules stops at the first refusal. So it is repeated with each rule alone. */
static void ask_each_rule(const struct question *q, const struct pd_proposal *p,
                          struct value *obstacles)
{
    const struct pd_rules *all = q->view->rules;
    struct pd_view view = *q->view;
    struct err e = { 0 };
    for (size_t i = 0; all != NULL && i < all->count; i++) {
        struct pd_rules one = *all;
        one.items += i;
        one.count = 1;
        view.rules = &one;
        if (covers(q, one.items) && pd_enforce_check(q->pd, &view, q->region, p, &e) != ERR_OK)
            add_once(obstacles, e.msg);
    }
}

/* Makes `ret` the list of a proposal's refusals. Returns their cost: a rule counts twice, because it does not pass with
 * time. What holds back only policies becomes a note. */
static size_t find_obstacles(const struct question *q, const struct pd_proposal *p,
                             struct value *ret)
{
    struct err e = { 0 };
    value_put_list(ret);
    if (pd_damping_check(q->pd, p, &e) != ERR_OK)
        add_once(q->notes, e.msg);
    if (pd_check(q->view, q->region, p, &q->pd->config.repair, &e) != ERR_OK)
        add_once(ret, e.msg);
    size_t passing = ret->count;
    if (pd_enforce_check(q->pd, q->view, q->region, p, &e) != ERR_OK) {
        add_once(ret, e.msg);
        ask_each_rule(q, p, ret);
    }
    return 2 * ret->count - passing;
}

/* Finds the stores from which the proposal could take a replica, and returns their number. 0 stands for no store: in a
 * leader transfer, and if the region lacks such a replica. */
static size_t find_sources(const struct pd_region_view *r, const struct pd_proposal *p,
                           uint64_t ret[RAFT_MAX_PEERS])
{
    size_t count = 0;
    for (size_t i = 0; p->kind == PD_MOVE && i < r->peer_count; i++)
        if (r->peers[i].learner == p->learner)
            ret[count++] = r->peers[i].store;
    if (count > 0 && count >= (p->learner ? r->learners : r->replicas))
        return count;
    ret[0] = 0;
    return 1;
}

/* Adds a change, with the cheapest list of obstacles that any source has, and all sources that have this list. */
static void add_change(const struct question *q, enum pd_kind kind, uint64_t to, bool learner)
{
    struct pd_proposal p = { .kind = kind,
                             .region_id = q->region->id,
                             .conf_ver = q->region->conf_ver,
                             .version = q->region->version,
                             .to_store = to,
                             .learner = learner,
                             .reason = "region why" };
    struct value *change = value_add(q->changes), obstacles = { 0 }, cheapest = { 0 };
    size_t least = SIZE_MAX;
    uint64_t stores[RAFT_MAX_PEERS];
    value_put_map(change);
    value_set_text(change, "kind", pd_kind_name(kind));
    value_set_u64(change, "to", to);
    value_set_bool(change, "learner", learner);
    struct value *sources = value_set(change, "sources");
    for (size_t i = 0, count = find_sources(q->region, &p, stores); i < count; i++) {
        p.from_store = stores[i];
        size_t cost = find_obstacles(q, &p, &obstacles);
        if (cost < least) {
            least = cost;
            value_put_copy(&cheapest, &obstacles);
            value_put_list(sources);
        }
        if (p.from_store != 0 && value_equal(&obstacles, &cheapest))
            value_put_u64(value_add(sources), p.from_store);
    }
    value_put_copy(value_set(change, "obstacles"), &cheapest);
    value_put_nil(&cheapest);
    value_put_nil(&obstacles);
}

/* Lists the rules that cover a key of the region. */
static void describe_rules(const struct question *q, struct value *ret)
{
    static const char *const copied[] = { "name", "scope", "problem" };
    const struct pd_rules *t = q->view->rules;
    value_put_list(ret);
    for (size_t k = 0; t != NULL && k < t->count; k++) {
        const struct pd_rule *rule = &t->items[k];
        if (!covers(q, rule))
            continue;
        struct value *v = value_add_map(ret);
        for (size_t i = 0; i < sizeof copied / sizeof *copied; i++)
            if (value_get(rule->fields, copied[i]) != NULL)
                value_put_copy(value_set(v, copied[i]), value_get(rule->fields, copied[i]));
        value_set_bool(v, "holds", pd_rules_are_kept(t, rule, q->region));
        pd_enforce_describe_unmet(q->pd, rule, v);
    }
}

void pd_why(const struct pd *pd, const struct pd_view *view, const struct pd_region_view *region,
            struct value *ret)
{
    struct question q = {
        .pd = pd, .view = view, .region = region, .notes = value_new(VALUE_LIST)
    };
    if (view->rules != NULL) {
        q.first_segment = pd_rules_find(view->rules, region->start_key);
        q.end_segment = pd_rules_end(view->rules, q.first_segment, region);
    }
    value_put_map(ret);
    describe_rules(&q, value_set(ret, "rules"));
    if (pd->rules.held[0] != '\0')
        value_set_text(ret, "held", pd->rules.held);
    if (pd->plan_error[0] != '\0')
        value_set_text(ret,
                       pd->revisions.failed_rules.kind != VALUE_NIL ? "hook_error" : "plan_error",
                       pd->plan_error);
    q.changes = value_set(ret, "changes");
    value_put_list(q.changes);
    for (size_t i = 0; i < view->store_count; i++) {
        uint64_t id = view->stores[i].id;
        const struct pd_peer_view *peer = pd_check_find_peer(region, id);
        if (id != region->leader_store)
            add_change(&q, peer != NULL && !peer->learner ? PD_TRANSFER_LEADER : PD_MOVE, id,
                       /* learner */ false);
        if (peer == NULL && region->learners > 0)
            add_change(&q, PD_MOVE, id, /* learner */ true);
    }
    value_put_copy(value_set(ret, "notes"), q.notes);
    value_free(q.notes);
}
