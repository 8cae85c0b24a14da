/* Random search for faults of `flotilla recover`. Some stores are lost for good while regions change, and some of the
 * others crash during the recovery.
 *
 *   changes of regions    2 or 3 of 5 stores are lost    recovery as in recover/run.c    every region gets a replica on
 *   and writes                                                                           each store, and changes again
 *
 * The recovery must succeed, unless no replica of region 1 is left. After it every key can be read and written, all
 * replicas of a region are equal, and no later write is lost. */
#include "testing/fixture_chaos.inc"

#include "base/arena.h"
#include "recover/plan.h"
#include "region/lost_majority.h"

enum {
    ROUNDS = 15,
    REPLICAS_MAX = 400,
    KEYS_BYTES_MAX = 1 << 20,
    SEGMENT_BYTES = 128 << 10, /* size of a log segment: small ones make restarts faster */
    STEP_MS = 200,             /* pause before the stores are inspected again */
    STEPS_MAX = 150,           /* more steps mean that something waits for ever */
    QUORUM_STEPS = 75,         /* after these steps, leaders without a majority have stepped down */
    RECOVERY_ROUNDS_MAX = 20,  /* most rounds of one recovery */
};

struct recovery {
    struct chaos x;
    struct recover_replica replicas[REPLICAS_MAX]; /* on the remaining stores */
    size_t count;
    uint64_t greatest_id;  /* the greatest id that these stores remember (region_greatest_id()) */
    struct arena keys;     /* memory for the keys of `replicas` */
    struct machine *asked; /* the machine that list_replicas() is asking now */
    struct recover_plan plan;
    unsigned steps; /* number of steps that make_plan() has waited so far */
};

static void fail_with(const struct recovery *r, const char *why)
{
    show_all(r->x.c);
    fail_msg("seed %llu: %s", (unsigned long long)r->x.c->seed, why);
}

static void pause_step(struct recovery *r)
{
    run_for(r->x.c, STEP_MS * MS);
}

/* Causes a turn of the machine's event loop, in which it handles new requests. */
static void kick(struct machine *m)
{
    env_timer_start(m->env, &m->kick, 0);
}

/* ---- The stores that are left ------------------------------------------------------------- */

static struct bytes copy_key(struct recovery *r, struct bytes key)
{
    uint8_t *copy = arena_alloc(&r->keys, key.len);
    CHECK(copy != NULL);
    if (key.len > 0)
        memcpy(copy, key.data, key.len);
    return bytes_from(copy, key.len);
}

/* Callback of region_each() in list_replicas(): appends one replica of machine r->asked to r->replicas. */
static void add_replica(void *user, const struct region_info *info)
{
    struct recovery *r = user;
    CHECK(r->count < REPLICAS_MAX);
    struct recover_replica *x = &r->replicas[r->count++];
    /* a log also counts as applied if the replica has stopped before an entry that the recovery leaves out */
    bool log_is_applied = region_log_is_applied(r->asked->regions, info->id);
    *x = (struct recover_replica){ .store = r->asked->id,
                                   .region = info->id,
                                   .peer = info->peer_id,
                                   .conf_ver = info->conf_ver,
                                   .version = info->version,
                                   .start = copy_key(r, info->start),
                                   .leads = info->leads,
                                   .fenced = info->fenced,
                                   .last = info->last,
                                   .last_term = info->last_term,
                                   .applied = log_is_applied ? info->last : info->applied,
                                   .committed = info->committed,
                                   .uncommitted_change =
                                       region_uncommitted_change(r->asked->regions, info->id),
                                   .hlc = info->applied_hlc };
    if (!info->end_unbounded)
        x->end = copy_key(r, info->end);
    for (unsigned i = 0; i < info->peer_count; i++) {
        if (info->peers[i].voter)
            x->voters[x->voter_count++] = info->peers[i].store;
        if (info->peers[i].outgoing)
            x->outgoing[x->outgoing_count++] = info->peers[i].store;
    }
}

static void forget_replicas(struct recovery *r)
{
    recover_plan_free(&r->plan);
    arena_reset(&r->keys);
    r->count = 0;
}

/* Reads the state of all replicas. The plan, which points to the old state, is freed. */
static void list_replicas(struct recovery *r)
{
    forget_replicas(r);
    for (unsigned i = 0; i < r->x.c->count; i++) {
        r->asked = &r->x.c->machines[i];
        if (r->asked->regions == NULL)
            continue;
        region_each(r->asked->regions, add_replica, r);
        uint64_t greatest = region_greatest_id(r->asked->regions);
        r->greatest_id = greatest > r->greatest_id ? greatest : r->greatest_id;
    }
}

