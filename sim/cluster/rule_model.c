#include "rule_model.h"

#include <inttypes.h>
#include <stdio.h>

#include "pd/replica_counts.h"
#include "region/meta.h"

static const char *const duties[PD_DUTIES] = { "voter", "learner", "leader" };
static const char *const labels[MODEL_LABELS] = { "zone", "rack", "host" };
static const char *const reasons[] = { "", " (too far)", " (too slow)" };
enum { REASONS = sizeof reasons / sizeof *reasons };

/* ---- Drawing ------------------------------------------------------------------------------------------------- */

static void draw_rule(struct prng *prng, const struct bytes bounds[MODEL_BOUNDS],
                      struct model_rule *ret)
{
    *ret = (struct model_rule){ .voters = -1, .learners = -1, .isolate = -1 };
    ret->has_scope = prng_chance(prng, 9, 10);
    ret->has_problem = prng_chance(prng, 1, 8);
    if (ret->has_scope && prng_chance(prng, 4, 5))
        ret->from = bounds[prng_below(prng, MODEL_BOUNDS)];
    struct bytes to = bounds[prng_below(prng, MODEL_BOUNDS)];
    if (ret->has_scope && bytes_compare(ret->from, to) < 0)
        ret->to = to;
    if (prng_chance(prng, 1, 2))
        ret->voters = (int)prng_range(prng, 1, prng_chance(prng, 3, 4) ? 3 : PD_REPLICAS_MAX);
    if (prng_chance(prng, 1, 2))
        ret->learners = (int)prng_range(prng, 0, prng_chance(prng, 3, 4) ? 1 : PD_REPLICAS_MAX);
    if (prng_chance(prng, 1, 3))
        ret->isolate = (int)prng_below(prng, MODEL_LABELS);
    for (int duty = 0; duty < PD_DUTIES; duty++) {
        ret->restricts[duty] = prng_chance(prng, 2, 5);
        for (size_t i = 0; ret->restricts[duty] && i < MODEL_STORES_MAX; i++)
            if (prng_chance(prng, 1, 3))
                ret->answers[duty][i] = (uint8_t)prng_range(prng, 1, REASONS);
    }
}

void model_draw(struct prng *prng, const struct pd_view *view,
                const struct bytes bounds[MODEL_BOUNDS], struct model_table *ret)
{
    *ret = (struct model_table){ .count = prng_range(prng, 1, MODEL_RULES_MAX) };
    for (size_t i = 0; i < view->store_count && ret->store_count + 1 < MODEL_STORES_MAX; i++)
        if (prng_chance(prng, 7, 8))
            ret->stores[ret->store_count++] = view->stores[i].id;
    if (ret->store_count == 0 || prng_chance(prng, 1, 4))
        ret->stores[ret->store_count++] = UINT32_MAX; /* one that has left the cluster */
    for (size_t i = 0; i < ret->count; i++)
        draw_rule(prng, bounds, &ret->rules[i]);
    for (size_t label = 0; label < MODEL_LABELS; label++)
        for (size_t i = 0; i < ret->store_count; i++)
            ret->labels[label][i] = (uint8_t)prng_below(prng, 4);
    ret->place_count = prng_below(prng, sizeof ret->places + 1);
    for (size_t i = 0; i < ret->place_count; i++)
        ret->places[i] = prng_chance(prng, 1, 2) ? UINT8_MAX : (uint8_t)prng_below(prng, 3);
}

/* ---- The row ------------------------------------------------------------------------------------------------- */

static void put_rule(const struct model_table *t, const struct model_rule *rule, struct value *v)
{
    const char name[] = { (char)('a' + (rule - t->rules)), '\0' };
    value_put_map(v);
    value_set_text(v, "name", name);
    if (rule->has_scope)
        value_put_bytes(value_set(v, "from"), rule->from);
    if (rule->to.len > 0)
        value_put_bytes(value_set(v, "to"), rule->to);
    if (rule->has_problem)
        value_set_text(v, "problem", "it cannot hold");
    if (rule->voters >= 0)
        value_set_number(v, "voters", rule->voters);
    if (rule->learners >= 0)
        value_set_number(v, "learners", rule->learners);
    if (rule->isolate >= 0)
        value_set_text(v, "isolate", labels[rule->isolate]);
    for (int duty = 0; duty < PD_DUTIES; duty++)
        if (rule->restricts[duty])
            value_put_bytes(value_set(v, duties[duty]),
                            bytes_from(rule->answers[duty], t->store_count));
    struct value *list = value_set(v, "reasons");
    value_put_list(list);
    for (size_t i = 0; i < REASONS; i++)
        value_put_text(value_add(list), reasons[i]);
}

