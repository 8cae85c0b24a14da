#include "namespaces.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/pb.h"
#include "drop/drop.h"
#include "pd/version.h"
#include "region/lost_majority.h"

enum { NAME_MAX_LEN = 64, MODE_MAX_LEN = 15, WAITING_MAX = 1024, DROP_BACKOFF_MS = 100 };

struct node_namespaces {
    struct node_calls *calls;
    struct region_store *regions;
    struct storage *store;
    /* of struct node_namespace_create. If `busy`, the first one is being created */
    struct list waiting;
    unsigned waiting_count;
    bool busy;
    struct region_write write;
    struct command command;
    struct buf body; /* a pd.Namespace with the fields 1 id, 2 name, 3 mode, 4 restoring */
    struct bytes body_bytes;
    /* the namespace that is being created: its id, and its mode as it is stored */
    uint32_t id;
    struct mode mode;
    /* returns an error while some stores have an earlier version than `version`; NULL: no check */
    err_t (*check_version)(void *user, uint32_t version, struct err *e);
    void *check_version_user;
    /* looks for a namespace in this node's copy of the list; NULL: only the leader of the system region answers */
    bool (*find_cached)(void *user, struct bytes name, struct storage_namespace *ret);
    void *find_cached_user;
    const struct node_drops *drops; /* NULL: no namespace is dropped */
    struct method {
        struct node_namespaces *owner;
        struct node_method *counts;
    } methods[NODE_NAMESPACE_HANDLERS];
    struct net_handler handlers[NODE_NAMESPACE_HANDLERS];
};

/* ---- Creating ----------------------------------------------------------------------------- */

/* Checks that all stores support the cluster version `version`. */
static err_t check_cluster_version(struct node_namespaces *n, uint32_t version,
                                   struct node_namespace_create *c)
{
    return n->check_version != NULL ? n->check_version(n->check_version_user, version, &c->error)
                                    : ERR_OK;
}

struct mode node_namespaces_parse_mode(struct bytes text)
{
    enum mode_kind named = text.len > 0 ? mode_kind_named(text) : MODE_STRONG;
    struct slots slots = { .buckets = mode_kind_has_buckets(named) ? MODE_BUCKETS_DEFAULT : 0 };
    struct mode m =
        named != MODE_UNKNOWN ? mode_make(named, slots, /* merges */ false) : mode_parse(text);
    return m.merges || m.kind == MODE_DROPPED ? (struct mode){ 0 } : m;
}

/* Sets n->mode for a mode with buckets. If the request names no slots, a namespace that is not from a backup gets them,
 * unless the cluster is too old. */
static err_t choose_slots(struct node_namespaces *n, struct node_namespace_create *c,
                          const struct mode *requested)
{
    /* the buckets of other hash namespaces are divided anywhere */
    bool needs_slots = c->function.len > 0 || requested->kind == MODE_ASSERTION;
    bool names_slots = mode_shown(requested).len < strlen(requested->text);
    struct slots slots = requested->slots;
    if (!names_slots && needs_slots && !c->restoring &&
        check_cluster_version(n, PD_VERSION_DIVIDED_BUCKETS, c) == ERR_OK)
        slots.bits = slots_default_bits(slots.buckets);
    c->error = (struct err){ 0 };
    n->mode = mode_make(requested->kind, slots, /* merges */ false);
    if (slots.bits == 0)
        return check_cluster_version(n, PD_VERSION_MODES, c);
    if (!needs_slots)
        return err_set(
            &c->error, ERR_INVALID_ARGUMENT,
            "a hash namespace without a shard function grows without slots: leave them out");
    if (strlen(n->mode.text) > MODE_MAX_LEN)
        return err_set(&c->error, ERR_INVALID_ARGUMENT,
                       "a namespace with slots has at most 999 buckets: leave the slots out");
    return check_cluster_version(n, PD_VERSION_DIVIDED_BUCKETS, c);
}