static const struct recover_replica *leading_replica(const struct recovery *r, uint64_t region)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->replicas[i].region == region && r->replicas[i].leads)
            return &r->replicas[i];
    return NULL;
}

/* Deletes replicas whose peers were removed from their regions, as the placement driver does while region 1 has a
 * leader. */
static void delete_removed(struct recovery *r)
{
    if (leading_replica(r, REGION_SYSTEM) == NULL)
        return;
    for (size_t i = 0; i < r->count; i++) {
        const struct recover_replica *x = &r->replicas[i], *leader = leading_replica(r, x->region);
        if (leader == NULL || leader == x)
            continue;
        struct region_info info = info_of(machine(r->x.c, leader->store), x->region);
        bool is_member = false;
        for (unsigned k = 0; k < info.peer_count; k++)
            is_member = is_member || info.peers[k].id == x->peer;
        if (is_member || x->conf_ver >= info.conf_ver)
            continue;
        region_removed(machine(r->x.c, x->store)->regions, x->region, x->peer, info.conf_ver);
        kick(machine(r->x.c, x->store));
    }
}

/* Reports to the remaining stores that the lost ones cannot be reached, as a node does when it fails to connect. */
static void report_lost(struct recovery *r)
{
    struct cluster *c = r->x.c;
    for (unsigned i = 0; i < c->count; i++)
        for (unsigned k = 0; k < c->count && c->machines[i].regions != NULL; k++)
            if (c->machines[k].regions == NULL) {
                region_store_unreachable(c->machines[i].regions, c->machines[k].id);
                kick(&c->machines[i]);
            }
}

/* Crashes about half of the remaining stores, and starts them again. */
static void crash_some(struct recovery *r)
{
    static const enum sim_crash kinds[] = { SIM_CRASH_KILL, SIM_CRASH_SECTORS, SIM_CRASH_LOSE };
    for (unsigned i = 0; i < r->x.c->count; i++)
        if (r->x.c->machines[i].regions != NULL && prng_chance(&r->x.c->prng, 1, 2))
            restart(&r->x.c->machines[i], kinds[prng_below(&r->x.c->prng, 3)]);
}

/* ---- The recovery ------------------------------------------------------------------------- */

/* Makes a plan from the state of all replicas. Waits and repeats this while regions are about to change, for example to
 * elect a leader. */
static void make_plan(struct recovery *r)
{
    for (int i = 0; i < STEPS_MAX; i++) {
        list_replicas(r);
        /* a leader that has not stepped down after QUORUM_STEPS has a majority */
        for (size_t k = 0; k < r->count; k++)
            r->replicas[k].has_quorum = r->replicas[k].leads && r->steps >= QUORUM_STEPS;
        recover_plan_make(r->replicas, r->count, r->greatest_id, any_running(r->x.c)->id, &r->plan);
        if (r->plan.system_lost || r->plan.unsettled == 0)
            return;
        if (i % 5 == 0)
            report_lost(r);
        pause_step(r);
        r->steps++;
    }
    fail_with(r, "the plan does not settle");
}

/* Makes the chosen replicas commit and apply their logs. Returns true if they all have done so. */
static bool commit_logs(struct recovery *r)
{
    bool all_applied = true;
    for (size_t i = 0; i < r->plan.count; i++) {
        const struct recover_replica *from = r->plan.regions[i].from;
        if (!recover_region_must_apply(&r->plan.regions[i]))
            continue;
        struct machine *m = machine(r->x.c, from->store);
        /* errors are ignored: if the log has changed, the next plan takes that into account */
        (void)!region_commit_log(m->regions, from->region, from->last, r->plan.regions[i].committed,
                                 NULL);
        kick(m);
        all_applied = false;
    }
    return all_applied;
}

static void wait_for_logs(struct recovery *r)
{
    for (int i = 0; !commit_logs(r); i++) {
        if (i == STEPS_MAX)
            fail_with(r, "a replica cannot apply its log");
        pause_step(r);
        make_plan(r);
    }
}

static void reopen(struct machine *m)
{
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    storage_close(m->store);
    machine_open(m);
}

