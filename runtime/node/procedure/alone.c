/* A call that does not fit into a batch: it has keys elsewhere, or is large. It makes tries until one commits.
 *
 *   IN_LINE --> PREPARING --> NEEDS_RUNNER --> RUNNING --a result--> COMMITTING: an attempt checks and records it
 *   for a       claims, and   then it takes     ^  |  '--tx:wait()--> PROBING --> WAITING
 *   turn        known keys    its time        FETCHING
 *
 * A try runs the call once, on its own draft. An error counts only after the checks too: its cause may be rows that
 * were never true together. A procedure that is declared `snapshot` needs no home, no checks and no commit.
 *
 * Without a lease on the revision (apps.h), a result is CONFIRMING first: the regions that it has touched are asked.
 * So is its home after an FCALL of a library, because this store may have lost the lead without noticing.
 *
 * A snapshot goes by a copy of the tables' states that was fetched before it began, so it has all builds that the copy
 * knows of. Its result is CONFIRMING too: a later revision may have removed an index.
 *
 * Time must not go back among the calls inside one region. So if such a call asks for its time, it is *ordered*: it has
 * the turn, and the batches of its region meanwhile hold back other calls that ask. */
#include "call.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "claims.h"
#include "env/marks.h"
#include "overload.h"
#include "pd/version.h"
#include "polls.h"
#include "region_apps.h"
#include "storage/apps.h"
#include "txn/commit.h"
#include "txn/send.h"

enum {
    SMALL_MEMORY_BYTES = 12 << 20, /* less than in a batch, because many may have paused */
    SMALL_READ_BYTES = 4 << 20,
    ITEM_PAUSES = 32,
    UNSOUND_MAX = 2,   /* tries whose replicas have changed; then it guesses no more */
    OUTLASTED_MAX = 3, /* tries that were longer than the retention; one may have met a stall */
};

enum state {
    BETWEEN_TRIES,
    IN_LINE,
    PREPARING,
    NEEDS_RUNNER,
    RUNNING,
    FETCHING,
    CONFIRMING,
    COMMITTING,
    PROBING,
    WAITING
};

struct procedure_alone {
    struct procedure_call *call;
    enum state state;
    struct list link; /* while it is WAITING */
    uint32_t conflicts, unsound, outlasted;
    bool is_guess;     /* its habit has sent it here, and it has not left its region yet */
    bool was_for_room; /* it has left its batch for the room that an item needs */
    bool is_large, is_ordered, wants_snapshot;
    bool doubts_copy;       /* a region has not confirmed the revision of its snapshot */
    bool has_met_full_disk; /* of any store, so its further tries must shrink the data */
    struct procedure_ticket ticket;
    struct env_timer line_end;
    struct procedure_claims claims;
    struct procedure_polls polls;

    /* A try. */
    struct procedure_view view;
    struct procedure_stage stage; /* without a draft of its own */
    struct arena memory;
    struct txn_span home_range;
    struct procedure_epoch {
        uint64_t region, term, version; /* of its home, which this store leads; else 0 */
    } epoch;
    bool has_stayed; /* in that region */
    bool may_have_stand_in;
    struct buf stand_in; /* as in struct txn_call */
    struct procedure_job job;
    uint64_t run_began; /* env_now() */
    struct region_apps_question revisions;
    struct txn_call commit;
    struct net_request origin;
};

static void begin_try(struct procedure_alone *a);

static void enter(struct procedure_alone *a, enum state next)
{
    static const unsigned allowed_next[] = {
        [BETWEEN_TRIES] = 1u << IN_LINE | 1u << PREPARING,
        [IN_LINE] = 1u << PREPARING | 1u << COMMITTING,
        [PREPARING] = 1u << NEEDS_RUNNER,
        [NEEDS_RUNNER] = 1u << RUNNING,
        [RUNNING] =
            1u << FETCHING | 1u << CONFIRMING | 1u << COMMITTING | 1u << PROBING | 1u << WAITING,
        [CONFIRMING] = 1u << CONFIRMING | 1u << COMMITTING,
        [FETCHING] = 1u << RUNNING,
        [PROBING] = 1u << WAITING,
        [WAITING] = 1u << COMMITTING,
    };
    assert((allowed_next[a->state] & 1u << next) != 0);
    if (next == FETCHING || a->state == FETCHING)
        procedure_runner_pauses(&a->call->owner->runners, next == FETCHING);
    a->state = next;
}

static struct env *env_of(const struct procedure_alone *a)
{
    return a->call->owner->node->env;
}

/* ---- The end of a try ---- */

