/* Writes to hash namespaces.
 *
 *   commands --keys with their buckets--> region of each key --> a part for each region
 *                ^                                                 | led by this store: region_propose()
 *                |                                                 | else HashedWrites: a batch of the same commands
 *                '---- refused, so not done: again, after a pause --'
 *
 * A round is one attempt at all commands that have no result yet. Each part is a log entry of its own. If only some
 * parts were done, or it is not known whether one was, the request ends as UNDETERMINED. A part that may have been done
 * is repeated only if all writes of the request are exactly-once writes. */
#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/pb.h"
#include "hashed_int.h"
#include "net/status.h"
#include "buckets/fan_out.h"

#define MS         UINT64_C(1000000)
#define TIMEOUT_NS (10000 * MS) /* no write takes longer, even if its deadline is later */
#define CALL_NS    (3000 * MS)  /* time limit of a call that may be repeated */
#define PAUSE_NS   (10 * MS)    /* before the second attempt; doubles with each further one */
enum { PAUSE_DOUBLINGS = 4 };   /* how many times PAUSE_NS is doubled at most */

struct hashed_write {
    struct list link; /* in owner->writes */
    struct node_hashed *owner;
    struct region_write *request; /* the request, with the client's keys */
    uint32_t count;               /* number of its commands */
    struct hashed_layout *places; /* for each command: how its namespace is spread over buckets */
    struct env_job job;           /* runs make_commands() */
    err_t rc;                     /* result of the job */
    struct command *commands;     /* those of the request, with the keys of the rows */
    struct bytes *bodies;         /* the encoded commands, in `bytes` */
    struct buf bytes;
    struct storage_result *results;
    err_t *outcomes; /* of each command; ERR_OK: `results` has its result, perhaps an error */
    uint64_t deadline, hlc; /* `hlc`: the greatest stamp of the parts' log entries */
    struct list parts;
    /* `running`: number of this round's parts that have not ended. `rounds`: number of earlier attempts. */
    unsigned running, rounds;
    bool exactly_once; /* all are exactly-once writes, so doubtful ones may be sent again */
    uint32_t backoff_ms;
    struct env_timer timer;
    char why[256]; /* text of the last refusal */
};

struct part {
    struct list link;
    struct hashed_write *op;
    uint64_t region, store;
    uint32_t *items, count, cap; /* indexes of its commands in op->commands */
    struct command *commands;    /* these three are used if this store leads the region */
    struct bytes *bodies;
    struct region_write write;
    struct net_peer_call call; /* used if another store leads the region */
};