/* Carries out the machine's part of the plan, between two restarts. */
static void carry_out_on(struct recovery *r, struct machine *m)
{
    struct region_sole wanted[REPLICAS_MAX];
    struct err e = { 0 };
    size_t n = 0;
    for (size_t i = 0; i < r->plan.count; i++) {
        const struct recover_region *x = &r->plan.regions[i];
        if (x->store == m->id)
            wanted[n++] = (struct region_sole){ .region = x->region,
                                                .peer = x->peer,
                                                .last = x->is_new ? 0 : x->from->last,
                                                .conf_ver = r->plan.epoch,
                                                .version = r->plan.epoch,
                                                .start = x->start,
                                                .end = x->end,
                                                .end_unbounded = x->end.data == NULL,
                                                .fence_hlc = r->plan.fence_hlc };
    }
    reopen(m);
    CHECK_OK(region_make_sole(m->regions, wanted, n, &e), e);
    reopen(m);
}

/* Carries out the plan on each remaining store, with random pauses between the stores. */
static void carry_out(struct recovery *r)
{
    for (unsigned i = 0; i < r->x.c->count; i++)
        if (r->x.c->machines[i].regions != NULL) {
            carry_out_on(r, &r->x.c->machines[i]);
            run_for(r->x.c, prng_below(&r->x.c->prng, 2 * SECOND));
        }
}

/* Deletes replicas of regions that have ended, because newer regions have all their keys. */
static void delete_old_replicas(struct recovery *r)
{
    for (int i = 0; r->plan.obsolete_count > 0 && i < STEPS_MAX; i++) {
        for (size_t k = 0; k < r->plan.obsolete_count; k++) {
            struct machine *m = machine(r->x.c, r->plan.obsolete[k]->store);
            region_drop_old(m->regions, r->plan.obsolete[k]->region);
            kick(m);
        }
        pause_step(r);
        make_plan(r);
    }
}

/* Recovers all regions. Returns false if that is impossible, because no replica of region 1 is left. */
static bool recover(struct recovery *r)
{
    struct cluster *c = r->x.c;
    make_plan(r);
    if (r->plan.system_lost)
        return false;
    for (int round = 0; r->plan.count > 0; round++) {
        if (round == RECOVERY_ROUNDS_MAX)
            fail_with(r, "some regions could not be recovered");
        wait_for_logs(r);
        bool interrupted = prng_chance(&c->prng, 1, 4);
        if (!interrupted)
            carry_out(r);
        if (interrupted || prng_chance(&c->prng, 1, 4))
            crash_some(r);
        run_for(c, 2 * SECOND); /* time for the stores to reconnect */
        list_replicas(r);
        delete_removed(r);
        run_for(c, SECOND);
        make_plan(r);
        CHECK(!r->plan.system_lost);
    }
    delete_old_replicas(r);
    return true;
}

/* ---- After the recovery ------------------------------------------------------------------- */

/* Returns true if the region has one voter on each remaining store, and no other peers. Otherwise proposes one change
 * of peers towards that. `m`: the machine that leads the region. */
static bool repair_step(struct recovery *r, struct machine *m, uint64_t region)
{
    struct region_info info = info_of(m, region);
    struct region_peer_change next = { 0 };
    unsigned stores_with_peer = 0;
    for (unsigned i = 0; i < info.peer_count; i++) {
        const struct region_peer_info *p = &info.peers[i];
        stores_with_peer |= 1u << p->store;
        if (next.peer != 0)
            continue;
        /* a peer on a lost store becomes a learner, and is then removed; other learners are promoted */
        if (machine(r->x.c, p->store)->regions == NULL)
            next.kind = p->learner ? RAFT_CC_REMOVE : RAFT_CC_LEARNER, next.peer = p->id;
        else if (p->learner)
            next.kind = RAFT_CC_VOTER, next.peer = p->id;
    }
    /* otherwise a remaining store without a replica gets a learner */
    for (uint64_t s = 1; next.peer == 0 && s <= r->x.c->count; s++)
        if (machine(r->x.c, s)->regions != NULL && (stores_with_peer >> s & 1) == 0)
            next = (struct region_peer_change){ RAFT_CC_LEARNER, ++r->x.ids, s };
    if (next.peer == 0)
        return true;
    (void)!region_change_peers(m->regions, region, epoch_of(&info), &next, 1, NULL);
    kick(m);
    return false;
}