struct value *model_tree(const struct model_table *t)
{
    struct value *tree = value_new(VALUE_MAP), *list;
    bool isolates = false;
    value_set_u64(tree, "number", t->number);
    value_set_u64(tree, "digest", t->digest);
    value_set_number(tree, "namespaces", (double)t->number);
    value_put_bytes(value_set(tree, "places"), bytes_from(t->places, t->place_count));
    value_put_list(list = value_set(tree, "stores"));
    for (size_t i = 0; i < t->store_count; i++)
        value_put_u64(value_add(list), t->stores[i]);
    value_put_list(list = value_set(tree, "rules"));
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++) {
        put_rule(t, rule, value_add(list));
        isolates |= rule->isolate >= 0;
    }
    struct value *values = value_set(tree, "values");
    (isolates ? value_put_map : value_put_list)(values); /* as Lua packs an empty table */
    for (size_t label = 0; isolates && label < MODEL_LABELS; label++) {
        value_put_list(list = value_set(values, labels[label]));
        for (const uint8_t *x = t->labels[label]; x < t->labels[label] + t->store_count; x++)
            value_put_bytes(value_add(list), bytes_from(x, *x != 0));
    }
    return tree;
}

static struct value *field(struct value *tree, const char *name)
{
    return &tree->items[value_get(tree, name) - tree->items];
}

/* Gives the label "row" a list of texts, and returns it. */
static struct value *put_row_label(struct value *tree, struct value *rule, size_t count)
{
    struct value *values = field(tree, "values"), *list;
    if (values->kind != VALUE_MAP)
        value_put_map(values);
    value_set_text(rule, "isolate", "row");
    value_put_list(list = value_set(values, "row"));
    while (list->count < count)
        value_put_text(value_add(list), "");
    return list;
}

void model_spoil(struct prng *prng, struct value *tree)
{
    static const char *const needed[] = { "stores", "rules", "values" };
    static const uint8_t zeros[REGION_KEY_MAX + 1];
    struct value *stores = field(tree, "stores");
    const struct value *rules = value_get(tree, "rules");
    struct value *rule = &rules->items[prng_below(prng, rules->count)];
    const char *duty = duties[prng_below(prng, PD_DUTIES)];
    uint8_t answers[MODEL_STORES_MAX] = { 0 };
    bool or_else = prng_chance(prng, 1, 2);
    switch (prng_below(prng, 10)) {
    case 0:
        value_set_number(tree, needed[prng_below(prng, 3)], 1);
        break;
    case 1:
        value_set_number(rule, "voters", or_else ? 0 : PD_REPLICAS_MAX + 1);
        break;
    case 2:
        value_set_number(rule, "learners", or_else ? 0.5 : PD_REPLICAS_MAX + 1);
        break;
    case 3:
        value_put_bytes(value_set(rule, duty), bytes_from(zeros, stores->count + 1));
        break;
    case 4:
        answers[prng_below(prng, stores->count)] = REASONS + 1;
        value_put_bytes(value_set(rule, duty), bytes_from(answers, stores->count));
        break;
    case 5:
        value_put_bytes(value_set(rule, or_else ? "from" : "to"),
                        bytes_from(zeros, prng_chance(prng, 1, 2) ? sizeof zeros : 3));
        break;
    case 6:
        if (or_else || stores->count == 1)
            value_put_text(&stores->items[stores->count - 1], "");
        else
            stores->items[stores->count - 1].u64 = stores->items[stores->count - 2].u64;
        break;
    case 7:
        if (or_else)
            put_row_label(tree, rule, stores->count + 1);
        else
            value_put_nil(put_row_label(tree, rule, stores->count)->items);
        break;
    case 8:
        value_set_text(rule, or_else ? "isolate" : "reasons", "unknown");
        break;
    default: /* one label too many */
        put_row_label(tree, rule, stores->count);
        struct value *values = field(tree, "values");
        for (uint8_t name = 1; values->count <= 32; name++)
            value_put_list(value_set_bytes(values, bytes_from(&name, 1)));
    }
}

/* ---- What a table means -------------------------------------------------------------------------------------- */

/* Returns -1 if the store is not rated. */
static int column_of(const struct model_table *t, uint64_t store)
{
    for (size_t i = 0; i < t->store_count; i++)
        if (t->stores[i] == store)
            return (int)i;
    return -1;
}

static bool has_key(const struct model_rule *rule, struct bytes key)
{
    return rule->has_scope && bytes_compare(rule->from, key) <= 0 &&
           (rule->to.len == 0 || bytes_compare(key, rule->to) < 0);
}

static bool is_inside(const struct pd_region_view *r, struct bytes key)
{
    return bytes_compare(r->start_key, key) < 0 &&
           (r->end_unbounded || bytes_compare(key, r->end_key) < 0);
}

bool model_covers(const struct model_rule *rule, const struct pd_region_view *r)
{
    return has_key(rule, r->start_key) || is_inside(r, rule->from);
}

/* Each rule has two bounds. An empty one is none. */
static struct bytes bound_at(const struct model_table *t, size_t i)
{
    return i % 2 == 0 ? t->rules[i / 2].from : t->rules[i / 2].to;
}

static bool is_among_bounds(const struct model_table *t, size_t count, struct bytes key)
{
    for (size_t i = 0; i < count; i++)
        if (bytes_equal(bound_at(t, i), key))
            return true;
    return key.len == 0;
}

