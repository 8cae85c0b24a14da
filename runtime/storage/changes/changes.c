/* The blocks of the change log: appending, dropping at the limits, and the notes (changes.h). */
#include "base/array.h"
#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"
#include "base/u64.h"
#include "engine/engine_front.h"
#include "store/store_int.h"

enum {
    BLOCKS = 64,     /* within a small limit */
    SYNC_BLOCKS = 8, /* in memory, from which on a sync is due */
    NOTES_BYTES_MAX = 128 << 10,
};

/* ---- Blocks and limits. These functions need the lock. ---- */

struct changes_block *changes_add_block(struct changes *c, struct changes_block block)
{
    if (c->block_count == c->block_cap) {
        struct changes_block *more = must_calloc(2 * c->block_count + 1, sizeof *more);
        if (c->block_count > 0)
            memcpy(more, c->blocks, c->block_count * sizeof *more);
        free(c->blocks_memory);
        c->blocks = c->blocks_memory = more;
        c->block_cap = 2 * c->block_count + 1;
    }
    c->blocks[c->block_count] = block;
    return &c->blocks[c->block_count++];
}

size_t changes_block_at(const struct changes *c, uint64_t offset)
{
    return array_search(i, c->block_count, c->blocks[i].end <= offset);
}

uint64_t changes_start(const struct changes *c)
{
    return c->block_count > 0 ? c->blocks[0].offset : c->end;
}

/* Returns the offset from which on the blocks have changes above the stamp. */
static uint64_t offset_above(const struct changes *c, uint64_t stamp)
{
    size_t first = array_search(i, c->block_count, c->blocks[i].newest <= stamp);
    return first < c->block_count ? c->blocks[first].offset : c->end;
}

void changes_drop_oldest(struct changes *c)
{
    struct changes_block *b = c->blocks++;
    c->block_count--;
    c->block_cap--;
    c->floor = u64_max(c->floor, b->newest);
    c->written = u64_max(c->written, b->end);
    if (b->newest > c->policy.saved)
        c->dropped_bytes += b->end - b->offset;
    buf_free(&b->records);
    if (c->file_count > 0 && c->files[0].end <= b->end)
        c->needs_sync = true;
}

bool changes_want_directory(const struct storage *store)
{
    return store->changes.policy.is_on;
}

/* The block cache lends the memory (store_space.c). */
static uint64_t memory_limit(const struct storage *store)
{
    const struct storage_changes_policy *p = &store->changes.policy;
    uint64_t lent = store->config.engine_config.block_cache_bytes / ENGINE_LENDS;
    return u64_min(p->bytes_max, lent != 0 ? u64_min(lent, p->buffer_bytes) : p->buffer_bytes);
}

uint64_t changes_disk_limit(const struct storage *store)
{
    const struct storage_changes_policy *p = &store->changes.policy;
    bool has_room = changes_want_directory(store) && p->room_bytes >= memory_limit(store);
    return has_room ? u64_min(p->bytes_max, p->room_bytes) : 0;
}

uint64_t changes_block_bytes(const struct storage *store)
{
    return u64_min(memory_limit(store) / BLOCKS, CHANGES_BLOCK_BYTES_MAX);
}

static bool is_durable(const struct storage *store)
{
    return changes_disk_limit(store) != 0 && !store->changes.has_failed;
}

static uint64_t limit(const struct storage *store)
{
    return is_durable(store) ? changes_disk_limit(store) : memory_limit(store);
}

/* While no block can be written, the files stay as long as the disk has room for them. */
static bool must_drop_oldest(const struct storage *store)
{
    const struct changes *c = &store->changes;
    uint64_t start = changes_start(c), bytes = c->end - start;
    if (!c->policy.is_on || c->written - start > c->policy.room_bytes)
        return true;
    if (c->block_count == 1 && c->written == start) /* one change may exceed a small limit */
        return false;
    if (c->blocks[0].newest <= c->policy.saved && bytes > c->policy.buffer_bytes)
        return true;
    return (is_durable(store) ? bytes : c->end - c->written) > limit(store);
}

