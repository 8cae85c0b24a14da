/* Asks the region of a call's home for a recorded result, by a step that records nothing. */
#include "call.h"

#include "base/container.h"
#include "base/must.h"
#include "txn/send.h"

struct probe {
    struct procedure_call *call;
    procedure_probed_fn *done;
    struct txn_send send;
    struct txn_op home;
    struct txn_result result; /* its `value` is in the call's last result */
};

static bool note_probed(struct txn_send *send, const struct fan_out_part *part,
                        const struct txn_result *r)
{
    struct probe *probe = container_of(send, struct probe, send);
    struct buf *value = &probe->call->last.result;
    (void)part;
    probe->result = *r;
    buf_clear(value);
    must_append(value, r->value);
    return true;
}

static void probed(struct txn_send *send, err_t rc)
{
    struct probe *probe = container_of(send, struct probe, send);
    probe->call->wait.is_probed = true;
    probe->done(probe->call, rc, &probe->result);
    free(probe);
}

void procedure_probe(struct procedure_call *c, const struct net_request *origin,
                     procedure_probed_fn *done)
{
    struct probe *probe = must_malloc(sizeof *probe);
    *probe = (struct probe){
        c,
        done,
        { .ns = c->ns,
          .step = { .kind = TXN_CALL, .retention_s = c->retention_s, .outcome = ERR_ABORTED },
          .ops = &probe->home,
          .count = 1,
          .client_id = c->id[0],
          .seq = c->id[1],
          .answered = c->message->context->answered,
          .deadline = c->deadline,
          .origin = origin,
          .applied = note_probed,
          .done = probed },
        .home.key = c->home
    };
    txn_send(c->owner->txn, &probe->send);
}
