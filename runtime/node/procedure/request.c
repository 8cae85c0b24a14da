/* A CallRequest becomes a call; the end of a call becomes a CallResponse. */
#include "call.h"

#include <assert.h>

#include "access/access.h"
#include "serving/answer.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "overload.h"
#include "txn/read.h"

#define CALL_NS (600 * SECOND) /* the longest that a node works on one request */
#define WAIT_NS (60 * SECOND)  /* that it lets one wait */
#define LATE_NS (100 * MS)     /* a call with less time left does not wait for a lock again */
enum { OTHER_BYTES = 32 };     /* of a response, besides its result */

/* ---- Responses ---- */

static void reply(struct procedure_call *c, err_t rc, struct bytes result, uint64_t hlc,
                  struct bytes trace)
{
    bool is_download = rc == ERR_OK && c->message->result_max != 0 && c->request.net != NULL &&
                       result.len > c->owner->txn->limits->reply.whole_bytes;
    /* The connection would replace such a response by TOO_LARGE, which says that nothing was done. */
    if (rc == ERR_OK && !is_download &&
        result.len + OTHER_BYTES > c->request.request->caller->response_max) {
        rc = ERR_RESULT_LOST;
        result = BYTES(NODE_RESULT_TOO_LARGE);
    }
    struct bytes duplicate = script_app_take_duplicate(rc, &result);
    struct buf fields = { 0 };
    if (duplicate.len > 0) {
        struct msgpack_writer w = { .out = &fields };
        msgpack_put_list(&w, /* count */ 1);
        msgpack_put_str(&w, duplicate);
        must(w.rc);
    }
    bool has_values = rc == ERR_OK || rc == ERR_CALL_REFUSED;
    struct bytes message = !has_values ? result
                           : rc != ERR_OK
                               ? BYTES("the procedure has refused the call: nothing was done")
                               : BYTES("");
    PbCallResponse *m = PB(CallResponse, .status = PB_STATUS(rc, message), .hlc = hlc,
                           .result = to_pb(has_values ? result : buf_bytes(&fields)));
    m->trace = to_pb(trace);
    m->is_unstored = c->is_unstored;
    m->place = rc == ERR_CALL_WAITS || rc == ERR_SESSION_EXPIRED ? c->turn.due : 0;
    m->is_in_line = rc == ERR_CALL_WAITS && c->is_in_line;
    if (rc == ERR_CALL_WAITS && c->wait.backoff_ms != 0) {
        m->status->detail_case = FLOTILLA__KV__STATUS__DETAIL_BACKOFF_MS;
        m->status->backoff_ms = c->wait.backoff_ms;
    }
    if (is_download)
        procedure_offer_download(c, m);
    else
        node_answer(&c->request, rc, &m->base);
    buf_free(&fields);
}

/* True if nothing was done, and the caller would send the request to this store again, as long as it has time. */
static bool is_passing(err_t rc)
{
    return net_code_has(rc, NET_RETRY_NUMBERED) && net_code_has(rc, NET_PROMISES_NO_EFFECT) &&
           !net_code_has(rc, NET_NEEDS_ROUTE);
}

/* A traced call whose time is over gets a final error. A repeat would get no response, and so no trace. */
static void reply_with_trace(struct procedure_call *c, err_t rc, struct bytes result, uint64_t hlc)
{
    struct buf trace = { 0 };
    if (c->trace != NULL) {
        if (is_passing(rc) && env_now(c->owner->node->env) + LATE_NS >= c->deadline)
            rc = ERR_ABORTED;
        procedure_trace_encode(c, rc, &trace);
    }
    reply(c, rc, result, hlc, buf_bytes(&trace));
    buf_free(&trace);
}

/* A run does not know whether the disk or its namespace is full. */
static void explain_full(struct procedure_call *c, uint64_t now)
{
    struct quota *q = quota_of(region_quotas(c->owner->node->regions), c->ns);
    struct err e;
    if (q->is_full && quota_check(q, QUOTA_GROWS, now, &(uint32_t){ 0 }, &e) != ERR_OK)
        procedure_set_error(c, e.code, e.msg);
}

