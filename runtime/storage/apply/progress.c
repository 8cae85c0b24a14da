/* Applied and durable indexes of regions (progress.h has the picture). */
#include "progress.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"

struct progress {
    const struct engine_ops *ops;
    struct engine *engine;
    struct env_lock *lock;
    /* id -> struct progress_region; added by the apply thread, with the lock held */
    struct map regions;
    /* ring buffer of the regions whose durable index may be below the applied one; the region that has waited longest
     * is the first */
    struct progress_region **queue;
    uint32_t first, count, cap;
    /* The engine's last durable batch at the last progress_refresh(). Setting it to 0 makes the next calls read all
     * queued regions again. */
    uint64_t refreshed_batch;
    /* how many queued regions progress_refresh() still has to read; no other function uses this field */
    uint32_t to_refresh;
    uint64_t durable_changes; /* see progress_durable_changes() */
};

static err_t set_damaged_error(struct err *e, uint64_t id)
{
    return err_set(e, ERR_CORRUPTION, "the apply state of region %llu in the engine is damaged",
                   (unsigned long long)id);
}

/* Reads the applied index that a crash cannot undo. */
static err_t read_durable(const struct progress *progress, uint64_t id, struct buf *scratch,
                          raft_index *ret, struct err *e)
{
    uint8_t key[9];
    struct layout_apply_state state = { 0 };
    layout_raft_state_key(id, LAYOUT_APPLY_STATE, key);
    buf_clear(scratch);
    err_t rc = progress->ops->get_durable(progress->engine, ENGINE_RAFT_STATE,
                                          bytes_from(key, sizeof key), scratch, e);
    if (rc == ERR_OK && layout_take_apply_state(buf_bytes(scratch), &state) != ERR_OK)
        return set_damaged_error(e, id);
    if (rc != ERR_OK && rc != ERR_NOT_FOUND)
        return rc;
    *ret = state.index;
    return ERR_OK;
}

/* ---- Open ---- */

/* Called at the start for each row of family raft_state: adds the region, with its applied index. */
static err_t load_row(struct progress *progress, struct bytes key, struct bytes value,
                      struct err *e)
{
    uint64_t id;
    enum layout_state kind;
    if (bytes_equal(key, BYTES(LAYOUT_HOLES_KEY)))
        return ERR_OK;
    if (layout_take_raft_state_key(key, &id, &kind) != ERR_OK)
        return err_set(e, ERR_CORRUPTION, "a key of family raft_state has %zu bytes", key.len);
    struct progress_region *region = progress_get_or_create(progress, id);
    if (region == NULL)
        return err_set(e, ERR_NOMEM, "no memory for the store's regions");
    if (kind != LAYOUT_APPLY_STATE)
        return ERR_OK;
    return layout_take_apply_state(value, &region->applied) == ERR_OK ? ERR_OK
                                                                      : set_damaged_error(e, id);
}

static err_t load_regions(struct progress *progress, struct err *e)
{
    struct engine_iter *iter = NULL;
    struct bytes key, value;
    err_t rc = progress->ops->scan(progress->engine, ENGINE_RAFT_STATE, (struct bytes){ 0 },
                                   (struct bytes){ 0 }, &iter, e);
    if (rc != ERR_OK)
        return rc;
    while (rc == ERR_OK && progress->ops->iter_next(iter, &key, &value))
        rc = load_row(progress, key, value, e);
    if (rc == ERR_OK)
        rc = progress->ops->iter_error(iter, e);
    progress->ops->iter_close(iter);
    return rc;
}