/* Returns a zeroed array, also for a count of 0. Aborts if memory runs out. */
static void *allocate(size_t count, size_t size)
{
    void *memory = calloc(count > 0 ? count : 1, size);
    if (memory == NULL)
        abort(); /* the array is small: a few bytes per command */
    return memory;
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

/* Appends command `i` of the request to `op->bytes`, with the key of its row: in a hash namespace that is the bucket
 * and the client's key. */
static err_t encode_command(struct hashed_write *op, uint32_t i, struct err *e)
{
    const struct command *c = &op->request->commands[i];
    const struct hashed_layout *place = &op->places[i];
    struct command row = *c;
    uint8_t key[4 + COMMAND_KEY_MAX];
    uint16_t slot;
    if (place->slots.buckets != 0) {
        if (c->key.len > HASHED_KEY_MAX)
            return err_set(e, ERR_TOO_LARGE,
                           "the key has %zu bytes: in a hash namespace the most is %d", c->key.len,
                           HASHED_KEY_MAX);
        err_t rc = node_sharding_slot(place->function, c->key, (struct bytes){ 0 }, place->slots,
                                      &slot, e);
        if (rc != ERR_OK)
            return rc;
        struct bytes encoded = hashed_encode(c->namespace_id, slot, c->key, key);
        /* without the 4 bytes of the namespace */
        row.key = bytes_from(encoded.data + 4, encoded.len - 4);
        row.client_id = region_client_id(c);
    }
    if (command_encode(&row, &op->bytes) != ERR_OK)
        abort(); /* no memory for a copy of the request */
    return ERR_OK;
}

/* Encodes the commands with the keys of their rows. Runs on another thread if a namespace has a shard function. */
static void make_commands(struct env_job *job)
{
    struct hashed_write *op = container_of(job, struct hashed_write, job);
    const struct region_write *w = op->request;
    struct err *e = &op->request->error;
    size_t *ends = allocate(w->count, sizeof *ends), from = 0;
    err_t rc = ERR_OK;
    op->exactly_once = true;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++) {
        op->exactly_once = op->exactly_once && w->commands[i].client_id != 0;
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
    free(ends);
    op->rc = rc;
}

/* ---- The result --------------------------------------------------------------------------- */

static void write_free(struct hashed_write *op)
{
    list_remove(&op->link);
    for (uint32_t i = 0; i < op->count; i++)
        storage_result_free(&op->results[i]);
    free(op->places);
    free(op->commands);
    free(op->bodies);
    free(op->results);
    free(op->outcomes);
    buf_free(&op->bytes);
    free(op);
}

/* Passes the result to the caller of the request, and frees `op`. */
static void answer(struct hashed_write *op, err_t rc)
{
    struct region_write *w = op->request;
    w->rc = rc;
    w->hlc = op->hlc;
    w->backoff_ms = rc == ERR_SERVER_IS_BUSY ? op->backoff_ms : 0;
    w->apply = NULL;
    w->results = op->results;
    w->done(w); /* may free `w` */
    write_free(op);
}

/* How many commands of a request were done, may have been done, or were refused so far. */
struct progress {
    uint32_t done, unsure, refused;
    err_t rc; /* the error of the last command without a result */
};

/* Counts the commands of a write by their outcomes so far. */
static struct progress progress_of(const struct hashed_write *op)
{
    struct progress p = { 0 };
    for (uint32_t i = 0; i < op->count; i++) {
        err_t rc = op->outcomes[i];
        p.done += rc == ERR_OK;
        p.unsure += rc == ERR_UNDETERMINED;
        p.refused += rc != ERR_OK && rc != ERR_UNDETERMINED;
        p.rc = rc != ERR_OK ? rc : p.rc;
    }
    return p;
}

/* Ends a request in which some commands have no result. */
static void answer_failure(struct hashed_write *op, const struct progress *p)
{
    struct err *e = &op->request->error;
    if (p->unsure > 0)
        answer(op, err_set(e, ERR_UNDETERMINED, "%u of %u writes may have been done: %s", p->unsure,
                           op->count, op->why));
    else if (p->done > 0)
        answer(op, err_set(e, ERR_UNDETERMINED,
                           "%u writes were done, %u others, in other regions, were not: %s",
                           p->done, p->refused, op->why));
    else if (p->rc == ERR_NOT_LEADER || p->rc == ERR_EPOCH_NOT_MATCH ||
             p->rc == ERR_REGION_NOT_FOUND || p->rc == ERR_WRITE_FENCED)
        answer(op,
               err_set(e, ERR_UNAVAILABLE, "no leader of the key's region was found: %s", op->why));
    else
        answer(op, err_set(e, p->rc, "%s", op->why));
}

/* ---- Rounds ------------------------------------------------------------------------------- */

/* Returns true if a command with this outcome may be sent again. An exactly-once write is never done twice. */
static bool may_be_repeated(const struct hashed_write *op, err_t rc)
{
    return rc == ERR_UNDETERMINED ? op->exactly_once : fan_out_may_repeat(rc);
}

/* All parts of a round have ended: answers the request, or begins another round after a pause. */
static void round_end(struct hashed_write *op)
{
    struct node_hashed *h = op->owner;
    struct progress p = progress_of(op);
    uint64_t pause = PAUSE_NS << (op->rounds < PAUSE_DOUBLINGS ? op->rounds : PAUSE_DOUBLINGS);
    /* Backpressure: if it is certain that no write was done, SERVER_IS_BUSY goes to the client at once, without a
     * retry. A request that waits here would take memory of a busy node. */
    bool may_retry = p.rc != ERR_SERVER_IS_BUSY || p.done + p.unsure > 0;
    /* Without any leader the request goes back to the client: this node may be cut off, and another one may succeed. */
    if (p.done == 0 && fan_out_should_give_up(op->rounds))
        may_retry = false;
    for (uint32_t i = 0; i < op->count && may_retry; i++)
        may_retry = op->outcomes[i] == ERR_OK || may_be_repeated(op, op->outcomes[i]);
    if (p.done == op->count) {
        answer(op, ERR_OK);
    } else if (may_retry && !h->stopped && env_now(h->node->env) + pause < op->deadline) {
        op->rounds++;
        env_timer_start(h->node->env, &op->timer, pause);
    } else {
        answer_failure(op, &p);
    }
}

/* Subtracts a part from the running ones. When none is left, the round ends. */
static void count_down(struct hashed_write *op)
{
    assert(op->running > 0);
    if (--op->running == 0)
        round_end(op);
}

/* Frees a part after the outcomes of its commands were recorded. */
static void part_end(struct part *p)
{
    struct hashed_write *op = p->op;
    list_remove(&p->link);
    free(p->items);
    free(p->commands);
    free(p->bodies);
    free(p);
    count_down(op);
}

/* Records the error of a part for each of its commands. */
static void part_refuse(struct part *p, err_t rc, struct bytes why, uint32_t backoff_ms)
{
    /* A command that is UNDETERMINED already stays so, because an earlier attempt may have been done. */
    for (uint32_t i = 0; i < p->count; i++)
        if (p->op->outcomes[p->items[i]] != ERR_UNDETERMINED)
            p->op->outcomes[p->items[i]] = rc;
    p->op->backoff_ms = backoff_ms;
    snprintf(p->op->why, sizeof p->op->why, "%.*s", (int)why.len,
             why.len > 0 ? (const char *)why.data : "");
}

/* Records that `op->results` has the region's result for command `item`: the outcome is ERR_OK, even if the result is
 * an error. Exception: if an earlier attempt may have been done and the result is SESSION_EXPIRED, the outcome stays
 * UNDETERMINED. */
static void record_result(struct hashed_write *op, uint32_t item)
{
    if (op->outcomes[item] != ERR_UNDETERMINED || op->results[item].rc != ERR_SESSION_EXPIRED) {
        op->outcomes[item] = ERR_OK;
        return;
    }
    /* The region has forgotten the number of the earlier attempt. The request ends as UNDETERMINED: after
     * SESSION_EXPIRED the client would send the write with a new number, and it could be done twice. */
    op->exactly_once = false; /* so that it is not sent again */
    snprintf(op->why, sizeof op->why, "the region no longer remembers the write's sequence number");
}

/* ---- A part for a region that this store leads -------------------------------------------- */

/* Called with the results of write_here(): copies them to the results of the whole request. */
static void write_here_done(struct region_write *w)
{
    struct part *p = container_of(w, struct part, write);
    struct hashed_write *op = p->op;
    if (w->rc != ERR_OK)
        part_refuse(p, w->rc, BYTES(w->error.msg), w->backoff_ms);
    for (uint32_t i = 0; i < p->count && w->rc == ERR_OK; i++) {
        const struct storage_result *from = region_write_result(w, i);
        struct storage_result *to = &op->results[p->items[i]];
        *to = *from;
        to->value = (struct buf){ 0 };
        if (buf_append(&to->value, buf_bytes(&from->value)) != ERR_OK)
            abort(); /* no memory for the current value of a key */
        record_result(op, p->items[i]);
    }
    if (w->rc == ERR_OK && w->hlc > op->hlc)
        op->hlc = w->hlc;
    part_end(p);
}

/* Proposes the part's commands to their region, which this store leads. */
static void write_here(struct part *p)
{
    struct hashed_write *op = p->op;
    p->commands = allocate(p->count, sizeof *p->commands);
    p->bodies = allocate(p->count, sizeof *p->bodies);
    for (uint32_t i = 0; i < p->count; i++) {
        p->commands[i] = op->commands[p->items[i]];
        p->bodies[i] = op->bodies[p->items[i]];
    }
    p->write = (struct region_write){ .commands = p->commands,
                                      .bodies = p->bodies,
                                      .count = p->count,
                                      .deadline = op->deadline,
                                      .zone = op->request->zone,
                                      .done = write_here_done };
    region_propose(op->owner->node->regions, &p->write);
}

/* ---- A part for another store ------------------------------------------------------------- */

/* Reads the result of one command, whose fields are `status` 1 and `version` 2. */
static bool read_result(struct bytes in, struct storage_result *ret)
{
    struct net_status status = { 0 };
    struct pb_field f;
    storage_result_free(ret);
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES && net_status_read(f.bytes, &status) != ERR_OK)
            return false;
        if (f.number == 2)
            ret->version = f.value;
    }
    ret->rc = status.code;
    if (status.has_conflict) {
        ret->version = status.current_version;
        ret->absent = status.absent;
        ret->has_value = status.has_value;
        if (buf_append(&ret->value, status.current_value) != ERR_OK)
            abort(); /* no memory for the current value of a key */
    }
    return in.len == 0;
}

