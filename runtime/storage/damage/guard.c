/* The functions of an engine that a guard replaces (guard.h). */
#include "guard.h"

#include "base/must.h"
#include "engine/engine_front.h"
#include "layout.h"

/* A scan or a snapshot keeps the holes of its moment: its rows stay lost when the replica is healed. */
struct guarded_snapshot {
    struct engine_snapshot *inner;
    struct buf holes;
};
struct guarded_iter {
    struct guard *guard;
    struct engine_iter *inner;
    struct buf holes;
    struct range_part hole; /* the first one in the way of the scan, if it `meets_hole` */
    enum engine_family family;
    bool down, meets_hole, has_ended;
};

static struct guard *guard_of(struct engine *engine)
{
    return ((struct engine_front *)engine)->guard;
}

/* Passes the result of the engine on, unless it reports damage. */
static err_t notice(struct guard *guard, err_t rc, const struct err *cause, struct err *e)
{
    if (rc == ERR_OK || rc == ERR_NOT_FOUND)
        return rc;
    if (rc != ERR_CORRUPTION || guard->noticed == NULL)
        return err_set(e, rc, "%s", cause->msg);
    guard->noticed(guard, cause);
    return err_set(e, ERR_UNAVAILABLE, "this store cannot read one of its files: try again");
}

/* ---- The holes ---- */

/* The holes of the other two families are checked before their rows are used (apply_holes.c, store_recover.c). */
static bool refuses_reads(enum engine_family family)
{
    return family != ENGINE_RAFT_STATE && family != ENGINE_SESSIONS;
}

void guard_copy_holes(struct guard *guard, struct buf *ret)
{
    if (!guard->has_holes)
        return;
    env_lock_enter(guard->lock);
    must_append(ret, buf_bytes(&guard->holes));
    env_lock_leave(guard->lock);
}

err_t guard_check(struct guard *guard, const struct range_part *part, struct err *e)
{
    struct range_part hole;
    if (!guard->has_holes)
        return ERR_OK;
    env_lock_enter(guard->lock);
    err_t rc = holes_find(buf_bytes(&guard->holes), part, /* down */ false, &hole)
                   ? holes_error(&hole, e)
                   : ERR_OK;
    env_lock_leave(guard->lock);
    return rc;
}

static void change_holes(struct guard *guard, const struct range_part *part,
                         bool (*change)(struct buf *holes, const struct range_part *part))
{
    env_lock_enter(guard->lock);
    guard->has_changed |= change(&guard->holes, part);
    guard->has_holes = guard->holes.len > 0;
    env_lock_leave(guard->lock);
}

void guard_add_hole(struct guard *guard, const struct range_part *part)
{
    change_holes(guard, part, holes_add);
}

void guard_remove_holes(struct guard *guard, const struct range_part *part)
{
    change_holes(guard, part, holes_remove);
    env_lock_enter(guard->lock);
    (void)holes_remove(&guard->planned, part);
    env_lock_leave(guard->lock);
}

void guard_plan_hole(struct guard *guard, const struct range_part *part)
{
    env_lock_enter(guard->lock);
    (void)holes_add(&guard->planned, part);
    env_lock_leave(guard->lock);
}

size_t guard_holes_bytes(struct guard *guard)
{
    env_lock_enter(guard->lock);
    size_t bytes = guard->holes.len;
    env_lock_leave(guard->lock);
    return bytes;
}

void guard_put_holes(struct guard *guard, struct engine_batch *batch)
{
    struct range_part hole;
    env_lock_enter(guard->lock);
    for (struct bytes rest = buf_bytes(&guard->planned); holes_next(&rest, &hole);)
        guard->has_changed |= holes_add(&guard->holes, &hole);
    buf_clear(&guard->planned);
    guard->has_holes = guard->holes.len > 0;
    if (guard->has_changed && guard->holes.len > 0)
        guard->ops.put(batch, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY), buf_bytes(&guard->holes));
    else if (guard->has_changed)
        guard->ops.del(batch, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY));
    guard->has_changed = false;
    env_lock_leave(guard->lock);
}

/* ---- Gets and writes ---- */

static err_t guarded_get(struct engine *engine, enum engine_family family, struct bytes key,
                         bool cached_only, struct buf *ret, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause;
    size_t len = ret->len;
    cause.msg[0] = '\0';
    err_t rc =
        notice(guard, guard->inner->get(engine, family, key, cached_only, ret, &cause), &cause, e);
    /* after the read, because apply makes a hole before it goes on without a write */
    if (!guard->has_holes || !refuses_reads(family))
        return rc;
    struct buf after = { 0 };
    must_append(&after, key);
    must_append(&after, bytes_from("", 1));
    if (guard_check(guard, &(struct range_part){ family, key, buf_bytes(&after) }, e) != ERR_OK) {
        ret->len = len;
        rc = ERR_DATA_LOSS;
    }
    buf_free(&after);
    return rc;
}

