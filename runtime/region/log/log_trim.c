/* Shortens the Raft logs of regions: deletes entries that are applied and that all members have. A member that is too
 * far behind is not waited for: it gets a snapshot. */
#include "region_int.h"

#include "base/container.h"
#include "base/duration.h"

/* A log that stays too long is reported once. Before the next warning, its length must be normal for this time. */
#define LENGTH_WARNING_INTERVAL_NS (60000 * MS)
/* The leader gives up on a third replica that takes no entry for so many election timeouts. */
enum { AWAITED_ELECTIONS = 60 };

/* On the leader: finds the last entry that all members have. The followers get its index with the leader's messages. */
static void find_replicated(struct region *r)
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
    if (!may_differ || !rs->confirmations.are_allowed || r->role != RAFT_LEADER ||
        rs->stats.disk_full)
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

/* Lets the log delete entries that are durable in the engine and that all members have. Entries that a member lacks are
 * kept on every replica, because each replica may become the leader and have to send them. There are two exceptions, in
 * which the member gets a snapshot instead: it lacks more than behind_max entries, or the log is too long. While a
 * snapshot is being sent, all entries after it are kept, because its receiver needs them next. */
static void release_entries(struct region *r, bool log_is_long)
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
    if ((!log_is_long || keeps_all) && replicated < release_to)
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
    storage_release(rs->store, r->meta.id, release_to, term);
    r->log.released = release_to;
}

/* Returns true if the log is too long, and warns about it. */
static bool log_is_long(struct region_store *rs)
{
    uint64_t pinning_region = 0, now = env_now(rs->env);
    if (!storage_log_is_long(rs->store, &pinning_region))
        return false;
    if (now >= rs->maintenance.next_length_warning_ns)
        logger_warn(rs->log, "the log is long: members that are behind will get snapshots",
                    logger_u64("segments", rs->maintenance.storage.segments),
                    logger_u64("region", pinning_region));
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

void region_log_trim_tick(struct region_store *rs)
{
    uint64_t cached_bytes = 0;
    bool cache_is_full = rs->stats.cache_bytes > rs->config.cache_bytes;
    bool is_long = log_is_long(rs);
    region_merge_find_doubts(rs);
    list_for_each(node, &rs->busy) { /* idle regions have no entries in memory */
        struct region *r = container_of(node, struct region, busy);
        if (cache_is_full && r->role != RAFT_LEADER &&
            r->log.entries.bytes > rs->config.limits.keep_bytes)
            free_entries(r);
        cached_bytes += r->log.entries.bytes;
        region_window_trim(r);
        find_replicated(r);
        release_entries(r, is_long);
    }
    rs->stats.cache_bytes = cached_bytes;
}