/* Reads a BatchResponse, whose fields are `status` 1, `results` 2 and `hlc` 3. False: it is malformed, or does not have
 * one result for each command. */
static bool read_response(struct part *p, struct bytes in, struct net_status *status)
{
    struct hashed_write *op = p->op;
    struct pb_field f;
    uint32_t count = 0;
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES) {
            if (net_status_read(f.bytes, status) != ERR_OK)
                return false;
        } else if (f.number == 2 && f.type == PB_BYTES) {
            uint32_t item = count < p->count ? p->items[count] : 0;
            if (count++ >= p->count || !read_result(f.bytes, &op->results[item]))
                return false;
        } else if (f.number == 3 && f.value > op->hlc) {
            op->hlc = f.value;
        }
    }
    return in.len == 0 && (status->code != ERR_OK || count == p->count);
}

/* Called when the other store has answered, or the call has failed: records the outcomes of the part's commands. */
static void write_there_done(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct part *p = container_of(call, struct part, call);
    struct net_status status = { 0 };
    if (rc != ERR_OK)
        part_refuse(p, rc, BYTES("the leader of the region did not answer"), /* backoff_ms */ 0);
    else if (!read_response(p, body, &status))
        part_refuse(p, ERR_UNDETERMINED, BYTES("the leader's answer cannot be read"),
                    /* backoff_ms */ 0);
    else if (status.code != ERR_OK)
        part_refuse(p, status.code, status.message, status.backoff_ms);
    else
        for (uint32_t i = 0; i < p->count; i++)
            record_result(p->op, p->items[i]);
    part_end(p);
}

