/* Writes to hash namespaces.
 *
 *   commands --keys with their buckets--> fan_out.h: a part for each region
 *                                           | led by this store: region_propose()
 *                                           | else HashedWrites: a batch of the same commands
 *
 * Each part is a log entry of its own. If only some parts were done, or it is not known whether one was, the request
 * ends as UNDETERMINED. A part that may have been done is repeated only if all writes of the request are exactly-once
 * writes.
 *
 * A rule may divide a bucket that has a shard function and no slots (pd/align.h). The commands of a shard key still go
 * into one part, so a region takes all or none of them, wherever the rule cuts. */
#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/digest.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "hashed_int.h"

#define TIMEOUT_NS UINT64_C(10000000000) /* no write takes longer, even if its deadline is later */

/* A command, and what identifies its shard key. */
struct member {
    uint32_t ns;
    struct digest shard_key;
    uint32_t command;
};

struct hashed_write {
    struct fan_out
        fan_out; /* an item for each command. It is settled when it has a result, perhaps an error */
    struct node_hashed *owner;
    struct region_write *request; /* the request, with the client's keys */
    struct hashed_layout *places; /* for each command: how its namespace is spread over buckets */
    struct env_job job;           /* runs make_commands() */
    err_t rc;                     /* result of the job */
    struct command *commands;     /* those of the request, with the keys of the rows */
    struct bytes *bodies;         /* the encoded commands, in `bytes` */
    struct buf bytes;
    struct member *members; /* the commands of a batch that have a shard function and no slots */
    uint32_t member_count, member_cap;
    uint32_t *routed_as; /* for each command: the one whose key chooses its part. NULL: itself */
    struct storage_result *results;
    uint64_t hlc; /* the greatest stamp of the parts' log entries */
};

static struct hashed_write *write_of(struct fan_out *s)
{
    return container_of(s, struct hashed_write, fan_out);
}

/* ---- From the client's keys to the keys of the rows --------------------------------------- */

/* Returns the client id under which a region remembers the result of an exactly-once write.
 *
 * For each client id a region remembers only the last 256 runs, and refuses older numbers. A run is a series of
 * consecutive numbers with equal results (storage/session.h). In a strong namespace runs are long. Here each region
 * gets only some of a client's numbers, so its runs are short: a write that arrives after a thousand later ones could
 * be refused.
 *
 * So each client gets four ids, with which a region remembers four times as many runs. Blocks of 256 sequence numbers
 * go to these ids round-robin. More ids would leave less room for other clients. */
static uint64_t region_client_id(const struct command *c)
{
    enum { NUMBERS = 256, IDS = 4 };
    /* `seq / NUMBERS % IDS` chooses the id; 0 gives the client's own id. The large factor scatters the other ids. */
    uint64_t id = c->client_id ^ c->seq / NUMBERS % IDS * UINT64_C(0x9e3779b97f4a7c15);
    /* the id 0 means "no exactly-once write" */
    return c->client_id == 0 || id == 0 ? c->client_id : id;
}

static err_t find_slot(struct hashed_write *op, uint32_t i, uint16_t *ret, struct err *e)
{
    const struct command *c = &op->request->commands[i];
    const struct hashed_layout *place = &op->places[i];
    struct buf room = { 0 };
    struct bytes shard_key = { 0 };
    err_t rc =
        node_sharding_key(place->function, c->key, (struct bytes){ 0 }, &room, &shard_key, e);
    if (rc == ERR_OK)
        *ret = slots_find(place->slots, shard_key);
    if (rc == ERR_OK && place->function != NULL && place->slots.bits == 0 &&
        op->request->count > 1) {
        must_grow(op->members, op->member_cap, op->member_count + 1);
        op->members[op->member_count++] =
            (struct member){ c->namespace_id, digest_of(shard_key), i };
    }
    buf_free(&room);
    return rc;
}

static int compare_members(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct member));
}

