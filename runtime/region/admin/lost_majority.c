/* Lets one replica of a region continue alone (lost_majority.h). */
#include "region/lost_majority.h"

#include <stdlib.h>

#include "base/must.h"
#include "base/u64.h"
#include "region_int.h"
#include "storage/damage.h"
#include "storage/rows.h"

#define ID(x) ((unsigned long long)(x))

/* ---- The log ------------------------------------------------------------------------------ */

/* Returns true if the replica would delete itself when it applies this entry. */
static bool is_own_removal(const struct region *r, const struct region_entry *entry)
{
    struct raft_cc cc;
    if (entry == NULL || entry->type != RAFT_ENT_CONF ||
        raft_cc_decode(entry->data, entry->len, &cc) != ERR_OK)
        return false;
    for (unsigned i = 0; i < cc.n; i++)
        if (cc.change[i].kind == RAFT_CC_REMOVE && cc.change[i].id == r->peer)
            return true;
    return false;
}

/* Returns true if the next entry to apply changes the region's version, and is not known to be committed. */
static bool is_at_uncommitted_change(struct region *r)
{
    if (r->applied >= raft_last(r->raft) || r->applied < raft_commit(r->raft))
        return false;
    const struct region_entry *entry = region_payload(r, r->applied + 1);
    if (entry == NULL)
        return false;
    struct raft_ent ent = region_entry_ent(entry);
    return region_admin_changes_version(&r->meta, &ent);
}

/* Returns true if the replica has applied all entries that region_commit_log() commits. region_make_sole() deals with
 * the rest. */
static bool has_applied_log(struct region *r)
{
    return r->applied >= raft_last(r->raft) || is_at_uncommitted_change(r) ||
           is_own_removal(r, region_payload(r, r->applied + 1));
}

bool region_log_is_applied(struct region_store *rs, uint64_t region)
{
    struct region *r = region_find(rs, region);
    return r != NULL && has_applied_log(r);
}

raft_index region_uncommitted_change(struct region_store *rs, uint64_t region)
{
    struct region *r = region_find(rs, region);
    return r != NULL && is_at_uncommitted_change(r) ? r->applied + 1 : 0;
}

/* Returns true if region_commit_log() may commit the entry now. */
static bool may_commit(const struct region *r, const struct region_entry *entry,
                       raft_index committed)
{
    struct raft_ent ent = region_entry_ent(entry);
    if (ent.type == RAFT_ENT_CONF)
        return !is_own_removal(r, entry);
    if (ent.index <= committed || !region_admin_is_entry(&ent))
        return true;
    /* A change that the region refuses does no harm. That is known only when all earlier entries are applied. */
    return ent.index == r->applied + 1 && !region_admin_changes_version(&r->meta, &ent);
}

err_t region_commit_log(struct region_store *rs, uint64_t region, raft_index last,
                        raft_index committed, struct err *e)
{
    struct region *r = region_find(rs, region);
    const struct region_entry *entry;
    raft_term term;
    if (r == NULL)
        return err_set(e, ERR_REGION_NOT_FOUND, "region %llu is not on this store", ID(region));
    if (raft_last(r->raft) != last || raft_role(r->raft) == RAFT_LEADER)
        return err_set(e, ERR_FAILED_PRECONDITION,
                       "the log of region %llu has changed since the recovery was planned",
                       ID(region));
    /* If an entry is not in memory, region_payload() has it read from the log, and a later call commits it. */
    raft_index commit_to = r->applied;
    while (commit_to < last && (entry = region_payload(r, commit_to + 1)) != NULL &&
           may_commit(r, entry, committed))
        commit_to++;
    region_schedule(r);
    if (commit_to == r->applied || !raft_term_of(r->raft, commit_to, &term))
        return ERR_OK;
    err_t rc = raft_commit_known(r->raft, commit_to, term);
    return rc == ERR_OK ? ERR_OK
                        : err_set(e, rc, "the log of region %llu cannot be committed", ID(region));
}

void region_drop_old(struct region_store *rs, uint64_t region)
{
    const struct region *r = region_find(rs, region);
    if (r != NULL)
        region_removed(rs, region, r->peer, REGION_ENDED);
}

/* ---- Ids ---------------------------------------------------------------------------------- */

