/* The calls of one namespace in one region. One batch gathers and runs, while the one before may be committed.
 *
 *   IDLE --> HOLDING --granted--> RUNNING --> AHEAD --the batch before has ended--> commands: `sent`, and IDLE
 *     '---a batch is `sent`---------^  ^--------'  more calls                   '-> none: CONFIRMING, as for a read
 *
 * A batch that runs ahead has the draft of the one before, and is proposed only when that has taken effect. No call is
 * answered before the end of its batch, because it may have read what earlier calls have written. If a batch comes to
 * nothing, so does all that its calls and later ones have seen: they run again, and so do all waiters. */
#include "batch.h"

#include <assert.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "region/hold.h"
#include "storage/apps.h"
#include "storage/state.h"
#include "txn/queues.h"
#include "txn/reserve.h"
#include "txn/stuck.h"

#define HOLD_NS (5 * SECOND)
#define TICK_NS                                                                                    \
    (100 * MS) /* after which waiters notice splits, new leaders, new revisions and a stop */

enum { DRAFT_BYTES_MAX = 512 << 10 }; /* a larger one is not passed on to the next batch */

struct commit {
    struct procedure_queue *queue;
    struct region_hold hold;
    struct procedure_entry entry;
};

struct procedure_queue {
    struct node_procedures *owner;
    struct list link;
    uint64_t id[2];                                           /* region, namespace */
    enum { IDLE, HOLDING, RUNNING, AHEAD, CONFIRMING } state; /* of `next` */
    uint32_t calls;
    struct list
        arrivals; /* get their turn when the next batch begins: new calls, and waiters whose time is over */
    struct heap turns;
    struct procedure_waiters waiters;
    struct queue_basis { /* of what the waiters have read */
        uint64_t term, version, revision;
    } basis;
    bool has_missed; /* the waiters may have slept through a change */

    struct procedure_batch batch;
    struct commit commits[2], *next, *sent; /* the last is NULL if no batch is being committed */
    bool is_held;                           /* by `next` */
    uint64_t committed;                     /* the stamp of the last entry that has taken effect */
    bool may_run_ahead;
    bool runs_without_app; /* it has had a call that needs none */
    bool has_failed;       /* a batch has come to nothing, and the turns do not show it yet */
    struct list again;     /* its calls */
    bool runs_again;       /* they have their turns; new calls could ruin the next batch too */
    struct env_timer turn_end;
    struct procedure_job job;
    struct region_barrier barrier;
};

static void advance(struct procedure_queue *q);

static bool is_idle(const struct procedure_queue *q)
{
    return q->state == IDLE && q->sent == NULL;
}

static struct procedure_queue *find(struct node_procedures *p, uint64_t region, uint32_t ns)
{
    uint64_t id[2] = { region, ns };
    return p->queues.count > 0 ? map_get(&p->queues, bytes_from(id, sizeof id)) : NULL;
}

/* ---- Calls that leave ---- */

static struct procedure_call *take_out(struct procedure_call *c)
{
    struct procedure_queue *q = c->queue;
    assert(q != NULL && q->calls > 0 && c->alone == NULL);
    heap_remove(&q->turns, &c->turn);
    procedure_waiters_remove(&q->waiters, c);
    list_remove(&c->arrival);
    list_remove(&c->link);
    env_timer_stop(q->owner->node->env, &c->wait.timer);
    c->command = 0;
    c->queue = NULL;
    q->calls--;
    return c;
}

static struct procedure_call *first_of(const struct list *calls)
{
    return list_empty(calls) ? NULL : container_of(calls->next, struct procedure_call, link);
}

static void give_turn(struct procedure_call *c)
{
    c->wait.condition = 0;
    if (!heap_linked(&c->turn))
        must(heap_push(&c->queue->turns, &c->turn));
}

static void admit_arrivals(struct procedure_queue *q)
{
    while (!list_empty(&q->arrivals)) {
        struct procedure_call *c =
            container_of(list_pop_front(&q->arrivals), struct procedure_call, arrival);
        if (c->is_cancelled)
            procedure_refuse(take_out(c), ERR_CANCELLED, "nothing was done",
                             (struct region_hint){ 0 });
        else
            give_turn(c);
    }
}

