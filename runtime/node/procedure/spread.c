/* A call that reaches into other regions than that of its home.
 *
 *   fetch --> run --a row is missing--> fetch it, and run again from the start, with the same time and random numbers
 *     ^        |----a result----------> an attempt checks all that was fetched, commits, and records the result
 *     |        '----tx:wait()---------> watches all that was fetched
 *     '--- a new try, with an empty draft: after a conflict, or a change that it has waited for
 *
 * So no Lua state waits for the network. An error counts only after the checks too: its cause may be rows that were
 * never true together.
 *
 * A procedure that is declared `snapshot` fetches its rows at one stamp. It needs no home, no checks and no commit. */
#include "call.h"

#include "access/access.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "net/status.h"
#include "storage/state.h"
#include "txn/commit.h"
#include "txn/fetch.h"
#include "txn/reserve.h"

enum {
    FETCHES_MAX = 2064, /* with the writes and their timers, they fit into a step */
    AT_ONCE_MAX = 64,   /* keys that are fetched together; polls of one call */
    POLL_MS = 1000,
};
#define PAUSE_NS (100 * MS) /* before a waiter without polls looks again */

struct fetched {
    struct txn_fetch fetch;
    struct spread *spread;
    struct fetched *next;
};

/* Polls cannot be cancelled, so they may outlive their wait. */
struct polls {
    struct node_procedures *owner;
    struct spread *spread; /* NULL: the wait has ended */
    uint32_t count;
};

struct spread {
    struct procedure_call *call;
    struct list link; /* while it waits */
    uint32_t conflicts;
    bool is_guess;       /* it has not used a key of another region yet */
    struct buf reserved; /* a key of each region with a reservation (txn_put_key()) */

    /* A try. */
    struct procedure_stage stage;
    struct arena memory;
    struct fetched *fetched;
    uint32_t fetches, running;
    struct err failure;                   /* of a fetch */
    struct txn_span missing[AT_ONCE_MAX]; /* in the last run; their keys are the draft's */
    uint32_t missing_count;
    struct procedure_job job;
    struct txn_call commit;
    struct net_request origin;
    struct polls *polls;
    struct env_timer pause;
    struct txn_send probe;
    struct txn_op home;
    struct txn_result probed; /* its `value` is in the call's last result */
};

static void begin_try(struct spread *s, struct bytes keys);

static bool reserves(const struct spread *s)
{
    return s->stage.snapshot == 0 && s->conflicts >= s->call->owner->txn->limits->call.conflicts;
}

static void forget_fetches(struct spread *s)
{
    for (struct fetched *f = s->fetched; f != NULL; f = f->next)
        buf_free(&f->fetch.next);
    arena_reset(&s->memory);
    s->fetched = NULL;
    s->fetches = 0;
}

static void end_try(struct spread *s)
{
    procedure_stage_close(&s->stage);
    forget_fetches(s);
}

static void released(struct txn_fetch *f, err_t rc)
{
    (void)rc; /* reservations also end by themselves */
    free(f);
}

static void release(struct spread *s)
{
    struct procedure_call *c = s->call;
    struct bytes keys = buf_bytes(&s->reserved), key;
    while (txn_take_key(&keys, &key)) {
        struct txn_fetch *f = must_malloc(sizeof *f + key.len);
        *f = (struct txn_fetch){ .ns = c->ns,
                                 .span = txn_span_copy(&(struct txn_span){ key, .is_key = true },
                                                       (uint8_t *)(f + 1)),
                                 .since = c->since,
                                 .done = released };
        txn_fetch(c->owner->txn, f);
    }
    buf_free(&s->reserved);
}

/* Frees `s`, and returns its call. */
static struct procedure_call *spread_end(struct spread *s)
{
    struct procedure_call *c = s->call;
    release(s);
    end_try(s);
    env_timer_stop(c->owner->node->env, &c->wait.timer);
    c->spread = NULL;
    free(s);
    return c;
}

