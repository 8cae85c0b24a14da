#include "pd/rules.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/digest.h"
#include "base/must.h"
#include "pd/check_proposal.h"
#include "region/meta.h"

enum { GAP_KEYS_MAX = 100000 }; /* of all rules */
enum { WHY_BYTES = 128 };
#define TEXT_OF(b) (int)(b).len, (b).len > 0 ? (const char *)(b).data : "" /* for %.*s */
#define NONE       ((struct bytes){ 0 })
#define NOT_RATED  BYTES(" (it is not rated yet)")
#define ABSENT     PD_RULES_ABSENT /* the column of a store that is not in the table */

uint64_t pd_rules_longest_wait_ms(const struct pd_rules *t, uint64_t down_ms)
{
    uint64_t ms = t != NULL ? value_get_u64(t->tree, "max_down_ms", 0) : 0;
    return ms > down_ms ? ms : down_ms;
}

size_t pd_rules_find(const struct pd_rules *t, struct bytes key)
{
    return array_search(i, t->segment_count - 1, bytes_compare(t->segments[i + 1].from, key) <= 0);
}

size_t pd_rules_end(const struct pd_rules *t, size_t first, const struct pd_region_view *r)
{
    size_t end = first + 1;
    while (end < t->segment_count &&
           (r->end_unbounded || bytes_compare(t->segments[end].from, r->end_key) < 0))
        end++;
    return end;
}

bool pd_rules_cover(const struct pd_rules *t, const struct pd_rule *rule, size_t first, size_t end)
{
    if (end <= rule->first || rule->end <= first)
        return false;
    /* finds the first key after the segment `first` begins */
    size_t low = array_search(
        i, rule->gap_keys, bytes_compare(buf_bytes(&rule->gaps[i]), t->segments[first].from) <= 0);
    return low % 2 == 0 ||
           bytes_compare(buf_bytes(&rule->gaps[low]), t->segments[end - 1].from) <= 0;
}

/* A binary search without branches: a view calls it for every replica. */
static size_t column_of(const struct pd_rules *t, uint64_t store)
{
    size_t low = 0;
    for (size_t left = t->stores->count; left > 1; left -= left / 2)
        low += t->stores->items[low + left / 2].u64 <= store ? left / 2 : 0;
    return low < t->stores->count && t->stores->items[low].u64 == store ? low : ABSENT;
}

size_t pd_rules_column(const struct pd_rules *t, uint64_t store)
{
    return column_of(t, store);
}

/* Returns true if the store of this column is usable, and may have the duty in the segment. */
static bool can_serve(const struct pd_rules *t, const struct pd_segment *s, size_t column,
                      enum pd_duty duty)
{
    return column != ABSENT && (t->usable.len == 0 || t->usable.data[column] != 0) &&
           (s->forbidden == NULL || (s->forbidden[column] >> duty & 1) == 0);
}

/* Returns the column of the first store on the machine of this one, which must not be ABSENT. */
static size_t machine_of(const struct pd_rules *t, size_t column)
{
    return t->machines != NULL ? (size_t)t->machines->items[column].number - 1 : column;
}

