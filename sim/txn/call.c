#include "sim_txn/call.h"

#include "load_int.h"

enum { BACKOFF_MS = 20 }; /* if the node names none */

void sim_call_free(struct sim_call *call)
{
    buf_free(&call->home);
    buf_free(&call->result);
}

void sim_call_encode(struct sim_call *call, struct buf *body)
{
    struct sim_session *s = call->session;
    if (s != NULL && call->seq == 0)
        call->seq = s->seq = (s->seq > s->stamp ? s->seq : s->stamp) + 1;
    PbContext *context =
        PB(Context, .client_id = s != NULL ? s->id : 0, .seq = call->seq, .answered = call->seq);
    PB_ENCODE(body,
              PB(CallRequest, .context = context, .namespace_id = call->ns,
                 .key = to_pb(buf_bytes(&call->home)), .procedure = to_pb(call->procedure),
                 .arguments = to_pb(call->arguments), .home_is_final = call->home_is_final,
                 .wait_ms = call->wait_ms, .place = call->place, .is_repeat = call->is_doubtful));
}

static bool is_passing(err_t rc)
{
    return rc == ERR_UNAVAILABLE || rc == ERR_SERVER_IS_BUSY || rc == ERR_NOT_LEADER ||
           rc == ERR_EPOCH_NOT_MATCH || rc == ERR_REGION_NOT_FOUND || rc == ERR_WRITE_FENCED ||
           rc == ERR_DEADLINE_EXCEEDED || rc == ERR_HLC_REFUSED || rc == ERR_CANCELLED;
}

static enum sim_call_next choose_next(struct sim_call *call, struct bytes home)
{
    err_t rc = call->rc;
    if (rc == ERR_CALL_ELSEWHERE && !call->home_is_final) {
        buf_clear(&call->home);
        must_append(&call->home, home);
        call->home_is_final = true;
        call->backoff_ms = 0;
    } else if (rc == ERR_UNDETERMINED && call->session != NULL) {
        call->is_doubtful = call->home_is_final = call->home.len > 0;
    } else if (rc == ERR_CALL_WAITS || (rc == ERR_SESSION_EXPIRED && !call->is_doubtful)) {
        call->seq = 0;
        call->is_doubtful = false;
    } else if (!is_passing(rc)) {
        call->rc = rc == ERR_SESSION_EXPIRED ? ERR_UNDETERMINED : rc;
        return SIM_CALL_ENDS;
    }
    return rc == ERR_CALL_WAITS ? SIM_CALL_WAITS : SIM_CALL_REPEATS;
}

enum sim_call_next sim_call_take(struct sim_call *call, err_t rc, struct bytes response)
{
    struct arena arena = { 0 };
    const PbCallResponse *r = must_have(PB_DECODE(CallResponse, response, &arena, NULL));
    const PbStatus *status = r->status != NULL ? r->status : PB_NEW(&arena, Status);
    call->rc = rc;
    call->hlc = r->hlc;
    call->place = r->place != 0 ? r->place : call->place;
    call->backoff_ms = rc == ERR_CALL_WAITS || rc == ERR_SESSION_EXPIRED ? 0 : BACKOFF_MS;
    if (status->detail_case == FLOTILLA__KV__STATUS__DETAIL_BACKOFF_MS)
        call->backoff_ms = status->backoff_ms;
    buf_clear(&call->result);
    must_append(&call->result,
                from_pb(rc == ERR_OK || rc == ERR_CALL_REFUSED ? r->result : status->message));
    if (call->session != NULL && r->hlc > call->session->stamp)
        call->session->stamp = r->hlc;
    enum sim_call_next next = choose_next(call, from_pb(r->home));
    arena_free(&arena);
    return next;
}
