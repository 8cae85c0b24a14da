#include "region_int.h"

#include <assert.h>

#include "base/duration.h"
#include "base/u64.h"
#include "region/hold.h"
#include "storage/disk_account.h"
#include "storage/retention.h"

#define UNUSABLE_NS (600 * SECOND)
#define BATCH_NS    (10 * SECOND) /* for which the rests of batches may follow when the disk is full */
#define BEHIND_NS   (5 * SECOND) /* without room for entries, after which a store counts as behind */
enum {
    CHANGES_FILE_BYTES = 64 << 20, /* dropping so many changes deletes a file */
    SMALL_BYTES = 16 << 10,        /* a second */
    COPIES = 3,                    /* of a write: in the log, flushed, and compacted */
    LOCK_COPIES = 4, /* of a value: a lock and its release are flushed and compacted */
    BACKOFF_MS = 100,
    AWAITED_BYTES = 8 << 20,
    AWAITED_SECONDS = 10, /* one old entry keeps all later segments of the store's log */
    PAUSED_BYTES = 8 << 20,
    SHORT_BYTES = 1 << 30,  /* less room is reported to the other stores */
    LACKED_ENTRIES = 4,     /* by which deletes may be ahead of a voter without room */
    ENTRY_BYTES = 64 << 10, /* the least guess for an entry that a voter lacks */
};

/* ---- A full disk ---- */

static void set_disk_full(struct region_store *rs, bool full)
{
    if (full && !rs->stats.disk_full)
        logger_warn(rs->log,
                    "the disk is nearly full: writes are refused, deletes and reads served",
                    logger_u64("available_bytes", rs->stats.disk_available),
                    logger_u64("needed_bytes", disk_account_full_below(storage_account(rs->store))),
                    logger_u64("total_bytes", rs->stats.disk_total));
    if (!full && rs->stats.disk_full)
        logger_info(rs->log, "the disk has room again: writes are served",
                    logger_u64("available_bytes", rs->stats.disk_available));
    if (!rs->stats.disk_full)
        rs->maintenance.disk.had_room_at = env_now(rs->env);
    rs->stats.disk_full = full;
}

/* The change log then gives up a file, whatever free space the disk reports. */
void region_disk_space_note_no_room(struct region_store *rs)
{
    struct region_disk_space *d = &rs->maintenance.disk;
    rs->preallocation.no_room = true;
    d->failed_at = env_now(rs->env);
    d->unusable_bytes = rs->stats.disk_available + u64_min(d->changes_bytes, CHANGES_FILE_BYTES);
}

void region_disk_space_exhausted(struct region_store *rs)
{
    region_disk_space_note_no_room(rs);
    if (rs->maintenance.disk.changes_bytes == 0 && storage_changes_stats(rs->store).disk_bytes == 0)
        set_disk_full(rs, true);
}

void region_disk_space_update(struct region_store *rs)
{
    struct region_maintenance *m = &rs->maintenance;
    struct disk_account *a = storage_account(rs->store);
    /* A segment may have failed for the space of changes, even if they are gone by now. */
    bool had_changes = m->disk.changes_bytes != 0 || m->changes_bytes != 0;
    m->disk.changes_bytes = m->changes_bytes;
    rs->stats.disk_available = a->available;
    rs->stats.disk_total = a->total;
    /* The change log gives up its files before writes are refused, and a compaction gives back its inputs. */
    uint64_t spare =
        m->disk.changes_bytes +
        (m->storage.engine.running_compactions > 0 && !rs->stats.disk_full ? a->compactions : 0);
    const struct err *paused_by = m->storage.engine.paused_by;
    if (paused_by != NULL && !m->disk.is_paused)
        logger_error(rs->log,
                     "a flush has failed: the store serves reads, and resumes when there is room",
                     logger_err(paused_by));
    m->disk.is_paused = paused_by != NULL;
    set_disk_full(rs, paused_by != NULL ||
                          (a->total != 0 && a->available + spare < disk_account_full_below(a)) ||
                          (rs->preallocation.no_room && !had_changes));
    /* the leaders of other stores may be waiting for a flush here */
    m->has_waiters |= !rs->stats.disk_full && disk_account_room(a, DISK_FOR_WRITE) == 0;
    if (!rs->stats.disk_full && disk_account_room(a, DISK_FOR_WRITE) > 0)
        m->disk.refuses_since = 0;
    m->disk.others_are_short = false;
    m->disk.lacks_room =
        rs->stats.disk_full || disk_account_room(a, DISK_FOR_WRITE) <= 2 * a->margin;
    for (size_t i = 0; i < rs->links.count; i++)
        m->disk.others_are_short |= rs->links.items[i]->disk.room != 0;
}

