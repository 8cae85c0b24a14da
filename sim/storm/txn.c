/* Runs clients, callers, watchers and readers of a transactional namespace (sim_txn/load.h) on the nodes of node.c.
 *
 *   a request:  sent --delay--> at a random node --response, delay--> answered
 *                                       '--timeout, crash, loss--> answered with UNDETERMINED; the node may go on
 *
 * A timer drives them, so they also work during scenes. Often they write only some of the keys for a while, or
 * none: then values expire, leases end, tombstones go, and regions hibernate. Or they race: many clients have one
 * habit, strikes are rare, and messages between nodes are often late. */
#include "storm_int.h"

#include "base/container.h"
#include "base/hlc.h"
#include "model/mode.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/value.h"
#include "fields/pdpb.h"
#include "net/method.h"
#include "net/status.h"
#include "node/bare.h"
#include "sim_storm/limits.h"
#include "sim_txn/load.h"

#define WAIT_MAX_NS (240 * SECOND) /* for each of the final checks */

enum { RACERS = 8 }; /* clients, while storm.is_race */

struct storm_txns {
    struct storm *storm;
    struct tracker tracker;
    struct sim_txn_host client_host, caller_host, watcher_host, reader_host;
    struct sim_txn_clients *clients;
    struct sim_txn_callers *callers;
    struct sim_txn_watchers *watchers;
    struct sim_txn_readers *readers;
    struct env_timer timer;
    uint64_t wake_ns[SIM_TXN_CLIENTS_MAX], watcher_wake_ns[SIM_TXN_WATCHERS_MAX];
    uint64_t caller_wake_ns[SIM_TXN_CLIENTS_MAX], reader_wake_ns[SIM_TXN_READERS_MAX];
    uint64_t focus_until_ns;
    struct mode mode;   /* of the namespace; nodes may still have an earlier one */
    uint64_t switch_ns; /* when the history is next turned on or off */
    uint64_t revision;  /* the newest one of the app */
    bool is_healthy;    /* no fault or change of a region is to come, and limits leave time */
    unsigned requests;  /* that their senders wait for */
};

struct request {
    struct storm_txns *owner;
    struct env_timer timer; /* on the clients' machine: the arrival, the timeout, then the answer */
    enum sender { CLIENT, CALLER, WATCHER, READER } sender;
    size_t item;
    uint16_t method;
    struct buf body, response;
    unsigned tries;
    err_t rc;
    struct storm_machine *machine;
    bool timed_out;
};

/* ---- Requests -------------------------------------------------------------------------------- */

static void after_delay(struct request *q, void (*fire)(struct env_timer *timer))
{
    struct storm *s = q->owner->storm;
    /* like a client's backoff: a short run must not spend its time on refusals */
    bool is_outage =
        q->rc == ERR_NOT_LEADER || q->rc == ERR_UNAVAILABLE || q->rc == ERR_WRITE_FENCED;
    uint64_t backoff_ns = s->is_short && is_outage ? storm_random(s, 0, 60 * MS) : 0;
    q->timer.fire = fire;
    env_timer_start(sim_world_env(s->home), &q->timer,
                    backoff_ns + storm_random_scaled(s, 20000, s->draw.wire.delay_max_ns));
}

static void answer(struct request *q, err_t rc, struct bytes response)
{
    static const char *const names[] = { "transactions", "calls", "watches", "snapshots" };
    struct storm_txns *t = q->owner;
    storm_trace(t->storm, "txn", "%s %zu: method 0x%04x at s%u -> %s", names[q->sender], q->item,
                q->method, q->machine != NULL ? (unsigned)q->machine->id : 0, err_name(rc));
    t->requests--;
    if (q->sender == WATCHER)
        sim_txn_watchers_answer(t->watchers, q->item, rc, response);
    else if (q->sender == READER)
        sim_txn_readers_answer(t->readers, q->item, rc, response);
    else if (q->sender == CALLER)
        sim_txn_callers_answer(t->callers, q->item, rc, response);
    else
        sim_txn_clients_answer(t->clients, q->item, rc, response);
}

static void request_free(struct request *q)
{
    buf_free(&q->body);
    buf_free(&q->response);
    free(q);
}

