/* A Redis command that may read old rows: it runs on any replica of its home's region, outside of batches.
 *
 *   a stale read of the home --> a run on a worker --no row has changed meanwhile--> the answer
 *                   ^                |       '--it writes, meets a lock, is large, or leaves the region--> the leader
 *                   '--a few times---'
 *
 * The replica goes on applying entries during the run. Each change leaves a row or a tombstone with the stamp of its
 * entry. So a run that meets no stamp above the one that was applied at its beginning has seen one moment. */
#include "call.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "region/hold.h"
#include "rows.h"

enum { RUNS_MAX = 4 };
#define CATCH_UP_NS (2 * SECOND) /* for a replica that has to ask its leader */

struct stale_call {
    struct procedure_call *call;
    struct region_read read;
    struct buf home_row;
    unsigned runs;

    /* A run. */
    struct procedure_job job;
    struct procedure_stage stage;
    struct procedure_rows rows;
    uint64_t region, serial, version;
};

/* Frees `s`, and returns its call. */
static struct procedure_call *stale_end(struct stale_call *s)
{
    struct procedure_call *c = s->call;
    buf_free(&s->home_row);
    free(s);
    return c;
}

/* The queue takes the call if this store leads, and otherwise names the leader. */
static void leave_to_leader(struct stale_call *s)
{
    procedure_set_error(s->call, ERR_EPOCH_NOT_MATCH, "");
    procedure_enqueue(stale_end(s));
}

/* ---- On the worker ---- */

static err_t load(void *rows, struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    return procedure_rows_load(rows, d, span, e);
}

static err_t refuse_write(void *rows, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                          struct err *e)
{
    (void)rows, (void)d, (void)op, (void)is_loaded;
    return err_set(e, ERR_CALL_ELSEWHERE, "only the leader writes");
}

/* The leader may have renewed the value. */
static err_t refuse_end(void *rows, struct bytes key, uint64_t *version, struct err *e)
{
    (void)rows, (void)key, (void)version;
    return err_set(e, ERR_CALL_ELSEWHERE, "only the leader ends a value");
}

static void run(struct procedure_job *job, struct procedure_states *states)
{
    struct stale_call *s = container_of(job, struct stale_call, job);
    procedure_run(states, &s->stage, s->call);
}

/* ---- On the loop ---- */

static void begin_run(struct stale_call *s);

static void run_ended(struct procedure_job *job)
{
    struct stale_call *s = container_of(job, struct stale_call, job);
    struct procedure_call *c = s->call;
    struct region_info now;
    uint32_t writes;
    txn_draft_ops(s->stage.draft, &writes);
    bool is_torn = s->rows.newest > s->rows.applied;
    /* A replica that was removed or replaced may have lacked rows. */
    bool has_result = c->last.kind == PROCEDURE_RESULT && c->last.rc != ERR_CALL_WAITS &&
                      writes == 0 &&
                      region_info(c->owner->node->regions, s->region, &now) == ERR_OK &&
                      now.serial == s->serial && now.version == s->version;
    if (has_result && !is_torn && s->rows.count > 1) /* the read of the home has been counted */
        region_hold_count(c->owner->node->regions, c->ns, c->home, s->read.context.zone,
                          s->rows.count - 1, s->rows.bytes, /* commands */ 0);
    procedure_stage_close(&s->stage);
    procedure_rows_close(&s->rows);
    if (has_result && is_torn && s->runs < RUNS_MAX)
        begin_run(s);
    else if (has_result && !is_torn && procedure_hold_memory(c, 0, &(struct err){ 0 }) == ERR_OK)
        procedure_answer(stale_end(s), /* hlc */ 0);
    else
        leave_to_leader(s);
}

static void begin_run(struct stale_call *s)
{
    struct procedure_call *c = s->call;
    struct node_procedures *p = c->owner;
    struct region_info region;
    if (!procedure_region_at(p->node, c->ns, c->home, &region) ||
        procedure_stage_open(p, c->ns, /* needs_time */ true, /* needs_app */ true, &s->stage,
                             &(struct err){ 0 }) != ERR_OK) {
        leave_to_leader(s);
        return;
    }
    s->runs++;
    s->region = region.id;
    s->serial = region.serial;
    s->version = region.version;
    procedure_rows_init(&s->rows, p->txn, c->ns);
    s->rows.range = procedure_range_of(&region, c->ns, &s->rows.memory);
    s->rows.applied = region.applied_hlc;
    s->stage.region = &s->rows.range;
    s->stage.draft =
        txn_draft_new((struct txn_source){ load, refuse_write, refuse_end, .self = &s->rows });
    s->job = (struct procedure_job){ .run = run, .done = run_ended };
    procedure_work(&p->workers, c->ns, &s->job);
}

static void caught_up(struct region_read *q)
{
    struct stale_call *s = container_of(q, struct stale_call, read);
    if (q->rc == ERR_OK || q->rc == ERR_NOT_FOUND)
        begin_run(s);
    else
        leave_to_leader(s);
}

void procedure_run_stale(struct procedure_call *c)
{
    struct node *n = c->owner->node;
    struct stale_call *s = must_malloc(sizeof *s);
    const PbContext *context = c->message->context;
    uint64_t deadline = env_now(n->env) + CATCH_UP_NS;
    *s = (struct stale_call){ .call = c,
                              .read = { .context = { .stale_ms = context->stale_ms,
                                                     .at = context->at,
                                                     .zone = procedure_origin(c).zone },
                                        .cas = true,
                                        .ns = c->ns,
                                        .key = c->home,
                                        .value = &s->home_row,
                                        .deadline = deadline < c->deadline ? deadline : c->deadline,
                                        .done = caught_up } };
    region_get(n->regions, &s->read);
}