/* Says why the requested mode is not valid. */
static err_t refuse_mode(struct node_namespace_create *c)
{
    if (memchr(c->mode.data, ':', c->mode.len) != NULL &&
        memchr(c->mode.data, '+', c->mode.len) != NULL)
        return err_set(
            &c->error, ERR_INVALID_ARGUMENT,
            "buckets times slots may be 1 to %d in a hash namespace, and 1 to %d for assertions: choose fewer of either",
            MODE_HASH_SLOTS_MAX, MODE_ASSERTION_SLOTS_MAX);
    return err_set(
        &c->error, ERR_INVALID_ARGUMENT,
        "\"%.*s\" is not a valid mode: use \"strong\", \"eventual\", \"hash:64\" for keys that "
        "are spread over 64 buckets (1 to %d), or \"assertion:64\" for signed assertions in 64 "
        "buckets (1 to %d)",
        (int)(c->mode.len < 24 ? c->mode.len : 24), (const char *)c->mode.data, MODE_HASH_SLOTS_MAX,
        MODE_ASSERTION_SLOTS_MAX);
}

/* Checks the requested mode, and sets n->mode. */
static err_t choose_mode(struct node_namespaces *n, struct node_namespace_create *c)
{
    struct mode m = node_namespaces_parse_mode(c->mode);
    if (m.kind == MODE_UNKNOWN)
        return refuse_mode(c);
    if (mode_kind_has_buckets(m.kind))
        return choose_slots(n, c, &m);
    if (m.kind == MODE_STRONG && c->function.len > 0)
        return err_set(&c->error, ERR_INVALID_ARGUMENT,
                       "a strong namespace has no function: \"eventual\" has a merge function, "
                       "\"hash\" and \"assertion\" have a shard function");
    n->mode = mode_make(m.kind, m.slots, /* merges */ c->function.len > 0);
    return m.kind == MODE_STRONG ? ERR_OK : check_cluster_version(n, PD_VERSION_MODES, c);
}

/* Checks whether the namespace can be created, and sets n->mode. */
static err_t check_request(struct node_namespaces *n, struct node_namespace_create *c)
{
    bool is_valid_name = c->name.len >= 1 && c->name.len <= NAME_MAX_LEN;
    for (size_t i = 0; is_valid_name && i < c->name.len; i++) {
        uint8_t b = c->name.data[i];
        is_valid_name = (b >= 'a' && b <= 'z') || (b >= '0' && b <= '9') || b == '_' || b == '-';
    }
    if (!is_valid_name)
        return err_set(&c->error, ERR_INVALID_ARGUMENT,
                       "a namespace name must have 1 to %d characters from a-z, 0-9, _ and -",
                       NAME_MAX_LEN);
    err_t rc = choose_mode(n, c);
    if (rc == ERR_OK && c->restoring)
        rc = check_cluster_version(n, PD_VERSION_RESTORE, c);
    if (rc != ERR_OK)
        return rc;
    struct storage_namespace existing;
    if (storage_namespace_find(n->store, c->name, &existing) == ERR_OK)
        return err_set(&c->error, ERR_ALREADY_EXISTS, "namespace \"%s\" exists, with id %u",
                       existing.name, existing.id);
    rc = n->drops != NULL ? node_drops_check_name(n->drops, c->name, &c->error) : ERR_OK;
    c->backoff_ms = rc == ERR_SERVER_IS_BUSY ? DROP_BACKOFF_MS : 0;
    return rc;
}

/* Ends a request to create a namespace. */
static void create_end(struct node_namespaces *n, struct node_namespace_create *c, err_t rc)
{
    list_remove(&c->node);
    n->waiting_count--;
    c->rc = rc;
    c->done(c);
}

static void create_next(struct node_namespaces *n);

static void count_one(void *user, const struct storage_namespace *ns)
{
    (void)ns;
    ++*(unsigned *)user;
}

/* The proposal of a namespace has ended. Proposes it again if another namespace has its id, or if the epoch of region 1
 * has changed. Otherwise ends the request, and creates the next namespace. */