/* Routes all commands of a shard key like one of them. */
static void group_members(struct hashed_write *op)
{
    op->routed_as = must_calloc(op->request->count, sizeof *op->routed_as);
    for (uint32_t i = 0; i < op->request->count; i++)
        op->routed_as[i] = i;
    qsort(op->members, op->member_count, sizeof *op->members, compare_members);
    for (const struct member *m = op->members + 1; m < op->members + op->member_count; m++)
        if (m->ns == m[-1].ns && digest_equal(&m->shard_key, &m[-1].shard_key))
            op->routed_as[m->command] = op->routed_as[m[-1].command];
}

/* Appends command `i` of the request to `op->bytes`, with the key of its row: in a hash namespace that is the bucket
 * and the client's key. */
static err_t encode_command(struct hashed_write *op, uint32_t i, struct err *e)
{
    const struct command *c = &op->request->commands[i];
    const struct hashed_layout *place = &op->places[i];
    struct command row = *c;
    uint8_t key[4 + COMMAND_KEY_MAX];
    uint16_t slot = 0;
    if (place->slots.buckets != 0) {
        if (c->key.len > HASHED_KEY_MAX)
            return err_set(e, ERR_TOO_LARGE,
                           "the key has %zu bytes: in a hash namespace the most is %d", c->key.len,
                           HASHED_KEY_MAX);
        err_t rc = find_slot(op, i, &slot, e);
        if (rc != ERR_OK)
            return rc;
        struct bytes encoded = hashed_encode(c->namespace_id, slot, c->key, key);
        /* without the 4 bytes of the namespace */
        row.key = bytes_from(encoded.data + 4, encoded.len - 4);
        row.client_id = region_client_id(c);
    }
    must(command_encode(&row, &op->bytes));
    return ERR_OK;
}

/* Encodes the commands with the keys of their rows. Runs on another thread if a namespace has a shard function. */
static void make_commands(struct env_job *job)
{
    struct hashed_write *op = container_of(job, struct hashed_write, job);
    const struct region_write *w = op->request;
    struct err *e = &op->request->error;
    size_t *ends = must_calloc(w->count, sizeof *ends), from = 0;
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
        rc = encode_command(op, i, e);
        ends[i] = op->bytes.len;
    }
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
        /* only now, because `op->bytes` may move while it grows */
        op->bodies[i] = bytes_from(op->bytes.data + from, ends[i] - from);
        from = ends[i];
        rc = command_decode(w->commands[i].kind, op->bodies[i], &op->commands[i], e);
        op->commands[i].client_hlc = w->commands[i].client_hlc;
    }
    if (op->member_count > 1)
        group_members(op);
    free(ends);
    op->rc = rc;
}

/* ---- The result --------------------------------------------------------------------------- */

/* Passes the result to the caller of the request, and frees `op`. */
static void answer(struct hashed_write *op, err_t rc)
{
    struct region_write *w = op->request;
    assert(net_effect_allows(op->fan_out.effect, rc));
    w->rc = rc;
    w->hlc = op->hlc;
    w->backoff_ms = rc == ERR_SERVER_IS_BUSY ? op->fan_out.backoff_ms : 0;
    w->apply = NULL;
    w->results = op->results;
    w->done(w); /* may free `w` */
    for (uint32_t i = 0; i < op->fan_out.count; i++)
        storage_result_free(&op->results[i]);
    fan_out_free(&op->fan_out);
    free(op->members);
    free(op->routed_as);
    free(op->places);
    free(op->commands);
    free(op->bodies);
    free(op->results);
    buf_free(&op->bytes);
    free(op);
}

/* How many commands of a request were done, may have been done, or were refused so far. */
struct progress {
    uint32_t done, unsure, refused;
    err_t rc;      /* the error of the last refused command */
    bool is_stuck; /* a command has no result, and must not be sent again */
};

static struct progress progress_of(const struct fan_out *s)
{
    struct progress p = { 0 };
    for (uint32_t i = 0; i < s->count; i++) {
        err_t rc = fan_out_outcome(s, i);
        if (rc == ERR_OK) {
            p.done++;
        } else if (fan_out_is_doubtful(s, i)) {
            p.unsure++;
        } else {
            p.refused++;
            p.rc = rc;
        }
        p.is_stuck = p.is_stuck || (rc != ERR_OK && !fan_out_may_repeat(s, i));
    }
    return p;
}

