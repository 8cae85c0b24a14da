/* One operation, from submit to its result.
 *
 * If the connection is lost before the response has arrived:
 *   a write                   ends with UNDETERMINED if it was sent completely, because it may have been done.
 *                             Otherwise it was not done, and is sent again
 *   an exactly-once write     is sent again until it is answered; UNDETERMINED at the deadline (exactly_once.c)
 *   a read                    is sent again until it is answered, or until the deadline
 *
 * 1. If client_op_submit() has accepted an operation, its finish() is called exactly once: by flotilla_process() or
 *    flotilla_close(), or after fork() by the first call in the child.
 * 2. The result is OK only if the response has a Status with the code OK. A response that cannot be decoded is never a
 *    success. */
#include "client_int.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/quoted.h"
#include "client/fiber.h"
#include "fields/kvrpc.h"
#include "net/method.h"

static const uint64_t ms = 1000000; /* one millisecond in ns */

uint64_t client_now(const struct flotilla *f)
{
    if (f->host != NULL)
        return f->host->now(f->host);
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

void client_error_clear(struct flotilla_error *error)
{
    if (error != NULL)
        *error = (struct flotilla_error){ .code = FLOTILLA_OK };
}

int client_error(struct flotilla_error *error, int code, const char *fmt, ...)
{
    if (error == NULL)
        return code;
    va_list args;
    va_start(args, fmt);
    error->code = code;
    error->backoff_ms = 0;
    quoted_vformat(error->message, sizeof error->message, fmt, args);
    va_end(args);
    return code;
}

static size_t memory_of(size_t size, size_t tail)
{
    return sizeof(struct client_op) + CLIENT_CONTEXT_MAX + size + tail + NET_TRACE_BYTES;
}

struct client_op *client_op_new(uint16_t method, unsigned flags, size_t size, size_t tail)
{
    if (size > NET_FRAME_MAX - NET_FRAME_HEADER)
        return NULL;
    /* The tail is the part of the request after the body: the end key of a scan. It is encoded when the server is
     * chosen, because the request must not go beyond the region. */
    struct client_op *op = malloc(memory_of(NET_FRAME_HEADER + size, tail));
    if (op == NULL)
        return NULL;
    /* The body is not cleared: it may be a megabyte, and the caller writes it next. */
    memset(op, 0, sizeof *op);
    list_init(&op->link);
    list_init(&op->exactly_once);
    op->method = method;
    op->flags = flags;
    op->size = NET_FRAME_HEADER + size;
    return op;
}

struct client_op *client_op_grow(struct client_op *op, size_t tail)
{
    struct client_op *grown = realloc(op, memory_of(op->size, tail));
    if (grown != NULL) {
        list_init(&grown->link);
        list_init(&grown->exactly_once);
    }
    return grown;
}

void client_op_free(struct client_op *op)
{
    list_remove(&op->exactly_once);
    free(op->order);
    if (op->method == NET_LOGIN) /* the body has a password */
        explicit_bzero(client_op_body(op), op->size - NET_FRAME_HEADER);
    free(op);
}

void client_op_start(struct flotilla *f, struct client_op *op, uint64_t deadline)
{
    op->id = ++f->next_id;
    op->deadline = deadline;
    if (deadline < f->next_deadline)
        f->next_deadline = deadline;
    client_route(f, op);
}

int client_op_submit(struct flotilla *f, struct client_op *op, uint32_t timeout_ms,
                     struct flotilla_error *error)
{
    client_check_fork(f);
    if (f->closing) {
        client_op_free(op);
        return client_error(error, FLOTILLA_CANCELLED, "the handle is being closed");
    }
    if (f->pending_bytes + op->size > f->queue_bytes_max) {
        client_op_free(op);
        return client_error(
            error, FLOTILLA_RESOURCE_EXHAUSTED,
            "%zu bytes are queued already (queue_bytes_max %zu); let some complete first",
            f->pending_bytes, f->queue_bytes_max);
    }
    if (f->have_server && op->size > f->server.frame_max) {
        size_t size = op->size;
        client_op_free(op);
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "the request has %zu bytes, the server's frame size limit is %u", size,
                            (unsigned)f->server.frame_max);
    }
    f->uses_namespace_ids = f->uses_namespace_ids || op->ns > FLOTILLA_NAMESPACE;
    if (f->has_trace) {
        op->has_trace = true;
        memcpy(op->trace, f->trace, NET_TRACE_BYTES);
    }
    f->pending++;
    f->pending_bytes += op->size;
    op->began = client_now(f);
    client_op_start(f, op, op->began + (timeout_ms != 0 ? timeout_ms : f->timeout_ms) * ms);
    return FLOTILLA_OK;
}

