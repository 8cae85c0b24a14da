/* The latest proposals, as `flotilla policy decisions` shows them: who made them and why, the verdict of the checks,
 * and the result.
 *
 *   decision 12   policies   12:03:04     move 7 from 1 to 4   "store 1 is draining"   accepted   done after 3.2 s
 *                                         split 9              "over max_bytes"        REFUSED    -
 *
 * Operators and directives name the decision that they come from. decision_record.c saves the decisions.
 *
 * A decision is fruitless if none of its proposals was accepted. A policy may make one in every plan, and these must
 * not push out the others: a repeat only counts in the first of its kind, and at most FRUITLESS_MAX are kept. */
#include "pd_int.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/must.h"
#include "region/region.h"

enum {
    FRUITLESS_MAX = PD_DECISIONS_KEPT / 4,
    REPEAT_MS = 60000, /* after a longer pause, the same refusal is a new decision */
};

/* ---- The list ----------------------------------------------------------------------------- */

const struct pd_decision *pd_decision(const struct pd *pd, unsigned back)
{
    const struct pd_decisions *t = &pd->decisions;
    return back < t->count ? t->items[t->count - 1 - back] : NULL;
}

struct pd_decision *pd_decisions_find(const struct pd *pd, uint64_t id)
{
    for (unsigned i = pd->decisions.count; i-- > 0;)
        if (pd->decisions.items[i]->id == id)
            return pd->decisions.items[i];
    return NULL;
}

void pd_decisions_drop_row(struct pd *pd, uint64_t id)
{
    struct pd_decisions *t = &pd->decisions;
    must_grow(t->dropped, t->dropped_cap, t->dropped_count + 1);
    t->dropped[t->dropped_count++] = id;
}

static void drop(struct pd *pd, unsigned index)
{
    struct pd_decisions *t = &pd->decisions;
    if (t->items[index]->has_row)
        pd_decisions_drop_row(pd, t->items[index]->id);
    free(t->items[index]);
    for (t->count--; index < t->count; index++)
        t->items[index] = t->items[index + 1];
}

void pd_decisions_insert(struct pd *pd, unsigned index, struct pd_decision *d)
{
    struct pd_decisions *t = &pd->decisions;
    for (unsigned i = t->count++; i > index; i--)
        t->items[i] = t->items[i - 1];
    t->items[index] = d;
    if (t->count > PD_DECISIONS_KEPT)
        drop(pd, 0);
}

void pd_decisions_free(struct pd *pd)
{
    for (unsigned i = 0; i < pd->decisions.count; i++)
        free(pd->decisions.items[i]);
    free(pd->decisions.dropped);
}

/* ---- Fruitless decisions ------------------------------------------------------------------ */

static bool is_fruitless(const struct pd_decision *d)
{
    for (unsigned i = 0; i < d->count; i++)
        if (d->proposals[i].rc == ERR_OK)
            return false;
    return true;
}

/* Reasons and verdicts are not compared, because they have numbers that change from plan to plan. */
static bool are_alike(const struct pd_decision *a, const struct pd_decision *b)
{
    bool alike = a->count == b->count && a->rc == b->rc && strcmp(a->by, b->by) == 0 &&
                 strcmp(a->error, b->error) == 0;
    for (unsigned i = 0; alike && i < a->count; i++) {
        const struct pd_proposal_record *p = &a->proposals[i], *q = &b->proposals[i];
        alike = p->kind == q->kind && p->region_id == q->region_id && p->rc == q->rc &&
                p->from_store == q->from_store && p->to_store == q->to_store &&
                memcmp(p->split_key, q->split_key, sizeof p->split_key) == 0;
    }
    return alike;
}

/* Returns the earlier decision that the newest one repeats; NULL: there is none. */
static struct pd_decision *find_repeated(const struct pd *pd)
{
    const struct pd_decisions *t = &pd->decisions;
    const struct pd_decision *newest = t->items[t->count - 1];
    for (unsigned i = is_fruitless(newest) ? t->count - 1 : 0; i-- > 0;)
        if (t->items[i]->last_ms + REPEAT_MS >= newest->at_ms && are_alike(t->items[i], newest))
            return t->items[i];
    return NULL;
}

bool pd_decision_is_repeat(const struct pd *pd, const struct pd_decision *d)
{
    return d == pd_decision(pd, 0) && find_repeated(pd) != NULL;
}

bool pd_decisions_is_redundant(const struct pd *pd, const struct pd_decision *d)
{
    return (d->count == 0 && d->rc == ERR_OK) || pd_decision_is_repeat(pd, d);
}

void pd_decisions_settle(struct pd *pd)
{
    struct pd_decisions *t = &pd->decisions;
    if (t->count > 0 && pd_decisions_is_redundant(pd, t->items[t->count - 1])) {
        struct pd_decision *first = find_repeated(pd);
        if (first != NULL) {
            first->last_ms = t->items[t->count - 1]->at_ms;
            first->repeats++;
            /* the count is saved whenever it has doubled, so that the writes die down */
            first->unsaved = first->unsaved || (first->repeats & (first->repeats - 1)) == 0;
        }
        drop(pd, t->count - 1);
        return;
    }
    for (unsigned i = t->count, fruitless = 0; i-- > 0;)
        if (is_fruitless(t->items[i]) && ++fruitless > FRUITLESS_MAX)
            drop(pd, i);
}

