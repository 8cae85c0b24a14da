/* Messages and calls to other stores: how they wait for a connection, and how they end.
 *
 *   send --> queue --> stream --> accepted by the kernel: no longer counts for the limits
 *                |       |
 *                '-------'--> a failure: messages are dropped, and `unreachable` is called. Calls end with UNAVAILABLE
 *                             if the request was still in the queue, otherwise usually with UNDETERMINED
 *
 * 1. Nothing waits during a pause: messages and calls are refused at once. After the pause the store is connected again
 *    if something was refused, or if the last connection was READY.
 * 2. Callbacks run when a timer fires or input arrives. The functions of peers.h do not run them, except for
 *    net_peers_close(). So a callback cannot change a list while one of these functions loops over it. */
#include "peers_int.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "env/marks.h"
#include "net/status.h"

static const uint64_t ms = 1000000;

/* ---- Frames ---- */

struct net_peers_frame *net_peers_frame_new(struct net_peers *p, enum net_frame_kind kind,
                                            uint16_t method, uint64_t id)
{
    struct list *node = list_pop_front(&p->pool);
    struct net_peers_frame *f;
    if (node != NULL) {
        f = container_of(node, struct net_peers_frame, link);
        p->pooled--;
    } else if ((f = calloc(1, sizeof *f)) == NULL) {
        abort(); /* the allocation is too small to fail in practice; messages_max and calls_max limit the number */
    }
    struct buf kept_buffer = buf_take(&f->body); /* a frame from the pool reuses its buffer */
    *f = (struct net_peers_frame){ .kind = kind, .method = method, .id = id, .body = kept_buffer };
    buf_clear(&f->body);
    list_init(&f->link);
    return f;
}

void net_peers_frame_free(struct net_peers *p, struct net_peers_frame *f)
{
    list_remove(&f->link);
    if (f->body.cap > PEERS_BODY_KEPT)
        buf_free(&f->body);
    if (p->pooled >= PEERS_FRAMES_KEPT) {
        buf_free(&f->body);
        free(f);
        return;
    }
    p->pooled++;
    list_push_front(&p->pool, &f->link);
}

void net_peers_frame_uncount(struct net_peers_store *s, struct net_peers_frame *f)
{
    if (!f->counted)
        return;
    f->counted = false;
    if (f->kind == NET_FRAME_PUSH) {
        s->messages--;
        s->message_bytes -= f->body.len;
    } else {
        pool_add(&s->call_bytes, f->owner, -(int64_t)f->body.len);
    }
}

/* Drops a frame that was not sent. */
static void drop_frame(struct net_peers_store *s, struct net_peers_frame *f)
{
    s->dropped += f->kind == NET_FRAME_PUSH;
    s->queued_bytes -= f->kind == NET_FRAME_PUSH ? f->body.len : 0;
    net_peers_frame_uncount(s, f);
    if (f->call != NULL)
        f->call->frame = NULL;
    net_peers_frame_free(s->peers, f);
}

void net_peers_count_sent(struct net_peers_store *s, const struct net_peers_frame *f)
{
    if (f->kind != NET_FRAME_PUSH)
        return;
    s->sent++;
    s->sent_bytes += f->body.len;
    s->loss_reported = false;
}

/* ---- Deferred callbacks ---- */

static void schedule_callbacks(struct net_peers *p)
{
    if (!p->closing && !env_timer_active(&p->callback_timer))
        env_timer_start(p->env, &p->callback_timer, 0);
}

/* Schedules the callback `unreachable` for the next turn. Does nothing if a loss was already reported, and no message
 * was sent since then. */
static void report_lost(struct net_peers_store *s)
{
    if (s->loss_reported || s->is_express) /* urgent messages are repeated anyway */
        return;
    s->loss_reported = true;
    if (s->peers->unreachable == NULL || list_linked(&s->unreachable_link))
        return;
    list_push_back(&s->peers->unreachable_stores, &s->unreachable_link);
    schedule_callbacks(s->peers);
}

/* Calls `done` of the calls that have ended without a response. */
static void finish_ended_calls(struct net_peers *p)
{
    while (!list_empty(&p->ended_calls)) {
        struct net_peer_call *call =
            container_of(list_pop_front(&p->ended_calls), struct net_peer_call, link);
        call->done(call, call->rc, (struct bytes){ 0 });
    }
}

