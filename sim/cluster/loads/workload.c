/* Chooses which operations are sent, and when. Each client has several slots, and a slot has at most one operation in
 * flight. workload.h has an overview. */
#include "workload_int.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/duration.h"
#include "base/must.h"

#define PROBE_NS (15 * SECOND)
enum { STALE_MS_MAX = 3000, STAMPS_BACK_MAX = 30 };

/* ---- Slots -------------------------------------------------------------------------------------------------- */

/* Prints the part of a request that concerns one key: "k03", "k03 = 17", "k03 = 17 if 4". 17 is the number of the
 * write, and 4 the expected version. */
static int print_key_op(const struct key_op *p, char *out, size_t cap)
{
    char value[32] = "", condition[32] = "";
    if (p->kind == SIM_CLIENT_PUT || p->kind == SIM_CLIENT_CAS)
        snprintf(value, sizeof value, " = %" PRIu64, p->number);
    if (p->kind == SIM_CLIENT_CAS || p->conditional)
        snprintf(condition, sizeof condition, " if %" PRIu64, p->expected);
    return snprintf(out, cap, "%s%s%s", p->text, value, condition);
}

/* Prints a request: "put k03 = 17", "scan k03 to k09", "batch put k03 = 17, delete k04", "tso 5", "get k03 at
 * 115821..." */
static void print_request(const struct slot *s, char *out, size_t cap)
{
    const struct sim_client_op *op = &s->op;
    size_t len = (size_t)snprintf(out, cap, "%s ", sim_client_kind_name(op->kind));
    if (op->kind == SIM_CLIENT_TSO)
        len += (size_t)snprintf(out + len, cap - len, "%u", op->count);
    else if (op->kind == SIM_CLIENT_SCAN || op->kind == SIM_CLIENT_CAS_SCAN)
        len += (size_t)snprintf(out + len, cap - len, "%s to %s", s->key_ops[0].text, s->end);
    else if (op->kind == SIM_CLIENT_BATCH)
        for (unsigned i = 0; i < s->key_op_count; i++) {
            len += (size_t)snprintf(out + len, cap - len, "%s%s ", i > 0 ? ", " : "",
                                    sim_client_kind_name(s->key_ops[i].kind));
            len += (size_t)print_key_op(&s->key_ops[i], out + len, cap - len);
        }
    else
        len += (size_t)print_key_op(&s->key_ops[0], out + len, cap - len);
    if (op->at != 0)
        len += (size_t)snprintf(out + len, cap - len, " at %" PRIu64, op->at);
    if (op->stale_ms != 0)
        snprintf(out + len, cap - len, " of the last %" PRIu64 " ms", op->stale_ms);
}

/* Prints the rows of a page: "k03 = 17, k05 = 4" */
static void print_rows(struct bytes rows, char *out, size_t cap)
{
    struct sim_client_row row;
    size_t len = 0;
    snprintf(out, cap, "nothing");
    while (len + 40 < cap && sim_client_row(&rows, &row)) { /* a row takes fewer than 40 bytes */
        uint64_t number = 0;
        if (row.value.len >= NUMBER_BYTES)
            memcpy(&number, row.value.data, NUMBER_BYTES);
        len += (size_t)snprintf(out + len, cap - len, "%s%.*s = %" PRIu64, len > 0 ? ", " : "",
                                (int)(row.key.len < 8 ? row.key.len : 8),
                                (const char *)row.key.data, number);
    }
}

static void print_result(const struct slot *s, char *out, size_t cap)
{
    static const char *const outcomes[] = { "", "not done: ", "UNDETERMINED: " };
    const struct sim_client_op *op = &s->op;
    uint64_t number = 0;
    if (op->result.len >= NUMBER_BYTES)
        memcpy(&number, op->result.data, NUMBER_BYTES);
    if (op->outcome != SIM_CLIENT_DONE)
        snprintf(out, cap, "%s%s", outcomes[op->outcome],
                 op->code != 0 ? err_name((err_t)op->code) : "no answer");
    else if (op->kind == SIM_CLIENT_TSO)
        snprintf(out, cap, "%" PRIu64, op->first);
    else if (op->kind == SIM_CLIENT_GET || op->kind == SIM_CLIENT_CAS_GET)
        snprintf(out, cap, op->found ? "%" PRIu64 " version %" PRIu64 : "nothing", number,
                 op->version);
    else if (op->kind == SIM_CLIENT_SCAN || op->kind == SIM_CLIENT_CAS_SCAN)
        print_rows(buf_bytes(&op->result), out, cap);
    else
        snprintf(out, cap, "%s version %" PRIu64 " stamp %" PRIu64, err_name((err_t)op->code),
                 op->version, op->hlc);
}