/* An error of another region must not look as if the client had asked the wrong store. */
static void fail(struct spread *s, err_t rc, const char *why)
{
    struct err e;
    bool is_passing = rc != ERR_UNDETERMINED && rc != ERR_UNAVAILABLE && leader_call_may_repeat(rc);
    err_set(&e, is_passing ? ERR_SERVER_IS_BUSY : rc, "%s",
            why[0] != '\0' ? why : "a region of the call does not answer: nothing was done");
    procedure_refuse(spread_end(s), e.code, e.msg, (struct region_hint){ 0 });
}

/* For a limit that the procedure has exceeded outside of Lua. */
static void exceed(struct spread *s, err_t rc, const char *why)
{
    struct procedure_call *c = s->call;
    procedure_set_error(c, rc, why);
    if (c->message != NULL || c->timer.rc != ERR_OK) {
        procedure_answer(spread_end(s), /* hlc */ 0);
        return;
    }
    size_t size = strlen(why) + 1;
    c->timer.rc = rc;
    c->timer.why = memcpy(must_have(arena_alloc(&c->arena, size)), why, size);
    procedure_enqueue(spread_end(s));
}

/* Frees the rows, but keeps their keys in `locked_key`, for the next try. */
static void drop_rows(struct spread *s)
{
    buf_clear(&s->call->locked_key);
    procedure_note_keys(s->stage.draft, &s->call->locked_key);
    end_try(s);
}

static void try_again(struct spread *s)
{
    if (s->stage.draft != NULL)
        drop_rows(s);
    begin_try(s, buf_bytes(&s->call->locked_key));
}

/* Sets `failure` if the node has no memory for the rows and the result. */
static bool hold_memory(struct spread *s)
{
    return procedure_hold_memory(s->call, txn_draft_bytes(s->stage.draft), &s->failure) == ERR_OK;
}

/* ---- Committing ---- */

static void committed(struct txn_call *commit, const struct txn_result *recorded, err_t rc,
                      const char *why)
{
    struct spread *s = container_of(commit, struct spread, commit);
    if (recorded != NULL && recorded->is_repeat) {
        procedure_answer_repeat(spread_end(s), rc, recorded->value, recorded->hlc);
    } else if (recorded != NULL) {
        procedure_answer(spread_end(s), recorded->hlc);
    } else if (rc == ERR_CONFLICT) {
        s->conflicts++;
        try_again(s);
    } else if (rc == ERR_TOO_LARGE || rc == ERR_OVERFLOW) {
        exceed(s, rc, why);
    } else {
        fail(s, rc, why);
    }
}

static void *allocate(struct spread *s, size_t count, size_t size)
{
    return must_have(arena_zalloc(&s->memory, count, size));
}

static bool has_read_timer(const struct txn_draft *draft, struct bytes key)
{
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(draft, &count);
    for (uint32_t i = 0; i < count; i++)
        if (reads[i].is_whole && bytes_equal(reads[i].start, key))
            return true;
    return false;
}

/* A timer can come and go without a trace, so it is checked under a lock. */
static void add_checks(struct spread *s, PbTxnRequest *m, struct txn_request *r)
{
    for (const struct fetched *f = s->fetched; f != NULL; f = f->next) {
        struct txn_span span = txn_fetch_covered(&f->fetch);
        uint64_t stamp = f->fetch.read_stamp;
        s->commit.newest = stamp > s->commit.newest ? stamp : s->commit.newest;
        if (!span.is_key) {
            PbTxnCheck *check = m->checks[m->n_checks++] = PB_NEW(&s->memory, TxnCheck);
            check->kind = TXN_CHECK_RANGE;
            check->key = to_pb(span.start);
            check->end_key = to_pb(span.end);
            check->read_stamp = stamp;
            check->version = TXN_STAMP_OF_READ;
            continue;
        }
        r->ops[r->count++] = (struct txn_op){ .key = span.start,
                                              .check = TXN_CHECK_UNCHANGED,
                                              .number = stamp,
                                              .expected = TXN_SEEN_BY_READ };
        if (has_read_timer(s->stage.draft, span.start))
            r->ops[r->count++] = (struct txn_op){ .key = span.start,
                                                  .check = TXN_CHECK_TIMER,
                                                  .number = f->fetch.timer,
                                                  .write = TXN_WRITE_KEEP };
    }
}

