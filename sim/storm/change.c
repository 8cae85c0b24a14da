/* Random changes of regions: splits, merges, moves and leader transfers. A placement driver makes the same changes, but
 * here their only purpose is to overlap as much as possible.
 *
 * Random steps alone rarely merge two regions, because these must be on the same stores. Therefore many steps serve a
 * goal that is kept for some time: to merge two neighbours, or to move a region away from the store that leads it. */
#include "storm_int.h"

#include <stdlib.h>

/* ---- Leaders --------------------------------------------------------------------------------- */

/* Called for each region of a machine: adds the region to `leaders` if the machine leads it. */
static void add_leader(void *user, const struct region_info *info)
{
    struct storm_machine *m = user;
    struct storm *s = m->storm;
    if (info->leads && s->leader_count < STORM_REGIONS_MAX)
        s->leaders[s->leader_count++] = (struct storm_leader){ m, *info };
}

void storm_leaders_find(struct storm *s)
{
    s->leader_count = 0;
    for (unsigned i = 0; i < s->draw.stores; i++)
        if (storm_machine_is_up(&s->machines[i]))
            region_each(s->machines[i].regions, add_leader, &s->machines[i]);
}

static const struct storm_leader *random_leader(struct storm *s)
{
    return &s->leaders[storm_random(s, 0, s->leader_count - 1)];
}

/* Returns the right neighbour of the region; NULL: it has no leader, or does not exist. */
static const struct storm_leader *right_neighbour_of(const struct storm *s,
                                                     const struct storm_leader *l)
{
    for (unsigned i = 0; i < s->leader_count && !l->info.end_unbounded; i++)
        if (bytes_equal(s->leaders[i].info.start, l->info.end))
            return &s->leaders[i];
    return NULL;
}

unsigned storm_stores_of(const struct region_info *info)
{
    unsigned stores = 0;
    for (size_t i = 0; i < info->peer_count; i++)
        stores |= 1u << info->peers[i].store;
    return stores;
}

static bool has_store(unsigned stores, uint64_t store)
{
    return (stores >> store & 1) != 0;
}

static struct region_epoch epoch_of(const struct region_info *info)
{
    return (struct region_epoch){ info->conf_ver, info->version };
}

/* ---- Single steps ---------------------------------------------------------------------------- */

static void record_step(const struct storm_leader *l, const char *what, uint64_t id)
{
    char who[8];
    l->machine->storm->changes++;
    storm_txns_disturb(l->machine->storm);
    snprintf(who, sizeof who, "s%u", (unsigned)l->machine->id);
    storm_trace(l->machine->storm, who, "change region %llu: %s %llu",
                (unsigned long long)l->info.id, what, (unsigned long long)id);
}

/* Sets a new goal: the region that a split has just created moves away from the store that leads it. Sometimes makes
 * reads slow on that store. Then a read that began before the split may end when the region has already left. */
static void set_goal_for_new_region(struct storm *s, const struct storm_leader *l)
{
    uint64_t lasts_ns = 60 * s->draw.change_every_ns;
    s->goal.region = s->last_region;
    s->goal.until_ns = storm_now(s) + lasts_ns;
    s->goal.moves = true;
    s->goal.stores = 0;
    if (storm_chance(s, s->draw.aim_ppm / 2))
        sim_world_stall_lane(l->machine->world, ENV_LANE_READ, storm_random(s, SECOND, 8 * SECOND));
}

bool storm_change_split_at(struct storm *s, const struct storm_leader *l, struct bytes key)
{
    uint64_t peers[RAFT_MAX_PEERS];
    for (size_t i = 0; i < l->info.peer_count; i++)
        peers[i] = ++s->last_peer;
    if (region_split(l->machine->regions, l->info.id, epoch_of(&l->info), key, s->last_region + 1,
                     peers, (unsigned)l->info.peer_count, NULL) != ERR_OK)
        return false;
    record_step(l, "split, the right half is", ++s->last_region);
    return true;
}