static void trace_result(const struct slot *s)
{
    const struct sim_client_op *op = &s->op;
    char who[12], request[300], answer[300];
    if (sim_cluster_config(s->w->cluster)->trace == NULL)
        return;
    snprintf(who, sizeof who, "c%u.%u", s->client + 1, s->number + 1);
    print_request(s, request, sizeof request);
    print_result(s, answer, sizeof answer);
    uint64_t us = (sim_cluster_now(s->w->cluster) - s->called_ns) / 1000;
    sim_cluster_trace(s->w->cluster, who,
                      "%-24s -> %s   (%" PRIu64 ".%03" PRIu64 " ms, n%u, try %u)", request, answer,
                      us / 1000, us % 1000, op->endpoint + 1, op->attempts);
}

static void trace_failure(struct sim_client_op *op)
{
    const struct slot *s = container_of(op, struct slot, op);
    char who[12], request[300];
    if (sim_cluster_config(s->w->cluster)->trace == NULL)
        return;
    snprintf(who, sizeof who, "c%u.%u", s->client + 1, s->number + 1);
    print_request(s, request, sizeof request);
    sim_cluster_trace(s->w->cluster, who, "%-24s .. %s from n%u, try %u", request,
                      op->code != 0 ? err_name((err_t)op->code) : "the connection broke",
                      op->endpoint + 1, op->attempts);
}

static void count_result(struct workload *w, const struct sim_client_op *op)
{
    if (op->outcome == SIM_CLIENT_DONE) {
        w->counts.acknowledged++;
        w->counts.kinds[op->kind]++;
        w->counts.conflicts += op->code == ERR_CONFLICT;
    } else if (op->outcome == SIM_CLIENT_UNDETERMINED) {
        w->counts.undetermined++;
    } else {
        w->counts.refused++;
    }
}

static void probe_answered(struct workload *w);

/* Called when an operation has ended: records its result. Then the slot pauses before its next operation, but a probe
 * continues at once. */
static void op_done(struct sim_client_op *op)
{
    struct slot *s = container_of(op, struct slot, op);
    struct workload *w = s->w;
    record_result(s);
    trace_result(s);
    count_result(w, op);
    s->busy = false;
    w->busy--;
    if (s->is_probe) {
        probe_answered(w);
    } else if (!w->stopped && !s->is_extra) {
        /* Some operations start at once, so that the history has events with equal times. */
        bool at_once = prng_chance(&w->prng, 1, 4);
        env_timer_start(sim_cluster_client_env(w->cluster, s->client), &s->think,
                        at_once ? 0 : prng_below(&w->prng, 2 * w->plan.think_ns));
    }
}

/* ---- Choosing and sending operations ------------------------------------------------------------------------- */

/* Adds one key to the operation of the slot. `batch`: number of the batch that writes it; 0: none. The caller must set
 * s->op.expected and s->op.conditional first. */
static void add_key_op(struct slot *s, enum sim_client_kind kind, unsigned key, uint64_t batch)
{
    struct workload *w = s->w;
    struct key_op *p = &s->key_ops[s->key_op_count++];
    p->kind = kind;
    p->key = key;
    p->number = 0;
    snprintf(p->text, sizeof p->text, "k%02u", key);
    p->conditional = kind == SIM_CLIENT_CAS_DELETE && s->op.conditional;
    p->expected = kind == SIM_CLIENT_CAS || p->conditional ? s->op.expected : 0;
    buf_clear(&p->value);
    if (!key_op_writes(p))
        return;
    bool deletes = kind == SIM_CLIENT_DELETE || kind == SIM_CLIENT_CAS_DELETE;
    p->number = writes_begin(
        w->writes, (struct writes_key){ s->client, key, key_op_is_versioned(p) }, deletes, batch);
    if (!deletes)
        record_make_value(w, p->number, &p->value);
}