/* Timer callback: runs the deferred callbacks, `unreachable` of stores and `done` of ended calls. */
static void run_callbacks(struct env_timer *timer)
{
    struct net_peers *p = container_of(timer, struct net_peers, callback_timer);
    while (!list_empty(&p->unreachable_stores)) {
        struct net_peers_store *s = container_of(list_pop_front(&p->unreachable_stores),
                                                 struct net_peers_store, unreachable_link);
        /* The callback may remove the store. C has a macro of its name. */
        (p->unreachable)(p->user, s->id);
    }
    finish_ended_calls(p);
}

/* ---- Calls ---- */

/* Removes a running call from all lists. Drops its request if that still waits in the queue. */
static void forget_call(struct net_peer_call *call)
{
    struct net_peers_store *s = call->store;
    map_remove_u64(&call->peers->calls, call->id);
    env_timer_stop(call->peers->env, &call->timer);
    list_remove(&call->link);
    pool_add(&s->call_count, call->owner, -1);
    if (call->frame != NULL) {
        call->frame->call = NULL;
        if (call->frame->conn == NULL)
            drop_frame(s, call->frame);
    }
    call->frame = NULL;
    call->store = NULL;
}

/* Returns true if the request was written to a stream, so that the other store may receive it. */
static bool may_have_been_sent(const struct net_peer_call *call)
{
    /* no frame: the kernel has accepted it; a frame with a connection: it is being written */
    return call->frame == NULL || call->frame->conn != NULL;
}

/* Ends a call without a response. Its `done` is called with `rc` in the next turn. */
static void end_call(struct net_peer_call *call, err_t rc)
{
    struct net_peers *p = call->peers;
    if (call->store != NULL)
        forget_call(call);
    call->rc = rc;
    list_push_back(&p->ended_calls, &call->link);
    schedule_callbacks(p);
}

void net_peers_end_calls(struct net_peers_store *s, bool only_impatient)
{
    list_for_each_safe(node, &s->calls) {
        struct net_peer_call *call = container_of(node, struct net_peer_call, link);
        if (call->impatient || !only_impatient)
            end_call(call, may_have_been_sent(call) ? ERR_UNDETERMINED : ERR_UNAVAILABLE);
    }
}

void net_peers_fall_silent(struct net_peers_store *s)
{
    s->is_silent = true;
    net_peers_end_calls(s, /* only_impatient */ true);
    peers_via_search(s);
}

static void call_timed_out(struct env_timer *timer)
{
    struct net_peer_call *call = container_of(timer, struct net_peer_call, timer);
    bool sent = may_have_been_sent(call);
    forget_call(call);
    call->done(call, sent ? ERR_UNDETERMINED : ERR_DEADLINE_EXCEEDED, (struct bytes){ 0 });
}

/* Returns the code for a call that a store on the way has answered, instead of its receiver. */
static err_t code_of_relay(struct bytes response)
{
    err_t rc = net_status_of(response).code;
    switch (rc) {
    case ERR_SERVER_IS_BUSY:
    case ERR_DEADLINE_EXCEEDED:
    case ERR_TOO_LARGE:
    case ERR_UNAVAILABLE:
        return rc;
    default:
        return ERR_UNDETERMINED;
    }
}

bool net_peers_handle_response(struct net_peers_store *s, const struct net_frame *f)
{
    struct net_peer_call *call = map_get_u64(&s->peers->calls, f->request_id);
    if (call == NULL)
        return true; /* the call was cancelled, or has timed out */
    bool is_of_relay = call->relayed_to != 0 && f->method == NET_RELAY;
    if (call->store != s || (call->method != f->method && !is_of_relay) ||
        !may_have_been_sent(call))
        return false;
    if (env_rare(s->peers->env, ENV_MARK_RESPONSE_LOST)) {
        end_call(call, ERR_UNDETERMINED);
        return true;
    }
    forget_call(call);
    err_t rc = is_of_relay ? code_of_relay(f->body) : ERR_OK;
    if (rc == ERR_UNAVAILABLE)
        peers_via_failed(s->peers, call->relayed_to, s->id);
    call->done(call, rc, is_of_relay ? (struct bytes){ 0 } : f->body);
    return true;
}