/* Changes peers, as the placement driver would, until every region has a voter on each remaining store. */
static void repair(struct recovery *r)
{
    bool done = false;
    for (int i = 0; !done; i++) {
        if (i == 4 * STEPS_MAX)
            fail_with(r, "regions are not repaired");
        done = true;
        list_replicas(r);
        delete_removed(r);
        for (size_t k = 0; k < r->count; k++) {
            const struct recover_replica *x = &r->replicas[k];
            uint64_t id = x->peer > x->region ? x->peer : x->region;
            /* ids that the recovery has allocated must not be used again */
            r->x.ids = id > r->x.ids ? id : r->x.ids;
        }
        for (size_t k = 0; k < r->count; k++) {
            const struct recover_replica *x = &r->replicas[k];
            /* a leader repairs its region; for other replicas it is enough that their region has a leader */
            bool good = x->leads ? repair_step(r, machine(r->x.c, x->store), x->region)
                                 : leading_replica(r, x->region) != NULL;
            done = done && good;
        }
        pause_step(r);
    }
}

static void compare_all(struct recovery *r)
{
    run_for(r->x.c, 10 * SECOND);
    list_replicas(r);
    for (size_t i = 0; i < r->count; i++)
        if (r->replicas[i].leads)
            compare(r->x.c, r->replicas[i].region);
}

/* Reads key `k` from any store that answers. `cas`: as a versioned key. The caller frees ret->value. */
static void read_key(struct recovery *r, unsigned k, bool cas, struct get *ret)
{
    char key[16];
    snprintf(key, sizeof key, "k%u", k);
    for (int i = 0; i < WAIT_STEPS; i++) {
        struct machine *m = random_machine(&r->x);
        *ret = (struct get){ .read = { .ns = 1,
                                       .cas = cas,
                                       .key = BYTES(key),
                                       .value = &ret->value,
                                       .deadline = env_now(m->env) + 10 * SECOND,
                                       .done = get_done } };
        region_get(m->regions, &ret->read);
        kick(m);
        for (int n = 0; n < 2000 && !ret->done; n++)
            run_for(r->x.c, 10 * MS);
        CHECK(ret->done);
        if (ret->read.rc == ERR_OK || ret->read.rc == ERR_NOT_FOUND)
            return;
        buf_free(&ret->value);
        run_for(r->x.c, 20 * MS);
    }
    fail_with(r, "a key cannot be read");
}

/* Reads the values and versions of all keys into r->x. With `check`, each key must have the value and version that the
 * test has written last. Without `check` they may be older, because the recovery may have lost writes. */
static void read_all_keys(struct recovery *r, bool check)
{
    for (unsigned k = 0; k < KEYS; k++) {
        struct get raw, cas;
        char value[sizeof r->x.last[k]];
        read_key(r, k, /* cas */ false, &raw);
        read_key(r, k, /* cas */ true, &cas);
        snprintf(value, sizeof value, "%.*s", (int)raw.value.len, (char *)raw.value.data);
        if (check && (strcmp(value, r->x.last[k]) != 0 || cas.read.version != r->x.versions[k]))
            fail_with(r, "a key does not have its last value");
        strcpy(r->x.last[k], value);
        r->x.versions[k] = cas.read.version;
        buf_free(&raw.value);
        buf_free(&cas.value);
    }
}

static void split_region(struct recovery *r, struct machine *m, const struct region_info *info)
{
    uint64_t peers[RAFT_MAX_PEERS];
    char key[16];
    for (unsigned i = 0; i < info->peer_count; i++)
        peers[i] = ++r->x.ids;
    snprintf(key, sizeof key, "k%u", (unsigned)prng_below(&r->x.c->prng, KEYS));
    (void)!region_split(m->regions, info->id, epoch_of(info), encoded(key), ++r->x.ids, peers,
                        (unsigned)info->peer_count, NULL);
    kick(m);
}

/* Merges the region with its right neighbour if `m` leads both. Otherwise only transfers the neighbour's leadership to
 * `m`. */
static void merge_region(struct recovery *r, struct machine *m, const struct region_info *info)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct recover_replica *x = &r->replicas[i];
        if (!x->leads || info->end_unbounded || !bytes_equal(x->start, info->end))
            continue;
        struct region_info right = info_of(m, x->region);
        struct machine *other = machine(r->x.c, x->store);
        if (other != m)
            (void)!region_transfer(other->regions, x->region, m->id, NULL);
        else
            r->x.merges += region_merge(m->regions, info->id, epoch_of(info), epoch_of(&right),
                                        NULL) == ERR_OK;
        kick(other);
        return;
    }
}

static void change_recovered_regions(struct recovery *r)
{
    struct prng *p = &r->x.c->prng;
    for (int round = 0; round < 2 * ROUNDS; round++) {
        write_random_key(&r->x, 100 + round);
        cas_random_key(&r->x);
        list_replicas(r);
        const struct recover_replica *x = &r->replicas[prng_below(p, r->count)];
        struct machine *m = machine(r->x.c, x->store);
        struct region_info info = info_of(m, x->region);
        if (prng_chance(p, 1, 3))
            crash_random_machine(&r->x);
        else if (info.leads && prng_chance(p, 1, 3))
            split_region(r, m, &info);
        else if (info.leads)
            merge_region(r, m, &info);
        run_for(r->x.c, prng_below(p, SECOND));
    }
}

