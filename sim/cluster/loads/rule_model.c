#include "rule_model.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/must.h"
#include "pd/check_proposal.h"
#include "region/meta.h"

static const char *const duties[PD_DUTIES] = { "voter", "learner", "leader" };
static const char *const labels[MODEL_LABELS] = { "zone", "rack", "host" };
static const char *const group_names[MODEL_GROUPS] = { "zone=a", "zone=b" };
static const char *const reasons[] = { "", " (too far)", " (too slow)" };
enum { REASONS = sizeof reasons / sizeof *reasons, LABEL_VALUES = 4 };

/* ---- Drawing ------------------------------------------------------------------------------------------------- */

static void draw_gap(struct prng *prng, const struct bytes bounds[MODEL_BOUNDS],
                     struct model_rule *rule)
{
    struct bytes from = bounds[prng_below(prng, MODEL_BOUNDS)],
                 to = bounds[prng_below(prng, MODEL_BOUNDS)];
    if (rule->has_scope && bytes_compare(rule->from, from) < 0 && bytes_compare(from, to) < 0 &&
        (rule->to.len == 0 || bytes_compare(to, rule->to) < 0))
        rule->gap_from = from, rule->gap_to = to;
}

static void draw_counts(struct prng *prng, struct model_rule *rule)
{
    for (size_t label = 0; label < MODEL_LABELS; label++)
        rule->max_per[label] = prng_chance(prng, 1, 10) ? (uint8_t)prng_range(prng, 1, 2) : 0;
    if (prng_chance(prng, 1, 4)) {
        rule->learners = PD_ALL_LEARNERS;
        rule->learner_label = (int)prng_below(prng, MODEL_LABELS);
        rule->learners_each = (int)prng_below(prng, 3);
    }
    if (prng_chance(prng, 2, 3))
        return;
    for (size_t group = 0; group < MODEL_GROUPS; group++)
        rule->minimums[group] = (uint8_t)prng_range(prng, 1, 2);
    for (size_t i = 0; i < MODEL_STORES_MAX; i++)
        rule->groups[i] = (uint8_t)prng_below(prng, MODEL_GROUPS + 1);
}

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
    draw_gap(prng, bounds, ret);
    draw_counts(prng, ret);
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
            ret->labels[label][i] = (uint8_t)prng_below(prng, LABEL_VALUES);
    for (size_t i = 0; i < ret->store_count; i++)
        ret->usable[i] = prng_chance(prng, 5, 6);
    ret->place_count = prng_below(prng, sizeof ret->places + 1);
    for (size_t i = 0; i < ret->place_count; i++)
        ret->places[i] = prng_chance(prng, 1, 2) ? UINT8_MAX : (uint8_t)prng_below(prng, 3);
}

/* ---- The row ------------------------------------------------------------------------------------------------- */

/* Appends a key of `gaps`. */
static void put_gap_key(struct buf *gaps, struct bytes before, struct bytes key)
{
    uint8_t shared = 0;
    while (shared < before.len && before.data[shared] == key.data[shared])
        shared++;
    must_append(gaps, bytes_from((uint8_t[]){ shared, 0, (uint8_t)(key.len - shared) }, 3));
    must_append(gaps, bytes_from(key.data + shared, key.len - shared));
}

/* Some rules name their areas: the label's value 1 gets one learner, 2 gets two, and others none. */
static bool names_areas(const struct model_rule *rule)
{
    return rule->learners_each == 2 && rule->learner_label == 0;
}

static int learners_in(const struct model_table *t, const struct model_rule *rule, size_t column)
{
    int area = t->labels[rule->learner_label][column];
    return !names_areas(rule) ? rule->learners_each : area <= 2 ? area : 0;
}