static void create_written(struct region_write *w)
{
    struct node_namespaces *n = container_of(w, struct node_namespaces, write);
    struct node_namespace_create *c =
        container_of(n->waiting.next, struct node_namespace_create, node);
    struct storage_namespace other;
    n->busy = false;
    err_t rc = w->rc;
    /* ALREADY_EXISTS although no namespace has the name: so the id is in use */
    if (rc == ERR_OK && region_write_result(w, 0)->rc == ERR_ALREADY_EXISTS &&
        storage_namespace_find(n->store, c->name, &other) != ERR_OK) {
        /* The previous leader has used this id for another namespace, so the next id is tried. */
        create_next(n);
        return;
    }
    if (rc == ERR_EPOCH_NOT_MATCH) {
        /* Region 1 was split or has other peers by now, and nothing was written: the same namespace is proposed
         * again. */
        create_next(n);
        return;
    }
    if (rc != ERR_OK) {
        c->backoff_ms = w->backoff_ms;
        c->hint = w->hint;
        err_set(&c->error, rc, "%s", w->error.msg);
    } else if ((rc = region_write_result(w, 0)->rc) == ERR_RESOURCE_EXHAUSTED) {
        unsigned count = 0, dropped = 0;
        storage_namespaces(n->store, count_one, &count);
        storage_namespaces_dropped(n->store, count_one, &dropped);
        err_set(&c->error, rc,
                "there are %u namespaces, the most that a cluster can have after %u drops", count,
                dropped);
    } else if (rc != ERR_OK) {
        err_set(&c->error, rc, "namespace %u could not be created: %s", n->id, err_name(rc));
    } else {
        c->created.id = n->id;
        snprintf(c->created.name, sizeof c->created.name, "%.*s", (int)c->name.len,
                 (const char *)c->name.data);
        c->created.mode = n->mode;
        c->created.restoring = c->restoring;
    }
    create_end(n, c, rc);
    create_next(n);
}

/* Appends the field `mode` to n->body: the mode, and if there is a function, a newline and the function. */
static void put_mode(struct node_namespaces *n, struct bytes function)
{
    struct buf mode = { 0 };
    if (mode_put_stored(&n->mode, function, &mode) != ERR_OK)
        abort(); /* no memory for a short text */
    pb_append_bytes(&n->body, /* mode */ 3, buf_bytes(&mode));
    buf_free(&mode);
}

/* Returns the id of the next namespace. After `flotilla recover` region 1 may lack the newest namespaces, while other
 * regions still have their keys (region/lost_majority.h). No new namespace may get the id of a lost one. So after each
 * recovery ids continue at a higher multiple of 65536. No lost id is that high, because a cluster creates at most
 * NAMESPACES_EVER_MAX namespaces. */
static uint32_t next_id(const struct node_namespaces *n)
{
    struct region_info system;
    uint32_t next = storage_namespace_next(n->store), lowest_allowed = 0;
    if (region_info(n->regions, REGION_SYSTEM, &system) == ERR_OK)
        lowest_allowed = (uint32_t)region_recoveries(system.conf_ver) << 16;
    return next > lowest_allowed ? next : lowest_allowed;
}

/* Proposes the first waiting namespace, unless another one is being created. */
static void create_next(struct node_namespaces *n)
{
    while (!n->busy && !list_empty(&n->waiting)) {
        struct node_namespace_create *c =
            container_of(n->waiting.next, struct node_namespace_create, node);
        err_t rc = check_request(n, c);
        if (rc != ERR_OK) {
            create_end(n, c, rc);
            continue;
        }
        n->id = next_id(n);
        buf_clear(&n->body);
        pb_append_u64(&n->body, /* id */ 1, n->id);
        pb_append_bytes(&n->body, /* name */ 2, c->name);
        put_mode(n, c->function);
        pb_append_u64(&n->body, /* restoring */ 4, c->restoring);
        n->body_bytes = buf_bytes(&n->body);
        rc = command_decode(COMMAND_NAMESPACE, n->body_bytes, &n->command, &c->error);
        if (rc != ERR_OK) {
            create_end(n, c, rc);
            continue;
        }
        n->busy = true;
        n->write.commands = &n->command;
        n->write.bodies = &n->body_bytes;
        n->write.count = 1;
        n->write.deadline = c->deadline;
        n->write.done = create_written;
        region_propose(n->regions, &n->write);
    }
}

void node_namespaces_create(struct node_namespaces *n, struct node_namespace_create *c)
{
    c->error = (struct err){ 0 };
    c->backoff_ms = 0;
    c->hint = (struct region_hint){ 0 };
    list_init(&c->node);
    if (n->waiting_count >= WAITING_MAX) {
        c->rc = err_set(&c->error, ERR_SERVER_IS_BUSY, "%d namespaces are already being created",
                        WAITING_MAX);
        c->done(c);
        return;
    }
    n->waiting_count++;
    list_push_back(&n->waiting, &c->node);
    create_next(n);
}

/* ---- Requests ----------------------------------------------------------------------------- */

