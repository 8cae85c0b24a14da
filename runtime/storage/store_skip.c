/* A scan that leaves out the deleted keys of a txn namespace. It jumps over the known stretches of them (stretches.h),
 * walks between these, and notes new ones. A *position* divides the keys like a bound of a range. */
#include "base/must.h"
#include "store_int.h"
#include "txn/row.h"

/* If the first step of a walk takes so long, the engine has probably passed many markers of removed rows. */
#define SLOW_STEP_NS 100000

struct skipping {
    struct storage *store;
    struct storage_deleted *deleted;
    struct stretches_scan scan;
    struct engine_iter *iter;
    store_take_fn *take;
    void *user;
    bool has_ended;
    uint32_t passed;         /* deleted keys, one by one */
    struct {                 /* the deleted keys since the last row that was taken */
        struct buf from, to; /* positions */
        uint64_t newest;
        uint32_t rows, stretches;
    } run;
};

static void set_position(struct buf *position, struct bytes key, bool is_after)
{
    buf_clear(position);
    must_append(position, key);
    must_append(position, bytes_from("", is_after));
}

static void extend_run(struct skipping *k, struct bytes key, bool is_after, uint64_t changed)
{
    set_position(&k->run.to, key, is_after);
    k->run.newest = changed > k->run.newest ? changed : k->run.newest;
}

static void end_run(struct skipping *k)
{
    struct bytes from = buf_bytes(&k->run.from), to = buf_bytes(&k->run.to);
    if (k->run.rows >= k->store->config.limits.stretch_rows || k->run.stretches > 1)
        stretches_append(&k->scan.found, &(struct stretch){ .start = k->scan.down ? to : from,
                                                            .end = k->scan.down ? from : to,
                                                            .newest = k->run.newest });
    k->run.newest = k->run.rows = k->run.stretches = 0;
}

static void see_change(struct skipping *k, uint64_t changed)
{
    k->deleted->newest = changed > k->deleted->newest ? changed : k->deleted->newest;
    k->has_ended = changed > k->deleted->ends_above;
}

static bool decode(struct bytes record, struct txn_row *ret)
{
    uint64_t version;
    struct bytes stored;
    return layout_take_cas_value(record, &version, &stored) == ERR_OK &&
           txn_row_decode(version, stored, ret);
}

static err_t see_row(struct skipping *k, struct bytes key, struct bytes record, struct err *e)
{
    struct txn_row row;
    bool is_deleted = decode(record, &row) && !row.live && row.lock.attempt == 0 &&
                      !(k->deleted->shows_newer && row.changed > k->deleted->ends_above);
    bool is_left_out = is_deleted && k->passed < k->deleted->rows_max;
    if (is_left_out) {
        k->passed++;
        see_change(k, row.changed);
    }
    if (is_left_out && row.changed <= *k->deleted->applied) {
        k->run.rows++;
        extend_run(k, key, !k->scan.down, row.changed);
        return ERR_OK;
    }
    end_run(k);
    set_position(&k->run.from, key, !k->scan.down);
    k->has_ended = k->has_ended || (is_deleted && !is_left_out);
    return is_left_out ? ERR_OK : k->take(k->user, key, record, &k->has_ended, e);
}

static err_t walk(struct skipping *k, struct bytes from, struct bytes to, struct err *e)
{
    const struct engine_ops *ops = k->store->ops;
    struct bytes key, record;
    bool down = k->scan.down;
    err_t rc = ERR_OK;
    if (bytes_equal(from, to))
        return ERR_OK;
    if (k->scan.known.count > 0)
        ops->iter_move(k->iter, down ? to : from, down ? from : to);
    uint64_t began = env_now(k->store->env);
    bool has_row = ops->iter_next(k->iter, &key, &record);
    if (env_now(k->store->env) - began > SLOW_STEP_NS &&
        (has_row || ops->iter_error(k->iter, NULL) == ERR_OK)) {
        k->run.rows += k->store->config.limits.stretch_rows;
        extend_run(k, has_row ? key : to, has_row && down, 0);
    }
    while (has_row && (rc = see_row(k, key, record, e)) == ERR_OK && !k->has_ended)
        has_row = ops->iter_next(k->iter, &key, &record);
    return has_row ? rc : ops->iter_error(k->iter, e);
}

/* The change that has made a stretch too new may be outside of the scan's range. In a queue it is at the top. */
static void look_at_top(struct skipping *k, const struct stretch *x)
{
    const struct engine_ops *ops = k->store->ops;
    struct engine_iter *iter;
    struct bytes key, record;
    struct txn_row row;
    if (ops->scan_down(k->store->engine, ENGINE_CAS, x->start, x->end, &iter, NULL) != ERR_OK)
        return;
    if (ops->iter_next(iter, &key, &record) && decode(record, &row) &&
        row.changed > k->deleted->ends_above)
        see_change(k, row.changed);
    (void)ops->iter_error(iter, NULL); /* the walk meets it too */
    ops->iter_close(iter);
}

err_t store_scan_skipping(struct storage *store, const struct storage_scan *scan,
                          struct bytes start, struct bytes end, store_take_fn *take, void *user,
                          struct err *e)
{
    struct skipping k = { .store = store,
                          .deleted = scan->deleted,
                          .scan = { .start = start, .end = end, .down = scan->down },
                          .take = take,
                          .user = user };
    struct bytes at = scan->down ? end : start;
    must_append(&k.run.from, at);
    err_t rc =
        stretches_begin_scan(store->stretches, &k.scan, store->ops, store->engine, &k.iter, e);
    for (uint32_t i = 0; i < k.scan.known.count && rc == ERR_OK && !k.has_ended; i++) {
        const struct stretch *x = k.scan.known.items[i];
        if (x->newest > k.deleted->ends_above) {
            if (!k.deleted->shows_newer)
                look_at_top(&k, x);
            continue;
        }
        rc = walk(&k, at, scan->down ? x->end : x->start, e);
        if (rc != ERR_OK || k.has_ended)
            break;
        at = scan->down ? x->start : x->end;
        k.run.stretches++;
        extend_run(&k, at, /* is_after */ false, x->newest);
        see_change(&k, x->newest);
    }
    if (rc == ERR_OK && !k.has_ended)
        rc = walk(&k, at, scan->down ? start : end, e);
    end_run(&k);
    store->ops->iter_close(k.iter);
    stretches_end_scan(store->stretches, &k.scan);
    buf_free(&k.run.from);
    buf_free(&k.run.to);
    return rc;
}
