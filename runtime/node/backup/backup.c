#include "backup.h"

#include <assert.h>
#include <stdlib.h>

#include "backup_int.h"
#include "base/container.h"
#include "decode/message.h"
#include "proto/backuppb.h"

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
static void handle_step(void *user, struct net_call *net)
{
    struct node_backups *b = user;
    struct arena arena = { 0 };
    struct asked_step *s = calloc(1, sizeof *s);
    if (s == NULL)
        abort(); /* no memory for a small struct */
    node_call_begin(&s->call, &b->node->calls, b->metrics[BACKUP_METHOD_STEP], net);
    const PbBackupStepRequest *q = PB_DECODE(BackupStepRequest, net_call_body(net), &arena, NULL);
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

struct node_backups *node_backups_new(struct node *n)
{
    static const struct {
        uint16_t number;
        const char *name;
        void (*handle)(void *user, struct net_call *net);
        bool internal;
    } methods[BACKUP_HANDLERS] = {
        [BACKUP_METHOD_BEGIN] = { NET_BACKUP_BEGIN, "BackupBegin", backup_handle_begin,
                                  .internal = false },
        [BACKUP_METHOD_READ] = { NET_BACKUP_READ, "BackupRead", backup_handle_read,
                                 .internal = false },
        [BACKUP_METHOD_END] = { NET_BACKUP_END, "BackupEnd", backup_handle_end, .internal = false },
        [BACKUP_METHOD_STEP] = { NET_BACKUP_STEP, "BackupStep", handle_step, .internal = true },
    };
    struct node_backups *b = calloc(1, sizeof *b);
    if (b == NULL)
        abort(); /* not even memory for a small struct */
    b->node = n;
    b->restores = node_restores_new(n);
    n->backend.write_restored = node_restore_write;
    n->backend.check_restored_row = node_check_restored_row;
    list_init(&b->cuts);
    list_init(&b->begins);
    for (unsigned i = 0; i < BACKUP_HANDLERS; i++) {
        b->metrics[i] = node_calls_add(&n->calls, methods[i].name);
        b->metrics[i]->is_recorded = methods[i].number == NET_BACKUP_BEGIN;
        b->handlers[i] =
            (struct net_handler){ methods[i].number, methods[i].name, methods[i].handle, b,
                                  .internal = methods[i].internal };
    }
    return b;
}

void node_backups_stop(struct node_backups *b)
{
    if (b == NULL)
        return;
    b->stopped = true;
    backup_begin_stop(b);
    backup_cut_stop(b);
    env_lane_close(b->lane);
    b->lane = NULL;
}

void node_backups_free(struct node_backups *b)
{
    if (b == NULL)
        return;
    assert(list_empty(&b->cuts) && list_empty(&b->begins));
    node_restores_free(b->restores);
    free(b);
}

struct net_handler *node_backups_handlers(const struct node_backups *b, struct net_handler *to)
{
    memcpy(to, b->handlers, sizeof b->handlers);
    memcpy(to + BACKUP_HANDLERS, node_restores_handlers(b->restores),
           NODE_RESTORE_HANDLERS * sizeof *to);
    return to + NODE_BACKUP_HANDLERS;
}