/* Appends a namespace as field `number`: a message with the fields 1 id, 2 name, 3 mode. */
static void put_namespace(struct buf *b, uint32_t number, const struct storage_namespace *ns)
{
    struct bytes name = BYTES(ns->name), mode = mode_shown(&ns->mode);
    pb_append_head(b, number,
                   pb_u64_size(1, ns->id) + pb_bytes_size(2, name.len) +
                       pb_bytes_size(3, mode.len));
    pb_append_u64(b, 1, ns->id);
    pb_append_bytes(b, 2, name);
    pb_append_bytes(b, 3, mode);
}

/* Reads the fields 1 and 2 of a request, which have the type bytes. No request of this file has other fields. */
static bool read_two_fields(struct bytes in, struct bytes *first, struct bytes *second)
{
    struct pb_field f;
    *first = *second = (struct bytes){ (const uint8_t *)"", 0 };
    while (pb_next(&in, &f)) {
        if (f.type == PB_BYTES && f.number == 1)
            *first = f.bytes;
        if (f.type == PB_BYTES && f.number == 2)
            *second = f.bytes;
    }
    return in.len == 0;
}

/* A request that reads namespaces. It waits for a read barrier, which proves that this store leads region 1. */
struct read_op {
    struct region_barrier barrier;
    struct node_call call;
    struct node_namespaces *owner;
    struct buf name; /* the name to find */
    /* builds the response in `reply`, which is empty, and sends it */
    void (*answer)(struct read_op *op, struct buf *reply);
};

/* The barrier has ended: answers the request if this store leads region 1. */
static void read_answer(struct region_barrier *barrier)
{
    struct read_op *op = container_of(barrier, struct read_op, barrier);
    struct buf reply = { 0 };
    if (barrier->rc != ERR_OK)
        node_call_refuse_system(&op->call, barrier->rc, barrier->error.msg, barrier->backoff_ms,
                                &barrier->hint);
    else
        op->answer(op, &reply);
    buf_free(&reply);
    buf_free(&op->name);
    free(op);
}

/* Creates the operation, without starting its barrier. */
static struct read_op *read_new(const struct method *m, struct net_call *net,
                                void (*answer)(struct read_op *op, struct buf *reply))
{
    struct read_op *op = calloc(1, sizeof *op);
    if (op == NULL)
        abort(); /* no memory for a small struct */
    node_call_begin(&op->call, m->owner->calls, m->counts, net);
    op->owner = m->owner;
    op->answer = answer;
    op->barrier.region_id = REGION_SYSTEM;
    op->barrier.deadline = net_call_deadline(net);
    op->barrier.done = read_answer;
    return op;
}

static void read_fail(struct read_op *op, err_t rc, const char *why)
{
    node_call_fail(&op->call, rc, why, /* backoff_ms */ 0);
    buf_free(&op->name);
    free(op);
}

static void answer_get(struct read_op *op, struct buf *reply)
{
    struct storage_namespace ns;
    if (storage_namespace_find(op->owner->store, buf_bytes(&op->name), &ns) != ERR_OK) {
        node_call_fail(&op->call, ERR_NOT_FOUND, "there is no namespace of that name: create it",
                       /* backoff_ms */ 0);
        return;
    }
    node_put_status(reply, 1, ERR_OK, (struct bytes){ 0 }, 0);
    put_namespace(reply, 2, &ns);
    node_call_reply(&op->call, ERR_OK, reply);
}

/* Answers with a cached namespace, without the proof that this store leads region 1. */
static void reply_cached(struct read_op *op, const struct storage_namespace *ns)
{
    struct buf reply = { 0 };
    node_put_status(&reply, 1, ERR_OK, (struct bytes){ 0 }, 0);
    put_namespace(&reply, 2, ns);
    node_call_reply(&op->call, ERR_OK, &reply);
    buf_free(&reply);
    free(op);
}

static void handle_get(void *user, struct net_call *net)
{
    const struct method *m = user;
    struct read_op *op = read_new(m, net, answer_get);
    struct bytes name, unused;
    struct storage_namespace known;
    if (!read_two_fields(net_call_body(net), &name, &unused)) {
        read_fail(op, ERR_INVALID_ARGUMENT, "the request is malformed");
        return;
    }
    if (m->owner->find_cached != NULL &&
        m->owner->find_cached(m->owner->find_cached_user, name, &known)) {
        reply_cached(op, &known);
        return;
    }
    if (buf_append(&op->name, name) != ERR_OK) {
        read_fail(op, ERR_RESOURCE_EXHAUSTED, "no memory for a name");
        return;
    }
    region_barrier(m->owner->regions, &op->barrier);
}

static void list_one(void *user, const struct storage_namespace *ns)
{
    put_namespace(user, 2, ns);
}

