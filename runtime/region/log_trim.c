/* Shortens the Raft logs of regions: entries that are applied and that no member needs are deleted. */
#include "region_int.h"

#include "base/container.h"

/* A log that stays long is reported once. It is reported again only after it was not long for at least this time. */
#define LENGTH_WARNING_INTERVAL_NS (60000 * UINT64_C(1000000))

/* On the leader: finds the last entry that all members have. The followers get its index with the leader's messages. */
static void find_replicated(struct region *r)
{
    struct raft_status s;
    raft_index least = UINT64_MAX;
    if (r->role != RAFT_LEADER)
        return;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++)
        if (s.conf.id[i] != r->peer && s.peers[i].match < least)
            least = s.peers[i].match;
    if (least == UINT64_MAX) /* there is no other member, and a new one would get a snapshot */
        least = r->applied;
    if (least > r->log.replicated)
        r->log.replicated = least;
}

/* Lets the log delete entries that are durable in the engine and that all members have. Entries that a member lacks are
 * kept on every replica, because each replica may become the leader and have to send them. There are two exceptions, in
 * which the member gets a snapshot instead: it lacks more than behind_max entries, or the log is too long. While a
 * snapshot is being sent, all entries after it are kept, because its receiver needs them next. */
static void release_entries(struct region *r, bool log_is_long)
{
    struct region_store *rs = r->rs;
    raft_index index = storage_durable_index(rs->store, r->meta.id),
               sent_snapshot = region_snapshot_floor(r);
    raft_index replicated = r->log.replicated, behind_max = rs->config.behind_max;
    raft_index too_old = r->applied > behind_max ? r->applied - behind_max : 0;
    raft_term term;
    if (replicated < too_old)
        replicated = too_old;
    if (!log_is_long && replicated < index)
        index = replicated;
    if (sent_snapshot < index)
        index = sent_snapshot;
    if (index == 0 && r->meta.conf.learners != 0 && r->applied > 0)
        /* A learner without rows needs a snapshot. Raft offers one only if the log lacks entry 1, so entry 1 is
         * dropped. */
        (void)!raft_compacted(r->raft, 1);
    /* The region came with a snapshot, whose record SNAPSHOT is still in the log. No entries are released until
     * snapshot/install.c has removed this record. */
    if (r->merge.snapshot_hlc != 0)
        return;
    if (index == 0 || !raft_term_of(r->raft, index, &term) ||
        raft_compacted(r->raft, index) != ERR_OK)
        return;
    storage_release(rs->store, r->meta.id, index, term);
    r->log.released = index;
}

/* Returns true if the log is too long, and warns about it. */
static bool log_is_long(struct region_store *rs)
{
    uint64_t holder = 0, now = env_now(rs->env);
    if (!storage_log_is_long(rs->store, &holder))
        return false;
    if (now >= rs->maintenance.next_length_warning_ns)
        logger_warn(rs->log, "the log is long: members that are behind will get snapshots",
                    logger_u64("segments", rs->maintenance.storage.segments),
                    logger_u64("region", holder));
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
    uint64_t cached = 0;
    bool full = rs->stats.cache_bytes > rs->config.cache_bytes;
    bool is_long = log_is_long(rs);
    list_for_each(node, &rs->busy) { /* idle regions have no entries in memory */
        struct region *r = container_of(node, struct region, busy);
        if (full && r->role != RAFT_LEADER && r->log.entries.bytes > rs->config.limits.keep_bytes)
            free_entries(r);
        cached += r->log.entries.bytes;
        region_window_trim(r);
        find_replicated(r);
        release_entries(r, is_long);
    }
    rs->stats.cache_bytes = cached;
}