void net_peers_refuse_too_large(struct net_peers_store *s, struct net_peers_frame *f)
{
    logger_error(s->peers->log, "a frame is larger than a store takes",
                 logger_per_value(logger_u64("store", s->id)), logger_u64("method", f->method),
                 logger_u64("bytes", f->body.len));
    if (f->call != NULL) {
        end_call(f->call, ERR_TOO_LARGE);
        return;
    }
    drop_frame(s, f);
    report_lost(s);
}

/* ---- Connecting and disconnecting ---- */

/* Call it when there is something to send: connects to the store, or writes the queue if it is already connected. */
static void connect_or_write(struct net_peers_store *s)
{
    s->wanted = true;
    if (s->state == NET_PEER_IDLE)
        peers_conn_start(s);
    else if (s->state == NET_PEER_READY)
        peers_conn_write_queue(s->conn);
}

/* Returns the next pause in nanoseconds: exponential backoff with jitter. The base is pause_least_ms, and doubles with
 * each further failure in a row, up to pause_most_ms. The result is random, between 50% and 100% of the base. */
static uint64_t next_pause(struct net_peers_store *s)
{
    const struct net_peers_limits *l = &s->peers->limits;
    uint64_t pause = l->pause_least_ms;
    for (unsigned i = 1; i < s->failures && pause < l->pause_most_ms; i++)
        pause *= 2;
    if (pause > l->pause_most_ms)
        pause = l->pause_most_ms;
    pause *= ms;
    return pause - env_random_u64(s->peers->env) % (pause / 2 + 1);
}

/* Drops all messages, ends all calls, and closes the connection. `rc_if_sent`: the code for calls whose request may
 * have been received. */
static void end_all(struct net_peers_store *s, err_t rc_if_sent)
{
    struct net_peers *p = s->peers;
    while (!list_empty(&s->calls)) {
        struct net_peer_call *call = container_of(s->calls.next, struct net_peer_call, link);
        end_call(call, may_have_been_sent(call) ? rc_if_sent : ERR_UNAVAILABLE);
    }
    while (!list_empty(&s->queue))
        drop_frame(s, container_of(s->queue.next, struct net_peers_frame, link));
    if (s->conn != NULL)
        peers_conn_detach(s->conn);
    /* The remaining messages were passed to the stream. They are counted as dropped, although they may have arrived. */
    s->dropped += s->messages;
    s->messages = 0;
    s->message_bytes = 0;
    pool_free(&s->call_count);
    pool_free(&s->call_bytes);
    env_timer_stop(p->env, &s->timer);
    if (s->may_lose_messages)
        report_lost(s);
    s->may_lose_messages = false;
    if (s->express != NULL) {
        end_all(s->express, ERR_UNDETERMINED);
        s->express->state = NET_PEER_IDLE;
    }
}

void net_peers_disconnected(struct net_peers_store *s, err_t rc_if_sent)
{
    struct net_peers *p = s->peers;
    bool was_ready = s->state == NET_PEER_READY;
    /* If several attempts in a row fail for the same reason, only the first one is logged. */
    if (strcmp(s->logged_error, s->why) != 0 && !s->is_express)
        logger_warn(p->log, "a store cannot be reached",
                    logger_per_value(logger_u64("store", s->id)),
                    logger_text("address", s->current_address), logger_text("reason", s->why));
    memcpy(s->logged_error, s->why, sizeof s->logged_error);
    s->lost++;
    s->failures++;
    end_all(s, rc_if_sent);
    s->state = NET_PEER_PAUSED;
    s->wanted = s->wanted || was_ready; /* a connection that was in use will be needed again */
    env_timer_start(p->env, &s->timer, next_pause(s));
    peers_via_search(s);
}

/* Depending on the store's state: gives up an attempt to connect, checks that the connection is alive, or ends the
 * pause after a failure. */
static void store_timer(struct env_timer *timer)
{
    struct net_peers_store *s = container_of(timer, struct net_peers_store, timer);
    switch (s->state) {
    case NET_PEER_CONNECTING:
    case NET_PEER_HELLO:
        snprintf(s->why, sizeof s->why, "no %s within %u ms",
                 s->state == NET_PEER_HELLO ? "answer to hello" : "connection",
                 (unsigned)s->peers->limits.connect_ms);
        s->is_silent = true;
        net_peers_disconnected(s, ERR_UNDETERMINED);
        break;
    case NET_PEER_READY:
        peers_conn_check_alive(s->conn);
        break;
    default: /* NET_PEER_PAUSED */
        s->state = NET_PEER_IDLE;
        if (s->wanted)
            peers_conn_start(s);
        else
            s->is_silent = false; /* without a connection, its return would not be noticed */
    }
}

