#include "sending/send.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"
#include "node_int.h"
#include "proto/txnpb.h"
#include "txn/step.h"

#define WATCH_NS (1 * SECOND)
#define AGAIN_NS (50 * MS)    /* before a download asks for the same part again */
#define BREAK_NS (5 * SECOND) /* for which it does so after errors */
enum { HOPS_MAX = 3 }; /* then there is a pause: stores with old routes may name each other */

struct node_sends {
    struct list running;
    struct net_once_ids ids;
    unsigned downloads; /* that have their memory */
    bool stopped;
};

struct node_download {
    uint64_t id, bytes;
    uint64_t counted;       /* 0: it waits for memory */
    uint64_t began, broken; /* env_now(); the second is 0 unless the last request has failed */
    struct buf request, response;
};

static void attempt(struct env_timer *timer);

static void attempt_after(struct node_send *s, uint64_t pause_ns)
{
    s->state = NODE_SEND_PAUSED;
    s->timer.fire = attempt;
    env_timer_start(s->node->env, &s->timer, pause_ns);
}

/* ---- Responses ---- */

static void end(struct node_send *s, const struct net_status *status, struct bytes response)
{
    net_once_release(&s->hold, /* is_needed */ false);
    list_remove(&s->link);
    s->state = NODE_SEND_IDLE;
    assert(s->once.kind != NET_ONCE_AT_MOST || net_effect_allows(s->effect, status->code));
    if (net_once_is_in_doubt(&s->once))
        s->ops->done(s, &(struct net_status){ ERR_UNDETERMINED, .message = status->message },
                     BYTES(""));
    else
        s->ops->done(s, status, response);
}

/* Returns false if the request must end instead. */
static bool repeat(struct node_send *s, const struct net_status *status, bool is_corrected)
{
    uint64_t named =
        s->ops->stays_here || status->leader_store == s->store ? 0 : status->leader_store;
    uint64_t pause_ns;
    s->hops = (named != 0 || is_corrected) && s->hops < HOPS_MAX ? s->hops + 1 : 0;
    if (s->is_abandoned || (s->ops->may_repeat != NULL && !s->ops->may_repeat(s, status)))
        return false;
    bool is_busy = status->code == ERR_SERVER_IS_BUSY;
    const struct leader_repeat r = { s->until,
                                     s->request.deadline,
                                     s->pauses / 2,
                                     status->backoff_ms,
                                     is_busy,
                                     .knows_where = s->hops > 0,
                                     .random = is_busy ? env_random_u64(s->node->env) : 0 };
    if (!leader_call_plan(&r, env_now(s->node->env), &pause_ns))
        return false;
    s->pauses += pause_ns > 0;
    net_once_drop_number(&s->once); /* or it would stop its id during the pause */
    if (!net_once_is_in_doubt(&s->once))
        net_once_release(&s->hold, /* is_needed */ false);
    s->store = pause_ns == 0 ? named : 0;
    attempt_after(s, pause_ns);
    return true;
}

void node_send_take(struct node_send *s, const struct net_status *status, struct bytes response)
{
    struct net_once_ids *ids = &s->node->sends->ids;
    struct net_once_response r = { .code = status->code };
    /* A store whose disk has failed says INTERNAL until it has ended. Then another one leads. */
    if (s->request.method == NET_CALL)
        r = net_once_read_call(r.code == ERR_INTERNAL ? ERR_UNAVAILABLE : r.code, response);
    enum net_once_next next = net_once_take(&s->once, &r);
    bool is_in_doubt = net_once_is_in_doubt(&s->once);
    net_effect_raise(&s->effect, net_effect_of(r.code));
    s->result = r.result;
    ids->last = r.stamp > ids->last ? r.stamp : ids->last;
    if (r.code == ERR_HLC_REFUSED && s->once.state == NET_ONCE_NUMBERED)
        net_once_lower(&s->once, ids);
    if (next == NET_ONCE_GO_HOME) {
        buf_clear(&s->home);
        must_append(&s->home, r.home);
    }
    /* A doubt is worth repeats whatever the response, unless the region has forgotten the number. */
    bool is_final = is_in_doubt ? r.code == ERR_SESSION_EXPIRED
                                : next == NET_ONCE_END || next == NET_ONCE_WAITS;
    if (is_final || !repeat(s, status, next == NET_ONCE_RENEW || next == NET_ONCE_GO_HOME))
        end(s, status, response);
}