/* What happens to an operation after its result was delivered. KEEP_IN_WIRE is for an operation that has timed out
 * after it was sent: it stays in the connection's list `in_flight` until the late response arrives. */
enum afterwards { FREE_OP, KEEP_IN_WIRE };

/* Returns true if the server changes something when it carries out the operation. */
static bool is_write(const struct client_op *op)
{
    return (op->flags & (CLIENT_WRITE | CLIENT_REPEATABLE)) != 0;
}

/* Returns the end of an error message: what the user should do about a write that may have been done. */
static const char *advice(const struct client_op *op)
{
    return op->flags & CLIENT_REPEATABLE ? "submit it again" : "read before you decide";
}

/* Returns true if `reply` can be delivered as the operation's result. False: an earlier attempt may have done the
 * write, and `reply` does not show whether it has. */
static bool is_settled(const struct client_op *op, const struct client_reply *reply)
{
    if (op->flags & CLIENT_REPEATABLE)
        return !op->unanswered || reply->code == FLOTILLA_OK ||
               reply->code == FLOTILLA_UNDETERMINED;
    return !net_once_is_in_doubt(&op->once);
}

/* Delivers the result of an operation: `reply`, or UNDETERMINED if `reply` does not show whether an earlier
 * attempt has done the write. */
static void finish(struct flotilla *f, struct client_op *op, const struct client_reply *reply,
                   enum afterwards afterwards)
{
    struct client_reply doubt = { .code = FLOTILLA_UNDETERMINED };
    char text[600];
    if (!is_settled(op, reply)) {
        snprintf(text, sizeof text,
                 "an earlier attempt was not answered, so the write may or may not have been done "
                 "(%s); %s",
                 reply->message, advice(op));
        doubt.message = text;
        reply = &doubt;
    }
    if (reply->body.len == 0)
        client_call_forget_guess(f, op);
    list_remove(&op->exactly_once);
    f->doubt_ended = f->doubt_ended || net_once_is_in_doubt(&op->once);
    if (!(op->flags & CLIENT_INNER)) {
        f->pending--;
        f->pending_bytes -= op->size;
        f->completed++;
    }
    /* a namespace of the request may have been dropped */
    if (reply->code == FLOTILLA_NOT_FOUND && op->method != NET_GET_NAMESPACE)
        client_forget_names(f);
    op->delivered = true; /* with KEEP_IN_WIRE, the late response is dropped */
    op->finish(op, reply);
    if (afterwards == FREE_OP) {
        list_remove(&op->link);
        client_op_free(op);
    }
}

void client_op_finish(struct flotilla *f, struct client_op *op, const struct client_reply *reply)
{
    finish(f, op, reply, FREE_OP);
}

/* Delivers an error as the result of an operation. */
static void fail(struct flotilla *f, struct client_op *op, int code, uint32_t backoff_ms,
                 const char *message, enum afterwards afterwards)
{
    struct client_reply reply = { .code = code, .backoff_ms = backoff_ms, .message = message };
    finish(f, op, &reply, afterwards);
}

void client_op_fail(struct flotilla *f, struct client_op *op, int code, uint32_t backoff_ms,
                    const char *fmt, ...)
{
    char text[sizeof op->conn->last_error.message + 200];
    va_list args;
    va_start(args, fmt);
    quoted_vformat(text, sizeof text, fmt, args);
    va_end(args);
    fail(f, op, code, backoff_ms, text, FREE_OP);
}

