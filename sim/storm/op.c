/* Sends the requests of clients to stores, passes them to the region layer there, and records their results in the
 * history (history.c). */
#include "storm_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/keys.h"
#include "base/pb.h"
#include "fields/kvrpc.h"

enum { NAMESPACE = 1, FIRST_CLIENT_ID = 4711 };

/* ---- Results --------------------------------------------------------------------------------- */

void storm_op_end(struct storm_op *op)
{
    struct storm_client *c = op->client;
    struct storm *s = c->storm;
    /* If `resend` is still set, the write has no result. It is kept, and storm_clients_step() sends it again
     * after a short pause. */
    uint64_t pause_max_ns = op->resend ? 50 * MS : s->draw.think_max_ns;
    c->wake_ns = storm_now(s) + storm_random_scaled(s, op->resend ? MS : 1000, pause_max_ns);
    if (op->kind == STORM_SCAN)
        buf_free(&op->scan.next);
    if (op->resend) {
        op->machine = NULL;
        return;
    }
    for (unsigned i = 0; i < op->count; i++)
        buf_free(&op->writes[i].bytes);
    buf_free(&op->value);
    list_remove(&op->node);
    c->op = NULL;
    free(op);
}

static void check_no_loss(const struct storm_op *op, err_t rc)
{
    bool is_last_resort = op->client->storm->lacks_whole && op->machine->is_damaged;
    if (!op->machine->dead && ((rc == ERR_DATA_LOSS && !is_last_resort) || rc == ERR_CORRUPTION))
        storm_fail(op->client->storm, "store %u answers %s, although a replica is whole",
                   (unsigned)op->machine->id, err_name(rc));
}

/* Records the versions that a client learns from the results of its writes. Fails the run if a write has failed, unless
 * it is a delete that has found no value, or a compare-and-swap with a conflict. */
static void record_versions(struct storm_op *op)
{
    for (unsigned i = 0; i < op->count; i++) {
        const struct storm_write *w = &op->writes[i];
        const struct storage_result *r = region_write_result(&op->write, i);
        bool done = r->rc == ERR_OK || (w->deletes && r->rc == ERR_NOT_FOUND);
        if (!done && !(op->kind == STORM_CAS && r->rc == ERR_CONFLICT))
            storm_fail(op->client->storm, "store %u answers %s to write %llu of k%02u",
                       (unsigned)op->machine->id, err_name(r->rc), (unsigned long long)w->number,
                       w->key);
        /* true if the key has no value: this write has deleted it, or has found none */
        bool absent = r->rc == ERR_NOT_FOUND || (r->rc == ERR_OK && w->deletes) ||
                      (r->rc == ERR_CONFLICT && r->absent);
        if (op->kind == STORM_CAS)
            op->client->versions[w->key] = absent ? 0 : r->version;
    }
}

/* Called when a request with writes has ended: records its result. An exactly-once write without a result is sent
 * again. */
static void write_done(struct region_write *w)
{
    struct storm_op *op = container_of(w, struct storm_op, write);
    struct storm_counts *counts = &op->client->storm->result->counts;
    check_no_loss(op, w->rc);
    if (!op->machine->dead && w->rc == ERR_OK) {
        counts->acknowledged++;
        record_versions(op);
        storm_history_writes(op, WRITES_DONE);
        op->resend = false; /* so that it is not sent again */
    } else if (w->rc == ERR_TOO_LARGE && !op->machine->dead) {
        /* The write is too large for this store, but another store may have done it at an earlier try. */
        counts->refused++;
        op->resend = false;
        storm_history_writes(op, op->tries > 1 ? WRITES_UNDETERMINED : WRITES_NOT_DONE);
    } else if (op->resend) {
        counts->repeated++;
    } else if (op->machine->dead || w->rc == ERR_UNDETERMINED) {
        counts->undetermined++;
        storm_history_writes(op, WRITES_UNDETERMINED);
    } else {
        counts->refused++;
        storm_history_writes(op, WRITES_NOT_DONE);
    }
    storm_op_end(op);
}

/* Called when a read of one key has ended: records its result. */
static void read_done(struct region_read *q)
{
    struct storm_op *op = container_of(q, struct storm_op, read);
    struct storm *s = op->client->storm;
    check_no_loss(op, q->rc);
    if (!op->machine->dead && (q->rc == ERR_OK || q->rc == ERR_NOT_FOUND)) {
        uint64_t number = q->rc == ERR_OK
                              ? storm_value_number(s, BYTES(op->start_text), buf_bytes(&op->value))
                              : 0;
        s->result->counts.acknowledged++;
        storm_history_read(op, op->key, number, q->version);
        if (q->cas && op->stale_stamp == 0)
            op->client->versions[op->key] = q->rc == ERR_OK ? q->version : 0;
    } else {
        s->result->counts.refused++;
    }
    storm_op_end(op);
}

