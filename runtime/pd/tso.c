#include "pd/tso.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "codec.h"
#include "model/tso.h"

/* time limit for saving a window, and for a proof of leadership */
#define TIMEOUT_NS UINT64_C(5000000000)
#define AGAIN_NS   MS /* pause before an inconclusive proof is repeated */
/* A wall clock that is behind the hybrid logical clock by more than this is assumed to have been set back. */
enum { BEHIND_MS = 1000 };

struct pd_tso {
    struct env *env;
    struct storage *store;
    struct region_store *regions;
    struct pd_tso_config config;

    struct tso tso;
    raft_term term;           /* term for which `tso` was started; 0: it must be started again */
    struct list waiting;      /* struct pd_tso_request: they need a proof that this store leads */
    struct list being_proved; /* struct pd_tso_request: the proof that is under way is for these */
    struct region_barrier barrier;
    bool proving; /* a proof is under way */
    /* term in which this store led when the proof began; 0: it did not lead, or had applied no entry of its term yet */
    raft_term proof_term;

    struct region_write save; /* writes a new window; the next 3 fields are its content */
    struct command command;
    struct buf body;
    struct bytes body_bytes;
    uint64_t saving_ms; /* end of the window that is being saved; 0: none */
    bool needs_window;  /* no timestamps are left until a new window is saved */
    /* value of stats.stamps when serve() last saved a window early, or when the oracle started. If stats.stamps has not
     * changed since, the oracle is idle */
    uint64_t stamps_at_renewal;
    struct env_timer timer;
    struct pd_tso_stats stats;
    bool closing;
};

static void serve(struct pd_tso *t);
static void prove(struct pd_tso *t);

/* ---- Ending requests ---------------------------------------------------------------------- */

static void request_end(struct pd_tso *t, struct pd_tso_request *q, err_t rc)
{
    list_remove(&q->node);
    t->stats.waiting--;
    q->rc = rc;
    q->done(q);
}

/* Ends requests with an error. The requests got no timestamps, so clients may repeat them on any store. */
static void refuse(struct pd_tso *t, struct list *requests, err_t rc,
                   const struct region_hint *hint, const char *why)
{
    struct list all;
    list_init(&all);
    list_splice(&all, requests);
    while (!list_empty(&all)) {
        struct pd_tso_request *q = container_of(all.next, struct pd_tso_request, node);
        q->hint = hint != NULL ? *hint : (struct region_hint){ 0 };
        request_end(t, q, err_set(&q->error, rc, "%s", why));
    }
}

/* Called when the requests in `being_proved` need another proof. Moves them back to the front of `waiting`, because
 * they have waited longest. */
static void wait_for_next_proof(struct pd_tso *t)
{
    /* list_splice() can only append: join the two lists in `being_proved`, then move the result */
    list_splice(&t->being_proved, &t->waiting);
    list_splice(&t->waiting, &t->being_proved);
}

/* ---- The clock ---------------------------------------------------------------------------- */

/* Returns the time for new timestamps in ms: that of the wall clock, unless the hybrid logical clock (HLC) shows that
 * the wall clock is wrong. Then it is the time of the HLC. There are two cases:
 * - The wall clock is ahead of the HLC. region_hlc() follows a correct wall clock at once, so the wall clock has
 *   jumped ahead. If it were used, a window could be saved a year ahead, and all later leaders would have to continue
 *   above it.
 * - The wall clock is behind the HLC by more than BEHIND_MS, so it was set back. A read at a timestamp of that time
 *   would miss writes. */
static uint64_t trusted_ms(const struct pd_tso *t)
{
    uint64_t ms = env_wall(t->env) / 1000000, hlc_ms = hlc_physical(region_hlc(t->regions));
    return ms > hlc_ms || ms + BEHIND_MS < hlc_ms ? hlc_ms : ms;
}

/* ---- The window --------------------------------------------------------------------------- */

/* Called when the write of a new window has ended. Before waiting requests get timestamps, this store proves again that
 * it leads region 1: another store may lead by now. */
static void window_write_ended(struct region_write *w)
{
    struct pd_tso *t = container_of(w, struct pd_tso, save);
    uint64_t window_end_ms = t->saving_ms;
    t->saving_ms = 0;
    t->needs_window = false;
    err_t rc = w->rc;
    if (rc == ERR_OK && region_write_result(w, 0)->rc == ERR_OK) {
        tso_window_saved(&t->tso, window_end_ms);
        t->stats.windows++;
        t->stats.window_end_ms = window_end_ms;
    } else {
        /* another leader may have saved a later window, so the oracle must be started again */
        t->term = 0;
        if (rc != ERR_OK) {
            /* If region_propose() refuses the write at once, serve() has not moved the requests from `being_proved`
             * back to `waiting` yet. So they are moved here, and refused too. */
            list_splice(&t->waiting, &t->being_proved);
            refuse(t, &t->waiting, rc == ERR_NOT_LEADER ? rc : ERR_UNAVAILABLE,
                   rc == ERR_NOT_LEADER ? &w->hint : NULL,
                   rc == ERR_NOT_LEADER ? w->error.msg
                                        : "the window could not be saved: no stamp was allocated");
        }
    }
    prove(t);
}