uint64_t region_greatest_id(struct region_store *rs)
{
    uint64_t id = 0;
    for (size_t i = 0; i < rs->ranges.count; i++) {
        const struct region *r = rs->ranges.items[i]->region;
        if (r != NULL)
            id = u64_max(id, u64_max(r->meta.id, r->peer));
    }
    map_for_each(removed, &rs->tombstones) {
        const struct region_tombstone *gone = removed->value;
        id = u64_max(id, u64_max(removed->id, gone->peer == REGION_ENDED ? 0 : gone->peer));
    }
    map_for_each(uninit, &rs->uninit)
        id = u64_max(id, uninit->id);
    return id;
}

/* ---- Checks ------------------------------------------------------------------------------- */

static struct storage_range keys_of(const struct region_sole *w)
{
    return (struct storage_range){ w->start, w->end, w->end_unbounded, w->region };
}

/* Returns true if the range of `meta` contains the whole range of `w`. */
static bool contains(const struct region_meta *meta, const struct region_sole *w)
{
    return bytes_compare(buf_bytes(&meta->start), w->start) <= 0 &&
           (meta->end_unbounded ||
            (!w->end_unbounded && bytes_compare(w->end, buf_bytes(&meta->end)) <= 0));
}

/* Returns true if an earlier call of region_make_sole() has already changed or created the region `w`. */
static bool is_done(struct region_store *rs, const struct region_sole *w)
{
    const struct region *r = region_find(rs, w->region);
    return r != NULL && r->meta.conf_ver >= w->conf_ver;
}

/* A start keeps only a limited amount of log entries in memory. Reads all uncommitted entries of the replica, if it has
 * no others to apply. `r` NULL: does nothing. */
static err_t load_uncommitted(struct region *r, struct err *e)
{
    enum { READ_ENTRIES_MAX = 256, READ_BYTES_MAX = 1 << 20 };
    struct raft_ent ents[READ_ENTRIES_MAX];
    err_t rc = ERR_OK;
    if (r == NULL || r->applied < raft_commit(r->raft))
        return ERR_OK;
    for (raft_index next = r->applied + 1, last = raft_last(r->raft);
         rc == ERR_OK && next <= last;) {
        struct buf bytes = { 0 };
        uint32_t n = 0;
        rc = storage_entries(r->rs->store, r->meta.id, next, last + 1, READ_BYTES_MAX,
                             READ_ENTRIES_MAX, &bytes, ents, &n, e);
        for (uint32_t i = 0; rc == ERR_OK && i < n; i++) {
            struct region_entry *entry = region_entry_copy(&ents[i]);
            if (entry == NULL)
                rc = err_set(e, ERR_NOMEM, "no memory for the log of region %llu", ID(r->meta.id));
            else
                region_entries_push(&r->log.entries, entry);
        }
        buf_free(&bytes);
        next += n;
    }
    return rc;
}

/* Returns NULL if the replica is as planned and has nothing left to apply. Otherwise returns what is wrong. */
static const char *check_replica(struct region *r, const struct region_sole *w)
{
    if (r == NULL || r->peer != w->peer)
        return "the replica is not here any more";
    if (raft_last(r->raft) != w->last)
        return "its log has changed";
    if (!has_applied_log(r))
        return "it has not applied its whole log";
    return contains(&r->meta, w) ? NULL : "it has other keys";
}

static const struct region_sole *find_wanted(const struct region_sole *wanted, size_t count,
                                             uint64_t region)
{
    for (size_t i = 0; i < count; i++)
        if (wanted[i].region == region)
            return &wanted[i];
    return NULL;
}

/* Returns NULL if this store can create the new region: no region here has its keys, or a replica in `wanted` gives
 * them up. Otherwise returns why it cannot. */
static const char *check_new(struct region_store *rs, const struct region_sole *w,
                             const struct region_sole *wanted, size_t count)
{
    struct storage_range keys = keys_of(w);
    size_t i = region_ranges_first(&rs->ranges, keys.start);
    if (i == rs->ranges.count || !region_ranges_overlap(&rs->ranges.items[i]->keys, &keys))
        return NULL;
    const struct region *owner = rs->ranges.items[i]->region;
    const struct region_sole *other =
        owner != NULL ? find_wanted(wanted, count, owner->meta.id) : NULL;
    /* `last` is not 0: the owner is an existing replica that continues, and gives up keys */
    return other != NULL && !other->refused && other->last != 0 && contains(&owner->meta, w)
               ? NULL
               : "another region has these keys";
}

static void refuse(const struct region_store *rs, struct region_sole *w, const char *why)
{
    w->refused = true;
    logger_warn(rs->log, "a region was not recovered: recover it again",
                logger_u64("region", w->region), logger_text("reason", why));
}

/* Refuses the wanted regions that no longer fit this store. Checks replicas first: a new region may need keys that a
 * replica gives up. */