/* Called for each row of a scan: records which write the row's value comes from. */
static err_t scan_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    struct storm_op *op = user;
    struct storm *s = op->client->storm;
    (void)version;
    op->rows[storm_key_number(s, key)] = storm_value_number(s, key, value);
    return ERR_OK;
}

/* A client that goes on at `next` must get no row again, and come to an end. */
static bool has_advanced(const struct storm_op *op, struct bytes next)
{
    if (!op->down)
        return bytes_compare(next, BYTES(op->start_text)) > 0;
    return op->end == op->client->storm->draw.keys || bytes_compare(next, BYTES(op->end_text)) < 0;
}

/* Called when a scan has ended: records a read of each key that the page covers. If there are more rows, the page
 * covers only the keys that come before `next` in the direction of the scan. */
static void scan_done(struct region_scan *scan)
{
    struct storm_op *op = container_of(scan, struct storm_op, scan);
    struct storm *s = op->client->storm;
    check_no_loss(op, scan->rc);
    if (!op->machine->dead && scan->rc == ERR_OK) {
        s->result->counts.acknowledged++;
        if (scan->more && !has_advanced(op, buf_bytes(&scan->next)))
            storm_fail(s, "a page from %s to %s ends before it has begun", op->start_text,
                       op->end_text);
        for (unsigned k = 0; k < s->draw.keys; k++) {
            char text[8];
            storm_key_text(k, text);
            if (k >= op->key && k < op->end &&
                (!scan->more || keys_passed(op->down, BYTES(text), buf_bytes(&scan->next))))
                storm_history_read(op, k, op->rows[k], /* version */ 0);
            else if (op->rows[k] != 0)
                storm_fail(s, "a page has key %s, which is outside of what it covers", text);
        }
        storm_history_check_page(op);
    } else {
        s->result->counts.refused++;
    }
    storm_op_end(op);
}

/* ---- Sending --------------------------------------------------------------------------------- */

/* Starts a scan with random limits for rows and bytes. */
static void begin_scan(struct storm_op *op, uint64_t deadline, struct region_context context)
{
    struct storm *s = op->client->storm;
    memset(op->rows, 0, sizeof op->rows);
    op->scan = (struct region_scan){
        .context = context,
        .args = { .ns = NAMESPACE, .start = BYTES(op->start_text), .down = op->down },
        .deadline = deadline,
        .row = scan_row,
        .user = op,
        .done = scan_done,
    };
    if (op->end < s->draw.keys)
        op->scan.args.end = BYTES(op->end_text);
    op->scan.args.limit = (uint32_t)storm_random_scaled(s, 1, 100);
    op->scan.args.limit_bytes = storm_random_scaled(s, 10, 1 << 20);
    region_scan(op->machine->regions, &op->scan);
}

/* The request has arrived at the store: passes it to the region layer. */
static void arrive(struct env_timer *timer)
{
    struct storm_op *op = container_of(timer, struct storm_op, arrive);
    struct region_store *regions = op->machine->regions;
    struct region_context context = { .stale_ms = op->stale_ms, .at = op->at };
    uint64_t deadline = env_now(op->machine->env) + op->timeout_ns;
    op->arrived = true;
    switch (op->kind) {
    case STORM_PUT:
    case STORM_CAS:
        op->write = (struct region_write){ .commands = op->commands,
                                           .bodies = op->bodies,
                                           .count = op->count,
                                           .deadline = deadline,
                                           .write_class = region_class_of(op->commands, op->count),
                                           .done = write_done };
        region_propose(regions, &op->write);
        return;
    case STORM_GET:
    case STORM_CAS_GET:
        op->read = (struct region_read){ .context = context,
                                         .cas = op->kind == STORM_CAS_GET,
                                         .ns = NAMESPACE,
                                         .key = BYTES(op->start_text),
                                         .value = &op->value,
                                         .deadline = deadline,
                                         .done = read_done };
        region_get(regions, &op->read);
        return;
    case STORM_SCAN:
    case STORM_KINDS:
        begin_scan(op, deadline, context);
        return;
    }
}

void storm_op_send(struct storm_op *op, struct storm_machine *to)
{
    struct storm *s = op->client->storm;
    if (op->tries++ == 0)
        op->called_ns = storm_now(s);
    op->machine = to;
    op->arrived = false;
    op->arrive.fire = arrive;
    op->timeout_ns = storm_random_scaled(s, 20 * MS, 10 * SECOND);
    env_timer_start(to->env, &op->arrive, storm_random(s, 1000, s->draw.wire.delay_max_ns));
}