static void drop_rows(struct procedure_alone *a)
{
    struct txn_draft_attempt *ops = &a->commit.ops;
    procedure_return_runner(&a->call->owner->runners, &a->ticket);
    free(ops->ended.ops);
    free(ops->written.ops);
    free(ops->ranges);
    *ops = (struct txn_draft_attempt){ 0 };
    buf_free(&a->stand_in);
    a->stage.draft = NULL;
    procedure_stage_close(&a->stage);
    procedure_view_close(&a->view);
    region_apps_free(&a->revisions);
    arena_reset(&a->memory);
    a->epoch = (struct procedure_epoch){ 0 };
    a->has_stayed = false;
}

/* Frees `a`, and returns its call. */
static struct procedure_call *alone_end(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    assert(a->state != WAITING && !list_linked(&a->link));
    procedure_polls_leave(&a->polls, a->state == COMMITTING && c->last.rc != ERR_CALL_WAITS &&
                                         a->commit.ops.written.count == 0);
    drop_rows(a);
    procedure_claims_free(&a->claims);
    procedure_return_turn(&c->owner->runners, &a->ticket);
    env_timer_stop(env_of(a), &a->line_end);
    env_timer_stop(env_of(a), &c->wait.timer);
    c->alone = NULL;
    free(a);
    return c;
}

/* An error of another region must not look as if the client had asked the wrong store. */
static void fail(struct procedure_alone *a, err_t rc, const char *why)
{
    struct err e;
    bool is_passing = net_code_has(rc, NET_NEEDS_ROUTE) || rc == ERR_DEADLINE_EXCEEDED;
    err_set(&e, is_passing ? ERR_SERVER_IS_BUSY : rc, "%s",
            why[0] != '\0' ? why : "a region of the call does not answer: nothing was done");
    procedure_refuse(alone_end(a), e.code, e.msg, (struct region_hint){ 0 });
}

/* Sets the view's failure if the call cannot go on. Returns true if that is set. */
static bool has_failed(struct procedure_alone *a)
{
    const struct procedure_call *c = a->call;
    struct err *e = &a->view.failure;
    if (c->owner->stopped)
        err_set(e, ERR_UNAVAILABLE, "the node is stopping: try another");
    else if (c->is_cancelled)
        err_set(e, ERR_CANCELLED, "nothing was done");
    else if (c->deadline <= env_now(env_of(a)))
        err_set(e, ERR_DEADLINE_EXCEEDED,
                "the deadline passed before the call could commit: nothing was done");
    return e->code != ERR_OK;
}

/* False: the call has ended. */
static bool goes_on(struct procedure_alone *a)
{
    if (!has_failed(a))
        return true;
    fail(a, a->view.failure.code, a->view.failure.msg);
    return false;
}

static void end_try(struct procedure_alone *a)
{
    if (a->view.draft != NULL)
        procedure_note_keys(a->call, a->view.draft);
    drop_rows(a);
    a->call->is_unstored = false;
    a->state = BETWEEN_TRIES;
}

static void try_again(struct procedure_alone *a)
{
    a->call->is_in_line = false;
    env_mark(env_of(a), ENV_MARK_CALL_REPEATED);
    end_try(a);
    begin_try(a);
}

/* ---- Committing ---- */

/* A snapshot may have no home. Any region will do then. */
static void ask_home(struct procedure_alone *a, bool of_libraries,
                     void (*done)(struct region_apps_question *q))
{
    const struct procedure_call *c = a->call;
    struct region_apps_question *q = &a->revisions;
    struct bytes key =
        c->home.len > 0 ? c->home : node_routes_near_key(c->owner->node->routes, c->ns);
    region_apps_free(q);
    *q = (struct region_apps_question){ .txn = c->owner->txn,
                                        .ns = c->ns,
                                        .wants_app = a->state == PREPARING,
                                        .of_libraries = of_libraries,
                                        .origin = &a->origin,
                                        .done = done };
    region_apps_add(q, &(struct txn_span){ key, .is_key = true });
    region_apps_ask(q);
}

/* A large call cannot afford many tries. */
static void claim_rows(struct procedure_alone *a)
{
    const struct txn_limits *limits = a->call->owner->txn->limits;
    bool whole = a->is_large || a->conflicts >= 2 * limits->call.conflicts;
    if (whole || a->conflicts >= limits->call.conflicts)
        procedure_claim_draft(&a->claims, a->view.draft, &a->commit.ops.written, whole);
}

/* A try that outlasts the retention fails its checks, because tombstones may be gone. Its read stamps may
 * have used up a tenth of that time before it began. */
static bool has_outlasted_retention(const struct procedure_alone *a)
{
    const struct procedure_call *c = a->call;
    return a->view.draft != NULL &&
           txn_stamp_is_old(c->owner->txn, a->stage.limits.now, 9 * c->retention_s);
}

