/* Receives messages from other stores.
 *
 *   for a replica on this store      its Raft group handles it
 *   from a peer that was removed     the response reports that, and the sender removes its replica
 *   for a peer that is not here yet  the response to a leader reports an empty log, so the leader offers a snapshot; a
 *                                    candidate may get a vote (uninitialized.c); other messages are dropped
 *   for a peer that was removed      dropped
 *   for a region that was merged     the response reports that, and the sender removes its replica */
#include "integrity/kept_files.h"
#include "region_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "env/marks.h"
#include "region/lost_majority.h"

enum {
    /* election timeouts without a message after which a replica checks whether it is still a member */
    SILENT_ELECTIONS = 5,
    /* For so many election timeouts after a split, a leader tolerates voters whose stores have not applied the split
     * yet, and so lack the right half. */
    SPLIT_ELECTIONS = 10,
    /* number of regions that wake_long_asleep() checks in one call */
    CHECKED_PER_CALL = 16,
    /* A learner hibernates for `asleep_ticks` divided by this number. Learners are few, and most are removed soon. */
    LEARNER_WAKES_SOONER = 12,
    /* The divisor for a replica whose connection to the leader has broken, and so may have lost its removal. */
    CUT_OFF_WAKES_SOONER = 60,
};

/* ---- Payloads ----------------------------------------------------------------------------- */

/* Copies the entries of an append, because the log keeps them longer than the received batch exists. Returns false if
 * memory runs out; the message is then treated as lost. */
static bool copy_payloads(struct region_store *rs, struct raft_msg *m)
{
    struct raft_ent *ents = rs->ents;
    if (m->nents > rs->ents_cap) {
        ents = realloc(rs->ents, m->nents * sizeof *ents);
        if (ents == NULL)
            return false;
        rs->ents = ents;
        rs->ents_cap = m->nents;
    }
    for (uint32_t i = 0; i < m->nents; i++) {
        struct region_entry *entry = region_entry_copy(&m->ents[i]);
        if (entry == NULL) {
            while (i-- > 0)
                region_entry_unref(region_entry_of(ents[i].data));
            return false;
        }
        ents[i] = region_entry_ent(entry);
        region_clock_observe(rs, region_entry_hlc(entry));
    }
    m->ents = ents;
    return true;
}

/* Removes the entries of an append for which there is no room now. Returns false if there is no room at all. Then the
 * whole message must be ignored, as if it was lost: a response would make the leader send the same entries again at
 * once. */
static bool limit_entries(struct region *r, struct raft_msg *m)
{
    uint64_t room = region_log_room(r), bytes = 0;
    uint32_t n = 0;
    if (room == 0)
        return false;
    if (env_rare(r->rs->env, ENV_MARK_APPEND_CUT))
        m->nents /= 2;
    while (n < m->nents && (n == 0 || bytes + m->ents[n].len <= room))
        bytes += m->ents[n++].len;
    m->nents = region_disk_space_take_entries(r, m, n);
    return m->nents > 0 || n == 0;
}

/* ---- The right receiver ------------------------------------------------------------------- */

/* Responds to a leader's message so that the leader offers a snapshot. Called if this store has no rows of the region,
 * or if its replica cannot apply a merge (merge.lost_right). The leader ignores the rejection of an index that the peer
 * has already acknowledged. So if the peer may have acknowledged entries before, the response rejects index 0. */
static void request_snapshot(struct region_store *rs, uint64_t store,
                             const struct region_message *m)
{
    struct region_message out = {
        .region_id = m->region_id,
        .conf_ver = m->conf_ver,
        .version = m->version,
        .raft = { .from = m->raft.to, .to = m->raft.from, .term = m->raft.term }
    };
    const struct region *r = region_find(rs, m->region_id);
    bool is_heartbeat = m->raft.type == RAFT_MSG_HEARTBEAT,
         may_have_acked = r != NULL || region_uninit_has_lost_rows(rs, m->region_id);
    if (m->raft.type == RAFT_MSG_APP || (is_heartbeat && may_have_acked)) {
        out.raft.type = RAFT_MSG_APP_RESP;
        out.raft.index = may_have_acked ? 0 : m->raft.index;
        out.raft.reject = true;
    } else if (is_heartbeat) {
        /* The response does not echo the heartbeat's ReadIndex round, so it confirms neither a lease nor a read. */
        out.raft.type = RAFT_MSG_HEARTBEAT_RESP;
    } else {
        return;
    }
    region_send_to(rs, store, &out);
}