/* Sends the part to another store as a BatchRequest. Its fields are `context` 1, in which only `hlc` 5 is set, and
 * `commands` 2. Each command is a oneof, whose field number is its kind. */
static void write_there(struct part *p)
{
    struct hashed_write *op = p->op;
    struct node *n = op->owner->node;
    struct buf body = { 0 };
    uint64_t hlc = 0, call_deadline = env_now(n->env) + CALL_NS;
    for (uint32_t i = 0; i < p->count; i++) {
        uint64_t client_hlc = op->commands[p->items[i]].client_hlc;
        hlc = client_hlc > hlc ? client_hlc : hlc;
    }
    if (hlc != 0) {
        pb_append_head(&body, 1, pb_u64_size(5, hlc));
        pb_append_u64(&body, 5, hlc);
    }
    for (uint32_t i = 0; i < p->count; i++) {
        struct bytes command = op->bodies[p->items[i]];
        uint32_t kind = op->commands[p->items[i]].kind;
        pb_append_head(&body, 2, pb_item_size(kind, command.len));
        pb_append_item(&body, kind, command);
    }
    p->call = (struct net_peer_call){
        .method = NET_HASHED_WRITES,
        .body = buf_bytes(&body),
        .trace = op->request->trace,
        .zone = op->request->zone,
        /* Only exactly-once writes can be sent again after a timeout, so only they get the shorter deadline. */
        .deadline = op->exactly_once && call_deadline < op->deadline ? call_deadline : op->deadline,
        .impatient = true,
        .done = write_there_done,
    };
    net_peers_call(n->peers, p->store, &p->call);
    buf_free(&body);
}

/* ---- Parts -------------------------------------------------------------------------------- */

/* Returns the part for the region that has the command's key; creates it if necessary. NULL: the region's leader is not
 * known. */
static struct part *part_for(struct hashed_write *op, const struct command *c)
{
    struct node *n = op->owner->node;
    struct kv_route route;
    uint8_t key[REGION_KEY_MAX];
    store_u32_be(key, c->namespace_id);
    memcpy(key + 4, c->key.data, c->key.len);
    if (!node_routes_find(n->routes, bytes_from(key, 4 + c->key.len), &route) ||
        route.leader_store == 0)
        return NULL;
    list_for_each(node, &op->parts) {
        struct part *p = container_of(node, struct part, link);
        if (p->region == route.region_id)
            return p;
    }
    struct part *p = allocate(1, sizeof *p);
    p->op = op;
    p->region = route.region_id;
    p->store = route.leader_store;
    list_init(&p->link);
    list_push_back(&op->parts, &p->link);
    return p;
}