static void committed(struct txn_call *commit, const struct txn_result *recorded, err_t rc,
                      const char *why)
{
    struct procedure_alone *a = container_of(commit, struct procedure_alone, commit);
    assert(a->state == COMMITTING);
    if (commit->ops.written.count > 0)
        net_effect_raise(&a->call->request.effect, net_effect_of(rc));
    if (recorded != NULL && recorded->is_repeat) {
        procedure_answer_repeat(alone_end(a), rc, recorded->value, recorded->hlc);
    } else if (recorded != NULL) {
        if (a->call->is_unstored && !a->call->last.is_read_only)
            procedure_keep_unstored(a->call);
        a->call->wait.is_ahead &= a->commit.ops.written.count == 0; /* writes wake the waiters */
        procedure_answer(alone_end(a), recorded->hlc);
    } else if (rc == ERR_CONFLICT && has_outlasted_retention(a) &&
               ++a->outlasted == OUTLASTED_MAX) {
        fail(
            a, ERR_RESOURCE_EXHAUSTED,
            "the call takes longer than the retention of its namespace: nothing was done; let it read less, or use a namespace with a longer --retention");
    } else if (rc == ERR_CONFLICT) {
        a->conflicts++;
        procedure_trace_conflict(a->call);
        if (a->view.draft != NULL)
            claim_rows(a);
        try_again(a);
    } else if (rc == ERR_DISK_FULL && !commit->shrinks) {
        a->has_met_full_disk = true;
        try_again(a);
    } else {
        fail(a, rc, why);
    }
}

static struct procedure_epoch epoch_of(const struct procedure_call *c, struct region_info *region)
{
    bool leads = c->home.len > 0 && procedure_region_at(c->owner->node, c->ns, c->home, region) &&
                 region->leads;
    return leads ? (struct procedure_epoch){ region->id, region->term, region->version }
                 : (struct procedure_epoch){ 0 };
}

/* The batches of another leader, or of the other half of a split, have not held anything back. A split may also
 * have parted the home from its stand-in. */
static bool may_commit(struct txn_call *commit)
{
    struct procedure_alone *a = container_of(commit, struct procedure_alone, commit);
    struct procedure_epoch now = epoch_of(a->call, &(struct region_info){ 0 });
    bool needs_epoch =
        (a->is_ordered && a->has_stayed) || (a->stand_in.len > 0 && commit->ops.written.count > 0);
    return !needs_epoch || memcmp(&now, &a->epoch, sizeof now) == 0;
}

static void home_checked(struct region_apps_question *q)
{
    struct procedure_alone *a = container_of(q, struct procedure_alone, revisions);
    txn_call_checked(&a->commit, q->count == 0 && q->newest == a->stage.app.since);
}

/* Indexes change only when all regions have a later revision. If the home lacks that now, a build meets the locks. */
static void check_home(struct txn_call *commit)
{
    struct procedure_alone *a = container_of(commit, struct procedure_alone, commit);
    ask_home(a, /* of_libraries */ false, home_checked);
}

bool procedure_is_ordering(const struct node_procedures *p, uint64_t region, uint32_t ns)
{
    struct procedure_ticket *large = p->runners.large.last;
    const struct procedure_alone *a =
        large != NULL ? container_of(large, struct procedure_alone, ticket) : NULL;
    return a != NULL && a->is_ordered && a->epoch.region == region && a->call->ns == ns;
}

/* On the worker, because it takes long for many rows. */
static void prepare_commit(struct procedure_alone *a)
{
    struct txn_draft_attempt *ops = &a->commit.ops;
    PbTxnRequest *m = a->commit.message = PB_NEW(&a->memory, TxnRequest);
    const struct procedure_call *c = a->call;
    uint64_t number = a->stage.limits.now + c->id[0] + c->id[1];
    if (a->may_have_stand_in && !a->has_stayed &&
        !txn_make_stand_in(c->home, a->home_range.start, number, &a->stand_in))
        buf_free(&a->stand_in);
    txn_draft_prepare(a->view.draft, a->stand_in.len > 0 ? buf_bytes(&a->stand_in) : c->home, ops);
    m->checks = must_have(arena_alloc(&a->memory, ops->range_count * sizeof(void *)));
    for (const struct txn_span *read = ops->ranges; read < ops->ranges + ops->range_count; read++) {
        PbTxnCheck *check = m->checks[m->n_checks++] = PB_NEW(&a->memory, TxnCheck);
        check->kind = TXN_CHECK_RANGE;
        check->key = to_pb(read->start);
        check->end_key = to_pb(read->end);
        check->read_stamp = read->stamp;
        check->version = TXN_STAMP_OF_READ;
    }
}

/* The calls that wait at the keys of a large item probably want the next one. If they may run, they get in line. */
static uint32_t patience_of(const struct procedure_alone *a)
{
    bool has_few_rows = a->commit.ops.written.count <= a->call->owner->txn->limits->part.ops;
    return a->claims.count > 0 ? UINT32_MAX : a->is_large && has_few_rows ? ITEM_PAUSES : 0;
}

