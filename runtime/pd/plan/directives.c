#include "pd/directives.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/must.h"
#include "codec.h"
#include "pd/check_proposal.h"
#include "pd_int.h"

void pd_directives_init(struct pd_directives *t)
{
    list_init(&t->items);
    t->count = 0;
}

void pd_directives_remove(struct pd_directives *t, struct pd_directive *directive)
{
    list_remove(&directive->node);
    t->count--;
    free(directive);
}

void pd_directives_end(struct pd_directive *directive)
{
    directive->state = PD_DIRECTIVE_ENDED;
    directive->in_write = false;
}

void pd_directives_free(struct pd_directives *t)
{
    while (t->count > 0)
        pd_directives_remove(t, container_of(t->items.next, struct pd_directive, node));
}

struct pd_directive *pd_directives_find(const struct pd_directives *t, uint64_t region)
{
    list_for_each(node, &t->items) {
        struct pd_directive *m = container_of(node, struct pd_directive, node);
        if (m->region == region && m->state != PD_DIRECTIVE_ENDED)
            return m;
    }
    return NULL;
}

struct pd_directive *pd_directives_add(struct pd_directives *t,
                                       const struct pd_directive *directive)
{
    struct pd_directive *copy = must_malloc(sizeof *copy);
    *copy = *directive;
    list_init(&copy->node);
    list_push_back(&t->items, &copy->node);
    t->count++;
    return copy;
}

bool pd_directives_is_done(const struct pd_directive *directive, const struct pd_region_view *r)
{
    const struct pd_peer_view *target =
        directive->to != 0 ? pd_check_find_peer(r, directive->to) : NULL;
    bool arrived = directive->to == 0 ||
                   (target != NULL &&
                    (!target->learner || (directive->learner && pd_check_is_caught_up(target))));
    return arrived && (directive->from == 0 || pd_check_find_peer(r, directive->from) == NULL);
}

static_assert(offsetof(struct pd_store_view, id) == 0, "stores are compared like their ids");

void pd_directives_count_moves(const struct pd_directives *t, struct pd_store_view *stores,
                               size_t count)
{
    list_for_each(node, &t->items) {
        const struct pd_directive *m = container_of(node, struct pd_directive, node);
        struct pd_store_view *s;
        if (m->state == PD_DIRECTIVE_ENDED || count == 0)
            continue;
        if ((s = bsearch(&m->to, stores, count, sizeof *s, array_compare_u64)) != NULL)
            s->incoming++;
        if ((s = bsearch(&m->from, stores, count, sizeof *s, array_compare_u64)) != NULL)
            s->outgoing++;
    }
}

/* ---- The record ----------------------------------------------------------------------------- */

static void put_row(struct pd_rows *rows, const struct pd_directive *d)
{
    const PbDirective *m =
        PB(Directive, .region_id = d->region, .from_store = d->from, .to_store = d->to,
           .made_ms = d->created_ms, .reason = PB_TEXT(d->reason), .learner = d->learner);
    pd_codec_put_row(rows, PD_ROW_DIRECTIVE, d->region, &m->base);
}

err_t pd_directives_read(struct bytes in, struct pd_directive *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    const PbDirective *m = PB_DECODE(Directive, in, &arena, NULL);
    bool good = m != NULL && m->region_id != 0 && m->from_store != m->to_store;
    if (good) {
        *ret = (struct pd_directive){ .region = m->region_id,
                                      .from = m->from_store,
                                      .to = m->to_store,
                                      .created_ms = m->made_ms,
                                      .learner = m->learner,
                                      .state = PD_DIRECTIVE_SAVED };
        pd_codec_cut_text(m->reason, ret->reason, sizeof ret->reason);
    }
    arena_free(&arena);
    return good ? ERR_OK : err_set(e, ERR_CORRUPTION, "the directive is malformed");
}

static void begin_directives(struct pd *pd)
{
    pd_directives_init(&pd->directives);
}

static err_t load_directive(struct pd *pd, uint64_t id, struct bytes value, struct err *e)
{
    struct pd_directive row;
    err_t rc = pd_directives_read(value, &row, e);
    if (rc != ERR_OK || row.region != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the directive of region %llu",
                        (unsigned long long)id);
    row.last_step = env_now(pd->env);
    (void)pd_directives_add(&pd->directives, &row);
    return ERR_OK;
}

/* If a region is unknown, it was merged, and the former PD leader did not remove the row of its directive. */
static void end_those_of_merged_regions(struct pd *pd)
{
    list_for_each(node, &pd->directives.items) {
        struct pd_directive *directive = container_of(node, struct pd_directive, node);
        if (pd_regions_find(&pd->regions, directive->region) == NULL)
            pd_directives_end(directive);
    }
}

static bool are_directives_unsaved(const struct pd *pd)
{
    list_for_each(node, &pd->directives.items)
        if (container_of(node, struct pd_directive, node)->state != PD_DIRECTIVE_SAVED)
            return true;
    return false;
}

/* Adds the rows of new directives, and removes those of directives that have ended. */
static void save_directives(struct pd *pd, struct pd_rows *rows)
{
    list_for_each(node, &pd->directives.items) {
        struct pd_directive *directive = container_of(node, struct pd_directive, node);
        directive->in_write = true;
        if (directive->state == PD_DIRECTIVE_ENDED)
            pd_rows_remove(rows, PD_ROW_DIRECTIVE, directive->region);
        else if (directive->state == PD_DIRECTIVE_NEW)
            put_row(rows, directive);
    }
}

/* Called after a successful write: the new directives that it has saved may begin, and ended ones are removed. */
static void directives_saved(struct pd *pd)
{
    bool some_saved = false;
    list_for_each_safe(node, &pd->directives.items) {
        struct pd_directive *directive = container_of(node, struct pd_directive, node);
        if (directive->state == PD_DIRECTIVE_ENDED && directive->in_write) {
            pd_directives_remove(&pd->directives, directive);
        } else if (directive->state == PD_DIRECTIVE_NEW && directive->in_write) {
            directive->state = PD_DIRECTIVE_SAVED;
            some_saved = true;
        }
    }
    if (some_saved)
        pd_schedule_plan(pd);
}

static void end_directives(struct pd *pd)
{
    pd_directives_free(&pd->directives);
}

const struct pd_record pd_directives_record = {
    .row = PD_ROW_DIRECTIVE,
    .begin = begin_directives,
    .load = load_directive,
    .loaded = end_those_of_merged_regions,
    .is_unsaved = are_directives_unsaved,
    .save = save_directives,
    .saved = directives_saved,
    .end = end_directives,
};
