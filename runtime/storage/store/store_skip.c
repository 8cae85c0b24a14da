/* A scan of raw keys or a txn namespace, without deleted keys. It jumps over the known stretches of them (stretches.h),
 * walks between these, and notes new ones. A *position* divides the keys like a bound of a range. */
#include "base/must.h"
#include "store_int.h"
#include "txn/row.h"

/* If a step of a walk takes so long, the engine has probably passed many markers of removed rows. */
#define SLOW_STEP_NS 100000

struct skipping {
    struct storage *store;
    enum engine_family family;
    struct storage_deleted *deleted;
    struct stretches_scan scan;
    struct engine_iter *iter;
    store_take_fn *take;
    void *user;
    bool has_ended;
    struct bytes at; /* the position after the last jump */
    uint32_t steps;
    uint32_t next;           /* the first known stretch after `at` */
    uint32_t credit;         /* so many stretches count as long, because one has turned out so */
    struct buf record;       /* of get_only_row() */
    uint32_t passed;         /* deleted keys, one by one */
    struct {                 /* the deleted keys since the last row that was taken */
        struct buf from, to; /* positions */
        uint64_t newest, rows;
        uint64_t markers; /* of the stretches that it has jumped over */
        uint32_t stretches;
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
    bool is_long = k->run.rows >= k->store->config.limits.stretch_rows || k->run.stretches > 1;
    uint64_t markers = k->family == ENGINE_DEFAULT ? k->run.markers + k->run.rows : 0;
    if (is_long && !bytes_equal(from, to))
        stretches_append(&k->scan.found, &(struct stretch){ .start = k->scan.down ? to : from,
                                                            .end = k->scan.down ? from : to,
                                                            .newest = k->run.newest,
                                                            .markers = markers });
    k->run.newest = k->run.markers = k->run.rows = k->run.stretches = 0;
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

/* Passes the known stretches before the key which the scan has reached. Returns the one that has it, or NULL. */
static const struct stretch *stretch_at(struct skipping *k, struct bytes key)
{
    for (; k->scan.passed < k->scan.known.count; k->scan.passed++) {
        const struct stretch *x = k->scan.known.items[k->scan.passed];
        bool is_below = bytes_compare(key, x->start) < 0,
             is_above = bytes_compare(key, x->end) >= 0;
        if (!(k->scan.down ? is_below : is_above))
            return is_below || is_above ? NULL : x;
        k->run.rows += x->markers;
    }
    return NULL;
}

static err_t see_row(struct skipping *k, struct bytes key, struct bytes record, struct err *e)
{
    struct txn_row row;
    if (k->family == ENGINE_DEFAULT)
        stretch_at(k, key);
    bool is_deleted = k->family == ENGINE_CAS && decode(record, &row) && !row.live &&
                      row.lock.attempt == 0 &&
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
    if (k->run.rows > 0 || k->run.stretches > 0)
        extend_run(k, key, k->scan.down, 0);
    end_run(k);
    set_position(&k->run.from, key, !k->scan.down);
    k->has_ended = k->has_ended || (is_deleted && !is_left_out);
    return is_left_out ? ERR_OK : k->take(k->user, key, record, &k->has_ended, e);
}

/* A hole (guard.h) may have come over a stretch. Only a walk reports it. */
static bool can_jump(const struct skipping *k, const struct stretch *x)
{
    struct range_part keys = { k->family, x->start, x->end };
    return x->newest <= k->deleted->ends_above &&
           (!x->is_from_write || x->newest <= *k->deleted->applied) &&
           guard_check(&k->store->guard, &keys, NULL) == ERR_OK;
}

static void jump(struct skipping *k, uint32_t known)
{
    struct stretch *x = k->scan.known.items[known];
    x->starts_at_cut = false; /* so it is not forgotten */
    k->next = known + 1;
    k->credit -= k->credit > 0;
    k->at = k->scan.down ? x->start : x->end;
    k->run.stretches++;
    k->run.markers += x->markers;
    x->markers = 0; /* so they do not count as walked */
    extend_run(k, k->at, /* is_after */ false, x->newest);
    see_change(k, x->newest);
}

/* Takes a step towards `to`. A long scan without stretches saves the looks at the clock. */
static bool step(struct skipping *k, struct bytes to, struct bytes *key, struct bytes *record)
{
    const struct storage *store = k->store;
    uint32_t many = store->config.limits.stretch_rows;
    bool is_timed = k->family == ENGINE_CAS && (k->scan.known.count > 0 || k->steps++ < 2 * many);
    uint64_t began = is_timed ? env_now(store->env) : 0;
    bool has_row = store->ops->iter_next(k->iter, key, record);
    if (is_timed && env_now(store->env) - began > SLOW_STEP_NS &&
        (has_row || store->ops->iter_error(k->iter, NULL) == ERR_OK)) {
        k->run.rows += many;
        extend_run(k, has_row ? *key : to, has_row && k->scan.down, 0);
    }
    return has_row;
}

/* Between two stretches there is often room for one key only, and a get costs far less than a seek. */
static bool get_only_row(struct skipping *k, struct bytes start, struct bytes end)
{
    const struct storage *store = k->store;
    buf_clear(&k->record);
    return end.len == start.len + 1 && end.data[start.len] == 0 &&
           bytes_equal(start, bytes_from(end.data, start.len)) &&
           store->ops->get(store->engine, k->family, start, ENGINE_READ_DISK, &k->record, NULL) ==
               ERR_OK &&
           !stretches_may_have_changed(store->stretches[k->family], &k->scan, start);
}

/* Walks from `k->at` to the position `to`. If a stretch on the way turns out to be long, it jumps and returns. */
static err_t walk(struct skipping *k, struct bytes to, struct err *e)
{
    uint32_t many = k->store->config.limits.stretch_rows;
    struct bytes start = k->scan.down ? to : k->at, end = k->scan.down ? k->at : to;
    if (bytes_equal(start, end))
        return ERR_OK;
    if (get_only_row(k, start, end))
        return see_row(k, start, buf_bytes(&k->record), e);
    if (k->scan.known.count > 0)
        k->store->ops->iter_move(k->iter, start, end);
    for (struct bytes key, record; step(k, to, &key, &record);) {
        err_t rc = see_row(k, key, record, e);
        if (rc != ERR_OK || k->has_ended)
            return rc;
        const struct stretch *x = stretch_at(k, key);
        if (x != NULL && k->run.rows > many / 8 && can_jump(k, x)) {
            k->run.rows += many;
            k->credit = many;
            jump(k, k->scan.passed);
            return ERR_OK;
        }
    }
    err_t rc = k->store->ops->iter_error(k->iter, e);
    if (rc == ERR_OK && k->family == ENGINE_DEFAULT) {
        stretch_at(k, to);
        extend_run(k, to, /* is_after */ false, 0);
    }
    return rc;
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

/* Goes on until after the next jump, or to the end of the scan. */
static err_t advance(struct skipping *k, struct err *e)
{
    uint32_t first = k->next, i;
    struct bytes to = k->scan.down ? k->scan.start : k->scan.end;
    for (i = first; i < k->scan.known.count && !k->has_ended; i++) {
        const struct stretch *x = k->scan.known.items[i];
        if (x->newest > k->deleted->ends_above && !k->deleted->shows_newer)
            look_at_top(k, x);
        bool is_long = k->credit > 0 || !stretches_may_be_short(x) ||
                       x->markers >= k->store->config.limits.stretch_rows;
        if (is_long && can_jump(k, x)) {
            to = k->scan.down ? x->end : x->start;
            break;
        }
    }
    err_t rc = k->has_ended ? ERR_OK : walk(k, to, e);
    if (rc != ERR_OK || k->has_ended || k->next != first)
        return rc;
    k->has_ended = i == k->scan.known.count;
    if (!k->has_ended)
        jump(k, i);
    return ERR_OK;
}

/* A cut only guesses how the markers divide, but their sum is right. So all pieces count as long if the mean one is. */
static bool are_pieces_long(const struct skipping *k)
{
    uint64_t pieces = 0, markers = 0;
    for (uint32_t i = 0; i < k->scan.known.count; i++)
        if (stretches_may_be_short(k->scan.known.items[i])) {
            pieces++;
            markers += k->scan.known.items[i]->markers;
        }
    return markers > pieces * k->store->config.limits.stretch_rows;
}

/* A caller that limits the deleted rows has made room for them in its limit. A wrong result only costs time. */
static uint32_t likely_rows(const struct storage_scan *scan, uint32_t deleted)
{
    return scan->limit > deleted ? scan->limit - deleted : scan->limit;
}

err_t store_scan_skipping(struct storage *store, const struct storage_scan *scan,
                          struct bytes start, struct bytes end, store_take_fn *take, void *user,
                          struct err *e)
{
    struct storage_deleted of_raw_keys = { .applied = &(uint64_t){ 0 } };
    struct storage_deleted *deleted = scan->cas ? scan->deleted : &of_raw_keys;
    uint64_t applied = *deleted->applied, ends_above = deleted->ends_above;
    struct skipping k = { .store = store,
                          .family = scan->cas ? ENGINE_CAS : ENGINE_DEFAULT,
                          .deleted = deleted,
                          .scan = { .start = start,
                                    .end = end,
                                    .down = scan->down,
                                    .rows = likely_rows(scan, deleted->rows_max),
                                    .stamp = applied < ends_above ? applied : ends_above },
                          .at = scan->down ? end : start,
                          .take = take,
                          .user = user };
    must_append(&k.run.from, k.at);
    err_t rc = stretches_begin_scan(store->stretches[k.family], &k.scan, store->ops, store->engine,
                                    &k.iter, e);
    k.credit = are_pieces_long(&k) ? k.scan.known.count : 0;
    while (rc == ERR_OK && !k.has_ended)
        rc = advance(&k, e);
    end_run(&k);
    store->ops->iter_close(k.iter);
    stretches_end_scan(store->stretches[k.family], &k.scan);
    buf_free(&k.record);
    buf_free(&k.run.from);
    buf_free(&k.run.to);
    return rc;
}