bool model_is_bound(const struct model_table *t, struct bytes key)
{
    return is_among_bounds(t, 2 * t->count, key);
}

static bool has_twin(const struct model_table *t, const struct model_rule *rule,
                     const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    int own = column_of(t, store);
    for (size_t i = 0; rule->isolate >= 0 && own >= 0 && i < r->peer_count; i++) {
        const uint8_t *values = t->labels[rule->isolate];
        int other = column_of(t, r->peers[i].store);
        if (other >= 0 && other != own && r->peers[i].store != leaving && !r->peers[i].learner &&
            values[own] != 0 && values[own] == values[other])
            return true;
    }
    return false;
}

static uint8_t answer_of(const struct model_table *t, const struct model_rule *rule,
                         enum pd_duty duty, uint64_t store)
{
    int column = column_of(t, store);
    return column >= 0 ? rule->answers[duty][column] : 0;
}

static bool is_misplaced(const struct model_table *t, const struct model_rule *rule,
                         const struct pd_region_view *r, const struct pd_peer_view *p)
{
    return answer_of(t, rule, p->learner ? PD_AS_LEARNER : PD_AS_VOTER, p->store) != 0 ||
           (!p->learner && has_twin(t, rule, r, p->store, 0));
}

static bool is_misled(const struct model_table *t, const struct model_rule *rule,
                      const struct pd_region_view *r, const struct pd_peer_view *p)
{
    return p->store == r->leader_store && answer_of(t, rule, PD_AS_LEADER, p->store) != 0;
}

/* Raises the region's counts to those that one of its keys needs. */
static void raise_counts(const struct model_table *t, struct bytes key, unsigned replicas,
                         struct pd_region_view *r)
{
    unsigned learners = 0;
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++) {
        replicas = has_key(rule, key) && rule->voters >= 0 ? (unsigned)rule->voters : replicas;
        learners = has_key(rule, key) && rule->learners >= 0 ? (unsigned)rule->learners : learners;
        if (key.len == 0 && rule->has_scope && rule->voters > (int)r->replicas)
            r->replicas = (unsigned)rule->voters;
    }
    r->replicas = replicas > r->replicas ? replicas : r->replicas;
    r->learners = learners > r->learners ? learners : r->learners;
}

struct pd_region_view model_view(const struct model_table *t, struct pd_region_view r,
                                 unsigned replicas)
{
    size_t segment = 0;
    r.replicas = r.learners = 0;
    r.straddles = r.misplaced = r.misled = false;
    raise_counts(t, r.start_key, replicas, &r);
    for (size_t i = 0; i < 2 * t->count; i++) {
        struct bytes bound = bound_at(t, i);
        segment += bytes_compare(bound, r.start_key) <= 0 && !is_among_bounds(t, i, bound);
        r.straddles |= is_inside(&r, bound);
        if (is_inside(&r, bound))
            raise_counts(t, bound, replicas, &r);
    }
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++)
        for (size_t i = 0; model_covers(rule, &r) && i < r.peer_count; i++) {
            r.misplaced |= is_misplaced(t, rule, &r, &r.peers[i]);
            r.misled |= is_misled(t, rule, &r, &r.peers[i]);
        }
    r.is_short = segment < t->place_count && t->places[segment] != UINT8_MAX;
    r.places = r.is_short ? t->places[segment] : 0;
    return r;
}

bool model_forbids(const struct model_table *t, const struct pd_region_view *r, enum pd_duty duty,
                   uint64_t store, uint64_t leaving, char why[128])
{
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++) {
        uint8_t answer = answer_of(t, rule, duty, store);
        const char *reason = answer != 0 ? reasons[answer - 1] : NULL;
        if (rule->restricts[duty] && column_of(t, store) < 0)
            reason = " (it is not rated yet)";
        if (reason == NULL && duty == PD_AS_VOTER && has_twin(t, rule, r, store, leaving))
            reason = " (it shares the isolated label with another voter)";
        if (reason == NULL || !model_covers(rule, r))
            continue;
        snprintf(why, 128, "rule %c forbids %s %s on store %" PRIu64 "%s",
                 (char)('a' + (rule - t->rules)), duty == PD_AS_LEADER ? "the" : "a", duties[duty],
                 store, reason);
        return true;
    }
    return false;
}

bool model_is_kept(const struct model_table *t, const struct model_rule *rule,
                   const struct pd_region_view *r)
{
    unsigned voters = 0, learners = 0;
    for (const struct pd_peer_view *p = r->peers; p < r->peers + r->peer_count; p++) {
        if (p->learner && (p->store == r->from || p->store == r->to))
            continue;
        if (is_misplaced(t, rule, r, p) || is_misled(t, rule, r, p))
            return false;
        voters += !p->learner;
        learners += p->learner;
    }
    return !r->straddles && (rule->voters < 0 || voters == r->replicas) &&
           (rule->learners < 0 || learners == r->learners);
}
