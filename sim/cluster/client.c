/* Submits operations to libflotilla, and copies their results. The library decides every route and retry. What its
 * interface does not show, such as the stamp of each part of a batch, comes from the responses to its attempts. */
#include "sim_cluster/client.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"
#include "client/client_int.h"
#include "fields/kvrpc.h"
#include "library.h"
#include "message.h"

enum { CONNECT_MS = 1000 }; /* of a client without routes */

struct sim_client {
    struct sim_library library;
    char addresses[SIM_CLIENT_ENDPOINTS_MAX][SIM_CLIENT_ADDRESS_MAX];
    unsigned count;
    unsigned leader; /* for sim_client_leader() */
    bool is_closing;
    struct prng prng;
    struct list requests;
    struct sim_client_counts counts;
};

/* A pending operation. Its `op` may be gone when the client closes. */
struct request {
    struct list link;
    struct sim_client *client;
    struct sim_client_op *op;
    struct flotilla_batch *batch;
    struct flotilla_scan *scan;
};

const char *sim_client_kind_name(enum sim_client_kind kind)
{
    static const char *const names[] = { "put",        "delete", "get",  "cas",      "cas_get",
                                         "cas_delete", "tso",    "scan", "cas_scan", "batch" };
    return names[kind];
}

const struct sim_client_counts *sim_client_counts(struct sim_client *c)
{
    c->counts.drops = c->library.drops;
    return &c->counts;
}

/* ---- Servers ---- */

static struct client_conn *server_of(struct sim_client *c, unsigned endpoint)
{
    assert(endpoint < c->count);
    return must_have(client_servers_from_hint(c->library.db, BYTES(c->addresses[endpoint])));
}

/* Returns c->count for a server that only a response has named. */
static unsigned endpoint_of(const struct sim_client *c, const struct client_conn *server)
{
    unsigned i = 0;
    while (i < c->count && strcmp(c->addresses[i], server->endpoint) != 0)
        i++;
    return i;
}

unsigned sim_client_leader(const struct sim_client *c)
{
    return c->leader;
}

void sim_client_set_leader(struct sim_client *c, unsigned endpoint)
{
    struct flotilla *db = c->library.db;
    while (db->region_count > 0)
        client_regions_forget(db, db->regions[db->region_count - 1]);
    db->pd_leader = NULL;
    db->current = server_of(c, endpoint);
    db->current->retry_at = 0;
    c->leader = endpoint;
}

void sim_client_disconnect(struct sim_client *c, unsigned endpoint)
{
    struct flotilla *db = c->library.db;
    for (size_t i = 0; i < db->conn_count; i++)
        if (db->conns[i]->state == CLIENT_READY && endpoint_of(c, db->conns[i]) == endpoint)
            client_conn_drop(db->conns[i], client_now(db));
    sim_library_wake(&c->library);
}

/* ---- Results ---- */

/* Notes what flotilla_batch_result() does not show of the writes in `part`. */
static void note_commands(struct sim_client_op *op, const struct client_op *part, struct bytes body)
{
    uint64_t hlc = client_message_u64(body, PB_BATCH_RESPONSE_HLC);
    struct message_status status;
    struct pb_field f;
    for (uint32_t i = 0; i < part->count && pb_next(&body, &f);) {
        if (f.number != PB_BATCH_RESPONSE_RESULTS)
            continue;
        struct sim_client_command *c = &op->commands[part->order != NULL ? part->order[i] : i];
        c->absent = message_decode_status(client_message_bytes(f.bytes, PB_COMMAND_RESULT_STATUS),
                                          &status) &&
                    status.absent;
        c->hlc = hlc;
        i++;
    }
}

static void note_attempt(struct sim_client *c, struct sim_client_op *op,
                         const struct client_op *sent, const struct client_reply *reply)
{
    op->attempts++;
    op->endpoint = endpoint_of(c, sent->conn);
    op->code = reply != NULL ? (unsigned)reply->code : 0;
    op->maybe_done |= op->is_exactly_once && (reply == NULL || op->code == ERR_UNDETERMINED);
    c->counts.retries += sent->attempts + sent->redirects > 0;
    if (reply != NULL && reply->status.has_leader) {
        op->named_itself |= bytes_equal(reply->status.leader_address, BYTES(sent->conn->endpoint));
        c->counts.hints++;
    }
    if (reply == NULL || sim_client_outcome_of(op->kind, op->code) != SIM_CLIENT_DONE) {
        if (op->on_failure != NULL)
            op->on_failure(op);
        return;
    }
    if (op->stale_ms == 0 && op->at == 0 && op->endpoint < c->count)
        c->leader = op->endpoint;
    if (op->kind == SIM_CLIENT_BATCH)
        note_commands(op, sent, reply->body);
}