static void commit(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    PbTxnRequest *m = a->commit.message;
    bool may_take_parts = c->id[0] != 0 && c->last.rc == ERR_OK &&
                          a->commit.ops.written.count > 0 && !c->last.is_read_only;
    struct bytes result = may_take_parts
                              ? buf_bytes(&c->last.result)
                              : procedure_recorded_result(&a->stage, c, /* writes */ false);
    err_t outcome = c->is_in_line ? PROCEDURE_IN_LINE : c->last.rc;
    assert(a->state == COMMITTING);
    m->namespace_id = c->ns;
    m->context =
        c->id[0] != 0 && !c->last.is_read_only ? c->message->context : PB_NEW(&a->memory, Context);
    const struct procedure_answered *latest = &c->owner->answered[c->id[0] % PROCEDURE_ANSWERED];
    if (latest->client == m->context->client_id && latest->answered > m->context->answered)
        m->context->answered = latest->answered < c->id[1] ? latest->answered : c->id[1];
    a->commit = (struct txn_call){
        .ops = a->commit.ops,
        .draft = a->view.draft,
        .message = m,
        .home = c->home,
        .stand_in = buf_bytes(&a->stand_in),
        .origin = &a->origin,
        .since = c->since,
        .now = a->stage.limits.now,
        .shrinks = a->stage.limits.is_disk_full,
        .is_ordered = a->is_ordered,
        .patience = patience_of(a),
        .outcome = c->message != NULL ? outcome : ERR_OK, /* a timer that fails writes too */
        .result = c->is_unstored ? BYTES("") : result,
        .check = c->last.trusts_home && a->view.draft != NULL ? check_home : NULL,
        .may_commit = may_commit,
        .ended = committed
    };
    txn_commit_call(c->owner->txn, &a->commit, c->retention_s);
}

/* Ends a call between two tries like a wait, so its caller may bring it back. That needs no checks. */
static void send_back(struct procedure_alone *a, const char *why)
{
    struct procedure_call *c = a->call;
    procedure_set_error(c, ERR_CALL_WAITS, why);
    a->commit.message = PB_NEW(&a->memory, TxnRequest);
    enter(a, COMMITTING);
    if (c->message == NULL)
        fail(a, ERR_CANCELLED, "");
    else if (c->id[0] == 0 || c->home.len == 0)
        procedure_answer(alone_end(a), /* hlc */ 0);
    else
        commit(a);
}

/* ---- Waiting ---- */

static void wake(struct procedure_alone *a)
{
    assert(a->state == WAITING);
    procedure_polls_stop(&a->polls);
    list_remove(&a->link);
    bool is_behind = procedure_polls_is_behind(&a->polls);
    if (is_behind)
        procedure_polls_leave(&a->polls, /* wakes_all */ false);
    if (is_behind && !has_failed(a))
        send_back(a, "the procedure waits, and has done nothing");
    else
        try_again(a);
}

static void changed(struct env_timer *timer)
{
    wake(container_of(timer, struct procedure_alone, polls.changed));
}

static void wait_ended(struct env_timer *timer)
{
    struct procedure_alone *a = container_of(timer, struct procedure_call, wait.timer)->alone;
    if (a != NULL && a->state == WAITING)
        wake(a);
}

static void wait_for_change(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    if (!procedure_begin_wait(c, wait_ended)) {
        procedure_answer(alone_end(a), /* hlc */ 0);
        return;
    }
    enter(a, WAITING);
    a->conflicts = 0;
    procedure_claims_free(&a->claims);
    procedure_return_turn(&c->owner->runners, &a->ticket);
    list_push_back(&c->owner->waiting_alone, &a->link);
    procedure_polls_start(&a->polls, c, a->view.draft);
    procedure_note_keys(c, a->view.draft);
    drop_rows(a);
}

static void probed(struct procedure_call *c, err_t rc, const struct txn_result *r)
{
    if (rc != ERR_OK || c->owner->stopped)
        fail(c->alone, ERR_SERVER_IS_BUSY, "");
    else if (r->is_repeat)
        procedure_answer_repeat(alone_end(c->alone), r->rc, buf_bytes(&c->last.result), r->hlc);
    else
        wait_for_change(c->alone);
}

/* As in a batch, a repeat must not wait for what its original has taken. */
static void probe(struct procedure_alone *a)
{
    enter(a, PROBING);
    procedure_probe(a->call, &a->origin, probed);
}

void procedure_alone_stop(struct node_procedures *p)
{
    procedure_runners_stop(&p->runners);
    while (!list_empty(&p->waiting_alone))
        wake(container_of(p->waiting_alone.next, struct procedure_alone, link));
}

