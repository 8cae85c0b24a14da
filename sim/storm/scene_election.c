/* Scenes in which a member does not learn of an election in time. Most of them filter the messages of one region
 * (`storm.filter`). */
#include "scene_parts.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/must.h"

static void begin_transfer(struct storm_machine *from, uint64_t region,
                           const struct storm_machine *to)
{
    (void)!region_transfer(from->regions, region, to->id, NULL);
    storm_machine_wake(from);
}

/* ---- A vote in a term that the voter knows already ------------------------------------------- */

struct late_vote {
    struct storm_filter filter;
    uint64_t region, store;        /* of the voter */
    struct region_message request; /* the one that is held back; `region_id` 0: none yet */
};

/* The voter gets only the responses to its pre-votes, which name the new term. */
static bool hold_request(struct storm_filter *filter, uint64_t store,
                         const struct region_message *m)
{
    struct late_vote *v = container_of(filter, struct late_vote, filter);
    if (store != v->store || m->region_id != v->region)
        return true;
    if (m->raft.type == RAFT_MSG_VOTE && v->request.region_id == 0)
        v->request = *m;
    return m->raft.type == RAFT_MSG_PREVOTE_RESP;
}

/* Waits until the voter is in the term of the request. Returns false if it is not after five election timeouts. */
static bool wait_for_term(struct storm *s, const struct late_vote *v)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 5 * scene_election_ns(s); storm_now(s) < end;
         scene_run_with_clients(s, 5 * MS))
        if (v->request.region_id != 0 &&
            scene_find_replica(&s->machines[v->store - 1], v->region, &info) &&
            info.term == v->request.raft.term)
            return true;
    return false;
}

static void release_request(struct storm *s, struct storm_machine *from, const struct late_vote *v)
{
    struct buf batch = { 0 };
    struct storm_filter *filter = s->filter;
    must(region_batch_begin(&batch, from->id, v->store, region_hlc(from->regions)));
    must(region_batch_add(&batch, &v->request));
    s->filter = NULL;
    storm_wire_send(from, v->store, &batch);
    s->filter = filter;
}

void storm_scene_vote_late(struct storm *s, const struct storm_leader *l)
{
    struct storm_machine *next = scene_member_except(s, &l->info, l->machine, NULL),
                         *voter = scene_member_except(s, &l->info, l->machine, next);
    if (voter == NULL)
        return;
    struct late_vote v = { .filter = { hold_request }, .region = l->info.id, .store = voter->id };
    struct storm_machine *leader = l->machine;
    storm_trace(s, "scene", "region %llu: s%u gets a request for its vote late, and crashes",
                (unsigned long long)v.region, (unsigned)voter->id);
    storm_clients_focus_on(s, &l->info);
    scene_play_for(s, scene_election_ns(s) / 2); /* a voter that hibernates would never campaign */
    s->filter = &v.filter;
    if (storm_machine_is_up(leader))
        begin_transfer(leader, v.region, next);
    if (wait_for_term(s, &v) && storm_machine_is_up(next)) {
        release_request(s, next, &v);
        scene_play_for(s, s->draw.wire.delay_max_ns + storm_random_scaled(s, 10 * MS, SECOND));
        scene_restart(s, voter);
    }
    s->filter = NULL;
}

/* ---- Reads beside a deposed leader ----------------------------------------------------------- */

struct minority {
    struct storm_filter filter;
    uint64_t region;
    unsigned stores; /* of the leader and the learner, as a bit set of store ids */
    raft_id leader, learner;
};

/* The minority gets no messages of the others, and sends them none that would keep them from electing a leader. */
static bool separate(struct storm_filter *filter, uint64_t store, const struct region_message *m)
{
    const struct minority *x = container_of(filter, struct minority, filter);
    bool from_minority = m->raft.from == x->leader || m->raft.from == x->learner;
    return m->region_id != x->region || m->raft.type == RAFT_MSG_TIMEOUT_NOW ||
           from_minority == ((x->stores >> store & 1) != 0);
}

void storm_scene_read_beside_deposed(struct storm *s, const struct storm_leader *l)
{
    struct storm_leader old = *l;
    struct region_info learner;
    unsigned stores = storm_stores_of(&l->info), others = ((2u << s->draw.stores) - 2) & ~stores;
    if (scene_count_voters(&l->info) < 3 || !storm_clients_focus_on(s, &l->info))
        return;
    if (scene_learner_of(s, &l->info) == NULL && others != 0)
        storm_change_move(s, l, stores | others); /* its first step adds a learner */
    storm_machine_wake(old.machine);
    scene_play_for(s, 2 * SECOND);
    s->quiet = true; /* so that the next leader has all entries */
    scene_play_for(s, 200 * MS + 4 * s->draw.wire.delay_max_ns);
    s->quiet = false;
    if (!scene_find_replica(old.machine, old.info.id, &old.info) || !old.info.leads)
        return;
    struct storm_machine *reader = scene_learner_of(s, &old.info),
                         *next = scene_member_except(s, &old.info, old.machine, reader);
    if (reader == NULL || next == NULL || !scene_find_replica(reader, old.info.id, &learner))
        return;
    storm_trace(s, "scene", "region %llu: s%u is deposed, and its learner on s%u serves reads",
                (unsigned long long)old.info.id, (unsigned)old.machine->id, (unsigned)reader->id);
    struct minority x = { .filter = { separate },
                          .region = old.info.id,
                          .stores = 1u << old.machine->id | 1u << reader->id,
                          .leader = old.info.peer_id,
                          .learner = learner.peer_id };
    s->filter = &x.filter;
    begin_transfer(old.machine, x.region, next);
    /* a read that the learner cannot serve would block its client, so the reads begin when there is something new */
    for (uint64_t end = storm_now(s) + scene_election_ns(s);
         storm_now(s) < end && scene_leader_except(s, x.region, old.machine) == NULL;)
        storm_run_for(s, MS);
    scene_play_for(s, scene_election_ns(s) / 4);
    s->reader = reader;
    scene_play_for(s, 2 * scene_election_ns(s));
    s->reader = NULL;
    s->filter = NULL;
}