static void part_add(struct part *p, uint32_t item)
{
    if (p->count == p->cap) {
        p->cap = p->cap == 0 ? 4 : 2 * p->cap;
        p->items = realloc(p->items, p->cap * sizeof *p->items);
        if (p->items == NULL)
            abort(); /* no memory for four bytes for each command of a request */
    }
    p->items[p->count++] = item;
}

/* Sends all commands that have no result yet, in a part for each region. */
static void round_begin(struct hashed_write *op)
{
    struct list to_start; /* parts */
    op->running = 1;      /* so that the round does not end while parts are still being started */
    for (uint32_t i = 0; i < op->count; i++) {
        if (op->outcomes[i] == ERR_OK)
            continue;
        struct part *p = part_for(op, &op->commands[i]);
        if (p != NULL)
            part_add(p, i);
        else if (op->outcomes[i] != ERR_UNDETERMINED)
            op->outcomes[i] = ERR_UNAVAILABLE;
    }
    list_init(&to_start);
    list_splice(&to_start, &op->parts);
    list_for_each(node, &to_start)
        op->running++;
    while (!list_empty(&to_start)) {
        struct part *p = container_of(list_pop_front(&to_start), struct part, link);
        list_push_back(&op->parts, &p->link);
        if (p->store == op->owner->node->node_id)
            write_here(p);
        else
            write_there(p);
    }
    count_down(op);
}

static void pause_over(struct env_timer *timer)
{
    round_begin(container_of(timer, struct hashed_write, timer));
}

/* ---- Requests ----------------------------------------------------------------------------- */

static void make_commands_done(struct env_job *job)
{
    struct hashed_write *op = container_of(job, struct hashed_write, job);
    if (op->rc == ERR_OK)
        round_begin(op);
    else
        answer(op, op->rc);
}

/* Begins a request. `has_row_keys`: its keys already begin with their buckets. */
static void write_begin(struct node_hashed *h, struct region_write *w, bool has_row_keys)
{
    bool has_function = false; /* a shard function, which may only run in a lane */
    struct hashed_write *op = allocate(1, sizeof *op);
    uint64_t latest_deadline = env_now(h->node->env) + TIMEOUT_NS;
    w->hint = (struct region_hint){ 0 };
    w->error = (struct err){ 0 };
    op->owner = h;
    op->request = w;
    op->count = w->count;
    op->places = allocate(w->count, sizeof *op->places);
    op->commands = allocate(w->count, sizeof *op->commands);
    op->bodies = allocate(w->count, sizeof *op->bodies);
    op->results = allocate(w->count, sizeof *op->results);
    op->outcomes = allocate(w->count, sizeof *op->outcomes);
    op->deadline = w->deadline < latest_deadline ? w->deadline : latest_deadline;
    op->timer = (struct env_timer){ .fire = pause_over };
    snprintf(op->why, sizeof op->why, "the region's leader is not known here yet");
    list_init(&op->parts);
    list_init(&op->link);
    list_push_back(&h->writes, &op->link);
    for (uint32_t i = 0; i < op->count; i++) {
        op->outcomes[i] = ERR_UNAVAILABLE; /* not done so far */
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

void node_hashed_write(struct node *n, struct region_write *w)
{
    write_begin(n->hashed, w, /* has_row_keys */ false);
}

void node_hashed_write_rows(struct node_hashed *h, struct region_write *w)
{
    write_begin(h, w, /* has_row_keys */ true);
}

void hashed_write_stop(struct node_hashed *h)
{
    struct list to_stop; /* a list of its own, because a write that ends leaves h->writes */
    list_init(&to_stop);
    list_splice(&to_stop, &h->writes);
    while (!list_empty(&to_stop)) {
        struct hashed_write *op = container_of(list_pop_front(&to_stop), struct hashed_write, link);
        list_push_back(&h->writes, &op->link);
        if (op->running == 0) { /* it waits for its next attempt */
            env_timer_stop(h->node->env, &op->timer);
            round_end(op);
            continue;
        }
        op->running++; /* so that the write does not end before all of its calls are cancelled */
        list_for_each_safe(node, &op->parts) {
            struct part *p = container_of(node, struct part, link);
            if (p->store == h->node->node_id)
                continue; /* the region layer ends this part */
            bool sent = net_peers_cancel(&p->call);
            part_refuse(p, sent ? ERR_UNDETERMINED : ERR_UNAVAILABLE,
                        BYTES("the node is stopping: try another"), /* backoff_ms */ 0);
            part_end(p);
        }
        count_down(op);
    }
}