/* Lets another store learn late of the change that `l` has proposed. Its node goes on with the old routes. */
static void delay_other_store(struct storm *s, const struct storm_leader *l)
{
    uint64_t store =
        1 + (l->machine->id - 1 + storm_random(s, 1, s->draw.stores - 1)) % s->draw.stores;
    s->congested_until[store] = storm_now(s) + storm_random(s, 0, 300 * MS);
    storm_trace(s, "fault", "messages to s%u wait until %.3f", (unsigned)store,
                (double)s->congested_until[store] / 1e9);
}

/* Splits the region at the key, unless there are `regions_max` regions already. Sometimes plans faults that
 * interrupt the split, and sometimes lets the new region move to other stores. */
static void split_at(struct storm *s, const struct storm_leader *l, struct bytes key)
{
    if (s->leader_count >= s->draw.regions_max || !storm_change_split_at(s, l, key))
        return;
    storm_fault_after_change(s, &l->info, 2 * SECOND);
    if (s->is_short && !s->calm)
        delay_other_store(s, l);
    if (s->draw.moves && storm_chance(s, 50 * PERCENT))
        set_goal_for_new_region(s, l);
}

static void split_at_random_key(struct storm *s, const struct storm_leader *l)
{
    char key[4 + 8] = { 0, 0, 0, 1 }; /* namespace 1, then a text of three bytes */
    if (s->txns != NULL && storm_chance(s, 75 * PERCENT)) {
        unsigned number = (unsigned)storm_random(s, 0, TRACKER_KEYS - 1);
        split_at(s, l, tracker_encoded_key(STORM_TXN_NS, number, (uint8_t *)key));
        return;
    }
    storm_key_text((unsigned)storm_random(s, 0, s->draw.keys - 1), key + 4);
    split_at(s, l, bytes_from(key, 4 + 3));
}

bool storm_change_split(struct storm *s, const struct storm_leader *l)
{
    char key[4 + 8] = { 0, 0, 0, 1 }; /* namespace 1, then a text of three bytes */
    storm_key_text(s->first_key + (unsigned)storm_random(s, 1, s->key_count - 1), key + 4);
    return storm_change_split_at(s, l, bytes_from(key, 4 + 3));
}

/* Undoes the last merge: splits the region at the key where its right neighbour began. The right half is then a new
 * region with the keys of the old neighbour. A store that has missed both changes still has a replica of the old
 * neighbour, and may also get one of the new region. Returns false if it has not tried to split, for example
 * because the merge is not done yet. */
static bool undo_last_merge(struct storm *s)
{
    struct bytes key = bytes_from(s->merged.key, s->merged.key_len);
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct storm_leader *l = &s->leaders[i];
        /* until the merge is done, the region still ends at the key */
        if (l->info.id != s->merged.region || storm_now(s) > s->merged.until_ns ||
            (!l->info.end_unbounded && bytes_compare(l->info.end, key) <= 0))
            continue;
        s->merged.region = 0;
        split_at(s, l, key);
        return true;
    }
    return false;
}

/* Merges a region with its right neighbour. One store must lead both regions. If two stores lead them, transfers the
 * leadership of the neighbour. Until that is done the merge is refused, and a later step tries again. */
static void merge(struct storm *s, const struct storm_leader *l)
{
    const struct storm_leader *right = right_neighbour_of(s, l);
    if (right == NULL)
        return;
    if (right->machine != l->machine) {
        (void)!region_transfer(right->machine->regions, right->info.id, l->machine->id, NULL);
        storm_machine_wake(right->machine);
    }
    if (region_merge(l->machine->regions, l->info.id, epoch_of(&l->info), epoch_of(&right->info),
                     NULL) != ERR_OK)
        return;
    record_step(l, "merge with", right->info.id);
    s->merged.region = l->info.id;
    s->merged.until_ns = storm_now(s) + 10 * SECOND;
    s->merged.key_len = right->info.start.len;
    memcpy(s->merged.key, right->info.start.data, right->info.start.len);
    storm_fault_after_change(s, &right->info, 4 * SECOND);
    /* sometimes also merges this region into its left neighbour, while its own merge is still under way */
    for (unsigned i = 0; i < s->leader_count; i++)
        if (right_neighbour_of(s, &s->leaders[i]) == l && storm_chance(s, 40 * PERCENT))
            merge(s, &s->leaders[i]);
}

