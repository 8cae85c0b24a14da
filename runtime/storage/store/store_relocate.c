/* Rewrites the unreleased entries of stalled regions at the end of the log. A region is stalled if it has no quorum, or
 * waits for another region. It still needs its old entries, so their segment could not be freed. Nor could any later
 * segment, because the oldest one is always freed first.
 *
 *   segment 1          2 ... 17                  18
 *   region 7: 41, 42   (other regions)           region 7: 41, 42 again      segment 1 can be freed
 *   region 9: 12                                 region 9: 12 again
 *
 * All unreleased entries of a region are rewritten in one batch, so a crash never leaves only a part of the copy.
 * Regions with few entries share a batch. A region with many entries gets a batch of its own, of up to
 * WAL_BATCH_LARGEST bytes. */
#include <stdlib.h>

#include "env/marks.h"
#include "store_int.h"

enum {
    READ_BYTES = 4 << 20,  /* bytes of one read */
    ENTRIES_MAX = 1 << 20, /* a region with more unreleased entries is not rewritten */
};

/* All unreleased entries of a region, and its hard state. */
struct log_suffix {
    uint64_t region;
    struct raft_hs hs;
    raft_index first, last;
    bool too_large; /* an earlier call has found the entries too large to be rewritten */
};

/* Finds the next region that has unreleased entries in the oldest segment. The search begins at position `*next` of the
 * segment's list of regions, and sets `*next` to the position of the region. False: there is none. */
static bool find_suffix(struct storage *store, size_t *next, struct log_suffix *ret)
{
    raft_index index;
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *holder = wal_index_next_holder(&store->wal_index, next, &index);
    if (holder != NULL)
        *ret = (struct log_suffix){ .region = holder->id,
                                    .hs = holder->hs,
                                    .first = holder->released + 1,
                                    .last = holder->last,
                                    .too_large = holder->too_large_from == holder->released + 1 };
    env_lock_leave(store->wal_index_lock);
    return holder != NULL;
}

/* True if the entries should be rewritten: the region has applied none of them, and they are neither too many nor too
 * large. A region that applies its entries needs no rewrite, because it will release them soon. */
static bool should_rewrite(struct storage *store, const struct log_suffix *suffix)
{
    struct layout_apply_state applied;
    progress_applied(store->progress, suffix->region, &applied);
    return applied.index < suffix->first && suffix->last - suffix->first < ENTRIES_MAX &&
           !suffix->too_large;
}

/* Marks the entries as too large to be rewritten, and returns ERR_TOO_LARGE. Marked entries are not read again, because
 * writers wait during such a read. */
static err_t set_too_large(struct storage *store, const struct log_suffix *suffix)
{
    env_lock_enter(store->wal_index_lock);
    wal_index_region(&store->wal_index, suffix->region)->too_large_from = suffix->first;
    env_lock_leave(store->wal_index_lock);
    return ERR_TOO_LARGE;
}

/* Reads all entries of `suffix` into `ents`, and their payloads into `bytes`. ERR_TOO_LARGE: see set_too_large(). */
static err_t read_suffix(struct storage *store, const struct log_suffix *suffix, struct buf *bytes,
                         struct raft_ent *ents, struct err *e)
{
    uint32_t count = (uint32_t)(suffix->last - suffix->first + 1);
    for (uint32_t n = 0, read_now = 0; n < count; n += read_now) {
        err_t rc = storage_entries(store, suffix->region, suffix->first + n, suffix->last + 1,
                                   READ_BYTES, count - n, bytes, ents + n, &read_now, e);
        if (rc != ERR_OK)
            return rc;
        if (bytes->len + (size_t)count * WAL_ENTRY_HEADER > store->relocate_bytes_max)
            return set_too_large(store, suffix);
    }
    /* points the entries to their payloads anew, because a later read may have moved `bytes` */
    size_t at = 0;
    for (uint32_t i = 0; i < count; at += ents[i++].len)
        ents[i].data = ents[i].len > 0 ? bytes->data + at : NULL;
    return ERR_OK;
}

/* Adds the entries to `records`, which borrow `bytes` until they are written. ERR_TOO_LARGE: the batch has no room, or
 * the entries are too large to be rewritten. */
static err_t add_suffix(struct storage *store, const struct log_suffix *suffix,
                        struct storage_records *records, struct buf *bytes, struct err *e)
{
    env_mark(store->env, ENV_MARK_LOG_RELOCATED);
    uint32_t count = (uint32_t)(suffix->last - suffix->first + 1);
    struct raft_ent *ents = malloc(count * sizeof *ents);
    err_t rc = ents != NULL ? read_suffix(store, suffix, bytes, ents, e) : ERR_NOMEM;
    if (rc == ERR_OK)
        rc = storage_records_append(records, suffix->region, suffix->hs, ents, count);
    free(ents);
    return rc;
}

err_t store_relocate_stalled(struct storage *store, bool *moved, struct err *e)
{
    struct storage_records *records = store_records_large(store);
    uint32_t at_once = store->config.limits.relocate_regions;
    struct buf *bytes = calloc(at_once, sizeof *bytes); /* payloads, per region */
    size_t next = 0;
    struct log_suffix suffix;
    err_t rc = bytes != NULL ? ERR_OK : ERR_NOMEM;
    for (unsigned used = 0; rc == ERR_OK && used < at_once && find_suffix(store, &next, &suffix);
         next++)
        if (should_rewrite(store, &suffix))
            rc = add_suffix(store, &suffix, records, &bytes[used++], e);
    /* ERR_TOO_LARGE only ends the loop; the records collected so far are still written. Either the batch is full, or
     * set_too_large() has marked the last region's entries, so that later calls skip them. */
    if (rc == ERR_TOO_LARGE)
        rc = ERR_OK;
    *moved = rc == ERR_OK && !storage_records_empty(records);
    if (*moved)
        rc = store_write_records(store, records, e);
    for (unsigned n = 0; bytes != NULL && n < at_once; n++)
        buf_free(&bytes[n]);
    free(bytes);
    storage_records_free(records);
    return rc;
}
