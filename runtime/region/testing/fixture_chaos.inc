/* Random changes for tests that search for faults: writes, splits, merges, moves and crashes, drawn from the cluster's
 * seed. */
#pragma once

#include "fixture_change.inc"

enum { KEYS = 10, REGIONS_MAX = 5 };

struct chaos {
    struct cluster *c;
    /* `merges`: how many merges were begun. The other fields are sums of the stores' counters (add_counters()). */
    uint64_t splits, snapshots, removals, merges, merged;
    char last[KEYS][16]; /* last acknowledged value of each key */
    /* `versions`: the current version of each versioned key; `seq`: number of the last exactly-once write */
    uint64_t versions[KEYS], seq;
    uint64_t lost;    /* number of writes whose store crashed before it responded */
    uint64_t regions; /* number of regions that were created, with the ids 1, 20, 21, ... */
    uint64_t ids;     /* new peers get greater ids than this */
};

/* Returns one of the machines that run. */
static inline struct machine *random_machine(struct chaos *x)
{
    struct machine *m;
    do
        m = &x->c->machines[prng_below(&x->c->prng, x->c->count)];
    while (m->regions == NULL);
    return m;
}

/* Adds the counters of a store to the sums. Call this before the store stops: its counters are lost then. */
static inline void add_counters(struct chaos *x, const struct machine *m)
{
    const struct region_stats *s = region_stats(m->regions);
    x->splits += s->splits;
    x->snapshots += s->snapshots_received;
    x->merged += s->merges;
    x->removals += s->replicas_removed;
}

/* Crashes the machine, and starts it again after up to 3 seconds. */
static inline void crash(struct chaos *x, struct machine *victim)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    add_counters(x, victim);
    machine_crash(victim, kinds[prng_below(&x->c->prng, 3)]);
    run_for(x->c, prng_below(&x->c->prng, 3 * SECOND));
    machine_boot(victim);
    machine_open(victim);
}

static inline void crash_random_machine(struct chaos *x)
{
    crash(x, random_machine(x));
}

/* Writes the number `round` to a random key. Tries until a store accepts the write. */
static inline void write_random_key(struct chaos *x, int round)
{
    unsigned k = (unsigned)prng_below(&x->c->prng, KEYS);
    char key[16], value[16];
    snprintf(key, sizeof key, "k%u", k);
    snprintf(value, sizeof value, "%d", round);
    for (int i = 0; put_now(x->c, random_machine(x), key, value) != ERR_OK; i++) {
        if (i == WAIT_STEPS) {
            print_message("key %s:\n", key);
            show_all(x->c);
        }
        CHECK(i < WAIT_STEPS);
        run_for(x->c, 50 * MS);
    }
    snprintf(x->last[k], sizeof x->last[k], "%s", value);
}

/* Repeats an exactly-once write until a store responds. The write must be applied once, and a repetition must return
 * the first result, not a version conflict. Sometimes the first store that gets the write crashes before it can
 * respond. */
static inline void cas_random_key(struct chaos *x)
{
    unsigned k = (unsigned)prng_below(&x->c->prng, KEYS);
    struct put p;
    char key[16];
    snprintf(key, sizeof key, "k%u", k);
    x->seq++;
    struct machine *m = random_machine(x);
    if (prng_chance(&x->c->prng, 1, 4)) {
        cas_start(m, &p, key, x->versions[k], x->seq);
        run_for(x->c, prng_below(&x->c->prng, 5 * MS));
        x->lost += !p.done;
        if (!p.done)
            crash(x, m);
        CHECK(p.done);
    }
    for (int i = 0; cas_now(x->c, random_machine(x), key, x->versions[k], x->seq, &p) != ERR_OK;
         i++) {
        CHECK(i < WAIT_STEPS);
        run_for(x->c, 50 * MS);
    }
    CHECK_EQ(p.rc, ERR_OK);
    CHECK_EQ(p.version, ++x->versions[k]);
}

/* Returns the machine that leads the region, or NULL if there is none now. */
static inline struct machine *find_leader(struct chaos *x, uint64_t region)
{
    for (unsigned i = 0; i < x->c->count; i++)
        if (x->c->machines[i].regions != NULL &&
            region_leads(x->c->machines[i].regions, region, NULL))
            return &x->c->machines[i];
    return NULL;
}

