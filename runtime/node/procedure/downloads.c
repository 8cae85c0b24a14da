/* The reply of a Redis command may be larger than a frame. Its caller then downloads the response in parts (send.c),
 * between which other responses pass.
 *
 *   a CallResponse --> kept here, under a random id --the last part is read, or none for reply.keep_s--> freed
 *
 * A download is only in memory. One that fails is a lost response: the caller repeats its call. If that comes
 * here, it is offered the same download. */
#include "call.h"

#include <assert.h>

#include "serving/answer.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/txnpb.h"

struct download {
    struct node_procedures *owner;
    struct list link;
    struct env_timer idle;
    uint64_t id;
    uint64_t call_id
        [2]; /* 0 unless the region has recorded the call, so that no repeat has another result */
    struct buf head, result; /* the response. A copy of the result would hold up the loop */
};

static void drop(struct env_timer *idle)
{
    struct download *d = container_of(idle, struct download, idle);
    account_add(&d->owner->large_results, -(int64_t)d->result.len);
    env_timer_stop(d->owner->node->env, idle);
    list_remove(&d->link);
    buf_free(&d->head);
    buf_free(&d->result);
    free(d);
}

static void keep(struct download *d)
{
    env_timer_start(d->owner->node->env, &d->idle, d->owner->txn->limits->reply.keep_s * SECOND);
}

static void offer(struct download *d, const struct procedure_call *c)
{
    keep(d);
    PbCallResponse *m = PB(CallResponse, .status = PB_STATUS(ERR_UNDETERMINED, BYTES("")),
                           .download = d->id, .download_bytes = d->head.len + d->result.len);
    node_answer(&c->request, ERR_OK, &m->base);
}

void procedure_offer_download(struct procedure_call *c, const PbCallResponse *m)
{
    struct node_procedures *p = c->owner;
    struct download *d = must_malloc(sizeof *d);
    *d = (struct download){ p, .idle.fire = drop, .id = env_random_u64(p->node->env) | 1 };
    assert(m->result.data == c->last.result.data);
    if (m->hlc != 0 && !c->last.is_read_only)
        memcpy(d->call_id, c->id, sizeof c->id);
    d->result = buf_take(&c->last.result);
    PB_ENCODE(&d->head, PB(CallResponse, .status = m->status, .hlc = m->hlc, .trace = m->trace));
    pb_append_head(&d->head, PB_CALL_RESPONSE_RESULT, d->result.len);
    account_add(&p->large_results, (int64_t)d->result.len);
    list_push_back(&p->downloads, &d->link);
    offer(d, c);
    if (p->stopped)
        drop(&d->idle);
}

bool procedure_offer_again(const struct procedure_call *c)
{
    if (c->id[0] == 0 || c->message->result_max == 0 || c->request.net == NULL)
        return false;
    list_for_each(node, &c->owner->downloads) {
        struct download *d = container_of(node, struct download, link);
        if (memcmp(d->call_id, c->id, sizeof c->id) == 0) {
            offer(d, c);
            return true;
        }
    }
    return false;
}

static struct download *find(struct node_procedures *p, uint64_t id)
{
    list_for_each(node, &p->downloads)
        if (container_of(node, struct download, link)->id == id)
            return container_of(node, struct download, link);
    return NULL;
}

void procedure_handle_download(void *self, const struct node_call *call)
{
    struct node_procedures *p = self;
    struct arena arena = { 0 };
    const PbDownloadRequest *q = PB_DECODE(DownloadRequest, call->request->body, &arena, NULL);
    struct download *d = q != NULL ? find(p, q->download) : NULL;
    if (d == NULL || q->offset >= d->head.len + d->result.len) {
        node_call_fail(call, ERR_NOT_FOUND, "the store no longer has the reply", 0);
    } else if (q->offset < d->head.len) {
        NODE_ANSWER(call, DownloadResponse,
                    .part = { d->head.len - q->offset, d->head.data + q->offset });
        keep(d);
    } else {
        size_t at = q->offset - d->head.len, left = d->result.len - at,
               max = p->txn->limits->reply.part_bytes;
        struct bytes part = bytes_from(d->result.data + at, left < max ? left : max);
        NODE_ANSWER(call, DownloadResponse, .part = to_pb(part));
        part.len < left ? keep(d) : drop(&d->idle);
    }
    arena_free(&arena);
}

void procedure_downloads_stop(struct node_procedures *p)
{
    list_for_each_safe(node, &p->downloads)
        drop(&container_of(node, struct download, link)->idle);
}