static void attempted(struct sim_library *l, const struct client_op *sent,
                      const struct client_reply *reply)
{
    struct sim_client *c = container_of(l, struct sim_client, library);
    list_for_each(node, &c->requests) {
        struct request *q = container_of(node, struct request, link);
        if (!c->is_closing && sent->user == (q->scan != NULL ? (void *)q->scan : q))
            note_attempt(c, q->op, sent, reply);
    }
}

enum sim_client_outcome sim_client_outcome_of(enum sim_client_kind kind, unsigned code)
{
    if (code == ERR_OK || code == ERR_NOT_FOUND || code == ERR_CONFLICT)
        return SIM_CLIENT_DONE;
    return sim_client_kind_writes(kind) &&
                   flotilla_error_class((int)code) == FLOTILLA_CLASS_UNDETERMINED
               ? SIM_CLIENT_UNDETERMINED
               : SIM_CLIENT_NOT_DONE;
}

static void copy_page(struct sim_client_op *op, struct flotilla_scan *scan)
{
    struct flotilla_row row;
    struct flotilla_error e;
    struct buf item = { 0 };
    while (flotilla_scan_ready(scan) && flotilla_scan_next(scan, &row, &e)) {
        buf_clear(&item);
        pb_append_bytes(&item, PB_KEY_VALUE_KEY, client_bytes(row.key));
        pb_append_bytes(&item, PB_KEY_VALUE_VALUE, client_bytes(row.value));
        pb_append_u64(&item, PB_KEY_VALUE_VERSION, row.version);
        pb_append_item(&op->result, PB_RAW_SCAN_RESPONSE_ROWS, buf_bytes(&item));
    }
    buf_free(&item);
    op->more = !flotilla_scan_ready(scan);
    if (op->more)
        must_append(&op->next, client_scan_next_key(scan));
}

static void copy_result(const struct request *q, const struct flotilla_result *r)
{
    struct sim_client_op *op = q->op;
    op->code = (unsigned)r->code;
    op->outcome = sim_client_outcome_of(op->kind, op->code);
    op->found = r->code == FLOTILLA_OK && r->found;
    op->absent = r->code == FLOTILLA_CONFLICT && !r->found;
    op->version = r->version;
    op->first = r->first;
    op->hlc = r->hlc;
    op->more = false;
    buf_clear(&op->result);
    buf_clear(&op->next);
    if (op->found)
        must_append(&op->result, client_bytes(r->value));
    if (q->scan != NULL && r->code == FLOTILLA_OK)
        copy_page(op, q->scan);
    for (uint32_t i = 0; q->batch != NULL && i < op->count; i++)
        op->commands[i].code =
            (unsigned)flotilla_batch_result(q->batch, i, &op->commands[i].version);
    q->client->counts.settled += op->maybe_done && op->outcome == SIM_CLIENT_DONE;
}

static void request_ended(void *user, const struct flotilla_result *r)
{
    struct request *q = user;
    list_remove(&q->link);
    if (!q->client->is_closing) {
        copy_result(q, r);
        q->op->done(q->op);
    }
    flotilla_scan_close(q->scan);
    flotilla_batch_free(q->batch);
    free(q);
}

/* ---- Requests ---- */

static struct flotilla_bytes public_bytes(struct bytes b)
{
    return flotilla_bytes(b.len > 0 ? b.data : NULL, b.len);
}

static uint32_t namespace_of(uint32_t ns)
{
    return ns != 0 ? ns : FLOTILLA_NAMESPACE;
}

static int add_command(struct flotilla_batch *b, const struct sim_client_command *c)
{
    uint32_t ns = namespace_of(c->ns);
    struct flotilla_bytes key = public_bytes(c->key), value = public_bytes(c->value);
    return c->kind == SIM_CLIENT_PUT      ? flotilla_batch_put(b, ns, key, value)
           : c->kind == SIM_CLIENT_DELETE ? flotilla_batch_delete(b, ns, key)
           : c->kind == SIM_CLIENT_CAS
               ? flotilla_batch_cas_put(b, ns, key, c->expected, value)
               : flotilla_batch_cas_delete(b, ns, key, c->conditional ? &c->expected : NULL);
}

static int submit_scan(struct flotilla *db, struct request *q)
{
    const struct sim_client_op *op = q->op;
    struct flotilla_range range = { public_bytes(op->key), public_bytes(op->end),
                                    .page = op->count };
    __auto_type begin = op->kind == SIM_CLIENT_SCAN
                            ? (op->reverse ? flotilla_scan_reverse : flotilla_scan)
                            : (op->reverse ? flotilla_cas_scan_reverse : flotilla_cas_scan);
    int rc = begin(db, namespace_of(op->ns), &range, &q->scan, NULL);
    return rc != FLOTILLA_OK ? rc : flotilla_scan_submit(q->scan, request_ended, q, NULL);
}

