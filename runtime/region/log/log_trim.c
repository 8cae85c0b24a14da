/* Shortens the Raft logs of regions: deletes entries that are applied and that all members have. A member that is too
 * far behind is not waited for: it gets a snapshot.
 *
 *   the store's log is short           entries that a member lacks are kept
 *   it is long                         they are kept in the regions where they cost less than a snapshot
 *   storage_log_exceeds() a limit      they are deleted
 *
 * They are also deleted if the member has no room for them, and a snapshot would free its disk, or if they take the
 * room that this store needs for its compactions. */
#include "region_int.h"

#include <assert.h>

#include "base/container.h"
#include "base/duration.h"
#include "storage/disk_account.h"
#include "storage/retention.h"

/* A log that stays too long is reported once. Before the next warning, its length must be normal for this time. */
#define LENGTH_WARNING_INTERVAL_NS (60000 * MS)
/* The leader gives up on a third replica that takes no entry for so many election timeouts. */
enum { AWAITED_ELECTIONS = 60 };

void region_log_find_replicated(struct region *r)
{
    if (r->role != RAFT_LEADER)
        return;
    raft_index lowest_match = raft_replicated(r->raft);
    if (lowest_match == UINT64_MAX)
        /* there is no other member, and a new one would get a snapshot */
        lowest_match = r->applied;
    if (lowest_match > r->log.replicated)
        r->log.replicated = lowest_match;
}

/* While two replicas differ, no snapshot is completed (confirm.h). A third one that fell behind the log could then
 * neither catch up nor decide between them. Returns the index after which the leader keeps its entries for that. */
static raft_index awaited_index(const struct region *r)
{
    struct region_store *rs = r->rs;
    struct raft_status s;
    raft_index floor = UINT64_MAX;
    /* a snapshot that is under way may yet find a difference */
    bool may_differ = r->compare.differing > 0 || region_snapshot_floor(r) != UINT64_MAX;
    if (!may_differ || r->role != RAFT_LEADER || rs->stats.disk_full)
        return floor;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++) {
        raft_index match = s.peers[i].match;
        uint64_t store = region_meta_store(&r->meta, s.conf.id[i]);
        bool lags = store != 0 && store != rs->store_id && match != 0 && match < r->applied;
        if (lags && match + 1 >= s.first && match < floor)
            floor = match;
    }
    return floor;
}

/* Like awaited_index(), but a member that stands still must not fill the leader's disk. */
static raft_index dispute_floor(struct region *r)
{
    struct region_store *rs = r->rs;
    raft_index index = awaited_index(r);
    if (index != r->log.awaited)
        r->log.awaited_until = rs->ticks + (uint64_t)AWAITED_ELECTIONS * rs->config.election_ticks;
    r->log.awaited = index;
    return rs->ticks < r->log.awaited_until ? index : UINT64_MAX;
}

/* Returns true if the entries that members lack cost less than the snapshots that they would get instead. */
static bool log_is_cheaper(const struct region *r)
{
    if (r->log.replicated < r->log.released)
        return false; /* a snapshot is needed anyway */
    /* a member that skips a split needs snapshots of all regions that have come from it */
    return r->log.replicated < r->log.splits_end || !r->load.is_known ||
           storage_log_bytes_after(r->rs->store, r->meta.id, r->log.replicated) <=
               region_load_bytes(&r->load) + r->rs->config.limits.part_bytes;
}

/* A full store that has no room for the next values never gets to the deletes after them. Returns true if a member may
 * be stuck like that, because the region has shrunk meanwhile. Called every second. */
static bool snapshot_frees_member(struct region *r)
{
    enum { SHRUNK_SHARE = 8 };
    struct region_store *rs = r->rs;
    bool is_full = false, is_stuck = false;
    bool may_wait = rs->maintenance.disk.others_are_short && r->log.replicated < r->applied &&
                    r->log.replicated >= r->log.released;
    for (unsigned i = 0; may_wait && i < r->meta.conf.n; i++) {
        if (r->meta.store[i] == rs->store_id)
            continue;
        const struct region_link *link = region_link_of(rs, r->meta.store[i]);
        is_full |= link->disk.is_full;
        is_stuck |= link->disk.is_full && link->disk.falls_behind && !link->lost;
    }
    uint64_t bytes = r->load.size.bytes;
    if (!is_full || bytes > r->log.peak_bytes || r->meta.version != r->log.peak_version) {
        r->log.peak_bytes = bytes;
        r->log.peak_version = r->meta.version;
    }
    return is_stuck && r->log.peak_bytes - bytes > r->log.peak_bytes / SHRUNK_SHARE;
}

