#include "calls.h"

#include <assert.h>
#include <stdio.h>

#include "answer.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "net/method.h"

/* Responses up to this size are copied. So the caller can use its buffer again, instead of allocating another one. */
enum { SMALL_REPLY = 4096 };

/* Numbers of the fields that are encoded here (proto/kvrpc.proto). Status: code 1, message 2, oneof
 * { conflict 3, backoff_ms 4, limit 5, not_leader 6, epoch_not_match 7 }; Limit: name 1, max 2,
 * have 3; NotLeader: region_id 1, leader_store 2, leader_address 3 */

struct node_method *node_calls_add(struct node_calls *calls, const char *name)
{
    assert(calls->count < NODE_METHODS_MAX);
    struct node_method *m = &calls->methods[calls->count++];
    m->name = name;
    return m;
}

void node_call_begin(struct node_call *c, struct node_calls *calls, struct node_method *method,
                     struct net_call *net)
{
    *c = (struct node_call){ calls, method, net, env_now(calls->env) };
}

/* Returns false for results that are normal in a healthy cluster. */
static bool is_failure(err_t rc)
{
    switch (rc) {
    case ERR_OK:
    case ERR_NOT_FOUND:
    case ERR_ALREADY_EXISTS:
    case ERR_CONFLICT:
    case ERR_NOT_LEADER:
    case ERR_EPOCH_NOT_MATCH:
    case ERR_REGION_NOT_FOUND:
        return false;
    default:
        return true;
    }
}

void node_calls_list_or_log(struct node_calls *calls, const struct slow_request *r,
                            struct bytes body, bool is_listed)
{
    if (is_listed && r->ms > SLOW_MS)
        slow_add(&calls->slow, r, body);
    if (r->trace[0] != '\0' && calls->log != NULL)
        logger_info(calls->log, "a traced request was slow, or has failed",
                    logger_text("trace", r->trace), logger_text("method", r->method),
                    logger_text("result", r->result), logger_double("ms", r->ms),
                    logger_text("client", r->client));
}

/* Called for a request that was slow or has failed. Logs it if it has a trace id, and adds it to the list of slow
 * requests if it was slow. That list leaves out:
 * - requests of other stores without a trace id, because the store that has forwarded them lists them,
 * - admin requests, which may wait on purpose,
 * - logins, which have a password and are always slow. */
static void report_slow_or_failed(struct node_call *c, err_t rc, uint64_t us)
{
    struct slow_request r = { .at_ms = env_wall(c->calls->env) / 1000000,
                              .method = c->method->name,
                              .result = err_name(rc),
                              .ms = (double)us / 1000 };
    uint16_t method = net_call_method(c->net);
    net_trace_print(net_call_trace(c->net), r.trace);
    /* without a trace id, only slow requests of clients are reported */
    if (r.trace[0] == '\0' && (us <= SLOW_MS * 1000 || net_call_store(c->net) != 0))
        return;
    snprintf(r.client, sizeof r.client, "%s", net_call_peer(c->net)->address);
    node_calls_list_or_log(c->calls, &r, net_call_body(c->net),
                           /* is_listed */ method != NET_ADMIN && method != NET_LOGIN);
}

/* Counts a response in the metrics. If the request was slow or has failed, reports it. If its method has `is_recorded`,
 * adds the request to the audit log. */
static void count_response(struct node_call *c, err_t rc)
{
    unsigned code = (unsigned)err_to_wire(rc);
    uint64_t us = (env_now(c->calls->env) - c->began) / 1000;
    c->method->outcomes[code < NODE_CODES ? code : ERR_INTERNAL]++;
    histogram_add(&c->method->latency_us, us);
    if (us > SLOW_MS * 1000 || is_failure(rc))
        report_slow_or_failed(c, rc, us);
    if (c->method->is_recorded && c->calls->record != NULL)
        c->calls->record(c->calls->self, c, rc);
}

void node_call_reply(struct node_call *c, err_t rc, struct buf *body)
{
    count_response(c, rc);
    if (body->len <= SMALL_REPLY) {
        net_call_reply_bytes(c->net, buf_bytes(body));
        buf_clear(body);
    } else {
        net_call_reply(c->net, body);
    }
}

