/* A search for faults. Regions are split at any key, merged, moved and transferred, while stores are isolated, hang or
 * crash. Logs are short, so snapshots are frequent. Then all faults end, the regions must settle, and every
 * acknowledged write must be readable.
 *
 * Other seeds: CHANGE_SEED=1000 CHANGE_SEEDS=200 build/release/bin/region_region_chaos_test */
#include "testing/fixture_change.inc"

enum { KEYS = 20, ROUNDS = 60, REGIONS_MAX = 8, LEADERS_MAX = 64, SETTLE_SECONDS = 600 };

struct search_counts { /* changes that a leader has accepted, and faults */
    uint64_t splits, merges, moves, isolations;
};

struct search {
    struct cluster *c;
    struct sim_world *bystander; /* never crashes, so time continues while all machines are down */
    char last[KEYS][16];         /* the last acknowledged value of each key */
    uint64_t last_region_id, last_peer_id;
    struct machine *isolated; /* NULL: none */
    uint64_t isolated_until;
    struct search_counts *counts;
};

static uint64_t below(struct search *s, uint64_t n)
{
    return prng_below(&s->c->prng, n);
}

static struct machine *random_machine(struct search *s)
{
    return &s->c->machines[below(s, s->c->count)];
}

static uint64_t now(struct search *s)
{
    return sim_world_true_now(s->bystander);
}

static void end_isolation(struct search *s)
{
    if (s->isolated != NULL)
        s->isolated->isolated = false;
    s->isolated = NULL;
}

static void pass_time(struct search *s, uint64_t ns)
{
    run_for(s->c, ns);
    if (now(s) >= s->isolated_until)
        end_isolation(s);
}

/* ---- Changes of regions ---------------------------------------------------------------------- */

struct leadership {
    struct machine *m;
    uint64_t region;
};

/* Chooses a region that a reachable store leads. Returns the number of such regions; if it is 0, `ret` is not set. */
static unsigned random_leader(struct search *s, struct leadership *ret)
{
    struct leadership all[LEADERS_MAX];
    unsigned count = 0;
    for (struct machine *m = s->c->machines; m < s->c->machines + s->c->count; m++)
        for (size_t k = 0; k < m->regions->ranges.count && count < LEADERS_MAX; k++) {
            const struct region *r = m->regions->ranges.items[k]->region;
            if (r != NULL && !m->isolated && region_leads(m->regions, r->meta.id, NULL))
                all[count++] = (struct leadership){ m, r->meta.id };
        }
    if (count > 0)
        *ret = all[below(s, count)];
    return count;
}

static void try_to_split(struct search *s)
{
    struct leadership l;
    unsigned regions = random_leader(s, &l);
    if (regions == 0 || regions >= REGIONS_MAX)
        return;
    struct region_info info = info_of(l.m, l.region);
    uint64_t peers[RAFT_MAX_PEERS];
    char key[16];
    for (unsigned i = 0; i < info.peer_count; i++)
        peers[i] = ++s->last_peer_id;
    snprintf(key, sizeof key, "k%02u", (unsigned)below(s, KEYS));
    s->counts->splits +=
        region_split(l.m->regions, l.region, epoch_of(&info), encoded(key), ++s->last_region_id,
                     peers, (unsigned)info.peer_count, NULL) == ERR_OK;
    env_timer_start(l.m->env, &l.m->kick, 0);
}

/* A merge needs one store that leads both regions. So this also transfers the right one, for a later attempt. */
static void try_to_merge(struct search *s)
{
    struct leadership l;
    if (random_leader(s, &l) == 0)
        return;
    const struct region *neighbour = region_right_neighbour(region_find(l.m->regions, l.region));
    if (neighbour == NULL)
        return;
    struct region_info left = info_of(l.m, l.region), right = info_of(l.m, neighbour->meta.id);
    for (struct machine *m = s->c->machines; m < s->c->machines + s->c->count; m++)
        if (m != l.m && region_leads(m->regions, right.id, NULL))
            (void)!region_transfer(m->regions, right.id, l.m->id, NULL);
    s->counts->merges +=
        region_merge(l.m->regions, l.region, epoch_of(&left), epoch_of(&right), NULL) == ERR_OK;
    env_timer_start(l.m->env, &l.m->kick, 0);
}