static bool gives_up(struct fan_out *s)
{
    struct progress p = progress_of(s);
    /* Backpressure: if it is certain that no write was done, SERVER_IS_BUSY goes to the client at once, without a
     * retry. A request that waits here would take memory of a busy node. */
    if (p.rc == ERR_SERVER_IS_BUSY && p.done + p.unsure == 0)
        return true;
    /* Without any leader the request goes back to the client: this node may be cut off, and another one may succeed. */
    return p.is_stuck || (p.done == 0 && fan_out_has_tried_enough(s));
}

static void write_ended(struct fan_out *s)
{
    struct hashed_write *op = write_of(s);
    struct progress p = progress_of(s);
    struct err *e = &op->request->error;
    if (p.done == s->count)
        answer(op, ERR_OK);
    else if (p.unsure > 0)
        answer(op, err_set(e, ERR_UNDETERMINED, "%u of %u writes may have been done: %s", p.unsure,
                           s->count, s->why));
    else if (p.done > 0)
        answer(op, err_set(e, ERR_UNDETERMINED,
                           "%u writes were done, %u others, in other regions, were not: %s", p.done,
                           p.refused, s->why));
    else if (net_code_has(p.rc, NET_NEEDS_ROUTE))
        answer(op,
               err_set(e, ERR_UNAVAILABLE, "no leader of the key's region was found: %s", s->why));
    else
        answer(op, err_set(e, p.rc, "%s", s->why));
}

/* ---- Parts -------------------------------------------------------------------------------- */

/* A rate that has let one part of a client's batch pass must not refuse the others. */
static bool continues_batch(struct fan_out *s)
{
    const struct region_write *w = write_of(s)->request;
    return w->is_charged && (w->continues_batch || (s->rounds > 0 && progress_of(s).done > 0));
}

static bool find_route(struct fan_out *s, uint32_t item, struct kv_route *ret)
{
    const struct hashed_write *op = write_of(s);
    const struct command *c = &op->commands[op->routed_as != NULL ? op->routed_as[item] : item];
    return node_routes_find_row(s->node, c->namespace_id, c->key, ret);
}

/* Settles a command whose result is in `results`, even if that is an error. Exception: an earlier attempt may have been
 * done, and the result is SESSION_EXPIRED. */
static void record_result(struct fan_out *s, uint32_t item)
{
    if (!fan_out_is_doubtful(s, item) || write_of(s)->results[item].rc != ERR_SESSION_EXPIRED) {
        fan_out_settle(s, item);
        return;
    }
    /* The region has forgotten the number of the earlier attempt. The request ends as UNDETERMINED: after
     * SESSION_EXPIRED the client would send the write with a new number, and it could be done twice. */
    fan_out_refuse(s, item, ERR_SESSION_EXPIRED);
    fan_out_explain(s, ERR_SESSION_EXPIRED,
                    BYTES("the region no longer remembers the write's sequence number"),
                    /* backoff_ms */ 0);
}

/* ---- A part for a region that this store leads -------------------------------------------- */

struct part_write {
    struct region_write write;
    struct fan_out_part *part;
    struct command *commands;
    struct bytes *bodies;
};

/* Called with the results of write_here(): copies them to the results of the whole request. */
static void write_here_done(struct region_write *w)
{
    struct part_write *here = container_of(w, struct part_write, write);
    struct fan_out_part *p = here->part;
    struct hashed_write *op = write_of(p->owner);
    if (w->rc != ERR_OK) {
        fan_out_record(p, w->rc);
        fan_out_explain(p->owner, w->rc, BYTES(w->error.msg), w->backoff_ms);
    }
    for (uint32_t i = 0; i < p->count && w->rc == ERR_OK; i++) {
        const struct storage_result *from = region_write_result(w, i);
        struct storage_result *to = &op->results[p->items[i]];
        storage_result_free(to); /* of a response that could not be read to its end */
        *to = *from;
        to->value = (struct buf){ 0 };
        must_append(&to->value, buf_bytes(&from->value));
        record_result(p->owner, p->items[i]);
    }
    if (w->rc == ERR_OK && w->hlc > op->hlc)
        op->hlc = w->hlc;
    free(here->commands);
    free(here->bodies);
    free(here);
    fan_out_part_end(p);
}