/* Those that a refusal brings back to this queue are not among them. */
static void refuse_all(struct procedure_queue *q, const struct err *e, struct region_hint hint)
{
    struct list calls;
    list_init(&calls);
    admit_arrivals(q);
    procedure_waiters_wake_all(&q->waiters);
    for (struct heap_node *top; (top = heap_top(&q->turns)) != NULL;)
        list_push_back(&calls, &take_out(container_of(top, struct procedure_call, turn))->link);
    for (struct procedure_call *c; (c = first_of(&calls)) != NULL;) {
        list_remove(&c->link);
        procedure_refuse(c, e->code, e->msg, hint);
    }
}

static bool is_held_back(const struct procedure_call *c)
{
    struct node_txn *t = c->owner->txn;
    struct region_info region;
    if (c->last.rc != ERR_WRITE_FENCED)
        return procedure_region_at(t->node, c->ns, c->home, &region) &&
               procedure_is_ordering(c->owner, region.id, c->ns);
    txn_release_expired(t);
    return txn_key_is_reserved(&t->reservations, c->ns, buf_bytes(&c->last.locked_key), c->since);
}

static void wait_for_lock(struct procedure_call *c);

/* Runs in vain would hold the region, and so delay the call that they wait for. */
static void unlocked(struct txn_pause *pause)
{
    struct procedure_call *c = container_of(pause, struct procedure_call, pause);
    if (c->last.kind == PROCEDURE_LOCKED)
        txn_waiter_keep(c->owner->txn, pause, c->ns, buf_bytes(&c->last.locked_key));
    if (c->last.kind == PROCEDURE_RESERVED && !c->is_cancelled && is_held_back(c))
        wait_for_lock(c);
    else
        procedure_enqueue(c);
}

/* A call that waits for a reservation takes no place at the key: that would keep its holder from locking it. */
static void wait_for_lock(struct procedure_call *c)
{
    struct node_txn *t = c->owner->txn;
    bool is_locked = c->last.kind == PROCEDURE_LOCKED;
    struct err e;
    c->pause.resume = unlocked;
    c->pause.awaits_release = true;
    if (txn_pause(t, &c->pause, c->deadline, &e) == ERR_OK) {
        if (is_locked)
            txn_waiter_add(&c->pause, c->ns, buf_bytes(&c->last.locked_key));
        return;
    }
    if (e.code == ERR_SERVER_IS_BUSY && is_locked)
        txn_explain_lock(t, c->ns, buf_bytes(&c->last.locked_key), &e);
    procedure_refuse(c, e.code, e.msg, (struct region_hint){ 0 });
}

static void send_on(struct procedure_call *c)
{
    txn_waiter_remove(c->owner->txn, &c->pause);
    switch (c->last.kind) {
    case PROCEDURE_LOCKED:
    case PROCEDURE_RESERVED:
        wait_for_lock(c);
        break;
    case PROCEDURE_WRONG_HOME:
        procedure_send_home(c);
        break;
    case PROCEDURE_ALONE:
    case PROCEDURE_LARGE:
    case PROCEDURE_SNAPSHOT:
        procedure_run_alone(c, /* is_guess */ false);
        break;
    case PROCEDURE_AGAIN:
        procedure_enqueue(c);
        break;
    case PROCEDURE_NO_TIMER:
        procedure_call_free(c);
        break;
    case PROCEDURE_LATE:
        procedure_refuse_late(c);
        break;
    case PROCEDURE_OLD_APP:
        node_apps_learn(c->owner->apps, c->ns, c->home);
        procedure_refuse(c, ERR_SERVER_IS_BUSY, NODE_APP_IS_OLD, (struct region_hint){ 0 });
        break;
    case PROCEDURE_FAILURE:
        procedure_answer(c, /* hlc */ 0);
        break;
    case PROCEDURE_RESULT:
        assert(!"a result is answered at the end of its batch");
    }
}

/* ---- The end of a batch ---- */

static void wait_ended(struct env_timer *timer)
{
    struct procedure_call *c = container_of(timer, struct procedure_call, wait.timer);
    if (c->queue == NULL) /* it is cancelled, while it waits for a lock */
        return;
    if (!list_linked(&c->arrival))
        list_push_back(&c->queue->arrivals, &c->arrival);
    advance(c->queue);
}

static void end_batch(struct procedure_queue *q)
{
    assert(q->state != IDLE && q->state != AHEAD && q->sent == NULL && !q->is_held);
    assert(list_empty(&q->next->entry.ran) && list_empty(&q->batch.left));
    procedure_entry_clear(&q->next->entry);
    q->state = IDLE;
    advance(q);
}

