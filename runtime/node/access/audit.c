#include "audit.h"

#include <stdio.h>
#include <stdlib.h>

#include "access.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "base/pb.h"
#include "decode/message.h"
#include "dispatcher/dispatcher.h"
#include "fields/adminpb.h"
#include "net/status.h"
#include "net/trace.h"
#include "node_int.h"
#include "proto/txnpb.h"

/* After FAILED_MAX records of refused or failed commands, only one more is made in each period of this length. */
#define FAILED_NS UINT64_C(300000000000)
#define RETRY_NS  SECOND /* pause before a record is sent again */
enum {
    WAITING_MAX = 1000, /* records in the queue */
    FAILED_MAX = 10,    /* refused and failed commands that are recorded without a pause */
    TEXT_MAX = 600,     /* bytes of a command, or of its result, in a record */
    /* bytes of a command's arguments. The PD leader saves 512 bytes for the command's name and arguments together */
    ARGUMENTS_MAX = 480,
};

struct record {
    struct list link;        /* in node_audit.waiting */
    struct value *arguments; /* of audit.add */
};

struct node_audit {
    struct node *node;
    struct list waiting; /* struct record; the first one is being sent if `sending` */
    unsigned count;      /* of `waiting` */
    bool sending, stopped;
    struct node_cluster_request request; /* sends the first record */
    struct env_timer retry;
    /* A leaky bucket that limits the records of refused and failed commands: the env_now() at which it is empty again.
     * Each such record moves this time FAILED_NS into the future. While it is more than (FAILED_MAX - 1) * FAILED_NS
     * ahead, the bucket is full, and no such record is made. */
    uint64_t bucket_empty_at;
    /* refused and failed commands that got no record; the next record of a refused or failed command says how many */
    unsigned not_recorded;
    /* records that had no room in the queue, since the last record_drop_count() */
    unsigned dropped;
};

/* ---- Sending ------------------------------------------------------------------------------ */

static void drop_first(struct node_audit *a)
{
    struct record *r = container_of(list_pop_front(&a->waiting), struct record, link);
    a->count--;
    value_free(r->arguments);
    free(r);
}

static void send_next(struct node_audit *a);
static void record_drop_count(struct node_audit *a);

static void send_done(struct node_cluster_request *request)
{
    struct node_audit *a = container_of(request, struct node_audit, request);
    value_free(request->result);
    request->result = NULL;
    a->sending = false;
    if (a->stopped)
        return;
    /* The record is dropped if the PD leader cannot store it, because the log is damaged. After any other error it is
     * sent again. If that error was UNDETERMINED, the log may then have the record twice. */
    if (request->rc == ERR_OK || request->rc == ERR_CORRUPTION) {
        drop_first(a);
        if (a->count == 0 && a->dropped > 0)
            record_drop_count(a);
        send_next(a);
    } else {
        env_timer_start(a->node->env, &a->retry, RETRY_NS);
    }
}

/* Sends the first record of the queue to the PD leader, unless one is on its way. */
static void send_next(struct node_audit *a)
{
    if (a->stopped || a->sending || env_timer_active(&a->retry) || list_empty(&a->waiting))
        return;
    const struct record *r = container_of(a->waiting.next, struct record, link);
    a->sending = true;
    a->request = (struct node_cluster_request){ .done = send_done };
    node_cluster_run(a->node, "audit.add", r->arguments, &a->request);
}

static void retry_fired(struct env_timer *timer)
{
    send_next(container_of(timer, struct node_audit, retry));
}

/* ---- Making records ----------------------------------------------------------------------- */

/* Logs a command on this node, and queues its record for the PD leader. */
static void log_and_queue(struct node_audit *a, struct bytes who, struct bytes from,
                          struct bytes what, const char *result)
{
    struct node *n = a->node;
    what.len = what.len < TEXT_MAX ? what.len : TEXT_MAX; /* the PD leader saves even fewer bytes */
    struct record *r = must_calloc(1, sizeof *r);
    logger_info(n->log, "an administrative command", logger_bytes("who", who),
                logger_bytes("from", from), logger_bytes("what", what),
                logger_text("result", result));
    /* A full queue drops the new record. It cannot drop the oldest, which may be in flight to the PD leader. */
    if (a->count >= WAITING_MAX) {
        a->dropped++;
        logger_warn(n->log,
                    "an audit record was dropped: too many records are waiting for the PD leader");
    }
    if (a->stopped || a->count >= WAITING_MAX) {
        free(r);
        return;
    }
    r->arguments = value_new(VALUE_MAP);
    value_put_u64(value_set(r->arguments, "time_ms"), node_wall_ms(n));
    value_put_u64(value_set(r->arguments, "node"), n->node_id);
    value_put_bytes(value_set(r->arguments, "by"), who);
    value_put_bytes(value_set(r->arguments, "from"), from);
    value_put_bytes(value_set(r->arguments, "what"), what);
    value_put_text(value_set(r->arguments, "result"), result);
    list_push_back(&a->waiting, &r->link);
    a->count++;
    send_next(a);
}