/* ---- Running ---- */

/* In the runner's fiber. */
static void run(void *alone)
{
    struct procedure_alone *a = alone;
    struct procedure_call *c = a->call;
    if (!a->wants_snapshot)
        procedure_stage_compare(&a->stage);
    procedure_run(&a->ticket.runner->states, &a->stage, c);
    a->has_stayed = txn_draft_is_within(a->view.draft, &a->home_range);
    if (c->last.kind == PROCEDURE_RESULT && c->home.len > 0 && a->view.snapshot == 0)
        prepare_commit(a);
}

static void resume(struct procedure_job *job, struct procedure_states *of_worker)
{
    struct procedure_runner *runner = container_of(job, struct procedure_alone, job)->ticket.runner;
    (void)of_worker;
    procedure_states_resume(&runner->states);
    fiber_run(runner->fiber);
}

/* Returns true if the run has shown that the call needs another kind of try, and notes which. */
static bool needs_other_try(struct procedure_alone *a)
{
    const struct procedure_outcome *last = &a->call->last;
    bool had_snapshot = a->wants_snapshot, was_ordered = a->is_ordered;
    bool is_sound = procedure_view_is_sound(&a->view);
    a->unsound += !is_sound;
    a->wants_snapshot = last->kind == PROCEDURE_SNAPSHOT || (had_snapshot && last->is_snapshot);
    a->is_ordered = last->has_read_time && !a->wants_snapshot && a->epoch.region != 0 &&
                    (was_ordered || a->has_stayed);
    a->is_large = a->is_large || a->is_ordered || last->kind == PROCEDURE_LARGE;
    return !is_sound || a->wants_snapshot != had_snapshot || (a->is_ordered && !was_ordered) ||
           last->kind == PROCEDURE_LARGE;
}

static void deliver(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    uint64_t snapshot = a->view.snapshot;
    procedure_view_count(&a->view);
    /* An Idempotency-Key keeps the result of a call that only reads, too. */
    c->is_unstored = c->id[0] != 0 && a->view.draft != NULL &&
                     !procedure_may_store_result(c, a->view.draft, &a->commit.ops.written);
    if (a->stage.lacks_time) {
        fail(a, ERR_SERVER_IS_BUSY, PROCEDURE_NO_TIME);
    } else if (c->home.len == 0 || c->last.kind != PROCEDURE_RESULT || snapshot != 0) {
        procedure_answer(alone_end(a), /* hlc */ snapshot);
    } else {
        enter(a, COMMITTING);
        commit(a);
    }
}

static void home_answered(struct region_apps_question *q)
{
    struct procedure_alone *a = container_of(q, struct procedure_alone, revisions);
    if (!goes_on(a))
        return;
    if (q->count > 0 || q->newest > a->call->last.libraries_version)
        fail(a, ERR_SERVER_IS_BUSY, "the libraries may have changed: nothing was done, try again");
    else
        deliver(a);
}

static void copy_confirmed(struct region_apps_question *q)
{
    struct procedure_alone *a = container_of(q, struct procedure_alone, revisions);
    a->doubts_copy = q->count > 0 || q->newest != a->stage.app.since;
    if (goes_on(a))
        (a->doubts_copy ? try_again : deliver)(a);
}

static void confirm_libraries(struct procedure_alone *a)
{
    const struct procedure_call *c = a->call;
    bool has_used_copy = a->view.snapshot != 0 && c->last.trusts_home;
    if (c->last.kind != PROCEDURE_RESULT || (c->last.libraries_version == 0 && !has_used_copy)) {
        deliver(a);
        return;
    }
    enter(a, CONFIRMING);
    if (has_used_copy)
        ask_home(a, /* of_libraries */ false, copy_confirmed);
    else
        ask_home(a, /* of_libraries */ true, home_answered);
}

static void regions_answered(struct region_apps_question *q)
{
    struct procedure_alone *a = container_of(q, struct procedure_alone, revisions);
    const struct node_app *app = &a->stage.app;
    if (!goes_on(a))
        return;
    if (q->newest > app->since) {
        node_apps_learn(a->call->owner->apps, q->ns, buf_bytes(&q->newest_at));
        fail(a, ERR_SERVER_IS_BUSY, NODE_APP_IS_OLD);
    } else if (q->count > 0) {
        fail(a, ERR_SERVER_IS_BUSY, "");
    } else if (q->some_have_none && !node_app_is_accepted(app, /* since */ 0)) {
        fail(a, ERR_SERVER_IS_BUSY, NODE_APP_IS_OLD);
    } else {
        confirm_libraries(a);
    }
}

