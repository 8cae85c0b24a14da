/* A scene in which the leader or a follower silently has a wrong row, while the region gets a new replica. The row is
 * the tombstone of a key that no client uses, so only the confirmation of the copy can notice it. */
#include "scene_parts.h"

#include "base/codec.h"
#include "base/must.h"
#include "storage/rows.h"

struct wrong_row {
    struct buf key;             /* followed by a zero byte */
    struct storage_range range; /* has only that key */
};

static struct wrong_row wrong_row_in(const struct region_info *info)
{
    static const uint8_t zeros[6] = { 0 };
    struct wrong_row w = { 0 };
    must_append(&w.key, info->start);
    must_append(&w.key, bytes_from(zeros, sizeof zeros));
    w.range = (struct storage_range){ .start = bytes_from(w.key.data, w.key.len - 1),
                                      .end = buf_bytes(&w.key) };
    return w;
}

static void add_row(struct storm_machine *m, const struct wrong_row *w)
{
    /* as in storage/chunk.h and layout.h; the version is big-endian */
    const uint8_t head[] = { ENGINE_META, (uint8_t)(1 + w->range.start.len), 8, 't' };
    const uint8_t version[8] = { [7] = 1 };
    struct buf chunk = { 0 };
    must_append(&chunk, bytes_from(head, sizeof head));
    must_append(&chunk, w->range.start);
    must_append(&chunk, bytes_from(version, sizeof version));
    must(storage_import(m->storage, &w->range, buf_bytes(&chunk), NULL));
    buf_free(&chunk);
}

static bool note_key(void *found, struct bytes key, bool raw, bool versioned)
{
    (void)key, (void)raw, (void)versioned;
    return *(bool *)found = true;
}

static bool has_row(struct storm_machine *m, const struct wrong_row *w)
{
    bool found = false;
    must(storage_each_key(m->storage, &w->range, note_key, &found, NULL));
    return found;
}

static uint64_t count_unconfirmed(const struct storm *s)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < s->draw.stores; i++)
        sum += region_stats(s->machines[i].regions)->snapshots_unconfirmed;
    return sum;
}

/* Returns a store without a replica of the region, if that has three voters or more and all stores are up. */
static struct storm_machine *choose_receiver(struct storm *s, const struct region_info *info)
{
    struct storm_machine *receiver = NULL;
    for (unsigned i = 0; i < s->draw.stores; i++) {
        if (!storm_machine_is_up(&s->machines[i]))
            return NULL;
        if ((storm_stores_of(info) >> s->machines[i].id & 1) == 0)
            receiver = &s->machines[i];
    }
    return scene_count_voters(info) >= 3 && scene_learner_of(s, info) == NULL ? receiver : NULL;
}

/* Returns true if only one voter with right rows can catch up from the log of `wrong`. The two cannot outvote each
 * other, and the snapshots that the other voters need are disputed. */
static bool lacks_tie_breaker(struct storm *s, struct storm_machine *wrong, uint64_t region)
{
    struct region_info info, other;
    unsigned following = 0;
    if (!scene_find_replica(wrong, region, &info))
        return false;
    for (const struct region_peer_info *p = info.peers; p < info.peers + info.peer_count; p++)
        following += p->voter && p->store != wrong->id &&
                     scene_find_replica(&s->machines[p->store - 1], region, &other) &&
                     other.last + 1 >= info.first;
    return following == 1;
}

static void delete_row(struct storm_machine *m, const struct wrong_row *w)
{
    must(storage_delete_range(m->storage, &w->range, NULL));
    must(storage_flush(m->storage, NULL));
}

/* Cuts a voter off until it needs a snapshot, which the leader's wrong row will make disputed. */
static void leave_voter_behind(struct storm *s, struct storm_machine *leader,
                               const struct region_info *region)
{
    struct storm_machine *voter = scene_member_except(s, region, leader, NULL);
    scene_cut_off(s, voter, /* from_it_too */ true);
    scene_keep_entries(s, /* behind_max */ 2);
    (void)scene_wait_until_behind(s, leader, region->id, region->last, 5 * SECOND);
    scene_connect(s, voter);
}

