/* The table of hard rules: which stores may hold and lead which keys. lua/lib/rules/hard.lua makes it from the hooks in
 * a user's rules/ folder, so that the placement driver obeys them without running Lua.
 *
 *                          store 1  2  3  4
 *   rule eu   [ eu/ )      voter   .  .  x  .        a byte for each store; 0: allowed, n: forbidden for reasons[n]
 *                          leader  .  x  x  x
 *
 * The row !pd|rules is a packed map (base/value.h): `digest`; `stores`, their ids in ascending order; `values`, for
 * each isolated label its value on each store; and `rules`, in which a rule comes after those whose scopes contain its
 * scope. kv.TableRule in hard.lua lists the fields of a rule.
 *
 * 1. All rules that cover a key of a region hold for the region. Of the counts, the last rule's counts.
 * 2. A store that is not in the table gets nothing that a rule restricts, but what it has is no violation. */
#pragma once

#include "base/value.h"
#include "pd/policy.h"

enum {
    PD_RULES_BYTES_MAX = 512 << 10
}; /* of the row, which must fit into a log entry beside others */

enum pd_duty { PD_AS_VOTER, PD_AS_LEARNER, PD_AS_LEADER, PD_DUTIES };

struct pd_rule {
    const struct value *fields;      /* as in the row */
    struct bytes answers[PD_DUTIES]; /* empty: the rule does not restrict this duty */
    const struct value *isolated; /* for each store its value of the isolated label; NULL: none */
    int voters, learners;         /* -1: not set */
    size_t first, end; /* the segments that it covers; none if its scope does not exist */
};

/* The keys from one boundary of a scope to the next. */
struct pd_segment {
    struct bytes from;
    int voters, learners; /* -1: not set */
    uint8_t *forbidden;   /* for each store a bit for each duty; NULL: no rule restricts anything */
    uint8_t places;       /* the most voters that usable stores can hold; UINT8_MAX: enough */
    uint32_t isolated;    /* a bit for each item of `values` */
};

/* Never changes after pd_rules_read(). Functions that take a pointer to it accept NULL for "no rules". */
struct pd_rules {
    struct buf row;
    uint64_t id;     /* hash of the row; not 0 */
    uint64_t digest; /* of the files and parameters from which it was made */
    struct value *tree;
    const struct value *stores, *values;
    struct pd_rule *items;
    struct pd_segment *segments; /* in the order of their keys; the first one begins at "" */
    size_t count, segment_count;
    int voters_max;
};

/* Decodes and checks a row, which it copies. An empty row gives NULL. ERR_INVALID_ARGUMENT, ERR_TOO_LARGE. */
MUST_USE err_t pd_rules_read(struct bytes row, struct pd_rules **ret, struct err *e);
void pd_rules_free(struct pd_rules *rules);

/* Returns the index of the segment that has the key. `rules` must not be NULL. */
size_t pd_rules_find(const struct pd_rules *rules, struct bytes key);
/* Returns the index after the last segment that the region reaches into. `first`: the segment of its start key. */
size_t pd_rules_end(const struct pd_rules *rules, size_t first,
                    const struct pd_region_view *region);

/* Sets `learners`, and the fields after it, and `replicas` if a rule sets the voters. */
void pd_rules_of_region(const struct pd_rules *rules, struct pd_region_view *region);
/* The same for a walk over regions in the order of their keys, without a search. `*segment` is 0 before the first
 * region, and becomes that of the region's start key. */
void pd_rules_of_next_region(const struct pd_rules *rules, size_t *segment,
                             struct pd_region_view *region);
/* Checks that the store may have this duty for the region. A voter replaces that on `leaving` (0: none), and must share
 * no isolated label with the others. ERR_FAILED_PRECONDITION names the rule; `e` may be NULL. */
MUST_USE err_t pd_rules_allow(const struct pd_rules *rules, const struct pd_region_view *region,
                              enum pd_duty duty, uint64_t store, uint64_t leaving, struct err *e);
/* Returns true if a region in the rule's scope is as the rule wants it. */
bool pd_rules_are_kept(const struct pd_rules *rules, const struct pd_rule *rule,
                       const struct pd_region_view *region);