/* Locks the home if any key is locked, and leaves each key one write. */
static void order_ops(struct txn_request *r)
{
    bool locks = false;
    for (uint32_t i = 0; i < r->count; i++)
        locks = locks || r->ops[i].write != 0;
    if (locks)
        r->ops[r->count++] = (struct txn_op){ .key = r->primary, .write = TXN_WRITE_KEEP };
    txn_ops_sort(r->ops, r->count);
    for (uint32_t first = 0, i = 1; i < r->count; i++) {
        struct txn_op *writer = &r->ops[first], *op = &r->ops[i];
        if (!bytes_equal(op->key, writer->key)) {
            first = i;
        } else if (op->write != 0) {
            bool is_real = op->write != TXN_WRITE_KEEP || op->sets_timer;
            struct txn_op other = is_real ? *writer : *op;
            *writer = is_real ? *op : *writer;
            *op = other;
            op->write = 0;
        }
    }
}

static void commit(struct spread *s)
{
    struct procedure_call *c = s->call;
    uint32_t count, read_count;
    const struct txn_op *writes = txn_draft_ops(s->stage.draft, &count);
    const struct txn_span *reads = txn_draft_reads(s->stage.draft, &read_count);
    PbTxnRequest *m = PB_NEW(&s->memory, TxnRequest);
    m->namespace_id = c->ns;
    m->context =
        c->id[0] != 0 && !c->last.is_read_only ? c->message->context : PB_NEW(&s->memory, Context);
    m->checks = allocate(s, s->fetches, sizeof(void *));
    s->origin = (struct net_request){ .deadline = c->deadline };
    if (c->message != NULL)
        s->origin.trace = c->request.request->trace;
    s->commit = (struct txn_call){
        .request = { .message = m,
                     .ops = allocate(s, count + read_count + 2 * s->fetches + 1, sizeof *writes),
                     .primary = c->home },
        .origin = &s->origin,
        .since = c->since,
        .newest = s->stage.limits.now,
        .is_patient = reserves(s),
        .outcome = c->message != NULL ? c->last.rc : ERR_OK, /* a timer that fails writes too */
        .result = procedure_recorded_result(c),
        .ended = committed
    };
    struct txn_request *r = &s->commit.request;
    while (r->count < count) {
        r->ops[r->count] = writes[r->count];
        r->count++;
    }
    for (uint32_t i = 0; i < read_count; i++)
        if (reads[i].expires != 0)
            r->ops[r->count++] = (struct txn_op){ .key = reads[i].start,
                                                  .check = TXN_CHECK_EXPIRY,
                                                  .number = reads[i].expires };
    add_checks(s, m, r);
    order_ops(r);
    txn_commit_call(c->owner->txn, &s->commit, c->retention_s);
}

/* ---- Waiting ---- */

static void wake(struct spread *s)
{
    if (s->polls != NULL)
        s->polls->spread = NULL;
    s->polls = NULL;
    env_timer_stop(s->call->owner->node->env, &s->pause);
    list_remove(&s->link);
    try_again(s);
}

static void pause_ended(struct env_timer *timer)
{
    wake(container_of(timer, struct spread, pause));
}

static void wait_ended(struct env_timer *timer)
{
    struct spread *s = container_of(timer, struct procedure_call, wait.timer)->spread;
    if (s != NULL && list_linked(&s->link))
        wake(s);
}

static void polled(void *user, struct bytes response)
{
    struct polls *polls = user;
    struct spread *s = polls->spread;
    if (s != NULL) {
        s->polls = NULL;
        polls->spread = NULL;
        env_timer_start(polls->owner->node->env, &s->pause,
                        net_status_of(response).code == ERR_OK ? 0 : PAUSE_NS);
    }
    polls->owner->polls--;
    if (--polls->count == 0)
        free(polls);
}