/* Removes the learner, or makes it a voter. If the region has three voters, one of them becomes a learner in the same
 * change. Returns the number of changes in `ret`, which may be 0. */
static unsigned plan_for_learner(struct search *s, const struct region_info *info,
                                 const struct region_peer_info *learner,
                                 struct region_peer_change ret[2])
{
    bool promotes = learner->match + 10 >= info->committed && below(s, 3) > 0;
    unsigned voters = 0;
    ret[0] =
        (struct region_peer_change){ promotes ? RAFT_CC_VOTER : RAFT_CC_REMOVE, learner->id, 0 };
    for (unsigned i = 0; i < info->peer_count; i++)
        voters += info->peers[i].voter;
    if (!promotes || voters < 3)
        return 1;
    for (unsigned i = 0; i < info->peer_count; i++)
        if (info->peers[i].voter && info->peers[i].id != info->peer_id && below(s, 2) == 0) {
            ret[1] = (struct region_peer_change){ RAFT_CC_LEARNER, info->peers[i].id, 0 };
            return 2;
        }
    return 0;
}

/* Chooses the next step of a move. A region without a learner gets one, if a store has no replica of it. Returns the
 * number of changes in `ret`, which may be 0. */
static unsigned plan_move(struct search *s, const struct region_info *info,
                          struct region_peer_change ret[2])
{
    unsigned stores_with_peer = 0;
    for (unsigned i = 0; i < info->peer_count; i++) {
        if (info->peers[i].learner)
            return plan_for_learner(s, info, &info->peers[i], ret);
        stores_with_peer |= 1u << info->peers[i].store;
    }
    for (uint64_t store = 1; store <= s->c->count; store++)
        if ((stores_with_peer >> store & 1) == 0) {
            ret[0] = (struct region_peer_change){ RAFT_CC_LEARNER, ++s->last_peer_id, store };
            return 1;
        }
    return 0;
}

static void try_to_move(struct search *s)
{
    struct leadership l;
    if (random_leader(s, &l) == 0)
        return;
    struct region_info info = info_of(l.m, l.region);
    struct region_peer_change changes[2];
    unsigned count = plan_move(s, &info, changes);
    if (count == 0)
        return;
    s->counts->moves += region_change_peers(l.m->regions, l.region, epoch_of(&info), changes, count,
                                            NULL) == ERR_OK;
    env_timer_start(l.m->env, &l.m->kick, 0);
}

static void try_to_transfer(struct search *s)
{
    struct leadership l;
    if (random_leader(s, &l) == 0)
        return;
    (void)!region_transfer(l.m->regions, l.region, random_machine(s)->id, NULL);
    env_timer_start(l.m->env, &l.m->kick, 0);
}

/* ---- Faults ---------------------------------------------------------------------------------- */

static void start_again(struct search *s, struct machine *m)
{
    m->world = sim_world_add(s->bystander, m->disk);
    m->env = sim_world_env(m->world);
    machine_open(m);
}

static void cut_all_power(struct search *s)
{
    end_isolation(s);
    for (unsigned i = 0; i < s->c->count; i++)
        machine_crash(&s->c->machines[i], SIM_CRASH_LOSE);
    for (unsigned i = 0; i < s->c->count; i++)
        start_again(s, &s->c->machines[i]);
}

static void restart_cleanly(struct search *s, struct machine *m)
{
    m->dead = true;
    region_store_stop(m->regions, true);
    region_store_close(m->regions);
    storage_close(m->store);
    m->regions = NULL;
    env_timer_stop(m->env, &m->kick);
    sim_world_crash(m->world, SIM_CRASH_KILL);
    sim_world_close(m->world);
    start_again(s, m);
}

static void crash(struct search *s, struct machine *m)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    machine_crash(m, kinds[below(s, 3)]);
    run_for(s->c, below(s, 5 * SECOND));
    machine_boot(m);
    machine_open(m);
}