/* ---- Stores ---- */

static struct net_peers_store *find(const struct net_peers *p, uint64_t store)
{
    return map_get_u64(&p->stores, store);
}

static struct net_peers_store *store_new(struct net_peers *p, uint64_t id)
{
    struct net_peers_store *s = calloc(1, sizeof *s);
    if (s == NULL)
        abort(); /* the allocation is too small to fail in practice */
    s->peers = p;
    s->id = id;
    s->timer.fire = store_timer;
    list_init(&s->queue);
    list_init(&s->held);
    list_init(&s->calls);
    list_init(&s->unreachable_link);
    return s;
}

void net_peers_set_address(struct net_peers *p, uint64_t store, const char *address)
{
    assert(!p->closing && store != 0 && store != p->node_id);
    assert(strlen(address) < PEERS_ADDRESS_MAX);
    struct net_peers_store *s = find(p, store);
    if (s == NULL && map_put_u64(&p->stores, store, s = store_new(p, store), NULL) != ERR_OK)
        abort(); /* the allocation is too small to fail in practice */
    if (strcmp(s->address, address) == 0)
        return;
    /* the connection already uses this address */
    if (s->state == NET_PEER_READY && strcmp(s->current_address, address) == 0) {
        snprintf(s->address, sizeof s->address, "%s", address);
        s->second_address[0] = '\0';
        return;
    }
    /* Starts anew with this address. Connects at once if there was a connection, an attempt, or something to send. */
    bool wanted = s->wanted || (s->state != NET_PEER_IDLE && s->state != NET_PEER_PAUSED);
    end_all(s, ERR_UNDETERMINED);
    snprintf(s->address, sizeof s->address, "%s", address);
    memcpy(s->current_address, s->address, sizeof s->current_address);
    s->second_address[0] = s->reached[0] = '\0';
    s->why[0] = '\0';
    s->failures = 0;
    s->logged_error[0] = '\0';
    s->wanted = false;
    s->state = NET_PEER_IDLE;
    if (wanted)
        connect_or_write(s);
}

void net_peers_set_own_address(struct net_peers *p, const char *address)
{
    buf_clear(&p->address);
    if (buf_append(&p->address, BYTES(address)) != ERR_OK)
        abort(); /* the allocation is too small to fail in practice */
}

void net_peers_set_second_address(struct net_peers *p, uint64_t store, const char *address)
{
    struct net_peers_store *s = find(p, store);
    assert(s != NULL && strlen(address) < PEERS_ADDRESS_MAX);
    snprintf(s->second_address, sizeof s->second_address, "%s",
             strcmp(s->address, address) != 0 ? address : "");
}

void net_peers_connect(struct net_peers *p, uint64_t store)
{
    struct net_peers_store *s = p->closing ? NULL : find(p, store);
    if (s != NULL)
        connect_or_write(s);
}

void net_peers_block(struct net_peers *p, uint64_t store, bool block)
{
    struct net_peers_store *s = find(p, store);
    if (s == NULL || s->is_blocked == block)
        return;
    s->is_blocked = block;
    end_all(s, ERR_UNDETERMINED);
    s->failures = 0;
    peers_conn_start(s);
}

static void store_free(struct net_peers_store *s)
{
    peers_via_free(s);
    end_all(s, ERR_UNDETERMINED);
    list_remove(&s->unreachable_link);
    map_remove_u64(&s->peers->stores, s->id);
    free(s->express);
    free(s);
}

void net_peers_remove(struct net_peers *p, uint64_t store)
{
    struct net_peers_store *s = find(p, store);
    if (s != NULL)
        store_free(s);
}

/* ---- The express connection ---- */

/* Opens the express connection before it is needed: on a full link, that would take too long. */
static void open_express(struct net_peers_store *s)
{
    if (s->state != NET_PEER_READY || !s->peers->has_express)
        return;
    if (s->express == NULL) {
        s->express = store_new(s->peers, s->id);
        s->express->is_express = true;
    }
    if (s->express->state != NET_PEER_IDLE)
        return;
    memcpy(s->express->address, s->current_address, sizeof s->current_address);
    peers_conn_start(s->express);
}

