/* Finds out whether a transaction that a full disk has refused shrinks the data. Only then are its old values read.
 *
 *   growth = all that it puts --> less one old value after the other --> 0 or less: the next try is accepted
 *                                                                    '-> no key or time is left: ERR_DISK_FULL */
#include "commit.h"

#include "base/container.h"
#include "base/must.h"
#include "fetch.h"

struct measure {
    struct txn_commit *commit;
    int64_t growth;
    uint32_t next;  /* op */
    uint64_t until; /* env_now() from which it reads no further key */
    bool is_fetching, is_looping;
    struct txn_fetch fetch;
};

static void fetched(struct txn_fetch *f, err_t rc);

static void go_on(struct measure *m)
{
    struct txn_commit *c = m->commit;
    while (m->growth > 0 && m->next < c->request.count && env_now(c->txn->node->env) < m->until) {
        const struct txn_op *op = &c->request.ops[m->next++];
        bool replaces = op->write != 0 && op->write < TXN_WRITE_TOUCH;
        if (!replaces || (c->procedure != NULL && txn_draft_has(c->procedure->draft, op->key)))
            continue;
        m->fetch = (struct txn_fetch){ .ns = c->request.message->namespace_id,
                                       .span = { op->key, .is_key = true },
                                       .origin = c->call.request,
                                       .done = fetched };
        m->is_fetching = m->is_looping = true;
        txn_fetch(c->txn, &m->fetch);
        m->is_looping = false;
        if (m->is_fetching)
            return;
    }
    c->space = m->growth > 0 ? TXN_GROWS : TXN_SHRINKS;
    free(m);
    if (c->space == TXN_SHRINKS)
        txn_commit_retry(c);
    else
        txn_commit_fail(c, ERR_DISK_FULL, TXN_DISK_IS_FULL);
}

static void fetched(struct txn_fetch *f, err_t rc)
{
    struct measure *m = container_of(f, struct measure, fetch);
    m->growth -= rc == ERR_OK ? f->space : 0;
    m->is_fetching = false;
    if (!m->is_looping)
        go_on(m);
}

void txn_retry_if_it_shrinks(struct txn_commit *c)
{
    struct measure *m = must_malloc(sizeof *m);
    *m = (struct measure){ c, .until =
                                  env_now(c->txn->node->env) / 2 + c->call.request->deadline / 2 };
    bool keeps_history = node_txn_history_s(c->txn, c->request.message->namespace_id) != 0;
    if (c->procedure != NULL && c->procedure->draft != NULL)
        m->growth = txn_draft_growth(c->procedure->draft);
    for (uint32_t i = 0; c->procedure == NULL && i < c->request.count; i++) {
        const struct txn_op *op = &c->request.ops[i];
        size_t len = op->write == TXN_WRITE_ADD ? TXN_SUM_ROOM : op->value.len;
        if (txn_ops_need_space(op, 1))
            m->growth +=
                txn_space_of(op->key, len + op->lease.key.len) + txn_put_cost(len, keeps_history);
    }
    go_on(m);
}
