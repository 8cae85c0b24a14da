/* One run of a call on a draft: the same in a batch and over regions. */
#include "call.h"

#include "base/codec.h"
#include "base/must.h"

enum { RETRY_DOUBLINGS = 8 }; /* of the pause after a timer has failed */

err_t procedure_stage_open(struct node_procedures *p, uint32_t ns, struct procedure_stage *ret,
                           struct err *e)
{
    struct node *n = p->node;
    struct node_app app = { 0 };
    bool is_redis = node_txn_is_redis(p->txn, ns);
    uint64_t now;
    if (p->stopped)
        return err_set(e, ERR_UNAVAILABLE, "the node is stopping: try another");
    err_t rc = node_apps_find(p->apps, ns, &app, e);
    if (rc != ERR_OK && !is_redis)
        return rc;
    if (procedure_workers_start(&p->workers, e) != ERR_OK)
        return err_wrap(e, ERR_RESOURCE_EXHAUSTED, "could not start threads for procedures");
    if (!region_hlc_next(n->regions, &now))
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "the store's clock gives no time now: try again soon");
    size_t half_entry = storage_entry_max(n->store) / 2;
    *ret = (struct procedure_stage){
        .env = n->env,
        .files = script_app_files_retain(app.files),
        .is_redis = is_redis,
        .limits = { .now = now,
                    .store = n->node_id,
                    .ahead_ms = txn_ahead_ms(p->txn),
                    .rows_max = n->config.procedures.rows,
                    .read_bytes_max = n->config.procedures.memory_bytes / 2,
                    .write_bytes_max =
                        half_entry < TXN_DRAFT_BYTES_MAX ? half_entry : TXN_DRAFT_BYTES_MAX },
        .seed = env_random_u64(n->env)
    };
    if (rc != ERR_OK)
        ret->no_files = *e;
    return ERR_OK;
}

void procedure_stage_close(struct procedure_stage *stage)
{
    script_app_files_release(stage->files);
    txn_draft_free(stage->draft);
    *stage = (struct procedure_stage){ 0 };
}

bool procedure_is_result(err_t rc)
{
    return !txn_draft_must_leave(rc) || rc == ERR_CONFLICT || rc == ERR_CALL_REFUSED ||
           rc == ERR_CALL_FAILED || rc == ERR_CALL_OVER_BUDGET || rc == ERR_CALL_WAITS;
}

struct bytes procedure_recorded_result(const struct procedure_call *c)
{
    size_t len = c->last.result.len;
    bool fits = len <= TXN_RESULT_MAX && len <= storage_entry_max(c->owner->node->store) / 4;
    return c->id[0] != 0 && fits ? buf_bytes(&c->last.result) : BYTES("");
}

void procedure_set_error(struct procedure_call *c, err_t rc, const char *why)
{
    c->last.rc = rc;
    buf_clear(&c->last.result);
    must_append(&c->last.result, BYTES(why));
}

static uint64_t run_procedure(struct procedure_worker *w, const struct procedure_stage *stage,
                              struct procedure_call *c, struct bytes arguments)
{
    struct script_app *app;
    struct err e;
    /* A timer, and a repeat that may find a recorded result, need a commit. Its checks make their reads consistent. */
    bool is_repeat = c->message != NULL && c->message->is_repeat;
    struct script_app_call call = { .procedure = c->report.procedure,
                                    .arguments = arguments,
                                    .user = c->user,
                                    .draft = stage->draft,
                                    .seed = stage->seed + c->turn.due,
                                    .result = &c->last.result,
                                    .log = &c->last.log,
                                    .is_redis = stage->is_redis,
                                    .region = stage->region,
                                    .no_files = stage->files == NULL ? &stage->no_files : NULL,
                                    .lacks_snapshot =
                                        stage->snapshot == 0 && c->message != NULL && !is_repeat };
    if (procedure_worker_app(w, c->ns, stage->files, &app, &e) == ERR_OK) {
        c->last.rc = script_app_call(app, &call);
    } else {
        err_wrap(&e, ERR_CALL_FAILED, "the app does not load on this node");
        procedure_set_error(c, ERR_CALL_FAILED, e.msg);
    }
    /* The original of a repeat may have run another revision, in which the procedure writes. */
    c->last.is_read_only = call.is_read_only && !is_repeat;
    c->last.wants_snapshot =
        call.is_snapshot && call.lacks_snapshot && c->last.rc == ERR_CALL_ELSEWHERE;
    c->report.is_known = call.is_known;
    if (c->last.rc != ERR_OK)
        txn_draft_undo(stage->draft);
    return call.instructions;
}