/* Proposes the part's commands to their region, which this store leads. */
static void write_here(struct fan_out_part *p)
{
    struct fan_out *s = p->owner;
    struct part_write *here = must_calloc(1, sizeof *here);
    here->part = p;
    here->commands = must_calloc(p->count, sizeof *here->commands);
    here->bodies = must_calloc(p->count, sizeof *here->bodies);
    for (uint32_t i = 0; i < p->count; i++) {
        here->commands[i] = write_of(s)->commands[p->items[i]];
        here->bodies[i] = write_of(s)->bodies[p->items[i]];
    }
    here->write = (struct region_write){ .commands = here->commands,
                                         .bodies = here->bodies,
                                         .count = p->count,
                                         .deadline = s->deadline,
                                         .write_class = region_class_of(here->commands, p->count),
                                         .continues_batch = continues_batch(s),
                                         .is_charged = write_of(s)->request->is_charged,
                                         .zone = s->zone,
                                         .done = write_here_done };
    region_propose(s->node->regions, &here->write);
}

/* ---- A part for another store ------------------------------------------------------------- */

/* Reads the result of one command. */
static bool read_result(struct bytes in, struct storage_result *ret)
{
    struct net_status status = { 0 };
    struct pb_field f;
    storage_result_free(ret);
    while (pb_next(&in, &f)) {
        if (f.number == PB_COMMAND_RESULT_STATUS && f.type == PB_BYTES &&
            net_status_read(f.bytes, &status) != ERR_OK)
            return false;
        if (f.number == PB_COMMAND_RESULT_VERSION)
            ret->version = f.value;
    }
    ret->rc = status.code;
    if (status.has_conflict) {
        ret->version = status.current_version;
        ret->absent = status.absent;
        ret->has_value = status.has_value;
        must_append(&ret->value, status.current_value);
    }
    return in.len == 0;
}

/* Reads a BatchResponse. It must have one result for each command. */
static void decode_response(const struct fan_out_part *p, struct bytes in)
{
    struct hashed_write *op = write_of(p->owner);
    struct pb_field f;
    uint32_t count = 0;
    bool is_valid = true;
    while (is_valid && pb_next(&in, &f)) {
        if (f.number == PB_BATCH_RESPONSE_RESULTS && f.type == PB_BYTES)
            is_valid = count < p->count && read_result(f.bytes, &op->results[p->items[count++]]);
        else if (f.number == PB_BATCH_RESPONSE_HLC && f.value > op->hlc)
            op->hlc = f.value;
    }
    if (!is_valid || in.len != 0 || count != p->count) {
        fan_out_record(p, ERR_UNDETERMINED);
        fan_out_explain(p->owner, ERR_UNDETERMINED, BYTES("the leader's answer cannot be read"),
                        /* backoff_ms */ 0);
        return;
    }
    for (uint32_t i = 0; i < p->count; i++)
        record_result(p->owner, p->items[i]);
}

/* Writes a BatchRequest. Each command is a oneof, whose field number is its kind. */
static void encode_request(const struct fan_out_part *p, struct buf *body)
{
    struct hashed_write *op = write_of(p->owner);
    uint64_t hlc = 0;
    for (uint32_t i = 0; i < p->count; i++) {
        uint64_t client_hlc = op->commands[p->items[i]].client_hlc;
        hlc = client_hlc > hlc ? client_hlc : hlc;
    }
    bool continues = continues_batch(p->owner);
    pb_append_head(body, PB_BATCH_REQUEST_CONTEXT,
                   pb_u64_size(PB_CONTEXT_HLC, hlc) +
                       pb_u64_size(PB_CONTEXT_CONTINUES_BATCH, continues));
    pb_append_u64(body, PB_CONTEXT_HLC, hlc);
    pb_append_u64(body, PB_CONTEXT_CONTINUES_BATCH, continues);
    for (uint32_t i = 0; i < p->count; i++) {
        struct bytes command = op->bodies[p->items[i]];
        uint32_t kind = op->commands[p->items[i]].kind;
        pb_append_head(body, PB_BATCH_REQUEST_COMMANDS, pb_item_size(kind, command.len));
        pb_append_item(body, kind, command);
    }
}