/* Sets the durable indexes. After most starts all batches are durable, and nothing has to be read. */
static err_t load_durable(struct progress *progress, struct err *e)
{
    uint64_t last_batch = 0, durable_batch = 0;
    struct buf scratch = { 0 };
    err_t rc = progress->ops->last(progress->engine, &last_batch, e);
    if (rc == ERR_OK)
        rc = progress->ops->durable(progress->engine, &durable_batch, e);
    map_for_each(entry, &progress->regions) {
        struct progress_region *region = entry->value;
        if (rc == ERR_OK && durable_batch == last_batch)
            region->durable = region->applied.index;
        else if (rc == ERR_OK)
            rc = read_durable(progress, region->id, &scratch, &region->durable, e);
    }
    buf_free(&scratch);
    return rc;
}

err_t progress_open(struct env *env, const struct engine_ops *ops, struct engine *engine,
                    uint64_t seed, struct progress **ret, struct err *e)
{
    struct progress *progress = must_calloc(1, sizeof *progress);
    progress->ops = ops;
    progress->engine = engine;
    map_init(&progress->regions, seed);
    err_t rc = env_lock_new(env, &progress->lock, e);
    if (rc == ERR_OK)
        rc = load_regions(progress, e);
    if (rc == ERR_OK)
        rc = load_durable(progress, e);
    if (rc != ERR_OK) {
        progress_close(progress);
        return rc;
    }
    *ret = progress;
    return ERR_OK;
}

void progress_close(struct progress *progress)
{
    if (progress == NULL)
        return;
    map_for_each(entry, &progress->regions)
        free(entry->value);
    map_free(&progress->regions);
    env_lock_free(progress->lock);
    free(progress->queue);
    free(progress);
}

/* ---- The apply thread ---- */

struct progress_region *progress_get_or_create(struct progress *progress, uint64_t id)
{
    struct progress_region *region = map_get_u64(&progress->regions, id);
    if (region != NULL)
        return region;
    region = calloc(1, sizeof *region);
    if (region == NULL)
        return NULL;
    region->id = id;
    env_lock_enter(progress->lock);
    err_t rc = map_put_u64(&progress->regions, id, region, NULL);
    env_lock_leave(progress->lock);
    if (rc == ERR_OK)
        return region;
    free(region);
    return NULL;
}

/* Makes room for `more` regions in the queue. Call it with the lock held. */
static bool reserve_in_queue(struct progress *progress, uint32_t more)
{
    if (more <= progress->cap - progress->count)
        return true;
    uint32_t cap = progress->cap == 0 ? 16 : progress->cap;
    while (cap - progress->count < more)
        cap *= 2;
    struct progress_region **queue = malloc(cap * sizeof queue[0]);
    if (queue == NULL)
        return false;
    for (uint32_t i = 0; i < progress->count; i++)
        queue[i] = progress->queue[(progress->first + i) % progress->cap];
    free(progress->queue);
    progress->queue = queue;
    progress->first = 0;
    progress->cap = cap;
    return true;
}

static void queue_push(struct progress *progress, struct progress_region *region)
{
    progress->queue[(progress->first + progress->count++) % progress->cap] = region;
}

err_t progress_advance(struct progress *progress, uint64_t number,
                       struct progress_region *const *regions,
                       const struct layout_apply_state *states, uint32_t n)
{
    env_lock_enter(progress->lock);
    err_t rc = reserve_in_queue(progress, n) ? ERR_OK : ERR_NOMEM;
    for (uint32_t i = 0; i < n && rc == ERR_OK; i++) {
        /* the applied index only decreases if the batch has deleted the region's replica */
        if (states[i].index < regions[i]->applied.index) {
            regions[i]->deleted_batch = number;
            regions[i]->durable = 0;
        }
        regions[i]->applied = states[i];
        if (!regions[i]->queued)
            queue_push(progress, regions[i]);
        regions[i]->queued = true;
    }
    if (number <= progress->refreshed_batch)
        /* The last progress_refresh() has already seen this batch as durable, but these regions were not queued yet. So
         * the next call must read the queued regions, even if no further batch becomes durable. */
        progress->refreshed_batch = 0;
    env_lock_leave(progress->lock);
    return rc;
}

/* ---- Functions for any thread ---- */