/* During this and the next function a worker may have the turns and the waiters. None of `ran` is among them. */
static void succeed(struct list *ran, uint64_t hlc)
{
    for (struct procedure_call *c; (c = first_of(ran)) != NULL;) {
        list_remove(&c->link);
        if (c->wait.places == NULL)
            region_hold_count(c->owner->node->regions, c->ns, c->home, procedure_origin(c).zone,
                              c->last.reads, c->last.reads > 0 ? c->last.read_bytes : 0,
                              c->command != 0 && c->last.writes > 1 ? c->last.writes
                                                                    : c->command != 0);
        if (c->command != 0 && c->wait.places == NULL)
            net_effect_raise(&c->request.effect, net_effect_of(c->last.rc));
        c->wait.is_probed = c->wait.is_probed || c->command != 0;
        c->command = 0;
        if (c->wait.places == NULL)
            procedure_answer(take_out(c), hlc);
        else if (!procedure_begin_wait(c, wait_ended))
            procedure_answer(take_out(c), /* hlc */ 0);
    }
}

/* `w`: what has become of the commands. */
static void come_to_nothing(struct procedure_queue *q, struct list *ran,
                            const struct region_write *w)
{
    bool is_applied = w->rc == ERR_OK, runs_again = is_applied || w->rc == ERR_EPOCH_NOT_MATCH;
    q->has_failed = true;
    for (struct procedure_call *c; (c = first_of(ran)) != NULL;) {
        const struct storage_result *r =
            is_applied && c->command != 0 ? region_write_result(w, c->command - 1) : NULL;
        /* A stop of writes has overtaken the batch: the next run refuses only the calls that write. */
        bool is_innocent =
            w->rc == ERR_FAILED_PRECONDITION ||
            (w->rc == ERR_UNDETERMINED && (c->command == 0 || c->wait.places != NULL));
        if (!is_applied && c->command != 0 && c->wait.places == NULL)
            net_effect_raise(&c->request.effect, net_effect_of(w->rc));
        if (r != NULL && r->is_repeat && !r->no_room) {
            procedure_answer_repeat(take_out(c), r->rc, buf_bytes(&r->value), w->hlc);
        } else if (r != NULL && r->rc == ERR_SERVER_IS_BUSY) {
            procedure_refuse(take_out(c), r->rc, TXN_NO_ROOM_FOR_REPLY, (struct region_hint){ 0 });
        } else if (runs_again || is_innocent) {
            assert(c->request.effect == NET_EFFECT_NONE);
            list_remove(&c->link);
            list_push_back(&q->again, &c->link);
            c->command = 0;
        } else {
            procedure_refuse(take_out(c), w->rc, w->error.msg, w->hint);
        }
    }
}

static void recover(struct procedure_queue *q)
{
    procedure_waiters_wake_all(&q->waiters);
    for (struct procedure_call *c; (c = first_of(&q->again)) != NULL;) {
        list_remove(&c->link);
        give_turn(c);
        q->runs_again = true;
    }
    q->has_failed = false;
}

static void run_again(struct procedure_queue *q)
{
    come_to_nothing(q, &q->next->entry.ran, &(struct region_write){ .rc = ERR_EPOCH_NOT_MATCH });
    end_batch(q);
}

static void sent_ended(struct procedure_queue *q, const struct region_write *w)
{
    struct procedure_entry *entry = &q->sent->entry;
    bool has_effect = w->rc == ERR_OK;
    assert(q->state == IDLE || q->state == RUNNING || q->state == AHEAD);
    for (uint32_t i = 0; has_effect && i < w->count; i++) {
        const struct storage_result *r = region_write_result(w, i);
        has_effect = !r->is_repeat && r->rc != ERR_KEY_LOCKED && r->rc != ERR_SERVER_IS_BUSY;
    }
    if (has_effect) {
        q->committed = w->hlc;
        succeed(&entry->ran, w->hlc);
    } else {
        come_to_nothing(q, &entry->ran, w);
    }
    procedure_entry_clear(entry);
    q->sent = NULL;
    advance(q);
}

static void hold_ended(struct region_write *w)
{
    struct commit *commit = container_of(w, struct commit, hold.write);
    struct procedure_queue *q = commit->queue;
    if (commit == q->sent) {
        sent_ended(q, w);
        return;
    }
    q->is_held = q->may_run_ahead = false;
    if (q->state != HOLDING) {
        advance(q);
        return;
    }
    if (w->rc != ERR_EPOCH_NOT_MATCH)
        refuse_all(q, &w->error, w->hint);
    run_again(q);
}