static void isolate(struct search *s, struct machine *m)
{
    uint64_t longest = below(s, 2) == 0 ? 2 * SECOND : 40 * SECOND;
    m->isolated = true;
    s->isolated = m;
    s->isolated_until = now(s) + below(s, longest);
    s->counts->isolations++;
}

static void stall_a_lane(struct search *s, struct machine *m)
{
    static const enum env_lane_kind lanes[] = { ENV_LANE_LOG, ENV_LANE_APPLY, ENV_LANE_BULK };
    uint64_t ns = below(s, 3 * SECOND);
    sim_world_stall_lane(m->world, lanes[below(s, 3)], ns);
}

/* A store does not crash alone, and is not isolated, while another one is isolated. */
static void cause_a_fault(struct search *s)
{
    struct machine *m = random_machine(s);
    switch (below(s, 6)) {
    case 0:
        if (s->isolated == NULL || s->isolated == m)
            crash(s, m);
        break;
    case 1:
    case 2:
        if (s->isolated == NULL)
            isolate(s, m);
        break;
    case 3:
        sim_world_freeze(m->world, below(s, 3 * SECOND));
        break;
    case 4:
        stall_a_lane(s, m);
        break;
    default:
        if (below(s, 2) == 0)
            cut_all_power(s);
        else
            restart_cleanly(s, random_machine(s));
    }
}

/* ---- Checks ---------------------------------------------------------------------------------- */

static void check_value(struct search *s, const char *key, const char *got, const char *want)
{
    if (strcmp(got, want) == 0)
        return;
    show_all(s->c);
    fail_msg("key %s is \"%s\", but \"%s\" was acknowledged", key, got, want);
}

/* Tries to write until a store acknowledges the write. Then a random store must return the new value, or refuse the
 * read: get_now() returns "?". */
static void write_and_read(struct search *s, int round)
{
    unsigned k = (unsigned)below(s, KEYS);
    char key[16];
    snprintf(key, sizeof key, "k%02u", k);
    snprintf(s->last[k], sizeof s->last[k], "%d", round);
    for (int i = 0; put_now(s->c, random_machine(s), key, s->last[k]) != ERR_OK; i++) {
        if (i == 3000) {
            show_all(s->c);
            fail_msg("no store acknowledges a write to key %s", key);
        }
        pass_time(s, 50 * MS);
    }
    struct machine *m = random_machine(s);
    const char *got = m->isolated ? "?" : get_now(s->c, m, key);
    if (strcmp(got, "?") != 0)
        check_value(s, key, got, s->last[k]);
}

/* Returns the replica that leads the region in the highest term, or NULL. A hibernating leader may not know that it was
 * replaced. */
static const struct region *newest_leader(struct cluster *c, uint64_t region)
{
    const struct region *newest = NULL;
    for (struct machine *m = c->machines; m < c->machines + c->count; m++) {
        const struct region *r = region_find(m->regions, region);
        if (region_leads(m->regions, region, NULL) &&
            (newest == NULL || r->hs.term > newest->hs.term))
            newest = r;
    }
    return newest;
}

/* Returns why the replica `r` of store `m` has not settled, or NULL if it has. `r` is NULL if the key range belongs to
 * a replica that is being installed or removed. */
static const char *why_unsettled(struct cluster *c, const struct machine *m, const struct region *r)
{
    if (r == NULL)
        return "a replica is being installed or removed";
    const struct region *leader = newest_leader(c, r->meta.id);
    if (leader == NULL)
        return "a region has no leader";
    /* A hibernating replica may miss its removal. There is no placement driver here that would have it deleted. */
    if (region_meta_store(&leader->meta, r->peer) != m->id)
        return raft_asleep(r->raft) ? NULL : "a removed replica is still there";
    if (r->meta.fence.by != 0)
        return "a region is fenced";
    if (r->meta.conf.outgoing != 0)
        return "a change of voters has not ended";
    if (r->applied != leader->applied)
        return "a replica lags behind";
    for (unsigned i = 0; r == leader && i < r->meta.conf.n; i++)
        if (region_find(machine(c, r->meta.store[i])->regions, r->meta.id) == NULL)
            return "a member has no replica";
    return NULL;
}