static void trim(struct storage *store)
{
    while (store->changes.block_count > 0 && must_drop_oldest(store))
        changes_drop_oldest(&store->changes);
}

void storage_changes_set_policy(struct storage *store, const struct storage_changes_policy *policy)
{
    struct changes *c = &store->changes;
    env_lock_enter(c->lock);
    if (policy->is_on != c->policy.is_on) {
        c->id = policy->is_on ? env_random_u64(store->env) | 1 : 0;
        c->needs_sync = true; /* for the directory */
    }
    c->policy = *policy;
    if (c->has_failed || (c->had_no_room && changes_disk_limit(store) != 0))
        c->needs_sync = true;
    trim(store);
    env_lock_leave(c->lock);
}

struct storage_changes_stats storage_changes_stats(struct storage *store)
{
    struct changes *c = &store->changes;
    env_lock_enter(c->lock);
    struct storage_changes_stats stats = {
        .is_on = c->policy.is_on,
        .is_durable = is_durable(store),
        .waiting_bytes = c->end - offset_above(c, c->policy.saved),
        .limit_bytes = limit(store),
        .dropped_bytes = c->dropped_bytes,
        .memory_bytes = c->end - c->written,
    };
    for (size_t i = 0; i < c->file_count; i++)
        if (!c->files[i].is_stuck && c->files[i].end > c->files[i].offset)
            stats.disk_bytes += c->files[i].end - c->files[i].offset;
    env_lock_leave(c->lock);
    return stats;
}

bool storage_changes_need_sync(const struct storage *store)
{
    return store->changes.needs_sync;
}

struct storage_changes_cursor storage_changes_cursor(struct storage *store, uint64_t from,
                                                     uint64_t to)
{
    struct changes *c = &store->changes;
    env_lock_enter(c->lock);
    struct storage_changes_cursor cursor = { c->id, offset_above(c, from), c->end, from, to };
    env_lock_leave(c->lock);
    return cursor;
}

/* ---- Notes ---- */

static void put_note(struct buf *notes, const struct storage_changes_note *note)
{
    struct bytes start = note->keys.start,
                 end = note->keys.end_unbounded ? BYTES("") : note->keys.end;
    uint8_t *at = must_have(buf_reserve(notes, 2 * 8 + 2 * 2 + start.len + end.len));
    put_u64(&at, note->since);
    put_u64(&at, note->until);
    put_u16(&at, (uint16_t)start.len);
    put_bytes(&at, start);
    put_u16(&at, (uint16_t)end.len);
    put_bytes(&at, end);
    notes->len = (size_t)(at - notes->data);
}

bool storage_changes_next_note(struct bytes *notes, struct storage_changes_note *ret)
{
    uint16_t len;
    *ret = (struct storage_changes_note){ 0 };
    if (!take_u64(notes, &ret->since) || !take_u64(notes, &ret->until) || !take_u16(notes, &len) ||
        !take_bytes(notes, len, &ret->keys.start) || !take_u16(notes, &len))
        return false;
    ret->keys.end_unbounded = len == 0;
    return take_bytes(notes, len, &ret->keys.end);
}

static bool concerns(const struct storage_changes_note *note, uint64_t from)
{
    return u64_max(note->since, note->until) > from;
}

static bool replaces(const struct storage_changes_note *new, const struct storage_changes_note *old)
{
    return new->until == 0 && old->until == 0 &&
           new->since >= old->since &&bytes_equal(new->keys.start, old->keys.start) &&
           bytes_equal(new->keys.end_unbounded ? BYTES("") : new->keys.end, old->keys.end);
}