/* Reports to the sender of `m` that it is no longer a member of the region. */
static void send_removed(struct region *r, uint64_t store, const struct region_message *m)
{
    struct region_message out = {
        .region_id = r->meta.id,
        .conf_ver = r->meta.conf_ver,
        .version = r->meta.version,
        .raft = { .type = REGION_MSG_REMOVED, .from = r->peer, .to = m->raft.from }
    };
    region_send_to(r->rs, store, &out);
}

/* Reports to the sender that the region was merged into its left neighbour. The sender's store keeps its replica while
 * the left neighbour there still has to apply the merge (orphan.c). */
static void send_merged(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    struct region_message out = {
        .region_id = m->region_id,
        .conf_ver = REGION_ENDED,
        .version = m->version, /* for is_from_before_recovery() */
        .raft = { .type = REGION_MSG_REMOVED, .from = m->raft.to, .to = m->raft.from }
    };
    region_send_to(rs, store, &out);
}

/* Peer ids are never used twice, so a removed peer never becomes a member again. `conf_ver` is REGION_ENDED if the
 * region was merged. */
void region_removed(struct region_store *rs, uint64_t id, uint64_t peer, uint64_t conf_ver)
{
    struct region *r = region_find(rs, id);
    if (r != NULL && r->peer == peer && conf_ver > r->meta.conf_ver &&
        !region_admin_is_running(r) && !region_split_commit_catch_up(r) &&
        (conf_ver != REGION_ENDED || !region_orphan_is_needed(r)))
        region_remove(r, conf_ver);
}

/* Wakes replicas that have hibernated for long, so that region_receive_tick() finds out whether they are still members.
 * A hibernating replica gets no messages, so it may have missed its removal. No other store would report that later:
 * the region may hibernate there too, or may have been merged. Each call looks at only a few regions, so the cost does
 * not grow with their number. */
static void wake_long_asleep(struct region_store *rs)
{
    const struct region_ranges *t = &rs->ranges;
    for (size_t i = 0; i < CHECKED_PER_CALL && i < t->count; i++) {
        rs->last_looked_at = rs->last_looked_at + 1 < t->count ? rs->last_looked_at + 1 : 0;
        struct region *r = t->items[rs->last_looked_at]->region;
        if (r == NULL)
            continue;
        uint32_t ticks = rs->config.limits.asleep_ticks;
        if (r->ticks.leader_cut != 0 && r->ticks.leader_cut >= r->ticks.last_message)
            ticks /= CUT_OFF_WAKES_SOONER;
        else if (!region_meta_is_voter(&r->meta, r->peer))
            ticks /= LEARNER_WAKES_SOONER;
        if (rs->ticks - r->ticks.last_message >= ticks)
            region_wake(r);
    }
}

/* A replica that gets no messages may have been removed while its store was down. So it sends REGION_MSG_MEMBER to
 * the other members, which respond only if the replica is no longer a member. A learner cannot notice its removal in
 * another way, because it never campaigns. */
void region_receive_tick(struct region_store *rs)
{
    uint64_t silent_ticks_max = SILENT_ELECTIONS * (uint64_t)rs->config.election_ticks;
    wake_long_asleep(rs);
    list_for_each(node, &rs->busy) {
        struct region *r = container_of(node, struct region, busy);
        const struct raft_conf *conf = &r->meta.conf;
        if (r->role == RAFT_LEADER || raft_asleep(r->raft) ||
            rs->ticks - r->ticks.last_message < silent_ticks_max)
            continue;
        /* the next REGION_MSG_MEMBER is sent only after another `silent_ticks_max` */
        r->ticks.last_message = rs->ticks;
        for (unsigned i = 0; i < conf->n; i++)
            if (conf->id[i] != r->peer)
                region_send(r, &(struct raft_msg){
                                   .type = REGION_MSG_MEMBER, .from = r->peer, .to = conf->id[i] });
    }
}

/* Returns true if the message is for this replica's group. An unknown sender may be a member, or even the leader, of a
 * configuration that this replica has not applied yet (Raft thesis, 4.1). */
static bool is_for_group(struct region *r, uint64_t store, const struct region_message *m)
{
    if (region_meta_store(&r->meta, m->raft.from) != 0) { /* the sender is a member */
        /* The sender expects a newer peer on this store, so ours may have been removed while the region hibernated.
         * When our replica is awake, it finds that out (region_receive_tick()). */
        if (m->raft.to > r->peer)
            region_wake(r);
        /* a message to another peer that the region has or had on this store is ignored */
        return m->raft.to == r->peer;
    }
    /* if our configuration is the newer one, the unknown sender was removed */
    if (m->conf_ver < r->meta.conf_ver) {
        send_removed(r, store, m);
        return false;
    }
    r->unknown_peer = (struct region_unknown_peer){ m->raft.from, store };
    return m->raft.to == r->peer;
}