void node_send_answer(void *send, struct bytes response)
{
    const struct net_status status = net_status_of(response);
    node_send_take(send, &status, response);
}

/* ---- Responses in parts (procedure/downloads.c) ---- */

static void end_download(struct node_send *s)
{
    struct node *n = s->node;
    struct node_download *d = s->download;
    struct net_status lost = { ERR_UNDETERMINED, .message = BYTES("a part of the reply was lost") };
    env_timer_stop(n->env, &s->timer);
    n->sends->downloads -= d->counted != 0;
    account_hold(&n->memory.requests, &d->counted, 0);
    s->download = NULL;
    s->until += env_now(n->env) - d->began; /* a repeat needs its time to find the next leader */
    if (d->response.len == d->bytes)
        node_send_answer(s, buf_bytes(&d->response));
    else
        node_send_take(s, &lost, BYTES(""));
    buf_free(&d->request);
    buf_free(&d->response);
    free(d);
}

/* A download that waits for memory keeps asking for the first part, which is tiny, so that the store keeps it. */
static void ask_for_part(struct env_timer *timer)
{
    struct node_send *s = container_of(timer, struct node_send, timer);
    struct node *n = s->node;
    struct node_download *d = s->download;
    struct account *memory = &n->memory.requests;
    if (d->counted == 0 &&
        (n->sends->downloads == 0 || account_has_room(memory, d->bytes + memory->limit / 2))) {
        n->sends->downloads++;
        account_hold(memory, &d->counted, d->bytes);
        must_have(buf_reserve(&d->response, d->bytes));
    }
    buf_clear(&d->request);
    PB_ENCODE(&d->request, PB(DownloadRequest, .download = d->id, .offset = d->response.len));
    struct net_request request = { NET_DOWNLOAD, .body = buf_bytes(&d->request) };
    leader_call_pass(n->peers, s->store, &s->away, &request, s->away.peer.owner,
                     s->request.deadline);
}

static bool may_ask_again(struct node_send *s, err_t rc, uint64_t now)
{
    if (s->is_abandoned || now >= s->request.deadline)
        return false;
    if (rc == ERR_OK)
        return s->download->counted == 0;
    bool still_leads = s->ops->find_store != NULL && s->ops->find_store(s) == s->store;
    return rc == ERR_SERVER_IS_BUSY ||
           (leader_call_may_repeat(rc) && still_leads && now < s->download->broken + BREAK_NS);
}

static void take_part(struct leader_call *call, const struct net_status *status,
                      struct bytes response)
{
    struct node_send *s = container_of(call, struct node_send, away);
    struct node_download *d = s->download;
    uint64_t now = env_now(s->node->env);
    size_t before = d->response.len;
    d->broken = status->code == ERR_OK ? 0 : d->broken != 0 ? d->broken : now;
    if (may_ask_again(s, status->code, now)) {
        env_timer_start(s->node->env, &s->timer, AGAIN_NS);
        return;
    }
    for (struct pb_field f; status->code == ERR_OK && pb_next(&response, &f);)
        if (f.number == PB_DOWNLOAD_RESPONSE_PART && f.type == PB_BYTES &&
            d->response.len + f.bytes.len <= d->counted)
            must_append(&d->response, f.bytes);
    if (d->response.len > before && d->response.len < d->bytes)
        ask_for_part(&s->timer);
    else
        end_download(s);
}