static void transfer(const struct storm_leader *l, uint64_t store)
{
    if (region_transfer(l->machine->regions, l->info.id, store, NULL) == ERR_OK)
        record_step(l, "transfer the lead to store", store);
}

struct peer_changes {
    struct region_peer_change all[2];
    unsigned count;
};

/* Adds one change to the list. `store`: where to create a new learner; 0: the peer exists already. */
static void add_change(struct peer_changes *c, enum raft_cc_kind kind, uint64_t peer,
                       uint64_t store)
{
    c->all[c->count++] = (struct region_peer_change){ kind, peer, store };
}

/* Returns the number of voters that the region has after the changes. */
static unsigned voters_after(const struct region_info *info, const struct peer_changes *c)
{
    unsigned voters = 0;
    for (size_t i = 0; i < info->peer_count; i++)
        voters += info->peers[i].voter;
    for (unsigned i = 0; i < c->count; i++) {
        voters += c->all[i].kind == RAFT_CC_VOTER;
        voters -= c->all[i].kind == RAFT_CC_LEARNER && c->all[i].store == 0; /* a demotion */
    }
    return voters;
}

/* Proposes the changes together. If the run loses a store or damages its files, proposes nothing that would leave the
 * region with too few voters to survive that. */
static void change_peers(const struct storm_leader *l, const struct peer_changes *c)
{
    const struct storm_draw *d = &l->machine->storm->draw;
    if ((d->loses_a_store || d->damaged_store != 0 || d->bad_block_every_ns != 0) &&
        voters_after(&l->info, c) < STORM_VOTERS_MIN)
        return;
    if (c->count > 0 && region_change_peers(l->machine->regions, l->info.id, epoch_of(&l->info),
                                            c->all, c->count, NULL) == ERR_OK)
        record_step(l,
                    c->all[0].kind == RAFT_CC_VOTER    ? "a voter is now peer"
                    : c->all[0].kind == RAFT_CC_REMOVE ? "remove peer"
                                                       : "a learner is now peer",
                    c->all[0].peer);
}

/* ---- Moves ----------------------------------------------------------------------------------- */

/* The peers of a region that matter when it moves to the stores `want`. */
struct members {
    unsigned voters;                        /* number of all voters */
    const struct region_peer_info *learner; /* NULL: there is none */
    /* A voter that must leave, because its store is not in `want`. Followers are chosen before the leader.
     * NULL: there is none. */
    const struct region_peer_info *extra;
    /* a follower that can take over as the leader: a voter whose store is in `want`; NULL: there is none */
    const struct region_peer_info *successor;
};

/* `info` comes from the leader, so info->peer_id is the leader's id. `want`: a bit set of store ids. */
static struct members members_of(const struct region_info *info, unsigned want)
{
    struct members m = { 0 };
    for (size_t i = 0; i < info->peer_count; i++) {
        const struct region_peer_info *p = &info->peers[i];
        m.voters += p->voter;
        if (p->learner)
            m.learner = p;
        else if (!has_store(want, p->store) && (m.extra == NULL || m.extra->id == info->peer_id))
            m.extra = p;
        if (p->voter && p->id != info->peer_id && has_store(want, p->store))
            m.successor = p;
    }
    return m;
}

/* Each call takes one of these steps:
 *   1. add a learner on a store of `want` that has no peer
 *   2. promote this learner, and demote a voter whose store is not in `want`
 *   3. remove the demoted peer
 * If the leader is the only voter that must leave, it first transfers its leadership. */