void progress_applied(struct progress *progress, uint64_t id, struct layout_apply_state *ret)
{
    env_lock_enter(progress->lock);
    const struct progress_region *region = map_get_u64(&progress->regions, id);
    *ret = region != NULL ? region->applied : (struct layout_apply_state){ 0 };
    env_lock_leave(progress->lock);
}

raft_index progress_durable(struct progress *progress, uint64_t id)
{
    env_lock_enter(progress->lock);
    const struct progress_region *region = map_get_u64(&progress->regions, id);
    raft_index durable = region != NULL ? region->durable : 0;
    env_lock_leave(progress->lock);
    return durable;
}

uint64_t progress_durable_changes(struct progress *progress)
{
    env_lock_enter(progress->lock);
    uint64_t durable_changes = progress->durable_changes;
    env_lock_leave(progress->lock);
    return durable_changes;
}

/* Takes the first region from the queue, and reads its durable index. Queues the region again if some of its applied
 * entries are not durable yet. `durable_batch`: the engine's last durable batch, read before this call. */
static err_t refresh_one(struct progress *progress, uint64_t durable_batch, struct buf *scratch,
                         struct err *e)
{
    env_lock_enter(progress->lock);
    struct progress_region *region = progress->queue[progress->first];
    progress->first = (progress->first + 1) % progress->cap;
    progress->count--;
    env_lock_leave(progress->lock);
    raft_index durable = 0;
    err_t rc = read_durable(progress, region->id, scratch, &durable, e);
    env_lock_enter(progress->lock);
    if (durable_batch < region->deleted_batch)
        /* the deletion of a replica is not durable yet, so the engine may have returned that replica's index */
        durable = 0;
    else if (durable_batch < region->meta_batch)
        durable = region->durable; /* the log keeps the entry of a meta that is not saved yet */
    if (rc == ERR_OK) {
        progress->durable_changes += durable != region->durable;
        region->durable = durable;
    } else if (err_is_shortage(rc)) {
        /* The read has failed, but region->durable stays valid. The next refresh repeats the read, even if no further
         * batch becomes durable. */
        progress->refreshed_batch = 0;
        rc = ERR_OK;
    }
    region->queued = durable != region->applied.index;
    if (region->queued) {
        if (reserve_in_queue(progress, 1))
            queue_push(progress, region);
        else
            rc = err_set(e, ERR_NOMEM, "no memory for the store's regions");
    }
    env_lock_leave(progress->lock);
    return rc;
}

err_t progress_refresh(struct progress *progress, uint32_t max, struct err *e)
{
    uint64_t durable_batch = 0;
    err_t rc = progress->ops->durable(progress->engine, &durable_batch, e);
    env_lock_enter(progress->lock);
    /* more batches are durable, or progress_advance() has asked for a refresh: all queued regions must be read */
    if (rc == ERR_OK && durable_batch != progress->refreshed_batch) {
        progress->to_refresh = progress->count;
        progress->refreshed_batch = durable_batch;
    }
    env_lock_leave(progress->lock);
    struct buf scratch = { 0 };
    for (; max > 0 && progress->to_refresh > 0 && rc == ERR_OK; max--, progress->to_refresh--)
        rc = refresh_one(progress, durable_batch, &scratch, e);
    buf_free(&scratch);
    return rc;
}

err_t progress_ids(struct progress *progress, struct buf *ret)
{
    size_t before = ret->len;
    err_t rc = ERR_OK;
    env_lock_enter(progress->lock);
    map_for_each(entry, &progress->regions) {
        if (rc == ERR_OK)
            rc = buf_append(ret, bytes_from(&entry->id, sizeof entry->id));
    }
    env_lock_leave(progress->lock);
    if (rc != ERR_OK)
        ret->len = before;
    else if (ret->len > before)
        qsort(ret->data + before, (ret->len - before) / sizeof(uint64_t), sizeof(uint64_t),
              array_compare_u64);
    return rc;
}