static const struct fan_out_ops write_ops = {
    .method = NET_HASHED_WRITES,
    .writes = true,
    .is_eager = true, /* a batch that is done in part should end soon */
    .find_route = find_route,
    .run_here = write_here,
    .encode_request = encode_request,
    .decode_response = decode_response,
    .gives_up = gives_up,
    .ended = write_ended
};

/* ---- Requests ----------------------------------------------------------------------------- */

/* Refuses a batch if the routes show that no region would take all its commands for one shard key. */
static err_t check_members(struct hashed_write *op)
{
    for (uint32_t i = 0; i < op->member_count; i++) {
        const struct command *c = &op->commands[op->members[i].command];
        struct kv_route own, shared;
        if (node_routes_find_row(op->owner->node, c->namespace_id, c->key, &own) &&
            find_route(&op->fan_out, op->members[i].command, &shared) &&
            own.region_id != shared.region_id)
            return err_set(
                &op->request->error, ERR_FAILED_PRECONDITION,
                "regions %llu and %llu divide the keys of one shard key, so the batch cannot be one "
                "log entry: correct the split_key of the namespace's rule, and merge them "
                "(flotilla region merge)",
                (unsigned long long)shared.region_id, (unsigned long long)own.region_id);
    }
    return ERR_OK;
}

static void make_commands_done(struct env_job *job)
{
    struct hashed_write *op = container_of(job, struct hashed_write, job);
    if (op->rc == ERR_OK)
        op->rc = check_members(op);
    if (op->rc != ERR_OK) {
        answer(op, op->rc);
        return;
    }
    fan_out_init(&op->fan_out);
    fan_out_begin(&op->fan_out);
}

/* Begins a request. `has_row_keys`: its keys already begin with their buckets. */
static void write_begin(struct node_hashed *h, struct region_write *w, bool has_row_keys)
{
    bool has_function = false; /* a shard function, which may only run in a lane */
    struct hashed_write *op = must_calloc(1, sizeof *op);
    uint64_t latest_deadline = env_now(h->node->env) + TIMEOUT_NS;
    w->hint = (struct region_hint){ 0 };
    w->error = (struct err){ 0 };
    op->owner = h;
    op->request = w;
    op->places = must_calloc(w->count, sizeof *op->places);
    op->commands = must_calloc(w->count, sizeof *op->commands);
    op->bodies = must_calloc(w->count, sizeof *op->bodies);
    op->results = must_calloc(w->count, sizeof *op->results);
    op->fan_out = (struct fan_out){
        .ops = &write_ops,
        .node = h->node,
        .ns = w->count > 0 ? w->commands->namespace_id : 0,
        .deadline = w->deadline < latest_deadline ? w->deadline : latest_deadline,
        .trace = w->trace,
        .zone = w->zone,
        .count = w->count,
        .why = "the region's leader is not known here yet",
    };
    list_init(&op->fan_out.link);
    list_push_back(&h->under_way, &op->fan_out.link);
    for (uint32_t i = 0; i < w->count; i++) {
        if (w->commands[i].client_id == 0) /* not an exactly-once write */
            op->fan_out.at_most_once = true;
        if (!has_row_keys)
            op->places[i] = node_hashed_layout(h, w->commands[i].namespace_id);
        has_function = has_function || op->places[i].function != NULL;
    }
    op->job = (struct env_job){ .run = make_commands, .done = make_commands_done };
    if (h->stopped) {
        answer(op, err_set(&w->error, ERR_UNAVAILABLE, "the node is stopping: try another"));
    } else if (has_function) {
        cores_work(&h->cores, &op->job);
    } else {
        make_commands(&op->job);
        make_commands_done(&op->job);
    }
}

void node_hashed_write(void *self, struct region_write *w)
{
    write_begin(self, w, /* has_row_keys */ false);
}

void node_hashed_write_rows(struct node_hashed *h, struct region_write *w)
{
    write_begin(h, w, /* has_row_keys */ true);
}
