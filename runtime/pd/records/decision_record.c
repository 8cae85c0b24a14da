/* Saves each decision as a row, so that the next PD leader has it.
 *
 *   new, or with a new result --> unsaved --the next write, as the rate limit allows, the newest first--> row
 *   dropped from the list ------> its row is removed together with the next rows that are written
 *
 * Nothing is decided from these rows. The rate is limited because region 1 keeps every
 * version of a row in memory for hours. */
#include "pd_int.h"

#include "base/duration.h"
#include "base/must.h"
#include "codec.h"
#include "region/region.h"

enum { BYTES_PER_S = 1 << 10, BURST_BYTES = 256 << 10, WRITE_BYTES = 32 << 10 };
#define BYTE_NS (SECOND / BYTES_PER_S)

/* ---- Rows --------------------------------------------------------------------------------- */

static void put_row(struct pd_rows *rows, const struct pd_decision *d)
{
    struct arena arena = { 0 };
    PbDecisionRow *m =
        PB(DecisionRow, .at_ms = d->at_ms, .by = PB_TEXT(d->by), .code = (uint32_t)d->rc,
           .error = PB_TEXT(d->error), .notes = PB_TEXT(d->notes), .instructions = d->instructions,
           .elapsed_ns = d->elapsed_ns, .left_out = d->left_out, .repeats = d->repeats,
           .last_ms = d->last_ms);
    for (const struct pd_proposal_record *p = d->proposals; p < d->proposals + d->count; p++)
        PB_ADD(&arena, m, proposals,
               PB_NEW(&arena, DecidedProposal, .kind = p->kind, .region_id = p->region_id,
                      .from_store = p->from_store, .to_store = p->to_store,
                      .split_key = to_pb(bytes_from(p->split_key, p->split_key_len)),
                      .reason = PB_TEXT(p->reason), .code = (uint32_t)p->rc,
                      .verdict = PB_TEXT(p->verdict),
                      .result = PB_TEXT(p->abandoned ? "" : p->result), .done = p->done));
    pd_codec_put_row(rows, PD_ROW_DECISION, d->id, &m->base);
    arena_free(&arena);
}

static bool read_proposal(const PbDecidedProposal *m, struct pd_proposal_record *ret)
{
    if (m->kind < PD_SPLIT || m->kind > PD_CANCEL || m->split_key.len > sizeof ret->split_key)
        return false;
    *ret = (struct pd_proposal_record){ .kind = (enum pd_kind)m->kind,
                                        .region_id = m->region_id,
                                        .from_store = m->from_store,
                                        .to_store = m->to_store,
                                        .split_key_len = (uint32_t)m->split_key.len,
                                        .rc = (err_t)m->code,
                                        .done = m->done };
    if (m->split_key.len > 0)
        memcpy(ret->split_key, m->split_key.data, m->split_key.len);
    pd_codec_cut_text(m->reason, ret->reason, sizeof ret->reason);
    pd_codec_cut_text(m->verdict, ret->verdict, sizeof ret->verdict);
    pd_codec_cut_text(m->result, ret->result, sizeof ret->result);
    return true;
}

bool pd_decision_read(struct bytes row, struct pd_decision *ret)
{
    struct arena arena = PD_ARENA;
    const PbDecisionRow *m = PB_DECODE(DecisionRow, row, &arena, NULL);
    bool good = m != NULL && m->n_proposals <= PD_PROPOSALS_KEPT;
    if (good) {
        *ret = (struct pd_decision){ .at_ms = m->at_ms,
                                     .repeats = m->repeats,
                                     .last_ms = m->last_ms,
                                     .rc = (err_t)m->code,
                                     .instructions = m->instructions,
                                     .elapsed_ns = m->elapsed_ns,
                                     .count = (unsigned)m->n_proposals,
                                     .left_out = m->left_out };
        pd_codec_cut_text(m->by, ret->by, sizeof ret->by);
        pd_codec_cut_text(m->error, ret->error, sizeof ret->error);
        pd_codec_cut_text(m->notes, ret->notes, sizeof ret->notes);
    }
    for (size_t i = 0; good && i < m->n_proposals; i++)
        good = read_proposal(m->proposals[i], &ret->proposals[i]);
    arena_free(&arena);
    return good;
}

/* ---- Loading ------------------------------------------------------------------------------ */

