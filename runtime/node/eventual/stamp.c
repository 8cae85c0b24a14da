/* Stamps of writes in eventual namespaces.
 *
 * They follow the store's hybrid logical clock, but do not raise it. A store that reaches no other store after its
 * start cannot know whether its wall clock is right. If the wall clock is a day ahead, and stamps raised the hybrid
 * logical clock, other stores would refuse this store's messages for a day, even after the wall clock is set right.
 *
 *   wall clock a day ahead, no other store in reach:   a put gets a stamp of tomorrow --> pending
 *   wall clock right, other stores in reach:           the leader refuses the stamp --> a new stamp of now --> log
 *
 * If the write kept its first stamp, it would stay pending until tomorrow, and then win against everything that was
 * written meanwhile. */
#include <assert.h>

#include "base/hlc.h"
#include "base/must.h"
#include "eventual_int.h"
#include "node_int.h"

/* limit of the writes that get new stamps in one turn, in bytes; a batch of the journal has at most 16 MiB */
enum { RENEWED_BYTES = 8 << 20 };

/* Returns the greatest stamp whose milliseconds are at most `ms` ahead of this store's clock. */
static uint64_t stamp_ahead(const struct node_eventual *v, uint32_t ms)
{
    return hlc_pack(hlc_physical(region_hlc(v->node->regions)) + ms, HLC_LOGICAL_MAX);
}

/* Returns the greatest stamp that is not too far ahead: region_hlc_observe() refuses greater ones. */
static uint64_t stamp_max(const struct node_eventual *v)
{
    return stamp_ahead(v, v->node->config.hlc.max_offset_ms);
}

/* Accepts a client's stamp only if leaders accept it too, because this store's later writes get greater stamps. If the
 * stamp is ahead by more than half of max_offset_ms, it must match the clock of another store (region_hlc_check()). */
err_t eventual_observe(struct node_eventual *v, uint64_t stamp, struct err *e)
{
    err_t rc = ERR_OK;
    if (stamp > stamp_max(v))
        rc = region_hlc_observe(v->node->regions, stamp, e);
    else if (stamp > stamp_ahead(v, v->node->config.hlc.max_offset_ms / 2))
        rc = region_hlc_check(v->node->regions, stamp, e);
    if (rc != ERR_OK)
        return rc;
    v->last_stamp = stamp > v->last_stamp ? stamp : v->last_stamp;
    return ERR_OK;
}

err_t eventual_next_stamp(struct node_eventual *v, uint64_t *ret, struct err *e)
{
    uint64_t now = region_hlc(v->node->regions);
    if (v->last_stamp > stamp_max(v) || v->last_stale_file != 0)
        return err_set(
            e, ERR_UNAVAILABLE,
            "the clock of this machine is behind the last writes of this store: try another node");
    *ret = v->last_stamp = (now > v->last_stamp ? now : v->last_stamp) + 1;
    return ERR_OK;
}

uint64_t node_eventual_hlc(void *self, uint64_t region, uint32_t ns, struct bytes key)
{
    const struct node_eventual *v = self;
    (void)region, (void)ns, (void)key;
    uint64_t now = region_hlc_certain(v->node->regions);
    return now > v->last_stamp ? now : v->last_stamp;
}

/* ---- New stamps --------------------------------------------------------------------------- */

/* Appends the body of a write, with a new stamp. */
static void put_renewed(struct buf *body, const struct eventual_write *w, uint64_t stamp)
{
    struct eventual_row row = w->row;
    row.stamp = stamp;
    /* For a delete, `deleted_at` is its own stamp. For a put, it must be lower than the put's stamp. */
    if (row.merges && row.deleted)
        row.deleted_at = stamp;
    else if (row.deleted_at >= stamp)
        row.deleted_at = stamp - 1;
    /* The row also records the stamps of the puts that were merged into it. These may be too far ahead as well, so all
     * those puts now count as written at `stamp`. */
    if (row.merged_to != 0 || row.recent.len > 0) {
        row.merged_to = stamp;
        row.recent = bytes_from("", 0);
    }
    eventual_put_body(body, load_u32_be(w->key.data), eventual_user_key(w), &row);
}

/* Gives a write a new stamp, and adds its new body to the journal's next batch. If the node stops before that batch is
 * synced, the next start finds the old body. */
