/* The table of hard rules: which stores may hold and lead which keys. lua/lib/rules/hard.lua makes it from the hooks in
 * a user's rules/ folder, so that the placement driver obeys them without running Lua.
 *
 *                          store 1  2  3  4
 *   rule eu   [ eu/ )      voter   .  .  x  .        a byte for each store; 0: allowed, n: forbidden for reasons[n]
 *                          leader  .  x  x  x
 *
 * The row !pd|rules is a packed map (base/value.h): `digest`; `stores`, their ids in ascending order; `values`, for
 * each limited label its value on each store; and `rules`, in which a rule comes after those whose scopes contain its
 * scope. kv.TableRule in hard.lua lists the fields of a rule. A table with fields that not all releases
 * know has a `version`, and `usable`: a byte for each store, 0 if it drains or is lost. If stores share
 * machines (machines.h), `machines` has for each store the column of the first one on its machine, from 1.
 *
 * A scope is [from, to) without its `gaps`. These are pairs of keys in ascending order, each written as
 *
 *   u8 bytes that it shares with the key before | u16, big endian: length of the rest | the rest
 *
 * 1. All rules that cover a key of a region hold for the region. Of the counts, the last rule's counts.
 * 2. A store that is not in the table gets nothing that a rule restricts, but what it has is no violation. So it is
 *    with the reason " (it is not rated yet)", which a hook that fails leaves.
 * 3. Minimums (`min_per`) are counts too. They apply if their sum is at most the region's voters, count only voters on
 *    usable and allowed stores, and ask for no more than there are such stores.
 * 4. An area is the stores with one value of a rule's `learner_label`. It gets at most `learners_each` of the learners
 *    that 'all' asks for. That may be a map from values to counts; other areas get none. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"
#include "pd/replica_counts.h"

enum {
    PD_RULES_BYTES_MAX = 512 << 10
}; /* of the row, which must fit into a log entry beside others */

enum {
    PD_RULES_LABELS_MAX = 32,             /* items of `values` */
    PD_ALL_LEARNERS = PD_REPLICAS_MAX + 1 /* one on each allowed machine without a voter */
};

enum pd_duty { PD_AS_VOTER, PD_AS_LEARNER, PD_AS_LEADER, PD_DUTIES };

struct pd_rule {
    const struct value *fields;      /* as in the row */
    struct bytes answers[PD_DUTIES]; /* empty: the rule does not restrict this duty */
    const struct value *isolated; /* for each store its value of the isolated label; NULL: none */
    const struct value *max_per;  /* label -> most voters with one value; NULL: none */
    /* At least minimums[n - 1] voters are on the stores whose byte in `groups` is n. Empty: it has no `min_per`. */
    struct bytes minimums, groups;
    int voters, learners; /* -1: not set */
    int *learners_in;     /* for each store the most learners of its area; only with `areas` */
    size_t *areas; /* for each store the first column of its area; NULL: the rule has no areas */
    size_t first,
        end; /* the segments that it covers, but for gaps; none if its scope does not exist */
    struct buf *gaps; /* the key at which each begins, and that at which it ends */
    size_t gap_keys;
};

/* Returns true if the rule chooses the stores of all replicas, as may_hold does. It may allow all current stores. */
static inline bool pd_rule_places_rows(const struct pd_rule *rule)
{
    return rule->answers[PD_AS_VOTER].len > 0 && rule->answers[PD_AS_LEARNER].len > 0;
}

/* The keys from one boundary of a scope to the next. */
struct pd_segment {
    struct bytes from;
    int voters, learners; /* -1: not set */
    uint8_t *forbidden;   /* for each store a bit for each duty; NULL: no rule restricts anything */
    uint8_t places;       /* the most voters that usable stores can hold; UINT8_MAX: enough */
    uint32_t limited;     /* a bit for each item of `values` that has a limit in `max_per` */
    uint8_t max_per[PD_RULES_LABELS_MAX];
    const struct pd_rule *minimum;  /* the rule whose `min_per` counts; NULL: none */
    uint8_t needs[PD_REPLICAS_MAX]; /* its minimums, as far as there are stores for them */
    /* Only with PD_ALL_LEARNERS: which machines, by their first column, have an allowed store, and how many. */
    bool *learns;
    size_t learner_machines;
    /* The rule whose `learners` counts, if it has areas; and how many of those machines each area has. */
    const struct pd_rule *by_area;
    int *area_machines;
};

/* Never changes after pd_rules_read(). Functions that take a pointer to it accept NULL for "no rules". */
struct pd_rules {
    struct buf row;
    uint64_t id;     /* hash of the row; not 0 */
    uint64_t digest; /* of the files and parameters from which it was made */
    struct value *tree;
    const struct value *stores, *values, *machines; /* `machines` NULL: each store has its own */
    struct bytes usable;                            /* empty: all are */
    struct pd_rule *items;
    struct pd_segment *segments; /* in the order of their keys; the first one begins at "" */
    size_t count, segment_count;
    int voters_max;
};