/* Returns true if a voter rejects entries only because its store has not applied the split that creates this region.
 * The split will give the voter all rows, so the caller ignores the rejection, and the leader sends the entries again
 * when the voter asks for them, or after the next heartbeat. The voter gets a snapshot only if its store does not apply
 * the split for a long time. */
static bool waits_for_split(const struct region *r, const struct raft_msg *m)
{
    raft_term term;
    /* `hint` is 0 if the voter reports an empty log. */
    if (m->type != RAFT_MSG_APP_RESP || !m->reject || m->hint != 0 || r->ticks.split_off == 0 ||
        r->rs->ticks - r->ticks.split_off >
            SPLIT_ELECTIONS * (uint64_t)r->rs->config.election_ticks ||
        /* without its first entry, the log cannot bring the voter up to date */
        !raft_term_of(r->raft, STORAGE_FIRST_INDEX, &term))
        return false;
    return region_meta_is_voter(&r->meta, m->from);
}

/* Returns true if a member asks a damaged leader for a snapshot. The caller ignores that, so that the leader goes on to
 * offer entries: the member may still get rows from a split, or from an earlier leader. */
static bool asks_in_vain(const struct region *r, const struct raft_msg *m)
{
    return r->damage != NULL && m->type == RAFT_MSG_APP_RESP && m->reject && m->hint == 0;
}

/* Ends the pause of a damaged replica in the next tick, if the region has split or merged since. The right half may
 * need this store for its majority, and no later snapshot is accepted before the split is applied (overlap.c). */
static void end_outdated_pause(struct region *r, const struct region_message *m)
{
    if (m->version > r->meta.version && r->applied == region_apply_limit(r) &&
        r->applied < raft_commit(r->raft))
        r->damage->until = r->rs->ticks;
}

/* A store that applies a split late has reported an empty log for the right half, so its leader offers only snapshots.
 * Turns a heartbeat of that leader into a stale append, whose response tells it where the log ends now. */
static void correct_empty_log(const struct region *r, struct raft_msg *m)
{
    if (m->type == RAFT_MSG_HEARTBEAT && m->commit == 0 && r->applied == STORAGE_FIRST_INDEX &&
        raft_last(r->raft) == STORAGE_FIRST_INDEX && !region_needs_rows(r))
        *m = (struct raft_msg){
            .type = RAFT_MSG_APP, .from = m->from, .to = m->to, .term = m->term
        };
}

/* Gives a message to the region's Raft group. */
static void step_group(struct region *r, struct region_message *m)
{
    struct region_store *rs = r->rs;
    r->ticks.last_message = rs->ticks;
    if (waits_for_split(r, &m->raft) || asks_in_vain(r, &m->raft))
        return;
    region_update_time(r);
    if (region_transfer_decline(r, &m->raft))
        return;
    if (m->raft.type == RAFT_MSG_READ)
        region_announce_to_reader(r);
    if (m->raft.type == RAFT_MSG_APP && !limit_entries(r, &m->raft))
        return;
    if (m->raft.nents > 0 && !copy_payloads(rs, &m->raft)) {
        rs->stats.messages_refused++;
        return;
    }
    correct_empty_log(r, &m->raft);
    err_t rc = raft_step(r->raft, &m->raft);
    for (uint32_t i = 0; i < m->raft.nents; i++) /* the log has its own references */
        region_entry_unref(region_entry_of(m->raft.ents[i].data));
    if (rc != ERR_OK)
        rs->stats.messages_refused++;
    else if (m->replicated > r->log.replicated && m->raft.from == raft_lead(r->raft))
        r->log.replicated = m->replicated;
    /* The response may show that the member has installed its snapshot: then this store drops the snapshot. A response
     * of an older term does not count, because the Raft group ignores it. In that case give_up() in snapshot/send.c
     * ends the snapshot when the member fetches no more parts. `hint`: it still needs the rows (region_send()). */
    if (m->raft.type == RAFT_MSG_APP_RESP && !m->raft.reject && m->raft.hint == 0 &&
        !list_empty(&rs->snapshots.outgoing) && m->raft.term == raft_term_now(r->raft))
        region_snapshot_acked(r, m->raft.from, m->raft.index);
    end_outdated_pause(r, m);
    region_schedule(r);
}