/* A running compaction gives back its inputs. Free space that could not be allocated does not count for a while. */
uint64_t region_disk_space_for_changes(const struct region_store *rs)
{
    const struct region_disk_space *d = &rs->maintenance.disk;
    const struct disk_account *a = storage_account(rs->store);
    if (a->total == 0)
        return rs->preallocation.no_room ? 0 : UINT64_MAX;
    uint64_t needed = disk_account_floor(a, DISK_FOR_CHANGES),
             has = a->available + d->changes_bytes;
    if (rs->maintenance.storage.engine.running_compactions > 0 && !rs->stats.disk_full)
        needed = u64_max(needed - u64_min(needed, a->compactions),
                         disk_account_floor(a, DISK_FOR_WRITE));
    if (env_now(rs->env) - d->failed_at < UNUSABLE_NS)
        needed += d->unusable_bytes;
    return has > needed ? has - needed : 0;
}

/* ---- Writes ---- */

/* `before`: bytes of the entries that have been let in, and may not be in the account yet. One write may go below the
 * floor of its use, or a large one would never pass. But it must leave the room for its flush. */
static bool has_room(const struct region_store *rs, enum disk_use use, uint64_t before,
                     uint64_t bytes)
{
    const struct disk_account *a = storage_account(rs->store);
    uint64_t room = disk_account_room(a, use);
    if (!a->has_looked && room < SHORT_BYTES)
        return false;
    return room > COPIES * (before + bytes) ||
           (room > COPIES * before &&
            disk_account_room(a, DISK_FOR_FILE) >= COPIES * before + 2 * bytes);
}

static bool passes(struct region_store *rs, enum disk_use use, uint64_t before, uint64_t bytes)
{
    uint64_t *small = &rs->maintenance.disk.small_bytes;
    if (has_room(rs, use, before, bytes))
        return true;
    if (*small + bytes <= SMALL_BYTES) {
        *small += bytes;
        return true;
    }
    region_maintenance_hurry(rs);
    return false;
}

/* True if there is not even room for the log, and nothing is under way that could free some. */
static bool is_exhausted(const struct region_store *rs)
{
    const struct disk_account *a = storage_account(rs->store);
    return rs->stats.disk_full && a->idle_looks > 1 && disk_account_room(a, DISK_FOR_FILE) == 0;
}

static bool may_use_reserve(const struct region_store *rs)
{
    const struct disk_account *a = storage_account(rs->store);
    return rs->gate.opens_reserve != NULL && rs->gate.opens_reserve(rs->gate.user) &&
           !rs->preallocation.no_room &&
           a->available + rs->maintenance.disk.changes_bytes >=
               disk_account_floor(a, DISK_FOR_WRITE);
}

static bool passes_pause(struct region_store *rs, bool grows, uint64_t bytes)
{
    uint64_t *taken = &rs->maintenance.disk.paused_bytes;
    if (storage_backlog(rs->store) != ENGINE_BACKLOG_PAUSED)
        return true;
    *taken += grows ? 0 : bytes;
    return !grows && *taken <= PAUSED_BYTES;
}

/* A batch whose rest has waited for room would otherwise end as partly done. */
static bool finishes_batch(const struct region_store *rs, const struct region_write *w)
{
    return w->continues_batch && w->began - rs->maintenance.disk.had_room_at < BATCH_NS;
}

/* A delete only keeps pace with a voter that waits for its compactions. */
static bool voter_has_room(const struct region *r, uint64_t cost, bool grows, uint64_t room,
                           uint64_t lacked)
{
    uint64_t before = r->rs->stats.uncommitted_bytes - cost + lacked * u64_max(cost, ENTRY_BYTES);
    return room > COPIES * before || (!grows && lacked <= LACKED_ENTRIES);
}