/* ---- A leader gets its last responses late --------------------------------------------------- */

/* Returns a store other than `old` as soon as it leads the region; NULL: none does after five election timeouts. */
static struct storm_machine *wait_for_successor(struct storm *s, uint64_t region,
                                                const struct storm_machine *old)
{
    struct storm_machine *next = NULL;
    for (uint64_t end = storm_now(s) + 5 * scene_election_ns(s); next == NULL && storm_now(s) < end;
         scene_run_with_clients(s, 2 * MS))
        next = scene_leader_except(s, region, old);
    return next;
}

static void respond_late(struct storm *s, struct storm_machine *old, uint64_t region)
{
    const uint64_t election_ns = scene_election_ns(s);
    storm_trace(s, "scene", "region %llu: s%u gets responses late, and is cut off",
                (unsigned long long)region, (unsigned)old->id);
    s->quiet = true; /* a request that waits on the old leader would block its client */
    s->congested_until[old->id] = storm_now(s) + storm_random(s, election_ns / 2, election_ns);
    scene_play_for(s, s->draw.region.heartbeat_ticks * s->draw.region.tick_ms * MS +
                          s->draw.wire.delay_max_ns);
    for (uint64_t i = 1; i <= s->draw.stores; i++)
        storm_wire_cut(s, old->id, i, CUT_NS);
    scene_play_for(s, election_ns / 2);
    s->muted = (struct storm_muted){ region, old->id }; /* what is on its way still arrives */
    bool is_replaced = wait_for_successor(s, region, old) != NULL;
    s->quiet = false;
    s->reader = is_replaced ? old : NULL;
    scene_play_for(s, election_ns);
    s->reader = NULL;
    s->muted = (struct storm_muted){ 0 };
    scene_connect(s, old);
}

void storm_scene_respond_late(struct storm *s, const struct storm_leader *l)
{
    const uint64_t region = l->info.id;
    if (scene_count_voters(&l->info) < 3 || !storm_clients_focus_on(s, &l->info))
        return;
    for (uint64_t left = storm_random(s, 1, 3); left > 0; left--) {
        scene_play_for(s, scene_election_ns(s)); /* the leader is awake, and has a lease */
        struct storm_machine *leader = scene_leader_except(s, region, NULL);
        if (leader != NULL)
            respond_late(s, leader, region);
    }
}

/* ---- A leader commits nothing in several terms ----------------------------------------------- */

struct vain_leader {
    struct storm_filter filter;
    uint64_t region;
    raft_id peer;
};

/* No entries arrive, and only the leader's requests for votes do. */
static bool elect_in_vain(struct storm_filter *filter, uint64_t store,
                          const struct region_message *m)
{
    const struct vain_leader *v = container_of(filter, struct vain_leader, filter);
    bool asks_for_vote = m->raft.type == RAFT_MSG_PREVOTE || m->raft.type == RAFT_MSG_VOTE;
    (void)store;
    return m->region_id != v->region ||
           (m->raft.type != RAFT_MSG_APP && (!asks_for_vote || m->raft.from == v->peer));
}

/* Waits until the store leads the region, or until it does not. Gives up after five election timeouts. */
static void wait_for_role(struct storm *s, struct storm_machine *m, uint64_t region, bool leads)
{
    struct region_info info;
    for (uint64_t end = storm_now(s) + 5 * scene_election_ns(s);
         storm_now(s) < end && (scene_find_replica(m, region, &info) && info.leads) != leads;)
        scene_run_with_clients(s, 5 * MS);
}

void storm_scene_lead_in_vain(struct storm *s, const struct storm_leader *l)
{
    struct storm_machine *old = l->machine;
    struct vain_leader v = { { elect_in_vain }, l->info.id, l->info.peer_id };
    struct region_info info;
    if (scene_count_voters(&l->info) < 3 || !storm_clients_focus_on(s, &l->info) ||
        !storm_change_split(s, l))
        return;
    storm_trace(s, "scene", "region %llu: the entries of s%u reach nobody in several terms",
                (unsigned long long)v.region, (unsigned)old->id);
    s->filter = &v.filter;
    s->quiet = true;
    storm_machine_wake(old);
    for (uint64_t elections = storm_random(s, 0, 2);; elections--) {
        scene_play_for(s, storm_random_scaled(s, MS, scene_election_ns(s)));
        scene_cut_off(s, old, /* from_it_too */ true);
        wait_for_role(s, old, v.region, /* leads */ false);
        if (elections == 0)
            break;
        scene_connect(s, old);
        wait_for_role(s, old, v.region, /* leads */ true);
    }
    s->filter = NULL;
    s->quiet = false;
    scene_keep_entries(s, storm_random_scaled(s, 2, 20));
    if (wait_for_successor(s, v.region, old) == NULL || !scene_find_replica(old, v.region, &info))
        return;
    scene_split_off_last_key(s, v.region);
    (void)scene_wait_until_behind(s, NULL, v.region, info.last, 4 * SECOND);
    scene_connect(s, old);
    scene_play_for(s, 2 * scene_election_ns(s));
}
