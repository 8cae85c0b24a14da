/* Leadership transfers: on request, or because this store stops or hangs.
 *
 * A leader accepts no writes during a transfer, for up to one election timeout. So a transfer that cannot succeed does
 * not begin, or ends at once:
 *
 *   there is no connection to the target's store     the transfer does not begin
 *   that connection breaks                           the leader ends the transfer
 *   the target's store is stopping                   the target declines
 *   its clock is wrong, or its engine hangs          the target declines: else two such stores would pass the
 *                                                    leadership back and forth
 *   its replica is damaged                           the target declines
 *   the target has just started, and must not vote   the target declines (raft/follower.c) */
#include "region_int.h"

#include "base/container.h"

static bool is_connected(const struct region_store *rs, uint64_t store)
{
    const struct region_transport *t = &rs->config.transport;
    return store == rs->store_id || t->is_connected == NULL || t->is_connected(t->user, store);
}

/* Returns the target of the transfer that is under way; RAFT_NONE: there is none. */
static raft_id transferee(const struct region *r)
{
    struct raft_status status;
    if (r->role != RAFT_LEADER)
        return RAFT_NONE;
    raft_status(r->raft, &status);
    return status.transferee;
}

err_t region_transfer(struct region_store *rs, uint64_t id, uint64_t store, struct err *e)
{
    struct region *r = region_find(rs, id);
    struct region_hint hint;
    if (r == NULL)
        return err_set(e, ERR_REGION_NOT_FOUND, "region %llu is not here", (unsigned long long)id);
    if (r->role != RAFT_LEADER)
        return region_not_leader(r, &hint, e);
    raft_id to = region_meta_peer(&r->meta, store);
    if (to == RAFT_NONE)
        return err_set(e, ERR_INVALID_ARGUMENT, "region %llu has no replica on store %llu",
                       (unsigned long long)id, (unsigned long long)store);
    if (!is_connected(rs, store))
        return err_set(e, ERR_UNAVAILABLE,
                       "the leader of region %llu has no connection to store %llu: is it running?",
                       (unsigned long long)id, (unsigned long long)store);
    region_update_time(r);
    err_t rc = raft_transfer(r->raft, to);
    region_schedule(r);
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "the transfer was not started");
}

/* Returns true if member `i` of the configuration is another voter, is connected, and was not tried. */
static bool is_untried_voter(const struct region *r, const struct raft_conf *conf, unsigned i)
{
    return ((conf->voters & ~r->tried.places) >> i & 1) != 0 && conf->id[i] != r->peer &&
           is_connected(r->rs, region_meta_store(&r->meta, conf->id[i]));
}

/* Chooses the target of a transfer: the connected and recently heard voter with the longest log. Skips this replica,
 * voters that were tried already, and voters whose log does not reach `match_min`. Returns the target's index in
 * status->conf, or -1 if there is none. */
static int best_target(const struct region *r, const struct raft_status *status,
                       raft_index match_min)
{
    int best = -1;
    for (unsigned i = 0; i < status->conf.n; i++) {
        if (is_untried_voter(r, &status->conf, i) && region_member_answers(r, status, i) &&
            status->peers[i].match >= match_min) {
            best = (int)i;
            match_min = status->peers[i].match;
        }
    }
    return best;
}

/* Like best_target(), but ignores the logs: chooses the first active, connected and untried voter after this replica,
 * in the order of status->conf. */
static int next_target(const struct region *r, const struct raft_status *status)
{
    const struct raft_conf *conf = &status->conf;
    unsigned self = 0;
    while (self < conf->n && conf->id[self] != r->peer)
        self++;
    for (unsigned step = 1; step < conf->n; step++) {
        unsigned i = (self + step) % conf->n;
        if (is_untried_voter(r, conf, i) && region_member_answers(r, status, i))
            return (int)i;
    }
    return -1;
}

static int choose_target(const struct region *r, const struct raft_status *status,
                         enum region_transfer_target target)
{
    if (target == REGION_TO_NEXT_VOTER)
        return next_target(r, status);
    /* `stable`: the last entry that is durable on this store */
    return best_target(r, status, target == REGION_TO_LONGER_LOG ? status->stable + 1 : 0);
}

void region_transfer_away(struct region *r, enum region_transfer_target target)
{
    struct raft_status status;
    if (r->role != RAFT_LEADER || region_is_alone(r))
        return;
    region_update_time(r);
    raft_status(r->raft, &status);
    if (status.transferee != RAFT_NONE)
        return;
    /* A target may decline, so each voter is tried before any is tried again. */
    if (r->tried.term != status.term || choose_target(r, &status, target) < 0)
        r->tried = (struct region_tried_targets){ .term = status.term };
    int place = choose_target(r, &status, target);
    if (place >= 0 && raft_transfer(r->raft, status.conf.id[place]) == ERR_OK)
        r->tried.places |= (uint16_t)(1u << place);
}

void region_transfer_cancel(struct region *r, raft_id to)
{
    if (transferee(r) != to)
        return;
    region_update_time(r);
    (void)!raft_transfer(r->raft, r->peer); /* a transfer to itself cancels the running one */
}

bool region_transfer_decline(struct region *r, const struct raft_msg *m)
{
    const struct region_store *rs = r->rs;
    /* `hint`: the leader lacks rows. Healing it needs no clock, and it cannot take the leadership back before. */
    bool can_lead = !rs->handing_over && (!rs->clock.suspect || m->hint != 0);
    /* A store in doubt serves most keys, and a damaged leader none. */
    can_lead =
        can_lead && (!rs->engine_hangs || (m->hint != 0 && storage_is_in_doubt(rs->store, NULL)));
    can_lead = can_lead && (r->damage == NULL || rs->ticks < r->damage->invited_until);
    if (m->type != RAFT_MSG_TIMEOUT_NOW || can_lead)
        return false;
    /* Declines by asking the leader for a transfer to itself: in this message `from` is not the sender, but the member
     * that is to lead. The message repeats the term and the number (`ctx`) of the declined transfer, so it cannot
     * cancel a later one. */
    region_send(r, &(struct raft_msg){ .type = RAFT_MSG_TRANSFER,
                                       .from = m->from,
                                       .to = m->from,
                                       .term = m->term,
                                       .ctx = m->ctx });
    return true;
}

void region_store_transfer_leaders(struct region_store *rs)
{
    list_for_each(node, &rs->regions)
        region_transfer_away(container_of(node, struct region, node), REGION_TO_ANY_VOTER);
}

size_t region_store_hand_over(struct region_store *rs)
{
    size_t transfers = 0;
    rs->handing_over = true;
    region_store_transfer_leaders(rs);
    list_for_each(node, &rs->regions)
        transfers += transferee(container_of(node, struct region, node)) != RAFT_NONE;
    return transfers;
}
