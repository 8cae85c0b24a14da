/* Directives: accepted moves of replicas, until they are done or given up.
 *
 *   { region 7, store 1 -> 4 }   created, its row is saved --> operators --> 4 is a voter and 1 is gone: row removed
 *                                                          \--> given up: row removed
 *
 * Each region has at most one directive. Directives are durable, so the next PD leader continues them from any point.
 * The first operator of a directive starts only after the directive's row is saved. */
#pragma once

#include "base/list.h"
#include "pd/regions.h"

#define PD_ROW_DIRECTIVE "!pd|move|"

/* Names the proposal that a directive or an operator comes from, so that its result can be recorded there. */
struct pd_origin {
    uint64_t decision; /* id */
    unsigned slot;     /* index in pd_decision.proposals */
};

struct pd_directive {
    struct list node;
    struct pd_origin origin;
    /* The replica moves from store `from` to store `to`. If `from` is 0, a replica is added; if `to` is 0, one is
     * removed. */
    uint64_t region, from, to;
    bool learner;        /* the replica on `to` stays a learner */
    uint64_t created_ms; /* ms of the hybrid logical clock */
    char reason[240];
    char file[128]; /* of the proposal; not saved */
    /* env_now() when the PD leader last created or loaded the directive, began an operator for it, or tried to continue
     * it. */
    uint64_t last_step;
    /* ENDED: done or given up; its row is not deleted yet */
    enum { PD_DIRECTIVE_NEW, PD_DIRECTIVE_SAVED, PD_DIRECTIVE_ENDED } state;
    bool was_allowed; /* by an earlier table of rules, so nobody has forced it. Not saved */
    bool in_write;    /* a write that saves the present `state` is in flight */
};
struct pd_directives {
    struct list items; /* struct pd_directive.node, the oldest first */
    size_t count;
};

void pd_directives_init(struct pd_directives *t);
void pd_directives_free(struct pd_directives *t);
/* Returns the directive of a region; NULL if there is none, or if it has ended. */
struct pd_directive *pd_directives_find(const struct pd_directives *t, uint64_t region);
/* Adds a copy of `directive`, and returns the copy. */
struct pd_directive *pd_directives_add(struct pd_directives *t,
                                       const struct pd_directive *directive);
/* Marks the directive as done or given up. The next write deletes its row. */
void pd_directives_end(struct pd_directive *directive);
void pd_directives_remove(struct pd_directives *t, struct pd_directive *directive);
/* Returns true if the region's replicas have changed as the directive requests. */
bool pd_directives_is_done(const struct pd_directive *directive,
                           const struct pd_region_view *region);
/* Adds to `incoming` and `outgoing` of stores, which are sorted by id, how many replicas the directives move to each,
 * and away from it. */
void pd_directives_count_moves(const struct pd_directives *t, struct pd_store_view *stores,
                               size_t count);

/* Decodes a pd.Directive. */
MUST_USE err_t pd_directives_read(struct bytes in, struct pd_directive *ret, struct err *e);