/* Makes a scan over consecutive keys. */
static void make_scan(struct slot *s, enum sim_client_kind kind, unsigned key)
{
    unsigned end = key + (unsigned)prng_range(&s->w->prng, 2, KEY_OPS_MAX);
    end = end < s->w->plan.keys ? end : s->w->plan.keys;
    do
        add_key_op(s, kind == SIM_CLIENT_SCAN ? SIM_CLIENT_GET : SIM_CLIENT_CAS_GET, key,
                   /* batch */ 0);
    while (++key < end);
    snprintf(s->end, sizeof s->end, "k%02u", key);
    s->op.end = BYTES(s->end);
    s->op.reverse = key % 2 == 1;
    /* with a limit of 2 rows, the page may end before the end key */
    s->op.count = prng_chance(&s->w->prng, 1, 4) ? 2 : 100;
}

/* Makes a batch of writes to consecutive keys. */
static void make_batch(struct slot *s, unsigned key)
{
    static const enum sim_client_kind kinds[] = { SIM_CLIENT_PUT, SIM_CLIENT_PUT, SIM_CLIENT_DELETE,
                                                  SIM_CLIENT_CAS, SIM_CLIENT_CAS_DELETE };
    struct workload *w = s->w;
    unsigned end = key + (unsigned)prng_range(&w->prng, 2, BATCH_MAX);
    end = end < w->plan.keys ? end : w->plan.keys;
    w->batches++;
    do {
        s->op.expected = w->known_versions[s->client][key];
        add_key_op(s, kinds[prng_below(&w->prng, 5)], key, w->batches);
    } while (++key < end);
    for (unsigned i = 0; i < s->key_op_count; i++)
        s->commands[i] = (struct sim_client_command){ .kind = s->key_ops[i].kind,
                                                      .ns = w->plan.hash_ns,
                                                      .key = BYTES(s->key_ops[i].text),
                                                      .value = buf_bytes(&s->key_ops[i].value),
                                                      .expected = s->key_ops[i].expected,
                                                      .conditional = s->key_ops[i].conditional };
    s->op.commands = s->commands;
    s->op.count = s->key_op_count;
}

/* Sets the arguments of the slot's operation and sends it. */
static void start_op(struct slot *s, enum sim_client_kind kind, unsigned key)
{
    struct workload *w = s->w;
    struct sim_client_op *op = &s->op;
    s->key_op_count = 0;
    if (kind == SIM_CLIENT_SCAN || kind == SIM_CLIENT_CAS_SCAN)
        make_scan(s, kind, key);
    else if (kind == SIM_CLIENT_BATCH)
        make_batch(s, key);
    else if (kind != SIM_CLIENT_TSO)
        add_key_op(s, kind, key, /* batch */ 0);
    op->kind = kind;
    op->ns = w->plan.hash_ns;
    op->key = BYTES(s->key_ops[0].text);
    op->value = buf_bytes(&s->key_ops[0].value);
    op->expected = s->key_ops[0].expected;
    op->conditional = s->key_ops[0].conditional;
    op->done = op_done;
    op->on_failure = trace_failure;
    s->busy = true;
    w->busy++;
    record_call(s);
    sim_client_send(sim_cluster_client(w->cluster, s->client), op);
}

/* Turns a third of the reads into stale reads, which any replica may answer. A stale read has either a maximum age, or
 * the stamp of a recent write that it must see. */
static void choose_staleness(struct slot *s, enum sim_client_kind kind)
{
    struct prng *prng = &s->w->prng;
    s->op.stale_ms = s->op.at = 0;
    if (sim_client_kind_writes(kind) || kind == SIM_CLIENT_TSO || !prng_chance(prng, 1, 3))
        return;
    if (prng_chance(prng, 1, 2))
        s->op.stale_ms = prng_range(prng, 1, STALE_MS_MAX);
    else
        s->op.at = writes_recent_stamp(s->w->writes, prng_below(prng, STAMPS_BACK_MAX));
}

/* Returns a random kind of operation, with the weights of the plan. */
static enum sim_client_kind choose_kind(struct workload *w)
{
    unsigned total_weight = 0, kind = 0;
    for (unsigned i = 0; i < SIM_CLIENT_KINDS; i++)
        total_weight += w->plan.weight[i];
    for (uint64_t at = prng_below(&w->prng, total_weight); at >= w->plan.weight[kind]; kind++)
        at -= w->plan.weight[kind];
    return (enum sim_client_kind)kind;
}