void storm_change_move(struct storm *s, const struct storm_leader *l, unsigned want)
{
    const struct region_info *info = &l->info;
    const struct members m = members_of(info, want);
    unsigned missing = want & ~storm_stores_of(info);
    bool can_demote = m.extra != NULL && m.extra->id != info->peer_id; /* not the leader */
    struct peer_changes c = { .count = 0 };
    if (m.learner != NULL && has_store(want, m.learner->store)) {
        add_change(&c, RAFT_CC_VOTER, m.learner->id, /* store */ 0);
        if (can_demote)
            add_change(&c, RAFT_CC_LEARNER, m.extra->id, /* store */ 0);
    } else if (m.learner != NULL) {
        add_change(&c, RAFT_CC_REMOVE, m.learner->id, /* store */ 0);
    } else if (missing != 0) {
        add_change(&c, RAFT_CC_LEARNER, ++s->last_peer, (uint64_t)__builtin_ctz(missing));
    } else if (can_demote) {
        add_change(&c, RAFT_CC_LEARNER, m.extra->id, /* store */ 0);
    } else if (m.extra != NULL && m.successor != NULL) {
        /* the leader itself is on a store that the region has to leave */
        transfer(l, m.successor->store);
    }
    change_peers(l, &c);
}

/* Changes the region's peers at random, mostly towards the stores of its right neighbour, so that the two can merge.
 * May leave only two voters (in some runs one), or add a fourth. */
static void change_peers_at_random(struct storm *s, const struct storm_leader *l)
{
    const struct region_info *info = &l->info;
    const struct storm_leader *right = right_neighbour_of(s, l);
    /* a random bit set of store ids; they begin at 1, so it has `stores` + 1 bits */
    unsigned want = (unsigned)storm_random(s, 0, (2u << s->draw.stores) - 1);
    if (right != NULL && storm_chance(s, 80 * PERCENT))
        want = storm_stores_of(&right->info);
    const struct members m = members_of(info, want);
    bool can_demote = m.extra != NULL && m.extra->id != info->peer_id; /* not the leader */
    struct peer_changes c = { .count = 0 };
    if (m.learner != NULL) {
        bool promote = (has_store(want, m.learner->store) && !s->draw.single_replicas) ||
                       storm_chance(s, s->draw.single_replicas ? 500000 : 200000);
        add_change(&c, promote ? RAFT_CC_VOTER : RAFT_CC_REMOVE, m.learner->id, /* store */ 0);
        if (promote && can_demote && m.voters >= 3)
            add_change(&c, RAFT_CC_LEARNER, m.extra->id, /* store */ 0);
    } else if (can_demote && m.voters > (s->draw.single_replicas ? 1 : 2) &&
               storm_chance(s, m.voters > 3 || s->draw.single_replicas ? 700000 : 200000)) {
        add_change(&c, RAFT_CC_LEARNER, m.extra->id, /* store */ 0);
    } else {
        uint64_t store = storm_random(s, 1, s->draw.stores);
        if (!has_store(storm_stores_of(info), store) &&
            (has_store(want, store) || storm_chance(s, 20 * PERCENT)))
            add_change(&c, RAFT_CC_LEARNER, ++s->last_peer, store);
    }
    change_peers(l, &c);
}

/* ---- Goals ----------------------------------------------------------------------------------- */

/* Chooses the stores for a region that is to leave its leader's store. Returns its other stores, and a random one that
 * has no replica yet, if there is one. */
static unsigned stores_without_leader(struct storm *s, const struct storm_leader *l)
{
    unsigned stores = storm_stores_of(&l->info),
             first_to_try = (unsigned)storm_random(s, 1, s->draw.stores);
    unsigned others = stores & ~(1u << l->machine->id);
    for (unsigned i = 0; i < s->draw.stores; i++) {
        unsigned store = (first_to_try + i - 1) % s->draw.stores + 1;
        if (!has_store(stores, store))
            return others | 1u << store;
    }
    return others;
}

