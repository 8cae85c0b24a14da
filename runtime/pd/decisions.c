/* The latest proposals, as `flotilla policy decisions` shows them: who made them and why, the verdict of the checks,
 * and the result.
 *
 *   decision 12   policies   12:03:04     move 7 from 1 to 4   "store 1 is draining"   accepted   done after 3.2 s
 *                                         split 9              "over max_bytes"        REFUSED    -
 *
 * Operators and directives name the decision that they come from. Decisions are not persisted: a new PD leader adds one
 * for each directive that it finds. */
#include "pd_int.h"

#include <stdio.h>

#include "base/hlc.h"
#include "region/region.h"

const struct pd_decision *pd_decision(const struct pd *pd, unsigned back)
{
    if (back >= pd->decision_count || back >= PD_DECISIONS_KEPT)
        return NULL;
    return &pd->decisions[(pd->decision_count - 1 - back) % PD_DECISIONS_KEPT];
}

/* Returns true if the newest decision adds no information, so that the next one may overwrite it. This is so if it is a
 * successful plan without proposals, or if it has no proposals and repeats the error of the decision before it. Of a
 * series of equal failures, the first and the last are thus kept. */
static bool newest_is_redundant(const struct pd *pd)
{
    const struct pd_decision *newest = pd_decision(pd, 0), *before = pd_decision(pd, 1);
    if (newest == NULL || newest->count > 0)
        return false;
    return newest->rc == ERR_OK ||
           (before != NULL && before->count == 0 && before->rc == newest->rc &&
            strcmp(before->error, newest->error) == 0);
}

struct pd_decision *pd_decisions_new(struct pd *pd, uint64_t id, const char *by)
{
    static const struct pd_decision nothing = { 0 };
    pd->decision_count += !newest_is_redundant(pd); /* else the newest one is overwritten */
    struct pd_decision *d = &pd->decisions[(pd->decision_count - 1) % PD_DECISIONS_KEPT];
    *d = nothing;
    d->id = id;
    d->at_ms = pd_now_ms(pd);
    snprintf(d->by, sizeof d->by, "%s", by);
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
    for (unsigned i = 0; i < PD_DECISIONS_KEPT; i++) {
        struct pd_decision *d = &pd->decisions[i];
        if (d->id != origin->decision || origin->slot >= d->count)
            continue;
        struct pd_proposal_record *record = &d->proposals[origin->slot];
        double seconds = now > d->at_ms ? (double)(now - d->at_ms) / 1000 : 0;
        record->done = why == NULL;
        snprintf(record->result, sizeof record->result, "%s after %.1f s%s%s", what, seconds,
                 why != NULL ? ": " : "", why != NULL ? why : "");
    }
}

void pd_decisions_adopt_directives(struct pd *pd)
{
    list_for_each(node, &pd->directives.items) {
        struct pd_directive *directive = container_of(node, struct pd_directive, node);
        struct pd_proposal p = { .kind = PD_MOVE,
                                 .region_id = directive->region,
                                 .from_store = directive->from,
                                 .to_store = directive->to };
        if (directive->state == PD_DIRECTIVE_ENDED)
            continue;
        struct pd_decision *d =
            pd_decisions_new(pd, pd->system.stamp(pd->system.self), "former PD leader");
        d->at_ms = directive->created_ms;
        snprintf(p.reason, sizeof p.reason, "%s", directive->reason);
        directive->origin = pd_decisions_add(d, &p);
        pd_decisions_set_verdict(d, &directive->origin, ERR_OK, "accepted");
    }
}

/* Called when this store stops being the PD leader. It will not learn the results of the accepted proposals that are
 * still under way, so they get the result "not known". The exception is a leader transfer of region 1: the leader of
 * that region is the PD leader, so the transfer is taken to have succeeded. */
void pd_decisions_mark_unknown(struct pd *pd)
{
    for (unsigned i = 0; i < PD_DECISIONS_KEPT; i++) {
        struct pd_decision *d = &pd->decisions[i];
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