static void confirmed(struct region_barrier *b)
{
    struct procedure_queue *q = container_of(b, struct procedure_queue, barrier);
    struct region_write refused = { .rc = b->rc != ERR_OK ? b->rc : ERR_EPOCH_NOT_MATCH,
                                    .hint = b->hint,
                                    .error = b->error };
    uint64_t now = q->batch.stage.limits.now; /* may be from before the entry that it has read */
    assert(q->state == CONFIRMING && q->next->entry.count == 0);
    if (b->rc == ERR_OK && b->term == q->basis.term)
        succeed(&q->next->entry.ran, now > q->committed ? now : q->committed);
    else
        come_to_nothing(q, &q->next->entry.ran, &refused);
    end_batch(q);
}

/* ---- A batch ---- */

static void run(struct procedure_job *job, struct procedure_states *states)
{
    struct procedure_queue *q = container_of(job, struct procedure_queue, job);
    struct procedure_batch *b = &q->batch;
    struct err *no_files = &b->stage.no_files;
    uint64_t since;
    /* The hold keeps the region's revision as it is, like its rows. */
    if (b->stage.app.needs_regions &&
        storage_app_since(b->rows.store, q->id[0], b->rows.ns, STORAGE_APP_PROCEDURES, &since,
                          no_files) == ERR_OK &&
        !node_app_is_accepted(&b->stage.app, since))
        err_set(no_files, ERR_SERVER_IS_BUSY, NODE_APP_IS_OLD);
    procedure_stage_compare(&b->stage);
    procedure_batch_run(b, states);
}

/* Refuses the calls whose results find no memory. False: the others may have read the writes of such a call. */
static bool hold_results(struct procedure_queue *q)
{
    bool is_intact = true;
    struct err e;
    list_for_each_safe(node, &q->next->entry.ran) {
        struct procedure_call *c = container_of(node, struct procedure_call, link);
        if (procedure_hold_memory(c, /* bytes */ 0, &e) == ERR_OK)
            continue;
        is_intact = is_intact && c->command == 0;
        procedure_refuse(take_out(c), e.code, e.msg, (struct region_hint){ 0 });
    }
    return is_intact;
}

/* A waiter of the batch could be woken by the next one, and would then be in both. */
static bool may_pass_draft_on(const struct procedure_queue *q)
{
    const struct procedure_batch *b = &q->batch;
    size_t bytes = txn_draft_bytes(b->stage.draft);
    list_for_each(node, &b->entry->ran)
        if (container_of(node, struct procedure_call, link)->wait.places != NULL)
            return false;
    return bytes < DRAFT_BYTES_MAX && bytes < b->limits->call.batch_memory_bytes;
}

static void propose(struct procedure_queue *q)
{
    struct commit *commit = q->next;
    struct region_write *w = &commit->hold.write;
    assert(q->sent == NULL && q->is_held && commit->entry.count > 0);
    w->commands = commit->entry.commands;
    w->bodies = commit->entry.bodies;
    w->count = commit->entry.count;
    w->write_class = q->batch.stage.limits.is_disk_full ? WRITE_SHRINKS : WRITE_GROWS;
    w->deadline = env_now(q->owner->node->env) + HOLD_NS;
    q->sent = commit;
    q->next = &q->commits[commit == &q->commits[0]];
    q->is_held = false;
    q->state = IDLE;
    advance(q);
    region_hold_propose(&commit->hold); /* may end the batch, and free the queue */
}

/* The batch has run, and the one before has ended. */
static void conclude(struct procedure_queue *q)
{
    struct procedure_entry *entry = &q->next->entry;
    struct node *n = q->owner->node;
    assert(q->state == AHEAD && q->sent == NULL);
    q->state = RUNNING; /* nothing else begins meanwhile */
    for (struct procedure_call *c; (c = first_of(&q->batch.left)) != NULL;)
        send_on(take_out(c));
    list_for_each(node, &entry->ran) {
        struct txn_pause *pause = &container_of(node, struct procedure_call, link)->pause;
        txn_waiter_remove(q->owner->txn, pause);
        *pause = (struct txn_pause){ 0 }; /* a waiter's next lock gets the whole time again */
    }
    bool is_intact = !q->has_failed && hold_results(q) && q->is_held;
    q->may_run_ahead = is_intact && !q->runs_again && may_pass_draft_on(q);
    q->runs_again = false;
    if (is_intact && entry->count > 0) {
        propose(q);
        return;
    }
    is_intact = q->is_held && region_hold_release(&q->next->hold) && is_intact;
    q->is_held = false;
    if (!is_intact) {
        run_again(q);
    } else if (list_empty(&entry->ran)) {
        end_batch(q);
    } else {
        q->state = CONFIRMING;
        q->barrier = (struct region_barrier){ .region_id = q->id[0],
                                              .deadline = env_now(n->env) + HOLD_NS,
                                              .done = confirmed,
                                              .ns = (uint32_t)q->id[1] };
        region_barrier(n->regions, &q->barrier);
    }
}