static void check_all(struct region_store *rs, struct region_sole *wanted, size_t count)
{
    const char *why;
    /* existing replicas (`last` is not 0) */
    for (size_t i = 0; i < count; i++)
        if (wanted[i].last != 0 && !is_done(rs, &wanted[i]) &&
            (why = check_replica(region_find(rs, wanted[i].region), &wanted[i])) != NULL)
            refuse(rs, &wanted[i], why);
    /* new regions */
    for (size_t i = 0; i < count; i++)
        if (wanted[i].last == 0 && !is_done(rs, &wanted[i]) &&
            (why = check_new(rs, &wanted[i], wanted, count)) != NULL)
            refuse(rs, &wanted[i], why);
}

/* ---- Writing ------------------------------------------------------------------------------ */

static int by_start(const void *a, const void *b)
{
    return bytes_compare(((const struct region_sole *)a)->start,
                         ((const struct region_sole *)b)->start);
}

/* Deletes those rows of the replica `old` that no region in `wanted` gets: newer regions on other stores have their
 * keys. `wanted` is sorted by start keys. */
static err_t delete_rows_given_up(struct region_store *rs, const struct region_meta *old,
                                  const struct region_sole *wanted, size_t count, struct err *e)
{
    struct storage_range rest = { .start = buf_bytes(&old->start),
                                  .end = buf_bytes(&old->end),
                                  .end_unbounded = old->end_unbounded };
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < count; i++) {
        if (wanted[i].refused || !contains(old, &wanted[i]))
            continue;
        struct storage_range gap = { .start = rest.start, .end = wanted[i].start };
        if (bytes_compare(gap.start, gap.end) < 0)
            rc = storage_delete_range(rs->store, &gap, e);
        if (wanted[i].end_unbounded)
            return rc;
        rest.start = wanted[i].end;
    }
    bool more = rest.end_unbounded || bytes_compare(rest.start, rest.end) < 0;
    return rc == ERR_OK && more ? storage_delete_range(rs->store, &rest, e) : rc;
}

/* Adds to `apply` the entries that region_commit_log() has left out: the replica's own removal or an uncommitted
 * change, and the entries after it. Only the writes after a removal have an effect, and only if the region keeps its
 * whole range. Otherwise newer regions have some of the keys, and these old writes must not change them. */
static err_t add_writes(struct region *r, const struct region_sole *w, struct storage_apply *apply)
{
    const struct region_entry *entry;
    const struct region_meta *meta = &r->meta;
    bool keeps_whole_range = bytes_equal(buf_bytes(&meta->start), w->start) &&
                             bytes_equal(buf_bytes(&meta->end), w->end) &&
                             meta->end_unbounded == w->end_unbounded;
    bool writes_count = keeps_whole_range && !is_at_uncommitted_change(r);
    err_t rc = ERR_OK;
    uint32_t slot;
    for (raft_index i = r->applied + 1;
         rc == ERR_OK && i <= w->last && (entry = region_payload(r, i)) != NULL; i++) {
        struct raft_ent ent = region_entry_ent(entry);
        bool has_effect = writes_count && !region_admin_is_entry(&ent);
        /* An entry changes rows only if it was proposed for the region version that is passed here. So with version 0
         * it only advances the applied index. */
        rc = storage_apply_entry(apply, meta->id, &ent, has_effect ? meta->version : 0, &slot);
    }
    return rc;
}

/* Adds the first applied index of a new region to `apply`. If the region takes over keys of a replica, it also gets the
 * deduplication records, because clients may repeat writes to these keys. */
static err_t add_new_region(struct region_store *rs, const struct region_sole *w,
                            struct storage_apply *apply)
{
    struct storage_range keys = keys_of(w);
    size_t i = region_ranges_first(&rs->ranges, keys.start);
    err_t rc = storage_apply_snapshot(apply, w->region, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM,
                                      region_hlc(rs));
    if (rc == ERR_OK && i < rs->ranges.count &&
        region_ranges_overlap(&rs->ranges.items[i]->keys, &keys))
        storage_apply_take_over(apply, rs->ranges.items[i]->region->meta.id);
    return rc;
}

/* Adds the region's new meta to `apply`: the only replica is on this store.
 *
 * The lost replicas may have merged the region with its right neighbour. So the region counts as one that may have
 * missed a merge, and a fence from before the recovery stays (merge.c). The stamp does not come from the wall clock,
 * which may be wrong. The meta gets the stamp too, so that snapshots pass it on. */