static err_t guarded_get_durable(struct engine *engine, enum engine_family family, struct bytes key,
                                 struct buf *ret, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    return notice(guard, guard->inner->get_durable(engine, family, key, ret, &cause), &cause, e);
}

/* An engine reports the damage that a compaction has met to the next drain, flush or `durable`. A write may drain. */
static err_t guarded_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                           struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause;
    cause.msg[0] = '\0';
    return notice(guard, guard->inner->write(engine, batch, n, &cause), &cause, e);
}

static err_t guarded_drain(struct engine *engine, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    return notice(guard, guard->inner->drain(engine, &cause), &cause, e);
}

static err_t guarded_flush(struct engine *engine, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    env_lock_enter(guard->flushing);
    err_t rc = guard->inner->flush(engine, &cause);
    env_lock_leave(guard->flushing);
    return notice(guard, rc, &cause, e);
}

static err_t guarded_durable(struct engine *engine, uint64_t *n, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    err_t rc = notice(guard, guard->inner->durable(engine, n, &cause), &cause, e);
    uint64_t unsaved = guard->saves_metas ? guard->unsaved : 0;
    if (rc == ERR_OK && unsaved != 0 && *n >= unsaved)
        *n = unsaved - 1;
    return rc;
}

static err_t guarded_ingest(struct engine *engine, enum engine_family family, const char *path,
                            struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    env_lock_enter(guard->flushing);
    err_t rc = guard->inner->ingest(engine, family, path, &cause);
    env_lock_leave(guard->flushing);
    return notice(guard, rc, &cause, e);
}

static err_t guarded_drop_files(struct engine *engine, enum engine_family family,
                                struct bytes start, struct bytes end, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    return notice(guard, guard->inner->drop_files(engine, family, start, end, &cause), &cause, e);
}

static err_t guarded_sweep(struct engine *engine, struct engine_batch *batch,
                           enum engine_family family, struct bytes start, struct bytes end,
                           struct engine_sweep *sweep, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct err cause = { 0 };
    return notice(guard, guard->inner->sweep(engine, batch, family, start, end, sweep, &cause),
                  &cause, e);
}

/* ---- Scans ---- */

static void aim(struct guarded_iter *iter, struct bytes start, struct bytes end)
{
    struct range_part part = { iter->family, start, end };
    iter->has_ended = false;
    iter->meets_hole = refuses_reads(iter->family) &&
                       holes_find(buf_bytes(&iter->holes), &part, iter->down, &iter->hole);
}

/* Replaces the engine's new iterator in `*ret` by a guarded one. */
static err_t guard_iter(struct guard *guard, const struct guarded_snapshot *snapshot,
                        struct range_part part, bool down, struct engine_iter **ret)
{
    struct guarded_iter *iter = must_malloc(sizeof *iter);
    *iter =
        (struct guarded_iter){ .guard = guard, .inner = *ret, .family = part.family, .down = down };
    if (snapshot != NULL)
        must_append(&iter->holes, buf_bytes(&snapshot->holes));
    else
        guard_copy_holes(guard, &iter->holes);
    aim(iter, part.start, part.end);
    *ret = (struct engine_iter *)iter;
    return ERR_OK;
}

static err_t guarded_scan(struct engine *engine, enum engine_family family, struct bytes start,
                          struct bytes end, struct engine_iter **ret, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct range_part part = { family, start, end };
    err_t rc = guard->inner->scan(engine, family, start, end, ret, e);
    return rc == ERR_OK ? guard_iter(guard, NULL, part, /* down */ false, ret) : rc;
}

static err_t guarded_scan_down(struct engine *engine, enum engine_family family, struct bytes start,
                               struct bytes end, struct engine_iter **ret, struct err *e)
{
    struct guard *guard = guard_of(engine);
    struct range_part part = { family, start, end };
    err_t rc = guard->inner->scan_down(engine, family, start, end, ret, e);
    return rc == ERR_OK ? guard_iter(guard, NULL, part, /* down */ true, ret) : rc;
}

static err_t guarded_scan_at(struct engine *engine, const struct engine_snapshot *at,
                             enum engine_family family, struct bytes start, struct bytes end,
                             struct engine_iter **ret, struct err *e)
{
    struct guard *guard = guard_of(engine);
    const struct guarded_snapshot *snapshot = (const struct guarded_snapshot *)at;
    struct range_part part = { family, start, end };
    err_t rc = guard->inner->scan_at(engine, snapshot != NULL ? snapshot->inner : NULL, family,
                                     start, end, ret, e);
    return rc == ERR_OK ? guard_iter(guard, snapshot, part, /* down */ false, ret) : rc;
}