/* Returns `s`, or its express connection if an urgent frame would wait behind data. */
static struct net_peers_store *for_urgent(struct net_peers_store *s)
{
    bool has_express = s != NULL && s->express != NULL && peers_is_reachable(s->express);
    return has_express && peers_load_has_backlog(s) ? s->express : s;
}

struct net_peer_load net_peers_load(const struct net_peers *p, uint64_t store)
{
    const struct net_peers_store *s = find(p, store);
    return s != NULL ? peers_load_of(s) : (struct net_peer_load){ 0 };
}

/* ---- Sending ---- */

static void enqueue(struct net_peers_store *s, struct net_peers_frame *f)
{
    f->counted = true;
    list_push_back(&s->queue, &f->link);
    connect_or_write(s);
}

static bool has_room_for_message(const struct net_peers_store *s, size_t bytes)
{
    const struct net_peers_limits *l = &s->peers->limits;
    return s->messages < l->messages_max && bytes <= l->message_bytes_max &&
           s->message_bytes <= l->message_bytes_max - bytes;
}

void net_peers_drop(struct net_peers *p, uint64_t store, struct buf *body)
{
    struct net_peers_store *s = p->closing ? NULL : find(p, store);
    buf_free(body);
    if (s == NULL)
        return;
    s->wanted = true;
    s->dropped++;
    report_lost(s);
}

static void send_message(struct net_peers *p, uint64_t store, uint16_t method, struct buf *body,
                         bool urgent)
{
    struct net_peers_store *s = p->closing ? NULL : find(p, store);
    struct net_peers_store *through = s != NULL && !s->is_blocked ? peers_via_of(s) : NULL;
    if (through != NULL) {
        peers_via_send(s, through, method, body, urgent);
        return;
    }
    if (s != NULL) {
        open_express(s);
        peers_via_search(s);
    }
    if (urgent)
        s = for_urgent(s);
    bool fits = body->len <= NET_FRAME_MAX - NET_FRAME_HEADER;
    if (s != NULL && !fits)
        logger_error(p->log, "a message is larger than a frame", logger_u64("store", store),
                     logger_u64("bytes", body->len));
    if (s == NULL || !fits || s->state == NET_PEER_PAUSED || !has_room_for_message(s, body->len)) {
        net_peers_drop(p, store, body);
        return;
    }
    struct net_peers_frame *f = net_peers_frame_new(p, NET_FRAME_PUSH, method, /* id */ 0);
    buf_free(&f->body);
    f->body = buf_take(body);
    s->messages++;
    s->message_bytes += f->body.len;
    s->queued_bytes += f->body.len;
    s->may_lose_messages = true;
    enqueue(s, f);
}

void net_peers_send(struct net_peers *p, uint64_t store, uint16_t method, struct buf *body)
{
    send_message(p, store, method, body, /* urgent */ false);
}

void net_peers_send_urgent(struct net_peers *p, uint64_t store, uint16_t method, struct buf *body)
{
    send_message(p, store, method, body, /* urgent */ true);
}

/* Returns the code with which a call must end at once; ERR_OK: it can start. */
static err_t check_call(struct net_peers *p, struct net_peers_store *s,
                        const struct net_peer_call *c)
{
    const struct net_peers_limits *l = &p->limits;
    if (c->body.len + (c->relayed_to != 0 ? NET_ENVELOPE_BYTES : 0) >
        NET_FRAME_MAX - NET_FRAME_HEADER)
        return ERR_TOO_LARGE;
    if (s == NULL || p->closing)
        return ERR_UNAVAILABLE;
    if (c->deadline <= env_now(p->env))
        return ERR_DEADLINE_EXCEEDED;
    if (s->state == NET_PEER_PAUSED ||
        (s->is_silent && s->state != NET_PEER_IDLE && (c->impatient || !c->urgent))) {
        s->wanted = true;
        return ERR_UNAVAILABLE;
    }
    if (!c->urgent && (!pool_has_room(&s->call_count, c->owner, 1, l->calls_max) ||
                       !pool_has_room(&s->call_bytes, c->owner, c->body.len, l->call_bytes_max)))
        return ERR_SERVER_IS_BUSY;
    return ERR_OK;
}

