/* No lease overlaps a possible election: until it ends, the voters that are free to vote are no majority. Times are
 * compared by the machines' own clocks, because a lease has a margin for their different speeds. */
#include "invariants_int.h"

#include "raft_int.h"

/* Returns the time until the replica's Raft group reaches a tick, in ns; negative: it has passed. */
static int64_t time_until(const struct region *r, uint64_t tick)
{
    const struct region_store *rs = r->rs;
    uint64_t next_tick = r->raft->ticks + (rs->ticks - r->ticks.given_to_raft) + 1;
    return (int64_t)(tick - next_tick) * (int64_t)rs->ticker.period_ns +
           (int64_t)(rs->ticker.due - env_now(rs->env));
}

static bool is_majority(unsigned some, unsigned voters)
{
    return voters == 0 || 2 * __builtin_popcount(some & voters) > __builtin_popcount(voters);
}

void invariants_of_leases(const struct watched *w, const struct region *r)
{
    const struct raft_conf *conf = &r->meta.conf;
    int64_t lease_ns = raft_lease_valid(r->raft) ? time_until(r, r->raft->lease_until) : 0;
    unsigned unbound = 0;
    if (lease_ns <= 0)
        return;
    REQUIRE(w, r->meta.id, !w->rs->config.without_leases,
            "a store that trusts no clock has no lease");
    REQUIRE(w, r->meta.id, r->raft->transferee == RAFT_NONE, "a transfer ends the lease");
    for (unsigned i = 0; i < conf->n; i++) {
        const struct watched *other = invariants_store(w->all, r->meta.store[i]);
        const struct region *voter = other != NULL ? region_find(other->rs, r->meta.id) : NULL;
        if (voter == NULL || voter == r || voter->peer != conf->id[i])
            continue;
        REQUIRE(w, r->meta.id,
                voter->raft->role != RAFT_LEADER || voter->raft->term < r->raft->term,
                "no leader is elected during a lease");
        if (time_until(voter, voter->raft->promise.until) < lease_ns &&
            time_until(voter, voter->raft->wait_until) < lease_ns)
            unbound |= 1u << i;
    }
    REQUIRE(w, r->meta.id,
            !is_majority(unbound, conf->voters) || !is_majority(unbound, conf->outgoing),
            "no majority may vote before a lease ends");
}