/* Returns false if the CallResponse offers none. */
static bool begin_download(struct node_send *s, struct bytes response)
{
    enum { OTHER_BYTES = 1024 }; /* of a response, besides its result */
    struct arena arena = { 0 };
    const PbCallResponse *m = PB_DECODE(CallResponse, response, &arena, NULL);
    bool is_offered =
        m != NULL && m->download_bytes > 0 && m->download_bytes <= TXN_REPLY_MAX + OTHER_BYTES;
    if (is_offered) {
        s->download = must_malloc(sizeof *s->download);
        *s->download = (struct node_download){ m->download, .bytes = m->download_bytes,
                                               .began = env_now(s->node->env) };
        s->away.done = take_part;
        s->timer.fire = ask_for_part;
        ask_for_part(&s->timer);
    }
    arena_free(&arena);
    return is_offered;
}

/* ---- Attempts ---- */

static void came_back(struct leader_call *call, const struct net_status *status,
                      struct bytes response)
{
    struct node_send *s = container_of(call, struct node_send, away);
    env_timer_stop(s->node->env, &s->timer);
    s->is_unanswered = !call->has_response;
    if (status->code != ERR_UNDETERMINED || s->request.method != NET_CALL ||
        !begin_download(s, response))
        node_send_take(s, status, response);
}

/* A silent store ends the attempt by itself. This is for one that still answers pings, but no longer leads. */
static void watch_leader(struct env_timer *timer)
{
    struct node_send *s = container_of(timer, struct node_send, timer);
    if (s->ops->find_store(s) == s->store)
        env_timer_start(s->node->env, timer, WATCH_NS);
    else
        node_send_interrupt(s);
}

static void append_call_fields(struct node_send *s)
{
    struct node *n = s->node;
    struct net_once_ids *ids = &n->sends->ids;
    uint64_t waited_ms = (s->sent - s->began) / MS;
    uint8_t fields[NET_ONCE_CONTEXT_BYTES + NET_ONCE_CALL_BYTES], *at = fields;
    if (net_once_needs_number(&s->once)) {
        ids->random = ids->random != 0 ? ids->random : env_random_u64(n->env);
        net_once_draw(&s->once, ids, &s->hold, /* waits */ s->wait_ms > 0,
                      config_is_gateway(&n->config) ? 0 : region_hlc_certain(n->regions));
    }
    /* A call in doubt holds its number while its id is in use, or another call would acknowledge its result. */
    for (size_t i = 0; net_once_is_in_doubt(&s->once) && i < NET_ONCE_IDS; i++)
        assert(ids->items[i].client != s->once.client || s->hold.id == &ids->items[i]);
    net_once_put_context(&s->once, net_once_answered(&s->hold, &s->once), &at);
    net_once_put_call(&s->once, waited_ms < s->wait_ms ? s->wait_ms - (uint32_t)waited_ms : 0, &at);
    must_append(&s->body, bytes_from(fields, (size_t)(at - fields)));
    pb_append_bytes(&s->body, PB_CALL_REQUEST_KEY, buf_bytes(&s->home));
}

static void attempt(struct env_timer *timer)
{
    struct node_send *s = container_of(timer, struct node_send, timer);
    struct node *n = s->node;
    uint64_t now = s->sent = env_now(n->env);
    s->is_unanswered = false;
    s->body.len = s->body_len;
    if (s->request.method == NET_CALL)
        append_call_fields(s);
    s->request.body = buf_bytes(&s->body);
    if (s->store == 0)
        s->store = s->ops->find_store != NULL ? s->ops->find_store(s) : n->node_id;
    if (s->store == n->node_id || s->is_abandoned) {
        s->state = NODE_SEND_HERE;
        s->ops->run_here(s);
        return;
    }
    s->state = NODE_SEND_AWAY;
    s->timer.fire = watch_leader;
    if (s->ops->find_store != NULL)
        env_timer_start(n->env, &s->timer, s->until > now + WATCH_NS ? s->until - now : WATCH_NS);
    s->away.done = came_back;
    /* a watch names its namespace as a call does, and a command names none */
    uint32_t ns = slow_namespace_of(NEEDS_CALL, s->request.body);
    leader_call_pass(n->peers, s->store, &s->away, &s->request, ns, s->request.deadline);
}

static void begin(struct node *n, struct node_send *s)
{
    s->node = n;
    s->body_len = s->body.len;
    s->pauses = s->hops = 0;
    s->effect = NET_EFFECT_NONE;
    s->is_abandoned = n->sends->stopped;
    list_init(&s->link);
    list_push_back(&n->sends->running, &s->link);
}