/* Decodes and checks a row, which it copies. An empty row gives NULL. ERR_INVALID_ARGUMENT, ERR_TOO_LARGE. */
MUST_USE err_t pd_rules_read(struct bytes row, struct pd_rules **ret, struct err *e);
void pd_rules_free(struct pd_rules *rules);

static inline uint64_t pd_rules_digest(const struct pd_rules *rules)
{
    return rules != NULL ? rules->digest : 0;
}
#define PD_RULES_ABSENT SIZE_MAX
/* Returns the index of a store in `stores`, or PD_RULES_ABSENT. `rules` must not be NULL. */
size_t pd_rules_column(const struct pd_rules *rules, uint64_t store);

/* The keys of a rule, or of another range with `from`, `to` and `gaps` in `fields`. */
/* Sets `gaps`. `*left`: how many more keys there may be. False: they are malformed. Free them in either case. */
bool pd_rule_read_gaps(struct pd_rule *rule, size_t *left);
void pd_rule_free_gaps(struct pd_rule *rule);
/* Returns a boundary, from 0 to gap_keys + 1. One with an even `i` begins a piece, and the next one ends it. */
struct bytes pd_rule_bound(const struct pd_rule *rule, size_t i);
/* Returns the number of boundaries up to `key`, including that. */
size_t pd_rule_count_bounds(const struct pd_rule *rule, struct bytes key);
/* Returns true if it has all keys of [from, to). */
bool pd_rule_has_keys(const struct pd_rule *rule, struct bytes from, struct bytes to);

/* Returns the table's `max_down_ms`, the longest that a rule waits for a store, or `down_ms` if that is longer. */
uint64_t pd_rules_longest_wait_ms(const struct pd_rules *rules, uint64_t down_ms);
/* Returns the index of the segment that has the key. `rules` must not be NULL. */
size_t pd_rules_find(const struct pd_rules *rules, struct bytes key);
/* Returns the index after the last segment that the region reaches into. `first`: the segment of its start key. */
size_t pd_rules_end(const struct pd_rules *rules, size_t first,
                    const struct pd_region_view *region);
/* Returns true if the rule's scope has one of the segments [first, end). */
bool pd_rules_cover(const struct pd_rules *rules, const struct pd_rule *rule, size_t first,
                    size_t end);

/* Sets `learners`, and the fields after it, and `replicas` if a rule sets the voters. */
void pd_rules_of_region(const struct pd_rules *rules, struct pd_region_view *region);
/* The same for a walk over regions in the order of their keys, without a search. `*segment` is 0 before the first
 * region, and becomes that of the region's start key. */
void pd_rules_of_next_region(const struct pd_rules *rules, size_t *segment,
                             struct pd_region_view *region);
/* Checks that the store may have this duty for the region. A voter replaces that on `leaving` (0: none), and must keep
 * `isolate` and `max_per` with the others. ERR_FAILED_PRECONDITION names the rule; `e` may be NULL. */
MUST_USE err_t pd_rules_allow(const struct pd_rules *rules, const struct pd_region_view *region,
                              enum pd_duty duty, uint64_t store, uint64_t leaving, struct err *e);
/* Returns true if `min_per` needs a voter on the store, beside those that the region has on other stores than that and
 * `leaving` (0: none). */
bool pd_rules_need(const struct pd_rules *rules, const struct pd_region_view *region,
                   uint64_t store, uint64_t leaving);
/* Checks that `min_per` lets the replica on `from` move to store `to` (0: be removed). It holds back only a live voter
 * on a store that is up, so no repair waits for it. `from` may be NULL. Errors as of pd_rules_allow(). */
MUST_USE err_t pd_rules_let_leave(const struct pd_rules *rules, const struct pd_region_view *region,
                                  const struct pd_store_view *from, uint64_t to, struct err *e);
/* Returns true if the rule is known to allow the store a voter or a learner. */
bool pd_rules_allow_rows(const struct pd_rules *rules, const struct pd_rule *rule, uint64_t store);
/* Returns true if a region in the rule's scope is as the rule wants it. */
bool pd_rules_are_kept(const struct pd_rules *rules, const struct pd_rule *rule,
                       const struct pd_region_view *region);

/* enforce.c. Only for the PD leader. */
struct pd;
/* Returns the table in force, which is valid in this turn of the loop. */
const struct pd_rules *pd_rules_in_force(const struct pd *pd);
/* Returns ERR_FAILED_PRECONDITION if a rule has a flaw (script/flaws.h) on this cluster. */
MUST_USE err_t pd_rule_find_flaw(const struct pd *pd, const struct pd_rule *rule, struct err *e);