static void ran(struct procedure_job *job)
{
    struct procedure_queue *q = container_of(job, struct procedure_queue, job);
    assert(q->state == RUNNING);
    q->state = AHEAD;
    q->may_run_ahead = q->may_run_ahead && q->turns.count == 0;
    q->sent == NULL ? conclude(q) : advance(q);
}

/* Wakes all waiters if what they have read may have changed unnoticed. */
static void check_basis(struct procedure_queue *q, struct region_info *region)
{
    struct node_app app = { 0 };
    struct queue_basis now = { 0 };
    uint32_t ns = (uint32_t)q->id[1];
    if (region_info(q->owner->node->regions, q->id[0], region) == ERR_OK && region->leads &&
        !region->fenced &&
        (node_apps_find(q->owner->apps, ns, &app, NULL) == ERR_OK || app.needs_regions ||
         q->runs_without_app || node_txn_is_redis(q->owner->txn, ns)))
        now = (struct queue_basis){ region->term, region->version, app.revision };
    if (now.term == 0 || q->has_missed || memcmp(&now, &q->basis, sizeof now) != 0)
        procedure_waiters_wake_all(&q->waiters);
    q->has_missed = false;
    q->basis = now;
}

/* False after a split that has left all of its keys in the other half. */
static bool has_namespace(const struct region_info *region, uint32_t ns)
{
    return storage_key_compare(ns + 1, BYTES(""), region->start) > 0 &&
           (region->end_unbounded || storage_key_compare(ns, BYTES(""), region->end) < 0);
}

/* Gives the batch a new stamp and the present app, for a round on its draft. */
static err_t renew_stage(struct procedure_queue *q, struct err *e)
{
    struct node_procedures *p = q->owner;
    struct procedure_batch *b = &q->batch;
    struct procedure_stage stage;
    uint32_t ns = (uint32_t)q->id[1];
    b->keeps_history = node_txn_history_s(p->txn, ns) != 0;
    if (node_txn_check_namespace(p->txn, ns, &b->retention_s, e) != ERR_OK ||
        procedure_stage_open(p, ns, /* needs_time */ true, !q->runs_without_app, &stage, e) !=
            ERR_OK)
        return e->code;
    stage.limits.is_disk_full |= region_voters_are_full(p->node->regions, q->id[0]);
    stage.draft = b->stage.draft;
    b->stage.draft = NULL;
    procedure_stage_close(&b->stage);
    b->stage = stage;
    return ERR_OK;
}

static void begin_round(struct procedure_queue *q)
{
    struct node_procedures *p = q->owner;
    struct procedure_batch *b = &q->batch;
    uint32_t ns = (uint32_t)q->id[1];
    struct region_info region;
    assert(q->is_held && q->state != RUNNING && q->state != CONFIRMING);
    q->state = RUNNING;
    if (!q->runs_again)
        admit_arrivals(q);
    check_basis(q, &region);
    procedure_rows_open(&b->rows, p->txn, ns, &region, txn_draft_clock(&b->stage.limits));
    if (!has_namespace(&region, ns))
        b->rows.range = PROCEDURE_NO_KEYS;
    b->stage.region = &b->rows.range;
    b->stage.libraries.region = q->id[0];
    b->is_ordering = procedure_is_ordering(p, q->id[0], ns);
    b->bytes_max = q->next->hold.bytes_max;
    b->began = env_now(p->node->env);
    procedure_work(&p->workers, ns, &q->job);
}

