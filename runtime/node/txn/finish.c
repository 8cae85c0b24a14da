#include "finish.h"

#include "base/container.h"
#include "base/must.h"
#include "queues.h"
#include "send.h"

struct finish {
    struct list link; /* in node_txn.resolving or node_txn.finishing */
    struct node_txn *txn;
    struct txn_turn *turn;
    struct txn_send send;
    struct buf primary, keys;
    struct txn_op primary_op;
    struct txn_op *ops; /* of `keys`; NULL until the outcome is known */
    bool is_resolved;
};

static void finish_free(struct txn_send *s, err_t rc)
{
    struct finish *f = container_of(s, struct finish, send);
    struct node_txn *t = f->txn;
    void (*finished)(struct node * n) = t->finished;
    t->stats.resolved += f->is_resolved && rc == ERR_OK;
    list_remove(&f->link);
    buf_free(&f->primary);
    buf_free(&f->keys);
    free(f->ops);
    txn_turn_free(f->turn);
    free(f);
    if (finished != NULL && !node_txn_is_finishing(t, finished))
        finished(t->node);
}

bool node_txn_is_finishing(struct node_txn *t, void (*finished)(struct node *n))
{
    t->finished = list_empty(&t->finishing) ? NULL : finished;
    return t->finished != NULL;
}

/* NULL: the namespace is not served. */
static struct finish *finish_new(struct node_txn *t, uint32_t ns, const struct txn_lock *lock)
{
    struct txn_step step = { .lock = *lock };
    if (node_txn_check_namespace(t, ns, &step.retention_s, NULL) != ERR_OK)
        return NULL;
    struct finish *f = must_malloc(sizeof *f);
    *f = (struct finish){ .txn = t, .send = { .ns = ns, .step = step } };
    list_init(&f->link);
    must_append(&f->primary, lock->primary);
    f->send.step.lock.primary = f->primary_op.key = buf_bytes(&f->primary);
    return f;
}

static void send_step(struct finish *f, enum txn_step_kind kind, const struct txn_op *ops,
                      uint32_t count, void (*done)(struct txn_send *s, err_t rc))
{
    f->send.step.kind = kind;
    f->send.ops = ops;
    f->send.count = count;
    f->send.done = done;
    txn_send(f->txn, &f->send);
}

/* A step that a region has applied without effect counts as refused. */
static bool note_unlocked(struct txn_send *s, const struct fan_out_part *part,
                          const struct txn_result *r)
{
    (void)s;
    fan_out_record(part, r->rc);
    return true;
}

static void finish_primary(struct txn_send *s, err_t rc)
{
    struct finish *f = container_of(s, struct finish, send);
    if (rc == ERR_OK)
        send_step(f, TXN_FINISH, &f->primary_op, 1, finish_free);
    else
        finish_free(s, rc);
}

static void unlock(struct finish *f)
{
    uint32_t count, others = 0;
    f->ops = txn_ops_of_keys(buf_bytes(&f->keys), &count);
    for (uint32_t i = 0; i < count && f->send.step.lock.commit != 0; i++)
        if (!bytes_equal(f->ops[i].key, f->primary_op.key))
            f->ops[others++] = f->ops[i];
    f->send.applied = note_unlocked;
    if (count == 0)
        finish_free(&f->send, ERR_CORRUPTION);
    else if (f->send.step.lock.commit != 0)
        send_step(f, TXN_FINISH, f->ops, others, finish_primary);
    else
        send_step(f, TXN_RELEASE, f->ops, count, finish_free);
}

void txn_finish(struct node_txn *t, uint32_t ns, const struct txn_lock *lock, struct bytes keys,
                uint64_t above, struct txn_turn *turn)
{
    struct finish *f = finish_new(t, ns, lock);
    if (f == NULL) {
        txn_turn_free(turn);
        return;
    }
    list_push_back(&t->finishing, &f->link);
    f->turn = turn;
    f->send.above = above;
    must_append(&f->keys, keys);
    unlock(f);
}

/* ---- Attempts whose deadline has passed --------------------------------------------------- */

static bool note_outcome(struct txn_send *s, const struct fan_out_part *part,
                         const struct txn_result *r)
{
    struct finish *f = container_of(s, struct finish, send);
    (void)part;
    f->is_resolved = r->rc == ERR_OK;
    s->above = r->hlc;
    if (f->is_resolved && r->committed) {
        s->step.lock.commit = r->number;
        buf_clear(&f->keys);
        must_append(&f->keys, r->value);
    }
    return true;
}

static void resolved(struct txn_send *s, err_t rc)
{
    struct finish *f = container_of(s, struct finish, send);
    if (f->is_resolved)
        unlock(f);
    else
        finish_free(s, rc);
}

/* Nobody knows the keys of an aborted attempt, so those that are reported during its RESOLVE are collected. The
 * sweeper reports a key again and again, until its lock is gone. */
static void add_key(struct finish *f, struct bytes key)
{
    if (!f->is_resolved && f->keys.len < TXN_KEY_BYTES_MAX)
        txn_put_key(&f->keys, key);
}

void node_txn_resolve(struct node_txn *t, uint32_t ns, struct bytes key,
                      const struct txn_lock *lock)
{
    unsigned count = 0;
    list_for_each(node, &t->resolving) {
        struct finish *f = container_of(node, struct finish, link);
        if (f->send.ns == ns && f->send.step.lock.attempt == lock->attempt) {
            add_key(f, key);
            return;
        }
        count++;
    }
    struct finish *f = count < t->limits->resolving ? finish_new(t, ns, lock) : NULL;
    if (f == NULL)
        return;
    list_push_back(&t->resolving, &f->link);
    add_key(f, key);
    f->send.step.lock.commit = 0;
    f->send.applied = note_outcome;
    send_step(f, TXN_RESOLVE, &f->primary_op, 1, resolved);
}