/* ---- Before the recovery ------------------------------------------------------------------ */

static void change_regions_at_random(struct recovery *r)
{
    struct prng *p = &r->x.c->prng;
    for (uint64_t i = prng_below(p, 40); i > 0; i--) {
        uint64_t what = prng_below(p, 10);
        if (what == 0)
            try_to_split(&r->x);
        else if (what <= 2)
            try_to_merge(&r->x);
        else
            try_to_move(&r->x);
        run_for(r->x.c, prng_below(p, prng_chance(p, 1, 2) ? 50 * MS : SECOND));
    }
}

/* Writes keys and changes regions, and then loses two or three of the five stores for good. One other store, `late`,
 * is isolated from the middle of the writes until those stores are lost. */
static void lose_stores(struct recovery *r)
{
    struct cluster *c = r->x.c;
    struct machine *late = NULL;
    for (int round = 0; round < 2 * ROUNDS; round++) {
        if (round == ROUNDS) {
            late = random_machine(&r->x);
            late->isolated = true;
        }
        if (prng_chance(&c->prng, 1, 5))
            crash_random_machine(&r->x);
        write_random_key(&r->x, round);
        cas_random_key(&r->x);
        if (prng_chance(&c->prng, 1, 3))
            try_to_split(&r->x);
        if (prng_chance(&c->prng, 1, 2))
            try_to_move(&r->x);
        if (prng_chance(&c->prng, 1, 4))
            try_to_merge(&r->x);
    }
    run_for(c, 20 * SECOND);
    change_regions_at_random(r);
    for (unsigned to_lose = prng_chance(&c->prng, 1, 3) ? 3 : 2; to_lose > 0;) {
        struct machine *m = random_machine(&r->x);
        if (m == late)
            continue;
        machine_crash(m, SIM_CRASH_LOSE);
        to_lose--;
        run_for(c, prng_chance(&c->prng, 1, 3) ? prng_below(&c->prng, SECOND) : 0);
    }
    late->isolated = false;
    if (prng_chance(&c->prng, 1, 2))
        crash_some(r);
    report_lost(r);
    run_for(c, prng_below(&c->prng, 5 * SECOND));
}

/* Runs the test with one seed. Returns true if the regions could be recovered. Adds to `merges` how many merges were
 * begun after the recovery. */
static bool run_seed(uint64_t seed, uint64_t *merges)
{
    struct recovery *r = calloc(1, sizeof *r);
    r->x = (struct chaos){ .c = cluster_with_segments(seed, /* stores */ 5,
                                                      /* behind_max */ seed % 3 == 0 ? 0 : 20,
                                                      SEGMENT_BYTES),
                           .regions = 1,
                           .ids = 100 };
    arena_init(&r->keys, KEYS_BYTES_MAX, NULL, 0);
    lose_stores(r);
    bool recovered = recover(r);
    if (recovered) {
        repair(r);
        compare_all(r);
        read_all_keys(r, /* check */ false);
        r->x.merges = 0;
        change_recovered_regions(r);
        *merges += r->x.merges;
        repair(r);
        compare_all(r);
        read_all_keys(r, /* check */ true);
    }
    forget_replicas(r);
    arena_free(&r->keys);
    cluster_free(r->x.c);
    free(r);
    return recovered;
}

TEST(sole_recovers_regions_whatever_has_happened_to_them)
{
    /* SOLE_SEEDS: how many seeds to run; SOLE_SEED: the first one */
    const char *seeds = getenv("SOLE_SEEDS"), *first = getenv("SOLE_SEED");
    uint64_t n = seeds != NULL ? strtoull(seeds, NULL, 10) : 24, recovered = 0, merges = 0;
    uint64_t from = first != NULL ? strtoull(first, NULL, 10) : 1;
    for (uint64_t seed = from; seed < from + n; seed++)
        recovered += run_seed(seed, &merges);
    print_message("%llu seeds: %llu recovered, %llu merges begun later\n", (unsigned long long)n,
                  (unsigned long long)recovered, (unsigned long long)merges);
    CHECK(n < 10 || (recovered > n / 2 && merges > 0)); /* else the run has proved nothing */
}

TEST_MAIN()