void node_put_status(struct buf *b, uint32_t number, err_t rc, struct bytes message,
                     uint32_t backoff_ms)
{
    if (rc == ERR_OK && message.len == 0 && backoff_ms == 0) {
        pb_append_head(b, number, 0);
        return;
    }
    unsigned code = (unsigned)err_to_wire(rc);
    pb_append_head(b, number,
                   pb_u64_size(PB_STATUS_CODE, code) +
                       pb_bytes_size(PB_STATUS_MESSAGE, message.len) +
                       pb_u64_size(PB_STATUS_BACKOFF_MS, backoff_ms));
    pb_append_u64(b, PB_STATUS_CODE, code);
    pb_append_bytes(b, PB_STATUS_MESSAGE, message);
    pb_append_u64(b, PB_STATUS_BACKOFF_MS, backoff_ms);
}

void node_call_fail(struct node_call *c, err_t rc, const char *message, uint32_t backoff_ms)
{
    struct buf body = { 0 };
    node_put_status(&body, PB_RESPONSE_STATUS, rc, BYTES(message), backoff_ms);
    node_call_reply(c, rc, &body);
    buf_free(&body);
}

void node_call_not_leader(struct node_call *c, uint64_t region_id, uint64_t store,
                          struct bytes address)
{
    PbStatus *status =
        PB(Status, .code = ERR_NOT_LEADER, .detail_case = FLOTILLA__KV__STATUS__DETAIL_NOT_LEADER);
    status->not_leader = PB(NotLeader, .region_id = region_id, .leader_store = store,
                            .leader_address = to_pb(address));
    node_answer(c, ERR_NOT_LEADER, &PB(Response, .status = status)->base);
}

void node_call_epoch_not_match(struct node_call *c, const char *message, struct bytes current)
{
    struct buf body = { 0 };
    struct bytes text = BYTES(message);
    pb_append_head(&body, PB_RESPONSE_STATUS,
                   pb_u64_size(PB_STATUS_CODE, ERR_EPOCH_NOT_MATCH) +
                       pb_bytes_size(PB_STATUS_MESSAGE, text.len) +
                       pb_item_size(PB_STATUS_EPOCH_NOT_MATCH, current.len));
    pb_append_u64(&body, PB_STATUS_CODE, ERR_EPOCH_NOT_MATCH);
    pb_append_bytes(&body, PB_STATUS_MESSAGE, text);
    pb_append_item(&body, PB_STATUS_EPOCH_NOT_MATCH, current);
    node_call_reply(c, ERR_EPOCH_NOT_MATCH, &body);
    buf_free(&body);
}

void node_call_refuse(struct node_call *c, err_t rc, const char *message, uint32_t backoff_ms,
                      const struct region_hint *hint)
{
    const char *address = NULL, *why_cut_off = rc == ERR_NOT_LEADER && c->calls->cut_off != NULL
                                                   ? c->calls->cut_off(c->calls->self)
                                                   : NULL;
    if (why_cut_off != NULL)
        message = why_cut_off;
    /* no leader to name: another error, or the leader is not known, or this gateway reaches no store */
    if (rc != ERR_NOT_LEADER || hint->leader_store == 0 || why_cut_off != NULL) {
        node_call_fail(c, rc, message,
                       rc == ERR_NOT_LEADER ? NODE_NO_LEADER_BACKOFF_MS : backoff_ms);
        return;
    }
    if (c->calls->address_of != NULL)
        address = c->calls->address_of(c->calls->self, hint->leader_store);
    node_call_not_leader(c, hint->region_id, hint->leader_store,
                         BYTES(address != NULL ? address : ""));
}

void node_call_refuse_system(struct node_call *c, err_t rc, const char *message,
                             uint32_t backoff_ms, const struct region_hint *hint)
{
    struct region_hint pd_leader = *hint;
    /* This node has no replica of region 1, so the response names the PD leader. */
    if (rc == ERR_REGION_NOT_FOUND && c->calls->pd_leader != NULL) {
        rc = ERR_NOT_LEADER;
        message =
            "only the store that leads region 1 can answer this, and this node does not reach it: are most "
            "stores of the cluster running?";
        pd_leader = (struct region_hint){ REGION_SYSTEM, c->calls->pd_leader(c->calls->self) };
    }
    if (rc == ERR_NOT_LEADER && c->calls->forward != NULL &&
        c->calls->forward(c, &pd_leader, net_call_follows_redirects(c->net)))
        return;
    node_call_refuse(c, rc, message, backoff_ms, &pd_leader);
}

void node_call_too_large(struct node_call *c, const char *message, const char *limit, uint64_t max,
                         uint64_t have)
{
    PbStatus *status = PB_STATUS(ERR_TOO_LARGE, BYTES(message));
    status->detail_case = FLOTILLA__KV__STATUS__DETAIL_LIMIT;
    status->limit = PB(Limit, .name = PB_TEXT(limit), .max = max, .have = have);
    node_answer(c, ERR_TOO_LARGE, &PB(Response, .status = status)->base);
}