/* The last client looks no regions up, and often changes its node. So nodes must forward its requests. */
static bool is_forwarded(const struct workload *w, unsigned client)
{
    return client + 1 == sim_cluster_config(w->cluster)->clients;
}

static void choose_node(struct slot *s)
{
    struct workload *w = s->w;
    const struct sim_cluster_config *config = sim_cluster_config(w->cluster);
    if (is_forwarded(w, s->client) && prng_chance(&w->prng, 1, 2))
        sim_client_set_leader(sim_cluster_client(w->cluster, s->client),
                              (unsigned)prng_below(&w->prng, config->nodes + config->gateway));
}

/* The pause of a slot is over: chooses its next operation and sends it. */
static void think_ended(struct env_timer *timer)
{
    struct slot *s = container_of(timer, struct slot, think);
    struct workload *w = s->w;
    if (w->stopped)
        return;
    unsigned key =
        prng_chance(&w->prng, w->plan.hot, 100) ? 0 : (unsigned)prng_below(&w->prng, w->plan.keys);
    /* A versioned write usually expects the version that the client received last. Sometimes it expects a random
     * version, which causes conflicts. */
    uint64_t known = w->known_versions[s->client][key];
    s->op.expected = prng_chance(&w->prng, 1, 8) ? prng_below(&w->prng, known + 2) : known;
    s->op.conditional = prng_chance(&w->prng, 2, 3);
    s->op.count = (uint32_t)prng_range(&w->prng, 1, 20); /* timestamps, if it is SIM_CLIENT_TSO */
    s->op.timeout_ns = prng_range(&w->prng, 200 * MS, 6 * SECOND);
    enum sim_client_kind kind = choose_kind(w);
    choose_staleness(s, kind);
    choose_node(s);
    start_op(s, kind, key);
}

/* Returns a free extra slot for a linearizable operation of a random client. NULL: all are busy. */
static struct slot *take_extra_slot(struct workload *w, uint64_t timeout_ns)
{
    struct slot *s = w->extra_slots;
    while (s < w->extra_slots + EXTRA_SLOTS && s->busy)
        s++;
    if (s == w->extra_slots + EXTRA_SLOTS)
        return NULL;
    s->client = (unsigned)prng_below(&w->prng, sim_cluster_config(w->cluster)->clients);
    s->op.timeout_ns = timeout_ns;
    s->op.at = 0;
    return s;
}

void workload_request_timestamp(struct workload *w)
{
    struct slot *s = take_extra_slot(w, 5 * SECOND);
    if (s == NULL)
        return;
    s->op.count = (uint32_t)prng_range(&w->prng, 1, 20);
    choose_node(s);
    start_op(s, SIM_CLIENT_TSO, /* key */ 0);
}

static void request_first_key(struct workload *w, enum sim_client_kind kind, unsigned endpoint)
{
    struct slot *s = take_extra_slot(w, 5 * SECOND);
    if (s == NULL)
        return;
    sim_client_set_leader(sim_cluster_client(w->cluster, s->client), endpoint);
    start_op(s, kind, /* key */ 0);
}

void workload_request_put(struct workload *w, unsigned endpoint)
{
    request_first_key(w, SIM_CLIENT_PUT, endpoint);
}

void workload_request_get(struct workload *w, unsigned endpoint)
{
    request_first_key(w, SIM_CLIENT_GET, endpoint);
}

void workload_note_pause(struct workload *w, uint64_t ns)
{
    uint64_t now = sim_cluster_now(w->cluster);
    w->pauses.ns = ns + (now < w->pauses.until ? w->pauses.ns : 0);
    w->pauses.until = now + ns + STALE_MS_MAX * MS + SECOND;
}

uint64_t workload_paused_ns(const struct workload *w, uint64_t called_ns)
{
    return called_ns < w->pauses.until ? w->pauses.ns : 0;
}

void workload_request_newest(struct workload *w)
{
    struct slot *s = take_extra_slot(w, 200 * MS);
    if (s == NULL)
        return;
    s->op.at = writes_recent_stamp(w->writes, 0);
    start_op(s, SIM_CLIENT_GET, /* key */ 0);
}

/* ---- Probe --------------------------------------------------------------------------------------------------- */