/* ---- Recording ---------------------------------------------------------------------------- */

struct pd_decision *pd_decisions_new(struct pd *pd, uint64_t id, const char *by)
{
    pd_decisions_settle(pd);
    struct pd_decision *d = must_calloc(1, sizeof *d);
    d->id = id;
    d->at_ms = d->last_ms = pd_now_ms(pd);
    d->unsaved = true;
    snprintf(d->by, sizeof d->by, "%s", by);
    pd_decisions_insert(pd, pd->decisions.count, d);
    return d;
}

struct pd_origin pd_decisions_add(struct pd_decision *d, const struct pd_proposal *p)
{
    struct pd_origin origin = { d->id, d->count };
    if (d->count == PD_PROPOSALS_KEPT) {
        d->left_out++;
        return origin;
    }
    struct pd_proposal_record *record = &d->proposals[d->count++];
    *record = (struct pd_proposal_record){ .kind = p->kind,
                                           .region_id = p->region_id,
                                           .from_store = p->from_store,
                                           .to_store = p->to_store };
    size_t len =
        p->split_key.len < sizeof record->split_key ? p->split_key.len : sizeof record->split_key;
    if (len > 0)
        memcpy(record->split_key, p->split_key.data, len);
    record->split_key_len = (uint32_t)len;
    snprintf(record->reason, sizeof record->reason, "%s", p->reason);
    return origin;
}

void pd_decisions_set_verdict(struct pd_decision *d, const struct pd_origin *origin, err_t rc,
                              const char *verdict)
{
    if (origin->slot >= d->count)
        return; /* there was no room for the proposal */
    d->proposals[origin->slot].rc = rc;
    snprintf(d->proposals[origin->slot].verdict, sizeof d->proposals[0].verdict, "%s", verdict);
}

void pd_decisions_set_result(struct pd *pd, const struct pd_origin *origin, const char *what,
                             const char *why)
{
    uint64_t now = pd_now_ms(pd);
    struct pd_decision *d = pd_decisions_find(pd, origin->decision);
    if (d == NULL || origin->slot >= d->count)
        return;
    struct pd_proposal_record *record = &d->proposals[origin->slot];
    double seconds = now > d->at_ms ? (double)(now - d->at_ms) / 1000 : 0;
    record->done = why == NULL;
    snprintf(record->result, sizeof record->result, "%s after %.1f s%s%s", what, seconds,
             why != NULL ? ": " : "", why != NULL ? why : "");
    d->unsaved = true;
    pd_schedule_save(pd);
}

/* ---- From one PD leader to the next ------------------------------------------------------- */

/* Finds the proposal that a directive comes from, and marks it as under way again. False: it is not kept. */
static bool reopen_move(struct pd *pd, struct pd_directive *directive)
{
    for (unsigned i = pd->decisions.count; i-- > 0;) {
        struct pd_decision *d = pd->decisions.items[i];
        for (unsigned slot = 0; slot < d->count; slot++) {
            struct pd_proposal_record *p = &d->proposals[slot];
            if (!p->abandoned || p->kind != PD_MOVE || p->region_id != directive->region ||
                p->from_store != directive->from || p->to_store != directive->to)
                continue;
            p->abandoned = false;
            p->result[0] = '\0';
            directive->origin = (struct pd_origin){ d->id, slot };
            return true;
        }
    }
    return false;
}

void pd_decisions_adopt_directives(struct pd *pd)
{
    list_for_each(node, &pd->directives.items) {
        struct pd_directive *directive = container_of(node, struct pd_directive, node);
        struct pd_proposal p = { .kind = PD_MOVE,
                                 .region_id = directive->region,
                                 .from_store = directive->from,
                                 .to_store = directive->to };
        if (directive->state == PD_DIRECTIVE_ENDED || reopen_move(pd, directive))
            continue;
        struct pd_decision *d =
            pd_decisions_new(pd, pd->system.stamp(pd->system.self), "former PD leader");
        d->at_ms = d->last_ms = directive->created_ms;
        snprintf(p.reason, sizeof p.reason, "%s", directive->reason);
        directive->origin = pd_decisions_add(d, &p);
        pd_decisions_set_verdict(d, &directive->origin, ERR_OK, "accepted");
    }
}

/* Operators end with their PD session. So nobody will learn the results of the accepted proposals that are
 * still under way, so they get the result "not known". The exception is a leader transfer of region 1: the leader of
 * that region is the PD leader, so the transfer is taken to have succeeded. */
void pd_decisions_mark_unknown(struct pd *pd)
{
    for (unsigned i = 0; i < pd->decisions.count; i++) {
        struct pd_decision *d = pd->decisions.items[i];
        for (struct pd_proposal_record *record = d->proposals; record < d->proposals + d->count;
             record++) {
            if (record->rc != ERR_OK || record->result[0] != '\0')
                continue;
            record->abandoned = true;
            bool handed_over =
                record->kind == PD_TRANSFER_LEADER && record->region_id == REGION_SYSTEM;
            snprintf(record->result, sizeof record->result, "%s",
                     handed_over ? "another store leads region 1, and is the PD leader now"
                                 : "not known: another store became the PD leader");
        }
    }
}