/* Handles a message for a region without a replica on this store. */
static void receive_absent(struct region_store *rs, uint64_t store, const struct region_message *m)
{
    bool is_vote_request = m->raft.type == RAFT_MSG_VOTE || m->raft.type == RAFT_MSG_PREVOTE;
    if (region_tombstone_has(rs, m->region_id, /* peer */ REGION_ENDED, m->conf_ver))
        send_merged(rs, store, m);
    else if (region_tombstone_has(rs, m->region_id, m->raft.to, m->conf_ver) ||
             region_install_is_busy(rs, m->region_id))
        rs->stats.messages_refused++;
    else if (is_vote_request)
        region_uninit_vote(rs, store, m);
    else
        request_snapshot(rs, store, m);
}

/* Returns true if the message has a version from before the region's recovery. A recovered replica keeps its peer id,
 * and has the only rows, so such a message must not remove it. The first release reports merges with version 0. */
static bool is_from_before_recovery(const struct region *r, const struct region_message *m)
{
    return m->version != 0 && region_recoveries(m->version) < region_recoveries(r->meta.version);
}

/* A member that is cut off from a hibernating leader wakes only the followers. The voters among them wake the leader:
 * without its heartbeats they would elect another one. */
static void wake_leader_too(struct region *r, raft_id sender)
{
    if (r->role == RAFT_FOLLOWER && sender != r->lead && r->lead != RAFT_NONE &&
        raft_asleep(r->raft) && region_meta_is_voter(&r->meta, r->peer))
        region_send(
            r, &(struct raft_msg){ .type = REGION_MSG_MEMBER, .from = r->peer, .to = r->lead });
}

/* Passes a message to the code for its type. Raft's messages go to the region's group if this replica is the receiver;
 * others are answered here, or dropped. */
static void handle_message(struct region_store *rs, uint64_t store, struct region_message *m)
{
    struct region *r = region_find(rs, m->region_id);
    if (region_message_ends_replica(m) && (m->raft.hint & REGION_KEEPS_FILES) &&
        storage_has_holes(rs->store) && !storage_keep_old_files(rs->store))
        return; /* as if the message was lost */
    switch (m->raft.type) {
    case REGION_MSG_FETCH:
        region_snapshot_requested(rs, store, m);
        return;
    case REGION_MSG_PART:
        region_fetch_part(rs, store, m);
        return;
    case REGION_MSG_REMOVED:
        if (r != NULL && is_from_before_recovery(r, m))
            return;
        region_removed(rs, m->region_id, m->raft.to, m->conf_ver);
        return;
    case REGION_MSG_SIZE:
        if (r != NULL)
            region_kept_size_receive(r, m);
        return;
    case REGION_MSG_HINTS:
        if (r != NULL)
            region_hints_receive(r, store, m);
        return;
    case REGION_MSG_KEEP:
    case REGION_MSG_ASK:
    case REGION_MSG_SUM:
    case REGION_MSG_OUTVOTED:
    case REGION_MSG_RELEASE:
        region_confirm_receive(rs, store, m);
        return;
    case RAFT_MSG_SNAP:
        if (r == NULL || !is_from_before_recovery(r, m))
            region_fetch_offer(rs, store, m);
        return;
    default:
        break;
    }
    if (r == NULL) {
        receive_absent(rs, store, m);
        return;
    }
    if (!is_for_group(r, store, m)) {
        rs->stats.messages_refused++;
        return;
    }
    wake_leader_too(r, m->raft.from);
    /* A replica that rejects appends in order to be healed still answers heartbeats: if two of them did
     * not, they could elect another leader. */
    bool is_refused = m->raft.type == RAFT_MSG_APP ||
                      (m->raft.type == RAFT_MSG_HEARTBEAT && r->merge.lost_right != 0);
    if (region_rejects_appends(r) && is_refused && r->role != RAFT_LEADER &&
        m->raft.term >= raft_term_now(r->raft)) {
        r->ticks.last_message = rs->ticks;
        request_snapshot(rs, store, m);
        return;
    }
    if (m->raft.type != REGION_MSG_MEMBER) {
        step_group(r, m);
        return;
    }
    /* Wake the group so that its leader sends heartbeats. A learner cannot get one by starting an election. */
    region_wake(r);
    region_damage_receive(r, &m->raft);
}