/* Sends a batch of the probe. Each key takes one step for each node. */
static void probe_batch(struct workload *w, unsigned step)
{
    unsigned nodes = sim_cluster_config(w->cluster)->nodes;
    sim_client_use_routes(sim_cluster_client(w->cluster, w->probe.client), false);
    sim_client_set_leader(sim_cluster_client(w->cluster, w->probe.client), step % nodes);
    start_op(&w->probe, SIM_CLIENT_BATCH, step / nodes);
}

/* Sends the next request of the probe: a put, a get, a timestamp, then a raw and a versioned read of each key. A probe
 * of batches sends only batches. */
static void probe_next(struct workload *w)
{
    static const enum sim_client_kind first_requests[] = { SIM_CLIENT_PUT, SIM_CLIENT_GET,
                                                           SIM_CLIENT_TSO };
    struct slot *s = &w->probe;
    if (w->probe_step == w->probe_end)
        return;
    unsigned step = w->probe_step++;
    s->op.expected = 0;
    s->op.conditional = false;
    s->op.count = 1;
    s->op.timeout_ns = 5 * SECOND;
    if (w->probes_batches)
        probe_batch(w, step);
    else if (step < 3)
        start_op(s, first_requests[step], w->plan.keys); /* a key that only the probe uses */
    else /* after the first requests, each key takes two steps */
        start_op(s, step % 2 == 1 ? SIM_CLIENT_GET : SIM_CLIENT_CAS_GET, (step - 3) / 2);
}

/* Called when a request of the probe has ended. Sends the next request. A failed request is retried until
 * w->probe_until: it may have failed only because an earlier crash has broken the client's connection. */
static void probe_answered(struct workload *w)
{
    const struct sim_client_op *op = &w->probe.op;
    bool succeeded = op->outcome == SIM_CLIENT_DONE;
    if (w->probes_batches)
        succeeded = (succeeded || op->code == ERR_EPOCH_NOT_MATCH) && !op->named_itself;
    if (!succeeded && sim_cluster_now(w->cluster) < w->probe_until)
        w->probe_step--;
    else
        w->probe_failures += !succeeded;
    probe_next(w);
}

void workload_probe(struct workload *w, unsigned endpoint, bool all_keys)
{
    w->probe_until = sim_cluster_now(w->cluster) + PROBE_NS;
    sim_client_use_routes(sim_cluster_client(w->cluster, w->probe.client), false);
    sim_client_set_leader(sim_cluster_client(w->cluster, w->probe.client), endpoint);
    w->probes_batches = false;
    w->probe_step = w->probe_failures = 0;
    /* a put, a get and a timestamp request; with `all_keys` also two reads of each key, the probe's own key included */
    w->probe_end = all_keys ? 3 + 2 * (w->plan.keys + 1) : 3;
    probe_next(w);
}

void workload_probe_batches(struct workload *w)
{
    w->probe_until = sim_cluster_now(w->cluster) + PROBE_NS;
    w->probes_batches = true;
    w->probe_step = w->probe_failures = 0;
    w->probe_end = (w->plan.keys - 1) * sim_cluster_config(w->cluster)->nodes;
    probe_next(w);
}

unsigned workload_probe_failures(const struct workload *w)
{
    return w->probe_failures;
}

/* ---- Checks ------------------------------------------------------------------------------------------------- */

const char *workload_error(const struct workload *w)
{
    return w->error[0] != '\0' ? w->error : NULL;
}

enum linear_verdict workload_check(struct workload *w, struct buf *why)
{
    if (w->error[0] != '\0' || !oracle_check(w->oracle, why)) {
        (void)!buf_printf(why, "%s%s", w->error, w->error[0] != '\0' ? "\n" : "");
        return LINEAR_NO;
    }
    struct linear_report report;
    enum linear_verdict verdict =
        linear_check(w->history, &(struct linear_options){ .explanations = 1 }, &report);
    size_t failed_keys = 0;
    /* explains only the first key that has not passed, and counts the others */
    for (size_t i = 0; i < report.count; i++) {
        const struct linear_register *r = &report.registers[i];
        if (r->verdict == LINEAR_YES || failed_keys++ > 0)
            continue;
        (void)!buf_printf(why, "%s %.*s: %s (%zu operations; times in ns)\n%.*s",
                          r->versioned ? "versioned key" : "key", (int)r->key.len,
                          (const char *)r->key.data, linear_verdict_name(r->verdict), r->operations,
                          (int)r->why.len, r->why.len > 0 ? (const char *)r->why.data : "");
    }
    if (failed_keys > 1)
        (void)!buf_printf(why, "and %zu more registers\n", failed_keys - 1);
    linear_report_free(&report);
    return verdict;
}