/* ---- Responses ---- */

uint64_t client_op_pause(struct flotilla *f, unsigned attempts, uint32_t least_ms, uint32_t most_ms,
                         uint32_t asked_ms)
{
    uint64_t mean_ms = least_ms;
    while (attempts-- > 0 && mean_ms < most_ms)
        mean_ms *= 2;
    if (mean_ms < asked_ms)
        mean_ms = asked_ms;
    /* from half the mean, but at least `asked_ms`, to one and a half times the mean */
    return prng_range(&f->prng, asked_ms > mean_ms / 2 ? asked_ms : mean_ms / 2,
                      mean_ms + mean_ms / 2) *
           ms;
}

void client_op_delay(struct flotilla *f, struct client_op *op, uint64_t due)
{
    op->attempts++;
    op->not_before = due;
    if (due < f->next_delayed)
        f->next_delayed = due;
    list_push_back(&f->delayed, &op->link);
}

/* Decodes the Status of a response. False: the response has none, or is malformed. */
static bool read_status(const struct net_frame *frame, struct net_status *ret)
{
    struct bytes in = frame->body;
    struct pb_field field;
    bool found = false;
    while (pb_next(&in, &field)) {
        if (field.number != PB_RESPONSE_STATUS)
            continue;
        if (found || field.type != PB_BYTES || net_status_read(field.bytes, ret) != ERR_OK)
            return false;
        found = true;
    }
    return found && in.len == 0;
}

void client_op_handle_response(struct flotilla *f, struct client_op *op,
                               const struct net_frame *frame)
{
    if (op->delivered) {
        client_window_adjust(op->conn, op, FLOTILLA_DEADLINE_EXCEEDED);
        list_remove(&op->link);
        client_op_free(op);
        return;
    }
    struct client_reply reply = { .body = frame->body, .message = "" };
    /* the result if the response cannot be understood */
    int unclear_code = is_write(op) ? FLOTILLA_UNDETERMINED : FLOTILLA_INTERNAL;
    char text[480];
    if (frame->kind != NET_FRAME_RESPONSE || frame->method != op->method ||
        !read_status(frame, &reply.status)) {
        client_op_fail(f, op, unclear_code, CLIENT_NO_BACKOFF,
                       "the server's answer cannot be understood");
        return;
    }
    const struct net_status *s = &reply.status;
    reply.code = (int)s->code;
    reply.backoff_ms = s->backoff_ms;
    /* s->number is the code as it was sent. It differs from s->code if this client is too old to know the code. */
    if (s->number != (uint64_t)s->code)
        reply.code = unclear_code;
    if (f->host != NULL)
        f->host->attempted(f->host, op, &reply);
    client_window_adjust(op->conn, op, reply.code);
    client_once_note_stamp(f, op, &reply);
    if (reply.code != FLOTILLA_OK) {
        snprintf(text, sizeof text, "%.*s",
                 (int)(s->message.len < sizeof text ? s->message.len : sizeof text - 1),
                 (const char *)s->message.data);
        reply.message = text[0] != '\0' ? text : flotilla_code_name(reply.code);
    }
    /* The server tells the library to refresh its routes. A caller sees the refusal only if that has not helped. */
    if (reply.code == FLOTILLA_REGION_NOT_FOUND && op->keys != CLIENT_KEYS_NONE)
        reply.message = "no node in reach has found the key's region: its stores may be down or "
                        "cut off; try again when they are back";
    if (reply.code == FLOTILLA_NOT_LEADER && s->message.len == 0)
        reply.message = "no leader of the region is in reach: an election is under way, or its "
                        "stores are down or cut off; try again, or see `flotilla cluster alerts`";
    if (op->method == NET_CALL ? client_call_continue(f, op, &reply)
        : op->flags & CLIENT_EXACTLY_ONCE
            ? client_once_retry(f, op, &reply)
            : reply.code != FLOTILLA_OK && client_retry(f, op, &reply))
        return;
    finish(f, op, &reply, FREE_OP);
}