static void put_counts(const struct model_table *t, const struct model_rule *rule, struct value *v)
{
    struct value *max_per = value_set(v, "max_per");
    value_put_map(max_per);
    for (size_t label = 0; label < MODEL_LABELS; label++)
        if (rule->max_per[label] != 0)
            value_set_number(max_per, labels[label], rule->max_per[label]);
    if (rule->learners_each != 0)
        value_set_text(v, "learner_label", labels[rule->learner_label]);
    if (names_areas(rule)) {
        struct value *each = value_set(v, "learners_each");
        value_put_map(each);
        value_set_number(each, "\1", 1);
        value_set_number(each, "\2", 2);
    } else if (rule->learners_each != 0) {
        value_set_number(v, "learners_each", rule->learners_each);
    }
    if (rule->minimums[0] == 0)
        return;
    value_put_bytes(value_set(v, "minimums"), bytes_from(rule->minimums, MODEL_GROUPS));
    value_put_bytes(value_set(v, "groups"), bytes_from(rule->groups, t->store_count));
    struct value *names = value_set(v, "min_per");
    value_put_list(names);
    for (size_t group = 0; group < MODEL_GROUPS; group++)
        value_put_text(value_add(names), group_names[group]);
}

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
    if (rule->gap_to.len > 0) {
        struct buf gaps = { 0 };
        put_gap_key(&gaps, rule->from, rule->gap_from);
        put_gap_key(&gaps, rule->gap_from, rule->gap_to);
        value_put_bytes(value_set(v, "gaps"), buf_bytes(&gaps));
        buf_free(&gaps);
    }
    put_counts(t, rule, v);
    if (rule->learners == PD_ALL_LEARNERS)
        value_set_text(v, "learners", "all");
    else if (rule->learners >= 0)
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
    value_put_bytes(value_set(tree, "usable"), bytes_from(t->usable, t->store_count));
    value_set_number(tree, "namespaces", (double)t->number);
    value_put_bytes(value_set(tree, "places"), bytes_from(t->places, t->place_count));
    value_put_list(list = value_set(tree, "stores"));
    for (size_t i = 0; i < t->store_count; i++)
        value_put_u64(value_add(list), t->stores[i]);
    value_put_list(list = value_set(tree, "rules"));
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++) {
        put_rule(t, rule, value_add(list));
        isolates |= rule->isolate >= 0 || rule->learners_each != 0;
        for (size_t label = 0; label < MODEL_LABELS; label++)
            isolates |= rule->max_per[label] != 0;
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
    switch (prng_below(prng, 13)) {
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
    case 9:
        value_put_bytes(value_set(rule, "gaps"), bytes_from(zeros, or_else ? 2 : 6));
        break;
    case 10:
        value_set_number(rule, or_else ? "max_per" : "min_per", 1);
        break;
    case 11:
        value_put_bytes(value_set(tree, "usable"), bytes_from(zeros, stores->count + 1));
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
           (rule->to.len == 0 || bytes_compare(key, rule->to) < 0) &&
           (bytes_compare(key, rule->gap_from) < 0 || bytes_compare(key, rule->gap_to) >= 0);
}

static bool is_inside(const struct pd_region_view *r, struct bytes key)
{
    return bytes_compare(r->start_key, key) < 0 &&
           (r->end_unbounded || bytes_compare(key, r->end_key) < 0);
}

bool model_covers(const struct model_rule *rule, const struct pd_region_view *r)
{
    return has_key(rule, r->start_key) || is_inside(r, rule->from) || is_inside(r, rule->gap_to);
}

/* Each rule has MODEL_RULE_BOUNDS. An empty one is none. */
static struct bytes bound_at(const struct model_table *t, size_t i)
{
    const struct model_rule *r = &t->rules[i / MODEL_RULE_BOUNDS];
    return (struct bytes[]){ r->from, r->to, r->gap_from, r->gap_to }[i % MODEL_RULE_BOUNDS];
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
    return is_among_bounds(t, MODEL_RULE_BOUNDS * t->count, key);
}

/* `label`: -1 gives 0. */
static unsigned count_twins(const struct model_table *t, int label, const struct pd_region_view *r,
                            uint64_t store, uint64_t leaving)
{
    int own = column_of(t, store);
    unsigned twins = 0;
    for (size_t i = 0; label >= 0 && own >= 0 && i < r->peer_count; i++) {
        const uint8_t *values = t->labels[label];
        int other = column_of(t, r->peers[i].store);
        if (other >= 0 && other != own && r->peers[i].store != leaving && !r->peers[i].learner &&
            values[own] != 0 && values[own] == values[other])
            twins++;
    }
    return twins;
}

/* Returns the first label of which a voter on the store would be one too many; -1: none. */
static int find_excess(const struct model_table *t, const struct model_rule *rule,
                       const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    for (int label = 0; label < MODEL_LABELS; label++)
        if (rule->max_per[label] != 0 &&
            count_twins(t, label, r, store, leaving) >= rule->max_per[label])
            return label;
    return -1;
}

/* Returns the rule whose `learners` counts for the key, if it has areas; else NULL. */
static const struct model_rule *areas_at(const struct model_table *t, struct bytes key)
{
    const struct model_rule *last = NULL;
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++)
        last = rule->learners >= 0 && has_key(rule, key) ? rule : last;
    return last != NULL && last->learners_each != 0 ? last : NULL;
}