/* The timer goes in the commit of its call. If that has failed, the timer is set again instead. */
static uint64_t run_timer(struct procedure_worker *w, const struct procedure_stage *stage,
                          struct procedure_call *c)
{
    struct txn_draft *d = stage->draft;
    struct bytes procedure = BYTES(""), arguments;
    struct txn_timer timer;
    struct err e;
    err_t rc = txn_draft_timer(d, c->home, &timer, &e);
    if (rc == ERR_OK && (timer.id == 0 || timer.due > stage->limits.now))
        rc = err_set(&e, ERR_CANCELLED, "no timer is due");
    if (rc == ERR_OK && !txn_timer_call(&timer, &procedure, &arguments))
        rc = err_set(&e, ERR_CORRUPTION, "the stored timer is damaged");
    if (rc == ERR_OK)
        rc = txn_draft_drop_timer(d, c->home, &e);
    if (rc != ERR_OK) {
        procedure_set_error(c, rc, e.msg);
        return 0;
    }
    if (!bytes_equal(procedure, c->report.procedure)) { /* the draft ends before the call */
        uint8_t *at = must_have(arena_alloc(&c->arena, procedure.len));
        c->report.procedure = bytes_from(at, procedure.len);
        put_bytes(&at, procedure);
    }
    uint64_t instructions = 0;
    if (c->timer.id != timer.id)
        c->timer = (struct procedure_timer){ .id = timer.id };
    if (c->timer.rc == ERR_OK) {
        instructions = run_procedure(w, stage, c, arguments);
    } else {
        procedure_set_error(c, c->timer.rc, c->timer.why);
        txn_draft_undo(d);
    }
    if (c->last.rc == ERR_CALL_WAITS)
        procedure_set_error(c, ERR_CALL_FAILED,
                            "a timer cannot return tx:wait(): let it schedule itself again");
    c->report.failures = 0;
    if (c->last.rc == ERR_CALL_REFUSED) {
        rc = txn_draft_drop_timer(d, c->home, &e);
    } else if (c->last.rc != ERR_OK && procedure_is_result(c->last.rc)) {
        uint32_t doublings = timer.failures < RETRY_DOUBLINGS ? timer.failures : RETRY_DOUBLINGS;
        uint64_t pause_ms = (uint64_t)c->owner->txn->limits->call.retry_ms << doublings;
        c->report.failures = timer.failures + 1;
        c->report.retry_ms = pause_ms;
        rc = txn_draft_schedule(d, c->home, pause_ms, procedure, arguments, c->report.failures, &e);
    }
    if (rc != ERR_OK)
        procedure_set_error(c, rc, e.msg);
    return instructions;
}

uint64_t procedure_run(struct procedure_worker *w, const struct procedure_stage *stage,
                       struct procedure_call *c)
{
    struct procedure_report *report = &c->report;
    uint64_t began = env_now(stage->env);
    buf_clear(&c->last.log);
    txn_draft_begin(stage->draft, &stage->limits);
    uint64_t instructions = c->message != NULL
                                ? run_procedure(w, stage, c, from_pb(c->message->arguments))
                                : run_timer(w, stage, c);
    report->run_ns += env_now(stage->env) - began;
    report->instructions =
        instructions > report->instructions ? instructions : report->instructions;
    report->runs++;
    return instructions;
}
