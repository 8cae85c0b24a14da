/* Answers the usual GET by a plain read: no worker thread, no Lua, and no place in a batch behind the region's writes.
 *
 * The usual GET is that of an absent key or of a short string, which is its own head (lua/redis/heads.lua), on the
 * key's leader, or after READONLY on any replica. In all other cases, and after any error, the command becomes a call
 * like the others. */
#include "redis_int.h"

#include "txn/txn.h"

#define READ_NS (1 * SECOND)

struct get {
    struct region_read read;
    struct redis_conn *conn;
    struct buf row, value;
};

static void was_read(struct region_read *q)
{
    struct get *g = container_of(q, struct get, read);
    struct redis_conn *c = g->conn;
    struct buf *value = q->value;
    bool is_absent = q->rc == ERR_NOT_FOUND && q->error.msg[0] == '\0'; /* else the namespace is */
    bool is_plain = q->rc == ERR_OK && value->len <= REDIS_LARGE &&
                    (value->len == 0 || value->data[0] != REDIS_HEAD_MARK);
    c->progress.get = is_absent ? REDIS_GET_ABSENT : is_plain ? REDIS_GET_FOUND : REDIS_GET_UNUSUAL;
    if (is_absent && c->state == REDIS_OPEN && strchr(redis_event_classes(c->owner), 'm') != NULL)
        c->progress.get = REDIS_GET_UNUSUAL; /* a call announces the miss */
    buf_free(&c->progress.outcome);
    if (is_plain)
        c->progress.outcome = buf_take(value);
    buf_free(value);
    buf_free(&g->row);
    free(g);
    if (c->is_busy)
        redis_resume(c);
}

static void read_head(struct redis_conn *c, struct bytes key)
{
    struct node *n = c->owner->node;
    const struct pd_user *user = redis_user(c);
    uint32_t ns;
    struct err e;
    c->progress.get = REDIS_GET_UNUSUAL;
    if (config_is_gateway(&n->config) || 2 * key.len + 2 > COMMAND_KEY_MAX || user == NULL ||
        redis_find_database(c->owner, c->session.database, &ns, &e) != ERR_OK ||
        !pd_user_may_use_key(user, ns, key, /* write */ false))
        return;
    struct get *g = must_malloc(sizeof *g);
    *g = (struct get){ .read = { .context = redis_staleness(c),
                                 .ns = ns,
                                 .value = &g->value,
                                 .deadline = env_now(n->env) + READ_NS,
                                 .done = was_read },
                       .conn = c };
    redis_set_home(&g->row, key);
    g->read.context.zone = net_zone_name(&n->zone);
    g->read.context.is_charged = true;
    g->read.key = buf_bytes(&g->row);
    c->progress.get = REDIS_GET_READING;
    node_txn_get(c->owner->txn, &g->read);
    c->is_busy = c->reads_slowly = c->progress.get == REDIS_GET_READING;
}

bool redis_get(struct redis_conn *c, struct resp_command args, bool is_last)
{
    /* A pipeline would wait for each key in turn, and a call only once for all. */
    if (c->progress.get == REDIS_GET_UNTRIED && (is_last || !c->reads_slowly))
        read_head(c, resp_argument(args, 1));
    else if (c->progress.get == REDIS_GET_UNTRIED)
        c->reads_slowly = false;
    if (c->progress.get == REDIS_GET_FOUND)
        resp_put_bulk(redis_reply(c), buf_bytes(&c->progress.outcome));
    else if (c->progress.get == REDIS_GET_ABSENT)
        redis_put_null(c, redis_reply(c));
    return c->progress.get > REDIS_GET_UNUSUAL;
}
