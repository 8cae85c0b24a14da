/* Scenes in which a member does not learn of an election in time. Each begins with a transfer of the leadership,
 * and filters the messages of one region (`storm.filter`). */
#include "scene_parts.h"

#include <stdlib.h>

#include "base/container.h"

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
    if (region_batch_begin(&batch, from->id, v->store, region_hlc(from->regions)) != ERR_OK ||
        region_batch_add(&batch, &v->request) != ERR_OK)
        abort();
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
