#include "quorum.h"

#include "base/prng.h"
#include "base/test.h"

/* Returns the largest value that more than half of the voters have reached. Slow: tries the value of each voter.
 * `voters` is a mask. */
static raft_index slow_committed(uint16_t voters, const raft_index *value)
{
    raft_index best = voters == 0 ? UINT64_MAX : 0;
    for (unsigned i = 0; i < RAFT_MAX_PEERS; i++) {
        int reached = 0;
        for (unsigned k = 0; k < RAFT_MAX_PEERS; k++)
            reached += (voters >> k & 1) && value[k] >= value[i];
        if ((voters >> i & 1) && 2 * reached > __builtin_popcount(voters) && value[i] > best)
            best = value[i];
    }
    return best;
}

TEST(quorum_committed_agrees_with_its_definition)
{
    struct prng p;
    prng_seed(&p, 5);
    for (unsigned round = 0; round < 50000; round++) {
        uint16_t voters = (uint16_t)prng_u64(&p),
                 outgoing = prng_chance(&p, 1, 3) ? 0 : (uint16_t)prng_u64(&p);
        raft_index value[RAFT_MAX_PEERS];
        for (unsigned i = 0; i < RAFT_MAX_PEERS; i++)
            value[i] = prng_below(&p, 12);
        raft_index by_voters = slow_committed(voters, value),
                   by_outgoing = slow_committed(outgoing, value),
                   got = quorum_committed(voters, outgoing, value);
        CHECK_EQ(got, by_voters < by_outgoing ? by_voters : by_outgoing);
        CHECK_EQ(got, quorum_committed(outgoing, voters, value));
        CHECK_EQ(quorum_committed(voters, 0, value), quorum_committed(voters, voters, value));
    }
}

TEST(quorum_votes_agree_with_counting)
{
    struct prng p;
    prng_seed(&p, 6);
    for (unsigned round = 0; round < 50000; round++) {
        uint16_t voters = (uint16_t)prng_u64(&p),
                 outgoing = prng_chance(&p, 1, 3) ? 0 : (uint16_t)prng_u64(&p);
        uint16_t yes = (uint16_t)prng_u64(&p), no = (uint16_t)(prng_u64(&p) & ~yes);
        bool won = true, lost = false;
        for (unsigned h = 0; h < 2; h++) {
            uint16_t half = h == 0 ? voters : outgoing;
            int members = __builtin_popcount(half), granted = __builtin_popcount(half & yes),
                rejected = __builtin_popcount(half & no);
            won = won && (members == 0 || 2 * granted > members);
            lost = lost || (members > 0 && 2 * (members - rejected) <= members);
        }
        CHECK_EQ(quorum_vote(voters, outgoing, yes, no), lost  ? QUORUM_LOST
                                                         : won ? QUORUM_WON
                                                               : QUORUM_PENDING);
        CHECK_EQ(quorum_has(voters, outgoing, yes),
                 quorum_vote(voters, outgoing, yes, 0) == QUORUM_WON);
    }
}

TEST_MAIN()