/* Returns a store for whose room a write must wait; NULL: there is none. `cost` is part of the uncommitted bytes. */
static const struct region_link *short_voter(struct region *r, uint64_t cost, bool grows)
{
    struct region_store *rs = r->rs;
    const struct region_link *left_behind = NULL;
    struct raft_status s;
    unsigned voters = 0, able = 0;
    if (!rs->maintenance.disk.others_are_short)
        return NULL;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++) {
        const struct raft_peer_status *peer = &s.peers[i];
        voters += !peer->learner;
        able += peer->id == r->peer;
        if (peer->learner || peer->id == r->peer)
            continue;
        const struct region_link *link = region_link_of(rs, region_meta_store(&r->meta, peer->id));
        uint64_t lacked = s.commit > peer->match ? s.commit - peer->match : 0;
        if (link->lost)
            continue;
        if (link->disk.room == 0 || voter_has_room(r, cost, grows, link->disk.room - 1, lacked))
            able++;
        else if (link->disk.falls_behind || peer->state != RAFT_REPLICATE ||
                 (grows && link->disk.is_full))
            left_behind = link;
        else
            return link;
    }
    return able > voters / 2 ? NULL : left_behind;
}

static bool is_full(const struct region_link *link)
{
    return link != NULL && link->disk.is_full && link->disk.room == 1;
}

bool region_voters_are_full(struct region_store *rs, uint64_t region)
{
    struct region *r = rs->maintenance.disk.others_are_short ? region_find(rs, region) : NULL;
    return r != NULL && r->role == RAFT_LEADER &&
           is_full(short_voter(r, /* cost */ 0, /* grows */ true));
}

bool region_disk_space_member_is_full(const struct region *r)
{
    const struct region_disk_space *d = &r->rs->maintenance.disk;
    for (unsigned i = 0; d->others_are_short && i < r->meta.conf.n; i++) {
        if (r->meta.store[i] == r->rs->store_id)
            continue;
        const struct region_link *link = region_link_of(r->rs, r->meta.store[i]);
        if (!link->lost && (link->disk.is_full || link->disk.room == 1))
            return true;
    }
    return d->lacks_room;
}

bool region_has_room_to_lock(struct region_store *rs, uint64_t region, uint64_t bytes)
{
    const struct region *r = region_find(rs, region);
    assert(r != NULL);
    uint64_t needed = LOCK_COPIES * bytes;
    unsigned voters = 0, able = 0;
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        if ((r->meta.conf.learners >> i & 1) != 0)
            continue;
        uint64_t store = r->meta.store[i],
                 room = store != rs->store_id ? region_link_of(rs, store)->disk.room : 0;
        voters++;
        able += room == 0 || room > needed;
    }
    return disk_account_room(storage_account(rs->store), DISK_FOR_DELETE) >= needed &&
           able > voters / 2;
}

err_t region_disk_space_admit(struct region *r, struct region_write *w)
{
    struct region_store *rs = r->rs;
    /* Calls that have run before the disk was full only wait. At their next run, those that shrink the data pass. */
    bool may_grow = w->write_class == WRITE_GROWS, grows = may_grow && w->hold == NULL;
    if ((grows || !region_write_is_urgent(w)) && !passes_pause(rs, grows, w->cost)) {
        rs->stats.refused_disk++;
        return err_set(
            &w->error, ERR_DISK_FULL,
            "the store could not flush, and takes writes again when it has room: free space, "
            "for example by removing the file BALLAST (reads are served)");
    }
    if (grows && rs->stats.disk_full && !may_use_reserve(rs) && !finishes_batch(rs, w)) {
        uint64_t hundredth = u64_max(rs->stats.disk_total / 100, 1),
                 needed = disk_account_full_below(storage_account(rs->store));
        rs->stats.refused_disk++;
        return err_set(&w->error, ERR_DISK_FULL,
                       "less than %ju %% of the disk is free: delete keys, or free space in "
                       "another way (deletes and reads are served)",
                       (uintmax_t)((needed + hundredth - 1) / hundredth));
    }
    if (region_write_is_urgent(w))
        return ERR_OK;
    const struct region_link *other = short_voter(r, w->cost, may_grow);
    if (grows && is_full(other)) {
        rs->stats.refused_disk++;
        return err_set(
            &w->error, ERR_DISK_FULL,
            "the disk of store %ju, which has a replica, is nearly full: delete keys, or "
            "free space there (deletes and reads are served)",
            (uintmax_t)other->store);
    }
    if (other == NULL && passes(rs, may_grow ? DISK_FOR_WRITE : DISK_FOR_DELETE,
                                rs->stats.uncommitted_bytes - w->cost, w->cost))
        return ERR_OK;
    if (other == NULL && is_exhausted(rs)) {
        rs->stats.refused_disk++;
        return err_set(&w->error, ERR_DISK_FULL,
                       "the disk has no room for this write: free space, for example by removing "
                       "the file BALLAST (reads are served)");
    }
    w->backoff_ms = BACKOFF_MS;
    return err_set(&w->error, ERR_SERVER_IS_BUSY,
                   "the disk of store %ju is nearly full, and writes wait for compactions: nothing "
                   "was done; if this lasts, write less at a time, drop a namespace, or free other "
                   "space",
                   (uintmax_t)(other != NULL ? other->store : rs->store_id));
}