static void granted(struct region_hold *h)
{
    struct procedure_queue *q = container_of(h, struct commit, hold)->queue;
    struct err e;
    assert(q->state == HOLDING && q->sent == NULL && q->batch.stage.draft == NULL);
    if (renew_stage(q, &e) == ERR_OK) {
        begin_round(q);
        return;
    }
    region_hold_release(h);
    q->is_held = false;
    refuse_all(q, &e, (struct region_hint){ 0 });
    end_batch(q);
}

static struct region_hold *begin_batch(struct procedure_queue *q)
{
    struct region_hold *h = &q->next->hold;
    procedure_batch_begin(&q->batch, &q->next->entry);
    h->granted = granted;
    h->ns = (uint32_t)q->id[1];
    h->write = (struct region_write){ .deadline = env_now(q->owner->node->env) + HOLD_NS,
                                      .done = hold_ended };
    return h;
}

static bool has_work(const struct procedure_queue *q)
{
    return q->turns.count > 0 || !list_empty(&q->arrivals);
}

/* The wait of a call may have ended after it has run. It gets no other turn before the end of its batch. */
static bool has_arrival_that_ran(const struct procedure_queue *q)
{
    list_for_each(node, &q->arrivals)
        if (list_linked(&container_of(node, struct procedure_call, arrival)->link))
            return true;
    return false;
}

static void run_ahead(struct procedure_queue *q)
{
    struct err e;
    q->may_run_ahead = !has_arrival_that_ran(q) && renew_stage(q, &e) == ERR_OK &&
                       (q->state == AHEAD || region_hold_behind(begin_batch(q), &q->sent->hold));
    if (!q->may_run_ahead)
        return;
    q->is_held = true;
    begin_round(q);
}

static bool wants_to_run_ahead(const struct procedure_queue *q)
{
    return q->sent != NULL && q->may_run_ahead && (q->state == IDLE || q->state == AHEAD) &&
           has_work(q);
}

/* A round takes all calls of a turn of the loop. And a hold is not ended inside the `done` of another one. */
static void turn_ended(struct env_timer *timer)
{
    struct procedure_queue *q = container_of(timer, struct procedure_queue, turn_end);
    if (wants_to_run_ahead(q))
        run_ahead(q);
    else if (q->state == AHEAD && q->sent == NULL)
        conclude(q);
}

/* Takes the next step if that is possible and needed. May free the queue. */
static void advance(struct procedure_queue *q)
{
    struct node_procedures *p = q->owner;
    bool is_due = q->state == AHEAD && q->sent == NULL;
    if (is_due && !q->is_held) {
        conclude(q);
        return;
    }
    if ((is_due || wants_to_run_ahead(q)) && !env_timer_active(&q->turn_end))
        env_timer_start(p->node->env, &q->turn_end, 0);
    if (!is_idle(q))
        return;
    procedure_batch_close(&q->batch);
    if (q->has_failed)
        recover(q);
    if (p->stopped) {
        q->state = HOLDING;
        refuse_all(q, &(struct err){ ERR_UNAVAILABLE, "the node is stopping: try another" },
                   (struct region_hint){ 0 });
    }
    if (q->calls == 0) {
        map_remove(&p->queues, bytes_from(q->id, sizeof q->id));
        list_remove(&q->link);
        env_timer_stop(p->node->env, &q->turn_end);
        procedure_entry_free(&q->commits[0].entry);
        procedure_entry_free(&q->commits[1].entry);
        procedure_batch_free(&q->batch);
        procedure_waiters_free(&q->waiters);
        heap_free(&q->turns);
        free(q);
    } else if (has_work(q)) {
        q->state = HOLDING;
        q->is_held = true;
        region_hold(p->node->regions, q->id[0], begin_batch(q));
    } else if (!env_timer_active(&p->tick)) {
        env_timer_start(p->node->env, &p->tick, TICK_NS);
    }
}

/* ---- Calls that arrive ---- */

static struct procedure_queue *queue_new(struct node_procedures *p, uint64_t region, uint32_t ns)
{
    struct procedure_queue *q = must_malloc(sizeof *q);
    *q = (struct procedure_queue){ .owner = p,
                                   .id = { region, ns },
                                   .job = { .run = run, .done = ran },
                                   .next = q->commits,
                                   .turn_end.fire = turn_ended };
    for (struct commit *commit = q->commits; commit < q->commits + 2; commit++) {
        commit->queue = q;
        list_init(&commit->entry.ran);
    }
    list_init(&q->again);
    list_init(&q->arrivals);
    list_init(&q->link);
    list_push_back(&p->queue_order, &q->link);
    procedure_waiters_init(&q->waiters, &q->turns, p->queues.seed);
    procedure_batch_init(&q->batch, &q->waiters, p->txn->limits);
    must(map_put(&p->queues, bytes_from(q->id, sizeof q->id), q, NULL));
    return q;
}

