/* Idle regions hibernate. Instead of their leaders, the stores send heartbeats.
 *
 *   there was no request for a while            the region hibernates: no heartbeats, no ticks (raft/sleep.c). Where
 *                                               rounds between stores confirm reads (read_rounds.h), these do not
 *                                               count, and one heartbeat interval after a write is enough
 *   every heartbeat interval, to each store
 *   that shares regions with this one           a batch with the report for safe times (safe_time.h)
 *   no store shares regions with this one       an empty batch to some others, which answer it: so the clocks are still
 *                                               compared (clock.c)
 *   a store was silent for one and a half       regions that it led wake up and elect another leader. After a broken
 *   election timeouts, or has restarted         connection one election timeout is enough, as for awake regions
 *   a store has restarted, or was lost and      leaders wake up, and find out what its replicas lack
 *   is back
 *   a replica got no message for an hour        it wakes up, and checks whether it is still a member (receive.c).
 *                                               After a broken connection to its leader, a minute is enough
 *
 * So the traffic of an idle cluster grows with its stores, not with its regions. */
#include "region_int.h"

#include <assert.h>
#include <string.h>

#include "base/container.h"

#define RARE_READS_PER_S 0.01

void region_heartbeat_find_stores(struct region_store *rs)
{
    if (!rs->links.members_changed)
        return;
    rs->links.members_changed = false;
    bool shares_any_region = false;
    for (size_t i = 0; i < rs->links.count; i++)
        rs->links.items[i]->shared = rs->links.items[i]->asks_time = false;
    list_for_each(node, &rs->regions) {
        const struct region_meta *m = &container_of(node, struct region, node)->meta;
        for (unsigned k = 0; k < m->conf.n; k++)
            if (m->store[k] != rs->store_id)
                region_link_of(rs, m->store[k])->shared = shares_any_region = true;
    }
    /* a store that shares no region gets no heartbeats, so it must ask other stores for their time */
    for (unsigned i = 0; i < rs->clock.other_count && !shares_any_region; i++)
        region_link_of(rs, rs->clock.others[i])->asks_time = true;
}

void region_store_set_others(struct region_store *rs, const uint64_t *stores, unsigned count)
{
    assert(count <= REGION_OTHERS_MAX);
    if (count > 0)
        memcpy(rs->clock.others, stores, count * sizeof *stores);
    rs->clock.other_count = count;
    rs->links.members_changed = true;
    region_heartbeat_find_stores(rs);
}

bool region_is_unused(const struct region *r)
{
    return r->ticks.last_request == 0 ||
           r->rs->ticks - r->ticks.last_request >= r->rs->config.limits.quiet_ticks;
}

bool region_is_being_written(const struct region *r)
{
    return r->ticks.last_entry != 0 &&
           r->rs->ticks - r->ticks.last_entry < r->rs->config.election_ticks;
}

/* Returns true if the leader of a quiet group may sleep. A silent member must be on a lost store, whose return wakes
 * the leader. The remaining stores have more to do then, so a region that needs no lease for reads sleeps sooner. */
static bool may_sleep(const struct region *r)
{
    struct raft_status s;
    bool lacks_member = false;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++) {
        if (s.peers[i].heard)
            continue;
        if (!region_link_of(r->rs, region_meta_store(&r->meta, s.conf.id[i]))->lost)
            return false;
        lacks_member = true;
    }
    bool is_read = r->load.reads != r->load.last_reads || r->load.reads_per_s > RARE_READS_PER_S;
    bool reads_need_no_group = region_rounds_are_used(r->rs) || (lacks_member && !is_read);
    return region_is_unused(r) || (reads_need_no_group && r->meta.fence.by == 0);
}

void region_heartbeat_sleep(struct region *r)
{
    if (r->role != RAFT_LEADER || region_is_alone(r) ||
        r->rs->ticks - r->ticks.last_request < r->rs->config.heartbeat_ticks ||
        !raft_quiet(r->raft) || !may_sleep(r))
        return;
    region_update_time(r);
    if (raft_sleep(r->raft) != ERR_OK)
        return; /* region_update_time() has given ticks to the group, so it has new work */
    region_log_find_replicated(r); /* the followers get it with RAFT_MSG_SLEEP */
}

void region_wake(struct region *r)
{
    if (!raft_asleep(r->raft))
        return;
    region_update_time(r);
    raft_wake(r->raft, /* leader_lost */ false);
    region_schedule(r);
}

void region_check_majority(struct region_store *rs, uint64_t id)
{
    struct region *r = region_find(rs, id);
    if (r == NULL || r->role != RAFT_LEADER || !raft_asleep(r->raft))
        return;
    struct raft_status s;
    unsigned voters = 0, answering = 0;
    raft_status(r->raft, &s);
    for (unsigned i = 0; i < s.conf.n; i++) {
        bool votes = (s.conf.voters >> i & 1) != 0;
        voters += votes;
        answering += votes && (s.conf.id[i] == r->peer || region_member_answers(r, &s, i));
    }
    if (2 * answering <= voters)
        region_wake(r);
}

/* Wakes the hibernating regions that store `store` leads. If it `is_lost`, the followers that are awake stop waiting
 * for it too: another member's campaign may have woken them just now, and they would ignore the next one. */
static void wake_regions_led_by(struct region_store *rs, uint64_t store, bool is_lost)
{
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if ((!raft_asleep(r->raft) && !is_lost) || r->role == RAFT_LEADER ||
            region_meta_store(&r->meta, r->lead) != store)
            continue;
        region_update_time(r);
        if (is_lost && raft_asleep(r->raft))
            region_campaign_soon(r);
        raft_wake(r->raft, /* leader_lost */ true);
        region_schedule(r);
    }
}

/* Wakes the hibernating regions that this store leads, and that have a peer on store `store`. */
static void wake_leaders_with_peer_on(struct region_store *rs, uint64_t store)
{
    list_for_each(node, &rs->regions) {
        struct region *r = container_of(node, struct region, node);
        if (r->role == RAFT_LEADER && region_meta_peer(&r->meta, store) != RAFT_NONE)
            region_wake(r);
    }
}

void region_heartbeat_tick(struct region_store *rs)
{
    uint64_t election_ticks = rs->config.election_ticks;
    for (size_t i = 0; i < rs->links.count; i++) {
        struct region_link *link = rs->links.items[i];
        if (link->asks_time && rs->ticks - link->sent >= rs->config.heartbeat_ticks)
            region_send_empty_batch(rs, link);
        uint64_t lost_after_ticks = link->is_cut ? election_ticks : 3 * election_ticks / 2;
        if (link->lost || rs->ticks - link->received < lost_after_ticks)
            continue;
        link->lost = true;
        wake_regions_led_by(rs, link->store, /* is_lost */ true);
    }
}

void region_heartbeat_received(struct region_store *rs, uint64_t store, uint64_t starts)
{
    struct region_link *link = region_link_of(rs, store);
    /* If the store has restarted, wake the regions that it shares with this one. Its own campaigns would wake
     * most of them, but not those whose replicas it has lost. */
    if (starts != link->starts) {
        wake_regions_led_by(rs, store, /* is_lost */ false);
        wake_leaders_with_peer_on(rs, store);
    } else if (link->lost) {
        wake_leaders_with_peer_on(rs, store);
    }
    link->starts = starts;
    link->received = rs->ticks;
    link->has_received = true;
    link->lost = link->is_cut = false;
}

void region_heartbeat_cut(struct region_store *rs, uint64_t store)
{
    for (size_t i = 0; i < rs->links.count; i++)
        if (rs->links.items[i]->store == store)
            rs->links.items[i]->is_cut = true;
}