/* ---- Followers ---- */

static bool has_lasted(const struct region_store *rs, uint64_t since)
{
    return since != 0 && env_now(rs->env) - since > BEHIND_NS;
}

static bool is_behind(const struct region_store *rs)
{
    return has_lasted(rs, rs->maintenance.disk.refuses_since);
}

/* Values would use up the room of the compactions, and keep the disk full for good. So they get it only if their region
 * has long been waiting for this store. */
static bool entries_pass(struct region *r, const struct raft_msg *m, uint32_t n)
{
    struct region_store *rs = r->rs;
    uint64_t bytes = 0, stored = 0;
    for (uint32_t i = 0; i < n; i++)
        bytes += m->ents[i].len;
    uint64_t unapplied = u64_max(raft_commit(r->raft), r->applied) - r->applied,
             before = rs->log_writer.unwritten + rs->log_writer.received + unapplied * bytes / n;
    bool fits = bytes == 0 || has_room(rs, DISK_FOR_GROWTH, before, bytes);
    for (uint32_t i = 0; !fits && i < n; i++)
        if (m->ents[i].type == RAFT_ENT_NORMAL)
            stored += command_stored_bytes(bytes_from(m->ents[i].data, m->ents[i].len));
    bool grows = 2 * stored > bytes && !(m->commit <= m->index && is_behind(rs));
    if (grows && rs->stats.disk_full) /* even a few KiB in each second would add up */
        return false;
    if (!(fits || passes(rs, grows ? DISK_FOR_GROWTH : DISK_FOR_APPEND, before, bytes)) ||
        (bytes > 0 && !passes_pause(rs, /* grows */ false, bytes)))
        return false;
    if (bytes > SMALL_BYTES)
        rs->maintenance.disk.refuses_since = 0;
    rs->log_writer.received += bytes;
    return true;
}

uint32_t region_disk_space_take_entries(struct region *r, const struct raft_msg *m, uint32_t n)
{
    struct region_disk_space *d = &r->rs->maintenance.disk;
    if (n == 0)
        return 0;
    while (n > 0 && !entries_pass(r, m, n))
        n /= 2;
    if (n == 0 && d->refuses_since == 0)
        d->refuses_since = env_now(r->rs->env);
    return n;
}

struct region_disk_report region_disk_space_report(const struct region_store *rs)
{
    const struct disk_account *a = storage_account(rs->store);
    uint64_t room = disk_account_room(a, DISK_FOR_WRITE),
             taken = COPIES * (rs->log_writer.unwritten + rs->log_writer.received);
    bool is_stuck = storage_backlog(rs->store) == ENGINE_BACKLOG_PAUSED || is_exhausted(rs);
    if (room >= SHORT_BYTES && !is_stuck)
        return (struct region_disk_report){ 0 };
    return (struct region_disk_report){
        .room = 1 + (room > taken && !is_stuck ? room - taken : 0),
        .is_full = rs->stats.disk_full,
        .falls_behind = is_stuck || is_behind(rs) || has_lasted(rs, rs->stats.sync_began),
    };
}

bool region_disk_space_awaits_members(struct region *r)
{
    struct region_store *rs = r->rs;
    bool stands_still = r->log.replicated == r->log.still_at && r->log.replicated < r->applied;
    r->log.still_seconds = stands_still ? r->log.still_seconds + 1 : 0;
    r->log.still_at = r->log.replicated;
    if (r->log.still_seconds > AWAITED_SECONDS)
        return false;
    for (unsigned i = 0; i < r->meta.conf.n; i++) {
        if (r->meta.store[i] == rs->store_id)
            continue;
        const struct region_link *link = region_link_of(rs, r->meta.store[i]);
        if (link->lost || link->disk.falls_behind)
            return false;
    }
    return rs->maintenance.disk.others_are_short && r->log.replicated >= r->log.released &&
           storage_log_bytes_after(rs->store, r->meta.id, r->log.replicated) <= AWAITED_BYTES;
}