static void answer_list(struct read_op *op, struct buf *reply)
{
    node_put_status(reply, 1, ERR_OK, (struct bytes){ 0 }, 0);
    storage_namespaces(op->owner->store, list_one, reply);
    node_call_reply(&op->call, ERR_OK, reply);
}

static void handle_list(void *user, struct net_call *net)
{
    const struct method *m = user;
    struct read_op *op = read_new(m, net, answer_list);
    struct bytes body = net_call_body(net);
    /* The request defines no fields. The loop skips unknown ones, and stops early if the body is malformed. */
    struct pb_field unknown;
    while (pb_next(&body, &unknown))
        continue;
    if (body.len != 0) {
        read_fail(op, ERR_INVALID_ARGUMENT, "the request is malformed");
        return;
    }
    region_barrier(m->owner->regions, &op->barrier);
}

struct create_op {
    struct node_namespace_create create;
    struct node_call call;
};

static void create_done(struct node_namespace_create *c)
{
    struct create_op *op = container_of(c, struct create_op, create);
    if (c->rc != ERR_OK) {
        node_call_refuse_system(&op->call, c->rc, c->error.msg, c->backoff_ms, &c->hint);
    } else {
        struct buf reply = { 0 };
        node_put_status(&reply, 1, ERR_OK, (struct bytes){ 0 }, 0);
        put_namespace(&reply, 2, &c->created);
        node_call_reply(&op->call, ERR_OK, &reply);
        buf_free(&reply);
    }
    free(op);
}

static void handle_create(void *user, struct net_call *net)
{
    const struct method *m = user;
    struct create_op *op = calloc(1, sizeof *op);
    if (op == NULL)
        abort(); /* no memory for a small struct */
    node_call_begin(&op->call, m->owner->calls, m->counts, net);
    op->create.deadline = net_call_deadline(net);
    op->create.done = create_done;
    if (!read_two_fields(net_call_body(net), &op->create.name, &op->create.mode)) {
        node_call_fail(&op->call, ERR_INVALID_ARGUMENT, "the request is malformed",
                       /* backoff_ms */ 0);
        free(op);
        return;
    }
    node_namespaces_create(m->owner, &op->create);
}

struct node_namespaces *node_namespaces_new(struct node_calls *calls, struct region_store *regions,
                                            struct storage *store)
{
    static const struct {
        uint16_t number;
        const char *name;
        void (*handle)(void *user, struct net_call *net);
    } methods[NODE_NAMESPACE_HANDLERS] = {
        { NET_GET_NAMESPACE, "GetNamespace", handle_get },
        { NET_LIST_NAMESPACES, "ListNamespaces", handle_list },
        { NET_CREATE_NAMESPACE, "CreateNamespace", handle_create },
    };
    struct node_namespaces *n = calloc(1, sizeof *n);
    if (n == NULL)
        abort(); /* no memory for a small struct */
    n->calls = calls;
    n->regions = regions;
    n->store = store;
    list_init(&n->waiting);
    for (unsigned i = 0; i < NODE_NAMESPACE_HANDLERS; i++) {
        n->methods[i] = (struct method){ n, node_calls_add(calls, methods[i].name) };
        n->handlers[i] =
            (struct net_handler){ methods[i].number, methods[i].name, methods[i].handle,
                                  &n->methods[i], .internal = false };
        n->methods[i].counts->is_recorded = methods[i].number == NET_CREATE_NAMESPACE;
    }
    return n;
}

void node_namespaces_set_version_check(struct node_namespaces *n,
                                       err_t (*check_version)(void *user, uint32_t version,
                                                              struct err *e),
                                       void *user)
{
    n->check_version = check_version;
    n->check_version_user = user;
}

void node_namespaces_use_cache(struct node_namespaces *n,
                               bool (*find)(void *user, struct bytes name,
                                            struct storage_namespace *ret),
                               void *user)
{
    n->find_cached = find;
    n->find_cached_user = user;
}

void node_namespaces_use_drops(struct node_namespaces *n, const struct node_drops *drops)
{
    n->drops = drops;
}

void node_namespaces_free(struct node_namespaces *n)
{
    if (n == NULL)
        return;
    assert(!n->busy && list_empty(&n->waiting));
    buf_free(&n->body);
    free(n);
}

const struct net_handler *node_namespaces_handlers(const struct node_namespaces *n)
{
    return n->handlers;
}