/* Starts to save a new window, which ends at `window_end_ms`. Does nothing while another window is being saved. */
static void save_window(struct pd_tso *t, uint64_t window_end_ms)
{
    struct err e = { 0 };
    if (t->saving_ms != 0 || t->closing)
        return;
    buf_clear(&t->body);
    PB_ENCODE(&t->body, PB(TsoWindow, .window_ms = window_end_ms));
    t->body_bytes = buf_bytes(&t->body);
    err_t rc = command_decode(COMMAND_TSO, t->body_bytes, &t->command, &e);
    assert(rc == ERR_OK); /* our own bytes */
    (void)rc;
    t->saving_ms = window_end_ms;
    t->save = (struct region_write){ .commands = &t->command,
                                     .bodies = &t->body_bytes,
                                     .count = 1,
                                     .deadline = env_now(t->env) + TIMEOUT_NS,
                                     .write_class = WRITE_UPKEEP,
                                     .done = window_write_ended };
    region_propose(t->regions, &t->save);
}

/* Starts the oracle in a new term. This store leads region 1, and has applied everything that was committed before,
 * including the former leader's window. storage_init() writes the first window, so a missing window means that data was
 * lost. The only exception is a region 1 that has applied no write yet: an earlier version of Flotilla may have
 * created it without a window. */