static void poll(struct spread *s, struct polls *polls, const struct txn_fetch *f)
{
    struct node *n = polls->owner->node;
    struct txn_span span = txn_fetch_covered(f);
    uint8_t room[KEYS_LEN_MAX];
    struct bytes end = span.is_key ? keys_after(span.start, room) : span.end;
    struct buf body = { 0 };
    PbWatchRequest *m =
        PB(WatchRequest, .namespace_id = s->call->ns, .key = to_pb(span.start),
           .mark = f->snapshot != 0 ? f->snapshot : f->read_stamp, .wait_ms = POLL_MS);
    m->end_case = end.data != NULL ? FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY
                                   : FLOTILLA__TXN__WATCH_REQUEST__END_UNBOUNDED;
    if (end.data != NULL)
        m->end_key = to_pb(end);
    else
        m->unbounded = true;
    PB_ENCODE(&body, m);
    node_access_ask(n, NULL, NET_WATCH, &body, env_now(n->env) + 2 * POLL_MS * MS, polled, polls);
}

static void wait_for_change(struct spread *s)
{
    struct node_procedures *p = s->call->owner;
    if (!procedure_begin_wait(s->call, wait_ended)) {
        procedure_answer(spread_end(s), /* hlc */ 0);
        return;
    }
    release(s);
    list_push_back(&p->spreads, &s->link);
    if (s->fetches == 0 || s->fetches > AT_ONCE_MAX ||
        p->polls + s->fetches > p->txn->limits->call.polls) {
        env_timer_start(p->node->env, &s->pause, PAUSE_NS);
    } else {
        struct polls *polls = s->polls = must_malloc(sizeof *polls);
        *polls = (struct polls){ p, s, s->fetches };
        p->polls += s->fetches;
        for (const struct fetched *f = s->fetched; f != NULL; f = f->next)
            poll(s, polls, &f->fetch);
    }
    drop_rows(s);
}

static bool note_probed(struct txn_send *send, const struct fan_out_part *part,
                        const struct txn_result *r)
{
    struct spread *s = container_of(send, struct spread, probe);
    (void)part;
    s->probed = *r;
    buf_clear(&s->call->last.result);
    must_append(&s->call->last.result, r->value);
    return true;
}

static void probed(struct txn_send *send, err_t rc)
{
    struct spread *s = container_of(send, struct spread, probe);
    struct procedure_call *c = s->call;
    struct txn_result r = s->probed;
    c->wait.is_probed = true;
    if (rc != ERR_OK || c->owner->stopped)
        fail(s, ERR_SERVER_IS_BUSY, "");
    else if (r.is_repeat)
        procedure_answer_repeat(spread_end(s), r.rc, buf_bytes(&c->last.result), r.hlc);
    else
        wait_for_change(s);
}

/* As in a batch, a repeat must not wait for what its original has taken. */
static void probe(struct spread *s)
{
    const struct procedure_call *c = s->call;
    s->home.key = c->home;
    s->probe = (struct txn_send){
        .ns = c->ns,
        .step = { .kind = TXN_CALL, .retention_s = c->retention_s, .outcome = ERR_ABORTED },
        .ops = &s->home,
        .count = 1,
        .client_id = c->id[0],
        .seq = c->id[1],
        .answered = c->message->context->answered,
        .deadline = c->deadline,
        .applied = note_probed,
        .done = probed
    };
    txn_send(c->owner->txn, &s->probe);
}

void procedure_spreads_stop(struct node_procedures *p)
{
    while (!list_empty(&p->spreads))
        wake(container_of(p->spreads.next, struct spread, link));
}

/* ---- Running ---- */

static err_t note_missing(void *self, struct txn_draft *d, const struct txn_span *span,
                          struct err *e)
{
    struct spread *s = self;
    uint32_t i = 0;
    (void)d;
    while (i < s->missing_count && s->missing[i].start.data != span->start.data)
        i++;
    if (i == s->missing_count && i < AT_ONCE_MAX)
        s->missing[s->missing_count++] = *span;
    return err_set(e, ERR_CALL_ELSEWHERE, "a row has to be fetched");
}

static err_t will_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                        struct err *e)
{
    const struct spread *s = self;
    (void)d;
    (void)op;
    (void)is_loaded;
    return s->call->home.len > 0 ? ERR_OK : err_set(e, ERR_CALL_ELSEWHERE, "the call has no home");
}