/* Adds a record that says how many records were dropped because the queue was full. Otherwise somebody could hide a
 * command by sending many others first. Called when the queue is empty again. */
static void record_drop_count(struct node_audit *a)
{
    char result[120];
    snprintf(result, sizeof result,
             "%u commands have no record, because too many came at once: see the log of this node",
             a->dropped);
    a->dropped = 0;
    log_and_queue(a, BYTES("node"), BYTES(""), BYTES("audit"), result);
}

/* Counts a refused or failed command against the limit of such records. Returns true if it may be recorded. `note` then
 * says how many such commands before it have no record, if there are any. */
static bool admit_failure_record(struct node_audit *a, char *note, size_t size)
{
    uint64_t now = env_now(a->node->env);
    if (a->bucket_empty_at > now + (FAILED_MAX - 1) * FAILED_NS) {
        a->not_recorded++;
        return false;
    }
    a->bucket_empty_at = (a->bucket_empty_at > now ? a->bucket_empty_at : now) + FAILED_NS;
    if (a->not_recorded > 0)
        snprintf(note, size, " (and %u failures without a record)", a->not_recorded);
    a->not_recorded = 0;
    return true;
}

/* Records a command. `from` is the sender's address, `what` the command with its arguments. After too many refused or
 * failed commands, another one is only counted. A command whose result is not known may have been done, so it is always
 * recorded. */
static void record_command(struct node_audit *a, struct bytes who, struct bytes from,
                           struct bytes what, err_t rc, const char *error, bool refused)
{
    char result[TEXT_MAX], note[80] = "";
    bool failed = refused || (rc != ERR_OK && rc != ERR_UNDETERMINED);
    if (failed && !admit_failure_record(a, note, sizeof note))
        return;
    snprintf(result, sizeof result, "%s%s%s%s", err_name(rc), note, rc != ERR_OK ? ": " : "",
             rc != ERR_OK && error != NULL ? error : "");
    log_and_queue(a, who, from, what, result);
}

/* Appends the arguments as " name=value", each with at most `max` bytes. */
static void print_arguments(const struct value *arguments, size_t max, struct buf *out)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; arguments != NULL && arguments->kind == VALUE_MAP && i < arguments->count;
         i++) {
        const struct value *v = &arguments->items[i];
        struct bytes key = buf_bytes(&arguments->keys[i]);
        if (bytes_equal(key, BYTES("who")) || bytes_equal(key, BYTES("forwarded")) ||
            bytes_equal(key, BYTES(NODE_AUDIT_HASH_ARG)) ||
            bytes_equal(key, BYTES(NODE_AUDIT_FIELDS_ARG)) ||
            bytes_equal(key, BYTES(NODE_AUDIT_USERS_ARG)) || v->kind == VALUE_NIL ||
            (v->kind == VALUE_BYTES && v->bytes.len == 0))
            continue;
        size_t start = out->len;
        if (rc == ERR_OK)
            rc = buf_append(out, BYTES(" "));
        if (rc == ERR_OK)
            rc = buf_append(out, key);
        if (rc == ERR_OK)
            rc = buf_append(out, BYTES("="));
        if (rc == ERR_OK)
            rc = v->kind == VALUE_BYTES ? buf_append(out, buf_bytes(&v->bytes))
                                        : value_to_json(v, /* pretty */ false, out);
        if (out->len - start > max)
            out->len = start + max;
    }
    must(rc);
}

void node_audit_print(struct bytes command, const struct value *arguments, struct buf *out)
{
    must_append(out, command);
    size_t start = out->len;
    print_arguments(arguments, SIZE_MAX, out);
    if (out->len - start <= ARGUMENTS_MAX)
        return;
    /* each argument gets an equal share, so that a long one cannot push the others out of the record */
    out->len = start;
    print_arguments(arguments, ARGUMENTS_MAX / arguments->count, out);
}

void node_audit_command(struct node_audit *a, const char *name, const struct value *arguments,
                        err_t rc, const char *error, bool refused)
{
    struct node_sender sender = node_access_sender(arguments);
    struct buf what = { 0 };
    node_audit_print(BYTES(name), arguments, &what);
    record_command(a, sender.name, sender.address, buf_bytes(&what), rc, error, refused);
    buf_free(&what);
}