void net_peers_start_call(struct net_peers *p, struct net_peers_store *s,
                          const struct net_envelope *e, struct net_peer_call *call)
{
    uint8_t envelope[NET_ENVELOPE_BYTES], *end = envelope;
    if (e != NULL)
        net_envelope_put(&end, e);
    if (e != NULL && (e->flags & NET_ENVELOPE_MESSAGE) != 0 && s != NULL && !p->closing)
        open_express(s);
    if (call->urgent)
        s = for_urgent(s);
    call->relayed_to = e != NULL ? e->to : 0;
    call->peers = p;
    call->store = NULL;
    call->frame = NULL;
    call->timer = (struct env_timer){ .fire = call_timed_out };
    call->id = ++p->next_id;
    list_init(&call->link);
    err_t rc = check_call(p, s, call);
    if (rc == ERR_OK && map_put_u64(&p->calls, call->id, call, NULL) != ERR_OK)
        rc = ERR_SERVER_IS_BUSY;
    if (rc != ERR_OK) {
        end_call(call, rc);
        return;
    }
    struct net_peers_frame *f =
        net_peers_frame_new(p, NET_FRAME_REQUEST, e != NULL ? NET_RELAY : call->method, call->id);
    if (buf_append(&f->body, bytes_from(envelope, (size_t)(end - envelope))) != ERR_OK ||
        buf_append(&f->body, call->body) != ERR_OK)
        abort(); /* no memory for a copy of the request, whose size call_bytes_max limits */
    f->has_trace = call->trace.len == NET_TRACE_BYTES;
    if (f->has_trace)
        memcpy(f->raw, call->trace.data, NET_TRACE_BYTES);
    f->zone_len = net_zone_is_valid(call->zone) ? (uint8_t)call->zone.len : 0;
    if (f->zone_len > 0)
        memcpy(f->raw + NET_TRACE_BYTES, call->zone.data, f->zone_len);
    f->call = call;
    f->owner = call->owner;
    call->frame = f;
    call->store = s;
    call->body = (struct bytes){ 0 }; /* the frame has a copy */
    list_push_back(&s->calls, &call->link);
    pool_add(&s->call_count, call->owner, 1);
    pool_add(&s->call_bytes, call->owner, (int64_t)f->body.len);
    if (call->deadline != UINT64_MAX)
        env_timer_start(p->env, &call->timer, call->deadline - env_now(p->env));
    enqueue(s, f);
}

void net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    struct net_peers_store *s = find(p, store), *through = s != NULL ? peers_via_of(s) : NULL;
    if (through != NULL) {
        peers_via_call(s, through, call, /* flags */ 0);
        return;
    }
    net_peers_start_call(p, s, /* envelope */ NULL, call);
    if (s != NULL)
        peers_via_search(s);
}

void net_peers_pass_on(struct net_peers *p, const struct net_envelope *e,
                       struct net_peer_call *call)
{
    struct net_peers_store *s = find(p, e->to);
    bool is_direct = s != NULL && peers_is_reachable(s);
    net_peers_start_call(p, is_direct || s == NULL ? s : peers_via_of(s), e, call);
    if (!is_direct)
        net_peers_connect(p, e->to);
}

bool net_peers_cancel(struct net_peer_call *call)
{
    struct net_peers_store *s = call->store;
    if (s == NULL) { /* the call has ended, but `done` has not been called yet */
        list_remove(&call->link);
        return call->rc == ERR_UNDETERMINED;
    }
    bool sent = may_have_been_sent(call);
    forget_call(call);
    if (sent)
        peers_conn_write_first(
            s->conn, net_peers_frame_new(s->peers, NET_FRAME_CANCEL, /* method */ 0, call->id));
    return sent;
}

/* ---- Opening and closing ---- */

/* Replaces the limits that are 0 by their defaults. */
static void fill_limits(struct net_peers_limits *l)
{
    static const struct net_peers_limits defaults = {
        .messages_max = 4096,
        .message_bytes_max = 64u << 20,
        .calls_max = 1024,
        .call_bytes_max = 64u << 20,
        .connect_ms = 3000,
        .pause_least_ms = 50,
        .pause_most_ms = 3000,
        .ping_ms = 2000,
        .silent_ms = 10000,
        .confirm_bytes = 32u << 10,
    };
#define DEFAULT(field) l->field = l->field != 0 ? l->field : defaults.field
    DEFAULT(messages_max);
    DEFAULT(message_bytes_max);
    DEFAULT(calls_max);
    DEFAULT(call_bytes_max);
    DEFAULT(connect_ms);
    DEFAULT(pause_least_ms);
    DEFAULT(pause_most_ms);
    DEFAULT(ping_ms);
    DEFAULT(silent_ms);
    DEFAULT(confirm_bytes);
#undef DEFAULT
}

