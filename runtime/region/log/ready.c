/* Does what a Raft group requests in its Readys.
 *
 *   message to the append thread    region_log_add          written to the log; then its responses are sent
 *   message to the apply thread     region_apply_add        its entries are applied (apply.c)
 *   vote request                    region_log_add          sent when this replica's own vote is durable
 *   other messages                  region_send             sent at the end of the turn, before the local sync ends
 *   end of a ReadIndex round        region_read_confirmed   its reads may be served when their index is applied */
#include "region_int.h"

#include <assert.h>

#include "base/must.h"
#include "env/marks.h"

/* ---- Payloads ----------------------------------------------------------------------------- */

/* Implements raft_log_ops.append: replaces the log from ents[0].index on. Entries that this layer has proposed or
 * received are not copied: the log adds a reference to them. The other entries have no data: those that the Raft
 * group makes itself, and confirmations of splits. An empty entry is allocated for each. */
static void log_append(void *ctx, const struct raft_ent *ents, uint32_t n)
{
    struct region *r = ctx;
    if (region_entries_get(&r->log.entries, ents[0].index) != NULL)
        env_mark(r->rs->env, ENV_MARK_LOG_TRUNCATED);
    assert(ents[0].index > r->hs.commit); /* no committed entry is replaced */
    region_split_commit_truncate(r, ents[0].index);
    for (uint32_t i = 0; i < n; i++) {
        struct region_entry *entry;
        if (ents[i].data != NULL) {
            entry = region_entry_ref(region_entry_of(ents[i].data));
            assert(entry->len == ents[i].len);
            if (entry->len > 0)
                r->ticks.last_entry = r->rs->ticks;
        } else {
            assert(ents[i].len == 0);
            entry = must_have(region_entry_new(0));
        }
        entry->term = ents[i].term;
        entry->index = ents[i].index;
        entry->type = ents[i].type;
        region_entries_push(&r->log.entries, entry);
    }
}

struct region_entry *region_payload(struct region *r, raft_index index)
{
    struct region_entry *entry = region_entries_get(&r->log.entries, index);
    if (entry == NULL)
        entry = region_window_get(r, index);
    if (entry == NULL && r->log.wanted == 0)
        r->log.wanted = index;
    return entry;
}

/* Implements raft_log_ops.fit: returns how many of the entries [lo, hi) are in memory and fit into one message, and in
 * `*bytes` their size. If the first one is not in memory, it will be read from the log. */
static uint32_t log_fit(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max_bytes,
                        uint64_t *bytes)
{
    struct region *r = ctx;
    uint32_t n = 0;
    *bytes = 0;
    struct region_link *link = NULL;
    if (to != RAFT_NONE && region_meta_store(&r->meta, to) != 0) {
        link = region_link_of(r->rs, region_meta_store(&r->meta, to));
        uint64_t room = region_flow_room(r->rs, link, r->meta.id);
        if (room == 0)
            return 0;
        max_bytes = room < max_bytes ? room : max_bytes;
    }
    if (hi > lo + REGION_MESSAGE_ENTRIES_MAX)
        hi = lo + REGION_MESSAGE_ENTRIES_MAX;
    for (; lo + n < hi; n++) {
        /* region_payload() requests a read from disk if the entry is not in memory, so it is used only for the first
         * entry. The others are taken only if they are in memory: as recent entries, or read back from the log. */
        const struct region_entry *entry =
            n == 0 ? region_payload(r, lo) : region_entries_get(&r->log.entries, lo + n);
        if (entry == NULL && n > 0)
            entry = region_window_get(r, lo + n);
        if (entry == NULL || (n > 0 && *bytes + entry->len > max_bytes))
            break;
        *bytes += entry->len;
    }
    if (link != NULL)
        link->flow.granted += *bytes;
    return n;
}

/* Implements raft_log_ops.snapshot. */
static bool log_snapshot(void *ctx, raft_id to, struct raft_snap *ret)
{
    return region_snapshot_begin(ctx, to, ret);
}

struct raft_log_ops region_log_ops(struct region *r)
{
    return (struct raft_log_ops){ log_append, log_fit, log_snapshot, r };
}

/* ---- Readys ------------------------------------------------------------------------------- */