/* Returns true if the store's area has its learners on other stores that stay. */
static bool is_area_full(const struct model_table *t, const struct model_rule *rule,
                         const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    const uint8_t *areas = t->labels[rule->learner_label];
    int own = column_of(t, store), learners = 0;
    for (const struct pd_peer_view *p = r->peers; own >= 0 && p < r->peers + r->peer_count; p++) {
        int other = column_of(t, p->store);
        bool stays = p->store != leaving && p->store != r->from && p->store != r->to;
        learners += p->learner && stays && other >= 0 && other != own && areas[other] == areas[own];
    }
    return own >= 0 && learners >= learners_in(t, rule, (size_t)own);
}

/* Returns true if an area has too many learners of the region for one of its keys. */
static bool crowds_an_area(const struct model_table *t, struct bytes key,
                           const struct pd_region_view *r)
{
    const struct model_rule *rule = areas_at(t, key);
    for (size_t i = 0; rule != NULL && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        if (p->learner && p->store != r->from && p->store != r->to &&
            is_area_full(t, rule, r, p->store, 0))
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
           (!p->learner && (count_twins(t, rule->isolate, r, p->store, 0) > 0 ||
                            find_excess(t, rule, r, p->store, 0) >= 0));
}

static bool is_misled(const struct model_table *t, const struct model_rule *rule,
                      const struct pd_region_view *r, const struct pd_peer_view *p)
{
    return p->store == r->leader_store && answer_of(t, rule, PD_AS_LEADER, p->store) != 0;
}

/* Returns true if the store is usable, and all rules of the key allow it the duty. */
static bool can_serve(const struct model_table *t, struct bytes key, enum pd_duty duty,
                      uint64_t store)
{
    bool can = column_of(t, store) >= 0 && t->usable[column_of(t, store)];
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++)
        can = can && !(has_key(rule, key) && answer_of(t, rule, duty, store) != 0);
    return can;
}

static bool has_voter(const struct pd_region_view *r, uint64_t store)
{
    const struct pd_peer_view *p = pd_check_find_peer(r, store);
    return p != NULL && !p->learner;
}

/* Returns the rule whose minimums apply to a region with its counts; NULL: none. */
static const struct model_rule *minimum_of(const struct model_table *t,
                                           const struct pd_region_view *r)
{
    const struct model_rule *last = NULL;
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++)
        last = rule->minimums[0] != 0 && has_key(rule, r->start_key) ? rule : last;
    return last != NULL && !r->straddles &&
                   (unsigned)last->minimums[0] + last->minimums[1] <= r->replicas
               ? last
               : NULL;
}

static unsigned group_of(const struct model_table *t, const struct model_rule *rule,
                         const struct pd_region_view *r, uint64_t store)
{
    return can_serve(t, r->start_key, PD_AS_VOTER, store) ? rule->groups[column_of(t, store)] : 0;
}

/* Returns true if a group has too few voters other than on `without`, and a store for a further one. */
static bool is_short(const struct model_table *t, const struct model_rule *rule,
                     const struct pd_region_view *r, unsigned group, uint64_t without)
{
    unsigned stores = 0, voters = 0;
    for (const uint64_t *store = t->stores; store < t->stores + t->store_count; store++)
        if (group_of(t, rule, r, *store) == group)
            stores++, voters += *store != without && has_voter(r, *store);
    return group != 0 && voters < stores && voters < rule->minimums[group - 1];
}

