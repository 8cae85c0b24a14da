#include "region_int.h"

#include "base/duration.h"
#include "base/u64.h"
#include "storage/disk_account.h"

#define UNUSABLE_NS (600 * SECOND)
#define BATCH_NS    (10 * SECOND) /* for which the rests of batches may follow when the disk is full */
#define BEHIND_NS   (5 * SECOND) /* without room for entries, after which a store counts as behind */
enum {
    CHANGES_FILE_BYTES = 64 << 20, /* dropping so many changes deletes a file */
    SMALL_BYTES = 16 << 10,        /* a second */
    COPIES = 3,                    /* of a write: in the log, flushed, and compacted */
    BACKOFF_MS = 100,
    PAUSED_BYTES = 8 << 20,
    SHORT_BYTES = 1 << 30,  /* less room is reported to the other stores */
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
    if (paused_by != NULL && rs->stats.storage.engine.paused_by == NULL)
        logger_error(rs->log,
                     "a flush has failed: the store serves reads, and resumes when there is room",
                     logger_err(paused_by));
    set_disk_full(rs, paused_by != NULL ||
                          (a->total != 0 && a->available + spare < disk_account_full_below(a)) ||
                          (rs->preallocation.no_room && !had_changes));
    /* the leaders of other stores may be waiting for a flush here */
    m->has_waiters |= !rs->stats.disk_full && disk_account_room(a, DISK_FOR_WRITE) == 0;
    if (!rs->stats.disk_full && disk_account_room(a, DISK_FOR_WRITE) > 0)
        m->disk.refuses_since = 0;
    m->disk.others_are_short = false;
    for (size_t i = 0; i < rs->links.count; i++)
        m->disk.others_are_short |= rs->links.items[i]->disk.room != 0;
}

/* Free space that could not be allocated does not count for a while. */
uint64_t region_disk_space_for_changes(const struct region_store *rs)
{
    const struct region_disk_space *d = &rs->maintenance.disk;
    const struct disk_account *a = storage_account(rs->store);
    if (a->total == 0)
        return rs->preallocation.no_room ? 0 : UINT64_MAX;
    uint64_t needed = disk_account_floor(a, DISK_FOR_CHANGES),
             has = a->available + d->changes_bytes;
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

/* Returns a store without whose room a growing write should not be made; NULL: there is none. */
static const struct region_link *short_voter(struct region *r, const struct region_write *w)
{
    struct region_store *rs = r->rs;
    const struct region_link *behind = NULL;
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
        uint64_t lacked = s.commit > peer->match ? s.commit - peer->match : 0,
                 before =
                     rs->stats.uncommitted_bytes - w->cost + lacked * u64_max(w->cost, ENTRY_BYTES);
        if (link->lost)
            continue;
        if (link->disk.room == 0 || link->disk.room - 1 > COPIES * before)
            able++;
        else if (!link->disk.falls_behind && peer->state == RAFT_REPLICATE)
            return link;
        else
            behind = link;
    }
    return able > voters / 2 ? NULL : behind;
}

err_t region_disk_space_admit(struct region *r, struct region_write *w, bool grows)
{
    struct region_store *rs = r->rs;
    if ((grows || !w->is_urgent) && !passes_pause(rs, grows, w->cost)) {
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
    if (w->is_urgent)
        return ERR_OK;
    const struct region_link *other = grows ? short_voter(r, w) : NULL;
    if (other != NULL && other->disk.is_full && other->disk.room == 1) {
        rs->stats.refused_disk++;
        return err_set(
            &w->error, ERR_DISK_FULL,
            "the disk of store %ju, which has a replica, is nearly full: delete keys, or "
            "free space there (deletes and reads are served)",
            (uintmax_t)other->store);
    }
    if (other == NULL && passes(rs, grows ? DISK_FOR_WRITE : DISK_FOR_DELETE,
                                rs->stats.uncommitted_bytes - w->cost, w->cost))
        return ERR_OK;
    w->backoff_ms = BACKOFF_MS;
    return err_set(&w->error, ERR_SERVER_IS_BUSY,
                   "the disk of store %ju is nearly full, and writes wait for compactions: nothing "
                   "was done; if this lasts, write less at a time, drop a namespace, or free other "
                   "space",
                   (uintmax_t)(other != NULL ? other->store : rs->store_id));
}

/* ---- Followers ---- */

/* Values never get the room of the compactions: with them the disk would stay full for good. */
static bool entries_pass(struct region *r, const struct raft_ent *ents, uint32_t n, uint64_t bytes)
{
    struct region_store *rs = r->rs;
    uint64_t unapplied = u64_max(raft_commit(r->raft), r->applied) - r->applied, stored = 0,
             before = rs->log_writer.unwritten + rs->log_writer.received + unapplied * bytes / n;
    if (has_room(rs, DISK_FOR_GROWTH, before, bytes))
        return true;
    for (uint32_t i = 0; i < n; i++)
        stored += ents[i].type == RAFT_ENT_NORMAL
                      ? command_stored_bytes(bytes_from(ents[i].data, ents[i].len))
                      : 0;
    return passes(rs, 2 * stored > bytes ? DISK_FOR_GROWTH : DISK_FOR_APPEND, before, bytes);
}

bool region_disk_space_may_append(struct region *r, const struct raft_ent *ents, uint32_t n,
                                  uint64_t bytes)
{
    struct region_disk_space *d = &r->rs->maintenance.disk;
    if (bytes == 0)
        return true;
    bool may = entries_pass(r, ents, n, bytes) && passes_pause(r->rs, /* grows */ false, bytes);
    if (!may && d->refuses_since == 0)
        d->refuses_since = env_now(r->rs->env);
    if (may && bytes > SMALL_BYTES)
        d->refuses_since = 0;
    return may;
}

struct region_disk_report region_disk_space_report(const struct region_store *rs)
{
    const struct disk_account *a = storage_account(rs->store);
    uint64_t room = disk_account_room(a, DISK_FOR_WRITE),
             refuses_since = rs->maintenance.disk.refuses_since,
             taken = COPIES * (rs->log_writer.unwritten + rs->log_writer.received);
    bool is_stuck = storage_backlog(rs->store) == ENGINE_BACKLOG_PAUSED ||
                    (rs->stats.disk_full && disk_account_room(a, DISK_FOR_FILE) == 0);
    if (room >= SHORT_BYTES && !is_stuck)
        return (struct region_disk_report){ 0 };
    return (struct region_disk_report){
        .room = 1 + (room > taken && !is_stuck ? room - taken : 0),
        .is_full = rs->stats.disk_full,
        .falls_behind =
            is_stuck || (refuses_since != 0 && env_now(rs->env) - refuses_since > BEHIND_NS),
    };
}