static void response_arrives(struct env_timer *timer)
{
    struct request *q = container_of(timer, struct request, timer);
    answer(q, q->rc, buf_bytes(&q->response));
    request_free(q);
}

static void times_out(struct env_timer *timer)
{
    struct request *q = container_of(timer, struct request, timer);
    q->timed_out = true;
    answer(q, ERR_UNDETERMINED, BYTES(""));
}

static void request_arrives(struct env_timer *timer);

/* True if the status asks the client to try again. A batch over two regions has to be divided first. */
static bool is_transient(const struct request *q)
{
    return q->rc == ERR_NOT_LEADER || q->rc == ERR_REGION_NOT_FOUND || q->rc == ERR_UNAVAILABLE ||
           q->rc == ERR_SERVER_IS_BUSY || q->rc == ERR_WRITE_FENCED ||
           (q->rc == ERR_EPOCH_NOT_MATCH && q->method != NET_BATCH);
}

/* In a healthy cluster each request must get through. Only one node of five may have its region. */
static void try_again(struct request *q, uint32_t backoff_ms)
{
    enum { TRIES_MAX = 100 };
    if (++q->tries == TRIES_MAX)
        tracker_fail(&q->owner->tracker, "after all faults ended, method 0x%04x keeps getting %s",
                     q->method, err_name(q->rc));
    after_delay(q, request_arrives);
    if (backoff_ms > 0) /* a store keeps its last sample of the compaction debt for a while */
        env_timer_start(sim_world_env(q->owner->storm->home), &q->timer, backoff_ms * MS);
}

static void node_responds(void *request, struct bytes response)
{
    struct request *q = request;
    struct storm *s = q->owner->storm;
    if (q->timed_out) {
        request_free(q);
        return;
    }
    bool is_lost =
        q->machine->dead ||
        (!s->calm && storm_chance(s, s->draw.wire.loss_ppm + s->draw.aim.unanswered_ppm));
    if (is_lost && !q->machine->dead)
        storm_aim_moment(q->machine, STORM_UNANSWERED, /* any key */ TRACKER_KEYS);
    q->rc = is_lost ? ERR_UNDETERMINED : net_status_of(response).code;
    env_timer_stop(sim_world_env(s->home), &q->timer);
    if (q->owner->is_healthy && is_transient(q)) {
        try_again(q, net_status_of(response).backoff_ms);
        return;
    }
    if (!is_lost)
        must_append(&q->response, response);
    after_delay(q, response_arrives);
}

/* A client often gives up before the deadline that the node knows, so a repetition can meet its original. */
static void request_arrives(struct env_timer *timer)
{
    struct request *q = container_of(timer, struct request, timer);
    struct storm *s = q->owner->storm;
    struct storm_machine *m = q->machine = storm_machine_random(s);
    if (m == NULL) {
        q->rc = ERR_UNAVAILABLE;
        after_delay(q, response_arrives);
        return;
    }
    uint64_t max_ns = s->calm ? 60 * SECOND : s->draw.txn.timeout_max_ns;
    uint64_t min_ns =
        s->calm && (q->sender == CALLER || q->owner->is_healthy) ? max_ns : max_ns / 32;
    uint64_t deadline = env_now(m->env) + storm_random_scaled(s, min_ns, 2 * max_ns);
    q->timer.fire = times_out;
    env_timer_start(sim_world_env(s->home), &q->timer, storm_random_scaled(s, min_ns, max_ns));
    storm_aim_moment(m, STORM_ASKED, /* any key */ TRACKER_KEYS);
    struct buf body = { 0 };
    must_append(&body, buf_bytes(&q->body));
    node_bare_ask(m->node, q->method, &body, deadline, node_responds, q);
    storm_machine_wake(m);
}

static void send(struct storm_txns *t, enum sender sender, size_t item, uint16_t method,
                 struct buf *body)
{
    struct request *q = must_malloc(sizeof *q);
    *q = (struct request){
        .owner = t, .sender = sender, .item = item, .method = method, .body = buf_take(body)
    };
    t->requests++;
    after_delay(q, request_arrives);
}

static void client_sends(void *txns, size_t item, uint16_t method, struct buf *body)
{
    send(txns, CLIENT, item, method, body);
}

static void caller_sends(void *txns, size_t item, uint16_t method, struct buf *body)
{
    send(txns, CALLER, item, method, body);
}