static int submit(struct flotilla *db, struct request *q)
{
    static const enum flotilla_op_kind kinds[] = {
        [SIM_CLIENT_PUT] = FLOTILLA_OP_RAW_PUT,
        [SIM_CLIENT_DELETE] = FLOTILLA_OP_DELETE,
        [SIM_CLIENT_GET] = FLOTILLA_OP_GET,
        [SIM_CLIENT_CAS] = FLOTILLA_OP_CAS_PUT,
        [SIM_CLIENT_CAS_GET] = FLOTILLA_OP_CAS_GET,
        [SIM_CLIENT_CAS_DELETE] = FLOTILLA_OP_CAS_DELETE,
        [SIM_CLIENT_TSO] = FLOTILLA_OP_GET_TSO,
        [SIM_CLIENT_BATCH] = FLOTILLA_OP_BATCH,
    };
    const struct sim_client_op *op = q->op;
    int rc = FLOTILLA_OK;
    if (op->kind == SIM_CLIENT_SCAN || op->kind == SIM_CLIENT_CAS_SCAN)
        return submit_scan(db, q);
    if (op->kind == SIM_CLIENT_BATCH)
        q->batch = must_have(flotilla_batch_new());
    for (uint32_t i = 0; q->batch != NULL && i < op->count && rc == FLOTILLA_OK; i++)
        rc = add_command(q->batch, &op->commands[i]);
    struct flotilla_op request = { .kind = kinds[op->kind],
                                   .ns = namespace_of(op->ns),
                                   .key = public_bytes(op->key),
                                   .value = public_bytes(op->value),
                                   .expected = op->expected,
                                   .conditional = op->conditional,
                                   .batch = q->batch,
                                   .count = op->count };
    return rc != FLOTILLA_OK ? rc : flotilla_submit(db, &request, request_ended, q, NULL);
}

void sim_client_send(struct sim_client *c, struct sim_client_op *op)
{
    struct flotilla *db = c->library.db;
    struct client_conn *current = db->current;
    struct request *q = must_calloc(1, sizeof *q);
    *q = (struct request){ .client = c, .op = op };
    list_push_back(&c->requests, &q->link);
    op->outcome = SIM_CLIENT_NOT_DONE;
    op->code = op->attempts = 0;
    op->named_itself = op->maybe_done = false;
    op->is_exactly_once = db->once_enabled && sim_client_kind_writes(op->kind);
    flotilla_set_timeout(db, (uint32_t)((op->timeout_ns + MS - 1) / MS));
    flotilla_set_staleness(db, (uint32_t)op->stale_ms);
    flotilla_set_at(db, op->at);
    if (op->stale_ms != 0 || op->at != 0) /* so that all replicas get such reads */
        db->current = server_of(c, (unsigned)prng_below(&c->prng, c->count));
    int rc = submit(db, q);
    db->current = current;
    sim_library_wake(&c->library);
    if (rc != FLOTILLA_OK)
        request_ended(q, &(struct flotilla_result){ .code = rc });
}

/* ---- Clients ---- */

void sim_client_use_routes(struct sim_client *c, bool on)
{
    /* off: as after a server has answered that it cannot look regions up */
    c->library.db->lookup_paused = !on;
    c->library.db->lookup_retry_at = UINT64_MAX;
    c->library.db->connect_ms = on ? 0 : CONNECT_MS;
}

struct sim_client *sim_client_new(struct env *env, uint64_t seed, const char *const *addresses,
                                  unsigned count)
{
    struct sim_client *c = must_calloc(1, sizeof *c);
    assert(count >= 1 && count <= SIM_CLIENT_ENDPOINTS_MAX);
    c->count = count;
    prng_seed(&c->prng, seed);
    list_init(&c->requests);
    /* With more endpoints in the options, the first request would wait until all were greeted. */
    sim_library_open(&c->library, env, (struct flotilla_options){ .endpoint = addresses[0] });
    c->library.attempted = attempted;
    for (unsigned i = 0; i < count; i++) {
        snprintf(c->addresses[i], sizeof c->addresses[i], "%s", addresses[i]);
        (void)server_of(c, i);
    }
    sim_client_use_routes(c, false);
    return c;
}

void sim_client_set_exactly_once(struct sim_client *c, uint64_t id)
{
    assert(id != 0);
    flotilla_set_exactly_once(c->library.db, true);
    c->library.db->client_id = id;
}

void sim_client_set_zone(struct sim_client *c, const char *zone)
{
    net_zone_set(&c->library.db->zone, BYTES(zone));
}

void sim_client_free(struct sim_client *c)
{
    c->is_closing = true;
    sim_library_close(&c->library);
    free(c);
}