void storage_changes_add_note(struct storage *store, const struct storage_changes_note *note)
{
    struct changes *c = &store->changes;
    struct storage_changes_note old;
    env_lock_enter(c->lock);
    if (c->policy.is_on && concerns(note, c->floor)) {
        struct buf all = buf_take(&c->notes);
        for (struct bytes rest = buf_bytes(&all); storage_changes_next_note(&rest, &old);)
            if (rest.len > NOTES_BYTES_MAX && old.until == 0)
                c->floor = u64_max(c->floor, old.since);
            else if (rest.len <= NOTES_BYTES_MAX && concerns(&old, c->floor) &&
                     !replaces(note, &old))
                put_note(&c->notes, &old);
        put_note(&c->notes, note);
        c->notes_are_saved = false;
        buf_free(&all);
    }
    env_lock_leave(c->lock);
}

uint64_t storage_changes_notes(struct storage *store, uint64_t from, struct buf *ret)
{
    struct changes *c = &store->changes;
    struct storage_changes_note note;
    env_lock_enter(c->lock);
    uint64_t floor = c->floor;
    for (struct bytes rest = buf_bytes(&c->notes); storage_changes_next_note(&rest, &note);)
        if (concerns(&note, u64_max(from, floor)))
            put_note(ret, &note);
    env_lock_leave(c->lock);
    return floor;
}

/* ---- Batches ---- */

bool changes_take_record(struct bytes *in, uint64_t offset, struct backup_change *ret)
{
    struct bytes change;
    uint32_t len, crc;
    return take_u32(in, &len) && take_u32(in, &crc) && take_bytes(in, len, &change) &&
           crc32c((uint32_t)offset, change) == crc && backup_change_take(&change, ret);
}

/* Needs the lock. */
static void append(struct changes *c, struct bytes change, uint64_t stamp, uint64_t block_bytes)
{
    struct changes_block *b = c->block_count > 0 ? &c->blocks[c->block_count - 1] : NULL;
    size_t len = CHANGES_RECORD_HEAD + change.len;
    if (b == NULL || b->offset < c->sealed || b->records.len + len > block_bytes)
        b = changes_add_block(
            c, (struct changes_block){ .offset = c->end, .before = c->newest, .oldest = stamp });
    uint8_t *at = must_have(buf_reserve(&b->records, len));
    put_u32(&at, (uint32_t)change.len);
    put_u32(&at, crc32c((uint32_t)c->end, change));
    put_bytes(&at, change);
    b->records.len += len;
    b->end = c->end += len;
    b->newest = c->newest = u64_max(c->newest, stamp);
    b->oldest = u64_min(b->oldest, stamp);
}

struct buf *changes_begin_batch(struct storage *store)
{
    struct changes *c = &store->changes;
    if (c->batch.cap > 4 * CHANGES_BLOCK_BYTES_MAX)
        buf_free(&c->batch);
    buf_clear(&c->batch);
    env_lock_enter(c->lock);
    c->batch_id = c->id;
    env_lock_leave(c->lock);
    return c->batch_id != 0 ? &c->batch : NULL;
}

/* Needs the lock. */
static void put_rows(struct storage *store, struct engine_batch *batch)
{
    struct changes *c = &store->changes;
    bool had_rows = c->has_rows;
    uint8_t state[4 * 8], *at = state;
    put_u64(&at, c->end);
    put_u64(&at, c->newest);
    put_u64(&at, c->floor);
    put_u64(&at, changes_start(c));
    c->has_rows = changes_want_directory(store);
    if (c->has_rows) {
        store->ops->put(batch, ENGINE_TICK, BYTES(CHANGES_STATE_KEY),
                        bytes_from(state, sizeof state));
        if (!had_rows || !c->notes_are_saved)
            store->ops->put(batch, ENGINE_TICK, BYTES(CHANGES_NOTES_KEY), buf_bytes(&c->notes));
        c->notes_are_saved = true;
    } else if (had_rows) {
        store->ops->del(batch, ENGINE_TICK, BYTES(CHANGES_STATE_KEY));
        store->ops->del(batch, ENGINE_TICK, BYTES(CHANGES_NOTES_KEY));
    }
}