void procedure_answer(struct procedure_call *c, uint64_t hlc)
{
    struct procedure_report *report = &c->report;
    uint64_t now = env_now(c->owner->node->env);
    err_t rc = err_to_wire(c->last.rc);
    procedure_settle_credit(c, /* has_result */ true);
    if (rc == ERR_DISK_FULL)
        explain_full(c, now);
    report->ns = c->ns;
    report->rc = rc;
    report->home = c->home;
    report->user = c->user;
    report->log = buf_bytes(&c->last.log);
    report->quoted = buf_bytes(&c->last.quoted);
    report->message =
        rc != ERR_OK && rc != ERR_CALL_REFUSED ? buf_bytes(&c->last.result) : BYTES("");
    script_app_take_duplicate(rc, &report->message);
    report->request = c->message != NULL ? &c->request : NULL;
    report->total_ns = c->message == NULL   ? report->run_ns
                       : c->wait.began != 0 ? c->wait.began - c->request.began
                                            : now - c->request.began;
    if (!procedure_is_dry_run(c))
        procedure_stats_add(c->owner->stats, report);
    if (c->sample.weight != 0 && report->is_known && !script_app_is_builtin(report->procedure))
        hot_add_call(c->owner->node->calls.hot, &c->sample, c->ns, report->procedure,
                     report->run_ns);
    /* The commands of Redis have nothing in common that would make a habit. */
    if (c->message != NULL && report->is_known && !script_app_is_builtin(report->procedure))
        procedure_habit_note(procedure_habit_of(&c->owner->habits, c->ns, report->procedure),
                             report->is_over_regions, rc == ERR_CALL_OVER_BUDGET, report->run_ns);
    if (rc == ERR_OK && c->last.events.len > 0 && c->owner->on_events != NULL &&
        !procedure_is_dry_run(c))
        c->owner->on_events(c->owner->events_user, c->ns, buf_bytes(&c->last.events));
    if (c->message != NULL)
        reply_with_trace(c, rc, buf_bytes(&c->last.result), hlc);
    procedure_call_free(c);
}

static void answer_recorded(struct procedure_call *c, err_t rc, struct bytes result, uint64_t hlc)
{
    c->is_unstored = result.len == 0 && procedure_recall_unstored(c);
    result = c->is_unstored ? buf_bytes(&c->last.result) : result;
    c->is_in_line = rc == PROCEDURE_IN_LINE;
    rc = c->is_in_line ? ERR_CALL_WAITS : rc;
    if (rc == ERR_SESSION_EXPIRED) {
        result = BYTES("the call's sequence number is older than what the region remembers: "
                       "nothing was done now, but an earlier attempt may have been applied");
    } else if (rc == ERR_OK && result.len == 0) {
        rc = ERR_RESULT_LOST;
        result = BYTES("the call was done, but its response did not arrive, and its result was "
                       "too large or too old to be kept, or a hard rule forbids that at the call's "
                       "first key: do not call it again");
    } else if (rc != ERR_CALL_REFUSED && result.len == 0) {
        result = BYTES("nothing was done; the message of the error is no longer known");
    }
    reply(c, rc, result, hlc, /* trace */ BYTES(""));
    procedure_call_free(c);
}

/* A large recorded result is read part by part. In one step it would hold up apply on each replica. */
struct recall {
    struct procedure_call *call; /* its last result has the parts so far */
    struct txn_send send;
    struct txn_op home;
    struct txn_result last; /* `number` is the size of all parts */
};

static bool note_recalled(struct txn_send *send, const struct fan_out_part *part,
                          const struct txn_result *result)
{
    struct recall *r = container_of(send, struct recall, send);
    (void)part;
    r->last = *result;
    if (send->step.number == 0 && result->number <= TXN_REPLY_MAX) /* growing would copy it */
        must_have(buf_reserve(&r->call->last.result, result->number));
    must_append(&r->call->last.result, result->value);
    return true;
}

static void recalled(struct txn_send *send, err_t rc)
{
    struct recall *r = container_of(send, struct recall, send);
    struct procedure_call *c = r->call;
    struct bytes result = buf_bytes(&c->last.result);
    bool has_grown = result.len > send->step.number;
    send->step.number = result.len;
    if (rc != ERR_OK || !r->last.is_repeat ||
        (c->counted == 0 && procedure_hold_large(c, r->last.number, NULL) != ERR_OK))
        procedure_refuse(c, ERR_UNDETERMINED, "the recorded reply cannot be read now: try again",
                         (struct region_hint){ 0 });
    else if (has_grown && result.len < r->last.number)
        txn_send(c->owner->txn, send);
    else /* the call was done, also if the region has forgotten it since */
        answer_recorded(c, ERR_OK, has_grown ? result : BYTES(""), r->last.hlc);
}