/* The decisions of this store's earlier sessions stay: commands may wait for them, and some may have no row. */
static void begin_decisions(struct pd *pd)
{
    struct pd_decisions *t = &pd->decisions;
    pd_decisions_settle(pd);
    t->dropped_count = 0;
    for (unsigned i = 0; i < t->count; i++) {
        t->items[i]->has_row = false;
        t->items[i]->unsaved = true;
    }
}

/* Replaces a decision of an earlier session by its row, but keeps the results that the row lacks. */
static void merge(struct pd_decision *known, struct pd_decision *row)
{
    for (unsigned i = 0; i < row->count; i++) {
        const struct pd_proposal_record *p = &known->proposals[i];
        if (row->proposals[i].result[0] == '\0' && p->result[0] != '\0' && !p->abandoned) {
            row->proposals[i] = *p;
            row->unsaved = true;
        }
    }
    *known = *row;
}

/* Never fails: a cluster must not lose its PD leader over a row that only informs. */
static err_t load_decision(struct pd *pd, uint64_t id, struct bytes value, struct err *e)
{
    struct pd_decision row, *known = pd_decisions_find(pd, id);
    unsigned index = pd->decisions.count;
    (void)e;
    if (!pd_decision_read(value, &row)) {
        logger_warn(pd->log, "a saved decision is malformed: it is dropped",
                    logger_u64("decision", id));
        pd_decisions_drop_row(pd, id);
        return ERR_OK;
    }
    row.id = id;
    row.has_row = true;
    if (known != NULL) {
        merge(known, &row);
        return ERR_OK;
    }
    while (index > 0 && pd->decisions.items[index - 1]->id > id)
        index--;
    pd_decisions_insert(pd, index, memcpy(must_malloc(sizeof row), &row, sizeof row));
    return ERR_OK;
}

/* ---- Saving ------------------------------------------------------------------------------- */

/* Returns the decision to save next; NULL: there is none, or it must wait. */
static struct pd_decision *next_to_save(const struct pd *pd)
{
    const struct pd_decisions *t = &pd->decisions;
    if (t->paid_at > env_now(pd->env) + BURST_BYTES * BYTE_NS)
        return NULL;
    for (unsigned i = t->count; i-- > 0;)
        if (t->items[i]->unsaved && !pd_decisions_is_redundant(pd, t->items[i]))
            return t->items[i];
    return NULL;
}

static bool are_decisions_unsaved(const struct pd *pd)
{
    return next_to_save(pd) != NULL;
}

static void save_decisions(struct pd *pd, struct pd_rows *rows)
{
    struct pd_decisions *t = &pd->decisions;
    struct pd_decision *d;
    uint64_t now = env_now(pd->env);
    size_t before = rows->bytes;
    while (t->dropped_count > 0)
        pd_rows_remove(rows, PD_ROW_DECISION, t->dropped[--t->dropped_count]);
    while (rows->bytes - before < WRITE_BYTES && (d = next_to_save(pd)) != NULL) {
        put_row(rows, d);
        d->has_row = true;
        d->unsaved = false;
    }
    t->paid_at = (t->paid_at > now ? t->paid_at : now) + (rows->bytes - before) * BYTE_NS;
}

/* ---- Handing over the PD leadership -------------------------------------------------------- */

bool pd_decisions_delay(const struct pd *pd, const struct pd_running_operator *running)
{
    if (running->op.region != REGION_SYSTEM || running->kind != PD_TRANSFER_LEADER)
        return false;
    const struct pd_decision *d = pd_decisions_find(pd, running->origin.decision);
    return d != NULL && d->unsaved && are_decisions_unsaved(pd) &&
           env_now(pd->env) - running->started < SECOND;
}

static void end_delay(struct pd *pd)
{
    const struct pd_running_operator *running = pd_operators_find(&pd->operators, REGION_SYSTEM);
    if (running != NULL && running->kind == PD_TRANSFER_LEADER && pd->config.wake != NULL)
        pd->config.wake(pd->config.user,
                        pd_regions_find(&pd->regions, REGION_SYSTEM)->view.leader_store);
}

const struct pd_record pd_decision_record = {
    .row = PD_ROW_DECISION,
    .begin = begin_decisions,
    .load = load_decision,
    .loaded = pd_decisions_mark_unknown,
    .is_unsaved = are_decisions_unsaved,
    .save = save_decisions,
    .saved = end_delay,
};
