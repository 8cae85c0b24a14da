/* The calls of one namespace in one region, and their one batch at a time.
 *
 *   IDLE --> HOLDING --granted--> RUNNING --commands--> COMMITTING --> IDLE     the next calls gather meanwhile
 *                                    '-----none-------> CONFIRMING -->          by a barrier, as for a read
 *
 * No call is answered before the last step, because it may have read what earlier calls of its batch have written. If
 * the batch comes to nothing, so does all that its calls have seen: they run again, and so do all waiters. */
#include "batch.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "region/hold.h"
#include "storage/state.h"
#include "txn/queues.h"
#include "txn/stuck.h"

#define HOLD_NS (5 * SECOND)
#define TICK_NS                                                                                    \
    (100 * MS) /* after which waiters notice splits, new leaders, new revisions and a stop */

struct procedure_queue {
    struct node_procedures *owner;
    struct list link;
    uint64_t id[2]; /* region, namespace */
    enum { IDLE, HOLDING, RUNNING, COMMITTING, CONFIRMING } state;
    uint32_t calls;
    struct list
        arrivals; /* get their turn when the next batch begins: new calls, and waiters whose time is over */
    struct heap turns;
    struct procedure_waiters waiters;
    struct queue_basis { /* of what the waiters have read */
        uint64_t term, version, revision;
    } basis;

    struct procedure_batch batch;
    struct region_hold hold;
    bool is_held;
    bool runs_again; /* the last batch has come to nothing; new calls could ruin the next one too */
    struct procedure_job job;
    struct region_barrier barrier;
};

static void advance(struct procedure_queue *q);

static struct procedure_queue *find(struct node_procedures *p, uint64_t region, uint32_t ns)
{
    uint64_t id[2] = { region, ns };
    return p->queues.count > 0 ? map_get(&p->queues, bytes_from(id, sizeof id)) : NULL;
}

/* ---- Calls that leave ---- */