static bool is_before_hole(const struct guarded_iter *iter, struct bytes key)
{
    if (iter->down)
        return iter->hole.end.data != NULL && bytes_compare(key, iter->hole.end) >= 0;
    return bytes_compare(key, iter->hole.start) < 0;
}

static bool guarded_iter_next(struct engine_iter *guarded, struct bytes *key, struct bytes *value)
{
    struct guarded_iter *iter = (struct guarded_iter *)guarded;
    iter->has_ended = iter->has_ended || !iter->guard->inner->iter_next(iter->inner, key, value) ||
                      (iter->meets_hole && !is_before_hole(iter, *key));
    return !iter->has_ended;
}

static err_t guarded_iter_error(struct engine_iter *guarded, struct err *e)
{
    struct guarded_iter *iter = (struct guarded_iter *)guarded;
    struct err cause;
    cause.msg[0] = '\0';
    err_t rc = notice(iter->guard, iter->guard->inner->iter_error(iter->inner, &cause), &cause, e);
    return rc == ERR_OK && iter->has_ended && iter->meets_hole ? holes_error(&iter->hole, e) : rc;
}

static void guarded_iter_move(struct engine_iter *guarded, struct bytes start, struct bytes end)
{
    struct guarded_iter *iter = (struct guarded_iter *)guarded;
    iter->guard->inner->iter_move(iter->inner, start, end);
    aim(iter, start, end);
}

static void guarded_iter_close(struct engine_iter *guarded)
{
    struct guarded_iter *iter = (struct guarded_iter *)guarded;
    if (iter == NULL)
        return;
    iter->guard->inner->iter_close(iter->inner);
    buf_free(&iter->holes);
    free(iter);
}

static struct engine_snapshot *guarded_snapshot(struct engine *engine)
{
    struct guard *guard = guard_of(engine);
    struct guarded_snapshot *snapshot = must_calloc(1, sizeof *snapshot);
    snapshot->inner = guard->inner->snapshot(engine);
    guard_copy_holes(guard, &snapshot->holes);
    return (struct engine_snapshot *)snapshot;
}

static void guarded_snapshot_free(struct engine *engine, struct engine_snapshot *guarded)
{
    struct guarded_snapshot *snapshot = (struct guarded_snapshot *)guarded;
    if (snapshot == NULL)
        return;
    guard_of(engine)->inner->snapshot_free(engine, snapshot->inner);
    buf_free(&snapshot->holes);
    free(snapshot);
}

/* ---- Open and close ---- */

err_t guard_open(struct guard *guard, struct env *env, const struct engine_ops *inner,
                 struct engine *engine, struct err *e)
{
    ((struct engine_front *)engine)->guard = guard;
    guard->inner = inner;
    guard->ops = *inner;
    guard->ops.get = guarded_get;
    guard->ops.get_durable = guarded_get_durable;
    guard->ops.write = guarded_write;
    guard->ops.drain = guarded_drain;
    guard->ops.flush = guarded_flush;
    guard->ops.durable = guarded_durable;
    guard->ops.ingest = guarded_ingest;
    guard->ops.drop_files = guarded_drop_files;
    guard->ops.sweep = guarded_sweep;
    guard->ops.scan = guarded_scan;
    guard->ops.scan_down = guarded_scan_down;
    guard->ops.scan_at = guarded_scan_at;
    guard->ops.iter_next = guarded_iter_next;
    guard->ops.iter_error = guarded_iter_error;
    guard->ops.iter_move = guarded_iter_move;
    guard->ops.iter_close = guarded_iter_close;
    guard->ops.snapshot = guarded_snapshot;
    guard->ops.snapshot_free = guarded_snapshot_free;
    err_t rc = env_lock_new(env, &guard->lock, e);
    if (rc == ERR_OK)
        rc = env_lock_new(env, &guard->flushing, e);
    if (rc == ERR_OK)
        rc = guarded_get(engine, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY), ENGINE_READ_DISK,
                         &guard->holes, e);
    guard->has_holes = guard->holes.len > 0;
    struct bytes rest = buf_bytes(&guard->holes), malformed;
    struct range_part hole;
    do
        malformed = rest;
    while (holes_next(&rest, &hole));
    if (malformed.len > 0)
        return err_set(e, ERR_CORRUPTION, "the engine's list of lost keys is malformed");
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

void guard_close(struct guard *guard)
{
    env_lock_free(guard->lock);
    env_lock_free(guard->flushing);
    buf_free(&guard->holes);
    buf_free(&guard->planned);
}
