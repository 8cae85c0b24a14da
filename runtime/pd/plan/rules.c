#include "pd/rules.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"
#include "pd/replica_counts.h"
#include "region/meta.h"

enum { ISOLATED_MAX = 32 }; /* labels: the bits of pd_segment.isolated */
#define NONE   ((struct bytes){ 0 })
#define ABSENT SIZE_MAX /* the column of a store that is not in the table */

size_t pd_rules_find(const struct pd_rules *t, struct bytes key)
{
    size_t low = 0, high = t->segment_count - 1;
    while (low < high) {
        size_t middle = (low + high + 1) / 2;
        if (bytes_compare(t->segments[middle].from, key) <= 0)
            low = middle;
        else
            high = middle - 1;
    }
    return low;
}

size_t pd_rules_end(const struct pd_rules *t, size_t first, const struct pd_region_view *r)
{
    size_t end = first + 1;
    while (end < t->segment_count &&
           (r->end_unbounded || bytes_compare(t->segments[end].from, r->end_key) < 0))
        end++;
    return end;
}

/* A binary search without branches: a view calls it for every replica. */
static size_t column_of(const struct pd_rules *t, uint64_t store)
{
    size_t low = 0;
    for (size_t left = t->stores->count; left > 1; left -= left / 2)
        low += t->stores->items[low + left / 2].u64 <= store ? left / 2 : 0;
    return low < t->stores->count && t->stores->items[low].u64 == store ? low : ABSENT;
}

/* ---- Reading a row ------------------------------------------------------------------------ */

/* Returns true if `list` is a list whose items are all of this kind. */
static bool is_list_of(const struct value *list, enum value_kind kind)
{
    bool good = list != NULL && list->kind == VALUE_LIST;
    for (size_t i = 0; good && i < list->count; i++)
        good = list->items[i].kind == kind;
    return good;
}

static bool read_count(const struct value *fields, const char *name, int min, int *ret)
{
    double count = value_get_number(fields, name, -1);
    *ret = count >= min && count <= PD_REPLICAS_MAX ? (int)count : -1;
    return *ret == count;
}

/* Returns the values of the label that a rule isolates; NULL: none. */
static const struct value *find_isolated(const struct pd_rules *t, struct bytes label)
{
    for (size_t i = 0; t->values->kind == VALUE_MAP && i < t->values->count; i++)
        if (bytes_equal(buf_bytes(&t->values->keys[i]), label))
            return &t->values->items[i];
    return NULL;
}

static bool read_rule(const struct pd_rules *t, const struct value *fields, struct pd_rule *ret)
{
    static const char *const duties[PD_DUTIES] = { "voter", "learner", "leader" };
    const struct value *reasons = value_get(fields, "reasons");
    struct bytes label = value_get_bytes(fields, "isolate", NONE);
    *ret = (struct pd_rule){ .fields = fields, .isolated = find_isolated(t, label) };
    bool good =
        read_count(fields, "voters", 1, &ret->voters) &&
        read_count(fields, "learners", 0, &ret->learners) && is_list_of(reasons, VALUE_BYTES) &&
        (label.len == 0 ||
         (is_list_of(ret->isolated, VALUE_BYTES) && ret->isolated->count == t->stores->count));
    ret->isolated = label.len > 0 ? ret->isolated : NULL;
    for (int duty = 0; good && duty < PD_DUTIES; duty++) {
        struct bytes answers = ret->answers[duty] = value_get_bytes(fields, duties[duty], NONE);
        good = answers.len == 0 || answers.len == t->stores->count;
        for (size_t i = 0; good && i < answers.len; i++)
            good = answers.data[i] <= reasons->count;
    }
    return good;
}

static int compare_segments(const void *a, const void *b)
{
    const struct pd_segment *x = a, *y = b;
    return bytes_compare(x->from, y->from);
}

/* Makes a segment for each boundary of a scope. False: a boundary is no key at which a region can be split. */
static bool make_segments(struct pd_rules *t)
{
    size_t count = 1; /* the first segment begins at "" */
    t->segments = must_calloc(2 * t->count + 2, sizeof *t->segments);
    for (size_t i = 0; i < 2 * t->count; i++) {
        struct bytes key = value_get_bytes(t->items[i / 2].fields, i % 2 ? "to" : "from", NONE);
        if (key.len > 0 && (key.len < 4 || key.len > REGION_KEY_MAX))
            return false;
        t->segments[count++].from = key;
    }
    qsort(t->segments, count, sizeof *t->segments, compare_segments);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || !bytes_equal(t->segments[i].from, t->segments[t->segment_count - 1].from))
            t->segments[t->segment_count++] =
                (struct pd_segment){ .from = t->segments[i].from, .voters = -1, .learners = -1 };
    return true;
}