static void watcher_sends(void *txns, size_t item, uint16_t method, struct buf *body)
{
    send(txns, WATCHER, item, method, body);
}

static void reader_sends(void *txns, size_t item, uint16_t method, struct buf *body)
{
    send(txns, READER, item, method, body);
}

static uint64_t latest_stamp(void *txns)
{
    const struct storm *s = ((struct storm_txns *)txns)->storm;
    uint64_t wall_ns =
        env_wall(sim_world_env(s->home)) + s->skipped_ns + (uint64_t)s->clock_error_max_ns;
    return hlc_pack(wall_ns / MS + s->draw.region.hlc_window_ms + s->draw.region.max_offset_ms, 0);
}

static void trace(void *txns, const char *line)
{
    storm_trace(((struct storm_txns *)txns)->storm, "txn", "%s", line);
}

/* ---- Revisions of the app ---- */

void storm_txns_push(struct storm_machine *m)
{
    struct storm *s = m->storm;
    struct value files = { 0 };
    unsigned tags = 0;
    if (s->draw.txn.callers + s->draw.txn.readers == 0)
        return;
    m->revision = s->txns->revision;
    sim_txn_app_files((unsigned)(m->revision % SIM_TXN_TAGS), &files);
    node_bare_push(m->node, STORM_TXN_NS, &files, m->revision);
    value_put_nil(&files);
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (s->machines[i].node != NULL)
            tags |= 1u << s->machines[i].revision % SIM_TXN_TAGS;
    sim_txn_callers_allow(s->txns->callers, tags);
}

/* There is a new one every few seconds, which the nodes get one after the other. */
static void change_revisions(struct storm *s)
{
    struct storm_machine *m = storm_machine_random(s);
    s->txns->revision += prng_below(&s->prng, 6 * SECOND) < s->draw.txn.think_max_ns;
    if (m != NULL && m->revision != s->txns->revision)
        storm_txns_push(m);
}

/* ---- The mode of the namespace ---- */

void storm_txns_heartbeat(struct storm_machine *m)
{
    struct storm *s = m->storm;
    struct buf mode = { 0 }, ns = { 0 }, records = { 0 };
    must(mode_put_stored(&s->txns->mode, BYTES(""), &mode));
    pb_append_u64(&ns, PB_NAMESPACE_ID, STORM_TXN_NS);
    pb_append_bytes(&ns, PB_NAMESPACE_NAME, BYTES("txn"));
    pb_append_bytes(&ns, PB_NAMESPACE_MODE, buf_bytes(&mode));
    pb_append_item(&records, PB_STORE_HEARTBEAT_RESPONSE_NAMESPACES, buf_bytes(&ns));
    node_bare_heartbeat(m->node, buf_bytes(&records));
    m->history_since = s->txns->mode.history_since;
    buf_free(&mode);
    buf_free(&ns);
    buf_free(&records);
    bool is_cut_off = !s->calm && storm_chance(s, 15 * PERCENT);
    m->heartbeat_ns = storm_now(s) + storm_random(s, 0, is_cut_off ? 15 * SECOND : SECOND);
}

void storm_txns_confirm_mode(struct storm_machine *m)
{
    if (m->history_since == m->storm->txns->mode.history_since)
        node_bare_heartbeat(m->node, /* records */ BYTES(""));
}

/* After the faults the history stays on. */
static void change_modes(struct storm_txns *t)
{
    struct storm *s = t->storm;
    struct storm_machine *m = storm_machine_random(s);
    bool is_on = t->mode.history_s != 0;
    if (m == NULL)
        return;
    if (s->draw.txn.switches_history && (s->calm ? !is_on : storm_now(s) >= t->switch_ns)) {
        t->mode = mode_with_history(&t->mode, is_on ? 0 : s->draw.txn.history_s,
                                    region_hlc_certain(m->regions));
        if (t->reader_host.history_began == 0)
            t->reader_host.history_began = t->mode.history_since;
        t->switch_ns = storm_now(s) + storm_random(s, 0, is_on ? 4 * SECOND : 12 * SECOND);
        storm_trace(s, "txn", "the history is turned %s", is_on ? "off" : "on");
    }
    if (storm_now(s) >= m->heartbeat_ns)
        storm_txns_heartbeat(m);
}