void procedure_answer_repeat(struct procedure_call *c, err_t rc, struct bytes result, uint64_t hlc)
{
    bool is_small = result.len > 0 && result.len <= c->owner->txn->limits->reply.whole_bytes;
    if (rc != ERR_OK || is_small || c->message->result_max == 0) {
        answer_recorded(c, rc, result, hlc);
        return;
    }
    struct recall *r = must_have(arena_alloc(&c->arena, sizeof *r));
    *r = (struct recall){ c,
                          { .ns = c->ns,
                            .step = { .kind = TXN_REPLY, .retention_s = c->retention_s },
                            .ops = &r->home,
                            .count = 1,
                            .client_id = c->id[0],
                            .seq = c->id[1],
                            .deadline = c->deadline,
                            .applied = note_recalled,
                            .done = recalled },
                          .home.key = c->home };
    env_timer_stop(c->owner->node->env, &c->wait.timer);
    c->wait.began = 0; /* so nothing wakes it */
    account_hold(&c->owner->large_results, &c->counted, 0);
    buf_free(&c->last.result);
    txn_send(c->owner->txn, &r->send);
}

void procedure_refuse(struct procedure_call *c, err_t rc, const char *why, struct region_hint hint)
{
    const struct node_txn *t = c->owner->txn;
    const PbCallRequest *q = c->message;
    if (q == NULL) { /* the sweeper finds the timer again */
        procedure_call_free(c);
        return;
    }
    if (c->request.net != NULL) {
        net_call_on_cancel(c->request.net, NULL, NULL);
        env_timer_stop(t->node->env, &c->wait.timer);
    }
    if (c->trace != NULL && c->report.runs > 0 && is_passing(rc) && !c->owner->stopped) {
        reply_with_trace(c, rc, BYTES(why), /* hlc */ 0);
        procedure_call_free(c);
        return;
    }
    struct buf completed = { 0 };
    if ((rc == ERR_NOT_LEADER || rc == ERR_REGION_NOT_FOUND) &&
        !(bytes_equal(c->home, from_pb(q->key)) && bytes_equal(c->user, from_pb(q->user)))) {
        PbCallRequest m = *q;
        m.key = to_pb(c->home);
        m.home_is_final = c->home_is_final;
        m.user = to_pb(c->user);
        PB_ENCODE(&completed, &m);
        c->request.completed = &completed;
    }
    struct command asked = { .region_id = q->context->region_id,
                             .namespace_id = c->ns,
                             .key = c->home.len > 0
                                        ? c->home
                                        : node_routes_near_key(t->node->routes, c->ns) };
    t->refuse(t->kv, &c->request, err_to_wire(rc), why, txn_backoff_ms(rc), &hint, &asked, 1);
    buf_free(&completed);
    procedure_call_free(c);
}

void procedure_refuse_late(struct procedure_call *c)
{
    uint64_t now = env_now(c->owner->node->env);
    uint32_t left_ms = c->deadline > now ? (uint32_t)((c->deadline - now) / MS) : 0;
    if (c->abandoned != 0) {
        procedure_refuse(c, ERR_CANCELLED, "nothing was done", (struct region_hint){ 0 });
        return;
    }
    tally_add(c->owner->workers.tally, c->ns, TALLY_REFUSALS, 1);
    node_call_fail(
        &c->request, ERR_SERVER_IS_BUSY,
        "the namespace gets more calls than this node can run in time: nothing was done; "
        "send fewer, or spread their keys over more regions",
        left_ms + TXN_BACKOFF_MS);
    procedure_call_free(c);
}

void procedure_send_home(struct procedure_call *c)
{
    struct bytes home = buf_bytes(&c->last.home);
    assert(c->last.kind == PROCEDURE_WRONG_HOME);
    if (c->id[0] == 0 && c->message->key.len == 0) {
        uint8_t *at = must_have(arena_alloc(&c->arena, home.len));
        c->home = bytes_from(at, home.len);
        put_bytes(&at, home);
        c->home_is_final = true;
        procedure_enqueue(c);
        return;
    }
    struct bytes why = BYTES("the call belongs to another key: nothing was done; send it there");
    PbCallResponse *m =
        PB(CallResponse, .status = PB_STATUS(ERR_CALL_ELSEWHERE, why), .home = to_pb(home));
    node_answer(&c->request, ERR_CALL_ELSEWHERE, &m->base);
    procedure_call_free(c);
}

/* ---- Requests ---- */

static bool is_from_node(const struct node_call *call)
{
    const struct net_caller *caller = call->request->caller;
    return caller->store != 0 || (call->net == NULL && caller->peer->is_node);
}