/* Returns the next string of a call's arguments, also from inside a list; empty: there is none. */
static struct bytes take_string(struct bytes *in)
{
    for (struct msgpack_token t; msgpack_next(in, &t);)
        if (t.kind == MSGPACK_STR || t.kind == MSGPACK_BIN)
            return t.bytes;
    return BYTES("");
}

/* Returns the command that a call of a built-in procedure stands for, and adds its arguments. Empty: none. */
static struct bytes command_of_call(struct node *n, struct bytes body, struct value *arguments)
{
    struct arena arena = { 0 };
    const PbCallRequest *q = must_have(PB_DECODE_REQUEST(CallRequest, body, &arena, NULL));
    const struct storage_namespace *ns =
        node_pd_client_namespace_by_id(n->pd_client, q->namespace_id);
    struct bytes in = from_pb(q->arguments), first = take_string(&in), name = from_pb(q->procedure);
    bool cancels = bytes_equal(name, BYTES(".cancel"));
    bool truncates = bytes_equal(name, BYTES(".tables")) && bytes_equal(first, BYTES("truncate"));
    value_set_text(arguments, "namespace", ns != NULL ? ns->name : "");
    value_put_bytes(value_set(arguments, "procedure"), cancels ? first : BYTES(""));
    value_put_bytes(value_set(arguments, cancels ? "first" : "table"), take_string(&in));
    arena_free(&arena);
    return BYTES(cancels ? "app.cancel" : truncates ? "app.truncate" : "");
}

void node_audit_request(struct node_audit *a, const struct node_method *method,
                        const struct net_request *request, err_t rc, const char *error)
{
    char trace_text[NET_TRACE_TEXT];
    char who[NODE_WHO_MAX], sent_by[NODE_WHO_MAX + 8];
    struct value arguments = { 0 };
    struct bytes body = request->body;
    struct pb_field f;
    /* Builds the arguments that a command of a script would have, so that both get the same kind of record. */
    node_access_describe(request->caller->peer, who);
    snprintf(sent_by, sizeof sent_by, "admin:%s", who);
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "who"), sent_by);
    struct bytes verb = method->need == NEEDS_CALL ? command_of_call(a->node, body, &arguments)
                                                   : BYTES(method->audit_name);
    while (pb_next(&body, &f)) {
        if (f.type != PB_BYTES ||
            f.number > sizeof method->audit_fields / sizeof *method->audit_fields)
            continue;
        if (method->audit_fields[f.number - 1] != NULL)
            value_put_bytes(value_set(&arguments, method->audit_fields[f.number - 1]), f.bytes);
        else if (method->need == NEEDS_VERB && f.number == PB_ADMIN_REQUEST_VERB)
            verb = f.bytes;
    }
    net_trace_print(request->trace, trace_text);
    value_put_text(value_set(&arguments, "trace"), trace_text);
    struct node_sender sender = node_access_sender(&arguments);
    const struct env_peer *peer = request->caller->peer;
    if (peer->has_credentials &&
        peer->name[0] != '\0') /* the trusted sender of a verb: node_access_ask() */
        sender = (struct node_sender){ .name = BYTES(peer->name), BYTES(peer->address) };
    struct buf what = { 0 };
    node_audit_print(verb, &arguments, &what);
    if (verb.len > 0 || method->need != NEEDS_CALL)
        record_command(a, sender.name, sender.address, buf_bytes(&what), rc, error,
                       /* refused */ rc == ERR_PERMISSION_DENIED);
    buf_free(&what);
    value_put_nil(&arguments);
}

void node_audit_call(void *node, const struct node_call *call, struct bytes response)
{
    const struct node *n = node;
    struct net_status status = net_status_of(response);
    char error[TEXT_MAX];
    /* NOT_LEADER gets no record here: the client repeats the request at the leader, which records it */
    if (call->request->caller->store != 0 || status.code == ERR_NOT_LEADER ||
        status.code == ERR_CALL_ELSEWHERE)
        return;
    snprintf(error, sizeof error, "%.*s", (int)status.message.len,
             status.message.len > 0 ? (const char *)status.message.data : "");
    node_audit_request(n->audit, call->served->method, call->request, status.code, error);
}

/* ---- Opening and closing ------------------------------------------------------------------ */

struct node_audit *node_audit_new(struct node *n)
{
    struct node_audit *a = must_calloc(1, sizeof *a);
    a->node = n;
    a->retry.fire = retry_fired;
    list_init(&a->waiting);
    return a;
}

void node_audit_stop(struct node_audit *a)
{
    if (a == NULL)
        return;
    a->stopped = true;
    env_timer_stop(a->node->env, &a->retry);
}

void node_audit_free(struct node_audit *a)
{
    if (a == NULL)
        return;
    while (!list_empty(&a->waiting))
        drop_first(a);
    free(a);
}