static err_t add_meta(struct region_store *rs, const struct region_sole *w,
                      struct storage_apply *apply)
{
    struct buf bytes = { 0 };
    struct region_meta meta = { .id = w->region,
                                .conf_ver = w->conf_ver,
                                .version = w->version,
                                .conf = { .n = 1, .voters = 1, .id = { w->peer } },
                                .store = { rs->store_id },
                                .end_unbounded = w->end_unbounded };
    uint64_t missed_until = u64_max(hlc_last(&rs->clock.hlc), w->fence_hlc);
    region_meta_record_entry(&meta, missed_until, /* merged_with */ 0);
    err_t rc = buf_append(&meta.start, w->start);
    if (rc == ERR_OK)
        rc = buf_append(&meta.end, w->end);
    if (rc == ERR_OK)
        rc = region_meta_encode(&meta, &bytes);
    if (rc == ERR_OK)
        rc = storage_apply_meta(apply, w->region, buf_bytes(&bytes));
    if (rc == ERR_OK)
        rc = storage_apply_snapshot_hlc(apply, w->region, missed_until);
    region_meta_free(&meta);
    buf_free(&bytes);
    return rc;
}

/* Deletes the rows that no region of this store will have, and all rows in the range of a new region that begins
 * empty. */
static err_t delete_rows(struct region_store *rs, const struct region_sole *wanted, size_t count,
                         struct err *e)
{
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < count; i++) {
        const struct region_sole *w = &wanted[i];
        struct storage_range keys = keys_of(w);
        size_t at = region_ranges_first(&rs->ranges, keys.start);
        bool overlaps_replica =
            at < rs->ranges.count && region_ranges_overlap(&rs->ranges.items[at]->keys, &keys);
        if (w->refused || is_done(rs, w))
            continue;
        if (w->last != 0) /* an existing replica */
            rc = delete_rows_given_up(rs, &region_find(rs, w->region)->meta, wanted, count, e);
        else if (!overlaps_replica)
            rc = storage_delete_range(rs->store, &keys, e);
    }
    return rc;
}

/* A replica that has missed a split leaves the rows of the right half behind, until a snapshot of that half replaces
 * them. If that half is lost, the snapshot will be of an empty region. */
static err_t keep_rows_without_replica(struct region_store *rs, struct err *e)
{
    struct storage_range *gaps = must_calloc(rs->ranges.count + 1, sizeof *gaps),
                         rest = { .start = BYTES(""), .end_unbounded = true };
    size_t count = 0;
    bool has_rest = true;
    for (size_t i = 0; i < rs->ranges.count; i++) {
        const struct storage_range *keys = &rs->ranges.items[i]->keys;
        if (bytes_compare(rest.start, keys->start) < 0)
            gaps[count++] = (struct storage_range){ .start = rest.start, .end = keys->start };
        rest.start = keys->end;
        has_rest = !keys->end_unbounded;
    }
    if (has_rest)
        gaps[count++] = rest;
    err_t rc = storage_keep_rows(rs->store, gaps, count, e);
    free(gaps);
    return rc;
}

err_t region_make_sole(struct region_store *rs, struct region_sole *wanted, size_t count,
                       struct err *e)
{
    err_t rc = keep_rows_without_replica(rs, e), add_rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && i < count; i++)
        rc = load_uncommitted(region_find(rs, wanted[i].region), e);
    if (rc != ERR_OK)
        return rc;
    struct storage_apply *apply = storage_apply_new(rs->store);
    qsort(wanted, count, sizeof *wanted, by_start);
    check_all(rs, wanted, count);
    rc = delete_rows(rs, wanted, count, e);
    for (size_t i = 0; rc == ERR_OK && add_rc == ERR_OK && i < count; i++) {
        if (wanted[i].refused || is_done(rs, &wanted[i]))
            continue;
        if (wanted[i].last != 0) /* an existing replica */
            add_rc = add_writes(region_find(rs, wanted[i].region), &wanted[i], apply);
        else
            add_rc = add_new_region(rs, &wanted[i], apply);
        if (add_rc == ERR_OK)
            add_rc = add_meta(rs, &wanted[i], apply);
        logger_warn(rs->log, "a region continues with the replica on this store alone",
                    logger_u64("region", wanted[i].region),
                    logger_u64("log_index", wanted[i].last));
    }
    if (add_rc != ERR_OK)
        rc = err_set(e, add_rc, "no memory for the metas of the recovered regions");
    if (rc == ERR_OK)
        rc = storage_apply_run(rs->store, apply, e);
    storage_apply_free(apply);
    return rc == ERR_OK ? storage_make_durable(rs->store, e) : rc;
}
