/* Clients. Each has one request at a time, usually to the store that leads the region of the key. An exactly-once write
 * is repeated until its result is known. The result of other writes may remain unknown. */
#include "storm_int.h"

#include <stdlib.h>

#include "base/hlc.h"
#include "base/must.h"

/* Returns the store that leads the region of the key. If there is no leader, and sometimes anyway, returns a random
 * store instead, or NULL if that store is down. */
static struct storm_machine *find_leader(struct storm *s, unsigned key)
{
    struct storm_machine *best = NULL;
    raft_term best_term = 0;
    char text[4 + 8] = { 0, 0, 0, 1 }; /* namespace 1, then a text of three bytes */
    storm_key_text(key, text + 4);
    bool any_store = storm_chance(s, 10 * PERCENT);
    for (unsigned i = 0; i < s->draw.stores && !any_store; i++) {
        struct storm_machine *m = &s->machines[i];
        struct region_info info;
        if (m->world != NULL && !sim_world_crashed(m->world) &&
            region_info_at(m->regions, bytes_from(text, 4 + 3), &info) == ERR_OK && info.leads &&
            info.term >= best_term) {
            best = m;
            best_term = info.term;
        }
    }
    return best != NULL ? best : storm_machine_random(s);
}

static struct storm_op *op_new(struct storm_client *c, enum storm_kind kind, unsigned key)
{
    struct storm_op *op = must_calloc(1, sizeof *op);
    op->client = c;
    op->kind = kind;
    op->key = key;
    op->end = key + 1;
    storm_key_text(key, op->start_text);
    list_push_back(&c->storm->ops, &op->node);
    c->op = op;
    return op;
}

/* Makes the request a stale read, which any replica may answer: of the state `stale_ms` ago, or at the stamp `at`. */
static void make_stale(struct storm_op *op)
{
    /* CLOCKS_DIFFER_MS: two clocks may differ by this much. WRITES_BACK: a read at a stamp uses the stamp of one of the
     * latest writes, at most this many before the newest. */
    enum { CLOCKS_DIFFER_MS = 700, WRITES_BACK = 30 };
    struct storm *s = op->client->storm;
    uint64_t now_ms = env_wall(sim_world_env(s->home)) / MS;
    if (s->reader != NULL)
        op->at = writes_recent_stamp(s->writes, /* back */ 0);
    else if (storm_chance(s, 70 * PERCENT))
        op->stale_ms = storm_random_scaled(s, 10, 3000);
    else
        op->at = writes_recent_stamp(s->writes, storm_random(s, 0, WRITES_BACK));
    if (op->stale_ms % 4 == 1) /* both, and the age is mostly the stricter one */
        op->at = writes_recent_stamp(s->writes, op->stale_ms / 4);
    /* the store counts `stale_ms` back from its own clock, which may be behind the client's */
    uint64_t by_age = op->stale_ms != 0 ? hlc_pack(now_ms - op->stale_ms - CLOCKS_DIFFER_MS, 0) : 0;
    op->stale_stamp = by_age > op->at ? by_age : op->at;
    op->stale_called = writes_now(s->writes);
}

/* Adds one write to the operation, or several for a batch. */
static void add_writes(struct storm_op *op)
{
    struct storm *s = op->client->storm;
    unsigned count =
        storm_chance(s, 70 * PERCENT) ? 1 : (unsigned)storm_random(s, 2, STORM_BATCH_MAX);
    /* A batch is never an exactly-once write, because it might be repeated for ever: once a split has put its keys into
     * different regions, every try is refused. */
    op->resend =
        op->kind == STORM_CAS || (count == 1 && s->txns == NULL && storm_chance(s, 30 * PERCENT));
    if (op->resend) { /* its sequence number is the time in microseconds, but always grows */
        uint64_t us = storm_now(s) / 1000;
        op->client->seq = us > op->client->seq ? us : op->client->seq + 1;
    }
    if (op->kind == STORM_CAS) {
        storm_op_cas(op, op->key);
        return;
    }
    for (unsigned i = 0; i < count && op->key + i < s->draw.keys; i++)
        storm_op_put(op, op->key + i);
}