/* ---- The load -------------------------------------------------------------------------------- */

static void check_tracker(const struct storm_txns *t)
{
    if (t->tracker.error.code != ERR_OK)
        storm_fail(t->storm, "%s", t->tracker.error.msg);
}

/* Returns true if the time has come, and then sets the next one. A few pauses are longer than the retention. */
static bool is_due(struct storm *s, uint64_t *wake_ns)
{
    if (storm_now(s) < *wake_ns)
        return false;
    bool is_long = prng_below(&s->prng, 10 * SECOND) < s->draw.txn.think_max_ns;
    *wake_ns = storm_now(s) + storm_random(s, 0, is_long ? 4 * SECOND : s->draw.txn.think_max_ns);
    return true;
}

/* `late_ppm`: probability that a message between nodes is so late that whole transactions overtake it. */
static void set_net(struct storm *s, uint32_t late_ppm)
{
    struct sim_net net = sim_world_net_default();
    net.latency_max_ns = s->draw.wire.delay_max_ns;
    net.reset_per_million = s->draw.wire.loss_ppm / 20;
    net.late_per_million = late_ppm;
    net.late_max_ns = 40 * MS;
    sim_world_set_net(s->home, &net);
}

static void choose_keys(struct storm_txns *t)
{
    struct storm *s = t->storm;
    /* the locks of calls would slow a race down */
    uint64_t percent = storm_random(s, s->draw.txn.callers > 0 ? 60 : 0, 99);
    enum sim_txn_habit habit = storm_chance(s, 30 * PERCENT) ? SIM_TXN_SKEW
                               : percent < 50                ? SIM_TXN_GUESSES
                               : percent < 68                ? SIM_TXN_LEASES
                                                             : SIM_TXN_MIXED;
    s->is_race = habit != SIM_TXN_MIXED;
    t->focus_until_ns =
        storm_now(s) + storm_random_scaled(s, 200 * MS, s->is_race ? SECOND : 4 * SECOND);
    unsigned keys = (unsigned)storm_random(s, 0, (1u << TRACKER_KEYS) - 1);
    sim_txn_clients_focus(t->clients, storm_chance(s, 60 * PERCENT) ? keys : 0, habit);
    set_net(s, (uint32_t)storm_random_scaled(s, s->is_race ? 50000 : 1000,
                                             s->is_race ? 200000 : 50000));
    bool all_pause = !s->is_race && storm_chance(s, 10 * PERCENT);
    bool callers_pause = /* they have no focus */
        all_pause || habit == SIM_TXN_SKEW || storm_chance(s, 15 * PERCENT);
    for (unsigned i = 0; i < SIM_TXN_CLIENTS_MAX; i++) {
        t->wake_ns[i] = all_pause ? t->focus_until_ns : t->wake_ns[i];
        t->caller_wake_ns[i] = callers_pause ? t->focus_until_ns : t->caller_wake_ns[i];
    }
}

static void tick(struct env_timer *timer)
{
    struct storm_txns *t = container_of(timer, struct storm_txns, timer);
    struct storm *s = t->storm;
    bool acts = !s->calm && !s->quiet;
    check_tracker(t);
    storm_nodes_update(s);
    change_modes(t);
    if (acts && storm_now(s) >= t->focus_until_ns)
        choose_keys(t);
    for (unsigned i = 0; acts && i < (s->is_race ? RACERS : s->draw.txn.clients); i++)
        if (is_due(s, &t->wake_ns[i]))
            sim_txn_client_act(t->clients, i);
    if (acts)
        change_revisions(s);
    for (unsigned i = 0; acts && i < s->draw.txn.callers; i++)
        if (is_due(s, &t->caller_wake_ns[i]))
            sim_txn_caller_act(t->callers, i);
    for (unsigned i = 0; acts && i < s->draw.txn.watchers; i++)
        if (is_due(s, &t->watcher_wake_ns[i]))
            sim_txn_watcher_poll(t->watchers, i);
    for (unsigned i = 0; acts && i < s->draw.txn.readers; i++)
        if (is_due(s, &t->reader_wake_ns[i]))
            sim_txn_reader_act(t->readers, i);
    env_timer_start(sim_world_env(s->home), timer, acts ? s->draw.txn.think_max_ns / 2 : 100 * MS);
}