void client_op_lost(struct flotilla *f, struct client_op *op, bool whole)
{
    if (f->host != NULL && whole && !op->delivered)
        f->host->attempted(f->host, op, /* reply */ NULL);
    if (op->delivered || (op->flags & CLIENT_CONTROL)) {
        list_remove(&op->link);
        client_op_free(op);
    } else if (whole && (op->flags & CLIENT_WRITE) && !(op->flags & CLIENT_EXACTLY_ONCE)) {
        client_op_fail(
            f, op, FLOTILLA_UNDETERMINED, CLIENT_NO_BACKOFF,
            "the connection was lost after the request was sent, so it may or may not have been done (%s); "
            "read before you decide",
            op->conn->last_error.message);
    } else if (whole && (op->flags & CLIENT_NO_RETRY)) {
        client_op_fail(f, op, FLOTILLA_UNAVAILABLE, CLIENT_NO_BACKOFF,
                       "the connection was lost (%s)", op->conn->last_error.message);
    } else { /* the request was not done, or a repetition is safe: send it again */
        if (whole && (op->flags & CLIENT_EXACTLY_ONCE))
            client_once_mark_doubtful(f, op);
        client_call_drop_guess(f, op);
        op->unanswered = op->unanswered || whole;
        op->attempts++;
        list_remove(&op->link);
        client_route(f, op);
    }
}

/* ---- Deadlines and pauses ---- */

/* Ends an operation whose deadline has passed while it was waiting to be sent. */
static void expire_unsent(struct flotilla *f, struct client_op *op)
{
    const struct client_conn *c = op->conn;
    if (c->state != CLIENT_READY)
        client_op_fail(f, op, FLOTILLA_UNAVAILABLE, CLIENT_NO_BACKOFF,
                       "no connection to %s within the deadline; nothing was done: %s", c->endpoint,
                       c->last_error.message[0] != '\0' ? c->last_error.message
                                                        : "it does not answer");
    else if (op->refusal != FLOTILLA_OK)
        client_op_fail(f, op, FLOTILLA_DEADLINE_EXCEEDED, CLIENT_NO_BACKOFF,
                       "the deadline was over before the server took the request; nothing was done "
                       "(the last attempt got %s)",
                       flotilla_code_name(op->refusal));
    else
        client_op_fail(
            f, op, FLOTILLA_DEADLINE_EXCEEDED, CLIENT_NO_BACKOFF,
            "the deadline was over before the server took the request; nothing was done");
}

/* Ends an operation in `in_flight` whose deadline is over. If its request was sent, the server may still be working on
 * it: sends a cancel frame, and a ping that tests the connection. */
static void expire_on_wire(struct flotilla *f, struct client_op *op, uint64_t now)
{
    struct client_conn *c = op->conn;
    if (client_conn_unsend(c, op)) {
        expire_unsent(f, op);
        return;
    }
    uint64_t id = op->id;
    char text[160] = "no answer within the deadline";
    if (is_write(op))
        snprintf(text, sizeof text,
                 "no answer within the deadline; the write may or may not have been done, or may "
                 "still be: %s",
                 advice(op));
    fail(f, op, is_write(op) ? FLOTILLA_UNDETERMINED : FLOTILLA_DEADLINE_EXCEEDED,
         CLIENT_NO_BACKOFF, text, KEEP_IN_WIRE);
    client_conn_cancel(c, id);
    client_conn_probe(c, now);
}

/* Moves the expired operations of `from` to `to`. Lowers `*next_deadline` to the earliest deadline of those that
 * stay. Skips operations that have their result already, and control frames such as pings. */
static void collect_expired(struct list *from, struct list *to, uint64_t now,
                            uint64_t *next_deadline)
{
    list_for_each_safe(node, from) {
        struct client_op *op = container_of(node, struct client_op, link);
        if (op->delivered || (op->flags & CLIENT_CONTROL))
            continue;
        if (op->deadline <= now) {
            list_remove(node);
            list_push_back(to, node);
        } else if (op->deadline < *next_deadline) {
            *next_deadline = op->deadline;
        }
    }
}

