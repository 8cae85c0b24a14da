/* Answers the usual MGET without a call: all its keys are in one region, in memory, and plain strings or absent.
 *
 *   a plain read of the first key --the replica may serve it--> all heads, at once on the loop --> the reply
 *
 * Entries may be applied meanwhile. But if no head is locked, or has changed after the region's applied stamp, the
 * heads are those of that stamp. So the reply is atomic. In all other cases the command becomes a call. */
#include "redis_int.h"

#include "region/hold.h"
#include "txn/txn.h"

enum { KEYS_MAX = 256 }; /* more would hold up the loop */

struct mget {
    struct region_read read; /* of the first key */
    struct redis_conn *conn;
    struct buf rows;  /* of the heads, for txn_take_key() */
    struct buf value; /* of the last read */
    uint32_t count;
};

static void mget_free(struct mget *m)
{
    buf_free(&m->rows);
    buf_free(&m->value);
    free(m);
}

/* Finds the replica that has all keys. False: this store has none. */
static bool find_replica(const struct mget *m, struct region_info *ret)
{
    uint8_t key[REGION_KEY_MAX], *at = key;
    put_u32_be(&at, m->read.ns);
    put_bytes(&at, m->read.key);
    if (region_info_at(m->conn->owner->node->regions, bytes_from(key, (size_t)(at - key)), ret) !=
        ERR_OK)
        return false;
    for (struct bytes rest = buf_bytes(&m->rows), row; txn_take_key(&rest, &row);)
        if (storage_key_compare(m->read.ns, row, ret->start) < 0 ||
            (!ret->end_unbounded && storage_key_compare(m->read.ns, row, ret->end) >= 0))
            return false;
    return true;
}

/* Reads a head as it was at the stamp `applied`. False: that is not known, or it may have expired by `now`. */
static bool read_head(struct mget *m, struct bytes key, uint64_t applied, uint64_t now,
                      struct txn_row *ret)
{
    uint64_t version = 0;
    *ret = (struct txn_row){ 0 };
    buf_clear(&m->value);
    err_t rc = storage_read(m->conn->owner->node->store, /* cas */ true, m->read.ns, key,
                            /* cached_only */ true, &version, &m->value, NULL);
    return rc == ERR_NOT_FOUND ||
           (rc == ERR_OK && txn_row_decode(version, buf_bytes(&m->value), ret) &&
            ret->lock.attempt == 0 && ret->changed <= applied && !txn_row_is_overdue(ret, now));
}

/* False: a call must do it. */
static bool write_reply(struct mget *m, struct buf *out)
{
    struct redis_conn *c = m->conn;
    struct node *n = c->owner->node;
    struct region_info region;
    struct txn_row head;
    uint64_t now = region_hlc(n->regions);
    bool announces_misses = redis_announces_misses(c->owner);
    if (!find_replica(m, &region))
        return false;
    resp_put_number(out, '*', m->count);
    for (struct bytes rest = buf_bytes(&m->rows), row; txn_take_key(&rest, &row);) {
        if (!read_head(m, row, region.applied_hlc, now, &head) ||
            !script_app_head_is_plain(head.value) || out->len + head.value.len > REDIS_LARGE ||
            (!head.live && announces_misses))
            return false;
        head.live ? resp_put_bulk(out, head.value) : redis_put_null(c, out);
    }
    region_hold_count(n->regions, m->read.ns, m->read.key, m->read.context.zone, m->count - 1,
                      out->len, /* commands */ 0);
    return true;
}

static void first_was_read(struct region_read *q)
{
    struct mget *m = container_of(q, struct mget, read);
    struct redis_conn *c = m->conn;
    buf_clear(&c->progress.outcome);
    bool is_written = (q->rc == ERR_OK || redis_is_absent(q)) && c->state == REDIS_OPEN &&
                      write_reply(m, &c->progress.outcome);
    c->progress.get = is_written ? REDIS_GET_WRITTEN : REDIS_GET_UNUSUAL;
    if (!is_written)
        buf_free(&c->progress.outcome);
    mget_free(m);
    if (c->is_busy)
        redis_resume(c);
}

/* False: a key is too long, or the user may not read it. */
static bool list_rows(struct mget *m, struct resp_command args, const struct pd_user *user)
{
    bool may_read_all = pd_user_may_use_all(user, m->read.ns, /* write */ false);
    for (struct bytes rest = resp_arguments(args, 1); rest.len > 0; m->count++) {
        struct bytes key = resp_take_argument(&rest);
        script_app_head_row(&m->value, key);
        if (m->value.len == 0 ||
            !(may_read_all || pd_user_may_use_key(user, m->read.ns, key, /* write */ false)))
            return false;
        txn_put_key(&m->rows, buf_bytes(&m->value));
    }
    buf_clear(&m->value);
    return txn_take_key(&(struct bytes){ m->rows.data, m->rows.len }, &m->read.key);
}

void redis_read_heads(struct redis_conn *c, struct resp_command args, const struct redis_read *read)
{
    struct region_info region;
    if (args.count > 1 + KEYS_MAX || redis_has_rates(c->owner, read->ns))
        return;
    struct mget *m = must_malloc(sizeof *m);
    *m = (struct mget){ .read = { .context = read->context,
                                  .ns = read->ns,
                                  .value = &m->value,
                                  .deadline = read->deadline,
                                  .done = first_was_read },
                        .conn = c };
    if (!list_rows(m, args, read->user) || !find_replica(m, &region)) {
        mget_free(m);
        return;
    }
    c->progress.get = REDIS_GET_READING;
    node_txn_get(c->owner->txn, &m->read);
}