static err_t check_request(const struct node_call *call, const PbCallRequest *q, struct err *e)
{
    size_t arguments_max = script_app_values_max(from_pb(q->procedure));
    const PbContext *context = q->context;
    if (q->base.n_unknown_fields > 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "the call has an unknown field: is the client newer than the node?");
    if (script_app_is_builtin(from_pb(q->procedure)) && !is_from_node(call))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "only nodes call \"%s\": send Redis commands with a client of Redis",
                       SCRIPT_APP_REDIS);
    if (q->result_max != 0 && !script_app_is_builtin(from_pb(q->procedure)))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "result_max is only for Redis commands: leave it out");
    if (q->arguments.len > arguments_max)
        return err_set(e, ERR_TOO_LARGE,
                       "the arguments have %zu bytes: at most %zu; put large data into keys first",
                       q->arguments.len, arguments_max);
    if (q->key.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_TOO_LARGE, "the call's home has %zu bytes: a key has at most %d",
                       q->key.len, COMMAND_KEY_MAX);
    if (q->procedure.len == 0 || q->procedure.len > SCRIPT_APP_NAME_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "the name of a procedure has 1 to %d bytes",
                       SCRIPT_APP_NAME_MAX);
    if ((context->client_id == 0) != (context->seq == 0) || context->answered > context->seq)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "an exactly-once write needs a client_id, and a seq that is not below answered");
    return ERR_OK;
}

/* Only nodes may name another user than the one who is connected. */
static struct bytes user_of(const struct node_call *call, const PbCallRequest *q)
{
    const struct net_caller *caller = call->request->caller;
    if (caller->store != 0 || (call->net == NULL && q->user.len > 0))
        return from_pb(q->user);
    return BYTES(caller->peer->has_certificate && !caller->peer->is_node ? caller->peer->name : "");
}

/* Returns an earlier deadline, after which there is still time for a response. */
static uint64_t shortly_before(uint64_t deadline, uint64_t now)
{
    uint64_t left_ns = deadline > now ? deadline - now : 0;
    return now + left_ns - (left_ns / 4 < SECOND ? left_ns / 4 : SECOND);
}

static void take_request(struct procedure_call *c, const PbCallRequest *q)
{
    uint64_t began = c->request.began, deadline = c->request.request->deadline;
    struct bytes user = user_of(&c->request, q);
    c->message = q;
    c->ns = q->namespace_id;
    c->home = from_pb(q->key);
    c->home_is_final = q->home_is_final;
    c->user = user;
    c->turn.due = q->place != 0 && q->place < c->turn.due ? q->place : c->turn.due;
    c->since = c->turn.due < c->since ? c->turn.due : c->since;
    c->report.procedure = from_pb(q->procedure);
    c->trace = q->trace || q->dry_run ? procedure_trace_new() : NULL;
    c->id[0] = q->dry_run ? 0 : q->context->client_id;
    c->id[1] = q->dry_run ? 0 : q->context->seq;
    if (c->id[0] != 0)
        c->owner->answered[c->id[0] % PROCEDURE_ANSWERED] =
            (struct procedure_answered){ c->id[0], q->context->answered };
    c->deadline = deadline < began + CALL_NS ? deadline : began + CALL_NS;
    if (c->trace != NULL)
        c->deadline = shortly_before(c->deadline, began);
    uint64_t wait_ns = q->wait_ms * MS < WAIT_NS ? q->wait_ms * MS : WAIT_NS;
    uint64_t left_ns = shortly_before(c->deadline, began) - began; /* its end must be recorded */
    c->wait.until = began + (wait_ns < left_ns ? wait_ns : left_ns);
}

void node_procedures_call(struct node_procedures *p, const struct node_call *call,
                          struct procedure_call **handle)
{
    struct procedure_call *c = *handle = procedure_call_new(p);
    struct err e;
    c->request = *call;
    PbCallRequest *q = PB_DECODE_REQUEST(CallRequest, call->request->body, &c->arena, &e);
    if (q != NULL && q->context == NULL)
        q->context = PB_NEW(&c->arena, Context);
    err_t rc = q != NULL ? check_request(call, q, &e) : e.code;
    if (rc == ERR_OK)
        rc = node_txn_check_namespace(p->txn, q->namespace_id, &c->retention_s, &e);
    if (rc != ERR_OK) {
        node_call_fail(call, rc, e.msg, txn_backoff_ms(rc));
        procedure_call_free(c);
        return;
    }
    take_request(c, q);
    c->request.is_audited = script_app_is_of_library(from_pb(q->procedure)) && !q->dry_run;
    if (call->net != NULL)
        net_call_on_cancel(call->net, procedure_abandon, c);
    if (q->is_repeat && procedure_offer_again(c))
        procedure_call_free(c);
    else
        procedure_begin_with_credit(c);
}

void procedure_handle_call(void *self, const struct node_call *call)
{
    node_procedures_call(self, call, &(struct procedure_call *){ NULL });
}