static void role_changed(struct region *r, const struct raft_ready *rd)
{
    struct region_store *rs = r->rs;
    bool was_leader = r->role == RAFT_LEADER, is_leader = rd->role == RAFT_LEADER;
    if (was_leader != is_leader)
        rs->stats.leaders += is_leader ? 1 : UINT64_MAX; /* UINT64_MAX subtracts 1 */
    if (!was_leader && is_leader) {
        rs->stats.elections++;
        logger_info(rs->log, "this store leads the region", logger_u64("region", r->meta.id),
                    logger_u64("term", rd->hs.term));
    }
    r->role = rd->role;
    r->lead = rd->lead;
    if (!is_leader)
        r->led_term = 0;
    if (was_leader && !is_leader)
        logger_info(rs->log, "this store no longer leads the region",
                    logger_u64("region", r->meta.id), logger_u64("term", rd->hs.term),
                    logger_u64("leader_peer", rd->lead));
    if (was_leader && rd->role == RAFT_FOLLOWER && rd->hs.term > r->hs.term)
        region_await_election(r, rd->hs.term);
    if (!is_leader) {
        region_propose_deposed(r);
        region_read_deposed(r);
    }
}

/* Sends vote requests only when this candidate's own vote and its log are durable. For that, each request is passed to
 * the log writer as the response of an empty append: responses are sent after the sync. Without this wait, a candidate
 * that crashes could request votes again in the same term with a shorter log, and count votes that it got before the
 * crash. */
static void request_votes(struct region *r, const struct raft_ready *rd)
{
    for (uint32_t i = 0; i < rd->nmsgs; i++)
        if (rd->msgs[i].type == RAFT_MSG_VOTE)
            region_log_add(r, &(struct raft_msg){ .type = RAFT_MSG_STORE_APPEND,
                                                  .resp = &rd->msgs[i],
                                                  .nresp = 1 });
}

static void handle_ready(struct region *r, const struct raft_ready *rd)
{
    if (rd->postponed)
        return;
    if (rd->soft_changed)
        role_changed(r, rd);
    assert(rd->hs.term >= r->hs.term && rd->hs.commit >= r->hs.commit);
    assert(rd->hs.term > r->hs.term || r->hs.vote == RAFT_NONE || rd->hs.vote == r->hs.vote);
    r->rs->stats.committed += rd->hs.commit - r->hs.commit;
    if (rd->hs.term != r->hs.term)
        /* Stop waiting for a change from an older term. A new leader applies all entries of older terms before it
         * proposes a change. */
        r->writes.last_change = 0;
    r->hs = rd->hs;
    for (uint32_t i = 0; i < rd->nmsgs; i++) {
        const struct raft_msg *m = &rd->msgs[i];
        if (m->to == RAFT_APPEND_THREAD)
            region_log_add(r, m);
        else if (m->to == RAFT_APPLY_THREAD)
            region_apply_add(r, rd->committed, m->resp);
        else if (m->type != RAFT_MSG_VOTE)
            region_send(r, m);
    }
    request_votes(r, rd);
    for (uint32_t i = 0; i < rd->nreads; i++)
        region_read_confirmed(r, &rd->reads[i]);
}

/* Called when the Raft group has stopped (raft_broken()): ends all requests, and makes the replica refuse new ones. */
static void stop_broken_replica(struct region *r)
{
    static const char why[] =
        "this replica has stopped, because its Raft state is inconsistent; see the log";
    struct raft_status s;
    if (r->has_stopped)
        return;
    r->has_stopped = true;
    raft_status(r->raft, &s);
    logger_error(r->rs->log,
                 "a replica has stopped, because its Raft state is inconsistent: replace it",
                 logger_u64("region", r->meta.id), logger_text("why", s.why));
    region_propose_refuse(r, ERR_DATA_LOSS, why);
    region_propose_undetermined(r, why);
    region_read_end(r, ERR_DATA_LOSS);
    region_forget_role(r);
}

void region_ready(struct region *r)
{
    region_mark_changed(r);
    region_split_commit_advance(r);
    for (unsigned i = 0; i < r->rs->config.limits.ready_max && raft_has_ready(r->raft); i++) {
        handle_ready(r, raft_ready(r->raft));
        raft_advance(r->raft);
    }
    if (raft_broken(r->raft))
        stop_broken_replica(r);
    else if (raft_has_ready(r->raft))
        /* too many Readys for one turn: the region continues in the next one */
        env_timer_start(r->rs->env, &r->rs->again, 0);
    if (r->log.wanted != 0)
        region_window_read(r);
    /* a follower gets no requests, so its entries show that the region is in use */
    if (region_is_unused(r) && !region_is_being_written(r))
        raft_trim(r->raft); /* frees memory now: thousands of regions may be awake at once */
}
