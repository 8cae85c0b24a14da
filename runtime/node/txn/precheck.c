#include "precheck.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/keys.h"

/* Returns the region of this store that serves the key; 0: none. */
static uint64_t region_of(const struct txn_precheck *c, struct bytes key)
{
    uint8_t room[REGION_KEY_MAX];
    struct region_info region;
    struct bytes encoded = keys_encode(c->command->namespace_id, key, room);
    err_t rc = region_info_at(c->txn->node->regions, encoded, &region);
    return rc == ERR_OK && !region.fenced ? region.id : 0;
}

/* True if apply would pass the op, and change nothing. */
static bool passes(const struct txn_precheck *c, const struct txn_op *op, struct buf *stored)
{
    const struct node *n = c->txn->node;
    struct txn_row row = { 0 };
    struct err e;
    uint64_t version;
    buf_clear(stored);
    err_t rc = storage_read(n->store, /* cas */ true, c->command->namespace_id, op->key,
                            /* cached_only */ true, &version, stored, &e);
    if (rc == ERR_OK ? !txn_row_decode(version, buf_bytes(stored), &row) : rc != ERR_NOT_FOUND)
        return false;
    uint64_t floor = row.changed != 0 ? 0 : txn_floor(region_hlc(n->regions), c->step.retention_s);
    return op->write == 0 && row.lock.attempt == 0 && !txn_row_is_overdue(&row, c->step.version) &&
           txn_check_holds(op, &row, floor);
}

/* This runs on the loop, so it reads no more bytes than a part has. */
static void read_rows(struct region_barrier *b)
{
    struct txn_precheck *c = container_of(b, struct txn_precheck, barrier);
    const struct command *command = c->command;
    struct buf stored = { 0 };
    struct txn_op op;
    struct err e;
    uint32_t retention_s;
    bool has_passed =
        b->rc == ERR_OK && region_of(c, command->key) == b->region_id &&
        region_of(c, command->last_key) == b->region_id &&
        node_txn_check_namespace(c->txn, command->namespace_id, &retention_s, &e) == ERR_OK;
    for (size_t bytes = 0; has_passed && txn_take_op(&c->step.ops, &op); bytes += stored.len)
        has_passed = bytes <= c->txn->limits->part.bytes && passes(c, &op, &stored);
    buf_free(&stored);
    c->hlc = region_hlc_certain(c->txn->node->regions);
    c->done(c, has_passed);
}

void txn_precheck(struct node_txn *t, struct txn_precheck *c)
{
    c->txn = t;
    bool is_valid = txn_step_decode(c->command->value, &c->step);
    assert(is_valid && c->step.kind == TXN_COMMIT && c->step.version != 0);
    c->barrier = (struct region_barrier){ .region_id = region_of(c, c->command->key),
                                          .deadline = c->deadline,
                                          .done = read_rows,
                                          .ns = c->command->namespace_id };
    region_barrier(t->node->regions, &c->barrier);
}