static void confirm_revision(struct procedure_alone *a)
{
    const struct procedure_call *c = a->call;
    const struct txn_op_list *written = &a->commit.ops.written;
    struct region_apps_question *q = &a->revisions;
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(a->view.draft, &count);
    enter(a, CONFIRMING);
    region_apps_free(q);
    *q = (struct region_apps_question){
        .txn = c->owner->txn, .ns = c->ns, .origin = &a->origin, .done = regions_answered
    };
    for (uint32_t i = 0; i < count && (c->home.len > 0 || a->view.snapshot != 0); i++)
        region_apps_add(q, &reads[i]);
    for (uint32_t i = 0; i < written->count; i++)
        region_apps_add(q, &(struct txn_span){ written->ops[i].key, .is_key = true });
    if (q->count == 0)
        region_apps_add(q, &(struct txn_span){ node_routes_near_key(c->owner->node->routes, c->ns),
                                               .is_key = true });
    region_apps_ask(q);
}

static void conclude(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    enum procedure_outcome_kind kind = c->last.kind;
    struct bytes first = txn_draft_first_key(a->view.draft);
    uint64_t snapshot = a->view.snapshot;
    bool has_wrong_home =
        kind == PROCEDURE_ALONE ||
        (a->is_guess && !c->home_is_final && first.data != NULL && !procedure_is_home(c, first));
    assert(kind != PROCEDURE_ALONE || c->home.len == 0 || a->is_guess);
    a->is_guess = a->is_guess && a->has_stayed && kind != PROCEDURE_SNAPSHOT;
    c->report.is_over_regions =
        c->home.len > 0 && !has_wrong_home && !a->is_guess && (!a->has_stayed || snapshot != 0);
    size_t draft_bytes = a->is_large ? 0 : txn_draft_bytes(a->view.draft);
    if (kind == PROCEDURE_NO_TIMER) {
        fail(a, ERR_CANCELLED, "nothing was done");
    } else if (has_wrong_home && c->last.is_read_only && c->home.len > 0 &&
               txn_span_has(&a->home_range, first)) {
        c->home_is_final = true; /* it locks nothing, so any key of the region will do */
        try_again(a);
    } else if (has_wrong_home) {
        procedure_set_wrong_home(c, first);
        procedure_send_home(alone_end(a));
    } else if (a->is_guess) {
        procedure_enqueue(alone_end(a));
    } else if (needs_other_try(a)) {
        try_again(a);
    } else if (c->last.rc == ERR_CALL_WAITS && env_now(env_of(a)) < c->wait.until) {
        bool may_be_repeat = c->id[0] != 0 && c->home.len > 0 && !c->last.is_read_only;
        c->wait.is_ahead = false;
        /* Another call has taken the large item, so this call fits into a batch again. */
        if (a->has_stayed && a->was_for_room)
            procedure_enqueue(alone_end(a));
        else
            (may_be_repeat && !c->wait.is_probed ? probe : wait_for_change)(a);
    } else if (procedure_hold_memory(c, draft_bytes, &a->view.failure) != ERR_OK) {
        fail(a, a->view.failure.code, a->view.failure.msg);
    } else if (kind == PROCEDURE_RESULT && a->stage.app.needs_regions && c->last.has_used_app) {
        confirm_revision(a);
    } else {
        confirm_libraries(a);
    }
}

static void work(struct procedure_alone *a);

static void paused_or_ended(struct procedure_job *job)
{
    struct procedure_alone *a = container_of(job, struct procedure_alone, job);
    assert(a->state == RUNNING);
    if (!fiber_has_function(a->ticket.runner->fiber)) {
        procedure_return_runner(&a->call->owner->runners, &a->ticket);
        if (a->is_large && a->view.failure.code == ERR_OK) /* an outage says nothing of its pace */
            procedure_note_large_run(a->call, a->run_began);
        if (goes_on(a))
            conclude(a);
        return;
    }
    procedure_stage_count(&a->stage);
    enter(a, FETCHING);
    has_failed(a) ? work(a) : procedure_view_serve(&a->view);
}

/* After a failure the run goes on too, and ends at once. It then needs no worker, which a node that stops lacks. */
static void work(struct procedure_alone *a)
{
    struct node_procedures *p = a->call->owner;
    enter(a, RUNNING);
    a->job = (struct procedure_job){ resume, paused_or_ended, .is_long = a->is_large };
    if (has_failed(a) && p->stopped) {
        resume(&a->job, NULL);
        paused_or_ended(&a->job);
    } else {
        procedure_work(&p->workers, a->call->ns, &a->job);
    }
}