static void renew(struct node_eventual *v, struct eventual_write *w, uint64_t stamp)
{
    struct buf body = { 0 };
    struct eventual_write *renewed;
    uint64_t file = w->file;
    put_renewed(&body, w, stamp);
    eventual_pending_remove(v->pending, w);
    err_t rc = eventual_pending_add(v->pending, buf_bytes(&body), file, &renewed);
    /* the body is valid, and the key has no other write now */
    assert(rc == ERR_OK && renewed != NULL);
    (void)rc;
    list_push_back(&v->unsent, &renewed->link);
    must(eventual_journal_add(&v->next_batch.writes, buf_bytes(&body))); /* at most RENEWED_BYTES */
    buf_free(&body);
}

/* Called in each turn. Lets this store accept and send writes again when the last journal file with old stamps is
 * removed. Any earlier would be unsafe: after a restart the store would find the old stamps and renew them a second
 * time. These writes would then win against writes that were really made later. */
static void end_renewal_if_done(struct node_eventual *v)
{
    uint64_t first_file = eventual_pending_first_file(v->pending);
    /* no renewal runs; or more writes need new stamps; or a file with old stamps may still be there */
    if (v->last_stale_file == 0 || v->stamps_refused || v->next_file_to_remove != 0 ||
        (first_file != 0 && first_file <= v->last_stale_file))
        return;
    v->last_stale_file = 0;
    v->last_stamp = v->renewed_stamp;
    v->send_due = true;
}

/* Schedules another removal of the journal files whose removal has failed, so that they are gone before the renewal
 * ends. They may have earlier writes of the renewed keys, with stamps that are too far ahead. After a restart, those
 * writes would win against the renewed ones. */
static void retry_failed_removals(struct node_eventual *v)
{
    uint64_t file;
    for (struct bytes all = buf_bytes(&v->unremoved_files); take_u64(&all, &file);)
        eventual_pending_add_file(v->pending, file);
    buf_free(&v->unremoved_files);
}

void eventual_renew_stamps(struct node_eventual *v)
{
    uint64_t highest_valid = stamp_max(v), stamp = region_hlc(v->node->regions);
    uint64_t greatest_kept = 0; /* the greatest stamp that is not replaced */
    uint64_t renewed_count = 0; /* number of writes with new stamps */
    bool has_room = true;       /* in the journal's next batch */
    end_renewal_if_done(v);
    if (v->last_stamp > highest_valid && v->last_stale_file == 0 && v->next_batch.writes.len == 0 &&
        eventual_pending_count(v->pending) == 0)
        v->last_stamp = stamp; /* no accepted write has a stamp that is too far ahead */
    if (!v->stamps_refused || v->next_batch.writes.len > 0)
        return; /* nothing to do; or accepted writes must reach the journal first, and then this is called again */
    v->stamps_refused = false;
    if (v->last_stamp <= highest_valid)
        return; /* no stamp is too far ahead: this store's clock is still wrong, or the leader's is behind */
    for (struct eventual_write *w = eventual_pending_seek(v->pending, bytes_from("", 0)), *next;
         w != NULL && has_room; w = next) {
        next = eventual_pending_next(w);
        if (w->row.stamp <= highest_valid) {
            greatest_kept = w->row.stamp > greatest_kept ? w->row.stamp : greatest_kept;
            continue;
        }
        renew(v, w, ++stamp);
        renewed_count++;
        has_room = v->next_batch.writes.len < RENEWED_BYTES;
    }
    /* without room, the remaining writes get new stamps in a later turn */
    v->stamps_refused = !has_room;
    v->renewed_stamp = stamp > greatest_kept ? stamp : greatest_kept;
    if (renewed_count == 0) {
        v->last_stamp = v->last_stale_file == 0 ? v->renewed_stamp : v->last_stamp;
        return;
    }
    retry_failed_removals(v);
    if (v->last_stale_file == 0)
        v->last_stale_file = eventual_pending_last_file(v->pending);
    v->ends_file = true; /* so that the files with the old stamps can be removed */
    logger_warn(
        v->node->log,
        "the clock was ahead when writes of eventual namespaces were accepted: they count as written now",
        logger_u64("writes", renewed_count));
}
