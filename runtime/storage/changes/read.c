/* Reads the change log, from memory or from its files (changes.h). */
#include "base/codec.h"
#include "base/duration.h"
#include "base/must.h"
#include "store/store_int.h"

/* A block is dropped if its reads fail for so long, and so often. */
#define UNREADABLE_NS (60 * SECOND)
enum { UNREADABLE_FAILURES = 8 };

struct reader {
    struct storage *store;
    struct storage_changes_cursor *cursor;
    bool (*each)(void *user, const struct backup_change *change); /* NULL: only checks */
    void *user;
    uint64_t block, block_end; /* offsets */
    char *path;                /* NULL: `records` has the rest of the block */
    uint64_t at;               /* the cursor's place in that file */
    struct buf records;
};

/* Advances the cursor to a block with wanted changes, or to its end. False: that place was dropped. */
static bool find_block(struct reader *r)
{
    struct changes *c = &r->store->changes;
    struct storage_changes_cursor *cursor = r->cursor;
    if (c->id == 0 || cursor->log != c->id || cursor->position < changes_start(c) ||
        cursor->end > c->end)
        return false;
    for (size_t i = changes_block_at(c, cursor->position); cursor->position < cursor->end; i++) {
        const struct changes_block *b = &c->blocks[i];
        r->block = b->offset;
        r->block_end = b->end;
        if (b->newest <= cursor->from || b->oldest > cursor->to) {
            cursor->position = b->end < cursor->end ? b->end : cursor->end;
            continue;
        }
        if (b->offset < c->written)
            r->path = changes_path_at(c, cursor->position, &r->at);
        else
            must_append(&r->records, bytes_from(b->records.data + (cursor->position - b->offset),
                                                b->end - cursor->position));
        break;
    }
    return true;
}

/* Appends to r->records until they have `len` bytes, or the rest of the block. ERR_CORRUPTION: the file ends before. */
static err_t read_up_to(struct reader *r, struct env_file *file, uint64_t len, struct err *e)
{
    uint64_t rest = r->block_end - r->cursor->position;
    size_t wanted = (len < rest ? len : rest) - r->records.len, got = 0;
    err_t rc = env_file_read(file, r->at + r->records.len,
                             must_have(buf_reserve(&r->records, wanted)), wanted, &got, e);
    r->records.len += got;
    return rc == ERR_OK && got < wanted ? ERR_CORRUPTION : rc;
}

static err_t read_file(struct reader *r, struct err *e)
{
    struct env_file *file = NULL;
    err_t rc = env_file_open(r->store->env, r->path, ENV_OPEN_READ, &file, e);
    if (rc == ERR_OK)
        rc = read_up_to(r, file, CHANGES_BLOCK_BYTES_MAX, e);
    if (rc == ERR_OK && r->records.len == CHANGES_BLOCK_BYTES_MAX) {
        uint64_t first = CHANGES_RECORD_HEAD + (uint64_t)load_u32(r->records.data);
        rc = first > r->records.len ? read_up_to(r, file, first, e) : ERR_OK;
    }
    env_file_close(file);
    return rc == ERR_NOT_FOUND ? ERR_CORRUPTION : rc;
}

/* ERR_CORRUPTION: there is no record at the cursor. */
static err_t read_records(struct reader *r, struct err *e)
{
    struct storage_changes_cursor *cursor = r->cursor;
    struct backup_change change;
    env_lock_enter(r->store->changes.lock);
    err_t rc = find_block(r) ? ERR_OK : ERR_NOT_FOUND;
    env_lock_leave(r->store->changes.lock);
    if (rc == ERR_OK && r->path != NULL)
        rc = read_file(r, e);
    uint64_t first = cursor->position;
    bool goes_on = rc == ERR_OK;
    for (struct bytes in = buf_bytes(&r->records);
         goes_on && cursor->position < cursor->end &&
         changes_take_record(&in, cursor->position, &change);) {
        cursor->position = first + r->records.len - in.len;
        goes_on = r->each == NULL || change.stamp <= cursor->from || change.stamp > cursor->to ||
                  r->each(r->user, &change);
    }
    free(r->path);
    r->path = NULL;
    buf_free(&r->records);
    return rc == ERR_OK && cursor->position == first && first < cursor->end ? ERR_CORRUPTION : rc;
}

/* Reads the whole block again, because a client may have sent a wrong position. */
static bool is_corrupt(const struct reader *failed)
{
    struct storage_changes_cursor cursor = { failed->cursor->log, failed->block, failed->block_end,
                                             .to = UINT64_MAX };
    struct reader r = { failed->store, .cursor = &cursor };
    err_t rc = ERR_OK;
    while (rc == ERR_OK && cursor.position < cursor.end)
        rc = read_records(&r, NULL);
    return rc == ERR_CORRUPTION;
}

/* Notes the result of a read. Returns true if reads of the block have failed for too long. Needs the lock. */
static bool stays_unreadable(const struct reader *r, err_t rc)
{
    struct changes *c = &r->store->changes;
    uint64_t now = env_now(r->store->env);
    if (rc == ERR_OK && c->unreadable.offset == r->block)
        c->unreadable.failures = 0;
    if (rc == ERR_OK || rc == ERR_NOT_FOUND || rc == ERR_CORRUPTION || err_is_shortage(rc))
        return false;
    if (c->unreadable.failures == 0 || c->unreadable.offset != r->block)
        c->unreadable = (struct changes_unreadable){ r->block, .since = now };
    return ++c->unreadable.failures >= UNREADABLE_FAILURES &&
           now - c->unreadable.since > UNREADABLE_NS;
}

err_t storage_changes_read(struct storage *store, struct storage_changes_cursor *cursor,
                           bool (*each)(void *user, const struct backup_change *change), void *user,
                           struct err *e)
{
    struct changes *c = &store->changes;
    struct reader r = { store, cursor, each, .user = user };
    err_t rc = read_records(&r, e);
    bool is_lost = rc == ERR_CORRUPTION && is_corrupt(&r);
    env_lock_enter(c->lock);
    is_lost = (stays_unreadable(&r, rc) || is_lost) && changes_start(c) <= r.block;
    c->has_lost_block |= is_lost;
    while (is_lost && changes_start(c) <= r.block)
        changes_drop_oldest(c);
    env_lock_leave(c->lock);
    if (is_lost)
        logger_error(store->log_to, "changes for backups were dropped: their file is unreadable",
                     logger_u64("offset", r.block), logger_text("cause", err_name(rc)));
    if (is_lost || rc == ERR_NOT_FOUND || rc == ERR_CORRUPTION)
        return err_set(e, ERR_NOT_FOUND, "the store does not have these changes any more");
    return rc == ERR_OK ? ERR_OK : err_wrap(e, ERR_UNAVAILABLE, "could not read the changes");
}