/* Adds a rule to the segments of its scope. */
static void cover_segments(struct pd_rules *t, struct pd_rule *rule)
{
    struct bytes to = value_get_bytes(rule->fields, "to", NONE);
    if (value_get(rule->fields, "from") == NULL)
        return;
    rule->first = pd_rules_find(t, value_get_bytes(rule->fields, "from", NONE));
    rule->end = to.len > 0 ? pd_rules_find(t, to) : t->segment_count;
    t->voters_max = rule->voters > t->voters_max ? rule->voters : t->voters_max;
    for (struct pd_segment *s = &t->segments[rule->first]; s < &t->segments[rule->end]; s++) {
        s->voters = rule->voters >= 0 ? rule->voters : s->voters;
        s->learners = rule->learners >= 0 ? rule->learners : s->learners;
        if (rule->isolated != NULL)
            s->isolated |= UINT32_C(1) << (rule->isolated - t->values->items);
        for (int duty = 0; duty < PD_DUTIES; duty++) {
            if ((rule->answers[duty].len > 0 || rule->isolated != NULL) && s->forbidden == NULL)
                s->forbidden = must_calloc(t->stores->count, 1);
            for (size_t i = 0; i < rule->answers[duty].len; i++)
                s->forbidden[i] |= (uint8_t)((rule->answers[duty].data[i] != 0) << duty);
        }
    }
}

static bool read_tree(struct pd_rules *t)
{
    const struct value *rules = value_get(t->tree, "rules");
    t->digest = value_get_u64(t->tree, "digest", 0);
    t->stores = value_get(t->tree, "stores");
    t->values = value_get(t->tree, "values"); /* an empty Lua table is a list */
    bool good = is_list_of(rules, VALUE_MAP) && is_list_of(t->stores, VALUE_U64) &&
                t->values != NULL &&
                (t->values->kind == VALUE_MAP || t->values->kind == VALUE_LIST) &&
                t->values->count <= ISOLATED_MAX;
    for (size_t i = 1; good && i < t->stores->count; i++)
        good = t->stores->items[i - 1].u64 < t->stores->items[i].u64;
    if (good)
        t->items = must_calloc(rules->count, sizeof *t->items);
    for (; good && t->count < rules->count; t->count++)
        good = read_rule(t, &rules->items[t->count], &t->items[t->count]);
    good = good && make_segments(t);
    for (size_t i = 0; good && i < t->count; i++)
        cover_segments(t, &t->items[i]);
    struct bytes places = value_get_bytes(t->tree, "places", NONE);
    for (size_t i = 0; i < t->segment_count; i++)
        t->segments[i].places = i < places.len ? places.data[i] : UINT8_MAX;
    return good;
}

err_t pd_rules_read(struct bytes row, struct pd_rules **ret, struct err *e)
{
    if (row.len > PD_RULES_BYTES_MAX)
        return err_set(e, ERR_TOO_LARGE,
                       "the table of the rules has %zu bytes, and may have %d: use fewer rules",
                       row.len, PD_RULES_BYTES_MAX);
    if (row.len == 0) {
        *ret = NULL;
        return ERR_OK;
    }
    struct pd_rules *t = must_calloc(1, sizeof *t);
    struct digest hash = digest_of(row);
    t->id = load_u64_be(hash.bytes) | 1;
    err_t rc = value_unpack(row, &t->tree, e);
    if (rc == ERR_OK && !read_tree(t))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the table of the rules is malformed");
    if (rc != ERR_OK) {
        pd_rules_free(t);
        return rc;
    }
    must_append(&t->row, row);
    *ret = t;
    return ERR_OK;
}

void pd_rules_free(struct pd_rules *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->segment_count; i++)
        free(t->segments[i].forbidden);
    free(t->segments);
    free(t->items);
    value_free(t->tree);
    buf_free(&t->row);
    free(t);
}

/* ---- Regions ------------------------------------------------------------------------------ */

/* Returns a store other than `store` and `leaving` that has a voter of the region, and the same value in `values` as
 * `store`; 0: there is none. */
static uint64_t find_twin(const struct pd_rules *t, const struct value *values,
                          const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    size_t own = column_of(t, store);
    for (size_t i = 0; own != ABSENT && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        size_t other = p->learner || p->store == store || p->store == leaving
                           ? ABSENT
                           : column_of(t, p->store);
        if (other != ABSENT && values->items[own].bytes.len > 0 &&
            bytes_equal(buf_bytes(&values->items[own].bytes),
                        buf_bytes(&values->items[other].bytes)))
            return p->store;
    }
    return 0;
}