static bool misses_minimum(const struct model_table *t, const struct model_rule *rule,
                           const struct pd_region_view *r)
{
    return rule == minimum_of(t, r) && r->peer_count > 0 &&
           (is_short(t, rule, r, 1, 0) || is_short(t, rule, r, 2, 0));
}

bool model_holds_back(const struct model_table *t, const struct pd_region_view *r,
                      const struct pd_store_view *from, uint64_t to, char why[128])
{
    const struct model_rule *rule = minimum_of(t, r);
    if (rule == NULL || from == NULL || strcmp(from->state, "up") != 0 || !has_voter(r, from->id) ||
        !pd_check_find_peer(r, from->id)->alive)
        return false;
    unsigned group = group_of(t, rule, r, from->id);
    if (group == group_of(t, rule, r, to) || !is_short(t, rule, r, group, from->id))
        return false;
    snprintf(why, 128,
             "rule %c keeps the voter of store %" PRIu64 " in %s (min_per asks for %u there)",
             (char)('a' + (rule - t->rules)), from->id, group_names[group - 1],
             rule->minimums[group - 1]);
    return true;
}

/* Raises the region's counts to those that one of its keys needs, and judges its learners by the areas of that key. */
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
    if (learners == PD_ALL_LEARNERS) {
        const struct model_rule *rule = areas_at(t, key);
        int in_area[LABEL_VALUES] = { 0 };
        learners = 0;
        for (size_t i = 0; i < t->store_count; i++)
            learners += replicas + learners < PD_REPLICAS_MAX &&
                        can_serve(t, key, PD_AS_LEARNER, t->stores[i]) &&
                        !has_voter(r, t->stores[i]) &&
                        (rule == NULL ||
                         ++in_area[t->labels[rule->learner_label][i]] <= learners_in(t, rule, i));
    }
    r->misplaced |= crowds_an_area(t, key, r);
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
    for (size_t i = 0; i < MODEL_RULE_BOUNDS * t->count; i++) {
        struct bytes bound = bound_at(t, i);
        segment += bytes_compare(bound, r.start_key) <= 0 && !is_among_bounds(t, i, bound);
        r.straddles |= is_inside(&r, bound);
        if (is_inside(&r, bound))
            raise_counts(t, bound, replicas, &r);
    }
    for (const struct model_rule *rule = t->rules; rule < t->rules + t->count; rule++)
        for (size_t i = 0; model_covers(rule, &r) && i < r.peer_count; i++) {
            r.misplaced |= is_misplaced(t, rule, &r, &r.peers[i]) || misses_minimum(t, rule, &r);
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
        if (reason == NULL && duty == PD_AS_VOTER &&
            count_twins(t, rule->isolate, r, store, leaving) > 0)
            reason = " (it shares the isolated label with another voter)";
        int label =
            reason == NULL && duty == PD_AS_VOTER ? find_excess(t, rule, r, store, leaving) : -1;
        char excess[48];
        if (label >= 0) {
            snprintf(excess, sizeof excess, " (max_per allows %u in its %s)", rule->max_per[label],
                     labels[label]);
            reason = excess;
        }
        if (reason == NULL && duty == PD_AS_LEARNER && rule == areas_at(t, r->start_key) &&
            is_area_full(t, rule, r, store, leaving))
            reason = " (the stores with its value of the label have their learners)";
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
        if (answer_of(t, rule, PD_AS_VOTER, p->store) != 0 &&
            answer_of(t, rule, PD_AS_LEARNER, p->store) != 0)
            return false;
        if (p->learner && (p->store == r->from || p->store == r->to))
            continue;
        if (is_misplaced(t, rule, r, p) || is_misled(t, rule, r, p))
            return false;
        voters += !p->learner;
        learners += p->learner;
    }
    return !r->straddles && !misses_minimum(t, rule, r) &&
           !(rule == areas_at(t, r->start_key) && crowds_an_area(t, r->start_key, r)) &&
           (rule->voters < 0 || voters == r->replicas) &&
           (rule->learners < 0 || learners == r->learners);
}