/* Returns the minimum to which a voter on the store of this column counts, from 1; 0: none. */
static unsigned group_of(const struct pd_rules *t, const struct pd_segment *s, size_t column)
{
    return can_serve(t, s, column, PD_AS_VOTER) ? s->minimum->groups.data[column] : 0;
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

static const struct value *find_item(const struct value *map, struct bytes key)
{
    for (size_t i = 0; map->kind == VALUE_MAP && i < map->count; i++)
        if (bytes_equal(buf_bytes(&map->keys[i]), key))
            return &map->items[i];
    return NULL;
}

/* Returns a label's value on each store; NULL: the table has no such list. */
static const struct value *find_label(const struct pd_rules *t, struct bytes label)
{
    const struct value *list = find_item(t->values, label);
    return is_list_of(list, VALUE_BYTES) && list->count == t->stores->count ? list : NULL;
}

static bool read_counts_per_label(const struct pd_rules *t, struct pd_rule *rule)
{
    const struct value *max = rule->max_per = value_get(rule->fields, "max_per"),
                       *names = value_get(rule->fields, "min_per");
    bool good = max == NULL || max->kind == VALUE_MAP;
    for (size_t i = 0; good && max != NULL && i < max->count; i++)
        good = find_label(t, buf_bytes(&max->keys[i])) != NULL &&
               max->items[i].kind == VALUE_NUMBER && max->items[i].number >= 1 &&
               max->items[i].number <= PD_REPLICAS_MAX;
    if (names == NULL)
        return good;
    rule->minimums = value_get_bytes(rule->fields, "minimums", NONE);
    rule->groups = value_get_bytes(rule->fields, "groups", NONE);
    good = good && is_list_of(names, VALUE_BYTES) && names->count <= PD_REPLICAS_MAX &&
           rule->minimums.len == names->count && rule->groups.len == t->stores->count;
    for (size_t i = 0; good && i < rule->groups.len; i++)
        good = rule->groups.data[i] <= names->count;
    return good;
}

static bool read_areas(const struct pd_rules *t, struct pd_rule *rule)
{
    struct bytes label = value_get_bytes(rule->fields, "learner_label", NONE);
    const struct value *values = find_label(t, label),
                       *each = value_get(rule->fields, "learners_each");
    if (label.len == 0)
        return true;
    if (values == NULL || each == NULL || rule->learners != PD_ALL_LEARNERS)
        return false;
    rule->areas = must_calloc(values->count + 1, sizeof *rule->areas);
    rule->learners_in = must_calloc(values->count + 1, sizeof *rule->learners_in);
    for (size_t i = 0; i < values->count; i++) {
        struct bytes area = buf_bytes(&values->items[i].bytes);
        while (!bytes_equal(buf_bytes(&values->items[rule->areas[i]].bytes), area))
            rule->areas[i]++;
        const struct value *n = each->kind == VALUE_MAP ? find_item(each, area) : each;
        if (n != NULL &&
            !(n->kind == VALUE_NUMBER && n->number >= 1 && n->number <= PD_REPLICAS_MAX))
            return false;
        rule->learners_in[i] = n != NULL ? (int)n->number : 0;
    }
    return true;
}

bool pd_rule_read_gaps(struct pd_rule *rule, size_t *left)
{
    struct bytes in = value_get_bytes(rule->fields, "gaps", NONE), rest,
                 last = value_get_bytes(rule->fields, "from", NONE),
                 to = value_get_bytes(rule->fields, "to", NONE);
    for (size_t cap = 0; in.len > 0; --*left) {
        uint8_t shared;
        uint16_t len;
        if (*left == 0 || !take_u8(&in, &shared) || !take_u16_be(&in, &len) ||
            !take_bytes(&in, len, &rest) || shared > last.len)
            return false;
        must_grow(rule->gaps, cap, rule->gap_keys + 1);
        struct buf *key = &rule->gaps[rule->gap_keys++];
        *key = (struct buf){ 0 };
        must_append(key, bytes_from(last.data, shared));
        must_append(key, rest);
        if (bytes_compare(last, buf_bytes(key)) >= 0)
            return false;
        last = buf_bytes(key);
    }
    return rule->gap_keys % 2 == 0 &&
           (rule->gap_keys == 0 || to.len == 0 || bytes_compare(last, to) < 0);
}

void pd_rule_free_gaps(struct pd_rule *rule)
{
    for (size_t i = 0; i < rule->gap_keys; i++)
        buf_free(&rule->gaps[i]);
    free(rule->gaps);
}

struct bytes pd_rule_bound(const struct pd_rule *rule, size_t i)
{
    const struct bytes end = BYTES("\xff\xff\xff\xff\xff"); /* after all keys */
    return i == 0                ? value_get_bytes(rule->fields, "from", end)
           : i <= rule->gap_keys ? buf_bytes(&rule->gaps[i - 1])
                                 : value_get_bytes(rule->fields, "to", end);
}

size_t pd_rule_count_bounds(const struct pd_rule *rule, struct bytes key)
{
    return array_search(i, rule->gap_keys + 2, bytes_compare(pd_rule_bound(rule, i), key) <= 0);
}

bool pd_rule_has_keys(const struct pd_rule *rule, struct bytes from, struct bytes to)
{
    size_t i = pd_rule_count_bounds(rule, from);
    return i % 2 == 1 && bytes_compare(to, pd_rule_bound(rule, i)) <= 0;
}

static bool read_rule(const struct pd_rules *t, const struct value *fields, struct pd_rule *ret)
{
    static const char *const duties[PD_DUTIES] = { "voter", "learner", "leader" };
    const struct value *reasons = value_get(fields, "reasons");
    struct bytes label = value_get_bytes(fields, "isolate", NONE);
    *ret = (struct pd_rule){ .fields = fields,
                             .isolated = label.len > 0 ? find_label(t, label) : NULL };
    bool good = read_count(fields, "voters", 1, &ret->voters) &&
                read_count(fields, "learners", 0, &ret->learners) &&
                is_list_of(reasons, VALUE_BYTES) && (label.len == 0 || ret->isolated != NULL) &&
                read_counts_per_label(t, ret);
    if (bytes_equal(value_get_bytes(fields, "learners", NONE), BYTES("all")))
        ret->learners = PD_ALL_LEARNERS;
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
static bool make_segments(struct pd_rules *t, size_t gap_keys)
{
    size_t count = 1; /* the first segment begins at "" */
    t->segments = must_calloc(2 * t->count + gap_keys + 2, sizeof *t->segments);
    for (const struct pd_rule *rule = t->items; rule < t->items + t->count; rule++)
        for (size_t i = 0; i < 2 + rule->gap_keys; i++) {
            struct bytes key = i < 2 ? value_get_bytes(rule->fields, i ? "to" : "from", NONE)
                                     : buf_bytes(&rule->gaps[i - 2]);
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

static void limit(const struct pd_rules *t, struct pd_segment *s, const struct value *label,
                  unsigned most)
{
    ptrdiff_t i = label - t->values->items;
    s->limited |= UINT32_C(1) << i;
    if (s->max_per[i] == 0 || most < s->max_per[i])
        s->max_per[i] = (uint8_t)most;
}

/* Returns true if a replica or leader breaks a rule that has this answer for its store. */
static bool is_violation(const struct value *reasons, uint8_t answer)
{
    return answer != 0 && !bytes_equal(buf_bytes(&reasons->items[answer - 1].bytes), NOT_RATED);
}

static void add_to_segment(const struct pd_rules *t, const struct pd_rule *rule,
                           struct pd_segment *s)
{
    const struct value *reasons = value_get(rule->fields, "reasons");
    s->voters = rule->voters >= 0 ? rule->voters : s->voters;
    s->learners = rule->learners >= 0 ? rule->learners : s->learners;
    s->by_area = rule->learners < 0 ? s->by_area : rule->areas != NULL ? rule : NULL;
    s->minimum = rule->minimums.len > 0 ? rule : s->minimum;
    if (rule->isolated != NULL)
        limit(t, s, rule->isolated, 1);
    for (size_t i = 0; rule->max_per != NULL && i < rule->max_per->count; i++)
        limit(t, s, find_label(t, buf_bytes(&rule->max_per->keys[i])),
              (unsigned)rule->max_per->items[i].number);
    for (int duty = 0; duty < PD_DUTIES; duty++) {
        if ((rule->answers[duty].len > 0 || s->limited != 0 || s->by_area != NULL) &&
            s->forbidden == NULL)
            s->forbidden = must_calloc(t->stores->count, 1);
        for (size_t i = 0; i < rule->answers[duty].len; i++)
            s->forbidden[i] |=
                (uint8_t)(is_violation(reasons, rule->answers[duty].data[i]) << duty);
    }
}

/* A machine belongs to the area of its first store. */
static void count_area_machines(const struct pd_rules *t, struct pd_segment *s)
{
    s->area_machines = must_calloc(t->stores->count + 1, sizeof *s->area_machines);
    for (size_t i = 0; i < t->stores->count; i++)
        if (s->learns[i] && ++s->area_machines[s->by_area->areas[i]] > s->by_area->learners_in[i])
            s->learner_machines--;
}

/* Sets the fields of a segment that depend on all its rules. */
static void count_stores(const struct pd_rules *t, struct pd_segment *s)
{
    if (s->learners == PD_ALL_LEARNERS)
        s->learns = must_calloc(t->stores->count, sizeof *s->learns);
    for (size_t i = 0; s->learners == PD_ALL_LEARNERS && i < t->stores->count; i++)
        if (can_serve(t, s, i, PD_AS_LEARNER) && !s->learns[machine_of(t, i)])
            s->learns[machine_of(t, i)] = true, s->learner_machines++;
    if (s->by_area != NULL)
        count_area_machines(t, s);
    size_t counted[PD_REPLICAS_MAX * PD_REPLICAS_MAX], count = 0; /* machines */
    for (size_t i = 0; s->minimum != NULL && i < t->stores->count; i++) {
        unsigned group = group_of(t, s, i);
        bool is_new = group != 0 && s->needs[group - 1] < s->minimum->minimums.data[group - 1];
        for (size_t k = 0; is_new && k < count; k++)
            is_new = counted[k] != machine_of(t, i);
        if (is_new && count < sizeof counted / sizeof *counted)
            s->needs[group - 1]++, counted[count++] = machine_of(t, i);
    }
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
    for (size_t i = rule->first; i < rule->end; i++)
        if (pd_rules_cover(t, rule, i, i + 1))
            add_to_segment(t, rule, &t->segments[i]);
}

static bool read_tree(struct pd_rules *t)
{
    const struct value *rules = value_get(t->tree, "rules");
    t->digest = value_get_u64(t->tree, "digest", 0);
    size_t gap_keys_left = GAP_KEYS_MAX;
    t->usable = value_get_bytes(t->tree, "usable", NONE);
    t->stores = value_get(t->tree, "stores");
    t->values = value_get(t->tree, "values"); /* an empty Lua table is a list */
    bool good = is_list_of(rules, VALUE_MAP) && is_list_of(t->stores, VALUE_U64) &&
                t->values != NULL &&
                (t->values->kind == VALUE_MAP || t->values->kind == VALUE_LIST) &&
                t->values->count <= PD_RULES_LABELS_MAX &&
                (t->usable.len == 0 || t->usable.len == t->stores->count);
    for (size_t i = 1; good && i < t->stores->count; i++)
        good = t->stores->items[i - 1].u64 < t->stores->items[i].u64;
    t->machines = value_get(t->tree, "machines");
    if (good && t->machines != NULL)
        good = is_list_of(t->machines, VALUE_NUMBER) && t->machines->count == t->stores->count;
    for (size_t i = 0; good && t->machines != NULL && i < t->machines->count; i++)
        good = t->machines->items[i].number >= 1 && t->machines->items[i].number <= (double)i + 1;
    if (good)
        t->items = must_calloc(rules->count, sizeof *t->items);
    for (; good && t->count < rules->count; t->count++)
        good = read_rule(t, &rules->items[t->count], &t->items[t->count]) &&
               pd_rule_read_gaps(&t->items[t->count], &gap_keys_left) &&
               read_areas(t, &t->items[t->count]);
    good = good && make_segments(t, GAP_KEYS_MAX - gap_keys_left);
    for (size_t i = 0; good && i < t->count; i++)
        cover_segments(t, &t->items[i]);
    struct bytes places = value_get_bytes(t->tree, "places", NONE);
    for (size_t i = 0; i < t->segment_count; i++) {
        t->segments[i].places = i < places.len ? places.data[i] : UINT8_MAX;
        count_stores(t, &t->segments[i]);
    }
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
    for (size_t i = 0; i < t->segment_count; i++) {
        free(t->segments[i].forbidden);
        free(t->segments[i].learns);
        free(t->segments[i].area_machines);
    }
    for (struct pd_rule *rule = t->items; rule != NULL && rule < t->items + t->count; rule++) {
        pd_rule_free_gaps(rule);
        free(rule->areas);
        free(rule->learners_in);
    }
    free(t->segments);
    free(t->items);
    value_free(t->tree);
    buf_free(&t->row);
    free(t);
}

/* ---- Regions ------------------------------------------------------------------------------ */

/* Counts the voters of the region on other stores than `store` and `leaving` that have the same value in `values` as
 * `store`. */
static unsigned count_twins(const struct pd_rules *t, const struct value *values,
                            const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    size_t own = column_of(t, store);
    unsigned twins = 0;
    for (size_t i = 0; own != ABSENT && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        size_t other = p->learner || p->store == store || p->store == leaving
                           ? ABSENT
                           : column_of(t, p->store);
        if (other != ABSENT && values->items[own].bytes.len > 0 &&
            bytes_equal(buf_bytes(&values->items[own].bytes),
                        buf_bytes(&values->items[other].bytes)))
            twins++;
    }
    return twins;
}

/* Returns the segment of a region to which minimums apply; NULL for any other. `r->replicas` and `r->straddles` are
 * set. */
static const struct pd_segment *with_minimums(const struct pd_segment *s,
                                              const struct pd_region_view *r)
{
    unsigned sum = 0;
    for (size_t i = 0; s->minimum != NULL && i < s->minimum->minimums.len; i++)
        sum += s->minimum->minimums.data[i];
    return s->minimum != NULL && sum <= r->replicas && !r->straddles ? s : NULL;
}

/* Returns bit n for each minimum n, from 1, that the region's voters miss without those on two stores (0: none). */
static unsigned missed_minimums(const struct pd_rules *t, const struct pd_segment *s,
                                const struct pd_region_view *r, uint64_t without, uint64_t leaving)
{
    unsigned voters[1 + PD_REPLICAS_MAX] = { 0 }, missed = 0;
    for (size_t i = 0; s != NULL && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        if (!p->learner && p->store != without && p->store != leaving)
            voters[group_of(t, s, column_of(t, p->store))]++;
    }
    for (unsigned n = 1; s != NULL && n <= s->minimum->minimums.len; n++)
        missed |= (unsigned)(voters[n] < s->needs[n - 1]) << n;
    return missed;
}

/* True if the store's area has its learners without this store and `leaving`. Those of a move do not count. */
static bool is_area_full(const struct pd_rules *t, const struct pd_segment *s,
                         const struct pd_region_view *r, uint64_t store, uint64_t leaving)
{
    size_t own = s->by_area != NULL ? column_of(t, store) : ABSENT;
    int learners = 0;
    for (size_t i = 0; own != ABSENT && i < r->peer_count; i++) {
        uint64_t id = r->peers[i].store;
        size_t column = column_of(t, id);
        learners += r->peers[i].learner && id != store && id != leaving && id != r->from &&
                    id != r->to && column != ABSENT &&
                    s->by_area->areas[column] == s->by_area->areas[own];
    }
    return own != ABSENT && learners >= s->by_area->learners_in[own];
}

/* Returns how many learners the region should have for a segment. */
static int count_learners(const struct pd_rules *t, const struct pd_segment *s,
                          const struct pd_region_view *r)
{
    if (s->learners != PD_ALL_LEARNERS)
        return s->learners;
    size_t machines = s->learner_machines;
    int room = PD_REPLICAS_MAX - (s->voters >= 0 ? s->voters : (int)r->replicas);
    size_t areas[RAFT_MAX_PEERS], taken = 0; /* of the machines that voters take from learners */
    for (size_t i = 0; machines > 0 && i < r->peer_count && taken < RAFT_MAX_PEERS; i++) {
        size_t column = column_of(t, r->peers[i].store);
        if (r->peers[i].learner || column == ABSENT || !s->learns[machine_of(t, column)])
            continue;
        if (s->by_area != NULL) { /* an area may have machines to spare */
            size_t area = areas[taken++] = s->by_area->areas[machine_of(t, column)];
            int left = s->area_machines[area];
            for (size_t k = 0; k < taken; k++)
                left -= areas[k] == area;
            if (left >= s->by_area->learners_in[area])
                continue;
        }
        machines--;
    }
    return (int)machines < room ? (int)machines : room;
}

static void find_violations(const struct pd_rules *t, const struct pd_segment *s,
                            struct pd_region_view *r)
{
    for (size_t i = 0; s->forbidden != NULL && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        size_t column = column_of(t, p->store);
        unsigned forbidden = column != ABSENT ? s->forbidden[column] : 0;
        r->misplaced |= forbidden >> (p->learner ? PD_AS_LEARNER : PD_AS_VOTER) & 1;
        r->misplaced |= p->learner && p->store != r->from && p->store != r->to &&
                        is_area_full(t, s, r, p->store, 0);
        r->misled |= p->store == r->leader_store && forbidden >> PD_AS_LEADER & 1;
        /* the first peer needs no turn: one of the others finds it */
        for (unsigned bit = 0; i > 0 && !p->learner && (uint64_t)s->limited >> bit != 0; bit++)
            r->misplaced |= s->max_per[bit] != 0 && count_twins(t, &t->values->items[bit], r,
                                                                p->store, 0) >= s->max_per[bit];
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
        wanted = count_learners(t, s, r);
        learners = wanted > learners ? wanted : learners;
        find_violations(t, s, r);
    }
    r->replicas = (uint32_t)voters;
    r->learners = (uint32_t)learners;
    r->straddles = end > first + 1;
    r->places = t->segments[first].places;
    r->is_short = r->places != UINT8_MAX;
    if (t->segments[first].minimum != NULL && r->peer_count > 0)
        r->misplaced |= missed_minimums(t, with_minimums(&t->segments[first], r), r, 0, 0) != 0;
}

/* Returns true if a voter on `store` would exceed the rule's `max_per`. Then `why` says so. */
static bool exceeds_max_per(const struct pd_rules *t, const struct pd_rule *rule,
                            const struct pd_region_view *r, uint64_t store, uint64_t leaving,
                            char why[WHY_BYTES])
{
    for (size_t i = 0; rule->max_per != NULL && i < rule->max_per->count; i++) {
        struct bytes label = buf_bytes(&rule->max_per->keys[i]);
        unsigned most = (unsigned)rule->max_per->items[i].number;
        if (count_twins(t, find_label(t, label), r, store, leaving) >= most) {
            snprintf(why, WHY_BYTES, " (max_per allows %u in its %.*s)", most, TEXT_OF(label));
            return true;
        }
    }
    return false;
}

static err_t allow_by_rule(const struct pd_rules *t, const struct pd_rule *rule,
                           const struct pd_region_view *r, enum pd_duty duty, uint64_t store,
                           uint64_t leaving, struct err *e)
{
    static const char *const duties[PD_DUTIES] = { "a voter", "a learner", "the leader" };
    struct bytes name = value_get_bytes(rule->fields, "name", BYTES("")), why;
    size_t column = column_of(t, store);
    const struct pd_segment *s =
        rule->areas != NULL ? &t->segments[pd_rules_find(t, r->start_key)] : NULL;
    char text[WHY_BYTES];
    uint8_t answer =
        column != ABSENT && rule->answers[duty].len > 0 ? rule->answers[duty].data[column] : 0;
    if (column == ABSENT && rule->answers[duty].len > 0)
        why = NOT_RATED;
    else if (answer != 0)
        why = buf_bytes(&value_get(rule->fields, "reasons")->items[answer - 1].bytes);
    else if (duty == PD_AS_VOTER && rule->isolated != NULL &&
             count_twins(t, rule->isolated, r, store, leaving) != 0)
        why = BYTES(" (it shares the isolated label with another voter)");
    else if (duty == PD_AS_VOTER && exceeds_max_per(t, rule, r, store, leaving, text))
        why = BYTES(text);
    else if (duty == PD_AS_LEARNER && rule->areas != NULL && s->by_area == rule &&
             is_area_full(t, s, r, store, leaving))
        why = BYTES(" (the stores with its value of the label have their learners)");
    else
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION, "rule %.*s forbids %s on store %llu%.*s",
                   TEXT_OF(name), duties[duty], (unsigned long long)store, TEXT_OF(why));
}

err_t pd_rules_allow(const struct pd_rules *t, const struct pd_region_view *r, enum pd_duty duty,
                     uint64_t store, uint64_t leaving, struct err *e)
{
    if (t == NULL)
        return ERR_OK;
    size_t first = pd_rules_find(t, r->start_key), end = pd_rules_end(t, first, r);
    err_t rc = ERR_OK;
    for (const struct pd_rule *rule = t->items; rc == ERR_OK && rule < t->items + t->count; rule++)
        if (pd_rules_cover(t, rule, first, end))
            rc = allow_by_rule(t, rule, r, duty, store, leaving, e);
    return rc;
}

static const struct pd_segment *find_minimums(const struct pd_rules *t,
                                              const struct pd_region_view *r)
{
    return t != NULL ? with_minimums(&t->segments[pd_rules_find(t, r->start_key)], r) : NULL;
}

bool pd_rules_need(const struct pd_rules *t, const struct pd_region_view *r, uint64_t store,
                   uint64_t leaving)
{
    const struct pd_segment *s = find_minimums(t, r);
    return s != NULL &&
           (missed_minimums(t, s, r, store, leaving) >> group_of(t, s, column_of(t, store)) & 1);
}

err_t pd_rules_let_leave(const struct pd_rules *t, const struct pd_region_view *r,
                         const struct pd_store_view *from, uint64_t to, struct err *e)
{
    const struct pd_peer_view *peer = from != NULL ? pd_check_find_peer(r, from->id) : NULL;
    if (peer == NULL || peer->learner || !peer->alive || strcmp(from->state, "up") != 0 ||
        !pd_rules_need(t, r, from->id, 0))
        return ERR_OK;
    const struct pd_segment *s = find_minimums(t, r);
    unsigned group = group_of(t, s, column_of(t, from->id));
    if (group == group_of(t, s, column_of(t, to)))
        return ERR_OK;
    struct bytes name = value_get_bytes(s->minimum->fields, "name", NONE),
                 value =
                     buf_bytes(&value_get(s->minimum->fields, "min_per")->items[group - 1].bytes);
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "rule %.*s keeps the voter of store %llu in %.*s (min_per asks for %u there)",
                   TEXT_OF(name), (unsigned long long)from->id, TEXT_OF(value),
                   s->minimum->minimums.data[group - 1]);
}

/* Returns true if the rule allows the store of this column neither a voter nor a learner. */
static bool forbids_replicas(const struct pd_rule *rule, size_t column)
{
    const struct value *reasons = value_get(rule->fields, "reasons");
    struct bytes voter = rule->answers[PD_AS_VOTER], learner = rule->answers[PD_AS_LEARNER];
    return column < voter.len && is_violation(reasons, voter.data[column]) &&
           column < learner.len && is_violation(reasons, learner.data[column]);
}

bool pd_rules_allow_rows(const struct pd_rules *t, const struct pd_rule *rule, uint64_t store)
{
    struct bytes voter = rule->answers[PD_AS_VOTER], learner = rule->answers[PD_AS_LEARNER];
    size_t column = column_of(t, store);
    if (voter.len == 0 || learner.len == 0)
        return true;
    if (column != ABSENT && (voter.data[column] == 0 || learner.data[column] == 0))
        return true;
    struct bytes unlabelled = value_get_bytes(rule->fields, "unlabelled", NONE);
    return column < unlabelled.len && unlabelled.data[column] != 0;
}

bool pd_rules_are_kept(const struct pd_rules *t, const struct pd_rule *rule,
                       const struct pd_region_view *r)
{
    unsigned voters = 0, learners = 0;
    const struct pd_segment *s =
        r->misplaced && rule->minimums.len > 0 ? find_minimums(t, r) : NULL;
    bool kept =
        !r->straddles && (s == NULL || s->minimum != rule || missed_minimums(t, s, r, 0, 0) == 0);
    for (size_t i = 0; kept && i < r->peer_count; i++) {
        const struct pd_peer_view *p = &r->peers[i];
        if (p->learner && (p->store == r->from || p->store == r->to)) {
            /* a step of a move; but it receives all writes until it is removed */
            kept = !forbids_replicas(rule, column_of(t, p->store));
            continue;
        }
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