static void run(struct procedure_job *job, struct procedure_worker *w)
{
    struct spread *s = container_of(job, struct spread, job);
    s->missing_count = 0;
    procedure_run(w, &s->stage, s->call);
}

/* Runs the call when the last fetch has ended. */
static void fetch_ended(struct spread *s)
{
    if (--s->running > 0)
        return;
    if (s->call->owner->stopped)
        fail(s, ERR_UNAVAILABLE, "the node is stopping: try another");
    else if (s->failure.code != ERR_OK || !hold_memory(s))
        fail(s, s->failure.code, s->failure.msg);
    else
        procedure_work(&s->call->owner->workers, &s->job);
}

static void fetch_done(struct txn_fetch *f, err_t rc)
{
    struct spread *s = container_of(f, struct fetched, fetch)->spread;
    if (rc != ERR_OK)
        err_set(&s->failure, rc == ERR_UNDETERMINED ? ERR_SERVER_IS_BUSY : rc, "%s", f->fan.why);
    fetch_ended(s);
}

static void note_reservation(struct spread *s, const struct txn_span *span)
{
    uint8_t room[KEYS_LEN_MAX];
    struct bytes key = span->down ? keys_before(span->end, room) : span->start;
    struct bytes keys = buf_bytes(&s->reserved), other;
    key = key.len > 0 ? key : PROCEDURE_FIRST_HOME;
    while (txn_take_key(&keys, &other))
        if (bytes_equal(key, other))
            return;
    txn_put_key(&s->reserved, key);
}

static void fetch(struct spread *s, const struct txn_span *span)
{
    struct procedure_call *c = s->call;
    struct fetched *f = allocate(s, 1, sizeof *f + span->start.len + span->end.len);
    *f = (struct fetched){ .fetch = { .ns = c->ns,
                                      .span = txn_span_copy(span, (uint8_t *)(f + 1)),
                                      .since = reserves(s) ? c->since : 0,
                                      .snapshot = s->stage.snapshot,
                                      .draft = s->stage.draft,
                                      .deadline = c->deadline,
                                      .done = fetch_done },
                           .spread = s,
                           .next = s->fetched };
    s->fetched = f;
    s->fetches++;
    s->running++;
    if (reserves(s))
        note_reservation(s, span);
    txn_fetch(c->owner->txn, &f->fetch);
}

static void snapshot_taken(void *spread, uint64_t stamp, const struct err *e)
{
    struct spread *s = spread;
    if (stamp == 0)
        s->failure = *e;
    forget_fetches(s);
    txn_draft_free(s->stage.draft);
    s->stage.draft = txn_draft_new((struct txn_source){ note_missing, will_write, s });
    s->stage.snapshot = stamp;
    s->is_guess = false;
    s->running = 1;
    fetch_ended(s);
}

static bool is_in(const struct region_info *region, uint32_t ns, const struct txn_span *span)
{
    if (storage_key_compare(ns, span->start, region->start) < 0)
        return false;
    if (span->is_key)
        return region->end_unbounded || storage_key_compare(ns, span->start, region->end) < 0;
    return region->end_unbounded ||
           storage_key_compare(span->end.data != NULL ? ns : ns + 1, span->end, region->end) <= 0;
}

static bool has_stayed_at_home(struct spread *s)
{
    const struct procedure_call *c = s->call;
    struct region_info region;
    uint32_t reads, writes;
    const struct txn_span *spans = txn_draft_reads(s->stage.draft, &reads);
    const struct txn_op *ops = txn_draft_ops(s->stage.draft, &writes);
    bool has_stayed = procedure_home_region(c, &region);
    for (uint32_t i = 0; i < reads && has_stayed; i++)
        has_stayed = is_in(&region, c->ns, &spans[i]);
    for (uint32_t i = 0; i < writes && has_stayed; i++)
        has_stayed = is_in(&region, c->ns, &(struct txn_span){ ops[i].key, .is_key = true });
    return has_stayed;
}