/* It also replaces a newer copy, which may know of a build that has ended after the snapshot. */
static err_t read_fetched_copy(struct script_app_libraries *source, uint64_t known,
                               uint64_t *version, struct buf *ret, struct err *e)
{
    struct procedure_alone *a =
        container_of(source, struct procedure_alone, stage.libraries.source);
    struct storage_app copy = { 0 };
    (void)e;
    if (storage_app_decode(buf_bytes(&a->revisions.app), &copy) && copy.since != known)
        must_append(ret, copy.files);
    *version = copy.since;
    return ERR_OK;
}

/* The call takes its time only now, after all that it has waited for. */
static void begin_run(struct procedure_ticket *ticket)
{
    struct procedure_alone *a = container_of(ticket, struct procedure_alone, ticket);
    struct procedure_call *c = a->call;
    struct procedure_stage *stage = &a->stage;
    struct region_info region;
    /* A store that has started in a cut may never get its clock confirmed, but must pass calls on. */
    bool needs_time = c->home.len > 0 || a->wants_snapshot;
    bool needs_app = script_app_needs_files(c->report.procedure);
    if (ticket->runner == NULL)
        err_set(&a->view.failure, ERR_SERVER_IS_BUSY, "there is no memory for the call's stack");
    if (!goes_on(a) || (procedure_stage_open(c->owner, c->ns, needs_time, needs_app, stage,
                                             &a->view.failure) != ERR_OK &&
                        !goes_on(a)))
        return;
    a->view.failure.code = ERR_OK; /* a namespace of Redis needs no app */
    a->epoch = epoch_of(c, &region);
    if (a->epoch.region == 0 && c->home.len > 0 && !a->wants_snapshot) {
        procedure_enqueue(alone_end(a));
        return;
    }
    a->home_range =
        a->epoch.region != 0 ? procedure_range_of(&region, c->ns, &a->memory) : PROCEDURE_NO_KEYS;
    a->may_have_stand_in = a->epoch.region != 0 &&
                           node_pd_client_version(c->owner->node->pd_client) >= PD_VERSION_PLACED;
    stage->region = &a->home_range;
    stage->revision.seeks_home = a->view.is_closed;
    stage->libraries.region = a->epoch.region;
    if (a->wants_snapshot) {
        stage->libraries.source.read = read_fetched_copy;
        stage->revision.is_of_region = !a->doubts_copy;
    }
    stage->draft = a->view.draft;
    stage->has_snapshot = a->wants_snapshot;
    stage->limits.is_disk_full |= a->has_met_full_disk;
    stage->room.memory_bytes = SMALL_MEMORY_BYTES;
    stage->limits.room.read_bytes = SMALL_READ_BYTES;
    if (a->is_large) {
        stage->limits.room = (struct txn_size){ 0 };
        stage->limits.kept_bytes = c->owner->txn->limits->call.kept_bytes;
        stage->is_large = true;
    }
    procedure_view_begin(&a->view, ticket->runner->fiber);
    a->run_began = env_now(env_of(a));
    fiber_assign(ticket->runner->fiber, run, a);
    work(a);
}

/* ---- The beginning of a try ---- */

/* A call that has got as far as a turn or a commit goes on. */
static void runner_granted(struct procedure_ticket *ticket)
{
    struct procedure_alone *a = container_of(ticket, struct procedure_alone, ticket);
    struct procedure_call *c = a->call;
    if (a->conflicts == 0 && ticket->turns == NULL &&
        procedure_is_late_in(c, &c->owner->runners.for_runner))
        procedure_refuse_late(alone_end(a));
    else
        begin_run(ticket);
}

static void rows_ready(struct procedure_view *view)
{
    struct procedure_alone *a = container_of(view, struct procedure_alone, view);
    if (a->state == FETCHING) {
        work(a);
        return;
    }
    enter(a, NEEDS_RUNNER);
    a->ticket.granted = runner_granted;
    if (goes_on(a) && procedure_take_runner(&a->call->owner->runners, &a->ticket))
        begin_run(&a->ticket);
}

static void open_view(void *alone, uint64_t snapshot, const struct err *e)
{
    struct procedure_alone *a = alone;
    struct procedure_call *c = a->call;
    struct bytes keys = buf_bytes(&c->keys), key;
    if (a->wants_snapshot && snapshot == 0) {
        fail(a, e->code, e->msg);
        return;
    }
    a->view = (struct procedure_view){ .txn = c->owner->txn,
                                       .ns = c->ns,
                                       .origin = &a->origin,
                                       .snapshot = snapshot,
                                       .may_guess = a->unsound < UNSOUND_MAX,
                                       .is_closed = c->home.len == 0 && snapshot == 0,
                                       .ready = rows_ready };
    if (a->is_guess && !c->home_is_final)
        a->view.guessed_home = c->home;
    procedure_view_open(&a->view);
    if (snapshot == 0)
        procedure_claims_reserve(&a->claims, &a->view);
    while (a->claims.count == 0 && txn_take_key(&keys, &key))
        procedure_view_prefetch(&a->view, key);
    procedure_view_wait(&a->view);
}