/* Chooses a new goal: a region, and whether to move it to other stores or to merge it with its right neighbour. */
static void choose_goal(struct storm *s)
{
    const struct storm_leader *l = random_leader(s);
    for (unsigned i = 0; i < s->leader_count; i++) /* prefers new regions: they have higher ids */
        if (s->leaders[i].info.id > l->info.id && storm_chance(s, 70 * PERCENT))
            l = &s->leaders[i];
    s->goal.region = l->info.id;
    s->goal.moves = s->draw.moves && storm_chance(s, 30 * PERCENT);
    s->goal.until_ns = storm_now(s) + (s->goal.moves ? 40 : 100) * s->draw.change_every_ns;
    s->goal.stores = 0;
}

/* Takes the next step of a goal that moves a region. Ends the goal when the region is where it should be. */
static void step_move(struct storm *s, const struct storm_leader *l)
{
    if (s->goal.stores == 0)
        s->goal.stores = stores_without_leader(s, l);
    if (storm_stores_of(&l->info) == s->goal.stores)
        s->goal.until_ns = 0;
    else
        storm_change_move(s, l, s->goal.stores);
}

/* A merge needs both regions on the same stores. Each call takes one step: it promotes a learner of `l`, or moves the
 * right neighbour towards the stores of `l`, or proposes the merge. */
void storm_change_merge(struct storm *s, const struct storm_leader *l)
{
    const struct storm_leader *right = right_neighbour_of(s, l);
    unsigned stores = storm_stores_of(&l->info);
    if (l->info.end_unbounded) /* the last region has no right neighbour: ends the goal */
        s->goal.until_ns = 0;
    if (right == NULL)
        return;
    if (members_of(&l->info, stores).learner != NULL) /* a merge needs regions with only voters */
        storm_change_move(s, l, stores);
    else if (storm_stores_of(&right->info) != stores)
        storm_change_move(s, right, stores);
    else
        merge(s, l);
    storm_machine_wake(right->machine);
}

/* Takes the next step of the current goal. If its time is over, chooses another one first. */
static void step_goal(struct storm *s)
{
    const struct storm_leader *l = NULL;
    if (storm_now(s) >= s->goal.until_ns)
        choose_goal(s);
    for (unsigned i = 0; i < s->leader_count; i++)
        if (s->leaders[i].info.id == s->goal.region)
            l = &s->leaders[i];
    if (l == NULL) {
        /* The region has no leader. If the goal is a merge, it ends: the region has probably been merged into its left
         * neighbour. If the goal is a move, it stays: the region may be new, and get its first leader soon. */
        if (!s->goal.moves)
            s->goal.until_ns = 0;
        return;
    }
    if (s->goal.moves)
        step_move(s, l);
    else
        storm_change_merge(s, l);
    storm_machine_wake(l->machine);
}

/* ---- Steps ----------------------------------------------------------------------------------- */

/* Returns true if a removed replica can find out that it was removed. It asks the stores of the members that it knows,
 * so one of these must still have a replica. */
static bool can_ask(const struct storm_machine *m, const struct region_info *removed,
                    const struct region_info *newest)
{
    unsigned stores = storm_stores_of(removed) & storm_stores_of(newest) & ~(1u << m->id);
    if (m->storm->lost != NULL)
        stores &= ~(1u << m->storm->lost->id);
    return stores != 0;
}

/* Makes the store delete its replica of a region if this replica is no longer a peer of the region. `newest`: the
 * region as its leader knows it. */
static void delete_removed_replica(struct storm_machine *m, const struct region_info *newest)
{
    struct region_info info;
    if (!storm_machine_is_up(m) || region_info(m->regions, newest->id, &info) != ERR_OK ||
        info.conf_ver >= newest->conf_ver || (m->storm->draw.unaided && can_ask(m, &info, newest)))
        return;
    for (size_t i = 0; i < newest->peer_count; i++)
        if (newest->peers[i].id == info.peer_id)
            return;
    region_removed(m->regions, newest->id, info.peer_id, newest->conf_ver);
    storm_machine_wake(m);
}

/* A replica whose region was merged into another one. */
struct merged_replica {
    const struct storm *storm;
    uint64_t region, peer; /* region 0: none was found */
};

/* Called for each replica of a store. Records the replica in `user` if its region was merged away. The test is the same
 * as in pd/regions.c: another region with a greater version contains the replica's start key. */