static struct procedure_call *take_out(struct procedure_call *c)
{
    struct procedure_queue *q = c->queue;
    heap_remove(&q->turns, &c->turn);
    procedure_waiters_remove(&q->waiters, c);
    list_remove(&c->arrival);
    list_remove(&c->link);
    env_timer_stop(q->owner->node->env, &c->wait.timer);
    c->wait.digest = c->command = 0;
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
    c->wait.digest = 0;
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

static void unlocked(struct txn_pause *pause)
{
    struct procedure_call *c = container_of(pause, struct procedure_call, pause);
    if (c->locked_key.len > 0)
        txn_waiter_keep(c->owner->txn, pause, c->ns, buf_bytes(&c->locked_key));
    procedure_enqueue(c);
}

/* A call that waits for a reservation takes no place at the key: that would keep its holder from locking it. */
static void wait_for_lock(struct procedure_call *c)
{
    struct node_txn *t = c->owner->txn;
    struct err e;
    c->pause.resume = unlocked;
    c->pause.awaits_release = true;
    if (txn_pause(t, &c->pause, c->deadline, &e) == ERR_OK) {
        if (c->locked_key.len > 0)
            txn_waiter_add(&c->pause, c->ns, buf_bytes(&c->locked_key));
        return;
    }
    if (e.code == ERR_SERVER_IS_BUSY && c->locked_key.len > 0)
        txn_explain_lock(t, c->ns, buf_bytes(&c->locked_key), &e);
    procedure_refuse(c, e.code, e.msg, (struct region_hint){ 0 });
}

static void send_on(struct procedure_call *c)
{
    txn_waiter_remove(c->owner->txn, &c->pause);
    if (c->last.rc == ERR_KEY_LOCKED) {
        wait_for_lock(c);
    } else if (c->last.rc == ERR_CALL_ELSEWHERE) {
        procedure_send_home(c, buf_bytes(&c->locked_key));
    } else if (c->last.rc == ERR_SHORT) {
        procedure_spread(c, buf_bytes(&c->locked_key), /* is_guess */ false);
    } else if (c->last.rc == ERR_EPOCH_NOT_MATCH) {
        procedure_enqueue(c);
    } else if (c->last.rc == ERR_CANCELLED) {
        procedure_call_free(c);
    } else {
        procedure_answer(c, /* hlc */ 0);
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
    procedure_batch_reset(&q->batch);
    q->state = IDLE;
    advance(q);
}

static void succeed(struct procedure_queue *q, uint64_t hlc)
{
    for (struct procedure_call *c; (c = first_of(&q->batch.ran)) != NULL;) {
        list_remove(&c->link);
        c->wait.is_probed = c->wait.is_probed || c->command != 0;
        c->command = 0;
        if (c->wait.places == NULL)
            procedure_answer(take_out(c), hlc);
        else if (!procedure_begin_wait(c, wait_ended))
            procedure_answer(take_out(c), /* hlc */ 0);
    }
    end_batch(q);
}

/* `w`: what has become of the commands. */
static void come_to_nothing(struct procedure_queue *q, const struct region_write *w)
{
    bool is_applied = w->rc == ERR_OK, runs_again = is_applied || w->rc == ERR_EPOCH_NOT_MATCH;
    procedure_waiters_wake_all(&q->waiters);
    for (struct procedure_call *c; (c = first_of(&q->batch.ran)) != NULL;) {
        const struct storage_result *r =
            is_applied && c->command != 0 ? region_write_result(w, c->command - 1) : NULL;
        bool is_innocent = w->rc == ERR_UNDETERMINED && (c->command == 0 || c->wait.places != NULL);
        if (r != NULL && r->is_repeat) {
            procedure_answer_repeat(take_out(c), r->rc, buf_bytes(&r->value), w->hlc);
        } else if (runs_again || is_innocent) {
            list_remove(&c->link);
            c->command = 0;
            give_turn(c);
            q->runs_again = true;
        } else {
            procedure_refuse(take_out(c), w->rc, w->error.msg, w->hint);
        }
    }
    end_batch(q);
}

static void hold_ended(struct region_write *w)
{
    struct procedure_queue *q = container_of(w, struct procedure_queue, hold.write);
    bool has_effect = w->rc == ERR_OK;
    q->is_held = false;
    if (q->state == RUNNING)
        return; /* ran() goes on */
    if (q->state == HOLDING && w->rc != ERR_EPOCH_NOT_MATCH)
        refuse_all(q, &w->error, w->hint);
    for (uint32_t i = 0; has_effect && i < w->count; i++) {
        const struct storage_result *r = region_write_result(w, i);
        has_effect = !r->is_repeat && r->rc != ERR_KEY_LOCKED;
    }
    if (has_effect)
        succeed(q, w->hlc);
    else
        come_to_nothing(q, w);
}

static void run_again(struct procedure_queue *q)
{
    come_to_nothing(q, &(struct region_write){ .rc = ERR_EPOCH_NOT_MATCH });
}

static void confirmed(struct region_barrier *b)
{
    struct procedure_queue *q = container_of(b, struct procedure_queue, barrier);
    struct region_write refused = { .rc = b->rc, .hint = b->hint, .error = b->error };
    if (b->rc != ERR_OK)
        come_to_nothing(q, &refused);
    else if (b->term == q->basis.term)
        succeed(q, q->batch.stage.limits.now);
    else
        run_again(q);
}

/* ---- A batch ---- */

static void run(struct procedure_job *job, struct procedure_worker *w)
{
    procedure_batch_run(&container_of(job, struct procedure_queue, job)->batch, w);
}

/* Refuses the calls whose results find no memory. False: the others may have read the writes of such a call. */
static bool hold_results(struct procedure_queue *q)
{
    bool is_intact = true;
    struct err e;
    list_for_each_safe(node, &q->batch.ran) {
        struct procedure_call *c = container_of(node, struct procedure_call, link);
        if (procedure_hold_memory(c, /* bytes */ 0, &e) == ERR_OK)
            continue;
        is_intact = is_intact && c->command == 0;
        procedure_refuse(take_out(c), e.code, e.msg, (struct region_hint){ 0 });
    }
    return is_intact;
}

static void ran(struct procedure_job *job)
{
    struct procedure_queue *q = container_of(job, struct procedure_queue, job);
    struct procedure_batch *b = &q->batch;
    struct node *n = q->owner->node;
    struct region_write *w = &q->hold.write;
    for (struct procedure_call *c; (c = first_of(&b->left)) != NULL;)
        send_on(take_out(c));
    list_for_each(node, &b->ran) {
        struct txn_pause *pause = &container_of(node, struct procedure_call, link)->pause;
        txn_waiter_remove(q->owner->txn, pause);
        *pause = (struct txn_pause){ 0 }; /* a waiter's next lock gets the whole time again */
    }
    if (!hold_results(q) && q->is_held) {
        region_hold_release(&q->hold);
        q->is_held = false;
    }
    q->state = b->count > 0 ? COMMITTING : CONFIRMING;
    if (q->is_held && b->count > 0) {
        w->commands = b->commands;
        w->bodies = b->bodies;
        w->count = b->count;
        w->deadline = env_now(n->env) + HOLD_NS;
        region_hold_propose(&q->hold);
    } else if (!q->is_held || !region_hold_release(&q->hold)) {
        run_again(q);
    } else if (list_empty(&b->ran)) {
        end_batch(q);
    } else {
        q->barrier = (struct region_barrier){ .region_id = q->id[0],
                                              .deadline = env_now(n->env) + HOLD_NS,
                                              .done = confirmed };
        region_barrier(n->regions, &q->barrier);
    }
}

/* Wakes all waiters if what they have read may have changed unnoticed. */
static void check_basis(struct procedure_queue *q, struct region_info *region)
{
    struct node_app app = { 0 };
    struct queue_basis now = { 0 };
    uint32_t ns = (uint32_t)q->id[1];
    if (region_info(q->owner->node->regions, q->id[0], region) == ERR_OK && region->leads &&
        !region->fenced &&
        (node_apps_find(q->owner->apps, ns, &app, NULL) == ERR_OK ||
         node_txn_is_redis(q->owner->txn, ns)))
        now = (struct queue_basis){ region->term, region->version, app.revision };
    if (now.term == 0 || memcmp(&now, &q->basis, sizeof now) != 0)
        procedure_waiters_wake_all(&q->waiters);
    q->basis = now;
}

/* False after a split that has left all of its keys in the other half. */
static bool has_namespace(const struct region_info *region, uint32_t ns)
{
    return storage_key_compare(ns + 1, BYTES(""), region->start) > 0 &&
           (region->end_unbounded || storage_key_compare(ns, BYTES(""), region->end) < 0);
}

static void granted(struct region_hold *h)
{
    struct procedure_queue *q = container_of(h, struct procedure_queue, hold);
    struct node_procedures *p = q->owner;
    struct procedure_batch *b = &q->batch;
    uint32_t ns = (uint32_t)q->id[1];
    struct region_info region;
    struct err e;
    b->keeps_history = node_txn_history_s(p->txn, ns) != 0;
    if (node_txn_check_namespace(p->txn, ns, &b->retention_s, &e) != ERR_OK ||
        procedure_stage_open(p, ns, &b->stage, &e) != ERR_OK) {
        region_hold_release(h);
        refuse_all(q, &e, (struct region_hint){ 0 });
        end_batch(q);
        return;
    }
    if (!q->runs_again)
        admit_arrivals(q);
    q->runs_again = false;
    check_basis(q, &region);
    procedure_rows_open(&b->rows, p->txn, ns, &region, b->stage.limits.now);
    if (!has_namespace(&region, ns))
        b->rows.range = (struct txn_span){ PROCEDURE_FIRST_HOME, .end = PROCEDURE_FIRST_HOME };
    b->stage.region = &b->rows.range;
    b->bytes_max = h->bytes_max;
    b->began = env_now(p->node->env);
    q->state = RUNNING;
    procedure_work(&p->workers, &q->job);
}

/* Begins the next batch if that is possible and needed. May free the queue. */
static void advance(struct procedure_queue *q)
{
    struct node_procedures *p = q->owner;
    if (q->state != IDLE)
        return;
    if (p->stopped) {
        q->state = HOLDING;
        refuse_all(q, &(struct err){ ERR_UNAVAILABLE, "the node is stopping: try another" },
                   (struct region_hint){ 0 });
    }
    if (q->calls == 0) {
        map_remove(&p->queues, bytes_from(q->id, sizeof q->id));
        list_remove(&q->link);
        procedure_batch_free(&q->batch);
        procedure_waiters_free(&q->waiters);
        heap_free(&q->turns);
        free(q);
    } else if (q->turns.count > 0 || !list_empty(&q->arrivals)) {
        q->state = HOLDING;
        q->is_held = true;
        q->hold.granted = granted;
        q->hold.write = (struct region_write){ .deadline = env_now(p->node->env) + HOLD_NS,
                                               .when_full = true, /* rows.c decides for each call */
                                               .done = hold_ended };
        region_hold(p->node->regions, q->id[0], &q->hold);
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
                                   .job = { .run = run, .done = ran } };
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
    if (!procedure_home_region(c, ret))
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
    list_push_back(&c->queue->arrivals, &c->arrival);
    advance(c->queue);
}

/* ---- Waking waiters ---- */

/* While a batch runs, the region changes only if its hold is broken; then all waiters wake anyway. */
static void changed(struct region_observer *o, uint64_t region, const struct txn_change *change)
{
    struct node_procedures *p = container_of(o, struct node_procedures, observer);
    struct procedure_queue *q =
        change->is_of_batch || change->lock.attempt != 0 ? NULL : find(p, region, change->ns);
    if (q == NULL || q->state == RUNNING)
        return;
    procedure_waiters_wake(&q->waiters, change->key);
    if (q->turns.count > 0 && q->state == IDLE)
        env_timer_start(p->node->env, &p->tick, 0);
}

static void end_waits(struct procedure_queue *q)
{
    procedure_waiters_wake_all(&q->waiters);
    for (size_t i = 0; i < q->turns.count; i++)
        container_of(q->turns.nodes[i], struct procedure_call, turn)->wait.until = 0;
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
        if (q->state == IDLE && p->node->state != NODE_SERVING)
            end_waits(q);
        else if (q->state == IDLE)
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