/* Ends the expired operations in `in_flight`, and lowers `*next_deadline` to the earliest deadline of the others. After
 * each callback the search begins anew, because the callback may have changed the list. */
static void expire_all_on_wire(struct flotilla *f, struct client_conn *c, uint64_t now,
                               uint64_t *next_deadline)
{
    bool expired_one;
    do {
        expired_one = false;
        list_for_each(node, &c->in_flight) {
            struct client_op *op = container_of(node, struct client_op, link);
            if (op->delivered || (op->flags & CLIENT_CONTROL))
                continue;
            if (op->deadline <= now) {
                expire_on_wire(f, op, now);
                expired_one = true;
                break;
            }
            if (op->deadline < *next_deadline)
                *next_deadline = op->deadline;
        }
    } while (expired_one);
}

/* Ends all operations whose deadline has passed, and finds the next deadline. */
static void expire(struct flotilla *f, uint64_t now)
{
    struct list expired;
    list_init(&expired);
    f->next_deadline = UINT64_MAX;
    uint64_t next_deadline = UINT64_MAX;
    for (size_t i = 0; i < f->conn_count; i++)
        collect_expired(&f->conns[i]->queue, &expired, now, &next_deadline);
    collect_expired(&f->delayed, &expired, now, &next_deadline);
    collect_expired(&f->lookup_waiters, &expired, now, &next_deadline);
    collect_expired(&f->blocked, &expired, now, &next_deadline);
    while (!list_empty(&expired))
        expire_unsent(f, container_of(expired.next, struct client_op, link));
    for (size_t i = 0; i < f->conn_count; i++)
        expire_all_on_wire(f, f->conns[i], now, &next_deadline);
    /* A callback above may have submitted an operation, and so set f->next_deadline. The earlier time is kept. */
    if (next_deadline < f->next_deadline)
        f->next_deadline = next_deadline;
}

bool client_op_cancel(struct flotilla *f, uint64_t id)
{
    for (size_t i = 0; i < f->conn_count; i++)
        list_for_each(node, &f->conns[i]->in_flight)
            if (container_of(node, struct client_op, link)->id == id) {
                client_conn_cancel(f->conns[i], id);
                return true;
            }
    return false;
}

void client_op_tick(struct flotilla *f, uint64_t now)
{
    if (now >= f->next_deadline)
        expire(f, now);
    client_ask_tick(f, now);
    if (now < f->next_delayed)
        return;
    f->next_delayed = UINT64_MAX;
    list_for_each_safe(node, &f->delayed) {
        struct client_op *op = container_of(node, struct client_op, link);
        if (op->not_before <= now) {
            list_remove(node);
            client_route(f, op);
        } else if (op->not_before < f->next_delayed) {
            f->next_delayed = op->not_before;
        }
    }
}

int client_op_run(struct flotilla *f, struct client_op *op, struct client_wait *wait,
                  struct flotilla_error *error)
{
    if (f->busy) {
        client_op_free(op);
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "blocking calls are not allowed in a callback; use flotilla_submit()");
    }
    if (!is_write(op) && client_check_interrupt(f, error) != FLOTILLA_OK) {
        client_op_free(op);
        return FLOTILLA_CANCELLED;
    }
    op->user = wait;
    wait->error = error;
    int rc = client_op_submit(f, op, /* timeout_ms */ 0, error);
    if (rc != FLOTILLA_OK)
        return rc;
    while (!wait->done)
        client_wait_for(f, &wait->done, -1);
    return wait->code;
}

void client_wait_end(struct client_wait *wait, int code, uint32_t backoff_ms, const char *message)
{
    wait->done = true;
    wait->code = code;
    client_error_clear(wait->error);
    if (code != FLOTILLA_OK)
        client_error(wait->error, code, "%s", message);
    if (wait->error != NULL)
        wait->error->backoff_ms = backoff_ms;
}