err_t net_peers_open(struct env *env, struct logger *log, const struct net_peers_config *config,
                     struct net_peers **ret, struct err *e)
{
    assert(config->node_id != 0 && config->cluster_id.len > 0);
    struct net_peers *p = calloc(1, sizeof *p);
    if (p == NULL || buf_append(&p->cluster_id, config->cluster_id) != ERR_OK ||
        buf_append(&p->identity, BYTES(config->identity)) != ERR_OK ||
        buf_append(&p->starts, config->starts) != ERR_OK) {
        if (p != NULL) {
            buf_free(&p->cluster_id);
            buf_free(&p->identity);
        }
        free(p);
        return err_set(e, ERR_NOMEM, "no memory for the connections to other stores");
    }
    p->env = env;
    p->log = log;
    p->limits = config->limits;
    fill_limits(&p->limits);
    p->has_express = config->has_express;
    p->uses_relays = config->uses_relays;
    p->node_id = config->node_id;
    p->incarnation = config->incarnation;
    p->version = config->version;
    p->check_program = config->check_program;
    p->unreachable = config->unreachable;
    p->refused = config->refused;
    p->tls_refusal = config->tls_refusal;
    p->put_directories = config->put_directories;
    p->user = config->user;
    p->callback_timer.fire = run_callbacks;
    map_init(&p->stores, env_random_u64(env));
    map_init(&p->calls, env_random_u64(env));
    list_init(&p->ended_calls);
    list_init(&p->unreachable_stores);
    list_init(&p->pool);
    *ret = p;
    return ERR_OK;
}

void net_peers_free_if_done(struct net_peers *p)
{
    if (!p->closing || p->conns > 0)
        return;
    while (!list_empty(&p->pool)) {
        struct net_peers_frame *f =
            container_of(list_pop_front(&p->pool), struct net_peers_frame, link);
        buf_free(&f->body);
        free(f);
    }
    map_free(&p->stores);
    map_free(&p->calls);
    buf_free(&p->cluster_id);
    buf_free(&p->identity);
    buf_free(&p->starts);
    buf_free(&p->address);
    free(p);
}

void net_peers_close(struct net_peers *p)
{
    if (p == NULL)
        return;
    assert(!p->closing);
    p->conns++; /* acts as a reference: net_peers_free_if_done() must not free `p` yet */
    p->closing = true;
    env_timer_stop(p->env, &p->callback_timer);
    size_t cursor = 0;
    /* store_free() changes the map, so each iteration resets the cursor */
    for (struct map_entry *at; (at = map_next(&p->stores, &cursor)) != NULL; cursor = 0)
        store_free(at->value);
    finish_ended_calls(p);
    assert(list_empty(&p->unreachable_stores) && p->calls.count == 0);
    p->conns--;
    net_peers_free_if_done(p);
}

/* ---- Status ---- */

static uint64_t shortest_round_trip(const struct net_peers_store *s)
{
    uint64_t shortest = s->round_trips[0];
    for (unsigned i = 1; i < PEERS_ROUND_TRIPS && s->round_trips[i] != 0; i++)
        shortest = s->round_trips[i] < shortest ? s->round_trips[i] : shortest;
    return shortest;
}

bool net_peers_status(const struct net_peers *p, uint64_t store, struct net_peer_status *ret)
{
    const struct net_peers_store *s = find(p, store);
    if (s == NULL)
        return false;
    const struct net_peers_store *through = peers_via_of(s);
    *ret = (struct net_peer_status){
        .state = s->state,
        .via = through != NULL ? through->id : 0,
        .is_reachable = through != NULL || peers_is_reachable(s),
        .address = s->current_address,
        .reached = s->reached,
        .messages = s->messages,
        .calls = (uint32_t)s->call_count.used,
        .message_bytes = s->message_bytes,
        .sent = s->sent,
        .sent_bytes = s->sent_bytes,
        .dropped = s->dropped,
        .connected = s->connected,
        .failures = s->lost,
        .round_trip_ns = shortest_round_trip(s),
        .why = s->why,
    };
    return true;
}