static void note_if_merged(void *user, const struct region_info *info)
{
    struct merged_replica *found = user;
    for (unsigned i = 0; i < found->storm->leader_count; i++) {
        const struct region_info *other = &found->storm->leaders[i].info;
        if (other->id != info->id && other->version > info->version &&
            bytes_compare(other->start, info->start) <= 0 &&
            (other->end_unbounded || bytes_compare(info->start, other->end) < 0))
            *found = (struct merged_replica){ found->storm, info->id, info->peer_id };
    }
}

/* Makes the store delete one replica whose region was merged, if it has any. */
static void delete_merged_replica(struct storm_machine *m)
{
    struct merged_replica found = { .storm = m->storm };
    if (!storm_machine_is_up(m))
        return;
    region_each(m->regions, note_if_merged, &found);
    if (found.region == 0)
        return;
    region_removed(m->regions, found.region, found.peer, REGION_ENDED);
    storm_machine_wake(m);
}

void storm_change_delete_removed(struct storm *s)
{
    storm_leaders_find(s);
    for (unsigned k = 0; k < s->draw.stores; k++) {
        for (unsigned i = 0; i < s->leader_count; i++)
            delete_removed_replica(&s->machines[k], &s->leaders[i].info);
        delete_merged_replica(&s->machines[k]);
    }
}

void storm_change_leaders(struct storm *s, uint64_t store)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        transfer(&s->leaders[i], store);
        storm_machine_wake(s->leaders[i].machine);
    }
    storm_run_for(s, SECOND);
}

bool storm_change_at(struct storm *s, unsigned key)
{
    const struct storm_leader *l = NULL, *left = NULL;
    uint8_t room[5];
    struct bytes encoded = tracker_encoded_key(STORM_TXN_NS, key, room);
    storm_leaders_find(s);
    for (const struct storm_leader *x = s->leaders; x < s->leaders + s->leader_count; x++)
        if (bytes_compare(x->info.start, encoded) <= 0 &&
            (x->info.end_unbounded || bytes_compare(encoded, x->info.end) < 0))
            l = x;
    for (const struct storm_leader *x = s->leaders; l != NULL && x < s->leaders + s->leader_count;
         x++)
        if (right_neighbour_of(s, x) == l)
            left = x;
    if (l == NULL)
        return false;
    uint64_t percent = storm_random(s, 0, 99), changes = s->changes;
    if (percent < 30) { /* before the key, or after it */
        split_at(s, l, tracker_encoded_key(STORM_TXN_NS, key + percent % 2, room));
    } else if (percent < 50) {
        l = left != NULL && percent % 2 == 0 ? left : l;
        storm_change_merge(s, l);
    } else if (percent < 90) {
        uint64_t store = l->info.peers[storm_random(s, 0, l->info.peer_count - 1)].store;
        if (store != l->machine->id)
            transfer(l, store);
    } else {
        change_peers_at_random(s, l);
    }
    storm_machine_wake(l->machine);
    return s->changes > changes;
}

void storm_change_step(struct storm *s)
{
    if (s->draw.scene_every_ns != 0 && storm_now(s) >= s->scene_ns) {
        s->scene_ns = storm_now(s) + storm_random(s, 1, 2 * s->draw.scene_every_ns);
        storm_scene(s);
        return;
    }
    storm_leaders_find(s);
    if (s->leader_count == 0 || (storm_chance(s, 30 * PERCENT) && undo_last_merge(s)))
        return;
    if (storm_chance(s, s->draw.towards_goal_ppm)) {
        step_goal(s);
        return;
    }
    const struct storm_leader *l = random_leader(s);
    uint64_t percent = storm_random(s, 0, 99);
    if (percent < 20)
        split_at_random_key(s, l);
    else if (percent < 45)
        merge(s, l);
    else if (percent < 85)
        change_peers_at_random(s, l);
    else if (percent < 95)
        transfer(l, storm_random(s, 1, s->draw.stores));
    else
        storm_change_delete_removed(s);
    storm_machine_wake(l->machine);
}