/* Splits region 1, if that is possible now: first at k9, then at k7, and so on. */
static inline void try_to_split(struct chaos *x)
{
    struct machine *m = find_leader(x, 1);
    uint64_t peers[RAFT_MAX_PEERS];
    char key[16];
    if (m == NULL || x->regions == REGIONS_MAX)
        return;
    struct region_info info = info_of(m, 1);
    for (unsigned i = 0; i < info.peer_count; i++)
        peers[i] = ++x->ids;
    snprintf(key, sizeof key, "k%u", 9 - 2 * (unsigned)(x->regions - 1));
    /* new regions get the ids 20, 21, ... */
    if (region_split(m->regions, 1, epoch_of(&info), encoded(key), 19 + x->regions, peers,
                     (unsigned)info.peer_count, NULL) == ERR_OK)
        x->regions++; /* even if the split is never committed: its id then stays unused */
    env_timer_start(m->env, &m->kick, 0);
}

/* Proposes one step of a move to another store, as a placement driver would: adds a learner, promotes a learner in
 * exchange for a voter, or removes a learner. */
static inline void try_to_move(struct chaos *x)
{
    uint64_t region = prng_below(&x->c->prng, x->regions);
    region = region == 0 ? 1 : 19 + region; /* the ids are 1, 20, 21, ... */
    struct machine *m = find_leader(x, region);
    if (m == NULL)
        return;
    struct region_info info = info_of(m, region);
    /* without a learner, the step is to add one */
    struct region_peer_change changes[2] = { { RAFT_CC_LEARNER, x->ids + 1, 0 } };
    unsigned n = 1, stores_with_peer = 0;
    for (unsigned i = 0; i < info.peer_count; i++) {
        const struct region_peer_info *p = &info.peers[i];
        stores_with_peer |= 1u << p->store;
        /* only a learner that is at most 10 entries behind may be promoted */
        bool promote =
            p->learner && p->match + 10 >= info.committed && prng_chance(&x->c->prng, 1, 2);
        /* The learner is the new replica of a move, or the old one. The test does not know which, so chance decides
         * whether it is promoted or removed. */
        if (p->learner)
            changes[0] =
                (struct region_peer_change){ promote ? RAFT_CC_VOTER : RAFT_CC_REMOVE, p->id, 0 };
    }
    /* with a promotion, the first voter other than the leader becomes a learner */
    for (unsigned i = 0; changes[0].kind == RAFT_CC_VOTER && i < info.peer_count; i++)
        if (info.peers[i].voter && info.peers[i].id != info.peer_id && n == 1)
            changes[n++] = (struct region_peer_change){ RAFT_CC_LEARNER, info.peers[i].id, 0 };
    /* a new learner needs a store without a replica */
    for (uint64_t store = 1; store <= x->c->count; store++)
        if ((stores_with_peer >> store & 1) == 0)
            changes[0].store = changes[0].kind == RAFT_CC_LEARNER ? store : 0;
    bool possible = changes[0].kind != RAFT_CC_LEARNER || changes[0].store != 0;
    if (possible &&
        region_change_peers(m->regions, region, epoch_of(&info), changes, n, NULL) == ERR_OK)
        x->ids += changes[0].kind == RAFT_CC_LEARNER;
    env_timer_start(m->env, &m->kick, 0);
}

/* Merges region 1 with its right neighbour if one store leads both. Otherwise transfers the leadership of the neighbour
 * to the store that leads region 1. */
static inline void try_to_merge(struct chaos *x)
{
    struct machine *m = find_leader(x, 1);
    if (m == NULL)
        return;
    struct region_info info = info_of(m, 1);
    for (uint64_t id = 20; id < 19 + x->regions; id++) { /* all regions that splits have created */
        struct region_info right = info_of(m, id);
        if (right.id == 0 || info.end_unbounded || !bytes_equal(info.end, right.start))
            continue;
        struct machine *other = find_leader(x, id);
        if (other != NULL && other != m)
            (void)!region_transfer(other->regions, id, m->id, NULL);
        x->merges += region_merge(m->regions, 1, epoch_of(&info), epoch_of(&right), NULL) == ERR_OK;
    }
    env_timer_start(m->env, &m->kick, 0);
}