const struct history *workload_history(const struct workload *w)
{
    return w->history;
}

void workload_counts(const struct workload *w, struct workload_counts *ret)
{
    *ret = w->counts;
    for (unsigned i = 0; i < sim_cluster_config(w->cluster)->clients; i++) {
        const struct sim_client_counts *c = sim_client_counts(sim_cluster_client(w->cluster, i));
        ret->retries += c->retries;
        ret->hints += c->hints;
        ret->drops += c->drops;
        ret->settled += c->settled;
    }
}

unsigned workload_in_flight(const struct workload *w)
{
    return w->busy;
}

/* ---- Create and free ----------------------------------------------------------------------------------------- */

void workload_plan_random(struct workload_plan *p, struct prng *prng)
{
    static const unsigned value_max_choices[] = { 0, 40, 40, 300, 300, 3000 };
    memset(p, 0, sizeof *p);
    p->slots = (unsigned)prng_range(prng, 1, 4);
    p->keys = (unsigned)prng_range(prng, 2, 16);
    p->hot = prng_chance(prng, 1, 3) ? 70 : 0;
    p->value_max = value_max_choices[prng_below(prng, 6)];
    for (unsigned i = 0; i < SIM_CLIENT_KINDS; i++)
        p->weight[i] = (unsigned)prng_range(prng, 1, 10);
    /* About ten operations a second over all clients: thousands in ten minutes. */
    p->think_ns = p->slots * prng_range(prng, 150 * MS, 400 * MS);
}

static void slot_init(struct workload *w, struct slot *s, unsigned client, unsigned number)
{
    s->w = w;
    s->client = client;
    s->number = number;
    s->think.fire = think_ended;
}

struct workload *workload_new(struct sim_cluster *c, uint64_t seed,
                              const struct workload_plan *plan)
{
    struct workload *w = must_calloc(1, sizeof *w);
    unsigned clients = sim_cluster_config(c)->clients;
    assert(plan->slots <= SLOTS_MAX && plan->keys < KEYS_MAX && clients >= 1);
    w->cluster = c;
    w->plan = *plan;
    w->history = history_new();
    w->writes = writes_new();
    w->oracle = oracle_new();
    prng_seed(&w->prng, seed);
    for (unsigned i = 0; i < clients * plan->slots; i++) {
        struct slot *s = &w->slots[w->slot_count++];
        slot_init(w, s, i % clients, i);
        env_timer_start(sim_cluster_client_env(c, s->client), &s->think,
                        prng_below(&w->prng, 2 * plan->think_ns));
    }
    for (unsigned i = 0; i < clients && i < plan->exactly_once; i++)
        sim_client_set_exactly_once(sim_cluster_client(c, i), /* id, never 0 */ seed / 2 + i + 1);
    for (unsigned i = 0; i < clients; i++)
        sim_client_use_routes(sim_cluster_client(c, i), !is_forwarded(w, i));
    slot_init(w, &w->probe, /* client */ 0, w->slot_count);
    w->probe.is_probe = true;
    for (unsigned i = 0; i < EXTRA_SLOTS; i++) {
        slot_init(w, &w->extra_slots[i], /* client */ 0, w->slot_count + 1 + i);
        w->extra_slots[i].is_extra = true;
    }
    return w;
}

void workload_stop(struct workload *w)
{
    w->stopped = true;
}

static void slot_free(struct slot *s)
{
    for (unsigned i = 0; i < KEY_OPS_MAX; i++)
        buf_free(&s->key_ops[i].value);
    buf_free(&s->op.result);
    buf_free(&s->op.next);
}

void workload_free(struct workload *w)
{
    if (w == NULL)
        return;
    for (unsigned i = 0; i < w->slot_count; i++)
        slot_free(&w->slots[i]);
    slot_free(&w->probe);
    for (unsigned i = 0; i < EXTRA_SLOTS; i++)
        slot_free(&w->extra_slots[i]);
    buf_free(&w->past);
    history_free(w->history);
    writes_free(w->writes);
    oracle_free(w->oracle);
    free(w);
}
