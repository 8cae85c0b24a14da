#include "backup.h"

#include <assert.h>
#include <stdlib.h>

#include "backup_int.h"
#include "base/container.h"
#include "base/must.h"
#include "base/pb.h"
#include "changes.h"
#include "decode/message.h"
#include "kv/forward.h"
#include "proto/backuppb.h"

void backup_forward_read(const struct node_call *call, uint64_t store, uint32_t field,
                         size_t bytes_max)
{
    struct buf body = { 0 };
    struct node_call limited = *call;
    must_append(&body, call->request->body);
    pb_append_u64(&body, field, bytes_max); /* the last value of a field counts */
    limited.completed = &body;
    if (call->request->caller->store != 0 ||
        !node_forward(&limited, &(struct region_hint){ .leader_store = store },
                      /* client_follows */ false))
        node_call_fail(call, ERR_UNAVAILABLE, "this node cannot reach the store", 0);
    buf_free(&body);
}

/* A step of a backup that another node has requested. */
struct asked_step {
    struct backup_step step;
    struct node_call call;
};

/* Sends the answer to the node that has requested the step. */
static void step_done(struct backup_step *step, err_t rc, struct buf *answer)
{
    struct asked_step *s = container_of(step, struct asked_step, step);
    node_call_reply(&s->call, rc, answer);
    free(s);
}

/* Does a step for another node. */
static void handle_step(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    struct arena arena = { 0 };
    struct asked_step *s = must_calloc(1, sizeof *s);
    s->call = *call;
    const PbBackupStepRequest *q = PB_DECODE(BackupStepRequest, call->request->body, &arena, NULL);
    if (q != NULL && q->id != 0) {
        s->step =
            (struct backup_step){ q->id, q->step <= BACKUP_END ? q->step : 0, q->stamp, step_done };
        backup_step_run(b, &s->step);
    } else {
        node_call_fail(&s->call, ERR_INVALID_ARGUMENT, "the request is malformed", 0);
        free(s);
    }
    arena_free(&arena);
}

static const struct node_method methods[] = {
    NODE_METHOD(NET_BACKUP_BEGIN, "BackupBegin", backup_handle_begin, NEEDS_BACKUP, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_ALWAYS, .audit_name = "backup"),
    NODE_METHOD(NET_BACKUP_READ, "BackupRead", backup_handle_read, NEEDS_BACKUP, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "backup"),
    NODE_METHOD(NET_BACKUP_END, "BackupEnd", backup_handle_end, NEEDS_BACKUP, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "backup"),
    NODE_METHOD(NET_BACKUP_STEP, "BackupStep", handle_step, NEEDS_NODE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
    NODE_METHOD(NET_CHANGES_PLAN, "ChangesPlan", changes_handle_plan, NEEDS_BACKUP, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "backup"),
    NODE_METHOD(NET_CHANGES_READ, "ChangesRead", changes_handle_read, NEEDS_BACKUP, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_REFUSALS, .audit_name = "backup"),
    NODE_METHOD(NET_CHANGES_SURVEY, "ChangesSurvey", changes_handle_survey, NEEDS_NODE,
                GATEWAY_ALLOWED, REPEAT_SAFE, AUDIT_NEVER),
};

struct node_backups *node_backups_new(struct node *n, struct node_eventual *eventual,
                                      struct node_drops *drops, const struct node_txn *txn)
{
    struct node_backups *b = must_calloc(1, sizeof *b);
    b->node = n;
    b->eventual = eventual;
    b->drops = drops;
    b->txn = txn;
    node_restores_serve(b);
    list_init(&b->cuts);
    list_init(&b->begins);
    list_init(&b->reads);
    list_init(&b->plans);
    NODE_CALLS_ADD(&n->calls, methods, b);
    return b;
}

void node_backups_stop(struct node_backups *b)
{
    if (b == NULL)
        return;
    b->stopped = true;
    backup_begin_stop(b);
    changes_plan_stop(b);
    backup_read_continue(b);
    backup_cut_stop(b);
    env_lane_close(b->lane);
    env_lane_close(b->changes_lane);
    b->lane = b->changes_lane = NULL;
}

void node_backups_free(struct node_backups *b)
{
    if (b == NULL)
        return;
    assert(list_empty(&b->cuts) && list_empty(&b->begins));
    free(b);
}
