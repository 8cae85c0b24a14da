#include "region/change_log.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "region/lost_majority.h"
#include "region_int.h"

#define KEEP_NS (3600 * SECOND)
enum { CHUNKS = 64, CHUNK_BYTES_MAX = 1 << 20 };

/* The changes of some whole batches. */
struct chunk {
    struct list link;
    uint64_t offset;
    uint64_t newest; /* no change in it has a greater stamp */
    size_t len, cap;
    uint8_t data[];
};

static uint64_t greater(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- Keeping ---- */

void region_change_log_keep(struct region_store *rs, uint64_t bytes_max)
{
    struct region_change_log *log = &rs->change_log;
    if (log->id == 0) {
        log->id = env_random_u64(rs->env) | 1;
        list_init(&log->chunks);
    }
    log->until = env_now(rs->env) + KEEP_NS;
    log->bytes_max = bytes_max;
    region_safe_want_saved(rs);
}

static void drop_oldest(struct region_change_log *log)
{
    struct chunk *c = container_of(list_pop_front(&log->chunks), struct chunk, link);
    log->dropped_hlc = greater(log->dropped_hlc, c->newest);
    log->bytes -= c->cap;
    free(c);
}

void region_change_log_begin_batch(struct region_store *rs)
{
    struct region_change_log *log = &rs->change_log;
    log->has_batch = log->id != 0;
    storage_apply_note_changes(rs->applier.batch.apply, log->has_batch ? &log->batch : NULL);
}

/* Returns the last chunk, or a new one if that lacks the room. A batch above the limit displaces all others. */
static struct chunk *chunk_for(struct region_change_log *log, size_t len)
{
    struct chunk *c =
        list_empty(&log->chunks) ? NULL : container_of(log->chunks.prev, struct chunk, link);
    if (c != NULL && c->cap - c->len >= len)
        return c;
    uint64_t share = log->bytes_max / CHUNKS;
    size_t cap = greater(len, share < CHUNK_BYTES_MAX ? share : CHUNK_BYTES_MAX);
    while (log->bytes > 0 && log->bytes + cap > log->bytes_max)
        drop_oldest(log);
    c = must_malloc(sizeof *c + cap);
    *c = (struct chunk){ .offset = log->end, .cap = cap };
    list_init(&c->link);
    list_push_back(&log->chunks, &c->link);
    log->bytes += cap;
    return c;
}

void region_change_log_end_batch(struct region_store *rs, uint64_t newest)
{
    struct region_change_log *log = &rs->change_log;
    if (log->batch.len == 0)
        return;
    struct chunk *c = chunk_for(log, log->batch.len);
    memcpy(c->data + c->len, log->batch.data, log->batch.len);
    c->len += log->batch.len;
    c->newest = greater(c->newest, newest);
    log->end += log->batch.len;
    if (log->batch.cap > 4 * CHUNK_BYTES_MAX)
        buf_free(&log->batch);
    buf_clear(&log->batch);
}

void region_change_log_close(struct region_store *rs)
{
    struct region_change_log *log = &rs->change_log;
    while (log->bytes > 0)
        drop_oldest(log);
    buf_free(&log->batch);
    log->id = 0;
}

void region_change_log_tick(struct region_store *rs)
{
    if (rs->change_log.id != 0 && env_now(rs->env) > rs->change_log.until && !rs->applier.running)
        region_change_log_close(rs);
}

/* ---- Reading ---- */

static enum region_changes_state state_of(struct region *r, uint64_t from, uint64_t to)
{
    uint64_t since = greater(r->apply.logged_since, r->rs->change_log.dropped_hlc);
    if (since > from && r->applied_hlc > from)
        return REGION_CHANGES_LOST;
    /* Not `>=`: the next entry may share the stamp of the last one. */
    return region_safe_time(r, REGION_SAFE_SAVED) > to ? REGION_CHANGES_WHOLE : REGION_CHANGES_LATE;
}

void region_change_log_survey(struct region_store *rs, uint64_t from, uint64_t to,
                              void (*each)(void *user, const struct region_changes_span *span),
                              void *user)
{
    for (size_t i = 0; i < rs->ranges.count; i++) {
        struct region *r = rs->ranges.items[i]->region;
        if (r != NULL)
            each(user,
                 &(struct region_changes_span){ r->meta.id, region_recoveries(r->meta.conf_ver),
                                                rs->ranges.items[i]->keys, state_of(r, from, to) });
    }
}

struct region_changes_cursor region_change_log_cursor(struct region_store *rs, uint64_t from)
{
    const struct region_change_log *log = &rs->change_log;
    list_for_each(node, &log->chunks) {
        const struct chunk *c = container_of(node, struct chunk, link);
        if (c->newest > from)
            return (struct region_changes_cursor){ log->id, c->offset, log->end };
    }
    return (struct region_changes_cursor){ log->id, log->end, log->end };
}

bool region_change_log_read(struct region_store *rs, const struct region_changes_cursor *cursor,
                            struct bytes *ret)
{
    const struct region_change_log *log = &rs->change_log;
    if (log->id == 0 || cursor->log != log->id)
        return false;
    for (struct list *node = log->chunks.prev; node != &log->chunks; node = node->prev) {
        const struct chunk *c = container_of(node, struct chunk, link);
        if (c->offset > cursor->position)
            continue;
        uint64_t end = c->offset + c->len < cursor->end ? c->offset + c->len : cursor->end;
        if (end <= cursor->position)
            return false;
        *ret = bytes_from(c->data + (cursor->position - c->offset), end - cursor->position);
        return true;
    }
    return false;
}