static const char *why_any_unsettled(struct cluster *c)
{
    const char *why = NULL;
    for (struct machine *m = c->machines; m < c->machines + c->count && why == NULL; m++) {
        const struct region_store *rs = m->regions;
        if (!list_empty(&rs->retired) || !list_empty(&rs->removals))
            return "a replica is being removed";
        for (size_t k = 0; k < rs->ranges.count && why == NULL; k++)
            why = why_unsettled(c, m, rs->ranges.items[k]->region);
    }
    return why;
}

static void wait_until_settled(struct cluster *c)
{
    const char *why = NULL;
    for (int i = 0; i < SETTLE_SECONDS; i++) {
        run_for(c, SECOND);
        why = why_any_unsettled(c);
        if (why == NULL)
            return;
    }
    show_all(c);
    fail_msg("%d s after the last fault, %s", SETTLE_SECONDS, why);
}

static void check_all_keys(struct search *s)
{
    for (unsigned k = 0; k < KEYS; k++) {
        const char *got = "?";
        char key[16];
        snprintf(key, sizeof key, "k%02u", k);
        for (int i = 0; i < 1000 && strcmp(got, "?") == 0; i++) {
            got = get_now(s->c, random_machine(s), key);
            run_for(s->c, 20 * MS);
        }
        check_value(s, key, got, s->last[k]);
    }
}

/* ---- Runs ------------------------------------------------------------------------------------ */

/* Only neighbours on the same stores can merge, so a run with `few_moves` has more merges. */
static void run_round(struct search *s, int round, bool few_moves)
{
    if (below(s, 3) == 0)
        cause_a_fault(s);
    for (uint64_t n = below(s, 4); n > 0; n--)
        write_and_read(s, round);
    if (below(s, 3) == 0)
        try_to_split(s);
    if (below(s, few_moves ? 12 : 2) == 0)
        try_to_move(s);
    if (below(s, 2) == 0)
        try_to_merge(s);
    if (below(s, 4) == 0)
        try_to_transfer(s);
    uint64_t longest = below(s, 4) == 0 ? 5 * SECOND : 100 * MS;
    pass_time(s, below(s, longest));
}

static void run_seed(uint64_t seed, struct search_counts *counts)
{
    struct search s = { .c = cluster_of(seed, /* stores */ 3 + seed % 3,
                                        /* behind_max */ seed % 4 == 0 ? 0 : 15),
                        .last_region_id = 20,
                        .last_peer_id = 100,
                        .counts = counts };
    s.bystander = sim_world_add(any_running(s.c)->world, NULL);
    for (int round = 0; round < ROUNDS; round++)
        run_round(&s, round, /* few_moves */ seed % 2 == 1);
    end_isolation(&s);
    wait_until_settled(s.c);
    check_all_keys(&s);
    cluster_free(s.c);
    sim_world_close(s.bystander);
}

static uint64_t number_from_env(const char *name, uint64_t otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : otherwise;
}

TEST(regions_settle_after_random_changes_and_faults)
{
    uint64_t first = number_from_env("CHANGE_SEED", 1), count = number_from_env("CHANGE_SEEDS", 30);
    struct search_counts sums = { 0 };
    for (uint64_t seed = first; seed < first + count; seed++) {
        print_message("seed %llu\n", (unsigned long long)seed);
        run_seed(seed, &sums);
    }
    print_message("total: splits %llu, merges %llu, moves %llu, isolations %llu\n",
                  (unsigned long long)sums.splits, (unsigned long long)sums.merges,
                  (unsigned long long)sums.moves, (unsigned long long)sums.isolations);
    /* a few seeds may lack a kind of change */
    CHECK(count < 10 || (sums.splits > 0 && sums.merges > 0 && sums.moves > 0));
}

TEST_MAIN()