static err_t find_region(struct procedure_call *c, struct region_info *ret, struct err *e)
{
    const PbContext *context = c->message != NULL ? c->message->context : PB(Context);
    if (c->owner->stopped)
        return err_set(e, ERR_UNAVAILABLE, "the node is stopping: try another");
    if (!procedure_region_at(c->owner->node, c->ns, c->home, ret))
        return err_set(e, ERR_REGION_NOT_FOUND,
                       "no region of this store has the key: refresh the routes");
    if (!ret->leads && context->region_id != 0 && context->region_id != ret->id)
        return err_set(e, ERR_EPOCH_NOT_MATCH, "the key is in another region: refresh the routes");
    return region_hlc_check(c->owner->node->regions,
                            context->hlc > context->seq ? context->hlc : context->seq, e);
}

void procedure_enqueue(struct procedure_call *c)
{
    struct region_info region;
    struct err e;
    assert(c->queue == NULL && c->alone == NULL);
    if (find_region(c, &region, &e) != ERR_OK) {
        procedure_refuse(c, e.code, e.msg, (struct region_hint){ 0 });
        return;
    }
    if (region.leads && !c->is_admitted) {
        c->is_admitted = true;
        if (procedure_follows_habit(c))
            return;
    }
    c->queue = find(c->owner, region.id, c->ns);
    if (c->queue == NULL)
        c->queue = queue_new(c->owner, region.id, c->ns);
    c->queue->calls++;
    c->queue->runs_without_app |= !script_app_needs_files(c->report.procedure);
    list_push_back(&c->queue->arrivals, &c->arrival);
    advance(c->queue);
}

/* ---- Waking waiters ---- */

/* While a batch runs, its namespace changes here only if the hold is broken; then all waiters wake anyway. */
static void changed(struct region_observer *o, uint64_t region, const struct txn_change *change)
{
    struct node_procedures *p = container_of(o, struct node_procedures, observer);
    struct procedure_queue *q =
        change->is_of_batch || change->lock.attempt != 0 ? NULL : find(p, region, change->ns);
    if (q == NULL || q->state == RUNNING)
        return;
    procedure_waiters_wake(&q->waiters, change->key);
    if (q->turns.count > 0 && is_idle(q))
        env_timer_start(p->node->env, &p->tick, 0);
}

void procedure_wake_waiters(const struct procedure_call *c)
{
    struct region_info region;
    bool is_here = procedure_region_at(c->owner->node, c->ns, c->home, &region);
    struct procedure_queue *q = is_here ? find(c->owner, region.id, c->ns) : NULL;
    if (q == NULL)
        return;
    q->has_missed = true;
    env_timer_start(c->owner->node->env, &c->owner->tick, 0);
}

static void end_waits(struct procedure_queue *q)
{
    procedure_waiters_wake_all(&q->waiters);
    for (size_t i = 0; i < q->turns.count; i++) {
        struct procedure_call *c = container_of(q->turns.nodes[i], struct procedure_call, turn);
        c->wait.until = c->wait.condition = 0;
    }
}

static void tick(struct env_timer *timer)
{
    struct node_procedures *p = container_of(timer, struct node_procedures, tick);
    struct region_info region;
    struct list queues; /* a list of its own, because queues come and go meanwhile */
    list_init(&queues);
    list_splice(&queues, &p->queue_order);
    while (!list_empty(&queues)) {
        struct procedure_queue *q =
            container_of(list_pop_front(&queues), struct procedure_queue, link);
        list_push_back(&p->queue_order, &q->link);
        if (is_idle(q) && p->node->state != NODE_SERVING)
            end_waits(q);
        else if (is_idle(q))
            check_basis(q, &region);
        advance(q);
    }
}

void procedure_queues_open(struct node_procedures *p)
{
    map_init(&p->queues, p->timers.seed);
    list_init(&p->queue_order);
    p->tick.fire = tick;
    p->observer.changed = changed;
    region_observe(p->node->regions, &p->observer);
}

void procedure_queues_stop(struct node_procedures *p)
{
    env_timer_stop(p->node->env, &p->tick);
    tick(&p->tick);
}