static void take_snapshot(struct region_apps_question *q)
{
    struct procedure_alone *a = container_of(q, struct procedure_alone, revisions);
    if (goes_on(a))
        node_txn_snapshot(a->call->owner->txn, a->call->ns, /* hlc */ 0, &a->origin, open_view, a);
}

static bool has_tables(const struct procedure_call *c)
{
    struct node_app app = { 0 };
    return !node_txn_is_redis(c->owner->txn, c->ns) &&
           node_apps_find(c->owner->apps, c->ns, &app, &(struct err){ 0 }) == ERR_OK &&
           script_app_files_have_tables(app.files);
}

static void prepare(struct procedure_ticket *ticket)
{
    struct procedure_alone *a = container_of(ticket, struct procedure_alone, ticket);
    const struct procedure_call *c = a->call;
    env_timer_stop(env_of(a), &a->line_end);
    if (!goes_on(a))
        return;
    enter(a, PREPARING);
    if (a->wants_snapshot && has_tables(c))
        ask_home(a, /* of_libraries */ true, take_snapshot);
    else if (a->wants_snapshot)
        take_snapshot(&a->revisions);
    else
        open_view(a, /* snapshot */ 0, NULL);
}

static void turn_granted(struct procedure_ticket *ticket)
{
    struct procedure_alone *a = container_of(ticket, struct procedure_alone, ticket);
    struct procedure_call *c = a->call;
    if (a->is_large &&
        (procedure_would_end_late(c) ||
         (a->conflicts == 0 && procedure_is_late_in(c, &c->owner->runners.large.line))))
        procedure_refuse_late(alone_end(a));
    else
        prepare(ticket);
}

/* A call must keep enough of its time to run. */
static void line_ended(struct env_timer *timer)
{
    struct procedure_alone *a = container_of(timer, struct procedure_alone, line_end);
    struct procedure_call *c = a->call;
    procedure_return_turn(&c->owner->runners, &a->ticket);
    c->last.is_read_only = false;
    c->is_in_line = true;
    send_back(a, a->is_large
                     ? "the call waits behind other large calls, and has done nothing"
                     : "the call waits behind others that use busy keys, and has done nothing");
}

/* A call in line has no reservations, because one with a turn might wait for them. */
static void begin_try(struct procedure_alone *a)
{
    struct procedure_call *c = a->call;
    a->ticket.granted = turn_granted;
    if (!goes_on(a))
        return;
    if (a->is_large && c->request.net != NULL) /* only one at a time needs memory for a response */
        net_call_park(c->request.net);
    struct procedure_runners *all = &c->owner->runners;
    struct procedure_turns *turns = a->is_large           ? &all->large
                                    : a->claims.count > 0 ? &all->reserving
                                                          : NULL;
    if (turns == NULL || procedure_take_turn(all, turns, &a->ticket)) {
        prepare(&a->ticket);
        return;
    }
    enter(a, IN_LINE);
    if (a->is_large && procedure_is_late_for(c, &turns->line)) {
        procedure_refuse_late(alone_end(a));
        return;
    }
    procedure_claims_release(&a->claims);
    env_timer_start(env_of(a), &a->line_end, procedure_time_in_line(c, a->is_large));
}

void procedure_run_alone(struct procedure_call *c, bool is_guess)
{
    struct procedure_alone *a = c->alone = must_malloc(sizeof *a);
    struct node_procedures *p = c->owner;
    assert(c->queue == NULL);
    *a = (struct procedure_alone){
        .call = c,
        .origin = procedure_origin(c),
        .is_guess = is_guess,
        .was_for_room =
            c->wait.is_ahead || (c->last.kind == PROCEDURE_LARGE && c->last.rc == ERR_OK),
        .is_large = c->last.kind == PROCEDURE_LARGE,
        .is_ordered = c->last.kind == PROCEDURE_LARGE && c->last.has_read_time,
        .wants_snapshot = c->last.kind == PROCEDURE_SNAPSHOT,
        .ticket = { .item = { .place.due = c->turn.due, .ns = c->ns }, .call = c },
        .line_end.fire = line_ended,
        .claims = { .txn = p->txn, .ns = c->ns, .since = c->since },
        .polls = { p, .changed.fire = changed, .place.due = c->turn.due }
    };
    list_init(&a->link);
    arena_init(&a->memory, SIZE_MAX, NULL, 0);
    /* A call that comes back reserves after one conflict, because its new number must not become too old too. It does
     * not do so at once: most are waiters, whose reservations would keep out the write that they wait for. */
    if (c->message != NULL && c->message->place != 0)
        a->conflicts = p->txn->limits->call.conflicts - 1;
    begin_try(a);
}