/* Lets the log delete entries that are durable in the engine and that all members have. Entries that a member lacks are
 * kept on every replica, because each replica may become the leader and have to send them. There are two exceptions, in
 * which the member gets a snapshot instead: it lacks more than behind_max entries, or `prefers_snapshot`. While a
 * snapshot is being sent, all entries after it are kept, because its receiver needs them next. */
static void release_entries(struct region *r, bool prefers_snapshot)
{
    struct region_store *rs = r->rs;
    raft_index release_to = storage_durable_index(rs->store, r->meta.id),
               snapshot_index = region_snapshot_floor(r), dispute_index = dispute_floor(r);
    raft_index replicated = r->log.replicated, behind_max = rs->config.behind_max;
    raft_index keep_after = r->applied > behind_max ? r->applied - behind_max : 0;
    raft_term term;
    bool keeps_all = region_damage_keeps_log(r);
    if (replicated < keep_after && !keeps_all)
        replicated = keep_after;
    if ((!prefers_snapshot || keeps_all) && replicated < release_to)
        release_to = replicated;
    if (snapshot_index < release_to)
        release_to = snapshot_index;
    if (dispute_index < release_to)
        release_to = dispute_index;
    if (release_to == 0 && r->meta.conf.learners != 0 && r->applied > 0)
        /* A learner without rows needs a snapshot. Raft offers one only if the log lacks entry 1, so entry 1 is
         * dropped. */
        (void)!raft_compacted(r->raft, 1);
    /* no entries are released until snapshot/install.c has removed the record SNAPSHOT */
    if (r->log.has_snapshot)
        return;
    /* The member that knows the outcome of the merge must be able to catch up from the log. After a snapshot it would
     * be in doubt too, and the right region would stay fenced. */
    if (r->merge.in_doubt)
        return;
    if (release_to == 0 || !raft_term_of(r->raft, release_to, &term) ||
        raft_compacted(r->raft, release_to) != ERR_OK)
        return;
    assert(r->log.released <= release_to && release_to <= r->applied);
    assert(release_to <= snapshot_index && (!keeps_all || release_to <= r->log.replicated));
    storage_release(rs->store, r->meta.id, release_to, term);
    r->log.released = release_to;
}

/* Returns true if a long log must be given up, and warns about it. */
static bool log_exceeds_limit(struct region_store *rs, uint64_t pinning_region)
{
    uint64_t now = env_now(rs->env), available = rs->stats.disk_available,
             needed = disk_account_full_below(storage_account(rs->store));
    const char *limit =
        storage_log_exceeds(rs->store, rs->maintenance.storage.engine.approximate_bytes,
                            rs->stats.disk_full || available < needed ? 0 : available - needed);
    if (limit == NULL)
        return false;
    if (now >= rs->maintenance.next_length_warning_ns)
        logger_warn(rs->log, "the log is long: members that are behind will get snapshots",
                    logger_u64("segments", rs->maintenance.storage.segments),
                    logger_u64("region", pinning_region), logger_text("limit", limit));
    rs->maintenance.next_length_warning_ns = now + LENGTH_WARNING_INTERVAL_NS;
    return true;
}

/* Frees the memory of entries that are durable in the log, even if they are not applied yet. They are read back when
 * they are needed. */
static void free_entries(struct region *r)
{
    struct raft_status s;
    raft_status(r->raft, &s);
    region_entries_drop(&r->log.entries, s.stable);
}

static bool log_blocks_compactions(const struct region_store *rs)
{
    enum { SEGMENTS_MIN = 3, RESTING_LOOKS = 3 };
    const struct disk_account *a = storage_account(rs->store);
    return rs->maintenance.storage.segments >= SEGMENTS_MIN && a->idle_looks >= RESTING_LOOKS &&
           a->total != 0 && a->available < a->at_rest;
}

void region_log_trim_tick(struct region_store *rs)
{
    uint64_t cached_bytes = 0, pinning_region;
    bool cache_is_full = rs->stats.cache_bytes > rs->config.cache_bytes;
    bool is_long = storage_log_is_long(rs->store, &pinning_region) || log_blocks_compactions(rs);
    bool is_too_long = is_long && log_exceeds_limit(rs, pinning_region);
    region_merge_find_doubts(rs);
    list_for_each(node, &rs->busy) { /* idle regions have no entries in memory */
        struct region *r = container_of(node, struct region, busy);
        if (cache_is_full && r->role != RAFT_LEADER &&
            r->log.entries.bytes > rs->config.limits.keep_bytes)
            free_entries(r);
        cached_bytes += r->log.entries.bytes;
        region_window_trim(r);
        region_log_find_replicated(r);
        release_entries(r, snapshot_frees_member(r) ||
                               (is_long && (is_too_long || !log_is_cheaper(r)) &&
                                !region_disk_space_awaits_members(r)));
    }
    rs->stats.cache_bytes = cached_bytes;
}