static err_t start_oracle(struct pd_tso *t, raft_term term, struct err *e)
{
    struct region_info info = { 0 };
    (void)!region_info(t->regions, REGION_SYSTEM, &info);
    err_t rc = tso_start(&t->tso, t->config.count_max, t->config.window_ms, trusted_ms(t),
                         storage_tso_window(t->store), /* first_start */ info.applied_hlc == 0,
                         /* guard_ms */ 0, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not start the timestamp oracle");
    t->needs_window = false;
    t->term = term;
    t->stamps_at_renewal = t->stats.stamps;
    return ERR_OK;
}

/* ---- Timestamps --------------------------------------------------------------------------- */

/* Gives `q` its timestamps, or an error. False: it has to wait. */
static bool serve_one(struct pd_tso *t, struct pd_tso_request *q, uint64_t now_ms)
{
    struct tso_answer answer;
    err_t rc = tso_take(&t->tso, now_ms, q->count, &answer, &q->error);
    if (rc != ERR_OK) {
        request_end(t, q, rc);
        return true;
    }
    switch (answer.kind) {
    case TSO_STAMPS:
        q->first = answer.first;
        t->stats.stamps += q->count;
        t->stats.last = answer.first + q->count - 1;
        request_end(t, q, ERR_OK);
        return true;
    case TSO_WINDOW:
        t->needs_window = true;
        save_window(t, answer.window_end_ms);
        return false;
    case TSO_WAIT:
        t->stats.waits++;
        env_timer_start(t->env, &t->timer,
                        answer.until_ms > now_ms ? (answer.until_ms - now_ms) * 1000000 : 0);
        return false;
    }
    return false;
}

/* Gives timestamps to the requests in `being_proved`. If one needs a new window, or has to wait for the clock, it
 * returns to `waiting` with all that follow it. Saves the next window early if the present one ends soon. */
static void serve(struct pd_tso *t)
{
    uint64_t now = env_now(t->env), now_ms = trusted_ms(t);
    while (!list_empty(&t->being_proved)) {
        struct pd_tso_request *q = container_of(t->being_proved.next, struct pd_tso_request, node);
        if (q->deadline <= now)
            request_end(t, q,
                        err_set(&q->error, ERR_DEADLINE_EXCEEDED,
                                "the deadline passed before a stamp was allocated"));
        else if (!serve_one(t, q, now_ms))
            break;
    }
    wait_for_next_proof(t);
    if (t->stats.stamps == t->stamps_at_renewal)
        return; /* an idle oracle saves nothing */
    uint64_t next_end_ms = tso_window_wanted(&t->tso, now_ms);
    if (next_end_ms != 0 && t->saving_ms == 0) {
        t->stamps_at_renewal = t->stats.stamps;
        save_window(t, next_end_ms);
    }
}

/* Timer callback: starts the next proof that this store leads region 1. The last proof was inconclusive, or requests
 * had to wait for the clock. */
static void timer_fire(struct env_timer *timer)
{
    prove(container_of(timer, struct pd_tso, timer));
}

/* ---- The proof of leadership (a region_barrier(), like a ReadIndex) ----------------------- */

/* Returns true if this store has led without a break since the proof began, and had applied an entry of its term at
 * that time. Sets `term` to this term. False: another store may have led and given timestamps meanwhile, and this store
 * may lack the window that the other store has saved. */
static bool proof_holds(const struct pd_tso *t, raft_term *term)
{
    return region_leads(t->regions, REGION_SYSTEM, term) && *term == t->proof_term;
}

/* Called when the attempt to prove leadership is finished: gives the waiting requests their timestamps, refuses them,
 * or lets them wait for another proof. */
static void proof_ended(struct region_barrier *b)
{
    struct pd_tso *t = container_of(b, struct pd_tso, barrier);
    raft_term term = 0;
    t->proving = false;
    if (b->rc != ERR_OK) {
        t->term = 0;
        refuse(t, &t->being_proved, b->rc, &b->hint, b->error.msg);
    } else if (t->closing) {
        refuse(t, &t->being_proved, ERR_UNAVAILABLE, NULL, "the node is stopping");
    } else if (!proof_holds(t, &term) || region_awaits_clocks(t->regions)) {
        t->term = 0;
        wait_for_next_proof(t);
        env_timer_start(t->env, &t->timer, AGAIN_NS);
    } else if (region_doubts_clock(t->regions)) {
        refuse(t, &t->being_proved, ERR_UNAVAILABLE, NULL,
               "the clock of this machine is far ahead of those of other stores: correct it");
    } else if (term == t->term || t->saving_ms == 0) {
        /* the oracle runs in this term already, or can be started, because no window is being saved */
        err_t rc = term == t->term ? ERR_OK : start_oracle(t, term, &b->error);
        if (rc == ERR_OK)
            serve(t);
        else
            refuse(t, &t->being_proved, rc, NULL, b->error.msg);
    } else { /* a window of an earlier term is being saved: start the oracle after that write */
        t->term = 0;
        wait_for_next_proof(t);
    }
    prove(t);
}

/* Returns true if a proof cannot start, or would be useless because a window must be saved first. */
static bool proof_has_to_wait(const struct pd_tso *t)
{
    return t->proving || t->closing || env_timer_active(&t->timer) ||
           (t->saving_ms != 0 && (t->term == 0 || t->needs_window));
}

/* Starts one proof of leadership for all waiting requests; proof_ended() continues. Requests that arrive later need the
 * next proof (Raft thesis 6.4). */
static void prove(struct pd_tso *t)
{
    if (proof_has_to_wait(t) || list_empty(&t->waiting))
        return;
    list_splice(&t->being_proved, &t->waiting);
    t->proving = true;
    t->proof_term = 0;
    (void)region_leads(t->regions, REGION_SYSTEM, &t->proof_term);
    t->barrier = (struct region_barrier){ .region_id = REGION_SYSTEM,
                                          .deadline = env_now(t->env) + TIMEOUT_NS,
                                          .done = proof_ended };
    region_barrier(t->regions, &t->barrier);
}

/* ---- The interface ------------------------------------------------------------------------ */

struct pd_tso *pd_tso_open(struct env *env, struct storage *store, struct region_store *regions,
                           const struct pd_tso_config *config)
{
    struct pd_tso *t = must_calloc(1, sizeof *t);
    t->env = env;
    t->store = store;
    t->regions = regions;
    t->config = *config;
    t->timer.fire = timer_fire;
    list_init(&t->waiting);
    list_init(&t->being_proved);
    return t;
}

void pd_tso_stop(struct pd_tso *t)
{
    t->closing = true;
    env_timer_stop(t->env, &t->timer);
    refuse(t, &t->waiting, ERR_UNAVAILABLE, NULL, "the node is stopping");
}

void pd_tso_close(struct pd_tso *t)
{
    if (t == NULL)
        return;
    assert(t->closing && t->saving_ms == 0 && !t->proving); /* the regions have stopped */
    buf_free(&t->body);
    free(t);
}

void pd_tso_get(struct pd_tso *t, struct pd_tso_request *q)
{
    list_init(&q->node);
    q->error.code = ERR_OK;
    q->error.msg[0] = 0;
    q->hint = (struct region_hint){ 0 };
    t->stats.requests++;
    t->stats.waiting++;
    if (t->closing) {
        request_end(t, q, err_set(&q->error, ERR_UNAVAILABLE, "the node is stopping"));
        return;
    }
    if (t->stats.waiting > t->config.waiting_max) {
        request_end(t, q,
                    err_set(&q->error, ERR_SERVER_IS_BUSY,
                            "%u requests wait for stamps: try again later", t->config.waiting_max));
        return;
    }
    list_push_back(&t->waiting, &q->node);
    prove(t);
}

void pd_tso_stats(const struct pd_tso *t, struct pd_tso_stats *ret)
{
    *ret = t->stats;
}