static void note_few_voters(void *has_few, const struct region_info *info)
{
    *(bool *)has_few |= scene_count_voters(info) < STORM_VOTERS_MIN;
}

/* Does what the manual tells an administrator: gives up the store with the wrong row. If a region would lose its
 * quorum by that, only deletes the row, because storms have no `flotilla recover`. */
static void break_tie(struct storm *s, struct storm_machine *wrong, const struct wrong_row *w)
{
    bool needs_recovery = s->draw.damaged_store != 0;
    region_each(wrong->regions, note_few_voters, &needs_recovery);
    if (needs_recovery) {
        delete_row(wrong, w);
        return;
    }
    storm_lose_store(s, wrong);
    storm_check_settles(s, "without the store that has a wrong row");
    storm_lose_end(s);
}

void storm_scene_copy_wrong_row(struct storm *s)
{
    struct region_info info;
    storm_leaders_find(s);
    const struct storm_leader leader = s->leaders[storm_random(s, 0, s->leader_count - 1)],
                              *l = &leader;
    struct storm_machine *receiver = choose_receiver(s, &l->info), *wrong = l->machine;
    if (receiver == NULL)
        return;
    if (storm_chance(s, 40 * PERCENT))
        wrong = scene_member_except(s, &l->info, l->machine, NULL);
    const uint64_t region = l->info.id, unconfirmed = count_unconfirmed(s);
    struct wrong_row w = wrong_row_in(&l->info);
    storm_trace(s, "scene", "region %llu: s%u has a wrong row, and s%u gets a copy",
                (unsigned long long)region, (unsigned)wrong->id, (unsigned)receiver->id);
    for (unsigned i = 0; i < s->draw.stores; i++)
        s->machines[i].has_met_wrong_rows = true;
    invariants_allow_divergence(s->invariants);
    add_row(wrong, &w);
    /* If messages are lost or late, the others may not be at hand. Otherwise they are. */
    const bool is_calm = s->calm = storm_chance(s, 30 * PERCENT);
    const bool wants_tie = !is_calm && wrong == l->machine && s->seed % 2 == 0;
    if (wants_tie)
        leave_voter_behind(s, wrong, &l->info);
    if (storm_machine_is_up(l->machine)) {
        storm_change_move(s, l, storm_stores_of(&l->info) | 1u << receiver->id);
        storm_machine_wake(l->machine);
    }
    for (uint64_t end = storm_now(s) + 20 * SECOND;
         storm_now(s) < end && !scene_find_replica(receiver, region, &info);)
        scene_run_with_clients(s, 5 * MS);
    storm_fault_end_all(s);
    bool may_spread = !is_calm && count_unconfirmed(s) != unconfirmed;
    if (wants_tie || (!is_calm && lacks_tie_breaker(s, wrong, region)))
        break_tie(s, wrong, &w);
    storm_check_settles(s, "after a copy beside a wrong row");

    may_spread = may_spread || (!is_calm && count_unconfirmed(s) != unconfirmed);
    bool has_spread = has_row(receiver, &w);
    for (struct storm_machine *m = s->machines; m < s->machines + s->draw.stores; m++) {
        if (m != wrong && !may_spread && has_row(m, &w))
            storm_fail(s, "region %llu: a wrong row of store %u was copied to store %u",
                       (unsigned long long)region, (unsigned)wrong->id, (unsigned)m->id);
        /* the receiver of an unconfirmed copy may have been outvoted and healed by now */
        bool is_right = m != wrong && !(m == receiver && may_spread);
        if (is_right && !has_spread && region_stats(m->regions)->outvoted > 0)
            storm_fail(s, "store %u has the right rows, and was outvoted", (unsigned)m->id);
        delete_row(m, &w);
    }
    s->result->counts.wrong_rows++;
    buf_free(&w.key);
}