/* Sends a random request of an idle client: to the leader, or a stale read to any store. */
static void begin_request(struct storm_client *c)
{
    struct storm *s = c->storm;
    enum storm_kind kind = (enum storm_kind)storm_random(s, 0, STORM_KINDS - 1);
    /* With transactions, regions forget clients (draw.c). Then they refuse numbers that are no stamps, as ours. */
    if (kind == STORM_CAS && s->txns != NULL)
        kind = STORM_PUT;
    unsigned key = s->first_key + (unsigned)storm_random(s, 0, s->key_count - 1);
    unsigned end = key + 1 + (kind == STORM_SCAN ? (unsigned)storm_random(s, 0, s->draw.keys) : 0);
    end = end < s->draw.keys ? end : s->draw.keys;
    bool down = kind == STORM_SCAN && storm_chance(s, 50 * PERCENT);
    struct storm_machine *to = find_leader(s, down ? end - 1 : key);
    if (to == NULL)
        return;
    struct storm_op *op = op_new(c, kind, key);
    op->end = end;
    op->down = down;
    storm_key_text(end, op->end_text);
    if (kind == STORM_PUT || kind == STORM_CAS)
        add_writes(op);
    if (kind != STORM_PUT && kind != STORM_CAS &&
        (s->reader != NULL || storm_chance(s, 20 * PERCENT))) {
        make_stale(op);
        struct storm_machine *any = s->reader != NULL ? s->reader : storm_machine_random(s);
        to = any != NULL && storm_machine_is_up(any) ? any : to;
    }
    storm_op_send(op, to);
}

void storm_clients_focus(struct storm *s)
{
    s->first_key = 0;
    s->key_count = s->draw.keys;
    if (storm_chance(s, 30 * PERCENT))
        return;
    s->key_count = (unsigned)storm_random_scaled(s, 1, s->draw.keys / 2);
    s->first_key = (unsigned)storm_random(s, 0, s->draw.keys - s->key_count);
    storm_trace(s, "clients", "use k%02u to k%02u", s->first_key, s->first_key + s->key_count - 1);
}

bool storm_clients_focus_on(struct storm *s, const struct region_info *region)
{
    unsigned first = s->draw.keys, count = 0;
    for (unsigned k = 0; k < s->draw.keys; k++) {
        char text[4 + 8] = { 0, 0, 0, 1 }; /* namespace 1, then a text of three bytes */
        storm_key_text(k, text + 4);
        struct bytes key = bytes_from(text, 4 + 3);
        if (bytes_compare(key, region->start) < 0 ||
            (!region->end_unbounded && bytes_compare(key, region->end) >= 0))
            continue;
        first = count++ == 0 ? k : first;
    }
    if (count < 2)
        return false;
    s->first_key = first;
    s->key_count = count;
    return true;
}

void storm_clients_write_now(struct storm *s)
{
    for (struct storm_client *c = s->clients; c < s->clients + s->draw.clients; c++) {
        unsigned key = s->first_key + (unsigned)storm_random(s, 0, s->key_count - 1);
        struct storm_machine *to = find_leader(s, key);
        if (c->op != NULL || to == NULL)
            continue;
        struct storm_op *op = op_new(c, storm_chance(s, 40 * PERCENT) ? STORM_CAS : STORM_PUT, key);
        if (op->kind == STORM_CAS)
            storm_op_cas(op, key);
        else
            add_writes(op);
        storm_op_send(op, to);
    }
}

void storm_clients_step(struct storm *s)
{
    for (unsigned i = 0; i < s->draw.clients; i++) {
        struct storm_client *c = &s->clients[i];
        if (c->wake_ns > storm_now(s))
            continue;
        if (c->op == NULL && !s->calm && !s->quiet)
            begin_request(c);
        if (c->op == NULL || c->op->machine != NULL)
            continue; /* idle, or waiting for a result */
        struct storm_machine *to = find_leader(s, c->op->key);
        if (to != NULL)
            storm_op_send(c->op, to);
    }
}

void storm_clients_finish(struct storm *s)
{
    uint64_t end = storm_now(s) + 120 * SECOND;
    while (!list_empty(&s->ops) && storm_now(s) < end) {
        storm_run_for(s, 10 * MS);
        storm_clients_step(s);
    }
    if (list_empty(&s->ops))
        return;
    const struct storm_op *op = container_of(s->ops.next, struct storm_op, node);
    storm_fail(s, "client %u has no answer for k%02u (kind %d) since %.4f s, after %u tries",
               op->client->id, op->key, (int)op->kind, (double)op->called_ns / 1e9, op->tries);
}

/* Reads a key. Tries again until the read succeeds, and fails the run after 30 s. A region may be without a leader for
 * nearly that long: while a lane still stalls, a new leader may soon lose its leadership again. */
static void read_key(struct storm *s, enum storm_kind kind, unsigned key)
{
    uint64_t acknowledged_before = s->result->counts.acknowledged, end = storm_now(s) + 30 * SECOND;
    while (s->result->counts.acknowledged == acknowledged_before) {
        struct storm_machine *to = find_leader(s, key);
        if (storm_now(s) > end)
            storm_fail(s, "k%02u cannot be read although all is calm", key);
        if (to != NULL)
            storm_op_send(op_new(&s->clients[0], kind, key), to);
        else
            storm_run_for(s, 10 * MS);
        while (s->clients[0].op != NULL)
            storm_run_for(s, MS);
    }
}

void storm_clients_read_all(struct storm *s)
{
    for (unsigned key = 0; key < s->draw.keys; key++) {
        read_key(s, STORM_GET, key);
        read_key(s, STORM_CAS_GET, key);
    }
}