void storm_ops_lost(struct storm_machine *m)
{
    list_for_each_safe(node, &m->storm->ops) {
        struct storm_op *op = container_of(node, struct storm_op, node);
        if (op->machine != m || op->arrived)
            continue;
        env_timer_stop(m->env, &op->arrive);
        if (op->count > 0 && !op->resend) { /* writes that will not be sent again */
            op->write = (struct region_write){ .rc = ERR_UNAVAILABLE };
            storm_history_writes(op, WRITES_NOT_DONE);
        }
        storm_op_end(op);
    }
}

/* ---- Writes as commands ---------------------------------------------------------------------- */

/* Appends the request's Context (proto/kvrpc.proto): the newest stamp that the client has seen, and the sequence number
 * of an exactly-once write. */
static void put_context(const struct storm_op *op, struct buf *body)
{
    const struct storm_client *c = op->client;
    struct buf context = { 0 };
    pb_append_u64(&context, PB_CONTEXT_HLC, c->hlc);
    if (op->resend) {
        pb_append_fixed64(&context, PB_CONTEXT_CLIENT_ID, FIRST_CLIENT_ID + c->id);
        pb_append_fixed64(&context, PB_CONTEXT_SEQ, c->seq);
        /* the client has one request at a time, so all its writes with lower numbers have a result */
        pb_append_fixed64(&context, PB_CONTEXT_ANSWERED, c->seq);
    }
    pb_append_item(body, PB_KEY_REQUEST_CONTEXT, buf_bytes(&context));
    buf_free(&context);
}

/* Encodes a write as the body of a client's request, and adds the command to the operation. */
static void add_command(struct storm_op *op, enum command_kind kind, struct storm_write *w)
{
    struct storm *s = op->client->storm;
    struct buf value = { 0 };
    struct err e = { 0 };
    char text[8];
    bool cas = kind == COMMAND_CAS || kind == COMMAND_CAS_DELETE;
    storm_key_text(w->key, text);
    put_context(op, &w->bytes);
    pb_append_u64(&w->bytes, PB_KEY_REQUEST_NAMESPACE_ID, NAMESPACE);
    pb_append_bytes(&w->bytes, PB_KEY_REQUEST_KEY, BYTES(text));
    if (kind == COMMAND_CAS_DELETE)
        pb_append_u64(&w->bytes, PB_CAS_DELETE_REQUEST_CONDITIONAL, 1);
    if (cas)
        pb_append_u64(&w->bytes,
                      kind == COMMAND_CAS ? PB_CAS_REQUEST_EXPECTED_VERSION
                                          : PB_CAS_DELETE_REQUEST_EXPECTED_VERSION,
                      w->expected);
    if (!w->deletes) {
        storm_value_make(s, w->number, &value);
        pb_append_bytes(&w->bytes, cas ? PB_CAS_REQUEST_VALUE : PB_RAW_PUT_REQUEST_VALUE,
                        buf_bytes(&value));
    }
    buf_free(&value);
    op->bodies[op->count] = buf_bytes(&w->bytes);
    if (command_decode(kind, op->bodies[op->count], &op->commands[op->count], &e) != ERR_OK)
        storm_fail(s, "a command does not decode: %s", e.msg);
    op->count++;
}

void storm_op_put(struct storm_op *op, unsigned key)
{
    struct storm *s = op->client->storm;
    struct storm_write *w = &op->writes[op->count];
    /* a batch is identified by the number of its first write */
    uint64_t batch = op->count > 0 ? op->writes[0].number : writes_count(s->writes) + 1;
    w->key = key;
    w->deletes = storm_chance(s, 15 * PERCENT);
    w->number =
        writes_begin(s->writes, (struct writes_key){ op->client->id, key, /* versioned */ false },
                     w->deletes, batch);
    add_command(op, w->deletes ? COMMAND_RAW_DELETE : COMMAND_RAW_PUT, w);
}

void storm_op_cas(struct storm_op *op, unsigned key)
{
    struct storm *s = op->client->storm;
    struct storm_write *w = &op->writes[op->count];
    w->key = key;
    w->expected = op->client->versions[key];
    w->deletes = w->expected != 0 && storm_chance(s, 15 * PERCENT);
    w->number =
        writes_begin(s->writes, (struct writes_key){ op->client->id, key, /* versioned */ true },
                     w->deletes, /* batch */ 0);
    add_command(op, w->deletes ? COMMAND_CAS_DELETE : COMMAND_CAS, w);
}