/* ---- Batches ------------------------------------------------------------------------------ */

/* Logs, at most once a second, that a batch was refused because the sender's clock or ours is wrong. If only one
 * store's clock is ahead, all others log this about it. */
static void log_refused(struct region_store *rs, uint64_t from, const struct err *why)
{
    if (env_now(rs->env) < rs->links.next_refused_log_ns)
        return;
    logger_warn(rs->log, "messages of a store are refused: its clock is too far ahead of ours",
                logger_u64("store", from), logger_err(why));
    rs->links.next_refused_log_ns = env_now(rs->env) + SECOND;
}

static void prefetch_receivers(struct region_store *rs, struct bytes messages)
{
    struct region_prefetch ahead = { 0 };
    for (uint64_t id; region_batch_peek(&messages, &id);) {
        const struct region *r = region_find(rs, id);
        if (r != NULL)
            region_prefetch_add(&ahead, r);
    }
    region_prefetch_end(&ahead);
}

err_t region_store_receive(struct region_store *rs, uint64_t from, struct bytes body, struct err *e)
{
    struct region_message m;
    struct region_batch_reader *reader = &rs->links.reader;
    struct err why = { 0 };
    if (rs->closing || rs->stats.store_failed)
        return ERR_OK;
    err_t rc = region_batch_open(reader, body, e);
    if (rc != ERR_OK)
        return rc;
    if (reader->from_store != from || reader->to_store != rs->store_id)
        return err_set(
            e, ERR_CORRUPTION,
            "the batch is from store %llu to store %llu, but came from store %llu to store %llu",
            (unsigned long long)reader->from_store, (unsigned long long)reader->to_store,
            (unsigned long long)from, (unsigned long long)rs->store_id);
    region_offset_received(rs, from, reader);
    struct region_link *link = region_link_of(rs, from);
    /* The sender wants a batch in return, to compare its clock with ours. No extra batch is needed if this store sends
     * it heartbeats anyway (`shared` or `asks_time` of our link). */
    if (reader->status.asks_time && !link->shared && !link->asks_time)
        region_send_empty_batch(rs, link);
    if (reader->status.synced > link->synced)
        link->synced = reader->status.synced;
    /* A batch has two readings of the sender's hybrid logical clock: one at its start, one at its end. The later one
     * counts. The sender may have served a read at that stamp while it filled the batch, and our next writes must have
     * greater stamps than that read. */
    uint64_t end_stamp = reader->status.certain_hlc;
    if (region_clock_check(rs, end_stamp > reader->hlc ? end_stamp : reader->hlc, &why) != ERR_OK) {
        log_refused(rs, from, &why);
        return ERR_OK;
    }
    region_heartbeat_received(rs, from, reader->status.starts);
    region_background_received(rs, &reader->status);
    link->debt = (struct region_debt){ reader->status.debt, env_now(rs->env) };
    link->disk = reader->status.disk;
    rs->maintenance.disk.others_are_short |= link->disk.room != 0;
    if (reader->safe_report.len > 0)
        rc = region_safe_receive(rs, link, reader->safe_report, e);
    prefetch_receivers(rs, reader->rest);
    while (rc == ERR_OK && (rc = region_batch_next(reader, &m, e)) == ERR_OK) {
        rs->stats.messages_in++;
        /* A leader's stamps must be above the safe times that its voters have confirmed, even if its clock is wrong. */
        if (m.raft.type == RAFT_MSG_VOTE_RESP && !m.raft.reject)
            region_clock_observe(rs, end_stamp != 0 ? end_stamp : reader->hlc);
        handle_message(rs, from, &m);
    }
    region_rounds_receive(rs, link, &reader->status);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

uint64_t region_store_synced(const struct region_store *rs, uint64_t store)
{
    for (size_t i = 0; i < rs->links.count; i++)
        if (rs->links.items[i]->store == store)
            return rs->links.items[i]->synced;
    return 0;
}

void region_store_unreachable(struct region_store *rs, uint64_t store)
{
    region_heartbeat_cut(rs, store);
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        raft_id peer = region_meta_peer(&r->meta, store);
        if (r->role == RAFT_FOLLOWER && peer != RAFT_NONE && peer == r->lead) {
            r->ticks.leader_cut = rs->ticks;
            region_campaign_soon(r);
        }
        if (r->role == RAFT_LEADER && peer != RAFT_NONE) {
            raft_unreachable(r->raft, peer);
            region_transfer_cancel(r, peer);
            region_schedule(r);
        }
    }
}