static void find_violations(const struct pd_rules *t, const struct pd_segment *s,
                            struct pd_region_view *r)
{
    for (size_t i = 0; s->forbidden != NULL && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        size_t column = column_of(t, p->store);
        unsigned forbidden = column != ABSENT ? s->forbidden[column] : 0;
        r->misplaced |= forbidden >> (p->learner ? PD_AS_LEARNER : PD_AS_VOTER) & 1;
        r->misled |= p->store == r->leader_store && forbidden >> PD_AS_LEADER & 1;
        /* the first peer needs no turn: one of the others finds it */
        for (unsigned bit = 0; i > 0 && !p->learner && (uint64_t)s->isolated >> bit != 0; bit++)
            r->misplaced |=
                (s->isolated >> bit & 1) && find_twin(t, &t->values->items[bit], r, p->store, 0);
    }
}

void pd_rules_of_region(const struct pd_rules *t, struct pd_region_view *r)
{
    size_t segment = t != NULL ? pd_rules_find(t, r->start_key) : 0;
    pd_rules_of_next_region(t, &segment, r);
}

void pd_rules_of_next_region(const struct pd_rules *t, size_t *segment, struct pd_region_view *r)
{
    if (t == NULL)
        return;
    while (*segment + 1 < t->segment_count &&
           bytes_compare(t->segments[*segment + 1].from, r->start_key) <= 0)
        ++*segment;
    size_t first = *segment, end = pd_rules_end(t, first, r);
    /* All keys depend on the first region, so it has as many voters as any. */
    int voters = r->start_key.len == 0 ? t->voters_max : 0, learners = 0;
    for (const struct pd_segment *s = &t->segments[first]; s < &t->segments[end]; s++) {
        int wanted = s->voters >= 0 ? s->voters : (int)r->replicas;
        voters = wanted > voters ? wanted : voters;
        learners = s->learners > learners ? s->learners : learners;
        find_violations(t, s, r);
    }
    r->replicas = (uint32_t)voters;
    r->learners = (uint32_t)learners;
    r->straddles = end > first + 1;
    r->places = t->segments[first].places;
    r->is_short = r->places != UINT8_MAX;
}

static err_t allow_by_rule(const struct pd_rules *t, const struct pd_rule *rule,
                           const struct pd_region_view *r, enum pd_duty duty, uint64_t store,
                           uint64_t leaving, struct err *e)
{
    static const char *const duties[PD_DUTIES] = { "a voter", "a learner", "the leader" };
    struct bytes name = value_get_bytes(rule->fields, "name", BYTES("")), why;
    size_t column = column_of(t, store);
    uint8_t answer =
        column != ABSENT && rule->answers[duty].len > 0 ? rule->answers[duty].data[column] : 0;
    if (column == ABSENT && rule->answers[duty].len > 0)
        why = BYTES(" (it is not rated yet)");
    else if (answer != 0)
        why = buf_bytes(&value_get(rule->fields, "reasons")->items[answer - 1].bytes);
    else if (duty == PD_AS_VOTER && rule->isolated != NULL &&
             find_twin(t, rule->isolated, r, store, leaving) != 0)
        why = BYTES(" (it shares the isolated label with another voter)");
    else
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION, "rule %.*s forbids %s on store %llu%.*s",
                   (int)name.len, name.len > 0 ? (const char *)name.data : "", duties[duty],
                   (unsigned long long)store, (int)why.len,
                   why.len > 0 ? (const char *)why.data : "");
}

err_t pd_rules_allow(const struct pd_rules *t, const struct pd_region_view *r, enum pd_duty duty,
                     uint64_t store, uint64_t leaving, struct err *e)
{
    if (t == NULL)
        return ERR_OK;
    size_t first = pd_rules_find(t, r->start_key), end = pd_rules_end(t, first, r);
    err_t rc = ERR_OK;
    for (const struct pd_rule *rule = t->items; rc == ERR_OK && rule < t->items + t->count; rule++)
        if (rule->first < end && first < rule->end)
            rc = allow_by_rule(t, rule, r, duty, store, leaving, e);
    return rc;
}

bool pd_rules_are_kept(const struct pd_rules *t, const struct pd_rule *rule,
                       const struct pd_region_view *r)
{
    unsigned voters = 0, learners = 0;
    bool kept = !r->straddles;
    for (size_t i = 0; kept && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        if (p->learner && (p->store == r->from || p->store == r->to))
            continue; /* a step of a move */
        *(p->learner ? &learners : &voters) += 1;
        if (column_of(t, p->store) == ABSENT)
            continue; /* what it has is no violation */
        kept = (!r->misplaced || allow_by_rule(t, rule, r, p->learner ? PD_AS_LEARNER : PD_AS_VOTER,
                                               p->store, 0, NULL) == ERR_OK) &&
               (!r->misled || p->store != r->leader_store ||
                allow_by_rule(t, rule, r, PD_AS_LEADER, p->store, 0, NULL) == ERR_OK);
    }
    return kept && (rule->voters < 0 || voters == r->replicas) &&
           (rule->learners < 0 || learners == r->learners);
}
