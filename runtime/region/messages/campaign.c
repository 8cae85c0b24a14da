/* Limits how many regions campaign at a time. After a restart of all stores, or when a store is lost, thousands of
 * regions have no leader. If all campaigned at once, the votes would arrive too late, and all would start again.
 *
 *   a region had requests lately              it campaigns at once
 *   another store may still be starting       few regions campaign in each tick: each new leader must send
 *                                             heartbeats until all members of its region run
 *   else                                      many regions campaign at once, as long as few campaigns are undecided */
#include "region_int.h"

enum {
    /* Beyond limits.campaigns in a tick, campaigns may start until this many times as many are undecided. */
    UNDECIDED_FACTOR = 16,
    START_TICKS = 100,  /* for this time after a start, other stores may still be starting */
    CAMPAIGN_TICKS = 2, /* between the campaigns of two members, in region_campaign_soon() */
};

/* Returns true if this replica campaigns, or if it leads but has not applied an entry of its term yet. */
static bool is_undecided(const struct region *r)
{
    enum raft_role role = raft_role(r->raft);
    return role == RAFT_LEADER ? r->led_term == 0 : role != RAFT_FOLLOWER;
}

/* Returns true if another store may still be starting: it shares regions with this store, and has sent nothing since
 * this store was started a short time ago. */
static bool some_store_is_starting(const struct region_store *rs)
{
    for (size_t i = 0; i < rs->links.count; i++)
        if (rs->links.items[i]->shared && !rs->links.items[i]->has_received)
            return rs->ticks < START_TICKS;
    return false;
}

void region_campaign_tick(struct region_store *rs)
{
    unsigned undecided = 0, per_tick = rs->config.limits.campaigns;
    unsigned undecided_max = UNDECIDED_FACTOR * per_tick;
    list_for_each(node, &rs->awake)
        undecided += is_undecided(container_of(node, struct region, awake));
    rs->ticker.campaigns_left = some_store_is_starting(rs) || undecided + per_tick > undecided_max
                                    ? per_tick
                                    : undecided_max - undecided;
}

bool region_campaign_is_allowed(struct region *r)
{
    struct region_store *rs = r->rs;
    if (raft_last(r->raft) == 0 && rs->gate.may_found != NULL && !rs->gate.may_found(rs->gate.user))
        return false;
    bool had_requests =
        r->ticks.last_request != 0 && rs->ticks - r->ticks.last_request < rs->config.election_ticks;
    if (!had_requests && rs->ticker.campaigns_left == 0)
        return false;
    rs->ticker.campaigns_left -= !had_requests;
    list_remove(&r->awake); /* round-robin: other regions come first in the next tick */
    list_push_back(&rs->awake, &r->awake);
    return true;
}

void region_campaign_soon(struct region *r)
{
    const struct raft_conf *conf = &r->meta.conf;
    uint32_t ticks = r->rs->config.election_ticks + 1;
    /* the voters campaign in the order of the configuration, without the old leader */
    for (unsigned i = 0; i < conf->n && conf->id[i] != r->peer; i++)
        if (conf->id[i] != r->lead && (conf->voters >> i & 1) != 0)
            ticks += CAMPAIGN_TICKS;
    raft_set_election_timeout(r->raft, ticks);
}
