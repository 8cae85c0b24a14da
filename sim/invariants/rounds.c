/* Rounds between stores confirm no read that has arrived after a voter left the leader's term. */
#include "invariants_int.h"

#include "raft_int.h"

/* Returns true if the leader's member at place `i` runs, and has a later term. */
static bool has_left_term(const struct watched *w, const struct region *r, unsigned i)
{
    const struct watched *other = invariants_store(w->all, r->meta.store[i]);
    const struct region *member = other != NULL ? region_find(other->rs, r->meta.id) : NULL;
    /* a crash undoes a term that is not durable */
    return member != NULL && member->peer == r->meta.conf.id[i] &&
           member->raft->term > r->raft->term && member->log.writing == 0 &&
           member->log.saved.term == member->raft->term;
}

void invariants_of_rounds(const struct watched *w, const struct region *r,
                          struct seen_replica *seen)
{
    const struct region_store *rs = w->rs;
    const struct raft *raft = r->raft;
    const uint64_t id = r->meta.id;
    REQUIRE(w, id, list_empty(&r->reads.unconfirmed) || list_linked(&r->awake),
            "reads that wait for a round are watched in each tick");
    REQUIRE(w, id, r->reads.round == r->reads.raft_round || rs->config.without_leases,
            "a store with leases starts no round between stores");
    if (raft->role != RAFT_LEADER)
        return;
    if (seen->left.term != raft->term)
        seen->left = (struct left_term){ .term = raft->term };
    for (unsigned i = 0; i < raft->conf.n; i++) {
        REQUIRE(w, id, raft->peers[i].term_seen <= rs->rounds.last,
                "only a round that has begun is answered");
        if (seen->left.peer == RAFT_NONE && has_left_term(w, r, i))
            seen->left = (struct left_term){ raft->term, raft->conf.id[i], rs->rounds.last };
        REQUIRE(w, id,
                raft->conf.id[i] != seen->left.peer || raft->peers[i].term_seen <= seen->left.round,
                "a member with a later term confirms no later round");
    }
}
