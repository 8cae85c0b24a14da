/* Random tables of hard rules (pd/rules.h), and what they mean. The model has no segments and no searches: it asks
 * every rule about every replica. So it shares no code, and hardly a mistake, with the placement driver. */
#pragma once

#include "base/prng.h"
#include "pd/rules.h"

enum { MODEL_RULES_MAX = 4, MODEL_STORES_MAX = 16, MODEL_LABELS = 3, MODEL_BOUNDS = 6 };
enum { MODEL_GROUPS = 2, MODEL_RULE_BOUNDS = 4 };

struct model_rule {
    bool has_scope, has_problem;
    struct bytes from, to;                                    /* empty: the first key; no end */
    struct bytes gap_from, gap_to;                            /* empty: the scope has no gap */
    int voters, learners;                                     /* -1: not set */
    uint8_t max_per[MODEL_LABELS];                            /* 0: no limit */
    uint8_t minimums[MODEL_GROUPS], groups[MODEL_STORES_MAX]; /* all 0: it has no `min_per` */
    int isolate;                                              /* a label; -1: none */
    int learner_label, learners_each;                         /* 0 for each: it has no areas */
    bool restricts[PD_DUTIES];
    uint8_t answers[PD_DUTIES][MODEL_STORES_MAX];
};

/* {0}: there are no rules. */
struct model_table {
    uint64_t number, digest; /* the row has the number in a field of its own */
    size_t count, store_count, place_count;
    struct model_rule rules[MODEL_RULES_MAX];
    uint64_t stores[MODEL_STORES_MAX];
    uint8_t labels[MODEL_LABELS][MODEL_STORES_MAX]; /* 0: the store has no such label */
    uint8_t usable[MODEL_STORES_MAX];
    uint8_t places[MODEL_RULE_BOUNDS * MODEL_RULES_MAX + 1];
};

/* Draws all but `number` and `digest`. Scopes begin and end at `bounds`, which must outlive the table. */
void model_draw(struct prng *prng, const struct pd_view *view,
                const struct bytes bounds[MODEL_BOUNDS], struct model_table *ret);
/* Returns the tree of the table's row. The caller frees it. */
struct value *model_tree(const struct model_table *t);
/* Changes one field of such a tree, so that it is malformed. */
void model_spoil(struct prng *prng, struct value *tree);

bool model_covers(const struct model_rule *rule, const struct pd_region_view *r);
bool model_is_bound(const struct model_table *t, struct bytes key);
/* Returns the region with the fields that rules set. `replicas`: the configured number. */
struct pd_region_view model_view(const struct model_table *t, struct pd_region_view r,
                                 unsigned replicas);
/* Returns true if a rule forbids the store this duty. `why` gets the refusal of the first such rule. */
bool model_forbids(const struct model_table *t, const struct pd_region_view *r, enum pd_duty duty,
                   uint64_t store, uint64_t leaving, char why[128]);
/* Returns true if `min_per` forbids the replica on `from`, which may be NULL, to go to `to`. `r`: from model_view(). */
bool model_holds_back(const struct model_table *t, const struct pd_region_view *r,
                      const struct pd_store_view *from, uint64_t to, char why[128]);
/* Returns true if a region in the rule's scope is as the rule wants it. `r`: from model_view(). */
bool model_is_kept(const struct model_table *t, const struct model_rule *rule,
                   const struct pd_region_view *r);