void changes_end_batch(struct storage *store, struct engine_batch *batch, uint64_t newest)
{
    struct changes *c = &store->changes;
    struct backup_change change;
    env_lock_enter(c->lock);
    uint64_t block_bytes = changes_block_bytes(store);
    bool is_noted = c->id != 0 && c->batch_id == c->id;
    for (struct bytes rest = buf_bytes(&c->batch), from = rest;
         is_noted && backup_change_take(&rest, &change); from = rest)
        append(c, bytes_from(from.data, from.len - rest.len), change.stamp, block_bytes);
    c->newest = u64_max(c->newest, newest);
    if (!is_noted)
        c->floor = c->newest;
    trim(store);
    put_rows(store, batch);
    if (c->end - u64_max(c->sealed, c->written) > SYNC_BLOCKS * block_bytes &&
        changes_disk_limit(store) != 0)
        c->needs_sync = true;
    env_lock_leave(c->lock);
}

/* ---- Opening and closing ---- */

static uint64_t newest_applied(struct storage *store)
{
    struct buf ids = { 0 };
    struct layout_apply_state state;
    uint64_t newest = 0, id;
    must(progress_ids(store->progress, &ids));
    for (size_t at = 0; at < ids.len; at += sizeof id) {
        memcpy(&id, ids.data + at, sizeof id);
        progress_applied(store->progress, id, &state);
        newest = u64_max(newest, state.hlc);
    }
    buf_free(&ids);
    return newest;
}

static err_t load_rows(struct storage *store, uint64_t *start, struct err *e)
{
    struct changes *c = &store->changes;
    struct buf state = { 0 };
    err_t rc = store->ops->get(store->engine, ENGINE_TICK, BYTES(CHANGES_STATE_KEY),
                               ENGINE_READ_DISK, &state, e);
    struct bytes in = buf_bytes(&state);
    c->has_rows = rc == ERR_OK;
    if (take_u64(&in, &c->end) && take_u64(&in, &c->newest) && take_u64(&in, &c->floor) &&
        take_u64(&in, start))
        rc = store->ops->get(store->engine, ENGINE_TICK, BYTES(CHANGES_NOTES_KEY), ENGINE_READ_DISK,
                             &c->notes, e);
    else
        c->floor = c->newest = newest_applied(store);
    c->sealed = c->written = c->end;
    buf_free(&state);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

static void sync_before_drain(void *store)
{
    storage_changes_sync(store);
}

err_t changes_open(struct storage *store, struct err *e)
{
    struct changes *c = &store->changes;
    struct write_back *tables = &((struct engine_front *)store->engine)->tables;
    c->path = store_path_join(store->path, "changes");
    uint64_t start = 0;
    err_t rc = load_rows(store, &start, e);
    if (rc == ERR_OK)
        rc = changes_load_files(store, e);
    if (rc != ERR_OK)
        return rc;
    if (changes_start(c) > start)
        c->floor = u64_max(c->floor, c->block_count > 0 ? c->blocks[0].before : c->newest);
    c->policy =
        (struct storage_changes_policy){ c->has_directory, .buffer_bytes = UINT64_MAX,
                                         .bytes_max = UINT64_MAX, .room_bytes = UINT64_MAX };
    c->id = c->policy.is_on ? env_random_u64(store->env) | 1 : 0;
    tables->before_drain = sync_before_drain;
    tables->user = store;
    return ERR_OK;
}

void changes_close(struct changes *c)
{
    for (size_t i = 0; i < c->block_count; i++)
        buf_free(&c->blocks[i].records);
    free(c->blocks_memory);
    free(c->files);
    free(c->path);
    buf_free(&c->notes);
    buf_free(&c->batch);
    env_file_close(c->file);
    env_lock_free(c->lock);
}
