#include "reply.h"

#include <assert.h>

#include "base/container.h"
#include "base/must.h"
#include "storage/log.h"

struct parts {
    struct node_txn *txn;
    struct txn_send send, *decide;
    struct bytes reply;
    bool has_result; /* `decide` has got that of a part */
};

struct txn_keep txn_reply_keep(const struct node_txn *t)
{
    return (struct txn_keep){ t->limits->reply.keep_s, t->limits->reply.room_kib, 0 };
}

size_t txn_reply_step_max(const struct node_txn *t, struct txn_keep keep)
{
    size_t max = keep.seconds != 0 ? t->limits->reply.part_bytes : TXN_RESULT_MAX;
    size_t quarter_entry = storage_entry_max(t->node->store) / 4;
    return quarter_entry < max ? quarter_entry : max;
}

static bool note_part(struct txn_send *s, const struct fan_out_part *part,
                      const struct txn_result *r)
{
    struct parts *p = container_of(s, struct parts, send);
    p->has_result = r->rc != ERR_OK || r->is_repeat;
    if (p->has_result)
        p->decide->applied(p->decide, part, r);
    return true;
}

/* A part has no effect without its DECIDE. So one whose response is lost leaves no doubt. */
static void send_next(struct txn_send *s, err_t rc)
{
    struct parts *p = container_of(s, struct parts, send);
    struct txn_send *decide = p->decide;
    struct txn_step *step = &s->step;
    step->number += step->result.len;
    size_t left = p->reply.len - step->number, max = txn_reply_step_max(p->txn, step->keep);
    if (rc != ERR_OK || p->has_result) {
        decide->unnoticed = NET_EFFECT_NONE;
        decide->failed_region = s->failed_region;
        memcpy(decide->fan.why, s->fan.why, sizeof s->fan.why);
        free(p);
        decide->done(decide, rc);
    } else if (left == 0) {
        txn_send(p->txn, decide);
        free(p);
    } else {
        step->result = bytes_from(p->reply.data + step->number, left < max ? left : max);
        txn_send(p->txn, s);
    }
}

void txn_reply_send(struct node_txn *t, struct txn_send *s)
{
    struct bytes reply = s->step.result;
    if (reply.len > 0)
        s->step.keep = txn_reply_keep(t);
    if (s->step.kind != TXN_DECIDE || s->step.keep.seconds == 0 ||
        reply.len <= txn_reply_step_max(t, s->step.keep)) {
        txn_send(t, s);
        return;
    }
    assert(reply.len <= TXN_REPLY_MAX);
    s->step.result = BYTES("");
    /* The time of the first part must not end before the last one is stored: a second more for each MiB. */
    if (reply.len > TXN_WHOLE_REPLY_MAX)
        s->step.keep.seconds += (uint32_t)(reply.len >> 20);
    s->step.keep.reply_bytes = (uint32_t)reply.len;
    struct parts *p = must_malloc(sizeof *p);
    *p = (struct parts){ .txn = t, .send = *s, .decide = s, .reply = reply };
    p->send.count = 1;
    p->send.step.kind = TXN_REPLY;
    p->send.step.number = 0;
    p->send.applied = note_part;
    p->send.done = send_next;
    send_next(&p->send, ERR_OK);
}