void node_send_start(struct node *n, struct node_send *s)
{
    begin(n, s);
    attempt(&s->timer);
}

void node_send_start_after(struct node *n, struct node_send *s, uint64_t pause_ns)
{
    begin(n, s);
    attempt_after(s, pause_ns);
    if (s->is_abandoned)
        node_send_abandon(s);
}

/* ---- Calls for the handler of this node ---- */

struct asked {
    struct node_send send;
    struct net_caller caller;
    struct env_peer peer;
    void (*answer)(void *user, struct bytes response);
    void *user;
};

static void ask_handler(struct node_send *s)
{
    struct buf copy = { 0 };
    must_append(&copy, s->request.body);
    node_calls_ask(&s->node->calls, &s->request, &copy, node_send_answer, s);
}

static void end_asked(struct node_send *s, const struct net_status *status, struct bytes response)
{
    struct asked *a = container_of(s, struct asked, send);
    if (response.len == 0) {
        buf_clear(&s->body);
        node_put_status(&s->body, PB_RESPONSE_STATUS, status->code, status->message,
                        /* backoff_ms */ 0);
        response = buf_bytes(&s->body);
    }
    a->answer(a->user, response);
    buf_free(&s->body);
    buf_free(&s->home);
    free(a);
}

static void begin_call(struct node_send *s)
{
    static const uint8_t no_wait[] = { PB_CALL_REQUEST_WAIT_MS << 3 | PB_VARINT, 0 };
    struct pb_field f;
    s->once = (struct net_once){ .home = NET_ONCE_NO_HOME, .waits_in_doubt = true };
    for (struct bytes in = buf_bytes(&s->body); pb_next(&in, &f);)
        if (f.number == PB_CALL_REQUEST_KEY && f.bytes.len > 0)
            s->once.home = NET_ONCE_FINAL;
        else if (f.number == PB_CALL_REQUEST_WAIT_MS)
            s->wait_ms = (uint32_t)f.value;
    /* Of two fields with one number, the last counts. An attempt appends none with the value 0. */
    must_append(&s->body, bytes_from(no_wait, sizeof no_wait));
}

void node_send_call(struct node *n, const struct net_request *request, struct buf *body,
                    void (*answer)(void *user, struct bytes response), void *user)
{
    static const struct node_send_ops ops = { .run_here = ask_handler,
                                              .stays_here = true,
                                              .done = end_asked };
    struct asked *a = must_malloc(sizeof *a);
    *a = (struct asked){ .send = { &ops, *request, buf_take(body), .began = env_now(n->env),
                                   .until = request->deadline },
                         .caller = *request->caller,
                         .peer = *request->caller->peer,
                         .answer = answer,
                         .user = user };
    a->send.request.caller = &a->caller;
    a->caller.peer = &a->peer;
    begin_call(&a->send);
    node_send_start(n, &a->send);
}

/* ---- Ending early ---- */

void node_send_interrupt(struct node_send *s)
{
    if (s->download != NULL && env_timer_active(&s->timer))
        end_download(s);
    else if (s->state == NODE_SEND_AWAY)
        leader_call_cancel(&s->away);
}

void node_send_abandon(struct node_send *s)
{
    s->is_abandoned = true;
    if (s->state != NODE_SEND_PAUSED) {
        node_send_interrupt(s);
        return;
    }
    env_timer_stop(s->node->env, &s->timer);
    end(s, &(struct net_status){ ERR_UNAVAILABLE, .message = BYTES("the node is stopping") },
        BYTES(""));
}

uint64_t node_sends_last_stamp(const struct node *n)
{
    return n->sends->ids.last;
}

struct node_sends *node_sends_new(void)
{
    struct node_sends *all = must_calloc(1, sizeof *all);
    list_init(&all->running);
    return all;
}

void node_sends_stop(struct node *n)
{
    n->sends->stopped = true;
    while (!list_empty(&n->sends->running))
        node_send_abandon(container_of(list_pop_front(&n->sends->running), struct node_send, link));
}