static void ran(struct procedure_job *job)
{
    struct spread *s = container_of(job, struct spread, job);
    struct procedure_call *c = s->call;
    err_t rc = c->last.rc;
    struct bytes first = txn_draft_first_key(s->stage.draft);
    uint64_t snapshot = s->stage.snapshot;
    bool has_wrong_home = c->home.len == 0 ? rc == ERR_CALL_ELSEWHERE && snapshot == 0
                                           : s->is_guess && !c->home_is_final &&
                                                 first.data != NULL && !procedure_is_home(c, first);
    s->is_guess = s->is_guess && has_stayed_at_home(s);
    c->report.is_over_regions = c->home.len > 0 && !s->is_guess && !has_wrong_home;
    if (c->owner->stopped) {
        fail(s, ERR_UNAVAILABLE, "the node is stopping: try another");
    } else if (c->is_cancelled || rc == ERR_CANCELLED) {
        fail(s, ERR_CANCELLED, "nothing was done");
    } else if (c->last.wants_snapshot) {
        node_txn_snapshot(c->owner->txn, c->ns, /* hlc */ 0, c->deadline, snapshot_taken, s);
    } else if (has_wrong_home) {
        buf_clear(&c->locked_key);
        must_append(&c->locked_key, first);
        procedure_send_home(spread_end(s), buf_bytes(&c->locked_key));
    } else if (s->is_guess) {
        procedure_enqueue(spread_end(s));
    } else if (rc == ERR_CALL_ELSEWHERE && s->fetches < FETCHES_MAX) {
        s->running = 1;
        for (uint32_t i = 0; i < s->missing_count && s->fetches < FETCHES_MAX; i++)
            fetch(s, &s->missing[i]);
        fetch_ended(s);
    } else if (rc == ERR_CALL_ELSEWHERE) {
        struct err e;
        err_set(
            &e, ERR_CALL_OVER_BUDGET,
            "the call needs more than %d keys and pages of scans, the limit over several regions or in a snapshot: nothing was done; scan neighbouring keys, or continue in another call",
            FETCHES_MAX);
        exceed(s, e.code, e.msg);
    } else if (rc == ERR_CALL_WAITS && env_now(c->owner->node->env) < c->wait.until) {
        bool may_be_repeat = c->id[0] != 0 && c->home.len > 0 && !c->last.is_read_only;
        (may_be_repeat && !c->wait.is_probed ? probe : wait_for_change)(s);
    } else if (!hold_memory(s)) {
        fail(s, s->failure.code, s->failure.msg);
    } else if (c->home.len == 0 || !procedure_is_result(rc) || snapshot != 0) {
        procedure_answer(spread_end(s), /* hlc */ snapshot);
    } else {
        commit(s);
    }
}

static void begin_try(struct spread *s, struct bytes keys)
{
    struct procedure_call *c = s->call;
    struct bytes key;
    struct err e;
    if (c->deadline <= env_now(c->owner->node->env)) {
        fail(s, ERR_DEADLINE_EXCEEDED,
             "the deadline passed before the call could commit: nothing was done");
        return;
    }
    if (procedure_stage_open(c->owner, c->ns, &s->stage, &e) != ERR_OK) {
        fail(s, e.code, e.msg);
        return;
    }
    s->stage.draft = txn_draft_new((struct txn_source){ note_missing, will_write, s });
    s->running = 1;
    while (txn_take_key(&keys, &key))
        fetch(s, &(struct txn_span){ key, .is_key = true });
    fetch_ended(s);
}

void procedure_note_keys(const struct txn_draft *draft, struct buf *keys)
{
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(draft, &count);
    for (uint32_t i = 0; i < count && i < AT_ONCE_MAX; i++)
        if (reads[i].is_key)
            txn_put_key(keys, reads[i].start);
}

void procedure_spread(struct procedure_call *c, struct bytes keys, bool is_guess)
{
    struct spread *s = c->spread = must_malloc(sizeof *s);
    *s = (struct spread){ .call = c,
                          .is_guess = is_guess,
                          .job = { .run = run, .done = ran },
                          .pause.fire = pause_ended };
    if (c->message != NULL && c->message->place != 0) /* its new number must not become too old */
        s->conflicts = c->owner->txn->limits->call.conflicts;
    list_init(&s->link);
    arena_init(&s->memory, SIZE_MAX, NULL, 0);
    begin_try(s, keys);
}