void storm_txns_disturb(struct storm *s)
{
    if (s->txns != NULL)
        tracker_disturb(&s->txns->tracker);
}

static void record_change(void *machine, const struct txn_change *change)
{
    struct storm_machine *m = machine;
    struct tracker *tracker = &m->storm->txns->tracker;
    unsigned key = tracker_key_at(change->key);
    if (key < TRACKER_KEYS &&
        change->stamp > tracker->keys[key].newest) /* no other replica has it yet */
        storm_aim_moment(m,
                         change->lock.commit != 0    ? STORM_COMMITTED
                         : change->lock.attempt != 0 ? STORM_LOCKED
                                                     : STORM_WRITTEN,
                         key);
    tracker_apply(tracker, change);
}

void storm_txns_observe(struct storm_machine *m)
{
    m->config.applies_change = record_change;
    m->config.user = m;
}

void storm_txns_begin(struct storm *s)
{
    struct storm_txns *t = s->txns = must_calloc(1, sizeof *t);
    set_net(s, /* late_ppm */ 0);
    t->storm = s;
    t->mode = mode_make_txn(s->draw.txn.retention_s);
    if (s->draw.txn.switches_history)
        t->switch_ns =
            storm_now(s) + storm_random(s, 2 * SECOND, s->is_short ? 3 * SECOND : 8 * SECOND);
    else if (s->draw.txn.history_s != 0)
        t->mode = mode_with_history(&t->mode, s->draw.txn.history_s, /* from its creation */ 0);
    tracker_init(&t->tracker);
    t->client_host = (struct sim_txn_host){ .tracker = &t->tracker,
                                            .prng = &s->prng,
                                            .ns = STORM_TXN_NS,
                                            .retention_s = s->draw.txn.retention_s,
                                            .history_s = s->draw.txn.history_s,
                                            .switches_history = s->draw.txn.switches_history,
                                            .forgets_clients = s->draw.sessions_max != 0,
                                            .skips_busy_keys = s->is_short && s->seed % 8 != 0,
                                            .history_cut = s->copies.history_cut,
                                            .send = client_sends,
                                            .clock = latest_stamp,
                                            .trace = s->trace != NULL ? trace : NULL,
                                            .self = t,
                                            .checked = &s->result->counts.transactions };
    t->caller_host = t->watcher_host = t->reader_host = t->client_host;
    t->reader_host.send = reader_sends;
    t->reader_host.checked = &s->result->counts.snapshot_reads;
    t->readers = sim_txn_readers_new(&t->reader_host);
    t->caller_host.send = caller_sends;
    t->caller_host.checked = &s->result->counts.calls;
    t->callers = sim_txn_callers_new(&t->caller_host, s->draw.txn.callers);
    t->revision = 1;
    t->watcher_host.send = watcher_sends;
    t->watcher_host.checked = &s->result->counts.watched;
    t->clients = sim_txn_clients_new(&t->client_host, s->draw.txn.values);
    t->watchers = sim_txn_watchers_new(&t->watcher_host);
    t->timer.fire = tick;
    env_timer_start(sim_world_env(s->home), &t->timer, 2 * SECOND);
}

/* ---- The end --------------------------------------------------------------------------------- */

/* Runs the stores for a moment, and until all requests are answered. Returns false if `until_ns` has passed. */
static bool run_on(struct storm *s, uint64_t until_ns)
{
    do {
        storm_run_for(s, 100 * MS);
        storm_machines_update(s);
    } while (s->txns->requests > 0);
    return storm_now(s) < until_ns;
}

static void wait_for_sweepers(struct storm *s)
{
    uint64_t until_ns = storm_now(s) + WAIT_MAX_NS;
    for (unsigned i = 0; i < s->draw.stores; i++)
        for (unsigned key = 0; key < TRACKER_KEYS; key++) {
            const struct tracker_key *k = &s->txns->tracker.keys[key];
            const char *what;
            while ((what = sim_txn_find_remains(s->machines[i].storage, STORM_TXN_NS, key,
                                                &k->states[k->count - 1])) != NULL)
                if (!run_on(s, until_ns))
                    storm_fail(s, "long after the last transaction, store %u keeps %s at key %u",
                               i + 1, what, key);
        }
}

static void count_changes(const struct tracker *tr, struct storm_counts *counts)
{
    for (const struct tracker_key *k = tr->keys; k < tr->keys + TRACKER_KEYS; k++)
        for (const struct tracker_state *state = k->states + 1; state < k->states + k->count;
             state++)
            if (state->kind == TXN_CHANGE_EXPIRE)
                ++*(state[-1].lease_state != 0 ? &counts->ended_leases : &counts->expiries);
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++)
        counts->timers += q->call.is_timer && tracker_has_written(q);
    counts->disturbed_commits = tr->disturbed_commits;
    counts->unchecked = tr->unchecked;
}

/* Sweepers can leave something behind only after the last write of a key. So a run has several last writes. */
static void write_and_sweep(struct storm *s)
{
    uint64_t until_ns = storm_now(s) + WAIT_MAX_NS, committed = s->result->counts.transactions;
    sim_txn_clients_focus(s->txns->clients, /* all keys */ 0, SIM_TXN_MIXED);
    while (s->result->counts.transactions < committed + TRACKER_KEYS) {
        for (unsigned i = 0; i < s->draw.txn.clients; i++)
            sim_txn_client_act(s->txns->clients, i);
        if (!run_on(s, until_ns))
            storm_fail(s, "after all faults ended, too few transactions commit");
    }
    wait_for_sweepers(s);
}

/* Regions go on changing, because waiters must follow them. */
static void finish_calls(struct storm *s)
{
    s->draw.scene_every_ns = s->draw.aim_ppm = 0; /* these bring faults with the changes */
    while (!sim_txn_callers_finish(s->txns->callers, storm_now(s))) {
        if (storm_chance(s, 10 * PERCENT))
            storm_change_step(s);
        storm_run_for(s, 50 * MS);
        storm_machines_update(s);
    }
    check_tracker(s->txns);
    storm_check_settles(s, "after the calls");
}

void storm_txns_finish(struct storm *s)
{
    enum { LAST_WRITES = 6 };
    struct storm_txns *t = s->txns;
    struct sim_net net = sim_world_net_default();
    unsigned key;
    sim_world_set_net(s->home, &net);
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++) {
        limits_give_time(&m->txn_limits);
        if (m->txn_limits.sweep.pause_ms < 200) /* its ticks would take most of the time */
            m->txn_limits.sweep.pause_ms = 200;
    }
    if (s->draw.txn.callers > 0)
        finish_calls(s);
    t->is_healthy = true;
    while (!sim_txn_clients_contend(t->clients, storm_now(s))) {
        storm_run_for(s, 20 * MS);
        storm_machines_update(s);
    }
    check_tracker(t);
    wait_for_sweepers(s);
    for (unsigned i = 0; i < (s->is_short ? 1 : LAST_WRITES); i++)
        write_and_sweep(s);
    uint64_t until_ns = storm_now(s) + WAIT_MAX_NS;
    while (s->draw.txn.watchers > 0 &&
           (key = sim_txn_watcher_lags_at(t->watchers, 0)) < TRACKER_KEYS) {
        sim_txn_watcher_poll(t->watchers, 0);
        if (!run_on(s, until_ns))
            storm_fail(s, "after all faults ended, a watcher's mark of key %u stays behind", key);
    }
    for (uint64_t before = s->result->counts.snapshot_reads;
         s->draw.txn.readers > 0 && s->result->counts.snapshot_reads < before + TRACKER_KEYS;) {
        sim_txn_reader_act(t->readers, 0);
        if (!run_on(s, until_ns))
            storm_fail(s, "after all faults ended, no snapshot can be read");
    }
    tracker_check(&t->tracker);
    sim_txn_readers_check(t->readers);
    check_tracker(t);
    count_changes(&t->tracker, &s->result->counts);
    env_timer_stop(sim_world_env(s->home), &t->timer);
    s->has_nodes = false;
}

void storm_txns_end(struct storm *s)
{
    struct storm_txns *t = s->txns;
    check_tracker(t);
    sim_txn_clients_free(t->clients);
    sim_txn_callers_free(t->callers);
    sim_txn_watchers_free(t->watchers);
    sim_txn_readers_free(t->readers);
    tracker_free(&t->tracker);
    free(t);
}
